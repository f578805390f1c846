//! Node zones and draining: the admin requests, and how a node removes the shards that have moved elsewhere.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError},
    time::Duration,
};

use ferrymq_catalogue::{Answer, Catalogue, Command, Denied};
use ferrymq_core::Refusal;

use super::{Lifecycle, removals::Removals};
use crate::{
    link::{Call, Reply, decode, encode},
    metadata::CATALOGUE_GROUP,
    refusal::refusal_of,
    shard::Replica,
};

/// How long a leader may take to say whether this node is a member, or what remains in its shard.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// Why a node was not drained or removed, or a shard not given up.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlacementRefusal {
    /// There is no such node.
    #[error("there is no broker {ordinal} in this cluster")]
    NotFound {
        /// The requested StatefulSet ordinal.
        ordinal: u32,
    },
    /// Existing data would not fit, or would be lost.
    #[error("{0}")]
    Refused(String),
    /// Temporarily impossible.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Refusal> for PlacementRefusal {
    fn from(refusal: Refusal) -> Self {
        Self::Unavailable(refusal.to_string())
    }
}

fn placed(answer: Answer) -> Result<(), PlacementRefusal> {
    match answer {
        Answer::Denied(Denied::Not { reason }) => Err(PlacementRefusal::Refused(reason)),
        Answer::Denied(why) => Err(refusal_of(why, "").into()),
        _ => Ok(()),
    }
}

impl Lifecycle {
    /// Starts or cancels draining a node. Returns once that is committed; the shards then move one at a time.
    pub(crate) async fn drain(&self, ordinal: u32, draining: bool) -> Result<(), PlacementRefusal> {
        if self.catalogue.read(|catalogue| catalogue.node_of(ordinal))?.is_none() {
            return Err(PlacementRefusal::NotFound { ordinal });
        }
        let outcome = self.place(Command::SetDraining { ordinal, draining }).await;
        // A last resort, because it raises the cluster's level.
        if matches!(outcome, Err(PlacementRefusal::Refused(_))) {
            self.catalogue.catch_up().await?;
            let unused = self.catalogue.read(|catalogue| catalogue.unused_in_the_way_of(ordinal))?;
            if !unused.is_empty() {
                self.ensure_nothing_outbound(&unused).await?;
                return self.place(Command::DrainWithoutUnused { ordinal }).await;
            }
        }
        outcome
    }

    /// Refuses unless the leaders of these shards say that nothing remains: dead letters and transactions outlive their queues.
    async fn ensure_nothing_outbound(&self, shards: &BTreeSet<u32>) -> Result<(), PlacementRefusal> {
        if !self.catalogue.has_queue_rules() {
            return Ok(());
        }
        for &shard in shards {
            if !self.is_known_empty(shard).await {
                return Err(PlacementRefusal::Unavailable(format!(
                    "shard {shard} has no queues and would be removed, but may still have dead letters or transactions on their way; \
                     wait until it has a leader and their target queues have taken them"
                )));
            }
        }
        Ok(())
    }

    async fn is_known_empty(&self, shard: u32) -> bool {
        let call = encode(&Call::Remaining { shard });
        matches!(self.peers.ask_leader_once(shard, &call, ANSWERS_WITHIN).await, Some(Reply::Remaining(0)))
    }

    /// Records a node's zone, by which shards are then spread.
    pub(crate) async fn set_zone(&self, ordinal: u32, zone: String) -> Result<(), PlacementRefusal> {
        if self.catalogue.read(|catalogue| catalogue.node_of(ordinal))?.is_none() {
            return Err(PlacementRefusal::NotFound { ordinal });
        }
        self.place(Command::SetZone { ordinal, zone }).await
    }

