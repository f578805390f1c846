//! The waiters that are notified when a request has been applied.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use ferrymq_core::{Confirmation, Event, EventSender, Message, Tag, VirtualHostName};
use ferrymq_queue::{CommandResult, OpenedEntry, QueueId, Unsettled, decode_message};
use tokio::sync::{Semaphore, oneshot};

use super::Consumers;
use crate::counters::Count;

/// Bytes of a [`Publisher`] and what it points to. A pending publish keeps them alive after its session has ended.
const PUBLISHER_BYTES: usize = 150;

/// One session's publishing state: where its confirms go, and how much it may have in flight.
#[derive(Debug)]
pub(crate) struct Publisher {
    pub(crate) virtual_host: VirtualHostName,
    /// Weak, because a publish outlives its session while its shard has no leader, and would keep 2 KiB of the channel
    /// alive.
    pub(crate) events: Weak<EventSender>,
    /// Bytes that the session may still put in flight.
    pub(crate) room: Semaphore,
    /// A message whose queue was deleted is routed again. Otherwise it is rejected.
    pub(crate) reroutes: bool,
}

/// A message that went to several queues, and is confirmed when all of them have it.
#[derive(Debug)]
pub(crate) struct Several {
    /// Queues that it went to.
    queues: Mutex<Vec<QueueId>>,
    /// The length of `queues`, readable without the lock.
    listed: AtomicUsize,
    /// The number of queues whose outcome is still unknown.
    left: AtomicUsize,
    /// At least one queue has stored the message.
    kept: AtomicBool,
    /// A queue that still exists will never get the message, so it is not confirmed even if others have it.
    refused: AtomicBool,
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) tag: Option<Tag>,
    pub(crate) room: u32,
    /// The partition that its publisher named.
    pub(crate) partition: Option<u32>,
}

/// A party that waits for the outcome of a request.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// A publish to a single queue.
    Published { queue: QueueId, publisher: Arc<Publisher>, tag: Option<Tag>, room: u32, partition: Option<u32> },
    /// A publish to one of several queues. The memory that all copies share is charged to the first copy in each shard,
    /// as any shard may be the one that keeps it for long.
    PublishedToOneOf { queue: QueueId, several: Arc<Several>, is_first: bool },
    /// A settlement. Once it is applied, these deliveries are released.
    Settled { queue: QueueId, messages: Vec<Unsettled> },
    /// A caller that waits until the request is applied.
    Done(oneshot::Sender<()>),
    /// A caller that waits for the results of the request.
    Results(oneshot::Sender<Arc<[CommandResult]>>),
}

/// The waiters of one request.
#[derive(Default)]
pub(super) struct Waiters {
    pub(super) list: Vec<Waiter>,
    /// The memory that the publishes among them use. Other waiters do not count, as backpressure does not apply to
    /// them.
    pub(super) bytes: usize,
}

impl Waiters {
    /// Adds a waiter, and returns the bytes charged for it.
    pub(super) fn push(&mut self, waiter: Waiter) -> usize {
        let bytes = match &waiter {
            Waiter::Published { publisher, .. } => match self.list.last() {
                Some(Waiter::Published { publisher: last, .. }) if Arc::ptr_eq(last, publisher) => size_of::<Waiter>(),
                _ => size_of::<Waiter>() + PUBLISHER_BYTES,
            },
            Waiter::PublishedToOneOf { several, is_first: true, .. } => size_of::<Waiter>() + several.bytes(),
            Waiter::PublishedToOneOf { is_first: false, .. } => size_of::<Waiter>(),
            Waiter::Settled { .. } | Waiter::Done(_) | Waiter::Results(_) => 0,
        };
        self.list.push(waiter);
        self.bytes += bytes;
        bytes
    }
}

impl Several {
    pub(crate) fn new(
        queues: Vec<QueueId>,
        publisher: Arc<Publisher>,
        tag: Option<Tag>,
        room: u32,
        partition: Option<u32>,
    ) -> Self {
        let (left, kept, refused) = (AtomicUsize::new(queues.len()), AtomicBool::default(), AtomicBool::default());
        let listed = AtomicUsize::new(queues.len());
        Self { queues: Mutex::new(queues), listed, left, kept, refused, publisher, tag, room, partition }
    }

