//! Notes that record a gap in a shard's log until the base that ends it exists.

use super::{Archive, ArchiveError};
use crate::{GapNote, Put};

impl Archive {
    /// Records a gap in a shard's log, unless one with the same first index is already recorded.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn note_gap(&self, group: u32, note: &GapNote) -> Result<Put, ArchiveError> {
        self.put_json(self.name_of_gap(group, note.gap.from), note).await
    }

    /// Returns a shard's latest gap note, unless the archive, which ends before index `next`, has moved past it. Also
    /// returns `None` if the note is damaged, since nothing is restored from it.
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

    /// Removes the notes of a shard's gaps whose first index is less than `before`.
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

    /// Returns the first indexes of the noted gaps, in order. Skips names that are not valid for a note.
    async fn noted_gaps(&self, group: u32) -> Result<Vec<u64>, ArchiveError> {
        let names = self.names_in(&format!("{}/gaps", self.folder_of(group))).await?;
        let from_of = |name: String| name.parse::<u64>().ok().filter(|from| format!("{from:020}") == name);
        Ok(names.into_iter().filter_map(from_of).collect())
    }

    /// Returns the object name of the note for the gap that starts at index `from`.
    #[must_use]
    pub fn name_of_gap(&self, group: u32, from: u64) -> String {
        format!("{}/gaps/{from:020}", self.folder_of(group))
    }
}
