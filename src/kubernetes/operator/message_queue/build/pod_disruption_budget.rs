//! The budget allows as many concurrent evictions as leave every queue its quorum. It allows at least one if all
//! brokers are healthy, because a machine that can never be drained costs more than a brief outage of a queue with a
//! single mirror. An unready broker serves nothing, so it may always be evicted if its volume survives. A machine-local
//! volume may disappear with the drained machine, and a queue's last copy is on an unready broker, so with such volumes
//! the budget applies to all pods. No broker, ready or not, may be evicted if a volume whose claim is deleted or `Lost`
//! holds the only copy of some data, or while Kubernetes would not recreate one of the pods.
//!
//! Kubernetes counts ready pods, but a broker is ready long before it has caught up. So the budget is what the in-sync
//! mirrors can spare now. It shrinks as soon as a broker goes down, and grows again once that broker has caught up. It
//! never counts on an absent broker, whose return would allow the next eviction at once.
//!
//! Kubernetes also counts a requested but unschedulable broker as unavailable. If that broker has never joined, it is
//! no reason to wait, so the budget grows by the number of such brokers.

use std::collections::BTreeSet;

use ferrymq_admin_api::{ClusterStatus, ShardView};
use ferrymq_api::Cluster;
use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::util::intstr::IntOrString,
};

use super::{object_meta, selector};
use crate::{
    cluster_state::with_recorded_mirrors,
    message_queue::{batches, dereference::Observed, machines, majority, restart, scale},
    names,
    objects::Kind,
};

pub(crate) fn pod_disruption_budget(cluster: &Cluster, observed: &Observed) -> PodDisruptionBudget {
    // With `AlwaysAllow` Kubernetes evicts an unready pod regardless of the budget, even a budget of zero. For
    // machine-local volumes this is disabled in advance, because a drain that keeps retrying is faster than the
    // operator.
    let unready =
        if observed.volumes_on_machines || is_shut(cluster, observed) { "IfHealthyBudget" } else { "AlwaysAllow" };
    PodDisruptionBudget {
        metadata: object_meta(cluster, names::pod_disruption_budget(&cluster.name)),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(i32::try_from(evictable(cluster, observed)).unwrap_or(1))),
            selector: Some(selector(cluster)),
            unhealthy_pod_eviction_policy: Some(unready.to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    }
}

/// Whether evicting some broker would lose the only copy of data, or leave it without a new pod. A budget cannot single
/// out a pod, so then none may be evicted.
fn is_shut(cluster: &Cluster, observed: &Observed) -> bool {
    let mut running =
        observed.pods.range(..observed.replicas()).filter(|(_, pod)| pod.metadata.deletion_timestamp.is_none());
    observed.claims.keys().any(|ordinal| restart::takes_data_along(observed, *ordinal))
        || running.any(|(ordinal, _)| batches::keeps_away(cluster, observed, *ordinal).is_some())
}

/// How many brokers may be evicted now.
fn evictable(cluster: &Cluster, observed: &Observed) -> u64 {
    if is_shut(cluster, observed) {
        return 0;
    }
    let most = u64::from(with_recorded_mirrors(cluster, observed.resource.as_ref()).tolerated_failures().max(1));
    let Some(view) = &observed.view else {
        // The mirrors' state is unknown, so do not raise the last known budget.
        return budget(&cluster.name, observed).map_or(most, |before| before.min(most));
    };
    let away = away(observed, view);
    let spare = view.shards.iter().filter_map(|shard| spare(shard, &away)).fold(most, u64::min);
    spare + never_placed(cluster, observed, view)
}

/// Counts the pods that Kubernetes sees as unavailable but that hold no data: they are unschedulable, and their brokers
/// are not members.
fn never_placed(cluster: &Cluster, observed: &Observed, view: &ClusterStatus) -> u64 {
    // A broker without contact to the catalogue's leader may not know of new members yet.
    if !majority::is_catalogue_led(view) {
        return 0;
    }
    // On a scale-down, the budget is written before the StatefulSet.
    let pods = observed.pods.range(..scale::decide(cluster, observed).replicas.min(observed.replicas()));
    let is_member = |ordinal: u32| view.nodes.iter().any(|node| node.ordinal == ordinal);
    pods.filter(|(ordinal, pod)| machines::unplaced_since(pod).is_some() && !is_member(**ordinal)).count() as u64
}

