//! Tracks which nodes this node is linked with in both directions.
//!
//! Each node sends calls and messages over the connections that it dialled itself. So a node that this one reaches may
//! be unable to send any: docs/decisions/0027-links-that-work-one-way.md.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_replication::NodeId;
use tokio::{sync::watch, time::Instant};

use super::Peers;

/// How long a node that this one reaches may take to connect back. After a start it must resolve names first.
const CONNECTS_WITHIN: Duration = Duration::from_secs(5);

/// The connections that other nodes make to this one.
#[derive(Default)]
pub(crate) struct Reach {
    incoming: Mutex<BTreeMap<NodeId, Incoming>>,
    /// Counts each node's signs of life: an outgoing lane to it opened or closed, or it connected to this node.
    answers: watch::Sender<BTreeMap<NodeId, u64>>,
    /// The value of `answers` at the last [`Reach::take_answered`].
    taken: Mutex<BTreeMap<NodeId, u64>>,
}

enum Incoming {
    Open,
    /// Awaited since the last incoming connection closed or the outgoing link opened, whichever is later.
    Awaited(Instant),
}

impl Reach {
    /// Records that the incoming connection from `node` has opened or closed.
    pub(crate) fn connected(&self, node: NodeId, connected: bool) {
        self.nodes().insert(node, if connected { Incoming::Open } else { Incoming::Awaited(Instant::now()) });
        // A close is no sign of life: a dead node's connection closes ten seconds late.
        if connected {
            self.answered(node);
        }
    }

    /// Records that the outgoing link to `node` has opened or closed. The node's time away does not count towards its
    /// time to connect back.
    pub(crate) fn dialled(&self, node: NodeId) {
        let mut nodes = self.nodes();
        if !matches!(nodes.get(&node), Some(Incoming::Open)) {
            nodes.insert(node, Incoming::Awaited(Instant::now()));
        }
    }

    /// Records a sign of life from `node`, such as a lane to it opening or closing.
    pub(crate) fn answered(&self, node: NodeId) {
        self.answers.send_modify(|answers| *answers.entry(node).or_default() += 1);
    }

    /// Returns the nodes that have shown a sign of life since the last call, however briefly.
    pub(crate) fn take_answered(&self) -> BTreeSet<NodeId> {
        let now = self.answers.borrow().clone();
        let before = std::mem::replace(&mut *self.taken.lock().unwrap_or_else(PoisonError::into_inner), now.clone());
        now.into_iter().filter(|(node, times)| before.get(node) != Some(times)).map(|(node, _)| node).collect()
    }

    /// Resolves once one of `nodes` has shown a sign of life since the last [`Reach::take_answered`] before this call.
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
    /// Whether this node and `node` are connected in both directions, with all outgoing lanes open and the link not
    /// slow. Leadership transfers depend on this.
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

    /// Whether network latency alone makes the heartbeat responses of `node` too late. The Raft library waits for a
    /// response only until the next heartbeat is due.
    fn is_slow_to(&self, node: NodeId) -> bool {
        self.links.peer(node).is_some_and(|peer| peer.is_slower_than(self.local.settings.timing.heartbeat))
    }

    /// Whether `node` can follow this node: it receives entries, and its responses can renew a lease. True for this
    /// node itself.
    pub(crate) fn can_be_led(&self, node: NodeId) -> bool {
        self.can_send_entries(node) && !self.is_slow_to(node)
    }

    /// Whether log entries can reach `node`. True for this node itself.
    pub(crate) fn can_send_entries(&self, node: NodeId) -> bool {
        node == self.local.id() || self.links.peer(node).is_some_and(|peer| peer.carries_entries())
    }

    /// Like [`Peers::is_linked`], but only the lane for calls counts, `node` has a grace period to connect back, and it
    /// is true for this node itself. This decides when a node loses what it holds.
    pub(crate) fn is_within_reach(&self, node: NodeId) -> bool {
        self.reaches(node) && !self.reach.is_overdue(node)
    }

    /// Whether messages from this node can reach `node`.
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
