//! With which nodes this one is linked both ways.
//!
//! Each node asks and tells over the connections that it has made itself. So a node that this one reaches may be unable to say
//! anything: docs/decisions/0027-links-that-work-one-way.md.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_replication::NodeId;
use tokio::{sync::watch, time::Instant};

use super::Peers;

/// How long a node that this one reaches may take to connect in turn. After a start it has names to look up first.
const CONNECTS_WITHIN: Duration = Duration::from_secs(5);

/// The connections that other nodes make to this one.
#[derive(Default)]
pub(crate) struct Reach {
    incoming: Mutex<BTreeMap<NodeId, Incoming>>,
    /// How often each node has answered: one of this one's own lanes to it has opened or closed, or it has connected.
    answers: watch::Sender<BTreeMap<NodeId, u64>>,
    /// The same at the last [`Reach::take_answered`].
    taken: Mutex<BTreeMap<NodeId, u64>>,
}

enum Incoming {
    Open,
    /// Since the last one ended, or since this node's own link began, whichever is later.
    Awaited(Instant),
}

impl Reach {
    /// The connection of a node to this one has begun, or has ended.
    pub(crate) fn connected(&self, node: NodeId, connected: bool) {
        self.nodes().insert(node, if connected { Incoming::Open } else { Incoming::Awaited(Instant::now()) });
        // Its end says nothing: that of a node which is gone comes ten seconds late.
        if connected {
            self.answered(node);
        }
    }

    /// This node's own link to another one has begun, or has ended. The time for which that was away does not count against it.
    pub(crate) fn dialled(&self, node: NodeId) {
        let mut nodes = self.nodes();
        if !matches!(nodes.get(&node), Some(Incoming::Open)) {
            nodes.insert(node, Incoming::Awaited(Instant::now()));
        }
    }

    /// A node has shown that it runs, as by a lane to it that has opened or closed.
    pub(crate) fn answered(&self, node: NodeId) {
        self.answers.send_modify(|answers| *answers.entry(node).or_default() += 1);
    }

    /// Nodes that have answered since the last call, if only for a while.
    pub(crate) fn take_answered(&self) -> BTreeSet<NodeId> {
        let now = self.answers.borrow().clone();
        let before = std::mem::replace(&mut *self.taken.lock().unwrap_or_else(PoisonError::into_inner), now.clone());
        now.into_iter().filter(|(node, times)| before.get(node) != Some(times)).map(|(node, _)| node).collect()
    }

    /// Ends once one of these nodes has answered since the last [`Reach::take_answered`] before this call.
    pub(crate) fn until_answered(&self, nodes: BTreeSet<NodeId>) -> impl Future<Output = ()> + Send + use<> {
        let before = self.taken.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut answers = self.answers.subscribe();
        async move {
            let _ = answers.wait_for(|now| nodes.iter().any(|node| now.get(node) != before.get(node))).await;
        }
    }

    fn is_connected(&self, node: NodeId) -> bool {
        matches!(self.nodes().get(&node), Some(Incoming::Open))
    }

    fn is_overdue(&self, node: NodeId) -> bool {
        matches!(self.nodes().get(&node), Some(Incoming::Awaited(since)) if since.elapsed() >= CONNECTS_WITHIN)
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<NodeId, Incoming>> {
        self.incoming.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Peers {
    /// Whether this node and another one are connected to each other now, this one by all lanes, and not slowly. Leadership is
    /// given by this.
    pub(super) fn is_linked(&self, node: NodeId) -> bool {
        self.links.peer(node).is_some_and(|peer| peer.is_whole())
            && self.reach.is_connected(node)
            && !self.is_slow_to(node)
    }

    /// This node, and those that it is linked with.
    pub(crate) fn linked(&self) -> Vec<NodeId> {
        let others = self.links.peers().into_iter().map(|(node, _)| node);
        others.filter(|node| self.is_linked(*node)).chain([self.local.id()]).collect()
    }

    /// The nodes of the cluster that are not within reach.
    pub(crate) fn out_of_reach(&self) -> Vec<NodeId> {
        self.links.peers().into_iter().map(|(node, _)| node).filter(|node| !self.is_within_reach(*node)).collect()
    }

    /// Whether the network alone makes the answers of a node too late for a heartbeat: the Raft library waits for one only until
    /// the next is due.
    fn is_slow_to(&self, node: NodeId) -> bool {
        self.links.peer(node).is_some_and(|peer| peer.is_slower_than(self.local.settings.timing.heartbeat))
    }

    /// Whether a node can be led from here: it gets entries, and its answers can renew a lease. This node itself counts.
    pub(crate) fn can_be_led(&self, node: NodeId) -> bool {
        self.can_send_entries(node) && !self.is_slow_to(node)
    }

    /// Whether entries that are sent to a node can come there. This node itself counts.
    pub(crate) fn can_send_entries(&self, node: NodeId) -> bool {
        node == self.local.id() || self.links.peer(node).is_some_and(|peer| peer.carries_entries())
    }

    /// As [`Peers::is_linked`], but only the lane of calls counts, the other node has some time to connect, and this node itself
    /// counts. What a node has is taken away by this.
    pub(crate) fn is_within_reach(&self, node: NodeId) -> bool {
        self.reaches(node) && !self.reach.is_overdue(node)
    }

    /// Whether what is sent to a node can come there.
    pub(crate) fn reaches(&self, node: NodeId) -> bool {
        node == self.local.id() || self.links.peer(node).is_some_and(|peer| peer.is_reachable())
    }

    /// Returns the nodes that this one reaches, itself among them, and the others.
    pub(crate) fn split_by_reach(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let all = self.links.peers().into_iter().map(|(id, _)| id).chain([self.local.id()]);
        all.partition(|id| self.reaches(*id))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_that_starts_again_has_time_to_connect_however_long_it_was_away() {
        let reach = Reach::default();
        reach.connected(2, true);
        reach.connected(2, false);
        advance(CONNECTS_WITHIN * 10).await;
        reach.dialled(2);
        advance(CONNECTS_WITHIN / 2).await;
        assert!(!reach.is_connected(2) && !reach.is_overdue(2));
        advance(CONNECTS_WITHIN / 2).await;
        assert!(reach.is_overdue(2));
        reach.connected(2, true);
        reach.dialled(2);
        advance(CONNECTS_WITHIN).await;
        assert!(reach.is_connected(2) && !reach.is_overdue(2));
    }
}
