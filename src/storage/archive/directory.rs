//! Accesses a directory without following symbolic links below its root.
//!
//! Anyone else who writes to the volume can create a link to the broker's own data, and `object_store` follows links.
//! So the path is checked before the library is called; a link created in between is still followed. Deleting bypasses
//! the library and has no such race.
//!
//! Listing bypasses it too, because the library silently omits every entry that the file system fails to inspect.

use std::{
    fs::{self, DirEntry, FileType, ReadDir},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use futures::{
    TryStreamExt as _,
    stream::{once, try_unfold},
};
use object_store::{ObjectMeta, Result, path::Path as Name};
use rustix::fs::{AtFlags, Mode, OFlags, open, openat, unlinkat};
use tokio::task::spawn_blocking;

use crate::turns::Parts;

/// The maximum depth of subfolders in a listed folder. The archive creates none there.
const MOST_DEPTH: usize = 4;
/// The number of directory entries that one blocking call examines.
const LISTED_AT_A_TIME: usize = 1024;

/// The root of a directory. The path to the root itself may be a link.
#[derive(Debug, Clone)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    /// Resolves `root`. Blocks for as long as the file system is unresponsive.
    pub(crate) fn at(root: &Path) -> Result<Self> {
        fs::canonicalize(root).map(Self).map_err(failed)
    }

    /// Fails if any component of `name` exists and is neither a file nor a folder.
    pub(crate) async fn check(self, name: Name) -> Result<()> {
        spawn_blocking(move || self.path_to(&name).map(drop)).await?.map_err(failed)
    }

    /// Lists the objects in `folder` recursively, unordered; with `after`, only names that sort after it. The listing
    /// ends with an error at an entry that is neither a file nor a folder, or cannot be inspected, unless its name
    /// starts with a dot.
    pub(crate) fn list(self, folder: Name, after: Option<Name>) -> Parts {
        let begin = async move {
            let top = spawn_blocking(move || self.entries_of(folder)).await?.map_err(failed)?;
            let parts = try_unfold(Walk { open: top.into_iter().collect(), after }, |walk| async move {
                spawn_blocking(move || walk.next_part()).await?.map_err(failed)
            });
            Ok::<_, object_store::Error>(parts)
        };
        Box::pin(once(begin).try_flatten())
    }

    /// Lists the subfolders of `folder`, unordered. A link counts as one, so that a caller who uses it learns why it is
    /// not followed.
    pub(crate) async fn folders(self, folder: Name) -> Result<Vec<Name>> {
        let list = move || {
            let mut folders = Vec::new();
            let Some((folder, entries)) = self.entries_of(folder)? else { return Ok(folders) };
            for entry in entries {
                let entry = entry?;
                if !is_hidden(&entry)
                    && if_there(entry.file_type())?.is_some_and(|kind| kind.is_dir() || kind.is_symlink())
                {
                    folders.push(name_of(&folder, &entry)?);
                }
            }
            Ok(folders)
        };
        spawn_blocking(list).await?.map_err(failed)
    }

    /// Deletes a file. Succeeds if there is none.
    pub(crate) async fn delete(self, name: Name) -> Result<()> {
        let delete = move || {
            // This check only serves to name the offending link in the error.
            self.path_to(&name)?;
            self.unlink(&name, AtFlags::empty())
        };
        match spawn_blocking(delete).await? {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            deleted => deleted.map_err(failed),
        }
    }

    /// Deletes a folder if it is empty. Ignores a failure, which must not block other removals.
    pub(crate) async fn delete_folder(self, name: Name) -> Result<()> {
        let _ = spawn_blocking(move || self.unlink(&name, AtFlags::REMOVEDIR)).await?;
        Ok(())
    }

    /// Syncs a file's parent folders, so that its name survives a power loss.
    pub(crate) async fn sync(self, name: Name) -> Result<()> {
        let sync = move || -> io::Result<()> {
            let file = self.path_to(&name)?;
            for folder in file.ancestors().skip(1).take_while(|folder| folder.starts_with(&self.0)) {
                fs::File::open(folder).and_then(|open| open.sync_all()).map_err(|error| {
                    io::Error::new(error.kind(), format!("folder {} cannot be synced: {error}", folder.display()))
                })?;
            }
            Ok(())
        };
        spawn_blocking(sync).await?.map_err(failed)
    }

    fn entries_of(&self, folder: Name) -> io::Result<Option<(Name, ReadDir)>> {
        Ok(if_there(fs::read_dir(self.path_to(&folder)?))?.map(|entries| (folder, entries)))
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

    /// Opens each folder relative to its parent, so that no link is followed, even one created concurrently.
    fn unlink(&self, name: &Name, how: AtFlags) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let name: &str = name.as_ref();
        let mut parts = name.split('/');
        let file = parts.next_back().unwrap_or(name);
        let mut folder = open(self.0.as_path(), flags, Mode::empty())?;
        for part in parts {
            folder = openat(&folder, part, flags, Mode::empty())?;
        }
        Ok(unlinkat(&folder, file, how)?)
    }
}

