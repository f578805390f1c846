//! A client consumes an auto-delete queue, or declares it again. The leader answers in `shard/auto_delete.rs`.

use ferrymq_core::Refusal;

use super::ShardClient;
use crate::{
    link::Call,
    metadata::{LEVEL_OF_RENEWAL, QueueLocation},
};

impl ShardClient {
    /// Records that an auto-delete queue has a consumer. Once this succeeds, the queue is deleted when its last
    /// consumer leaves.
    pub(crate) async fn note_consumer(&self, queue: &QueueLocation) -> Result<(), Refusal> {
        let QueueLocation { shard, id, .. } = *queue;
        if self.catalogue.level() >= LEVEL_OF_RENEWAL {
            // If the queue is gone, this consumer is notified like all others.
            return self.ask_leader(shard, &Call::NoteConsumer { shard, queue: id.get() }).await.map(|_| ());
        }
        let noted = self.put_and_wait(shard, |commands| {
            // Another node may have just declared the queue, and a shard records nothing about a queue that it does not
            // have.
            commands.create(id);
            commands.passing(id);
        });
        noted.await
    }

    /// Renews a redeclared auto-delete queue, so that a consumer that is already lost no longer causes its deletion.
    pub(crate) async fn renew(&self, queue: &QueueLocation) -> Result<(), Refusal> {
        if self.catalogue.level() < LEVEL_OF_RENEWAL {
            return Ok(());
        }
        self.ask_about(queue, &Call::Renew { shard: queue.shard, queue: queue.id.get() }).await.map(|_| ())
    }
}
