//! Password checks are expensive by design, so that stolen hashes are of little use. No client can impose that cost on
//! others: both right and wrong results are cached, and unknown clients queue per address and per user.
//!
//! The lack of an immediate answer leaks information too. So a password known to be right queues like any other, unless
//! it comes from an address that has used it before. If the user's hash has changed since, the password is checked
//! again, ahead of all unknown clients: the same password gets a new salt each time it is set.
//!
//! A running check cannot be cancelled. So it holds its locks and permits until it finishes, and its result is cached
//! even if the client has gone.

use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher, Hash, RandomState},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use argon2::{
    Argon2, PasswordHasher, PasswordVerifier,
    password_hash::{self, phc::PasswordHash},
};
use ferrymq_core::{Lately, counted_as};
use ferrymq_replication::task;
use tokio::sync::{OwnedMutexGuard, Semaphore, oneshot};

use super::imported_hash::{RabbitMqHash, argon2_input};

/// Maximum number of concurrent checks or hashes. Each occupies a core for some time, by design.
const AT_A_TIME: usize = 2;
/// The delay before a wrong password is answered. It also delays logins from the same address with another password
/// that this address has not used before.
const PAUSE: Duration = Duration::from_millis(500);
/// How many wrong passwords are cached, for clients that keep retrying.
const MOST_WRONG: usize = 1024;
/// How many addresses are remembered for each right password.
const MOST_ADDRESSES: usize = 1024;
/// The dummy hash that is checked for a nonexistent user. It matches no password, and costs as much as a real one.
const NOBODYS: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$bm9ib2R5IGF0IGFsbCEhIQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
/// Unauthenticated clients can trigger this log message with every attempt.
const UNCHECKED: &str = "a login is refused, as its password could not be checked";

/// A password could not be hashed.
#[derive(Debug, thiserror::Error)]
#[error("the password cannot be hashed: {0}")]
pub(crate) struct HashError(String);

/// Checks passwords, and remembers by keyed hashes which were right and which wrong.
pub(crate) struct Passwords {
    key: RandomState,
    known: Arc<Mutex<Known>>,
    addresses: Turns<IpAddr>,
    users: Turns<String>,
    /// Per-user locks for rechecking a password that matched a previous hash. A guess never takes one.
    returning: Turns<String>,
    /// Unknown clients queue here, and only as many proceed as `places` has permits. So hashing a new password waits
    /// behind at most that many of them, and needs no memory for a dedicated permit.
    line: Arc<Semaphore>,
    places: Arc<Semaphore>,
    lately: Arc<Lately>,
    #[cfg(test)]
    checks: std::sync::atomic::AtomicUsize,
}

#[derive(Default)]
struct Known {
    /// The most recently presented right password of each user.
    right: HashMap<String, Right>,
    wrong: VecDeque<u64>,
    /// The number of passwords presented so far.
    brought: u64,
}

/// A right password, and the addresses that have used it.
struct Right {
    given: Given,
    from: VecDeque<IpAddr>,
}

/// A password presented for a user, as keyed hashes.
#[derive(Clone, Copy)]
struct Given {
    /// Includes the user's stored hash. Only this field can show that the password is right.
    against_stored: u64,
    /// Independent of the user's stored hash. It only decides who may skip the queue.
    text: u64,
    /// A sequence number in arrival order. Checks finish out of order, and a later login has the newer hash.
    number: u64,
}

impl Given {
    /// The same password, against the same hash.
    fn is_same(self, other: Self) -> bool {
        (self.against_stored, self.text) == (other.against_stored, other.text)
    }
}

impl Default for Passwords {
    fn default() -> Self {
        Self {
            key: RandomState::new(),
            known: Arc::default(),
            addresses: Turns::default(),
            users: Turns::default(),
            returning: Turns::default(),
            line: Arc::new(Semaphore::new(AT_A_TIME)),
            places: Arc::new(Semaphore::new(AT_A_TIME)),
            lately: Arc::default(),
            #[cfg(test)]
            checks: Default::default(),
        }
    }
}

