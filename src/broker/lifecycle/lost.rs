//! Shards that lost all or too many replicas: the volumes are gone, and the brokers rejoined as new nodes.
//!
//! Such a shard never regains a quorum. A new shard takes over its queues, empty, so that clients can continue, and the
//! loss is logged. If any node has any of its data, however little, the shard is kept until an administrator gives it
//! up, because they may bring the other volumes back. The new shard then starts with that data: see `inherit.rs`. A
//! shard that has no queues, or is not restored yet, is replaced without asking.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, PoisonError},
    time::Duration,
};

use crc_fast::crc32_iscsi;
use ferrymq_catalogue::Command;
use ferrymq_core::Refusal;
use ferrymq_replication::{Group, GroupView, Machine, NodeId};
use futures::future::join_all;
use tokio::time::sleep;

use super::{Lifecycle, PlacementRefusal, removals::Removals};
use crate::{
    gateway::refuse,
    link::{Call, Reply, decode, encode},
    majority::is_majority,
    metadata::CATALOGUE_GROUP,
};

/// How long a node may take to report its state of a shard.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// How often to check the shards that can be replaced without loss, while the catalogue still lists a replaced node.
const LOOK_AT_DISPENSABLE: Duration = Duration::from_secs(5);

/// What becomes of the queues of a shard that is given up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardLoss {
    /// A sentence that names the queues, the data that they keep, and what may be missing.
    pub message: String,
    /// Identifies the node whose replica they continue with, if any, and whether it has all confirmed data.
    pub fingerprint: String,
}

/// When it was decided that a shard is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decided {
    /// A dry run, which only reports what would be lost.
    NotYet,
    /// Now, based on the data that currently survives.
    Now,
    /// Earlier, based on what then survived of this shard or its predecessor. Less may be left now.
    Before,
}

/// A node's surviving state of a shard.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Remains {
    /// The node has some data, or may have some among the data that it set aside.
    pub(crate) there: bool,
    /// The replica has no members, or knows that too many of them have left the cluster. Earlier versions also count
    /// voters that their catalogue does not list yet.
    pub(crate) stuck: bool,
    /// Term and index of its last log entry; zeros if it has none.
    pub(crate) last: (u64, u64),
    /// The voters that it knows; during a membership change, the old and the new set. Empty if it deleted the shard and
    /// now has less than it had.
    pub(crate) sides: Vec<Vec<NodeId>>,
    /// Its last entry when it deleted the shard; zeros if it never did. It votes for no candidate whose log is behind
    /// that.
    pub(crate) had: (u64, u64),
}

impl Remains {
    /// Extracts the state from `reply`. Returns `None` for any other kind of reply.
    pub(super) fn told_in(reply: &Reply) -> Option<Self> {
        let Reply::Shard { there, stuck, last, sides, had } = reply else { return None };
        Some(Self { there: *there, stuck: *stuck, last: *last, sides: sides.clone(), had: *had })
    }

    /// Whether a replica exists but is not open, so that its contents are unknown.
    pub(super) fn is_closed(&self) -> bool {
        self.there && !self.stuck && self.sides.is_empty()
    }

    /// Whether too few of its voters for a quorum are in `nodes`, which lists the whole cluster.
    fn is_short<T>(&self, nodes: &BTreeMap<NodeId, T>) -> bool {
        let count = |side: &[NodeId]| side.iter().filter(|node| nodes.contains_key(*node)).count();
        self.sides.iter().any(|side| !is_majority(count(side), side.len()))
    }

    /// Whether this replica could win an election, given the `answers` of all nodes. Replicas with entries from a
    /// leader never vote for one without: that one replaced another node, and initialized the shard again before it was
    /// marked `begun`.
    fn may_lead(&self, answers: &Answers) -> bool {
        // Until it learns that replaced voters are gone, it keeps its links to them, and they may still be running.
        let is_stuck = self.stuck && (self.sides.is_empty() || self.is_short(answers));
        let has_entries = |node: &NodeId| matches!(answers.get(node), Some(Some(it)) if it.last.1 > 0);
        let has_votes =
            |side: &Vec<NodeId>| is_majority(side.iter().filter(|node| !has_entries(node)).count(), side.len());
        !is_stuck && (self.last.1 > 0 || self.sides.iter().all(has_votes))
    }
}

