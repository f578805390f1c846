//! Most volumes lost at one time, and what is on the others.

use std::{fs, future::poll_fn, task::Poll, time::Duration};

use ferrymq_broker::{Node, Settings, Timing};

use crate::{Client, Cluster, in_time, until};

impl Cluster {
    /// The process of a node ends by itself, and is started again. Returns why.
    async fn starts_again(&mut self, ordinal: usize) -> String {
        let mut failure = self.node(ordinal).failure();
        let why = failure.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        self.stop(ordinal).await;
        self.start(ordinal).await;
        why
    }

    async fn all_are_in(&self) {
        until("all are taken in", || self.nodes.iter().flatten().all(|node| node.membership().is_some())).await;
        self.all_serve().await;
        self.all_healthy().await;
    }
}

/// A message in each of twelve queues, each of which has a shard of its own.
async fn publish(client: &mut Client) -> Vec<String> {
    let queues: Vec<String> = (0..12).map(|number| format!("q{number}")).collect();
    for queue in &queues {
        client.declare(queue).await;
        client.publish(queue, queue).await;
    }
    client.all_confirmed().await;
    queues
}

async fn all_is_there(cluster: &Cluster, ordinal: usize, queues: &[String]) {
    let mut client = cluster.client(ordinal).await;
    let names: Vec<&str> = queues.iter().map(String::as_str).collect();
    assert_eq!(client.take_all(&names, queues.len()).await, queues.iter().cloned().collect());
    // It goes on.
    client.publish("q0", "next").await;
    client.all_confirmed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_goes_on_with_its_last_volume_once_a_person_says_so_and_with_none_that_comes_back_later() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let queues = publish(&mut cluster.client(0).await).await;
        cluster.all_healthy().await;
        assert!(cluster.node(0).recover(true).await.is_err(), "there is a majority");
        // Who stops gives what it leads to one that has all of it.
        cluster.lose_data(1).await;
        cluster.stop(2).await;
        let [volume, before] = ["2", "before"].map(|name| cluster.directory.path().join(name));
        fs::rename(&volume, &before).unwrap();
        // One that was started since does not know what of its log was committed.
        cluster.stop(0).await;
        for ordinal in 0..3 {
            cluster.start(ordinal).await;
        }
        let found = cluster.node(0).recover(true).await.unwrap();
        assert!(found.queues.starts_with("12 queues, of which 'q0'") && found.newest.is_some(), "{found:?}");
        assert!(found.missing.iter().any(|it| it.starts_with("12 queues")), "{found:?}");
        assert!(found.missing.iter().any(|it| it.contains("policies")), "{found:?}");
        assert!(found.others.len() == 2 && found.others.iter().all(|it| it.contains("has lost its data")), "{found:?}");
        assert!(cluster.node(1).recover(false).await.is_err(), "it has nothing");
        assert_eq!(cluster.node(0).recover(false).await, Ok(found));
        cluster.starts_again(0).await;
        cluster.all_are_in().await;
        all_is_there(&cluster, 1, &queues).await;

        let number = |node: &Node| node.membership().unwrap().1;
        let latest = number(cluster.node(2));
        cluster.lose_data(2).await;
        fs::rename(&before, &volume).unwrap();
        let timing = Timing { away: Duration::from_millis(20), ..Timing::default() };
        cluster.start_as(Settings { timing, ..cluster.settings(2) }).await;
        let why = cluster.starts_again(2).await;
        assert!(why.contains("the cluster went on without this broker"), "{why}");
        let told = cluster.node(2).phase().1;
        assert!(told.starts_with(&why) && told.contains("set aside in damaged-"), "{told}");
        cluster.all_are_in().await;
        assert!(number(cluster.node(2)) > latest, "it is another one");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_brokers_that_are_left_of_five_go_on_with_what_either_has() {
    in_time(async {
        let mut cluster = Cluster::of(5).await;
        let queues = publish(&mut cluster.client(0).await).await;
        cluster.all_healthy().await;
        for ordinal in [1, 2, 4] {
            cluster.lose_data(ordinal).await;
        }
        for ordinal in [1, 2, 4] {
            cluster.start(ordinal).await;
        }
        // Whoever has less of the catalogue's log says so, or as much and the higher ordinal.
        let mut left = [(0, 3), (3, 0)].into_iter().cycle();
        let (by, other, found) = loop {
            let (by, other) = left.next().unwrap();
            if let Ok(found) = cluster.node(by).recover(false).await {
                break (by, other, found);
            }
        };
        assert!(found.others.iter().any(|it| it.ends_with("has its data, and goes on with it")), "{found:?}");
        // As by a loop over all pods: the other one is asked too, before the first has ended and before it is back.
        assert!(cluster.node(other).recover(false).await.is_err());
        let failure = cluster.node(by).failure();
        until("its process ends", || failure.borrow().is_some()).await;
        cluster.stop(by).await;
        let refusal = cluster.node(other).recover(false).await.unwrap_err().to_string();
        assert!(refusal.starts_with(&format!("the cluster goes on by broker {by}")), "{refusal}");
        cluster.start(by).await;
        let why = cluster.starts_again(other).await;
        assert!(why.contains("which this one follows"), "{why}");
        cluster.all_are_in().await;
        all_is_there(&cluster, 1, &queues).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_was_away_does_not_go_on_without_one_that_was_added_meanwhile() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        cluster.stop(0).await;
        cluster.ports.push(cluster.ports[0] + 3);
        cluster.nodes.push(None);
        cluster.start(3).await;
        cluster.all_serve().await;
        // It leads nothing then, and tells the first one nothing of itself.
        cluster.stop(3).await;
        cluster.lose_data(1).await;
        cluster.lose_data(2).await;
        cluster.start(3).await;
        cluster.start(0).await;
        let refusal = cluster.node(0).recover(true).await.unwrap_err().to_string();
        assert!(refusal.starts_with("broker 3 was added since"), "{refusal}");
        cluster.node(3).recover(true).await.unwrap();
    })
    .await;
}

/// That one cannot be asked instead: it counts on the vote of the last broker, which it never gets.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_volume_of_a_broker_that_was_replaced_keeps_no_cluster_from_going_on() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        cluster.stop(2).await;
        let [volume, before] = ["2", "before"].map(|name| cluster.directory.path().join(name));
        fs::rename(&volume, &before).unwrap();
        cluster.start(2).await;
        cluster.all_are_in().await;
        cluster.lose_data(1).await;
        cluster.lose_data(2).await;
        fs::rename(&before, &volume).unwrap();
        cluster.start(2).await;
        assert!(cluster.node(2).recover(true).await.is_err());
        let found = cluster.node(0).recover(true).await.unwrap();
        assert!(found.others.iter().any(|it| it.starts_with("broker 2 has another volume")), "{found:?}");
    })
    .await;
}

