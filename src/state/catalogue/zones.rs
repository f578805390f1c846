//! Places a group's members so that losing one zone does not cost the majority, whenever the nodes allow that.
//!
//! With up to four mirrors, it is enough to use as many zones as possible. With five mirrors in three zones, one zone
//! can still have three. If some zone must have too many, nothing is rebalanced: that would not save the majority, and
//! would burden the small zones.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use super::{Catalogue, records::ShardRecord};
use crate::majority::majority_of;

/// From this level on, placement considers how many of a shard's mirrors, and of the catalogue's voters, are in one
/// zone.
pub const LEVEL_OF_MAJORITIES: u32 = 8;

/// The maximum number of catalogue voters.
const CATALOGUE_VOTERS: usize = 7;

/// Up to this many mirrors, spreading a shard over the zones is enough, so no cluster gives up its ability to downgrade
/// for it.
const SAFE_IF_SPREAD: usize = 4;

/// How well a shard survives the loss of a zone; higher is better. Compares the number of zones, then the excess
/// mirrors in them.
type Safety = (usize, Reverse<usize>);

impl Catalogue {
    /// Filters `nodes`, keeping per zone only as many as a group of `size` can lose. A node without a zone counts as
    /// its own zone.
    fn uncrowded(&self, nodes: impl Iterator<Item = u64>, size: usize) -> impl Iterator<Item = u64> {
        let can_lose = size.saturating_sub(majority_of(size));
        let mut counts: BTreeMap<Result<&str, u64>, usize> = BTreeMap::new();
        nodes.filter(move |node| {
            let count = counts.entry(self.zone(*node).ok_or(*node)).or_default();
            *count += 1;
            *count <= can_lose
        })
    }

    /// Returns the first of `nodes` that form a group of `size` which keeps its majority after losing any one zone, if
    /// there is such a group.
    fn outlasting(&self, nodes: impl Iterator<Item = u64>, size: usize) -> Option<BTreeSet<u64>> {
        let group: BTreeSet<u64> = self.uncrowded(nodes, size).take(size).collect();
        (group.len() == size).then_some(group)
    }

    /// Returns the first `size` of `nodes`. From [`LEVEL_OF_MAJORITIES`] on, picks later ones instead if that protects
    /// the majority.
    pub(crate) fn first_of(&self, nodes: &[u64], size: usize) -> BTreeSet<u64> {
        let by_zones =
            if self.level >= LEVEL_OF_MAJORITIES { self.outlasting(nodes.iter().copied(), size) } else { None };
        by_zones.unwrap_or_else(|| nodes.iter().copied().take(size).collect())
    }

    /// Returns how many of `nodes` exceed their zone's limit in a group of `size`.
    fn surplus(&self, nodes: &BTreeSet<u64>, size: usize) -> usize {
        nodes.len() - self.uncrowded(nodes.iter().copied(), size).count()
    }

    /// Returns a function that rates how safe `shard` would be on a set of nodes. The rating changes only with the
    /// level, the eligible nodes and their zones.
    pub(crate) fn safety_of(&self, shard: &ShardRecord) -> impl Fn(&BTreeSet<u64>) -> Safety {
        let size = usize::from(shard.mirrors);
        let counts = self.level >= LEVEL_OF_MAJORITIES && self.outlasting(self.homes(), size).is_some();
        move |nodes: &BTreeSet<u64>| (self.zones(nodes), Reverse(if counts { self.surplus(nodes, size) } else { 0 }))
    }

    /// Whether losing a zone would avoidably cost the majority of a shard with many mirrors. If so, another zone has
    /// both a free node and fewer mirrors than can be lost, so one move reduces the excess by one. False while a node's
    /// zone is unknown.
    pub(crate) fn has_a_crowded_shard(&self) -> bool {
        let is_crowded = |shard: &ShardRecord| {
            let size = usize::from(shard.mirrors);
            size > SAFE_IF_SPREAD
                && self.surplus(&shard.placed_on, size) > 0
                && self.outlasting(self.homes(), size).is_some()
        };
        self.homes().all(|node| self.zone(node).is_some()) && self.records.shards.values().any(is_crowded)
    }

    /// Returns the nodes that have a copy of the catalogue, including draining ones, ordered by number.
    pub fn members(&self) -> Vec<u64> {
        self.records.nodes.iter().filter(|(_, node)| !node.replaced).map(|(id, _)| *id).collect()
    }

    /// Returns the nodes that should be catalogue voters. The result depends only on this copy, so all leaders agree on
    /// it.
    pub fn voters(&self) -> BTreeSet<u64> {
        self.first_of(&self.members(), CATALOGUE_VOTERS)
    }

