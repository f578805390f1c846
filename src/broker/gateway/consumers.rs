//! Consumers of this node, and what they hold. What comes for them later is in `consumers/late.rs`.

mod late;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use ferrymq_core::{ConsumerId, Delivery, Event, EventSender, Memory, Settlement, Share, Work};
use ferrymq_queue::{Holding, QueueId, UnderWay, Window};

pub(crate) use self::late::Late;
use self::late::{Awaited, delivery};
use super::{
    apart::apart,
    holds::{Holds, NOBODY},
};
use crate::{
    counters::Counters,
    link::{Attachment, CLAIMED_TOGETHER, Claims},
    shard::Handed,
};

/// What is under way to one consumer at most, where its prefetch is not less.
const WINDOW: Window = Window { deliveries: 1024, bytes: 1 << 20 };
/// Bytes of the window that any consumer has, however many there are.
const LEAST_BYTES: u64 = 16 << 10;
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
    /// The memory of its window. Its front end has it, too, and may keep it longer.
    window: Arc<Share>,
    /// What there is for messages that are larger than its window.
    memory: Memory,
    late: Option<Awaited>,
    under_way: UnderWay,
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
        let mut state = self.state();
        state.last += 1;
        let consumer = state.last;
        let attachment = Attachment {
            queue: new.queue.get(),
            consumer,
            prefetch: new.prefetch,
            window: Window { bytes: if has_more { bytes } else { LEAST_BYTES }, ..WINDOW },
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
            window: Arc::new(memory),
            memory: new.memory,
            late: None,
            under_way: UnderWay::default(),
            passed_on: Window::default(),
        };
        state.of_sessions.insert((entry.session, consumer));
        state.consumers.insert(consumer, entry);
        attachment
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
    /// others. Gives false where one has heard of the others since: it does not know of this one, and is to be asked.
    pub(crate) fn is_attached(&self, consumer: u64, told: Option<(u64, u64)>) -> bool {
        let mut state = self.state();
        let State { consumers, told: now, .. } = &mut *state;
        // One that is gone was told so.
        let Some(entry) = consumers.get_mut(&consumer) else { return true };
        entry.is_attached = now.get(&entry.shard).copied() == told;
        entry.is_attached
    }

    /// Removes a consumer; gives its shard and queue, and what it holds and was yet to come: that is to be returned.
    pub(crate) fn remove(&self, consumer: u64) -> Option<(u32, u64, Vec<Holding>)> {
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

    /// Consumers of queues are to get nothing more: no leader hears of them from now on. Gives them, with their shards and
    /// queues.
    pub(crate) fn stop(&self) -> Vec<(u64, u32, u64)> {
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

    /// Messages for a consumer. Gives those that nobody takes, because it is gone: they are to be returned. And the one that is to
    /// come later, where there is one.
    pub(crate) fn deliver(
        &self,
        shard: u32,
        term: u64,
        consumer: u64,
        queue: QueueId,
        mut messages: Handed,
    ) -> (Vec<Holding>, Option<Late>) {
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

    /// A get took a message from the leader of this term. Gives false where another one has followed that, which does not
    /// know of it, or where somebody else has got the message since: then nothing was taken.
    pub(crate) fn took(&self, number: u64, term: u64, queue: QueueId, holding: Holding, session: u64) -> bool {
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

    /// These messages are being settled. Gives those that are given back, as they were held.
    pub(crate) fn settling(&self, from: (u32, QueueId), messages: &[u64], settlement: Settlement) -> Vec<Holding> {
        let mut state = self.state();
        // They may have come since it was looked what is still held.
        if state.holds.is_of_another_shard(from) {
            return Vec::new();
        }
        state.holds.settling(from.1, messages, settlement)
    }

    /// A session gives back those of these messages that no other one has got since. Gives them, as they were held.
    pub(crate) fn giving_back(&self, session: u64, from: (u32, QueueId), messages: &[u64]) -> Option<Vec<Holding>> {
        let mut state = self.state();
        let own = state.holds.still_held(session, from, messages.to_vec(), Settlement::Requeue)?;
        Some(state.holds.settling(from.1, &own, Settlement::Requeue))
    }

    /// These messages are settled. One that came again meanwhile is held anew, and stays so.
    pub(crate) fn release(&self, queue: QueueId, messages: &[u64]) {
        self.state().holds.release(queue, messages);
    }

    /// Which of these messages, of a shard and a queue, a session can still settle like this.
    pub(crate) fn still_held(
        &self,
        session: u64,
        from: (u32, QueueId),
        messages: Vec<u64>,
        settlement: Settlement,
    ) -> Option<Vec<u64>> {
        self.state().holds.still_held(session, from, messages, settlement)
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

    /// A consumer's queue is gone.
    pub(crate) fn gone(&self, consumer: u64) {
        if let Some(entry) = self.state().remove(consumer) {
            let event = Event::ConsumerGone { channel: entry.channel, consumer: ConsumerId(consumer) };
            // The session may be going.
            let _ = entry.events.send(event);
        }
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
        let (mut attachments, mut under_way) = (Vec::new(), Vec::new());
        // Who only wants to consume asks by itself: it could take a queue from who has it for itself.
        let attached = state.consumers.iter_mut().filter(|(_, entry)| entry.shard == shard && entry.is_attached);
        for (consumer, entry) in attached {
            attachments.push(entry.attachment.clone());
            // What was passed on is under way no more for who counts from here.
            entry.passed_on = Window::default();
            under_way.push((*consumer, entry.under_way.all()));
        }
        let held = state.holds.of_shard(shard);
        let getting = state.getting.iter().filter(|(_, of)| **of == shard).map(|(number, _)| *number).collect();
        Some(Claims { epoch, attachments, held, getting, under_way })
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use ferrymq_core::{ExchangeName, Message, Properties, RoutingKey};
    use ferrymq_queue::{
        CommandWriter, Consumer, ConsumerKey, Effects, Handout, Moment, Request, ShardMachine, encode_message,
        encode_request,
    };

    use super::*;
    use crate::link::Claimed;

    const GRANT_AT: Window = Window { deliveries: WINDOW.deliveries / GRANTS, bytes: WINDOW.bytes / GRANTS as u64 };

    #[test]
    fn an_answer_to_giving_back_leaves_alone_what_came_again() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let take = |session| {
            let number = consumers.get_begins(1);
            assert!(consumers.took(number, 5, queue, Holding { message: 7, returns: 0 }, session));
        };
        take(3);
        consumers.settling((1, queue), &[7], Settlement::Requeue);
        take(4);
        consumers.release(queue, &[7]);
        let still_held = |session, settlement| consumers.still_held(session, (1, queue), vec![7], settlement);
        assert_eq!(still_held(4, Settlement::Requeue), Some(vec![7]));
        assert_eq!(still_held(3, Settlement::Requeue), None, "another session has it by now");
        consumers.settling((1, queue), &[7], Settlement::Accept);
        consumers.release(queue, &[7]);
        assert_eq!(still_held(4, Settlement::Requeue), None);
    }

    #[test]
    fn a_session_that_ends_leaves_a_message_with_who_got_it_meanwhile() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let take = |session, message, returns| {
            assert!(consumers.took(consumers.get_begins(1), 1, queue, Holding { message, returns }, session));
        };
        take(3, 1, 0);
        take(3, 2, 0);
        assert_eq!(consumers.remove_session(3).held, [(1, queue, vec![1, 2])]);
        take(4, 1, 1);
        assert_eq!(consumers.giving_back(3, (1, queue), &[1, 2]), Some(vec![Holding { message: 2, returns: 0 }]));
        assert_eq!(consumers.remove_session(4).held, [(1, queue, vec![1])]);
    }

    #[test]
    fn what_is_held_of_a_lost_shard_settles_nothing_in_the_one_in_its_place() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let take = |shard, message| {
            let number = consumers.get_begins(shard);
            assert!(consumers.took(number, 1, queue, Holding { message, returns: 0 }, 3));
        };
        take(5, 1);
        take(5, 2);
        take(13, 1);
        let still_held = |shard, messages, settlement| consumers.still_held(3, (shard, queue), messages, settlement);
        assert_eq!(still_held(13, vec![1], Settlement::Requeue), Some(vec![1]), "the new one may be settled first");
        assert_eq!(still_held(5, vec![1, 2], Settlement::Accept), None, "they were lost");
        assert!(consumers.settling((5, queue), &[1], Settlement::Requeue).is_empty());
    }

    /// Its leader took it for lost, and takes it back only as it was handed out last.
    #[test]
    fn what_comes_late_leaves_a_message_with_who_got_it_since() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let [first, again] = [0, 1].map(|returns| Holding { message: 1, returns });
        let late = consumers.get_begins(1);
        assert!(consumers.took(consumers.get_begins(1), 1, queue, again, 2));
        assert!(!consumers.took(late, 1, queue, first, 3));
        deliver(&consumers, consumer(&consumers, queue), 1, 1);
        assert_eq!(consumers.still_held(2, (1, queue), vec![1], Settlement::Requeue), Some(vec![1]));
        assert_eq!(consumers.settling((1, queue), &[1], Settlement::Requeue), [again]);
    }

    fn wants_to_consume(consumers: &Consumers, queue: QueueId) -> u64 {
        let (events, _events) = ferrymq_core::events();
        let new = NewConsumer {
            session: 1,
            channel: 1,
            events,
            shard: 1,
            queue,
            prefetch: None,
            priority: 0,
            exclusive: false,
            memory: Memory::default(),
        };
        consumers.add(new).consumer
    }

    fn consumer(consumers: &Consumers, queue: QueueId) -> u64 {
        let consumer = wants_to_consume(consumers, queue);
        assert!(consumers.is_attached(consumer, consumers.told(1)));
        consumer
    }

    #[test]
    fn no_consumer_or_get_has_the_number_of_one_of_an_earlier_run() {
        let [earlier, later] = [7, 8].map(|run| {
            let consumers = Consumers::default();
            consumers.begin(run);
            consumers
        });
        for _ in 0..5000 {
            earlier.get_begins(1);
        }
        assert!(earlier.get_begins(1) < later.get_begins(1));
        assert!(earlier.get_begins(1) < wants_to_consume(&later, QueueId::MIN));
    }

    #[test]
    fn a_new_leader_hears_of_consumers_that_are_attached_and_not_of_one_that_wants_to_be() {
        let consumers = Consumers::default();
        let waiting = wants_to_consume(&consumers, QueueId::MIN);
        let hears = |term| consumers.claims(1, term, 0).unwrap().attachments.len();
        let asked = consumers.told(1);
        assert_eq!(hears(2), 0);
        assert!(!consumers.is_attached(waiting, asked), "that leader does not know of it");
        assert!(consumers.is_attached(waiting, consumers.told(1)));
        assert_eq!(hears(3), 1);
    }

    fn message(bytes: usize) -> Message {
        Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body: Bytes::from(vec![0; bytes]),
        }
    }

    fn deliver(consumers: &Consumers, consumer: u64, size: u64, count: u32) {
        let mut bytes = BytesMut::new();
        encode_message(&message(usize::try_from(size).unwrap()), &mut bytes);
        let handed = |message| (Holding { message, returns: 0 }, bytes.clone().freeze());
        consumers.deliver(1, 1, consumer, QueueId::MIN, (1..=u64::from(count)).map(handed).collect());
    }

    #[test]
    fn what_was_passed_on_is_granted_by_its_bytes_or_by_its_deliveries() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let consumer = consumer(&consumers, queue);
        deliver(&consumers, consumer, GRANT_AT.bytes / 2, 2);
        assert_eq!(consumers.passed_on(consumer, 1), None);
        assert_eq!(consumers.passed_on(consumer, 1), Some((1, queue.get(), 2)));
        deliver(&consumers, consumer, 1, GRANT_AT.deliveries);
        assert_eq!(consumers.passed_on(consumer, GRANT_AT.deliveries - 1), None);
        assert_eq!(consumers.passed_on(consumer, 1), Some((1, queue.get(), GRANT_AT.deliveries)));
    }

    #[test]
    fn many_consumers_have_small_windows_and_get_all_the_same() {
        let windows = Memory::new(64 * WINDOW.bytes);
        let consumers = Consumers::new(windows.clone());
        let all: Vec<u64> = (0..1000).map(|_| consumer(&consumers, QueueId::MIN)).collect();
        let attached = consumers.claims(1, 1, 1).unwrap().attachments;
        let of = |consumer: &u64| attached.iter().find(|it| it.consumer == *consumer).unwrap().window.bytes;
        assert_eq!((of(&all[0]), of(&all[999])), (WINDOW.bytes, LEAST_BYTES));
        let sum: u64 = all.iter().map(of).sum();
        assert!(sum <= windows.most() + 1000 * LEAST_BYTES, "{sum} bytes");
        deliver(&consumers, all[999], LEAST_BYTES, 1);
        assert!(consumers.passed_on(all[999], 1).is_some(), "its leader waits for that");
        for consumer in all {
            consumers.remove(consumer);
        }
        assert_eq!(windows.taken(), 0);
    }

    #[test]
    fn a_window_that_is_kept_stays_taken_when_its_consumer_has_gone() {
        let windows = Memory::new(64 * WINDOW.bytes);
        let consumers = Consumers::new(windows.clone());
        let gone = consumer(&consumers, QueueId::MIN);
        let kept = consumers.window(gone);
        consumers.remove(gone);
        assert_eq!(windows.taken(), WINDOW.bytes);
        drop(kept);
        assert_eq!(windows.taken(), 0);
    }

    #[test]
    fn a_new_leader_is_told_what_is_under_way_and_not_what_was_passed_on_before() {
        let consumers = Consumers::default();
        let consumer = consumer(&consumers, QueueId::MIN);
        deliver(&consumers, consumer, 0, 3);
        assert_eq!(consumers.passed_on(consumer, 1), None);
        let claims = consumers.claims(1, 2, 0).unwrap();
        let [(of, all)] = claims.under_way[..] else { panic!("{claims:?}") };
        assert_eq!((of, all.deliveries), (consumer, 2));
        deliver(&consumers, consumer, GRANT_AT.bytes, 1);
        assert_eq!(consumers.passed_on(consumer, 3), None, "it came from an earlier leader");
    }

    #[test]
    fn a_leader_hears_that_what_came_for_a_consumer_that_is_gone_is_on_its_way_back() {
        let consumers = Consumers::default();
        let consumer = consumer(&consumers, QueueId::MIN);
        consumers.remove(consumer).unwrap();
        let holding = Holding { message: 7, returns: 0 };
        assert_eq!(consumers.deliver(1, 1, consumer, QueueId::MIN, vec![(holding, Bytes::new())]).0, [holding]);
        let claimed = vec![Claimed { holding, given_back: true }];
        assert_eq!(consumers.claims(1, 2, 0).unwrap().held, [(QueueId::MIN.get(), consumer, claimed)]);
    }

    #[test]
    fn who_leads_after_a_broker_that_stops_hears_what_its_consumers_hold_and_delivers_nothing_more() {
        let consumers = Consumers::default();
        let consumer = consumer(&consumers, QueueId::MIN);
        deliver(&consumers, consumer, 1, 2);
        assert_eq!(consumers.stop(), [(consumer, 1, QueueId::MIN.get())]);
        let claims = consumers.claims(1, 2, 0).unwrap();
        assert_eq!((claims.attachments.len(), claims.held.len()), (0, 1));
    }

    #[test]
    fn a_leader_is_answered_whenever_it_asks_and_one_that_is_followed_by_another_is_not() {
        let consumers = Consumers::default();
        let consumer = consumer(&consumers, QueueId::MIN);
        let answers = |term, epoch| consumers.claims(1, term, epoch).is_some();
        assert!(answers(2, 1) && !answers(2, 1));
        assert!(answers(2, 2) && !answers(2, 1), "that question came late");
        assert!(!answers(1, 3));
        deliver(&consumers, consumer, 1, 1);
        let still_held = consumers.still_held(1, (1, QueueId::MIN), vec![1], Settlement::Requeue);
        assert_eq!(still_held, None, "the next leader gives it to somebody else");
    }

    #[test]
    fn a_big_message_comes_also_behind_small_ones_of_its_entry() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let consumer = consumer(&consumers, queue);
        let mut commands = CommandWriter::default();
        [1, 1, 1, 1, 1, 3 << 20].into_iter().for_each(|bytes| commands.enqueue(queue, &message(bytes)));
        let mut entry = BytesMut::new();
        encode_request(&Request { node: 1, session: 1, sequence: 1, commands: commands.take() }, &mut entry);
        let entry = entry.freeze();
        let mut shard = ShardMachine::default();
        shard.apply(Moment { entry: 1, term: 1, time: 1 }, entry.clone(), &mut Effects::default());
        let (stored, opened) = (shard.queue(queue).unwrap(), shard.open(1, entry));

        let (mut handout, key) = (Handout::default(), ConsumerKey { node: 1, consumer });
        let attached = Consumer { key, prefetch: None, window: WINDOW, priority: 0, exclusive: false };
        assert!(handout.attach(attached, UnderWay::default()));
        let mut came = 0;
        while came < 6 {
            let mut handed = Vec::new();
            handout.hand_out(stored, |place| opened.message(queue, place.ordinal).cloned(), &mut handed);
            assert!(!handed.is_empty(), "it is silent after {came}");
            came += handed.len();
            let messages = handed.into_iter().map(|handed| (handed.holding, handed.message));
            let count = messages.len() as u32;
            consumers.deliver(1, 1, consumer, queue, messages.collect());
            // The client takes all at once.
            if let Some((_, _, granted)) = consumers.passed_on(consumer, count) {
                handout.grant(key, granted);
            }
        }
    }
}
