//! What others have, and what they delete: none of theirs is taken, and all of the cluster's is put back.

use std::time::{Duration, SystemTime};

use ferrymq_api::{ConditionType, Reason};
use ferrymq_tls::Authority;
use k8s_openapi::ByteString;
use serde_json::json;
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    condition, says, under,
};
use crate::names::VERIFY_ANNOTATION;

/// A way in from outside, and a Service of the name that it needs, which is somebody else's.
fn wants_what_others_have(server: &ApiServer) {
    let theirs = json!({"apiVersion": "v1", "kind": "Service", "spec": {"selector": {"app": "shop"}},
        "metadata": {"name": "orders-ext-amqp", "namespace": "shop", "uid": "s"}});
    server.keep("/api/v1/namespaces/shop/services/orders-ext-amqp", theirs);
    let expose = json!({"type": "NodePort"});
    server.ask_for("listeners", json!([{"name": "amqp", "protocol": "amqp", "port": 5672, "expose": expose}]));
}

#[tokio::test(start_paused = true)]
async fn a_name_that_somebody_else_has_ends_nothing_for_a_cluster_that_is_there() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    wants_what_others_have(&server);
    under(&server, async {
        sleep(2 * MINUTE).await;
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!((why.as_str(), held.as_str()), (Reason::NameTaken.as_str(), "True"), "{sentence}");
        // Somebody deleted it.
        assert!(server.has("statefulsets/orders"), "for one Service no broker is looked after any more");
        let service = server.object("services/orders-ext-amqp").unwrap();
        assert_eq!(service["spec"]["selector"], json!({"app": "shop"}), "it leads to the brokers now");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn what_others_have_is_not_taken_while_a_watch_is_behind() {
    let server = ApiServer::new(Weather::Fine);
    under(&server, async {
        sleep(Duration::from_secs(30)).await;
        assert!(server.has("statefulsets/orders"));
        // Whoever reads the cluster finds this; no watch has told of it yet.
        wants_what_others_have(&server);
        sleep(MINUTE).await;
        let service = server.object("services/orders-ext-amqp").expect("somebody else's Service is deleted");
        assert_eq!(service["spec"]["selector"], json!({"app": "shop"}), "it leads to the brokers now");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn whom_clients_trust_is_put_back_as_it_was() {
    let server = ApiServer::new(Weather::Fine);
    server.ask_for("tls", json!({}));
    under(&server, async {
        sleep(Duration::from_secs(30)).await;
        let authority = |name: &str| server.object(name).map(|secret| secret["data"]["tls.crt"].clone());
        let names = ["secrets/orders-ca", "secrets/orders-internal-ca"];
        let before = names.map(authority);
        assert!(before.iter().all(Option::is_some));
        // Such as by `kubectl delete secret --selector ferrymq.io/cluster=orders`.
        for name in ["orders-ca", "orders-tls", "orders-internal-ca", "orders-internal-tls"] {
            server.remove(&format!("secrets/{name}"));
        }
        sleep(Duration::from_secs(60)).await;
        assert_eq!(names.map(authority), before, "every client with a copy of ca.crt is locked out");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn what_somebody_else_has_under_the_name_of_an_authority_signs_nothing_and_is_not_put_back() {
    let authority = Authority::make("shop", SystemTime::now(), 60 * MINUTE).unwrap();
    let certificate = json!(ByteString(authority.pem().certificate.clone().into_bytes()));
    for key in [authority.pem().key.as_str(), "nothing"] {
        let server = ApiServer::new(Weather::Fine);
        server.keep_formed(|_| {});
        let theirs = json!({"apiVersion": "v1", "kind": "Secret",
            "metadata": {"name": "orders-ca", "namespace": "shop", "uid": "s"},
            "data": {"tls.crt": certificate, "tls.key": ByteString(key.into())}});
        server.keep("/api/v1/namespaces/shop/secrets/orders-ca", theirs);
        server.ask_for("tls", json!({}));
        under(&server, async {
            sleep(Duration::from_secs(10)).await;
            assert!(server.has("statefulsets/orders"));
            assert!(!server.has("secrets/orders-tls"), "it is of an authority that is not the cluster's");
            let (why, _, sentence) = says(&server, ConditionType::CertificatesValid);
            assert_eq!(why, Reason::NameTaken.as_str(), "{sentence}");
            server.remove("secrets/orders-ca");
            sleep(6 * MINUTE).await;
            let own = server.object("secrets/orders-ca").unwrap();
            assert_ne!(own["data"]["tls.crt"], certificate, "whoever has its key passes for a broker");
            assert!(server.has("secrets/orders-tls"));
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_of_the_config_map_that_has_no_owner_is_not_put_back() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    under(&server, async {
        let image = || {
            server.object("statefulsets/orders").unwrap()["spec"]["template"]["spec"]["containers"][0]["image"].clone()
        };
        sleep(MINUTE).await;
        let mut copy = server.object("configmaps/orders-config").unwrap();
        copy["metadata"]["ownerReferences"] = json!([]);
        server.ask_for("image", json!("ferrymq:newer"));
        sleep(MINUTE).await;
        assert_eq!(image(), "ferrymq:newer");

        server.ask_for("upgrade", json!({"approval": "Manual"}));
        server.keep("/api/v1/namespaces/shop/configmaps/orders-config", copy);
        sleep(MINUTE).await;
        server.remove("configmaps/orders-config");
        sleep(MINUTE).await;
        assert!(server.has("configmaps/orders-config"));
        assert_eq!(image(), "ferrymq:newer", "pods that are made anew are as they were then");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn who_makes_a_backup_has_no_pod_of_others_deleted() {
    let server = ApiServer::new(Weather::Fine);
    let theirs = json!({"apiVersion": "v1", "kind": "Pod", "status": {"phase": "Succeeded"},
        "metadata": {"name": "nightly-verify", "namespace": "shop", "uid": "p"}});
    server.keep("/api/v1/namespaces/shop/pods/nightly-verify", theirs);
    let complete = json!({"type": "Complete", "status": "True", "reason": "BackupCompleted", "message": "",
        "lastTransitionTime": "2026-11-22T12:00:00Z"});
    let backup = json!({
        "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
        "metadata": {"name": "nightly", "namespace": "shop", "uid": "b", "annotations": {VERIFY_ANNOTATION: "now"}},
        "status": {"conditions": [complete]},
    });
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/nightly", backup);
    under(&server, async {
        sleep(MINUTE).await;
        let (_, held, why) = condition(&server.object("backups/nightly").unwrap(), ConditionType::RestoreVerified);
        assert_eq!(held, "Unknown", "{why}");
        assert!(server.has("pods/nightly-verify"), "somebody else's pod is deleted");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_looked_after_where_cert_manager_is_not_installed() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    server.ask_for("tls", json!({"mode": "CertManager", "issuerRef": {"name": "corporate"}}));
    under(&server, async {
        sleep(MINUTE).await;
        assert!(server.has("statefulsets/orders"), "nothing is done for the cluster any more");
        let (why, _, sentence) = says(&server, ConditionType::CertificatesValid);
        assert_eq!(why, Reason::CertificateNotIssued.as_str(), "{sentence}");
    })
    .await;
}
