//! Caches each cluster's Kubernetes state until a watch reports a change, so that an idle cluster costs the API server
//! nothing. Only steady state is cached; a cluster in transition is read every time. Nothing is removed on the basis of
//! a snapshot: such a plan is recomputed from a fresh read.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_api::MessageQueue;
use kube::runtime::reflector::ObjectRef;
use tokio::time::Instant;

use crate::message_queue::dereference::Observed;

/// How long a snapshot stays valid if no watch reports a change.
const GOOD_FOR: Duration = Duration::from_secs(300);

/// Snapshots by cluster.
#[derive(Default)]
pub(crate) struct Snapshots(Mutex<HashMap<ObjectRef<MessageQueue>, Entry>>);

#[derive(Default)]
struct Entry {
    /// The number of changes that watches have reported.
    changes: u64,
    kept: Option<(Instant, Observed)>,
}

/// The change count at the start of a read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Began(u64);

impl Snapshots {
    /// Invalidates the snapshot because a watch reported a change.
    pub(crate) fn touched(&self, cluster: &ObjectRef<MessageQueue>) {
        if let Some(entry) = self.all().get_mut(cluster) {
            (entry.changes, entry.kept) = (entry.changes + 1, None);
        }
    }

    /// Returns the snapshot, if nothing has changed since it was read.
    pub(crate) fn get(&self, cluster: &ObjectRef<MessageQueue>) -> Option<Observed> {
        let all = self.all();
        let (at, observed) = all.get(cluster)?.kept.as_ref()?;
        (at.elapsed() < GOOD_FOR).then(|| observed.clone())
    }

    /// Marks the start of a read. Later changes may be missing from its result.
    pub(crate) fn begin(&self, cluster: &ObjectRef<MessageQueue>) -> Began {
        Began(self.all().entry(cluster.clone()).or_default().changes)
    }

    /// Keeps what was read, unless something has changed meanwhile.
    pub(crate) fn keep(&self, cluster: &ObjectRef<MessageQueue>, began: Began, observed: Observed) {
        if let Some(entry) = self.all().get_mut(cluster).filter(|entry| entry.changes == began.0) {
            entry.kept = Some((Instant::now(), observed));
        }
    }

    /// Drops the snapshot: the cluster is gone, or was changed in a way that watches have not reported yet.
    pub(crate) fn forget(&self, cluster: &ObjectRef<MessageQueue>) {
        self.all().remove(cluster);
    }

    fn all(&self) -> MutexGuard<'_, HashMap<ObjectRef<MessageQueue>, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_good_until_a_watch_tells_of_a_change() {
        let (snapshots, cluster) = (Snapshots::default(), ObjectRef::new("orders").within("shop"));
        assert!(snapshots.get(&cluster).is_none());
        let began = snapshots.begin(&cluster);
        snapshots.keep(&cluster, began, Observed::default());
        assert!(snapshots.get(&cluster).is_some());
        snapshots.touched(&cluster);
        assert!(snapshots.get(&cluster).is_none());
    }

    #[test]
    fn what_changed_while_it_was_read_is_not_kept() {
        let (snapshots, cluster) = (Snapshots::default(), ObjectRef::new("orders").within("shop"));
        let began = snapshots.begin(&cluster);
        snapshots.touched(&cluster);
        snapshots.keep(&cluster, began, Observed::default());
        assert!(snapshots.get(&cluster).is_none());
    }
}
