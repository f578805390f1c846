//! A group's log, as openraft reads and writes it.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::atomic::Ordering,
    vec,
};

use bytes::Bytes;
use ferrymq_journal::{Payload as RecordPayload, Position};
use futures::{Stream, stream};
use openraft::{
    OptionalSend,
    storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage},
};
use tokio::time::Instant;

use super::{GroupLog, told};
use crate::{
    blocking::blocking,
    codec,
    log_index::{ENTRY, LogIndex, Slot, TRUNCATE},
    types::{Entry, LogId, Payload, Types, Vote, log_id},
};

/// The bytes of entries that are sent to a follower, or applied, at a time.
const READ_BYTES: usize = 4 << 20;

impl GroupLog {
    /// Returns entries in `start..end`: at most `limit` bytes, but at least one entry. Returns none if `start` is
    /// missing, because the caller assumes that the result begins there.
    ///
    /// The entries reflect the log at one moment, and may be truncated before this returns. Openraft checks that it
    /// still leads after reading.
    async fn read(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        let wanted = self.look_up(start, end, limit);
        if wanted.iter().all(|(_, slot)| slot.cached.is_some()) {
            return self.read_slots(wanted);
        }
        // Avoid the single `reading` thread: commits can depend on this read, and would queue behind snapshots and the
        // archive.
        let log = self.clone();
        blocking(move || log.read_slots(wanted)).await
    }

    /// Sets whether openraft is opening the replica. It then searches the whole log after the snapshot for membership
    /// entries, 64 entries at a time, which can be a gigabyte. So reads of several entries return only the membership
    /// entries meanwhile.
    ///
    /// None of these entries is applied: see `read_committed`. Later reads to apply or send entries take other paths
    /// and are never filtered.
    pub(crate) fn set_opening(&self, is_opening: bool) {
        self.is_opening.store(is_opening, Ordering::Release);
    }

    /// Returns the membership entries in `start..end`. Holds only a few of the other entries in memory at a time.
    async fn read_members(&self, mut start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut members = Vec::new();
        loop {
            let read = self.read(start, end, READ_BYTES).await?;
            let Some(last) = read.last() else { return Ok(members) };
            start = last.log_id.index + 1;
            members.extend(read.into_iter().filter(|entry| matches!(entry.payload, Payload::Membership(_))));
        }
    }

    /// The slots that [`GroupLog::read`] reads, each with its index.
    fn look_up(&self, start: u64, end: u64, limit: usize) -> Vec<(u64, Slot)> {
        let index = self.index();
        let (mut wanted, mut bytes) = (Vec::new(), 0);
        for at in start..end {
            let Some(slot) = index.slot(at) else { break };
            bytes += slot.position.length as usize;
            if bytes > limit && !wanted.is_empty() {
                break;
            }
            wanted.push((at, slot.clone()));
        }
        wanted
    }

