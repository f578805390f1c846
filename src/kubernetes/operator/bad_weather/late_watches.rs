//! Watches that are behind: nothing is deleted by what only they, or a snapshot, still have.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use ferrymq_admin_api::{InMemory, InMemoryAnswer, InMemoryCall, Phase, routes};
use ferrymq_api::{Backup, ConditionType, MessageQueue, Reason};
use http::StatusCode;
use kube::runtime::{reflector::ObjectRef, watcher};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    partings::{keep_deleted_user, keep_namespace},
    refusal, says,
};
use crate::{
    backup,
    context::Context,
    fixture::{node, settings, shard, topic_resource, view},
    message_queue::{self, claim_users::ClaimUser, dereference},
    metrics::Stores,
    model::answered_by,
    names::{BACKUP_FINALIZER, SCHEDULED_LABEL, TOPIC_FINALIZER},
    topic, user,
    watched::{Resources, resources},
};

const CLUSTER: &str = "messagequeues/orders";
const DELETED_AT: &str = "2026-11-22T12:00:00Z";

/// An object as the API server has it now.
fn read<K: DeserializeOwned>(server: &ApiServer, object: &str) -> Arc<K> {
    Arc::new(serde_json::from_value(server.object(object).unwrap()).unwrap())
}

/// Of an operator whose watch has the cluster as it is now, and hears no more.
pub(super) fn watching(server: &Arc<ApiServer>) -> Arc<Context> {
    watching_with(server, resources().0)
}

/// The same, with this watch of backups.
fn watching_with(server: &Arc<ApiServer>, backups: Resources<Backup>) -> Arc<Context> {
    let (clusters, mut writer, _) = resources::<MessageQueue>();
    writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(server.cluster()).unwrap()));
    let stores = Stores { clusters, topics: resources().0, users: resources().0, backups };
    Arc::new(Context::new(server.client(), settings(), stores).0)
}

/// A backup, a topic and a user that were deleted with all that they have, after one reconcile each. Before that the cluster is
/// changed so, and its watch does not tell. No broker answers: who would tell one waits.
async fn deleted_after(change: impl FnOnce(&ApiServer)) -> [Value; 3] {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|cluster| cluster["spec"]["backup"] = json!({"destination": {"volumeClaim": {"name": "a"}}}));
    let context = watching(&server);
    change(&server);
    let nightly = json!({
        "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup",
        "metadata": {
            "name": "nightly", "namespace": "shop", "uid": "b", "deletionTimestamp": DELETED_AT,
            "finalizers": [BACKUP_FINALIZER],
        },
        "spec": {"cluster": "orders", "deletionPolicy": "Delete"},
    });
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/nightly", nightly);
    let mut created = serde_json::to_value(topic_resource("{cluster: orders, deletionPolicy: Delete}")).unwrap();
    created["metadata"]["deletionTimestamp"] = json!(DELETED_AT);
    created["metadata"]["finalizers"] = json!([TOPIC_FINALIZER]);
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/topics/order-created", created);
    keep_deleted_user(&server);
    backup::reconcile(read(&server, "backups/nightly"), Arc::clone(&context)).await.unwrap();
    topic::reconcile(read(&server, "topics/order-created"), Arc::clone(&context)).await.unwrap();
    user::reconcile(read(&server, "users/billing"), context).await.unwrap();
    ["backups/nightly", "topics/order-created", "users/billing"].map(|object| server.object(object).unwrap())
}

