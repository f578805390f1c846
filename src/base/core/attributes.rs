//! The rules of a queue, as arguments, policies and `Topic` resources set them.

use serde::{Deserialize, Serialize};

/// The longest time to live, in milliseconds: ten years, as in RabbitMQ.
pub const MAX_TTL: u64 = 315_360_000_000;

/// The longest delay, in milliseconds: a year of 366 days.
pub const MAX_DELAY: u64 = 366 * 24 * 60 * 60 * 1000;

/// Defines an enum whose variants have names in arguments and policies. It is stored by position, so add new variants
/// last.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$of_variant:meta])* $variant:ident = $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum $name { $($(#[$of_variant])* #[serde(rename = $word)] $variant,)* }

        impl $name {
            /// Returns the name used in arguments and policies.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word,)* }
            }

            /// Returns the variant named `word`, if any.
            #[must_use]
            pub fn from_word(word: &str) -> Option<Self> {
                match word { $($word => Some(Self::$variant),)* _ => None }
            }
        }
    };
}

words! {
    /// Which of RabbitMQ's defaults a queue has. Both types are replicated and synced alike.
    QueueType {
        /// No delivery limit, and priorities only on request.
        Classic = "classic",
        /// A delivery limit of 20, priorities from 0 to 31, and a consumer timeout of 30 minutes.
        Quorum = "quorum",
    }
}

words! {
    /// What a full queue does.
    Overflow {
        /// It drops or dead-letters the message that would be delivered next.
        DropHead = "drop-head",
        /// It refuses the new message.
        RejectPublish = "reject-publish",
        /// It refuses the new message, and dead-letters it.
        RejectPublishDlx = "reject-publish-dlx",
    }
}

words! {
    /// What happens to a dead letter that no queue accepts. An accepted one arrives exactly once with either strategy.
    DeadLetterStrategy {
        /// It is dropped and counted.
        AtMostOnce = "at-most-once",
        /// It is kept and tried again.
        AtLeastOnce = "at-least-once",
    }
}

words! {
    /// The order in which messages of one priority are delivered.
    Order {
        /// The oldest first.
        Fifo = "fifo",
        /// The newest first.
        Lifo = "lifo",
    }
}

/// Defines the struct and its stored form, a list of tagged fields. Tags are positional, so add new fields last.
macro_rules! attributes {
    ($($(#[$doc:meta])* $field:ident as $tag:ident: $kind:ty,)*) => {
        /// The rules of a queue. A field is `None` if it is not set.
        #[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
        #[serde(from = "Vec<Attribute>", into = "Vec<Attribute>")]
        pub struct QueueAttributes { $($(#[$doc])* pub $field: Option<$kind>,)* }

        #[derive(Serialize, Deserialize)]
        enum Attribute { $($tag($kind),)* }

        impl From<QueueAttributes> for Vec<Attribute> {
            fn from(all: QueueAttributes) -> Self {
                [$(all.$field.map(Attribute::$tag),)*].into_iter().flatten().collect()
            }
        }

        impl From<Vec<Attribute>> for QueueAttributes {
            fn from(list: Vec<Attribute>) -> Self {
                let mut all = Self::default();
                for attribute in list {
                    match attribute { $(Attribute::$tag(value) => all.$field = Some(value),)* }
                }
                all
            }
        }

        impl QueueAttributes {
            /// Fills the unset attributes from `other`.
            #[must_use]
            pub fn or(self, other: Self) -> Self {
                Self { $($field: self.$field.or(other.$field),)* }
            }
        }
    };
}

attributes! {
    /// Selects the defaults. Classic if unset.
    queue_type as QueueType: QueueType,
    /// Milliseconds after which a message that waits expires, up to [`MAX_TTL`].
    message_ttl as MessageTtl: u64,
    /// Milliseconds without a consumer, a declaration or a get after which the queue is deleted, from 1 to [`MAX_TTL`].
    expires as Expires: u64,
    /// The maximum number of ready messages.
    max_length as MaxLength: u64,
    /// The maximum total body size of ready messages, in bytes.
    max_length_bytes as MaxLengthBytes: u64,
    /// What happens when a length limit is exceeded. Drop-head if unset.
    overflow as Overflow: Overflow,
    /// The highest priority; a higher one counts as this.
    max_priority as MaxPriority: u8,
    /// Where dead letters are published; the empty name is the default exchange.
    dead_letter_exchange as DeadLetterExchange: String,
    /// The routing key of dead letters. If unset, they keep their own keys.
    dead_letter_routing_key as DeadLetterRoutingKey: String,
    /// What happens to a dead letter that no queue accepts. At-most-once if unset.
    dead_letter_strategy as DeadLetterStrategy: DeadLetterStrategy,
    /// Failed deliveries beyond which a message is dropped or dead-lettered; a negative number is no limit.
    delivery_limit as DeliveryLimit: i64,
    /// Only one consumer at a time gets messages.
    single_active_consumer as SingleActiveConsumer: bool,
    /// Milliseconds for which a consumer may leave a delivery unsettled.
    consumer_timeout as ConsumerTimeout: u64,
    /// The delivery order. FIFO if unset.
    order as Order: Order,
    /// Milliseconds for which each message waits before it is ready, up to [`MAX_DELAY`].
    delay as Delay: u64,
}

impl QueueAttributes {
    /// Whether no attribute is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
