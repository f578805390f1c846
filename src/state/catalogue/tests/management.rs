//! Level 10: tags, edits and texts. Also the scan of bindings.

use super::*;

fn edit(edit: UserEdit) -> Command {
    Command::EditUser { name: "a.b".into(), number: Some(1), edit }
}

fn put_user(hash: &str, tags: &[&str]) -> Command {
    edit(UserEdit::Put { password_hash: Some(hash.into()), tags: tags.iter().map(|tag| (*tag).to_owned()).collect() })
}

fn permit(host: &str) -> Command {
    edit(UserEdit::PutPermission(PermissionRecord::full(host)))
}

fn remove_user() -> Command {
    Command::RemoveUser { name: "a.b".into(), owner_uid: String::new(), delete: true }
}

fn describe_shop() -> Command {
    Command::EditVirtualHost {
        name: "shop".into(),
        edit: HostEdit::Put { default_queue_type: None, text: Some("[]".into()) },
    }
}

fn set_text(key: TextKey) -> Command {
    Command::SetText { key, text: Some("{}".into()) }
}

fn policy_with_text(host: &str) -> Command {
    let policy = Box::new(Policy { virtual_host: host.into(), ..policy("p", "", 0, "expires=1") });
    Command::PutPolicyWithText { policy, text: Some("{}".into()) }
}

/// Every command of level 10.
pub(crate) fn edits() -> Vec<Command> {
    let Command::DeclareUser { user, .. } = user("/", UserLimits::default()) else { panic!("it has no limits") };
    vec![
        put_user("hash", &["monitoring"]),
        describe_shop(),
        policy_with_text("/"),
        set_text(TextKey::Parameter("cluster_name".into())),
        Command::declare_user(user, Some("hash".into()), UserLimits::default(), vec!["management".into()]),
        Command::RaiseToManagement,
    ]
}

#[test]
fn each_new_command_raises_the_level_and_survives_a_restore() {
    for command in edits() {
        let machine = formed([command]);
        assert_eq!(machine.catalogue.level, LEVEL_OF_MANAGEMENT);
        assert!(machine.catalogue.exchange("/", "amq.headers").is_some());
        let (old, new) = (&machine.catalogue.extensions, restored(&machine).catalogue.extensions);
        assert_eq!((&old.tags, &old.texts), (&new.tags, &new.texts));
    }
}

#[test]
fn tags_go_with_the_user_and_with_a_declaration_that_has_none() {
    let tagged = || formed([put_user("hash", &["administrator"])]);
    assert_eq!(tagged().catalogue.user_tags("a.b"), ["administrator"]);
    for command in [remove_user(), user("/", UserLimits::default()), user("/", limits("/"))] {
        let mut machine = tagged();
        accept(&mut machine, command);
        assert!(machine.catalogue.extensions.tags.is_empty());
    }
    let mut machine = tagged();
    machine.catalogue.take_in(vec![("a.b".into(), UserRecord { password_hash: "x".into(), loopback_only: false })]);
    assert!(machine.catalogue.extensions.tags.is_empty());
}

#[test]
fn edits_of_different_parts_neither_undo_nor_overtake_each_other() {
    let limit = Command::EditVirtualHost { name: "shop".into(), edit: HostEdit::MaxQueues(Some(3)) };
    let mut machine = formed([host("shop", None, None), limit, describe_shop(), put_user("old", &[]), permit("/")]);
    assert!(machine.is_same_since(Subject::of(&permit("shop")), 0));
    assert!(!machine.is_same_since(Subject::of(&edit(UserEdit::DeletePermission("/".into()))), 0));
    for command in [permit("shop"), edit(UserEdit::MaxChannels(Some(2))), put_user("new", &[])] {
        accept(&mut machine, command);
    }
    assert_eq!(machine.catalogue.declared_user("a.b").unwrap().permissions.len(), 2);
    assert_eq!(machine.catalogue.user_limits("a.b").max_channels, Some(2));
    assert_eq!(machine.catalogue.host_settings("shop").max_queues, Some(3));
}