    /// Returns the entries of the `wanted` slots, stopping at the first that is gone. Blocks for those that are not
    /// cached.
    fn read_slots(&self, wanted: Vec<(u64, Slot)>) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::with_capacity(wanted.len());
        for (index, Slot { term, position, cached }) in wanted {
            if let Some(payload) = cached {
                entries.push(Entry { log_id: log_id(term, index), payload });
                continue;
            }
            // A missing entry was purged meanwhile, so the log starts later now. Its kept copy may be compacted.
            let Some(record) = self.read_logged(log_id(term, index), position)? else { break };
            entries.push(codec::take_entry(index, record).map_err(io::Error::other)?);
        }
        Ok(entries)
    }

    /// Reads the record of a log entry that was looked up at `position` and may have moved since. Returns `None` if it
    /// is no longer in the log.
    fn read_logged(&self, entry: LogId, mut position: Position) -> io::Result<Option<Bytes>> {
        loop {
            if let Some(record) = self.read_there(position)? {
                return Ok(Some(record));
            }
            let index = self.index();
            let slot = index.slot(entry.index).filter(|slot| slot.term == entry.leader_id.term);
            match slot.map(|slot| slot.position) {
                Some(now) if now != position => position = now,
                _ => return Ok(None),
            }
        }
    }

    /// Truncates the entries that conflict with an installed snapshot. Installing did that already, but a crash may
    /// have come before it was durable, and openraft does not open a replica that has both. The same goes for the
    /// entries that [`GroupLog::cut_doubtful`] truncates. `needs` returns whether the snapshot needs an entry.
    pub(crate) fn follow(&self, state: LogId, needs: impl Fn(u64) -> bool) -> io::Result<()> {
        let logged = self.index().slot(state.index).map(|slot| slot.term);
        if logged.is_some_and(|term| term != state.leader_id.term) {
            self.truncate(&mut self.index(), state.index)?;
        }
        let mut index = self.index();
        if let Some(from) = index.doubtful_after_start(state, needs) {
            self.truncate(&mut index, from)?;
        }
        // Openraft purges a log that ends before the snapshot only if it does not end in a later term.
        let leaves_hole = index.last().is_some_and(|last| last.index < state.index && last > state);
        // A follower that is sent a wrong term truncates committed entries. The snapshot's term is certain.
        let is_guessed = index.guessed().is_some_and(|purged| purged.index <= state.index);
        if leaves_hole || is_guessed { self.write_purge(&mut index, state, |_| ()) } else { Ok(()) }
    }

    /// Truncates possibly uncommitted entries if the log ends before a received, durable snapshot. Openraft only purges
    /// them, so they would be retained for the archive. The entries after `applied` that the snapshot needs arrived
    /// with it.
    pub(crate) fn cut_doubtful(&self, applied: u64, state: LogId) -> io::Result<()> {
        let mut index = self.index();
        index.in_use()?;
        let doubtful = index.doubtful_from(applied, state);
        doubtful.map_or(Ok(()), |from| self.truncate(&mut index, from))
    }

    /// Truncates the log from index `from` onwards.
    fn truncate(&self, index: &mut LogIndex, from: u64) -> io::Result<()> {
        self.on_disk.send_modify(|now| now.cut_from(from));
        let (on_disk, cuts, next) = (self.on_disk.clone(), self.on_disk.borrow().cuts, from.min(index.range().1));
        let mark = self.write(self.record(TRUNCATE, from, Bytes::new()), move |result| {
            on_disk.send_modify(|now| now.told(cuts, next, result.is_ok()));
        })?;
        let dead = index.cut_from(from);
        self.release_after(mark, dead.into_iter().chain([mark]));
        Ok(())
    }

    /// Returns the next entry and the stream's next state. Reads more entries first if the buffer is empty.
    async fn next_entry(self, mut applying: Applying) -> io::Result<Option<(Entry, (Self, Applying))>> {
        let Applying { at, end, .. } = applying;
        if at >= end {
            return Ok(None);
        }
        if applying.read.as_slice().is_empty() {
            applying.read = self.read(at, end, READ_BYTES).await?.into_iter();
        }
        let missing = || io::Error::other(format!("entry {at} is to be applied, and is not in the log"));
        let entry = applying.read.next().ok_or_else(missing)?;
        applying.at += 1;
        Ok(Some((entry, (self, applying))))
    }
}

/// A cursor over the entries to apply.
struct Applying {
    at: u64,
    end: u64,
    read: vec::IntoIter<Entry>,
}

/// Returns the inclusive start and exclusive end of `range`.
fn ends(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<Types> for GroupLog {
    /// Streams the entries to apply, a few in memory at a time: after a restart they are everything since the last
    /// snapshot. A missing entry is an error, because openraft would otherwise consider the whole range applied.
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (at, end) = ends(&range);
        let applying = Applying { at, end, read: Vec::new().into_iter() };
        stream::try_unfold((self.clone(), applying), |(log, applying)| log.next_entry(applying))
    }

    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, io::Error> {
        let ((start, end), (first, _)) = (ends(&range), self.index().range());
        let start = start.max(first);
        // Openraft reads a single entry to learn its term.
        if self.is_opening.load(Ordering::Acquire) && end.saturating_sub(start) > 1 {
            return self.read_members(start, end).await;
        }
        self.read(start, end, usize::MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.index().vote())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end, READ_BYTES).await
    }
}

