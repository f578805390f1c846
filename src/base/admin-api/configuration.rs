//! A broker's configuration file (JSON). Nothing in it changes when the cluster is scaled, so scaling restarts no
//! broker.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::ArchiveConfiguration;

/// A broker's configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Configuration {
    /// The MessageQueue's name, for people to read.
    pub cluster: String,
    /// Where the node keeps its data.
    pub data_directory: PathBuf,
    /// The address of a peer, with `{ordinal}` as a placeholder: `orders-{ordinal}.orders-nodes.shop.svc:7400`.
    pub peer_address: String,
    /// Where the node listens for peers, `[::]:7400`; `{ordinal}` is replaced here too. `[::]` means every address of
    /// the machine, including IPv4.
    pub link_listen: String,
    /// Where it listens for the admin API, `[::]:7500`.
    pub admin_listen: String,
    /// Where it serves metrics, without authentication: `[::]:9419`. `None` disables this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_listen: Option<String>,
    /// The file with the token that admin calls and peers must present. Both sides trim white space.
    pub token_file: PathBuf,
    /// Where it listens for clients.
    pub listeners: Vec<Listener>,
    /// TLS for connections between brokers and for the admin API. `None` means plain connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub internal_tls: Option<InternalTls>,
    /// The bytes of memory that messages may use before publishers get backpressure. Defaults to a share of the memory
    /// of the machine or container.
    #[serde(default)]
    pub memory_high_water_bytes: Option<u64>,
    /// The cluster's archive. `None` disables archiving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveConfiguration>,
    /// The archive of another cluster, from which this one is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<ArchiveConfiguration>,
}

impl Configuration {
    /// Returns whether the peer address points to brokers in the Kubernetes namespace `namespace`.
    #[must_use]
    pub fn is_of_namespace(&self, namespace: &str) -> bool {
        self.peer_address.contains(&format!(".{namespace}.svc:"))
    }
}

/// One port for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Listener {
    /// Its name.
    pub name: String,
    /// Its protocol.
    pub protocol: Protocol,
    /// Address and port: `[::]:5672`.
    pub address: String,
    /// Directory with the certificate (`tls.crt`) and key (`tls.key`) of a listener that speaks TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<PathBuf>,
}

/// TLS within a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct InternalTls {
    /// Directory with the certificate (`tls.crt`), its key (`tls.key`) and the cluster's own authorities (`ca.crt`).
    pub directory: PathBuf,
    /// The name that certificates of this cluster's brokers are for: `orders-nodes.shop.svc`.
    pub name: String,
}

/// A protocol of clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// AMQP 0-9-1.
    Amqp,
    /// HTTP: RabbitMQ's management API, and the console.
    Management,
    /// HTTP: metrics under RabbitMQ's names.
    Prometheus,
}
