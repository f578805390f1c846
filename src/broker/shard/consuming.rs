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
    link::{Attachment, Claims, GetReply, Notice},
    timeouts::{ATTEMPT, TO_READ},
};

/// A node that is out of reach for so long has lost what its consumers hold.
const GRACE: Duration = Duration::from_secs(1);
/// How often it is looked at who is.
const LOOK: Duration = Duration::from_millis(200);
/// How long a get waits until the shard has noted the room that it made.
const ROOM_WITHIN: Duration = Duration::from_millis(500);

impl Replicas {
    /// Takes a message for a get, where this node leads the shard. `None` is to be asked again: what it took is kept for it.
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

    /// A node tells what its consumers hold.
    pub(crate) fn on_claims(&self, from: NodeId, shard: u32, term: u64, claims: Claims) {
        let Some(replica) = self.get(shard) else { return };
        let lost = replica.group.machine().claim(from, term, claims);
        self.take_back(shard, lost);
    }

    /// A get was given up: what it took goes back.
    pub(crate) fn on_given_up(&self, shard: u32, queue: u64, get: ConsumerKey) {
        let Some(replica) = self.get(shard) else { return };
        let lost = replica.group.machine().given_up(get, queue);
        self.take_back(shard, lost.into_iter().collect());
    }

    /// What nodes have lost goes back, in a shard that this one leads.
    pub(super) fn take_back(&self, shard: u32, lost: Vec<Lost>) {
        for Lost { node, term, held } in lost {
            for (queue, held) in &held {
                for held in held.chunks(SETTLED_TOGETHER) {
                    self.shards.put(shard, None, |commands| commands.take_back(*queue, node, held, term));
                }
            }
        }
    }

    /// What was sent to a node may not have come: it is to tell anew what its consumers hold.
    pub(crate) fn doubt(&self, node: NodeId) {
        self.peers.leaders.request_resync(node, |epoch| {
            for (_, replica) in self.all() {
                replica.group.machine().doubt(node, epoch);
            }
        });
        if node != self.local.id() {
            return self.tell_leads(node);
        }
        self.peers.leaders.other(node, |other| other.told = other.released);
        self.led().into_iter().for_each(|(shard, term)| self.shards.on_leader(shard, term, node));
    }

    /// Whether a node may begin to consume, or get: what is sent can come there, and is not taken back with what its earlier run
    /// held. Else it asks again. To wait here could hold up every thread.
    pub(crate) fn may_hand_to(&self, node: NodeId) -> bool {
        self.peers.reaches(node) && self.peers.leaders.other(node, |other| other.starts == 0)
    }

    /// Releases what nodes hold that are out of reach for too long, or are none of this cluster any more, until this one
    /// stops. Looked at again and again: such a node may still reach this one, and ask for more.
    ///
    /// Leaders without a majority pause here as well: unlike the rest of the upkeep, this waits for no disk and no other node.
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

    /// Attaches a consumer of a node, where this one leads its shard; `None` where it does not, or may hand nothing to the
    /// other node: it is asked again then. Also where those in its way are out of reach: until they are back, or released.
    pub(crate) fn attach(&self, node: NodeId, shard: u32, attachment: &Attachment) -> Option<bool> {
        let replica = self.get(shard).filter(|_| self.may_hand_to(node))?;
        let queue = QueueId::new(attachment.queue)?;
        if replica.group.machine().machine().queue(queue).is_some() {
            // One in its way may be the same client, whose broker has crashed: libraries that recover do not ask twice.
            return replica
                .group
                .machine()
                .attach_or_wait(node, attachment, |other| !self.peers.is_within_reach(other));
        }
        replica.serves()?;
        let was_deleted = self
            .catalogue
            .read(|catalogue| catalogue.queue_by_id(queue).is_none() && queue.get() <= catalogue.records.next_queue);
        // Else it is being made.
        if !matches!(was_deleted, Ok(true)) {
            return None;
        }
        self.peers.notify(node, Notice::Gone { consumer: attachment.consumer });
        Some(true)
    }

    /// A node's consumers are gone: what they held goes back.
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
        self.tell_leads(node);
    }

    /// A node's start was noted: what it held, it holds no more.
    pub(crate) fn release_earlier_run(&self, node: NodeId) {
        self.release(node);
        self.peers.leaders.other(node, |other| other.starts = other.starts.saturating_sub(1));
    }
}
