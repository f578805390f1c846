//! Entries that are read from the journal, for the machine or for another replica, while they may be moved or given free.

use std::io;

use bytes::Bytes;
use ferrymq_journal::{Position, ReadError};

use super::{GroupLog, KeptEntry};
use crate::{
    codec,
    types::{Entry, Payload},
};

impl GroupLog {
    /// The command of an entry that the machine has applied and needs. Blocks for a read of the disk where it is not in
    /// memory.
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

    /// An entry that lay there when it was looked up; none where it was given free since.
    pub(crate) fn read_at(&self, index: u64, position: Position) -> io::Result<Option<Entry>> {
        let record = self.read_record(index, position)?;
        let entry = record.map(|record| codec::take_entry(index, record)).transpose();
        entry.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// The record of an entry that lay there when it was looked up; none where it was given free since. That its segment is
    /// gone does not say so: what is needed of a segment is written again elsewhere before that goes.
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

    /// The record at a place; none where its segment is gone. Everything else ends the node.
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

    /// Entries that the machine needs, from `from` to `upto`, as they go to another replica: about `limit` bytes, but
    /// always one where there is one. Blocks for reads of the disk.
    pub(crate) fn needed(&self, mut from: u64, upto: u64, limit: usize) -> io::Result<Vec<KeptEntry>> {
        loop {
            let places = self.places_needed(from, upto, limit)?;
            let Some((last, _)) = places.last().copied() else { return Ok(Vec::new()) };
            let entries = self.read_records(places)?;
            if !entries.is_empty() {
                return Ok(entries);
            }
            // All of these were given free since they were looked up. That says nothing of those behind them.
            from = last + 1;
        }
    }

    /// Where entries lie that the machine needs, as [`GroupLog::needed`] gives them. By the time that they are read they may lie
    /// elsewhere, or be free.
    pub(crate) fn places_needed(&self, from: u64, upto: u64, limit: usize) -> io::Result<Vec<(u64, Position)>> {
        let index = self.index();
        let (first, next) = index.range();
        // In their order, for whoever asks goes on behind the last: some that the log has may be kept beside it as well.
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

    /// Records of these entries, without those that were given free since.
    pub(crate) fn read_records(&self, places: Vec<(u64, Position)>) -> io::Result<Vec<KeptEntry>> {
        let mut entries = Vec::with_capacity(places.len());
        for (entry, position) in places {
            // What freed one that is gone comes after the snapshot, by the log.
            entries.extend(self.read_record(entry, position)?.map(|record| (entry, record)));
        }
        Ok(entries)
    }
}