#[tokio::test(start_paused = true)]
async fn what_goes_with_its_cluster_tells_no_broker_though_the_watch_still_has_that() {
    let are_let_go = |all: [Value; 3]| all.map(|resource| resource["metadata"]["finalizers"] == json!([]));
    assert_eq!(are_let_go(deleted_after(|_| {}).await), [false; 3]);
    assert_eq!(are_let_go(deleted_after(|server| server.remove(CLUSTER)).await), [true; 3], "it is gone");
    let goes = |server: &ApiServer| {
        server.keep_formed(|cluster| cluster["metadata"]["deletionTimestamp"] = json!(DELETED_AT));
    };
    assert_eq!(are_let_go(deleted_after(goes).await), [true; 3], "it is being deleted");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_waits_for_a_pause_of_which_the_watch_has_not_told() {
    for resource in deleted_after(|server| server.ask_for("paused", json!(true))).await {
        assert!(resource["status"].to_string().contains("MessageQueue orders is paused"), "{resource}");
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_by_a_policy_that_is_newer_than_what_is_known_of_heirs() {
    // No broker answers: who would tell one says that it waits.
    for (watched, current, would_tell) in [
        ("Retain", "DeleteIfEmpty", false),
        ("Retain", "Delete", false),
        ("DeleteIfEmpty", "Delete", false),
        ("DeleteIfEmpty", "DeleteIfEmpty", true),
        ("Delete", "DeleteIfEmpty", true),
        ("Delete", "Delete", true),
    ] {
        let server = ApiServer::new(Weather::Fine);
        server.keep_formed(|_| {});
        keep_namespace(&server);
        let path = "/apis/ferrymq.io/v1alpha1/namespaces/shop/topics/order-created";
        let spec = format!("{{cluster: orders, deletionPolicy: {current}}}");
        let mut going = serde_json::to_value(topic_resource(&spec)).unwrap();
        going["metadata"]["deletionTimestamp"] = json!(DELETED_AT);
        going["metadata"]["finalizers"] = json!([TOPIC_FINALIZER]);
        server.keep(path, going.clone());
        going["spec"]["deletionPolicy"] = json!(watched);
        topic::reconcile(Arc::new(serde_json::from_value(going).unwrap()), watching(&server)).await.unwrap();
        let after = server.object(path).unwrap();
        assert_eq!(after["metadata"]["finalizers"], json!([TOPIC_FINALIZER]));
        assert_eq!(after["status"].to_string().contains("the deletion waits"), would_tell, "{after}");
    }
}

/// Three brokers that serve, the last of which has the only mirror of a shard. That is well when this says so.
fn brokers(is_well: Arc<AtomicBool>) -> InMemory {
    Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
        let ordinal = (0..3_u32).find(|ordinal| call.base.contains(&format!("10.0.1.{ordinal}"))).unwrap();
        let mut single = shard(2, &[3], &[3]);
        single.healthy = is_well.load(Ordering::SeqCst);
        let said = match call.route {
            routes::NODE => Some(json!(node(ordinal, Phase::Serving, Some("c")))),
            routes::CLUSTER => Some(json!(view(vec![shard(1, &[1, 2, 3], &[1, 2, 3]), single]))),
            _ => None,
        };
        Box::pin(std::future::ready(said.map(|said| (StatusCode::OK, Bytes::from(said.to_string())))))
    })
}

/// The pod of a broker, of this revision, and its claim.
fn keep_broker(server: &ApiServer, ordinal: u32, revision: &str) {
    let (name, claim_name) = (format!("orders-{ordinal}"), format!("data-orders-{ordinal}"));
    let container = json!({"name": "broker", "image": "ferrymq:1", "imageID": "", "ready": true, "restartCount": 0,
        "state": {"running": {}}});
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "shop", "uid": name, "labels": {"controller-revision-hash": revision}},
        "status": {"phase": "Running", "podIP": format!("10.0.1.{ordinal}"), "containerStatuses": [container],
            "conditions": [{"type": "Ready", "status": "True"}]},
    });
    server.keep(&format!("/api/v1/namespaces/shop/pods/{name}"), pod);
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": claim_name, "namespace": "shop", "uid": claim_name},
        "spec": {"resources": {"requests": {"storage": "1Gi"}}},
        "status": {"phase": "Bound", "capacity": {"storage": "1Gi"}},
    });
    server.keep(&format!("/api/v1/namespaces/shop/persistentvolumeclaims/{claim_name}"), claim);
}

const ARCHIVE_CLAIM: &str = "/api/v1/namespaces/shop/persistentvolumeclaims/a";

/// The claim that the cluster is archived on; somebody may have deleted it at some time.
fn keep_archive_claim(server: &ApiServer, deleted_at: Option<&str>) {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": "a", "namespace": "shop", "uid": "a", "deletionTimestamp": deleted_at},
    });
    server.keep(ARCHIVE_CLAIM, claim);
}

/// Reconciles the cluster until it has written all that there is to write, or takes a pod away; gives whether it does. Its
/// StatefulSet makes pods of the revision `new`.
async fn takes_a_pod(server: &ApiServer, context: &Arc<Context>) -> bool {
    let path = "/apis/apps/v1/namespaces/shop/statefulsets/orders";
    for _ in 0..5 {
        // What this API server answers to an eviction is not what Kubernetes does.
        let _ = Box::pin(message_queue::reconcile(read(server, CLUSTER), Arc::clone(context))).await;
        if server.writes_of("/pods/") > 0 {
            return true;
        }
        if let Some(mut set) = server.object(path) {
            set["status"] = json!({"replicas": 3, "updateRevision": "new"});
            server.keep(path, set);
        }
    }
    false
}

