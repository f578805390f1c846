//! The open transactions of this node, and the way of a command to a shard.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use ferrymq_queue::{ClusterTag, CommandResult, CommandWriter, TransactionId, TransactionState};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};

use crate::{
    gateway::ShardClient, link::Peers, local::LocalNode, metadata::CatalogueClient, shard::Replicas, timeouts::PAUSE,
};

/// Commits the transactions of this node's clients, and resolves those that are left in the shards that it leads.
pub(crate) struct Transactions {
    pub(super) local: Arc<LocalNode>,
    pub(super) peers: Arc<Peers>,
    pub(super) catalogue: Arc<CatalogueClient>,
    pub(super) shards: Arc<ShardClient>,
    pub(super) replicas: Arc<Replicas>,
    /// Held while recovery has an entry of a log in memory.
    pub(super) reading: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last_number: u64,
    /// The attempts that are running, each with the time until which leaders leave it alone.
    open: BTreeMap<TransactionId, Instant>,
    /// Decisions that all shards have finished, by their homes.
    finished: BTreeMap<u32, Vec<TransactionId>>,
}

/// The answer to a command that is on its way.
pub(super) struct PendingState {
    id: TransactionId,
    results: oneshot::Receiver<Arc<[CommandResult]>>,
}

impl PendingState {
    /// Returns the first state that the request reports; none where the shard was given up.
    pub(super) async fn any(self) -> Option<TransactionState> {
        self.first(|_| true).await
    }

    /// Returns what a home has decided; none where it was given up.
    pub(super) async fn decision(self) -> Option<TransactionState> {
        self.first(|state| matches!(state, TransactionState::Committed(_) | TransactionState::Aborted)).await
    }

    /// One request can have commands of both the owner and a recovering leader, and so several states of one transaction.
    async fn first(self, is_wanted: fn(&TransactionState) -> bool) -> Option<TransactionState> {
        self.results.await.ok()?.iter().find_map(|result| match result {
            CommandResult::Transaction { id, state } if *id == self.id && is_wanted(state) => Some(state.clone()),
            _ => None,
        })
    }
}

impl Transactions {
    pub(crate) fn new(
        local: &Arc<LocalNode>,
        peers: &Arc<Peers>,
        catalogue: &Arc<CatalogueClient>,
        shards: &Arc<ShardClient>,
        replicas: &Arc<Replicas>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            peers: peers.clone(),
            catalogue: catalogue.clone(),
            shards: shards.clone(),
            replicas: replicas.clone(),
            reading: tokio::sync::Mutex::default(),
            state: Mutex::default(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn cluster(&self) -> ClusterTag {
        ClusterTag::of(&self.local.identity().membership.map(|membership| membership.cluster_id).unwrap_or_default())
    }

    /// Names a new attempt.
    pub(super) fn open(&self, deadline: Instant) -> TransactionId {
        let (cluster, node, run) = (self.cluster(), self.local.id(), self.local.run());
        let mut state = self.state();
        state.last_number += 1;
        let id = TransactionId { cluster, node, run, number: state.last_number };
        state.open.insert(id, deadline);
        id
    }

    pub(super) fn close(&self, id: TransactionId) {
        self.state().open.remove(&id);
    }

    /// Whether leaders are to leave a transaction to this node. After its deadline they may reach a shard that this node does not.
    pub(crate) fn is_open(&self, id: TransactionId) -> bool {
        self.state().open.get(&id).is_some_and(|deadline| Instant::now() < *deadline)
    }

    /// Waits until all attempts have ended, and all that this node has put into shards has taken effect.
    pub(crate) async fn until_all_took_effect(&self) {
        while !self.state().open.is_empty() {
            sleep(PAUSE).await;
        }
        self.forget_finished();
        self.shards.until_all_took_effect().await;
    }

    /// Puts a command of a transaction into a shard at once. What that shard may forget goes along.
    pub(super) fn send(&self, shard: u32, id: TransactionId, put: impl FnOnce(&mut CommandWriter)) -> PendingState {
        let finished = self.state().finished.remove(&shard);
        let results = self.shards.put_for_results(shard, |commands| {
            finished.into_iter().flatten().for_each(|id| commands.forget(id));
            put(commands);
        });
        PendingState { id, results }
    }

    /// Lets a home forget a decision soon. An entry for that alone would delay the client's next commit by a sync.
    pub(super) fn forget_later(&self, home: u32, id: TransactionId) {
        self.state().finished.entry(home).or_default().push(id);
    }

    /// Writes what no other command has taken along.
    pub(super) fn forget_finished(&self) {
        let finished = mem::take(&mut self.state().finished);
        for (home, ids) in finished {
            self.shards.put(home, None, |commands| ids.into_iter().for_each(|id| commands.forget(id)));
        }
    }
}
