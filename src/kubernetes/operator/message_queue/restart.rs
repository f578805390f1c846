//! Decides which broker may be restarted to apply the spec: one at a time, and only while every shard is in sync
//! without it. A broker that is not serving goes first and is not asked, which is how a bad image gets replaced. But an
//! unproven template is never given to a second broker, so one that would recover by itself is then left alone.

use std::{collections::BTreeMap, iter::once};

use ferrymq_admin_api::{ClusterStatus, Phase, ShardView};
use ferrymq_api::Cluster;
use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{Container, PersistentVolumeClaim, Pod},
    },
    jiff::Timestamp,
};
use kube::ResourceExt;

use crate::{
    message_queue::{
        broker_reads::broker_container,
        dereference::{Observed, is_ready},
        eviction, going_volumes, machines, majority,
        plan::COMES_BACK_WITHIN,
        scale::is_emptied,
        scrubbing, trial, trouble,
        update::Gate,
    },
    names::{self, TRIED_ANNOTATION},
};

/// The init container that Velero gives a pod until it has filled its volumes, file by file.
const RESTORE_WAIT: &str = "restore-wait";

/// What may happen to the brokers' pods now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Restart {
    /// All pods are up to date.
    None,
    /// Replace this broker without asking it: it serves nothing.
    Replace(u32),
    /// Replace this broker if it reports that this is safe.
    Ask(u32),
    /// A replacement is needed, but has to wait.
    Wait(String),
    /// A replacement is needed, but it is not the time for it, or nobody has approved it.
    Hold,
}

/// Returns the target pod revision, if known: the one on trial with one broker, or else the one that the StatefulSet
/// creates now.
pub(crate) fn revision(stateful_set: Option<&StatefulSet>) -> Option<&str> {
    let set = stateful_set?;
    if let Some(tried) = set.annotations().get(TRIED_ANNOTATION) {
        return Some(tried);
    }
    let status = set.status.as_ref()?;
    // Until the controller has observed the last change, it reports the previous revision.
    status.update_revision.as_deref().filter(|_| status.observed_generation >= set.metadata.generation)
}

pub(crate) fn revision_of(pod: &Pod) -> Option<&str> {
    pod.labels().get("controller-revision-hash").map(String::as_str)
}

/// Returns the pods that are known to be outdated.
pub(crate) fn outdated(stateful_set: Option<&StatefulSet>, pods: &BTreeMap<u32, Pod>) -> Vec<u32> {
    let Some(revision) = revision(stateful_set) else { return Vec::new() };
    let is_outdated = |pod: &Pod| revision_of(pod).is_some_and(|other| other != revision);
    pods.iter().filter(|(_, pod)| is_outdated(pod)).map(|(ordinal, _)| *ordinal).collect()
}

/// Returns the pods that are up to date, or may be.
pub(crate) fn current(observed: &Observed) -> impl Iterator<Item = (u32, &Pod)> {
    let revision = revision(observed.stateful_set.as_ref());
    let is_current = move |pod: &Pod| revision_of(pod).is_none_or(|other| revision.is_none_or(|it| it == other));
    observed.pods.iter().filter(move |(_, pod)| is_current(pod)).map(|(ordinal, pod)| (*ordinal, pod))
}

/// Whether a broker serves clients. One that Kubernetes finds ready does, whether the operator reaches it or not.
pub(crate) fn serves_clients(observed: &Observed, ordinal: u32) -> bool {
    match observed.node(ordinal) {
        Some(node) => node.phase == Phase::Serving,
        None => observed.pods.get(&ordinal).is_some_and(is_ready),
    }
}

