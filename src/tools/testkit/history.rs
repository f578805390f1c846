//! What clients saw, in the order in which they saw it, and which promises that breaks.
//!
//! Pure: whoever runs the clients records what happens, and asks at the end. The promises:
//!
//! - what was confirmed is delivered, at least once, unless its queue was purged since;
//! - what was never sent is never delivered;
//! - the messages of one producer come in their order, where a queue has one consumer at a time and they come for the
//!   first time;
//! - what is known to be settled never comes again;
//! - what a consumer holds comes to no other one, nor again, while the consumer is there and within reach;
//! - what comes again is marked: [`History::unmarked`];
//! - who reads a log gets all of it from an offset on, and everybody the same at each. A log that counts as purged lets go of
//!   its oldest messages.

mod broken;
mod event;
mod marks;
mod reading;

use std::collections::{BTreeMap, BTreeSet};

pub use broken::Broken;
pub use event::{Event, MessageId};
use reading::Reading;

/// What clients saw.
#[derive(Debug, Clone, Default)]
pub struct History {
    events: Vec<(u64, Event)>,
    /// Queues that have one consumer at a time.
    ordered: BTreeSet<u32>,
}

impl History {
    /// Nothing yet. These queues have one consumer at a time, so that the order of their messages can be seen.
    #[must_use]
    pub fn new(ordered: impl IntoIterator<Item = u32>) -> Self {
        Self { events: Vec::new(), ordered: ordered.into_iter().collect() }
    }

    /// Adds what happened next, at a time in milliseconds, which is only for those who read it.
    pub fn record(&mut self, at: u64, event: Event) {
        self.events.push((at, event));
    }

    /// What happened, and when.
    #[must_use]
    pub fn events(&self) -> &[(u64, Event)] {
        &self.events
    }

    /// What happened to a message, for people: a line each.
    #[must_use]
    pub fn story_of(&self, queue: u32, message: MessageId) -> Vec<String> {
        let mut consumers = BTreeSet::new();
        let mut lines = Vec::new();
        for (at, event) in &self.events {
            let concerns = match *event {
                Event::Sent { queue: of, message: which }
                | Event::Confirmed { queue: of, message: which }
                | Event::Settled { queue: of, message: which }
                | Event::Read { queue: of, message: which, .. }
                | Event::LetGo { queue: of, message: which, .. } => (of, which) == (queue, message),
                Event::Delivered { queue: of, message: which, consumer, .. } => {
                    let concerns = (of, which) == (queue, message);
                    if concerns {
                        consumers.insert(consumer);
                    }
                    concerns
                }
                Event::Gone { consumer } | Event::Reach { consumer, .. } => consumers.contains(&consumer),
                Event::Purged { queue: of } => of == queue,
                Event::Reads { .. } => false,
                Event::Order { .. } | Event::Stopping { .. } => !consumers.is_empty(),
            };
            if concerns {
                lines.push(format!("{:>3}.{:03} s  {event:?}", at / 1000, at % 1000));
            }
        }
        lines
    }

    /// What was confirmed and delivered to nobody yet, and that no purge may have taken.
    #[must_use]
    pub fn missing(&self) -> BTreeSet<(u32, MessageId)> {
        let (mut confirmed, mut came) = (BTreeSet::new(), BTreeSet::new());
        // What is on its way to each queue, and the queues whose purge may not be over.
        let (mut sent, mut being_purged): (BTreeMap<u32, Vec<MessageId>>, _) = (BTreeMap::new(), BTreeSet::new());
        let mut disturbed = false;
        for (_, event) in &self.events {
            match *event {
                Event::Sent { queue, message } => sent.entry(queue).or_default().push(message),
                Event::Confirmed { queue, message } => {
                    confirmed.insert((queue, message));
                }
                Event::Delivered { queue, message, .. } | Event::Read { queue, message, .. } => {
                    came.insert((queue, message));
                }
                Event::Purged { queue } => {
                    came.extend(sent.remove(&queue).into_iter().flatten().map(|message| (queue, message)));
                    being_purged.extend(disturbed.then_some(queue));
                }
                Event::Order { promised } => {
                    disturbed = !promised;
                    for queue in std::mem::take(&mut being_purged) {
                        came.extend(sent.remove(&queue).into_iter().flatten().map(|message| (queue, message)));
                        being_purged.extend(disturbed.then_some(queue));
                    }
                }
                _ => {}
            }
        }
        confirmed.retain(|(queue, _)| !being_purged.contains(queue));
        confirmed.difference(&came).copied().collect()
    }

