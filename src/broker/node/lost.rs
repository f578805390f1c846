//! Shards of which nothing is left, or too little: their volumes are gone, and the brokers came back as others.
//!
//! Such a shard never has a majority again. Another one takes its queues, which are empty then: whoever uses them goes on, and
//! the log says what was lost. Where any node has anything of it, and be it not enough, it is kept until a person gives it up:
//! that one may bring back the others' volumes. The other shard begins with it then: see `inherit.rs`. Nobody is asked
//! about one that has no queues.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, PoisonError},
    time::Duration,
};

use ferrymq_core::Refusal;
use ferrymq_replication::{Group, GroupView, Machine, NodeId};
use futures::future::join_all;
use tokio::time::sleep;

use super::{Inner, PlacementRefusal};
use crate::{
    catalogue::{CATALOGUE_GROUP, Command},
    gateway::refuse,
    link::{Call, Reply, decode, encode},
    majority::is_majority,
};

/// How long a node may take to say what it has of a shard.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// How often shards without queues are looked at, while a node that was replaced is not forgotten.
const LOOK_AT_UNUSED: Duration = Duration::from_secs(5);

/// What a node has of a shard.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Remains {
    /// There is something, or may be in data that was set aside.
    pub(super) there: bool,
    /// By what there is, no majority can come back: too many of those who vote are no nodes any more.
    pub(super) stuck: bool,
    /// Term and index of the last entry of its log; zeros where it has none.
    pub(super) last: (u64, u64),
    /// Who votes, as far as it knows; while that is being changed, those before and those after. Nobody where it forgot, and
    /// has less than it had.
    pub(super) sides: Vec<Vec<NodeId>>,
}

impl Remains {
    /// What a node says that it has; none where it answers something else.
    pub(super) fn told_in(reply: &Reply) -> Option<Self> {
        let Reply::Shard { there, stuck, last, sides } = reply else { return None };
        Some(Self { there: *there, stuck: *stuck, last: *last, sides: sides.clone() })
    }

    /// There is a replica that is not open: what it has is not known.
    pub(super) fn is_closed(&self) -> bool {
        self.there && !self.stuck && self.sides.is_empty()
    }

    /// Whether a majority may vote for it, where these nodes have entries of a leader. They never do for one that has none: it came
    /// in the place of another, and began the shard once more before it was noted that this had happened.
    fn may_lead(&self, with_entries: &BTreeSet<NodeId>) -> bool {
        let has_votes = |side: &Vec<NodeId>| {
            is_majority(side.iter().filter(|node| !with_entries.contains(*node)).count(), side.len())
        };
        !self.stuck && (self.last.1 > 0 || self.sides.iter().all(has_votes))
    }
}

/// Those that never lead a shard, whatever they say themselves: they missed a change of its members, and by those of before they
/// need the vote of one that has more, and that cannot lead either. `said` is what all nodes of the cluster have.
fn outvoted(said: &BTreeMap<NodeId, Remains>) -> BTreeSet<NodeId> {
    // Not by its own word: its copy of the catalogue may be too old to have all nodes.
    let is_short =
        |side: &Vec<NodeId>| !is_majority(side.iter().filter(|node| said.contains_key(*node)).count(), side.len());
    let lacks_votes = |last: (u64, u64), side: &[NodeId]| {
        let voters = side.iter().filter_map(|node| said.get(node));
        let against = voters.clone().filter(|it| it.last > last && it.sides.iter().any(is_short)).count();
        against > 0 && !is_majority(voters.count() - against, side.len())
    };
    let outvoted = said.iter().filter(|(_, it)| it.sides.iter().any(|side| lacks_votes(it.last, side)));
    outvoted.map(|(node, _)| *node).collect()
}

/// The node that has most of a shard, of those that have some of its log, and whether that is all that was ever confirmed: of each
/// majority that may have confirmed something, one is left then.
pub(super) fn most_of(left: &BTreeMap<NodeId, Remains>) -> Option<(NodeId, bool)> {
    let has_some = |node: &NodeId| left.get(node).is_some_and(|remains| remains.last.1 > 0);
    let (node, most) = left.iter().filter(|(node, _)| has_some(node)).max_by_key(|(_, remains)| remains.last)?;
    let counts = |node: &NodeId| has_some(node) && left.get(node).is_some_and(|remains| !remains.sides.is_empty());
    let is_covered = |side: &Vec<NodeId>| side.iter().filter(|node| counts(node)).count() * 2 >= side.len();
    Some((*node, !most.sides.is_empty() && most.sides.iter().all(is_covered)))
}

