//! Restoring a cluster from another one's data: the effect on the catalogue, and the progress.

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

/// How many queue and node numbers are skipped after the last known one. The catalogue's log may end earlier than those
/// of the shards, so they may know numbers that it does not. Such queues are deleted. A new node with such a number
/// would be mistaken for the old one, and its requests would count as duplicates.
pub const NUMBERS_LEFT_OUT: u64 = 1 << 20;

/// From this level on, a shard that loses its majority before it is restored is created again.
pub const LEVEL_OF_RESTORING_AGAIN: u32 = 4;

/// The point up to which a shard is restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Upto {
    /// The entry with this index is the last.
    Index(u64),
    /// Entries that a leader appended before this time, in milliseconds since 1970.
    Time(u64),
    /// All entries.
    Latest,
}

/// Where to find a shard's data in the archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardSource {
    /// The number that the shard has in the archive.
    pub group: u32,
    /// The base to start from; `None` for the beginning of the log.
    pub base: Option<String>,
    /// Where the restore ends.
    pub upto: Upto,
    /// The digest of the final state, if known; or, as `INDEX@DIGEST`, of the state after an earlier entry: see
    /// [`ShardSource::split`].
    pub digest: Option<String>,
}

impl ShardSource {
    /// Returns the part that is restored in full, with its digest. Also returns the index of its last entry if more
    /// entries follow, from which only the publishes are restored.
    pub fn split(&self) -> (Self, Option<u64>) {
        let cut = self.digest.as_deref().and_then(|digest| digest.split_once('@'));
        let cut = cut.and_then(|(cut, digest)| Some((cut.parse::<u64>().ok()?, digest)));
        let Some((cut, digest)) = cut else { return (self.clone(), None) };
        let whole = Self { upto: Upto::Index(cut), digest: Some(digest.to_owned()), ..self.clone() };
        (whole, Some(cut))
    }
}

/// The source and the progress of a cluster's restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restoration {
    /// The folder of the archive.
    pub cluster: String,
    /// A description of what is restored, such as `backup nightly`.
    pub what: String,
    /// Whether damaged or missing data is skipped.
    pub allow_partial: bool,
    /// The total number of shards to restore.
    pub shards: u32,
    /// The shards that are not restored yet.
    pub left: BTreeMap<u32, ShardSource>,
    /// What was left out, a sentence each.
    pub missing: Vec<String>,
    /// Why a shard is not restored, or what is left out of it, a sentence each.
    pub problems: BTreeMap<u32, String>,
}

/// The parameters for forming a cluster from another one's data.
#[derive(Clone, Serialize, Deserialize)]
pub struct RestoredFormation {
    /// The cluster's id.
    pub cluster_id: String,
    /// The number of replicas for a queue that does not specify one.
    pub default_mirrors: u8,
    /// The number of the first of `nodes`, which are numbered in order. No node of the source cluster had it.
    pub first_node: u64,
    /// The nodes.
    pub nodes: Vec<NodeRecord>,
    /// Users to add. They replace restored users of the same name.
    pub users: Vec<(String, UserRecord)>,
    /// A snapshot of the source cluster's catalogue.
    pub saved: Vec<u8>,
    /// What is to be restored.
    pub restoration: Restoration,
}

