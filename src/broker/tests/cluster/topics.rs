//! What nodes say of topics.

use ferrymq_broker::{Binding, QueueInTopic, Topic, TopicLog, TopicPage, TopicRefusal};
use ferrymq_core::{ExchangeKind, LogDeclaration};

use super::*;

pub(super) fn topic(name: &str, queues: &[&str]) -> Topic {
    let queue = |name: &&str| QueueInTopic {
        name: (*name).to_owned(),
        routing_keys: vec![String::new()],
        ..Default::default()
    };
    Topic {
        virtual_host: "/".into(),
        name: name.into(),
        owner_name: "o".into(),
        owner_uid: "o".into(),
        adopt: true,
        kind: ExchangeKind::Fanout,
        mirrors: None,
        bindings: Vec::new(),
        queues: queues.iter().map(queue).collect(),
        log: None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_not_made_with_fewer_mirrors_than_it_asks_for() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let three = Topic { mirrors: Some(3), ..topic("life", &["paid"]) };
        let refused = node.declare_topic(three.clone(), None).await;
        assert!(matches!(&refused, Err(TopicRefusal::Unavailable(why)) if why.contains("3 mirrors")), "{refused:?}");
        // A queue that is there is adopted as it is.
        cluster.client(0).await.declare("paid").await;
        assert_eq!(node.declare_topic(three, None).await.unwrap().fewer_mirrors, Some(1));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_topics_comes_in_parts() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        for name in ["c", "a", "d", "b"] {
            node.declare_topic(topic(name, &[]), None).await.unwrap();
        }
        let part = async |after: Option<&str>, limit: Option<usize>| {
            let after = after.map(|name| ("/".to_owned(), name.to_owned()));
            let page = TopicPage { after, limit: limit.map(|limit| limit.try_into().unwrap()) };
            let list = node.topics_after("", page).await.unwrap();
            (list.topics.into_iter().map(|view| view.topic.name).collect::<String>(), list.more)
        };
        assert_eq!(part(None, Some(3)).await, ("abc".to_owned(), true));
        assert_eq!(part(Some("c"), Some(3)).await, ("d".to_owned(), false));
        assert_eq!(part(Some("bb"), Some(2)).await, ("cd".to_owned(), false), "a topic that is not there has a place");
        assert_eq!(part(Some("d"), Some(3)).await, (String::new(), false));
        assert_eq!(part(None, None).await, ("abcd".to_owned(), false));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_its_topic_gives_up_does_not_take_along_what_was_confirmed() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut publisher = cluster.client(0).await;
        for round in 0..20 {
            let name = format!("paid-{round}");
            cluster.node(0).declare_topic(topic("life", &[&name]), None).await.unwrap();
            // On its way while it is looked whether the queue is empty.
            publisher.publish(&name, "m").await;
            cluster.node(0).declare_topic(topic("life", &[]), None).await.unwrap();
            publisher.all_confirmed().await;
            let left = publisher.session.check_queue(&QueueName::new(name.clone()).unwrap()).await;
            assert!(left.as_ref().is_ok_and(|queue| queue.messages == 1), "{name}: {left:?}");
        }
        cluster.node(0).declare_topic(topic("life", &["empty"]), None).await.unwrap();
        cluster.node(0).declare_topic(topic("life", &[]), None).await.unwrap();
        let gone = publisher.session.check_queue(&QueueName::new("empty").unwrap()).await;
        assert!(matches!(gone, Err(Refusal::NotFound { .. })), "{gone:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_are_told_though_some_of_them_have_queues_that_nobody_leads() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        for number in 0..12 {
            let one = Topic { mirrors: Some(1), ..topic(&format!("t{number}"), &[&format!("q{number}")]) };
            cluster.node(0).declare_topic(one, None).await.unwrap();
        }
        // No shard of the others is still without its first leader.
        cluster.all_healthy().await;
        cluster.stop(1).await;
        let told = tokio::time::timeout(Duration::from_secs(8), cluster.node(0).topics()).await;
        let topics = told.expect("the operator waits no longer").unwrap().topics;
        let without = topics.iter().filter(|view| view.queues[0].leader.is_none() && !view.replicated).count();
        assert_eq!((topics.len(), without), (12, 4), "four of the twelve shards are on that node alone");
    })
    .await;
}

