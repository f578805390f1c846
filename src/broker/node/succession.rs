//! To whom leadership goes while this node runs on: to the node that is to have it, and away from one that is to leave a shard, or
//! that has no working links with a majority.

use std::{
    collections::BTreeMap,
    sync::{PoisonError, atomic::Ordering},
    time::Duration,
};

use ferrymq_replication::{Group, GroupView, Machine, NodeId};

use super::{
    Inner,
    hand_backs::{HandBack, HandBacks},
};
use crate::{
    link::{Call, Reply, decode, encode},
    majority::is_majority,
};

/// How long a node may take to say with whom it is linked.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// With whom the nodes are linked that were asked in one round; none where one has not said it.
type Told = BTreeMap<NodeId, Option<Vec<NodeId>>>;

/// Whether those that count are a majority of the voters, on each side.
fn has_majority(view: &GroupView, counts: impl Fn(NodeId) -> bool) -> bool {
    view.sides.iter().all(|side| is_majority(side.iter().filter(|node| counts(**node)).count(), side.len()))
}

impl Inner {
    /// Hands leadership to the nodes that are to have it.
    pub(super) async fn move_leaders(&self, hand_backs: &mut HandBacks) {
        let mut told = Told::new();
        for (shard, record) in self.shard_records() {
            let Some(replica) = self.replica(shard) else { continue };
            // Until it has begun, only its first voters know whose votes to ask for: each of them begins it by itself. It never
            // does begin under a leader that can send no entries, so that one gives way, and any other waits.
            if record.begun || replica.group.view().voters == record.first_voters {
                let preferred = record.begun.then_some(record.preferred);
                self.move_leader(&*replica.group, preferred, &mut told, hand_backs).await;
            }
        }
        if let Some(open) = self.catalogue.get() {
            self.move_leader(&*open.group, None, &mut told, hand_backs).await;
        }
    }

    /// Hands a group to the preferred node, or to any where no majority is within reach and can be led from here. Only to
    /// one that is linked with a majority: another would not be elected, or would hand it on again.
    async fn move_leader<M: Machine>(
        &self,
        group: &Group<M>,
        preferred: Option<NodeId>,
        told: &mut Told,
        hand_backs: &mut HandBacks,
    ) {
        let view = group.view();
        // One that is elected and can send no entries never gets as far as `leading`, and its heartbeats keep others from it.
        if view.leadership.leader != Some(self.id()) || !self.accepts.load(Ordering::Relaxed) {
            return;
        }
        let is_isolated = !has_majority(&view, |node| self.is_within_reach(node) && self.can_be_led(node));
        let cut_off: Vec<NodeId> = view.voters.iter().copied().filter(|node| !self.can_be_led(*node)).collect();
        for &to in view.in_sync.iter().chain(&cut_off) {
            let is_preferred = view.leadership.leading && preferred == Some(to) && self.takes_leadership(to);
            let hand_back = HandBack { shard: group.id(), term: view.leadership.term, to, run: self.run_told_by(to) };
            let is_handed_back = is_preferred && hand_backs.is_due(hand_back);
            if to == self.id() || !(is_handed_back || is_isolated) {
                continue;
            }
            // One of an earlier version does not say with whom it is linked, and gets its own share all the same.
            if self.can_follow(group, to, is_preferred, told).await {
                if is_isolated {
                    tracing::warn!(
                        shard = group.id(),
                        to,
                        "the links between this broker and most mirrors are slow or do not fully work: another one is to lead"
                    );
                } else {
                    hand_backs.note(hand_back);
                }
                return group.transfer_leadership(to).await;
            }
        }
    }

    fn run_told_by(&self, node: NodeId) -> Option<u64> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }

    /// Hands over a shard that this node is to leave: to the preferred node, or else to another mirror. Where none can take it,
    /// this node leads on.
    pub(super) async fn give_way<M: Machine>(&self, group: &Group<M>, preferred: NodeId) {
        let mut mirrors: Vec<NodeId> = group.view().in_sync.into_iter().filter(|node| *node != self.id()).collect();
        mirrors.sort_by_key(|node| *node != preferred);
        let mut told = Told::new();
        for to in mirrors {
            if self.takes_leadership(to) && self.can_follow(group, to, true, &mut told).await {
                return group.transfer_leadership(to).await;
            }
        }
    }

    /// Whether a node is in sync, and linked with a majority. `if_untold` stands for the latter where the node does not say it.
    ///
    /// One that cannot be led from here needs a majority without this node, which may have more than it, and then does not vote
    /// for it. It refuses to take over in that case, but the heartbeats end, and the others elect one of them.
    async fn can_follow<M: Machine>(&self, group: &Group<M>, to: NodeId, if_untold: bool, told: &mut Told) -> bool {
        let linked = match told.get(&to).cloned() {
            Some(linked) => linked,
            None => self.ask_linked(to).await,
        };
        // Only now: the answer may have taken its time.
        let view = group.view();
        let is_in_sync = view.in_sync.contains(&to);
        let can = match &linked {
            None => is_in_sync && if_untold,
            Some(linked) if is_in_sync => has_majority(&view, |node| linked.contains(&node)),
            Some(linked) => {
                !self.can_be_led(to) && has_majority(&view, |node| node != self.id() && linked.contains(&node))
            }
        };
        told.insert(to, linked);
        can
    }

    /// Asks over the lane that a hand-over takes too: that of calls may be the one that has failed.
    async fn ask_linked(&self, node: NodeId) -> Option<Vec<NodeId>> {
        let peer = self.links.peer(node)?;
        let reply = peer.call_urgently(encode(&Call::Linked), ANSWERS_WITHIN).await.ok()?;
        match decode(&reply) {
            Ok(Reply::Linked(nodes)) => Some(nodes),
            _ => None,
        }
    }

    /// This node, and those that it is linked with; none where it takes no leadership. That is said here too: what it tells of
    /// that by itself does not come to a node that it cannot connect to.
    pub(super) fn linked_to_lead(&self) -> Vec<NodeId> {
        if !self.accepts.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let others = self.links.peers().into_iter().map(|(node, _)| node);
        others.filter(|node| self.is_linked(*node)).chain([self.id()]).collect()
    }
}
