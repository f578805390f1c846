//! Messages that a worker passes from a queue of one shard to a queue of another while a backup is made.

use ferrymq_archive::Backup;
use ferrymq_broker::RestoreTarget;

use super::*;
use crate::{
    backups::{archive_in, archiving, back_up, block_bases, content, restored, restoring, with_queues},
    restores::missing_in,
};

/// Takes the first message of `a`, and acknowledges it once it is confirmed in `b`. Then `a` gets another one.
async fn pass_on(cluster: &Cluster) {
    let mut worker = cluster.client(0).await;
    worker.consume("a", 1).await;
    let taken = worker.receive(1).await;
    worker.publish("b", "passed").await;
    worker.all_confirmed().await;
    worker.accept(&taken);
    // It is behind the acknowledgement on the way to the shard.
    worker.publish("a", "later").await;
    worker.all_confirmed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_has_a_message_that_is_passed_on_between_the_bases_of_two_shards() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        // The shard of a.
        let in_the_way = block_bases(directory.path(), 1);
        let cluster = archiving(3, &archive).await;
        let mut client = with_queues(&cluster).await;
        client.publish("a", "first").await;
        client.all_confirmed().await;
        // A broker writes one base at a time: that of b is not to wait behind the other.
        loop {
            let shards = cluster.node(0).cluster().await.unwrap().shards;
            let leader = |id: u32| shards.iter().find(|shard| shard.id == id).and_then(|shard| shard.leader);
            if leader(1).zip(leader(2)).is_some_and(|(of_a, of_b)| of_a != of_b) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.node(0).back_up("nightly", None).await.unwrap();
        while archive.bases(2).await.unwrap().is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        pass_on(&cluster).await;
        std::fs::remove_file(in_the_way).unwrap();
        back_up(&cluster, "nightly").await;
        drop(client);
        drop(cluster);
        let cluster = restored(1, &archive, RestoreTarget::Backup("nightly".into())).await;
        assert_eq!(cluster.client(0).await.messages("b").await, Ok(1));
        assert_eq!(content(&cluster, "a", 1).await, ["later"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn behind_its_cut_a_backup_has_what_was_published_and_not_what_was_settled() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        let cluster = archiving(1, &archive).await;
        let mut client = with_queues(&cluster).await;
        client.publish("a", "first").await;
        client.all_confirmed().await;
        back_up(&cluster, "before").await;
        pass_on(&cluster).await;
        back_up(&cluster, "after").await;
        drop(client);
        drop(cluster);
        // As where all of that happened between the cuts and the ends of one backup.
        let mut both = Backup { name: "both".into(), ..archive.backup("before").await.unwrap() };
        for (cut, after) in both.shards.iter_mut().zip(archive.backup("after").await.unwrap().shards).skip(1) {
            cut.published_upto = Some(after.last());
        }
        archive.put_backup(&both).await.unwrap();
        let cluster = restored(1, &archive, RestoreTarget::Backup("both".into())).await;
        assert_eq!(cluster.client(0).await.messages("b").await, Ok(1));
        assert_eq!(content(&cluster, "a", 2).await, ["first", "later"]);
        drop(cluster);

        // Nothing is taken behind a state that differs, and that is said.
        let mut another = Backup { name: "another".into(), ..both };
        another.shards[2].digest.push('0');
        archive.put_backup(&another).await.unwrap();
        let cluster = restoring(1, &archive, RestoreTarget::Backup("another".into()), true).await;
        let (missing, behind) = (missing_in(&cluster).await, another.shards[2].upto + 1);
        assert!(missing.contains(&format!("the log of shard 2 from entry {behind} on is left out")), "{missing}");
    })
    .await;
}
