//! A queue's consumers: who is attached, who has room, and whose turn it is.

use std::cmp::Reverse;

use super::Dispatcher;
use crate::{ConsumerKey, InFlight, Unsettled, Window};

/// A consumer rests (gets no deliveries) once its consecutive requeues exceed its peak of unsettled messages by this
/// many.
const SPARE_RETURNS: u32 = 16;
/// New consumers start out resting once this many have attached in a row, each after a requeue and with nothing
/// settled.
const SPARE_TRIES: u32 = 100;

/// A consumer, and how much more it may get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// Identifies the consumer.
    pub key: ConsumerKey,
    /// The maximum number of unsettled messages; `None` for no limit.
    pub prefetch: Option<u16>,
    /// The limit on its deliveries in flight.
    pub window: Window,
    /// A higher one is served first.
    pub priority: i32,
    /// Whether it must be the queue's only consumer.
    pub exclusive: bool,
}

#[derive(Debug)]
pub(super) struct Attached {
    pub(super) consumer: Consumer,
    /// The attach order: a lower value means earlier.
    pub(super) since: u64,
    /// Its number of unsettled messages, as in `holdings`.
    held: u32,
    /// The peak of `held` since it last settled a message. The prefetch is no substitute: the consumer may have none,
    /// or be paused.
    most_held: u32,
    /// Its counted requeues since it last settled a message.
    returns: u32,
    /// It gets no deliveries until it is woken.
    is_resting: bool,
    pub(super) under_way: InFlight,
    /// The round-robin order: a consumer with a lower value was served longer ago, or has waited longer.
    pub(super) turn: u64,
}

impl Attached {
    /// Returns its sort key among the consumers that have room.
    fn place(&self) -> (Reverse<i32>, u64) {
        (Reverse(self.consumer.priority), self.turn)
    }

    pub(super) fn has_room(&self) -> bool {
        !self.is_resting && self.has_credit() && !self.is_full()
    }

    fn has_credit(&self) -> bool {
        self.under_way.leaves_room_in(self.consumer.window)
    }

    fn is_full(&self) -> bool {
        self.consumer.prefetch.is_some_and(|prefetch| self.held >= u32::from(prefetch))
    }
}

impl Dispatcher {
    /// Attaches a consumer, or updates an attached one. `under_way` holds the deliveries already in flight to it.
    ///
    /// Returns `false` if the consumer is exclusive and not alone, or if another consumer is exclusive.
    pub fn attach(&mut self, consumer: Consumer, under_way: InFlight) -> bool {
        let key = consumer.key;
        // An exclusive consumer is always alone, so checking one other consumer is enough.
        let other = self.consumers.values().find(|other| other.consumer.key != key);
        if other.is_some_and(|other| other.consumer.exclusive || consumer.exclusive) {
            return false;
        }
        let since = self.consumers.get(&key).map_or(self.turn, |attached| attached.since);
        self.detach(key);
        self.turn += 1;
        let (held, turn) = (self.holdings.count(key), self.turn);
        let is_resting = held == 0 && self.begins_at_rest();
        if is_resting {
            self.resting.insert(key);
        }
        let attached = Attached { consumer, since, held, most_held: held, returns: 0, is_resting, under_way, turn };
        if attached.has_room() {
            self.with_room.insert(attached.place(), key);
        }
        self.consumers.insert(key, attached);
        true
    }

    /// Counts a new consumer, and returns whether it must rest first. A crashing worker is a new consumer each time, so
    /// only its queue can detect that it requeues everything.
    fn begins_at_rest(&mut self) -> bool {
        if self.tries >= SPARE_TRIES {
            return self.has_come_back;
        }
        self.tries += u32::from(std::mem::take(&mut self.has_come_back));
        false
    }

    /// Detaches a consumer; its messages stay unsettled. Returns whether it was attached.
    pub fn detach(&mut self, key: ConsumerKey) -> bool {
        let Some(attached) = self.consumers.remove(&key) else { return false };
        self.with_room.remove(&attached.place());
        self.resting.remove(&key);
        true
    }

    /// Grants credit for `deliveries` messages that were passed on to the client. As many more may be sent.
    pub fn grant(&mut self, key: ConsumerKey, deliveries: u32) {
        self.change(key, |found| {
            found.under_way.passed_on(deliveries);
        });
    }

    /// Sets a consumer's prefetch; `None` for no limit.
    pub fn limit(&mut self, key: ConsumerKey, prefetch: Option<u16>) {
        self.change(key, |found| found.consumer.prefetch = prefetch);
    }

    /// Counts a requeue against the message's holder. Call this before [`Dispatcher::returned`]. A consumer that
    /// requeues all it gets ends up resting, until any message of the queue is settled or it is woken. Other consumers
    /// can get the message as usual.
    pub fn count_return(&mut self, holding: Unsettled, node: u64) {
        let Some(key) = self.who_returns(holding, node) else { return };
        self.has_come_back = true;
        let Some(attached) = self.consumers.get_mut(&key) else { return };
        attached.returns = attached.returns.saturating_add(1);
        if attached.returns >= attached.most_held.saturating_add(SPARE_RETURNS) {
            self.change(key, |found| found.is_resting = true);
            self.resting.insert(key);
        }
    }

    /// Wakes the resting consumers, until their next requeue is counted. Returns whether any was resting.
    ///
    /// All of them get their full capacity back: the messages that they cannot process are delivered first, and could
    /// fill any smaller capacity.
    pub fn wake(&mut self) -> bool {
        self.has_come_back = false;
        let resting = std::mem::take(&mut self.resting);
        for key in &resting {
            self.change(*key, |found| found.is_resting = false);
        }
        !resting.is_empty()
    }

    /// Returns the number of attached consumers.
    #[must_use]
    pub fn consumers(&self) -> usize {
        self.consumers.len()
    }

    /// Whether there are consumers, and none of them may get a message now.
    #[must_use]
    pub fn is_saturated(&self) -> bool {
        !self.consumers.is_empty() && self.next_consumer().is_none()
    }

    /// Counts the consumers that hold all that their prefetch allows.
    #[must_use]
    pub fn consumers_full(&self) -> usize {
        self.consumers.values().filter(|attached| attached.is_full()).count()
    }

    /// Counts the consumers whose prefetch allows more, but that have no credit.
    #[must_use]
    pub fn consumers_without_credit(&self) -> usize {
        self.consumers.values().filter(|attached| !attached.is_full() && !attached.has_credit()).count()
    }

    /// Returns the keys of the attached consumers.
    pub fn keys(&self) -> impl Iterator<Item = ConsumerKey> {
        self.consumers.keys().copied()
    }

    /// Applies `change` to a consumer, if it is attached, and updates its position among the consumers that have room.
    pub(super) fn change(&mut self, key: ConsumerKey, change: impl FnOnce(&mut Attached)) {
        let Some(attached) = self.consumers.get_mut(&key) else { return };
        let before = attached.has_room().then(|| attached.place());
        change(attached);
        let now = attached.has_room().then(|| attached.place());
        if now == before {
            return;
        }
        if let Some(place) = before {
            self.with_room.remove(&place);
        }
        if let Some(place) = now {
            self.with_room.insert(place, key);
        }
    }

    pub(super) fn count_held(&mut self, key: ConsumerKey, has_settled: bool) {
        let held = self.holdings.count(key);
        self.change(key, |found| {
            found.held = held;
            if has_settled {
                (found.most_held, found.returns) = (0, 0);
            }
            found.most_held = found.most_held.max(held);
        });
    }
}
