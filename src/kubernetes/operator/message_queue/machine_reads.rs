//! Reads, for a reconcile, the brokers' machines and their machine-local volumes from the API server.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_api::MessageQueue;
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use kube::{Api, ResourceExt, api::ListParams};

use crate::{
    context::Context,
    error::ReconcileError,
    message_queue::{
        dereference::{Observed, is_ready},
        endpoints,
        machines::{self, HOST_NAME, Machine, MachineState, OnLostMachine},
    },
    names,
    touched::Touched,
};

/// Returns the zone of each pod's machine: the value of the topology spread label. An unreadable machine has no zone
/// and does not block the reconcile.
pub(crate) async fn zones(
    context: &Context,
    resource: &MessageQueue,
    pods: &BTreeMap<u32, Pod>,
) -> BTreeMap<u32, String> {
    let label = &resource.spec.topology_spread.key;
    let reads = pods.iter().filter_map(|(ordinal, pod)| {
        let machine = pod.spec.as_ref()?.node_name.clone()?;
        Some(async move {
            let machine = Api::<Touched<Node>>::all(context.client.clone()).get_opt(&machine).await.ok()??;
            let zone = machine.labels().get(label)?.clone();
            Some((*ordinal, zone))
        })
    });
    join_all(reads).await.into_iter().flatten().collect()
}

/// Returns the addresses of the pods' machines, if clients connect through them: the external address, or else the
/// internal one.
pub(crate) async fn addresses(
    context: &Context,
    resource: &MessageQueue,
    pods: &BTreeMap<u32, Pod>,
) -> BTreeMap<u32, String> {
    if !resource.spec.listeners.iter().flatten().any(|listener| endpoints::at_machines(listener.expose.as_ref())) {
        return BTreeMap::new();
    }
    let reads = pods.iter().filter_map(|(ordinal, pod)| {
        let machine = pod.spec.as_ref()?.node_name.clone()?;
        Some(async move {
            let machine = Api::<Node>::all(context.client.clone()).get_opt(&machine).await.ok()??;
            let addresses = machine.status?.addresses?;
            let of = |kind| addresses.iter().find(|address| address.type_ == kind);
            let address = of("ExternalIP").or_else(|| of("InternalIP"))?;
            Some((*ordinal, address.address.clone()))
        })
    });
    join_all(reads).await.into_iter().flatten().collect()
}

/// Returns unhealthy machines, volumes lost with their machines, and brokers whose machines may be draining. Queries
/// only for unready pods. Anything unreadable counts as unknown and triggers no action.
pub(crate) async fn machines(
    context: &Context,
    pods: &BTreeMap<u32, Pod>,
    claims: &BTreeMap<u32, PersistentVolumeClaim>,
) -> (BTreeMap<u32, Machine>, BTreeMap<u32, OnLostMachine>, BTreeSet<u32>) {
    let troubled = || pods.iter().filter(|(_, pod)| pod.metadata.deletion_timestamp.is_some() || !is_ready(pod));
    let machines = troubled().filter_map(|(ordinal, pod)| {
        let name = pod.spec.as_ref()?.node_name.clone()?;
        Some(async move {
            let node = Api::<Node>::all(context.client.clone()).get_opt(&name).await.ok()?;
            let state = machines::state(node.as_ref());
            Some((*ordinal, Machine { name, state }, node.as_ref().is_some_and(machines::may_be_drained)))
        })
    });
    let lost = troubled().filter_map(|(ordinal, pod)| {
        let waiting_since = machines::unplaced_since(pod)?;
        let volume = claims.get(ordinal)?.spec.as_ref()?.volume_name.clone()?;
        Some(async move {
            let hosts = lost_hosts(context, &volume).await.filter(|hosts| !hosts.is_empty())?;
            Some((*ordinal, OnLostMachine { hosts, waiting_since }))
        })
    });
    let (machines, lost) = futures::join!(join_all(machines), join_all(lost));
    let (mut unwell, mut drained) = (BTreeMap::new(), BTreeSet::new());
    for (ordinal, machine, is_drained) in machines.into_iter().flatten() {
        if is_drained {
            drained.insert(ordinal);
        }
        if machine.state != MachineState::Answers {
            unwell.insert(ordinal, machine);
        }
    }
    (unwell, lost.into_iter().flatten().collect(), drained)
}

