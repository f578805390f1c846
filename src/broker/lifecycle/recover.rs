//! Recovers a cluster that lost most of its volumes at once: on an administrator's command, it continues with the
//! surviving data. Why that is safe is in docs/decisions/0024-when-most-volumes-are-lost.md.
//!
//! ```text
//!   one that is left:  recover ──> `next` in node.json ──> starts alone in the catalogue, and takes in whoever is empty
//!   others:  ask_what_became ──> still a node: `next` in node.json ──> starts without a catalogue, and gets that one's
//!                            └─> none any more: damaged.json ──> starts empty, with its data set aside
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    io,
    sync::{Arc, PoisonError},
    time::Duration,
};

use ferrymq_catalogue::{Catalogue, Command};
use ferrymq_replication::{Damage, Group, NodeId, task};
use futures::future::join_all;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout_at},
};

use super::{Lifecycle, PlacementRefusal, Remains, lost::most_of, membership::ORDINALS_ASKED, phase::queues_of};
use crate::{
    data::{Directory, Record},
    identity::Next,
    link::{self, ANOTHER_TOKEN, ANOTHER_VOLUME, Call, Hello, Reply, decode, encode},
    majority::is_majority,
    metadata::{CATALOGUE_GROUP, CatalogueMachine},
};

/// How long the broker at an ordinal may take to answer, after its name is resolved.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// Delays the exit so that the reply reaches the administrator.
const HEARD_WITHIN: Duration = Duration::from_secs(1);
/// How many times in a row a node without a quorum must hear that it is no longer a member before it believes it. Its
/// peers may just be restarting.
const TOLD: u32 = 12;

/// The data that a cluster continues with after it lost most of its volumes at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// A description of the queues.
    pub queues: String,
    /// The time of the latest change on this node, in milliseconds since 1970; `None` if unknown.
    pub newest: Option<u64>,
    /// What may be missing, a sentence each.
    pub missing: Vec<String>,
    /// What becomes of the other nodes, a sentence each.
    pub others: Vec<String>,
}

/// The catalogue's voters. During a membership change, both the old and the new set.
type Sides = Vec<Vec<NodeId>>;

/// What answers at the address of a known node.
enum Found {
    /// The node itself, with the last entry of its catalogue log (term and index) and the voters according to that log.
    Itself((u64, u64), Sides),
    /// An earlier or later node of the cluster that has data, with the last entry of its catalogue log.
    Stranger((u64, u64)),
    /// A node whose catalogue is ahead of ours and says that it was removed. The cluster cannot recover with it.
    Removed,
    /// A node without data.
    Empty,
    /// A node that is starting: it has data, but does not know yet how much.
    Opening,
    /// A node that has data, but has not said whether it is the expected one.
    Unsure,
    /// A node that runs with a different token, and does not report its data.
    Refusing,
    /// A node whose data belongs to another ordinal.
    Misplaced,
    /// A node that accepts connections but does not answer: it is opening its journal, or has stalled. A mesh proxy
    /// does not look like this for a pod that is gone, because connecting includes the TLS handshake.
    Silent,
    Nobody,
}

/// The state of each shard on each surviving node.
type Mirrors = BTreeMap<u32, BTreeMap<NodeId, Remains>>;

/// Describes which data of the queues in `catalogue` the `left` nodes lack, a sentence each. Placement does not show
/// that, because a shard may still be moving.
fn lacking(catalogue: &Catalogue, left: &BTreeSet<NodeId>, mirrors: &Mirrors) -> Vec<String> {
    let (mut nothing, mut unmade, mut less) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (shard, has) in mirrors {
        let heir = catalogue.records.shards.get(shard).filter(|_| catalogue.heirs.contains_key(shard));
        let has_maker = heir.is_some_and(|record| !record.first_voters.is_disjoint(left));
        match most_of(has) {
            None if !has_maker && !has.values().any(Remains::is_closed) => nothing.insert(*shard),
            _ if heir.is_some() && !has_maker => unmade.insert(*shard),
            Some((_, true)) => continue,
            _ => less.insert(*shard),
        };
    }
    let nothing = queues_of(catalogue, &nothing).map(|queues| format!("{queues} lose all of their messages, and stay"));
    let unmade = queues_of(catalogue, &unmade)
        .map(|queues| format!("{queues} may lose all of their messages: a broker that is lost was copying them"));
    let less = queues_of(catalogue, &less).map(|queues| {
        format!(
            "{queues} lose what only the others had when it was confirmed; what was acknowledged there alone comes again"
        )
    });
    nothing.into_iter().chain(unmade).chain(less).collect()
}

