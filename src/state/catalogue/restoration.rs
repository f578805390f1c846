//! A cluster that begins with what another one had: the effect of that on the catalogue, and how far it is.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_queue::{ClusterTag, Incarnation};
use serde::{Deserialize, Serialize};

use super::{
    Catalogue,
    apply::denied,
    command::{Answer, Denied},
    machine,
    records::{NodeRecord, ShardRecord, UserRecord},
};
use crate::{LATEST_LEVEL, OUTGROWN};

/// Numbers of queues, and of nodes, that are left out behind the last one that is known: shards may know of some that the
/// catalogue, which may end earlier, does not. Such queues are deleted. Another node of such a number would be taken for the
/// one that had it: what it sends would count as sent already.
pub const NUMBERS_LEFT_OUT: u64 = 1 << 20;

/// The level from which on a shard is made again that has lost its majority before it was restored.
pub const LEVEL_OF_RESTORING_AGAIN: u32 = 4;

/// Up to where a shard is restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Upto {
    /// The entry with this index is the last.
    Index(u64),
    /// Entries that a leader took before then, in milliseconds since 1970.
    Time(u64),
    /// All there are.
    Latest,
}

/// Where what a shard had is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardSource {
    /// The number that the shard has in the archive.
    pub group: u32,
    /// The base to begin with; from the beginning of the log where there is none.
    pub base: Option<String>,
    /// Where the restore ends.
    pub upto: Upto,
    /// Of the state then, where that is known; or, as `INDEX@DIGEST`, of that after an earlier entry: see [`ShardSource::split`].
    pub digest: Option<String>,
}

impl ShardSource {
    /// What is taken as a whole, with its digest; and the index of its last entry, where there are more behind that, of which only
    /// what was published is taken.
    pub fn split(&self) -> (Self, Option<u64>) {
        let cut = self.digest.as_deref().and_then(|digest| digest.split_once('@'));
        let cut = cut.and_then(|(cut, digest)| Some((cut.parse::<u64>().ok()?, digest)));
        let Some((cut, digest)) = cut else { return (self.clone(), None) };
        let whole = Self { upto: Upto::Index(cut), digest: Some(digest.to_owned()), ..self.clone() };
        (whole, Some(cut))
    }
}

/// What a cluster was made of, and how far it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restoration {
    /// The folder of the archive.
    pub cluster: String,
    /// What of it, in words: `backup nightly`.
    pub what: String,
    /// What is damaged or missing is left out.
    pub allow_partial: bool,
    /// Shards that there are to restore.
    pub shards: u32,
    /// Those that are not restored yet.
    pub left: BTreeMap<u32, ShardSource>,
    /// What was left out, a sentence each.
    pub missing: Vec<String>,
    /// Why a shard is not restored, or what is left out of it, a sentence each.
    pub problems: BTreeMap<u32, String>,
}

/// A cluster to be formed of what another one had.
#[derive(Clone, Serialize, Deserialize)]
pub struct RestoredFormation {
    /// The cluster's id.
    pub cluster_id: String,
    /// Replicas of a queue that asks for no number.
    pub default_mirrors: u8,
    /// Its nodes, in order; the first of them has this number, which no node of the other cluster had.
    pub first_node: u64,
    /// The nodes.
    pub nodes: Vec<NodeRecord>,
    /// Users besides those that there were; of the same name, these count.
    pub users: Vec<(String, UserRecord)>,
    /// The catalogue that the other cluster had, as its snapshot.
    pub saved: Vec<u8>,
    /// What is to be restored.
    pub restoration: Restoration,
}

impl Catalogue {
    /// Begins with what another cluster had.
    pub(crate) fn form_restored(&mut self, formation: RestoredFormation) -> Answer {
        if self.is_formed() {
            return Answer::Done;
        }
        let version = self.user_index.version + 1;
        *self = match machine::read_saved(&formation.saved) {
            Ok(restored) => restored,
            Err(reason) => {
                // A newer format is of a higher level. Those who know it are formed now: this copy must not get past it.
                if reason == OUTGROWN {
                    self.level = LATEST_LEVEL + 1;
                }
                return denied(Denied::Not { reason });
            }
        };
        self.user_index.version = version;
        self.remove_exclusive(|_| true);
        let default_before = usize::from(self.records.default_mirrors.max(1)).min(self.homes().count().max(1));
        self.records.cluster_id = formation.cluster_id;
        self.records.default_mirrors = formation.default_mirrors;
        self.records.nodes = (formation.first_node..).zip(formation.nodes).collect();
        self.records.next_node = self.records.nodes.keys().next_back().copied().unwrap_or(0);
        self.records.next_queue += NUMBERS_LEFT_OUT;
        self.draining.clear();
        self.heirs.clear();
        self.given_up.clear();
        self.parts = None;
        self.take_in(formation.users);
        self.await_owners();
        self.place_restored(default_before, &formation.restoration);
        self.shard_for(formation.default_mirrors);
        self.restoration = Some(formation.restoration);
        Answer::Done
    }

