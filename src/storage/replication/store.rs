//! The journal, opened and sorted by group; and its upkeep.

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
    /// The journal refused.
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

    /// What the disk no longer has as it was written, where that is why.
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
    /// As it was found on disk, or given back.
    Closed(Box<LogIndex>),
    /// A group is being opened with it, which locks it while it goes through all that is kept: for minutes, where that is much.
    /// Threads that serve ask about it meanwhile, and are told what they were while it was closed.
    Opening { log: GroupLog, bytes: u64, forgotten: Option<LogId> },
    /// A group has it.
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
    /// Snapshots as they were read when this was opened, and the bytes of their files, until somebody wants them.
    read: Mutex<HashMap<GroupId, (Snapshot, u64)>>,
    journal: Journal,
    logs: Mutex<HashMap<GroupId, Log>>,
    pages: Arc<PageFile>,
    failure: Failure,
    /// Where entries are kept whole until somebody says that they are archived: the first that is not, as it was known at
    /// the start.
    archived: OnceLock<BTreeMap<GroupId, u64>>,
    /// Indexes of the journal are being written.
    indexing: Arc<AtomicBool>,
    /// Bytes that the journal had when it was opened.
    found: u64,
    /// Bytes that were written so that old segments can go.
    written_again: AtomicU64,
    /// The most bytes of the journal that were counted as needed.
    most_needed: AtomicU64,
}

impl Store {
    /// Opens `<directory>/journal` and `<directory>/snapshots`, which are made where they are missing. Reads the
    /// journal's indexes, and its last segment: call it where blocking is allowed.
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
        // Not before the journal is locked: it may be another process's.
        remove_unfinished(&*disk, &snapshots)
            // A process that was killed may have put a snapshot in its place and not synced that: the log is purged by it.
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

    /// What ended the journal, or made an end necessary, once something has. The process is to stop then, and be started
    /// again.
    #[must_use]
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }

    /// Ends the node for another reason than its disk, which [`Store::failure`] tells.
    pub fn give_up(&self, reason: &str) {
        self.failure.give_up(reason);
    }

    /// When the last of all commands here was taken, in milliseconds since 1970; none where there is none. Blocks.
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
        // Not with the logs locked, as others use these.
        for log in open {
            last = last.max(log.last_time()?);
        }
        Ok(last)
    }

    /// Damage that is found from now on is given to `note` before [`Store::failure`] tells of it: to be noted where the
    /// next start finds it, for that one must not serve from what is left. Only the first call counts.
    pub fn on_damage(&self, note: impl Fn(&Damage) + Send + Sync + 'static) {
        self.failure.on_damage(Box::new(note));
    }

    /// Where machines may put what is long of their state and that nobody looks at.
    #[must_use]
    pub fn pages(&self) -> Arc<dyn PageStore> {
        self.pages.clone()
    }

    /// Groups that are opened from now on keep their entries whole, from the first on that is not archived as far as is
    /// known, until [`Group::hold_from`](crate::Group::hold_from) says which of them are. Only the first call counts.
    pub fn hold_logs(&self, archived: BTreeMap<GroupId, u64>) {
        // It was said before.
        let _ = self.archived.set(archived);
    }

    /// There is nothing of any group in it: no log, and no snapshot.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let has_snapshots = !self.read.lock().unwrap_or_else(PoisonError::into_inner).is_empty();
        !has_snapshots && self.logs().is_empty()
    }

    fn logs(&self) -> MutexGuard<'_, HashMap<GroupId, Log>> {
        self.logs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes what makes the next opening quick, in the background. To be called every few seconds.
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

    /// No other process gets the data before this one has ended, also once this is closed: a snapshot may still be written then.
    pub fn keep_locked(&self) {
        self.journal.keep_locked();
    }

    /// Waits for what is being written, and closes the journal.
    pub fn close(&self) {
        self.journal.close();
    }

    /// What the journal waits for from the disk just now.
    #[must_use]
    pub fn disk_wait(&self) -> Option<DiskWait> {
        self.journal.disk_wait()
    }

    /// What the journal has done since it was opened, and how much it holds.
    #[must_use]
    pub fn journal_statistics(&self) -> Statistics {
        self.journal.statistics()
    }

    /// Segments before this one are to be emptied, because much of the journal is of no use any more and what is left of it in
    /// them holds the rest; 0 where none is. To be asked before each [`Group::upkeep`](crate::Group::upkeep).
    #[must_use]
    pub fn clean_before(&self) -> u64 {
        self.to_clean().clean_before(&self.journal.segments())
    }

    /// The oldest segment, where the disk is short of space and that one is to be emptied; none where there is room, or cleaning
    /// would make none.
    #[must_use]
    pub fn cleaned_for_room(&self) -> Option<u64> {
        if !self.is_short_of_space() || self.clean_before() == 0 {
            return None;
        }
        self.journal.segments().first().map(|oldest| oldest.segment)
    }

    /// Whether the disk is short of space, and stays so for what is not archived yet: without that, room would be made.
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

    /// Of the segments before `wanted`, those before this one may be emptied now: there must be room for all that is needed of
    /// them until the first of them goes.
    pub(crate) fn clean_now(&self, wanted: u64) -> u64 {
        if !self.journal.is_short_of_space() {
            return wanted;
        }
        self.journal.segments().first().map_or(0, |oldest| wanted.min(oldest.segment + 1))
    }

    /// Whether `these` records of the oldest segment may be written again, after others were `passed` over. Not where the rest of that
    /// segment cannot follow: nothing would be freed, and all that consumers settle would wait behind them for ever.
    pub(crate) fn may_write_again(&self, these: cleaning::Again, passed: cleaning::Again) -> bool {
        if !self.journal.is_in_last_segment() {
            return true;
        }
        let live = self.journal.segments().first().map_or(0, |oldest| oldest.live_bytes);
        cleaning::all_fits(live, these, passed, self.journal.left_in_segment())
    }

    /// Whether the journal is in its last segment, and fewer bytes than these are free beside it.
    pub(crate) fn lacks_beside_last_segment(&self, bytes: u64) -> bool {
        self.journal.is_in_last_segment() && self.journal.room().is_some_and(|room| room < bytes)
    }

    /// Bytes of the journal that groups need, where each keeps its entries whole from that one on.
    fn needed_bytes(&self, held_from: impl Fn(&GroupLog) -> u64) -> u64 {
        let (mut bytes, mut open) = (0, Vec::new());
        for log in self.logs().values() {
            match log {
                Log::Closed(index) => bytes += index.bytes_from(0),
                Log::Opening { bytes: found, .. } => bytes += found,
                Log::Open(log) => open.push(log.clone()),
            }
        }
        // Not with the logs locked: their machines are asked.
        bytes + open.iter().map(|log| log.needed_bytes(held_from(log))).sum::<u64>()
    }

    /// So many bytes are written again so that old segments can go: with the heads of their records, as the journal counts.
    pub(crate) fn writes_again(&self, bytes: u64) {
        self.written_again.fetch_add(bytes, Ordering::Relaxed);
    }

    /// A group's log, once, until it is given back: another one would be empty, and have forgotten the group's votes.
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

    /// A group is being opened with the log that it was given: nobody is to wait for that, until [`Store::has_opened`].
    pub(crate) fn begins_to_open(&self, group: GroupId, log: &GroupLog) {
        let opening = {
            let index = log.index();
            Log::Opening { log: log.clone(), bytes: index.bytes_from(0), forgotten: index.forgotten() }
        };
        self.logs().insert(group, opening);
    }

    /// The group's machine has its state, and the log keeps only what that needs.
    pub(crate) fn has_opened(&self, group: GroupId, log: &GroupLog) {
        self.logs().insert(group, Log::Open(log.clone()));
    }

    /// Gives back a log that is used no more: the group may be opened again.
    pub(crate) fn give_back(&self, group: GroupId, log: GroupLog) {
        // What is open there is the same log: it goes once nothing is locked.
        let given_back = self.logs().insert(group, Log::Closed(Box::new(log.into_index())));
        drop(given_back);
    }

    /// There are entries of this group, or it is open.
    #[must_use]
    pub fn holds(&self, group: GroupId) -> bool {
        self.logs().get(&group).is_some_and(|log| !log.is_blank())
    }

    /// Term and index of the last entry that a group's log had when it was forgotten; zeros where it never was. The replica votes
    /// for nobody who has less.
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

    /// The groups of which there are entries, or that are open.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.logs().iter().filter(|(_, log)| !log.is_blank()).map(|(group, _)| *group).collect()
    }

    /// Forgets all that there is of a group that is not open: see [`Group::forget`](crate::Group::forget).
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

    /// Marks of groups that are not open are written again, so that they do not hold old segments.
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

    /// The disk has no space for much more: time to take no more messages, while it can still be written down which are
    /// done with.
    #[must_use]
    pub fn is_short_of_space(&self) -> bool {
        self.journal.is_short_of_space()
    }

    /// Bytes that the journal may still take of the disk; none where the disk does not say.
    #[must_use]
    pub fn room(&self) -> Option<u64> {
        self.journal.room()
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.journal
    }
}

