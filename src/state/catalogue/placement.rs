//! Which nodes hold which shards, and lead them.
//!
//! This only decides the desired placement. The shards' leaders reconcile it, each one shard at a time.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Catalogue,
    apply::denied,
    command::{Answer, Denied},
    pools::LEVEL_OF_POOLS,
    records::{NodeRecord, ShardRecord},
    zones::LEVEL_OF_MAJORITIES,
};

/// From this level on, shards are spread over as many zones as possible whenever the nodes change, not only when a
/// node's zone is set.
pub const LEVEL_OF_SPREADING: u32 = 6;

/// How many shards are created for each mirror count in use.
const SHARDS_IN_POOL: usize = 12;
/// A number that no node has.
const NO_NODE: u64 = 0;

impl Catalogue {
    /// Picks the shard for a new queue: the one with the fewest queues in the pool for `mirrors`. Creates the pool if
    /// necessary.
    pub(crate) fn shard_for(&mut self, mirrors: u8) -> Option<u32> {
        let wanted = usize::from(mirrors.max(1));
        self.keep_nodes_for(wanted);
        let mirrors = self.pool_for(wanted);
        if !self.records.shards.values().any(|shard| usize::from(shard.mirrors) == mirrors) {
            self.make_pool(mirrors);
        }
        let pool = self.records.shards.iter().filter(|(_, shard)| usize::from(shard.mirrors) == mirrors);
        pool.map(|(id, _)| *id).min_by_key(|id| (self.queues_in_shard.get(id).map_or(0, BTreeSet::len), *id))
    }

    /// Returns how many mirrors a new queue gets if it asks for `wanted`.
    pub(crate) fn pool_for(&self, wanted: usize) -> usize {
        let homes = self.homes().count();
        // Shards only have more mirrors than there are nodes after most nodes were lost. A queue waits with these
        // shards for new nodes to join: if it got fewer mirrors now, that would be permanent.
        let pools = self.records.shards.values().map(|shard| usize::from(shard.mirrors));
        let waiting = pools.filter(|pool| wanted > homes && *pool > homes).min_by_key(|pool| pool.abs_diff(wanted));
        waiting.unwrap_or(wanted.min(homes))
    }

    /// Creates a pool of shards, spread evenly over the nodes, each over as many zones as possible.
    fn make_pool(&mut self, mirrors: usize) {
        let nodes: Vec<u64> = self.homes().collect();
        for turn in 0..SHARDS_IN_POOL {
            let Some((placed_on, preferred)) = self.spread(&nodes, turn, mirrors) else { return };
            self.records.next_shard += 1;
            let record = ShardRecord {
                mirrors: u8::try_from(mirrors).unwrap_or(u8::MAX),
                first_voters: placed_on.clone(),
                begun: false,
                placed_on,
                preferred,
            };
            self.records.shards.insert(self.records.next_shard, record);
        }
    }

    /// Picks a shard's nodes, in as many zones as possible, and its preferred leader, which rotates with `turn`.
    pub(crate) fn spread(&self, nodes: &[u64], turn: usize, mirrors: usize) -> Option<(BTreeSet<u64>, u64)> {
        let mut nodes = nodes.to_vec();
        // Each round of turns starts at the node where the previous one ended, as it has since the first version.
        let by = (turn - turn.checked_div(nodes.len())?) % nodes.len();
        nodes.rotate_left(by);
        let mut chosen: Vec<u64> = Vec::new();
        let mut zones: BTreeSet<Option<&str>> = BTreeSet::new();
        // First one of each zone, then whatever is left.
        for id in &nodes {
            if chosen.len() < mirrors && (self.zone(*id).is_none() || zones.insert(self.zone(*id))) {
                chosen.push(*id);
            }
        }
        for id in &nodes {
            if !chosen.contains(id) {
                chosen.push(*id);
            }
        }
        let preferred = chosen.first().copied().filter(|_| mirrors > 0)?;
        Some((self.first_of(&chosen, mirrors), preferred))
    }

    /// Returns the nodes that may bootstrap a shard; none once it has had a leader. These are its initial voters or
    /// their replacements: a replacement has no data, but neither had its predecessor if the shard never started. If
    /// none of them is left, returns the nodes that the shard is placed on.
    pub fn first_voters(&self, shard: &ShardRecord) -> BTreeSet<u64> {
        if shard.begun {
            return BTreeSet::new();
        }
        let now = |id: &u64| match self.records.nodes.get(id) {
            Some(node) if node.replaced => self.node_of(node.ordinal),
            Some(_) => Some(*id),
            None => None,
        };
        let voters: BTreeSet<u64> = shard.first_voters.iter().filter_map(now).collect();
        if voters.is_empty() { shard.placed_on.clone() } else { voters }
    }

