//! Connection admission: permits for clients, shared by all listeners, and the refusal of clients that get none.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ferrymq_amqp::Complaints;
use ferrymq_core::{
    Broker, ConnectionPermit, ConnectionPermits, EventSender, Identity, Login, LoginRefused, Lost, NoPermit,
    PermitLimits, Refusal, VirtualHostName, unless_lost,
};
use tokio::{
    net::TcpStream,
    sync::{OwnedSemaphorePermit, Semaphore},
};

use crate::descriptors::Descriptors;

/// The limits on concurrent connections. One address may use half of the total, so that no client can lock all others
/// out.
const PLACES: PermitLimits =
    PermitLimits { all: 20_000, of_one_address: 10_000, of_strangers: 2_000, patience: Duration::from_secs(2) };
/// How many refused clients are sent the reason at a time. Further ones are disconnected silently.
const TOLD_AT_A_TIME: usize = 64;
/// Roughly the memory that an unauthenticated client can tie up by stalling in a TLS handshake. No budget counts it.
const HANDSHAKE_BYTES: u64 = 72 << 10;
/// The kernel memory that such a client can tie up with unread data: Linux's initial receive buffer
/// (`net.ipv4.tcp_rmem`).
const UNREAD_BYTES: u64 = 128 << 10;
/// Unauthenticated clients may tie up the broker's memory divided by this number.
const FOR_STRANGERS: u64 = 4;
/// The minimum number of permits for unauthenticated clients, however little memory there is.
const LEAST_STRANGERS: usize = 64;

/// Returns the connection limits of a broker that may use `memory` bytes.
pub(crate) fn places(memory: u64, has_tls: bool) -> PermitLimits {
    let each = if has_tls { UNREAD_BYTES + HANDSHAKE_BYTES } else { UNREAD_BYTES };
    let strangers = usize::try_from(memory / FOR_STRANGERS / each).unwrap_or(usize::MAX);
    PermitLimits { of_strangers: strangers.clamp(LEAST_STRANGERS, PLACES.of_strangers), ..PLACES }
}

/// Admits or refuses client connections.
pub(crate) struct Admission {
    places: ConnectionPermits,
    descriptors: Descriptors,
    complaints: Complaints,
    told: Arc<Semaphore>,
}

impl Admission {
    pub(crate) fn new(places: PermitLimits, descriptors: Descriptors) -> Self {
        let told = Arc::new(Semaphore::new(TOLD_AT_A_TIME));
        Self { places: ConnectionPermits::new(places), descriptors, complaints: Complaints::default(), told }
    }

    /// Waits until another connection may be accepted.
    pub(crate) async fn until_welcome(&self) {
        self.places.until_welcome().await;
    }

    /// Decides how to serve an accepted connection. Returns `None` if it should be closed silently.
    pub(crate) fn admit<B>(&self, socket: &TcpStream, address: SocketAddr, broker: B) -> Option<Admitted<B>> {
        let is_room = self.descriptors.have_room_for(socket);
        match self.places.take(address.ip(), is_room) {
            Ok((place, lost)) => {
                Some(Admitted { door: Door::new(broker, Entry::Open(Arc::new(place))), lost: Some(lost) })
            }
            Err(why) => {
                let advice = match why {
                    NoPermit::FullOfAddress { .. } => "let its clients share connections",
                    NoPermit::Full { .. } if is_room => "add brokers, or let clients share connections",
                    NoPermit::Full { .. } => "raise the limit of open files (LimitNOFILE) of the container runtime",
                };
                self.complaints.tell(&format!("clients are turned away: {why}; {advice}"));
                let turn = self.told.clone().try_acquire_owned().ok()?;
                Some(Admitted { door: Door::new(broker, Entry::Closed { why, _turn: Arc::new(turn) }), lost: None })
            }
        }
    }

