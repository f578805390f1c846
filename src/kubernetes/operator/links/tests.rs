use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use ferrymq_admin_api::{InMemory, InMemoryAnswer, InMemoryCall, routes};
use ferrymq_api::TopicQueueSpec;
use kube::client::Body;
use serde_json::json;

use super::*;
use crate::{
    fixture::{context_with_topics, topic, topic_resource, topic_view},
    watched::resources,
};

impl TopicWatches {
    /// This broker answers for a topic's cluster from now on, and is asked for no list.
    pub(crate) fn link_to(&self, topic: &CheckedTopic, broker: InMemory) {
        let followed = TopicWatch::new();
        followed.heard_of(Link::to_nobody(None).client.answered_by(broker), "1".to_owned());
        self.all().insert((topic.namespace.clone(), topic.cluster.clone()), Arc::new(followed));
    }
}

fn view(name: &str) -> TopicView {
    topic_view(&topic(&format!("{{cluster: orders, name: {name}, queues: [{{name: {name}-queue}}]}}")))
}

fn name(name: &str) -> TopicName {
    TopicName { virtual_host: "/".to_owned(), name: name.to_owned() }
}

fn names(known: &Known) -> String {
    known.topics.keys().map(|topic| topic.name.as_str()).collect()
}

#[tokio::test]
async fn another_broker_is_looked_for_once_the_one_that_is_followed_is_not_ready() {
    let nobody =
        |_: http::Request<Body>| async { Err::<http::Response<Body>, tower::BoxError>("no route to host".into()) };
    let (links, _looked_at) =
        TopicWatches::new(Client::new(tower::service_fn(nobody), "shop"), resources().0, resources().0);
    let key = ("shop".to_owned(), "orders".to_owned());
    for ready in [http::StatusCode::OK, http::StatusCode::SERVICE_UNAVAILABLE] {
        let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
            let status = if call.route == routes::READYZ { ready } else { http::StatusCode::OK };
            Box::pin(std::future::ready(Some((status, Bytes::from_static(br#"{"version": "1", "topics": []}"#)))))
        });
        let followed = TopicWatch::new();
        followed.heard_of(Link::to_nobody(None).client.answered_by(broker), "1".to_owned());
        // Who looks for another one asks the API server, which is not there.
        let heard = links.hear(&key, &followed).await;
        assert_eq!(heard.is_ok(), ready.is_success(), "{heard:?}");
    }
}

#[tokio::test]
async fn a_list_that_never_ends_is_given_up() {
    let nobody = |_: http::Request<Body>| async { Err::<http::Response<Body>, tower::BoxError>("gone".into()) };
    let (links, _looked_at) =
        TopicWatches::new(Client::new(tower::service_fn(nobody), "shop"), resources().0, resources().0);
    let key = ("shop".to_owned(), "orders".to_owned());
    for (step, why, kept) in [(0, "again and again", 1), (1, "than its Topics declare", 0)] {
        let next = AtomicUsize::new(100);
        let broker: InMemory = Arc::new(move |_: InMemoryCall| -> InMemoryAnswer {
            let name = format!("t{}", next.fetch_add(step, Ordering::Relaxed));
            let large = TopicView { drift: "x".repeat(1 << 20), ..view(&name) };
            let list = json!({"version": "1", "topics": [large], "more": true}).to_string();
            Box::pin(std::future::ready(Some((http::StatusCode::OK, Bytes::from(list)))))
        });
        let followed = TopicWatch::new();
        followed.heard_of(Link::to_nobody(None).client.answered_by(broker), "1".to_owned());
        let silence = links.hear(&key, &followed).await.unwrap_err();
        assert!(silence.contains(why), "{silence}");
        assert_eq!(followed.known().topics.len(), kept);
    }
}

/// A `Topic` with so many queues of 64 keys. With 256, it takes somewhat more than a mebibyte.
fn resource(name: &str, queues: usize) -> Topic {
    let mut resource = topic_resource("{cluster: orders}");
    resource.metadata.name = Some(name.to_owned());
    let keys: Vec<String> = (0..64).map(|key| format!("k{key}")).collect();
    let queue = |at: usize| TopicQueueSpec {
        name: format!("{name}-queue-{at}"),
        routing_keys: keys.clone(),
        ..TopicQueueSpec::default()
    };
    resource.spec.queues = (0..queues).map(queue).collect();
    resource
}

fn forty(queues: usize) -> Vec<Topic> {
    (0..40).map(|at| resource(&format!("t{at}"), queues)).collect()
}

/// What is known of a cluster with these `Topic`s, whose brokers were told of those.
async fn heard(resources: Vec<Topic>, told: &[Topic]) -> TopicWatch {
    let views: Vec<_> = told.iter().map(|it| topic_view(&CheckedTopic::check(it).unwrap())).collect();
    let list = Bytes::from(json!({"version": "1", "topics": views}).to_string());
    let broker: InMemory = Arc::new(move |_: InMemoryCall| -> InMemoryAnswer {
        Box::pin(std::future::ready(Some((http::StatusCode::OK, list.clone()))))
    });
    let (context, _looked_at) = context_with_topics(resources);
    let followed = TopicWatch::new();
    followed.heard_of(Link::to_nobody(None).client.answered_by(broker), "1".to_owned());
    context.links.hear(&("shop".to_owned(), "orders".to_owned()), &followed).await.unwrap();
    followed
}

#[tokio::test]
async fn all_that_topics_declare_is_read_back() {
    let large = forty(256);
    let followed = heard(large.clone(), &large).await;
    assert_eq!(followed.known().topics.len(), 40);
}

#[tokio::test]
async fn a_list_that_is_larger_than_what_topics_declare_is_kept_in_part_and_the_broker_stays() {
    let mut told = forty(256);
    told.push(resource("z", 256));
    // The others were all shrunk at once, and the last is as it was; or they are gone, and the last was shrunk.
    for (mut resources, queues) in [(forty(1), 256), (Vec::new(), 1)] {
        resources.push(resource("z", queues));
        let followed = heard(resources, &told).await;
        let known = followed.known();
        assert!(known.client.is_some() && known.topics.contains_key(&name("z")), "{queues}");
        assert!((25..35).contains(&known.topics.len()), "{}", known.topics.len());
    }
}

#[test]
fn a_part_of_a_list_says_nothing_of_the_others() {
    let mut known = Known::default();
    known.take(&Part::default(), vec![view("a"), view("b"), view("c"), view("d")]);
    let at = Arc::as_ptr(&known.topics[&name("c")]);
    let middle = Part { after: Some(name("a")), last: Some(name("c")) };
    let before = known.take(&middle, vec![view("c")]);
    assert_eq!(before.into_keys().map(|topic| topic.name).collect::<String>(), "bc");
    assert_eq!(names(&known), "acd");
    assert_eq!(Arc::as_ptr(&known.topics[&name("c")]), at, "what did not change stays where it is");
    known.take(&Part { after: Some(name("c")), last: None }, Vec::new());
    assert_eq!(names(&known), "ac");
}

#[test]
fn a_list_does_not_take_back_what_a_reconcile_was_told() {
    let mut known = Known::default();
    known.take(&Part::default(), vec![view("a"), view("b")]);
    known.topics.insert(name("c"), Arc::new(view("c")));
    known.topics.remove(&name("a"));
    known.own.extend([(name("a"), Instant::now()), (name("c"), Instant::now())]);
    known.take(&Part::default(), vec![view("a"), view("b")]);
    assert_eq!(names(&known), "bc");
}
