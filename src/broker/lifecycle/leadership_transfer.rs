//! To whom leadership goes: to the node that is to have it, and away from one that is to stop or to leave a shard, or
//! that has no working links with a majority, or that reaches fewer nodes than another mirror.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ferrymq_catalogue::ShardRecord;
use ferrymq_replication::{Group, GroupView, Machine, NodeId};
use futures::future::join_all;

use super::{
    Lifecycle,
    hand_backs::{HandBack, HandBacks},
    linkage::Linkage,
};
use crate::{
    link::{Call, Reply, decode, encode},
    majority::is_majority,
};

/// How long a node may take to say with whom it is linked.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// What the nodes have said that were asked in one round; none where one has not answered.
type Told = BTreeMap<NodeId, Option<Answer>>;

/// What a node says of itself as a successor.
#[derive(Clone)]
struct Answer {
    linked: Vec<NodeId>,
    in_reserve: bool,
}

/// Whether a node has said that it takes only what a leader cannot keep.
fn is_in_reserve(told: &Told, node: NodeId) -> bool {
    matches!(told.get(&node), Some(Some(Answer { in_reserve: true, .. })))
}

/// Whether those that count are a majority of the voters, on each side.
fn has_majority(view: &GroupView, counts: impl Fn(NodeId) -> bool) -> bool {
    view.sides.iter().all(|side| is_majority(side.iter().filter(|node| counts(**node)).count(), side.len()))
}

/// Whether a node is to lead a shard, so that leaders are spread evenly.
fn is_preferred(record: Option<&ShardRecord>, node: NodeId) -> bool {
    record.is_some_and(|record| record.begun && record.preferred == node)
}

/// What is remembered from one round of moving leaders to the next.
#[derive(Default)]
pub(crate) struct Succession {
    hand_backs: HandBacks,
    /// Hand-overs to a mirror that reaches more. They wait as hand-backs do: one of an earlier build gives the shard back.
    detours: HandBacks,
    /// Mirrors, each with a node that it is linked with and this one does not reach, as found in this round.
    bridges: BTreeSet<(NodeId, NodeId)>,
    /// The same of the round before.
    bridges_before: BTreeSet<(NodeId, NodeId)>,
}

impl Succession {
    /// Notes which of the nodes that are missed here a mirror is linked with; gives whether one of them was so a round ago too. The
    /// links of a node that starts or ends do not all do so at one time.
    fn note_bridges(&mut self, mirror: NodeId, linked: &[NodeId], missed: &[NodeId]) -> bool {
        self.bridges.extend(missed.iter().filter(|node| linked.contains(node)).map(|node| (mirror, *node)));
        self.bridges.intersection(&self.bridges_before).any(|(by, _)| *by == mirror)
    }
}

impl Lifecycle {
    /// Hands leadership to the nodes that are to have it.
    pub(super) async fn move_leaders(&self, succession: &mut Succession) {
        succession.bridges_before = std::mem::take(&mut succession.bridges);
        if is_majority(self.peers.linked().len(), self.peers.links.peers().len() + 1) {
            self.local.willingness.note_quick();
        }
        let mut told = Told::new();
        for (shard, record) in self.catalogue.shard_records() {
            let Some(replica) = self.replicas.get(shard) else { continue };
            // Until it has begun, only its first voters know whose votes to ask for: each of them begins it by itself. It never
            // does begin under a leader that can send no entries, so that one gives way, and any other waits.
            if record.begun || replica.group.view().voters == record.first_voters {
                self.move_leader(&*replica.group, Some(&record), &mut told, succession).await;
            }
        }
        if let Some(open) = self.catalogue.replica.get() {
            self.move_leader(&*open.group, None, &mut told, succession).await;
        }
    }

    /// Hands over a shard, or the catalogue, which has no record. Only to a node that is linked with a majority: another would not
    /// be elected, or would hand it on again.
    async fn move_leader<M: Machine>(
        &self,
        group: &Group<M>,
        record: Option<&ShardRecord>,
        told: &mut Told,
        succession: &mut Succession,
    ) {
        let view = group.view();
        // One that is elected and can send no entries never gets as far as `leading`, and its heartbeats keep others from it.
        if view.leadership.leader != Some(self.local.id()) || !self.local.willingness.accepts() {
            return;
        }
        if !has_majority(&view, |node| self.peers.is_within_reach(node) && self.peers.can_be_led(node)) {
            self.leave_isolated(group, &view, record, told).await;
        } else if view.leadership.leading {
            self.move_to_better(group, &view, record, told, succession).await;
        }
    }

