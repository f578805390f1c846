//! Messages that consumers get later, as there was no memory for them when they came: they are read again.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ferrymq_queue::QueueId;

use super::Sessions;
use crate::gateway::Late;

/// How often a message is looked for at most, and how long after no replica had it.
const LOOKS: usize = 5;
const PAUSE: Duration = Duration::from_millis(200);

impl Sessions {
    /// Brings consumers what was put off, until the node stops.
    pub(crate) async fn bring_put_off(self: Arc<Self>) {
        let mut all = self.shards.all_put_off.take.lock().await;
        while let Some((shard, queue, late)) = all.recv().await {
            let this = self.clone();
            self.local.spawn(async move { this.bring(shard, queue, late).await });
        }
    }

    /// Brings a consumer a message, once there is memory for it. Where it cannot be read now, or the consumer is gone, it goes
    /// back to its queue.
    async fn bring(&self, shard: u32, queue: QueueId, late: Late) {
        let Late { consumer, holding, bytes, mut memory, gone } = late;
        let read = async {
            memory.take(bytes).await;
            self.read_message(shard, queue, holding.message).await
        };
        let message = tokio::select! {
            biased;
            _ = gone => None,
            message = read => message,
        };
        // In turn, as whatever is given back.
        let refused = self.shards.telling.of_one(|| {
            let refused = self.shards.consumers().deliver_late(consumer, (queue, holding), message, memory);
            if let Err(back) = &refused
                && !back.is_empty()
            {
                self.shards.give_back(shard, queue, back);
            }
            refused.is_err()
        });
        if refused {
            // It is on its way no more: there may be others.
            self.shards.grant(consumer, 1);
        }
    }

    /// A message of a queue, from whichever replica; nothing where it is not found.
    async fn read_message(&self, shard: u32, queue: QueueId, message: u64) -> Option<Bytes> {
        for _ in 0..LOOKS {
            if let Ok(Some(batch)) = self.read_log(shard, queue, message).await
                && let Some((number, bytes)) = batch.messages.into_iter().next()
            {
                return (number == message).then_some(bytes);
            }
            tokio::time::sleep(PAUSE).await;
        }
        None
    }
}
