//! What a simulation has go wrong at a destination.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use tokio::time::sleep;

/// What is wrong with a destination in memory; nothing at first.
#[derive(Debug, Default)]
pub struct Hindrances {
    away: AtomicBool,
    /// Milliseconds that it takes to write a part of a base.
    base_part: AtomicU64,
}

impl Hindrances {
    /// Whether it is out of reach, from now on.
    pub fn set_away(&self, away: bool) {
        self.away.store(away, Ordering::Relaxed);
    }

    /// How long it takes to write a part of a base, from now on: as if bases were large.
    pub fn set_base_part(&self, takes: Duration) {
        self.base_part.store(u64::try_from(takes.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub(crate) fn is_away(&self) -> bool {
        self.away.load(Ordering::Relaxed)
    }

    /// Waits for as long as it takes to write an object of this name.
    pub(crate) async fn hold_up(&self, name: &str) {
        let millis = self.base_part.load(Ordering::Relaxed);
        if millis > 0 && name.contains("/base/") {
            sleep(Duration::from_millis(millis)).await;
        }
    }
}
