use std::sync::atomic::AtomicU32;

use ExchangeKind::{Direct, Fanout, Topic};
use ferrymq_core::{
    Annotations, Death, DeathReason, ExchangeName, Message, Properties, QueueName, RoutingKey, VirtualHostName,
};
use ferrymq_queue::{QueueConfig, dead_letter};

use super::*;

/// Panics where a message has no headers, so that a needless read shows.
fn reader(properties: &Properties) -> Headers {
    assert!(!properties.bytes.is_empty(), "the headers were read");
    headers(std::str::from_utf8(&properties.bytes).unwrap())
}

/// The second key is a CC, further ones are BCC. Every message has a delay.
fn message(exchange: &str, keys: &str, headers: &str) -> Message {
    let mut keys = keys.split(' ').map(|key| RoutingKey::new(key).unwrap());
    Message {
        exchange: ExchangeName::new(exchange).unwrap(),
        routing_key: keys.next().unwrap(),
        properties: Properties { bytes: headers.to_owned().into(), ..Properties::default() },
        body: bytes::Bytes::new(),
        annotations: Annotations {
            cc: Vec::from_iter(keys.next()),
            bcc: keys.collect(),
            delay: Some(5),
            ..Annotations::default()
        }
        .boxed(),
    }
}

fn names(catalogue: &Catalogue, routing: Routing) -> String {
    let Routing::Walk(mut walk) = routing else { return "no walk".into() };
    let mut step = walk.advance(Some(512));
    let found = loop {
        step = match step {
            Step::Done(found) => break found,
            Step::TooWide => return "too wide".into(),
            Step::Costly => walk.advance(None),
            Step::LookUp => {
                catalogue.look_up(&mut walk);
                walk.advance(Some(512))
            }
        };
    };
    assert!(found.queues.iter().chain(&found.delayed).all(|it| catalogue.target(it.0) == Some(*it)));
    let queues = found.queues.iter().map(|(id, _)| catalogue.queue_by_id(*id).unwrap().1);
    queues
        .chain(found.delayed.iter().map(|(id, _)| catalogue.delayed_exchange_of(*id).unwrap().1))
        .collect::<Vec<_>>()
        .join(" ")
}

fn routed(machine: &StateMachine, exchange: &str, keys: &str, headers: &str) -> String {
    let routing =
        machine.catalogue.route_message("/", &message(exchange, keys, headers), None, &AtomicU32::new(0), reader);
    names(&machine.catalogue, routing)
}

#[test]
fn headers_match_by_mode_and_void_asks_for_presence() {
    let machine = &mut formed([queue("always"), bind("amq.match", "always", "", "")]);
    for mode in ["all", "any", "all-with-x", "any-with-x"] {
        accept(machine, queue(mode));
        accept(machine, bind("amq.match", mode, "", &format!("x-match={mode} a=1 b x-c=1")));
    }
    for (headers, queues) in [
        ("a=2", "always"),
        ("x-c=1", "always any-with-x"),
        ("b=7", "always any any-with-x"),
        ("a=1 b=7", "always all any any-with-x"),
        ("a=1 b x-c=1", "always all any all-with-x any-with-x"),
    ] {
        assert_eq!(routed(machine, "amq.match", "k", headers), queues);
    }
    assert!(
        refusal(machine, bind("amq.match", "all", "", "x-match=x"))
            .starts_with("Invalid x-match field value <<\"x\">>;")
    );
}

#[test]
fn a_dead_letter_is_matched_by_its_first_and_last_death() {
    let machine = formed([
        queue("expired"),
        queue("rejected"),
        bind("amq.match", "expired", "", "x-match=all-with-x x-first-death-reason=expired x-last-death-queue=b"),
        bind("amq.match", "rejected", "", "x-match=all-with-x x-first-death-reason=rejected"),
    ]);
    let death = |queue: &str, reason, is_first| Death {
        queue: QueueName::new(queue).unwrap(),
        reason,
        count: 1,
        time: 0,
        exchange: ExchangeName::new("e").unwrap(),
        routing_keys: Vec::new(),
        original_ttl: None,
        is_first,
    };
    // The publisher's own header does not count.
    let mut dead = message("amq.match", "k", "x-first-death-reason=rejected");
    dead.annotations.as_mut().unwrap().deaths =
        vec![death("b", DeathReason::Rejected, false), death("a", DeathReason::Expired, true)];
    let walk = machine.catalogue.route_dead_letter("/", &dead, 0, reader);
    assert_eq!(names(&machine.catalogue, Routing::Walk(walk)), "expired");
}

#[test]
fn arguments_tell_bindings_apart_only_at_a_headers_exchange() {
    for (source, left) in [("amq.match", "q"), ("amq.direct", "")] {
        let machine = formed([
            queue("q"),
            bind(source, "q", "k", "a=1"),
            bind(source, "q", "k", "a=2"),
            unbind(source, "q", "k", "a=2"),
        ]);
        assert_eq!(["a=1", "a=2"].map(|headers| routed(&machine, source, "k k", headers)), [left, ""]);
    }
}

