//! Bad weather, in simulated time: an API server that is slow, fails, refuses or is gone, under the operator as it runs.
//! Each call is counted: an hour of any of it costs little more than one attempt a minute.

mod admitted;
mod api_server;
mod late_watches;
mod neighbours;
mod partings;
mod replaced;
mod retained;
mod secrets;
mod stops;
mod told;
mod unreadable;
mod verifications;
mod virtual_hosts;
mod widening;

use std::{sync::Arc, time::Duration};

use ferrymq_api::{ConditionType, Reason};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    controllers::controllers, fixture::settings, lease::Election, metrics::Metrics, names::ASKED_SIZE_ANNOTATION,
    run::Clients, settings::LeaseSettings,
};
use api_server::{ApiServer, Weather};

const HOUR: Duration = Duration::from_secs(3_600);
const MINUTE: Duration = Duration::from_secs(60);

/// Sixty attempts of thirteen reads and a write, those of the first minute, and watches that begin anew every five minutes.
const CALLS_AN_HOUR: usize = 1_550;

/// How many watches there are.
const WATCHES: usize = 16;

/// The operator at work on a cluster that was just made, with this API server.
async fn under<T>(server: &Arc<ApiServer>, story: impl Future<Output = T>) -> T {
    let clients = Clients { calls: server.client(), watches: server.client() };
    tokio::select! {
        () = controllers(clients, settings(), Metrics::default()) => panic!("the operator ended"),
        outcome = story => outcome,
    }
}

/// Reason, status and message of a condition of the cluster.
fn says(server: &ApiServer, kind: ConditionType) -> (String, String, String) {
    condition(&server.cluster(), kind)
}

fn condition(resource: &Value, kind: ConditionType) -> (String, String, String) {
    let conditions = resource["status"]["conditions"].as_array().cloned().unwrap_or_default();
    let condition = conditions.into_iter().find(|condition| condition["type"] == kind.as_str()).unwrap_or_default();
    let text = |key: &str| condition[key].as_str().unwrap_or_default().to_owned();
    (text("reason"), text("status"), text("message"))
}

fn refusal(code: u16, message: &str) -> Value {
    json!({"kind": "Status", "status": "Failure", "code": code, "message": message})
}

/// The first broker has a bound claim of this size, without a note of it.
fn keep_claim(server: &ApiServer, size: &str) {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data-orders-0", "namespace": "shop", "uid": "c"},
        "spec": {"resources": {"requests": {"storage": size}}},
        "status": {"phase": "Bound", "capacity": {"storage": size}},
    });
    server.keep("/api/v1/namespaces/shop/persistentvolumeclaims/data-orders-0", claim);
}

