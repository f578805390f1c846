//! Opens the journal, sorts its records by group, and maintains it.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use ferrymq_journal::{Disk, DiskWait, FoundDead, Journal, Options, Statistics};
use ferrymq_pages::PageStore;
use tokio::sync::watch;

use crate::{
    cleaning,
    damage::{Damage, Failure},
    log::GroupLog,
    log_index::LogIndex,
    page_file::{self, PageFile},
    snapshot::{self, SnapshotError, SnapshotFile},
    task,
    types::{GroupId, LogId, Snapshot},
};

/// The directory of the snapshots in a node's data.
const SNAPSHOTS: &str = "snapshots";

/// The node's data could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The journal could not be opened.
    #[error("cannot open the journal in {directory}")]
    Journal {
        /// Where it is.
        directory: PathBuf,
        /// Why.
        #[source]
        source: ferrymq_journal::OpenError,
    },
    /// A snapshot cannot be read.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The directory of the snapshots cannot be made or read.
    #[error("cannot make or read {directory}")]
    Directory {
        /// The directory.
        directory: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
}

impl OpenError {
    /// Another process has the journal open.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::Journal { source: ferrymq_journal::OpenError::Locked { .. }, .. })
    }

    /// Returns the damage, if the error means that data on disk is lost or corrupt.
    #[must_use]
    pub fn damage(&self) -> Option<Damage> {
        match self {
            Self::Journal { source, .. } => {
                let (path, offset) = source.damage()?;
                Some(Damage { path: path.to_owned(), offset, problem: source.to_string() })
            }
            Self::Snapshot(error) => error.damage(),
            Self::Directory { .. } => None,
        }
    }
}

/// A group's log.
enum Log {
    /// Not in use: recovered from disk, or returned by its group.
    Closed(Box<LogIndex>),
    /// A group is opening the log, and locks it while it scans all kept entries, which can take minutes. Serving
    /// threads meanwhile get the values from when it was closed.
    Opening { log: GroupLog, bytes: u64, forgotten: Option<LogId> },
    /// In use by a group.
    Open(GroupLog),
}

impl Log {
    fn is_blank(&self) -> bool {
        matches!(self, Self::Closed(index) if index.is_blank())
    }
}

/// A node's journal, and what each group has in it.
pub struct Store {
    disk: Arc<dyn Disk>,
    snapshots: PathBuf,
    /// The snapshots and file sizes that were read on opening, cached until first use.
    read: Mutex<HashMap<GroupId, (Snapshot, u64)>>,
    journal: Journal,
    logs: Mutex<HashMap<GroupId, Log>>,
    pages: Arc<PageFile>,
    failure: Failure,
    /// Set if entries are retained in full until they are archived: each group's first unarchived index, as known at
    /// startup.
    archived: OnceLock<BTreeMap<GroupId, u64>>,
    /// Indexes of the journal are being written.
    indexing: Arc<AtomicBool>,
    /// Bytes that the journal had when it was opened.
    found: u64,
    /// The bytes rewritten to free old segments.
    written_again: AtomicU64,
    /// The peak of the journal's needed bytes.
    most_needed: AtomicU64,
}

