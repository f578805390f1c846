//! Machines that do not answer, are gone, or were taken out of service, and the brokers and volumes on them. What is safe,
//! and why, is in docs/decisions/0014-machines-that-are-gone.md. Pure.

use ferrymq_api::{Cluster, Reason};
use k8s_openapi::{
    api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, Pod},
    jiff::{SignedDuration, Timestamp},
};

use crate::{
    message_queue::{dereference::Observed, majority, scrubbing, trouble::Trouble, unformed},
    names,
};

/// The taint with which an administrator declares that a machine is off and its volumes may move.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// The taints that signal a drain by autoscalers, which do not cordon the machine.
const DRAINED_BY: [&str; 3] = ["ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted", "karpenter.sh/disruption"];

/// The label that binds a local volume to its machine.
pub(crate) const HOST_NAME: &str = "kubernetes.io/hostname";

/// The last segments of keys that identify one machine: labels such as `topology.topolvm.io/node` and
/// `openebs.io/nodename`, and the name field.
const OF_ONE_MACHINE: [&str; 5] = ["hostname", "node", "nodename", "nodeid", "metadata.name"];

/// How long a pod waits for a missing machine before its volume is given up. A machine recreated under its old name
/// still has its disk.
const GIVEN_UP_AFTER: SignedDuration = SignedDuration::from_mins(10);

/// A broker's machine that is unhealthy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) state: MachineState,
}

/// What is known of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MachineState {
    /// It answers.
    Answers,
    /// It has been unreachable since this time.
    Silent(Option<Timestamp>),
    /// It does not answer, and an administrator says that it is off.
    OutOfService,
    /// No machine of that name exists any more.
    Gone,
}

/// What the API server knows of a machine.
pub(crate) fn state(node: Option<&Node>) -> MachineState {
    let Some(node) = node else { return MachineState::Gone };
    let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let ready = conditions.into_iter().find(|condition| condition.type_ == "Ready");
    if ready.is_none_or(|ready| ready.status == "True") {
        return MachineState::Answers;
    }
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    if taints.any(|taint| taint.key == OUT_OF_SERVICE) {
        return MachineState::OutOfService;
    }
    MachineState::Silent(ready.and_then(|ready| ready.last_transition_time.as_ref()).map(|time| time.0))
}

/// Whether a machine may be draining. A drain cannot be told apart from a mere cordon.
pub(super) fn may_be_drained(node: &Node) -> bool {
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true))
        || node.metadata.deletion_timestamp.is_some()
        || taints.any(|taint| DRAINED_BY.contains(&taint.key.as_str()))
}

/// Whether losing a broker's machine could lose data that the others cannot replicate back. A stale view cannot rule
/// that out.
pub(super) fn may_take_data_along(observed: &Observed, ordinal: u32) -> bool {
    observed.volumes_on_machines
        && observed.current_view().is_none_or(|view| !majority::lost_without(view, &[ordinal]).is_empty())
}

/// Returns the machines that can reach a volume, if it is machine-local.
pub(crate) fn hosts(volume: &PersistentVolume) -> Vec<String> {
    let affinity = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
    let Some(affinity) = affinity else { return Vec::new() };
    let mut hosts = Vec::new();
    for term in &affinity.node_selector_terms {
        let mut named = term.match_expressions.iter().flatten();
        match named.find(|one| one.key == HOST_NAME && one.operator == "In") {
            Some(one) => hosts.extend(one.values.iter().flatten().cloned()),
            // It can be reached from elsewhere too.
            None => return Vec::new(),
        }
    }
    hosts
}

/// Whether a volume appears to be machine-local, whichever key binds it. That is enough to block a drain, but not to
/// give up the volume.
pub(super) fn lies_on_machines(volume: &PersistentVolume) -> bool {
    let names_machine = |one: &NodeSelectorRequirement| {
        one.operator == "In" && one.key.rsplit('/').next().is_some_and(|end| OF_ONE_MACHINE.contains(&end))
    };
    let is_of_machine =
        |term: &NodeSelectorTerm| term.match_expressions.iter().chain(&term.match_fields).flatten().any(names_machine);
    let affinity = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
    affinity.is_some_and(|affinity| affinity.node_selector_terms.iter().all(is_of_machine))
}

