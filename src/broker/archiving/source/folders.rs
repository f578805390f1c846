//! Chooses the folder to restore from, if several clusters have had the same name.

use ferrymq_archive::{Archive, ArchiveError, ClusterRecord};

use super::{
    Found, RestoreTarget, find,
    history::{goes_on, last_command_at},
    others::{report_chosen_folder, report_named_folder},
};
use crate::{
    archiving::{ArchiveOpener, SourceError, read_to_restore},
    identity::formed_as,
    metadata::CATALOGUE_GROUP,
};

/// The tolerated clock skew between two clusters, in milliseconds.
const CLOCKS_APART: u64 = 10_000;

/// Finds the sources for a restore, in the named folder or in its newest subfolder that has `target`.
pub(crate) async fn find_in(
    opener: &ArchiveOpener,
    target: &RestoreTarget,
    allow_partial: bool,
) -> Result<Found, SourceError> {
    let named = opener.open().await.map_err(SourceError::Open)?;
    let list = || async { named.destination().folders(named.cluster()).await.map_err(ArchiveError::from) };
    let folders = read_to_restore(list).await?;
    let is_one = |folder: &String| folder.strip_prefix(named.cluster()).is_some_and(|rest| rest == "/shards");
    if folders.iter().any(is_one) {
        let mut found = find(&named, target, allow_partial).await?;
        report_named_folder(&mut found, &named).await;
        return Ok(found);
    }
    let mut archives = Vec::new();
    for folder in folders {
        let archive = named.of(&folder);
        let record = read_to_restore(|| archive.cluster_record()).await;
        let lacks_record = record.as_ref().is_err_and(ArchiveError::is_lost);
        // A cluster may create a folder before it starts archiving, for example if a `Backup` is deleted during its
        // restore.
        if lacks_record && read_to_restore(|| archive.groups()).await?.is_empty() {
            continue;
        }
        archives.push((record?, archive));
    }
    archives.sort_by_key(|(record, _)| std::cmp::Reverse(record.began_at));
    if let RestoreTarget::Backup(name) = target {
        refuse_namesakes(&archives, name).await?;
    }
    let mut why = SourceError::Nothing(format!("{} of {}", named.cluster(), named.destination().place()));
    for (tried, (record, archive)) in archives.iter().enumerate() {
        let begins_later = matches!(target, RestoreTarget::Time(time) if *time < record.began_at);
        let found = match begins_later {
            true => Err(SourceError::Later(archive.cluster().to_owned())),
            false => find(archive, target, allow_partial).await,
        };
        // Each shard is archived by its own leader. The catalogue's leader may be the last to start, or to archive the
        // formation.
        if !begins_later
            && matches!(found, Err(SourceError::Nothing(_) | SourceError::Later(_)))
            && read_to_restore(|| archive.groups()).await?.iter().any(|group| *group != CATALOGUE_GROUP)
        {
            return Err(SourceError::Catalogue(format!(
                "the archive in {} has shards and no catalogue, and makes no cluster; name an earlier folder where what \
                 that has is wanted, as spec.restoreFrom.cluster of a new MessageQueue or by --cluster",
                archive.cluster()
            )));
        }
        let mut found = match found {
            Err(error) if error.is_elsewhere() => {
                why = if tried == 0 { error } else { why };
                continue;
            }
            found => found?,
        };
        // Naming a backup is an explicit choice.
        if !matches!(target, RestoreTarget::Backup(_)) {
            for (of_earlier, earlier) in archives.iter().skip(tried + 1) {
                if may_lack(&found, (record, archive), (of_earlier, earlier)).await? {
                    let (earlier, later) = (earlier.cluster().to_owned(), archive.cluster().to_owned());
                    return Err(SourceError::TwoHistories { earlier, later });
                }
                if of_earlier.cluster_id != record.cluster_id && outlived(earlier, (record, archive)).await? {
                    let (earlier, later) = (earlier.cluster().to_owned(), archive.cluster().to_owned());
                    return Err(SourceError::Outlived { earlier, later });
                }
            }
        }
        report_chosen_folder(&mut found, target, &archives, tried).await;
        return Ok(found);
    }
    Err(why)
}

