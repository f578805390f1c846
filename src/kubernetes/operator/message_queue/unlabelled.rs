//! Labels manually created claims, such as one that brings a volume back. The StatefulSet finds a claim by name, and
//! the operator by labels. A labelled claim may be expanded and deleted, so the name alone is not enough to get the
//! labels. See docs/decisions/0025-the-operator-deletes-volumes.md.

use std::time::Duration;

use ferrymq_api::Cluster;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;

use crate::{
    context::Context,
    error::ReconcileError,
    message_queue::{dereference::Observed, trouble::Trouble},
    names,
};

/// The initial backoff for rereading a skipped claim. No watch reports when its owner or labels are removed.
const AGAIN: Duration = Duration::from_secs(30);

/// Labels the unlisted claims of the brokers in `own`, which serve in this cluster. Returns the problem to report if
/// that is refused.
pub(super) async fn label(cluster: &Cluster, own: &[u32], observed: &Observed, context: &Context) -> Option<Trouble> {
    let mut refused = None;
    for &ordinal in own {
        if !observed.claims.contains_key(&ordinal) {
            let name = names::claim(&cluster.name, ordinal);
            let what = format!("{}/{name} is labelled", cluster.namespace);
            let written = context.refusals.attempt(&what, label_one(cluster, &name, context)).await;
            refused = refused.or(written.err().flatten());
        }
    }
    refused
}

/// Labels a claim at the version that is read, unless it has an owner or a label that the cluster would not set.
/// Another StatefulSet's claim always has one, and its volume may hold more than the broker's data.
async fn label_one(cluster: &Cluster, name: &str, context: &Context) -> Result<(), ReconcileError> {
    let key = format!("{}/{name}", cluster.namespace);
    if !context.passed_over.is_due(&key, AGAIN) {
        return Ok(());
    }
    let claims = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &cluster.namespace);
    let what = || format!("PersistentVolumeClaim {name}");
    let read = claims.get_opt(name).await.map_err(|source| ReconcileError::Read { what: what(), source })?;
    let Some(claim) = read else { return Ok(()) };
    let labels = names::labels(cluster);
    if !claim.owner_references().is_empty() || claim.labels().iter().any(|(key, it)| labels.get(key) != Some(it)) {
        context.passed_over.failed(&key);
        return Ok(());
    }
    let patch = json!({"metadata": {"resourceVersion": claim.resource_version(), "labels": labels}});
    match claims.patch(name, &PatchParams::default(), &Patch::Merge(&patch)).await {
        Ok(_) => Ok(()),
        // The next reconcile reads it again.
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        Err(source) => Err(ReconcileError::Write { what: what(), source }),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use ferrymq_admin_api::Phase;
    use kube::{Client, client::Body};
    use serde_json::{Value, from_value};

    use super::*;
    use crate::{
        fixture::{cluster, context_with_client, node, resource, rolling},
        message_queue::act::own_serving,
    };

    const THREE: &str = "{replicas: 3, storage: {size: 1Gi}}";

    /// What cluster `c` asks of the API server, where the list lacks the third claim, and that has this metadata.
    async fn requests(metadata: Value, phase: Phase, id: Option<&str>) -> String {
        requests_after(&[Duration::ZERO], metadata, phase, id).await
    }

    /// The same, where it looks after each of these pauses.
    async fn requests_after(pauses: &[Duration], metadata: Value, phase: Phase, id: Option<&str>) -> String {
        let asked = Arc::new(Mutex::new(Vec::<String>::new()));
        let noted = Arc::clone(&asked);
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}).to_string();
        let server = move |request: http::Request<Body>| {
            assert!(request.uri().path().ends_with("/persistentvolumeclaims/data-orders-2"));
            noted.lock().unwrap().push(request.method().to_string());
            let answer = http::Response::new(Body::from(claim.clone().into_bytes()));
            std::future::ready(Ok::<_, tower::BoxError>(answer))
        };
        let context = context_with_client(Client::new(tower::service_fn(server), "shop"));
        let (mut resource, mut observed) = (resource(THREE), rolling(["new", "new", "new"]));
        let formation = json!({"clusterId": "c", "time": "2026-11-22T12:00:00Z", "complete": true});
        resource.status.get_or_insert_default().formation = from_value(formation).unwrap();
        observed.claims.remove(&2);
        observed.brokers.insert(2, Ok(node(2, phase, id)));
        for pause in pauses {
            tokio::time::advance(*pause).await;
            assert!(label(&cluster(THREE), &own_serving(&resource, &observed), &observed, &context).await.is_none());
        }
        asked.lock().unwrap().join(" ")
    }

    #[tokio::test(start_paused = true)]
    async fn a_claim_that_was_made_by_hand_is_labelled_once_its_broker_serves_in_this_cluster() {
        assert_eq!(requests(json!({}), Phase::Serving, Some("c")).await, "GET PATCH");
        for (phase, id) in [(Phase::Unformed, None), (Phase::Starting, Some("c")), (Phase::Serving, Some("another"))] {
            assert_eq!(requests(json!({}), phase, id).await, "", "{id:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_claim_with_an_owner_or_a_label_of_others_is_left_as_it_is() {
        for metadata in [
            json!({"labels": {"app.kubernetes.io/name": "rabbitmq"}}),
            json!({"labels": {"app": "orders"}}),
            json!({"ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "a", "uid": "a"}]}),
        ] {
            assert_eq!(requests(metadata.clone(), Phase::Serving, Some("c")).await, "GET", "{metadata}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_claim_that_is_left_as_it_is_is_read_again_only_after_a_while() {
        let (pauses, theirs) = ([Duration::ZERO, AGAIN / 2, AGAIN], json!({"labels": {"app": "orders"}}));
        assert_eq!(requests_after(&pauses, theirs, Phase::Serving, Some("c")).await, "GET GET");
    }
}
