//! Lookups of names by the operating system.
//!
//! A lookup cannot be cancelled: it occupies its thread until it finishes, even if nobody waits for it. So each lookup
//! has its own thread, where it blocks no other work or name, and all callers for one name share its lookups.

use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, ToSocketAddrs as _},
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::Duration,
};

use tokio::{sync::watch, time::Instant};

/// The pause between two lookups of a name, doubled for each unfinished lookup. So a link, which asks every 2 s, gets
/// new lookups after 2, 4, 8 and 16 s. A fixed limit would be exhausted permanently by lookups that never finish.
const PAUSE: Duration = Duration::from_millis(400);

static NAMES: Names = Names::new();

type Found = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// Resolves a host and port, using the next lookup of them to finish, whoever started it. There is no timeout.
///
/// # Errors
///
/// The lookup failed, or its thread could not be spawned.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return Ok(vec![address]);
    }
    let ended = NAMES.ask(address, Instant::now(), |address| address.to_socket_addrs().map(Iterator::collect))?;
    next(ended).await
}

async fn next(mut ended: watch::Receiver<Found>) -> io::Result<Vec<SocketAddr>> {
    ended.changed().await.map_err(io::Error::other)?;
    let found: Found = ended.borrow().clone();
    found.map_err(|error| io::Error::new(error.kind(), error))
}

/// The names with lookups in flight. Nothing is cached for other names.
struct Names(Mutex<BTreeMap<String, Lookups>>);

struct Lookups {
    /// The start times of unfinished lookups, oldest first.
    begun: Vec<Instant>,
    ended: watch::Sender<Found>,
}

impl Lookups {
    fn is_another_due(&self, now: Instant) -> bool {
        let pause = self.begun.iter().fold(PAUSE, |pause, _| pause.saturating_mul(2));
        self.begun.last().is_none_or(|latest| now.saturating_duration_since(*latest) >= pause)
    }
}

impl Names {
    const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Starts a lookup if one is due. The returned watch changes when any lookup of the name finishes.
    fn ask(
        &'static self,
        address: &str,
        now: Instant,
        look_up: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<watch::Receiver<Found>> {
        // Held until the lookup is registered and subscribed to, so that it cannot finish earlier.
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(lookups) = names.get(address).filter(|lookups| !lookups.is_another_due(now)) {
            return Ok(lookups.ended.subscribe());
        }
        let name = address.to_owned();
        thread::Builder::new().name("lookup".into()).spawn(move || self.end(&name, now, look_up(&name)))?;
        let lookups = names
            .entry(address.to_owned())
            .or_insert_with(|| Lookups { begun: Vec::new(), ended: watch::Sender::new(Ok(Vec::new())) });
        lookups.begun.push(now);
        Ok(lookups.ended.subscribe())
    }

    fn end(&self, address: &str, begun: Instant, found: io::Result<Vec<SocketAddr>>) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(lookups) = names.get_mut(address) else { return };
        drop(lookups.ended.send_replace(found.map_err(Arc::new)));
        lookups.begun.retain(|other| *other != begun);
        if lookups.begun.is_empty() {
            names.remove(address);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::time::timeout;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(10);

    fn place() -> Vec<SocketAddr> {
        vec![SocketAddr::from(([192, 0, 2, 1], 1))]
    }

    /// Asks for a name whose lookup hangs, and fails once the sender is dropped.
    fn hang(names: &'static Names, address: &str, now: Instant) -> (mpsc::Sender<()>, watch::Receiver<Found>) {
        let (held, freed) = mpsc::channel::<()>();
        let ended = names.ask(address, now, move |_| {
            assert!(freed.recv().is_err());
            Err(io::ErrorKind::TimedOut.into())
        });
        (held, ended.unwrap())
    }

    async fn outcome(ended: watch::Receiver<Found>) -> Result<Vec<SocketAddr>, io::ErrorKind> {
        timeout(PATIENCE, next(ended)).await.unwrap().map_err(|error| error.kind())
    }

    #[tokio::test]
    async fn lookups_that_hang_do_not_gather_and_keep_no_name_from_being_found() {
        static NAMES: Names = Names::new();
        let start = Instant::now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let mut held = Vec::new();
        for seconds in (0..60).step_by(2) {
            held.extend((0..3).map(|_lane| hang(&NAMES, "one:1", at(seconds))));
        }
        let begun = NAMES.0.lock().unwrap()["one:1"].begun.clone();
        assert_eq!(begun, [0, 2, 4, 8, 16, 30, 56].map(at));

        for (address, seconds) in [("other:1", 58), ("one:1", 108)] {
            let ended = NAMES.ask(address, at(seconds), |_| Ok(place())).unwrap();
            assert_eq!(outcome(ended).await, Ok(place()), "{address}");
        }
    }

    #[tokio::test]
    async fn a_later_lookup_answers_all_who_wait_for_one_that_hangs() {
        static NAMES: Names = Names::new();
        let start = Instant::now();
        let (_held, first) = hang(&NAMES, "one:1", start);
        let later = NAMES.ask("one:1", start + Duration::from_secs(2), |_| Ok(place())).unwrap();
        assert_eq!(outcome(first).await, Ok(place()));
        assert_eq!(outcome(later).await, Ok(place()));
    }

    #[tokio::test]
    async fn a_failure_is_told_to_all_who_wait_and_is_not_kept() {
        static NAMES: Names = Names::new();
        let now = Instant::now();
        let (held, first) = hang(&NAMES, "one:1", now);
        let second = NAMES.ask("one:1", now, |_| Ok(place())).unwrap();
        drop(held);
        assert_eq!(outcome(first).await, Err(io::ErrorKind::TimedOut));
        assert_eq!(outcome(second).await, Err(io::ErrorKind::TimedOut));
        assert!(NAMES.0.lock().unwrap().is_empty());
    }
}
