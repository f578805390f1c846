//! Checks whether the remaining brokers have disk space for the data of those that are drained. Pure.
//!
//! Brokers spread a shard over as many zones as possible, and only then prefer the least loaded broker. So the load is
//! even only if the zones allow it: with three mirrors and three zones, a broker that is alone in its zone mirrors
//! everything. Nor does a zone get more mirrors than a shard can lose, if the other zones have brokers for the rest.
//! Shard sizes are not reported, so all count as equal. Shards are not split: with twelve on five brokers, one broker
//! has three.
//!
//! Unknown usage does not count as free space. It is estimated from other brokers, and if none reports any, nothing is
//! started.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_api::Cluster;

use crate::{
    message_queue::{dereference::Observed, volumes},
    names,
};

/// What the fullest broker would have on its disk.
#[derive(Debug, Clone, Copy)]
pub(super) struct Share {
    pub(super) bytes: u64,
    /// Zone placement raises it above the average.
    is_by_zones: bool,
    /// It is higher still because shards do not divide evenly.
    is_by_shards: bool,
}

impl Share {
    /// Explains the size, as the end of a sentence. Empty if it is the average.
    pub(super) fn cause(self) -> &'static str {
        if self.is_by_zones {
            ", as mirrors are spread over zones, and some of these have fewer brokers"
        } else if self.is_by_shards {
            ", as shards are not split, and some brokers get one more than others"
        } else {
            ""
        }
    }
}

/// Returns the share of the fullest `staying` broker, once they hold all the current data of `members`.
pub(super) fn fullest(
    staying: impl Iterator<Item = u32>,
    members: &BTreeSet<u32>,
    observed: &Observed,
) -> Option<Share> {
    let all = volumes::used_by(members, observed);
    let zones = brokers_by_zone(staying, observed);
    let average = most_of(all, zones.iter().sum())?;
    let shards = observed.view.iter().flat_map(|view| &view.shards).filter(|shard| shard.id != 0 && !shard.removable);
    let mut pools: BTreeMap<usize, u64> = BTreeMap::new();
    for shard in shards {
        *pools.entry(shard.placed_on.len()).or_default() += 1;
    }
    // If shards differ in mirror count, all data may be in those that are spread least evenly.
    let split = pools.keys().filter_map(|mirrors| forced(all, *mirrors, &zones)).fold(average, u64::max);
    // Do not assume that for uneven division, whose effect is large with few mirrors: one small such queue would
    // prevent removing any broker.
    let whole = pools.iter().filter_map(|(mirrors, shards)| in_whole_shards(all, *mirrors, *shards, &zones)).min();
    let bytes = whole.unwrap_or_default().max(split);
    Some(Share { bytes, is_by_zones: split > average, is_by_shards: bytes > split })
}

/// The fullest broker's part of `all` bytes, if they are in `shards` shards with `mirrors` mirrors each.
fn in_whole_shards(all: u64, mirrors: usize, shards: u64, zones: &[u64]) -> Option<u64> {
    let replicas = shards.saturating_mul(u64::try_from(mirrors).ok()?);
    all.saturating_mul(forced(replicas, mirrors, zones)?.max(most_of(replicas, zones.iter().sum())?))
        .checked_div(replicas)
}

/// The largest share when `all` is divided as evenly as possible among `brokers`.
fn most_of(all: u64, brokers: u64) -> Option<u64> {
    (brokers > 0).then(|| all.div_ceil(brokers))
}

/// Counts the `staying` brokers per zone, smallest first. A broker without a zone counts as its own zone, as it does
/// for the brokers.
fn brokers_by_zone(staying: impl Iterator<Item = u32>, observed: &Observed) -> Vec<u64> {
    let mut named: BTreeMap<&str, u64> = BTreeMap::new();
    let mut zones = Vec::new();
    for ordinal in staying {
        let node = observed.view.iter().flat_map(|view| &view.nodes).find(|node| node.ordinal == ordinal);
        match node.and_then(|node| node.zone.as_deref()) {
            Some(zone) => *named.entry(zone).or_default() += 1,
            None => zones.push(1),
        }
    }
    zones.extend(named.into_values());
    zones.sort_unstable();
    zones
}

/// How much of `all` (bytes or replicas, comprising `mirrors` copies of everything) the `zones` force onto one broker.
fn forced(all: u64, mirrors: usize, zones: &[u64]) -> Option<u64> {
    let one_mirror = all.checked_div(u64::try_from(mirrors).ok()?)?;
    let Some(spare) = zones.len().checked_sub(mirrors) else {
        // Each zone has at least one mirror of everything.
        return most_of(one_mirror, *zones.first()?).max(forced_by_majority(one_mirror, mirrors, zones));
    };
    // No zone has more than one. So what the largest zones cannot take is left to the smallest: one mirror to the spare zones and
    // one more, two mirrors to these and the next, and so on.
    let shares = (1..=mirrors).filter_map(|left| {
        let brokers: u64 = zones.iter().take(spare + left).sum();
        most_of(one_mirror.saturating_mul(u64::try_from(left).ok()?), brokers)
    });
    shares.max()
}

