//! Reports on volumes that should expand. The API server accepts a larger claim without asking the storage, which may
//! never expand it; only the claim's status shows that. This takes no action and restarts no broker. Pure.

use ferrymq_api::{Cluster, Reason};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::{
    message_queue::{
        dereference::Observed,
        majority,
        trouble::{Trouble, no_return, shortened},
        volumes,
    },
    names,
};

/// How long Kubernetes may try before a person is asked to act. Errors can be transient, and every file system resize
/// is pending for a while.
const GROWS_WITHIN: SignedDuration = SignedDuration::from_mins(10);

/// The volume has grown, but its file system has not. If there is no pod, the resize waits for one.
const PENDING: &str = "FileSystemResizePending";

/// The conditions of a claim that say why it has not grown; the most telling first.
const HINDRANCES: [&str; 3] = ["ControllerResizeError", "NodeResizeError", PENDING];

/// Reports on volumes that are smaller than desired, or returns `None` if there are none.
pub(super) fn trouble(cluster: &Cluster, observed: &Observed, now: Timestamp) -> Option<Trouble> {
    let size = volumes::wanted(cluster, observed);
    let growing = volumes::growing(&size, observed);
    let mut small = volumes::too_small(&size, observed);
    small.extend(&growing);
    if small.is_empty() {
        return None;
    }
    let name = |ordinal: &u32| names::claim(&cluster.name, *ordinal);
    let mut message = format!("{} grow to {}", small.iter().map(name).collect::<Vec<_>>().join(", "), size.text);
    let hindered = growing.iter().filter_map(|ordinal| Some((ordinal, hindrance(cluster, observed, *ordinal, now)?)));
    // Among several brokers, a lagging one may be the only one that can be restarted.
    match hindered.min_by_key(|(ordinal, it)| (it.advice.is_none(), !can_be_stopped(observed, **ordinal))) {
        Some((ordinal, Hindrance { said, advice: Some(advice) })) => {
            let message = format!("{} does not grow to {}, Kubernetes says {said}; {advice}", name(ordinal), size.text);
            return Some(Trouble { reason: Reason::VolumeGrowthRefused, message, stalls: true });
        }
        Some((ordinal, Hindrance { said, advice: None })) => {
            message = format!("{message}; of {} Kubernetes says {said}", name(ordinal));
        }
        None => {}
    }
    Some(Trouble { reason: Reason::VolumesGrowing, message, stalls: false })
}

/// Why a volume has not grown.
struct Hindrance {
    /// The reason that Kubernetes gives.
    said: String,
    /// Advice for the user; `None` while the problem may resolve itself.
    advice: Option<String>,
}

fn hindrance(cluster: &Cluster, observed: &Observed, ordinal: u32, now: Timestamp) -> Option<Hindrance> {
    // An intermediate size does not help, because a claim's request is never lowered. So a volume whose expansion was
    // only delayed still grows.
    const STORAGE: &str = "make room in the storage of its class, or mend what that lacks, or wait where it grows a \
                           volume only once in some hours; only where it never will, put storage.size or \
                           storage.autoGrow.limit back to what the volume has, as one that grows after all is replaced";
    let status = observed.claims.get(&ordinal)?.status.as_ref()?;
    let condition = HINDRANCES
        .iter()
        .find_map(|kind| status.conditions.iter().flatten().find(|it| it.type_ == *kind && it.status == "True"));
    let words = condition.and_then(|it| it.message.as_deref()).map(shortened).filter(|words| !words.is_empty());
    let words = words.map(|words| format!(": {words}")).unwrap_or_default();
    // Before Kubernetes 1.31 these ended in `Failed`.
    let state = status.allocated_resource_statuses.as_ref().and_then(|states| states.get("storage"));
    if let Some(state) = state.filter(|state| state.ends_with("Infeasible") || state.ends_with("Failed")) {
        return Some(Hindrance { said: format!("{state}{words}"), advice: Some(STORAGE.to_owned()) });
    }
    let condition = condition?;
    let lasts = condition.last_transition_time.as_ref().is_some_and(|since| now.duration_since(since.0) > GROWS_WITHIN);
    let advice = if condition.type_ == PENDING {
        observed.node(ordinal).map(|_| how_to_mount_anew(cluster, observed, ordinal))
    } else {
        Some(STORAGE.to_owned())
    };
    Some(Hindrance { said: format!("{}{words}", condition.type_), advice: advice.filter(|_| lasts) })
}

