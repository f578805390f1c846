//! Verifies all of a node's data without changing it, and reports the findings.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use ferrymq_journal::{Disk, OpenError, RecordHead};
use ferrymq_replication::{Logs, verify_snapshots};

use super::set_aside::Directory;
use crate::{
    identity::{IdentityError, IdentityFile},
    node::StartError,
};

/// The result of verifying a node's data.
#[derive(Debug, Default)]
pub struct DataReport {
    /// Every file that was checked.
    pub files: Vec<FileReport>,
    /// The problems found, if any.
    pub problems: Vec<DataProblem>,
    /// Describes a partial, never acknowledged batch that a crash left behind. This is not damage; opening the journal
    /// truncates it.
    pub torn_tail: Option<String>,
}

/// The result of verifying one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileReport {
    /// The file.
    pub path: PathBuf,
    /// The number of valid records, if the file consists of records.
    pub records: Option<u64>,
    /// Bytes that were verified.
    pub bytes: u64,
}

/// Data that differs from what was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataProblem {
    /// The file.
    pub path: PathBuf,
    /// The byte offset in the file.
    pub offset: u64,
    /// A sentence that describes the problem.
    pub problem: String,
    /// The next start repairs this automatically, and nothing was lost.
    pub mended_by_start: bool,
}

/// Why a node's data cannot be verified.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// A broker has it open.
    #[error("{directory} is in use by a running broker; stop that one first, or look at a copy of its volume")]
    InUse {
        /// The directory.
        directory: PathBuf,
    },
    /// The directory contains no node data.
    #[error("{directory} is neither the data directory of a broker nor that of its journal")]
    NotData {
        /// The directory.
        directory: PathBuf,
    },
    /// A disk operation failed.
    #[error("cannot read {path}")]
    Disk {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
}

/// Verifies every byte of a node's data: segments and their indexes, snapshots, and the identity. `path` is the data
/// directory, or just the journal directory. Blocks.
///
/// # Errors
///
/// [`VerifyError`]: the data cannot be checked. Damage is returned in the report.
pub fn verify(disk: &Arc<dyn Disk>, path: &Path) -> Result<DataReport, VerifyError> {
    let directory = Directory { disk: disk.clone(), path: path.to_owned() };
    let file = IdentityFile::new(disk.clone(), path);
    let has_identity = file.is_there().map_err(|source| VerifyError::Disk { path: path.to_owned(), source })?;
    let has_journal = directory.has_journal();
    let has_journal = has_journal.map_err(|source| VerifyError::Disk { path: directory.journal(), source })?;
    let mut report = DataReport::default();
    if !has_identity && !has_journal {
        report.journal(&**disk, path, &mut |_| ())?;
        if report.files.is_empty() && report.problems.is_empty() {
            return Err(VerifyError::NotData { directory: path.to_owned() });
        }
        return Ok(report);
    }
    let mut logs = Logs::default();
    if has_journal {
        report.journal(&**disk, &directory.journal(), &mut |head| logs.take(&head))?;
    } else {
        let path = directory.journal();
        report.problem(path.clone(), 0, StartError::NoJournal { path }.to_string());
    }
    if report.problems.iter().any(|problem| !problem.mended_by_start) {
        // Otherwise lost entries would look purged, and intact snapshots would look too old.
        logs = Logs::default();
    }
    report.snapshots(&**disk, &directory.snapshots(), logs)?;
    report.identity(&file, &directory.snapshots())?;
    Ok(report)
}

impl DataReport {
    fn journal(
        &mut self,
        disk: &dyn Disk,
        directory: &Path,
        tell: &mut dyn FnMut(RecordHead<'_>),
    ) -> Result<(), VerifyError> {
        let found = ferrymq_journal::verify_and_report(disk, directory, tell).map_err(|error| match error {
            OpenError::Locked { directory } => VerifyError::InUse { directory },
            OpenError::Disk { path, source, .. } => VerifyError::Disk { path, source },
            other => VerifyError::Disk { path: directory.to_owned(), source: io::Error::other(other) },
        })?;
        self.files.extend(found.segments.into_iter().map(|segment| FileReport {
            path: segment.path,
            records: Some(segment.records),
            bytes: segment.end,
        }));
        self.files.extend(found.indexes.into_iter().map(|index| FileReport {
            path: index.path,
            records: Some(index.records),
            bytes: index.bytes,
        }));
        self.torn_tail = found.torn_tail.map(|torn| {
            format!(
                "{}: bytes {} to {} are what a crash left of a batch; they are cut off when the journal is opened",
                torn.path.display(),
                torn.offset,
                torn.end
            )
        });
        for problem in found.problems {
            let (path, offset) = match problem {
                OpenError::Disk { path, source, .. } => return Err(VerifyError::Disk { path, source }),
                ref problem => problem.damage().map_or((directory, 0), |place| place),
            };
            self.problems.push(DataProblem {
                path: path.to_owned(),
                offset,
                problem: problem.to_string(),
                mended_by_start: matches!(problem, OpenError::Index { .. }),
            });
        }
        Ok(())
    }

    fn snapshots(&mut self, disk: &dyn Disk, directory: &Path, logs: Logs) -> Result<(), VerifyError> {
        let failed = |source| VerifyError::Disk { path: directory.to_owned(), source };
        for snapshot in verify_snapshots(disk, directory, logs).map_err(failed)? {
            if let Some(problem) = snapshot.problem {
                self.problem(snapshot.path.clone(), 0, problem.to_string());
            }
            if let Some(bytes) = snapshot.bytes {
                self.files.push(FileReport { path: snapshot.path, records: None, bytes });
            }
        }
        Ok(())
    }

    fn identity(&mut self, file: &IdentityFile, snapshots: &Path) -> Result<(), VerifyError> {
        let has_records = self.files.iter().any(|file| file.records.is_some_and(|records| records > 0));
        let has_snapshots = self.files.iter().any(|file| file.path.starts_with(snapshots));
        for (path, bytes, checked) in file.check_all(has_records || has_snapshots) {
            match checked {
                Ok(()) => {}
                Err(IdentityError::Disk { path, source }) => return Err(VerifyError::Disk { path, source }),
                Err(problem) => {
                    let offset = problem.damage().map_or(0, |damage| damage.offset);
                    self.problem(path.clone(), offset, problem.to_string());
                }
            }
            self.files.push(FileReport { path, records: None, bytes });
        }
        Ok(())
    }

    fn problem(&mut self, path: PathBuf, offset: u64, problem: String) {
        self.problems.push(DataProblem { path, offset, problem, mended_by_start: false });
    }
}
