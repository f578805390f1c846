//! Deletes volumes with their `MessageQueue` if its policy says so at deletion time. The operator deletes the claims
//! under a finalizer, and only if it has marked some beforehand. Claims have no owner, because the garbage collector
//! ignores the policy; so after any failure they remain. See docs/decisions/0025-the-operator-deletes-volumes.md.

use std::{collections::BTreeSet, fmt::Debug, sync::Arc};

use ferrymq_api::{MessageQueue, ReclaimPolicy};
use k8s_openapi::{api::core::v1::PersistentVolumeClaim, apimachinery::pkg::apis::meta::v1::OwnerReference};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, Preconditions},
    runtime::{controller::Action, reflector::ObjectRef},
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{
    context::Context,
    error::ReconcileError,
    finalizers,
    message_queue::{
        dereference::{self, Observed},
        trouble::Trouble,
    },
    names::{self, FOREIGN_ANNOTATION, GOES_WITH_ANNOTATION, HEARD_ANNOTATION, VOLUMES_FINALIZER},
    objects::{Kind, controller},
    watched::Watched,
};

/// The finalizer that Kubernetes puts on a resource that is deleted without its dependents, until it has orphaned them.
const ORPHAN_FINALIZER: &str = "orphan";

/// Unmarks retained claims, and removes from all claims the owner that an earlier version or a policy set. This runs
/// first, even while the cluster is paused, invalid or being deleted, because keeping messages must not depend on
/// anything else. Returns the problem to report if a write is refused.
pub(crate) async fn release(resource: &MessageQueue, observed: &Observed, context: &Context) -> Option<Trouble> {
    let all_stay = all_stay(resource, observed);
    let mut refused = None;
    for (ordinal, claim) in &observed.claims {
        if all_stay || is_owned(claim) {
            refused = refused.or(mark(resource, observed, *ordinal, claim, context).await);
        }
        refused = refused.or(take_from_stateful_set(observed, claim, context).await);
    }
    refused
}

/// Removes the owner that Kubernetes set on a claim while the StatefulSet had `whenDeleted: Delete`. Kubernetes removes
/// it only if there is a pod. Does nothing while that setting remains, because the owner would be added back every
/// time.
async fn take_from_stateful_set(
    observed: &Observed,
    claim: &PersistentVolumeClaim,
    context: &Context,
) -> Option<Trouble> {
    let set = observed.stateful_set.as_ref()?;
    let retention = set.spec.as_ref().and_then(|spec| spec.persistent_volume_claim_retention_policy.as_ref());
    let is_put_back = retention.is_some_and(|retention| retention.when_deleted.as_deref() == Some("Delete"));
    let is_set = |owner: &OwnerReference| set.metadata.uid.as_ref() == Some(&owner.uid);
    if is_put_back || claim.metadata.deletion_timestamp.is_some() || !claim.owner_references().iter().any(is_set) {
        return None;
    }
    let mut freed = claim.clone();
    freed.owner_references_mut().retain(|owner| !is_set(owner));
    let namespace = set.namespace().unwrap_or_default();
    let what = format!("{namespace} PersistentVolumeClaim {} owners", claim.name_any());
    attempt(&what, &freed, &json!({}), &namespace, context).await
}

/// Marks the claims that are to be deleted with the `MessageQueue`.
pub(crate) async fn take(resource: &MessageQueue, observed: &Observed, context: &Context) -> Option<Trouble> {
    if all_stay(resource, observed) {
        return None;
    }
    let mut refused = None;
    for (ordinal, claim) in &observed.claims {
        if !is_owned(claim) {
            refused = refused.or(mark(resource, observed, *ordinal, claim, context).await);
        }
    }
    refused
}

