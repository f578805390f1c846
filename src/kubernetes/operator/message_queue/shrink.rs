//! Volumes that are to be smaller. No volume shrinks, so one broker at a time is emptied, leaves its cluster, and comes in
//! again with a smaller one; where none can be emptied, as each mirror needs a broker of its own, one more broker helps out
//! meanwhile. Pure.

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

/// What comes next, and how many brokers there are to be for it.
pub(crate) fn next(
    cluster: &Cluster,
    observed: &Observed,
    view: &ClusterStatus,
    members: &BTreeSet<u32>,
) -> Option<(u32, Step)> {
    let wanted = cluster.replicas;
    let needed = pods_for(members);
    // It has left its cluster, and its pod still runs with the old volume. The last one goes as in any other scale-down.
    // Where fewer brokers are asked for by now, its place can be that of the one that helps out, which is waited for.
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
    // Also of shards that could go: smaller volumes are no reason to raise the cluster's level.
    let helper = wanted <= most_mirrors(view.shards.iter());
    let brokers = if helper { wanted + 1 } else { wanted };
    if draining(view, wanted).is_none()
        && let Some(why) = no_room_meanwhile(brokers, &large, observed, &size, members)
    {
        return Some((wanted, Step::TooFull { why, undo: None }));
    }
    // New claims are made by the StatefulSet's template.
    if template_size(observed).is_some_and(|template| template != size.bytes) {
        // Of a claim without a note, only this template tells that more was asked for.
        if large.iter().any(|ordinal| observed.claims.get(ordinal).and_then(asked_size::noted).is_none()) {
            let why = format!("{} wait until their size is noted on them", volumes_of(cluster, &large));
            return Some((wanted, Step::Await(why)));
        }
        return Some((wanted, Step::Retemplate));
    }
    // One that was to go is the help that is needed: it goes afterwards. One that does not answer is none, nor one whose
    // claim is deleted: it goes now, as in any other scale-down, and a new one comes.
    let goes = view.nodes.iter().find(|node| node.draining && (wanted..brokers).contains(&node.ordinal));
    if let Some(node) = goes {
        let helps = node.reachable && !going_volumes::is_deleted(observed, node.ordinal);
        return helps.then_some((brokers, Step::Tell { ordinal: node.ordinal, draining: false }));
    }
    // Also while one is being emptied, whose share may be on its way to the one that is away.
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
    // One that goes with its pod comes first: no other is emptied onto it. A deleted one before a `Lost` one, which it may fill.
    let going = large.iter().filter(|ordinal| going_volumes::goes(observed, **ordinal));
    let going = going.min_by_key(|ordinal| !going_volumes::is_deleted(observed, **ordinal));
    let step = match going.or(large.last()).filter(|_| whole) {
        Some(ordinal) => Step::Tell { ordinal: *ordinal, draining: true },
        None => Step::Await(format!("{} wait until every shard has all of its mirrors", volumes_of(cluster, &large))),
    };
    Some((brokers, step))
}

/// Whether so many brokers are all there to take the share of a member beyond them that is away. That one goes first, as shards
/// may never have all of their mirrors with it. Never the one that helps out: it would be emptied and filled at each restart.
fn is_held_up_by_surplus(brokers: u32, view: &ClusterStatus) -> bool {
    let answers = |ordinal: u32| view.nodes.iter().any(|node| node.ordinal == ordinal && node.reachable);
    (0..brokers).all(answers) && view.nodes.iter().any(|node| node.ordinal >= brokers && !node.reachable)
}

/// The broker that is emptied to get a smaller volume.
fn draining(view: &ClusterStatus, wanted: u32) -> Option<u32> {
    view.nodes.iter().find(|node| node.draining && node.ordinal < wanted).map(|node| node.ordinal)
}

/// Whether one of so many brokers is refused its claim, or a volume for it, and the template has a size that is not asked for any
/// more: a quota, a `LimitRange` or the storage may allow the one that is. That must have room for what the brokers have, as
/// the new volume is filled with it.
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

/// Whether a broker that does not answer may have too much on its large volume: it counts as the fullest. Where there is none to go
/// by, it is waited for, unless it has no pod, which it may get only from the next StatefulSet.
fn may_not_fit_unheard(observed: &Observed, size: &Size, large: &[u32]) -> bool {
    let is_silent =
        |ordinal: &u32| observed.claims.get(ordinal).is_some_and(|claim| is_unheard(observed, *ordinal, claim));
    if volumes::is_use_unknown(observed) {
        return large.iter().any(|ordinal| is_silent(ordinal) && observed.pods.contains_key(ordinal));
    }
    let fullest = volumes::most_used(observed.brokers.keys().copied(), observed);
    large.iter().any(is_silent) && fullest > volumes::room(volumes::usable(size, observed))
}

/// Whether the template was made for smaller volumes than are asked for by now. One that volumes have outgrown can wait
/// (`outgrown.rs`), as its claims grow too; of this one it is not known that they can.
pub(super) fn is_template_left_over(cluster: &Cluster, observed: &Observed) -> bool {
    template(observed).is_some_and(|template| template.annotations().contains_key(names::SHRINKS_ANNOTATION))
        && template_size(observed).is_some_and(|size| size < volumes::wanted(cluster, observed).bytes)
}

fn template_size(observed: &Observed) -> Option<u64> {
    volumes::requested(template(observed)?)
}

/// Why smaller volumes cannot be.
fn does_not_fit(cluster: &Cluster, observed: &Observed, size: &Size, large: &[u32]) -> Option<String> {
    // What a file system takes of a small volume cannot be told from a large one. On disks that are shared no size counts.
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

/// Why those of so many brokers that have large volumes cannot be emptied in turn: the others have all that there is meanwhile.
/// Members beyond these are no room, as they are to go, and may be being emptied already.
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

/// How far it is, as a sentence.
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
