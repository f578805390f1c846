//! The data that nodes exchange about single active consumers.

use serde::{Deserialize, Serialize};

/// When a leader made a consumer the active one of its queue. A later activation is greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Activation {
    pub(crate) term: u64,
    /// A sequence number within the term.
    pub(crate) number: u64,
}

/// A consumer, and when it last became the active one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ActiveConsumer {
    pub(crate) queue: u64,
    pub(crate) consumer: u64,
    pub(crate) activation: Activation,
}