/// Each node's reported state of a shard; `None` if it did not answer.
type Answers = BTreeMap<NodeId, Option<Remains>>;

/// Returns the nodes that can never lead a shard, whatever they report. They missed a membership change, and under the
/// old membership they need the vote of a node that is ahead and cannot lead either, or that was ahead when it deleted
/// the shard. `said` covers all nodes of the cluster.
fn outvoted(said: &BTreeMap<NodeId, Remains>) -> BTreeSet<NodeId> {
    // Whether a node can lead depends on the nodes ahead of it, which may have missed a later change. So evaluate those
    // first.
    let mut by_last: Vec<(&NodeId, &Remains)> = said.iter().collect();
    by_last.sort_by_key(|(_, it)| it.last);
    let mut outvoted: BTreeSet<NodeId> = BTreeSet::new();
    for (node, Remains { last, sides, .. }) in by_last.into_iter().rev() {
        let is_against = |voter: &NodeId, it: &Remains| {
            it.had > *last || (it.last > *last && (it.is_short(said) || outvoted.contains(voter)))
        };
        let lacks_votes = |side: &Vec<NodeId>| {
            let voters = side.iter().filter_map(|voter| said.get_key_value(voter));
            let against = voters.clone().filter(|(voter, it)| is_against(voter, it)).count();
            against > 0 && !is_majority(voters.count() - against, side.len())
        };
        if sides.iter().any(lacks_votes) {
            outvoted.insert(*node);
        }
    }
    outvoted
}

/// Returns each node's state of a shard that cannot regain a quorum. `nodes` is the whole cluster. A replica's own
/// verdict is not enough, because its catalogue may be too stale to know the members.
///
/// # Errors
///
/// [`PlacementRefusal`]: the shard may regain a quorum, or one of `nodes` did not answer.
fn lost_by(
    shard: u32,
    nodes: &BTreeMap<NodeId, u32>,
    answers: &Answers,
) -> Result<BTreeMap<NodeId, Remains>, PlacementRefusal> {
    let said: BTreeMap<NodeId, Remains> =
        answers.iter().filter_map(|(node, remains)| Some((*node, remains.clone()?))).collect();
    let never_lead = if said.len() == answers.len() { outvoted(&said) } else { BTreeSet::new() };
    for (node, ordinal) in nodes {
        let Some(remains) = said.get(node) else {
            return Err(PlacementRefusal::Unavailable(format!(
                "broker {ordinal} does not answer, and may have a mirror of shard {shard}; bring it back first, with its \
                 volume or with a new one"
            )));
        };
        if remains.there && !never_lead.contains(node) && remains.may_lead(answers) {
            return Err(PlacementRefusal::Refused(format!(
                "shard {shard} is not lost: broker {ordinal} has a mirror of it, and enough of the others are brokers of \
                 this cluster still; bring those back that are away"
            )));
        }
    }
    Ok(said)
}

/// Returns the node whose non-empty log of the shard is furthest ahead, and whether it has everything that was ever
/// confirmed. It does if a member survives of every quorum that may have confirmed something.
pub(super) fn most_of(left: &BTreeMap<NodeId, Remains>) -> Option<(NodeId, bool)> {
    let has_some = |node: &NodeId| left.get(node).is_some_and(|remains| remains.last.1 > 0);
    let (node, most) = left.iter().filter(|(node, _)| has_some(node)).max_by_key(|(_, remains)| remains.last)?;
    let counts = |node: &NodeId| has_some(node) && left.get(node).is_some_and(|remains| !remains.sides.is_empty());
    let is_covered = |side: &Vec<NodeId>| side.iter().filter(|node| counts(node)).count() * 2 >= side.len();
    // In that case the shard continued without this replica, possibly with members that it does not know.
    let was_left_behind = left.values().any(|remains| remains.had > most.last);
    Some((*node, !was_left_behind && !most.sides.is_empty() && most.sides.iter().all(is_covered)))
}

