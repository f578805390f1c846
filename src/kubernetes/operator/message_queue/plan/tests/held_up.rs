//! A pod cannot be made, and Kubernetes makes none of the batches behind it.

use super::{
    trials::{DENIED, image_of_set, just_asked_for, no_image, overdue_of, said_since, starting_since},
    *,
};
use crate::message_queue::{act::Done, claim_users::ClaimUser, condition_draft::judge};

const NEWER: &str = "{storage: {size: 1Gi}, image: 'ferrymq:2'}";

const WAITS: &str = "Kubernetes makes no pod from orders-1 on before orders-0 is made";

fn lose_first_pod(observed: &mut Observed) {
    observed.pods.remove(&0);
    observed.brokers.remove(&0);
}

/// Somebody deletes a claim, which has this finalizer.
fn delete_claim(ordinal: u32, finalizer: &str, observed: &mut Observed) {
    let claim = json!({"metadata": {"deletionTimestamp": "2026-11-22T11:00:00Z", "finalizers": [finalizer]},
        "status": {"phase": "Bound"}});
    observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
}

/// All that the conditions say.
fn said(observed: &Observed) -> String {
    let plan = Plan { forming: Forming::Done, ..plan(&cluster(THREE)) };
    let verdicts = judge(&cluster(THREE), observed, &plan, &Done::default(), None);
    verdicts.into_iter().map(|verdict| verdict.message).collect::<Vec<_>>().join("\n")
}

fn serving() -> Observed {
    let mut observed = written_by(THREE, "ferrymq:1");
    with_pods(&mut observed, ["new"; 3], None);
    observed
}

#[test]
fn no_broker_is_replaced_behind_a_pod_that_is_missing() {
    let mut observed = serving();
    with_pods(&mut observed, ["new", "old", "new"], None);
    starting_since("11:59:00", 1, &mut observed);
    assert_eq!(next_of(THREE, &observed, "ferrymq:1").restart, Restart::Replace(1));
    lose_first_pod(&mut observed);
    let decided = next_of(THREE, &observed, "ferrymq:1").restart;
    assert!(matches!(&decided, Restart::Wait(why) if why.contains(WAITS)), "the majority is lost: {decided:?}");
}

#[test]
fn one_that_runs_nowhere_is_replaced_behind_a_pod_that_may_need_its_quota() {
    const PODS: &str = "pods \"orders-0\" is forbidden: exceeded quota: small";
    const CLAIMS: &str = "persistentvolumeclaims \"data-orders-0\" is forbidden: exceeded quota: small";
    let unplaced = |since: &str| {
        let condition = json!({"type": "PodScheduled", "status": "False", "lastTransitionTime": since});
        json!({"conditions": [condition]})
    };
    for (status, refusal, goes) in [
        (no_image(), PODS, true),
        (unplaced("2026-11-22T11:00:00Z"), PODS, true),
        (unplaced("2026-11-22T11:59:00Z"), PODS, false),
        (no_image(), CLAIMS, false),
        (no_image(), DENIED, false),
    ] {
        let mut observed = serving();
        with_pods(&mut observed, ["new", "old", "new"], None);
        observed.pods.get_mut(&1).unwrap().status = serde_json::from_value(status).unwrap();
        observed.brokers.remove(&1);
        lose_first_pod(&mut observed);
        observed.pod_refusal = Some(refusal.to_owned());
        let decided = next_of(THREE, &observed, "ferrymq:1").restart;
        assert_eq!(decided == Restart::Replace(1), goes, "{refusal}: {decided:?}");
    }
}

