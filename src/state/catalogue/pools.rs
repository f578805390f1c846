//! Balances each pool over the nodes. A pool is the set of shards with the same number of mirrors.
//!
//! Pools hold different data, so balancing the total shard count is not enough: one node could get a whole pool.

use std::collections::{BTreeMap, BTreeSet};

use super::{Catalogue, placement::uneven, records::ShardRecord};

/// From this level on, nodes are balanced within each pool first, and then overall.
pub const LEVEL_OF_POOLS: u32 = 7;

/// A node may have this many more shards of a pool than another, without the cluster giving up its ability to downgrade
/// to fix that. New pools are often that uneven.
const TOLERATED: usize = 2;

impl Catalogue {
    fn pools(&self) -> BTreeSet<u8> {
        self.records.shards.values().map(|shard| shard.mirrors).collect()
    }

    /// Returns how many shards of `pool` are placed on `node`.
    pub(crate) fn load_in(&self, pool: u8, node: u64) -> usize {
        self.records.shards.values().filter(|shard| shard.mirrors == pool && shard.placed_on.contains(&node)).count()
    }

    fn loads_in(&self, pool: u8) -> BTreeMap<u64, usize> {
        self.homes().map(|node| (node, self.load_in(pool, node))).collect()
    }

    /// Whether there are several pools, and one is much less balanced than the zones allow. With a single pool, the
    /// level changes nothing.
    pub fn has_an_uneven_pool(&self) -> bool {
        self.pools().len() > 1 && self.replica_to_even(TOLERATED).is_some()
    }

    /// Rebalances only if a pool is uneven.
    pub(crate) fn keep_pools_even(&mut self) {
        if self.level >= LEVEL_OF_POOLS && self.has_an_uneven_pool() {
            self.rebalance();
        }
    }

    /// Finds a replica move that improves its pool's balance, or else one that improves the overall balance without
    /// worsening the pool's.
    pub(crate) fn replica_to_move_by_pool(&self) -> Option<(u32, u64, u64)> {
        self.replica_to_even(1).or_else(|| {
            uneven(&self.loads()).into_iter().find_map(|(from, to)| {
                let has_more =
                    |shard: &ShardRecord| self.load_in(shard.mirrors, from) > self.load_in(shard.mirrors, to);
                self.replica_that_fits(from, to, has_more)
            })
        })
    }

    /// Finds a replica that can move to a node whose shard count in that pool is lower by more than `slack`.
    fn replica_to_even(&self, slack: usize) -> Option<(u32, u64, u64)> {
        self.pools().into_iter().find_map(|pool| {
            let pairs = uneven(&self.loads_in(pool)).into_iter();
            let mut apart = pairs.filter(|(from, to)| self.load_in(pool, *to) + slack < self.load_in(pool, *from));
            apart.find_map(|(from, to)| self.replica_that_fits(from, to, |shard| shard.mirrors == pool))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, NodeRecord};

    /// Three nodes, each in a zone of its own, with these pools besides that of the default.
    fn of(level: u32, default_mirrors: u8, pools: &[u8]) -> Catalogue {
        let in_zone = |(ordinal, zone): (u32, &str)| NodeRecord { zone: Some(zone.into()), ..NodeRecord::at(ordinal) };
        let nodes = (0..).zip(["a", "b", "c"]).map(in_zone).collect();
        let mut catalogue = Catalogue::default();
        catalogue.apply(Command::Form { cluster_id: "c".into(), default_mirrors, nodes, users: Vec::new() });
        catalogue.apply(Command::RaiseLevel { to: level });
        for pool in pools {
            catalogue.shard_for(*pool);
        }
        catalogue
    }

    fn add_to_first_zone(catalogue: &mut Catalogue) {
        catalogue.apply(Command::AddNode(NodeRecord::at(3)));
        catalogue.apply(Command::SetZone { ordinal: 3, zone: "a".into() });
    }

    fn held(catalogue: &Catalogue, pool: u8) -> Vec<usize> {
        catalogue.loads_in(pool).into_values().collect()
    }

    #[test]
    fn a_node_that_comes_in_gets_its_share_of_each_pool() {
        for (default_mirrors, other) in [(3, 1), (1, 3)] {
            let mut catalogue = of(LEVEL_OF_POOLS, default_mirrors, &[other]);
            catalogue.apply(Command::AddNode(NodeRecord::at(3)));
            assert_eq!((held(&catalogue, 1), held(&catalogue, 3)), (vec![3; 4], vec![9; 4]));
            catalogue.apply(Command::SetZone { ordinal: 3, zone: "a".into() });
            assert_eq!((held(&catalogue, 1), held(&catalogue, 3)), (vec![3; 4], vec![6, 12, 12, 6]));
        }
    }

    #[test]
    fn pools_are_made_even_with_the_level_for_that_and_not_before() {
        let mut catalogue = of(LEVEL_OF_POOLS - 1, 3, &[1]);
        assert!(!catalogue.has_an_uneven_pool());
        add_to_first_zone(&mut catalogue);
        assert_eq!(catalogue.load_in(1, 1), 12, "as earlier versions have it");
        assert!(catalogue.has_an_uneven_pool());
        catalogue.apply(Command::RaiseLevel { to: LEVEL_OF_POOLS });
        assert_eq!((held(&catalogue, 1), held(&catalogue, 3)), (vec![3; 4], vec![6, 12, 12, 6]));
        assert!(!catalogue.has_an_uneven_pool());
    }

    #[test]
    fn one_pool_is_placed_as_before_and_wants_no_level() {
        for mirrors in 1..=3 {
            let [before, now] = [LEVEL_OF_POOLS - 1, LEVEL_OF_POOLS].map(|level| {
                let mut catalogue = of(level, mirrors, &[]);
                add_to_first_zone(&mut catalogue);
                catalogue.apply(Command::SetDraining { ordinal: 1, draining: true });
                assert!(!catalogue.has_an_uneven_pool());
                catalogue
            });
            assert_eq!(before.records.shards, now.records.shards);
        }
    }
}
