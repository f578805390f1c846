//! The journal's public interface.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    thread::{self, JoinHandle},
};

use bytes::Bytes;

use crate::{
    AppendError, Disk, FoundDead, OpenError, Options, Position, ReadError, Record,
    disk::{DiskLock, Hand},
    format::{RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES, SegmentHeader, payload_crc},
    index, layout,
    recovery::{self, failed},
    segment::{self, Contents, ReadFault, SegmentFile, Visit, WriteError},
    segment_pool::SegmentPool,
    state::{Entry, Segment, State, Status},
    statistics::{Counts, Statistics},
    turns::Turns,
    waits::{DiskWait, Waits},
    watched_disk::unwatched,
    writer::Writer,
};

/// The number of the first segment of a new journal.
pub(crate) const FIRST_SEGMENT: u64 = 1;

/// One append-only journal, shared by all streams of a node. Cheap to clone; closes when the last clone is dropped.
#[derive(Clone)]
pub struct Journal {
    handle: Arc<Handle>,
}

/// The space usage of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentUse {
    /// Its number.
    pub segment: u64,
    /// Bytes that its file takes on disk.
    pub capacity: u64,
    /// Bytes of all its durable records, live or not.
    pub bytes: u64,
    /// Bytes of its unreleased records.
    pub live_bytes: u64,
    /// The number of its unreleased records.
    pub live_records: u64,
}

/// A guard that makes its journal report a shortage of space: see [`Journal::want_room`].
#[derive(Debug)]
#[must_use]
pub struct RoomWanted(Arc<AtomicUsize>);

impl Drop for RoomWanted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The callback for detected corruption.
type OnDamage = Box<dyn Fn(&ReadError) + Send + Sync>;

/// What the journal and its threads share.
pub(crate) struct Shared {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: PathBuf,
    pub(crate) options: Options,
    pub(crate) spares: SegmentPool,
    pub(crate) counts: Counts,
    pub(crate) waits: Waits,
    state: Mutex<State>,
    work: Condvar,
    on_damage: OnceLock<OnDamage>,
    hand: Option<Arc<dyn Hand>>,
    /// The number of owners that wait for disk space.
    wanting_room: Arc<AtomicUsize>,
}

struct Handle {
    shared: Arc<Shared>,
    workers: Mutex<Option<Workers>>,
}

/// Runs the journal's background work.
enum Workers {
    Threads {
        writer: JoinHandle<()>,
        spares: JoinHandle<()>,
        /// Released when both threads have ended, unless [`Journal::keep_locked`] was called.
        lock: Arc<DiskLock>,
    },
    Hand {
        turns: Turns,
        lock: Arc<DiskLock>,
    },
}

