//! Decides the number of pods and the steps of a scale-down: departing brokers are drained, removed from the cluster
//! and stopped, and then their volumes are deleted. Pure.
//!
//! Membership is what the brokers report. If none reports it, no pod is removed, unless no cluster can exist yet.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_admin_api::{ClusterStatus, NodeView, Phase, ShardView};
use ferrymq_api::Cluster;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;

use crate::{
    message_queue::{
        dereference::Observed,
        going_volumes::{self, Purpose},
        majority, reclaim, room, shrink, stopping, unclaimed, unformed, volumes,
    },
    names::{self, EMPTIED_ANNOTATION},
};

/// The desired number of pods right now, and the next scaling step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Scale {
    /// The desired number of pods right now.
    pub(crate) replicas: u32,
    /// What comes next.
    pub(crate) step: Step,
}

/// The next step towards the requested number of brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing.
    None,
    /// Start or cancel the drain of a broker.
    Tell {
        /// The broker's ordinal.
        ordinal: u32,
        /// Whether to drain it.
        draining: bool,
    },
    /// Wait for these brokers, each with the number of shards that it still holds.
    Wait(Vec<(u32, u32)>),
    /// This broker holds nothing: remove it from the cluster.
    Remove(u32),
    /// Delete the volume of a broker that was removed, or never joined.
    Clear(u32),
    /// Remove the deletion mark from this broker's volume, because the broker stays after all.
    Unmark(u32),
    /// Delete the volume and pod of a broker that will rejoin with a new volume.
    Renew(u32),
    /// Recreate the StatefulSet with another claim size; its pods keep running.
    Retemplate,
    /// The next step has to wait, for this reason.
    Await(String),
    /// Volumes cannot shrink to that size, at least not now. A drain in progress is cancelled.
    TooFull {
        /// Why not, and what to do.
        why: String,
        /// Who is being emptied.
        undo: Option<u32>,
    },
    /// The cluster cannot have so few brokers. A drain in progress is cancelled.
    Refused {
        /// Why not, and what to do.
        why: String,
        /// Who is being emptied.
        undo: Option<u32>,
    },
}

pub(crate) fn decide(cluster: &Cluster, observed: &Observed) -> Scale {
    let mut scale = unclaimed::heed(cluster, observed, by_members(cluster, observed));
    // Mistakes in these steps are never corrected: a removed broker is not marked again, and a leftover mark may be a
    // member's.
    if observed.may_view_be_old() && matches!(scale.step, Step::Unmark(_) | Step::Clear(_) | Step::Renew(_)) {
        scale.step = Step::Await("volumes wait until a broker that serves says who belongs to the cluster".to_owned());
    }
    // Disk space is not checked again once these steps have begun.
    if matches!(scale.step, Step::Tell { draining: true, .. } | Step::Retemplate) && volumes::is_use_unknown(observed) {
        scale.step = Step::Await("room is not known until a broker that has its shards answers".to_owned());
    }
    // A stale view lacks brokers that joined since. A view without a leader is not used anyway.
    let names_leader = observed.view.as_ref().is_some_and(|view| view.catalogue_leader.is_some());
    if observed.may_view_be_old() && names_leader && cluster.replicas > 0 {
        scale.replicas = scale.replicas.max(observed.pods_to_keep());
    }
    // A spec that is refused may ask for volumes that are too small, or for no pods at all.
    let is_refused = matches!(scale.step, Step::Refused { .. } | Step::TooFull { .. });
    let is_in_the_way = !is_refused && shrink::is_template_refused(cluster, observed, scale.replicas);
    if is_in_the_way || (scale.step == Step::None && shrink::is_template_left_over(cluster, observed)) {
        return Scale { replicas: scale.replicas, step: Step::Retemplate };
    }
    scale
}