/// Removes what an earlier process left in a node's data that means nothing to the next one, and takes space: pages, and states
/// that did not come to their end. [`Store::open`] does that as well. Nobody may have the data open.
///
/// # Errors
///
/// The disk's own.
pub fn remove_left_behind(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    remove_unfinished(disk, &directory.join(SNAPSHOTS))?;
    match disk.remove(&directory.join(page_file::NAME)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes states that did not come to their end.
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

/// The snapshots of groups that were forgotten, where that was not finished.
fn remove_forgotten(disk: &dyn Disk, directory: &Path, groups: &HashMap<GroupId, LogIndex>) -> Result<(), OpenError> {
    for group in groups.iter().filter(|(_, log)| log.is_forgotten()).map(|(group, _)| *group) {
        snapshot::remove(disk, &directory.join(snapshot::name_of(group)))
            .map_err(|source| OpenError::Directory { directory: directory.to_owned(), source })?;
    }
    Ok(())
}

/// All snapshots, every byte of them checked, and the bytes of their files. Each log has the one that it follows.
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

/// That the snapshot which was `found` at this path, or none, is not missing where a log follows it, and does not end before that
/// begins: a log is purged only as far as a snapshot goes that is on the disk, and no earlier one takes the place of that.
pub(crate) fn reaches_log(path: &Path, found: Option<&Snapshot>, log: &LogIndex) -> Result<(), SnapshotError> {
    // By indexes alone: the term of what was purged may be a guess.
    let Some(purged) = log.purged().map(|id| id.index) else { return Ok(()) };
    let Some(found) = found else { return Err(SnapshotError::Missing { path: path.to_owned() }) };
    if found.meta.last_log_id.is_none_or(|last| last.index < purged) {
        return Err(SnapshotError::Stale { path: path.to_owned(), purged });
    }
    Ok(())
}