/// Returns advice for a pending file system resize. The operator restarts no serving broker while a shard lags, and the
/// shard may lag for lack of this very space: a new volume gets the size in the StatefulSet's template, whatever the
/// others have.
fn how_to_mount_anew(cluster: &Cluster, observed: &Observed, ordinal: u32) -> String {
    const WAITS: &str = "its file system may grow only when it is mounted anew";
    const BEHIND: &str = "and restarts wait until every shard is in sync, which may need that room";
    let pod = names::pod(&cluster.name, ordinal);
    if let Some(first) = no_return(cluster, observed, ordinal) {
        format!("{WAITS}, but see to this first: {first}")
    } else if observed.view.iter().flat_map(|view| &view.shards).all(|shard| shard.healthy) {
        format!(
            "{WAITS}: to have the brokers restarted one after the other, change an annotation in \
             spec.podTemplate.annotations"
        )
    } else if can_be_stopped(observed, ordinal) {
        format!(
            "{WAITS}, {BEHIND}: the others can do without its broker, which keeps its volume: kubectl delete pod/{pod} \
             --namespace {}",
            cluster.namespace
        )
    } else {
        format!(
            "{WAITS}, {BEHIND}: see that the other brokers serve; where this stays, delete the pod {pod} and not its claim, \
             though shards may pause until it is back"
        )
    }
}

