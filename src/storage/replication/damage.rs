//! Damage: data on this node's disk that is lost or corrupt.

use std::{
    error::Error,
    io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use ferrymq_journal::{AppendError, ReadError};
use tokio::sync::watch;

use crate::{snapshot::SnapshotError, types::GroupId};

/// Lost or corrupt data on the disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// Where in it the damage begins, in bytes.
    pub offset: u64,
    /// What is wrong, as a sentence.
    pub problem: String,
}

impl Damage {
    /// Converts a journal read error, if it means damage.
    fn of_read(error: &ReadError) -> Option<Self> {
        let ReadError::Damaged { path, offset, .. } = error else { return None };
        Some(Self { path: path.clone(), offset: *offset, problem: error.to_string() })
    }
}

type OnDamage = Box<dyn Fn(&Damage) + Send + Sync>;

/// Notifies the node that its disk failed or lost data. No guarantee holds after that, and the process must exit.
#[derive(Clone)]
pub(crate) struct Failure {
    tell: watch::Sender<Option<String>>,
    on_damage: Arc<OnceLock<OnDamage>>,
}

impl Failure {
    pub(crate) fn new() -> Self {
        Self { tell: watch::channel(None).0, on_damage: Arc::default() }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<String>> {
        self.tell.subscribe()
    }

    /// Only the first call counts.
    pub(crate) fn on_damage(&self, note: OnDamage) {
        // The first caller is the one that opened the store.
        let _ = self.on_damage.set(note);
    }

    /// Reports that the node cannot continue although its disk is healthy.
    pub(crate) fn give_up(&self, reason: &str) {
        tracing::error!(reason, "this broker does not go on");
        self.tell.send_replace(Some(reason.to_owned()));
    }

    /// Reports that a replica stopped with an error; nothing would restart it. An earlier report is kept, because it
    /// explains the cause better.
    pub(crate) fn stopped(&self, group: GroupId, reason: &str) {
        let is_told = self.tell.borrow().is_some();
        if !is_told {
            self.give_up(&format!("the replica of shard {group} has stopped: {reason}"));
        }
    }

    pub(crate) fn report(&self, error: &AppendError) {
        if !matches!(error, AppendError::Closed) {
            tracing::error!(error = error as &dyn Error, "the journal failed");
            self.tell.send_replace(Some(error.to_string()));
        }
    }

    /// Reports a journal read error, if it means damage.
    pub(crate) fn read(&self, error: &ReadError) {
        if let Some(damage) = Damage::of_read(error) {
            self.damage(&damage);
        }
    }

    /// Reports that a needed record is unreadable. Skips damage, which the journal has already reported.
    pub(crate) fn unreadable(&self, error: &ReadError) {
        if Damage::of_read(error).is_none() {
            tracing::error!(error = error as &dyn Error, "the journal cannot be read");
            self.tell.send_replace(Some(error.to_string()));
        }
    }

    /// Reports that a snapshot cannot be written. That has stopped its replica, and nothing would restart it.
    pub(crate) fn unwritable(&self, path: &Path, error: &io::Error) {
        tracing::error!(path = %path.display(), error = error as &dyn Error, "a snapshot cannot be written");
        self.tell.send_replace(Some(format!("snapshot {} cannot be written: {error}", path.display())));
    }

    /// Reports that a snapshot cannot be read. Skips damage, which was already reported.
    pub(crate) fn unreadable_snapshot(&self, error: &SnapshotError) {
        if error.damage().is_none() {
            tracing::error!(error = error as &dyn Error, "a snapshot cannot be read");
            self.tell.send_replace(Some(error.to_string()));
        }
    }

    /// Reports a lost page, which invalidates a group's state. The next start rebuilds that from snapshot and log.
    pub(crate) fn lost_page(&self, path: &Path, offset: u64, error: &io::Error) {
        tracing::error!(path = %path.display(), offset, error = error as &dyn Error, "a page is lost");
        self.tell.send_replace(Some(format!("{} at {offset} is not as it was written: {error}", path.display())));
    }

    pub(crate) fn snapshot(&self, error: &SnapshotError) {
        if let Some(damage) = error.damage() {
            self.damage(&damage);
        }
    }

    /// Records the damage before reporting it, so that the next start knows of it.
    fn damage(&self, damage: &Damage) {
        tracing::error!(path = %damage.path.display(), offset = damage.offset, problem = damage.problem, "data is damaged");
        if let Some(note) = self.on_damage.get() {
            note(damage);
        }
        self.tell.send_replace(Some(damage.problem.clone()));
    }
}
