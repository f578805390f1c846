//! Removes or requeues individual messages.

use super::{Effect, Effects, ShardMachine};
use crate::{
    Numbers, Queue, QueueId, Unsettled,
    entries::Entries,
    operation::Reason,
    outbound::{Outbound, letter::Letter},
};

/// The state outside a queue that changes when its messages are settled. Each method returns whether the message was in
/// the queue.
pub(super) struct Settling<'a> {
    queue: QueueId,
    now: u64,
    entries: &'a mut Entries,
    outbound: &'a mut Outbound,
    pub(super) effects: &'a mut Effects,
}

impl Settling<'_> {
    /// Removes a message, and dead-letters it if the reason and the queue require that. The removal of a locked message
    /// is deferred.
    pub(super) fn remove(&mut self, stored: &mut Queue, message: u64, reason: Reason) -> bool {
        if let Some(waiting) = stored.rules_mut().and_then(|rules| rules.locks.get_mut(&message)) {
            waiting.get_or_insert(reason);
            return true;
        }
        let (queue, before) = (self.queue, stored.bytes());
        let death =
            reason.death().filter(|_| stored.has_rules()).and_then(|death| Some((death, stored.place(message)?)));
        let Some(entry) = stored.remove(message) else { return false };
        if let Some((death, place)) = death {
            *self.effects.deaths.entry(death).or_default() += 1;
            if let Some(config) = stored.rules().and_then(|rules| rules.dead_letters()) {
                let letter = Letter::new(queue, message, place, before - stored.bytes());
                self.outbound.add_dead(Letter { reason, time: self.now, ..letter }, config, self.entries);
                self.effects.has_outbound = true;
            }
        }
        self.entries.release(entry, 1, &mut self.effects.freed);
        match self.effects.happened.last_mut() {
            Some(Effect::Removed { queue: last, first, count })
                if *last == queue && *first + u64::from(*count) == message =>
            {
                *count += 1;
            }
            _ => self.effects.happened.push(Effect::Removed { queue, first: message, count: 1 }),
        }
        true
    }

    /// Requeues a message. A locked message is not dispatched until it is unlocked.
    pub(super) fn requeue(&mut self, stored: &mut Queue, holding: Unsettled, node: u64) -> bool {
        let is_there = stored.count_return(holding.message, holding.returns);
        if is_there {
            self.effects.happened.push(Effect::Returned { queue: self.queue, holding, node });
        }
        is_there
    }

    /// Requeues a message, or removes it if it has failed too often. A failed delivery counts once, however often it is
    /// reported.
    pub(super) fn fail(&mut self, stored: &mut Queue, holding: Unsettled, node: u64) -> bool {
        let Unsettled { message, returns } = holding;
        let is_news = stored.contains(message) && stored.returns(message) == returns;
        if is_news && stored.rules_mut().is_some_and(|rules| rules.count_failure(message)) {
            return self.remove(stored, message, Reason::DeliveryLimit);
        }
        self.requeue(stored, holding, node)
    }
}

impl ShardMachine {
    /// Settles messages of `queue`, if it exists.
    pub(super) fn settle(
        &mut self,
        queue: QueueId,
        effects: &mut Effects,
        act: impl FnOnce(&mut Settling<'_>, &mut Queue),
    ) {
        let Self { queues, entries, outbound, clock, open_pages, .. } = self;
        let Some(stored) = queues.get_mut(&queue) else { return };
        act(&mut Settling { queue, now: *clock, entries, outbound, effects }, stored);
        open_pages.changed(queue, queues);
    }

    pub(super) fn remove(&mut self, queue: QueueId, messages: &Numbers, reason: Reason, effects: &mut Effects) {
        self.settle(queue, effects, |settling, stored| {
            each(messages, stored, |stored, message| settling.remove(stored, message, reason));
        });
    }
}

/// Calls `act` for each of `messages` in order; `act` returns whether the message exists. After a missing message, this
/// skips to the next existing one, because a received range may claim billions.
pub(super) fn each(messages: &Numbers, queue: &mut Queue, mut act: impl FnMut(&mut Queue, u64) -> bool) {
    for (first, count) in messages.ranges() {
        let end = first.saturating_add(u64::from(*count));
        let mut next = Some(*first);
        while let Some(message) = next.filter(|message| *message < end) {
            next = if act(queue, message) { Some(message + 1) } else { queue.next(message + 1) };
        }
    }
}
