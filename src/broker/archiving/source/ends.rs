//! Fixes the shards' end points for a restore to the latest state, or to a future time.

use std::collections::BTreeMap;

use ferrymq_archive::{Archive, ArchiveError};
use ferrymq_catalogue::{Catalogue, ShardSource, Upto};
use ferrymq_replication::task;
use futures::{StreamExt as _, future::try_join_all, stream};

use super::{catalogue::Replayed, not_archived, shard::reaches};
use crate::{
    archiving::{Replay, ReplayError, SourceError},
    metadata::CATALOGUE_GROUP,
};

/// Whether `upto` includes entries that are confirmed at `now`.
pub(super) fn is_endless(upto: Upto, now: u64) -> bool {
    match upto {
        Upto::Index(_) => false,
        Upto::Time(time) => time > now,
        Upto::Latest => true,
    }
}

/// Ends the shards and their catalogue at the current ends of their archives. The catalogue was read first, maybe
/// minutes ago, and messages may have been forwarded to a queue that was declared since. Returns whether `sources`
/// still matches the catalogue.
pub(super) async fn end_together(
    archive: &Archive,
    replayed: &mut Replayed,
    sources: &mut BTreeMap<u32, ShardSource>,
    allow_partial: bool,
    missing: &mut Vec<String>,
) -> Result<bool, SourceError> {
    let before = shards_of(&replayed.machine.catalogue, sources);
    sources.extend(replayed.endless.clone().map(|source| (CATALOGUE_GROUP, source)));
    fix_ends(archive, sources).await?;
    if let Some(end) = sources.remove(&CATALOGUE_GROUP) {
        replayed.go_on(archive, &end, allow_partial, missing).await?;
    }
    Ok(before == shards_of(&replayed.machine.catalogue, sources))
}

/// Returns what the choice of sources depends on: for each shard, which shard it has yet to replace, and whether it
/// lacks a required source.
fn shards_of(catalogue: &Catalogue, sources: &BTreeMap<u32, ShardSource>) -> Vec<(u32, Option<u32>, bool)> {
    let absent: Vec<u32> = not_archived(catalogue, sources).collect();
    let shards = catalogue.records.shards.keys();
    shards.map(|shard| (*shard, catalogue.heirs.get(shard).copied(), absent.contains(shard))).collect()
}