/// Adds the finalizer if claims are marked for deletion with the `MessageQueue`, or are about to be. Removes it if they
/// are retained and were seen to have no owner. Updates the resource in `observed` to match. Returns the problem to
/// report if the write is refused.
pub(crate) async fn hold(observed: &mut Observed, context: &Context) -> Option<Trouble> {
    let resource = observed.resource.as_mut().filter(|resource| resource.metadata.deletion_timestamp.is_none())?;
    let is_held = finalizers::has(&*resource, VOLUMES_FINALIZER);
    let uid = resource.uid().unwrap_or_default();
    let some_go = observed.claims.values().any(|claim| goes_with(&*resource, claim));
    let is_to_be_held = match policy(resource) {
        ReclaimPolicy::Delete => is_held || some_go || !(resource.spec.paused || observed.claims.is_empty()),
        ReclaimPolicy::Retain => is_held && observed.claims.values().any(is_owned),
    };
    if is_held == is_to_be_held {
        return None;
    }
    let read: &MessageQueue = resource;
    // The watch has not reported this write yet.
    context.snapshots.forget(&ObjectRef::from_obj(read));
    let what = format!("{uid} finalizer {is_to_be_held}");
    let written = if is_to_be_held {
        context.refusals.attempt(&what, finalizers::add(read, VOLUMES_FINALIZER, context)).await
    } else {
        context.refusals.attempt(&what, finalizers::drop(read, VOLUMES_FINALIZER, context)).await
    };
    match written {
        Ok(Some(metadata)) => {
            resource.metadata.finalizers = metadata.finalizers;
            resource.metadata.resource_version = metadata.resource_version;
            None
        }
        Ok(None) => None,
        Err(trouble) => trouble,
    }
}

/// The resource is being deleted: deletes the claims that go with it, and drops the finalizer. No broker is asked.
pub(crate) async fn let_go(
    watched: Arc<Watched<MessageQueue>>,
    context: Arc<Context>,
) -> Result<Action, ReconcileError> {
    let (name, namespace) = (watched.name_any(), watched.namespace().unwrap_or_default());
    let uid = watched.uid().unwrap_or_default();
    // Bypass the watch cache: the policy may have changed since, or the finalizer may have been removed.
    if let Some(resource) = finalizers::current(&*watched, VOLUMES_FINALIZER, &context).await? {
        let they_go = asks_for_deletion(&resource) && stop_brokers(&namespace, &name, &uid, &context).await?;
        let api = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &namespace);
        let claims = dereference::claims(&context, &namespace, &name).await?;
        // A claim in doubt, or with an invalid mark, may belong to this cluster after all, and is worth little without
        // the others.
        let is_unsure = |claim: &PersistentVolumeClaim| {
            claim.metadata.deletion_timestamp.is_none()
                && (is_in_doubt(claim) || (is_marked(&resource, claim) && !goes_with(&resource, claim)))
        };
        let they_go = they_go && !claims.values().any(is_unsure);
        let (marked, mut others): (Vec<_>, Vec<_>) = claims.values().partition(|claim| goes_with(&resource, claim));
        let some_go = !marked.is_empty();
        // Delete marked claims last: after an interruption, they show that the others must go too.
        others.extend(marked);
        for claim in others {
            // A claim created too late to be marked is useless without the marked ones, and the next cluster of that
            // name would mistake it for the remains of a cluster.
            if they_go && (goes_with(&resource, claim) || (some_go && was_made_for(&resource, claim))) {
                let state = Preconditions { uid: claim.uid(), resource_version: claim.resource_version() };
                delete(&api, "PersistentVolumeClaim", &claim.name_any(), state).await?;
            } else if is_owned(claim) {
                write(claim, &json!({}), &namespace, &context).await?;
            }
        }
        finalizers::drop(&resource, VOLUMES_FINALIZER, &context).await?;
    }
    context.snapshots.forget(&ObjectRef::new(&name).within(&namespace));
    context.backoff.went_on(&uid);
    Ok(Action::await_change())
}

/// Whether a resource that is being deleted asks for its volumes to be deleted too.
fn asks_for_deletion(resource: &Watched<MessageQueue>) -> bool {
    let says_so = match resource {
        Watched::Readable(resource) => policy(resource) == ReclaimPolicy::Delete,
        Watched::Unreadable(it) => it.spec.pointer("/storage/reclaimPolicy").and_then(Value::as_str) == Some("Delete"),
    };
    says_so && !finalizers::has(resource, ORPHAN_FINALIZER)
}

