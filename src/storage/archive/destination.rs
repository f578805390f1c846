//! Writes objects once, reads and lists them, and turns failures into readable errors.

use std::{error::Error, io, iter::successors, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    Stream, StreamExt as _, TryStreamExt as _,
    future::{BoxFuture, ready},
};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode, PutOptions, PutPayload, path::Path};
use tokio::time::timeout;

use crate::{
    ArchiveLocation,
    directory::Directory,
    sealed::MOST_BYTES,
    store::{REQUEST_WITHIN, store_of},
    turns::{Objects, Turns},
};

/// The overall timeout of a call that does not write or read an object.
const CALL_WITHIN: Duration = Duration::from_secs(60);
/// A transfer gets one request timeout per this many bytes: 0.56 Mbit/s. A 16 MiB message then completes or fails
/// within the five minutes after which a stalled backup is abandoned.
const BYTES_IN_TIME: u64 = 2 << 20;
/// The maximum size of an object, allowing for incompressible content.
const MOST_OBJECT_BYTES: u64 = MOST_BYTES as u64 + (1 << 20);
/// The maximum length kept of a store's error message. A proxy answers with a whole page, which may appear once per
/// shard in a broker's status, and that is read only up to a size limit.
const MOST_SENTENCE_BYTES: usize = 1 << 10;

/// A store or directory that objects are written to and read from. Cheap to clone.
///
/// Listings omit the entries that stores and file systems create themselves: the marker of the listed folder, and
/// anything whose name or folder starts with a dot. An archive never creates such names.
#[derive(Debug, Clone)]
pub struct Destination {
    place: Arc<ArchiveLocation>,
    store: Arc<dyn ObjectStore>,
    /// A second client for the same store, to write and read objects. Its requests have no timeout, because the library
    /// uses one for all sizes: see [`Self::time_for`].
    transfers: Arc<dyn ObjectStore>,
    turns: Turns,
    /// `None` for an object store, which has no symbolic links.
    directory: Option<Directory>,
    #[cfg(feature = "simulation")]
    hindrances: Arc<crate::Hindrances>,
}

/// The result of writing an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Put {
    /// The object was written durably.
    Written,
    /// A durable object of that name already exists, and is unchanged. It may come from this write, because a request
    /// is retried if its response is lost.
    Exists,
}

/// The kind of a destination error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// There is nothing of that name.
    NotFound,
    /// The credentials are wrong, or allow less than is needed.
    Refused,
    /// It is full.
    Full,
    /// The object exceeds the size limit for a read.
    TooLarge,
    /// It cannot be reached, or failed: it may work later.
    Failed,
    /// The location is invalid.
    Invalid,
}

/// A request to a destination failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} in {place}: {reason}")]
pub struct DestinationError {
    /// The operation, as a verb and an object.
    action: String,
    /// The destination's location.
    place: String,
    /// The cause.
    reason: String,
    /// The kind of error.
    pub trouble: Trouble,
}

impl Destination {
    /// Opens a destination without sending a request. Blocks for as long as a directory is unresponsive.
    ///
    /// # Errors
    ///
    /// The location is invalid, or the directory does not exist.
    pub fn open(place: ArchiveLocation) -> Result<Self, DestinationError> {
        let invalid = |error: object_store::Error| DestinationError {
            action: "open the archive".to_owned(),
            place: place.to_string(),
            reason: sentence_of(&error),
            trouble: Trouble::Invalid,
        };
        let store = store_of(&place, Some(REQUEST_WITHIN)).map_err(invalid)?;
        let transfers = store_of(&place, None).map_err(invalid)?;
        let directory = match &place {
            ArchiveLocation::Directory { path } => Some(Directory::at(path).map_err(invalid)?),
            ArchiveLocation::S3 { .. } | ArchiveLocation::Gcs { .. } | ArchiveLocation::Azure { .. } => None,
        };
        Ok(Self {
            turns: Turns::at(&place),
            place: Arc::new(place),
            store,
            transfers,
            directory,
            #[cfg(feature = "simulation")]
            hindrances: Arc::default(),
        })
    }

