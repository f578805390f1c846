//! Rate-limits work that has no other backpressure.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// The allowed burst: how far work may run ahead of its rate before callers wait.
const AHEAD: Duration = Duration::from_secs(1);

/// A rate limiter. It stores when all requested work would be finished at the allowed rate. Clones share the same
/// state.
#[derive(Debug, Clone, Default)]
pub struct Pace(Arc<Mutex<Option<Instant>>>);

impl Pace {
    /// Charges `work`, expressed as time, and returns how long the caller must wait. Zero work never waits.
    pub(crate) fn count(&self, work: Duration) -> Duration {
        if work.is_zero() {
            return Duration::ZERO;
        }
        let now = Instant::now();
        let mut through = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let until = through.unwrap_or(now).max(now) + work;
        *through = Some(until);
        until.saturating_duration_since(now + AHEAD)
    }
}
