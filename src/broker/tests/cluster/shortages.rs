//! What one broker has too little of, and for whom publishers wait.

use std::{
    io,
    pin::pin,
    sync::{Arc, atomic::Ordering},
};

use ferrymq_broker::{Binding, Lookup, Network, Settings, Tcp, Topic, TopicRefusal};
use ferrymq_core::{
    BindingDeclaration, ExchangeDeclaration, ExchangeKind, ExchangeName, QueueName, RoutingKey, Session as _, Work,
};

use crate::{Client, Cluster, bodies, in_time, queue, topics::topic, until};

const MIB: u64 = 1 << 20;

/// The system's network, without the way to one address.
struct Without {
    address: String,
    others: Tcp,
}

impl Network for Without {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        if address == self.address {
            return Box::pin(async { Err(io::Error::from(io::ErrorKind::HostUnreachable)) });
        }
        self.others.look_up(address)
    }
}

/// Were it the one that was short, it would have to get well below what it takes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_takes_nearly_as_much_memory_as_it_may_holds_nobody_back_once_another_is_no_more_short() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.stop(1).await;
        cluster.start_as(Settings { memory_used: Arc::new(|| 62 * MIB), ..cluster.settings(1) }).await;
        cluster.all_serve().await;
        let blocked = |ordinal: usize| cluster.node(ordinal).statistics().publishers_blocked;
        assert!(!(0..3).any(blocked));
        cluster.memory.store(65 * MIB, Ordering::Relaxed);
        until("publishers wait everywhere", || (0..3).all(blocked)).await;
        let memory = cluster.node(1).memory();
        assert!(memory.is_short_elsewhere() && !memory.is_short());
        cluster.memory.store(0, Ordering::Relaxed);
        until("publishers go on everywhere", || !(0..3).any(blocked)).await;
        assert!(!memory.is_short_elsewhere());
    })
    .await;
}

/// What a broker says last may be heard when the link to it has ended already. Here there never was one, and it is heard.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_do_not_wait_for_a_broker_that_was_short_when_it_was_last_heard() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.stop(0).await;
        let network = Arc::new(Without { address: format!("127.0.0.1:{}", cluster.ports[2]), others: Tcp });
        cluster.start_as(Settings { network, ..cluster.settings(0) }).await;
        cluster.stop(2).await;
        cluster.start_as(Settings { memory_used: Arc::new(|| 65 * MIB), ..cluster.settings(2) }).await;
        until("publishers wait for it", || cluster.node(1).statistics().publishers_blocked).await;
        cluster.stop(2).await;
        for ordinal in [1, 0] {
            until("publishers go on", || !cluster.node(ordinal).statistics().publishers_blocked).await;
        }
    })
    .await;
}

/// Thousands may be got at a time, each of many megabytes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_got_once_there_is_memory_for_it_and_stays_where_it_is_until_then() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let (name, small, bytes) = (QueueName::new("q").unwrap(), QueueName::new("small").unwrap(), 2 * MIB);
        let mut publisher = cluster.client(0).await;
        for (queue, body) in [("q", "m".repeat(2 << 20)), ("small", "m".repeat(1000))] {
            publisher.declare(queue).await;
            for _ in 0..3 {
                publisher.publish(queue, &body).await;
            }
        }
        publisher.all_confirmed().await;
        for ordinal in 0..3 {
            let (client, memory) = (cluster.client(ordinal).await, cluster.node(ordinal).memory());
            let mut others = memory.share(Work::Reading);
            assert!(others.try_take(memory.most()));
            assert!(client.session.get(&small).await.unwrap().is_some());
            // There is some, and not enough.
            others.give_back(MIB);
            let mut getting = pin!(client.session.get(&name));
            tokio::select! {
                biased;
                got = &mut getting => panic!("got {}", got.is_ok()),
                () = memory.until_short() => {}
            }
            assert!(memory.taken() <= memory.most());
            drop(others);
            let got = getting.await.unwrap().unwrap();
            assert!((bytes..bytes + 1000).contains(&memory.taken()), "{} bytes", memory.taken());
            drop(got);
            assert_eq!(memory.taken(), 0);
        }
    })
    .await;
}