impl Journal {
    /// Opens the journal in `directory`, which is created if missing, and calls `visit` with the head of every record,
    /// in append order. Each record is live until it is released. All of them are durable when this returns, even those
    /// whose append was never acknowledged.
    ///
    /// Truncates a batch that a crash has torn. Blocks, so call it only where blocking is allowed.
    ///
    /// # Errors
    ///
    /// Any other damage is an error: see [`OpenError`]. An unreadable directory is never treated as empty.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        options: Options,
        visit: &mut Visit<'_>,
    ) -> Result<Self, OpenError> {
        let options = options.within_bounds();
        disk.create_directory(directory).map_err(|source| failed("create", directory, source))?;
        let lock = lock(&*disk, directory)?;
        let recovered = recovery::recover(&*disk, directory, visit)?;
        let unusable = |source| failed("prepare spare segments in", directory, source);
        let spares =
            SegmentPool::new(disk.clone(), directory, options.segment_bytes, &recovered.spares).map_err(unusable)?;
        let mut segments = recovered.segments;
        let (last, contents) = match segments.last() {
            Some((file, contents)) => (file.clone(), *contents),
            None => {
                let first = first_segment(&*disk, directory, &spares, &options).map_err(unusable)?;
                segments.push((first.clone(), Contents::NOTHING));
                (first, Contents::NOTHING)
            }
        };
        let segments = segments.into_iter().map(|(file, contents)| Segment::recovered(file, &contents)).collect();
        let state = State::new(segments, &last, contents.end, options.segment_bytes);
        let hand = disk.hand();
        let shared = Arc::new(Shared {
            disk,
            directory: directory.to_owned(),
            options,
            spares,
            counts: Counts::default(),
            waits: Waits::default(),
            state: Mutex::new(state),
            work: Condvar::new(),
            on_damage: OnceLock::new(),
            hand,
            wanting_room: Arc::default(),
        });
        shared.clear_dead();
        let workers = Workers::start(&shared, Writer::new(shared.clone(), last, contents.end), lock)
            .map_err(|source| failed("start the threads of the journal in", directory, source))?;
        Ok(Self { handle: Arc::new(Handle { shared, workers: Mutex::new(Some(workers)) }) })
    }

    /// Appends `records` consecutively and returns their positions immediately. Positions increase in call order.
    ///
    /// `done` is called once the records are durable or have failed permanently. It runs on the writer's thread, in
    /// call order, so it must be quick and must not block. It is not called if this returns an error. If `records` is
    /// empty, it is called once all earlier appends are durable.
    ///
    /// Never blocks on the disk.
    ///
    /// # Errors
    ///
    /// An error means that nothing was appended. A slow or full disk is not an error: the records wait in memory, and
    /// callers must limit how much waits.
    pub fn append(
        &self,
        records: Vec<Record>,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) -> Result<Vec<Position>, AppendError> {
        let shared = &self.handle.shared;
        let limit = self.most_payload_bytes();
        let mut entries = Vec::with_capacity(records.len());
        for record in records {
            let bytes = record.payload.len() as u64;
            let length = u32::try_from(bytes).ok().filter(|_| bytes <= limit);
            let length = length.ok_or(AppendError::TooLarge { bytes, limit })?;
            // Compute checksums on the appending threads, before taking the lock.
            let payload_crc = payload_crc(&record.payload);
            entries.push(Entry { position: Position { segment: 0, offset: 0, length }, payload_crc, record });
        }
        let mut state = shared.lock();
        let was_idle = state.is_idle();
        let positions = state.admit(entries, Box::new(done))?;
        drop(state);
        // If appends were already queued, the writer checks again without a wake-up.
        if was_idle {
            shared.wake();
        }
        Ok(positions)
    }

    /// Returns the payload of a record, durable or not. Blocks on a disk read if the record is durable.
    ///
    /// # Errors
    ///
    /// [`ReadError::Gone`] if the segment was deleted, [`ReadError::Damaged`] if the record is corrupt,
    /// [`ReadError::Disk`] if the read fails or the record's append failed.
    pub fn read(&self, position: Position) -> Result<Bytes, ReadError> {
        self.payload(position).map_err(|error| self.handle.shared.damaged(error))
    }

    /// Like [`Journal::read`], but reports damage only to the caller, not to the [`Journal::on_damage`] callback, and a
    /// [`WatchedDisk`](crate::WatchedDisk) does not track the read. Used for scrubbing, which nobody waits for.
    ///
    /// # Errors
    ///
    /// As [`Journal::read`].
    pub fn read_quietly(&self, position: Position) -> Result<Bytes, ReadError> {
        unwatched(|| self.payload(position))
    }

    fn payload(&self, position: Position) -> Result<Bytes, ReadError> {
        let Position { segment, offset, .. } = position;
        let shared = &self.handle.shared;
        let (file, seal) = {
            let state = shared.lock();
            if let Some(payload) = state.pending(position) {
                drop(state);
                return Ok(payload.into_bytes());
            }
            let found = state.segment(segment).ok_or(ReadError::Gone { segment })?;
            // The bytes at this position would be mistaken for corruption.
            if state.is_void(position) {
                let source = io::Error::other("the journal ended before this record was on disk");
                return Err(ReadError::Disk { segment, offset, source });
            }
            (found.file.clone(), found.seal)
        };
        segment::read(&*file, seal, position).map_err(|fault| {
            // Recycled while it was read.
            if shared.lock().segment(segment).is_none() {
                return ReadError::Gone { segment };
            }
            match fault {
                ReadFault::Mismatch(mismatch) => ReadError::Damaged {
                    segment,
                    offset,
                    expected: mismatch.expected,
                    found: mismatch.found,
                    path: layout::segment_path(&shared.directory, segment),
                },
                ReadFault::Disk(source) => ReadError::Disk { segment, offset, source },
            }
        })
    }

    /// Registers `tell` to be called when a segment is found corrupt, before the reader gets the error. The owner must
    /// then stop rather than serve the remaining data. Only the first registration takes effect.
    ///
    /// `tell` runs on the reading thread.
    pub fn on_damage(&self, tell: impl Fn(&ReadError) + Send + Sync + 'static) {
        // Keep the first callback: its caller relies on it.
        let _ = self.handle.shared.on_damage.set(Box::new(tell));
    }

    /// Marks a record as dead. Call this once per record, and never if its append failed. A segment is deleted when
    /// neither it nor any earlier segment has a live record.
    ///
    /// The record that replaces or obsoletes it may not be durable yet: see [`Journal::release_after`].
    pub fn release(&self, position: Position) {
        self.release_all([position]);
    }

    /// Marks the records at `positions` as dead; see [`Journal::release`].
    pub fn release_all(&self, positions: impl IntoIterator<Item = Position>) {
        self.release_each(positions.into_iter().map(|position| (position, position)));
    }

    /// Marks records as dead that [`Journal::open`] has reported; see [`Journal::release`].
    pub fn release_found(&self, dead: FoundDead) {
        let shared = &self.handle.shared;
        let mut state = shared.lock();
        dead.segments.into_iter().for_each(|(segment, count)| state.bury_in(segment, count));
        drop(state);
        shared.clear_dead();
    }

    /// Marks the records at `positions` as dead once the record `by`, which replaces or obsoletes them, is durable.
    /// After a crash at any point, recovery finds either `by` or them.
    pub fn release_after(&self, by: Position, positions: impl IntoIterator<Item = Position>) {
        self.release_each(positions.into_iter().map(|position| (position, by)));
    }

    /// Marks the first record of each pair as dead once the second is durable. Both may be the same record. See
    /// [`Journal::release_after`].
    pub fn release_each(&self, dead: impl IntoIterator<Item = (Position, Position)>) {
        let shared = &self.handle.shared;
        let mut state = shared.lock();
        dead.into_iter().for_each(|(position, by)| state.release(by, position));
        drop(state);
        shared.clear_dead();
    }

    /// Writes the missing indexes of sealed segments, so that opening can read them instead of the segments. Call this
    /// every few seconds, where blocking is allowed. It reads each of those segments once, which also verifies it, and
    /// skips those that are already dead.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if a segment is corrupt. Failing to write an index is not an error: opening just takes longer.
    pub fn write_indexes(&self) -> Result<(), ReadError> {
        let shared = &self.handle.shared;
        loop {
            let Some((file, end)) = shared.lock().take_unindexed() else { return Ok(()) };
            let segment = file.number;
            let built = index::build(&file, end);
            // Recycled while it was read.
            if shared.lock().segment(segment).is_none() {
                continue;
            }
            let built = built.map_err(|error| shared.damaged(ReadError::of_segment(segment, error)));
            let Some(bytes) = built? else { continue };
            let (disk, directory) = (&*shared.disk, &shared.directory);
            let mut written = index::write(disk, directory, segment, &bytes);
            // If the segment was recycled meanwhile, the removal of its index may have come before this write.
            if shared.lock().segment(segment).is_none() {
                written = index::remove(disk, directory, segment);
            }
            if let Err(error) = written {
                tracing::warn!(segment, %error, "the index of a segment of the journal was not written");
            }
        }
    }

    /// Returns the space usage of each segment, oldest first. The last one is being appended to.
    #[must_use]
    pub fn segments(&self) -> Vec<SegmentUse> {
        self.handle.shared.lock().uses()
    }

    /// Returns the counters since the journal was opened, and its current size. Takes the lock once, to iterate over
    /// the segments.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let mut statistics = self.handle.shared.counts.read();
        for segment in self.segments() {
            statistics.segments += 1;
            statistics.capacity_bytes += segment.capacity;
            statistics.bytes += segment.bytes;
            statistics.live_bytes += segment.live_bytes;
        }
        statistics
    }

    /// Returns the disk operation that the writer is waiting for, if any. Takes no lock.
    #[must_use]
    pub fn disk_wait(&self) -> Option<DiskWait> {
        self.handle.shared.waits.present()
    }

    /// Returns the number of the segment that is being appended to. When it increases, an owner of a few small records
    /// that must not pin old segments appends them again and releases the old copies.
    #[must_use]
    pub fn current_segment(&self) -> u64 {
        self.handle.shared.lock().durable().segment
    }

    /// Returns whether the disk has space for at most two or three more segments, or an owner is waiting for space. The
    /// broker should then stop accepting messages, while it can still record settlements.
    #[must_use]
    pub fn is_short_of_space(&self) -> bool {
        let shared = &self.handle.shared;
        shared.wanting_room.load(Ordering::Relaxed) > 0 || shared.spares.is_short()
    }

    /// Makes the journal report a shortage of space until the returned guard is dropped. For an owner that must write
    /// something else before it can release records, and has no space to do so.
    pub fn want_room(&self) -> RoomWanted {
        let wanting = self.handle.shared.wanting_room.clone();
        wanting.fetch_add(1, Ordering::Relaxed);
        RoomWanted(wanting)
    }

    /// Returns the bytes available for future segments, including preallocated ones, or `None` if the disk does not
    /// report its free space.
    #[must_use]
    pub fn room(&self) -> Option<u64> {
        self.handle.shared.spares.room()
    }

    /// Returns the maximum payload size: a record must fit into one segment.
    #[must_use]
    pub fn most_payload_bytes(&self) -> u64 {
        self.handle.shared.options.segment_bytes - SEGMENT_HEADER_BYTES - RECORD_HEADER_BYTES
    }

    /// Returns whether the disk reports no space for another segment, or has refused one although it reports space.
    /// Once the current segment is full, all appends wait, even those that would free space.
    #[must_use]
    pub fn is_in_last_segment(&self) -> bool {
        self.room().is_some_and(|room| room < self.handle.shared.options.segment_bytes)
    }

    /// Returns how many more bytes of records, headers included, fit into the segment of the latest append. Returns 0
    /// while that segment has not been created yet, because new appends then queue behind those that wait for it.
    #[must_use]
    pub fn left_in_segment(&self) -> u64 {
        self.handle.shared.lock().left_in_segment()
    }

    /// Frees disk space by removing all spare segments except the next one. For an owner that must write something else
    /// before it can release records. Blocks.
    pub fn make_room(&self) {
        self.handle.shared.spares.make_room();
    }

    /// Keeps the directory locked until the process exits, whatever happens to the journal. For an owner that writes
    /// files beside it on threads that may outlive it. Does nothing if the journal is already closed.
    pub fn keep_locked(&self) {
        let workers = self.handle.workers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Workers::Threads { lock, .. } | Workers::Hand { lock, .. }) = &*workers {
            // The operating system releases the lock once no thread is left.
            std::mem::forget(Arc::clone(lock));
        }
    }

    /// Refuses new appends, finishes the queued ones, and unlocks the directory. Blocks. A second call does nothing,
    /// and a call from a `done` callback only stops new appends.
    pub fn close(&self) {
        self.handle.close();
    }
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Journal").field("directory", &self.handle.shared.directory).finish_non_exhaustive()
    }
}

