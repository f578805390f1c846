//! The replicas that are open on this node.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock},
};

use ferrymq_replication::DiskReader;

use super::{Replica, deletion::FLUSHES_AT_ONCE, forwarding::Forwarding, log_answers::LogAnswers};
use crate::{gateway::ShardClient, link::Peers, local::LocalNode, metadata::CatalogueClient};

/// The replicas of shards on this node, and what it does for those that it leads.
pub(crate) struct Replicas {
    pub(super) local: Arc<LocalNode>,
    pub(super) peers: Arc<Peers>,
    pub(super) catalogue: Arc<CatalogueClient>,
    pub(super) shards: Arc<ShardClient>,
    pub(crate) open: RwLock<HashMap<u32, Arc<Replica>>>,
    /// Shards that are not open here, and whose members have lately taken this node for one of them.
    pub(crate) counted_in: Mutex<BTreeSet<u32>>,
    pub(super) forwarding: Forwarding,
    /// Bounds the deletions that wait for other nodes: their calls must not take all requests of a link.
    pub(super) flushes: tokio::sync::Semaphore,
    pub(crate) reader: DiskReader,
    pub(super) log_answers: LogAnswers,
    scrubbed: Mutex<ScrubFigures>,
}

/// What scrubbing has found since the node was started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ScrubFigures {
    /// When the last pass ended, in milliseconds since 1970. None ends while something is wrong.
    pub ended: Option<u64>,
    /// The pass stands at damage.
    pub damaged: bool,
    /// It stands at a place that the disk does not read.
    pub unreadable: bool,
    /// The shard in which it stands at either.
    pub shard: Option<u32>,
}

impl Replicas {
    pub(crate) fn new(
        local: &Arc<LocalNode>,
        peers: &Arc<Peers>,
        catalogue: &Arc<CatalogueClient>,
        shards: &Arc<ShardClient>,
        reader: DiskReader,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            peers: peers.clone(),
            catalogue: catalogue.clone(),
            shards: shards.clone(),
            open: RwLock::default(),
            counted_in: Mutex::default(),
            forwarding: Forwarding::new(),
            flushes: tokio::sync::Semaphore::new(FLUSHES_AT_ONCE),
            reader,
            log_answers: LogAnswers::default(),
            scrubbed: Mutex::default(),
        })
    }

    pub(crate) fn get(&self, shard: u32) -> Option<Arc<Replica>> {
        self.open.read().unwrap_or_else(PoisonError::into_inner).get(&shard).cloned()
    }

    pub(crate) fn all(&self) -> Vec<(u32, Arc<Replica>)> {
        let replicas = self.open.read().unwrap_or_else(PoisonError::into_inner);
        replicas.iter().map(|(shard, replica)| (*shard, replica.clone())).collect()
    }

    /// Has the groups of this node stamp what they take by that clock.
    pub(crate) fn set_clocks(&self) {
        let Some(clock) = self.peers.agreed_clock() else { return };
        // A restore to a time takes the catalogue and its shards as they were together.
        if let Some(open) = self.catalogue.replica.get() {
            open.group.set_clock(clock);
        }
        for (_, replica) in self.all() {
            replica.group.set_clock(clock);
        }
    }

    pub(crate) fn scrub_figures(&self) -> MutexGuard<'_, ScrubFigures> {
        self.scrubbed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The shard in which the pass stands at damage. A base of it would come to that place, and have all data set aside, whether
    /// that is safe or not.
    pub(crate) fn damaged_shard(&self) -> Option<u32> {
        let ScrubFigures { damaged, shard, .. } = *self.scrub_figures();
        shard.filter(|_| damaged)
    }

    /// Makes a replica and adds it, in one step: its tasks run at once, and where it leads, what this node tells it would be lost
    /// if it were not found.
    pub(crate) fn add(&self, shard: u32, make: impl FnOnce() -> Arc<Replica>) -> Arc<Replica> {
        let mut replicas = self.open.write().unwrap_or_else(PoisonError::into_inner);
        let replica = make();
        replicas.insert(shard, replica.clone());
        replica
    }
}
