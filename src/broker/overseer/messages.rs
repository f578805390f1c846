//! Browses, gets, publishes and moves messages for the management API and the console.
//!
//! | file in `messages/` | what is in it |
//! |---|---|
//! | `source.rs` | a queue that a user may read, and the replica that is asked for its messages |
//! | `disposal.rs` | retries, moves, copies and deletes selected messages |
//! | `copies.rs` | stores copies in one queue, without routing |

mod copies;
mod disposal;
mod source;

use std::{sync::Arc, time::Duration};

use ferrymq_core::{
    Confirmation, Event, Gotten, Identity, Message, Published, QueueName, Session as _, Settlement, Tag,
};
use ferrymq_overseer::{
    Answer, Browse, Browsed, Disposal, Draft, Error, Fetched, MAX_ROWS, Messages, Outcome, Result, Selection,
    StoredMessage, Translator,
};
use serde_json::Value;
use tokio::{
    sync::{Mutex, oneshot},
    time::{Instant, timeout},
};

use self::{disposal::Disposing, source::Source};
use super::session;
use crate::{
    Node,
    gateway::ShardClient,
    shard::FoundMessage,
    timeouts::{ATTEMPT, PATIENCE, TO_FLUSH},
};

/// A fetch gets no further message once it has this many bytes, or has taken this long.
const FETCH_BYTES: usize = 4 << 20;
const FETCH_TIME: Duration = Duration::from_secs(5);
/// An answer gets no further message once its decoded properties take about this much memory.
const PROPERTY_BYTES: usize = 16 << 20;
/// The most bytes that the texts of a search may have together.
const SEARCH_BYTES: usize = 4096;

/// Implements [`Messages`].
pub(super) struct MessagesPort {
    node: Node,
    translator: Arc<dyn Translator>,
    /// Disposals take turns, so that a form that is sent twice moves its messages once.
    disposing: Arc<Mutex<()>>,
}

impl MessagesPort {
    pub(super) fn new(node: Node, translator: Arc<dyn Translator>) -> Self {
        Self { node, translator, disposing: Arc::default() }
    }

    fn describe(&self, number: u64, redelivered: bool, message: Message) -> StoredMessage {
        StoredMessage {
            number,
            stored_at: None,
            redelivered,
            exchange: message.exchange.as_str().to_owned(),
            routing_key: message.routing_key.as_str().to_owned(),
            properties: self.translator.properties(&message),
            body_bytes: message.body.len() as u64,
            body: message.body,
        }
    }
}

