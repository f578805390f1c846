//! Clients read logs from any replica.

use std::time::Duration;

use ferrymq_catalogue::time_of_skipped;
use ferrymq_core::{LogPosition, Refusal};
use ferrymq_queue::{QueueId, SKIPPED_TO};
use ferrymq_replication::NodeId;

use super::{Sessions, remote_reads::RemoteRead};
use crate::{
    link::{Call, Reply, encode},
    metadata::QueueLocation,
    refusal::unavailable,
    shard::{DISTANCE, LogBatch, LogRead, WAIT},
    timeouts::LONGEST_ANSWER,
};

impl Sessions {
    /// The number of the message at a position of a log.
    ///
    /// An offset that another log has skipped to is refused if this log has never skipped and has messages newer than
    /// that skip: the reader would start at the end and miss them. See docs/decisions/0045-offsets-after-a-loss.md.
    pub(crate) async fn find_in_log(&self, queue: &QueueLocation, position: LogPosition) -> Result<u64, Refusal> {
        let found = self.ask_for_position(queue, position).await?;
        let LogPosition::Offset(offset) = position else { return Ok(found) };
        let Some(time) = time_of_skipped(offset).filter(|_| found < *SKIPPED_TO.start()) else { return Ok(found) };
        let first_since = self.ask_for_position(queue, LogPosition::Time(time)).await?;
        if first_since >= found {
            return Ok(found);
        }
        let (name, host) = (&queue.name, &queue.virtual_host);
        let reason = format!(
            "offset {offset} is of a restored or earlier log: begin at 'first', or at a time before the restore or loss, \
             so as not to pass over messages of stream queue '{name}' in vhost '{host}'"
        );
        Err(Refusal::Precondition { reason })
    }

    /// Asks the log's leader for the number of the message at `position`.
    async fn ask_for_position(&self, queue: &QueueLocation, position: LogPosition) -> Result<u64, Refusal> {
        let call = Call::FindInLog { shard: queue.shard, queue: queue.id.get(), position };
        match self.shards.ask_about(queue, &call).await? {
            Reply::Found(number) => Ok(number),
            _ => Err(unavailable("the log's leader gave an answer that makes no sense")),
        }
    }

    /// Reads a log starting at message `from`, from the local replica or, if there is none, from a peer's. Returns
    /// `None` if the log is gone, or was lost with `shard` and continues in another shard, possibly without its tail.
    ///
    /// # Errors
    ///
    /// No node with a replica answers. Retry a little later.
    pub(super) async fn read_log(&self, shard: u32, queue: QueueId, from: u64) -> Result<Option<LogBatch>, Refusal> {
        let placed_on = self.catalogue.read(|catalogue| {
            catalogue.queue_by_id(queue).filter(|(_, _, record)| record.shard == shard)?;
            Some(catalogue.records.shards.get(&shard)?.placed_on.clone())
        })?;
        let Some(placed_on) = placed_on else { return Ok(None) };
        let mut left_behind_by = None;
        // A replica that is being moved away may stop following, and one that is being filled has nothing yet. The
        // leader has everything, wherever the shard is moving.
        if let Some(replica) = self.replicas.get(shard)
            && (replica.serves().is_some()
                || (placed_on.contains(&self.local.id()) && replica.group.view().voters.contains(&self.local.id())))
        {
            // The replica may have become leader since that report.
            left_behind_by = self.left_behind.by(shard).filter(|_| !replica.takes_upkeep());
            // A lagging replica returns what it has, and does not wait for messages that other replicas have.
            let is_behind = left_behind_by.is_some() || replica.group.is_behind();
            let wait = if is_behind { Duration::ZERO } else { WAIT };
            let batch = replica.read_log(&self.replicas.reader, &LogRead { queue, from, wait }).await;
            if batch.messages.is_empty() && !replica.takes_upkeep() {
                self.left_behind.doubt();
            }
            if !is_behind || !batch.messages.is_empty() {
                return Ok(Some(batch));
            }
        }
        let leader = left_behind_by.or_else(|| self.peers.leaders.of(shard));
        let others = placed_on.iter().copied().filter(|node| Some(*node) != leader);
        for node in leader.into_iter().chain(others) {
            if let Some(batch) = self.read_log_from(node, shard, queue, from).await {
                return Ok(Some(batch));
            }
        }
        Err(unavailable("no broker that keeps the log answers"))
    }

    async fn read_log_from(&self, node: NodeId, shard: u32, queue: QueueId, from: u64) -> Option<LogBatch> {
        let peer = self.peers.links.peer(node)?;
        let ask = move |wait: Duration| {
            let wait = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
            let call = encode(&Call::ReadLog { shard, queue: queue.get(), from, wait });
            let peer = peer.clone();
            async move { LogBatch::decode(peer.call_patiently(call, WAIT + DISTANCE, LONGEST_ANSWER).await.ok()?).ok() }
        };
        self.remote_reads.read(RemoteRead { node, shard, queue, from }, ask).await
    }
}
