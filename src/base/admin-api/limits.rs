//! Limits on the time and memory that a node can cost a caller that talks to many clusters and cannot know what runs
//! there.

use std::{cell::Cell, time::Duration};

use tokio::time::Instant;

use crate::routes;

tokio::task_local! {
    /// How much longer the current work may wait for nodes.
    static LEFT: Cell<Duration>;
}

/// Runs `work` and lets its calls wait at most `patience` in total; concurrent calls count once. After that, every call
/// times out at once. `work` itself is not cancelled, and its other waits do not count.
pub fn with_patience<F: Future>(patience: Duration, work: F) -> impl Future<Output = F::Output> {
    LEFT.scope(Cell::new(patience), work)
}

/// Times a call. When dropped, it subtracts the elapsed time from the time budget of the current work.
pub(crate) struct Waiting {
    began: Instant,
    left: Duration,
}

impl Waiting {
    pub(crate) fn begin() -> Self {
        Self { began: Instant::now(), left: LEFT.try_with(Cell::get).unwrap_or(Duration::MAX) }
    }

    /// Returns how long the call may take.
    pub(crate) fn longest(&self) -> Duration {
        self.left
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let after = self.left.saturating_sub(self.began.elapsed());
        // Most callers have no such limit.
        let _ = LEFT.try_with(|left| left.set(left.get().min(after)));
    }
}

/// Returns the size limit of a response, in bytes.
pub(crate) fn most_bytes(route: &str, is_wary: bool) -> usize {
    match route {
        _ if !is_wary => 64 << 20,
        // This route is called on all nodes of a cluster concurrently.
        routes::NODE => 256 << 10,
        // Enough for the largest topic or user that Kubernetes can store.
        _ => 4 << 20,
    }
}

/// Returns the memory limit, in bytes, for all pages of a user list. 32 MiB hold about 50,000 users.
pub(crate) fn most_of_users(is_wary: bool) -> usize {
    if is_wary { 32 << 20 } else { 256 << 20 }
}