impl Messages for MessagesPort {
    fn browse<'a>(
        &'a self,
        who: &'a Identity,
        vhost: &'a str,
        queue: &'a str,
        wanted: &'a Browse,
    ) -> Answer<'a, Browsed> {
        Box::pin(async move {
            let search = &wanted.search;
            if search.routing_key.len() + search.header.len() + search.text.len() > SEARCH_BYTES {
                return Err(Error::Invalid(format!("the search has more than {SEARCH_BYTES} bytes; shorten it")));
            }
            let source = Source::open(&self.node.parts().sessions, who, vhost, queue).await?;
            let from = wanted.from.map(|position| source.number_at(position));
            let found = source.browse(Browse { from, ..wanted.clone() }).await?;
            let mut messages = Vec::with_capacity(found.messages.len());
            let (mut next, mut property_bytes) = (found.next, 0);
            for FoundMessage { number, stored_at, redelivered, body_bytes, encoded } in found.messages {
                if property_bytes >= PROPERTY_BYTES {
                    next = Some(number);
                    break;
                }
                let message = self.describe(source.position_of(number), redelivered, decode(encoded)?);
                property_bytes += message.properties.values().map(decoded_bytes).sum::<usize>();
                messages.push(StoredMessage { stored_at, body_bytes, ..message });
            }
            let (next, incarnation) = (next.map(|number| source.position_of(number)), source.incarnation());
            Ok(Browsed { messages, scanned: found.scanned, total: found.total, next, incarnation })
        })
    }

    fn fetch<'a>(
        &'a self,
        who: &'a Identity,
        vhost: &'a str,
        queue: &'a str,
        count: usize,
        reject: bool,
    ) -> Answer<'a, Vec<Fetched>> {
        Box::pin(async move {
            let (name, begun) = (QueueName::new(queue.to_owned())?, Instant::now());
            let (session, _events) = session::open(&self.node, who, vhost).await?;
            let (mut fetched, mut ids, mut bytes, mut property_bytes) = (Vec::new(), Vec::new(), 0, 0);
            for _ in 0..count.min(MAX_ROWS) {
                let Gotten { delivery, remaining } = match session.get(&name).await {
                    Ok(Some(gotten)) => gotten,
                    Err(refusal) if fetched.is_empty() => return Err(refusal.into()),
                    Ok(None) | Err(_) => break,
                };
                bytes += delivery.message.size();
                ids.push(delivery.id);
                let message = self.describe(delivery.id.message, delivery.redelivered, delivery.message);
                property_bytes += message.properties.values().map(decoded_bytes).sum::<usize>();
                fetched.push(Fetched { message, remaining });
                if bytes >= FETCH_BYTES || property_bytes >= PROPERTY_BYTES || begun.elapsed() >= FETCH_TIME {
                    break;
                }
            }
            // They are settled last, so that a request that is dropped earlier requeues them all.
            session.settle(&ids, if reject { Settlement::Discard } else { Settlement::Accept });
            // A slow fetch answers at once: if its request timed out during this wait, nobody would get the messages.
            if let Some(id) = ids.first().filter(|_| begun.elapsed() < FETCH_TIME + TO_FLUSH) {
                // The settlement cannot be taken back, so the caller gets the messages even if it is late.
                let _ = timeout(TO_FLUSH, self.node.parts().shards.until_taken_effect(id.shard)).await;
            }
            Ok(fetched)
        })
    }

    fn publish<'a>(&'a self, who: &'a Identity, vhost: &'a str, draft: Draft) -> Answer<'a, bool> {
        Box::pin(async move {
            let (session, mut events) = session::open(&self.node, who, vhost).await?;
            let (message, partition) = self.translator.message(&who.user, draft)?;
            refuse_if_blocked(&self.node.parts().shards)?;
            let confirmed = async {
                let tag = Tag { channel: 1, sequence: 1 };
                if let Published::Unroutable(_) = session.publish(message, partition, Some(tag)).await? {
                    return Ok(false);
                }
                while let Some(event) = events.recv().await {
                    let Event::Confirms { confirms, .. } = event else { continue };
                    if confirms.contains(&(1, Confirmation::Stored)) {
                        return Ok(true);
                    }
                    return Err(Error::Invalid("a queue refused the message: it is full, or was deleted".into()));
                }
                Err(unconfirmed())
            };
            timeout(PATIENCE, confirmed).await.map_err(|_| unconfirmed())?
        })
    }

    fn dispose<'a>(
        &'a self,
        who: &'a Identity,
        selection: &'a Selection,
        disposal: &'a Disposal,
    ) -> Answer<'a, Outcome> {
        Box::pin(async move {
            let source = Source::open(&self.node.parts().sessions, who, &selection.vhost, &selection.queue).await?;
            let disposing = Disposing::new(source, selection, disposal)?;
            let turn = timeout(ATTEMPT, self.disposing.clone().lock_owned()).await;
            let turn = turn.map_err(|_| Error::Unavailable("other messages are being moved; try again".into()))?;
            let (sender, outcome) = oneshot::channel();
            // It has a task of its own: a request that is dropped between copy and removal would double messages.
            self.node.parts().local.spawn(Box::pin(async move {
                let _ = sender.send(disposing.run().await);
                drop(turn);
            }));
            outcome.await.map_err(|_| Error::Unavailable("the broker is stopping; look at the queue again".into()))
        })
    }
}

fn decode(encoded: Vec<u8>) -> Result<Message> {
    ferrymq_queue::decode_message(encoded.into()).map_err(|error| Error::Unavailable(error.to_string()))
}

/// Estimates the memory of a value without its texts. Small nested tables take a hundred times their encoded size.
pub(super) fn decoded_bytes(value: &Value) -> usize {
    match value {
        Value::Array(list) => 96 + list.iter().map(decoded_bytes).sum::<usize>(),
        Value::Object(table) => 640 + table.values().map(decoded_bytes).sum::<usize>(),
        _ => 96,
    }
}

fn refuse_if_blocked(shards: &ShardClient) -> Result<()> {
    match &*shards.blocked.borrow() {
        Some(reason) => Err(Error::Unavailable(format!("publishers are blocked ({reason}); try again later"))),
        None => Ok(()),
    }
}

fn unconfirmed() -> Error {
    Error::Unavailable("a message was not confirmed in time, and may still arrive; check its queue's brokers".into())
}
