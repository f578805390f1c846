//! Exclusive queues are deleted when their owners have left.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ferrymq_catalogue::{Catalogue, Owner};
use ferrymq_core::Refusal;
use ferrymq_replication::NodeId;
use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};

use super::Sessions;
use crate::{
    gateway::Only,
    link::{Call, Reply},
    metadata::QueueLocation,
};

/// How long a node may take to say whether it has a session.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// How many orphaned queues are deleted concurrently. The limit is divided among their shards, rounding up.
const AT_A_TIME: usize = 32;

/// Whether an existing queue blocks a new one with the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    /// No such queue exists, or it was just deleted.
    Free,
    /// The queue exists, and stays.
    Taken,
    /// An exclusive queue exists whose owner's node does not answer. It is deleted if that node is declared lost.
    InDoubt,
}

impl Sessions {
    /// Frees `name` for a new queue: deletes the existing queue if its owner has left, and removes an already deleted
    /// queue from the catalogue.
    pub(crate) async fn make_way(&self, virtual_host: &str, name: &str) -> Result<Way, Refusal> {
        let found = self.catalogue.read(|catalogue| {
            let record = catalogue.queue(virtual_host, name)?;
            Some((QueueLocation::of(virtual_host, name, record)?, record.exclusive))
        })?;
        let Some((place, owner)) = found else { return Ok(Way::Free) };
        let has_left = match owner {
            Some(owner) => self.has_left_session(owner).await,
            None => Some(false),
        };
        let while_there = match has_left {
            Some(true) => return self.shards.delete_queue(&place, Only::default()).await.map(|_| Way::Free),
            Some(false) => Way::Taken,
            None => Way::InDoubt,
        };
        // Ask the shard's leader for counts: it knows whether the queue still exists.
        match self.shards.count_queue(&place).await {
            Err(Refusal::NotFound { .. }) => self.shards.forget_queue(&place).await.map(|()| Way::Free),
            counted => counted.map(|_| while_there),
        }
    }

    /// Whether a session has ended. Returns `None` if its node does not answer but is still a member.
    async fn has_left_session(&self, owner: Owner) -> Option<bool> {
        let Owner { node, run, session } = owner;
        if node == self.local.id() {
            return Some(!self.has_session(run, session));
        }
        if matches!(self.catalogue.read(|catalogue| is_over(catalogue, owner)), Ok(true)) {
            return Some(true);
        }
        match self.peers.call(node, Call::HasSession { run, session }, ANSWERS_WITHIN).await? {
            Reply::Session { open } => Some(!open),
            _ => None,
        }
    }

    /// Returns the exclusive queues whose owners have left: those of this node's closed sessions, and those of the
    /// nodes in `lost`. The catalogue's leader also includes those of former members, which can declare queues until
    /// they are stopped.
    pub(crate) fn left_queues(&self, lost: &BTreeSet<NodeId>) -> Vec<QueueLocation> {
        let own = self.local.id();
        let leads = self.catalogue.replica.get().is_some_and(|open| open.group.leadership().borrow().leading);
        let owned = self.catalogue.read(|catalogue| {
            // Check in the same read as the queues: a node joins before it declares, so a lagging replica that lacks
            // the node lacks its queue too.
            let is_given_up = |owner: Owner| lost.contains(&owner.node) || (leads && is_over(catalogue, owner));
            let owned = catalogue.exclusive_queues().filter(|(owner, _)| owner.node == own || is_given_up(*owner));
            owned
                .filter_map(|(owner, queue)| Some((owner, is_given_up(owner), QueueLocation::find(catalogue, queue)?)))
                .collect::<Vec<_>>()
        });
        let owned = owned.unwrap_or_default().into_iter();
        let left = owned.filter(|(owner, is_given_up, _)| *is_given_up || !self.has_session(owner.run, owner.session));
        left.map(|(.., place)| place).collect()
    }

    /// Deletes queues whose owners have left. Shards are handled independently, so a leaderless one delays no other.
    /// Upkeep retries the queues that cannot be deleted now.
    pub(crate) async fn delete_left(&self, left: Vec<QueueLocation>) {
        let mut by_shard: BTreeMap<u32, Vec<QueueLocation>> = BTreeMap::new();
        for place in left {
            by_shard.entry(place.shard).or_default().push(place);
        }
        let at_a_time = AT_A_TIME.div_ceil(by_shard.len().max(1));
        let mut shards = Vec::new();
        for (shard, left) in by_shard {
            shards.push(self.delete_left_in(shard, left, at_a_time));
        }
        join_all(shards).await;
    }

