//! What a shard is made of that is in the place of one that was given up.

use std::collections::BTreeMap;

use ferrymq_archive::Archive;
use ferrymq_catalogue::{Catalogue, ShardSource, Upto};

use super::shard::{or_unfinished, source};
use crate::archiving::SourceError;

/// A shard that has taken the place of one that was given up.
pub(super) struct Heir {
    pub(super) shard: u32,
    /// Those that had its queues before it, the last one first: each was given up.
    before: Vec<u32>,
    /// One that the catalogue still names: no shard has begun in its place.
    begins_with: Option<u32>,
    has_queues: bool,
}

impl Heir {
    /// Those among the shards of a catalogue. `ever` has all that its `heirs` had at some time.
    pub(super) fn all(catalogue: &Catalogue, ever: &BTreeMap<u32, u32>) -> Vec<Self> {
        // What is read from an archive may lead in a circle.
        let lost = |heir: &u32| ever.get(heir).copied().filter(|lost| lost < heir);
        let heir = |shard: &u32| Self {
            shard: *shard,
            before: std::iter::successors(lost(shard), lost).collect(),
            begins_with: catalogue.heirs.get(shard).copied(),
            has_queues: !catalogue.queues_of_shard(*shard).is_empty(),
        };
        ever.keys().filter(|shard| catalogue.records.shards.contains_key(*shard)).map(heir).collect()
    }

    /// What it is made of. Until its first base, what its queues have is archived only as that of a shard before it. That is
    /// added to `missing`; and where it may have got more since, it is taken only where something may be left out.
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
                // Not so for the one that had the queues at that moment: another time gives their messages, and that is to be said.
                Err(SourceError::NoBase { .. } | SourceError::Gap { .. }) if self.begins_with != Some(lost) => continue,
                Err(error) => return Err(error),
            };
            // One that is archived later had a leader, and that confirms before the catalogue hears of it.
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
