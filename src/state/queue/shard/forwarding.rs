//! How a shard lists, routes, takes and completes outbound messages.

use std::{collections::BTreeSet, mem};

use ferrymq_pages::At;

use super::{
    Applying, Effects, ShardMachine,
    storing::{Admission, Stored},
};
use crate::{
    Batch, Due, Flow, Publish, QueueConfig, QueueId, Receipt, Routes, operation::Reason, outbound::letter::Letter,
};

/// Milliseconds after which a letter that no queue accepted is retried.
const RETRY_AFTER: u64 = 30_000;

impl ShardMachine {
    /// Returns the queues, including deleted ones, that have dead letters or delayed messages to route, each with its
    /// earliest due time. That is 0 for a dead letter that is already due by the log's timestamps.
    pub fn scheduled(&self) -> impl Iterator<Item = (QueueId, u64)> {
        self.outbound.origins.iter().filter_map(|(queue, origin)| {
            let (due, is_delayed) = origin.next_due()?;
            Some((*queue, if is_delayed || due > self.clock { due } else { 0 }))
        })
    }

    /// Returns the first messages of a queue that are due to be routed. Delayed messages depend on `now` alone: one
    /// timestamp from a clock that is ahead must not release them.
    #[must_use]
    pub fn due(&self, queue: QueueId, now: u64) -> Option<Batch<Due>> {
        let origin = self.outbound.origins.get(&queue)?;
        let (_, is_delayed) = origin.next_due()?;
        let schedule = if is_delayed { &origin.delayed } else { &origin.dead };
        let now = if is_delayed { now } else { self.now(now) };
        let letters =
            schedule.rows.iter().take_while(|letter| letter.due() <= now).map(|letter| origin.epochs.stamp(letter));
        let due = Due { origin: queue, version: origin.version, is_delayed };
        Batch::new(due, letters, &self.outbound, |letter| self.retries(letter))
    }

    /// Returns the flows in which routed messages wait.
    pub fn flows(&self) -> impl Iterator<Item = Flow> {
        self.outbound.flows.keys().copied()
    }

    /// Returns the first messages of a flow. They stay the first until their receipt is applied.
    #[must_use]
    pub fn pending(&self, flow: Flow) -> Option<Batch<Flow>> {
        Batch::new(flow, self.outbound.flows.get(&flow)?.iter(), &self.outbound, |letter| self.retries(letter))
    }

    /// Returns whether a queue may have letters that died by this time, in milliseconds since 1970, and are being routed or sent.
    /// Those that wait for a retry do not count. A flow is judged by its first letter, which may be of another queue.
    #[must_use]
    pub fn has_dead_letters_in_flight(&self, queue: QueueId, died_by: u64) -> bool {
        let Some(origin) = self.outbound.origins.get(&queue) else { return false };
        let mut fronts = self.outbound.flows.values().filter_map(|flow| flow.look(At::FIRST, |letter| letter.time));
        origin.next_due().is_some_and(|(due, _)| due <= died_by) || fronts.any(|died| died <= died_by)
    }

    /// Returns whether a dead letter that was due by `died_by`, or a delayed message that was due by `due_by`, is still to be
    /// routed. Both are milliseconds since 1970: the first by the shard's clock, the second by the time of day.
    #[must_use]
    pub fn has_unrouted(&self, died_by: u64, due_by: u64) -> bool {
        self.outbound.origins.values().any(|origin| {
            origin.dead.next_due().is_some_and(|due| due <= died_by)
                || origin.delayed.next_due().is_some_and(|due| due <= due_by)
        })
    }

    /// Returns the queues, including deleted ones, whose dead letters have not all arrived.
    pub fn dead_letter_sources(&self) -> impl Iterator<Item = QueueId> {
        self.outbound.origins.keys().copied().filter(|queue| self.outbound_dead_letters(*queue) > 0)
    }

    /// Returns a sequence that no routed message exceeds, and that all later ones will.
    #[must_use]
    pub fn last_sequence(&self) -> u64 {
        self.outbound.sequence
    }

    /// Returns whether a routed message with a sequence up to this one still awaits its receipt.
    #[must_use]
    pub fn has_pending_upto(&self, sequence: u64) -> bool {
        self.outbound.flows.values().any(|flow| flow.look(At::FIRST, |letter| letter.key <= sequence) == Some(true))
    }

    /// Returns how many messages have left their queues and are not known to have arrived. A delayed message counts in its internal
    /// queue until it is routed.
    #[must_use]
    pub fn outbound(&self) -> u64 {
        self.outbound.origins.values().map(|origin| origin.pinned.messages).sum()
    }

    /// Returns how many dead letters of a queue are not known to have arrived, whatever its strategy. Once it is routed, a letter
    /// counts for each of its targets.
    #[must_use]
    pub fn outbound_dead_letters(&self, queue: QueueId) -> u64 {
        let origin = self.outbound.origins.get(&queue).filter(|origin| origin.config.is_some());
        origin.map_or(0, |origin| origin.pinned.messages)
    }

