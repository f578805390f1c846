//! Users, topics and backups that are deleted, and may not go before the brokers were told; and those whose cluster is away.
//! Clusters that may not go before their volumes are deleted, or nobody's.

use std::{sync::Arc, time::Duration};

use ferrymq_api::{ConditionType, Reason};
use kube::runtime::reflector::ObjectRef;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    condition, refusal, under,
};
use crate::{
    context::Context,
    fixture::{context_with_client, topic_resource, user_resource},
    message_queue::{apply, dereference::Observed, reconcile},
    names::{BACKUP_FINALIZER, TOPIC_FINALIZER, USER_FINALIZER, VOLUMES_FINALIZER},
    objects::{Kind, Object},
};

/// A user `billing` of the cluster.
fn keep_user(server: &ApiServer, change: impl FnOnce(&mut Value)) {
    let mut user = serde_json::to_value(user_resource("{cluster: orders}")).unwrap();
    change(&mut user);
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", user);
}

#[tokio::test(start_paused = true)]
async fn a_user_whose_cluster_is_away_costs_little_more_than_one_attempt_a_minute() {
    let server = ApiServer::new(Weather::Fine);
    keep_user(&server, |_| {});
    under(&server, async {
        sleep(10 * MINUTE).await;
        let reads = server.reads_of("users/billing");
        assert!(
            (5..25).contains(&reads),
            "{reads} reads in ten minutes; a thousand users are a thousand times as many"
        );
    })
    .await;
}

pub(super) fn keep_namespace(server: &ApiServer) {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    server.keep("/api/v1/namespaces/shop", namespace);
}

/// A user whose resource was deleted, and that the cluster may know.
pub(super) fn keep_deleted_user(server: &ApiServer) {
    keep_namespace(server);
    keep_user(server, |user| {
        user["metadata"]["deletionTimestamp"] = json!("2026-11-22T12:00:00Z");
        user["metadata"]["finalizers"] = json!([USER_FINALIZER]);
    });
}

/// No broker answers, so none was told: whoever has its password would get in for ever.
async fn is_not_let_go(server: &Arc<ApiServer>) {
    under(server, async {
        sleep(Duration::from_secs(180)).await;
        let user = server.object("users/billing").unwrap();
        assert_eq!(user["metadata"]["finalizers"], json!([USER_FINALIZER]));
        let (_, _, why) = condition(&user, ConditionType::Ready);
        assert!(why.starts_with("the deletion waits"), "{why}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_user_that_was_deleted_is_not_let_go_because_its_cluster_is_not_known_yet() {
    let server = ApiServer::new(Weather::Withholds("messagequeues"));
    server.keep_formed(|_| {});
    keep_deleted_user(&server);
    is_not_let_go(&server).await;
}

#[tokio::test(start_paused = true)]
async fn a_user_that_was_deleted_is_not_let_go_while_its_cluster_comes_back_on_its_volumes() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|cluster| cluster["status"]["formation"]["complete"] = json!(false));
    keep_deleted_user(&server);
    is_not_let_go(&server).await;
}

#[tokio::test(start_paused = true)]
async fn a_user_that_was_deleted_waits_for_brokers_that_were_never_found_unless_there_are_none_or_its_namespace_goes() {
    for (has_pod, namespace_goes, waits) in [(true, false, true), (false, false, false), (true, true, false)] {
        let server = ApiServer::new(Weather::Fine);
        // What the API server gives a resource that was just made.
        server.keep_formed(|cluster| cluster["status"] = json!({"observedGeneration": -1}));
        let left = |version: &str, kind: &str, name: &str| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "shop", "uid": name}});
        server.keep("/apis/apps/v1/namespaces/shop/statefulsets/orders", left("apps/v1", "StatefulSet", "orders"));
        if has_pod {
            server.keep("/api/v1/namespaces/shop/pods/orders-0", left("v1", "Pod", "orders-0"));
        }
        keep_deleted_user(&server);
        // No watch tells this operator of the status that it writes: for its users the cluster was never looked at.
        is_not_let_go(&server).await;
        assert_eq!(condition(&server.cluster(), ConditionType::Ready).0, Reason::NameTaken.as_str());
        if namespace_goes {
            keep_going_namespace(&server);
        }
        under(&server, sleep(MINUTE)).await;
        let finalizers = server.object("users/billing").unwrap()["metadata"]["finalizers"].clone();
        assert_eq!(finalizers == json!([USER_FINALIZER]), waits, "{has_pod}, {namespace_goes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_to_stay_is_not_left_in_the_name_of_a_resource_that_is_gone() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    keep_deleted_user(&server);
    let mut user = server.object("users/billing").unwrap();
    user["spec"]["deletionPolicy"] = json!("Retain");
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", user);
    is_not_let_go(&server).await;
}

