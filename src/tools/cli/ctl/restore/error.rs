//! Errors of a restore.

use std::{io, path::PathBuf};

use crate::{ctl::backup::BackupError, dev::PlaceError};

/// Why a restore failed. The files that it created in the directory are removed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The archive cannot be inspected.
    #[error(transparent)]
    Archive(#[from] BackupError),
    /// `--cluster` names a namespace instead of a cluster.
    #[error("--cluster {given} is only a namespace; give the cluster's name too: --cluster {there}")]
    Namespace {
        /// The given value.
        given: String,
        /// The archived cluster in that namespace.
        there: String,
    },
    /// The directory is not empty.
    #[error("{path} is not empty; give a directory that is not there, or empty one by --to-dir: nothing was changed")]
    NotEmpty {
        /// The directory.
        path: PathBuf,
    },
    /// The directory cannot be used.
    #[error("cannot use {path} to restore to: {reason}; nothing was changed")]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The cause.
        reason: io::Error,
    },
    /// A file cannot be written there.
    #[error(transparent)]
    ArchiveLocation(#[from] PlaceError),
    /// The restoring broker did not start, or could not continue.
    #[error("the broker that restores {what}")]
    Broker {
        /// What went wrong.
        what: String,
    },
    /// No cluster can be restored from the archive's content.
    #[error("nothing is restored: {why}{advice}")]
    Refused {
        /// The cause.
        why: String,
        /// What to do.
        advice: &'static str,
    },
    /// The restore was interrupted.
    #[error("nothing is restored: it was stopped")]
    Stopped,
}

impl RestoreError {
    /// Returns whether the archive's content caused the error, so that retrying does not help.
    pub(in crate::ctl) fn is_of_the_archive(&self) -> bool {
        match self {
            Self::Refused { .. } => true,
            Self::Archive(error) => error.is_of_the_archive(),
            _ => false,
        }
    }
}
