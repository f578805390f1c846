//! Reads a shard's log back from an archive: in order, without holes, up to the requested end.

use bytes::Bytes;
use ferrymq_archive::{Archive, ArchiveError, Base, Entry, LogPart};
use ferrymq_catalogue::{ShardSource, Upto};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};

use super::{archive_progress::PART_BYTES, read_to_restore, reading::unless_lost};

/// Parts that are read ahead.
const AHEAD: usize = 4;

/// The log cannot be read to its end.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    /// Something in the archive cannot be read.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// Entries are missing.
    #[error("entries {from} to {} of the log of shard {group} are not in the archive: object {name} is missing", before - 1)]
    Hole {
        /// The shard.
        group: u32,
        /// The first missing entry.
        from: u64,
        /// The first entry after the hole.
        before: u64,
        /// The object that should contain them.
        name: String,
    },
}

/// A shard's archived base and log.
pub(crate) struct Replay {
    archive: Archive,
    group: u32,
    upto: Upto,
    /// The base to start from.
    pub(crate) base: Option<Base>,
    /// The parts of the log, by their first entries.
    firsts: Vec<u64>,
    /// Parts before this entry may have been pruned while they were listed.
    pruned_before: u64,
}

/// A part that was listed, by its first entry.
type Listed = (u64, Result<LogPart, ArchiveError>);

/// A log that is being read.
struct Reading<'a> {
    /// Parts that start before this entry were skipped.
    from: u64,
    /// The parts that remain to be read.
    rest: BoxStream<'a, Listed>,
    /// The entry that comes next.
    next: u64,
}

impl Replay {
    /// Reads the base's record and lists the log parts.
    pub(crate) async fn open(archive: &Archive, source: &ShardSource) -> Result<Self, ReplayError> {
        let group = source.group;
        let base = match &source.base {
            Some(id) => Some(read_to_restore(|| archive.base(group, id)).await?),
            None => None,
        };
        let mut firsts =
            read_to_restore(|| archive.log_from(group, base.as_ref().map_or(0, |base| base.log_from))).await?;
        if let Some(base) = &base
            && !matches!(source.upto, Upto::Index(upto) if upto <= base.index)
            && firsts.first().is_none_or(|first| *first > base.index.saturating_add(1))
            && let Some(first) = part_across(archive, base).await?
        {
            firsts.insert(0, first);
        }
        let pruned_before = match source.upto {
            // The end is known.
            Upto::Index(_) => 0,
            Upto::Time(_) | Upto::Latest => pruned_before(archive, source).await?,
        };
        Ok(Self { archive: archive.clone(), group, upto: source.upto, base, firsts, pruned_before })
    }

    /// Returns the first entry after the base.
    pub(crate) fn first(&self) -> u64 {
        self.base.as_ref().map_or(0, |base| base.index.saturating_add(1))
    }

    /// The parts of the log that were listed, by their first entries.
    pub(super) fn firsts(&self) -> &[u64] {
        &self.firsts
    }

    /// Adds the parts that were archived since the replay was opened.
    pub(super) async fn with_later_parts(mut self) -> Result<Self, ArchiveError> {
        let log_from = self.base.as_ref().map_or(0, |base| base.log_from);
        let from = self.firsts.last().map_or(log_from, |first| first.saturating_add(1));
        let later = read_to_restore(|| self.archive.log_from(self.group, from)).await?;
        self.firsts.extend(later);
        Ok(self)
    }

    /// Returns the last index in the listed parts or the base, or `None` if more entries are known to have existed.
    pub(super) async fn last(&self) -> Result<Option<u64>, ArchiveError> {
        let mut next = self.first();
        if let Some(&first) = self.firsts.last() {
            let part = read_to_restore(|| self.archive.log_part(self.group, first)).await;
            let Some(part) = unless_lost(part)? else { return Ok(None) };
            next = next.max(part.next());
        }
        let is_all = next >= self.pruned_before && self.base.as_ref().is_none_or(|base| base.is_whole(next));
        Ok(next.checked_sub(1).filter(|_| is_all))
    }