    /// Adds a node. It replaces an existing node with the same ordinal; if there is none, it gets its share of the
    /// shards.
    pub(crate) fn add_node(&mut self, node: NodeRecord) -> Answer {
        if let Some((id, _)) = self.records.nodes.iter().find(|(_, known)| known.uuid == node.uuid) {
            return Answer::Node { id: *id };
        }
        self.records.next_node += 1;
        let id = self.records.next_node;
        let replaced = self.node_of(node.ordinal);
        self.records.nodes.insert(id, node);
        match replaced {
            None => {
                self.fill_places();
                self.rebalance();
            }
            Some(old) => {
                self.restore_anew(old, id);
                self.go_on_without(|node| node == old);
                for shard in self.records.shards.values_mut() {
                    if shard.placed_on.remove(&old) {
                        shard.placed_on.insert(id);
                    }
                    if shard.preferred == old {
                        shard.preferred = id;
                    }
                }
                if self.draining.remove(&old) {
                    self.draining.insert(id);
                }
                self.give_up(old);
                // It may be in another zone.
                self.keep_spread();
            }
        }
        Answer::Node { id }
    }

    /// Sets a node's zone, and moves replicas of shards that now span fewer zones than they could.
    pub(crate) fn set_zone(&mut self, ordinal: u32, zone: String) -> Answer {
        let Some(node) = self.node_of(ordinal) else { return no_broker(ordinal) };
        let Some(record) = self.records.nodes.get_mut(&node).filter(|record| record.zone.as_ref() != Some(&zone))
        else {
            return Answer::Done;
        };
        record.zone = Some(zone);
        self.spread_over_zones();
        self.rebalance();
        Answer::Done
    }

    /// Drains a node, or cancels the drain and gives it its share again.
    pub(crate) fn set_draining(&mut self, ordinal: u32, draining: bool) -> Answer {
        let Some(node) = self.node_of(ordinal) else { return no_broker(ordinal) };
        if !draining {
            if self.draining.remove(&node) {
                self.rebalance();
            }
            return Answer::Done;
        }
        let left = self.homes().filter(|home| *home != node).count();
        let holds = |shard: &&ShardRecord| shard.placed_on.contains(&node);
        let most = self.records.shards.values().filter(holds).map(|shard| shard.placed_on.len()).max().unwrap_or(1);
        if left < most {
            let reason = format!(
                "broker {ordinal} cannot be emptied: it holds queues with {most} mirrors, and without it there are {left} \
                 brokers to hold them"
            );
            return denied(Denied::Not { reason });
        }
        self.draining.insert(node);
        let held: Vec<u32> = self.records.shards.iter().filter(|(_, shard)| holds(shard)).map(|(id, _)| *id).collect();
        for shard in held {
            if let Some(to) = self.replacement(shard, node, &BTreeSet::new()) {
                self.move_replica(shard, node, to);
            }
        }
        self.rebalance();
        Answer::Done
    }

    /// Permanently removes a drained node.
    pub(crate) fn remove_node(&mut self, ordinal: u32) -> Answer {
        let Some(node) = self.node_of(ordinal) else { return Answer::Done };
        let held = self.records.shards.values().filter(|shard| shard.placed_on.contains(&node)).count();
        if held > 0 || !self.draining.remove(&node) {
            let reason = format!(
                "broker {ordinal} cannot be removed: it is to hold {held} shards; empty it first (`ferrymq ctl drain`)"
            );
            return denied(Denied::Not { reason });
        }
        self.give_up(node);
        Answer::Done
    }

    /// Places each shard on as many nodes as it was created with, as far as nodes are available. After the loss of most
    /// nodes, a shard may have lost most of its replicas.
    pub(crate) fn fill_places(&mut self) {
        let lacks = |shard: &ShardRecord| shard.placed_on.len() < usize::from(shard.mirrors);
        let few: Vec<u32> = self.records.shards.iter().filter(|(_, shard)| lacks(shard)).map(|(id, _)| *id).collect();
        for id in few {
            while self.records.shards.get(&id).is_some_and(lacks)
                && let Some(to) = self.replacement(id, NO_NODE, &BTreeSet::new())
            {
                self.move_replica(id, NO_NODE, to);
            }
        }
    }

