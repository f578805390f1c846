//! No link below the root of a directory is followed.
//!
//! Whoever else writes to the volume can make one that leads to the broker's own data, and `object_store` follows links. It is
//! asked only after a look at the path; a link that is made between the two is followed. Deleting does not go through it, and
//! has no such race.

use std::{
    fs::{self, FileType},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use object_store::{Result, path::Path as Name};
use rustix::fs::{AtFlags, Mode, OFlags, open, openat, unlinkat};
use tokio::task::spawn_blocking;

/// How many folders deep it may go in one whose objects are listed. The archive makes none there.
const MOST_DEPTH: usize = 4;

/// The root of a directory, which may itself have been named by a link.
#[derive(Debug, Clone)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    /// Blocks for as long as it does not answer.
    pub(crate) fn at(root: &Path) -> Result<Self> {
        fs::canonicalize(root).map(Self).map_err(failed)
    }

    /// Fails where a name, or a folder on the way to it, is there and is neither a file nor a folder.
    pub(crate) async fn check(self, name: Name) -> Result<()> {
        spawn_blocking(move || self.path_to(&name).map(drop)).await?.map_err(failed)
    }

    /// As [`Directory::check`], and for all that is in the folder.
    pub(crate) async fn check_all_in(self, folder: Name) -> Result<()> {
        spawn_blocking(move || check_below(&self.path_to(&folder)?, MOST_DEPTH)).await?.map_err(failed)
    }

    /// Deletes a file; success where there is none.
    pub(crate) async fn delete(self, name: Name) -> Result<()> {
        let delete = move || {
            // Only to say which link is in the way.
            self.path_to(&name)?;
            self.unlink(&name)
        };
        match spawn_blocking(delete).await? {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            deleted => deleted.map_err(failed),
        }
    }

    fn path_to(&self, name: &Name) -> io::Result<PathBuf> {
        let mut path = self.0.clone();
        for part in name.parts() {
            let part: &str = part.as_ref();
            path.push(part);
            if let Some(found) = if_there(fs::symlink_metadata(&path))? {
                check_kind(&path, found.file_type())?;
            }
        }
        Ok(path)
    }

    /// Each folder is opened from the one before, so that no link is followed, whenever it is made.
    fn unlink(&self, name: &Name) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let name: &str = name.as_ref();
        let mut parts = name.split('/');
        let file = parts.next_back().unwrap_or(name);
        let mut folder = open(self.0.as_path(), flags, Mode::empty())?;
        for part in parts {
            folder = openat(&folder, part, flags, Mode::empty())?;
        }
        Ok(unlinkat(&folder, file, AtFlags::empty())?)
    }
}

fn check_below(folder: &Path, depth: usize) -> io::Result<()> {
    let Some(entries) = if_there(fs::read_dir(folder))? else { return Ok(()) };
    for entry in entries {
        let entry = entry?;
        let Some(kind) = if_there(entry.file_type())? else { continue };
        let path = entry.path();
        check_kind(&path, kind)?;
        if kind.is_dir() {
            let too_deep = || io::Error::other(format!("{} is no folder of an archive; remove it", path.display()));
            check_below(&path, depth.checked_sub(1).ok_or_else(too_deep)?)?;
        }
    }
    Ok(())
}

/// Not only links: who opens a FIFO waits for ever.
fn check_kind(path: &Path, kind: FileType) -> io::Result<()> {
    if kind.is_file() || kind.is_dir() {
        return Ok(());
    }
    let what = if kind.is_symlink() { "a symbolic link" } else { "a special file" };
    Err(io::Error::other(format!("{} is {what}, which an archive must not have; remove it", path.display())))
}

/// What is not there leads nowhere, and what that means is for the call itself to say.
fn if_there<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        found => found.map(Some),
    }
}

fn failed(error: io::Error) -> object_store::Error {
    object_store::Error::Generic { store: "directory", source: Box::new(error) }
}

#[cfg(test)]
mod tests {
    use std::{os::unix::fs::symlink, process::Command};

    use bytes::Bytes;
    use futures::TryStreamExt as _;
    use tempfile::TempDir;

    use super::*;
    use crate::{Destination, Place, Trouble};

    /// An archive whose `a/link` leads to a folder with the file `data`, and that folder.
    fn linked() -> (TempDir, TempDir) {
        let (root, outside) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        fs::write(outside.path().join("data"), "live").unwrap();
        fs::create_dir(root.path().join("a")).unwrap();
        symlink(outside.path(), root.path().join("a/link")).unwrap();
        (root, outside)
    }

    fn destination_in(path: &Path) -> Destination {
        Destination::open(Place::Directory { path: path.to_owned() }).unwrap()
    }

    #[tokio::test]
    async fn nothing_is_listed_read_written_or_deleted_through_a_link() {
        let (root, outside) = linked();
        let destination = destination_in(root.path());
        let errors = [
            destination.list("a").unwrap().try_collect::<Vec<_>>().await.unwrap_err(),
            destination.list_after("a/link", "a/link/0").unwrap().try_collect::<Vec<_>>().await.unwrap_err(),
            destination.last_written("a/link").await.unwrap_err(),
            destination.folders("a/link").await.unwrap_err(),
            destination.get("a/link/data").await.unwrap_err(),
            destination.put_new("a/link/new", Bytes::new()).await.unwrap_err(),
            destination.delete("a/link/data").await.unwrap_err(),
        ];
        for error in errors {
            assert_eq!(error.trouble, Trouble::Failed);
            assert!(error.to_string().contains("a/link is a symbolic link"), "{error}");
        }
        assert!(outside.path().join("data").exists());
        assert!(!outside.path().join("new").exists());
    }

    #[test]
    fn nothing_is_deleted_through_a_link_that_is_made_after_the_check() {
        let (root, outside) = linked();
        Directory::at(root.path()).unwrap().unlink(&Name::from("a/link/data")).unwrap_err();
        assert!(outside.path().join("data").exists());
    }

    #[tokio::test]
    async fn the_root_may_be_a_link() {
        let (root, outside) = linked();
        let destination = destination_in(&root.path().join("a/link"));
        assert_eq!(destination.get("data").await.unwrap(), "live");
        destination.delete("data").await.unwrap();
        assert!(!outside.path().join("data").exists());
    }

    #[tokio::test]
    async fn a_fifo_is_not_opened() {
        let root = TempDir::new().unwrap();
        let pipe = root.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        // So that this test ends also where it fails.
        let _writer = fs::File::options().read(true).write(true).open(&pipe).unwrap();
        let error = destination_in(root.path()).get("pipe").await.unwrap_err();
        assert!(error.to_string().contains("pipe is a special file"), "{error}");
    }
}