pub(crate) fn decide(cluster: &Cluster, observed: &Observed, gate: Gate, now: Timestamp) -> Restart {
    let mut outdated = outdated(observed.stateful_set.as_ref(), &observed.pods);
    // A draining broker is removed soon anyway, unless a shard has no majority while it is down: that shard can never
    // move without it.
    let goes = |ordinal: u32| {
        let mut nodes = observed.view.iter().flat_map(|view| &view.nodes);
        let is_spared = |view: &ClusterStatus| majority::lost_without(view, &[ordinal]).is_empty();
        ordinal >= cluster.replicas
            && nodes.any(|node| node.ordinal == ordinal && node.draining)
            && (serves_clients(observed, ordinal) || observed.view.as_ref().is_some_and(is_spared))
    };
    outdated.retain(|ordinal| !goes(*ordinal));
    #[cfg(test)]
    outdated.retain(|ordinal| !crate::model::Flaw::LeaveBroken.is_set() || serves_clients(observed, *ordinal));
    if outdated.is_empty() {
        return Restart::None;
    }
    let name = |ordinal: u32| names::pod(&cluster.name, ordinal);
    let lost = outdated.iter().copied().find(|ordinal| takes_data_along(observed, *ordinal));
    let kept = outdated.iter().copied().find(|ordinal| scrubbing::keeps_running(observed, *ordinal));
    outdated.retain(|ordinal| !takes_data_along(observed, *ordinal));
    if let Some((kept, found)) = kept.zip(scrubbing::found(cluster, observed)) {
        outdated.retain(|ordinal| !would_hide_fault(observed, *ordinal));
        if outdated.is_empty() {
            let claim = names::claim(&cluster.name, kept);
            let why = if loses_volume(observed, kept) {
                format!("somebody deleted {claim}, which goes when {} stops", name(kept))
            } else {
                format!("{claim} is Lost, so {} may not get at its data once it has ended", name(kept))
            };
            return Restart::Wait(format!("{why}, and {found}"));
        }
    }
    if let Some(ordinal) = lost.filter(|_| outdated.is_empty()) {
        return Restart::Wait(why_kept(cluster, observed, ordinal));
    }
    let held = left_for_later(observed);
    outdated.retain(|ordinal| !held.contains(ordinal));
    if let Some(ordinal) = outdated.iter().copied().find(|ordinal| is_hopeless(observed, *ordinal)) {
        return Restart::Replace(ordinal);
    }
    if let Some(ordinal) = stopping(observed) {
        return Restart::Wait(format!("{} stops; the next broker is restarted when it is back", name(ordinal)));
    }
    let mut needed = None;
    for ordinal in outdated.iter().copied().filter(|ordinal| !serves_clients(observed, *ordinal)) {
        match why_needed(cluster, observed, ordinal, now) {
            None => return Restart::Replace(ordinal),
            Some(why) => needed = needed.or(Some(why)),
        }
    }
    if gate != Gate::Open {
        return Restart::Hold;
    }
    if let Some(why) = needed {
        return Restart::Wait(why);
    }
    #[cfg(test)]
    if let Some(ordinal) = outdated.first().filter(|_| crate::model::Flaw::RestartAtOnce.is_set()) {
        return Restart::Replace(*ordinal);
    }
    let brokers = (0..cluster.replicas).chain(observed.pods.range(cluster.replicas..).map(|(ordinal, _)| *ordinal));
    let is_absent = |ordinal: &u32| !observed.serves(*ordinal) && !is_spare(cluster, observed, *ordinal);
    let absent: Vec<String> = brokers.filter(is_absent).map(name).collect();
    if !absent.is_empty() {
        return Restart::Wait(format!("{} must serve again before the next broker is restarted", absent.join(", ")));
    }
    let Some(view) = &observed.view else {
        return Restart::Wait("no broker says whether the shards are in sync".to_owned());
    };
    let behind = view.shards.iter().filter(|shard| !shard.healthy).count();
    if behind > 0 {
        return Restart::Wait(format!(
            "{behind} of {} shards must be in sync before the next broker is restarted",
            view.shards.len()
        ));
    }
    // If the budget is already charged for a pod, no other pod can be evicted first.
    let charged = outdated.iter().copied().find(|ordinal| eviction::is_charged(&cluster.name, observed, *ordinal, now));
    let Some(ordinal) = charged.or_else(|| in_order(outdated, observed).first().copied()) else { return Restart::None };
    if can_be_asked(ordinal, view) { Restart::Ask(ordinal) } else { Restart::Replace(ordinal) }
}

