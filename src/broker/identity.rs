//! Who a node is: `node.json` in its data directory, written when the directory is first used, and a copy of it.
//!
//! The copy only says which others there were, for a node whose file is damaged: what is in it may be a little older.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crc_fast::crc32_iscsi;
use ferrymq_journal::{Disk, atomic_file};
use ferrymq_replication::{Damage, task};
use serde::{Deserialize, Serialize};

const NAME: &str = "node.json";
const COPY: &str = "node.copy.json";

/// The number of a run grows by one of so many steps where the clock is behind. Few enough for the clock to catch up, and a prime:
/// a coarse clock gives each of them too.
const STEPS: u64 = 100_003;

/// The names of the files.
pub(crate) const NAMES: [&str; 2] = [NAME, COPY];

/// A node's identity could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The disk refused.
    #[error("cannot read or write {path}")]
    Disk {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// It is there, but makes no sense. That is never taken for a new node.
    #[error("{path} is damaged: it cannot be understood from byte {offset} on")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// Where it makes no sense any more, in bytes.
        offset: u64,
        /// Why.
        #[source]
        source: serde_json::Error,
    },
    /// It makes sense, but is not what was written.
    #[error("{path} is damaged: checksum {found:08x} where {expected:08x} was written")]
    Checksum {
        /// The file.
        path: PathBuf,
        /// What was written.
        expected: u32,
        /// What is there.
        found: u32,
    },
    /// It is not there, but other data of a node is.
    #[error("{path} is missing, and there is other data of a node beside it")]
    Missing {
        /// The file.
        path: PathBuf,
    },
}

impl IdentityError {
    /// What the disk no longer has as it was written, where that is why.
    pub(crate) fn damage(&self) -> Option<Damage> {
        let (path, offset) = match self {
            Self::Malformed { path, offset, .. } => (path, *offset),
            Self::Checksum { path, .. } | Self::Missing { path } => (path, 0),
            Self::Disk { .. } => return None,
        };
        Some(Damage { path: path.clone(), offset, problem: self.to_string() })
    }
}

/// What is known of a node before anything else is. To earlier versions a field more is damage, by the checksum: what is new gets
/// a file of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Identity {
    pub(crate) uuid: String,
    /// The number of its last start: a higher one each time.
    pub(crate) run: u64,
    pub(crate) membership: Option<Membership>,
    /// What was decided for its next start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<Next>,
}

/// What a node does when it starts next, as most others of its cluster are lost: see `lifecycle/recover.rs`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Next {
    /// What the cluster is called from then on.
    pub(crate) cluster_id: String,
    /// The nodes with which it goes on, where it does so by this one; none where this one follows another.
    pub(crate) with: BTreeSet<u64>,
}

/// A node's place in its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Membership {
    /// What its nodes call the cluster: the id that it was formed with, and more where it went on without most of them.
    pub(crate) cluster_id: String,
    pub(crate) node: u64,
    /// The cluster's nodes as last known, number and ordinal: where to look for it.
    pub(crate) peers: Vec<(u64, u32)>,
}

impl Membership {
    /// There are nodes besides this one.
    pub(crate) fn has_others(&self) -> bool {
        self.peers.iter().any(|(node, _)| *node != self.node)
    }

    /// The id that the cluster was formed with.
    pub(crate) fn formed_as(&self) -> &str {
        formed_as(&self.cluster_id)
    }

    /// The cluster went on by this node, and is called so from then on. No other node that does the same calls it so.
    pub(crate) fn goes_on_as(&self, uuid: &str) -> String {
        let (formed, times) = parted(&self.cluster_id);
        format!("{formed}#{}-{uuid}", times + 1)
    }

    /// The cluster went on by that node, when it did last.
    pub(crate) fn went_on_by(&self, uuid: &str) -> bool {
        self.cluster_id.ends_with(uuid)
    }

