//! Reads entries from the journal, for the state machine or another replica, while they may be moved or freed
//! concurrently.

use std::io;

use bytes::Bytes;
use ferrymq_journal::{Position, ReadError};

use super::{GroupLog, LiveRecord};
use crate::{
    codec,
    types::{Entry, Payload},
};

impl GroupLog {
    /// Returns the command of an applied entry that the state machine needs. Blocks on a disk read unless it is cached.
    pub(crate) fn command(&self, index: u64) -> io::Result<Bytes> {
        let position = {
            let known = self.index();
            if let Some(Payload::Normal(command)) = known.slot(index).and_then(|slot| slot.cached.as_ref()) {
                return Ok(command.bytes.clone());
            }
            known.find(index)?
        };
        let entry = position.map(|position| self.read_at(index, position)).transpose()?.flatten();
        match entry.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the entry is gone"))?.payload {
            Payload::Normal(command) => Ok(command.bytes),
            Payload::Blank | Payload::Membership(_) => Ok(Bytes::new()),
        }
    }

    /// Reads the entry that a lookup found at `position`. Returns `None` if it has been freed since.
    pub(crate) fn read_at(&self, index: u64, position: Position) -> io::Result<Option<Entry>> {
        let record = self.read_record(index, position)?;
        let entry = record.map(|record| codec::take_entry(index, record)).transpose();
        entry.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Reads the record that a lookup found at `position`. Returns `None` if the entry has been freed since. A deleted
    /// segment does not imply that: live entries are rewritten elsewhere before their segment is deleted.
    fn read_record(&self, index: u64, mut position: Position) -> io::Result<Option<Bytes>> {
        loop {
            if let Some(record) = self.read_there(position)? {
                return Ok(Some(record));
            }
            #[cfg(feature = "simulation")]
            if crate::simulation::Flaw::GoneIsFreed.is_set() {
                return Ok(None);
            }
            match self.index().find(index)? {
                Some(now) if now != position => position = now,
                Some(Position { segment, .. }) => return Err(self.unreadable(ReadError::Gone { segment })),
                None => return Ok(None),
            }
        }
    }

    /// Reads the record at `position`. Returns `None` if its segment was deleted. Any other error stops the node.
    pub(super) fn read_there(&self, position: Position) -> io::Result<Option<Bytes>> {
        match self.journal.read(position) {
            Ok(record) => Ok(Some(record)),
            Err(ReadError::Gone { .. }) => Ok(None),
            Err(error) => Err(self.unreadable(error)),
        }
    }

    fn unreadable(&self, error: ReadError) -> io::Error {
        self.failure.unreadable(&error);
        io::Error::other(error)
    }

    /// Returns the entries from `from` to `upto` that the state machine needs, encoded for another replica: about
    /// `limit` bytes, but at least one entry if there is any. Blocks on disk reads.
    pub(crate) fn needed(&self, mut from: u64, upto: u64, limit: usize) -> io::Result<Vec<LiveRecord>> {
        loop {
            let places = self.places_needed(from, upto, limit)?;
            let Some((last, _)) = places.last().copied() else { return Ok(Vec::new()) };
            let entries = self.read_records(places)?;
            if !entries.is_empty() {
                return Ok(entries);
            }
            // All of these were freed after the lookup, but later entries may still be live.
            from = last + 1;
        }
    }

    /// Returns the positions of the entries that [`GroupLog::needed`] returns. They may be moved or freed before they
    /// are read.
    pub(crate) fn places_needed(&self, from: u64, upto: u64, limit: usize) -> io::Result<Vec<(u64, Position)>> {
        let index = self.index();
        let (first, next) = index.range();
        // Keep index order, because the caller resumes after the last entry. An entry in the log may also have a kept
        // copy.
        let before = index.kept_from(from).take_while(|(entry, _)| *entry < first && *entry <= upto);
        let behind = index.kept_from(from.max(next)).take_while(|(entry, _)| *entry <= upto);
        let logged = (from.max(first)..next.min(upto.saturating_add(1))).filter(|entry| self.needs(*entry));
        let logged = logged.filter_map(|entry| Some((entry, index.position(entry)?)));
        let mut bytes = 0;
        let fits = |(_, position): &(u64, Position)| {
            let before = bytes;
            bytes += position.length as usize;
            before < limit
        };
        let places = before.chain(logged).chain(behind).take_while(fits).collect();
        index.whole()?;
        Ok(places)
    }

    /// Reads the records at `places`, skipping entries that have been freed since.
    pub(crate) fn read_records(&self, places: Vec<(u64, Position)>) -> io::Result<Vec<LiveRecord>> {
        let mut entries = Vec::with_capacity(places.len());
        for (entry, position) in places {
            // If an entry is gone, the command that freed it follows the snapshot in the log.
            entries.extend(self.read_record(entry, position)?.map(|record| (entry, record)));
        }
        Ok(entries)
    }
}
