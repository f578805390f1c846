use ferrymq_core::Overflow;

use super::*;

#[test]
fn other_arguments_are_refused_but_a_type_only_where_both_state_one() {
    let quorum = || set!(queue_type: QueueType::Quorum);
    let machine = &mut formed([queue("old"), queue_with("old", quorum()), queue_with("new", quorum()), queue("new")]);
    assert_eq!(
        refusal(machine, queue_with("new", set!(queue_type: QueueType::Classic))),
        "x-queue-type: 'classic', 'quorum'"
    );
    accept(machine, queue_with("q", set!(message_ttl: 1)));
    accept(machine, queue_with("q", set!(message_ttl: 1)));
    assert_eq!(refusal(machine, queue_with("q", set!(message_ttl: 2))), "x-message-ttl: '2', '1'");
    assert_eq!(refusal(machine, queue("q")), "x-message-ttl: none, the value '1' of type 'signedint'");
}

#[test]
fn a_topic_changes_its_queue_while_clients_declare_what_they_did() {
    let machine = &mut formed([queue_with("paid", set!(max_length: 9))]);
    let (mut revision, mut version) = (0, 0);
    for attributes in [set!(message_ttl: 1), set!(message_ttl: 2, max_length: 20), set!()] {
        accept(machine, topic(attributes.clone()));
        accept(machine, queue("paid"));
        accept(machine, queue_with("paid", set!(message_ttl: 1, max_length: 9)));
        let now = machine.catalogue.configuration(id(machine, "paid")).unwrap();
        assert_eq!(now.attributes, attributes.or(set!(max_length: 9)));
        assert!(now.revision > revision && machine.catalogue.topics_version() != version);
        (revision, version) = (now.revision, machine.catalogue.topics_version());
    }
    assert!(refusal(machine, queue_with("paid", set!(expires: 1))).starts_with("x-expires"));
    assert!(refusal(machine, topic(set!(expires: 0))).contains("expires must be from 1"));
}

#[test]
fn a_queue_that_a_client_recreates_has_the_attributes_of_its_topic_at_once() {
    let wanted = set!(max_length: 1000, dead_letter_exchange: "dead".into());
    for declaration in [queue("paid"), queue_with("paid", set!(max_length: 1))] {
        let machine = &mut formed([topic(wanted.clone()), delete_queue("paid"), declaration]);
        assert_eq!(effective(machine, "paid"), wanted);
        accept(machine, queue_with("paid", wanted.clone()));
        accept(machine, bind("life", "paid", "paid", ""));
        assert_eq!(machine.catalogue.drift(&life()), "");
    }
}

#[test]
fn a_queue_that_a_topic_cannot_adopt_gets_none_of_its_attributes() {
    let (virtual_host, name) = ("/".to_owned(), "paid".to_owned());
    let temporary =
        Command::DeclareQueue { virtual_host, name, durable: true, auto_delete: true, exclusive: None, mirrors: None };
    let machine = &formed([topic(set!(max_length: 1)), delete_queue("paid"), temporary]);
    assert_eq!(effective(machine, "paid"), set!());
}

#[test]
fn one_policy_applies_by_type_then_priority_then_name_and_none_to_a_log() {
    let machine = &formed([
        queue("q"),
        queue("other"),
        log("q-log"),
        queue_with("quorum", set!(queue_type: QueueType::Quorum)),
        put("b", "^q", 1, "expires=2"),
        put("a", "^(?!other)", 1, "expires=1"),
        put("all", "", 0, "max-length=3"),
        put("top", "", 9, "delivery-limit=4"),
    ]);
    assert_eq!(
        ["q", "other", "q-log"].map(|name| effective(machine, name)),
        [set!(expires: 1), set!(max_length: 3), set!()]
    );
    assert_eq!(effective(machine, "quorum").delivery_limit, Some(4));
}

