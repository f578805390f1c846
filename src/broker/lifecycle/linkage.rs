//! The links between other nodes, as they report them: docs/decisions/0027-links-that-work-one-way.md.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_replication::NodeId;

use super::ShardView;
use crate::majority::is_majority;

/// The linked peers of each node that has reported them.
pub(crate) struct Linkage(BTreeMap<NodeId, Vec<NodeId>>);

impl Linkage {
    /// A node that refuses leadership reports an empty list, without even itself. That says nothing about its links.
    pub(crate) fn new(told: impl IntoIterator<Item = (NodeId, Vec<NodeId>)>) -> Self {
        Self(told.into_iter().filter(|(_, linked)| !linked.is_empty()).collect())
    }

    /// If `shard` has a linked quorum only with `node`, returns its other in-sync replicas that lack a link among
    /// themselves. Returns nothing if it has a quorum without `node`, or has none even with it: a restart may be the
    /// fix for that.
    pub(super) fn unlinked_without(&self, node: NodeId, shard: &ShardView) -> Vec<NodeId> {
        let others: BTreeSet<NodeId> = shard.in_sync.iter().copied().filter(|other| *other != node).collect();
        if self.can_be_led(shard, &others) || !self.can_be_led(shard, &shard.in_sync) {
            return Vec::new();
        }
        others.iter().copied().filter(|one| others.iter().any(|other| !self.are_linked(*one, *other))).collect()
    }

    /// Whether one of `mirrors` is linked with enough of them for a majority of each voter set.
    fn can_be_led(&self, shard: &ShardView, mirrors: &BTreeSet<NodeId>) -> bool {
        mirrors.iter().any(|leader| {
            shard.sides.iter().all(|side| {
                let followers = side.intersection(mirrors).filter(|other| self.are_linked(*leader, **other));
                is_majority(followers.count(), side.len())
            })
        })
    }

    /// Two nodes count as linked unless either reports otherwise. An earlier build reports nothing, and must not block
    /// its own upgrade.
    fn are_linked(&self, one: NodeId, other: NodeId) -> bool {
        let misses = |node: NodeId, peer: NodeId| self.0.get(&node).is_some_and(|linked| !linked.contains(&peer));
        !misses(one, other) && !misses(other, one)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What keeps each voter from stopping, where all are in sync and the nodes from 1 on tell this.
    fn unlinked(sides: &[Vec<NodeId>], told: &[Vec<NodeId>]) -> Vec<Vec<NodeId>> {
        let voters: BTreeSet<NodeId> = sides.iter().flatten().copied().collect();
        let shard = ShardView {
            id: 7,
            placed_on: voters.clone(),
            voters: voters.clone(),
            sides: sides.iter().map(|side| side.iter().copied().collect()).collect(),
            leader: Some(3),
            in_sync: voters.clone(),
            removable: false,
        };
        let linkage = Linkage::new((1..).zip(told.iter().cloned()));
        voters.iter().map(|node| linkage.unlinked_without(*node, &shard)).collect()
    }

    #[test]
    fn the_mirror_between_two_that_miss_each_other_is_needed_and_these_are_not() {
        let only_the_third = [vec![], vec![], vec![1, 2]];
        assert_eq!(unlinked(&[vec![1, 2, 3]], &[vec![1, 3], vec![2, 3], vec![1, 2, 3]]), only_the_third);
        assert_eq!(unlinked(&[vec![1, 2, 3]], &[vec![1, 3]]), only_the_third, "the word of one is enough");
    }

    #[test]
    fn mirrors_that_tell_nothing_of_their_links_keep_nobody_from_stopping() {
        assert!(unlinked(&[vec![1, 2, 3]], &[]).iter().all(Vec::is_empty));
        assert!(unlinked(&[vec![1, 2, 3]], &[vec![], vec![1, 2, 3]]).iter().all(Vec::is_empty));
    }

    #[test]
    fn nobody_is_needed_by_a_shard_that_has_no_linked_majority_anyway() {
        assert!(unlinked(&[vec![1, 2, 3]], &[vec![1], vec![2], vec![3]]).iter().all(Vec::is_empty));
    }

    #[test]
    fn five_mirrors_bear_a_broken_link_and_a_stop_unless_three_are_needed_as_well() {
        let (five, told) = (vec![1, 2, 3, 4, 5], [vec![1, 3, 4, 5]]);
        assert!(unlinked(std::slice::from_ref(&five), &told).iter().all(Vec::is_empty));
        let told = [vec![1, 3], vec![2, 3]];
        assert_eq!(unlinked(&[vec![1, 2, 3], five], &told)[2], [1, 2, 4, 5]);
    }
}
