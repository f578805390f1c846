//! How fast work may be asked for that nothing else waits for.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// So far work may be ahead of its pace before anybody waits.
const AHEAD: Duration = Duration::from_secs(1);

/// When all that was asked for would be through, at the pace that it may have. Its clones are the same pace.
#[derive(Debug, Clone, Default)]
pub struct Pace(Arc<Mutex<Option<Instant>>>);

impl Pace {
    /// Counts work that stands for so much time, and gives how long who asked for it is to wait. Who asks for none does not.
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
