//! The log of a shard, read back from an archive: in order, without a hole, up to the end that is wanted.

use ferrymq_archive::{Archive, ArchiveError, Base, Entry, LogPart};
use futures::{Stream, StreamExt as _, stream};

use super::{read_to_restore, reading::unless_lost};
use crate::catalogue::{ShardSource, Upto};

/// Parts that are read ahead.
const AHEAD: usize = 4;

/// The log cannot be read to its end.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    /// Something in the archive cannot be read.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// Something is not there.
    #[error("entries {from} to {} of the log of shard {group} are not in the archive: object {name} is missing", before - 1)]
    Hole {
        /// The shard.
        group: u32,
        /// The first that is missing.
        from: u64,
        /// The first after that.
        before: u64,
        /// What it would be in.
        name: String,
    },
}

/// What an archive has of a shard.
pub(crate) struct Replay {
    archive: Archive,
    group: u32,
    upto: Upto,
    /// What it begins with.
    pub(crate) base: Option<Base>,
    /// The parts of the log, by their first entries.
    firsts: Vec<u64>,
    /// Parts before this entry may have been pruned while they were listed.
    pruned_before: u64,
}

impl Replay {
    /// Looks what there is.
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
            // Where it ends is known.
            Upto::Index(_) => 0,
            Upto::Time(_) | Upto::Latest => pruned_before(archive, source).await?,
        };
        Ok(Self { archive: archive.clone(), group, upto: source.upto, base, firsts, pruned_before })
    }

    /// The first entry behind the base.
    pub(crate) fn first(&self) -> u64 {
        self.base.as_ref().map_or(0, |base| base.index.saturating_add(1))
    }

    /// The parts of the log that were listed, by their first entries.
    pub(super) fn firsts(&self) -> &[u64] {
        &self.firsts
    }

    /// With the parts that were archived since it was opened.
    pub(super) async fn with_later_parts(mut self) -> Result<Self, ArchiveError> {
        let log_from = self.base.as_ref().map_or(0, |base| base.log_from);
        let from = self.firsts.last().map_or(log_from, |first| first.saturating_add(1));
        let later = read_to_restore(|| self.archive.log_from(self.group, from)).await?;
        self.firsts.extend(later);
        Ok(self)
    }

    /// The index of the last entry in what was listed, or in the base. None where it is known that there were more.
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

    /// The entries from `next` on, part by part, up to the end that is wanted. Nothing comes after an error.
    pub(crate) fn parts(&self, next: u64) -> impl Stream<Item = Result<LogPart, ReplayError>> + Send + '_ {
        self.parts_behind(self.parts_before(next), next)
    }

    /// How many of the parts that were listed are not read for the entries from `next` on.
    pub(crate) fn parts_before(&self, next: u64) -> usize {
        self.firsts.partition_point(|first| *first <= next).saturating_sub(1)
    }

    /// The entries from `next` on, of the parts behind so many. Who has stopped reading goes on with this, and counts those that
    /// came: where parts overlap, the last one that begins before an entry need not be the one that goes furthest.
    pub(crate) fn parts_behind(
        &self,
        skipped: usize,
        next: u64,
    ) -> impl Stream<Item = Result<LogPart, ReplayError>> + Send + '_ {
        let firsts = self.firsts.iter().skip(skipped).copied();
        let read =
            move |first| async move { (first, read_to_restore(|| self.archive.log_part(self.group, first)).await) };
        let read = stream::iter(firsts).map(read).buffered(AHEAD).map(Some);
        // The end of the list is looked at as well: it may be too early.
        let read = read.chain(stream::iter([None]));
        read.scan(Some(next), |next, part| {
            let at = *next;
            // All of it came with an earlier one, or with the base.
            if matches!((at, &part), (Some(at), Some((_, Ok(inside)))) if inside.next() < at) {
                return std::future::ready(Some(None));
            }
            let part = at.and_then(|at| self.wanted_of(at, part));
            *next = part
                .as_ref()
                .and_then(|part| part.as_ref().ok())
                .filter(|(_, more)| *more)
                .map(|(part, _)| part.next());
            std::future::ready(at.map(|_| part.map(|part| part.map(|(part, _)| part))))
        })
        .filter_map(std::future::ready)
    }

    /// What is wanted of a part, and whether more may be; nothing where the end was before it.
    fn wanted_of(
        &self,
        next: u64,
        read: Option<(u64, Result<LogPart, ArchiveError>)>,
    ) -> Option<Result<(LogPart, bool), ReplayError>> {
        let hole = |before| {
            let name = self.archive.name_of_log(self.group, next);
            ReplayError::Hole { group: self.group, from: next, before, name }
        };
        if matches!(self.upto, Upto::Index(upto) if next > upto) {
            return None;
        }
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

/// The entry before which the other cluster may have pruned log that a source needs; the archive had the log up to there. To be
/// asked after the log was listed: who prunes withdraws the older bases first, and then removes the log before the oldest one that
/// stays, in any order.
async fn pruned_before(archive: &Archive, source: &ShardSource) -> Result<u64, ArchiveError> {
    let bases = read_to_restore(|| archive.bases(source.group)).await?;
    if source.base.as_ref().is_some_and(|id| bases.contains(id)) {
        return Ok(0);
    }
    let (mut oldest, mut before): (Option<&String>, u64) = (None, 0);
    for id in &bases {
        // Of several at one index any may be the one that a backup needs.
        if oldest.is_some_and(|oldest| Base::index_in(oldest) != Base::index_in(id)) {
            break;
        }
        let Some(base) = unless_lost(read_to_restore(|| archive.base(source.group, id)).await)? else { continue };
        oldest = Some(id);
        before = before.max(base.gap.map_or(base.log_from, |gap| gap.from));
    }
    Ok(before)
}

/// The part that begins before a base's log, and has the entry behind that base all the same: the base came into the archive
/// when the next leader had looked there, and that one had the log still.
async fn part_across(archive: &Archive, base: &Base) -> Result<Option<u64>, ArchiveError> {
    let firsts = read_to_restore(|| archive.log_from(base.group, base.gap.map_or(0, |gap| gap.from))).await?;
    let Some(first) = firsts.into_iter().rfind(|first| *first < base.log_from) else { return Ok(None) };
    // It may be a lost one that the base was made for.
    let part = unless_lost(read_to_restore(|| archive.log_part(base.group, first)).await)?;
    Ok(part.is_some_and(|part| part.next() > base.index.saturating_add(1)).then_some(first))
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::Gap;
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

    /// A leader that had lost its place wrote the first and the third late.
    #[tokio::test]
    async fn who_stops_reading_goes_on_with_the_same_part_where_parts_overlap() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        for (first, next) in [(0, 10), (5, 20), (10, 12), (20, 22)] {
            let entries = (first..next).map(|time| Entry { term: 1, time, command: None }).collect();
            archive.put_log(LogPart { group: 7, first, term_before: 1, entries }).await.unwrap();
        }
        let source = ShardSource { group: 7, base: None, upto: Upto::Latest, digest: None };
        let replay = Replay::open(&archive, &source).await.unwrap();
        for (came, next, wanted) in [(1, 10, vec![(10, 20), (20, 22)]), (2, 20, vec![(20, 22)])] {
            let parts = replay.parts_behind(came, next).map(Result::unwrap);
            let parts: Vec<_> = parts.map(|part| (part.first, part.next())).collect().await;
            assert_eq!(parts, wanted);
        }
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