    /// Returns an empty in-memory destination, and its handle for fault injection.
    #[cfg(feature = "simulation")]
    #[must_use]
    pub fn in_memory() -> (Self, Arc<crate::Hindrances>) {
        let (place, hindrances) = (ArchiveLocation::Directory { path: "memory".into() }, Arc::default());
        let store: Arc<dyn ObjectStore> = Arc::new(object_store::memory::InMemory::new());
        (
            Self {
                place: Arc::new(place),
                transfers: store.clone(),
                store,
                turns: Turns::default(),
                directory: None,
                hindrances: Arc::clone(&hindrances),
            },
            hindrances,
        )
    }

    /// Returns its location.
    #[must_use]
    pub fn place(&self) -> &ArchiveLocation {
        &self.place
    }

    /// Writes an object, unless there is one of that name.
    pub(crate) async fn put_new(&self, name: &str, object: Bytes) -> Result<Put, DestinationError> {
        #[cfg(feature = "simulation")]
        self.hindrances.hold_up(name).await;
        let action = format!("write {name}");
        let path = self.path(&action, name)?;
        let (store, options) = (self.transfers.clone(), PutOptions::from(PutMode::Create));
        let limit = self.time_for(object.len() as u64);
        let write = self
            .checked_call(path.clone(), async move { store.put_opts(&path, PutPayload::from(object), options).await });
        match self.within_limit(limit, &action, write).await? {
            Ok(_) => Ok(Put::Written),
            // The library reports every 409 this way, but a store also uses 409 to reject a write that races with
            // another request, and then stores nothing.
            Err(conflict @ object_store::Error::AlreadyExists { .. }) => match self.is_there(&action, name).await? {
                true => self.make_durable(&action, name).await.map(|()| Put::Exists),
                false => {
                    let reason = format!("it was not taken, and is not there: {}", sentence_of(&conflict));
                    Err(self.trouble(action, reason, Trouble::Failed))
                }
            },
            Err(error) => Err(self.error(action, &error)),
        }
    }

    /// Returns whether the object `name` exists, without reading it.
    async fn is_there(&self, action: &str, name: &str) -> Result<bool, DestinationError> {
        let (store, path) = (self.store.clone(), self.path(action, name)?);
        let look = self.checked_call(path.clone(), async move { store.head(&path).await });
        match self.within(action, look).await? {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(self.error(action.to_owned(), &error)),
        }
    }

    /// Makes an existing object durable. A file's name is visible before it is synced, and its writer may have failed
    /// to sync it or not be done yet. In an object store, anything visible is durable.
    async fn make_durable(&self, action: &str, name: &str) -> Result<(), DestinationError> {
        let Some(directory) = self.directory.clone() else { return Ok(()) };
        let path = self.path(action, name)?;
        let sync = self.turns.call(path.clone(), directory.sync(path));
        self.within(action, sync).await?.map_err(|error| self.error(action.to_owned(), &error))
    }

    /// Reads an object.
    pub(crate) async fn get(&self, name: &str) -> Result<Bytes, DestinationError> {
        let action = format!("read {name}");
        let path = self.path(&action, name)?;
        let store = self.transfers.clone();
        let find = self.checked_call(path.clone(), async move { store.get(&path).await });
        let found = self.within_limit(self.time_for(0), &action, find).await?;
        let found = found.map_err(|error| self.error(action.clone(), &error))?;
        let size = found.meta.size;
        if size > MOST_OBJECT_BYTES {
            let reason = format!("it has {size} bytes, and the most is {MOST_OBJECT_BYTES}");
            return Err(self.trouble(action, reason, Trouble::TooLarge));
        }
        let read = self.turns.call(found.meta.location.clone(), found.bytes());
        self.within_limit(self.time_for(size), &action, read).await?.map_err(|error| self.error(action, &error))
    }

