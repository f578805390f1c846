//! Where a node is. Emptying a node: what is asked of it, and how it lets go of the shards that went elsewhere.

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

/// Why a node was not emptied or removed, or a shard not given up.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlacementRefusal {
    /// There is no such node.
    #[error("there is no broker {ordinal} in this cluster")]
    NotFound {
        /// The place in the StatefulSet that was named.
        ordinal: u32,
    },
    /// What is there would not fit, or would be lost.
    #[error("{0}")]
    Refused(String),
    /// Not now.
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
    /// Empties a node, or lets it have its share again. Returns when that is decided; the shards go one after the other.
    pub(crate) async fn drain(&self, ordinal: u32, draining: bool) -> Result<(), PlacementRefusal> {
        if self.catalogue.read(|catalogue| catalogue.node_of(ordinal))?.is_none() {
            return Err(PlacementRefusal::NotFound { ordinal });
        }
        let outcome = self.place(Command::SetDraining { ordinal, draining }).await;
        // Only where nothing else helps, as it raises the cluster's level.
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

    /// Notes where a node is, and has shards spread by that.
    pub(crate) async fn set_zone(&self, ordinal: u32, zone: String) -> Result<(), PlacementRefusal> {
        if self.catalogue.read(|catalogue| catalogue.node_of(ordinal))?.is_none() {
            return Err(PlacementRefusal::NotFound { ordinal });
        }
        self.place(Command::SetZone { ordinal, zone }).await
    }

    /// Takes a node that was emptied out of the cluster, for good.
    pub(crate) async fn remove_node(&self, ordinal: u32) -> Result<(), PlacementRefusal> {
        // Its volume goes next. A shard that this node has not heard of may be there and nowhere else, and so may the node.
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
        // An attempt whose answer was lost overtakes the next one.
        if self.catalogue.read(|catalogue| catalogue.node_of(ordinal))?.is_none() { Ok(()) } else { outcome }
    }

    async fn place(&self, command: Command) -> Result<(), PlacementRefusal> {
        placed(self.catalogue.propose(command).await?)
    }

    /// Changes the catalogue by what a look at the nodes has found, unless they have changed behind the entry `seen`.
    pub(super) async fn place_as_seen(&self, command: Command, seen: u64) -> Result<(), PlacementRefusal> {
        placed(self.catalogue.propose_as_seen(command, &mut Some(seen)).await?)
    }

    /// Lets go of shards that were placed elsewhere, and that this node is no member of any more.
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

    /// Stops a replica that is in use no more, and forgets what it has, unless this node is a member again by then.
    async fn leave_shard(&self, shard: u32, replica: &Replica) {
        replica.stop().await;
        // Asked again, now that this replica tells nobody any more what it has: what the leader says from now on is not
        // about something that changes.
        if !self.may_leave(shard).await {
            replica.group.close().await;
            return;
        }
        match replica.group.forget().await {
            Ok(()) => tracing::info!(shard, "the shard is held by others now, and was removed from here"),
            Err(error) => tracing::warn!(shard, %error, "a shard that is held by others was not removed from here"),
        }
    }

    /// Asks the leader of a shard whether this node is no member of it.
    async fn may_leave(&self, shard: u32) -> bool {
        let leader = self.peers.leaders.of(shard).and_then(|leader| self.peers.links.peer(leader));
        let Some(leader) = leader else { return false };
        let reply = leader.call(encode(&Call::Leave { shard }), ANSWERS_WITHIN).await;
        matches!(reply.map(|reply| decode(&reply)), Ok(Ok(Reply::Left(true))))
    }

    /// Whether a node is no member of a shard that this one leads, and is not to be one.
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