/// One broker's share of what the larger zones leave to the smaller ones, given that no zone gets more mirrors than a
/// shard can lose. `None` if some zone must get more, because brokers then ignore that rule.
fn forced_by_majority(one_mirror: u64, mirrors: usize, zones: &[u64]) -> Option<u64> {
    let mirrors = u64::try_from(mirrors).ok()?;
    let can_lose = mirrors.saturating_sub(1) / 2;
    let taken_from = |first: usize| zones.iter().skip(first).map(|brokers| can_lose.min(*brokers)).sum::<u64>();
    if taken_from(0) < mirrors {
        return None;
    }
    let shares = (1..zones.len()).filter_map(|smaller| {
        let left = mirrors.saturating_sub(taken_from(smaller));
        most_of(one_mirror.saturating_mul(left), zones.iter().take(smaller).sum())
    });
    shares.max()
}

/// Why the remaining brokers cannot hold all current data, judging by their disks.
pub(super) fn no_room(wanted: u32, observed: &Observed, members: &BTreeSet<u32>) -> Option<String> {
    // Data left on an already drained broker does not move: the others have it.
    let nodes = observed.view.iter().flat_map(|view| &view.nodes);
    let holders = nodes.filter(|node| !node.draining || node.replicas > 0).map(|node| node.ordinal);
    let share = fullest(0..wanted, &holders.collect(), observed)?;
    let smallest = (0..wanted).filter_map(|ordinal| volumes::disk_bytes(observed, ordinal)).min()?;
    let percent = share.bytes.saturating_mul(100).checked_div(smallest)?;
    (share.bytes > volumes::room(smallest)).then(|| {
        format!(
            "cannot go from {} brokers to {wanted}: volumes of those that stay would be {percent} % full, with {} MiB \
             free{}; consume what waits, or set storage.size or replicas to more",
            members.len(),
            smallest.saturating_sub(share.bytes) >> 20,
            share.cause()
        )
    })
}

