//! Programs whose queues do not stay: some go with their last consumer, and some with their connection.

use std::{collections::BTreeSet, time::Duration};

use ferrymq_core::{QueueDeclaration, Settlement};
use ferrymq_testkit::{Chance, Event};
use tokio::time::Instant;

use super::{ALL, Clients, Consumer, PATIENCE, Producer, plain};
use crate::front_end::Ask;

/// These queues have numbers from here on, each another one.
const FIRST: u64 = 1000;
/// The name of a queue that went with its connection is free again within this time.
const FREE_WITHIN: Duration = Duration::from_secs(30);

/// What came of using a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Used {
    /// All that was confirmed came.
    Up,
    /// It did not come to that: it is not known what is in the queue.
    NotAtAll,
    /// Something that was confirmed did not come, or the consumer was sent away.
    InVain,
}

impl Clients {
    /// Uses such queues, one after the other.
    pub(crate) async fn pass(self, mut chance: Chance) {
        while !self.is_to_stop() {
            tokio::time::sleep(chance.millis(10, 300)).await;
            if self.does() != ALL {
                continue;
            }
            let (began, queue) = (Instant::now(), u32::try_from(FIRST + self.number()).unwrap_or(u32::MAX));
            if chance.one_in(3) {
                self.own(queue, began, &mut chance).await;
                continue;
            }
            let Some((broker, connection)) = self.connect(&mut chance) else { continue };
            let mut producer = Producer::new(&self, connection);
            let mut used = self.use_up(queue, broker, &mut producer, &mut chance).await;
            if used == Used::Up {
                // At once after that one went with its last consumer.
                used = self.use_up(queue, broker, &mut producer, &mut chance).await;
            }
            let has_left = producer.connection.is_lost() || producer.is_closing || self.is_to_stop();
            if used != Used::InVain || has_left || !self.reach.is_calm_since(began) {
                // It went with its last consumer, or will, and with all that is in it.
                self.record(Event::Purged { queue });
            } else if producer.gone {
                self.complain(format!("queue {queue} was deleted, though it had a consumer"));
            }
        }
    }

    /// Declares a queue that goes with its last consumer, publishes to it, consumes all of that and leaves.
    async fn use_up(&self, queue: u32, broker: u32, producer: &mut Producer<'_>, chance: &mut Chance) -> Used {
        if !producer.declare_as(QueueDeclaration { auto_delete: true, ..plain(queue) }).await {
            return Used::NotAtAll;
        }
        for _ in 0..=chance.below(3) {
            producer.publish(queue, chance);
        }
        let until = Instant::now() + PATIENCE;
        let has_time = || !self.is_to_stop() && Instant::now() < until;
        while !producer.waiting.is_empty() && producer.is_served() && has_time() {
            producer.listen(Duration::from_millis(20)).await;
        }
        if !producer.waiting.is_empty() {
            return Used::NotAtAll;
        }
        let mut wanted: BTreeSet<u64> = std::mem::take(&mut producer.confirmed).into_iter().collect();
        let Some(subscribed) = producer.subscribe(queue, None).await else { return Used::InVain };
        let mut consumer = Consumer::new(self, queue, None);
        self.reach.enter(consumer.number, broker);
        while !wanted.is_empty() && producer.is_served() && has_time() {
            consumer.take(producer, Duration::from_millis(20)).await;
            let held = std::mem::take(&mut consumer.held);
            held.iter().for_each(|(_, message)| {
                wanted.remove(&message.sequence);
            });
            consumer.let_go(producer, &held, Settlement::Accept);
        }
        // For as long as it is there, the queue is.
        consumer.take(producer, chance.millis(0, 100)).await;
        self.reach.leave(consumer.number);
        if !wanted.is_empty() || producer.gone {
            return Used::InVain;
        }
        match producer.connection.ask(|answer| Ask::Cancel(subscribed, answer)).await {
            Some(()) => Used::Up,
            None => Used::NotAtAll,
        }
    }

    /// Has a queue of its own, leaves it with its connection, and wants another one of that name.
    async fn own(&self, queue: u32, began: Instant, chance: &mut Chance) {
        let declaration = QueueDeclaration { exclusive: true, ..plain(queue) };
        if let Some((_, connection)) = self.connect(chance) {
            Producer::new(self, connection).declare_as(declaration.clone()).await;
        }
        let until = Instant::now() + FREE_WITHIN;
        while !self.is_to_stop() {
            if let Some((_, connection)) = self.connect(chance)
                && Producer::new(self, connection).declare_as(declaration.clone()).await
            {
                return;
            }
            if Instant::now() > until {
                if self.reach.is_calm_since(began) {
                    self.complain(format!("the name of queue {queue} is not free, though its connection has gone"));
                }
                return;
            }
            tokio::time::sleep(chance.millis(50, 200)).await;
        }
    }
}