/// Explains why a broker is not restarted when a majority depends on its volume.
fn why_kept(cluster: &Cluster, observed: &Observed, ordinal: u32) -> String {
    let pod = names::pod(&cluster.name, ordinal);
    // A deleted claim disappears even if it is bound again.
    match going_volumes::save_mounts(cluster, observed, once(ordinal)).filter(|_| !loses_volume(observed, ordinal)) {
        Some(first) => format!(
            "{pod} may have what no majority of others has, and is not restarted: {first}; see docs/troubleshooting.md for \
             VolumeLost"
        ),
        None => format!(
            "somebody deleted {}, which goes when {pod} stops, with what no majority of others has",
            names::claim(&cluster.name, ordinal)
        ),
    }
}

/// Whether other brokers may be restarted although this one does not serve. The restarted broker then tries this one's
/// template; otherwise it would keep coming back with the old one. A broker whose volume is lost never starts, and
/// waits for the others.
pub(super) fn is_passed_over(cluster: &Cluster, observed: &Observed, ordinal: u32) -> bool {
    #[cfg(test)]
    if crate::model::Flaw::LeaveTrialToSpare.is_set() {
        return observed.lost_volumes.contains_key(&ordinal);
    }
    !serves_clients(observed, ordinal)
        && (is_spare(cluster, observed, ordinal) || observed.lost_volumes.contains_key(&ordinal))
}

/// Whether a broker is beyond `replicas` and votes in no shard, such as an unschedulable extra broker. False if it is
/// trying a new template on a machine: its outcome is awaited, so that a bad image does not take down a second broker.
fn is_spare(cluster: &Cluster, observed: &Observed, ordinal: u32) -> bool {
    let votes = |view: &ClusterStatus| {
        let mut its_nodes = view.nodes.iter().filter(|node| node.ordinal == ordinal);
        its_nodes.any(|node| view.shards.iter().any(|shard| shard.voters.contains(&node.id)))
    };
    let has_machine = |pod: &Pod| machines::unplaced_since(pod).is_none() && !machines::is_away(observed, ordinal);
    let tries = current(observed).any(|(other, pod)| other == ordinal && has_machine(pod))
        && !current(observed).any(|(other, _)| serves_clients(observed, other));
    ordinal >= cluster.replicas && !tries && observed.view.as_ref().is_some_and(|view| !votes(view))
}

/// Whether a broker holds data that the others cannot replicate back, on a volume that disappears when it stops because
/// its claim is deleted or `Lost`.
pub(crate) fn takes_data_along(observed: &Observed, ordinal: u32) -> bool {
    takes_majority_along(observed, ordinal) || scrubbing::keeps_running(observed, ordinal)
}

/// Whether restarting a serving broker would make it forget a detected fault. Nothing would then protect another
/// broker's volume.
fn would_hide_fault(observed: &Observed, ordinal: u32) -> bool {
    scrubbing::is_faulty(observed, ordinal) && serves_clients(observed, ordinal) && !loses_volume(observed, ordinal)
}

/// Whether a shard's majority depends on a volume that disappears when its broker stops. A stale view cannot rule that
/// out: it may lack this broker, or the shards that need it.
pub(super) fn takes_majority_along(observed: &Observed, ordinal: u32) -> bool {
    let goes = |broker: u32| loses_volume(observed, broker) || going_volumes::has_only_mount(observed, broker);
    let is_needed = |view: &ClusterStatus| {
        // Do not count on a broker that is already stopping and losing its volume, although it answers during
        // leadership transfer.
        let stop = observed.pods.iter().filter(|(_, pod)| pod.metadata.deletion_timestamp.is_some());
        let mut away: Vec<u32> = stop.map(|(other, _)| *other).filter(|other| goes(*other)).collect();
        away.push(ordinal);
        !majority::lost_without(view, &away).is_empty()
    };
    let view = observed.current_view();
    goes(ordinal) && view.is_none_or(is_needed)
}

