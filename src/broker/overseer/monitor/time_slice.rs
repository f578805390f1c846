//! Shares a thread between a long walk and the clients that the thread serves.

use std::time::Duration;

use tokio::{task::yield_now, time::Instant};

/// How long a walk may keep its thread. It does not yield at each step, because a turn takes long on a busy broker.
const LENGTH: Duration = Duration::from_millis(1);

/// When a walk last got its turn.
pub(crate) struct TimeSlice(Instant);

impl TimeSlice {
    pub(crate) fn begin() -> Self {
        Self(Instant::now())
    }

    pub(crate) async fn yield_if_over(&mut self) {
        if self.0.elapsed() >= LENGTH {
            yield_now().await;
            *self = Self::begin();
        }
    }
}
