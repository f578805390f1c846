//! Changes a group's members to those that the catalogue wants, once they have caught up.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ferrymq_catalogue::{Catalogue, Command, NodeRecord, ShardRecord};
use ferrymq_replication::{GroupView, NodeId};
use tokio::time::timeout;

use super::Lifecycle;
use crate::{majority::is_majority, shard::Replica};

/// How long a membership change of the catalogue may take before it is retried.
const RECONFIGURE_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a shard's new replica is filled before the next shard gets its turn. Filling continues afterwards, but no
/// shard waits forever behind one whose new node has disappeared.
const TURN_TO_FILL: Duration = Duration::from_secs(60);
/// How often the wanted members are rechecked while the catalogue is unchanged, because nodes can become unreachable.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The catalogue's members. Every node is one, because each answers clients from its own copy.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CatalogueMembers {
    pub(crate) voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
}

impl CatalogueMembers {
    pub(crate) fn of(catalogue: &Catalogue) -> Self {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::RemovedKeepsVote.is_set() {
            return Self { voters: catalogue.records.nodes.keys().copied().collect(), learners: BTreeSet::new() };
        }
        let voters = catalogue.voters();
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::OnlyVotersAreMembers.is_set() {
            return Self { voters, learners: BTreeSet::new() };
        }
        let learners = catalogue.members().into_iter().filter(|node| !voters.contains(node)).collect();
        Self { voters, learners }
    }

    /// Returns a copy in which `node` is a voter if it would have been a learner.
    fn with_vote_for(&self, node: NodeId) -> Self {
        let (mut voters, mut learners) = (self.voters.clone(), self.learners.clone());
        voters.extend(learners.take(&node));
        Self { voters, learners }
    }

    /// Whether a change to these members may start. Once it is in the log, nothing commits without a quorum of them,
    /// not even the replacement of a dead node. A new, reachable node is filled in any case.
    fn may_follow(&self, now: &GroupView, reaches: impl Fn(NodeId) -> bool) -> bool {
        let there: Vec<NodeId> = self.voters.iter().copied().filter(|node| reaches(*node)).collect();
        is_majority(there.len(), self.voters.len())
            || there.iter().any(|node| !now.voters.contains(node) && !now.learners.contains(node))
    }
}

/// Whether a quorum is in sync, and so is every reachable voter.
fn is_whole(view: &GroupView, reaches: impl Fn(NodeId) -> bool) -> bool {
    view.is_majority_in_sync() && view.voters.difference(&view.in_sync).all(|node| !reaches(*node))
}

/// Returns the `voters` that were removed and whose ordinal no other node has taken.
pub(crate) fn removed_among(voters: &BTreeSet<NodeId>, nodes: &BTreeMap<NodeId, NodeRecord>) -> BTreeSet<NodeId> {
    let is_taken = |ordinal: u32| nodes.values().any(|node| !node.replaced && node.ordinal == ordinal);
    voters.iter().copied().filter(|id| nodes.get(id).is_some_and(|node| !is_taken(node.ordinal))).collect()
}

