//! The disk interface. It has few operations, so that a simulated disk can replace the real one.

use std::{any::Any, fmt::Debug, io, path::Path, sync::Arc};

use crate::Turns;

/// A disk. [`SystemDisk`](crate::SystemDisk) is the real one.
///
/// Names in a directory are durable only after [`Disk::sync_directory`], bytes only after [`DiskFile::sync_data`].
/// Every error is the operating system's own; a full disk is [`io::ErrorKind::StorageFull`].
pub trait Disk: Debug + Send + Sync + 'static {
    /// Durably creates a directory and its parents. Succeeds if it already exists.
    fn create_directory(&self, path: &Path) -> io::Result<()>;

    /// The names of the files in a directory, in no particular order; directories in it are left out.
    fn list(&self, directory: &Path) -> io::Result<Vec<String>>;

    /// Creates an empty file for reading and writing. Truncates an existing file.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file atomically, replacing any file at `to`. After a move between directories, the caller must sync
    /// both, the destination first.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory that is empty.
    fn remove_directory(&self, path: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable.
    fn sync_directory(&self, directory: &Path) -> io::Result<()>;

    /// Returns the free bytes of a directory's file system, or `None` if unknown.
    fn free_bytes(&self, _directory: &Path) -> Option<u64> {
        None
    }

    /// Locks a file until the returned guard is dropped, and creates the file if it is missing. Fails with
    /// [`io::ErrorKind::WouldBlock`] if the lock is already held, in this process or another.
    fn lock(&self, path: &Path) -> io::Result<DiskLock>;

    /// Returns the driver that replaces the threads of a journal on this disk, if any. A simulation uses one to control
    /// the order of events.
    fn hand(&self) -> Option<Arc<dyn Hand>> {
        None
    }
}

/// Drives a journal one turn at a time, instead of its threads.
pub trait Hand: Send + Sync + 'static {
    /// Called when a journal is opened. `turns` drives that journal.
    fn begin(&self, turns: Turns);

    /// Signals that there is work for the next turn. Appends call this, so it must not run the turn itself.
    fn wake(&self);
}

/// An open file. Reads and writes take an offset, so that threads can share the file.
pub trait DiskFile: Debug + Send + Sync + 'static {
    /// The file's length in bytes.
    fn length(&self) -> io::Result<u64>;

    /// Fills `buffer` from `offset`. Fails with [`io::ErrorKind::UnexpectedEof`] if the file ends first.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`. After an error, any part of them may have been written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes the written data and the length durable (`fdatasync`). After an error, any of it may be permanently lost.
    /// A retry proves nothing, because the kernel may have marked the lost pages clean.
    fn sync_data(&self) -> io::Result<()>;

    /// Durably preallocates the file as `bytes` zero bytes. Writes within it then change no metadata and cannot run out
    /// of space.
    fn allocate(&self, bytes: u64) -> io::Result<()>;
}

/// A lock that is held until this is dropped.
pub struct DiskLock(#[expect(dead_code, reason = "held for its drop")] Box<dyn Any + Send + Sync>);

impl DiskLock {
    /// Wraps `guard`, which releases the lock when it is dropped.
    pub fn new(guard: impl Any + Send + Sync) -> Self {
        Self(Box::new(guard))
    }
}

impl Debug for DiskLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DiskLock")
    }
}