#[test]
fn a_late_edit_misses_a_user_that_was_created_again() {
    let mut machine = formed([put_user("old", &[]), remove_user(), put_user("new", &[])]);
    assert!(refusal(&mut machine, permit("/")).contains("deleted"));
}

#[test]
fn what_has_an_owner_accepts_only_edits_without_effect() {
    let default = Command::PutUser {
        name: "a.b".into(),
        user: UserRecord { password_hash: "hash".into(), loopback_only: false },
    };
    for (made, tags, owner) in
        [(user("/", UserLimits::default()), vec![], "User o"), (default, vec![ADMINISTRATOR], "default user")]
    {
        let mut machine = formed([made, put_user("hash", &tags), permit("/")]);
        for command in [put_user("other", &tags), edit(UserEdit::DeletePermission("/".into()))] {
            assert!(refusal(&mut machine, command).contains(owner));
        }
    }
    assert!(refusal(&mut formed([managed(&["shop"], Vec::new())]), describe_shop()).contains("spec"));
}

#[test]
fn a_text_lasts_as_long_as_its_object_stays_as_declared() {
    let start = formed([queue("paid"), exchange("e", ExchangeKind::Topic, None), host("shop", None, None)]);
    let of_queue = || set_text(TextKey::Queue(id(&start, "paid").get()));
    let delete_shop = || Command::DeleteVirtualHost { name: "shop".into() };
    for (keep, end) in [
        (of_queue(), delete_queue("paid")),
        (of_queue(), topic(set!(max_length: 1))),
        (set_text(TextKey::Exchange("/".into(), "e".into())), delete_exchange("e", false)),
        (policy_with_text("/"), put("p", "", 0, "expires=2")),
        (policy_with_text("shop"), delete_shop()),
        (describe_shop(), delete_shop()),
    ] {
        let mut machine = copy_of(&start);
        accept(&mut machine, keep);
        assert_eq!(machine.catalogue.extensions.texts.len(), 1);
        accept(&mut machine, end);
        assert!(machine.catalogue.extensions.texts.is_empty());
    }
    assert!(formed([of_queue()]).catalogue.extensions.texts.is_empty());
    let huge = Command::SetText { key: TextKey::Parameter("p".into()), text: Some("1".repeat(20_000)) };
    assert!(refusal(&mut formed([]), huge).contains("shorten"));
}

#[test]
fn a_scan_finds_each_binding_once_whatever_the_size_of_its_batches() {
    let machine = formed([
        queue("a"),
        queue("b"),
        bind("amq.direct", "a", "1", ""),
        bind("amq.direct", "a", "2", ""),
        bind("amq.direct", ">amq.topic", "", ""),
        bind("amq.match", "a", "", ""),
        bind("amq.match", "a", "", "x=1"),
        bind("amq.topic", "b", "#", ""),
    ]);
    let (to_a, to_topic) = (Destination::Queue("a".into()), Destination::Exchange("amq.topic".into()));
    for (source, destination, implicit, count) in [
        (None, None, true, 8),
        (None, None, false, 6),
        (Some(""), None, true, 2),
        (Some("amq.direct"), None, true, 3),
        (Some("amq.match"), Some(&to_a), true, 2),
        (None, Some(&to_a), true, 5),
        (None, Some(&to_topic), true, 1),
    ] {
        let scan = BindingScan { host: "/", source, destination, implicit };
        let next = |after: Option<&ExtendedBinding>| scan.batch(&machine.catalogue, after, 1).pop();
        let singly: Vec<_> = std::iter::successors(next(None), |last| next(Some(last))).take(99).collect();
        assert_eq!(singly.len(), count, "{source:?} to {destination:?}");
        assert_eq!(singly, scan.batch(&machine.catalogue, None, 99));
    }
}
