//! Carries out scaling steps: drains a broker, removes it from its cluster, deletes a volume.

use std::time::Duration;

use ferrymq_admin_api::{Client as AdminClient, Draining, NodeRemoval, Reason};
use ferrymq_api::{Cluster, MessageQueue};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaim, Pod},
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, Preconditions, PropagationPolicy},
    runtime::events::EventType,
};
use serde_json::json;

use crate::{
    context::Context,
    error::{ReconcileError, chain, takes_no_dry_run},
    message_queue::{
        act::{client, serving},
        dereference::Observed,
        outgrown::{admitted_next, claim_size},
        plan::Plan,
        reclaim::has_volume,
        scale::Step,
        second_owner, volumes,
    },
    names::{self, EMPTIED_ANNOTATION},
};

/// Carries out the next step, and returns the brokers' reason if they refuse it. Temporary failures are retried.
pub(crate) async fn carry_out(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    match &plan.scale.step {
        Step::None | Step::Wait(_) | Step::Await(_) => Ok(None),
        Step::Refused { undo: None, .. } | Step::TooFull { undo: None, .. } => Ok(None),
        Step::Tell { ordinal, draining } => tell(resource, cluster, observed, *ordinal, *draining, context).await,
        Step::Refused { undo: Some(ordinal), .. } | Step::TooFull { undo: Some(ordinal), .. } => {
            tell(resource, cluster, observed, *ordinal, false, context).await
        }
        Step::Remove(ordinal) => remove(resource, cluster, observed, *ordinal, context).await,
        Step::Clear(ordinal) => {
            clear(resource, observed, *ordinal, ("VolumeDeleted", EMPTY), context).await.map(|()| None)
        }
        Step::Unmark(ordinal) => mark(resource, observed, *ordinal, None, context).await.map(|()| None),
        Step::Renew(ordinal) => {
            // Delete the claim first: it disappears with its pod, and the next pod waits for a new claim.
            clear(resource, observed, *ordinal, ("VolumeDeleted", EMPTY), context).await?;
            stop(resource, observed, *ordinal, context).await.map(|()| None)
        }
        Step::Retemplate => retemplate(resource, cluster, observed, plan, context).await.map(|()| None),
    }
}

/// The reason for deleting the volume of a broker that was removed, or never joined.
const EMPTY: &str = "its broker holds nothing, and is none of the cluster";

/// Gives up a volume that was lost with its machine. Its broker joins as a new node and catches up from the others.
pub(crate) async fn give_up(
    resource: &MessageQueue,
    observed: &Observed,
    ordinal: u32,
    context: &Context,
) -> Result<(), ReconcileError> {
    let why = "it was on a machine that is gone, and the other brokers can do without it";
    clear(resource, observed, ordinal, ("VolumeGivenUp", why), context).await?;
    stop(resource, observed, ordinal, context).await
}

/// Returns a client for a serving broker other than `ordinal`.
fn another(observed: &Observed, ordinal: u32) -> Result<Option<AdminClient>, ReconcileError> {
    match serving(observed).into_iter().find(|serving| *serving != ordinal) {
        Some(other) => client(observed, other),
        None => Ok(None),
    }
}

async fn tell(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    ordinal: u32,
    draining: bool,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let Some(client) = another(observed, ordinal)? else { return Ok(None) };
    let name = names::pod(&cluster.name, ordinal);
    match client.drain(&Draining { ordinal, draining }).await {
        Ok(()) => {
            let (reason, note) = match draining {
                true => ("DrainingNode", format!("{name} is emptied: what it holds goes to the other brokers")),
                false => ("KeepingNode", format!("{name} stays, and gets its share of the queues again")),
            };
            context.tell(resource, EventType::Normal, reason, "Scale", note).await;
            Ok(None)
        }
        Err(error) if error.refusal().is_some_and(|refusal| refusal.reason == Reason::WouldNotFit) => {
            Ok(Some(chain(&error)))
        }
        Err(error) => {
            tracing::warn!(cluster = %cluster.name, broker = %name, error = %chain(&error), "it is not told to be emptied yet");
            Ok(None)
        }
    }
}

