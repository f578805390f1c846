//! Warnings about other folders under the cluster name being restored. They never block a restore, because only a
//! person knows which folder is meant.

use std::time::Duration;

use ferrymq_archive::{Archive, ArchiveError, ClusterRecord};
use ferrymq_catalogue::Restoration;
use tokio::time::timeout;

use super::{ALL_THAT_IS_ARCHIVED, Found, RestoreTarget};
use crate::{
    archiving::{is_only_overdue, read_to_restore},
    identity::formed_as,
};

/// Timeout for inspecting later folders. The credentials may be valid only for the named folder.
const LOOK_WITHIN: Duration = Duration::from_secs(5);
/// The most folders that one sentence names. Each rehearsal under that name may have left one.
const MOST_NAMED: usize = 5;
/// Prefixes of the warnings. The catalogue stores the warnings in `missing`, where the prefixes identify them.
const EARLIER: &str = "an earlier cluster of that name may have more";
const LATER: &str = "a later cluster of that name is passed over";

type Folder = (ClusterRecord, Archive);

/// Adds the warnings for an explicitly named folder.
pub(super) async fn report_named_folder(found: &mut Found, named: &Archive) {
    let sentence = if_known(later_than(named)).await;
    tell(found, sentence);
}

/// Adds the warnings for having chosen index `taken` of `folders`, which are sorted newest first.
pub(super) async fn report_chosen_folder(found: &mut Found, target: &RestoreTarget, folders: &[Folder], taken: usize) {
    let Some((later, [own, earlier @ ..])) = folders.split_at_checked(taken) else { return };
    // Naming a backup is an explicit choice.
    if !matches!(target, RestoreTarget::Backup(_)) {
        // A cluster that resumed from its volumes began with the first of its folders.
        let first = earlier.iter().rposition(|other| is_same_cluster(own, other));
        let (since, before) = earlier.split_at(first.map_or(0, |first| first + 1));
        let sentences = match &found.made_of {
            Some(made_of) => restored_in_part(&own.1, made_of, earlier),
            None => Vec::from_iter(began_empty(&own.1, before).await),
        };
        tell(found, sentences);
        let sentence = came_between(own, since).await;
        tell(found, sentence);
    }
    let sentence = if_known(passed_over(later)).await;
    tell(found, sentence);
}

fn is_same_cluster((one, _): &Folder, (other, _): &Folder) -> bool {
    formed_as(&one.cluster_id) == formed_as(&other.cluster_id)
}

fn tell(found: &mut Found, sentences: impl IntoIterator<Item = String>) {
    for (place, sentence) in sentences.into_iter().enumerate() {
        tracing::warn!("{sentence}");
        // A status shows only the first few.
        found.restoration.missing.insert(place, sentence);
    }
}

async fn if_known(look: impl Future<Output = Result<Option<String>, ArchiveError>>) -> Option<String> {
    let why = match timeout(LOOK_WITHIN, look).await {
        Ok(Ok(sentence)) => return sentence,
        Ok(Err(error)) => error.to_string(),
        Err(elapsed) => elapsed.to_string(),
    };
    tracing::info!(why, "it is not known what other clusters of that name have archived");
    None
}

/// Returns a warning about the newest sibling folder of `named`, if that is newer.
async fn later_than(named: &Archive) -> Result<Option<String>, ArchiveError> {
    // Only a `namespace/name/uid` folder has siblings under the same name.
    let Some((name, _)) = named.cluster().rsplit_once('/').filter(|(name, _)| name.contains('/')) else {
        return Ok(None);
    };
    let began_at = named.cluster_record().await?.began_at;
    let mut later: Vec<Folder> = Vec::new();
    for folder in named.destination().folders(name).await? {
        let archive = named.of(&folder);
        // The folder may have no record yet, or use another key.
        if let Ok(record) = archive.cluster_record().await
            && record.began_at > began_at
        {
            later.push((record, archive));
        }
    }
    later.sort_by_key(|(record, _)| std::cmp::Reverse(record.began_at));
    passed_over(&later).await
}

/// A folder, a time or a backup may have stayed in Git since an earlier loss.
async fn passed_over(later: &[Folder]) -> Result<Option<String>, ArchiveError> {
    let Some(folder) = first_with_shards(later).await? else { return Ok(None) };
    Ok(Some(format!(
        "{LATER}: nothing of {folder} is restored; where the folder, time or backup that was asked for is left over from an \
         earlier restore, restore again without it"
    )))
}

