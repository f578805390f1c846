//! Which backups count, and which pod says whether one can be restored.

use std::{sync::Arc, time::Duration};

use ferrymq_api::{ConditionType, Reason};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    condition, refusal, under,
};
use crate::names::{self, BACKUP_FINALIZER, SCHEDULED_LABEL, VERIFY_ANNOTATION};

const THREE: [&str; 3] = ["first", "second", "third"];

/// With three backups that are to be verified, and so slow that each would look for pods before any has made one.
fn asked_for_three() -> Arc<ApiServer> {
    let server = ApiServer::new(Weather::Slow(Duration::from_millis(200)));
    server.keep_formed(|cluster| cluster["spec"]["backup"] = json!({"destination": {"volumeClaim": {"name": "a"}}}));
    for name in THREE {
        let complete = json!({"type": "Complete", "status": "True", "reason": "BackupCompleted", "message": "",
            "lastTransitionTime": "2026-11-22T12:00:00Z"});
        let backup = json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
            "metadata": {"name": name, "namespace": "shop", "uid": name, "annotations": {VERIFY_ANNOTATION: "once"}},
            "status": {"conditions": [complete]},
        });
        server.keep(&format!("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/{name}"), backup);
    }
    server
}

fn with_pods(server: &ApiServer) -> Vec<&'static str> {
    THREE.into_iter().filter(|name| server.has(&format!("pods/{name}-verify"))).collect()
}

fn change_pod(server: &ApiServer, backup: &str, change: impl FnOnce(&mut Value)) {
    let path = format!("/api/v1/namespaces/shop/pods/{backup}-verify");
    let mut pod = server.object(&path).unwrap();
    change(&mut pod);
    server.keep(&path, pod);
}

fn two_hours_ago() -> Value {
    json!(Timestamp::from_second(Timestamp::now().as_second() - 7200).unwrap().to_string())
}

