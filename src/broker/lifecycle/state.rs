//! State shared by all lifecycle tasks of a node.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, atomic::AtomicBool},
};

use ferrymq_replication::NodeId;
use tokio::{sync::Semaphore, time::Instant};

use crate::{
    archiving::Backups, clients::Sessions, gateway::ShardClient, link::Peers, local::LocalNode,
    metadata::CatalogueClient, shard::Replicas,
};

/// Forms or joins the cluster, and reconciles links, replicas, members and leaders with the catalogue.
pub(crate) struct Lifecycle {
    pub(super) local: Arc<LocalNode>,
    pub(super) peers: Arc<Peers>,
    pub(super) catalogue: Arc<CatalogueClient>,
    pub(super) shards: Arc<ShardClient>,
    pub(super) replicas: Arc<Replicas>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) backups: Arc<Backups>,
    pub(super) was_ready: AtomicBool,
    /// The node was not in a cluster when it started.
    pub(super) came_without_cluster: bool,
    /// Lets this leader fill new replicas for one shard at a time, so that client traffic continues.
    pub(super) turns_to_fill: Semaphore,
    /// The surviving nodes that the last dry run of a recovery found.
    pub(super) left_at_dry_run: Mutex<BTreeSet<NodeId>>,
    /// The ordinal of the last node that announced it is recovering the cluster, and when it did.
    pub(super) rival_heard: Mutex<Option<(u32, Instant)>>,
}

impl Lifecycle {
    pub(crate) fn new(
        local: &Arc<LocalNode>,
        peers: &Arc<Peers>,
        catalogue: &Arc<CatalogueClient>,
        shards: &Arc<ShardClient>,
        replicas: &Arc<Replicas>,
        sessions: &Arc<Sessions>,
        backups: &Arc<Backups>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            peers: peers.clone(),
            catalogue: catalogue.clone(),
            shards: shards.clone(),
            replicas: replicas.clone(),
            sessions: sessions.clone(),
            backups: backups.clone(),
            was_ready: AtomicBool::new(false),
            came_without_cluster: local.identity().membership.is_none(),
            turns_to_fill: Semaphore::new(1),
            left_at_dry_run: Mutex::default(),
            rival_heard: Mutex::default(),
        })
    }
}
