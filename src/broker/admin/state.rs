//! State shared by the admin API's requests.

use std::sync::Arc;

use super::topic_room::TopicRoom;
use crate::{
    clients::Sessions, gateway::ShardClient, lifecycle::Lifecycle, link::Peers, local::LocalNode,
    metadata::CatalogueClient, shard::Replicas,
};

/// Answers the admin API about topics, users and statistics.
pub(crate) struct Admin {
    pub(super) local: Arc<LocalNode>,
    pub(super) peers: Arc<Peers>,
    pub(super) catalogue: Arc<CatalogueClient>,
    pub(super) shards: Arc<ShardClient>,
    pub(super) replicas: Arc<Replicas>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) lifecycle: Arc<Lifecycle>,
    pub(super) topic_room: TopicRoom,
}

impl Admin {
    pub(crate) fn new(
        local: &Arc<LocalNode>,
        peers: &Arc<Peers>,
        catalogue: &Arc<CatalogueClient>,
        shards: &Arc<ShardClient>,
        replicas: &Arc<Replicas>,
        sessions: &Arc<Sessions>,
        lifecycle: &Arc<Lifecycle>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            peers: peers.clone(),
            catalogue: catalogue.clone(),
            shards: shards.clone(),
            replicas: replicas.clone(),
            sessions: sessions.clone(),
            lifecycle: lifecycle.clone(),
            topic_room: TopicRoom::default(),
        })
    }
}
