//! Reads a replica for archiving: its committed entries, and occasionally its whole state.

use std::{io, ops::RangeInclusive, time::Duration};

use bytes::Bytes;
use ferrymq_journal::Position;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, timeout_at};

use crate::{
    blocking::blocking,
    disk_reader::reading,
    group::Group,
    log::{GroupLog, LiveRecord},
    machine::Machine,
    seal::Checksum,
    types::{LogId, Payload, Snapshot},
};

/// How long to wait for a snapshot before requesting it again.
const ASKED_AGAIN: Duration = Duration::from_secs(1);

/// An entry that was committed: it never changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The term of the leader that appended it.
    pub term: u64,
    /// Milliseconds since 1970, by that leader's clock; 0 if the entry is not a command.
    pub time: u64,
    /// The full command, or `None` for Raft's own entries.
    pub command: Option<Bytes>,
}

/// Consecutive committed entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The index of the first entry. It is later than requested if the requested entry is gone or compacted.
    pub first: u64,
    /// The term of the entry before the first; 0 if this replica does not know it.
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
    /// The checksum of the file's header and the bytes read so far.
    checksum: Checksum,
}

impl Base {
    /// Term and index of the last entry that is in the state.
    #[must_use]
    pub fn last(&self) -> (u64, u64) {
        self.snapshot.meta.last_log_id.map_or((0, 0), |id| (id.leader_id.term, id.index))
    }

    /// Returns about `limit` bytes of the entries that the state needs, starting at index `from`; the result is empty
    /// at the end. Omits entries that were freed after the state was captured.
    ///
    /// # Errors
    ///
    /// The disk failed.
    pub async fn entries(&self, from: u64, limit: usize) -> io::Result<Vec<LiveRecord>> {
        let (log, (_, upto)) = (self.log.clone(), self.last());
        reading(move || log.needed(from, upto, limit)).await
    }

    /// Returns the next part of the state, of at most `most` bytes; the result is empty at the end. The file was
    /// verified when the base began, possibly hours ago, so do not trust any part until the last one has been returned.
    ///
    /// # Errors
    ///
    /// The disk failed; or, instead of the last part, the state's checksum does not match. The next base starts by
    /// reading the whole file, which reports the damage.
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
    /// Returns about `limit` bytes of committed and locally applied entries, uncompacted, starting at `from`. If that
    /// entry is gone or compacted, the result starts later or is empty.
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

    /// Returns about how many bytes of entries `committed` would return, and the first index not counted. Uses only the
    /// index, and reads no entries.
    #[must_use]
    pub fn committed_bytes(&self, from: u64, limit: usize) -> (usize, u64) {
        self.log.whole_bytes(from..=self.applied(), limit)
    }

    /// Retains the entries from `index` onwards in full, even if the state machine no longer needs them, because they
    /// are not archived yet. Ends the retention of earlier ones.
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

    /// Returns the first index that is retained in full because it is not archived yet.
    #[must_use]
    pub fn held_from(&self) -> u64 {
        self.log.held_from()
    }

    /// Returns the bytes of all entries appended since the log was opened, plus those it had then.
    #[must_use]
    pub fn appended_bytes(&self) -> u64 {
        self.log.index().appended_bytes()
    }

    /// Returns the bytes of unarchived entries on disk. Iterates over those that the log has not purged.
    pub async fn held_bytes(&self) -> io::Result<u64> {
        let log = self.log.clone();
        blocking(move || Ok(log.held_bytes())).await
    }

    /// Waits until [`Group::applied`] reaches `index`.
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
        // Openraft never reports a snapshot of an empty log, so the wait would not end.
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
            // The request has no effect while an earlier snapshot is being written, so repeat it afterwards. Do not
            // repeat it on every change of the metrics, because the request itself changes them.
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

/// The locations of consecutive entries.
struct Whole {
    first: u64,
    /// Set if it is known without a read.
    term_before: Option<u64>,
    entries: Vec<Location>,
}

/// Where an entry is.
struct Location {
    index: u64,
    position: Position,
    /// Its term and payload, if cached.
    cached: Option<(u64, Payload)>,
}

impl GroupLog {
    /// Adds up the record sizes from the start of `range` until they reach `limit`. Returns the sum and the first index
    /// not counted.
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

    /// Locates committed entries, starting at the first one in `range` that this replica has.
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

    /// Reads the located entries. Blocks on disk reads for those that are not cached.
    fn read_whole(&self, Whole { mut first, mut term_before, entries: places }: Whole) -> io::Result<Committed> {
        let mut entries = Vec::with_capacity(places.len());
        for Location { index, position, cached } in places {
            let (term, payload) = match cached {
                Some(cached) => cached,
                None => match self.read_at(index, position)? {
                    Some(entry) => (entry.log_id.leader_id.term, entry.payload),
                    // The entry was released meanwhile, so the consecutive run ends here.
                    None => break,
                },
            };
            if matches!(&payload, Payload::Normal(command) if command.compacted) {
                // The entry's retention ended before it was archived, and it was compacted.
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

    /// Returns the term of an entry, if this replica has it.
    fn term_of(&self, index: u64) -> io::Result<Option<u64>> {
        let Some(position) = self.index().position(index) else { return Ok(None) };
        Ok(self.read_at(index, position)?.map(|entry| entry.log_id.leader_id.term))
    }
}