/// Its brokers could never remove what is in the archive: they know of none.
#[tokio::test(start_paused = true)]
async fn a_backup_that_was_deleted_is_let_go_where_its_cluster_is_archived_no_more() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    keep_namespace(&server);
    let backup = json!({
        "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup",
        "metadata": {
            "name": "nightly", "namespace": "shop", "uid": "b", "deletionTimestamp": "2026-11-22T12:00:00Z",
            "finalizers": [BACKUP_FINALIZER],
        },
        "spec": {"cluster": "orders", "deletionPolicy": "Delete"},
    });
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/backups/nightly", backup);
    under(&server, async {
        sleep(3 * MINUTE).await;
        let backup = server.object("backups/nightly").unwrap();
        assert_eq!(backup["metadata"]["finalizers"], json!([]));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_user_that_was_deleted_is_not_let_go_because_its_spec_cannot_be() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    keep_deleted_user(&server);
    // Somebody had changed that before: no rule of admission sees how much memory it takes.
    let mut user = server.object("users/billing").unwrap();
    user["spec"]["permissions"] = json!([{"virtualHost": "/", "read": "\\pL{500}"}]);
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/users/billing", user);
    is_not_let_go(&server).await;
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_to_go_with_its_messages_is_not_let_go_because_its_spec_cannot_be() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    server.keep("/api/v1/namespaces/shop", namespace);
    let mut topic = serde_json::to_value(topic_resource("{cluster: orders, deletionPolicy: Delete}")).unwrap();
    // That is the name of its partition, which no rule of admission sees.
    topic["spec"]["partitions"] = json!(1);
    topic["spec"]["queues"] = json!([{"name": "order-created-0"}]);
    topic["metadata"]["deletionTimestamp"] = json!("2026-11-22T12:00:00Z");
    topic["metadata"]["finalizers"] = json!([TOPIC_FINALIZER]);
    server.keep("/apis/ferrymq.io/v1alpha1/namespaces/shop/topics/order-created", topic);
    under(&server, async {
        sleep(Duration::from_secs(180)).await;
        let topic = server.object("topics/order-created").unwrap();
        assert_eq!(topic["metadata"]["finalizers"], json!([TOPIC_FINALIZER]), "its messages stay for ever");
    })
    .await;
}

const TOPICS: usize = 100;

/// So many topics that the brokers know, which were deleted or not.
fn keep_topics(server: &ApiServer, are_deleted: bool) {
    for number in 0..TOPICS {
        let mut topic = serde_json::to_value(topic_resource("{cluster: orders, deletionPolicy: Delete}")).unwrap();
        topic["metadata"]["name"] = json!(format!("t-{number}"));
        topic["metadata"]["uid"] = json!(format!("uid-{number}"));
        topic["metadata"]["creationTimestamp"] = json!("2026-11-22T11:00:00Z");
        topic["metadata"]["finalizers"] = json!([TOPIC_FINALIZER]);
        if are_deleted {
            topic["metadata"]["deletionTimestamp"] = json!("2026-11-22T12:00:00Z");
        }
        server.keep(&format!("/apis/ferrymq.io/v1alpha1/namespaces/shop/topics/t-{number}"), topic);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_does_not_go_by_a_policy_that_only_a_watch_still_has() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    keep_namespace(&server);
    let path = "/apis/ferrymq.io/v1alpha1/namespaces/shop/topics/order-created";
    let mut topic = serde_json::to_value(topic_resource("{cluster: orders, deletionPolicy: Delete}")).unwrap();
    topic["metadata"]["deletionTimestamp"] = json!("2026-11-22T12:00:00Z");
    topic["metadata"]["finalizers"] = json!([TOPIC_FINALIZER]);
    server.keep(path, topic.clone());
    under(&server, async {
        sleep(Duration::from_secs(10)).await;
        assert_eq!(server.object(path).unwrap()["metadata"]["finalizers"], json!([TOPIC_FINALIZER]));
        topic["spec"]["deletionPolicy"] = json!("Retain");
        server.keep(path, topic);
        sleep(2 * MINUTE).await;
    })
    .await;
    let finalizers = server.object(path).unwrap()["metadata"]["finalizers"].clone();
    assert_eq!(finalizers, json!([]), "it waits for a broker that would delete its queues");
}

fn keep_going_namespace(server: &ApiServer) {
    let metadata = json!({"name": "shop", "deletionTimestamp": "2026-11-22T12:00:00Z"});
    server.keep("/api/v1/namespaces/shop", json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}));
}