/// Returns a broker's machine if a drain may be waiting for its pod, and data that only this broker has could be lost
/// with the machine. Read at the last moment, because machines are not watched.
pub(super) async fn drained_machine(
    context: &Context,
    observed: &Observed,
    ordinal: u32,
) -> Result<Option<String>, ReconcileError> {
    let name = observed.pods.get(&ordinal).and_then(|pod| pod.spec.as_ref()?.node_name.clone());
    let Some(name) = name.filter(|_| machines::may_take_data_along(observed, ordinal)) else { return Ok(None) };
    let read = Api::<Node>::all(context.client.clone()).get_opt(&name).await;
    match read {
        Ok(node) => Ok(node.as_ref().is_some_and(machines::may_be_drained).then_some(name)),
        // This error is permanent: failing on it would keep a broker that cannot start from ever getting a working
        // template.
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(None),
        Err(source) => Err(ReconcileError::Read { what: format!("Node {name}"), source }),
    }
}

/// Whether any volume of cluster `uid` is machine-local, or is unreadable and so might be. That property never changes,
/// so a volume is read only until it is known.
pub(crate) async fn may_lie_on_machines(
    context: &Context,
    uid: &str,
    claims: &BTreeMap<u32, PersistentVolumeClaim>,
) -> bool {
    let before = context.remembered.on_machines(uid);
    let reads = claims.values().filter_map(|claim| {
        let volume = claim.spec.as_ref()?.volume_name.clone().filter(|name| !name.is_empty())?;
        let claim = claim.uid().unwrap_or_default();
        let known = before.get(&claim).copied();
        Some(async move {
            let is_on_machine = match known {
                Some(known) => known,
                None => machines::lies_on_machines(&read_volume(context, &volume).await?),
            };
            Some((claim, is_on_machine))
        })
    });
    let volumes: Vec<Option<(String, bool)>> = join_all(reads).await;
    let all_stay = volumes.iter().all(|volume| matches!(volume, Some((_, false))));
    context.remembered.keep_on_machines(uid, volumes.into_iter().flatten().collect(), &context.clusters);
    !all_stay
}

/// Reads a volume, if possible. The name is untrusted: a claim's author can write anything there.
async fn read_volume(context: &Context, volume: &str) -> Option<PersistentVolume> {
    if !names::is_plain(volume) {
        return None;
    }
    Api::<PersistentVolume>::all(context.client.clone()).get_opt(volume).await.ok()?
}

