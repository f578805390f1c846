//! The target directory of a restore. What the restore created is removed unless it succeeds.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::RestoreError;

/// A cluster's directory inside a new or empty directory. It is removed on drop, unless `keep` was called.
#[derive(Debug)]
pub(super) struct NewDirectory {
    path: PathBuf,
    /// The topmost directory that had to be created: `path` or one of its ancestors.
    made: PathBuf,
    kept: bool,
}

impl NewDirectory {
    /// Creates the directory for `cluster` in `path`, and `path` itself if needed.
    pub(super) fn take(path: &Path, cluster: &str) -> Result<Self, RestoreError> {
        let failed = |reason| RestoreError::Directory { path: path.to_owned(), reason };
        match fs::read_dir(path).map(|mut entries| entries.next()) {
            Ok(None) => {}
            Ok(Some(Ok(_))) => return Err(RestoreError::NotEmpty { path: path.to_owned() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(Some(Err(error))) | Err(error) => return Err(failed(error)),
        }
        let absent = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
        let own = path.join(cluster);
        let made = path.ancestors().take_while(absent).last().unwrap_or(own.as_path()).to_owned();
        fs::create_dir_all(path).map_err(failed)?;
        // Fails if the directory exists by now, because then it is somebody else's.
        fs::create_dir(&own).map_err(failed)?;
        Ok(Self { path: own, made, kept: false })
    }

    /// Keeps the directory from being removed.
    pub(super) fn keep(mut self) {
        self.kept = true;
    }

    fn clear(&self) -> io::Result<()> {
        if self.path.exists() {
            fs::remove_dir_all(&self.path)?;
        }
        for above in self.path.ancestors().skip(1).take_while(|above| above.starts_with(&self.made)) {
            // Fails if others have put something there since, which then stays.
            let _ = fs::remove_dir(above);
        }
        Ok(())
    }
}

impl Drop for NewDirectory {
    fn drop(&mut self) {
        if self.kept {
            return;
        }
        if let Err(error) = self.clear() {
            eprintln!("restore: cannot remove what was made in {}: {error}; remove it", self.path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_made_goes_again() {
        let folder = tempfile::tempdir().unwrap();
        let (below, empty) = (folder.path().join("a/b"), folder.path().join("empty"));
        fs::create_dir(&empty).unwrap();
        for path in [&below, &empty] {
            let new = NewDirectory::take(path, "orders").unwrap();
            fs::write(path.join("orders/token"), "x").unwrap();
            drop(new);
        }
        assert!(!folder.path().join("a").exists());
        assert_eq!(fs::read_dir(&empty).unwrap().count(), 0);
    }

    #[test]
    fn what_others_put_beside_it_meanwhile_stays() {
        let folder = tempfile::tempdir().unwrap();
        let (failed, other) = (folder.path().join("restored/shop/orders"), folder.path().join("restored/billing"));
        let new = NewDirectory::take(&failed, "orders").unwrap();
        NewDirectory::take(&other, "orders").unwrap().keep();
        fs::write(other.join("token"), "x").unwrap();
        drop(new);
        assert!(other.join("token").exists());
        assert!(!folder.path().join("restored/shop").exists());
    }

    #[test]
    fn what_is_kept_stays() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        NewDirectory::take(&path, "orders").unwrap().keep();
        assert!(path.exists());
    }

    #[test]
    fn what_somebody_has_there_is_not_touched() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("mine"), "x").unwrap();
        let error = NewDirectory::take(folder.path(), "orders").unwrap_err();
        assert!(matches!(error, RestoreError::NotEmpty { .. }), "{error}");
        assert!(NewDirectory::take(&folder.path().join("mine"), "orders").is_err(), "a file is no directory");
        assert_eq!(fs::read(folder.path().join("mine")).unwrap(), b"x");
    }

    #[test]
    fn of_two_restores_to_one_directory_the_second_takes_nothing_of_the_first() {
        let folder = tempfile::tempdir().unwrap();
        let first = NewDirectory::take(folder.path(), "orders").unwrap();
        let second = NewDirectory::take(folder.path(), "orders");
        let place = crate::dev::DataDirectory::take(folder.path(), "orders").unwrap();
        drop(second);
        first.keep();
        assert!(place.root().exists());
    }

    #[test]
    fn what_others_put_into_it_meanwhile_stays() {
        let folder = tempfile::tempdir().unwrap();
        for path in [folder.path().to_owned(), folder.path().join("absent")] {
            let new = NewDirectory::take(&path, "orders").unwrap();
            fs::create_dir(path.join("billing")).unwrap();
            drop(new);
            assert!(path.join("billing").exists());
        }
    }
}
