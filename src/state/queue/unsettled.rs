//! Unsettled messages, indexed by message and by the consumer or get that holds them.

use std::collections::{BTreeSet, HashMap};

use ferrymq_core::is_mostly_empty;
use serde::{Deserialize, Serialize};

/// A consumer or a get: its node, and its number there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConsumerKey {
    /// The node that its client is connected to.
    pub node: u64,
    /// Its number on that node. A get has a number too, and holds the message that it fetched.
    pub consumer: u64,
}

/// One delivery of a message. If a leader delivers a message to the same node twice, it was requeued in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Unsettled {
    /// The message's number.
    pub message: u64,
    /// How often the message had been requeued before this delivery.
    pub returns: u32,
}

/// The consumer or get that holds a message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Holder {
    pub(crate) key: ConsumerKey,
    pub(crate) returns: u32,
}

/// The messages that one consumer or get holds, except those that the leader is about to requeue.
#[derive(Debug, Default)]
struct Own {
    messages: BTreeSet<u64>,
    /// Messages that may not have reached the holder's node.
    doubted: BTreeSet<u64>,
}

impl Own {
    fn len(&self) -> usize {
        self.messages.len() + self.doubted.len()
    }

    fn iter(&self) -> impl Iterator<Item = u64> {
        self.doubted.iter().chain(&self.messages).copied()
    }
}

/// The unsettled messages of one queue, and their holders.
#[derive(Debug, Default)]
pub(crate) struct UnsettledMessages {
    holders: HashMap<u64, Holder>,
    /// Contains only holders with at least one message.
    own: HashMap<ConsumerKey, Own>,
}

impl UnsettledMessages {
    /// Records that `key` holds a message that had no holder.
    pub(crate) fn put(&mut self, Unsettled { message, returns }: Unsettled, key: ConsumerKey) {
        self.holders.insert(message, Holder { key, returns });
        self.own.entry(key).or_default().messages.insert(message);
    }

    /// Removes a message, and returns its holder.
    pub(crate) fn remove(&mut self, message: u64) -> Option<Holder> {
        let holder = self.holders.remove(&message)?;
        self.take_off(holder.key, message);
        Some(holder)
    }

    /// Records that the holder has lost this delivery. The message stays unsettled, but no longer counts for that
    /// holder. Returns false if it was lost already, or if `holding` is not its current delivery.
    pub(crate) fn lose(&mut self, holding: Unsettled) -> bool {
        let holder = self.holders.get(&holding.message).filter(|holder| holder.returns == holding.returns);
        holder.map(|holder| holder.key).is_some_and(|key| self.take_off(key, holding.message))
    }

    fn take_off(&mut self, key: ConsumerKey, message: u64) -> bool {
        let Some(own) = self.own.get_mut(&key) else { return false };
        let was_there = own.messages.remove(&message) || own.doubted.remove(&message);
        if own.len() == 0 {
            self.own.remove(&key);
        }
        was_there
    }

    /// Whether shrinking would free memory.
    pub(crate) fn has_spare_room(&self) -> bool {
        is_mostly_empty(self.holders.len(), self.holders.capacity())
            || is_mostly_empty(self.own.len(), self.own.capacity())
    }

    /// Shrinks the tables that are mostly empty.
    pub(crate) fn shrink(&mut self) {
        if is_mostly_empty(self.holders.len(), self.holders.capacity()) {
            self.holders.shrink_to_fit();
        }
        if is_mostly_empty(self.own.len(), self.own.capacity()) {
            self.own.shrink_to_fit();
        }
    }

    /// Marks all deliveries to consumers on `node` as in doubt: they may not have arrived. There may be millions, so
    /// this does not inspect them individually.
    pub(crate) fn doubt(&mut self, node: u64) {
        for (_, own) in self.own.iter_mut().filter(|(key, _)| key.node == node) {
            own.doubted.append(&mut own.messages);
        }
    }

    /// Confirms that `key` holds this delivery, which is then no longer in doubt.
    pub(crate) fn confirm(&mut self, holding: Unsettled, key: ConsumerKey) {
        if self.holding(holding.message) == Some(holding)
            && let Some(own) = self.own.get_mut(&key)
            && own.doubted.remove(&holding.message)
        {
            own.messages.insert(holding.message);
        }
    }

    /// Returns the deliveries to consumers on `node` that are still in doubt.
    pub(crate) fn doubted(&self, node: u64) -> impl Iterator<Item = (Unsettled, ConsumerKey)> {
        let of_node = self.own.iter().filter(move |(key, _)| key.node == node);
        of_node.flat_map(|(key, own)| own.doubted.iter().filter_map(|message| Some((self.holding(*message)?, *key))))
    }

    pub(crate) fn has(&self, message: u64) -> bool {
        self.holders.contains_key(&message)
    }

    pub(crate) fn holder(&self, message: u64) -> Option<&Holder> {
        self.holders.get(&message)
    }

    /// Returns the number of unsettled messages.
    pub(crate) fn len(&self) -> usize {
        self.holders.len()
    }

    /// Returns how many messages `key` holds.
    pub(crate) fn count(&self, key: ConsumerKey) -> u32 {
        self.own.get(&key).map_or(0, |own| u32::try_from(own.len()).unwrap_or(u32::MAX))
    }

    /// Returns the first message that `key` holds.
    pub(crate) fn first(&self, key: ConsumerKey) -> Option<Unsettled> {
        self.holding(self.own.get(&key)?.iter().next()?)
    }

    /// Returns the deliveries that consumers on `node` hold.
    pub(crate) fn on(&self, node: u64) -> impl Iterator<Item = (Unsettled, ConsumerKey)> {
        let of_node = self.own.iter().filter(move |(key, _)| key.node == node);
        of_node.flat_map(|(key, own)| own.iter().filter_map(|message| Some((self.holding(message)?, *key))))
    }

    /// Returns all unsettled messages, in no particular order.
    pub(crate) fn messages(&self) -> impl Iterator<Item = u64> {
        self.holders.keys().copied()
    }

    fn holding(&self, message: u64) -> Option<Unsettled> {
        self.holders.get(&message).map(|holder| Unsettled { message, returns: holder.returns })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_room_is_kept_for_what_was_held_once() {
        let mut holdings = UnsettledMessages::default();
        for message in 1..=10_000 {
            // Each get has a number of its own.
            holdings.put(Unsettled { message, returns: 0 }, ConsumerKey { node: 1, consumer: message });
        }
        for message in 2..=10_000 {
            assert!(holdings.remove(message).is_some());
        }
        assert!(holdings.holders.capacity() > 1000, "the next batch finds its room");
        holdings.shrink();
        assert!(holdings.holders.capacity() < 100 && holdings.own.capacity() < 100);
        assert_eq!(holdings.first(ConsumerKey { node: 1, consumer: 1 }), Some(Unsettled { message: 1, returns: 0 }));
    }
}
