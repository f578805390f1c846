//! What is to be made in FerryMQ of what RabbitMQ has, and what is not: decided here, done elsewhere.

use std::collections::BTreeSet;

use ferrymq_server::RoutingKey;
use serde_json::{Map, Value};

use super::{
    definitions::{Binding, Definitions, Exchange, Queue},
    rest,
};

/// Arguments of a queue that FerryMQ has as well.
const TAKEN: [&str; 2] = ["x-queue-type", "x-quorum-initial-group-size"];
/// The same, of a stream.
const TAKEN_OF_STREAMS: [&str; 4] = ["x-queue-type", "x-initial-cluster-size", "x-max-age", "x-max-length-bytes"];
/// Arguments that say how RabbitMQ keeps a queue, and nothing of what it does.
const TUNING: [&str; 7] = [
    "x-queue-mode",
    "x-queue-version",
    "x-queue-leader-locator",
    "x-queue-master-locator",
    "x-max-in-memory-length",
    "x-max-in-memory-bytes",
    "x-stream-max-segment-size-bytes",
];

/// What is to be done.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    pub(super) exchanges: Vec<NewExchange>,
    pub(super) queues: Vec<NewQueue>,
    pub(super) bindings: Vec<NewBinding>,
    pub(super) left: Vec<Left>,
    /// Whether RabbitMQ has queues that its list left out, or that came after it, or messages that stay for now: in a
    /// queue where they wait for a retry or a delay, or in an exchange that delays them.
    pub(super) needs_another_run: bool,
}

/// An exchange to be made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NewExchange {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) durable: bool,
    pub(super) auto_delete: bool,
    pub(super) internal: bool,
}

/// A queue to be made.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct NewQueue {
    pub(super) name: String,
    pub(super) durable: bool,
    /// Those that FerryMQ has as well: texts and whole numbers.
    pub(super) arguments: Map<String, Value>,
    /// Whether its messages are moved: not those of a stream, nor those that may wait to be dead-lettered.
    pub(super) has_messages: bool,
    /// Whether RabbitMQ keeps it as a quorum queue.
    pub(super) is_quorum: bool,
    /// Bytes of a message in the mean; 0 where that is not known.
    pub(super) mean_bytes: u64,
    /// How often RabbitMQ hands out a message of it before it drops it.
    pub(super) delivery_limit: Option<u64>,
}

/// A binding to be made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NewBinding {
    pub(super) exchange: String,
    pub(super) queue: String,
    pub(super) routing_key: String,
}

/// What is not carried over, or not as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Left {
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) why: String,
}

impl Plan {
    pub(super) fn leave(&mut self, kind: &'static str, name: &str, why: impl Into<String>) {
        self.left.push(Left { kind, name: name.to_owned(), why: why.into() });
    }

    /// Notes a queue that another run would take, or one that was made and whose messages still wait.
    pub(super) fn miss(&mut self, name: &str, why: &str) {
        if self.queues.iter().any(|queue| queue.name == name) {
            self.leave("messages", name, "at the end it has messages in RabbitMQ, or cannot be counted");
        } else {
            self.leave("queue", name, format!("missed, as {why}; run the same command again"));
        }
        self.needs_another_run = true;
    }
}

/// Plans all of it; or, where queues are named, only these and what they are bound to.
pub(super) fn plan(definitions: &Definitions, only: &[String]) -> Plan {
    let mut plan = Plan::default();
    let wanted = |name: &str| only.is_empty() || only.iter().any(|queue| queue == name);
    for queue in definitions.queues.iter().filter(|queue| wanted(&queue.name)) {
        plan_queue(queue, !only.is_empty(), &mut plan);
    }
    plan.queues.sort_by(|one, other| one.name.cmp(&other.name));
    let sources: BTreeSet<&str> = definitions
        .bindings
        .iter()
        .filter(|binding| wanted(&binding.destination))
        .map(|binding| &*binding.source)
        .collect();
    for exchange in &definitions.exchanges {
        if only.is_empty() || sources.contains(&*exchange.name) {
            plan_exchange(exchange, &mut plan);
        }
    }
    let feeding = with_those_before(sources, &definitions.bindings);
    for binding in &definitions.bindings {
        if wanted(&binding.destination) || leads_to_one_of(binding, &feeding) {
            plan_binding(binding, definitions, &mut plan);
        }
    }
    rest::leave_policies(definitions, &mut plan);
    if only.is_empty() {
        leave_unlisted(definitions, &mut plan);
        rest::leave_users(definitions, &mut plan);
    }
    plan
}

