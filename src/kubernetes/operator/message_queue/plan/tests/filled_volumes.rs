//! A namespace is put back, and its pods wait in an init container while their volumes are filled.

use super::*;

const MADE: &str = "2026-11-22T11:59:00Z";

const EARLIER: &str = "2026-11-22T11:58:00Z";

/// A resource without a status, whose outdated pods have this init container in this state, on claims that were made then.
fn put_back(container: &Value, state: &Value, claims_made: &str) -> Observed {
    let mut observed = written_by(THREE, "ferrymq:1");
    with_pods(&mut observed, ["old", "old", "old"], None);
    (observed.brokers, observed.view) = (BTreeMap::new(), None);
    let status = json!({"name": container["name"], "state": state, "image": "", "imageID": "", "ready": false, "restartCount": 0});
    for pod in observed.pods.values_mut() {
        pod.spec = serde_json::from_value(json!({"containers": [], "initContainers": [container]})).unwrap();
        pod.status = serde_json::from_value(json!({"initContainerStatuses": [status]})).unwrap();
    }
    for claim in observed.claims.values_mut() {
        claim.metadata.creation_timestamp = serde_json::from_value(json!(claims_made)).unwrap();
    }
    let mut resource = resource(THREE);
    resource.metadata.creation_timestamp = serde_json::from_value(json!(MADE)).unwrap();
    observed.resource = Some(resource);
    observed
}

fn planned(observed: &Observed) -> Plan {
    let now = "2026-11-22T12:00:00Z".parse().unwrap();
    next(observed.resource.as_ref().unwrap(), &cluster(THREE), observed, &settings(), now)
}

#[test]
fn a_pod_whose_volume_may_be_being_filled_is_not_replaced() {
    for (name, state, claims_made) in [
        ("restore-wait", json!({"running": {}}), EARLIER),
        ("restore-wait", json!({"waiting": {}}), MADE),
        ("restore-wait", json!({"terminated": {"exitCode": 1}}), EARLIER),
        ("other", json!({"running": {}}), EARLIER),
    ] {
        let plan = planned(&put_back(&json!({"name": name}), &state, claims_made));
        assert!(matches!(plan.restart, Restart::Wait(_)), "{name} {state}: {:?}", plan.restart);
        let Forming::Wait(why) = plan.forming else { panic!("forming does not wait") };
        assert!(why.contains(&format!("orders-0 is not replaced before its init container {name} has ended")), "{why}");
    }
}

#[test]
fn an_init_container_that_fills_nothing_keeps_no_pod() {
    let (other, runs) = (json!({"name": "other"}), json!({"running": {}}));
    let mut in_template = put_back(&other, &runs, EARLIER);
    template(&mut in_template).spec.as_mut().unwrap().init_containers = serde_json::from_value(json!([other])).unwrap();
    for (case, observed) in [
        ("done", put_back(&json!({"name": "restore-wait"}), &json!({"terminated": {"exitCode": 0}}), EARLIER)),
        ("a sidecar", put_back(&json!({"name": "other", "restartPolicy": "Always"}), &runs, EARLIER)),
        ("it cannot start", put_back(&other, &json!({"waiting": {}}), EARLIER)),
        ("a new claim", put_back(&other, &runs, MADE)),
        ("the next pod has it too", in_template),
    ] {
        assert_eq!(planned(&observed).restart, Restart::Replace(0), "{case}");
    }
}

#[test]
fn a_pod_whose_broker_has_run_is_replaced_though_its_init_container_waits_again() {
    let restart = |field: &str, state: Value| {
        let mut observed = put_back(&json!({"name": "restore-wait"}), &json!({"running": {}}), EARLIER);
        let mut broker = json!({"name": "broker", "image": "", "imageID": "", "ready": false, "restartCount": 0});
        broker[field] = state;
        let pod = observed.pods.get_mut(&0).unwrap();
        pod.metadata.creation_timestamp = serde_json::from_value(json!(MADE)).unwrap();
        pod.status.as_mut().unwrap().container_statuses = serde_json::from_value(json!([broker])).unwrap();
        planned(&observed).restart
    };
    let ended = |started: &str| json!({"terminated": {"exitCode": 255, "startedAt": started}});
    for field in ["state", "lastState"] {
        assert_eq!(restart(field, ended("2026-11-22T11:59:30Z")), Restart::Replace(0), "{field}");
        assert!(matches!(restart(field, ended(EARLIER)), Restart::Wait(_)), "{field} was put back with the pod");
    }
    assert!(matches!(restart("state", json!({"waiting": {"reason": "PodInitializing"}})), Restart::Wait(_)));
}