impl Lifecycle {
    /// Reconciles the membership of the groups that this node leads.
    pub(super) fn reconcile_members(self: &Arc<Self>) {
        let this = self.clone();
        // After a start, the local catalogue is as old as its snapshot, and would move shards back to nodes that have
        // since left.
        let is_current = self.catalogue.replica.get().is_some_and(|open| open.currency.is_current());
        for (shard, record) in self.catalogue.shard_records() {
            let Some(replica) = self.replicas.get(shard) else { continue };
            if !replica.group.leadership().borrow().leading {
                continue;
            }
            let was_given_up = self.catalogue.read(|catalogue| catalogue.given_up.contains(&shard));
            let view = replica.group.view();
            if !record.begun || matches!(was_given_up, Ok(true)) {
                // A replica that started before an initial voter was replaced knows the old voter, not its replacement.
                let may_differ = !record.begun && !record.first_voters.is_subset(&view.voters);
                let (this, replica) = (this.clone(), replica.clone());
                self.local.spawn(async move {
                    if may_differ && let Err(error) = replica.group.repeat_members().await {
                        tracing::debug!(shard, %error, "the shard's members are not told yet who they are");
                        return;
                    }
                    let Ok(_one_at_a_time) = replica.noting_begun.try_lock() else { return };
                    if let Err(error) = this.catalogue.propose(Command::ShardBegun { shard }).await {
                        tracing::debug!(shard, %error, "not noted yet that the shard has begun");
                    }
                });
            }
            let is_as_placed = view.has_members(&record.placed_on, &BTreeSet::new());
            if is_as_placed
                && is_whole(&view, |node| self.peers.reaches(node))
                && matches!(self.catalogue.read(|catalogue| catalogue.may_count_as_restored(shard)), Ok(true))
            {
                let (this, replica) = (this.clone(), replica.clone());
                self.local.spawn(async move {
                    let Ok(_one_at_a_time) = replica.noting_restored.try_lock() else { return };
                    if let Err(error) = this.catalogue.propose(Command::ShardRestored { shard }).await {
                        tracing::debug!(shard, %error, "not noted yet that the shard is restored");
                    }
                });
            }
            if !is_as_placed && is_current {
                let this = this.clone();
                self.local.spawn(async move { this.reconfigure_shard(shard, &replica).await });
            }
        }
        if let Some(open) = self.catalogue.replica.get()
            && open.group.leadership().borrow().leading
        {
            let (wanted, view) = (self.catalogue_members(), open.group.view());
            if let Some(wanted) = wanted
                && !view.has_members(&wanted.voters, &wanted.learners)
            {
                self.local.spawn(async move { this.reconfigure_catalogue(wanted).await });
            } else if self.has_replaced_nodes() {
                self.local.spawn(async move { this.forget_replaced().await });
            }
        }
    }

    /// Waits for the turn of a shard that this node leads, then reconciles its membership.
    async fn reconfigure_shard(&self, shard: u32, replica: &Replica) {
        let Ok(_one_at_a_time) = replica.reconfiguring.try_lock() else { return };
        let Ok(turn) = self.turns_to_fill.acquire().await else { return };
        // Read the placement now, because it may have changed during the wait.
        let Some(ShardRecord { placed_on, preferred, .. }) = self.catalogue.shard_record(shard) else { return };
        let mut wanted = placed_on.clone();
        // The leader leaves last, after it has transferred leadership.
        let goes = wanted.insert(self.local.id());
        let none = BTreeSet::new();
        let view = replica.group.view();
        if goes && view.has_members(&wanted, &none) {
            return self.give_way(&*replica.group, preferred).await;
        }
        let new = &wanted - &view.voters;
        if view.sides.len() == 1 && !new.is_empty() && new.iter().all(|node| self.is_away(*node)) {
            // No node can be filled. Do not add a learner out of turn either: on its return it would receive all shards
            // at once.
            if !new.is_subset(&view.learners) {
                return;
            }
            // They may have caught up before they became unreachable.
            drop(turn);
        }
        let is_wanted = || self.catalogue.shard_record(shard).is_some_and(|now| now.placed_on == placed_on);
        // Filling takes long, and a learner does not count as holding the shard. Its node may have been removed without
        // the local catalogue knowing.
        let still_wanted = async { self.catalogue.catch_up().await.is_ok() && is_wanted() };
        let reconfigured = self.while_wanted(is_wanted, replica.group.reconfigure_if(&wanted, &none, still_wanted));
        match timeout(TURN_TO_FILL, reconfigured).await {
            Ok(Some(Ok(()))) => tracing::info!(shard, ?wanted, "the shard's members are these"),
            Ok(Some(Err(error))) => tracing::debug!(shard, %error, "the shard's members are not as wanted yet"),
            Ok(None) => tracing::info!(shard, ?wanted, "other members are wanted by now"),
            Err(_) => {
                tracing::info!(shard, ?wanted, "the shard is still being filled; others have their turn meanwhile")
            }
        }
    }

