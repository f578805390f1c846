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

/// A partition's queue and shard; none where somebody deleted it.
pub(crate) type Partition = Option<Target>;

/// The partitions of topics, by virtual host and name of the exchange.
#[derive(Default)]
pub(crate) struct Partitions {
    topics: HashMap<String, HashMap<String, OfTopic>>,
}

struct OfTopic {
    /// In the order of their numbers.
    in_order: Vec<Partition>,
    /// Those of them that are there, for who matches a message without the catalogue.
    queues: Arc<BTreeSet<QueueId>>,
}

/// What it means where the bindings of a message lead to partitions of its own topic.
#[derive(Debug)]
pub(crate) enum BoundPartitions {
    /// No more than with other queues. So at all but direct exchanges: one that is bound by `#` would leave the others nothing.
    AsAnyQueue,
    /// One of these gets it in place of the partition of its key, as in a super stream of RabbitMQ.
    InPlace(Arc<BTreeSet<QueueId>>),
    /// None of these gets it by a binding, as it names its partition, or is in one already.
    PassedOver(Arc<BTreeSet<QueueId>>),
}

impl Partitions {
    /// Those of a topic, in the order of their numbers; empty where it has none.
    pub(crate) fn of(&self, host: &str, topic: &str) -> &[Partition] {
        self.get(host, topic).map(|topic| topic.in_order.as_slice()).unwrap_or_default()
    }

    /// The queues that are partitions, of whichever topic.
    pub(crate) fn all(&self) -> impl Iterator<Item = QueueId> {
        self.topics.values().flat_map(HashMap::values).flat_map(|topic| topic.queues.iter().copied())
    }

    /// The partition that a message goes to, where its exchange is a topic's that has partitions and the partition is there;
    /// and what becomes of those that it is bound to.
    ///
    /// # Errors
    ///
    /// How many there are, where there is none of the number that is wanted.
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

    /// A topic has these, in the order of their numbers.
    pub(crate) fn insert(&mut self, host: &str, topic: &str, in_order: Vec<Partition>) {
        let queues = Arc::new(in_order.iter().flatten().map(|(queue, _)| *queue).collect::<BTreeSet<_>>());
        self.topics.entry(host.to_owned()).or_default().insert(topic.to_owned(), OfTopic { in_order, queues });
    }

    /// Notes where the partition is that has this name, as `partition_name` gives it. Gives its topic, where it is one.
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

    /// A topic has none any more.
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