impl Found {
    /// Classifies the replies to two requests: one for the expected node, and one for any node at its address.
    fn by(itself: io::Result<Option<Reply>>, anybody: io::Result<Option<Reply>>) -> Self {
        match (itself, anybody) {
            (Ok(Some(reply)), _) | (_, Ok(Some(reply))) if is_opening(&reply) => Self::Opening,
            (Ok(Some(Reply::Shard { last, sides, .. })), _) => Self::Itself(last, sides),
            (_, Ok(Some(Reply::Shard { last: (0, 0), .. }))) => Self::Empty,
            (Err(error), Ok(Some(Reply::Shard { last, .. }))) if link::is_another_node(&error) => Self::Stranger(last),
            (_, Ok(Some(_))) => Self::Unsure,
            (_, Err(error)) if error.to_string().contains(ANOTHER_TOKEN) => Self::Refusing,
            (_, Err(error)) if error.to_string().contains(ANOTHER_VOLUME) => Self::Misplaced,
            (Ok(None), _) | (_, Ok(None)) => Self::Silent,
            _ => Self::Nobody,
        }
    }
}

/// Whether a node reports a catalogue that is not open yet. Like an empty node, it then reports no last entry.
fn is_opening(reply: &Reply) -> bool {
    Remains::told_in(reply).is_some_and(|remains| remains.is_closed())
}

/// Whether any node in `there` can win an election, given each one's last entry and voters. No node votes for a
/// candidate whose log is behind its own.
fn can_elect(there: &BTreeMap<NodeId, ((u64, u64), Sides)>) -> bool {
    there.iter().any(|(node, (last, sides))| {
        let is_for = |voter: &NodeId| there.get(voter).is_some_and(|(has, _)| has <= last);
        sides.iter().any(|side| side.contains(node))
            && sides.iter().all(|side| is_majority(side.iter().filter(|voter| is_for(voter)).count(), side.len()))
    })
}

/// Returns the ordinal of the node whose catalogue log is furthest ahead, if it is beyond `own_last`.
fn furthest_beyond(own_last: (u64, u64), others: &[(NodeId, u32, Found)]) -> Option<u32> {
    let ahead = others.iter().filter_map(|(_, ordinal, found)| match found {
        Found::Itself(last, _) if *last > own_last => Some((*last, *ordinal)),
        _ => None,
    });
    ahead.max().map(|(_, ordinal)| ordinal)
}

fn has_more_at(ordinal: u32) -> String {
    format!("broker {ordinal} has more than this one; ask that one")
}

/// Describes what happens to a removed node whose catalogue is ahead. A node that was replaced was never drained.
fn passed_over(ordinal: u32) -> String {
    format!(
        "broker {ordinal} was removed or replaced, and the cluster cannot go on with it: what only it has is lost, of the \
         catalogue and of messages. Where it runs on, its data is set aside, and it comes in as a new one"
    )
}

/// Whether `reply` says that the cluster was recovered, with or without the asking node.
fn has_gone_on(reply: &Reply) -> bool {
    matches!(reply, Reply::Joined { .. } | Reply::Left(true))
}

/// Returns the catalogue command that records the decision.
fn decided(Next { cluster_id, with }: Next) -> Command {
    Command::GoOnWith { cluster_id, nodes: with }
}

