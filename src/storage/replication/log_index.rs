//! Maps a group's log to positions in the journal.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    ops::RangeInclusive,
    sync::Arc,
};

use bytes::Bytes;
use ferrymq_journal::{Position, RecordHead};
use ferrymq_pages::PageStore;
use ferrymq_wire::Reader;
use tokio::sync::watch;

use crate::{
    codec,
    live_entries::LiveEntries,
    types::{Entry, LogId, Payload, Vote, log_id},
};

pub(crate) const ENTRY: u8 = 1;
pub(crate) const VOTE: u8 = 2;
pub(crate) const TRUNCATE: u8 = 3;
pub(crate) const PURGE: u8 = 4;
/// A live entry: purged from the log but needed by the state machine. It was rewritten, or received with a snapshot.
pub(crate) const KEPT: u8 = 5;
/// This node left the group and dropped all its entries. The vote stays.
pub(crate) const FORGET: u8 = 6;
/// A rewritten copy of the last `FORGET` mark. Records after the original stay valid.
pub(crate) const FORGOTTEN: u8 = 7;
/// A rewritten log entry. It changes the entry's position, and does not truncate later entries.
pub(crate) const MOVED: u8 = 8;

/// Bytes of entries that a group keeps in memory, for followers that are nearly up to date and for its own machine.
const CACHE_BYTES: usize = 4 << 20;
/// An entry stays cached for at most this many upkeeps after it is applied. A node has dozens of groups, and a trickle
/// into each would eventually fill all their caches with entries that are never read again.
const CACHE_UPKEEPS: usize = 8;

#[derive(Clone)]
pub(crate) struct Slot {
    pub(crate) term: u64,
    pub(crate) position: Position,
    pub(crate) cached: Option<Payload>,
}

/// Tracks how much of a log is durable.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct OnDisk {
    /// Entries before this index are durable. Terms cannot show that: an entry may replace one of a later term.
    pub(crate) next: u64,
    /// The number of times the log was truncated.
    pub(crate) cuts: u64,
    /// Whether the journal has stopped accepting appends.
    pub(crate) failed: bool,
}

impl OnDisk {
    /// Records a truncation from `index` onwards.
    pub(crate) fn cut_from(&mut self, index: u64) {
        self.next = self.next.min(index);
        self.cuts += 1;
    }

    /// Records the journal's result for the entries before `next`, as the log was after `cuts` truncations. If it was
    /// truncated again since, that truncation's mark reports on the remaining entries.
    pub(crate) fn told(&mut self, cuts: u64, next: u64, is_synced: bool) {
        if !is_synced {
            self.failed = true;
        } else if cuts == self.cuts {
            self.next = self.next.max(next);
        }
    }
}

/// The vote and marks to rewrite, so that they do not pin old segments.
pub(crate) struct OldMarks {
    pub(crate) vote: Option<Vote>,
    pub(crate) purged: Option<LogId>,
    pub(crate) forgotten: Option<LogId>,
}

/// The journal positions of all records of a group's log.
#[derive(Default)]
pub(crate) struct LogIndex {
    /// Index of the first slot.
    first: u64,
    slots: VecDeque<Slot>,
    /// Entries from this index onwards are stored in append order; earlier ones may have been rewritten.
    moved_to: u64,
    /// During recovery, the entries of which only a rewritten copy was found.
    found: BTreeMap<u64, Slot>,
    /// Slots before this one are not cached.
    cached_from: u64,
    cached_bytes: usize,
    /// The applied index at each recent upkeep, oldest first.
    applied_lately: VecDeque<u64>,
    /// Entries that the log has purged, and that the machine needs.
    kept: LiveEntries,
    /// The live entries of a forgotten log, until they are released in the journal: see [`Self::release_forgotten`].
    once_kept: Vec<LiveEntries>,
    purged: Option<LogId>,
    /// Recovery's guess at the last purged entry, if the purge mark was lost. The next mark clears it.
    guessed: Option<LogId>,
    purge_mark: Option<Position>,
    vote: Option<Vote>,
    vote_record: Option<Position>,
    /// The end of the log when it was forgotten.
    forgotten: Option<LogId>,
    forget_mark: Option<Position>,
    /// Bytes of the entries that were recovered when the log was opened, or appended since.
    appended_bytes: u64,
    on_disk: watch::Sender<OnDisk>,
    /// Whether the log is closed. An entry that is missing from this index may then still exist.
    ended: bool,
}

