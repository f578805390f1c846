//! A client consumes an auto-delete queue, or declares it again. The leader answers in `shard/auto_delete.rs`.

use ferrymq_core::Refusal;

use super::ShardClient;
use crate::{
    link::Call,
    metadata::{LEVEL_OF_RENEWAL, QueueLocation},
};

impl ShardClient {
    /// A consumer was attached to an auto-delete queue: once this has succeeded, the queue goes with its last one.
    pub(crate) async fn note_consumer(&self, queue: &QueueLocation) -> Result<(), Refusal> {
        let QueueLocation { shard, id, .. } = *queue;
        if self.catalogue.level() >= LEVEL_OF_RENEWAL {
            // Where the queue is gone, the consumer is told so as all others are.
            return self.ask_leader(shard, &Call::NoteConsumer { shard, queue: id.get() }).await.map(|_| ());
        }
        let noted = self.put_and_wait(shard, |commands| {
            // Another node may have declared it just now: a shard notes nothing of a queue that it has not.
            commands.create(id);
            commands.passing(id);
        });
        noted.await
    }

    /// An auto-delete queue is declared again: from now on it goes with no consumer that is lost already.
    pub(crate) async fn renew(&self, queue: &QueueLocation) -> Result<(), Refusal> {
        if self.catalogue.level() < LEVEL_OF_RENEWAL {
            return Ok(());
        }
        self.ask_about(queue, &Call::Renew { shard: queue.shard, queue: queue.id.get() }).await.map(|_| ())
    }
}
