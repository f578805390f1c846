//! Chooses the base from which a shard is restored, and where its log ends.

use ferrymq_archive::{Archive, ArchiveError, Base, Entry, Gap};
use ferrymq_catalogue::{ShardSource, Upto};

use crate::archiving::{SourceError, read_to_restore, reading::unless_lost};

/// Returns the source from which to restore a shard, or `None` if the archive has nothing of it.
pub(super) async fn source(archive: &Archive, group: u32, upto: Upto) -> Result<Option<ShardSource>, SourceError> {
    let firsts = read_to_restore(|| archive.log_from(group, 0)).await?;
    let is_later = |entry: &Entry| matches!(upto, Upto::Time(time) if entry.command.is_some() && entry.time >= time);
    // Where the log ends, and whether a replay gets there.
    let (log_ends, runs_out) = match firsts.last() {
        Some(first) => match read_to_restore(|| archive.log_part(group, *first)).await {
            // The replay reports the lost part, and omits it in a partial restore.
            Err(error) if error.is_lost() => (*first, false),
            part => part.map(|part| (part.next(), !part.entries.iter().any(is_later)))?,
        },
        None => (0, true),
    };
    let bases = read_to_restore(|| archive.bases(group)).await?;
    // The log after a base ends at `log_ends`, or at the first gap after that base.
    let (mut gap, mut ends) = (None, log_ends);
    // Whether a real base has been read, not only stand-ins; and whether no base closes `gap`.
    let (mut has_base, mut is_open) = (false, false);
    // The last base that is lost, and its index.
    let mut lost: Option<(&String, u64)> = None;
    // If only the lost base has the entries from `next` on, the restore reports it, and omits it if partial.
    let missed = |lost: Option<(&String, u64)>, next: u64| {
        let (id, _) = lost.filter(|(_, index)| runs_out && *index >= next)?;
        Some(id.clone())
    };
    // In case no base is usable: the last lost base that might be, and the last base that only lacks its log.
    let (mut might_serve, mut unfinished): (Option<&String>, Option<&String>) = (None, None);
    for id in bases.iter().rev() {
        let base = match read_to_restore(|| archive.base(group, id)).await {
            // The previous base works too, if the log reaches far enough.
            Err(error) if error.is_lost() => {
                lost = lost.or_else(|| Some((id, Base::index_in(id).parse().ok()?)));
                might_serve = might_serve.or(Some(id));
                continue;
            }
            base => base?,
        };
        if base.is_stand_in() {
            // The data after its gap can be restored with the lost base, so it is omitted only on request.
            let lacks_its_base = upto == Upto::Latest && lost.is_some() && !has_base;
            // Or the stand-in arrived late, and the next leader still had the log.
            if lacks_its_base || has_entry(archive, group, &firsts, base.index).await? {
                continue;
            }
        } else {
            has_base = true;
        }
        if !serves(&base, upto) {
            // The bases after this one are even later.
            might_serve = None;
        } else if base.is_whole(ends) {
            let missed = missed(lost.filter(|_| gap.is_none()), log_ends.max(base.index.saturating_add(1)));
            let source = ShardSource { group, base: missed.or_else(|| Some(id.clone())), upto, digest: None };
            return with_end(archive, &firsts, log_ends, (gap, is_open), source).await.map(Some);
        } else if !base.is_stand_in() {
            unfinished = unfinished.or(Some(id));
        }
        if let Some(told) = base.gap {
            (gap, ends, is_open) = (Some(told), told.from, !has_base);
        }
    }
    match (firsts.first(), might_serve, upto) {
        (Some(0), ..) => {
            let base = missed(lost.filter(|_| gap.is_none()), log_ends);
            let source = ShardSource { group, base, upto, digest: None };
            with_end(archive, &firsts, log_ends, (gap, is_open), source).await.map(Some)
        }
        (None, ..) if bases.is_empty() => Ok(None),
        // Do not use it as a source: once it is put back, it may turn out to be later than the target.
        (_, Some(id), _) => {
            Err(SourceError::LostBase { group, name: archive.name_of_base(group, id), instead: unfinished.cloned() })
        }
        // The shard was empty then, or its data is no longer kept. A restore to a time must not return less than there
        // was.
        (_, None, Upto::Time(_)) => Err(SourceError::NoBase { group, reason: "it begins after that time".to_owned() }),
        _ => Err(match unfinished {
            Some(base) => SourceError::Unfinished { group, base: base.clone() },
            None => SourceError::NoBase { group, reason: "its log does not go on behind any".to_owned() },
        }),
    }
}

