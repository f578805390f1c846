//! Deferred deliveries: messages that found no free memory on arrival are read again and delivered later.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use ferrymq_queue::QueueId;

use super::Sessions;
use crate::gateway::Late;

/// The maximum number of attempts to read a message, and the pause after no replica had it.
const LOOKS: usize = 5;
const PAUSE: Duration = Duration::from_millis(200);

impl Sessions {
    /// Delivers deferred messages to their consumers until the node stops.
    pub(crate) async fn bring_put_off(self: Arc<Self>) {
        let mut all = self.shards.all_put_off.take.lock().await;
        while let Some((shard, queue, late)) = all.recv().await {
            let this = self.clone();
            self.local.spawn(async move { this.bring(shard, queue, late).await });
        }
    }

    /// Delivers a deferred message once there is memory for it. Requeues it if it cannot be read now, or the consumer
    /// is gone.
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
        // Under the `telling` lock, like every requeue.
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
            // The delivery is no longer in flight, so return its credit.
            self.shards.grant(consumer, 1);
        }
    }

    /// Reads a queue's message from any replica. Returns `None` if it is not found.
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
