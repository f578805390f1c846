//! Compaction: rewrites the needed entries of old segments, so that those segments can be deleted.

use std::io;

use ferrymq_journal::{Position, record_bytes};
use openraft::type_config::async_runtime::watch::WatchReceiver as _;

use crate::{
    blocking::blocking,
    cleaning::Again,
    codec,
    group::Group,
    log::{GroupLog, LiveRecord},
    machine::Machine,
};

/// The bytes of entries to rewrite in one batch.
const REWRITTEN_BYTES: usize = 4 << 20;
/// The number of entry positions to examine while holding the log's lock.
const LOOKED_AT_A_TIME: usize = 16_384;

impl<M: Machine> Group<M> {
    /// Rewrites the needed entries in segments before `clean_before`.
    ///
    /// Each step looks up the positions again, so the log may be shortened between steps. No purge is requested during
    /// a step: a copy received with a snapshot could be read before its entry is applied, and replace the full entry
    /// after that is purged. A purge requested earlier may run at any time.
    pub(crate) async fn rewrite(&self, clean_before: u64) -> io::Result<()> {
        let mut passed = Again::default();
        let mut next = self.log.keeps_before(clean_before).then_some(0);
        while let Some(from) = next {
            let Some(_step) = self.step_of_upkeep().await else { return Ok(()) };
            // Check at every step: publishers may use up the space meanwhile.
            next = self.rewrite_some(self.store.clean_now(clean_before), from, &mut passed).await?;
        }
        let mut next = self.log.begins_before(clean_before).then_some(0);
        while let Some(from) = next {
            let Some(_step) = self.step_of_upkeep().await else { return Ok(()) };
            next = self.move_some(self.store.clean_now(clean_before), from).await?;
        }
        Ok(())
    }

    /// Rewrites a batch of kept entries starting at `from`. Returns the index to resume from, if there may be more.
    async fn rewrite_some(&self, clean_before: u64, from: u64, passed: &mut Again) -> io::Result<Option<u64>> {
        let log = self.log.clone();
        let compacted = blocking(move || {
            let (old, next) = log.kept_before(clean_before, from)?;
            let read = bytes_in_journal(&old);
            let compacted = old.into_iter().map(|(index, record)| {
                let record = codec::with_command(index, record, |command| log.compact(index, command));
                Ok((index, record.map_err(io::Error::other)?))
            });
            Ok((compacted.collect::<io::Result<Vec<LiveRecord>>>()?, read, next))
        });
        let (entries, read, next) = compacted.await?;
        let these = Again { read, written: bytes_in_journal(&entries) };
        if !self.store.may_write_again(these, *passed) {
            *passed = Again { read: passed.read + these.read, written: passed.written + these.written };
            // Later entries may shrink more, enough for these to fit next time.
            return Ok(next);
        }
        self.store.writes_again(these.written);
        let indexes: Vec<u64> = entries.iter().map(|(index, _)| *index).collect();
        self.log.keep(entries).await?;
        self.log.free_unneeded(&indexes);
        Ok(next)
    }

    /// Like `rewrite_some`, for unapplied log entries. Applied ones leave the log with the next snapshot; the others
    /// stay for as long as there is no quorum.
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
    /// Returns whether a kept entry is in a segment before `segment`.
    fn keeps_before(&self, segment: u64) -> bool {
        self.index().kept_before(segment).is_some()
    }

    /// Returns whether a log entry is in a segment before `segment`.
    fn begins_before(&self, segment: u64) -> bool {
        self.index().oldest_segment().is_some_and(|oldest| oldest < segment)
    }

    /// Returns a batch of the kept entries from index `from` that are in segments before `segment`, and the index to
    /// resume from if there may be more. Blocks on disk reads.
    fn kept_before(&self, segment: u64, from: u64) -> io::Result<(Vec<LiveRecord>, Option<u64>)> {
        let (places, next) = {
            let index = self.index();
            let Some((first, last)) = index.kept_before(segment) else { return Ok((Vec::new(), None)) };
            some_before(segment, index.kept_from(from.max(first)).take_while(|(entry, _)| *entry <= last))
        };
        Ok((self.read_records(places)?, next))
    }
}

/// Returns the size of the records of `entries`, including headers.
fn bytes_in_journal(entries: &[LiveRecord]) -> u64 {
    entries.iter().map(|(_, record)| record_bytes(u32::try_from(record.len()).unwrap_or(u32::MAX))).sum()
}

/// Returns a batch of those `entries` that are in segments before `segment`, and the index to resume from if there may
/// be more.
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
