//! Decides whether `replicas: 0` stops all brokers. It does not if their volumes would not survive that. Pure.

use ferrymq_api::{Cluster, ConditionType, MessageQueue, Reason};
use kube::ResourceExt;

use crate::{
    cluster_state::with_recorded_mirrors,
    message_queue::{
        dereference::Observed,
        going_volumes, majority,
        scale::{Scale, Step, pods_for, runs_on},
    },
    names::{self, MACHINES_STAY_ANNOTATION, REPLICAS_ANNOTATION},
};

/// Returns the cluster as it should actually run. If a full stop is refused, its brokers keep running, maybe for days,
/// and everything else must treat them as requested.
pub(super) fn as_it_runs(cluster: Cluster, observed: &Observed) -> Cluster {
    let pods = if cluster.replicas == 0 { decide(&cluster, observed).replicas } else { 0 };
    if pods == 0 {
        return cluster;
    }
    // Exclude brokers that have left or not yet joined: they may never serve, and nothing must wait for them.
    let view = observed.current_view().filter(|view| majority::is_catalogue_led(view));
    let members = view.map_or(pods, |view| pods_for(&view.nodes.iter().map(|node| node.ordinal).collect()));
    // The default of a spec without brokers is one mirror.
    let mut running = with_recorded_mirrors(&cluster, observed.resource.as_ref());
    running.replicas = members.clamp(1, pods);
    running
}

/// Whether the spec asks for no broker, though some may [run on](as_it_runs).
pub(super) fn is_asked_for(cluster: &Cluster, observed: &Observed) -> bool {
    cluster.replicas == 0 || observed.resource.as_ref().is_some_and(|resource| resource.spec.replicas == 0)
}

/// Whether `Ready` was False only because a stop was refused, with no broker down meanwhile.
pub(super) fn was_only_refused(resource: &MessageQueue) -> bool {
    let mut conditions = resource.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|it| it.type_ == ConditionType::Ready.as_str() && it.reason == Reason::ScaleDownRefused.as_str())
}

/// Decides the number of pods when the spec asks for none.
pub(super) fn decide(cluster: &Cluster, observed: &Observed) -> Scale {
    // If somebody else scaled the StatefulSet down, that does not count as a stop in progress.
    let there = observed.pods_to_keep().max(last_written(observed).unwrap_or_default());
    if let Some(why) =
        lost_by_stopping(cluster, observed, there).or_else(|| lost_with_machines(cluster, observed, there))
    {
        return Scale { replicas: there, step: Step::Refused { why, undo: None } };
    }
    // No broker is drained: the data stays on the volumes.
    Scale { replicas: 0, step: Step::None }
}

/// The replica count that the operator last wrote to the StatefulSet. Older operators did not record it.
fn last_written(observed: &Observed) -> Option<u32> {
    let noted: u32 = observed.stateful_set.as_ref()?.annotations().get(REPLICAS_ANNOTATION)?.parse().ok()?;
    Some(noted.min(names::MOST_BROKERS))
}

/// Why a full stop is refused: deleted or `Lost` volumes would disappear together, and the others cannot do without
/// them.
fn lost_by_stopping(cluster: &Cluster, observed: &Observed, there: u32) -> Option<String> {
    // A broker that is already stopping can be neither kept nor counted on, although it answers during leadership
    // transfer.
    let away: Vec<u32> = (0..there).filter(|ordinal| going_volumes::goes(observed, *ordinal)).collect();
    let going: Vec<u32> = away.iter().copied().filter(|ordinal| runs_on(observed, *ordinal)).collect();
    let view = observed.current_view();
    if going.is_empty() || view.is_some_and(|view| majority::lost_without(view, &away).is_empty()) {
        return None;
    }
    if let Some(first) = going_volumes::save_mounts(cluster, observed, going.iter().copied()) {
        return Some(format!("cannot stop all brokers: {first}; see docs/troubleshooting.md for ScaleDownRefused"));
    }
    let claims: Vec<String> = going.iter().map(|ordinal| names::claim(&cluster.name, *ordinal)).collect();
    Some(format!(
        "cannot stop all brokers: somebody deleted {}, which would go then, with what no majority of others has; set \
         replicas to {there} and see what StorageReady says, or delete the pods of these claims to give that up",
        claims.join(", ")
    ))
}

