//! Deliveries that are deferred for lack of memory.
//!
//! A consumer gets one message whatever its size. A message that is larger than the window takes memory from the
//! client's budget. If there is none, the message is dropped on arrival and read again once there is. Meanwhile the
//! consumer holds it and gets nothing else, and the leader counts it as in flight. In a resync, the leader forgets what
//! it has sent since it asked for the report, and may send one more window. Those messages wait here.

use std::sync::Arc;

use bytes::Bytes;
use ferrymq_core::{Delivery, DeliveryId, Settlement, Share, Work};
use ferrymq_queue::{QueueId, Unsettled, decode_message};
use tokio::sync::oneshot;

use super::{Consumers, Entry, State, apart};

/// The deferred message that a consumer waits for.
#[derive(Debug)]
pub(super) struct Awaited {
    pub(super) holding: Unsettled,
    /// Dropping this notifies the task that fetches the message.
    _told: oneshot::Sender<()>,
}

/// A message that is to be read again for a consumer.
#[derive(Debug)]
pub(crate) struct Late {
    pub(crate) consumer: u64,
    pub(crate) holding: Unsettled,
    pub(crate) bytes: u64,
    /// The reservation for the message, still empty.
    pub(crate) memory: Share,
    /// Ready when nobody waits for the message any more.
    pub(crate) gone: oneshot::Receiver<()>,
}

impl Entry {
    /// Reserves memory for a message of size `bytes`, if it exceeds the window. Fails if there is not enough.
    pub(super) fn memory_for(&self, bytes: u64) -> Result<Option<Arc<Share>>, Share> {
        if bytes <= self.attachment.window.bytes {
            return Ok(None);
        }
        let mut memory = self.memory.share(Work::Reading);
        if memory.try_take(bytes) { Ok(Some(Arc::new(memory))) } else { Err(memory) }
    }

    /// Defers the delivery of a message.
    pub(super) fn put_off(&mut self, consumer: u64, holding: Unsettled, bytes: u64, memory: Share) -> Late {
        let (told, gone) = oneshot::channel();
        self.late = Some(Awaited { holding, _told: told });
        Late { consumer, holding, bytes, memory, gone }
    }
}

impl State {
    /// Returns the messages to requeue for a consumer that is gone: the deferred one and those behind it. Its client
    /// never received them, so it cannot settle them.
    pub(super) fn never_got(&mut self, consumer: u64, queue: QueueId, put_off: Unsettled) -> Vec<Unsettled> {
        let behind = self.behind.remove(&consumer).unwrap_or_default();
        let all = std::iter::once(put_off).chain(behind.into_iter().map(|(held, _)| held));
        // The leader may have considered a message lost and redelivered it meanwhile.
        let own: Vec<u64> =
            all.filter(|held| self.holds.is_with(consumer, queue, *held)).map(|held| held.message).collect();
        self.holds.settling(queue, &own, Settlement::Requeue)
    }
}

impl Consumers {
    /// Delivers a deferred message, if reading it again has found it, and then the messages behind it.
    ///
    /// # Errors
    ///
    /// The message is not delivered to its consumer, which may then get others. The error has the messages to requeue.
    pub(crate) fn deliver_late(
        &self,
        consumer: u64,
        (queue, holding): (QueueId, Unsettled),
        message: Option<Bytes>,
        memory: Share,
    ) -> Result<(), Vec<Unsettled>> {
        let mut message = message.map(|bytes| ((), bytes));
        apart(message.as_mut_slice());
        let mut state = self.state();
        let State { consumers, holds, behind, .. } = &mut *state;
        let Some(entry) = consumers.get_mut(&consumer) else {
            // A consumer that its leader cancelled has requeued nothing yet.
            let back = state.never_got(consumer, queue, holding);
            return if back.is_empty() { Ok(()) } else { Err(back) };
        };
        entry.late = None;
        let (from, mut deliveries) = ((entry.shard, queue), Vec::new());
        let came = match message.and_then(|(_, bytes)| delivery(from, holding, bytes, Some(Arc::new(memory)))) {
            // The leader considered the message lost and has redelivered it meanwhile.
            _ if !holds.is_with(consumer, queue, holding) => Err(Vec::new()),
            None => Err(holds.settling(queue, &[holding.message], Settlement::Requeue)),
            Some(first) => {
                deliveries.push(first);
                Ok(())
            }
        };
        for (held, bytes) in behind.remove(&consumer).unwrap_or_default() {
            // Reserved only now, or the deferred message could wait for this memory. This one is delivered even without
            // a reservation, as it is in memory already.
            let memory = entry.memory_for(bytes.len() as u64).unwrap_or_default();
            match delivery(from, held, bytes, memory).filter(|_| holds.is_with(consumer, queue, held)) {
                Some(next) => deliveries.push(next),
                None => entry.count_passed_on(1),
            }
        }
        self.send(entry, consumer, deliveries);
        came
    }
}