    /// Marks a node as replaced, and removes its exclusive queues.
    pub(crate) fn give_up(&mut self, node: u64) {
        if let Some(record) = self.records.nodes.get_mut(&node) {
            record.replaced = true;
        }
        // The shards' leaders delete these queues when they reconcile with the catalogue.
        self.remove_exclusive(|owner| owner.node == node);
    }

    /// Returns the node with this StatefulSet ordinal.
    pub fn node_of(&self, ordinal: u32) -> Option<u64> {
        let mut nodes = self.records.nodes.iter().filter(|(_, node)| !node.replaced);
        nodes.find(|(_, node)| node.ordinal == ordinal).map(|(id, _)| *id)
    }

    /// The nodes that shards may be placed on.
    pub(crate) fn homes(&self) -> impl Iterator<Item = u64> {
        let nodes = self.records.nodes.iter().filter(|(id, node)| !node.replaced && !self.draining.contains(id));
        nodes.map(|(id, _)| *id)
    }

    pub(crate) fn zone(&self, node: u64) -> Option<&str> {
        self.records.nodes.get(&node).and_then(|node| node.zone.as_deref())
    }

    /// Returns how many zones `nodes` span. A node without a zone counts as its own zone.
    pub(crate) fn zones(&self, nodes: &BTreeSet<u64>) -> usize {
        let named: BTreeSet<&str> = nodes.iter().filter_map(|node| self.zone(*node)).collect();
        named.len() + nodes.iter().filter(|node| self.zone(**node).is_none()).count()
    }

    /// Returns how many shards are placed on each eligible node.
    pub(crate) fn loads(&self) -> BTreeMap<u64, usize> {
        let mut loads: BTreeMap<u64, usize> = self.homes().map(|node| (node, 0)).collect();
        for node in self.records.shards.values().flat_map(|shard| &shard.placed_on) {
            if let Some(load) = loads.get_mut(node) {
                *load += 1;
            }
        }
        loads
    }

    /// Returns how many shards prefer each eligible node as their leader.
    fn leads(&self) -> BTreeMap<u64, usize> {
        let mut leads: BTreeMap<u64, usize> = self.homes().map(|node| (node, 0)).collect();
        for shard in self.records.shards.values() {
            if let Some(lead) = leads.get_mut(&shard.preferred) {
                *lead += 1;
            }
        }
        leads
    }

    /// Returns a shard's nodes after moving its replica on `from` to `to`.
    fn moved(shard: &ShardRecord, from: u64, to: u64) -> BTreeSet<u64> {
        let others = shard.placed_on.iter().filter(|node| **node != from);
        others.copied().chain([to]).collect()
    }

    /// Returns the best new node, outside `but`, for a shard's replica on `from`. Prefers the safest placement, then
    /// (from [`LEVEL_OF_POOLS`] on) the fewest shards of that pool, then the fewest shards overall.
    pub(crate) fn replacement(&self, shard: u32, from: u64, but: &BTreeSet<u64>) -> Option<u64> {
        let shard = self.records.shards.get(&shard)?;
        let free = self.loads().into_iter().filter(|(node, _)| !shard.placed_on.contains(node) && !but.contains(node));
        let safety = self.safety_of(shard);
        let best = free.min_by_key(|(node, load)| {
            let of_pool = (self.level >= LEVEL_OF_POOLS).then(|| self.load_in(shard.mirrors, *node));
            (std::cmp::Reverse(safety(&Self::moved(shard, from, *node))), of_pool, *load, *node)
        });
        best.map(|(node, _)| node)
    }

    pub(crate) fn move_replica(&mut self, shard: u32, from: u64, to: u64) {
        let leads = self.leads();
        let Some(shard) = self.records.shards.get_mut(&shard) else { return };
        shard.placed_on = Self::moved(shard, from, to);
        if shard.preferred == from {
            let fewest = shard.placed_on.iter().min_by_key(|node| (leads.get(node).copied().unwrap_or(0), **node));
            shard.preferred = fewest.copied().unwrap_or(to);
        }
    }

    /// Rebalances if a returning node has less than its share, because others took over its replicas during a restore.
    pub(crate) fn give_share_back(&mut self, node: u64) {
        let loads = self.loads();
        let most = loads.values().copied().max().unwrap_or(0);
        if loads.get(&node).is_some_and(|load| load + 1 < most) {
            self.rebalance();
        }
    }