    /// Whether no lane to another node is open.
    fn is_away(&self, node: NodeId) -> bool {
        node != self.local.id() && self.peers.links.peer(node).is_none_or(|peer| peer.is_silent())
    }

    /// Returns the members that the catalogue should have now, or `None` if it should not change.
    fn catalogue_members(&self) -> Option<CatalogueMembers> {
        let view = self.catalogue.replica.get()?.group.view();
        let found = self.catalogue.read(|catalogue| {
            let one_leaves = !removed_among(&view.voters, &catalogue.records.nodes).is_empty();
            (CatalogueMembers::of(catalogue), one_leaves, catalogue.draining.clone())
        });
        let (mut wanted, one_leaves, draining) = found.ok()?;
        // An unreachable draining node gets no vote, and loses its vote if the voter set shrinks, so that nothing waits
        // for it.
        for node in draining {
            if !self.peers.reaches(node) && (one_leaves || !view.voters.contains(&node)) && wanted.voters.remove(&node)
            {
                wanted.learners.insert(node);
            }
        }
        wanted.may_follow(&view, |node| self.peers.reaches(node)).then_some(wanted)
    }

    async fn reconfigure_catalogue(&self, wanted: CatalogueMembers) {
        let Some(open) = self.catalogue.replica.get() else { return };
        let Ok(_one_at_a_time) = open.reconfiguring.try_lock() else { return };
        // The leader is demoted last, by the next leader. Otherwise it would keep leading without a vote.
        let next = wanted.with_vote_for(self.local.id());
        if next != wanted
            && open.group.view().has_members(&next.voters, &next.learners)
            && let Some(first) = wanted.voters.first()
        {
            return self.give_way(&*open.group, *first).await;
        }
        let is_wanted = || self.catalogue_members().as_ref() == Some(&wanted);
        let reconfigured = self.while_wanted(is_wanted, open.group.reconfigure(&next.voters, &next.learners));
        match timeout(RECONFIGURE_TIMEOUT, reconfigured).await {
            Ok(Some(Ok(()))) => tracing::info!(wanted = ?next, "the catalogue's members are these"),
            Ok(Some(Err(error))) => tracing::debug!(%error, "the catalogue's members are not as wanted yet"),
            Ok(None) => tracing::info!(?wanted, "other members of the catalogue are wanted by now"),
            Err(_) => tracing::warn!("the catalogue's members were not changed in time"),
        }
    }