/// Whether entry `index` can be read from the log parts that start at `firsts`.
async fn has_entry(archive: &Archive, group: u32, firsts: &[u64], index: u64) -> Result<bool, ArchiveError> {
    let Some(first) = firsts.iter().copied().rfind(|first| *first <= index) else { return Ok(false) };
    let part = unless_lost(read_to_restore(|| archive.log_part(group, first)).await)?;
    Ok(part.is_some_and(|part| part.next() > index))
}

/// Returns `found`. With `allow_partial`, falls back to a base that lacks its log, to what remains without a lost base,
/// or to the data before a gap that no base closes, and adds the reason to `missing`.
pub(super) fn or_unfinished(
    found: Result<Option<ShardSource>, SourceError>,
    upto: Upto,
    allow_partial: bool,
    missing: &mut Vec<String>,
) -> Result<Option<ShardSource>, SourceError> {
    match &found {
        Err(error @ SourceError::Unfinished { group, base }) if allow_partial => {
            missing.push(error.to_string());
            Ok(Some(ShardSource { group: *group, base: Some(base.clone()), upto, digest: None }))
        }
        Err(error @ SourceError::LostBase { group, instead, .. }) if allow_partial => {
            missing.push(error.to_string());
            Ok(Some(ShardSource { group: *group, base: instead.clone(), upto, digest: None }))
        }
        Err(error @ SourceError::OpenGap { group, base, last }) if allow_partial => {
            missing.push(error.to_string());
            Ok(Some(ShardSource { group: *group, base: base.clone(), upto: Upto::Index(*last), digest: None }))
        }
        _ => found,
    }
}

/// Ends `source` before the first gap after its base: one that a later base records, or else one that only has a note.
async fn with_end(
    archive: &Archive,
    firsts: &[u64],
    log_ends: u64,
    (gap, is_open): (Option<Gap>, bool),
    source: ShardSource,
) -> Result<ShardSource, SourceError> {
    let group = source.group;
    let index = source.base.as_deref().and_then(|id| Base::index_in(id).parse::<u64>().ok());
    let behind_base = index.map_or(0, |index| index.saturating_add(1));
    if let Some(gap) = gap {
        // A backup's base may lie inside the gap, even if the gap starts at the beginning of the log.
        let gap = Gap { from: gap.from.max(behind_base), ..gap };
        let upto = before_gap(archive, group, firsts, gap, source.upto).await;
        if is_open && matches!(upto, Err(SourceError::Gap { .. })) {
            return Err(SourceError::OpenGap { group, base: source.base, last: gap.from.saturating_sub(1) });
        }
        return Ok(ShardSource { upto: upto?, ..source });
    }
    let next = log_ends.max(behind_base);
    // The last part is lost, which the replay reports.
    if firsts.last().is_some_and(|first| *first >= next) {
        return Ok(source);
    }
    let Some(note) = read_to_restore(|| archive.open_gap(group, next)).await? else { return Ok(source) };
    let last = next.saturating_sub(1);
    if let Upto::Time(time) = source.upto {
        // Check regardless of the note: the log may have continued since, and the note's writer may not have known
        // which time the log reaches.
        if reaches(archive, group, firsts, next, time).await? {
            return Ok(source);
        }
        if time > note.gap.complete_until {
            return Err(SourceError::OpenGap { group, base: source.base, last });
        }
        // The log ends before the gap starts, as in a lagging copy. The note says nothing about that end, but a backup
        // may. No index up to the gap is a valid end, because the entries still to arrive may be later than the target.
        if next < note.gap.from {
            return Ok(source);
        }
    }
    Ok(ShardSource { upto: Upto::Index(last), ..source })
}

/// Returns where to end a log that is followed by `gap`. A target time must be known to precede the gap. Otherwise the
/// state at that time is unknown.
async fn before_gap(archive: &Archive, group: u32, firsts: &[u64], gap: Gap, upto: Upto) -> Result<Upto, SourceError> {
    // This applies if nothing came between the last wanted entry and the gap, or if the target is not a time.
    let all_before = gap.from.checked_sub(1).map_or(upto, Upto::Index);
    let Upto::Time(time) = upto else { return Ok(all_before) };
    // Check regardless of the base: a leader that started with the gap may not have known which time the log reaches.
    if reaches(archive, group, firsts, gap.from, time).await? {
        return Ok(upto);
    }
    if time > gap.complete_until {
        return Err(SourceError::Gap { group });
    }
    Ok(all_before)
}

