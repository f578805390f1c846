//! What a node may cost who calls those of many clusters, and cannot know what runs there.

use std::{cell::Cell, time::Duration};

use tokio::time::Instant;

use crate::routes;

tokio::task_local! {
    /// How long the work that is under way may still wait for nodes.
    static LEFT: Cell<Duration>;
}

/// Does some work whose calls together wait no longer than this; calls at the same time count once. From then on each of them
/// times out at once. The work itself is not broken off, and what else it waits for does not count.
pub fn with_patience<F: Future>(patience: Duration, work: F) -> impl Future<Output = F::Output> {
    LEFT.scope(Cell::new(patience), work)
}

/// The time that a call takes, which is taken off the patience of its work when this is dropped.
pub(crate) struct Waiting {
    began: Instant,
    left: Duration,
}

impl Waiting {
    pub(crate) fn begin() -> Self {
        Self { began: Instant::now(), left: LEFT.try_with(Cell::get).unwrap_or(Duration::MAX) }
    }

    /// The longest that it may take.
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

/// The most bytes of an answer that are read.
pub(crate) fn most_bytes(route: &str, is_wary: bool) -> usize {
    match route {
        _ if !is_wary => 64 << 20,
        // All nodes of a cluster are asked this at once.
        routes::NODE => 256 << 10,
        // The largest topic that Kubernetes can hold fits, and the largest user does.
        _ => 4 << 20,
    }
}

/// The most bytes that all parts of a list of users may take in memory. 32 MiB are some fifty thousand users.
pub(crate) fn most_of_users(is_wary: bool) -> usize {
    if is_wary { 32 << 20 } else { 256 << 20 }
}