    /// Moves replicas and leaders until all nodes have about equally many. No shard becomes less safe. From
    /// [`LEVEL_OF_SPREADING`] on, each spans as many zones as possible, and from [`LEVEL_OF_MAJORITIES`] on, none has
    /// too many mirrors in one zone.
    pub(crate) fn rebalance(&mut self) {
        if self.is_to_spread() {
            self.spread_over_zones();
        }
        // Each step improves the balance, first per pool and then overall, so the loop terminates.
        while let Some((shard, from, to)) = self.replica_to_move() {
            self.move_replica(shard, from, to);
        }
        while let Some((shard, to)) = self.leader_to_move() {
            if let Some(shard) = self.records.shards.get_mut(&shard) {
                shard.preferred = to;
            }
        }
    }

    /// Whether any shard spans fewer zones than it could. False while a node's zone is unknown, as just after it joins:
    /// it would count as its own zone, and get every such shard. This only counts zones, because every node calls it
    /// several times a second.
    pub fn could_be_spread(&self) -> bool {
        let there_are = self.zones(&self.homes().collect());
        let lacks_one = |shard: &ShardRecord| self.zones(&shard.placed_on) < shard.placed_on.len().min(there_are);
        self.homes().all(|node| self.zone(node).is_some()) && self.records.shards.values().any(lacks_one)
    }

    fn is_to_spread(&self) -> bool {
        (self.level >= LEVEL_OF_SPREADING && self.could_be_spread())
            || (self.level >= LEVEL_OF_MAJORITIES && self.has_a_crowded_shard())
    }

    /// Rebalances only if that makes shards safer.
    pub(crate) fn keep_spread(&mut self) {
        if self.is_to_spread() {
            self.rebalance();
        }
    }

    fn spread_over_zones(&mut self) {
        // Each step gives one shard more zones, or as many zones and one excess mirror fewer. It changes no other
        // shard, so the loop terminates.
        while let Some((shard, from, to)) = self.replica_to_spread() {
            self.move_replica(shard, from, to);
        }
    }

    /// Finds a replica move that makes its shard safer.
    fn replica_to_spread(&self) -> Option<(u32, u64, u64)> {
        self.records.shards.iter().find_map(|(id, shard)| {
            let safety = self.safety_of(shard);
            let now = safety(&shard.placed_on);
            shard.placed_on.iter().find_map(|from| {
                let to = self.replacement(*id, *from, &BTreeSet::new())?;
                (safety(&Self::moved(shard, *from, to)) > now).then_some((*id, *from, to))
            })
        })
    }

    fn replica_to_move(&self) -> Option<(u32, u64, u64)> {
        if self.level >= LEVEL_OF_POOLS {
            return self.replica_to_move_by_pool();
        }
        uneven(&self.loads()).into_iter().find_map(|(from, to)| self.replica_that_fits(from, to, |_| true))
    }

    /// Finds a `wanted` shard whose replica can move from `from` to `to` without making the shard less safe.
    pub(crate) fn replica_that_fits(
        &self,
        from: u64,
        to: u64,
        wanted: impl Fn(&ShardRecord) -> bool,
    ) -> Option<(u32, u64, u64)> {
        let stays_safe = |shard: &ShardRecord| {
            let safety = self.safety_of(shard);
            safety(&Self::moved(shard, from, to)) >= safety(&shard.placed_on)
        };
        let fits = |shard: &ShardRecord| {
            shard.placed_on.contains(&from) && !shard.placed_on.contains(&to) && wanted(shard) && stays_safe(shard)
        };
        let shard = self.records.shards.iter().find(|(_, shard)| fits(shard))?;
        Some((*shard.0, from, to))
    }

    fn leader_to_move(&self) -> Option<(u32, u64)> {
        uneven(&self.leads()).into_iter().find_map(|(from, to)| {
            let fits = |shard: &ShardRecord| shard.preferred == from && shard.placed_on.contains(&to);
            let shard = self.records.shards.iter().find(|(_, shard)| fits(shard))?;
            Some((*shard.0, to))
        })
    }
}

/// Returns the (source, target) node pairs for moves that would improve the balance: most loaded source first, then
/// least loaded target first.
pub(crate) fn uneven(loads: &BTreeMap<u64, usize>) -> Vec<(u64, u64)> {
    let mut by_load: Vec<(usize, u64)> = loads.iter().map(|(node, load)| (*load, *node)).collect();
    by_load.sort_unstable();
    let from_most = by_load.iter().rev();
    let pairs = from_most.flat_map(|(most, from)| {
        by_load.iter().take_while(move |(least, _)| least + 1 < *most).map(move |(_, to)| (*from, *to))
    });
    pairs.collect()
}

