//! The archive client: tracks whether requests succeed, and when the next one may be sent.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_archive::{Archive, ArchiveError, ObjectError, Problem, Trouble};
use ferrymq_replication::task;
use tokio::time::{Instant, sleep_until};

use super::{ArchiveOpener, ArchivingError};

/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a failure that is being retried stays reported despite other successes: long enough for the retry to fail
/// too.
const STANDS: Duration = Duration::from_secs(2);
/// How often a lasting failure is logged. Its message names a different object and duration each time.
const TELL_EVERY: Duration = Duration::from_secs(60);
/// How long an idle archive goes without a request.
const QUIET: Duration = Duration::from_secs(30);
/// How long an archive that is open is used before its key is read again.
const KEY_STANDS: Duration = Duration::from_secs(30);

/// This node's client for the archive.
pub(super) struct ArchiveClient {
    opener: ArchiveOpener,
    /// The upload limit, in bytes per second.
    rate: Option<u64>,
    state: Mutex<State>,
}

struct State {
    /// The most recently opened archive; `None` after a failure.
    open: Option<Archive>,
    /// Like `open`, but kept after a failure, to compare keys.
    last: Option<Archive>,
    /// When the key is to be read again.
    key_due_at: Instant,
    /// The last error, and since when requests have been failing, in milliseconds since 1970.
    failing: Option<(String, u64)>,
    /// When that was logged last.
    told_at: Instant,
    /// When a request last succeeded.
    reached_at: Option<Instant>,
    /// The end of the pause after a failure.
    paused_until: Instant,
    /// A request that is being retried counts as failing until this time.
    stands_until: Instant,
    /// When all admitted bytes will have been sent at the configured rate.
    free_at: Instant,
}

