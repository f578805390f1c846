//! Who holds which message: found by the message, and by who holds it.

use std::collections::{BTreeSet, HashMap};

use ferrymq_core::is_mostly_empty;
use serde::{Deserialize, Serialize};

/// A consumer or a get: its node, and its number there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConsumerKey {
    /// The node that its client is connected to.
    pub node: u64,
    /// Its number there. A get has one too, and holds what it took.
    pub consumer: u64,
}

/// A message as it was handed out. Where one leader hands it to one node twice, it came back in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Unsettled {
    /// Its number.
    pub message: u64,
    /// How often it had come back before.
    pub returns: u32,
}

/// Who holds a message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Holder {
    pub(crate) key: ConsumerKey,
    pub(crate) returns: u32,
}

/// What one consumer or get holds, but for what the leader is about to return.
#[derive(Debug, Default)]
struct Own {
    messages: BTreeSet<u64>,
    /// Those of which it is doubted that they came to its node.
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

/// Who holds which message of one queue.
#[derive(Debug, Default)]
pub(crate) struct UnsettledMessages {
    holders: HashMap<u64, Holder>,
    /// Nobody without a message is here.
    own: HashMap<ConsumerKey, Own>,
}

impl UnsettledMessages {
    /// Somebody holds a message that nobody held.
    pub(crate) fn put(&mut self, Unsettled { message, returns }: Unsettled, key: ConsumerKey) {
        self.holders.insert(message, Holder { key, returns });
        self.own.entry(key).or_default().messages.insert(message);
    }

    /// Nobody holds a message any more; gives who did.
    pub(crate) fn remove(&mut self, message: u64) -> Option<Holder> {
        let holder = self.holders.remove(&message)?;
        self.take_off(holder.key, message);
        Some(holder)
    }

    /// Who holds a message, as it was handed out, has lost it: it stays held, and is not among what that one holds. Returns false
    /// where that was so already, or where it is held otherwise.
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

    /// Whether there is room to let go of.
    pub(crate) fn has_spare_room(&self) -> bool {
        is_mostly_empty(self.holders.len(), self.holders.capacity())
            || is_mostly_empty(self.own.len(), self.own.capacity())
    }

    /// Lets go of the room of tables that are mostly empty.
    pub(crate) fn shrink(&mut self) {
        if is_mostly_empty(self.holders.len(), self.holders.capacity()) {
            self.holders.shrink_to_fit();
        }
        if is_mostly_empty(self.own.len(), self.own.capacity()) {
            self.own.shrink_to_fit();
        }
    }

    /// It is doubted that what consumers of a node hold came there. They may hold millions of messages: none is looked at.
    pub(crate) fn doubt(&mut self, node: u64) {
        for (_, own) in self.own.iter_mut().filter(|(key, _)| key.node == node) {
            own.doubted.append(&mut own.messages);
        }
    }

    /// One does hold a message, as it was handed out to it.
    pub(crate) fn confirm(&mut self, holding: Unsettled, key: ConsumerKey) {
        if self.holding(holding.message) == Some(holding)
            && let Some(own) = self.own.get_mut(&key)
            && own.doubted.remove(&holding.message)
        {
            own.messages.insert(holding.message);
        }
    }

    /// What is doubted still of what consumers of a node hold.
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

    /// How many messages there are that somebody holds.
    pub(crate) fn len(&self) -> usize {
        self.holders.len()
    }

    /// How many messages one holds.
    pub(crate) fn count(&self, key: ConsumerKey) -> u32 {
        self.own.get(&key).map_or(0, |own| u32::try_from(own.len()).unwrap_or(u32::MAX))
    }

    /// The first message that one holds.
    pub(crate) fn first(&self, key: ConsumerKey) -> Option<Unsettled> {
        self.holding(self.own.get(&key)?.iter().next()?)
    }

    /// What consumers of a node hold.
    pub(crate) fn on(&self, node: u64) -> impl Iterator<Item = (Unsettled, ConsumerKey)> {
        let of_node = self.own.iter().filter(move |(key, _)| key.node == node);
        of_node.flat_map(|(key, own)| own.iter().filter_map(|message| Some((self.holding(message)?, *key))))
    }

    /// All messages that somebody holds, in no order.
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