/// Hashes the result of [`most_of`] for a shard. Queues are excluded: clients keep declaring new ones, to which nothing
/// is confirmed.
fn fingerprint_of(shard: u32, most: Option<(NodeId, bool)>) -> String {
    format!("{:08x}", crc32_iscsi(format!("{shard} {most:?}").as_bytes()))
}

impl Lifecycle {
    /// If this node leads the catalogue, replaces the completely lost shards: those that were already leaderless in the
    /// previous round, and of which every node reports no data.
    pub(super) async fn replace_lost_shards(&self, before: &mut BTreeSet<u32>) {
        let leads = self.catalogue.replica.get().is_some_and(|open| open.group.leadership().borrow().leading);
        let without: BTreeSet<u32> = if leads { self.shards_of_nobody() } else { BTreeSet::new() };
        for shard in without.intersection(before).copied() {
            // A deposed leader considers itself leader until it has persisted the change, and would not ask nodes that
            // joined since.
            if !self.catalogue.leads_a_majority().await {
                break;
            }
            let seen = self.catalogue.applied_index();
            // The initial data of a shard that is being created may still be in its predecessor.
            let is_made = matches!(self.catalogue.read(|catalogue| catalogue.heirs.contains_key(&shard)), Ok(false));
            match self.is_nowhere(shard).await {
                Some(true) if is_made => {}
                Some(_) => {
                    if matches!(self.catalogue.read(|catalogue| catalogue.given_up.contains(&shard)), Ok(true))
                        && let Err(error) = self.give_up_as(shard, Decided::Before, None).await
                    {
                        tracing::debug!(shard, %error, "a shard does not go on yet with what is left of it");
                    }
                    continue;
                }
                // A node that does not answer for one shard will not answer for the others.
                None => break,
            }
            let queues = self.names_in(&BTreeSet::from([shard])).unwrap_or_default();
            match self.replace(shard, None, seen).await {
                Ok(()) => tracing::error!(
                    shard,
                    queues,
                    "all volumes that had this shard are gone: its queues lost their messages, and are empty from now on"
                ),
                Err(error) => tracing::debug!(shard, %error, "a shard that is lost is not replaced yet"),
            }
        }
        *before = without;
    }

    /// While this node leads the catalogue, replaces shards that cannot regain a quorum if that loses nothing, so there
    /// is nothing for an administrator to decide. New queues would go to the shards without queues, and no client is
    /// admitted until all shards are restored. This task waits for other nodes, so nothing else waits for it.
    pub(super) async fn replace_dispensable_shards(self: Arc<Self>) {
        while !self.local.is_stopping() {
            sleep(LOOK_AT_DISPENSABLE).await;
            let leads = self.catalogue.replica.get().is_some_and(|open| open.group.leadership().borrow().leading);
            // A node is not forgotten while a shard counts on its vote.
            if !leads || !self.has_replaced_nodes() {
                continue;
            }
            for (shard, _) in self.catalogue.shard_records() {
                // A node that does not answer for one shard will not answer for the others.
                if let Err(PlacementRefusal::Unavailable(reason)) = self.replace_if_dispensable(shard).await {
                    tracing::debug!(shard, reason, "a shard that may be lost is not replaced yet");
                    break;
                }
            }
        }
    }

    async fn replace_if_dispensable(&self, shard: u32) -> Result<(), PlacementRefusal> {
        if self.catalogue.read(|catalogue| catalogue.source_of(shard).is_some())? {
            self.restore_again_if_lost(shard).await
        } else {
            self.give_up_if_unused(shard).await
        }
    }

