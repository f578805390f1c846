//! Replaces small files atomically: a power loss leaves either the old file or the new one.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;

use crate::{Disk, DiskFile};

/// Replaces the file at `path` with `bytes`. The new file is durable when this returns.
///
/// # Errors
///
/// As [`Replacement`].
pub fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let replacement = Replacement::begin(disk, path)?;
    replacement.file().write_at(bytes, 0)?;
    replacement.finish()
}

/// A file that replaces another once it is complete.
///
/// Use only one per path at a time: the bytes go to `<path>.tmp` first. Dropping an unfinished replacement removes that
/// file, because others need the space on a full disk. A crash may leave the file behind; it is ignored, and
/// overwritten the next time.
///
/// Errors come from the disk, and leave either the old file or the new one. A failed sync is fatal to the process, as
/// everywhere.
#[derive(Debug)]
pub struct Replacement<'a> {
    disk: &'a dyn Disk,
    path: &'a Path,
    temporary: PathBuf,
    file: Arc<dyn DiskFile>,
    has_its_place: bool,
}

impl<'a> Replacement<'a> {
    /// Creates the empty temporary file.
    ///
    /// # Errors
    ///
    /// The disk's error.
    pub fn begin(disk: &'a dyn Disk, path: &'a Path) -> io::Result<Self> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(".tmp");
        let temporary = PathBuf::from(temporary);
        let file = disk.create(&temporary)?;
        Ok(Self { disk, path, temporary, file, has_its_place: false })
    }

    /// The file, to write to.
    #[must_use]
    pub fn file(&self) -> &Arc<dyn DiskFile> {
        &self.file
    }

    /// Replaces the old file. The new one is durable when this returns.
    ///
    /// # Errors
    ///
    /// The disk's error.
    pub fn finish(mut self) -> io::Result<()> {
        let directory = self.path.parent().ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
        // Sync before the rename, or the new name could survive a power loss without its content.
        self.file.sync_data()?;
        self.disk.rename(&self.temporary, self.path)?;
        self.has_its_place = true;
        self.disk.sync_directory(directory)
    }
}

impl Drop for Replacement<'_> {
    fn drop(&mut self) {
        if !self.has_its_place {
            // If this fails too, the next replacement overwrites the file.
            let _ = self.disk.remove(&self.temporary);
        }
    }
}

/// Reads a whole file.
///
/// # Errors
///
/// The disk's error; [`io::ErrorKind::NotFound`] if the file does not exist.
pub fn read(disk: &dyn Disk, path: &Path) -> io::Result<Bytes> {
    let file = disk.open(path)?;
    let length = usize::try_from(file.length()?).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
    let mut bytes = vec![0; length];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes.into())
}