/// Returns a warning about an earlier cluster, for a cluster that started empty.
async fn began_empty(archive: &Archive, before: &[Folder]) -> Option<String> {
    for (_, other) in before {
        if let Some(other) = name_unless_empty(other).await {
            return Some(earlier_has_more(archive, "began empty after", &other));
        }
    }
    None
}

/// Returns a warning about other clusters that have used the name since this one's first folder. The last alone is not
/// enough: it may be a mistake, and the one before it may have served for weeks.
async fn came_between(own: &Folder, since: &[Folder]) -> Option<String> {
    let mut others = Vec::new();
    for other in since {
        if others.len() < MOST_NAMED && !is_same_cluster(own, other) {
            others.extend(name_unless_empty(&other.1).await);
        }
    }
    let how = "went on with the volumes of a cluster from before, and has nothing that was confirmed by";
    (!others.is_empty()).then(|| earlier_has_more(&own.1, how, &others.join(" or ")))
}

/// Returns an earlier folder's name for a warning, or `None` if it has no shards, as after an unfinished restore. A
/// folder that cannot be listed is named too, because nothing else would point to its data.
async fn name_unless_empty(archive: &Archive) -> Option<String> {
    let folder = archive.cluster();
    match read_to_restore(|| archive.groups()).await {
        Ok(groups) => (!groups.is_empty()).then(|| folder.to_owned()),
        Err(error) => {
            tracing::warn!(folder, %error, "it is not known whether an earlier cluster of that name has archived anything");
            Some(format!("{folder} (it cannot be listed: whether it has anything is not known)"))
        }
    }
}

/// Returns warnings about an earlier cluster, if this one was restored from only part of it.
fn restored_in_part(archive: &Archive, made_of: &Restoration, earlier: &[Folder]) -> Vec<String> {
    // A retry with a source of another name does not reach this folder.
    if !earlier.iter().any(|(_, other)| other.cluster() == made_of.cluster) {
        return Vec::new();
    }
    let is_loss = |told: &String| !(is_only_overdue(told) || told.starts_with(EARLIER) || told.starts_with(LATER));
    let how = if made_of.missing.iter().any(is_loss) {
        "listed something as missing when it was itself restored from".to_owned()
    } else if made_of.what != ALL_THAT_IS_ARCHIVED {
        format!("was itself made only of {} in", made_of.what)
    } else {
        // It was fully restored, but from a folder that lacked something.
        return made_of.missing.iter().filter(|told| told.starts_with(EARLIER)).cloned().collect();
    };
    vec![earlier_has_more(archive, &how, &made_of.cluster)]
}

fn earlier_has_more(archive: &Archive, how: &str, earlier: &str) -> String {
    format!(
        "{EARLIER}: {} {how} {earlier}; to have that one instead, without all that came since, restore again and name its folder",
        archive.cluster()
    )
}

