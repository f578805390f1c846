//! Rewrites log entries, so that their old segments can be deleted.

use std::io;

use bytes::Bytes;
use ferrymq_journal::Position;

use super::{GroupLog, told};
use crate::{log_index::MOVED, rewriting::some_before};

/// A log entry's index, position and record.
type Logged = (u64, Position, Bytes);

impl GroupLog {
    /// Returns a batch of the log entries from index `from` that are in segments before `segment`, and the index to
    /// resume from if there may be more. Blocks on disk reads.
    pub(crate) fn logged_before(&self, segment: u64, from: u64) -> io::Result<(Vec<Logged>, Option<u64>)> {
        let (places, next) = {
            let index = self.index();
            let (first, end) = index.range();
            let logged = (from.max(first)..end).filter_map(|entry| Some((entry, index.slot(entry)?.position)));
            some_before(segment, logged)
        };
        let mut entries = Vec::with_capacity(places.len());
        for (entry, position) in places {
            // A missing entry has left the log meanwhile.
            entries.extend(self.read_there(position)?.map(|record| (entry, position, record)));
        }
        Ok((entries, next))
    }

    /// Rewrites those of `entries` that are still in the log. Once they are durable, releases the old records and
    /// returns.
    pub(crate) async fn move_entries(&self, mut entries: Vec<Logged>) -> io::Result<()> {
        let (tell, told) = told();
        {
            // Hold the lock throughout: an entry that is truncated meanwhile must not reappear after the truncation
            // mark.
            let mut index = self.index();
            index.in_use()?;
            entries.retain(|(entry, position, _)| index.slot(*entry).is_some_and(|slot| slot.position == *position));
            if entries.is_empty() {
                return Ok(());
            }
            let places: Vec<u64> = entries.iter().map(|(entry, ..)| *entry).collect();
            let records = entries.into_iter().map(|(entry, _, record)| self.record(MOVED, entry, record)).collect();
            let positions = self.journal.append(records, tell).map_err(|error| self.failed(error))?;
            let moved = places.into_iter().zip(&positions);
            let dead: Vec<Position> = moved.filter_map(|(entry, position)| index.moved(entry, *position)).collect();
            if let Some(last) = positions.last() {
                self.release_after(*last, dead);
            }
        }
        self.synced(told).await
    }
}

#[cfg(test)]
mod tests {
    use std::{path::Path, sync::Arc};

    use ferrymq_journal::{Journal, Options, Record, RecordHead};
    use ferrymq_testkit::{Chance, SimulatedDisk};
    use openraft::storage::{IOFlushed, RaftLogReader as _, RaftLogStorage as _};

    use super::*;
    use crate::{
        damage::Failure,
        log::Needs,
        log_index::{ENTRY, LogIndex, PURGE, TRUNCATE},
        types::{Command, Entry, Payload, log_id, vote},
    };

    /// A machine that needs nothing of what was purged.
    struct Frugal;

    impl Needs for Frugal {
        fn needs(&self, _: u64) -> bool {
            false
        }

        fn compact(&self, _: u64, command: Bytes) -> Bytes {
            command
        }

        fn needed_bytes(&self) -> Option<(u64, u64)> {
            None
        }
    }

    /// What a log has at least.
    #[derive(Default)]
    struct Known {
        first: u64,
        next: u64,
    }

    fn entry(index: u64) -> Entry {
        let command = Command::whole(index, Bytes::from(vec![index as u8; 700]));
        Entry { log_id: log_id(1, index), payload: Payload::Normal(command) }
    }

    /// Opens the log as `Store::open` does; none where the power fails meanwhile.
    fn open(disk: &SimulatedDisk) -> Option<GroupLog> {
        let (mut index, mut dead) = (LogIndex::default(), Vec::new());
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let opened = Journal::open(Arc::new(disk.clone()), Path::new("/journal"), options, &mut |head| {
            match head.stream {
                1 => dead.extend(index.recover(&head)?),
                _ => dead.push(head.position),
            }
            Ok(())
        });
        let Ok(journal) = opened else {
            assert!(disk.is_dead(), "only a power loss may keep it from being opened");
            return None;
        };
        dead.extend(index.settle());
        journal.release_all(dead);
        let log = GroupLog::new(1, journal, index, u64::MAX, Failure::new());
        log.serve(Box::new(Frugal), 0);
        Some(log)
    }

    async fn check(log: &mut GroupLog, known: &Known) -> io::Result<()> {
        let (first, next) = log.index().range();
        assert!(first <= known.first && next >= known.next, "{first}..{next}");
        let found = log.try_get_log_entries(0..).await?;
        assert!(found == (first..next).map(entry).collect::<Vec<_>>(), "{found:?}");
        Ok(())
    }

