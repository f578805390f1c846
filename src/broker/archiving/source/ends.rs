//! Where the shards end of which all is wanted, or all before a time that has not come yet.

use std::collections::BTreeMap;

use ferrymq_archive::{Archive, ArchiveError};
use ferrymq_replication::task;
use futures::{StreamExt as _, future::try_join_all, stream};

use super::shard::reaches;
use crate::{
    archiving::{Replay, ReplayError},
    catalogue::{ShardSource, Upto},
};

/// Has these shards end where their archives do now. The other cluster may still run, and each is restored in its own time: one
/// that ends later can have the acknowledgement of a message that was passed on to one that ends before it came.
///
/// One whose end is not known stays as it is: whoever replays it names what is lost, and takes that where it is put back.
/// So does one that is wanted up to a time that is past: what is archived late of that time still belongs to it.
pub(super) async fn fix_ends(archive: &Archive, sources: &mut BTreeMap<u32, ShardSource>) -> Result<(), ArchiveError> {
    let (mut endless, now) = (sources.clone(), task::time_of_day());
    endless.retain(|_, source| match source.upto {
        Upto::Index(_) => false,
        Upto::Time(time) => time > now,
        Upto::Latest => true,
    });
    let opened =
        stream::iter(endless).map(|(shard, source)| async move { (shard, Replay::open(archive, &source).await) });
    let opened: Vec<_> = opened.buffer_unordered(4).collect().await;
    // That took as long as the logs are. What came meanwhile is little, and is listed for all of them at once.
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
        // The time has come meanwhile, or by the clocks of the other cluster. So it has for all shards: one whose archive is behind
        // would else end before this one.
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
    use ferrymq_archive::{Base, LogPart};
    use tempfile::TempDir;

    use super::*;
    use crate::archiving::{
        fixture::{archive_in, base_at, commands_at, formed_at},
        source::{RestoreTarget, find},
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
