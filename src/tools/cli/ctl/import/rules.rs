//! Decides what may be published to a queue whose rules in FerryMQ remove messages. Pure.
//!
//! A TTL restarts in FerryMQ, so with the same rules no message expires earlier than it would have in RabbitMQ.

use ferrymq_admin_api::{Attributes, DeadLetterStrategy, Overflow};
use serde_json::Value;

use super::{definitions::USUAL_DELIVERY_LIMIT, plan::NewQueue};

/// The rules of a queue in FerryMQ, as far as they are known.
#[derive(Debug)]
pub(super) struct Rules {
    attributes: Attributes,
    /// Expired messages are treated as in RabbitMQ. If not, messages are moved without their `expiration`.
    pub(super) keeps_expiration: bool,
    /// The failed deliveries that a message survives.
    pub(super) delivery_limit: Option<u64>,
}

/// A number of messages, and the bytes of their bodies.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Amount {
    pub(super) messages: u64,
    pub(super) bytes: u64,
}

impl Rules {
    /// Takes what the admin API says is `in_force`. Without that it assumes the worse: that the limits of RabbitMQ's policies
    /// were set in FerryMQ too, and their dead-letter exchange and key were not.
    pub(super) fn new(queue: &NewQueue, in_force: Option<Attributes>) -> Self {
        let delivery_limit = match &in_force {
            Some(attributes) => attributes.delivery_limit.and_then(|limit| u64::try_from(limit).ok()),
            None => queue.delivery_limit.into_iter().chain(queue.is_quorum.then_some(USUAL_DELIVERY_LIMIT)).min(),
        };
        let argument = |name: &str| queue.arguments.get(name).and_then(Value::as_str).map(str::to_owned);
        let attributes = in_force.unwrap_or_else(|| Attributes {
            dead_letter_exchange: argument("x-dead-letter-exchange"),
            dead_letter_routing_key: argument("x-dead-letter-routing-key"),
            ..queue.in_rabbitmq.clone()
        });
        let before = &queue.in_rabbitmq;
        let is_same_route = before.dead_letter_exchange == attributes.dead_letter_exchange
            && before.dead_letter_routing_key == attributes.dead_letter_routing_key
            && !queue.lacks_dead_letter_route;
        Self { attributes, keeps_expiration: before.dead_letter_exchange.is_none() || is_same_route, delivery_limit }
    }

    pub(super) fn has_ttl(&self) -> bool {
        self.attributes.message_ttl.is_some()
    }

    /// Checks that no TTL or queue expiry drops a message that RabbitMQ would keep or dead-letter.
    pub(super) fn check_times(&self, in_rabbitmq: &Attributes) -> Result<(), &'static str> {
        let is_shorter = |here: Option<u64>, there: Option<u64>| here.unwrap_or(u64::MAX) < there.unwrap_or(u64::MAX);
        if is_shorter(self.attributes.message_ttl, in_rabbitmq.message_ttl)
            || is_shorter(self.attributes.expires, in_rabbitmq.expires)
        {
            return Err(
                "a Topic or a policy gives it a shorter messageTtl or expires than it has in RabbitMQ; take that out \
                        until the backlog is consumed",
            );
        }
        if self.has_ttl() && !self.keeps_expiration {
            return Err(
                "they expire, and their dead letters would not go where they go in RabbitMQ, as a policy, an exchange \
                        or a queue on that way is not carried over; give --with-admin for policies, set the same deadLetter \
                        in its Topic, or let them expire there",
            );
        }
        Ok(())
    }

    /// Returns how many more messages fit into the queue when it has `ready` messages.
    pub(super) fn room(&self, ready: u64) -> u64 {
        self.attributes.max_length.map_or(u64::MAX, |most| most.saturating_sub(ready))
    }

    /// Checks that `more` fits. AMQP reports no byte counts, so a queue's size is known only while it holds no more
    /// than `ours`, which the import has published since the queue was empty.
    pub(super) fn check_length(&self, ready: u64, ours: Amount, more: Amount) -> Result<(), &'static str> {
        if more.messages > self.room(ready) {
            return Err("it has reached its maximum length; let its consumers make room");
        }
        if self
            .attributes
            .max_length_bytes
            .is_some_and(|most| ready > ours.messages || ours.bytes.saturating_add(more.bytes) > most)
        {
            return Err(
                "it may exceed its maximum length in bytes; let its consumers empty it, or lower --window if it is empty",
            );
        }
        Ok(())
    }
}