/// These exchanges, and all that pass messages on to them, by however many others.
fn with_those_before<'a>(mut exchanges: BTreeSet<&'a str>, bindings: &'a [Binding]) -> BTreeSet<&'a str> {
    loop {
        let known = exchanges.len();
        for binding in bindings {
            if leads_to_one_of(binding, &exchanges) {
                exchanges.insert(binding.source.as_str());
            }
        }
        if exchanges.len() == known {
            return exchanges;
        }
    }
}

fn leads_to_one_of(binding: &Binding, exchanges: &BTreeSet<&str>) -> bool {
    binding.destination_type != "queue" && exchanges.contains(binding.destination.as_str())
}

/// Queues are listed page by page: for each that goes meanwhile, another slips to a page that was read. Bindings come at once,
/// and every queue has one to the default exchange.
fn leave_unlisted(definitions: &Definitions, plan: &mut Plan) {
    let listed: BTreeSet<&str> = definitions.queues.iter().map(|queue| &*queue.name).collect();
    for Binding { source, destination, .. } in &definitions.bindings {
        if source.is_empty() && !destination.starts_with("amq.") && !listed.contains(destination.as_str()) {
            plan.miss(destination, "queues came or went while RabbitMQ listed them");
        }
    }
}

fn plan_queue(queue: &Queue, is_named: bool, plan: &mut Plan) {
    let name = &queue.name;
    let messages = match queue.messages {
        Some(count) => format!("its {count} messages"),
        None => "its messages (number not known)".to_owned(),
    };
    let stays = if queue.messages == Some(0) { String::new() } else { format!("; {messages} stay in RabbitMQ") };
    if queue.exclusive {
        return plan.leave(
            "queue",
            name,
            "exclusive: it is gone with the connection of its program, which declares it anew",
        );
    }
    if name.starts_with("amq.") {
        return plan.leave("queue", name, format!("named by RabbitMQ; its program declares another{stays}"));
    }
    if queue.auto_delete {
        let why = format!("deleted with its last consumer; its program declares it anew{stays}");
        return plan.leave("queue", name, why);
    }
    let stream = match queue.kind.as_str() {
        "classic" | "quorum" => false,
        "stream" => true,
        other => {
            let why = format!("of the type '{other}', which FerryMQ does not have{stays}");
            return plan.leave("queue", name, why);
        }
    };
    let taken: &[&str] = if stream { &TAKEN_OF_STREAMS } else { &TAKEN };
    let mut arguments = Map::new();
    for (argument, value) in &queue.arguments {
        if taken.contains(&&**argument) && (value.is_string() || value.is_i64()) {
            arguments.insert(argument.clone(), value.clone());
        } else if !TUNING.contains(&&**argument) {
            plan.leave("argument", name, format!("{argument}: {value} is not in FerryMQ; the queue is made without"));
        }
    }
    let by_policies = &queue.effective_policy_definition;
    if by_policies.as_object().is_some_and(|definition| !definition.is_empty()) {
        plan.leave("policy", name, format!("policies give this queue {by_policies}; it is made without"));
    }
    if stream {
        plan.leave("messages", name, format!("a stream is made without {messages}"));
    } else if queue.expires() {
        let why = format!(
            "it expires: once its consumers are stopped, RabbitMQ may delete it with its messages before its turn comes. \
             Take `expires` out of its policy before they stop; or, if programs consume from it, move it at once and before \
             the others, with --queue '{name}'"
        );
        plan.leave("expiry", name, why);
    }
    // Nothing tells a queue for delays from one for work whose consumers are stopped: who names it knows.
    let waits = !stream && !is_named && queue.passes_on_what_expires();
    if waits {
        let why = format!(
            "NOT moved: {messages} stay in RabbitMQ, as it has a TTL and dead letters, and FerryMQ would never pass them on. \
             If programs consume from this queue, move them: run the same command with --queue '{name}'. If they wait there \
             for a retry or a delay, let them expire, and run the same command again"
        );
        plan.leave("messages", name, why);
        // A backlog that stays must not look like a move that is done.
        plan.needs_another_run |= queue.messages != Some(0);
    }
    plan.queues.push(NewQueue {
        name: name.clone(),
        durable: queue.durable,
        arguments,
        has_messages: !stream && !waits,
        is_quorum: queue.kind == "quorum",
        mean_bytes: queue.message_bytes.checked_div(queue.messages.unwrap_or(0)).unwrap_or(0),
        delivery_limit: queue.lowest_delivery_limit(),
    });
}