/// The operator would take the topic over from an owner that it had once, and declare what that one had.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_starts_lists_no_topics_before_it_has_a_majority() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.stop(2).await;
        cluster.node(0).declare_topic(topic("life", &[]), None).await.unwrap();
        cluster.stop(0).await;
        cluster.stop(1).await;
        cluster.start(2).await;
        for alone in [cluster.node(2).topics().await, cluster.node(2).topics_after("", TopicPage::default()).await] {
            assert!(matches!(&alone, Err(TopicRefusal::Unavailable(why)) if why.contains("majority")), "{alone:?}");
        }
        cluster.start(0).await;
        cluster.start(1).await;
        cluster.all_serve().await;
        assert_eq!(cluster.node(2).topics().await.unwrap().topics[0].topic, topic("life", &[]));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_keeps_its_queue_until_the_one_in_its_place_is_there() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, client) = (cluster.node(0), cluster.client(0).await);
        node.declare_topic(topic("life", &["old"]), None).await.unwrap();
        let refused = node.declare_topic(Topic { kind: ExchangeKind::Topic, ..topic("life", &["new"]) }, None).await;
        assert!(matches!(refused, Err(TopicRefusal::Incompatible(_))), "{refused:?}");
        assert_eq!(node.topics().await.unwrap().topics[0].drift, "", "what is published is confirmed, and nowhere");
        let view = node.declare_topic(topic("life", &["new"]), None).await.unwrap();
        assert_eq!(view.drift, "");
        assert_eq!(node.topics().await.unwrap().topics[0].topic, topic("life", &["new"]));
        let gone = client.session.check_queue(&QueueName::new("old").unwrap()).await;
        assert!(matches!(gone, Err(Refusal::NotFound { .. })), "{gone:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_belongs_to_its_topic_also_while_it_is_missing() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, client) = (cluster.node(0), cluster.client(0).await);
        node.declare_topic(topic("first", &["paid"]), None).await.unwrap();
        client.session.delete_queue(&QueueName::new("paid").unwrap(), false, false).await.unwrap();
        let refused = node.declare_topic(topic("second", &["paid"]), None).await;
        assert!(matches!(refused, Err(TopicRefusal::Owned { .. })), "it would go with the first one: {refused:?}");
        assert_eq!(node.declare_topic(topic("first", &["paid"]), None).await.unwrap().drift, "");
        node.declare_topic(topic("first", &[]), None).await.unwrap();
        assert_eq!(node.declare_topic(topic("second", &["paid"]), None).await.unwrap().drift, "");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_adopts_no_stream_that_has_another_retention() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, client) = (cluster.node(0), cluster.client(0).await);
        let kept = |bytes| LogDeclaration { age: None, bytes: Some(bytes) };
        let life = |owner: &str, partitions: u32, bytes| {
            let log = Some(TopicLog { partitions: partitions.try_into().unwrap(), retention: kept(bytes) });
            Topic { owner_uid: owner.into(), log, ..topic("life", &[]) }
        };
        let stream = || QueueDeclaration { log: Some(kept(9_000_000)), ..queue("life-1") };
        client.session.declare_queue(stream()).await.unwrap();
        let says_both = |why: &str| why.contains("keeps 9000000 bytes") && why.contains("keep 2000000 bytes");
        // As a new topic, and as one that gets more partitions.
        for _ in 0..2 {
            let refused = node.declare_topic(life("o", 2, 2_000_000), None).await;
            assert!(matches!(&refused, Err(TopicRefusal::Incompatible(why)) if says_both(why)), "{refused:?}");
            client.session.declare_queue(stream()).await.expect("it is what it was");
            node.declare_topic(life("o", 1, 2_000_000), None).await.unwrap();
        }
        node.declare_topic(life("o", 2, 9_000_000), None).await.expect("it is what is declared");
        node.declare_topic(life("o", 2, 8_000_000), None).await.expect("they are its own");
        for (gone, next, bytes) in [("o", "again", 8_000_000), ("again", "edited", 7_000_000)] {
            node.remove_topic("/", "life", gone, false, false, None).await.unwrap();
            node.declare_topic(life(next, 2, bytes), None).await.expect("they were retained for it");
        }
        // A client has made its own in the place of one that was retained.
        node.remove_topic("/", "life", "edited", false, false, None).await.unwrap();
        client.session.delete_queue(&stream().name, false, false).await.unwrap();
        client.session.declare_queue(stream()).await.unwrap();
        for bytes in [2_000_000, 7_000_000] {
            let refused = node.declare_topic(life("last", 2, bytes), None).await;
            let names_it = |why: &str| why.contains("'life-1' is there already and keeps 9000000 bytes");
            assert!(matches!(&refused, Err(TopicRefusal::Incompatible(why)) if names_it(why)), "{refused:?}");
            client.session.declare_queue(stream()).await.expect("it is what it was");
        }
        node.declare_topic(life("last", 2, 9_000_000), None)
            .await
            .expect("one is as declared, and the other was retained");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exchange_that_feeds_partitions_is_not_unused() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let retention = LogDeclaration { age: None, bytes: None };
        let log = Some(TopicLog { partitions: 1.try_into().unwrap(), retention });
        cluster.node(0).declare_topic(Topic { log, ..topic("life", &[]) }, None).await.unwrap();
        let deleted = cluster.client(0).await.session.delete_exchange(&ExchangeName::new("life").unwrap(), true).await;
        assert!(matches!(deleted, Err(Refusal::InUse { .. })), "{deleted:?}");
    })
    .await;
}

