//! Stories that seeds seldom tell: a cluster whose pods are between two StatefulSets, for as long as the next one is refused, and
//! one that is deleted just after it has grown.

use std::time::Duration;

use serde_json::{Value, json};

use super::{
    admin::answer_on_this_thread,
    admission::Denial,
    judge::CLUSTER,
    kubernetes::SET,
    objects::uid,
    world::{Shared, World, lock, operate, pass},
};
use crate::{fixture::resource, names::GOES_WITH_ANNOTATION};

const MINUTE: Duration = Duration::from_secs(60);

/// The operator at work in a world, where nothing is broken by the end of the story.
async fn under(world: &Shared, story: impl Future<Output = ()>) {
    answer_on_this_thread(world);
    tokio::select! {
        biased;
        () = story => {}
        () = operate(world) => {}
    }
    assert_eq!(lock(world).judge.broken, Vec::<String>::new());
}

/// Waits for ten minutes at most.
async fn until(world: &Shared, what: &str, holds: impl Fn(&World) -> bool) {
    let mut seconds = 0;
    while !holds(&lock(world)) {
        assert!(seconds < 600, "not so after ten minutes: {what}");
        seconds += 1;
        pass(world, Duration::from_secs(1)).await;
    }
}

/// A cluster that serves.
async fn make_cluster(world: &Shared, policy: &str) {
    let spec = format!("{{replicas: 3, storage: {{size: 2Gi, reclaimPolicy: {policy}}}}}");
    lock(world).objects.put(CLUSTER, serde_json::to_value(resource(&spec)).unwrap());
    until(world, "all is as it is asked for", |world| world.unsettled().is_none()).await;
}

fn ask_for_smaller_volumes(world: &Shared, denial: Denial) {
    let mut world = lock(world);
    world.denial = denial;
    world.objects.edit(CLUSTER, |cluster| cluster["spec"]["storage"]["size"] = json!("1Gi"));
}

/// The kinds of the owners of each pod.
fn owners(world: &World) -> Value {
    let mut all = Vec::new();
    for (_, pod) in world.objects.of("pods") {
        let owners = pod["metadata"]["ownerReferences"].as_array().into_iter().flatten();
        all.push(owners.map(|owner| owner["kind"].clone()).collect::<Value>());
    }
    Value::Array(all)
}

#[tokio::test(start_paused = true)]
async fn pods_between_two_stateful_sets_go_with_their_cluster_unless_all_is_to_stay() {
    for (policy, cascade, pods, claims) in [
        ("Retain", "Background", 0, 3),
        ("Delete", "Background", 0, 0),
        ("Retain", "Orphan", 3, 3),
        ("Delete", "Orphan", 3, 3),
    ] {
        let world = World::new(1, None);
        under(&world, async {
            make_cluster(&world, policy).await;
            ask_for_smaller_volumes(&world, Denial::by_quota("statefulsets"));
            until(&world, "the StatefulSet is gone", |world| world.objects.get(SET).is_none()).await;
            lock(&world).judge_end();
            lock(&world).objects.delete(CLUSTER, &json!({"propagationPolicy": cascade})).unwrap();
            until(&world, "the cluster is gone", |world| world.objects.get(CLUSTER).is_none()).await;
            pass(&world, MINUTE).await;
        })
        .await;
        let left = ["pods", "persistentvolumeclaims"].map(|kind| lock(&world).objects.of(kind).len());
        assert_eq!(left, [pods, claims], "{policy}, {cascade}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stateful_set_goes_only_when_its_pods_have_another_owner_and_the_next_one_has_them_alone() {
    let world = World::new(1, None);
    let set = || lock(&world).objects.get(SET).map(|set| uid(set).to_owned());
    under(&world, async {
        make_cluster(&world, "Retain").await;
        let first = set();
        ask_for_smaller_volumes(&world, Denial::by_webhook("pods"));
        pass(&world, MINUTE).await;
        assert_eq!(set(), first, "its pods would be nobody's");

        lock(&world).denial = Denial::by_quota("statefulsets");
        until(&world, "the StatefulSet is gone", |world| world.objects.get(SET).is_none()).await;
        pass(&world, MINUTE).await;
        assert_eq!(owners(&lock(&world)), json!([["MessageQueue"], ["MessageQueue"], ["MessageQueue"]]));

        // Without a broker that helps out, none of these pods is replaced.
        lock(&world).denial = Denial::by_quota("pods");
        let alone = json!([["StatefulSet"], ["StatefulSet"], ["StatefulSet"]]);
        until(&world, "the pods go with their StatefulSet", |world| owners(world) == alone).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_was_made_too_late_to_be_marked_goes_with_the_others_unless_it_was_given() {
    const LATE: &str = "persistentvolumeclaims/data-orders-3";
    let paused = ("paused", json!(true));
    let unreadable = ("listeners", json!([{"name": "mqtt", "protocol": "mqtt", "port": 1883}]));
    for (policy, (field, value), is_given, left) in [
        ("Delete", &paused, false, 0),
        ("Delete", &unreadable, false, 0),
        ("Delete", &paused, true, 1),
        ("Retain", &paused, false, 4),
    ] {
        let world = World::new(1, None);
        under(&world, async {
            make_cluster(&world, policy).await;
            lock(&world).objects.edit(CLUSTER, |cluster| cluster["spec"]["replicas"] = json!(4));
            until(&world, "it has grown", |world| world.unsettled().is_none()).await;
            lock(&world).objects.edit(CLUSTER, |cluster| cluster["spec"][field] = value.clone());
            pass(&world, MINUTE).await;
            lock(&world).objects.edit(LATE, |claim| {
                claim["metadata"]["annotations"].as_object_mut().unwrap().remove(GOES_WITH_ANNOTATION);
                if is_given {
                    claim["spec"]["dataSource"] = json!({"kind": "VolumeSnapshot", "name": "another"});
                }
            });
            lock(&world).judge_end();
            lock(&world).objects.delete(CLUSTER, &json!({})).unwrap();
            until(&world, "the cluster is gone", |world| world.objects.get(CLUSTER).is_none()).await;
            pass(&world, MINUTE).await;
        })
        .await;
        assert_eq!(
            lock(&world).objects.of("persistentvolumeclaims").len(),
            left,
            "{policy}, {field}, given: {is_given}"
        );
    }
}