async fn remove(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    ordinal: u32,
    context: &Context,
) -> Result<Option<String>, ReconcileError> {
    let (Some(client), Some(view)) = (another(observed, ordinal)?, &observed.view) else { return Ok(None) };
    let name = names::pod(&cluster.name, ordinal);
    // Mark before removing: a marked volume is deleted only once its broker is no longer a member, but an unmarked one
    // could be used to start the broker again.
    if !leaves_volumes() {
        mark(resource, observed, ordinal, Some(&view.cluster_id), context).await?;
    }
    match client.remove_node(&NodeRemoval { ordinal }).await {
        Ok(()) => {
            let note = format!("{name} holds nothing any more, and has left the cluster");
            context.tell(resource, EventType::Normal, "NodeRemoved", "Scale", note).await;
        }
        Err(error) => {
            tracing::warn!(cluster = %cluster.name, broker = %name, error = %chain(&error), "it is not taken out of the cluster yet");
        }
    }
    Ok(None)
}

/// Whether a removed broker's volume is kept. True only as an injected flaw in the model.
#[cfg(not(test))]
fn leaves_volumes() -> bool {
    false
}

#[cfg(test)]
fn leaves_volumes() -> bool {
    crate::model::Flaw::LeaveVolumes.is_set()
}

/// Marks or unmarks the volume of a drained broker that is leaving the cluster. Patches only the claim version that was
/// read: a later claim of that name may hold anything, and the mark would get it deleted.
async fn mark(
    resource: &MessageQueue,
    observed: &Observed,
    ordinal: u32,
    left: Option<&str>,
    context: &Context,
) -> Result<(), ReconcileError> {
    let Some(claim) = observed.claims.get(&ordinal) else { return Ok(()) };
    let (name, version) = (claim.name_any(), claim.resource_version());
    let mark = json!({"metadata": {"resourceVersion": version, "annotations": {EMPTIED_ANNOTATION: left}}});
    match claims(resource, context).patch(&name, &PatchParams::default(), &Patch::Merge(&mark)).await {
        Ok(_) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: format!("PersistentVolumeClaim {name}"), source }),
    }
}

/// Deletes the pod of a removed broker, but never another pod of the same name.
async fn stop(
    resource: &MessageQueue,
    observed: &Observed,
    ordinal: u32,
    context: &Context,
) -> Result<(), ReconcileError> {
    let Some(pod) = observed.pods.get(&ordinal).filter(|pod| pod.metadata.deletion_timestamp.is_none()) else {
        return Ok(());
    };
    let name = pod.name_any();
    let preconditions = Preconditions { uid: pod.uid(), resource_version: None };
    let parameters = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
    let pods = Api::<Pod>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    match pods.delete(&name, &parameters).await {
        Ok(_) => {
            let note = format!("{name} comes in again, with another volume");
            context.tell(resource, EventType::Normal, "RenewingBroker", "Shrink", note).await;
            Ok(())
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: format!("the deletion of Pod {name}"), source }),
    }
}

/// Deletes the StatefulSet and orphans its dependents. The next reconcile recreates it with another claim size, which
/// is immutable in an existing StatefulSet.
async fn retemplate(
    resource: &MessageQueue,
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    context: &Context,
) -> Result<(), ReconcileError> {
    let Some(set) = observed.stateful_set.as_ref().filter(|set| set.metadata.deletion_timestamp.is_none()) else {
        return Ok(());
    };
    check_next(cluster, observed, set, plan, context).await?;
    // Do not delete in the reconcile that writes the owner: the resource may have been deleted with `--cascade=orphan`
    // since it was read.
    if !second_owner::give(cluster, observed, &PatchParams::default(), context).await? {
        return Ok(());
    }
    let name = set.name_any();
    let preconditions = Preconditions { uid: set.uid(), resource_version: None };
    let parameters = DeleteParams {
        preconditions: Some(preconditions),
        propagation_policy: Some(PropagationPolicy::Orphan),
        ..DeleteParams::default()
    };
    let sets = Api::<StatefulSet>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    match sets.delete(&name, &parameters).await {
        Ok(_) => {
            let note = format!("StatefulSet {name} is made anew for volumes of another size; its pods run on");
            context.tell(resource, EventType::Normal, "RenewingStatefulSet", "Resize", note).await;
            Ok(())
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: format!("the deletion of StatefulSet {name}"), source }),
    }
}