/// Each consumer may have one under way, and thousands may consume.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_message_comes_to_its_consumer_once_there_is_memory_for_it() {
    in_time(async {
        let (cluster, bytes) = (Cluster::of(3).await, 2 * MIB);
        let mut publisher = cluster.client(0).await;
        publisher.declare("q").await;
        for _ in 0..3 {
            publisher.publish("q", &"m".repeat(2 << 20)).await;
        }
        publisher.all_confirmed().await;
        // Each stays and holds its message: one that settled it might be sent the next one's.
        let mut clients = [cluster.client(0).await, cluster.client(1).await, cluster.client(2).await];
        for (ordinal, client) in clients.iter_mut().enumerate() {
            let memory = cluster.node(ordinal).memory();
            let mut others = memory.share(Work::Reading);
            assert!(others.try_take(memory.most()));
            client.consume("q", 1).await;
            memory.until_short().await;
            assert!(client.events.try_recv().is_err());
            drop(others);
            let got = client.receive(1).await;
            assert_eq!((got[0].message.body.len() as u64, got[0].redelivered), (bytes, false));
            assert!((bytes..bytes + 1000).contains(&memory.taken()), "{} bytes", memory.taken());
            drop(got);
            assert_eq!(memory.taken(), 0);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bindings_are_made_as_long_as_there_is_memory_for_them() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        cluster.stop(0).await;
        cluster.start_as(Settings { memory_high_water: 4 * MIB, ..cluster.settings(0) }).await;
        cluster.all_serve().await;
        let client = cluster.client(0).await;
        client.declare("q").await;
        // Some hundred kilobytes each.
        let long = |number: u32| BindingDeclaration {
            source: ExchangeName::new("amq.topic").unwrap(),
            queue: QueueName::new("q").unwrap(),
            routing_key: RoutingKey::new(format!("{number}{}*", ".".repeat(250))).unwrap(),
            arguments: <_>::default(),
        };
        for number in 0..10 {
            client.session.bind(long(number)).await.unwrap();
        }
        let refused = client.session.bind(long(10)).await.unwrap_err().to_string();
        assert!(refused.contains("no memory for more bindings"), "{refused}");
        client.declare("counted apart").await;
        // Clients declare what is there each time that they connect.
        client.session.bind(long(0)).await.unwrap();
        client.session.unbind(long(0)).await.unwrap();
        client.session.bind(long(10)).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_get_bindings_as_long_as_there_is_memory_for_them() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        cluster.stop(0).await;
        cluster.start_as(Settings { memory_high_water: 4 * MIB, ..cluster.settings(0) }).await;
        cluster.all_serve().await;
        let node = cluster.node(0);
        // Some hundred kilobytes each, for all queues together: clients get ten.
        let long = |number: u32| Binding {
            source: "amq.topic".to_owned(),
            routing_key: format!("{number}{}*", ".".repeat(250)),
        };
        let first = Topic { bindings: (0..15).map(long).collect(), ..topic("first", &["a", "b", "c"]) };
        let second = Topic { bindings: (15..30).map(long).collect(), ..topic("second", &["d"]) };
        node.declare_topic(first, None).await.unwrap();
        let refused = node.declare_topic(second.clone(), None).await;
        assert!(matches!(&refused, Err(TopicRefusal::Invalid(why)) if why.contains("no memory")), "{refused:?}");
        node.declare_topic(topic("first", &["a"]), None).await.unwrap();
        node.declare_topic(second, None).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exchanges_and_queues_are_made_as_long_as_there_is_memory_for_them() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        cluster.stop(0).await;
        // A quarter of it is for the three exchanges that are built in, a queue, and eight more exchanges.
        cluster.start_as(Settings { memory_high_water: 32 << 10, ..cluster.settings(0) }).await;
        cluster.all_serve().await;
        let client = cluster.client(0).await;
        client.declare("q").await;
        let exchange = |number: u32| ExchangeDeclaration {
            name: ExchangeName::new(format!("e{number}")).unwrap(),
            kind: ExchangeKind::Direct,
            durable: true,
            auto_delete: false,
            internal: false,
            alternate: None,
            delayed: false,
        };
        for number in 0..8 {
            client.session.declare_exchange(exchange(number)).await.unwrap();
        }
        let refused = client.session.declare_exchange(exchange(8)).await.unwrap_err().to_string();
        assert!(refused.contains("no memory for more exchanges and queues"), "{refused}");
        for name in ["another", ""] {
            assert_eq!(client.session.declare_queue(queue(name)).await.unwrap_err().to_string(), refused);
        }
        // Clients declare what is there each time that they connect.
        client.session.declare_exchange(exchange(0)).await.unwrap();
        client.declare("q").await;
        client.session.delete_exchange(&exchange(0).name, false).await.unwrap();
        client.session.declare_exchange(exchange(8)).await.unwrap();
    })
    .await;
}

/// Some clients connect for each message, and a shard's outbox takes those of hundreds of thousands.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_that_waits_for_a_leader_does_not_keep_the_events_of_a_session_that_has_ended() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(0).await;
        publisher.declare("q").await;
        cluster.all_healthy().await;
        for ordinal in [1, 2] {
            cluster.stop(ordinal).await;
        }
        publisher.publish("q", "m").await;
        let Client { session, events, .. } = publisher;
        drop(session);
        until("nothing keeps its events", || events.is_closed()).await;
        for ordinal in [1, 2] {
            cluster.start(ordinal).await;
        }
        cluster.all_serve().await;
        let mut consumer = cluster.client(0).await;
        consumer.consume("q", 1).await;
        assert_eq!(bodies(&consumer.receive(1).await), ["m"]);
    })
    .await;
}