    /// Deletes such queues in one shard, and stops at the first refusal. Each remaining deletion would wait just as
    /// long, and the next round would wait for all of them.
    async fn delete_left_in(&self, shard: u32, left: Vec<QueueLocation>, at_a_time: usize) {
        let delete =
            |place: QueueLocation| async move { self.shards.delete_queue(&place, Only::default()).await.map(|_| ()) };
        let deleted = stream::iter(left).map(Ok::<QueueLocation, Refusal>).try_for_each_concurrent(at_a_time, delete);
        if let Err(error) = deleted.await {
            tracing::debug!(shard, %error, "queues whose owners have left are not deleted yet");
        }
    }

    /// Finds and deletes the queues of ended sessions, one round at a time. A round is aborted when a lost node answers
    /// again: leaderless shards can stall it until the timeout, and that node's clients may still use their queues.
    pub(crate) fn find_left(self: &Arc<Self>, lost: &BTreeSet<NodeId>) {
        let left = self.left_queues(lost);
        if left.is_empty() {
            return;
        }
        let (this, back) = (self.clone(), self.peers.reach.until_answered(lost.clone()));
        self.local.spawn(async move {
            let Ok(_one_at_a_time) = this.deleting_left.try_lock() else { return };
            tokio::select! {
                biased;
                () = back => {}
                () = this.delete_left(left) => {}
            }
        });
    }

    /// Returns the nodes whose sessions count as ended: those that have been silent since the previous call. Only the
    /// catalogue's leader decides this, and only while it has a quorum: an isolated node would consider all others
    /// lost, and delete their queues on reconnecting. A node that another node has `reached` is not silent, and deletes
    /// its sessions' queues itself.
    pub(crate) async fn lost_nodes(
        &self,
        away_before: &mut BTreeSet<NodeId>,
        reached: &BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let away: BTreeSet<NodeId> = if self.catalogue.leads_a_majority().await {
            let peers = self.peers.links.peers().into_iter().filter(|(_, peer)| peer.is_silent());
            peers.map(|(node, _)| node).filter(|node| !reached.contains(node)).collect()
        } else {
            BTreeSet::new()
        };
        let answered = self.peers.reach.take_answered();
        let lost = away.intersection(away_before).copied().filter(|node| !answered.contains(node)).collect();
        *away_before = away;
        lost
    }
}