    /// Returns the socket to serve a client with, or `None` if it was closed because it would occupy a reserved
    /// descriptor. Await this before accepting the next connection. Refused clients are exempt: they are few and soon
    /// gone.
    pub(crate) async fn seat<B>(&self, admitted: &Admitted<B>, socket: TcpStream) -> Option<TcpStream> {
        if admitted.is_turned_away() {
            return Some(socket);
        }
        self.descriptors.move_into_room(socket).await.inspect_err(|error| self.not_accepted(error)).ok()
    }

    /// Logs that accepting a connection failed.
    pub(crate) fn not_accepted(&self, error: &io::Error) {
        self.complaints.tell(&format!("clients cannot be accepted: {error}"));
    }

    /// Serves a client until it is done, or until another client needs its permit.
    pub(crate) async fn serve(&self, lost: Option<Lost>, served: impl Future<Output = ()>) {
        let Some(lost) = lost else { return served.await };
        if unless_lost(lost, served).await.is_none() {
            self.complaints.tell(
                "connections that did not log in were closed, as others needed their places; see who opens them, and let a \
                 NetworkPolicy keep strangers out",
            );
        }
    }
}

/// A client that was accepted.
pub(crate) struct Admitted<B> {
    pub(crate) door: Door<B>,
    pub(crate) lost: Option<Lost>,
}

impl<B> Admitted<B> {
    /// Whether the client got no permit, and is served only to receive the refusal.
    pub(crate) fn is_turned_away(&self) -> bool {
        self.lost.is_none()
    }
}

/// Wraps the broker for one client. A client that logs in keeps its permit; one without a permit cannot log in.
#[derive(Clone)]
pub(crate) struct Door<B> {
    broker: B,
    entry: Entry,
    has_logged_in: Arc<AtomicBool>,
}

impl<B> Door<B> {
    fn new(broker: B, entry: Entry) -> Self {
        Self { broker, entry, has_logged_in: Arc::default() }
    }

    /// Returns a flag that is set once the client has authenticated.
    pub(crate) fn has_logged_in(&self) -> Arc<AtomicBool> {
        self.has_logged_in.clone()
    }

    /// Returns a handle that holds the client's permit after the `Door` is dropped.
    pub(crate) fn entry(&self) -> Entry {
        self.entry.clone()
    }
}

/// A client's permit, or its refusal.
#[derive(Clone)]
pub(crate) enum Entry {
    Open(Arc<ConnectionPermit>),
    /// The reason for the refusal, and one of the slots for sending refusals, held until this one is sent.
    Closed {
        why: NoPermit,
        _turn: Arc<OwnedSemaphorePermit>,
    },
}

impl<B: Broker> Broker for Door<B> {
    type Session = B::Session;

    async fn authenticate(&self, login: Login) -> Result<Identity, LoginRefused> {
        match &self.entry {
            Entry::Closed { why, .. } => Err((*why).into()),
            Entry::Open(place) => {
                let identity = self.broker.authenticate(login).await?;
                place.keep();
                self.has_logged_in.store(true, Ordering::Relaxed);
                Ok(identity)
            }
        }
    }

    async fn open(
        &self,
        identity: &Identity,
        host: VirtualHostName,
        events: EventSender,
    ) -> Result<B::Session, Refusal> {
        self.broker.open(identity, host, events).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_have_a_part_of_the_memory_with_what_is_unread_and_their_tls_handshakes() {
        for memory in [64 << 20, 150 << 20, 600 << 20, u64::MAX] {
            for (has_tls, each) in [(false, UNREAD_BYTES), (true, UNREAD_BYTES + HANDSHAKE_BYTES)] {
                let strangers = places(memory, has_tls).of_strangers;
                assert!(strangers as u64 * each <= memory / FOR_STRANGERS, "{strangers} with {memory} bytes");
            }
        }
        assert_eq!(places(1 << 30, false).of_strangers, PLACES.of_strangers);
        assert_eq!(places(0, true).of_strangers, LEAST_STRANGERS);
    }
}