    /// Deletes an object. Succeeds if there is none.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), DestinationError> {
        let action = format!("delete {name}");
        let path = self.path(&action, name)?;
        let (store, directory) = (self.store.clone(), self.directory.clone());
        let delete = self.turns.call(path.clone(), async move {
            match directory {
                Some(directory) => directory.delete(path).await,
                None => store.delete(&path).await,
            }
        });
        match self.within(&action, delete).await? {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.error(action, &error)),
        }
    }

    /// Deletes a folder of a directory if it is empty; in an object store it disappears with its last object. A later
    /// write recreates it.
    pub(crate) async fn delete_folder(&self, folder: &str) -> Result<(), DestinationError> {
        let Some(directory) = self.directory.clone() else { return Ok(()) };
        let action = format!("delete {folder}");
        let path = self.path(&action, folder)?;
        let delete = self.turns.call(path.clone(), directory.delete_folder(path));
        self.within(&action, delete).await?.map_err(|error| self.error(action, &error))
    }

    /// Lists the objects in `folder`, unordered. With `after`, lists only names that sort after it.
    pub(crate) fn objects_in(
        &self,
        folder: &str,
        after: Option<&str>,
    ) -> Result<impl Stream<Item = Result<ObjectMeta, DestinationError>> + use<'_>, DestinationError> {
        let action = format!("list {folder}");
        let folder = self.path(&action, folder)?;
        let after = after.map(|after| self.path(&action, after)).transpose()?;
        Ok(self.objects(folder, after).map_err(move |error| self.error(action.clone(), &error)))
    }

    /// The names of the objects in a folder, in no order.
    pub(crate) fn list(
        &self,
        folder: &str,
    ) -> Result<impl Stream<Item = Result<String, DestinationError>>, DestinationError> {
        Ok(self.objects_in(folder, None)?.map_ok(|object| String::from(object.location)))
    }

    /// The folders in a folder, in no order.
    ///
    /// # Errors
    ///
    /// [`DestinationError`].
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, DestinationError> {
        let action = format!("list {folder}");
        let path = self.path(&action, folder)?;
        let (store, directory, listed) = (self.store.clone(), self.directory.clone(), path.clone());
        let list = self.turns.call(path.clone(), async move {
            match directory {
                Some(directory) => directory.folders(path).await,
                None => Ok(store.list_with_delimiter(Some(&path)).await?.common_prefixes),
            }
        });
        let found = self.within(&action, list).await?;
        let found = found.map_err(|error| self.error(action, &error))?;
        Ok(found.into_iter().filter(|name| may_be_of_archive(&listed, name)).map(String::from).collect())
    }

    /// Returns the latest write time of the objects in `folder`, in milliseconds since 1970 by the destination's clock,
    /// or `None` if it is empty.
    pub(crate) async fn last_written(&self, folder: &str) -> Result<Option<u64>, DestinationError> {
        let action = format!("list {folder}");
        let path = self.path(&action, folder)?;
        let mut objects = self.objects(path, None);
        let mut last = None;
        while let Some(object) = objects.next().await {
            let object = object.map_err(|error| self.error(action.clone(), &error))?;
            last = last.max(Some(u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0)));
        }
        Ok(last)
    }

    /// Runs `call` within the concurrency limit. Fails if the path to `name` goes through a symbolic link.
    fn checked_call<T: Send + 'static>(
        &self,
        name: Path,
        call: impl Future<Output = object_store::Result<T>> + Send + 'static,
    ) -> BoxFuture<'static, object_store::Result<T>> {
        let Some(directory) = self.directory.clone() else { return self.turns.call(name, call) };
        self.turns.call(name.clone(), async move {
            directory.check(name).await?;
            call.await
        })
    }

    /// Lists `folder` within the concurrency limit: all of it, or the names that follow `after`.
    fn objects(&self, folder: Path, after: Option<Path>) -> Objects {
        let listed = folder.clone();
        let all = match (self.directory.clone(), after) {
            (Some(directory), after) => self.turns.list(folder.clone(), directory.list(folder, after)),
            (None, Some(after)) => self.store.list_with_offset(Some(&folder), &after),
            (None, None) => self.store.list(Some(&folder)),
        };
        Box::pin(all.try_filter(move |object| ready(may_be_of_archive(&listed, &object.location))))
    }

    /// Returns the timeout for writing or reading `bytes` bytes. A part holds at least one message, so with a fixed
    /// timeout a slow connection would never get past a large one.
    fn time_for(&self, bytes: u64) -> Duration {
        let least = if self.directory.is_some() { CALL_WITHIN } else { REQUEST_WITHIN };
        least.max(Duration::from_secs(REQUEST_WITHIN.as_secs() * bytes.div_ceil(BYTES_IN_TIME)))
    }

    async fn within<T>(&self, action: &str, call: impl Future<Output = T>) -> Result<T, DestinationError> {
        self.within_limit(CALL_WITHIN, action, call).await
    }

    async fn within_limit<T>(
        &self,
        limit: Duration,
        action: &str,
        call: impl Future<Output = T>,
    ) -> Result<T, DestinationError> {
        #[cfg(feature = "simulation")]
        if self.hindrances.is_away() {
            return Err(self.trouble(action.to_owned(), "it is out of reach".to_owned(), Trouble::Failed));
        }
        let late = |_| {
            let reason = format!("there was no answer within {} s", limit.as_secs());
            self.trouble(action.to_owned(), reason, Trouble::Failed)
        };
        timeout(limit, call).await.map_err(late)
    }

    fn path(&self, action: &str, name: &str) -> Result<Path, DestinationError> {
        Path::parse(name).map_err(|error| self.trouble(action.to_owned(), error.to_string(), Trouble::Invalid))
    }

    fn error(&self, action: String, error: &object_store::Error) -> DestinationError {
        use object_store::Error as Store;
        let trouble = match error {
            Store::NotFound { .. } => Trouble::NotFound,
            Store::PermissionDenied { .. } | Store::Unauthenticated { .. } => Trouble::Refused,
            error if io_kind(error).is_some_and(is_full) => Trouble::Full,
            error if io_kind(error) == Some(io::ErrorKind::PermissionDenied) => Trouble::Refused,
            _ => Trouble::Failed,
        };
        let reason = match trouble {
            Trouble::NotFound => "there is no such object".to_owned(),
            Trouble::Full => "it is full".to_owned(),
            _ => sentence_of(error),
        };
        self.trouble(action, reason, trouble)
    }

    fn trouble(&self, action: String, reason: String, trouble: Trouble) -> DestinationError {
        DestinationError { action, place: self.place.to_string(), reason, trouble }
    }
}