impl Shared {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until there may be work for the writer.
    pub(crate) fn wait<'a>(&self, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        self.work.wait(state).unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes dead segments to the segment pool.
    pub(crate) fn clear_dead(&self) {
        // Recycle under the lock, so that concurrent callers cannot reorder the segments.
        let mut state = self.lock();
        let dead = state.take_dead();
        if !dead.is_empty() {
            self.spares.recycle(dead);
            if let Some(hand) = &self.hand {
                hand.wake();
            }
        }
    }

    /// Calls the damage callback if `error` means corruption.
    fn damaged(&self, error: ReadError) -> ReadError {
        if let (ReadError::Damaged { .. }, Some(tell)) = (&error, self.on_damage.get()) {
            tell(&error);
        }
        error
    }

    /// Wakes the writer.
    fn wake(&self) {
        match &self.hand {
            Some(hand) => hand.wake(),
            None => self.work.notify_one(),
        }
    }

    pub(crate) fn poison(&self, error: io::Error) {
        self.lock().poison(error);
        self.wake();
    }
}

impl Workers {
    fn start(shared: &Arc<Shared>, writer: Writer, lock: DiskLock) -> io::Result<Self> {
        if let Some(hand) = &shared.hand {
            let turns = Turns::new(shared.clone(), writer);
            hand.begin(turns.clone());
            return Ok(Self::Hand { turns, lock: Arc::new(lock) });
        }
        let keeper = shared.clone();
        let spares = thread::Builder::new()
            .name("journal-spares".to_owned())
            .spawn(move || keeper.spares.run(|error| keeper.poison(error)))?;
        let writer = thread::Builder::new().name("journal-writer".to_owned()).spawn(move || writer.run());
        let writer = writer.inspect_err(|_| shared.spares.stop())?;
        Ok(Self::Threads { writer, spares, lock: Arc::new(lock) })
    }
}