    /// Returns the waiter for the copy for `queue`, which is put after the copies for the queues in `before`.
    pub(crate) fn waiter(self: &Arc<Self>, (queue, shard): (QueueId, u32), before: &[(QueueId, u32)]) -> Waiter {
        // Searching backwards, all copies for a shard together visit each queue at most once.
        let is_first = before.iter().rev().all(|(_, other)| *other != shard);
        Waiter::PublishedToOneOf { queue, several: self.clone(), is_first }
    }

    /// Returns the memory that this uses until the last queue has the message.
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.listed.load(Ordering::Relaxed) * size_of::<QueueId>() + PUBLISHER_BYTES
    }

    /// Adds `queues` to the message's destinations, and returns those that are new.
    pub(crate) fn goes_to(&self, mut queues: Vec<(QueueId, u32)>) -> Vec<(QueueId, u32)> {
        let mut known = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let before: HashSet<QueueId> = known.iter().copied().collect();
        queues.retain(|(queue, _)| !before.contains(queue));
        known.extend(queues.iter().map(|(queue, _)| *queue));
        self.listed.store(known.len(), Ordering::Relaxed);
        self.left.fetch_add(queues.len(), Ordering::AcqRel);
        queues
    }

    /// Returns the message's queues, except those in `gone`.
    pub(crate) fn went_to_beside(&self, gone: &HashSet<QueueId>) -> HashSet<QueueId> {
        let known = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        known.iter().copied().filter(|queue| !gone.contains(queue)).collect()
    }

    /// Records the outcome for one queue. Returns the message's overall outcome once all are known.
    fn decided(&self, outcome: Confirmation) -> Option<Confirmation> {
        if outcome == Confirmation::Stored {
            self.kept.store(true, Ordering::Relaxed);
        }
        if self.left.fetch_sub(1, Ordering::AcqRel) > 1 {
            return None;
        }
        let is_stored = self.kept.load(Ordering::Relaxed) && !self.refused.load(Ordering::Relaxed);
        Some(if is_stored { Confirmation::Stored } else { Confirmation::Rejected })
    }
}

/// A message that arrived after some of its queues were deleted, with its pending confirm.
pub(crate) struct Missed {
    pub(crate) several: Arc<Several>,
    pub(crate) gone: HashSet<QueueId>,
    pub(crate) message: Message,
}

/// Splits a request's waiters into the messages whose queues are gone, and the other waiters. Each message is listed
/// once, however many queues it missed: the queues of many clients can be deleted together.
pub(crate) fn missed(waiters: Vec<Waiter>, commands: Bytes, gone: &[QueueId]) -> (Vec<Missed>, Vec<Waiter>) {
    let request = OpenedEntry::of_request(commands);
    let gone: HashSet<QueueId> = gone.iter().copied().collect();
    let mut ordinals: HashMap<QueueId, u32> = HashMap::new();
    // The index of each message in `missed`, by the address of its `Several`.
    let mut places: HashMap<usize, usize> = HashMap::new();
    let (mut missed, mut others): (Vec<Missed>, Vec<Waiter>) = (Vec::new(), Vec::new());
    for waiter in waiters {
        let (queue, several) = match waiter {
            Waiter::Published { queue, publisher, tag, room, partition } if gone.contains(&queue) => {
                (queue, Arc::new(Several::new(vec![queue], publisher, tag, room, partition)))
            }
            Waiter::PublishedToOneOf { queue, several, .. } if gone.contains(&queue) => (queue, several),
            other => {
                others.push(other);
                continue;
            }
        };
        // A queue's waiters are in the same order as its messages.
        let ordinal = ordinals.entry(queue).or_default();
        let message = request.message(queue, *ordinal);
        *ordinal += 1;
        let address = Arc::as_ptr(&several).addr();
        if let Some(known) = places.get(&address).and_then(|place| missed.get_mut(*place)) {
            known.gone.insert(queue);
            continue;
        }
        match message.cloned().map(decode_message) {
            Some(Ok(message)) => {
                places.insert(address, missed.len());
                missed.push(Missed { several, gone: HashSet::from([queue]), message });
            }
            unread => tracing::error!(%queue, ?unread, "a message that was published here cannot be read"),
        }
    }
    (missed, others)
}

