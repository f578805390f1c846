//! How much an operator at rest asks of the API server, and what that costs.

use std::time::{Duration, Instant};

use ferrymq_api::{MessageQueue, Topic};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use crate::command::{fed, kubectl, try_kubectl};
use crate::faults;
use crate::install::{self, NAMESPACE};
use crate::metrics::samples;
use crate::world::{READY, TOPIC, World, until};

/// The operator looks at what is at rest every ten seconds.
const REST: Duration = Duration::from_secs(15);

/// How long requests are counted: the operator looks at a cluster three times meanwhile.
const COUNTED: Duration = Duration::from_secs(30);

/// So often a pod is touched, to have the operator look at its cluster.
const TOUCHES: u32 = 30;

/// For how long the story does nothing after it has touched a pod, while the operator's work is timed.
const QUIET: Duration = Duration::from_millis(300);

/// Looks at a cluster.
const RECONCILES: &str = "ferrymq_operator_reconciles_total{kind=\"MessageQueue\",result=\"done\"}";

/// By this schema the API server counts what the operator asks for, and nobody else.
const FLOW_SCHEMA: &str = "
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata: {name: ferrymq-story}
spec:
  matchingPrecedence: 500
  priorityLevelConfiguration: {name: workload-low}
  rules:
    - subjects:
        - {kind: ServiceAccount, serviceAccount: {name: ferrymq-operator, namespace: ferrymq-system}}
      resourceRules:
        - {verbs: ['*'], apiGroups: ['*'], resources: ['*'], clusterScope: true, namespaces: ['*']}
      nonResourceRules:
        - {verbs: ['*'], nonResourceURLs: ['*']}
";

#[tokio::test]
#[ignore = "needs a Kubernetes: cargo xtask test kubernetes"]
async fn an_operator_at_rest_asks_for_less_than_one_thing_a_second() {
    let world = World::with_cluster("at-rest").await;
    world.apply(TOPIC);
    world.wait_ready("topic/jobs", READY);
    let _schema = FlowSchema::new();
    until("the API server to count", READY, async || (requests() > 0).then_some(())).await;
    world.alone().await;
    let [_, topic] = at_rest(&world).await;
    let cluster = world.cluster().await;
    // Its processor time is known where it runs on this machine.
    let operator = install::operator(&world).await.into_iter().next().filter(|_| faults::possible());
    let worked = || operator.as_ref().map(faults::processor_seconds);
    let (since, first, before) = (Instant::now(), requests(), worked());
    tokio::time::sleep(COUNTED).await;
    let (asked, after, seconds) = (requests().saturating_sub(first), worked(), since.elapsed().as_secs_f64());
    let a_second = f64::from(u32::try_from(asked).expect("a few")) / seconds;
    println!("measured: an operator at rest with one cluster and one topic: {a_second:.2} API requests a second");
    assert!(a_second < 1.0, "{asked} requests in {} s", COUNTED.as_secs());
    if let (Some(operator), Some(before), Some(after)) = (&operator, before, after) {
        let percent = (after - before) / seconds * 100.0;
        println!("measured: processor time of an operator at rest: {percent:.2} % of a core");
        assert!(percent < 0.5, "at rest the operator takes {percent:.2} % of a core");
        let each = milliseconds_of_a_reconcile(&world, operator).await;
        println!("measured: processor time of a reconcile that changes nothing: {each:.1} ms");
        assert!(each < 20.0, "a reconcile that changes nothing takes {each:.1} ms");
    }
    assert_eq!(versions(&world).await[1], topic, "at rest the topic is not written");
    assert_only_disks_differ(cluster, world.cluster().await);
}

/// Generation and version of the cluster and of the topic.
async fn versions(world: &World) -> [(Option<i64>, Option<String>); 2] {
    let queue = world.cluster().await;
    let topic = world.api::<Topic>().get("jobs").await.expect("it is there");
    [(queue.metadata.generation, queue.resource_version()), (topic.metadata.generation, topic.resource_version())]
}

/// Waits until nobody has written anything for longer than the operator lets a status wait; what there is then.
async fn at_rest(world: &World) -> [(Option<i64>, Option<String>); 2] {
    world.healthy().await;
    let mut steady = (versions(world).await, Instant::now());
    until("nothing to be written any more", READY, async || {
        let now = versions(world).await;
        if now != steady.0 {
            steady = (now, Instant::now());
        }
        (steady.1.elapsed() > REST).then(|| steady.0.clone())
    })
    .await
}

/// Volumes are folders of this machine's disk, which others write to as well, and the status tells how full that is. Nothing
/// else follows from it: conditions pass over a disk that is shared.
fn assert_only_disks_differ(mut before: MessageQueue, mut after: MessageQueue) {
    if take_disks_used(&mut before) != take_disks_used(&mut after) {
        // Any write changes these.
        after.metadata.resource_version.clone_from(&before.metadata.resource_version);
        after.metadata.managed_fields.clone_from(&before.metadata.managed_fields);
    }
    assert_eq!(after.status, before.status, "at rest the status stays as it is");
    assert_eq!(after.metadata, before.metadata, "at rest the cluster is not written");
}

/// Takes out of the status how full each broker's volume is, in percent.
fn take_disks_used(cluster: &mut MessageQueue) -> Vec<Option<i32>> {
    let nodes = cluster.status.iter_mut().flat_map(|status| status.nodes.iter_mut());
    nodes.map(|node| node.disk_used_percent.take()).collect()
}

/// The processor time of a reconcile that finds nothing to do. Linux counts in steps of 10 ms, so it takes many to tell.
async fn milliseconds_of_a_reconcile(world: &World, operator: &Pod) -> f64 {
    let reconciles = async || samples(operator).await.get(RECONCILES).copied().expect("reconciles are counted");
    let (first, before) = (reconciles().await, faults::processor_seconds(operator));
    for _ in 0..TOUCHES {
        // The API server tells when the operator looks: a page of its own metrics costs it time too.
        let asked = requests();
        world.prompt();
        // The API server's page of metrics keeps a core busy, and whatever runs beside it takes longer for the same work.
        tokio::time::sleep(QUIET).await;
        until("a reconcile", READY, async || (requests() > asked).then_some(())).await;
    }
    let worked = faults::processor_seconds(operator) - before;
    worked / (reconciles().await - first) * 1000.0
}

/// The flow schema, which goes with its story.
struct FlowSchema;

impl FlowSchema {
    fn new() -> Self {
        kubectl(&["get", "serviceaccount", "ferrymq-operator", "--namespace", NAMESPACE]);
        fed(&["apply", "-f", "-"], FLOW_SCHEMA).expect("a flow schema is admitted");
        Self
    }
}

impl Drop for FlowSchema {
    fn drop(&mut self) {
        let _ = try_kubectl(&["delete", "flowschema", "ferrymq-story", "--ignore-not-found"]);
    }
}

/// How many requests of the operator the API server has counted.
fn requests() -> u64 {
    let metrics = kubectl(&["get", "--raw", "/metrics"]);
    let counted = metrics.lines().filter(|line| {
        line.starts_with("apiserver_flowcontrol_dispatched_requests_total{")
            && line.contains("flow_schema=\"ferrymq-story\"")
    });
    counted.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).map(|count| count as u64).sum()
}
