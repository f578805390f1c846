//! Transfers leadership to the preferred node, and away from a node that is stopping, is leaving a shard, has no
//! working links to a quorum, or reaches fewer nodes than another replica.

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

/// How long a node may take to report its links.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// The answers of the nodes that were asked in one round; `None` if a node did not answer.
type Told = BTreeMap<NodeId, Option<Answer>>;

/// What a candidate for leadership reports about itself.
#[derive(Clone)]
struct Answer {
    linked: Vec<NodeId>,
    in_reserve: bool,
}

/// Whether `node` has reported that it accepts only the groups that their leaders cannot keep.
fn is_in_reserve(told: &Told, node: NodeId) -> bool {
    matches!(told.get(&node), Some(Some(Answer { in_reserve: true, .. })))
}

/// Whether the nodes for which `counts` holds are a majority of each voter set.
fn has_majority(view: &GroupView, counts: impl Fn(NodeId) -> bool) -> bool {
    view.sides.iter().all(|side| is_majority(side.iter().filter(|node| counts(**node)).count(), side.len()))
}

/// Whether `node` is the shard's preferred leader, chosen to spread leaders evenly.
fn is_preferred(record: Option<&ShardRecord>, node: NodeId) -> bool {
    record.is_some_and(|record| record.begun && record.preferred == node)
}

/// State kept between rounds of leadership transfers.
#[derive(Default)]
pub(crate) struct Succession {
    hand_backs: HandBacks,
    /// Transfers to a replica that reaches more nodes. They back off like hand-backs, because an earlier build gives
    /// the shard back.
    detours: HandBacks,
    /// Pairs of a replica and a node that it reaches but this node does not, as found in this round.
    bridges: BTreeSet<(NodeId, NodeId)>,
    /// The `bridges` of the previous round.
    bridges_before: BTreeSet<(NodeId, NodeId)>,
}

impl Succession {
    /// Records which of the `missed` nodes `mirror` is linked with. Returns whether one of them was in the previous
    /// round too, because the links of a starting or stopping node do not all change at once.
    fn note_bridges(&mut self, mirror: NodeId, linked: &[NodeId], missed: &[NodeId]) -> bool {
        self.bridges.extend(missed.iter().filter(|node| linked.contains(node)).map(|node| (mirror, *node)));
        self.bridges.intersection(&self.bridges_before).any(|(by, _)| *by == mirror)
    }
}

impl Lifecycle {
    /// Transfers leadership to the nodes that should have it.
    pub(super) async fn move_leaders(&self, succession: &mut Succession) {
        succession.bridges_before = std::mem::take(&mut succession.bridges);
        if is_majority(self.peers.linked().len(), self.peers.links.peers().len() + 1) {
            self.local.willingness.note_quick();
        }
        let mut told = Told::new();
        for (shard, record) in self.catalogue.shard_records() {
            let Some(replica) = self.replicas.get(shard) else { continue };
            // Until a shard has begun, only its initial voters know whose votes to request, as each initializes it on
            // its own. It never begins under a leader that cannot send entries, so such a leader gives way, and any
            // other waits.
            if record.begun || replica.group.view().voters == record.first_voters {
                self.move_leader(&*replica.group, Some(&record), &mut told, succession).await;
            }
        }
        if let Some(open) = self.catalogue.replica.get() {
            self.move_leader(&*open.group, None, &mut told, succession).await;
        }
    }

    /// Transfers the leadership of a shard, or of the catalogue, which has no `record`. The target must be linked with
    /// a quorum, or it would lose the election or pass leadership on again.
    async fn move_leader<M: Machine>(
        &self,
        group: &Group<M>,
        record: Option<&ShardRecord>,
        told: &mut Told,
        succession: &mut Succession,
    ) {
        let view = group.view();
        // An elected leader that cannot send entries never becomes `leading`, and its heartbeats keep others from being
        // elected.
        if view.leadership.leader != Some(self.local.id()) || !self.local.willingness.accepts() {
            return;
        }
        if !has_majority(&view, |node| self.peers.is_within_reach(node) && self.peers.can_be_led(node)) {
            self.leave_isolated(group, &view, record, told).await;
        } else if view.leadership.leading {
            self.move_to_better(group, &view, record, told, succession).await;
        }
    }