    /// Hands a group to any node, as no majority is within reach and can be led from here. One in reserve comes last: it may
    /// become slow as a leader, but this one is so already.
    async fn leave_isolated<M: Machine>(
        &self,
        group: &Group<M>,
        view: &GroupView,
        record: Option<&ShardRecord>,
        told: &mut Told,
    ) {
        let cut_off = self.cut_off(view);
        let mut successor = None;
        for &to in view.in_sync.iter().chain(&cut_off) {
            let if_untold = view.leadership.leading && is_preferred(record, to) && self.peers.takes_leadership(to);
            if to == self.local.id() || !self.can_follow(group, to, if_untold, told).await {
                continue;
            }
            if !is_in_reserve(told, to) {
                successor = Some(to);
                break;
            }
            successor = successor.or(Some(to));
        }
        let Some(to) = successor else { return };
        if has_majority(view, |node| self.peers.is_within_reach(node) && self.peers.can_send_entries(node)) {
            self.local.willingness.note_slow();
        }
        tracing::warn!(
            shard = group.id(),
            to,
            "the links between this broker and most mirrors are slow or do not fully work: another one is to lead"
        );
        group.transfer_leadership(to).await;
    }

    /// Hands a group to the preferred node, or to one that is linked with a node that is out of reach from here. Either must be
    /// linked with all that this one is: so no such move is undone by another while the links stay as they are.
    async fn move_to_better<M: Machine>(
        &self,
        group: &Group<M>,
        view: &GroupView,
        record: Option<&ShardRecord>,
        told: &mut Told,
        succession: &mut Succession,
    ) {
        let (shard, term) = (group.id(), view.leadership.term);
        let missed = self.peers.out_of_reach();
        // They are counted by the shard that leaves this node, whoever gets it.
        let detour = HandBack { shard, term, to: self.local.id(), run: None };
        let seeks_detour = !missed.is_empty() && succession.detours.is_due(detour);
        for &to in &view.in_sync {
            let hand_back = HandBack { shard, term, to, run: self.peers.run_told_by(to) };
            let is_handed_back = is_preferred(record, to) && succession.hand_backs.is_due(hand_back);
            let may_be_detour = seeks_detour && record.is_none_or(|record| record.placed_on.contains(&to));
            if to == self.local.id() || !(is_handed_back || may_be_detour) || !self.peers.takes_leadership(to) {
                continue;
            }
            // One of an earlier version does not say with whom it is linked, and gets its own share all the same.
            if !self.can_follow(group, to, is_handed_back, told).await || is_in_reserve(told, to) {
                continue;
            }
            let linked = told.get(&to).and_then(Option::as_ref).map(|answer| &answer.linked);
            if linked.is_some_and(|linked| self.peers.linked().iter().any(|node| !linked.contains(node))) {
                continue;
            }
            if is_handed_back {
                succession.hand_backs.note(hand_back);
            } else if linked.is_some_and(|linked| succession.note_bridges(to, linked, &missed)) {
                tracing::warn!(
                    shard,
                    to,
                    ?missed,
                    "another mirror reaches brokers that this one does not: it is to lead"
                );
                succession.detours.note(detour);
            } else {
                continue;
            }
            return group.transfer_leadership(to).await;
        }
    }

    /// The voters that cannot be led from here.
    fn cut_off(&self, view: &GroupView) -> Vec<NodeId> {
        view.voters.iter().copied().filter(|node| !self.peers.can_be_led(*node)).collect()
    }

    /// Hands over a group in which this node is to vote no more: to the preferred node, or else to another mirror. Where none can
    /// take it, this node leads on.
    pub(super) async fn give_way<M: Machine>(&self, group: &Group<M>, preferred: NodeId) {
        let mut mirrors: Vec<NodeId> =
            group.view().in_sync.into_iter().filter(|node| *node != self.local.id()).collect();
        mirrors.sort_by_key(|node| *node != preferred);
        let mut told = Told::new();
        for to in mirrors {
            if self.peers.takes_leadership(to) && self.can_follow(group, to, true, &mut told).await {
                return group.transfer_leadership(to).await;
            }
        }
    }

