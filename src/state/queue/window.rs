//! What may be under way to a consumer.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// What may be under way to a consumer, and not passed on to its client, at a time. One message more may be, where the
/// bytes are reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Window {
    /// The most deliveries.
    pub deliveries: u32,
    /// Bytes of messages at which no other follows.
    pub bytes: u64,
}

/// What is under way to a consumer. Its leader and its node each count it, and count the same: a delivery is put here when
/// it is sent and when it comes, with the bytes that it has, and both take the first ones off in the order in which they
/// were sent.
#[derive(Debug, Default)]
pub struct InFlight {
    /// Bytes of each delivery, the first first.
    deliveries: VecDeque<u64>,
    bytes: u64,
}

impl InFlight {
    /// As much as another one has: what a leader goes on from that did not send it. All bytes count as those of the first
    /// delivery, so that none of them are left behind it.
    #[must_use]
    pub fn of(all: Window) -> Self {
        let mut under_way = Self::default();
        (0..all.deliveries).for_each(|number| under_way.put(if number == 0 { all.bytes } else { 0 }));
        under_way
    }

    /// A delivery of so many bytes follows.
    pub fn put(&mut self, bytes: u64) {
        self.deliveries.push_back(bytes);
        self.bytes += bytes;
    }

    /// The first so many were passed on to the client; gives their bytes.
    pub fn passed_on(&mut self, deliveries: u32) -> u64 {
        let known = self.deliveries.len().min(deliveries as usize);
        let bytes = self.deliveries.drain(..known).sum();
        self.bytes -= bytes;
        bytes
    }

    /// All of it.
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
