//! What a simulation sees of a node that nobody else does. Only with the feature `simulation`.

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
    /// Of equal states, this is equal.
    pub digest: u64,
    /// This replica leads.
    pub leading: bool,
    /// It stopped for good.
    pub failed: bool,
    /// The shard's time or, if later, the last deadline of its messages, in milliseconds since 1970; 0 until it has rules.
    pub time: u64,
    /// Messages that transactions have locked.
    pub locked: usize,
    /// Transactions that wait for their decision.
    pub prepared: usize,
    /// Decisions that it keeps as their home.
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

    /// A message that this node does not have, though the state of one of its replicas speaks of it; nothing where all are
    /// there. Reads every message: damage that shows by that ends the node.
    #[must_use]
    pub fn lacks(&self) -> Option<String> {
        let mut replicas = self.parts().replicas.all();
        replicas.sort_unstable_by_key(|(shard, _)| *shard);
        replicas.iter().find_map(|(shard, replica)| lacking(*shard, &replica.group))
    }

    /// Writes the states of all shards now, as upkeep does when their logs have grown. Waits for the journal where that is
    /// behind.
    pub async fn write_states(&self) {
        for (_, replica) in self.parts().replicas.all() {
            // One that stops meanwhile writes none.
            let _ = replica.group.base().await;
        }
    }

    /// Writes again all that is needed of the journal, as upkeep does where there is little space, so that the rest can go.
    pub async fn clean(&self) {
        if let Some(open) = self.parts().catalogue.replica.get() {
            // One that cannot be written to any more ends its node.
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
    // Not with the machine locked: whoever has the log locked may lock that.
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
    // One that cannot be written ends its node.
    in_memory(&*state).unwrap_or_default().hash(&mut digest);
    let (digest, leading) = (digest.finish(), view.leadership.leading);
    ReplicaState { shard, applied: view.applied, digest, leading, failed: view.failed, ..ReplicaState::default() }
}
