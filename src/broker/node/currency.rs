//! How this node's copy of the catalogue catches up with the cluster's.
//!
//! Each node answers from its own copy, which may be behind: after a restart, while the node is cut off, or for the moment
//! that a change takes to come here. What the copy has not is therefore not "not there": whoever would say so catches up
//! first. Everybody who wants to at a time is served by one question to the catalogue's leader.

use std::{
    sync::{
        Mutex, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ferrymq_core::Refusal;
use tokio::time::{Instant, interval, sleep, timeout, timeout_at};

use super::{
    Inner, PATIENCE,
    inner::OpenCatalogue,
    requests::{ATTEMPT, PAUSE},
};
use crate::{
    link::{Call, Reply, decode, encode},
    refusal::unavailable,
};

/// How often a node that nobody asks anything catches up.
const OFTEN: Duration = Duration::from_secs(1);
/// A node that did not catch up for so long is cut off from the majority.
const CUT_OFF_AFTER: Duration = Duration::from_secs(5);
/// What a node knew of users when it caught up last counts for so long: docs/decisions/0021-users-at-a-broker-that-is-cut-off.md.
const USERS_COUNT_FOR: Duration = Duration::from_secs(15 * 60);
/// A client that logs in waits so long for the majority. RabbitMQ's client for Java waits five seconds for an answer to its
/// password, half of the time of its handshake.
const LOGINS_WAIT_FOR: Duration = Duration::from_secs(4);

/// Times that this node has caught up.
#[derive(Default)]
pub(super) struct Currency {
    /// How many times it began to.
    begun: AtomicU64,
    /// The last time that it did, by that count; held while it does.
    done: tokio::sync::Mutex<u64>,
    at: Mutex<Option<Instant>>,
    /// When it did for the first time.
    first: OnceLock<Instant>,
}

impl Currency {
    fn at(&self) -> Option<Instant> {
        *self.at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// It knows who may be let in.
    fn knows_users(&self) -> bool {
        self.at().is_some_and(|at| at.elapsed() < USERS_COUNT_FOR)
    }

    /// It speaks with the majority of its cluster.
    pub(super) fn is_current(&self) -> bool {
        self.at().is_some_and(|at| at.elapsed() < CUT_OFF_AFTER)
    }

    /// How long ago it found that majority after its start; no time where it has not yet.
    pub(super) fn since_first(&self) -> Duration {
        self.first.get().map_or(Duration::ZERO, Instant::elapsed)
    }
}

fn cut_off() -> Refusal {
    unavailable(
        "this broker does not reach a majority of its cluster's brokers, and may not know what there is; wait until \
         enough of them run, or connect to another broker",
    )
}

impl Inner {
    /// Waits until this node knows who may be let in: what it knows when it starts, or when it was cut off for long, may be old.
    ///
    /// # Errors
    ///
    /// As [`Inner::catch_up`], but after [`LOGINS_WAIT_FOR`]: while the client is there to be told.
    pub(super) async fn know_users(&self) -> Result<(), Refusal> {
        if self.catalogue.get().is_some_and(|open| open.currency.knows_users()) {
            return Ok(());
        }
        timeout(LOGINS_WAIT_FOR, self.catch_up()).await.map_err(|_| cut_off())?
    }

    /// As [`Inner::catch_up`], but a node that is cut off, or has not caught up since it started, says so at once: for those who
    /// ask one node after the other, and wait for none as long as that takes to fail.
    ///
    /// # Errors
    ///
    /// As [`Inner::catch_up`].
    pub(super) async fn catch_up_unless_cut_off(&self) -> Result<(), Refusal> {
        if !self.catalogue.get().is_some_and(|open| open.currency.is_current()) {
            return Err(cut_off());
        }
        self.catch_up().await
    }

    /// Waits until this node knows all changes of the catalogue that were answered before this call.
    ///
    /// # Errors
    ///
    /// [`Refusal::Unavailable`]: there is no majority, or this node does not reach it.
    pub(crate) async fn catch_up(&self) -> Result<(), Refusal> {
        let Some(OpenCatalogue { currency, .. }) = self.catalogue.get() else { return Err(cut_off()) };
        let until = Instant::now() + PATIENCE;
        let before = currency.begun.load(Ordering::SeqCst);
        let mut done = timeout_at(until, currency.done.lock()).await.map_err(|_| cut_off())?;
        // Somebody began after this call, and has done it for all.
        while *done <= before {
            let turn = currency.begun.fetch_add(1, Ordering::SeqCst) + 1;
            if matches!(timeout(ATTEMPT, self.follow_leader()).await, Ok(true)) {
                *done = turn;
                currency.first.get_or_init(Instant::now);
                *currency.at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
            } else if Instant::now() >= until {
                return Err(cut_off());
            } else {
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    /// Asks the catalogue's leader how far it is, and goes as far; gives whether that was done.
    async fn follow_leader(&self) -> bool {
        let Some(open) = self.catalogue.get() else { return false };
        let Some(leader) = open.group.leadership().borrow().leader else { return false };
        let index = if leader == self.id() {
            open.group.committed_now().await.ok()
        } else {
            let Some(peer) = self.links.peer(leader) else { return false };
            let reply = peer.call(encode(&Call::CatalogueIndex), ATTEMPT).await;
            match reply.map(|reply| decode(&reply)) {
                Ok(Ok(Reply::Index(index))) => Some(index),
                _ => None,
            }
        };
        match index {
            Some(index) => self.wait_applied(index).await,
            None => false,
        }
    }

    /// Catches up again and again, so that it shows where this node is cut off.
    pub(super) async fn stay_current(&self) {
        let mut often = interval(OFTEN);
        while !self.is_stopping() {
            often.tick().await;
            if let Err(error) = self.catch_up().await {
                tracing::warn!(%error, "clients are sent to other brokers meanwhile");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_cut_off_lets_users_in_for_a_while_and_not_for_ever() {
        let currency = Currency::default();
        assert!(!currency.knows_users(), "it starts");
        *currency.at.lock().unwrap() = Some(Instant::now());
        advance(USERS_COUNT_FOR - OFTEN).await;
        assert!(currency.knows_users() && !currency.is_current());
        advance(OFTEN).await;
        assert!(!currency.knows_users());
    }
}