/// Why a full stop is refused: volumes may be machine-local, and an autoscaler deletes empty machines. A stop bypasses
/// the budget, and nothing on a machine proves that it stays, so the owner must confirm that. Broker health is ignored:
/// otherwise one restart would let the stop through unnoticed, and a recovery could lose the last copy.
fn lost_with_machines(cluster: &Cluster, observed: &Observed, there: u32) -> Option<String> {
    let said = observed.resource.as_ref().and_then(|resource| resource.annotations().get(MACHINES_STAY_ANNOTATION));
    let machines_stay = said.is_some_and(|said| said == "true");
    // A stop in progress is not undone. While the StatefulSet is recreated, only the pods show that it began.
    let is_to_run =
        there > 0 && (observed.stateful_set.is_some() || (0..there).any(|ordinal| runs_on(observed, ordinal)));
    (observed.volumes_on_machines && is_to_run && !machines_stay).then(|| {
        format!(
            "cannot stop all brokers: volumes lie on machines, or cannot be read and so may, and their messages are lost if an \
             autoscaler deletes the machines once they are empty; set replicas to {there}, or see to it that these stay, and say \
             so: `kubectl annotate mq/{} --overwrite {MACHINES_STAY_ANNOTATION}=true`",
            cluster.name
        )
    })
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::Phase;
    use ferrymq_api::MessageQueueStatus;
    use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
    use serde_json::json;

    use super::*;
    use crate::{
        fixture::{self, cluster, node, resource, rolling, settings},
        message_queue::{
            act::Done,
            build,
            forming::Forming,
            machines::{LostVolume, OnLostMachine},
            plan::{self, Plan},
            restart::{self, Restart},
            scale, status_of,
            update::Gate,
            validate,
        },
    };

    const NONE: &str = "{replicas: 0, storage: {size: 1Gi}}";

    fn stop(observed: &Observed) -> Scale {
        scale::decide(&cluster(NONE), observed)
    }

    fn set_pods(observed: &mut Observed, replicas: u32) {
        let spec = json!({"replicas": replicas, "selector": {}, "template": {}});
        observed.stateful_set.as_mut().unwrap().spec = serde_json::from_value(spec).unwrap();
    }

    /// Three brokers that serve.
    fn running() -> Observed {
        let mut observed = rolling(["new"; 3]);
        set_pods(&mut observed, 3);
        observed
    }

    #[test]
    fn brokers_are_not_all_stopped_while_deleted_volumes_would_take_a_majority_along() {
        let mut observed = running();
        let mut delete = |ordinal: u32| {
            let deleted = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
            observed.claims.get_mut(&ordinal).unwrap().metadata.deletion_timestamp = deleted;
            stop(&observed)
        };
        assert_eq!(delete(0).replicas, 0, "the others fill it again");
        let scale = delete(1);
        assert!(matches!(scale, Scale { replicas: 3, step: Step::Refused { undo: None, .. } }), "{scale:?}");
        let between_two_sets = Observed { stateful_set: None, ..observed.clone() };
        assert_eq!(stop(&between_two_sets), scale);
        let deleted = observed.claims[&1].metadata.deletion_timestamp.clone();
        observed.pods.get_mut(&1).unwrap().metadata.deletion_timestamp = deleted;
        assert_eq!(stop(&observed).replicas, 3, "one that stops with its volume is no majority with the last");
        observed.pods.remove(&1);
        assert_eq!(stop(&observed).replicas, 0, "what went is not waited for");
    }

    fn on_machines() -> Observed {
        Observed { resource: Some(resource(NONE)), volumes_on_machines: true, ..running() }
    }

    fn say(observed: &mut Observed, stay: &str) {
        let annotations = observed.resource.as_mut().unwrap().annotations_mut();
        annotations.insert(MACHINES_STAY_ANNOTATION.to_owned(), stay.to_owned());
    }

    #[test]
    fn brokers_whose_volumes_lie_on_machines_are_stopped_only_when_these_are_said_to_stay() {
        let mut observed = on_machines();
        let Scale { replicas: 3, step: Step::Refused { why, undo: None } } = stop(&observed) else {
            panic!("they stop")
        };
        assert!(why.contains("`kubectl annotate mq/orders --overwrite ferrymq.io/machines-stay=true`"), "{why}");
        assert_eq!(stop(&Observed { stateful_set: None, ..on_machines() }).replicas, 3, "between two sets");
        assert_eq!(stop(&Observed { volumes_on_machines: false, ..on_machines() }).replicas, 0, "they lie elsewhere");
        say(&mut observed, "false");
        assert_eq!(stop(&observed).replicas, 3);
        say(&mut observed, "true");
        assert_eq!(stop(&observed), Scale { replicas: 0, step: Step::None });
    }

    #[test]
    fn machines_take_back_no_stop_that_has_begun() {
        let mut begun = on_machines();
        set_pods(&mut begun, 0);
        assert_eq!(stop(&begun), Scale { replicas: 0, step: Step::None });
        begun.stateful_set = None;
        for pod in begun.pods.values_mut() {
            pod.metadata.deletion_timestamp = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
        }
        assert_eq!(stop(&begun).replicas, 0, "between two sets");
    }

    #[test]
    fn who_scales_the_stateful_set_down_gets_no_refused_stop_through() {
        for (written, scaled_to) in [(3, 0), (3, 1), (0, 0)] {
            let before = cluster(&format!("{{replicas: {written}, storage: {{size: 1Gi}}}}"));
            let set = build::stateful_set(&before, &fixture::plan(&before));
            let mut observed = Observed { stateful_set: Some(set), ..refused() };
            set_pods(&mut observed, scaled_to);
            assert_eq!((stop(&observed).replicas, checked(&observed).replicas), (written, written), "{scaled_to}");
        }
    }

    #[test]
    fn a_stop_is_refused_for_machines_also_while_brokers_are_away() {
        let mut observed = on_machines();
        observed.brokers.insert(2, Err("no route to host".to_owned()));
        assert_eq!(stop(&observed).replicas, 3);
        observed.brokers.clear();
        observed.pods.clear();
        assert_eq!(stop(&observed).replicas, 3, "all pods are made anew");
    }

    /// A cluster of three whose stop is refused.
    fn refused() -> Observed {
        let mut observed = on_machines();
        let formation = json!({"clusterId": "c", "time": "2020-01-01T00:00:00Z", "complete": true, "mirrors": 3});
        observed.resource.as_mut().unwrap().status = serde_json::from_value(json!({"formation": formation})).unwrap();
        observed
    }

    fn noon() -> Timestamp {
        "2026-11-22T12:00:00Z".parse().unwrap()
    }

    fn checked(observed: &Observed) -> Cluster {
        validate::check(observed.resource.as_ref().unwrap(), observed).unwrap().cluster
    }

    /// What a reconcile makes of it.
    fn look(observed: &Observed) -> (Plan, MessageQueueStatus) {
        let (resource, cluster) = (observed.resource.as_ref().unwrap(), checked(observed));
        let plan = plan::next(resource, &cluster, observed, &settings(), noon());
        let status = status_of(resource, &cluster, observed, &plan, &Done::default());
        (plan, status)
    }

    fn says(observed: &Observed, kind: ConditionType) -> Condition {
        look(observed).1.conditions.into_iter().find(|condition| condition.type_ == kind.as_str()).unwrap()
    }

    #[test]
    fn brokers_that_run_on_are_stopped_once_they_may_be() {
        let mut observed = refused();
        assert_eq!((checked(&observed).replicas, checked(&observed).mirrors), (3, 3));
        assert!(matches!(look(&observed).0.scale, Scale { replicas: 3, step: Step::Refused { .. } }));
        say(&mut observed, "true");
        assert_eq!(look(&observed).0.scale, Scale { replicas: 0, step: Step::None });
        assert_eq!(says(&observed, ConditionType::Ready).reason, "ScaledToZero");
    }

    #[test]
    fn a_pod_that_runs_on_and_is_no_member_is_not_waited_for() {
        let mut observed = refused();
        set_pods(&mut observed, 4);
        assert_eq!((checked(&observed).replicas, look(&observed).0.scale.replicas), (3, 4));
        observed.view = None;
        assert_eq!(checked(&observed).replicas, 4, "it may be one");
    }

    #[test]
    fn restarts_and_lost_volumes_wait_for_a_broker_that_is_to_run_on() {
        let mut observed = Observed { pods: rolling(["old"; 3]).pods, ..refused() };
        observed.pods.remove(&1);
        observed.brokers.remove(&1);
        let decided = restart::decide(&checked(&observed), &observed, Gate::Open, noon());
        assert!(matches!(&decided, Restart::Wait(why) if why.contains("orders-1 must serve")), "{decided:?}");
        let lost = OnLostMachine { hosts: vec!["worker-2".to_owned()], waiting_since: Timestamp::UNIX_EPOCH };
        observed.lost_volumes.insert(2, lost);
        let decided = look(&observed).0.lost_volume;
        assert!(matches!(decided, Some(LostVolume::Wait { why, .. }) if why.contains("orders-1")));
    }

    #[test]
    fn what_fails_while_brokers_run_on_is_told_beside_the_refusal() {
        let mut observed = refused();
        let ready = says(&observed, ConditionType::Ready);
        assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("False", "ScaleDownRefused"));
        observed.claims.get_mut(&0).unwrap().metadata.deletion_timestamp =
            serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
        assert_eq!(says(&observed, ConditionType::StorageReady).reason, "VolumeGoing");
        observed.brokers.insert(1, Err("connection refused".to_owned()));
        let Condition { reason, message, .. } = says(&observed, ConditionType::Ready);
        assert_eq!(reason, "ReplicasBehind");
        assert!(message.contains("machines-stay=true") && message.contains("2 of 3 brokers serve"), "{message}");
    }

    #[test]
    fn empty_brokers_that_run_on_have_lost_their_cluster_or_form_none() {
        let brokers = (0..3).map(|ordinal| (ordinal, Ok(node(ordinal, Phase::Unformed, None)))).collect();
        let mut observed = Observed { brokers, view: None, ..refused() };
        let Condition { reason, message, .. } = says(&observed, ConditionType::Stalled);
        assert_eq!(reason, "DataLost");
        assert!(message.contains("machines-stay=true"), "{message}");
        observed.resource.as_mut().unwrap().status = None;
        let forming = look(&observed).0.forming;
        assert!(matches!(&forming, Forming::Wait(why) if why.contains("replicas is 0")), "{forming:?}");
    }

    #[test]
    fn the_days_of_a_refusal_are_no_outage() {
        let mut observed = refused();
        let since = serde_json::from_value(json!("2020-01-01T00:00:00Z")).unwrap();
        let ready = Condition { last_transition_time: since, ..says(&observed, ConditionType::Ready) };
        observed.resource.as_mut().unwrap().status.as_mut().unwrap().conditions = vec![ready.clone()];
        assert!(!look(&observed).0.overdue);
        assert_eq!(says(&observed, ConditionType::Ready), ready);
        observed.brokers.insert(1, Err("connection refused".to_owned()));
        assert_ne!(says(&observed, ConditionType::Ready).last_transition_time, ready.last_transition_time);
    }
}
