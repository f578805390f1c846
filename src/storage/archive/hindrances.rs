//! Fault injection for a simulated destination.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use tokio::time::sleep;

/// The faults of an in-memory destination; initially none.
#[derive(Debug, Default)]
pub struct Hindrances {
    away: AtomicBool,
    /// Milliseconds that it takes to write a part of a base.
    base_part: AtomicU64,
}

impl Hindrances {
    /// Sets whether the destination is unreachable.
    pub fn set_away(&self, away: bool) {
        self.away.store(away, Ordering::Relaxed);
    }

    /// Sets how long writing a base part takes, to simulate large bases.
    pub fn set_base_part(&self, takes: Duration) {
        self.base_part.store(u64::try_from(takes.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub(crate) fn is_away(&self) -> bool {
        self.away.load(Ordering::Relaxed)
    }

    /// Sleeps for the simulated time to write the object `name`.
    pub(crate) async fn hold_up(&self, name: &str) {
        let millis = self.base_part.load(Ordering::Relaxed);
        if millis > 0 && name.contains("/base/") {
            sleep(Duration::from_millis(millis)).await;
        }
    }
}
