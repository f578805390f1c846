//! The `MessageQueue` as a second owner of its brokers' pods, while their StatefulSet is made anew: Kubernetes takes them away
//! with it then, or leaves them with all else, whatever the operator does. See docs/decisions/0050-pods-between-statefulsets.md.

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

/// Gives the StatefulSet's pods that owner. Returns whether all had it when they were read.
pub(super) async fn give(
    cluster: &Cluster,
    observed: &Observed,
    parameters: &PatchParams,
    context: &Context,
) -> Result<bool, ReconcileError> {
    // No StatefulSet takes a pod that somebody else controls.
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

/// Takes it off the pods of a StatefulSet that stays: whoever deletes that one means them to stop.
pub(super) async fn take_off(cluster: &Cluster, observed: &Observed, context: &Context) -> Result<(), ReconcileError> {
    // A snapshot may be of before the StatefulSet was deleted.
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

/// The pods that the StatefulSet controls, and that do not go anyway. Any other would go for an owner that it gets just after
/// that was deleted with `--cascade=orphan`.
fn controlled(observed: &Observed) -> Vec<&Pod> {
    let pods = observed.pods.values();
    pods.filter(|pod| controller(*pod).is_some() && pod.metadata.deletion_timestamp.is_none()).collect()
}

fn has_it(pod: &Pod, cluster: &Cluster) -> bool {
    pod.owner_references().iter().any(|owner| owner.uid == cluster.uid)
}

/// Writes the owners over this very state of a pod, as Kubernetes changes them as well.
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
        // Its watch tells of that, and it is looked at again.
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: format!("the owners of Pod {name}"), source }),
    }
}