/// The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_start_a_partition_waits_for_its_retention_unless_publishers_wait() {
    const HOUR: u64 = 3_600_000;

    in_time(async {
        let mut cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        let retention = LogDeclaration { age: Some(Duration::from_millis(HOUR)), bytes: None };
        let log = Some(TopicLog { partitions: 1.try_into().unwrap(), retention });
        cluster.node(0).declare_topic(Topic { log, ..topic("life", &[]) }, None).await.unwrap();
        client.session.declare_queue(QueueDeclaration { log: Some(retention), ..queue("stream") }).await.unwrap();
        for name in ["life-0", "stream"] {
            client.publish(name, "m").await;
        }
        client.all_confirmed().await;
        drop(client);

        // As on a volume of two hours ago.
        cluster.stop(0).await;
        cluster.start_ahead(0, 2 * HOUR).await;
        cluster.all_serve().await;
        let client = cluster.client(0).await;
        // Whoever trims this one has looked at the other in the same turn.
        client.until_trimmed("stream", 0).await;
        assert_eq!(client.messages("life-0").await, Ok(1), "it went before its topic could be declared again");

        cluster.memory.store(65 << 20, Ordering::Relaxed);
        client.until_trimmed("life-0", 0).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declaration_that_comes_late_takes_no_queue_of_a_later_one() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let seen = Some(node.catalogue_entry().await.unwrap());
        node.declare_topic(topic("life", &["new"]), seen).await.unwrap();
        let late = node.declare_topic(topic("life", &["old"]), seen).await;
        assert!(matches!(late, Err(TopicRefusal::Unavailable(_))), "{late:?}");
        let life = node.topics().await.unwrap().topics.remove(0);
        assert_eq!((life.topic, life.drift), (topic("life", &["new"]), String::new()));
        node.declare_topic(topic("another", &[]), seen).await.unwrap();

        // One that is in time is not overtaken by its own steps, nor by a start.
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        let node = cluster.node(0);
        let seen = Some(node.catalogue_entry().await.unwrap());
        node.declare_topic(topic("life", &["next"]), seen).await.unwrap();
        assert!(cluster.client(0).await.messages("new").await.is_err());
    })
    .await;
}

/// The operator cuts a declaration off after five seconds, and the next one begins anew.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn to_take_a_queue_out_of_a_topic_takes_no_sync_for_each_of_its_partitions() {
    const PARTITIONS: u32 = 256;
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let retention = LogDeclaration { age: None, bytes: None };
        let log = Some(TopicLog { partitions: PARTITIONS.try_into().unwrap(), retention });
        node.declare_topic(Topic { log, ..topic("life", &["paid"]) }, None).await.unwrap();
        let syncs = || node.statistics().journal.syncs.buckets.iter().sum::<u64>();
        let before = syncs();
        node.declare_topic(Topic { log, ..topic("life", &[]) }, None).await.unwrap();
        let taken = syncs() - before;
        assert!(taken < u64::from(PARTITIONS), "{taken} syncs");
        let gone = cluster.client(0).await.messages("paid").await;
        assert!(matches!(gone, Err(Refusal::NotFound { .. })), "{gone:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_that_are_taken_out_and_have_messages_take_no_sync_each() {
    in_time(async {
        for is_removed in [false, true] {
            let cluster = Cluster::of(1).await;
            let (node, mut client) = (cluster.node(0), cluster.client(0).await);
            let names: Vec<String> = (0..128).map(|number| format!("q{number}")).collect();
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            node.declare_topic(topic("life", &names), None).await.unwrap();
            for name in &names {
                client.publish(name, "m").await;
            }
            client.all_confirmed().await;
            let syncs = || node.statistics().journal.syncs.buckets.iter().sum::<u64>();
            let before = syncs();
            if is_removed {
                node.remove_topic("/", "life", "o", true, false, Some(&[][..])).await.unwrap();
            } else {
                node.declare_topic(topic("life", &[]), None).await.unwrap();
            }
            let taken = syncs() - before;
            assert!(taken < 128, "{taken} syncs");
            assert_eq!(client.messages("q127").await, Ok(1));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_lacks_thousands_of_bindings_is_listed_in_few_words() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        node.declare_topic(topic("source", &[]), None).await.unwrap();
        let queue = |number: u32| QueueInTopic {
            name: format!("{number:0250}"),
            routing_keys: vec![String::new()],
            ..Default::default()
        };
        let from = |number: u32| Binding { source: "source".into(), routing_key: format!("{number:0250}") };
        let (queues, bindings) = ((0..64).map(queue).collect(), (0..128).map(from).collect());
        node.declare_topic(Topic { queues, bindings, ..topic("life", &[]) }, None).await.unwrap();
        node.remove_topic("/", "source", "o", true, false, None).await.unwrap();
        let life = node.topics_after("", TopicPage::default()).await.unwrap().topics.remove(0);
        // All of them are more than the 4 MiB that the operator reads of an answer.
        assert!(life.drift.len() < 16_384, "{} bytes", life.drift.len());
        assert!(life.drift.ends_with("; and 8184 more"), "{}", life.drift);
    })
    .await;
}
