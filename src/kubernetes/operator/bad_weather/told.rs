//! What a broker is told.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use ferrymq_admin_api::{
    AdminError, InMemory, InMemoryAnswer, InMemoryCall, NewUser, Owner, Phase, Reason as Refusal, UserDeclaration,
    UserDeclared, UserView, routes,
};
use ferrymq_api::{ConditionType, Reason};
use http::{Method, StatusCode};
use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    condition,
    partings::keep_deleted_user,
    refusal, says, under,
};
use crate::{
    fixture::{node, shard, user_resource, view},
    links::secret_text,
    model::answered_by,
    names::{BACKUP_FINALIZER, USER_FINALIZER},
};

/// The operator at work on a cluster with one broker that runs; that is silent where it has no answer, and refuses where
/// its answer is an error. Unless its answer says otherwise, it starts, and is of that cluster.
pub(super) async fn with_broker(
    server: &Arc<ApiServer>,
    answer: impl Fn(&InMemoryCall) -> Option<Value> + Send + Sync + 'static,
    story: impl Future<Output = ()>,
) {
    let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
        let of_itself = || match call.route {
            routes::NODE => Some(json!(node(0, Phase::Starting, Some("c")))),
            routes::CATALOGUE => Some(json!({"entry": 1})),
            _ => None,
        };
        let said = answer(&call).or_else(of_itself);
        Box::pin(std::future::ready(said.map(|said| (status_of(&said), Bytes::from(said.to_string())))))
    });
    let story = async {
        sleep(MINUTE).await;
        let set = server.object("statefulsets/orders").unwrap();
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders",
            "uid": set["metadata"]["uid"], "controller": true});
        let container = json!({"name": "broker", "image": "ferrymq:1", "imageID": "", "ready": true, "restartCount": 0,
            "state": {"running": {}}});
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "orders-0", "namespace": "shop", "uid": "p", "ownerReferences": [owner]},
            "status": {"phase": "Running", "podIP": "10.0.0.1", "containerStatuses": [container],
                "conditions": [{"type": "Ready", "status": "True"}]},
        });
        server.keep("/api/v1/namespaces/shop/pods/orders-0", pod);
        sleep(3 * MINUTE).await;
        story.await;
    };
    answered_by(broker, Box::pin(under(server, story))).await;
}

fn status_of(said: &Value) -> StatusCode {
    let refused = serde_json::from_value::<AdminError>(said.clone());
    refused.map_or(StatusCode::OK, |error| StatusCode::from_u16(error.reason.http_status()).unwrap())
}

/// Sets a key of the Secret of the cluster's own user, as a person does; the value is in base64.
fn set_in_secret(server: &ApiServer, key: &str, value: &str) {
    let path = "/api/v1/namespaces/shop/secrets/orders-default-user";
    let mut secret = server.object(path).unwrap();
    secret["data"][key] = json!(value);
    server.keep(path, secret);
}

