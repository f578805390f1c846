//! What nodes have reported: the shards that they lead, their alarms, and the epochs of their resyncs.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use ferrymq_replication::NodeId;
use tokio::sync::watch;

use super::{BackpressureCause, Peers};

/// The known shard leaders, and the state of each peer.
pub(crate) struct Leaders {
    known: Mutex<HashMap<u32, (u64, NodeId)>>,
    changes: watch::Sender<u64>,
    others: Mutex<BTreeMap<NodeId, PeerState>>,
    /// Held while a resync request is being recorded.
    asking: Mutex<()>,
}

/// This node's view of a peer.
#[derive(Debug, Default)]
pub(crate) struct PeerState {
    /// The shards that the peer leads, according to its last report.
    pub(crate) leads: BTreeSet<u32>,
    pub(crate) alarm: Option<BackpressureCause>,
    /// Set independently of which shortage `alarm` names.
    is_short_of_memory: bool,
    pub(crate) accepts: bool,
    /// How often this node has released the peer's unsettled deliveries or marked them as possibly lost. The peer must
    /// resync each time.
    pub(crate) released: u64,
    /// How often the peer has done the same to this node's deliveries, according to its last report.
    pub(crate) told: u64,
    /// The number of the peer's restarts for which the previous run's deliveries are not released yet.
    pub(crate) starts: u32,
}

impl Default for Leaders {
    fn default() -> Self {
        let (known, others, asking) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { known, changes: watch::channel(0).0, others, asking }
    }
}

impl Leaders {
    /// The leader of a shard, as last heard.
    pub(crate) fn of(&self, shard: u32) -> Option<NodeId> {
        self.last_of(shard).map(|(_, node)| node)
    }

    /// Returns the term and the last known leader of `shard`.
    pub(crate) fn last_of(&self, shard: u32) -> Option<(u64, NodeId)> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&shard).copied()
    }

    /// Returns a watch that counts leader changes.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Sleeps for `at_least`, then waits until a node other than `leader` is known to lead `shard`.
    pub(super) async fn until_replaced(&self, shard: u32, leader: NodeId, at_least: Duration) {
        tokio::time::sleep(at_least).await;
        let mut changes = self.changes();
        while self.of(shard) == Some(leader) {
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }

    pub(crate) fn learn(&self, shard: u32, term: u64, node: NodeId) -> bool {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let before = known.get(&shard).copied();
        if before.is_some_and(|(known, _)| known > term) || before == Some((term, node)) {
            return false;
        }
        known.insert(shard, (term, node));
        drop(known);
        self.changes.send_modify(|count| *count += 1);
        true
    }

    pub(crate) fn other<T>(&self, node: NodeId, with: impl FnOnce(&mut PeerState) -> T) -> T {
        let mut others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        with(others.entry(node).or_insert(PeerState { accepts: true, ..PeerState::default() }))
    }

    /// Runs `first`, then starts a new epoch in which `node` must report again what its consumers hold. If the node saw
    /// the epoch earlier, its report would be older than the state it is compared with, and it would not be asked
    /// again.
    pub(crate) fn request_resync(&self, node: NodeId, first: impl FnOnce(u64)) {
        let _one_at_a_time = self.asking.lock().unwrap_or_else(PoisonError::into_inner);
        let epoch = self.other(node, |other| other.released) + 1;
        first(epoch);
        self.other(node, |other| other.released = epoch);
    }

    /// Records that `node` has restarted. It gets no deliveries until `Replicas::release_earlier_run`.
    pub(crate) fn note_start(&self, node: NodeId) {
        self.other(node, |other| other.starts += 1);
    }

    /// Whether the last report of `node` listed `shard`. The node stays the last known leader even if it did not.
    pub(crate) fn still_leads(&self, node: NodeId, shard: u32) -> bool {
        self.other(node, |other| other.leads.contains(&shard))
    }

    /// Whether `node` accepts leadership.
    pub(crate) fn accepts(&self, node: NodeId) -> bool {
        self.other(node, |other| other.accepts)
    }

    /// Records whether `node` reported a memory shortage.
    pub(crate) fn note_memory(&self, node: NodeId, is_short: bool) {
        self.other(node, |other| other.is_short_of_memory = is_short);
    }

    /// Returns the first peer and shortage for which `counts` is true.
    pub(crate) fn any_alarm(
        &self,
        counts: impl Fn(NodeId, BackpressureCause) -> bool,
    ) -> Option<(NodeId, BackpressureCause)> {
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        let mut alarms = others.iter().flat_map(|(node, other)| {
            let memory = other.is_short_of_memory.then_some(BackpressureCause::Memory);
            other.alarm.into_iter().chain(memory).map(move |shortage| (*node, shortage))
        });
        alarms.find(|(node, shortage)| counts(*node, *shortage))
    }
}

impl Peers {
    /// Whether leadership may be transferred to `node`. A node that is gone, or cannot request votes, would leave the
    /// shard leaderless for a while.
    pub(crate) fn takes_leadership(&self, node: NodeId) -> bool {
        self.leaders.accepts(node) && self.is_linked(node)
    }

    /// Returns this node's shortage, if any. Disk takes precedence over memory.
    pub(crate) fn shortage(&self) -> Option<BackpressureCause> {
        let disk = self.local.store.is_short_of_space().then_some(BackpressureCause::Disk);
        disk.or_else(|| self.local.is_over_high_water().then_some(BackpressureCause::Memory))
    }

    /// Whether this node or a reachable peer is short of disk space.
    pub(crate) fn is_any_disk_short(&self) -> bool {
        let counts = |node: NodeId, shortage: BackpressureCause| {
            shortage == BackpressureCause::Disk && self.is_within_reach(node)
        };
        self.local.store.is_short_of_space() || self.leaders.any_alarm(counts).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeouts::PAUSE;

    #[test]
    fn a_node_hears_of_a_question_only_when_it_is_noted_what_it_is_about() {
        let leaders = Leaders::default();
        let heard = || leaders.other(2, |other| other.released);
        for asked in 1..3 {
            leaders.request_resync(2, |epoch| assert_eq!((epoch, heard()), (asked, asked - 1)));
            assert_eq!(heard(), asked);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_is_waited_for_until_another_one_has_its_shard() {
        let leaders = Leaders::default();
        leaders.learn(1, 1, 2);
        let mut replaced = Box::pin(leaders.until_replaced(1, 2, PAUSE));
        for (shard, term, node, ends) in [(7, 1, 3, false), (1, 2, 2, false), (1, 3, 3, true)] {
            leaders.learn(shard, term, node);
            assert_eq!(tokio::time::timeout(Duration::from_secs(1), &mut replaced).await.is_ok(), ends);
        }
    }
}
