//! Errors of inspecting an archive.

use std::path::PathBuf;

use ferrymq_archive::{ArchiveError, DestinationError, ObjectError, Problem};
use ferrymq_server::ArchiveOpenError;

use crate::told::told;

/// Why an archive cannot be inspected. The message includes the cause, because it is the last one that the user reads.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// `--archive` is not a valid location.
    #[error(
        "--archive {given} is no place: {reason}; give a directory, s3://bucket/prefix, gs://bucket/prefix or \
         azure://account/container/prefix"
    )]
    ArchiveLocation {
        /// The given value.
        given: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// An option is only valid for S3.
    #[error("--{option} goes with s3:// only, and --archive is {given}; leave it out")]
    NotS3 {
        /// The option.
        option: &'static str,
        /// The value of `--archive`.
        given: String,
    },
    /// `--secrets` is not a directory.
    #[error("--secrets {path} is no directory; give the one that has the files in it")]
    Secrets {
        /// The given path.
        path: PathBuf,
    },
    /// The archive cannot be opened.
    #[error("{0}")]
    Open(String),
    /// The archive is empty.
    #[error(
        "there is no archive of a cluster in {place}; look whether the brokers archive there, and under this prefix"
    )]
    Empty {
        /// Where was looked.
        place: String,
    },
    /// The archive does not contain the requested cluster.
    #[error("{place} has no archive of {wanted}; it has those of {}", there.join(", "))]
    NoCluster {
        /// Where was looked.
        place: String,
        /// The requested cluster.
        wanted: String,
        /// What there is.
        there: Vec<String>,
    },
    /// The archive contains several clusters, and none was named.
    #[error("{place} has the archives of {}; name one by --cluster", there.join(", "))]
    Several {
        /// Where was looked.
        place: String,
        /// What there is.
        there: Vec<String>,
    },
    /// Several clusters have had this name, and the start time of one cannot be read.
    #[error("it is not known which of {} is the newest ({why}); name one by --cluster", there.join(", "))]
    NewestUnknown {
        /// What is wrong with its record.
        why: String,
        /// Their folders.
        there: Vec<String>,
    },
    /// The catalogue cannot be replayed, though no object of it was found to be wrong.
    #[error(
        "all that was read is as it was written, but it is not known whether all shards are there ({why}); where a cluster \
         writes into this archive, or prunes it, verify it again first"
    )]
    ShardsUnknown {
        /// The error that a restore would report.
        why: String,
    },
    /// There is no backup of this name.
    #[error(
        "the archive of {cluster} has no backup {name}; it has {}",
        if there.is_empty() { "none".to_owned() } else { there.join(", ") }
    )]
    NoBackup {
        /// The cluster.
        cluster: String,
        /// The requested backup.
        name: String,
        /// What there is.
        there: Vec<String>,
    },
    /// Something cannot be read.
    #[error("{0}{advice}", advice = advice(.0))]
    Read(ArchiveError),
}

impl BackupError {
    /// Returns whether the archive's content caused the error, rather than the way it was accessed.
    pub(in crate::ctl) fn is_of_the_archive(&self) -> bool {
        match self {
            Self::Empty { .. } | Self::NoCluster { .. } | Self::NewestUnknown { .. } | Self::NoBackup { .. } => true,
            Self::Read(error) => error.is_lost(),
            _ => false,
        }
    }
}

impl From<ArchiveOpenError> for BackupError {
    fn from(error: ArchiveOpenError) -> Self {
        Self::Open(told(&error))
    }
}

// The message includes the cause, so it is not repeated as the source.
impl From<ArchiveError> for BackupError {
    fn from(error: ArchiveError) -> Self {
        Self::Read(error)
    }
}

impl From<DestinationError> for BackupError {
    fn from(error: DestinationError) -> Self {
        Self::Read(error.into())
    }
}

/// Returns advice to append to the message of `error`.
fn advice(error: &ArchiveError) -> &'static str {
    match error {
        ArchiveError::Object(ObjectError { problem: Problem::NoKey, .. }) => {
            "; give the directory that has the key in a file encryption-key by --secrets"
        }
        ArchiveError::Object(ObjectError { problem: Problem::OtherKey, .. }) => {
            "; give the directory with the key that it was written with by --secrets"
        }
        ArchiveError::Object(ObjectError { problem: Problem::Plain, .. }) => {
            "; where the archive was never encrypted, give a directory without encryption-key by --secrets"
        }
        _ => "",
    }
}
