//! Queues that go: what was confirmed never goes with them unasked, and what is published meanwhile finds its way.

use ferrymq_core::{BindingDeclaration, ExchangeBinding, ExchangeDeclaration, ExchangeKind};

use super::*;

fn name(name: &str) -> QueueName {
    QueueName::new(name.to_owned()).unwrap()
}

fn temporary(name: &str) -> QueueDeclaration {
    QueueDeclaration { auto_delete: true, ..queue(name) }
}

fn alone(name: &str) -> QueueDeclaration {
    QueueDeclaration { exclusive: true, ..queue(name) }
}

fn to_events(queue: &str) -> BindingDeclaration {
    let (source, routing_key) = (ExchangeName::new("events").unwrap(), RoutingKey::new("k").unwrap());
    BindingDeclaration { source, queue: name(queue), routing_key, arguments: <_>::default() }
}

impl Client {
    /// Declares an exchange that goes with its last binding.
    async fn declare_events(&self) {
        let (name, kind) = (ExchangeName::new("events").unwrap(), ExchangeKind::Fanout);
        let exchange = ExchangeDeclaration {
            name,
            kind,
            durable: false,
            auto_delete: true,
            internal: false,
            alternate: None,
            delayed: false,
        };
        self.session.declare_exchange(exchange).await.unwrap();
    }

    async fn is_gone(&self, queue: &str) -> bool {
        matches!(self.messages(queue).await, Err(Refusal::NotFound { .. }))
    }

    /// Publishes to a queue that may be gone, and gives whether a queue has the message.
    async fn is_stored(&mut self, queue: &str) -> bool {
        let tag = Some(Tag { channel: 1, sequence: 0 });
        if let Published::Unroutable(_) = self.session.publish(message(queue, "m"), None, tag).await.unwrap() {
            return false;
        }
        match self.events.recv().await.unwrap() {
            Event::Confirms { confirms, .. } => confirms == [(0, Confirmation::Stored)],
            other => panic!("{other:?}"),
        }
    }

