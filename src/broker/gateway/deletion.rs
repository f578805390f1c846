//! The one way in which a queue is deleted.
//!
//! It begins in the queue's shard, which compares there and then whether the queue may go: from that moment on nothing is
//! confirmed into it. Only then does the catalogue forget it, so that its name is free. What is interrupted in between is
//! finished by the shard's leader, as it matches its queues with the catalogue's.

use ferrymq_catalogue::Command;
use ferrymq_core::Refusal;

use super::ShardClient;
use crate::{
    link::{Call, Reply},
    metadata::QueueLocation,
    refusal::unavailable,
};

/// When a queue is to be deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Only {
    /// Nobody consumes.
    pub(crate) if_unused: bool,
    /// It has no messages.
    pub(crate) if_empty: bool,
}

/// What became of a queue that was to be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Deletion {
    /// It is gone, with so many messages that nobody held.
    Done { messages: u64 },
    /// Somebody consumes.
    InUse,
    /// It has so many messages.
    NotEmpty { messages: u64 },
}

impl ShardClient {
    /// Deletes a queue, if it may go.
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

    /// Lets the catalogue forget a queue that is gone in its shard.
    pub(crate) async fn forget_queue(&self, queue: &QueueLocation) -> Result<(), Refusal> {
        let (virtual_host, name) = (queue.virtual_host.clone(), queue.name.clone());
        self.catalogue.propose(Command::DeleteQueue { virtual_host, name, id: Some(queue.id.get()) }).await.map(|_| ())
    }
}