/// Returns the brokers whose deletion is deferred because their machines may be draining, if other non-serving brokers
/// also need a restart. Those go first, because they may restore a majority that can do without these. Otherwise such a
/// broker gets its turn, since it can be evicted.
pub(super) fn left_for_later(observed: &Observed) -> Vec<u32> {
    let is_held =
        |ordinal: u32| observed.drained.contains(&ordinal) && machines::may_take_data_along(observed, ordinal);
    let mut down = outdated(observed.stateful_set.as_ref(), &observed.pods);
    down.retain(|ordinal| !serves_clients(observed, *ordinal) && !takes_data_along(observed, *ordinal));
    let (held, others): (Vec<u32>, Vec<u32>) = down.into_iter().partition(|ordinal| is_held(*ordinal));
    if others.is_empty() { Vec::new() } else { held }
}

/// Whether a volume that may hold data disappears when its broker stops.
pub(crate) fn loses_volume(observed: &Observed, ordinal: u32) -> bool {
    let goes = |claim: &PersistentVolumeClaim| claim.metadata.deletion_timestamp.is_some() && !is_emptied(claim);
    observed.claims.get(&ordinal).is_some_and(|claim| goes(claim) && may_hold_data(observed, claim))
}

/// Whether a volume may hold data of this resource's cluster, or of one whose volumes were retained.
fn may_hold_data(observed: &Observed, claim: &PersistentVolumeClaim) -> bool {
    let Some(resource) = &observed.resource else { return true };
    match resource.status.as_ref().and_then(|status| status.formation.as_ref()) {
        // Forming a new cluster always records its members.
        Some(formation) => formation.complete || formation.members.is_empty(),
        None => claim.creation_timestamp().zip(resource.creation_timestamp()).is_some_and(|(made, since)| made < since),
    }
}

/// Whether no broker has served for this resource yet.
fn is_unformed(observed: &Observed) -> bool {
    let formation = observed.resource.as_ref().map(|resource| resource.status.as_ref()?.formation.as_ref());
    formation.is_some_and(|formation| formation.is_none_or(|formation| !formation.complete))
}

/// Why a pod is not replaced: an injected init container may be filling its volume. The next pod would lack that
/// container, and its broker would start with partial data or none.
pub(super) fn being_filled(observed: &Observed, ordinal: u32) -> Option<String> {
    // Init containers run again when their machine has restarted, and Velero's may never end then.
    let pod = observed.pods.get(&ordinal).filter(|pod| !has_run(pod))?;
    let template = observed.stateful_set.as_ref().and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
    let comes_again = |name: &str| {
        template.and_then(|spec| spec.init_containers.as_ref()).is_some_and(|all| all.iter().any(|it| it.name == name))
    };
    let may_be_restored =
        is_unformed(observed) && observed.claims.get(&ordinal).is_some_and(|claim| may_hold_data(observed, claim));
    let fills = |container: &&Container| {
        let mut statuses = pod.status.iter().flat_map(|status| status.init_container_statuses.iter().flatten());
        let state = statuses.find(|it| it.name == container.name).and_then(|it| it.state.as_ref());
        // This container's purpose is known. Others may belong to a mesh, in a pod that needs a spec change to run.
        if container.name == RESTORE_WAIT {
            return state.and_then(|state| state.terminated.as_ref()).is_none_or(|end| end.exit_code != 0);
        }
        let is_sidecar = container.restart_policy.as_deref() == Some("Always");
        let runs = state.is_some_and(|state| state.running.is_some());
        may_be_restored && runs && !is_sidecar && !comes_again(&container.name)
    };
    let container = pod.spec.as_ref()?.init_containers.as_ref()?.iter().find(fills)?;
    Some(format!(
        "{} is not replaced before its init container {} has ended, which may be filling its volume; delete the pod only where \
         nothing is being restored to it",
        pod.name_any(),
        container.name
    ))
}