fn no_broker(ordinal: u32) -> Answer {
    denied(Denied::Not { reason: format!("there is no broker {ordinal}") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, StateMachine};

    fn node(ordinal: u32, zone: Option<&str>) -> NodeRecord {
        let (uuid, zone) = (format!("u-{ordinal}"), zone.map(str::to_owned));
        NodeRecord { ordinal, uuid, zone, version: String::new(), run: 1, replaced: false }
    }

    fn of(zones: &[Option<&str>], default_mirrors: u8) -> Catalogue {
        let mut catalogue = Catalogue::default();
        let nodes = (0..).zip(zones).map(|(ordinal, zone)| node(ordinal, *zone)).collect();
        catalogue.apply(Command::Form { cluster_id: "c".into(), default_mirrors, nodes, users: Vec::new() });
        catalogue
    }

    fn drain(catalogue: &mut Catalogue, ordinal: u32, draining: bool) -> Answer {
        catalogue.apply(Command::SetDraining { ordinal, draining })
    }

    /// In how many zones shards are.
    fn spread(catalogue: &Catalogue) -> BTreeSet<usize> {
        catalogue.records.shards.values().map(|shard| catalogue.zones(&shard.placed_on)).collect()
    }

    fn assert_even(catalogue: &Catalogue) {
        for counts in [catalogue.loads(), catalogue.leads()] {
            let (least, most) = (counts.values().min().unwrap(), counts.values().max().unwrap());
            assert!(most - least <= 1, "{counts:?}");
        }
        assert!(catalogue.records.shards.values().all(|shard| shard.placed_on.contains(&shard.preferred)));
    }

    #[test]
    fn a_node_that_comes_in_gets_its_share() {
        let mut catalogue = of(&[None, None, None], 3);
        catalogue.apply(Command::AddNode(node(3, None)));
        assert_eq!(catalogue.loads(), BTreeMap::from([(1, 9), (2, 9), (3, 9), (4, 9)]));
        assert_even(&catalogue);
    }

    #[test]
    fn a_shard_that_never_began_is_begun_by_who_has_the_place_of_one_that_is_gone() {
        let mut catalogue = of(&[None, None], 1);
        let of_second = |catalogue: &Catalogue| {
            let mut shards = catalogue.records.shards.values();
            shards.find(|shard| shard.first_voters == BTreeSet::from([2])).cloned().unwrap()
        };
        assert_eq!(catalogue.first_voters(&of_second(&catalogue)), BTreeSet::from([2]));
        let another = NodeRecord { uuid: "another".into(), ..node(1, None) };
        catalogue.apply(Command::AddNode(another));
        let shard = of_second(&catalogue);
        assert_eq!(catalogue.first_voters(&shard), BTreeSet::from([3]));
        assert_eq!(catalogue.first_voters(&ShardRecord { begun: true, ..shard }), BTreeSet::new());
    }

    #[test]
    fn a_draining_node_has_nothing_and_gets_nothing_new_until_it_may_again() {
        let mut catalogue = of(&[None; 4], 3);
        assert_eq!(drain(&mut catalogue, 1, true), Answer::Done);
        assert!(
            catalogue.records.shards.values().all(|shard| !shard.placed_on.contains(&2) && shard.placed_on.len() == 3)
        );
        catalogue.shard_for(2);
        assert!(catalogue.records.shards.values().all(|shard| !shard.placed_on.contains(&2)));
        assert_even(&catalogue);
        assert_eq!(drain(&mut catalogue, 1, false), Answer::Done);
        assert_eq!(catalogue.loads().len(), 4);
        assert_even(&catalogue);
    }

    #[test]
    fn a_node_is_not_emptied_where_the_rest_could_not_hold_what_it_has() {
        let mut catalogue = of(&[None; 3], 3);
        let before = catalogue.records.shards.clone();
        let Answer::Denied(Denied::Not { reason }) = drain(&mut catalogue, 2, true) else { panic!("not refused") };
        assert!(reason.contains("3 mirrors") && reason.contains("there are 2 brokers"), "{reason}");
        assert_eq!(catalogue.records.shards, before);
        assert!(catalogue.draining.is_empty());
        assert!(matches!(drain(&mut catalogue, 7, true), Answer::Denied(Denied::Not { .. })));
    }

    #[test]
    fn a_shard_stays_in_as_many_zones_as_there_are() {
        let zones = [Some("a"), Some("a"), Some("b"), Some("b"), Some("c")];
        let mut catalogue = of(&zones, 3);
        catalogue.apply(Command::RaiseLevel { to: LEVEL_OF_SPREADING });
        drain(&mut catalogue, 2, true);
        for shard in catalogue.records.shards.values() {
            assert_eq!(catalogue.zones(&shard.placed_on), 3, "{shard:?}");
        }
        drain(&mut catalogue, 2, false);
        drain(&mut catalogue, 4, true);
        for shard in catalogue.records.shards.values() {
            assert_eq!(catalogue.zones(&shard.placed_on), 2, "{shard:?}");
        }
        drain(&mut catalogue, 4, false);
        assert_eq!(spread(&catalogue), BTreeSet::from([3]));
    }

    #[test]
    fn shards_that_were_left_in_too_few_zones_are_spread_with_the_level_for_that_and_not_before() {
        let mut catalogue = of(&["a", "b", "a", "b", "c"].map(Some), 3);
        catalogue.apply(Command::RaiseLevel { to: LEVEL_OF_SPREADING - 1 });
        drain(&mut catalogue, 4, true);
        drain(&mut catalogue, 4, false);
        assert!(spread(&catalogue).contains(&2), "as earlier versions have it");
        catalogue.apply(Command::RaiseLevel { to: LEVEL_OF_SPREADING });
        assert_eq!(spread(&catalogue), BTreeSet::from([3]));
        assert_eq!(catalogue.loads(), BTreeMap::from([(1, 6), (2, 6), (3, 6), (4, 6), (5, 12)]));
    }

    #[test]
    fn shards_go_to_a_new_zone_that_a_node_comes_in_with() {
        // In the place of another one, and besides the others.
        for ordinal in [3, 4] {
            let mut catalogue = of(&["a", "b", "a", "b"].map(Some), 3);
            catalogue.apply(Command::RaiseLevel { to: LEVEL_OF_SPREADING });
            catalogue.apply(Command::AddNode(NodeRecord { uuid: "new".into(), ..node(ordinal, Some("c")) }));
            assert_eq!(spread(&catalogue), BTreeSet::from([3]), "broker {ordinal}");
        }
    }

    #[test]
    fn shards_are_spread_by_where_nodes_are_now() {
        let mut catalogue = of(&[Some("a"), Some("a"), Some("b"), Some("c")], 3);
        assert_eq!(spread(&catalogue), BTreeSet::from([3]));
        let mut set = |ordinal, zone: &str| {
            let answer = catalogue.apply(Command::SetZone { ordinal, zone: zone.into() });
            (answer, spread(&catalogue))
        };
        // Two zones are left, of two nodes each; then there are three again, of which one has two nodes that share what is there.
        assert_eq!(set(3, "b"), (Answer::Done, BTreeSet::from([2])));
        assert_eq!(set(1, "c"), (Answer::Done, BTreeSet::from([3])));
        assert!(matches!(set(7, "c").0, Answer::Denied(Denied::Not { .. })));
        assert_eq!(catalogue.loads(), BTreeMap::from([(1, 12), (2, 12), (3, 6), (4, 6)]));
    }

    #[test]
    fn only_a_node_that_was_emptied_can_be_removed() {
        let mut catalogue = of(&[None; 4], 3);
        let remove = |catalogue: &mut Catalogue| catalogue.apply(Command::RemoveNode { ordinal: 3 });
        assert!(matches!(remove(&mut catalogue), Answer::Denied(_)));
        drain(&mut catalogue, 3, true);
        assert_eq!(remove(&mut catalogue), Answer::Done);
        assert!(catalogue.node_of(3).is_none() && catalogue.draining.is_empty());
        // Sent once more, it has happened already.
        assert_eq!(remove(&mut catalogue), Answer::Done);
        // One of that ordinal may come in again, as another.
        let again = NodeRecord { uuid: "again".into(), ..node(3, None) };
        assert_eq!(catalogue.apply(Command::AddNode(again)), Answer::Node { id: 5 });
        assert_even(&catalogue);
    }

    #[test]
    fn what_is_draining_is_in_the_snapshot() {
        let mut machine = StateMachine::default();
        machine.catalogue = of(&[None; 4], 3);
        drain(&mut machine.catalogue, 0, true);
        let mut other = StateMachine::default();
        other.take(&machine.saved()).unwrap();
        assert_eq!(other.catalogue.draining, BTreeSet::from([1]));
        assert_eq!(other.catalogue.records.shards, machine.catalogue.records.shards);
    }
}
