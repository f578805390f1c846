//! Where the partitions of topics are, and which of them a message goes to. None of this is saved.

use std::{
    collections::{BTreeSet, HashMap},
    num::NonZeroU32,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use ferrymq_queue::{QueueId, partition_of};

use super::{logs::partition_named, routes::Target};

/// A partition's queue and shard; `None` if it was deleted.
pub(crate) type Partition = Option<Target>;

/// The partitions of topics, by virtual host and name of the exchange.
#[derive(Default)]
pub(crate) struct Partitions {
    topics: HashMap<String, HashMap<String, OfTopic>>,
}

struct OfTopic {
    /// In the order of their numbers.
    in_order: Vec<Partition>,
    /// The partitions that exist, for matching a message without the catalogue.
    queues: Arc<BTreeSet<QueueId>>,
}

/// How to treat bindings that route a message to partitions of its own topic.
#[derive(Debug)]
pub(crate) enum BoundPartitions {
    /// Like bindings to any other queue. This applies at all but direct exchanges: otherwise a partition bound by `#`
    /// would starve the others.
    AsAnyQueue,
    /// A bound partition in this set gets the message instead of the key's partition, as in a RabbitMQ super stream.
    InPlace(Arc<BTreeSet<QueueId>>),
    /// Bindings to these partitions are ignored, because the message names its partition or is already stored in one.
    PassedOver(Arc<BTreeSet<QueueId>>),
}

impl Partitions {
    /// Returns a topic's partitions, ordered by number; empty if it has none.
    pub(crate) fn of(&self, host: &str, topic: &str) -> &[Partition] {
        self.get(host, topic).map(|topic| topic.in_order.as_slice()).unwrap_or_default()
    }

    /// Returns the partition queues of all topics.
    pub(crate) fn all(&self) -> impl Iterator<Item = QueueId> {
        self.topics.values().flat_map(HashMap::values).flat_map(|topic| topic.queues.iter().copied())
    }

    /// Returns the partition for a message, if its exchange belongs to a partitioned topic and that partition exists.
    /// Also returns how to treat bound partitions.
    ///
    /// # Errors
    ///
    /// The number of partitions, if `wanted` is out of range.
    pub(crate) fn partition_for(
        &self,
        (host, exchange, key): (&str, &str, &str),
        is_direct: bool,
        wanted: Option<u32>,
        turn: &AtomicU32,
    ) -> Result<(Partition, BoundPartitions), u32> {
        let topic = self.get(host, exchange);
        let count = topic.and_then(|topic| u32::try_from(topic.in_order.len()).ok()).and_then(NonZeroU32::new);
        let (Some(topic), Some(count)) = (topic, count) else { return Ok((None, BoundPartitions::AsAnyQueue)) };
        let partition = match wanted {
            Some(wanted) if wanted >= count.get() => return Err(count.get()),
            Some(wanted) => wanted,
            None if key.is_empty() => turn.fetch_add(1, Ordering::Relaxed) % count,
            None => partition_of(key.as_bytes(), count),
        };
        let bound = match wanted {
            _ if !is_direct => BoundPartitions::AsAnyQueue,
            Some(_) => BoundPartitions::PassedOver(topic.queues.clone()),
            None => BoundPartitions::InPlace(topic.queues.clone()),
        };
        Ok((topic.in_order.get(partition as usize).copied().flatten(), bound))
    }

    /// Sets a topic's partitions, ordered by number.
    pub(crate) fn insert(&mut self, host: &str, topic: &str, in_order: Vec<Partition>) {
        let queues = Arc::new(in_order.iter().flatten().map(|(queue, _)| *queue).collect::<BTreeSet<_>>());
        self.topics.entry(host.to_owned()).or_default().insert(topic.to_owned(), OfTopic { in_order, queues });
    }

    /// Updates the location of the partition called `name`, in the format of `partition_name`. Returns its topic, if it
    /// is a partition.
    pub(crate) fn replace<'a>(&mut self, host: &str, name: &'a str, now: Partition) -> Option<&'a str> {
        let (topic, number) = partition_named(name)?;
        let of_topic = self.topics.get_mut(host)?.get_mut(topic)?;
        let before = std::mem::replace(of_topic.in_order.get_mut(number as usize)?, now);
        let queues = Arc::make_mut(&mut of_topic.queues);
        if let Some((queue, _)) = before {
            queues.remove(&queue);
        }
        queues.extend(now.map(|(queue, _)| queue));
        Some(topic)
    }

    /// Forgets a topic's partitions.
    pub(crate) fn remove(&mut self, host: &str, topic: &str) {
        if let Some(topics) = self.topics.get_mut(host) {
            topics.remove(topic);
        }
    }

    pub(crate) fn remove_host(&mut self, host: &str) {
        self.topics.remove(host);
    }

    /// Returns the queues that are partitions of a topic.
    pub(crate) fn queues_of(&self, host: &str, topic: &str) -> Option<Arc<BTreeSet<QueueId>>> {
        self.get(host, topic).map(|topic| topic.queues.clone())
    }

    fn get(&self, host: &str, topic: &str) -> Option<&OfTopic> {
        self.topics.get(host)?.get(topic)
    }
}
