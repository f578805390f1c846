//! Why a request was refused.

use crate::InvalidName;

/// The kind of resource that a refusal is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A virtual host.
    VirtualHost,
    /// An exchange.
    Exchange,
    /// A queue.
    Queue,
}

impl std::fmt::Display for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::VirtualHost => "vhost",
            Self::Exchange => "exchange",
            Self::Queue => "queue",
        })
    }
}

/// Why a request was refused. Each front end translates it to an error of its protocol.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The resource does not exist.
    #[error("no {kind} '{name}' in vhost '{virtual_host}'")]
    NotFound {
        /// The kind of resource.
        kind: Kind,
        /// Its name.
        name: String,
        /// The virtual host that was searched.
        virtual_host: String,
    },
    /// The resource exists, but differs from the declaration.
    #[error(
        "inequivalent arg '{argument}' for {kind} '{name}' in vhost '{virtual_host}': received {received} but current is {current}"
    )]
    Inequivalent {
        /// The kind of resource.
        kind: Kind,
        /// Its name.
        name: String,
        /// Where it is.
        virtual_host: String,
        /// Which of its attributes differs.
        argument: &'static str,
        /// The declared value, in RabbitMQ's wording: `'2'`, `none`, or `the value '2' of type 'signedint'`.
        received: String,
        /// The current value.
        current: String,
    },
    /// The queue is exclusive to another session.
    #[error("cannot obtain exclusive access to locked queue '{name}' in vhost '{virtual_host}'")]
    Locked {
        /// The queue.
        name: String,
        /// Where it is.
        virtual_host: String,
    },
    /// The queue has an exclusive consumer, or one was requested while it has other consumers.
    #[error("queue '{name}' in vhost '{virtual_host}' in exclusive use")]
    ConsumedExclusively {
        /// The queue.
        name: String,
        /// Where it is.
        virtual_host: String,
    },
    /// A delete with `if_unused` found the resource in use.
    #[error("{kind} '{name}' in vhost '{virtual_host}' in use")]
    InUse {
        /// The kind of resource.
        kind: Kind,
        /// Its name.
        name: String,
        /// Where it is.
        virtual_host: String,
    },
    /// A delete with `if_empty` found messages in the queue.
    #[error("queue '{name}' in vhost '{virtual_host}' not empty")]
    NotEmpty {
        /// The queue.
        name: String,
        /// Where it is.
        virtual_host: String,
    },
    /// A topic has no such partition.
    #[error(
        "no partition {partition} of topic '{name}' in vhost '{virtual_host}': it has {partitions}, counted from 0"
    )]
    NoPartition {
        /// The topic.
        name: String,
        /// Where it is.
        virtual_host: String,
        /// The requested partition.
        partition: u32,
        /// The topic's number of partitions.
        partitions: u32,
    },
    /// The resource does not allow the request in this form.
    #[error("{reason}")]
    Precondition {
        /// Why, as a sentence.
        reason: String,
    },
    /// This kind of resource never supports the request.
    #[error("{reason}")]
    NotSupported {
        /// Why, as a sentence.
        reason: String,
    },
    /// The user lacks permission, or the name is not allowed (`amq.` is reserved).
    #[error("{reason}")]
    Forbidden {
        /// Why, as a sentence.
        reason: String,
    },
    /// The name is invalid.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// Temporarily impossible: there is no leader or no quorum, or a node is starting or stopping.
    #[error("{reason}")]
    Unavailable {
        /// Why, as a sentence.
        reason: String,
    },
}
