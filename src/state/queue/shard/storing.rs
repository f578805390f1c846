//! Stores messages in queues. Each message uses up an ordinal, stored or not, so that opening an entry needs no state.

use std::collections::btree_map::Entry;

use ferrymq_core::{DeathReason, MAX_DELAY, Overflow};

use super::{Applying, Effect, Effects, ShardMachine};
use crate::{
    Location, Publish, Queue, QueueId, Target, annotations::Facts, operation::Reason, outbound::letter::Letter,
    rules::Amount,
};

/// Whether a full queue may refuse a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    IfRoom,
    /// The sender retries a refused message, so the queue does not dead-letter it.
    IfRoomOrRetried,
    Always,
}

/// The result of storing a message in one queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stored {
    Yes,
    Refused,
    RefusedAndDeadLettered,
    QueueGone,
}

impl ShardMachine {
    /// Builds below level 9 apply this too, so it looks at annotations only in a queue that has rules. It is never refused, as a replay
    /// could not mark it.
    pub(super) fn enqueue(&mut self, queue: QueueId, message: &[u8], applying: &mut Applying<'_>) {
        let at = applying.at;
        let Some(stored) = self.made(queue) else { return self.miss_if_gone(queue) };
        if stored.has_rules() {
            self.store(queue.into(), message, Admission::Always, applying);
            return;
        }
        let place = Location { entry: at.entry, ordinal: stored.ordinals_used(at.entry) };
        let number = stored.push(place, at.time, message.len() as u64);
        self.entries.hold(at.entry, 1);
        enqueued(queue, number, applying.effects);
    }

    pub(super) fn put(&mut self, publish: &Publish, applying: &mut Applying<'_>) {
        for target in &publish.targets {
            match self.store(*target, &publish.message, Admission::IfRoom, applying) {
                Stored::Yes => {}
                Stored::Refused | Stored::RefusedAndDeadLettered => {
                    applying.refused.push((applying.command, target.queue))
                }
                Stored::QueueGone => self.miss_if_gone(target.queue),
            }
        }
    }

    pub(super) fn store(
        &mut self,
        target: Target,
        message: &[u8],
        admission: Admission,
        applying: &mut Applying<'_>,
    ) -> Stored {
        let (queue, at, facts, bytes) = (target.queue, applying.at, Facts::of(message), message.len() as u64);
        let needs_rules = facts.ttl.is_some() || target.is_delayed;
        if needs_rules {
            self.advance_clock(at);
        }
        let now = self.clock;
        let stored = match self.queues.entry(queue) {
            Entry::Occupied(there) => there.into_mut(),
            Entry::Vacant(_) if self.gone.has(queue) => return Stored::QueueGone,
            Entry::Vacant(new) => new.insert(Queue::new(self.pages.clone())),
        };
        if needs_rules {
            stored.make_rules(self.pages.as_ref()).summary.is_reordered |= target.is_delayed;
        }
        let place = stored.use_ordinal(at.entry);
        if admission != Admission::Always && !applying.is_replayed && stored.refuses(Amount::one(facts.body_bytes)) {
            if admission == Admission::IfRoomOrRetried {
                return Stored::Refused;
            }
            let rules = stored.rules().filter(|rules| rules.overflow() == Some(Overflow::RejectPublishDlx));
            let Some(config) = rules.and_then(|rules| rules.dead_letters()) else { return Stored::Refused };
            let letter = Letter { reason: Reason::MaxLength, time: now, ..Letter::new(queue, 0, place, bytes) };
            self.outbound.add_dead(letter, config, &mut self.entries);
            *applying.effects.deaths.entry(DeathReason::MaxLength).or_default() += 1;
            applying.effects.has_outbound = true;
            return Stored::RefusedAndDeadLettered;
        }
        let number = stored.push(place, if stored.has_rules() { now } else { at.time }, bytes);
        if let Some(rules) = stored.rules_mut() {
            // The time to live of a delayed message begins in the queues that it is routed to.
            rules.added(number, at.entry, Facts { ttl: facts.ttl.filter(|_| !target.is_delayed), ..facts }, now);
        }
        if target.is_delayed {
            let due = now.saturating_add(facts.delay.unwrap_or(0).min(MAX_DELAY));
            self.outbound.origin(queue).delayed.insert(due, Letter::new(queue, number, place, bytes));
            applying.effects.has_outbound = true;
        }
        self.entries.hold(at.entry, 1);
        enqueued(queue, number, applying.effects);
        Stored::Yes
    }

    /// Uses up the ordinals of a message that is not stored.
    pub(super) fn pass_over(&mut self, publish: &Publish, applying: &Applying<'_>) {
        for target in &publish.targets {
            if let Some(stored) = self.made(target.queue) {
                stored.use_ordinal(applying.at.entry);
            }
        }
    }
}

fn enqueued(queue: QueueId, number: u64, effects: &mut Effects) {
    match effects.happened.last_mut() {
        Some(Effect::Enqueued { queue: last, first, count })
            if *last == queue && *first + u64::from(*count) == number =>
        {
            *count += 1;
        }
        _ => effects.happened.push(Effect::Enqueued { queue, first: number, count: 1 }),
    }
}
