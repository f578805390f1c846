//! Tests of levels 9 and 10. Every command goes through its encoding, and is checked against a copy made of a snapshot.

mod attributes;
pub(crate) mod management;
mod routing;
mod settings;

use ferrymq_core::{ExchangeKind, HeaderValue, Headers, QueueAttributes, QueueType};
use ferrymq_queue::QueueId;

use crate::*;

/// Attributes of which only these are set.
macro_rules! set {
    ($($field:ident: $value:expr),*) => { QueueAttributes { $($field: Some($value),)* ..QueueAttributes::default() } };
}
use set;

fn formed(commands: impl IntoIterator<Item = Command>) -> StateMachine {
    let mut machine = StateMachine::default();
    machine.catalogue = lost::tests::of(1, 1);
    commands.into_iter().for_each(|command| accept(&mut machine, command));
    machine
}

fn copy_of(machine: &StateMachine) -> StateMachine {
    let mut copy = StateMachine::default();
    copy.take(&machine.saved()).unwrap();
    copy
}

fn apply(machine: &mut StateMachine, command: Command) -> Answer {
    let (before, level, foretold) =
        (machine.saved(), machine.catalogue.level, machine.catalogue.answer_if_unchanged(&command));
    let answer = machine.apply(1, &StateMachine::encode(&command).unwrap());
    if level == machine.catalogue.level && (foretold.is_some() || matches!(answer, Answer::Denied(_))) {
        assert_eq!(machine.saved(), before, "{answer:?}");
    }
    assert!(foretold.is_none_or(|foretold| foretold == answer));
    let copy = copy_of(machine);
    assert_eq!(copy.saved(), machine.saved());
    let derived = |it: &Catalogue| {
        let queues =
            it.queues_in_shard.values().flatten().map(|id| (*id, it.configuration(QueueId::new(*id).unwrap())));
        let queues: std::collections::BTreeMap<_, _> = queues.collect();
        (it.named_bytes, it.binding_bytes, it.sources.clone(), it.delay_queues.clone(), it.topics_version(), queues)
    };
    assert_eq!(derived(&copy.catalogue), derived(&machine.catalogue));
    answer
}

#[track_caller]
fn accept(machine: &mut StateMachine, command: Command) {
    let answer = apply(machine, command);
    assert!(!matches!(answer, Answer::Denied(_)), "{answer:?}");
}

#[track_caller]
fn refusal(machine: &mut StateMachine, command: Command) -> String {
    match apply(machine, command) {
        Answer::Denied(Denied::Precondition { reason }) => reason,
        Answer::Denied(Denied::InequivalentArgument { argument, received, current, .. }) => {
            format!("{}: {received}, {current}", argument_name(&argument))
        }
        Answer::Denied(why) => format!("{why:?}"),
        answer => panic!("{answer:?}"),
    }
}

fn id(machine: &StateMachine, name: &str) -> QueueId {
    QueueId::new(machine.catalogue.queue("/", name).unwrap().id).unwrap()
}

fn effective(machine: &StateMachine, name: &str) -> QueueAttributes {
    machine.catalogue.configuration(id(machine, name)).map(|it| it.attributes.clone()).unwrap_or_default()
}

fn queue_with(name: &str, arguments: QueueAttributes) -> Command {
    let queue =
        QueueSpec { name: name.into(), durable: true, auto_delete: false, exclusive: None, mirrors: None, arguments };
    Command::DeclareQueueWithArguments { virtual_host: "/".into(), queue: Box::new(queue) }
}

fn queue(name: &str) -> Command {
    queue_with(name, set!()).without_queue_type().unwrap()
}

fn log(name: &str) -> Command {
    Command::DeclareLog { virtual_host: "/".into(), name: name.into(), mirrors: None, retention: Retention::default() }
}

fn delete_queue(name: &str) -> Command {
    Command::DeleteQueue { virtual_host: "/".into(), name: name.into(), id: None }
}

/// The name says the flags: `auto…` is auto-delete, `…inner` internal, `…late…` delayed.
fn exchange(name: &str, kind: ExchangeKind, alternate: Option<&str>) -> Command {
    let named = |name: &str| ferrymq_core::ExchangeName::new(name).unwrap();
    let (auto_delete, internal, delayed) = (name.starts_with("auto"), name.ends_with("inner"), name.contains("late"));
    let (name, alternate) = (named(name), alternate.map(named));
    let declared =
        ferrymq_core::ExchangeDeclaration { name, kind, durable: true, auto_delete, internal, alternate, delayed };
    Command::declare_exchange("/", &declared)
}

