//! A session's side of direct reply-to. The addresses are kept in `clients/replies.rs`.

use ferrymq_core::{Confirmation, Event, EventSender, Kind, Message, QueueName, QueueState, Refusal, RoutingKey, Tag};
use tokio::time::timeout;

use super::Session;
use crate::{
    clients::{Inbox, REPLY_PREFIX},
    counters::Count,
    timeouts::ATTEMPT,
};

/// Returns whether a message is a direct reply. Such a message counts as routed, whether or not its receiver is there.
pub(super) fn is_reply(message: &Message) -> bool {
    message.exchange.is_default() && message.routing_key.as_str().starts_with(REPLY_PREFIX)
}

impl Session {
    pub(super) async fn open_inbox(&self, channel: u16) -> Result<RoutingKey, Refusal> {
        // A broker of an earlier version would drop the replies of its clients.
        self.node.catalogue.require_queue_rules().await?;
        let inbox =
            Inbox { host: self.host.clone(), events: EventSender::clone(&self.events), memory: self.memory.clone() };
        self.node.replies.open(self.node.local.id(), (self.number, channel), inbox)
    }

    /// Sends the replies of a committed transaction. Those for which a slow link has no room in time are dropped.
    pub(super) async fn send_replies_among(&self, publishes: &[(Message, Option<u32>)]) {
        let send = async {
            for (message, _) in publishes {
                if is_reply(message) {
                    self.node.send_reply(&self.host, message).await;
                }
            }
        };
        let _ = timeout(ATTEMPT, send).await;
    }

    /// Confirms a reply that goes to no queue.
    pub(super) fn confirm_reply(&self, tag: Option<Tag>) {
        let Some(Tag { channel, sequence }) = tag else { return };
        self.node.shards.counters().add(Count::Confirmed, 1);
        // The client may be gone.
        let _ = self.events.send(Event::Confirms { channel, confirms: vec![(sequence, Confirmation::Stored)] });
    }

    /// Answers the declaration by which a server asks whether its client still waits.
    pub(super) async fn check_reply_address(&self, name: &QueueName) -> Result<QueueState, Refusal> {
        if self.node.has_reply_address(&self.host, name.as_str()).await {
            return Ok(QueueState { name: name.clone(), messages: 0, consumers: 1 });
        }
        Err(Refusal::NotFound { kind: Kind::Queue, name: name.to_string(), virtual_host: self.host.to_string() })
    }
}