#[tokio::test(start_paused = true)]
async fn no_broker_is_restarted_once_the_claim_of_its_archive_is_deleted_and_the_status_names_that() {
    for state in ["is there", "is being deleted", "is not there"] {
        let server = ApiServer::new(Weather::Fine);
        server
            .keep_formed(|cluster| cluster["spec"]["backup"] = json!({"destination": {"volumeClaim": {"name": "a"}}}));
        keep_archive_claim(&server, None);
        for (ordinal, revision) in [(0, "new"), (1, "new"), (2, "old")] {
            keep_broker(&server, ordinal, revision);
        }
        let (context, is_well) = (watching(&server), Arc::new(AtomicBool::new(false)));
        let story = async {
            assert!(!takes_a_pod(&server, &context).await, "the restart waits for the shard");
            dereference::read(&read::<MessageQueue>(&server, CLUSTER), &context).await.unwrap();
            match state {
                "is being deleted" => keep_archive_claim(&server, Some(DELETED_AT)),
                "is not there" => server.remove(ARCHIVE_CLAIM),
                _ => {}
            }
            is_well.store(true, Ordering::Relaxed);
            assert_eq!(takes_a_pod(&server, &context).await, state == "is there", "the claim {state}");
            let (_, _, sentence) = says(&server, ConditionType::Stalled);
            assert_eq!(
                sentence.contains(&format!("PersistentVolumeClaim a {state}")),
                state != "is there",
                "{sentence}"
            );
        };
        answered_by(brokers(Arc::clone(&is_well)), Box::pin(story)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_claim_of_an_archive_is_not_asked_for_by_a_name_that_leads_elsewhere() {
    let server = ApiServer::new(Weather::Fine);
    let backup = json!({"destination": {"volumeClaim": {"name": "a?x=y"}}});
    server.keep_formed(|cluster| cluster["spec"]["backup"] = backup);
    keep_archive_claim(&server, None);
    let observed = dereference::read(&read::<MessageQueue>(&server, CLUSTER), &watching(&server)).await.unwrap();
    assert_eq!(server.reads_of(ARCHIVE_CLAIM), 0);
    assert!(observed.unusable_claims.contains_key("a?x=y"));
}

#[tokio::test(start_paused = true)]
async fn no_broker_is_restarted_by_a_snapshot_from_before_its_claim_was_deleted() {
    for is_deleted in [false, true] {
        let server = ApiServer::new(Weather::Fine);
        server.keep_formed(|_| {});
        for (ordinal, revision) in [(0, "new"), (1, "new"), (2, "old")] {
            keep_broker(&server, ordinal, revision);
        }
        let (context, is_well) = (watching(&server), Arc::new(AtomicBool::new(false)));
        let story = async {
            assert!(!takes_a_pod(&server, &context).await, "the restart waits for the shard");
            // One that has waited for long is looked at seldom, and what was read of it is kept.
            dereference::read(&read::<MessageQueue>(&server, CLUSTER), &context).await.unwrap();
            assert!(context.snapshots.get(&ObjectRef::new("orders").within("shop")).is_some());
            if is_deleted {
                let path = "/api/v1/namespaces/shop/persistentvolumeclaims/data-orders-2";
                let mut claim = server.object(path).unwrap();
                claim["metadata"]["deletionTimestamp"] = json!(DELETED_AT);
                server.keep(path, claim);
            }
            is_well.store(true, Ordering::SeqCst);
            assert_eq!(takes_a_pod(&server, &context).await, !is_deleted, "its claim is deleted: {is_deleted}");
        };
        answered_by(brokers(Arc::clone(&is_well)), Box::pin(story)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn another_pod_that_keeps_a_deleted_claim_is_seen_though_no_watch_tells_of_it() {
    for (name, machine, deleted_at, keeps) in [
        ("copy", Some("worker"), Some(DELETED_AT), true),
        ("copy", None, Some(DELETED_AT), false),
        ("copy", Some("worker"), None, false),
        ("orders-0", Some("worker"), Some(DELETED_AT), false),
    ] {
        let server = ApiServer::new(Weather::Fine);
        server.keep_formed(|_| {});
        keep_broker(&server, 0, "new");
        let path = "/api/v1/namespaces/shop/persistentvolumeclaims/data-orders-0";
        let mut claim = server.object(path).unwrap();
        claim["metadata"]["deletionTimestamp"] = json!(deleted_at);
        server.keep(path, claim);
        let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data-orders-0"}});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"containers": [], "nodeName": machine, "volumes": [volume]}, "status": {"phase": "Succeeded"}});
        server.keep(&format!("/api/v1/namespaces/shop/pods/{name}"), pod);
        let story = async {
            let observed =
                dereference::read(&read::<MessageQueue>(&server, CLUSTER), &watching(&server)).await.unwrap();
            let user = keeps.then(|| ClaimUser::Pod(name.to_owned()));
            assert_eq!(observed.claim_users.get(&0), user.as_ref(), "{name} {machine:?} {deleted_at:?}");
        };
        answered_by(brokers(Arc::new(AtomicBool::new(false))), Box::pin(story)).await;
    }
}

/// Two backups that the schedule made, `first` and `second`, as the API server has them from now on.
fn keep_backups(server: &ApiServer) -> [Value; 2] {
    [("first", 23), ("second", 24)].map(|(name, day)| {
        let time = format!("2026-11-{day}T02:00:00Z");
        let complete = json!({"type": "Complete", "status": "True", "reason": "BackupCompleted", "message": "",
            "lastTransitionTime": time});
        let backup = json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
            "metadata": {"name": name, "namespace": "shop", "uid": name, "creationTimestamp": time,
                "labels": {SCHEDULED_LABEL: day.to_string()}},
            "status": {"completionTime": time, "conditions": [complete]},
        });
        server.keep(&format!("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/{name}"), backup.clone());
        backup
    })
}

#[tokio::test(start_paused = true)]
async fn no_backup_goes_by_a_retention_that_only_the_watch_still_has() {
    let plan = |last: u8| json!({"destination": {"volumeClaim": {"name": "a"}}, "retention": {"last": last}});
    for last in [1, 2] {
        let server = ApiServer::new(Weather::Fine);
        server.keep_formed(|cluster| cluster["spec"]["backup"] = plan(1));
        keep_archive_claim(&server, None);
        for ordinal in 0..3 {
            keep_broker(&server, ordinal, "new");
        }
        let (backups, mut writer, whole) = resources::<Backup>();
        whole.send_replace(true);
        let context = watching_with(&server, backups);
        let story = async {
            assert!(!takes_a_pod(&server, &context).await);
            let watched = read::<MessageQueue>(&server, CLUSTER);
            dereference::read(&watched, &context).await.unwrap();
            assert!(context.snapshots.get(&ObjectRef::new("orders").within("shop")).is_some());
            server.ask_for("backup", plan(last));
            for backup in keep_backups(&server) {
                writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(backup).unwrap()));
            }
            for _ in 0..3 {
                // A status is not written over a later state of the resource.
                let _ = Box::pin(message_queue::reconcile(Arc::clone(&watched), Arc::clone(&context))).await;
            }
            assert_eq!(server.has("backups/first"), last == 2, "the spec keeps {last}");
        };
        answered_by(brokers(Arc::new(AtomicBool::new(true))), Box::pin(story)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_at_rest_stays_stalled_while_a_backup_may_not_go() {
    let denied = "admission webhook \"keep.example\" denied the request: backups stay";
    let server = ApiServer::new(Weather::RefusesOne("backups/first", refusal(400, denied)));
    let plan = json!({"destination": {"volumeClaim": {"name": "a"}}, "retention": {"last": 1}});
    server.keep_formed(|cluster| cluster["spec"]["backup"] = plan);
    keep_archive_claim(&server, None);
    for ordinal in 0..3 {
        keep_broker(&server, ordinal, "new");
    }
    let (backups, mut writer, whole) = resources::<Backup>();
    whole.send_replace(true);
    let context = watching_with(&server, backups);
    let story = async {
        assert!(!takes_a_pod(&server, &context).await);
        for backup in keep_backups(&server) {
            writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(backup).unwrap()));
        }
        for is_kept in [false, true] {
            let (watched, key) = (read::<MessageQueue>(&server, CLUSTER), ObjectRef::new("orders").within("shop"));
            context.snapshots.forget(&key);
            if is_kept {
                dereference::read(&watched, &context).await.unwrap();
                assert!(context.snapshots.get(&key).is_some());
            }
            let _ = Box::pin(message_queue::reconcile(watched, Arc::clone(&context))).await;
            let (why, _, sentence) = says(&server, ConditionType::Stalled);
            assert_eq!(why, Reason::AdmissionDenied.as_str(), "by a snapshot: {is_kept}; {sentence}");
            // The next attempt is due.
            tokio::time::advance(MINUTE).await;
        }
    };
    answered_by(brokers(Arc::new(AtomicBool::new(true))), Box::pin(story)).await;
}
