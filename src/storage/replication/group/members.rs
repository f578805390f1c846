//! A group's initial membership, and membership changes.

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
    /// Initializes the group with `voters`. Only a pristine replica of a newly created group may do this, never one
    /// that lost its disk. Nothing need be durable when this returns: only a commit proves that.
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`] if the group is already initialized.
    pub async fn initialize(&self, voters: BTreeSet<NodeId>) -> Result<(), ReconfigureError> {
        self.raft.initialize(voters).await.map_err(|error| self.reconfigure_error(error))
    }

    /// Changes the membership to exactly `voters` and `learners`. New voters catch up before they vote; learners get
    /// all committed entries and never vote. Has no timeout. The call may be dropped and repeated, here or by a later
    /// leader: see [`GroupView::has_members`].
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`]: this replica does not lead, or another change is in progress.
    pub async fn reconfigure(
        &self,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
    ) -> Result<(), ReconfigureError> {
        self.reconfigure_if(voters, learners, ready(true)).await
    }

    /// Like [`Group::reconfigure`], but changes the voters only if `still_wanted` returns true. It is awaited once the
    /// new voters have caught up, and [`Group::cautious_view`] includes them from before that. So a caller that stops
    /// wanting a node, and then does not find it in that view, knows that `still_wanted` has yet to be awaited.
    ///
    /// # Errors
    ///
    /// As [`Group::reconfigure`]; or `still_wanted` returned false, and the new voters stay learners.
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
            // No other change blocks a leadership transfer: a change may be slow precisely because the leader is cut
            // off.
            let _alone = if self.is_alone_in(voters) { Some(self.alone_or_handing_over.lock().await) } else { None };
            // The steps above may have taken long. Meanwhile another leader may have reported the voters without
            // knowing of these.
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

    /// Appends the membership to the log again. Each replica that initializes a group writes its own first entry, and
    /// keeps it even if the leader's differs.
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`]: this replica does not lead, or another change is in progress.
    pub async fn repeat_members(&self) -> Result<(), ReconfigureError> {
        self.change_members(ChangeMembers::AddNodes(BTreeMap::new())).await
    }

    /// Applies `change`. Removed voters stay as learners.
    ///
    /// Requires that this leader has committed an entry in its own term, which openraft does not check. Until then an
    /// earlier leader may return with a different outcome of a half-finished change, and the majorities of the two
    /// outcomes need not overlap.
    async fn change_members(&self, change: ChangeMembers<NodeId, EmptyNode>) -> Result<(), ReconfigureError> {
        if !self.view().leadership.leading {
            return Err(self.reconfigure_error("this replica does not lead, or has committed nothing in its term yet"));
        }
        let changed = self.raft.change_membership(change, true).await;
        changed.map(|_| ()).map_err(|error| self.reconfigure_error(error))
    }

    /// Waits until the new `voters` have caught up. Stops waiting for an unreachable one after a while if the new set
    /// has more voters in sync than the current one, because it would keep the others from voting.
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
            // Check again even if the metrics do not change: the conditions depend on time.
            if let Ok(changed) = tokio::time::timeout(HEARD_WITHIN, metrics.changed()).await {
                changed.map_err(|error| self.reconfigure_error(error))?;
            }
        }
    }

    /// Returns whether this replica is the only node in `voters`.
    pub(super) fn is_alone_in(&self, voters: &BTreeSet<NodeId>) -> bool {
        voters.len() == 1 && voters.contains(&self.node)
    }

    /// Returns whether a majority of `voters` responds. Once they are in the log, nothing commits without that
    /// majority, not even their removal.
    fn hears_majority_of(&self, now: &RaftMetrics<Types>, voters: &BTreeSet<NodeId>) -> bool {
        let there = voters.iter().filter(|node| **node == self.node || was_heard(now, **node, HEARD_WITHIN));
        is_majority(there.count(), voters.len())
    }

    fn reconfigure_error(&self, error: impl std::fmt::Display) -> ReconfigureError {
        ReconfigureError { group: self.id, reason: error.to_string() }
    }
}
