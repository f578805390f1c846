//! What shows in good time only with other settings of openraft than a node has.

use std::{path::PathBuf, pin::pin};

use ferrymq_journal::Options;
use ferrymq_testkit::SimulatedDisk;
use futures::future::BoxFuture;
use openraft::raft::VoteRequest;
use tokio::time::timeout;

use super::*;
use crate::{Applied, Lane, State, StateReader, TransportError, types::vote};

/// Keeps nothing, and reaches nobody.
struct Nothing;

impl Machine for Nothing {
    fn apply(&mut self, _: Applied, command: Bytes, _: &mut Vec<u64>) -> Bytes {
        command
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(Bytes::new())
    }

    fn restore(&mut self, _: &mut StateReader) -> Result<(), String> {
        Ok(())
    }
}

impl Transport for Nothing {
    fn call(
        &self,
        node: NodeId,
        _: Lane,
        _: GroupId,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move { Err(TransportError::Unreachable { node, reason: "cut".into() }) })
    }
}

#[tokio::test]
async fn a_replica_goes_on_whose_vote_has_waited_for_more_ticks_than_openraft_has_room_for() {
    let disk = SimulatedDisk::new(1);
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
    // A tick every two milliseconds.
    let timing = Timing { heartbeat: Duration::from_millis(10), ..Timing::default() };
    let defaults = Config { notification_channel_size: Some(32), ..Config::default() };
    let machine = Arc::new(Mutex::new(Nothing));
    let group = Group::open_with(7, 1, store, Arc::new(Nothing), machine, timing, defaults).await.unwrap();

    disk.hold_syncs();
    let mut answer = pin!(group.raft.vote(VoteRequest::new(vote(1, 2, false), None)));
    let waits = timeout(Duration::from_millis(500), &mut answer).await.is_err();
    disk.release_syncs();
    assert!(waits);
    assert!(timeout(Duration::from_secs(10), answer).await.unwrap().unwrap().vote_granted);
    group.stop().await;
}
