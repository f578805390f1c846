//! Connection limits. Each connection holds a slot (a "place"), and some can be evicted to make room for new ones.
//!
//! An unauthenticated connection (a "stranger") keeps its slot only until another one needs it. The oldest stranger of
//! the address with the most strangers is evicted, so nobody can lock others out with many silent connections. In a
//! burst, new connections are not accepted until the earlier ones have had some time; otherwise all would be evicted.
//!
//! An IPv6 network counts as one address. Within it, eviction again picks the address with the most strangers, because
//! pods share a network with each other and with their host.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    fmt,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{Notify, oneshot},
    time::{Instant, timeout_at},
};

use crate::counted_as;

/// Connection limits.
#[derive(Debug, Clone, Copy)]
pub struct PermitLimits {
    /// The limit for all connections.
    pub all: usize,
    /// The limit per address.
    pub of_one_address: usize,
    /// The limit for unauthenticated connections, which also count towards `all`.
    pub of_strangers: usize,
    /// The grace period of an unauthenticated connection, before new ones that may evict it are accepted.
    pub patience: Duration,
}

impl PermitLimits {
    /// Limits for a port that the kubelet probes. A new connection evicts another at once. Waiting for a slot would
    /// leave the probes behind a flood in the kernel's accept queue, which ignores where they come from.
    pub const PROBED: Self = Self { all: 128, of_one_address: 32, of_strangers: 128, patience: Duration::ZERO };
}

/// A pool of connection slots. Clones share the same pool.
#[derive(Debug, Clone)]
pub struct ConnectionPermits(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    most: PermitLimits,
    taken: Mutex<Taken>,
    /// Notified when the number of unauthenticated connections drops.
    fewer: Notify,
}

#[derive(Debug, Default)]
struct Taken {
    last: u64,
    all: usize,
    strangers: usize,
    by_address: HashMap<IpAddr, OfAddress>,
}

#[derive(Debug, Default)]
struct OfAddress {
    all: usize,
    /// Keyed by number, so the oldest comes first.
    strangers: BTreeMap<u64, Stranger>,
    /// The number of `strangers` per actual source address.
    counts: HashMap<IpAddr, usize>,
}

#[derive(Debug)]
struct Stranger {
    /// The actual source address, before `counted_as`.
    from: IpAddr,
    since: Instant,
    /// Dropped on eviction, which notifies the connection.
    stays: oneshot::Sender<()>,
}

/// Authenticated connections hold all slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoPermit {
    /// The total limit is reached.
    #[error("{taken} connections are open, which is all that there is room for")]
    Full {
        /// So many.
        taken: usize,
    },
    /// The per-address limit is reached.
    #[error("{taken} connections are open from {address}, which is the most for one address")]
    FullOfAddress {
        /// The address.
        address: IpAddr,
        /// So many.
        taken: usize,
    },
}

/// Notifies [`unless_lost`] that an unauthenticated connection was evicted and must close.
#[derive(Debug)]
pub struct Lost(oneshot::Receiver<()>);

/// Runs `served` to completion. Returns `None` if the connection is evicted first.
pub async fn unless_lost<T>(lost: Lost, served: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        // Polled first: a client that sends nonstop uses up the task's cooperative budget, after which nothing else
        // polls as ready.
        _ = lost.0 => None,
        done = served => Some(done),
    }
}

impl ConnectionPermits {
    /// Creates a pool with the limits `most`.
    #[must_use]
    pub fn new(most: PermitLimits) -> Self {
        Self(Arc::new(Shared { most, taken: Mutex::default(), fewer: Notify::new() }))
    }

    /// Waits until another unauthenticated connection may be accepted. Call it before each accept; pending connections
    /// wait in the kernel's accept queue.
    pub async fn until_welcome(&self) {
        loop {
            // Created before the check, so that no later notification is missed.
            let fewer = self.0.fewer.notified();
            let first = {
                let taken = self.0.taken();
                let is_full = taken.strangers >= self.0.most.of_strangers;
                let greediest = if is_full { taken.greediest() } else { None };
                let first = greediest.and_then(|(_, of_address)| of_address.first_to_go());
                first.map(|(_, since)| since + self.0.most.patience)
            };
            let Some(at) = first.filter(|at| *at > Instant::now()) else { return };
            // Check again after either a notification or the timeout.
            let _ = timeout_at(at, fewer).await;
        }
    }