/// Deletes the StatefulSet, which would otherwise recreate claims. Returns `false` and does nothing if the cluster is
/// meant to outlive its resource. Once Kubernetes has orphaned the objects, their missing owner is the only sign of
/// that. Any of them may be absent.
async fn stop_brokers(namespace: &str, cluster: &str, uid: &str, context: &Context) -> Result<bool, ReconcileError> {
    let set = (Kind::StatefulSet, names::stateful_set(cluster));
    let wanted = BTreeSet::from([set.clone(), (Kind::ConfigMap, names::config_map(cluster))]);
    let mut there = dereference::objects(context, namespace, &wanted).await?;
    // These are only a fallback: a Secret restored from a copy has no owner either.
    if there.is_empty() {
        let others = BTreeSet::from([
            (Kind::ServiceAccount, names::service_account(cluster)),
            (Kind::Secret, names::default_user_secret(cluster)),
            (Kind::Secret, names::token_secret(cluster)),
            (Kind::Secret, names::internal_authority(cluster)),
            (Kind::Secret, names::internal_certificate(cluster)),
            (Kind::Service, names::nodes_service(cluster)),
            (Kind::Service, names::client_service(cluster)),
        ]);
        there = dereference::objects(context, namespace, &others).await?;
    }
    if there.values().any(|object| controller(object).is_none_or(|owner| owner.uid != uid)) {
        return Ok(false);
    }
    if let Some(object) = there.get(&set).filter(|object| object.metadata.deletion_timestamp.is_none()) {
        let state = Preconditions { uid: object.uid(), resource_version: None };
        delete(&Kind::StatefulSet.api(&context.client, namespace), "StatefulSet", &set.1, state).await?;
    }
    Ok(true)
}

/// Deletes an object, unless it no longer matches `state`.
async fn delete<K>(api: &Api<K>, kind: &str, name: &str, state: Preconditions) -> Result<(), ReconcileError>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    match api.delete(name, &DeleteParams { preconditions: Some(state), ..DeleteParams::default() }).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: format!("the deletion of {kind} {name}"), source }),
    }
}

/// Whether a claim is validly marked for deletion with this resource, and is not already terminating. If its volume was
/// supplied (`was_given`), a broker must have answered from this very claim: the mark may be a copy, or predate that
/// volume.
fn goes_with(resource: &impl Resource, claim: &PersistentVolumeClaim) -> bool {
    let was_heard = claim.uid().is_some_and(|uid| claim.annotations().get(HEARD_ANNOTATION) == Some(&uid));
    claim.metadata.deletion_timestamp.is_none()
        && is_marked(resource, claim)
        && (was_heard || !was_given(resource, claim))
}

/// Whether a claim is marked for deletion with this resource.
fn is_marked(resource: &impl Resource, claim: &PersistentVolumeClaim) -> bool {
    resource.uid().is_some_and(|uid| {
        claim.annotations().get(GOES_WITH_ANNOTATION) == Some(&uid)
            || claim.owner_references().iter().any(|owner| owner.uid == uid)
    })
}

/// Whether a claim was created empty for this resource, and is not already terminating. An older claim was retained
/// from an earlier cluster; a supplied or doubted one may hold another cluster. Timestamps have whole seconds, and the
/// first claims often share the resource's.
pub(super) fn was_made_for(resource: &impl Resource, claim: &PersistentVolumeClaim) -> bool {
    let times = claim.creation_timestamp().zip(resource.creation_timestamp());
    let is_new = times.is_some_and(|(made, since)| made >= since);
    is_new && claim.metadata.deletion_timestamp.is_none() && !was_given(resource, claim) && !is_in_doubt(claim)
}

/// Whether a claim names a volume, or has got one.
pub(super) fn has_volume(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().is_some_and(|spec| spec.volume_name.is_some())
}

/// Whether the volume was provisioned for this very claim, and the claim was created for this resource.
pub(super) fn was_made_empty(resource: &impl Resource, claim: &PersistentVolumeClaim) -> bool {
    has_volume(claim) && !was_given(resource, claim) && !is_in_doubt(claim)
}