impl LogIndex {
    /// Creates an empty index that pages its table of live entries out to `pages`.
    pub(crate) fn new(pages: Arc<dyn PageStore>) -> Self {
        Self { kept: LiveEntries::new(pages), ..Self::default() }
    }

    /// Replays a recovered record. Returns the positions of the records that it makes dead.
    pub(crate) fn recover(&mut self, head: &RecordHead<'_>) -> Result<Vec<Position>, String> {
        let text = |error: ferrymq_wire::Malformed| error.to_string();
        let RecordHead { position, sequence, .. } = *head;
        let front = || Bytes::copy_from_slice(head.front);
        match head.kind {
            ENTRY => {
                let term = codec::entry_term(head.front).map_err(text)?;
                let mut dead = self.cut_from(sequence);
                if self.slots.is_empty() {
                    self.first = sequence;
                }
                if sequence != self.next() {
                    // A hole can only come from entries that were purged since.
                    let upto = log_id(self.slots.back().map_or(0, |slot| slot.term), self.next().saturating_sub(1));
                    dead.extend(self.cut_to(upto, |_| true).into_iter().map(|(dead, _)| dead));
                    self.first = sequence;
                }
                self.appended_bytes += u64::from(position.length);
                self.slots.push_back(Slot { term, position, cached: None });
                Ok(dead)
            }
            KEPT => {
                let term = codec::entry_term(head.front).map_err(text)?;
                Ok(self.keep(sequence, term, position).into_iter().collect())
            }
            MOVED => {
                let term = codec::entry_term(head.front).map_err(text)?;
                let before = self.moved(sequence, position).or_else(|| {
                    let found = self.found.insert(sequence, Slot { term, position, cached: None });
                    found.map(|slot| slot.position)
                });
                Ok(before.into_iter().collect())
            }
            VOTE => {
                self.vote = Some(codec::take_vote(&mut Reader::new(front())).map_err(text)?);
                Ok(self.vote_record.replace(position).into_iter().collect())
            }
            TRUNCATE => {
                let mut dead = self.cut_from(sequence);
                dead.push(position);
                Ok(dead)
            }
            PURGE => {
                let term = Reader::new(front()).u64("purge term").map_err(text)?;
                // Keep everything until the state machine is loaded and can say what it needs: see `sweep`.
                let dead = self.cut_to(log_id(term, sequence), |_| true).into_iter().map(|(dead, _)| dead);
                Ok(dead.chain(self.purge_mark.replace(position)).collect())
            }
            FORGET => {
                let term = Reader::new(front()).u64("forgotten term").map_err(text)?;
                Ok(self.forget(log_id(term, sequence), position))
            }
            FORGOTTEN => {
                let term = Reader::new(front()).u64("forgotten term").map_err(text)?;
                Ok(self.marked_forgotten(log_id(term, sequence), position).into_iter().collect())
            }
            kind => Err(format!("record kind {kind} is unknown; was it written by a newer version?")),
        }
    }

    /// Finishes recovery: puts rewritten entries in front of the others, and returns the dead positions. If the purge
    /// mark is missing, the log counts as purged up to its first entry.
    pub(crate) fn settle(&mut self) -> Vec<Position> {
        if let Some((last, _)) = self.found.last_key_value() {
            self.moved_to = self.moved_to.max(last + 1);
            if self.slots.is_empty() {
                self.first = last + 1;
            }
        }
        while let Some(slot) = self.first.checked_sub(1).and_then(|before| self.found.remove(&before)) {
            self.first -= 1;
            self.appended_bytes += u64::from(slot.position.length);
            self.slots.push_front(slot);
        }
        // Entries before a hole were purged, but the purge mark never became durable: see `GroupLog::write_purge`.
        let purged = std::mem::take(&mut self.found);
        let dead = purged.into_iter().filter_map(|(index, slot)| Some(self.leave(index, &slot, |_| true)?.0)).collect();
        self.cached_from = self.next();
        self.on_disk.send_modify(|now| now.next = self.last().map_or(0, |last| last.index + 1));
        let before = self.purged.map_or(0, |id| id.index + 1);
        if self.first > before && !self.slots.is_empty() {
            let term = self.purged.map_or(0, |id| id.leader_id.term);
            self.purged = self.first.checked_sub(1).map(|index| log_id(term, index));
            self.guessed = self.purged;
        }
        dead
    }