    async fn restore_again_if_lost(&self, shard: u32) -> Result<(), PlacementRefusal> {
        // A broker that this one has not heard of may have all of it.
        self.catalogue.catch_up().await?;
        let Some(record) = self.catalogue.shard_record(shard).filter(|record| record.has_places()) else {
            return Ok(());
        };
        let nodes = self.nodes()?;
        let left = self.what_is_left(shard, &nodes).await?;
        // A shard that is still being built has no quorum either: its members are set only after all archived data.
        let is_made = record.begun || left.values().any(|remains| !remains.sides.is_empty());
        if is_made && self.catalogue.read(|catalogue| catalogue.source_of(shard).is_some())? {
            self.catalogue.propose(Command::RestoreAgain { shard }).await?;
            tracing::warn!(shard, "a shard lost its majority before it was restored, and is made of the archive again");
        }
        Ok(())
    }

    async fn give_up_if_unused(&self, shard: u32) -> Result<(), PlacementRefusal> {
        if !self.is_unused(shard)? {
            return Ok(());
        }
        self.give_up_shard(shard, true, None).await?;
        // Order matters: the quorum is permanently lost, so nothing can be confirmed to a queue that is declared after
        // this check.
        self.catalogue.catch_up().await?;
        if self.is_unused(shard)? {
            self.give_up_shard(shard, false, None).await?;
        }
        Ok(())
    }

    /// Whether a shard has no queues, and is not one that recovers automatically after the loss of most nodes.
    fn is_unused(&self, shard: u32) -> Result<bool, Refusal> {
        self.catalogue.read(|catalogue| {
            catalogue.records.shards.get(&shard).is_some_and(|record| record.has_places())
                && !catalogue.given_up.contains(&shard)
                && catalogue.queues_of_shard(shard).is_empty()
        })
    }

    /// Returns the shards that have begun or were given up, and have lost their last known leader. Shards that lost
    /// most of their nodes wait for replacements.
    fn shards_of_nobody(&self) -> BTreeSet<u32> {
        let begun = self.catalogue.read(|catalogue| {
            let shards = catalogue.records.shards.iter().filter(|(_, record)| record.has_places());
            let shards = shards.filter(|(id, record)| record.begun || catalogue.given_up.contains(*id));
            shards.map(|(id, _)| *id).filter(|id| catalogue.source_of(*id).is_none()).collect::<Vec<_>>()
        });
        begun.unwrap_or_default().into_iter().filter(|shard| self.has_lost_its_leader(*shard)).collect()
    }

    /// Whether the shard has no known leader, or its last one has left the cluster, or it has moved to a leader that
    /// this node never heard from. This is only a reason to ask all nodes for their state.
    fn has_lost_its_leader(&self, shard: u32) -> bool {
        let Some(leader) = self.peers.leaders.of(shard) else { return true };
        // A pending election does not count, because asking delays the reconcile loop while a node is unreachable.
        let has_moved_on = !self.peers.leaders.still_leads(leader, shard)
            && self.catalogue.shard_record(shard).is_some_and(|record| !record.placed_on.contains(&leader));
        leader != self.local.id() && (self.peers.links.peer(leader).is_none() || has_moved_on)
    }

    /// The nodes of the cluster: number and ordinal.
    fn nodes(&self) -> Result<BTreeMap<NodeId, u32>, Refusal> {
        self.catalogue.read(|catalogue| {
            let nodes = catalogue.records.nodes.iter().filter(|(_, node)| !node.replaced);
            nodes.map(|(id, node)| (*id, node.ordinal)).collect()
        })
    }

    /// Whether no node has any data of `shard`; `None` if a node does not answer.
    async fn is_nowhere(&self, shard: u32) -> Option<bool> {
        if !self.all_have_nothing(shard).await? {
            return Some(false);
        }
        // The answers are not simultaneous: the shard may have moved to a node that had already answered, or has joined
        // since.
        self.catalogue.catch_up().await.ok()?;
        self.all_have_nothing(shard).await
    }

