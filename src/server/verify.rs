//! Verifies the data of a stopped broker.

use std::{path::Path, sync::Arc};

use ferrymq_broker::{DataReport, VerifyError};
use ferrymq_journal::{Disk, ReadOnlyDisk};

/// Verifies every byte of a broker's data. Changes nothing, and needs no write access. `directory` is the data
/// directory, a directory in it that was set aside, or just the journal's directory. Blocks.
///
/// # Errors
///
/// [`VerifyError`] if the data cannot be examined. Damage is listed in the report instead.
pub fn verify(directory: &Path) -> Result<DataReport, VerifyError> {
    let disk: Arc<dyn Disk> = Arc::new(ReadOnlyDisk);
    ferrymq_broker::verify(&disk, directory)
}
