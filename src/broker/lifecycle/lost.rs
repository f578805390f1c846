//! Shards of which nothing is left, or too little: their volumes are gone, and the brokers came back as others.
//!
//! Such a shard never has a majority again. Another one takes its queues, which are empty then: whoever uses them goes on, and
//! the log says what was lost. Where any node has anything of it, and be it not enough, it is kept until a person gives it up:
//! that one may bring back the others' volumes. The other shard begins with it then: see `inherit.rs`. Nobody is asked
//! about one that has no queues, or that is not restored yet.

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

/// How long a node may take to say what it has of a shard.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// How often shards are looked at that nothing is lost with, while a node that was replaced is not forgotten.
const LOOK_AT_DISPENSABLE: Duration = Duration::from_secs(5);

/// What becomes of the queues of a shard that is given up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardLoss {
    /// Which queues, what they go on with, and what may be missing, as a sentence.
    pub message: String,
    /// Stands for the node whose mirror they go on with, if any, and whether that has all that was confirmed.
    pub fingerprint: String,
}

/// When it was decided that a shard is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decided {
    /// It is only asked what would be lost.
    NotYet,
    /// For what is left of it now.
    Now,
    /// For what was left then, of it or of the one whose place it took: there may be less by now.
    Before,
}

/// What a node has of a shard.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Remains {
    /// There is something, or may be in data that was set aside.
    pub(crate) there: bool,
    /// It has no members, or has heard that too many of them are no nodes any more. An earlier version says so also of voters
    /// that its catalogue does not have yet.
    pub(crate) stuck: bool,
    /// Term and index of the last entry of its log; zeros where it has none.
    pub(crate) last: (u64, u64),
    /// Who votes, as far as it knows; while that is being changed, those before and those after. Nobody where it forgot, and
    /// has less than it had.
    pub(crate) sides: Vec<Vec<NodeId>>,
    /// The last entry that it had when it let go of the shard; zeros where it never did. It votes for nobody who has less.
    pub(crate) had: (u64, u64),
}

impl Remains {
    /// What a node says that it has; none where it answers something else.
    pub(super) fn told_in(reply: &Reply) -> Option<Self> {
        let Reply::Shard { there, stuck, last, sides, had } = reply else { return None };
        Some(Self { there: *there, stuck: *stuck, last: *last, sides: sides.clone(), had: *had })
    }

    /// There is a replica that is not open: what it has is not known.
    pub(super) fn is_closed(&self) -> bool {
        self.there && !self.stuck && self.sides.is_empty()
    }

    /// Whether too many of its voters are none of these, which are all nodes of the cluster.
    fn is_short<T>(&self, nodes: &BTreeMap<NodeId, T>) -> bool {
        let count = |side: &[NodeId]| side.iter().filter(|node| nodes.contains_key(*node)).count();
        self.sides.iter().any(|side| !is_majority(count(side), side.len()))
    }

    /// Whether a majority may vote for it, by the answers of all nodes. Those with entries of a leader never do for one that has
    /// none: it came in the place of another, and began the shard once more before it was noted that this had happened.
    fn may_lead(&self, answers: &Answers) -> bool {
        // Until it has heard that they are gone, it keeps its links to voters that were replaced, and those may run on.
        let is_stuck = self.stuck && (self.sides.is_empty() || self.is_short(answers));
        let has_entries = |node: &NodeId| matches!(answers.get(node), Some(Some(it)) if it.last.1 > 0);
        let has_votes =
            |side: &Vec<NodeId>| is_majority(side.iter().filter(|node| !has_entries(node)).count(), side.len());
        !is_stuck && (self.last.1 > 0 || self.sides.iter().all(has_votes))
    }
}

/// What each node of the cluster says that it has of a shard; `None` where it does not answer.
type Answers = BTreeMap<NodeId, Option<Remains>>;

