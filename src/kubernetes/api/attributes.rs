//! The attributes that a queue of a `Topic` and a policy share, and their check.

use std::ops::RangeInclusive;

use ferrymq_core::{DeadLetterStrategy, Order, Overflow};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{TimeSpan, checked_topic::is_text, invalid::Fields, sentence};

/// The pattern of a time that may have milliseconds.
pub(crate) const TIME: &str = "^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?([0-9]{1,12}ms)?$";

/// The pattern of a number of bytes.
pub(crate) const BYTES: &str = r"^[0-9]+(\.[0-9]{1,9})?([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$";

/// The pattern of a name or a routing key.
pub(crate) const ONE_LINE: &str = r"^[^\x00\n\r]*$";

/// Declares the twin of an enum of the admin API, which has a schema, and its conversion.
macro_rules! twin {
    ($(#[$outer:meta])* $name:ident of $other:ident { $($(#[$inner:meta])* $variant:ident,)* }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        $(#[$outer])*
        pub enum $name { $($(#[$inner])* $variant,)* }

        impl From<$name> for $other {
            fn from(word: $name) -> Self {
                match word { $($name::$variant => Self::$variant,)* }
            }
        }
    };
}

/// Adds the attributes to the fields of a struct. With `serde(flatten)` a misspelt field in a file would go unnoticed, and
/// errors would not name their field.
macro_rules! with_attributes {
    ($(#[$($outer:tt)*])* pub struct $name:ident { $($own:tt)* }) => {
        $(#[$($outer)*])*
        pub struct $name {
            $($own)*

            /// How long a message may wait before it is dropped or dead-lettered, such as `30s`, `7d` or `500ms`; at most
            /// `3650d`. A change counts for new messages; among the first attributes of a queue, also for those that wait.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(length(min = 2), regex(pattern = crate::attributes::TIME))]
            pub message_ttl: Option<crate::TimeSpan>,

            /// After so long without a consumer, a get or a declaration by a client, the queue is deleted with its messages;
            /// from `1ms` to `3650d`. The queue of a `Topic` is then declared again, empty, and misses what is published until
            /// then.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(length(min = 2), regex(pattern = crate::attributes::TIME))]
            pub expires: Option<crate::TimeSpan>,

            /// The most messages that are ready. A change acts at once: with `drop-head`, a lower limit removes messages.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(range(min = 0))]
            pub max_length: Option<i64>,

            /// The most bytes of the bodies of messages that are ready, such as `512Mi`.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(regex(pattern = crate::attributes::BYTES))]
            pub max_length_bytes: Option<crate::Quantity>,

            /// What a full queue does. Default: `drop-head`.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub overflow: Option<crate::OverflowSpec>,

            /// The highest priority of messages; a higher one counts as this.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(range(min = 0, max = 255))]
            pub max_priority: Option<i32>,

            /// Where messages go that are rejected, expire, overflow or pass the delivery limit. Default: they are dropped.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub dead_letter: Option<Box<crate::DeadLetterSpec>>,

            /// How many deliveries of a message may fail; after one more it is dropped or dead-lettered. -1 is no limit.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(range(min = -1, max = i32::MAX))]
            pub delivery_limit: Option<i32>,

            /// Only one consumer at a time gets messages; the next takes over when it goes.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub single_active_consumer: Option<bool>,

            /// How long a consumer may leave a delivery unacknowledged before it is cancelled and its messages are requeued,
            /// such as `30m`; from `1ms` to `3650d`.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(length(min = 2), regex(pattern = crate::attributes::TIME))]
            pub consumer_timeout: Option<crate::TimeSpan>,

            /// The order in which messages of one priority are delivered. Default: `fifo`.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub order: Option<crate::OrderSpec>,

            /// How long each message waits before it can be delivered, such as `10s`; at most `366d`. A longer one counts only for new
            /// messages.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(length(min = 2), regex(pattern = crate::attributes::TIME))]
            pub delay: Option<crate::TimeSpan>,
        }

        impl $name {
            /// Checks the attributes, and returns them as the admin API takes them.
            pub(crate) fn attributes(&self, fields: &mut crate::invalid::Fields<'_>) -> ferrymq_admin_api::Attributes {
                use ferrymq_core::{MAX_DELAY, MAX_TTL};

                use crate::{attributes::within, sentence::*};

                let dead_letter = self.dead_letter.as_deref().inspect(|it| it.check(fields));
                let (bytes, timeout) = (self.max_length_bytes.as_ref(), self.consumer_timeout.as_ref());
                fields.require("deliveryLimit", self.delivery_limit.is_none_or(|limit| limit >= -1), DELIVERY_LIMIT);
                ferrymq_admin_api::Attributes {
                    queue_type: None,
                    message_ttl: fields.convert("messageTtl", self.message_ttl.as_ref(), MESSAGE_TTL, within(0..=MAX_TTL)),
                    expires: fields.convert("expires", self.expires.as_ref(), TIMEOUT, within(1..=MAX_TTL)),
                    max_length: fields.limit("maxLength", self.max_length),
                    max_length_bytes: fields.convert("maxLengthBytes", bytes, MAX_LENGTH_BYTES, |it| it.bytes().ok()),
                    overflow: self.overflow.map(Into::into),
                    max_priority: fields.convert("maxPriority", self.max_priority, MAX_PRIORITY, |it| it.try_into().ok()),
                    dead_letter_exchange: dead_letter.map(|it| it.exchange.clone()),
                    dead_letter_routing_key: dead_letter.and_then(|it| it.routing_key.clone()),
                    dead_letter_strategy: dead_letter.and_then(|it| it.strategy).map(Into::into),
                    delivery_limit: self.delivery_limit.map(i64::from),
                    single_active_consumer: self.single_active_consumer,
                    consumer_timeout: fields.convert("consumerTimeout", timeout, TIMEOUT, within(1..=MAX_TTL)),
                    order: self.order.map(Into::into),
                    delay: fields.convert("delay", self.delay.as_ref(), DELAY, within(0..=MAX_DELAY)),
                }
            }
        }
    };
}

pub(crate) use {twin, with_attributes};

/// Returns a conversion of times to milliseconds within these bounds.
pub(crate) fn within(bounds: RangeInclusive<u64>) -> impl FnOnce(&TimeSpan) -> Option<u64> {
    move |time| time.milliseconds().filter(|milliseconds| bounds.contains(milliseconds))
}

/// Where dead letters go.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeadLetterSpec {
    /// An exchange of the same virtual host. The empty name is the default exchange, where `routingKey` names a queue.
    #[schemars(length(max = 255), regex(pattern = ONE_LINE))]
    pub exchange: String,

    /// The routing key of dead letters. Default: the keys that they were published with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255), regex(pattern = ONE_LINE))]
    pub routing_key: Option<String>,

    /// What becomes of a dead letter that no queue takes. Default: `at-most-once`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy: Option<DeadLetterStrategySpec>,
}

impl DeadLetterSpec {
    pub(crate) fn check(&self, fields: &mut Fields<'_>) {
        fields.require("deadLetter.exchange", is_text(&self.exchange), sentence::EXCHANGE);
        fields.require("deadLetter.routingKey", self.routing_key.as_deref().is_none_or(is_text), sentence::ROUTING_KEY);
    }
}

twin! {
    /// What becomes of a dead letter that no queue takes.
    #[serde(rename_all = "kebab-case")]
    DeadLetterStrategySpec of DeadLetterStrategy {
        /// It is dropped and counted.
        AtMostOnce,
        /// It is kept and tried again.
        AtLeastOnce,
    }
}

twin! {
    /// What a full queue does.
    #[serde(rename_all = "kebab-case")]
    OverflowSpec of Overflow {
        /// It drops or dead-letters the message that would be delivered next.
        DropHead,
        /// It refuses the new message.
        RejectPublish,
        /// It refuses the new message, and dead-letters it.
        RejectPublishDlx,
    }
}

twin! {
    /// The order in which messages of one priority are delivered.
    #[serde(rename_all = "lowercase")]
    OrderSpec of Order {
        /// The oldest first.
        Fifo,
        /// The newest first.
        Lifo,
    }
}
