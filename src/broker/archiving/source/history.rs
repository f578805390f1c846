//! Checks whether an archive continues an earlier archive of the same cluster, and which time it reaches.

use ferrymq_archive::{Archive, ArchiveError, Base, LogPart};
use futures::{StreamExt as _, stream};

use crate::archiving::{base::is_passing, read_to_restore, reading::unless_lost};

/// Identifies a shard's history at one entry.
#[derive(Clone, Copy)]
struct Mark {
    index: u64,
    term: u64,
    /// Index and time of the last command up to that entry, if available. Terms repeat after volumes are rolled back,
    /// but times do not.
    last_command: Option<(u64, u64)>,
}

impl Mark {
    fn of_base(base: &Base) -> Self {
        Self { index: base.index, term: base.term, last_command: base.last_command }
    }

    /// Returns `None` if `part` does not contain `index`.
    fn of_part(part: &LogPart, index: u64) -> Option<Self> {
        let entries = part.entries.get(..=usize::try_from(index.checked_sub(part.first)?).ok()?)?;
        let command = entries.iter().enumerate().rfind(|(_, entry)| entry.command.is_some());
        let last_command = command.map(|(at, entry)| (part.first + at as u64, entry.time));
        Some(Self { index, term: entries.last()?.term, last_command })
    }

    /// Whether both marks can belong to one log. `self` must be at or after `earlier`.
    fn may_follow(self, earlier: Self) -> bool {
        let by_term = if self.index == earlier.index { self.term == earlier.term } else { self.term >= earlier.term };
        let commands = self.last_command.zip(earlier.last_command);
        by_term && commands.is_none_or(|(own, other)| own.0 > earlier.index || own == other)
    }
}

/// Whether `later` covers a shard as far as `earlier` does, with no sign of a different history.
pub(super) async fn goes_on(later: &Archive, earlier: &Archive, group: u32) -> Result<bool, ArchiveError> {
    let Some(end) = end_of(earlier, group).await? else { return Ok(true) };
    Ok(at_or_behind(later, group, end.index).await?.is_some_and(|mark| mark.may_follow(end)))
}

/// Returns the time of the last readable command in any shard, or 0 if there is none.
pub(super) async fn last_command_at(archive: &Archive) -> Result<u64, ArchiveError> {
    let groups = unless_lost(read_to_restore(|| archive.groups()).await)?.unwrap_or_default();
    let asked = stream::iter(groups).map(|group| async move { last_command_of(archive, group).await });
    let mut answers = std::pin::pin!(asked.buffer_unordered(4));
    let mut latest = 0;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(time) => latest = latest.max(time),
            Err(error) if is_passing(&error) => return Err(error),
            // An old folder may be in cold storage, and must not block restores from all later ones.
            Err(error) => tracing::warn!(%error, "it is not known until when a shard of an archive goes"),
        }
    }
    Ok(latest)
}

/// As [`last_command_at`], of one shard.
async fn last_command_of(archive: &Archive, group: u32) -> Result<u64, ArchiveError> {
    let base = last_base(archive, group).await?;
    let (of_base, log_from) = base.and_then(|base| Some((base.last_command?.1, base.log_from))).unwrap_or_default();
    // Only commands have a time, and a part may have none, as after an election in an idle shard.
    for first in read_to_restore(|| archive.log_from(group, log_from)).await?.into_iter().rev() {
        if let Some(part) = unless_lost(read_to_restore(|| archive.log_part(group, first)).await)?
            && let Some(entry) = part.entries.iter().rfind(|entry| entry.command.is_some())
        {
            return Ok(entry.time.max(of_base));
        }
    }
    Ok(of_base)
}

/// The last base of a shard that can be read.
async fn last_base(archive: &Archive, group: u32) -> Result<Option<Base>, ArchiveError> {
    for id in read_to_restore(|| archive.bases(group)).await?.into_iter().rev() {
        if let Some(base) = unless_lost(read_to_restore(|| archive.base(group, &id)).await)? {
            return Ok(Some(base));
        }
    }
    Ok(None)
}

/// The last entry of a shard that can be restored, from its log or from a base.
async fn end_of(archive: &Archive, group: u32) -> Result<Option<Mark>, ArchiveError> {
    let base = last_base(archive, group).await?;
    let (of_base, log_from) = base.map_or((None, 0), |base| (Some(Mark::of_base(&base)), base.log_from));
    for first in read_to_restore(|| archive.log_from(group, log_from)).await?.into_iter().rev() {
        if let Some(part) = unless_lost(read_to_restore(|| archive.log_part(group, first)).await)? {
            let of_log = Mark::of_part(&part, part.next().saturating_sub(1));
            return Ok(of_log.into_iter().chain(of_base).max_by_key(|mark| mark.index));
        }
    }
    Ok(of_base)
}