impl Lifecycle {
    /// Recovers the cluster from this node and the other survivors, on an administrator's command. A dry run only
    /// reports what would survive.
    pub(crate) async fn recover(self: &Arc<Self>, dry_run: bool) -> Result<Recovery, PlacementRefusal> {
        let refused = |reason: &str| PlacementRefusal::Refused(reason.to_owned());
        let unreadable =
            |error: io::Error| PlacementRefusal::Unavailable(format!("what is here cannot be read: {error}"));
        if let Some(why) = self.misplaced() {
            return Err(refused(&why));
        }
        let identity = self.local.identity();
        let (Some(open), Some(membership)) = (self.catalogue.replica.get(), identity.membership) else {
            return Err(refused("this broker has no data; ask one that has"));
        };
        // A node that has restarted since does not know how much of its log is committed.
        let known = open.group.with_all(CatalogueMachine::new().0).await.map_err(unreadable)?.into_catalogue();
        let Some(own) = known.records.nodes.get(&membership.node) else {
            return Err(refused("this broker was not filled yet, and has nothing of its cluster; ask another one"));
        };
        // The catalogue would reject this node, but only at the next start.
        if own.replaced {
            return Err(refused(
                "this broker was removed from its cluster, which cannot go on with it; ask another one that has data. Where \
                 that one sends you here, stop this broker or delete its volume, and ask there again. Where there is none, \
                 bring the volumes of the others back, restore the cluster from a backup, or make it anew",
            ));
        }
        if known.is_restoring() {
            return Err(refused("the cluster is being restored: all is in the archive still, so restore it anew"));
        }
        let nodes = known.records.nodes.iter().filter(|(_, node)| !node.replaced);
        let nodes = nodes.map(|(id, node)| (*id, node.ordinal)).collect();
        let (left, others) = self.who_is_left(&nodes, &open.group).await?;
        let all: BTreeSet<u32> = known.records.shards.keys().copied().collect();
        let mirrors = self.mirrors_on(&left, &all).await;
        let mut missing = lacking(&known, &left, &mirrors);
        if open.group.view().sides.iter().any(|side| side.intersection(&left).count() * 2 < side.len()) {
            missing.push(
                "queues, topics and users that were declared last, where only the others knew of them".to_owned(),
            );
            missing.push(
                "the last deletions of users, and changes of passwords and permissions, where only the others knew of them: \
                 those users log in as before"
                    .to_owned(),
            );
            missing.push(
                "the last changes of policies, queue attributes and bindings, where only the others knew of them: the \
                 earlier ones act at once, so a lower length or a missing route for dead letters can remove messages"
                    .to_owned(),
            );
        }
        let store = self.local.store.clone();
        let newest = task::blocking(move || store.last_time()).await;
        let newest = newest.map_err(io::Error::other).flatten().map_err(unreadable)?;
        let queues = queues_of(&known, &all).unwrap_or_else(|| "no queues".to_owned());
        if dry_run {
            *self.left_at_dry_run.lock().unwrap_or_else(PoisonError::into_inner) = left;
        } else {
            self.misses_none_of_dry_run(&nodes, &left)?;
            let next = Next { cluster_id: membership.goes_on_as(&identity.uuid), with: left };
            self.catalogue.may_write(&decided(next.clone()))?;
            self.start_again(next, "as a person decided, the cluster goes on with what this broker has").await?;
        }
        Ok(Recovery { queues, newest, missing, others })
    }

    /// The administrator relies on the nodes that the dry run listed. One that is merely slow now would have its data
    /// set aside.
    fn misses_none_of_dry_run(
        &self,
        nodes: &BTreeMap<NodeId, u32>,
        left: &BTreeSet<NodeId>,
    ) -> Result<(), PlacementRefusal> {
        let named = self.left_at_dry_run.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(ordinal) = named.difference(left).find_map(|node| nodes.get(node)) else { return Ok(()) };
        Err(PlacementRefusal::Refused(format!(
            "broker {ordinal} had its data when this was last asked without `--yes`, and does not answer with it now; try \
             again. To go on without it, first ask without `--yes` again, and see what is missing then"
        )))
    }