/// Decides from the current and the desired membership.
fn by_members(cluster: &Cluster, observed: &Observed) -> Scale {
    let (wanted, there) = (cluster.replicas, observed.replicas());
    if stopping::is_asked_for(cluster, observed) {
        return stopping::decide(cluster, observed);
    }
    #[cfg(test)]
    if crate::model::Flaw::ScaleAtOnce.is_set() {
        return Scale { replicas: wanted, step: Step::None };
    }
    // A broker without contact to the catalogue's leader may have stale information.
    let Some(view) = observed.view.as_ref().filter(|view| majority::is_catalogue_led(view)) else {
        // Pods beyond `replicas` may occupy capacity needed by a lower ordinal, which forming waits for.
        if unformed::is_nothing_begun(observed) {
            return Scale { replicas: wanted, step: Step::None };
        }
        let replicas = wanted.max(there).max(held(kept(observed))).max(may_still_vote(observed));
        // A leader without a majority may need any member that it names.
        let named = observed.view.iter().filter(|view| view.catalogue_leader.is_some()).flat_map(|view| &view.nodes);
        let replicas = replicas.max(pods_for(&named.map(|node| node.ordinal).collect()));
        return Scale { replicas, step: Step::None };
    };
    let members: BTreeSet<u32> = view.nodes.iter().map(|node| node.ordinal).collect();
    let needed = pods_for(&members);
    let is_marked = |node: &&NodeView| !node.draining && observed.claims.get(&node.ordinal).is_some_and(is_emptied);
    if let Some(node) = view.nodes.iter().find(is_marked) {
        return Scale { replicas: wanted.max(there).max(needed), step: Step::Unmark(node.ordinal) };
    }
    if let Some(why) = refusal(cluster, view, needed) {
        let undo = view.nodes.iter().find(|node| node.draining).map(|node| node.ordinal);
        return Scale { replicas: wanted.max(there).max(needed), step: Step::Refused { why, undo } };
    }
    // A broker must not be started with the data of one that was taken out.
    let emptied = observed.claims.iter().filter(|(ordinal, claim)| **ordinal >= needed && is_emptied(claim));
    let stale = emptied.map(|(ordinal, _)| *ordinal).min();
    let started = |brokers: u32| stale.map_or(brokers, |stale| brokers.min(stale)).max(needed);
    if let Some((brokers, step)) = shrink::next(cluster, observed, view, &members) {
        let step = going_volumes::heed(cluster, observed, view, Purpose::SmallerVolumes, step);
        return Scale { replicas: started(brokers), step: clear(observed, &members).unwrap_or(step) };
    }
    // Do this before the disk space check, because a refusal for lack of space undoes no drain.
    let step = step(wanted, view).map(|it| going_volumes::heed(cluster, observed, view, Purpose::FewerBrokers, it));
    // Check only before a drain starts: moving data exists twice for a while.
    let step = match (step, room::no_room(wanted, observed, &members)) {
        (Some(Step::Tell { draining: true, .. }), Some(why)) => Some(Step::Refused { why, undo: None }),
        (step, _) => step.or_else(|| clear(observed, &members)),
    };
    let step = step.or_else(|| clear_unused(wanted, wanted.max(there).max(needed), observed, view));
    Scale { replicas: started(wanted), step: step.unwrap_or(Step::None) }
}

/// How many pods it takes for each of these members to have one.
pub(super) fn pods_for(members: &BTreeSet<u32>) -> u32 {
    members.last().map_or(0, |last| last.saturating_add(1)).min(names::MOST_BROKERS)
}

/// Whether a broker has a pod that is not being stopped.
pub(super) fn runs_on(observed: &Observed, ordinal: u32) -> bool {
    observed.pods.get(&ordinal).is_some_and(|pod| pod.metadata.deletion_timestamp.is_none())
}

/// The volumes that survive, or can be kept alive: a deleted one lasts while its pod keeps running, and no other pod
/// can mount it.
fn kept(observed: &Observed) -> impl Iterator<Item = (&u32, &PersistentVolumeClaim)> {
    let claims = observed.claims.iter();
    claims.filter(move |(ordinal, claim)| claim.metadata.deletion_timestamp.is_none() || runs_on(observed, **ordinal))
}

/// The number of brokers needed to cover all volumes that hold data.
fn held<'a>(claims: impl Iterator<Item = (&'a u32, &'a PersistentVolumeClaim)>) -> u32 {
    claims.filter(|(_, claim)| !is_emptied(claim)).map(|(ordinal, _)| ordinal + 1).max().unwrap_or_default()
}