#[tokio::test(start_paused = true)]
async fn topics_say_that_their_cluster_is_gone_unless_their_namespace_goes() {
    for (keep, writes) in [(keep_namespace as fn(&ApiServer), TOPICS), (keep_going_namespace, 0)] {
        let server = ApiServer::new(Weather::Fine);
        server.remove("messagequeues/orders");
        keep(&server);
        keep_topics(&server, false);
        under(&server, async { sleep(Duration::from_millis(900)).await }).await;
        assert_eq!((server.writes_of("/topics/"), server.events()), (writes, writes));
        assert!(server.reads_of("namespaces/shop") < TOPICS / 2);
    }
}

#[tokio::test(start_paused = true)]
async fn topics_that_go_with_their_cluster_or_their_namespace_cost_the_removal_of_their_finalizers() {
    for cluster_is_gone in [true, false] {
        let server = ApiServer::new(Weather::Fine);
        if cluster_is_gone {
            server.remove("messagequeues/orders");
            keep_namespace(&server);
        } else {
            server.keep_formed(|_| {});
            keep_going_namespace(&server);
        }
        keep_topics(&server, true);
        under(&server, async { sleep(Duration::from_millis(900)).await }).await;
        assert_eq!(server.object("topics/t-7").unwrap()["metadata"]["finalizers"], json!([]));
        assert_eq!(server.writes_of("/topics/"), TOPICS);
        assert!(server.reads_of("namespaces/shop") < TOPICS / 2);
    }
}

const CLAIM: &str = "/api/v1/namespaces/shop/persistentvolumeclaims/data-orders-0";

/// How many finalizers the cluster has, and how many owners its claim if that is there, when an operator has run for a minute
/// after this change.
async fn held_after(server: &Arc<ApiServer>, change: impl FnOnce(&mut Value)) -> (usize, Option<usize>) {
    server.keep_formed(change);
    under(server, sleep(MINUTE)).await;
    let count = |list: &Value| list.as_array().map_or(0, Vec::len);
    let owners = server.object(CLAIM).map(|claim| count(&claim["metadata"]["ownerReferences"]));
    (count(&server.cluster()["metadata"]["finalizers"]), owners)
}

fn with_claim(weather: Weather) -> Arc<ApiServer> {
    let server = ApiServer::new(weather);
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "status": {"phase": "Bound"},
        "metadata": {"name": "data-orders-0", "namespace": "shop", "uid": "c"},
    });
    server.keep(CLAIM, claim);
    server
}

fn reclaims(policy: &'static str) -> impl FnOnce(&mut Value) {
    move |cluster| cluster["spec"]["storage"]["reclaimPolicy"] = json!(policy)
}

fn is_deleted_with(policy: &'static str) -> impl FnOnce(&mut Value) {
    move |cluster| {
        reclaims(policy)(cluster);
        cluster["metadata"]["deletionTimestamp"] = json!("2026-11-22T12:00:00Z");
    }
}

/// With a cluster that has run for a minute, and whose volume is to go with it.
async fn with_claim_that_goes() -> Arc<ApiServer> {
    let server = with_claim(Weather::Fine);
    assert_eq!(held_after(&server, reclaims("Delete")).await, (1, Some(0)), "the garbage collector reads no policy");
    server
}

/// With a cluster as an earlier version left it: the owner of its claim.
fn with_owned_claim(weather: Weather) -> Arc<ApiServer> {
    let server = with_claim(weather);
    let mut claim = server.object(CLAIM).unwrap();
    claim["metadata"]["ownerReferences"] = json!([
        {"apiVersion": "ferrymq.io/v1alpha1", "kind": "MessageQueue", "name": "orders", "uid": "uid-of-orders"}
    ]);
    server.keep(CLAIM, claim);
    server.keep_formed(|cluster| cluster["metadata"]["finalizers"] = json!([VOLUMES_FINALIZER]));
    server
}

