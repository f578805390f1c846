//! Topics whose bindings name exchanges that are not there.

use ferrymq_broker::{Binding, Topic, TopicLog, TopicRefusal};
use ferrymq_core::LogDeclaration;

use super::{topics::topic, *};

/// A topic with one queue of its own name, which gets what is published to these exchanges too.
fn fed_by(name: &str, sources: &[&str]) -> Topic {
    let from = |source: &&str| Binding { source: (*source).to_owned(), routing_key: String::new() };
    Topic { bindings: sources.iter().map(from).collect(), ..topic(name, &[name]) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_that_name_each_others_exchanges_are_made() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let refused = node.declare_topic(fed_by("hen", &["egg"]), None).await;
        assert!(matches!(&refused, Err(TopicRefusal::NotFound(why)) if why.contains("'egg'")), "{refused:?}");
        for wanted in [fed_by("egg", &["hen"]), fed_by("hen", &["egg"])] {
            let view = node.declare_topic(wanted.clone(), None).await.unwrap();
            assert_eq!((view.topic, view.drift), (wanted, String::new()));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_lacks_an_exchange_is_mended_and_edited_and_keeps_its_bindings() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, client) = (cluster.node(0), cluster.client(0).await);
        let life = |sources: &[&str], bytes: u64| {
            let retention = LogDeclaration { age: None, bytes: Some(bytes) };
            Topic {
                log: Some(TopicLog { partitions: std::num::NonZeroU32::MIN, retention }),
                ..fed_by("life", sources)
            }
        };
        for source in ["old", "other"] {
            node.declare_topic(topic(source, &[]), None).await.unwrap();
        }
        node.declare_topic(life(&["old"], 2_000_000), None).await.unwrap();
        for name in ["life", "life-0"] {
            client.session.delete_queue(&QueueName::new(name).unwrap(), false, false).await.unwrap();
        }
        let edited = life(&["new", "other"], 9_000_000);
        // It is the same after each attempt.
        for _ in 0..2 {
            let refused = node.declare_topic(edited.clone(), None).await;
            assert!(matches!(&refused, Err(TopicRefusal::NotFound(why)) if why.contains("'new'")), "{refused:?}");
            let view = node.topics().await.unwrap().topics.remove(0);
            assert_eq!((view.topic, view.drift), (life(&["old", "other"], 9_000_000), String::new()));
        }
        node.declare_topic(topic("new", &[]), None).await.unwrap();
        assert_eq!(node.declare_topic(edited.clone(), None).await.unwrap().topic, edited);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_or_key_that_is_too_long_is_refused_in_few_words() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let long = "x".repeat(10_000);
        for (source, key) in [("amq.direct", long.as_str()), (long.as_str(), "")] {
            let bindings = vec![Binding { source: source.to_owned(), routing_key: key.to_owned() }];
            let refused = cluster.node(0).declare_topic(Topic { bindings, ..topic("life", &["paid"]) }, None).await;
            let Err(TopicRefusal::Invalid(why)) = refused else { panic!("{refused:?}") };
            assert!(why.contains("too long") && why.len() < 1000, "{why}");
        }
    })
    .await;
}