    /// Whether every node reports no data of `shard`. If the last known leader is among them, it must also have deleted
    /// the shard since. Otherwise it runs on an old copy of its volume, and the right volume has the shard. Returns
    /// `None` if a node does not answer.
    async fn all_have_nothing(&self, shard: u32) -> Option<bool> {
        let nodes = self.nodes().ok()?;
        let mut have_nothing = true;
        for (node, remains) in self.remains_on_all(&nodes, shard).await {
            let Remains { there, had, .. } = remains?;
            let has_led_since =
                self.peers.leaders.last_of(shard).is_some_and(|(term, leader)| leader == node && term > had.0);
            have_nothing &= !there && !has_led_since;
        }
        Some(have_nothing)
    }

    /// Returns the state of `shard` on `node`, or `None` if it does not answer.
    pub(super) async fn remains_on(&self, node: NodeId, shard: u32) -> Option<Remains> {
        if node == self.local.id() {
            return Some(self.remains(shard));
        }
        let reply = self.peers.links.peer(node)?.call(encode(&Call::HasShard { shard }), ANSWERS_WITHIN).await.ok()?;
        let reply: Reply = decode(&reply).ok()?;
        Remains::told_in(&reply)
    }

    /// Returns the local replica's view of a group, and its last log entry unless the log is blank. An open replica
    /// proves nothing: a stale catalogue reopens replicas that were deleted long ago.
    fn seen(&self, shard: u32) -> Option<(GroupView, Option<(u64, u64)>)> {
        fn of<M: Machine>(group: &Group<M>) -> (GroupView, Option<(u64, u64)>) {
            let is_of_before = group.has_less_than_it_had();
            let mut view = group.view();
            if is_of_before {
                // It never leads with these voters, and they do not show who has confirmed entries since.
                view.sides.clear();
            }
            (view, (!group.is_blank()).then(|| group.last_entry()))
        }
        match shard {
            CATALOGUE_GROUP => self.catalogue.replica.get().map(|open| of(&open.group)),
            _ => self.replicas.get(shard).map(|replica| of(&replica.group)),
        }
    }

    /// Returns this node's state of `shard`.
    pub(crate) fn remains(&self, shard: u32) -> Remains {
        let is_damaged = self.local.damage.lock().unwrap_or_else(PoisonError::into_inner).is_some();
        let had = self.local.store.once_had(shard);
        // Read this before the nodes, so that a node that joins in between does not count as gone.
        let newest = self.catalogue.read(|catalogue| catalogue.records.next_node);
        let (Some((view, last)), Ok(newest), Ok(nodes)) = (self.seen(shard), newest, self.nodes()) else {
            // A replica that is not open may have a quorum.
            let there = self.local.store.holds(shard);
            return Remains { there: there || is_damaged, stuck: !there, had, ..Remains::default() };
        };
        // A replica without members is not far enough to lead.
        let sides = view.sides;
        // A node with a higher id is newer than the local catalogue.
        let may_vote = |node: &NodeId| *node > newest || nodes.contains_key(node);
        let is_short =
            |side: &BTreeSet<NodeId>| !is_majority(side.iter().filter(|node| may_vote(node)).count(), side.len());
        Remains {
            there: is_damaged || last.is_some(),
            stuck: sides.is_empty() || sides.iter().any(is_short),
            last: last.unwrap_or_default(),
            sides: sides.into_iter().map(|side| side.into_iter().collect()).collect(),
            had,
        }
    }

    /// Gives up a shard that cannot regain a quorum, on an administrator's command. A new shard takes over its queues
    /// and their surviving data. Returns what is lost; a dry run changes nothing. `expected` is the fingerprint of the
    /// dry run on which the decision was based.
    pub(crate) async fn give_up_shard(
        &self,
        shard: u32,
        dry_run: bool,
        expected: Option<&str>,
    ) -> Result<ShardLoss, PlacementRefusal> {
        self.give_up_as(shard, if dry_run { Decided::NotYet } else { Decided::Now }, expected).await
    }