    /// Returns the nodes that still have their data, and a sentence for each other node on what happens to it.
    async fn who_is_left(
        &self,
        nodes: &BTreeMap<NodeId, u32>,
        group: &Group<CatalogueMachine>,
    ) -> Result<(BTreeSet<NodeId>, Vec<String>), PlacementRefusal> {
        let own = self.local.id();
        let others = nodes.iter().filter(|(node, _)| **node != own);
        let own_last = group.last_entry();
        let others = others.map(|(node, ordinal)| async move {
            let found = self.look_for(*node, *ordinal).await;
            let has_more = matches!(found, Found::Itself(last, _) | Found::Stranger(last) if last > own_last);
            let is_removed = has_more && self.is_removed_at(*ordinal).await;
            (*node, *ordinal, if is_removed { Found::Removed } else { found })
        });
        let (others, became, added) =
            tokio::join!(join_all(others), self.ask_others(), self.added_since(nodes, own_last));
        let refused = |reason: String| Err(PlacementRefusal::Refused(reason));
        if became.iter().any(has_gone_on) {
            return refused("the cluster went on by another broker already; this one comes in again by itself".into());
        }
        self.has_no_rival(&became)?;
        let there = others.iter().filter(|(_, _, found)| matches!(found, Found::Itself(..))).map(|(node, ..)| *node);
        let left: BTreeSet<NodeId> = there.chain([own]).collect();
        let sides = group.view().sides;
        if sides.iter().all(|side| is_majority(side.intersection(&left).count(), side.len())) {
            // These voters may be outdated. Then the node that knows the current ones must decide whether enough are
            // left.
            let sides: Sides = sides.into_iter().map(|side| side.into_iter().collect()).collect();
            if let Some(ordinal) = furthest_beyond(own_last, &others)
                && !self.may_elect(Found::Itself(own_last, sides), others, added).await
            {
                return refused(has_more_at(ordinal));
            }
            return Err(PlacementRefusal::Unavailable(
                "enough brokers of this cluster are there to go on by themselves: wait until they have found each other. For \
                 single shards that lost most of their volumes there is `ferrymq ctl give-up`"
                    .to_owned(),
            ));
        }
        let mut told = Vec::new();
        for ordinal in added {
            if !self.is_removed_at(ordinal).await {
                return refused(format!(
                    "broker {ordinal} was added since this one was there last, and may have more; ask that one"
                ));
            }
            told.push(passed_over(ordinal));
        }
        let equal = others.iter().filter(|it| matches!(it.2, Found::Itself(last, _) if last == own_last));
        let first = equal.map(|it| it.1).min().filter(|ordinal| *ordinal < self.local.settings.ordinal);
        for (_, ordinal, found) in others {
            told.push(match found {
                Found::Itself(last, _) if last > own_last => return refused(has_more_at(ordinal)),
                Found::Stranger(last) if last > own_last => {
                    return refused(format!(
                        "broker {ordinal} came in since this one was there last, and may have more; ask that one"
                    ));
                }
                Found::Opening => {
                    return Err(PlacementRefusal::Unavailable(format!(
                        "broker {ordinal} is starting, and may have more than this one; try again"
                    )));
                }
                Found::Unsure => {
                    return Err(PlacementRefusal::Unavailable(format!(
                        "broker {ordinal} has data, and did not answer all that it was asked; try again"
                    )));
                }
                Found::Silent => {
                    return Err(PlacementRefusal::Unavailable(format!(
                        "broker {ordinal} takes connections and does not answer, as while it opens its journal, and may have \
                         all its data; try again when it has started. To go on without what it has, stop it (its pod), and \
                         keep it from starting"
                    )));
                }
                Found::Refusing => {
                    return refused(format!(
                        "broker {ordinal} runs with another token than this one, and may have all its data; restart all \
                         brokers together, so that they read the same one"
                    ));
                }
                Found::Misplaced => {
                    return refused(format!(
                        "broker {ordinal} has {ANOTHER_VOLUME}, which may have all its data; give each broker its own volume"
                    ));
                }
                Found::Itself(..) => format!("broker {ordinal} has its data, and goes on with it"),
                Found::Stranger(_) => format!(
                    "broker {ordinal} has another volume than it had last, with no more of the catalogue than this one has: \
                     its data is set aside, and it comes in as a new one"
                ),
                Found::Removed => passed_over(ordinal),
                Found::Empty => format!("broker {ordinal} has lost its data, and comes in as a new one"),
                Found::Nobody => format!(
                    "broker {ordinal} does not answer, and is not waited for: bring it back first if its volume is there \
                     still. Where it comes back later, its data is set aside, and it comes in as a new one"
                ),
            });
        }
        // Two nodes that are asked concurrently must not both recover the cluster.
        if let Some(ordinal) = first {
            return refused(format!(
                "broker {ordinal} has as much of the catalogue as this one, and comes first; ask that one. Where it cannot go \
                 on, mend what it names; or stop it, which loses what only it has, and ask here again"
            ));
        }
        Ok((left, told))
    }