/// Decodes a message into a delivery. Returns `None` if it is malformed.
pub(super) fn delivery(
    (shard, queue): (u32, QueueId),
    holding: Unsettled,
    bytes: Bytes,
    memory: Option<Arc<Share>>,
) -> Option<Delivery> {
    let number = holding.message;
    match decode_message(bytes) {
        Ok(message) => {
            let id = DeliveryId { shard, queue, message: number, returns: holding.returns, reader: None };
            #[cfg(feature = "simulation")]
            if ferrymq_replication::simulation::Flaw::NeverMark.is_set() {
                return Some(Delivery { id, redelivered: false, message, memory });
            }
            Some(Delivery { id, redelivered: holding.returns > 0, message, memory })
        }
        Err(error) => {
            tracing::error!(%queue, number, %error, "a stored message cannot be read, and is kept back");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use ferrymq_core::{Event, ExchangeName, Memory, Message, Properties, RoutingKey, events};
    use ferrymq_queue::encode_message;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::gateway::NewConsumer;

    /// More than any window has.
    fn large() -> Bytes {
        encoded(2 << 20)
    }

    fn encoded(body: usize) -> Bytes {
        let message = Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body: Bytes::from(vec![0; body]),
            annotations: None,
        };
        let mut bytes = BytesMut::new();
        encode_message(&message, &mut bytes);
        bytes.freeze()
    }

    #[test]
    fn a_message_that_there_is_no_memory_for_comes_later_or_goes_back_with_its_consumer() {
        let (consumers, queue, memory) = (Consumers::default(), QueueId::MIN, Memory::new(0));
        let mut others = memory.share(Work::Reading);
        assert!(others.try_take(1), "nobody else has any");
        let (events, mut told) = events();
        let mut put_off = |message| {
            let new = NewConsumer {
                session: 1,
                channel: 1,
                events: events.clone(),
                shard: 1,
                queue,
                prefetch: None,
                priority: 0,
                exclusive: false,
                memory: memory.clone(),
            };
            let consumer = consumers.add(new).consumer;
            let holding = Unsettled { message, returns: 0 };
            let (back, late) = consumers.deliver(1, 1, consumer, queue, vec![(holding, large())]);
            assert!(back.is_empty() && told.try_recv().is_err());
            late.unwrap()
        };
        let (stays, mut goes) = (put_off(1), put_off(2));
        assert_eq!(goes.gone.try_recv(), Err(TryRecvError::Empty));
        assert_eq!(consumers.remove(goes.consumer), Some((1, queue.get(), vec![goes.holding])));
        assert_eq!(goes.gone.try_recv(), Err(TryRecvError::Closed));
        let came =
            |late: Late| consumers.deliver_late(late.consumer, (queue, late.holding), Some(large()), late.memory);
        assert_eq!((came(goes), came(stays)), (Ok(()), Ok(())));
        let Ok(Event::Deliveries { deliveries, .. }) = told.try_recv() else { panic!("nothing came") };
        assert_eq!(deliveries.iter().map(|delivery| delivery.id.message).collect::<Vec<_>>(), [1]);
        assert!(deliveries[0].memory.is_some() && told.try_recv().is_err());
    }

    const FIRST: Unsettled = Unsettled { message: 1, returns: 0 };

    /// A consumer that has no memory for large messages, as long as what others have is kept.
    fn without_memory(consumers: &Consumers) -> (u64, Share) {
        let memory = Memory::new(0);
        let mut others = memory.share(Work::Reading);
        assert!(others.try_take(1), "nobody else has any");
        let new = NewConsumer {
            session: 1,
            channel: 1,
            events: events().0,
            shard: 1,
            queue: QueueId::MIN,
            prefetch: None,
            priority: 0,
            exclusive: false,
            memory,
        };
        (consumers.add(new).consumer, others)
    }

    #[test]
    fn what_was_put_off_goes_back_when_a_leader_ends_its_consumer() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let (consumer, _others) = without_memory(&consumers);
        let late = consumers.deliver(1, 1, consumer, queue, vec![(FIRST, large())]).1.unwrap();
        consumers.gone(consumer);
        assert_eq!(consumers.deliver_late(consumer, (queue, FIRST), None, late.memory), Err(vec![FIRST]));
    }

    #[test]
    fn a_consumer_that_goes_leaves_alone_what_was_put_off_for_it_and_is_with_another_by_now() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let (consumer, _others) = without_memory(&consumers);
        assert!(consumers.deliver(1, 1, consumer, queue, vec![(FIRST, large())]).1.is_some());
        // Its leader took it for lost.
        assert!(consumers.took(consumers.get_begins(1), 1, queue, Unsettled { returns: 1, ..FIRST }, 2));
        assert_eq!(consumers.remove(consumer), Some((1, queue.get(), Vec::new())));
    }

    /// A leader that was told only the sum of what is under way takes all its bytes off with the first grant.
    #[test]
    fn nothing_is_granted_before_what_was_put_off_has_come() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let (consumer, _others) = without_memory(&consumers);
        let second = Unsettled { message: 2, returns: 0 };
        let handed = vec![(FIRST, encoded(512 << 10)), (second, large())];
        let late = consumers.deliver(1, 1, consumer, queue, handed).1.unwrap();
        assert_eq!(consumers.passed_on(consumer, 1), None);
        assert_eq!(consumers.deliver_late(consumer, (queue, second), Some(large()), late.memory), Ok(()));
        assert_eq!(consumers.passed_on(consumer, 1), Some((1, queue.get(), 2)));
    }

    /// A leader goes on from what it is told is under way, and what it has sent since it asked is not in that.
    #[test]
    fn what_comes_behind_a_message_that_was_put_off_stays_behind_it() {
        let (consumers, queue) = (Consumers::default(), QueueId::MIN);
        let (consumer, _others) = without_memory(&consumers);
        let (events, mut told) = events();
        consumers.state().consumers.get_mut(&consumer).unwrap().events = events;
        let late = consumers.deliver(1, 1, consumer, queue, vec![(FIRST, large())]).1.unwrap();
        let behind =
            vec![(Unsettled { message: 2, ..FIRST }, encoded(1)), (Unsettled { message: 3, ..FIRST }, large())];
        assert!(consumers.deliver(1, 1, consumer, queue, behind).1.is_none());
        assert_eq!(consumers.deliver_late(consumer, (queue, FIRST), Some(large()), late.memory), Ok(()));
        let mut came = Vec::new();
        while let Ok(Event::Deliveries { deliveries, .. }) = told.try_recv() {
            came.extend(deliveries.iter().map(|delivery| delivery.id.message));
        }
        assert_eq!(came, [1, 2, 3]);
        assert_eq!(consumers.passed_on(consumer, 3), Some((1, queue.get(), 3)));
    }

    #[test]
    fn what_comes_behind_a_message_that_was_put_off_goes_back_with_it() {
        for is_cancelled in [true, false] {
            let (consumers, queue) = (Consumers::default(), QueueId::MIN);
            let (consumer, _others) = without_memory(&consumers);
            let second = Unsettled { message: 2, ..FIRST };
            let late =
                consumers.deliver(1, 1, consumer, queue, vec![(FIRST, large()), (second, encoded(1))]).1.unwrap();
            let back = if is_cancelled {
                consumers.remove(consumer).unwrap().2
            } else {
                consumers.gone(consumer);
                consumers.deliver_late(consumer, (queue, FIRST), None, late.memory).unwrap_err()
            };
            assert_eq!(back, [FIRST, second]);
        }
    }
}