/// A listing in progress.
struct Walk {
    /// The folders that are being read, the outermost first.
    open: Vec<(Name, ReadDir)>,
    after: Option<Name>,
}

impl Walk {
    /// Examines the next batch of entries. Returns the objects among them, possibly none, and the rest of the walk;
    /// `None` at the end.
    fn next_part(mut self) -> io::Result<Option<(Vec<ObjectMeta>, Self)>> {
        if self.open.is_empty() {
            return Ok(None);
        }
        let mut part = Vec::new();
        for _ in 0..LISTED_AT_A_TIME {
            let Some((folder, entries)) = self.open.last_mut() else { break };
            let Some(entry) = entries.next().transpose()? else {
                self.open.pop();
                continue;
            };
            if is_hidden(&entry) {
                continue;
            }
            let location = name_of(folder, &entry)?;
            let Some(kind) = if_there(entry.file_type())? else { continue };
            check_kind(&entry.path(), kind)?;
            if kind.is_dir() {
                self.enter(location, &entry.path())?;
            } else if !is_being_written(&location)
                && self.after.as_ref().is_none_or(|after| location > *after)
                && let Some(found) = if_there(entry.metadata())?
            {
                let last_modified = found.modified()?.into();
                part.push(ObjectMeta { location, last_modified, size: found.len(), e_tag: None, version: None });
            }
        }
        Ok(Some((part, self)))
    }

    fn enter(&mut self, folder: Name, path: &Path) -> io::Result<()> {
        if self.open.len() > MOST_DEPTH {
            return Err(io::Error::other(format!("{} is no folder of an archive; remove it", path.display())));
        }
        self.open.extend(if_there(fs::read_dir(path))?.map(|entries| (folder, entries)));
        Ok(())
    }
}

/// Listings omit hidden entries, so these must not cause errors: they are neither inspected nor entered, and may have
/// any name.
fn is_hidden(entry: &DirEntry) -> bool {
    entry.file_name().as_encoded_bytes().starts_with(b".")
}

fn name_of(folder: &Name, entry: &DirEntry) -> io::Result<Name> {
    Name::parse(format!("{folder}/{}", entry.file_name().display())).map_err(io::Error::other)
}

/// `object_store` writes an object under its name plus `#` and a number, and renames it once it is complete.
fn is_being_written(name: &Name) -> bool {
    let number = name.filename().and_then(|file| file.split_once('#'));
    number.is_some_and(|(_, number)| !number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit()))
}

/// Rejects special files as well as links: opening a FIFO blocks forever.
fn check_kind(path: &Path, kind: FileType) -> io::Result<()> {
    if kind.is_file() || kind.is_dir() {
        return Ok(());
    }
    let what = if kind.is_symlink() { "a symbolic link" } else { "a special file" };
    Err(io::Error::other(format!("{} is {what}, which an archive must not have; remove it", path.display())))
}