/// Whether every shard stays available without a broker. A broker that is already stopping may still be reported as in
/// sync.
fn can_be_stopped(observed: &Observed, ordinal: u32) -> bool {
    observed.pods.values().all(|pod| pod.metadata.deletion_timestamp.is_none())
        && observed.current_view().is_some_and(|view| majority::lost_without(view, &[ordinal]).is_empty())
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::DiskUse;
    use ferrymq_api::ConditionType;
    use serde_json::{Value, json};

    use super::*;
    use crate::{
        fixture::{cluster, plan, rolling, shard, view},
        message_queue::{act::Done, archive_claims::Unusable, condition_draft, forming::Forming, plan::Plan},
    };

    const SPEC: &str = "{replicas: 3, storage: {size: 2Gi}}";

    const EARLY: &str = "2020-01-01T12:10:00Z";

    const LATE: &str = "2020-01-01T12:10:01Z";

    /// The claim of broker 1 asks for 2Gi and has 1Gi, and says this besides.
    fn growing(mut status: Value) -> Observed {
        status["phase"] = json!("Bound");
        status["capacity"] = json!({"storage": "1Gi"});
        let claim = json!({"metadata": {"name": "data-orders-1"},
            "spec": {"resources": {"requests": {"storage": "2Gi"}}}, "status": status});
        let mut observed = rolling(["new", "new", "new"]);
        observed.claims.insert(1, serde_json::from_value(claim).unwrap());
        observed
    }

    fn with_condition(kind: &str) -> Observed {
        growing(json!({"conditions": [{"type": kind, "status": "True", "message": "so it is.",
            "lastTransitionTime": "2020-01-01T12:00:00Z"}]}))
    }

    fn told(observed: &Observed, now: &str) -> Trouble {
        trouble(&cluster(SPEC), observed, now.parse().unwrap()).unwrap()
    }

    fn says(observed: &Observed, kind: ConditionType) -> (Reason, String) {
        let cluster = cluster(SPEC);
        let plan = Plan { forming: Forming::Done, ..plan(&cluster) };
        let verdicts = condition_draft::judge(&cluster, observed, &plan, &Done::default(), None);
        verdicts.into_iter().find(|it| it.kind == kind).map(|it| (it.reason, it.message)).unwrap()
    }

    #[test]
    fn what_keeps_a_volume_from_growing_is_told_at_once_and_asks_for_a_person_where_it_lasts() {
        for kind in HINDRANCES {
            let observed = with_condition(kind);
            for (now, reason) in [(EARLY, Reason::VolumesGrowing), (LATE, Reason::VolumeGrowthRefused)] {
                let trouble = told(&observed, now);
                assert_eq!(trouble.reason, reason, "{kind}");
                assert!(trouble.message.contains(&format!("Kubernetes says {kind}: so it is")), "{trouble:?}");
            }
        }
        assert_eq!(told(&with_condition("Resizing"), LATE).message, "data-orders-1 grow to 2Gi");
    }

    #[test]
    fn who_is_told_to_put_the_size_back_is_told_to_wait_first_and_what_it_may_cost() {
        let message = told(&with_condition("ControllerResizeError"), LATE).message;
        assert!(message.contains("or wait where") && message.ends_with("is replaced"), "{message}");
    }

    #[test]
    fn a_file_system_that_waits_for_its_broker_asks_for_nobody() {
        let mut observed = with_condition(PENDING);
        observed.brokers.remove(&1);
        assert_eq!(told(&observed, LATE).reason, Reason::VolumesGrowing);
    }

    #[test]
    fn no_restart_is_advised_that_waits_for_the_room_which_it_would_bring() {
        let mut observed = with_condition(PENDING);
        let first = observed.claims.get(&1).unwrap().clone();
        observed.claims.insert(0, first);
        let message = told(&observed, LATE).message;
        assert!(message.ends_with("spec.podTemplate.annotations"), "{message}");

        // Broker 1 is behind, so the shard needs broker 0, whose file system waits too.
        observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 3])]));
        let message = told(&observed, LATE).message;
        assert!(message.ends_with("kubectl delete pod/orders-1 --namespace shop"), "{message}");

        let mut stops = observed.clone();
        stops.pods.get_mut(&2).unwrap().metadata.deletion_timestamp = serde_json::from_value(json!(EARLY)).unwrap();
        observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2])]));
        for needed in [stops, observed] {
            let message = told(&needed, LATE).message;
            assert!(message.contains("shards may pause") && !message.contains("kubectl"), "{message}");
        }
    }

    #[test]
    fn nobody_is_told_to_delete_a_pod_that_would_lack_the_claim_of_an_archive() {
        let cluster = cluster("{replicas: 3, storage: {size: 2Gi}, backup: {destination: {volumeClaim: {name: a}}}}");
        let plan = Plan { forming: Forming::Done, kept: None, ..plan(&cluster) };
        let mut waits = with_condition(PENDING);
        waits.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 3])]));
        let mut goes = growing(json!({}));
        goes.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]));
        goes.claims.get_mut(&1).unwrap().metadata.deletion_timestamp = serde_json::from_value(json!(EARLY)).unwrap();
        let mut strange = rolling(["new", "new", "new"]);
        strange.strangers.extend([0_u32]);
        for (case, mut observed) in [("waits", waits), ("goes", goes), ("strange", strange)] {
            let advises = |observed: &Observed| {
                let verdicts = condition_draft::judge(&cluster, observed, &plan, &Done::default(), None);
                verdicts
                    .iter()
                    .any(|it| it.message.contains("kubectl delete pod") || it.message.contains("delete the pod"))
            };
            assert!(advises(&observed), "{case}");
            observed.unusable_claims.insert("a".to_owned(), Unusable::Terminating);
            assert!(!advises(&observed), "{case}");
        }
    }

    #[test]
    fn a_growth_that_cannot_be_stalls_and_the_cluster_stays_ready() {
        let observed = growing(json!({"allocatedResourceStatuses": {"storage": "ControllerResizeInfeasible"}}));
        let (reason, message) = says(&observed, ConditionType::Stalled);
        assert_eq!(reason, Reason::VolumeGrowthRefused);
        assert!(message.contains("ControllerResizeInfeasible"), "{message}");
        assert_eq!(says(&observed, ConditionType::Ready).0, Reason::AllServing);
    }

    #[test]
    fn a_growth_does_not_hide_that_a_volume_fills() {
        for (mut observed, reason) in [
            (growing(json!({})), Reason::VolumesGrowing),
            (with_condition("ControllerResizeError"), Reason::VolumeGrowthRefused),
        ] {
            let node = observed.brokers.get_mut(&1).unwrap().as_mut().unwrap();
            node.disk = Some(DiskUse { used_bytes: 950 << 20, capacity_bytes: 1000 << 20 });
            let (said, message) = says(&observed, ConditionType::StorageReady);
            assert_eq!(said, reason);
            assert!(message.starts_with("the volume of orders-1 is 95 % full"), "{message}");
        }
    }
}