fn delete_exchange(name: &str, if_unused: bool) -> Command {
    Command::DeleteExchange { virtual_host: "/".into(), name: name.into(), if_unused }
}

/// Reads `name=text name`; a name alone is void.
fn headers(text: &str) -> Headers {
    let one = |pair: &str| match pair.split_once('=') {
        Some((name, value)) => (name.to_owned(), HeaderValue::Text(value.into())),
        None => (pair.to_owned(), HeaderValue::Void),
    };
    text.split_whitespace().map(one).collect()
}

/// A destination that begins with `>` is an exchange.
fn binding(source: &str, to: &str, key: &str, arguments: &str) -> ExtendedBinding {
    let destination = to.strip_prefix('>').map_or(Destination::Queue(to.into()), |to| Destination::Exchange(to.into()));
    ExtendedBinding { source: source.into(), destination, key: key.into(), arguments: headers(arguments) }
}

fn bind(source: &str, to: &str, key: &str, arguments: &str) -> Command {
    Command::BindExtended { virtual_host: "/".into(), binding: binding(source, to, key, arguments) }
}

fn unbind(source: &str, to: &str, key: &str, arguments: &str) -> Command {
    Command::UnbindExtended { virtual_host: "/".into(), binding: binding(source, to, key, arguments) }
}

fn policy(name: &str, pattern: &str, priority: i64, definition: &str) -> Policy {
    let mut policy = Policy {
        virtual_host: "/".into(),
        kind: PolicyKind::Regular,
        name: name.into(),
        pattern: pattern.into(),
        apply_to: ApplyTo::All,
        priority,
        attributes: set!(),
        alternate_exchange: None,
    };
    for (key, value) in definition.split_whitespace().filter_map(|pair| pair.split_once('=')) {
        policy.set(key, value).unwrap();
    }
    policy
}

fn put(name: &str, pattern: &str, priority: i64, definition: &str) -> Command {
    Command::PutPolicy(Box::new(policy(name, pattern, priority, definition)))
}

fn delete_policy(name: &str) -> Command {
    Command::DeletePolicy { virtual_host: "/".into(), kind: PolicyKind::Regular, name: name.into() }
}

fn life() -> TopicSpec {
    TopicSpec::of("life", ExchangeKind::Topic, vec![TopicQueueSpec { name: "paid".into(), keys: vec!["paid".into()] }])
}

fn topic(attributes: QueueAttributes) -> Command {
    Command::declare_topic(life(), None, [("paid".to_owned(), attributes)].into())
}

fn host(name: &str, default_queue_type: Option<QueueType>, max_queues: Option<u32>) -> Command {
    Command::PutVirtualHost {
        name: name.into(),
        settings: HostSettings { default_queue_type, max_queues, max_connections: None },
    }
}

fn limits(host: &str) -> UserLimits {
    let permission = TopicPermission {
        virtual_host: host.into(),
        exchange: "amq.topic".into(),
        write: "^{username}-{vhost}$".into(),
        read: String::new(),
    };
    UserLimits { max_connections: Some(2), max_channels: Some(9), topic_permissions: vec![permission] }
}

fn user(host: &str, limits: UserLimits) -> Command {
    let all = || ".*".to_owned();
    let permissions = vec![PermissionRecord { virtual_host: host.into(), configure: all(), write: all(), read: all() }];
    let user = UserSpec {
        name: "a.b".into(),
        owner_name: "o".into(),
        owner_uid: "o".into(),
        password_version: "1".into(),
        permissions,
    };
    Command::declare_user(user, Some("hash".into()), limits, Vec::new())
}

fn managed(hosts: &[&str], policies: Vec<Policy>) -> Command {
    let settings = HostSettings { max_connections: Some(5), ..HostSettings::default() };
    Command::SetManaged(Managed {
        virtual_hosts: hosts.iter().map(|name| ((*name).to_owned(), settings)).collect(),
        policies,
    })
}

fn restored(old: &StateMachine) -> StateMachine {
    let restoration = Restoration {
        cluster: "old".into(),
        what: String::new(),
        allow_partial: false,
        shards: 0,
        left: [].into(),
        missing: Vec::new(),
        problems: [].into(),
    };
    let formation = RestoredFormation {
        cluster_id: "new".into(),
        default_mirrors: 1,
        first_node: 9,
        nodes: vec![NodeRecord::at(0)],
        users: Vec::new(),
        saved: old.saved().to_vec(),
        restoration,
    };
    let mut machine = StateMachine::default();
    accept(&mut machine, Command::FormRestored(Box::new(formation)));
    machine
}

