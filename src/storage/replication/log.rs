//! A group's log in the journal.
//!
//! Entries are records in the group's stream; so are the vote and the marks that record truncations and purges. An
//! entry stays in the journal while the state machine needs it, even after the log is purged, because it stores the
//! machine's messages. The journal deletes segments oldest first, so a mark outlives the records that it refers to, and
//! the needed records of an old segment are rewritten.
//!
//! Two rules make this crash-safe. A record is deleted only after the record that replaces or obsoletes it is durable.
//! And nothing derived from entries is written elsewhere before those entries are durable in the journal: see
//! [`GroupLog::on_disk`].

mod marks;
mod moving;
mod reading;
mod scrub;
mod storage;
#[cfg(test)]
mod tests;

use std::{
    io,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use ferrymq_journal::{AppendError, Journal, Payload as RecordPayload, Position, Record, RoomWanted};
use ferrymq_wire::Malformed;
use tokio::sync::{oneshot, watch};

pub use self::scrub::{Scrub, Scrubbed};
use crate::{
    blocking::blocking,
    codec,
    damage::Failure,
    election::Patience,
    log_index::{KEPT, LogIndex, OnDisk},
    types::{GroupId, LogId},
};

/// The number of entries to release in one batch.
const LET_GO_AT_A_TIME: usize = 4096;

/// The index and record of a needed entry, as it is sent to another replica or rewritten.
pub(crate) type LiveRecord = (u64, Bytes);

/// The log's queries to the state machine about entries.
pub(crate) trait Needs: Send + Sync {
    /// Returns whether the machine needs an entry. An unapplied entry counts as needed, because it is too early to
    /// tell.
    fn needs(&self, index: u64) -> bool;

    /// Returns `command`, reduced to the parts that the machine needs.
    fn compact(&self, index: u64, command: Bytes) -> Bytes;

    /// Returns the applied index, and the bytes that the machine needs of the entries up to it: see
    /// [`Machine::needed_bytes`](crate::Machine::needed_bytes).
    fn needed_bytes(&self) -> Option<(u64, u64)>;
}

/// A group's log. Clones are the same log.
#[derive(Clone)]
pub(crate) struct GroupLog {
    group: GroupId,
    journal: Journal,
    /// Lock order: this first, then the state machine, never the reverse.
    index: Arc<Mutex<LogIndex>>,
    machine: Arc<OnceLock<Box<dyn Needs>>>,
    /// The first unarchived index. Entries from here on are retained in full, whether the state machine needs them or
    /// not.
    held_from: Arc<AtomicU64>,
    /// An upper bound on the indexes of kept entries.
    kept_to: Arc<AtomicU64>,
    /// Has a receiver for each call of [`GroupLog::keep_sent`] whose records wait for the disk.
    keeping: watch::Sender<()>,
    /// See [`GroupLog::set_opening`].
    is_opening: Arc<AtomicBool>,
    on_disk: watch::Sender<OnDisk>,
    failure: Failure,
    pub(crate) patience: Patience,
    /// Whether openraft is waiting for a vote to become durable.
    pub(crate) saves_vote: watch::Sender<bool>,
}

impl GroupLog {
    /// Creates a log that retains the entries from `held_from` onwards in full.
    pub(crate) fn new(group: GroupId, journal: Journal, index: LogIndex, held_from: u64, failure: Failure) -> Self {
        let (on_disk, kept_to) = (index.on_disk(), Arc::new(AtomicU64::new(index.kept_to())));
        let (index, held_from) = (Arc::new(Mutex::new(index)), Arc::new(AtomicU64::new(held_from)));
        let (patience, saves_vote) = (Patience::default(), watch::Sender::new(false));
        Self {
            group,
            journal,
            index,
            machine: Arc::default(),
            held_from,
            kept_to,
            keeping: watch::Sender::new(()),
            is_opening: Arc::default(),
            on_disk,
            failure,
            patience,
            saves_vote,
        }
    }

    pub(crate) fn index(&self) -> MutexGuard<'_, LogIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn failure(&self) -> Failure {
        self.failure.clone()
    }

    /// Attaches the state machine once it is restored from its last snapshot, at index `applied`. Kept entries beyond
    /// that index are from an unfinished snapshot transfer, and are released.
    pub(crate) fn serve(&self, machine: Box<dyn Needs>, applied: u64) {
        // Only the first call counts, as there is one machine.
        let _ = self.machine.set(machine);
        let needs = |index: u64| index <= applied && self.needs(index);
        self.index().sweep(0..=u64::MAX, needs, |dead| self.journal.release(dead));
    }

    fn needs(&self, index: u64) -> bool {
        self.is_held(index) || self.machine.get().is_none_or(|machine| machine.needs(index))
    }

    /// Returns the journal bytes that the group needs: the parts of entries that the state machine needs, plus the full
    /// size of entries that are unapplied or retained from `held_from` onwards.
    pub(crate) fn needed_bytes(&self, held_from: u64) -> u64 {
        // Query the machine before locking the log: it may have to scan many queues.
        match self.machine.get().and_then(|machine| machine.needed_bytes()) {
            Some((applied, bytes)) => bytes + self.index().bytes_from(held_from.min(applied + 1)),
            None => self.index().bytes_from(0),
        }
    }

    /// Returns `command` for rewriting: in full if it is not archived yet, otherwise reduced to what the state machine
    /// needs.
    pub(crate) fn compact(&self, index: u64, command: Bytes) -> Bytes {
        match self.machine.get().filter(|_| !self.is_held(index)) {
            Some(machine) => machine.compact(index, command),
            None => command,
        }
    }

    /// Waits until `entry` and all entries before it are durable locally. An entry is applied as soon as a quorum has
    /// it, which need not include this replica, so every write of the resulting state waits for this. A crash in
    /// between would leave a state that refers to entries that the replica never gets again.
    pub(crate) async fn on_disk(&self, entry: LogId) -> io::Result<()> {
        #[cfg(feature = "simulation")]
        if crate::simulation::Flaw::StateBeforeEntries.is_set() {
            return Ok(());
        }
        let is_logged = self.index().slot(entry.index).is_some_and(|slot| slot.term == entry.leader_id.term);
        if !is_logged {
            // The entry was purged, which happens only after this wait, or belongs to a received snapshot.
            return Ok(());
        }
        let mut on_disk = self.on_disk.subscribe();
        let now = on_disk.wait_for(|now| now.failed || now.next > entry.index).await.map_err(io::Error::other)?;
        if now.failed { Err(io::Error::other("the journal takes no more")) } else { Ok(()) }
    }

    /// Makes the journal free its spare space, for a snapshot that did not fit on the disk.
    pub(crate) async fn make_room(&self) -> io::Result<()> {
        let journal = self.journal.clone();
        blocking(move || {
            journal.make_room();
            Ok(())
        })
        .await
    }

    /// Applies backpressure to publishers until the guard is dropped, for a snapshot that did not fit on the disk.
    pub(crate) fn want_room(&self) -> RoomWanted {
        self.journal.want_room()
    }

    /// Returns the first index that is retained in full because it is not archived yet.
    pub(crate) fn held_from(&self) -> u64 {
        self.held_from.load(Ordering::Acquire)
    }

    /// Returns whether the entry is retained in full for the archive.
    pub(crate) fn is_held(&self, index: u64) -> bool {
        index >= self.held_from()
    }

    /// Retains the entries from `first` onwards in full, and earlier ones only if the state machine needs them. Blocks.
    pub(crate) fn hold_from(&self, first: u64) {
        let before = self.held_from.fetch_max(first, Ordering::AcqRel);
        self.free_unneeded_among(before..first);
    }

    /// Releases the kept entries in `entries` that are not needed. Works in batches, and queries the machine without
    /// the log's lock: there may be tens of millions, and serving threads wait for that lock. Blocks.
    fn free_unneeded_among(&self, entries: Range<u64>) {
        let mut from = entries.start;
        while from < entries.end {
            let some: Vec<u64> = {
                let index = self.index();
                let kept = index.kept_from(from).map(|(entry, _)| entry).take_while(|entry| *entry < entries.end);
                kept.take(LET_GO_AT_A_TIME).collect()
            };
            let Some(last) = some.last() else { break };
            from = last + 1;
            let gone: Vec<u64> = some.into_iter().filter(|entry| !self.needs(*entry)).collect();
            let (Some(first), Some(last)) = (gone.first(), gone.last()) else { continue };
            let mut dead = Vec::new();
            let stays = |entry: u64| gone.binary_search(&entry).is_err();
            self.index().sweep(*first..=*last, stays, |position| dead.push(position));
            self.release(dead);
        }
    }

    /// Returns the bytes of the entries that are retained for the archive.
    pub(crate) fn held_bytes(&self) -> u64 {
        let mut index = self.index();
        let from = self.held_from();
        let kept = index.kept_length_from(from);
        let (first, next) = index.range();
        let logged = (from.max(first)..next).filter_map(|entry| index.slot(entry));
        kept + logged.map(|slot| u64::from(slot.position.length)).sum::<u64>()
    }

    fn record(&self, kind: u8, sequence: u64, payload: impl Into<RecordPayload>) -> Record {
        Record { stream: u64::from(self.group), kind, sequence, payload: payload.into() }
    }

    /// Appends one record and returns its position. `done` is called once it is durable.
    fn write(
        &self,
        record: Record,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) -> io::Result<Position> {
        let positions = self.journal.append(vec![record], done).map_err(|error| self.failed(error))?;
        positions.first().copied().ok_or_else(|| io::Error::other("the journal gave no position"))
    }

    fn failed(&self, error: AppendError) -> io::Error {
        self.failure.report(&error);
        io::Error::other(error)
    }

    fn release(&self, dead: impl IntoIterator<Item = Position>) {
        let mut dead = dead.into_iter().peekable();
        if dead.peek().is_some() {
            self.journal.release_all(dead);
        }
    }

    /// Releases the `dead` records once the record `by` is durable.
    fn release_after(&self, by: Position, dead: impl IntoIterator<Item = Position>) {
        let mut dead = dead.into_iter().peekable();
        if dead.peek().is_some() {
            self.journal.release_after(by, dead);
        }
    }

    /// Frees `entries`, which the state machine no longer needs.
    pub(crate) fn free(&self, entries: &[u64]) {
        if entries.is_empty() {
            return;
        }
        let dead: Vec<Position> = {
            let mut index = self.index();
            entries.iter().filter(|entry| !self.is_held(**entry)).filter_map(|entry| index.free(*entry)).collect()
        };
        self.release(dead);
    }

    /// Drops the kept copy of an entry that was just applied from the log, which has it in full. A copy from an
    /// unfinished snapshot transfer may be compacted, and would hide the full one.
    pub(crate) fn applied(&self, entry: u64) {
        if entry <= self.kept_to.load(Ordering::Acquire) {
            let freed = self.index().free_logged(entry);
            if let Some((dead, by)) = freed {
                self.release_after(by, [dead]);
            }
        }
    }

    /// After a snapshot is installed, releases the entries that the new state does not need. Kept entries beyond the
    /// snapshot stay: they arrived for the next one. Blocks.
    pub(crate) fn sweep(&self) {
        self.free_unneeded_among(0..u64::MAX);
    }

    /// Closes the log and returns its index.
    pub(crate) fn into_index(self) -> LogIndex {
        self.index().hand_over()
    }

    /// Waits for the result of an append.
    async fn synced(&self, told: oneshot::Receiver<Result<(), AppendError>>) -> io::Result<()> {
        told.await.map_err(io::Error::other)?.map_err(|error| self.failed(error))
    }

    /// Stores rewritten live entries. Returns once they are durable.
    pub(crate) async fn keep(&self, entries: Vec<LiveRecord>) -> io::Result<()> {
        self.keep_holding(entries, None).await
    }

    /// Like `keep`, for entries that arrived with a snapshot and may be resent: see [`GroupLog::until_sent_are_kept`].
    pub(crate) async fn keep_sent(&self, entries: Vec<LiveRecord>) -> io::Result<()> {
        self.keep_holding(entries, Some(self.keeping.subscribe())).await
    }

    async fn keep_holding(&self, entries: Vec<LiveRecord>, waiting: Option<watch::Receiver<()>>) -> io::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let terms = entries.iter().map(|(index, record)| Ok((*index, codec::entry_term(record)?)));
        let terms: Vec<(u64, u64)> = terms.collect::<Result<_, Malformed>>().map_err(io::Error::other)?;
        let records = entries.into_iter().map(|(index, record)| self.record(KEPT, index, record)).collect();
        let (tell, told) = told();
        // The journal's callback owns `waiting`, because the records stay queued even if the caller gives up.
        let tell = move |result: Appended| {
            drop(waiting);
            tell(result);
        };
        let positions = {
            // Check and append under one lock: an entry after the forget mark would make the next start keep the old
            // snapshot.
            let index = self.index();
            index.in_use()?;
            self.journal.append(records, tell).map_err(|error| self.failed(error))?
        };
        let mut unkept = Unkept { log: self, positions };
        self.synced(told).await?;
        let dead: Vec<Position> = {
            let mut index = self.index();
            index.in_use()?;
            let positions = std::mem::take(&mut unkept.positions);
            self.kept_to.fetch_max(terms.iter().map(|(entry, _)| *entry).max().unwrap_or(0), Ordering::AcqRel);
            let kept = terms.into_iter().zip(positions);
            kept.filter_map(|((entry, term), position)| index.keep(entry, term, position)).collect()
        };
        self.release(dead);
        Ok(())
    }

    /// Waits until no entries passed to [`GroupLog::keep_sent`] are waiting for the disk.
    pub(crate) async fn until_sent_are_kept(&self) {
        self.keeping.closed().await;
    }

    /// Frees those of `entries` that the state machine has stopped needing meanwhile.
    pub(crate) fn free_unneeded(&self, entries: &[u64]) {
        let gone: Vec<u64> = entries.iter().copied().filter(|entry| !self.needs(*entry)).collect();
        self.free(&gone);
    }
}

/// A guard for records that are not in the index yet. It releases them if they never get there, for example on
/// cancellation. Nobody else would, and they would pin their segment and all later ones.
struct Unkept<'a> {
    log: &'a GroupLog,
    positions: Vec<Position>,
}

impl Drop for Unkept<'_> {
    fn drop(&mut self) {
        self.log.release(self.positions.iter().copied());
    }
}

/// The result of an append.
type Appended = Result<(), AppendError>;

/// Returns an append callback, and the receiver of its result.
fn told() -> (impl FnOnce(Appended) + Send + 'static, oneshot::Receiver<Appended>) {
    let (tell, told) = oneshot::channel();
    let tell = move |result| {
        // The receiver may have given up.
        let _ = tell.send(result);
    };
    (tell, told)
}
