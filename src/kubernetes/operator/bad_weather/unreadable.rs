//! Users that a later version wrote, and that are deleted under this one.

use std::sync::{Arc, Mutex};

use ferrymq_admin_api::{InMemoryCall, UserRemoval, routes};
use ferrymq_api::ConditionType;
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    condition,
    late_watches::watching,
    partings::keep_deleted_user,
    told::with_broker,
    under,
};
use crate::{names::USER_FINALIZER, user::reconcile_watched};

const PATH: &str = "/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing";

/// With a `User` of this policy that logs in as `invoices`, and has its password where this version knows of none.
fn with_later_user(policy: &str, is_deleted: bool) -> Arc<ApiServer> {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    keep_deleted_user(&server);
    let mut user = server.object(PATH).unwrap();
    user["spec"] =
        json!({"cluster": "orders", "name": "invoices", "deletionPolicy": policy, "passwordSecret": {"vault": "shop"}});
    if !is_deleted {
        user["metadata"].as_object_mut().unwrap().remove("deletionTimestamp");
    }
    server.keep(PATH, user);
    server
}

#[tokio::test(start_paused = true)]
async fn a_user_that_cannot_be_read_is_removed_where_it_is_deleted_and_its_policy_says_so() {
    for (policy, is_deleted, goes) in
        [("Delete", true, true), ("Delete", false, false), ("Retain", true, false), ("Archive", true, false)]
    {
        let server = with_later_user(policy, is_deleted);
        let owner = json!({"name": "shop/billing", "uid": "uid-of-billing"});
        let has =
            json!({"name": "invoices", "declared": {"owner": owner, "passwordVersion": "old", "permissions": []}});
        let told = Arc::new(Mutex::new(Vec::<UserRemoval>::new()));
        let heard = Arc::clone(&told);
        let answer = move |call: &InMemoryCall| match call.route {
            routes::USERS_AFTER => Some(json!({"users": [has]})),
            routes::USER if call.method == Method::DELETE => {
                heard.lock().unwrap().push(serde_json::from_slice(&call.body).unwrap());
                Some(Value::Null)
            }
            _ => None,
        };
        with_broker(&server, answer, async { sleep(3 * MINUTE).await }).await;
        let removal = UserRemoval { name: "invoices".to_owned(), owner_uid: "uid-of-billing".to_owned(), delete: true };
        assert_eq!(*told.lock().unwrap(), Vec::from_iter(goes.then_some(removal)), "{policy}, {is_deleted}");
        let stays = server.object(PATH).unwrap()["metadata"]["finalizers"] == json!([USER_FINALIZER]);
        assert_eq!(stays, !goes, "{policy}, {is_deleted}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_that_cannot_be_read_is_not_let_go_before_a_broker_was_told() {
    let server = with_later_user("Delete", true);
    under(&server, async { sleep(3 * MINUTE).await }).await;
    let user = server.object(PATH).unwrap();
    assert_eq!(user["metadata"]["finalizers"], json!([USER_FINALIZER]));
    assert_eq!(user["spec"]["passwordSecret"], json!({"vault": "shop"}), "it still cannot be read");
    let (_, _, why) = condition(&user, ConditionType::Ready);
    assert!(why.starts_with("the deletion waits"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_waits_is_no_error_is_said_once_and_leaves_the_rest_of_a_status_that_cannot_be_read() {
    let server = with_later_user("Delete", true);
    let mut user = server.object(PATH).unwrap();
    user["status"] = json!({"binding": {"name": "orders-user-billing"}, "later": true});
    server.keep(PATH, user);
    let context = watching(&server);
    for _ in 0..3 {
        let watched = serde_json::from_value(server.object(PATH).unwrap()).unwrap();
        reconcile_watched(Arc::new(watched), Arc::clone(&context)).await.unwrap();
    }
    assert_eq!((server.writes_of("users/billing/status"), server.events()), (1, 1));
    let status = &server.object(PATH).unwrap()["status"];
    assert_eq!((&status["binding"]["name"], &status["later"]), (&json!("orders-user-billing"), &json!(true)));
}

#[tokio::test(start_paused = true)]
async fn that_a_user_cannot_be_read_is_said_once_however_often_it_is_looked_at() {
    let server = with_later_user("Delete", false);
    let context = watching(&server);
    for _ in 0..3 {
        let watched = serde_json::from_value(server.object(PATH).unwrap()).unwrap();
        reconcile_watched(Arc::new(watched), Arc::clone(&context)).await.unwrap();
    }
    assert_eq!((server.writes_of("users/billing/status"), server.events()), (1, 1));
}