    /// The cluster of that name went on as this one since.
    pub(crate) fn is_later_than(&self, cluster_id: &str) -> bool {
        let ((formed, times), (other, before)) = (parted(&self.cluster_id), parted(cluster_id));
        formed == other && times > before
    }
}

/// The id that a cluster was formed with, which its nodes call so.
pub(crate) fn formed_as(cluster_id: &str) -> &str {
    parted(cluster_id).0
}

/// The id that a cluster was formed with, and how many times it went on without most of its nodes.
fn parted(cluster_id: &str) -> (&str, u32) {
    let parted = cluster_id.rsplit_once('#');
    let parted = parted.and_then(|(formed, since)| Some((formed, since.split_once('-')?.0.parse().ok()?)));
    parted.unwrap_or((cluster_id, 0))
}

/// An identity as it is in the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Stored {
    identity: Identity,
    /// CRC-32C of what the identity is as JSON without spaces: a bit that flips within a number leaves a number.
    checksum: u32,
}

impl Stored {
    fn new(identity: Identity) -> serde_json::Result<Self> {
        let checksum = crc32_iscsi(&serde_json::to_vec(&identity)?);
        Ok(Self { identity, checksum })
    }

    /// With a space behind it for each digit that its numbers may get: what the next start writes fits where this was.
    fn bytes(&self) -> serde_json::Result<Vec<u8>> {
        let digits = |run: u64, checksum: u32| format!("{run}{checksum}").len();
        let mut bytes = serde_json::to_vec_pretty(self)?;
        bytes.resize(bytes.len() + digits(u64::MAX, u32::MAX) - digits(self.identity.run, self.checksum), b' ');
        Ok(bytes)
    }
}

/// The disk has no room for what was to be written.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The file.
#[derive(Debug, Clone)]
pub(crate) struct IdentityFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    copy: PathBuf,
}

impl IdentityFile {
    pub(crate) fn new(disk: Arc<dyn Disk>, directory: &Path) -> Self {
        Self { disk, path: directory.join(NAME), copy: directory.join(COPY) }
    }

    /// The node's identity, with the number of this start. A new one where there is none and, as `is_new` says, nothing else
    /// of a node either.
    pub(crate) fn start(&self, is_new: bool) -> Result<Identity, IdentityError> {
        let has_copy = self.has(&self.copy);
        let has_copy = has_copy.map_err(|source| IdentityError::Disk { path: self.copy.clone(), source })?;
        let mut identity = match self.check()? {
            Some(identity) => identity,
            None if is_new && !has_copy => {
                Identity { uuid: uuid::Uuid::new_v4().to_string(), run: 0, membership: None, next: None }
            }
            None => return Err(IdentityError::Missing { path: self.path.clone() }),
        };
        // What a shard has taken of a run it does not take again, and says that it has. Where a volume is brought back as it
        // was earlier, the next number may be that of a run that the others know: so it is the time, or where the clock
        // is behind, a step further that depends on the time. Of a number that is too low a shard tells, of the same one it cannot.
        let now = task::time_of_day();
        identity.run = if now > identity.run { now } else { identity.run + 1 + now % STEPS };
        if let (Some(membership), Some(next)) = (&mut identity.membership, &identity.next) {
            membership.cluster_id.clone_from(&next.cluster_id);
        }
        self.write(&identity)?;
        Ok(identity)
    }

    /// What is in the file; none where there is no file.
    pub(crate) fn check(&self) -> Result<Option<Identity>, IdentityError> {
        self.read(&self.path)
    }

