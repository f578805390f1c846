//! Fuzz targets for `cargo xtask fuzz`: treat arbitrary bytes as the messages and stored data of replicas.

use std::{collections::BTreeSet, path::Path};

use bytes::{Bytes, BytesMut};
use crc_fast::crc32_iscsi;
use ferrymq_journal::Disk;
use ferrymq_wire::{Malformed, Reader};
use openraft::raft::AppendEntriesRequest;

use crate::{
    StateReader, codec, snapshot,
    types::{Command, Entry, Membership, Payload, SnapshotMeta, StoredMembership, log_id, vote},
};

/// The index of the decoded entry. An entry's encoding does not contain its index.
const INDEX: u64 = 7;
/// The magic number and format version that follow a snapshot's checksum.
const SNAPSHOT_HEAD: &[u8] = b"SFMQ\x01";

/// Decodes `input` as an entry, and as each kind of message between replicas.
///
/// Panics if a decoded value does not survive a round trip.
pub fn read(input: &Bytes) {
    if let Ok(entry) = codec::take_entry(INDEX, input.clone()) {
        assert_eq!(codec::entry_term(input), Ok(entry.log_id.leader_id.term));
    }
    there_and_back(input, |bytes| codec::take_entry(INDEX, bytes), record);
    there_and_back(
        input,
        |bytes| codec::take_append(&mut Reader::new(bytes)),
        |request| written(|out| codec::put_append(out, request)),
    );
    there_and_back(
        input,
        |bytes| codec::take_vote_request(&mut Reader::new(bytes)),
        |request| written(|out| codec::put_vote_request(out, request)),
    );
    there_and_back(
        input,
        |bytes| codec::take_transfer(&mut Reader::new(bytes)),
        |request| written(|out| codec::put_transfer(out, request)),
    );
    there_and_back(
        input,
        |bytes| codec::take_snapshot_meta(&mut Reader::new(bytes)),
        |meta| written(|out| codec::put_snapshot_meta(out, meta)),
    );
    there_and_back(input, codec::take_append_response, codec::append_response);
    there_and_back(input, codec::take_vote_response, codec::vote_response);
}

/// Returns an entry of each kind, and the append request that replicates them.
#[must_use]
pub fn messages() -> Vec<Bytes> {
    let command = Command::whole(17, Bytes::from_static(b"command"));
    let payloads = [Payload::Blank, Payload::Normal(command), Payload::Membership(members())];
    let entries = (INDEX..).zip(payloads).map(|(index, payload)| Entry { log_id: log_id(4, index), payload });
    let entries: Vec<Entry> = entries.collect();
    let mut messages: Vec<Bytes> = entries.iter().map(record).collect();
    let request = AppendEntriesRequest {
        vote: vote(4, 2, true),
        prev_log_id: Some(log_id(3, INDEX - 1)),
        leader_commit: Some(log_id(3, 5)),
        entries,
    };
    messages.push(written(|out| codec::put_append(out, &request)));
    messages
}

/// Writes a snapshot file of a valid checksum, the fixed prefix and `input`, and returns its state. `directory` must
/// exist.
#[must_use]
pub fn snapshot(disk: &dyn Disk, directory: &Path, input: &[u8]) -> Option<StateReader> {
    let covered = [SNAPSHOT_HEAD, input].concat();
    let file = [&crc32_iscsi(&covered).to_le_bytes()[..], &covered].concat();
    let path = directory.join(snapshot::name_of(1));
    disk.create(&path).and_then(|new| new.write_at(&file, 0)).expect("the disk has room");
    let (snapshot, bytes) = snapshot::read(disk, &path).ok()??;
    assert_eq!(bytes, file.len() as u64);
    Some(StateReader::new(snapshot.snapshot))
}

/// Returns input that [`snapshot()`] reads as a snapshot of `state`.
#[must_use]
pub fn snapshot_of(state: &[u8]) -> Vec<u8> {
    let last_membership = StoredMembership::new(Some(log_id(1, 1)), members());
    let meta = SnapshotMeta { last_log_id: Some(log_id(4, 9)), last_membership };
    let mut out = written(|out| codec::put_snapshot_meta(out, &meta)).to_vec();
    out.extend_from_slice(state);
    out
}

fn members() -> Membership {
    Membership::new_with_defaults(vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 3, 4])], [5])
}

fn record(entry: &Entry) -> Bytes {
    let (head, body) = codec::entry_parts(entry);
    Bytes::from([head, body].concat())
}

fn written(write: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    write(&mut out);
    out.freeze()
}

/// Checks that `input`, if it decodes, survives a round trip.
fn there_and_back<T>(input: &Bytes, read: impl Fn(Bytes) -> Result<T, Malformed>, write: impl Fn(&T) -> Bytes) {
    let Ok(value) = read(input.clone()) else { return };
    let written = write(&value);
    let again = read(written.clone()).expect("what was written can be read");
    assert_eq!(write(&again), written);
}

#[cfg(test)]
mod tests {
    use ferrymq_journal::SystemDisk;

    use super::*;

    #[test]
    fn a_snapshot_to_begin_with_is_read_as_one() {
        let directory = tempfile::TempDir::new().unwrap();
        let mut state = snapshot(&SystemDisk, directory.path(), &snapshot_of(b"state")).unwrap();
        assert_eq!(state.whole().unwrap(), "state");
    }
}