#[test]
fn a_pod_that_is_refused_as_it_was_gets_what_is_new_though_no_broker_behind_it_is_replaced() {
    let mut observed = just_asked_for(NEWER);
    with_pods(&mut observed, ["old", "old", "new"], Some(&json!({})));
    carry_out(NEWER, &next_of(NEWER, &observed, "ferrymq:1"), &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:1"));
    starting_since("11:00:00", 2, &mut observed);
    observed.pods.get_mut(&1).unwrap().status = serde_json::from_value(no_image()).unwrap();
    observed.brokers.remove(&1);
    lose_first_pod(&mut observed);
    observed.pod_refusal = Some(DENIED.to_owned());
    // Not for long, or it would get that whoever is to be replaced.
    said_since("11:59:00", "False", &mut observed);
    let plan = overdue_of(NEWER, &observed);
    assert!(matches!(&plan.restart, Restart::Wait(why) if why.contains(WAITS)), "{:?}", plan.restart);
    carry_out(NEWER, &plan, &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:2"), "none ever serves again");
}

#[test]
fn pods_that_are_refused_as_they_were_get_what_is_new_where_the_one_that_tries_it_answers_and_is_long_alone() {
    for (refusal, since, answers, image) in [
        (Some(DENIED), "11:00:00", true, "ferrymq:2"),
        (Some(DENIED), "11:55:00", true, "ferrymq:1"),
        (Some(DENIED), "11:00:00", false, "ferrymq:1"),
        (Some("pvc data-orders-1 is being deleted"), "11:00:00", true, "ferrymq:1"),
        (None, "11:00:00", true, "ferrymq:1"),
    ] {
        let mut observed = just_asked_for(NEWER);
        with_pods(&mut observed, ["new", "old", "old"], Some(&json!({})));
        carry_out(NEWER, &next_of(NEWER, &observed, "ferrymq:1"), &mut observed);
        assert_eq!(image_of_set(&observed), Some("ferrymq:1"));
        observed.pods.retain(|ordinal, _| *ordinal == 0);
        observed.brokers.clear();
        observed.view = None;
        observed.pod_refusal = refusal.map(str::to_owned);
        said_since(since, "False", &mut observed);
        starting_since("11:00:00", 0, &mut observed);
        if !answers {
            observed.brokers.clear();
        }
        for _ in 0..2 {
            carry_out(NEWER, &next_of(NEWER, &observed, "ferrymq:1"), &mut observed);
            assert_eq!(image_of_set(&observed), Some(image), "{refusal:?} since {since}, {answers}");
        }
    }
}

#[test]
fn no_spec_waits_for_approval_where_pods_are_refused_and_none_has_served_for_long() {
    let gate_of = |observed: &Observed| overdue_of(MANUAL, observed).update.unwrap().gate;
    let mut observed = serving();
    lose_first_pod(&mut observed);
    observed.pod_refusal = Some(DENIED.to_owned());
    said_since("11:00:00", "False", &mut observed);
    assert_eq!(gate_of(&observed), Gate::Approval, "two serve, which the status has yet to say");

    observed.pods.clear();
    observed.brokers.clear();
    observed.view = None;
    for (refusal, since, expected) in [
        (Some(DENIED), "11:00:00", Gate::Open),
        (Some(DENIED), "11:55:00", Gate::Approval),
        (Some("pvc data-orders-0 is being deleted"), "11:00:00", Gate::Approval),
        (None, "11:00:00", Gate::Approval),
    ] {
        observed.pod_refusal = refusal.map(str::to_owned);
        said_since(since, "False", &mut observed);
        assert_eq!(gate_of(&observed), expected, "{refusal:?} since {since}");
    }
}

#[test]
fn no_broker_is_to_be_stopped_whose_deleted_claim_would_stay() {
    for (finalizer, goes) in [("kubernetes.io/pvc-protection", true), ("example.com/snapshot", false)] {
        let mut observed = serving();
        with_pods(&mut observed, ["old", "new", "new"], None);
        delete_claim(0, finalizer, &mut observed);
        assert_eq!(next_of(THREE, &observed, "ferrymq:1").restart == Restart::Ask(0), goes, "{finalizer}");
        assert_eq!(said(&observed).contains("kubectl delete pod/orders-0"), goes, "{finalizer}");
    }
}

#[test]
fn nobody_is_told_to_delete_a_pod_behind_one_that_is_missing() {
    let (mut strange, mut going, mut lost) = (serving(), serving(), serving());
    strange.strangers = vec![1, 2];
    delete_claim(1, "kubernetes.io/pvc-protection", &mut going);
    lost.claims.get_mut(&1).unwrap().status.as_mut().unwrap().phase = Some("Lost".to_owned());
    for (mut observed, advice) in
        [(strange, "kubectl delete pod"), (going, "kubectl delete pod"), (lost, "and then the pod")]
    {
        assert!(said(&observed).contains(advice), "{}", said(&observed));
        lose_first_pod(&mut observed);
        let told = said(&observed);
        assert!(told.contains(WAITS) && !told.contains(advice), "{told}");
    }
}

#[test]
fn the_status_says_which_pods_wait_for_one_that_is_not_made() {
    let mut observed = serving();
    lose_first_pod(&mut observed);
    for refusal in [None, Some("exceeded quota".to_owned())] {
        observed.pod_refusal = refusal;
        assert!(said(&observed).contains(WAITS), "{}", said(&observed));
    }
}

#[test]
fn no_broker_is_to_be_stopped_whose_deleted_claim_another_pod_may_have() {
    for user in [ClaimUser::Pod("copy".to_owned()), ClaimUser::Unread("timeout".to_owned())] {
        let mut observed = serving();
        with_pods(&mut observed, ["old", "new", "new"], None);
        observed.claim_users.insert(0, user);
        assert_eq!(next_of(THREE, &observed, "ferrymq:1").restart, Restart::Ask(0), "its claim stays");
        delete_claim(0, "kubernetes.io/pvc-protection", &mut observed);
        let decided = next_of(THREE, &observed, "ferrymq:1").restart;
        assert!(matches!(&decided, Restart::Wait(why) if why.contains(" has it")), "{decided:?}");
        assert!(!said(&observed).contains("kubectl delete pod/orders-0"), "{}", said(&observed));
    }
}

#[test]
fn no_volume_is_replaced_while_another_pod_has_its_claim() {
    let mut observed = serving();
    observed.view.as_mut().unwrap().nodes.retain(|node| node.ordinal != 0);
    observed.claims.get_mut(&0).unwrap().annotations_mut().insert(names::EMPTIED_ANNOTATION.to_owned(), "c".to_owned());
    assert_eq!(next_of(THREE, &observed, "ferrymq:1").scale.step, Step::Renew(0));
    observed.claim_users.insert(0, ClaimUser::Pod("copy".to_owned()));
    let plan = next_of(THREE, &observed, "ferrymq:1");
    assert!(matches!(plan.scale.step, Step::Await(_)), "no pod is made any more: {:?}", plan.scale.step);
    let verdicts = judge(&cluster(THREE), &observed, &plan, &Done::default(), None);
    assert!(verdicts.iter().any(|verdict| verdict.message.contains("pod copy has it")));
}
