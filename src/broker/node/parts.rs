//! Builds the duties of a node, each from those below it.

use std::sync::{Arc, OnceLock};

use ferrymq_replication::DiskReader;

use crate::{
    admin::Admin, archiving::Backups, clients::Sessions, data::Opened, gateway::ShardClient, lifecycle::Lifecycle,
    link::Peers, local::LocalNode, metadata::CatalogueClient, overseer::MonitorState, settings::Settings,
    shard::Replicas, transactions::Transactions,
};

/// The duties of a node, the lowest first. It has no state of its own.
pub(crate) struct Parts {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) catalogue: Arc<CatalogueClient>,
    pub(crate) shards: Arc<ShardClient>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) admin: Arc<Admin>,
    /// Set by [`Node::overseer`](super::Node::overseer).
    pub(crate) monitor: OnceLock<Arc<MonitorState>>,
}

impl Parts {
    pub(super) fn new(settings: Settings, opened: Opened, reader: DiskReader) -> Arc<Self> {
        Arc::new_cyclic(|own| {
            let local = LocalNode::new(settings, opened);
            let peers = Peers::new(&local, own.clone());
            let catalogue = CatalogueClient::new(&local, &peers);
            let shards = ShardClient::new(&local, &peers, &catalogue);
            let replicas = Replicas::new(&local, &peers, &catalogue, &shards, reader);
            let transactions = Transactions::new(&local, &peers, &catalogue, &shards, &replicas);
            let sessions = Sessions::new(&local, &peers, &catalogue, &shards, &replicas, &transactions);
            let backups = Backups::new(&local, &peers, &catalogue, &replicas);
            let lifecycle = Lifecycle::new(&local, &peers, &catalogue, &shards, &replicas, &sessions, &backups);
            let admin = Admin::new(&local, &peers, &catalogue, &shards, &replicas, &sessions, &lifecycle);
            let monitor = OnceLock::new();
            Self {
                local,
                peers,
                catalogue,
                shards,
                replicas,
                transactions,
                sessions,
                backups,
                lifecycle,
                admin,
                monitor,
            }
        })
    }
}
