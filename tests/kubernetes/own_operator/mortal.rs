//! The operator is killed wherever it is, again and again: what was begun is brought to its end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use ferrymq_api::MessageQueue;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{Running, none_installed};
use crate::traffic::Traffic;
use crate::world::{READY, THREE_BROKERS, TOPIC, World, claim};

/// How long anything may take while the operator is killed again and again.
const SLOWLY: Duration = Duration::from_secs(180);

/// Less than the two minutes for which a budget stays charged for an eviction that was cut short.
const BEFORE_THE_BUDGET_FORGETS: Duration = Duration::from_secs(100);

/// How long an operator lives: not long enough for any act, in the end long enough for each of its steps.
const LIVES: [u64; 8] = [350, 900, 500, 1500, 250, 700, 2500, 400];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a Kubernetes: cargo xtask test kubernetes"]
async fn an_operator_that_is_killed_again_and_again_brings_everything_to_its_end() {
    let world = World::new("mortal").await;
    let _none = none_installed(&world).await;
    let mortal = Mortal::begin(&world);

    let since = Instant::now();
    world.apply(&format!("{THREE_BROKERS}---{TOPIC}"));
    world.wait_ready("messagequeue/orders", SLOWLY);
    world.wait_ready("topic/jobs", SLOWLY);
    mortal.told("a cluster was formed", since);
    let mut traffic = Traffic::new(&world).await;
    for broker in ["orders-0", "orders-1"] {
        traffic.publish(broker, "jobs", broker);
    }
    traffic.consume("work", "orders-2");
    traffic.flowing(300, READY).await;

    let since = Instant::now();
    world.kubectl(&["scale", "mq/orders", "--replicas=4"]);
    world.condition::<MessageQueue>("orders", "ScaleComplete", ("True", "AllRunning"), SLOWLY).await;
    world.condition::<MessageQueue>("orders", "ReplicationHealthy", ("True", "AllServing"), SLOWLY).await;
    mortal.told("3 to 4 brokers", since);

    let since = Instant::now();
    traffic.disturb(&["orders-0", "orders-1", "orders-2", "orders-3"]);
    let first = world.pod("orders-1").await.uid().expect("a pod has a uid");
    cut_eviction_short(&world, "orders-1");
    let turn = r#"{"spec":{"podTemplate":{"annotations":{"example.com/turn":"1"}},"storage":{"size":"2Gi"}}}"#;
    world.kubectl(&["patch", "mq/orders", "--type=merge", "-p", turn]);
    world.replaced("orders-1", &first, BEFORE_THE_BUDGET_FORGETS).await;
    world.condition::<MessageQueue>("orders", "UpdateComplete", ("True", "AllUpdated"), SLOWLY).await;
    world.condition::<MessageQueue>("orders", "StorageReady", ("True", "VolumesBound"), SLOWLY).await;
    mortal.told("a roll, and volumes that grow", since);

    let since = Instant::now();
    world.kubectl(&["scale", "mq/orders", "--replicas=3"]);
    world.condition::<MessageQueue>("orders", "ScaleComplete", ("True", "AllRunning"), SLOWLY).await;
    world.kubectl(&["wait", "--for=delete", &format!("pvc/{}", claim("orders-3")), "--timeout=180s"]);
    mortal.told("4 to 3 brokers", since);
    let _last = mortal.end().await;

    world.healthy().await;
    traffic.find_brokers(&world).await;
    traffic.whole();
    traffic.flowing(200, READY).await;
    let report = traffic.settle().await;
    println!("measured: under an operator that was killed again and again: {report}");
}

/// Leaves what an eviction leaves whose caller is killed between its two writes, as happens here by chance now and then.
fn cut_eviction_short(world: &World, pod: &str) {
    let charge = json!({"status": {"disruptionsAllowed": 0, "disruptedPods": {pod: Timestamp::now().to_string()}}});
    world.kubectl(&["patch", "pdb/orders", "--subresource=status", "--type=merge", "-p", &charge.to_string()]);
}

/// An operator that is killed wherever it is, and started again.
struct Mortal {
    killed: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
    task: JoinHandle<Running>,
}

impl Mortal {
    fn begin(world: &World) -> Self {
        let (killed, stop) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
        let (count, stopping, namespace) = (Arc::clone(&killed), Arc::clone(&stop), world.namespace.clone());
        let task = tokio::spawn(async move {
            let mut running = Running::start(&namespace);
            for lives in LIVES.iter().cycle() {
                // When it is killed is the fault that is thrown here.
                sleep(Duration::from_millis(*lives)).await;
                if stopping.load(Ordering::Relaxed) {
                    break;
                }
                drop(running);
                count.fetch_add(1, Ordering::Relaxed);
                running = Running::start(&namespace);
            }
            running
        });
        Self { killed, stop, task }
    }

    fn told(&self, what: &str, since: Instant) {
        let killed = self.killed.swap(0, Ordering::Relaxed);
        let took = since.elapsed().as_secs_f64();
        println!("measured: {what} within {took:.1} s under an operator that was killed {killed} times");
    }

    /// The last one lives.
    async fn end(self) -> Running {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("it is started again each time")
    }
}