impl Store {
    /// Opens `<directory>/journal` and `<directory>/snapshots`, creating them if missing. Reads the journal's indexes
    /// and its last segment, so call it only where blocking is allowed.
    ///
    /// # Errors
    ///
    /// [`OpenError`]: the directory is in use, or damaged; see [`OpenError::damage`].
    pub fn open(disk: Arc<dyn Disk>, directory: PathBuf, options: Options) -> Result<Self, OpenError> {
        let snapshots = directory.join(SNAPSHOTS);
        disk.create_directory(&snapshots)
            .map_err(|source| OpenError::Directory { directory: snapshots.clone(), source })?;
        let path = directory.join("journal");
        let mut groups: HashMap<GroupId, LogIndex> = HashMap::new();
        let mut dead = FoundDead::default();
        let failure = Failure::new();
        let pages = Arc::new(PageFile::new(disk.clone(), directory.join(page_file::NAME), failure.clone()));
        let journal = Journal::open(disk.clone(), &path, options, &mut |head| {
            let group = GroupId::try_from(head.stream).map_err(|_| "a record is of no group")?;
            dead.extend(groups.entry(group).or_insert_with(|| LogIndex::new(pages.clone())).recover(&head)?);
            Ok(())
        })
        .map_err(|source| OpenError::Journal { directory: path, source })?;
        // Only after the journal is locked: the files might belong to another process.
        remove_unfinished(&*disk, &snapshots)
            // A killed process may have renamed a snapshot into place without syncing, and purging the log relies on
            // that snapshot.
            .and_then(|()| disk.sync_directory(&snapshots))
            .and_then(|()| pages.remove_unused())
            .map_err(|source| OpenError::Directory { directory: directory.clone(), source })?;
        dead.extend(groups.values_mut().flat_map(LogIndex::settle));
        journal.release_found(dead);
        for log in groups.values_mut() {
            log.release_forgotten(|position| journal.release(position));
        }
        #[cfg(feature = "simulation")]
        crate::simulation::forget_damaged(&*disk, &snapshots, &mut groups);
        remove_forgotten(&*disk, &snapshots, &groups)?;
        let read = whole_snapshots(&*disk, &snapshots, &groups)?;
        let logs = groups.into_iter().map(|(group, log)| (group, Log::Closed(Box::new(log)))).collect();
        let told = failure.clone();
        journal.on_damage(move |error| told.read(error));
        let found = journal.statistics().bytes;
        Ok(Self {
            disk,
            snapshots,
            read: Mutex::new(read),
            journal,
            logs: Mutex::new(logs),
            pages,
            failure,
            archived: OnceLock::new(),
            indexing: Arc::default(),
            found,
            written_again: AtomicU64::new(0),
            most_needed: AtomicU64::new(0),
        })
    }

