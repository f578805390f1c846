use ferrymq_admin_api::{NodeView, Phase};
use serde_json::json;

use super::*;
use crate::{
    fixture::{cluster, resource, rolling, settings, shard, view},
    message_queue::{build, certificates, dereference::Said, plan, scale::decide},
    names::{ASKED_SIZE_ANNOTATION, EMPTIED_ANNOTATION},
    objects::Kind,
};

fn smaller() -> Cluster {
    cluster("{replicas: 3, storage: {size: 1Gi}}")
}

fn claim(observed: &mut Observed, ordinal: u32, size: &str, emptied: bool) {
    let mut annotations = json!({ASKED_SIZE_ANNOTATION: size});
    if emptied {
        annotations[EMPTIED_ANNOTATION] = json!("c");
    }
    let claim = json!({"metadata": {"name": format!("data-orders-{ordinal}"), "annotations": annotations},
        "spec": {"resources": {"requests": {"storage": size}}},
        "status": {"phase": "Bound", "capacity": {"storage": size}}});
    observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
}

/// Brokers with volumes of 2Gi, of which some are members and hold so much.
fn observed(template: &str, members: &[(u32, u32, bool)]) -> Observed {
    let mut observed = rolling(["new", "new", "new"]);
    (0..3).for_each(|ordinal| claim(&mut observed, ordinal, "2Gi", false));
    if let Some(set) = &mut observed.stateful_set {
        let templates = json!([{"metadata": {"name": "data"},
            "spec": {"resources": {"requests": {"storage": template}}}}]);
        let spec = json!({"replicas": members.len(), "selector": {}, "template": {}, "serviceName": "x",
            "volumeClaimTemplates": templates});
        set.spec = serde_json::from_value(spec).ok();
    }
    let mut seen = view(vec![shard(0, &[1, 2, 3], &[1, 2, 3]), shard(1, &[1, 2, 3], &[1, 2, 3])]);
    let Some(pattern) = seen.nodes.first().cloned() else { panic!("a view has nodes") };
    seen.nodes = members
        .iter()
        .map(|(ordinal, replicas, draining)| NodeView {
            id: u64::from(*ordinal) + 1,
            ordinal: *ordinal,
            replicas: *replicas,
            draining: *draining,
            ..pattern.clone()
        })
        .collect();
    observed.view = Some(seen);
    observed
}

const THREE: [(u32, u32, bool); 3] = [(0, 9, false), (1, 9, false), (2, 9, false)];

fn decided(observed: &Observed) -> (u32, Step) {
    let scale = decide(&smaller(), observed);
    (scale.replicas, scale.step)
}

#[test]
fn one_more_broker_helps_out_while_one_after_the_other_is_emptied() {
    assert_eq!(decided(&observed("2Gi", &THREE)), (3, Step::Retemplate));
    let (brokers, step) = decided(&observed("1Gi", &THREE));
    assert!(matches!((brokers, &step), (4, Step::Await(_))), "{step:?}");
    let four = [THREE.as_slice(), &[(3, 9, false)]].concat();
    assert_eq!(decided(&observed("1Gi", &four)), (4, Step::Tell { ordinal: 2, draining: true }));
    let emptying = [(0, 9, false), (1, 9, false), (2, 4, true), (3, 9, false)];
    assert_eq!(decided(&observed("1Gi", &emptying)), (4, Step::Wait(vec![(2, 4)])));
    let emptied = [(0, 9, false), (1, 9, false), (2, 0, true), (3, 9, false)];
    assert_eq!(decided(&observed("1Gi", &emptied)), (4, Step::Remove(2)));
}

#[test]
fn a_template_with_a_fraction_of_a_byte_is_made_anew_only_for_another_size() {
    let observed = observed("1288490188800m", &THREE);
    assert_eq!(decided(&observed), (3, Step::Retemplate));
    let step = decide(&cluster("{replicas: 3, storage: {size: 1.2Gi}}"), &observed).step;
    assert!(matches!(step, Step::Await(_)), "{step:?}");
}

