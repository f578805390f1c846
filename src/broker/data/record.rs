//! `damaged.json`: records damage to a node's data until the node is in sync again.

use std::{io, path::Path};

use ferrymq_journal::{Disk, atomic_file};
use ferrymq_replication::Damage;
use serde::{Deserialize, Serialize};

/// The name of the file.
pub(crate) const NAME: &str = "damaged.json";

/// The stage of recovery from the damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum State {
    /// The damage was found, and the data has not been moved yet.
    Found,
    /// The data is being moved to the newest directory in `sets`.
    Moving,
    /// The data has been moved, and the node is being refilled.
    SetAside,
    /// The node is in sync again.
    Healed,
}

/// What is known of the damage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Record {
    /// The damaged file, relative to the data directory. Empty if the data is intact but no longer usable.
    pub(crate) file: String,
    /// Where in it the damage begins, in bytes.
    pub(crate) offset: u64,
    /// What is wrong, as a sentence.
    pub(crate) problem: String,
    pub(crate) state: State,
    /// The size in bytes of the newest directory in `sets`, once the move is complete.
    pub(crate) bytes: u64,
    /// Directories in the data directory with data that was set aside, the oldest first.
    pub(crate) sets: Vec<String>,
}

impl Record {
    /// Creates the record for newly found damage, keeping the `sets` of the `earlier` record.
    pub(crate) fn found(directory: &Path, damage: &Damage, earlier: Option<&Self>) -> Self {
        let file = damage.path.strip_prefix(directory).unwrap_or(&damage.path);
        Self {
            file: file.display().to_string(),
            offset: damage.offset,
            problem: damage.problem.clone(),
            state: State::Found,
            bytes: 0,
            sets: earlier.map(|earlier| earlier.sets.clone()).unwrap_or_default(),
        }
    }

    /// Reads the record, if there is one. A record that cannot be parsed counts as damage itself.
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> io::Result<Option<Self>> {
        let path = directory.join(NAME);
        match atomic_file::read(disk, &path) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes).unwrap_or_else(|error| {
                let problem = format!("{} cannot be understood: {error}", path.display());
                Self::found(directory, &Damage { path: path.clone(), offset: 0, problem }, None)
            }))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn write(&self, disk: &dyn Disk, directory: &Path) -> io::Result<()> {
        let bytes = serde_json::to_vec_pretty(self).map_err(io::Error::other)?;
        atomic_file::replace(disk, &directory.join(NAME), &bytes)
    }

    /// Returns the start of the node's status message while it is being refilled.
    pub(crate) fn told(&self) -> String {
        let set = self.sets.last().map_or("", String::as_str);
        let why = match &*self.file {
            "" => self.problem.clone(),
            file => format!("its data was damaged ({file}, byte {})", self.offset),
        };
        format!("{why}; set aside in {set} ({} bytes); it is being filled by the others", self.bytes)
    }
}
