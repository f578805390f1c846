//! A session's consumers of logs. Each is a task that reads from its own position on; nothing of it is known elsewhere.

use std::{
    collections::{HashMap, VecDeque},
    num::NonZeroU16,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use bytes::Bytes;
use ferrymq_core::{ConsumerId, Delivery, DeliveryId, Event, EventSender, LogFilter, Memory, Share, Work};
use ferrymq_queue::{QueueId, decode_message};
use tokio::{sync::Semaphore, task::AbortHandle};

use super::{Sessions, log_keys::LogKeys};
use crate::{
    gateway::{DELIVERY_BYTES, apart},
    shard::LogBatch,
};

/// A log that could not be read is tried again after so long.
const PAUSE: Duration = Duration::from_millis(200);
/// Deliveries that are sent at a time without memory for more than their messages: as many as the least window of a queue's
/// consumer has.
const FEW: usize = 32;

/// The consumers of logs of one session. They end when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct LogConsumers {
    consumers: Arc<Mutex<HashMap<ConsumerId, LogConsumer>>>,
}

struct LogConsumer {
    /// The most that it was ever to have unsettled.
    prefetch: u16,
    flow: Arc<Flow>,
    task: AbortHandle,
    node: Weak<Sessions>,
}

impl std::fmt::Debug for LogConsumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogConsumer").field("flow", &self.flow).finish_non_exhaustive()
    }
}

impl Drop for LogConsumer {
    fn drop(&mut self) {
        self.task.abort();
        if let Some(node) = self.node.upgrade() {
            node.shards.consumers().gone_elsewhere();
        }
    }
}

/// What a consumer may be sent.
#[derive(Debug)]
struct Flow {
    /// As many more may be unsettled.
    credit: Semaphore,
    /// So many were passed on to the client.
    taken: Semaphore,
    /// The memory of what was sent last, and how much of that was not passed on yet.
    sent: Mutex<Option<(u32, Share)>>,
}

impl Flow {
    fn sent(&self) -> MutexGuard<'_, Option<(u32, Share)>> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// So many deliveries were passed on.
    fn passed_on(&self, deliveries: u32) {
        self.taken.add_permits(deliveries as usize);
        let mut sent = self.sent();
        let left = sent.as_ref().map_or(0, |(left, _)| left.saturating_sub(deliveries));
        match sent.as_mut().filter(|_| left > 0) {
            Some((before, _)) => *before = left,
            None => *sent = None,
        }
    }
}

/// A consumer to be.
pub(crate) struct NewLogConsumer {
    pub(crate) consumer: ConsumerId,
    pub(crate) shard: u32,
    pub(crate) queue: QueueId,
    /// The number of the message that it gets first.
    pub(crate) from: u64,
    pub(crate) filter: Option<LogFilter>,
    pub(crate) prefetch: NonZeroU16,
    pub(crate) channel: u16,
    pub(crate) events: EventSender,
    /// What there is for what it reads.
    pub(crate) memory: Memory,
}

impl LogConsumers {
    fn consumers(&self) -> MutexGuard<'_, HashMap<ConsumerId, LogConsumer>> {
        self.consumers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a consumer, which reads from now on.
    pub(crate) fn add(&self, node: &Arc<Sessions>, new: NewLogConsumer) {
        let credit = Semaphore::new(new.prefetch.get().into());
        let flow = Arc::new(Flow { credit, taken: Semaphore::new(0), sent: Mutex::default() });
        let (consumer, prefetch) = (new.consumer, new.prefetch.get());
        let task = Task {
            node: Arc::downgrade(node),
            next: new.from,
            memory: new.memory.share(Work::Reading),
            new,
            flow: flow.clone(),
            read: VecDeque::new(),
            under_way: 0,
            may_send: false,
        };
        // Held so that a task that ends at once finds itself here.
        let mut consumers = self.consumers();
        let registered = Arc::downgrade(&self.consumers);
        let task = node.local.spawn(async move {
            task.run().await;
            if let Some(consumers) = registered.upgrade() {
                consumers.lock().unwrap_or_else(PoisonError::into_inner).remove(&consumer);
            }
        });
        node.shards.consumers().came_elsewhere();
        consumers.insert(consumer, LogConsumer { prefetch, flow, task, node: Arc::downgrade(node) });
    }

    /// Ends a consumer; gives whether it was one of these.
    pub(crate) fn remove(&self, consumer: ConsumerId) -> bool {
        self.consumers().remove(&consumer).is_some()
    }

    /// A consumer may have so many unsettled from now on; gives whether it is one of these. Where that is less, the front end
    /// keeps the others back: nobody else waits for them.
    pub(crate) fn limit(&self, consumer: ConsumerId, prefetch: Option<NonZeroU16>) -> bool {
        let mut consumers = self.consumers();
        let Some(known) = consumers.get_mut(&consumer) else { return false };
        let more = prefetch.map_or(0, NonZeroU16::get).saturating_sub(known.prefetch);
        known.prefetch += more;
        known.flow.credit.add_permits(more.into());
        true
    }

    /// So many deliveries were passed on; gives whether the consumer is one of these.
    pub(crate) fn taken(&self, consumer: ConsumerId, deliveries: u32) -> bool {
        let consumers = self.consumers();
        let Some(known) = consumers.get(&consumer) else { return false };
        known.flow.passed_on(deliveries);
        true
    }

    /// One delivery was settled.
    pub(crate) fn settled(&self, consumer: ConsumerId) {
        // It may have ended.
        if let Some(known) = self.consumers().get(&consumer) {
            known.flow.credit.add_permits(1);
        }
    }
}