#[test]
fn a_template_whose_claims_are_refused_gets_the_size_that_is_asked_for_now() {
    // The third broker has left for a volume of 1Gi, which a LimitRange does not allow.
    let mut observed = observed("1Gi", &[(0, 9, false), (1, 9, false), (3, 9, false)]);
    observed.pods.remove(&2);
    observed.brokers.remove(&2);
    observed.claims.remove(&2);
    let is_made_anew = |size: &str, observed: &Observed| {
        let cluster = cluster(&format!("{{replicas: 4, storage: {{size: {size}}}}}"));
        decide(&cluster, observed).step == Step::Retemplate
    };
    assert!(!is_made_anew("2Gi", &observed), "nothing was refused");
    observed.pod_refusal = Some("pvc data-orders-2 is being deleted".to_owned());
    assert!(!is_made_anew("2Gi", &observed), "the next claim is yet to be tried");
    observed.pod_refusal = Some("minimum storage usage per PersistentVolumeClaim is 2Gi".to_owned());
    assert!(!is_made_anew("1Gi", &observed), "the next template would be the same");
    assert!(is_made_anew("2Gi", &observed), "the size is put back");
    observed.view = None;
    assert!(is_made_anew("2Gi", &observed), "no broker has to say anything for that");
    (0..4).for_each(|ordinal| claim(&mut observed, ordinal, "2Gi", false));
    assert!(!is_made_anew("2Gi", &observed), "it is the pod that is refused");
}

#[test]
fn a_template_whose_claims_are_refused_gets_no_size_that_is_too_small_for_what_there_is() {
    let mut observed = Observed { view: None, ..observed("2Gi", &THREE) };
    observed.claims.remove(&2);
    observed.pod_refusal = Some("exceeded quota".to_owned());
    assert_eq!(decided(&observed), (3, Step::Retemplate));
    let Some(Ok(node)) = observed.brokers.get_mut(&1) else { panic!("broker 1 answers") };
    node.disk = Some(DiskUse { used_bytes: 900 << 20, capacity_bytes: 2 << 30 });
    assert_eq!(decided(&observed), (3, Step::None));
}

#[test]
fn a_template_whose_claims_are_refused_gets_no_smaller_size_because_brokers_are_silent() {
    let mut observed = Observed { view: None, ..observed("2Gi", &THREE) };
    observed.claims.remove(&2);
    observed.pods.remove(&2);
    observed.brokers.retain(|ordinal, _| *ordinal == 0);
    observed.pod_refusal = Some("exceeded quota".to_owned());
    claim(&mut observed, 0, "1Gi", false);
    for (mebibytes, step) in [(600_u64, Step::Retemplate), (900, Step::None)] {
        let Some(Ok(node)) = observed.brokers.get_mut(&0) else { panic!("broker 0 answers") };
        node.disk = Some(DiskUse { used_bytes: mebibytes << 20, capacity_bytes: 1 << 30 });
        assert_eq!(decided(&observed).1, step, "the one that is silent counts as having {mebibytes} MiB");
    }
    observed.brokers.clear();
    assert_eq!(decided(&observed).1, Step::None, "none says what it has");
    observed.pods.clear();
    assert_eq!(decided(&observed).1, Step::Retemplate, "none ever may under this StatefulSet");
}

#[test]
fn who_has_left_gets_another_volume_and_the_helper_goes_when_all_are_small() {
    let mut left = observed("1Gi", &[(0, 9, false), (1, 9, false), (3, 9, false)]);
    claim(&mut left, 2, "2Gi", true);
    assert_eq!(decided(&left), (4, Step::Renew(2)));
    let four = [THREE.as_slice(), &[(3, 9, false)]].concat();
    let mut done = observed("1Gi", &four);
    (0..4).for_each(|ordinal| claim(&mut done, ordinal, "1Gi", false));
    assert_eq!(decided(&done), (4, Step::Tell { ordinal: 3, draining: true }));
}

