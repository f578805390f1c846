//! Verifies a node's snapshots without modifying them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use ferrymq_journal::{Disk, RecordHead};

use crate::{
    log_index::LogIndex,
    snapshot::{self, SnapshotError},
    store::reaches_log,
    types::GroupId,
};

/// The result of verifying one snapshot.
#[derive(Debug)]
pub struct SnapshotReport {
    /// Its file.
    pub path: PathBuf,
    /// The file's size, or `None` if it is missing.
    pub bytes: Option<u64>,
    /// What is wrong with it.
    pub problem: Option<SnapshotError>,
}

/// The start of each group's log, derived from a journal's records as recovery does it. The default has no logs.
#[derive(Default)]
pub struct Logs {
    /// `None` for a log with an unrecognized record, whose start is therefore unknown.
    groups: BTreeMap<GroupId, Option<LogIndex>>,
}

impl Logs {
    /// Takes the next record of the journal.
    pub fn take(&mut self, head: &RecordHead<'_>) {
        let Ok(group) = GroupId::try_from(head.stream) else { return };
        let known = self.groups.entry(group).or_insert_with(|| Some(LogIndex::default()));
        let Some(log) = known.as_mut() else { return };
        if log.recover(head).is_err() {
            *known = None;
            return;
        }
        // The positions of purged entries are irrelevant here, and would not fit into memory.
        log.sweep(0..=u64::MAX, |_| false, |_| ());
        log.release_forgotten(|_| ());
    }
}

/// Verifies every byte of each snapshot in `directory`, one at a time, and that each of `logs` has the snapshot that
/// precedes it. A missing directory counts as empty.
///
/// # Errors
///
/// The directory or a file cannot be read. Everything else is in the reports.
pub fn verify_snapshots(disk: &dyn Disk, directory: &Path, mut logs: Logs) -> io::Result<Vec<SnapshotReport>> {
    let names = match disk.list(directory) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Vec::new(),
        names => names?,
    };
    let listed: BTreeSet<GroupId> = names.iter().filter_map(|name| snapshot::group_of(name)).collect();
    let groups: BTreeSet<GroupId> = listed.iter().chain(logs.groups.keys()).copied().collect();
    let mut reports = Vec::with_capacity(names.len());
    for group in groups {
        let path = directory.join(snapshot::name_of(group));
        let mut log = logs.groups.remove(&group).flatten().unwrap_or_default();
        log.settle();
        let (bytes, read) = if listed.contains(&group) {
            (Some(disk.open(&path)?.length()?), snapshot::read(disk, &path))
        } else {
            (None, Ok(None))
        };
        let problem = match read {
            Ok(found) => reaches_log(&path, found.as_ref().map(|(found, _)| found), &log).err(),
            Err(SnapshotError::Read { source, .. }) => return Err(source),
            Err(problem) => Some(problem),
        };
        if bytes.is_some() || problem.is_some() {
            reports.push(SnapshotReport { path, bytes, problem });
        }
    }
    Ok(reports)
}