    async fn give_up_as(
        &self,
        shard: u32,
        decided: Decided,
        expected: Option<&str>,
    ) -> Result<ShardLoss, PlacementRefusal> {
        // A broker that this one has not heard of may have all of it.
        self.catalogue.catch_up().await?;
        let seen = self.catalogue.applied_index();
        let (has_begun, is_heir) = self.catalogue.read(|catalogue| {
            let record = catalogue.records.shards.get(&shard).filter(|_| catalogue.source_of(shard).is_none());
            (record.map(|record| record.begun), catalogue.heirs.contains_key(&shard))
        })?;
        let has_nothing = || {
            let reason = format!("there is no shard {shard} that has anything; `ferrymq ctl cluster` shows all shards");
            PlacementRefusal::Refused(reason)
        };
        let Some(has_begun) = has_begun else { return Err(has_nothing()) };
        let nodes = self.nodes()?;
        let left = self.what_is_left(shard, &nodes).await?;
        let ordinal = |node: &NodeId| nodes.get(node).map_or_else(String::new, |ordinal| format!("broker {ordinal}"));
        let most = most_of(&left);
        // Its members are set after all its initial data. Until then, only its predecessor has that data.
        if is_heir && most.and_then(|(node, _)| left.get(&node)).is_none_or(|remains| remains.sides.is_empty()) {
            let reason = format!("shard {shard} is being made of what is left of another one; wait for that");
            return Err(PlacementRefusal::Refused(reason));
        }
        // Its first leader may have been lost before it reported its election. The replicas show whether there was one.
        if !has_begun && most.is_none() {
            return Err(has_nothing());
        }
        let set_aside: Vec<String> = left.iter().filter(|(_, it)| it.there).map(|(node, _)| ordinal(node)).collect();
        let is_unforeseen = self.catalogue.read(|catalogue| {
            let mut ordinals = left.iter().filter(|(_, it)| it.there).filter_map(|(node, _)| nodes.get(node));
            ordinals.any(|ordinal| catalogue.was_replaced_unasked(*ordinal))
        })?;
        let told = match (self.names_in(&BTreeSet::from([shard])), most) {
            (None, _) => "no queue is in it".to_owned(),
            (Some(queues), Some((node, true))) => {
                format!("{queues} go on with all that was confirmed: {} has it", ordinal(&node))
            }
            (Some(queues), Some((node, false))) => format!(
                "{queues} go on with what {} has; what was confirmed and had not come there is lost, and what was acknowledged \
                 since comes again",
                ordinal(&node)
            ),
            (Some(queues), None) if set_aside.is_empty() => format!("{queues} lose all of their messages, and stay"),
            (Some(queues), None) => {
                let brokers = set_aside.join(" and ");
                // The administrator may have been told that nothing is lost, by the very broker that has since set the
                // data aside.
                if decided == Decided::Before && is_unforeseen {
                    return Err(PlacementRefusal::Refused(format!(
                        "the last copy of {queues} may lie in data that {brokers} set aside; a person gives shard {shard} up"
                    )));
                }
                format!("{queues} lose all of their messages, and stay; some may lie in data that {brokers} set aside")
            }
        };
        let fingerprint = fingerprint_of(shard, most);
        if expected.is_some_and(|expected| expected != fingerprint) {
            return Err(PlacementRefusal::Refused(format!(
                "what is left of shard {shard} is not what that fingerprint stands for, and nothing is changed. As it is \
                 now, {told}; decide anew by `ferrymq ctl give-up {shard}`"
            )));
        }
        if decided != Decided::NotYet {
            self.replace(shard, most, seen).await?;
            tracing::error!(shard, told, "a shard was given up, as no majority of it could come back");
        }
        Ok(ShardLoss { message: told, fingerprint })
    }

