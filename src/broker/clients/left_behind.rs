//! Detects local replicas that their leaders have left behind. A replica that receives nothing cannot tell that from an
//! idle log, so this node asks the leaders: once for all readers and shards, and only while a reader finds nothing.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_replication::NodeId;
use tokio::{sync::Notify, time::sleep};

use super::Sessions;
use crate::lifecycle::Led;

/// The minimum interval between two queries.
const ASKED_EVERY: Duration = Duration::from_secs(5);

/// The result of the last query to the leaders.
#[derive(Default)]
pub(crate) struct LeftBehind {
    /// Shards in which a majority is in sync and this node is not, with their leaders.
    shards: Mutex<BTreeMap<u32, NodeId>>,
    doubted: Notify,
}

impl LeftBehind {
    /// Returns the leader of `shard`, if the shard is continuing without this node. A leader that cannot connect to
    /// this node has not announced its leadership here.
    pub(crate) fn by(&self, shard: u32) -> Option<NodeId> {
        self.shards().get(&shard).copied()
    }

    /// Triggers a query, because a reader found nothing in a local replica. The reader does not wait for the answers:
    /// the replica may receive entries while some node is unresponsive.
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
