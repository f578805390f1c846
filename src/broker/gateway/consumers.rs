//! This node's consumers and their unsettled messages. Deferred deliveries are in `consumers/late.rs`.

mod active;
mod late;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use ferrymq_core::{ConsumerId, Delivery, Event, EventSender, Memory, Settlement, Share, Work};
use ferrymq_queue::{InFlight, QueueId, Unsettled, Window};

pub(crate) use self::late::Late;
use self::late::{Awaited, delivery};
use super::{
    apart::apart,
    holds::{Holds, NOBODY},
};
use crate::{
    counters::Counters,
    link::{Activation, Attachment, CLAIMED_TOGETHER, ResyncReport},
    shard::UnsettledMessages,
};

/// The most that may be in flight to one consumer, unless its prefetch is lower.
const WINDOW: Window = Window { deliveries: 1024, bytes: 1 << 20 };
/// The minimum window in bytes, however many consumers there are.
pub(super) const LEAST_BYTES: u64 = 16 << 10;
/// The approximate overhead of a delivery in bytes, while it waits for room on its channel or as frames with its
/// consumer tag. That is thirty times the size of an empty message.
pub(crate) const DELIVERY_BYTES: u64 = 512;
/// A new consumer gets `1 / PARTS` of the remaining window memory. So the first consumers have large windows, and the
/// total stays within the budget, except for minimum windows.
const PARTS: u64 = 16;
/// Credit is sent to the leader once `1 / GRANTS` of the window has accumulated.
const GRANTS: u32 = 4;

/// The base-2 logarithm of the maximum number of consumers and gets per millisecond of a run.
const IN_A_MILLISECOND: u32 = 20;

/// This node's consumers and message counters.
#[derive(Debug, Default)]
pub(crate) struct Consumers {
    state: Mutex<State>,
    /// The number of log consumers, which are kept elsewhere.
    of_logs: AtomicU64,
    /// Set when the node stops: log consumers get no more deliveries.
    is_stopped: AtomicBool,
    counters: Counters,
    /// The memory budget for windows. A new consumer reserves its whole window, so there is no cost per message.
    windows: Memory,
}

#[derive(Debug, Default)]
struct State {
    last: u64,
    consumers: HashMap<u64, Entry>,
    /// Session and consumer.
    of_sessions: BTreeSet<(u64, u64)>,
    holds: Holds,
    /// Messages that arrived behind a deferred one, by consumer. The task that delivers the deferred message takes
    /// them, even if the consumer is gone.
    behind: HashMap<u64, UnsettledMessages>,
    /// The shard of each get in flight, by the get's number.
    getting: BTreeMap<u64, u32>,
    /// For each shard, the term and epoch of the leader that the consumers were last reported to.
    told: HashMap<u32, (u64, u64)>,
}

impl State {
    fn remove(&mut self, consumer: u64) -> Option<Entry> {
        let entry = self.consumers.remove(&consumer)?;
        self.of_sessions.remove(&(entry.session, consumer));
        Some(entry)
    }

    /// Whether the consumers have been reported to a leader of a later term than `term`.
    fn is_over(&self, shard: u32, term: u64) -> bool {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::ServeWhenDeposed.is_set() {
            return false;
        }
        self.told.get(&shard).is_some_and(|(known, _)| *known > term)
    }
}

#[derive(Debug)]
struct Entry {
    session: u64,
    channel: u16,
    events: EventSender,
    shard: u32,
    attachment: Attachment,
    /// Whether a leader has accepted the consumer. Otherwise it is still attaching.
    is_attached: bool,
    /// When it last became the single active consumer.
    activation: Option<Activation>,
    /// The memory reserved for its window. Its front end shares the reservation and may keep it longer.
    window: Arc<Share>,
    /// The memory budget for messages that are larger than its window.
    memory: Memory,
    late: Option<Awaited>,
    under_way: InFlight,
    /// Deliveries that were passed on to the client and not yet returned as credit.
    passed_on: Window,
}

