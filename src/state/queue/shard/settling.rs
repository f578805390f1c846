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

    /// Removes messages out of turn. If that leaves a gap, gaps prove no deliveries until the queue has been empty.
    pub(super) fn withdraw(&mut self, queue: QueueId, messages: &Numbers, effects: &mut Effects) {
        let pages = self.pages();
        self.settle(queue, effects, |settling, stored| {
            each(messages, stored, |stored, message| {
                if stored.contains(message) && stored.first() < message {
                    stored.make_rules(pages.as_ref()).summary.is_reordered = true;
                }
                settling.remove(stored, message, Reason::Done)
            });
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

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use ferrymq_core::{ExchangeName, Message, Properties, RoutingKey};
    use ferrymq_wire::Reader;

    use super::*;
    use crate::{CommandWriter, ConsumerKey, Dispatcher, EntryMetadata, Request, encode_request};

    const QUEUE: QueueId = QueueId::MIN;
    const GET: ConsumerKey = ConsumerKey { node: 1, consumer: 1 };

    fn apply(shard: &mut ShardMachine, sequence: u64, write: impl FnOnce(&mut CommandWriter)) {
        let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
        write(&mut commands);
        encode_request(&Request { node: 1, session: 1, sequence, commands: commands.take() }, &mut entry);
        shard.apply(EntryMetadata { entry: sequence, term: 1, time: 1 }, entry.freeze(), &mut Effects::default());
    }

    fn five_messages() -> ShardMachine {
        let message = Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body: "body".into(),
            annotations: None,
        };
        let mut shard = ShardMachine::new(None);
        apply(&mut shard, 1, |commands| (0..5).for_each(|_| commands.enqueue(QUEUE, &message)));
        shard
    }

    fn take_all(dispatcher: &mut Dispatcher, queue: &Queue) -> Vec<u64> {
        std::iter::from_fn(|| dispatcher.take(queue, GET)).map(|taken| taken.message).collect()
    }

    #[test]
    fn a_new_leader_marks_nothing_before_a_withdrawn_message() {
        let mut shard = five_messages();
        apply(&mut shard, 2, |commands| commands.withdraw(QUEUE, &[4]));
        let mut saved = Vec::new();
        shard.save().write(&mut |piece: &[u8]| std::io::Write::write_all(&mut saved, piece)).unwrap();
        let restored = ShardMachine::restore(&mut Reader::new(saved.into()), None).unwrap();
        for shard in [shard, restored] {
            let (queue, mut dispatcher) = (shard.queue(QUEUE).unwrap(), Dispatcher::default());
            assert!(dispatcher.orphans(queue, 100).is_empty());
            assert_eq!(take_all(&mut dispatcher, queue), [1, 2, 3, 5]);
            assert_eq!((queue.last_in(0..5), queue.last_in(4..5)), (Some(3), None));
        }
    }

    #[test]
    fn deliveries_go_on_in_order_around_a_withdrawn_message() {
        let (mut shard, mut dispatcher) = (five_messages(), Dispatcher::default());
        dispatcher.take(shard.queue(QUEUE).unwrap(), GET).unwrap();
        apply(&mut shard, 2, |commands| commands.withdraw(QUEUE, &[3]));
        dispatcher.removed(3);
        let queue = shard.queue(QUEUE).unwrap();
        assert_eq!([1, 2, 3].map(|message| dispatcher.is_ready(queue, message)), [false, true, false]);
        assert_eq!(dispatcher.ready(queue), 3);
        assert_eq!(take_all(&mut dispatcher, queue), [2, 4, 5]);
    }

    #[test]
    fn withdrawing_the_oldest_messages_gives_a_queue_no_rules() {
        let mut shard = five_messages();
        apply(&mut shard, 2, |commands| commands.withdraw(QUEUE, &[1, 2, 9]));
        let queue = shard.queue(QUEUE).unwrap();
        assert_eq!((queue.len(), queue.has_rules()), (3, false));
    }
}