#[tokio::test(start_paused = true)]
async fn what_is_refused_is_said_and_tried_again_seldom_until_it_is_taken() {
    let quota = "services \"orders-nodes\" is forbidden: exceeded quota: small, requested: count/services=1";
    let rights = "secrets is forbidden: User \"system:serviceaccount:a:b\" cannot create resource \"secrets\"";
    let denied = "admission webhook \"no.example\" denied the request: not on a Sunday";
    let (stalled, reconciling) = (ConditionType::Stalled, ConditionType::Reconciling);
    for (code, message, kind, reason) in [
        (403, quota, stalled, Reason::QuotaExceeded),
        (403, rights, stalled, Reason::RightsMissing),
        (400, denied, stalled, Reason::AdmissionDenied),
        (422, "spec.ports: Invalid value", stalled, Reason::Refused),
        (409, "the object has been modified", reconciling, Reason::WriteConflicts),
        (429, "Too many requests, please try again later", reconciling, Reason::ApiServerTroubled),
        (503, "apiserver is shutting down", reconciling, Reason::ApiServerTroubled),
    ] {
        let server = ApiServer::new(Weather::Refuses(refusal(code, message)));
        under(&server, async {
            sleep(HOUR).await;
            let (why, held, sentence) = says(&server, kind);
            assert_eq!((why.as_str(), held.as_str()), (reason.as_str(), "True"), "{sentence}");
            assert!(sentence.contains("ServiceAccount orders") && sentence.contains(message), "{sentence}");
            // The budget is tried beside it, and as seldom.
            let of_budget = server.writes_of("poddisruptionbudgets");
            assert!(of_budget < 100, "{code}: {of_budget} writes of the budget in an hour");
            let calls = server.calls() - of_budget;
            assert!(calls < CALLS_AN_HOUR, "{code}: {calls} calls in an hour");
            assert!(server.events() <= 2, "{code}: {} events", server.events());

            server.set(Weather::Fine);
            sleep(Duration::from_secs(90)).await;
            assert!(server.has("statefulsets/orders"), "it goes on by itself");
            assert_eq!(says(&server, stalled).1, "False");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_api_server_that_asks_for_time_is_given_it() {
    let mut answer = refusal(429, "the server is overloaded");
    answer["details"] = json!({"retryAfterSeconds": 120});
    let server = ApiServer::new(Weather::Refuses(answer));
    under(&server, async {
        sleep(HOUR).await;
        let writes = server.writes_of("serviceaccounts");
        assert!(writes <= 31, "{writes} writes in an hour, though two minutes were asked for after each");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_api_server_that_is_in_trouble_with_everything_is_not_stormed() {
    for weather in [Weather::Fails, Weather::Gone, Weather::Slow(Duration::from_secs(20)), Weather::Conflicts] {
        let server = ApiServer::new(Weather::Fine);
        under(&server, async {
            sleep(Duration::from_secs(30)).await;
            assert!(server.has("statefulsets/orders"));
            let before = server.calls();
            server.set(weather.clone());
            server.touch();
            sleep(HOUR).await;
            let calls = server.calls() - before;
            // The watches begin anew twice a minute each, and find nobody.
            assert!(calls < CALLS_AN_HOUR + WATCHES * 130, "{weather:?}: {calls} calls in an hour");
            server.set(Weather::Fine);
            server.remove("statefulsets/orders");
            sleep(Duration::from_secs(120)).await;
            assert!(server.has("statefulsets/orders"), "{weather:?}: it goes on by itself");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn who_changes_an_object_back_each_time_is_named_and_not_answered_for_ever() {
    let server = ApiServer::new(Weather::Reverts("statefulsets", "/spec/updateStrategy/type", json!("RollingUpdate")));
    under(&server, async {
        sleep(HOUR).await;
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!((why.as_str(), held.as_str()), (Reason::Overwritten.as_str(), "True"), "{sentence}");
        assert!(sentence.contains("StatefulSet orders") && sentence.contains("spec.updateStrategy.type"), "{sentence}");
        let writes = server.writes_of("statefulsets");
        assert!(writes < 80, "{writes} writes in an hour");
        assert!(server.calls() < CALLS_AN_HOUR, "{} calls in an hour", server.calls());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_quantity_that_the_api_server_writes_in_its_own_way_is_no_difference() {
    // It gives `cpu: "0.5"` back as 500m.
    let cpu = "/spec/template/spec/containers/0/resources/requests/cpu";
    let server = ApiServer::new(Weather::Reverts("statefulsets", cpu, json!("500m")));
    server.ask_for("resources", json!({"requests": {"cpu": "0.5"}}));
    under(&server, async {
        sleep(10 * MINUTE).await;
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!(held, "False", "nothing is ever done for this cluster, not even formed: {why}: {sentence}");
        let writes = server.writes_of("statefulsets");
        assert!(writes < 3, "{writes} writes of what is as it should be");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_operator_that_cannot_renew_its_lease_ends_before_another_may_begin() {
    let lease = LeaseSettings {
        namespace: "ferrymq-system".to_owned(),
        name: "ferrymq-operator".to_owned(),
        holder: "one".to_owned(),
    };
    for weather in [Weather::Gone, Weather::Fails, Weather::Conflicts, Weather::Slow(Duration::from_secs(20))] {
        let server = ApiServer::new(Weather::Fine);
        let mut election = Election::new(server.client(), lease.clone());
        election.win().await;
        server.set(weather);
        let since = tokio::time::Instant::now();
        election.keep().await;
        assert!(since.elapsed() < Duration::from_secs(30), "{:?}", since.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_resource_that_cannot_be_read_keeps_no_other_from_being_looked_after() {
    let server = ApiServer::new(Weather::Fine);
    // Of a later version, which knew that protocol; then somebody went back by `helm rollback`.
    let mut later = server.cluster();
    later["metadata"]["name"] = json!("later");
    later["metadata"]["namespace"] = json!("elsewhere");
    later["metadata"]["uid"] = json!("uid-of-later");
    later["spec"]["listeners"] = json!([{"name": "mqtt", "protocol": "mqtt", "port": 1883}]);
    let path = "/apis/ferrymq.io/v1alpha1/namespaces/elsewhere/messagequeues/later";
    server.keep(path, later);
    under(&server, async {
        sleep(Duration::from_secs(120)).await;
        assert!(server.has("statefulsets/orders"), "the operator does nothing for anybody");
        let (why, held, sentence) = condition(&server.object(path).unwrap(), ConditionType::Stalled);
        assert_eq!((why.as_str(), held.as_str()), (Reason::Unreadable.as_str(), "True"));
        assert!(sentence.contains("spec.listeners[0].protocol") && sentence.contains("mqtt"), "{sentence}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_way_in_from_outside_that_is_refused_keeps_no_broker_from_being_made() {
    let taken = "spec.ports[0].nodePort: Invalid value: 30672: provided port is already allocated";
    let server = ApiServer::new(Weather::Fine);
    let expose = json!({"type": "NodePort", "nodePort": 30672});
    server.ask_for("listeners", json!([{"name": "amqp", "protocol": "amqp", "port": 5672, "expose": expose}]));
    server.set(Weather::RefusesOne("services/orders-ext-amqp", refusal(422, taken)));
    under(&server, async {
        sleep(10 * MINUTE).await;
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!((why.as_str(), held.as_str()), (Reason::Refused.as_str(), "True"), "{sentence}");
        assert!(server.has("statefulsets/orders"), "nothing else is made either");
        let writes = server.writes_of("services/orders-ext-amqp");
        assert!((5..25).contains(&writes), "{writes} writes in ten minutes");
        server.set(Weather::Fine);
        sleep(Duration::from_secs(90)).await;
        assert!(server.has("services/orders-ext-amqp"), "it goes on by itself");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn no_listener_is_exposed_while_the_policy_that_says_who_may_come_is_refused() {
    let server = ApiServer::new(Weather::Fine);
    let ask_for = |kind: &str, cidr: &str| {
        let listener = json!({"name": "amqp", "protocol": "amqp", "port": 5672, "expose": {"type": kind},
            "from": [{"ipBlock": {"cidr": cidr}}]});
        server.ask_for("listeners", json!([listener]));
    };
    let exposed = || server.object("services/orders-ext-amqp").map(|service| service["spec"]["type"].clone());
    let refuses = Weather::RefusesOne("networkpolicies/orders", refusal(422, "spec.ingress: Invalid value"));
    ask_for("ClusterIP", "10.20.0.0/16");
    server.set(refuses.clone());
    under(&server, async {
        sleep(5 * MINUTE).await;
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!((why.as_str(), held.as_str()), (Reason::Refused.as_str(), "True"), "{sentence}");
        assert_eq!(exposed(), None, "everybody comes in");
        assert!(server.has("statefulsets/orders") && server.has("services/orders"), "nothing else is made either");
        server.set(Weather::Fine);
        sleep(2 * MINUTE).await;
        assert_eq!(exposed(), Some(json!("ClusterIP")), "it goes on by itself");

        server.set(refuses);
        ask_for("NodePort", "10.30.0.0/16");
        sleep(2 * MINUTE).await;
        assert_eq!(exposed(), Some(json!("ClusterIP")), "it is opened under the policy of before");
        server.set(Weather::Fine);
        sleep(2 * MINUTE).await;
        assert_eq!(exposed(), Some(json!("NodePort")));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_disruption_budget_is_kept_up_to_date_while_what_pods_need_is_refused() {
    for refused in ["serviceaccounts/orders", "/secrets", "configmaps/orders-config"] {
        let server = ApiServer::new(Weather::RefusesOne(refused, refusal(422, "it cannot be")));
        under(&server, async {
            let path = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/orders";
            sleep(MINUTE).await;
            let mut budget = server.object(path).expect("any number of brokers is evicted at once");
            budget["spec"]["maxUnavailable"] = json!(2);
            server.keep(path, budget);
            sleep(2 * MINUTE).await;
            assert_eq!(server.object(path).unwrap()["spec"]["maxUnavailable"], 1, "{refused}");
            assert_eq!(says(&server, ConditionType::Stalled).0, Reason::Refused.as_str(), "{refused}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stateful_set_that_is_refused_keeps_no_listener_exposed() {
    let denied = "admission webhook \"images.example\" denied the request: not from there";
    let server = ApiServer::new(Weather::Fine);
    let exposed = json!({"name": "amqp", "protocol": "amqp", "port": 5672, "expose": {"type": "LoadBalancer"},
        "from": [{"ipBlock": {"cidr": "10.20.0.0/16"}}]});
    server.ask_for("listeners", json!([exposed]));
    under(&server, async {
        sleep(MINUTE).await;
        assert!(server.has("services/orders-ext-amqp"));
        server.set(Weather::RefusesOne("statefulsets/orders", refusal(400, denied)));
        server.ask_for("image", json!("elsewhere.example/ferrymq:2"));
        server.ask_for("listeners", json!([{"name": "amqp", "protocol": "amqp", "port": 5672}]));
        sleep(2 * MINUTE).await;
        assert_eq!(says(&server, ConditionType::Stalled).0, Reason::AdmissionDenied.as_str());
        assert!(!server.has("services/orders-ext-amqp"), "everybody comes in from outside");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn what_kubernetes_says_of_pods_and_volumes_keeps_nobody_waiting_where_it_cannot_be_read() {
    let server = ApiServer::new(Weather::FailsWith("events"));
    under(&server, async {
        sleep(MINUTE).await;
        assert!(server.has("statefulsets/orders"));
        server.remove("services/orders-nodes");
        sleep(2 * MINUTE).await;
        assert!(
            server.has("services/orders-nodes"),
            "while a pod is missing, the operator does nothing for the cluster"
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_may_not_grow_keeps_nothing_else_from_being_done() {
    let denied = "admission webhook \"sizes.example\" denied the request: no volume is larger than 512Mi";
    let server = ApiServer::new(Weather::RefusesOne("persistentvolumeclaims/data-orders-0", refusal(400, denied)));
    keep_claim(&server, "512Mi");
    server.keep_formed(|cluster| {
        cluster["metadata"]["creationTimestamp"] = json!("2020-01-01T00:00:00Z");
        let destination = json!({"volumeClaim": {"name": "backups"}});
        cluster["spec"]["backup"] = json!({"destination": destination, "schedule": "0 2 1 1 *"});
    });
    under(&server, async {
        sleep(10 * MINUTE).await;
        let backups = server.writes_of("namespaces/shop/backups");
        assert!(backups > 0, "no backup is made any more; nor is a broker restarted, or a lost volume given up");
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!((why.as_str(), held.as_str()), (Reason::VolumeGrowthRefused.as_str(), "True"), "{sentence}");
        assert!(
            sentence.contains("data-orders-0 cannot grow to 1Gi") && sentence.contains("sizes.example"),
            "{sentence}"
        );
        let writes = server.writes_of("persistentvolumeclaims/data-orders-0");
        assert!(writes < 25, "{writes} writes in ten minutes");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_is_not_bound_keeps_no_other_volume_from_growing() {
    let immutable = "spec: Forbidden: spec is immutable after creation except resources.requests for bound claims";
    let server = ApiServer::new(Weather::RefusesOne("persistentvolumeclaims/data-orders-0", refusal(422, immutable)));
    let bound = json!({"phase": "Bound", "capacity": {"storage": "512Mi"}});
    for (name, status) in [("data-orders-0", json!({"phase": "Pending"})), ("data-orders-1", bound)] {
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": {"name": name, "namespace": "shop", "uid": name},
            "spec": {"resources": {"requests": {"storage": "512Mi"}}},
            "status": status,
        });
        server.keep(&format!("/api/v1/namespaces/shop/persistentvolumeclaims/{name}"), claim);
    }
    server.keep_formed(|_| {});
    under(&server, async {
        sleep(MINUTE).await;
        let claim = server.object("persistentvolumeclaims/data-orders-1").unwrap();
        let size = &claim["spec"]["resources"]["requests"]["storage"];
        assert_eq!(*size, "1Gi", "the brokers that are left run until their disks are full");
        let (why, _, sentence) = says(&server, ConditionType::Stalled);
        assert_ne!(why.as_str(), Reason::VolumeGrowthRefused.as_str(), "{sentence}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_cannot_grow_keeps_no_other_one_from_growing() {
    let fixed = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must \
                 support resize";
    let server = ApiServer::new(Weather::RefusesOne("persistentvolumeclaims/data-orders-0", refusal(403, fixed)));
    for name in ["data-orders-0", "data-orders-1"] {
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": {"name": name, "namespace": "shop", "uid": name},
            "spec": {"resources": {"requests": {"storage": "512Mi"}}},
            "status": {"phase": "Bound", "capacity": {"storage": "512Mi"}},
        });
        server.keep(&format!("/api/v1/namespaces/shop/persistentvolumeclaims/{name}"), claim);
    }
    server.keep_formed(|_| {});
    under(&server, async {
        sleep(MINUTE).await;
        let claim = server.object("persistentvolumeclaims/data-orders-1").unwrap();
        assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "1Gi");
        assert_eq!(claim["metadata"]["annotations"][ASKED_SIZE_ANNOTATION], "1Gi");
        let (_, _, sentence) = says(&server, ConditionType::Stalled);
        assert!(sentence.contains("data-orders-0 cannot grow to 1Gi"), "{sentence}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_claim_without_a_note_gets_one_of_the_size_of_the_spec() {
    let server = ApiServer::new(Weather::Fine);
    keep_claim(&server, "5Gi");
    server.keep_formed(|_| {});
    under(&server, async {
        sleep(2 * MINUTE).await;
        let claim = server.object("persistentvolumeclaims/data-orders-0").unwrap();
        assert_eq!(claim["metadata"]["annotations"][ASKED_SIZE_ANNOTATION], "1073741824");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_stateful_set_that_is_refused_keeps_no_volume_from_growing() {
    let denied = "admission webhook \"images.example\" denied the request: not from there";
    let server = ApiServer::new(Weather::RefusesOne("statefulsets/orders", refusal(400, denied)));
    keep_claim(&server, "512Mi");
    server.keep_formed(|_| {});
    under(&server, async {
        sleep(2 * MINUTE).await;
        assert_eq!(says(&server, ConditionType::Stalled).0, Reason::AdmissionDenied.as_str());
        let claim = server.object("persistentvolumeclaims/data-orders-0").unwrap();
        let size = &claim["spec"]["resources"]["requests"]["storage"];
        assert_eq!(*size, "1Gi", "the brokers run until their disks are full");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn who_stops_all_brokers_for_a_while_finds_them_at_their_addresses_again() {
    let server = ApiServer::new(Weather::Fine);
    let expose = json!({"type": "LoadBalancer", "eachBroker": true});
    server.ask_for("listeners", json!([{"name": "amqp", "protocol": "amqp", "port": 5672, "expose": expose}]));
    for ordinal in 0..3 {
        let name = format!("data-orders-{ordinal}");
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "status": {"phase": "Bound"},
            "metadata": {"name": name, "namespace": "shop", "uid": name},
        });
        server.keep(&format!("/api/v1/namespaces/shop/persistentvolumeclaims/{name}"), claim);
    }
    server.keep_formed(|_| {});
    under(&server, async {
        sleep(MINUTE).await;
        let path = "/api/v1/namespaces/shop/services/orders-ext2-amqp";
        let mut balanced = server.object(path).unwrap();
        balanced["status"] = json!({"loadBalancer": {"ingress": [{"ip": "203.0.113.7"}]}});
        server.keep(path, balanced.clone());
        server.ask_for("replicas", json!(0));
        sleep(2 * MINUTE).await;
        assert_eq!(server.object("statefulsets/orders").unwrap()["spec"]["replicas"], 0);
        let service = server.object(path).expect("its address is given back, and clients know no other one");
        assert_eq!(service["status"], balanced["status"], "it is another Service, which gets another address");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_is_to_stay_is_nobodys_whatever_else_does_not_go_on() {
    let reverts = || Weather::Reverts("statefulsets", "/spec/updateStrategy/type", json!("RollingUpdate"));
    for (weather, paused) in [(reverts(), false), (Weather::Fine, true)] {
        let server = ApiServer::new(weather);
        server.ask_for("paused", json!(paused));
        // It was to go with its cluster, until somebody set reclaimPolicy to Retain: to delete the cluster, and keep this.
        let owner = json!(
            {"apiVersion": "ferrymq.io/v1alpha1", "kind": "MessageQueue", "name": "orders", "uid": "uid-of-orders"}
        );
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "status": {"phase": "Bound"},
            "metadata": {"name": "data-orders-0", "namespace": "shop", "uid": "c", "ownerReferences": [owner]},
        });
        server.keep("/api/v1/namespaces/shop/persistentvolumeclaims/data-orders-0", claim);
        under(&server, async {
            sleep(Duration::from_secs(30)).await;
            let claim = server.object("persistentvolumeclaims/data-orders-0").unwrap();
            assert_eq!(
                claim["metadata"]["ownerReferences"],
                json!([]),
                "it would go with its cluster; paused: {paused}"
            );
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn who_fails_slowly_to_renew_the_lease_stops_before_it_has_run_out() {
    let server = ApiServer::new(Weather::Fine);
    let lease = LeaseSettings { namespace: "shop".to_owned(), name: "lease".to_owned(), holder: "one".to_owned() };
    let mut election = Election::new(server.client(), lease);
    election.win().await;
    // It is renewed for the last time after six seconds, and lasts for thirty.
    let weather = async {
        let slow = Weather::Slow(Duration::from_millis(1_200));
        for (weather, seconds) in
            [(slow, 10), (Weather::Slow(HOUR), 10), (Weather::Fails, 6), (Weather::Slow(HOUR), 10)]
        {
            server.set(weather);
            sleep(Duration::from_secs(seconds)).await;
        }
    };
    tokio::select! {
        _ = election.keep() => {}
        () = weather => panic!("it still acts"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_conflict_ends_the_holder_of_the_lease_only_where_another_one_has_it() {
    for (holder, ends) in [("one", false), ("two", true)] {
        let server = ApiServer::new(Weather::Fine);
        let lease = LeaseSettings { namespace: "shop".to_owned(), name: "lease".to_owned(), holder: "one".to_owned() };
        let mut election = Election::new(server.client(), lease);
        election.win().await;
        server.set(Weather::Conflicts);
        let meanwhile = async {
            // Just after the first renewal was refused.
            sleep(Duration::from_millis(6_100)).await;
            let mut lease = server.object("leases/lease").unwrap();
            lease["spec"]["holderIdentity"] = json!(holder);
            server.keep("/apis/coordination.k8s.io/v1/namespaces/shop/leases/lease", lease);
            server.set(Weather::Fine);
            sleep(if ends { Duration::from_secs(1) } else { MINUTE }).await;
        };
        let ended = tokio::select! {
            _ = election.keep() => true,
            () = meanwhile => false,
        };
        assert_eq!(ended, ends, "{holder} has it");
    }
}

#[tokio::test(start_paused = true)]
async fn who_waits_for_a_lease_that_is_deleted_does_not_begin_while_its_holder_may_act() {
    let server = ApiServer::new(Weather::Fine);
    let election = |holder: &str| {
        let lease = LeaseSettings { namespace: "shop".to_owned(), name: "lease".to_owned(), holder: holder.to_owned() };
        Election::new(server.client(), lease)
    };
    let (mut first, mut second) = (election("one"), election("two"));
    first.win().await;
    let deletion = async {
        // Just after it was renewed.
        sleep(Duration::from_secs(7)).await;
        server.remove("leases/lease");
        sleep(MINUTE).await;
    };
    tokio::select! {
        _ = first.keep() => panic!("the holder does not make it again"),
        () = second.win() => panic!("both act"),
        () = deletion => {}
    }

    // The holder is heard of no more.
    server.remove("leases/lease");
    let since = tokio::time::Instant::now();
    tokio::time::timeout(MINUTE, second.win()).await.unwrap();
    assert!(since.elapsed() >= Duration::from_secs(30), "{:?}", since.elapsed());
    server.remove("leases/lease");
    assert!(tokio::time::timeout(MINUTE, second.keep()).await.is_err(), "it waits for itself");
}
