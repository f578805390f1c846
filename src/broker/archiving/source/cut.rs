//! A shard's part of a backup, in the form that the new cluster's catalogue stores.

use std::collections::BTreeMap;

use ferrymq_archive::{Archive, ArchiveError, ShardCut};
use ferrymq_catalogue::{ShardSource, Upto};
use ferrymq_queue::BackupExtent;

use super::BACKUP;
use crate::archiving::read_to_restore;

/// Converts a backup's cut to a source. Records are decoded by position, so the cut's index goes into the digest
/// instead of a new field. An earlier version sees an unknown digest format, skips the comparison, and restores all
/// entries unfiltered.
pub(super) fn source_of_cut(cut: ShardCut) -> ShardSource {
    let last = cut.last();
    let digest = if last > cut.upto { format!("{}@{}", cut.upto, cut.digest) } else { cut.digest };
    ShardSource { group: cut.group, base: Some(cut.base), upto: Upto::Index(last), digest: Some(digest) }
}

/// Returns the extent of each shard in the backup that `what` of a restoration names. The catalogue forgets those of the
/// shards that are restored.
pub(crate) async fn extents_of_backup(
    archive: &Archive,
    what: &str,
) -> Result<BTreeMap<u32, BackupExtent>, ArchiveError> {
    let Some(name) = what.strip_prefix(BACKUP) else { return Ok(BTreeMap::new()) };
    let backup = read_to_restore(|| archive.backup(name)).await?;
    let extent = |cut: &ShardCut| BackupExtent { forwarded: cut.forwarded_upto.unwrap_or(u64::MAX), end: cut.last() };
    Ok(backup.shards.iter().map(|cut| (cut.group, extent(cut))).collect())
}
