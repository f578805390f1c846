//! What nodes have reported: the shards that they lead, their alarms, and the epochs of their resyncs.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use ferrymq_replication::NodeId;
use tokio::sync::watch;

use super::{Peers, Shortage};

/// What is known of leaders.
pub(crate) struct Leaders {
    known: Mutex<HashMap<u32, (u64, NodeId)>>,
    changes: watch::Sender<u64>,
    others: Mutex<BTreeMap<NodeId, PeerState>>,
    /// Held while it is noted what a node is to be asked about.
    asking: Mutex<()>,
}

/// What is known of another node.
#[derive(Debug, Default)]
pub(crate) struct PeerState {
    /// The shards that it leads, by what it told last.
    pub(crate) leads: BTreeSet<u32>,
    pub(crate) alarm: Option<Shortage>,
    /// Whatever its alarm is for.
    is_short_of_memory: bool,
    pub(crate) accepts: bool,
    /// How often this node has released or doubted what the other holds: it is to tell anew then.
    pub(crate) released: u64,
    /// How often the other has released or doubted what this node holds, as far as it was told.
    pub(crate) told: u64,
    /// How often it has started again, and what the run before held is not taken back yet.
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

    /// The same, behind its term.
    pub(crate) fn last_of(&self, shard: u32) -> Option<(u64, NodeId)> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&shard).copied()
    }

    /// Counts changes.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Waits for so long, and then until another node is heard to lead a shard.
    pub(super) async fn until_replaced(&self, shard: u32, leader: NodeId, at_least: Duration) {
        tokio::time::sleep(at_least).await;
        let mut changes = self.changes();
        while self.of(shard) == Some(leader) {
            // The sender lives as long as this does.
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

    /// Has a node tell anew what its consumers hold, in a new epoch, once this is done. It does not hear of the epoch before:
    /// what it answers would be older than what it is compared with, and it would not be asked again.
    pub(crate) fn request_resync(&self, node: NodeId, first: impl FnOnce(u64)) {
        let _one_at_a_time = self.asking.lock().unwrap_or_else(PoisonError::into_inner);
        let epoch = self.other(node, |other| other.released) + 1;
        first(epoch);
        self.other(node, |other| other.released = epoch);
    }

    /// A node has started again: it is handed nothing until `Replicas::release_earlier_run`.
    pub(crate) fn note_start(&self, node: NodeId) {
        self.other(node, |other| other.starts += 1);
    }

    /// Whether another node has a shard among those that it told of last. It stays the last known leader without that.
    pub(crate) fn still_leads(&self, node: NodeId, shard: u32) -> bool {
        self.other(node, |other| other.leads.contains(&shard))
    }

    /// Whether a node takes leadership.
    pub(crate) fn accepts(&self, node: NodeId) -> bool {
        self.other(node, |other| other.accepts)
    }

    /// A node told whether it has too much in memory.
    pub(crate) fn note_memory(&self, node: NodeId, is_short: bool) {
        self.other(node, |other| other.is_short_of_memory = is_short);
    }

    /// What one of the nodes has too little of, where that counts.
    pub(crate) fn any_alarm(&self, counts: impl Fn(NodeId, Shortage) -> bool) -> Option<(NodeId, Shortage)> {
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        let mut alarms = others.iter().flat_map(|(node, other)| {
            let memory = other.is_short_of_memory.then_some(Shortage::Memory);
            other.alarm.into_iter().chain(memory).map(move |shortage| (*node, shortage))
        });
        alarms.find(|(node, shortage)| counts(*node, *shortage))
    }
}

impl Peers {
    /// Whether leadership may be handed to another node: one that is gone, or cannot ask for votes, would leave the shard
    /// without a leader for a while.
    pub(crate) fn takes_leadership(&self, node: NodeId) -> bool {
        self.leaders.accepts(node) && self.is_linked(node)
    }

    /// What this node has too little of: of both, the disk.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        let disk = self.local.store.is_short_of_space().then_some(Shortage::Disk);
        disk.or_else(|| self.local.is_over_high_water().then_some(Shortage::Memory))
    }

    /// Whether this node is short of disk, or another one within reach.
    pub(crate) fn is_any_disk_short(&self) -> bool {
        let counts = |node: NodeId, shortage: Shortage| shortage == Shortage::Disk && self.is_within_reach(node);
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
