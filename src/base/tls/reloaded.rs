//! A TLS config that is loaded from a directory, and reloaded when the files change.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use arc_swap::ArcSwapOption;

use crate::{Certificate, FileError, Files, Identity, IdentityError};

/// How often the files are polled. A mounted Secret changes by a symlink swap, which a file watch does not see.
pub const POLL: Duration = Duration::from_secs(1);

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A file is missing or cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The files are not a valid identity.
    #[error("{directory}: {source}", directory = directory.display())]
    Identity {
        /// The directory.
        directory: PathBuf,
        /// The cause. It names the file, and is included in this error's message.
        source: IdentityError,
    },
    /// TLS cannot be set up from them.
    #[error("{directory}: {reason}", directory = directory.display())]
    Unusable {
        /// The directory.
        directory: PathBuf,
        /// Why not.
        reason: String,
    },
}

/// The TLS config for one side of connections, built from an identity.
pub trait Side: Send + Sync + Sized + 'static {
    /// The input needed besides the identity.
    type Name: Send + Sync + 'static;

    /// Builds the config.
    ///
    /// # Errors
    ///
    /// A sentence that says what is missing.
    fn make(identity: &Identity, name: &Self::Name) -> Result<Self, String>;

    /// Returns the certificate that this side presents.
    fn certificate(&self) -> &Certificate;
}

/// A TLS config that is loaded from a directory, and reloaded when the files change. Open connections are unaffected;
/// new ones use the latest config.
pub struct Reloaded<T: Side> {
    directory: PathBuf,
    name: T::Name,
    current: ArcSwapOption<T>,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    /// The files that `current` was built from.
    used: Option<Files>,
    /// The current error, and whether it was logged.
    wrong: Option<(String, bool)>,
}

impl<T: Side> Reloaded<T> {
    /// Loads a directory. If it is not usable yet, logs the reason and holds no config until it is.
    pub fn open(directory: &Path, name: T::Name) -> Arc<Self> {
        let (current, seen) = (ArcSwapOption::empty(), Mutex::default());
        let this = Arc::new(Self { directory: directory.to_owned(), name, current, seen });
        this.look(true);
        this
    }

    /// Loads a directory, which must be usable.
    ///
    /// # Errors
    ///
    /// [`LoadError`], which names the file and what is wrong with it.
    pub fn load(directory: &Path, name: T::Name) -> Result<Arc<Self>, LoadError> {
        let (current, seen) = (ArcSwapOption::empty(), Mutex::default());
        let this = Self { directory: directory.to_owned(), name, current, seen };
        let files = Files::read(&this.directory)?;
        this.current.store(Some(Arc::new(this.made(&files)?)));
        this.seen.lock().unwrap_or_else(PoisonError::into_inner).used = Some(files);
        Ok(Arc::new(this))
    }

    /// Returns the config for a new connection, or `None` if the files have never been valid.
    #[must_use]
    pub fn current(&self) -> Option<Arc<T>> {
        self.current.load_full()
    }

    /// Returns the directory that it is loaded from.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns what is wrong with the files, if anything.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).wrong.as_ref().map(|(reason, _)| reason.clone())
    }

    /// Polls the files every second, until the future is dropped.
    pub async fn keep_up(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(POLL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        ticks.tick().await;
        loop {
            ticks.tick().await;
            let this = self.clone();
            // Reading from a volume may be slow.
            if tokio::task::spawn_blocking(move || this.look(false)).await.is_err() {
                tracing::warn!(directory = %self.directory.display(), "the certificate was not looked at");
            }
        }
    }

    /// Reads the files, and uses them if they changed and are valid. Unless `tell_at_once` is set, an error is logged
    /// only when seen a second time, because files that are replaced one by one are briefly inconsistent.
    fn look(&self, tell_at_once: bool) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let directory = self.directory.display();
        let made = match Files::read(&self.directory) {
            Ok(files) if seen.used.as_ref() == Some(&files) => {
                seen.wrong = None;
                return;
            }
            Ok(files) => self.made(&files).map(|made| (files, made)),
            Err(error) => Err(error.into()),
        };
        match made {
            Ok((files, made)) => {
                let certificate = made.certificate();
                let (serial, expires) = (&certificate.serial, until(certificate.not_after));
                tracing::info!(%directory, serial, expires, "a certificate is in use for new connections");
                self.current.store(Some(Arc::new(made)));
                *seen = Seen { used: Some(files), wrong: None };
            }
            Err(error) => {
                let reason = reason(&error);
                let (again, told) = match &seen.wrong {
                    Some((before, told)) if *before == reason => (true, *told),
                    _ => (false, false),
                };
                let tell = !told && (again || tell_at_once);
                if tell {
                    let keeps = match &seen.used {
                        Some(_) => "a new certificate cannot be used, and the one before goes on serving",
                        None => "there is no certificate to serve with; connections are refused until there is",
                    };
                    tracing::error!(%directory, reason, "{keeps}");
                }
                seen.wrong = Some((reason, told || tell));
            }
        }
    }

    fn made(&self, files: &Files) -> Result<T, LoadError> {
        let directory = || self.directory.clone();
        let identity = Identity::check(files, SystemTime::now())
            .map_err(|source| LoadError::Identity { directory: directory(), source })?;
        T::make(&identity, &self.name).map_err(|reason| LoadError::Unusable { directory: directory(), reason })
    }
}

/// Formats an error with its cause.
fn reason(error: &LoadError) -> String {
    match error {
        LoadError::File(FileError::Read { path, source }) => format!("{}: {source}", path.display()),
        other => other.to_string(),
    }
}

/// Formats the remaining validity for humans.
fn until(time: SystemTime) -> String {
    match time.duration_since(SystemTime::now()) {
        Ok(left) if left.as_secs() >= 172_800 => format!("in {} days", left.as_secs() / 86_400),
        Ok(left) => format!("in {} minutes", left.as_secs() / 60),
        Err(_) => "has expired".to_owned(),
    }
}
