//! What nodes say of topics.

use ferrymq_broker::{Binding, QueueInTopic, Topic, TopicLog, TopicPage, TopicRefusal};
use ferrymq_core::{ExchangeDeclaration, ExchangeKind, LogDeclaration};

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
async fn a_topic_that_may_go_only_if_it_is_empty_stays_as_a_whole() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut client = cluster.client(1).await;
        let node = cluster.node(0);
        node.declare_topic(topic("life", &["empty", "full"]), None).await.unwrap();
        client.publish("full", "m").await;
        client.all_confirmed().await;
        let refused = node.remove_topic("/", "life", "o", true, true, None).await;
        let is_full = |refusal: &TopicRefusal| matches!(refusal, TopicRefusal::NotEmpty { queue, messages: 1 } if queue == "full");
        assert!(refused.as_ref().is_err_and(is_full), "{refused:?}");
        assert_eq!(node.topics().await.unwrap().topics[0].drift, "");
        client.session.purge_queue(&QueueName::new("full").unwrap()).await.unwrap();
        node.remove_topic("/", "life", "o", true, true, None).await.unwrap();
        assert!(node.topics().await.unwrap().topics.is_empty());
        for queue in ["empty", "full"] {
            let gone = client.session.check_queue(&QueueName::new(queue).unwrap()).await;
            assert!(matches!(gone, Err(Refusal::NotFound { .. })), "{gone:?}");
        }
        let exchange = ExchangeName::new("life").unwrap();
        assert!(client.session.check_exchange(&exchange).await.is_err());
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_may_go_only_if_it_is_empty_does_not_begin_to_while_a_queue_has_no_majority() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.client(0).await.declare("first").await;
        let life = Topic { mirrors: Some(2), ..topic("life", &["first", "second"]) };
        cluster.node(0).declare_topic(life, None).await.unwrap();
        let view = cluster.healthy_view().await;
        // The first queue with two mirrors is in the first of their shards.
        let shard = view.shards.iter().find(|shard| shard.placed_on.len() == 2).unwrap();
        let follower = *shard.placed_on.iter().find(|node| Some(**node) != shard.leader).unwrap();
        let follower = usize::try_from(follower - 1).unwrap();
        let other = (follower + 1) % 3;
        let (client, second) = (cluster.client(other).await, QueueName::new("second").unwrap());
        cluster.stop(follower).await;
        while tokio::time::timeout(Duration::from_secs(2), client.session.check_queue(&second)).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let life = cluster.node(other).topics().await.unwrap().topics.remove(0);
        assert!(life.queues.iter().any(|queue| queue.name == "second" && queue.waits), "{life:?}");
        let refused = cluster.node(other).remove_topic("/", "life", "o", true, true, None).await;
        // Only the count, which is before any deletion, names the queue.
        assert!(matches!(&refused, Err(TopicRefusal::Unavailable(why)) if why.starts_with("queue '")), "{refused:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_removed_also_by_a_node_that_starts_and_has_not_heard_of_it() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.stop(2).await;
        cluster.node(0).declare_topic(topic("life", &["paid"]), None).await.unwrap();
        cluster.start(2).await;
        cluster.node(2).remove_topic("/", "life", "o", true, false, None).await.unwrap();
        while !cluster.node(0).topics().await.unwrap().topics.is_empty() {}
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
async fn a_topic_goes_without_what_clients_made_by_the_names_of_its_missing_queues() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, mut client) = (cluster.node(0), cluster.client(0).await);
        let retention = LogDeclaration::default();
        let log = Some(TopicLog { partitions: std::num::NonZeroU32::new(2).unwrap(), retention });
        node.declare_topic(Topic { log, ..topic("life", &["history", "replies", "paid"]) }, None).await.unwrap();
        for instead in [
            QueueDeclaration { log: Some(retention), ..queue("history") },
            QueueDeclaration { exclusive: true, ..queue("replies") },
            queue("life-0"),
        ] {
            let name = instead.name.clone();
            client.session.delete_queue(&name, false, false).await.unwrap();
            client.session.declare_queue(instead).await.unwrap();
            client.publish(name.as_str(), "m").await;
        }
        client.all_confirmed().await;
        node.remove_topic("/", "life", "o", true, false, None).await.unwrap();
        for (name, messages) in
            [("history", Some(1)), ("replies", Some(1)), ("life-0", Some(1)), ("paid", None), ("life-1", None)]
        {
            let left = client.session.check_queue(&QueueName::new(name).unwrap()).await;
            assert_eq!(left.ok().map(|queue| queue.messages), messages, "{name}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_stays_has_the_queues_again_that_an_interrupted_removal_took() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, mut client) = (cluster.node(0), cluster.client(0).await);
        node.declare_topic(topic("life", &["first", "second"]), None).await.unwrap();
        // As far as it got.
        client.session.delete_queue(&QueueName::new("first").unwrap(), false, true).await.unwrap();
        client.publish("second", "m").await;
        client.all_confirmed().await;
        let refused = node.remove_topic("/", "life", "o", true, true, None).await;
        assert!(matches!(refused, Err(TopicRefusal::NotEmpty { .. })), "{refused:?}");
        assert_eq!(node.topics().await.unwrap().topics[0].drift, "");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_stays_has_its_queues_again_though_an_exchange_that_fed_them_is_gone() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, mut client) = (cluster.node(0), cluster.client(0).await);
        for source in ["gone", "there"] {
            node.declare_topic(topic(source, &[]), None).await.unwrap();
        }
        let from = |source: &str| Binding { source: source.into(), routing_key: String::new() };
        let bindings = vec![from("gone"), from("there")];
        node.declare_topic(Topic { bindings, ..topic("life", &["first", "second"]) }, None).await.unwrap();
        node.remove_topic("/", "gone", "o", true, false, None).await.unwrap();
        // As far as a removal got.
        client.session.delete_queue(&QueueName::new("first").unwrap(), false, true).await.unwrap();
        client.publish("second", "m").await;
        client.all_confirmed().await;
        let refused = node.remove_topic("/", "life", "o", true, true, None).await;
        assert!(matches!(refused, Err(TopicRefusal::NotEmpty { .. })), "{refused:?}");
        let life = node.topics().await.unwrap().topics.into_iter().find(|view| view.topic.name == "life").unwrap();
        assert_eq!(life.drift, "");
        assert_eq!(life.topic, Topic { bindings: vec![from("there")], ..topic("life", &["first", "second"]) });
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_goes_without_another_exchange_that_a_client_made_by_its_name() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, client) = (cluster.node(0), cluster.client(0).await);
        node.declare_topic(topic("life", &["paid"]), None).await.unwrap();
        let (name, kind) = (ExchangeName::new("life").unwrap(), ExchangeKind::Topic);
        client.session.delete_exchange(&name, false).await.unwrap();
        let instead = ExchangeDeclaration {
            name: name.clone(),
            kind,
            durable: true,
            auto_delete: false,
            internal: false,
            alternate: None,
            delayed: false,
        };
        client.session.declare_exchange(instead).await.unwrap();
        node.remove_topic("/", "life", "o", true, false, None).await.unwrap();
        assert!(node.topics().await.unwrap().topics.is_empty());
        assert_eq!(client.session.check_exchange(&name).await, Ok(()));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_was_held_up_takes_nothing_of_the_next_topic_of_that_name() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, mut client) = (cluster.node(0), cluster.client(0).await);
        node.declare_topic(topic("life", &["first", "a", "b", "c", "d", "e", "f", "last"]), None).await.unwrap();
        let (first, last) = (QueueName::new("first").unwrap(), QueueName::new("last").unwrap());
        // It goes on only while it is polled.
        let mut held_up = Box::pin(node.remove_topic("/", "life", "o", true, false, None));
        while client.session.check_queue(&first).await.is_ok() {
            assert!(futures::poll!(held_up.as_mut()).is_pending());
            tokio::task::yield_now().await;
        }
        node.remove_topic("/", "life", "o", false, false, None).await.unwrap();
        node.declare_topic(Topic { owner_uid: "next".into(), ..topic("life", &["last"]) }, None).await.unwrap();
        client.publish("last", "m").await;
        client.all_confirmed().await;
        held_up.await.unwrap();
        assert_eq!(node.topics().await.unwrap().topics[0].drift, "");
        assert_eq!(client.session.check_queue(&last).await.unwrap().messages, 1);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_goes_without_the_messages_of_a_queue_that_its_owner_has_taken_out() {
    in_time(async {
        for only_if_empty in [false, true] {
            let cluster = Cluster::of(1).await;
            let (node, mut client) = (cluster.node(0), cluster.client(0).await);
            node.declare_topic(topic("source", &[]), None).await.unwrap();
            let bindings = vec![Binding { source: "source".into(), routing_key: String::new() }];
            let partitions = std::num::NonZeroU32::MIN;
            let log = Some(TopicLog { partitions, retention: LogDeclaration::default() });
            node.declare_topic(Topic { bindings, log, ..topic("life", &["full", "empty", "paid"]) }, None)
                .await
                .unwrap();
            client.publish("full", "m").await;
            if !only_if_empty {
                client.publish("paid", "m").await;
                client.publish("life-0", "m").await;
            }
            client.all_confirmed().await;
            let wanted = ["paid".to_owned(), "never-declared".to_owned()];
            node.remove_topic("/", "life", "o", true, only_if_empty, Some(wanted.as_slice())).await.unwrap();
            assert_eq!(node.topics().await.unwrap().topics.len(), 1);
            for (name, messages) in [("full", Some(1)), ("empty", None), ("paid", None), ("life-0", None)] {
                let left = client.session.check_queue(&QueueName::new(name).unwrap()).await;
                assert_eq!(left.ok().map(|queue| queue.messages), messages, "{name}");
            }
            let unused = client.session.delete_exchange(&ExchangeName::new("source").unwrap(), true).await;
            assert!(unused.is_ok(), "the queue that stays is filled for ever: {unused:?}");
        }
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_declaration_that_comes_after_the_removal_makes_no_topic() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let seen = Some(node.catalogue_entry().await.unwrap());
        node.remove_topic("/", "life", "o", true, false, None).await.unwrap();
        let late = node.declare_topic(topic("life", &["paid"]), seen).await;
        assert!(matches!(late, Err(TopicRefusal::Unavailable(_))), "{late:?}");
        assert!(node.topics().await.unwrap().topics.is_empty());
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
async fn to_see_whether_a_topic_is_empty_takes_no_call_for_each_of_its_partitions() {
    in_time(async {
        let network = lanes::Faulty::default();
        let (cluster, _) = Box::pin(lanes::cluster_with(&network)).await;
        let (node, mut client) = (cluster.node(0), cluster.client(0).await);
        let log = Some(TopicLog { partitions: 1024.try_into().unwrap(), retention: LogDeclaration::default() });
        node.declare_topic(Topic { log, ..topic("life", &[]) }, None).await.unwrap();
        client.publish("life-1023", "m").await;
        client.all_confirmed().await;
        let before = network.writes_of_calls();
        let refused = node.remove_topic("/", "life", "o", true, true, None).await;
        let writes = network.writes_of_calls() - before;
        assert!(matches!(refused, Err(TopicRefusal::NotEmpty { .. })), "{refused:?}");
        assert!(writes < 200, "{writes} writes");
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
