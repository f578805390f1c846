//! Consumers of this node, and what they hold. What comes for them later is in `consumers/late.rs`.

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
    link::{Activation, Attachment, CLAIMED_TOGETHER, Claims},
    shard::Handed,
};

/// What is under way to one consumer at most, where its prefetch is not less.
const WINDOW: Window = Window { deliveries: 1024, bytes: 1 << 20 };
/// Bytes of the window that any consumer has, however many there are.
pub(super) const LEAST_BYTES: u64 = 16 << 10;
/// Bytes that a delivery takes beside its message, about: while it waits for room on its channel, or as frames with the tag of its
/// consumer. That is thirty times what an empty message has.
pub(crate) const DELIVERY_BYTES: u64 = 512;
/// A consumer has one of so many parts of the memory that others have left for windows. So the first ones have large windows,
/// and all together never more than there is, but for the least.
const PARTS: u64 = 16;
/// Grants are told when one of so many parts of the window has gathered.
const GRANTS: u32 = 4;

/// Consumers and gets that a run has at most for each millisecond that it lasts, as a power of two.
const IN_A_MILLISECOND: u32 = 20;

/// Consumers of this node, and what is counted as messages pass.
#[derive(Debug, Default)]
pub(crate) struct Consumers {
    state: Mutex<State>,
    /// Consumers that are kept elsewhere.
    of_logs: AtomicU64,
    /// The node stops: those are sent nothing more.
    is_stopped: AtomicBool,
    counters: Counters,
    /// The memory of windows. It is taken as a whole when a consumer comes, so that no message costs anything.
    windows: Memory,
}

#[derive(Debug, Default)]
struct State {
    last: u64,
    consumers: HashMap<u64, Entry>,
    /// Session and consumer.
    of_sessions: BTreeSet<(u64, u64)>,
    holds: Holds,
    /// What came for a consumer behind a message that was put off. Whoever brings that one takes it, also of one that is gone.
    behind: HashMap<u64, Handed>,
    /// The shards of gets that are under way, by their numbers.
    getting: BTreeMap<u64, u32>,
    /// The leader that each shard's consumers were made known to: its term, and its epoch.
    told: HashMap<u32, (u64, u64)>,
}

impl State {
    fn remove(&mut self, consumer: u64) -> Option<Entry> {
        let entry = self.consumers.remove(&consumer)?;
        self.of_sessions.remove(&(entry.session, consumer));
        Some(entry)
    }

    /// Whether the leader of this term is followed by another one, to which the consumers were made known.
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
    /// A leader let it consume; else it only wants to.
    is_attached: bool,
    /// When it last became the single active consumer.
    activation: Option<Activation>,
    /// The memory of its window. Its front end has it, too, and may keep it longer.
    window: Arc<Share>,
    /// What there is for messages that are larger than its window.
    memory: Memory,
    late: Option<Awaited>,
    under_way: InFlight,
    /// Passed on, and not granted again yet.
    passed_on: Window,
}

impl Entry {
    fn count_passed_on(&mut self, deliveries: u32) {
        self.passed_on.bytes += self.under_way.passed_on(deliveries);
        self.passed_on.deliveries += deliveries;
    }

