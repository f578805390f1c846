//! Detects pods that would not be recreated. Even with `Parallel`, the StatefulSet controller processes ordinals in
//! batches (0, then 1 and 2, then 3 to 6, and so on) and stops after the first batch with a failure (`slowStartBatch`
//! in Kubernetes' `stateful_set_control.go`). A broker in a later batch stays down once its pod is deleted, whatever
//! its volume holds. Pure.

use ferrymq_api::Cluster;
use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, Pod},
    jiff::Timestamp,
};
use kube::ResourceExt;

use crate::{
    message_queue::{
        claim_users::ClaimUser,
        dereference::Observed,
        machines::unplaced_since,
        plan::COMES_BACK_WITHIN,
        trouble::{cannot_start, shortened},
    },
    names,
};

/// The finalizer with which Kubernetes keeps a claim while a pod uses it.
const PROTECTION: &str = "kubernetes.io/pvc-protection";

/// Why a broker would get no new pod if its current one were deleted now.
pub(super) fn keeps_away(cluster: &Cluster, observed: &Observed, ordinal: u32) -> Option<String> {
    holds_up(cluster, observed, ordinal).or_else(|| held_claim(cluster, observed, ordinal))
}

/// Why a broker is not replaced, given that it would get no new pod. If a quota refuses a pod, a broker that is not
/// running is still replaced: it may hold the quota that the other pod needs.
pub(super) fn holds_restart(cluster: &Cluster, observed: &Observed, ordinal: u32, now: Timestamp) -> Option<String> {
    // Deleting a pod frees no claim quota.
    let is_of_pods = |why: &str| why.contains("pods \"") && why.contains("exceeded quota");
    let is_long = |since: Timestamp| now.duration_since(since) > COMES_BACK_WITHIN;
    let runs_nowhere = |pod: &Pod| cannot_start(pod) || unplaced_since(pod).is_some_and(is_long);
    let makes_room = observed.pod_refusal.as_deref().is_some_and(is_of_pods)
        && observed.pods.get(&ordinal).is_some_and(runs_nowhere);
    if makes_room { held_claim(cluster, observed, ordinal) } else { keeps_away(cluster, observed, ordinal) }
}

/// Describes which brokers, if any, wait for another broker's pod.
pub(super) fn waiting(cluster: &Cluster, observed: &Observed) -> Option<String> {
    holds_up(cluster, observed, observed.replicas().checked_sub(1)?)
}

/// Describes what the controller fails on before it reaches broker `ordinal`. Any missing pod counts: a failure to
/// create it is not reported at once, and not at all if another pod has its name. A pod that can be created appears
/// quickly.
fn holds_up(cluster: &Cluster, observed: &Observed, ordinal: u32) -> Option<String> {
    let fails = |other: &u32| {
        observed.pods.get(other).is_none_or(|pod| is_placed_and_pending(pod) && going(observed, *other).is_some())
    };
    let first = (0..observed.replicas()).find(fails)?;
    let next_batch = (first + 2).next_power_of_two() - 1;
    if ordinal < next_batch {
        return None;
    }
    let (pod, claim) = (names::pod(&cluster.name, first), names::claim(&cluster.name, first));
    let until = if observed.pods.contains_key(&first) {
        format!("while {pod} waits to start with {claim}, which is being deleted")
    } else if going(observed, first).is_some() {
        format!("before {claim}, which is being deleted, has gone and {pod} is made")
    } else {
        format!("before {pod} is made")
    };
    Some(format!("Kubernetes makes no pod from {} on {until}", names::pod(&cluster.name, next_batch)))
}

/// Describes what, besides its pod, holds a broker's deleted claim, such as a snapshot in progress. The next pod waits
/// for it.
fn held_claim(cluster: &Cluster, observed: &Observed, ordinal: u32) -> Option<String> {
    let finalizer = going(observed, ordinal)?.finalizers().iter().find(|it| it.as_str() != PROTECTION);
    let Some(finalizer) = finalizer else { return used_claim(cluster, observed, ordinal) };
    Some(format!(
        "Kubernetes makes no new pod {} while {}, which is being deleted, waits for {}",
        names::pod(&cluster.name, ordinal),
        names::claim(&cluster.name, ordinal),
        shortened(finalizer)
    ))
}

/// Describes which other pod holds a broker's claim once the claim is deleted.
pub(super) fn used_claim(cluster: &Cluster, observed: &Observed, ordinal: u32) -> Option<String> {
    let (pod, claim) = (names::pod(&cluster.name, ordinal), names::claim(&cluster.name, ordinal));
    let who = match observed.claim_users.get(&ordinal)? {
        ClaimUser::Pod(other) => format!("pod {other} has it"),
        ClaimUser::Unread(error) => format!("another pod has it, which is not known ({error})"),
    };
    Some(format!("Kubernetes makes no new pod {pod} before {claim} has gone, and that stays while {who}"))
}

fn going(observed: &Observed, ordinal: u32) -> Option<&PersistentVolumeClaim> {
    observed.claims.get(&ordinal).filter(|claim| claim.metadata.deletion_timestamp.is_some())
}

/// The controller handles a pending pod's claim like a new pod's. An unscheduled pod holds no claim.
fn is_placed_and_pending(pod: &Pod) -> bool {
    pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some())
        && pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Pending"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixture::{cluster, rolling};

    /// The brokers of eight that would stay away.
    fn kept_away(change: impl FnOnce(&mut Observed)) -> Vec<u32> {
        let mut observed = rolling(["new"; 3]);
        let spec = json!({"replicas": 8, "selector": {}, "template": {}});
        observed.stateful_set.as_mut().unwrap().spec = serde_json::from_value(spec).unwrap();
        observed.pods.extend((3..8).map(|ordinal| (ordinal, Pod::default())));
        change(&mut observed);
        let cluster = cluster("{storage: {size: 1Gi}}");
        (0..8).filter(|ordinal| keeps_away(&cluster, &observed, *ordinal).is_some()).collect()
    }

    #[test]
    fn a_pod_that_is_missing_holds_up_later_batches_and_not_its_own() {
        for (missing, from) in [(0, 1), (1, 3), (2, 3), (3, 7), (6, 7), (7, 8)] {
            let away = kept_away(|observed| observed.pods.retain(|ordinal, _| *ordinal != missing));
            assert_eq!(away, (from..8).collect::<Vec<u32>>(), "{missing}");
        }
    }

    #[test]
    fn so_does_one_that_has_a_machine_and_waits_to_start_with_a_deleted_claim() {
        for (machine, phase, count) in [(Some("w"), "Pending", 7), (Some("w"), "Running", 0), (None, "Pending", 0)] {
            let pod =
                json!({"metadata": {}, "spec": {"containers": [], "nodeName": machine}, "status": {"phase": phase}});
            let claim = json!({"metadata": {"deletionTimestamp": "2026-11-22T12:00:00Z", "finalizers": [PROTECTION]}});
            let away = kept_away(|observed| {
                observed.pods.insert(0, serde_json::from_value(pod).unwrap());
                observed.claims.insert(0, serde_json::from_value(claim).unwrap());
            });
            assert_eq!(away.len(), count, "{machine:?}, {phase}");
        }
    }
}