    pub(crate) fn is_pristine(&self) -> bool {
        self.is_blank() && self.vote.is_none() && self.forgotten.is_none()
    }

    /// Returns whether the log has no entries and has purged none.
    pub(crate) fn is_blank(&self) -> bool {
        self.slots.is_empty() && self.purged.is_none() && self.kept.is_empty()
    }

    /// Returns the last log id at the time the log was forgotten. A replica whose log is behind that lacks entries that
    /// this one once had.
    pub(crate) fn forgotten(&self) -> Option<LogId> {
        self.forgotten
    }

    /// Returns whether the log was forgotten and has received nothing since. A leftover snapshot then lacks its
    /// entries.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.forgotten.is_some() && self.is_blank()
    }

    /// Returns whether the log was forgotten and has not caught up to its former end.
    pub(crate) fn has_less_than_it_had(&self) -> bool {
        self.last() < self.forgotten
    }

    /// Forgets everything except the vote and the last log id. Returns the dead positions, except those of kept
    /// entries: see [`Self::release_forgotten`].
    pub(crate) fn forget(&mut self, last: LogId, mark: Position) -> Vec<Position> {
        let emptied = Self { kept: self.kept.emptied(), ..Self::default() };
        let before = std::mem::replace(self, emptied);
        self.vote = before.vote;
        self.vote_record = before.vote_record;
        self.forgotten = Some(last);
        self.forget_mark = Some(mark);
        self.once_kept = before.once_kept;
        self.once_kept.push(before.kept);
        let logged = before.slots.into_iter().chain(before.found.into_values()).map(|slot| slot.position);
        logged.chain(before.purge_mark).chain(before.forget_mark).collect()
    }

    /// Calls `dead` once for each entry that was kept when the log was forgotten. Uses a callback because all the
    /// positions would not fit into memory.
    pub(crate) fn release_forgotten(&mut self, mut dead: impl FnMut(Position)) {
        for kept in std::mem::take(&mut self.once_kept) {
            for (_, position) in kept.iter_from(0) {
                dead(position);
            }
        }
    }

    /// Index of the first entry of the log, and of the one that comes next.
    pub(crate) fn range(&self) -> (u64, u64) {
        (self.first, self.next())
    }

    fn next(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        match self.slots.back() {
            Some(slot) => Some(log_id(slot.term, self.next() - 1)),
            None => self.purged,
        }
    }

    pub(crate) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// Returns the last purged entry if its term is a guess, which may be too low.
    pub(crate) fn guessed(&self) -> Option<LogId> {
        self.guessed
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    /// Bytes of the entries that were recovered when the log was opened, or appended since.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    /// An entry of the log.
    pub(crate) fn slot(&self, index: u64) -> Option<&Slot> {
        self.slots.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    /// Returns the position of an entry that is in the log, or kept after a purge.
    pub(crate) fn position(&self, index: u64) -> Option<Position> {
        self.kept.find(index).map(|(_, position)| position).or_else(|| Some(self.slot(index)?.position))
    }

    /// Returns the position of the most complete copy of an applied entry. A kept copy may hold less than the log's.
    pub(crate) fn whole_position(&self, index: u64) -> Option<Position> {
        self.slot(index).map(|slot| slot.position).or_else(|| Some(self.kept.find(index)?.1))
    }

    /// Returns the position of an entry, or `None` if it is no longer needed. Fails if that is unknown.
    pub(crate) fn find(&self, index: u64) -> io::Result<Option<Position>> {
        match self.position(index) {
            Some(position) => Ok(Some(position)),
            None => self.whole().map(|()| None),
        }
    }

    /// Returns the channel that tracks how much of the log is durable.
    pub(crate) fn on_disk(&self) -> watch::Sender<OnDisk> {
        self.on_disk.clone()
    }

    /// Returns the purged entries that are kept, from `index` onwards.
    pub(crate) fn kept_from(&self, index: u64) -> impl Iterator<Item = (u64, Position)> {
        self.kept.iter_from(index)
    }

    /// Returns the total length of the kept entries from `index` onwards.
    pub(crate) fn kept_length_from(&mut self, index: u64) -> u64 {
        self.kept.length_from(index)
    }

    /// Returns an upper bound on the indexes of kept entries.
    pub(crate) fn kept_to(&self) -> u64 {
        self.kept.last()
    }

    /// Records that a log entry has moved to `position`. Returns its old position, or `None` if it is not in the log.
    pub(crate) fn moved(&mut self, index: u64, position: Position) -> Option<Position> {
        let slot = self.slots.get_mut(usize::try_from(index.checked_sub(self.first)?).ok()?)?;
        self.moved_to = self.moved_to.max(index + 1);
        Some(std::mem::replace(&mut slot.position, position))
    }

    /// Drops the kept copy of an entry that is also in the log. Returns the positions of that copy and of the log's.
    pub(crate) fn free_logged(&mut self, index: u64) -> Option<(Position, Position)> {
        let logged = self.slot(index)?.position;
        Some((self.kept.remove(index)?, logged))
    }

    /// Records a kept entry at `position`. Returns the position of its previous kept copy, if any.
    pub(crate) fn keep(&mut self, index: u64, term: u64, position: Position) -> Option<Position> {
        self.kept.insert(index, term, position)
    }

    /// Closes the log. Remaining readers get an error from now on, rather than an empty result.
    pub(crate) fn end(&mut self) {
        self.ended = true;
    }

    /// Moves the contents out for the log's next user, and closes this index.
    pub(crate) fn hand_over(&mut self) -> Self {
        let ended = Self { ended: true, ..Self::default() };
        Self { ended: false, ..std::mem::replace(self, ended) }
    }

    /// Fails if the log is closed.
    pub(crate) fn in_use(&self) -> io::Result<()> {
        if self.ended {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the replica was let go of"));
        }
        Ok(())
    }

    /// Fails if earlier results may be incomplete, because a page is lost or the log is closed.
    pub(crate) fn whole(&self) -> io::Result<()> {
        // Report the loss first: readers treat `NotFound` as a freed entry, and continue with the next ones.
        if self.kept.is_broken() { Err(io::Error::other("a page of what is kept is lost")) } else { self.in_use() }
    }

    /// Returns bounds on the indexes of the kept entries in segments before `segment`, or `None` if there are none.
    pub(crate) fn kept_before(&self, segment: u64) -> Option<(u64, u64)> {
        self.kept.before(segment)
    }

    /// Returns the size of the records of the entries from `index` onwards. Also counts kept entries that share a
    /// segment with a kept entry in that range.
    pub(crate) fn bytes_from(&self, index: u64) -> u64 {
        let before = usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let logged = self.slots.iter().skip(before).map(|slot| slot.position.record_bytes());
        self.kept.bytes_from(index) + logged.sum::<u64>()
    }

    /// Frees an entry that the state machine no longer needs. Returns the dead position; an entry still in the log is
    /// not dead.
    pub(crate) fn free(&mut self, index: u64) -> Option<Position> {
        self.kept.remove(index)
    }

    /// Drops the kept entries in the range `of` that the state machine does not need, and calls `dead` for each.
    pub(crate) fn sweep(&mut self, of: RangeInclusive<u64>, needs: impl Fn(u64) -> bool, dead: impl FnMut(Position)) {
        self.kept.retain(of, needs, dead);
    }

    pub(crate) fn cut_from(&mut self, index: u64) -> Vec<Position> {
        let found = self.found.split_off(&index).into_values().map(|slot| slot.position);
        let keep = index.saturating_sub(self.first) as usize;
        if keep >= self.slots.len() {
            return found.collect();
        }
        let cut = self.slots.split_off(keep);
        self.cached_bytes -= cut.iter().filter_map(|slot| slot.cached.as_ref()).map(size).sum::<usize>();
        self.cached_from = self.cached_from.min(self.next());
        found.chain(cut.into_iter().map(|slot| slot.position)).collect()
    }

    /// Returns the first entry not known to be committed, if the log ends before the snapshot at `state`. An entry is
    /// known to be committed if it was applied, has the snapshot's term, or also arrived with the snapshot; so are all
    /// entries before it.
    pub(crate) fn doubtful_from(&self, applied: u64, state: LogId) -> Option<u64> {
        if self.next() > state.index {
            return None;
        }
        let is_committed = |index: u64| {
            let term = self.slot(index).map(|slot| slot.term);
            term == Some(state.leader_id.term) || term == self.kept.find(index).map(|(term, _)| term)
        };
        (self.first.max(applied + 1)..self.next()).rev().take_while(|index| !is_committed(*index)).last()
    }

    /// Like `doubtful_from`, after a restart, when the applied index is unknown. The log was applied at least up to the
    /// last entry that the snapshot needs and that did not arrive with it.
    pub(crate) fn doubtful_after_start(&self, state: LogId, needs: impl Fn(u64) -> bool) -> Option<u64> {
        if self.next() > state.index {
            return None;
        }
        let applied = (self.first..self.next()).rfind(|index| needs(*index) && self.kept.find(*index).is_none());
        self.doubtful_from(applied.unwrap_or(0), state)
    }

    /// Purges the log up to `upto`, keeping the entries that the state machine needs. Returns the dead records as
    /// [`Self::leave`] does.
    pub(crate) fn cut_to(&mut self, upto: LogId, needs: impl Fn(u64) -> bool) -> Vec<(Position, Position)> {
        let mut dead = Vec::new();
        let stays = self.found.split_off(&(upto.index + 1));
        for (index, slot) in std::mem::replace(&mut self.found, stays) {
            dead.extend(self.leave(index, &slot, &needs));
        }
        while self.first <= upto.index {
            let Some(slot) = self.slots.pop_front() else { break };
            self.cached_bytes -= slot.cached.as_ref().map_or(0, size);
            dead.extend(self.leave(self.first, &slot, &needs));
            self.first += 1;
        }
        self.first = self.first.max(upto.index + 1);
        self.cached_from = self.cached_from.max(self.first);
        self.purged = self.purged.max(Some(upto));
        if self.slots.len() < self.slots.capacity() / 4 {
            self.slots.shrink_to(self.slots.len() * 2);
        }
        dead
    }

    /// Handles an entry that leaves the log, and keeps it if the state machine needs it. Returns the record that is now
    /// dead, and the one that must be durable first. A copy received with a snapshot is the only durable one until the
    /// log's copy is synced.
    fn leave(&mut self, index: u64, slot: &Slot, needs: impl Fn(u64) -> bool) -> Option<(Position, Position)> {
        // A copy received with a snapshot is committed, while the log's may be from a deposed leader. If both are the
        // same entry, the log's copy is the complete one.
        let is_committed = self.kept.find(index).is_none_or(|(term, _)| term == slot.term);
        let stays = is_committed && needs(index);
        let dead = if stays { self.kept.insert(index, slot.term, slot.position)? } else { slot.position };
        Some((dead, slot.position))
    }

    pub(crate) fn push(&mut self, entry: &Entry, position: Position) {
        if self.slots.is_empty() {
            self.first = entry.log_id.index;
            self.cached_from = self.first;
        }
        self.cached_bytes += size(&entry.payload);
        self.appended_bytes += u64::from(position.length);
        let cached = Some(entry.payload.clone());
        self.slots.push_back(Slot { term: entry.log_id.leader_id.term, position, cached });
        // The new one stays, however large: it is about to be sent and applied.
        self.evict_while(|log| log.cached_bytes > CACHE_BYTES && log.cached_from + 1 < log.next());
    }

    /// Evicts entries that were applied some time ago. Call this at each upkeep with the applied index. Even the log's
    /// last entry is evicted: however small, it pins the whole buffer that it arrived in.
    pub(crate) fn age_cache(&mut self, applied: u64) {
        self.applied_lately.push_back(applied);
        if self.applied_lately.len() > CACHE_UPKEEPS
            && let Some(old) = self.applied_lately.pop_front()
        {
            self.evict_while(|log| log.cached_from <= old);
        }
    }

    /// Takes the oldest entries out of the cache.
    fn evict_while(&mut self, is_due: impl Fn(&Self) -> bool) {
        while is_due(self) && self.cached_from < self.next() {
            let slot = self.slots.get_mut((self.cached_from - self.first) as usize);
            if let Some(payload) = slot.and_then(|slot| slot.cached.take()) {
                self.cached_bytes -= size(&payload);
            }
            self.cached_from += 1;
        }
    }

    /// Records the latest vote. Returns the position of the previous vote record.
    pub(crate) fn voted(&mut self, vote: Vote, position: Position) -> Option<Position> {
        self.vote = Some(vote);
        self.vote_record.replace(position)
    }

    /// Records the latest purge mark. Returns the position of the previous one.
    pub(crate) fn marked(&mut self, position: Position) -> Option<Position> {
        self.guessed = None;
        self.purge_mark.replace(position)
    }

    /// Records the latest forget mark. Returns the position of the previous one.
    pub(crate) fn marked_forgotten(&mut self, last: LogId, position: Position) -> Option<Position> {
        self.forgotten = Some(last);
        self.forget_mark.replace(position)
    }

    /// Returns the marks whose records are in segments before `segment`.
    pub(crate) fn old_marks(&self, segment: u64) -> OldMarks {
        let old = |position: Option<Position>| position.is_some_and(|position| position.segment < segment);
        OldMarks {
            vote: self.vote.filter(|_| old(self.vote_record)),
            // Never write a guess: the next start would treat it as certain.
            purged: self.purged.filter(|_| old(self.purge_mark) && self.guessed.is_none()),
            forgotten: self.forgotten.filter(|_| old(self.forget_mark)),
        }
    }

    /// Returns the oldest segment that holds an unpurged entry.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        let moved = usize::try_from(self.moved_to.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.slots.iter().take(moved.saturating_add(1)).map(|slot| slot.position.segment).min()
    }

    /// Returns the number of entries in the log.
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }
}

