//! Makes the `MessageQueue` a second owner of its broker pods while their StatefulSet is recreated. Kubernetes then
//! deletes them with the resource, or orphans them with everything else, whatever the operator does. See
//! docs/decisions/0050-pods-between-statefulsets.md.

use ferrymq_api::Cluster;
use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;

use crate::{
    context::Context,
    error::ReconcileError,
    message_queue::{build, dereference::Observed},
    objects::controller,
};

/// Adds the second owner to the StatefulSet's pods. Returns whether all already had it when they were read.
pub(super) async fn give(
    cluster: &Cluster,
    observed: &Observed,
    parameters: &PatchParams,
    context: &Context,
) -> Result<bool, ReconcileError> {
    // A StatefulSet does not adopt a pod that has another controller.
    let owner = OwnerReference { controller: None, ..build::owner(cluster) };
    let mut all_had_it = true;
    for pod in controlled(observed) {
        if !has_it(pod, cluster) {
            all_had_it = false;
            let mut owners = pod.owner_references().to_vec();
            owners.push(owner.clone());
            write(cluster, pod, &owners, parameters, context).await?;
        }
    }
    Ok(all_had_it)
}

/// Removes the second owner from the pods of a StatefulSet that stays: whoever deletes that StatefulSet intends them to
/// stop.
pub(super) async fn take_off(cluster: &Cluster, observed: &Observed, context: &Context) -> Result<(), ReconcileError> {
    // A snapshot may predate the StatefulSet's deletion.
    if observed.is_kept || observed.stateful_set.as_ref().is_none_or(|set| set.metadata.deletion_timestamp.is_some()) {
        return Ok(());
    }
    for pod in controlled(observed) {
        if has_it(pod, cluster) {
            let mut owners = pod.owner_references().to_vec();
            owners.retain(|owner| owner.uid != cluster.uid);
            write(cluster, pod, &owners, &PatchParams::default(), context).await?;
        }
    }
    Ok(())
}

/// Returns the pods that the StatefulSet controls and that are not terminating. Any other pod would be
/// garbage-collected if it got an owner that had just been deleted with `--cascade=orphan`.
fn controlled(observed: &Observed) -> Vec<&Pod> {
    let pods = observed.pods.values();
    pods.filter(|pod| controller(*pod).is_some() && pod.metadata.deletion_timestamp.is_none()).collect()
}

fn has_it(pod: &Pod, cluster: &Cluster) -> bool {
    pod.owner_references().iter().any(|owner| owner.uid == cluster.uid)
}

/// Patches a pod's owners. Requires the version that was read, because Kubernetes also changes them.
async fn write(
    cluster: &Cluster,
    pod: &Pod,
    owners: &[OwnerReference],
    parameters: &PatchParams,
    context: &Context,
) -> Result<(), ReconcileError> {
    let name = pod.name_any();
    let patch = json!({"metadata": {"resourceVersion": pod.resource_version(), "ownerReferences": owners}});
    let pods = Api::<Pod>::namespaced(context.client.clone(), &cluster.namespace);
    match pods.patch(&name, parameters, &Patch::Merge(&patch)).await {
        Ok(_) => Ok(()),
        // The watch reports the change, which triggers another reconcile.
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: format!("the owners of Pod {name}"), source }),
    }
}
