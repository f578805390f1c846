//! A cluster that begins with what another one had: the effect of that on the catalogue, and how far it is.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_queue::{ClusterTag, Incarnation};
use serde::{Deserialize, Serialize};

use super::{
    Catalogue,
    apply::denied,
    command::{Answer, Denied},
    machine,
    records::{NodeRecord, ShardRecord, UserRecord},
};
use crate::{LATEST_LEVEL, OUTGROWN};

/// Numbers of queues, and of nodes, that are left out behind the last one that is known: shards may know of some that the
/// catalogue, which may end earlier, does not. Such queues are deleted. Another node of such a number would be taken for the
/// one that had it: what it sends would count as sent already.
pub const NUMBERS_LEFT_OUT: u64 = 1 << 20;

/// The level from which on a shard is made again that has lost its majority before it was restored.
pub const LEVEL_OF_RESTORING_AGAIN: u32 = 4;

/// Up to where a shard is restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Upto {
    /// The entry with this index is the last.
    Index(u64),
    /// Entries that a leader took before then, in milliseconds since 1970.
    Time(u64),
    /// All there are.
    Latest,
}

/// Where what a shard had is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardSource {
    /// The number that the shard has in the archive.
    pub group: u32,
    /// The base to begin with; from the beginning of the log where there is none.
    pub base: Option<String>,
    /// Where the restore ends.
    pub upto: Upto,
    /// Of the state then, where that is known; or, as `INDEX@DIGEST`, of that after an earlier entry: see [`ShardSource::split`].
    pub digest: Option<String>,
}

impl ShardSource {
    /// What is taken as a whole, with its digest; and the index of its last entry, where there are more behind that, of which only
    /// what was published is taken.
    pub fn split(&self) -> (Self, Option<u64>) {
        let cut = self.digest.as_deref().and_then(|digest| digest.split_once('@'));
        let cut = cut.and_then(|(cut, digest)| Some((cut.parse::<u64>().ok()?, digest)));
        let Some((cut, digest)) = cut else { return (self.clone(), None) };
        let whole = Self { upto: Upto::Index(cut), digest: Some(digest.to_owned()), ..self.clone() };
        (whole, Some(cut))
    }
}

/// What a cluster was made of, and how far it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restoration {
    /// The folder of the archive.
    pub cluster: String,
    /// What of it, in words: `backup nightly`.
    pub what: String,
    /// What is damaged or missing is left out.
    pub allow_partial: bool,
    /// Shards that there are to restore.
    pub shards: u32,
    /// Those that are not restored yet.
    pub left: BTreeMap<u32, ShardSource>,
    /// What was left out, a sentence each.
    pub missing: Vec<String>,
    /// Why a shard is not restored, or what is left out of it, a sentence each.
    pub problems: BTreeMap<u32, String>,
}

/// A cluster to be formed of what another one had.
#[derive(Clone, Serialize, Deserialize)]
pub struct RestoredFormation {
    /// The cluster's id.
    pub cluster_id: String,
    /// Replicas of a queue that asks for no number.
    pub default_mirrors: u8,
    /// Its nodes, in order; the first of them has this number, which no node of the other cluster had.
    pub first_node: u64,
    /// The nodes.
    pub nodes: Vec<NodeRecord>,
    /// Users besides those that there were; of the same name, these count.
    pub users: Vec<(String, UserRecord)>,
    /// The catalogue that the other cluster had, as its snapshot.
    pub saved: Vec<u8>,
    /// What is to be restored.
    pub restoration: Restoration,
}

