//! What an archive takes of a replica: the entries that were committed, and from time to time the whole state.

use std::{io, ops::RangeInclusive, time::Duration};

use bytes::Bytes;
use ferrymq_journal::Position;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, timeout_at};

use crate::{
    blocking::blocking,
    disk_reader::reading,
    group::Group,
    log::{GroupLog, KeptEntry},
    machine::Machine,
    seal::Checksum,
    types::{LogId, Payload, Snapshot},
};

/// After so long a state is asked for again, where none has come.
const ASKED_AGAIN: Duration = Duration::from_secs(1);

/// An entry that was committed: it never changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The term of the leader that took it.
    pub term: u64,
    /// Milliseconds since 1970, by that leader's clock; 0 where it is no command.
    pub time: u64,
    /// The command, whole; none where the entry is the log's own.
    pub command: Option<Bytes>,
}

/// Entries one after the other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The index of the first of them: later than what was asked for where that is gone from here, or where only some of it
    /// is left.
    pub first: u64,
    /// The term of the entry before the first; 0 where that is not known here.
    pub term_before: u64,
    /// The entries.
    pub entries: Vec<LogEntry>,
}

/// The state of a machine at an index, with the entries that it needs.
pub struct Base {
    log: GroupLog,
    snapshot: Snapshot,
    /// Bytes of the state that were read.
    read: u64,
    /// Of these, and of what comes before them in the file.
    checksum: Checksum,
}

impl Base {
    /// Term and index of the last entry that is in the state.
    #[must_use]
    pub fn last(&self) -> (u64, u64) {
        self.snapshot.meta.last_log_id.map_or((0, 0), |id| (id.leader_id.term, id.index))
    }

    /// Entries that the state needs, from this index on: about `limit` bytes of them, and none at the end. Those that were
    /// given free since the state was taken are not among them.
    ///
    /// # Errors
    ///
    /// The disk failed.
    pub async fn entries(&self, from: u64, limit: usize) -> io::Result<Vec<KeptEntry>> {
        let (log, (_, upto)) = (self.log.clone(), self.last());
        reading(move || log.needed(from, upto, limit)).await
    }

    /// The next part of the state, of at most so many bytes; none at its end. The file was checked when the base began, which may
    /// be hours ago: no part is to be relied on before the last one has come.
    ///
    /// # Errors
    ///
    /// The disk failed; or, in the place of the last part, the state was not read as it was written. The next base begins by
    /// reading its file whole, which reports damage.
    pub async fn next_part(&mut self, most: usize) -> io::Result<Bytes> {
        let (saved, at) = (self.snapshot.snapshot.clone(), self.read);
        let part = reading(move || saved.read(at, most)).await?;
        self.read += part.len() as u64;
        self.checksum.add(&part);
        let saved = &self.snapshot.snapshot;
        if self.read == saved.length() && saved.seal().is_some_and(|seal| !seal.matches(&self.checksum)) {
            saved.break_seal();
            return Err(io::Error::other("the snapshot is not as it was written"));
        }
        Ok(part)
    }
}

impl<M: Machine> Group<M> {
    /// Entries from `from` on that were committed and applied here, as their leader took them: about `limit` bytes of them.
    /// Where the first is not here any more, or not whole, those from a later one on, or none.
    ///
    /// # Errors
    ///
    /// The disk failed, or what is on it is damaged.
    pub async fn committed(&self, from: u64, limit: usize) -> io::Result<Committed> {
        let found = self.log.find_whole(from..=self.applied(), limit)?;
        if found.entries.iter().all(|entry| entry.cached.is_some()) {
            return self.log.read_whole(found);
        }
        let log = self.log.clone();
        reading(move || log.read_whole(found)).await
    }

    /// About how many bytes of entries `committed` would give, and the first entry that is not counted. From the index
    /// alone: nothing is read.
    #[must_use]
    pub fn committed_bytes(&self, from: u64, limit: usize) -> (usize, u64) {
        self.log.whole_bytes(from..=self.applied(), limit)
    }

    /// Entries from this one on stay whole, also those that the machine needs no more: they are not archived yet. Those
    /// before it are let go of.
    ///
    /// # Errors
    ///
    /// The journal failed.
    pub async fn hold_from(&self, index: u64) -> io::Result<()> {
        if !self.log.is_held(index.saturating_sub(1)) {
            return Ok(());
        }
        let log = self.log.clone();
        blocking(move || {
            log.hold_from(index);
            Ok(())
        })
        .await
    }

    /// The first entry that is kept whole because it is not archived yet.
    #[must_use]
    pub fn held_from(&self) -> u64 {
        self.log.held_from()
    }

    /// Bytes of all entries that the log took since it was opened, and of those that it had then.
    #[must_use]
    pub fn appended_bytes(&self) -> u64 {
        self.log.index().appended_bytes()
    }

    /// Bytes of entries on the disk that are not archived yet. Goes through those that the log has not purged.
    pub async fn held_bytes(&self) -> io::Result<u64> {
        let log = self.log.clone();
        blocking(move || Ok(log.held_bytes())).await
    }