/// Whether a broker has started in this very pod, so that all init containers have completed once. A status restored
/// along with the pod shows starts from before the pod's creation.
fn has_run(pod: &Pod) -> bool {
    let (Some(broker), Some(made)) = (broker_container(pod), pod.creation_timestamp()) else { return false };
    broker.state.iter().chain(&broker.last_state).any(|state| {
        let running = state.running.as_ref().and_then(|it| it.started_at.as_ref());
        let ended = state.terminated.as_ref().and_then(|it| it.started_at.as_ref());
        running.or(ended).is_some_and(|started| started.0 >= made.0)
    })
}

/// Whether a broker cannot start with its template, while another serves with the new one or none serves at all. It is
/// replaced even if others are down, because they may be waiting for it, as a volume lost with its machine does.
fn is_hopeless(observed: &Observed, ordinal: u32) -> bool {
    let cannot_start = |pod: &Pod| pod.metadata.deletion_timestamp.is_none() && trouble::cannot_start(pod);
    observed.pods.get(&ordinal).is_some_and(cannot_start)
        && (current(observed).any(|(other, _)| serves_clients(observed, other)) || stands_still(observed))
}

/// Whether no broker serves, none is restarting, and all up-to-date brokers answer, which is all they can do without a
/// majority. A broker whose machine is down is ignored: it may never stop or answer.
pub(super) fn stands_still(observed: &Observed) -> bool {
    let is_away = |ordinal: u32| machines::is_away(observed, ordinal);
    !observed.pods.keys().any(|ordinal| serves_clients(observed, *ordinal))
        && observed.pods.iter().all(|(ordinal, pod)| is_away(*ordinal) || pod.metadata.deletion_timestamp.is_none())
        && !trial::is_one_coming(observed)
        && current(observed).all(|(ordinal, _)| is_away(ordinal) || observed.node(ordinal).is_some())
}

/// A broker that is being stopped.
fn stopping(observed: &Observed) -> Option<u32> {
    let mut pods = observed.pods.iter();
    pods.find(|(_, pod)| pod.metadata.deletion_timestamp.is_some()).map(|(ordinal, _)| *ordinal)
}

