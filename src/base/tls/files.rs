//! Reads a certificate directory as one consistent snapshot.

use std::{
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
};

/// The PEM file with the certificate and its intermediates. Kubernetes uses this name in a Secret of type
/// `kubernetes.io/tls`.
pub const CERTIFICATE_FILE: &str = "tls.crt";

/// The file of its private key, as PEM.
pub const KEY_FILE: &str = "tls.key";

/// The PEM file with the authorities that are trusted to issue the peer's certificate.
pub const CA_FILE: &str = "ca.crt";

/// The symlink to a mounted Secret's current contents. Kubernetes replaces the target directory as a whole.
const STATE: &str = "..data";

/// The maximum file size in bytes. A certificate chain has a few thousand.
const MOST_BYTES: u64 = 1 << 20;

/// The contents of the files.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Files {
    /// The contents of [`CERTIFICATE_FILE`].
    pub certificate: Vec<u8>,
    /// The contents of [`KEY_FILE`].
    pub key: Vec<u8>,
    /// The contents of [`CA_FILE`], if it exists.
    pub authorities: Option<Vec<u8>>,
}

impl std::fmt::Debug for Files {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Files").finish_non_exhaustive()
    }
}

/// A file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file is missing or not readable.
    #[error("cannot read {path}; put a certificate there as {CERTIFICATE_FILE}, and its key beside it as {KEY_FILE}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The file is implausibly large.
    #[error("{path} has more than {MOST_BYTES} bytes, and is no certificate")]
    TooLong {
        /// The file.
        path: PathBuf,
    },
}

impl Files {
    /// Reads the files of a directory.
    ///
    /// # Errors
    ///
    /// [`FileError`] if the certificate or key is missing, or a file cannot be read.
    pub fn read(directory: &Path) -> Result<Self, FileError> {
        // Resolve the symlink once, so that all files are of one version: it may be swapped between two reads.
        let directory = fs::canonicalize(directory.join(STATE)).unwrap_or_else(|_| directory.to_owned());
        let needed = |name: &str| {
            let path = directory.join(name);
            bounded(&path)?.ok_or_else(|| FileError::Read { path, source: io::ErrorKind::NotFound.into() })
        };
        Ok(Self {
            certificate: needed(CERTIFICATE_FILE)?,
            key: needed(KEY_FILE)?,
            authorities: bounded(&directory.join(CA_FILE))?,
        })
    }
}

/// Returns the contents of a file, or `None` if it does not exist.
fn bounded(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    let failed = |source| FileError::Read { path: path.to_owned(), source };
    let file = match fs::File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let mut bytes = Vec::new();
    file.take(MOST_BYTES + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > MOST_BYTES {
        return Err(FileError::TooLong { path: path.to_owned() });
    }
    Ok(Some(bytes))
}