    /// Whoever declares a topic or a user next has it.
    fn await_owners(&mut self) {
        for topic in self.records.topics.values_mut() {
            topic.spec.owner_uid.clear();
        }
        self.users.await_owners();
    }

    /// Places all shards anew. Those of which there is something are made on one node, which fills the others then.
    fn place_restored(&mut self, default_before: usize, restoration: &Restoration) {
        let homes: Vec<u64> = self.homes().collect();
        let shards: Vec<(u32, usize)> =
            self.records.shards.iter().map(|(id, shard)| (*id, usize::from(shard.mirrors))).collect();
        for (turn, (id, mirrors)) in shards.into_iter().enumerate() {
            let wanted = if mirrors == default_before { usize::from(self.records.default_mirrors) } else { mirrors };
            let mirrors = wanted.clamp(1, homes.len().max(1));
            let Some((placed_on, preferred)) = self.spread(&homes, turn, mirrors) else { continue };
            let of_archive = restoration.left.contains_key(&id);
            let first_voters = if of_archive { BTreeSet::from([preferred]) } else { placed_on.clone() };
            let mirrors = u8::try_from(mirrors).unwrap_or(u8::MAX);
            let record = ShardRecord { mirrors, first_voters, begun: false, placed_on, preferred };
            self.records.shards.insert(id, record);
        }
    }

    /// A node is gone, and another has come in its place, which makes what the first was to make of what the archive has.
    pub(crate) fn restore_anew(&mut self, gone: u64, instead: u64) {
        let made_there =
            |shard: &u32| self.records.shards.get(shard).is_some_and(|record| record.first_voters.contains(&gone));
        let left = self.restoration.iter().flat_map(|restoration| restoration.left.keys());
        let lost: Vec<u32> = left.copied().filter(made_there).collect();
        lost.into_iter().for_each(|shard| self.make_anew(shard, instead));
    }

    /// A shard has lost its majority for good. Until it counts as restored no client is let in, so the archive has all of it.
    pub(crate) fn restore_again(&mut self, shard: u32) -> Answer {
        // Whatever comes of it: who does not know this command does not get past it.
        self.level = self.level.max(LEVEL_OF_RESTORING_AGAIN);
        let record = self.records.shards.get(&shard).filter(|_| self.source_of(shard).is_some());
        let maker = record.and_then(|it| it.placed_on.get(&it.preferred).or_else(|| it.placed_on.first()).copied());
        if let Some(maker) = maker {
            self.make_anew(shard, maker);
        }
        Answer::Done
    }

    /// A shard is made of what the archive has by this node, and as another one: some of an earlier attempt may lie on any node, and
    /// must not get into it.
    fn make_anew(&mut self, shard: u32, by: u64) {
        self.replace_shard(shard);
        let another = self.records.next_shard;
        if let Some(record) = self.records.shards.get_mut(&another) {
            record.first_voters = BTreeSet::from([by]);
        }
        if let Some(restoration) = &mut self.restoration {
            restoration.problems.remove(&shard);
            let source = restoration.left.remove(&shard);
            restoration.left.extend(source.map(|source| (another, source)));
        }
    }

    /// Nodes have been away for long. What is not restored yet goes to others, as far as there are any; these shards, which nobody
    /// leads, are made by others.
    pub(crate) fn restore_without(&mut self, away: &BTreeSet<u64>, anew: &BTreeSet<u32>) -> Answer {
        // Each step leaves one of them with less, so there is an end.
        while let Some((shard, from, to)) = self.place_to_give(away) {
            self.move_replica(shard, from, to);
        }
        for shard in self.made_only_by(away).into_iter().filter(|shard| anew.contains(shard)) {
            let Some(record) = self.records.shards.get(&shard) else { continue };
            let others: Vec<u64> = record.placed_on.difference(away).copied().collect();
            let turn = (shard as usize).checked_rem(others.len());
            if let Some(by) = turn.and_then(|turn| others.get(turn)) {
                self.make_anew(shard, *by);
            }
        }
        Answer::Done
    }

