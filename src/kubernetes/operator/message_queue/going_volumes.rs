//! Volumes whose claims are deleted or `Lost`, and that last only while their brokers run. A healthy volume is not
//! drained onto them if shards would then depend on them, because the healthy one is deleted afterwards. Pure.

use ferrymq_admin_api::{ClusterStatus, NodeView};
use ferrymq_api::Cluster;

use crate::{
    message_queue::{dereference::Observed, restart, scale::Step, trouble},
    names,
};

/// Why brokers are drained.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    /// The cluster scales down.
    FewerBrokers,
    /// The volumes shrink. Brokers beyond the requested count are removed only afterwards, and take their share of
    /// shards until then.
    SmallerVolumes,
}

/// Whether a broker's pod uses a volume that holds data and disappears with the pod, because its claim is deleted or
/// `Lost`.
pub(super) fn goes(observed: &Observed, ordinal: u32) -> bool {
    let goes_with_claim = restart::loses_volume(observed, ordinal)
        && observed.pods.contains_key(&ordinal)
        && observed.node(ordinal).is_none_or(|node| node.cluster_id.is_some())
        && !observed.lost_volumes.contains_key(&ordinal);
    goes_with_claim || has_only_mount(observed, ordinal)
}

/// Whether a broker still has its data mounted though its claim is `Lost`. No other pod gets that mount: the next one stays pending,
/// so this ends with the pod, or when the claim is bound again.
pub(super) fn has_only_mount(observed: &Observed, ordinal: u32) -> bool {
    let Some(pod) = observed.pods.get(&ordinal) else { return false };
    // A single missed answer must not lose the mount.
    let runs = pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Running");
    observed.claims.get(&ordinal).is_some_and(|claim| trouble::phase(claim) == "Lost")
        && observed.node(ordinal).map_or(runs, |node| node.cluster_id.is_some())
        && !observed.lost_volumes.contains_key(&ordinal)
}

/// Returns what to do before stopping any of `ordinals`, if some can reach their data only through their current mount.
pub(super) fn save_mounts(
    cluster: &Cluster,
    observed: &Observed,
    ordinals: impl Iterator<Item = u32>,
) -> Option<String> {
    let mounted = ordinals.filter(|ordinal| has_only_mount(observed, *ordinal));
    let claims: Vec<String> = mounted.map(|ordinal| names::claim(&cluster.name, ordinal)).collect();
    (!claims.is_empty()).then(|| {
        format!(
            "first bind {} again, or copy the data off, as a broker whose claim is Lost may not get at it once it has ended",
            claims.join(", ")
        )
    })
}

/// Whether the claim of a broker is deleted, whatever its volume holds.
pub(super) fn is_deleted(observed: &Observed, ordinal: u32) -> bool {
    observed.claims.get(&ordinal).is_some_and(|claim| claim.metadata.deletion_timestamp.is_some())
}

/// Returns `step`, or a refusal. A drain in progress is undone: shards would keep moving by themselves, and the broker
/// that is losing its volume can be drained only onto brokers that are not draining.
pub(super) fn heed(cluster: &Cluster, observed: &Observed, view: &ClusterStatus, purpose: Purpose, step: Step) -> Step {
    let begun = match step {
        Step::Tell { ordinal, draining: true } => Some(ordinal),
        Step::Wait(_) | Step::Remove(_) => None,
        _ => return step,
    };
    let stays = |ordinal: u32| match purpose {
        Purpose::FewerBrokers => ordinal < cluster.replicas,
        Purpose::SmallerVolumes => true,
    };
    let (mut emptied, others): (Vec<&NodeView>, Vec<&NodeView>) =
        view.nodes.iter().partition(|node| node.draining || begun == Some(node.ordinal));
    // Data on a deleted volume is no worse off anywhere else. A `Lost` volume is different: it may be bound again.
    emptied.retain(|node| !is_deleted(observed, node.ordinal));
    let going: Vec<u32> =
        others.iter().map(|node| node.ordinal).filter(|it| stays(*it) && goes(observed, *it)).collect();
    if emptied.is_empty() || going.is_empty() || !may_take_majority(going.len(), view) {
        return step;
    }
    // Do not move shards back to an unreachable broker: it may be dead.
    let undo = emptied.iter().find(|node| node.draining && node.reachable).map(|node| node.ordinal);
    let (deleted, lost): (Vec<u32>, Vec<u32>) = going.into_iter().partition(|ordinal| is_deleted(observed, *ordinal));
    let claims = |ordinals: &[u32]| {
        ordinals.iter().map(|ordinal| names::claim(&cluster.name, *ordinal)).collect::<Vec<String>>().join(", ")
    };
    let why = |not: &str, field: &str| {
        if deleted.is_empty() {
            return format!(
                "{not}: queues would move to a broker whose claim is Lost, and cannot do without it when it ends; put {field} \
                 back, or first bind {} again or replace that, as docs/troubleshooting.md says for VolumeLost",
                claims(&lost)
            );
        }
        format!(
            "{not}: somebody deleted {}, and queues would move there that cannot do without it when it goes; put {field} back, \
             or first replace what was deleted, as docs/troubleshooting.md says for VolumeGoing",
            claims(&deleted)
        )
    };
    match purpose {
        Purpose::FewerBrokers => Step::Refused { why: why("no broker is taken out", "replicas"), undo },
        Purpose::SmallerVolumes => Step::TooFull { why: why("no volume is replaced", "storage.size"), undo },
    }
}

