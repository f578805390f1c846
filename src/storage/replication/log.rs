//! A group's log in the journal.
//!
//! Entries are records of the group's stream; so are the vote, and marks that say what was cut off at either end. An entry
//! stays in the journal for as long as the machine needs it, also after the log was purged: it is where the machine's
//! messages lie. The journal drops its segments only from the oldest on, so a mark outlives the records that it speaks of,
//! and what is needed of an old segment is written again.
//!
//! Two rules keep that true whenever the process is killed. What takes the place of a record, or says that it means
//! nothing any more, is on the disk before the record goes. And nothing that was made of entries is written anywhere else
//! before the journal has these entries on the disk: see [`GroupLog::on_disk`].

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

/// Entries that are let go of at a time.
const LET_GO_AT_A_TIME: usize = 4096;

/// An entry that the machine needs, as it goes to another replica or is written again: index and record.
pub(crate) type KeptEntry = (u64, Bytes);

/// What is asked of the machine about entries.
pub(crate) trait Needs: Send + Sync {
    /// Whether it needs an entry. One that it has not applied is needed: nobody knows better yet.
    fn needs(&self, index: u64) -> bool;

    /// A command, with only what the machine needs of it.
    fn compact(&self, index: u64, command: Bytes) -> Bytes;

    /// The last entry that it has applied, and what it needs of all up to that: see
    /// [`Machine::needed_bytes`](crate::Machine::needed_bytes).
    fn needed_bytes(&self) -> Option<(u64, u64)>;
}

/// A group's log. Clones are the same log.
#[derive(Clone)]
pub(crate) struct GroupLog {
    group: GroupId,
    journal: Journal,
    /// Whoever holds this may lock the machine, and never the other way round.
    index: Arc<Mutex<LogIndex>>,
    machine: Arc<OnceLock<Box<dyn Needs>>>,
    /// Entries from this one on are kept whole, whether the machine needs them or not: they are not archived yet.
    held_from: Arc<AtomicU64>,
    /// No entry behind this one is kept beside the log.
    kept_to: Arc<AtomicU64>,
    /// Has a receiver for each call of [`GroupLog::keep_sent`] whose records wait for the disk.
    keeping: watch::Sender<()>,
    /// See [`GroupLog::set_opening`].
    is_opening: Arc<AtomicBool>,
    on_disk: watch::Sender<OnDisk>,
    failure: Failure,
    pub(crate) patience: Patience,
    /// Whether openraft waits for a vote to come to the disk.
    pub(crate) saves_vote: watch::Sender<bool>,
}

impl GroupLog {
    /// A log of which entries from `held_from` on are kept whole.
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

    /// Says who is asked, once the machine has the state of its last snapshot, which is that of this index. What is kept
    /// beyond it came with a state that did not come to its end.
    pub(crate) fn serve(&self, machine: Box<dyn Needs>, applied: u64) {
        // Only the first, as there is one machine.
        let _ = self.machine.set(machine);
        let needs = |index: u64| index <= applied && self.needs(index);
        self.index().sweep(0..=u64::MAX, needs, |dead| self.journal.release(dead));
    }

    fn needs(&self, index: u64) -> bool {
        self.is_held(index) || self.machine.get().is_none_or(|machine| machine.needs(index))
    }

    /// Bytes of the journal that the group needs: what the machine needs of entries, and all of those that it has not applied,
    /// or that are kept whole from `held_from` on.
    pub(crate) fn needed_bytes(&self, held_from: u64) -> u64 {
        // The machine is asked before the log is locked: it may have to go through many queues.
        match self.machine.get().and_then(|machine| machine.needed_bytes()) {
            Some((applied, bytes)) => bytes + self.index().bytes_from(held_from.min(applied + 1)),
            None => self.index().bytes_from(0),
        }
    }

    /// A command as it is to be written again: whole where it is not archived yet, else with what the machine needs of it.
    pub(crate) fn compact(&self, index: u64, command: Bytes) -> Bytes {
        match self.machine.get().filter(|_| !self.is_held(index)) {
            Some(machine) => machine.compact(index, command),
            None => command,
        }
    }

    /// Returns when an entry of the log is on this disk, and with it all before it. An entry is applied as soon as a
    /// majority has it, which need not be this replica: whatever is written of the state that it led to waits for this.
    /// Killed in between, the replica would have a state that speaks of entries which it never gets again.
    pub(crate) async fn on_disk(&self, entry: LogId) -> io::Result<()> {
        #[cfg(feature = "simulation")]
        if crate::simulation::Flaw::StateBeforeEntries.is_set() {
            return Ok(());
        }
        let is_logged = self.index().slot(entry.index).is_some_and(|slot| slot.term == entry.leader_id.term);
        if !is_logged {
            // It was purged, which comes after this, or is part of a state that came from elsewhere.
            return Ok(());
        }
        let mut on_disk = self.on_disk.subscribe();
        let now = on_disk.wait_for(|now| now.failed || now.next > entry.index).await.map_err(io::Error::other)?;
        if now.failed { Err(io::Error::other("the journal takes no more")) } else { Ok(()) }
    }