/// Brokers leave a backup of that name which was made for another resource, but only if they are told for which one it goes.
#[tokio::test(start_paused = true)]
async fn a_backup_that_is_deleted_takes_along_only_what_was_made_for_it() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|cluster| cluster["spec"]["backup"] = json!({"destination": {"volumeClaim": {"name": "a"}}}));
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    server.keep("/api/v1/namespaces/shop", namespace);
    let backup = json!({
        "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup",
        "metadata": {
            "name": "nightly", "namespace": "shop", "uid": "refused", "deletionTimestamp": "2026-11-22T12:00:00Z",
            "finalizers": [BACKUP_FINALIZER],
        },
        "spec": {"cluster": "orders", "deletionPolicy": "Delete"},
    });
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/nightly", backup);
    let removals = Arc::new(Mutex::new(Vec::<Value>::new()));
    let heard = Arc::clone(&removals);
    let answer = move |call: &InMemoryCall| {
        (call.method == Method::DELETE && call.route == routes::BACKUP).then(|| {
            heard.lock().unwrap().push(serde_json::from_slice(&call.body).unwrap());
            Value::Null
        })
    };
    with_broker(&server, answer, async {
        assert_eq!(*removals.lock().unwrap(), [json!({"name": "nightly", "madeFor": "refused"})]);
        assert_eq!(server.object("backups/nightly").unwrap()["metadata"]["finalizers"], json!([]));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_deleted_is_removed_also_where_there_are_more_than_are_read() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    server.keep("/api/v1/namespaces/shop", namespace);
    let mut user = serde_json::to_value(user_resource("{cluster: orders}")).unwrap();
    user["metadata"]["deletionTimestamp"] = json!("2026-11-22T12:00:00Z");
    user["metadata"]["finalizers"] = json!([USER_FINALIZER]);
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", user);
    let removed = Arc::new(Mutex::new(Vec::<Value>::new()));
    let heard = Arc::clone(&removed);
    let answer = move |call: &InMemoryCall| match call.route {
        routes::USERS_AFTER => Some(json!({"users": [{"name": "x".repeat(5 << 20)}]})),
        routes::USER if call.method == Method::DELETE => {
            let removal: Value = serde_json::from_slice(&call.body).unwrap();
            heard.lock().unwrap().push(removal["name"].clone());
            Some(Value::Null)
        }
        _ => None,
    };
    with_broker(&server, answer, async {
        assert_eq!(*removed.lock().unwrap(), [json!("billing")], "whoever has its password gets in for ever");
        assert_eq!(server.object("users/billing").unwrap()["metadata"]["finalizers"], json!([]));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_deleted_is_removed_from_brokers_that_have_no_stateful_set() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    keep_deleted_user(&server);
    let is_orphan = Arc::new(AtomicBool::new(false));
    let answers = Arc::clone(&is_orphan);
    let answer = move |call: &InMemoryCall| match call.route {
        routes::USERS_AFTER => Some(json!({"users": []})),
        routes::USER if answers.load(Ordering::SeqCst) => Some(Value::Null),
        _ => None,
    };
    with_broker(&server, answer, async {
        let finalizers = || server.object("users/billing").unwrap()["metadata"]["finalizers"].clone();
        server.set(Weather::RefusesOne("statefulsets/orders", refusal(422, "it cannot be")));
        server.remove("statefulsets/orders");
        let path = "/api/v1/namespaces/shop/pods/orders-0";
        let mut pod = server.object(path).unwrap();
        pod["metadata"]["ownerReferences"] = json!([]);
        server.keep(path, pod);
        sleep(MINUTE).await;
        assert_eq!(finalizers(), json!([USER_FINALIZER]));
        is_orphan.store(true, Ordering::SeqCst);
        sleep(10 * MINUTE).await;
        assert!(!server.has("statefulsets/orders"));
        assert_eq!(finalizers(), json!([]), "whoever has its password gets in");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_was_recovered_unseen_is_told_its_password_again() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    // What the cluster looks like, and how often it was told its user.
    let cluster = Arc::new(Mutex::new((view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]), 0_usize)));
    let of_broker = Arc::clone(&cluster);
    let answer = move |call: &InMemoryCall| match call.route {
        routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
        routes::CLUSTER => Some(json!(of_broker.lock().unwrap().0.clone())),
        routes::USERS_AFTER => Some(json!({"users": []})),
        routes::USERS => {
            of_broker.lock().unwrap().1 += 1;
            Some(Value::Null)
        }
        _ => None,
    };
    with_broker(&server, answer, async {
        let told = || cluster.lock().unwrap().1;
        let before = told();
        sleep(MINUTE).await;
        assert!(before > 0 && told() == before, "it was told {before} times, and then {} times", told());
        // Empty brokers have taken the places of the two that were lost.
        for lost in cluster.lock().unwrap().0.nodes.iter_mut().skip(1) {
            lost.id += 1_000;
        }
        sleep(MINUTE).await;
        assert!(told() > before, "the one that was left may have missed the last password");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn brokers_that_have_another_user_than_they_were_told_are_told_again() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    // The stamp that the broker shows, how often it was told its user, and whether it is behind.
    let broker = Arc::new(Mutex::new((String::new(), 0_usize, false)));
    let of_broker = Arc::clone(&broker);
    let answer = move |call: &InMemoryCall| {
        let mut broker = of_broker.lock().unwrap();
        match call.route {
            routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
            routes::CLUSTER => {
                let mut view = view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]);
                view.user_stamp = Some(broker.0.clone());
                Some(json!(view))
            }
            routes::USERS_AFTER => Some(json!({"users": []})),
            routes::USERS => {
                broker.1 += 1;
                let stamp = format!("stamp{}", broker.1);
                if !broker.2 {
                    broker.0.clone_from(&stamp);
                }
                Some(json!({"stamp": stamp}))
            }
            _ => None,
        }
    };
    with_broker(&server, answer, async {
        let told = || broker.lock().unwrap().1;
        let before = told();
        sleep(5 * MINUTE).await;
        assert!(before > 0 && told() == before, "it was told {before} times, and then {} times", told());
        // Its volume is brought back, or an operator that was paused tells what it had read.
        broker.lock().unwrap().0 = "earlier".to_owned();
        sleep(5 * MINUTE).await;
        assert_eq!(told(), before + 1, "the earlier password counts, or the new one is told again and again");

        *broker.lock().unwrap() = ("earlier".to_owned(), 0, true);
        sleep(10 * MINUTE).await;
        assert!((2..20).contains(&told()), "one that is behind was told {} times", told());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_back_with_the_volumes_is_removed_though_the_brokers_were_never_seen_to_be_away() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    // The declared users that the broker has, and how often it was asked for them.
    let broker = Arc::new(Mutex::new((Vec::<UserView>::new(), 0_usize)));
    let of_broker = Arc::clone(&broker);
    let answer = move |call: &InMemoryCall| {
        let mut broker = of_broker.lock().unwrap();
        match call.route {
            routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
            routes::CLUSTER => Some(json!(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]))),
            routes::USERS_AFTER => {
                broker.1 += 1;
                Some(json!({"users": broker.0.clone()}))
            }
            routes::USERS => Some(Value::Null),
            routes::USER if call.method == Method::DELETE => {
                broker.0.clear();
                Some(Value::Null)
            }
            _ => None,
        }
    };
    with_broker(&server, answer, async {
        let asked = || broker.lock().unwrap().1;
        let path = "/api/v1/namespaces/shop/pods/orders-0";
        let mut restarted = server.object(path).unwrap();
        restarted["status"]["containerStatuses"][0]["containerID"] = json!("containerd://second");
        let mut replaced = restarted.clone();
        replaced["metadata"]["uid"] = json!("q");
        for pod in [restarted, replaced] {
            let owner = Some(Owner { name: "shop/billing".to_owned(), uid: "gone".to_owned() });
            let declared = UserDeclared {
                owner,
                password_version: "1".to_owned(),
                permissions: Vec::new(),
                restrictions: Default::default(),
                tags: Vec::new(),
            };
            broker.lock().unwrap().0.push(UserView { name: "billing".to_owned(), declared: Some(declared) });
            server.keep(path, pod);
            sleep(MINUTE).await;
            assert!(broker.lock().unwrap().0.is_empty(), "whoever has its password gets in");
            let before = asked();
            sleep(3 * MINUTE).await;
            assert_eq!(asked(), before, "it is at rest");
        }
    })
    .await;
}

/// Brokers that an earlier try has formed say that all is well, and keep the password of then.
#[tokio::test(start_paused = true)]
async fn a_cluster_that_was_just_formed_is_told_its_password_once() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|cluster| {
        let members = [0, 1, 2].map(|ordinal| json!({"ordinal": ordinal, "uuid": format!("uuid-{ordinal}")}));
        cluster["status"]["formation"]["members"] = json!(members);
        cluster["status"]["formation"]["complete"] = json!(false);
    });
    let calls = Arc::new(Mutex::new(Vec::<&str>::new()));
    let heard = Arc::clone(&calls);
    let answer = move |call: &InMemoryCall| {
        let mut heard = heard.lock().unwrap();
        match call.route {
            routes::NODE if heard.is_empty() => Some(json!(node(0, Phase::Starting, Some("c")))),
            routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
            routes::CLUSTER => Some(json!(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]))),
            routes::USERS_AFTER => Some(json!({"users": []})),
            routes::FORM => {
                heard.push(routes::FORM);
                Some(Value::Null)
            }
            routes::USERS if call.method == Method::PUT => {
                heard.push(routes::USERS);
                Some(Value::Null)
            }
            _ => None,
        }
    };
    with_broker(&server, answer, async {
        assert_eq!(*calls.lock().unwrap(), [routes::FORM, routes::USERS]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn who_is_to_be_shut_out_is_also_while_the_spec_cannot_be() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    // It wants the name of one that is gone, and has no password of its own.
    let successor = serde_json::to_value(user_resource("{cluster: orders}")).unwrap();
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", successor);
    // The declared users that the broker has, and the passwords that it was told.
    let broker = Arc::new(Mutex::new((Vec::<UserView>::new(), Vec::<String>::new())));
    let of_broker = Arc::clone(&broker);
    let answer = move |call: &InMemoryCall| match call.route {
        routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
        routes::CLUSTER => Some(json!(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]))),
        routes::USERS_AFTER => Some(json!({"users": of_broker.lock().unwrap().0.clone()})),
        routes::USERS if call.method == Method::PUT => {
            let user: NewUser = serde_json::from_slice(&call.body).unwrap();
            of_broker.lock().unwrap().1.push(user.password);
            Some(Value::Null)
        }
        routes::USER if call.method == Method::DELETE => {
            of_broker.lock().unwrap().0.clear();
            Some(Value::Null)
        }
        _ => None,
    };
    with_broker(&server, answer, async {
        let told = || std::mem::take(&mut broker.lock().unwrap().1);
        assert!(!told().is_empty());
        let backup = json!({"destination": {"volumeClaim": {"name": "a"}}, "retention": {"maxAge": "4w"}});
        server.ask_for("backup", backup);
        sleep(MINUTE).await;
        assert_eq!(says(&server, ConditionType::Stalled).0, Reason::Invalid.as_str());

        set_in_secret(&server, "password", "");
        sleep(MINUTE).await;
        assert!(told().is_empty(), "a password that is written nowhere lets nobody in");

        server.ask_for("paused", json!(true));
        // "new"
        set_in_secret(&server, "password", "bmV3");
        sleep(MINUTE).await;
        assert!(told().is_empty(), "it is paused");
        server.ask_for("paused", json!(false));
        sleep(MINUTE).await;
        assert_eq!(told(), ["new"], "once, as it is noted");

        let owner = Some(Owner { name: "shop/billing".to_owned(), uid: "gone".to_owned() });
        let declared = UserDeclared {
            owner,
            password_version: "1".to_owned(),
            permissions: Vec::new(),
            restrictions: Default::default(),
            tags: Vec::new(),
        };
        broker.lock().unwrap().0.push(UserView { name: "billing".to_owned(), declared: Some(declared) });
        sleep(31 * MINUTE).await;
        assert!(broker.lock().unwrap().0.is_empty(), "whoever has its password gets in");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn who_is_to_be_shut_out_is_at_the_clusters_own_brokers_and_a_foreign_one_is_told_nothing() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    // Whether it was the foreign one that was told, and what.
    let calls = Arc::new(Mutex::new(Vec::<(bool, &str)>::new()));
    let heard = Arc::clone(&calls);
    let answer = move |call: &InMemoryCall| {
        let is_foreign = call.base.contains("10.0.0.1");
        let declared =
            json!({"owner": {"name": "shop/billing", "uid": "gone"}, "passwordVersion": "1", "permissions": []});
        match call.route {
            routes::NODE if is_foreign => Some(json!(node(0, Phase::Serving, Some("another")))),
            routes::NODE => Some(json!(node(1, Phase::Serving, Some("c")))),
            routes::USERS_AFTER => Some(json!({"users": [{"name": "billing", "declared": declared}]})),
            routes::USERS | routes::USER => {
                heard.lock().unwrap().push((is_foreign, call.route));
                Some(Value::Null)
            }
            _ => None,
        }
    };
    with_broker(&server, answer, async {
        let told = || std::mem::take(&mut *calls.lock().unwrap());
        let mut own = server.object("pods/orders-0").unwrap();
        own["metadata"]["name"] = json!("orders-1");
        own["metadata"]["uid"] = json!("q");
        own["status"]["podIP"] = json!("10.0.0.2");
        server.keep("/api/v1/namespaces/shop/pods/orders-1", own);
        sleep(MINUTE).await;
        assert_eq!(says(&server, ConditionType::Ready).0, Reason::ForeignCluster.as_str());
        assert_eq!(told(), [(false, routes::USERS), (false, routes::USER)]);

        // Nor does it matter whose the StatefulSet is.
        let path = "/apis/apps/v1/namespaces/shop/statefulsets/orders";
        let mut set = server.object(path).unwrap();
        set["metadata"]["ownerReferences"] = json!([]);
        server.keep(path, set);
        // "new"
        set_in_secret(&server, "password", "bmV3");
        sleep(MINUTE).await;
        assert_eq!(says(&server, ConditionType::Ready).0, Reason::NameTaken.as_str());
        assert_eq!(told(), [(false, routes::USERS), (false, routes::USER)]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_whose_own_user_is_to_have_the_name_of_another_says_that_the_old_password_counts() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    let answer = |call: &InMemoryCall| match call.route {
        routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
        routes::CLUSTER => Some(json!(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]))),
        routes::USERS_AFTER => Some(json!({"users": []})),
        routes::USERS if call.method == Method::PUT => {
            let user: NewUser = serde_json::from_slice(&call.body).unwrap();
            let owned = AdminError::new(Refusal::Owned, "it belongs to shop/billing");
            Some(if user.name == "billing" { json!(owned) } else { Value::Null })
        }
        _ => None,
    };
    with_broker(&server, answer, async {
        // "billing"
        set_in_secret(&server, "username", "YmlsbGluZw==");
        sleep(MINUTE).await;
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!((why.as_str(), held.as_str()), (Reason::UserConflict.as_str(), "True"), "{sentence}");
        assert!(sentence.contains("'billing'") && sentence.contains("password still count"), "{sentence}");
        // "new"
        set_in_secret(&server, "username", "bmV3");
        sleep(MINUTE).await;
        assert_ne!(says(&server, ConditionType::Stalled).0, Reason::UserConflict.as_str());

        let backup = json!({"destination": {"volumeClaim": {"name": "a"}}, "retention": {"maxAge": "4w"}});
        server.ask_for("backup", backup);
        set_in_secret(&server, "username", "YmlsbGluZw==");
        sleep(MINUTE).await;
        let (why, _, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!(why, Reason::Invalid.as_str(), "{sentence}");
        assert!(sentence.contains("maxAge") && sentence.contains("password still count"), "{sentence}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_password_that_is_made_anew_is_told_only_once_it_is_written() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    let passwords = Arc::new(Mutex::new(Vec::<String>::new()));
    let of_broker = Arc::clone(&passwords);
    let answer = move |call: &InMemoryCall| match call.route {
        routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
        routes::CLUSTER => Some(json!(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]))),
        routes::USERS_AFTER => Some(json!({"users": []})),
        routes::USERS if call.method == Method::PUT => {
            of_broker.lock().unwrap().push(serde_json::from_slice::<NewUser>(&call.body).unwrap().password);
            Some(Value::Null)
        }
        _ => None,
    };
    with_broker(&server, answer, async {
        let told = || std::mem::take(&mut *passwords.lock().unwrap());
        let before = told();
        server.set(Weather::RefusesOne("secrets/orders-default-user", refusal(422, "it is immutable")));
        set_in_secret(&server, "password", "");
        sleep(10 * MINUTE).await;
        assert!(told().is_empty(), "nobody could log in with it");
        server.set(Weather::Fine);
        sleep(30 * MINUTE).await;
        let after = told();
        assert!(after.len() == 1 && !before.contains(&after[0]));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_user_whose_permissions_cannot_be_gets_its_new_password_and_keeps_those_of_before() {
    let before = json!([{"virtualHost": "/", "configure": "", "write": "", "read": "^orders"}]);
    for (permission, reason) in [
        (json!({"virtualHost": "missing", "read": ".*"}), Reason::VirtualHostNotFound),
        (json!({"virtualHost": "/", "read": "("}), Reason::Invalid),
    ] {
        let server = ApiServer::new(Weather::Fine);
        server.keep_formed(|_| {});
        let mut user = serde_json::to_value(user_resource("{cluster: orders}")).unwrap();
        user["metadata"]["finalizers"] = json!([USER_FINALIZER]);
        user["spec"]["permissions"] = json!([permission]);
        let owner = json!({"name": "shop/billing", "uid": user["metadata"]["uid"]});
        server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", user);
        // The broker has the password of a Secret that was deleted.
        let had =
            json!({"name": "billing", "declared": {"owner": owner, "passwordVersion": "old", "permissions": before}});
        let taken = Arc::new(Mutex::new(Vec::<UserDeclaration>::new()));
        let of_broker = Arc::clone(&taken);
        let answer = move |call: &InMemoryCall| {
            let mut taken = of_broker.lock().unwrap();
            let mut has = had.clone();
            if let Some(last) = taken.last() {
                has["declared"]["passwordVersion"] = json!(last.password_version);
            }
            match call.route {
                routes::USERS_AFTER => Some(json!({"users": [has]})),
                routes::USER if call.method == Method::PUT => {
                    let declared: UserDeclaration = serde_json::from_slice(&call.body).unwrap();
                    if declared.permissions.iter().any(|permission| permission.virtual_host != "/") {
                        return Some(json!(AdminError::new(Refusal::NotFound, "there is no such virtual host")));
                    }
                    taken.push(declared);
                    Some(has)
                }
                _ => None,
            }
        };
        with_broker(&server, answer, async {
            sleep(10 * MINUTE).await;
            let told = taken.lock().unwrap().clone();
            assert_eq!(told.len(), 1, "the old password counts, or the new one is told again and again");
            assert_eq!(json!(told[0].permissions), before);
            let secret: Secret = serde_json::from_value(server.object("secrets/orders-user-billing").unwrap()).unwrap();
            assert_eq!(secret_text(&secret, "password").as_ref(), Some(&told[0].password));
            assert_eq!(condition(&server.object("users/billing").unwrap(), ConditionType::Ready).0, reason.as_str());
        })
        .await;
    }
}

/// A pod keeps its address in its status while its machine is silent, and another broker may be given it.
#[tokio::test(start_paused = true)]
async fn a_broker_that_answers_at_the_address_of_another_one_is_not_taken_for_that() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    let routes_asked = Arc::new(Mutex::new(Vec::<&str>::new()));
    let heard = Arc::clone(&routes_asked);
    let answer = move |call: &InMemoryCall| {
        heard.lock().unwrap().push(call.route);
        (call.route == routes::NODE).then(|| json!(node(1, Phase::Serving, Some("c"))))
    };
    with_broker(&server, answer, async {
        let asked = routes_asked.lock().unwrap().clone();
        assert!(asked.contains(&routes::NODE) && !asked.contains(&routes::CLUSTER), "{asked:?}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn mirrors_are_not_said_to_be_in_sync_while_the_spec_cannot_be() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    let answer = |call: &InMemoryCall| match call.route {
        routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
        routes::CLUSTER => Some(json!(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]))),
        routes::USERS_AFTER => Some(json!({"users": []})),
        routes::USERS => Some(Value::Null),
        _ => None,
    };
    with_broker(&server, answer, async {
        assert_eq!(says(&server, ConditionType::ReplicationHealthy).1, "True");
        let backup = json!({"destination": {"volumeClaim": {"name": "a"}}, "retention": {"maxAge": "4w"}});
        server.ask_for("backup", backup);
        sleep(MINUTE).await;
        assert_eq!(says(&server, ConditionType::ReplicationHealthy).1, "Unknown", "whatever becomes of them");
        assert!(server.cluster()["status"]["shards"].is_null());
    })
    .await;
}