/// Returns the machines that a local volume is bound to, if none of them exists any more.
async fn lost_hosts(context: &Context, volume: &str) -> Option<Vec<String>> {
    let hosts = machines::hosts(&read_volume(context, volume).await?);
    if hosts.is_empty() {
        return None;
    }
    // No pagination: a page may be empty even though more follow.
    let selected = ListParams::default().labels(&format!("{HOST_NAME} in ({})", hosts.join(",")));
    let left = Api::<Node>::all(context.client.clone()).list_metadata(&selected).await.ok()?;
    left.items.is_empty().then_some(hosts)
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use kube::{Client, client::Body};
    use serde_json::{Value, json};

    use super::*;
    use crate::fixture::{context_with_client, resource, rolling, shard, view};

    /// Of an operator whose API server answers so for each address.
    fn answered(answer: impl Fn(&str) -> Value + Send + 'static) -> Context {
        let server = move |request: http::Request<Body>| {
            let body = Body::from(answer(&request.uri().to_string()).to_string().into_bytes());
            std::future::ready(Ok::<_, tower::BoxError>(http::Response::new(body)))
        };
        context_with_client(Client::new(tower::service_fn(server), "shop"))
    }

    #[tokio::test]
    async fn a_machine_is_not_lost_for_being_on_a_later_page() {
        for (machines, lost) in [(json!([{"metadata": {"name": "worker"}}]), None), (json!([]), Some("worker"))] {
            let context = answered(move |address| {
                if address.contains("/persistentvolumes/") {
                    let term =
                        json!({"matchExpressions": [{"key": HOST_NAME, "operator": "In", "values": ["worker"]}]});
                    json!({"metadata": {}, "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}})
                } else if address.contains("limit=") {
                    json!({"metadata": {"continue": "more"}, "items": []})
                } else {
                    json!({"metadata": {}, "items": machines})
                }
            });
            assert_eq!(lost_hosts(&context, "data").await, lost.map(|host| vec![host.to_owned()]));
        }
    }

    #[tokio::test]
    async fn a_volume_may_lie_on_a_machine_until_it_is_read_which_is_done_once() {
        for (volume, may_lie, reads) in
            [(None, false, 1), (Some("remote"), false, 2), (Some("local"), true, 2), (Some("unreadable"), true, 3)]
        {
            let asked = Arc::new(AtomicUsize::new(0));
            let counted = Arc::clone(&asked);
            let context = answered(move |address| {
                counted.fetch_add(1, Ordering::Relaxed);
                let key = if address.contains("/local") { HOST_NAME } else { "topology.kubernetes.io/zone" };
                let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": ["a"]}]});
                let spec = json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
                if address.contains("/unreadable") { json!("no volume") } else { json!({"metadata": {}, "spec": spec}) }
            });
            let claim = |uid: &str, volume: Option<&str>| {
                let claim = json!({"metadata": {"uid": uid}, "spec": {"volumeName": volume}});
                serde_json::from_value::<PersistentVolumeClaim>(claim).unwrap()
            };
            let claims = BTreeMap::from([(0, claim("a", Some("first"))), (1, claim("b", volume))]);
            for _ in 0..2 {
                assert_eq!(may_lie_on_machines(&context, "uid", &claims).await, may_lie, "{volume:?}");
            }
            assert_eq!(asked.load(Ordering::Relaxed), reads, "{volume:?}");
        }
    }

    #[tokio::test]
    async fn what_a_claim_calls_its_volume_leads_to_nothing_else() {
        let context = answered(|_| json!({"metadata": {}, "spec": {}}));
        assert!(read_volume(&context, "pvc-1").await.is_some());
        for name in ["../nodes/worker", "data/status", "data?watch=true"] {
            assert_eq!(read_volume(&context, name).await, None, "{name}");
        }
    }

    #[tokio::test]
    async fn a_zone_is_what_the_label_of_a_machine_says_that_brokers_are_spread_over() {
        let context =
            answered(|_| json!({"metadata": {"labels": {"topology.kubernetes.io/zone": "west", "rack": "7"}}}));
        let pod = json!({"metadata": {}, "spec": {"nodeName": "worker", "containers": []}});
        let pods = BTreeMap::from([(0, serde_json::from_value::<Pod>(pod).unwrap())]);
        for (spec, zone) in
            [("{storage: {size: 1Gi}}", "west"), ("{storage: {size: 1Gi}, topologySpread: {key: rack}}", "7")]
        {
            assert_eq!(zones(&context, &resource(spec), &pods).await, BTreeMap::from([(0, zone.to_owned())]));
        }
    }

    #[tokio::test]
    async fn a_drain_counts_where_the_machine_may_take_along_what_the_others_cannot_do_without() {
        let tainted = |key: &str| json!({"metadata": {}, "spec": {"taints": [{"key": key, "effect": "NoSchedule"}]}});
        let cordoned = || json!({"metadata": {}, "spec": {"unschedulable": true}});
        let seen = |in_sync: &[u64]| Some(view(vec![shard(1, &[1, 2, 3], in_sync)]));
        for (node, volumes_on_machines, view, counts) in [
            (cordoned(), true, None, true),
            (cordoned(), true, seen(&[1, 3]), true),
            (cordoned(), true, seen(&[1, 2]), false),
            (cordoned(), false, None, false),
            (tainted("karpenter.sh/disrupted"), true, None, true),
            (tainted("dedicated"), true, None, false),
        ] {
            let mut observed = Observed { volumes_on_machines, view, ..rolling(["old"; 3]) };
            let spec = json!({"nodeName": "worker", "containers": []});
            observed.pods.get_mut(&2).unwrap().spec = serde_json::from_value(spec).unwrap();
            let what = format!("{node} {volumes_on_machines} {:?}", observed.view);
            let context = answered(move |_| node.clone());
            let machine = drained_machine(&context, &observed, 2).await.unwrap();
            assert_eq!(machine.as_deref(), counts.then_some("worker"), "{what}");
        }
    }

    #[tokio::test]
    async fn a_volume_lies_on_a_machine_by_the_label_of_a_driver_too_and_is_not_lost_by_that() {
        for (by, key, lies) in [
            ("matchExpressions", "topology.topolvm.io/node", true),
            ("matchExpressions", "openebs.io/nodeid", true),
            ("matchFields", "metadata.name", true),
            ("matchExpressions", "topology.gke.io/zone", false),
        ] {
            let context = answered(move |_| {
                let term = json!({by: [{"key": key, "operator": "In", "values": ["a"]}]});
                let spec = json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
                json!({"metadata": {}, "spec": spec, "items": []})
            });
            let claim = json!({"metadata": {"uid": "a"}, "spec": {"volumeName": "data"}});
            let claims = BTreeMap::from([(0, serde_json::from_value::<PersistentVolumeClaim>(claim).unwrap())]);
            assert_eq!(may_lie_on_machines(&context, "uid", &claims).await, lies, "{key}");
            assert_eq!(lost_hosts(&context, "data").await, None, "{key}");
        }
    }
}
