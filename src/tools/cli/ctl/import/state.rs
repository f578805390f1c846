//! The progress of each queue, saved on disk so that an import can safely stop at any moment.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::{ImportError, digest::Digest, message::Without, resume::Known};

/// The format version of the progress files.
const VERSION: u32 = 1;

/// The folder of progress files. Only one import at a time can use it.
#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    /// Locked until this is dropped.
    _lock: File,
}

/// The parameters with which the import was started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Move {
    pub(super) version: u32,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) copy: bool,
}

impl Move {
    pub(super) fn new(from: String, to: String, copy: bool) -> Self {
        Self { version: VERSION, from, to, copy }
    }
}

/// The progress of one queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct QueueProgress {
    #[serde(rename = "move")]
    pub(super) of: Move,
    pub(super) queue: String,
    /// The messages that were ready in RabbitMQ at the start.
    pub(super) found: u64,
    /// The messages that FerryMQ had at the start. Imported messages follow them.
    pub(super) there_before: u64,
    /// The total number of messages at which this run, or the last one, should end.
    pub(super) goal: u64,
    /// Messages that FerryMQ confirmed.
    pub(super) moved: u64,
    /// Bytes of their bodies.
    pub(super) bytes: u64,
    /// The digest of all of them, in their order.
    pub(super) digest: Digest,
    /// The state of the slice in flight.
    pub(super) stage: Stage,
    /// Messages that count as moved but are still in RabbitMQ.
    pub(super) known: Known,
    /// Messages that may be in FerryMQ twice.
    pub(super) doubled: u64,
    pub(super) without: Without,
    /// The highest number of times that RabbitMQ delivered a message of the last slice; 0 once the slice is moved. For
    /// a copy, this covers all messages.
    #[serde(default)]
    pub(super) deliveries: u64,
    /// Messages that arrived marked as redelivered and were not counted in `doubled` for that.
    #[serde(default)]
    pub(super) redelivered: u64,
    /// Some of what was published can expire in FerryMQ.
    #[serde(default)]
    pub(super) may_expire: bool,
    /// The number of interrupted reads of the queue in FerryMQ. Each counts towards its delivery limit there.
    #[serde(default)]
    pub(super) broken_walks: u64,
}

/// What is in flight. If the next run finds it in the file, its outcome is in doubt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "is")]
pub(super) enum Stage {
    /// Nothing is in flight: RabbitMQ has processed all acknowledgements.
    Settled,
    /// `count` messages are being published. FerryMQ may have stored any prefix of them.
    Publishing {
        /// How many at most.
        count: u64,
    },
    /// FerryMQ has these messages, and they count as moved. RabbitMQ may or may not have processed their
    /// acknowledgement.
    Confirmed {
        /// Their digests.
        messages: Vec<Digest>,
    },
}

impl Folder {
    /// # Errors
    ///
    /// Fails if the folder cannot be created or another import uses it.
    pub(super) fn open(path: &Path) -> Result<Self, ImportError> {
        let wrong = |error: io::Error| ImportError::State {
            path: path.to_owned(),
            reason: format!("cannot be used to keep how far this is: {error}; name another folder by --state"),
        };
        fs::create_dir_all(path).map_err(wrong)?;
        let lock = File::create(path.join("lock")).map_err(wrong)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(fs::TryLockError::WouldBlock) => Err(ImportError::State {
                path: path.to_owned(),
                reason: "is used by another import; wait for its end, or stop it".to_owned(),
            }),
            Err(fs::TryLockError::Error(error)) => Err(wrong(error)),
        }
    }

    /// Returns the progress of `queue`, or `None` if it was not started.
    ///
    /// # Errors
    ///
    /// Fails if its file is damaged or belongs to another import.
    pub(super) fn read(&self, of: &Move, queue: &str) -> Result<Option<QueueProgress>, ImportError> {
        let path = self.file(queue);
        let wrong = |reason: String| ImportError::State { path: path.clone(), reason };
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(wrong(format!("cannot be read: {error}"))),
        };
        let reached: QueueProgress = serde_json::from_slice(&text).map_err(|error| {
            wrong(format!("does not say how far queue '{queue}' is: {error}; without it, messages may come twice"))
        })?;
        if reached.of != *of || reached.queue != queue {
            let Move { from, to, copy, .. } = &reached.of;
            let (how, option, doubled) = match copy {
                true => ("a copy", "with", "all that was copied"),
                false => ("a move", "without", "up to a window of a move that was stopped"),
            };
            return Err(wrong(format!(
                "is about {how} from {from} to {to}. To go on with that, give these addresses, {option} --copy; where the \
                 same broker has another host or port now, write that in place of the old one in each .json file of this \
                 folder. For other brokers or virtual hosts, name another folder by --state; between the same ones, \
                 {doubled} comes twice with another folder, and is not counted"
            )));
        }
        Ok(Some(reached))
    }

    /// Replaces the saved progress of a queue. With `synced` it survives a power loss. Otherwise a power loss may leave
    /// an earlier version, but an intact one.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written.
    pub(super) fn write(&self, reached: &QueueProgress, synced: bool) -> Result<(), ImportError> {
        let path = self.file(&reached.queue);
        let part = path.with_extension("part");
        let write = || {
            let mut file = File::create(&part)?;
            file.write_all(&serde_json::to_vec(reached)?)?;
            // Always sync, because the rename may reach the disk before the content.
            file.sync_data()?;
            fs::rename(&part, &path)?;
            // Only Unix can open a folder.
            if synced && cfg!(unix) { File::open(&self.path)?.sync_all() } else { Ok(()) }
        };
        write().map_err(|error: io::Error| ImportError::State {
            path: path.clone(),
            reason: format!("cannot be written: {error}; make room, and run the same command again"),
        })
    }

    /// Returns the progress file of `queue`. It is named by a digest, because a queue may have any name.
    pub(super) fn file(&self, queue: &str) -> PathBuf {
        self.path.join(format!("{}.json", Digest::of(&[queue.as_bytes()]).short()))
    }
}

