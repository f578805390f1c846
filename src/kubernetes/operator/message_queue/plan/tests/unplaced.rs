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

const NEWER: &str = "{storage: {size: 1Gi}, image: 'ferrymq:2'}";

/// A reconcile of `NEWER`: what it does to pods, and the image of those that are made after it.
fn reconcile(observed: &mut Observed) -> (Restart, String) {
    let plan = next_of(NEWER, observed, "ferrymq:1");
    carry_out(NEWER, &plan, observed);
    (plan.restart, recipe::image(template(observed)).unwrap().to_owned())
}

/// Three brokers serve as they were. A fourth one has `NEWER`, and no machine.
fn one_more_unplaced() -> Observed {
    let mut observed = written_by(THREE, "ferrymq:1");
    with_pods(&mut observed, ["old", "old", "old"], None);
    reconcile(&mut observed);
    observed.pods.insert(3, unplaced("new", LONG_AGO));
    observed
}

#[test]
fn who_is_restarted_gets_what_is_new_though_one_that_is_to_help_out_has_it_already() {
    let mut observed = one_more_unplaced();
    assert_eq!(reconcile(&mut observed), (Restart::Ask(2), "ferrymq:2".to_owned()));
    observed.pods.get_mut(&2).unwrap().metadata.deletion_timestamp = serde_json::from_value(json!(LONG_AGO)).unwrap();
    assert_eq!(reconcile(&mut observed).1, "ferrymq:2", "orders-2 comes back as it was, again and again");
    observed.pods.remove(&2);
    observed.brokers.remove(&2);
    assert_eq!(reconcile(&mut observed).1, "ferrymq:2", "it has yet to be made");
    observed.pods.insert(2, unplaced("new", LONG_AGO));
    assert_eq!(reconcile(&mut observed).1, "ferrymq:1", "one tries it, and no more");
}

#[test]
fn what_was_refused_is_not_tried_again_at_once_though_one_that_is_to_help_out_has_it() {
    let mut observed = one_more_unplaced();
    let pod = observed.pods.remove(&2).unwrap();
    observed.pod_refusal = Some("exceeded quota".to_owned());
    assert_eq!(reconcile(&mut observed).1, "ferrymq:1");
    observed.pods.insert(2, pod);
    observed.pod_refusal = None;
    assert!(matches!(reconcile(&mut observed).0, Restart::Wait(why) if why.contains("exceeded quota")));
}

#[test]
fn one_that_is_not_asked_for_and_still_votes_is_waited_for_and_is_the_one_to_try() {
    let mut observed = one_more_unplaced();
    let mut seen = view(vec![shard(1, &[2, 3, 4], &[2, 3, 4])]);
    let fourth = ferrymq_admin_api::NodeView { id: 4, ordinal: 3, ..seen.nodes[0].clone() };
    seen.nodes.push(fourth);
    observed.view = Some(seen);
    let mut stopping = observed.clone();
    assert!(matches!(reconcile(&mut observed).0, Restart::Wait(why) if why.contains("orders-3")));
    stopping.pods.get_mut(&2).unwrap().metadata.deletion_timestamp = serde_json::from_value(json!(LONG_AGO)).unwrap();
    assert_eq!(reconcile(&mut stopping).1, "ferrymq:1", "two mirrors of a shard have what never ran");
}

#[test]
fn one_that_is_to_help_out_and_has_a_machine_is_the_one_to_try() {
    let mut observed = one_more_unplaced();
    observed.pods.get_mut(&3).unwrap().status = None;
    let (restart, image) = reconcile(&mut observed);
    assert!(matches!(restart, Restart::Wait(why) if why.contains("orders-3")), "a bad image reaches a second broker");
    assert_eq!(image, "ferrymq:1");

    observed.pods.get_mut(&2).unwrap().labels_mut().insert("controller-revision-hash".to_owned(), "new".to_owned());
    assert_eq!(reconcile(&mut observed), (Restart::Ask(1), "ferrymq:2".to_owned()), "it is seen to run");
}

#[test]
fn who_has_tried_something_for_one_that_is_to_help_out_gets_what_mends_it() {
    let mut observed = one_more_unplaced();
    observed.brokers.remove(&2);
    observed.pods.insert(2, unplaced("old", LONG_AGO));
    assert!(matches!(reconcile(&mut observed).0, Restart::Wait(_)), "it may come back as it was");
    observed.pods.insert(2, unplaced("bad", LONG_AGO));
    assert_eq!(reconcile(&mut observed), (Restart::Replace(2), "ferrymq:2".to_owned()), "it is away for ever");
}
