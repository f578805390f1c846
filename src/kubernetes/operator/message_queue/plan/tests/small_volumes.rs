//! Volumes that are too small for a broker to work with.

use ferrymq_admin_api::DiskUse;
use ferrymq_api::Reason;

use super::*;
use crate::message_queue::{act::Done, condition_draft};

const SMALL: &str = "{replicas: 3, storage: {size: 320Mi}}";

const TIME: &str = "2026-11-22T11:00:00Z";

/// Three brokers whose claims have 320Mi, and whose disks so many MiB.
fn on_disks(mebibytes: u64, phase: Phase, id: Option<&str>) -> Observed {
    let mut observed = Observed { view: None, ..rolling(["new", "new", "new"]) };
    let disk = Some(DiskUse { used_bytes: 128 << 20, capacity_bytes: mebibytes << 20 });
    for ordinal in 0..3 {
        let claim = json!({"metadata": {"name": format!("data-orders-{ordinal}")},
            "spec": {"resources": {"requests": {"storage": "320Mi"}}},
            "status": {"phase": "Bound", "capacity": {"storage": "320Mi"}}});
        observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
        observed.brokers.insert(ordinal, Ok(NodeStatus { disk, ..node(ordinal, phase, id) }));
    }
    observed
}

fn decided(spec: &str, formation: Value, observed: &Observed) -> Plan {
    let mut resource = resource(spec);
    resource.status.get_or_insert_default().formation = serde_json::from_value(formation).unwrap();
    next(&resource, &cluster(spec), observed, &settings(), TIME.parse().unwrap())
}

#[test]
fn no_cluster_is_formed_on_volumes_that_are_too_small_and_a_person_is_asked_unless_they_grow() {
    let observed = on_disks(290, Phase::Unformed, None);
    let grows = "{replicas: 3, storage: {size: 320Mi, autoGrow: {limit: 1Gi}}}";
    for (spec, stalls) in [(SMALL, true), (grows, false), ("{replicas: 3, storage: {size: 1Gi}}", false)] {
        let cluster = cluster(spec);
        let Plan { forming, awaits_room, .. } = decided(spec, Value::Null, &observed);
        let plan = Plan { forming, awaits_room, ..plan(&cluster) };
        assert!(matches!(&plan.forming, Forming::Wait(why) if why.ends_with("512Mi or more")), "{:?}", plan.forming);
        let verdicts = condition_draft::judge(&cluster, &observed, &plan, &Done::default(), None);
        let says = |kind: ConditionType| verdicts.iter().find(|it| it.kind == kind).unwrap();
        assert_eq!(says(ConditionType::Ready).reason, Reason::VolumeFills, "{spec}");
        assert_eq!(says(ConditionType::Stalled).status, Some(stalls), "{spec}");
    }
}

#[test]
fn a_cluster_is_formed_where_the_storage_gives_more_than_is_asked_for() {
    let shared = on_disks(100_000, Phase::Unformed, None);
    assert!(matches!(decided(SMALL, Value::Null, &shared).forming, Forming::Record(_)));
}

#[test]
fn a_cluster_that_is_there_goes_on_though_its_volumes_are_too_small() {
    let observed = on_disks(290, Phase::Serving, Some("c"));
    assert!(matches!(decided(SMALL, Value::Null, &observed).forming, Forming::Adopt(_)));
    let formed = json!({"clusterId": "c", "time": TIME, "complete": true});
    assert_eq!(decided(SMALL, formed, &observed).forming, Forming::Done);
}