/// About how many bytes a payload is, in memory and on the wire.
pub(crate) fn size(payload: &Payload) -> usize {
    match payload {
        Payload::Normal(command) => command.bytes.len() + 64,
        Payload::Blank | Payload::Membership(_) => 64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_applied_some_upkeeps_ago_leaves_the_cache() {
        let mut log = LogIndex::default();
        for index in 1..=4 {
            let entry = Entry { log_id: log_id(1, index), payload: Payload::Blank };
            log.push(&entry, Position { segment: 1, offset: 64 * index, length: 8 });
        }
        let mut cached_after = |upkeeps, applied| {
            (0..upkeeps).for_each(|_| log.age_cache(applied));
            (1..=4).filter(|index| log.slot(*index).unwrap().cached.is_some()).collect::<Vec<_>>()
        };
        assert_eq!(cached_after(CACHE_UPKEEPS, 2), [1, 2, 3, 4]);
        assert_eq!(cached_after(100, 2), [3, 4], "what is not applied stays");
        assert_eq!(cached_after(100, 3), [4]);
        assert!(cached_after(CACHE_UPKEEPS + 1, 4).is_empty(), "the last one leaves too");
        let entry = Entry { log_id: log_id(1, 5), payload: Payload::Blank };
        log.push(&entry, Position { segment: 1, offset: 320, length: 8 });
        assert_eq!((log.cached_from, log.cached_bytes), (5, size(&entry.payload)));
    }

    #[test]
    fn where_kept_entries_lie_is_not_gathered_when_they_are_forgotten() {
        let at = |segment| Position { segment, offset: 64, length: 8 };
        let mut log = LogIndex::default();
        log.keep(1, 1, at(1));
        assert!(log.forget(log_id(1, 1), at(2)).is_empty());
        // As a start finds it, where the shard came back and left again.
        log.keep(1, 1, at(3));
        assert_eq!(log.forget(log_id(1, 1), at(4)), [at(2)]);
        let mut dead = Vec::new();
        for _ in 0..2 {
            log.release_forgotten(|position| dead.push(position));
        }
        assert_eq!(dead, [at(1), at(3)]);
        assert!(log.is_forgotten());
    }
}
