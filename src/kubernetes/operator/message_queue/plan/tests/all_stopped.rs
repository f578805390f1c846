//! What pods are made of where all of them go while one broker tries something new, or none has served for long.

use super::{
    trials::{DENIED, image_of_set, just_asked_for, no_image, overdue_of, starting_since},
    *,
};

#[test]
fn brokers_that_were_all_stopped_while_one_tried_something_come_back_as_they_were() {
    let reconcile = |replicas: u32, observed: &mut Observed| {
        let spec = format!("{{replicas: {replicas}, storage: {{size: 1Gi}}, image: 'ferrymq:typo'}}");
        let plan = next_of(&spec, observed, "ferrymq:1");
        carry_out(&spec, &plan, observed);
        plan.restart
    };
    let mut observed = just_asked_for("{storage: {size: 1Gi}, image: 'ferrymq:typo'}");
    with_pods(&mut observed, ["old", "old", "new"], Some(&no_image()));
    reconcile(3, &mut observed);
    reconcile(0, &mut observed);
    assert_eq!(observed.replicas(), 0);
    // Who tried it goes first.
    observed.pods.remove(&2);
    reconcile(0, &mut observed);
    observed.pods.clear();
    observed.brokers.clear();
    observed.view = None;
    for replicas in [0, 3, 3] {
        reconcile(replicas, &mut observed);
        assert_eq!((observed.replicas(), image_of_set(&observed)), (replicas, Some("ferrymq:1")));
    }

    // Or they are asked for again while some still stop, and say that they serve.
    let stopping = |stop: &[u32], start: &[u32]| {
        let mut observed = observed.clone();
        with_pods(&mut observed, ["old", "old", "old"], None);
        for ordinal in stop {
            let since = serde_json::from_value(json!("2026-11-22T11:59:59Z")).unwrap();
            observed.pods.get_mut(ordinal).unwrap().metadata.deletion_timestamp = since;
        }
        for ordinal in start {
            observed.brokers.remove(ordinal);
            observed.pods.get_mut(ordinal).unwrap().status = None;
        }
        observed
    };
    for (mut observed, image, why) in [
        (stopping(&[0, 1], &[2]), "ferrymq:1", "two get it at once"),
        (stopping(&[0, 1], &[]), "ferrymq:1", "two get it at once, as the third is back"),
        (stopping(&[1], &[0, 2]), "ferrymq:1", "the last one gets it before another serves"),
        (stopping(&[1], &[]), "ferrymq:typo", "one may try it while the others serve"),
    ] {
        reconcile(3, &mut observed);
        assert_eq!(image_of_set(&observed), Some(image), "{why}");
    }

    let (mended, mut put_right) = ("{storage: {size: 1Gi}, image: 'ferrymq:2'}", stopping(&[0, 1], &[2]));
    for _ in 0..2 {
        carry_out(mended, &next_of(mended, &put_right, "ferrymq:1"), &mut put_right);
        assert_eq!(image_of_set(&put_right), Some("ferrymq:2"), "what is put right does not wait for them");
    }

    let claim_goes = Some("pvc data-orders-0 is being deleted".to_owned());
    let mut waits = Observed { pod_refusal: claim_goes, ..observed.clone() };
    reconcile(3, &mut waits);
    assert_eq!(image_of_set(&waits), Some("ferrymq:1"), "that passes by itself");

    let mut refused = Observed { pod_refusal: Some(DENIED.to_owned()), ..observed.clone() };
    reconcile(3, &mut refused);
    assert_eq!(image_of_set(&refused), Some("ferrymq:typo"), "as they were, they never come");

    with_pods(&mut observed, ["old", "old", "old"], None);
    assert_eq!(reconcile(3, &mut observed), Restart::Ask(2));
    assert_eq!(image_of_set(&observed), Some("ferrymq:typo"), "one tries it again");
}

