//! Finds shards that were removed after the target time, and whose archives may end before it.
//!
//! Only a shard's own leader archives it or notes a gap. Entries that were unarchived at its removal are never
//! archived, and its archive looks like an idle shard's. The archive of a surviving shard catches up, or gets a gap.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_archive::{Archive, ArchiveError};
use ferrymq_catalogue::{Catalogue, ShardSource, Upto};

use super::{
    catalogue::replay_catalogue,
    shard::{or_unfinished, reaches, source},
};
use crate::{
    archiving::{SourceError, base::is_passing, read_to_restore},
    metadata::CATALOGUE_GROUP,
};

/// Returns the shards with queues that are replayed up to a time. If a shard ends at an index or is restored from
/// another shard, what it lacks is already known or reported.
pub(super) fn wanted_up_to_a_time(catalogue: &Catalogue, sources: &BTreeMap<u32, ShardSource>) -> BTreeSet<u32> {
    let own = sources.iter().filter(|(shard, source)| source.group == **shard && matches!(source.upto, Upto::Time(_)));
    own.map(|(shard, _)| *shard).filter(|shard| !catalogue.queues_of_shard(*shard).is_empty()).collect()
}

/// Returns a warning for each of `shards` that was removed later, unless it is known to be archived up to `time`.
///
/// Nothing after `time` may block a restore to it: neither data from a newer version, nor data that cannot be read.
pub(super) async fn gone_early(archive: &Archive, shards: BTreeSet<u32>, time: u64) -> Vec<String> {
    let sentence = |shard: u32| {
        format!(
            "shard {shard} was given up, replaced or removed later, and its archive ends before that time: unless it was idle, \
             its queues lack what was confirmed in between, and have what was acknowledged"
        )
    };
    match find_gone_early(archive, shards, time).await {
        Ok(gone) => gone.into_iter().map(sentence).collect(),
        Err(SourceError::Archive(error)) if is_passing(&error) => {
            vec![format!("whether a shard went later, and its archive ends before that time, is not known: {error}")]
        }
        Err(error) => {
            tracing::warn!(%error, "whether a shard went later, and was not archived up to that time, is not known");
            Vec::new()
        }
    }
}

async fn find_gone_early(archive: &Archive, shards: BTreeSet<u32>, time: u64) -> Result<BTreeSet<u32>, SourceError> {
    if shards.is_empty() {
        return Ok(shards);
    }
    // A backup lists all existing shards, so the catalogue is replayed only if there is no later backup.
    let backed_up = backed_up_since(archive, time).await?;
    let gone = if backed_up.is_empty() { gone_in_the_end(archive, shards).await? } else { &shards - &backed_up };
    let mut early = BTreeSet::new();
    for shard in gone {
        let firsts = read_to_restore(|| archive.log_from(shard, 0)).await?;
        if !reaches(archive, shard, &firsts, u64::MAX, time).await? {
            early.insert(shard);
        }
    }
    Ok(early)
}

/// Returns the `shards` that are gone from the latest archived catalogue.
async fn gone_in_the_end(archive: &Archive, mut shards: BTreeSet<u32>) -> Result<BTreeSet<u32>, SourceError> {
    // This catalogue is not restored, so its omissions do not matter.
    let mut lacks = Vec::new();
    let last = source(archive, CATALOGUE_GROUP, Upto::Latest).await;
    let Some(last) = or_unfinished(last, Upto::Latest, true, &mut lacks)? else { return Ok(BTreeSet::new()) };
    let machine = replay_catalogue(archive, &last, true, &mut lacks).await?.machine;
    shards.retain(|shard| machine.catalogue.is_lost(*shard));
    Ok(shards)
}

