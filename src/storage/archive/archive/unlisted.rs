//! A folder is read in no order: of two parts of a log that are written meanwhile, its list may have only the later one.

use super::{Archive, ArchiveError};
use crate::{LogPart, Trouble};

impl Archive {
    /// The part of a shard's log that begins with this entry, where it can be read though a list did not have it. To be asked
    /// before a hole in a list is called one in the log.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn unlisted_log_part(&self, group: u32, first: u64) -> Result<Option<LogPart>, ArchiveError> {
        match self.log_part(group, first).await {
            Err(error) if error.is_lost() => Ok(None),
            // So S3 answers for an object that is not there, where the right to list does not cover it.
            Err(ArchiveError::Destination(error)) if error.trouble == Trouble::Refused => Ok(None),
            read => read.map(|part| (part.next() > first).then_some(part)),
        }
    }
}
