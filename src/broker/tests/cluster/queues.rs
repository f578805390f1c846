//! Queues: published to, consumed from, purged and deleted.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_published_at_one_node_are_consumed_in_order_at_another() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(0).await;
        for name in ["a", "b", "c", "d"] {
            publisher.declare(name).await;
            let mut consumer = cluster.client(1).await;
            consumer.consume(name, 10).await;
            for number in 0..50 {
                publisher.publish(name, &number.to_string()).await;
            }
            publisher.all_confirmed().await;
            let mut got = Vec::new();
            while got.len() < 50 {
                let deliveries = consumer.receive(1).await;
                consumer.accept(&deliveries);
                got.extend(bodies(&deliveries));
            }
            assert_eq!(got, (0..50).map(|number| number.to_string()).collect::<Vec<_>>());
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_client_that_left_held_is_redelivered_and_marked() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut first = cluster.client(0).await;
        first.declare("q").await;
        first.publish("q", "m").await;
        first.consume("q", 1).await;
        let got = first.receive(1).await;
        assert!(!got[0].redelivered);
        drop(first);
        let mut second = cluster.client(1).await;
        second.consume("q", 1).await;
        let got = second.receive(1).await;
        assert!(got[0].redelivered);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_may_hold_more_gets_more() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        for node in 0..3 {
            let (name, mut client) = (format!("q{node}"), cluster.client(node).await);
            client.declare(&name).await;
            for number in 0..3 {
                client.publish(&name, &number.to_string()).await;
            }
            let consumer = client.consume(&name, 1).await;
            client.receive(1).await;
            client.session.limit(consumer, std::num::NonZeroU16::new(2));
            assert_eq!(bodies(&client.receive(1).await), ["1"]);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_is_paused_stays_and_gets_nothing_until_it_is_limited_again() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        client.declare("q").await;
        let consumer = client.consume("q", 1).await;
        client.session.pause(consumer);
        client.publish("q", "0").await;
        client.all_confirmed().await;
        let state = client.session.declare_queue(queue("q")).await.unwrap();
        assert_eq!((state.messages, state.consumers), (1, 1));
        client.session.limit(consumer, std::num::NonZeroU16::new(1));
        assert_eq!(bodies(&client.receive(1).await), ["0"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_queue_is_of_its_session_and_goes_with_it() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let owner = cluster.client(0).await;
        let declared = owner.session.declare_queue(QueueDeclaration { exclusive: true, ..queue("mine") }).await;
        assert_eq!(declared.unwrap().messages, 0);
        let other = cluster.client(0).await;
        let name = QueueName::new("mine").unwrap();
        assert!(matches!(other.session.check_queue(&name).await, Err(Refusal::Locked { .. })));
        drop(owner);
        while other.session.check_queue(&name).await.is_ok_and(|_| true)
            || matches!(other.session.check_queue(&name).await, Err(Refusal::Locked { .. }))
        {
            tokio::task::yield_now().await;
        }
        assert!(matches!(other.session.check_queue(&name).await, Err(Refusal::NotFound { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_counted_got_from_purged_and_deleted() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut client = cluster.client(1).await;
        client.declare("q").await;
        for number in 0..10 {
            client.publish("q", &number.to_string()).await;
        }
        client.all_confirmed().await;
        let name = QueueName::new("q").unwrap();
        assert_eq!(client.session.check_queue(&name).await.unwrap().messages, 10);
        let got = client.session.get(&name).await.unwrap().unwrap();
        assert_eq!((&got.delivery.message.body[..], got.remaining), (&b"0"[..], 9));
        assert_eq!(client.session.purge_queue(&name).await.unwrap(), 9);
        client.session.settle(&[got.delivery.id], Settlement::Requeue);
        while client.session.check_queue(&name).await.unwrap().messages == 0 {
            tokio::task::yield_now().await;
        }
        assert!(client.session.get(&name).await.unwrap().unwrap().delivery.redelivered);
        client.session.delete_queue(&name, false, false).await.unwrap();
        assert!(matches!(client.session.check_queue(&name).await, Err(Refusal::NotFound { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_wait_while_a_broker_takes_too_much_memory_and_go_on_after() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut publisher = cluster.client(0).await;
        publisher.declare("q").await;
        publisher.publish("q", "before").await;
        publisher.all_confirmed().await;
        cluster.memory.store(65 << 20, Ordering::Relaxed);
        while !matches!(publisher.events.recv().await.unwrap(), Event::Blocked(_)) {}
        let mut consumer = cluster.client(0).await;
        assert!(matches!(consumer.events.recv().await.unwrap(), Event::Blocked(_)), "who comes later is told as well");
        consumer.consume("q", 10).await;
        let relief = async {
            let got = consumer.receive(1).await;
            consumer.accept(&got);
            cluster.memory.store(0, Ordering::Relaxed);
        };
        tokio::join!(publisher.publish("q", "after"), relief);
        publisher.all_confirmed().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_client_gave_back_comes_first_when_it_consumes_again() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        for name in ["a", "b", "c", "d"] {
            client.declare(name).await;
            for number in 0..10 {
                client.publish(name, &number.to_string()).await;
            }
            client.all_confirmed().await;
            let consumer = client.consume(name, 3).await;
            let got = client.receive(3).await;
            client.session.cancel(consumer).await;
            let ids: Vec<_> = got.iter().map(|delivery| delivery.id).collect();
            client.session.settle(&ids, Settlement::Requeue);
            let consumer = client.consume(name, 3).await;
            let again = client.receive(3).await;
            client.session.cancel(consumer).await;
            assert_eq!(bodies(&again), bodies(&got));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_subscribes_while_a_queue_is_deleted_hears_that_it_is_gone() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let (mut client, other) = (cluster.client(0).await, cluster.client(1).await);
        for number in 0..20 {
            let name = format!("q{number}");
            client.declare(&name).await;
            let queue = QueueName::new(name.clone()).unwrap();
            let wanted = reading(&name, 1, None);
            let (subscribed, deleted) =
                tokio::join!(client.session.subscribe(wanted), other.session.delete_queue(&queue, false, false));
            deleted.unwrap();
            match subscribed {
                Ok(subscribed) => loop {
                    if let Event::ConsumerGone { consumer, .. } = client.events.recv().await.unwrap() {
                        assert_eq!(consumer, subscribed);
                        break;
                    }
                },
                Err(refusal) => assert!(matches!(refusal, Refusal::NotFound { .. }), "{refusal}"),
            }
        }
    })
    .await;
}

/// Each purge takes what is ready and leaves what is held, whatever is handed out meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_goes_on_while_its_queue_is_purged_again_and_again() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let name = QueueName::new("q").unwrap();
        let (mut publisher, mut consumer, purger) =
            (cluster.client(0).await, cluster.client(0).await, cluster.client(0).await);
        publisher.declare("q").await;
        consumer.consume("q", 1).await;
        let publish = async {
            for number in 0..2000 {
                publisher.publish("q", &number.to_string()).await;
                if number % 10 == 9 {
                    publisher.all_confirmed().await;
                }
            }
        };
        let purge = async {
            loop {
                purger.session.purge_queue(&name).await.unwrap();
                // That of an empty queue waits for nothing.
                tokio::task::yield_now().await;
            }
        };
        let consume = async {
            loop {
                let got = consumer.receive(1).await;
                consumer.accept(&got);
            }
        };
        tokio::select! {
            () = publish => {}
            () = purge => {}
            () = consume => {}
        }
        publisher.publish("q", "last").await;
        loop {
            let got = consumer.receive(1).await;
            consumer.accept(&got);
            if bodies(&got) == ["last"] {
                break;
            }
        }
    })
    .await;
}

/// More than what is kept in memory: most of it is read from the journal again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_is_read_from_the_journal_in_its_order_by_any_leader() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        client.declare("q").await;
        let body = |number: u32| format!("{number} {}", "x".repeat(50_000));
        for number in 0..200 {
            client.publish("q", &body(number)).await;
            if number % 50 == 49 {
                client.all_confirmed().await;
            }
        }
        let mut consumer = cluster.client(2).await;
        consumer.consume("q", 30).await;
        for number in 0..200 {
            // One of these leads.
            if let Some(node) = [50, 100].iter().position(|at| *at == number) {
                cluster.stop(node).await;
            }
            if let Some(node) = [60, 110].iter().position(|at| *at == number) {
                cluster.start(node).await;
                cluster.all_healthy().await;
            }
            let got = consumer.receive(1).await;
            assert_eq!((&got[0].message.body[..], got[0].redelivered), (body(number).as_bytes(), false));
            consumer.accept(&got);
        }
    })
    .await;
}