/// Confirms of one channel that go out together.
type Gathered = (Arc<Publisher>, u16, Vec<(u64, Confirmation)>);

/// Notifies `waiters` of `outcome`. Confirms for one channel are sent together.
pub(crate) fn complete(waiters: Vec<Waiter>, outcome: Confirmation, consumers: &Consumers) {
    let mut confirms: Option<Gathered> = None;
    let flush = |confirms: &mut Option<Gathered>| {
        if let Some((publisher, channel, confirms)) = confirms.take() {
            let stored = confirms.iter().filter(|(_, outcome)| *outcome == Confirmation::Stored).count();
            // Count first, so that a client that has its confirm finds it counted.
            consumers.counters().add(Count::Confirmed, stored as u64);
            // The session may be gone.
            if let Some(events) = publisher.events.upgrade() {
                let _ = events.send(Event::Confirms { channel, confirms });
            }
        }
    };
    for waiter in waiters {
        let (publisher, tag, room, outcome) = match waiter {
            Waiter::Published { publisher, tag, room, .. } => (publisher, tag, room, outcome),
            Waiter::PublishedToOneOf { several, .. } => {
                let Some(outcome) = several.decided(outcome) else { continue };
                (several.publisher.clone(), several.tag, several.room, outcome)
            }
            Waiter::Settled { queue, messages } => {
                consumers.release(queue, &messages);
                continue;
            }
            // If the request had any results, the waiter would have received them already.
            Waiter::Results(tell) => {
                if outcome == Confirmation::Stored {
                    let _ = tell.send(Arc::from([]));
                }
                continue;
            }
            Waiter::Done(tell) => {
                if outcome == Confirmation::Stored {
                    // The receiver may have been dropped.
                    let _ = tell.send(());
                }
                continue;
            }
        };
        publisher.room.add_permits(room as usize);
        let Some(Tag { channel, sequence }) = tag else { continue };
        match &mut confirms {
            Some((known, same, list)) if Arc::ptr_eq(known, &publisher) && *same == channel => {
                list.push((sequence, outcome));
            }
            _ => {
                flush(&mut confirms);
                confirms = Some((publisher, channel, vec![(sequence, outcome)]));
            }
        }
    }
    flush(&mut confirms);
}

/// Notifies `waiters` that their commands will never take effect, although their queues exist or may have been
/// replaced.
pub(crate) fn refuse(waiters: Vec<Waiter>, consumers: &Consumers) {
    for waiter in &waiters {
        if let Waiter::PublishedToOneOf { several, .. } = waiter {
            several.refused.store(true, Ordering::Relaxed);
        }
    }
    complete(waiters, Confirmation::Rejected, consumers);
}

/// Returns a waiter, and a receiver that fires when its request is applied.
pub(crate) fn done() -> (Waiter, oneshot::Receiver<()>) {
    let (tell, told) = oneshot::channel();
    (Waiter::Done(tell), told)
}

#[cfg(test)]
mod tests {
    use ferrymq_core::{ExchangeName, Properties, RoutingKey, events};
    use ferrymq_queue::CommandWriter;

    use super::*;