impl Entry {
    fn count_passed_on(&mut self, deliveries: u32) {
        self.passed_on.bytes += self.under_way.passed_on(deliveries);
        self.passed_on.deliveries += deliveries;
    }

    /// Counts `deliveries` as passed on. Returns the credit to grant, if a grant is due.
    fn passed_on(&mut self, deliveries: u32) -> Option<u32> {
        self.count_passed_on(deliveries);
        // A leader that knows only the total in flight would subtract all its bytes, and its next deliveries would pile
        // up behind the deferred message.
        if self.late.is_some() {
            return None;
        }
        let Attachment { window, prefetch, .. } = self.attachment;
        let deliveries = (window.deliveries / GRANTS).min(prefetch.unwrap_or(u16::MAX).into());
        let is_time =
            self.passed_on.deliveries >= deliveries || self.passed_on.bytes >= window.bytes / u64::from(GRANTS);
        is_time.then(|| std::mem::take(&mut self.passed_on).deliveries)
    }
}

/// What a session leaves behind.
pub(crate) struct Left {
    /// Its consumers, with their shards and queues.
    pub(crate) consumers: Vec<(u64, u32, u64)>,
    /// Its unsettled messages, by shard and queue.
    pub(crate) held: Vec<(u32, QueueId, Vec<u64>)>,
}

/// The parameters of a new consumer.
pub(crate) struct NewConsumer {
    pub(crate) session: u64,
    pub(crate) channel: u16,
    pub(crate) events: EventSender,
    pub(crate) shard: u32,
    pub(crate) queue: QueueId,
    pub(crate) prefetch: Option<u16>,
    pub(crate) priority: i32,
    pub(crate) exclusive: bool,
    /// The memory budget for messages that are larger than its window.
    pub(crate) memory: Memory,
}

