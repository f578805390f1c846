use ferrymq_admin_api::NodeView;

use super::*;
use crate::{
    fixture::{cluster, node, resource, rolling, shard, view},
    message_queue::machines::{Machine, MachineState, OnLostMachine},
};

const MUCH_LATER: Timestamp = Timestamp::MAX;

fn three() -> Cluster {
    cluster("{replicas: 3, storage: {size: 1Gi}}")
}

fn unready(observed: &mut Observed, ordinal: u32) {
    let Some(pod) = observed.pods.get_mut(&ordinal) else { panic!("there is no pod {ordinal}") };
    pod.status = None;
}

/// Its process runs, and does not serve yet.
fn starting(observed: &mut Observed, ordinal: u32) {
    unready(observed, ordinal);
    observed.brokers.insert(ordinal, Ok(node(ordinal, Phase::Starting, Some("c"))));
}

fn crash(observed: &mut Observed, ordinal: u32) {
    let Some(pod) = observed.pods.get_mut(&ordinal) else { panic!("there is no pod {ordinal}") };
    pod.status = serde_json::from_value(serde_json::json!({"containerStatuses": [{"name": "broker", "image": "x",
        "imageID": "", "ready": false, "restartCount": 7, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]}))
    .unwrap();
    observed.brokers.remove(&ordinal);
}

#[test]
fn one_that_a_drain_waits_for_keeps_no_other_from_being_restarted() {
    let decided = |observed: &Observed| decide(&three(), observed, Gate::Open, MUCH_LATER);
    let crashed = |revisions: [&str; 3]| {
        let mut observed =
            Observed { volumes_on_machines: true, drained: [0].into(), view: None, ..rolling(revisions) };
        (0..3).for_each(|ordinal| crash(&mut observed, ordinal));
        observed
    };
    assert_eq!(decided(&crashed(["old"; 3])), Restart::Replace(1));
    assert_eq!(decided(&Observed { volumes_on_machines: false, ..crashed(["old"; 3]) }), Restart::Replace(0));

    let mut observed = crashed(["old", "new", "old"]);
    assert!(matches!(decided(&observed), Restart::Wait(_)), "what has not run goes to a second broker");
    assert_eq!(left_for_later(&observed), [0]);
    starting(&mut observed, 1);
    assert_eq!(decided(&observed), Restart::Replace(2));
    observed.drained.insert(2);
    assert_eq!(decided(&observed), Restart::Replace(0), "it may be evicted, or the status says why not");
}

#[test]
fn an_operator_that_reaches_no_broker_restarts_none() {
    let mut observed = rolling(["old", "old", "old"]);
    observed.view = None;
    (0..3).for_each(|ordinal| drop(observed.brokers.insert(ordinal, Err("no route to host".to_owned()))));
    assert!(matches!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Wait(_)));
}

#[test]
fn brokers_that_are_what_they_should_be_are_left_alone() {
    assert_eq!(decide(&three(), &rolling(["new", "new", "new"]), Gate::Open, MUCH_LATER), Restart::None);
}

#[test]
fn the_catalogues_leader_is_restarted_last() {
    assert_eq!(decide(&three(), &rolling(["old", "old", "old"]), Gate::Open, MUCH_LATER), Restart::Ask(2));
    assert_eq!(decide(&three(), &rolling(["old", "old", "new"]), Gate::Open, MUCH_LATER), Restart::Ask(1));
    assert_eq!(decide(&three(), &rolling(["old", "new", "new"]), Gate::Open, MUCH_LATER), Restart::Ask(0));
}

#[test]
fn zones_are_restarted_one_after_the_other() {
    let mut observed = rolling(["old", "old", "old"]);
    let zones = ["west", "east", "west"].map(str::to_owned);
    observed.zones = (0..).zip(zones).collect();
    assert_eq!(in_order(vec![0, 1, 2], &observed), [1, 2, 0]);
}

