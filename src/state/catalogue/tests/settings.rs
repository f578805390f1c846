use super::*;
use crate::rights::Permission;

#[test]
fn an_invalid_policy_or_one_too_many_is_refused() {
    let machine = &mut formed([Command::RaiseToQueueRules]);
    for (key, value) in [("ha-mode", "all"), ("max-length", "-1"), ("message-ttl", "x"), ("overflow", "x")] {
        assert!(policy("p", "", 0, "queue-mode=lazy").set(key, value).unwrap_err().contains(key));
    }
    assert!(policy("p", "(", 0, "expires=1").check().unwrap_err().contains("pattern"));
    assert!(Policy { kind: PolicyKind::Operator, ..policy("p", "", 0, "alternate-exchange=x") }.check().is_err());
    (0..16).for_each(|name| accept(machine, put(&name.to_string(), "(?!a)", 0, "expires=1")));
    assert!(refusal(machine, put("p", "(?!a)", 0, "expires=1")).contains("at most"));
    accept(machine, put("0", "(?!b)", 0, "expires=1"));
}

#[test]
fn the_spec_replaces_only_its_own_and_deletes_no_virtual_host() {
    let of_spec = managed(&["shop"], vec![policy("spec", "", 0, "expires=1")]);
    let machine = &mut formed([put("own", "", 0, "expires=2"), host("own", None, Some(1)), of_spec.clone()]);
    assert_eq!(machine.catalogue.answer_if_unchanged(&of_spec), Some(Answer::Done));
    for command in [delete_policy("spec"), put("spec", "", 0, "expires=3"), host("shop", None, None)] {
        assert!(refusal(machine, command).contains("MessageQueue"));
    }
    assert!(refusal(machine, managed(&["more"], vec![policy("bad", "", 0, "expires=0")])).contains("policy 'bad'"));
    accept(machine, managed(&[], Vec::new()));
    let catalogue = &machine.catalogue;
    assert!(
        catalogue.policies().map(|it| &it.policy.name).eq(["own"]) && catalogue.exchange("shop", "amq.match").is_some()
    );
    assert_eq!(
        (catalogue.host_settings("shop"), catalogue.host_settings("own").max_queues),
        (HostSettings::default(), Some(1))
    );
}

#[test]
fn a_virtual_host_types_and_limits_new_queues() {
    let transient = Command::DeclareQueue {
        virtual_host: "/".into(),
        name: "transient".into(),
        durable: false,
        auto_delete: false,
        exclusive: None,
        mirrors: None,
    };
    let late = exchange("late", ExchangeKind::Direct, None);
    let machine = &mut formed([
        queue("old"),
        host("/", Some(QueueType::Quorum), Some(3)),
        late,
        queue("new"),
        transient,
        queue("old"),
    ]);
    assert_eq!(["old", "new", "transient"].map(|name| effective(machine, name).delivery_limit), [None, Some(20), None]);
    for command in [queue("paid"), log("paid"), topic(set!())] {
        assert_eq!(refusal(machine, command), "cannot declare queue 'paid': queue limit in vhost '/' (3) is reached");
    }
}

#[test]
fn a_deleted_virtual_host_leaves_nothing_behind() {
    let machine = &mut formed([Command::RaiseToQueueRules]);
    let (before, delete) = (machine.catalogue.named_bytes, Command::DeleteVirtualHost { name: "v".into() });
    accept(machine, host("v", None, None));
    accept(machine, user("v", limits("v")));
    for mut command in story().into_iter().take(14) {
        match &mut command {
            Command::DeclareQueueWithArguments { virtual_host, .. }
            | Command::DeclareExchange { virtual_host, .. }
            | Command::DeclareExchangeWithArguments { virtual_host, .. }
            | Command::BindExtended { virtual_host, .. }
            | Command::DeclareTopicWithAttributes { topic: TopicSpec { virtual_host, .. }, .. } => {
                *virtual_host = "v".into()
            }
            Command::PutPolicy(policy) => policy.virtual_host = "v".into(),
            _ => continue,
        }
        accept(machine, command);
    }
    assert!(refusal(machine, delete.clone()).contains("Topic"));
    // There the topic has no owner.
    let machine = &mut restored(machine);
    assert!(matches!(apply(machine, delete), Answer::Gone { queues } if queues.len() == 3));
    let catalogue = &machine.catalogue;
    assert_eq!((catalogue.named_bytes, catalogue.binding_bytes, catalogue.records.topics.len()), (before, 0, 0));
    assert!(!catalogue.may_have_attributes() && catalogue.declared_user("a.b").unwrap().permissions.is_empty());
}