fn plan_exchange(exchange: &Exchange, plan: &mut Plan) {
    let name = &exchange.name;
    // The default one, and those that every broker has.
    if name.is_empty() || name.starts_with("amq.") {
        return;
    }
    if exchange.kind == "x-delayed-message" {
        leave_delayed(exchange, plan);
    }
    if !kind_is_there(&exchange.kind) {
        let why = format!("of the type '{}'; FerryMQ has direct, fanout and topic", exchange.kind);
        return plan.leave("exchange", name, why);
    }
    for (argument, value) in &exchange.arguments {
        plan.leave("argument", name, format!("{argument}: {value} is not in FerryMQ; the exchange is made without"));
    }
    plan.exchanges.push(NewExchange {
        name: name.clone(),
        kind: exchange.kind.clone(),
        durable: exchange.durable,
        auto_delete: exchange.auto_delete,
        internal: exchange.internal,
    });
}

/// Also where none are counted: each node keeps its own, and tells only of these.
fn leave_delayed(exchange: &Exchange, plan: &mut Plan) {
    let count = exchange.messages_delayed.map_or_else(|| "number not known".to_owned(), |count| count.to_string());
    let why = format!(
        "NOT moved: messages that wait in this exchange are in no queue, and are lost with RabbitMQ (when this began, at the \
         node that was asked: {count}). Stop its publishers, wait until its longest delay is over, and run the same command again"
    );
    plan.leave("messages", &exchange.name, why);
    plan.needs_another_run |= exchange.messages_delayed.is_some_and(|count| count > 0);
}

fn kind_is_there(kind: &str) -> bool {
    matches!(kind, "direct" | "fanout" | "topic")
}

