//! Transactions over several shards: whole or not at all, also where brokers are lost and after a restore.

use ferrymq_archive::Backup;
use ferrymq_broker::RestoreTarget;
use ferrymq_core::{Annotations, LogDeclaration, Overflow, Transaction};
use futures::{FutureExt as _, future::join_all};

use super::*;
use crate::backups::{QUEUES, archive_in, archiving, back_up, restored, with_queues};

/// Acknowledges these deliveries, and publishes to these queues.
fn moving(deliveries: &[Delivery], to: &[&str]) -> Transaction {
    Transaction {
        publishes: to.iter().map(|name| (message(name, "token"), None)).collect(),
        settlements: deliveries.iter().map(|delivery| (delivery.id, Settlement::Accept)).collect(),
    }
}

async fn take(client: &Client, name: &str) -> [Delivery; 1] {
    [client.session.get(&queue(name).name).await.unwrap().unwrap().delivery]
}

async fn counts(client: &Client) -> Vec<u64> {
    join_all(QUEUES.map(|name| client.messages(name))).await.into_iter().map(Result::unwrap).collect()
}

/// Waits until the shards that these nodes lead have nothing of any transaction, and nothing is held.
async fn until_resolved(cluster: &Cluster, ordinals: &[usize]) {
    until("all transactions are resolved", || {
        let all: Vec<_> = ordinals.iter().map(|ordinal| cluster.node(*ordinal).statistics()).collect();
        all.iter().map(|it| it.shards.led).sum::<u64>() == all[0].shards.replicas
            && all.iter().all(|it| it.transactions.prepared + it.transactions.decided + it.queues.unacknowledged == 0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_shows_in_all_queues_and_outlives_its_session() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = with_queues(&cluster).await;
        let log = QueueDeclaration { log: Some(LogDeclaration::default()), ..queue("log") };
        client.session.declare_queue(log).await.unwrap();
        client.session.commit(moving(&[], &["a", "a"])).await.unwrap();
        let mut transaction = moving(&take(&client, "a").await, &["log", "nowhere", "b", "c"]);
        transaction.publishes[0].0.annotations = Annotations { ttl: Some(0), ..Annotations::default() }.boxed();
        assert_eq!(client.session.commit(transaction).await.unwrap().unroutable, [1]);
        assert_eq!(counts(&client).await, [1, 1, 1]);
        let counted = cluster.node(0).statistics();
        assert_eq!(
            (counted.transactions.committed, counted.messages.published, counted.messages.acknowledged),
            (2, 6, 1)
        );

        let leaving = cluster.client(0).await;
        let transaction = moving(&take(&leaving, "a").await, &["b", "c"]);
        drop(tokio::task::unconstrained(leaving.session.commit(transaction)).now_or_never());
        drop(leaving);
        until_resolved(&cluster, &[0]).await;
        assert_eq!(counts(&client).await, [0, 2, 2]);
        client.session.subscribe(reading("log", 1, Some(LogPosition::First))).await.unwrap();
        assert_eq!(bodies(&client.receive(1).await), ["token"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_does_not_commit_changes_nothing_and_requeues_its_deliveries() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let client = with_queues(&cluster).await;
        let mut full = queue("full");
        (full.attributes.max_length, full.attributes.overflow) = (Some(1), Some(Overflow::RejectPublish));
        client.session.declare_queue(full).await.unwrap();
        client.session.commit(moving(&[], &["a", "full"])).await.unwrap();
        let refused = async |transaction, why: &str| {
            let refusal = client.session.commit(transaction).await.unwrap_err();
            assert!(matches!(&refusal, Refusal::Precondition { reason } if reason.contains(why)), "{refusal}");
            assert_eq!(counts(&client).await, [1, 0, 0]);
        };
        let first = take(&client, "a").await;
        refused(moving(&first, &["b", "full"]), "queue 'full' in vhost '/' is full").await;
        refused(moving(&first, &["b"]), "has taken back a delivery").await;
        let mut large = moving(&take(&client, "a").await, &["b", "c"]);
        large.publishes[1].0.body = vec![0; SEGMENT_BYTES as usize].into();
        refused(large, "bytes in one shard").await;
        drop(client.session.commit(moving(&take(&client, "a").await, &["b"])));
        until_resolved(&cluster, &[0]).await;
        assert_eq!((counts(&client).await, cluster.node(0).statistics().transactions.failed), (vec![1, 0, 0], 3));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delivery_whose_transaction_names_a_missing_exchange_reaches_its_delivery_limit() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let client = cluster.client(0).await;
        let mut limited = queue("a");
        limited.attributes.delivery_limit = Some(1);
        client.session.declare_queue(limited).await.unwrap();
        client.session.commit(moving(&[], &["a"])).await.unwrap();
        for left in [1, 0] {
            let mut transaction = moving(&take(&client, "a").await, &["b"]);
            transaction.publishes[0].0.exchange = ExchangeName::new("missing").unwrap();
            assert!(matches!(client.session.commit(transaction).await, Err(Refusal::NotFound { .. })));
            assert_eq!(client.messages("a").await.unwrap(), left);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_stay_whole_when_a_broker_is_lost_that_owns_some_and_leads_a_shard() {
    const TOKENS: usize = 200;
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        let clients = [with_queues(&cluster).await, cluster.client(1).await, cluster.client(2).await];
        clients[0].session.commit(moving(&[], &["a"; TOKENS])).await.unwrap();
        let leads_a = |ordinal: &usize| !cluster.node(*ordinal).objects("a", 1).queues.is_empty();
        let lost = (0..3).find(leads_a).unwrap_or_default();
        let others = [(lost + 1) % 3, (lost + 2) % 3];
        let (doomed, survivor, committed) = (&clients[lost], &clients[others[0]], AtomicU64::new(0));
        // Workers side by side are at different steps when the links break.
        let work = async |client: &Client| {
            while cut.borrow().is_none() {
                client.session.commit(moving(&take(client, "a").await, &["b", "c"])).await.unwrap();
                if committed.fetch_add(1, Ordering::Relaxed) == 60 {
                    cut.send_replace(Some(cluster.ports[lost]));
                }
            }
        };
        tokio::select! {
            _ = join_all((0..16).map(|_| work(doomed))) => panic!("a broker that is cut off commits nothing"),
            _ = join_all((0..16).map(|_| work(survivor))) => {}
        }
        until_resolved(&cluster, &others).await;
        let found = counts(survivor).await;
        assert_eq!([found[0] + found[1], found[0] + found[2]], [TOKENS as u64; 2]);
        assert!(found[1] >= committed.load(Ordering::Relaxed));

        // Its late steps change nothing of that.
        cut.send_replace(None);
        cluster.all_serve().await;
        counts(doomed).await;
        drop(clients);
        cluster.stop(lost).await;
        until_resolved(&cluster, &others).await;
        let found = counts(&cluster.client(others[0]).await).await;
        assert_eq!([found[0] + found[1], found[0] + found[2]], [TOKENS as u64; 2]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_ends_between_the_steps_of_a_transaction_has_all_of_it_or_nothing() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        let cluster = archiving(1, &archive).await;
        let client = with_queues(&cluster).await;
        back_up(&cluster, "before").await;
        // The shard of a is the home, as it has the most.
        client.session.commit(moving(&[], &["a", "a", "b"])).await.unwrap();
        back_up(&cluster, "after").await;
        // The entries that have the messages: each shard prepares, and then decides or finishes.
        let mut steps = [Vec::new(), Vec::new()];
        for (shard, steps) in (1..).zip(&mut steps) {
            for first in archive.log_from(shard, 0).await.unwrap() {
                let entries = (first..).zip(archive.log_part(shard, first).await.unwrap().entries);
                let has_token = |command: Bytes| command.windows(5).any(|bytes| bytes == b"token");
                steps.extend(entries.filter_map(|(index, entry)| has_token(entry.command?).then_some(index)));
            }
            steps.insert(0, steps[0] - 1);
        }
        let restore = async |taken: [usize; 2], wanted: [u64; 3]| {
            let name = format!("steps-{}-{}", taken[0], taken[1]);
            let mut backup = Backup { name: name.clone(), ..archive.backup("before").await.unwrap() };
            for (cut, (steps, taken)) in backup.shards[1..].iter_mut().zip(steps.iter().zip(taken)) {
                cut.published_upto = Some(steps[taken]);
            }
            archive.put_backup(&backup).await.unwrap();
            let cluster = restored(1, &archive, RestoreTarget::Backup(name)).await;
            until_resolved(&cluster, &[0]).await;
            assert_eq!(counts(&cluster.client(0).await).await, wanted, "{taken:?}");
        };
        let cases = [([1, 1], [0; 3]), ([2, 0], [0; 3]), ([1, 2], [0; 3]), ([2, 1], [2, 1, 0])];
        join_all(cases.map(|(taken, wanted)| restore(taken, wanted))).await;
    })
    .await;
}

#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_to_a_time_cuts_through_no_transaction_though_a_clock_is_ahead() {
    use ferrymq_replication::task::time_of_day;

    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        let mut cluster = archiving(3, &archive).await;
        // With one mirror each, three queues are led by three brokers.
        let client = cluster.client(0).await;
        for name in QUEUES {
            client.session.declare_queue(QueueDeclaration { mirrors: Some(1), ..queue(name) }).await.unwrap();
        }
        client.session.commit(moving(&[], &QUEUES)).await.unwrap();
        let ahead = (0..3).find(|ordinal| !cluster.node(*ordinal).objects("b", 1).queues.is_empty()).unwrap();
        drop(client);
        cluster.stop(ahead).await;
        cluster.start_ahead(ahead, 8000).await;
        cluster.all_serve().await;
        let client = cluster.client(0).await;
        assert_eq!(counts(&client).await, [1; 3]);
        client.session.commit(moving(&[], &QUEUES)).await.unwrap();
        // By their own clocks, two leaders would have finished before this, and the third prepared after it.
        let moment = time_of_day() + 1;
        crate::backups::all_archived(&cluster).await;
        let cluster = restored(1, &archive, RestoreTarget::Time(moment)).await;
        until_resolved(&cluster, &[0]).await;
        assert_eq!(counts(&cluster.client(0).await).await, [1; 3]);
    })
    .await;
}