#[test]
fn every_key_routes_through_a_cycle_and_each_queue_is_found_once() {
    let machine = &formed([
        queue("a"),
        queue("b"),
        exchange("inner", Direct, None),
        bind("amq.topic", ">inner", "*", ""),
        bind("inner", ">amq.topic", "a", ""),
        bind("amq.topic", "a", "a", ""),
        bind("inner", "a", "a", ""),
        bind("inner", "b", "b", ""),
    ]);
    assert_eq!(["a", "x a b", "x"].map(|keys| routed(machine, "amq.topic", keys, "")), ["a", "a b", ""]);
    assert_eq!(routed(machine, "", "b x a b", ""), "a b");
    assert_eq!(["", "amq.direct", "inner"].map(|at| routed(machine, at, "a", "")), ["no walk"; 3]);
    let dead = machine.catalogue.route_dead_letter("/", &message("inner", "b", ""), 0, reader);
    assert_eq!(names(&machine.catalogue, Routing::Walk(dead)), "b");
}

#[test]
fn an_alternate_serves_an_exchange_that_matches_nothing_and_the_argument_goes_before_the_policy() {
    let machine = &mut formed([
        queue("q"),
        queue("rest"),
        exchange("e", Direct, Some("")),
        bind("e", ">amq.topic", "on", ""),
        bind("amq.fanout", "rest", "", ""),
    ]);
    assert_eq!(["q", "on q"].map(|keys| routed(machine, "e", keys, "")), ["q", ""]);
    accept(machine, put("p", "", 0, "alternate-exchange=amq.fanout"));
    assert_eq!(["q", "on"].map(|keys| routed(machine, "e", keys, "")), ["q", "rest"]);
    assert_eq!(routed(machine, "amq.topic", "k", ""), "rest");
    accept(machine, put("p", "", 0, "alternate-exchange=missing"));
    assert_eq!(routed(machine, "amq.topic", "k", ""), "");
    assert_eq!(refusal(machine, exchange("e", Direct, Some("x"))), "alternate-exchange: 'x', ''");
}

#[test]
fn a_delayed_exchange_keeps_messages_in_a_queue_that_clients_cannot_use() {
    let (late, hidden) = ("late-inner", "amq.delayed.1");
    let machine = &mut formed([
        exchange(late, Direct, None),
        queue("q"),
        bind(late, "q", "k", ""),
        bind("amq.fanout", ">late-inner", "", ""),
    ]);
    accept(machine, put("p", "", 0, "expires=1"));
    accept(machine, delete_queue(hidden));
    assert_eq!((routed(machine, "amq.fanout", "k", "").as_str(), effective(machine, hidden)), (late, set!()));
    let due = machine.catalogue.route_due(id(machine, hidden), &message("amq.fanout", "k", ""), 0, reader).unwrap();
    assert_eq!(names(&machine.catalogue, Routing::Walk(due)), "q");
    assert!(refusal(machine, queue(hidden)).starts_with("Locked"));
    assert!(refusal(machine, bind("amq.direct", hidden, "", "")).starts_with("NotFound"));
    assert!(
        matches!(machine.catalogue.route(("/", "", hidden), None, &AtomicU32::new(0)), Routed::To(it) if it.find(hidden).is_empty())
    );
    assert_eq!(refusal(machine, exchange(late, Topic, None)), "x-delayed-type: 'topic', 'direct'");
    for removal in [
        delete_exchange(late, false),
        Command::DeleteQueue { virtual_host: "/".into(), name: hidden.into(), id: Some(1) },
    ] {
        let mut copy = copy_of(machine);
        accept(&mut copy, removal);
        assert!(copy.catalogue.queue("/", hidden).is_none() && copy.catalogue.exchange("/", late).is_none());
    }
}

#[test]
fn routes_outlast_lost_shards_and_a_restore() {
    let machine = &mut formed([
        queue("q"),
        exchange("late", Direct, None),
        bind("amq.match", "q", "", "a"),
        bind("amq.match", ">late", "", "a"),
    ]);
    (1..=2).for_each(|shard| accept(machine, Command::ShardLost { shard }));
    assert_eq!(routed(machine, "amq.match", "", "a"), "q late");
    assert_eq!(routed(&restored(machine), "amq.match", "", "a"), "q late");
    accept(machine, delete_queue("q"));
    assert_eq!(routed(machine, "amq.match", "", "a"), "late");
}