/// Whether a claim is flagged because its volume may belong to another cluster.
pub(super) fn is_in_doubt(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(FOREIGN_ANNOTATION)
}

/// Whether a claim that is not terminating has a `MessageQueue` as owner, set by an earlier version.
fn is_owned(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_none() && claim.owner_references().iter().any(is_cluster)
}

fn is_cluster(owner: &OwnerReference) -> bool {
    owner.api_version == MessageQueue::api_version(&()) && owner.kind == MessageQueue::kind(&())
}

/// Patches a claim's annotations and removes any `MessageQueue` owner. Requires the version that was read, because
/// Kubernetes also changes the owners.
async fn write(
    claim: &PersistentVolumeClaim,
    annotations: &Value,
    namespace: &str,
    context: &Context,
) -> Result<(), ReconcileError> {
    let mut owners = claim.owner_references().to_vec();
    owners.retain(|owner| !is_cluster(owner));
    let metadata =
        json!({"resourceVersion": claim.resource_version(), "ownerReferences": owners, "annotations": annotations});
    let (name, patch) = (claim.name_any(), json!({"metadata": metadata}));
    let claims = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), namespace);
    match claims.patch(&name, &PatchParams::default(), &Patch::Merge(&patch)).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(source) => {
            Err(ReconcileError::Write { what: format!("the metadata of PersistentVolumeClaim {name}"), source })
        }
    }
}

fn all_stay(resource: &MessageQueue, observed: &Observed) -> bool {
    policy(resource) == ReclaimPolicy::Retain || some_are_foreign(resource, observed)
}

/// Whether brokers report different clusters, or an existing cluster when a backup is to be restored. Only a person
/// knows which volumes are right: the recorded cluster may just be the one whose broker answered first.
fn some_are_foreign(resource: &MessageQueue, observed: &Observed) -> bool {
    let recorded = resource.status.as_ref().and_then(|status| status.formation.as_ref());
    let told = observed.brokers.values().flatten().filter_map(|node| node.cluster_id.as_deref());
    let ids: BTreeSet<&str> = told.chain(recorded.map(|recorded| recorded.cluster_id.as_str())).collect();
    let is_to_be_restored = resource.spec.restore_from.is_some() && recorded.is_none();
    ids.len() > usize::from(!is_to_be_restored)
}

/// What becomes of the volumes when the cluster goes.
fn policy(resource: &MessageQueue) -> ReclaimPolicy {
    #[cfg(test)]
    if crate::model::Flaw::VolumesGo.is_set() {
        return ReclaimPolicy::Delete;
    }
    resource.spec.storage.reclaim_policy
}

/// Updates a claim's mark for deletion with the `MessageQueue`, if it is out of date.
async fn mark(
    resource: &MessageQueue,
    observed: &Observed,
    ordinal: u32,
    claim: &PersistentVolumeClaim,
    context: &Context,
) -> Option<Trouble> {
    let (was_doubted, deletes) = (is_in_doubt(claim), policy(resource) == ReclaimPolicy::Delete);
    let is_given = was_given(resource, claim);
    let is_unknown = deletes && is_given && !goes_with(resource, claim);
    // A broker that does not answer has not confirmed that its volume belongs to this cluster.
    let is_doubted = (deletes && some_are_foreign(resource, observed))
        || ((was_doubted || is_unknown) && observed.node(ordinal).is_none());
    let uid = resource.uid().filter(|_| !is_doubted && is_to_go(resource, claim));
    let heard_on = claim.uid().filter(|_| is_given && uid.is_some());
    let is_so = is_doubted == was_doubted
        && claim.annotations().get(GOES_WITH_ANNOTATION) == uid.as_ref()
        && claim.annotations().get(HEARD_ANNOTATION) == heard_on.as_ref();
    if claim.metadata.deletion_timestamp.is_some() || (is_so && !is_owned(claim)) {
        return None;
    }
    let (name, namespace) = (claim.name_any(), resource.namespace().unwrap_or_default());
    let annotations = json!({
        GOES_WITH_ANNOTATION: uid, HEARD_ANNOTATION: heard_on, FOREIGN_ANNOTATION: is_doubted.then_some("true"),
    });
    let what = format!("{namespace} PersistentVolumeClaim {name} {:?}", resource.spec.storage.reclaim_policy);
    attempt(&what, claim, &annotations, &namespace, context).await
}