/// Checks that a new StatefulSet can replace this one. Without one no pod comes back, and one with the wrong claim size
/// would be deleted in turn.
async fn check_next(
    cluster: &Cluster,
    observed: &Observed,
    set: &StatefulSet,
    plan: &Plan,
    context: &Context,
) -> Result<(), ReconcileError> {
    let what = format!("the next StatefulSet {}", set.name_any());
    let size = match admitted_next(cluster, plan, context).await {
        Ok(next) => claim_size(&next),
        // Otherwise no volume could ever shrink.
        Err(error) if takes_no_dry_run(&error) => return Ok(()),
        // The next StatefulSet takes over this one's quota. Quotas are checked last, so no policy refused it.
        Err(kube::Error::Api(status)) if status.message.contains("requested: count/statefulsets") => return Ok(()),
        Err(source) => return Err(ReconcileError::Write { what, source }),
    };
    let wanted = volumes::wanted(cluster, observed);
    // Claims that were too small may come out too large: that happens once.
    let grows = claim_size(set).is_some_and(|size| size < wanted.bytes);
    if size.is_some_and(|size| size == wanted.bytes || (grows && size > wanted.bytes)) {
        return Ok(());
    }
    Err(ReconcileError::Overwritten {
        what,
        change: format!("it is not made, as spec.volumeClaimTemplates is given another size than {}", wanted.text),
        by: "an admission webhook".to_owned(),
        again: Duration::ZERO,
    })
}

/// Deletes a broker's claim for the given reason, but never another claim of the same name.
async fn clear(
    resource: &MessageQueue,
    observed: &Observed,
    ordinal: u32,
    (reason, why): (&str, &str),
    context: &Context,
) -> Result<(), ReconcileError> {
    let claim = observed.claims.get(&ordinal).filter(|claim| claim.metadata.deletion_timestamp.is_none());
    let Some(claim) = claim else { return Ok(()) };
    let name = claim.name_any();
    // A claim without a volume may have been bound since, to a volume that could hold anything.
    let resource_version = claim.resource_version().filter(|_| !has_volume(claim));
    let preconditions = Preconditions { uid: claim.uid(), resource_version };
    let parameters = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
    match claims(resource, context).delete(&name, &parameters).await {
        Ok(_) => {
            let note = format!("volume {name} is deleted: {why}");
            context.tell(resource, EventType::Normal, reason, "Scale", note).await;
            Ok(())
        }
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => {
            Err(ReconcileError::Write { what: format!("the deletion of PersistentVolumeClaim {name}"), source })
        }
    }
}

