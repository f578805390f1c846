//! Shards whose archive has entries that this cluster lacks: its volumes were rolled back, or brokers on a copy of them
//! archive to the same folder. Objects are written once, so those entries cannot be replaced.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use ferrymq_replication::task;

/// A shard's archive has diverged, and cannot be continued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the archive has entries of shard {shard} up to {last} that this cluster has not: its volumes were brought back as they \
     were earlier, or brokers on a copy of them archive in the same folder. What it confirms from now on is not archived; \
     cut any such copy off from the destination, and give spec.backup.destination another prefix, or another volume: \
     archiving begins anew there, and what the archive has stays where it is"
)]
pub(crate) struct Astray {
    pub(super) shard: u32,
    /// The last entry in the archive.
    pub(super) last: u64,
}

/// The diverged shards that this node leads, each with the term in which that was detected.
#[derive(Default)]
pub(super) struct AstrayShards(Mutex<BTreeMap<u32, Found>>);

#[derive(Clone, Copy)]
struct Found {
    astray: Astray,
    term: u64,
    /// In milliseconds since 1970.
    at: u64,
}

impl AstrayShards {
    fn found(&self) -> MutexGuard<'_, BTreeMap<u32, Found>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note(&self, astray: Astray, term: u64) {
        tracing::error!("{astray}");
        self.found().insert(astray.shard, Found { astray, term, at: task::time_of_day() });
    }

    /// Returns the divergence of `shard` that was detected in `term`, if any.
    pub(super) fn of(&self, shard: u32, term: u64) -> Option<Astray> {
        self.found().get(&shard).filter(|found| found.term == term).map(|found| found.astray)
    }

    /// Forgets the shards outside `led`, which other nodes lead.
    pub(super) fn keep_only(&self, led: &[u32]) {
        self.found().retain(|shard, _| led.contains(shard));
    }

    /// Why something is not archived, and since when.
    pub(super) fn failing(&self) -> Option<(String, u64)> {
        self.found().values().next().map(|found| (found.astray.to_string(), found.at))
    }
}
