//! Retries reads from an archive that may be briefly unreachable.

use std::time::Duration;

use ferrymq_archive::ArchiveError;
use tokio::time::{Instant, sleep};

use super::base::{PATIENCE, PAUSE, is_passing};

/// How long a restore retries a read. Much shorter than for a backup, because nothing is reported meanwhile and the
/// address may be wrong.
const PATIENCE_TO_RESTORE: Duration = Duration::from_secs(15);

/// Reads for a backup, tolerating an outage of some minutes.
pub(crate) async fn read_patiently<T, F>(read: impl Fn() -> F) -> Result<T, ArchiveError>
where
    F: Future<Output = Result<T, ArchiveError>>,
{
    read_within(PATIENCE, read).await
}

/// Reads for a restore, tolerating a brief outage.
pub(crate) async fn read_to_restore<T, F>(read: impl Fn() -> F) -> Result<T, ArchiveError>
where
    F: Future<Output = Result<T, ArchiveError>>,
{
    read_within(PATIENCE_TO_RESTORE, read).await
}

/// Turns the error for a damaged or missing object into `None`.
pub(super) fn unless_lost<T>(read: Result<T, ArchiveError>) -> Result<Option<T>, ArchiveError> {
    match read {
        Err(error) if error.is_lost() => Ok(None),
        read => read.map(Some),
    }
}

/// Retries `read` for up to `patience`. Fails at once if the object is damaged, missing or refused.
async fn read_within<T, F>(patience: Duration, read: impl Fn() -> F) -> Result<T, ArchiveError>
where
    F: Future<Output = Result<T, ArchiveError>>,
{
    // Count from the first failure, because one unanswered request takes longer than `patience`.
    let mut failed: Option<Instant> = None;
    loop {
        match read().await {
            Err(error) if is_passing(&error) && failed.get_or_insert_with(Instant::now).elapsed() < patience => {}
            found => return found,
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, future::ready, os::unix::fs::symlink};

    use ferrymq_archive::{Archive, ArchiveLocation, Destination};
    use tempfile::TempDir;

    use super::*;

    #[tokio::test]
    async fn a_read_that_fails_is_tried_again_for_a_while_and_one_of_what_is_missing_is_not() {
        let directory = TempDir::new().unwrap();
        let place = ArchiveLocation::Directory { path: directory.path().to_owned() };
        let archive = Archive::new(Destination::open(place).unwrap(), "shop/orders/1", None);
        // A link to itself cannot be read, and is not missing.
        let file = directory.path().join(archive.name_of_cluster());
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        symlink(&file, &file).unwrap();
        let mut failures = Vec::new();
        for _ in 0..30 {
            failures.push(archive.cluster_record().await.unwrap_err());
        }
        let missing = archive.backup("nothing").await.unwrap_err();
        tokio::time::pause();
        let moment = failures.split_off(27);
        for (errors, is_read) in [(moment, true), (failures, false), (vec![missing], false)] {
            let errors = RefCell::new(errors);
            let read = read_to_restore(|| ready(errors.borrow_mut().pop().map_or(Ok(()), Err))).await;
            assert_eq!(read.is_ok(), is_read, "{read:?}");
        }
    }
}
