//! Programs that purge a queue while others use it.

use ferrymq_testkit::{Chance, Event};
use tokio::time::timeout;

use super::{ALL, Clients, PATIENCE, Producer, name};
use crate::front_end::Ask;

impl Clients {
    /// Purges a queue again and again, at whichever broker takes it.
    pub(crate) async fn purge(self, queue: u32, mut chance: Chance) {
        while !self.is_to_stop() {
            tokio::time::sleep(chance.millis(50, 400)).await;
            if self.does() != ALL {
                continue;
            }
            let Some((_, connection)) = self.connect(&mut chance) else { continue };
            let producer = Producer::new(&self, connection);
            producer.declare(queue).await;
            for _ in 0..chance.below(30) {
                if self.does() != ALL || producer.connection.is_lost() {
                    break;
                }
                let purged = producer.connection.ask(|answer| Ask::Purge(name(queue), answer));
                let purged = timeout(PATIENCE, purged).await;
                // Also where no answer came: it may have been done.
                self.record(Event::Purged { queue });
                if !matches!(purged, Ok(Some(true))) {
                    break;
                }
                tokio::time::sleep(chance.millis(20, 300)).await;
            }
        }
    }
}
