//! Warns of queues left without an owner when a topic passes from one resource to the next. That is the only time to
//! warn, because the brokers forget the old declaration. The queues stay bound: they may have been retained to keep
//! receiving messages.

use std::{collections::BTreeSet, sync::Arc};

use ferrymq_admin_api::TopicView;
use ferrymq_api::{CheckedTopic, Topic};
use kube::runtime::events::EventType;

use crate::{context::Context, index::name_of, topic::dereference::is_neighbour};

/// Called after a topic was released, with its previous view in `before`. Warns the resources that want its name about
/// queues that no resource names.
pub(super) async fn warn_of_leftovers(topic: &CheckedTopic, before: &TopicView, context: &Context) {
    let Some(note) = note(topic, before, context) else { return };
    for successor in namesakes(topic, context) {
        context.tell(&*successor, EventType::Warning, "QueuesLeftBound", "Declare", note.clone()).await;
    }
}

/// Whether a resource is for the same virtual host, and is not being deleted.
fn stays_beside(other: &Topic, topic: &CheckedTopic) -> bool {
    is_neighbour(other, topic)
        && other.spec.virtual_host == topic.virtual_host
        && other.metadata.deletion_timestamp.is_none()
}

fn namesakes(topic: &CheckedTopic, context: &Context) -> Vec<Arc<Topic>> {
    let name = topic.name.as_str();
    context.topics.naming([name], |other| name_of(other) == Some(name) && stays_beside(other, topic))
}

/// The queue names come last, because a long note is truncated.
fn note(topic: &CheckedTopic, before: &TopicView, context: &Context) -> Option<String> {
    let mut left: BTreeSet<&str> = before.queues.iter().map(|queue| queue.name.as_str()).collect();
    let others = context.topics.naming(left.iter().copied(), |other| stays_beside(other, topic));
    for queue in others.iter().flat_map(|other| &other.spec.queues) {
        left.remove(queue.name.as_str());
    }
    if left.is_empty() {
        return None;
    }
    Some(format!(
        "Topic {} has left queues that no Topic names: they stay bound, and fill unless somebody consumes them. If that is \
         not meant, delete or unbind them by a client; or name them in this Topic, and take them out once it is Ready. \
         They are {} in all: {}",
        before.declaration.owner.name,
        left.len(),
        Vec::from_iter(left).join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use http::{Method, StatusCode};
    use kube::{Client, client::Body};
    use serde_json::Value;

    use super::*;
    use crate::{
        fixture::{context_with_client, context_with_topics, formed, topic, topic_broker, topic_resource, topic_view},
        links::Link,
        topic::{
            apply::{carry_out, remove},
            dereference::Observed,
            plan::next,
        },
    };

    fn spec(queues: &str) -> String {
        format!("{{cluster: orders, name: events, queues: {queues}, deletionPolicy: Retain}}")
    }

    /// The warnings when a topic with the queues `kept`, `moved` and `old` passes to a resource `renamed` with these, and a third
    /// resource names `moved`. The old resource is being deleted, or is gone without the brokers being told.
    async fn warnings(queues: &str, is_gone: bool) -> Vec<Value> {
        let had = spec("[{name: kept}, {name: moved}, {name: old}]");
        let mut old = topic_resource(&had);
        old.metadata.deletion_timestamp = serde_json::from_str(r#""2026-11-22T12:00:00Z""#).unwrap();
        let named = |name: &str, spec: &str| {
            let mut resource = topic_resource(spec);
            (resource.metadata.name, resource.metadata.uid) = (Some(name.to_owned()), Some(name.to_owned()));
            resource
        };
        let renamed = named("renamed", &spec(queues));
        let mut all = vec![renamed.clone(), named("third", "{cluster: orders, queues: [{name: moved}]}")];
        if !is_gone {
            all.push(old.clone());
        }
        let events = Arc::new(Mutex::new(Vec::<Value>::new()));
        let written = Arc::clone(&events);
        let server = move |request: http::Request<Body>| {
            let written = Arc::clone(&written);
            async move {
                let body = request.into_body().collect_bytes().await.unwrap();
                written.lock().unwrap().push(serde_json::from_slice(&body).unwrap_or_default());
                Ok::<_, tower::BoxError>(http::Response::new(Body::from(body.to_vec())))
            }
        };
        let mut context = context_with_client(Client::new(tower::service_fn(server), "shop"));
        context.topics = context_with_topics(all).0.topics;

        let successor = CheckedTopic::check(&renamed).unwrap();
        let view = serde_json::to_vec(&topic_view(&successor)).unwrap();
        let client = topic_broker(move |call| {
            if call.method == Method::DELETE {
                Some((StatusCode::NO_CONTENT, Vec::new()))
            } else {
                Some((StatusCode::OK, view.clone()))
            }
        });
        let link = Some(Link { client, view: Some(Arc::new(topic_view(&topic(&had)))) });
        let observed = Observed { cluster: formed(), link, ..Observed::default() };
        if is_gone {
            carry_out(&renamed, &successor, &observed, next(&successor, &observed), &context).await;
        } else {
            assert_eq!(remove(&old, &topic(&had), &observed, &context).await.unwrap(), None);
        }
        let events = events.lock().unwrap();
        events.iter().filter(|event| event["type"] == "Warning").cloned().collect()
    }

    #[tokio::test]
    async fn the_next_topic_of_a_name_is_warned_of_the_queues_that_are_left_to_nobody() {
        for is_gone in [false, true] {
            let told = warnings("[{name: kept}, {name: new}]", is_gone).await;
            assert_eq!(told.len(), 1, "{is_gone}: {told:?}");
            assert_eq!(told[0]["reason"], "QueuesLeftBound");
            assert_eq!(told[0]["regarding"]["name"], "renamed");
            assert!(told[0]["note"].as_str().unwrap().ends_with("1 in all: old"), "{told:?}");
            assert!(warnings("[{name: kept}, {name: old}]", is_gone).await.is_empty(), "{is_gone}");
        }
    }
}
