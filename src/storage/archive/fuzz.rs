//! Fuzz targets for `cargo xtask fuzz`: treat arbitrary bytes as archive objects and their contents.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use ferrymq_wire::Malformed;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Backup, Base, ClusterRecord, Entry, LogPart, ShardCut,
    base::{pack_entries, unpack_entries},
    sealed::{self, Tools},
};

/// The name of every fuzzed object.
const NAME: &str = "object";
/// The largest content that is sealed again. Decompressed content may be a thousand times as long as the input.
const MOST_AGAIN: usize = 1 << 20;

/// Opens an object made of `input` and a valid checksum.
///
/// Panics if its content does not survive being sealed and opened again.
pub fn open(input: &[u8]) {
    let mut checksum = Digest::new(CrcAlgorithm::Crc64Nvme);
    for part in [&(NAME.len() as u32).to_le_bytes()[..], NAME.as_bytes(), input] {
        checksum.update(part);
    }
    let object = [input, &checksum.finalize().to_le_bytes()].concat();
    let Ok(content) = sealed::open(NAME, &object, None) else { return };
    if content.len() <= MOST_AGAIN {
        let again = sealed::open(NAME, &seal(&content), None);
        assert!(again.is_ok_and(|again| again == content), "what was sealed is opened");
    }
}

/// Decodes `content` as the content of each kind of object.
///
/// Panics if a decoded value does not survive a round trip.
pub fn read(content: &Bytes) {
    there_and_back(content, LogPart::unpack, LogPart::pack);
    there_and_back(content, unpack_entries, |entries, out| pack_entries(entries, out));
    from_json::<Base>(content);
    from_json::<Backup>(content);
    from_json::<ClusterRecord>(content);
}

/// Returns sample content for each kind of object.
#[must_use]
pub fn contents() -> Vec<Bytes> {
    let command = Some(Bytes::from_static(b"command"));
    let entries = vec![Entry { term: 4, time: 0, command: None }, Entry { term: 5, time: 17, command }];
    let part = LogPart { group: 3, first: 10, term_before: 4, entries };
    let id = Base::id(9, 1);
    let base = Base {
        group: 3,
        id: id.clone(),
        term: 4,
        index: 9,
        last_command: None,
        complete_from: 9,
        complete_at: 17,
        log_from: 10,
        gap: None,
        earlier_gap_at: None,
        entry_parts: 1,
        state_parts: 1,
        bytes: 300,
    };
    let cut = ShardCut {
        group: 3,
        base: id,
        upto: 11,
        digest: "2:9f86d0".to_owned(),
        published_upto: None,
        forwarded_upto: None,
    };
    let backup = Backup {
        name: "nightly".to_owned(),
        made_for: None,
        cluster_id: "c".to_owned(),
        version: "0.1.0".to_owned(),
        began_at: 17,
        ended_at: 18,
        shards: vec![cut],
        bytes: 300,
    };
    let cluster = ClusterRecord { cluster_id: "c".to_owned(), name: "orders".to_owned(), began_at: 1 };
    vec![
        written(|out| part.pack(out)),
        written(|out| pack_entries(&[(9, Bytes::from_static(b"record"))], out)),
        to_json(&base),
        to_json(&backup),
        to_json(&cluster),
    ]
}

/// Returns input that [`open()`] decodes to `content`.
#[must_use]
pub fn object(content: &[u8]) -> Bytes {
    let object = seal(content);
    object.slice(..object.len().saturating_sub(8))
}

fn seal(content: &[u8]) -> Bytes {
    let sealed = sealed::seal(NAME, |out| out.extend_from_slice(content), None, &mut Tools::default());
    sealed.expect("it is not too large")
}

fn written(write: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    write(&mut out);
    out.freeze()
}

fn there_and_back<T: Debug + PartialEq>(
    content: &Bytes,
    unpack: impl Fn(Bytes) -> Result<T, Malformed>,
    pack: impl Fn(&T, &mut BytesMut),
) {
    let Ok(value) = unpack(content.clone()) else { return };
    assert_eq!(unpack(written(|out| pack(&value, out))), Ok(value));
}

fn from_json<T: Debug + PartialEq + Serialize + DeserializeOwned>(content: &[u8]) {
    let Ok(value) = serde_json::from_slice::<T>(content) else { return };
    let again: T = serde_json::from_slice(&to_json(&value)).expect("what was written can be read");
    assert_eq!(again, value);
}

fn to_json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("its keys are texts").into()
}
