//! What tests put into an archive.

use bytes::Bytes;
use ferrymq_archive::{Archive, ArchiveLocation, Base, ClusterRecord, Destination, Entry, LogPart};
use ferrymq_catalogue::{Command, NodeRecord};
use tempfile::TempDir;

use crate::metadata::{CATALOGUE_GROUP, CatalogueMachine};

/// The folder `shop/orders/1` in this directory.
pub(super) fn archive_in(directory: &TempDir) -> Archive {
    let place = ArchiveLocation::Directory { path: directory.path().to_owned() };
    Archive::new(Destination::open(place).unwrap(), "shop/orders/1", None)
}

/// A base of shard 7 that was made when all of the log was archived.
pub(super) fn base_at(index: u64) -> Base {
    Base {
        group: 7,
        id: Base::id(index, 1),
        term: 1,
        index,
        last_command: None,
        complete_from: index,
        complete_at: index,
        log_from: index + 1,
        gap: None,
        earlier_gap_at: None,
        entry_parts: 0,
        state_parts: 0,
        bytes: 0,
    }
}

/// The beginning of the log of shard 7: a command at each of these times.
pub(super) fn commands_at(times: &[u64]) -> LogPart {
    let entries = times.iter().map(|time| Entry { term: 1, time: *time, command: Some(Bytes::new()) }).collect();
    LogPart { group: 7, first: 0, term_before: 0, entries }
}

/// What is archived of a cluster that was formed then.
pub(super) async fn formed_at(time: u64, archive: &Archive) {
    let cluster_id = archive.cluster().to_owned();
    let record = ClusterRecord { cluster_id: cluster_id.clone(), name: "orders".to_owned(), began_at: time };
    archive.put_cluster(&record).await.unwrap();
    let (uuid, version) = ("u".to_owned(), String::new());
    let nodes = vec![NodeRecord { ordinal: 0, uuid, zone: None, version, run: 1, replaced: false }];
    let form = Command::Form { cluster_id, default_mirrors: 1, nodes, users: Vec::new() };
    let entry = Entry { term: 1, time, command: Some(CatalogueMachine::encode(&form).unwrap()) };
    let part = LogPart { group: CATALOGUE_GROUP, first: 0, term_before: 0, entries: vec![entry] };
    archive.put_log(part).await.unwrap();
}