/// Writes a claim, unless that was refused recently. Returns the problem to report for a refusal.
async fn attempt(
    what: &str,
    claim: &PersistentVolumeClaim,
    annotations: &Value,
    namespace: &str,
    context: &Context,
) -> Option<Trouble> {
    let written = async {
        match write(claim, annotations, namespace, context).await {
            // The watch reports the change, which triggers another reconcile.
            Err(error) if error.is_conflict() => Ok(()),
            outcome => outcome,
        }
    };
    context.refusals.attempt(what, written).await.err().flatten()
}

/// Whether a claim should be deleted with the resource, provided that no broker raises a doubt.
fn is_to_go(resource: &MessageQueue, claim: &PersistentVolumeClaim) -> bool {
    policy(resource) == ReclaimPolicy::Delete && !may_be_foreign(resource, claim)
}

/// A resource that requests a restore does not want an earlier cluster's retained volume, and the restore is refused
/// over it. Such a volume belongs to the resource only once forming has begun there.
fn may_be_foreign(resource: &MessageQueue, claim: &PersistentVolumeClaim) -> bool {
    resource.spec.restore_from.is_some()
        && resource.status.as_ref().is_none_or(|status| status.formation.is_none())
        && is_older(claim, resource)
}

/// Whether a claim's volume was supplied rather than provisioned empty for this resource: it has a data source, existed
/// before, or was chosen by a selector. A provisioner names its volumes after the claim's uid; a pre-existing volume
/// (free, reserved or named) has another name and may hold anything. Annotations prove nothing here, because they are
/// copied with a claim.
pub(super) fn was_given(resource: &impl Resource, claim: &PersistentVolumeClaim) -> bool {
    let Some(spec) = &claim.spec else { return false };
    let is_its_own = |volume: &str| claim.metadata.uid.as_deref().is_some_and(|uid| volume.ends_with(uid));
    let was_there = spec.volume_name.as_deref().is_some_and(|volume| is_older(claim, resource) || !is_its_own(volume));
    let asks_for_one = spec.data_source.is_some() || spec.data_source_ref.is_some() || spec.selector.is_some();
    asks_for_one || was_there
}