/// The number of brokers needed to cover all marked volumes, while their cluster seeks a majority. A volume is marked
/// before its broker leaves, and until then the broker votes in the catalogue. One that did leave is ignored by all,
/// and is stopped once a broker reports that.
fn may_still_vote(observed: &Observed) -> u32 {
    let answers = || observed.brokers.values().flatten();
    if answers().any(|node| node.phase == Phase::Serving) {
        return 0;
    }
    let marked = observed.claims.iter().filter(|(_, claim)| {
        let Some(id) = claim.annotations().get(EMPTIED_ANNOTATION) else { return false };
        claim.metadata.deletion_timestamp.is_none() && answers().any(|node| node.cluster_id.as_ref() == Some(id))
    });
    marked.map(|(ordinal, _)| ordinal + 1).max().unwrap_or_default()
}

/// How many brokers keep their own Services while none runs: those whose volumes remain, because clients know their
/// addresses.
pub(crate) fn led_to_while_stopped(claims: &BTreeMap<u32, PersistentVolumeClaim>) -> u32 {
    #[cfg(test)]
    if crate::model::Flaw::HideStopped.is_set() {
        return 0;
    }
    held(claims.iter())
}

/// The next step for brokers that are leaving, or that stay after all.
fn step(wanted: u32, view: &ClusterStatus) -> Option<Step> {
    if let Some(node) = view.nodes.iter().find(|node| node.ordinal < wanted && node.draining) {
        return Some(Step::Tell { ordinal: node.ordinal, draining: false });
    }
    take_out(wanted, view)
}

/// The next step for members with an ordinal of `brokers` or higher.
pub(super) fn take_out(brokers: u32, view: &ClusterStatus) -> Option<Step> {
    let mut surplus: Vec<&NodeView> = view.nodes.iter().filter(|node| node.ordinal >= brokers).collect();
    surplus.sort_by_key(|node| std::cmp::Reverse(node.ordinal));
    // Drain all at once, so that shards do not move from the last broker to one that is also leaving.
    if let Some(node) = surplus.iter().find(|node| !node.draining) {
        return Some(Step::Tell { ordinal: node.ordinal, draining: true });
    }
    let last = surplus.first()?;
    Some(match last.replicas {
        0 => Step::Remove(last.ordinal),
        _ => Step::Wait(surplus.iter().map(|node| (node.ordinal, node.replicas)).collect()),
    })
}

/// A volume whose broker was taken out, and whose pod has stopped.
fn clear(observed: &Observed, members: &BTreeSet<u32>) -> Option<Step> {
    let clear = observed.claims.iter().find(|(ordinal, claim)| {
        is_emptied(claim)
            && claim.metadata.deletion_timestamp.is_none()
            && !members.contains(ordinal)
            && !observed.pods.contains_key(ordinal)
    });
    clear.map(|(ordinal, _)| Step::Clear(*ordinal))
}

/// Finds a volume at ordinal `first` or higher whose broker never joined and is no longer requested. Acts only if the
/// wanted brokers have all the data: then their view is current, and does not predate a join.
fn clear_unused(wanted: u32, first: u32, observed: &Observed, view: &ClusterStatus) -> Option<Step> {
    #[cfg(test)]
    if crate::model::Flaw::LeaveVolumes.is_set() {
        return None;
    }
    let resource = observed.resource.as_ref()?;
    let is_whole = view.shards.iter().all(|shard| shard.healthy) && (0..wanted).all(|ordinal| observed.serves(ordinal));
    let unused = observed
        .claims
        .range(first..)
        .find(|(ordinal, claim)| reclaim::was_made_for(resource, claim) && !observed.pods.contains_key(ordinal));
    unused.filter(|_| is_whole).map(|(ordinal, _)| Step::Clear(*ordinal))
}