    /// Whether losing a zone would avoidably cost the majority of a shard or of the catalogue.
    pub fn has_a_crowded_zone(&self) -> bool {
        let members = self.members();
        let has_crowded_voters = members.iter().all(|node| self.zone(*node).is_some())
            && self.outlasting(members.iter().copied(), CATALOGUE_VOTERS).is_some_and(|best| best != self.voters());
        has_crowded_voters || self.has_a_crowded_shard()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, NodeRecord, majority::is_majority};

    const RAISE: Command = Command::RaiseLevel { to: LEVEL_OF_MAJORITIES };

    /// A node for each letter, which is its zone, at the level before.
    fn of(zones: &str, default_mirrors: u8) -> Catalogue {
        let in_zone = |(ordinal, zone): (u32, char)| NodeRecord { zone: Some(zone.into()), ..NodeRecord::at(ordinal) };
        let nodes = (0..).zip(zones.chars()).map(in_zone).collect();
        let mut catalogue = Catalogue::default();
        catalogue.apply(Command::Form { cluster_id: "c".into(), default_mirrors, nodes, users: Vec::new() });
        catalogue.apply(Command::RaiseLevel { to: LEVEL_OF_MAJORITIES - 1 });
        catalogue
    }

    /// All ways in which so many nodes can be shared among up to four zones: numbered zone by zone, and in turn.
    fn layouts(nodes: usize) -> BTreeSet<String> {
        let mut layouts = BTreeSet::new();
        for number in 0..(nodes + 1).pow(4) {
            let sizes = [0, 1, 2, 3].map(|place| number / (nodes + 1).pow(place) % (nodes + 1));
            if sizes.is_sorted() && sizes.iter().sum::<usize>() == nodes {
                let zones = "abcd".chars().zip(sizes.into_iter().rev());
                let mut all: Vec<(usize, char)> =
                    zones.flat_map(|(zone, size)| (0..size).map(move |turn| (turn, zone))).collect();
                layouts.insert(all.iter().map(|(_, zone)| *zone).collect::<String>());
                all.sort_unstable();
                layouts.insert(all.iter().map(|(_, zone)| *zone).collect::<String>());
            }
        }
        layouts
    }

    /// What befalls a cluster of so many nodes, in steps after each of which all zones are known.
    fn story(nodes: u32) -> Vec<Vec<Command>> {
        let drain = |ordinal, draining| vec![Command::SetDraining { ordinal, draining }];
        let comes_in = |ordinal: u32, zone: &str| {
            let node = NodeRecord { uuid: format!("new-{ordinal}"), ..NodeRecord::at(ordinal) };
            vec![Command::AddNode(node), Command::SetZone { ordinal, zone: zone.into() }]
        };
        let last = nodes - 1;
        vec![drain(last, true), drain(last, false), comes_in(nodes, "c"), comes_in(1, "a"), drain(0, true)]
    }

    fn outlasts(catalogue: &Catalogue, group: &BTreeSet<u64>) -> bool {
        let left_without =
            |lost: u64| group.iter().filter(|node| catalogue.zone(**node) != catalogue.zone(lost)).count();
        group.iter().all(|lost| is_majority(left_without(*lost), group.len()))
    }

    /// Whether any group of this size among these nodes outlasts each zone, by trying all.
    fn any_outlasts(catalogue: &Catalogue, nodes: &[u64], size: usize) -> bool {
        let group = |bits: u32| -> BTreeSet<u64> {
            (0_u32..).zip(nodes).filter(|(bit, _)| (bits >> *bit) & 1 == 1).map(|(_, node)| *node).collect()
        };
        let mut of_size = (0..(1_u32 << nodes.len())).filter(|bits| bits.count_ones() as usize == size);
        of_size.any(|bits| outlasts(catalogue, &group(bits)))
    }

    /// Whether a shard would lose its majority with a zone, and need not.
    fn is_at_risk(catalogue: &Catalogue) -> bool {
        let homes: Vec<u64> = catalogue.homes().collect();
        let falling = catalogue.records.shards.values().filter(|shard| !outlasts(catalogue, &shard.placed_on));
        let sizes: BTreeSet<usize> = falling.map(|shard| shard.placed_on.len()).collect();
        sizes.into_iter().any(|size| any_outlasts(catalogue, &homes, size))
    }