    /// Returns how many dead letters a queue with `at-least-once` keeps until they have arrived. It is not empty while it has any:
    /// its deletion drops those without a route.
    #[must_use]
    pub fn kept_dead_letters(&self, queue: QueueId) -> u64 {
        let (Some(origin), Some(stored)) = (self.outbound.origins.get(&queue), self.queues.get(&queue)) else {
            return 0;
        };
        if stored.config().is_some_and(QueueConfig::retries) { origin.pinned.messages } else { 0 }
    }

    pub(super) fn route(&mut self, routes: Routes, effects: &mut Effects) {
        let Routes { due: Due { origin: queue, version, is_delayed }, source, letters } = routes;
        if self.outbound.origins.get(&queue).is_none_or(|origin| origin.version != version) {
            return;
        }
        self.outbound.origin(queue).version = self.outbound.next_sequence();
        effects.has_outbound = true;
        for (key, targets) in letters {
            let Some(letter) = self.outbound.origin(queue).schedule(is_delayed).remove(key) else { continue };
            let stored = self.queues.get(&queue);
            if is_delayed && !stored.is_some_and(|stored| stored.contains(letter.number)) {
                continue;
            }
            // Nobody could ever get rid of the unroutable letters of a deleted queue.
            let needs_target = stored.is_some() && self.retries(&letter);
            let Some(targets) = targets.filter(|targets| !(targets.is_empty() && needs_target)) else {
                self.retry(letter, is_delayed);
                continue;
            };
            effects.dropped += u64::from(targets.is_empty());
            let routed = self.outbound.origin(queue).epochs.stamp(letter);
            for &target in &targets {
                let only = if targets.len() > 1 { Some(target) } else { letter.only };
                self.outbound.send(Flow { target, source }, Letter { only, ..routed }, &mut self.entries);
            }
            if is_delayed {
                self.settle(queue, effects, |settling, stored| {
                    settling.remove(stored, letter.number, Reason::Done);
                });
            } else {
                self.outbound.unpin(&letter, &mut self.entries, &mut effects.freed);
            }
        }
        self.outbound.forget_if_idle(queue);
    }

    pub(super) fn forward(
        &mut self,
        flow: Flow,
        sequences: &[u64],
        publishes: &mut Vec<Publish>,
        applying: &mut Applying<'_>,
    ) -> Receipt {
        let retries = mem::take(&mut applying.retries);
        let (upto, is_gone) = (sequences.last().copied().unwrap_or(0), self.is_gone(flow.queue()));
        let mut receipt = Receipt { flow, upto, refused: BTreeSet::new(), is_gone };
        if is_gone {
            return receipt;
        }
        let mut guard = mem::take(self.guards.entry(flow.queue()).or_default().entry(flow.source).or_default());
        // The source of a replayed shipment has not recorded the receipts before it.
        if !applying.is_replayed {
            guard.forget_before(sequences.first().copied().unwrap_or(0));
        }
        for (publish, &sequence) in publishes.drain(..sequences.len().min(publishes.len())).zip(sequences) {
            if sequence > guard.upto {
                guard.upto = sequence;
                let is_retried = retries.binary_search(&sequence).is_ok();
                let admission = if is_retried { Admission::IfRoomOrRetried } else { Admission::IfRoom };
                for target in publish.targets {
                    // A message that the target queue has dead-lettered itself is already outbound, and must not be
                    // sent again.
                    if self.store(target, &publish.message, admission, applying) == Stored::Refused {
                        guard.refused.insert(sequence);
                    }
                }
            } else {
                self.pass_over(&publish, applying);
            }
            if guard.may_have_refused(sequence) {
                receipt.refused.insert(sequence);
            }
        }
        self.guards.entry(flow.queue()).or_default().insert(flow.source, guard);
        receipt
    }

    pub(super) fn complete(&mut self, receipt: &Receipt, effects: &mut Effects) {
        let Some(mut letters) = self.outbound.flows.remove(&receipt.flow) else { return };
        effects.has_outbound = true;
        while letters.look(At::FIRST, |letter| letter.key <= receipt.upto) == Some(true)
            && let Some(letter) = letters.pop_front()
        {
            let is_refused = receipt.refused.contains(&letter.key);
            if (is_refused || (receipt.is_gone && letter.only.is_none())) && self.retries(&letter) {
                self.retry(letter, false);
            } else {
                effects.dropped += u64::from(is_refused || receipt.is_gone);
                self.outbound.unpin(&letter, &mut self.entries, &mut effects.freed);
            }
        }
        if !letters.is_empty() {
            self.outbound.flows.insert(receipt.flow, letters);
        }
    }

    fn retries(&self, letter: &Letter) -> bool {
        let config = match self.queues.get(&letter.origin) {
            Some(stored) => stored.config(),
            None => self.outbound.origins.get(&letter.origin).and_then(|origin| origin.config.as_deref()),
        };
        letter.reason != Reason::Done && config.is_some_and(QueueConfig::retries)
    }

    fn retry(&mut self, letter: Letter, is_delayed: bool) {
        self.outbound.origin(letter.origin).schedule(is_delayed).insert(self.clock.saturating_add(RETRY_AFTER), letter);
    }
}
