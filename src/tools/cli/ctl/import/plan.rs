//! Decides which of RabbitMQ's objects to create in FerryMQ and which to skip. Other modules carry out the plan.

use std::collections::BTreeSet;

use ferrymq_admin_api::{Attributes, DeadLetterStrategy, Overflow, Policy, VirtualHost};
use ferrymq_server::RoutingKey;
use serde_json::{Map, Value};

use super::{
    definitions::{Binding, Definitions, Exchange, Queue},
    topology::{self, Vertex},
};

/// The queue arguments that FerryMQ supports.
const TAKEN: [&str; 11] = [
    "x-queue-type",
    "x-quorum-initial-group-size",
    "x-message-ttl",
    "x-expires",
    "x-max-length",
    "x-max-length-bytes",
    "x-overflow",
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-single-active-consumer",
    "x-consumer-timeout",
];
/// The stream arguments that FerryMQ supports.
const TAKEN_OF_STREAMS: [&str; 4] = ["x-queue-type", "x-initial-cluster-size", "x-max-age", "x-max-length-bytes"];
/// Arguments that tune how RabbitMQ stores a queue and do not affect its behaviour.
const TUNING: [&str; 7] = [
    "x-queue-mode",
    "x-queue-version",
    "x-queue-leader-locator",
    "x-queue-master-locator",
    "x-max-in-memory-length",
    "x-max-in-memory-bytes",
    "x-stream-max-segment-size-bytes",
];

/// The type of a delayed exchange.
const DELAYED: &str = "x-delayed-message";

/// What an import creates and what it skips.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    /// The settings of the virtual host, if it has any.
    pub(super) host: Option<VirtualHost>,
    pub(super) policies: Vec<Policy>,
    pub(super) exchanges: Vec<NewExchange>,
    pub(super) queues: Vec<NewQueue>,
    pub(super) bindings: Vec<NewBinding>,
    pub(super) left: Vec<Left>,
    /// Whether RabbitMQ has queues that its listing missed or that were created later, or messages that stay there for
    /// now: in a retry or delay queue, or in a delayed exchange.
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
    pub(super) arguments: Map<String, Value>,
}

/// A queue to be made.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct NewQueue {
    pub(super) name: String,
    pub(super) durable: bool,
    /// The arguments that FerryMQ supports.
    pub(super) arguments: Map<String, Value>,
    /// Whether its messages are moved: not those of a stream, nor those that may wait to be dead-lettered.
    pub(super) has_messages: bool,
    /// Whether RabbitMQ keeps it as a quorum queue.
    pub(super) is_quorum: bool,
    /// The average message size in bytes; 0 if unknown.
    pub(super) mean_bytes: u64,
    /// How often RabbitMQ delivers one of its messages before it drops it.
    pub(super) delivery_limit: Option<u64>,
    /// Its time to live, expiry, lengths, overflow and dead-letter settings in RabbitMQ, by arguments and policies.
    pub(super) in_rabbitmq: Attributes,
    /// Its dead letters can reach a queue or an exchange that is not carried over.
    pub(super) lacks_dead_letter_route: bool,
}

/// A binding to be made.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct NewBinding {
    pub(super) exchange: String,
    pub(super) destination: String,
    pub(super) to_exchange: bool,
    pub(super) routing_key: String,
    pub(super) arguments: Map<String, Value>,
}

/// An item that is not imported, or not unchanged.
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

    /// Records a queue that needs another run: it was missed, or it was created and its messages are still in RabbitMQ.
    pub(super) fn miss(&mut self, name: &str, why: &str) {
        if self.queues.iter().any(|queue| queue.name == name) {
            self.leave("messages", name, "at the end it has messages in RabbitMQ, or cannot be counted");
        } else {
            self.leave("queue", name, format!("missed, as {why}; run the same command again"));
        }
        self.needs_another_run = true;
    }
}