#[test]
fn who_serves_is_left_alone_until_it_is_time_and_who_serves_nothing_is_not() {
    let mut observed = rolling(["old", "old", "old"]);
    assert_eq!(decide(&three(), &observed, Gate::Approval, MUCH_LATER), Restart::Hold);
    observed.brokers.insert(1, Err("connection refused".to_owned()));
    assert_eq!(
        decide(&three(), &observed, Gate::Window(None), MUCH_LATER),
        Restart::Hold,
        "it serves, and is not reached"
    );
    unready(&mut observed, 1);
    assert_eq!(decide(&three(), &observed, Gate::Window(None), MUCH_LATER), Restart::Replace(1));
}

#[test]
fn the_next_one_waits_until_the_last_is_back_and_in_sync() {
    let mut observed = rolling(["old", "old", "new"]);
    observed.brokers.insert(2, Err("connection refused".to_owned()));
    assert!(
        matches!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Wait(why) if why.contains("orders-2"))
    );

    let mut observed = rolling(["old", "old", "new"]);
    observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2])]));
    assert!(
        matches!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Wait(why) if why.contains("1 of 1 shards"))
    );
}

#[test]
fn a_broker_that_cannot_start_is_replaced_without_being_asked() {
    let mut observed = rolling(["new", "new", "old"]);
    observed.brokers.insert(2, Err("image cannot be pulled".to_owned()));
    unready(&mut observed, 2);
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(2));
}

#[test]
fn one_that_cannot_start_gets_what_others_serve_with_whoever_else_is_away() {
    // A bad image was set right. Meanwhile a machine went with its volume, which is not given up before orders-2 serves.
    let mut observed = rolling(["new", "new", "old"]);
    crash(&mut observed, 2);
    unready(&mut observed, 1);
    observed.brokers.remove(&1);
    assert_eq!(
        decide(&three(), &observed, Gate::Open, MUCH_LATER),
        Restart::Replace(2),
        "each waits for the other for ever"
    );
    // Or the machine is silent, and Kubernetes does not know whether it is off.
    let Some(pod) = observed.pods.get_mut(&1) else { panic!("there is no pod 1") };
    pod.metadata.deletion_timestamp = serde_json::from_value(serde_json::json!("2026-11-22T12:00:00Z")).unwrap();
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(2));
}

#[test]
fn one_that_no_machine_takes_waits_for_no_lost_volume_which_waits_for_it() {
    const SINCE: &str = "2026-11-22T12:00:00Z";
    let five = cluster("{replicas: 5, storage: {size: 1Gi}}");
    let unplaced = |revision: &str| -> Pod {
        let pod = serde_json::json!({"metadata": {"labels": {"controller-revision-hash": revision}},
            "status": {"conditions": [{"type": "PodScheduled", "status": "False", "lastTransitionTime": SINCE}]}});
        serde_json::from_value(pod).unwrap()
    };
    // The spec was set back, or to something else.
    for serving in ["new", "old"] {
        let mut observed = rolling([serving; 3]);
        observed.pods.extend([(3, unplaced("new")), (4, unplaced("bad"))]);
        assert!(matches!(decide(&five, &observed, Gate::Open, MUCH_LATER), Restart::Wait(_)));
        let lost = OnLostMachine { hosts: vec!["worker-3".to_owned()], waiting_since: SINCE.parse().unwrap() };
        observed.lost_volumes.insert(3, lost);
        assert_eq!(
            decide(&five, &observed, Gate::Open, MUCH_LATER),
            Restart::Replace(4),
            "each waits for the other for ever"
        );
    }
}

const HANGS_SINCE: &str = "2026-11-22T12:00:00Z";

fn hanging(revision: &str) -> Pod {
    let pod = serde_json::json!({"metadata": {"labels": {"controller-revision-hash": revision}},
        "status": {"conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": HANGS_SINCE}]}});
    serde_json::from_value(pod).unwrap()
}

