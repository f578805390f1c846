//! Secrets, which both the operator and people write.

use std::{sync::Arc, time::Duration};

use ferrymq_api::{ConditionType, MessageQueue, Reason};
use k8s_openapi::ByteString;
use kube::runtime::watcher;
use serde_json::json;
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    condition, refusal, under,
};
use crate::{
    context::Context,
    fixture::{context_with_client, resource, settings, user_resource},
    message_queue::{self, apply, dereference},
    metrics::Stores,
    names::FIELD_MANAGER,
    objects::{Kind, Object},
    user,
    watched::{Watched, resources},
};

#[tokio::test(start_paused = true)]
async fn a_password_that_was_changed_since_it_was_read_is_not_put_back() {
    let server = ApiServer::new(Weather::Fine);
    let context = context_with_client(server.client());
    let name = "orders-default-user";
    let path = format!("/api/v1/namespaces/shop/secrets/{name}");
    let secret = |password: &str| json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": {"password": password}});
    let object = |password: &str| Object::new(Kind::Secret, name.to_owned(), &secret(password)).unwrap();
    let (old, new) = ("b2xk", "bmV3");
    server.keep(&path, secret(old));
    let read = server.object(&path);
    server.keep(&path, secret(new));
    apply::one("shop", &object(old), read.as_ref(), &context).await.unwrap_err();
    let read = server.object(&path).unwrap();
    assert_eq!(read["data"]["password"], new);
    assert!(apply::one("shop", &object(new), Some(&read), &context).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_password_that_was_deleted_since_it_was_read_is_not_put_back() {
    let server = ApiServer::new(Weather::Fine);
    let context = context_with_client(server.client());
    let name = "orders-user-billing";
    let path = format!("/api/v1/namespaces/shop/secrets/{name}");
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": {"password": "b2xk"}});
    let object = Object::new(Kind::Secret, name.to_owned(), &secret).unwrap();
    assert!(apply::one("shop", &object, None, &context).await.unwrap());
    let read = server.object(&path).unwrap();
    server.remove(&path);
    assert!(apply::one("shop", &object, Some(&read), &context).await.unwrap_err().is_conflict());
    assert!(!server.has(&path), "whoever knows it goes on logging in");
    assert!(apply::one("shop", &object, None, &context).await.unwrap(), "it is made once it is seen to be gone");
}

#[tokio::test(start_paused = true)]
async fn a_name_that_no_secret_can_have_does_not_ask_for_all_of_them() {
    let server = ApiServer::new(Weather::Fine);
    let context = Arc::new(context_with_client(server.client()));

    let resource = user_resource("{cluster: orders, passwordSecret: {name: '?limit=500'}}");
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", serde_json::to_value(&resource).unwrap());
    let _ = user::reconcile(Arc::new(resource), Arc::clone(&context)).await;
    assert_eq!(server.reads_of("/secrets/"), 0, "for a password");

    server.ask_for("tls", json!({"mode": "Secret", "secretName": "?limit=500"}));
    let cluster: MessageQueue = serde_json::from_value(server.cluster()).unwrap();
    let _ = dereference::read(&cluster, &context).await;
    assert_eq!(server.reads_of("/secrets/"), 0, "for a certificate");
}

#[tokio::test(start_paused = true)]
async fn the_secret_of_a_user_names_the_listeners_that_clients_are_led_to() {
    let server = ApiServer::new(Weather::Fine);
    // The spec has another port, and TLS no more; the restarts wait.
    let mut cluster = resource("{storage: {size: 1Gi}, listeners: [{name: amqp, protocol: amqp, port: 5673}]}");
    let endpoints = json!([{"name": "amqp", "protocol": "amqp", "address": "orders.shop.svc:5672"},
        {"name": "amqps", "protocol": "amqps", "address": "orders.shop.svc:5671"}]);
    cluster.status.get_or_insert_default().endpoints = serde_json::from_value(endpoints).unwrap();
    let (clusters, mut writer, _) = resources::<MessageQueue>();
    writer.apply_watcher_event(&watcher::Event::Apply(Watched::Readable(Arc::new(cluster))));
    let stores = Stores { clusters, topics: resources().0, users: resources().0, backups: resources().0 };
    let context = Arc::new(Context::new(server.client(), settings(), stores).0);
    let bytes = |text: &str| json!(ByteString(text.as_bytes().to_vec()));
    let of_cluster = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "orders-default-user"},
        "data": {"ca.crt": bytes("PEM")}});
    server.keep("/api/v1/namespaces/shop/secrets/orders-default-user", of_cluster);

    let billing = user_resource("{cluster: orders}");
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", serde_json::to_value(&billing).unwrap());
    let _ = user::reconcile(Arc::new(billing), context).await;
    let secret = server.object("secrets/orders-user-billing").unwrap();
    for (key, text) in [("port", "5672"), ("amqps-port", "5671"), ("ca.crt", "PEM")] {
        assert_eq!(secret["data"][key], bytes(text), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_says_that_the_secret_for_its_clients_is_refused() {
    let denied = "admission webhook \"no.example\" denied the request: not on a Sunday";
    let server = ApiServer::new(Weather::Refuses(refusal(400, denied)));
    let path = "/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing";
    server.keep(path, serde_json::to_value(user_resource("{cluster: orders}")).unwrap());
    under(&server, async {
        sleep(Duration::from_secs(30)).await;
        let (why, held, sentence) = condition(&server.object(path).unwrap(), ConditionType::Ready);
        assert_eq!((why.as_str(), held.as_str()), (Reason::AdmissionDenied.as_str(), "False"), "{sentence}");
        assert!(sentence.contains("Secret orders-user-billing"), "{sentence}");
        server.set(Weather::Fine);
        sleep(Duration::from_secs(90)).await;
        assert!(server.has("secrets/orders-user-billing"), "it goes on by itself");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_gets_nothing_of_the_secrets_that_were_in_its_way() {
    let server = ApiServer::new(Weather::Fine);
    let context = context_with_client(server.client());
    let cluster: MessageQueue = serde_json::from_value(server.cluster()).unwrap();
    let names = ["orders-default-user", "orders-token", "orders-internal-ca"];
    for name in names {
        // "old"
        let data = json!({"username": "b2xk", "password": "b2xk", crate::names::TOKEN_FILE: "b2xk"});
        let theirs = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data});
        server.keep(&format!("/api/v1/namespaces/shop/secrets/{name}"), theirs);
    }
    dereference::read(&cluster, &context).await.unwrap();
    for name in names {
        server.remove(&format!("secrets/{name}"));
    }
    let observed = dereference::read(&cluster, &context).await.unwrap();
    assert_ne!(observed.credentials.password, "old", "whoever knows it logs in");
    assert_ne!(observed.credentials.token, "old");
    assert!(observed.lost_authorities.is_empty());
}

#[tokio::test(start_paused = true)]
async fn who_takes_the_token_out_is_warned_that_it_is_put_back() {
    let path = "/api/v1/namespaces/shop/secrets/orders-token";
    for (what, is_warned) in [("token", true), ("Secret", true), ("labels", false)] {
        let server = ApiServer::new(Weather::Fine);
        let context = Arc::new(context_with_client(server.client()));
        let cluster = || Arc::new(serde_json::from_value::<MessageQueue>(server.cluster()).unwrap());
        let _ = message_queue::reconcile(cluster(), Arc::clone(&context)).await;
        server.keep_formed(|_| {});
        dereference::read(&cluster(), &context).await.unwrap();
        let before = server.object(path).unwrap();
        let mut changed = before.clone();
        match what {
            "token" => changed["data"]["token"] = json!(""),
            _ => changed["metadata"]["labels"] = json!({}),
        }
        server.keep(path, changed);
        if what == "Secret" {
            server.remove(path);
        }
        let _ = message_queue::reconcile(cluster(), context).await;
        assert_eq!(server.object(path).unwrap()["data"], before["data"], "without its {what}");
        assert_eq!(server.has_warning("TokenPutBack"), is_warned, "without its {what}");
    }
}

#[tokio::test(start_paused = true)]
async fn clients_are_told_of_no_authority_whose_secret_is_refused() {
    let server = ApiServer::new(Weather::Fine);
    let given = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "given", "namespace": "shop"},
        "data": {"ca.crt": ByteString(b"old".to_vec())}});
    server.keep("/api/v1/namespaces/shop/secrets/given", given);
    server.ask_for("tls", json!({"mode": "Secret", "secretName": "given"}));
    let text = |secret: &str, key: &str| {
        let bytes: ByteString = serde_json::from_value(server.object(secret).unwrap()["data"][key].clone()).unwrap();
        String::from_utf8(bytes.0).unwrap()
    };
    let trusted = || text("secrets/orders-default-user", "ca.crt");
    under(&server, async {
        sleep(MINUTE).await;
        assert_eq!(trusted(), "old");
        // While a broker shows the given certificate, nothing is taken out of what clients trust.
        let set = server.object("statefulsets/orders").unwrap();
        let template = &set["spec"]["template"];
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders",
            "uid": set["metadata"]["uid"], "controller": true});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": template["spec"],
            "metadata": {"name": "orders-0", "namespace": "shop", "uid": "p", "ownerReferences": [owner],
                "labels": template["metadata"]["labels"]}});
        server.keep("/api/v1/namespaces/shop/pods/orders-0", pod);
        // No Secret is made, and those that there are can be changed.
        let quota = "secrets \"orders-ca\" is forbidden: exceeded quota: small, requested: count/secrets=1";
        server.set(Weather::RefusesOne("/secrets", refusal(403, quota)));
        server.ask_for("tls", json!({}));
        sleep(3 * MINUTE).await;
        assert!(!server.has("secrets/orders-ca"));
        assert_eq!(trusted(), "old", "it grows with each look, until the Secret is too large to be written");
        server.set(Weather::Fine);
        sleep(2 * MINUTE).await;
        assert!(trusted().contains(text("secrets/orders-ca", "tls.crt").trim()), "it goes on by itself");
    })
    .await;
}

