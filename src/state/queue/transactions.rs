//! A shard's transaction state: two-phase commit with a home shard. See docs/decisions/0064.
//!
//! The types in here are stored by position.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_core::Settlement;
use ferrymq_wire::{Fields, Malformed};
use serde::{Deserialize, Serialize};

use crate::{
    ClusterTag, Publish, QueueId, Unsettled,
    saved::Pieces,
    values::{restore_list, save_list},
};

/// How many aborts of one run are remembered individually. All lower transaction numbers count as aborted.
const ABORTS: usize = 1024;
/// Runs of one node whose aborts are remembered. Only one of them can still write anything.
const RUNS: usize = 16;

/// A transaction, named by the node that owns it. An attempt that failed is repeated under a new number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TransactionId {
    /// The owner's cluster.
    pub cluster: ClusterTag,
    /// The owner, whose consumers hold the messages that are settled.
    pub node: u64,
    /// Its run.
    pub run: u64,
    /// Counts the commits of that run, over all of its channels.
    pub number: u64,
}

/// Locates a shard: by its number, or by one of its queues once another shard has replaced it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardAddress {
    /// Its number when the transaction began.
    pub shard: u32,
    /// One of its queues.
    pub queue: QueueId,
}

/// The entry in which a shard prepared or decided a transaction. A restore uses these to check that it has the whole
/// transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The shard.
    pub address: ShardAddress,
    /// The index in its log.
    pub entry: u64,
}

/// The home shard's decision to commit a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// The transaction.
    pub id: TransactionId,
    pub(crate) home: Step,
    /// The other shards, each of which must finish the transaction.
    pub votes: Vec<Step>,
}

/// A delivery that a transaction settles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settle {
    /// Its queue, which is not a log.
    pub queue: QueueId,
    /// The message as it was delivered.
    pub held: Unsettled,
    /// How it is settled.
    #[serde(with = "StoredSettlement")]
    pub settlement: Settlement,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Settlement")]
enum StoredSettlement {
    Accept,
    Requeue,
    Fail,
    Discard,
}

/// What a transaction does in one shard.
#[derive(Debug, Clone, Default)]
pub struct Part {
    /// Its messages, in order.
    pub publishes: Vec<Publish>,
    /// Its settlements, in order.
    pub settlements: Vec<Settle>,
}

/// Why a shard refuses its part of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// This queue has no room for the messages.
    Full(QueueId),
    /// This queue was deleted since the messages were routed.
    Gone(QueueId),
    /// A message has left this queue, was requeued since its delivery, is locked by another transaction, or is settled
    /// twice by this one.
    NotHeld(QueueId),
}

/// A shard's reply to a transaction command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionState {
    /// Its part waits for the decision.
    Prepared {
        /// The entry that has prepared it, for a [`Step`].
        entry: u64,
    },
    /// Its part has no effect.
    Refused(Obstacle),
    /// The home has committed it.
    Committed(Decision),
    /// The transaction can no longer commit. The home shard also replies this for a transaction that all shards have
    /// finished and that it has forgotten.
    Aborted,
    /// This shard has nothing left to do for the transaction.
    Finished,
}

/// A shard's part of a transaction that waits for the decision.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Prepared {
    /// The shard that decides; it may be this one.
    pub home: ShardAddress,
    /// When it was prepared, in milliseconds since 1970.
    pub time: u64,
    /// The entry that has its publishes: see [`OpenedEntry::prepared`](crate::OpenedEntry::prepared).
    pub entry: u64,
    pub(crate) bytes: u32,
    pub(crate) settlements: Vec<Settle>,
    /// How many messages it has for each queue.
    pub(crate) messages: BTreeMap<QueueId, u32>,
}

impl Prepared {
    /// Returns the queues that it publishes to or settles in. A queue can occur more than once.
    pub fn queues(&self) -> impl Iterator<Item = QueueId> {
        self.messages.keys().copied().chain(self.settlements.iter().map(|settle| settle.queue))
    }
}

/// The transactions of one run that were aborted before this shard had prepared them.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Aborts {
    run: (ClusterTag, u64),
    upto: Option<u64>,
    beyond: BTreeSet<u64>,
}

#[derive(Debug, Default, Clone)]
pub(crate) struct Transactions {
    pub(crate) prepared: BTreeMap<TransactionId, Prepared>,
    /// Each with the time at which it was decided.
    pub(crate) committed: BTreeMap<TransactionId, (Decision, u64)>,
    /// By node; the run with the latest abort comes first.
    aborts: BTreeMap<u64, Vec<Aborts>>,
}

impl Transactions {
    pub(crate) fn remember_abort(&mut self, id: TransactionId) {
        let (runs, run) = (self.aborts.entry(id.node).or_default(), (id.cluster, id.run));
        let known = runs.iter().position(|aborts| aborts.run == run).map(|at| runs.remove(at));
        let mut aborts = known.unwrap_or(Aborts { run, upto: None, beyond: BTreeSet::new() });
        aborts.beyond.insert(id.number);
        if aborts.beyond.len() > ABORTS {
            aborts.upto = aborts.upto.max(aborts.beyond.pop_first());
        }
        runs.insert(0, aborts);
        runs.truncate(RUNS);
    }

    pub(crate) fn is_aborted(&self, id: TransactionId) -> bool {
        self.aborts.get(&id.node).into_iter().flatten().any(|aborts| {
            aborts.run == (id.cluster, id.run) && (Some(id.number) <= aborts.upto || aborts.beyond.contains(&id.number))
        })
    }

    pub(crate) fn save<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        save_list(self.prepared.iter(), out)?;
        save_list(self.committed.iter(), out)?;
        save_list(self.aborts.iter(), out)
    }

    pub(crate) fn restore(from: &mut impl Fields) -> Result<Self, Malformed> {
        Ok(Self {
            prepared: restore_list(from, "prepared transactions")?,
            committed: restore_list(from, "committed transactions")?,
            aborts: restore_list(from, "aborted transactions")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aborts_take_bounded_room_and_none_of_a_run_is_forgotten() {
        let id = |run, number| TransactionId { cluster: ClusterTag::of("c"), node: 1, run, number };
        let mut all = Transactions::default();
        (0..50).for_each(|run| all.remember_abort(id(run, 1)));
        (0..5000).for_each(|number| all.remember_abort(id(7, number * 2)));
        assert!((0..5000).all(|number| all.is_aborted(id(7, number * 2))));
        assert!(!all.is_aborted(id(7, 9001)) && !all.is_aborted(id(49, 2)));
        assert_eq!((all.aborts[&1].len(), all.aborts[&1][0].beyond.len()), (RUNS, ABORTS));
    }
}