fn claims(resource: &MessageQueue, context: &Context) -> Api<PersistentVolumeClaim> {
    Api::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    };

    use kube::{Client, client::Body};
    use serde_json::Value;

    use super::*;
    use crate::{
        fixture::{cluster, context_with_client, plan, resource, rolling},
        message_queue::setback,
    };

    #[tokio::test]
    async fn a_stateful_set_stays_where_the_next_one_would_be_refused_or_deleted_again() {
        let set = |size: &str| {
            let claim = json!({"metadata": {}, "spec": {"resources": {"requests": {"storage": size}}}});
            let spec = json!({"selector": {}, "template": {}, "volumeClaimTemplates": [claim]});
            (200_u16, json!({"metadata": {"name": "orders"}, "spec": spec}))
        };
        let refusal = |code: u16, message: &str| (code, json!({"kind": "Status", "code": code, "message": message}));
        let spec = "{replicas: 3, storage: {size: 2Gi}}";
        let (resource, cluster) = (resource(spec), cluster(spec));
        for (there, next, stays_for) in [
            ("4Gi", refusal(400, "admission webhook \"sets.example\" denied the request: no"), Some("AdmissionDenied")),
            ("4Gi", set("3Gi"), Some("Overwritten")),
            ("1Gi", set("1Gi"), Some("Overwritten")),
            ("4Gi", set("2Gi"), None),
            ("1Gi", set("3Gi"), None),
            ("4Gi", refusal(400, "admission webhook \"sets.example\" does not support dry run"), None),
            ("4Gi", refusal(403, "exceeded quota: small, requested: count/statefulsets.apps=1"), None),
        ] {
            let case = format!("{there}: {next:?}");
            let deleted = Arc::new(AtomicBool::new(false));
            let noted = Arc::clone(&deleted);
            let server = move |request: http::Request<Body>| {
                noted.fetch_or(*request.method() == http::Method::DELETE, Ordering::Relaxed);
                let (code, answer) = if request.uri().query().is_some_and(|query| query.contains("dryRun=All")) {
                    next.clone()
                } else {
                    (200, json!({"kind": "Status", "status": "Success"}))
                };
                let answer = http::Response::builder().status(code).body(Body::from(answer.to_string().into_bytes()));
                async move { Ok::<_, tower::BoxError>(answer.unwrap()) }
            };
            let context = context_with_client(Client::new(tower::service_fn(server), "shop"));
            let mut observed = rolling(["new", "new", "new"]);
            observed.stateful_set = Some(serde_json::from_value(set(there).1).unwrap());
            let outcome = retemplate(&resource, &cluster, &observed, &plan(&cluster), &context).await;
            assert_eq!(deleted.load(Ordering::Relaxed), stays_for.is_none(), "{case}");
            let said = outcome.err().and_then(|error| setback::of(&error));
            assert_eq!(said.map(|trouble| trouble.reason.as_str()), stays_for, "{case}");
        }
    }

    #[tokio::test]
    async fn a_later_claim_of_the_same_name_is_not_marked_as_emptied() {
        // The claim that is there has version 8.
        let server = |request: http::Request<Body>| async move {
            let patch: Value = serde_json::from_slice(&request.into_body().collect_bytes().await.unwrap()).unwrap();
            let (code, answer): (u16, Value) = match patch["metadata"]["resourceVersion"].as_str() {
                None | Some("8") => (200, json!(PersistentVolumeClaim::default())),
                Some(_) => (409, json!({"kind": "Status", "code": 409, "reason": "Conflict", "message": "modified"})),
            };
            let answer = http::Response::builder().status(code).body(Body::from(answer.to_string().into_bytes()));
            Ok::<_, tower::BoxError>(answer.unwrap())
        };
        let context = context_with_client(Client::new(tower::service_fn(server), "shop"));
        let (resource, mut observed) = (resource("{storage: {size: 1Gi}}"), rolling(["new", "new", "new"]));
        for (read, is_refused) in [("7", true), ("8", false)] {
            observed.claims.get_mut(&2).unwrap().metadata.resource_version = Some(read.to_owned());
            let marked = mark(&resource, &observed, 2, Some("c"), &context).await;
            assert_eq!(marked.is_err_and(|error| error.is_conflict()), is_refused, "{read}");
        }
    }

    #[tokio::test]
    async fn a_claim_that_had_no_volume_stays_where_it_has_changed_since() {
        let deleted = Arc::new(AtomicBool::new(false));
        let noted = Arc::clone(&deleted);
        // The claim that is there has version 8.
        let server = move |request: http::Request<Body>| {
            let noted = Arc::clone(&noted);
            async move {
                let deletes = *request.method() == http::Method::DELETE;
                let body = request.into_body().collect_bytes().await.unwrap();
                let options: Value = serde_json::from_slice(&body).unwrap_or_default();
                let is_so = options["preconditions"]["resourceVersion"].as_str().is_none_or(|version| version == "8");
                noted.fetch_or(deletes && is_so, Ordering::Relaxed);
                let (code, answer): (u16, Value) = if is_so {
                    (200, json!({"kind": "Status", "status": "Success"}))
                } else {
                    (409, json!({"kind": "Status", "code": 409, "reason": "Conflict", "message": "modified"}))
                };
                let answer = http::Response::builder().status(code).body(Body::from(answer.to_string().into_bytes()));
                Ok::<_, tower::BoxError>(answer.unwrap())
            }
        };
        let context = context_with_client(Client::new(tower::service_fn(server), "shop"));
        let (resource, mut observed) = (resource("{storage: {size: 1Gi}}"), rolling(["new", "new", "new"]));
        for (read, volume, goes) in [("7", None, false), ("8", None, true), ("7", Some("v"), true)] {
            let metadata = json!({"name": "data-orders-3", "resourceVersion": read});
            let claim = json!({"metadata": metadata, "spec": {"volumeName": volume}});
            observed.claims.insert(3, serde_json::from_value(claim).unwrap());
            clear(&resource, &observed, 3, ("VolumeDeleted", EMPTY), &context).await.unwrap();
            assert_eq!(deleted.swap(false, Ordering::Relaxed), goes, "{read} {volume:?}");
        }
    }
}