    /// So many deliveries were passed on; gives how many are to be granted, where it is time.
    fn passed_on(&mut self, deliveries: u32) -> Option<u32> {
        self.count_passed_on(deliveries);
        // A leader that was told only the sum of what is under way would take all its bytes off, and what it sent then would
        // gather behind the one that is to come later.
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
    /// What it holds, by shard and queue.
    pub(crate) held: Vec<(u32, QueueId, Vec<u64>)>,
}

/// A consumer to be.
pub(crate) struct NewConsumer {
    pub(crate) session: u64,
    pub(crate) channel: u16,
    pub(crate) events: EventSender,
    pub(crate) shard: u32,
    pub(crate) queue: QueueId,
    pub(crate) prefetch: Option<u16>,
    pub(crate) priority: i32,
    pub(crate) exclusive: bool,
    /// What there is for messages that are larger than its window.
    pub(crate) memory: Memory,
}

impl Consumers {
    /// Without any yet; their windows have this memory.
    pub(crate) fn new(windows: Memory) -> Self {
        Self { windows, ..Self::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// A run of this node begins. Its consumers and gets have numbers that those of earlier runs had not, which leaders may
    /// know of still: who began with the number of another one would get what that one consumed, or keep what it held.
    pub(crate) fn begin(&self, run: u64) {
        // Runs are numbered by the milliseconds since 1970.
        self.state().last = run << IN_A_MILLISECOND;
    }

    /// How many consumers there are, those included that are kept elsewhere.
    pub(crate) fn count(&self) -> u64 {
        self.state().consumers.len() as u64 + self.of_logs.load(Ordering::Relaxed)
    }

    /// A consumer that is kept elsewhere has come.
    pub(crate) fn came_elsewhere(&self) {
        self.of_logs.fetch_add(1, Ordering::Relaxed);
    }

    /// One of those has gone.
    pub(crate) fn gone_elsewhere(&self) {
        self.of_logs.fetch_sub(1, Ordering::Relaxed);
    }

    /// A number for a consumer that is kept elsewhere.
    pub(crate) fn next_number(&self) -> u64 {
        let mut state = self.state();
        state.last += 1;
        state.last
    }

    /// Makes a consumer, which is to be attached like this.
    pub(crate) fn add(&self, new: NewConsumer) -> Attachment {
        let mut memory = self.windows.share(Work::Reading);
        let left = self.windows.most().saturating_sub(self.windows.taken());
        let bytes = (left / PARTS).min(WINDOW.bytes);
        // Another one may come at the same time, and take it.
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

    /// How a consumer is to be attached by now; nothing where it is gone, or is to get nothing more.
    pub(crate) fn wanted(&self, consumer: u64) -> Option<Attachment> {
        self.state().consumers.get(&consumer).filter(|_| !self.is_stopped()).map(|entry| entry.attachment.clone())
    }

    /// The memory of a consumer's window.
    pub(crate) fn window(&self, consumer: u64) -> Option<Arc<Share>> {
        self.state().consumers.get(&consumer).map(|entry| Arc::clone(&entry.window))
    }

    /// The leader that a shard's consumers were made known to last: its term, and its epoch.
    pub(crate) fn told(&self, shard: u32) -> Option<(u64, u64)> {
        self.state().told.get(&shard).copied()
    }

    /// A leader has attached a consumer, which was asked when leaders had been told so much: later ones hear of it as of all
    /// others. Returns false where one has heard of the others since: it does not know of this one, and is to be asked.
    pub(crate) fn is_attached(&self, consumer: u64, told: Option<(u64, u64)>) -> bool {
        let mut state = self.state();
        let State { consumers, told: now, .. } = &mut *state;
        // One that is gone was told so.
        let Some(entry) = consumers.get_mut(&consumer) else { return true };
        entry.is_attached = now.get(&entry.shard).copied() == told;
        entry.is_attached
    }

    /// Removes a consumer; gives its shard and queue, and what it holds and was yet to come: that is to be returned.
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

    /// Whether consumers are to get nothing more.
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Consumers are to get nothing more. No leader hears of those of queues from now on: gives them, with their shards and
    /// queues.
    pub(crate) fn stop(&self) -> Vec<(u64, u32, u64)> {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.state().consumers.values_mut().for_each(|entry| entry.is_attached = false);
        self.attached()
    }

    /// Removes a session's consumers, and gives them; and what it holds.
    pub(crate) fn remove_session(&self, session: u64) -> Left {
        let mut state = self.state();
        let of_session = state.of_sessions.range((session, 0)..=(session, u64::MAX));
        let of_session: Vec<u64> = of_session.map(|(_, consumer)| *consumer).collect();
        let removed = of_session.into_iter().filter_map(|id| Some((id, state.remove(id)?)));
        let consumers = removed.map(|(id, entry)| (id, entry.shard, entry.attachment.queue)).collect();
        let held = state.holds.end_session(session);
        Left { consumers, held }
    }

    /// Messages for a consumer. Returns those that nobody takes, because it is gone: they are to be returned. And the one that is to
    /// come later, where there is one.
    pub(crate) fn deliver(
        &self,
        shard: u32,
        term: u64,
        consumer: u64,
        queue: QueueId,
        mut messages: Handed,
    ) -> (Vec<Unsettled>, Option<Late>) {
        apart(&mut messages);
        let mut state = self.state();
        // From a leader that another one has followed: that one does not know of it, and hands it out itself.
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
            // Its leader counts the same, whatever comes of it here.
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
        // The session may be going; what it holds goes back when it has gone.
        let _ = entry.events.send(event);
    }

    /// A get begins; gives its number.
    pub(crate) fn get_begins(&self, shard: u32) -> u64 {
        let mut state = self.state();
        state.last += 1;
        let number = state.last;
        state.getting.insert(number, shard);
        number
    }

    /// A get took a message from the leader of this term. Returns false where another one has followed that, which does not
    /// know of it, or where somebody else has got the message since: then nothing was taken.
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

    /// A get has ended. Gives its shard where it is not known what it took.
    pub(crate) fn get_ends(&self, number: u64) -> Option<u32> {
        self.state().getting.remove(&number)
    }

    /// A session settles these messages, as they were handed to it. Returns those that it can still settle like this, and those of
    /// them that are held, as they are. That is one step, as any of them may come again at any moment.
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

    /// A session gives back those of these messages that no other one has got since. Gives them, as they were held.
    pub(crate) fn giving_back(&self, session: u64, from: (u32, QueueId), messages: &[u64]) -> Option<Vec<Unsettled>> {
        let mut state = self.state();
        let own = state.holds.with_session(session, from, messages)?;
        Some(state.holds.settling(from.1, &own, Settlement::Requeue))
    }

    /// These messages are settled. One that came again meanwhile is held anew, and stays so.
    pub(crate) fn release(&self, queue: QueueId, messages: &[Unsettled]) {
        self.state().holds.release(queue, messages);
    }

    /// Lets go of the room for what was held once.
    pub(crate) fn shrink(&self) {
        self.state().holds.shrink();
    }

    /// A consumer passed on so many deliveries. Gives shard, queue and number, where it is time to tell the leader.
    pub(crate) fn passed_on(&self, consumer: u64, deliveries: u32) -> Option<(u32, u64, u32)> {
        let mut state = self.state();
        let entry = state.consumers.get_mut(&consumer)?;
        let granted = entry.passed_on(deliveries)?;
        Some((entry.shard, entry.attachment.queue, granted))
    }

    /// A consumer may hold so many from now on. Gives shard and queue, where that is new.
    pub(crate) fn limit(&self, consumer: u64, prefetch: Option<u16>) -> Option<(u32, u64)> {
        let mut state = self.state();
        let entry = state.consumers.get_mut(&consumer)?;
        let before = std::mem::replace(&mut entry.attachment.prefetch, prefetch);
        (before != prefetch).then_some((entry.shard, entry.attachment.queue))
    }

    /// A consumer's queue is gone, or is another one's alone. Gives shard and queue, where that is new.
    pub(crate) fn gone(&self, consumer: u64) -> Option<(u32, u64)> {
        let mut state = self.state();
        let entry = state.remove(consumer)?;
        let event = Event::ConsumerGone { channel: entry.channel, consumer: ConsumerId(consumer) };
        // The session may be going.
        let _ = entry.events.send(event);
        Some((entry.shard, entry.attachment.queue))
    }

    /// Whether it takes long to put together what a leader of a shard is to know.
    pub(crate) fn have_much_to_tell(&self, shard: u32) -> bool {
        self.state().holds.count(shard) > CLAIMED_TOGETHER
    }

    /// What a leader of a shard is to know, in its epoch, or `None` where it was told, or is followed by another one. While it
    /// leads, its epochs go up.
    pub(crate) fn claims(&self, shard: u32, term: u64, epoch: u64) -> Option<Claims> {
        let mut state = self.state();
        let told = state.told.entry(shard).or_default();
        if *told >= (term, epoch) {
            return None;
        }
        *told = (term, epoch);
        let (mut attachments, mut under_way, mut attaching) = (Vec::new(), Vec::new(), Vec::new());
        for (consumer, entry) in state.consumers.iter_mut().filter(|(_, entry)| entry.shard == shard) {
            // Who only wants to consume asks by itself: it could take a queue from who has it for itself.
            if !entry.is_attached {
                attaching.push(*consumer);
                continue;
            }
            attachments.push(entry.attachment.clone());
            // What was passed on is under way no more for who counts from here.
            entry.passed_on = Window::default();
            under_way.push((*consumer, entry.under_way.all()));
        }
        let held = state.holds.of_shard(shard);
        let getting = state.getting.iter().filter(|(_, of)| **of == shard).map(|(number, _)| *number).collect();
        Some(Claims { epoch, attachments, held, getting, under_way, attaching })
    }
}

#[cfg(test)]
mod tests;
