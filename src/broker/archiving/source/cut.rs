//! A shard's part of a backup, in the form that the new cluster's catalogue stores.

use std::collections::BTreeMap;

use ferrymq_archive::{Archive, ArchiveError, ShardCut};
use ferrymq_catalogue::{ShardSource, Upto, skipped_at};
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

/// What a restore must know of a backup to filter the entries after its cuts.
#[derive(Default)]
pub(crate) struct BackupTail {
    /// By shard. The catalogue forgets the ends of the shards that are restored.
    pub(crate) extents: BTreeMap<u32, BackupExtent>,
    /// No log of the backup has reached this offset.
    pub(crate) unused_offset: u64,
}

impl BackupTail {
    /// Reads the record of the backup that `what` of a restoration names.
    pub(crate) async fn read(archive: &Archive, what: &str) -> Result<Self, ArchiveError> {
        let Some(name) = what.strip_prefix(BACKUP) else { return Ok(Self::default()) };
        let backup = read_to_restore(|| archive.backup(name)).await?;
        let extent =
            |cut: &ShardCut| BackupExtent { forwarded: cut.forwarded_upto.unwrap_or(u64::MAX), end: cut.last() };
        let extents = backup.shards.iter().map(|cut| (cut.group, extent(cut))).collect();
        Ok(Self { extents, unused_offset: skipped_at(backup.ended_at) })
    }
}
