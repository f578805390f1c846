//! Programs that leave queues which are to go with their last consumer, and whether those go.

use std::time::Duration;

use ferrymq_core::QueueDeclaration;
use ferrymq_testkit::{Chance, Event};
use tokio::time::{Instant, timeout};

use super::{ALL, Clients, PATIENCE, Producer, name, plain};
use crate::{front_end::Ask, world::lock};

/// These queues have numbers from here on, each another one.
const FIRST: u64 = 1000;
/// Where all is well, they are gone within this time. A new leader waits up to ten seconds for a node that it has not heard,
/// and looks twice, five seconds apart.
const GONE_WITHIN: Duration = Duration::from_secs(60);

impl Clients {
    /// Consumes such queues, one after the other, and leaves each: by a cancel, with its connection, or with its broker.
    pub(crate) async fn desert(self, mut chance: Chance) {
        while !self.is_to_stop() {
            tokio::time::sleep(chance.millis(10, 300)).await;
            if self.does() == ALL {
                self.desert_one(&mut chance).await;
            }
        }
    }

    async fn desert_one(&self, chance: &mut Chance) {
        let Some((_, connection)) = self.connect(chance) else { return };
        let queue = u32::try_from(FIRST + self.number()).unwrap_or(u32::MAX);
        let mut producer = Producer::new(self, connection);
        if !producer.declare_as(QueueDeclaration { auto_delete: true, ..plain(queue) }).await {
            return;
        }
        // A message that is never settled tells it from one that a late declaration makes anew, which has had no consumer.
        producer.publish(queue, chance);
        self.record(Event::Purged { queue });
        let until = Instant::now() + PATIENCE;
        while !producer.waiting.is_empty() && producer.is_served() && Instant::now() < until {
            producer.listen(Duration::from_millis(20)).await;
        }
        if producer.confirmed.is_empty() {
            return;
        }
        // Without an answer it is not known whether it has had a consumer.
        let Some(consumer) = producer.subscribe(queue, None).await else { return };
        lock(&self.deserted).push(queue);
        tokio::time::sleep(chance.millis(0, 2000)).await;
        if chance.one_in(2) {
            // Its connection goes next in any case.
            let _ = timeout(PATIENCE, producer.connection.ask(|answer| Ask::Cancel(consumer, answer))).await;
        }
    }

    /// Waits until the queues are gone that were left; gives one that is not, in time.
    pub(crate) async fn outlasting(&self, chance: &mut Chance) -> Option<u32> {
        let until = Instant::now() + GONE_WITHIN;
        let deserted = std::mem::take(&mut *lock(&self.deserted));
        for queue in deserted {
            while !self.is_gone(queue, chance).await {
                if Instant::now() > until {
                    return Some(queue);
                }
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        }
        None
    }

    async fn is_gone(&self, queue: u32, chance: &mut Chance) -> bool {
        let Some((_, connection)) = self.connect(chance) else { return false };
        let asked = connection.ask(|answer| Ask::IsGone(name(queue), answer));
        matches!(timeout(PATIENCE, asked).await, Ok(Some(true)))
    }
}
