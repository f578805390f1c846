//! Shards with a mirror count that no queue uses any more. They are kept for the next queue, until they prevent
//! draining a node.

use std::collections::BTreeSet;

use super::{Catalogue, command::Answer, zones::LEVEL_OF_MAJORITIES};

/// From this level on, unused shards are removed.
pub const LEVEL_OF_REMOVAL: u32 = 2;

impl Catalogue {
    /// Returns the shards that may be removed to drain a node: all shards of a mirror count above the default, if none
    /// of them has a queue or waits for another shard's data.
    pub fn removable_shards(&self) -> BTreeSet<u32> {
        let is_used = |id: u32| {
            self.queues_in_shard.get(&id).is_some_and(|queues| !queues.is_empty())
                || self.source_of(id).is_some()
                || self.heirs.contains_key(&id)
                || self.given_up.contains(&id)
        };
        let (shards, default) = (&self.records.shards, self.records.default_mirrors.max(1));
        let used: BTreeSet<u8> =
            shards.iter().filter(|(id, _)| is_used(**id)).map(|(_, shard)| shard.mirrors).collect();
        let unused = shards.iter().filter(|(_, shard)| shard.mirrors > default && !used.contains(&shard.mirrors));
        unused.map(|(id, _)| *id).collect()
    }

    /// Returns the shards that prevent draining a node if all of them may be removed, and otherwise none.
    pub fn unused_in_the_way_of(&self, ordinal: u32) -> BTreeSet<u32> {
        let Some(node) = self.node_of(ordinal) else { return BTreeSet::new() };
        let left = self.homes().filter(|home| *home != node).count();
        let too_wide = self.records.shards.iter().filter(|(_, shard)| shard.placed_on.len() > left);
        let too_wide: BTreeSet<u32> = too_wide.map(|(id, _)| *id).collect();
        if too_wide.is_subset(&self.removable_shards()) { too_wide } else { BTreeSet::new() }
    }

    /// Drains a node and removes the shards that prevent it, in one step, so that no queue is placed in them in
    /// between. Nodes drop these shards just like replaced ones.
    pub(crate) fn drain_without_unused(&mut self, ordinal: u32) -> Answer {
        // Raise the level whatever the outcome: a broker that does not know this command cannot get past it.
        self.level = self.level.max(LEVEL_OF_REMOVAL);
        for shard in self.unused_in_the_way_of(ordinal) {
            self.records.shards.remove(&shard);
            self.queues_in_shard.remove(&shard);
        }
        self.set_draining(ordinal, true)
    }

