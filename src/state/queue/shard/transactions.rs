//! How a shard applies the commands of transactions.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_core::Settlement;

use super::{Applying, Effect, ShardMachine, storing::Admission};
use crate::{
    Decision, Obstacle, Prepared, Publish, Queue, QueueId, Settle, ShardAddress, Step, TransactionId, TransactionState,
    annotations::Facts, operation::Reason, rules::Amount,
};

impl ShardMachine {
    /// Returns the transactions that wait here for their decision.
    pub fn prepared(&self) -> impl Iterator<Item = (TransactionId, &Prepared)> {
        self.transactions.prepared.iter().map(|(id, prepared)| (*id, prepared))
    }

    /// Returns the transactions that this shard has committed as their home and not forgotten, each with its commit
    /// time.
    pub fn committed(&self) -> impl Iterator<Item = (&Decision, u64)> {
        self.transactions.committed.values().map(|(decision, time)| (decision, *time))
    }

    /// Returns how many messages would be lost with a queue: its own, the dead letters that it keeps, and those that transactions
    /// have prepared for it.
    #[must_use]
    pub fn remaining_in(&self, queue: QueueId) -> u64 {
        if self.is_gone(queue) {
            return 0;
        }
        let prepared = self.transactions.prepared.values().filter_map(|prepared| prepared.messages.get(&queue));
        let stored = self.queues.get(&queue).map_or(0, Queue::len) + self.kept_dead_letters(queue);
        stored + prepared.copied().map(u64::from).sum::<u64>()
    }

