//! Files to make segments of: made ahead by a thread of their own, or taken from segments that are dead, so that the
//! writer never waits for space to be allocated.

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

/// Files that are kept; what is dead beyond these is removed.
const KEPT: usize = 4;

/// Files that are kept at most, where segments die and are taken many at a time: to allocate one takes as long as to fill it.
const MOST_KEPT: usize = 16;

/// Beyond [`KEPT`], a file is kept only where this many times as much is free as all of them take.
const FREE_TIMES: u64 = 4;

/// Where there is no room for so many segments beside the one that is made ahead, there is too little: what publishers have
/// under way when they are told to wait must fit, and after that what consumers settle, or nothing ever makes room again.
const RESERVED: u64 = 2;

/// For so long nobody takes one until no more than [`KEPT`] are kept again.
const IDLE: Duration = Duration::from_secs(60);

/// How long after a failure for want of space it is tried again, while nobody asks.
const RETRY: Duration = Duration::from_millis(200);

/// So many attempts to make one are left out where the disk has refused what it seemed to have room for: five seconds at most.
/// Each would take all that is left for a while, which snapshots and the writer need so that segments can go.
const PAUSE: u32 = 25;

/// A file to make a segment of, with its space allocated.
#[derive(Debug)]
pub(crate) struct Spare {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
}

/// Files to make segments of.
#[derive(Debug)]
pub(crate) struct Spares {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    bytes: u64,
    /// There is no thread that makes them: whoever wants one does the work.
    by_hand: bool,
    stock: Mutex<Stock>,
    changed: Condvar,
}

#[derive(Debug)]
struct Stock {
    ready: Vec<Spare>,
    dead: VecDeque<SegmentFile>,
    /// It is on disk that segments before this one need not be there.
    may_go_before: u64,
    /// Files that are kept now.
    kept: usize,
    /// Dead ones that were removed, and not missed yet.
    removed: usize,
    next_number: u64,
    /// The writer waits for a spare.
    wanted: bool,
    /// The last attempt to make one found no space, or a write since then.
    short: bool,
    /// Attempts that are still to be left out: see [`PAUSE`].
    pause: u32,
    /// Spares were given up for the writer: the pause ends where it waits for one, as all that consumers settle does then.
    given_up: bool,
    /// While one is being made: the bytes that were free before. What it has taken so far is room all the same.
    free_before: Option<u64>,
    stopped: bool,
}

enum Job {
    Recycle(SegmentFile),
    Make,
    /// Nobody needs as many.
    Remove(Vec<Spare>),
}

impl Stock {
    /// What is to be done now; with `again`, also what there was no space for before.
    fn job(&mut self, again: bool) -> Option<Job> {
        if self.stopped {
            return None;
        }
        if let Some(segment) = self.dead.pop_front() {
            return Some(Job::Recycle(segment));
        }
        (self.ready.is_empty() && (self.wanted || !self.short || again)).then_some(Job::Make)
    }

    /// One was made: it need not have been, where one was removed before.
    fn made(&mut self, spare: Spare) {
        self.ready.push(spare);
        (self.short, self.pause) = (false, 0);
        if self.removed > 0 {
            self.removed -= 1;
            self.kept = MOST_KEPT.min(self.kept + 1);
        }
    }

    /// For long nobody took one.
    fn idle(&mut self) -> Option<Job> {
        (self.kept, self.removed) = (KEPT, 0);
        (self.ready.len() > KEPT).then(|| Job::Remove(self.ready.split_off(KEPT)))
    }
}

impl Spares {
    /// `found` are the numbers of the spare files in the directory.
    pub(crate) fn new(disk: Arc<dyn Disk>, directory: &Path, bytes: u64, found: &[u64]) -> io::Result<Self> {
        let by_hand = disk.hand().is_some();
        let next_number = found.last().map_or(1, |last| last.saturating_add(1));
        let (ready, dead) = (Vec::new(), VecDeque::new());
        let mut stock = Stock {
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
            // One of another length was being made when the process died, or is of a time with other options.
            if stock.ready.len() < KEPT && file.length()? == bytes {
                stock.ready.push(Spare { path, file });
            } else {
                disk.remove(&path)?;
            }
        }
        let directory = directory.to_owned();
        Ok(Self { disk, directory, bytes, by_hand, stock: Mutex::new(stock), changed: Condvar::new() })
    }

    /// A spare, as soon as there is one.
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
                // The next one is to be made.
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

    /// Waits until something has changed, or a moment.
    pub(crate) fn wait_for_space(&self) {
        let stock = self.lock();
        // Whoever waits looks again, whatever ended it.
        drop(self.changed.wait_timeout(stock, RETRY));
    }