struct Task {
    node: Weak<Sessions>,
    new: NewLogConsumer,
    next: u64,
    flow: Arc<Flow>,
    /// What was read, and is not sent yet.
    read: VecDeque<(u64, Bytes)>,
    /// The memory of that.
    memory: Share,
    /// Sent, and not known to be passed on.
    under_way: u32,
    /// The client has all of that, and there is credit for one message, which is taken already.
    may_send: bool,
}

impl Task {
    /// Reads and sends until the log is gone, or the node stops. What is under way to the client and what is read ahead of it
    /// are at most one answer of the log each.
    async fn run(mut self) {
        loop {
            if self.read.is_empty() {
                let Some(node) = self.node.upgrade() else { return };
                match node.read_log(self.new.shard, self.new.queue, self.next).await {
                    Ok(Some(answer)) => self.keep(answer, &node.log_keys).await,
                    Ok(None) => {
                        let (channel, consumer) = (self.new.channel, self.new.consumer);
                        // The session may be going.
                        let _ = self.new.events.send(Event::ConsumerGone { channel, consumer });
                        return;
                    }
                    Err(error) => {
                        tracing::debug!(queue = self.new.queue, %error, "a log is not read just now");
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            } else if !self.may_send {
                self.until_wanted().await;
            } else if self.is_stopped() || !self.send() {
                return;
            }
        }
    }

    /// Whether the node lets its clients come to rest. The client is not told: its connection is closed next.
    fn is_stopped(&self) -> bool {
        self.node.upgrade().is_some_and(|node| node.shards.consumers().is_stopped())
    }

    /// Keeps what is wanted of an answer. What there is no memory for is read again when there is some: the log has it. Only
    /// who has a client that waits for it takes a turn: others would have to wait for those that read ahead of theirs.
    async fn keep(&mut self, answer: LogBatch, keys: &LogKeys) {
        let mut next = answer.messages.last().map_or(self.next, |(number, _)| number + 1);
        let mut wanted: Vec<_> =
            answer.messages.into_iter().filter(|(number, bytes)| self.wants(*number, bytes, keys)).collect();
        let all = wanted.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>();
        let (there, mut bytes) = (self.memory.taken(), all);
        if all > there && !self.memory.try_take(all - there) {
            // The log may have grown while it waited: it goes on with what it has waited for.
            while bytes > there
                && let Some((number, message)) = wanted.pop()
            {
                (next, bytes) = (number, bytes - message.len() as u64);
            }
            if wanted.is_empty() {
                drop(wanted);
                // Readers that have some and wait for more could have all there is, and would wait for each other.
                self.memory.give_back(there);
                if !self.may_send {
                    self.until_wanted().await;
                }
                return self.memory.take(all).await;
            }
        }
        if bytes < there {
            self.memory.give_back(there - bytes);
        }
        apart(&mut wanted);
        (self.next, self.read) = (next, wanted.into());
    }

    /// Whether the consumer wants a message. What cannot be read is told of where it would be sent.
    fn wants(&self, number: u64, bytes: &Bytes, keys: &LogKeys) -> bool {
        let Some(filter) = &self.new.filter else { return true };
        let Ok(message) = decode_message(bytes.clone()) else { return false };
        filter.wants(&keys.of(self.new.queue, number, &message.properties, filter), &message.routing_key)
    }

    /// Waits until the client has what was sent, and may have more. What was read ahead of it is forgotten where others need
    /// the memory, and read again.
    async fn until_wanted(&mut self) {
        let (flow, memory, under_way) = (self.flow.clone(), self.new.memory.clone(), self.under_way);
        let mut wanted = pin!(async {
            // Never closed.
            if let (Ok(taken), Ok(first)) = (flow.taken.acquire_many(under_way).await, flow.credit.acquire().await) {
                taken.forget();
                first.forget();
            }
        });
        tokio::select! {
            biased;
            () = &mut wanted => {}
            () = memory.until_short() => {
                self.next = self.read.front().map_or(self.next, |(number, _)| *number);
                self.read = VecDeque::new();
                self.memory.give_back(self.memory.taken());
                wanted.await;
            }
        }
        self.may_send = true;
    }

    /// Sends what there is credit and memory for; false where nobody listens any more.
    fn send(&mut self) -> bool {
        let flow = self.flow.clone();
        self.may_send = false;
        // Nobody else takes of it.
        let mut more = flow.credit.available_permits().min(self.read.len() - 1);
        let mut bytes = (more + 1).saturating_sub(FEW) as u64 * DELIVERY_BYTES;
        if bytes > 0 && !self.memory.try_take(bytes) {
            (more, bytes) = (FEW - 1, 0);
        }
        flow.credit.forget_permits(more);
        let mut deliveries = Vec::with_capacity(more + 1);
        for (number, message) in self.read.drain(..=more) {
            bytes += message.len() as u64;
            // Offsets count from 0.
            let id = DeliveryId {
                shard: self.new.shard,
                queue: self.new.queue,
                message: number - 1,
                returns: 0,
                reader: Some(self.new.consumer),
            };
            match decode_message(message) {
                Ok(message) => deliveries.push(Delivery { id, redelivered: false, message, memory: None }),
                Err(error) => {
                    tracing::error!(queue = self.new.queue, number, %error, "a stored message cannot be read");
                    flow.credit.add_permits(1);
                }
            }
        }
        self.under_way = u32::try_from(deliveries.len()).unwrap_or(u32::MAX);
        *flow.sent() = Some((self.under_way, self.memory.split_off(bytes))).filter(|(deliveries, _)| *deliveries > 0);
        if let Some(node) = self.node.upgrade() {
            node.shards.counters().delivered(&deliveries);
        }
        let (channel, consumer) = (self.new.channel, self.new.consumer);
        self.new.events.send(Event::Deliveries { channel, consumer, deliveries }).is_ok()
    }
}