/// Returns the time since which a pod has been unschedulable.
pub(crate) fn unplaced_since(pod: &Pod) -> Option<Timestamp> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let placed =
        conditions.iter().find(|condition| condition.type_ == "PodScheduled" && condition.status == "False")?;
    placed.last_transition_time.as_ref().map(|time| time.0)
}

/// Whether a broker is down because of its machine, regardless of its pod template.
pub(crate) fn is_away(observed: &Observed, ordinal: u32) -> bool {
    observed.machines.contains_key(&ordinal) || observed.lost_volumes.contains_key(&ordinal)
}

/// Returns a terminating pod whose machine is dead, and which can therefore be force-deleted. A pod that is not
/// terminating is left to Kubernetes, which waits to see if the machine returns under its name.
pub(crate) fn forced(observed: &Observed) -> Option<(u32, &Machine)> {
    let is_dead = |machine: &Machine| matches!(machine.state, MachineState::Gone | MachineState::OutOfService);
    #[cfg(test)]
    let is_dead = |machine: &Machine| is_dead(machine) || crate::model::Flaw::ForceSilent.is_set();
    let stops = |ordinal: &u32| observed.pods.get(ordinal).is_some_and(|pod| pod.metadata.deletion_timestamp.is_some());
    let mut machines = observed.machines.iter();
    machines.find(|(ordinal, machine)| is_dead(machine) && stops(ordinal)).map(|(ordinal, machine)| (*ordinal, machine))
}

/// What to do about a volume that was lost with its machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LostVolume {
    /// The broker can do without it: it rejoins empty and catches up.
    GiveUp(u32),
    /// It stays for now.
    Wait {
        ordinal: u32,
        /// Why, as part of a sentence.
        why: String,
        /// A person must intervene.
        stalls: bool,
    },
}

/// Decides about the first volume that was lost with its machine. Other lost volumes cannot help and are not waited
/// for; their turn comes once this broker has caught up.
pub(crate) fn lost_volume(cluster: &Cluster, observed: &Observed, now: Timestamp) -> Option<LostVolume> {
    #[cfg(test)]
    if crate::model::Flaw::KeepLostVolumes.is_set() {
        return None;
    }
    let (&ordinal, lost) = observed.lost_volumes.first_key_value()?;
    let wait = |why: String, stalls| Some(LostVolume::Wait { ordinal, why, stalls });
    let gives_up = lost.waiting_since.checked_add(GIVEN_UP_AFTER).unwrap_or(Timestamp::MAX);
    if now < gives_up {
        return wait(format!("it is given up at {gives_up}, should the machine not come back"), false);
    }
    if let Some(decided) = unformed::lost_volume(cluster, observed, ordinal) {
        return Some(decided);
    }
    let absent: Vec<String> = (0..cluster.replicas)
        .filter(|other| !observed.lost_volumes.contains_key(other) && !observed.serves(*other))
        .map(|other| names::pod(&cluster.name, other))
        .collect();
    if !absent.is_empty() {
        return wait(format!("it is not given up before {} serves", absent.join(", ")), false);
    }
    // A stale view may lack this broker, or the shards that need it. A broker beyond `replicas` supplies such a view if
    // no other answers.
    let view = observed.current_view();
    let Some(view) = view.filter(|view| view.catalogue_leader.is_some()) else {
        return wait("it is not given up before brokers say how the shards are".to_owned(), false);
    };
    if !view.nodes.iter().any(|node| node.ordinal == ordinal) {
        if !majority::is_catalogue_led(view) {
            return wait("it is not given up before a majority says who belongs to the cluster".to_owned(), false);
        }
        return Some(LostVolume::GiveUp(ordinal));
    }
    let away: Vec<u32> = observed.lost_volumes.keys().copied().collect();
    match majority::lost_without(view, &away).len() {
        0 => Some(LostVolume::GiveUp(ordinal)),
        count => {
            let total = view.shards.len();
            let others: Vec<&str> =
                observed.lost_volumes.values().flat_map(|lost| &lost.hosts).map(String::as_str).collect();
            let otherwise = match scrubbing::keeps_volume(cluster, observed, ordinal) {
                Some(first) => format!("see to this first: {first}"),
                None => format!("give up what only that volume has: {}", command_to_give_up(cluster, ordinal)),
            };
            wait(
                format!(
                    "{count} of {total} shards have no majority without what was on {}; bring that back, or {otherwise}",
                    others.join(", ")
                ),
                true,
            )
        }
    }
}