impl Inner {
    /// Replaces shards of which nothing is left, where this node leads the catalogue: those that were without a leader the
    /// last time already, and of which every node says that it has nothing.
    pub(super) async fn replace_lost_shards(&self, before: &mut BTreeSet<u32>) {
        let leads = self.catalogue.get().is_some_and(|open| open.group.leadership().borrow().leading);
        let without: BTreeSet<u32> = if leads { self.shards_of_nobody() } else { BTreeSet::new() };
        for shard in without.intersection(before).copied() {
            // Who was replaced takes itself for the leader until its disk has noted that, and asks no node that came in since.
            if !self.leads_a_majority().await {
                break;
            }
            // What one that is being made begins with may lie in the other shard still.
            let is_made = matches!(self.catalogue(|catalogue| catalogue.heirs.contains_key(&shard)), Ok(false));
            match self.is_nowhere(shard).await {
                Some(true) if is_made => {}
                Some(_) => {
                    if matches!(self.catalogue(|catalogue| catalogue.given_up.contains(&shard)), Ok(true))
                        && let Err(error) = self.give_up_shard(shard, false).await
                    {
                        tracing::debug!(shard, %error, "a shard does not go on yet with what is left of it");
                    }
                    continue;
                }
                // Who does not answer for one shard does not for the others.
                None => break,
            }
            let queues = self.names_in(&BTreeSet::from([shard])).unwrap_or_default();
            match self.change(Command::ShardLost { shard }).await {
                Ok(_) => tracing::error!(
                    shard,
                    queues,
                    "all volumes that had this shard are gone: its queues lost their messages, and are empty from now on"
                ),
                Err(error) => tracing::debug!(shard, %error, "a shard that is lost is not replaced yet"),
            }
        }
        *before = without;
    }

    /// Gives up shards without queues of which no majority can come back, while this node leads the catalogue: there is nothing
    /// for a person to decide, and the next queues would go to them. Nothing else waits for this, which waits for other nodes.
    pub(super) async fn give_up_unused_shards(self: Arc<Self>) {
        while !self.is_stopping() {
            sleep(LOOK_AT_UNUSED).await;
            let leads = self.catalogue.get().is_some_and(|open| open.group.leadership().borrow().leading);
            // A node is not forgotten while a shard counts on its vote.
            if !leads || !self.has_replaced_nodes() {
                continue;
            }
            for (shard, _) in self.shard_records() {
                // Who does not answer for one shard does not for the others.
                if let Err(PlacementRefusal::Unavailable(reason)) = self.give_up_if_unused(shard).await {
                    tracing::debug!(shard, reason, "it is not known yet whether a shard without queues is lost");
                    break;
                }
            }
        }
    }

    async fn give_up_if_unused(&self, shard: u32) -> Result<(), PlacementRefusal> {
        if !self.is_unused(shard)? {
            return Ok(());
        }
        self.give_up_shard(shard, true).await?;
        // In this order: it has no majority for good, so nothing is confirmed to a queue that comes after this look.
        self.catch_up().await?;
        if self.is_unused(shard)? {
            self.give_up_shard(shard, false).await?;
        }
        Ok(())
    }

    /// Whether a shard has no queues, and is none of those that go on by themselves after most nodes were lost.
    fn is_unused(&self, shard: u32) -> Result<bool, Refusal> {
        self.catalogue(|catalogue| {
            catalogue.records.shards.get(&shard).is_some_and(|record| record.has_places())
                && !catalogue.given_up.contains(&shard)
                && catalogue.queues_of_shard(shard).is_empty()
        })
    }

    /// Shards that have begun or were given up, and whose last known leader is no node any more. Those that most nodes were lost
    /// of wait for others.
    fn shards_of_nobody(&self) -> BTreeSet<u32> {
        let begun = self.catalogue(|catalogue| {
            let shards = catalogue.records.shards.iter().filter(|(_, record)| record.has_places());
            let shards = shards.filter(|(id, record)| record.begun || catalogue.given_up.contains(*id));
            shards.map(|(id, _)| *id).filter(|id| catalogue.source_of(*id).is_none()).collect::<Vec<_>>()
        });
        let is_node = |node: u64| node == self.id() || self.links.peer(node).is_some();
        begun.unwrap_or_default().into_iter().filter(|shard| !self.leaders.of(*shard).is_some_and(is_node)).collect()
    }

    /// The nodes of the cluster: number and ordinal.
    fn nodes(&self) -> Result<BTreeMap<NodeId, u32>, Refusal> {
        self.catalogue(|catalogue| {
            let nodes = catalogue.records.nodes.iter().filter(|(_, node)| !node.replaced);
            nodes.map(|(id, node)| (*id, node.ordinal)).collect()
        })
    }

    /// Whether every node of the cluster says that it has nothing of a shard; `None` where one does not answer.
    async fn is_nowhere(&self, shard: u32) -> Option<bool> {
        for node in self.nodes().ok()?.into_keys() {
            if self.remains_on(node, shard).await?.there {
                return Some(false);
            }
        }
        Some(true)
    }