/// Whether the catalogue shows that a session has ended, because its node is no longer a member.
fn is_over(catalogue: &Catalogue, owner: Owner) -> bool {
    catalogue.records.nodes.get(&owner.node).is_none_or(|node| node.replaced)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use ferrymq_catalogue::Command;
    use ferrymq_core::{QueueDeclaration, QueueName, Session as _};
    use ferrymq_queue::{CommandWriter, Request, encode_request};
    use futures::FutureExt as _;
    use tokio::{task::JoinHandle, time::timeout};

    use super::*;
    use crate::{
        node::{
            Parts,
            fixture::{
                assert_no_tasks_gather, catalogue_of, first_request, form_with_queue, lead_catalogue, leader, node,
                open_lanes, session_at, until, until_put,
            },
        },
        timeouts::PATIENCE,
    };

    /// A node that leads its catalogue and has a lane to node 2, and the task that answers there.
    async fn with_one_lane() -> (Arc<Parts>, JoinHandle<()>) {
        let node = node().await;
        catalogue_of(&node).await;
        lead_catalogue(&node).await;
        let listening = open_one_lane(&node).await;
        (node, listening)
    }

    /// Gives a node the lane of heartbeats to node 2; gives the task that answers there.
    async fn open_one_lane(node: &Arc<Parts>) -> JoinHandle<()> {
        open_lanes(node, |hello| hello.lane == 1).await
    }

    #[tokio::test]
    async fn a_node_that_answers_on_one_lane_keeps_its_sessions() {
        let (node, listening) = with_one_lane().await;
        // At the second look the lane has been open all the time.
        for _ in 0..2 {
            assert_eq!(
                node.sessions.lost_nodes(&mut BTreeSet::from([2, 3]), &BTreeSet::new()).await,
                BTreeSet::from([3])
            );
        }
        node.peers.links.close();
        listening.abort();
    }

    #[tokio::test]
    async fn a_node_that_has_answered_on_one_lane_between_two_looks_keeps_its_sessions() {
        let (node, listening) = with_one_lane().await;
        listening.abort();
        until(|| node.peers.links.peer(2).unwrap().is_silent()).await;
        let mut away = BTreeSet::from([2, 3]);
        assert_eq!(node.sessions.lost_nodes(&mut away, &BTreeSet::new()).await, BTreeSet::from([3]));
        assert_eq!(node.sessions.lost_nodes(&mut away, &BTreeSet::new()).await, BTreeSet::from([2, 3]));
        node.peers.links.close();
    }

    #[tokio::test]
    async fn a_node_keeps_its_sessions_until_no_other_has_reached_it_at_two_looks() {
        let (node, listening) = with_one_lane().await;
        let (mut away, none, third) = (BTreeSet::from([3]), BTreeSet::new(), BTreeSet::from([3]));
        for (reached, lost) in [(&third, &none), (&none, &none), (&none, &third)] {
            assert_eq!(&node.sessions.lost_nodes(&mut away, reached).await, lost);
        }
        node.peers.links.close();
        listening.abort();
    }

    #[tokio::test]
    async fn the_leader_of_the_catalogue_finds_the_queue_of_a_node_that_is_none_any_more() {
        let node = node().await;
        catalogue_of(&node).await;
        let group = lead_catalogue(&node).await;
        let queues = [form_with_queue(&node, Some(Owner { node: 1, run: 1, session: 1 }))];
        assert!(node.sessions.left_queues(&BTreeSet::new()).is_empty(), "its node is one of the cluster");
        // As where it was declared after the removal, which takes along only those that are there by then.
        group.machine().catalogue.records.nodes.get_mut(&1).unwrap().replaced = true;
        assert_eq!(node.sessions.left_queues(&BTreeSet::new()), queues);
        group.machine().catalogue.apply(Command::ForgetNode { node: 1 });
        assert_eq!(node.sessions.left_queues(&BTreeSet::new()), queues);
    }

    /// A node that has begun to delete a queue of node 2. Nobody leads its shard, so that is tried until patience ends.
    async fn deleting_for_node_2() -> Arc<Parts> {
        let node = node().await;
        catalogue_of(&node).await;
        form_with_queue(&node, Some(Owner { node: 2, run: 1, session: 1 }));
        node.sessions.find_left(&BTreeSet::from([2]));
        until(|| node.sessions.deleting_left.try_lock().is_err()).await;
        node
    }

    async fn round_ends(node: &Parts) -> bool {
        timeout(PATIENCE / 2, node.sessions.deleting_left.lock()).await.is_ok()
    }

    #[tokio::test]
    async fn the_queues_of_a_lost_node_are_deleted_no_further_once_it_answers_again() {
        let node = deleting_for_node_2().await;
        let listening = open_one_lane(&node).await;
        assert!(round_ends(&node).await);
        node.peers.links.close();
        listening.abort();
    }

    #[tokio::test]
    async fn the_queues_of_a_lost_node_are_deleted_no_further_once_a_lane_was_open_for_a_moment() {
        let node = deleting_for_node_2().await;
        node.peers.reach.answered(2);
        // The next look takes nothing from the round.
        node.peers.reach.take_answered();
        assert!(round_ends(&node).await);
    }

    #[tokio::test]
    async fn the_queues_of_a_lost_node_are_deleted_no_further_once_it_connects() {
        let node = deleting_for_node_2().await;
        node.peers.reach.connected(3, true);
        node.peers.reach.connected(2, false);
        tokio::task::yield_now().await;
        assert!(node.sessions.deleting_left.try_lock().is_err(), "neither says that it is back");
        node.peers.reach.connected(2, true);
        assert!(round_ends(&node).await);
        assert!(node.peers.reach.take_answered().contains(&2), "it is not lost at the next look");
    }

    /// Has a shard apply a request of another node.
    async fn apply(node: &Parts, shard: u32, sequence: u64, put: impl FnOnce(&mut CommandWriter)) {
        let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
        put(&mut commands);
        encode_request(&Request { node: 2, session: 1, sequence, commands: commands.take() }, &mut entry);
        let replica = node.replicas.get(shard).unwrap();
        replica.group.propose(entry.freeze()).await.unwrap().applied().await.unwrap();
    }

    #[tokio::test]
    async fn an_auto_delete_queue_that_is_gone_in_its_shard_is_not_in_the_way_of_one_with_other_flags() {
        let (node, queue, _) = leader().await;
        let group = lead_catalogue(&node).await;
        {
            let mut machine = group.machine();
            let host = machine.catalogue.records.virtual_hosts.get_mut("/").unwrap();
            host.queues.get_mut("q").unwrap().auto_delete = true;
        }
        let (session, name) = (session_at(&node), QueueName::new("q").unwrap());
        let other = QueueDeclaration {
            name,
            durable: true,
            exclusive: false,
            auto_delete: false,
            mirrors: None,
            log: None,
            attributes: <_>::default(),
        };
        apply(&node, queue.shard, 1, |commands| commands.create(queue.id)).await;
        let refused = session.declare_queue(other.clone()).await;
        assert!(matches!(refused, Err(Refusal::Inequivalent { .. })), "{refused:?}");

        apply(&node, queue.shard, 2, |commands| commands.delete(queue.id)).await;
        let is_made = || group.machine().catalogue.queue("/", "q").is_some_and(|record| !record.auto_delete);
        // The answer waits for the shard, to which nothing is sent here.
        tokio::select! {
            () = until(is_made) => {}
            declared = session.declare_queue(other) => assert!(declared.is_ok(), "{declared:?}"),
        }
    }

    #[tokio::test]
    async fn a_queue_that_has_expired_in_its_shard_can_be_declared_with_other_arguments() {
        let (node, queue, _) = leader().await;
        let group = lead_catalogue(&node).await;
        let plain = QueueDeclaration {
            name: QueueName::new("e").unwrap(),
            durable: true,
            exclusive: false,
            auto_delete: false,
            mirrors: None,
            log: None,
            attributes: <_>::default(),
        };
        let mut expiring = plain.clone();
        expiring.attributes.expires = Some(60_000);
        let command = group.machine().catalogue.queue_command("/", &expiring, Owner { node: 1, run: 1, session: 1 });
        group.machine().catalogue.apply(command);
        {
            // Only this shard has a leader.
            let mut machine = group.machine();
            let host = machine.catalogue.records.virtual_hosts.get_mut("/").unwrap();
            host.queues.get_mut("e").unwrap().shard = queue.shard;
        }
        let current = || node.catalogue.read(|it| QueueLocation::of("/", "e", it.queue("/", "e")?)).unwrap();
        let (session, old) = (session_at(&node), current().unwrap().id);
        apply(&node, queue.shard, 1, |commands| commands.create(old)).await;
        let refused = session.declare_queue(plain.clone()).await;
        assert!(matches!(refused, Err(Refusal::Inequivalent { .. })), "{refused:?}");

        apply(&node, queue.shard, 2, |commands| commands.delete(old)).await;
        // The answer waits for the shard, to which nothing is sent here.
        tokio::select! {
            () = until(|| current().is_some_and(|new| new.id != old)) => {}
            declared = session.declare_queue(plain) => assert!(declared.is_ok(), "{declared:?}"),
        }
    }

    /// Many more queues than are deleted at a time, in a shard that nobody leads.
    fn without_leader(beside: &QueueLocation) -> Vec<QueueLocation> {
        vec![QueueLocation { shard: beside.shard + 1, ..beside.clone() }; 10 * AT_A_TIME]
    }

    #[tokio::test]
    async fn queues_in_a_shard_without_a_leader_hold_up_the_deletion_of_no_others() {
        let (node, queue, _) = leader().await;
        let left = [without_leader(&queue), vec![queue.clone()]].concat();
        timeout(PATIENCE / 2, until_put(&node, queue.shard, node.sessions.delete_left(left))).await.unwrap();
    }

    #[tokio::test]
    async fn a_round_of_deletions_waits_only_once_for_a_shard_without_a_leader() {
        let (node, queue, _) = leader().await;
        tokio::time::pause();
        timeout(2 * PATIENCE, node.sessions.delete_left(without_leader(&queue))).await.unwrap();
    }

    #[tokio::test]
    async fn a_deletion_that_is_sent_again_to_a_later_leader_deletes_nothing() {
        for if_empty in [false, true] {
            let (node, queue, term) = leader().await;
            let only = Only { if_empty, if_unused: false };
            until_put(&node, queue.shard, node.replicas.delete_here(queue.shard, queue.id.get(), only)).await;
            let applied_in = first_request(&node, queue.shard);
            let deletes_in = |term| applied_in(term).is_gone(queue.id);
            assert_eq!((deletes_in(term), deletes_in(term + 1)), (true, false), "{only:?}");
        }
    }

    #[tokio::test]
    async fn a_leader_that_has_committed_nothing_since_it_was_asked_keeps_no_deletion_for_later() {
        let (node, queue, _) = leader().await;
        let only = Only { if_empty: true, if_unused: true };
        assert_eq!(node.replicas.delete_here(queue.shard, queue.id.get(), only).now_or_never(), None);
        assert!(node.shards.outbox(queue.shard).is_idle());
        let counts = node.replicas.get(queue.shard).unwrap().group.machine().count(&[queue.id.get()]);
        assert!(counts.is_some(), "the queue is not left undecided");
    }

    #[tokio::test]
    async fn a_leader_that_has_paused_keeps_no_deletion_for_later() {
        let (node, queue, term) = leader().await;
        node.replicas.get(queue.shard).unwrap().group.machine().pause(term);
        assert_eq!(node.replicas.delete_here(queue.shard, queue.id.get(), Only::default()).now_or_never(), Some(None));
        assert!(node.shards.outbox(queue.shard).is_idle());
    }

    #[tokio::test]
    async fn queues_that_are_gone_in_a_shard_are_forgotten_in_one_round_at_a_time() {
        let (node, queue, _) = leader().await;
        let replica = node.replicas.get(queue.shard).unwrap();
        assert_no_tasks_gather(&node, || node.replicas.forget_gone(&replica, vec![queue.id])).await;
    }
}