/// Plans all exchanges, queues and bindings. If `only` names queues, plans just those, what routes to them, and their
/// dead-letter targets.
pub(super) fn plan(definitions: &Definitions, only: &[String]) -> Plan {
    let mut plan = Plan::default();
    let named: Vec<_> = only.iter().map(|name| Vertex::Queue(name)).collect();
    let (before, behind) = (topology::upstream(definitions, named.clone()), topology::downstream(definitions, named));
    let is_wanted = |vertex| only.is_empty() || before.contains(&vertex) || behind.contains(&vertex);
    let queues = definitions.queues.iter().map(|it| (Vertex::Queue(&it.name), why_not(it).is_none()));
    let all = queues.chain(definitions.exchanges.iter().map(|it| (Vertex::Exchange(&it.name), is_supported(it))));
    let made: BTreeSet<_> = all.clone().filter_map(|(vertex, is_made)| is_made.then_some(vertex)).collect();
    let broken =
        topology::upstream(definitions, all.filter_map(|(vertex, is_made)| (!is_made).then_some(vertex)).collect());
    let default_type = definitions.default_queue_type.as_deref();
    for queue in definitions.queues.iter().filter(|queue| is_wanted(Vertex::Queue(&queue.name))) {
        plan_queue(queue, default_type, only, &broken, &mut plan);
        if definitions.may_predate_4 && queue.has_default_delivery_limit() && why_not(queue).is_none() {
            let why = "RabbitMQ 3 redelivers without a limit; a quorum queue of FerryMQ drops or dead-letters a message at \
                       a delivery limit of 20 by default. To keep such messages, see \
                       docs/migrating-from-rabbitmq.md#settings-that-a-queue-lacks";
            plan.leave("rules", &queue.name, why);
        }
    }
    // Queues that expire into others come last, so that their dead letters do not interleave with the targets' own
    // messages.
    plan.queues.sort_by_cached_key(|queue| {
        let rules = &queue.in_rabbitmq;
        (rules.dead_letter_exchange.as_ref().map(|_| rules.message_ttl.is_some()), queue.name.clone())
    });
    for exchange in definitions.exchanges.iter().filter(|exchange| is_wanted(Vertex::Exchange(&exchange.name))) {
        plan_exchange(exchange, &mut plan);
    }
    for binding in &definitions.bindings {
        let (source, destination) = (Vertex::Exchange(&binding.source), topology::destination(binding));
        if only.is_empty() || before.contains(&destination) || behind.contains(&source) {
            plan_binding(binding, &made, &mut plan);
        }
    }
    if only.is_empty() {
        leave_unlisted(definitions, &mut plan);
    }
    plan
}

/// Finds queues that the paginated listing missed: each queue deleted meanwhile shifts another to a page already read.
/// Bindings are listed in one response, and every queue has one to the default exchange.
fn leave_unlisted(definitions: &Definitions, plan: &mut Plan) {
    let listed: BTreeSet<&str> = definitions.queues.iter().map(|queue| &*queue.name).collect();
    for Binding { source, destination, .. } in &definitions.bindings {
        if source.is_empty() && !destination.starts_with("amq.") && !listed.contains(destination.as_str()) {
            plan.miss(destination, "queues came or went while RabbitMQ listed them");
        }
    }
}

fn messages_of(queue: &Queue) -> String {
    match queue.messages {
        Some(count) => format!("its {count} messages"),
        None => "its messages (number not known)".to_owned(),
    }
}

/// Returns why a queue is not made, if it is not.
fn why_not(queue: &Queue) -> Option<String> {
    let why = match queue.kind.as_str() {
        _ if queue.exclusive => {
            return Some("exclusive: it is gone with the connection of its program, which declares it anew".to_owned());
        }
        _ if queue.name.starts_with("amq.") => "named by RabbitMQ; its program declares another".to_owned(),
        _ if queue.auto_delete => "deleted with its last consumer; its program declares it anew".to_owned(),
        "classic" | "quorum" | "stream" => return None,
        other => format!("of the type '{other}', which FerryMQ does not have"),
    };
    Some(if queue.messages == Some(0) { why } else { format!("{why}; {} stay in RabbitMQ", messages_of(queue)) })
}

