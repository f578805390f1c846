//! Replaces shards that have lost all or too many replicas, and recovers a cluster that has lost most of its nodes.

use std::collections::BTreeSet;

use super::{
    Catalogue,
    apply::denied,
    command::{Answer, Denied},
    records::ShardRecord,
    restoration::NUMBERS_LEFT_OUT,
};

/// How many shard numbers a recovery skips.
const SHARDS_LEFT_OUT: u32 = 1 << 12;

impl Catalogue {
    /// Replaces a shard that has no replica left. The new shard gets a new number, because the nodes' state for the old
    /// one (its terms, the requests sent to it) does not apply to it.
    pub(crate) fn replace_shard(&mut self, lost: u32) -> Answer {
        let Some(record) = self.records.shards.remove(&lost) else { return Answer::Done };
        self.given_up.remove(&lost);
        self.records.next_shard += 1;
        let instead = self.records.next_shard;
        let first_voters = record.placed_on.clone();
        self.records.shards.insert(instead, ShardRecord { first_voters, begun: false, ..record });
        self.move_queues(lost, instead);
        Answer::Done
    }

    /// Replaces a shard that has too few replicas left. The new shard starts from the data on node `left_on`.
    pub(crate) fn give_up_shard(&mut self, lost: u32, left_on: u64) -> Answer {
        if self.records.shards.contains_key(&lost) {
            self.heirs.remove(&lost);
            self.replace_shard(lost);
            let instead = self.records.next_shard;
            if let Some(record) = self.records.shards.get_mut(&instead) {
                record.first_voters = BTreeSet::from([left_on]);
                self.heirs.insert(instead, lost);
            }
        }
        Answer::Done
    }

    /// Handles shards that a lost node was rebuilding from its own data. No other node bootstraps them: they may have
    /// started, and other mirrors may have all their data. They continue with the surviving data, as they were already
    /// given up.
    pub(crate) fn go_on_without(&mut self, is_gone: impl Fn(u64) -> bool) {
        for (id, shard) in &mut self.records.shards {
            if shard.first_voters.iter().any(|node| is_gone(*node)) && self.heirs.remove(id).is_some() {
                shard.begun = true;
                self.given_up.insert(*id);
            }
        }
    }

    /// Continues with only `nodes` after most nodes are permanently lost. Others join as new nodes, and take the places
    /// of the lost ones.
    pub(crate) fn go_on_with(&mut self, cluster_id: String, nodes: &BTreeSet<u64>) -> Answer {
        let records = &mut self.records;
        let there = records.nodes.iter().filter(|(_, node)| !node.replaced).map(|(id, _)| *id);
        let (left, gone): (Vec<u64>, Vec<u64>) = there.partition(|id| nodes.contains(id));
        if left.is_empty() {
            return denied(Denied::Not { reason: "none of these nodes is one of the cluster".into() });
        }
        records.cluster_id = cluster_id;
        // The lost nodes may have assigned numbers that this copy does not know. Wherever such a number survives, it
        // means something else.
        records.next_node += NUMBERS_LEFT_OUT;
        records.next_queue += NUMBERS_LEFT_OUT;
        records.next_shard += SHARDS_LEFT_OUT;
        for (id, shard) in &mut records.shards {
            shard.placed_on.retain(|node| nodes.contains(node));
            if !self.heirs.contains_key(id) {
                // As far as this copy knows, the shard may have started. A shard with no data anywhere is replaced.
                shard.begun = true;
            }
            // This includes a shard that is being rebuilt: the node that builds it may have named members that are
            // lost.
            self.given_up.insert(*id);
        }
        self.go_on_without(|node| !nodes.contains(&node));
        for node in gone {
            self.give_up(node);
            // The node may have tried in vain to join, and will retry. It must then get a valid number.
            if let Some(record) = self.records.nodes.get_mut(&node) {
                record.uuid.clear();
            }
        }
        // The draining nodes are needed now.
        self.draining.clear();
        self.fill_places();
        for shard in self.records.shards.values_mut().filter(|shard| !shard.placed_on.contains(&shard.preferred)) {
            shard.preferred = shard.placed_on.first().copied().unwrap_or(shard.preferred);
        }
        self.rebalance();
        Answer::Done
    }