impl Catalogue {
    /// Begins with what another cluster had.
    pub(crate) fn form_restored(&mut self, formation: RestoredFormation) -> Answer {
        if self.is_formed() {
            return Answer::Done;
        }
        let version = self.user_index.version + 1;
        *self = match machine::read_saved(&formation.saved) {
            Ok(restored) => restored,
            Err(reason) => {
                // A newer format is of a higher level. Those who know it are formed now: this copy must not get past it.
                if reason == OUTGROWN {
                    self.level = LATEST_LEVEL + 1;
                }
                return denied(Denied::Not { reason });
            }
        };
        self.user_index.version = version;
        self.remove_exclusive(|_| true);
        let default_before = usize::from(self.records.default_mirrors.max(1)).min(self.homes().count().max(1));
        self.records.cluster_id = formation.cluster_id;
        self.records.default_mirrors = formation.default_mirrors;
        self.records.nodes = (formation.first_node..).zip(formation.nodes).collect();
        self.records.next_node = self.records.nodes.keys().next_back().copied().unwrap_or(0);
        self.records.next_queue += NUMBERS_LEFT_OUT;
        self.draining.clear();
        self.heirs.clear();
        self.given_up.clear();
        self.parts = None;
        self.take_in(formation.users);
        self.await_owners();
        self.place_restored(default_before, &formation.restoration);
        self.shard_for(formation.default_mirrors);
        self.restoration = Some(formation.restoration);
        Answer::Done
    }

    /// Whoever declares a topic or a user next has it.
    fn await_owners(&mut self) {
        for topic in self.records.topics.values_mut() {
            topic.spec.owner_uid.clear();
        }
        self.users.await_owners();
    }

    /// Places all shards anew. Those of which there is something are made on one node, which fills the others then.
    fn place_restored(&mut self, default_before: usize, restoration: &Restoration) {
        let homes: Vec<u64> = self.homes().collect();
        let shards: Vec<(u32, usize)> =
            self.records.shards.iter().map(|(id, shard)| (*id, usize::from(shard.mirrors))).collect();
        for (turn, (id, mirrors)) in shards.into_iter().enumerate() {
            let wanted = if mirrors == default_before { usize::from(self.records.default_mirrors) } else { mirrors };
            let mirrors = wanted.clamp(1, homes.len().max(1));
            let Some((placed_on, preferred)) = self.spread(&homes, turn, mirrors) else { continue };
            let of_archive = restoration.left.contains_key(&id);
            let first_voters = if of_archive { BTreeSet::from([preferred]) } else { placed_on.clone() };
            let mirrors = u8::try_from(mirrors).unwrap_or(u8::MAX);
            let record = ShardRecord { mirrors, first_voters, begun: false, placed_on, preferred };
            self.records.shards.insert(id, record);
        }
    }

    /// A node is gone, and another has come in its place, which makes what the first was to make of what the archive has.
    pub(crate) fn restore_anew(&mut self, gone: u64, instead: u64) {
        let made_there =
            |shard: &u32| self.records.shards.get(shard).is_some_and(|record| record.first_voters.contains(&gone));
        let left = self.restoration.iter().flat_map(|restoration| restoration.left.keys());
        let lost: Vec<u32> = left.copied().filter(made_there).collect();
        lost.into_iter().for_each(|shard| self.make_anew(shard, instead));
    }

    /// A shard has lost its majority for good. Until it counts as restored no client is let in, so the archive has all of it.
    pub(crate) fn restore_again(&mut self, shard: u32) -> Answer {
        // Whatever comes of it: who does not know this command does not get past it.
        self.level = self.level.max(LEVEL_OF_RESTORING_AGAIN);
        let record = self.records.shards.get(&shard).filter(|_| self.source_of(shard).is_some());
        let maker = record.and_then(|it| it.placed_on.get(&it.preferred).or_else(|| it.placed_on.first()).copied());
        if let Some(maker) = maker {
            self.make_anew(shard, maker);
        }
        Answer::Done
    }

    /// A shard is made of what the archive has by this node, and as another one: some of an earlier attempt may lie on any node, and
    /// must not get into it.
    fn make_anew(&mut self, shard: u32, by: u64) {
        self.replace_shard(shard);
        let another = self.records.next_shard;
        if let Some(record) = self.records.shards.get_mut(&another) {
            record.first_voters = BTreeSet::from([by]);
        }
        if let Some(restoration) = &mut self.restoration {
            restoration.problems.remove(&shard);
            let source = restoration.left.remove(&shard);
            restoration.left.extend(source.map(|source| (another, source)));
        }
    }