    /// Transfers a group to any node, because this one cannot reach and lead a quorum. A node in reserve is the last
    /// choice: it may become a slow leader, but this node already is one.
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

    /// Transfers a group to the preferred node, or to one that reaches a node that this one cannot. The target must
    /// have all the links that this node has, so no such transfer undoes another while the links are unchanged.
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
        // Detours are counted per shard, regardless of the target.
        let detour = HandBack { shard, term, to: self.local.id(), run: None };
        let seeks_detour = !missed.is_empty() && succession.detours.is_due(detour);
        for &to in &view.in_sync {
            let hand_back = HandBack { shard, term, to, run: self.peers.run_told_by(to) };
            let is_handed_back = is_preferred(record, to) && succession.hand_backs.is_due(hand_back);
            let may_be_detour = seeks_detour && record.is_none_or(|record| record.placed_on.contains(&to));
            if to == self.local.id() || !(is_handed_back || may_be_detour) || !self.peers.takes_leadership(to) {
                continue;
            }
            // A node of an earlier version does not report its links, but still gets its share.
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

    /// Transfers a group in which this node is losing its vote, to `preferred` or else to another replica. If none can
    /// take over, this node keeps leading.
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

    /// Transfers all of this node's leaderships before it stops. Returns whether any transfer is still pending.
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

    /// Transfers a group to a replica that is linked with this node, or else to one that has a quorum without it.
    /// Returns whether a transfer was requested.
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

    /// Whether `to` is in sync and linked with a quorum. `if_untold` is assumed for the latter if it does not report
    /// its links.
    ///
    /// A node that cannot be led from here needs a quorum without this node, which may be ahead of it and would then
    /// deny it the vote. In that case it refuses to take over, but the heartbeats stop, and the others elect a leader
    /// among themselves.
    async fn can_follow<M: Machine>(&self, group: &Group<M>, to: NodeId, if_untold: bool, told: &mut Told) -> bool {
        let answer = match told.get(&to).cloned() {
            Some(answer) => answer,
            None => self.ask_linked(to).await,
        };
        // Read the view only now, because the answer may have been slow.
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

    /// Returns the nodes that this node cannot reach but a peer is linked with. They are running, and their clients may
    /// be too.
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

    /// Returns the links of this node and of every peer that reports them.
    pub(crate) async fn linkage(&self) -> Linkage {
        let mut questions = Vec::new();
        for (node, _) in self.peers.links.peers() {
            questions.push(async move { self.ask_linked(node).await.map(|answer| (node, answer.linked)) });
        }
        let told = join_all(questions).await;
        Linkage::new(told.into_iter().flatten().chain([(self.local.id(), self.peers.linked())]))
    }

    /// Asks over the lane that leadership transfers use, because the lane for calls may be the one that has failed.
    async fn ask_linked(&self, node: NodeId) -> Option<Answer> {
        let peer = self.peers.links.peer(node)?;
        let reply = peer.call_urgently(encode(&Call::Linked), ANSWERS_WITHIN).await.ok()?;
        match decode(&reply) {
            Ok(Reply::Linked { nodes, in_reserve }) => Some(Answer { linked: nodes, in_reserve }),
            _ => None,
        }
    }

    /// Returns this node and its linked peers, or nothing if it refuses leadership. The refusal is repeated here
    /// because its own notices do not reach a node that it cannot connect to.
    pub(crate) fn linked_to_lead(&self) -> Vec<NodeId> {
        if !self.local.willingness.accepts() {
            return Vec::new();
        }
        self.peers.linked()
    }
}