/// Three brokers of five serve with the first revision. The volume of orders-3, whose pod is of the second, went with its
/// machine, and orders-4 hangs with the third. A shard of these two and orders-0 is in sync on those nodes.
fn one_lost_and_one_hanging([serving, lost, hangs]: [&str; 3], in_sync: &[u64]) -> Observed {
    let mut observed = rolling([serving; 3]);
    observed.pods.extend([(3, hanging(lost)), (4, hanging(hangs))]);
    let (hosts, waiting_since) = (vec!["worker-3".to_owned()], HANGS_SINCE.parse().unwrap());
    observed.lost_volumes.insert(3, OnLostMachine { hosts, waiting_since });
    let mut seen = view(vec![shard(1, &[1, 4, 5], in_sync)]);
    let pattern = seen.nodes.first().cloned().unwrap();
    seen.nodes.push(NodeView { id: 4, ordinal: 3, reachable: false, ..pattern.clone() });
    seen.nodes.push(NodeView { id: 5, ordinal: 4, ..pattern });
    observed.view = Some(seen);
    observed
}

fn of_five(observed: &Observed, now: Timestamp) -> Restart {
    decide(&cluster("{replicas: 5, storage: {size: 1Gi}}"), observed, Gate::Open, now)
}

#[test]
fn one_that_has_hung_for_long_waits_for_no_lost_volume_which_waits_for_it() {
    let (early, late) = ("2026-11-22T12:10:00Z".parse().unwrap(), "2026-11-22T12:10:01Z".parse().unwrap());
    // The spec was set back, or to something else.
    for revisions in [["new", "new", "bad"], ["old", "new", "bad"], ["old", "old", "bad"]] {
        // The shard has no leader, or one without a majority.
        for in_sync in [&[][..], &[1]] {
            let observed = one_lost_and_one_hanging(revisions, in_sync);
            assert!(matches!(of_five(&observed, early), Restart::Wait(_)), "it may only be starting");
            assert_eq!(of_five(&observed, late), Restart::Replace(4), "each waits for the other for ever");
        }
    }
}

#[test]
fn one_that_a_lost_volume_waits_for_is_left_alone_where_a_shard_goes_on_thanks_to_it() {
    let mut observed = one_lost_and_one_hanging(["new", "new", "bad"], &[1, 5]);
    assert!(matches!(of_five(&observed, MUCH_LATER), Restart::Wait(_)));
    observed.view = None;
    assert!(matches!(of_five(&observed, MUCH_LATER), Restart::Wait(_)), "nobody says that none does");
}

#[test]
fn one_that_a_lost_volume_waits_for_is_no_second_one_to_get_what_has_not_been_seen_to_run() {
    let waits = |observed: &Observed| matches!(of_five(observed, MUCH_LATER), Restart::Wait(_));
    assert!(waits(&one_lost_and_one_hanging(["old", "new", "old"], &[])), "it may be opening a long journal");

    let mut observed = one_lost_and_one_hanging(["old", "new", "bad"], &[]);
    observed.stateful_set.as_mut().unwrap().spec.get_or_insert_default().replicas = Some(5);
    observed.brokers.remove(&2);
    observed.pods.remove(&2);
    assert!(waits(&observed), "the first one is being made anew");
    observed.pods.insert(2, hanging("new"));
    assert!(waits(&observed), "the first one does not serve with it");
}

#[test]
fn where_none_serves_nobody_waits_for_a_broker_whose_machine_is_away() {
    const SINCE: &str = "2026-11-22T12:00:00Z";
    // The spec was set back, or to something else. orders-0 is alone, and so does not serve.
    for (revisions, first) in [(["new", "new", "bad"], 2), (["old", "old", "bad"], 0)] {
        let mut gone = rolling(revisions);
        starting(&mut gone, 0);
        unready(&mut gone, 1);
        gone.brokers.remove(&1);
        crash(&mut gone, 2);
        gone.view = Some(view(vec![shard(1, &[1, 2, 3], &[])]));
        let mut silent = gone.clone();
        let lost = OnLostMachine { hosts: vec!["worker-1".to_owned()], waiting_since: SINCE.parse().unwrap() };
        gone.lost_volumes.insert(1, lost);
        silent.machines.insert(1, Machine { name: "worker-1".to_owned(), state: MachineState::Silent(None) });
        let Some(pod) = silent.pods.get_mut(&1) else { panic!("there is no pod 1") };
        pod.metadata.deletion_timestamp = serde_json::from_value(serde_json::json!(SINCE)).unwrap();
        for mut observed in [gone, silent] {
            assert_eq!(
                decide(&three(), &observed, Gate::Open, MUCH_LATER),
                Restart::Replace(2),
                "none ever serves again"
            );
            // It hangs, or no machine takes it.
            unready(&mut observed, 2);
            assert_eq!(where_none_serves(&observed, MUCH_LATER), Some(first));
        }
    }
}

