//! Archives, opened as the configuration says.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use ferrymq_admin_api::{ArchiveConfiguration, ArchiveDestination};
use ferrymq_archive::{Archive, ArchiveLocation, Destination, DestinationError, Key, KeyError, Secret};
use ferrymq_broker::{ArchiveOpener, Archiving};
use tokio::{task::spawn_blocking, time::sleep};

/// By default, unarchived data may take at most the disk's size divided by this number.
const HELD_SHARE: u64 = 4;
/// The limit on unarchived bytes if the disk's size is unknown.
const HELD_BYTES: u64 = 1 << 30;
/// How often to check whether the disk has grown.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// An archive cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveOpenError {
    /// A secret cannot be read.
    #[error("cannot read {path}")]
    Secret {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Of a pair of secrets, one is missing.
    #[error("{directory} has one of the files {first} and {second}, and not the other")]
    Half {
        /// The directory of the secrets.
        directory: PathBuf,
        /// The first file name.
        first: &'static str,
        /// The second file name.
        second: &'static str,
    },
    /// Encryption is configured, but there is no key.
    #[error("there is no file encryption-key in {directory}, with which objects are to be encrypted")]
    NoKey {
        /// Where it should be.
        directory: PathBuf,
    },
    /// The key cannot be used.
    #[error("the file {path} holds no key that objects can be encrypted with")]
    Key {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: KeyError,
    },
    /// The destination's settings are invalid.
    #[error(transparent)]
    Destination(#[from] DestinationError),
}

/// Opens an archive without contacting the destination.
///
/// # Errors
///
/// [`ArchiveOpenError`].
pub fn open_archive(configuration: &ArchiveConfiguration) -> Result<Archive, ArchiveOpenError> {
    let secrets = Secrets(configuration.secrets.as_deref());
    let place = match configuration.destination.clone() {
        ArchiveDestination::Directory { path } => ArchiveLocation::Directory { path },
        ArchiveDestination::S3 { bucket, prefix, endpoint, region } => {
            let credentials = secrets.pair("access-key-id", "secret-access-key")?;
            let authorities = secrets.read("ca.crt")?;
            ArchiveLocation::S3 { bucket, prefix, endpoint, region, credentials, authorities }
        }
        ArchiveDestination::Gcs { bucket, prefix } => {
            let service_account = secrets.read("service-account.json")?.map(Secret::new);
            ArchiveLocation::Gcs { bucket, prefix, service_account }
        }
        ArchiveDestination::Azure { account, container, prefix } => {
            let access_key = secrets.read("access-key")?.map(Secret::new);
            ArchiveLocation::Azure { account, container, prefix, access_key }
        }
    };
    Ok(Archive::new(Destination::open(place)?, &configuration.folder, secrets.key(configuration.encrypted)?))
}

/// Returns an opener that opens the archive on demand, and rereads the secret files each time.
pub(crate) fn opener(configuration: &ArchiveConfiguration) -> ArchiveOpener {
    let configuration = configuration.clone();
    ArchiveOpener::new(move || open_archive(&configuration).map_err(|error| sentence(&error)))
}

/// Formats an error with its chain of causes.
fn sentence(error: &dyn std::error::Error) -> String {
    std::iter::successors(Some(error), |error| error.source()).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Builds a broker's archiving settings.
pub(crate) fn archiving(configuration: &ArchiveConfiguration, cluster: &str, disk_bytes: Option<u64>) -> Archiving {
    let share = disk_bytes.map_or(HELD_BYTES, |bytes| bytes / HELD_SHARE);
    Archiving {
        archive: opener(configuration),
        cluster: cluster.to_owned(),
        most_held_bytes: configuration.most_held_bytes.unwrap_or(share),
        most_bytes_a_second: configuration.most_bytes_a_second,
    }
}

/// Periodically calls `allow` with the limit on unarchived bytes, because a volume can grow while its broker runs.
/// `disk_bytes` may block. Never returns.
pub(crate) async fn follow_growth(disk_bytes: impl Fn() -> Option<u64> + Clone + Send + 'static, allow: impl Fn(u64)) {
    loop {
        sleep(LOOK_EVERY).await;
        let looked = spawn_blocking(disk_bytes.clone());
        if let Ok(Some(bytes)) = looked.await {
            allow(bytes / HELD_SHARE);
        }
    }
}

/// A directory of secrets; there may be none.
struct Secrets<'a>(Option<&'a Path>);

impl Secrets<'_> {
    fn read(&self, name: &str) -> Result<Option<String>, ArchiveOpenError> {
        Ok(self.read_by(name, |path| fs::read_to_string(path))?.map(|text| text.trim().to_owned()))
    }

    fn read_by<T>(&self, name: &str, read: impl FnOnce(&Path) -> io::Result<T>) -> Result<Option<T>, ArchiveOpenError> {
        let Some(path) = self.0.map(|directory| directory.join(name)) else { return Ok(None) };
        match read(&path) {
            Ok(content) => Ok(Some(content)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(ArchiveOpenError::Secret { path, source }),
        }
    }

    fn pair(&self, first: &'static str, second: &'static str) -> Result<Option<(String, Secret)>, ArchiveOpenError> {
        match (self.read(first)?, self.read(second)?) {
            (Some(one), Some(other)) => Ok(Some((one, Secret::new(other)))),
            (None, None) => Ok(None),
            _ => {
                let directory = self.0.map(Path::to_owned).unwrap_or_default();
                Err(ArchiveOpenError::Half { directory, first, second })
            }
        }
    }

    fn key(&self, encrypted: bool) -> Result<Option<Key>, ArchiveOpenError> {
        const NAME: &str = "encryption-key";
        let Some(bytes) = self.read_by(NAME, |path| fs::read(path))? else {
            let directory = self.0.map(Path::to_owned).unwrap_or_default();
            return if encrypted { Err(ArchiveOpenError::NoKey { directory }) } else { Ok(None) };
        };
        // An editor or `echo` ends text with a newline, which is not part of the key. In a binary key every byte
        // counts.
        let secret = std::str::from_utf8(&bytes).map_or(bytes.as_slice(), |text| text.trim().as_bytes());
        let key = Key::new(secret).map_err(|source| {
            let path = self.0.map(|directory| directory.join(NAME)).unwrap_or_default();
            ArchiveOpenError::Key { path, source }
        })?;
        Ok(Some(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_any_bytes_and_white_space_around_a_text_is_no_part_of_it() {
        let directory = tempfile::tempdir().unwrap();
        let destination = Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
        let archive_with = |key: Option<Key>| Archive::new(destination.clone(), "shop/orders/1", key);
        let gives = |file: &[u8], secret: &[u8]| {
            fs::write(directory.path().join("encryption-key"), file).unwrap();
            let read = Secrets(Some(directory.path())).key(true).unwrap();
            archive_with(read).has_key_of(&archive_with(Some(Key::new(secret).unwrap())))
        };
        let binary: &[u8] = b" \xff\x00 and more than sixteen bytes\n";
        assert!(gives(binary, binary));
        assert!(gives(b" more than sixteen bytes\n", b"more than sixteen bytes"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_quarter_of_what_the_disk_has_now_may_wait_for_the_archive() {
        let (size, sizes) = tokio::sync::watch::channel(4_u64 << 30);
        let (allow, mut allowed) = tokio::sync::watch::channel(0_u64);
        tokio::spawn(follow_growth(move || Some(*sizes.borrow()), move |bytes| allow.send(bytes).unwrap()));
        for quarter in [1_u64 << 30, 2 << 30] {
            size.send(4 * quarter).unwrap();
            let told = tokio::time::timeout(LOOK_EVERY * 3, allowed.wait_for(|bytes| *bytes == quarter)).await;
            assert!(matches!(told, Ok(Ok(_))), "{quarter}");
        }
    }
}
