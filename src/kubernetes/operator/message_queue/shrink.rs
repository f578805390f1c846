//! Replaces volumes with smaller ones. A volume cannot shrink, so one broker at a time is drained, leaves its cluster,
//! and rejoins with a smaller volume. If none can be drained, because each mirror needs its own broker, a temporary
//! helper broker is added. Pure.

use std::collections::BTreeSet;

use ferrymq_admin_api::{ClusterStatus, DiskUse};
use ferrymq_api::Cluster;
use kube::ResourceExt;

use crate::{
    message_queue::{
        asked_size,
        dereference::Observed,
        forming::is_unheard,
        going_volumes, room,
        scale::{Step, is_emptied, most_mirrors, pods_for, take_out},
        trial::CLAIM_GOES,
        volumes::{self, Size, template},
    },
    names,
};

/// Returns the number of brokers needed for the next step, and that step.
pub(crate) fn next(
    cluster: &Cluster,
    observed: &Observed,
    view: &ClusterStatus,
    members: &BTreeSet<u32>,
) -> Option<(u32, Step)> {
    let wanted = cluster.replicas;
    let needed = pods_for(members);
    // A broker that has left the cluster, but whose pod still runs on the old volume. The last one is removed as in any
    // scale-down. If fewer brokers are requested by now, its ordinal may be the helper's, which is waited for.
    let left = observed
        .claims
        .range(..=wanted)
        .find(|(ordinal, claim)| **ordinal < needed && is_emptied(claim) && !members.contains(ordinal));
    if let Some((ordinal, claim)) = left {
        let step = if claim.metadata.deletion_timestamp.is_some() && !observed.pods.contains_key(ordinal) {
            Step::None
        } else {
            Step::Renew(*ordinal)
        };
        return Some((wanted.max(needed), step));
    }
    let size = volumes::wanted(cluster, observed);
    let mut large = asked_size::lowered(&size, observed);
    large.retain(|ordinal| *ordinal < wanted && members.contains(ordinal));
    if large.is_empty() {
        return None;
    }
    if let Some(why) = does_not_fit(cluster, observed, &size, &large) {
        return Some((wanted, Step::TooFull { why, undo: draining(view, wanted) }));
    }
    // Count removable shards too: smaller volumes are no reason to raise the cluster's level.
    let helper = wanted <= most_mirrors(view.shards.iter());
    let brokers = if helper { wanted + 1 } else { wanted };
    if draining(view, wanted).is_none()
        && let Some(why) = no_room_meanwhile(brokers, &large, observed, &size, members)
    {
        return Some((wanted, Step::TooFull { why, undo: None }));
    }
    // New claims are made by the StatefulSet's template.
    if template_size(observed).is_some_and(|template| template != size.bytes) {
        // For a claim without the size annotation, only this template shows that more was requested.
        if large.iter().any(|ordinal| observed.claims.get(ordinal).and_then(asked_size::noted).is_none()) {
            let why = format!("{} wait until their size is noted on them", volumes_of(cluster, &large));
            return Some((wanted, Step::Await(why)));
        }
        return Some((wanted, Step::Retemplate));
    }
    // A broker that was leaving can act as the helper and leave afterwards. If it is unreachable or its claim is
    // deleted, it leaves now, as in any scale-down, and a new one is added.
    let goes = view.nodes.iter().find(|node| node.draining && (wanted..brokers).contains(&node.ordinal));
    if let Some(node) = goes {
        let helps = node.reachable && !going_volumes::is_deleted(observed, node.ordinal);
        return helps.then_some((brokers, Step::Tell { ordinal: node.ordinal, draining: false }));
    }
    // This also applies during a drain, whose shards may be moving to the unreachable broker.
    if is_held_up_by_surplus(brokers, view) && no_room_meanwhile(brokers, &large, observed, &size, members).is_none() {
        return take_out(brokers, view).map(|step| (brokers, step));
    }
    let all_in = (0..brokers).all(|ordinal| members.contains(&ordinal));
    if let Some(ordinal) = draining(view, wanted) {
        let held = view.nodes.iter().find(|node| node.ordinal == ordinal).map_or(0, |node| node.replicas);
        let step = if held == 0 { Step::Remove(ordinal) } else { Step::Wait(vec![(ordinal, held)]) };
        return Some((brokers, step));
    }
    let whole = all_in && view.shards.iter().all(|shard| shard.healthy);
    // A volume that disappears with its pod goes first, so that nothing is drained onto it. A deleted one precedes a
    // `Lost` one, which it may be drained onto.
    let going = large.iter().filter(|ordinal| going_volumes::goes(observed, **ordinal));
    let going = going.min_by_key(|ordinal| !going_volumes::is_deleted(observed, **ordinal));
    let step = match going.or(large.last()).filter(|_| whole) {
        Some(ordinal) => Step::Tell { ordinal: *ordinal, draining: true },
        None => Step::Await(format!("{} wait until every shard has all of its mirrors", volumes_of(cluster, &large))),
    };
    Some((brokers, step))
}

/// Whether the first `brokers` brokers are all reachable and can take the shards of an unreachable member beyond them.
/// That member is removed first, because with it shards may never have all their mirrors. This never applies to the
/// helper, which would be drained and refilled at every restart.
fn is_held_up_by_surplus(brokers: u32, view: &ClusterStatus) -> bool {
    let answers = |ordinal: u32| view.nodes.iter().any(|node| node.ordinal == ordinal && node.reachable);
    (0..brokers).all(answers) && view.nodes.iter().any(|node| node.ordinal >= brokers && !node.reachable)
}

