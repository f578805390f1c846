//! What says whose archive it is, and since when.

use super::{Archive, ArchiveError};
use crate::{ClusterRecord, Put};

impl Archive {
    /// Says whose archive it is; once. Returns who it is of.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`]: it cannot be written there, or the record that is there cannot be read.
    pub async fn put_cluster(&self, record: &ClusterRecord) -> Result<ClusterRecord, ArchiveError> {
        let name = self.name_of_cluster();
        // Not left to the store, which may write over it: a restore goes by when the archive began.
        if self.has(&name).await? {
            return self.cluster_record().await;
        }
        match self.put_json(name, record).await? {
            Put::Written => Ok(record.clone()),
            Put::Exists => self.cluster_record().await,
        }
    }

    /// Whose archive it is.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn cluster_record(&self) -> Result<ClusterRecord, ArchiveError> {
        self.get_json(&self.name_of_cluster()).await
    }

    /// Whether the destination writes over what is there, as a store does that ignores `If-None-Match`. It is given the record
    /// of the cluster once more, byte for byte: so nothing changes, and nothing is to be removed.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`]: the record cannot be read, or the write is refused, as by a policy against overwriting.
    pub async fn writes_over(&self) -> Result<bool, ArchiveError> {
        let name = self.name_of_cluster();
        let object = self.destination.get(&name).await?;
        // It may have been damaged on its way here.
        self.open(&name, object.clone()).await?;
        // Twice, as somebody may have removed it meanwhile.
        Ok(self.destination.put_new(&name, object.clone()).await? == Put::Written
            && self.destination.put_new(&name, object).await? == Put::Written)
    }
}
