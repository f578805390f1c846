//! Why a request was refused.

use ferrymq_core::{InvalidName, Refusal};

/// The result of a request.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a request was refused, as a sentence that may be shown to its user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The user lacks a tag or a permission.
    #[error("{0}")]
    Forbidden(String),
    /// The request is wrong, or conflicts with what exists.
    #[error("{0}")]
    Invalid(String),
    /// There is no leader or no quorum. A change may or may not have taken effect.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let reason = refusal.to_string();
        match refusal {
            Refusal::NotFound { .. } => Self::NotFound(reason),
            Refusal::Forbidden { .. } => Self::Forbidden(reason),
            Refusal::Unavailable { .. } => Self::Unavailable(reason),
            _ => Self::Invalid(reason),
        }
    }
}

impl From<InvalidName> for Error {
    fn from(invalid: InvalidName) -> Self {
        Self::Invalid(invalid.to_string())
    }
}