    /// The promises that were broken; none where all is well.
    #[must_use]
    pub fn check(&self) -> Vec<Broken> {
        let mut check = Check::new(&self.ordered);
        let purged = self.events.iter().filter_map(|(_, event)| match event {
            Event::Purged { queue } => Some(*queue),
            _ => None,
        });
        check.purged.extend(purged);
        self.events.iter().for_each(|(_, event)| check.see(*event));
        check.broken.extend(self.missing().into_iter().map(|(queue, message)| Broken::Lost { queue, message }));
        check.broken
    }
}

struct Check<'a> {
    ordered: &'a BTreeSet<u32>,
    sent: BTreeSet<(u32, MessageId)>,
    delivered: BTreeSet<(u32, MessageId)>,
    settled: BTreeSet<(u32, MessageId)>,
    /// Sent before the order was promised again.
    unordered: BTreeSet<(u32, MessageId)>,
    disturbed: bool,
    /// The last message of each producer that came from a queue for the first time.
    latest: BTreeMap<(u32, u64), u64>,
    /// Who holds a message, and is within reach.
    held: BTreeMap<(u32, MessageId), u64>,
    out_of_reach: BTreeSet<u64>,
    /// Queues that are purged at any time.
    purged: BTreeSet<u32>,
    reading: Reading,
    broken: Vec<Broken>,
}

impl<'a> Check<'a> {
    fn new(ordered: &'a BTreeSet<u32>) -> Self {
        Self {
            ordered,
            sent: BTreeSet::new(),
            delivered: BTreeSet::new(),
            settled: BTreeSet::new(),
            unordered: BTreeSet::new(),
            disturbed: false,
            latest: BTreeMap::new(),
            held: BTreeMap::new(),
            out_of_reach: BTreeSet::new(),
            purged: BTreeSet::new(),
            reading: Reading::default(),
            broken: Vec::new(),
        }
    }

    fn see(&mut self, event: Event) {
        match event {
            Event::Sent { queue, message } => {
                self.sent.insert((queue, message));
            }
            Event::Confirmed { .. } | Event::Purged { .. } | Event::Stopping { .. } => {}
            Event::Delivered { queue, message, consumer, redelivered } => {
                self.deliver(queue, message, consumer, redelivered);
            }
            Event::Reads { reader, from } => self.reading.begin(reader, from),
            Event::Read { queue, message, offset, reader } => {
                if !self.sent.contains(&(queue, message)) {
                    self.broken.push(Broken::NeverSent { queue, message });
                }
                let lets_go = self.purged.contains(&queue);
                self.broken.extend(self.reading.read((queue, offset), message, reader, lets_go));
            }
            Event::LetGo { queue, message, consumer } => {
                if self.held.get(&(queue, message)) == Some(&consumer) {
                    self.held.remove(&(queue, message));
                }
            }
            Event::Settled { queue, message } => {
                self.settled.insert((queue, message));
            }
            Event::Order { promised } => {
                self.disturbed = !promised;
                self.unordered.extend(self.sent.iter().filter(|sent| !self.delivered.contains(sent)));
                self.latest.clear();
            }
            Event::Gone { consumer } => self.held.retain(|_, holder| *holder != consumer),
            Event::Reach { consumer, within } => {
                self.held.retain(|_, holder| *holder != consumer);
                if within {
                    self.out_of_reach.remove(&consumer);
                } else {
                    self.out_of_reach.insert(consumer);
                }
            }
        }
    }