    /// Whether this node and the others might elect a catalogue leader. Also true if one has not reported its log.
    /// Looks for unknown voters at the ordinals in `newcomers`, and at those that another node has taken over.
    async fn may_elect(&self, own: Found, mut answers: Vec<(NodeId, u32, Found)>, mut newcomers: Vec<u32>) -> bool {
        newcomers.extend(answers.iter().filter(|it| matches!(it.2, Found::Stranger(_))).map(|it| it.1));
        answers.push((self.local.id(), self.local.settings.ordinal, own));
        let mut looked_for: BTreeSet<NodeId> = answers.iter().map(|it| it.0).collect();
        let mut there = BTreeMap::new();
        // Each node found may name more voters. Each voter is looked for once.
        while !answers.is_empty() {
            let mut voters: Vec<NodeId> = Vec::new();
            for (node, _, found) in answers {
                match found {
                    Found::Itself(last, sides) => {
                        voters.extend(sides.iter().flatten());
                        there.insert(node, (last, sides));
                    }
                    Found::Opening | Found::Unsure => return true,
                    _ => {}
                }
            }
            if can_elect(&there) {
                return true;
            }
            voters.retain(|voter| looked_for.insert(*voter));
            let mut asked = Vec::new();
            for voter in voters {
                for &ordinal in &newcomers {
                    asked.push(async move { (voter, ordinal, self.look_for(voter, ordinal).await) });
                }
            }
            answers = join_all(asked).await;
        }
        false
    }

    /// Returns the ordinals outside `nodes` at which a node answers whose catalogue log may be beyond `own_last`.
    async fn added_since(&self, nodes: &BTreeMap<NodeId, u32>, own_last: (u64, u64)) -> Vec<u32> {
        let (hello, call) = (self.peers.hello(), Call::HasShard { shard: CATALOGUE_GROUP });
        let (mut unknown, mut asked) = (Vec::new(), Vec::new());
        for ordinal in 0..ORDINALS_ASKED {
            if nodes.values().all(|known| *known != ordinal) {
                unknown.push(ordinal);
                asked.push(self.ask_at(ordinal, &hello, &call));
            }
        }
        let replies = join_all(asked).await;
        let has_more =
            |reply: &Reply| is_opening(reply) || matches!(reply, Reply::Shard { last, .. } if *last > own_last);
        unknown.into_iter().zip(replies).filter_map(|(ordinal, reply)| has_more(&reply?).then_some(ordinal)).collect()
    }

    /// Whether the node at `ordinal` says that it was removed. This is a separate request because it may be slow, and a
    /// node that reports its data late would be considered gone.
    async fn is_removed_at(&self, ordinal: u32) -> bool {
        let (hello, call) = (self.peers.hello(), Call::WasRemoved);
        let reply = self.ask_at(ordinal, &hello, &call).await;
        matches!(reply, Some(Reply::Removed(true)))
    }

    /// Whether this node's whole log shows it as removed, so that it refuses to recover the cluster.
    pub(crate) async fn was_removed(&self) -> io::Result<bool> {
        let Some(open) = self.catalogue.replica.get() else { return Ok(false) };
        let known = open.group.with_all(CatalogueMachine::new().0).await?.into_catalogue();
        Ok(known.records.nodes.get(&self.local.id()).is_some_and(|own| own.replaced))
    }

