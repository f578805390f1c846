//! The members of a group: the first ones, and how they are changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    sync::Arc,
};

use openraft::{ChangeMembers, EmptyNode, RaftMetrics, type_config::async_runtime::watch::WatchReceiver};

use super::{
    Group,
    view::{GroupView, HEARD_WITHIN, IN_SYNC_WITHIN, was_heard},
};
use crate::{
    machine::{Machine, lock},
    majority::is_majority,
    types::{GroupId, NodeId, Types},
};

/// Why the members of a group were not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot change the members of shard {group}: {reason}")]
pub struct ReconfigureError {
    group: GroupId,
    reason: String,
}

impl<M: Machine> Group<M> {
    /// Makes the group begin, with these voters. Only a pristine replica can, and only for a group that was just made:
    /// one that lost its disk must never come here. Nothing need be on the disk when this returns: only a commit shows that.
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`] where it has begun already.
    pub async fn initialize(&self, voters: BTreeSet<NodeId>) -> Result<(), ReconfigureError> {
        self.raft.initialize(voters).await.map_err(|error| self.reconfigure_error(error))
    }

    /// Makes these nodes the members, and no others. Voters that are new are filled first, and vote when they have caught
    /// up; learners get all that is committed, and never vote. Takes as long as that takes; may be dropped and called again,
    /// here or by a later leader: see [`GroupView::has_members`].
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`]: this replica does not lead, or another change is under way.
    pub async fn reconfigure(
        &self,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
    ) -> Result<(), ReconfigureError> {
        self.reconfigure_if(voters, learners, ready(true)).await
    }

    /// As [`Group::reconfigure`], but the voters change only if `still_wanted` says so, which is awaited when the new ones are
    /// filled. [`Group::cautious_view`] has them from before that: so whoever stops wanting a node, and does not find it there
    /// afterwards, knows that `still_wanted` is yet to be asked.
    ///
    /// # Errors
    ///
    /// As [`Group::reconfigure`]; or the voters are not wanted, and those that are new stay learners.
    pub async fn reconfigure_if(
        &self,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
        still_wanted: impl Future<Output = bool>,
    ) -> Result<(), ReconfigureError> {
        let GroupView { leadership, voters: vote, learners: learn, sides, .. } = self.view();
        let (before, after): (BTreeSet<NodeId>, BTreeSet<NodeId>) = (&vote | &learn, voters | learners);
        let new: BTreeMap<NodeId, EmptyNode> =
            (&after - &before).into_iter().map(|node| (node, EmptyNode {})).collect();
        if !new.is_empty() {
            self.change_members(ChangeMembers::AddNodes(new)).await?;
        }
        self.wait_until_filled(voters, &sides).await?;
        if !sides.iter().eq([voters]) {
            let coming = Arc::new(voters.clone());
            *lock(&self.coming) = Arc::downgrade(&coming);
            if !still_wanted.await {
                return Err(self.reconfigure_error("it is not certain that these voters are still wanted"));
            }
            // No other change keeps a leader from handing over: it may take long just because that one is cut off.
            let _alone = if self.is_alone_in(voters) { Some(self.alone_or_handing_over.lock().await) } else { None };
            // All that may have taken long. Another leader may have told meanwhile who votes, and knew nothing of these.
            let now = self.raft.metrics().borrow_watched().clone();
            if now.current_term != leadership.term || !self.hears_majority_of(&now, voters) {
                return Err(self.reconfigure_error("the term has changed, or too few of these voters answer"));
            }
            #[cfg(feature = "simulation")]
            crate::simulation::ChangeOfVoters { leader: self.node, group: self.id }.note();
            self.change_members(ChangeMembers::ReplaceAllVoters(voters.clone())).await?;
        }
        let gone = &before - &after;
        if gone.is_empty() { Ok(()) } else { self.change_members(ChangeMembers::RemoveNodes(gone)).await }
    }

    /// Writes the members into the log once more. Each replica that begins a group writes the first entry by itself, and keeps
    /// it whatever that of the leader says.
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`]: this replica does not lead, or another change is under way.
    pub async fn repeat_members(&self) -> Result<(), ReconfigureError> {
        self.change_members(ChangeMembers::AddNodes(BTreeMap::new())).await
    }

    /// Voters that vote no more stay as learners.
    ///
    /// Only once this leader has committed in its own term, which openraft does not ask for. Until then an earlier one may come
    /// back with another end of a change that is halfway done, and the majorities of the two ends need have nobody in common.
    async fn change_members(&self, change: ChangeMembers<NodeId, EmptyNode>) -> Result<(), ReconfigureError> {
        if !self.view().leadership.leading {
            return Err(self.reconfigure_error("this replica does not lead, or has committed nothing in its term yet"));
        }
        let changed = self.raft.change_membership(change, true).await;
        changed.map(|_| ()).map_err(|error| self.reconfigure_error(error))
    }

    /// Waits until all of these that do not vote yet have what the others have. One that is away is not waited for for long
    /// where more voters are in sync with all of these than are now: else it would keep the others from voting.
    async fn wait_until_filled(
        &self,
        voters: &BTreeSet<NodeId>,
        sides: &[BTreeSet<NodeId>],
    ) -> Result<(), ReconfigureError> {
        let votes = |node: &NodeId| sides.iter().all(|side| side.contains(node));
        let new: Vec<NodeId> = voters.iter().copied().filter(|node| *node != self.node && !votes(node)).collect();
        let (mut metrics, since) = (self.raft.metrics(), tokio::time::Instant::now());
        loop {
            {
                let now = metrics.borrow_and_update();
                let Some(replication) = &now.replication else {
                    return Err(self.reconfigure_error("this replica leads no more"));
                };
                let is_filled = |node: &NodeId| {
                    let matched = replication.get(node).copied().flatten().map_or(0, |id| id.index);
                    matched + IN_SYNC_WITHIN >= now.last_log_index.unwrap_or(0) && matched > 0
                };
                let is_there = |node: &NodeId| *node == self.node || was_heard(&now, *node, HEARD_WITHIN);
                if self.hears_majority_of(&now, voters) && new.iter().all(is_filled) {
                    return Ok(());
                }
                let in_sync = |side: &BTreeSet<NodeId>| {
                    side.iter().filter(|node| is_there(node) && (**node == self.node || is_filled(node))).count()
                };
                let then = in_sync(voters);
                if since.elapsed() >= self.away
                    && !new.iter().any(|node| is_there(node) && !is_filled(node))
                    && is_majority(then, voters.len())
                    && sides.iter().all(|side| in_sync(side) < then)
                {
                    return Ok(());
                }
            }
            // Where nothing changes, time passes all the same.
            if let Ok(changed) = tokio::time::timeout(HEARD_WITHIN, metrics.changed()).await {
                changed.map_err(|error| self.reconfigure_error(error))?;
            }
        }
    }

    /// Whether this replica is the only one of these voters.
    pub(super) fn is_alone_in(&self, voters: &BTreeSet<NodeId>) -> bool {
        voters.len() == 1 && voters.contains(&self.node)
    }

    /// Once voters are in the log, nothing is committed without a majority of them, not even that they go again.
    fn hears_majority_of(&self, now: &RaftMetrics<Types>, voters: &BTreeSet<NodeId>) -> bool {
        let there = voters.iter().filter(|node| **node == self.node || was_heard(now, **node, HEARD_WITHIN));
        is_majority(there.count(), voters.len())
    }

    fn reconfigure_error(&self, error: impl std::fmt::Display) -> ReconfigureError {
        ReconfigureError { group: self.id, reason: error.to_string() }
    }
}