async fn first_with_shards(folders: &[Folder]) -> Result<Option<&str>, ArchiveError> {
    for (_, archive) in folders {
        if !archive.groups().await?.is_empty() {
            return Ok(Some(archive.cluster()));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{Entry, LogPart};
    use ferrymq_catalogue::{Command, NodeRecord, RestoredFormation};
    use tempfile::TempDir;

    use super::*;
    use crate::{
        archiving::{
            ArchiveOpener, find_in,
            fixture::{archive_in, formed_at},
        },
        metadata::{CATALOGUE_GROUP, CatalogueMachine},
    };

    async fn found_in(archive: &Archive, target: RestoreTarget) -> Found {
        let archive = archive.clone();
        find_in(&ArchiveOpener::new(move || Ok(archive.clone())), &target, false).await.unwrap()
    }

    async fn told(archive: &Archive, target: RestoreTarget) -> String {
        found_in(archive, target).await.restoration.missing.join("\n")
    }

    async fn began(began_at: u64, archive: &Archive, id: &str) {
        let record = ClusterRecord { cluster_id: id.to_owned(), name: "orders".to_owned(), began_at };
        archive.put_cluster(&record).await.unwrap();
    }

    /// What is archived of a cluster that was made of this then.
    async fn restored_at(time: u64, archive: &Archive, found: Found) {
        began(time, archive, archive.cluster()).await;
        let (uuid, version) = ("v".to_owned(), String::new());
        let form = Command::FormRestored(Box::new(RestoredFormation {
            cluster_id: archive.cluster().to_owned(),
            default_mirrors: 1,
            first_node: found.first_node,
            nodes: vec![NodeRecord { ordinal: 0, uuid, zone: None, version, run: 1, replaced: false }],
            users: Vec::new(),
            saved: found.saved.to_vec(),
            restoration: found.restoration,
        }));
        let entries = vec![Entry { term: 1, time, command: Some(CatalogueMachine::encode(&form).unwrap()) }];
        archive.put_log(LogPart { group: CATALOGUE_GROUP, first: 0, term_before: 0, entries }).await.unwrap();
    }

    #[tokio::test]
    async fn a_folder_that_was_made_of_less_than_all_of_an_earlier_one_is_told_of_at_every_attempt() {
        for (target, missing, says) in [
            (RestoreTarget::Latest, None, None),
            (RestoreTarget::Latest, Some(LATER), None),
            (RestoreTarget::Latest, Some("messages are restored that are older than their retention"), None),
            (RestoreTarget::Latest, Some("a base is damaged"), Some("itself restored from shop/orders/1;")),
            (RestoreTarget::Time(500), None, Some("only of what there was at a time in shop/orders/1;")),
        ] {
            let directory = TempDir::new().unwrap();
            let first = archive_in(&directory);
            let (second, all) = (first.of("shop/orders/2"), first.of("shop/orders"));
            formed_at(10, &first).await;
            let mut found = found_in(&all, target).await;
            found.restoration.missing.extend(missing.map(str::to_owned));
            restored_at(1000, &second, found).await;
            let said = told(&all, RestoreTarget::Latest).await;
            assert!(says.map_or(said.is_empty(), |says| said.contains(says)), "{missing:?}: {said}");
            assert_eq!(told(&second, RestoreTarget::Latest).await, "", "who names it has chosen");
            restored_at(2000, &first.of("shop/orders/3"), found_in(&all, RestoreTarget::Latest).await).await;
            assert_eq!(told(&all, RestoreTarget::Latest).await, said);
        }
    }

    #[tokio::test]
    async fn a_cluster_that_began_empty_after_another_one_is_told_of() {
        let directory = TempDir::new().unwrap();
        let first = archive_in(&directory);
        let (third, all) = (first.of("shop/orders/3"), first.of("shop/orders"));
        began(5, &first.of("shop/orders/0"), "without shards").await;
        formed_at(10, &first).await;
        assert_eq!(told(&all, RestoreTarget::Latest).await, "");
        formed_at(1000, &first.of("shop/orders/2")).await;
        let said = told(&all, RestoreTarget::Latest).await;
        assert!(said.contains("shop/orders/2 began empty after shop/orders/1;"), "{said}");
        // The first one is found on its volumes, and goes on.
        began(2000, &third, first.cluster()).await;
        formed_at(10, &third).await;
        let said = told(&all, RestoreTarget::Latest).await;
        assert!(!said.contains("began empty") && said.contains("confirmed by shop/orders/2;"), "{said}");
    }

    #[tokio::test]
    async fn clusters_between_two_folders_of_the_one_that_is_taken_are_told_of_at_every_attempt() {
        for was_restored in [false, true] {
            let directory = TempDir::new().unwrap();
            let first = archive_in(&directory);
            let folder = |uid: u32| first.of(&format!("shop/orders/{uid}"));
            let all = first.of("shop/orders");
            formed_at(5, &folder(0)).await;
            let origin = found_in(&all, RestoreTarget::Time(7)).await;
            let archived_from = async |began_at: u64, archive: &Archive| {
                began(began_at, archive, first.cluster()).await;
                match was_restored {
                    true => restored_at(10, archive, origin.clone()).await,
                    false => formed_at(10, archive).await,
                }
            };
            archived_from(10, &first).await;
            // One is restored elsewhere, and serves; another one begins empty; then the volumes of the first are found.
            restored_at(1000, &folder(2), found_in(&all, RestoreTarget::Latest).await).await;
            formed_at(2000, &folder(3)).await;
            archived_from(3000, &folder(4)).await;
            let said = told(&all, RestoreTarget::Latest).await;
            let [between, before] = said.lines().collect::<Vec<_>>()[..] else { panic!("{said}") };
            assert!(between.contains("confirmed by shop/orders/3 or shop/orders/2;"), "{said}");
            assert!(before.contains("shop/orders/0;"), "{said}");
            assert_eq!(told(&all, RestoreTarget::Time(4000)).await, said);
            assert_eq!(told(&folder(4), RestoreTarget::Latest).await, "", "who names it has chosen");
            restored_at(5000, &folder(5), found_in(&all, RestoreTarget::Latest).await).await;
            assert_eq!(told(&all, RestoreTarget::Latest).await, said);
        }
    }

    #[tokio::test]
    async fn an_earlier_folder_is_told_of_though_it_cannot_be_listed_for_a_while_or_at_all() {
        let directory = TempDir::new().unwrap();
        let first = archive_in(&directory);
        let folder = |uid: u32| first.of(&format!("shop/orders/{uid}"));
        // 1 began empty after 0, and goes on in 3 after 2 has served.
        began(2000, &folder(3), first.cluster()).await;
        let mut folders = Vec::new();
        for (uid, time) in [(3, 10), (2, 1000), (1, 10), (0, 5)] {
            let archive = folder(uid);
            formed_at(time, &archive).await;
            folders.push((archive.cluster_record().await.unwrap(), archive));
        }
        let mut found = found_in(&first.of("shop/orders"), RestoreTarget::Latest).await;
        let all = std::mem::take(&mut found.restoration.missing);
        assert_eq!(all.len(), 2, "{all:?}");
        tokio::time::pause();
        for name in ["shop/orders/0", "shop/orders/2"] {
            // A link cannot be listed, and is not missing.
            let (shards, aside) = (directory.path().join(name).join("shards"), directory.path().join("aside"));
            std::fs::rename(&shards, &aside).unwrap();
            std::os::unix::fs::symlink(&shards, &shards).unwrap();
            let (mut for_good, mut for_a_while) = (found.clone(), found.clone());
            report_chosen_folder(&mut for_good, &RestoreTarget::Latest, &folders, 0).await;
            let unknown = format!("{name} (it cannot be listed: whether it has anything is not known)");
            let expected: Vec<String> = all.iter().map(|said| said.replace(name, &unknown)).collect();
            assert_eq!(for_good.restoration.missing, expected);
            let comes_back = async {
                tokio::time::sleep(LOOK_WITHIN * 3 / 2).await;
                std::fs::remove_file(&shards).unwrap();
                std::fs::rename(&aside, &shards).unwrap();
            };
            let telling = report_chosen_folder(&mut for_a_while, &RestoreTarget::Latest, &folders, 0);
            futures::future::join(telling, comes_back).await;
            assert_eq!(for_a_while.restoration.missing, all);
        }
    }

    #[tokio::test]
    async fn neither_a_restore_that_archived_nothing_nor_a_folder_of_its_own_comes_between() {
        let directory = TempDir::new().unwrap();
        let first = archive_in(&directory);
        let folder = |uid: u32| first.of(&format!("shop/orders/{uid}"));
        formed_at(10, &first).await;
        folder(2).note_removal("nightly", "uid").await.unwrap();
        began(1000, &folder(3), "without shards").await;
        for (uid, began_at) in [(4, 2000), (5, 3000)] {
            began(began_at, &folder(uid), first.cluster()).await;
            formed_at(10, &folder(uid)).await;
        }
        let restoration = found_in(&first.of("shop/orders"), RestoreTarget::Latest).await.restoration;
        assert!(restoration.cluster == "shop/orders/5" && restoration.missing.is_empty(), "{restoration:?}");
    }

    #[tokio::test]
    async fn a_later_cluster_is_told_of_that_a_folder_or_a_time_passes_over() {
        let directory = TempDir::new().unwrap();
        let first = archive_in(&directory);
        let (second, all) = (first.of("shop/orders/2"), first.of("shop/orders"));
        formed_at(10, &first).await;
        began(1000, &second, second.cluster()).await;
        let pinned = [(&first, RestoreTarget::Latest), (&all, RestoreTarget::Time(500))];
        for (archive, target) in pinned.clone() {
            assert_eq!(told(archive, target).await, "", "the second one has no shards");
        }
        formed_at(1000, &second).await;
        for (archive, target) in pinned {
            let said = told(archive, target).await;
            assert!(said.contains("nothing of shop/orders/2 is restored"), "{said}");
        }
        // What cannot be read is in nobody's way.
        for archive in [&second, &first] {
            std::fs::write(directory.path().join(archive.name_of_cluster()), "damaged").unwrap();
            assert_eq!(told(&first, RestoreTarget::Latest).await, "");
        }
    }
}
