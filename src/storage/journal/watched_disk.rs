//! A disk that tracks its reads in flight, to distinguish one hung read from many slow ones.

use std::{
    cell::Cell,
    io,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use crate::{Disk, DiskFile, DiskLock, Hand};

/// The maximum size of one read, so that its time limit does not depend on the size of a record.
const PIECE_BYTES: usize = 1 << 20;

thread_local! {
    /// Whether this thread's reads are tracked.
    static IS_WATCHED: Cell<bool> = const { Cell::new(true) };
}

/// Runs `work` without tracking its reads.
pub(crate) fn unwatched<T>(work: impl FnOnce() -> T) -> T {
    let before = IS_WATCHED.replace(false);
    let outcome = work();
    IS_WATCHED.set(before);
    outcome
}

/// Wraps a disk and tracks its reads: of data, file lengths and free space, and the opening of files. Clones share
/// their state.
#[derive(Debug, Clone)]
pub struct WatchedDisk {
    disk: Arc<dyn Disk>,
    reads: Arc<Reads>,
}

#[derive(Debug)]
struct WatchedFile {
    file: Arc<dyn DiskFile>,
    reads: Arc<Reads>,
}

/// The reads in flight. Never locked during disk I/O.
#[derive(Debug, Default)]
struct Reads(Mutex<Numbers>);

#[derive(Debug, Default)]
struct Numbers {
    begun: u64,
    /// The oldest first; one for each thread at most.
    under_way: Vec<u64>,
}

/// Keeps a read registered as in flight until dropped.
struct Noted<'a>(&'a Reads, u64);

impl Drop for Noted<'_> {
    fn drop(&mut self) {
        self.0.lock().under_way.retain(|number| *number != self.1);
    }
}

impl Reads {
    fn during<T>(&self, read: impl FnOnce() -> T) -> T {
        let _noted = IS_WATCHED.get().then(|| self.begin());
        read()
    }

    fn begin(&self) -> Noted<'_> {
        let mut numbers = self.lock();
        let number = numbers.begun;
        numbers.begun += 1;
        numbers.under_way.push(number);
        Noted(self, number)
    }

    fn lock(&self) -> MutexGuard<'_, Numbers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WatchedDisk {
    /// Tracks the reads of `disk`, and of all files that are opened through it.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, reads: Arc::default() }
    }

    /// Returns the number of the oldest read in flight. Numbers are unique, so a caller that sees one twice knows that
    /// the read lasted the whole time in between.
    #[must_use]
    pub fn oldest_read(&self) -> Option<u64> {
        self.reads.lock().under_way.first().copied()
    }

    fn watch(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(WatchedFile { file, reads: self.reads.clone() })
    }
}

impl Disk for WatchedDisk {
    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.disk.create_directory(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.disk.list(directory)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.watch(self.disk.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.watch(self.reads.during(|| self.disk.open(path))?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_directory(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        self.disk.sync_directory(directory)
    }

    fn free_bytes(&self, directory: &Path) -> Option<u64> {
        self.reads.during(|| self.disk.free_bytes(directory))
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        self.disk.lock(path)
    }

    fn hand(&self) -> Option<Arc<dyn Hand>> {
        self.disk.hand()
    }
}

impl DiskFile for WatchedFile {
    fn length(&self) -> io::Result<u64> {
        self.reads.during(|| self.file.length())
    }

    fn read_at(&self, buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        for piece in buffer.chunks_mut(PIECE_BYTES) {
            self.reads.during(|| self.file.read_at(piece, offset))?;
            offset += piece.len() as u64;
        }
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.file.allocate(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::{Journal, Options, Record, SystemDisk};

    fn watched() -> WatchedDisk {
        WatchedDisk::new(Arc::new(SystemDisk))
    }

    fn begun(disk: &WatchedDisk) -> u64 {
        disk.reads.lock().begun
    }

    #[test]
    fn a_read_is_the_oldest_for_as_long_as_it_lasts_whatever_is_read_meanwhile() {
        let disk = watched();
        let first = disk.reads.begin();
        let second = disk.reads.begin();
        assert_eq!(disk.reads.during(|| disk.oldest_read()), Some(0));
        assert_eq!(disk.oldest_read(), Some(0));
        drop(first);
        assert_eq!(disk.oldest_read(), Some(1));
        drop(second);
        assert_eq!(disk.oldest_read(), None);
        assert_eq!(disk.reads.during(|| disk.oldest_read()), Some(3));
    }

    #[test]
    fn each_piece_of_a_file_is_a_read_of_its_own() {
        let (disk, directory) = (watched(), tempfile::tempdir().unwrap());
        let path = directory.path().join("pages");
        let bytes: Vec<u8> = (0..2 * PIECE_BYTES + 10).map(|place| (place % 251) as u8).collect();
        let made = disk.create(&path).unwrap();
        made.write_at(&bytes, 0).unwrap();
        for file in [made, disk.open(&path).unwrap()] {
            let (before, mut found) = (begun(&disk), vec![0; bytes.len() - 7]);
            file.read_at(&mut found, 7).unwrap();
            assert!(bytes.ends_with(&found));
            assert_eq!(begun(&disk) - before, 3);
            assert_eq!(file.read_at(&mut found, 8).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
            assert_eq!(disk.oldest_read(), None);
        }
    }

    #[test]
    fn what_is_only_scrubbed_is_not_noted() {
        let (disk, directory) = (watched(), tempfile::tempdir().unwrap());
        let options = Options { segment_bytes: 64 << 10, ..Options::default() };
        let journal = Journal::open(Arc::new(disk.clone()), directory.path(), options, &mut |_| Ok(())).unwrap();
        let (tell, told) = mpsc::channel();
        let record = Record { stream: 1, kind: 1, sequence: 1, payload: vec![7_u8; 10].into() };
        let position = journal.append(vec![record], move |done| tell.send(done.is_ok()).unwrap()).unwrap()[0];
        assert!(told.recv().unwrap());
        // Its threads ask the disk nothing any more.
        journal.close();
        let before = begun(&disk);
        journal.read_quietly(position).unwrap();
        assert_eq!(begun(&disk), before);
        journal.read(position).unwrap();
        assert!(begun(&disk) > before);
    }
}