impl Handle {
    fn close(&self) {
        {
            let mut state = self.shared.lock();
            if matches!(state.status, Status::Open) {
                state.status = Status::Closed;
            }
        }
        self.shared.wake();
        let mut workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner);
        // A `done` that holds the last clone drops it on the writer's thread, which cannot wait for itself.
        let is_writer = |workers: &mut Workers| match workers {
            Workers::Threads { writer, .. } => writer.thread().id() == thread::current().id(),
            Workers::Hand { .. } => false,
        };
        match workers.take_if(|workers| !is_writer(workers)) {
            Some(Workers::Threads { writer, spares, lock: _lock }) => {
                // A panic was reported by its thread.
                let _ = writer.join();
                self.shared.spares.stop();
                let _ = spares.join();
            }
            Some(Workers::Hand { turns, lock: _lock }) => turns.end(),
            None => {}
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
    }
}

/// Locks the directory for this process.
pub(crate) fn lock(disk: &dyn Disk, directory: &Path) -> Result<DiskLock, OpenError> {
    let path = directory.join(layout::LOCK);
    disk.lock(&path).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => OpenError::Locked { directory: directory.to_owned() },
        _ => failed("lock", &path, source),
    })
}

fn first_segment(
    disk: &dyn Disk,
    directory: &Path,
    spares: &SegmentPool,
    options: &Options,
) -> io::Result<SegmentFile> {
    let spare = spares.make()?;
    let header = SegmentHeader::new(FIRST_SEGMENT, options.segment_bytes, 0);
    SegmentFile::make(disk, directory, &spare, header).map_err(|error| match error {
        WriteError::StorageFull => io::ErrorKind::StorageFull.into(),
        WriteError::Fatal(error) => error,
    })
}