fn plan_queue(
    queue: &Queue,
    default_type: Option<&str>,
    only: &[String],
    broken: &BTreeSet<Vertex<'_>>,
    plan: &mut Plan,
) {
    if let Some(why) = why_not(queue) {
        return plan.leave("queue", &queue.name, why);
    }
    let arguments = plan_arguments(queue, default_type, plan);
    let is_named = only.contains(&queue.name);
    let has_messages = (only.is_empty() || is_named) && plan_messages(queue, is_named, plan);
    plan.queues.push(NewQueue {
        name: queue.name.clone(),
        durable: queue.durable,
        arguments,
        has_messages,
        is_quorum: queue.kind == "quorum",
        mean_bytes: queue.message_bytes.checked_div(queue.messages.unwrap_or(0)).unwrap_or(0),
        delivery_limit: queue.lowest_delivery_limit(),
        in_rabbitmq: Attributes {
            message_ttl: queue.limit("message-ttl"),
            expires: queue.limit("expires"),
            max_length: queue.limit("max-length"),
            max_length_bytes: queue.limit("max-length-bytes"),
            dead_letter_exchange: queue.text("dead-letter-exchange").map(str::to_owned),
            dead_letter_routing_key: queue.text("dead-letter-routing-key").map(str::to_owned),
            dead_letter_strategy: queue.text("dead-letter-strategy").and_then(DeadLetterStrategy::from_word),
            overflow: queue.overflow().and_then(Overflow::from_word),
            ..Attributes::default()
        },
        lacks_dead_letter_route: topology::dead_letter_target(queue).is_some_and(|target| broken.contains(&target)),
    });
}

fn plan_arguments(queue: &Queue, default_type: Option<&str>, plan: &mut Plan) -> Map<String, Value> {
    let mut arguments = Map::new();
    for (argument, value) in &queue.arguments {
        let is_taken = match (queue.kind.as_str(), argument.as_str()) {
            ("stream", key) => TAKEN_OF_STREAMS.contains(&key),
            ("classic", "x-max-priority") | ("quorum", "x-delivery-limit" | "x-dead-letter-strategy") => true,
            (_, key) => TAKEN.contains(&key),
        };
        if is_taken && (value.is_string() || value.is_i64() || value.is_boolean()) {
            arguments.insert(argument.clone(), value.clone());
        } else if !TUNING.contains(&&**argument) {
            let why = format!("{argument}: {value} is not in FerryMQ; the queue is made without");
            plan.leave("argument", &queue.name, why);
        }
    }
    // It may have its type from the default of its virtual host, or be older than that default.
    if queue.kind != "classic" || default_type == Some("quorum") {
        arguments.insert("x-queue-type".to_owned(), queue.kind.as_str().into());
    }
    arguments
}

/// Returns whether a queue's messages are moved.
fn plan_messages(queue: &Queue, is_named: bool, plan: &mut Plan) -> bool {
    let (name, messages, by_policies) = (&queue.name, messages_of(queue), &queue.effective_policy_definition);
    if queue.kind == "stream" {
        plan.leave("messages", name, format!("a stream is made without {messages}"));
        if by_policies.as_object().is_some_and(|definition| !definition.is_empty()) {
            plan.leave("policy", name, format!("policies give this stream {by_policies}; it is made without"));
        }
        return false;
    }
    if let Some(milliseconds) = queue.limit("expires") {
        let why = format!(
            "it expires: after {milliseconds} ms without use it is deleted with its messages, in RabbitMQ before the import \
             begins, and in FerryMQ once the import has ended. Take `expires` out of its policy before its consumers stop; or \
             start them on FerryMQ, and move it before the others, with --queue '{name}'"
        );
        plan.leave("expiry", name, why);
    }
    // A delay queue looks the same as a work queue with stopped consumers. A user who names the queue knows which it
    // is.
    if is_named || !queue.passes_on_what_expires() {
        return true;
    }
    let why = format!(
        "NOT moved: {messages} stay in RabbitMQ, as it has a TTL and dead letters, and each would wait its whole TTL again in \
         FerryMQ. Where that does no harm, run the same command with --queue '{name}'; else let them expire, and run the same \
         command again"
    );
    plan.leave("messages", name, why);
    // A backlog that stays must not look like a move that is done.
    plan.needs_another_run |= queue.messages != Some(0);
    false
}