/// Returns the mark of log entry `index` or, if the log lacks it, of the first base whose state includes it.
async fn at_or_behind(archive: &Archive, group: u32, index: u64) -> Result<Option<Mark>, ArchiveError> {
    let first = read_to_restore(|| archive.log_from(group, 0)).await?.into_iter().rfind(|first| *first <= index);
    if let Some(first) = first
        && let Some(part) = unless_lost(read_to_restore(|| archive.log_part(group, first)).await)?
        && let Some(mark) = Mark::of_part(&part, index)
    {
        return Ok(Some(mark));
    }
    let mut bases = read_to_restore(|| archive.bases(group)).await?;
    bases.retain(|id| Base::index_in(id).parse::<u64>().is_ok_and(|at| at >= index));
    for id in bases {
        if let Some(base) = unless_lost(read_to_restore(|| archive.base(group, &id)).await)?
            && !base.is_stand_in()
        {
            return Ok(Some(Mark::of_base(&base)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{Gap, Key};
    use tempfile::TempDir;

    use super::*;
    use crate::archiving::fixture::{archive_in, base_at, commands_at};

    #[tokio::test]
    async fn a_log_goes_on_with_an_earlier_one_where_it_has_the_last_entry_of_that() {
        let directory = TempDir::new().unwrap();
        let earlier = archive_in(&directory);
        earlier.put_log(commands_at(&[10, 20])).await.unwrap();
        // It is in nobody's way.
        std::fs::write(directory.path().join(earlier.name_of_log(7, 2)), "damaged").unwrap();
        for (name, times, does) in [
            ("as-far", vec![10, 20], true),
            ("further", vec![10, 20, 30], true),
            ("shorter", vec![10], false),
            ("another", vec![10, 25, 30], false),
        ] {
            let later = earlier.of(name);
            later.put_log(commands_at(&times)).await.unwrap();
            assert_eq!(goes_on(&later, &earlier, 7).await.unwrap(), does, "{name}");
            assert!(goes_on(&later, &earlier, 8).await.unwrap(), "there was nothing of that shard");
        }
    }

    #[tokio::test]
    async fn the_last_command_is_found_behind_an_election_and_in_a_base() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        archive.put_log(commands_at(&[10, 20])).await.unwrap();
        let entries = vec![ferrymq_archive::Entry { term: 2, time: 0, command: None }];
        archive.put_log(LogPart { group: 7, first: 2, term_before: 1, entries }).await.unwrap();
        archive.put_base(&base_at(2)).await.unwrap();
        assert_eq!(last_command_at(&archive).await.unwrap(), 20);
        archive.put_base(&Base { last_command: Some((8, 90)), ..base_at(9) }).await.unwrap();
        assert_eq!(last_command_at(&archive).await.unwrap(), 90);
    }

    #[tokio::test]
    async fn a_shard_that_may_not_be_read_is_passed_over_for_the_last_command() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        archive.put_log(commands_at(&[10, 20])).await.unwrap();
        let key = Key::new(b"a key of more than 16 bytes").unwrap();
        let with_key = Archive::new(archive.destination().clone(), archive.cluster(), Some(key));
        with_key.put_log(LogPart { group: 8, ..commands_at(&[30]) }).await.unwrap();
        assert_eq!(last_command_at(&archive).await.unwrap(), 20);
    }

    #[tokio::test]
    async fn a_base_goes_on_with_an_earlier_archive_unless_its_index_term_or_last_command_says_otherwise() {
        let directory = TempDir::new().unwrap();
        let (with_log, with_base) = (archive_in(&directory), archive_in(&directory).of("shop/orders/2"));
        with_log.put_log(commands_at(&[10, 20])).await.unwrap();
        with_base.put_base(&Base { last_command: Some((1, 20)), ..base_at(1) }).await.unwrap();
        for (name, base, does) in [
            ("as-far", base_at(1), true),
            ("elected", Base { term: 2, last_command: Some((1, 20)), ..base_at(2) }, true),
            ("further", Base { term: 2, last_command: Some((8, 90)), ..base_at(9) }, true),
            ("shorter", base_at(0), false),
            ("stand-in", Base::stand_in(7, (1, 9), Gap { from: 1, complete_until: 10 }, 90), false),
            ("another-term", Base { term: 2, ..base_at(1) }, false),
            ("lower-term", Base { term: 0, ..base_at(9) }, false),
            ("only-elected", Base { term: 3, last_command: Some((0, 10)), ..base_at(2) }, false),
        ] {
            let later = with_log.of(name);
            later.put_base(&base).await.unwrap();
            for earlier in [&with_log, &with_base] {
                assert_eq!(goes_on(&later, earlier, 7).await.unwrap(), does, "{name} after {}", earlier.cluster());
            }
        }
    }
}
