//! Heartbeats, votes and pre-votes of other replicas that openraft has got, and has not answered.
//!
//! It answers behind the disk, or behind a state that is being installed, and neither has a limit. Until then it keeps each
//! request, also where nobody waits for the answer any more. So it is given only so many, and with that many it is *stuck*.

use std::{
    future::Future,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::{sync::watch, time::timeout};

use crate::task;

/// Heartbeats of some 25 to 50 s: a disk that is only slow never gets there.
pub(super) const MOST: usize = 256;

/// What openraft has not answered of one replica's requests.
pub(super) struct Unanswered {
    /// How many. Wakes only where it gets stuck, and where that ends.
    count: watch::Sender<usize>,
    /// The latest term of a leader that it was told of.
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

/// A request that is given up goes on in a task of its own: it counts for as long as openraft has it.
struct InFlight<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> Drop for InFlight<T> {
    fn drop(&mut self) {
        if let Some(rest) = self.0.take() {
            task::spawn(rest);
        }
    }
}

/// Gives up on an answer after `limit`, which is to be no less than the sender waits: meanwhile its request is one of those that a
/// link takes at a time, for all groups together.
pub(super) async fn within<T>(limit: Duration, answer: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(limit, answer).await.unwrap_or_else(|_| Err("this replica waits for its disk".to_owned()))
}

impl Unanswered {
    pub(super) fn new() -> Self {
        Self { count: watch::Sender::new(0), term: AtomicU64::new(0) }
    }

    /// How many there are, whenever that comes to [`MOST`] or falls below it.
    pub(super) fn watch(&self) -> watch::Receiver<usize> {
        self.count.subscribe()
    }

    /// Runs a request once openraft is not stuck, and gives its answer. Ends [`within`] `limit`.
    ///
    /// `leads_in` is the term of its sender, where that leads. The first word of a leader is never held back: what has come of the
    /// state of the one before goes by that, which may be the room that is waited for.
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
            // It fails only without a sender, and here is one.
            let _ = count.wait_for(|count| *count < MOST).await;
        }
    }
}