    /// What a node has of a shard; `None` where it does not answer.
    pub(super) async fn remains_on(&self, node: NodeId, shard: u32) -> Option<Remains> {
        if node == self.id() {
            return Some(self.remains(shard));
        }
        let reply = self.links.peer(node)?.call(encode(&Call::HasShard { shard }), ANSWERS_WITHIN).await.ok()?;
        let reply: Reply = decode(&reply).ok()?;
        Remains::told_in(&reply)
    }

    /// How this node sees a group of which it has a replica, and the last entry of its log; nothing where it never was part of it.
    fn seen(&self, shard: u32) -> Option<(GroupView, Option<(u64, u64)>)> {
        fn of<M: Machine>(group: &Group<M>) -> (GroupView, Option<(u64, u64)>) {
            let is_of_before = group.has_less_than_it_had();
            let mut view = group.view();
            if is_of_before {
                // It never leads by these, and they say nothing of who confirmed since.
                view.sides.clear();
            }
            (view, (!group.is_pristine()).then(|| group.last_entry()))
        }
        match shard {
            CATALOGUE_GROUP => self.catalogue.get().map(|open| of(&open.group)),
            _ => self.replica(shard).map(|replica| of(&replica.group)),
        }
    }

    /// What this node has of a shard.
    pub(super) fn remains(&self, shard: u32) -> Remains {
        let is_damaged = self.damage.lock().unwrap_or_else(PoisonError::into_inner).is_some();
        let (Some((view, last)), Ok(nodes)) = (self.seen(shard), self.nodes()) else {
            // One that is not open may have a majority.
            let there = self.store.holds(shard);
            return Remains { there: there || is_damaged, stuck: !there, ..Remains::default() };
        };
        // What has no members has not got far enough to lead.
        let sides = view.sides;
        let is_short = |side: &BTreeSet<NodeId>| {
            !is_majority(side.iter().filter(|node| nodes.contains_key(*node)).count(), side.len())
        };
        Remains {
            there: is_damaged || last.is_some(),
            stuck: sides.is_empty() || sides.iter().any(is_short),
            last: last.unwrap_or_default(),
            sides: sides.into_iter().map(|side| side.into_iter().collect()).collect(),
        }
    }