    /// Streams the entries from `next` to the requested end, part by part. An error ends the stream. A reader that
    /// stopped at any entry can resume with this and misses nothing.
    pub(crate) fn parts(&self, next: u64) -> BoxStream<'_, Result<LogPart, ReplayError>> {
        let from = self.firsts.iter().copied().rfind(|first| *first <= next).unwrap_or(0);
        let reading = Some(self.reading(from, next));
        stream::unfold(reading, move |reading| async move { self.next_part(reading?).await }).boxed()
    }

    fn reading(&self, from: u64, next: u64) -> Reading<'_> {
        let passed = self.firsts.partition_point(|first| *first < from);
        Reading { from, rest: self.read(self.firsts.iter().skip(passed).copied()), next }
    }

    fn read<'a>(&'a self, firsts: impl Iterator<Item = u64> + Send + 'a) -> BoxStream<'a, Listed> {
        let read =
            move |first| async move { (first, read_to_restore(|| self.archive.log_part(self.group, first)).await) };
        stream::iter(firsts).map(read).buffered(AHEAD).boxed()
    }

    /// Returns the next part, and the state to continue with if more may follow.
    async fn next_part<'a>(
        &'a self,
        mut reading: Reading<'a>,
    ) -> Option<(Result<LogPart, ReplayError>, Option<Reading<'a>>)> {
        let next = reading.next;
        if matches!(self.upto, Upto::Index(upto) if next > upto) {
            return None;
        }
        loop {
            let listed = reading.rest.next().await;
            let breaks_off = match &listed {
                // An earlier part, or the base, has covered all of it.
                Some((_, Ok(inside))) if inside.next() < next => continue,
                Some((first, read)) => *first > next || read.as_ref().is_err_and(ArchiveError::is_lost),
                None => true,
            };
            if breaks_off {
                // Prefetches would hold their permits for a directory meanwhile.
                reading.rest = stream::empty().boxed();
                if listed.as_ref().is_some_and(|(first, _)| *first > next) {
                    match self.with_unlisted(next).await {
                        Ok(Some(rest)) => {
                            reading.rest = rest;
                            continue;
                        }
                        Ok(None) => {}
                        Err(error) => return Some((Err(error.into()), None)),
                    }
                }
                match self.passed_part_with(next, reading.from).await {
                    Ok(Some(from)) => {
                        reading = self.reading(from, next);
                        continue;
                    }
                    Ok(None) => {}
                    Err(error) => return Some((Err(error.into()), None)),
                }
            }
            return Some(match self.wanted_of(next, listed)? {
                Ok((part, more)) => {
                    reading.next = part.next();
                    (Ok(part), more.then_some(reading))
                }
                Err(error) => (Err(error), None),
            });
        }
    }

    /// Returns the part that starts at `first`, if it exists although it was not listed, followed by the later listed
    /// parts.
    async fn with_unlisted(&self, first: u64) -> Result<Option<BoxStream<'_, Listed>>, ArchiveError> {
        let read = read_to_restore(|| self.archive.unlisted_log_part(self.group, first)).await?;
        let Some(part) = read else { return Ok(None) };
        let found: Listed = (first, Ok(part));
        let later = self.reading(first.saturating_add(1), first).rest;
        Ok(Some(stream::iter([found]).chain(later).boxed()))
    }

    /// Returns the last part that starts before `from` and contains `index`. Parts overlap if a deposed leader wrote
    /// one late, so the last part that starts before an entry need not reach furthest.
    async fn passed_part_with(&self, index: u64, from: u64) -> Result<Option<u64>, ArchiveError> {
        let passed = self.firsts.partition_point(|first| *first < from);
        let mut earlier = self.read(self.firsts.iter().take(passed).rev().copied());
        let (mut before, mut bytes) = (from, 0_usize);
        // Such a part contains all entries in between, and its size is limited.
        while bytes <= PART_BYTES {
            let Some((first, read)) = earlier.next().await else { break };
            let Some(part) = unless_lost(read)? else { continue };
            if part.next() > index {
                return Ok(Some(first));
            }
            for (_, entry) in (first..before).zip(&part.entries) {
                bytes += entry.command.as_ref().map_or(0, Bytes::len);
            }
            before = first;
        }
        Ok(None)
    }

    /// Returns the wanted entries of a part, and whether more may follow. Returns `None` if the log has ended.
    fn wanted_of(&self, next: u64, read: Option<Listed>) -> Option<Result<(LogPart, bool), ReplayError>> {
        let hole = |before| {
            let name = self.archive.name_of_log(self.group, next);
            ReplayError::Hole { group: self.group, from: next, before, name }
        };
        let Some((first, read)) = read else {
            return match self.upto {
                Upto::Index(upto) => Some(Err(hole(upto.saturating_add(1)))),
                _ if next < self.pruned_before => Some(Err(hole(self.pruned_before))),
                // There was a log, or a base that is lost, when this source was chosen. How much is gone is not known.
                _ if self.base.is_none() && self.firsts.is_empty() => Some(Err(hole(next.saturating_add(1)))),
                Upto::Time(_) | Upto::Latest => None,
            };
        };
        if first > next {
            return Some(Err(hole(first)));
        }
        let mut part = match read {
            Ok(part) => part,
            Err(error) => return Some(Err(error.into())),
        };
        let skip = usize::try_from(next - first).unwrap_or(usize::MAX).min(part.entries.len());
        if let Some(before) = skip.checked_sub(1).and_then(|last| part.entries.get(last)) {
            part.term_before = before.term;
        }
        part.entries.drain(..skip);
        part.first += skip as u64;
        let wanted = match self.upto {
            Upto::Latest => part.entries.len(),
            Upto::Index(upto) => {
                usize::try_from(upto.saturating_add(1).saturating_sub(part.first)).unwrap_or(usize::MAX)
            }
            Upto::Time(time) => {
                let later = |entry: &Entry| entry.command.is_some() && entry.time >= time;
                part.entries.iter().position(later).unwrap_or(part.entries.len())
            }
        };
        let more = wanted >= part.entries.len();
        part.entries.truncate(wanted);
        Some(Ok((part, more)))
    }
}