    /// Cancels the drain of as many nodes as a new queue needs for all its mirrors: had the queue come a moment
    /// earlier, they would not have been drained. From [`LEVEL_OF_MAJORITIES`] on, keeps the lowest ordinals, which are
    /// removed last.
    pub(crate) fn keep_nodes_for(&mut self, mirrors: usize) {
        let lacking = mirrors.saturating_sub(self.homes().count());
        if self.level >= LEVEL_OF_REMOVAL && (1..=self.draining.len()).contains(&lacking) {
            let mut draining: Vec<u64> = self.draining.iter().copied().collect();
            if self.level >= LEVEL_OF_MAJORITIES {
                draining.sort_by_key(|node| self.records.nodes.get(node).map(|record| record.ordinal));
            }
            self.draining = draining.into_iter().skip(lacking).collect();
            self.rebalance();
        }
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::ExchangeKind;

    use super::*;
    use crate::{Command, NodeRecord, StateMachine, Subject, TopicQueueSpec, TopicSpec};

    const DRAIN: Command = Command::DrainWithoutUnused { ordinal: 4 };

    /// Five nodes with three mirrors by default, which had a queue with five.
    fn with_unused_shards() -> Catalogue {
        let mut catalogue = Catalogue::default();
        let node = |ordinal| NodeRecord {
            ordinal,
            uuid: format!("u-{ordinal}"),
            zone: None,
            version: String::new(),
            run: 1,
            replaced: false,
        };
        let nodes = (0..5).map(node).collect();
        catalogue.apply(Command::Form { cluster_id: "c".into(), default_mirrors: 3, nodes, users: Vec::new() });
        mirrors_of_new_queue(&mut catalogue, 5);
        catalogue.apply(Command::DeleteQueue { virtual_host: "/".into(), name: "q".into(), id: None });
        catalogue
    }

    fn mirrors_of_new_queue(catalogue: &mut Catalogue, asked_for: u8) -> usize {
        catalogue.declare_queue("/", "q", true, false, None, Some(asked_for));
        catalogue.records.shards[&catalogue.queue("/", "q").unwrap().shard].placed_on.len()
    }

    #[test]
    fn shards_without_queues_go_where_they_keep_a_node_from_being_emptied() {
        let mut machine = StateMachine::default();
        machine.catalogue = with_unused_shards();
        assert_eq!(machine.catalogue.removable_shards(), (13..=24).collect());
        // As earlier versions have it.
        assert!(matches!(
            machine.catalogue.apply(Command::SetDraining { ordinal: 4, draining: true }),
            Answer::Denied(_)
        ));
        for _ in 0..2 {
            assert_eq!(machine.catalogue.apply(DRAIN), Answer::Done);
        }
        let mut other = StateMachine::default();
        other.take(&machine.saved()).unwrap();
        let catalogue = &mut other.catalogue;
        assert_eq!((catalogue.level, catalogue.records.shards.len()), (LEVEL_OF_REMOVAL, 12));
        assert!((13..=24).all(|shard| catalogue.is_done_with(shard)));
        assert_eq!(catalogue.apply(Command::DrainWithoutUnused { ordinal: 3 }), Answer::Done);
        // Those of the default stay, though they have no queues either.
        assert!(matches!(catalogue.apply(Command::DrainWithoutUnused { ordinal: 2 }), Answer::Denied(_)));
        assert_eq!(catalogue.records.shards.len(), 12);
    }

    #[test]
    fn a_queue_has_all_of_its_mirrors_whether_it_comes_just_before_its_shards_would_go_or_just_after() {
        let mut before = with_unused_shards();
        assert_eq!(mirrors_of_new_queue(&mut before, 5), 5);
        assert!(matches!(before.apply(DRAIN), Answer::Denied(_)));
        let mut after = with_unused_shards();
        assert_eq!(after.apply(DRAIN), Answer::Done);
        assert_eq!(mirrors_of_new_queue(&mut after, 5), 5);
        for mut catalogue in [before, after] {
            assert!(catalogue.draining.is_empty() && catalogue.records.shards.len() == 24);
            assert!(matches!(catalogue.apply(Command::RemoveNode { ordinal: 4 }), Answer::Denied(_)));
        }
    }

    #[test]
    fn of_the_nodes_that_are_being_emptied_a_new_queue_keeps_the_lowest_ordinal_with_the_level_for_that() {
        for (to, goes) in [(LEVEL_OF_MAJORITIES - 1, 3), (LEVEL_OF_MAJORITIES, 4)] {
            let mut catalogue = with_unused_shards();
            catalogue.apply(Command::RaiseLevel { to });
            // In the place of another one: it has the highest number.
            catalogue.apply(Command::AddNode(NodeRecord::at(3)));
            for ordinal in [4, 3] {
                assert_eq!(catalogue.apply(Command::DrainWithoutUnused { ordinal }), Answer::Done);
            }
            assert_eq!(mirrors_of_new_queue(&mut catalogue, 4), 4);
            assert_eq!(catalogue.draining, BTreeSet::from([catalogue.node_of(goes).unwrap()]));
        }
    }

    #[test]
    fn a_topic_that_ends_a_drain_has_changed_the_nodes() {
        let mut machine = StateMachine::default();
        machine.catalogue = with_unused_shards();
        machine.catalogue.apply(DRAIN);
        let topic = TopicSpec {
            mirrors: Some(5),
            ..TopicSpec::of("life", ExchangeKind::Topic, vec![TopicQueueSpec { name: "paid".into(), keys: Vec::new() }])
        };
        let command = StateMachine::encode(&Command::DeclareTopic { topic, empty: Vec::new() }).unwrap();
        machine.apply(2, &command);
        assert!(machine.catalogue.draining.is_empty());
        assert_eq!([1, 2].map(|seen| machine.is_same_since(Subject::Nodes, seen)), [false, true]);
    }

    #[test]
    fn a_node_is_emptied_on_where_a_new_queue_fits_without_it_or_not_even_with_it() {
        for asked_for in [4, 7] {
            let mut catalogue = with_unused_shards();
            catalogue.apply(DRAIN);
            assert_eq!((mirrors_of_new_queue(&mut catalogue, asked_for), catalogue.draining.len()), (4, 1));
        }
    }
}