/// The command with which a person gives up a broker's volume. Its pod is unscheduled, so this stops no broker, whether
/// or not a new pod can start.
pub(super) fn command_to_give_up(cluster: &Cluster, ordinal: u32) -> String {
    let (claim, pod) = (names::claim(&cluster.name, ordinal), names::pod(&cluster.name, ordinal));
    format!("kubectl delete pvc/{claim} pod/{pod} --namespace {}", cluster.namespace)
}

/// Returns the problem with a broker's machine, if any.
pub(crate) fn trouble(cluster: &Cluster, observed: &Observed, ordinal: u32) -> Option<Trouble> {
    let name = names::pod(&cluster.name, ordinal);
    if let Some(lost) = observed.lost_volumes.get(&ordinal) {
        let on = format!("the volume of {name} is on {}, which is gone", lost.hosts.join(", "));
        let first = observed.lost_volumes.keys().next().copied().unwrap_or(ordinal);
        let (why, stalls) = match lost_volume(cluster, observed, Timestamp::now()) {
            _ if first != ordinal => (format!("its turn comes after {}", names::pod(&cluster.name, first)), false),
            Some(LostVolume::Wait { why, stalls, .. }) => (why, stalls),
            _ => ("it is given up, and the broker filled anew by the others".to_owned(), false),
        };
        return Some(Trouble { reason: Reason::MachineGone, message: format!("{on}: {why}"), stalls });
    }
    let machine = observed.machines.get(&ordinal)?;
    let MachineState::Silent(since) = machine.state else { return None };
    let since = since.map(|since| format!(" since {since}")).unwrap_or_default();
    let machine = &machine.name;
    Some(Trouble {
        reason: Reason::MachineUnreachable,
        message: format!(
            "{machine}, the machine of {name}, has not been heard of{since}, and {name} may still run there; bring the \
             machine back, or make sure that it is off and then say so: kubectl taint nodes {machine} \
             {OUT_OF_SERVICE}=nodeshutdown:NoExecute"
        ),
        stalls: observed.pods.get(&ordinal).is_some_and(|pod| pod.metadata.deletion_timestamp.is_some()),
    })
}

