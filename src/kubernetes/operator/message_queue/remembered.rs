//! Keeps each cluster's usernames, passwords, CAs and pod recipe in memory, so that a deleted Secret or ConfigMap is
//! restored without brokers or clients noticing. Also keeps how long a pod has been missing (Kubernetes does not report
//! that), admission's changes to the template, and which volumes are machine-local (read only once). All of it is lost
//! when this operator stops.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
};

use ferrymq_api::MessageQueue;
use k8s_openapi::api::core::v1::Secret;
use tokio::time::Instant;

use crate::{
    message_queue::{admitted::Admitted, dereference::Credentials, plan::COMES_BACK_WITHIN, recipe::Recipe},
    watched::Resources,
};

/// The remembered state, by cluster uid.
#[derive(Default)]
pub(crate) struct Remembered(Mutex<HashMap<String, OfCluster>>);

#[derive(Default)]
struct OfCluster {
    credentials: Option<Credentials>,
    /// By the name of their Secret.
    authorities: BTreeMap<String, Secret>,
    recipe: Option<Recipe>,
    admitted: Option<Admitted>,
    /// When each pod went missing, by ordinal.
    missing: BTreeMap<u32, Instant>,
    /// Whether volumes are machine-local, by claim uid.
    on_machines: BTreeMap<String, bool>,
}

impl Remembered {
    /// Returns a cluster's credentials as last read from its Secrets.
    pub(crate) fn get(&self, uid: &str) -> Option<Credentials> {
        self.all().get(uid)?.credentials.clone()
    }

    /// An authority of a cluster, as it was when its Secret was read last.
    pub(crate) fn authority(&self, uid: &str, name: &str) -> Option<Secret> {
        self.all().get(uid)?.authorities.get(name).cloned()
    }

    /// Returns a cluster's pod recipe as last read from its ConfigMap.
    pub(crate) fn recipe(&self, uid: &str) -> Option<Recipe> {
        self.all().get(uid)?.recipe.clone()
    }

    /// Returns, by claim uid, whether each volume that was read is machine-local.
    pub(crate) fn on_machines(&self, uid: &str) -> BTreeMap<String, bool> {
        self.all().get(uid).map(|of_cluster| of_cluster.on_machines.clone()).unwrap_or_default()
    }

    /// Remembers which of a cluster's current volumes are machine-local.
    pub(crate) fn keep_on_machines(
        &self,
        uid: &str,
        known: BTreeMap<String, bool>,
        clusters: &Resources<MessageQueue>,
    ) {
        self.change(uid, clusters, |of_cluster| of_cluster.on_machines = known);
    }

    /// Remembers the recipe in a cluster's ConfigMap.
    pub(crate) fn keep_recipe(&self, uid: &str, recipe: Recipe, clusters: &Resources<MessageQueue>) {
        self.change(uid, clusters, |of_cluster| of_cluster.recipe = Some(recipe));
    }

    /// The last write of a cluster's StatefulSet in which admission changed the template.
    pub(super) fn admitted(&self, uid: &str) -> Option<Admitted> {
        self.all().get(uid)?.admitted.clone()
    }

    /// Remembers how a write of a cluster's StatefulSet was admitted.
    pub(super) fn keep_admitted(&self, uid: &str, admitted: Admitted, clusters: &Resources<MessageQueue>) {
        self.change(uid, clusters, |of_cluster| of_cluster.admitted = Some(admitted));
    }

    /// Remembers the credentials in a cluster's Secrets.
    pub(crate) fn keep(&self, uid: &str, credentials: &Credentials, clusters: &Resources<MessageQueue>) {
        self.change(uid, clusters, |of_cluster| of_cluster.credentials = Some(credentials.clone()));
    }

    /// Remembers a cluster's CA Secret under `name`.
    pub(crate) fn keep_authority(&self, uid: &str, name: String, secret: Secret, clusters: &Resources<MessageQueue>) {
        self.change(uid, clusters, |of_cluster| drop(of_cluster.authorities.insert(name, secret)));
    }

    /// Records which pods are `missing`, and returns those that have been missing for longer than a restart takes.
    pub(crate) fn long_missing(
        &self,
        uid: &str,
        mut missing: BTreeSet<u32>,
        clusters: &Resources<MessageQueue>,
    ) -> BTreeSet<u32> {
        self.change(uid, clusters, |of_cluster| {
            of_cluster.missing.retain(|ordinal, _| missing.contains(ordinal));
            missing.retain(|ordinal| {
                let since = of_cluster.missing.entry(*ordinal).or_insert_with(Instant::now);
                since.elapsed() > COMES_BACK_WITHIN.unsigned_abs()
            });
        });
        missing
    }

    /// Entries of deleted clusters are dropped whenever a new cluster is added.
    fn change(&self, uid: &str, clusters: &Resources<MessageQueue>, change: impl FnOnce(&mut OfCluster)) {
        let mut all = self.all();
        if !all.contains_key(uid) {
            all.retain(|known, _| clusters.has(known));
        }
        change(all.entry(uid.to_owned()).or_default());
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, OfCluster>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::watched::resources;

    #[tokio::test(start_paused = true)]
    async fn each_pod_is_missing_since_it_was_last_seen() {
        let (remembered, clusters) = (Remembered::default(), resources::<MessageQueue>().0);
        let long = |missing: &[u32]| remembered.long_missing("uid", missing.iter().copied().collect(), &clusters);
        assert!(long(&[0, 1]).is_empty());
        assert!(long(&[0]).is_empty());
        tokio::time::advance(Duration::from_secs(601)).await;
        assert_eq!(long(&[0, 1]), BTreeSet::from([0]));
    }
}
