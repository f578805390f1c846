//! Prunes the archive in the background, and resumes after a failure or a restart.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use ferrymq_archive::Archive;
use ferrymq_journal::{Disk, atomic_file};
use ferrymq_replication::task;
use tokio::time::sleep;

use super::{Archiver, Backups, is_passing, prune};
use crate::settings::Settings;

/// Delay before a failed prune is retried.
const AGAIN: Duration = Duration::from_secs(300);
/// The maximum attempts until the next start. Each one lists much of the archive.
const TRIES: u32 = 12;

/// The file `pruning` in the data directory, which marks an unfinished prune. A start prunes only if it exists, because
/// data older than the oldest backup is kept until a backup is removed.
struct Note {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Identifies the archive, which may differ at the next start. Two volumes mounted at the same path look the same.
    text: String,
}

impl Note {
    fn of(settings: &Settings, archive: &Archive) -> Arc<Self> {
        let text = format!("{} in {}\n", archive.cluster(), archive.destination().place());
        Arc::new(Self { disk: settings.disk.clone(), path: settings.directory.join("pruning"), text })
    }

    /// Blocks, as writing and removing do.
    fn is_there(&self) -> bool {
        atomic_file::read(&*self.disk, &self.path).is_ok_and(|there| there == self.text)
    }

    fn write(&self) -> io::Result<()> {
        atomic_file::replace(&*self.disk, &self.path, self.text.as_bytes())
    }

    /// Succeeds if the file does not exist, for example because the disk was too full to write it.
    fn remove(&self) -> io::Result<()> {
        match self.disk.remove(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

/// Only logs a failure, so that an unwritable disk does not block a prune.
async fn change(note: Arc<Note>, how: fn(&Note) -> io::Result<()>) {
    let changed = task::blocking(move || how(&note)).await.map_err(io::Error::other);
    if let Err(error) = changed.and_then(|changed| changed) {
        tracing::warn!(%error, "the next start is not told whether the archive is to be pruned");
    }
}

impl Backups {
    /// Queues a prune of the data that no backup needs.
    pub(super) fn begin_prune(&self, archiver: &Arc<Archiver>, archive: Archive) {
        // While the cluster's time is unknown, nothing counts as old.
        let now = self.peers.time().unwrap_or(0);
        let pruning = prune_to_the_end(archiver.clone(), Note::of(&self.local.settings, &archive), archive, now);
        if let Some(pruning) = archiver.prunes.in_turn(pruning) {
            self.local.spawn(pruning);
        }
    }

    /// Restarts a prune that an earlier run left unfinished. The archive must be known to be this cluster's.
    pub(super) async fn take_up_prune(&self, archiver: &Arc<Archiver>) {
        let Ok(archive) = archiver.archive().await else { return };
        let note = Note::of(&self.local.settings, &archive);
        if task::blocking(move || note.is_there()).await.unwrap_or(false) {
            self.begin_prune(archiver, archive);
        }
    }
}

async fn prune_to_the_end(archiver: Arc<Archiver>, note: Arc<Note>, archive: Archive, now: u64) {
    change(note.clone(), Note::write).await;
    for tries in 1..=TRIES {
        // Its turn may come hours later, when the credentials have changed.
        let opened = archiver.archive().await.unwrap_or_else(|_| archive.clone());
        let pruned = prune(&opened, &archiver.needs, now).await;
        let Err(error) = pruned else {
            change(note, Note::remove).await;
            return;
        };
        tracing::warn!(error = &error as &dyn std::error::Error, tries, "what no backup needs was not removed");
        if !is_passing(&error) || tries == TRIES {
            return;
        }
        sleep(AGAIN).await;
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use ferrymq_archive::{ArchiveLocation, Destination};
    use ferrymq_testkit::SimulatedDisk;
    use tempfile::TempDir;
    use tokio::time::timeout;

    use super::*;
    use crate::{
        archiving::{ArchiveOpener, Archiving},
        identity::Membership,
        node::fixture::{node_with, settings, until},
    };

    fn archiving_to(directory: &TempDir) -> (Archive, Archiving) {
        let place = ArchiveLocation::Directory { path: directory.path().to_owned() };
        let archive = Archive::new(Destination::open(place).unwrap(), "orders", None);
        let opened = archive.clone();
        let archiving = Archiving {
            archive: ArchiveOpener::new(move || Ok(opened.clone())),
            cluster: "orders".to_owned(),
            most_held_bytes: u64::MAX,
            most_bytes_a_second: None,
        };
        (archive, archiving)
    }

    #[tokio::test(start_paused = true)]
    async fn a_prune_that_fails_is_noted_and_begun_anew() {
        let directory = TempDir::new().unwrap();
        let (archive, archiving) = archiving_to(&directory);
        let note = Note::of(&settings(&SimulatedDisk::new(1)), &archive);
        note.disk.create_directory(note.path.parent().unwrap()).unwrap();
        let in_the_way = directory.path().join("orders");
        symlink("nowhere", &in_the_way).unwrap();
        let mut prunes = Box::pin(prune_to_the_end(Arc::new(Archiver::new(archiving)), note.clone(), archive, 0));
        assert!(timeout(AGAIN / 2, &mut prunes).await.is_err());
        assert!(note.is_there());
        std::fs::remove_file(in_the_way).unwrap();
        timeout(AGAIN, prunes).await.unwrap();
        assert!(!note.is_there());
        note.remove().unwrap();
    }

    #[tokio::test]
    async fn a_prune_is_taken_up_only_where_one_of_that_archive_was_not_finished() {
        let directory = TempDir::new().unwrap();
        let (archive, archiving) = archiving_to(&directory);
        let node = node_with(Settings { archiving: Some(archiving), ..settings(&SimulatedDisk::new(1)) }).await;
        node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
        let archiver = node.backups.archiver.clone().unwrap();
        let before = Arc::strong_count(&archiver);
        Note::of(&node.local.settings, &archive.of("another")).write().unwrap();
        node.backups.take_up_prune(&archiver).await;
        assert_eq!(Arc::strong_count(&archiver), before, "no prune has the archiver");
        let note = Note::of(&node.local.settings, &archive);
        note.write().unwrap();
        node.backups.take_up_prune(&archiver).await;
        until(|| Arc::strong_count(&archiver) == before).await;
        assert!(!note.is_there());
    }
}
