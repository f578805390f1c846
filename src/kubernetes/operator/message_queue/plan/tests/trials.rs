//! What pods are made of while one broker tries something new.

use super::*;
use crate::message_queue::machines::OnLostMachine;

pub(super) fn no_image() -> Value {
    json!({"containerStatuses": [{"name": "broker", "image": "ferrymq:typo", "imageID": "", "ready": false,
        "restartCount": 0, "state": {"waiting": {"reason": "ImagePullBackOff", "message": ""}}}]})
}

pub(super) fn image_of_set(observed: &Observed) -> Option<&str> {
    recipe::image(&observed.stateful_set.as_ref()?.spec.as_ref()?.template)
}

/// Three brokers serve with ferrymq:1, which no spec named.
fn serving() -> Observed {
    let mut observed = written_by(THREE, "ferrymq:1");
    with_pods(&mut observed, ["new", "new", "new"], None);
    observed
}

/// The StatefulSet has what this spec asks for, and no pod has.
pub(super) fn just_asked_for(spec: &str) -> Observed {
    let mut observed = serving();
    carry_out(spec, &next_of(spec, &observed, "ferrymq:1"), &mut observed);
    observed
}

/// The StatefulSet has ferrymq:2, which the operator brought and somebody approved, and no pod has.
fn just_approved() -> Observed {
    let mut observed = serving();
    let id = next_of(THREE, &observed, "ferrymq:2").update.unwrap().id;
    carry_out(THREE, &approved_of(THREE, &observed, "ferrymq:2", Some(&id)), &mut observed);
    observed
}