fn denies(object: &'static str) -> Weather {
    Weather::RefusesOne(object, refusal(400, "admission webhook \"no.example\" denied the request: not on a Sunday"))
}

#[tokio::test(start_paused = true)]
async fn a_cluster_goes_only_when_its_last_policy_is_carried_out() {
    let unreadable = json!([{"name": "mqtt", "protocol": "mqtt", "port": 1883}]);
    for (field, value) in [("paused", json!(false)), ("paused", json!(true)), ("listeners", unreadable)] {
        for (policy, claim) in [("Retain", Some(0)), ("Delete", None), ("OfALaterVersion", Some(0))] {
            for server in [with_claim_that_goes().await, with_owned_claim(Weather::Fine)] {
                server.ask_for(field, value.clone());
                let after = held_after(&server, is_deleted_with(policy)).await;
                assert_eq!(after, (0, claim), "{policy}, {field}: {value}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_held_while_its_volumes_are_to_go_and_until_they_are_deleted() {
    let server = with_claim(denies("messagequeues/orders"));
    assert_eq!(held_after(&server, reclaims("Retain")).await, (0, Some(0)));
    assert_eq!(held_after(&server, reclaims("Delete")).await, (0, Some(0)));
    server.set(Weather::Fine);
    assert_eq!(held_after(&server, reclaims("Delete")).await, (1, Some(0)));
    assert_eq!(held_after(&server, reclaims("Retain")).await, (0, Some(0)));
    assert_eq!(held_after(&server, reclaims("Delete")).await, (1, Some(0)));
    server.set(denies("statefulsets/orders"));
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (1, Some(0)), "the claim would be made again");
    server.set(denies(CLAIM));
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (1, Some(0)));
    assert!(!server.has("statefulsets/orders"));
    server.set(Weather::Fine);
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (0, None));
}

#[tokio::test(start_paused = true)]
async fn the_owner_that_an_earlier_version_gave_a_claim_is_taken_off_and_its_cluster_held_until_then() {
    let server = with_owned_claim(Weather::Fine);
    server.ask_for("paused", json!(true));
    assert_eq!(held_after(&server, reclaims("Delete")).await, (1, Some(0)));
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (0, None));
    let server = with_owned_claim(denies(CLAIM));
    assert_eq!(held_after(&server, reclaims("Retain")).await, (1, Some(1)));
    assert_eq!(held_after(&server, is_deleted_with("Retain")).await, (1, Some(1)));
}

#[tokio::test(start_paused = true)]
async fn volumes_stay_where_their_cluster_is_deleted_without_what_it_owns() {
    let server = with_claim_that_goes().await;
    server.keep_formed(|cluster| cluster["metadata"]["finalizers"] = json!([VOLUMES_FINALIZER, "orphan"]));
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (1, Some(0)));
    assert_eq!(server.cluster()["metadata"]["finalizers"], json!(["orphan"]));
    assert!(server.has("statefulsets/orders"));

    // Kubernetes was done with it before the operator looked.
    let server = with_claim_that_goes().await;
    let path = "/apis/apps/v1/namespaces/shop/statefulsets/orders";
    let mut set = server.object(path).unwrap();
    set["metadata"]["ownerReferences"] = json!([]);
    server.keep(path, set);
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (0, Some(0)));
    assert!(server.has(path));
}

fn context_of(server: &Arc<ApiServer>) -> Context {
    context_with_client(server.client())
}

#[tokio::test(start_paused = true)]
async fn what_was_read_of_a_cluster_is_not_kept_after_a_write_has_failed() {
    let server = ApiServer::new(Weather::Conflicts);
    let (context, key) = (Arc::new(context_of(&server)), ObjectRef::new("orders").within("shop"));
    context.snapshots.keep(&key, context.snapshots.begin(&key), Observed::default());
    let cluster = Arc::new(serde_json::from_value(server.cluster()).unwrap());
    assert!(reconcile(cluster, Arc::clone(&context)).await.unwrap_err().is_conflict());
    assert!(context.snapshots.get(&key).is_none());
}

