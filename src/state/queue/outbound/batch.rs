//! The leader reads outbound messages, and then routes or sends them, without holding the shard's lock.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use ferrymq_core::Message;
use serde::{Deserialize, Serialize};

use super::{Outbound, letter::Letter};
use crate::{
    Flow, Incarnation, OpenedEntry, Publish, QueueConfig, QueueId, Receipt, Target, dead_letter, decode_message,
};

/// A batch ends at this many messages, or with the message that reaches this many bytes.
const BATCH_MESSAGES: usize = 8192;
const BATCH_BYTES: usize = 2 << 20;
/// Sizes are estimates until the messages are read. No further entry is requested once this many bytes were read.
const READ_BYTES: usize = 2 * BATCH_BYTES;
/// Routing stops with the message that reaches this many copies, because the shard is locked while routes are recorded.
const ROUTED_COPIES: usize = 32_768;

#[derive(Debug)]
struct Item {
    letter: Letter,
    config: Option<Arc<QueueConfig>>,
    /// Whether its queue retries it if it is refused.
    is_retried: bool,
    stored: Option<Bytes>,
}

impl Item {
    /// Returns the message in its outgoing form, or `None` if it could not be read.
    fn message(&self) -> Option<Message> {
        let mut message = decode_message(self.stored.clone()?).ok()?;
        if let Some(reason) = self.letter.reason.death() {
            return dead_letter(message, self.config.as_deref()?, reason, self.letter.time);
        }
        let annotations = message.annotations.get_or_insert_default();
        (annotations.delay, annotations.was_delayed) = (None, true);
        Some(message)
    }
}

/// Marks a [`Batch`] of messages that are due to be routed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Due {
    pub(crate) origin: QueueId,
    pub(crate) version: u64,
    pub(crate) is_delayed: bool,
}

/// The first outbound messages that are [`Due`] in a queue, or that wait in a [`Flow`]. Never empty.
#[derive(Debug)]
pub struct Batch<K> {
    kind: K,
    items: Vec<Item>,
    /// The positions of the items, by the entries that were not supplied yet.
    unread: BTreeMap<u64, Vec<usize>>,
    /// The number of leading items whose entries were supplied.
    read: usize,
    read_bytes: usize,
}

impl<K> Batch<K> {
    pub(crate) fn new(
        kind: K,
        letters: impl Iterator<Item = Letter>,
        outbound: &Outbound,
        retries: impl Fn(&Letter) -> bool,
    ) -> Option<Self> {
        let mut batch = Self { kind, items: Vec::new(), unread: BTreeMap::new(), read: 0, read_bytes: 0 };
        let mut bytes = 0;
        for letter in letters.take(BATCH_MESSAGES) {
            let config = outbound.origins.get(&letter.origin).and_then(|origin| origin.config_of(&letter));
            let is_retried = retries(&letter);
            batch.unread.entry(letter.place.entry).or_default().push(batch.items.len());
            batch.items.push(Item { letter, config, is_retried, stored: None });
            bytes += letter.bytes as usize;
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        // The letters of a lost page would be skipped, and their target would never accept them.
        let is_broken = outbound.pages.as_ref().is_some_and(|pages| pages.is_broken());
        (!batch.items.is_empty() && !is_broken).then_some(batch)
    }

    /// Returns how many messages it has.
    #[must_use]
    pub fn messages(&self) -> usize {
        self.items.len()
    }

    /// Returns whether the batch has reached a limit, so that more messages may wait behind it.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let bytes: usize = self.items.iter().map(|item| item.letter.bytes as usize).sum();
        self.items.len() >= BATCH_MESSAGES || bytes >= BATCH_BYTES
    }

    /// Ends the batch with the message that reaches about `most_bytes`.
    pub fn truncate(&mut self, most_bytes: u64) {
        let mut bytes = 0;
        let last = self.items.iter().position(|item| {
            bytes += u64::from(item.letter.bytes);
            bytes >= most_bytes
        });
        self.items.truncate(last.map_or(usize::MAX, |last| last + 1));
    }

    /// Returns the log entries to supply next, in order, or nothing once the batch has enough. A caller that stops
    /// earlier gets a shorter batch.
    pub fn wanted(&self) -> impl Iterator<Item = u64> {
        let rest = self.items.get(self.read..).filter(|_| self.read == 0 || self.read_bytes < READ_BYTES);
        let mut named = BTreeSet::new();
        let entries = rest.into_iter().flatten().map(|item| item.letter.place.entry);
        entries.filter(move |entry| self.unread.contains_key(entry) && named.insert(*entry))
    }

    /// Copies the batch's messages out of an entry, which need not stay in memory. Supply an empty entry for one that
    /// cannot be found.
    pub fn supply(&mut self, entry: u64, opened: &OpenedEntry) {
        for position in self.unread.remove(&entry).unwrap_or_default() {
            if let Some(Item { letter, stored, .. }) = self.items.get_mut(position)
                && let Some(message) = opened.message(letter.origin, letter.place.ordinal)
            {
                self.read_bytes += message.len();
                *stored = Some(Bytes::copy_from_slice(message));
            }
        }
        while self.items.get(self.read).is_some_and(|item| !self.unread.contains_key(&item.letter.place.entry)) {
            self.read += 1;
        }
    }
}