/// Returns a message, with advice, about remaining brokers that received more data than estimated.
///
/// The drain is not undone for this. A broker that stays after all gets as many shards as the others, but not its
/// former ones, and keeps those that cannot move to a full disk, so it may fill up too. And once there is space, the
/// same drain would start again, over and over.
pub(super) fn runs_short(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let is_short = |ordinal: &u32| {
        volumes::own_disk(observed, *ordinal).is_some_and(|disk| disk.used_bytes > volumes::room(disk.capacity_bytes))
    };
    let short: Vec<String> =
        (0..cluster.replicas).filter(is_short).map(|ordinal| names::pod(&cluster.name, ordinal)).collect();
    let field = if cluster.storage.grow_limit.is_some() { "storage.autoGrow.limit" } else { "storage.size" };
    (!short.is_empty()).then(|| {
        format!(
            "room runs short on {}: no shard moves to a disk that is full, and publishers are held back then; consume what \
             waits, or raise {field}",
            short.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::{DiskUse, NodeStatus, NodeView, Phase, ShardView};
    use ferrymq_api::{ConditionType, Reason};
    use serde_json::json;

    use super::*;
    use crate::{
        fixture::{cluster, node, plan, rolling, shard, view},
        message_queue::{
            act::Done,
            condition_draft,
            forming::Forming,
            plan::Plan,
            scale::{Step, decide},
        },
    };

    /// The twelve shards that there are for one number of mirrors.
    fn pool(placed_on: &[u64]) -> Vec<ShardView> {
        (1..=12).map(|id| shard(id, placed_on, placed_on)).collect()
    }

    /// A broker for each letter, which is its zone (`-` is none), with a disk of 2000 MiB that is so full; three mirrors.
    fn spread(zones: &str, percent: u64) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        let mut seen = view(pool(&[1, 2, 3]));
        let pattern = seen.nodes.first().cloned().unwrap();
        seen.nodes.clear();
        for (ordinal, zone) in (0_u32..).zip(zones.chars()) {
            let zone = (zone != '-').then(|| zone.to_string());
            seen.nodes.push(NodeView { id: u64::from(ordinal) + 1, ordinal, zone, ..pattern.clone() });
            let claim = json!({"metadata": {"annotations": {crate::names::ASKED_SIZE_ANNOTATION: "2Gi"}},
                "spec": {"resources": {"requests": {"storage": "2Gi"}}},
                "status": {"phase": "Bound", "capacity": {"storage": "2Gi"}}});
            observed.claims.insert(ordinal, serde_json::from_value(claim).unwrap());
            let disk = Some(DiskUse { used_bytes: (20 * percent) << 20, capacity_bytes: 2000 << 20 });
            observed.brokers.insert(ordinal, Ok(NodeStatus { disk, ..node(ordinal, Phase::Serving, Some("c")) }));
        }
        observed.view = Some(seen);
        observed
    }

    fn wanted(replicas: u32, size: &str) -> Cluster {
        cluster(&format!("{{replicas: {replicas}, storage: {{size: {size}}}}}"))
    }

    /// What `ScaleComplete` says of the brokers that go.
    fn scaling_down(cluster: &Cluster, observed: &Observed) -> String {
        let plan = Plan { forming: Forming::Done, scale: decide(cluster, observed), ..plan(cluster) };
        let verdicts = condition_draft::judge(cluster, observed, &plan, &Done::default(), None);
        let scale = verdicts.into_iter().find(|it| it.kind == ConditionType::ScaleComplete).unwrap();
        assert_eq!(scale.reason, Reason::ScalingDown);
        scale.message
    }

    const BEGINS: Step = Step::Tell { ordinal: 5, draining: true };

    #[test]
    fn nobody_goes_whose_share_those_that_stay_in_its_zone_have_no_room_for() {
        let step = |zones: &str, percent: u64| decide(&wanted(5, "2Gi"), &spread(zones, percent)).step;
        let Step::Refused { why, undo: None } = step("abcabc", 55) else { panic!("it is begun") };
        assert!(why.contains("110 %") && why.contains("zones"), "{why}");
        assert_eq!(step("abcabc", 40), BEGINS);
        for zones in ["------", "aaaaaa", "abcdef", "abcdab", "ababab", "ababac"] {
            assert_eq!(step(zones, 55), BEGINS, "{zones}");
        }
    }

    #[test]
    fn nobody_goes_whose_shards_would_fit_only_if_they_were_split() {
        let step = |shards: Vec<ShardView>, percent: u64| {
            let mut observed = spread("------", percent);
            observed.view.as_mut().unwrap().shards = shards;
            decide(&wanted(5, "2Gi"), &observed).step
        };
        // Each has two shards, and two of those that stay get a third.
        let Step::Refused { why, undo: None } = step(pool(&[1]), 66) else { panic!("it is begun") };
        assert!(why.contains("99 %") && why.contains("not split"), "{why}");
        assert_eq!(step(pool(&[1]), 53), BEGINS);
        assert_eq!(step([pool(&[1, 2, 3]), pool(&[1])].concat(), 60), BEGINS, "those with one mirror may be empty");
    }

    #[test]
    fn of_several_that_go_one_that_is_emptied_already_keeps_no_other() {
        let step = |held: u32| {
            // The last one's share is on the third as well.
            let mut observed = spread("abcabc", 36);
            let disk = Some(DiskUse { used_bytes: 1440 << 20, capacity_bytes: 2000 << 20 });
            observed.brokers.get_mut(&2).unwrap().as_mut().unwrap().disk = disk;
            let last = observed.view.as_mut().unwrap().nodes.last_mut().unwrap();
            last.draining = true;
            last.replicas = held;
            decide(&wanted(4, "2Gi"), &observed).step
        };
        assert!(matches!(step(1), Step::Refused { undo: None, .. }), "nobody says how much of it has moved");
        assert_eq!(step(0), Step::Tell { ordinal: 4, draining: true });
    }

    /// Of four brokers whose disks are 78 % full, the second has a new volume, and is in this phase.
    fn with_new_volume(phase: Phase, in_sync: &[u64]) -> Observed {
        let mut observed = spread("----", 78);
        let disk = Some(DiskUse { used_bytes: 100 << 20, capacity_bytes: 2000 << 20 });
        observed.brokers.insert(1, Ok(NodeStatus { disk, ..node(1, phase, Some("c")) }));
        observed.view.as_mut().unwrap().shards = (1..=12).map(|id| shard(id, &[1, 2, 3], in_sync)).collect();
        observed
    }

    #[test]
    fn a_broker_that_is_filled_again_counts_as_the_fullest() {
        let step = |observed: &Observed| decide(&wanted(3, "2Gi"), observed).step;
        for observed in [
            with_new_volume(Phase::Unformed, &[1, 2, 3]),
            with_new_volume(Phase::Joining, &[1, 3]),
            with_new_volume(Phase::Serving, &[1, 3]),
        ] {
            let refused = step(&observed);
            assert!(matches!(&refused, Step::Refused { why, undo: None } if why.contains("104 %")), "{refused:?}");
        }
        let begins = Step::Tell { ordinal: 3, draining: true };
        assert_eq!(step(&with_new_volume(Phase::Serving, &[1, 2, 3])), begins, "it has all that it is to have");
        let mut moving = with_new_volume(Phase::Serving, &[1, 3]);
        for shard in &mut moving.view.as_mut().unwrap().shards {
            shard.voters = vec![1, 3, 4];
        }
        assert_eq!(step(&moving), begins, "what moves to it counts where it comes from");
    }

    #[test]
    fn nobody_is_emptied_while_no_broker_shows_what_it_holds_and_that_is_said() {
        let mut observed = with_new_volume(Phase::Serving, &[1, 3]);
        observed.brokers.retain(|ordinal, _| *ordinal == 1);
        assert!(matches!(decide(&wanted(3, "2Gi"), &observed).step, Step::Await(_)));
        let message = scaling_down(&wanted(3, "2Gi"), &observed);
        assert!(message.contains("room is not known"), "{message}");
    }

    #[test]
    fn a_broker_that_stays_and_does_not_answer_has_the_room_that_its_claim_gives() {
        let step = |percent: u64, claimed: Option<&str>| {
            let mut observed = spread("---", percent);
            observed.view.as_mut().unwrap().shards = pool(&[1]);
            observed.brokers.remove(&0);
            let status = claimed.map(|size| json!({"phase": "Bound", "capacity": {"storage": size}}));
            observed.claims.get_mut(&0).unwrap().status = status.map(|it| serde_json::from_value(it).unwrap());
            decide(&wanted(1, "2Gi"), &observed).step
        };
        for claimed in [Some("2Gi"), None] {
            assert!(matches!(step(50, claimed), Step::Refused { why, .. } if why.contains("150 %")), "{claimed:?}");
            assert_eq!(step(20, claimed), Step::Tell { ordinal: 2, draining: true });
        }
        assert!(matches!(step(20, Some("1Gi")), Step::Refused { why, .. } if why.contains("120 %")));
    }

    #[test]
    fn the_fullest_broker_has_the_average_unless_zones_or_whole_shards_force_more_on_it() {
        // Six brokers have 1200 MiB each: one mirror of everything is 2400 MiB, and of a shard 200.
        for (zones, staying, mebibytes) in [
            ("------", 5, 1600),
            ("------", 4, 1800),
            ("abcdea", 5, 1600),
            ("aabbcc", 4, 1800),
            ("abcabc", 5, 2400),
            ("abcabc", 3, 2400),
            ("aaaabb", 5, 2400),
            ("abcdab", 5, 1600),
            ("aabb-c", 5, 2400),
        ] {
            let share = fullest(0..staying, &(0..6).collect(), &spread(zones, 60)).unwrap();
            assert_eq!(share.bytes >> 20, mebibytes, "{staying} of {zones}");
        }
    }

    #[test]
    fn small_zones_have_the_mirrors_that_a_large_one_must_not_have() {
        // One of five mirrors is 1200, and two small zones share three. Of two zones, one has too many in any case.
        for (zones, most) in [(vec![2, 2, 5], 900), (vec![2, 3, 4], 720), (vec![1, 2, 6], 1200), (vec![2, 7], 600)] {
            assert_eq!(forced(6000, 5, &zones), Some(most), "{zones:?}");
        }
    }

    #[test]
    fn neither_the_catalogue_nor_shards_without_queues_are_taken_for_what_fills_the_disks() {
        let mut observed = spread("abcabc", 50);
        let three = [1, 2, 3];
        let unused = ShardView { removable: true, ..shard(13, &three, &three) };
        observed.view.as_mut().unwrap().shards = [vec![shard(0, &three, &three), unused], pool(&[1])].concat();
        assert_eq!(decide(&wanted(5, "2Gi"), &observed).step, BEGINS);
    }

    #[test]
    fn no_volume_is_replaced_whose_share_the_others_in_its_zone_have_no_room_for() {
        let step = |zones: &str, percent: u64| decide(&wanted(6, "1Gi"), &spread(zones, percent)).step;
        assert!(matches!(step("abcabc", 25), Step::TooFull { why, undo: None } if why.contains("1000 MiB")));
        assert_eq!(step("abcabc", 20), BEGINS);
        assert_eq!(step("------", 25), BEGINS);
    }

    #[test]
    fn a_drain_that_fills_a_broker_which_stays_says_what_to_do() {
        let said = |percent: u64| {
            let mut observed = spread("abcabc", 30);
            observed.view.as_mut().unwrap().nodes[5].draining = true;
            let disk = Some(DiskUse { used_bytes: (20 * percent) << 20, capacity_bytes: 2000 << 20 });
            observed.brokers.get_mut(&2).unwrap().as_mut().unwrap().disk = disk;
            scaling_down(&wanted(5, "2Gi"), &observed)
        };
        assert!(!said(80).contains("room"));
        let message = said(81);
        assert!(message.contains("short on orders-2:") && message.contains("raise storage.size"), "{message}");
    }
}
