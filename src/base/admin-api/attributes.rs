//! The attributes of a queue as JSON, and those that are in force.

use ferrymq_core::{DeadLetterStrategy, Order, Overflow, QueueAttributes, QueueType};
use serde::{Deserialize, Serialize};

/// Declares the struct and its conversions. Each field has its name in resources, and a function that shows its value.
macro_rules! attributes {
    ($($(#[$doc:meta])* $field:ident: $kind:ty = $name:literal by $show:expr,)*) => {
        /// [`QueueAttributes`] as a JSON object, so that a reader can ignore unknown fields. An unset attribute is
        /// `None`.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub struct Attributes {
            $($(#[$doc])* #[serde(default, skip_serializing_if = "Option::is_none")] pub $field: Option<$kind>,)*
        }

        impl From<QueueAttributes> for Attributes {
            fn from(all: QueueAttributes) -> Self {
                Self { $($field: all.$field,)* }
            }
        }

        impl From<Attributes> for QueueAttributes {
            fn from(all: Attributes) -> Self {
                Self { $($field: all.$field,)* }
            }
        }

        impl Attributes {
            /// Returns name and value of those that are set, as resources write them: `("messageTtl", "1m30s")`.
            #[must_use]
            pub fn entries(&self) -> Vec<(&'static str, String)> {
                let all = self.clone();
                [$(all.$field.map($show).map(|value| ($name, String::from(value))),)*].into_iter().flatten().collect()
            }
        }
    };
}

attributes! {
    /// The queue type, which selects the defaults. Resources and policies do not set it.
    queue_type: QueueType = "queueType" by QueueType::as_str,
    /// Milliseconds after which a message that waits expires.
    message_ttl: u64 = "messageTtl" by time,
    /// Milliseconds without use after which the queue is deleted.
    expires: u64 = "expires" by time,
    /// The maximum number of ready messages.
    max_length: u64 = "maxLength" by plain,
    /// The maximum total bytes of the bodies of ready messages.
    max_length_bytes: u64 = "maxLengthBytes" by plain,
    /// What a full queue does.
    overflow: Overflow = "overflow" by Overflow::as_str,
    /// The highest priority.
    max_priority: u8 = "maxPriority" by plain,
    /// Where dead letters are published; the empty name is the default exchange.
    dead_letter_exchange: String = "deadLetter.exchange" by plain,
    /// The routing key of dead letters.
    dead_letter_routing_key: String = "deadLetter.routingKey" by plain,
    /// What becomes of a dead letter that no queue takes.
    dead_letter_strategy: DeadLetterStrategy = "deadLetter.strategy" by DeadLetterStrategy::as_str,
    /// Failed deliveries beyond which a message is removed; a negative number is no limit.
    delivery_limit: i64 = "deliveryLimit" by plain,
    /// Only one consumer at a time gets messages.
    single_active_consumer: bool = "singleActiveConsumer" by plain,
    /// Milliseconds for which a delivery may stay unsettled.
    consumer_timeout: u64 = "consumerTimeout" by time,
    /// The order of deliveries.
    order: Order = "order" by Order::as_str,
    /// Milliseconds for which each message waits before it is ready.
    delay: u64 = "delay" by time,
}

impl Attributes {
    /// Returns whether nothing is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the attributes in the form that [`QueueInTopic`](crate::QueueInTopic) uses: `None` if nothing is set.
    #[must_use]
    pub fn boxed(self) -> Option<Box<Self>> {
        (!self.is_empty()).then(|| Box::new(self))
    }
}

/// The effective attributes and policies of a queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Effective {
    /// The result of its arguments, its topic, both policies and the defaults of its type.
    pub attributes: Attributes,
    /// The policy that applies to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The operator policy that applies to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator_policy: Option<String>,
    /// Its attributes name a dead-letter exchange that does not exist.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dead_letter_exchange_missing: bool,
}

impl Effective {
    /// Returns the form that [`QueueView`](crate::QueueView) uses: `None` if nothing is set.
    #[must_use]
    pub fn boxed(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }
}

fn plain(value: impl ToString) -> String {
    value.to_string()
}

fn time(mut milliseconds: u64) -> String {
    let mut text = String::new();
    for (unit, length) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)] {
        if milliseconds >= length {
            text.push_str(&format!("{}{unit}", milliseconds / length));
            milliseconds %= length;
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}
