//! Removes a broker's pod, so that it is recreated, by eviction, as `kubectl drain` does. Both the operator's and a
//! drainer's view of the pods may be seconds old; the API server checks both against the cluster's PodDisruptionBudget
//! and lets one pod go at a time. An unready pod may always go: if the budget protects it from drains, because its
//! volume could disappear with its machine, the operator deletes it. The exception is when a drain may be waiting for
//! just that pod and the other brokers need its volume.
//!
//! An eviction is two writes: the budget is charged, and then the pod is deleted. One that is cut short between them leaves the pod
//! in the budget's `disruptedPods`, and for two minutes no pod is evicted for that charge, not even this one. The operator then
//! makes the second write itself.

use k8s_openapi::{
    api::{
        core::v1::Pod,
        policy::v1::{Eviction, PodDisruptionBudgetStatus},
    },
    apimachinery::pkg::apis::meta::v1 as meta,
    jiff::{SignedDuration, Timestamp},
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, PostParams, Preconditions},
    core::Status,
};
use serde::Deserialize;

use crate::{
    message_queue::{
        build,
        dereference::{Observed, is_ready},
        restart,
    },
    names,
    objects::Kind,
};

/// How long a budget's charge for a pod is relied on: half the time after which Kubernetes drops it and lets a drain
/// evict another pod (`DeletionTimeout` in its disruption controller).
const CHARGE_HOLDS: SignedDuration = SignedDuration::from_secs(60);

/// The cause of a refusal by a budget, as `k8s.io/api/policy/v1` has it.
const BUDGET: &str = "DisruptionBudget";

/// The API server's message for a pod with several budgets. It comes in a 500 response with neither a reason nor a
/// cause.
const SEVERAL_BUDGETS: &str = "more than one PodDisruptionBudget";

/// Whether the budget is zero to protect one broker that holds the only copy of some data, on a volume whose claim is
/// deleted or `Lost`. Any other broker may be restarted, and meanwhile Kubernetes refuses all evictions.
pub(crate) fn is_for_another(cluster: &str, observed: &Observed) -> bool {
    build::budget(cluster, observed) == Some(0)
        && observed.claims.keys().any(|ordinal| restart::takes_data_along(observed, *ordinal))
}

/// Whether the budget was already charged for evicting a broker's pod that still exists, and is satisfied without that
/// pod. Deleting the pod then costs no further budget.
pub(crate) fn is_charged(cluster: &str, observed: &Observed, ordinal: u32, now: Timestamp) -> bool {
    let charged = || {
        let budget = observed.objects.get(&(Kind::PodDisruptionBudget, names::pod_disruption_budget(cluster)))?;
        let status = PodDisruptionBudgetStatus::deserialize(budget.data.get("status")?).ok()?;
        let pod = observed.pods.get(&ordinal)?;
        let since = status.disrupted_pods.as_ref()?.get(&pod.name_any())?;
        let is_met = status.observed_generation == budget.metadata.generation
            && status.current_healthy >= status.desired_healthy;
        // A budget knows pods by their names alone.
        let is_its_own = pod.creation_timestamp()? <= *since;
        Some(is_met && is_its_own && now.duration_since(since.0).abs() < CHARGE_HOLDS)
    };
    charged().unwrap_or(false)
}

/// Evicts a pod, but never another pod of the same name. Returns the reason if its budget forbids that for now. If no
/// eviction could ever succeed, deletes the pod, provided `may_delete` is set.
pub(crate) async fn evict(pods: &Api<Pod>, pod: &Pod, may_delete: bool) -> Result<Option<String>, kube::Error> {
    #[cfg(test)]
    if crate::model::Flaw::DeletePods.is_set() || crate::model::Flaw::RestartAtOnce.is_set() {
        return delete(pods, pod).await.map(|()| None);
    }
    let name = pod.name_any();
    let preconditions = meta::Preconditions { uid: pod.uid(), resource_version: None };
    let eviction = Eviction {
        metadata: meta::ObjectMeta { name: Some(name.clone()), ..meta::ObjectMeta::default() },
        delete_options: Some(meta::DeleteOptions {
            preconditions: Some(preconditions),
            ..meta::DeleteOptions::default()
        }),
    };
    // `Api::evict` sends `delete_options`, which the API server does not recognise, so it could evict another pod of
    // that name.
    let answer: Result<Status, _> = pods.create_subresource("eviction", &name, &PostParams::default(), &eviction).await;
    match answer {
        Ok(_) => Ok(None),
        // A user has created another budget for the pod. Kubernetes then refuses all evictions, so no other pod goes
        // meanwhile.
        Err(kube::Error::Api(status)) if status.code == 500 && status.message.contains(SEVERAL_BUDGETS) => {
            if may_delete { delete(pods, pod).await.map(|()| None) } else { Ok(Some(status.message.clone())) }
        }
        Err(kube::Error::Api(status)) => match of_budget(&status) {
            Some(why) if !may_delete => Ok(Some(why)),
            Some(why) => Ok((!delete_unready(pods, pod).await?).then_some(why)),
            None => Err(kube::Error::Api(status)),
        },
        Err(error) => Err(error),
    }
}

