//! Moves damaged data aside, and clears it away when it is not needed any more.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use ferrymq_journal::{Disk, OpenError, is_journal, relocate, remove_spares};
use ferrymq_replication::{remove_left_behind, task};

use super::record::{Record, State};
use crate::{
    archiving::noted,
    identity::{self, IdentityFile, is_full},
};

/// The directories in a node's data.
const JOURNAL: &str = "journal";
const SNAPSHOTS: &str = "snapshots";

/// Held to write the record while the node runs, because any thread may find damage at any time.
static RECORD: Mutex<()> = Mutex::new(());

/// Data could not be set aside, or not be cleared away.
#[derive(Debug, thiserror::Error)]
pub enum SetAsideError {
    /// The journal could not be moved.
    #[error("cannot set the damaged journal aside")]
    Journal(#[from] OpenError),
    /// Other data could not be moved.
    #[error("cannot set damaged data aside in {path}")]
    Disk {
        /// The destination, or the file.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
}

/// A node's data directory.
#[derive(Debug, Clone)]
pub(crate) struct Directory {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
}

impl Directory {
    pub(crate) fn record(&self) -> io::Result<Option<Record>> {
        Record::read(&*self.disk, &self.path)
    }

    /// Records damage found at run time, for the next start. If the disk is full, deletes the copy of the identity file
    /// to make room.
    pub(crate) fn note(&self, found: &Record) -> io::Result<()> {
        let _turn = RECORD.lock().unwrap_or_else(PoisonError::into_inner);
        match found.write(&*self.disk, &self.path) {
            Err(error) if is_full(&error) => {
                IdentityFile::new(self.disk.clone(), &self.path).make_room()?;
                found.write(&*self.disk, &self.path)
            }
            written => written,
        }
    }

    pub(crate) fn journal(&self) -> PathBuf {
        self.path.join(JOURNAL)
    }

    pub(crate) fn has_journal(&self) -> io::Result<bool> {
        is_journal(&*self.disk, &self.journal())
    }

    pub(crate) fn snapshots(&self) -> PathBuf {
        self.path.join(SNAPSHOTS)
    }

    /// Moves all of the node's data to a separate directory, where nothing reads it. If a crash interrupts the move, it
    /// must be resumed before any remaining data is read.
    pub(crate) fn set_aside(&self, mut record: Record) -> Result<Record, SetAsideError> {
        let failed = |path: &Path| {
            let path = path.to_owned();
            move |source| SetAsideError::Disk { path, source }
        };
        // Delete obsolete files first, so that a full disk has room for the record and the new journal.
        remove_spares(&*self.disk, &self.journal())?;
        remove_left_behind(&*self.disk, &self.path).map_err(failed(&self.path))?;
        if record.state != State::Moving {
            let now = task::time_of_day() / 1000;
            // Two sets created within one second need distinct names.
            let name = (now..).map(|at| format!("damaged-{at}")).find(|name| !record.sets.contains(name));
            record.sets.extend(name);
            record.state = State::Moving;
            record.write(&*self.disk, &self.path).map_err(failed(&self.path))?;
        }
        let set = self.path.join(record.sets.last().map_or("damaged", String::as_str));
        self.disk.create_directory(&set).map_err(failed(&set))?;
        // Move the identity first, so that no start finds it with only part of its data.
        self.move_files(&self.path, &set, |name| identity::NAMES.contains(&name)).map_err(failed(&set))?;
        // Move the archiving progress too: the next logs may have a different history, of which the archive has
        // nothing.
        self.move_files(&self.path, &set, |name| name == noted::NAME).map_err(failed(&set))?;
        self.move_files(&self.snapshots(), &set.join(SNAPSHOTS), |_| true).map_err(failed(&set))?;
        relocate(&*self.disk, &self.journal(), &set.join(JOURNAL))?;
        let bytes = self.bytes_of(&set).map_err(failed(&set))?;
        record.bytes = bytes;
        record.state = State::SetAside;
        record.write(&*self.disk, &self.path).map_err(failed(&self.path))?;
        tracing::error!(file = record.file, offset = record.offset, problem = record.problem, set = %set.display(), bytes,
            "the data of this broker is of no use to it any more; it is set aside, and the others fill the broker anew");
        Ok(record)
    }

    /// Removes all set-aside directories but the newest, once the node is in sync again.
    pub(crate) fn heal(&self, mut record: Record) -> io::Result<()> {
        let newest = record.sets.pop();
        for set in &record.sets {
            let path = self.path.join(set);
            let bytes = self.bytes_of(&path)?;
            self.remove_set(&path)?;
            tracing::info!(set, bytes, "damaged data that was set aside earlier is removed");
        }
        let turn = RECORD.lock().unwrap_or_else(PoisonError::into_inner);
        // Leave damage that was found meanwhile for the next start to handle.
        if self.record()?.is_some_and(|now| now.state == State::Found) {
            return Ok(());
        }
        record.sets = newest.into_iter().collect();
        record.state = State::Healed;
        record.write(&*self.disk, &self.path)?;
        drop(turn);
        if let Some(set) = record.sets.last() {
            let bytes = self.bytes_of(&self.path.join(set))?;
            tracing::info!(set, bytes, "in sync again; the damaged data is kept, and may be removed");
        }
        Ok(())
    }

    fn move_files(&self, from: &Path, to: &Path, is_meant: impl Fn(&str) -> bool) -> io::Result<()> {
        let names = match self.disk.list(from) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            names => names?,
        };
        self.disk.create_directory(to)?;
        for name in names.iter().filter(|name| is_meant(name)) {
            self.disk.rename(&from.join(name), &to.join(name))?;
        }
        self.disk.sync_directory(to)?;
        self.disk.sync_directory(from)
    }

    fn bytes_of(&self, set: &Path) -> io::Result<u64> {
        let mut bytes = 0;
        for file in self.files_of(set)? {
            bytes += self.disk.open(&file)?.length()?;
        }
        Ok(bytes)
    }

    fn files_of(&self, set: &Path) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for directory in [set.join(JOURNAL), set.join(SNAPSHOTS), set.to_owned()] {
            match self.disk.list(&directory) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                names => files.extend(names?.into_iter().map(|name| directory.join(name))),
            }
        }
        Ok(files)
    }

    fn remove_set(&self, set: &Path) -> io::Result<()> {
        for file in self.files_of(set)? {
            self.disk.remove(&file)?;
        }
        for directory in [set.join(JOURNAL), set.join(SNAPSHOTS), set.to_owned()] {
            match self.disk.remove_directory(&directory) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        self.disk.sync_directory(&self.path)
    }
}
