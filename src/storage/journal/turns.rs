//! Runs the journal without threads: the disk simulation drives it one turn at a time.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError, TryLockError},
};

use crate::{journal::Shared, writer::Writer};

/// A handle that drives a journal without threads. Clones drive the same journal.
#[derive(Clone)]
pub struct Turns {
    shared: Arc<Shared>,
    /// `None` once the journal is closed.
    writer: Arc<Mutex<Option<Writer>>>,
}

impl Turns {
    pub(crate) fn new(shared: Arc<Shared>, writer: Writer) -> Self {
        Self { shared, writer: Arc::new(Mutex::new(Some(writer))) }
    }

    /// Writes and syncs one batch of queued appends, and maintains the segment pool. Returns whether there may be more
    /// work. With `again`, also retries an allocation that ran out of space.
    pub fn turn(&self, again: bool) -> bool {
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(writer) = writer.as_mut() else { return false };
        let more = writer.turn();
        if let Err(error) = self.shared.spares.turn(again) {
            self.shared.poison(error);
            return true;
        }
        more
    }

    /// Finishes the remaining work and stops. Does nothing if called from a `done` callback, which runs within a turn.
    pub(crate) fn end(&self) {
        let mut writer = match self.writer.try_lock() {
            Ok(writer) => writer,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return,
        };
        if let Some(writer) = writer.take() {
            writer.end();
            self.shared.spares.stop();
        }
    }
}

impl fmt::Debug for Turns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Turns").finish_non_exhaustive()
    }
}
