//! Limits and counts the deliveries in flight to a consumer.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The limit on deliveries that are in flight to a consumer and not yet written to its client. The last message may
/// exceed the byte limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Window {
    /// The maximum number of deliveries.
    pub deliveries: u32,
    /// No further message is sent once this many bytes are in flight.
    pub bytes: u64,
}

/// The deliveries in flight to a consumer. The leader and the consumer's node keep the same count: the leader adds a
/// delivery and its size on sending, the node on receiving, and both remove deliveries in the order in which they were
/// sent.
#[derive(Debug, Default)]
pub struct InFlight {
    /// The size of each delivery in bytes, oldest first.
    deliveries: VecDeque<u64>,
    bytes: u64,
}

impl InFlight {
    /// Rebuilds the count from the totals in `all`, for a leader that did not send these deliveries. All bytes are
    /// attributed to the first delivery, so none remain after it.
    #[must_use]
    pub fn of(all: Window) -> Self {
        let mut under_way = Self::default();
        (0..all.deliveries).for_each(|number| under_way.put(if number == 0 { all.bytes } else { 0 }));
        under_way
    }

    /// Adds a delivery of size `bytes`.
    pub fn put(&mut self, bytes: u64) {
        self.deliveries.push_back(bytes);
        self.bytes += bytes;
    }

    /// Removes the oldest `deliveries`, which were written to the client. Returns their total bytes.
    pub fn passed_on(&mut self, deliveries: u32) -> u64 {
        let known = self.deliveries.len().min(deliveries as usize);
        let bytes = self.deliveries.drain(..known).sum();
        self.bytes -= bytes;
        bytes
    }

    /// Returns the totals.
    #[must_use]
    pub fn all(&self) -> Window {
        Window { deliveries: u32::try_from(self.deliveries.len()).unwrap_or(u32::MAX), bytes: self.bytes }
    }

    pub(crate) fn leaves_room_in(&self, window: Window) -> bool {
        self.deliveries.len() < window.deliveries as usize && self.bytes < window.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_another_leader_sent_leaves_no_bytes_behind_its_first_delivery() {
        let mut under_way = InFlight::of(Window { deliveries: 3, bytes: 500 });
        under_way.put(7);
        assert_eq!(under_way.all(), Window { deliveries: 4, bytes: 507 });
        assert_eq!(under_way.passed_on(1), 500);
        assert_eq!(under_way.passed_on(9), 7);
        assert_eq!(under_way.all(), Window::default());
        assert_eq!(InFlight::of(Window::default()).all(), Window::default());
    }
}
