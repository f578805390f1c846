//! Pods that no machine takes, and the spec that would place them.

use k8s_openapi::api::core::v1::Pod;

use super::*;
use crate::{
    fixture::{shard, view},
    message_queue::machines::OnLostMachine,
};

const FIVE: &str = "{replicas: 5, storage: {size: 1Gi}}";

const LONG_AGO: &str = "2026-11-22T11:00:00Z";

fn unplaced(revision: &str, since: &str) -> Pod {
    let pod = json!({"metadata": {"labels": {"controller-revision-hash": revision}},
        "status": {"conditions": [{"type": "PodScheduled", "status": "False", "lastTransitionTime": since}]}});
    serde_json::from_value(pod).unwrap()
}

/// Three brokers of five serve. No machine takes the other two, without which a shard has no leader.
fn two_unplaced(since: &str) -> Observed {
    let mut observed = written_by(FIVE, "ferrymq:1");
    with_pods(&mut observed, ["old", "old", "old"], None);
    observed.pods.extend([(3, unplaced("old", since)), (4, unplaced("old", since))]);
    observed.view = Some(view(vec![shard(1, &[1, 4, 5], &[])]));
    observed
}

/// What is decided at noon, when the cluster has not been ready for an hour.
fn decided(observed: &Observed) -> Restart {
    let mut resource = resource(FIVE);
    let formation = json!({"clusterId": "c", "time": "2026-11-01T12:00:00Z", "complete": true});
    let unready = json!({"type": "Ready", "status": "False", "reason": "Unschedulable", "message": "",
        "lastTransitionTime": LONG_AGO});
    resource.status = serde_json::from_value(json!({"formation": formation, "conditions": [unready]})).unwrap();
    next(&resource, &cluster(FIVE), observed, &settings(), "2026-11-22T12:00:00Z".parse().unwrap()).restart
}

#[test]
fn a_pod_that_no_machine_has_taken_for_long_gets_the_spec_though_others_serve() {
    assert!(matches!(decided(&two_unplaced("2026-11-22T11:55:00Z")), Restart::Wait(_)), "a machine may be on its way");
    let mut observed = two_unplaced(LONG_AGO);
    assert_eq!(decided(&observed), Restart::Replace(3));
    let lost = OnLostMachine { hosts: vec!["worker-3".to_owned()], waiting_since: LONG_AGO.parse().unwrap() };
    observed.lost_volumes.insert(3, lost);
    observed.pods.get_mut(&0).unwrap().metadata.deletion_timestamp = serde_json::from_value(json!(LONG_AGO)).unwrap();
    observed.machines.insert(0, Machine { name: "worker-0".to_owned(), state: MachineState::Silent(None) });
    assert_eq!(
        decided(&observed),
        Restart::Replace(4),
        "it waits for a pod that never stops, or one that never starts"
    );
}

#[test]
fn no_second_pod_that_waits_for_a_machine_gets_what_has_not_been_seen_to_run() {
    let mut observed = two_unplaced(LONG_AGO);
    observed.pods.remove(&3);
    assert!(matches!(decided(&observed), Restart::Wait(_)), "the first one is being made anew");
    observed.pods.insert(3, unplaced("new", LONG_AGO));
    assert!(matches!(decided(&observed), Restart::Wait(_)), "the first one does not serve with it");
    observed.brokers.insert(3, Ok(node(3, Phase::Serving, Some("c"))));
    observed.pods.get_mut(&0).unwrap().metadata.deletion_timestamp = serde_json::from_value(json!(LONG_AGO)).unwrap();
    assert_eq!(decided(&observed), Restart::Replace(4));
}

#[test]
fn a_pod_that_waits_for_a_machine_with_an_earlier_try_is_the_one_to_try_the_next_spec() {
    let mut observed = two_unplaced(LONG_AGO);
    observed.pods.insert(4, unplaced("bad", "2026-11-22T11:55:00Z"));
    assert!(matches!(decided(&observed), Restart::Wait(_)), "neither would come back as it was");
    observed.pods.insert(4, unplaced("bad", LONG_AGO));
    assert_eq!(decided(&observed), Restart::Replace(4));
}
