//! `archived.json`: how far this node knew each group's log to be archived. It may be stale, but never overstates.
//! After a start, all later entries are retained until the archive or a leader reports more progress.

use std::{collections::BTreeMap, io, path::Path};

use ferrymq_journal::{Disk, atomic_file};

/// The name of the file, in the data directory.
pub(crate) const NAME: &str = "archived.json";

/// Returns each group's first unarchived entry. If the file is missing or invalid, the result is empty and everything
/// is retained.
pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> BTreeMap<u32, u64> {
    let path = directory.join(NAME);
    let read =
        atomic_file::read(disk, &path).and_then(|bytes| serde_json::from_slice(&bytes).map_err(io::Error::other));
    match read {
        Ok(known) => known,
        Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "how far the log was archived is not known");
            BTreeMap::new()
        }
    }
}

/// Replaces the file. Blocks.
///
/// # Errors
///
/// Any I/O error from the disk.
pub(crate) fn write(disk: &dyn Disk, directory: &Path, archived: &BTreeMap<u32, u64>) -> io::Result<()> {
    let bytes = serde_json::to_vec(archived).map_err(io::Error::other)?;
    atomic_file::replace(disk, &directory.join(NAME), &bytes)
}

#[cfg(test)]
mod tests {
    use ferrymq_journal::SystemDisk;
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn what_was_noted_is_read_and_what_makes_no_sense_is_nothing() {
        let directory = TempDir::new().unwrap();
        let disk = SystemDisk;
        assert_eq!(read(&disk, directory.path()), BTreeMap::new());
        let archived = BTreeMap::from([(0, 7), (3, u64::MAX)]);
        write(&disk, directory.path(), &archived).unwrap();
        assert_eq!(read(&disk, directory.path()), archived);
        std::fs::write(directory.path().join(NAME), "{\"3\":").unwrap();
        assert_eq!(read(&disk, directory.path()), BTreeMap::new());
    }
}
