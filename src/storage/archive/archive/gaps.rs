//! What says that a shard's log has a gap, before the base is there that ends it.

use super::{Archive, ArchiveError};
use crate::{GapNote, Put};

impl Archive {
    /// Says that a shard's log has a gap, unless that was said of one that begins with the same entry.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn note_gap(&self, group: u32, note: &GapNote) -> Result<Put, ArchiveError> {
        self.put_json(self.name_of_gap(group, note.gap.from), note).await
    }

    /// The last gap that was noted of a shard, unless the archive has got past it and ends before this index. None also where
    /// that note is damaged: nothing is restored from it.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn open_gap(&self, group: u32, next: u64) -> Result<Option<GapNote>, ArchiveError> {
        let Some(from) = self.noted_gaps(group).await?.pop() else { return Ok(None) };
        match self.get_json::<GapNote>(&self.name_of_gap(group, from)).await {
            Err(error) if error.is_lost() => Ok(None),
            note => note.map(|note| (next <= note.committed).then_some(note)),
        }
    }

    /// Removes the notes of a shard's gaps that begin before this index.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn remove_gap_notes(&self, group: u32, before: u64) -> Result<(), ArchiveError> {
        for from in self.noted_gaps(group).await? {
            if from < before {
                self.destination.delete(&self.name_of_gap(group, from)).await?;
            }
        }
        Ok(())
    }

    /// The first entries of the gaps that were noted, in order. What has a name that no note has is left out.
    async fn noted_gaps(&self, group: u32) -> Result<Vec<u64>, ArchiveError> {
        let names = self.names_in(&format!("{}/gaps", self.folder_of(group))).await?;
        let from_of = |name: String| name.parse::<u64>().ok().filter(|from| format!("{from:020}") == name);
        Ok(names.into_iter().filter_map(from_of).collect())
    }

    /// The name of the note of a gap that begins with this index.
    #[must_use]
    pub fn name_of_gap(&self, group: u32, from: u64) -> String {
        format!("{}/gaps/{from:020}", self.folder_of(group))
    }
}
