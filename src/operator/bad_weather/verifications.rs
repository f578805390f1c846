//! Which backups count, and which pod says whether one can be restored.

use ferrymq_api::{ConditionType, Reason};
use serde_json::json;
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    condition, refusal, under,
};
use crate::names::{SCHEDULED_LABEL, VERIFY_ANNOTATION};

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
