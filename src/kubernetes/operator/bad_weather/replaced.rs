//! Resources that were written anew, as by `kubectl replace`: they have their status, and no finalizer.

use ferrymq_admin_api::{InMemoryCall, routes};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    told::with_broker,
    under,
};
use crate::{
    fixture::{topic_resource, user_resource},
    names::{BACKUP_FINALIZER, TOPIC_FINALIZER, USER_FINALIZER},
};

/// The finalizers that a resource with this status has after a minute, while no broker answers.
async fn finalizers_of(kind: &str, mut resource: Value, status: Value) -> Value {
    let server = ApiServer::new(Weather::Fine);
    let name = resource["metadata"]["name"].as_str().unwrap();
    let path = format!("/apis/ferrymq.io/v1alpha1/namespaces/shop/{kind}/{name}");
    resource["status"] = status;
    server.keep(&path, resource);
    under(&server, async { sleep(MINUTE).await }).await;
    server.object(&path).unwrap()["metadata"]["finalizers"].clone()
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_has_ended_gets_its_finalizer_back() {
    for (held, reason) in [("True", "BackupCompleted"), ("False", "BackupFailed")] {
        let complete = json!({"type": "Complete", "status": held, "reason": reason, "message": "",
            "lastTransitionTime": "2026-11-22T12:00:00Z"});
        let backup = json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
            "metadata": {"name": "nightly", "namespace": "shop", "uid": "b"},
        });
        let finalizers = finalizers_of("backups", backup, json!({"conditions": [complete]})).await;
        assert_eq!(finalizers, json!([BACKUP_FINALIZER]), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_was_declared_gets_its_finalizer_back_without_a_broker_and_whatever_its_spec() {
    let valid = serde_json::to_value(topic_resource("{cluster: orders, partitions: 1}")).unwrap();
    let mut invalid = valid.clone();
    // That is the name of its partition.
    invalid["spec"]["queues"] = json!([{"name": "order-created-0"}]);
    for topic in [valid, invalid] {
        assert_eq!(finalizers_of("topics", topic.clone(), json!({})).await, Value::Null);
        assert_eq!(finalizers_of("topics", topic, json!({"messages": 0})).await, json!([TOPIC_FINALIZER]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_that_was_declared_gets_its_finalizer_back_without_a_broker() {
    let user = serde_json::to_value(user_resource("{cluster: orders}")).unwrap();
    assert_eq!(finalizers_of("users", user.clone(), json!({})).await, Value::Null);
    let status = json!({"binding": {"name": "orders-user-billing"}});
    assert_eq!(finalizers_of("users", user, status).await, json!([USER_FINALIZER]));
}

#[tokio::test(start_paused = true)]
async fn a_user_that_the_broker_has_gets_its_finalizer_back_though_its_permissions_cannot_be() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    let mut user = serde_json::to_value(user_resource("{cluster: orders}")).unwrap();
    user["spec"]["permissions"] = json!([{"virtualHost": "/", "read": "("}]);
    let owner = json!({"name": "shop/billing", "uid": user["metadata"]["uid"]});
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", user);
    let has = json!({"name": "billing", "declared": {"owner": owner, "passwordVersion": "old", "permissions": []}});
    let answer = move |call: &InMemoryCall| (call.route == routes::USERS_AFTER).then(|| json!({"users": [has]}));
    with_broker(&server, answer, async { sleep(10 * MINUTE).await }).await;
    assert_eq!(server.object("users/billing").unwrap()["metadata"]["finalizers"], json!([USER_FINALIZER]));
}