/// Ends `sources` at the current ends of their archives. The source cluster may still run, and shards are restored at
/// different times. One that ends later could include the acknowledgement of a forwarded message whose target shard
/// ends before it arrived.
///
/// A source whose end is unknown stays unchanged: the replay reports what is lost, and uses it if it is put back. So
/// does a source with a past target time, because entries from before that time still count if they are archived late.
async fn fix_ends(archive: &Archive, sources: &mut BTreeMap<u32, ShardSource>) -> Result<(), ArchiveError> {
    let (mut endless, now) = (sources.clone(), task::time_of_day());
    endless.retain(|_, source| is_endless(source.upto, now));
    let opened =
        stream::iter(endless).map(|(shard, source)| async move { (shard, Replay::open(archive, &source).await) });
    let opened: Vec<_> = opened.buffer_unordered(4).collect().await;
    // Opening took time proportional to the logs. Few parts arrived meanwhile, and they are listed for all shards at
    // once.
    let mut lists = Vec::new();
    for (shard, replay) in opened {
        match replay {
            Ok(replay) => lists.push(async move { replay.with_later_parts().await.map(|replay| (shard, replay)) }),
            Err(ReplayError::Archive(error)) if !error.is_lost() => return Err(error),
            Err(_) => {}
        }
    }
    let mut ended = Vec::new();
    for (shard, replay) in try_join_all(lists).await? {
        let Some(source) = sources.get(&shard) else { continue };
        // The target time has passed by now, or by the source cluster's clocks. Treat it as past for all shards, or one
        // with a lagging archive would end before this one.
        if let Upto::Time(time) = source.upto
            && reaches(archive, source.group, replay.firsts(), u64::MAX, time).await?
        {
            return Ok(());
        }
        if let Some(last) = replay.last().await? {
            ended.push((shard, ShardSource { upto: Upto::Index(last), ..source.clone() }));
        }
    }
    sources.extend(ended);
    Ok(())
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{Base, Entry, LogPart};
    use ferrymq_catalogue::Command;
    use tempfile::TempDir;

    use super::*;
    use crate::{
        archiving::{
            fixture::{archive_in, base_at, commands_at, formed_at},
            source::{RestoreTarget, catalogue::replay_catalogue, find},
        },
        metadata::CatalogueMachine,
    };

    fn two_entries(group: u32, first: u64) -> LogPart {
        LogPart { group, first, term_before: 1, ..commands_at(&[20, 20]) }
    }

    /// The first entry behind all that a restore takes now.
    async fn taken_before(archive: &Archive, source: &ShardSource) -> u64 {
        let replay = Replay::open(archive, source).await.unwrap();
        let parts: Vec<_> = replay.parts(replay.first()).map(Result::unwrap).collect().await;
        parts.last().map_or(replay.first(), LogPart::next)
    }

    fn declare() -> Command {
        let (virtual_host, name) = ("/".to_owned(), "a".to_owned());
        let (durable, auto_delete, exclusive, mirrors) = (true, false, None, None);
        Command::DeclareQueue { virtual_host, name, durable, auto_delete, exclusive, mirrors }
    }

    /// The catalogue of a restore during which these commands are archived at 20, and whether it can do without more sources.
    async fn ended_after(commands: Vec<Command>, upto: Upto) -> (Replayed, bool) {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        formed_at(10, &archive).await;
        let source = ShardSource { group: CATALOGUE_GROUP, base: None, upto, digest: None };
        let (mut sources, mut missing) = (BTreeMap::new(), Vec::new());
        let mut replayed = replay_catalogue(&archive, &source, false, &mut missing).await.unwrap();
        let entry =
            |command: &Command| Entry { term: 1, time: 20, command: Some(CatalogueMachine::encode(command).unwrap()) };
        let entries = commands.iter().map(entry).collect();
        archive.put_log(LogPart { group: CATALOGUE_GROUP, first: 1, term_before: 1, entries }).await.unwrap();
        let serve = end_together(&archive, &mut replayed, &mut sources, false, &mut missing).await.unwrap();
        assert!(sources.is_empty() && missing.is_empty(), "{sources:?} {missing:?}");
        (replayed, serve)
    }

    /// A worker may have passed messages on to it, and their acknowledgements are restored.
    #[tokio::test]
    async fn a_queue_is_restored_that_was_declared_while_the_shards_were_looked_for() {
        let tomorrow = task::time_of_day() + 24 * 3_600_000;
        for upto in [Upto::Latest, Upto::Time(tomorrow)] {
            let (replayed, serve) = ended_after(vec![declare()], upto).await;
            assert!(serve, "{upto:?}");
            assert_eq!(replayed.machine.catalogue.queues_of_shard(1).len(), 1, "{upto:?}");
        }
    }

    #[tokio::test]
    async fn sources_do_not_serve_where_a_shard_was_begun_or_replaced_while_they_were_looked_for() {
        let begun = vec![declare(), Command::ShardBegun { shard: 1 }];
        for commands in [begun, vec![Command::ShardGivenUp { shard: 2, left_on: 1 }]] {
            assert!(!ended_after(commands, Upto::Latest).await.1);
        }
    }

    #[tokio::test]
    async fn a_shard_that_is_restored_later_has_nothing_that_was_archived_since_the_restore_began() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        formed_at(10, &archive).await;
        // Only a log; only a base; a base, and a log behind it.
        archive.put_log(two_entries(1, 0)).await.unwrap();
        for group in [2, 3] {
            archive.put_base(&Base { group, ..base_at(9) }).await.unwrap();
        }
        archive.put_log(two_entries(3, 10)).await.unwrap();
        let restoration = find(&archive, &RestoreTarget::Latest, false).await.unwrap().restoration;
        assert!(restoration.missing.is_empty(), "{restoration:?}");
        for (shard, next) in [(1, 2), (2, 10), (3, 12)] {
            archive.put_log(two_entries(shard, next)).await.unwrap();
            assert_eq!(taken_before(&archive, &restoration.left[&shard]).await, next, "shard {shard}");
        }
    }

    #[tokio::test]
    async fn a_time_that_has_not_come_yet_ends_where_the_archive_does_unless_some_shard_is_past_it() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        formed_at(10, &archive).await;
        let tomorrow = task::time_of_day() + 24 * 3_600_000;
        archive.put_log(two_entries(1, 0)).await.unwrap();
        let to_come = find(&archive, &RestoreTarget::Time(tomorrow), false).await.unwrap().restoration;
        assert!(to_come.missing.is_empty(), "{to_come:?}");
        let past = find(&archive, &RestoreTarget::Time(30), false).await.unwrap().restoration;
        // The clock here is behind.
        archive.put_log(LogPart { group: 2, ..commands_at(&[20, tomorrow]) }).await.unwrap();
        let past_there = find(&archive, &RestoreTarget::Time(tomorrow), false).await.unwrap().restoration;
        archive.put_log(two_entries(1, 2)).await.unwrap();
        assert_eq!(taken_before(&archive, &to_come.left[&1]).await, 2);
        assert_eq!(taken_before(&archive, &past_there.left[&2]).await, 1);
        for restoration in [past, past_there] {
            assert_eq!(taken_before(&archive, &restoration.left[&1]).await, 4, "it was archived late");
        }
    }

    #[tokio::test]
    async fn a_last_part_that_was_damaged_is_taken_once_it_is_put_back() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        formed_at(10, &archive).await;
        for first in [0, 2] {
            archive.put_log(two_entries(1, first)).await.unwrap();
        }
        let file = directory.path().join(archive.name_of_log(1, 2));
        let whole = std::fs::read(&file).unwrap();
        std::fs::write(&file, "damaged").unwrap();
        let restoration = find(&archive, &RestoreTarget::Latest, false).await.unwrap().restoration;
        std::fs::write(&file, whole).unwrap();
        assert_eq!(taken_before(&archive, &restoration.left[&1]).await, 4);
    }
}