    /// Entries come, and few of them go, while others write much that is of no use at once: until the power fails, or it is
    /// enough.
    async fn live_on(log: &mut GroupLog, known: &mut Known) -> io::Result<()> {
        check(log, known).await?;
        for _ in 0..8 {
            let next = log.index().range().1;
            log.append([entry(next)], IOFlushed::noop()).await?;
            log.on_disk(log_id(1, next)).await?;
            known.next = next + 1;
            if next == 3 {
                known.first = 2;
                log.purge(log_id(1, 1)).await?;
            }
            let useless = Record { stream: 2, kind: 1, sequence: 0, payload: vec![0; 3000].into() };
            let useless = log.journal.append(vec![useless], |_| ()).map_err(io::Error::other)?;
            log.release(useless);
            log.refresh(log.journal.current_segment())?;
            let (entries, _) = log.logged_before(log.journal.current_segment(), 0)?;
            log.move_entries(entries).await?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_log_that_stays_holds_no_old_segment_and_is_the_same_wherever_the_power_fails() {
        for operation in (1..).step_by(3) {
            let (mut disk, mut known) = (SimulatedDisk::new(operation), Known::default());
            // The second time it fails soon after the start.
            for power_loss_at in [operation, operation % 50 + 1] {
                disk.lose_power_at(power_loss_at);
                if let Some(mut log) = open(&disk) {
                    let lived = live_on(&mut log, &mut known).await;
                    if !disk.is_dead() {
                        lived.unwrap();
                        let (oldest, current) = (log.journal.segments()[0].segment, log.journal.current_segment());
                        assert!(current >= 8 && oldest + 4 >= current, "{oldest}..{current}");
                        return;
                    }
                }
                disk = disk.power_loss();
            }
            check(&mut open(&disk).unwrap(), &known).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_vote_that_is_written_anew_holds_its_segment_until_that_is_on_the_disk() {
        let disk = SimulatedDisk::new(1);
        let mut log = open(&disk).unwrap();
        log.save_vote(&vote(3, 2, false)).await.unwrap();
        let first = log.journal.current_segment();
        while log.journal.current_segment() == first {
            let (tell, told) = told();
            let useless = Record { stream: 2, kind: 1, sequence: 0, payload: vec![0; 3000].into() };
            let useless = log.write(useless, tell).unwrap();
            log.synced(told).await.unwrap();
            log.release([useless]);
        }
        disk.hold_syncs();
        log.refresh(log.journal.current_segment()).unwrap();
        let oldest = log.journal.segments()[0].segment;
        let disk = disk.kill();
        assert_eq!(oldest, first, "it could vote a second time in that term");
        assert_eq!(open(&disk).unwrap().read_vote().await.unwrap(), Some(vote(3, 2, false)));
    }

    /// What is recovered of these records, each in a segment of its own, where those before `from` are gone: kind, sequence and
    /// term.
    fn recovered(records: &[(u8, u64, u64)], from: u64) -> LogIndex {
        let mut log = LogIndex::default();
        for (segment, (kind, sequence, term)) in (0..).zip(records).skip(from as usize) {
            let (position, front) = (Position { segment, offset: 64, length: 8 }, term.to_le_bytes());
            let head = RecordHead { stream: 1, kind: *kind, sequence: *sequence, position, front: &front };
            log.recover(&head).unwrap();
        }
        log.settle();
        log
    }

    fn entries(log: &LogIndex) -> Vec<(u64, u64, Position)> {
        let (first, next) = log.range();
        (first..next).filter_map(|entry| log.slot(entry).map(|slot| (entry, slot.term, slot.position))).collect()
    }

    #[test]
    fn a_log_is_recovered_without_the_segments_in_which_nothing_of_it_lies_any_more() {
        let mut chance = Chance::new(7);
        let (mut log, mut records, mut term, mut mark) = (LogIndex::default(), Vec::new(), 1, None);
        for _ in 0..300 {
            let position = Position { segment: records.len() as u64, offset: 64, length: 8 };
            let (first, next) = log.range();
            let any = first + chance.below(next - first);
            let of_any = log.slot(any).map(|slot| slot.term);
            let oldest = |log: &LogIndex| entries(log).iter().map(|(.., at)| at.segment).min();
            match (chance.below(10), of_any) {
                (0..5, _) => {
                    log.push(&Entry { log_id: log_id(term, next), payload: Payload::Blank }, position);
                    records.push((ENTRY, next, term));
                }
                (5..8, Some(of_any)) => {
                    log.moved(any, position);
                    records.push((MOVED, any, of_any));
                }
                (8, Some(_)) => {
                    log.cut_from(any);
                    records.push((TRUNCATE, any, 0));
                    term += 1;
                }
                (9, Some(of_any)) => {
                    let dead = log.cut_to(log_id(of_any, any), |_| false);
                    // Until the mark is on the disk, only the last of these is still there for sure.
                    let last = dead.last().map(|(at, _)| at.segment);
                    let left = recovered(&records, oldest(&log).into_iter().chain(last).chain(mark).min().unwrap_or(0));
                    assert!(left.last() == log.last() && entries(&left).ends_with(&entries(&log)));
                    mark = Some(position.segment);
                    records.push((PURGE, any, of_any));
                }
                _ => continue,
            }
            let oldest = oldest(&log).into_iter().chain(mark).min().unwrap_or(position.segment);
            for from in [0, oldest / 2, oldest] {
                let again = recovered(&records, from);
                assert_eq!((again.purged(), again.last()), (log.purged(), log.last()));
                assert_eq!(entries(&again), entries(&log));
            }
        }
    }

    #[test]
    fn what_was_cut_off_is_not_taken_to_be_on_the_disk_after_a_start() {
        let log = recovered(&[(ENTRY, 50, 1), (TRUNCATE, 40, 0), (PURGE, 45, 2)], 0);
        let on_disk = log.on_disk();
        assert_eq!(on_disk.borrow().next, 46);
    }

    /// The segments of entries 5 to 9 went, and the mark of their purge did not come to the disk. Marks are written again before
    /// a replica is opened: killed then, the next start would take the guess for known.
    #[test]
    fn a_term_that_was_guessed_is_not_written_as_a_mark() {
        let mut log = recovered(&[(ENTRY, 10, 2), (PURGE, 4, 1)], 0);
        let guessed = log_id(1, 9);
        assert_eq!((log.guessed(), log.old_marks(3).purged), (Some(guessed), None));
        // The state says that the guess was right.
        log.cut_to(guessed, |_| false);
        log.marked(Position { segment: 2, offset: 64, length: 8 });
        assert_eq!(log.old_marks(3).purged, Some(guessed), "that mark holds no segment");
    }
}
