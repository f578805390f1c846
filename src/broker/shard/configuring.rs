//! A leader keeps the attributes of its queues equal to the catalogue's: after a policy or a topic has changed, a configuration has
//! come late, or the shard was restored or replaced.

use std::{
    collections::BTreeSet,
    mem,
    sync::{Arc, Weak},
};

use ferrymq_catalogue::{Catalogue, RevisionCursor};
use ferrymq_core::QueueAttributes;
use ferrymq_queue::{Queue, QueueConfig, QueueId};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

use super::{Replica, Replicas, timers::run_timers};
use crate::{
    gateway::queue_config,
    timeouts::{ATTEMPT, PAUSE},
};

/// How a queue in its shard compares with this node's catalogue.
enum Comparison {
    Equal,
    /// The shard needs this configuration.
    Outdated(Box<QueueConfig>),
    /// The catalogue may be behind.
    Unknown,
}

/// The task of one shard and term.
struct Configuring {
    shard: u32,
    term: u64,
    cursor: RevisionCursor,
    /// Queues to compare in the next round.
    pending: BTreeSet<QueueId>,
}

impl Replicas {
    /// Starts the tasks that the rules of queues need. They end with this leadership.
    pub(super) fn start_rules(self: &Arc<Self>, shard: u32, term: u64) {
        let (Some(replica), Some(open)) = (self.get(shard), self.catalogue.replica.get()) else { return };
        let mut state = replica.group.machine();
        let pending: BTreeSet<QueueId> =
            state.machine().queues().filter(|(_, queue)| queue.has_rules()).map(|(id, _)| id).collect();
        let Some(rules) = state.rules_in(term) else { return };
        rules.unverified.clone_from(&pending);
        let (earlier, more) = (rules.timers.earlier.subscribe(), rules.more_to_compare.subscribe());
        drop(state);
        let configuring = Configuring { shard, term, cursor: RevisionCursor::default(), pending };
        self.local.spawn(configuring.run(Arc::downgrade(self), more, open.applied.clone()));
        self.local.spawn(run_timers(Arc::downgrade(self), shard, earlier));
    }

    /// Locks the shard and the catalogue in turn, never together.
    fn compare_attributes(&self, replica: &Replica, id: QueueId) -> Comparison {
        let held = {
            let state = replica.group.machine();
            if state.machine().is_gone(id) {
                return Comparison::Equal;
            }
            state.machine().queue(id).and_then(Queue::config).map(|it| (it.revision, it.attributes.clone()))
        };
        let (revision, attributes) = held.unwrap_or_default();
        let found = self.catalogue.read(|catalogue| {
            catalogue.queue_by_id(id)?;
            let is_enforced = catalogue.log(id).is_none() && !catalogue.is_internal_queue(id.get());
            Some((is_enforced, compare(catalogue, id, revision, &attributes)))
        });
        let Ok(Some((is_enforced, comparison))) = found else { return Comparison::Unknown };
        // Nothing may expire ahead of a configuration that is yet to come: it may have the dead-letter exchange.
        if revision == 0 && matches!(comparison, Comparison::Equal) {
            replica.group.machine().set_enforced(id, is_enforced);
        }
        comparison
    }
}

fn compare(catalogue: &Catalogue, id: QueueId, revision: u64, held: &QueueAttributes) -> Comparison {
    if catalogue.configuration(id).map_or(held.is_empty(), |wanted| wanted.attributes == *held) {
        return Comparison::Equal;
    }
    let config = catalogue.correction(id, revision, held).and_then(|wanted| queue_config(catalogue, id, &wanted));
    config.map_or(Comparison::Unknown, |config| Comparison::Outdated(Box::new(config)))
}

impl Configuring {
    async fn run(mut self, replicas: Weak<Replicas>, mut more: watch::Receiver<()>, mut applied: watch::Receiver<u64>) {
        let mut next_scan = Instant::now();
        applied.mark_changed();
        loop {
            // A scan goes through all queues of the shard, so a burst of declarations is to make few of them.
            let catalogue_changed = async {
                sleep_until(next_scan).await;
                applied.changed().await
            };
            let woken = tokio::select! {
                biased;
                woken = catalogue_changed => woken.map(|()| true),
                woken = more.changed() => woken.map(|()| false),
                () = sleep(ATTEMPT), if !self.pending.is_empty() => Ok(false),
            };
            let Ok(scans) = woken else { return };
            if scans {
                next_scan = Instant::now() + PAUSE;
            }
            if self.round(&replicas, scans).await.is_none() {
                return;
            }
        }
    }

    /// Corrects what differs, and waits until that is applied. Returns `None` if the leadership is over.
    async fn round(&mut self, replicas: &Weak<Replicas>, scans: bool) -> Option<()> {
        let (replicas, shard) = (replicas.upgrade()?, self.shard);
        let replica = replicas.get(shard)?;
        self.pending.append(&mut replica.group.machine().rules_in(self.term)?.to_compare);
        if scans {
            let changed = replicas.catalogue.read(|catalogue| catalogue.reconfigured_in(shard, &mut self.cursor));
            self.pending.extend(changed.ok()?);
        }
        let (mut has_put, mut lacks_level) = (false, false);
        for id in mem::take(&mut self.pending) {
            tokio::task::coop::consume_budget().await;
            let comparison = replicas.compare_attributes(&replica, id);
            // An outdated queue is compared again once its correction has taken effect.
            if !matches!(comparison, Comparison::Outdated(_)) {
                replica.group.machine().set_verified(id, self.term);
            }
            match comparison {
                Comparison::Equal => continue,
                Comparison::Outdated(config) if replicas.catalogue.has_queue_rules() => {
                    replicas.shards.put(shard, None, |commands| commands.configure(id, &config, None));
                    has_put = true;
                    continue;
                }
                Comparison::Outdated(_) => lacks_level = true,
                Comparison::Unknown => {}
            }
            self.pending.insert(id);
        }
        drop(replica);
        // A restored catalogue may be from before the level that its shards have.
        if lacks_level && let Err(error) = replicas.catalogue.require_queue_rules().await {
            tracing::debug!(shard, %error, "the attributes of queues are not corrected yet");
        }
        let taken_effect = has_put.then(|| replicas.shards.outbox(shard).behind_all()).flatten();
        drop(replicas);
        // Waiting keeps commands from piling up for a shard that commits nothing, as on a full disk.
        if let Some(taken_effect) = taken_effect {
            taken_effect.await.ok()?;
        }
        Some(())
    }
}