#[tokio::test(start_paused = true)]
async fn the_third_backup_of_a_cluster_says_that_it_waits_for_its_turn() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|cluster| cluster["spec"]["backup"] = json!({"destination": {"volumeClaim": {"name": "a"}}}));
    for name in THREE {
        let backup = json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
            "metadata": {"name": name, "namespace": "shop", "uid": name, "finalizers": [BACKUP_FINALIZER]},
        });
        server.keep(&format!("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/{name}"), backup);
    }
    under(&server, async {
        sleep(MINUTE).await;
        let waits = THREE.map(|name| {
            let (_, _, why) = condition(&server.object(&format!("backups/{name}")).unwrap(), ConditionType::Complete);
            why.contains("waits for its turn, after Backup second")
        });
        assert_eq!(waits, [false, false, true]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn backups_of_a_cluster_have_a_pod_one_after_the_other_however_that_fares() {
    let refused = json!({"phase": "Failed", "reason": "DeadlineExceeded"});
    // The last could not look, and is made again.
    for status in [json!({"phase": "Succeeded"}), refused, json!({"phase": "Failed"})] {
        let server = asked_for_three();
        under(&server, async {
            let mut had = Vec::new();
            for _ in THREE {
                sleep(MINUTE).await;
                let pods = with_pods(&server);
                assert!(pods.len() == 1 && !had.contains(&pods[0]), "{status}: {pods:?} after {had:?}");
                had.push(pods[0]);
                for name in THREE.into_iter().filter(|name| !had.contains(name)) {
                    let backup = server.object(&format!("backups/{name}")).unwrap();
                    let (_, _, why) = condition(&backup, ConditionType::RestoreVerified);
                    assert!(why.contains("waits for its turn"), "{name}: {why}");
                }
                change_pod(&server, pods[0], |pod| {
                    pod["metadata"]["creationTimestamp"] = two_hours_ago();
                    pod["status"] = status.clone();
                });
            }
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_goes_to_the_machine_of_a_single_broker_where_no_other_can_mount_the_archive() {
    let beside = json!({"requiredDuringSchedulingIgnoredDuringExecution": [
        {"labelSelector": {"matchLabels": names::selector("orders")}, "topologyKey": "kubernetes.io/hostname"},
    ]});
    // A cluster that is stopped has no broker to wait for.
    for (replicas, mode, wanted) in
        [(1, "ReadWriteOnce", beside), (1, "ReadWriteMany", Value::Null), (0, "ReadWriteOnce", Value::Null)]
    {
        let server = asked_for_three();
        server.ask_for("replicas", json!(replicas));
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "status": {"phase": "Bound"},
            "metadata": {"name": "a", "namespace": "shop", "uid": "a"}, "spec": {"accessModes": [mode]},
        });
        server.keep("/api/v1/namespaces/shop/persistentvolumeclaims/a", claim);
        under(&server, async {
            sleep(MINUTE).await;
            let pod = server.object(&format!("pods/{}-verify", with_pods(&server)[0])).unwrap();
            assert_eq!(pod["spec"]["affinity"]["podAffinity"], wanted, "{replicas} on {mode}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_backup_goes_on_saying_why_its_pod_is_refused() {
    let server = asked_for_three();
    let quota = json!({"kind": "Status", "code": 403, "reason": "Forbidden", "message": "exceeded quota"});
    server.set(Weather::RefusesOne("/pods", quota));
    under(&server, async {
        sleep(MINUTE).await;
        let said = THREE.map(|name| {
            let backup = server.object(&format!("backups/{name}")).unwrap();
            let (_, _, why) = condition(&backup, ConditionType::RestoreVerified);
            why.contains("exceeded quota")
        });
        assert_eq!(said.into_iter().filter(|it| *it).count(), 1);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn no_backup_waits_for_ever_for_a_pod_that_does_not_go_or_that_nobody_asks_for() {
    for is_taken_back in [true, false] {
        let server = asked_for_three();
        under(&server, async {
            sleep(MINUTE).await;
            let first = with_pods(&server)[0];
            if is_taken_back {
                let path = format!("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/{first}");
                let mut backup = server.object(&path).unwrap();
                backup["metadata"]["annotations"] = json!({});
                server.keep(&path, backup);
            } else {
                change_pod(&server, first, |pod| pod["metadata"]["deletionTimestamp"] = two_hours_ago());
            }
            sleep(MINUTE).await;
            let pods = with_pods(&server);
            assert_eq!(pods.contains(&first), !is_taken_back);
            assert_eq!(pods.iter().filter(|name| **name != first).count(), 1, "{pods:?}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_answers_only_the_request_that_it_was_made_for() {
    let done = json!({"phase": "Succeeded"});
    // The sidecar of a mesh keeps it running.
    let meshed = json!({"phase": "Running", "containerStatuses": [{"name": "verify", "image": "", "imageID": "",
        "ready": false, "restartCount": 0, "state": {"terminated": {"exitCode": 0}}}]});
    for (request, status, verdict) in [("once", &done, "True"), ("once", &meshed, "True"), ("twice", &done, "Unknown")]
    {
        let server = ApiServer::new(Weather::Fine);
        let owner = json!({"apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "name": "nightly", "uid": "b",
            "controller": true});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "status": status,
            "metadata": {"name": "nightly-verify", "namespace": "shop", "uid": "p", "ownerReferences": [owner],
                "annotations": {VERIFY_ANNOTATION: "once"}}});
        server.keep("/api/v1/namespaces/shop/pods/nightly-verify", pod);
        let complete = json!({"type": "Complete", "status": "True", "reason": "BackupCompleted", "message": "",
            "lastTransitionTime": "2026-11-22T12:00:00Z"});
        let backup = json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
            "metadata": {"name": "nightly", "namespace": "shop", "uid": "b", "annotations": {VERIFY_ANNOTATION: request}},
            "status": {"conditions": [complete]},
        });
        server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/nightly", backup);
        under(&server, async {
            sleep(MINUTE).await;
            let (_, held, why) = condition(&server.object("backups/nightly").unwrap(), ConditionType::RestoreVerified);
            assert_eq!(held, verdict, "{request}: {why}");
            assert!(!server.has("pods/nightly-verify"), "{request}: it is in the way of the next one");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn backups_of_before_count_for_a_cluster_that_was_found_on_its_volumes_and_not_for_a_new_one() {
    let formed_anew = json!([{"ordinal": 0, "uuid": "u"}]);
    for (members, reason) in [(json!([]), Reason::BackupCompleted), (formed_anew, Reason::NoBackup)] {
        let server = ApiServer::new(Weather::Fine);
        server.keep_formed(|cluster| {
            cluster["spec"]["backup"] = json!({"destination": {"volumeClaim": {"name": "a"}}});
            cluster["status"]["formation"]["members"] = members;
        });
        let before = "2026-11-01T02:00:00Z";
        let complete = json!({"type": "Complete", "status": "True", "reason": "BackupCompleted", "message": "",
            "lastTransitionTime": before});
        let backup = json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
            "metadata": {"name": "nightly", "namespace": "shop", "uid": "b", "creationTimestamp": before},
            "status": {"completionTime": before, "conditions": [complete]},
        });
        server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/nightly", backup);
        under(&server, async {
            sleep(MINUTE).await;
            let cluster = server.cluster();
            assert_eq!(condition(&cluster, ConditionType::BackupHealthy).0, reason.as_str());
            assert_eq!(cluster["status"]["backup"].is_null(), reason == Reason::NoBackup);
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_backup_goes_for_one_that_only_the_watch_still_takes_for_good() {
    let path = |name: &str| format!("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/{name}");
    let plan = |last: u8| json!({"destination": {"volumeClaim": {"name": "a"}}, "retention": {"last": last}});
    for is_deleted in [true, false] {
        let server = ApiServer::new(Weather::Fine);
        server.keep_formed(|cluster| cluster["spec"]["backup"] = plan(3));
        for (name, day) in [("first", 23), ("second", 24), ("third", 25)] {
            let time = format!("2026-11-{day}T02:00:00Z");
            let complete = json!({"type": "Complete", "status": "True", "reason": "BackupCompleted", "message": "",
                "lastTransitionTime": time});
            let backup = json!({
                "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
                "metadata": {"name": name, "namespace": "shop", "uid": name, "creationTimestamp": time,
                    "labels": {SCHEDULED_LABEL: day.to_string()}},
                "status": {"completionTime": time, "conditions": [complete]},
            });
            server.keep(&path(name), backup);
        }
        under(&server, async {
            sleep(MINUTE).await;
            assert_eq!(server.reads_of("shop/backups"), 0, "nothing is asked while none is to go");
            if is_deleted {
                server.remove("backups/third");
            } else {
                let mut refused = server.object("backups/third").unwrap();
                refused["status"]["verification"] = json!({"request": "once", "time": "2026-11-25T03:00:00Z"});
                server.keep(&path("third"), refused);
            }
            server.ask_for("backup", plan(1));
            sleep(MINUTE).await;
            assert!(!server.has("backups/first"), "the retention goes on");
            assert!(server.has("backups/second"), "the last good one is gone; deleted: {is_deleted}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_retention_goes_on_while_a_quota_refuses_the_next_backup() {
    let quota = "exceeded quota: small, requested: count/backups.ferrymq.io=1";
    let server = ApiServer::new(Weather::RefusesOne("shop/backups", refusal(403, quota)));
    server.keep_formed(|cluster| {
        cluster["spec"]["backup"] =
            json!({"destination": {"volumeClaim": {"name": "a"}}, "schedule": "0 2 1 1 *", "retention": {"last": 1}});
    });
    for (name, day) in [("first", 23), ("second", 24)] {
        let time = format!("2026-11-{day}T02:00:00Z");
        let complete = json!({"type": "Complete", "status": "True", "reason": "BackupCompleted", "message": "",
            "lastTransitionTime": time});
        // By their labels they were due in 1970: the next one is, whatever the time is now.
        let backup = json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup", "spec": {"cluster": "orders"},
            "metadata": {"name": name, "namespace": "shop", "uid": name, "creationTimestamp": time,
                "labels": {SCHEDULED_LABEL: day.to_string()}},
            "status": {"completionTime": time, "conditions": [complete]},
        });
        server.keep(&format!("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/{name}"), backup);
    }
    under(&server, async {
        sleep(MINUTE).await;
        assert!(!server.has("backups/first"), "the quota stays full, and no backup is made any more");
        assert!(server.has("backups/second"));
        let (why, _, sentence) = condition(&server.cluster(), ConditionType::Stalled);
        assert_eq!(why, Reason::QuotaExceeded.as_str(), "{sentence}");
    })
    .await;
}
