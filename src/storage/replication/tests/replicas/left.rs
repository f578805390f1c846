//! All that a replica has is read while that replica goes on.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Mutex, mpsc},
};

use bytes::Bytes;
use ferrymq_journal::Options;
use ferrymq_replication::{Applied, Group, Machine, State, StateReader, Store, Timing};
use ferrymq_testkit::SimulatedDisk;
use tokio::{sync::oneshot, task::yield_now};

use super::{From, append, in_time};

/// Counts its commands.
#[derive(Default)]
struct Counter {
    commands: u64,
    /// At the first thing that it is given it tells so, and waits until the other's sender is dropped.
    pause: Option<(oneshot::Sender<()>, mpsc::Receiver<()>)>,
}

impl Counter {
    fn pause_once(&mut self) {
        if let Some((tell, held)) = self.pause.take() {
            tell.send(()).unwrap();
            held.recv().unwrap_err();
        }
    }
}

impl Machine for Counter {
    fn apply(&mut self, _: Applied, _: Bytes, _: &mut Vec<u64>) -> Bytes {
        self.pause_once();
        self.commands += 1;
        Bytes::new()
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(Bytes::from(self.commands.to_string()))
    }

    fn restore(&mut self, from: &mut StateReader) -> Result<(), String> {
        self.pause_once();
        self.commands = String::from_utf8(from.whole()?.to_vec()).unwrap().parse().unwrap();
        Ok(())
    }
}

async fn open() -> Arc<Group<Counter>> {
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let store = Store::open(Arc::new(SimulatedDisk::new(1)), PathBuf::from("/data"), options).unwrap();
    let transport = Arc::new(From { node: 1, wire: Arc::default() });
    let machine = Arc::new(Mutex::new(Counter::default()));
    Group::open(1, 1, Arc::new(store), transport, machine, Timing::default()).await.unwrap()
}

/// Gives the last entry of so many commands.
async fn count(group: &Group<Counter>, commands: u64) -> u64 {
    let mut last = 0;
    for _ in 0..commands {
        last = group.propose(Bytes::from_static(b"+")).await.unwrap().applied().await.unwrap().0;
    }
    group.wait_until_applied(last).await.unwrap();
    last
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_left_out_of_all_that_a_replica_has_where_its_log_is_purged_while_that_is_read() {
    in_time(async {
        // With a snapshot the purge comes before the log is looked at, without one after its first command.
        for has_snapshot in [true, false] {
            let group = open().await;
            group.initialize(BTreeSet::from([1])).await.unwrap();
            group.leadership().wait_for(|now| now.leading).await.unwrap();
            let first = count(&group, 1).await;
            if has_snapshot {
                group.base().await.unwrap();
            }
            // More than are kept behind a snapshot.
            count(&group, 200).await;

            let ((tell, paused), (hold, held)) = (oneshot::channel(), mpsc::channel());
            let purge = async {
                paused.await.unwrap();
                group.base().await.unwrap();
                group.upkeep(0).await.unwrap();
                while group.command(first + 1).is_ok() {
                    yield_now().await;
                }
                drop(hold);
            };
            let (all, ()) = tokio::join!(group.with_all(Counter { commands: 0, pause: Some((tell, held)) }), purge);
            assert_eq!(all.unwrap().commands, 201, "it has a snapshot: {has_snapshot}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_that_a_replica_has_is_of_one_history_where_another_leader_replaces_its_log_while_that_is_read() {
    in_time(async {
        let group = open().await;
        group.handle(append(1, &[(1, false), (1, true), (1, false)])).await.unwrap();
        let ((tell, paused), (hold, held)) = (oneshot::channel(), mpsc::channel());
        let replace = async {
            paused.await.unwrap();
            group.handle(append(2, &[(1, false), (2, false), (2, true)])).await.unwrap();
            assert!(group.command(2).is_ok(), "the later leader's command is in the log");
            drop(hold);
        };
        let (all, ()) = tokio::join!(group.with_all(Counter { commands: 0, pause: Some((tell, held)) }), replace);
        assert_eq!(all.unwrap().commands, 1, "neither leader had both");
    })
    .await;
}