    /// Whether others can have what these nodes are to hold of what is not restored yet.
    pub fn has_places_to_give(&self, away: &BTreeSet<u64>) -> bool {
        self.place_to_give(away).is_some()
    }

    /// Shards that are not restored yet, and that only these nodes are to make of what the archive has, though others could.
    pub fn made_only_by(&self, nodes: &BTreeSet<u64>) -> BTreeSet<u32> {
        let left = self.restoration.iter().flat_map(|restoration| restoration.left.keys().copied());
        let has_others =
            |it: &ShardRecord| it.placed_on.iter().copied().chain(self.homes()).any(|node| !nodes.contains(&node));
        let is_theirs = |it: &ShardRecord| it.first_voters.is_subset(nodes) && has_others(it);
        left.filter(|shard| self.records.shards.get(shard).is_some_and(is_theirs)).collect()
    }

    /// A shard that is not restored yet, one of these nodes, which is to hold it, and another one that could instead.
    fn place_to_give(&self, away: &BTreeSet<u64>) -> Option<(u32, u64, u64)> {
        let mut left = self.restoration.iter().flat_map(|restoration| restoration.left.keys().copied());
        left.find_map(|shard| {
            let from = *self.records.shards.get(&shard)?.placed_on.intersection(away).next()?;
            Some((shard, from, self.replacement(shard, from, away)?))
        })
    }

    /// Whether a shard that has all of its mirrors may count as restored, after which nobody knows any more where it came from.
    /// One that is only where it was made waits for all others: until clients are let in it has nothing that the archive has not,
    /// and is made anew where that node loses its volume.
    pub fn may_count_as_restored(&self, shard: u32) -> bool {
        let Some(restoration) = self.restoration.as_ref().filter(|it| it.left.contains_key(&shard)) else {
            return false;
        };
        !self.records.shards.get(&shard).is_some_and(is_only_at_its_maker)
            || restoration.left.keys().all(|other| self.waits_for_the_rest(*other))
    }

    /// Whether a shard that does not count as restored yet has all that it is to have, and only waits for others.
    pub fn waits_for_the_rest(&self, shard: u32) -> bool {
        self.records.shards.get(&shard).is_some_and(|record| record.begun && is_only_at_its_maker(record))
    }

    /// A shard has all that it had, on all nodes that are to hold it.
    pub(crate) fn shard_restored(&mut self, shard: u32) -> Answer {
        if let Some(restoration) = &mut self.restoration {
            let left_out = restoration.problems.remove(&shard);
            if restoration.left.remove(&shard).is_some() {
                restoration.missing.extend(left_out);
            }
        }
        Answer::Done
    }

    /// A shard is not restored yet, or not all of it, for this reason.
    pub(crate) fn restore_problem(&mut self, shard: u32, problem: String) -> Answer {
        if let Some(restoration) = self.restoration.as_mut().filter(|restoration| restoration.left.contains_key(&shard))
        {
            restoration.problems.remove(&shard);
            if !problem.is_empty() {
                restoration.problems.insert(shard, problem);
            }
        }
        Answer::Done
    }

    /// Returns the present history of a shard, as the source of forwarded messages. It is a new one after each restore, also where
    /// the cluster was given its old id again: a restore leaves out numbers of nodes.
    pub fn incarnation(&self, shard: u32) -> Incarnation {
        let generation = self.records.next_node / NUMBERS_LEFT_OUT;
        Incarnation { cluster: ClusterTag::of(&format!("{}/{generation}", self.records.cluster_id)), shard }
    }

    /// Something of what another cluster had is not there yet.
    pub fn is_restoring(&self) -> bool {
        self.restoration.as_ref().is_some_and(|restoration| !restoration.left.is_empty())
    }

    /// A shard is made of what an archive has, and does not have all of it yet.
    pub fn source_of(&self, shard: u32) -> Option<&ShardSource> {
        self.restoration.as_ref()?.left.get(&shard)
    }
}

/// Whether a shard has one mirror, on the node that makes it. One that was moved is not made anew where its node is lost.
fn is_only_at_its_maker(shard: &ShardRecord) -> bool {
    shard.mirrors == 1 && shard.placed_on == shard.first_voters
}

#[cfg(test)]
mod tests;