/// Returns the shards of the backups that started at or after `time`. Those backups waited until the logs were
/// archived.
async fn backed_up_since(archive: &Archive, time: u64) -> Result<BTreeSet<u32>, ArchiveError> {
    let mut shards = BTreeSet::new();
    for name in read_to_restore(|| archive.backups()).await? {
        match read_to_restore(|| archive.backup(&name)).await {
            Ok(backup) if backup.began_at >= time => shards.extend(backup.shards.iter().map(|cut| cut.group)),
            Err(error) if is_passing(&error) => return Err(error),
            _ => {}
        }
    }
    Ok(shards)
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{ArchiveLocation, Backup, Base, Destination, Entry, Key, LogPart, ShardCut};
    use ferrymq_catalogue::Command;
    use tempfile::TempDir;

    use super::*;
    use crate::{
        archiving::{
            fixture::{archive_in, commands_at, formed_at},
            source::{RestoreTarget, find},
        },
        metadata::CatalogueMachine,
    };

    fn of_catalogue(first: u64, time: u64, command: &Command) -> LogPart {
        let entries = vec![Entry { term: 1, time, command: Some(CatalogueMachine::encode(command).unwrap()) }];
        LogPart { group: CATALOGUE_GROUP, first, term_before: 1, entries }
    }

    /// Shard 1 has a queue, and shard 2 has none. Their archives end at 30, and this comes at 60.
    async fn with_later(directory: &TempDir, command: &Command) -> Archive {
        let archive = archive_in(directory);
        formed_at(10, &archive).await;
        let (virtual_host, name) = ("/".to_owned(), "a".to_owned());
        let (durable, auto_delete, exclusive, mirrors) = (true, false, None, None);
        let declare = Command::DeclareQueue { virtual_host, name, durable, auto_delete, exclusive, mirrors };
        archive.put_log(of_catalogue(1, 20, &declare)).await.unwrap();
        archive.put_log(of_catalogue(2, 60, command)).await.unwrap();
        for group in [1, 2] {
            archive.put_log(LogPart { group, ..commands_at(&[30]) }).await.unwrap();
        }
        archive
    }

    async fn missing_at(archive: &Archive, time: u64) -> Vec<String> {
        find(archive, &RestoreTarget::Time(time), false).await.unwrap().restoration.missing
    }

    #[tokio::test]
    async fn a_restore_to_a_time_behind_the_archive_of_a_shard_that_went_later_says_so() {
        for goes in [Command::ShardLost { shard: 1 }, Command::ShardGivenUp { shard: 1, left_on: 1 }] {
            let directory = TempDir::new().unwrap();
            let archive = with_later(&directory, &goes).await;
            let missing = missing_at(&archive, 50).await;
            assert!(matches!(&missing[..], [said] if said.starts_with("shard 1 was given up")), "{missing:?}");
            assert!(missing_at(&archive, 30).await.is_empty(), "the log goes so far");
        }
    }

    #[tokio::test]
    async fn nothing_is_said_of_an_idle_shard_that_stays_or_of_one_without_queues() {
        let directory = TempDir::new().unwrap();
        let archive = with_later(&directory, &Command::ShardLost { shard: 2 }).await;
        assert!(missing_at(&archive, 50).await.is_empty());
    }

    #[tokio::test]
    async fn a_later_backup_that_has_a_shard_shows_that_it_was_idle_and_one_without_it_that_it_went() {
        let directory = TempDir::new().unwrap();
        // The catalogue does not say that it went, and is not asked.
        let archive = with_later(&directory, &Command::ShardBegun { shard: 1 }).await;
        for (began_at, group) in [(40, 1), (70, 13)] {
            let [name, cluster_id, version] = [format!("at-{began_at}"), "c".to_owned(), "test".to_owned()];
            let cut = ShardCut {
                group,
                base: Base::id(0, 1),
                upto: 0,
                digest: String::new(),
                published_upto: None,
                forwarded_upto: None,
            };
            let (shards, ended_at) = (vec![cut], began_at + 5);
            let backup = Backup { name, made_for: None, cluster_id, version, began_at, ended_at, shards, bytes: 0 };
            archive.put_backup(&backup).await.unwrap();
        }
        assert!(missing_at(&archive, 40).await.is_empty());
        assert_eq!(missing_at(&archive, 41).await.len(), 1);
    }

    #[tokio::test]
    async fn where_the_archive_does_not_give_what_came_later_that_is_said() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        formed_at(10, &archive).await;
        // A link cannot be read, and is not missing.
        let backups = directory.path().join("shop/orders/1/backups");
        std::os::unix::fs::symlink(&backups, &backups).unwrap();
        tokio::time::pause();
        let missing = gone_early(&archive, BTreeSet::from([1]), 50).await;
        assert!(matches!(&missing[..], [said] if said.contains("is not known")), "{missing:?}");
    }

    #[tokio::test]
    async fn what_cannot_be_read_of_the_later_catalogue_keeps_no_restore_from_an_earlier_time() {
        let directory = TempDir::new().unwrap();
        let begun = Command::ShardBegun { shard: 1 };
        let archive = with_later(&directory, &begun).await;
        let destination = Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
        let key = Key::new(b"a key of more than 16 bytes").unwrap();
        let unreadable = Archive::new(destination, "shop/orders/1", Some(key));
        unreadable.put_log(of_catalogue(3, 70, &begun)).await.unwrap();
        archive.put_log(of_catalogue(4, 80, &begun)).await.unwrap();
        assert!(missing_at(&archive, 50).await.is_empty());
    }
}