/// Whether some queue shard would lose its quorum without `volumes` of its mirrors. If none would, brokers are still
/// drained: a deleted volume may become dispensable only after a dead broker's shards have moved.
fn may_take_majority(volumes: usize, view: &ClusterStatus) -> bool {
    view.shards.iter().any(|shard| shard.id != 0 && !shard.removable && 2 * volumes >= shard.placed_on.len())
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::DiskUse;
    use serde_json::json;

    use super::*;
    use crate::{
        fixture::{cluster, rolling, shard, view},
        message_queue::scale::decide,
        names::ASKED_SIZE_ANNOTATION,
    };

    /// Three brokers with volumes of 2Gi and a shard on these nodes; somebody deleted the claims of those ordinals.
    fn observed(mirrors: &[u64], deleted: &[u32]) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        observed.view = Some(view(vec![shard(1, mirrors, mirrors)]));
        for (ordinal, claim) in &mut observed.claims {
            let since = deleted.contains(ordinal).then_some("2026-11-22T12:00:00Z");
            let made = json!({"metadata": {"annotations": {ASKED_SIZE_ANNOTATION: "2Gi"}, "deletionTimestamp": since},
                "spec": {"resources": {"requests": {"storage": "2Gi"}}},
                "status": {"phase": "Bound", "capacity": {"storage": "2Gi"}}});
            *claim = serde_json::from_value(made).unwrap();
        }
        observed
    }

    fn last(observed: &mut Observed) -> &mut NodeView {
        observed.view.as_mut().unwrap().nodes.last_mut().unwrap()
    }

    fn step(replicas: u32, size: &str, observed: &Observed) -> Step {
        decide(&cluster(&format!("{{replicas: {replicas}, storage: {{size: {size}}}}}")), observed).step
    }

    #[test]
    fn brokers_are_not_all_stopped_while_one_that_is_needed_runs_on_a_lost_claim() {
        let none = cluster("{replicas: 0, storage: {size: 2Gi}}");
        let lost = |mirrors: &[u64]| {
            let mut seen = observed(mirrors, &[]);
            seen.stateful_set = None;
            seen.claims.get_mut(&0).unwrap().status.as_mut().unwrap().phase = Some("Lost".to_owned());
            seen
        };
        assert_eq!(decide(&none, &lost(&[1, 2, 3])).replicas, 0, "the others fill it again");
        let mut seen = lost(&[1]);
        let refused = decide(&none, &seen).step;
        assert!(matches!(&refused, Step::Refused { why, .. } if why.contains("bind data-orders-0 ")), "{refused:?}");
        seen.view = None;
        seen.brokers.insert(0, Err("timed out".to_owned()));
        for (phase, replicas) in [("Running", 3), ("Pending", 0)] {
            seen.pods.get_mut(&0).unwrap().status.as_mut().unwrap().phase = Some(phase.to_owned());
            assert_eq!(decide(&none, &seen).replicas, replicas, "{phase}");
        }
    }

    #[test]
    fn no_broker_goes_whose_queues_would_be_left_on_a_deleted_volume() {
        let mut seen = observed(&[3], &[0]);
        let refused = step(1, "2Gi", &seen);
        assert!(
            matches!(&refused, Step::Refused { why, undo: None } if why.contains("deleted data-orders-0,")),
            "{refused:?}"
        );
        last(&mut seen).draining = true;
        for held in [1, 0] {
            last(&mut seen).replicas = held;
            assert!(matches!(step(2, "2Gi", &seen), Step::Refused { undo: Some(2), .. }), "{held}");
        }
        last(&mut seen).reachable = false;
        assert!(matches!(step(2, "2Gi", &seen), Step::Refused { undo: None, .. }));
        let begins = Step::Tell { ordinal: 2, draining: true };
        assert_eq!(step(1, "2Gi", &observed(&[3], &[])), begins);
        assert_eq!(step(1, "2Gi", &observed(&[3], &[0, 2])), begins, "its own volume is no better");
    }

    #[test]
    fn no_broker_goes_whose_queues_would_be_left_on_a_lost_claim() {
        let lost = |ordinal: u32| {
            let mut seen = observed(&[3], &[]);
            seen.claims.get_mut(&ordinal).unwrap().status.as_mut().unwrap().phase = Some("Lost".to_owned());
            seen
        };
        let mut seen = lost(0);
        let refused = step(1, "2Gi", &seen);
        assert!(
            matches!(&refused, Step::Refused { why, undo: None } if why.contains("bind data-orders-0 ")),
            "{refused:?}"
        );
        last(&mut seen).draining = true;
        assert!(matches!(step(2, "2Gi", &seen), Step::Refused { undo: Some(2), .. }));
        assert!(matches!(step(3, "1Gi", &seen), Step::TooFull { undo: Some(2), .. }));
        assert_eq!(step(1, "2Gi", &lost(2)), Step::Tell { ordinal: 2, draining: true }, "it is emptied itself");

        let mut seen = lost(0);
        assert_eq!(step(3, "1Gi", &seen), Step::Tell { ordinal: 0, draining: true });
        seen.claims.insert(1, observed(&[3], &[1]).claims.remove(&1).unwrap());
        assert_eq!(step(3, "1Gi", &seen), Step::Tell { ordinal: 1, draining: true }, "a deleted one is first");
    }

    #[test]
    fn the_last_drain_is_taken_back_too_where_room_is_short() {
        let half_taken_back = |deleted: &[u32]| {
            let mut seen = observed(&[3], deleted);
            last(&mut seen).draining = true;
            for node in seen.brokers.values_mut().flatten() {
                node.disk = Some(DiskUse { used_bytes: 900 << 20, capacity_bytes: 2000 << 20 });
            }
            step(1, "2Gi", &seen)
        };
        assert!(matches!(half_taken_back(&[]), Step::Refused { why, undo: None } if why.contains("% full")));
        let refused = half_taken_back(&[0]);
        assert!(matches!(refused, Step::Refused { undo: Some(2), .. }), "{refused:?}");
    }

    #[test]
    fn a_broker_goes_where_every_shard_can_do_without_the_deleted_volumes() {
        let of_four = |deleted: &[u32]| {
            let mut seen = observed(&[1, 2, 3], deleted);
            let fourth = NodeView { id: 4, ordinal: 3, ..last(&mut seen).clone() };
            seen.view.as_mut().unwrap().nodes.push(fourth);
            step(3, "2Gi", &seen)
        };
        assert_eq!(of_four(&[0]), Step::Tell { ordinal: 3, draining: true });
        assert!(matches!(of_four(&[0, 1]), Step::Refused { .. }));
    }

    #[test]
    fn a_deleted_volume_is_the_first_to_be_replaced_by_a_smaller_one_and_gets_no_share_of_another() {
        let mut seen = observed(&[3], &[0]);
        assert_eq!(step(3, "1Gi", &seen), Step::Tell { ordinal: 0, draining: true });
        last(&mut seen).draining = true;
        assert!(matches!(step(3, "1Gi", &seen), Step::TooFull { undo: Some(2), .. }));
        let mut seen = observed(&[3], &[0, 2]);
        last(&mut seen).draining = true;
        last(&mut seen).replicas = 0;
        assert_eq!(step(3, "1Gi", &seen), Step::Remove(2), "two deleted ones do not wait for each other");
    }

    #[test]
    fn a_deleted_volume_gets_no_share_of_another_though_its_broker_is_to_go_afterwards() {
        let refused = step(2, "1Gi", &observed(&[1], &[2]));
        assert!(matches!(&refused, Step::TooFull { why, .. } if why.contains("deleted data-orders-2,")), "{refused:?}");
    }
}