impl ArchiveClient {
    pub(super) fn new(opener: ArchiveOpener, rate: Option<u64>) -> Self {
        let now = Instant::now();
        let state = State {
            open: None,
            last: None,
            key_due_at: now,
            failing: None,
            told_at: now,
            reached_at: None,
            paused_until: now,
            stands_until: now,
            free_at: now,
        };
        Self { opener, rate, state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the archive, and reopens it after a failure or a key change: nobody could restore data written with a
    /// key that only this node still has. A new key must match the existing data, because no restore reads an archive
    /// with two keys.
    pub(super) async fn archive(&self) -> Result<Archive, ArchivingError> {
        let open = {
            let (mut state, now) = (self.state(), Instant::now());
            if let Some(archive) = state.open.clone().filter(|_| now < state.key_due_at) {
                return Ok(archive);
            }
            // Set this before reading the key, so that other callers continue meanwhile.
            state.key_due_at = now + KEY_STANDS;
            state.open.clone()
        };
        let opened = self.opener.open().await;
        if let Some(open) = open {
            // Keep the open archive, which has established connections.
            if opened.as_ref().is_ok_and(|archive| archive.has_key_of(&open)) {
                return Ok(open);
            }
            // Not every caller records failures.
            self.state().open = None;
        }
        let archive = opened.map_err(ArchivingError::Open)?;
        // Send a request only if the key has changed, because callers wait for an unreachable archive only after this
        // call.
        let has_other_key = self.state().last.as_ref().is_some_and(|last| !archive.has_key_of(last));
        if has_other_key {
            match archive.cluster_record().await {
                Ok(_) => {}
                Err(ArchiveError::Destination(error)) if error.trouble == Trouble::NotFound => {}
                Err(error) => return Err(with_advice(error)),
            }
        }
        let mut state = self.state();
        state.last = Some(archive.clone());
        Ok(state.open.insert(archive).clone())
    }

    /// Why nothing is archived, and since when, in milliseconds since 1970.
    pub(super) fn failing(&self) -> Option<(String, u64)> {
        self.state().failing.clone()
    }

    /// Whether any request has succeeded since the start.
    pub(super) fn was_reached(&self) -> bool {
        self.state().reached_at.is_some()
    }

    /// Something failed a moment ago.
    pub(super) fn is_pausing(&self) -> bool {
        let state = self.state();
        state.failing.is_some() && Instant::now() < state.paused_until
    }

    /// Whether the archive's reachability is unknown, after a long idle time or a failure. A request that is being
    /// retried shows it by itself.
    pub(super) fn is_in_doubt(&self) -> bool {
        let state = self.state();
        let is_quiet = state.reached_at.is_none_or(|at| at.elapsed() >= QUIET);
        (state.failing.is_some() || is_quiet) && Instant::now() >= state.stands_until
    }

    /// Waits until the rate limit admits `bytes` of a log.
    pub(super) async fn have_turn(&self, bytes: u64) {
        let Some(rate) = self.rate else { return };
        let turn = {
            let mut state = self.state();
            let turn = state.free_at.max(Instant::now());
            state.free_at = turn + time_of(bytes, rate);
            turn
        };
        sleep_until(turn).await;
    }

    /// Waits until the rate limit admits `bytes` of a base. Logs go first, because a waiting log occupies the disk and
    /// is dropped if it waits too long.
    pub(super) async fn have_spare_turn(&self, bytes: u64) {
        let Some(rate) = self.rate else { return };
        loop {
            let free_at = {
                let mut state = self.state();
                let now = Instant::now();
                if state.free_at <= now {
                    state.free_at = now + time_of(bytes, rate);
                    return;
                }
                state.free_at
            };
            sleep_until(free_at).await;
        }
    }

    /// Records the result of a request.
    pub(super) fn note<T>(&self, result: Result<T, ArchivingError>) -> Option<T> {
        let mut state = self.state();
        match result {
            Ok(done) => {
                if Instant::now() >= state.stands_until && state.failing.take().is_some() {
                    tracing::info!("the archive takes what is written again");
                }
                state.reached_at = Some(Instant::now());
                Some(done)
            }
            Err(
                ArchivingError::NotLeader(_)
                | ArchivingError::NoMajority(_)
                | ArchivingError::NotApplied(_)
                | ArchivingError::Overtaken(_),
            ) => None,
            Err(error) => {
                state.fail(&error);
                state.paused_until = Instant::now() + PAUSE;
                None
            }
        }
    }

    /// Records a failure that will be retried shortly. It causes no pause, or one object would block all others during
    /// its retries. If they fail too, they pause by themselves.
    pub(super) fn note_tried_again(&self, error: &ArchivingError) {
        let mut state = self.state();
        state.fail(error);
        state.stands_until = Instant::now() + STANDS;
    }

    /// Records that the retries are over, so that their success counts. No other request may follow for a long time.
    pub(super) fn note_tried_no_more(&self) {
        self.state().stands_until = Instant::now();
    }
}

impl State {
    fn fail(&mut self, error: &ArchivingError) {
        let (now, sentence) = (Instant::now(), error.to_string());
        if self.failing.is_none() || now - self.told_at >= TELL_EVERY {
            tracing::warn!(error = sentence, "not archived");
            self.told_at = now;
        }
        let since = self.failing.take().map_or_else(task::time_of_day, |(_, since)| since);
        self.failing = Some((sentence, since));
        self.open = None;
    }
}

/// Converts an error from reading the cluster record, and adds advice if the key is the cause.
pub(super) fn with_advice(error: ArchiveError) -> ArchivingError {
    if !matches!(error, ArchiveError::Object(ObjectError { problem: Problem::OtherKey, .. })) {
        return error.into();
    }
    ArchivingError::Open(format!(
        "{error}: put the old encryption-key back into its Secret, as nothing there can be restored without it; or give \
         spec.backup.destination another prefix, or another volume, and archiving begins anew there"
    ))
}

fn time_of(bytes: u64, rate: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use ferrymq_archive::{ArchiveLocation, ClusterRecord, Destination, Key};
    use tempfile::TempDir;
    use tokio::time::{advance, pause, resume};

    use super::*;
    use crate::archiving::{Archiver, Archiving};

    /// The operator and the metrics ask for the figures again and again.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn nothing_else_waits_for_an_archive_that_hangs_as_it_is_opened() {
        const WITHIN: Duration = Duration::from_secs(5);
        let ((asks, asked), (answers, answered)) = (mpsc::channel::<()>(), mpsc::channel::<()>());
        let answered = Mutex::new(answered);
        let archive = ArchiveOpener::new(move || {
            asks.send(()).unwrap();
            assert!(answered.lock().unwrap().recv().is_err());
            Err("there is none".to_owned())
        });
        let settings =
            Archiving { archive, cluster: "orders".to_owned(), most_held_bytes: 0, most_bytes_a_second: None };
        let archiver = Arc::new(Archiver::new(settings));
        let begins = archiver.clone();
        let begun = tokio::spawn(async move { begins.begin("1", 0).await });
        asked.recv_timeout(WITHIN).unwrap();

        let (tells, told) = mpsc::channel();
        tokio::spawn(async move { tells.send(archiver.figures()).is_ok() });
        let figures = told.recv_timeout(WITHIN);
        drop(answers);
        assert!(figures.is_ok());
        assert!(!begun.await.unwrap());
    }

    /// One that reads its key from a secret, and that secret.
    fn with_secret(directory: &TempDir) -> (ArchiveClient, Arc<Mutex<[u8; 32]>>) {
        let destination = Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
        let secret = Arc::new(Mutex::new([0_u8; 32]));
        let read = secret.clone();
        let opener = ArchiveOpener::new(move || {
            let key = Key::new(read.lock().unwrap().as_slice()).unwrap();
            Ok(Archive::new(destination.clone(), "shop/orders/1", Some(key)))
        });
        (ArchiveClient::new(opener, None), secret)
    }

    #[tokio::test]
    async fn a_key_that_is_replaced_while_nothing_fails_is_noticed_until_the_old_one_is_back() {
        let directory = TempDir::new().unwrap();
        let (contact, secret) = with_secret(&directory);
        let archive = contact.archive().await.unwrap();
        let record = ClusterRecord { cluster_id: "1".to_owned(), name: "orders".to_owned(), began_at: 0 };
        archive.put_cluster(&record).await.unwrap();

        *secret.lock().unwrap() = [1; 32];
        pause();
        advance(KEY_STANDS).await;
        resume();
        // Also by who asks next, though nobody has noted it.
        for _ in 0..2 {
            let error = contact.archive().await.unwrap_err().to_string();
            assert!(error.contains("put the old encryption-key back"), "{error}");
        }
        *secret.lock().unwrap() = [0; 32];
        assert!(contact.archive().await.unwrap().has_key_of(&archive));
    }

    #[tokio::test]
    async fn an_archive_that_has_begun_is_not_opened_again_with_another_key() {
        let directory = TempDir::new().unwrap();
        let (contact, secret) = with_secret(&directory);
        let open_with = |byte: u8| {
            *secret.lock().unwrap() = [byte; 32];
            contact.note::<()>(Err(ArchivingError::Open("it is away".to_owned())));
            contact.archive()
        };
        open_with(1).await.unwrap();
        // Nothing is there yet.
        let archive = open_with(2).await.unwrap();
        let record = ClusterRecord { cluster_id: "1".to_owned(), name: "orders".to_owned(), began_at: 0 };
        archive.put_cluster(&record).await.unwrap();
        for byte in [3, 3, 1] {
            let error = open_with(byte).await.unwrap_err().to_string();
            assert!(error.contains("encrypted with another key"), "{error}");
        }
        assert!(open_with(2).await.unwrap().has_key_of(&archive));
    }

    #[tokio::test(start_paused = true)]
    async fn a_base_has_what_logs_leave_of_the_bandwidth_and_no_more() {
        let contact = ArchiveClient::new(ArchiveOpener::new(|| Err("there is none".to_owned())), Some(1000));
        let begun = Instant::now();
        let log = async {
            for _ in 0..3 {
                contact.have_turn(1000).await;
            }
            begun.elapsed().as_secs()
        };
        let base = async {
            for _ in 0..3 {
                contact.have_spare_turn(1000).await;
            }
            begun.elapsed().as_secs()
        };
        assert_eq!(tokio::join!(log, base), (2, 5));
    }

    #[tokio::test(start_paused = true)]
    async fn what_failed_is_tried_again_soon_also_while_a_base_takes_all_of_the_bandwidth() {
        let contact = ArchiveClient::new(ArchiveOpener::new(|| Err("there is none".to_owned())), Some(1));
        contact.have_spare_turn(1000).await;
        assert!(contact.note(contact.archive().await).is_none() && contact.is_pausing());
        sleep_until(Instant::now() + PAUSE).await;
        assert!(!contact.is_pausing());
    }

    #[tokio::test(start_paused = true)]
    async fn why_nothing_is_archived_is_logged_once_a_minute_though_each_time_it_is_another_object() {
        let contact = ArchiveClient::new(ArchiveOpener::new(|| Err("there is none".to_owned())), None);
        let mut told_at = Vec::new();
        for second in 0..=60 {
            contact.note::<()>(Err(ArchivingError::Open(format!("cannot write object {second}"))));
            told_at.push(contact.state().told_at);
            sleep_until(Instant::now() + PAUSE).await;
        }
        told_at.dedup();
        assert_eq!(told_at.len(), 2);
    }
}