impl Batch<Due> {
    /// Begins to route the messages that were read; `source` is this shard as it is now.
    #[must_use]
    pub fn into_router(mut self, source: Incarnation) -> Router {
        self.items.truncate(self.read);
        Router { items: self.items, routes: Routes { due: self.kind, source, letters: Vec::new() }, copies: 0 }
    }
}

/// Gathers the targets of a batch's messages, one after the other. Messages without an assignment stay due.
#[derive(Debug)]
pub struct Router {
    items: Vec<Item>,
    routes: Routes,
    copies: usize,
}

impl Router {
    /// Returns the next message that needs targets, in its outgoing form, and for a dead letter the queue that it died
    /// in. An unreadable message is skipped, and is due again later.
    pub fn next_message(&mut self) -> Option<(Message, Option<&QueueConfig>)> {
        while self.copies < ROUTED_COPIES {
            let item = self.items.get(self.routes.letters.len())?;
            let targets = match (item.message(), item.letter.only) {
                (Some(message), None) => {
                    return Some((message, item.config.as_deref().filter(|_| !self.routes.due.is_delayed)));
                }
                (Some(_), Some(only)) => Some(vec![only]),
                (None, _) => None,
            };
            self.routes.letters.push((item.letter.key, targets));
        }
        None
    }

    /// Assigns targets to that message. The caller leaves out those of a dead letter that are [a cycle](crate::is_cycle).
    pub fn assign(&mut self, mut targets: Vec<Target>) {
        let Some(item) = self.items.get(self.routes.letters.len()) else { return };
        targets.sort_unstable();
        targets.dedup();
        self.copies += targets.len();
        self.routes.letters.push((item.letter.key, Some(targets)));
    }

    /// Returns the routes, if there are any.
    #[must_use]
    pub fn finish(self) -> Option<Routes> {
        Some(self.routes).filter(|routes| !routes.letters.is_empty())
    }
}

impl Batch<Flow> {
    /// Returns the messages that were read, for the target's shard. Returns `None` if the first is unreadable, as
    /// nothing may overtake it.
    #[must_use]
    pub fn ship(self, is_for_log: bool) -> Option<Shipment> {
        let (mut sequences, mut retries, mut publishes, mut bytes) = (Vec::new(), Vec::new(), Vec::new(), 0);
        for item in &self.items {
            let Some(mut message) = item.message() else { break };
            // A time to live would give the log rules, and only its retention may remove messages.
            if is_for_log && let Some(annotations) = &mut message.annotations {
                annotations.ttl = None;
            }
            let publish = Publish::new([self.kind.target], &message);
            bytes += publish.size();
            if bytes > BATCH_BYTES && !publishes.is_empty() {
                break;
            }
            sequences.push(item.letter.key);
            if item.is_retried {
                retries.push(item.letter.key);
            }
            publishes.push(publish);
        }
        (!publishes.is_empty()).then_some(Shipment { flow: self.kind, sequences, retries, publishes })
    }

    /// Returns the receipt for a target queue that is deleted. Nothing needs to be read for it.
    #[must_use]
    pub fn gone(self) -> Receipt {
        let upto = self.items.last().map_or(0, |item| item.letter.key);
        Receipt { flow: self.kind, upto, refused: BTreeSet::new(), is_gone: true }
    }
}

/// Where the messages of a batch go, for [`CommandWriter::route`](crate::CommandWriter::route).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routes {
    pub(crate) due: Due,
    pub(crate) source: Incarnation,
    /// Keys in the schedule, and targets; none for a message that could not be read.
    pub(crate) letters: Vec<(u64, Option<Vec<Target>>)>,
}

impl Routes {
    /// Returns how many of the messages could not be read.
    #[must_use]
    pub fn unreadable(&self) -> usize {
        self.letters.iter().filter(|(_, targets)| targets.is_none()).count()
    }

    /// Returns whether any of the messages goes to a queue.
    #[must_use]
    pub fn has_targets(&self) -> bool {
        self.letters.iter().any(|(_, targets)| targets.as_ref().is_some_and(|targets| !targets.is_empty()))
    }

    pub(crate) fn copies(&self) -> usize {
        self.letters.iter().map(|(_, targets)| targets.as_ref().map_or(0, Vec::len).max(1)).sum()
    }
}

/// The first messages of a flow, for [`CommandWriter::forward`](crate::CommandWriter::forward).
#[derive(Debug, Clone)]
pub struct Shipment {
    pub(crate) flow: Flow,
    pub(crate) sequences: Vec<u64>,
    /// The sequences that the source retries if they are refused.
    pub(crate) retries: Vec<u64>,
    pub(crate) publishes: Vec<Publish>,
}
