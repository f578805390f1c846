//! Snapshots that are on their way to other replicas, which go on with the entries behind them.
//!
//! Openraft purges no entry that it is about to send, but it does not count those behind a snapshot among them until that has
//! arrived. Were they gone by then, the replica would need the next snapshot, and so on for as long as much is written.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// How long a snapshot counts after it has arrived: until openraft has heard of that, and keeps the entries by itself.
const AFTER_ARRIVAL: Duration = Duration::from_secs(2);

/// A state is sent in vain for so many times its bytes before a later one is made, so that this costs less than the attempts do.
const TIMES_IN_VAIN: u64 = 4;

/// A group's snapshots that are on their way. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct Outgoing(Arc<Mutex<Snapshots>>);

/// Each by the index of its last entry.
#[derive(Default)]
struct Snapshots {
    under_way: Vec<u64>,
    /// With the time until which they count.
    arrived: Vec<(u64, Instant)>,
    /// Bytes of states that were sent and did not come to their end, since a snapshot was last asked for.
    in_vain: u64,
}

impl Outgoing {
    /// A snapshot up to this entry is on its way, until what this gives is dropped.
    pub(crate) fn begin(&self, last: u64) -> Sending<'_> {
        self.snapshots().under_way.push(last);
        Sending { outgoing: self, last }
    }

    /// The last entry of the earliest one. Not of one behind which entries are `purged` already: to keep the rest is of no use.
    pub(crate) fn earliest(&self, purged: u64, now: Instant) -> Option<u64> {
        let snapshots = self.snapshots();
        let arrived = snapshots.arrived.iter().filter(|(_, until)| now < *until).map(|(last, _)| *last);
        snapshots.under_way.iter().copied().chain(arrived).filter(|last| *last >= purged).min()
    }

    /// An attempt has failed after so many bytes of its state.
    pub(crate) fn failed_after(&self, bytes: u64) {
        let mut snapshots = self.snapshots();
        snapshots.in_vain = snapshots.in_vain.saturating_add(bytes);
    }

    /// Whether a snapshot of so many bytes was sent in vain for long enough. A later one may be smaller, and fit.
    pub(crate) fn wants_later_than(&self, bytes: u64) -> bool {
        self.snapshots().in_vain > bytes.saturating_mul(TIMES_IN_VAIN)
    }

    /// A later snapshot is asked for.
    pub(crate) fn count_anew(&self) {
        self.snapshots().in_vain = 0;
    }

    fn snapshots(&self) -> MutexGuard<'_, Snapshots> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One attempt to send a snapshot. One that fails keeps nothing: the next is made with the newest snapshot.
pub(crate) struct Sending<'a> {
    outgoing: &'a Outgoing,
    last: u64,
}

impl Sending<'_> {
    /// The other replica has given its last answer.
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