#[test]
fn a_topic_on_the_way_gets_a_message_in_one_partition() {
    let log = TopicLogSpec { partitions: 2.try_into().unwrap(), retention: Retention::default() };
    let machine = formed([Command::declare_topic(life(), Some(log), [].into()), bind("amq.fanout", ">life", "", "")]);
    let (catalogue, turn) = (&machine.catalogue, AtomicU32::new(0));
    let route = |at, partition| catalogue.route_message("/", &message(at, " paid", ""), partition, &turn, reader);
    for at in ["amq.fanout", "life"] {
        assert_eq!([(); 2].map(|()| names(catalogue, route(at, None))), ["paid life-0", "paid life-1"]);
    }
    assert_eq!(names(catalogue, route("life", Some(1))), "paid life-1");
    let Routing::Walk(mut again) = route("amq.fanout", None) else { panic!("no walk") };
    again.set_stored_in([id(&machine, "life-0")].into());
    assert_eq!(names(catalogue, Routing::Walk(again)), "paid");
}

#[test]
fn a_long_chain_is_walked_within_a_bound_and_goes_with_its_last_queue() {
    let machine = &mut formed([queue("q"), exchange("auto0", Fanout, None), bind("auto0", "q", "", "")]);
    for link in 1..=2000 {
        machine.catalogue.apply(exchange(&format!("auto{link}"), Direct, None));
        machine.catalogue.apply(bind(&format!("auto{link}"), &format!(">auto{}", link - 1), "k", ""));
    }
    assert_eq!(routed(machine, "auto2000", "k", ""), "q");
    assert_eq!(routed(machine, "auto2000", &"k ".repeat(40), ""), "too wide");
    assert!(refusal(machine, delete_exchange("auto7", true)).starts_with("InUse"));
    accept(machine, delete_queue("q"));
    assert_eq!((machine.catalogue.records.virtual_hosts["/"].exchanges.len(), machine.catalogue.binding_bytes), (5, 0));
}

#[test]
fn many_header_bindings_are_costly_and_take_memory() {
    let machine = &mut formed([queue("q")]);
    let numbered = |number: u32| bind("amq.match", "q", "", &format!("n={number}"));
    (0..1000).for_each(|number| assert_eq!(machine.catalogue.apply(numbered(number)), Answer::Done));
    let mut walk = machine.catalogue.route_dead_letter("/", &message("amq.match", "", "n=999"), 0, reader);
    assert_eq!(walk.advance(Some(512)), Step::Costly);
    assert_eq!(names(&machine.catalogue, Routing::Walk(walk)), "q");
    let has_room =
        |number| machine.catalogue.has_room_for("/", Declared::added_by(&numbered(number)).unwrap(), 1 << 20);
    assert_eq!([999, 1000].map(has_room), [true, false]);
}

/// Returns how often a message and its copies die, up to 1000. It begins in queue 0. All queues dead-letter to the exchange, each
/// with the name of the next as its key, or all with the key of the message.
fn deaths_among(queues: usize, exchange: &str, is_chained: bool, reason: DeathReason) -> usize {
    let machine = &formed(
        (0..queues)
            .flat_map(|number| {
                let (name, mut attributes) = (number.to_string(), set!(dead_letter_exchange: exchange.into()));
                attributes.dead_letter_routing_key =
                    is_chained.then(|| ((number + 1) % queues).to_string().as_str().into());
                [queue_with(&name, attributes), bind(exchange, &name, if is_chained { name.as_str() } else { "k" }, "")]
            })
            .chain([queue("witness")]),
    );
    let catalogue = &machine.catalogue;
    let target = |name: &str| catalogue.target(id(machine, name)).unwrap();
    let (mut waiting, mut deaths) = (vec![("0", message("", "k", ""))], 0);
    while deaths < 1000
        && let Some((name, message)) = waiting.pop()
    {
        deaths += 1;
        let (name, attributes) = (QueueName::new(name).unwrap(), effective(machine, name));
        let config = QueueConfig { revision: 1, virtual_host: VirtualHostName::root(), name, attributes };
        let letter = dead_letter(message, &config, reason, 0).unwrap();
        let found = names(catalogue, Routing::Walk(catalogue.route_dead_letter("/", &letter, 0, reader)));
        let mut targets: Vec<_> = found.split_whitespace().chain(["witness"]).map(target).collect();
        catalogue.end_cycles("/", &letter, &mut targets);
        assert_eq!(targets.pop(), Some(target("witness")), "a queue outside of the cycle gets every dead letter");
        waiting.extend(targets.iter().map(|(queue, _)| (catalogue.queue_by_id(*queue).unwrap().1, letter.clone())));
    }
    deaths
}

#[test]
fn a_message_dies_once_in_each_of_the_queues_that_dead_letter_to_all_of_them() {
    assert_eq!(deaths_among(12, "amq.fanout", true, DeathReason::Expired), 12);
    assert_eq!(deaths_among(12, "amq.topic", false, DeathReason::MaxLength), 12);
}

#[test]
fn a_chain_through_one_exchange_reaches_its_end_and_rejections_go_round() {
    assert_eq!(deaths_among(28, "amq.topic", true, DeathReason::Expired), 28);
    assert_eq!(deaths_among(3, "amq.fanout", false, DeathReason::Rejected), 1000);
}
