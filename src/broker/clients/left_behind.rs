//! Mirrors of this node that their leaders have left behind. One that is sent nothing cannot tell that from a log to which
//! nothing comes, so the leaders are asked: once for all readers and all shards, and only while a reader finds nothing.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_replication::NodeId;
use tokio::{sync::Notify, time::sleep};

use super::Sessions;
use crate::lifecycle::Led;

/// The least time from one question to the next.
const ASKED_EVERY: Duration = Duration::from_secs(5);

/// What the leaders said when they were asked last.
#[derive(Default)]
pub(crate) struct LeftBehind {
    /// Shards in which a majority is in sync and this node is not, with their leaders.
    shards: Mutex<BTreeMap<u32, NodeId>>,
    doubted: Notify,
}

impl LeftBehind {
    /// The leader of a shard, where that goes on without this node. One that cannot connect to this node has not told it that
    /// it leads.
    pub(crate) fn by(&self, shard: u32) -> Option<NodeId> {
        self.shards().get(&shard).copied()
    }

    /// A reader has found nothing at a mirror of this node. It does not wait for the answers: the mirror may get something
    /// while a node is silent.
    pub(crate) fn doubt(&self) {
        self.doubted.notify_one();
    }

    fn shards(&self) -> MutexGuard<'_, BTreeMap<u32, NodeId>> {
        self.shards.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sessions {
    /// Asks the leaders whenever a reader has found nothing, until this node stops.
    pub(crate) async fn find_left_behind(self: Arc<Self>) {
        while !self.local.is_stopping() {
            self.left_behind.doubted.notified().await;
            let reports = self.replicas.gather_reports().await;
            let own = self.local.id();
            let without = |(shard, led): (u32, Led)| Some((shard, led.leader_without(own)?));
            let shards: BTreeMap<u32, NodeId> = Led::by_shard(&reports).into_iter().filter_map(without).collect();
            *self.left_behind.shards() = shards;
            sleep(ASKED_EVERY).await;
        }
    }
}