    /// Replaces `shard` with a new one. `most` is the result of [`most_of`] for the nodes that existed at the entry
    /// `seen`.
    async fn replace(&self, shard: u32, most: Option<(NodeId, bool)>, seen: u64) -> Result<(), PlacementRefusal> {
        if !matches!(most, Some((_, true))) {
            // Every node has just answered, so there is none to wait for.
            self.catalogue.skip_offsets(shard, Duration::ZERO).await?;
        }
        let command = match most {
            Some((left_on, _)) => Command::ShardGivenUp { shard, left_on },
            None => Command::ShardLost { shard },
        };
        self.place_as_seen(command, seen).await
    }

    /// Returns the state of `shard` on each of `nodes`.
    ///
    /// # Errors
    ///
    /// As [`lost_by`], or `nodes` no longer matches the cluster's members.
    async fn what_is_left(
        &self,
        shard: u32,
        nodes: &BTreeMap<NodeId, u32>,
    ) -> Result<BTreeMap<NodeId, Remains>, PlacementRefusal> {
        let first = lost_by(shard, nodes, &self.remains_on_all(nodes, shard).await)?;
        // The answers are not simultaneous. A live shard may have advanced, and a replica may have been deleted, after
        // the others answered. So compare each `had` only with answers that were given later.
        let mut again = self.remains_on_all(nodes, shard).await;
        for (node, remains) in &mut again {
            if let (Some(remains), Some(before)) = (remains, first.get(node)) {
                remains.had = before.had;
            }
        }
        let left = lost_by(shard, nodes, &again)?;
        // A node that joined meanwhile was not asked, and counted as gone in any answer that names it.
        self.catalogue.catch_up().await?;
        if self.nodes()? != *nodes {
            return Err(PlacementRefusal::Unavailable("a broker has just come or gone; try again".to_owned()));
        }
        Ok(left)
    }

    async fn remains_on_all(&self, nodes: &BTreeMap<NodeId, u32>, shard: u32) -> Answers {
        let mut asked = Vec::new();
        for &node in nodes.keys() {
            asked.push(async move { (node, self.remains_on(node, shard).await) });
        }
        join_all(asked).await.into_iter().collect()
    }

    /// Cleans up after replaced shards. Deletes their local data, opened or not, once their successors have begun, and
    /// drops the consumers and requests that wait for them.
    pub(super) fn let_go_of_lost_shards(self: &Arc<Self>, removals: &mut Removals) {
        let is_lost = |shard: u32| matches!(self.catalogue.read(|catalogue| catalogue.is_lost(shard)), Ok(true));
        let is_done_with =
            |shard: &u32| matches!(self.catalogue.read(|catalogue| catalogue.is_done_with(*shard)), Ok(true));
        for shard in self.local.store.groups().into_iter().filter(is_done_with) {
            if removals.has(shard) {
                continue;
            }
            let replica = self.replicas.open.write().unwrap_or_else(PoisonError::into_inner).remove(&shard);
            let store = self.local.store.clone();
            let removal = async move {
                let forgotten = match replica {
                    Some(replica) => {
                        replica.stop().await;
                        replica.group.forget().await
                    }
                    None => store.forget(shard).await,
                };
                match forgotten {
                    Ok(()) => tracing::info!(shard, "what was here of a shard that another one replaced is removed"),
                    Err(error) => {
                        tracing::warn!(shard, %error, "what is here of a shard that another one replaced stays")
                    }
                }
            };
            removals.note(shard, self.local.spawn(removal));
        }
        for (consumer, ..) in self.shards.consumers().attached().into_iter().filter(|(_, shard, _)| is_lost(*shard)) {
            self.shards.consumers().gone(consumer);
        }
        for outbox in self.shards.all_outboxes().into_iter().filter(|outbox| is_lost(outbox.shard())) {
            refuse(outbox.give_up(), self.shards.consumers());
        }
    }
}

#[cfg(test)]
mod tests;
