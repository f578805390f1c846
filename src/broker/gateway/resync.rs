//! After a change of leader or a broken link, this node reports its consumers and sends its requests again.

use std::sync::Arc;

use ferrymq_replication::NodeId;

use super::{Outbox, ShardClient};
use crate::link::Notice;

impl ShardClient {
    /// Handles the news that `leader` leads a shard in `term`.
    pub(crate) fn on_leader(&self, shard: u32, term: u64, leader: NodeId) {
        let new = self.peers.leaders.learn(shard, term, leader);
        if self.peers.leaders.of(shard) != Some(leader) {
            return;
        }
        let epoch = self.peers.leaders.other(leader, |other| other.told);
        let tell = || {
            if self.consumers().have_much_to_tell(shard) {
                // The leader waits longer for a node that has begun to report.
                self.peers.notify(leader, Notice::Holds { shard, term, held: Vec::new() });
            }
            let Some(mut claims) = self.consumers().claims(shard, term, epoch) else { return };
            for held in claims.take_parts() {
                self.peers.notify(leader, Notice::Holds { shard, term, held });
            }
            let consumers = self.consumers().activated(shard);
            if !consumers.is_empty() {
                self.peers.notify(leader, Notice::WereActive { shard, term, consumers });
            }
            self.peers.notify(leader, Notice::ResyncReport { shard, term, claims });
        };
        // Usually the leader has the report already, and settlements and credit should not wait for the lock then.
        if self.consumers().told(shard) < Some((term, epoch)) {
            self.telling.of_all(tell);
        }
        if new {
            self.outbox(shard).send_again(self, 0);
        }
    }

    /// Resends all requests in flight to `leader`, as they or their answers may have been lost.
    pub(crate) fn send_again_to(&self, leader: NodeId) {
        let led =
            self.all_outboxes().into_iter().filter(|outbox| self.peers.leaders.of(outbox.shard()) == Some(leader));
        led.for_each(|outbox| outbox.send_again(self, 0));
    }

    /// Resends requests that leaders have not answered for too long. All requests to other nodes may share one link.
    pub(crate) fn nudge_leaders(&self) {
        let is_led_here = |outbox: &Arc<Outbox>| self.peers.leaders.of(outbox.shard()) == Some(self.local.id());
        let (here, elsewhere): (Vec<_>, Vec<_>) = self.outboxes_within_reach().into_iter().partition(is_led_here);
        let under_way = elsewhere.iter().map(|outbox| outbox.under_way()).sum();
        here.iter().for_each(|outbox| outbox.nudge(self, 0, |_| false));
        for outbox in elsewhere {
            let link = self.peers.leaders.of(outbox.shard()).and_then(|leader| self.peers.links.peer(leader));
            outbox.nudge(self, under_way, |sent| link.as_ref().is_some_and(|link| link.holds_up(sent)));
        }
    }

    /// Returns the outboxes whose leaders are reachable. The others have nothing on a link, and send once they get a
    /// leader or a link.
    fn outboxes_within_reach(&self) -> Vec<Arc<Outbox>> {
        let mut outboxes = self.all_outboxes();
        outboxes
            .retain(|outbox| self.peers.leaders.of(outbox.shard()).is_some_and(|leader| self.peers.reaches(leader)));
        outboxes
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_queue::QueueId;

    use crate::node::fixture::{node, open_lanes, until};

    #[tokio::test]
    async fn what_waits_for_a_leader_out_of_reach_is_not_on_its_way() {
        let node = node().await;
        let _listening = open_lanes(&node, |_| true).await;
        until(|| node.peers.reaches(2)).await;
        node.peers.leaders.learn(1, 1, 2);
        node.peers.leaders.learn(2, 1, 3);
        for shard in 1..=3 {
            node.shards.put(shard, None, |commands| commands.create(QueueId::MIN));
        }
        let shards: Vec<_> = node.shards.outboxes_within_reach().iter().map(|outbox| outbox.shard()).collect();
        assert_eq!(shards, [1]);
    }
}