/// A local volume whose machines are all gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OnLostMachine {
    pub(crate) hosts: Vec<String>,
    /// When its pod began to wait for one of them.
    pub(crate) waiting_since: Timestamp,
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::Phase;
    use serde_json::json;

    use super::*;
    use crate::fixture::{cluster, node, rolling, shard, view};

    fn machine(ready: &str, taints: serde_json::Value) -> MachineState {
        let node = json!({"metadata": {"name": "m"}, "spec": {"taints": taints},
            "status": {"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": "2026-11-22T12:00:00Z"}]}});
        state(Some(&serde_json::from_value(node).unwrap()))
    }

    fn three() -> Cluster {
        cluster("{replicas: 3, storage: {size: 1Gi}}")
    }

    fn time(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    fn terminating(observed: &mut Observed, ordinal: u32, state: MachineState) {
        let Some(pod) = observed.pods.get_mut(&ordinal) else { panic!("there is no pod {ordinal}") };
        pod.metadata.deletion_timestamp =
            Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(time("2026-11-22T12:05:00Z")));
        observed.machines.insert(ordinal, Machine { name: "worker-2".to_owned(), state });
    }

    /// Broker 2 waits for a machine that is gone; the shards vote on these and are in sync on those.
    fn lost(voters: &[u64], in_sync: &[u64]) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        observed.pods.remove(&2);
        observed.brokers.remove(&2);
        let (hosts, waiting_since) = (vec!["worker-2".to_owned()], time("2026-11-22T12:00:00Z"));
        observed.lost_volumes.insert(2, OnLostMachine { hosts, waiting_since });
        observed.view = Some(view(vec![shard(0, &[1, 2, 3], &[1, 2]), shard(1, voters, in_sync)]));
        observed
    }

    #[test]
    fn only_a_machine_that_is_gone_or_said_to_be_off_is_dead() {
        let taint = json!([{"key": OUT_OF_SERVICE, "value": "nodeshutdown", "effect": "NoExecute"}]);
        assert_eq!(machine("Unknown", json!([])), MachineState::Silent(Some(time("2026-11-22T12:00:00Z"))));
        assert_eq!(machine("Unknown", taint.clone()), MachineState::OutOfService);
        assert_eq!(machine("True", taint), MachineState::Answers, "the taint was left on a machine that is back");
        assert_eq!(state(None), MachineState::Gone);
    }

    #[test]
    fn a_pod_is_forced_away_from_a_dead_machine_and_from_no_other() {
        for (state, is_forced) in [
            (MachineState::Gone, true),
            (MachineState::OutOfService, true),
            (MachineState::Silent(None), false),
            (MachineState::Answers, false),
        ] {
            let mut observed = rolling(["new", "new", "new"]);
            terminating(&mut observed, 1, state);
            assert_eq!(forced(&observed).map(|(ordinal, _)| ordinal), is_forced.then_some(1), "{state:?}");
            let Some(pod) = observed.pods.get_mut(&1) else { panic!("there is no pod 1") };
            pod.metadata.deletion_timestamp = None;
            assert_eq!(forced(&observed), None, "nobody asked it to stop");
        }
    }

    #[test]
    fn a_silent_machine_is_told_with_the_command_for_who_has_made_sure() {
        let mut observed = rolling(["new", "new", "new"]);
        terminating(&mut observed, 1, MachineState::Silent(None));
        let trouble = trouble(&three(), &observed, 1).unwrap();
        assert_eq!((trouble.reason, trouble.stalls), (Reason::MachineUnreachable, true));
        assert!(
            trouble
                .message
                .ends_with("kubectl taint nodes worker-2 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute")
        );
    }

    #[test]
    fn a_volume_that_went_with_its_machine_is_given_up_where_the_others_can_do_without_it() {
        let (early, late) = (time("2026-11-22T12:09:59Z"), time("2026-11-22T12:10:00Z"));
        let safe = lost(&[1, 2, 3], &[1, 2]);
        assert!(matches!(lost_volume(&three(), &safe, early), Some(LostVolume::Wait { stalls: false, .. })));
        assert_eq!(lost_volume(&three(), &safe, late), Some(LostVolume::GiveUp(2)));

        for (voters, in_sync) in [(&[1, 2, 3][..], &[1][..]), (&[3], &[]), (&[2, 3], &[2]), (&[3], &[3])] {
            let needed = lost(voters, in_sync);
            let decided = lost_volume(&three(), &needed, late);
            assert!(
                matches!(&decided, Some(LostVolume::Wait { why, stalls: true, .. }) if why.contains("1 of 2 shards")),
                "{voters:?} {in_sync:?} {decided:?}"
            );
        }
        // It was the only one that had the shard, until the others have it for good.
        let mut changing = lost(&[1, 2, 3], &[1, 2]);
        if let Some(shard) = changing.view.as_mut().and_then(|view| view.shards.get_mut(1)) {
            shard.sides = vec![vec![3], vec![1, 2, 3]];
        }
        assert!(matches!(lost_volume(&three(), &changing, late), Some(LostVolume::Wait { stalls: true, .. })));
    }

    #[test]
    fn no_second_volume_is_given_up_before_every_other_broker_serves() {
        let late = time("2026-11-22T13:00:00Z");
        let mut observed = lost(&[1, 2, 3], &[1, 2]);
        observed.brokers.insert(1, Err("connection refused".to_owned()));
        let decided = lost_volume(&three(), &observed, late);
        assert!(matches!(decided, Some(LostVolume::Wait { why, .. }) if why.contains("orders-1")));
        let mut observed = lost(&[1, 2, 3], &[1, 2]);
        observed.view = None;
        assert!(matches!(lost_volume(&three(), &observed, late), Some(LostVolume::Wait { .. })));
    }

    #[test]
    fn no_volume_is_given_up_by_the_view_of_a_broker_that_does_not_serve() {
        let late = time("2026-11-22T13:00:00Z");
        for is_listed in [false, true] {
            let mut observed = lost(&[1, 2, 3], &[1, 2]);
            observed.view.as_mut().unwrap().nodes.retain(|node| is_listed || node.ordinal != 2);
            observed.brokers.insert(3, Ok(node(3, Phase::Starting, Some("c"))));
            observed.teller = Some(3);
            assert!(matches!(lost_volume(&three(), &observed, late), Some(LostVolume::Wait { stalls: false, .. })));
            observed.teller = Some(0);
            assert_eq!(lost_volume(&three(), &observed, late), Some(LostVolume::GiveUp(2)));
        }
    }

    #[test]
    fn no_volume_is_given_up_as_that_of_no_member_by_the_view_of_a_leader_that_is_cut_off() {
        let mut observed = lost(&[1], &[1]);
        let mut seen = view(vec![shard(0, &[1, 2], &[1])]);
        seen.nodes.truncate(2);
        seen.nodes[1].reachable = false;
        observed.view = Some(seen);
        let decided = lost_volume(&three(), &observed, time("2026-11-22T13:00:00Z"));
        assert!(matches!(decided, Some(LostVolume::Wait { stalls: false, .. })), "{decided:?}");
    }

    #[test]
    fn volumes_that_went_at_the_same_time_do_not_wait_for_each_other() {
        let late = time("2026-11-22T13:00:00Z");
        let five = cluster("{replicas: 5, mirrors: 5, storage: {size: 1Gi}}");
        let with_shard = |in_sync: &[u64]| {
            let mut observed = rolling(["new", "new", "new"]);
            let mut seen = view(vec![shard(0, &[1, 2, 3, 4, 5], &[1, 2, 3]), shard(1, &[1, 2, 3, 4, 5], in_sync)]);
            let Some(pattern) = seen.nodes.first().cloned() else { panic!("a view has nodes") };
            for ordinal in 3..5_u32 {
                let (id, uuid) = (u64::from(ordinal) + 1, format!("uuid-{ordinal}"));
                seen.nodes.push(ferrymq_admin_api::NodeView { id, ordinal, uuid, ..pattern.clone() });
                let (hosts, waiting_since) = (vec![format!("worker-{ordinal}")], time("2026-11-22T12:00:00Z"));
                observed.lost_volumes.insert(ordinal, OnLostMachine { hosts, waiting_since });
            }
            observed.view = Some(seen);
            observed
        };
        let mut observed = with_shard(&[1, 2, 3]);
        assert_eq!(lost_volume(&five, &observed, late), Some(LostVolume::GiveUp(3)));
        let second = trouble(&five, &observed, 4).unwrap().message;
        assert!(second.ends_with("its turn comes after orders-3"), "{second}");
        // The first one is being filled.
        observed.lost_volumes.remove(&3);
        assert!(matches!(lost_volume(&five, &observed, late), Some(LostVolume::Wait { ordinal: 4, .. })));
        // With one of them there is a majority, and with neither there is none.
        let needed = with_shard(&[1, 2, 4]);
        let decided = lost_volume(&five, &needed, late);
        assert!(
            matches!(&decided, Some(LostVolume::Wait { why, stalls: true, .. }) if why.contains("worker-3, worker-4"))
        );
    }

    #[test]
    fn a_volume_lies_on_a_machine_where_it_can_be_reached_from_nowhere_else() {
        let volume = |terms: serde_json::Value| {
            let volume = json!({"metadata": {"name": "v"},
                "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}});
            hosts(&serde_json::from_value(volume).unwrap())
        };
        let term =
            |key: &str, value: &str| json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
        assert_eq!(volume(json!([term(HOST_NAME, "worker-2")])), ["worker-2"]);
        assert_eq!(volume(json!([term("topology.kubernetes.io/zone", "a")])), [""; 0]);
        assert_eq!(volume(json!([term(HOST_NAME, "worker-2"), term("topology.kubernetes.io/zone", "a")])), [""; 0]);
    }
}
