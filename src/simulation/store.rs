//! An archive in memory, which may be out of reach.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use ferrymq_archive::{Archive, ArchiveError, Destination};
use ferrymq_broker::{ArchiveOpener, Archiving};

/// The folder of the cluster.
const CLUSTER: &str = "simulated";
/// Bytes of the log that wait for the archive at most: few, so that a long outage leaves a gap.
const MOST_HELD_BYTES: u64 = 200_000;

/// The archive of a cluster. Cheap to clone; the same one.
#[derive(Clone)]
pub(crate) struct Store {
    archive: Archive,
    away: Arc<AtomicBool>,
}

impl Store {
    /// An empty one.
    pub(crate) fn new() -> Self {
        let (destination, away) = Destination::in_memory();
        Self { archive: Archive::new(destination, CLUSTER, None), away }
    }

    /// Whether it is out of reach, from now on.
    pub(crate) fn set_away(&self, away: bool) {
        self.away.store(away, Ordering::Relaxed);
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

    /// Has brokers archive there what they lead.
    pub(crate) fn archiving(&self) -> Archiving {
        Archiving {
            archive: self.opener(),
            cluster: CLUSTER.to_owned(),
            most_held_bytes: MOST_HELD_BYTES,
            most_bytes_a_second: None,
        }
    }
}
