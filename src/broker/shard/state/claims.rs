//! What nodes tell a leader of what their consumers hold: it is told by each that is within reach when it begins to lead, and
//! again by one whose connection broke.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use ferrymq_queue::{ConsumerKey, InFlight, Window};
use ferrymq_replication::NodeId;

use super::{Lost, ShardState, consumer_of, find};
use crate::{
    link::{Claimed, Claims, HeldBy},
    shard::{action::Action, doubt::missing, leader_state::LeaderState},
};

/// How many times [`ShardState::stop_waiting`] spares a node that has begun to tell, after it was heard last.
const WAITS_FOR_MORE: u32 = 10;

impl ShardState {
    /// These nodes are out of reach as this replica begins to lead. No message waits for them, but they may have consumers until
    /// they tell or are gone.
    pub(crate) fn not_heard(&mut self, nodes: BTreeSet<NodeId>) {
        if let Some(lead) = &mut self.lead {
            lead.unheard.extend(nodes.into_iter().map(|node| (node, false)));
        }
    }

    /// Those are given up who have told nothing yet; who has begun to is waited for as long as more comes. Returns what is lost, or
    /// `None` where this is to be called again after a while.
    pub(crate) fn stop_waiting(&mut self, term: u64) -> Option<Vec<Lost>> {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term && !lead.awaited.is_empty()) else {
            return Some(Vec::new());
        };
        let LeaderState { awaited, telling, unheard, .. } = lead;
        awaited.retain(|node| {
            let waits = telling.remove(node).unwrap_or(0);
            if waits == 0 {
                unheard.insert(*node, false);
                return false;
            }
            telling.insert(*node, waits - 1);
            true
        });
        if !awaited.is_empty() {
            return None;
        }
        Some(self.dispatch_all())
    }

    /// A node is to tell anew what its consumers hold, in this epoch.
    pub(crate) fn doubt(&mut self, node: NodeId, epoch: u64) {
        if let Some(lead) = &mut self.lead {
            lead.doubt(node, epoch);
        }
    }

    /// A node tells some of what its consumers hold, or that it is about to. [`ShardState::claim`] has the rest.
    pub(crate) fn claim_some(&mut self, node: NodeId, term: u64, held: Vec<HeldBy>) {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term) else { return };
        tracing::trace!(shard = self.shard, node, term, ?held, "is told some");
        if lead.awaited.contains(&node) {
            lead.telling.insert(node, WAITS_FOR_MORE);
        }
        if let Some(was_unheard) = lead.unheard.get_mut(&node) {
            *was_unheard = false;
        }
        for (queue, held) in in_order(held) {
            let Some((id, queue)) = find(&self.machine, queue) else { continue };
            let dispatcher = lead.dispatcher_for(node, id);
            for (consumer, claimed) in held {
                dispatcher.claim(queue, ConsumerKey { node, consumer }, claimed.holding, claimed.given_back);
            }
        }
    }

    /// A node has told what its consumers hold. Returns what is lost: what it was taken to hold, and does not.
    pub(crate) fn claim(&mut self, node: NodeId, term: u64, mut claims: Claims) -> Vec<Lost> {
        self.claim_some(node, term, std::mem::take(&mut claims.held));
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term) else { return Vec::new() };
        tracing::trace!(shard = self.shard, node, term, ?claims, "is told");
        let is_settled = lead.doubts.get(&node).is_some_and(|doubt| doubt.is_settled_by(&claims));
        let doubt = if is_settled { lead.doubts.remove(&node) } else { None };
        let attaching: HashSet<u64> = claims.attaching.iter().copied().collect();
        // First, as one of these may have had a queue for itself that another one has now.
        for (queue, key) in doubt.into_iter().flat_map(|doubt| doubt.gone(&claims)) {
            let was_attached = lead.dispatchers.get_mut(&queue).is_some_and(|dispatcher| dispatcher.detach(key));
            // One that has not heard that it was attached asks again: its queue has as much time as for one that is cut off.
            if was_attached && !attaching.contains(&key.consumer) {
                lead.left.insert(queue);
            }
        }
        let under_way: HashMap<u64, Window> = claims.under_way.into_iter().collect();
        // The oldest first: single active consumers take over in that order.
        claims.attachments.sort_unstable_by_key(|attachment| attachment.consumer);
        for attachment in claims.attachments {
            let under_way = InFlight::of(under_way.get(&attachment.consumer).copied().unwrap_or_default());
            let attached = find(&self.machine, attachment.queue)
                .is_some_and(|(id, _)| lead.attach(id, consumer_of(node, &attachment), under_way));
            // Its queue is gone, or another one has it for itself: its client is told, and does not wait for nothing.
            if !attached {
                (self.act)(Action::Cancel { to: ConsumerKey { node, consumer: attachment.consumer } });
            }
        }
        lead.awaited.remove(&node);
        lead.unheard.remove(&node);
        lead.rules.heard(node);
        lead.missed.told(node);
        lead.holders.told(node);
        let missing = if is_settled { missing(node, &claims.getting, &lead.dispatchers) } else { BTreeMap::new() };
        let mut lost = Lost { node, term, held: Vec::new() };
        for (queue, mut held) in missing {
            if let Some(dispatcher) = lead.dispatchers.get_mut(&queue) {
                held.retain(|holding| dispatcher.holder_gone(*holding));
                lost.held.push((queue, held));
            }
        }
        let mut all = self.dispatch_all();
        all.push(lost);
        all
    }
}

/// What is held and by which consumer, by queue and in the order of the messages: else each can cost the read of a page. Consumers
/// take turns at a queue, and an earlier version tells in any order.
fn in_order(held: Vec<HeldBy>) -> BTreeMap<u64, Vec<(u64, Claimed)>> {
    let mut queues: BTreeMap<u64, Vec<(u64, Claimed)>> = BTreeMap::new();
    for (queue, consumer, held) in held {
        queues.entry(queue).or_default().extend(held.into_iter().map(|claimed| (consumer, claimed)));
    }
    for held in queues.values_mut() {
        held.sort_by_key(|(_, claimed)| claimed.holding.message);
    }
    queues
}

#[cfg(test)]
mod tests {
    use ferrymq_queue::Unsettled;

    use super::*;

    #[test]
    fn what_is_told_is_looked_up_in_the_order_of_each_queue_whoever_holds_it() {
        let of = |message| Claimed { holding: Unsettled { message, returns: 0 }, given_back: false };
        let told = vec![(1, 7, vec![of(3), of(1)]), (2, 9, vec![of(1)]), (1, 8, vec![of(2)])];
        let ordered = [(1, vec![(7, of(1)), (8, of(2)), (7, of(3))]), (2, vec![(9, of(1))])];
        assert_eq!(in_order(told), BTreeMap::from(ordered));
    }
}