/// The broker that is emptied to get a smaller volume.
fn draining(view: &ClusterStatus, wanted: u32) -> Option<u32> {
    view.nodes.iter().find(|node| node.draining && node.ordinal < wanted).map(|node| node.ordinal)
}

/// Whether one of the first `brokers` brokers is refused a claim or a volume, while the template has a size that is no
/// longer requested. A quota, a `LimitRange` or the storage may allow the requested size. That size must fit the
/// brokers' data, because the new volume is filled with it.
pub(super) fn is_template_refused(cluster: &Cluster, observed: &Observed, brokers: u32) -> bool {
    let Some(size) = template_size(observed) else { return false };
    let lacks_claim = observed.pod_refusal.as_ref().is_some_and(|why| !why.contains(CLAIM_GOES))
        && (0..brokers).any(|ordinal| !observed.claims.contains_key(&ordinal));
    let lacks_volume = observed.claims.range(..brokers).any(|(ordinal, claim)| {
        volumes::requested(claim) == Some(size) && observed.claim_events.get(ordinal).is_some_and(|said| said.complaint)
    });
    if !lacks_claim && !lacks_volume {
        return false;
    }
    let wanted = volumes::wanted(cluster, observed);
    let large = volumes::too_large(&wanted, observed);
    if wanted.bytes < size && may_not_fit_unheard(observed, &wanted, &large) {
        return false;
    }
    size != wanted.bytes && does_not_fit(cluster, observed, &wanted, &large).is_none()
}

/// Whether an unresponsive broker may hold too much on its large volume; it counts as the fullest. If no broker can
/// serve as the estimate, it is waited for, unless it has no pod, which only the next StatefulSet may give it.
fn may_not_fit_unheard(observed: &Observed, size: &Size, large: &[u32]) -> bool {
    let is_silent =
        |ordinal: &u32| observed.claims.get(ordinal).is_some_and(|claim| is_unheard(observed, *ordinal, claim));
    if volumes::is_use_unknown(observed) {
        return large.iter().any(|ordinal| is_silent(ordinal) && observed.pods.contains_key(ordinal));
    }
    let fullest = volumes::most_used(observed.brokers.keys().copied(), observed);
    large.iter().any(is_silent) && fullest > volumes::room(volumes::usable(size, observed))
}

/// Whether the template was made to shrink volumes below the size that is now requested. An outgrown template can wait
/// (`outgrown.rs`), because its claims expand too; for this one, it is unknown whether they can.
pub(super) fn is_template_left_over(cluster: &Cluster, observed: &Observed) -> bool {
    template(observed).is_some_and(|template| template.annotations().contains_key(names::SHRINKS_ANNOTATION))
        && template_size(observed).is_some_and(|size| size < volumes::wanted(cluster, observed).bytes)
}

fn template_size(observed: &Observed) -> Option<u64> {
    volumes::requested(template(observed)?)
}

/// Why the volumes cannot shrink to `size`.
fn does_not_fit(cluster: &Cluster, observed: &Observed, size: &Size, large: &[u32]) -> Option<String> {
    // A small volume's file system overhead cannot be inferred from a large one. On shared disks the size is
    // irrelevant.
    if size.bytes < volumes::LEAST_SIZE_BYTES && large.iter().any(|it| volumes::own_disk(observed, *it).is_some()) {
        return Some(volumes::below_least(size));
    }
    let most = volumes::room(volumes::usable(size, observed));
    let full: Vec<String> = large
        .iter()
        .filter_map(|ordinal| {
            let DiskUse { used_bytes, .. } = volumes::own_disk(observed, *ordinal)?;
            let name = names::pod(&cluster.name, *ordinal);
            (used_bytes > most).then(|| format!("{name} has {} MiB", used_bytes >> 20))
        })
        .collect();
    (!full.is_empty()).then(|| {
        format!(
            "volumes of {} would be nearly full, or more than that: {}; consume what waits, or set storage.size to more",
            size.text,
            full.join(", ")
        )
    })
}

/// Why the brokers with `large` volumes cannot be drained in turn, given that the rest of the first `brokers` brokers
/// must hold all data meanwhile. Members beyond those add no space: they are leaving, and may already be draining.
fn no_room_meanwhile(
    brokers: u32,
    large: &[u32],
    observed: &Observed,
    size: &Size,
    members: &BTreeSet<u32>,
) -> Option<String> {
    let without = |emptied: u32| room::fullest((0..brokers).filter(|other| *other != emptied), members, observed);
    let share = large.iter().copied().filter_map(without).max_by_key(|share| share.bytes)?;
    (share.bytes > volumes::room(volumes::usable(size, observed))).then(|| {
        format!(
            "volumes of {} would be nearly full, or more than that: without those that are emptied, a broker has {} MiB{}; \
             consume what waits, or set storage.size to more",
            size.text,
            share.bytes >> 20,
            share.cause()
        )
    })
}

/// Describes the progress of the replacement.
pub(crate) fn progress(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let size = volumes::wanted(cluster, observed);
    let mut large = asked_size::lowered(&size, observed);
    large.retain(|ordinal| *ordinal < cluster.replicas);
    (!large.is_empty()).then(|| {
        format!(
            "{} are replaced by ones of {}, one after the other: a broker is emptied, and filled again",
            volumes_of(cluster, &large),
            size.text
        )
    })
}

fn volumes_of(cluster: &Cluster, ordinals: &[u32]) -> String {
    ordinals.iter().map(|ordinal| names::claim(&cluster.name, *ordinal)).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