    /// Returns how many messages would be lost with this shard. It is at least one while a transaction is unresolved: other shards
    /// may still need its decision, and the catalogue may have dropped the queues that are still here.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        let unresolved = self.transactions.prepared.len() + self.transactions.committed.len();
        let stored: u64 = self.queues.values().map(Queue::len).sum();
        (stored + self.outbound()).max(u64::from(unresolved > 0))
    }

    pub(super) fn commit(
        &mut self,
        id: TransactionId,
        settlements: &[Settle],
        publishes: &mut Vec<Publish>,
        applying: &mut Applying<'_>,
    ) -> TransactionState {
        if !applying.is_replayed
            && let Some(obstacle) = self.obstacle(settlements, publishes)
        {
            return TransactionState::Refused(obstacle);
        }
        self.take_effect(id, settlements, publishes, applying);
        TransactionState::Finished
    }

    pub(super) fn prepare(
        &mut self,
        id: TransactionId,
        home: ShardAddress,
        settlements: Vec<Settle>,
        publishes: &[Publish],
        applying: &Applying<'_>,
    ) -> TransactionState {
        if let Some(prepared) = self.transactions.prepared.get(&id) {
            return TransactionState::Prepared { entry: prepared.entry };
        }
        // A part that was originally refused never gets a commit decision, so preparing it in a replay is harmless.
        if !applying.is_replayed {
            if self.transactions.is_aborted(id) {
                return TransactionState::Aborted;
            }
            if let Some(obstacle) = self.obstacle(&settlements, publishes) {
                return TransactionState::Refused(obstacle);
            }
        }
        for Settle { queue, held, .. } in &settlements {
            if let Some(stored) = self.queues.get_mut(queue).filter(|stored| stored.contains(held.message)) {
                stored.make_rules(self.pages.as_ref()).locks.insert(held.message, None);
            }
        }
        let entry = applying.at.entry;
        let bytes = u32::try_from(publishes.iter().map(Publish::size).sum::<usize>()).unwrap_or(u32::MAX);
        let mut messages: BTreeMap<QueueId, u32> = BTreeMap::new();
        for target in publishes.iter().flat_map(|publish| &publish.targets) {
            *messages.entry(target.queue).or_default() += 1;
        }
        self.entries.hold(entry, 1);
        self.transactions.prepared.insert(id, Prepared { home, time: self.clock, entry, bytes, settlements, messages });
        TransactionState::Prepared { entry }
    }

    pub(super) fn decide(
        &mut self,
        id: TransactionId,
        votes: Vec<Step>,
        publishes: &mut Vec<Publish>,
        applying: &mut Applying<'_>,
    ) -> TransactionState {
        let Some(prepared) = self.transactions.prepared.get(&id) else { return self.abort(id, applying) };
        let decision = Decision { id, home: Step { address: prepared.home, entry: applying.at.entry }, votes };
        self.finish(id, publishes, applying);
        self.transactions.committed.insert(id, (decision.clone(), self.clock));
        TransactionState::Committed(decision)
    }

    pub(super) fn finish(
        &mut self,
        id: TransactionId,
        publishes: &mut Vec<Publish>,
        applying: &mut Applying<'_>,
    ) -> TransactionState {
        if let Some(prepared) = self.transactions.prepared.remove(&id) {
            self.take_effect(id, &prepared.settlements, publishes, applying);
            self.entries.release(prepared.entry, 1, &mut applying.effects.freed);
        }
        TransactionState::Finished
    }

    pub(super) fn abort(&mut self, id: TransactionId, applying: &mut Applying<'_>) -> TransactionState {
        if let Some((decision, _)) = self.transactions.committed.get(&id) {
            return TransactionState::Committed(decision.clone());
        }
        match self.transactions.prepared.remove(&id) {
            // It is prepared only once, and cannot be committed without that: nothing needs to be remembered.
            Some(prepared) => {
                self.unlock(&prepared.settlements, None, applying);
                self.entries.release(prepared.entry, 1, &mut applying.effects.freed);
            }
            None => self.transactions.remember_abort(id),
        }
        TransactionState::Aborted
    }

    pub(super) fn inquire(&self, id: TransactionId) -> TransactionState {
        if let Some((decision, _)) = self.transactions.committed.get(&id) {
            return TransactionState::Committed(decision.clone());
        }
        let prepared = self.transactions.prepared.get(&id);
        prepared.map_or(TransactionState::Finished, |prepared| TransactionState::Prepared { entry: prepared.entry })
    }

    fn obstacle(&self, settlements: &[Settle], publishes: &[Publish]) -> Option<Obstacle> {
        let mut seen = BTreeSet::new();
        for Settle { queue, held, .. } in settlements {
            // A new leader that has not heard from a node yet can deliver a message to the channel that already holds it.
            if !seen.insert((*queue, held.message)) {
                return Some(Obstacle::NotHeld(*queue));
            }
            let is_held = self.queues.get(queue).is_some_and(|stored| {
                stored.contains(held.message)
                    && stored.returns(held.message) == held.returns
                    && !stored.is_locked(held.message)
            });
            // Nobody else gets the messages of a deleted queue.
            if !is_held && !self.is_gone(*queue) {
                return Some(Obstacle::NotHeld(*queue));
            }
        }
        let mut added: BTreeMap<QueueId, Amount> = BTreeMap::new();
        for publish in publishes {
            let one = Amount::one(Facts::of(&publish.message).body_bytes);
            for target in &publish.targets {
                let sum = added.entry(target.queue).or_default();
                *sum = sum.plus(one);
            }
        }
        added.into_iter().find_map(|(queue, more)| match self.queues.get(&queue) {
            Some(stored) => stored.refuses(more).then_some(Obstacle::Full(queue)),
            None => self.is_gone(queue).then_some(Obstacle::Gone(queue)),
        })
    }

    fn take_effect(
        &mut self,
        id: TransactionId,
        settlements: &[Settle],
        publishes: &mut Vec<Publish>,
        applying: &mut Applying<'_>,
    ) {
        for publish in publishes.drain(..) {
            for target in publish.targets {
                self.store(target, &publish.message, Admission::Always, applying);
            }
        }
        self.unlock(settlements, Some(id.node), applying);
    }

    /// Unlocks the messages, settles them if the transaction committed, and performs the deferred removals.
    fn unlock(&mut self, settlements: &[Settle], committed_by: Option<u64>, applying: &mut Applying<'_>) {
        for &Settle { queue, held, settlement } in settlements {
            self.settle(queue, applying.effects, |settling, stored| {
                let message = held.message;
                let lock = stored.rules_mut().and_then(|rules| rules.locks.remove(&message));
                if let Some(node) = committed_by {
                    match settlement {
                        Settlement::Accept => settling.remove(stored, message, Reason::Done),
                        Settlement::Discard => settling.remove(stored, message, Reason::Rejected),
                        Settlement::Requeue => settling.requeue(stored, held, node),
                        Settlement::Fail => settling.fail(stored, held, node),
                    };
                }
                if let Some(reason) = lock.flatten() {
                    settling.remove(stored, message, reason);
                } else if lock.is_some() && stored.contains(message) {
                    settling.effects.happened.push(Effect::Unlocked { queue, message });
                }
            });
        }
    }
}