/// Deletes a pod regardless of its budget, but never another pod of the same name.
pub(crate) async fn delete(pods: &Api<Pod>, pod: &Pod) -> Result<(), kube::Error> {
    let preconditions = Preconditions { uid: pod.uid(), resource_version: None };
    let parameters = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
    pods.delete(&pod.name_any(), &parameters).await.map(|_| ())
}

/// Deletes an unready pod, unless it changed since it was read: it may be ready by now. Returns whether it was deleted.
/// Without this, a broker that cannot start would never get a working template, because no budget is satisfied without
/// it.
async fn delete_unready(pods: &Api<Pod>, pod: &Pod) -> Result<bool, kube::Error> {
    if is_ready(pod) {
        return Ok(false);
    }
    let preconditions = Preconditions { uid: pod.uid(), resource_version: pod.resource_version() };
    let parameters = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
    match pods.delete(&pod.name_any(), &parameters).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the message of a refusal by a budget.
fn of_budget(status: &Status) -> Option<String> {
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    causes.find(|cause| cause.reason == BUDGET).map(|cause| cause.message.clone())
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use bytes::Bytes;
    use http::{Method, Request, Response};
    use http_body_util::{BodyExt, Full};
    use kube::{Client, client::Body};
    use serde_json::{Value, json};
    use tower::{BoxError, service_fn};

    use super::*;
    use crate::fixture::{rolling, shard, view};

    /// What becomes of an eviction, and what was asked for, with which body.
    type Evicted = (Result<Option<String>, kube::Error>, Vec<(String, Value)>);

    /// Of a pod that is ready, where its eviction is answered so.
    async fn evicted(code: u16, answer: Value) -> Evicted {
        evicted_as("True", code, answer, Some(200)).await
    }

    /// Of a pod whose condition `Ready` says that, where its eviction and its deletion are answered so; without an answer
    /// to that, it may not be deleted.
    async fn evicted_as(ready: &str, code: u16, answer: Value, deletion: Option<u16>) -> Evicted {
        let (may_delete, deletion) = (deletion.is_some(), deletion.unwrap_or(200));
        let asked = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&asked);
        let service = service_fn(move |request: Request<Body>| {
            let (noted, answer) = (Arc::clone(&noted), answer.clone());
            async move {
                let (parts, body) = request.into_parts();
                let body: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
                noted.lock().unwrap().push((format!("{} {}", parts.method, parts.uri.path()), body));
                let is_eviction = parts.method == Method::POST;
                let status = if deletion == 200 { "Success" } else { "Failure" };
                let deleted = json!({"kind": "Status", "status": status, "code": deletion});
                let (code, answer) = if is_eviction { (code, answer) } else { (deletion, deleted) };
                Ok::<_, BoxError>(Response::builder().status(code).body(Full::new(Bytes::from(answer.to_string())))?)
            }
        });
        let pod = json!({"metadata": {"name": "orders-2", "uid": "u", "resourceVersion": "7"},
            "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        let pods = Api::namespaced(Client::new(service, "shop"), "shop");
        let outcome = evict(&pods, &serde_json::from_value(pod).unwrap(), may_delete).await;
        let asked = asked.lock().unwrap().clone();
        (outcome, asked)
    }

    #[test]
    fn a_budget_that_is_shut_for_one_broker_keeps_no_other_from_being_restarted() {
        let mut observed = rolling(["new", "old", "new"]);
        observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3]), shard(2, &[3], &[3])]));
        let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "orders"},
            "spec": {"maxUnavailable": 0}});
        let key = (Kind::PodDisruptionBudget, "orders".to_owned());
        observed.objects.insert(key, serde_json::from_value(budget).unwrap());
        assert!(!is_for_another("orders", &observed), "a broker is away, or is being filled");
        let going = json!({"metadata": {"name": "data-orders-2", "deletionTimestamp": "2026-11-22T12:00:00Z"}});
        observed.claims.insert(2, serde_json::from_value(going).unwrap());
        assert!(is_for_another("orders", &observed));
    }

    #[test]
    fn a_charge_is_relied_on_only_while_it_keeps_drains_from_taking_another_pod() {
        let is_relied_on = |change: &dyn Fn(&mut Value), now: &str| {
            let mut budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
                "metadata": {"name": "orders", "generation": 4},
                "status": {"observedGeneration": 4, "disruptionsAllowed": 0, "currentHealthy": 2, "desiredHealthy": 2,
                    "expectedPods": 3, "disruptedPods": {"orders-1": "2026-11-22T12:00:00Z"}}});
            change(&mut budget["status"]);
            let mut observed = rolling(["old"; 3]);
            let key = (Kind::PodDisruptionBudget, "orders".to_owned());
            observed.objects.insert(key, serde_json::from_value(budget).unwrap());
            let now = now.parse().unwrap();
            assert!(!is_charged("orders", &observed, 0, now), "it is for another pod");
            is_charged("orders", &observed, 1, now)
        };
        let soon = "2026-11-22T12:00:30Z";
        assert!(is_relied_on(&|_| {}, soon));
        assert!(!is_relied_on(&|_| {}, "2026-11-22T12:01:00Z"), "it may be taken back before the pod is deleted");
        assert!(!is_relied_on(&|_| {}, "2026-11-22T11:58:00Z"), "the clocks are too far apart to tell");
        assert!(!is_relied_on(&|status| status["currentHealthy"] = json!(1), soon), "another one is away");
        assert!(!is_relied_on(&|status| status["observedGeneration"] = json!(3), soon), "it may be shut by now");
        let earlier = |status: &mut Value| status["disruptedPods"]["orders-1"] = json!("2026-11-01T11:59:50Z");
        assert!(!is_relied_on(&earlier, "2026-11-01T12:00:10Z"), "it is for an earlier pod of that name");
    }

    #[tokio::test]
    async fn a_pod_is_evicted_and_no_other_one_of_its_name() {
        let (outcome, asked) = evicted(201, json!({"kind": "Status", "status": "Success", "code": 201})).await;
        assert_eq!(outcome.unwrap(), None);
        let (what, body) = &asked[0];
        assert_eq!(what, "POST /api/v1/namespaces/shop/pods/orders-2/eviction");
        assert_eq!(body["deleteOptions"]["preconditions"]["uid"], "u", "{body}");
    }

    #[tokio::test]
    async fn who_may_not_go_now_stays_and_an_api_server_without_time_is_no_budget() {
        let told = "The disruption budget orders needs 2 healthy pods and has 2 currently";
        let refusal = |causes: Value| {
            json!({"kind": "Status", "status": "Failure", "code": 429, "reason": "TooManyRequests",
                "message": "Cannot evict pod as it would violate the pod's disruption budget.",
                "details": {"causes": causes}})
        };
        let (outcome, asked) = evicted(429, refusal(json!([{"reason": BUDGET, "message": told}]))).await;
        assert_eq!((outcome.unwrap().as_deref(), asked.len()), (Some(told), 1), "two brokers are away at once");
        assert!(evicted(429, refusal(json!([]))).await.0.is_err());
    }

    #[tokio::test]
    async fn a_broker_that_is_not_ready_is_restarted_though_no_drain_may_take_it() {
        let refusal = json!({"kind": "Status", "status": "Failure", "code": 429,
            "details": {"causes": [{"reason": BUDGET, "message": "not now"}]}});
        let (outcome, asked) = evicted_as("False", 429, refusal.clone(), Some(200)).await;
        assert_eq!(outcome.unwrap(), None, "it never gets what it can start with");
        let (what, body) = &asked[1];
        assert_eq!(what, "DELETE /api/v1/namespaces/shop/pods/orders-2");
        assert_eq!(body["preconditions"], json!({"uid": "u", "resourceVersion": "7"}));
        let (outcome, _) = evicted_as("False", 429, refusal, Some(409)).await;
        assert_eq!(outcome.unwrap().as_deref(), Some("not now"), "it may be ready by now");
    }

    #[tokio::test]
    async fn a_second_budget_which_a_user_made_keeps_no_broker_from_being_restarted_for_ever() {
        let failure = |message: &str| json!({"kind": "Status", "status": "Failure", "code": 500, "message": message});
        let (outcome, asked) = evicted(500, failure("etcdserver: request timed out")).await;
        assert_eq!((outcome.is_err(), asked.len()), (true, 1), "a pod goes whatever its budget says");
        let several =
            "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
        let (outcome, asked) = evicted(500, failure(several)).await;
        assert_eq!(outcome.unwrap(), None);
        let (what, body) = &asked[1];
        assert_eq!(what, "DELETE /api/v1/namespaces/shop/pods/orders-2");
        assert_eq!(body["preconditions"]["uid"], "u");
    }

    #[tokio::test]
    async fn a_pod_that_a_drain_is_to_wait_for_is_not_deleted_for_any_budget() {
        let refusal = json!({"kind": "Status", "status": "Failure", "code": 429,
            "details": {"causes": [{"reason": BUDGET, "message": "not now"}]}});
        let several = json!({"kind": "Status", "status": "Failure", "code": 500, "message": SEVERAL_BUDGETS});
        for (code, answer) in [(429, refusal), (500, several)] {
            let (outcome, asked) = evicted_as("False", code, answer, None).await;
            assert_eq!((outcome.unwrap().is_some(), asked.len()), (true, 1), "{code}: its machine goes next");
        }
    }
}
