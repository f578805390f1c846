//! A node's lifecycle phase, and whether clients are routed to it.

use std::{
    collections::BTreeSet,
    sync::{PoisonError, atomic::Ordering},
    time::Duration,
};

use ferrymq_catalogue::Catalogue;

use super::{Lifecycle, RestorationView};

/// How long a node that starts waits for shards without a leader before it serves the others.
const LEADERS_WITHIN: Duration = Duration::from_secs(15);
/// How many leaderless queues a message lists by name.
const QUEUES_NAMED: usize = 3;

/// A node's lifecycle phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// It has no data and is in no cluster.
    Unformed,
    /// It has joined, and is catching up.
    Joining,
    /// It has data, and looks for the rest of its cluster.
    Starting,
    /// It serves clients.
    Serving,
    /// It hands its work over and will stop.
    Stopping,
}

impl Lifecycle {
    /// Returns the phase and its reason. After damage, the reason mentions that until the node is in sync again.
    pub(crate) fn phase(&self) -> (Phase, String) {
        let (phase, message) = self.phase_by_itself();
        match &*self.local.damage.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(damage) => (phase, format!("{}; {message}", damage.told())),
            None => (phase, message),
        }
    }

    fn phase_by_itself(&self) -> (Phase, String) {
        if self.local.is_stopping() {
            return (Phase::Stopping, "it stops".into());
        }
        if self.local.identity().membership.is_none() {
            let message = "it has no data, and waits to be taken into a cluster, or for one to be formed";
            return (Phase::Unformed, message.into());
        }
        if let Some(why) = self.misplaced() {
            return (Phase::Starting, why);
        }
        let own = self.local.id();
        let known =
            self.catalogue.read(|catalogue| catalogue.is_formed() && catalogue.records.nodes.contains_key(&own));
        let restoring = self.catalogue.read(|catalogue| RestorationView::of(catalogue).map(|it| (it.left, it.shards)));
        let is_current = self.catalogue.replica.get().is_some_and(|open| open.currency.is_current());
        let not_yet = |message: String| {
            let is_new = self.came_without_cluster && !self.was_ready.load(Ordering::Relaxed);
            let phase = if is_new { Phase::Joining } else { Phase::Starting };
            (phase, message)
        };
        if !is_current {
            return not_yet("it looks for a majority of its cluster's brokers".into());
        }
        if !matches!(known, Ok(true)) {
            return not_yet("its copy of the catalogue is being filled".into());
        }
        if let Ok(Some((left, of))) = restoring
            && left > 0
        {
            return not_yet(format!("the cluster is being restored: {left} of {of} shards are not there yet"));
        }
        let waits = self.waits_for_leaders();
        let without = self.shards_without_leader();
        if without.is_empty() {
            self.was_ready.store(true, Ordering::Relaxed);
            return (Phase::Serving, "it serves clients".into());
        }
        if waits {
            return not_yet(format!("{} shards have no leader yet", without.len()));
        }
        self.was_ready.store(true, Ordering::Relaxed);
        let message = match self.names_in(&without) {
            Some(queues) => format!("it serves clients, but for {queues}: no majority of their mirrors is there"),
            None => "it serves clients".into(),
        };
        (Phase::Serving, message)
    }

    /// Whether the node still waits for leaders after its start. The wait is bounded: a shard that lost all its
    /// replicas never gets a leader, and the other shards must be served.
    fn waits_for_leaders(&self) -> bool {
        let has_time = self.catalogue.replica.get().is_some_and(|open| open.since.elapsed() < LEADERS_WITHIN);
        has_time && !self.was_ready.load(Ordering::Relaxed)
    }

    fn shards_without_leader(&self) -> BTreeSet<u32> {
        let shards = self.catalogue.read(|catalogue| catalogue.records.shards.keys().copied().collect::<Vec<_>>());
        shards.unwrap_or_default().into_iter().filter(|shard| self.peers.leaders.of(*shard).is_none()).collect()
    }

    /// Describes the queues in `shards` by some of their names. Returns `None` if there are none.
    pub(super) fn names_in(&self, shards: &BTreeSet<u32>) -> Option<String> {
        self.catalogue.read(|catalogue| queues_of(catalogue, shards)).ok().flatten()
    }
}

/// Describes the queues that `catalogue` has in `shards` by some of their names. Returns `None` if there are none.
pub(super) fn queues_of(catalogue: &Catalogue, shards: &BTreeSet<u32>) -> Option<String> {
    let queues = catalogue.records.virtual_hosts.values().flat_map(|content| &content.queues);
    let names: Vec<&String> = queues.filter(|(_, queue)| shards.contains(&queue.shard)).map(|(name, _)| name).collect();
    let named = names.iter().take(QUEUES_NAMED).map(|name| format!("'{name}'")).collect::<Vec<_>>().join(", ");
    match names.len() {
        0 => None,
        count if count > QUEUES_NAMED => Some(format!("{count} queues, of which {named}")),
        _ => Some(format!("queues {named}")),
    }
}
