//! Detects that an archive's shards may belong to two histories, because the cluster's volumes were rolled back.

use ferrymq_archive::{Archive, ArchiveError};
use ferrymq_catalogue::Upto;
use futures::{StreamExt as _, stream};

use super::shard::reaches;
use crate::archiving::{base::is_passing, read_to_restore};

/// Returns a warning if the restore target may lie after a rollback of the volumes. A shard that had changed since they
/// were copied is no longer archived, and has a note that says so. The others continue, including acknowledgements of
/// messages forwarded to that shard.
pub(super) async fn warning(archive: &Archive, upto: Upto) -> Result<Option<String>, ArchiveError> {
    // Include shards that the catalogue no longer lists, because it may be one of the groups that continued.
    let groups = read_to_restore(|| archive.groups()).await?;
    let asked =
        stream::iter(groups).map(|group| async move { (group, read_to_restore(|| archive.last_astray(group)).await) });
    let notes: Vec<_> = asked.buffered(4).collect().await;
    let mut first = None;
    for (group, note) in notes {
        let Some(next) = unless_unreadable(note)?.flatten() else { continue };
        if let Upto::Time(time) = upto {
            let firsts = unless_unreadable(read_to_restore(|| archive.log_from(group, 0)).await)?.unwrap_or_default();
            // The first history was still running at that time.
            if unless_unreadable(reaches(archive, group, &firsts, next, time).await)? == Some(true) {
                return Ok(None);
            }
        }
        first = first.or(Some(group));
    }
    Ok(first.map(|group| {
        format!(
            "the volumes of the cluster were brought back as they were earlier, and shard {group} was archived no more, while \
             others may have been: messages that were passed on since can be in neither queue, and a queue that was deleted \
             since can be gone with messages of before; a restore to a time before the volumes were brought back has them"
        )
    }))
}

/// Turns a permanent read error into `None`. A shard that a restore does not need must not block it.
fn unless_unreadable<T>(read: Result<T, ArchiveError>) -> Result<Option<T>, ArchiveError> {
    match read {
        Err(error) if !is_passing(&error) => {
            tracing::warn!(%error, "it is not known whether a shard was archived no more, or since when");
            Ok(None)
        }
        read => read.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{Archive, Key, LogPart};
    use tempfile::TempDir;

    use crate::archiving::{
        fixture::{archive_in, commands_at, formed_at},
        source::{RestoreTarget, find},
    };

    #[tokio::test]
    async fn a_restore_says_that_volumes_were_brought_back_unless_it_is_known_to_end_before_that() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        formed_at(10, &archive).await;
        // Shard 1 was idle when the volumes were copied at 25, and goes on once they are brought back at 40.
        archive.put_log(LogPart { group: 1, ..commands_at(&[20, 50]) }).await.unwrap();
        archive.put_log(LogPart { group: 2, ..commands_at(&[20, 30]) }).await.unwrap();
        assert!(find(&archive, &RestoreTarget::Latest, false).await.unwrap().restoration.missing.is_empty());
        archive.note_astray(2, 2).await.unwrap();
        for target in [RestoreTarget::Latest, RestoreTarget::Time(60)] {
            let restoration = find(&archive, &target, false).await.unwrap().restoration;
            let [said] = &restoration.missing[..] else { panic!("{restoration:?}") };
            assert!(said.contains("were brought back") && said.contains("shard 2 "), "{said}");
        }
        assert!(find(&archive, &RestoreTarget::Time(30), false).await.unwrap().restoration.missing.is_empty());
    }

    #[tokio::test]
    async fn a_shard_that_is_not_restored_and_cannot_be_read_is_not_in_the_way() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        formed_at(10, &archive).await;
        let key = Key::new(b"a key of more than 16 bytes").unwrap();
        let with_key = Archive::new(archive.destination().clone(), archive.cluster(), Some(key));
        with_key.put_log(LogPart { group: 99, ..commands_at(&[20]) }).await.unwrap();
        archive.note_astray(99, 1).await.unwrap();
        assert_eq!(find(&archive, &RestoreTarget::Time(30), false).await.unwrap().restoration.missing.len(), 1);
    }
}