/// Else it would be done at some later start, when the others may be back for long.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_person_decided_is_done_at_once_though_nobody_waits_for_the_answer() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        cluster.lose_data(1).await;
        cluster.lose_data(2).await;
        let file = cluster.directory.path().join("0").join("node.json");
        let is_noted = || fs::read_to_string(&file).unwrap().contains("\"next\"");
        let mut asked = Box::pin(cluster.node(0).recover(false));
        let refusal =
            poll_fn(|cx| if is_noted() { Poll::Ready(None) } else { asked.as_mut().poll(cx).map(Result::err) });
        assert_eq!(refusal.await, None);
        drop(asked);
        let failure = cluster.node(0).failure();
        until("its process ends", || failure.borrow().is_some()).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_that_was_not_noted_is_not_done_at_the_next_start() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        cluster.lose_data(1).await;
        cluster.lose_data(2).await;
        let volume = cluster.directory.path().join("0");
        // The file can be written, and its copy cannot.
        fs::create_dir(volume.join("node.copy.json.tmp")).unwrap();
        let refusal = cluster.node(0).recover(false).await.unwrap_err().to_string();
        assert!(refusal.starts_with("it was not noted"), "{refusal}");
        assert!(!fs::read_to_string(volume.join("node.json")).unwrap().contains("\"next\""));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn brokers_with_another_token_are_not_taken_for_gone() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        for ordinal in [1, 2] {
            cluster.stop(ordinal).await;
            cluster.start_as(Settings { token: "another".into(), ..cluster.settings(ordinal) }).await;
        }
        let refusal = cluster.node(0).recover(false).await.unwrap_err().to_string();
        assert!(refusal.contains("broker 1 runs with another token"), "{refusal}");
    })
    .await;
}