    /// Returns when [`Group::applied`] is this index, or a later one.
    ///
    /// # Errors
    ///
    /// The replica has stopped.
    pub async fn wait_until_applied(&self, index: u64) -> io::Result<()> {
        let mut metrics = self.raft().metrics();
        while metrics.borrow_and_update().last_applied.map_or(0, |id| id.index) < index {
            metrics.changed().await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// The state as it is now, or a little later.
    ///
    /// # Errors
    ///
    /// The disk failed, the replica has stopped, or it has no entry yet.
    pub async fn base(&self) -> io::Result<Base> {
        // Openraft tells of no state that is after no entry: it would be waited for in vain.
        if self.refilled_to() == 0 {
            return Err(io::Error::other("the replica has no entry, and so no state"));
        }
        let wanted = self.applied();
        let mut metrics = self.raft().metrics();
        loop {
            let last = metrics.borrow_and_update().snapshot;
            if last.is_some_and(|id| id.index >= wanted) {
                break;
            }
            // Nothing comes of it while an earlier state is written, and so it is asked for again after that. Not whenever the
            // metrics change: to ask changes them.
            self.raft().trigger().snapshot().await.map_err(io::Error::other)?;
            let until = Instant::now() + ASKED_AGAIN;
            while metrics.borrow_and_update().snapshot == last {
                let Ok(changed) = timeout_at(until, metrics.changed()).await else { break };
                changed.map_err(io::Error::other)?;
            }
        }
        let file = self.snapshot_file().clone();
        let read = blocking(move || file.read().map_err(io::Error::other)).await?;
        let snapshot = read.ok_or_else(|| io::Error::other("the snapshot that was just made is not there"))?;
        let checksum = snapshot.snapshot.seal().map(|seal| seal.begin()).unwrap_or_default();
        Ok(Base { log: self.log.clone(), snapshot, read: 0, checksum })
    }
}

/// Where entries are, one after the other.
struct Whole {
    first: u64,
    /// Where it is known without a read.
    term_before: Option<u64>,
    entries: Vec<Location>,
}

/// Where an entry is.
struct Location {
    index: u64,
    position: Position,
    /// Its term and what it says, where that is in memory.
    cached: Option<(u64, Payload)>,
}

impl GroupLog {
    /// Bytes of the records of entries, from the first of this range on, and the first that is not counted; no more are
    /// counted once there are `limit`.
    fn whole_bytes(&self, range: RangeInclusive<u64>, limit: usize) -> (usize, u64) {
        let index = self.index();
        let (mut bytes, mut next) = (0, *range.start());
        for at in range {
            let Some(position) = index.whole_position(at).filter(|_| bytes < limit) else { break };
            bytes += position.length as usize;
            next = at + 1;
        }
        (bytes, next)
    }

    /// Where entries are as they were committed, from the first of this range that is here on.
    fn find_whole(&self, range: RangeInclusive<u64>, limit: usize) -> io::Result<Whole> {
        let (from, last) = (*range.start(), *range.end());
        let index = self.index();
        let mut first = from;
        let in_log = index.range().0;
        if index.whole_position(first).is_none() {
            first = index.kept_from(first).next().map_or(in_log, |(kept, _)| kept.min(in_log)).max(from);
        }
        let before = first.checked_sub(1);
        let term_before = before.and_then(|before| index.slot(before).map(|slot| slot.term));
        let purged = index.purged().filter(|purged| Some(purged.index) == before);
        let term_before = term_before.or(purged.map(|purged: LogId| purged.leader_id.term));
        let mut bytes = 0;
        let mut entries = Vec::new();
        for at in first..=last {
            let Some(position) = index.whole_position(at) else { break };
            bytes += position.length as usize;
            if bytes > limit && !entries.is_empty() {
                break;
            }
            let cached = index.slot(at).and_then(|slot| Some((slot.term, slot.cached.clone()?)));
            entries.push(Location { index: at, position, cached });
        }
        index.whole()?;
        Ok(Whole { first, term_before, entries })
    }

    /// The entries that are there. Blocks for reads of the disk where they are not in memory.
    fn read_whole(&self, Whole { mut first, mut term_before, entries: places }: Whole) -> io::Result<Committed> {
        let mut entries = Vec::with_capacity(places.len());
        for Location { index, position, cached } in places {
            let (term, payload) = match cached {
                Some(cached) => cached,
                None => match self.read_at(index, position)? {
                    Some(entry) => (entry.log_id.leader_id.term, entry.payload),
                    // Let go of meanwhile: what is whole ends here.
                    None => break,
                },
            };
            if matches!(&payload, Payload::Normal(command) if command.compacted) {
                // It was let go of before it was archived, and written again with what the machine needs of it.
                if !entries.is_empty() {
                    break;
                }
                (first, term_before) = (index + 1, Some(term));
                continue;
            }
            entries.push(match payload {
                Payload::Normal(command) => LogEntry { term, time: command.time, command: Some(command.bytes) },
                Payload::Blank | Payload::Membership(_) => LogEntry { term, time: 0, command: None },
            });
        }
        let term_before = match (term_before, first.checked_sub(1)) {
            (Some(term), _) => term,
            // It was purged, and kept.
            (None, Some(before)) => self.term_of(before)?.unwrap_or(0),
            (None, None) => 0,
        };
        Ok(Committed { first, term_before, entries })
    }

    /// The term of an entry, where that is here.
    fn term_of(&self, index: u64) -> io::Result<Option<u64>> {
        let Some(position) = self.index().position(index) else { return Ok(None) };
        Ok(self.read_at(index, position)?.map(|entry| entry.log_id.leader_id.term))
    }
}
