//! What is declared in a cluster.

use ferrymq_core::QueueType;

use crate::Table;

/// A virtual host.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct VirtualHost {
    /// Its name.
    pub name: String,
    /// A text for people.
    pub description: String,
    /// Labels without any effect.
    pub tags: Vec<String>,
    /// The type of new queues that state none.
    pub default_queue_type: Option<QueueType>,
    /// Its limit of connections.
    pub max_connections: Option<u32>,
    /// Its limit of queues.
    pub max_queues: Option<u32>,
    /// The number of its queues.
    pub queues: u64,
    /// The cluster's spec declares it, and nothing else may change it.
    pub managed: bool,
}

/// A user.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct User {
    /// Its name.
    pub name: String,
    /// Its tags.
    pub tags: Vec<String>,
    /// The stored hash; empty if the user has no password. Only exported definitions may show it.
    pub password_hash: String,
    /// Its permissions. The default user has all, on every virtual host.
    pub permissions: Vec<Permission>,
    /// The routing keys that it may use.
    pub topic_permissions: Vec<TopicPermission>,
    /// Its limit of connections.
    pub max_connections: Option<u32>,
    /// Its limit of channels.
    pub max_channels: Option<u32>,
    /// The resource that declares it, such as `User shop/billing`. Nothing else may change it then.
    pub owner: Option<String>,
}

/// What a user may do on a virtual host, as regular expressions for names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Permission {
    /// The virtual host.
    pub vhost: String,
    /// What it may declare and delete.
    pub configure: String,
    /// What it may publish to.
    pub write: String,
    /// What it may consume from.
    pub read: String,
}

/// The routing keys that a user may use at a topic exchange, as regular expressions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicPermission {
    /// The virtual host.
    pub vhost: String,
    /// The exchange.
    pub exchange: String,
    /// The keys that it may publish with.
    pub write: String,
    /// The keys that it may bind by.
    pub read: String,
}

/// A policy or an operator policy.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Policy {
    /// The virtual host.
    pub vhost: String,
    /// Its name.
    pub name: String,
    /// It is an operator policy.
    pub operator: bool,
    /// A regular expression for names.
    pub pattern: String,
    /// RabbitMQ's word for what it applies to, such as `quorum_queues`.
    pub apply_to: String,
    /// The highest wins.
    pub priority: i64,
    /// Its keys, as they were declared.
    pub definition: Table,
    /// The cluster's spec declares it. A change ignores this field.
    pub managed: bool,
}

/// An exchange, as it is declared.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ExchangeDefinition {
    /// The virtual host.
    pub vhost: String,
    /// Its name; empty for the default exchange.
    pub name: String,
    /// Its type, such as `topic` or `x-delayed-message`.
    pub kind: String,
    /// It is declared as durable.
    pub durable: bool,
    /// It is deleted with its last binding.
    pub auto_delete: bool,
    /// Clients may not publish to it.
    pub internal: bool,
    /// Its arguments.
    pub arguments: Table,
}

/// An exchange.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Exchange {
    /// Its declaration.
    pub definition: ExchangeDefinition,
    /// The policy that applies to it.
    pub policy: Option<String>,
    /// The resource that declares it, such as `Topic shop/orders`.
    pub owner: Option<String>,
}

/// A queue, as it is declared.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct QueueDefinition {
    /// The virtual host.
    pub vhost: String,
    /// Its name.
    pub name: String,
    /// It is declared as durable.
    pub durable: bool,
    /// It is deleted with its last consumer.
    pub auto_delete: bool,
    /// Its arguments.
    pub arguments: Table,
}

/// Where a binding leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// To the queue of this name.
    Queue(String),
    /// To the exchange of this name.
    Exchange(String),
}

/// A binding.
#[derive(Debug, Clone, PartialEq)]
pub struct Binding {
    /// The virtual host.
    pub vhost: String,
    /// The exchange; empty for the implicit binding of each queue to the default exchange.
    pub source: String,
    /// Where it leads.
    pub destination: Destination,
    /// Its key or pattern.
    pub routing_key: String,
    /// What a headers exchange matches.
    pub arguments: Table,
}

/// Selects bindings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BindingFilter {
    /// Only those from this exchange.
    pub source: Option<String>,
    /// Only those that lead here.
    pub destination: Option<Destination>,
    /// Includes the implicit bindings to the default exchange.
    pub implicit: bool,
}

/// What a `Topic` resource declares.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topic {
    /// The virtual host.
    pub vhost: String,
    /// Its name, which is that of its exchange.
    pub name: String,
    /// The type of its exchange.
    pub kind: String,
    /// The resource's name.
    pub owner: String,
    /// Its queues.
    pub queues: Vec<String>,
    /// The logs that are its partitions, in order.
    pub partitions: Vec<String>,
}