impl Catalogue {
    /// Forms the cluster from another cluster's catalogue.
    pub(crate) fn form_restored(&mut self, formation: RestoredFormation) -> Answer {
        if self.is_formed() {
            return Answer::Done;
        }
        let version = self.user_index.version + 1;
        *self = match machine::read_saved(&formation.saved) {
            Ok(restored) => restored,
            Err(reason) => {
                // A newer format implies a higher level. Nodes that know it are formed now, so this copy must not get
                // past this entry.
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

    /// Clears the owners of topics and users. The next resource to declare one owns it.
    fn await_owners(&mut self) {
        for topic in self.records.topics.values_mut() {
            topic.spec.owner_uid.clear();
        }
        self.users.await_owners();
    }

    /// Places all shards again. A shard with archived data is created on one node, which then replicates it to the
    /// others.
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

    /// Node `instead` has replaced node `gone`, and takes over the shards that `gone` was to restore from the archive.
    pub(crate) fn restore_anew(&mut self, gone: u64, instead: u64) {
        let made_there =
            |shard: &u32| self.records.shards.get(shard).is_some_and(|record| record.first_voters.contains(&gone));
        let left = self.restoration.iter().flat_map(|restoration| restoration.left.keys());
        let lost: Vec<u32> = left.copied().filter(made_there).collect();
        lost.into_iter().for_each(|shard| self.make_anew(shard, instead));
    }

    /// Restarts the restore of a shard that has permanently lost its majority. No client is admitted until it counts as
    /// restored, so the archive has all of its data.
    pub(crate) fn restore_again(&mut self, shard: u32) -> Answer {
        // Raise the level whatever the outcome: a broker that does not know this command cannot get past it.
        self.level = self.level.max(LEVEL_OF_RESTORING_AGAIN);
        let record = self.records.shards.get(&shard).filter(|_| self.source_of(shard).is_some());
        let maker = record.and_then(|it| it.placed_on.get(&it.preferred).or_else(|| it.placed_on.first()).copied());
        if let Some(maker) = maker {
            self.make_anew(shard, maker);
        }
        Answer::Done
    }

    /// Has node `by` restore a shard from the archive under a new number: any node may have leftovers of an earlier
    /// attempt, which must not get into it.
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

    /// Moves the replicas of unrestored shards off the long-absent nodes in `away`, as far as other nodes are
    /// available. Other nodes recreate the leaderless shards in `anew`.
    pub(crate) fn restore_without(&mut self, away: &BTreeSet<u64>, anew: &BTreeSet<u32>) -> Answer {
        // Each step takes a replica off an absent node, so the loop terminates.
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

    /// Whether another node can take over a replica of an unrestored shard from a node in `away`.
    pub fn has_places_to_give(&self, away: &BTreeSet<u64>) -> bool {
        self.place_to_give(away).is_some()
    }

    /// Returns the unrestored shards that only `nodes` are assigned to create from the archive, although others could.
    pub fn made_only_by(&self, nodes: &BTreeSet<u64>) -> BTreeSet<u32> {
        let left = self.restoration.iter().flat_map(|restoration| restoration.left.keys().copied());
        let has_others =
            |it: &ShardRecord| it.placed_on.iter().copied().chain(self.homes()).any(|node| !nodes.contains(&node));
        let is_theirs = |it: &ShardRecord| it.first_voters.is_subset(nodes) && has_others(it);
        left.filter(|shard| self.records.shards.get(shard).is_some_and(is_theirs)).collect()
    }

    /// Returns an unrestored shard, a node in `away` that it is placed on, and a node that could hold it instead.
    fn place_to_give(&self, away: &BTreeSet<u64>) -> Option<(u32, u64, u64)> {
        let mut left = self.restoration.iter().flat_map(|restoration| restoration.left.keys().copied());
        left.find_map(|shard| {
            let from = *self.records.shards.get(&shard)?.placed_on.intersection(away).next()?;
            Some((shard, from, self.replacement(shard, from, away)?))
        })
    }

    /// Whether a shard that has all its mirrors may count as restored, after which its source is forgotten. A shard
    /// that exists only on the node that created it waits for all others: until clients are admitted, the archive has
    /// all its data, and it is recreated if that node loses its volume.
    pub fn may_count_as_restored(&self, shard: u32) -> bool {
        let Some(restoration) = self.restoration.as_ref().filter(|it| it.left.contains_key(&shard)) else {
            return false;
        };
        !self.records.shards.get(&shard).is_some_and(is_only_at_its_maker)
            || restoration.left.keys().all(|other| self.waits_for_the_rest(*other))
    }

    /// Whether a shard that does not count as restored yet is complete, and only waits for other shards.
    pub fn waits_for_the_rest(&self, shard: u32) -> bool {
        self.records.shards.get(&shard).is_some_and(|record| record.begun && is_only_at_its_maker(record))
    }

    /// Records that a shard is fully restored on all nodes that it is placed on.
    pub(crate) fn shard_restored(&mut self, shard: u32) -> Answer {
        if let Some(restoration) = &mut self.restoration {
            let left_out = restoration.problems.remove(&shard);
            if restoration.left.remove(&shard).is_some() {
                restoration.missing.extend(left_out);
            }
        }
        Answer::Done
    }

    /// Records why a shard is not restored yet, or only in part.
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

    /// Returns the current incarnation of a shard, as the source of forwarded messages. Each restore starts a new one,
    /// even if the cluster reuses its old id, because a restore skips node numbers.
    pub fn incarnation(&self, shard: u32) -> Incarnation {
        let generation = self.records.next_node / NUMBERS_LEFT_OUT;
        Incarnation { cluster: ClusterTag::of(&format!("{}/{generation}", self.records.cluster_id)), shard }
    }

    /// Whether any shard is not restored yet.
    pub fn is_restoring(&self) -> bool {
        self.restoration.as_ref().is_some_and(|restoration| !restoration.left.is_empty())
    }

    /// Returns a shard's source in the archive, while it is not fully restored.
    pub fn source_of(&self, shard: u32) -> Option<&ShardSource> {
        self.restoration.as_ref()?.left.get(&shard)
    }
}

/// Whether a shard has one mirror, on the node that creates it. A shard that was moved is not recreated if its node is
/// lost.
fn is_only_at_its_maker(shard: &ShardRecord) -> bool {
    shard.mirrors == 1 && shard.placed_on == shard.first_voters
}

#[cfg(test)]
mod tests;
