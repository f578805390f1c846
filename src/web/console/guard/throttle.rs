//! Slows down guessing, by address and user. A limit on the user alone would let anybody lock programs out.
//!
//! Each different password that is being checked counts like a failure, so parallel guesses gain nothing, while a
//! program may send many requests with one password. Whether an attempt is admitted never depends on its own password:
//! that would tell which is right. A success forgives nothing, because a guesser may share its address with a program.

use std::{
    collections::{BTreeSet, HashMap},
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_core::{Credentials, counted_as};
use tokio::{sync::Notify, time::Instant};

/// After this many failures comes a pause of a second, which doubles with each further one.
const FREE_FAILURES: usize = 5;
const MAX_PAUSE_SECONDS: u64 = 60;
/// Failures are forgotten this long after the last one, and a program's sign-in is audited this often.
const REMEMBERED: Duration = Duration::from_secs(10 * 60);
const MAX_RECORDS: usize = 4096;

/// The recent attempts to sign in. Names and passwords are kept only as keyed hashes.
#[derive(Default)]
pub(super) struct Throttle {
    hasher: RandomState,
    records: Mutex<HashMap<u64, Record>>,
    finished: Notify,
}

#[derive(Default)]
struct Record {
    failures: usize,
    failed_at: Option<Instant>,
    /// The password of each check in flight.
    checking: Vec<u64>,
    /// The password that was right last.
    accepted: Option<u64>,
    audited_at: Option<Instant>,
}

impl Record {
    fn recent_failures(&self, now: Instant) -> usize {
        if self.failed_at.is_some_and(|at| now < at + REMEMBERED) { self.failures } else { 0 }
    }

    /// Returns the seconds that are left of its pause.
    fn pause(&self, now: Instant) -> Option<u64> {
        let doublings = self.failures.checked_sub(FREE_FAILURES)?.min(16);
        let seconds = (1_u64 << doublings).min(MAX_PAUSE_SECONDS);
        seconds.checked_sub((now - self.failed_at?).as_secs()).filter(|left| *left > 0)
    }
}

impl Throttle {
    /// Admits a check, after waiting for those in flight if their failure would forbid it. The error is the seconds
    /// that are left of a pause.
    pub(super) async fn admit(&self, address: IpAddr, credentials: &Credentials) -> Result<Check<'_>, u64> {
        let key = self.hasher.hash_one((counted_as(address), &credentials.user));
        let password = self.hasher.hash_one((key, &credentials.password));
        loop {
            // It is created before the test, so that no notification is missed.
            let finished = self.finished.notified();
            if let Some(check) = self.try_admit(key, password)? {
                return Ok(check);
            }
            finished.await;
        }
    }

    fn try_admit(&self, key: u64, password: u64) -> Result<Option<Check<'_>>, u64> {
        let (mut records, now) = (self.records(), Instant::now());
        if records.len() >= MAX_RECORDS && !records.contains_key(&key) {
            let least = to_evict(&records, now).ok_or(1_u64)?;
            records.remove(&least);
        }
        let record = records.entry(key).or_default();
        if let Some(seconds) = record.pause(now) {
            return Err(seconds);
        }
        let guesses = record.checking.iter().collect::<BTreeSet<_>>().len();
        if guesses > 0 && record.recent_failures(now) + guesses >= FREE_FAILURES {
            return Ok(None);
        }
        record.checking.push(password);
        Ok(Some(Check { throttle: self, key, password, counts: record.accepted != Some(password) }))
    }

    fn records(&self) -> MutexGuard<'_, HashMap<u64, Record>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Chooses the record with the fewest failures, so that trying other names does not end a pause. The half that failed
/// last is spared: in a table full of paused names, each new guess would otherwise be forgotten at once.
fn to_evict(records: &HashMap<u64, Record>, now: Instant) -> Option<u64> {
    let idle = || records.iter().filter(|(_, record)| record.checking.is_empty());
    let mut times: Vec<_> = idle().map(|(_, record)| record.failed_at).collect();
    let middle = times.len().checked_sub(1)? / 2;
    let median = *times.select_nth_unstable(middle).1;
    let older = idle().filter(|(_, record)| record.failed_at <= median);
    older.min_by_key(|(_, record)| (record.recent_failures(now), record.failed_at)).map(|(key, _)| *key)
}

/// A password check in flight. Dropping it counts a failure, also if the client has gone: a late answer already says
/// "wrong". The password that was right last is no guess, and never counts.
pub(super) struct Check<'a> {
    throttle: &'a Throttle,
    key: u64,
    password: u64,
    counts: bool,
}

