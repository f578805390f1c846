//! What a backup has of a shard, as the catalogue of a new cluster keeps it.

use ferrymq_archive::ShardCut;

use crate::catalogue::{ShardSource, Upto};

impl ShardSource {
    /// What a backup has of a shard. Records are read by position, so the entry of the cut is in no field of its own: an earlier
    /// version takes it for another format of the digest, compares nothing, and takes all entries as a whole.
    pub(crate) fn of_cut(cut: ShardCut) -> Self {
        let last = cut.last();
        let digest = if last > cut.upto { format!("{}@{}", cut.upto, cut.digest) } else { cut.digest };
        Self { group: cut.group, base: Some(cut.base), upto: Upto::Index(last), digest: Some(digest) }
    }

    /// What is taken as a whole, with its digest; and the index of its last entry, where there are more behind that, of which only
    /// what was published is taken.
    pub(crate) fn split(&self) -> (Self, Option<u64>) {
        let cut = self.digest.as_deref().and_then(|digest| digest.split_once('@'));
        let cut = cut.and_then(|(cut, digest)| Some((cut.parse::<u64>().ok()?, digest)));
        let Some((cut, digest)) = cut else { return (self.clone(), None) };
        let whole = Self { upto: Upto::Index(cut), digest: Some(digest.to_owned()), ..self.clone() };
        (whole, Some(cut))
    }
}
