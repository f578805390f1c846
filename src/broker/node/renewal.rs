//! How an auto-delete queue stays that is declared again after its last consumer was lost with its broker:
//! docs/decisions/0030-a-queue-that-is-declared-again.md.

use ferrymq_core::Refusal;
use ferrymq_queue::QueueId;
use tokio::time::timeout;

use super::{Inner, PATIENCE, QueuePlace, level::LEVEL_OF_RENEWAL};
use crate::{
    link::Call,
    session::done,
    shard::{Renewal, Replica},
};

impl Inner {
    /// An auto-delete queue is declared again: from now on it goes with no consumer that is lost already.
    pub(crate) async fn renew(&self, queue: &QueuePlace) -> Result<(), Refusal> {
        if self.level() < LEVEL_OF_RENEWAL {
            return Ok(());
        }
        self.ask_about(queue, &Call::Renew { shard: queue.shard, queue: queue.id.get() }).await.map(|_| ())
    }

    /// The same, where this node leads the shard; `None` where whoever leads is to be asked again.
    pub(super) async fn renew_here(&self, shard: u32, queue: u64) -> Option<()> {
        let (replica, queue) = (self.replica(shard)?, QueueId::new(queue)?);
        // What this leader has noted of a consumer must not come behind this.
        self.until_taken_effect(shard).await.ok()?;
        let renewal = replica.group.machine().renew(queue, |node| self.reaches(node))?;
        let Renewal::Begun { term } = renewal else { return Some(()) };
        let (waiter, told) = done();
        self.put(shard, Some(waiter), |commands| commands.renew(queue, term));
        timeout(PATIENCE, told).await.ok()?.ok()?;
        let is_passing = replica.group.machine().machine().is_passing(queue);
        (!is_passing).then_some(())
    }

    /// Lets renewed queues go with their last consumer again, where one that seemed lost is back: that one does not subscribe
    /// anew, and so does not say it itself.
    pub(super) fn note_consumers(&self, shard: u32, replica: &Replica) {
        let mut queues = replica.group.machine().consumed_and_staying(|node| self.reaches(node));
        let passing = self.catalogue(|catalogue| {
            queues.retain(|queue| catalogue.queue_by_id(*queue).is_some_and(|(_, _, record)| record.auto_delete));
            queues
        });
        for queue in passing.unwrap_or_default() {
            self.put(shard, None, |commands| commands.passing(queue));
        }
    }
}
