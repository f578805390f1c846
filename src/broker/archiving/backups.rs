//! State shared by archiving, backups and restores.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use super::{Archiver, BackupView, Jobs, noted, search::Search};
use crate::{link::Peers, local::LocalNode, metadata::CatalogueClient, shard::Replicas};

/// Archives what this node leads, makes backups, and restores shards.
pub(crate) struct Backups {
    pub(super) local: Arc<LocalNode>,
    pub(super) peers: Arc<Peers>,
    pub(super) catalogue: Arc<CatalogueClient>,
    pub(super) replicas: Arc<Replicas>,
    /// Archives the groups that this node leads, if archiving is configured.
    pub(crate) archiver: Option<Arc<Archiver>>,
    pub(super) jobs: Jobs,
    /// The search for the restore source, and its result.
    pub(super) search: Mutex<Option<Search>>,
    views: Mutex<BTreeMap<String, BackupView>>,
}

impl Backups {
    pub(crate) fn new(
        local: &Arc<LocalNode>,
        peers: &Arc<Peers>,
        catalogue: &Arc<CatalogueClient>,
        replicas: &Arc<Replicas>,
    ) -> Arc<Self> {
        let settings = &local.settings;
        let archiver = settings.archiving.clone().map(|archiving| Arc::new(Archiver::new(archiving)));
        if archiver.is_some() {
            local.store.hold_logs(noted::read(&*settings.disk, &settings.directory));
        }
        Arc::new(Self {
            local: local.clone(),
            peers: peers.clone(),
            catalogue: catalogue.clone(),
            replicas: replicas.clone(),
            archiver,
            jobs: Jobs::default(),
            search: Mutex::default(),
            views: Mutex::default(),
        })
    }

    /// Backups that this node makes, or made.
    pub(super) fn views(&self) -> MutexGuard<'_, BTreeMap<String, BackupView>> {
        self.views.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