impl Consumers {
    /// Creates an empty set of consumers, with `windows` as the memory budget for their windows.
    pub(crate) fn new(windows: Memory) -> Self {
        Self { windows, ..Self::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Starts a run of this node. Its consumers and gets must not reuse numbers of earlier runs, which leaders may
    /// still know: a reused number would inherit the old consumer's deliveries or unsettled messages.
    pub(crate) fn begin(&self, run: u64) {
        // Runs are numbered by the milliseconds since 1970.
        self.state().last = run << IN_A_MILLISECOND;
    }

    /// Returns the number of consumers, including log consumers.
    pub(crate) fn count(&self) -> u64 {
        self.state().consumers.len() as u64 + self.of_logs.load(Ordering::Relaxed)
    }

    /// Counts a new log consumer.
    pub(crate) fn came_elsewhere(&self) {
        self.of_logs.fetch_add(1, Ordering::Relaxed);
    }

    /// Stops counting a log consumer.
    pub(crate) fn gone_elsewhere(&self) {
        self.of_logs.fetch_sub(1, Ordering::Relaxed);
    }

    /// Allocates a number for a consumer that is kept elsewhere.
    pub(crate) fn next_number(&self) -> u64 {
        let mut state = self.state();
        state.last += 1;
        state.last
    }

    /// Creates a consumer, and returns the attachment to send to the leader.
    pub(crate) fn add(&self, new: NewConsumer) -> Attachment {
        let mut memory = self.windows.share(Work::Reading);
        let left = self.windows.most().saturating_sub(self.windows.taken());
        let bytes = (left / PARTS).min(WINDOW.bytes);
        // A concurrent consumer may take the memory first.
        let has_more = bytes > LEAST_BYTES && memory.try_take(bytes);
        let bytes = if has_more { bytes } else { LEAST_BYTES };
        let deliveries = u32::try_from(bytes / DELIVERY_BYTES).unwrap_or(u32::MAX).min(WINDOW.deliveries);
        let mut state = self.state();
        state.last += 1;
        let consumer = state.last;
        let attachment = Attachment {
            queue: new.queue.get(),
            consumer,
            prefetch: new.prefetch,
            window: Window { deliveries, bytes },
            priority: new.priority,
            exclusive: new.exclusive,
        };
        let entry = Entry {
            session: new.session,
            channel: new.channel,
            events: new.events,
            shard: new.shard,
            attachment: attachment.clone(),
            is_attached: false,
            activation: None,
            window: Arc::new(memory),
            memory: new.memory,
            late: None,
            under_way: InFlight::default(),
            passed_on: Window::default(),
        };
        state.of_sessions.insert((entry.session, consumer));
        state.consumers.insert(consumer, entry);
        attachment
    }

    /// Whether a consumer of a queue is still there.
    pub(crate) fn has(&self, consumer: u64) -> bool {
        self.state().consumers.contains_key(&consumer)
    }

    /// Returns a consumer's current attachment, or `None` if it is gone or deliveries have stopped.
    pub(crate) fn wanted(&self, consumer: u64) -> Option<Attachment> {
        self.state().consumers.get(&consumer).filter(|_| !self.is_stopped()).map(|entry| entry.attachment.clone())
    }

    /// The memory of a consumer's window.
    pub(crate) fn window(&self, consumer: u64) -> Option<Arc<Share>> {
        self.state().consumers.get(&consumer).map(|entry| Arc::clone(&entry.window))
    }

    /// Returns the term and epoch of the leader that a shard's consumers were last reported to.
    pub(crate) fn told(&self, shard: u32) -> Option<(u64, u64)> {
        self.state().told.get(&shard).copied()
    }

    /// Marks a consumer as attached, so that later resyncs report it with the others. `told` is the last resync before
    /// the attach request. Returns false if there was another resync since: that leader does not know this consumer,
    /// and must be asked.
    pub(crate) fn is_attached(&self, consumer: u64, told: Option<(u64, u64)>) -> bool {
        let mut state = self.state();
        let State { consumers, told: now, .. } = &mut *state;
        // A consumer that is gone has been notified already.
        let Some(entry) = consumers.get_mut(&consumer) else { return true };
        entry.is_attached = now.get(&entry.shard).copied() == told;
        entry.is_attached
    }

    /// Removes a consumer. Returns its shard, its queue, and the messages that it holds but has not received, which
    /// must be requeued.
    pub(crate) fn remove(&self, consumer: u64) -> Option<(u32, u64, Vec<Unsettled>)> {
        let mut state = self.state();
        let entry = state.remove(consumer)?;
        let (shard, queue) = (entry.shard, entry.attachment.queue);
        let awaited = entry.late.map(|late| late.holding).zip(QueueId::new(queue));
        let back = awaited.map(|(held, queue)| state.never_got(consumer, queue, held));
        Some((shard, queue, back.unwrap_or_default()))
    }

    /// Consumers of queues, with their shards and queues.
    pub(crate) fn attached(&self) -> Vec<(u64, u32, u64)> {
        let state = self.state();
        state.consumers.iter().map(|(id, entry)| (*id, entry.shard, entry.attachment.queue)).collect()
    }

    /// Whether deliveries have stopped.
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Stops all deliveries. Consumers of queues are no longer reported to leaders. Returns them with their shards and
    /// queues.
    pub(crate) fn stop(&self) -> Vec<(u64, u32, u64)> {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.state().consumers.values_mut().for_each(|entry| entry.is_attached = false);
        self.attached()
    }

    /// Removes a session's consumers. Returns them and the session's unsettled messages.
    pub(crate) fn remove_session(&self, session: u64) -> Left {
        let mut state = self.state();
        let of_session = state.of_sessions.range((session, 0)..=(session, u64::MAX));
        let of_session: Vec<u64> = of_session.map(|(_, consumer)| *consumer).collect();
        let removed = of_session.into_iter().filter_map(|id| Some((id, state.remove(id)?)));
        let consumers = removed.map(|(id, entry)| (id, entry.shard, entry.attachment.queue)).collect();
        let held = state.holds.end_session(session);
        Left { consumers, held }
    }

    /// Delivers messages to a consumer. Returns the messages to requeue because the consumer is gone, and the deferred
    /// message, if any.
    pub(crate) fn deliver(
        &self,
        shard: u32,
        term: u64,
        consumer: u64,
        queue: QueueId,
        mut messages: UnsettledMessages,
    ) -> (Vec<Unsettled>, Option<Late>) {
        apart(&mut messages);
        let mut state = self.state();
        // The sender is a deposed leader. Its successor does not know of these deliveries, and delivers the messages
        // itself.
        if state.is_over(shard, term) {
            return (Vec::new(), None);
        }
        let State { consumers, holds, behind, .. } = &mut *state;
        let entry = consumers.get_mut(&consumer);
        let session = entry.as_ref().map_or(NOBODY, |entry| entry.session);
        holds.hold((shard, queue), messages.iter().map(|(holding, _)| *holding), consumer, session);
        let Some(entry) = entry else {
            return (messages.into_iter().map(|(holding, _)| holding).collect(), None);
        };
        let (mut deliveries, mut late) = (Vec::with_capacity(messages.len()), None);
        for (holding, bytes) in messages {
            let size = bytes.len() as u64;
            // The leader counts the message as in flight too, whatever happens to it here.
            entry.under_way.put(size);
            if entry.late.is_some() {
                behind.entry(consumer).or_default().push((holding, bytes));
                continue;
            }
            match entry.memory_for(size) {
                Ok(memory) => match delivery((shard, queue), holding, bytes, memory) {
                    Some(delivery) => deliveries.push(delivery),
                    None => entry.count_passed_on(1),
                },
                Err(memory) => late = Some(entry.put_off(consumer, holding, size, memory)),
            }
        }
        self.send(entry, consumer, deliveries);
        (Vec::new(), late)
    }

    fn send(&self, entry: &Entry, consumer: u64, deliveries: Vec<Delivery>) {
        if deliveries.is_empty() {
            return;
        }
        self.counters.delivered(&deliveries);
        let event = Event::Deliveries { channel: entry.channel, consumer: ConsumerId(consumer), deliveries };
        // The session may be closing. Its unsettled messages are requeued once it has closed.
        let _ = entry.events.send(event);
    }

    /// Registers a get, and returns its number.
    pub(crate) fn get_begins(&self, shard: u32) -> u64 {
        let mut state = self.state();
        state.last += 1;
        let number = state.last;
        state.getting.insert(number, shard);
        number
    }

    /// Records that a get took a message from the leader of `term`. Returns false, and takes nothing, if that leader
    /// has a successor, which does not know of the get, or if the message has been redelivered since.
    pub(crate) fn took(&self, number: u64, term: u64, queue: QueueId, holding: Unsettled, session: u64) -> bool {
        let mut state = self.state();
        let Some(shard) = state.getting.get(&number).copied() else { return false };
        if state.is_over(shard, term) || state.holds.came_again((shard, queue), holding) {
            return false;
        }
        state.getting.remove(&number);
        state.holds.hold((shard, queue), std::iter::once(holding), number, session);
        true
    }

    /// Ends a get. Returns its shard if its result has not been recorded.
    pub(crate) fn get_ends(&self, number: u64) -> Option<u32> {
        self.state().getting.remove(&number)
    }

    /// Starts to settle a session's deliveries. Returns the messages to which `settlement` still applies, and the
    /// current deliveries of those that are held. This is one atomic step, as any of them may be redelivered at any
    /// moment.
    pub(crate) fn settling(
        &self,
        session: u64,
        from: (u32, QueueId),
        handed: impl Iterator<Item = Unsettled>,
        settlement: Settlement,
    ) -> Option<(Vec<u64>, Vec<Unsettled>)> {
        let mut state = self.state();
        let messages = state.holds.still_held(session, from, handed, settlement)?;
        let held = state.holds.settling(from.1, &messages, settlement);
        Some((messages, held))
    }

    /// Starts to requeue those of `messages` that no other session has received since. Returns their deliveries.
    pub(crate) fn giving_back(&self, session: u64, from: (u32, QueueId), messages: &[u64]) -> Option<Vec<Unsettled>> {
        let mut state = self.state();
        let own = state.holds.with_session(session, from, messages)?;
        Some(state.holds.settling(from.1, &own, Settlement::Requeue))
    }

    /// Releases settled messages. A message that was redelivered meanwhile stays unsettled.
    pub(crate) fn release(&self, queue: QueueId, messages: &[Unsettled]) {
        self.state().holds.release(queue, messages);
    }

    /// Frees the capacity that settled messages have left.
    pub(crate) fn shrink(&self) {
        self.state().holds.shrink();
    }

    /// Counts `deliveries` as passed on to the client. Returns shard, queue and credit if a grant to the leader is due.
    pub(crate) fn passed_on(&self, consumer: u64, deliveries: u32) -> Option<(u32, u64, u32)> {
        let mut state = self.state();
        let entry = state.consumers.get_mut(&consumer)?;
        let granted = entry.passed_on(deliveries)?;
        Some((entry.shard, entry.attachment.queue, granted))
    }

    /// Sets a consumer's prefetch. Returns its shard and queue if the value has changed.
    pub(crate) fn limit(&self, consumer: u64, prefetch: Option<u16>) -> Option<(u32, u64)> {
        let mut state = self.state();
        let entry = state.consumers.get_mut(&consumer)?;
        let before = std::mem::replace(&mut entry.attachment.prefetch, prefetch);
        (before != prefetch).then_some((entry.shard, entry.attachment.queue))
    }

    /// Cancels a consumer whose queue is gone or has another, exclusive consumer. Returns its shard and queue, unless
    /// it was removed already.
    pub(crate) fn gone(&self, consumer: u64) -> Option<(u32, u64)> {
        let mut state = self.state();
        let entry = state.remove(consumer)?;
        let event = Event::ConsumerGone { channel: entry.channel, consumer: ConsumerId(consumer) };
        // The session may be closing.
        let _ = entry.events.send(event);
        Some((entry.shard, entry.attachment.queue))
    }

    /// Whether the resync report for a shard takes long to build.
    pub(crate) fn have_much_to_tell(&self, shard: u32) -> bool {
        self.state().holds.count(shard) > CLAIMED_TOGETHER
    }

    /// Builds the resync report for the leader of `term` in `epoch`. Returns `None` if that leader has had the report
    /// or has a successor. Epochs increase within a term.
    pub(crate) fn claims(&self, shard: u32, term: u64, epoch: u64) -> Option<ResyncReport> {
        let mut state = self.state();
        let told = state.told.entry(shard).or_default();
        if *told >= (term, epoch) {
            return None;
        }
        *told = (term, epoch);
        let (mut attachments, mut under_way, mut attaching) = (Vec::new(), Vec::new(), Vec::new());
        for (consumer, entry) in state.consumers.iter_mut().filter(|(_, entry)| entry.shard == shard) {
            // A consumer that is still attaching sends its own request. If reported, it could take a queue from its
            // exclusive consumer.
            if !entry.is_attached {
                attaching.push(*consumer);
                continue;
            }
            attachments.push(entry.attachment.clone());
            // The leader counts from this report, in which deliveries that were passed on are no longer in flight.
            entry.passed_on = Window::default();
            under_way.push((*consumer, entry.under_way.all()));
        }
        let held = state.holds.of_shard(shard);
        let getting = state.getting.iter().filter(|(_, of)| **of == shard).map(|(number, _)| *number).collect();
        Some(ResyncReport { epoch, attachments, held, getting, under_way, attaching })
    }
}

#[cfg(test)]
mod tests;
