//! Everything that can be declared or deleted.

use ferrymq_core::QueueType;
use serde_json::Value;

use crate::{Binding, ExchangeDefinition, Permission, Policy, QueueDefinition, TopicPermission};

/// One idempotent change. Deleting what does not exist is [`Error::NotFound`](crate::Error::NotFound).
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    /// Creates or updates a virtual host, and keeps its limits. Its creator gets all permissions on it.
    PutVirtualHost {
        /// Its name.
        name: String,
        /// A text for people.
        description: String,
        /// Its tags.
        tags: Vec<String>,
        /// The type of new queues that state none.
        default_queue_type: Option<QueueType>,
    },
    /// Deletes a virtual host with all its messages.
    DeleteVirtualHost {
        /// Its name.
        name: String,
    },
    /// Sets a limit of a virtual host.
    SetHostLimit {
        /// The virtual host.
        vhost: String,
        /// Which limit.
        limit: HostLimit,
        /// The new value; `None` removes it.
        value: Option<u32>,
    },
    /// Creates or updates a user, and keeps its permissions and limits.
    PutUser {
        /// Its name.
        name: String,
        /// Its password.
        password: Password,
        /// Its tags.
        tags: Vec<String>,
    },
    /// Deletes a user, and closes its connections.
    DeleteUser {
        /// Its name.
        name: String,
    },
    /// Sets a limit of a user.
    SetUserLimit {
        /// The user's name.
        user: String,
        /// Which limit.
        limit: UserLimit,
        /// The new value; `None` removes it.
        value: Option<u32>,
    },
    /// Sets a user's permissions on a virtual host.
    PutPermission {
        /// The user's name.
        user: String,
        /// What the user may do.
        permission: Permission,
    },
    /// Removes them.
    DeletePermission {
        /// The user's name.
        user: String,
        /// The virtual host.
        vhost: String,
    },
    /// Sets the routing keys that a user may use at an exchange.
    PutTopicPermission {
        /// The user's name.
        user: String,
        /// What the user may do.
        permission: TopicPermission,
    },
    /// Removes that restriction.
    DeleteTopicPermission {
        /// The user's name.
        user: String,
        /// The virtual host.
        vhost: String,
        /// The exchange; `None` means all.
        exchange: Option<String>,
    },
    /// Creates or replaces a policy.
    PutPolicy(Policy),
    /// Deletes a policy.
    DeletePolicy {
        /// The virtual host.
        vhost: String,
        /// Its name.
        name: String,
        /// It is an operator policy.
        operator: bool,
    },
    /// Stores a value for tools, such as `cluster_name`.
    SetGlobalParameter {
        /// Its name.
        name: String,
        /// The new value; `None` removes it.
        value: Option<Value>,
    },
    /// Creates an exchange, or checks that the existing one is equivalent.
    DeclareExchange(ExchangeDefinition),
    /// Deletes an exchange.
    DeleteExchange {
        /// The virtual host.
        vhost: String,
        /// Its name.
        name: String,
        /// Refuse if it is in use.
        if_unused: bool,
    },
    /// Creates a queue, or checks that the existing one is equivalent.
    DeclareQueue(QueueDefinition),
    /// Deletes a queue with its messages.
    DeleteQueue {
        /// The virtual host.
        vhost: String,
        /// Its name.
        name: String,
        /// Refuse if it is in use.
        if_unused: bool,
        /// Refuse if it has messages.
        if_empty: bool,
    },
    /// Removes a queue's ready messages.
    PurgeQueue {
        /// The virtual host.
        vhost: String,
        /// Its name.
        name: String,
    },
    /// Adds a binding.
    Bind(Binding),
    /// Removes a binding.
    Unbind(Binding),
}

/// What a change did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    /// It created its object.
    Created,
    /// Its object existed.
    Done,
}

/// A limit of a virtual host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostLimit {
    /// `max-connections`.
    Connections,
    /// `max-queues`.
    Queues,
}

/// A limit of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserLimit {
    /// `max-connections`.
    Connections,
    /// `max-channels`.
    Channels,
}

/// A user's password.
#[derive(Clone, PartialEq, Eq)]
pub enum Password {
    /// An existing user keeps its password; a new one gets none.
    Keep,
    /// Nobody can log in as the user.
    Clear,
    /// The password itself.
    Plain(String),
    /// A hash that RabbitMQ or its tools made.
    RabbitMq {
        /// RabbitMQ's name for the algorithm, such as `rabbit_password_hashing_sha256`.
        algorithm: String,
        /// The salt and the digest, in base64.
        hash: String,
    },
    /// A [`User::password_hash`](crate::User::password_hash) of exported definitions.
    Stored(String),
}

impl std::fmt::Debug for Password {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Password")
    }
}