fn is_older(claim: &PersistentVolumeClaim, resource: &impl Resource) -> bool {
    claim.creation_timestamp().zip(resource.creation_timestamp()).is_some_and(|(made, since)| made < since)
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeMap,
        sync::{Arc, Mutex},
    };

    use ferrymq_admin_api::Phase;
    use k8s_openapi::api::apps::v1::StatefulSet;
    use kube::{Client, client::Body};

    use super::*;
    use crate::fixture::{context_with_client, node, resource};

    fn claims_with(metadata: &Value) -> BTreeMap<u32, PersistentVolumeClaim> {
        let mut claim: PersistentVolumeClaim = serde_json::from_value(json!({"metadata": metadata})).unwrap();
        claim.metadata.name = Some("data-orders-0".to_owned());
        BTreeMap::from([(0, claim)])
    }

    #[tokio::test]
    async fn a_claim_is_marked_by_who_says_that_it_goes_with_it_and_gets_no_owner() {
        let (kept, going) =
            (resource("{storage: {size: 1Gi}}"), resource("{storage: {size: 1Gi, reclaimPolicy: Delete}}"));
        let mut next = going.clone();
        next.metadata.uid = Some("uid-of-the-next-one".to_owned());
        let mut claims = claims_with(&json!({}));
        for (resource, goes) in [(&kept, false), (&going, true), (&going, true), (&kept, false)] {
            look(resource, &mut claims, &[]).await;
            assert_eq!(goes_with(resource, &claims[&0]), goes);
            assert!(!goes_with(&next, &claims[&0]));
            assert!(claims[&0].owner_references().is_empty());
        }
    }

    #[tokio::test]
    async fn other_owners_are_left_alone_and_a_claim_that_goes_is_not_touched() {
        let going = resource("{storage: {size: 1Gi, reclaimPolicy: Delete}}");
        let backup: OwnerReference =
            serde_json::from_value(json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "x", "uid": "y"})).unwrap();
        let owners = [backup.clone(), going.owner_ref(&()).unwrap()];
        let mut claims = claims_with(&json!({"ownerReferences": owners}));
        look(&going, &mut claims, &[]).await;
        assert_eq!(claims[&0].owner_references(), [backup]);
        assert!(goes_with(&going, &claims[&0]));
        let before = claims_with(&json!({"ownerReferences": owners, "deletionTimestamp": "2026-01-01T00:00:00Z"}));
        let mut claims = before.clone();
        look(&going, &mut claims, &[]).await;
        assert_eq!(claims, before);
    }

    #[tokio::test]
    async fn a_claim_is_taken_from_its_stateful_set_once_kubernetes_would_not_give_it_back() {
        let kept = resource("{storage: {size: 1Gi}}");
        let owner = |uid: &str| json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": uid, "uid": uid});
        let mut claims = claims_with(&json!({"ownerReferences": [owner("orders"), owner("other")]}));
        for (when_deleted, left) in [("Delete", vec!["orders", "other"]), ("Retain", vec!["other"])] {
            let retention = json!({"whenDeleted": when_deleted});
            let spec = json!({"selector": {}, "template": {}, "persistentVolumeClaimRetentionPolicy": retention});
            let set = json!({"metadata": {"name": "orders", "namespace": "shop", "uid": "orders"}, "spec": spec});
            look_with(&kept, Some(serde_json::from_value(set).unwrap()), &mut claims, &[]).await;
            let owners: Vec<&str> = claims[&0].owner_references().iter().map(|owner| owner.uid.as_str()).collect();
            assert_eq!(owners, left, "{when_deleted}");
        }
    }

    #[test]
    fn retained_volumes_do_not_go_with_a_restore_that_was_never_begun_on_them() {
        let from = "{destination: {volumeClaim: {name: a}}, cluster: shop/orders}";
        let mut restoring =
            resource(&format!("{{storage: {{size: 1Gi, reclaimPolicy: Delete}}, restoreFrom: {from}}}"));
        restoring.metadata.creation_timestamp = serde_json::from_value(json!("2026-02-01T00:00:00Z")).unwrap();
        let made = |time: &str| -> PersistentVolumeClaim {
            serde_json::from_value(json!({"metadata": {"creationTimestamp": time}})).unwrap()
        };
        let retained = made("2026-01-01T00:00:00Z");
        assert!(!is_to_go(&restoring, &retained));
        assert!(is_to_go(&restoring, &made("2026-02-01T00:00:00Z")), "it was made for this one");
        let formation = json!({"clusterId": "c", "time": "2026-02-01T00:01:00Z", "complete": true});
        restoring.status = serde_json::from_value(json!({"formation": formation})).unwrap();
        assert!(is_to_go(&restoring, &retained), "it was empty");
    }

    /// What a reconcile does to the claims, where these brokers say that they are of these clusters.
    async fn look(resource: &MessageQueue, claims: &mut BTreeMap<u32, PersistentVolumeClaim>, said: &[(u32, &str)]) {
        look_with(resource, None, claims, said).await;
    }

    async fn look_with(
        resource: &MessageQueue,
        stateful_set: Option<StatefulSet>,
        claims: &mut BTreeMap<u32, PersistentVolumeClaim>,
        said: &[(u32, &str)],
    ) {
        let patches = Arc::new(Mutex::new(Vec::new()));
        let written = Arc::clone(&patches);
        let server = move |request: http::Request<Body>| {
            let written = Arc::clone(&written);
            async move {
                let ordinal: u32 = request.uri().path().rsplit('-').next().unwrap().parse().unwrap();
                let patch: Value = serde_json::from_slice(&request.into_body().collect_bytes().await.unwrap()).unwrap();
                written.lock().unwrap().push((ordinal, patch));
                let claim = serde_json::to_vec(&PersistentVolumeClaim::default()).unwrap();
                Ok::<_, tower::BoxError>(http::Response::new(Body::from(claim)))
            }
        };
        let context = context_with_client(Client::new(tower::service_fn(server), "default"));
        let brokers = said.iter().map(|&(ordinal, id)| (ordinal, Ok(node(ordinal, Phase::Starting, Some(id)))));
        let observed =
            Observed { stateful_set, claims: claims.clone(), brokers: brokers.collect(), ..Observed::default() };
        assert!(release(resource, &observed, &context).await.is_none());
        assert!(take(resource, &observed, &context).await.is_none());
        let patches = patches.lock().unwrap().clone();
        for (ordinal, patch) in patches {
            let (claim, patch) = (claims.get_mut(&ordinal).unwrap(), &patch["metadata"]);
            claim.metadata.owner_references = serde_json::from_value(patch["ownerReferences"].clone()).unwrap();
            for (key, value) in patch["annotations"].as_object().into_iter().flatten() {
                claim.annotations_mut().remove(key);
                claim.annotations_mut().extend(value.as_str().map(|value| (key.clone(), value.to_owned())));
            }
        }
    }

    #[tokio::test]
    async fn a_volume_that_was_given_goes_with_the_cluster_once_its_broker_has_answered() {
        let going = resource("{storage: {size: 1Gi, reclaimPolicy: Delete}}");
        let uid = going.uid().unwrap();
        for annotations in [
            json!({}),
            // Of an earlier version, or of the time before it was bound.
            json!({GOES_WITH_ANNOTATION: uid}),
            // Made from an export.
            json!({GOES_WITH_ANNOTATION: uid, HEARD_ANNOTATION: "old", "pv.kubernetes.io/bound-by-controller": "yes"}),
        ] {
            let mut claims = claims_with(&json!({"uid": "new", "annotations": annotations}));
            claims.get_mut(&0).unwrap().spec = serde_json::from_value(json!({"volumeName": "pvc-old"})).unwrap();
            for (said, goes) in [(None, false), (Some((0, "c")), true), (None, true)] {
                look(&going, &mut claims, said.as_slice()).await;
                let claim = &claims[&0];
                assert_eq!((goes_with(&going, claim), is_in_doubt(claim)), (goes, !goes), "{annotations}, {said:?}");
            }
        }
    }

    #[tokio::test]
    async fn a_volume_of_another_cluster_does_not_go_with_this_one_also_while_its_broker_is_silent() {
        let mut going = resource("{storage: {size: 1Gi, reclaimPolicy: Delete}}");
        let formation = json!({"clusterId": "c", "time": "2026-02-01T00:01:00Z", "complete": true});
        going.status = serde_json::from_value(json!({"formation": formation})).unwrap();
        let claim = |ordinal: u32| -> (u32, PersistentVolumeClaim) {
            (ordinal, serde_json::from_value(json!({"metadata": {"name": format!("data-orders-{ordinal}")}})).unwrap())
        };
        let mut claims = BTreeMap::from([claim(0), claim(1)]);
        let marked = |claims: &BTreeMap<u32, PersistentVolumeClaim>| -> Vec<usize> {
            claims.values().map(|claim| usize::from(goes_with(&going, claim))).collect()
        };
        look(&going, &mut claims, &[]).await;
        assert_eq!(marked(&claims), [1, 1]);
        look(&going, &mut claims, &[(0, "c"), (1, "another")]).await;
        assert_eq!(marked(&claims), [0, 0]);
        look(&going, &mut claims, &[(0, "c")]).await;
        assert_eq!(marked(&claims), [1, 0]);
        look(&going, &mut claims, &[(0, "c"), (1, "c")]).await;
        assert_eq!(marked(&claims), [1, 1]);
    }
}
