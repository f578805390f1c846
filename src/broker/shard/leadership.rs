//! This node announces the shards that it leads.

use std::{sync::Arc, time::Duration};

use ferrymq_replication::{NodeId, task};

use super::Replicas;
use crate::{
    counters::Count,
    link::{Notice, Notification},
};

/// How long a new leader waits for the nodes to begin their resync reports.
const WAIT_FOR_CLAIMS: Duration = Duration::from_millis(500);

impl Replicas {
    /// Tells `node` which shards this node leads. A node that learns of a new leader resyncs with it.
    pub(super) fn report_leadership(&self, node: NodeId) {
        let Some(peer) = self.peers.links.peer(node) else { return };
        let epoch = self.peers.leaders.other(node, |other| other.released);
        peer.notify(Notification::Notice(self.leads(epoch)).encode());
    }

    /// Builds the announcement for other nodes. It lists a shard only once that is recorded as begun. Until then, the
    /// replacements of lost mirrors may begin it again under the same number, and their terms and epochs would be
    /// mistaken for this node's.
    pub(crate) fn leads(&self, epoch: u64) -> Notice {
        let may_begin_again = |shard| self.catalogue.shard_record(shard).is_some_and(|it| !it.begun);
        let shards = self.led().into_iter().filter(|(shard, _)| !may_begin_again(*shard)).collect();
        let (accepts, is_short_of_memory) = (self.local.willingness.accepts(), self.local.is_over_high_water());
        Notice::Leads {
            shards,
            alarm: self.peers.shortage(),
            accepts,
            epoch,
            time: task::time_of_day(),
            is_short_of_memory,
        }
    }

    /// The shards that this node leads, with their terms.
    pub(super) fn led(&self) -> Vec<(u32, u64)> {
        self.all().into_iter().filter_map(|(shard, replica)| Some((shard, replica.serves()?))).collect()
    }

    /// Tells all other nodes what this one leads.
    pub(crate) fn report_leadership_to_all(&self) {
        self.peers.links.peers().into_iter().for_each(|(node, _)| self.report_leadership(node));
    }

    /// Tells all nodes that this one leads a shard, so that they resync. Those that stay silent are given up.
    pub(super) fn announce_leadership(self: &Arc<Self>, shard: u32, term: u64) {
        tracing::info!(node = self.local.id(), shard, term, "leads");
        self.shards.counters().add(Count::ElectionsWon, 1);
        self.start_rules(shard, term);
        // Not by `Leads`, which leaves out shards that have not begun.
        self.shards.on_leader(shard, term, self.local.id());
        self.report_leadership_to_all();
        self.wake_forwarding(shard);
        let weak = Arc::downgrade(self);
        self.local.spawn(async move {
            loop {
                tokio::time::sleep(WAIT_FOR_CLAIMS).await;
                let Some(this) = weak.upgrade() else { return };
                let Some(replica) = this.get(shard) else { return };
                let lost = replica.group.machine().stop_waiting(term);
                if let Some(lost) = lost {
                    return this.take_back(shard, lost);
                }
            }
        });
    }
}