#[test]
fn who_is_being_emptied_and_cannot_start_gets_what_mends_it() {
    let two = cluster("{replicas: 2, storage: {size: 1Gi}}");
    let emptying = |in_sync: &[u64]| {
        let mut seen = view(vec![shard(1, &[2, 3], in_sync)]);
        seen.nodes[2].draining = true;
        Observed { view: Some(seen), ..rolling(["new", "new", "old"]) }
    };
    assert_eq!(decide(&two, &emptying(&[2, 3]), Gate::Open, MUCH_LATER), Restart::None, "it goes soon");
    // The shard has no leader, or one without a majority.
    for in_sync in [&[][..], &[2]] {
        let mut observed = emptying(in_sync);
        crash(&mut observed, 2);
        assert_eq!(decide(&two, &observed, Gate::Open, MUCH_LATER), Restart::Replace(2), "what it holds never moves");
        observed.view.as_mut().unwrap().shards = vec![shard(1, &[1, 2, 3], &[1, 2])];
        assert_eq!(decide(&two, &observed, Gate::Open, MUCH_LATER), Restart::None, "it moves without it");
    }
}

#[test]
fn one_that_starts_again_is_left_alone_while_the_last_one_is_not_back() {
    // What the spec asks for does not run: the first broker that got it is not back.
    let mut observed = rolling(["old", "old", "new"]);
    observed.brokers.insert(2, Err("image cannot be pulled".to_owned()));
    unready(&mut observed, 2);
    assert!(matches!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Wait(_)));
    // The process of another one ended, and is there again: with its data, and as what it was.
    starting(&mut observed, 1);
    let Restart::Wait(why) = decide(&three(), &observed, Gate::Open, MUCH_LATER) else {
        panic!("the majority is lost for good")
    };
    assert!(why.starts_with("orders-2 has what the spec asks for, and does not serve yet; orders-1 "), "{why}");
    assert_eq!(decide(&three(), &observed, Gate::Approval, MUCH_LATER), Restart::Hold);
    // It runs, and does not get on: that is no better.
    starting(&mut observed, 2);
    assert!(matches!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Wait(_)));
    // The spec was set right since, and nobody has that yet.
    for pod in observed.pods.values_mut() {
        pod.labels_mut().insert("controller-revision-hash".to_owned(), "bad".to_owned());
    }
    observed.brokers.insert(1, Ok(node(1, Phase::Serving, Some("c"))));
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(2));
}

#[test]
fn an_empty_broker_that_is_not_taken_in_does_not_show_that_a_spec_runs() {
    let empty = |observed: &mut Observed, ordinal: u32| {
        unready(observed, ordinal);
        observed.brokers.insert(ordinal, Ok(node(ordinal, Phase::Unformed, None)));
    };
    let decided = |observed: &Observed| decide(&three(), observed, Gate::Open, MUCH_LATER);
    let mut observed = rolling(["old", "old", "new"]);
    empty(&mut observed, 2);
    starting(&mut observed, 1);
    assert!(matches!(decided(&observed), Restart::Wait(_)), "the majority is lost for good");
    // Where none serves, nobody can take it in: that is not waited for without end.
    starting(&mut observed, 0);
    assert!(matches!(decided(&observed), Restart::Wait(_)));
    assert_eq!(where_none_serves(&observed, MUCH_LATER), Some(0));
    crash(&mut observed, 1);
    assert_eq!(decided(&observed), Restart::Replace(1));
    (0..2).for_each(|ordinal| empty(&mut observed, ordinal));
    assert_eq!(decided(&observed), Restart::Replace(0), "it has nothing to come back with");
}

