//! Opens a node's data, and handles damage.

use std::{io, path::PathBuf, time::Duration};

use ferrymq_replication::{Damage, Store, task};
use tokio::time::{Instant, sleep};

use super::{
    record::{Record, State},
    set_aside::Directory,
    verify,
};
use crate::{
    identity::{Identity, IdentityFile},
    node::StartError,
    settings::Settings,
};

/// How long a start waits for another process to release the data. A process that was force-deleted, or whose node was
/// unreachable, may still be shutting down gracefully while the next one starts.
const DATA_IN_USE: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// A node's data, opened.
pub(crate) struct Opened {
    pub(crate) store: Store,
    pub(crate) file: IdentityFile,
    pub(crate) identity: Identity,
    /// The damage for which the node is being refilled.
    pub(crate) damage: Option<Record>,
}

/// Opens a node's data as [`open`] does, once no other process has it open; waits a minute for that.
///
/// # Errors
///
/// As [`open`].
pub(crate) async fn open_when_free(settings: &Settings) -> Result<Opened, StartError> {
    let until = Instant::now() + DATA_IN_USE;
    let mut told = false;
    loop {
        let directory = settings.directory.clone();
        let to_open = settings.clone();
        let opened = task::blocking(move || open(&to_open)).await;
        match opened.map_err(|error| StartError::Directory { directory, source: io::Error::other(error) })? {
            Err(error) if error.is_in_use() && Instant::now() < until => {
                if !std::mem::replace(&mut told, true) {
                    let directory = settings.directory.display();
                    tracing::warn!(%directory, "another process has the data open; waits until it has ended");
                }
                // Poll, because there is no notification when a file lock is released.
                sleep(LOOK_AGAIN).await;
            }
            opened => return opened,
        }
    }
}

/// Opens a node's data. Damaged data is set aside if other nodes can refill this one, which then becomes a new node.
/// Blocks.
///
/// # Errors
///
/// [`StartError::Damaged`] if the data is damaged and there are no other nodes; otherwise any error, other than damage,
/// that prevents opening the data.
pub(crate) fn open(settings: &Settings) -> Result<Opened, StartError> {
    let directory = Directory { disk: settings.disk.clone(), path: settings.directory.clone() };
    let unusable = |source| StartError::Directory { directory: settings.directory.clone(), source };
    settings.disk.create_directory(&settings.directory).map_err(unusable)?;
    let mut record = directory.record().map_err(unusable)?;
    record = match record {
        Some(record) if record.state == State::Moving => Some(directory.set_aside(record)?),
        Some(found) if found.state == State::Found => after(&directory, found)?,
        other => other,
    };
    let opened = match try_open(settings, &directory, record.clone()) {
        Err(error) => match error.damage() {
            Some(damage) => {
                let found = Record::found(&directory.path, &damage, record.as_ref());
                let is_being_filled = record.is_some_and(|record| record.state == State::SetAside);
                if !is_being_filled && !has_others(&directory) {
                    return Err(alone(&directory, &found));
                }
                let record = directory.set_aside(found)?;
                try_open(settings, &directory, Some(record))?
            }
            None => return Err(error),
        },
        Ok(opened) => opened,
    };
    note_damage(&opened.store, directory);
    Ok(opened)
}

/// Acts on damage that an earlier run found, whether or not it still shows. Only a lone node verifies its data again,
/// since it may have been restored.
fn after(directory: &Directory, found: Record) -> Result<Option<Record>, StartError> {
    if has_others(directory) {
        return Ok(Some(directory.set_aside(found)?));
    }
    match verify(&directory.disk, &directory.path) {
        Ok(report) if report.problems.iter().all(|problem| problem.mended_by_start) => {
            let healed = Record { state: State::Healed, ..found };
            let written = healed.write(&*directory.disk, &directory.path);
            written.map_err(|source| StartError::Directory { directory: directory.path.clone(), source })?;
            tracing::warn!("the damage that was found before is not there any more");
            Ok(Some(healed))
        }
        _ => Err(alone(directory, &found)),
    }
}

fn try_open(settings: &Settings, directory: &Directory, record: Option<Record>) -> Result<Opened, StartError> {
    let unusable = |source| StartError::Directory { directory: directory.path.clone(), source };
    let file = IdentityFile::new(directory.disk.clone(), &directory.path);
    // Check before an empty journal is created. The identity is written after the journal is created, so it implies
    // that there was one.
    if file.is_there().map_err(unusable)? && !directory.has_journal().map_err(unusable)? {
        return Err(StartError::NoJournal { path: directory.journal() });
    }
    // The store holds the lock on the directory.
    let store = Store::open(settings.disk.clone(), settings.directory.clone(), settings.journal)?;
    let identity = file.start(store.is_empty())?;
    let damage = record.filter(|record| record.state == State::SetAside);
    Ok(Opened { store, file, identity, damage })
}

/// Whether the last readable membership lists other nodes.
fn has_others(directory: &Directory) -> bool {
    let file = IdentityFile::new(directory.disk.clone(), &directory.path);
    file.last_known().is_some_and(|membership| membership.has_others())
}

fn alone(directory: &Directory, record: &Record) -> StartError {
    StartError::Damaged {
        directory: directory.path.clone(),
        file: PathBuf::from(&record.file),
        offset: record.offset,
        problem: record.problem.clone(),
    }
}

/// Records any damage found from now on, for the next start.
fn note_damage(store: &Store, directory: Directory) {
    store.on_damage(move |damage: &Damage| {
        let noted = directory.record().and_then(|earlier| match earlier {
            // Keep the first damage that was found.
            Some(earlier) if earlier.state == State::Found => Ok(()),
            earlier => directory.note(&Record::found(&directory.path, damage, earlier.as_ref())),
        });
        if let Err(error) = noted {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "the damage could not be noted for the next start"
            );
        }
    });
}
