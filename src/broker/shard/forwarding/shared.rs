//! The limits that all shards of a node share as they forward.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError, atomic::AtomicU32},
    time::Duration,
};

use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};

/// Batches whose messages are in memory at a time. Each takes about 4 MiB, or twice its one larger message.
const BATCHES: usize = 3;
/// Calls that wait for dead letters at a time. Further ones are answered at once.
const WAITING_CALLS: usize = 64;
/// The time between two batches while a disk is short of space.
const PACE: Duration = Duration::from_millis(250);
/// The time between two warnings of one kind.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// The kinds of warnings about outbound messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Warning {
    Unroutable,
    NotTaken,
    Unreadable,
}

/// What the shards of a node share as they forward.
pub(crate) struct Forwarding {
    /// A permit is held from reading a batch until it is in an outbox, and never while another node is waited for.
    pub(super) batches: Semaphore,
    pub(super) waiting_calls: Semaphore,
    /// Chooses the partitions of messages without a routing key.
    pub(super) turn: AtomicU32,
    pacing: tokio::sync::Mutex<()>,
    warned: Mutex<BTreeMap<Warning, Instant>>,
}

impl Forwarding {
    pub(crate) fn new() -> Self {
        let (turn, pacing, warned) = Default::default();
        Self { batches: Semaphore::new(BATCHES), waiting_calls: Semaphore::new(WAITING_CALLS), turn, pacing, warned }
    }

    /// Waits for the turn of one batch while a disk is short of space.
    pub(super) async fn pace(&self) {
        let _turn = self.pacing.lock().await;
        sleep(PACE).await;
    }

    /// Returns whether a warning is to be logged now.
    pub(super) fn may_warn(&self, warning: Warning) -> bool {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = warned.get(&warning).is_none_or(|last| last.elapsed() >= WARN_EVERY);
        if is_due {
            warned.insert(warning, Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_kind_of_warning_is_logged_once_in_a_while() {
        let shared = Forwarding::new();
        let warnings = [Warning::Unroutable, Warning::Unroutable, Warning::NotTaken];
        for _ in 0..2 {
            assert_eq!(warnings.map(|warning| shared.may_warn(warning)), [true, false, true]);
            tokio::time::advance(WARN_EVERY).await;
        }
    }
}