/// Whether the parts that start before entry `before` contain a command at or after `time`.
pub(super) async fn reaches(
    archive: &Archive,
    group: u32,
    firsts: &[u64],
    before: u64,
    time: u64,
) -> Result<bool, ArchiveError> {
    // Only commands have a time, and a part may have none, as after an election in an idle shard.
    for first in firsts.iter().rev().filter(|first| **first < before) {
        // No replay gets past a lost part, and one that needs it reports it.
        let Some(part) = unless_lost(read_to_restore(|| archive.log_part(group, *first)).await)? else { continue };
        let commands = part.entries.iter().filter(|entry| entry.command.is_some());
        if let Some(latest) = commands.map(|entry| entry.time).max() {
            return Ok(latest >= time);
        }
    }
    Ok(false)
}

/// Returns the previous base, to use with more log if the base of `source` is lost. Returns `None` if there is only the
/// log.
pub(crate) async fn base_before(archive: &Archive, source: &ShardSource) -> Result<Option<String>, ArchiveError> {
    let mut earlier = read_to_restore(|| archive.bases(source.group)).await?;
    earlier.retain(|id| source.base.as_ref().is_some_and(|lost| id < lost));
    let mut not_whole = None;
    while let Some(id) = earlier.pop() {
        match read_to_restore(|| archive.base(source.group, &id)).await {
            Ok(base) if !base.is_stand_in() && serves(&base, source.upto) => {
                if has_its_log(archive, &base).await? {
                    return Ok(Some(id));
                }
                not_whole = not_whole.or(Some(id));
            }
            Err(error) if !error.is_lost() => return Err(error),
            _ => {}
        }
    }
    // An incomplete base is better than nothing.
    let is_all =
        not_whole.is_some() && read_to_restore(|| archive.log_from(source.group, 0)).await?.first() != Some(&0);
    Ok(not_whole.filter(|_| is_all))
}

/// Whether the log after `base` reaches far enough to complete it. Reads the log, because the base that records a gap
/// may be lost.
async fn has_its_log(archive: &Archive, base: &Base) -> Result<bool, ArchiveError> {
    let mut ends = base.index.saturating_add(1);
    for first in read_to_restore(|| archive.log_from(base.group, base.log_from)).await? {
        if base.is_whole(ends) || first > ends {
            break;
        }
        if let Some(part) = unless_lost(read_to_restore(|| archive.log_part(base.group, first)).await)? {
            ends = ends.max(part.next());
        }
    }
    Ok(base.is_whole(ends))
}

