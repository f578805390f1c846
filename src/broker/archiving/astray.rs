//! Shards of which the archive has what this cluster has not: its volumes were brought back as they were earlier, or brokers
//! on a copy of them archive in the same folder. An object is written once, so that nothing else can go in the place of that.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use ferrymq_replication::task;

/// The archive does not go on in this shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the archive has entries of shard {shard} up to {last} that this cluster has not: its volumes were brought back as they \
     were earlier, or brokers on a copy of them archive in the same folder. What it confirms from now on is not archived; \
     cut any such copy off from the destination, and give spec.backup.destination another prefix, or another volume: \
     archiving begins anew there, and what the archive has stays where it is"
)]
pub(crate) struct Astray {
    pub(super) shard: u32,
    /// The last entry that it has.
    pub(super) last: u64,
}

/// Those that this node leads, with the term in which that was found.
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

    /// What was found of a shard in this term.
    pub(super) fn of(&self, shard: u32, term: u64) -> Option<Astray> {
        self.found().get(&shard).filter(|found| found.term == term).map(|found| found.astray)
    }

    /// Others lead the rest.
    pub(super) fn keep_only(&self, led: &[u32]) {
        self.found().retain(|shard, _| led.contains(shard));
    }

    /// Why something is not archived, and since when.
    pub(super) fn failing(&self) -> Option<(String, u64)> {
        self.found().values().next().map(|found| (found.astray.to_string(), found.at))
    }
}
