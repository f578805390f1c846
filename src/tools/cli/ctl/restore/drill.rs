//! A trial restore of a backup. The result is compared with the backup and then removed.

use std::{path::Path, time::Instant};

use ferrymq_admin_api::RestoreOrder;

use super::{RestoreError, directory::NewDirectory, last_of, make};
use crate::{
    ctl::{
        Answer,
        backup::{self, ArchiveArguments},
    },
    dev::DataDirectory,
};

/// Restores `backup` in `directory` and returns the output to print. The restoring broker compares the digest of each
/// shard's state with the backup's.
///
/// # Errors
///
/// [`RestoreError`]. The created files are removed, as they are on success.
pub(in crate::ctl) async fn run(
    arguments: &ArchiveArguments,
    backup: &str,
    directory: &Path,
) -> Result<Answer, RestoreError> {
    let began = Instant::now();
    let source = backup::configuration(arguments)?;
    let archive = ferrymq_server::open_archive(&source).map_err(backup::BackupError::from)?;
    let (cluster, _) = backup::one(&archive).await?;
    backup::has_backup(&archive, backup).await?;
    let name = last_of(cluster.name()).to_owned();
    // Dropping this removes the created files.
    let _directory = NewDirectory::take(directory, &name)?;
    let place = DataDirectory::take(directory, &name)?;
    let order = RestoreOrder { backup: Some(backup.to_owned()), ..RestoreOrder::default() };
    let made = make(order, source, &cluster, &place, &name).await?;
    let (shards, took) = (made.shards, began.elapsed().as_secs_f64());
    Ok(format!(
        "backup {backup} of {} can be restored: all of its {shards} shards are as they were backed up ({took:.1} s)\n",
        made.folder
    )
    .into())
}
