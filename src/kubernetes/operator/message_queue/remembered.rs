//! The names, passwords and authorities that clusters have, and what their pods are made of: a Secret or ConfigMap that somebody
//! deletes is put back as it was, so that brokers and clients notice nothing. Known only as long as this operator runs.
//! So is since when a pod is missing, which Kubernetes does not say; what admission made of their template; and which volumes lie
//! on machines, which is read once.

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

/// What clusters have, by their uid.
#[derive(Default)]
pub(crate) struct Remembered(Mutex<HashMap<String, OfCluster>>);

#[derive(Default)]
struct OfCluster {
    credentials: Option<Credentials>,
    /// By the name of their Secret.
    authorities: BTreeMap<String, Secret>,
    recipe: Option<Recipe>,
    admitted: Option<Admitted>,
    /// Since when pods are missing, by ordinal.
    missing: BTreeMap<u32, Instant>,
    /// Whether volumes lie on machines, by the uid of their claim.
    on_machines: BTreeMap<String, bool>,
}

impl Remembered {
    /// What a cluster had when its Secrets were read last.
    pub(crate) fn get(&self, uid: &str) -> Option<Credentials> {
        self.all().get(uid)?.credentials.clone()
    }

    /// An authority of a cluster, as it was when its Secret was read last.
    pub(crate) fn authority(&self, uid: &str, name: &str) -> Option<Secret> {
        self.all().get(uid)?.authorities.get(name).cloned()
    }

    /// What a cluster's pods are made of, as its ConfigMap had it when that was read last.
    pub(crate) fn recipe(&self, uid: &str) -> Option<Recipe> {
        self.all().get(uid)?.recipe.clone()
    }

    /// Whether the volumes of a cluster lie on machines, by the uid of their claim, as far as they were read.
    pub(crate) fn on_machines(&self, uid: &str) -> BTreeMap<String, bool> {
        self.all().get(uid).map(|of_cluster| of_cluster.on_machines.clone()).unwrap_or_default()
    }

    /// This is known of the volumes that a cluster has now.
    pub(crate) fn keep_on_machines(
        &self,
        uid: &str,
        known: BTreeMap<String, bool>,
        clusters: &Resources<MessageQueue>,
    ) {
        self.change(uid, clusters, |of_cluster| of_cluster.on_machines = known);
    }

    /// A cluster's ConfigMap has this.
    pub(crate) fn keep_recipe(&self, uid: &str, recipe: Recipe, clusters: &Resources<MessageQueue>) {
        self.change(uid, clusters, |of_cluster| of_cluster.recipe = Some(recipe));
    }

    /// The last write of a cluster's StatefulSet in which admission changed the template.
    pub(super) fn admitted(&self, uid: &str) -> Option<Admitted> {
        self.all().get(uid)?.admitted.clone()
    }

    /// A cluster's StatefulSet was written so.
    pub(super) fn keep_admitted(&self, uid: &str, admitted: Admitted, clusters: &Resources<MessageQueue>) {
        self.change(uid, clusters, |of_cluster| of_cluster.admitted = Some(admitted));
    }

    /// A cluster has these in its Secrets.
    pub(crate) fn keep(&self, uid: &str, credentials: &Credentials, clusters: &Resources<MessageQueue>) {
        self.change(uid, clusters, |of_cluster| of_cluster.credentials = Some(credentials.clone()));
    }

    /// A cluster has this authority in a Secret of this name.
    pub(crate) fn keep_authority(&self, uid: &str, name: String, secret: Secret, clusters: &Resources<MessageQueue>) {
        self.change(uid, clusters, |of_cluster| drop(of_cluster.authorities.insert(name, secret)));
    }

    /// A cluster lacks the pods of these brokers; gives those that it has lacked for longer than a restart takes.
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

    /// What is known of clusters that are gone is forgotten with the next new one.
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