    /// Runs a membership `change` only while it is wanted, so that a node that disappears before it is filled never
    /// blocks its replacement.
    async fn while_wanted<F: Future>(&self, is_wanted: impl Fn() -> bool, change: F) -> Option<F::Output> {
        let mut applied = self.catalogue.replica.get()?.applied.clone();
        let unwanted = async {
            while is_wanted() {
                if matches!(timeout(LOOK_AGAIN, applied.changed()).await, Ok(Err(_))) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            outcome = change => Some(outcome),
            () = unwanted => None,
        }
    }

    pub(super) fn has_replaced_nodes(&self) -> bool {
        matches!(self.catalogue.read(|catalogue| catalogue.records.nodes.values().any(|node| node.replaced)), Ok(true))
    }

    /// Forgets replaced nodes that no longer vote anywhere. Keeps an initial voter of a shard that is not marked
    /// `begun`: its record identifies its replacement, and without it the remaining initial voters would initialize the
    /// shard alone.
    async fn forget_replaced(&self) {
        let Some(open) = self.catalogue.replica.get() else { return };
        let Ok(_one_at_a_time) = open.reconfiguring.try_lock() else { return };
        let Ok(view) = self.cluster_view().await else { return };
        let replaced = self.catalogue.read(|catalogue| {
            let is_first_voter =
                |id: &NodeId| catalogue.records.shards.values().any(|it| !it.begun && it.first_voters.contains(id));
            let nodes = catalogue.records.nodes.iter().filter(|(id, node)| node.replaced && !is_first_voter(id));
            nodes.map(|(id, _)| *id).collect::<Vec<_>>()
        });
        for node in replaced.unwrap_or_default() {
            let votes = view.shards.iter().any(|shard| shard.leader.is_none() || shard.voters.contains(&node));
            if !votes && let Err(error) = self.catalogue.propose(Command::ForgetNode { node }).await {
                tracing::debug!(node, %error, "a node that was replaced is not forgotten yet");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::Mutex};

    use ferrymq_replication::{Group, Leadership, Transport};
    use futures::FutureExt as _;

    use super::*;
    use crate::{
        node::{
            Parts,
            fixture::{self, Way, lead_catalogue, leader},
        },
        shard::ShardState,
    };

    async fn group_at(node: &Parts, id: NodeId, shard: u32, transport: Arc<dyn Transport>) -> Arc<Group<ShardState>> {
        let machine = Arc::new(Mutex::new(node.replicas.new_state(shard)));
        Group::open(shard, id, node.local.store.clone(), transport, machine, node.local.settings.timing).await.unwrap()
    }

    fn view(in_sync: &[NodeId]) -> GroupView {
        GroupView {
            leadership: Leadership::default(),
            voters: BTreeSet::from([1, 2, 3]),
            sides: vec![BTreeSet::from([1, 2, 3])],
            learners: BTreeSet::new(),
            applied: 7,
            in_sync: in_sync.iter().copied().collect(),
            lag: 0,
            failed: false,
        }
    }

    #[test]
    fn a_shard_is_whole_without_a_member_that_is_away_where_a_majority_has_it() {
        let is_there = |node: NodeId| node != 3;
        assert!(is_whole(&view(&[1, 2, 3]), is_there) && is_whole(&view(&[1, 2]), is_there));
        assert!(!is_whole(&view(&[1, 2]), |_| true), "it is being filled");
        assert!(!is_whole(&view(&[1]), |node| node == 1), "there is one copy");
    }

    #[tokio::test]
    async fn a_catalogue_without_a_leader_is_told_once_at_a_time_that_a_shard_has_begun() {
        let (node, ..) = leader().await;
        fixture::assert_no_tasks_gather(&node, || node.lifecycle.reconcile_members()).await;
    }

    /// A leader that has begun to hand over takes nothing more, whether or not another one follows.
    #[tokio::test]
    async fn a_leader_that_is_to_go_hands_over_to_no_node_that_is_away() {
        let (node, queue, _) = leader().await;
        // Placed on no node, so that the members are as wanted but for the leader, and it can write without another one.
        let record = node.catalogue.shard_record(queue.shard).unwrap();
        let record = ShardRecord { placed_on: BTreeSet::new(), preferred: 2, ..record };
        node.catalogue.replica.get().unwrap().group.machine().catalogue.records.shards.insert(queue.shard, record);
        let replica = node.replicas.get(queue.shard).unwrap();
        node.lifecycle.reconfigure_shard(queue.shard, &replica).await;
        assert!(replica.group.repeat_members().await.is_ok());
    }

    #[tokio::test]
    async fn a_shard_whose_new_node_is_away_keeps_no_other_from_its_turn() {
        let (node, queue, _) = leader().await;
        let (wanted, none) = (BTreeSet::from([1, 2]), BTreeSet::new());
        let record = ShardRecord { placed_on: wanted.clone(), ..node.catalogue.shard_record(queue.shard).unwrap() };
        node.catalogue.replica.get().unwrap().group.machine().catalogue.records.shards.insert(queue.shard, record);
        let replica = node.replicas.get(queue.shard).unwrap();
        assert!(node.lifecycle.reconfigure_shard(queue.shard, &replica).now_or_never().is_some());

        // As where it went while it was being filled.
        tokio::select! {
            outcome = replica.group.reconfigure(&wanted, &none) => panic!("{outcome:?}"),
            () = fixture::until(|| replica.group.view().learners.contains(&2)) => {}
        }
        let mut reconfigured = pin!(node.lifecycle.reconfigure_shard(queue.shard, &replica));
        assert!(reconfigured.as_mut().now_or_never().is_none());
        assert_eq!(node.lifecycle.turns_to_fill.available_permits(), 1);
    }

    /// The other node may have been emptied and removed since this one heard of the catalogue last.
    #[tokio::test]
    async fn a_leader_tells_whom_it_is_about_to_give_a_vote_and_gives_none_by_an_old_catalogue() {
        let ((node, queue, _), other) = (leader().await, fixture::node().await);
        let (shard, record) =
            node.catalogue.shard_records().into_iter().find(|(shard, _)| *shard != queue.shard).unwrap();
        let place_on = |placed_on: BTreeSet<NodeId>| {
            let record = ShardRecord { placed_on, ..record.clone() };
            node.catalogue.replica.get().unwrap().group.machine().catalogue.records.shards.insert(shard, record);
        };
        let _answering = fixture::open_lanes(&node, |_| true).await;
        let learner = group_at(&other, 2, shard, other.peers.clone()).await;
        let group = group_at(&node, 1, shard, Way::to(learner)).await;
        let alone = BTreeSet::from([1]);
        group.initialize(alone.clone()).await.unwrap();
        assert!(group.leadership().wait_for(|now| now.leading).await.is_ok());
        let replica = Replica::new(group.clone(), &node.replicas);
        node.replicas.open.write().unwrap().insert(shard, replica.clone());

        // Nobody leads the catalogue, so this node does not catch up.
        place_on(BTreeSet::from([1, 2]));
        let is_told = || node.replicas.own_report().iter().any(|side| side.voters.contains(&2));
        let told = async {
            while !is_told() {
                tokio::task::yield_now().await;
            }
        };
        let mut reconfigured = pin!(node.lifecycle.reconfigure_shard(shard, &replica));
        let has_ended = tokio::select! {
            () = &mut reconfigured => true,
            () = told => false,
        };
        assert!(!has_ended && group.view().voters == alone);

        place_on(alone.clone());
        lead_catalogue(&node).await;
        reconfigured.await;
        assert_eq!(group.view().voters, alone);
        assert!(!is_told(), "no removal waits for a learner");
    }

    #[tokio::test]
    async fn a_replaced_node_is_forgotten_only_once_the_shards_that_were_made_with_it_are_noted_to_have_begun() {
        let (node, queue, _) = leader().await;
        let group = lead_catalogue(&node).await;
        // This node has the place of the second, and leads the only shard.
        let record =
            ShardRecord { first_voters: BTreeSet::from([2]), ..node.catalogue.shard_record(queue.shard).unwrap() };
        group.machine().catalogue.records.shards = BTreeMap::from([(queue.shard, record)]);
        group.machine().catalogue.records.nodes.insert(2, NodeRecord { replaced: true, ..NodeRecord::at(0) });
        node.lifecycle.forget_replaced().await;
        assert!(node.lifecycle.has_replaced_nodes());

        group.machine().catalogue.apply(Command::ShardBegun { shard: queue.shard });
        node.lifecycle.forget_replaced().await;
        assert!(!node.lifecycle.has_replaced_nodes());
    }

    #[test]
    fn the_catalogue_keeps_its_voters_while_those_that_stay_have_no_majority() {
        let now = view(&[1, 3]);
        let of = |voters: &[NodeId]| CatalogueMembers {
            voters: voters.iter().copied().collect(),
            learners: BTreeSet::new(),
        };
        assert!(!of(&[1, 2]).may_follow(&now, |node| node != 2));
        assert!(of(&[1, 2]).may_follow(&now, |_| true) && of(&[1, 4]).may_follow(&now, |node| node != 2));
        assert!(!of(&[]).may_follow(&now, |_| true), "it is not formed yet");
    }
}
