//! Which folder a cluster is restored from, where several have had its name.

use ferrymq_archive::ArchiveError;

use super::{Found, RestoreTarget, find};
use crate::archiving::{ArchiveOpener, SourceError, read_to_restore};

/// Finds what makes a cluster as it was: in the folder that is named, or in the last of those in it that have that.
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
        return find(&named, target, allow_partial).await;
    }
    let mut archives = Vec::new();
    for folder in folders {
        let archive = named.of(&folder);
        let record = read_to_restore(|| archive.cluster_record()).await;
        let lacks_record = record.as_ref().is_err_and(ArchiveError::is_lost);
        // A cluster may leave a folder before it begins to archive, as where a `Backup` is deleted while it is restored.
        if lacks_record && read_to_restore(|| archive.groups()).await?.is_empty() {
            continue;
        }
        archives.push((record?.began_at, archive));
    }
    archives.sort_by_key(|(began_at, _)| std::cmp::Reverse(*began_at));
    let mut why = SourceError::Nothing(format!("{} of {}", named.cluster(), named.destination().place()));
    for (tried, (began_at, archive)) in archives.iter().enumerate() {
        let found = match target {
            RestoreTarget::Time(time) if time < began_at => Err(SourceError::Later(archive.cluster().to_owned())),
            _ => find(archive, target, allow_partial).await,
        };
        match found {
            Err(error) if error.is_elsewhere() => why = if tried == 0 { error } else { why },
            found => return found,
        }
    }
    Err(why)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::archiving::fixture::{archive_in, formed_at};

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
}