#[test]
fn one_that_starts_again_is_left_alone_where_the_others_cannot_do_without_it() {
    let mut observed = rolling(["old", "old", "old"]);
    starting(&mut observed, 1);
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(1));
    observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2])]));
    let decided = decide(&three(), &observed, Gate::Open, MUCH_LATER);
    assert!(matches!(&decided, Restart::Wait(why) if why.starts_with("orders-1 is starting")), "{decided:?}");
    observed.view = None;
    assert!(matches!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Wait(_)));
}

#[test]
fn where_no_broker_can_start_one_after_the_other_gets_what_mends_it() {
    let mut observed = rolling(["old", "old", "old"]);
    (0..3).for_each(|ordinal| crash(&mut observed, ordinal));
    observed.view = None;
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(0));
    let Some(pod) = observed.pods.get_mut(&0) else { panic!("there is no pod 0") };
    pod.labels_mut().insert("controller-revision-hash".to_owned(), "new".to_owned());
    assert!(
        matches!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Wait(_)),
        "it is not seen to run yet"
    );
    starting(&mut observed, 0);
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(1));
}

#[test]
fn where_none_has_served_for_long_nobody_waits_for_one_that_hangs() {
    let mut observed = rolling(["old", "old", "new"]);
    (0..3).for_each(|ordinal| starting(&mut observed, ordinal));
    observed.view = None;
    assert!(matches!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Wait(_)));
    assert_eq!(where_none_serves(&observed, MUCH_LATER), Some(0));
    observed.brokers.insert(2, Err("connection refused".to_owned()));
    assert_eq!(where_none_serves(&observed, MUCH_LATER), None, "what they would get does not run");
    observed.brokers.insert(1, Ok(node(1, Phase::Serving, Some("c"))));
    assert_eq!(where_none_serves(&observed, MUCH_LATER), None);
}

#[test]
fn before_there_is_a_cluster_nobody_is_needed() {
    let mut observed = rolling(["old", "old", "new"]);
    (0..3).for_each(|ordinal| unready(&mut observed, ordinal));
    observed.brokers.clear();
    observed.view = None;
    observed.resource = Some(resource("{storage: {size: 1Gi}}"));
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(0));
}

#[test]
fn a_queue_with_one_mirror_does_not_keep_brokers_from_being_restarted_for_ever() {
    let mut observed = rolling(["new", "new", "old"]);
    observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3]), shard(2, &[3], &[3])]));
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(2));
}

#[test]
fn who_has_what_nobody_else_has_is_not_restarted_once_its_volume_was_deleted() {
    let mut observed = rolling(["new", "new", "old"]);
    let Some(claim) = observed.claims.get_mut(&2) else { panic!("there is no claim 2") };
    claim.metadata.deletion_timestamp = serde_json::from_value(serde_json::json!("2026-11-22T12:00:00Z")).unwrap();
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Ask(2), "the others fill it again");
    observed.view = Some(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3]), shard(2, &[3], &[3])]));
    let decided = decide(&three(), &observed, Gate::Open, MUCH_LATER);
    let waits = matches!(&decided, Restart::Wait(why) if why.starts_with("somebody deleted data-orders-2"));
    assert!(waits, "the operator deletes what was confirmed: {decided:?}");
}

#[test]
fn no_deleted_volume_goes_on_the_word_of_a_broker_that_starts() {
    let mut observed = Observed { teller: Some(1), ..rolling(["new", "new", "old"]) };
    let Some(claim) = observed.claims.get_mut(&2) else { panic!("there is no claim 2") };
    claim.metadata.deletion_timestamp = serde_json::from_value(serde_json::json!("2026-11-22T12:00:00Z")).unwrap();
    crash(&mut observed, 2);
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::Replace(2), "the others fill it again");
    (0..2).for_each(|ordinal| starting(&mut observed, ordinal));
    let decided = decide(&three(), &observed, Gate::Open, MUCH_LATER);
    let waits = matches!(&decided, Restart::Wait(why) if why.starts_with("somebody deleted data-orders-2"));
    assert!(waits, "its view may lack a shard that only orders-2 has: {decided:?}");
    assert_eq!(where_none_serves(&observed, MUCH_LATER), None, "a view gets no better by being old for long");
}

