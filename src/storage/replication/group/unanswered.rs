//! Limits the heartbeats, votes and pre-votes from other replicas that openraft has received but not answered.
//!
//! Openraft's answers wait for the disk or for a snapshot installation, and neither has a time limit. It keeps each
//! request until then, even if the sender has given up. So it gets only a limited number, and at that limit it counts
//! as *stuck*.

use std::{
    future::Future,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::{sync::watch, time::timeout};

use crate::task;

/// About 25 to 50 s of heartbeats. A disk that is merely slow never reaches this.
pub(super) const MOST: usize = 256;

/// The requests to one replica that openraft has not answered.
pub(super) struct Unanswered {
    /// Their number. Notifies only when openraft becomes stuck or stops being stuck.
    count: watch::Sender<usize>,
    /// The highest leader term seen so far.
    term: AtomicU64,
}

/// A request counts until this is dropped.
struct Counted(watch::Sender<usize>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.send_if_modified(|count| {
            *count -= 1;
            *count + 1 == MOST
        });
    }
}

/// Moves an abandoned request to its own task, so that it counts for as long as openraft holds it.
struct InFlight<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> Drop for InFlight<T> {
    fn drop(&mut self) {
        if let Some(rest) = self.0.take() {
            task::spawn(rest);
        }
    }
}

/// Gives up on `answer` after `limit`, which must be at least the sender's timeout. While it waits, the request counts
/// against the link's limit on concurrent requests, which all groups share.
pub(super) async fn within<T>(limit: Duration, answer: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(limit, answer).await.unwrap_or_else(|_| Err("this replica waits for its disk".to_owned()))
}

impl Unanswered {
    pub(super) fn new() -> Self {
        Self { count: watch::Sender::new(0), term: AtomicU64::new(0) }
    }

    /// Subscribes to the count. Notifies when it reaches [`MOST`] or falls below it.
    pub(super) fn watch(&self) -> watch::Receiver<usize> {
        self.count.subscribe()
    }

    /// Runs `request` once openraft is not stuck, and returns its response. Finishes [`within`] `limit`.
    ///
    /// `leads_in` is the sender's term, if it is a leader. A leader's first request is never held back: it discards the
    /// previous leader's partial snapshot, which may free the space that openraft waits for.
    pub(super) async fn ask<T: Send + 'static>(
        &self,
        leads_in: Option<u64>,
        limit: Duration,
        request: impl Future<Output = Result<T, String>> + Send + 'static,
    ) -> Result<T, String> {
        let is_news = leads_in.is_some_and(|term| self.term.fetch_max(term, Ordering::Relaxed) < term);
        let answered = async move {
            let counted = self.count_one(is_news).await;
            let answering: BoxFuture<'static, Result<T, String>> = Box::pin(async move {
                let answer = request.await;
                drop(counted);
                answer
            });
            let mut under_way = InFlight(None);
            let answer = under_way.0.insert(answering).await;
            under_way.0 = None;
            answer
        };
        within(limit, answered).await
    }

    async fn count_one(&self, even_if_stuck: bool) -> Counted {
        loop {
            let mut has_room = false;
            self.count.send_if_modified(|count| {
                has_room = even_if_stuck || *count < MOST;
                *count += usize::from(has_room);
                has_room && *count == MOST
            });
            if has_room {
                return Counted(self.count.clone());
            }
            let mut count = self.watch();
            // This fails only without a sender, and `self` holds one.
            let _ = count.wait_for(|count| *count < MOST).await;
        }
    }
}