impl RaftLogStorage<Types> for GroupLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let index = self.index();
        Ok(LogState { last_purged_log_id: index.purged(), last_log_id: index.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// Always returns `None`, so that openraft applies nothing while it opens a replica. It would use the same reads as
    /// its search for membership entries, and skip commands: see [`GroupLog::set_opening`].
    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(None)
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        #[cfg(feature = "simulation")]
        if crate::simulation::Flaw::ForgetVote.is_set() {
            return Ok(());
        }
        let (tell, told) = told();
        let since = Instant::now();
        self.write_vote(&mut self.index(), *vote, tell)?;
        self.saves_vote.send_replace(true);
        let synced = self.synced(told).await;
        self.saves_vote.send_replace(false);
        synced?;
        self.patience.saved(*vote, since.elapsed());
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let records = entries.iter().map(|entry| {
            let (head, body) = codec::entry_parts(entry);
            self.record(ENTRY, entry.log_id.index, RecordPayload::of_parts([head, body]))
        });
        let (failure, on_disk) = (self.failure.clone(), self.on_disk.clone());
        let next = entries.last().map_or(0, |entry| entry.log_id.index + 1);
        #[cfg(feature = "simulation")]
        let callback = crate::simulation::confirm_early(callback);
        let mut index = self.index();
        let cuts = on_disk.borrow().cuts;
        let positions = self
            .journal
            .append(records.collect(), move |result| {
                on_disk.send_modify(|now| now.told(cuts, next, result.is_ok()));
                callback.io_completed(result.map_err(|error| {
                    failure.report(&error);
                    io::Error::other(error)
                }));
            })
            .map_err(|error| self.failed(error))?;
        for (entry, position) in entries.iter().zip(positions) {
            index.push(entry, position);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        self.truncate(&mut self.index(), last.map_or(0, |id| id.index + 1))
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.write_purge(&mut self.index(), upto, |_| ())
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, path::Path, pin::pin, sync::Arc};

    use ferrymq_journal::{Journal, Options, SystemDisk};
    use ferrymq_testkit::SimulatedDisk;
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;
    use crate::{
        blocking::one_thread,
        damage::Failure,
        log_index::LogIndex,
        types::{Command, Membership},
    };

    #[test]
    fn a_long_log_is_applied_a_few_entries_at_a_time_and_nothing_behind_one_that_is_missing() {
        one_thread::run(async {
            let directory = tempfile::TempDir::new().unwrap();
            let options = Options { segment_bytes: 4 << 20, ..Options::default() };
            let journal = Journal::open(Arc::new(SystemDisk), directory.path(), options, &mut |_| Ok(())).unwrap();
            let mut log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
            let large = Command::whole(0, Bytes::from(vec![0; 3 << 20]));
            let entries =
                (0..3).map(|index| Entry { log_id: log_id(1, index), payload: Payload::Normal(large.clone()) });
            log.append(entries, IOFlushed::noop()).await.unwrap();
            let mut reader = log.clone();
            let mut applied = pin!(reader.entries_stream(0..3).await);
            assert!(one_thread::is_waited_for(applied.next()), "it is read where that holds up nobody");
            assert_eq!(applied.next().await.unwrap().unwrap().log_id, log_id(1, 0));
            // Had all been read at once, it would not be missed.
            log.truncate_after(Some(log_id(1, 0))).await.unwrap();
            assert!(applied.next().await.unwrap().is_err());
        });
    }

    #[tokio::test]
    async fn the_search_for_members_at_a_start_keeps_no_commands_and_all_else_gets_them_whole() {
        let disk = Arc::new(SimulatedDisk::new(1));
        let options = Options { segment_bytes: 4 << 20, ..Options::default() };
        let journal = Journal::open(disk, Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
        let mut log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
        let large = Payload::Normal(Command::whole(0, Bytes::from(vec![0; 3 << 20])));
        let members =
            |voter: u64| Payload::Membership(Membership::new_with_defaults(vec![BTreeSet::from([voter])], [5]));
        let payloads = [members(1), large.clone(), large.clone(), members(2), large];
        let all: Vec<Entry> =
            (0..).zip(payloads).map(|(index, payload)| Entry { log_id: log_id(1, index), payload }).collect();
        log.append(all.clone(), IOFlushed::noop()).await.unwrap();
        log.on_disk(log_id(1, 4)).await.unwrap();
        log.save_committed(Some(log_id(1, 4))).await.unwrap();

        let mut reader = log.get_log_reader().await;
        log.set_opening(true);
        assert_eq!(log.read_committed().await.unwrap(), None, "openraft would apply what it is given next");
        assert_eq!(reader.try_get_log_entries(0..5).await.unwrap(), [all[0].clone(), all[3].clone()]);
        assert_eq!(reader.try_get_log_entries(1..=1).await.unwrap(), all[1..2]);
        assert_eq!(reader.limited_get_log_entries(0, 2).await.unwrap(), all[..2]);
        let applied: Vec<Entry> = reader.entries_stream(0..5).await.map(Result::unwrap).collect().await;
        assert_eq!(applied, all);
        log.set_opening(false);
        assert_eq!(reader.try_get_log_entries(0..5).await.unwrap(), all);
    }

    /// A thread that waits for the disk sends no heartbeats.
    #[test]
    fn entries_for_a_follower_are_read_on_a_thread_for_such_unless_they_are_in_memory() {
        one_thread::run(async {
            let directory = tempfile::TempDir::new().unwrap();
            let options = Options { segment_bytes: 4 << 20, ..Options::default() };
            let journal = Journal::open(Arc::new(SystemDisk), directory.path(), options, &mut |_| Ok(())).unwrap();
            let mut log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
            let large = Command::whole(0, Bytes::from(vec![0; 3 << 20]));
            let entry = |index| Entry { log_id: log_id(1, index), payload: Payload::Normal(large.clone()) };
            log.append([entry(0), entry(1)], IOFlushed::noop()).await.unwrap();
            assert!(!one_thread::is_waited_for(log.limited_get_log_entries(1, 2)), "the last one is in memory");
            assert!(one_thread::is_waited_for(log.limited_get_log_entries(0, 2)));
            assert!(one_thread::is_waited_for(log.try_get_log_entries(0..2)), "so it is read at a start");
            let read = log.limited_get_log_entries(0, 2).await.unwrap();
            assert_eq!(read.iter().map(|entry| entry.log_id).collect::<Vec<_>>(), [log_id(1, 0)]);
            // Neither an error, which would end the replica, nor a later entry in its place.
            log.purge(log_id(1, 0)).await.unwrap();
            assert!(log.limited_get_log_entries(0, 2).await.unwrap().is_empty());
        });
    }

    /// The leader of term 2 was heard by nobody; that of term 3 has more of term 1 than it had.
    #[tokio::test]
    async fn an_entry_is_not_on_the_disk_because_one_of_a_later_term_was_whose_place_it_takes() {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let journal = Journal::open(Arc::new(disk.clone()), Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
        let mut log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
        let entry = |term, index| Entry { log_id: log_id(term, index), payload: Payload::Blank };
        log.append([entry(1, 0), entry(2, 1)], IOFlushed::noop()).await.unwrap();
        log.on_disk(log_id(2, 1)).await.unwrap();
        disk.hold_syncs();
        log.truncate_after(Some(log_id(1, 0))).await.unwrap();
        log.append([entry(1, 1), entry(1, 2)], IOFlushed::noop()).await.unwrap();
        let on_disk = [0, 1, 2].map(|index| log.on_disk(log_id(1, index)).now_or_never().is_some());
        disk.release_syncs();
        assert_eq!(on_disk, [true, false, false]);
        log.on_disk(log_id(1, 2)).await.unwrap();
    }

    /// A start finds again what came with a state that did not come to its end, as far as its segments are still there.
    #[tokio::test]
    async fn no_entry_of_the_log_is_left_out_for_another_replica_because_a_later_one_is_kept_beside_it() {
        let disk = Arc::new(SimulatedDisk::new(1));
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let journal = Journal::open(disk, Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
        let mut log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
        let entry = |index| Entry { log_id: log_id(1, index), payload: Payload::Blank };
        log.keep(vec![(2, codec::entry_parts(&entry(2)).0)]).await.unwrap();
        log.append([entry(0), entry(1), entry(2), entry(3)], IOFlushed::noop()).await.unwrap();
        log.purge(log_id(1, 0)).await.unwrap();
        let (mut sent, mut from) = (Vec::new(), 0);
        while let Some((index, _)) = log.needed(from, 3, 1).unwrap().pop() {
            sent.push(index);
            from = index + 1;
        }
        assert_eq!(sent, [0, 1, 2, 3]);
    }
}
