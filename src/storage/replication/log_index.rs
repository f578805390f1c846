//! Where everything of a group's log lies in the journal.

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
    kept::KeptEntries,
    types::{Entry, LogId, Payload, Vote, log_id},
};

pub(crate) const ENTRY: u8 = 1;
pub(crate) const VOTE: u8 = 2;
pub(crate) const TRUNCATE: u8 = 3;
pub(crate) const PURGE: u8 = 4;
/// An entry that the log has purged and the machine needs, written again or come with a snapshot.
pub(crate) const KEPT: u8 = 5;
/// All of the group's entries are gone from here, which left it. The vote stays.
pub(crate) const FORGET: u8 = 6;
/// The mark of the last `FORGET` written again; what came after that stays.
pub(crate) const FORGOTTEN: u8 = 7;
/// An entry of the log written again: it lies there from then on, and those behind it in the log stay.
pub(crate) const MOVED: u8 = 8;

/// Bytes of entries that a group keeps in memory, for followers that are nearly up to date and for its own machine.
const CACHE_BYTES: usize = 4 << 20;
/// For so many upkeeps after it was applied an entry stays there at most. A node has dozens of groups: a trickle into each would
/// fill all of their caches in the end, with what nobody reads again.
const CACHE_UPKEEPS: usize = 8;

#[derive(Clone)]
pub(crate) struct Slot {
    pub(crate) term: u64,
    pub(crate) position: Position,
    pub(crate) cached: Option<Payload>,
}

/// How far a log is on the disk.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct OnDisk {
    /// Entries before this one are. Terms say nothing of it: an entry may take the place of one of a later term.
    pub(crate) next: u64,
    /// How often the end of the log was cut off.
    pub(crate) cuts: u64,
    /// The journal takes no more.
    pub(crate) failed: bool,
}

impl OnDisk {
    /// Entries from this one on are cut off.
    pub(crate) fn cut_from(&mut self, index: u64) {
        self.next = self.next.min(index);
        self.cuts += 1;
    }

    /// The journal has told of entries before `next`, as the log had them after so many cuts. Where there was another one since,
    /// the mark of that tells of what is left.
    pub(crate) fn told(&mut self, cuts: u64, next: u64, is_synced: bool) {
        if !is_synced {
            self.failed = true;
        } else if cuts == self.cuts {
            self.next = self.next.max(next);
        }
    }
}

/// What is to be written again, so that it does not hold the segments that it lies in.
pub(crate) struct OldMarks {
    pub(crate) vote: Option<Vote>,
    pub(crate) purged: Option<LogId>,
    pub(crate) forgotten: Option<LogId>,
}

/// Where everything of a group's log is.
#[derive(Default)]
pub(crate) struct LogIndex {
    /// Index of the first slot.
    first: u64,
    slots: VecDeque<Slot>,
    /// Entries from this one on lie in the order in which they came; those before it may have been written again.
    moved_to: u64,
    /// While the log is recovered: entries that were found only where they were written again.
    found: BTreeMap<u64, Slot>,
    /// Slots before this one are not cached.
    cached_from: u64,
    cached_bytes: usize,
    /// What was applied at each of the last upkeeps, the earliest first.
    applied_lately: VecDeque<u64>,
    /// Entries that the log has purged, and that the machine needs.
    kept: KeptEntries,
    /// Those that were kept when the log was forgotten, until the journal is told: see [`Self::release_forgotten`].
    once_kept: Vec<KeptEntries>,
    purged: Option<LogId>,
    /// What a start took for the last entry that was purged, where the mark of that was lost; until the next mark.
    guessed: Option<LogId>,
    purge_mark: Option<Position>,
    vote: Option<Vote>,
    vote_record: Option<Position>,
    /// The end of the log when it was forgotten.
    forgotten: Option<LogId>,
    forget_mark: Option<Position>,
    /// Bytes of entries since the group was opened.
    appended_bytes: u64,
    on_disk: watch::Sender<OnDisk>,
    /// The log is used no more: what is not here may be there all the same.
    ended: bool,
}

impl LogIndex {
    /// An empty one, that puts pages of what is kept there.
    pub(crate) fn new(pages: Arc<dyn PageStore>) -> Self {
        Self { kept: KeptEntries::new(pages), ..Self::default() }
    }

