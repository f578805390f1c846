//! Tracks the snapshots in flight to other replicas, which will need the entries that follow them.
//!
//! Openraft does not purge entries that it is about to send, but counts those after a snapshot only once the snapshot
//! has arrived. If they were purged by then, the replica would need another snapshot, and so on for as long as the
//! write load is high.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// How long a snapshot still counts after it has arrived, so that openraft can notice and retain the entries itself.
const AFTER_ARRIVAL: Duration = Duration::from_secs(2);

/// A new snapshot is taken after failed transfers have sent this many times its size, so that taking it costs less than
/// the attempts.
const TIMES_IN_VAIN: u64 = 4;

/// A group's snapshots in flight. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Outgoing(Arc<Mutex<Snapshots>>);

/// Snapshots, each identified by its last index.
#[derive(Default)]
struct Snapshots {
    under_way: Vec<u64>,
    /// Arrived snapshots, each with the time until which it counts.
    arrived: Vec<(u64, Instant)>,
    /// The state bytes sent in failed transfers since a snapshot was last requested.
    in_vain: u64,
}

impl Outgoing {
    /// Registers a snapshot up to index `last` as in flight, until the returned guard is dropped.
    pub(crate) fn begin(&self, last: u64) -> Sending<'_> {
        self.snapshots().under_way.push(last);
        Sending { outgoing: self, last }
    }

    /// Returns the last index of the earliest snapshot. Ignores snapshots before `purged`: some entries after them are
    /// gone, so retaining the rest is useless.
    pub(crate) fn earliest(&self, purged: u64, now: Instant) -> Option<u64> {
        let snapshots = self.snapshots();
        let arrived = snapshots.arrived.iter().filter(|(_, until)| now < *until).map(|(last, _)| *last);
        snapshots.under_way.iter().copied().chain(arrived).filter(|last| *last >= purged).min()
    }

    /// Records a transfer that failed after `bytes` bytes of its state.
    pub(crate) fn failed_after(&self, bytes: u64) {
        let mut snapshots = self.snapshots();
        snapshots.in_vain = snapshots.in_vain.saturating_add(bytes);
    }

    /// Returns whether transfers of a snapshot of size `bytes` have failed for long enough. A later one may be smaller,
    /// and fit.
    pub(crate) fn wants_later_than(&self, bytes: u64) -> bool {
        self.snapshots().in_vain > bytes.saturating_mul(TIMES_IN_VAIN)
    }

    /// Resets the count of failed bytes when a new snapshot is requested.
    pub(crate) fn count_anew(&self) {
        self.snapshots().in_vain = 0;
    }

    fn snapshots(&self) -> MutexGuard<'_, Snapshots> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One attempt to send a snapshot. A failed one retains no entries, because the next uses the newest snapshot.
pub(crate) struct Sending<'a> {
    outgoing: &'a Outgoing,
    last: u64,
}

impl Sending<'_> {
    /// Records that the other replica has sent its final response.
    pub(crate) fn arrived(self, now: Instant) {
        let mut snapshots = self.outgoing.snapshots();
        snapshots.arrived.retain(|(_, until)| now < *until);
        snapshots.arrived.push((self.last, now + AFTER_ARRIVAL));
    }
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        let mut snapshots = self.outgoing.snapshots();
        if let Some(at) = snapshots.under_way.iter().position(|last| *last == self.last) {
            snapshots.under_way.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_counts_until_it_fails_or_a_little_after_it_has_arrived() {
        let (outgoing, now) = (Outgoing::default(), Instant::now());
        let (fails, arrives) = (outgoing.begin(7), outgoing.begin(7));
        drop(fails);
        assert_eq!(outgoing.earliest(0, now), Some(7));
        arrives.arrived(now);
        assert_eq!(outgoing.earliest(0, now), Some(7));
        assert_eq!(outgoing.earliest(0, now + AFTER_ARRIVAL), None);
    }

    #[test]
    fn a_later_snapshot_is_wanted_only_once_the_attempts_have_cost_more() {
        let outgoing = Outgoing::default();
        outgoing.failed_after(100 * TIMES_IN_VAIN);
        assert!(!outgoing.wants_later_than(100));
        outgoing.failed_after(1);
        assert!(outgoing.wants_later_than(100));
        outgoing.count_anew();
        assert!(!outgoing.wants_later_than(0));
    }

    #[test]
    fn a_snapshot_that_the_log_follows_no_more_keeps_nothing() {
        let (outgoing, now) = (Outgoing::default(), Instant::now());
        let _both = (outgoing.begin(9), outgoing.begin(7));
        assert_eq!([7, 8, 10].map(|purged| outgoing.earliest(purged, now)), [Some(7), Some(9), None]);
    }
}