impl QueueProgress {
    /// Returns the initial progress of a queue.
    pub(super) fn begun(of: &Move, queue: &str, found: u64, there_before: u64) -> Self {
        Self {
            of: of.clone(),
            queue: queue.to_owned(),
            found,
            there_before,
            goal: found,
            moved: 0,
            bytes: 0,
            digest: Digest::default(),
            stage: Stage::Settled,
            known: Known::default(),
            doubled: 0,
            without: Without::default(),
            deliveries: 0,
            redelivered: 0,
            may_expire: false,
            broken_walks: 0,
        }
    }

    /// Returns RabbitMQ's expected count if it missed the acknowledgement of `window` messages and no others came or
    /// went.
    pub(super) fn unless_taken(&self, window: usize) -> u64 {
        let known = u64::try_from(window + self.known.len()).unwrap_or(u64::MAX);
        (self.goal + known).saturating_sub(self.moved)
    }

    /// Returns how many messages may have been moved twice because RabbitMQ lost their acknowledgement, given that it
    /// has `left` now. Unlike a new message, each is marked as redelivered, and each raises the total above `found` by
    /// one.
    pub(super) fn moved_again(&self, left: u64) -> u64 {
        if self.of.copy { 0 } else { self.redelivered.min((self.moved + left).saturating_sub(self.found)) }
    }

    /// Records one more message as stored in FerryMQ.
    pub(super) fn add(&mut self, digest: &Digest, bytes: u64, without: Without) {
        self.moved += 1;
        self.bytes += bytes;
        self.digest = self.digest.followed_by(digest);
        self.without.add(without);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(to: &str) -> Move {
        Move::new("rabbit:5672".to_owned(), to.to_owned(), false)
    }

    #[test]
    fn what_was_written_is_read() {
        let home = tempfile::tempdir().unwrap();
        let folder = Folder::open(home.path()).unwrap();
        assert_eq!(folder.read(&of("ferry"), "a/b").unwrap(), None);
        let mut reached = QueueProgress::begun(&of("ferry"), "a/b", 10, 2);
        reached.add(&Digest::of(&[b"1"]), 5, Without::default());
        reached.stage = Stage::Confirmed { messages: vec![Digest::of(&[b"1"])] };
        folder.write(&reached, true).unwrap();
        assert_eq!(folder.read(&of("ferry"), "a/b").unwrap(), Some(reached));
    }

    #[test]
    fn what_is_about_another_move_is_refused_and_so_is_what_is_damaged() {
        let home = tempfile::tempdir().unwrap();
        let folder = Folder::open(home.path()).unwrap();
        folder.write(&QueueProgress::begun(&of("ferry"), "q", 10, 2), false).unwrap();
        let told = folder.read(&of("other"), "q").unwrap_err().to_string();
        assert!(told.contains("a move from rabbit:5672 to ferry"), "{told}");
        fs::write(folder.file("q"), "{").unwrap();
        assert!(folder.read(&of("ferry"), "q").unwrap_err().to_string().contains("does not say how far"));
    }

    #[test]
    fn at_another_address_it_is_said_what_another_folder_doubles_and_how_to_go_on() {
        for (copy, doubled) in [(false, "up to a window"), (true, "all that was copied")] {
            let home = tempfile::tempdir().unwrap();
            let folder = Folder::open(home.path()).unwrap();
            let (old, new) = (Move { copy, ..of("ferry:5672") }, Move { copy, ..of("ferry:5673") });
            folder.write(&QueueProgress::begun(&old, "q", 10, 2), false).unwrap();
            let told = folder.read(&new, "q").unwrap_err().to_string();
            assert!(told.contains(doubled) && told.contains("in place of the old one in each .json file"), "{told}");
            let text = fs::read_to_string(folder.file("q")).unwrap();
            fs::write(folder.file("q"), text.replace("ferry:5672", "ferry:5673")).unwrap();
            assert_eq!(folder.read(&new, "q").unwrap(), Some(QueueProgress::begun(&new, "q", 10, 2)));
        }
    }

    #[test]
    fn only_one_import_has_a_folder() {
        let home = tempfile::tempdir().unwrap();
        let first = Folder::open(home.path()).unwrap();
        assert!(Folder::open(home.path()).unwrap_err().to_string().contains("is used by another import"));
        drop(first);
        assert!(Folder::open(home.path()).is_ok());
    }
}
