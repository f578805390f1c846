//! Direct reply-to: a reply goes straight to the channel that waits for it, without a queue and at most once.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::{Bytes, BytesMut};
use ferrymq_catalogue::LEVEL_OF_QUEUE_RULES;
use ferrymq_core::{Event, EventSender, Lately, Memory, Message, Refusal, RoutingKey, VirtualHostName, Work};
use ferrymq_queue::{decode_message, encode_message};
use ferrymq_replication::NodeId;
use tokio::time::timeout;

use super::Sessions;
use crate::{
    link::{Call, Notification, Reply},
    timeouts::ATTEMPT,
};

/// An address is this prefix and `node.session.channel.secret`. The secret has 128 random bits.
pub(crate) const REPLY_PREFIX: &str = "amq.rabbitmq.reply-to.";
/// The memory that a waiting reply takes beyond its own bytes.
const OVERHEAD: usize = 512;

/// A session's number, and one of its channels.
type Channel = (u64, u16);

/// The channels of this node that take replies.
#[derive(Default)]
pub(crate) struct Replies {
    inboxes: Mutex<BTreeMap<Channel, (RoutingKey, Inbox)>>,
    lately: Lately,
}

/// Where the replies for one channel go.
#[derive(Clone)]
pub(crate) struct Inbox {
    pub(crate) host: VirtualHostName,
    pub(crate) events: EventSender,
    /// The budget of the receiver's network address.
    pub(crate) memory: Memory,
}

fn parse(address: &str) -> Option<(NodeId, Channel)> {
    let mut parts = address.strip_prefix(REPLY_PREFIX)?.split('.');
    Some((parts.next()?.parse().ok()?, (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?)))
}

impl Replies {
    /// Returns a new address for a channel. It replaces an earlier one.
    pub(crate) fn open(&self, node: NodeId, (session, channel): Channel, inbox: Inbox) -> Result<RoutingKey, Refusal> {
        let secret = rand::random::<u128>();
        let address = RoutingKey::new(format!("{REPLY_PREFIX}{node}.{session}.{channel}.{secret:032x}"))?;
        self.inboxes().insert((session, channel), (address.clone(), inbox));
        Ok(address)
    }

    pub(crate) fn close(&self, channel: Channel) {
        self.inboxes().remove(&channel);
    }

    pub(super) fn close_session(&self, session: u64) {
        let mut inboxes = self.inboxes();
        while let Some((&channel, _)) = inboxes.range((session, 0)..=(session, u16::MAX)).next() {
            inboxes.remove(&channel);
        }
    }

    pub(crate) fn is_open(&self, host: &str, address: &str) -> bool {
        self.find(host, address).is_some()
    }

    /// Passes an encoded reply to its channel. It is dropped if the channel is gone, or there is no memory for it.
    pub(crate) fn deliver(&self, host: &str, encoded: &[u8]) {
        // A slice would keep the whole buffer of a link for as long as the reply waits.
        let Ok(message) = decode_message(Bytes::copy_from_slice(encoded)) else {
            return self.log_drop("it cannot be read");
        };
        let Some((channel, inbox)) = self.find(host, message.routing_key.as_str()) else { return };
        let mut memory = inbox.memory.share(Work::Reading);
        if !memory.try_take((encoded.len() + OVERHEAD) as u64) {
            return self.log_drop("its client reads too slowly, or memory is short");
        }
        // The session may be ending.
        let _ = inbox.events.send(Event::Reply { channel, message: Box::new(message), memory: Some(memory.into()) });
    }

    fn find(&self, host: &str, address: &str) -> Option<(u16, Inbox)> {
        let (_, (session, channel)) = parse(address)?;
        let inboxes = self.inboxes();
        let (own, inbox) = inboxes.get(&(session, channel))?;
        (own.as_str() == address && inbox.host.as_str() == host).then(|| (channel, inbox.clone()))
    }

    fn log_drop(&self, reason: &'static str) {
        if self.lately.is_news(reason) {
            tracing::warn!(reason, "a direct reply was dropped");
        }
    }

    fn inboxes(&self) -> MutexGuard<'_, BTreeMap<Channel, (RoutingKey, Inbox)>> {
        self.inboxes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sessions {
    /// Sends a reply to the node that its routing key names. It waits for a limited time while the link is busy with others.
    pub(crate) async fn send_reply(&self, host: &VirtualHostName, message: &Message) {
        let Some((node, _)) = parse(message.routing_key.as_str()) else { return };
        let reply = || {
            let mut encoded = BytesMut::new();
            encode_message(message, &mut encoded);
            Notification::Reply { virtual_host: host.as_text().clone(), message: encoded.freeze() }
        };
        if node == self.local.id() {
            return self.peers.send(node, reply());
        }
        // The link's level decides: a request can overtake the entry that raised the cluster.
        let Some(peer) = self.peers.links.peer(node).filter(|peer| peer.level() >= Some(LEVEL_OF_QUEUE_RULES)) else {
            return;
        };
        if timeout(ATTEMPT, peer.notify_in_turn(message.size() + OVERHEAD, || reply().encode())).await.is_err() {
            self.replies.log_drop("the link to its broker is too slow");
        }
    }

    /// Returns whether a reply to this address would reach a channel.
    pub(crate) async fn has_reply_address(&self, host: &VirtualHostName, address: &str) -> bool {
        let Some((node, _)) = parse(address) else { return false };
        let call = Call::HasReplyAddress { virtual_host: host.to_string(), address: address.to_owned() };
        matches!(self.peers.call(node, call, ATTEMPT).await, Some(Reply::Session { open: true }))
    }
}
