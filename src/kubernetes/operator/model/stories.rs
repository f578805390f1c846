//! Stories that seeds seldom tell: a cluster whose pods are between two StatefulSets, for as long as the next one is refused,
//! one whose volumes outgrow their StatefulSet, one that is deleted just after it has grown, one that gets another image while
//! no machine takes who is to help out, one of which a second broker ends while the first tries a bad image, one that is
//! drained while no broker is ready, and one with an eviction that was cut short.

use std::time::Duration;

use serde_json::{Value, json};

use super::{
    admin::answer_on_this_thread,
    admission::Denial,
    flaw::Flaw,
    judge::CLUSTER,
    kubernetes::{SET, image_of, is_good, is_ready},
    objects::{is_going, uid},
    world::{Shared, World, lock, operate, pass},
};
use crate::{fixture::resource, names::GOES_WITH_ANNOTATION};

const MINUTE: Duration = Duration::from_secs(60);

/// The operator at work in a world, where nothing is broken by the end of the story.
async fn under(world: &Shared, story: impl Future<Output = ()>) {
    assert_eq!(broken_by(world, story).await, Vec::<String>::new());
}

/// The operator at work in a world: what is broken by the end of the story.
async fn broken_by(world: &Shared, story: impl Future<Output = ()>) -> Vec<String> {
    answer_on_this_thread(world);
    tokio::select! {
        biased;
        () = story => {}
        () = operate(world) => {}
    }
    lock(world).judge.broken.clone()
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
async fn volumes_that_have_grown_get_a_stateful_set_of_their_size_once_all_of_that_is_admitted() {
    const SIZE: &str = "/spec/volumeClaimTemplates/0/spec/resources/requests/storage";
    let world = World::new(1, None);
    let uids = |kind: &str| -> Vec<String> {
        let all = lock(&world).objects.of(kind);
        all.iter().map(|(_, object)| uid(object).to_owned()).collect()
    };
    let alone = json!([["StatefulSet"], ["StatefulSet"], ["StatefulSet"]]);
    under(&world, async {
        make_cluster(&world, "Retain").await;
        let (first, pods) = (uids("statefulsets"), uids("pods"));
        lock(&world).objects.edit(CLUSTER, |cluster| cluster["spec"]["storage"]["size"] = json!("3Gi"));
        for denial in [Denial::by_quota("statefulsets"), Denial::by_webhook("pods")] {
            lock(&world).denial = denial;
            until(&world, "the volumes have grown", |world| world.unsettled().is_none()).await;
            pass(&world, 2 * MINUTE).await;
            assert_eq!(uids("statefulsets"), first);
            let cluster = lock(&world).objects.shared(CLUSTER).unwrap();
            let conditions = cluster["status"]["conditions"].as_array().unwrap();
            assert!(!conditions.iter().any(|it| it["type"] == "Stalled" && it["status"] == "True"), "{conditions:?}");
        }

        lock(&world).denial = Denial::default();
        until(&world, "new claims have the size of the others", |world| {
            let size = world.objects.get(SET).and_then(|set| set.pointer(SIZE)?.as_str());
            size == Some("3Gi") && owners(world) == alone
        })
        .await;
        let second = uids("statefulsets");
        pass(&world, MINUTE).await;
        assert_eq!((uids("statefulsets"), uids("pods")), (second, pods), "once, and no broker is restarted");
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

/// The image changes while no machine takes the broker that is to help out with smaller volumes. It ends when the others serve
/// with that image, or something is broken.
async fn change_image_without_help(world: &Shared) {
    make_cluster(world, "Retain").await;
    lock(world).unplaceable = Some("orders-3");
    ask_for_smaller_volumes(world, Denial::default());
    until(world, "one is to help out", |world| world.objects.get("pods/orders-3").is_some()).await;
    pass(world, MINUTE).await;
    lock(world).objects.edit(CLUSTER, |cluster| cluster["spec"]["image"] = json!("ferrymq:2"));
    until(world, "three brokers serve with the new image", |world| {
        let is_new = |pod: &Value| is_ready(pod) && pod["spec"]["containers"][0]["image"] == "ferrymq:2";
        let new = world.objects.of("pods").iter().filter(|(_, pod)| is_new(pod)).count();
        new == 3 || !world.judge.broken.is_empty()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_new_image_reaches_the_brokers_while_one_that_is_to_help_out_has_no_machine() {
    let world = World::new(1, None);
    under(&world, change_image_without_help(&world)).await;
}

#[tokio::test(start_paused = true)]
async fn an_operator_that_leaves_the_trial_to_one_that_is_to_help_out_is_found_out() {
    Flaw::set(Some(Flaw::LeaveTrialToSpare));
    let mut broken = Vec::new();
    // A pod that is made anew before the operator looks again gets the image all the same.
    for seed in 1..=20 {
        let world = World::new(seed, None);
        broken = broken_by(&world, change_image_without_help(&world)).await;
        if !broken.is_empty() {
            break;
        }
    }
    Flaw::set(None);
    assert!(broken.iter().any(|what| what.contains("again and again")), "{broken:?}");
}

fn with_bad_image(world: &World) -> usize {
    world.objects.of("pods").iter().filter(|(_, pod)| !is_good(&image_of(pod))).count()
}

/// While one broker tries an image that cannot be pulled, the process of another one ends, and is started again a minute later.
async fn lose_a_broker_while_a_bad_image_is_tried(world: &Shared) {
    make_cluster(world, "Retain").await;
    lock(world).objects.edit(CLUSTER, |cluster| cluster["spec"]["image"] = json!("ferrymq:bad"));
    until(world, "one broker tries the image", |world| with_bad_image(world) > 0).await;
    pass(world, MINUTE).await;
    {
        let mut world = lock(world);
        let (_, pod) = world.objects.of("pods").into_iter().find(|(_, pod)| is_ready(pod)).unwrap();
        let again = world.now() + 60_000;
        world.stop(uid(&pod));
        world.due.insert(uid(&pod).to_owned(), again);
    }
    pass(world, 2 * MINUTE).await;
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_ends_while_another_one_tries_a_bad_image_comes_back_as_it_was() {
    let world = World::new(1, None);
    under(&world, lose_a_broker_while_a_bad_image_is_tried(&world)).await;
    let world = lock(&world);
    let ready = world.objects.of("pods").iter().filter(|(_, pod)| is_ready(pod)).count();
    assert_eq!((with_bad_image(&world), ready), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn an_operator_that_gives_a_bad_image_to_a_second_voter_is_found_out() {
    Flaw::set(Some(Flaw::TryTwice));
    let world = World::new(1, None);
    let broken = broken_by(&world, lose_a_broker_while_a_bad_image_is_tried(&world)).await;
    Flaw::set(None);
    assert!(broken.iter().any(|what| what.contains("cannot start with")), "{broken:?}");
}

/// The processes of all brokers end, and are started again after so many milliseconds.
fn end_all_brokers(world: &Shared, pause: u64) {
    let mut world = lock(world);
    let again = world.now() + pause;
    for (_, pod) in world.objects.of("pods") {
        world.stop(uid(&pod));
        world.due.insert(uid(&pod).to_owned(), again);
    }
}

fn drain_machine_of(world: &Shared, name: &str) {
    let mut world = lock(world);
    let pod = world.objects.shared(&format!("pods/{name}")).unwrap();
    world.machines.get_mut(pod["spec"]["nodeName"].as_str().unwrap()).unwrap().drained = true;
}

#[tokio::test(start_paused = true)]
async fn no_drain_takes_a_broker_for_not_being_ready_whose_volume_lies_on_its_machine() {
    for is_local in [true, false] {
        let world = World::new(1, None);
        lock(&world).local_volumes = is_local;
        under(&world, async {
            make_cluster(&world, "Retain").await;
            end_all_brokers(&world, 60_000);
            pass(&world, MINUTE / 2).await;
        })
        .await;
        let is_refused = lock(&world).evict("pods/orders-1", &json!({})).is_err();
        assert_eq!(is_refused, is_local);
    }
}

#[tokio::test(start_paused = true)]
async fn no_restart_lets_a_drain_end_that_waits_for_a_broker_which_may_have_the_last_copy() {
    const FIRST: &str = "pods/orders-0";
    let world = World::new(1, None);
    lock(&world).local_volumes = true;
    under(&world, async {
        make_cluster(&world, "Retain").await;
        end_all_brokers(&world, 3_600_000);
        pass(&world, MINUTE / 2).await;
        let pod = lock(&world).objects.get(FIRST).cloned().unwrap();
        let machine = pod["spec"]["nodeName"].as_str().unwrap();
        let stays = |world: &World| world.objects.get(FIRST).is_some_and(|now| uid(now) == uid(&pod) && !is_going(now));
        // No other broker can be restarted either, and bring the majority back.
        for name in ["orders-0", "orders-1", "orders-2"] {
            drain_machine_of(&world, name);
        }
        lock(&world).objects.edit(CLUSTER, |cluster| cluster["spec"]["image"] = json!("ferrymq:2"));
        pass(&world, 5 * MINUTE).await;
        until(&world, "its restart is due", |world| {
            !stays(world) || world.objects.get(CLUSTER).unwrap()["status"].to_string().contains("kubectl uncordon")
        })
        .await;
        assert!(stays(&lock(&world)), "its machine is deleted next");

        lock(&world).machines.get_mut(machine).unwrap().drained = false;
        until(&world, "it is restarted", |world| !stays(world)).await;
    })
    .await;
}

/// Kubernetes says of every broker that it ends again and again.
fn report_crashes(world: &Shared) {
    let mut world = lock(world);
    for (name, _) in world.objects.of("pods") {
        world.objects.edit(&format!("pods/{name}"), |pod| {
            pod["status"]["containerStatuses"][0]["ready"] = json!(false);
            pod["status"]["containerStatuses"][0]["state"] = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        });
    }
}

/// A pod that is deleted does not wait for when its broker would have been started again.
fn let_deleted_pods_go(world: &Shared) {
    let mut world = lock(world);
    let now = world.now();
    for (_, pod) in world.objects.of("pods").into_iter().filter(|(_, pod)| is_going(pod)) {
        world.due.insert(uid(&pod).to_owned(), now);
    }
}

#[tokio::test(start_paused = true)]
async fn brokers_get_a_spec_that_was_set_right_though_a_drain_waits_for_another_one() {
    for (held, they_crash) in [("orders-0", true), ("orders-1", true), ("orders-0", false)] {
        let world = World::new(1, None);
        lock(&world).local_volumes = true;
        let others = |holds: fn(&Value) -> bool| {
            let pods = lock(&world).objects.of("pods");
            pods.iter().filter(|(name, pod)| name.as_str() != held && holds(pod)).count()
        };
        let stays = || lock(&world).objects.get(&format!("pods/{held}")).is_some_and(|pod| !is_going(pod));
        under(&world, async {
            make_cluster(&world, "Retain").await;
            end_all_brokers(&world, 3_600_000);
            if they_crash {
                report_crashes(&world);
            }
            pass(&world, MINUTE / 2).await;
            drain_machine_of(&world, held);
            lock(&world).objects.edit(CLUSTER, |cluster| cluster["spec"]["image"] = json!("ferrymq:2"));
            let mut seconds = 0;
            while others(|pod| image_of(pod) == "ferrymq:2") < 2 {
                assert!(seconds < 1_800, "the others wait for {held}; they crash: {they_crash}");
                assert!(stays(), "the machine of {held} is deleted next");
                seconds += 1;
                let_deleted_pods_go(&world);
                pass(&world, Duration::from_secs(1)).await;
            }
            until(&world, "two brokers serve", |world| {
                world.objects.of("pods").iter().filter(|(_, pod)| is_ready(pod)).count() >= 2
            })
            .await;
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_eviction_that_was_cut_short_holds_up_no_rollout() {
    for key in ["pods/orders-0", "pods/orders-1", "pods/orders-2"] {
        let world = World::new(1, None);
        under(&world, async {
            make_cluster(&world, "Retain").await;
            pass(&world, MINUTE).await;
            lock(&world).charge_budget(key).unwrap();
            lock(&world).objects.edit(CLUSTER, |cluster| cluster["spec"]["image"] = json!("ferrymq:2"));
            pass(&world, MINUTE).await;
            let is_left = |pod: &Value| image_of(pod) != "ferrymq:2" && !is_going(pod);
            assert!(!lock(&world).objects.get(key).is_some_and(is_left), "{key} waits for its own eviction");
            until(&world, "all is as it is asked for", |world| world.unsettled().is_none()).await;
        })
        .await;
    }
}
