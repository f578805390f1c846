//! The arguments that declare a queue: the inverse of [`of_queue`](crate::arguments::of_queue).

use ferrymq_core::{QueueAttributes, QueueDeclaration};
use ferrymq_overseer::Table as Object;
use serde_json::Value as Json;

use crate::arguments::span_text;

pub(super) fn arguments(queue: &QueueDeclaration) -> Object {
    let mut arguments = Object::new();
    let mut put = |name: &str, value: Option<Json>| arguments.extend(value.map(|value| (name.to_owned(), value)));
    if let Some(log) = queue.log {
        put("x-queue-type", Some("stream".into()));
        put("x-initial-cluster-size", queue.mirrors.map(Json::from));
        put("x-max-age", log.age.map(|age| span_text(age).into()));
        put("x-max-length-bytes", log.bytes.map(Json::from));
        return arguments;
    }
    // Every field is named, so that a new attribute cannot be forgotten here.
    let QueueAttributes {
        queue_type,
        message_ttl,
        expires,
        max_length,
        max_length_bytes,
        overflow,
        max_priority,
        dead_letter_exchange,
        dead_letter_routing_key,
        dead_letter_strategy,
        delivery_limit,
        single_active_consumer,
        consumer_timeout,
        order,
        delay,
    } = queue.attributes.clone();
    put("x-queue-type", queue_type.map(|word| word.as_str().into()));
    put("x-message-ttl", message_ttl.map(Json::from));
    put("x-expires", expires.map(Json::from));
    put("x-max-length", max_length.map(Json::from));
    put("x-max-length-bytes", max_length_bytes.map(Json::from));
    put("x-overflow", overflow.map(|word| word.as_str().into()));
    put("x-max-priority", max_priority.map(Json::from));
    put("x-dead-letter-exchange", dead_letter_exchange.map(Json::from));
    put("x-dead-letter-routing-key", dead_letter_routing_key.map(Json::from));
    put("x-dead-letter-strategy", dead_letter_strategy.map(|word| word.as_str().into()));
    put("x-delivery-limit", delivery_limit.map(Json::from));
    put("x-single-active-consumer", single_active_consumer.map(Json::from));
    put("x-consumer-timeout", consumer_timeout.map(Json::from));
    put("x-order", order.map(|word| word.as_str().into()));
    put("x-delivery-delay", delay.map(Json::from));
    put("x-quorum-initial-group-size", queue.mirrors.map(Json::from));
    arguments
}
