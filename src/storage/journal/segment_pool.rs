//! The segment pool. A dedicated thread preallocates spare files or recycles dead segments, so that the writer never
//! waits for space to be allocated.

use std::{
    collections::VecDeque,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use crate::{
    Disk, DiskFile, beginning, index, layout,
    segment::{SegmentFile, WriteError},
};

/// The normal limit on spares. Dead segments beyond it are removed.
const KEPT: usize = 4;

/// The limit on spares when segments die and are needed in bursts. Allocating one takes as long as filling it.
const MOST_KEPT: usize = 16;

/// Beyond [`KEPT`], a spare is kept only if the free space is this many times the size of all spares.
const FREE_TIMES: u64 = 4;

/// Space is short unless this many segments fit in addition to the preallocated one. The publishes in flight when
/// backpressure starts must fit, and then the consumers' settlements, or space is never freed again.
const RESERVED: u64 = 2;

/// The pool shrinks back to [`KEPT`] after no spare has been taken for this long.
const IDLE: Duration = Duration::from_secs(60);

/// The delay before a retry after running out of space, unless a spare is requested.
const RETRY: Duration = Duration::from_millis(200);

/// The number of allocation attempts to skip after the disk refused a spare that it seemed to have space for: five
/// seconds at most. Each attempt would briefly use all remaining space, which snapshots and the writer need so that
/// segments can be deleted.
const PAUSE: u32 = 25;

/// A preallocated file for a future segment.
#[derive(Debug)]
pub(crate) struct Spare {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
}

/// The segment pool.
#[derive(Debug)]
pub(crate) struct SegmentPool {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    bytes: u64,
    /// Whether the pool has no thread, so that the caller who needs a spare allocates it.
    by_hand: bool,
    stock: Mutex<PoolState>,
    changed: Condvar,
}

#[derive(Debug)]
struct PoolState {
    ready: Vec<Spare>,
    dead: VecDeque<SegmentFile>,
    /// The disk durably records that segments before this one need not exist.
    may_go_before: u64,
    /// The current limit on spares.
    kept: usize,
    /// The number of removed dead segments that no allocation has had to replace yet.
    removed: usize,
    next_number: u64,
    /// The writer waits for a spare.
    wanted: bool,
    /// Whether the last allocation, or a write since then, ran out of space.
    short: bool,
    /// The allocation attempts still to skip: see [`PAUSE`].
    pause: u32,
    /// Whether spares were removed to free space for the writer. The pause then ends if the writer waits for a spare,
    /// because all settlements wait with it.
    given_up: bool,
    /// During an allocation, the free bytes before it began. The space it has used so far still counts as available.
    free_before: Option<u64>,
    stopped: bool,
}

enum Job {
    Recycle(SegmentFile),
    Make,
    /// Remove surplus spares.
    Remove(Vec<Spare>),
}

impl PoolState {
    /// Returns the next job. With `again`, also retries an allocation that ran out of space.
    fn job(&mut self, again: bool) -> Option<Job> {
        if self.stopped {
            return None;
        }
        if let Some(segment) = self.dead.pop_front() {
            return Some(Job::Recycle(segment));
        }
        (self.ready.is_empty() && (self.wanted || !self.short || again)).then_some(Job::Make)
    }

    /// Adds a newly allocated spare. If a dead segment was removed earlier, the allocation was avoidable, so the limit
    /// grows.
    fn made(&mut self, spare: Spare) {
        self.ready.push(spare);
        (self.short, self.pause) = (false, 0);
        if self.removed > 0 {
            self.removed -= 1;
            self.kept = MOST_KEPT.min(self.kept + 1);
        }
    }

    /// Shrinks the pool after no spare has been taken for a long time.
    fn idle(&mut self) -> Option<Job> {
        (self.kept, self.removed) = (KEPT, 0);
        (self.ready.len() > KEPT).then(|| Job::Remove(self.ready.split_off(KEPT)))
    }
}

impl SegmentPool {
    /// `found` are the numbers of the spare files in the directory.
    pub(crate) fn new(disk: Arc<dyn Disk>, directory: &Path, bytes: u64, found: &[u64]) -> io::Result<Self> {
        let by_hand = disk.hand().is_some();
        let next_number = found.last().map_or(1, |last| last.saturating_add(1));
        let (ready, dead) = (Vec::new(), VecDeque::new());
        let mut stock = PoolState {
            ready,
            dead,
            may_go_before: 0,
            kept: KEPT,
            removed: 0,
            next_number,
            wanted: false,
            short: false,
            pause: 0,
            given_up: false,
            free_before: None,
            stopped: false,
        };
        for number in found {
            let path = layout::spare_path(directory, *number);
            let file = disk.open(&path)?;
            // A file of another length was being allocated when the process died, or was created with other options.
            if stock.ready.len() < KEPT && file.length()? == bytes {
                stock.ready.push(Spare { path, file });
            } else {
                disk.remove(&path)?;
            }
        }
        let directory = directory.to_owned();
        Ok(Self { disk, directory, bytes, by_hand, stock: Mutex::new(stock), changed: Condvar::new() })
    }

    /// Waits for a spare and takes it.
    pub(crate) fn take(&self) -> Result<Spare, WriteError> {
        let mut stock = self.lock();
        stock.wanted = true;
        if self.by_hand {
            drop(stock);
            self.turn(false).map_err(WriteError::Fatal)?;
            stock = self.lock();
        }
        loop {
            if let Some(spare) = stock.ready.pop() {
                stock.wanted = false;
                // Trigger the allocation of the next spare.
                self.changed.notify_all();
                return Ok(spare);
            }
            if stock.stopped {
                return Err(WriteError::Fatal(io::Error::other("the journal stops")));
            }
            if !stock.wanted {
                return Err(WriteError::StorageFull);
            }
            self.changed.notify_all();
            stock = self.changed.wait(stock).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Waits until the pool changes, for at most `RETRY`.
    pub(crate) fn wait_for_space(&self) {
        let stock = self.lock();
        // The caller checks again, whatever ended the wait.
        drop(self.changed.wait_timeout(stock, RETRY));
    }

    /// Takes back a spare that was not used.
    pub(crate) fn give_back(&self, spare: Spare) {
        self.lock().ready.push(spare);
    }

    /// Queues the files of dead segments for recycling, oldest first.
    pub(crate) fn recycle(&self, dead: Vec<SegmentFile>) {
        self.lock().dead.extend(dead);
        self.changed.notify_all();
    }

    /// Removes all spares except the one that the writer takes next. The removal is not synced: a file that reappears
    /// is still a valid spare.
    pub(crate) fn make_room(&self) {
        self.remove_beyond(self.lock(), 1);
    }

    /// Handles a write that ran out of space in a preallocated file, as on a copy-on-write file system. Spares only
    /// waste space there, so this removes all but the `needed` ones that the writer takes next. Space counts as short
    /// until another spare is ready.
    pub(crate) fn give_up(&self, needed: usize) {
        let mut stock = self.lock();
        if !stock.short {
            tracing::warn!("no space to write into a segment of the journal: spare segments are removed");
        }
        (stock.short, stock.pause, stock.given_up) = (true, PAUSE, true);
        self.remove_beyond(stock, needed);
        self.changed.notify_all();
    }

    fn remove_beyond(&self, mut stock: MutexGuard<'_, PoolState>, kept: usize) {
        // Once the pool has stopped, another process may own the directory.
        if stock.stopped || stock.ready.len() <= kept {
            return;
        }
        let surplus = stock.ready.split_off(kept);
        drop(stock);
        for spare in surplus {
            if let Err(error) = self.disk.remove(&spare.path) {
                tracing::warn!(path = %spare.path.display(), %error, "a spare segment was not removed");
            }
        }
    }

    /// Returns whether there is no space for another segment, or only the reserve is left.
    pub(crate) fn is_short(&self) -> bool {
        let short = self.lock().short;
        short || self.room().is_some_and(|room| room < self.bytes.saturating_mul(RESERVED + 1))
    }

    /// Returns the bytes available for future segments, or `None` if the disk does not report its free space.
    pub(crate) fn room(&self) -> Option<u64> {
        // Lock first, or a spare that becomes ready in between would also count as free space.
        let stock = self.lock();
        let free = self.disk.free_bytes(&self.directory)?;
        let (free, ready) = (stock.free_before.unwrap_or(free), stock.ready.len() as u64);
        // The free space may not reflect a quota. Do not report zero: something smaller than a segment may still fit.
        let free = if stock.short { free.min(self.bytes.saturating_sub(1)) } else { free };
        Some(free.saturating_add(self.bytes.saturating_mul(ready)))
    }

    /// Ends [`SegmentPool::run`].
    pub(crate) fn stop(&self) {
        self.lock().stopped = true;
        self.changed.notify_all();
    }

    /// Keeps one spare ready and recycles dead segments, until stopped or until the disk fails. Passes a disk error to
    /// `failed`.
    pub(crate) fn run(&self, failed: impl FnOnce(io::Error)) {
        if let Err(error) = self.work() {
            failed(error);
        }
        self.stop();
    }

    fn work(&self) -> io::Result<()> {
        while let Some(job) = self.next_job() {
            self.do_job(job)?;
        }
        Ok(())
    }

    /// Runs all pending jobs without waiting. With `again`, also retries an allocation that ran out of space.
    pub(crate) fn turn(&self, again: bool) -> io::Result<()> {
        let mut again = again;
        loop {
            let job = self.lock().job(std::mem::take(&mut again));
            let Some(job) = job else { return Ok(()) };
            self.do_job(job)?;
        }
    }

    fn do_job(&self, job: Job) -> io::Result<()> {
        match job {
            Job::Recycle(segment) => self.clear_away(segment)?,
            Job::Make => self.stock_up()?,
            Job::Remove(spares) => {
                for spare in spares {
                    self.disk.remove(&spare.path)?;
                }
                self.disk.sync_directory(&self.directory)?;
            }
        }
        self.changed.notify_all();
        Ok(())
    }

    /// Allocates a spare for the pool, or records that there is no space for it.
    fn stock_up(&self) -> io::Result<()> {
        let before = self.disk.free_bytes(&self.directory);
        {
            let mut stock = self.lock();
            if stock.wanted && std::mem::take(&mut stock.given_up) {
                stock.pause = 0;
            }
            if stock.pause > 0 {
                stock.pause -= 1;
                stock.wanted = false;
                return Ok(());
            }
            stock.free_before = before;
        }
        let made = self.make().map_err(WriteError::from_write);
        let is_limit_hidden =
            made.is_err() && before.min(self.disk.free_bytes(&self.directory)).is_some_and(|free| free >= self.bytes);
        let mut stock = self.lock();
        stock.free_before = None;
        match made {
            Ok(spare) => stock.made(spare),
            Err(WriteError::StorageFull) => {
                if !stock.short {
                    tracing::warn!(bytes = self.bytes, "no space for another segment of the journal");
                }
                stock.short = true;
                stock.wanted = false;
                if is_limit_hidden {
                    stock.pause = PAUSE;
                }
            }
            Err(WriteError::Fatal(error)) => return Err(error),
        }
        Ok(())
    }

    fn next_job(&self) -> Option<Job> {
        let mut stock = self.lock();
        let mut waited = false;
        loop {
            if stock.stopped {
                return None;
            }
            if let Some(job) = stock.job(waited) {
                return Some(job);
            }
            if stock.short {
                let (guard, timeout) = self.changed.wait_timeout(stock, RETRY).unwrap_or_else(PoisonError::into_inner);
                stock = guard;
                waited = timeout.timed_out();
            } else if stock.ready.len() > KEPT {
                let (guard, timeout) = self.changed.wait_timeout(stock, IDLE).unwrap_or_else(PoisonError::into_inner);
                stock = guard;
                if let Some(job) = timeout.timed_out().then(|| stock.idle()).flatten() {
                    return Some(job);
                }
            } else {
                stock = self.changed.wait(stock).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }

    /// Returns whether to keep one more file of the standard length. Counts a file that is not kept, because the pool
    /// may turn out to need it.
    fn keeps_another(&self) -> bool {
        let mut stock = self.lock();
        let more = stock.ready.len();
        let all = self.bytes.saturating_mul(more as u64 + 1);
        let room = || self.disk.free_bytes(&self.directory).is_some_and(|free| free / FREE_TIMES > all);
        let keeps = more < KEPT || (more < stock.kept && room());
        stock.removed += usize::from(!keeps);
        keeps
    }

    /// Moves the start marker past the dead segment `oldest`, unless it is past it already. It also moves past all
    /// other segments that are dead by now, so that one sync covers them.
    fn begin_behind(&self, oldest: u64) -> io::Result<()> {
        let first = {
            let stock = self.lock();
            if oldest < stock.may_go_before {
                return Ok(());
            }
            stock.dead.back().map_or(oldest, |last| last.number) + 1
        };
        // Segments are deleted in order, so the last marker, written here or on opening, names `oldest`.
        beginning::note(&*self.disk, &self.directory, &[oldest], first)?;
        self.disk.sync_directory(&self.directory)?;
        self.lock().may_go_before = first;
        Ok(())
    }

    /// Recycles or removes a dead segment. Each change is synced separately, so that a power loss leaves no gap between
    /// segments.
    fn clear_away(&self, segment: SegmentFile) -> io::Result<()> {
        self.begin_behind(segment.number)?;
        // Remove the index before its segment. An orphaned index is harmless, and is removed when the journal is
        // opened.
        index::remove(&*self.disk, &self.directory, segment.number)?;
        if let Some(path) = self.rename_to_spare(&segment)? {
            self.disk.sync_directory(&self.directory)?;
            let mut stock = self.lock();
            stock.ready.push(Spare { path, file: segment.file });
            (stock.short, stock.pause) = (false, 0);
        } else {
            self.disk.remove(&segment.path)?;
            self.disk.sync_directory(&self.directory)?;
            self.lock().pause = 0;
        }
        Ok(())
    }

    /// Renames a dead segment to a spare. Returns `None` if it is not kept, or the disk has no space even for a name.
    fn rename_to_spare(&self, segment: &SegmentFile) -> io::Result<Option<PathBuf>> {
        if segment.capacity != self.bytes || !self.keeps_another() {
            return Ok(None);
        }
        let path = layout::spare_path(&self.directory, self.number());
        match self.disk.rename(&segment.path, &path).map_err(WriteError::from_write) {
            Ok(()) => Ok(Some(path)),
            Err(WriteError::StorageFull) => Ok(None),
            Err(WriteError::Fatal(error)) => Err(error),
        }
    }

    /// Makes a file and allocates its space.
    pub(crate) fn make(&self) -> io::Result<Spare> {
        // Skip an attempt that must fail; it would repeat for as long as the writer waits. Each attempt uses up all
        // free space before it fails, and a snapshot may need that space so that segments can be deleted.
        if self.disk.free_bytes(&self.directory).is_some_and(|free| free < self.bytes) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let path = layout::spare_path(&self.directory, self.number());
        let allocated = self.disk.create(&path).and_then(|file| file.allocate(self.bytes).map(|()| file));
        match allocated {
            Ok(file) => Ok(Spare { path, file }),
            Err(error) => {
                // Free the space allocated so far. If that fails too, the next start does it.
                let _ = self.disk.remove(&path);
                Err(error)
            }
        }
    }

    fn number(&self) -> u64 {
        let mut stock = self.lock();
        let number = stock.next_number;
        stock.next_number += 1;
        number
    }

    fn lock(&self) -> MutexGuard<'_, PoolState> {
        self.stock.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