#[test]
fn what_kubernetes_makes_anew_while_one_broker_tries_something_is_what_ran_before() {
    let typo = "{storage: {size: 1Gi}, image: 'ferrymq:typo'}";
    let mut observed = just_asked_for(typo);
    with_pods(&mut observed, ["old", "old", "old"], None);
    let plan = next_of(typo, &observed, "ferrymq:1");
    assert_eq!(plan.restart, Restart::Ask(2));
    carry_out(typo, &plan, &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:typo"), "who is restarted gets it");

    with_pods(&mut observed, ["old", "old", "new"], Some(&no_image()));
    let plan = next_of(typo, &observed, "ferrymq:1");
    assert!(matches!(plan.restart, Restart::Wait(_)));
    carry_out(typo, &plan, &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:1"), "the next machine that goes takes the majority with it");
    // That is no other template: nobody is restarted for it, and nothing is written again.
    if let Some(status) = observed.stateful_set.as_mut().and_then(|set| set.status.as_mut()) {
        status.update_revision = Some("old".to_owned());
    }
    let again = next_of(typo, &observed, "ferrymq:1");
    assert_eq!((&again.trial, &again.restart), (&plan.trial, &plan.restart));
    // One that went is there again as it was, and starts; nobody else serves meanwhile.
    for ordinal in 0..2 {
        observed.brokers.insert(ordinal, Ok(node(ordinal, Phase::Starting, Some("c"))));
        observed.pods.get_mut(&ordinal).unwrap().status = None;
    }
    assert_eq!(next_of(typo, &observed, "ferrymq:1").trial, plan.trial);

    // Set right, it is tried in turn; what never ran is not what to go back to.
    let mended = "{storage: {size: 1Gi}, image: 'ferrymq:2'}";
    let trial = next_of(mended, &observed, "ferrymq:1").trial.unwrap();
    let served = trial.served.template.spec.unwrap().containers.remove(0).image;
    assert_eq!((served.as_deref(), trial.tried), (Some("ferrymq:1"), None));

    // Taken out, it is what ran before: at once, and whatever the operator brings.
    let manual = "{storage: {size: 1Gi}, upgrade: {approval: Manual}}";
    for (spec, brought) in [(THREE, "ferrymq:1"), (THREE, "ferrymq:2"), (manual, "ferrymq:2")] {
        let mut observed = observed.clone();
        for _ in 0..2 {
            carry_out(spec, &next_of(spec, &observed, brought), &mut observed);
            assert_eq!(image_of_set(&observed), Some("ferrymq:1"));
            assert_eq!(next_of(spec, &observed, brought).image, "ferrymq:1", "orders-2 keeps the typo for ever");
        }
        assert_eq!(next_of(spec, &observed, brought).restart, Restart::Replace(2));
    }
}

#[test]
fn an_upgrade_that_was_approved_is_not_taken_back_while_it_is_tried() {
    let mut observed = just_approved();
    with_pods(&mut observed, ["old", "old", "new"], Some(&json!({})));
    let labelled = "{storage: {size: 1Gi}, podTemplate: {labels: {team: shop}}}";
    for (spec, brought) in [(THREE, "ferrymq:2"), (labelled, "ferrymq:2"), (THREE, "ferrymq:3")] {
        assert_eq!(next_of(spec, &observed, brought).image, "ferrymq:2", "{spec} {brought}");
    }
}

#[test]
fn what_is_set_right_while_one_broker_tries_something_is_tried_wherever_the_writing_breaks_off() {
    let (typo, mended) =
        ("{storage: {size: 1Gi}, image: 'ferrymq:typo'}", "{storage: {size: 1Gi}, image: 'ferrymq:2'}");
    let mut before = just_asked_for(typo);
    with_pods(&mut before, ["old", "old", "new"], Some(&no_image()));
    carry_out(typo, &next_of(typo, &before, "ferrymq:1"), &mut before);
    assert_eq!(image_of_set(&before), Some("ferrymq:1"));

    let (cluster, plan) = (cluster(mended), next_of(mended, &before, "ferrymq:1"));
    let made = certificates::make(&cluster, &before, &plan.certificates, SystemTime::now()).unwrap();
    let mut objects = build::objects(&cluster, &plan, &before, &made).unwrap();
    objects.retain(|object| matches!(object.kind, Kind::ConfigMap | Kind::StatefulSet));
    for Object { kind, name, value } in objects {
        if kind == Kind::StatefulSet {
            let status = json!({"observedGeneration": 8, "updateRevision": "mended", "replicas": 3});
            let status = serde_json::from_value(status).unwrap();
            before.stateful_set = Some(StatefulSet { status, ..serde_json::from_value(value).unwrap() });
        } else {
            before.objects.insert((kind, name), serde_json::from_value(value).unwrap());
        }
        let mut observed = before.clone();
        let plan = next_of(mended, &observed, "ferrymq:1");
        carry_out(mended, &plan, &mut observed);
        assert_eq!(image_of_set(&observed), Some("ferrymq:2"), "orders-2 keeps the typo for ever, after the {kind:?}");
        assert_eq!(plan.restart, Restart::Replace(2));
    }
}

#[test]
fn what_the_stateful_set_was_refused_is_not_kept_until_the_next_change_may_begin() {
    for upgrade in ["approval: Manual", "maintenanceWindows: [{cron: '0 3 * * *', duration: 2h}]"] {
        for (image, waits) in [("", false), ("image: 'ferrymq:2', ", true)] {
            let mut observed = serving();
            let before = template(&mut observed).clone();
            observed.objects = just_asked_for(UNSIGNED).objects;
            let spec = format!("{{storage: {{size: 1Gi}}, {image}upgrade: {{{upgrade}}}}}");
            for _ in 0..2 {
                let plan = next_of(&spec, &observed, "ferrymq:1");
                carry_out(&spec, &plan, &mut observed);
                assert_eq!(template(&mut observed), &before, "{spec}");
                assert_eq!(plan.restart, Restart::None, "{spec}");
                assert_eq!(plan.update.map(|update| update.gate != Gate::Open), waits.then_some(true), "{spec}");
            }
        }
    }
}

#[test]
fn who_is_replaced_gets_what_is_new_though_one_whose_volume_is_lost_has_it_already() {
    const SINCE: &str = "2026-11-22T11:00:00Z";
    let mended = "{replicas: 5, storage: {size: 1Gi}, image: 'ferrymq:2'}";
    let reconcile = |observed: &mut Observed| {
        let plan = next_of(mended, observed, "ferrymq:1");
        carry_out(mended, &plan, observed);
        plan.restart
    };
    let put = |observed: &mut Observed, ordinal: u32, revision: &str, status: &Value| {
        let metadata = json!({"name": names::pod("orders", ordinal), "labels": {"controller-revision-hash": revision}});
        observed.pods.insert(ordinal, serde_json::from_value(json!({"metadata": metadata, "status": status})).unwrap());
    };
    let stop = |observed: &mut Observed| {
        observed.pods.get_mut(&4).unwrap().metadata.deletion_timestamp = serde_json::from_value(json!(SINCE)).unwrap();
    };
    let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    let unplaced = json!({"conditions": [{"type": "PodScheduled", "status": "False", "lastTransitionTime": SINCE}]});
    let mut observed = written_by("{replicas: 5, storage: {size: 1Gi}}", "ferrymq:1");
    with_pods(&mut observed, ["old", "old", "old"], None);
    put(&mut observed, 3, "old", &ready);
    put(&mut observed, 4, "old", &ready);
    reconcile(&mut observed);

    put(&mut observed, 3, "new", &unplaced);
    let lost = OnLostMachine { hosts: vec!["worker-3".to_owned()], waiting_since: SINCE.parse().unwrap() };
    observed.lost_volumes.insert(3, lost);
    reconcile(&mut observed);
    stop(&mut observed);
    reconcile(&mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:1"), "who is evicted comes back as it was");

    put(&mut observed, 4, "old", &no_image());
    assert_eq!(reconcile(&mut observed), Restart::Replace(4));
    stop(&mut observed);
    assert!(matches!(reconcile(&mut observed), Restart::Wait(_)));
    assert_eq!(image_of_set(&observed), Some("ferrymq:2"), "orders-4 comes back as it was, again and again");
    observed.pods.remove(&4);
    reconcile(&mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:2"), "it has yet to be made");

    put(&mut observed, 4, "new", &json!({}));
    reconcile(&mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:1"), "one tries it, and no more");
}

const UNSIGNED: &str = "{storage: {size: 1Gi}, image: 'ferrymq:unsigned'}";

pub(super) const DENIED: &str = "Create Pod orders-2 in StatefulSet orders failed error: denied";

/// A reconcile of `UNSIGNED` at this time of day, while orders-2 is refused so, or serves as it did.
fn unsigned_at(time: &str, refusal: Option<&str>, observed: &mut Observed) -> Restart {
    with_pods(observed, ["old", "old", "old"], None);
    observed.pod_refusal = refusal.map(str::to_owned);
    if refusal.is_some() {
        observed.pods.remove(&2);
        observed.brokers.remove(&2);
    }
    let mut resource = resource(UNSIGNED);
    let formation = json!({"clusterId": "c", "time": "2026-11-01T12:00:00Z", "complete": true});
    resource.status = serde_json::from_value(json!({"formation": formation})).unwrap();
    let now = format!("2026-11-22T{time}Z").parse().unwrap();
    let plan = next(&resource, &cluster(UNSIGNED), observed, &settings(), now);
    carry_out(UNSIGNED, &plan, observed);
    plan.restart
}

#[test]
fn pods_are_made_of_what_ran_before_where_the_first_one_of_something_else_is_refused() {
    let mut observed = just_asked_for(UNSIGNED);
    unsigned_at("11:59:00", Some("pvc data-orders-2 is being deleted"), &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:unsigned"), "that passes by itself");
    unsigned_at("12:00:00", Some(DENIED), &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:1"), "the next pod that goes takes the majority with it");
    // Something else waits for nothing.
    let signed = "{storage: {size: 1Gi}, image: 'ferrymq:2'}";
    observed.pod_refusal = None;
    with_pods(&mut observed, ["old", "old", "old"], None);
    carry_out(signed, &next_of(signed, &observed, "ferrymq:1"), &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:2"));
    assert_eq!(next_of(signed, &observed, "ferrymq:1").restart, Restart::Ask(2));
}

#[test]
fn what_was_refused_is_tried_again_ever_more_seldom() {
    let mut observed = just_asked_for(UNSIGNED);
    for (refused, early, due) in [("12:00:00", "12:00:59", "12:01:00"), ("12:02:00", "12:03:59", "12:04:00")] {
        unsigned_at(refused, Some(DENIED), &mut observed);
        assert!(matches!(unsigned_at(early, None, &mut observed), Restart::Wait(why) if why.contains(DENIED)));
        assert_eq!(image_of_set(&observed), Some("ferrymq:1"));
        assert_eq!(unsigned_at(due, None, &mut observed), Restart::Ask(2));
        assert_eq!(image_of_set(&observed), Some("ferrymq:unsigned"));
    }
    // What ran before is refused as well.
    for (time, image) in [("12:05:00", "ferrymq:1"), ("12:05:59", "ferrymq:1"), ("12:06:00", "ferrymq:unsigned")] {
        unsigned_at(time, Some(DENIED), &mut observed);
        assert_eq!(image_of_set(&observed), Some(image), "{time}");
    }
}

#[test]
fn what_a_broker_serves_with_is_what_pods_are_made_of_from_then_on() {
    let newer = "{storage: {size: 1Gi}, image: 'ferrymq:2'}";
    let mut observed = just_asked_for(newer);
    with_pods(&mut observed, ["old", "old", "new"], Some(&json!({})));
    carry_out(newer, &next_of(newer, &observed, "ferrymq:1"), &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:1"));
    with_pods(&mut observed, ["old", "old", "new"], None);
    let plan = next_of(newer, &observed, "ferrymq:1");
    assert_eq!((&plan.trial, &plan.restart), (&None, &Restart::Ask(1)));
    carry_out(newer, &plan, &mut observed);
    assert_eq!(image_of_set(&observed), Some("ferrymq:2"));
    assert!(!observed.stateful_set.unwrap().annotations().contains_key(names::TRIED_ANNOTATION));
}

const NEWER: &str = "{storage: {size: 1Gi}, image: 'ferrymq:2'}";

/// Brokers of these revisions serve: `new` with ferrymq:2, others with ferrymq:1.
fn with_images(observed: &mut Observed, revisions: [&str; 3]) {
    with_pods(observed, revisions, None);
    for (pod, revision) in observed.pods.values_mut().zip(revisions) {
        let image = if revision == "new" { "ferrymq:2" } else { "ferrymq:1" };
        pod.spec = serde_json::from_value(json!({"containers": [{"name": "broker", "image": image}]})).unwrap();
    }
}

/// `NEWER` is rolled out over ferrymq:1, which no spec named; brokers of these revisions serve.
fn on_the_way_to_newer(revisions: [&str; 3]) -> Observed {
    let mut observed = just_asked_for(NEWER);
    with_images(&mut observed, revisions);
    carry_out(NEWER, &next_of(NEWER, &observed, "ferrymq:1"), &mut observed);
    observed
}

#[test]
fn an_image_that_is_taken_out_before_all_brokers_have_it_is_taken_back() {
    let labelled = "{storage: {size: 1Gi}, podTemplate: {labels: {team: shop}}}";
    for revisions in [["old", "old", "old"], ["old", "old", "new"], ["old", "new", "new"]] {
        for brought in ["ferrymq:1", "ferrymq:2", "ferrymq:3"] {
            let mut observed = on_the_way_to_newer(revisions);
            carry_out(THREE, &next_of(THREE, &observed, brought), &mut observed);
            assert_eq!(image_of_set(&observed), Some("ferrymq:1"), "{revisions:?} {brought}");
            assert_eq!(next_of(labelled, &observed, brought).image, "ferrymq:1", "the next edit turns round again");
        }
    }
}

#[test]
fn brokers_do_not_go_back_to_an_image_that_the_last_one_has_left() {
    let done = on_the_way_to_newer(["new", "new", "new"]);
    let mut leaving = on_the_way_to_newer(["old", "new", "new"]);
    let since = serde_json::from_value(json!("2026-11-22T11:59:59Z")).unwrap();
    leaving.pods.get_mut(&0).unwrap().metadata.deletion_timestamp = since;
    for observed in [done, leaving] {
        assert_eq!(next_of(THREE, &observed, "ferrymq:1").image, "ferrymq:2", "the level may have risen");
    }
}

#[test]
fn brokers_do_not_go_back_to_an_image_that_all_have_left_while_nothing_was_written() {
    let mut observed = on_the_way_to_newer(["old", "old", "old"]);
    // The cluster is paused, and somebody deletes the pods.
    with_images(&mut observed, ["new", "new", "new"]);
    for brought in ["ferrymq:1", "ferrymq:2"] {
        assert_eq!(next_of(THREE, &observed, brought).image, "ferrymq:2", "{brought}: the level may have risen");
    }
}

#[test]
fn an_image_that_does_not_start_goes_with_the_operator_that_brought_it() {
    let mut observed = just_approved();
    with_pods(&mut observed, ["old", "old", "new"], Some(&no_image()));
    carry_out(THREE, &next_of(THREE, &observed, "ferrymq:2"), &mut observed);
    assert_eq!(next_of(THREE, &observed, "ferrymq:2").image, "ferrymq:2", "its operator goes on trying it");

    for brought in ["ferrymq:1", "ferrymq:3"] {
        let mut observed = observed.clone();
        let plan = next_of(THREE, &observed, brought);
        assert_eq!((plan.kept.is_none(), plan.image.as_str()), (true, "ferrymq:1"), "{brought}");
        carry_out(THREE, &plan, &mut observed);
        observed.stateful_set.as_mut().unwrap().status.as_mut().unwrap().update_revision = Some("old".to_owned());
        let plan = next_of(THREE, &observed, brought);
        assert_eq!((plan.image.as_str(), &plan.restart), ("ferrymq:1", &Restart::Replace(2)), "{brought}");
    }
}

/// A broker answers and does not serve, and its pod has not been ready since this time of day.
pub(super) fn starting_since(time: &str, ordinal: u32, observed: &mut Observed) {
    let unready = json!({"type": "Ready", "status": "False", "lastTransitionTime": format!("2026-11-22T{time}Z")});
    observed.pods.get_mut(&ordinal).unwrap().status = serde_json::from_value(json!({"conditions": [unready]})).unwrap();
    observed.brokers.insert(ordinal, Ok(node(ordinal, Phase::Starting, Some("c"))));
}

/// What is decided at noon, when the cluster has not been ready for an hour.
pub(super) fn overdue_of(spec: &str, observed: &Observed) -> Plan {
    let mut resource = resource(spec);
    let formation = json!({"clusterId": "c", "time": "2026-11-01T12:00:00Z", "complete": true});
    let unready = json!({"type": "Ready", "status": "False", "reason": "UpdateStopped", "message": "",
        "lastTransitionTime": "2026-11-22T11:00:00Z"});
    resource.status = serde_json::from_value(json!({"formation": formation, "conditions": [unready]})).unwrap();
    next(&resource, &cluster(spec), observed, &settings(), "2026-11-22T12:00:00Z".parse().unwrap())
}

#[test]
fn what_has_hung_for_long_goes_to_no_second_broker_where_none_serves_for_a_moment() {
    let mut observed = on_the_way_to_newer(["old", "old", "old"]);
    with_pods(&mut observed, ["old", "old", "new"], None);
    starting_since("11:00:00", 2, &mut observed);
    carry_out(NEWER, &overdue_of(NEWER, &observed), &mut observed);
    let stays = |observed: &Observed| {
        let plan = overdue_of(NEWER, observed);
        assert!(matches!(plan.restart, Restart::Wait(_)), "the majority is lost for good: {:?}", plan.restart);
        assert_eq!(plan.trial.unwrap().tried.as_deref(), Some("new"));
    };
    // orders-1 is away, and orders-0 is alone. Kubernetes has yet to see that.
    starting_since("11:59:50", 1, &mut observed);
    observed.brokers.insert(0, Ok(node(0, Phase::Starting, Some("c"))));
    stays(&observed);
    starting_since("11:59:55", 0, &mut observed);
    stays(&observed);
    starting_since("11:49:00", 0, &mut observed);
    stays(&observed);
    starting_since("11:49:00", 1, &mut observed);
    assert_eq!(overdue_of(NEWER, &observed).restart, Restart::Replace(0), "nobody is served by waiting");
}

#[test]
fn a_moment_in_which_none_serves_approves_nothing_though_one_has_hung_for_long() {
    let mut observed = serving();
    starting_since("11:00:00", 2, &mut observed);
    for (time, gate) in [("11:59:55", Gate::Approval), ("11:49:00", Gate::Open)] {
        (0..2).for_each(|ordinal| starting_since(time, ordinal, &mut observed));
        assert_eq!(overdue_of(MANUAL, &observed).update.unwrap().gate, gate, "{time}");
    }
}

#[test]
fn nothing_that_is_put_right_waits_for_a_machine_whose_clock_is_far_ahead() {
    let mut observed = serving();
    (0..2).for_each(|ordinal| starting_since("11:00:00", ordinal, &mut observed));
    starting_since("23:00:00", 2, &mut observed);
    assert_eq!(overdue_of(MANUAL, &observed).update.unwrap().gate, Gate::Open);
}

/// A broker's pod was made at this time of day; it answers, and does not serve.
fn made_anew_at(time: &str, ordinal: u32, observed: &mut Observed) {
    starting_since(time, ordinal, observed);
    let made = serde_json::from_value(json!(format!("2026-11-22T{time}Z"))).unwrap();
    observed.pods.get_mut(&ordinal).unwrap().metadata.creation_timestamp = made;
}

/// The status has said so of `Serving` since this time of day.
pub(super) fn said_since(time: &str, serving: &str, observed: &mut Observed) {
    let formation = json!({"clusterId": "c", "time": "2026-11-01T12:00:00Z", "complete": true});
    let serving = json!({"type": "Serving", "status": serving, "reason": "", "message": "",
        "lastTransitionTime": format!("2026-11-22T{time}Z")});
    let mut resource = resource(THREE);
    resource.status = serde_json::from_value(json!({"formation": formation, "conditions": [serving]})).unwrap();
    observed.resource = Some(resource);
}

#[test]
fn a_pod_that_is_made_anew_again_and_again_keeps_no_spec_waiting_where_none_has_served_for_long() {
    let mut observed = serving();
    (0..2).for_each(|ordinal| starting_since("11:00:00", ordinal, &mut observed));
    made_anew_at("11:59:00", 2, &mut observed);
    for (time, serving, gate) in
        [("11:00:00", "True", Gate::Approval), ("11:55:00", "False", Gate::Approval), ("11:00:00", "False", Gate::Open)]
    {
        said_since(time, serving, &mut observed);
        assert_eq!(overdue_of(MANUAL, &observed).update.unwrap().gate, gate, "{serving} since {time}");
    }
}

#[test]
fn a_pod_that_comes_back_as_it_was_again_and_again_keeps_no_other_from_being_replaced() {
    let mut observed = on_the_way_to_newer(["old", "old", "old"]);
    with_pods(&mut observed, ["old", "old", "new"], None);
    starting_since("11:00:00", 2, &mut observed);
    carry_out(NEWER, &overdue_of(NEWER, &observed), &mut observed);
    let waits = |observed: &Observed| matches!(overdue_of(NEWER, observed).restart, Restart::Wait(_));
    (0..2).for_each(|ordinal| made_anew_at("11:59:55", ordinal, &mut observed));
    said_since("11:59:50", "False", &mut observed);
    assert!(waits(&observed), "a moment without a majority gives to all what hangs");

    said_since("11:30:00", "False", &mut observed);
    observed.pods.get_mut(&0).unwrap().metadata.creation_timestamp =
        serde_json::from_value(json!("2026-11-01T12:00:00Z")).unwrap();
    assert!(waits(&observed), "orders-0 served until just now, while no operator looked");

    starting_since("11:30:00", 0, &mut observed);
    assert_eq!(overdue_of(NEWER, &observed).restart, Restart::Replace(0), "nobody is served by waiting");
}

/// The ConfigMap has lost its owner, and is written no more.
fn disown(observed: &mut Observed) {
    let map = observed.objects.get_mut(&(Kind::ConfigMap, names::config_map("orders"))).unwrap();
    map.metadata.owner_references = None;
}

/// The image that the StatefulSet is written with.
fn image_written(spec: &str, plan: &Plan, observed: &Observed) -> Value {
    written(spec, plan, observed, Kind::StatefulSet, "orders")["spec"]["template"]["spec"]["containers"][0]["image"]
        .clone()
}

#[test]
fn nothing_new_reaches_pods_while_it_cannot_be_recorded() {
    let moved = "{storage: {size: 1Gi}, image: 'ferrymq:2', listeners: [{name: amqp, protocol: amqp, port: 5673}]}";
    let mut observed = serving();
    disown(&mut observed);
    let plan = next_of(moved, &observed, "ferrymq:1");
    assert_eq!(image_written(moved, &plan, &observed), "ferrymq:1", "pods leave the port that clients are led to");
    assert_eq!(plan.listeners, cluster(THREE).listeners);
    assert_eq!(plan.update.unwrap().gate, Gate::Record);

    observed.objects.remove(&(Kind::ConfigMap, names::config_map("orders")));
    assert_eq!(image_written(moved, &next_of(moved, &observed, "ferrymq:1"), &observed), "ferrymq:2");
}

#[test]
fn a_listener_that_is_taken_out_is_not_opened_to_more_while_nothing_can_be_recorded() {
    let with = |rest: &str| {
        let other = format!("{{name: other, protocol: amqp, port: 5680, {rest}}}");
        format!("{{storage: {{size: 1Gi}}, listeners: [{{name: amqp, protocol: amqp, port: 5672}}, {other}]}}")
    };
    let open = "expose: {type: LoadBalancer, eachBroker: true}";
    let ranges = "expose: {type: LoadBalancer, eachBroker: true, loadBalancerSourceRanges: [10.0.0.0/8]}";
    let closed = "from: [{podSelector: {}}]";
    for (last, has_record, is_exposed) in [
        (open, true, true),
        (ranges, true, false),
        ("expose: {type: LoadBalancer}", true, false),
        (closed, true, false),
        (closed, false, false),
    ] {
        let (mut observed, spec) = (written_by(&with(open), "ferrymq:1"), with(last));
        disown(&mut observed);
        if !has_record {
            observed.objects.get_mut(&(Kind::ConfigMap, names::config_map("orders"))).unwrap().data["data"] = json!({});
        }
        let is_way_in = |kind: Kind| matches!(kind, Kind::Service | Kind::NetworkPolicy);
        observed.objects.retain(|(kind, _), _| !is_way_in(*kind));
        let since = written_by(&spec, "ferrymq:1").objects;
        observed.objects.extend(since.into_iter().filter(|((kind, _), _)| is_way_in(*kind)));

        let led = next_of(THREE, &observed, "ferrymq:1").listeners;
        let other = led.iter().find(|listener| listener.name == "other").unwrap();
        assert_eq!(other.from, cluster(&spec).listeners[1].from, "{last}");
        assert_eq!(other.exposure.is_some(), is_exposed, "{last}");
    }
}

#[test]
fn a_listener_that_waits_for_tls_gets_no_new_peers_while_nothing_can_be_recorded() {
    let with = |rest: &str| {
        let other = "{name: other, protocol: amqp, port: 5680, tls: true}";
        format!("{{storage: {{size: 1Gi}}, tls: {{}}, listeners: [{{name: amqp, protocol: amqp, {rest}}}, {other}]}}")
    };
    let some = "port: 5672, from: [{podSelector: {}}, {namespaceSelector: {}}]";
    let fewer = "port: 5672, tls: true, from: [{podSelector: {}}]";
    let mut observed = written_by(&with("port: 5672"), "ferrymq:1");
    disown(&mut observed);
    let since = written_by(&with(some), "ferrymq:1").objects;
    observed.objects.extend(since.into_iter().filter(|((kind, _), _)| *kind == Kind::NetworkPolicy));
    for (asked, let_in) in [("port: 5672, tls: true", some), (fewer, fewer), ("port: 5672", "port: 5672")] {
        let led = next_of(&with(asked), &observed, "ferrymq:1").listeners;
        assert_eq!(led[0].from, cluster(&with(let_in)).listeners[0].from, "{asked}");
    }
}

#[test]
fn no_broker_is_restarted_and_a_trial_stays_with_one_while_nothing_can_be_recorded() {
    let mut observed = just_asked_for(NEWER);
    disown(&mut observed);
    with_pods(&mut observed, ["old", "old", "old"], None);
    assert_eq!(
        next_of(NEWER, &observed, "ferrymq:1").restart,
        Restart::Hold,
        "a refusal would be tried without a pause"
    );
    assert_eq!(image_written(NEWER, &next_of(NEWER, &observed, "ferrymq:1"), &observed), "ferrymq:1", "none tries it");

    with_pods(&mut observed, ["old", "old", "new"], Some(&no_image()));
    for spec in [NEWER, UNSIGNED] {
        assert_eq!(image_written(spec, &next_of(spec, &observed, "ferrymq:1"), &observed), "ferrymq:1", "{spec}");
    }
}

#[test]
fn an_old_copy_of_the_record_that_has_no_owner_takes_no_pod_back() {
    let mut observed = on_the_way_to_newer(["new", "new", "new"]);
    observed.objects = serving().objects;
    disown(&mut observed);
    let plan = next_of(NEWER, &observed, "ferrymq:1");
    assert_eq!(image_written(NEWER, &plan, &observed), "ferrymq:2");
    assert_eq!(plan.update, None);
}

#[test]
fn an_old_copy_of_the_record_that_has_no_owner_brings_back_no_trial_that_was_given_up() {
    let mut observed = serving();
    observed.objects = just_asked_for(UNSIGNED).objects;
    disown(&mut observed);
    assert_eq!(image_written(THREE, &next_of(THREE, &observed, "ferrymq:1"), &observed), "ferrymq:1");
}

#[test]
fn a_stateful_set_is_made_anew_of_what_is_remembered_and_not_of_a_copy_that_has_no_owner() {
    let mut observed = on_the_way_to_newer(["new", "new", "new"]);
    observed.lost_recipe = Recipe::kept("orders", &observed);
    (observed.objects, observed.stateful_set) = (serving().objects, None);
    disown(&mut observed);
    assert_eq!(image_written(NEWER, &next_of(NEWER, &observed, "ferrymq:1"), &observed), "ferrymq:2");
}
