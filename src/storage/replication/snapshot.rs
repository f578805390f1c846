//! A machine's state as a file: `<directory>/<group>.snapshot`, replaced as a whole.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::BytesMut;
use ferrymq_journal::{Disk, DiskFile, atomic_file};
use ferrymq_wire::{Malformed, Reader, Write};

use crate::{
    blocking::blocking,
    codec,
    damage::{Damage, Failure},
    log::GroupLog,
    seal::{Checksum, Seal},
    state::{Saved, State},
    types::{GroupId, LogId, Snapshot, SnapshotMeta},
};

const MAGIC: u32 = 0x514D_4653;
const FORMAT: u8 = 1;

/// A snapshot could not be read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file cannot be read at all.
    #[error("cannot read the snapshot {path}")]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Its checksum is wrong.
    #[error("snapshot {path} is damaged: checksum {found:08x} where {expected:08x} was written")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The stored checksum.
        expected: u32,
        /// The computed checksum.
        found: u32,
    },
    /// The snapshot is missing, but the log that follows it exists.
    #[error("snapshot {path} is missing: the log of its group begins behind it")]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// The snapshot is intact, but the log was purged beyond it, so the entries in between are lost.
    #[error("snapshot {path} is too old: the log of its group is purged beyond it, up to entry {purged}")]
    Stale {
        /// The file.
        path: PathBuf,
        /// The last entry that the log has purged.
        purged: u64,
    },
    /// The checksum is correct, but the format is unknown.
    #[error("snapshot {path} cannot be understood; was it written by a newer version?")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        #[source]
        source: Malformed,
    },
}

impl SnapshotError {
    /// Returns the damage, if the error means that data on disk is lost or corrupt.
    #[must_use]
    pub fn damage(&self) -> Option<Damage> {
        match self {
            Self::Damaged { path, .. } | Self::Missing { path } | Self::Stale { path, .. } => {
                Some(Damage { path: path.clone(), offset: 0, problem: self.to_string() })
            }
            Self::Read { .. } | Self::Malformed { .. } => None,
        }
    }
}

/// The interval between snapshot retries on a full disk.
pub(crate) const FULL_RETRY: Duration = Duration::from_secs(1);
const SUFFIX: &str = ".snapshot";
const INCOMING: &str = "incoming";
/// The file starts with a checksum of all that follows.
const CHECKSUM_BYTES: u64 = 4;
/// An upper bound on the size of the header before the state.
const MAX_HEAD_BYTES: usize = 256 << 10;

/// The name of a group's file.
pub(crate) fn name_of(group: GroupId) -> String {
    format!("{group}{SUFFIX}")
}

/// Returns the group whose snapshot file is called `name`.
pub(crate) fn group_of(name: &str) -> Option<GroupId> {
    let group = name.strip_suffix(SUFFIX)?.parse().ok()?;
    (name_of(group) == name).then_some(group)
}

/// Returns whether `name` belongs to an incoming state or a partly written snapshot. Such a file is useless after a
/// restart.
pub(crate) fn is_unfinished(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|extension| extension == INCOMING || extension == "tmp")
}

/// A group's snapshot file.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Bytes of the last snapshot written or read: the group's log may grow by about as much before the next one.
    size: Arc<AtomicU64>,
    /// Held while the file is written.
    written: Arc<Mutex<Written>>,
    /// The snapshot and file size that were read when the store was opened, cached for the first reader.
    found: Arc<Mutex<Option<(Snapshot, u64)>>>,
    /// The snapshot that was last written or read.
    known: Arc<Mutex<Option<Known>>>,
    failure: Failure,
}

/// A snapshot without its file handle. An open file would keep its disk space after it is replaced.
#[derive(Clone)]
struct Known {
    meta: SnapshotMeta,
    seal: Arc<Seal>,
}

/// What this process has written.
#[derive(Default)]
struct Written {
    /// The last entry that the written snapshot covers.
    last: Option<LogId>,
    /// The replica has stopped: nothing more is written.
    closed: bool,
}

/// The result of an attempt to write a snapshot.
enum Attempt {
    /// The snapshot that is now on disk.
    Done(Snapshot),
    /// The disk is full: the state is to be written again.
    Full(Box<dyn State>),
}

