//! Errors of `kubectl mq`.

use std::{error::Error, io, path::PathBuf};

use ferrymq_admin_api::{CallError, ClientError};
use ferrymq_tls::TrustError;

use crate::told::told;

/// Why a command failed. The message includes the cause, because it is the last one that the user reads.
#[derive(Debug, thiserror::Error)]
pub enum PluginError {
    /// No Kubernetes cluster is configured.
    #[error("no Kubernetes cluster is known: {0}; name one by KUBECONFIG or --context")]
    Kubeconfig(String),
    /// An object does not exist.
    #[error("there is no {kind} {name} in namespace {namespace}; see `kubectl get mq -A`")]
    NotFound {
        /// Its kind.
        kind: &'static str,
        /// Its name.
        name: String,
        /// Its namespace.
        namespace: String,
    },
    /// The API server did not answer, or refused.
    #[error("{what} cannot be read: {reason}")]
    Read {
        /// What was requested.
        what: String,
        /// The cause.
        reason: String,
    },
    /// The name is not that of a broker's pod.
    #[error("'{0}' is no broker's pod: it should look like orders-2")]
    NotABroker(String),
    /// The cluster is not paused, so the operator would undo the drain.
    #[error(
        "the operator gives {broker} its share back, as spec.replicas asks for it; to empty it for a while, pause the cluster \
         first: kubectl patch mq/{cluster} --type=merge -p '{{\"spec\":{{\"paused\":true}}}}'; to have fewer brokers, lower replicas"
    )]
    NotPaused {
        /// The broker.
        broker: String,
        /// Its cluster.
        cluster: String,
    },
    /// No broker of the cluster answers.
    #[error("no broker of {cluster} answers: {reason}")]
    Silent {
        /// The cluster.
        cluster: String,
        /// The error from the last broker tried.
        reason: String,
    },
    /// The cluster has no management listener.
    #[error(
        "MessageQueue {cluster} has no listener for the console. This adds one, and restarts the brokers one at a time:\n  \
         kubectl patch -n {namespace} mq/{cluster} --type=json -p '{patch}'"
    )]
    NoConsole {
        /// The cluster.
        cluster: String,
        /// Its namespace.
        namespace: String,
        /// The JSON patch that adds the listener.
        patch: String,
    },
    /// The console cannot be reached.
    #[error("the console of {cluster} cannot be reached: {reason}; see `kubectl mq status {cluster}`")]
    Console {
        /// The cluster.
        cluster: String,
        /// The cause.
        reason: String,
    },
    /// A broker refused.
    #[error("{0}")]
    Call(String),
    /// No local port can be bound.
    #[error("no port of this machine can be had to forward: {0}")]
    Listen(io::Error),
    /// No client can be created with the token.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The authority of the cluster's own certificates cannot be used.
    #[error("the certificate in the Secret of the cluster's own authority cannot be used: {0}")]
    Trust(#[from] TrustError),
    /// The output cannot be serialized as JSON.
    #[error("it cannot be written as JSON: {0}")]
    Json(serde_json::Error),
    /// The output cannot be written.
    #[error("cannot write: {0}")]
    Output(io::Error),
    /// The bundle cannot be written.
    #[error("cannot write {file}: {reason}; name another file by --file")]
    Bundle {
        /// The file.
        file: PathBuf,
        /// The cause.
        reason: io::Error,
    },
}

impl PluginError {
    /// Returns the error for a failed read from the API server.
    pub(crate) fn read(what: impl Into<String>, error: &dyn Error) -> Self {
        Self::Read { what: what.into(), reason: told(error) }
    }
}

impl From<CallError> for PluginError {
    fn from(error: CallError) -> Self {
        Self::Call(told(&error))
    }
}
