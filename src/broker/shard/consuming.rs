//! The leader attaches consumers, answers gets, and requeues what lost nodes held.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ferrymq_core::Overflow;
use ferrymq_queue::{ConsumerKey, QueueId};
use ferrymq_replication::NodeId;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::{Lost, Replicas, Taken};
use crate::{
    gateway::SETTLED_TOGETHER,
    link::{Attachment, GetReply, Notice, ResyncReport},
    timeouts::{ATTEMPT, TO_READ},
};

/// A node that is unreachable for this long loses its consumers' unsettled messages.
const GRACE: Duration = Duration::from_secs(1);
/// The interval between checks for unreachable nodes.
const LOOK: Duration = Duration::from_millis(200);
/// How long a get waits for the shard to record the room that it has made in the queue.
const ROOM_WITHIN: Duration = Duration::from_millis(500);

impl Replicas {
    /// Takes a message for a get, if this node leads the shard. `None` means retry; a message already taken is kept for
    /// the get.
    pub(crate) async fn get_here(
        &self,
        key: ConsumerKey,
        shard: u32,
        queue: u64,
        again: bool,
        term: u64,
    ) -> Option<Option<GetReply>> {
        let replica = self.get(shard)?;
        let (taken, may_refuse) = {
            let mut state = replica.group.machine();
            let config = QueueId::new(queue).and_then(|id| state.machine().queue(id)?.config());
            let may_refuse = config.and_then(|it| it.attributes.overflow).is_some_and(|it| it != Overflow::DropHead);
            (state.get(key, queue, again, term)?, may_refuse)
        };
        // The client's next publish must find the room that this get has made, and comes through another outbox.
        if may_refuse && key.node != self.local.id() {
            let _ = timeout(ROOM_WITHIN, self.shards.until_taken_effect(shard)).await;
        }
        Some(match taken {
            Taken::Nothing => None,
            Taken::Message(reply) => Some(reply),
            Taken::Elsewhere(reply, place) => {
                let begin_by = (key.node != self.local.id()).then(|| Instant::now() + ATTEMPT - TO_READ);
                let id = QueueId::new(queue)?;
                let bytes = replica.message(&self.reader, id, place, begin_by).await?;
                let bytes = replica.group.machine().machine().queue(id)?.for_delivery(reply.holding.message, bytes);
                Some(GetReply { bytes: bytes.to_vec(), ..reply })
            }
        })
    }

    /// Handles a node's resync report.
    pub(crate) fn on_claims(&self, from: NodeId, shard: u32, term: u64, claims: ResyncReport) {
        let Some(replica) = self.get(shard) else { return };
        let lost = replica.group.machine().claim(from, term, claims);
        self.take_back(shard, lost);
    }

    /// Requeues the message that an abandoned get took.
    pub(crate) fn on_given_up(&self, shard: u32, queue: u64, get: ConsumerKey) {
        let Some(replica) = self.get(shard) else { return };
        let lost = replica.group.machine().given_up(get, queue);
        self.take_back(shard, lost.into_iter().collect());
    }

    /// Requeues messages that nodes have lost, in a shard that this node leads.
    pub(super) fn take_back(&self, shard: u32, lost: Vec<Lost>) {
        for Lost { node, term, held } in lost {
            for (queue, held) in &held {
                for held in held.chunks(SETTLED_TOGETHER) {
                    self.shards.put(shard, None, |commands| commands.take_back(*queue, node, held, term));
                }
            }
        }
    }

    /// Asks a node to resync, as deliveries to it may have been lost.
    pub(crate) fn doubt(&self, node: NodeId) {
        self.peers.leaders.request_resync(node, |epoch| {
            for (_, replica) in self.all() {
                replica.group.machine().doubt(node, epoch);
            }
        });
        if node != self.local.id() {
            return self.report_leadership(node);
        }
        self.peers.leaders.other(node, |other| other.told = other.released);
        self.led().into_iter().for_each(|(shard, term)| self.shards.on_leader(shard, term, node));
    }

    /// Whether a node may attach a consumer or get: deliveries can reach it, and will not be requeued along with those
    /// of its earlier run. If not, the node retries. Waiting here could block every thread.
    pub(crate) fn may_hand_to(&self, node: NodeId) -> bool {
        self.peers.reaches(node) && self.peers.leaders.other(node, |other| other.starts == 0)
    }

    /// Requeues the unsettled messages of nodes that are unreachable for too long or have left the cluster. Runs until
    /// this node stops. It checks repeatedly, as such a node may still reach this one and ask for more.
    ///
    /// This also pauses leaders without a quorum: unlike the rest of the upkeep, it waits for no disk and no other
    /// node.
    pub(crate) async fn release_lost_nodes(self: Arc<Self>) {
        let mut looks = interval(LOOK);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut missed: BTreeMap<NodeId, Instant> = BTreeMap::new();
        while !self.local.is_stopping() {
            looks.tick().await;
            let mut lost = BTreeSet::new();
            for (_, replica) in self.all() {
                replica.pause_without_majority();
                lost.extend(replica.group.machine().nodes().filter(|node| !self.peers.is_within_reach(*node)));
            }
            missed.retain(|node, _| lost.contains(node));
            for node in lost {
                if missed.entry(node).or_insert_with(Instant::now).elapsed() >= GRACE {
                    tracing::info!(node, "a broker is out of reach: what its consumers held goes to others");
                    self.release(node);
                }
            }
        }
    }

    /// Attaches a consumer of `node`. Returns `None`, and the caller retries, if this node does not lead the shard or
    /// may not deliver to `node`. The same applies while the conflicting consumers are unreachable, until they are back
    /// or released.
    pub(crate) fn attach(&self, node: NodeId, shard: u32, attachment: &Attachment) -> Option<bool> {
        let replica = self.get(shard).filter(|_| self.may_hand_to(node))?;
        let queue = QueueId::new(attachment.queue)?;
        if replica.group.machine().machine().queue(queue).is_some() {
            // A conflicting consumer may be the same client, whose broker has crashed. Client libraries do not ask
            // twice when they recover.
            return replica
                .group
                .machine()
                .attach_or_wait(node, attachment, |other| !self.peers.is_within_reach(other));
        }
        replica.serves()?;
        let was_deleted = self
            .catalogue
            .read(|catalogue| catalogue.queue_by_id(queue).is_none() && queue.get() <= catalogue.records.next_queue);
        // If the queue was not deleted, it is still being created.
        if !matches!(was_deleted, Ok(true)) {
            return None;
        }
        self.peers.notify(node, Notice::Gone { consumer: attachment.consumer });
        Some(true)
    }

    /// Drops a node's consumers, and requeues their unsettled messages.
    pub(crate) fn release(&self, node: NodeId) {
        self.peers.leaders.request_resync(node, |_| {
            for (shard, replica) in self.all() {
                loop {
                    let (lost, is_all) = replica.group.machine().node_gone(node);
                    self.take_back(shard, lost);
                    if is_all {
                        break;
                    }
                }
            }
        });
        self.report_leadership(node);
    }

    /// Requeues the unsettled messages of a node's earlier run, after its start was recorded.
    pub(crate) fn release_earlier_run(&self, node: NodeId) {
        self.release(node);
        self.peers.leaders.other(node, |other| other.starts = other.starts.saturating_sub(1));
    }
}