impl Passwords {
    /// Whether `password` matches the `stored` hash of `user`. `stored` is `None` for a nonexistent user, and the check
    /// then takes just as long.
    pub(super) async fn is_right(&self, user: &str, stored: Option<&str>, password: &str, address: IpAddr) -> bool {
        let stored = stored.unwrap_or(NOBODYS);
        let login = (user, stored, password);
        let number = self.known().next_number();
        let given =
            Given { against_stored: self.key.hash_one(login), text: self.key.hash_one((user, password)), number };
        // Remembered addresses are grouped too. Otherwise each new pod would wait in the queue of its /64, and any
        // neighbour that guesses passwords could lock it out.
        let address = counted_as(address);
        let (known, came_before) = {
            let known = self.known();
            (known.says(user, given), known.came_before(user, given, address))
        };
        let right = match known {
            Some(right) if came_before || !right => right,
            None if came_before => self.again(login, given, address).await,
            _ => self.in_turn(login, given, address).await,
        };
        if right {
            self.known().came_from(user, given, address);
        } else {
            tokio::time::sleep(PAUSE).await;
        }
        right
    }

    /// Rechecks a previously right password against the user's current hash. That costs one check per hash. A replaced
    /// password costs one more each time [`MOST_WRONG`] other wrong ones have evicted it from the cache.
    async fn again(&self, login: (&str, &str, &str), given: Given, address: IpAddr) -> bool {
        let turn = self.returning.take(login.0.to_owned()).await;
        if let Some(right) = self.known().says(login.0, given) {
            return right;
        }
        self.check(login, given, address, move |_| drop(turn)).await
    }

    /// Checks a password under the lock of `address`. An uncached password blocks the address for a pause, unless it
    /// turns out to be right.
    async fn in_turn(&self, login: (&str, &str, &str), given: Given, address: IpAddr) -> bool {
        let turn = self.addresses.take(address).await;
        if let Some(right) = self.known().says(login.0, given) {
            return right;
        }
        let (verdict, heard) = oneshot::channel::<bool>();
        task::spawn(async move {
            let _turn = turn;
            if !heard.await.unwrap_or(false) {
                tokio::time::sleep(PAUSE).await;
            }
        });
        let tell = move |right: bool| {
            // The receiver is gone if the node is stopping.
            let _ = verdict.send(right);
        };
        let turn_of_user = self.users.take(login.0.to_owned()).await;
        // Another login may have presented the same password meanwhile.
        if let Some(right) = self.known().says(login.0, given) {
            tell(right);
            return right;
        }
        // Never closed.
        let first_in_line = self.line.clone().acquire_owned().await;
        let end_turns = move |right: bool| {
            tell(right);
            drop((turn_of_user, first_in_line));
        };
        self.check(login, given, address, end_turns).await
    }

    /// Checks a password, caches the result, and then passes it to `end_turns`. Once the check has started, this
    /// happens even if the caller has gone.
    async fn check(
        &self,
        (user, stored, password): (&str, &str, &str),
        given: Given,
        address: IpAddr,
        end_turns: impl FnOnce(bool) + Send + 'static,
    ) -> bool {
        // Never closed.
        let place = self.places.clone().acquire_owned().await;
        #[cfg(test)]
        self.checks.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let (user, hash, password) = (user.to_owned(), stored.to_owned(), password.to_owned());
        let (known, lately) = (self.known.clone(), self.lately.clone());
        let checked = task::blocking(move || {
            let _place = place;
            let verdict = verify(&password, &hash);
            match verdict {
                Ok(right) => known.lock().unwrap_or_else(PoisonError::into_inner).learn(&user, given, address, right),
                // For example, out of memory. If this were cached as wrong, a right password would stay refused after
                // memory is available again.
                Err(error) if lately.is_news(UNCHECKED) => tracing::warn!(%error, "{UNCHECKED}"),
                Err(error) => tracing::debug!(%error, "{UNCHECKED}"),
            }
            let right = verdict == Ok(true);
            end_turns(right);
            right
        });
        checked.await.unwrap_or(false)
    }

