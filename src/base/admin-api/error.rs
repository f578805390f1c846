//! Why a call was refused.

use serde::{Deserialize, Serialize};

/// Why a call was refused; the JSON of every answer that is not a success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
#[serde(rename_all = "camelCase")]
pub struct AdminError {
    /// The machine-readable reason.
    pub reason: Reason,
    /// For people: what is wrong, where, and what to do.
    pub message: String,
}

impl AdminError {
    /// An error of this kind.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}

/// What kind of refusal it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// The node belongs to no cluster yet. HTTP 409.
    NotFormed,
    /// The node, or a member that was named, belongs to another cluster already. HTTP 409.
    AlreadyFormed,
    /// A named member has a different identity than stated, or is unreachable. HTTP 409.
    MemberMismatch,
    /// The request is invalid. HTTP 400.
    Invalid,
    /// The token is missing or wrong. HTTP 401.
    Unauthorized,
    /// The object does not exist. HTTP 404.
    NotFound,
    /// The object has another owner. HTTP 409.
    Owned,
    /// The object already exists and differs from the declaration. HTTP 409.
    Incompatible,
    /// It has messages. HTTP 409.
    NotEmpty,
    /// Queues would lose mirrors. HTTP 409.
    WouldNotFit,
    /// The data to restore cannot be read from the archive. HTTP 409.
    NotRestored,
    /// There is currently no leader or no quorum. HTTP 503.
    Unavailable,
}

impl Reason {
    /// Returns the HTTP status for this reason.
    #[must_use]
    pub const fn http_status(self) -> u16 {
        match self {
            Self::Invalid => 400,
            Self::Unauthorized => 401,
            Self::NotFound => 404,
            Self::NotFormed
            | Self::AlreadyFormed
            | Self::MemberMismatch
            | Self::Owned
            | Self::Incompatible
            | Self::NotEmpty
            | Self::WouldNotFit
            | Self::NotRestored => 409,
            Self::Unavailable => 503,
        }
    }
}