    /// Has the journal give back the space that it can spare, for a state that did not fit on the disk.
    pub(crate) async fn make_room(&self) -> io::Result<()> {
        let journal = self.journal.clone();
        blocking(move || {
            journal.make_room();
            Ok(())
        })
        .await
    }

    /// Has publishers wait until this is dropped, for a state that did not fit on the disk.
    pub(crate) fn want_room(&self) -> RoomWanted {
        self.journal.want_room()
    }

    /// The first entry that is kept whole, because it is not archived yet.
    pub(crate) fn held_from(&self) -> u64 {
        self.held_from.load(Ordering::Acquire)
    }

    /// It is kept whole.
    pub(crate) fn is_held(&self, index: u64) -> bool {
        index >= self.held_from()
    }

    /// Entries from this one on are kept whole; those before it only where the machine needs them. Blocks.
    pub(crate) fn hold_from(&self, first: u64) {
        let before = self.held_from.fetch_max(first, Ordering::AcqRel);
        self.free_unneeded_among(before..first);
    }

    /// Lets go of those of these entries that are kept and not needed. Some at a time, and the log is not locked while the machine
    /// is asked: they may be tens of millions, and threads that serve wait for that lock. Blocks.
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

    /// Bytes of entries that are kept whole.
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

    /// Appends one record, and gives its position; `done` is told when it is on disk.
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

    /// These are dead by that record, and not before it is on the disk.
    fn release_after(&self, by: Position, dead: impl IntoIterator<Item = Position>) {
        let mut dead = dead.into_iter().peekable();
        if dead.peek().is_some() {
            self.journal.release_after(by, dead);
        }
    }

    /// The machine needs these entries no more.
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

    /// The machine has applied an entry of the log, which has it whole from then on. Of what came in with a state that did not
    /// come to its end some may be left out, and nobody would find more of it.
    pub(crate) fn applied(&self, entry: u64) {
        if entry <= self.kept_to.load(Ordering::Acquire) {
            let freed = self.index().free_logged(entry);
            if let Some((dead, by)) = freed {
                self.release_after(by, [dead]);
            }
        }
    }

    /// The machine has another state now, that of a snapshot: keeps what it needs. What is kept beyond it came in for the
    /// next one. Blocks.
    pub(crate) fn sweep(&self) {
        self.free_unneeded_among(0..u64::MAX);
    }

    /// The index, where the log is used no more.
    pub(crate) fn into_index(self) -> LogIndex {
        self.index().hand_over()
    }

    /// Waits until the journal has told.
    async fn synced(&self, told: oneshot::Receiver<Result<(), AppendError>>) -> io::Result<()> {
        told.await.map_err(io::Error::other)?.map_err(|error| self.failed(error))
    }

    /// Keeps entries that are written again; returns when they are on disk.
    pub(crate) async fn keep(&self, entries: Vec<KeptEntry>) -> io::Result<()> {
        self.keep_holding(entries, None).await
    }

    /// The same for those that came with a snapshot, and may be sent again: see [`GroupLog::until_sent_are_kept`].
    pub(crate) async fn keep_sent(&self, entries: Vec<KeptEntry>) -> io::Result<()> {
        self.keep_holding(entries, Some(self.keeping.subscribe())).await
    }

    async fn keep_holding(&self, entries: Vec<KeptEntry>, waiting: Option<watch::Receiver<()>>) -> io::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let terms = entries.iter().map(|(index, record)| Ok((*index, codec::entry_term(record)?)));
        let terms: Vec<(u64, u64)> = terms.collect::<Result<_, Malformed>>().map_err(io::Error::other)?;
        let records = entries.into_iter().map(|(index, record)| self.record(KEPT, index, record)).collect();
        let (tell, told) = told();
        // Held by the journal, and not here: the records wait there also when nobody waits for them any more.
        let tell = move |result: Appended| {
            drop(waiting);
            tell(result);
        };
        let positions = {
            // Locked for both: by an entry behind the mark of what was forgotten, the next start would keep the snapshot of before.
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

    /// Returns when nothing that was given to [`GroupLog::keep_sent`] waits for the disk.
    pub(crate) async fn until_sent_are_kept(&self) {
        self.keeping.closed().await;
    }

    /// What was kept is needed no more, where the machine let go of it meanwhile.
    pub(crate) fn free_unneeded(&self, entries: &[u64]) {
        let gone: Vec<u64> = entries.iter().copied().filter(|entry| !self.needs(*entry)).collect();
        self.free(&gone);
    }
}

/// Records that the index does not know of yet. They are released where it never comes to that, also because whoever waited for
/// them is gone: nobody else would, and no segment from theirs on would go.
struct Unkept<'a> {
    log: &'a GroupLog,
    positions: Vec<Position>,
}

impl Drop for Unkept<'_> {
    fn drop(&mut self) {
        self.log.release(self.positions.iter().copied());
    }
}

/// What became of records that were appended.
type Appended = Result<(), AppendError>;

/// What tells that a record is on the disk, and where that is heard.
fn told() -> (impl FnOnce(Appended) + Send + 'static, oneshot::Receiver<Appended>) {
    let (tell, told) = oneshot::channel();
    let tell = move |result| {
        // Whoever waited may have given up.
        let _ = tell.send(result);
    };
    (tell, told)
}
