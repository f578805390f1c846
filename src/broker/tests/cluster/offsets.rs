//! Logs that have lost their ends, and readers that come back with offsets of before.

use ferrymq_broker::{RestoreTarget, ShardView};
use ferrymq_core::LogDeclaration;

use super::{
    backups::{archive_in, archiving, back_up, restored},
    logs::{log, offsets},
    *,
};

/// Ten messages are published to the log `l`, which had five before its loss; the reader that had got those gets all ten.
async fn a_reader_that_comes_back_misses_nothing(cluster: &Cluster) {
    let mut client = cluster.client(0).await;
    client.fill("l", 100..110).await;
    client.read("l", 100, LogPosition::Offset(5)).await;
    assert_eq!(bodies(&client.receive(1).await), ["100"]);
    assert_eq!(bodies(&client.receive(9).await).last().unwrap(), "109");
    cluster.until_it_has(5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_of_which_nothing_is_left_gives_no_offset_again() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        // The first shard of one mirror is on the first node.
        let one = QueueDeclaration { mirrors: Some(1), ..log("l", LogDeclaration::default()) };
        client.session.declare_queue(one).await.unwrap();
        client.fill("l", 0..5).await;
        client.read("l", 100, LogPosition::First).await;
        let lost = client.receive(5).await[0].id.shard;
        drop(client);
        cluster.all_healthy().await;
        let last = cluster.node(0).cluster().await.unwrap().shards.last().unwrap().id;
        let is_replaced =
            |shards: &[ShardView]| shards.iter().any(|it| it.id > last) && shards.iter().all(|it| it.id != lost);
        cluster.lose_data(0).await;
        cluster.start(0).await;
        // What is published to a shard that is not replaced yet is refused.
        while !cluster.node(0).cluster().await.is_ok_and(|view| is_replaced(&view.shards)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.all_serve().await;
        cluster.all_healthy().await;
        a_reader_that_comes_back_misses_nothing(&cluster).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_log_keeps_its_offsets_and_gives_none_again_that_came_after_its_backup() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        let cluster = archiving(1, &archive).await;
        let mut client = cluster.client(0).await;
        client.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        client.fill("l", 0..2).await;
        back_up(&cluster, "nightly").await;
        client.fill("l", 2..5).await;
        drop(client);
        drop(cluster);

        let cluster = restored(3, &archive, RestoreTarget::Backup("nightly".into())).await;
        a_reader_that_comes_back_misses_nothing(&cluster).await;
        let mut reader = cluster.client(1).await;
        reader.read("l", 100, LogPosition::First).await;
        let all = offsets(&reader.receive(12).await);
        assert_eq!(all[..2], [0, 1]);
        assert!(all[2] > 4 && all[11] == all[2] + 9, "{all:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offset_that_another_log_skipped_to_is_refused_where_messages_came_since() {
    // Of a log that skipped in 2008.
    const SKIPPED: u64 = 1_200_000_000_000_000;
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        client.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        let mut early = cluster.client(0).await;
        early.read("l", 100, LogPosition::Offset(SKIPPED)).await;
        client.fill("l", 0..1).await;
        assert_eq!(bodies(&early.receive(1).await), ["0"], "it had nothing to pass over");

        let refused = client.session.subscribe(reading("l", 100, Some(LogPosition::Offset(SKIPPED)))).await;
        assert!(matches!(refused, Err(Refusal::Precondition { .. })), "{refused:?}");

        // What clients say for the end: a time in milliseconds or nanoseconds, and the most that they count to.
        for end in [SKIPPED / 1000, SKIPPED * 1000, (1 << 53) - 1, u64::MAX / 2] {
            let mut reader = cluster.client(0).await;
            reader.read("l", 100, LogPosition::Offset(end)).await;
            client.fill("l", end..end + 1).await;
            assert_eq!(bodies(&reader.receive(1).await), [end.to_string()]);
        }
    })
    .await;
}