    /// Nodes have been away for long. What is not restored yet goes to others, as far as there are any; these shards, which nobody
    /// leads, are made by others.
    pub(crate) fn restore_without(&mut self, away: &BTreeSet<u64>, anew: &BTreeSet<u32>) -> Answer {
        // Each step leaves one of them with less, so there is an end.
        while let Some((shard, from, to)) = self.place_to_give(away) {
            self.move_replica(shard, from, to);
        }
        for shard in self.made_only_by(away).into_iter().filter(|shard| anew.contains(shard)) {
            let Some(record) = self.records.shards.get(&shard) else { continue };
            let others: Vec<u64> = record.placed_on.difference(away).copied().collect();
            let turn = (shard as usize).checked_rem(others.len());
            if let Some(by) = turn.and_then(|turn| others.get(turn)) {
                self.make_anew(shard, *by);
            }
        }
        Answer::Done
    }

    /// Whether others can have what these nodes are to hold of what is not restored yet.
    pub fn has_places_to_give(&self, away: &BTreeSet<u64>) -> bool {
        self.place_to_give(away).is_some()
    }

    /// Shards that are not restored yet, and that only these nodes are to make of what the archive has, though others could.
    pub fn made_only_by(&self, nodes: &BTreeSet<u64>) -> BTreeSet<u32> {
        let left = self.restoration.iter().flat_map(|restoration| restoration.left.keys().copied());
        let has_others =
            |it: &ShardRecord| it.placed_on.iter().copied().chain(self.homes()).any(|node| !nodes.contains(&node));
        let is_theirs = |it: &ShardRecord| it.first_voters.is_subset(nodes) && has_others(it);
        left.filter(|shard| self.records.shards.get(shard).is_some_and(is_theirs)).collect()
    }

    /// A shard that is not restored yet, one of these nodes, which is to hold it, and another one that could instead.
    fn place_to_give(&self, away: &BTreeSet<u64>) -> Option<(u32, u64, u64)> {
        let mut left = self.restoration.iter().flat_map(|restoration| restoration.left.keys().copied());
        left.find_map(|shard| {
            let from = *self.records.shards.get(&shard)?.placed_on.intersection(away).next()?;
            Some((shard, from, self.replacement(shard, from, away)?))
        })
    }

    /// Whether a shard that has all of its mirrors may count as restored, after which nobody knows any more where it came from.
    /// One that is only where it was made waits for all others: until clients are let in it has nothing that the archive has not,
    /// and is made anew where that node loses its volume.
    pub fn may_count_as_restored(&self, shard: u32) -> bool {
        let Some(restoration) = self.restoration.as_ref().filter(|it| it.left.contains_key(&shard)) else {
            return false;
        };
        !self.records.shards.get(&shard).is_some_and(is_only_at_its_maker)
            || restoration.left.keys().all(|other| self.waits_for_the_rest(*other))
    }

    /// Whether a shard that does not count as restored yet has all that it is to have, and only waits for others.
    pub fn waits_for_the_rest(&self, shard: u32) -> bool {
        self.records.shards.get(&shard).is_some_and(|record| record.begun && is_only_at_its_maker(record))
    }

    /// A shard has all that it had, on all nodes that are to hold it.
    pub(crate) fn shard_restored(&mut self, shard: u32) -> Answer {
        if let Some(restoration) = &mut self.restoration {
            let left_out = restoration.problems.remove(&shard);
            if restoration.left.remove(&shard).is_some() {
                restoration.missing.extend(left_out);
            }
        }
        Answer::Done
    }

    /// A shard is not restored yet, or not all of it, for this reason.
    pub(crate) fn restore_problem(&mut self, shard: u32, problem: String) -> Answer {
        if let Some(restoration) = self.restoration.as_mut().filter(|restoration| restoration.left.contains_key(&shard))
        {
            restoration.problems.remove(&shard);
            if !problem.is_empty() {
                restoration.problems.insert(shard, problem);
            }
        }
        Answer::Done
    }

    /// Returns the present history of a shard, as the source of forwarded messages. It is a new one after each restore, also where
    /// the cluster was given its old id again: a restore leaves out numbers of nodes.
    pub fn incarnation(&self, shard: u32) -> Incarnation {
        let generation = self.records.next_node / NUMBERS_LEFT_OUT;
        Incarnation { cluster: ClusterTag::of(&format!("{}/{generation}", self.records.cluster_id)), shard }
    }

    /// Something of what another cluster had is not there yet.
    pub fn is_restoring(&self) -> bool {
        self.restoration.as_ref().is_some_and(|restoration| !restoration.left.is_empty())
    }