    /// Subscribes to the reason why the journal has stopped or must stop. Once it is set, the process must exit and be
    /// restarted.
    #[must_use]
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }

    /// Stops the node for a reason other than its disk. [`Store::failure`] reports `reason`.
    pub fn give_up(&self, reason: &str) {
        self.failure.give_up(reason);
    }

    /// Returns the timestamp of the latest command in any log, in milliseconds since 1970, or `None` if there is none.
    /// Blocks.
    ///
    /// # Errors
    ///
    /// The disk failed, or what is on it is damaged.
    pub fn last_time(&self) -> io::Result<Option<u64>> {
        let (mut last, mut open) = (None, Vec::new());
        for (group, log) in self.logs().iter_mut() {
            match log {
                Log::Open(log) | Log::Opening { log, .. } => open.push(log.clone()),
                Log::Closed(index) => {
                    let closed = self.log_of(*group, *std::mem::take(index));
                    let time = closed.last_time();
                    *log = Log::Closed(Box::new(closed.into_index()));
                    last = last.max(time?);
                }
            }
        }
        // Read without holding the lock on `logs`, which others need.
        for log in open {
            last = last.max(log.last_time()?);
        }
        Ok(last)
    }

    /// Registers `note` to receive damage before [`Store::failure`] reports it. It should persist the damage for the
    /// next start, which must not serve the remaining data. Only the first call takes effect.
    pub fn on_damage(&self, note: impl Fn(&Damage) + Send + Sync + 'static) {
        self.failure.on_damage(Box::new(note));
    }

    /// Returns the store to which state machines can page out large, idle parts of their state.
    #[must_use]
    pub fn pages(&self) -> Arc<dyn PageStore> {
        self.pages.clone()
    }

    /// Makes groups opened from now on retain their entries in full, from the first one not known to be archived, until
    /// [`Group::hold_from`](crate::Group::hold_from) reports them archived. Only the first call takes effect.
    pub fn hold_logs(&self, archived: BTreeMap<GroupId, u64>) {
        // An error means that it was already set.
        let _ = self.archived.set(archived);
    }

    /// Returns whether no group has a log or a snapshot here.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let has_snapshots = !self.read.lock().unwrap_or_else(PoisonError::into_inner).is_empty();
        !has_snapshots && self.logs().is_empty()
    }

    fn logs(&self) -> MutexGuard<'_, HashMap<GroupId, Log>> {
        self.logs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the journal's indexes in the background, to speed up the next opening. Call this every few seconds.
    pub fn upkeep(&self) {
        self.refresh_closed();
        if self.indexing.swap(true, Ordering::Relaxed) {
            return;
        }
        let (journal, indexing) = (self.journal.clone(), self.indexing.clone());
        task::spawn(task::blocking(move || {
            if let Err(error) = journal.write_indexes() {
                tracing::error!(error = &error as &dyn std::error::Error, "the journal cannot be read");
            }
            indexing.store(false, Ordering::Relaxed);
        }));
    }

    /// Keeps the data locked until this process exits, even after the store is closed, because a snapshot may still be
    /// written then.
    pub fn keep_locked(&self) {
        self.journal.keep_locked();
    }

    /// Waits for pending writes, and closes the journal.
    pub fn close(&self) {
        self.journal.close();
    }

    /// Returns the disk operation that the journal is waiting for, if any.
    #[must_use]
    pub fn disk_wait(&self) -> Option<DiskWait> {
        self.journal.disk_wait()
    }

    /// Returns the journal's counters since it was opened, and its current size.
    #[must_use]
    pub fn journal_statistics(&self) -> Statistics {
        self.journal.statistics()
    }

    /// Returns the segment before which all segments should be cleaned, or 0 for none. That is due when much of the
    /// journal is garbage and their live records pin the rest. Call this before each
    /// [`Group::upkeep`](crate::Group::upkeep).
    #[must_use]
    pub fn clean_before(&self) -> u64 {
        self.to_clean().clean_before(&self.journal.segments())
    }

    /// Returns the oldest segment if space is short and that segment is due for cleaning. Returns `None` if there is
    /// space, or cleaning would free none.
    #[must_use]
    pub fn cleaned_for_room(&self) -> Option<u64> {
        if !self.is_short_of_space() || self.clean_before() == 0 {
            return None;
        }
        self.journal.segments().first().map(|oldest| oldest.segment)
    }

    /// Returns whether space is short and stays so because of unarchived entries: without them, cleaning would free
    /// space.
    #[must_use]
    pub fn is_short_for_what_is_held(&self) -> bool {
        self.is_short_of_space()
            && self.to_clean().pays_only_with(self.needed_bytes(|_| u64::MAX), &self.journal.segments())
    }

    pub(crate) fn to_clean(&self) -> cleaning::Journal {
        let written_again = self.written_again.load(Ordering::Relaxed);
        let needed = self.needed_bytes(GroupLog::held_from);
        cleaning::Journal {
            needed,
            fallen: self.most_needed.fetch_max(needed, Ordering::Relaxed).saturating_sub(needed),
            room: self.journal.room(),
            is_short: self.journal.is_short_of_space(),
            left: self.journal.left_in_segment(),
            written_again,
            written: (self.found + self.journal.statistics().appended_bytes).saturating_sub(written_again),
        }
    }

    /// Limits `wanted` to the segments that may be cleaned now. There must be space for all their needed records until
    /// the first of them is deleted.
    pub(crate) fn clean_now(&self, wanted: u64) -> u64 {
        if !self.journal.is_short_of_space() {
            return wanted;
        }
        self.journal.segments().first().map_or(0, |oldest| wanted.min(oldest.segment + 1))
    }

    /// Returns whether `these` records of the oldest segment may be rewritten, after those in `passed` were skipped.
    /// They may not if the rest of that segment would not fit: nothing would be freed, and all settlements would wait
    /// behind them forever.
    pub(crate) fn may_write_again(&self, these: cleaning::Again, passed: cleaning::Again) -> bool {
        if !self.journal.is_in_last_segment() {
            return true;
        }
        let live = self.journal.segments().first().map_or(0, |oldest| oldest.live_bytes);
        cleaning::all_fits(live, these, passed, self.journal.left_in_segment())
    }

    /// Returns whether the journal is in its last segment, and less than `bytes` is free outside it.
    pub(crate) fn lacks_beside_last_segment(&self, bytes: u64) -> bool {
        self.journal.is_in_last_segment() && self.journal.room().is_some_and(|room| room < bytes)
    }

    /// Returns the journal bytes that the groups need, if each retains its entries in full from the index that
    /// `held_from` returns.
    fn needed_bytes(&self, held_from: impl Fn(&GroupLog) -> u64) -> u64 {
        let (mut bytes, mut open) = (0, Vec::new());
        for log in self.logs().values() {
            match log {
                Log::Closed(index) => bytes += index.bytes_from(0),
                Log::Opening { bytes: found, .. } => bytes += found,
                Log::Open(log) => open.push(log.clone()),
            }
        }
        // Query the state machines without holding the lock on `logs`.
        bytes + open.iter().map(|log| log.needed_bytes(held_from(log))).sum::<u64>()
    }

    /// Counts `bytes` as rewritten to free old segments. They include record headers, as the journal's counters do.
    pub(crate) fn writes_again(&self, bytes: u64) {
        self.written_again.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Checks out a group's log, exclusively until it is returned: a second instance would be empty and lack the
    /// group's votes.
    pub(crate) fn log(&self, group: GroupId) -> io::Result<GroupLog> {
        let mut logs = self.logs();
        let index = match logs.remove(&group) {
            None => LogIndex::new(self.pages.clone()),
            Some(Log::Closed(found)) => *found,
            Some(open) => {
                logs.insert(group, open);
                return Err(io::Error::other(format!("the log of shard {group} is open already")));
            }
        };
        let log = self.log_of(group, index);
        logs.insert(group, Log::Open(log.clone()));
        Ok(log)
    }

    fn log_of(&self, group: GroupId, index: LogIndex) -> GroupLog {
        let held_from = self.archived.get().map_or(u64::MAX, |known| known.get(&group).copied().unwrap_or(0));
        GroupLog::new(group, self.journal.clone(), index, held_from, self.failure.clone())
    }

    /// Marks a group's log as opening until [`Store::has_opened`], so that nobody waits for its lock.
    pub(crate) fn begins_to_open(&self, group: GroupId, log: &GroupLog) {
        let opening = {
            let index = log.index();
            Log::Opening { log: log.clone(), bytes: index.bytes_from(0), forgotten: index.forgotten() }
        };
        self.logs().insert(group, opening);
    }

    /// Marks a group's log as open: its state machine is restored, and the log keeps only the entries that it needs.
    pub(crate) fn has_opened(&self, group: GroupId, log: &GroupLog) {
        self.logs().insert(group, Log::Open(log.clone()));
    }

    /// Takes back a log that is no longer used, so that the group can be opened again.
    pub(crate) fn give_back(&self, group: GroupId, log: GroupLog) {
        // The replaced value is a clone of the same log. Drop it after the lock is released.
        let given_back = self.logs().insert(group, Log::Closed(Box::new(log.into_index())));
        drop(given_back);
    }

    /// Returns whether `group` has entries here or is open.
    #[must_use]
    pub fn holds(&self, group: GroupId) -> bool {
        self.logs().get(&group).is_some_and(|log| !log.is_blank())
    }

    /// Returns the term and index at which a group's log ended when it was forgotten, or zeros if it never was. The
    /// replica votes for no candidate whose log is behind that.
    #[must_use]
    pub fn once_had(&self, group: GroupId) -> (u64, u64) {
        let forgotten = match self.logs().get(&group) {
            Some(Log::Closed(index)) => index.forgotten(),
            Some(Log::Opening { forgotten, .. }) => *forgotten,
            Some(Log::Open(log)) => log.index().forgotten(),
            None => None,
        };
        forgotten.map_or((0, 0), |last| (last.leader_id.term, last.index))
    }

    /// Returns the groups that have entries here or are open.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.logs().iter().filter(|(_, log)| !log.is_blank()).map(|(group, _)| *group).collect()
    }

    /// Forgets all data of a group that is not open: see [`Group::forget`](crate::Group::forget).
    ///
    /// # Errors
    ///
    /// It is open, or the journal failed, or its snapshot cannot be removed.
    pub async fn forget(&self, group: GroupId) -> io::Result<()> {
        let log = self.log(group)?;
        log.forget().await?;
        let removed = self.snapshot(group).remove().await;
        self.give_back(group, log);
        removed
    }

    /// Rewrites the marks of closed groups, so that they do not pin old segments.
    fn refresh_closed(&self) {
        let current = self.journal.current_segment();
        for (group, log) in self.logs().iter_mut() {
            let Log::Closed(index) = log else { continue };
            let open = self.log_of(*group, *std::mem::take(index));
            if let Err(error) = open.refresh(current) {
                tracing::warn!(group, %error, "what is left of a shard was not written again");
            }
            *log = Log::Closed(Box::new(open.into_index()));
        }
    }

    pub(crate) fn snapshot(&self, group: GroupId) -> SnapshotFile {
        let read = self.read.lock().unwrap_or_else(PoisonError::into_inner).remove(&group);
        SnapshotFile::new(self.disk.clone(), self.snapshots.join(snapshot::name_of(group)), read, self.failure.clone())
    }

    /// Returns whether the disk is nearly full. The broker should then stop accepting messages, while it can still
    /// record settlements.
    #[must_use]
    pub fn is_short_of_space(&self) -> bool {
        self.journal.is_short_of_space()
    }

    /// Returns the disk space still available to the journal in bytes, or `None` if the disk does not report it.
    #[must_use]
    pub fn room(&self) -> Option<u64> {
        self.journal.room()
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.journal
    }
}