    /// Asks each of `nodes` for its state of each of `shards`.
    async fn mirrors_on(&self, nodes: &BTreeSet<NodeId>, shards: &BTreeSet<u32>) -> Mirrors {
        let mut asked = Vec::new();
        for &shard in shards {
            for &node in nodes {
                asked.push(async move { (shard, node, self.remains_on(node, shard).await) });
            }
        }
        let mut mirrors = Mirrors::new();
        for (shard, node, remains) in join_all(asked).await {
            // A node that does not answer is treated like a replica that is not open: its data is unknown.
            let remains = remains.unwrap_or_else(|| Remains { there: true, ..Remains::default() });
            mirrors.entry(shard).or_default().insert(node, remains);
        }
        mirrors
    }

    /// Finds out what answers at `ordinal`, where `node` used to run.
    async fn look_for(&self, node: NodeId, ordinal: u32) -> Found {
        let (itself, anybody) = (Hello { wanted: node, ..self.peers.hello() }, self.peers.hello());
        let call = Call::HasShard { shard: CATALOGUE_GROUP };
        let (itself, anybody) =
            tokio::join!(self.answer_at(ordinal, &itself, &call), self.answer_at(ordinal, &anybody, &call));
        Found::by(itself, anybody)
    }

    /// Sends `call` to whichever node runs at `ordinal`.
    async fn ask_at(&self, ordinal: u32, hello: &Hello, call: &Call) -> Option<Reply> {
        self.answer_at(ordinal, hello, call).await.ok().flatten()
    }

    /// Returns the reply from `ordinal`, or the link's error. Returns `None` if it connects but the reply is late or
    /// unreadable.
    async fn answer_at(&self, ordinal: u32, hello: &Hello, call: &Call) -> io::Result<Option<Reply>> {
        let address = self.local.address_of(ordinal);
        let found = link::find(&*self.local.settings.network, &address).await?;
        let until = Instant::now() + ANSWERS_WITHIN;
        let connection = timeout_at(until, found).await??;
        let asked = link::ask(Box::pin(ready(Ok(connection))), &address, hello, encode(call));
        match timeout_at(until, asked).await.map_err(io::Error::from).flatten() {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => Ok(None),
            answer => Ok(decode(&answer?).ok()),
        }
    }

    /// Persists what this node must do at its next start, and exits the process, so that no old link stays open.
    ///
    /// Both happen even if the caller is gone. A plan that was only persisted would run at some later start, regardless
    /// of which nodes are back by then.
    async fn start_again(self: &Arc<Self>, next: Next, why: &'static str) -> Result<(), PlacementRefusal> {
        let stops = || PlacementRefusal::Unavailable("this broker stops".to_owned());
        let this = self.clone();
        let (tell, told) = oneshot::channel();
        self.local.spawn(async move {
            let with = next.with.clone();
            let noted = this.local.change_identity(|identity| identity.next = Some(next)).await;
            let is_noted = noted.is_ok();
            // The caller may be gone.
            let _ = tell.send(noted);
            if is_noted {
                tokio::join!(sleep(HEARD_WITHIN), this.say_it_goes_on(&with));
                this.local.store.give_up(why);
            }
        });
        let noted = told.await.map_err(|_| stops())?;
        noted.map_err(|error| PlacementRefusal::Unavailable(format!("it was not noted: {error}")))
    }

    /// Carries out the plan from before the restart: this node is now the catalogue's only member, or a member with an
    /// empty copy.
    pub(super) async fn begin_next(&self, group: &Group<CatalogueMachine>, next: Next) -> io::Result<()> {
        if !next.with.is_empty() {
            let command =
                CatalogueMachine::encode(&decided(next)).map_err(|error| io::Error::other(error.to_string()))?;
            group.go_on_alone(self.local.id(), command).await.map_err(io::Error::other)?;
        }
        self.local.change_identity(|identity| identity.next = None).await.map_err(io::Error::other)
    }