    /// Takes a slot for an unauthenticated connection from `from`, evicting another such connection if necessary. If
    /// `is_room` is false, the number of connections may not grow, so an eviction is required.
    ///
    /// # Errors
    ///
    /// [`NoPermit`].
    pub fn take(&self, from: IpAddr, is_room: bool) -> Result<(ConnectionPermit, Lost), NoPermit> {
        let (most, address) = (self.0.most, counted_as(from));
        let mut taken = self.0.taken();
        let of_address = taken.by_address.get(&address).map_or(0, |of_address| of_address.all);
        if of_address >= most.of_one_address && !taken.give_up_first_of(address) {
            return Err(NoPermit::FullOfAddress { address, taken: of_address });
        }
        if (taken.all >= most.all || !is_room || taken.strangers >= most.of_strangers) && !taken.give_up_one() {
            return Err(NoPermit::Full { taken: taken.all });
        }
        let (stays, lost) = oneshot::channel();
        taken.last += 1;
        taken.all += 1;
        taken.strangers += 1;
        let number = taken.last;
        let of_address = taken.by_address.entry(address).or_default();
        of_address.all += 1;
        *of_address.counts.entry(from).or_default() += 1;
        of_address.strangers.insert(number, Stranger { from, since: Instant::now(), stays });
        Ok((ConnectionPermit { places: self.0.clone(), address, number, kept: Mutex::default() }, Lost(lost)))
    }
}

impl Shared {
    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OfAddress {
    /// Returns the number and start time of the oldest stranger from the actual source address that has the most
    /// strangers.
    fn first_to_go(&self) -> Option<(u64, Instant)> {
        let most = self.counts.values().max();
        let first = self.strangers.iter().find(|(_, stranger)| self.counts.get(&stranger.from) == most);
        first.map(|(number, stranger)| (*number, stranger.since))
    }

    fn remove(&mut self, number: u64) -> Option<Stranger> {
        let stranger = self.strangers.remove(&number)?;
        if let Some(count) = self.counts.get_mut(&stranger.from) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&stranger.from);
            }
        }
        Some(stranger)
    }
}

impl Taken {
    /// Returns the address with the most strangers. In a tie, picks the one with the oldest stranger.
    fn greediest(&self) -> Option<(IpAddr, &OfAddress)> {
        let greediest = self.by_address.iter().max_by_key(|(_, of_address)| {
            (of_address.strangers.len(), Reverse(of_address.strangers.keys().next().copied()))
        });
        greediest.map(|(address, of_address)| (*address, of_address))
    }

    fn give_up_one(&mut self) -> bool {
        let greediest = self.greediest().map(|(address, _)| address);
        greediest.is_some_and(|address| self.give_up_first_of(address))
    }

    fn give_up_first_of(&mut self, address: IpAddr) -> bool {
        let first = self.by_address.get_mut(&address).and_then(|of_address| {
            let (number, _) = of_address.first_to_go()?;
            of_address.remove(number)
        });
        if first.is_some() {
            self.strangers -= 1;
            self.leave(address);
        }
        first.is_some()
    }

    fn leave(&mut self, address: IpAddr) {
        self.all -= 1;
        if let Some(of_address) = self.by_address.get_mut(&address) {
            of_address.all -= 1;
            if of_address.all == 0 {
                self.by_address.remove(&address);
            }
        }
    }
}

/// One connection's slot. Freed on drop.
pub struct ConnectionPermit {
    places: Arc<Shared>,
    address: IpAddr,
    number: u64,
    /// Keeps the eviction sender alive once the connection can no longer be evicted.
    kept: Mutex<Option<oneshot::Sender<()>>>,
}

impl fmt::Debug for ConnectionPermit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionPermit")
            .field("address", &self.address)
            .field("number", &self.number)
            .finish_non_exhaustive()
    }
}

impl ConnectionPermit {
    /// Marks the connection as authenticated, so that it cannot be evicted.
    pub fn keep(&self) {
        let mut taken = self.places.taken();
        let of_address = taken.by_address.get_mut(&self.address);
        if let Some(stranger) = of_address.and_then(|of_address| of_address.remove(self.number)) {
            taken.strangers -= 1;
            self.places.fewer.notify_waiters();
            *self.kept() = Some(stranger.stays);
        }
    }