    /// Permanently removes a drained node from the cluster.
    pub(crate) async fn remove_node(&self, ordinal: u32) -> Result<(), PlacementRefusal> {
        // Its volume is deleted next. A stale catalogue may be missing the node, or a shard that exists only there.
        self.catalogue.catch_up().await?;
        let seen = self.catalogue.applied_index();
        let Some(node) = self.catalogue.read(|catalogue| catalogue.node_of(ordinal))? else { return Ok(()) };
        let view = self.cluster_view().await.map_err(PlacementRefusal::Unavailable)?;
        let shards = view.shards.iter().filter(|shard| shard.id != CATALOGUE_GROUP);
        let unsure = shards.clone().find(|shard| shard.leader.is_none());
        if let Some(shard) = unsure {
            let reason =
                format!("nobody leads shard {} now, so it is not known whether broker {ordinal} holds it", shard.id);
            return Err(PlacementRefusal::Unavailable(reason));
        }
        let held = shards.filter(|shard| shard.is_held_by(node)).count();
        if held > 0 {
            let reason =
                format!("broker {ordinal} still holds {held} shards; empty it first, and wait until it holds none");
            return Err(PlacementRefusal::Refused(reason));
        }
        let outcome = self.place_as_seen(Command::RemoveNode { ordinal }, seen).await;
        // If an attempt's reply was lost, the retry is refused as overtaken.
        if self.catalogue.read(|catalogue| catalogue.node_of(ordinal))?.is_none() { Ok(()) } else { outcome }
    }

    async fn place(&self, command: Command) -> Result<(), PlacementRefusal> {
        placed(self.catalogue.propose(command).await?)
    }

    /// Proposes a command that is based on an inspection of the nodes. It is refused if they changed after the entry
    /// `seen`.
    pub(super) async fn place_as_seen(&self, command: Command, seen: u64) -> Result<(), PlacementRefusal> {
        placed(self.catalogue.propose_as_seen(command, &mut Some(seen)).await?)
    }

    /// Removes the replicas of shards that were placed elsewhere and no longer have this node as a member.
    pub(super) async fn leave_shards(self: &Arc<Self>, removals: &mut Removals) {
        let own = self.local.id();
        for (shard, replica) in self.replicas.all() {
            let elsewhere = |catalogue: &Catalogue| {
                catalogue.records.shards.get(&shard).is_some_and(|record| !record.placed_on.contains(&own))
            };
            if !matches!(self.catalogue.read(elsewhere), Ok(true)) || !self.may_leave(shard).await {
                continue;
            }
            self.replicas.open.write().unwrap_or_else(PoisonError::into_inner).remove(&shard);
            let this = self.clone();
            removals.note(shard, self.local.spawn(async move { this.leave_shard(shard, &replica).await }));
        }
    }

    /// Stops an unused replica and deletes its data, unless this node has become a member again.
    async fn leave_shard(&self, shard: u32, replica: &Replica) {
        replica.stop().await;
        // Ask again now that the replica no longer reports its log, so that the leader's answer is about a stable
        // state.
        if !self.may_leave(shard).await {
            replica.group.close().await;
            return;
        }
        match replica.group.forget().await {
            Ok(()) => tracing::info!(shard, "the shard is held by others now, and was removed from here"),
            Err(error) => tracing::warn!(shard, %error, "a shard that is held by others was not removed from here"),
        }
    }

    /// Asks the shard's leader to confirm that this node is not a member.
    async fn may_leave(&self, shard: u32) -> bool {
        let leader = self.peers.leaders.of(shard).and_then(|leader| self.peers.links.peer(leader));
        let Some(leader) = leader else { return false };
        let reply = leader.call(encode(&Call::Leave { shard }), ANSWERS_WITHIN).await;
        matches!(reply.map(|reply| decode(&reply)), Ok(Ok(Reply::Left(true))))
    }

    /// Whether `node` is neither a current nor a wanted member of a shard that this node leads.
    pub(crate) fn has_left(&self, node: u64, shard: u32) -> Option<bool> {
        let replica = self.replicas.get(shard)?;
        if !replica.group.leadership().borrow().leading {
            return None;
        }
        let Ok(_not_now) = replica.reconfiguring.try_lock() else { return Some(false) };
        let placed = self.catalogue.read(|catalogue| {
            catalogue.records.shards.get(&shard).is_none_or(|record| record.placed_on.contains(&node))
        });
        Some(matches!(placed, Ok(false)) && replica.group.has_left(node))
    }
}

#[cfg(test)]
mod tests {
    use crate::node::fixture::{leader, until};

    #[tokio::test]
    async fn a_leader_without_a_majority_is_not_believed_that_its_shard_is_empty() {
        let (node, queue, term) = leader().await;
        until(|| node.peers.leaders.of(queue.shard).is_some()).await;
        assert!(node.lifecycle.is_known_empty(queue.shard).await);
        node.replicas.get(queue.shard).unwrap().group.machine().pause(term);
        assert!(!node.lifecycle.is_known_empty(queue.shard).await);
    }
}