#[test]
fn the_lowest_limit_wins_and_the_type_decides_on_overflow() {
    let own = set!(message_ttl: 5, max_length: 5, overflow: Overflow::DropHead, dead_letter_exchange: "own".into());
    let cap = |definition| {
        Command::PutPolicy(Box::new(Policy { kind: PolicyKind::Operator, ..policy("p", "", 0, definition) }))
    };
    let machine = &mut formed([
        queue_with("classic", own.clone()),
        queue_with("quorum", set!(queue_type: QueueType::Quorum, delivery_limit: -1).or(own.clone())),
        put("p", "", 0, "message-ttl=9 expires=3 overflow=reject-publish-dlx dead-letter-exchange=other"),
        cap("max-length=2 expires=8 overflow=reject-publish"),
    ]);
    let classic = set!(max_length: 2, expires: 3).or(own);
    assert_eq!(effective(machine, "classic"), classic);
    let quorum = set!(queue_type: QueueType::Quorum, delivery_limit: -1, consumer_timeout: 1_800_000);
    assert_eq!(effective(machine, "quorum"), set!(overflow: Overflow::RejectPublish).or(quorum).or(classic));
    accept(machine, cap("delivery-limit=50"));
    assert_eq!(effective(machine, "quorum").delivery_limit, Some(50));
}

#[test]
fn a_leader_finds_each_change_once_also_the_removal_of_all_attributes() {
    let (machine, mut cursor) = (&mut formed([put("p", "", 0, "expires=1")]), RevisionCursor::default());
    assert_eq!(machine.catalogue.reconfigured_in(1, &mut cursor), []);
    let mut held = Configuration { revision: 0, attributes: set!() };
    for (command, wanted) in [(queue("q"), set!(expires: 1)), (delete_policy("p"), set!())] {
        let stale = copy_of(machine);
        accept(machine, command);
        let (catalogue, queue) = (&machine.catalogue, id(machine, "q"));
        assert_eq!(catalogue.reconfigured_in(1, &mut cursor), [queue]);
        assert_eq!(catalogue.reconfigured_in(1, &mut cursor), []);
        let next = catalogue.correction(queue, held.revision, &held.attributes).unwrap();
        assert!(next.revision > held.revision && next.attributes == wanted);
        held = next;
        for copy in [catalogue, &stale.catalogue] {
            assert_eq!(copy.correction(queue, held.revision, &held.attributes), None);
        }
    }
}

#[test]
fn a_restored_catalogue_corrects_a_shard_that_is_ahead_of_it() {
    for then in [set!(), set!(max_length: 1)] {
        let mut old = formed([topic(then.clone())]);
        let (mut new, queue) = (restored(&old), id(&old, "paid"));
        (2..9).for_each(|length| accept(&mut old, topic(set!(max_length: length))));
        let held = old.catalogue.configuration(queue).unwrap();
        let corrected = new.catalogue.correction(queue, held.revision, &held.attributes).unwrap();
        assert!(corrected.revision > held.revision && corrected.attributes == then);
        accept(&mut new, topic(set!(delay: 1)));
        assert!(new.catalogue.configuration(queue).unwrap().revision > corrected.revision);
    }
}

#[test]
fn the_dead_letter_exchange_of_a_topic_gets_no_key_that_was_set_for_another_one() {
    let old = set!(dead_letter_exchange: "old".into(), dead_letter_routing_key: "key".into());
    let by_policy = put("p", "", 0, "dead-letter-exchange=old dead-letter-routing-key=key");
    for before in [queue_with("paid", old.clone()), by_policy] {
        let new = set!(dead_letter_exchange: "new".into());
        let machine = &mut formed([before, topic(new.clone())]);
        assert_eq!(effective(machine, "paid"), new);
        for same in [set!(dead_letter_exchange: "old".into()), set!()] {
            accept(machine, topic(same));
            assert_eq!(effective(machine, "paid"), old);
        }
    }
}