/// Frees space by removing the temporary files of an earlier process from a node's data: pages and unfinished
/// snapshots. [`Store::open`] does this too. Nobody may have the data open.
///
/// # Errors
///
/// The disk's error.
pub fn remove_left_behind(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    remove_unfinished(disk, &directory.join(SNAPSHOTS))?;
    match disk.remove(&directory.join(page_file::NAME)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes partly received and partly written snapshots.
fn remove_unfinished(disk: &dyn Disk, snapshots: &Path) -> io::Result<()> {
    let names = match disk.list(snapshots) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names?,
    };
    for name in names.iter().filter(|name| snapshot::is_unfinished(name)) {
        disk.remove(&snapshots.join(name))?;
    }
    Ok(())
}

/// Removes the snapshots that are left over from forgotten groups.
fn remove_forgotten(disk: &dyn Disk, directory: &Path, groups: &HashMap<GroupId, LogIndex>) -> Result<(), OpenError> {
    for group in groups.iter().filter(|(_, log)| log.is_forgotten()).map(|(group, _)| *group) {
        snapshot::remove(disk, &directory.join(snapshot::name_of(group)))
            .map_err(|source| OpenError::Directory { directory: directory.to_owned(), source })?;
    }
    Ok(())
}

/// Reads all snapshots, verifying every byte, and returns them with their file sizes. Checks that each log has the
/// snapshot that precedes it.
fn whole_snapshots(
    disk: &dyn Disk,
    directory: &Path,
    groups: &HashMap<GroupId, LogIndex>,
) -> Result<HashMap<GroupId, (Snapshot, u64)>, OpenError> {
    let names =
        disk.list(directory).map_err(|source| OpenError::Directory { directory: directory.to_owned(), source })?;
    let mut whole: HashMap<GroupId, (Snapshot, u64)> = HashMap::new();
    for group in names.iter().filter_map(|name| snapshot::group_of(name)) {
        let read = snapshot::read(disk, &directory.join(snapshot::name_of(group)))?;
        whole.extend(read.map(|read| (group, read)));
    }
    for (group, log) in groups {
        let found = whole.get(group).map(|(found, _)| found);
        reaches_log(&directory.join(snapshot::name_of(*group)), found, log)?;
    }
    Ok(whole)
}

/// Checks that a purged log has a snapshot, `found` at `path`, that reaches the start of the log. A log is purged only
/// up to a durable snapshot, and an earlier one never replaces that.
pub(crate) fn reaches_log(path: &Path, found: Option<&Snapshot>, log: &LogIndex) -> Result<(), SnapshotError> {
    // Compare indexes only: the purged term may be a guess.
    let Some(purged) = log.purged().map(|id| id.index) else { return Ok(()) };
    let Some(found) = found else { return Err(SnapshotError::Missing { path: path.to_owned() }) };
    if found.meta.last_log_id.is_none_or(|last| last.index < purged) {
        return Err(SnapshotError::Stale { path: path.to_owned(), purged });
    }
    Ok(())
}
