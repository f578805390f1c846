//! Archives that are away, or have what the cluster has not.

use std::path::Path;

use ferrymq_archive::{Archive, ArchiveLocation, Destination, Secret};
use ferrymq_broker::RestoreTarget;

use super::{
    backups::{
        all_archived, archive_in, archives_to, is_cleaned, pass_through, publish, restored, with_queues, with_thirty,
    },
    *,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_waits_for_a_store_that_never_answers_is_let_go_of() {
    in_time(async {
        // Connections are made, and nothing comes.
        let store = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let place = ArchiveLocation::S3 {
            bucket: "backups".into(),
            prefix: String::new(),
            endpoint: Some(format!("http://{}", store.local_addr().unwrap())),
            region: None,
            credentials: Some(("access".into(), Secret::new("secret".into()))),
            authorities: None,
        };
        let archive = Archive::new(Destination::open(place).unwrap(), "shop/orders/1", None);
        let mut archives = archives_to(&archive);
        archives.to = archives.to.map(|to| Archiving { most_held_bytes: SEGMENT_BYTES, ..to });
        let cluster = Cluster::unformed(1, SEGMENT_BYTES, archives).await;
        cluster.node(0).form(cluster.formation()).await.unwrap();
        cluster.all_serve().await;
        let mut client = with_queues(&cluster).await;
        pass_through(&mut client, "a", 400).await;
        until("what was settled is gone from the disk", || is_cleaned(&cluster)).await;
        let held = || cluster.node(0).archive_figures().unwrap().held_bytes;
        until("no more waits than may", || held() <= SEGMENT_BYTES).await;
    })
    .await;
}

/// Only what waits in queues is left of what was let go of, and nothing of what was around it: no replay takes it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_waits_in_a_queue_is_restored_though_the_archive_was_away_for_long() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let [place, away] = ["archive", "away"].map(|name| directory.path().join(name));
        std::fs::create_dir(&place).unwrap();
        let archive = archive_in(&place);
        let mut archives = archives_to(&archive);
        archives.to = archives.to.map(|to| Archiving { most_held_bytes: SEGMENT_BYTES, ..to });
        let cluster = Cluster::unformed(1, SEGMENT_BYTES, archives).await;
        cluster.node(0).form(cluster.formation()).await.unwrap();
        cluster.all_serve().await;
        let mut client = with_queues(&cluster).await;
        all_archived(&cluster).await;

        // Nothing can be written there, or read.
        std::fs::rename(&place, &away).unwrap();
        std::fs::write(&place, "").unwrap();
        // More than may wait for the archive, and nobody consumes it.
        for _ in 0..60 {
            client.publish("a", &"x".repeat(100_000)).await;
            client.all_confirmed().await;
        }
        let first = cluster.directory.path().join("0/journal/00000000000000000001.journal");
        assert!(first.exists(), "the first messages lie in it");
        pass_through(&mut client, "b", 400).await;
        until("what is needed of the first segment is written again", || !first.exists()).await;
        std::fs::remove_file(&place).unwrap();
        std::fs::rename(&away, &place).unwrap();
        all_archived(&cluster).await;
        drop(client);
        drop(cluster);

        let cluster = restored(1, &archive, RestoreTarget::Latest).await;
        let there = cluster.client(0).await.session.check_queue(&QueueName::new("a").unwrap()).await.unwrap();
        assert_eq!(there.messages, 60);
    })
    .await;
}

/// Copies a folder, and all that is in it.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            std::fs::copy(&from, &to).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_whose_volumes_are_as_they_were_earlier_says_that_nothing_is_archived() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (mut cluster, client) = with_thirty(&archive_in(directory.path())).await;
        drop(client);
        cluster.stop(0).await;
        let [data, earlier] = ["0", "earlier"].map(|name| cluster.directory.path().join(name));
        copy(&data, &earlier);
        cluster.start(0).await;
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        for number in 30..60 {
            // Each is an entry of its own.
            publish(&mut client, number..number + 1).await;
        }
        all_archived(&cluster).await;
        drop(client);
        // What the archive has by now was never there.
        cluster.lose_data(0).await;
        std::fs::rename(&earlier, &data).unwrap();
        cluster.start(0).await;
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        publish(&mut client, 60..63).await;
        let failing = || cluster.node(0).archive_figures().unwrap().failing;
        until("it is told", || failing().is_some()).await;
        let (why, _) = failing().unwrap();
        assert!(why.contains("that this cluster has not") && why.contains("another prefix"), "{why}");
    })
    .await;
}
