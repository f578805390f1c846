//! The parts of RabbitMQ's definitions that an import needs.

use ferrymq_server::Pattern;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::ctl::policies::CLASSIC_KEYS;

/// The delivery limit of a quorum queue that was given none, since RabbitMQ 4.
pub(super) const USUAL_DELIVERY_LIMIT: u64 = 20;

/// The definitions of a virtual host.
#[derive(Debug, Default)]
pub(super) struct Definitions {
    pub(super) exchanges: Vec<Exchange>,
    pub(super) queues: Vec<Queue>,
    pub(super) bindings: Vec<Binding>,
    /// `None` if the user may not see them.
    pub(super) policies: Option<Vec<Policy>>,
    /// `None` if the user may not see them, or the API does not report them.
    pub(super) operator_policies: Option<Vec<Policy>>,
    /// `None` if the user may not see them.
    pub(super) users: Option<Vec<User>>,
    /// Likewise.
    pub(super) permissions: Option<Vec<Permission>>,
    /// `None` if the user may not see them, or the API does not report them.
    pub(super) topic_permissions: Option<Vec<TopicPermission>>,
    /// Likewise.
    pub(super) user_limits: Option<Vec<Limits>>,
    /// Likewise.
    pub(super) host_limits: Option<Vec<Limits>>,
    pub(super) default_queue_type: Option<String>,
    /// RabbitMQ is older than 4, or does not say: its quorum queues may have no default delivery limit.
    pub(super) may_predate_4: bool,
}

impl Definitions {
    /// Computes the effective policy of queues for which RabbitMQ does not report it, as when its statistics are off.
    pub(super) fn apply_policies(&mut self) {
        let kinds = [&self.policies, &self.operator_policies].map(|policies| {
            let compiled = policies.iter().flatten().filter_map(|it| Some((it, Pattern::new(&it.pattern).ok()?)));
            compiled.collect::<Vec<_>>()
        });
        for queue in &mut self.queues {
            if queue.effective_policy_definition.as_object().is_some_and(|given| !given.is_empty()) {
                continue;
            }
            let mut given = Map::new();
            for policies in &kinds {
                let matching = policies.iter().filter(|(policy, pattern)| {
                    policy.is_for(queue) && (policy.pattern.is_empty() || pattern.matches(&queue.name))
                });
                let Some((policy, _)) = matching.rev().max_by_key(|(policy, _)| policy.priority) else { continue };
                for (key, value) in &policy.definition {
                    let lower = given.get(key).into_iter().chain([value]).filter_map(Value::as_u64).min();
                    given.insert(key.clone(), lower.map_or_else(|| value.clone(), Value::from));
                }
            }
            queue.effective_policy_definition = given.into();
        }
    }
}

/// The limits of a user or a virtual host.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Limits {
    #[serde(default)]
    pub(super) user: String,
    value: Value,
}

impl Limits {
    /// Returns the limit `key`. A negative number means no limit.
    pub(super) fn get(&self, key: &str) -> Option<u32> {
        u32::try_from(self.value.get(key)?.as_u64()?).ok()
    }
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
    /// The messages waiting in an `x-delayed-message` exchange on the answering node. Not reported before RabbitMQ 3.7.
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
    /// The message count, a few seconds old. Unknown if the queue is new or down, or if statistics are off.
    #[serde(default)]
    pub(super) messages: Option<u64>,
    /// The total bytes of message bodies; 0 if unknown.
    #[serde(default)]
    pub(super) message_bytes: u64,
    /// How often a quorum queue delivers a message before it drops it; a string if there is no limit.
    #[serde(default)]
    pub(super) delivery_limit: Value,
    /// The settings that policies give it.
    #[serde(default)]
    pub(super) effective_policy_definition: Value,
}

impl Queue {
    /// Whether its messages expire and are dead-lettered then, by its arguments or by policies. The exchange for that can be
    /// the default one, whose name is empty.
    pub(super) fn passes_on_what_expires(&self) -> bool {
        self.limit("message-ttl").is_some() && self.text("dead-letter-exchange").is_some()
    }

    /// Returns the lower of the argument and what policies give for a key.
    pub(super) fn limit(&self, key: &str) -> Option<u64> {
        self.given(key).into_iter().flatten().filter_map(Value::as_u64).min()
    }

    /// Returns the argument for a key, or else what policies give.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.given(key).into_iter().flatten().find_map(Value::as_str)
    }

    /// Returns what the queue does when it is full. Only for this key, and only in a quorum queue, a policy precedes the argument.
    pub(super) fn overflow(&self) -> Option<&str> {
        let by_policy = self.effective_policy_definition.get("overflow").filter(|_| self.kind == "quorum");
        by_policy.and_then(Value::as_str).or_else(|| self.text("overflow"))
    }

    fn given(&self, key: &str) -> [Option<&Value>; 2] {
        [self.arguments.get(&format!("x-{key}")), self.effective_policy_definition.get(key)]
    }

    /// Returns the lowest reported delivery limit, or the default if none is reported: the statistics do not always
    /// include it.
    pub(super) fn lowest_delivery_limit(&self) -> Option<u64> {
        if self.has_default_delivery_limit() {
            return Some(USUAL_DELIVERY_LIMIT);
        }
        self.delivery_limits().filter_map(Value::as_u64).min()
    }

    /// Returns whether it is a quorum queue for which no delivery limit is reported.
    pub(super) fn has_default_delivery_limit(&self) -> bool {
        self.kind == "quorum" && self.delivery_limits().all(Value::is_null)
    }

    fn delivery_limits(&self) -> impl Iterator<Item = &Value> {
        let by_policy = self.effective_policy_definition.get("delivery-limit").filter(|_| self.kind == "quorum");
        [Some(&self.delivery_limit), self.arguments.get("x-delivery-limit"), by_policy].into_iter().flatten()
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
    #[serde(default)]
    pub(super) arguments: Map<String, Value>,
}

/// A policy.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Policy {
    pub(super) name: String,
    pub(super) pattern: String,
    pub(super) definition: Map<String, Value>,
    #[serde(rename = "apply-to", default = "all")]
    pub(super) apply_to: String,
    #[serde(default)]
    pub(super) priority: i64,
}

impl Policy {
    /// Returns whether it has a key that only classic queues have. The other keys for mirrors need `ha-mode`.
    pub(super) fn needs_classic(&self) -> bool {
        self.has_any(&CLASSIC_KEYS)
    }

    /// Returns whether it has a key that only streams have.
    pub(super) fn needs_stream(&self) -> bool {
        self.has_any(&["max-age", "stream-max-segment-size-bytes", "initial-cluster-size"])
    }

    fn has_any(&self, keys: &[&str]) -> bool {
        keys.iter().any(|key| self.definition.contains_key(*key))
    }

    fn is_for(&self, queue: &Queue) -> bool {
        if self.needs_stream() {
            return false;
        }
        let needs_quorum = self.has_any(&["delivery-limit", "dead-letter-strategy"]);
        match (self.apply_to.as_str(), queue.kind.as_str()) {
            ("all" | "queues" | "quorum_queues", "quorum") => !self.needs_classic(),
            ("all" | "queues" | "classic_queues", "classic") => !needs_quorum,
            _ => false,
        }
    }
}

fn all() -> String {
    "all".to_owned()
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

/// The routing keys of a topic exchange to which a user is restricted.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct TopicPermission {
    pub(super) user: String,
    pub(super) exchange: String,
    pub(super) write: String,
    pub(super) read: String,
}
