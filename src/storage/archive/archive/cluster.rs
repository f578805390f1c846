//! The cluster record: which cluster owns the archive, and since when.

use super::{Archive, ArchiveError};
use crate::{ClusterRecord, Put};

impl Archive {
    /// Writes the cluster record unless one exists. Returns the stored record.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`]: the write failed, or the existing record cannot be read.
    pub async fn put_cluster(&self, record: &ClusterRecord) -> Result<ClusterRecord, ArchiveError> {
        let name = self.name_of_cluster();
        // Check first, because the store might overwrite the record, and a restore relies on the archive's start time.
        if self.has(&name).await? {
            return self.cluster_record().await;
        }
        match self.put_json(name, record).await? {
            Put::Written => Ok(record.clone()),
            Put::Exists => self.cluster_record().await,
        }
    }

    /// Reads the cluster record.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn cluster_record(&self) -> Result<ClusterRecord, ArchiveError> {
        self.get_json(&self.name_of_cluster()).await
    }

    /// Returns whether the destination overwrites existing objects, as a store that ignores `If-None-Match` does. Tests
    /// this by writing the cluster record again, byte for byte, so nothing changes and no cleanup is needed.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`]: the record cannot be read, or the write is refused, as by a policy against overwriting.
    pub async fn writes_over(&self) -> Result<bool, ArchiveError> {
        let name = self.name_of_cluster();
        let object = self.destination.get(&name).await?;
        // Verify it first: it may have been corrupted in transit.
        self.open(&name, object.clone()).await?;
        // Write twice, because someone may have removed it meanwhile.
        Ok(self.destination.put_new(&name, object.clone()).await? == Put::Written
            && self.destination.put_new(&name, object).await? == Put::Written)
    }
}
