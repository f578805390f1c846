//! How this node's copy of the catalogue catches up with the cluster's.
//!
//! Each node answers from its own replica, which may lag: after a restart, during a partition, or briefly while a
//! change replicates. So a caller catches up before it reports that something does not exist. Concurrent callers share
//! one request to the catalogue's leader.

use std::{
    sync::{
        Mutex, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ferrymq_core::Refusal;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{CatalogueClient, OpenCatalogue};
use crate::{
    link::{Call, Reply},
    refusal::unavailable,
    timeouts::{ATTEMPT, PATIENCE, PAUSE},
};

/// A node that has not caught up for this long counts as cut off from the majority.
const CUT_OFF_AFTER: Duration = Duration::from_secs(5);
/// How long a node trusts its user data after it last caught up:
/// docs/decisions/0021-users-at-a-broker-that-is-cut-off.md.
const USERS_COUNT_FOR: Duration = Duration::from_secs(15 * 60);
/// How long a login waits for the majority. RabbitMQ's Java client waits five seconds, half its handshake timeout, for
/// an answer to its password.
const LOGINS_WAIT_FOR: Duration = Duration::from_secs(4);

/// Tracks when this node has caught up.
#[derive(Default)]
pub(crate) struct Currency {
    /// The number of catch-up attempts started.
    begun: AtomicU64,
    /// The number of the last successful attempt. Locked while catching up.
    done: tokio::sync::Mutex<u64>,
    at: Mutex<Option<Instant>>,
    /// When this node first caught up.
    first: OnceLock<Instant>,
}

impl Currency {
    fn at(&self) -> Option<Instant> {
        *self.at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the user data is recent enough to authenticate clients.
    pub(crate) fn knows_users(&self) -> bool {
        self.at().is_some_and(|at| at.elapsed() < USERS_COUNT_FOR)
    }

    /// Whether this node is in contact with a majority of its cluster.
    pub(crate) fn is_current(&self) -> bool {
        self.at().is_some_and(|at| at.elapsed() < CUT_OFF_AFTER)
    }

    /// Returns the time since this node first caught up after its start, or zero if it has not yet.
    pub(crate) fn since_first(&self) -> Duration {
        self.first.get().map_or(Duration::ZERO, Instant::elapsed)
    }
}

fn cut_off() -> Refusal {
    unavailable(
        "this broker does not reach a majority of its cluster's brokers, and may not know what there is; wait until \
         enough of them run, or connect to another broker",
    )
}

impl CatalogueClient {
    /// Waits until the user data is recent enough to authenticate clients. It may be stale after a start or a long
    /// partition.
    ///
    /// # Errors
    ///
    /// As [`CatalogueClient::catch_up`], but after [`LOGINS_WAIT_FOR`], while the client is still waiting for an
    /// answer.
    pub(crate) async fn know_users(&self) -> Result<(), Refusal> {
        if self.replica.get().is_some_and(|open| open.currency.knows_users()) {
            return Ok(());
        }
        timeout(LOGINS_WAIT_FOR, self.catch_up()).await.map_err(|_| cut_off())?
    }

    /// Like [`CatalogueClient::catch_up`], but fails immediately if this node is cut off or has not caught up since it
    /// started. For callers that try one node after another, and would time out before a catch-up fails.
    ///
    /// # Errors
    ///
    /// As [`CatalogueClient::catch_up`].
    pub(crate) async fn catch_up_unless_cut_off(&self) -> Result<(), Refusal> {
        if !self.replica.get().is_some_and(|open| open.currency.is_current()) {
            return Err(cut_off());
        }
        self.catch_up().await
    }

    /// Makes the next read linearizable: waits until this node knows all changes of the catalogue that were answered before this call.
    ///
    /// # Errors
    ///
    /// [`Refusal::Unavailable`]: there is no majority, or this node does not reach it.
    pub(crate) async fn catch_up(&self) -> Result<(), Refusal> {
        let Some(OpenCatalogue { currency, .. }) = self.replica.get() else { return Err(cut_off()) };
        let until = Instant::now() + PATIENCE;
        let before = currency.begun.load(Ordering::SeqCst);
        let mut done = timeout_at(until, currency.done.lock()).await.map_err(|_| cut_off())?;
        // Skipped if an attempt that started after this call has already succeeded.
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

    /// Asks the catalogue's leader for its commit index, and waits until that is applied locally. Returns whether it
    /// succeeded.
    async fn follow_leader(&self) -> bool {
        let Some(open) = self.replica.get() else { return false };
        let Some(leader) = open.group.leadership().borrow().leader else { return false };
        let Some(Reply::Index(index)) = self.peers.call(leader, Call::CatalogueIndex, ATTEMPT).await else {
            return false;
        };
        self.wait_applied(index).await
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, future::ready, io, sync::Arc};

    use ferrymq_core::{Event, EventReceiver, VirtualHostName, events};
    use ferrymq_testkit::SimulatedDisk;
    use tokio::{
        io::duplex,
        sync::mpsc,
        time::{advance, pause},
    };

    use super::*;
    use crate::{
        clients::OpenSession,
        identity::Membership,
        link::{Accepting, Listener, Lookup, Network, Stream, listen, without_lookup},
        node::{
            Parts,
            fixture::{catalogue_of, node, node_with, settings},
        },
        settings::Settings,
    };

    const SECOND: Duration = Duration::from_secs(1);
    const MINUTE: Duration = Duration::from_secs(60);

    /// Connections that a paused clock waits for.
    struct Pipes(mpsc::UnboundedSender<Stream>);

    impl Network for Pipes {
        fn look_up<'a>(&'a self, _address: &'a str) -> Lookup<'a> {
            let ((output, far_input), (far_output, input)) = (duplex(4096), duplex(4096));
            // The test may be over.
            let _ = self.0.send(Stream { input: Box::new(far_input), output: Box::new(far_output) });
            without_lookup(ready(Ok(Stream { input: Box::new(input), output: Box::new(output) })))
        }
    }

    struct FarEnds(mpsc::UnboundedReceiver<Stream>);

    impl Listener for FarEnds {
        fn accept(&mut self) -> Accepting<'_> {
            Box::pin(async move {
                let stream = self.0.recv().await.ok_or(io::ErrorKind::BrokenPipe)?;
                Ok((stream, String::new()))
            })
        }
    }

    /// On a paused clock: a node that catches up no more from now on, another one that it is connected to and that does not
    /// connect in turn, and the events of a session at the first.
    async fn one_way() -> (Arc<Parts>, Arc<Parts>, EventReceiver) {
        let (made, far_ends) = mpsc::unbounded_channel();
        let piped = Settings { network: Arc::new(Pipes(made)), ..settings(&SimulatedDisk::new(2)) };
        let (own, other) = (node_with(piped).await, node().await);
        for (id, it) in [(1, &own), (2, &other)] {
            it.local
                .set_membership(Membership { cluster_id: "test".into(), node: id, peers: Vec::new() })
                .await
                .unwrap();
            catalogue_of(it).await;
        }
        pause();
        tokio::spawn(listen(Box::new(FarEnds(far_ends)), other.clone()));
        own.peers.link_to(BTreeMap::from([(2, 1)]));
        let (events, told) = events();
        own.sessions.all().insert(
            1,
            OpenSession {
                user: "app".into(),
                number: None,
                host: VirtualHostName::root(),
                events,
                owned: BTreeMap::new(),
            },
        );
        keep_current(&own, SECOND).await;
        assert!(own.peers.reaches(2));
        let current = own.clone();
        tokio::spawn(async move { current.sessions.stay_current().await });
        (own, other, told)
    }

    /// Has a node count as one that catches up, for so long.
    async fn keep_current(node: &Parts, time: Duration) {
        for _ in 0..time.as_secs() {
            *node.catalogue.replica.get().unwrap().currency.at.lock().unwrap() = Some(Instant::now());
            sleep(SECOND).await;
        }
    }

    fn is_closed(told: &mut EventReceiver) -> bool {
        std::iter::from_fn(|| told.try_recv().ok()).any(|event| matches!(event, Event::Closing(_)))
    }

    #[tokio::test]
    async fn a_node_that_its_cluster_goes_on_without_lets_its_clients_go_once_it_does_not_know_its_users() {
        let (_own, other, mut told) = one_way().await;
        keep_current(&other, USERS_COUNT_FOR).await;
        assert!(!is_closed(&mut told));
        keep_current(&other, MINUTE * 2).await;
        assert!(is_closed(&mut told));
    }

    #[tokio::test]
    async fn clients_stay_while_no_node_has_a_majority_and_where_another_one_finds_it_first() {
        let (own, other, mut told) = one_way().await;
        sleep(USERS_COUNT_FOR + MINUTE * 2).await;
        assert!(!is_closed(&mut told));
        keep_current(&other, MINUTE / 2).await;
        tokio::join!(keep_current(&own, MINUTE * 2), keep_current(&other, MINUTE * 2));
        assert!(!is_closed(&mut told));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_cut_off_lets_users_in_for_a_while_and_not_for_ever() {
        let currency = Currency::default();
        assert!(!currency.knows_users(), "it starts");
        *currency.at.lock().unwrap() = Some(Instant::now());
        advance(USERS_COUNT_FOR - SECOND).await;
        assert!(currency.knows_users() && !currency.is_current());
        advance(SECOND).await;
        assert!(!currency.knows_users());
    }
}
