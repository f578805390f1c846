//! `restoreFrom` is taken out while no broker serves.

use super::*;
use crate::message_queue::{act::Done, status_of};

const FROM: &str = "restoreFrom: {destination: {volumeClaim: {name: a}}, cluster: shop/old}";

/// What is decided for a spec when no broker answers and the cluster has not been ready for an hour. Earlier, a broker
/// said that so many shards are left, or nothing of that.
fn decided(spec: &str, left: Option<u32>) -> Plan {
    let mut observed = written_by(&format!("{{storage: {{size: 1Gi}}, {FROM}}}"), "ferrymq:1");
    with_pods(&mut observed, ["new", "new", "new"], Some(&json!({})));
    observed.view = None;
    let (cluster, mut resource) = (cluster(spec), resource(spec));
    let formation = json!({"clusterId": "c", "time": "2026-11-22T11:00:00Z", "complete": true});
    let unready = json!({"type": "Ready", "status": "False", "reason": "Restoring", "message": "",
        "lastTransitionTime": "2026-11-22T11:00:00Z"});
    resource.status = serde_json::from_value(json!({"formation": formation, "conditions": [unready]})).unwrap();

    let restoration = left.map(|left| {
        let (folder, what) = ("shop/old/uid".to_owned(), "the latest".to_owned());
        RestorationView { folder, what, shards: 13, left, problems: Vec::new(), missing: Vec::new() }
    });
    let mut heard = observed.clone();
    heard.brokers.insert(0, Ok(NodeStatus { restoration, ..node(0, Phase::Starting, Some("c")) }));
    for look in [&heard, &observed] {
        let restored = status_of(&resource, &cluster, look, &plan(&cluster), &Done::default()).restored;
        resource.status.as_mut().unwrap().restored = restored;
    }
    next(&resource, &cluster, &observed, &settings(), "2026-11-22T12:00:00Z".parse().unwrap())
}

#[test]
fn brokers_that_fall_silent_in_a_long_restore_keep_their_source() {
    let plan = decided(THREE, Some(4));
    assert!(plan.kept.is_some());
    assert_eq!(plan.update.map(|update| update.gate), Some(Gate::Restore));
}

#[test]
fn pods_that_do_not_run_are_replaced_where_no_restore_loses_its_source_by_that() {
    assert!(decided(THREE, Some(0)).kept.is_none(), "all is restored");
    assert!(decided(THREE, None).kept.is_none(), "no restore is known of, and restoreFrom could not be put back");
    let put_back = format!("{{storage: {{size: 1Gi}}, image: 'ferrymq:2', {FROM}}}");
    assert!(decided(&put_back, Some(4)).kept.is_none(), "the new pods have it too");
}
