//! Caches the keys of log messages, so that each is extracted once for all of this node's consumers that have a filter.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use crc_fast::crc32_iscsi;
use ferrymq_core::{ByteString, LogFilter, LogKey, Properties};
use ferrymq_queue::QueueId;

/// Properties with fewer bytes bypass the cache: scanning them costs little more than a lookup.
const LARGE: usize = 512;
/// The cache size in bytes. When it is exceeded, the whole cache is cleared, and keys still in use are extracted again.
const MOST_BYTES: usize = 1 << 20;
/// The approximate overhead of a cached key beyond its text, in bytes.
const EACH: usize = 128;

/// The keys that were last found in large properties. Thousands of consumers may read a message that has thousands of headers.
#[derive(Debug, Default)]
pub(crate) struct LogKeys(Mutex<Found>);

#[derive(Debug, Default)]
struct Found {
    /// Keyed by log, message number and checksum of the properties, because a shard whose volume was restored reuses
    /// message numbers.
    keys: HashMap<(QueueId, u64, u32), LogKey>,
    bytes: usize,
}

impl LogKeys {
    fn found(&self) -> MutexGuard<'_, Found> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the key of message `number` in log `queue`, given its `properties`.
    pub(super) fn of(&self, queue: QueueId, number: u64, properties: &Properties, filter: &LogFilter) -> LogKey {
        if properties.bytes.len() < LARGE {
            return filter.key_of(properties);
        }
        let message = (queue, number, crc32_iscsi(&properties.bytes));
        let known = self.found().keys.get(&message).cloned();
        if let Some(key) = known {
            return key;
        }
        let (key, bytes) = match filter.key_of(properties) {
            // Copy the key: a slice would keep the whole message in memory.
            LogKey::Text(text) => (LogKey::Text(ByteString::from(&*text)), EACH + text.len()),
            key => (key, EACH),
        };
        let mut found = self.found();
        if found.bytes + bytes > MOST_BYTES {
            *found = Found::default();
        }
        found.bytes += bytes;
        found.keys.insert(message, key.clone());
        key
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use bytes::Bytes;
    use ferrymq_core::PropertyFormat;

    use super::*;

    thread_local! {
        static LOOKS: Cell<u32> = const { Cell::new(0) };
    }

    fn first_letter(properties: &Properties) -> LogKey {
        LOOKS.set(LOOKS.get() + 1);
        LogKey::Text(ByteString::try_from(properties.bytes.slice(..1)).unwrap())
    }

    fn large(letter: u8) -> Properties {
        Properties { format: PropertyFormat::Amqp091, bytes: Bytes::from(vec![letter; LARGE]) }
    }

    /// The key as one more consumer finds it.
    fn key(keys: &LogKeys, number: u64, properties: &Properties) -> LogKey {
        keys.of(QueueId::MIN, number, properties, &LogFilter::new(first_letter, |_, _| false))
    }

    #[test]
    fn large_properties_are_looked_through_once_for_all_consumers() {
        let (keys, before) = (LogKeys::default(), LOOKS.get());
        for _ in 0..1000 {
            assert_eq!(key(&keys, 1, &large(b'a')), LogKey::Text("a".into()));
        }
        assert_eq!(LOOKS.get() - before, 1);
        assert_eq!(key(&keys, 1, &large(b'b')), LogKey::Text("b".into()), "its number was given again");
    }

    #[test]
    fn keys_that_are_remembered_are_bounded_and_keep_no_message() {
        let (keys, properties) = (LogKeys::default(), large(b'a'));
        for number in 0..2 * MOST_BYTES / EACH {
            key(&keys, number as u64, &properties);
        }
        assert!(keys.found().keys.len() <= MOST_BYTES / EACH);
        assert!(properties.bytes.is_unique());
    }
}
