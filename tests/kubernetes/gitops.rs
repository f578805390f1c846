//! What tools that apply what is in Git ask of resources: dry runs that do nothing, diffs that are empty at rest, statuses
//! that tell when to go on.

use std::fmt::Debug;
use std::path::Path;

use ferrymq_api::{MessageQueue, Topic};
use ferrymq_testkit::Kstatus;
use k8s_openapi::NamespaceResourceScope;
use kube::Resource;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::command::{fed, kubectl};
use crate::world::{READY, THREE_BROKERS, TOPIC, World, until};

#[tokio::test]
#[ignore = "needs a Kubernetes: cargo xtask test kubernetes"]
async fn what_lies_in_git_is_applied_again_and_again_and_changes_nothing() {
    let world = World::new("gitops").await;
    let files = format!("{THREE_BROKERS}---{TOPIC}");
    let everything = ["get", "mq,mqt,statefulsets,services,secrets,pdb,pvc,pods", "--output=name"];
    let before = world.kubectl(&everything);
    in_namespace(&world, &["apply", "--dry-run=server", "-f", "-"], &files).expect("a dry run is admitted");
    assert_eq!(world.kubectl(&everything), before, "a dry run makes nothing");

    world.apply(&files);
    assert_eq!(judged::<MessageQueue>(&world, "orders").await, Kstatus::InProgress, "nobody has seen it yet");
    becomes::<MessageQueue>(&world, "orders", Kstatus::Current).await;
    becomes::<Topic>(&world, "jobs", Kstatus::Current).await;
    let there = json!(declared(&world).await);
    for _ in 0..2 {
        let said = in_namespace(&world, &["apply", "-f", "-"], &files).expect("it is admitted again");
        assert_eq!(said.matches(" unchanged").count(), 2, "{said}");
    }
    let raised = r#"{"spec":{"replicas":5}}"#;
    world.kubectl(&["patch", "mq/orders", "--type=merge", "-p", raised, "--dry-run=server"]);
    assert_eq!(json!(declared(&world).await), there, "neither did anything");
    diffed(&world, &["diff", "-f", "-"], &files).await.expect("kubectl diff finds nothing");

    // By fields of one's own, as newer tools apply.
    let owned = ["apply", "--server-side", "--force-conflicts", "--field-manager=git", "-f", "-"];
    let generations = generations(&world).await;
    for _ in 0..2 {
        in_namespace(&world, &owned, &files).expect("it is admitted");
    }
    let diff = ["diff", "--server-side", "--force-conflicts", "--field-manager=git", "-f", "-"];
    diffed(&world, &diff, &files).await.expect("kubectl diff finds nothing");
    assert_eq!(self::generations(&world).await, generations, "its spec is the same");
}

#[tokio::test]
#[ignore = "needs a Kubernetes: cargo xtask test kubernetes"]
async fn who_waits_by_kstatus_is_told_when_to_go_on() {
    let world = World::with_cluster("kstatus").await;
    world.apply(TOPIC);
    becomes::<Topic>(&world, "jobs", Kstatus::Current).await;
    becomes::<MessageQueue>(&world, "orders", Kstatus::Current).await;
    world.kubectl(&["scale", "mq/orders", "--replicas=4"]);
    assert_eq!(judged::<MessageQueue>(&world, "orders").await, Kstatus::InProgress, "it was only asked for");
    becomes::<MessageQueue>(&world, "orders", Kstatus::Current).await;
    assert_eq!(world.pods().await.len(), 4);

    // Fewer brokers than queues have mirrors: a person has to change something.
    world.kubectl(&["scale", "mq/orders", "--replicas=2"]);
    becomes::<MessageQueue>(&world, "orders", Kstatus::Failed).await;
    world.kubectl(&["scale", "mq/orders", "--replicas=4"]);
    becomes::<MessageQueue>(&world, "orders", Kstatus::Current).await;

    world.apply(&TOPIC.replace("name: jobs", "name: lost").replace("cluster: orders", "cluster: nowhere"));
    becomes::<Topic>(&world, "lost", Kstatus::Failed).await;
}

#[tokio::test]
#[ignore = "needs a Kubernetes: cargo xtask test kubernetes"]
async fn plain_manifests_and_their_overlay_are_admitted() {
    let _world = World::new("manifests").await;
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("manifests/overlays/production");
    let arguments = ["apply", "--server-side", "--force-conflicts", "--dry-run=server", "--field-manager=git", "-k"];
    let said = kubectl(&[&arguments[..], &[&folder.to_string_lossy()]].concat());
    assert!(said.contains("deployment.apps/ferrymq-operator"), "{said}");
    assert!(kubectl(&["kustomize", &folder.to_string_lossy()]).contains("image: registry.example/ferrymq:"));
}

fn in_namespace(world: &World, arguments: &[&str], yaml: &str) -> Result<String, String> {
    fed(&[&["--namespace", &world.namespace], arguments].concat(), yaml)
}

/// What a `kubectl diff` ends with. It reads a resource and then has a dry run made, and takes a status that is written between
/// the two for a difference: one that it finds counts where nothing was written meanwhile.
async fn diffed(world: &World, arguments: &[&str], yaml: &str) -> Result<String, String> {
    let versions = ["get", "mq/orders", "mqt/jobs", "--output=jsonpath={.items[*].metadata.resourceVersion}"];
    until("a diff during which no status is written", READY, async || {
        let before = world.kubectl(&versions);
        let diff = in_namespace(world, arguments, yaml);
        (diff.is_ok() || world.kubectl(&versions) == before).then_some(diff)
    })
    .await
}

/// What kstatus makes of a resource now.
async fn judged<K>(world: &World, name: &str) -> Kstatus
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned + Serialize,
{
    let resource = world.api::<K>().get(name).await.expect("it is there");
    Kstatus::of(&serde_json::to_value(resource).expect("a resource is JSON"))
}

async fn becomes<K>(world: &World, name: &str, expected: Kstatus)
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned + Serialize,
{
    until(&format!("{name} to be {expected:?}"), READY, async || {
        (judged::<K>(world, name).await == expected).then_some(())
    })
    .await;
}

/// The cluster and the topic, without what a write of their statuses changes: beside another story, which loads the same disk
/// and cores, a status has news at any time. That an operator at rest writes none is for `alone/at_rest.rs` to show.
async fn declared(world: &World) -> (MessageQueue, Topic) {
    let mut cluster = world.cluster().await;
    let mut topic = world.api::<Topic>().get("jobs").await.expect("it is there");
    (cluster.status, topic.status) = (None, None);
    for metadata in [&mut cluster.metadata, &mut topic.metadata] {
        metadata.resource_version = None;
        metadata
            .managed_fields
            .get_or_insert_default()
            .retain(|fields| fields.subresource.as_deref() != Some("status"));
    }
    (cluster, topic)
}

async fn generations(world: &World) -> [Option<i64>; 2] {
    let (cluster, topic) = declared(world).await;
    [cluster.metadata.generation, topic.metadata.generation]
}