/// Every command of level 9; the last ones are refused.
pub(crate) fn story() -> Vec<Command> {
    vec![
        queue_with("q", set!(message_ttl: 5, dead_letter_exchange: "late".into())),
        Command::RaiseToQueueRules,
        exchange("auto", ExchangeKind::Headers, None),
        exchange("late", ExchangeKind::Topic, Some("auto")),
        bind("auto", ">late", "", "a=1"),
        bind("amq.match", "q", "", "x-match=any a=1 b"),
        bind("late", ">auto", "#", ""),
        bind("late", ">amq.fanout", "a.*", ""),
        unbind("auto", ">late", "", "a=1"),
        host("/", Some(QueueType::Quorum), Some(99)),
        topic(set!(max_length: 3)),
        topic(set!(max_priority: 9)),
        put("p", "^(?!paid)", 1, "max-length=7 alternate-exchange=late"),
        Command::PutPolicy(Box::new(Policy { kind: PolicyKind::Operator, ..policy("cap", "", 0, "message-ttl=60") })),
        delete_policy("p"),
        managed(&["shop"], vec![policy("m", "^(?!paid)", 0, "overflow=reject-publish")]),
        user("shop", limits("shop")),
        host("passing", None, None),
        Command::DeleteVirtualHost { name: "passing".into() },
        Command::DeleteVirtualHost { name: "shop".into() },
        queue_with("q", set!(message_ttl: 6)),
        bind("amq.match", "q", "", "x-match=some"),
        delete_policy("m"),
    ]
}

#[test]
fn only_what_is_new_raises_the_level_and_brings_the_headers_exchanges() {
    let mut old =
        formed([queue("q"), exchange("e", ExchangeKind::Topic, None), topic(set!()), user("/", UserLimits::default())]);
    let ignored = old.catalogue.binding_command("/", binding("e", "q", "k", "a=1"), true);
    accept(&mut old, ignored);
    assert!(old.catalogue.level == 0 && old.saved()[0] == 4 && !old.catalogue.may_have_attributes());
    assert_eq!(old.catalogue.answer_if_unchanged(&managed(&[], Vec::new())), Some(Answer::Done));
    let of_headers = Command::declare_topic(TopicSpec::of("h", ExchangeKind::Headers, Vec::new()), None, [].into());
    let built_in = old.catalogue.binding_command("/", binding("amq.match", "q", "", ""), true);
    for command in story().into_iter().chain([of_headers, built_in]) {
        let mut machine = copy_of(&old);
        machine.supports = 8;
        apply(&mut machine, command);
        assert!(machine.is_outgrown() && machine.catalogue.exchange("/", "amq.headers").is_some());
    }
}

#[test]
fn in_any_order_of_commands_a_snapshot_gives_the_same_catalogue() {
    let mut commands = story();
    commands.extend([delete_queue("q"), delete_queue("paid"), queue("paid"), topic(set!()), managed(&[], Vec::new())]);
    commands.extend([delete_exchange("late", false), bind("auto", "q", "", "b"), bind("auto", ">auto", "", "")]);
    let (mut machine, mut random) = (formed([]), 1_u32);
    for _ in 0..600 {
        random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        apply(&mut machine, commands[(random >> 16) as usize % commands.len()].clone());
    }
    let sections = |machine: &StateMachine| machine.catalogue.extensions.write(Vec::new()).unwrap();
    assert_eq!(sections(&restored(&machine)), sections(&machine));
}

#[test]
fn a_snapshot_that_is_cut_or_has_an_unknown_section_is_refused() {
    let saved = formed(story().into_iter().take(17)).saved();
    assert!((0..saved.len()).all(|end| StateMachine::default().take(&saved[..end]).is_err()));
    assert_eq!(StateMachine::default().take(&[saved[0], 99]), Err(OUTGROWN.to_owned()));
}

#[test]
fn a_late_command_is_noticed_whichever_form_came_first() {
    for (first, late) in [
        (topic(set!(max_length: 1)), topic(set!())),
        (user("/", limits("/")), user("/", UserLimits::default())),
        (delete_policy("p"), put("p", "", 0, "expires=1")),
        (host("v", None, None), Command::DeleteVirtualHost { name: "v".into() }),
        (managed(&["v"], Vec::new()), managed(&[], Vec::new())),
    ] {
        assert!(formed([queue("q")]).is_same_since(Subject::of(&late), 0));
        assert!(!formed([first]).is_same_since(Subject::of(&late), 0));
    }
    let removal = unbind("amq.direct", ">amq.topic", "", "");
    assert!(formed([removal.clone()]).was_removed_since(Subject::removed_by(&removal).unwrap(), 0));
}