#[test]
fn where_none_has_served_for_long_no_second_broker_is_replaced_before_the_first_one_is_back() {
    let newer = "{storage: {size: 1Gi}, image: 'ferrymq:2'}";
    let hanging = |revisions: [&str; 3]| {
        let mut observed = just_asked_for(newer);
        with_pods(&mut observed, revisions, None);
        (0..3).for_each(|ordinal| starting_since("11:00:00", ordinal, &mut observed));
        observed.view = None;
        observed
    };
    let mut observed = hanging(["old", "old", "old"]);
    assert_eq!(overdue_of(newer, &observed).restart, Restart::Replace(0));
    observed.pods.remove(&0);
    observed.brokers.remove(&0);
    let decided = overdue_of(newer, &observed).restart;
    assert!(matches!(decided, Restart::Wait(_)), "two get what has not been seen to run: {decided:?}");
    observed.pod_refusal = Some(DENIED.to_owned());
    assert_eq!(restart::where_none_serves(&observed, Timestamp::MAX), Some(1), "the first one may never come");
    assert_eq!(overdue_of(newer, &hanging(["new", "old", "old"])).restart, Restart::Replace(1));
}

#[test]
fn no_second_broker_that_cannot_start_is_replaced_while_the_pod_of_the_first_is_about_to_come() {
    let newer = "{storage: {size: 1Gi}, image: 'ferrymq:2'}";
    let mut observed = just_asked_for(newer);
    with_pods(&mut observed, ["old", "old", "old"], None);
    for pod in observed.pods.values_mut() {
        pod.status = serde_json::from_value(no_image()).unwrap();
    }
    observed.brokers.clear();
    observed.view = None;
    assert_eq!(overdue_of(newer, &observed).restart, Restart::Replace(0));
    observed.pods.remove(&2);
    for said in [None, Some("pvc data-orders-2 is being deleted".to_owned())] {
        let mut observed = Observed { pod_refusal: said, ..observed.clone() };
        let decided = overdue_of(newer, &observed).restart;
        assert!(matches!(decided, Restart::Wait(_)), "two get what has not been seen to run: {decided:?}");
        observed.long_missing.insert(2);
        assert_eq!(overdue_of(newer, &observed).restart, Restart::Replace(0), "the first one may never come");
    }
}

#[test]
fn what_was_let_through_while_none_served_is_not_what_all_are_made_of_when_they_go_again() {
    let reconcile = |observed: &mut Observed| {
        carry_out(MANUAL, &overdue_of(MANUAL, observed), observed);
        image_of_set(observed).unwrap().to_owned()
    };
    let hang = |revision: &str, observed: &mut Observed| {
        with_pods(observed, [revision; 3], None);
        (0..3).for_each(|ordinal| starting_since("11:00:00", ordinal, observed));
        observed.view = None;
    };
    let stop = |ordinal: u32, observed: &mut Observed| {
        let since = serde_json::from_value(json!("2026-11-22T11:59:59Z")).unwrap();
        observed.pods.get_mut(&ordinal).unwrap().metadata.deletion_timestamp = since;
    };
    let mut observed = written_by(THREE, "ferrymq:1");
    for revision in ["new", "old"] {
        hang(revision, &mut observed);
        assert_eq!(reconcile(&mut observed), "ferrymq:2", "it may be what puts them right");
    }
    with_pods(&mut observed, ["old"; 3], None);
    assert_eq!(reconcile(&mut observed), "ferrymq:1", "they serve as they were, and nobody has approved");

    for ordinal in 0..3 {
        stop(ordinal, &mut observed);
        assert_eq!(reconcile(&mut observed), "ferrymq:1", "orders-{ordinal} stops");
    }
    observed.pods.clear();
    observed.brokers.clear();
    observed.view = None;
    assert_eq!(reconcile(&mut observed), "ferrymq:1", "all get it at once");
    hang("old", &mut observed);
    assert_eq!(reconcile(&mut observed), "ferrymq:1", "it is not let through again");

    with_pods(&mut observed, ["old"; 3], None);
    let id = overdue_of(MANUAL, &observed).update.unwrap().id;
    let plan = approved_of(MANUAL, &observed, "ferrymq:1", Some(&id));
    assert_eq!(plan.restart, Restart::Ask(2));
    carry_out(MANUAL, &plan, &mut observed);
    stop(2, &mut observed);
    assert_eq!(reconcile(&mut observed), "ferrymq:2", "who was restarted gets it, though the approval is gone");
}