    /// Whether a node with `ordinal` was replaced, other than by a person's decision to continue without it, which
    /// clears the record's UUID. No node is forgotten while a shard has no leader.
    pub fn was_replaced_unasked(&self, ordinal: u32) -> bool {
        self.records.nodes.values().any(|node| node.ordinal == ordinal && node.replaced && !node.uuid.is_empty())
    }

    /// Returns the queues that a shard should have, and the queue number up to which it should have no others. Returns
    /// `None` for a replaced shard: a surviving replica may still consider itself the leader, and the replacement
    /// inherits everything in its log.
    pub fn wanted_in(&self, shard: u32) -> Option<(BTreeSet<u64>, u64)> {
        (!self.is_lost(shard)).then(|| (self.queues_of_shard(shard), self.records.next_queue))
    }

    /// Whether a shard's surviving data is no longer needed: it was replaced, and its replacement has started.
    pub fn is_done_with(&self, shard: u32) -> bool {
        self.is_lost(shard) && !self.heirs.values().any(|lost| *lost == shard)
    }

    /// Whether a shard was replaced or removed: this copy knows that the number was assigned, but has no such shard.
    /// The catalogue's own group is never lost, and is not listed.
    pub fn is_lost(&self, shard: u32) -> bool {
        (1..=self.records.next_shard).contains(&shard) && !self.records.shards.contains_key(&shard)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{collections::BTreeMap, sync::atomic::AtomicU32};

    use ferrymq_queue::QueueId;

    use super::*;
    use crate::{BindingRecord, Command, NodeRecord, Routed, StateMachine};

    pub(crate) fn of(nodes: u32, default_mirrors: u8) -> Catalogue {
        let mut catalogue = Catalogue::default();
        let node = |ordinal| NodeRecord {
            ordinal,
            uuid: format!("u-{ordinal}"),
            zone: None,
            version: String::new(),
            run: 1,
            replaced: false,
        };
        let nodes = (0..nodes).map(node).collect();
        catalogue.apply(Command::Form { cluster_id: "c".into(), default_mirrors, nodes, users: Vec::new() });
        catalogue
    }

    #[test]
    fn another_shard_takes_the_queues_of_one_that_is_lost() {
        let mut catalogue = of(3, 1);
        let Answer::Queue { id, shard, .. } = catalogue.declare_queue("/", "q", true, false, None, None) else {
            panic!("not made")
        };
        let placed_on = catalogue.records.shards.get(&shard).unwrap().placed_on.clone();
        catalogue.apply(Command::ShardBegun { shard });
        assert_eq!(catalogue.apply(Command::ShardLost { shard }), Answer::Done);
        let instead = catalogue.queue("/", "q").unwrap();
        assert_eq!((instead.id, instead.shard), (id, 13));
        let record = catalogue.records.shards.get(&13).unwrap();
        assert_eq!((catalogue.first_voters(record), record.placed_on.clone()), (placed_on.clone(), placed_on));
        assert_eq!([shard, 13, 14, 0].map(|shard| catalogue.is_lost(shard)), [true, false, false, false]);
        assert_eq!(catalogue.apply(Command::ShardLost { shard }), Answer::Done);
        assert_eq!(catalogue.records.shards.len(), 12);
    }

    #[test]
    fn what_is_left_of_a_shard_that_is_given_up_is_kept_until_the_one_in_its_place_has_begun_with_it() {
        let mut machine = StateMachine::default();
        machine.catalogue = of(3, 2);
        machine.catalogue.apply(Command::ShardBegun { shard: 1 });
        for _ in 0..2 {
            assert_eq!(machine.catalogue.apply(Command::ShardGivenUp { shard: 1, left_on: 2 }), Answer::Done);
        }
        let saved = machine.saved();
        machine = StateMachine::default();
        machine.take(&saved).unwrap();
        let catalogue = &mut machine.catalogue;
        assert_eq!((catalogue.records.shards.len(), &catalogue.heirs), (12, &BTreeMap::from([(13, 1)])));
        assert_eq!(catalogue.first_voters(&catalogue.records.shards[&13]), BTreeSet::from([2]));
        assert!(catalogue.is_lost(1) && !catalogue.is_done_with(1));
        catalogue.apply(Command::ShardBegun { shard: 13 });
        assert!(catalogue.is_done_with(1) && !catalogue.is_done_with(13));
    }

    #[test]
    fn no_queue_is_to_be_deleted_in_what_is_left_of_a_shard_that_was_given_up() {
        let mut catalogue = of(3, 2);
        let Answer::Queue { id, shard, .. } = catalogue.declare_queue("/", "q", true, false, None, None) else {
            panic!("not made")
        };
        let wanted = Some((BTreeSet::from([id]), id));
        assert_eq!(catalogue.wanted_in(shard), wanted);
        catalogue.apply(Command::ShardGivenUp { shard, left_on: 1 });
        assert_eq!(catalogue.wanted_in(13), wanted);
        assert_eq!(catalogue.wanted_in(shard), None);
    }

    #[test]
    fn a_shard_is_neither_begun_again_nor_forgotten_where_the_node_is_lost_that_was_making_it() {
        for most_are_lost in [true, false] {
            let mut catalogue = of(3, 2);
            catalogue.apply(Command::ShardGivenUp { shard: 1, left_on: 2 });
            catalogue.apply(Command::ShardGivenUp { shard: 3, left_on: 1 });
            if most_are_lost {
                catalogue.apply(Command::GoOnWith { cluster_id: "c#1-u-0".into(), nodes: BTreeSet::from([1]) });
                assert!(catalogue.first_voters(&catalogue.records.shards[&13]).is_empty());
            }
            let again = NodeRecord { uuid: "again".into(), ..catalogue.records.nodes[&2].clone() };
            catalogue.apply(Command::AddNode(again));
            // Its other mirror may have all of it.
            assert!(!catalogue.is_lost(13) && catalogue.given_up.contains(&13));
            assert!(catalogue.first_voters(&catalogue.records.shards[&13]).is_empty());
            assert_eq!(catalogue.heirs, BTreeMap::from([(14, 3)]));
            assert_eq!(catalogue.first_voters(&catalogue.records.shards[&14]), BTreeSet::from([1]));
        }
    }

    #[test]
    fn a_node_that_is_replaced_after_a_recovery_is_told_from_those_that_the_cluster_went_on_without() {
        let mut catalogue = of(3, 3);
        catalogue.apply(Command::GoOnWith { cluster_id: "c#1-u-0".into(), nodes: BTreeSet::from([1]) });
        for ordinal in [1, 2, 0] {
            assert!(!catalogue.was_replaced_unasked(ordinal));
            catalogue.apply(Command::AddNode(NodeRecord::at(ordinal)));
        }
        assert_eq!([0, 1, 2].map(|ordinal| catalogue.was_replaced_unasked(ordinal)), [true, false, false]);
    }

    #[test]
    fn a_shard_whose_maker_is_left_goes_on_by_itself_though_the_members_that_it_named_are_lost() {
        let mut catalogue = of(3, 3);
        catalogue.apply(Command::ShardGivenUp { shard: 1, left_on: 1 });
        catalogue.apply(Command::GoOnWith { cluster_id: "c#1-u-0".into(), nodes: BTreeSet::from([1]) });
        assert!(catalogue.given_up.contains(&13));
        // It may not have got so far, and makes it as before then.
        assert_eq!(catalogue.first_voters(&catalogue.records.shards[&13]), BTreeSet::from([1]));
        assert!(!catalogue.is_done_with(1));
    }

    #[test]
    fn a_cluster_that_goes_on_with_one_node_gives_others_the_places_of_those_that_are_lost() {
        let mut machine = StateMachine::default();
        machine.catalogue = of(3, 3);
        let before = machine.catalogue.records.clone();
        let another = |ordinal| NodeRecord { ordinal, uuid: format!("another-{ordinal}"), ..before.nodes[&1].clone() };
        // It asked before, and never heard that it was taken in.
        machine.catalogue.apply(Command::AddNode(another(1)));
        let goes_on = |node| Command::GoOnWith { cluster_id: "c#1-u-0".into(), nodes: BTreeSet::from([node]) };
        assert!(matches!(machine.catalogue.apply(goes_on(7)), Answer::Denied(_)));
        assert_eq!(machine.catalogue.apply(goes_on(1)), Answer::Done);
        let saved = machine.saved();
        machine = StateMachine::default();
        machine.take(&saved).unwrap();
        let catalogue = &mut machine.catalogue;
        let is_alone = |shard: &ShardRecord| shard.begun && !shard.has_places() && shard.preferred == 1;
        assert!(catalogue.records.shards.values().all(is_alone));
        assert_eq!(catalogue.given_up, (1..=12).collect());
        // One has a leader: what becomes of it later is another matter. Of the next one too little is left.
        catalogue.apply(Command::ShardBegun { shard: 1 });
        catalogue.apply(Command::ShardGivenUp { shard: 2, left_on: 1 });
        assert_eq!(catalogue.given_up, (3..=12).collect());
        // Whatever the others made since, nothing here has its number.
        assert!(catalogue.records.next_shard > before.next_shard + 1000);
        for ordinal in [1, 2] {
            let Answer::Node { id } = catalogue.apply(Command::AddNode(another(ordinal))) else {
                panic!("not taken in")
            };
            assert!(id > before.next_node + 1000);
            let is_held = |shard: &ShardRecord| shard.has_places() && shard.placed_on.contains(&id);
            assert!(catalogue.records.shards.values().all(is_held));
        }
        assert!(catalogue.records.shards.values().all(|shard| shard.placed_on.len() == 3));
    }

    #[test]
    fn a_queue_has_all_of_its_mirrors_though_it_was_declared_before_others_took_the_places_of_lost_nodes() {
        let mut catalogue = of(3, 3);
        catalogue.apply(Command::GoOnWith { cluster_id: "c#1-u-0".into(), nodes: BTreeSet::from([1]) });
        catalogue.declare_queue("/", "q", true, false, None, None);
        for ordinal in [1, 2] {
            let node =
                NodeRecord { ordinal, uuid: format!("another-{ordinal}"), ..catalogue.records.nodes[&1].clone() };
            catalogue.apply(Command::AddNode(node));
        }
        let shard = catalogue.queue("/", "q").unwrap().shard;
        assert_eq!(catalogue.records.shards[&shard].placed_on.len(), 3);
    }

    #[test]
    fn what_an_exchange_routes_to_a_queue_of_a_lost_shard_goes_to_the_shard_in_its_place() {
        let mut catalogue = of(1, 1);
        let Answer::Queue { id, shard, .. } = catalogue.declare_queue("/", "q", true, false, None, None) else {
            panic!("not made")
        };
        let binding = BindingRecord { exchange: "amq.direct".into(), queue: "q".into(), key: "k".into() };
        catalogue.apply(Command::Bind { virtual_host: "/".into(), binding: binding.clone() });
        let routed = |catalogue: &Catalogue| match catalogue.route(("/", "amq.direct", "k"), None, &AtomicU32::new(0)) {
            Routed::To(queues) => queues.find_within(usize::MAX, "k").unwrap(),
            other => panic!("{other:?}"),
        };
        let queue = QueueId::new(id).unwrap();
        assert_eq!(routed(&catalogue), [(queue, shard)]);
        catalogue.apply(Command::ShardLost { shard });
        assert_eq!(routed(&catalogue), [(queue, 13)]);
        catalogue.apply(Command::Unbind { virtual_host: "/".into(), binding });
        assert!(routed(&catalogue).is_empty());
    }
}
