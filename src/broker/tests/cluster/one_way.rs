//! Brokers of which one can connect to the other, and not the other way round.

use ferrymq_broker::SafeToStop;
use ferrymq_core::LogDeclaration;
use tokio::sync::watch;

use super::*;

/// One queue in each shard.
pub(crate) async fn queues(client: &Client) -> Vec<String> {
    let names: Vec<String> = (0..12).map(|number| format!("q{number}")).collect();
    for name in &names {
        client.declare(name).await;
    }
    names
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_nobody_can_connect_to_hands_over_what_it_leads() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let (cut, links) = watch::channel(None);
        for ordinal in 0..3 {
            Box::pin(cluster.restart_with_links(cluster.settings(ordinal), None, links.clone())).await;
        }
        cluster.all_healthy().await;
        let names = queues(&cluster.client(0).await).await;
        let leads = |ordinal: usize| cluster.node(ordinal).statistics().leads_catalogue;
        let mut leader = None;
        until("one leads the catalogue, and shards", || {
            leader = (0..3).find(|ordinal| leads(*ordinal) && cluster.node(*ordinal).statistics().shards.led > 0);
            leader.is_some()
        })
        .await;
        let leader = leader.unwrap();
        let others = [(leader + 1) % 3, (leader + 2) % 3];

        cut.send_replace(Some(cluster.ports[leader]));
        until("another one leads the catalogue", || others.iter().any(|other| leads(*other))).await;
        until("the others serve", || others.iter().all(|other| cluster.node(*other).is_ready())).await;
        let mut client = cluster.client(others[0]).await;
        for name in &names {
            client.publish(name, "m").await;
        }
        client.all_confirmed().await;

        cut.send_replace(None);
        cluster.all_serve().await;
        cluster.all_healthy().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_consumers_hold_at_a_broker_that_cannot_connect_to_the_leader_goes_to_others() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let (cut, links) = watch::channel(None);
        Box::pin(cluster.restart_with_links(cluster.settings(0), Some(cluster.ports[0]), links)).await;
        cluster.all_healthy().await;
        let (mut holder, mut other) = (cluster.client(0).await, cluster.client(1).await);
        let names = queues(&other).await;
        for name in &names {
            other.publish(name, name).await;
            holder.session.subscribe(Subscription { exclusive: true, ..reading(name, 1, None) }).await.unwrap();
        }
        holder.receive(names.len()).await;

        cut.send_replace(Some(cluster.ports[0]));
        for name in &names {
            let name = queue(name).name;
            while !other.session.check_queue(&name).await.is_ok_and(|state| state.messages == 1) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        let queues: Vec<&str> = names.iter().map(String::as_str).collect();
        let got = other.take_all(&queues, names.len()).await;
        assert!(names.iter().all(|name| got.contains(name)), "{got:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_do_not_wait_for_a_broker_that_cannot_tell_that_its_shortage_is_over() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let (cut, links) = watch::channel(None);
        let memory = Arc::new(AtomicU64::new(0));
        let used = memory.clone();
        let settings = Settings { memory_used: Arc::new(move || used.load(Ordering::Relaxed)), ..cluster.settings(0) };
        Box::pin(cluster.restart_with_links(settings, Some(cluster.ports[0]), links)).await;
        let is_blocked = || cluster.node(1).statistics().publishers_blocked;
        memory.store(65 << 20, Ordering::Relaxed);
        until("publishers wait", is_blocked).await;

        cut.send_replace(Some(cluster.ports[0]));
        until("it reaches nobody", || cluster.node(0).statistics().peers_unreachable == 2).await;
        memory.store(0, Ordering::Relaxed);
        until("publishers go on", || !is_blocked()).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_read_at_a_broker_that_its_leader_cannot_connect_to() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let (cut, links) = watch::channel(None);
        for ordinal in 0..2 {
            Box::pin(cluster.restart_with_links(cluster.settings(ordinal), None, links.clone())).await;
        }
        cluster.all_healthy().await;
        let (mut publisher, mut reader) = (cluster.client(0).await, cluster.client(2).await);
        let log = QueueDeclaration { log: Some(LogDeclaration::default()), ..queue("l") };
        publisher.session.declare_queue(log).await.unwrap();
        reader.session.subscribe(reading("l", 10, Some(LogPosition::First))).await.unwrap();
        publisher.publish("l", "before").await;
        assert_eq!(bodies(&reader.receive(1).await), ["before"]);

        cut.send_replace(Some(cluster.ports[2]));
        let misses_one = |ordinal: usize| cluster.node(ordinal).statistics().peers_unreachable == 1;
        until("nobody reaches it", || misses_one(0) && misses_one(1)).await;
        for body in ["first", "second"] {
            publisher.publish("l", body).await;
            publisher.all_confirmed().await;
            assert_eq!(bodies(&reader.receive(1).await), [body]);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_broker_between_two_that_are_not_linked_is_not_safe_to_stop() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let (cut, links) = watch::channel(None);
        Box::pin(cluster.restart_with_links(cluster.settings(0), None, links)).await;
        cluster.all_healthy().await;

        cut.send_replace(Some(cluster.ports[1]));
        until_said(cluster.node(2), |said| !said.safe && said.reason.contains("brokers 0 and 1")).await;
        until_said(cluster.node(1), |said| said.safe).await;

        cut.send_replace(None);
        until_said(cluster.node(2), |said| said.safe).await;
    })
    .await;
}

/// Waits until a node says something of whether it may stop.
async fn until_said(node: &Node, holds: impl Fn(&SafeToStop) -> bool) {
    while !holds(&node.safe_to_stop().await) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
