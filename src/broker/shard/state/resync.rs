//! The leader's side of a resync, in which nodes report what their consumers hold. Every reachable node reports to a
//! new leader, and a node reports again after its connection broke.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use ferrymq_queue::{ConsumerKey, InFlight, Window};
use ferrymq_replication::NodeId;

use super::{Lost, ShardState, consumer_of, find};
use crate::{
    link::{Claimed, HeldBy, ResyncReport},
    shard::{action::Action, leader_state::LeaderState, pending_resync::missing},
};

/// How many times [`ShardState::stop_waiting`] keeps waiting for a node after the latest part of its report.
const WAITS_FOR_MORE: u32 = 10;

impl ShardState {
    /// Records the nodes that are unreachable as this replica begins to lead. Deliveries do not wait for them, but they
    /// may have consumers until they resync or are gone.
    pub(crate) fn not_heard(&mut self, nodes: BTreeSet<NodeId>) {
        if let Some(lead) = &mut self.lead {
            lead.unheard.extend(nodes.into_iter().map(|node| (node, false)));
        }
    }

    /// Gives up the nodes that have reported nothing yet. A node that has begun is awaited as long as more arrives.
    /// Returns the lost messages, or `None` if this must be called again after a while.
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

    /// Starts a resync of `node` in `epoch`.
    pub(crate) fn doubt(&mut self, node: NodeId, epoch: u64) {
        if let Some(lead) = &mut self.lead {
            lead.doubt(node, epoch);
        }
    }

    /// Handles a part of a node's resync report, or the notice that one is coming. [`ShardState::claim`] handles the
    /// rest.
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

    /// Completes a node's resync. Returns the lost messages: those that it was believed to hold but does not.
    pub(crate) fn claim(&mut self, node: NodeId, term: u64, mut claims: ResyncReport) -> Vec<Lost> {
        self.claim_some(node, term, std::mem::take(&mut claims.held));
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term) else { return Vec::new() };
        tracing::trace!(shard = self.shard, node, term, ?claims, "is told");
        let is_settled = lead.doubts.get(&node).is_some_and(|doubt| doubt.is_settled_by(&claims));
        let doubt = if is_settled { lead.doubts.remove(&node) } else { None };
        let attaching: HashSet<u64> = claims.attaching.iter().copied().collect();
        // Detach first, as one of these may have been the exclusive consumer of a queue that another has now.
        for (queue, key) in doubt.into_iter().flat_map(|doubt| doubt.gone(&claims)) {
            let was_attached = lead.dispatchers.get_mut(&queue).is_some_and(|dispatcher| dispatcher.detach(key));
            // A consumer that has not learnt that it was attached retries. Its queue gets the same grace period as for
            // a partitioned one.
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
            // Its queue is gone or has another, exclusive consumer. Cancel it, so that its client does not wait in
            // vain.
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

/// Groups unsettled messages and their consumers by queue, sorted by message: otherwise each can cost a page read.
/// Consumers take turns at a queue, and an earlier version reports in any order.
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
