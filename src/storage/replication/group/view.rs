//! A replica's view of its group: the leader, the voters, and which of them are in sync.

use std::{collections::BTreeSet, time::Duration};

use openraft::{
    RaftMetrics, ServerState,
    type_config::async_runtime::{instant::Instant as _, watch::WatchReceiver},
};

use super::Group;
use crate::{
    machine::{Machine, lock},
    majority::is_majority,
    types::{NodeId, Types},
};

/// How far behind a replica may be, in entries, and still count as in sync.
pub(super) const IN_SYNC_WITHIN: u64 = 64;
/// A node that has not responded for this long is not in sync, however complete its log was.
pub(super) const HEARD_WITHIN: Duration = Duration::from_secs(2);

/// Who leads, as far as this replica knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The term.
    pub term: u64,
    /// The leader.
    pub leader: Option<NodeId>,
    /// Whether this replica is the leader and has applied an entry of its own term, so that its state machine has all
    /// committed entries.
    pub leading: bool,
}

/// A replica's view of its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupView {
    /// The leader and its term.
    pub leadership: Leadership,
    /// The voters.
    pub voters: BTreeSet<NodeId>,
    /// The voter sets: normally one; during joint consensus the old and the new, each of which needs its own majority.
    /// Empty before the group is initialized.
    pub sides: Vec<BTreeSet<NodeId>>,
    /// The replicas that do not vote, either while they catch up or permanently.
    pub learners: BTreeSet<NodeId>,
    /// Index of the last entry that the machine has applied.
    pub applied: u64,
    /// On the leader: the voters that have all or nearly all committed entries, and can be sent new ones.
    pub in_sync: BTreeSet<NodeId>,
    /// On the leader: the number of entries that the slowest voter lacks.
    pub lag: u64,
    /// The group stopped for good: its disk failed.
    pub failed: bool,
}

impl GroupView {
    /// Returns whether the members are exactly `voters` and `learners`, with no membership change in progress.
    #[must_use]
    pub fn has_members(&self, voters: &BTreeSet<NodeId>, learners: &BTreeSet<NodeId>) -> bool {
        #[cfg(feature = "simulation")]
        if crate::simulation::Flaw::JointForEver.is_set() && self.sides.len() > 1 && self.sides.contains(voters) {
            return true;
        }
        self.sides.iter().eq([voters]) && self.learners == *learners
    }

    /// On the leader: returns whether a majority of each voter set is in sync.
    #[must_use]
    pub fn is_majority_in_sync(&self) -> bool {
        self.sides.iter().all(|side| is_majority(side.intersection(&self.in_sync).count(), side.len()))
    }
}

impl<M: Machine> Group<M> {
    /// Returns whether the state machine lags far behind the commit index that a leader last reported.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let committed = self.raft.metrics().borrow_watched().cluster_committed.map_or(0, |id| id.index);
        committed.saturating_sub(self.applied()) > IN_SYNC_WITHIN
    }

    /// Returns whether a majority of each voter set has responded to this replica in the last `within`. It counts
    /// itself, so a sole voter always has a majority. Returns `None` if it does not lead in `term`.
    #[must_use]
    pub fn has_heard_majority(&self, term: u64, within: Duration) -> Option<bool> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        if metrics.state != ServerState::Leader || metrics.current_term != term {
            return None;
        }
        let is_there = |node: NodeId| node == self.node || was_heard(&metrics, node, within);
        let sides = metrics.membership_config.membership().get_joint_config();
        Some(sides.iter().all(|side| is_majority(side.iter().filter(|node| is_there(**node)).count(), side.len())))
    }

    /// Returns this replica's view of its group, with the latest membership in its log, committed or not.
    #[must_use]
    pub fn view(&self) -> GroupView {
        let metrics = self.raft.metrics().borrow_watched().clone();
        self.view_with(&metrics, metrics.membership_config.membership().get_joint_config().clone())
    }

    /// Like [`Group::view`], for callers that use it to remove nodes. A voter counts until its removal is committed:
    /// before that, the entry may be on no disk, and the vote would be needed again after a restart. Upcoming voters
    /// already count, as an extra voter set: see [`Group::reconfigure_if`].
    #[must_use]
    pub fn cautious_view(&self) -> GroupView {
        // Read this before the log's membership: voters move from `coming` into the log.
        let coming = lock(&self.coming).upgrade();
        let metrics = self.raft.metrics().borrow_watched().clone();
        let mut sides = metrics.committed_membership_config.membership().get_joint_config().clone();
        for side in metrics.membership_config.membership().get_joint_config().iter().chain(coming.as_deref()) {
            if !sides.contains(side) {
                sides.push(side.clone());
            }
        }
        self.view_with(&metrics, sides)
    }

    fn view_with(&self, metrics: &RaftMetrics<Types>, sides: Vec<BTreeSet<NodeId>>) -> GroupView {
        let voters: BTreeSet<NodeId> = sides.iter().flatten().copied().collect();
        let learners = metrics.membership_config.membership().learner_ids();
        let learners = learners.filter(|node| !voters.contains(node)).collect();
        let last = metrics.last_log_index.unwrap_or(0);
        let (mut in_sync, mut lag) = (BTreeSet::new(), 0);
        if let Some(replication) = &metrics.replication {
            for (node, matched) in replication {
                let behind = last.saturating_sub(matched.map_or(0, |id| id.index));
                // Check the bulk lane too: heartbeats use another lane, and few entries pile up behind one that is
                // stuck.
                let follows = was_heard(metrics, *node, HEARD_WITHIN) && self.transport.carries_entries(*node);
                if voters.contains(node) && *node != self.node {
                    lag = lag.max(behind);
                }
                if voters.contains(node) && (*node == self.node || (behind <= IN_SYNC_WITHIN && follows)) {
                    in_sync.insert(*node);
                }
            }
            in_sync.extend(voters.contains(&self.node).then_some(self.node));
        }
        GroupView {
            leadership: leadership_of(metrics),
            sides,
            learners,
            applied: metrics.last_applied.map_or(0, |id| id.index),
            failed: metrics.running_state.is_err(),
            in_sync,
            lag,
            voters,
        }
    }

    /// On the leader: returns whether the removal of `node` from the members is final.
    #[must_use]
    pub fn has_left(&self, node: NodeId) -> bool {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let stored = &metrics.membership_config;
        leadership_of(&metrics).leading
            && *stored.log_id() <= metrics.last_applied
            && stored.membership().get_joint_config().len() == 1
            && stored.membership().nodes().all(|(member, _)| *member != node)
    }
}

/// On the leader: returns whether `node` has responded in the last `within`.
pub(super) fn was_heard(metrics: &RaftMetrics<Types>, node: NodeId, within: Duration) -> bool {
    let answered = metrics.heartbeat.as_ref().and_then(|acks| acks.get(&node).copied().flatten());
    answered.is_some_and(|at| at.elapsed() < within)
}

pub(super) fn leadership_of(metrics: &RaftMetrics<Types>) -> Leadership {
    let leader = metrics.state == ServerState::Leader && metrics.running_state.is_ok();
    let own_term_applied = metrics.last_applied.is_some_and(|id| id.leader_id.term == metrics.current_term);
    Leadership {
        term: metrics.current_term,
        leader: metrics.current_leader.filter(|_| metrics.running_state.is_ok()),
        leading: leader && own_term_applied,
    }
}