/// Why the cluster cannot scale down that far.
fn refusal(cluster: &Cluster, view: &ClusterStatus, needed: u32) -> Option<String> {
    let most = most_mirrors(view.shards.iter().filter(|shard| !shard.removable));
    (needed > cluster.replicas && most > cluster.replicas).then(|| {
        format!(
            "cannot go from {needed} brokers to {}: there are queues with {most} mirrors, and each mirror needs a broker of \
             its own; set replicas to at least {most}",
            cluster.replicas
        )
    })
}

/// The most mirrors that any of these shards has, but for the catalogue.
pub(crate) fn most_mirrors<'a>(shards: impl Iterator<Item = &'a ShardView>) -> u32 {
    let shards = shards.filter(|shard| shard.id != 0);
    u32::try_from(shards.map(|shard| shard.placed_on.len()).max().unwrap_or_default()).unwrap_or(u32::MAX)
}

/// The volume belonged to a broker that was emptied and taken out of its cluster.
pub(crate) fn is_emptied(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(EMPTIED_ANNOTATION)
}

/// Describes the progress of the drain.
pub(crate) fn progress(cluster: &Cluster, observed: &Observed, waits: &[(u32, u32)]) -> String {
    let names = waits.iter().map(|(ordinal, shards)| {
        let name = names::pod(&cluster.name, *ordinal);
        format!("{name} still holds {shards} shards")
    });
    let short = room::runs_short(cluster, observed).map(|short| format!("; {short}")).unwrap_or_default();
    format!("brokers are emptied before they go: {}{short}", names.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixture::{cluster, node, resource, rolling, shard, view};

    fn wanted(replicas: u32) -> Cluster {
        cluster(&format!("{{replicas: {replicas}, storage: {{size: 1Gi}}}}"))
    }

    /// So many brokers, each of which holds so many shards; the draining ones are told.
    fn observed(brokers: &[(u32, bool)], mirrors: &[u64]) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        let mut seen = view(vec![shard(0, &[1, 2, 3, 4, 5], &[1]), shard(1, mirrors, mirrors)]);
        let Some(pattern) = seen.nodes.first().cloned() else { panic!("a view has nodes") };
        seen.nodes = (0..)
            .zip(brokers)
            .map(|(ordinal, (replicas, draining))| NodeView {
                id: u64::from(ordinal) + 1,
                ordinal,
                replicas: *replicas,
                draining: *draining,
                ..pattern.clone()
            })
            .collect();
        if let Some(set) = &mut observed.stateful_set {
            set.spec = serde_json::from_value(json!({"replicas": brokers.len(), "selector": {}, "template": {}})).ok();
        }
        observed.view = Some(seen);
        observed
    }

    fn claim(observed: &mut Observed, ordinal: u32, emptied: bool) {
        let annotations = if emptied { json!({EMPTIED_ANNOTATION: "c"}) } else { json!({}) };
        let claim = json!({"metadata": {"name": format!("data-orders-{ordinal}"), "annotations": annotations}});
        observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
    }

    #[test]
    fn more_brokers_are_simply_made() {
        let scale = decide(&wanted(5), &observed(&[(1, false); 3], &[1, 2, 3]));
        assert_eq!(scale, Scale { replicas: 5, step: Step::None });
    }

    #[test]
    fn who_is_to_go_is_emptied_first_the_last_one_first_and_all_of_them_before_any_goes() {
        let both = decide(&wanted(3), &observed(&[(9, false); 5], &[1, 2, 3]));
        assert_eq!(both, Scale { replicas: 5, step: Step::Tell { ordinal: 4, draining: true } });
        let brokers = [(9, false), (9, false), (9, false), (9, false), (9, true)];
        assert_eq!(decide(&wanted(3), &observed(&brokers, &[1, 2, 3])).step, Step::Tell { ordinal: 3, draining: true });
        let brokers = [(9, false), (9, false), (9, false), (2, true), (5, true)];
        assert_eq!(decide(&wanted(3), &observed(&brokers, &[1, 2, 3])).step, Step::Wait(vec![(4, 5), (3, 2)]));
        let brokers = [(9, false), (9, false), (9, false), (2, true), (0, true)];
        assert_eq!(decide(&wanted(3), &observed(&brokers, &[1, 2, 3])), Scale { replicas: 5, step: Step::Remove(4) });
    }

    #[test]
    fn the_pod_goes_when_its_broker_is_none_of_the_cluster_and_the_volume_after_the_pod() {
        let mut observed = observed(&[(9, false); 3], &[1, 2, 3]);
        observed.pods.insert(3, serde_json::from_value(json!({"metadata": {"name": "orders-3"}})).unwrap());
        claim(&mut observed, 3, true);
        assert_eq!(decide(&wanted(3), &observed), Scale { replicas: 3, step: Step::None });
        observed.pods.remove(&3);
        assert_eq!(decide(&wanted(3), &observed).step, Step::Clear(3));
        // Wanted again before it is gone: not with that volume.
        assert_eq!(decide(&wanted(5), &observed), Scale { replicas: 3, step: Step::Clear(3) });
        claim(&mut observed, 3, false);
        assert_eq!(decide(&wanted(3), &observed).step, Step::None);
    }

    #[test]
    fn the_volume_of_a_broker_that_never_came_in_goes_when_nobody_asks_for_it_any_more() {
        let time = |text: &str| serde_json::from_value(json!(text)).unwrap();
        let mut resource = resource("{storage: {size: 1Gi}}");
        resource.metadata.creation_timestamp = time("2026-11-22T12:00:00Z");
        let mut observed = Observed { resource: Some(resource), ..rolling(["new", "new", "new"]) };
        let mut decided = |brokers, made: &str, pod: bool| {
            claim(&mut observed, 3, false);
            observed.claims.get_mut(&3).unwrap().metadata.creation_timestamp = time(made);
            observed.pods.remove(&3);
            if pod {
                observed.pods.insert(3, serde_json::from_value(json!({"metadata": {"name": "orders-3"}})).unwrap());
            }
            decide(&wanted(brokers), &observed).step
        };
        let later = "2026-11-22T12:05:00Z";
        assert_eq!(decided(3, later, false), Step::Clear(3));
        assert_eq!(decided(3, later, true), Step::None, "its pod stops first");
        assert_eq!(decided(4, later, false), Step::None, "its pod is yet to be made");
        assert_eq!(decided(3, "2026-11-21T12:00:00Z", false), Step::None, "somebody kept it of an earlier cluster");
    }

    #[test]
    fn a_volume_that_may_be_of_another_cluster_stays_when_nobody_asks_for_its_broker_any_more() {
        let mut resource = resource("{storage: {size: 1Gi}}");
        resource.metadata.creation_timestamp = serde_json::from_value(json!("2026-11-22T12:00:00Z")).unwrap();
        let mut observed = Observed { resource: Some(resource), ..rolling(["new", "new", "new"]) };
        let chosen = "pv.kubernetes.io/bound-by-controller";
        let (bound, exported) = (json!({"volumeName": "pvc-u"}), json!({"volumeName": "pvc-of-another"}));
        let cloned = json!({"volumeName": "pvc-u", "dataSource": {"kind": "PersistentVolumeClaim", "name": "other"}});
        for (annotations, spec, step) in [
            (json!({chosen: "yes"}), &bound, Step::Clear(3)),
            (json!({chosen: "yes"}), &exported, Step::None),
            (json!({chosen: "yes"}), &cloned, Step::None),
            (json!({chosen: "yes", "ferrymq.io/may-be-foreign": "true"}), &bound, Step::None),
        ] {
            let metadata = json!({"uid": "u", "creationTimestamp": "2026-11-22T12:05:00Z", "annotations": annotations});
            let claim = json!({"metadata": metadata, "spec": spec});
            observed.claims.insert(3, serde_json::from_value(claim.clone()).unwrap());
            assert_eq!(decide(&wanted(3), &observed).step, step, "{claim}");
        }
    }

    #[test]
    fn who_is_wanted_again_has_its_share_again() {
        let brokers = [(9, false), (9, false), (9, false), (2, true)];
        let scale = decide(&wanted(4), &observed(&brokers, &[1, 2, 3]));
        assert_eq!(scale, Scale { replicas: 4, step: Step::Tell { ordinal: 3, draining: false } });
    }

    #[test]
    fn the_volume_of_a_broker_that_stays_after_all_is_not_marked_as_one_that_goes() {
        // It was marked before its broker left, and that never happened.
        let mut observed = observed(&[(9, false), (9, false), (9, false), (0, true)], &[1, 2, 3]);
        claim(&mut observed, 3, true);
        assert_eq!(decide(&wanted(4), &observed).step, Step::Tell { ordinal: 3, draining: false });
        for node in observed.view.iter_mut().flat_map(|view| &mut view.nodes) {
            node.draining = false;
        }
        assert_eq!(decide(&wanted(4), &observed), Scale { replicas: 4, step: Step::Unmark(3) });
        claim(&mut observed, 3, false);
        assert_eq!(decide(&wanted(4), &observed), Scale { replicas: 4, step: Step::None });
    }

    #[test]
    fn fewer_brokers_than_mirrors_are_refused_and_nothing_is_begun() {
        let brokers = [(9, false), (9, false), (9, false), (2, true)];
        let Scale { replicas, step } = decide(&wanted(2), &observed(&brokers, &[1, 2, 3]));
        let Step::Refused { why, undo } = step else { panic!("{step:?}") };
        assert_eq!((replicas, undo), (4, Some(3)));
        assert!(why.contains("from 4 brokers to 2") && why.contains("set replicas to at least 3"), "{why}");
    }

    #[test]
    fn shards_that_go_when_they_are_in_the_way_keep_no_broker() {
        let step = |removable| {
            let mut observed = observed(&[(9, false); 5], &[1, 2, 3]);
            let all = [1, 2, 3, 4, 5];
            observed.view.as_mut().unwrap().shards.push(ShardView { removable, ..shard(13, &all, &all) });
            decide(&wanted(3), &observed).step
        };
        assert_eq!(step(true), Step::Tell { ordinal: 4, draining: true });
        assert!(matches!(step(false), Step::Refused { .. }));
    }

    #[test]
    fn where_nobody_says_who_belongs_to_the_cluster_no_pod_is_taken_away_and_no_volume_left_out() {
        let mut observed = observed(&[(9, false); 4], &[1, 2, 3]);
        if let Some(view) = &mut observed.view {
            // It was cut off before the fourth one came in.
            view.nodes.truncate(3);
            view.catalogue_leader = None;
        }
        assert_eq!(decide(&wanted(3), &observed), Scale { replicas: 4, step: Step::None });
        observed.view = None;
        assert_eq!(decide(&wanted(3), &observed), Scale { replicas: 4, step: Step::None });
        claim(&mut observed, 5, false);
        claim(&mut observed, 6, true);
        assert_eq!(decide(&wanted(3), &observed).replicas, 6);
    }

    #[test]
    fn no_broker_is_started_for_a_deleted_volume_and_none_is_stopped_that_runs_on_one() {
        let deleted = || serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
        let mut observed = Observed { stateful_set: None, view: None, ..rolling(["new", "new", "new"]) };
        for claim in observed.claims.values_mut() {
            claim.metadata.deletion_timestamp = deleted();
        }
        assert_eq!(decide(&wanted(1), &observed).replicas, 3, "the volumes would go with their pods");
        observed.pods.remove(&2);
        observed.pods.get_mut(&1).unwrap().metadata.deletion_timestamp = deleted();
        assert_eq!(decide(&wanted(1), &observed).replicas, 1);
        observed.brokers.insert(1, Ok(node(1, Phase::Stopping, Some("c"))));
        observed.view = Some(ClusterStatus { catalogue_leader: None, ..view(Vec::new()) });
        observed.teller = Some(1);
        assert_eq!(decide(&wanted(1), &observed).replicas, 1, "also where the one that stops still answers");
    }

    #[test]
    fn a_broker_that_was_about_to_leave_when_all_were_stopped_is_started_for_its_vote() {
        // Of two, the second one was emptied and its volume marked; it never left. Only the first one runs again.
        let mut observed = Observed::default();
        claim(&mut observed, 0, false);
        claim(&mut observed, 1, true);
        let mut pods = |phase, id| {
            observed.brokers.insert(0, Ok(node(0, phase, Some(id))));
            decide(&wanted(1), &observed).replicas
        };
        assert_eq!(pods(Phase::Starting, "c"), 2);
        assert_eq!(pods(Phase::Serving, "c"), 1, "there is a majority without it");
        assert_eq!(pods(Phase::Starting, "other"), 1, "it is of an earlier cluster");
    }

    #[test]
    fn none_at_all_empties_nobody() {
        assert_eq!(
            decide(&wanted(0), &observed(&[(9, false); 3], &[1, 2, 3])),
            Scale { replicas: 0, step: Step::None }
        );
    }

    #[test]
    fn nobody_goes_whose_share_those_that_stay_have_no_room_for() {
        let step = |percent: u64, capacity_bytes: u64, begun: bool| {
            let mut observed = observed(&[(9, false), (9, false), (9, false), (9, begun), (9, begun)], &[1, 2, 3]);
            let mut node = observed.node(0).unwrap().clone();
            node.disk = Some(ferrymq_admin_api::DiskUse { used_bytes: capacity_bytes * percent / 100, capacity_bytes });
            for ordinal in 0..5 {
                let claim = json!({"metadata": {}, "status": {"phase": "Bound", "capacity": {"storage": "1Gi"}}});
                observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
                observed.brokers.insert(ordinal, Ok(node.clone()));
            }
            decide(&wanted(3), &observed).step
        };
        let begins = Step::Tell { ordinal: 4, draining: true };
        assert!(matches!(step(70, 1 << 30, false), Step::Refused { why, undo: None } if why.contains("116 %")));
        assert_eq!(step(40, 1 << 30, false), begins);
        assert!(matches!(step(45, 400 << 20, false), Step::Refused { why, .. } if why.contains("100 MiB free")));
        assert_eq!(step(40, 400 << 20, false), begins, "publishers have their reserve");
        assert_eq!(step(70, 100 << 30, false), begins, "a disk that is shared says nothing");
        assert!(matches!(step(70, 1 << 30, true), Step::Wait(_)), "what moves is there twice for a while");
    }

    #[test]
    fn a_broker_that_does_not_answer_counts_as_the_fullest_unless_it_holds_nothing() {
        let step = |percent: u64, silent: u32, held_by_last: u32| {
            let mut observed = observed(&[(9, false), (9, false), (9, false), (held_by_last, false)], &[1, 2, 3]);
            let mut node = observed.node(0).unwrap().clone();
            node.disk =
                Some(ferrymq_admin_api::DiskUse { used_bytes: (10 * percent) << 20, capacity_bytes: 1000 << 20 });
            for ordinal in 0..4 {
                let claim = json!({"metadata": {}, "status": {"phase": "Bound", "capacity": {"storage": "1Gi"}}});
                observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
                observed.brokers.insert(ordinal, Ok(node.clone()));
            }
            observed.brokers.insert(silent, Err("no route to host".to_owned()));
            decide(&wanted(3), &observed).step
        };
        for silent in [1, 3] {
            let refused = step(80, silent, 9);
            assert!(matches!(&refused, Step::Refused { why, undo: None } if why.contains("106 %")), "{refused:?}");
        }
        let begins = Step::Tell { ordinal: 3, draining: true };
        assert_eq!(step(60, 3, 9), begins, "a dead broker goes where there is room");
        assert_eq!(step(80, 3, 0), begins, "the others have all of it already");
    }

    #[test]
    fn neither_a_broker_nor_the_stateful_set_makes_millions_of_pods_be_planned() {
        let mut observed = observed(&[(9, false); 3], &[1, 2, 3]);
        observed.view.as_mut().unwrap().nodes[2].ordinal = 20_000_000;
        assert!(decide(&wanted(3), &observed).replicas < 1_000);
        observed.view = None;
        observed.stateful_set.as_mut().unwrap().spec.as_mut().unwrap().replicas = Some(20_000_000);
        assert!(decide(&wanted(3), &observed).replicas < 1_000);
    }
}
