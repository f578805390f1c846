//! A node's identity: `node.json` in its data directory, written when the directory is first used, and a copy of it.
//!
//! The copy only tells a node whose file is damaged which peers it had. It may be slightly outdated.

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

/// If the clock is behind, the run number grows by a step between 1 and this value. It is small enough for the clock to
/// catch up, and prime, so that a coarse clock can also produce every step.
const STEPS: u64 = 100_003;

/// The names of the files.
pub(crate) const NAMES: [&str; 2] = [NAME, COPY];

/// A node's identity could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A disk operation failed.
    #[error("cannot read or write {path}")]
    Disk {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The file exists but cannot be parsed. Such a node is never treated as new.
    #[error("{path} is damaged: it cannot be understood from byte {offset} on")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The byte offset at which parsing failed.
        offset: u64,
        /// Why.
        #[source]
        source: serde_json::Error,
    },
    /// The file parses, but its checksum does not match.
    #[error("{path} is damaged: checksum {found:08x} where {expected:08x} was written")]
    Checksum {
        /// The file.
        path: PathBuf,
        /// The stored checksum.
        expected: u32,
        /// The checksum of the actual content.
        found: u32,
    },
    /// The file is missing, although other data of a node exists.
    #[error("{path} is missing, and there is other data of a node beside it")]
    Missing {
        /// The file.
        path: PathBuf,
    },
}

impl IdentityError {
    /// Returns the damage on disk, if damage caused this error.
    pub(crate) fn damage(&self) -> Option<Damage> {
        let (path, offset) = match self {
            Self::Malformed { path, offset, .. } => (path, *offset),
            Self::Checksum { path, .. } | Self::Missing { path } => (path, 0),
            Self::Disk { .. } => return None,
        };
        Some(Damage { path: path.clone(), offset, problem: self.to_string() })
    }
}

/// The first data that a node loads about itself. An added field fails the checksum in earlier versions, so new data
/// gets a file of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Identity {
    pub(crate) uuid: String,
    /// The number of its last start, which increases with each start.
    pub(crate) run: u64,
    pub(crate) membership: Option<Membership>,
    /// What was decided for its next start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<Next>,
}

/// What a node does at its next start because most other nodes of its cluster are lost: see `lifecycle/recover.rs`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Next {
    /// The cluster's new id.
    pub(crate) cluster_id: String,
    /// The nodes that the cluster continues with, if it is recovered from this node. Empty if this node follows
    /// another.
    pub(crate) with: BTreeSet<u64>,
}

/// A node's membership in its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Membership {
    /// The id that the cluster was formed with, plus a suffix if it was recovered without most of its nodes.
    pub(crate) cluster_id: String,
    pub(crate) node: u64,
    /// The number and ordinal of each node as last known, used to find the cluster.
    pub(crate) peers: Vec<(u64, u32)>,
}

impl Membership {
    /// Whether the cluster has nodes besides this one.
    pub(crate) fn has_others(&self) -> bool {
        self.peers.iter().any(|(node, _)| *node != self.node)
    }

    /// The id that the cluster was formed with.
    pub(crate) fn formed_as(&self) -> &str {
        formed_as(&self.cluster_id)
    }

    /// Returns the cluster's id after a recovery from the node with `uuid`. A recovery from any other node yields a
    /// different id.
    pub(crate) fn goes_on_as(&self, uuid: &str) -> String {
        let (formed, times) = parted(&self.cluster_id);
        format!("{formed}#{}-{uuid}", times + 1)
    }

    /// Whether the cluster's last recovery was from the node with `uuid`.
    pub(crate) fn went_on_by(&self, uuid: &str) -> bool {
        self.cluster_id.ends_with(uuid)
    }

    /// Whether this cluster is a later recovery of the one with `cluster_id`.
    pub(crate) fn is_later_than(&self, cluster_id: &str) -> bool {
        let ((formed, times), (other, before)) = (parted(&self.cluster_id), parted(cluster_id));
        formed == other && times > before
    }
}

/// Returns the id that a cluster was formed with, given its current id.
pub(crate) fn formed_as(cluster_id: &str) -> &str {
    parted(cluster_id).0
}

/// Returns the id that a cluster was formed with, and how often it was recovered without most of its nodes.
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
    /// CRC-32C of the identity as compact JSON. A number with a flipped bit would still parse.
    checksum: u32,
}

impl Stored {
    fn new(identity: Identity) -> serde_json::Result<Self> {
        let checksum = crc32_iscsi(&serde_json::to_vec(&identity)?);
        Ok(Self { identity, checksum })
    }

    /// Serialises with a trailing space for each digit that the numbers may gain, so that the next start's file fits in
    /// the same space.
    fn bytes(&self) -> serde_json::Result<Vec<u8>> {
        let digits = |run: u64, checksum: u32| format!("{run}{checksum}").len();
        let mut bytes = serde_json::to_vec_pretty(self)?;
        bytes.resize(bytes.len() + digits(u64::MAX, u32::MAX) - digits(self.identity.run, self.checksum), b' ');
        Ok(bytes)
    }
}

/// Whether a write failed for lack of disk space.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The identity file and its copy.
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

    /// Returns the node's identity with the number of this start. Creates one if there is none and `is_new` says that
    /// the node has no other data either.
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
        // A shard skips requests of a run that it has applied already, and reports them as applied. If a volume is
        // rolled back, the next number may be that of a run that other nodes know. So the number is the time or, if the
        // clock is behind, the last one plus a step that depends on the time. A shard can report a number that is too
        // low, but not a reused one.
        let now = task::time_of_day();
        identity.run = if now > identity.run { now } else { identity.run + 1 + now % STEPS };
        if let (Some(membership), Some(next)) = (&mut identity.membership, &identity.next) {
            membership.cluster_id.clone_from(&next.cluster_id);
        }
        self.write(&identity)?;
        Ok(identity)
    }

    /// Reads and verifies the file. Returns `None` if it does not exist.
    pub(crate) fn check(&self) -> Result<Option<Identity>, IdentityError> {
        self.read(&self.path)
    }

    /// Checks the file and its copy, and returns the path, size and result of each. A missing copy is not reported. A
    /// missing file is reported only if the copy exists, or `has_data` says that there are records or snapshots.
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

    /// Returns the node's membership, if the file or its copy can be read.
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
            // A broker can free disk space only if it starts. So the new file takes the copy's space, and the new copy
            // takes the old file's.
            written = self.remove_copy().and_then(|()| write(&self.path));
        }
        written.map_err(|source| failed(&self.path, source))?;
        // The copy is written second, so a copy without the file means that the file was lost.
        match write(&self.copy) {
            Err(error) if is_full(&error) => {
                let path = self.copy.display();
                tracing::warn!(%path, "the disk is full: the copy of who this broker is was not written");
                Ok(())
            }
            written => written.map_err(|source| failed(&self.copy, source)),
        }
    }

    /// Removes the copy to make room for another write on a full disk, provided that the file can be read. The next
    /// start writes the copy again.
    pub(crate) fn make_room(&self) -> io::Result<()> {
        if matches!(self.check(), Ok(Some(_))) { self.remove_copy() } else { Ok(()) }
    }

    fn remove_copy(&self) -> io::Result<()> {
        match self.disk.remove(&self.copy) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Writes the identity on a blocking thread, so that no task is held up.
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

    /// Whether the file or its copy exists, even if damaged.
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
