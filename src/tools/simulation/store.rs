//! An archive in memory, which may be out of reach, or slow for bases.

use std::{sync::Arc, time::Duration};

use ferrymq_archive::{Archive, ArchiveError, Destination, Hindrances};
use ferrymq_broker::{ArchiveOpener, Archiving};

/// The folder of the cluster.
const CLUSTER: &str = "simulated";

/// The archive of a cluster. Cheap to clone; the same one.
#[derive(Clone)]
pub(crate) struct Store {
    archive: Archive,
    hindrances: Arc<Hindrances>,
}

impl Store {
    /// An empty one.
    pub(crate) fn new() -> Self {
        let (destination, hindrances) = Destination::in_memory();
        Self { archive: Archive::new(destination, CLUSTER, None), hindrances }
    }

    /// Whether it is out of reach, from now on.
    pub(crate) fn set_away(&self, away: bool) {
        self.hindrances.set_away(away);
    }

    /// How long it takes for each part of a base, from now on.
    pub(crate) fn set_base_part(&self, takes: Duration) {
        self.hindrances.set_base_part(takes);
    }

    /// How often a log went on behind a gap before the base that ends it.
    pub(crate) async fn stand_ins(&self) -> Result<u64, ArchiveError> {
        let mut count = 0;
        for group in self.archive.groups().await? {
            for id in self.archive.bases(group).await? {
                count += u64::from(self.archive.base(group, &id).await?.is_stand_in());
            }
        }
        Ok(count)
    }

    /// What opens it.
    pub(crate) fn opener(&self) -> ArchiveOpener {
        let archive = self.archive.clone();
        ArchiveOpener::new(move || Ok(archive.clone()))
    }

    /// Has brokers archive there what they lead, and keep so many bytes for it at most.
    pub(crate) fn archiving(&self, most_held_bytes: u64) -> Archiving {
        Archiving { archive: self.opener(), cluster: CLUSTER.to_owned(), most_held_bytes, most_bytes_a_second: None }
    }
}
