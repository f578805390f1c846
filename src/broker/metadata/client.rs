//! Reads of this node's replica of the catalogue.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use ferrymq_catalogue::{Catalogue, NodeRecord, ShardRecord};
use ferrymq_core::Refusal;
use ferrymq_replication::{Group, NodeId};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{CatalogueMachine, Currency, admission::Admission};
use crate::{
    lifecycle::removed_among,
    link::Peers,
    local::LocalNode,
    refusal::unavailable,
    timeouts::{PATIENCE, PAUSE},
};

/// The timeout for a quorum to confirm its leader. Usually the leader knows without asking.
const MAJORITY_WITHIN: Duration = Duration::from_millis(500);

/// Reads this node's replica of the catalogue, and proposes changes to its leader.
pub(crate) struct CatalogueClient {
    pub(super) local: Arc<LocalNode>,
    pub(super) peers: Arc<Peers>,
    pub(crate) replica: OnceLock<OpenCatalogue>,
    pub(super) admission: Admission,
    /// Shared with the replica's machine.
    pub(super) has_queue_rules: OnceLock<Arc<AtomicBool>>,
    /// Shared with the replica's machine.
    generation: OnceLock<Arc<AtomicU64>>,
}

/// The catalogue's replica, once this node is in a cluster.
pub(crate) struct OpenCatalogue {
    pub(crate) group: Arc<Group<CatalogueMachine>>,
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) reconfiguring: tokio::sync::Mutex<()>,
    /// Held while a command about the nodes is appended to the log.
    pub(crate) proposing: tokio::sync::Mutex<()>,
    /// The same for commands that declare or remove a topic or user. The locks are striped to reduce contention.
    pub(crate) declaring: [tokio::sync::Mutex<()>; 32],
    pub(crate) currency: Currency,
    /// When this replica was opened.
    pub(crate) since: Instant,
}

impl CatalogueClient {
    pub(crate) fn new(local: &Arc<LocalNode>, peers: &Arc<Peers>) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            peers: peers.clone(),
            replica: OnceLock::new(),
            admission: Admission::new(),
            has_queue_rules: OnceLock::new(),
            generation: OnceLock::new(),
        })
    }

    /// Returns a number that rises whenever this copy changes. Only the first call locks the catalogue.
    pub(crate) fn generation(&self) -> u64 {
        self.replica.get().map_or(0, |open| {
            self.generation.get_or_init(|| open.group.machine().generation.clone()).load(Ordering::Acquire)
        })
    }

    /// Reads the catalogue.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Catalogue) -> T) -> Result<T, Refusal> {
        let Some(open) = self.replica.get() else {
            return Err(unavailable("this broker is in no cluster yet; try again, or connect to another broker"));
        };
        Ok(read(&open.group.machine().catalogue))
    }

    /// Waits a limited time for the local replica to apply entry `index`. Returns whether it did.
    pub(super) async fn wait_applied(&self, index: u64) -> bool {
        let Some(open) = self.replica.get() else { return false };
        let mut applied = open.applied.clone();
        let until = Instant::now() + PATIENCE;
        // Installing a snapshot does not advance `applied`, so check the group's index too.
        while *applied.borrow_and_update() < index && open.group.applied() < index {
            if matches!(timeout(PAUSE, applied.changed()).await, Ok(Err(_))) || Instant::now() >= until {
                return false;
            }
        }
        true
    }

    /// Whether this node leads the catalogue, confirmed by a quorum.
    pub(crate) async fn leads_a_majority(&self) -> bool {
        let Some(open) = self.replica.get() else { return false };
        let leads = open.group.leadership().borrow().leading;
        leads && matches!(timeout(MAJORITY_WITHIN, open.group.committed_now()).await, Ok(Ok(_)))
    }

    /// Waits until the catalogue notes that a shard has begun.
    pub(crate) async fn until_begun(&self, shard: u32) {
        while !self.shard_record(shard).is_some_and(|record| record.begun) {
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub(crate) fn shard_record(&self, shard: u32) -> Option<ShardRecord> {
        self.read(|catalogue| catalogue.records.shards.get(&shard).cloned()).ok().flatten()
    }

    /// Returns the removed nodes that are still catalogue voters. The membership change may need their votes, and with
    /// two voters it always does. They are needed until that change is committed.
    pub(crate) fn leaving(&self, nodes: &BTreeMap<NodeId, NodeRecord>) -> BTreeSet<NodeId> {
        self.replica.get().map(|open| removed_among(&open.group.cautious_view().voters, nodes)).unwrap_or_default()
    }

    pub(crate) fn shard_records(&self) -> Vec<(u32, ShardRecord)> {
        let records = self.read(|catalogue| {
            catalogue.records.shards.iter().map(|(id, record)| (*id, record.clone())).collect::<Vec<_>>()
        });
        records.unwrap_or_default()
    }
}
