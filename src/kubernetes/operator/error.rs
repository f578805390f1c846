//! Errors of a reconcile, and of the operator as a whole.

use std::time::Duration;

use ferrymq_admin_api::{CallError, ClientError};

use crate::backoff;

/// Why the operator stopped.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// No API server was found.
    #[error("cannot find a Kubernetes API server; run the operator in a pod, or with a KUBECONFIG")]
    Configuration(#[source] kube::config::InferConfigError),
    /// The client could not be made.
    #[error("cannot make a client of the Kubernetes API server")]
    Client(#[source] kube::Error),
    /// A port could not be bound.
    #[error("cannot serve {what} at {address}; is something else there?")]
    Listen {
        /// What was to be served there.
        what: &'static str,
        /// The address.
        address: std::net::SocketAddr,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The lease went to another operator, or could not be renewed in time.
    #[error("the lease is lost; another operator acts from now on, and this one starts again")]
    LeaseLost,
}

/// Why a reconcile failed. It will be retried.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReconcileError {
    #[error("the API server did not give {what}")]
    Read {
        what: String,
        #[source]
        source: kube::Error,
    },
    #[error("the API server did not take {what}")]
    Write {
        what: String,
        #[source]
        source: kube::Error,
    },
    #[error("the API server did not take {what}")]
    Status {
        what: String,
        #[source]
        source: kube::Error,
    },
    #[error(
        "{what} does not stay as the operator writes it: {change} each time, by {by}; let nobody else write it, or leave it \
         out of what does"
    )]
    Overwritten {
        what: String,
        change: String,
        by: String,
        /// The delay until the object is written again.
        again: Duration,
    },
    #[error("{what} cannot be written as JSON")]
    Serialize {
        what: String,
        #[source]
        source: serde_json::Error,
    },
    #[error("{what} in the API server is not what it should be")]
    Malformed {
        what: String,
        #[source]
        source: serde_json::Error,
    },
    #[error("a certificate was not made")]
    Certificate(#[from] ferrymq_tls::AuthorityError),
    #[error("cannot ask the brokers")]
    AdminClient(#[from] ClientError),
    #[error("none of the brokers that are to form the cluster answers with the data that it had when that was decided")]
    NoMember,
    #[error("a broker did not do as asked")]
    Broker(#[from] CallError),
}

impl ReconcileError {
    /// Returns the underlying error if a call to the API server failed.
    fn of_call(&self) -> Option<&kube::Error> {
        match self {
            Self::Read { source, .. } | Self::Write { source, .. } | Self::Status { source, .. } => Some(source),
            _ => None,
        }
    }

    /// Somebody else wrote at the same time: nothing is wrong, the next reconcile sees what they wrote.
    pub(crate) fn is_conflict(&self) -> bool {
        self.of_call().is_some_and(is_conflict)
    }

    /// Returns the retry delay after `failures` consecutive failures.
    pub(crate) fn pause(&self, failures: u32) -> Duration {
        let first = if self.is_conflict() { Duration::from_millis(100) } else { Duration::from_secs(1) };
        let asked_for = match (self, self.of_call()) {
            (Self::Overwritten { again, .. }, _) => Some(*again),
            (_, Some(kube::Error::Api(status))) => {
                status.details.as_ref().map(|details| Duration::from_secs(details.retry_after_seconds.into()))
            }
            _ => None,
        };
        backoff::pause(failures, first, asked_for)
    }
}

/// Whether an object was modified since it was read, or already existed on creation.
pub(crate) fn is_conflict(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 409)
}

/// Whether a request was refused for being a dry run, as happens whenever it would reach a webhook with side effects.
pub(crate) fn takes_no_dry_run(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.message.contains("does not support dry run"))
}

/// An error with all its causes, on one line.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}