/// Returns whether to include `name` in the listing of `folder`. The library returns the marker `folder/` without its
/// slash.
fn may_be_of_archive(folder: &Path, name: &Path) -> bool {
    let mut below = name.parts().skip(folder.parts().count());
    name != folder && !below.any(|part| AsRef::<str>::as_ref(&part).starts_with('.'))
}

/// Formats a library error with those causes that add information, and truncates a long message.
fn sentence_of(error: &object_store::Error) -> String {
    let whole = causes(error).map(ToString::to_string).fold(error.to_string(), |sentence, more| {
        if sentence.contains(&more) { sentence } else { format!("{sentence}: {more}") }
    });
    if whole.len() <= MOST_SENTENCE_BYTES {
        return whole;
    }
    format!("{}…", &whole[..whole.floor_char_boundary(MOST_SENTENCE_BYTES)])
}

fn io_kind(error: &object_store::Error) -> Option<io::ErrorKind> {
    causes(error).find_map(|cause| Some(cause.downcast_ref::<io::Error>()?.kind()))
}

/// Iterates over an error's causes, nearest first.
fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    successors(error.source(), |&cause| cause.source())
}

fn is_full(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use std::{fs::File, process::Command};

    use futures::FutureExt as _;
    use tempfile::TempDir;
    use tokio::task::{spawn_blocking, yield_now};

    use super::*;

    /// A folder in its place is refused as a store refuses a write that meets another one.
    #[tokio::test]
    async fn no_object_is_said_to_be_there_for_a_conflict_alone() {
        let directory = TempDir::new().unwrap();
        let destination = Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
        let in_the_way = directory.path().join("part");
        std::fs::create_dir(&in_the_way).unwrap();
        let put = || destination.put_new("part", Bytes::from_static(b"content"));
        assert_eq!(put().await.unwrap_err().trouble, Trouble::Failed);
        std::fs::remove_dir(&in_the_way).unwrap();
        assert_eq!(put().await.unwrap(), Put::Written);
        assert_eq!(put().await.unwrap(), Put::Exists);
    }

    #[tokio::test]
    async fn no_file_is_said_to_be_there_while_its_folder_is_not_synced() {
        let directory = TempDir::new().unwrap();
        let mut destination =
            Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
        std::fs::write(directory.path().join("part"), "content").unwrap();
        // This one can be opened, and not synced.
        destination.directory = Some(Directory::at(std::path::Path::new("/proc")).unwrap());
        let error = destination.put_new("part", Bytes::from_static(b"content")).await.unwrap_err();
        assert!(error.to_string().contains("folder /proc cannot be synced"), "{error}");
    }

    #[test]
    fn of_a_whole_page_that_a_store_answers_the_beginning_is_kept() {
        let said = |page: String| sentence_of(&object_store::Error::Generic { store: "S3", source: page.into() });
        assert!(said("502 Bad Gateway".to_owned()).ends_with("502 Bad Gateway"));
        // In one of the two the limit is within a character.
        for begins in ["502", "502 "] {
            let sentence = said(format!("{begins}{}", "ü".repeat(11 << 10)));
            assert!(sentence.len() <= MOST_SENTENCE_BYTES + '…'.len_utf8(), "{} bytes", sentence.len());
            assert!(sentence.contains(begins) && sentence.ends_with("ü…"), "{sentence}");
        }
    }

    #[test]
    fn the_marker_of_a_folder_is_nothing_in_it() {
        let counts =
            |folder: &str, name: &str| may_be_of_archive(&Path::parse(folder).unwrap(), &Path::parse(name).unwrap());
        assert!(!counts("a/log", "a/log/"));
        assert!(counts("a/log", "a/log/1"));
        assert!(counts(".a/log", ".a/log/1"), "a cluster's folder may have any name");
    }

    /// A broker's own disk, and the names of the others, need the same threads.
    #[test]
    fn calls_that_were_given_up_do_not_take_all_threads_where_a_directory_hangs() {
        const THREADS: usize = 64;
        let directory = TempDir::new().unwrap();
        // Who opens it waits as for a file server that is gone.
        let pipe = directory.path().join("hangs");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(THREADS).build();
        let runtime = runtime.unwrap();
        let has_a_thread = runtime.block_on(async {
            for number in 0..2 * THREADS {
                // Anew, as after each failure.
                let destination =
                    Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
                // Past the check, which would refuse it.
                let store = destination.store.clone();
                let read = async move { store.get(&Path::from("hangs")).await.map(drop) };
                // Each counts as a call to another name, so that all turns are open to them.
                assert!(destination.turns.call(Path::from(number.to_string()), read).now_or_never().is_none());
                yield_now().await;
            }
            timeout(Duration::from_secs(5), spawn_blocking(|| ())).await.is_ok()
        });
        let _answers = File::options().read(true).write(true).open(&pipe).unwrap();
        drop(runtime);
        assert!(has_a_thread);
    }
}