/// Gives a Secret the keys of TLS: two that it was created with, and `amqps-port` by somebody else.
fn with_keys_of_tls(server: &ApiServer, path: &str) {
    let mut secret = server.object(path).unwrap();
    for key in ["ca.crt", "amqps-uri", "amqps-port"] {
        // "old"
        secret["data"][key] = json!("b2xk");
    }
    secret["metadata"]["managedFields"] = json!([
        {"manager": FIELD_MANAGER, "operation": "Update", "fieldsV1": {"f:data": {"f:ca.crt": {}, "f:amqps-uri": {}}}},
        {"manager": "kubectl-edit", "operation": "Update", "fieldsV1": {"f:data": {"f:amqps-port": {}}}},
    ]);
    server.keep(path, secret);
}

#[tokio::test(start_paused = true)]
async fn without_tls_the_secret_for_clients_loses_the_keys_that_the_operator_wrote_for_it() {
    let server = ApiServer::new(Weather::Fine);
    let path = "/api/v1/namespaces/shop/secrets/orders-default-user";
    under(&server, async {
        sleep(MINUTE).await;
        let mut wanted = server.object(path).unwrap()["data"].clone();
        wanted["amqps-port"] = json!("b2xk");
        with_keys_of_tls(&server, path);
        sleep(MINUTE).await;
        assert_eq!(server.object(path).unwrap()["data"], wanted);
        let writes = server.writes_of(path);
        sleep(MINUTE).await;
        assert_eq!(server.writes_of(path), writes, "it is written for the key of another");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_secret_of_a_user_loses_its_authority_only_once_that_of_the_cluster_is_seen_to_have_none() {
    let server = ApiServer::new(Weather::Fine);
    let (clusters, mut writer, _) = resources::<MessageQueue>();
    let cluster = resource("{storage: {size: 1Gi}, tls: {mode: Secret, secretName: given}}");
    writer.apply_watcher_event(&watcher::Event::Apply(Watched::Readable(Arc::new(cluster))));
    let stores = Stores { clusters, topics: resources().0, users: resources().0, backups: resources().0 };
    let context = Arc::new(Context::new(server.client(), settings(), stores).0);
    let billing = Arc::new(user_resource("{cluster: orders}"));
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", serde_json::to_value(&*billing).unwrap());
    let path = "/api/v1/namespaces/shop/secrets/orders-user-billing";

    let _ = user::reconcile(Arc::clone(&billing), Arc::clone(&context)).await;
    with_keys_of_tls(&server, path);
    let _ = user::reconcile(Arc::clone(&billing), Arc::clone(&context)).await;
    assert_eq!(server.object(path).unwrap()["data"]["ca.crt"], "b2xk", "that of the cluster is only missing");

    let of_cluster = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "orders-default-user"},
        "data": {"amqps-uri": "eA=="}});
    server.keep("/api/v1/namespaces/shop/secrets/orders-default-user", of_cluster);
    let _ = user::reconcile(billing, context).await;
    assert!(server.object(path).unwrap()["data"].get("ca.crt").is_none());
}