    /// A shard is made of what an archive has, and does not have all of it yet.
    pub fn source_of(&self, shard: u32) -> Option<&ShardSource> {
        self.restoration.as_ref()?.left.get(&shard)
    }
}

/// Whether a shard has one mirror, on the node that makes it. One that was moved is not made anew where its node is lost.
fn is_only_at_its_maker(shard: &ShardRecord) -> bool {
    shard.mirrors == 1 && shard.placed_on == shard.first_voters
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::{Command, Standing, StateMachine, TopicSpec, UserSpec};

    fn node(ordinal: u32) -> NodeRecord {
        let uuid = format!("u-{ordinal}");
        NodeRecord { ordinal, uuid, zone: None, version: String::new(), run: 1, replaced: false }
    }

    fn apply(machine: &mut StateMachine, command: Command) -> Answer {
        machine.catalogue.apply(command)
    }

    /// Three nodes, a topic, a queue for everybody and one for a session, and a second pool of shards.
    fn before() -> StateMachine {
        let mut machine = StateMachine::default();
        let (cluster_id, users) = ("old".to_owned(), Vec::new());
        apply(&mut machine, Command::Form { cluster_id, default_mirrors: 3, nodes: (0..3).map(node).collect(), users });
        let declare = |name: &str, exclusive, mirrors| Command::DeclareQueue {
            virtual_host: "/".into(),
            name: name.into(),
            durable: true,
            auto_delete: false,
            exclusive,
            mirrors,
        };
        apply(&mut machine, declare("orders", None, None));
        apply(&mut machine, declare("alone", None, Some(1)));
        apply(&mut machine, declare("mine", Some(crate::Owner { node: 1, run: 1, session: 7 }), None));
        let topic = TopicSpec {
            virtual_host: "/".into(),
            name: "life".into(),
            owner_name: "shop/life".into(),
            owner_uid: "u".into(),
            adopt: false,
            kind: ferrymq_core::ExchangeKind::Topic,
            mirrors: None,
            bindings: Vec::new(),
            queues: Vec::new(),
        };
        apply(&mut machine, Command::DeclareTopic { topic, empty: Vec::new() });
        machine
    }

    fn formation(machine: &StateMachine, nodes: u32, default_mirrors: u8) -> RestoredFormation {
        let source = |group| ShardSource { group, base: None, upto: Upto::Latest, digest: None };
        let left: BTreeMap<u32, ShardSource> =
            machine.catalogue.records.shards.keys().filter(|shard| **shard != 2).map(|id| (*id, source(*id))).collect();
        RestoredFormation {
            cluster_id: "new".into(),
            default_mirrors,
            first_node: 4,
            nodes: (0..nodes).map(node).collect(),
            users: Vec::new(),
            saved: machine.saved().to_vec(),
            restoration: Restoration {
                cluster: "shop/orders/old".into(),
                what: "the latest".into(),
                allow_partial: false,
                shards: u32::try_from(left.len()).unwrap(),
                left,
                missing: Vec::new(),
                problems: BTreeMap::new(),
            },
        }
    }

    #[test]
    fn a_shard_is_a_new_incarnation_after_a_restore_under_the_old_id_but_not_when_a_node_joins() {
        let (mut old, mut new) = (before(), StateMachine::default());
        let incarnation = old.catalogue.incarnation(1);
        apply(&mut old, Command::AddNode(node(3)));
        assert_eq!(old.catalogue.incarnation(1), incarnation);
        let first_node = old.catalogue.records.next_node + 1 + NUMBERS_LEFT_OUT;
        let formation = RestoredFormation { cluster_id: "old".into(), first_node, ..formation(&old, 1, 1) };
        assert_eq!(apply(&mut new, Command::FormRestored(Box::new(formation))), Answer::Done);
        assert_ne!(new.catalogue.incarnation(1), incarnation);
    }

    #[test]
    fn what_there_was_is_placed_on_the_nodes_that_there_are_and_awaits_its_owners() {
        for (nodes, mirrors) in [(1, 1), (2, 3), (5, 3)] {
            let old = before();
            let mut machine = StateMachine::default();
            let formation = formation(&old, nodes, mirrors);
            assert_eq!(apply(&mut machine, Command::FormRestored(Box::new(formation))), Answer::Done);
            let catalogue = &machine.catalogue;
            assert!(catalogue.is_restoring());
            assert!(catalogue.queue("/", "orders").is_some() && catalogue.queue("/", "mine").is_none());
            let ids: Vec<u64> = (4..4 + u64::from(nodes)).collect();
            assert!(catalogue.records.nodes.keys().eq(&ids));
            for (id, shard) in &catalogue.records.shards {
                let wanted = if old.catalogue.records.shards[id].mirrors == 1 { 1 } else { usize::from(mirrors) };
                assert_eq!(shard.placed_on.len(), wanted.min(ids.len()), "{id}: {shard:?}");
                assert!(shard.placed_on.iter().all(|node| ids.contains(node)) && !shard.begun);
                let first = if *id == 2 { shard.placed_on.len() } else { 1 };
                assert_eq!(shard.first_voters.len(), first, "only what is in the archive is made on one node");
            }
            let topic = TopicSpec {
                owner_uid: "another".into(),
                ..catalogue.records.topics[&("/".into(), "life".into())].spec.clone()
            };
            let taken = apply(&mut machine, Command::DeclareTopic { topic: topic.clone(), empty: Vec::new() });
            assert_eq!(taken, Answer::Gone { queues: Vec::new() });
            let third = TopicSpec { owner_uid: "third".into(), ..topic };
            let refused = apply(&mut machine, Command::DeclareTopic { topic: third, empty: Vec::new() });
            assert!(matches!(refused, Answer::Denied(Denied::Owned { .. })));
        }
    }

    #[test]
    fn who_a_cluster_is_formed_with_may_do_everything_though_another_one_had_a_user_of_that_name() {
        let (mut old, mut machine) = (before(), StateMachine::default());
        let user = UserSpec {
            name: "guest".into(),
            owner_name: "shop/guest".into(),
            owner_uid: "u".into(),
            password_version: "1".into(),
            permissions: Vec::new(),
        };
        apply(&mut old, Command::DeclareUser { user, password_hash: Some("old".into()) });
        let guest = UserRecord { password_hash: "new".into(), loopback_only: false };
        let formation = RestoredFormation { users: vec![("guest".into(), guest)], ..formation(&old, 3, 3) };
        apply(&mut machine, Command::FormRestored(Box::new(formation)));
        assert!(matches!(machine.catalogue.standing("guest"), Standing::Everything));
        assert_eq!(machine.catalogue.records.users["guest"].password_hash, "new");
    }

    #[test]
    fn it_is_restored_when_every_shard_is() {
        let old = before();
        let mut machine = StateMachine::default();
        apply(&mut machine, Command::FormRestored(Box::new(formation(&old, 3, 3))));
        let shards: Vec<u32> =
            machine.catalogue.restoration.as_ref().map(|it| it.left.keys().copied().collect()).unwrap();
        let problem = |shard, problem: &str| Command::RestoreProblem { shard, problem: problem.into() };
        apply(&mut machine, problem(shards[1], "not yet"));
        apply(&mut machine, problem(shards[1], ""));
        for shard in shards {
            assert!(machine.catalogue.is_restoring() && machine.catalogue.source_of(shard).is_some());
            // Also what comes back from a snapshot.
            let saved = machine.saved();
            machine = StateMachine::default();
            machine.take(&saved).unwrap();
            apply(&mut machine, problem(shard, if shard == 1 { "some of it" } else { "" }));
            apply(&mut machine, Command::ShardRestored { shard });
        }
        assert!(!machine.catalogue.is_restoring());
        let restoration = machine.catalogue.restoration.unwrap();
        assert!(restoration.problems.is_empty() && restoration.missing == ["some of it"]);
    }

    #[test]
    fn shards_with_one_mirror_count_as_restored_last() {
        let mut machine = StateMachine::default();
        apply(&mut machine, Command::FormRestored(Box::new(formation(&before(), 3, 3))));
        let catalogue = &mut machine.catalogue;
        let left = catalogue.restoration.clone().unwrap().left;
        let (alone, mirrored): (Vec<u32>, Vec<u32>) =
            left.into_keys().partition(|shard| catalogue.records.shards[shard].mirrors == 1);
        for shard in &alone[1..] {
            catalogue.apply(Command::ShardBegun { shard: *shard });
        }
        for shard in mirrored {
            assert!(catalogue.may_count_as_restored(shard) && !catalogue.may_count_as_restored(alone[1]));
            catalogue.apply(Command::ShardRestored { shard });
        }
        assert!(!catalogue.may_count_as_restored(alone[1]), "another one with one mirror is still being made");
        catalogue.apply(Command::ShardBegun { shard: alone[0] });
        for shard in alone {
            assert!(catalogue.may_count_as_restored(shard));
            catalogue.apply(Command::ShardRestored { shard });
        }
        assert!(!catalogue.is_restoring());
    }

    #[test]
    fn what_a_node_was_to_restore_is_restored_anew_by_who_comes_in_its_place() {
        let mut machine = StateMachine::default();
        apply(&mut machine, Command::FormRestored(Box::new(formation(&before(), 3, 3))));
        let shards = machine.catalogue.records.shards.clone();
        let before = machine.catalogue.restoration.clone().unwrap().left;
        let lost: BTreeSet<u32> = before.keys().filter(|id| shards[id].preferred == 5).copied().collect();
        assert!(!lost.is_empty() && lost.len() < before.len());
        // Others may have been given some of it.
        lost.iter()
            .for_each(|shard| assert_eq!(apply(&mut machine, Command::ShardBegun { shard: *shard }), Answer::Done));
        let again = NodeRecord { uuid: "again".into(), ..node(1) };
        let Answer::Node { id } = apply(&mut machine, Command::AddNode(again)) else { panic!("not taken in") };
        let catalogue = &machine.catalogue;
        let left = &catalogue.restoration.as_ref().unwrap().left;
        assert!(left.values().map(|source| source.group).collect::<BTreeSet<_>>().iter().eq(before.keys()));
        for (shard, source) in left {
            let record = &catalogue.records.shards[shard];
            if lost.contains(&source.group) {
                assert!(!record.begun && record.first_voters == BTreeSet::from([id]) && record.preferred == id);
                assert!(catalogue.is_lost(source.group) && !shards.contains_key(shard), "it has a new number");
            } else {
                assert_eq!((shard, &record.first_voters), (&source.group, &shards[shard].first_voters));
            }
        }
        let orders = catalogue.queue("/", "orders").unwrap();
        assert!(catalogue.queues_of_shard(orders.shard).contains(&orders.id) && !catalogue.is_lost(orders.shard));
        assert!(!catalogue.is_lost(catalogue.records.next_shard + 1), "it may be made later");
    }

    #[test]
    fn a_shard_is_restored_again_once_and_not_after_it_counts_as_restored() {
        let mut machine = StateMachine::default();
        apply(&mut machine, Command::FormRestored(Box::new(formation(&before(), 3, 2))));
        let catalogue = &mut machine.catalogue;
        let (another, preferred) = (catalogue.records.next_shard + 1, catalogue.records.shards[&1].preferred);
        catalogue.apply(Command::ShardBegun { shard: 1 });
        catalogue.apply(Command::ShardRestored { shard: 3 });
        for shard in [1, 1, 3] {
            assert_eq!(catalogue.apply(Command::RestoreAgain { shard }), Answer::Done);
        }
        assert_eq!((catalogue.level, catalogue.records.next_shard), (LEVEL_OF_RESTORING_AGAIN, another));
        assert_eq!(catalogue.source_of(another).map(|source| source.group), Some(1));
        let record = &catalogue.records.shards[&another];
        assert!(!record.begun && record.first_voters == BTreeSet::from([preferred]));
        assert!(catalogue.is_lost(1) && !catalogue.is_lost(3));
    }

    #[test]
    fn what_a_node_was_to_restore_that_is_away_is_restored_by_others_and_it_gets_its_share_when_it_is_back() {
        for mirrors in [2, 3] {
            let mut machine = StateMachine::default();
            apply(&mut machine, Command::FormRestored(Box::new(formation(&before(), 3, mirrors))));
            let left = |machine: &StateMachine| machine.catalogue.restoration.clone().unwrap().left;
            let (before, away) = (left(&machine), BTreeSet::from([5]));
            let anew = machine.catalogue.made_only_by(&away);
            assert!(!anew.is_empty() && anew.len() < before.len());
            apply(&mut machine, Command::RestoreWithout { away: away.clone(), anew });
            assert!(
                left(&machine).values().map(|source| source.group).collect::<BTreeSet<_>>().iter().eq(before.keys())
            );
            let catalogue = &machine.catalogue;
            assert!(!catalogue.has_places_to_give(&away) && catalogue.made_only_by(&away).is_empty());
            for shard in left(&machine).keys() {
                // Of three mirrors two are enough.
                let record = &catalogue.records.shards[shard];
                assert_eq!(record.placed_on.contains(&5), record.placed_on.len() == 3, "{record:?}");
            }
            apply(&mut machine, Command::NodeStarted { node: 5, run: 7, version: String::new() });
            let shards = &machine.catalogue.records.shards;
            let held = |node: u64| shards.values().filter(|shard| shard.placed_on.contains(&node)).count();
            assert!(held(4).abs_diff(held(5)) <= 1, "{shards:?}");
        }
    }

    #[test]
    fn what_a_node_was_to_restore_that_is_away_is_left_to_it_while_all_others_are_being_emptied() {
        let mut machine = StateMachine::default();
        apply(&mut machine, Command::FormRestored(Box::new(formation(&before(), 3, 1))));
        let away = BTreeSet::from([5]);
        let mut others_can_help = |draining| {
            for ordinal in [0, 2] {
                assert_eq!(apply(&mut machine, Command::SetDraining { ordinal, draining }), Answer::Done);
            }
            let catalogue = &machine.catalogue;
            (catalogue.has_places_to_give(&away), !catalogue.made_only_by(&away).is_empty())
        };
        assert_eq!(others_can_help(true), (false, false));
        assert_eq!(others_can_help(false), (true, true));
    }

    #[test]
    fn parts_make_the_same_catalogue_though_they_come_twice_or_out_of_turn_or_behind_those_of_another() {
        let whole = formation(&before(), 3, 3);
        let mut at_once = StateMachine::default();
        apply(&mut at_once, Command::FormRestored(Box::new(whole.clone())));
        let length = whole.saved.len();
        let part = |digest: &str, from: usize, to: usize| Command::RestoredPart {
            digest: digest.into(),
            at: from as u64,
            bytes: whole.saved[from..to].to_vec(),
        };
        let form = |digest: &str| Command::FormOfParts {
            digest: digest.into(),
            length: length as u64,
            formation: Box::new(RestoredFormation { saved: Vec::new(), ..whole.clone() }),
        };
        let mut machine = StateMachine::default();
        for (command, is_taken, has) in [
            (part("another", 0, 30), true, 0),
            (part("it", 10, 20), false, 0),
            (part("it", 0, 10), true, 10),
            (part("another", 30, 40), false, 10),
            (part("it", 20, 30), false, 10),
            (part("it", 5, 20), true, 20),
            (part("it", 0, 10), true, 20),
            (form("it"), false, 20),
            (part("it", 20, length), true, length),
            (form("another"), false, length),
        ] {
            assert_eq!(apply(&mut machine, command) == Answer::Done, is_taken);
            let saved = machine.saved();
            machine = StateMachine::default();
            machine.take(&saved).unwrap();
            assert_eq!((machine.catalogue.bytes_of_parts("it"), machine.catalogue.is_formed()), (has, false));
        }
        for command in [form("it"), part("it", 0, 10), form("it")] {
            assert_eq!(apply(&mut machine, command), Answer::Done);
            assert_eq!(machine.saved(), at_once.saved());
        }
    }

    #[test]
    fn a_catalogue_that_cannot_be_read_forms_nothing_and_one_of_a_newer_version_stops_the_copy() {
        for (format, is_newer) in [(9, false), (u8::MAX, true)] {
            let mut machine = StateMachine::default();
            let formation = RestoredFormation { saved: vec![format, 9], ..formation(&before(), 3, 3) };
            let command = StateMachine::encode(&Command::FormRestored(Box::new(formation))).unwrap();
            let answer = machine.apply(1, &command);
            assert!(matches!(answer, Answer::Denied(_)));
            assert_eq!((machine.catalogue.is_formed(), machine.is_outgrown()), (false, is_newer));
        }
    }
}