    /// Hashes a password with Argon2id, not more than a few at a time. Takes tens of milliseconds.
    pub(crate) async fn hash(&self, password: String) -> Result<String, HashError> {
        self.hash_bytes(password.into_bytes()).await
    }

    /// Returns the stored form of a hash from RabbitMQ, which is as costly to guess at as any other.
    pub(crate) async fn wrap(&self, imported: RabbitMqHash) -> Result<String, HashError> {
        Ok(imported.prefix + self.hash_bytes(imported.digest).await?.as_str())
    }

    async fn hash_bytes(&self, secret: Vec<u8>) -> Result<String, HashError> {
        // Never closed.
        let place = self.places.clone().acquire_owned().await;
        let hashed = task::blocking(move || {
            let _place = place;
            Argon2::default().hash_password(&secret).map(|hash| hash.to_string())
        });
        let hashed = hashed.await.map_err(|error| HashError(error.to_string()))?;
        hashed.map_err(|error| HashError(error.to_string()))
    }

    /// Forgets users that no longer exist.
    pub(super) fn keep(&self, is_there: impl Fn(&str) -> bool) {
        self.known().right.retain(|user, _| is_there(user));
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether `password` matches `hash`. Returns an error if the check could not be done.
fn verify(password: &str, hash: &str) -> Result<bool, password_hash::Error> {
    let (secret, hash) = argon2_input(password, hash);
    let parsed = PasswordHash::new(hash)?;
    match Argon2::default().verify_password(&secret, &parsed) {
        Ok(()) => Ok(true),
        Err(password_hash::Error::PasswordInvalid) => Ok(false),
        Err(error) => Err(error),
    }
}

impl Known {
    fn next_number(&mut self) -> u64 {
        self.brought += 1;
        self.brought
    }

    /// Returns the cached result for a password, if any.
    fn says(&self, user: &str, given: Given) -> Option<bool> {
        if self.right.get(user).is_some_and(|right| right.given.is_same(given)) {
            return Some(true);
        }
        self.wrong.contains(&given.against_stored).then_some(false)
    }

    /// Whether this is the user's last right password, against any hash, and `address` has used it before.
    fn came_before(&self, user: &str, given: Given, address: IpAddr) -> bool {
        self.right.get(user).is_some_and(|right| right.given.text == given.text && right.from.contains(&address))
    }

    fn came_from(&mut self, user: &str, given: Given, address: IpAddr) {
        let Some(right) = self.right.get_mut(user) else { return };
        if right.given.is_same(given) && !right.from.contains(&address) {
            right.from.truncate(MOST_ADDRESSES - 1);
            right.from.push_front(address);
        }
    }

    fn learn(&mut self, user: &str, given: Given, address: IpAddr, right: bool) {
        if right {
            // A delayed check may have succeeded against a hash that was replaced meanwhile.
            let is_late = self.right.get(user).is_some_and(|known| known.given.number > given.number);
            if !is_late {
                let same = self.right.remove(user).filter(|before| before.given.text == given.text);
                let from = same.map(|before| before.from).unwrap_or_default();
                self.right.insert(user.to_owned(), Right { given, from });
            }
            self.came_from(user, given, address);
            return;
        }
        if self.wrong.len() == MOST_WRONG {
            self.wrong.pop_front();
        }
        self.wrong.push_back(given.against_stored);
    }
}

/// One FIFO lock per key.
struct Turns<K>(Mutex<HashMap<K, Arc<tokio::sync::Mutex<()>>>>);

impl<K> Default for Turns<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash> Turns<K> {
    async fn take(&self, key: K) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            turns.entry(key).or_default().clone()
        };
        turn.lock_owned().await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt as _, future::join_all, poll};
    use tokio::time::{Instant, timeout};

    use super::*;

    const NEAR: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const FAR: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn checks(passwords: &Passwords) -> usize {
        passwords.checks.load(std::sync::atomic::Ordering::Relaxed)
    }

