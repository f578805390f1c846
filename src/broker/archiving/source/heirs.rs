//! Finds the restore source of a shard that replaced one that was given up.

use std::collections::BTreeMap;

use ferrymq_archive::Archive;
use ferrymq_catalogue::{Catalogue, ShardSource, Upto};

use super::shard::{or_unfinished, source};
use crate::archiving::SourceError;

/// A shard that has taken the place of one that was given up.
pub(super) struct Heir {
    pub(super) shard: u32,
    /// The shards that held its queues before, latest first. Each was given up.
    before: Vec<u32>,
    /// The predecessor that the catalogue still lists, because no shard has begun in its place.
    begins_with: Option<u32>,
    has_queues: bool,
}

impl Heir {
    /// Returns the heirs among the shards of `catalogue`. `ever` holds every entry that its `heirs` ever had.
    pub(super) fn all(catalogue: &Catalogue, ever: &BTreeMap<u32, u32>) -> Vec<Self> {
        // Data from an archive may contain a cycle.
        let lost = |heir: &u32| ever.get(heir).copied().filter(|lost| lost < heir);
        let heir = |shard: &u32| Self {
            shard: *shard,
            before: std::iter::successors(lost(shard), lost).collect(),
            begins_with: catalogue.heirs.get(shard).copied(),
            has_queues: !catalogue.queues_of_shard(*shard).is_empty(),
        };
        ever.keys().filter(|shard| catalogue.records.shards.contains_key(*shard)).map(heir).collect()
    }

    /// Returns the heir's source. Until its first base, its queues are archived only under a predecessor. Using that is
    /// reported in `missing`, and requires `allow_partial` if the heir may have received more since.
    pub(super) async fn source(
        &self,
        archive: &Archive,
        upto: Upto,
        allow_partial: bool,
        missing: &mut Vec<String>,
    ) -> Result<Option<ShardSource>, SourceError> {
        let group = self.shard;
        let own = or_unfinished(source(archive, group, upto).await, upto, allow_partial, missing);
        if !matches!(own, Ok(None) | Err(SourceError::NoBase { .. })) {
            return own;
        }
        if !self.has_queues {
            return Ok(None);
        }
        for &lost in &self.before {
            let found = match or_unfinished(source(archive, lost, upto).await, upto, allow_partial, missing) {
                Ok(Some(found)) => found,
                Ok(None) => continue,
                // Do not skip the shard that held the queues at that moment: another target time would restore their
                // messages, and the user must learn that.
                Err(SourceError::NoBase { .. } | SourceError::Gap { .. }) if self.begins_with != Some(lost) => continue,
                Err(error) => return Err(error),
            };
            // An heir that is archived later had a leader, which confirms messages before the catalogue learns of it.
            let may_have_more = own.is_err() || self.begins_with != Some(lost);
            if may_have_more && !allow_partial {
                return Err(SourceError::GivenUp { group, lost });
            }
            missing.push(format!(
                "the queues of shard {group} are as the archive has them in shard {lost}, which was given up: they lack what \
                 was confirmed since, and can have what was acknowledged since, or lost by giving it up"
            ));
            return Ok(Some(found));
        }
        own
    }
}