#[test]
fn a_virtual_host_that_is_added_again_does_not_inherit_earlier_queues() {
    let declare = |machine: &mut StateMachine| {
        let command = Command::DeclareQueue {
            virtual_host: "v".into(),
            name: "q".into(),
            durable: true,
            auto_delete: false,
            exclusive: None,
            mirrors: None,
        };
        accept(machine, command);
        QueueId::new(machine.catalogue.records.next_queue).unwrap()
    };
    for again in [host("v", None, None), managed(&["v"], Vec::new())] {
        let machine = &mut formed([host("v", None, None)]);
        let old = declare(machine);
        accept(machine, host("v", None, Some(9)));
        assert!(!machine.catalogue.predates_host(old, "v"), "only its settings have changed");
        accept(machine, Command::DeleteVirtualHost { name: "v".into() });
        accept(machine, again);
        let new = declare(machine);
        let copy = copy_of(machine);
        assert_eq!([old, new].map(|id| copy.catalogue.predates_host(id, "v")), [true, false]);
    }
}

#[test]
fn topic_permissions_match_keys_with_names_taken_literally_until_they_are_taken_away() {
    assert_eq!(limits("/").check("a.b"), Ok(()));
    let machine = &mut copy_of(&formed([user("/", limits("/"))]));
    let Standing::Declared { rights, .. } = machine.catalogue.standing("a.b") else { panic!("not declared") };
    assert_eq!(
        ["a.b-/", "axb-/"].map(|key| rights.allows_topic(Permission::Write, "/", "amq.topic", key)),
        [true, false]
    );
    assert_eq!(["amq.topic", "other"].map(|at| rights.allows_topic(Permission::Read, "/", at, "a.b-/")), [false, true]);
    assert_eq!(machine.catalogue.user_limits("a.b"), &limits("/"));
    accept(machine, user("/", UserLimits::default()));
    assert_eq!(machine.catalogue.user_limits("a.b"), &UserLimits::default());
}

#[test]
fn a_topic_neither_adopts_nor_owns_a_delayed_exchange() {
    let spec = TopicSpec::of("late", ExchangeKind::Topic, Vec::new());
    let declare = Command::declare_topic(spec.clone(), None, TopicAttributes::new());
    let delayed = exchange("late", ExchangeKind::Topic, None);
    assert!(refusal(&mut formed([delayed.clone()]), declare.clone()).contains("delayed exchange"));
    let replaced = formed([declare, delete_exchange("late", false), delayed]).catalogue;
    assert!(!replaced.has_own_exchange(&spec) && replaced.compare(&spec).contains("another one"));
}

#[test]
fn an_operator_policy_cannot_change_the_way_of_dead_letters() {
    let machine = &mut formed([Command::RaiseToQueueRules]);
    for definition in ["dead-letter-exchange=x", "dead-letter-routing-key=k", "dead-letter-strategy=at-most-once"] {
        let cap = Policy { kind: PolicyKind::Operator, ..policy("p", "", 0, definition) };
        assert!(refusal(machine, Command::PutPolicy(Box::new(cap))).contains("regular policy"));
        accept(machine, put("p", "", 0, definition));
    }
}