/// Returns the names and values of the attributes that a queue needs beside those `in_force`, to drop no more than in RabbitMQ.
pub(super) fn missing_safeguards(queue: &NewQueue, in_force: &Attributes) -> Vec<(&'static str, String)> {
    let (mut missing, present) = (safeguards(&queue.in_rabbitmq), safeguards(in_force));
    missing.retain(|it| !present.contains(it));
    let limit = in_force.delivery_limit.and_then(|limit| u64::try_from(limit).ok());
    if limit.is_some_and(|limit| queue.delivery_limit.is_none_or(|before| limit < before)) {
        let before = queue.delivery_limit.and_then(|limit| limit.try_into().ok()).unwrap_or(-1);
        missing.extend(Attributes { delivery_limit: Some(before), ..Attributes::default() }.entries());
    }
    missing
}

/// Returns the names and values of those attributes that keep a queue from dropping messages.
fn safeguards(of: &Attributes) -> Vec<(&'static str, String)> {
    let has_exchange = of.dead_letter_exchange.is_some();
    let kept = Attributes {
        overflow: of.overflow.filter(|it| *it != Overflow::DropHead),
        dead_letter_exchange: of.dead_letter_exchange.clone(),
        dead_letter_routing_key: of.dead_letter_routing_key.clone().filter(|_| has_exchange),
        dead_letter_strategy: of
            .dead_letter_strategy
            .filter(|it| has_exchange && *it == DeadLetterStrategy::AtLeastOnce),
        ..Attributes::default()
    };
    kept.entries()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attributes(json: &str) -> Attributes {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_lower_delivery_limit_than_in_rabbitmq_is_reported() {
        for (before, now, wanted) in [
            (None, Some(20), Some("-1")),
            (Some(50), Some(20), Some("50")),
            (Some(20), Some(20), None),
            (Some(20), Some(-1), None),
            (None, None, None),
        ] {
            let queue = NewQueue { delivery_limit: before, ..NewQueue::default() };
            let missing = missing_safeguards(&queue, &Attributes { delivery_limit: now, ..Attributes::default() });
            assert_eq!(missing.first().map(|(_, value)| value.as_str()), wanted, "{before:?} and {now:?}");
        }
    }

    #[test]
    fn nothing_expires_earlier_than_in_rabbitmq_or_without_its_dead_letters() {
        let (brief, retry) = (r#"{"messageTtl":5}"#, r#"{"messageTtl":5,"deadLetterExchange":"work"}"#);
        let keyed = r#"{"messageTtl":5,"deadLetterExchange":"work","deadLetterRoutingKey":"again"}"#;
        for (in_rabbitmq, in_force, is_moved, keeps_expiration) in [
            (brief, None, true, true),
            ("{}", Some(brief), false, true),
            (r#"{"expires":9}"#, Some(r#"{"expires":8}"#), false, true),
            (retry, Some(retry), true, true),
            (retry, Some(brief), false, false),
            (keyed, Some(keyed), true, true),
            (keyed, Some(retry), false, false),
            (retry, None, false, false),
            (retry, Some("{}"), true, false),
        ] {
            let queue = NewQueue { in_rabbitmq: attributes(in_rabbitmq), ..NewQueue::default() };
            let rules = Rules::new(&queue, in_force.map(attributes));
            let found = (rules.check_times(&queue.in_rabbitmq).is_ok(), rules.keeps_expiration);
            assert_eq!(found, (is_moved, keeps_expiration), "{in_rabbitmq}, {in_force:?}");
        }
    }

    #[test]
    fn a_queue_is_filled_to_its_limits_and_no_further() {
        let rules = Rules::new(&NewQueue::default(), Some(attributes(r#"{"maxLength":5,"maxLengthBytes":50}"#)));
        let ours = Amount { messages: 3, bytes: 30 };
        let fits = |ready, messages, bytes| rules.check_length(ready, ours, Amount { messages, bytes }).is_ok();
        assert!(fits(3, 2, 20) && !fits(3, 3, 20) && !fits(3, 2, 21));
        assert!(!fits(4, 1, 1), "the size of somebody else's message is not known");
    }
}
