//! Commands go into a shard through its outbox, and their outcomes come back as confirms.

use std::{
    collections::HashMap,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use ferrymq_core::{Confirmation, Memory, Refusal};
use ferrymq_queue::{CommandWriter, Outcome, QueueId, Request};
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};

use super::{
    Backlog, Consumers, Outbox, Submit, Telling, Waiter, complete,
    configuring::{RecentChecks, SentRevisions},
    consuming::AllPutOff,
    done, missed,
};
use crate::{
    counters::Counters,
    link::{Notification, Peers},
    local::LocalNode,
    metadata::CatalogueClient,
    refusal::unavailable,
    timeouts::PATIENCE,
};

/// Consumer windows get `1 / FOR_WINDOWS` of a node's memory.
const FOR_WINDOWS: u64 = 8;

/// Sends requests to any shard, wherever it is led, and takes its outcomes and deliveries.
pub(crate) struct ShardClient {
    pub(super) local: Arc<LocalNode>,
    pub(super) peers: Arc<Peers>,
    pub(super) catalogue: Arc<CatalogueClient>,
    outboxes: RwLock<HashMap<u32, Arc<Outbox>>>,
    backlog: Arc<Backlog>,
    consumers: Consumers,
    pub(super) sent_revisions: SentRevisions,
    pub(super) recent_checks: RecentChecks,
    pub(crate) all_put_off: AllPutOff,
    pub(crate) telling: Telling,
    /// Why publishers are blocked, if they are.
    pub(crate) blocked: watch::Sender<Option<String>>,
}

impl ShardClient {
    pub(crate) fn new(local: &Arc<LocalNode>, peers: &Arc<Peers>, catalogue: &Arc<CatalogueClient>) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            peers: peers.clone(),
            catalogue: catalogue.clone(),
            outboxes: RwLock::default(),
            backlog: Backlog::new(local.settings.journal.segment_bytes),
            consumers: Consumers::new(Memory::new(local.settings.memory_high_water / FOR_WINDOWS)),
            sent_revisions: SentRevisions::default(),
            recent_checks: RecentChecks::new(),
            all_put_off: AllPutOff::default(),
            telling: Telling::default(),
            blocked: watch::channel(None).0,
        })
    }

    pub(crate) fn consumers(&self) -> &Consumers {
        &self.consumers
    }

    pub(crate) fn counters(&self) -> &Counters {
        self.consumers.counters()
    }

    pub(crate) fn outbox(&self, shard: u32) -> Arc<Outbox> {
        if let Some(outbox) = self.outboxes.read().unwrap_or_else(PoisonError::into_inner).get(&shard) {
            return outbox.clone();
        }
        let mut outboxes = self.outboxes.write().unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(Outbox::new(shard, self.local.id(), self.local.run(), self.backlog.clone()));
        outboxes.entry(shard).or_insert_with(new).clone()
    }

    pub(crate) fn all_outboxes(&self) -> Vec<Arc<Outbox>> {
        self.outboxes.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Puts commands into a shard. They take effect once, in the order of these calls.
    pub(crate) fn put(&self, shard: u32, waiter: Option<Waiter>, put: impl FnOnce(&mut CommandWriter)) {
        self.outbox(shard).push(self, waiter, put);
    }

    /// Waits until all that this node has put into a shard so far has taken effect.
    pub(crate) async fn until_taken_effect(&self, shard: u32) -> Result<(), Refusal> {
        let Some(told) = self.outbox(shard).behind_all() else { return Ok(()) };
        in_time(told).await
    }

    /// Handles the outcomes of requests that this node sent in `run`.
    pub(crate) fn on_outcomes(self: &Arc<Self>, shard: u32, run: u64, outcomes: Vec<(u64, Outcome)>) {
        let outbox = self.outbox(shard);
        for (sequence, outcome) in outcomes {
            let (gone, results) = match outcome {
                Outcome::Applied => (Vec::new(), Vec::new()),
                #[cfg(feature = "simulation")]
                Outcome::Missed { .. } if ferrymq_replication::simulation::Flaw::ConfirmIntoDeleted.is_set() => {
                    (Vec::new(), Vec::new())
                }
                Outcome::Missed { queues } => (queues, Vec::new()),
                Outcome::Answered { missed, results } => (missed, results),
                Outcome::OutOfOrder { expected } => {
                    outbox.wanted(self.as_ref(), expected);
                    continue;
                }
                Outcome::Earlier { than } => {
                    outbox.begin_anew(self.as_ref(), run, than);
                    continue;
                }
            };
            let Some((commands, waiters)) = outbox.took_effect(self.as_ref(), run, sequence) else { continue };
            let waiters = self.pass_results(waiters, results, &gone);
            let (late, done) = if gone.is_empty() { (Vec::new(), waiters) } else { missed(waiters, commands, &gone) };
            complete(done, Confirmation::Stored, self.consumers());
            self.publish_anew(late);
        }
    }

    /// Creates queues in their shard with their attributes, and waits until they exist.
    pub(crate) async fn create_in_shard(&self, shard: u32, queues: &[QueueId]) -> Result<(), Refusal> {
        for queue in queues {
            self.configure_first(*queue, shard);
        }
        self.put_and_wait(shard, |commands| queues.iter().for_each(|queue| commands.create(*queue))).await
    }

    /// Puts commands into a shard, and waits until they are applied. They stay in the outbox if this fails, so a caller
    /// that may keep retrying the same commands calls [`Self::until_taken_effect`] first.
    pub(crate) async fn put_and_wait(&self, shard: u32, put: impl FnOnce(&mut CommandWriter)) -> Result<(), Refusal> {
        let (waiter, told) = done();
        self.put(shard, Some(waiter), put);
        in_time(told).await
    }

    /// Waits until all that this node has put into shards has taken effect.
    pub(crate) async fn until_all_took_effect(&self) {
        while !self.all_outboxes().iter().all(|outbox| outbox.is_idle()) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Waits until a request is applied, at most as long as a request waits for a leader.
async fn in_time(told: oneshot::Receiver<()>) -> Result<(), Refusal> {
    match timeout(PATIENCE, told).await {
        Ok(Ok(())) => Ok(()),
        _ => Err(unavailable("the queue has no leader; wait until a majority of its brokers run")),
    }
}

impl Submit for ShardClient {
    fn submit(&self, shard: u32, request: Request) {
        if let Some(leader) = self.peers.leaders.of(shard) {
            self.peers.send(leader, Notification::Submit { shard, request, time: self.peers.latest_stamp.get() });
        }
    }
}
