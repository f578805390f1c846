//! Users that stay when their resource goes, and whose last edit the brokers have not heard.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicUsize, Ordering},
};

use ferrymq_admin_api::{AdminError, InMemoryCall, Reason as Refusal, UserDeclaration, UserRemoval, routes};
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    partings::keep_deleted_user,
    told::with_broker,
};
use crate::names::USER_PASSWORD_LABEL;

/// The uid of the resource that goes.
const OWN: &str = "uid-of-billing";

/// What a broker takes until a `User` with `Retain`, this Secret and this permission is gone. It has the user in the name of
/// this owner, with the password `old`, to read `^orders`, and is busy for so many declarations. Secret `there` has `new`.
async fn taken(secret: Option<&str>, permission: Value, owner: Option<&str>, busy_for: usize) -> Vec<String> {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    keep_deleted_user(&server);
    let path = "/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing";
    let mut user = server.object(path).unwrap();
    user["spec"]["deletionPolicy"] = json!("Retain");
    user["spec"]["permissions"] = json!([permission]);
    if let Some(name) = secret {
        user["spec"]["passwordSecret"] = json!({"name": name, "passwordKey": "password"});
    }
    server.keep(path, user);
    let metadata = json!({"name": "there", "namespace": "shop", "uid": "s", "labels": {USER_PASSWORD_LABEL: "true"}});
    let there = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"password": "bmV3"}});
    server.keep("/api/v1/namespaces/shop/secrets/there", there);

    let owner = owner.map(|uid| json!({"name": "shop/billing", "uid": uid}));
    let before = json!([{"virtualHost": "/", "configure": "", "write": "", "read": "^orders"}]);
    let has = json!({"name": "billing", "declared": {"owner": owner, "passwordVersion": "old", "permissions": before}});
    let calls = Arc::new(Mutex::new(Vec::<String>::new()));
    let (heard, declarations) = (Arc::clone(&calls), AtomicUsize::new(0));
    let answer = move |call: &InMemoryCall| match call.route {
        routes::USERS_AFTER => Some(json!({"users": [has]})),
        routes::USER if call.method == Method::PUT => {
            if declarations.fetch_add(1, Ordering::Relaxed) < busy_for {
                return Some(json!(AdminError::new(Refusal::Unavailable, "there is no leader")));
            }
            let declared: UserDeclaration = serde_json::from_slice(&call.body).unwrap();
            if declared.permissions[0].virtual_host != "/" {
                return Some(json!(AdminError::new(Refusal::NotFound, "there is no such virtual host")));
            }
            let password = if declared.password_version == "old" { "old" } else { declared.password.as_str() };
            heard.lock().unwrap().push(format!("{password} reads {}", declared.permissions[0].read));
            Some(has.clone())
        }
        routes::USER if call.method == Method::DELETE => {
            let removal: UserRemoval = serde_json::from_slice(&call.body).unwrap();
            heard.lock().unwrap().push(if removal.delete { "deleted" } else { "given up" }.to_owned());
            Some(Value::Null)
        }
        _ => None,
    };
    with_broker(&server, answer, async { sleep(3 * MINUTE).await }).await;
    assert_eq!(server.object(path).unwrap()["metadata"]["finalizers"], json!([]), "its deletion is held up");
    assert!(!server.has("secrets/orders-user-billing"), "a Secret is written for a resource that goes");
    calls.lock().unwrap().clone()
}

fn reads(virtual_host: &str, expression: &str) -> Value {
    json!({"virtualHost": virtual_host, "read": expression})
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_retained_is_first_told_its_last_edit_also_where_the_brokers_are_busy() {
    for busy_for in [0, 1] {
        let taken = taken(Some("there"), reads("/", "^paid"), Some(OWN), busy_for).await;
        assert_eq!(taken, ["new reads ^paid", "given up"], "busy for {busy_for}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_retained_is_told_what_can_be_of_its_last_edit_and_waits_for_no_person() {
    for (secret, permission, told) in [
        (Some("gone"), reads("/", "^paid"), "old reads ^paid"),
        (None, reads("/", "^paid"), "old reads ^paid"),
        (Some("there"), reads("/", "("), "new reads ^orders"),
        (Some("there"), reads("missing", "^paid"), "new reads ^orders"),
    ] {
        assert_eq!(taken(secret, permission, Some(OWN), 0).await, [told, "given up"], "{secret:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_is_not_taken_over_by_a_resource_that_goes() {
    assert_eq!(taken(Some("there"), reads("/", "^paid"), None, 0).await, ["given up"]);
}