    /// Gives up a shard of which no majority can come back, as a person decides: another one takes its queues, and what is left of
    /// them. Gives what is lost by that, as a sentence; a dry run changes nothing.
    pub(super) async fn give_up_shard(&self, shard: u32, dry_run: bool) -> Result<String, PlacementRefusal> {
        // A broker that this one has not heard of may have all of it.
        self.catch_up().await?;
        let (has_begun, is_heir) = self.catalogue(|catalogue| {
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
            (Some(queues), None) if left.is_empty() => format!("{queues} lose all of their messages, and stay"),
            (Some(queues), None) => {
                let brokers = left.keys().map(ordinal).collect::<Vec<_>>().join(" and ");
                format!("{queues} lose all of their messages, and stay; some may lie in data that {brokers} set aside")
            }
        };
        if !dry_run {
            self.change(match most {
                Some((left_on, _)) => Command::ShardGivenUp { shard, left_on },
                None => Command::ShardLost { shard },
            })
            .await?;
            tracing::error!(shard, told, "a shard was given up, as no majority of it could come back");
        }
        Ok(told)
    }

    /// The nodes that have something of a shard.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: a majority may come back, or one of these nodes does not say what it has.
    async fn what_is_left(
        &self,
        shard: u32,
        nodes: &BTreeMap<NodeId, u32>,
    ) -> Result<BTreeMap<NodeId, Remains>, PlacementRefusal> {
        let asked =
            nodes.iter().map(|(node, ordinal)| async move { (*node, ordinal, self.remains_on(*node, shard).await) });
        let answers = join_all(asked).await;
        let with_entries = answers.iter().filter(|(_, _, remains)| remains.as_ref().is_some_and(|it| it.last.1 > 0));
        let with_entries: BTreeSet<NodeId> = with_entries.map(|(node, ..)| *node).collect();
        let said: Option<BTreeMap<NodeId, Remains>> =
            answers.iter().map(|(node, _, remains)| Some((*node, remains.clone()?))).collect();
        let never_lead = said.as_ref().map(outvoted).unwrap_or_default();
        let mut left = BTreeMap::new();
        for (node, ordinal, remains) in answers {
            match remains {
                Some(Remains { there: false, .. }) => {}
                Some(remains) if never_lead.contains(&node) || !remains.may_lead(&with_entries) => {
                    left.insert(node, remains);
                }
                Some(_) => {
                    return Err(PlacementRefusal::Refused(format!(
                        "shard {shard} is not lost: broker {ordinal} has a mirror of it, and enough of the others are brokers of \
                         this cluster still; bring those back that are away"
                    )));
                }
                None => {
                    return Err(PlacementRefusal::Unavailable(format!(
                        "broker {ordinal} does not answer, and may have a mirror of shard {shard}; bring it back first, with its \
                         volume or with a new one"
                    )));
                }
            }
        }
        Ok(left)
    }

    /// Lets go of shards that others have taken the place of: of what this node has of them, also where it was not opened
    /// since, once those others have begun; and of what waits for them.
    pub(super) async fn let_go_of_lost_shards(&self) {
        let is_lost = |shard: u32| matches!(self.catalogue(|catalogue| catalogue.is_lost(shard)), Ok(true));
        let is_done_with = |shard: &u32| matches!(self.catalogue(|catalogue| catalogue.is_done_with(*shard)), Ok(true));
        for shard in self.store.groups().into_iter().filter(is_done_with) {
            let replica = self.replicas.write().unwrap_or_else(PoisonError::into_inner).remove(&shard);
            let forgotten = match replica {
                Some(replica) => {
                    replica.stop().await;
                    replica.group.forget().await
                }
                None => self.store.forget(shard).await,
            };
            match forgotten {
                Ok(()) => tracing::info!(shard, "what was here of a shard that another one replaced is removed"),
                Err(error) => tracing::warn!(shard, %error, "what is here of a shard that another one replaced stays"),
            }
        }
        for (consumer, ..) in self.consumers().attached().into_iter().filter(|(_, shard, _)| is_lost(*shard)) {
            self.consumers().gone(consumer);
        }
        for outbox in self.all_outboxes().into_iter().filter(|outbox| is_lost(outbox.shard())) {
            refuse(outbox.give_up(), self.consumers());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remains<const SIDES: usize>(last: (u64, u64), sides: [&[NodeId]; SIDES]) -> Remains {
        Remains { there: true, stuck: true, last, sides: sides.map(<[NodeId]>::to_vec).into() }
    }

    #[test]
    fn who_began_a_shard_again_in_the_place_of_a_lost_mirror_never_leads_by_the_vote_of_one_that_has_more() {
        let anew = |side: &[NodeId]| Remains { stuck: false, ..remains((0, 0), [side]) };
        let first = BTreeSet::from([1]);
        assert!(!anew(&[1, 4]).may_lead(&first) && !remains((1, 1), [&[1, 2]]).may_lead(&first));
        assert!(anew(&[1, 4]).may_lead(&BTreeSet::new()), "it never had a leader");
        assert!(anew(&[1, 4, 5]).may_lead(&first), "the new ones are a majority");
        assert!(Remains { last: (1, 1), ..anew(&[1, 4]) }.may_lead(&BTreeSet::from([1, 4])));
        assert!(Remains { there: true, ..Remains::default() }.may_lead(&first), "it is not open");
    }

    #[test]
    fn who_was_away_while_a_shard_moved_never_leads_by_the_vote_of_the_last_mirror() {
        let away = Remains { stuck: false, ..remains((1, 5), [&[1, 2, 3]]) };
        let among = |last, empty: &[NodeId]| {
            let mut said = BTreeMap::from([(1, away.clone()), (2, remains(last, [&[2, 3, 4]]))]);
            said.extend(empty.iter().map(|node| (*node, Remains::default())));
            outvoted(&said)
        };
        assert_eq!(among((1, 9), &[6, 7]), BTreeSet::from([1]));
        assert!(among((1, 4), &[6, 7]).is_empty(), "it has more, and gets that vote");
        assert!(among((1, 9), &[4, 6]).is_empty(), "the other one may lead, though it does not know");
    }

    #[test]
    fn who_has_most_of_a_shard_is_known_and_whether_that_is_all_that_was_confirmed() {
        let left = |remains: &[(NodeId, Remains)]| most_of(&remains.iter().cloned().collect());
        assert_eq!(left(&[(1, remains((3, 9), [&[1, 2]]))]), Some((1, true)));
        assert_eq!(left(&[(1, remains((3, 9), [&[1, 2, 3]]))]), Some((1, false)));
        let four = [&[1, 2, 3, 4][..]];
        assert_eq!(left(&[(1, remains((3, 9), four)), (4, remains((4, 8), four))]), Some((4, true)));
        // Whoever is to have it alone from now on may have confirmed more.
        assert_eq!(left(&[(1, remains((3, 9), [&[1, 2], &[2, 3]]))]), Some((1, false)));
        // One that forgot, and is half filled, has not all that it once helped to confirm.
        assert_eq!(left(&[(1, remains((3, 9), [&[1, 2, 3]])), (2, remains((1, 5), []))]), Some((1, false)));
        assert_eq!(left(&[(2, remains((1, 5), []))]), Some((2, false)));
        // It lies in data that was set aside, or was never more than begun.
        assert_eq!(left(&[(1, Remains { there: true, ..Remains::default() })]), None);
    }
}