/// Returns the entry before which the source cluster may have pruned log that `source` needs; the archive once had the
/// log up to there. Call this after listing the log: a prune first withdraws the older bases, then removes the log
/// before the oldest remaining one, in any order.
async fn pruned_before(archive: &Archive, source: &ShardSource) -> Result<u64, ArchiveError> {
    let bases = read_to_restore(|| archive.bases(source.group)).await?;
    if source.base.as_ref().is_some_and(|id| bases.contains(id)) {
        return Ok(0);
    }
    let (mut oldest, mut before): (Option<&String>, u64) = (None, 0);
    for id in &bases {
        // Of several bases at one index, a backup may need any.
        if oldest.is_some_and(|oldest| Base::index_in(oldest) != Base::index_in(id)) {
            break;
        }
        let Some(base) = unless_lost(read_to_restore(|| archive.base(source.group, id)).await)? else { continue };
        oldest = Some(id);
        before = before.max(base.gap.map_or(base.log_from, |gap| gap.from));
    }
    Ok(before)
}

/// Returns the part that starts before the log of `base` but still contains the entry after it. That happens if the
/// base arrived after the next leader had inspected the archive, and that leader still had the log.
async fn part_across(archive: &Archive, base: &Base) -> Result<Option<u64>, ArchiveError> {
    let firsts = read_to_restore(|| archive.log_from(base.group, base.gap.map_or(0, |gap| gap.from))).await?;
    let Some(first) = firsts.into_iter().rfind(|first| *first < base.log_from) else { return Ok(None) };
    // The part may be lost, and be the reason why the base was made.
    let part = unless_lost(read_to_restore(|| archive.log_part(base.group, first)).await)?;
    Ok(part.is_some_and(|part| part.next() > base.index.saturating_add(1)).then_some(first))
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{Gap, Key};
    use tempfile::TempDir;

    use super::*;
    use crate::archiving::fixture::{archive_in, base_at};

    /// What a backup says of itself may be damaged, or somebody else's.
    #[tokio::test]
    async fn what_is_missing_of_a_log_up_to_the_highest_index_is_told_behind_what_is_there() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let entries = vec![Entry { term: 1, time: 1, command: None }; 3];
        archive.put_log(LogPart { group: 7, first: 0, term_before: 0, entries }).await.unwrap();
        let source = ShardSource { group: 7, base: None, upto: Upto::Index(u64::MAX), digest: None };
        let replay = Replay::open(&archive, &source).await.unwrap();
        let parts: Vec<_> = replay.parts(replay.first()).collect().await;
        let [Ok(part), Err(ReplayError::Hole { from: 3, .. })] = &parts[..] else { panic!("{parts:?}") };
        assert_eq!(part.entries.len(), 3);
    }

    /// A base does not wait for the log that was not archived when it began.
    #[tokio::test]
    async fn a_later_part_is_found_that_begins_before_the_end_of_the_base() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let base = Base { log_from: 8, ..base_at(9) };
        archive.put_base(&base).await.unwrap();
        let source = ShardSource { group: 7, base: Some(base.id), upto: Upto::Latest, digest: None };
        let replay = Replay::open(&archive, &source).await.unwrap();
        let entries = vec![Entry { term: 1, time: 1, command: None }; 4];
        archive.put_log(LogPart { group: 7, first: 8, term_before: 1, entries }).await.unwrap();
        assert_eq!(replay.with_later_parts().await.unwrap().last().await.unwrap(), Some(11));
    }

    /// A folder is read in no order: of the parts that are written meanwhile, its list has any.
    #[tokio::test]
    async fn parts_are_no_hole_that_a_list_has_passed_over_as_they_were_written_meanwhile() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let entry = Entry { term: 1, time: 1, command: None };
        let part = |first| LogPart { group: 7, first, term_before: 1, entries: vec![entry.clone(); 2] };
        for first in [0, 6, 10] {
            archive.put_log(part(first)).await.unwrap();
        }
        let source = ShardSource { group: 7, base: None, upto: Upto::Latest, digest: None };
        let replay = Replay::open(&archive, &source).await.unwrap();
        for first in [2, 4, 8, 12] {
            archive.put_log(part(first)).await.unwrap();
        }
        let firsts: Vec<u64> = replay.parts(0).map(|part| part.unwrap().first).collect().await;
        assert_eq!(firsts, [0, 2, 4, 6, 8, 10]);
    }

    /// The other cluster has pruned it, before the shard's turn or between two attempts.
    #[tokio::test]
    async fn a_log_that_is_gone_is_not_taken_for_an_empty_one() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let entries = vec![Entry { term: 1, time: 1, command: None }; 3];
        archive.put_log(LogPart { group: 7, first: 0, term_before: 0, entries }).await.unwrap();
        archive.remove_log(7, 0).await.unwrap();
        for (upto, next) in [(Upto::Latest, 0), (Upto::Time(5), 0), (Upto::Time(5), 2)] {
            let source = ShardSource { group: 7, base: None, upto, digest: None };
            let replay = Replay::open(&archive, &source).await.unwrap();
            let parts: Vec<_> = replay.parts(next).collect().await;
            assert!(matches!(&parts[..], [Err(ReplayError::Hole { from, .. })] if *from == next), "{parts:?}");
        }
    }

    /// The other cluster removes several parts at a time, and has archived nothing behind the base that stays.
    #[tokio::test]
    async fn a_log_whose_last_parts_are_pruned_already_is_not_taken_for_all_of_it() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        for first in [0, 3, 6] {
            let entries = vec![Entry { term: 1, time: 1, command: None }; 3];
            archive.put_log(LogPart { group: 7, first, term_before: 1, entries }).await.unwrap();
        }
        archive.put_base(&base_at(8)).await.unwrap();
        for is_pruned in [false, true] {
            if is_pruned {
                archive.remove_log(7, 6).await.unwrap();
            }
            // From the beginning, and by an attempt that goes on with an earlier one.
            for (upto, next) in [(Upto::Latest, 0), (Upto::Time(5), 0), (Upto::Latest, 4), (Upto::Latest, 6)] {
                let source = ShardSource { group: 7, base: None, upto, digest: None };
                let replay = Replay::open(&archive, &source).await.unwrap();
                let parts: Vec<_> = replay.parts(next).collect().await;
                match parts.last() {
                    Some(Ok(part)) if !is_pruned => assert_eq!(part.next(), 9),
                    Some(Err(ReplayError::Hole { from: 6, before: 9, .. })) if is_pruned => {}
                    _ => panic!("{parts:?}"),
                }
            }
        }
    }

    /// A leader that had lost its place wrote the first one late, over a base behind which another one had gone on.
    #[tokio::test]
    async fn no_entry_comes_twice_where_a_part_lies_inside_an_earlier_one() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        for (first, next) in [(0, 10), (5, 8), (8, 12)] {
            let entries = (first..next).map(|time| Entry { term: 1, time, command: None }).collect();
            archive.put_log(LogPart { group: 7, first, term_before: 1, entries }).await.unwrap();
        }
        let source = ShardSource { group: 7, base: None, upto: Upto::Latest, digest: None };
        let replay = Replay::open(&archive, &source).await.unwrap();
        let parts: Vec<_> = replay.parts(0).map(Result::unwrap).map(|part| (part.first, part.next())).collect().await;
        assert_eq!(parts, [(0, 10), (10, 12)]);
    }

    /// Leaders that had lost their places wrote the first two late.
    #[tokio::test]
    async fn who_goes_on_at_any_entry_gets_all_the_rest_where_parts_overlap() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        for (first, next, end) in [(0, 10, 10), (5, 20, 20), (7, 10, 20), (10, 12, 20), (20, 22, 22)] {
            let entries = (first..next).map(|time| Entry { term: 1, time, command: None }).collect();
            archive.put_log(LogPart { group: 7, first, term_before: 1, entries }).await.unwrap();
            for upto in [Upto::Latest, Upto::Index(end - 1)] {
                let source = ShardSource { group: 7, base: None, upto, digest: None };
                let replay = Replay::open(&archive, &source).await.unwrap();
                for from in 0..=end {
                    let parts: Vec<LogPart> = replay.parts(from).map(Result::unwrap).collect().await;
                    let times: Vec<u64> = parts.iter().flat_map(|part| &part.entries).map(|entry| entry.time).collect();
                    assert_eq!(times, (from..end).collect::<Vec<u64>>(), "{upto:?}");
                }
            }
        }
    }

    /// Else each attempt at a log with a hole would read all of it again.
    #[tokio::test]
    async fn no_part_is_read_again_that_begins_too_early_to_have_the_next_entry() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let key = Key::new(b"a key of more than 16 bytes").unwrap();
        let unreadable = Archive::new(archive.destination().clone(), archive.cluster(), Some(key));
        for (first, to, bytes) in [(0, &unreadable, 1), (1, &archive, PART_BYTES + 1), (2, &archive, 1)] {
            let entries = vec![Entry { term: 1, time: 1, command: Some(Bytes::from(vec![0_u8; bytes])) }];
            to.put_log(LogPart { group: 7, first, term_before: 1, entries }).await.unwrap();
        }
        let source = ShardSource { group: 7, base: None, upto: Upto::Index(9), digest: None };
        let replay = Replay::open(&archive, &source).await.unwrap();
        let parts: Vec<_> = replay.parts(2).collect().await;
        assert!(matches!(&parts[..], [Ok(_), Err(ReplayError::Hole { from: 3, .. })]), "{parts:?}");
    }

    /// A leader that lacked the log wrote it late; the next one had the log, and had gone on with that.
    #[tokio::test]
    async fn the_log_behind_a_base_is_found_in_a_part_that_begins_before_it() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let base = Base { gap: Some(Gap { from: 3, complete_until: 2 }), ..base_at(6) };
        archive.put_base(&base).await.unwrap();
        let source = ShardSource { group: 7, base: Some(base.id), upto: Upto::Latest, digest: None };
        for (first, next, wanted) in [(0, 3, vec![]), (3, 10, vec![(7, 10)]), (10, 12, vec![(7, 10), (10, 12)])] {
            let entries = (first..next).map(|time| Entry { term: 1, time, command: None }).collect();
            archive.put_log(LogPart { group: 7, first, term_before: 1, entries }).await.unwrap();
            let replay = Replay::open(&archive, &source).await.unwrap();
            let parts = replay.parts(replay.first()).map(Result::unwrap);
            let parts: Vec<_> = parts.map(|part| (part.first, part.next())).collect().await;
            assert_eq!(parts, wanted);
        }
    }
}