/// Returns why a non-serving broker must not be replaced, or `None` if it may be. Left alone, it would come back
/// unchanged and with its data; its replacement might not.
fn why_needed(cluster: &Cluster, observed: &Observed, ordinal: u32, now: Timestamp) -> Option<String> {
    #[cfg(test)]
    if crate::model::Flaw::TryTwice.is_set() {
        return None;
    }
    if is_unformed(observed) {
        return None;
    }
    let name = |ordinal: u32| names::pod(&cluster.name, ordinal);
    let cannot_start = observed.pods.get(&ordinal).is_some_and(trouble::cannot_start);
    let none_serves = !observed.pods.keys().any(|other| serves_clients(observed, *other));
    // A broker that tried an earlier spec in place of a spare broker also tries the next one.
    let is_next = has_tried(observed, ordinal) && !trial::is_one_made_anew(observed);
    let counts = |other: u32| !is_next || serves_clients(observed, other) || !is_spare(cluster, observed, other);
    let mut renewed = current(observed).map(|(other, _)| other).filter(|it| *it != ordinal && counts(*it)).peekable();
    let is_tried = renewed.peek().is_some();
    let is_empty = observed.node(ordinal).is_some_and(|node| node.phase == Phase::Unformed);
    let is_back = |other: u32| match observed.node(other).map(|node| node.phase) {
        // There is no cluster for either of them to join.
        Some(Phase::Unformed) if none_serves && is_empty => true,
        // It cannot serve alone, so answering is enough.
        Some(phase) => phase == Phase::Serving || (none_serves && cannot_start),
        None => serves_clients(observed, other),
    };
    // A volume lost with its machine is not given up until this broker serves, which it may never do with its current
    // template.
    let is_unplaced = observed.pods.get(&ordinal).and_then(machines::unplaced_since).is_some();
    let is_awaited = (cannot_start || is_unplaced || is_no_loss(observed, ordinal, now))
        && !none_serves
        && !observed.lost_volumes.is_empty()
        && !machines::is_away(observed, ordinal);
    let waits_for_it = |other: u32| is_awaited && observed.lost_volumes.contains_key(&other);
    if let Some(other) = renewed.find(|other| !is_back(*other) && !waits_for_it(*other)) {
        return Some(format!(
            "{} has what the spec asks for, and does not serve yet; {} does not serve either, and is left as it is: it is \
             not to be lost to the same",
            name(other),
            name(ordinal)
        ));
    }
    if trial::is_one_coming(observed) && !current(observed).any(|(other, _)| serves_clients(observed, other)) {
        return Some(format!(
            "a pod that is missing is about to try what the spec asks for; {} is left as it is until then",
            name(ordinal)
        ));
    }
    if cannot_start || is_awaited || is_tried || is_empty {
        return None;
    }
    let needs_it = |view: &ClusterStatus| !stopped_without(view, ordinal).is_empty();
    observed.view.as_ref().is_none_or(needs_it).then(|| {
        format!("{} is starting, and the others cannot do without it: it is restarted when it is back", name(ordinal))
    })
}

/// Returns the shards that have no majority while a broker restarts. Excludes those with few mirrors, which lose no
/// data in a restart; see `can_be_asked`.
fn stopped_without(view: &ClusterStatus, ordinal: u32) -> Vec<&ShardView> {
    majority::lost_without(view, &[ordinal]).into_iter().filter(|shard| shard.voters.len() >= 3).collect()
}

/// Whether a broker has long been unready and no shard's availability depends on it. It may still recover by itself,
/// for example after opening a long journal. So it gets only a template that another broker serves with, unless it is
/// the trial broker.
fn is_no_loss(observed: &Observed, ordinal: u32, now: Timestamp) -> bool {
    let is_long = observed.pods.get(&ordinal).is_some_and(|pod| trouble::is_long_unready(observed, pod, now));
    let is_seen_to_run = current(observed).any(|(other, _)| serves_clients(observed, other));
    let tries_it = has_tried(observed, ordinal) && !trial::is_one_made_anew(observed);
    // If it is not in sync, a shard is unavailable with or without it.
    let is_spared = |view: &ClusterStatus| {
        let stopped = stopped_without(view, ordinal);
        let mut its_nodes = view.nodes.iter().filter(|node| node.ordinal == ordinal);
        !its_nodes.any(|node| stopped.iter().any(|shard| shard.in_sync.contains(&node.id)))
    };
    is_long && (is_seen_to_run || tries_it) && observed.view.as_ref().is_some_and(is_spared)
}

/// Whether a pod has a revision that no broker serves with. A broker that tried an earlier spec also tries the next
/// one; otherwise two would have unproven revisions.
fn has_tried(observed: &Observed, ordinal: u32) -> bool {
    let made_of = |ordinal: u32| observed.pods.get(&ordinal).and_then(revision_of);
    let mut serving = observed.pods.keys().copied().filter(|other| serves_clients(observed, *other));
    serving.all(|other| made_of(other) != made_of(ordinal))
}