fn plan_exchange(exchange: &Exchange, plan: &mut Plan) {
    let Exchange { name, kind, durable, auto_delete, internal, mut arguments, .. } = exchange.clone();
    // The default one, and those that every broker has.
    if name.is_empty() || name.starts_with("amq.") {
        return;
    }
    if kind == DELAYED {
        leave_delayed(exchange, plan);
    }
    if !is_supported(exchange) {
        let why = format!("of the type '{}'; FerryMQ has direct, fanout, topic and headers", routing_type(exchange));
        return plan.leave("exchange", &name, why);
    }
    arguments.retain(|key, value| {
        let is_taken = matches!(key.as_str(), "alternate-exchange" | "x-delayed-type") && value.is_string();
        if !is_taken {
            plan.leave("argument", &name, format!("{key}: {value} is not in FerryMQ; the exchange is made without"));
        }
        is_taken
    });
    plan.exchanges.push(NewExchange { name, kind, durable, auto_delete, internal, arguments });
}

/// Warns about delayed messages even if the count is 0: each node stores and reports only its own.
fn leave_delayed(exchange: &Exchange, plan: &mut Plan) {
    let count = exchange.messages_delayed.map_or_else(|| "number not known".to_owned(), |count| count.to_string());
    let why = format!(
        "NOT moved: messages that wait in this exchange are in no queue, and are lost with RabbitMQ (when this began, at the \
         node that was asked: {count}). Stop its publishers, wait until its longest delay is over, and run the same command again"
    );
    plan.leave("messages", &exchange.name, why);
    plan.needs_another_run |= exchange.messages_delayed.is_some_and(|count| count > 0);
}

fn routing_type(exchange: &Exchange) -> &str {
    let of_delayed = exchange.arguments.get("x-delayed-type").filter(|_| exchange.kind == DELAYED);
    of_delayed.and_then(Value::as_str).unwrap_or(&exchange.kind)
}

fn is_supported(exchange: &Exchange) -> bool {
    matches!(routing_type(exchange), "direct" | "fanout" | "topic" | "headers")
        && !exchange.name.starts_with("amq.rabbitmq.")
}

fn plan_binding(binding: &Binding, made: &BTreeSet<Vertex<'_>>, plan: &mut Plan) {
    let Binding { source, destination, destination_type, routing_key, arguments } = binding.clone();
    // Every queue is bound to the default exchange by its name. A skipped destination has its own line in the report.
    if source.is_empty() || !made.contains(&topology::destination(binding)) {
        return;
    }
    let name = format!("{source} -> {destination}");
    if !made.contains(&Vertex::Exchange(&source)) {
        return plan.leave("binding", &name, format!("'{routing_key}', of an exchange that is not carried over"));
    }
    if let Err(invalid) = RoutingKey::new(routing_key.clone()) {
        let why = format!("{routing_key:?} is no key in FerryMQ: {invalid}; bind it with another one");
        return plan.leave("binding", &name, why);
    }
    // The management API writes void as this text, and does not tell the types within a list or a table.
    for (key, value) in arguments.iter().filter(|(_, it)| **it == "undefined" || it.is_array() || it.is_object()) {
        let why = format!(
            "{key}: {value} may have another type in RabbitMQ, and match other messages; have its program bind again"
        );
        plan.leave("argument", &name, why);
    }
    let to_exchange = destination_type != "queue";
    plan.bindings.push(NewBinding { exchange: source, destination, to_exchange, routing_key, arguments });
}

#[cfg(test)]
mod tests;
