//! A session's log consumers. Each is a task that reads from its own position, and has no state elsewhere.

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

/// The pause before a failed log read is retried.
const PAUSE: Duration = Duration::from_millis(200);
/// How many deliveries are sent at once without reserving memory beyond their messages. Equals the smallest window of a
/// queue consumer.
const FEW: usize = 32;

/// The consumers of logs of one session. They end when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct LogConsumers {
    consumers: Arc<Mutex<HashMap<ConsumerId, LogConsumer>>>,
}

struct LogConsumer {
    /// The highest prefetch limit that the consumer has had.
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

/// A consumer's flow control state.
#[derive(Debug)]
struct Flow {
    /// One permit for each further delivery that may be unsettled.
    credit: Semaphore,
    /// One permit for each delivery that was passed on to the client.
    taken: Semaphore,
    /// The last batch sent: how many of its deliveries are not passed on yet, and its memory.
    sent: Mutex<Option<(u32, Share)>>,
}

impl Flow {
    fn sent(&self) -> MutexGuard<'_, Option<(u32, Share)>> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that `deliveries` messages were passed on to the client.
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

/// The parameters of a new log consumer.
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
    /// The memory budget for the messages that it reads.
    pub(crate) memory: Memory,
}

impl LogConsumers {
    fn consumers(&self) -> MutexGuard<'_, HashMap<ConsumerId, LogConsumer>> {
        self.consumers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a consumer, which starts reading immediately.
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
        // Held so that a task that finishes immediately still finds its entry to remove.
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

    /// Cancels `consumer`. Returns whether it was one of these log consumers.
    pub(crate) fn remove(&self, consumer: ConsumerId) -> bool {
        self.consumers().remove(&consumer).is_some()
    }

    /// Sets the prefetch limit of `consumer`. Returns whether it is one of these log consumers. If the limit is
    /// lowered, the front end holds back the excess deliveries, since no other consumer waits for them.
    pub(crate) fn limit(&self, consumer: ConsumerId, prefetch: Option<NonZeroU16>) -> bool {
        let mut consumers = self.consumers();
        let Some(known) = consumers.get_mut(&consumer) else { return false };
        let more = prefetch.map_or(0, NonZeroU16::get).saturating_sub(known.prefetch);
        known.prefetch += more;
        known.flow.credit.add_permits(more.into());
        true
    }

    /// Records that `deliveries` messages were passed on. Returns whether `consumer` is one of these log consumers.
    pub(crate) fn taken(&self, consumer: ConsumerId, deliveries: u32) -> bool {
        let consumers = self.consumers();
        let Some(known) = consumers.get(&consumer) else { return false };
        known.flow.passed_on(deliveries);
        true
    }

    /// Returns credit to `consumer` for one settled delivery.
    pub(crate) fn settled(&self, consumer: ConsumerId) {
        // The consumer may have ended.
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
    /// Messages that were read but not sent yet.
    read: VecDeque<(u64, Bytes)>,
    /// The memory reserved for `read`.
    memory: Share,
    /// Deliveries that were sent but are not known to be passed on.
    under_way: u32,
    /// The client has all sent deliveries, and credit for one more message is already acquired.
    may_send: bool,
}

impl Task {
    /// Reads and sends until the log is gone or the node stops. At most one batch is in flight to the client, and at
    /// most one is read ahead.
    async fn run(mut self) {
        loop {
            if self.read.is_empty() {
                let Some(node) = self.node.upgrade() else { return };
                match node.read_log(self.new.shard, self.new.queue, self.next).await {
                    Ok(Some(answer)) => self.keep(answer, &node.log_keys).await,
                    Ok(None) => {
                        let (channel, consumer) = (self.new.channel, self.new.consumer);
                        // The session may be closing.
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

    /// Whether the node has stopped deliveries for a shutdown. The client is not notified, because its connection is
    /// closed next.
    fn is_stopped(&self) -> bool {
        self.node.upgrade().is_some_and(|node| node.shards.consumers().is_stopped())
    }

    /// Keeps the wanted messages of a batch. Those that do not fit in memory are read from the log again later. A task
    /// queues for memory only once its client is waiting, or others would have to wait behind mere read-ahead.
    async fn keep(&mut self, answer: LogBatch, keys: &LogKeys) {
        let mut next = answer.messages.last().map_or(self.next, |(number, _)| number + 1);
        let mut wanted: Vec<_> =
            answer.messages.into_iter().filter(|(number, bytes)| self.wants(*number, bytes, keys)).collect();
        let all = wanted.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>();
        let (there, mut bytes) = (self.memory.taken(), all);
        if all > there && !self.memory.try_take(all - there) {
            // The log may have grown during the wait for memory. Continue with the messages that the memory was
            // reserved for.
            while bytes > there
                && let Some((number, message)) = wanted.pop()
            {
                (next, bytes) = (number, bytes - message.len() as u64);
            }
            if wanted.is_empty() {
                drop(wanted);
                // Release first: readers that hold memory while waiting for more could exhaust it and deadlock.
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

    /// Whether the consumer wants a message. With a filter, a message that cannot be decoded is skipped silently;
    /// without one, the error is logged at delivery.
    fn wants(&self, number: u64, bytes: &Bytes, keys: &LogKeys) -> bool {
        let Some(filter) = &self.new.filter else { return true };
        let Ok(message) = decode_message(bytes.clone()) else { return false };
        filter.wants(&keys.of(self.new.queue, number, &message.properties, filter), &message.routing_key)
    }

    /// Waits until the client has received what was sent and has credit for more. If others need the memory, the
    /// read-ahead is dropped and read again later.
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

    /// Sends as many messages as credit and memory allow. Returns false if the receiver is gone.
    fn send(&mut self) -> bool {
        let flow = self.flow.clone();
        self.may_send = false;
        // Only this task acquires credit.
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