    /// Gives away what this node leads, as it is to stop; gives whether there is something left.
    pub(crate) async fn transfer_leadership(&self) -> bool {
        let (mut left, mut told) = (false, Told::new());
        for (_, replica) in self.replicas.all() {
            left |= self.give_away(&*replica.group, &mut told).await;
        }
        if let Some(open) = self.catalogue.replica.get() {
            left |= self.give_away(&*open.group, &mut told).await;
        }
        left
    }

    /// Hands a group to a mirror that is linked with this node, or else to one that has a majority without it; gives whether one
    /// was asked to lead.
    async fn give_away<M: Machine>(&self, group: &Group<M>, told: &mut Told) -> bool {
        let view = group.view();
        if !view.leadership.leading {
            return false;
        }
        let linked = view.in_sync.iter().copied().find(|to| *to != self.local.id() && self.peers.takes_leadership(*to));
        if let Some(to) = linked {
            group.transfer_leadership(to).await;
            return true;
        }
        for to in self.cut_off(&view) {
            if self.can_follow(group, to, false, told).await {
                group.transfer_leadership(to).await;
                return true;
            }
        }
        false
    }

    /// Whether a node is in sync, and linked with a majority. `if_untold` stands for the latter where the node does not say it.
    ///
    /// One that cannot be led from here needs a majority without this node, which may have more than it, and then does not vote
    /// for it. It refuses to take over in that case, but the heartbeats end, and the others elect one of them.
    async fn can_follow<M: Machine>(&self, group: &Group<M>, to: NodeId, if_untold: bool, told: &mut Told) -> bool {
        let answer = match told.get(&to).cloned() {
            Some(answer) => answer,
            None => self.ask_linked(to).await,
        };
        // Only now: the answer may have taken its time.
        let view = group.view();
        let is_in_sync = view.in_sync.contains(&to);
        let can = match answer.as_ref().map(|answer| &answer.linked) {
            None => is_in_sync && if_untold,
            Some(linked) if is_in_sync => has_majority(&view, |node| linked.contains(&node)),
            Some(linked) => {
                !self.peers.can_be_led(to)
                    && has_majority(&view, |node| node != self.local.id() && linked.contains(&node))
            }
        };
        told.insert(to, answer);
        can
    }

    /// The nodes that are out of reach from here, and that another one says it is linked with: they run, and so may their clients.
    pub(super) async fn reached_by_others(&self) -> BTreeSet<NodeId> {
        let missed = self.peers.out_of_reach();
        if missed.is_empty() {
            return BTreeSet::new();
        }
        let mut questions = Vec::new();
        for node in self.peers.linked() {
            if node != self.local.id() {
                questions.push(self.ask_linked(node));
            }
        }
        let answers = join_all(questions).await;
        answers.into_iter().flatten().flat_map(|answer| answer.linked).filter(|node| missed.contains(node)).collect()
    }

    /// With whom this node is linked, and each other one that tells it.
    pub(super) async fn linkage(&self) -> Linkage {
        let mut questions = Vec::new();
        for (node, _) in self.peers.links.peers() {
            questions.push(async move { self.ask_linked(node).await.map(|answer| (node, answer.linked)) });
        }
        let told = join_all(questions).await;
        Linkage::new(told.into_iter().flatten().chain([(self.local.id(), self.peers.linked())]))
    }

    /// Asks over the lane that a hand-over takes too: that of calls may be the one that has failed.
    async fn ask_linked(&self, node: NodeId) -> Option<Answer> {
        let peer = self.peers.links.peer(node)?;
        let reply = peer.call_urgently(encode(&Call::Linked), ANSWERS_WITHIN).await.ok()?;
        match decode(&reply) {
            Ok(Reply::Linked { nodes, in_reserve }) => Some(Answer { linked: nodes, in_reserve }),
            _ => None,
        }
    }

    /// This node, and those that it is linked with; none where it takes no leadership. That is said here too: what it tells of
    /// that by itself does not come to a node that it cannot connect to.
    pub(crate) fn linked_to_lead(&self) -> Vec<NodeId> {
        if !self.local.willingness.accepts() {
            return Vec::new();
        }
        self.peers.linked()
    }
}
