//! Tests of a catalogue that is restored.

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
    let shards: Vec<u32> = machine.catalogue.restoration.as_ref().map(|it| it.left.keys().copied().collect()).unwrap();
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
    lost.iter().for_each(|shard| assert_eq!(apply(&mut machine, Command::ShardBegun { shard: *shard }), Answer::Done));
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
        assert!(left(&machine).values().map(|source| source.group).collect::<BTreeSet<_>>().iter().eq(before.keys()));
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
