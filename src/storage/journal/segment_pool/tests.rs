use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tempfile::TempDir;

use super::*;
use crate::{DiskLock, SystemDisk, format::Seal};

const BYTES: u64 = 4096;

/// The system's disk, of which so many bytes are said to be free. Where none is, no file gets another name.
#[derive(Debug)]
struct SmallDisk {
    free: AtomicU64,
    /// No file is made, whatever is free.
    over_quota: AtomicBool,
}

impl SmallDisk {
    fn new(free: u64) -> Arc<Self> {
        Arc::new(Self { free: AtomicU64::new(free), over_quota: AtomicBool::new(false) })
    }
}

impl Disk for SmallDisk {
    fn create_directory(&self, path: &Path) -> io::Result<()> {
        SystemDisk.create_directory(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        SystemDisk.list(directory)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if self.over_quota.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        SystemDisk.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        SystemDisk.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.free.load(Ordering::Relaxed) == 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        SystemDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        SystemDisk.remove(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        SystemDisk.remove_directory(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        SystemDisk.sync_directory(directory)
    }

    fn free_bytes(&self, _: &Path) -> Option<u64> {
        Some(self.free.load(Ordering::Relaxed))
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        SystemDisk.lock(path)
    }
}

/// Makes segments of as many, which die at once.
fn use_up(spares: &SegmentPool, count: usize) {
    let segment = |number| {
        spares.turn(false).unwrap();
        let Spare { path, file } = spares.lock().ready.pop().unwrap();
        SegmentFile { number, path, file, capacity: BYTES, previous_end: 0, seal: Seal::new(number, 0) }
    };
    let segments = (0..count as u64).map(segment).collect();
    spares.recycle(segments);
    spares.turn(false).unwrap();
}

#[test]
fn as_many_are_kept_as_die_and_are_taken_together_for_as_long_as_that_is_so() {
    let directory = TempDir::new().unwrap();
    let spares = SegmentPool::new(Arc::new(SystemDisk), directory.path(), BYTES, &[]).unwrap();
    // One more says where the journal begins.
    let files = || std::fs::read_dir(directory.path()).unwrap().count() - 1;
    use_up(&spares, 9);
    assert_eq!(files(), KEPT);
    for _ in 0..3 {
        use_up(&spares, 9);
        assert_eq!((spares.lock().kept, files()), (9, 9), "none is made that was there before");
    }
    use_up(&spares, 50);
    use_up(&spares, 50);
    assert_eq!(files(), MOST_KEPT);
    let surplus = spares.lock().idle().unwrap();
    spares.do_job(surplus).unwrap();
    assert_eq!((spares.lock().kept, files()), (KEPT, KEPT));
    assert!(spares.lock().idle().is_none());
}

#[test]
fn on_a_disk_that_is_short_of_space_few_are_kept() {
    let directory = TempDir::new().unwrap();
    let free = SystemDisk.free_bytes(directory.path()).unwrap();
    let spares = SegmentPool::new(Arc::new(SystemDisk), directory.path(), free, &[]).unwrap();
    spares.lock().kept = MOST_KEPT;
    for _ in 0..KEPT {
        assert!(spares.keeps_another());
        let file = SystemDisk.create(&directory.path().join("spare")).unwrap();
        spares.lock().ready.push(Spare { path: directory.path().join("spare"), file });
    }
    assert!(!spares.keeps_another());
}

#[test]
fn a_dead_segment_is_removed_where_the_disk_has_no_space_for_its_new_name() {
    let directory = TempDir::new().unwrap();
    let disk = SmallDisk::new(BYTES);
    let spares = SegmentPool::new(disk.clone(), directory.path(), BYTES, &[]).unwrap();
    let Spare { path, file } = spares.make().unwrap();
    let seal = Seal::new(1, 0);
    let dead = SegmentFile { number: 1, path: path.clone(), file, capacity: BYTES, previous_end: 0, seal };
    disk.free.store(0, Ordering::Relaxed);
    spares.recycle(vec![dead]);
    spares.turn(false).unwrap();
    assert!(!path.exists());
    assert!(spares.lock().ready.is_empty());
    disk.free.store(BYTES, Ordering::Relaxed);
    spares.turn(true).unwrap();
    assert_eq!(spares.lock().ready.len(), 1, "another one is made of its space");
}

/// A snapshot may want what is left, which is less than a segment.
#[test]
fn what_is_free_on_a_full_disk_is_not_taken_again_and_again_for_a_file_that_does_not_fit() {
    let directory = TempDir::new().unwrap();
    let disk = SmallDisk::new(BYTES - 1);
    let spares = SegmentPool::new(disk.clone(), directory.path(), BYTES, &[]).unwrap();
    for wanted in [false, true] {
        spares.lock().wanted = wanted;
        spares.turn(true).unwrap();
        let stock = spares.lock();
        assert_eq!((stock.next_number, stock.short), (1, true), "none was begun");
    }
    disk.free.store(BYTES, Ordering::Relaxed);
    spares.turn(true).unwrap();
    let stock = spares.lock();
    assert_eq!((stock.ready.len(), stock.short), (1, false));
}

/// Spares on a disk that says that much is free, and has just refused one.
fn over_quota(directory: &TempDir) -> (Arc<SmallDisk>, SegmentPool) {
    let disk = SmallDisk::new(100 * BYTES);
    disk.over_quota.store(true, Ordering::Relaxed);
    let spares = SegmentPool::new(disk.clone(), directory.path(), BYTES, &[]).unwrap();
    spares.turn(false).unwrap();
    (disk, spares)
}

/// Tries again for as long as it takes to end a pause.
fn try_beyond_pause(spares: &SegmentPool) {
    for _ in 0..=PAUSE {
        spares.turn(true).unwrap();
    }
}

/// Who cleans would count on that room, and fill the last segment.
#[test]
fn there_is_no_room_for_a_segment_while_a_quota_refuses_one_whatever_is_free() {
    let directory = TempDir::new().unwrap();
    let (disk, spares) = over_quota(&directory);
    assert_eq!(spares.room(), Some(BYTES - 1));
    disk.over_quota.store(false, Ordering::Relaxed);
    try_beyond_pause(&spares);
    assert_eq!((spares.room(), spares.is_short()), (Some(101 * BYTES), false));
}

#[test]
fn what_a_quota_leaves_is_seldom_taken_for_a_file_that_does_not_fit() {
    let directory = TempDir::new().unwrap();
    let (_, spares) = over_quota(&directory);
    spares.lock().wanted = true;
    try_beyond_pause(&spares);
    let stock = spares.lock();
    assert_eq!((stock.next_number, stock.wanted), (3, false), "one more was begun, and the writer was answered");
}

#[test]
fn the_room_of_spares_that_were_given_up_is_left_to_the_writer_for_a_while() {
    let directory = TempDir::new().unwrap();
    let spares = SegmentPool::new(SmallDisk::new(100 * BYTES), directory.path(), BYTES, &[]).unwrap();
    use_up(&spares, 3);
    for needed in [1, 0] {
        spares.give_up(needed);
        spares.turn(true).unwrap();
        assert!(spares.is_short());
        assert_eq!(spares.lock().ready.len(), needed);
    }
    try_beyond_pause(&spares);
    assert!(!spares.is_short());
}

/// What consumers settle would wait with it.
#[test]
fn a_writer_that_needs_a_segment_after_spares_were_given_up_gets_one_at_once() {
    let directory = TempDir::new().unwrap();
    let spares = SegmentPool::new(SmallDisk::new(100 * BYTES), directory.path(), BYTES, &[]).unwrap();
    spares.give_up(0);
    spares.lock().wanted = true;
    spares.turn(false).unwrap();
    assert_eq!(spares.lock().ready.len(), 1);
}
