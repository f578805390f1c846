//! One policy: its keys, and what it applies to. These types are stored by position: new variants come last.

use ferrymq_core::{DeadLetterStrategy, ExchangeName, Overflow, QueueAttributes, QueueType};
use serde::{Deserialize, Serialize};

use crate::{
    attributes::check_attributes,
    pattern::{MOST_CHARACTERS, Pattern},
};

/// Keys that tune RabbitMQ's storage or placement. They are accepted, and do nothing.
const WITHOUT_EFFECT: [&str; 7] = [
    "queue-mode",
    "queue-version",
    "queue-leader-locator",
    "queue-master-locator",
    "max-in-memory-length",
    "max-in-memory-bytes",
    "target-group-size",
];

/// At most one policy of each kind applies to a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PolicyKind {
    /// It sets attributes of queues, or the alternate of exchanges.
    Regular,
    /// It caps the limits of queues, whatever else sets them.
    Operator,
}

/// What a policy applies to. None applies to a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplyTo {
    /// Exchanges and queues.
    All,
    /// Exchanges.
    Exchanges,
    /// Queues of both types.
    Queues,
    /// Classic queues, and those without a type.
    ClassicQueues,
    /// Quorum queues.
    QuorumQueues,
}

/// A policy or an operator policy. Its virtual host, kind and name identify it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The virtual host.
    pub virtual_host: String,
    /// Whether it is an operator policy.
    pub kind: PolicyKind,
    /// Its name.
    pub name: String,
    /// A regular expression for names. Unlike in a permission, the empty one matches all.
    pub pattern: String,
    /// What it applies to.
    pub apply_to: ApplyTo,
    /// The highest wins; among equals, the first by name.
    pub priority: i64,
    /// What it sets for queues.
    pub attributes: QueueAttributes,
    /// What it sets for exchanges.
    pub alternate_exchange: Option<String>,
}

/// The kind of object for which a policy is looked up.
#[derive(Clone, Copy)]
pub(crate) enum Object {
    Exchange,
    Queue(QueueType),
}

impl Policy {
    /// Checks it before it is proposed. This compiles the pattern, which no command does.
    ///
    /// # Errors
    ///
    /// A sentence that says what is wrong.
    pub fn check(&self) -> Result<(), String> {
        self.check_without_compiling()?;
        Pattern::new(&self.pattern)
            .map(drop)
            .map_err(|why| format!("policy '{}' in vhost '{}': invalid pattern: {why}", self.name, self.virtual_host))
    }

    pub(crate) fn check_without_compiling(&self) -> Result<(), String> {
        let checked = if self.name.is_empty() || ExchangeName::new(self.name.as_str()).is_err() {
            Err("a name must have 1 to 255 bytes, and no line break".to_owned())
        } else if self.pattern.chars().count() > MOST_CHARACTERS {
            Err(format!("the pattern has more than {MOST_CHARACTERS} characters"))
        } else if let Some(Err(why)) = self.alternate_exchange.as_deref().map(ExchangeName::new) {
            Err(format!("the alternate exchange is invalid: {why}"))
        } else if self.kind == PolicyKind::Operator
            && (self.apply_to == ApplyTo::Exchanges || self.alternate_exchange.is_some())
        {
            Err("an operator policy applies only to queues".to_owned())
        } else if self.kind == PolicyKind::Operator
            && (self.attributes.dead_letter_exchange.is_some()
                || self.attributes.dead_letter_routing_key.is_some()
                || self.attributes.dead_letter_strategy.is_some())
        {
            // Policies are merged by attribute, so the exchange of one would get the routing key of the other.
            Err("an operator policy takes no dead-letter settings; put them into a regular policy".to_owned())
        } else {
            check_attributes(&self.attributes)
        };
        checked.map_err(|why| format!("policy '{:.255}' in vhost '{:.255}': {why}", self.name, self.virtual_host))
    }

    /// Sets what one of RabbitMQ's keys stands for. A number is given in digits.
    ///
    /// # Errors
    ///
    /// An error message, if the key is not supported or the value is invalid for it.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let invalid = || format!("'{value}' is no valid value for {key}");
        let count = || value.parse::<u64>().map(Some).map_err(|_| invalid());
        let all = &mut self.attributes;
        match key {
            "message-ttl" => all.message_ttl = count()?,
            "expires" => all.expires = count()?,
            "max-length" => all.max_length = count()?,
            "max-length-bytes" => all.max_length_bytes = count()?,
            "consumer-timeout" => all.consumer_timeout = count()?,
            "delivery-limit" => all.delivery_limit = Some(value.parse().map_err(|_| invalid())?),
            "overflow" => all.overflow = Some(Overflow::from_word(value).ok_or_else(invalid)?),
            "dead-letter-exchange" => all.dead_letter_exchange = Some(value.to_owned()),
            "dead-letter-routing-key" => all.dead_letter_routing_key = Some(value.to_owned()),
            "dead-letter-strategy" => {
                all.dead_letter_strategy = Some(DeadLetterStrategy::from_word(value).ok_or_else(invalid)?)
            }
            "alternate-exchange" => self.alternate_exchange = Some(value.to_owned()),
            _ if WITHOUT_EFFECT.contains(&key) => {}
            _ => return Err(format!("the policy key '{key}' is not supported")),
        }
        Ok(())
    }

    pub(crate) fn alternate(&self) -> Option<&str> {
        self.alternate_exchange.as_deref()
    }

    /// A classic queue ignores a whole policy that has a quorum-only key, as in RabbitMQ.
    pub(crate) fn is_for(&self, object: Object) -> bool {
        let needs_quorum = self.attributes.delivery_limit.is_some() || self.attributes.dead_letter_strategy.is_some();
        match (object, self.apply_to) {
            (Object::Exchange, ApplyTo::All | ApplyTo::Exchanges)
            | (Object::Queue(QueueType::Quorum), ApplyTo::All | ApplyTo::Queues | ApplyTo::QuorumQueues) => true,
            (Object::Queue(QueueType::Classic), ApplyTo::All | ApplyTo::Queues | ApplyTo::ClassicQueues) => {
                !needs_quorum
            }
            _ => false,
        }
    }
}
