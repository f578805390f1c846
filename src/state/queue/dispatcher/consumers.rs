//! A queue's consumers: who is attached, who has room, and whose turn it is.

use std::cmp::Reverse;

use super::Dispatcher;
use crate::{ConsumerKey, InFlight, Unsettled, Window};

/// Returns on end, beyond the most that it has held at a time, at which a consumer rests.
const SPARE_RETURNS: u32 = 16;
/// Consumers that begin one after the other, each behind a return and with nothing settled, before further ones begin at rest.
const SPARE_TRIES: u32 = 100;

/// A consumer, and how much more it may get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// Who it is.
    pub key: ConsumerKey,
    /// The most that it may hold; no limit where there is none.
    pub prefetch: Option<u16>,
    /// What may be under way to it.
    pub window: Window,
    /// A higher one is served first.
    pub priority: i32,
    /// No other may be there.
    pub exclusive: bool,
}

#[derive(Debug)]
pub(super) struct Attached {
    pub(super) consumer: Consumer,
    /// Who has a lower one was attached earlier.
    pub(super) since: u64,
    /// As many messages as the holdings have for it.
    held: u32,
    /// The most that it has held since it settled something. Its prefetch does not tell: it may have none, or be paused.
    most_held: u32,
    /// Its returns that were counted since then.
    returns: u32,
    /// It is handed nothing until it is woken.
    is_resting: bool,
    pub(super) under_way: InFlight,
    /// Who has a lower one was served longer ago, or waits for longer.
    pub(super) turn: u64,
}

impl Attached {
    /// Its place among those that have room.
    fn place(&self) -> (Reverse<i32>, u64) {
        (Reverse(self.consumer.priority), self.turn)
    }

    pub(super) fn has_room(&self) -> bool {
        !self.is_resting
            && self.under_way.leaves_room_in(self.consumer.window)
            && self.consumer.prefetch.is_none_or(|prefetch| self.held < u32::from(prefetch))
    }
}

impl Dispatcher {
    /// Attaches a consumer, or changes one that is attached. So much is under way to it already.
    ///
    /// # Errors
    ///
    /// `false` inside: it wants the queue for itself and is not alone, or another one has it so.
    pub fn attach(&mut self, consumer: Consumer, under_way: InFlight) -> bool {
        let key = consumer.key;
        // Whoever has it so is alone: one other tells of all.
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

    /// Counts a consumer that begins; gives whether it is to rest first. A worker that crashes is a new consumer each time, and
    /// only its queue can tell that it gives all back.
    fn begins_at_rest(&mut self) -> bool {
        if self.tries >= SPARE_TRIES {
            return self.has_come_back;
        }
        self.tries += u32::from(std::mem::take(&mut self.has_come_back));
        false
    }

    /// Detaches a consumer; what it holds stays held. Returns whether it was there.
    pub fn detach(&mut self, key: ConsumerKey) -> bool {
        let Some(attached) = self.consumers.remove(&key) else { return false };
        self.with_room.remove(&attached.place());
        self.resting.remove(&key);
        true
    }

    /// So many deliveries were passed on: as many more may be put under way.
    pub fn grant(&mut self, key: ConsumerKey, deliveries: u32) {
        self.change(key, |found| {
            found.under_way.passed_on(deliveries);
        });
    }

    /// A consumer may hold so many from now on; no limit where there is none.
    pub fn limit(&mut self, key: ConsumerKey, prefetch: Option<u16>) {
        self.change(key, |found| found.consumer.prefetch = prefetch);
    }

    /// Counts a return against who holds the message, before [`Dispatcher::returned`]. A consumer that gives back all it gets
    /// comes to rest by that, until any message of the queue is settled or it is woken. The message is ready for others as ever.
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

    /// Consumers that rest have room again, until their next return is counted. Returns whether any rested.
    ///
    /// It is all the room of all of them: what they cannot take is handed out first, and may fill any less.
    pub fn wake(&mut self) -> bool {
        self.has_come_back = false;
        let resting = std::mem::take(&mut self.resting);
        for key in &resting {
            self.change(*key, |found| found.is_resting = false);
        }
        !resting.is_empty()
    }

    /// Consumers that are attached.
    #[must_use]
    pub fn consumers(&self) -> usize {
        self.consumers.len()
    }

    /// Who is attached.
    pub fn keys(&self) -> impl Iterator<Item = ConsumerKey> {
        self.consumers.keys().copied()
    }

    /// Changes a consumer, where it is attached, and with it whether it has room and when it is its turn.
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
