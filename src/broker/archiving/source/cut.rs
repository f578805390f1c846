//! What a backup has of a shard, as the catalogue of a new cluster keeps it.

use ferrymq_archive::ShardCut;
use ferrymq_catalogue::{ShardSource, Upto};

/// What a backup has of a shard. Records are read by position, so the entry of the cut is in no field of its own: an earlier
/// version takes it for another format of the digest, compares nothing, and takes all entries as a whole.
pub(super) fn source_of_cut(cut: ShardCut) -> ShardSource {
    let last = cut.last();
    let digest = if last > cut.upto { format!("{}@{}", cut.upto, cut.digest) } else { cut.digest };
    ShardSource { group: cut.group, base: Some(cut.base), upto: Upto::Index(last), digest: Some(digest) }
}