/// Returns `maxUnavailable` of the existing budget, if any.
pub(crate) fn budget(cluster: &str, observed: &Observed) -> Option<u64> {
    let budget = observed.objects.get(&(Kind::PodDisruptionBudget, names::pod_disruption_budget(cluster)))?;
    budget.data.pointer("/spec/maxUnavailable")?.as_u64()
}

/// The nodes that do not serve, or are about to stop: their shards' leaders notice a little later.
fn away(observed: &Observed, view: &ClusterStatus) -> BTreeSet<u64> {
    let stops = |ordinal| observed.pods.get(&ordinal).is_some_and(|pod| pod.metadata.deletion_timestamp.is_some());
    let away = view.nodes.iter().filter(|node| !observed.serves(node.ordinal) || stops(node.ordinal));
    away.map(|node| node.id).collect()
}

/// How many mirrors of a shard may be evicted now. `None` if the shard should not hold up other brokers.
fn spare(shard: &ShardView, away: &BTreeSet<u64>) -> Option<u64> {
    let is_there = |node: u64| shard.in_sync.contains(&node) && !away.contains(&node);
    match shard.placed_on.len().max(shard.voters.len()) {
        // The shard is down whenever its broker is, whatever the others do.
        0 | 1 => None,
        // The shard needs both mirrors to run; while one catches up, the other has the only full copy.
        2 => Some((shard.voters.iter().filter(|node| is_there(**node)).count() as u64).saturating_sub(1)),
        _ => Some(majority::spare(shard, is_there)),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::NodeView;
    use serde_json::json;

    use super::*;
    use crate::fixture::{cluster, resource, rolling, shard, view};

    const THREE: &str = "{replicas: 3, storage: {size: 1Gi}}";

    fn evictable(spec: &str, observed: &Observed) -> Option<IntOrString> {
        pod_disruption_budget(&cluster(spec), observed).spec.unwrap().max_unavailable
    }

    /// Three brokers that serve, with these shards.
    fn with(shards: Vec<ShardView>) -> Observed {
        Observed { view: Some(view(shards)), ..rolling(["new", "new", "new"]) }
    }

    #[test]
    fn as_many_may_go_at_a_time_as_leave_a_majority() {
        let nothing = Observed::default();
        assert_eq!(evictable(THREE, &nothing), Some(IntOrString::Int(1)));
        assert_eq!(evictable("{replicas: 5, mirrors: 5, storage: {size: 1Gi}}", &nothing), Some(IntOrString::Int(2)));
        assert_eq!(evictable("{replicas: 9, mirrors: 3, storage: {size: 1Gi}}", &nothing), Some(IntOrString::Int(1)));
    }

    #[test]
    fn the_budget_goes_by_the_mirrors_that_the_cluster_has_and_not_by_its_spec() {
        let five = "{replicas: 5, mirrors: 5, storage: {size: 1Gi}}";
        let mut found = resource(five);
        let formation = json!({"clusterId": "c", "mirrors": 3, "time": "2026-11-22T12:00:00Z", "complete": true});
        found.status.get_or_insert_default().formation = serde_json::from_value(formation).unwrap();
        let observed = Observed { resource: Some(found), ..Observed::default() };
        assert_eq!(evictable(five, &observed), Some(IntOrString::Int(1)));
    }

    #[test]
    fn a_topic_with_fewer_mirrors_than_the_others_keeps_its_majority_as_well() {
        let five = "{replicas: 5, mirrors: 5, storage: {size: 1Gi}}";
        let on_all = || shard(1, &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
        assert_eq!(evictable(five, &with(vec![on_all()])), Some(IntOrString::Int(2)));
        let on_three = shard(13, &[1, 2, 3], &[1, 2, 3]);
        assert_eq!(evictable(five, &with(vec![on_all(), on_three])), Some(IntOrString::Int(1)));
    }

    #[test]
    fn no_second_broker_is_evicted_while_the_first_is_filled_though_it_serves() {
        // Broker 0 came back without its volume. It lets clients in, and has nothing yet: the others are the majority.
        let mut observed = with(vec![shard(1, &[1, 2, 3], &[2, 3])]);
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(0)));
        // It comes in as another node, and votes only once it is filled.
        let joining = ShardView { voters: vec![2, 3], ..shard(1, &[4, 2, 3], &[2, 3]) };
        observed.view = Some(view(vec![joining]));
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(0)));
        // While its voters are being changed, those before and those after need a majority each.
        let changing = ShardView { sides: vec![vec![2, 3], vec![4, 2, 3]], ..shard(1, &[4, 2, 3], &[4, 2, 3]) };
        observed.view = Some(view(vec![changing]));
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(0)));
        observed.view = Some(view(vec![shard(1, &[4, 2, 3], &[4, 2, 3])]));
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(1)));
    }

    #[test]
    fn the_budget_is_spent_from_the_moment_that_a_broker_is_told_to_stop() {
        let mut observed = with(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]);
        let stopping = json!({"metadata": {"name": "orders-2", "deletionTimestamp": "2026-11-22T12:00:00Z"},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        observed.pods.insert(2, serde_json::from_value(stopping).unwrap());
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(0)));
        observed.pods.remove(&2);
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(0)), "it is not back yet");
    }

    #[test]
    fn while_no_broker_says_how_the_mirrors_are_the_budget_stays_as_it_is() {
        let cluster = cluster(THREE);
        let mut observed = with(vec![shard(1, &[1, 2, 3], &[2, 3])]);
        let budget = serde_json::to_value(pod_disruption_budget(&cluster, &observed)).unwrap();
        let key = (Kind::PodDisruptionBudget, names::pod_disruption_budget(&cluster.name));
        observed.objects.insert(key, serde_json::from_value(budget).unwrap());
        observed.view = None;
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(0)));
    }

    #[test]
    fn a_broker_that_no_machine_takes_keeps_no_machine_from_being_emptied_unless_it_holds_something() {
        let mut observed = with(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]);
        let set = json!({"replicas": 5, "selector": {}, "template": {}});
        observed.stateful_set.as_mut().unwrap().spec = serde_json::from_value(set).unwrap();
        for ordinal in [3, 4] {
            let unplaced =
                json!({"type": "PodScheduled", "status": "False", "lastTransitionTime": "2026-11-22T12:00:00Z"});
            let pod = json!({"metadata": {"name": format!("orders-{ordinal}")}, "status": {"conditions": [unplaced]}});
            observed.pods.insert(ordinal, serde_json::from_value(pod).unwrap());
        }
        let five = "{replicas: 5, storage: {size: 1Gi}}";
        assert_eq!(evictable(five, &observed), Some(IntOrString::Int(3)), "of five, two are missing already");
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(1)), "all three would go when two are given up");
        let mut seen = view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]);
        let first = seen.nodes[0].clone();
        seen.nodes.push(NodeView { id: 4, ordinal: 3, ..first });
        observed.view = Some(seen);
        assert_eq!(evictable(five, &observed), Some(IntOrString::Int(2)), "it came in, and is missed");
    }

    #[test]
    fn one_that_is_to_help_out_and_that_no_machine_takes_keeps_no_machine_from_being_emptied() {
        let mut observed = with(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]);
        let set = json!({"replicas": 4, "selector": {}, "template": {}});
        observed.stateful_set.as_mut().unwrap().spec = serde_json::from_value(set).unwrap();
        let unplaced = json!({"type": "PodScheduled", "status": "False", "lastTransitionTime": "2026-11-22T12:00:00Z"});
        let pod = json!({"metadata": {"name": "orders-3"}, "status": {"conditions": [unplaced]}});
        observed.pods.insert(3, serde_json::from_value(pod).unwrap());
        for claim in observed.claims.values_mut() {
            claim.spec = serde_json::from_value(json!({"resources": {"requests": {"storage": "2Gi"}}})).unwrap();
            claim.metadata.annotations = Some([(crate::names::ASKED_SIZE_ANNOTATION.into(), "2Gi".into())].into());
        }
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(2)), "of four, one is missing already");
        let set_back = "{replicas: 3, storage: {size: 2Gi}}";
        assert_eq!(evictable(set_back, &observed), Some(IntOrString::Int(1)), "two would go when it is given up");
    }

    #[test]
    fn nobody_is_evicted_who_takes_along_what_is_nowhere_else() {
        let mut observed = with(vec![shard(1, &[1, 2, 3], &[1, 2, 3]), shard(2, &[3], &[3])]);
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(1)));
        let going = json!({"metadata": {"name": "data-orders-2", "deletionTimestamp": "2026-11-22T12:00:00Z"}});
        observed.claims.insert(2, serde_json::from_value(going).unwrap());
        assert_eq!(evictable(THREE, &observed), Some(IntOrString::Int(0)));
    }

    #[test]
    fn nobody_is_evicted_while_a_broker_that_is_needed_runs_on_a_lost_claim() {
        let lost = |ordinal: u32| {
            let mut observed = with(vec![shard(1, &[1, 2, 3], &[1, 2, 3]), shard(2, &[3], &[3])]);
            observed.claims.get_mut(&ordinal).unwrap().status.as_mut().unwrap().phase = Some("Lost".to_owned());
            evictable(THREE, &observed)
        };
        assert_eq!(lost(2), Some(IntOrString::Int(0)));
        assert_eq!(lost(1), Some(IntOrString::Int(1)), "the others fill it again");
    }

    #[test]
    fn who_takes_along_what_is_nowhere_else_is_not_evicted_for_not_being_ready() {
        let policy = |observed: &Observed| {
            pod_disruption_budget(&cluster(THREE), observed).spec.unwrap().unhealthy_pod_eviction_policy.unwrap()
        };
        let mut observed = with(vec![shard(1, &[1, 2, 3], &[1, 2]), shard(2, &[3], &[3])]);
        assert_eq!(policy(&observed), "AlwaysAllow", "its volume stays");
        let going = json!({"metadata": {"name": "data-orders-2", "deletionTimestamp": "2026-11-22T12:00:00Z"}});
        observed.claims.insert(2, serde_json::from_value(going).unwrap());
        assert_eq!(policy(&observed), "IfHealthyBudget", "a drain takes it as soon as it is not ready");
    }

    #[test]
    fn where_volumes_lie_on_machines_nobody_is_evicted_for_not_being_ready() {
        let observed = Observed { volumes_on_machines: true, ..with(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]) };
        let spec = pod_disruption_budget(&cluster(THREE), &observed).spec.unwrap();
        assert_eq!(spec.unhealthy_pod_eviction_policy.as_deref(), Some("IfHealthyBudget"));
        assert_eq!(spec.max_unavailable, Some(IntOrString::Int(1)), "while all are well, one may go");
    }

    #[test]
    fn a_machine_can_be_drained_though_its_queues_stop_without_it() {
        let single = "{replicas: 1, storage: {size: 1Gi}}";
        assert_eq!(evictable(single, &Observed::default()), Some(IntOrString::Int(1)));
        // One queue is on broker 2 alone, which is lost; another one on two.
        let few = vec![shard(1, &[3], &[]), shard(2, &[1, 2], &[1, 2])];
        assert_eq!(evictable(THREE, &with(few)), Some(IntOrString::Int(1)));
        let filled = shard(2, &[1, 2], &[1]);
        assert_eq!(evictable(THREE, &with(vec![filled])), Some(IntOrString::Int(0)), "what is there is nowhere else");
    }

    #[test]
    fn nobody_is_evicted_ready_or_not_while_one_would_get_no_new_pod() {
        let is_shut_by = |change: &dyn Fn(&mut Observed)| {
            let mut observed = with(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]);
            let set = json!({"replicas": 3, "selector": {}, "template": {}});
            observed.stateful_set.as_mut().unwrap().spec = serde_json::from_value(set).unwrap();
            change(&mut observed);
            let spec = pod_disruption_budget(&cluster(THREE), &observed).spec.unwrap();
            spec.max_unavailable == Some(IntOrString::Int(0))
                && spec.unhealthy_pod_eviction_policy.as_deref() == Some("IfHealthyBudget")
        };
        assert!(is_shut_by(&|observed| observed.pods.retain(|ordinal, _| *ordinal != 0)));
        assert!(!is_shut_by(&|observed| observed.pods.retain(|ordinal, _| *ordinal != 1)), "none is behind it");
        assert!(!is_shut_by(&|observed| observed.pods.clear()), "none is there yet");
        for (finalizer, stays) in [("example.com/snapshot", true), ("kubernetes.io/pvc-protection", false)] {
            let going = json!({"metadata": {"deletionTimestamp": "2026-11-22T12:00:00Z", "finalizers": [finalizer]}});
            let is_shut = is_shut_by(&|observed| {
                observed.claims.insert(2, serde_json::from_value(going.clone()).unwrap());
            });
            assert_eq!(is_shut, stays, "{finalizer}");
        }
    }
}