/// Maps a missing path to `None`. It cannot lead anywhere, and the operation itself decides what its absence means.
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
    use rustix::fs::mkdirat;
    use tempfile::TempDir;

    use super::*;
    use crate::{ArchiveLocation, Destination, Trouble};

    /// An archive whose `a/link` leads to a folder with the file `data`, and that folder.
    fn linked() -> (TempDir, TempDir) {
        let (root, outside) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        fs::write(outside.path().join("data"), "live").unwrap();
        fs::create_dir(root.path().join("a")).unwrap();
        symlink(outside.path(), root.path().join("a/link")).unwrap();
        (root, outside)
    }

    fn destination_in(path: &Path) -> Destination {
        Destination::open(ArchiveLocation::Directory { path: path.to_owned() }).unwrap()
    }

    #[tokio::test]
    async fn nothing_is_listed_read_written_or_deleted_through_a_link() {
        let (root, outside) = linked();
        let destination = destination_in(root.path());
        let errors = [
            destination.list("a").unwrap().try_collect::<Vec<_>>().await.unwrap_err(),
            destination.objects_in("a/link", Some("a/link/0")).unwrap().try_collect::<Vec<_>>().await.unwrap_err(),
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

    async fn sorted(names: impl futures::Stream<Item = Result<String, crate::DestinationError>>) -> Vec<String> {
        let mut names: Vec<String> = names.try_collect().await.unwrap();
        names.sort();
        names
    }

    /// No call takes a path as long as theirs, which stands for a damaged inode, or a file server that is away for a moment.
    #[tokio::test]
    async fn what_cannot_be_looked_at_by_its_path_is_not_left_out_of_a_list() {
        let root = TempDir::new().unwrap();
        let mut folder = "a".to_owned();
        while root.path().join(&folder).as_os_str().len() < 3900 {
            folder = format!("{folder}/{}", "a".repeat(100));
        }
        fs::create_dir_all(root.path().join(&folder)).unwrap();
        let (parent, long) = (fs::File::open(root.path().join(&folder)).unwrap(), "b".repeat(250));
        let (destination, name) = (destination_in(root.path()), format!("{folder}/{long}"));

        openat(&parent, &long, OFlags::CREATE | OFlags::WRONLY, Mode::RUSR).unwrap();
        assert_eq!(sorted(destination.list(&folder).unwrap()).await, [name.as_str()]);

        unlinkat(&parent, &long, AtFlags::empty()).unwrap();
        mkdirat(&parent, &long, Mode::RWXU).unwrap();
        assert_eq!(destination.folders(&folder).await.unwrap(), [name]);
        destination.list(&folder).unwrap().try_collect::<Vec<_>>().await.unwrap_err();
    }

    #[tokio::test]
    async fn a_long_list_has_every_whole_object_once() {
        let root = TempDir::new().unwrap();
        fs::create_dir_all(root.path().join("a/inner")).unwrap();
        let mut names: Vec<_> = (0..=LISTED_AT_A_TIME).map(|number| format!("a/{number:04}")).collect();
        names.push("a/inner/last".to_owned());
        for name in names.iter().map(String::as_str).chain(["a/0000#1", "beside"]) {
            fs::write(root.path().join(name), "").unwrap();
        }
        let destination = destination_in(root.path());
        assert_eq!(sorted(destination.list("a").unwrap()).await, names);
        let later = destination.objects_in("a", Some("a/0006")).unwrap();
        assert_eq!(sorted(later.map_ok(|object| String::from(object.location))).await, names[7..]);
        assert!(sorted(destination.list("none").unwrap()).await.is_empty());
        assert_eq!(destination.folders("").await.unwrap(), ["a"]);
        // A list gets on also while it passes over what is not wanted.
        let parts = Directory::at(root.path()).unwrap().list(Name::from("a"), Some(Name::from("a/z")));
        let parts: Vec<Vec<ObjectMeta>> = parts.try_collect().await.unwrap();
        assert!(parts.len() > 1 && parts.iter().all(Vec::is_empty), "{parts:?}");
    }

    #[tokio::test]
    async fn a_name_that_begins_with_a_dot_fails_no_list_whatever_it_is() {
        let (root, outside) = linked();
        let folder = root.path().join("a");
        fs::rename(folder.join("link"), folder.join(".link")).unwrap();
        fs::create_dir_all(folder.join(".snapshot").join("deep/".repeat(MOST_DEPTH + 1))).unwrap();
        // No object can have this name.
        fs::create_dir(folder.join(".line\nbreak")).unwrap();
        fs::write(folder.join("object"), "").unwrap();
        let destination = destination_in(root.path());
        assert_eq!(sorted(destination.list("a").unwrap()).await, ["a/object"]);
        assert!(destination.folders("a").await.unwrap().is_empty());
        // It is not followed either.
        destination.list("a/.link").unwrap().try_collect::<Vec<_>>().await.unwrap_err();
        destination.get("a/.link/data").await.unwrap_err();
        destination.delete("a/.link/data").await.unwrap_err();
        assert!(outside.path().join("data").exists());
    }

    #[test]
    fn nothing_is_deleted_through_a_link_that_is_made_after_the_check() {
        let (root, outside) = linked();
        Directory::at(root.path()).unwrap().unlink(&Name::from("a/link/data"), AtFlags::empty()).unwrap_err();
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