#[test]
fn a_marked_volume_is_neither_unmarked_nor_deleted_by_the_view_of_a_broker_that_starts() {
    let with_first = observed("1Gi", &THREE);
    let without_first = observed("1Gi", &[(1, 9, false), (2, 9, false), (3, 9, false)]);
    let mut stopped = without_first.clone();
    stopped.pods.remove(&0);
    for (mut seen, step) in [(with_first, Step::Unmark(0)), (without_first, Step::Renew(0)), (stopped, Step::Clear(0))]
    {
        claim(&mut seen, 0, "2Gi", true);
        seen.teller = Some(1);
        assert_eq!(decided(&seen).1, step);
        let Some(Ok(node)) = seen.brokers.get_mut(&1) else { panic!("broker 1 answers") };
        node.phase = Phase::Starting;
        assert!(matches!(decided(&seen).1, Step::Await(_)), "{step:?}");
    }
}

#[test]
fn no_pod_is_taken_away_by_the_view_of_a_broker_that_starts() {
    // The fourth came in to help out, which the catalogue of the one that tells does not have yet.
    let mut seen = Observed { teller: Some(1), ..observed("1Gi", &[THREE.as_slice(), &[(3, 9, false)]].concat()) };
    seen.view.as_mut().unwrap().nodes.truncate(3);
    seen.pods.insert(3, serde_json::from_value(json!({"metadata": {"name": "orders-3"}})).unwrap());
    let pods = |replicas: u32, seen: &Observed| {
        decide(&cluster(&format!("{{replicas: {replicas}, storage: {{size: 2Gi}}}}")), seen).replicas
    };
    let mut deleted = seen.clone();
    deleted.claims.get_mut(&0).unwrap().metadata.deletion_timestamp =
        serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    assert_eq!((pods(3, &seen), pods(0, &deleted)), (3, 0), "one that serves is believed");
    for seen in [&mut seen, &mut deleted] {
        let Some(Ok(node)) = seen.brokers.get_mut(&1) else { panic!("broker 1 answers") };
        node.phase = Phase::Starting;
    }
    assert_eq!(pods(3, &seen), 4);
    assert_eq!(pods(3, &Observed { stateful_set: None, ..seen.clone() }), 4, "between two StatefulSets");
    assert_eq!(pods(0, &seen), 0, "to stop all takes nobody's word");
    assert_eq!(pods(0, &deleted), 4, "unless a volume would go");
}

#[test]
fn who_has_left_gets_another_volume_where_it_is_to_help_out_by_now() {
    // Of five brokers the fourth had just left for a smaller volume when three were asked for. The fifth keeps its pod running.
    let mut left = observed("1Gi", &[THREE.as_slice(), &[(4, 9, false)]].concat());
    claim(&mut left, 3, "2Gi", true);
    claim(&mut left, 4, "1Gi", false);
    left.pods.insert(3, serde_json::from_value(json!({"metadata": {"name": "orders-3"}})).unwrap());
    assert_eq!(decided(&left), (5, Step::Renew(3)));
}

#[test]
fn what_would_not_fit_is_refused_and_who_was_being_emptied_is_kept() {
    let mut observed = observed("1Gi", &[(0, 9, false), (1, 9, false), (2, 4, true), (3, 9, false)]);
    let Some(Ok(node)) = observed.brokers.get_mut(&1) else { panic!("broker 1 answers") };
    node.disk = Some(DiskUse { used_bytes: 900 << 20, capacity_bytes: 2 << 30 });
    let (_, step) = decided(&observed);
    let Step::TooFull { why, undo } = step else { panic!("{step:?}") };
    assert_eq!(undo, Some(2));
    assert!(why.contains("volumes of 1Gi") && why.contains("orders-1 has 900 MiB"), "{why}");
}

#[test]
fn nothing_is_begun_while_mirrors_are_missing() {
    let four = [THREE.as_slice(), &[(3, 9, false)]].concat();
    let mut behind = observed("1Gi", &four);
    if let Some(view) = &mut behind.view {
        view.shards.push(shard(2, &[1, 2, 3], &[1, 2]));
    }
    assert!(matches!(decided(&behind), (4, Step::Await(_))));
}

