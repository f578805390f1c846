//! A queue's consumers: who is attached, who has room, and whose turn it is.

use std::cmp::Reverse;

use super::Handout;
use crate::{ConsumerKey, UnderWay, Window};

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
    consumer: Consumer,
    /// As many messages as the holdings have for it.
    held: u32,
    pub(super) under_way: UnderWay,
    /// Who has a lower one was served longer ago, or waits for longer.
    pub(super) turn: u64,
}

impl Attached {
    /// Its place among those that have room.
    fn place(&self) -> (Reverse<i32>, u64) {
        (Reverse(self.consumer.priority), self.turn)
    }

    fn has_room(&self) -> bool {
        self.under_way.leaves_room_in(self.consumer.window)
            && self.consumer.prefetch.is_none_or(|prefetch| self.held < u32::from(prefetch))
    }
}

impl Handout {
    /// Attaches a consumer, or changes one that is attached. So much is under way to it already.
    ///
    /// # Errors
    ///
    /// `false` inside: it wants the queue for itself and is not alone, or another one has it so.
    pub fn attach(&mut self, consumer: Consumer, under_way: UnderWay) -> bool {
        let key = consumer.key;
        // Whoever has it so is alone: one other tells of all.
        let other = self.consumers.values().find(|other| other.consumer.key != key);
        if other.is_some_and(|other| other.consumer.exclusive || consumer.exclusive) {
            return false;
        }
        self.detach(key);
        self.turn += 1;
        let attached = Attached { held: self.holdings.count(key), consumer, under_way, turn: self.turn };
        if attached.has_room() {
            self.with_room.insert(attached.place(), key);
        }
        self.consumers.insert(key, attached);
        true
    }

    /// Detaches a consumer; what it holds stays held. Gives whether it was there.
    pub fn detach(&mut self, key: ConsumerKey) -> bool {
        let Some(attached) = self.consumers.remove(&key) else { return false };
        self.with_room.remove(&attached.place());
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

    pub(super) fn count_held(&mut self, key: ConsumerKey) {
        let held = self.holdings.count(key);
        self.change(key, |found| found.held = held);
    }
}