    /// Takes a record that recovery found; gives the positions of what is dead by it.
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
                    // A hole can only come from what was purged since.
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
                // What the machine needs is known when it is there: see `sweep`.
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

    /// After recovery: puts entries that were written again before those that were not, and gives what is dead. Entries without
    /// the mark of what was purged before them were purged up to there.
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
        // Those before a hole were purged, and the mark of that did not come to the disk: see `GroupLog::write_purge`.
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

    /// There are no entries in it, and none that were purged.
    pub(crate) fn is_blank(&self) -> bool {
        self.slots.is_empty() && self.purged.is_none() && self.kept.is_empty()
    }

    /// The end of the log when it was forgotten: who has less than that has not all that this replica had once.
    pub(crate) fn forgotten(&self) -> Option<LogId> {
        self.forgotten
    }

    /// It was forgotten, and has got nothing since: a snapshot beside it lacks its entries.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.forgotten.is_some() && self.is_blank()
    }

    /// It was forgotten, and does not go as far again yet.
    pub(crate) fn has_less_than_it_had(&self) -> bool {
        self.last() < self.forgotten
    }

    /// Forgets all but the vote, and how far the log went; gives what is dead by that, but for what was kept: see
    /// [`Self::release_forgotten`].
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

    /// Tells of each record that was kept when the log was forgotten, once. One by one: where all of them lie does not fit into
    /// memory.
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

    /// The last entry that was purged, where its term may be too early.
    pub(crate) fn guessed(&self) -> Option<LogId> {
        self.guessed
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    /// Bytes of entries appended since the log was opened.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    /// An entry of the log.
    pub(crate) fn slot(&self, index: u64) -> Option<&Slot> {
        self.slots.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    /// Where an entry lies, in the log or kept after that.
    pub(crate) fn position(&self, index: u64) -> Option<Position> {
        self.kept.find(index).map(|(_, position)| position).or_else(|| Some(self.slot(index)?.position))
    }

    /// Where an entry that was applied lies as whole as it is here: what is kept of it may be less than the log has.
    pub(crate) fn whole_position(&self, index: u64) -> Option<Position> {
        self.slot(index).map(|slot| slot.position).or_else(|| Some(self.kept.find(index)?.1))
    }

    /// Where an entry lies; none where nobody needs it any more. An error where that is not known.
    pub(crate) fn find(&self, index: u64) -> io::Result<Option<Position>> {
        match self.position(index) {
            Some(position) => Ok(Some(position)),
            None => self.whole().map(|()| None),
        }
    }

    /// How far the log is on the disk, from now on.
    pub(crate) fn on_disk(&self) -> watch::Sender<OnDisk> {
        self.on_disk.clone()
    }

    /// Entries that were purged and are kept, from this one on.
    pub(crate) fn kept_from(&self, index: u64) -> impl Iterator<Item = (u64, Position)> {
        self.kept.iter_from(index)
    }

    /// The lengths of those together.
    pub(crate) fn kept_length_from(&mut self, index: u64) -> u64 {
        self.kept.length_from(index)
    }

    /// No entry behind this one is kept beside the log.
    pub(crate) fn kept_to(&self) -> u64 {
        self.kept.last()
    }

    /// An entry of the log lies there from now on. Returns where it lay; none where the log does not have it.
    pub(crate) fn moved(&mut self, index: u64, position: Position) -> Option<Position> {
        let slot = self.slots.get_mut(usize::try_from(index.checked_sub(self.first)?).ok()?)?;
        self.moved_to = self.moved_to.max(index + 1);
        Some(std::mem::replace(&mut slot.position, position))
    }

    /// Keeps an entry no more that the log has; gives where it was kept, and where the log has it.
    pub(crate) fn free_logged(&mut self, index: u64) -> Option<(Position, Position)> {
        let logged = self.slot(index)?.position;
        Some((self.kept.remove(index)?, logged))
    }

    /// Keeps an entry of this term here; gives where it was kept before.
    pub(crate) fn keep(&mut self, index: u64, term: u64, position: Position) -> Option<Position> {
        self.kept.insert(index, term, position)
    }

    /// The log is used no more. Whoever still reads it is told so from now on, and not that there is nothing in it.
    pub(crate) fn end(&mut self) {
        self.ended = true;
    }

    /// Gives all of it to whoever uses the log next, and ends this one.
    pub(crate) fn hand_over(&mut self) -> Self {
        let ended = Self { ended: true, ..Self::default() };
        Self { ended: false, ..std::mem::replace(self, ended) }
    }

    /// That somebody uses the log.
    pub(crate) fn in_use(&self) -> io::Result<()> {
        if self.ended {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the replica was let go of"));
        }
        Ok(())
    }

    /// That nothing was left out of what was given, because it is lost, or because the log is used no more.
    pub(crate) fn whole(&self) -> io::Result<()> {
        // The loss first: readers take `NotFound` for an entry that is gone, and go on with those behind it.
        if self.kept.is_broken() { Err(io::Error::other("a page of what is kept is lost")) } else { self.in_use() }
    }

    /// Entries that are kept in segments before this one have indexes within these; none where there are none.
    pub(crate) fn kept_before(&self, segment: u64) -> Option<(u64, u64)> {
        self.kept.before(segment)
    }

    /// Bytes that the records of entries from this one on take. Of those that were purged, all count that lie in a segment with
    /// one of them.
    pub(crate) fn bytes_from(&self, index: u64) -> u64 {
        let before = usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let logged = self.slots.iter().skip(before).map(|slot| slot.position.record_bytes());
        self.kept.bytes_from(index) + logged.sum::<u64>()
    }

    /// The machine needs an entry no more. Returns what is dead by that; an entry that is still in the log is not.
    pub(crate) fn free(&mut self, index: u64) -> Option<Position> {
        self.kept.remove(index)
    }

    /// Keeps of these entries only what the machine needs. Tells of each record that is dead by that.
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

    /// The first entry that is not known to be committed, of a log that ends before this state. One is that was applied, or is of
    /// the state's leader, or came with the state as well; and so are all before it.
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

    /// The same after a start, when nobody knows any more how far the log was applied: as far at least as the state needs entries
    /// that did not come with it.
    pub(crate) fn doubtful_after_start(&self, state: LogId, needs: impl Fn(u64) -> bool) -> Option<u64> {
        if self.next() > state.index {
            return None;
        }
        let applied = (self.first..self.next()).rfind(|index| needs(*index) && self.kept.find(*index).is_none());
        self.doubtful_from(applied.unwrap_or(0), state)
    }

    /// Purges the log; keeps what the machine needs, and gives what is dead, each as [`Self::leave`] does.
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

    /// An entry is in the log no more: keeps it where the machine needs it, and gives what is dead by that, and what has to be
    /// on the disk first. A copy that came with a snapshot is the only one there until that of the log is.
    fn leave(&mut self, index: u64, slot: &Slot, needs: impl Fn(u64) -> bool) -> Option<(Position, Position)> {
        // What came with a snapshot was committed; what lies in the log may be of a leader that lost its place. Where it is the
        // same entry, the log has all of it.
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

    /// To be called at each upkeep, with the last entry that is applied: those that were some time ago leave the cache. The last one
    /// of the log too: however small, it keeps all of the buffer that it came in.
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

    /// The last vote, and its record before this.
    pub(crate) fn voted(&mut self, vote: Vote, position: Position) -> Option<Position> {
        self.vote = Some(vote);
        self.vote_record.replace(position)
    }

    /// The last purge, and its mark before this.
    pub(crate) fn marked(&mut self, position: Position) -> Option<Position> {
        self.guessed = None;
        self.purge_mark.replace(position)
    }

    /// The last mark of what was forgotten, and that before this.
    pub(crate) fn marked_forgotten(&mut self, last: LogId, position: Position) -> Option<Position> {
        self.forgotten = Some(last);
        self.forget_mark.replace(position)
    }

    /// The marks whose records lie in segments before this one.
    pub(crate) fn old_marks(&self, segment: u64) -> OldMarks {
        let old = |position: Option<Position>| position.is_some_and(|position| position.segment < segment);
        OldMarks {
            vote: self.vote.filter(|_| old(self.vote_record)),
            // The next start would take a guess for known.
            purged: self.purged.filter(|_| old(self.purge_mark) && self.guessed.is_none()),
            forgotten: self.forgotten.filter(|_| old(self.forget_mark)),
        }
    }

    /// The oldest segment in which an entry lies that was not purged.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        let moved = usize::try_from(self.moved_to.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.slots.iter().take(moved.saturating_add(1)).map(|slot| slot.position.segment).min()
    }

    /// Entries of the log.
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
