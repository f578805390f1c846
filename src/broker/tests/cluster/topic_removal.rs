//! What the removal of a topic takes along, and what it leaves.

use ferrymq_broker::{Binding, Topic, TopicLog, TopicRefusal};
use ferrymq_core::{ExchangeDeclaration, ExchangeKind, LogDeclaration};

use super::{topics::topic, *};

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
