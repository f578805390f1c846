//! What RabbitMQ says is declared, as far as it matters here.

use serde::Deserialize;
use serde_json::{Map, Value};

/// The delivery limit of a quorum queue that was given none, since RabbitMQ 4.
const USUAL_DELIVERY_LIMIT: u64 = 20;

/// All of a virtual host.
#[derive(Debug, Default)]
pub(super) struct Definitions {
    pub(super) exchanges: Vec<Exchange>,
    pub(super) queues: Vec<Queue>,
    pub(super) bindings: Vec<Binding>,
    /// Not known where the user may not see them.
    pub(super) policies: Option<Vec<Policy>>,
    /// Likewise, or where the API does not tell of them.
    pub(super) operator_policies: Option<Vec<Policy>>,
    /// Not known where the user may not see them.
    pub(super) users: Option<Vec<User>>,
    /// Likewise.
    pub(super) permissions: Option<Vec<Permission>>,
    /// Likewise, or where the API does not tell of them.
    pub(super) topic_permissions: Option<Vec<TopicPermission>>,
}

/// An exchange.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Exchange {
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) durable: bool,
    pub(super) auto_delete: bool,
    pub(super) internal: bool,
    #[serde(default)]
    pub(super) arguments: Map<String, Value>,
    /// Messages that wait in one of the type `x-delayed-message`, at the node that answers; not told before RabbitMQ 3.7.
    #[serde(default)]
    pub(super) messages_delayed: Option<u64>,
}

/// A queue.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Queue {
    pub(super) name: String,
    #[serde(rename = "type", default = "classic")]
    pub(super) kind: String,
    pub(super) durable: bool,
    pub(super) auto_delete: bool,
    #[serde(default)]
    pub(super) exclusive: bool,
    #[serde(default)]
    pub(super) arguments: Map<String, Value>,
    /// Messages, some seconds ago; not known of a queue that was just made or is down, nor where statistics are turned off.
    #[serde(default)]
    pub(super) messages: Option<u64>,
    /// Bytes of their bodies; 0 where that is not known.
    #[serde(default)]
    pub(super) message_bytes: u64,
    /// How often a quorum queue hands out a message before it drops it; a text where there is no limit.
    #[serde(default)]
    pub(super) delivery_limit: Value,
    /// What policies say of it.
    #[serde(default)]
    pub(super) effective_policy_definition: Value,
}

impl Queue {
    /// Whether its messages expire and are dead-lettered then, by its arguments or by policies. The exchange for that can be
    /// the default one, whose name is empty.
    pub(super) fn passes_on_what_expires(&self) -> bool {
        self.is_given("message-ttl") && self.is_given("dead-letter-exchange")
    }

    /// Whether RabbitMQ deletes it, with its messages, once nobody has used it for a while.
    pub(super) fn expires(&self) -> bool {
        self.is_given("expires")
    }

    /// Whether a policy gives it this key, or it has the argument of that name.
    fn is_given(&self, key: &str) -> bool {
        self.arguments.contains_key(&format!("x-{key}")) || self.effective_policy_definition.get(key).is_some()
    }

    /// The lowest delivery limit that is told, or the usual one where nothing is: its statistics do not always have one.
    pub(super) fn lowest_delivery_limit(&self) -> Option<u64> {
        let by_policy = self.effective_policy_definition.get("delivery-limit").filter(|_| self.kind == "quorum");
        let told = [Some(&self.delivery_limit), self.arguments.get("x-delivery-limit"), by_policy];
        if told.into_iter().flatten().all(Value::is_null) {
            return (self.kind == "quorum").then_some(USUAL_DELIVERY_LIMIT);
        }
        told.into_iter().flatten().filter_map(Value::as_u64).min()
    }
}

fn classic() -> String {
    "classic".to_owned()
}

/// A binding.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Binding {
    pub(super) source: String,
    pub(super) destination: String,
    pub(super) destination_type: String,
    pub(super) routing_key: String,
}

/// A policy.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Policy {
    pub(super) name: String,
    pub(super) pattern: String,
    pub(super) definition: Map<String, Value>,
}

/// A user.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct User {
    pub(super) name: String,
}

/// What a user may do in the virtual host.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Permission {
    pub(super) user: String,
    pub(super) configure: String,
    pub(super) write: String,
    pub(super) read: String,
}

/// To which routing keys of a topic exchange a user is kept.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct TopicPermission {
    pub(super) user: String,
    pub(super) exchange: String,
    pub(super) write: String,
    pub(super) read: String,
}
