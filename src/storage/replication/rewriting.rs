//! Writes again what is needed of old segments, so that these can go.

use std::io;

use ferrymq_journal::{Position, record_bytes};
use openraft::type_config::async_runtime::watch::WatchReceiver as _;

use crate::{
    blocking::blocking,
    cleaning::Again,
    codec,
    group::Group,
    log::{GroupLog, KeptEntry},
    machine::Machine,
};

/// Bytes of entries that are written again in one go.
const REWRITTEN_BYTES: usize = 4 << 20;
/// Places of entries that are looked at with the log locked.
const LOOKED_AT_A_TIME: usize = 16_384;

impl<M: Machine> Group<M> {
    /// Writes again what is needed of segments before this one.
    ///
    /// Each step looks anew where entries lie, so the log may be shortened between two. No purge is asked for within one: a copy that
    /// came with a snapshot could be read before its entry is applied, and take the place of the whole one after that is purged. One
    /// that was asked for before may be done at any time.
    pub(crate) async fn rewrite(&self, clean_before: u64) -> io::Result<()> {
        let mut passed = Again::default();
        let mut next = self.log.keeps_before(clean_before).then_some(0);
        while let Some(from) = next {
            let Some(_step) = self.step_of_upkeep().await else { return Ok(()) };
            // Asked each time: publishers may take the room meanwhile.
            next = self.rewrite_some(self.store.clean_now(clean_before), from, &mut passed).await?;
        }
        let mut next = self.log.begins_before(clean_before).then_some(0);
        while let Some(from) = next {
            let Some(_step) = self.step_of_upkeep().await else { return Ok(()) };
            next = self.move_some(self.store.clean_now(clean_before), from).await?;
        }
        Ok(())
    }

    /// Goes on from an entry; gives the next one to go on from, where there may be more.
    async fn rewrite_some(&self, clean_before: u64, from: u64, passed: &mut Again) -> io::Result<Option<u64>> {
        let log = self.log.clone();
        let compacted = blocking(move || {
            let (old, next) = log.kept_before(clean_before, from)?;
            let read = bytes_in_journal(&old);
            let compacted = old.into_iter().map(|(index, record)| {
                let record = codec::with_command(index, record, |command| log.compact(index, command));
                Ok((index, record.map_err(io::Error::other)?))
            });
            Ok((compacted.collect::<io::Result<Vec<KeptEntry>>>()?, read, next))
        });
        let (entries, read, next) = compacted.await?;
        let these = Again { read, written: bytes_in_journal(&entries) };
        if !self.store.may_write_again(these, *passed) {
            *passed = Again { read: passed.read + these.read, written: passed.written + these.written };
            // Those behind them may shrink more, and by so much that these fit the next time.
            return Ok(next);
        }
        self.store.writes_again(these.written);
        let indexes: Vec<u64> = entries.iter().map(|(index, _)| *index).collect();
        self.log.keep(entries).await?;
        self.log.free_unneeded(&indexes);
        Ok(next)
    }

    /// The same for entries of the log. Those that were applied leave it with the next state; the others stay for as long as a
    /// majority is away.
    async fn move_some(&self, clean_before: u64, from: u64) -> io::Result<Option<u64>> {
        let applied = self.raft().metrics().borrow_watched().last_applied;
        let (log, from) = (self.log.clone(), from.max(applied.map_or(0, |id| id.index + 1)));
        let (entries, next) = blocking(move || log.logged_before(clean_before, from)).await?;
        let bytes: u64 = entries.iter().map(|(_, position, _)| position.record_bytes()).sum();
        if !self.store.may_write_again(Again { read: bytes, written: bytes }, Again::default()) {
            return Ok(None);
        }
        self.store.writes_again(bytes);
        self.log.move_entries(entries).await?;
        Ok(next)
    }
}

impl GroupLog {
    /// Whether an entry is kept in a segment before this one.
    fn keeps_before(&self, segment: u64) -> bool {
        self.index().kept_before(segment).is_some()
    }

    /// Whether an entry of the log lies in a segment before this one.
    fn begins_before(&self, segment: u64) -> bool {
        self.index().oldest_segment().is_some_and(|oldest| oldest < segment)
    }

    /// Entries from an index on that are kept in segments before this one, some at a time; and the index to go on from, where
    /// there may be more. Blocks for reads of the disk.
    fn kept_before(&self, segment: u64, from: u64) -> io::Result<(Vec<KeptEntry>, Option<u64>)> {
        let (places, next) = {
            let index = self.index();
            let Some((first, last)) = index.kept_before(segment) else { return Ok((Vec::new(), None)) };
            some_before(segment, index.kept_from(from.max(first)).take_while(|(entry, _)| *entry <= last))
        };
        Ok((self.read_records(places)?, next))
    }
}

/// Bytes that the records of these entries take, with their heads.
fn bytes_in_journal(entries: &[KeptEntry]) -> u64 {
    entries.iter().map(|(_, record)| record_bytes(u32::try_from(record.len()).unwrap_or(u32::MAX))).sum()
}

/// Of these entries, those that lie in segments before this one, some at a time; and the entry to go on from, where there may be
/// more.
pub(crate) fn some_before(
    segment: u64,
    entries: impl Iterator<Item = (u64, Position)>,
) -> (Vec<(u64, Position)>, Option<u64>) {
    let (mut places, mut bytes) = (Vec::new(), 0);
    for (looked_at, (entry, position)) in entries.enumerate() {
        if bytes >= REWRITTEN_BYTES || looked_at == LOOKED_AT_A_TIME {
            return (places, Some(entry));
        }
        if position.segment < segment {
            bytes += position.length as usize;
            places.push((entry, position));
        }
    }
    (places, None)
}