#[test]
fn who_is_being_emptied_for_fewer_brokers_helps_out_before_it_goes() {
    // From four brokers to three a moment ago; now volumes are to be smaller, too.
    let four = [THREE.as_slice(), &[(3, 0, true)]].concat();
    assert_eq!(decided(&observed("1Gi", &four)), (4, Step::Tell { ordinal: 3, draining: false }));
}

#[test]
fn who_is_being_emptied_on_a_deleted_volume_is_not_kept_to_help_out() {
    let step = |held: u32, is_marked: bool| {
        let mut seen = observed("1Gi", &[THREE.as_slice(), &[(3, held, true)]].concat());
        claim(&mut seen, 3, "2Gi", is_marked);
        seen.claims.get_mut(&3).unwrap().metadata.deletion_timestamp =
            serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
        seen.pods.insert(3, serde_json::from_value(json!({"metadata": {"name": "orders-3"}})).unwrap());
        decided(&seen)
    };
    assert_eq!(step(5, false), (4, Step::Wait(vec![(3, 5)])));
    assert_eq!(step(0, false), (4, Step::Remove(3)));
    assert_eq!(step(0, true), (4, Step::Remove(3)), "it was marked, and has not left yet");
}

/// These of the members do not answer, and a shard lacks a mirror.
fn without(away: &[u32], mut observed: Observed) -> Observed {
    let seen = observed.view.as_mut().unwrap();
    seen.shards.push(shard(2, &[1, 2, 3], &[1, 2]));
    for node in &mut seen.nodes {
        node.reachable = !away.contains(&node.ordinal);
    }
    observed
}

#[test]
fn who_is_to_go_and_does_not_answer_goes_before_volumes_are_replaced() {
    let begins = Step::Tell { ordinal: 4, draining: true };
    for replicas in [3, 4] {
        let cluster = cluster(&format!("{{replicas: {replicas}, storage: {{size: 1Gi}}}}"));
        let step = |away: &[u32], third: (u32, u32, bool), fifth: (u32, u32, bool)| {
            let members = [(0, 9, false), (1, 9, false), third, (3, 9, false), fifth];
            decide(&cluster, &without(away, observed("1Gi", &members))).step
        };
        assert_eq!(step(&[4], (2, 9, false), (4, 9, false)), begins);
        assert_eq!(step(&[4], (2, 4, true), (4, 9, false)), begins);
        assert_eq!(step(&[4], (2, 9, false), (4, 5, true)), Step::Wait(vec![(4, 5)]));
        assert_eq!(step(&[4], (2, 9, false), (4, 0, true)), Step::Remove(4));
        assert!(matches!(step(&[], (2, 9, false), (4, 5, true)), Step::Await(_)), "it is not filled again");
        assert!(matches!(step(&[3, 4], (2, 9, false), (4, 9, false)), Step::Await(_)), "its share has no place");
    }
    let mut full = without(&[4], filled(5, 600));
    full.view.as_mut().unwrap().nodes.get_mut(2).unwrap().draining = true;
    assert_eq!(decided(&full), (5, Step::Wait(vec![(2, 9)])), "three would have 1000 MiB each");
}

#[test]
fn who_does_not_answer_is_not_kept_to_help_out_and_a_helper_that_restarts_is_not_emptied() {
    let step =
        |fourth: (u32, u32, bool)| decided(&without(&[3], observed("1Gi", &[THREE.as_slice(), &[fourth]].concat())));
    assert_eq!(step((3, 5, true)), (4, Step::Wait(vec![(3, 5)])));
    assert_eq!(step((3, 0, true)), (4, Step::Remove(3)));
    assert!(matches!(step((3, 9, false)), (4, Step::Await(_))));
}

#[test]
fn a_helper_is_not_started_on_the_volume_of_a_broker_that_was_taken_out() {
    let mut left = observed("1Gi", &THREE);
    // It is none of the cluster any more, and its volume is still to go.
    claim(&mut left, 3, "2Gi", true);
    assert_eq!(decided(&left), (3, Step::Clear(3)));
    let pod = json!({"metadata": {"name": "orders-3"}});
    left.pods.insert(3, serde_json::from_value(pod).unwrap());
    let (brokers, step) = decided(&left);
    assert!(matches!((brokers, &step), (3, Step::Await(_))), "its pod stops first: {brokers} {step:?}");
}