impl SnapshotFile {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf, found: Option<(Snapshot, u64)>, failure: Failure) -> Self {
        let found = Arc::new(Mutex::new(found));
        Self { disk, path, size: Arc::default(), written: Arc::default(), found, known: Arc::default(), failure }
    }

    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    /// Waits for a write in progress, and prevents further writes.
    pub(crate) async fn close(&self) {
        let written = self.written.clone();
        let closed = blocking(move || {
            written.lock().unwrap_or_else(PoisonError::into_inner).closed = true;
            Ok(())
        });
        if let Err(error) = closed.await {
            tracing::warn!(path = %self.path.display(), %error, "a snapshot was not closed");
        }
    }

    /// Removes the snapshot and a partly received state, if they exist.
    pub(crate) async fn remove(&self) -> io::Result<()> {
        let file = self.clone();
        blocking(move || file.remove_blocking()).await
    }

    /// The blocking version of `remove`.
    pub(crate) fn remove_blocking(&self) -> io::Result<()> {
        remove(&*self.disk, &self.path).and_then(|()| self.remove_incoming())
    }

    /// Reads the snapshot and verifies every byte, unless that was just done. Damage is reported, and stops the node.
    pub(crate) fn read(&self) -> Result<Option<Snapshot>, SnapshotError> {
        let found = self.found.lock().unwrap_or_else(PoisonError::into_inner).take();
        let read = match found {
            Some(found) => Some(found),
            None => read(&*self.disk, &self.path).inspect_err(|error| self.failure.snapshot(error))?,
        };
        let Some((snapshot, size)) = read else { return Ok(None) };
        self.size.store(size, Ordering::Relaxed);
        self.remember(&snapshot);
        Ok(Some(snapshot))
    }

    /// Like `read`, for a replica that cannot continue without the snapshot: any error stops the node.
    pub(crate) fn read_needed(&self) -> io::Result<Option<Snapshot>> {
        self.read().inspect_err(|error| self.failure.unreadable_snapshot(error)).map_err(io::Error::other)
    }

    /// Like `read_needed`, for a caller that verifies the state against its seal while sending it. Reads only the
    /// header of a known file.
    pub(crate) fn read_to_send(&self) -> io::Result<Option<Snapshot>> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(Known { meta, seal }) = known
            && !seal.is_broken()
            && let Ok(file) = self.disk.open(&self.path)
            && seal.fits(&*file)
        {
            return Ok(Some(Snapshot { meta, snapshot: Saved::sealed(file, seal) }));
        }
        self.read_needed()
    }

    /// Caches the metadata and seal. If the file was replaced meanwhile, the seal will not match the new one.
    fn remember(&self, snapshot: &Snapshot) {
        let known = snapshot.snapshot.seal().map(|seal| Known { meta: snapshot.meta.clone(), seal: seal.clone() });
        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = known;
    }

    /// Writes the snapshot once the entries it was built from are durable. Returns the snapshot then on disk, which is
    /// a later one if that was written meanwhile. Waits if the disk is full; any other error stops the node.
    pub(crate) async fn write(
        &self,
        log: &GroupLog,
        meta: SnapshotMeta,
        state: Box<dyn State>,
    ) -> io::Result<Snapshot> {
        if let Some(last) = meta.last_log_id {
            log.on_disk(last).await?;
        }
        let mut wanted = None;
        let mut state = state;
        loop {
            let (file, meta) = (self.clone(), meta.clone());
            match blocking(move || file.try_write(meta, state)).await? {
                Attempt::Done(snapshot) => return Ok(snapshot),
                Attempt::Full(again) => state = again,
            }
            if wanted.is_none() {
                tracing::warn!(path = %self.path.display(), "the disk is full: a snapshot waits to be written");
                // The snapshot may be larger than the journal's reserve, and the log is not purged without it.
                // Publishers would use up the space that consumers free, until the log starts in the oldest segment and
                // no more can be deleted.
                wanted = Some(log.want_room());
            }
            log.make_room().await?;
            tokio::time::sleep(FULL_RETRY).await;
        }
    }

    /// Blocks on the disk.
    fn try_write(&self, meta: SnapshotMeta, state: Box<dyn State>) -> io::Result<Attempt> {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        if written.closed {
            return Err(io::Error::other("the replica has stopped"));
        }
        if meta.last_log_id < written.last {
            // A later snapshot arrived while this one was built, and the log starts after it.
            let later = self.read_needed()?;
            return later.map(Attempt::Done).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound));
        }
        match write(&*self.disk, &self.path, &meta, &*state) {
            Ok((snapshot, bytes)) => {
                written.last = meta.last_log_id;
                self.size.store(bytes, Ordering::Relaxed);
                let snapshot = Snapshot { meta, snapshot };
                self.remember(&snapshot);
                Ok(Attempt::Done(snapshot))
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                Ok(Attempt::Full(state))
            }
            Err(error) => {
                self.failure.unwritable(&self.path, &error);
                Err(error)
            }
        }
    }

    /// Creates the file for an incoming state. It is useless after a crash.
    pub(crate) fn incoming(&self) -> io::Result<Arc<dyn DiskFile>> {
        // Do not truncate the old file: the previous state may be read from it until that is installed.
        self.remove_incoming()?;
        self.disk.create(&self.path.with_extension(INCOMING))
    }

    /// Removes the file of the incoming state.
    pub(crate) fn remove_incoming(&self) -> io::Result<()> {
        match self.disk.remove(&self.path.with_extension(INCOMING)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// Writes a snapshot, replacing the previous one. Returns its stored state and the file's size.
fn write(disk: &dyn Disk, path: &Path, meta: &SnapshotMeta, state: &dyn State) -> io::Result<(Saved, u64)> {
    let replacement = atomic_file::Replacement::begin(disk, path)?;
    let file = replacement.file().clone();
    let mut head = BytesMut::new();
    head.write_u32(MAGIC);
    head.write_u8(FORMAT);
    codec::put_snapshot_meta(&mut head, meta);
    let mut checksum = Checksum::default();
    checksum.add(&head);
    file.write_at(&head, CHECKSUM_BYTES)?;
    let mut end = CHECKSUM_BYTES + head.len() as u64;
    state.write(&mut |piece| {
        checksum.add(piece);
        file.write_at(piece, end)?;
        end += piece.len() as u64;
        Ok(())
    })?;
    file.write_at(&checksum.sum().to_le_bytes(), 0)?;
    replacement.finish()?;
    Ok((Saved::sealed(file, Arc::new(Seal::new(checksum.sum(), &head, end))), end))
}

/// Reads a snapshot and verifies every byte. Returns it with the file's size, or `None` if the file does not exist.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<(Snapshot, u64)>, SnapshotError> {
    let unreadable = |source| SnapshotError::Read { path: path.to_owned(), source };
    let file = match disk.open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(unreadable(source)),
    };
    let bytes = file.length().map_err(unreadable)?;
    let damaged = |expected, found| SnapshotError::Damaged { path: path.to_owned(), expected, found };
    let Some(length) = bytes.checked_sub(CHECKSUM_BYTES) else { return Err(damaged(0, 0)) };
    let mut expected = [0; CHECKSUM_BYTES as usize];
    file.read_at(&mut expected, 0).map_err(unreadable)?;
    let (expected, body) = (u32::from_le_bytes(expected), Saved::new(file.clone(), CHECKSUM_BYTES, length));
    let mut checksum = Checksum::default();
    let add = &mut |piece: &[u8]| {
        checksum.add(piece);
        Ok(())
    };
    body.write(add).map_err(unreadable)?;
    let found = checksum.sum();
    if found != expected {
        return Err(damaged(expected, found));
    }
    let malformed = |source| SnapshotError::Malformed { path: path.to_owned(), source };
    // The metadata comes first, and is short.
    let head = body.read(0, MAX_HEAD_BYTES).map_err(unreadable)?;
    let mut from = Reader::new(head.clone());
    let magic = from.u32("magic").map_err(malformed)?;
    let format = from.u8("format").map_err(malformed)?;
    if magic != MAGIC || format != FORMAT {
        return Err(malformed(Malformed::Unknown { field: "format", value: format.into() }));
    }
    let meta = codec::take_snapshot_meta(&mut from).map_err(malformed)?;
    let seal = Arc::new(Seal::new(expected, &head[..head.len() - from.left()], bytes));
    Ok(Some((Snapshot { meta, snapshot: Saved::sealed(file, seal) }, bytes)))
}

