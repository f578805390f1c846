//! The one way in which a queue is deleted.
//!
//! Deletion begins in the queue's shard, which checks the conditions atomically. From then on, no publish to the queue
//! is confirmed. Only then does the catalogue remove the queue and free its name. If this is interrupted in between,
//! the shard's leader finishes it when it reconciles its queues with the catalogue.

use ferrymq_catalogue::Command;
use ferrymq_core::Refusal;

use super::ShardClient;
use crate::{
    link::{Call, Reply},
    metadata::QueueLocation,
    refusal::unavailable,
};

/// The conditions for deleting a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Only {
    /// The queue has no consumers.
    pub(crate) if_unused: bool,
    /// It has no messages.
    pub(crate) if_empty: bool,
}

/// The outcome of a request to delete a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Deletion {
    /// The queue is deleted. `messages` counts those that were ready.
    Done { messages: u64 },
    /// The queue has consumers.
    InUse,
    /// The queue still has messages.
    NotEmpty { messages: u64 },
}

impl ShardClient {
    /// Deletes a queue if it meets the conditions in `only`.
    pub(crate) async fn delete_queue(&self, queue: &QueueLocation, only: Only) -> Result<Deletion, Refusal> {
        let call = Call::DeleteQueue { shard: queue.shard, queue: queue.id.get(), only };
        let deletion = match self.ask_leader(queue.shard, &call).await? {
            Reply::Deletion(deletion) => deletion,
            Reply::Gone => Deletion::Done { messages: 0 },
            _ => return Err(unavailable("the queue's leader gave an answer that makes no sense")),
        };
        if let Deletion::Done { .. } = deletion {
            self.forget_queue(queue).await?;
        }
        Ok(deletion)
    }

    /// Removes a queue from the catalogue after its shard has deleted it.
    pub(crate) async fn forget_queue(&self, queue: &QueueLocation) -> Result<(), Refusal> {
        let (virtual_host, name) = (queue.virtual_host.clone(), queue.name.clone());
        self.catalogue.propose(Command::DeleteQueue { virtual_host, name, id: Some(queue.id.get()) }).await.map(|_| ())
    }
}