    fn deliver(&mut self, queue: u32, message: MessageId, consumer: u64, redelivered: bool) {
        if !self.sent.contains(&(queue, message)) {
            self.broken.push(Broken::NeverSent { queue, message });
        }
        let within_reach = !self.out_of_reach.contains(&consumer);
        if within_reach && self.settled.contains(&(queue, message)) {
            self.broken.push(Broken::DeliveredAfterSettled { queue, message, consumer });
        }
        if within_reach && let Some(holder) = self.held.insert((queue, message), consumer) {
            self.broken.push(Broken::DeliveredWhileHeld { queue, message, holder, consumer });
        }
        let first = self.delivered.insert((queue, message));
        let promised = !self.disturbed && !self.unordered.contains(&(queue, message));
        let in_order = promised && self.ordered.contains(&queue);
        if first && !redelivered && within_reach && in_order {
            let latest = self.latest.entry((queue, message.producer)).or_insert(message.sequence);
            if *latest > message.sequence {
                let after = MessageId { sequence: *latest, ..message };
                self.broken.push(Broken::OutOfOrder { queue, message, after });
            }
            *latest = message.sequence.max(*latest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(sequence: u64) -> MessageId {
        MessageId { producer: 1, sequence }
    }

    fn sent(sequence: u64) -> Event {
        Event::Sent { queue: 1, message: id(sequence) }
    }

    fn delivered(sequence: u64, consumer: u64) -> Event {
        Event::Delivered { queue: 1, message: id(sequence), consumer, redelivered: false }
    }

    fn broken_by(events: impl IntoIterator<Item = Event>) -> Vec<Broken> {
        let mut history = History::new([1]);
        events.into_iter().for_each(|event| history.record(0, event));
        history.check()
    }

    #[test]
    fn what_was_confirmed_must_be_delivered() {
        let confirmed = Event::Confirmed { queue: 1, message: id(1) };
        assert_eq!(broken_by([sent(1), confirmed]), [Broken::Lost { queue: 1, message: id(1) }]);
        assert_eq!(broken_by([sent(1), confirmed, delivered(1, 1)]), []);
        assert_eq!(broken_by([sent(1)]), []);
    }

    #[test]
    fn a_purge_may_take_what_was_sent_before_and_no_more() {
        let (purged, confirmed) =
            (Event::Purged { queue: 1 }, |message| Event::Confirmed { queue: 1, message: id(message) });
        let lost = || Broken::Lost { queue: 1, message: id(2) };
        assert_eq!(broken_by([sent(1), purged, confirmed(1)]), []);
        assert_eq!(broken_by([sent(1), purged, sent(2), confirmed(1), confirmed(2)]), [lost()]);
        let order = |promised| Event::Order { promised };
        assert_eq!(broken_by([order(false), sent(1), purged, sent(2), order(true), confirmed(2)]), []);
        assert_eq!(broken_by([order(false), purged, order(true), sent(2), confirmed(2)]), [lost()]);
    }

    #[test]
    fn what_was_never_sent_must_not_be_delivered() {
        assert_eq!(broken_by([delivered(1, 1)]), [Broken::NeverSent { queue: 1, message: id(1) }]);
    }

    #[test]
    fn first_deliveries_keep_the_order_of_their_producer() {
        let events = [sent(1), sent(2), delivered(2, 1), delivered(1, 1)];
        assert_eq!(broken_by(events), [Broken::OutOfOrder { queue: 1, message: id(1), after: id(2) }]);
        let again = Event::Delivered { queue: 1, message: id(1), consumer: 1, redelivered: true };
        assert_eq!(broken_by([sent(1), sent(2), delivered(2, 1), again]), []);
        let lost = |promised| Event::Order { promised };
        assert_eq!(broken_by([lost(false), sent(1), sent(2), delivered(2, 1), lost(true), delivered(1, 1)]), []);
    }

    #[test]
    fn a_log_is_read_without_gaps_and_is_the_same_for_all() {
        let read = |message, offset, reader| Event::Read { queue: 1, message: id(message), offset, reader };
        let reads = |reader, from| Event::Reads { reader, from };
        let both = [sent(1), sent(2), reads(1, 0), read(1, 0, 1), read(2, 1, 1), reads(2, 1), read(2, 1, 2)];
        assert_eq!(broken_by(both), []);
        let skipped = Broken::Skipped { queue: 1, message: id(2), expected: 0, offset: 1 };
        assert_eq!(broken_by([sent(1), sent(2), reads(1, 0), read(2, 1, 1)]), [skipped]);
        assert_eq!(broken_by([sent(2), Event::Purged { queue: 1 }, reads(1, 0), read(2, 1, 1)]), []);
        let replaced = Broken::Replaced { queue: 1, message: id(2), before: id(1) };
        assert_eq!(broken_by([sent(1), sent(2), read(1, 0, 1), read(2, 0, 2)]), [replaced]);
    }

    #[test]
    fn what_is_settled_must_not_come_again() {
        let settled = Event::Settled { queue: 1, message: id(1) };
        let let_go = Event::LetGo { queue: 1, message: id(1), consumer: 1 };
        let events = [sent(1), delivered(1, 1), let_go, settled, delivered(1, 2)];
        assert_eq!(broken_by(events), [Broken::DeliveredAfterSettled { queue: 1, message: id(1), consumer: 2 }]);
    }

    #[test]
    fn what_is_held_comes_to_nobody_else_while_its_holder_is_within_reach() {
        let events = [sent(1), delivered(1, 1), delivered(1, 2)];
        let held = Broken::DeliveredWhileHeld { queue: 1, message: id(1), holder: 1, consumer: 2 };
        assert_eq!(broken_by(events), [held]);
        let lost = Event::Reach { consumer: 1, within: false };
        assert_eq!(broken_by([sent(1), delivered(1, 1), lost, delivered(1, 2)]), []);
        assert_eq!(broken_by([sent(1), delivered(1, 1), Event::Gone { consumer: 1 }, delivered(1, 2)]), []);
    }
}
