//! Finds shards that a restore needs but that are absent from an archive.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_archive::{Archive, ArchiveError};
use ferrymq_catalogue::Upto;

use super::{catalogue::replay_catalogue, not_archived, shard::source};
use crate::{
    archiving::{SourceError, read_to_restore},
    metadata::CATALOGUE_GROUP,
};

/// Returns the shards that a restore to the latest state needs but that are absent from `archive`. Returns only shard 0
/// if the catalogue, which lists the others, is absent.
///
/// # Errors
///
/// [`SourceError`]: the catalogue cannot be replayed, or the archive cannot be listed.
pub async fn absent_shards(archive: &Archive) -> Result<BTreeSet<u32>, SourceError> {
    let Some(from) = source(archive, CATALOGUE_GROUP, Upto::Latest).await? else {
        return Ok(BTreeSet::from([CATALOGUE_GROUP]));
    };
    let machine = replay_catalogue(archive, &from, false, &mut Vec::new()).await?.machine;
    let needed: Vec<u32> = not_archived(&machine.catalogue, &BTreeMap::new()).collect();
    let mut absent = BTreeSet::new();
    for shard in needed {
        if has_any_of(archive, shard).await? {
            continue;
        }
        match machine.catalogue.heirs.get(&shard).copied() {
            // Until it has begun, it is restored from the shard that it replaces.
            Some(lost) if has_any_of(archive, lost).await? => {}
            lost => absent.extend([lost.unwrap_or(shard)]),
        }
    }
    Ok(absent)
}

/// A folder may exist but be empty.
async fn has_any_of(archive: &Archive, group: u32) -> Result<bool, ArchiveError> {
    Ok(!read_to_restore(|| archive.bases(group)).await?.is_empty()
        || !read_to_restore(|| archive.log_from(group, 0)).await?.is_empty())
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{Entry, LogPart};
    use ferrymq_catalogue::Command;
    use tempfile::TempDir;

    use super::*;
    use crate::{
        archiving::fixture::{archive_in, commands_at, formed_at},
        metadata::CatalogueMachine,
    };

    #[tokio::test]
    async fn a_shard_with_queues_is_absent_of_which_nothing_is_archived() {
        for then in [None, Some(Command::ShardGivenUp { shard: 1, left_on: 1 })] {
            let directory = TempDir::new().unwrap();
            let archive = archive_in(&directory);
            assert_eq!(absent_shards(&archive).await.unwrap(), BTreeSet::from([CATALOGUE_GROUP]));
            formed_at(10, &archive).await;
            let (virtual_host, name) = ("/".to_owned(), "a".to_owned());
            let (durable, auto_delete, exclusive, mirrors) = (true, false, None, None);
            let declare = Command::DeclareQueue { virtual_host, name, durable, auto_delete, exclusive, mirrors };
            // Shard 2 has no queue.
            let commands = [declare, Command::ShardBegun { shard: 1 }, Command::ShardBegun { shard: 2 }];
            let entry = |command: Command| {
                let command = Some(CatalogueMachine::encode(&command).unwrap());
                Entry { term: 1, time: 20, command }
            };
            let entries = commands.into_iter().chain(then).map(entry).collect();
            archive.put_log(LogPart { group: CATALOGUE_GROUP, first: 1, term_before: 1, entries }).await.unwrap();
            archive.put_log(LogPart { group: 1, ..commands_at(&[30]) }).await.unwrap();
            assert!(absent_shards(&archive).await.unwrap().is_empty());
            archive.remove_log(1, 0).await.unwrap();
            assert_eq!(absent_shards(&archive).await.unwrap(), BTreeSet::from([1]));
        }
    }
}