#[test]
fn a_change_that_the_controller_has_not_seen_restarts_nothing_yet() {
    let mut observed = rolling(["old", "old", "old"]);
    if let Some(set) = &mut observed.stateful_set {
        set.metadata.generation = Some(8);
    }
    assert_eq!(decide(&three(), &observed, Gate::Open, MUCH_LATER), Restart::None);
}

#[test]
fn a_retained_volume_that_was_deleted_is_not_taken_for_empty_before_its_cluster_serves() {
    use serde_json::{Value, from_value, json};
    let (before, made, after) = ("2026-11-21T12:00:00Z", "2026-11-22T12:00:00Z", "2026-11-22T12:05:00Z");
    let decided = |claimed: &str, formation: Value| {
        let mut resource = resource("{storage: {size: 1Gi}}");
        resource.metadata.creation_timestamp = from_value(json!(made)).unwrap();
        resource.status.get_or_insert_default().formation = from_value(formation).unwrap();
        let mut observed = Observed { resource: Some(resource), view: None, ..rolling(["new", "new", "old"]) };
        (0..3).for_each(|ordinal| crash(&mut observed, ordinal));
        let claim = json!({"metadata": {"creationTimestamp": claimed, "deletionTimestamp": after}});
        observed.claims.insert(2, from_value(claim).unwrap());
        decide(&three(), &observed, Gate::Open, MUCH_LATER)
    };
    let waits = |decided: Restart| matches!(decided, Restart::Wait(why) if why.starts_with("somebody deleted"));
    assert!(waits(decided(before, json!({"clusterId": "c", "time": after}))), "a cluster was found");
    assert!(waits(decided(before, Value::Null)), "no broker has said what it has");
    assert_eq!(decided(after, Value::Null), Restart::Replace(2));
    let begun = json!({"clusterId": "c", "time": after, "members": [{"ordinal": 2, "uuid": "uuid-2"}]});
    assert_eq!(decided(before, begun), Restart::Replace(2), "all were found empty");
}

#[test]
fn a_broker_that_is_needed_is_not_restarted_while_it_runs_on_a_lost_claim() {
    let lost = |revisions: [&str; 3], mirrors: &[u64]| {
        let mut observed = Observed { view: Some(view(vec![shard(1, mirrors, mirrors)])), ..rolling(revisions) };
        observed.claims.get_mut(&2).unwrap().status.as_mut().unwrap().phase = Some("Lost".to_owned());
        observed
    };
    let decided = |observed: &Observed| decide(&three(), observed, Gate::Open, MUCH_LATER);
    let waits = |observed: &Observed, told: &str| matches!(decided(observed), Restart::Wait(why) if why.contains(told));
    assert_eq!(decided(&lost(["new", "new", "old"], &[1, 2, 3])), Restart::Ask(2), "the others fill it again");
    assert_eq!(decided(&lost(["new", "old", "old"], &[3])), Restart::Ask(1), "no other one waits for it");
    let mut observed = lost(["new", "new", "old"], &[3]);
    assert!(waits(&observed, "first bind data-orders-2 again"), "{:?}", decided(&observed));

    // It is the one that is left of its cluster.
    observed.view = None;
    (0..3).for_each(|ordinal| starting(&mut observed, ordinal));
    assert!(waits(&observed, "first bind data-orders-2 again"), "{:?}", decided(&observed));
    assert_eq!(where_none_serves(&observed, MUCH_LATER), None);

    let since = serde_json::from_value(serde_json::json!("2026-11-22T12:00:00Z")).unwrap();
    observed.claims.get_mut(&2).unwrap().metadata.deletion_timestamp = since;
    assert!(waits(&observed, "somebody deleted data-orders-2"), "to bind it does not help");
}