fn plan_binding(binding: &Binding, definitions: &Definitions, plan: &mut Plan) {
    let Binding { source, destination, destination_type, routing_key } = binding;
    // Every queue is bound to the default exchange by its name.
    if source.is_empty() {
        return;
    }
    let name = format!("{source} -> {destination}");
    if destination_type != "queue" {
        return plan.leave(
            "binding",
            &name,
            "from exchange to exchange; bind each queue to the exchange that is published to. A Topic's `bindings` do that for \
             all of its queues, whatever their `routingKeys`, and pass nothing on along a chain of exchanges",
        );
    }
    if !plan.queues.iter().any(|queue| queue.name == *destination) {
        // Why is said of the queue.
        return;
    }
    let source_is_there = if source.starts_with("amq.") {
        let kind = definitions.exchanges.iter().find(|exchange| exchange.name == *source);
        kind.is_some_and(|exchange| kind_is_there(&exchange.kind)) && !source.starts_with("amq.rabbitmq.")
    } else {
        plan.exchanges.iter().any(|exchange| exchange.name == *source)
    };
    if !source_is_there {
        return plan.leave("binding", &name, format!("'{routing_key}', of an exchange that is not carried over"));
    }
    if let Err(invalid) = RoutingKey::new(routing_key.clone()) {
        let why = format!("{routing_key:?} is no key in FerryMQ: {invalid}; bind the queue with another one");
        return plan.leave("binding", &name, why);
    }
    plan.bindings.push(NewBinding {
        exchange: source.clone(),
        queue: destination.clone(),
        routing_key: routing_key.clone(),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definitions(exchanges: &str, queues: &str, bindings: &str) -> Definitions {
        Definitions {
            exchanges: serde_json::from_str(exchanges).unwrap(),
            queues: serde_json::from_str(queues).unwrap(),
            bindings: serde_json::from_str(bindings).unwrap(),
            policies: Some(Vec::new()),
            operator_policies: Some(Vec::new()),
            ..Definitions::default()
        }
    }

    fn queue(more: &str) -> Plan {
        let queue = format!(r#"[{{"name":"q","durable":true,"auto_delete":false,"messages":7{more}}}]"#);
        plan(&definitions("[]", &queue, "[]"), &["q".to_owned()])
    }

    fn why(plan: &Plan) -> Vec<&str> {
        plan.left.iter().map(|left| &*left.why).collect()
    }

    #[test]
    fn a_queue_is_made_with_what_is_there_and_what_is_not_is_said() {
        let plan = queue(r#","arguments":{"x-queue-type":"quorum","x-message-ttl":60000,"x-queue-version":2}"#);
        assert_eq!(plan.queues[0].arguments.keys().collect::<Vec<_>>(), ["x-queue-type"]);
        assert_eq!(why(&plan), ["x-message-ttl: 60000 is not in FerryMQ; the queue is made without"]);
    }

    #[test]
    fn queues_that_belong_to_a_program_or_are_of_another_kind_stay_and_so_do_their_messages() {
        for (more, told) in [
            (r#","exclusive":true"#, "exclusive"),
            (r#","type":"rabbit_mqtt_qos0_queue""#, "its 7 messages stay in RabbitMQ"),
        ] {
            let plan = queue(more);
            assert!(plan.queues.is_empty() && why(&plan)[0].contains(told), "{plan:?}");
        }
        let automatic = r#"[{"name":"a","durable":true,"auto_delete":true},{"name":"amq.gen-1","durable":false,"auto_delete":false}]"#;
        let plan = plan(&definitions("[]", automatic, "[]"), &[]);
        assert!(plan.queues.is_empty() && plan.left.len() == 3, "{plan:?}");
    }

    #[test]
    fn a_quorum_queue_of_which_no_delivery_limit_is_told_has_the_usual_one() {
        for (more, limit) in [
            (r#","type":"quorum""#, Some(20)),
            (r#","type":"quorum","delivery_limit":"unlimited""#, None),
            (r#","type":"quorum","arguments":{"x-delivery-limit":-1}"#, None),
            (r#","type":"quorum","effective_policy_definition":{"delivery-limit":50}"#, Some(50)),
            (r#","type":"classic""#, None),
        ] {
            assert_eq!(queue(more).queues[0].delivery_limit, limit, "{more}");
        }
    }

    #[test]
    fn what_policies_give_a_queue_is_said() {
        let plan = queue(r#","effective_policy_definition":{"message-ttl":5}"#);
        assert_eq!(why(&plan), [r#"policies give this queue {"message-ttl":5}; it is made without"#]);
        for none in ["{}", "[]", "null"] {
            assert!(queue(&format!(r#","effective_policy_definition":{none}"#)).left.is_empty(), "{none}");
        }
    }

    #[test]
    fn policies_of_both_kinds_are_said_also_where_queues_are_chosen() {
        let one = |name: &str| format!(r#"[{{"name":"{name}","pattern":"^q","definition":{{"max-length":9}}}}]"#);
        let said = |policies: &str, operator_policies: &str| -> Vec<String> {
            let all = Definitions {
                policies: serde_json::from_str(policies).unwrap(),
                operator_policies: serde_json::from_str(operator_policies).unwrap(),
                ..Definitions::default()
            };
            plan(&all, &["q".to_owned()]).left.iter().map(|left| format!("{} {}", left.kind, left.name)).collect()
        };
        assert_eq!(said(&one("short"), &one("cap")), ["policy short", "policy cap"]);
        // What was not seen is not taken for none.
        assert_eq!(said("[]", "null"), ["policies "]);
        assert_eq!(said("null", "null"), ["policies "]);
    }

    #[test]
    fn bindings_between_exchanges_that_lead_to_a_chosen_queue_are_said() {
        let exchanges = r#"[{"name":"c","type":"topic","durable":true,"auto_delete":false,"internal":false}]"#;
        let queues = r#"[{"name":"q","durable":true,"auto_delete":false}]"#;
        let bindings = r#"[
            {"source":"a","destination":"b","destination_type":"exchange","routing_key":"k"},
            {"source":"b","destination":"a","destination_type":"exchange","routing_key":"k"},
            {"source":"b","destination":"c","destination_type":"exchange","routing_key":"k"},
            {"source":"c","destination":"beyond","destination_type":"exchange","routing_key":"k"},
            {"source":"aside","destination":"c","destination_type":"queue","routing_key":"k"},
            {"source":"before","destination":"aside","destination_type":"exchange","routing_key":"k"},
            {"source":"c","destination":"q","destination_type":"queue","routing_key":"k"}]"#;
        let plan = plan(&definitions(exchanges, queues, bindings), &["q".to_owned()]);
        let left: Vec<_> = plan.left.iter().map(|left| &*left.name).collect();
        assert_eq!(left, ["a -> b", "b -> a", "b -> c"]);
        assert_eq!((plan.exchanges.len(), plan.bindings.len()), (1, 1));
    }

    #[test]
    fn messages_that_wait_to_be_dead_lettered_stay_unless_their_queue_is_named() {
        let unnamed = |messages: u64, more: &str| {
            let queue = format!(r#"[{{"name":"q","durable":true,"auto_delete":false,"messages":{messages}{more}}}]"#);
            plan(&definitions("[]", &queue, "[]"), &[])
        };
        for (more, waits) in [
            (r#","arguments":{"x-message-ttl":5,"x-dead-letter-exchange":""}"#, true),
            (r#","effective_policy_definition":{"message-ttl":5,"dead-letter-exchange":"work"}"#, true),
            (r#","arguments":{"x-message-ttl":5},"effective_policy_definition":{"dead-letter-exchange":"work"}"#, true),
            (r#","arguments":{"x-message-ttl":5}"#, false),
            (r#","arguments":{"x-dead-letter-exchange":"dead"}"#, false),
        ] {
            let (all, empty, named) = (unnamed(7, more), unnamed(0, more), queue(more));
            assert_eq!((all.queues[0].has_messages, all.needs_another_run), (!waits, waits), "{more}");
            assert_eq!(why(&all).iter().any(|why| why.contains("with --queue 'q'")), waits, "{more}");
            assert!(!empty.needs_another_run && !named.needs_another_run && named.queues[0].has_messages, "{more}");
        }
    }

    #[test]
    fn a_queue_that_was_made_and_has_messages_at_the_end_is_not_called_missed() {
        let mut plan = queue("");
        plan.miss("q", "it was not listed");
        assert_eq!(why(&plan), ["at the end it has messages in RabbitMQ, or cannot be counted"]);
        assert!(plan.needs_another_run);
    }

    #[test]
    fn messages_that_wait_in_an_exchange_are_said_and_keep_a_move_from_being_done() {
        for (more, told, waits) in [
            (r#","messages_delayed":3"#, "asked: 3)", true),
            (r#","messages_delayed":0"#, "asked: 0)", false),
            ("", "asked: number not known)", false),
        ] {
            let exchanges = format!(
                r#"[{{"name":"later","type":"x-delayed-message","durable":true,"auto_delete":false,"internal":false{more}}}]"#
            );
            let plan = plan(&definitions(&exchanges, "[]", "[]"), &[]);
            assert!(why(&plan)[0].contains(told), "{plan:?}");
            assert_eq!(plan.needs_another_run, waits, "{more}");
        }
    }

    #[test]
    fn a_queue_that_may_expire_before_its_turn_is_warned_of_and_moved() {
        for (more, expires) in [
            (r#","arguments":{"x-expires":60000}"#, true),
            (r#","effective_policy_definition":{"expires":60000}"#, true),
            (r#","arguments":{"x-message-ttl":60000}"#, false),
        ] {
            let plan = queue(more);
            assert_eq!(why(&plan).iter().any(|why| why.starts_with("it expires")), expires, "{more}");
            assert!(plan.queues[0].has_messages && !plan.needs_another_run, "{more}");
        }
    }

    #[test]
    fn a_stream_is_made_without_its_messages() {
        let plan = queue(r#","type":"stream","arguments":{"x-queue-type":"stream","x-max-age":"7D"}"#);
        assert!(!plan.queues[0].has_messages && plan.queues[0].arguments.len() == 2);
        assert_eq!(why(&plan), ["a stream is made without its 7 messages"]);
    }

    #[test]
    fn messages_that_rabbitmq_does_not_count_are_not_taken_for_none() {
        let queues = r#"[
            {"name":"empty","durable":true,"auto_delete":true,"messages":0},
            {"name":"uncounted","durable":true,"auto_delete":true},
            {"name":"log","type":"stream","durable":true,"auto_delete":false}]"#;
        let plan = plan(&definitions("[]", queues, "[]"), &[]);
        let told = why(&plan);
        assert!(told[0].ends_with("declares it anew"), "{told:?}");
        assert!(told[1].ends_with("; its messages (number not known) stay in RabbitMQ"), "{told:?}");
        assert_eq!(told[2], "a stream is made without its messages (number not known)");
    }

    #[test]
    fn bindings_follow_their_exchange_and_their_queue() {
        let exchanges = r#"[
            {"name":"","type":"direct","durable":true,"auto_delete":false,"internal":false},
            {"name":"amq.topic","type":"topic","durable":true,"auto_delete":false,"internal":false},
            {"name":"amq.headers","type":"headers","durable":true,"auto_delete":false,"internal":false},
            {"name":"orders","type":"topic","durable":true,"auto_delete":false,"internal":false,"arguments":{"alternate-exchange":"lost"}},
            {"name":"by-header","type":"headers","durable":true,"auto_delete":false,"internal":false}]"#;
        let queues = r#"[{"name":"q","durable":true,"auto_delete":false}]"#;
        let binding = |source: &str, kind: &str| {
            format!(
                r#"{{"source":"{source}","destination":"q","destination_type":"{kind}","routing_key":"k","arguments":{{}}}}"#
            )
        };
        let bindings = [
            ("", "queue"),
            ("amq.topic", "queue"),
            ("amq.headers", "queue"),
            ("orders", "queue"),
            ("by-header", "queue"),
            ("orders", "exchange"),
        ]
        .map(|(source, kind)| binding(source, kind))
        .join(",");
        let plan = plan(&definitions(exchanges, queues, &format!("[{bindings}]")), &[]);
        let made: Vec<_> = plan.bindings.iter().map(|binding| &*binding.exchange).collect();
        assert_eq!((made, plan.exchanges.len()), (vec!["amq.topic", "orders"], 1));
        let left: Vec<_> = plan.left.iter().map(|left| (left.kind, &*left.name)).collect();
        assert_eq!(
            left,
            [
                ("argument", "orders"),
                ("exchange", "by-header"),
                ("binding", "amq.headers -> q"),
                ("binding", "by-header -> q"),
                ("binding", "orders -> q"),
                ("users", ""),
            ]
        );
    }

    #[test]
    fn a_binding_whose_key_ferrymq_would_refuse_is_said_and_the_others_are_made() {
        let exchanges = r#"[{"name":"orders","type":"topic","durable":true,"auto_delete":false,"internal":false}]"#;
        let queues = r#"[{"name":"q","durable":true,"auto_delete":false}]"#;
        let bindings = r#"[
            {"source":"orders","destination":"q","destination_type":"queue","routing_key":"paid\n"},
            {"source":"orders","destination":"q","destination_type":"queue","routing_key":"paid"}]"#;
        let plan = plan(&definitions(exchanges, queues, bindings), &["q".to_owned()]);
        let made: Vec<_> = plan.bindings.iter().map(|binding| &*binding.routing_key).collect();
        assert_eq!(made, ["paid"]);
        assert!(why(&plan)[0].starts_with(r#""paid\n" is no key in FerryMQ"#), "{plan:?}");
    }

    #[test]
    fn a_queue_that_slipped_between_two_pages_of_the_list_is_said() {
        let bindings = r#"[
            {"source":"","destination":"listed","destination_type":"queue","routing_key":"listed"},
            {"source":"","destination":"amq.gen-1","destination_type":"queue","routing_key":"amq.gen-1"},
            {"source":"","destination":"slipped","destination_type":"queue","routing_key":"slipped"}]"#;
        let queues = r#"[{"name":"listed","durable":true,"auto_delete":false}]"#;
        let plan = plan(&definitions("[]", queues, bindings), &[]);
        let left: Vec<_> = plan.left.iter().filter(|left| left.kind == "queue").map(|left| &*left.name).collect();
        assert_eq!(left, ["slipped"]);
        assert!(plan.needs_another_run);
    }
}