    /// Tells `node` what became of its cluster, if this node's cluster was recovered from it.
    pub(crate) fn what_became(&self, cluster_id: &str, node: NodeId, uuid: &str) -> Reply {
        let own = self.local.identity().membership.filter(|own| own.is_later_than(cluster_id));
        let Some(own) = own else { return self.whether_it_goes_on(cluster_id) };
        let is_node = self.catalogue.read(|catalogue| {
            let record = catalogue.records.nodes.get(&node).filter(|record| record.uuid == uuid && !record.replaced);
            // A copy that is still catching up may predate the recovery.
            (catalogue.records.cluster_id == own.cluster_id).then_some(record.is_some())
        });
        let is_current = self.catalogue.replica.get().is_some_and(|open| open.currency.is_current());
        match is_node {
            Ok(Some(true)) if is_current => Reply::Joined { cluster_id: own.cluster_id, node, peers: own.peers },
            Ok(Some(false)) => Reply::Left(true),
            _ => self.whether_it_goes_on(cluster_id),
        }
    }

    /// Asks the others what became of the cluster.
    async fn ask_others(&self) -> Vec<Reply> {
        let identity = self.local.identity();
        let Some(membership) = identity.membership else { return Vec::new() };
        // They would reject a node from before the recovery.
        let hello = Hello { cluster_id: String::new(), node: 0, ..self.peers.hello() };
        let (cluster_id, node) = (membership.cluster_id, membership.node);
        let call = Call::WhatBecame { cluster_id, node, uuid: identity.uuid };
        let others = membership.peers.iter().filter(|(peer, _)| *peer != node);
        let asked = join_all(others.map(|(_, ordinal)| self.ask_at(*ordinal, &hello, &call))).await;
        asked.into_iter().flatten().collect()
    }

    /// While this node has no quorum, keeps asking whether its cluster was recovered, and follows the recovery if so.
    pub(super) async fn ask_what_became(self: Arc<Self>) {
        let mut left = 0;
        while !self.local.is_stopping() {
            // The same time as the wait for an unreachable new voter.
            sleep(self.local.settings.timing.away).await;
            let is_current = self.catalogue.replica.get().is_some_and(|open| open.currency.is_current());
            let became = if is_current { None } else { self.ask_others().await.into_iter().find(has_gone_on) };
            let followed = match became {
                Some(Reply::Joined { cluster_id, .. }) => {
                    let next = Next { cluster_id, with: BTreeSet::new() };
                    self.start_again(next, "the cluster went on by another broker, which this one follows").await
                }
                Some(_) if left == TOLD => self.leave_data().await,
                Some(_) => {
                    left += 1;
                    if left == 1 {
                        tracing::warn!(
                            "the cluster went on without this broker, as a person decided; its data is set aside unless a \
                             majority of before comes back"
                        );
                    }
                    continue;
                }
                None => {
                    left = 0;
                    continue;
                }
            };
            match followed {
                Ok(()) => return,
                Err(error) => {
                    tracing::warn!(%error, "the cluster went on without this broker, which does not follow yet")
                }
            }
        }
    }

    /// Marks the data to be set aside at the next start and exits the process, because this node is no longer a member.
    async fn leave_data(&self) -> Result<(), PlacementRefusal> {
        let why = "as a person decided, the cluster went on without this broker: what it has is of before";
        let noted = self.note_left(why).await;
        noted.map_err(|error| PlacementRefusal::Unavailable(format!("it was not noted: {error}")))?;
        self.local.store.give_up(why);
        Ok(())
    }

    async fn note_left(&self, why: &str) -> io::Result<()> {
        let directory =
            Directory { disk: self.local.settings.disk.clone(), path: self.local.settings.directory.clone() };
        // This refers to the whole directory, not to a file.
        let damage = Damage { path: directory.path.clone(), offset: 0, problem: why.to_owned() };
        let noted = task::blocking(move || {
            let earlier = directory.record()?;
            directory.note(&Record::found(&directory.path, &damage, earlier.as_ref()))
        });
        noted.await.map_err(io::Error::other)?
    }
}

#[cfg(test)]
mod tests;