    fn kept(&self) -> MutexGuard<'_, Option<oneshot::Sender<()>>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut taken = self.places.taken();
        let of_address = taken.by_address.get_mut(&self.address);
        let is_stranger = of_address.is_some_and(|of_address| of_address.remove(self.number).is_some());
        if is_stranger {
            taken.strangers -= 1;
            self.places.fewer.notify_waiters();
        }
        // An evicted connection was already removed from the counts.
        if is_stranger || self.kept().is_some() {
            taken.leave(self.address);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::coop::consume_budget;

    use super::*;

    const GREEDY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const MODEST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn places() -> ConnectionPermits {
        ConnectionPermits::new(PermitLimits {
            all: 10,
            of_one_address: 8,
            of_strangers: 6,
            patience: Duration::from_secs(2),
        })
    }

    fn is_lost(lost: &mut Lost) -> bool {
        lost.0.try_recv() == Err(oneshot::error::TryRecvError::Closed)
    }

    #[test]
    fn strangers_make_room_for_others_beginning_with_the_address_that_has_most() {
        let places = places();
        let mut modest = places.take(MODEST, true).unwrap();
        let mut greedy: Vec<_> = (0..20).map(|_| places.take(GREEDY, true).unwrap()).collect();
        assert!(!is_lost(&mut modest.1));
        let lost = greedy.iter_mut().map(|(_, lost)| is_lost(lost)).collect::<Vec<_>>();
        assert_eq!(lost.iter().filter(|lost| !**lost).count(), 5);
        assert!(lost[..15].iter().all(|lost| *lost));
        drop((greedy, modest));
        let taken = places.0.taken();
        assert!(taken.by_address.is_empty());
        assert_eq!((taken.all, taken.strangers), (0, 0));
    }

    #[test]
    fn within_a_network_of_ipv6_the_address_that_has_most_makes_room() {
        let [kubelet, pod] = ["fd00::1", "fd00::2"].map(|address| address.parse::<IpAddr>().unwrap());
        // The network has all that one address may have, or strangers all that they may.
        for of_one_address in [4, 8] {
            let places = ConnectionPermits::new(PermitLimits { of_one_address, ..places().0.most });
            let mut probe = places.take(kubelet, true).unwrap();
            let mut flood: Vec<_> = (0..20).map(|_| places.take(pod, true).unwrap()).collect();
            assert!(!is_lost(&mut probe.1) && is_lost(&mut flood[0].1));
            assert_eq!(places.0.taken().all, of_one_address.min(6));
        }
    }

    #[test]
    fn who_is_no_stranger_keeps_its_place_and_whoever_comes_then_is_told_why_there_is_none() {
        let places = places();
        let enter = |address| {
            let (place, lost) = places.take(address, true)?;
            place.keep();
            Ok::<_, NoPermit>((place, lost))
        };
        let mut greedy: Vec<_> = (0..8).map(|_| enter(GREEDY).unwrap()).collect();
        assert_eq!(enter(GREEDY).unwrap_err(), NoPermit::FullOfAddress { address: GREEDY, taken: 8 });
        let modest = [enter(MODEST).unwrap(), enter(MODEST).unwrap()];
        assert_eq!(enter(MODEST).unwrap_err(), NoPermit::Full { taken: 10 });
        assert!(greedy.iter_mut().all(|(_, lost)| !is_lost(lost)));
        drop(modest);
        assert!(enter(MODEST).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn where_many_come_at_once_those_ahead_have_some_time() {
        let places = places();
        let begun = Instant::now();
        let mut ahead: Vec<_> = (0..6).map(|_| places.take(GREEDY, true).unwrap()).collect();
        places.until_welcome().await;
        assert_eq!(begun.elapsed(), Duration::from_secs(2));
        let (place, _) = places.take(MODEST, true).unwrap();
        place.keep();
        // There is one stranger less.
        places.until_welcome().await;
        assert!(is_lost(&mut ahead[0].1) && !is_lost(&mut ahead[1].1));
        let _more = places.take(MODEST, true).unwrap();
        let leaves = async { drop(ahead.pop()) };
        tokio::join!(places.until_welcome(), leaves);
        assert_eq!(begun.elapsed(), Duration::from_secs(2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_probe_neither_waits_behind_a_flood_from_many_addresses_nor_gives_way_to_it() {
        let (places, begun) = (ConnectionPermits::new(PermitLimits::PROBED), Instant::now());
        let mut probe = places.take(MODEST, true).unwrap();
        let mut flood = Vec::new();
        for last in (0..60_u8).cycle().take(1000) {
            places.until_welcome().await;
            flood.push(places.take(IpAddr::from([10, 0, 1, last]), true).unwrap());
        }
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert!(!is_lost(&mut probe.1));
    }

    #[test]
    fn of_addresses_that_have_as_many_the_stranger_that_came_first_goes() {
        let places = places();
        let mut all: Vec<_> =
            (0..20_u8).map(|last| places.take(IpAddr::from([10, 0, 1, last]), true).unwrap()).collect();
        assert!(all[14..].iter_mut().all(|(_, lost)| !is_lost(lost)));
    }

    #[tokio::test]
    async fn who_sends_without_pause_goes_when_it_loses_its_place() {
        let places = places();
        let (_place, lost) = places.take(GREEDY, true).unwrap();
        let mut reads = 0;
        let served = async {
            let _other = places.take(MODEST, false).unwrap();
            while reads < 10_000 {
                // As a socket does that always has something.
                consume_budget().await;
                reads += 1;
            }
        };
        assert_eq!(unless_lost(lost, served).await, None);
        assert!(reads < 1000, "it was read from {reads} times");
    }

    #[test]
    fn where_there_is_no_room_one_comes_only_for_another() {
        let places = places();
        assert_eq!(places.take(MODEST, false).unwrap_err(), NoPermit::Full { taken: 0 });
        let (_place, mut lost) = places.take(GREEDY, true).unwrap();
        assert!(places.take(MODEST, false).is_ok());
        assert!(is_lost(&mut lost));
    }
}