/// Returns the broker to replace if none has served for a long time and none recovers by itself, so that waiting helps
/// nobody. Brokers are replaced one at a time, each once the previous one runs, so only those yet to be replaced count
/// for the duration.
pub(crate) fn where_none_serves(observed: &Observed, now: Timestamp) -> Option<u32> {
    let outdated = outdated(observed.stateful_set.as_ref(), &observed.pods);
    let mut pods = outdated.iter().filter_map(|ordinal| observed.pods.get(ordinal));
    let is_long = pods.all(|pod| trouble::is_long_unready(observed, pod, now));
    let held = left_for_later(observed);
    let is_helped = |ordinal: &u32| {
        !machines::is_away(observed, *ordinal) && !takes_data_along(observed, *ordinal) && !held.contains(ordinal)
    };
    outdated.into_iter().find(is_helped).filter(|_| is_long && stands_still(observed))
}

/// Returns a broker to replace because it has long been unschedulable: it is not running, and only a new pod can ask
/// for other machines. It may still be scheduled as it is, so it gets only a template that another broker serves with,
/// or that no other broker is trying.
pub(crate) fn long_unplaced(observed: &Observed, now: Timestamp) -> Option<u32> {
    let waits_since = |ordinal: u32| {
        let pod = observed.pods.get(&ordinal).filter(|pod| pod.metadata.deletion_timestamp.is_none());
        pod.and_then(machines::unplaced_since)
    };
    let is_long =
        |ordinal: u32| waits_since(ordinal).is_some_and(|since| now.duration_since(since) > COMES_BACK_WITHIN);
    // A pod whose volume was lost with its machine is unschedulable with any template.
    let is_lost = |ordinal: u32| observed.lost_volumes.contains_key(&ordinal);
    let mut helped = outdated(observed.stateful_set.as_ref(), &observed.pods);
    helped.retain(|it| waits_since(*it).is_some() && !is_lost(*it) && !takes_data_along(observed, *it));
    let first = helped.iter().copied().find(|ordinal| is_long(*ordinal));
    if current(observed).any(|(other, _)| serves_clients(observed, other)) {
        return first;
    }
    let is_tried = current(observed).any(|(other, _)| !is_lost(other)) || trial::is_one_made_anew(observed);
    helped.into_iter().find(|it| has_tried(observed, *it)).or(first).filter(|ordinal| is_long(*ordinal) && !is_tried)
}

/// Sorts brokers into restart order: zone by zone, so that a change shows its effect in one zone before it reaches the
/// next. The catalogue leader and its zone come last. Otherwise brokers that lead the least come first, highest ordinal
/// first.
pub(crate) fn in_order(mut brokers: Vec<u32>, observed: &Observed) -> Vec<u32> {
    let view = observed.view.as_ref();
    let node = |ordinal: u32| view.and_then(|view| view.nodes.iter().find(|node| node.ordinal == ordinal));
    let zone = |ordinal: u32| {
        observed.zones.get(&ordinal).cloned().or_else(|| node(ordinal).and_then(|node| node.zone.clone()))
    };
    let leads_catalogue = |ordinal: u32| {
        node(ordinal).is_some_and(|node| view.is_some_and(|view| view.catalogue_leader == Some(node.id)))
    };
    let last_zone = observed.pods.keys().copied().find(|ordinal| leads_catalogue(*ordinal)).and_then(zone);
    brokers.sort_by_key(|ordinal| {
        let zone = zone(*ordinal);
        let in_last_zone = zone.is_some() && zone == last_zone;
        let leaders = node(*ordinal).map_or(0, |node| node.leaders);
        (in_last_zone, zone, leads_catalogue(*ordinal), leaders, u32::MAX - ordinal)
    });
    brokers
}

/// Whether a broker can ever report that it is safe to stop. A shard with one or two mirrors never has a majority
/// without it. Users with so few mirrors accept that a restart is noticeable; it loses no data.
fn can_be_asked(ordinal: u32, view: &ClusterStatus) -> bool {
    let Some(node) = view.nodes.iter().find(|node| node.ordinal == ordinal) else { return true };
    view.shards.iter().filter(|shard| shard.voters.contains(&node.id)).all(|shard| shard.voters.len() >= 3)
}

#[cfg(test)]
mod tests;