impl Check<'_> {
    /// Notes a right password, and returns whether it is time to audit that again.
    pub(super) fn accept(mut self) -> bool {
        self.counts = false;
        let mut records = self.throttle.records();
        let record = records.entry(self.key).or_default();
        record.accepted = Some(self.password);
        let is_due = record.audited_at.is_none_or(|at| at.elapsed() >= REMEMBERED);
        if is_due {
            record.audited_at = Some(Instant::now());
        }
        is_due
    }

    /// Notes that the broker could not check the password.
    pub(super) fn excuse(mut self) {
        self.counts = false;
    }
}

impl Drop for Check<'_> {
    fn drop(&mut self) {
        if let Some(record) = self.throttle.records().get_mut(&self.key) {
            if let Some(at) = record.checking.iter().position(|password| *password == self.password) {
                record.checking.swap_remove(at);
                record.checking.shrink_to_fit();
            }
            // Parallel requests with one password are one guess, which the last of them counts.
            if self.counts && !record.checking.contains(&self.password) {
                let now = Instant::now();
                (record.failures, record.failed_at) = (record.recent_failures(now) + 1, Some(now));
                // The trail must show a success that follows failures.
                record.audited_at = None;
            }
        }
        self.throttle.finished.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::advance;

    use super::*;

    /// Returns `None` if the attempt has to wait.
    fn attempt<'a>(throttle: &'a Throttle, host: u8, user: &str, password: usize) -> Option<Result<Check<'a>, u64>> {
        let credentials = Credentials { user: user.to_owned(), password: password.to_string() };
        throttle.admit([10, 0, 0, host].into(), &credentials).now_or_never()
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_begin_after_five_failures_and_double_whoever_signs_in_between() {
        let throttle = Throttle::default();
        let ann = |password| attempt(&throttle, 1, "ann", password).unwrap();
        (0..4).for_each(|_| drop(ann(1).unwrap()));
        for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
            assert!(ann(0).unwrap().accept());
            drop(ann(1).unwrap());
            assert_eq!(ann(0).err(), Some(seconds));
            attempt(&throttle, 2, "ann", 0).unwrap().unwrap().accept();
            attempt(&throttle, 1, "bob", 0).unwrap().unwrap().excuse();
            advance(Duration::from_secs(seconds)).await;
        }
        advance(REMEMBERED).await;
        (0..5).for_each(|_| drop(ann(1).unwrap()));
    }

    #[tokio::test(start_paused = true)]
    async fn parallel_guesses_count_and_other_names_do_not_end_the_pause() {
        let throttle = Throttle::default();
        let checks: Vec<_> = (0..50).filter_map(|guess| attempt(&throttle, 1, "ann", guess)).collect();
        assert_eq!(checks.len(), FREE_FAILURES);
        drop(checks);
        (0..MAX_RECORDS + 10).for_each(|name| drop(attempt(&throttle, 1, &name.to_string(), 0)));
        assert_eq!(throttle.records().len(), MAX_RECORDS);
        assert_eq!(attempt(&throttle, 1, "ann", 0).unwrap().err(), Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_table_full_of_paused_names_still_counts_new_guesses() {
        let throttle = Throttle::default();
        let paused = || Record { failures: FREE_FAILURES, failed_at: Some(Instant::now()), ..Record::default() };
        throttle.records().extend((0..MAX_RECORDS as u64).map(|key| (key, paused())));
        advance(Duration::from_millis(1)).await;
        for guess in 0..FREE_FAILURES {
            drop(attempt(&throttle, 1, "ann", guess));
            drop(attempt(&throttle, 1, &guess.to_string(), 0));
        }
        assert_eq!(attempt(&throttle, 1, "ann", 9).unwrap().err(), Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_program_that_gives_up_many_requests_at_once_is_not_locked_out() {
        let throttle = Throttle::default();
        let checks: Vec<_> = (0..50).map(|_| attempt(&throttle, 1, "ann", 0)).collect();
        drop(checks);
        assert_eq!(attempt(&throttle, 1, "ann", 0).unwrap().err(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_program_sends_many_requests_at_once_and_is_audited_once() {
        let throttle = Throttle::default();
        let checks: Vec<_> = (0..50).map(|_| attempt(&throttle, 1, "ann", 0).unwrap().unwrap()).collect();
        assert_eq!(checks.into_iter().map(Check::accept).filter(|is_due| *is_due).count(), 1);
    }
}