    #[tokio::test(start_paused = true)]
    async fn a_password_that_many_bring_at_once_is_checked_once() {
        let passwords = Passwords::default();
        let stored = passwords.hash("secret".into()).await.unwrap();
        for (password, is_right) in [("secret", true), ("another", false)] {
            let logins = (0..100).map(|last| {
                let address = IpAddr::from([10, 0, 0, last]);
                passwords.is_right("billing", Some(&stored), password, address)
            });
            assert_eq!(join_all(logins).await, [is_right; 100]);
        }
        assert_eq!(checks(&passwords), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_passwords_hold_up_those_of_their_own_address_alone() {
        let passwords = Passwords::default();
        let stored = passwords.hash("secret".into()).await.unwrap();
        let begun = Instant::now();
        let guesses = join_all((0..10).map(|guess| {
            let (passwords, stored) = (&passwords, &stored);
            async move { passwords.is_right(&format!("user-{guess}"), Some(stored), "guess", NEAR).await }
        }));
        let login = async {
            let right = passwords.is_right("billing", Some(&stored), "secret", FAR).await;
            (right, begun.elapsed())
        };
        let (guesses, (right, took)) = tokio::join!(guesses, login);
        assert!(right && guesses.into_iter().all(|right| !right));
        assert!(took < PAUSE, "{took:?}");
        assert!(begun.elapsed() >= PAUSE * 10);
    }

    #[tokio::test(start_paused = true)]
    async fn who_tries_a_wrong_password_again_waits_and_costs_nothing() {
        let passwords = Passwords::default();
        for _ in 0..3 {
            let begun = Instant::now();
            assert!(!passwords.is_right("nobody", None, "guess", NEAR).await);
            assert!(begun.elapsed() >= PAUSE);
        }
        assert_eq!(checks(&passwords), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_password_that_could_not_be_checked_is_refused_and_not_remembered_as_wrong() {
        let passwords = Passwords::default();
        // Fails as a check without memory does, which no test can bring about safely.
        let stored = NOBODYS.replace("argon2id", "unknown");
        for _ in 0..2 {
            assert!(!passwords.is_right("billing", Some(&stored), "secret", NEAR).await);
        }
        assert_eq!(checks(&passwords), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn who_does_not_wait_to_be_refused_guesses_no_faster() {
        let passwords = Passwords::default();
        let stored = passwords.hash("secret".into()).await.unwrap();
        let login = |password: &'static str, address| passwords.is_right("billing", Some(&stored), password, address);
        assert!(login("secret", NEAR).await);
        let begun = Instant::now();
        for address in [FAR, NEAR] {
            // It begins, and nobody waits for it any more.
            assert!(poll!(pin!(login("guess", address))).is_pending());
        }
        assert!(poll!(pin!(login("secret", NEAR))).is_ready(), "who got in from there before waits for nobody");
        let before = checks(&passwords);
        assert!(login("secret", FAR).await);
        assert!(begun.elapsed() >= PAUSE, "the next guess was answered at once");
        assert_eq!(checks(&passwords), before);
    }

    #[tokio::test]
    async fn logins_that_are_given_up_have_no_more_checked_at_a_time() {
        let passwords = Passwords::default();
        for guess in 0..20 {
            let user = format!("user-{guess}");
            let login = passwords.is_right(&user, None, "guess", IpAddr::from([10, 0, 0, guess]));
            // It begins, and nobody waits for it any more.
            assert!(poll!(pin!(login)).is_pending());
        }
        assert!(checks(&passwords) < 10, "{} at a time", checks(&passwords));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_password_is_hashed_before_the_strangers_that_wait() {
        let passwords = Passwords::default();
        let users: Vec<String> = (0..20).map(|guess| format!("user-{guess}")).collect();
        let mut waiting = Vec::new();
        for (last, user) in (0..20).zip(&users) {
            let mut login = Box::pin(passwords.is_right(user, None, "guess", IpAddr::from([10, 0, 0, last])));
            // It gets no further than this, so that whoever is behind it waits for good.
            assert!(login.as_mut().now_or_never().is_none());
            waiting.push(login);
        }
        timeout(PAUSE, passwords.hash("secret".into())).await.unwrap().unwrap();
        drop(waiting);
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_that_is_given_up_during_its_check_gets_in_at_once_the_next_time() {
        let passwords = Passwords::default();
        let stored = passwords.hash("secret".into()).await.unwrap();
        let login = || passwords.is_right("billing", Some(&stored), "secret", NEAR).now_or_never();
        let _ = login();
        // The check has this turn until it ends.
        let _turn = timeout(PAUSE, passwords.users.take("billing".to_owned())).await.unwrap();
        let _of_a_guess = timeout(PAUSE, passwords.addresses.take(NEAR)).await.unwrap();
        assert_eq!(login(), Some(true));
    }

    #[tokio::test(start_paused = true)]
    async fn who_got_in_before_waits_for_no_guess_where_the_same_password_has_a_new_salt() {
        let passwords = Passwords::default();
        let first = passwords.hash("secret".into()).await.unwrap();
        for address in [NEAR, FAR] {
            assert!(passwords.is_right("billing", Some(&first), "secret", address).await);
        }
        let second = passwords.hash("secret".into()).await.unwrap();
        let changed = passwords.hash("another".into()).await.unwrap();
        let _of_guesses = (
            passwords.addresses.take(NEAR).await,
            passwords.addresses.take(FAR).await,
            passwords.users.take("billing".to_owned()).await,
            passwords.line.acquire_many(u32::try_from(AT_A_TIME).unwrap()).await.unwrap(),
        );
        for (stored, is_right) in [(&second, true), (&changed, false)] {
            let before = checks(&passwords);
            for address in [NEAR, FAR] {
                let logins = (0..10).map(|_| passwords.is_right("billing", Some(stored.as_str()), "secret", address));
                assert_eq!(timeout(PAUSE * 2, join_all(logins)).await.unwrap(), [is_right; 10]);
            }
            assert_eq!(checks(&passwords), before + 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_addresses_of_a_password_do_not_count_for_the_next_one() {
        let passwords = Passwords::default();
        let old = passwords.hash("secret".into()).await.unwrap();
        let new = passwords.hash("another".into()).await.unwrap();
        assert!(passwords.is_right("billing", Some(&old), "secret", NEAR).await);
        assert!(passwords.is_right("billing", Some(&new), "another", FAR).await);
        let _of_a_guess = passwords.addresses.take(NEAR).await;
        assert_eq!(passwords.is_right("billing", Some(&new), "another", NEAR).now_or_never(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_password_that_has_waited_leaves_the_new_one_its_addresses() {
        let passwords = Passwords::default();
        let old = passwords.hash("secret".into()).await.unwrap();
        let new = passwords.hash("another".into()).await.unwrap();
        let of_a_guess = passwords.addresses.take(FAR).await;
        let mut waiting = pin!(passwords.is_right("billing", Some(&old), "secret", FAR));
        assert!(poll!(waiting.as_mut()).is_pending());
        assert!(passwords.is_right("billing", Some(&new), "another", NEAR).await);
        drop(of_a_guess);
        assert!(waiting.await, "it is right by the hash that it came with");
        let _of_a_guess = passwords.addresses.take(NEAR).await;
        assert_eq!(passwords.is_right("billing", Some(&new), "another", NEAR).now_or_never(), Some(true));
    }

    #[tokio::test]
    async fn a_user_that_there_is_not_costs_what_the_others_do() {
        let stored = Passwords::default().hash("secret".into()).await.unwrap();
        let (known, nobodys) = (PasswordHash::new(&stored).unwrap(), PasswordHash::new(NOBODYS).unwrap());
        assert_eq!(
            (known.algorithm, known.version, &known.params),
            (nobodys.algorithm, nobodys.version, &nobodys.params)
        );
        assert_eq!(known.hash.map(|hash| hash.len()), nobodys.hash.map(|hash| hash.len()));
    }

    #[tokio::test(start_paused = true)]
    async fn that_a_password_could_not_be_checked_is_not_logged_each_time() {
        let passwords = Passwords::default();
        assert!(!passwords.is_right("billing", Some("no hash"), "secret", NEAR).await);
        assert!(!passwords.lately.is_news(UNCHECKED));
    }
}