/// Durably removes a snapshot, if it exists.
pub(crate) fn remove(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => path.parent().map_or(Ok(()), |directory| disk.sync_directory(directory)),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ferrymq_journal::{Options, SystemDisk};
    use ferrymq_testkit::SimulatedDisk;

    use super::*;
    use crate::{
        store::Store,
        types::{StoredMembership, log_id},
        verify::{Logs, verify_snapshots},
    };

    /// A state for which there is no room, by what the disk says then.
    struct TooMuch(io::ErrorKind);

    impl State for TooMuch {
        fn write(&self, pass: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
            pass(&[7; 1000])?;
            Err(self.0.into())
        }
    }

    /// It is tried again every second: what is left of the disk is for the journal meanwhile, or consumers settle nothing.
    #[test]
    fn a_snapshot_that_does_not_fit_on_the_disk_takes_no_space_while_it_waits() {
        for full in [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded] {
            let directory = tempfile::TempDir::new().unwrap();
            let file = SnapshotFile::new(Arc::new(SystemDisk), directory.path().join(name_of(7)), None, Failure::new());
            let meta = SnapshotMeta { last_log_id: None, last_membership: StoredMembership::default() };
            let attempt = file.try_write(meta, Box::new(TooMuch(full))).unwrap();
            assert!(matches!(attempt, Attempt::Full(_)));
            assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        }
    }

    #[test]
    fn a_state_that_begins_to_come_in_leaves_the_one_alone_that_is_being_installed() {
        let directory = tempfile::TempDir::new().unwrap();
        let file = SnapshotFile::new(Arc::new(SystemDisk), directory.path().join(name_of(7)), None, Failure::new());
        let first = file.incoming().unwrap();
        first.write_at(b"first", 0).unwrap();
        let installed = Saved::new(first, 0, 5);
        file.incoming().unwrap().write_at(b"second", 0).unwrap();
        assert_eq!(installed.read(0, 5).unwrap(), "first");
    }

    /// As when consumers have emptied some segments of a full disk.
    #[tokio::test]
    async fn a_snapshot_gets_the_space_of_all_spare_segments_but_one() {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let open = || Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap();
        open().close();
        for spare in ["spare-90", "spare-91", "spare-92"] {
            disk.create(&Path::new("/data/journal").join(spare)).unwrap().allocate(4096).unwrap();
        }
        let store = open();
        disk.set_capacity(Some(disk.used()));
        let (file, log) = (store.snapshot(7), store.log(7).unwrap());
        let meta = SnapshotMeta { last_log_id: None, last_membership: StoredMembership::default() };
        let written = file.write(&log, meta, Box::new(Bytes::from(vec![7_u8; 5000])));
        tokio::time::timeout(Duration::from_secs(30), written).await.unwrap().unwrap();
        assert_eq!(disk.files().iter().filter(|(path, _)| path.to_string_lossy().contains("spare-")).count(), 1);
    }

    /// That of a long backlog is larger than what the journal keeps free. Until it is written nothing is purged: publishers that
    /// took all the room which consumers make would do so until no segment can go any more.
    #[tokio::test]
    async fn publishers_wait_for_as_long_as_a_snapshot_waits_for_room() {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let store = Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap();
        disk.set_capacity(Some(disk.used() + 20 * 4096));
        assert!(!store.is_short_of_space());
        let (file, log) = (store.snapshot(7), store.log(7).unwrap());
        let meta = SnapshotMeta { last_log_id: None, last_membership: StoredMembership::default() };
        let mut written = std::pin::pin!(file.write(&log, meta, Box::new(Bytes::from(vec![7_u8; 30 * 4096]))));
        let is_short = async {
            while !store.is_short_of_space() {
                tokio::task::yield_now().await;
            }
        };
        let publishers_wait = tokio::select! {
            _ = &mut written => false,
            short = tokio::time::timeout(Duration::from_secs(5), is_short) => short.is_ok(),
        };
        assert!(publishers_wait);
        disk.set_capacity(None);
        tokio::time::timeout(Duration::from_secs(30), written).await.unwrap().unwrap();
        assert!(!store.is_short_of_space());
    }

    /// As a copy leaves it that was made file by file. Its replica could apply nothing, and would end the node at each start.
    #[tokio::test]
    async fn a_snapshot_is_damage_where_its_log_is_purged_beyond_it() {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let open = || Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options);
        let store = open().unwrap();
        store.log(7).unwrap().begin_after(log_id(2, 9)).await.unwrap();
        store.close();
        drop(store);
        let path = Path::new("/data/snapshots").join(name_of(7));
        let open_with = |last_log_id: Option<LogId>| {
            let meta = SnapshotMeta { last_log_id, last_membership: StoredMembership::default() };
            write(&disk, &path, &meta, &Bytes::from_static(b"state")).unwrap();
            let mut logs = Logs::default();
            ferrymq_journal::verify_and_report(&disk, Path::new("/data/journal"), &mut |head| logs.take(&head))
                .unwrap();
            let reports = verify_snapshots(&disk, Path::new("/data/snapshots"), logs).unwrap();
            let seen = reports[0].problem.as_ref().map(ToString::to_string);
            let opened = open().map(|store| store.close());
            assert_eq!(seen, opened.as_ref().err().map(ToString::to_string), "looking finds what a start does");
            opened
        };
        open_with(Some(log_id(2, 10))).unwrap();
        open_with(Some(log_id(2, 9))).unwrap();
        assert_eq!(open_with(Some(log_id(2, 8))).unwrap_err().damage().unwrap().path, path);
    }

    /// Else a new node would begin with old states, whose messages were in the journal.
    #[test]
    fn a_store_of_which_only_a_snapshot_is_left_is_not_empty() {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let is_empty = || {
            let store = Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap();
            store.close();
            store.is_empty()
        };
        assert!(is_empty());
        let meta = SnapshotMeta { last_log_id: None, last_membership: StoredMembership::default() };
        write(&disk, &Path::new("/data/snapshots").join(name_of(7)), &meta, &Bytes::from_static(b"state")).unwrap();
        assert!(!is_empty());
    }
}