    fn message(text: &'static str) -> Message {
        Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body: Bytes::from_static(text.as_bytes()),
            annotations: None,
        }
    }

    fn publisher() -> (Arc<Publisher>, Arc<EventSender>, ferrymq_core::EventReceiver) {
        let (sender, receiver) = events();
        let (virtual_host, sender) = (VirtualHostName::root(), Arc::new(sender));
        (
            Arc::new(Publisher {
                virtual_host,
                events: Arc::downgrade(&sender),
                room: Semaphore::new(0),
                reroutes: true,
            }),
            sender,
            receiver,
        )
    }

    #[test]
    fn messages_for_a_queue_that_is_gone_are_found_again_with_who_waits_for_them() {
        let (gone, there) = (QueueId::MIN, QueueId::MAX);
        let (publisher, _sender, _events) = publisher();
        let (mut commands, mut waiters) = (CommandWriter::default(), Vec::new());
        for (sequence, (queue, text)) in (1..).zip([(gone, "a"), (there, "b"), (gone, "c")]) {
            commands.enqueue(queue, &message(text));
            let tag = Some(Tag { channel: 1, sequence });
            waiters.push(Waiter::Published { queue, publisher: publisher.clone(), tag, room: 1, partition: None });
        }
        let (missed, others) = missed(waiters, commands.take(), &[gone]);
        let found: Vec<(Option<u64>, &[u8])> =
            missed.iter().map(|it| (it.several.tag.map(|tag| tag.sequence), &it.message.body[..])).collect();
        assert_eq!(found, [(Some(1), &b"a"[..]), (Some(3), &b"c"[..])]);
        assert_eq!(others.len(), 1);
    }

    #[test]
    fn a_message_that_missed_many_queues_is_there_once() {
        let queues: Vec<QueueId> = (1..=100).filter_map(QueueId::new).collect();
        let (publisher, _sender, _events) = publisher();
        let several = ["a", "b"].map(|text| {
            let several = Several::new(queues.clone(), publisher.clone(), None, 1, None);
            (message(text), Arc::new(several))
        });
        let (mut commands, mut waiters) = (CommandWriter::default(), Vec::new());
        // As two publishers put them at the same time.
        for queue in queues.iter().copied() {
            for (message, several) in &several {
                commands.enqueue(queue, message);
                waiters.push(several.waiter((queue, 1), &[]));
            }
        }
        let gone = &queues[10..];
        let (missed, others) = missed(waiters, commands.take(), gone);
        let found: Vec<(&[u8], usize)> = missed.iter().map(|it| (&it.message.body[..], it.gone.len())).collect();
        assert_eq!(found, [(&b"a"[..], 90), (&b"b"[..], 90)]);
        assert_eq!(others.len(), 20);
        assert_eq!(missed[0].several.went_to_beside(&missed[0].gone).len(), 10);
    }

    #[test]
    fn a_message_for_several_queues_is_stored_where_one_has_it_and_rejected_where_none_has() {
        for (outcomes, wanted) in [
            ([Confirmation::Rejected, Confirmation::Stored], Confirmation::Stored),
            ([Confirmation::Rejected, Confirmation::Rejected], Confirmation::Rejected),
        ] {
            let (publisher, _sender, mut events) = publisher();
            let tag = Some(Tag { channel: 1, sequence: 7 });
            let queues = [QueueId::MIN, QueueId::MAX];
            let several = Arc::new(Several::new(queues.to_vec(), publisher, tag, 1, None));
            assert_eq!(several.goes_to(vec![(QueueId::MIN, 1)]), [], "it went there before");
            for (queue, outcome) in queues.into_iter().zip(outcomes) {
                complete(vec![several.waiter((queue, 1), &[])], outcome, &Consumers::default());
            }
            let Ok(Event::Confirms { confirms, .. }) = events.try_recv() else { panic!("nothing was told") };
            assert_eq!(confirms, [(7, wanted)]);
        }
    }

    #[test]
    fn a_message_that_one_queue_has_and_another_never_gets_is_not_confirmed() {
        for refused_first in [true, false] {
            let (publisher, _sender, mut events) = publisher();
            let (tag, queues) = (Some(Tag { channel: 1, sequence: 7 }), [QueueId::MIN, QueueId::MAX]);
            let several = Arc::new(Several::new(queues.to_vec(), publisher, tag, 1, None));
            let [lost, kept] = queues.map(|queue| vec![several.waiter((queue, 1), &[])]);
            let consumers = Consumers::default();
            if refused_first {
                refuse(lost, &consumers);
                complete(kept, Confirmation::Stored, &consumers);
            } else {
                complete(kept, Confirmation::Stored, &consumers);
                refuse(lost, &consumers);
            }
            let Ok(Event::Confirms { confirms, .. }) = events.try_recv() else { panic!("nothing was told") };
            assert_eq!(confirms, [(7, Confirmation::Rejected)]);
        }
    }
}
