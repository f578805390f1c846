//! Deliveries that wait for room on their channel.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_core::ConsumerId;

/// In the order in which they came, and by consumer: thousands of those may go at a time, and each costs only what is its own.
#[derive(Debug)]
pub(crate) struct Held<D> {
    last: u64,
    by_turn: BTreeMap<u64, (ConsumerId, D)>,
    turns: BTreeSet<(ConsumerId, u64)>,
    /// The turns that are kept for consumers that gave back what they had here. Nothing leaves while there are any.
    places: BTreeMap<ConsumerId, u64>,
    /// How often in a row it was looked, and something was here and nothing had left.
    looks: u32,
}

impl<D> Default for Held<D> {
    fn default() -> Self {
        Self { last: 0, by_turn: BTreeMap::new(), turns: BTreeSet::new(), places: BTreeMap::new(), looks: 0 }
    }
}

impl<D> Held<D> {
    pub(crate) fn len(&self) -> usize {
        self.by_turn.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_turn.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(ConsumerId, D)> {
        self.by_turn.values()
    }

    pub(crate) fn put(&mut self, consumer: ConsumerId, deliveries: Vec<D>) {
        for delivery in deliveries {
            self.last += 1;
            let turn = self.places.remove(&consumer).unwrap_or(self.last);
            self.by_turn.insert(turn, (consumer, delivery));
            self.turns.insert((consumer, turn));
        }
    }

    pub(crate) fn pop_front(&mut self) -> Option<(ConsumerId, D)> {
        if !self.places.is_empty() {
            return None;
        }
        let (turn, (consumer, delivery)) = self.by_turn.pop_first()?;
        self.looks = 0;
        self.turns.remove(&(consumer, turn));
        Some((consumer, delivery))
    }

    /// Counts a look.
    pub(crate) fn look(&mut self) {
        self.looks = if self.is_empty() { 0 } else { self.looks.saturating_add(1) };
    }

    pub(crate) fn looks(&self) -> u32 {
        self.looks
    }

    fn first_turn(&self, consumer: ConsumerId) -> Option<u64> {
        self.turns.range((consumer, 0)..=(consumer, u64::MAX)).next().map(|(_, turn)| *turn)
    }

    pub(crate) fn first_of(&self, consumer: ConsumerId) -> Option<&D> {
        self.by_turn.get(&self.first_turn(consumer)?).map(|(_, delivery)| delivery)
    }

    /// Takes out those of one consumer. The next one that comes for it has the turn of the first.
    pub(crate) fn take_keeping_place(&mut self, consumer: ConsumerId) -> Vec<D> {
        let Some(turn) = self.first_turn(consumer) else { return Vec::new() };
        let own = self.take_of(consumer);
        self.places.insert(consumer, turn);
        own
    }

    pub(crate) fn give_up_place(&mut self, consumer: ConsumerId) {
        self.places.remove(&consumer);
    }

    /// Keeps no turn for anybody; gives whether one was kept.
    pub(crate) fn give_up_places(&mut self) -> bool {
        !std::mem::take(&mut self.places).is_empty()
    }

    /// Takes out those of one consumer, and keeps no turn for it.
    pub(crate) fn take_of(&mut self, consumer: ConsumerId) -> Vec<D> {
        self.give_up_place(consumer);
        let mut own = Vec::new();
        while let Some(turn) = self.first_turn(consumer) {
            self.turns.remove(&(consumer, turn));
            own.extend(self.by_turn.remove(&turn).map(|(_, delivery)| delivery));
        }
        own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_of_many_consumers_takes_its_own_and_the_rest_stays_in_order() {
        let mut held = Held::default();
        for round in 0..3_u8 {
            (0..10_000).for_each(|consumer| held.put(ConsumerId(consumer), vec![round]));
        }
        for consumer in 2..10_000 {
            assert_eq!(held.take_of(ConsumerId(consumer)), [0, 1, 2]);
        }
        let rest: Vec<_> = std::iter::from_fn(|| held.pop_front()).map(|(of, round)| (of.0, round)).collect();
        assert_eq!(rest, [(0, 0), (1, 0), (0, 1), (1, 1), (0, 2), (1, 2)]);
        assert!(held.turns.is_empty());
    }
}