fn serves(base: &Base, upto: Upto) -> bool {
    match upto {
        Upto::Index(upto) => base.complete_from <= upto,
        Upto::Time(time) => base.complete_at < time,
        Upto::Latest => true,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ferrymq_archive::{GapNote, LogPart};
    use futures::StreamExt as _;
    use tempfile::TempDir;

    use super::*;
    use crate::archiving::{
        Replay,
        fixture::{archive_in, base_at, commands_at},
        source::left_out,
    };

    #[tokio::test]
    async fn no_time_in_a_gap_is_restored_also_where_nothing_came_behind_it() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let entry = |time| Entry { term: 1, time, command: Some(Bytes::from_static(b"publish")) };
        let part = LogPart { group: 7, first: 0, term_before: 0, entries: [10, 20].map(entry).into() };
        archive.put_log(part).await.unwrap();
        let base = Base { complete_at: 100, gap: Some(Gap { from: 2, complete_until: 50 }), ..base_at(9) };
        archive.put_base(&base).await.unwrap();
        let of = async |time| source(&archive, 7, Upto::Time(time)).await;
        assert_eq!(of(15).await.unwrap().unwrap().base, None);
        assert_eq!(of(20).await.unwrap().unwrap().base, None);
        // Nothing came between the last entry and then; what is behind the gap is not missed.
        let behind = LogPart { group: 7, first: 10, term_before: 1, entries: [entry(110)].into() };
        archive.put_log(behind).await.unwrap();
        for (time, entries) in [(15, 1), (20, 1), (21, 2), (50, 2)] {
            let replay = Replay::open(&archive, &of(time).await.unwrap().unwrap()).await.unwrap();
            let parts: Vec<LogPart> = replay.parts(replay.first()).map(Result::unwrap).collect().await;
            assert_eq!(parts.iter().map(|part| part.entries.len()).sum::<usize>(), entries, "before {time}");
        }
        for within in [51, 100] {
            let error = of(within).await.unwrap_err();
            assert!(error.to_string().contains("has a gap at that time"), "{error}");
        }
        assert_eq!(of(101).await.unwrap().unwrap().base, Some(base.id));
        assert!(source(&archive, 7, Upto::Latest).await.unwrap().unwrap().base.is_some());

        // Also the last moment is before a gap, until the log behind it has what was given free while its base was made.
        let gap = Some(Gap { from: 11, complete_until: 120 });
        let young = Base { id: Base::id(29, 1), index: 29, complete_from: 35, log_from: 30, gap, ..base };
        archive.put_base(&young).await.unwrap();
        let behind = LogPart { group: 7, first: 30, term_before: 1, entries: [entry(130)].into() };
        archive.put_log(behind).await.unwrap();
        let latest = source(&archive, 7, Upto::Latest).await.unwrap().unwrap();
        assert!(left_out(&latest, Upto::Latest).is_some_and(|said| said.contains("shard 7 has a gap behind entry 10")));
        let replay = Replay::open(&archive, &latest).await.unwrap();
        let parts: Vec<LogPart> = replay.parts(replay.first()).map(Result::unwrap).collect().await;
        assert_eq!(parts.iter().map(|part| (part.first, part.entries.len())).collect::<Vec<_>>(), [(10, 1)]);
    }

    /// The log of shard 7 has commands at 10 and 20, and the gap behind them is noted.
    async fn with_note(directory: &TempDir, complete_until: u64) -> Archive {
        let archive = archive_in(directory);
        archive.put_log(commands_at(&[10, 20])).await.unwrap();
        archive.note_gap(7, &GapNote { gap: Gap { from: 2, complete_until }, committed: 4 }).await.unwrap();
        archive
    }

    async fn end_of(archive: &Archive, upto: Upto) -> Upto {
        source(archive, 7, upto).await.unwrap().unwrap().upto
    }

    /// Its leader was new, and the last part of the log had no command.
    #[tokio::test]
    async fn a_time_that_the_log_reaches_is_restored_though_the_base_does_not_say_when_its_gap_began() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        archive.put_log(commands_at(&[10, 20])).await.unwrap();
        let entries = vec![Entry { term: 1, time: 0, command: None }];
        archive.put_log(LogPart { group: 7, first: 2, term_before: 1, entries }).await.unwrap();
        let gap = Some(Gap { from: 3, complete_until: 0 });
        archive.put_base(&Base { complete_at: 100, gap, ..base_at(9) }).await.unwrap();
        archive.put_log(LogPart { first: 10, ..commands_at(&[110]) }).await.unwrap();
        for time in [15, 20] {
            assert_eq!(end_of(&archive, Upto::Time(time)).await, Upto::Time(time));
        }
        let within = source(&archive, 7, Upto::Time(21)).await;
        assert!(matches!(within, Err(SourceError::Gap { group: 7 })), "{within:?}");
    }

    #[tokio::test]
    async fn a_base_in_a_gap_from_the_first_entry_on_is_not_taken_for_the_last_moment() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        archive.put_base(&Base { log_from: 0, ..base_at(4) }).await.unwrap();
        // The log that makes it whole is not there.
        let gap = Some(Gap { from: 0, complete_until: 0 });
        archive.put_base(&Base { complete_from: 12, gap, ..base_at(9) }).await.unwrap();
        assert_eq!(end_of(&archive, Upto::Latest).await, Upto::Index(4));
    }

    #[tokio::test]
    async fn no_restore_passes_silently_into_a_gap_whose_base_is_not_finished() {
        let directory = TempDir::new().unwrap();
        let archive = with_note(&directory, 50).await;
        let latest = source(&archive, 7, Upto::Latest).await.unwrap().unwrap();
        assert!(left_out(&latest, Upto::Latest).is_some_and(|said| said.contains("shard 7 has a gap behind entry 1")));
        assert_eq!(end_of(&archive, Upto::Time(20)).await, Upto::Time(20));
        assert_eq!(end_of(&archive, Upto::Time(50)).await, Upto::Index(1));
        let mut missing = Vec::new();
        let error =
            or_unfinished(source(&archive, 7, Upto::Time(51)).await, Upto::Time(51), false, &mut missing).unwrap_err();
        assert!(error.to_string().contains("has a gap at that time"), "{error}");
        let partial =
            or_unfinished(source(&archive, 7, Upto::Time(51)).await, Upto::Time(51), true, &mut missing).unwrap();
        assert_eq!(partial, Some(latest));
        assert_eq!(missing, [error.to_string()]);

        // The answer to this write was lost as the archive went away.
        archive.put_log(LogPart { first: 2, ..commands_at(&[60]) }).await.unwrap();
        assert_eq!(end_of(&archive, Upto::Latest).await, Upto::Index(2));
        assert_eq!(end_of(&archive, Upto::Time(60)).await, Upto::Time(60));
        assert!(source(&archive, 7, Upto::Time(61)).await.is_err());
    }

    #[tokio::test]
    async fn the_note_of_a_gap_is_in_the_way_of_nothing_that_the_archive_has() {
        for case in ["a later leader had the log", "the base is finished", "it is damaged"] {
            let directory = TempDir::new().unwrap();
            let archive = with_note(&directory, 0).await;
            assert_eq!(end_of(&archive, Upto::Time(20)).await, Upto::Time(20), "the log goes so far");
            match case {
                "a later leader had the log" => {
                    archive.put_log(LogPart { first: 2, ..commands_at(&[30, 40, 50]) }).await.unwrap();
                }
                "the base is finished" => {
                    let gap = Some(Gap { from: 2, complete_until: 0 });
                    archive.put_base(&Base { gap, ..base_at(4) }).await.unwrap();
                }
                _ => std::fs::write(directory.path().join(archive.name_of_gap(7, 2)), "damaged").unwrap(),
            }
            for upto in [Upto::Latest, Upto::Time(100)] {
                assert_eq!(end_of(&archive, upto).await, upto, "{case}");
            }
        }
    }

    /// Entries 2 to 9 of shard 7 are not archived, and a command at 110 is.
    async fn with_stand_in(archive: &Archive) {
        archive.put_base(&Base::stand_in(7, (1, 9), Gap { from: 2, complete_until: 50 }, 100)).await.unwrap();
        archive.put_log(LogPart { first: 10, ..commands_at(&[110]) }).await.unwrap();
    }

    #[tokio::test]
    async fn the_log_behind_a_stand_in_is_restored_only_with_a_base() {
        let directory = TempDir::new().unwrap();
        let archive = with_note(&directory, 50).await;
        with_stand_in(&archive).await;
        let latest = source(&archive, 7, Upto::Latest).await.unwrap().unwrap();
        assert_eq!((latest.base, latest.upto), (None, Upto::Index(1)));
        for upto in [Upto::Time(51), Upto::Time(200)] {
            let found = source(&archive, 7, upto).await;
            assert!(matches!(found, Err(SourceError::OpenGap { last: 1, .. })), "{found:?}");
        }

        let base = Base { complete_from: 10, complete_at: 120, ..base_at(9) };
        archive.put_base(&base).await.unwrap();
        for upto in [Upto::Latest, Upto::Time(200)] {
            let found = source(&archive, 7, upto).await.unwrap().unwrap();
            assert_eq!((found.base, found.upto), (Some(base.id.clone()), upto));
        }
        let within = source(&archive, 7, Upto::Time(115)).await;
        assert!(matches!(within, Err(SourceError::Gap { .. })), "{within:?}");
        assert_eq!(end_of(&archive, Upto::Time(50)).await, Upto::Index(1));
    }

    #[tokio::test]
    async fn no_restore_ends_before_a_stand_in_unasked_where_the_base_behind_it_is_damaged() {
        let directory = TempDir::new().unwrap();
        let archive = with_note(&directory, 50).await;
        with_stand_in(&archive).await;
        std::fs::write(directory.path().join(archive.name_of_base(7, &Base::id(9, 1))), "damaged").unwrap();
        let latest = source(&archive, 7, Upto::Latest).await.unwrap().unwrap();
        let replay = Replay::open(&archive, &latest).await.unwrap();
        let parts: Vec<_> = replay.parts(replay.first()).map(|part| part.is_ok()).collect().await;
        assert_eq!(parts, [true, false], "what is missing is named");
    }

    #[tokio::test]
    async fn a_stand_in_is_in_the_way_of_no_log_that_a_later_leader_had() {
        let directory = TempDir::new().unwrap();
        let archive = with_note(&directory, 50).await;
        with_stand_in(&archive).await;
        archive.put_log(LogPart { first: 2, ..commands_at(&[60; 7]) }).await.unwrap();
        assert_eq!(end_of(&archive, Upto::Latest).await, Upto::Index(1), "one entry is missing");
        archive.put_log(LogPart { first: 9, ..commands_at(&[70]) }).await.unwrap();
        assert_eq!(end_of(&archive, Upto::Latest).await, Upto::Latest);
    }

    #[tokio::test]
    async fn no_restore_begins_with_a_stand_in_also_where_no_base_is_whole() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let first = Base { complete_from: 5, ..base_at(1) };
        archive.put_base(&first).await.unwrap();
        with_stand_in(&archive).await;
        let found = source(&archive, 7, Upto::Latest).await;
        assert!(matches!(&found, Err(SourceError::Unfinished { base, .. }) if *base == first.id), "{found:?}");
        let lost = ShardSource { group: 7, base: Some(Base::id(10, 1)), upto: Upto::Latest, digest: None };
        assert_eq!(base_before(&archive, &lost).await.unwrap(), Some(first.id));
    }

    #[tokio::test]
    async fn a_restore_ends_at_its_time_though_the_last_parts_before_a_gap_have_no_command() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let entry = |time| Entry { term: 1, time, command: Some(Bytes::from_static(b"publish")) };
        let part = LogPart { group: 7, first: 0, term_before: 0, entries: [10, 20].map(entry).into() };
        archive.put_log(part).await.unwrap();
        for first in [2, 3] {
            let entries = vec![Entry { term: 1, time: 0, command: None }];
            archive.put_log(LogPart { group: 7, first, term_before: 1, entries }).await.unwrap();
        }
        let gap = Gap { from: 4, complete_until: 50 };
        let end = async |time| before_gap(&archive, 7, &[0, 2, 3], gap, Upto::Time(time)).await.unwrap();
        assert_eq!((end(20).await, end(21).await), (Upto::Time(20), Upto::Index(3)));
        std::fs::write(directory.path().join(archive.name_of_log(7, 2)), "damaged").unwrap();
        assert_eq!((end(20).await, end(21).await), (Upto::Time(20), Upto::Index(3)), "who replays it names it");
    }

    #[tokio::test]
    async fn what_is_damaged_at_the_end_of_an_archive_keeps_nobody_from_the_rest() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        for first in [0, 1] {
            let entries = vec![Entry { term: 1, time: 10, command: Some(Bytes::new()) }];
            archive.put_log(LogPart { group: 7, first, term_before: 0, entries }).await.unwrap();
        }
        for name in [archive.name_of_log(7, 1), archive.name_of_base(7, &Base::id(1, 1))] {
            let file = directory.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, "damaged").unwrap();
        }
        for upto in [Upto::Latest, Upto::Time(20)] {
            let replay = Replay::open(&archive, &source(&archive, 7, upto).await.unwrap().unwrap()).await.unwrap();
            let parts: Vec<_> = replay.parts(replay.first()).map(|part| part.is_ok()).collect().await;
            assert_eq!(parts, [true, false], "the other one is named");
        }
    }

    #[tokio::test]
    async fn a_base_that_lacks_its_log_is_the_last_choice_in_the_place_of_a_lost_one() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        let part = |first| LogPart {
            group: 7,
            first,
            term_before: 1,
            entries: vec![Entry { term: 1, time: 10, command: None }; 5],
        };
        for first in [0, 5, 30] {
            archive.put_log(part(first)).await.unwrap();
        }
        for (index, complete_from) in [(4, 9), (9, 10)] {
            let base = Base { complete_from, complete_at: 10, ..base_at(index) };
            archive.put_base(&base).await.unwrap();
        }
        let lost = ShardSource { group: 7, base: Some(Base::id(29, 1)), upto: Upto::Latest, digest: None };
        assert_eq!(base_before(&archive, &lost).await.unwrap(), Some(Base::id(4, 1)));
        archive.remove_base(7, &Base::id(4, 1)).await.unwrap();
        assert_eq!(base_before(&archive, &lost).await.unwrap(), None, "the log has as much");
        archive.remove_log(7, 0).await.unwrap();
        assert_eq!(base_before(&archive, &lost).await.unwrap(), Some(Base::id(9, 1)), "there is nothing else");
    }
}