/// The StatefulSet is made anew for this spec.
fn make_anew(spec: &str, observed: &mut Observed) {
    let cluster = cluster(spec);
    observed.stateful_set = None;
    let now = "2026-11-22T12:00:00Z".parse().unwrap();
    let plan = plan::next(&resource(spec), &cluster, observed, &settings(), now);
    let made = certificates::make(&cluster, observed, &plan.certificates, std::time::SystemTime::now()).unwrap();
    let objects = build::objects(&cluster, &plan, observed, &made).unwrap();
    let set = objects.into_iter().find(|object| object.kind == Kind::StatefulSet).unwrap().value;
    observed.stateful_set = Some(serde_json::from_value(set).unwrap());
}

#[test]
fn claims_get_the_size_that_is_put_back() {
    let spec = |size: &str| format!("{{replicas: 3, storage: {{size: {size}}}}}");
    let step = |size: &str, observed: &Observed| decide(&cluster(&spec(size)), observed).step;
    let mut observed = observed("2Gi", &THREE);
    make_anew(&spec("1Gi"), &mut observed);
    assert!(matches!(step("1Gi", &observed), Step::Await(_)));
    assert_eq!(step("2Gi", &observed), Step::Retemplate);
    make_anew(&spec("2Gi"), &mut observed);
    assert_eq!(step("2Gi", &observed), Step::None);
    assert_eq!(step("3Gi", &observed), Step::None, "volumes grow under the StatefulSet that they have");
}

#[test]
fn a_template_for_whose_claims_there_is_no_volume_gets_the_size_that_is_asked_for_now() {
    let mut observed = observed("1Gi", &THREE);
    observed.view = None;
    claim(&mut observed, 2, "1Gi", false);
    observed.claims.get_mut(&2).unwrap().status = None;
    for (size, complaint, step) in
        [("2Gi", false, Step::None), ("1Gi", true, Step::None), ("2Gi", true, Step::Retemplate)]
    {
        observed.claim_events.insert(2, Said { message: String::new(), complaint });
        let cluster = cluster(&format!("{{replicas: 3, storage: {{size: {size}}}}}"));
        assert_eq!(decide(&cluster, &observed).step, step, "{size} {complaint}");
    }
}

#[test]
fn the_stateful_set_is_made_anew_once_where_volumes_outgrew_a_limit_that_was_lowered() {
    let spec = "{replicas: 3, storage: {size: 1Gi, autoGrow: {limit: 2Gi}}}";
    let cluster = cluster(spec);
    let mut observed = observed("1Gi", &THREE);
    (0..3).for_each(|ordinal| claim(&mut observed, ordinal, "4Gi", false));
    assert_eq!(decide(&cluster, &observed).step, Step::Retemplate);
    make_anew(spec, &mut observed);
    assert!(matches!(decide(&cluster, &observed).step, Step::Await(_)), "it has volumes of the right size now");
}

#[test]
fn volumes_that_were_made_larger_than_was_asked_for_are_kept() {
    // Clouds make whole GiB, and a disk of one's own is as large as it is: the next volume would be no smaller.
    for (asked, made) in [("1500M", "2Gi"), ("1536Mi", "2Gi"), ("1Gi", "1788Gi")] {
        let mut observed = observed(asked, &THREE);
        for ordinal in 0..3 {
            let claim = json!({"metadata": {"name": format!("data-orders-{ordinal}")},
                "spec": {"resources": {"requests": {"storage": asked}}},
                "status": {"phase": "Bound", "capacity": {"storage": made}}});
            observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
        }
        let cluster = cluster(&format!("{{replicas: 3, storage: {{size: {asked}}}}}"));
        let scale = decide(&cluster, &observed);
        assert_eq!((scale.replicas, scale.step), (3, Step::None), "{asked}, of which {made} were made");
    }
}

