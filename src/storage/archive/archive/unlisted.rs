//! Listings are unordered, so of two log parts written during a listing, only the later one may appear.

use super::{Archive, ArchiveError};
use crate::{LogPart, Trouble};

impl Archive {
    /// Returns the log part that starts at index `first`, if it is readable although a listing missed it. Call this
    /// before treating a hole in a listing as a hole in the log.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn unlisted_log_part(&self, group: u32, first: u64) -> Result<Option<LogPart>, ArchiveError> {
        match self.log_part(group, first).await {
            Err(error) if error.is_lost() => Ok(None),
            // S3 answers this way for a missing object if the permission to list does not cover it.
            Err(ArchiveError::Destination(error)) if error.trouble == Trouble::Refused => Ok(None),
            read => read.map(|part| (part.next() > first).then_some(part)),
        }
    }
}