/// Refuses a backup name that exists in several folders. A `Backup` that is applied again with a new cluster is made
/// again.
async fn refuse_namesakes(archives: &[(ClusterRecord, Archive)], name: &str) -> Result<(), SourceError> {
    let mut folders = Vec::new();
    for (_, archive) in archives {
        if read_to_restore(|| archive.backups()).await?.iter().any(|known| known == name) {
            folders.push(archive.cluster().to_owned());
        }
    }
    match folders.len() {
        0 | 1 => Ok(()),
        _ => Err(SourceError::SeveralBackups { name: name.to_owned(), folders }),
    }
}

/// Whether `found` may lack data that is in an earlier folder of the same cluster:
/// docs/decisions/0032-a-restore-does-not-choose-between-histories.md.
async fn may_lack(
    found: &Found,
    (of_later, later): (&ClusterRecord, &Archive),
    (of_earlier, earlier): (&ClusterRecord, &Archive),
) -> Result<bool, ArchiveError> {
    if of_later.cluster_id != of_earlier.cluster_id {
        // A recovered cluster has different shards, which started from the surviving data.
        return Ok(formed_as(&of_later.cluster_id) == formed_as(&of_earlier.cluster_id));
    }
    let mut groups = vec![CATALOGUE_GROUP];
    groups.extend(found.restoration.left.values().map(|source| source.group));
    for group in groups {
        if !goes_on(later, earlier, group).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the `earlier` cluster kept running after the last command of the `later` one. Then both existed at every
/// time that the later one covers.
async fn outlived(earlier: &Archive, (of_later, later): (&ClusterRecord, &Archive)) -> Result<bool, ArchiveError> {
    let until = last_command_at(earlier).await?.saturating_sub(CLOCKS_APART);
    Ok(until > of_later.began_at && until > last_command_at(later).await?)
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{Backup, Entry, LogPart};
    use tempfile::TempDir;

    use super::*;
    use crate::archiving::fixture::{archive_in, commands_at, formed_at};

    #[tokio::test]
    async fn before_a_cluster_was_formed_there_was_what_the_one_before_it_had() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory).of("shop/orders");
        formed_at(10, &archive.of("shop/orders/1")).await;
        formed_at(1000, &archive.of("shop/orders/2")).await;
        let opened = archive.clone();
        let opener = ArchiveOpener::new(move || Ok(opened.clone()));
        let of = async |time| find_in(&opener, &RestoreTarget::Time(time), false).await;
        assert_eq!(of(2000).await.unwrap().restoration.cluster, "shop/orders/2");
        let before = of(500).await.unwrap();
        assert_eq!(before.restoration.cluster, "shop/orders/1");
        assert!(before.first_node > 1000, "nodes may have come in that are not archived: shards know their numbers");
        let error = of(5).await.map(|_| ()).unwrap_err();
        assert!(error.to_string().contains("shop/orders/2 begins later"), "{error}");
        // Also where one is named.
        let error = find(&archive.of("shop/orders/2"), &RestoreTarget::Time(500), false).await.map(|_| ()).unwrap_err();
        assert!(matches!(error, SourceError::Later(_)), "{error}");
    }

    #[tokio::test]
    async fn a_cluster_that_never_began_its_archive_is_not_in_the_way_of_the_one_before_it() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory).of("shop/orders");
        formed_at(10, &archive.of("shop/orders/1")).await;
        let second = archive.of("shop/orders/2");
        second.note_removal("nightly", "uid").await.unwrap();
        let opener = ArchiveOpener::new(move || Ok(archive.clone()));
        let latest = async || find_in(&opener, &RestoreTarget::Latest, false).await;
        assert_eq!(latest().await.unwrap().restoration.cluster, "shop/orders/1");
        // One that has archived something, and has lost its record, may be the last.
        formed_at(1000, &second).await;
        std::fs::remove_file(directory.path().join(second.name_of_cluster())).unwrap();
        let error = latest().await.map(|_| ()).unwrap_err();
        assert!(matches!(error, SourceError::Archive(_)), "{error}");
    }

    #[tokio::test]
    async fn a_folder_with_shards_and_no_catalogue_is_not_passed_over_for_an_earlier_one() {
        let directory = TempDir::new().unwrap();
        let earlier = archive_in(&directory);
        let (later, both) = (earlier.of("shop/orders/2"), earlier.of("shop/orders"));
        formed_at(10, &earlier).await;
        let record = ClusterRecord { cluster_id: "d".to_owned(), name: "orders".to_owned(), began_at: 1000 };
        later.put_cluster(&record).await.unwrap();
        assert_eq!(folder_taken(&both, &RestoreTarget::Latest).await.unwrap(), earlier.cluster());
        later.put_log(commands_at(&[1500])).await.unwrap();
        for target in [RestoreTarget::Latest, RestoreTarget::Time(2000)] {
            let error = folder_taken(&both, &target).await.unwrap_err();
            assert!(error.to_string().contains("shop/orders/2 has shards and no catalogue"), "{error}");
            assert_eq!(folder_taken(&earlier, &target).await.unwrap(), earlier.cluster());
        }
        assert_eq!(folder_taken(&both, &RestoreTarget::Time(500)).await.unwrap(), earlier.cluster());
    }

    /// The formation of a restored cluster has all of the other one's catalogue, and may be too large for the first part.
    #[tokio::test]
    async fn a_folder_whose_catalogue_ends_before_its_formation_is_not_passed_over_for_an_earlier_one() {
        let directory = TempDir::new().unwrap();
        let earlier = archive_in(&directory);
        let (later, both) = (earlier.of("shop/orders/2"), earlier.of("shop/orders"));
        formed_at(10, &earlier).await;
        let record = ClusterRecord { cluster_id: "d".to_owned(), name: "orders".to_owned(), began_at: 1000 };
        later.put_cluster(&record).await.unwrap();
        let entries = vec![Entry { term: 1, time: 0, command: None }];
        later.put_log(LogPart { group: CATALOGUE_GROUP, first: 0, term_before: 0, entries }).await.unwrap();
        assert_eq!(folder_taken(&both, &RestoreTarget::Latest).await.unwrap(), earlier.cluster());
        later.put_log(commands_at(&[1500])).await.unwrap();
        for target in [RestoreTarget::Latest, RestoreTarget::Time(2000)] {
            let error = folder_taken(&both, &target).await.unwrap_err();
            assert!(error.to_string().contains("shop/orders/2 has shards and no catalogue"), "{error}");
        }
        assert_eq!(folder_taken(&both, &RestoreTarget::Time(500)).await.unwrap(), earlier.cluster());
    }

    #[tokio::test]
    async fn a_folder_that_lacks_what_an_earlier_one_has_of_its_cluster_is_restored_only_where_it_is_named() {
        for (case, id, times, is_taken) in [
            ("retained", "c", vec![10, 20, 30], true),
            ("brought back", "c", vec![10], false),
            ("recovered", "c#1-u", vec![10, 20, 30], false),
            ("another cluster", "d", vec![10], true),
        ] {
            let directory = TempDir::new().unwrap();
            let earlier = archive_in(&directory);
            let (later, both) = (earlier.of("shop/orders/2"), earlier.of("shop/orders"));
            for (archive, id, began_at, times) in [(&earlier, "c", 5, vec![10, 20]), (&later, id, 1000, times)] {
                let record = ClusterRecord { cluster_id: id.to_owned(), name: "orders".to_owned(), began_at };
                archive.put_cluster(&record).await.unwrap();
                formed_at(5, archive).await;
                archive.put_log(commands_at(&times)).await.unwrap();
            }
            let refusal = (!is_taken).then_some(|earlier, later| SourceError::TwoHistories { earlier, later });
            assert_choice(
                case,
                [&earlier, &later, &both],
                &[RestoreTarget::Latest, RestoreTarget::Time(2000)],
                refusal,
            )
            .await;
        }
    }

    #[tokio::test]
    async fn a_folder_that_an_earlier_cluster_has_outlived_is_restored_only_where_it_is_named() {
        for (case, of_earlier, of_later, is_taken) in [
            ("a rehearsal", 900_000, Some(110_000), false),
            ("an idle rehearsal", 900_000, None, false),
            ("idle since a loss", 50_000, None, true),
            ("a migration", 200_000, Some(900_000), true),
            ("clocks apart", 105_000, None, true),
        ] {
            let directory = TempDir::new().unwrap();
            let earlier = archive_in(&directory);
            let (later, both) = (earlier.of("shop/orders/2"), earlier.of("shop/orders"));
            formed_at(10, &earlier).await;
            earlier.put_log(commands_at(&[20, of_earlier])).await.unwrap();
            formed_at(100_000, &later).await;
            if let Some(time) = of_later {
                later.put_log(commands_at(&[time])).await.unwrap();
            }
            let refusal = (!is_taken).then_some(|earlier, later| SourceError::Outlived { earlier, later });
            assert_choice(
                case,
                [&earlier, &later, &both],
                &[RestoreTarget::Latest, RestoreTarget::Time(105_000), RestoreTarget::Time(1_000_000)],
                refusal,
            )
            .await;
        }
    }

    #[tokio::test]
    async fn a_backup_whose_name_several_folders_have_is_read_only_where_its_folder_is_named() {
        let directory = TempDir::new().unwrap();
        let earlier = archive_in(&directory);
        let (later, both) = (earlier.of("shop/orders/2"), earlier.of("shop/orders"));
        formed_at(10, &earlier).await;
        formed_at(1000, &later).await;
        for (archive, name) in [(&earlier, "twice"), (&later, "twice"), (&earlier, "old"), (&later, "new")] {
            let (name, cluster_id, version) = (name.to_owned(), archive.cluster().to_owned(), String::new());
            let shards = Vec::new();
            let backup =
                Backup { name, made_for: None, cluster_id, version, began_at: 0, ended_at: 0, shards, bytes: 0 };
            archive.put_backup(&backup).await.unwrap();
        }
        let error = folder_taken(&both, &RestoreTarget::Backup("twice".to_owned())).await.unwrap_err();
        assert!(error.to_string().contains("shop/orders/2, shop/orders/1"), "{error}");
        // That these have no shards is seen only once they are read.
        for (archive, name) in [(&earlier, "twice"), (&later, "twice"), (&both, "old"), (&both, "new")] {
            let error = folder_taken(archive, &RestoreTarget::Backup(name.to_owned())).await.unwrap_err();
            assert!(matches!(error, SourceError::NoCatalogue(_)), "{name}: {error}");
        }
    }

    /// By name the later folder is taken, or that is refused so. One that is named is taken, and the earlier one for an early time.
    async fn assert_choice(
        case: &str,
        [earlier, later, both]: [&Archive; 3],
        targets: &[RestoreTarget],
        refusal: Option<impl FnOnce(String, String) -> SourceError>,
    ) {
        let expected = match refusal {
            Some(refusal) => Err(refusal("shop/orders/1".to_owned(), "shop/orders/2".to_owned()).to_string()),
            None => Ok(later.cluster().to_owned()),
        };
        for target in targets {
            assert_eq!(folder_taken(both, target).await.map_err(|error| error.to_string()), expected, "{case}");
            for named in [earlier, later] {
                assert_eq!(folder_taken(named, target).await.unwrap(), named.cluster(), "{case}");
            }
        }
        assert_eq!(folder_taken(both, &RestoreTarget::Time(500)).await.unwrap(), earlier.cluster(), "{case}");
    }

    /// Also where what is lost may be left out.
    async fn folder_taken(archive: &Archive, target: &RestoreTarget) -> Result<String, SourceError> {
        let archive = archive.clone();
        let opener = ArchiveOpener::new(move || Ok(archive.clone()));
        Ok(find_in(&opener, target, true).await?.restoration.cluster)
    }
}
