//! Operations on a closed journal: moving it unchanged to another directory, and freeing space on a full disk.

use std::{io, path::Path};

use crate::{
    Disk, OpenError, journal,
    layout::{self, Entry},
    recovery::failed,
};

/// Moves a journal's segments, indexes and start marker to the directory `to`, which is created if missing. Spare files
/// stay behind, and are removed when a new journal starts there. After a crash, another call resumes the move.
///
/// # Errors
///
/// [`OpenError::Locked`] if the journal is in use; [`OpenError::Disk`].
pub fn relocate(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), OpenError> {
    let names = match disk.list(from) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names.map_err(|source| failed("list", from, source))?,
    };
    let _lock = journal::lock(disk, from)?;
    disk.create_directory(to).map_err(|source| failed("create", to, source))?;
    for name in names
        .iter()
        .filter(|name| matches!(layout::entry(name), Entry::Segment(_) | Entry::Index(_) | Entry::Beginning(_)))
    {
        disk.rename(&from.join(name), &to.join(name)).map_err(|source| failed("move", &from.join(name), source))?;
    }
    for directory in [to, from] {
        disk.sync_directory(directory).map_err(|source| failed("sync", directory, source))?;
    }
    Ok(())
}

/// Removes a journal's preallocated files. The journal allocates new ones when it is opened.
///
/// # Errors
///
/// [`OpenError::Locked`] if the journal is in use; [`OpenError::Disk`].
pub fn remove_spares(disk: &dyn Disk, directory: &Path) -> Result<(), OpenError> {
    let names = match disk.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names.map_err(|source| failed("list", directory, source))?,
    };
    let _lock = journal::lock(disk, directory)?;
    for name in names.iter().filter(|name| matches!(layout::entry(name), Entry::Spare(_))) {
        let path = directory.join(name);
        disk.remove(&path).map_err(|source| failed("remove", &path, source))?;
    }
    disk.sync_directory(directory).map_err(|source| failed("sync", directory, source))
}
