//! The journal's start marker: an empty file whose name gives the oldest segment that must exist.
//!
//! The marker may be missing or name a later segment than the oldest; fewer lost segments are detected then. It must
//! never name a segment that the journal has removed. Rationale: `docs/decisions/0034-where-a-journal-begins.md`.

use std::{io, path::Path};

use crate::{Disk, index::remove_file, layout};

/// Marks segment `first` as the start of the journal, replacing the markers in `before`. The caller must sync the
/// directory before it removes an earlier segment.
///
/// Works on a full disk: if the marker cannot be created, the journal has none until the next one is created.
pub(crate) fn note(disk: &dyn Disk, directory: &Path, before: &[u64], first: u64) -> io::Result<()> {
    if !before.contains(&first)
        && let Err(error) = disk.create(&layout::beginning_path(directory, first))
    {
        tracing::warn!(segment = first, %error, "it was not noted where the journal begins");
    }
    for outdated in before.iter().filter(|noted| **noted != first) {
        remove_file(disk, &layout::beginning_path(directory, *outdated))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::SystemDisk;

    #[test]
    fn an_earlier_beginning_goes_though_the_next_cannot_be_noted() {
        let directory = TempDir::new().unwrap();
        let path = |first: u64| layout::beginning_path(directory.path(), first);
        note(&SystemDisk, directory.path(), &[], 1).unwrap();
        assert!(path(1).is_file());
        // No file can be made under this name, as on a disk that is full.
        std::fs::create_dir(path(2)).unwrap();
        note(&SystemDisk, directory.path(), &[1], 2).unwrap();
        assert!(!path(1).exists());
        std::fs::remove_dir(path(2)).unwrap();
        note(&SystemDisk, directory.path(), &[2], 3).unwrap();
        assert!(path(3).is_file());
    }
}
