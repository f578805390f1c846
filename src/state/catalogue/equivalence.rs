//! Compares a declaration's arguments with the existing ones, and words the errors as RabbitMQ's clients expect.

use ferrymq_core::QueueAttributes;

use crate::{Answer, Denied, KindName, attributes::QueueRules};

const QUEUE_TYPE: &str = "x-queue-type";

/// An argument's value as text, and its AMQP type; `None` if it is absent.
type Value = Option<(String, &'static str)>;

pub(crate) fn text(value: Option<&str>) -> Value {
    value.map(|value| (value.to_owned(), "longstr"))
}

/// The integer width that a client sent is not stored. Most clients send the smaller of these two types that fits.
fn number(value: Option<impl Into<i128>>) -> Value {
    let value: i128 = value?.into();
    Some((value.to_string(), if i32::try_from(value).is_ok() { "signedint" } else { "long" }))
}

fn arguments(of: &QueueAttributes) -> [(&'static str, Value); 15] {
    [
        (QUEUE_TYPE, text(of.queue_type.map(|it| it.as_str()))),
        ("x-expires", number(of.expires)),
        ("x-message-ttl", number(of.message_ttl)),
        ("x-dead-letter-exchange", text(of.dead_letter_exchange.as_deref())),
        ("x-dead-letter-routing-key", text(of.dead_letter_routing_key.as_deref())),
        ("x-dead-letter-strategy", text(of.dead_letter_strategy.map(|it| it.as_str()))),
        ("x-max-length", number(of.max_length)),
        ("x-max-length-bytes", number(of.max_length_bytes)),
        ("x-max-priority", number(of.max_priority)),
        ("x-overflow", text(of.overflow.map(|it| it.as_str()))),
        ("x-single-active-consumer", of.single_active_consumer.map(|it| (it.to_string(), "bool"))),
        ("x-delivery-limit", number(of.delivery_limit)),
        ("x-consumer-timeout", number(of.consumer_timeout)),
        ("x-order", text(of.order.map(|it| it.as_str()))),
        ("x-delivery-delay", number(of.delay)),
    ]
}

/// Converts the argument name in a denial to the static string that a refusal needs.
pub fn argument_name(argument: &str) -> &'static str {
    let others = [
        "type",
        "durable",
        "auto_delete",
        "internal",
        "exclusive",
        "x-max-age",
        "x-delayed-type",
        "alternate-exchange",
    ];
    let of_queues = arguments(&QueueAttributes::default()).map(|(name, _)| name);
    others.into_iter().chain(of_queues).find(|known| *known == argument).unwrap_or("arguments")
}

/// Returns a denial if two values of an argument differ.
pub(crate) fn differs(kind: KindName, name: &str, argument: &str, received: &Value, current: &Value) -> Option<Answer> {
    let show = |value: &Value| match value {
        None => "none".to_owned(),
        Some((value, _)) if received.is_some() && current.is_some() => format!("'{value}'"),
        Some((value, kind)) => format!("the value '{value}' of type '{kind}'"),
    };
    (received != current).then(|| {
        let (name, argument) = (name.to_owned(), argument.to_owned());
        Answer::Denied(Denied::InequivalentArgument {
            kind,
            name,
            argument,
            received: show(received),
            current: show(current),
        })
    })
}

/// Returns a denial for the first argument that differs from the queue's.
pub(crate) fn arguments_differ(
    name: &str,
    received: &QueueAttributes,
    rules: &QueueRules,
    is_of_topic: bool,
) -> Option<Answer> {
    let known = arguments(&rules.arguments).into_iter().zip(arguments(&rules.ever_of_topic));
    arguments(received).into_iter().zip(known).find_map(|((argument, received), ((_, current), (_, of_topic)))| {
        // A topic changes while programs run, and queues from before level 9 have no type recorded.
        let is_topics = of_topic.is_some() || (is_of_topic && received.is_none());
        let is_unstated = argument == QUEUE_TYPE && (received.is_none() || current.is_none());
        if is_topics || is_unstated { None } else { differs(KindName::Queue, name, argument, &received, &current) }
    })
}
