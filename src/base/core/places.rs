//! Places: how many may be connected at a time, and who goes where somebody else is to have a chance.
//!
//! A stranger, who has not shown yet who it is, has a place only until another one needs it: of the address that has most of
//! them, the one that came first goes. So nobody keeps others out by connecting often and saying nothing. Where many come at
//! once, they are not accepted before those ahead of them had some time: they would all be sent away otherwise.
//!
//! With IPv6 a network counts as one address. Within it, too, a stranger goes of the address that has most: pods share their
//! network with each other, and with their machine.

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

/// How many places there are.
#[derive(Debug, Clone, Copy)]
pub struct MostPlaces {
    /// In all.
    pub all: usize,
    /// Of one address.
    pub of_one_address: usize,
    /// Of strangers, among all.
    pub of_strangers: usize,
    /// How long a stranger has had its place before others are accepted that may take it.
    pub patience: Duration,
}

impl MostPlaces {
    /// For a port that the kubelet probes. Whoever comes takes the place of another at once: to wait for one would leave the
    /// probes with the system, behind a flood, and there nobody looks at whose they are.
    pub const PROBED: Self = Self { all: 128, of_one_address: 32, of_strangers: 128, patience: Duration::ZERO };
}

/// Places for connections. Its clones are the same places.
#[derive(Debug, Clone)]
pub struct Places(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    most: MostPlaces,
    taken: Mutex<Taken>,
    /// Told when there is a stranger less.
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
    /// By number, so that the first came first.
    strangers: BTreeMap<u64, Stranger>,
    /// How many of them are from each address of its own.
    counts: HashMap<IpAddr, usize>,
}

#[derive(Debug)]
struct Stranger {
    /// Its own address, not the one that it is counted as.
    from: IpAddr,
    since: Instant,
    /// Dropped where it loses its place, which tells it so.
    stays: oneshot::Sender<()>,
}

/// All places are taken by those who are no strangers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoPlace {
    /// All that there are.
    #[error("{taken} connections are open, which is all that there is room for")]
    Full {
        /// So many.
        taken: usize,
    },
    /// All that one address may have.
    #[error("{taken} connections are open from {address}, which is the most for one address")]
    FullOfAddress {
        /// Which one.
        address: IpAddr,
        /// So many.
        taken: usize,
    },
}

/// Tells [`unless_lost`] when a stranger has lost its place to another one, and is to go.
#[derive(Debug)]
pub struct Lost(oneshot::Receiver<()>);

/// Serves a connection until that is done; `None` where another one needed its place before.
pub async fn unless_lost<T>(lost: Lost, served: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        // First: who sends without pause uses up the task's turn, after which nothing else is seen to be ready.
        _ = lost.0 => None,
        done = served => Some(done),
    }
}

impl Places {
    /// So many places.
    #[must_use]
    pub fn new(most: MostPlaces) -> Self {
        Self(Arc::new(Shared { most, taken: Mutex::default(), fewer: Notify::new() }))
    }

    /// Waits until one more stranger may come. To be called before each is accepted: those that are not wait with the system.
    pub async fn until_welcome(&self) {
        loop {
            // Before the look, so that nothing is missed after it.
            let fewer = self.0.fewer.notified();
            let first = {
                let taken = self.0.taken();
                let is_full = taken.strangers >= self.0.most.of_strangers;
                let greediest = if is_full { taken.greediest() } else { None };
                let first = greediest.and_then(|(_, of_address)| of_address.first_to_go());
                first.map(|(_, since)| since + self.0.most.patience)
            };
            let Some(at) = first.filter(|at| *at > Instant::now()) else { return };
            // Either will do.
            let _ = timeout_at(at, fewer).await;
        }
    }

    /// A place for a stranger from this address, which may be taken from another one. Where there `is_room` for no more than
    /// are there, it is.
    ///
    /// # Errors
    ///
    /// [`NoPlace`].
    pub fn take(&self, from: IpAddr, is_room: bool) -> Result<(Place, Lost), NoPlace> {
        let (most, address) = (self.0.most, counted_as(from));
        let mut taken = self.0.taken();
        let of_address = taken.by_address.get(&address).map_or(0, |of_address| of_address.all);
        if of_address >= most.of_one_address && !taken.give_up_first_of(address) {
            return Err(NoPlace::FullOfAddress { address, taken: of_address });
        }
        if (taken.all >= most.all || !is_room || taken.strangers >= most.of_strangers) && !taken.give_up_one() {
            return Err(NoPlace::Full { taken: taken.all });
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
        Ok((Place { places: self.0.clone(), address, number, kept: Mutex::default() }, Lost(lost)))
    }
}

impl Shared {
    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OfAddress {
    /// Of those strangers whose own address has most, the one that came first: its number, and since when it is there.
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
    /// The address that has most strangers; of several, the one whose stranger came first.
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

/// The place of one connection. Free again when it is dropped.
pub struct Place {
    places: Arc<Shared>,
    address: IpAddr,
    number: u64,
    /// What would have told it that its place is lost, once it cannot be.
    kept: Mutex<Option<oneshot::Sender<()>>>,
}

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Place").field("address", &self.address).field("number", &self.number).finish_non_exhaustive()
    }
}

impl Place {
    /// Whoever has it is no stranger any more, and keeps it.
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

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.places.taken();
        let of_address = taken.by_address.get_mut(&self.address);
        let is_stranger = of_address.is_some_and(|of_address| of_address.remove(self.number).is_some());
        if is_stranger {
            taken.strangers -= 1;
            self.places.fewer.notify_waiters();
        }
        // One that lost its place has left already.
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

    fn places() -> Places {
        Places::new(MostPlaces { all: 10, of_one_address: 8, of_strangers: 6, patience: Duration::from_secs(2) })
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
            let places = Places::new(MostPlaces { of_one_address, ..places().0.most });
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
            Ok::<_, NoPlace>((place, lost))
        };
        let mut greedy: Vec<_> = (0..8).map(|_| enter(GREEDY).unwrap()).collect();
        assert_eq!(enter(GREEDY).unwrap_err(), NoPlace::FullOfAddress { address: GREEDY, taken: 8 });
        let modest = [enter(MODEST).unwrap(), enter(MODEST).unwrap()];
        assert_eq!(enter(MODEST).unwrap_err(), NoPlace::Full { taken: 10 });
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
        let (places, begun) = (Places::new(MostPlaces::PROBED), Instant::now());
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
        assert_eq!(places.take(MODEST, false).unwrap_err(), NoPlace::Full { taken: 0 });
        let (_place, mut lost) = places.take(GREEDY, true).unwrap();
        assert!(places.take(MODEST, false).is_ok());
        assert!(is_lost(&mut lost));
    }
}
