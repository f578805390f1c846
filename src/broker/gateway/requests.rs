//! Calls to a shard's leader, which are repeated when the leader changes.

use std::time::Duration;

use bytes::Bytes;
use ferrymq_core::Refusal;
use ferrymq_queue::QueueId;
use tokio::time::{Instant, timeout_at};

use super::ShardClient;
use crate::{
    link::{Call, QueueCounts, Reply, encode},
    metadata::QueueLocation,
    refusal::unavailable,
    timeouts::{ATTEMPT, PATIENCE, PAUSE},
};

impl ShardClient {
    /// Calls a shard's leader, and retries if the leader changes.
    pub(super) async fn ask_leader(&self, shard: u32, call: &Call) -> Result<Reply, Refusal> {
        let bytes = encode(call);
        self.ask_leader_or_again(shard, ATTEMPT, |_| bytes.clone()).await
    }

    /// Like `ask_leader`, but `call` builds each request and is told whether it is a retry. An answer in transit may
    /// take `longest`.
    pub(super) async fn ask_leader_or_again(
        &self,
        shard: u32,
        longest: Duration,
        call: impl Fn(bool) -> Bytes,
    ) -> Result<Reply, Refusal> {
        let until = Instant::now() + PATIENCE;
        let mut changes = self.peers.leaders.changes();
        let mut again = false;
        loop {
            changes.borrow_and_update();
            if let Some(reply) = self.peers.ask_leader_once(shard, &call(again), longest).await {
                return Ok(reply);
            }
            again = true;
            if Instant::now() >= until {
                return Err(unavailable("the queue has no leader; wait until a majority of its brokers run"));
            }
            // A leader may exist and not be ready yet, so retry after a pause even without a change.
            let _ = timeout_at(Instant::now() + PAUSE, changes.changed()).await;
        }
    }

    /// Calls the leader about a queue. Fails if the queue is gone.
    pub(crate) async fn ask_about(&self, queue: &QueueLocation, call: &Call) -> Result<Reply, Refusal> {
        match self.ask_leader(queue.shard, call).await? {
            Reply::Gone => Err(queue.not_found()),
            reply => Ok(reply),
        }
    }

    /// Waits until this node's commands for a queue have taken effect, and the dead letters that it then has have arrived.
    pub(crate) async fn until_forwarded(&self, shard: u32, queue: QueueId) -> Result<(), Refusal> {
        self.until_taken_effect(shard).await?;
        self.ask_leader(shard, &Call::AwaitDeadLetters { shard, queue }).await.map(drop)
    }

    /// Returns the leader's counts for queues of one shard. With `for_client`, a paused leader does not answer. A
    /// deleted queue counts as empty.
    pub(crate) async fn count(
        &self,
        shard: u32,
        queues: Vec<u64>,
        for_client: bool,
    ) -> Result<Vec<QueueCounts>, Refusal> {
        match self.ask_leader(shard, &Call::Count { shard, queues, for_client }).await? {
            Reply::Counts(counts) => Ok(counts),
            Reply::Gone => Ok(vec![QueueCounts::default()]),
            _ => Err(unavailable("the queue's leader gave an answer that makes no sense")),
        }
    }

    /// Returns a queue's counts for a client. Fails if the queue is gone.
    pub(crate) async fn count_queue(&self, queue: &QueueLocation) -> Result<QueueCounts, Refusal> {
        let call = Call::Count { shard: queue.shard, queues: vec![queue.id.get()], for_client: true };
        match self.ask_about(queue, &call).await? {
            Reply::Counts(counts) => Ok(counts.first().copied().unwrap_or_default()),
            _ => Err(unavailable("the queue's leader gave an answer that makes no sense")),
        }
    }
}