    /// Waits until this session can have a queue for itself that somebody else had.
    async fn gets(&self, queue: &str) {
        while let Err(refusal) = self.session.declare_queue(alone(queue)).await {
            assert!(matches!(refusal, Refusal::Locked { .. } | Refusal::Unavailable { .. }), "{refusal}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_went_with_its_last_consumer_is_another_one_when_it_is_declared_again() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        for round in 0..12 {
            let queue = format!("q{round}");
            client.session.declare_queue(temporary(&queue)).await.unwrap();
            client.publish(&queue, "goes with it").await;
            client.all_confirmed().await;
            let consumer = client.consume(&queue, 1).await;
            client.session.cancel(consumer).await;
            client.session.declare_queue(temporary(&queue)).await.unwrap();
            client.publish(&queue, "stays").await;
            client.all_confirmed().await;
            assert_eq!(client.messages(&queue).await, Ok(1), "{queue}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_goes_also_where_its_leader_went_with_its_last_consumer() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        let consumer = cluster.client(0).await;
        consumer.session.declare_queue(temporary("q")).await.unwrap();
        consumer.session.declare_queue(temporary("never consumed")).await.unwrap();
        consumer.consume("q", 1).await;
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        let other = cluster.client(0).await;
        while !other.is_gone("q").await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(other.messages("never consumed").await, Ok(0));
    })
    .await;
}

/// Its one mirror serves while the catalogue has no majority: what happened in its shard counts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_confirmed_into_a_queue_that_is_gone_though_the_catalogue_cannot_forget_it() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        client.session.declare_queue(QueueDeclaration { mirrors: Some(1), ..temporary("q") }).await.unwrap();
        // The last one is in the same of the twelve shards.
        for number in 1..=12 {
            let other = QueueDeclaration { mirrors: Some(1), ..queue(&format!("other{number}")) };
            client.session.declare_queue(other).await.unwrap();
        }
        let exchange = ExchangeName::new("amq.fanout").unwrap();
        for queue in [name("q"), name("other12")] {
            let (source, routing_key) = (exchange.clone(), RoutingKey::new("q").unwrap());
            client
                .session
                .bind(BindingDeclaration { source, queue, routing_key, arguments: <_>::default() })
                .await
                .unwrap();
        }
        let consumer = client.consume("q", 1).await;
        cluster.stop(1).await;
        cluster.stop(2).await;
        // A leader knows what there is without asking for as long as its lease lasts.
        let patience = std::time::Duration::from_secs(2);
        while tokio::time::timeout(patience, client.session.check_exchange(&exchange)).await.is_ok() {}
        client.session.cancel(consumer).await;
        client.publish("q", "m").await;
        // One queue gets it, and whether another one has followed the one that is gone is not to be learnt.
        let (for_both, tag) = (Message { exchange, ..message("q", "m") }, Tag { channel: 1, sequence: 2 });
        client.session.publish(for_both, None, Some(tag)).await.unwrap();
        let refused = client.session.subscribe(reading("q", 1, None)).await;
        assert!(matches!(refused, Err(Refusal::Unavailable { .. })), "{refused:?}");
        let mut told = Vec::new();
        while told.len() < 2 {
            let Event::Confirms { confirms, .. } = client.events.recv().await.unwrap() else { panic!("not told") };
            told.extend(confirms.into_iter().map(|(_, outcome)| outcome));
        }
        assert_eq!(told, [Confirmation::Rejected, Confirmation::Rejected]);
        cluster.start(1).await;
        while client.session.declare_queue(temporary("q")).await.is_err() {}
        client.session.publish(message("q", "m"), None, None).await.unwrap();
        assert_eq!(client.messages("q").await, Ok(1));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_queue_goes_with_its_session_before_the_next_one_asks_for_it() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        for round in 0..20 {
            let client = cluster.client(round % 3).await;
            let declared = client.session.declare_queue(alone("replies")).await;
            assert!(declared.is_ok(), "who had it has left: {declared:?}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_queue_goes_with_the_broker_that_it_was_on_and_who_declares_it_meanwhile_waits_for_that() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        let (owner, next) = (cluster.client(0).await, cluster.client(1).await);
        owner.session.declare_queue(alone("replies")).await.unwrap();
        // Nobody waits for an owner whose broker says that it is there.
        let refused = tokio::time::timeout(Duration::from_secs(10), next.session.declare_queue(alone("replies"))).await;
        assert!(matches!(refused, Ok(Err(Refusal::Locked { .. }))), "{refused:?}");
        cluster.stop(0).await;
        drop(owner);
        next.session.declare_queue(alone("replies")).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_queue_goes_though_its_session_ended_while_there_was_no_majority() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let (owner, other) = (cluster.client(0).await, cluster.client(0).await);
        owner.session.declare_queue(alone("replies")).await.unwrap();
        cluster.stop(1).await;
        cluster.stop(2).await;
        drop(owner);
        // This is tried for as long as the deletion, which began before.
        let refused = other.session.declare_queue(queue("another")).await;
        assert!(matches!(refused, Err(Refusal::Unavailable { .. })), "{refused:?}");
        cluster.start(1).await;
        cluster.start(2).await;
        // Nobody asks for it.
        while !other.is_gone("replies").await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_that_waited_goes_where_it_is_to_go_by_then() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut publisher = cluster.client(0).await;
        let other = cluster.client(0).await;
        other.declare("q").await;
        cluster.memory.store(65 << 20, Ordering::Relaxed);
        while !matches!(publisher.events.recv().await.unwrap(), Event::Blocked(_)) {}
        let meanwhile = async {
            other.session.delete_queue(&name("q"), false, false).await.unwrap();
            other.declare("q").await;
            cluster.memory.store(0, Ordering::Relaxed);
        };
        tokio::join!(publisher.publish("q", "m"), meanwhile);
        publisher.all_confirmed().await;
        assert_eq!(other.messages("q").await, Ok(1));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_was_declared_is_there_also_where_another_broker_had_just_deleted_it() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut clients = [cluster.client(0).await, cluster.client(1).await, cluster.client(2).await];
        for round in 0..60 {
            // Every pair of brokers has its turn.
            let (one, other) = (round % 3, (round + 1 + round / 3 % 2) % 3);
            clients[one].declare("q").await;
            clients[other].declare("q").await;
            clients[one].session.delete_queue(&name("q"), false, false).await.unwrap();
            clients[other].declare("q").await;
            // Also for who has not heard of it.
            clients[one].publish("q", "m").await;
            clients[one].all_confirmed().await;
            assert_eq!(clients[other].messages("q").await, Ok(1), "round {round}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_may_go_only_if_it_is_empty_or_unused_stays_with_what_came_meanwhile() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(0).await;
        let other = cluster.client(1).await;
        for round in 0..30 {
            let queue = format!("q{round}");
            publisher.declare(&queue).await;
            let queue_name = name(&queue);
            let (deleted, stored) =
                tokio::join!(other.session.delete_queue(&queue_name, false, true), publisher.is_stored(&queue));
            match deleted {
                Ok(_) => assert!(!stored, "{queue} went with a message that was confirmed"),
                Err(refusal) => assert!(matches!(refusal, Refusal::NotEmpty { .. }) && stored, "{refusal}"),
            }
        }
        publisher.declare("used").await;
        let consumer = publisher.consume("used", 1).await;
        let refused = other.session.delete_queue(&name("used"), true, false).await;
        assert!(matches!(refused, Err(Refusal::InUse { .. })), "{refused:?}");
        publisher.session.cancel(consumer).await;
        while other.session.delete_queue(&name("used"), true, false).await.is_err() {}
        assert!(publisher.is_gone("used").await);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_locked_for_who_unbinds_it_from_elsewhere_or_wants_it_alone() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (owner, other) = (cluster.client(0).await, cluster.client(0).await);
        owner.session.declare_queue(alone("mine")).await.unwrap();
        let binding = || BindingDeclaration {
            source: ExchangeName::new("amq.direct").unwrap(),
            queue: name("mine"),
            routing_key: RoutingKey::new("k").unwrap(),
            arguments: <_>::default(),
        };
        owner.session.bind(binding()).await.unwrap();
        let unbound = other.session.unbind(binding()).await;
        assert!(matches!(unbound, Err(Refusal::Locked { .. })), "{unbound:?}");
        owner.declare("of all").await;
        let declared = other.session.declare_queue(alone("of all")).await;
        assert!(matches!(declared, Err(Refusal::Locked { .. })), "{declared:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_stops_leaves_no_exclusive_queue_to_take_an_exchange_along_later() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let (owner, other) = (cluster.client(0).await, cluster.client(1).await);
        let source = ExchangeName::new("events").unwrap();
        owner.declare_events().await;
        owner.gets("mine").await;
        owner.session.bind(to_events("mine")).await.unwrap();
        // In the order of a server.
        cluster.node(0).hand_over().await;
        drop(owner);
        cluster.stop(0).await;
        let found = other.session.check_exchange(&source).await;
        assert!(matches!(found, Err(Refusal::NotFound { .. })), "{found:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_get_a_queue_who_declare_it_at_one_time_as_it_goes_with_its_last_consumer() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut workers = Vec::new();
        for worker in 0..9 {
            workers.push(cluster.client(worker % 3).await);
        }
        for round in 0..24 {
            let (queue, last) = (format!("q{round}"), &workers[round % 3]);
            last.session.declare_queue(temporary(&queue)).await.unwrap();
            let consumer = last.consume(&queue, 1).await;
            let declared = workers.iter().map(|worker| worker.session.declare_queue(temporary(&queue)));
            let ((), declared) = tokio::join!(last.session.cancel(consumer), futures::future::join_all(declared));
            assert!(declared.iter().all(Result::is_ok), "{declared:?}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_recovers_binds_to_the_exchange_that_it_declared_though_its_old_queue_took_that_along() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let (before, after) = (cluster.client(0).await, cluster.client(1).await);
        before.declare_events().await;
        before.gets("mine").await;
        before.session.bind(to_events("mine")).await.unwrap();
        after.declare_events().await;
        drop(before);
        after.gets("mine").await;
        after.session.bind(to_events("mine")).await.unwrap();
        // With a binding of its own it goes as ever, however often it was declared.
        after.declare_events().await;
        after.session.unbind(to_events("mine")).await.unwrap();
        let bound = after.session.bind(to_events("mine")).await;
        assert!(matches!(bound, Err(Refusal::NotFound { .. })), "{bound:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_recovers_is_told_if_its_binding_between_exchanges_went_with_its_old_queue() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (before, after) = (cluster.client(0).await, cluster.client(0).await);
        before.declare_events().await;
        before.session.declare_queue(alone("mine")).await.unwrap();
        before.session.bind(to_events("mine")).await.unwrap();
        after.declare_events().await;
        let BindingDeclaration { source: destination, routing_key, arguments, .. } = to_events("mine");
        let source = ExchangeName::new("amq.topic").unwrap();
        after.session.bind_exchange(ExchangeBinding { source, destination, routing_key, arguments }).await.unwrap();
        drop(before);
        after.gets("mine").await;
        assert!(matches!(after.session.bind(to_events("mine")).await, Err(Refusal::NotFound { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_binds_to_the_exchange_that_it_declared_though_an_auto_delete_queue_took_that_along() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (before, after) = (cluster.client(0).await, cluster.client(0).await);
        before.declare_events().await;
        before.session.declare_queue(temporary("q")).await.unwrap();
        before.session.bind(to_events("q")).await.unwrap();
        let consumer = before.consume("q", 1).await;
        after.declare_events().await;
        before.session.cancel(consumer).await;
        after.session.declare_queue(temporary("q")).await.unwrap();
        let found = after.session.check_exchange(&to_events("q").source).await;
        assert!(matches!(found, Err(Refusal::NotFound { .. })), "{found:?}");
        after.session.bind(to_events("q")).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_is_declared_again_after_its_last_consumer_was_lost_stays_until_it_has_had_another() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        let consumer = cluster.client(0).await;
        for queue in ["q", "not declared again"] {
            consumer.session.declare_queue(temporary(queue)).await.unwrap();
            consumer.consume(queue, 1).await;
        }
        cluster.until_it_has(3).await;
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        let mut publisher = cluster.client(0).await;
        publisher.session.declare_queue(temporary("q")).await.unwrap();
        assert!(publisher.is_stored("q").await);
        // The next leader knows it as well.
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        let other = cluster.client(0).await;
        while !other.is_gone("not declared again").await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(other.messages("q").await, Ok(1));
        let next = other.consume("q", 1).await;
        other.session.cancel(next).await;
        assert!(other.is_gone("q").await);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_is_gone_before_its_cancel_is_waited_for() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let client = cluster.client(0).await;
        client.declare("q").await;
        let consumer = client.consume("q", 1).await;
        let cancel = client.session.cancel(consumer);
        assert_eq!(client.session.check_queue(&name("q")).await.unwrap().consumers, 0);
        cancel.await;
    })
    .await;
}
