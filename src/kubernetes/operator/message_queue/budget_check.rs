//! Checks that admission accepts a PodDisruptionBudget that allows no eviction. Such a budget is written only while a
//! broker is down, which is too late to discover a policy against it. So a dry run tests it whenever all brokers have
//! just become available, and never in steady state.
//!
//! Expressing the budget differently would not help: such policies also refuse a `minAvailable` of all pods.

use ferrymq_api::{MessageQueue, Reason};
use k8s_openapi::{api::policy::v1::PodDisruptionBudget, apimachinery::pkg::util::intstr::IntOrString};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
    runtime::events::EventType,
};
use serde_json::json;

use crate::{context::Context, error::ReconcileError, message_queue::setback, names};

/// Warns if a policy refuses or changes a budget of zero. Uses an event rather than `Stalled`, because the spec is
/// fully met.
pub(super) async fn warn(resource: &MessageQueue, context: &Context) {
    let name = names::pod_disruption_budget(&resource.name_any());
    let what = format!("PodDisruptionBudget {name} with maxUnavailable: 0");
    let budgets =
        Api::<PodDisruptionBudget>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    let dry_run = PatchParams { dry_run: true, ..PatchParams::default() };
    let none = json!({"spec": {"maxUnavailable": 0}});
    let answer = budgets.patch(&name, &dry_run, &Patch::Merge(&none)).await;
    let why = match answer {
        Ok(budget) => {
            let is_changed = budget.spec.and_then(|spec| spec.max_unavailable) != Some(IntOrString::Int(0));
            is_changed.then(|| format!("a policy changes {what}; let it leave out what belongs to the cluster"))
        }
        Err(source) => setback::of(&ReconcileError::Write { what, source })
            .filter(|trouble| trouble.reason == Reason::AdmissionDenied)
            .map(|trouble| trouble.message),
    };
    if let Some(why) = why {
        let note = format!("drain no machine, as a broker could be evicted that cannot be spared: {why}");
        context.tell(resource, EventType::Warning, "DrainsUnsafe", "Reconcile", note).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use ferrymq_api::MessageQueueStatus;
    use http::{Request, Response};
    use http_body_util::BodyExt;
    use kube::{Client, client::Body};
    use serde_json::Value;
    use tower::{BoxError, service_fn};

    use super::*;
    use crate::{
        fixture::{context_with_client, resource},
        message_queue::publish,
    };

    fn status(ready: &str, reason: Reason, message: &str) -> MessageQueueStatus {
        let ready = json!({"type": "Ready", "status": ready, "reason": reason.as_str(), "message": message,
            "lastTransitionTime": "2026-11-22T12:00:00Z"});
        serde_json::from_value(json!({"conditions": [ready]})).unwrap()
    }

    /// How many warnings there are when all brokers serve after this status, and a budget of none is answered so.
    async fn warnings(before: MessageQueueStatus, code: u16, answer: Value) -> usize {
        let mut cluster = resource("{storage: {size: 1Gi}}");
        cluster.status = Some(before);
        let kept = serde_json::to_value(&cluster).unwrap();
        let told = Arc::new(Mutex::new(Vec::<Value>::new()));
        let noted = Arc::clone(&told);
        let server = service_fn(move |request: Request<Body>| {
            let (noted, answer, kept) = (Arc::clone(&noted), answer.clone(), kept.clone());
            async move {
                let (parts, body) = request.into_parts();
                let address = parts.uri.to_string();
                let (code, answer) = if address.contains("/poddisruptionbudgets/") {
                    assert!(address.contains("dryRun=All"), "no machine can be drained any more");
                    (code, answer)
                } else if address.contains("/events") {
                    let event: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
                    noted.lock().unwrap().push(event.clone());
                    (200, event)
                } else {
                    (200, kept)
                };
                Ok::<_, BoxError>(Response::builder().status(code).body(Body::from(answer.to_string().into_bytes()))?)
            }
        });
        let context = context_with_client(Client::new(server, "shop"));
        publish(&cluster, status("True", Reason::AllServing, "now"), &context).await.unwrap();
        let told = told.lock().unwrap();
        told.iter().filter(|event| event["reason"] == "DrainsUnsafe").count()
    }

    #[tokio::test]
    async fn a_policy_against_a_budget_of_none_is_told_of_before_a_broker_is_away() {
        let starts = || status("False", Reason::VolumeNotBound, "before");
        let budget = |most: u32| json!({"metadata": {}, "spec": {"maxUnavailable": most}});
        let refusal =
            |code: u16, message: &str| json!({"kind": "Status", "status": "Failure", "code": code, "message": message});
        let denied = refusal(403, "admission webhook \"budgets.example\" denied the request: only positive integers");
        assert_eq!(warnings(starts(), 403, denied.clone()).await, 1);
        assert_eq!(warnings(starts(), 200, budget(1)).await, 1);
        assert_eq!(warnings(starts(), 200, budget(0)).await, 0);
        assert_eq!(warnings(starts(), 500, refusal(500, "etcd has no leader")).await, 0);
        assert_eq!(warnings(status("True", Reason::AllServing, "before"), 403, denied).await, 0, "it asks at rest");
    }
}