    #[test]
    fn five_mirrors_on_seven_nodes_outlast_each_of_three_zones_with_the_level_for_that_and_not_before() {
        let mut catalogue = of("abcabca", 5);
        assert!(is_at_risk(&catalogue), "as earlier versions have it");
        assert!(catalogue.has_a_crowded_zone());
        catalogue.apply(RAISE);
        assert!(!is_at_risk(&catalogue) && !catalogue.has_a_crowded_zone());
    }

    #[test]
    fn new_shards_outlast_each_zone_from_the_start() {
        let mut catalogue = of("abcabca", 3);
        catalogue.apply(RAISE);
        catalogue.shard_for(5);
        assert!(!is_at_risk(&catalogue));
        assert!(catalogue.records.shards.values().all(|shard| shard.placed_on.contains(&shard.preferred)));
    }

    #[test]
    fn in_no_small_cluster_does_a_zone_have_a_majority_that_it_need_not_have() {
        for zones in (7..=8).flat_map(layouts) {
            for mirrors in 5..=7 {
                let mut catalogue = of(&zones, mirrors);
                assert_eq!(catalogue.has_a_crowded_shard(), is_at_risk(&catalogue), "{mirrors} on {zones}");
                let steps = [vec![RAISE]].into_iter().chain(story(u32::try_from(zones.len()).unwrap()));
                for (step, commands) in steps.enumerate() {
                    for command in commands {
                        catalogue.apply(command);
                    }
                    assert!(!is_at_risk(&catalogue), "{mirrors} on {zones}, step {step}");
                    assert!(!catalogue.could_be_spread(), "{mirrors} on {zones}, step {step}");
                    let mut shards = catalogue.records.shards.values();
                    assert!(shards.all(|shard| shard.placed_on.len() == usize::from(mirrors)));
                }
            }
        }
    }

    #[test]
    fn up_to_four_mirrors_are_placed_as_before_and_want_no_level() {
        for zones in (5..=6).flat_map(layouts) {
            for mirrors in 1..=4 {
                let [before, now] = [LEVEL_OF_MAJORITIES - 1, LEVEL_OF_MAJORITIES].map(|to| {
                    let mut catalogue = of(&zones, mirrors);
                    catalogue.apply(Command::RaiseLevel { to });
                    for command in story(u32::try_from(zones.len()).unwrap()).into_iter().flatten() {
                        catalogue.apply(command);
                        assert!(!catalogue.has_a_crowded_zone(), "{mirrors} on {zones}");
                    }
                    catalogue.shard_for(mirrors % 4 + 1);
                    catalogue
                });
                assert_eq!(before.records.shards, now.records.shards, "{mirrors} on {zones}");
            }
        }
    }

    #[test]
    fn no_level_is_wanted_for_three_mirrors_that_are_in_too_few_zones() {
        let mut catalogue = of("abca", 3);
        // As where the third node was away while the cluster was restored.
        catalogue.records.shards.get_mut(&1).unwrap().placed_on = BTreeSet::from([1, 2, 4]);
        assert!(catalogue.could_be_spread() && !catalogue.has_a_crowded_zone());
    }

    #[test]
    fn the_voters_of_the_catalogue_change_only_where_that_saves_its_majority() {
        for zones in (6..=10).flat_map(layouts) {
            let mut catalogue = of(&zones, 1);
            let (members, before) = (catalogue.members(), catalogue.voters());
            assert!(before.iter().eq(members.iter().take(CATALOGUE_VOTERS)), "as earlier versions have it");
            let is_due = !outlasts(&catalogue, &before) && any_outlasts(&catalogue, &members, CATALOGUE_VOTERS);
            assert_eq!(catalogue.has_a_crowded_zone(), is_due, "{zones}");
            catalogue.apply(RAISE);
            let now = catalogue.voters();
            assert_eq!(now.len(), before.len(), "{zones}");
            assert!(if is_due { outlasts(&catalogue, &now) } else { now == before }, "{zones}: {now:?}");
        }
    }

    #[test]
    fn no_level_is_wanted_for_a_node_whose_zone_is_not_known_yet() {
        // It would count as a zone of its own, and be the one that is lacking: for the voters, and for the shards.
        for (zones, mirrors) in [("aaaabbb", 3), ("aaaabb", 5)] {
            let (mut catalogue, ordinal) = (of(zones, mirrors), u32::try_from(zones.len()).unwrap());
            catalogue.apply(Command::AddNode(NodeRecord::at(ordinal)));
            assert!(!catalogue.has_a_crowded_zone(), "{zones}");
            catalogue.apply(Command::SetZone { ordinal, zone: "a".into() });
            assert!(!catalogue.has_a_crowded_zone(), "{zones}");
        }
    }
}