    /// Takes back a spare that was not used.
    pub(crate) fn give_back(&self, spare: Spare) {
        self.lock().ready.push(spare);
    }

    /// Takes the files of dead segments, the oldest first.
    pub(crate) fn recycle(&self, dead: Vec<SegmentFile>) {
        self.lock().dead.extend(dead);
        self.changed.notify_all();
    }

    /// Removes all but the one that the writer takes next. That is not synced: one that comes back is a spare as before.
    pub(crate) fn make_room(&self) {
        self.remove_beyond(self.lock(), 1);
    }

    /// A write found no space in a file that was allocated, as where the file system copies on write. Spares are no room there,
    /// but in the way: removes all but the `needed` ones, which the writer takes next. Space is short until another one is there.
    pub(crate) fn give_up(&self, needed: usize) {
        let mut stock = self.lock();
        if !stock.short {
            tracing::warn!("no space to write into a segment of the journal: spare segments are removed");
        }
        (stock.short, stock.pause, stock.given_up) = (true, PAUSE, true);
        self.remove_beyond(stock, needed);
        self.changed.notify_all();
    }

    fn remove_beyond(&self, mut stock: MutexGuard<'_, Stock>, kept: usize) {
        // Once it has stopped, the directory may be another process's.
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

    /// There is no space for another segment, or only for what is reserved.
    pub(crate) fn is_short(&self) -> bool {
        let short = self.lock().short;
        short || self.room().is_some_and(|room| room < self.bytes.saturating_mul(RESERVED + 1))
    }

    /// Bytes that segments to come may take; none where the disk does not say.
    pub(crate) fn room(&self) -> Option<u64> {
        // Locked first: one that gets ready in between would count as free, too.
        let stock = self.lock();
        let free = self.disk.free_bytes(&self.directory)?;
        let (free, ready) = (stock.free_before.unwrap_or(free), stock.ready.len() as u64);
        // A quota need not show in what is free. Not nothing: what is smaller than a segment may still fit.
        let free = if stock.short { free.min(self.bytes.saturating_sub(1)) } else { free };
        Some(free.saturating_add(self.bytes.saturating_mul(ready)))
    }

    /// Ends [`Spares::run`].
    pub(crate) fn stop(&self) {
        self.lock().stopped = true;
        self.changed.notify_all();
    }

    /// Keeps one spare ready and clears away what is dead, until stopped or until the disk fails, which `failed` is told.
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

    /// Does what there is to do, and waits for nothing; with `again`, also what there was no space for before.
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

    /// Makes one for the stock, or notes that there is no space for it.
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

    /// Whether one more is kept, of the same length as all. One that is not is counted: it may be missed.
    fn keeps_another(&self) -> bool {
        let mut stock = self.lock();
        let more = stock.ready.len();
        let all = self.bytes.saturating_mul(more as u64 + 1);
        let room = || self.disk.free_bytes(&self.directory).is_some_and(|free| free / FREE_TIMES > all);
        let keeps = more < KEPT || (more < stock.kept && room());
        stock.removed += usize::from(!keeps);
        keeps
    }

    /// Has the journal begin behind its oldest segment, which is dead, unless it does already; and behind all that are dead by now,
    /// so that one sync does for them.
    fn begin_behind(&self, oldest: u64) -> io::Result<()> {
        let first = {
            let stock = self.lock();
            if oldest < stock.may_go_before {
                return Ok(());
            }
            stock.dead.back().map_or(oldest, |last| last.number) + 1
        };
        // Segments go in their order, so it is this one that was noted last: here, or as the journal was opened.
        beginning::note(&*self.disk, &self.directory, &[oldest], first)?;
        self.disk.sync_directory(&self.directory)?;
        self.lock().may_go_before = first;
        Ok(())
    }

    /// The names are synced one by one: after a power loss no segment may be missing between two others.
    fn clear_away(&self, segment: SegmentFile) -> io::Result<()> {
        self.begin_behind(segment.number)?;
        // Before its segment: one that is left alone means nothing, and is removed when the journal is opened.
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

    /// Gives a dead segment the name of a spare; none where it is not kept, or the disk has no space even for a name.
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
        // Not tried in vain, again and again for as long as the writer waits: until it shows that there is no space, all that is
        // free is taken, which a snapshot may need so that segments can go.
        if self.disk.free_bytes(&self.directory).is_some_and(|free| free < self.bytes) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let path = layout::spare_path(&self.directory, self.number());
        let allocated = self.disk.create(&path).and_then(|file| file.allocate(self.bytes).map(|()| file));
        match allocated {
            Ok(file) => Ok(Spare { path, file }),
            Err(error) => {
                // The space that it took so far is given back; where that fails too, the next start does it.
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

    fn lock(&self) -> MutexGuard<'_, Stock> {
        self.stock.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