/// Those that never lead a shard, whatever they say themselves: they missed a change of its members, and by those of before they
/// need the vote of one that has more, and that cannot lead either, or of one that had more when it let go. `said` is what all
/// nodes of the cluster have.
fn outvoted(said: &BTreeMap<NodeId, Remains>) -> BTreeSet<NodeId> {
    // Whether one can lead depends on those that have more, which may have missed a later change: they are judged first.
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

/// What these nodes, which are all of the cluster, have of a shard of which no majority can come back. The word of a mirror is not
/// enough for that: its copy of the catalogue may be too old to tell who is a node.
///
/// # Errors
///
/// [`PlacementRefusal`]: a majority may come back, or one of these nodes does not say what it has.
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

/// The node that has most of a shard, of those that have some of its log, and whether that is all that was ever confirmed: of each
/// majority that may have confirmed something, one is left then.
pub(super) fn most_of(left: &BTreeMap<NodeId, Remains>) -> Option<(NodeId, bool)> {
    let has_some = |node: &NodeId| left.get(node).is_some_and(|remains| remains.last.1 > 0);
    let (node, most) = left.iter().filter(|(node, _)| has_some(node)).max_by_key(|(_, remains)| remains.last)?;
    let counts = |node: &NodeId| has_some(node) && left.get(node).is_some_and(|remains| !remains.sides.is_empty());
    let is_covered = |side: &Vec<NodeId>| side.iter().filter(|node| counts(node)).count() * 2 >= side.len();
    // The shard has gone on without it then, and maybe with other members than it knows.
    let was_left_behind = left.values().any(|remains| remains.had > most.last);
    Some((*node, !was_left_behind && !most.sides.is_empty() && most.sides.iter().all(is_covered)))
}

/// Stands for what [`most_of`] says of a shard. Not for its queues: clients go on declaring some, to which nothing is confirmed.
fn fingerprint_of(shard: u32, most: Option<(NodeId, bool)>) -> String {
    format!("{:08x}", crc32_iscsi(format!("{shard} {most:?}").as_bytes()))
}

impl Lifecycle {
    /// Replaces shards of which nothing is left, where this node leads the catalogue: those that were without a leader the
    /// last time already, and of which every node says that it has nothing.
    pub(super) async fn replace_lost_shards(&self, before: &mut BTreeSet<u32>) {
        let leads = self.catalogue.replica.get().is_some_and(|open| open.group.leadership().borrow().leading);
        let without: BTreeSet<u32> = if leads { self.shards_of_nobody() } else { BTreeSet::new() };
        for shard in without.intersection(before).copied() {
            // Who was replaced takes itself for the leader until its disk has noted that, and asks no node that came in since.
            if !self.catalogue.leads_a_majority().await {
                break;
            }
            let seen = self.catalogue.applied_index();
            // What one that is being made begins with may lie in the other shard still.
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
                // Who does not answer for one shard does not for the others.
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

    /// Replaces shards of which no majority can come back, and with which nothing is lost, while this node leads the catalogue:
    /// there is nothing for a person to decide. The next queues would go to those that have none, and no client is let in before
    /// all are restored. Nothing else waits for this, which waits for other nodes.
    pub(super) async fn replace_dispensable_shards(self: Arc<Self>) {
        while !self.local.is_stopping() {
            sleep(LOOK_AT_DISPENSABLE).await;
            let leads = self.catalogue.replica.get().is_some_and(|open| open.group.leadership().borrow().leading);
            // A node is not forgotten while a shard counts on its vote.
            if !leads || !self.has_replaced_nodes() {
                continue;
            }
            for (shard, _) in self.catalogue.shard_records() {
                // Who does not answer for one shard does not for the others.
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
        // One that is still being made has no majority either: its members are named behind all that the archive has.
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
        // In this order: it has no majority for good, so nothing is confirmed to a queue that comes after this look.
        self.catalogue.catch_up().await?;
        if self.is_unused(shard)? {
            self.give_up_shard(shard, false, None).await?;
        }
        Ok(())
    }

    /// Whether a shard has no queues, and is none of those that go on by themselves after most nodes were lost.
    fn is_unused(&self, shard: u32) -> Result<bool, Refusal> {
        self.catalogue.read(|catalogue| {
            catalogue.records.shards.get(&shard).is_some_and(|record| record.has_places())
                && !catalogue.given_up.contains(&shard)
                && catalogue.queues_of_shard(shard).is_empty()
        })
    }

    /// Shards that have begun or were given up, and that have lost their last known leader. Those that most nodes were lost of
    /// wait for others.
    fn shards_of_nobody(&self) -> BTreeSet<u32> {
        let begun = self.catalogue.read(|catalogue| {
            let shards = catalogue.records.shards.iter().filter(|(_, record)| record.has_places());
            let shards = shards.filter(|(id, record)| record.begun || catalogue.given_up.contains(*id));
            shards.map(|(id, _)| *id).filter(|id| catalogue.source_of(*id).is_none()).collect::<Vec<_>>()
        });
        begun.unwrap_or_default().into_iter().filter(|shard| self.has_lost_its_leader(*shard)).collect()
    }

    /// Whether no leader of a shard is known, or the last one is no node any more, or the shard has moved on from it to one that
    /// was never heard here. That is only a reason to ask all nodes what they have.
    fn has_lost_its_leader(&self, shard: u32) -> bool {
        let Some(leader) = self.peers.leaders.of(shard) else { return true };
        // Not where it only waits for an election: to ask holds up the upkeep while a node is away.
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

    /// Whether no node of the cluster has anything of a shard; `None` where one does not answer.
    async fn is_nowhere(&self, shard: u32) -> Option<bool> {
        if !self.all_have_nothing(shard).await? {
            return Some(false);
        }
        // The answers are not of one moment: the shard may have moved to one that had answered already, or has come in since.
        self.catalogue.catch_up().await.ok()?;
        self.all_have_nothing(shard).await
    }

    /// Whether every node says that it has nothing of a shard, and its last known leader, where that is one of them, that it has
    /// let go of it since: else it runs on an old copy of its volume, and the right one has the shard. `None` where one does not
    /// answer.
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

    /// What a node has of a shard; `None` where it does not answer.
    pub(super) async fn remains_on(&self, node: NodeId, shard: u32) -> Option<Remains> {
        if node == self.local.id() {
            return Some(self.remains(shard));
        }
        let reply = self.peers.links.peer(node)?.call(encode(&Call::HasShard { shard }), ANSWERS_WITHIN).await.ok()?;
        let reply: Reply = decode(&reply).ok()?;
        Remains::told_in(&reply)
    }

    /// How this node sees a group of which it has a replica, and the last entry of its log; none where that is blank. That
    /// it is open says nothing: a catalogue that is old has replicas opened that were let go of long ago.
    fn seen(&self, shard: u32) -> Option<(GroupView, Option<(u64, u64)>)> {
        fn of<M: Machine>(group: &Group<M>) -> (GroupView, Option<(u64, u64)>) {
            let is_of_before = group.has_less_than_it_had();
            let mut view = group.view();
            if is_of_before {
                // It never leads by these, and they say nothing of who confirmed since.
                view.sides.clear();
            }
            (view, (!group.is_blank()).then(|| group.last_entry()))
        }
        match shard {
            CATALOGUE_GROUP => self.catalogue.replica.get().map(|open| of(&open.group)),
            _ => self.replicas.get(shard).map(|replica| of(&replica.group)),
        }
    }

    /// What this node has of a shard.
    pub(crate) fn remains(&self, shard: u32) -> Remains {
        let is_damaged = self.local.damage.lock().unwrap_or_else(PoisonError::into_inner).is_some();
        let had = self.local.store.once_had(shard);
        // Before the nodes are read: one that comes in between must not count as gone.
        let newest = self.catalogue.read(|catalogue| catalogue.records.next_node);
        let (Some((view, last)), Ok(newest), Ok(nodes)) = (self.seen(shard), newest, self.nodes()) else {
            // One that is not open may have a majority.
            let there = self.local.store.holds(shard);
            return Remains { there: there || is_damaged, stuck: !there, had, ..Remains::default() };
        };
        // What has no members has not got far enough to lead.
        let sides = view.sides;
        // One with a higher number is newer than this node's copy of the catalogue.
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

    /// Gives up a shard of which no majority can come back, as a person decides: another one takes its queues, and what is left of
    /// them. Returns what is lost by that; a dry run changes nothing. `expected` is the fingerprint of the one that was decided by.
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
        // Its members are named behind all that it begins with: until then, that is in the other shard alone.
        if is_heir && most.and_then(|(node, _)| left.get(&node)).is_none_or(|remains| remains.sides.is_empty()) {
            let reason = format!("shard {shard} is being made of what is left of another one; wait for that");
            return Err(PlacementRefusal::Refused(reason));
        }
        // Its first leader may have been lost before it said that it was one: the mirrors know.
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
                // Whoever decided may have been told that all is there, by the very broker that has set it aside since.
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

    /// Puts another shard in the place of one, of which so much is left as [`most_of`] says, on the nodes that there were at
    /// the entry `seen`.
    async fn replace(&self, shard: u32, most: Option<(NodeId, bool)>, seen: u64) -> Result<(), PlacementRefusal> {
        if !matches!(most, Some((_, true))) {
            // Every node has just answered: none is to be waited for.
            self.catalogue.skip_offsets(shard, Duration::ZERO).await?;
        }
        let command = match most {
            Some((left_on, _)) => Command::ShardGivenUp { shard, left_on },
            None => Command::ShardLost { shard },
        };
        self.place_as_seen(command, seen).await
    }

    /// What each of these nodes has of a shard.
    ///
    /// # Errors
    ///
    /// As [`lost_by`]; or these are not the nodes of the cluster any more.
    async fn what_is_left(
        &self,
        shard: u32,
        nodes: &BTreeMap<NodeId, u32>,
    ) -> Result<BTreeMap<NodeId, Remains>, PlacementRefusal> {
        let first = lost_by(shard, nodes, &self.remains_on_all(nodes, shard).await)?;
        // The answers are not of one moment. A shard that serves may have gone on, and a mirror may have let go of it, after the
        // others had answered: what one had counts only against what they have later.
        let mut again = self.remains_on_all(nodes, shard).await;
        for (node, remains) in &mut again {
            if let (Some(remains), Some(before)) = (remains, first.get(node)) {
                remains.had = before.had;
            }
        }
        let left = lost_by(shard, nodes, &again)?;
        // One that has come in meanwhile was not asked, and was taken for gone where an answer names it.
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

    /// Lets go of shards that others have taken the place of: of what this node has of them, also where it was not opened
    /// since, once those others have begun; and of what waits for them.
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
