//! A replica that stops by itself: nobody but the next process starts it again.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use ferrymq_replication::{Applied, Group, Machine, State, StateReader, Timing};
use tempfile::TempDir;

use super::{From, in_time, open};

/// Knows no command.
struct Old(bool);

impl Machine for Old {
    fn apply(&mut self, _: Applied, _: Bytes, _: &mut Vec<u64>) -> Bytes {
        self.0 = true;
        Bytes::new()
    }

    fn is_outgrown(&self) -> bool {
        self.0
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(Bytes::new())
    }

    fn restore(&mut self, _: &mut StateReader) -> Result<(), String> {
        Ok(())
    }
}

#[tokio::test]
async fn a_state_that_comes_in_and_cannot_be_restored_ends_the_node() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (group, store) = open(1, directory.path(), Arc::default()).await;
        let mut failure = store.failure();
        group.begin_base().await.unwrap();
        assert!(group.base_state((1, 9), 0, Bytes::from_static(&[255]), true).await.is_err());
        let told = failure.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        assert!(told.contains("shard 7"), "{told}");
    })
    .await;
}

#[tokio::test]
async fn a_replica_that_is_stopped_or_meets_an_unknown_command_does_not_end_the_node() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (_, store) = open(1, directory.path(), Arc::default()).await;
        let failure = store.failure();
        for (id, is_stopped) in [(8, true), (9, false)] {
            let transport = Arc::new(From { node: 1, wire: Arc::default() });
            let machine = Arc::new(Mutex::new(Old(false)));
            let group = Group::open(id, 1, store.clone(), transport, machine, Timing::default()).await.unwrap();
            group.initialize(BTreeSet::from([1])).await.unwrap();
            group.leadership().wait_for(|now| now.leading).await.unwrap();
            if is_stopped {
                group.stop().await;
            } else {
                group.propose(Bytes::from_static(b"new")).await.unwrap();
            }
            group.leadership().wait_for(|now| !now.leading).await.unwrap();
            assert_eq!(*failure.borrow(), None);
        }
    })
    .await;
}
