//! Deliveries that are held back until their channel's limits allow sending them.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_core::ConsumerId;

/// Indexed by arrival order and by consumer. Thousands of consumers may be removed at once, and each removal touches
/// only its own deliveries.
#[derive(Debug)]
pub(crate) struct UnsettledDeliveries<D> {
    last: u64,
    by_turn: BTreeMap<u64, (ConsumerId, D)>,
    turns: BTreeSet<(ConsumerId, u64)>,
    /// Positions reserved for consumers whose held-back deliveries were requeued. Nothing is sent while any is
    /// reserved.
    places: BTreeMap<ConsumerId, u64>,
    /// The number of consecutive checks that found deliveries held back and none sent.
    looks: u32,
}

impl<D> Default for UnsettledDeliveries<D> {
    fn default() -> Self {
        Self { last: 0, by_turn: BTreeMap::new(), turns: BTreeSet::new(), places: BTreeMap::new(), looks: 0 }
    }
}

impl<D> UnsettledDeliveries<D> {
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

    /// Counts one stall check.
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

    /// Removes the deliveries of `consumer`, and reserves the position of the first for its next delivery.
    pub(crate) fn take_keeping_place(&mut self, consumer: ConsumerId) -> Vec<D> {
        let Some(turn) = self.first_turn(consumer) else { return Vec::new() };
        let own = self.take_of(consumer);
        self.places.insert(consumer, turn);
        own
    }

    pub(crate) fn give_up_place(&mut self, consumer: ConsumerId) {
        self.places.remove(&consumer);
    }

    /// Drops all reserved positions. Returns whether there were any.
    pub(crate) fn give_up_places(&mut self) -> bool {
        !std::mem::take(&mut self.places).is_empty()
    }

    /// Removes the deliveries of `consumer`, and drops its reserved position.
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
        let mut held = UnsettledDeliveries::default();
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
