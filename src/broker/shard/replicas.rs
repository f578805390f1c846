//! The replicas that are open on this node.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock},
};

use ferrymq_replication::DiskReader;

use super::{Replica, browsing::Browser, deletion::FLUSHES_AT_ONCE, forwarding::Forwarding, log_answers::LogAnswers};
use crate::{gateway::ShardClient, link::Peers, local::LocalNode, metadata::CatalogueClient};

/// The replicas of shards on this node, and what it does for those that it leads.
pub(crate) struct Replicas {
    pub(super) local: Arc<LocalNode>,
    pub(super) peers: Arc<Peers>,
    pub(super) catalogue: Arc<CatalogueClient>,
    pub(super) shards: Arc<ShardClient>,
    pub(crate) open: RwLock<HashMap<u32, Arc<Replica>>>,
    /// Shards that are not open here, but whose members have recently treated this node as a member.
    pub(crate) counted_in: Mutex<BTreeSet<u32>>,
    pub(super) forwarding: Forwarding,
    /// Bounds the deletions that wait for other nodes: their calls must not take all requests of a link.
    pub(super) flushes: tokio::sync::Semaphore,
    pub(crate) reader: DiskReader,
    pub(super) browser: Browser,
    pub(super) log_answers: LogAnswers,
    scrubbed: Mutex<ScrubFigures>,
}

/// What scrubbing has found since the node was started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ScrubFigures {
    /// When the last pass ended, in milliseconds since 1970. No pass ends while something is wrong.
    pub ended: Option<u64>,
    /// The pass has stopped at damaged data.
    pub damaged: bool,
    /// The pass has stopped at data that the disk cannot read.
    pub unreadable: bool,
    /// The shard in which the pass has stopped for either reason.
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
            browser: Browser::default(),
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

    /// Makes this node's groups stamp their entries by the agreed clock.
    pub(crate) fn set_clocks(&self) {
        let Some(clock) = self.peers.agreed_clock() else { return };
        // A point-in-time restore needs the catalogue and the shards as of the same moment.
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

    /// Returns the shard in which scrubbing has stopped at damage. Archiving a base of it would hit the damage and
    /// cause all data to be set aside, whether or not that is safe.
    pub(crate) fn damaged_shard(&self) -> Option<u32> {
        let ScrubFigures { damaged, shard, .. } = *self.scrub_figures();
        shard.filter(|_| damaged)
    }

    /// Creates and registers a replica in one step. Its tasks start at once, and if it leads, this node's messages to
    /// it would be lost while it is not registered.
    pub(crate) fn add(&self, shard: u32, make: impl FnOnce() -> Arc<Replica>) -> Arc<Replica> {
        let mut replicas = self.open.write().unwrap_or_else(PoisonError::into_inner);
        let replica = make();
        replicas.insert(shard, replica.clone());
        replica
    }
}
