//! Node internals that only simulations inspect. Requires the feature `simulation`.

use std::hash::{DefaultHasher, Hash, Hasher};

use ferrymq_queue::{Location, QueueId};
use ferrymq_replication::{Group, Machine, in_memory};

use super::Node;
use crate::{metadata::CATALOGUE_GROUP, shard::ShardState};

/// A replica, as a simulation sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaState {
    /// The shard; 0 is the catalogue.
    pub shard: u32,
    /// Index of the last entry that was applied.
    pub applied: u64,
    /// A hash of the state. Equal states have equal digests.
    pub digest: u64,
    /// This replica leads.
    pub leading: bool,
    /// The replica has stopped permanently.
    pub failed: bool,
    /// The shard's time or, if later, the last deadline of its messages, in milliseconds since 1970; 0 until it has rules.
    pub time: u64,
    /// Messages that transactions have locked.
    pub locked: usize,
    /// Transactions that wait for their decision.
    pub prepared: usize,
    /// Transaction decisions that this shard stores as their home shard.
    pub decided: usize,
    /// Queues with dead letters or delayed messages that are not routed yet.
    pub scheduled: usize,
    /// Messages that have left their queues and are not known to have arrived.
    pub outbound: u64,
}

impl ReplicaState {
    /// Whether nothing is locked, undecided or on its way to another queue.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        (self.locked, self.prepared, self.decided, self.scheduled, self.outbound) == (0, 0, 0, 0, 0)
    }
}

impl Node {
    /// The replicas on this node.
    #[must_use]
    pub fn replica_states(&self) -> Vec<ReplicaState> {
        let catalogue = self.parts().catalogue.replica.get().map(|open| state_of(CATALOGUE_GROUP, &open.group));
        let shards = self.parts().replicas.all();
        let mut states: Vec<ReplicaState> =
            shards.iter().map(|(shard, replica)| state_of_shard(*shard, &replica.group)).chain(catalogue).collect();
        states.sort_unstable_by_key(|state| state.shard);
        states
    }

    /// Describes a message that a replica's state refers to but this node lacks, or returns `None` if none is missing.
    /// Reads every message; any damage found that way stops the node.
    #[must_use]
    pub fn lacks(&self) -> Option<String> {
        let mut replicas = self.parts().replicas.all();
        replicas.sort_unstable_by_key(|(shard, _)| *shard);
        replicas.iter().find_map(|(shard, replica)| lacking(*shard, &replica.group))
    }

    /// Writes the states of all shards now, as upkeep does when their logs have grown. Waits for the journal if it is
    /// behind.
    pub async fn write_states(&self) {
        for (_, replica) in self.parts().replicas.all() {
            // A replica that stops meanwhile writes no state.
            let _ = replica.group.base().await;
        }
    }

    /// Rewrites the live data in the journal so that the rest can be deleted, as upkeep does when space is low.
    pub async fn clean(&self) {
        if let Some(open) = self.parts().catalogue.replica.get() {
            // A replica that can no longer be written to stops its node.
            let _ = open.group.upkeep(u64::MAX).await;
        }
        for (_, replica) in self.parts().replicas.all() {
            let _ = replica.group.upkeep(u64::MAX).await;
        }
    }
}

fn lacking(shard: u32, group: &Group<ShardState>) -> Option<String> {
    let places: Vec<(QueueId, u64, Location)> = {
        let state = group.machine();
        let mut places = Vec::new();
        for (queue, stored) in state.machine().queues() {
            let of_queue = stored.places_from(0, usize::MAX, u64::MAX);
            places.extend(of_queue.into_iter().map(|(number, place)| (queue, number, place)));
        }
        places
    };
    // Read without the state machine's lock: a holder of the log's lock may take it.
    let is_there = |queue: QueueId, place: Location| {
        let Ok(entry) = group.command(place.entry) else { return false };
        let opened = group.machine().machine().open(place.entry, entry);
        opened.message(queue, place.ordinal).is_some_and(|message| !message.is_empty())
    };
    let (queue, number, place) = places.into_iter().find(|(queue, _, place)| !is_there(*queue, *place))?;
    Some(format!("message {number} of queue {queue}, in entry {} of shard {shard}", place.entry))
}

fn state_of_shard(shard: u32, group: &Group<ShardState>) -> ReplicaState {
    let of_group = state_of(shard, group);
    let state = group.machine();
    let machine = state.machine();
    ReplicaState {
        time: machine.now(machine.last_deadline().unwrap_or(0)),
        locked: machine.queues().map(|(_, queue)| queue.locked().count()).sum(),
        prepared: machine.prepared().count(),
        decided: machine.committed().count(),
        scheduled: machine.scheduled().count(),
        outbound: machine.outbound(),
        ..of_group
    }
}

fn state_of<M: Machine>(shard: u32, group: &Group<M>) -> ReplicaState {
    let view = group.view();
    let mut digest = DefaultHasher::new();
    let state = group.machine().snapshot();
    // A state that cannot be written stops its node.
    in_memory(&*state).unwrap_or_default().hash(&mut digest);
    let (digest, leading) = (digest.finish(), view.leadership.leading);
    ReplicaState { shard, applied: view.applied, digest, leading, failed: view.failed, ..ReplicaState::default() }
}