#[tokio::test(start_paused = true)]
async fn volumes_stay_where_writes_were_under_way_as_their_cluster_was_deleted_without_what_it_owns() {
    let server = with_claim_that_goes().await;
    let context = context_of(&server);
    for (kind, name, all) in [
        (Kind::ConfigMap, "orders-config", "/api/v1/namespaces/shop/configmaps"),
        (Kind::StatefulSet, "orders", "/apis/apps/v1/namespaces/shop/statefulsets"),
    ] {
        let path = format!("{all}/{name}");
        let read = server.object(&path).unwrap();
        let (mut orphan, mut wanted) = (read.clone(), read.clone());
        orphan["metadata"]["ownerReferences"] = json!([]);
        server.keep(&path, orphan);
        wanted["metadata"].as_object_mut().unwrap().remove("resourceVersion");
        let object = Object::new(kind, name.to_owned(), &wanted).unwrap();
        let _ = apply::one("shop", &object, Some(&read), &context).await;
    }
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (0, Some(0)));
}

#[tokio::test(start_paused = true)]
async fn what_else_has_lost_its_owner_keeps_the_volumes_where_stateful_set_and_config_map_are_gone() {
    for (are_gone, is_orphan, claim) in [(true, true, Some(0)), (true, false, None), (false, true, None)] {
        let server = with_claim_that_goes().await;
        if are_gone {
            server.remove("statefulsets/orders");
            server.remove("configmaps/orders-config");
        }
        if is_orphan {
            let path = "/api/v1/namespaces/shop/secrets/orders-token";
            let mut secret = server.object(path).unwrap();
            secret["metadata"]["ownerReferences"] = json!([]);
            server.keep(path, secret);
        }
        assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (0, claim), "{are_gone}, {is_orphan}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_stays_that_its_cluster_never_took_for_its_own() {
    let server = with_claim(Weather::Fine);
    server.keep_formed(|cluster| cluster["metadata"]["finalizers"] = json!([VOLUMES_FINALIZER]));
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (0, Some(0)));
}

#[tokio::test(start_paused = true)]
async fn no_volume_goes_while_the_broker_on_one_that_was_given_has_not_answered() {
    let (before, after) = ("2026-11-22T11:00:00Z", "2026-11-22T12:00:01Z");
    let chosen = json!({"pv.kubernetes.io/bound-by-controller": "yes"});
    let (own, named) = (json!({"volumeName": "pvc-d"}), json!({"volumeName": "v"}));
    let cloned = json!({"volumeName": "pvc-d", "dataSource": {"kind": "PersistentVolumeClaim", "name": "other"}});
    for (made, annotations, spec, stay) in [
        (after, chosen.clone(), own.clone(), false),
        (before, json!({}), json!({}), false),
        (before, chosen.clone(), own, true),
        (after, chosen.clone(), named.clone(), true),
        (after, json!({}), named, true),
        (after, json!({}), json!({"selector": {"matchLabels": {"restored": "1"}}}), true),
        (after, chosen, cloned, true),
    ] {
        let server = with_claim(Weather::Fine);
        let path = "/api/v1/namespaces/shop/persistentvolumeclaims/data-orders-1";
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": spec,
            "metadata": {
                "name": "data-orders-1", "namespace": "shop", "uid": "d", "creationTimestamp": made,
                "annotations": annotations,
            },
        });
        server.keep(path, claim.clone());
        held_after(&server, reclaims("Delete")).await;
        assert_eq!(held_after(&server, is_deleted_with("Delete")).await.0, 0);
        assert_eq!((server.has(CLAIM), server.has(path)), (stay, stay), "{claim}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_volume_goes_where_one_that_was_given_has_a_mark_that_may_be_a_copy() {
    let server = with_claim_that_goes().await;
    let path = "/api/v1/namespaces/shop/persistentvolumeclaims/data-orders-1";
    let mut copy = server.object(CLAIM).unwrap();
    copy["metadata"]["name"] = json!("data-orders-1");
    copy["metadata"]["uid"] = json!("d");
    copy["spec"] = json!({"volumeName": "pvc-c"});
    server.keep(path, copy);
    assert_eq!(held_after(&server, is_deleted_with("Delete")).await, (0, Some(0)));
    assert!(server.has(path));
}

#[tokio::test(start_paused = true)]
async fn volumes_do_not_go_by_a_policy_that_only_a_watch_still_has() {
    let server = with_claim_that_goes().await;
    server.keep_formed(is_deleted_with("Delete"));
    server.set(denies(CLAIM));
    under(&server, async {
        sleep(Duration::from_secs(10)).await;
        server.keep_formed(reclaims("Retain"));
        server.set(Weather::Fine);
        sleep(2 * MINUTE).await;
    })
    .await;
    assert!(server.has(CLAIM));
    assert_eq!(server.cluster()["metadata"]["finalizers"], json!([]));
}
