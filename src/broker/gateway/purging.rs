//! A client purges a queue. The leader answers in `shard/purging.rs`.

use ferrymq_core::Refusal;

use super::ShardClient;
use crate::{
    link::{Call, Reply},
    metadata::QueueLocation,
    refusal::unavailable,
};

/// The range of message numbers in the first call of a purge, when the last message is not known yet.
pub(crate) const OPEN: (u64, u64) = (0, u64::MAX);
/// Why a purge is refused. A leader that waits for a node's resync gives the same answer as a non-leader.
pub(crate) const NOT_NOW: &str = "the queue has no leader, or that waits to hear what consumers at another broker hold; see that a \
                       majority of its brokers run, and try again";

impl ShardClient {
    /// Removes the messages that are ready in a queue now, and returns their count. Keeps asking the leader for the
    /// rest, as long as it makes progress and the caller waits.
    pub(crate) async fn purge(&self, queue: &QueueLocation) -> Result<u64, Refusal> {
        let (mut purged, mut numbers) = (0, Some(OPEN));
        while numbers.is_some() {
            let call = Call::Purge { shard: queue.shard, queue: queue.id.get(), numbers };
            let reply = self.ask_about(queue, &call).await.map_err(|refusal| match refusal {
                Refusal::Unavailable { .. } => unavailable(NOT_NOW),
                other => other,
            })?;
            let Reply::Purged { messages, left } = reply else {
                return Err(unavailable("the queue's leader gave an answer that makes no sense"));
            };
            purged += messages;
            numbers = left;
        }
        Ok(purged)
    }
}