#[test]
fn volumes_that_never_grew_are_not_replaced_when_the_size_is_set_back() {
    let mut observed = observed("1Gi", &THREE);
    // The storage did not have as much: the claims still ask for it, and the volumes are what they were.
    for ordinal in 0..3 {
        let claim = json!({"metadata": {"annotations": {ASKED_SIZE_ANNOTATION: "4Ti"}},
            "spec": {"resources": {"requests": {"storage": "4Ti"}}},
            "status": {"phase": "Bound", "capacity": {"storage": "1Gi"}}});
        observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
    }
    assert_eq!(decided(&observed), (3, Step::None));
}

#[test]
fn nobody_is_emptied_whose_share_the_others_have_no_room_for() {
    let step = |mebibytes: u64| {
        let mut observed = observed("1Gi", &[THREE.as_slice(), &[(3, 9, false)]].concat());
        claim(&mut observed, 3, "2Gi", false);
        let mut node = observed.node(0).unwrap().clone();
        node.disk = Some(DiskUse { used_bytes: mebibytes << 20, capacity_bytes: 2 << 30 });
        observed.brokers = (0..4).map(|ordinal| (ordinal, Ok(node.clone()))).collect();
        decide(&cluster("{replicas: 4, storage: {size: 1Gi}}"), &observed).step
    };
    assert_eq!(step(600), Step::Tell { ordinal: 3, draining: true });
    assert!(matches!(step(750), Step::TooFull { why, undo: None } if why.contains("1000 MiB")));
}

/// So many members with volumes of 2Gi, each of which has so much on its disk.
fn filled(brokers: u32, mebibytes: u64) -> Observed {
    let members: Vec<(u32, u32, bool)> = (0..brokers).map(|ordinal| (ordinal, 9, false)).collect();
    let mut observed = observed("1Gi", &members);
    let mut node = observed.node(0).unwrap().clone();
    node.disk = Some(DiskUse { used_bytes: mebibytes << 20, capacity_bytes: 2 << 30 });
    for ordinal in 0..brokers {
        claim(&mut observed, ordinal, "2Gi", false);
        observed.brokers.insert(ordinal, Ok(node.clone()));
    }
    observed
}

#[test]
fn nobody_is_emptied_whose_share_the_others_have_no_room_for_though_one_helps_out() {
    let is_refused = |observed: &Observed| matches!(decided(observed).1, Step::TooFull { undo: None, .. });
    let begins = Step::Tell { ordinal: 2, draining: true };
    assert!(is_refused(&filled(5, 750)), "the other four would have 937 MiB, and it would be filled again");
    assert!(is_refused(&filled(5, 600)), "the three that stay would have 1000 MiB");
    assert!(is_refused(&filled(4, 750)), "disks have filled since the fourth came to help");
    assert_eq!(decided(&filled(5, 480)), (5, begins.clone()));
    assert_eq!(decided(&filled(4, 600)), (4, begins));
}

#[test]
fn no_volume_is_replaced_by_one_on_which_publishers_would_be_held_back() {
    let step =
        |size: &str| decide(&cluster(&format!("{{replicas: 3, storage: {{size: {size}}}}}")), &filled(3, 130)).step;
    for size in ["256Mi", "320Mi", "384Mi"] {
        assert!(matches!(step(size), Step::TooFull { why, .. } if why.ends_with("512Mi or more")), "{size}");
    }
    assert_eq!(step("512Mi"), Step::Retemplate);
}

#[test]
fn what_the_file_system_takes_of_a_volume_is_no_room() {
    let step = |mebibytes: u64| {
        let mut observed = observed("2Gi", &THREE);
        for node in observed.brokers.values_mut().flatten() {
            node.disk = Some(DiskUse { used_bytes: mebibytes << 20, capacity_bytes: 1900 << 20 });
        }
        decided(&observed).1
    };
    assert_eq!(step(750), Step::Retemplate);
    assert!(matches!(step(800), Step::TooFull { .. }), "with 800 MiB of 950 the helper could not go again");
}