    /// Checks the file and its copy: the path, the bytes, and what is wrong. One that is not there is told only where that
    /// is wrong, which the file's absence is beside the copy, and where `has_data` says that there are records or snapshots.
    pub(crate) fn check_all(&self, has_data: bool) -> Vec<(PathBuf, u64, Result<(), IdentityError>)> {
        let mut checked = Vec::new();
        for path in [&self.copy, &self.path] {
            let outcome = match self.disk.open(path).and_then(|file| file.length()) {
                Ok(bytes) => (bytes, self.read(path).map(|_| ())),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    if path == &self.copy || (checked.is_empty() && !has_data) {
                        continue;
                    }
                    (0, Err(IdentityError::Missing { path: path.clone() }))
                }
                Err(source) => (0, Err(IdentityError::Disk { path: path.clone(), source })),
            };
            checked.push((path.clone(), outcome.0, outcome.1));
        }
        checked
    }

    /// The node's place as far as the file or its copy can be read.
    pub(crate) fn last_known(&self) -> Option<Membership> {
        let read = |path| self.read(path).ok().flatten();
        read(&self.path).or_else(|| read(&self.copy)).and_then(|identity| identity.membership)
    }

    pub(crate) fn write(&self, identity: &Identity) -> Result<(), IdentityError> {
        let failed = |path: &Path, source| IdentityError::Disk { path: path.to_owned(), source };
        let stored = Stored::new(identity.clone()).and_then(|stored| stored.bytes());
        let bytes = stored.map_err(|error| failed(&self.path, error.into()))?;
        let write = |path: &Path| atomic_file::replace(&*self.disk, path, &bytes);
        let mut written = write(&self.path);
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::StartNeedsRoom.is_set() && written.is_err() {
            return written.map_err(|source| failed(&self.path, source));
        }
        if written.as_ref().is_err_and(is_full) {
            // Only a broker that starts makes room on its disk. The copy gives its place to the file, and takes that of the
            // file before it.
            written = self.remove_copy().and_then(|()| write(&self.path));
        }
        written.map_err(|source| failed(&self.path, source))?;
        // The copy comes second: one that is alone means that the file was lost.
        match write(&self.copy) {
            Err(error) if is_full(&error) => {
                let path = self.copy.display();
                tracing::warn!(%path, "the disk is full: the copy of who this broker is was not written");
                Ok(())
            }
            written => written.map_err(|source| failed(&self.copy, source)),
        }
    }

    /// Has the copy make room for something else that is to be written on a full disk, as long as the file can be read. The next
    /// start writes it again.
    pub(crate) fn make_room(&self) -> io::Result<()> {
        if matches!(self.check(), Ok(Some(_))) { self.remove_copy() } else { Ok(()) }
    }

    fn remove_copy(&self) -> io::Result<()> {
        match self.disk.remove(&self.copy) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Writes it where that holds up no task.
    pub(crate) async fn write_aside(&self, identity: Identity) -> Result<(), IdentityError> {
        let (file, path) = (self.clone(), self.path.clone());
        let written = task::blocking(move || file.write(&identity)).await;
        written.unwrap_or_else(|error| Err(IdentityError::Disk { path, source: io::Error::other(error) }))
    }

    fn read(&self, path: &Path) -> Result<Option<Identity>, IdentityError> {
        let bytes = match atomic_file::read(&*self.disk, path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(IdentityError::Disk { path: path.to_owned(), source }),
        };
        let malformed = |source: serde_json::Error| {
            let before = bytes.split_inclusive(|byte| *byte == b'\n').take(source.line().saturating_sub(1));
            let offset = before.map(<[u8]>::len).sum::<usize>() + source.column().saturating_sub(1);
            IdentityError::Malformed { path: path.to_owned(), offset: offset as u64, source }
        };
        let stored: Stored = serde_json::from_slice(&bytes).map_err(malformed)?;
        let expected = stored.checksum;
        let right = Stored::new(stored.identity).map_err(malformed)?;
        if right.checksum != expected {
            return Err(IdentityError::Checksum { path: path.to_owned(), expected, found: right.checksum });
        }
        Ok(Some(right.identity))
    }

    /// There is the file, or its copy, in whatever state.
    pub(crate) fn is_there(&self) -> io::Result<bool> {
        Ok(self.has(&self.path)? || self.has(&self.copy)?)
    }

    fn has(&self, path: &Path) -> io::Result<bool> {
        match self.disk.open(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}
