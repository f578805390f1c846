//! Fuzz target for `cargo xtask fuzz`: treats arbitrary bytes as the records of segments.

use std::path::Path;

use bytes::Buf;
use crc_fast::crc32_iscsi;

use crate::{
    Disk, OpenError, Position, RecordHead,
    format::{ALIGNMENT, RECORD_HEADER_BYTES, RecordHeader, SEGMENT_HEADER_BYTES, Seal, SegmentHeader, VERSION},
    index, layout,
    recovery::{self, Recovered},
    segment,
};

/// The maximum number of segments. Each costs a file, and one byte of input is enough to create one.
const MOST_SEGMENTS: usize = 8;
/// The secret of all segments. The fuzzer does not have to guess it.
const SECRET: u64 = 0x1234_5678_9ABC_DEF0;
/// A record of this kind keeps the checksums that the input has for it, which are wrong.
const DAMAGED: u8 = u8::MAX;

/// A record as recovery reported it.
#[derive(Debug, PartialEq, Eq)]
struct Told {
    stream: u64,
    sequence: u64,
    kind: u8,
    position: Position,
    front: Vec<u8>,
}

/// Writes `segments` to an empty directory and opens them as a journal. The first byte of each is added to the previous
/// segment's end offset in its header. The other bytes are records, which get valid checksums.
///
/// Panics if a recovered record cannot be read, or if a second recovery, which uses the indexes, has a different
/// result.
pub fn recover(disk: &dyn Disk, directory: &Path, segments: &[&[u8]]) {
    let mut end = 0;
    for (number, input) in (1..).zip(segments.iter().take(MOST_SEGMENTS)) {
        end = make(disk, directory, number, input, end);
    }
    let Ok((told, recovered)) = open(disk, directory) else {
        assert!(open(disk, directory).is_err(), "what was refused is opened the next time");
        return;
    };
    for head in &told {
        let found = recovered.segments.iter().find(|(file, _)| file.number == head.position.segment);
        let (file, _) = found.expect("a record lies in a segment");
        let payload = segment::read(&*file.file, file.seal, head.position).expect("what was told of is read");
        assert!(payload.starts_with(&head.front));
    }
    let sealed = recovered.segments.len().saturating_sub(1);
    for (file, contents) in recovered.segments.iter().take(sealed) {
        let index = index::build(file, contents.end).expect("the segment was gone through before");
        if let Some(bytes) = index {
            index::write(disk, directory, file.number, &bytes).expect("the disk has room");
        }
    }
    let (told_again, recovered_again) = open(disk, directory).expect("what was opened is opened again");
    assert_eq!(told_again, told);
    assert_eq!(ends(&recovered_again), ends(&recovered));
}

/// Returns the seed input: a segment with two batches, followed by one with a torn tail.
#[must_use]
pub fn segments() -> Vec<Vec<u8>> {
    const SECOND: u32 = 64 + 44;
    let record = |kind: u8, batch: u32, payload: &[u8]| {
        let length = payload.len() as u32;
        let header = RecordHeader { payload_crc: 0, length, batch, stream: 3, sequence: 7, kind, mark: false };
        let mut bytes = header.encode(Seal::new(0, 0), 0).to_vec();
        bytes.extend_from_slice(payload);
        bytes.resize(bytes.len().next_multiple_of(ALIGNMENT as usize), 0);
        bytes
    };
    let sealed = [vec![0], record(1, 64, b"entry"), record(2, SECOND, &[7; 50]), record(1, SECOND, b"")];
    let last = [vec![0], record(1, 64, b"entry"), record(DAMAGED, SECOND, b"torn"), record(1, SECOND, b"left")];
    vec![sealed.concat(), last.concat()]
}

/// Creates a segment. Returns the offset at which its records end.
fn make(disk: &dyn Disk, directory: &Path, segment: u64, input: &[u8], previous_end: u64) -> u64 {
    let (wrong_by, records) = input.split_first().map_or((0, input), |(first, rest)| (*first, rest));
    let mut bytes = vec![0; SEGMENT_HEADER_BYTES as usize];
    bytes.extend_from_slice(records);
    bytes.resize(bytes.len().next_multiple_of(ALIGNMENT as usize), 0);
    let end = seal(&mut bytes, Seal::new(segment, SECRET));
    let previous_end = previous_end + u64::from(wrong_by);
    let header =
        SegmentHeader { version: VERSION, segment, capacity: bytes.len() as u64, previous_end, secret: SECRET };
    bytes[..SEGMENT_HEADER_BYTES as usize].copy_from_slice(&header.encode());
    let file = disk.create(&layout::segment_path(directory, segment)).expect("the directory is there");
    file.write_at(&bytes, 0).expect("the disk has room");
    end
}

/// Fills in the records' checksums. Returns the end offset of the records that can be read in sequence.
fn seal(segment: &mut [u8], seal: Seal) -> u64 {
    let (mut offset, mut end) = (SEGMENT_HEADER_BYTES, None);
    while let Some((header, rest)) = segment
        .get_mut(offset as usize..)
        .and_then(|rest| rest.split_first_chunk_mut::<{ RECORD_HEADER_BYTES as usize }>())
    {
        // Skip both checksums.
        let mut fields = &header[8..];
        let (length, batch) = (fields.get_u32_le(), fields.get_u32_le());
        let (stream, sequence) = (fields.get_u64_le(), fields.get_u64_le());
        let (kind, mark) = (fields.get_u8(), fields.get_u8() & 1 == 1);
        let payload = rest.get(..length as usize);
        let payload_crc = payload.map_or(0, crc32_iscsi);
        let is_record = payload.is_some() && !mark && kind != DAMAGED;
        let record = RecordHeader { payload_crc, length, batch, stream, sequence, kind, mark };
        if kind != DAMAGED {
            *header = record.encode(seal, offset);
        }
        if !is_record {
            end.get_or_insert(offset);
        }
        offset = record.end(offset);
    }
    end.unwrap_or(offset)
}

fn open(disk: &dyn Disk, directory: &Path) -> Result<(Vec<Told>, Recovered), OpenError> {
    let mut told = Vec::new();
    let recovered = recovery::recover(disk, directory, &mut |head| {
        let RecordHead { stream, kind, sequence, position, front } = head;
        told.push(Told { stream, sequence, kind, position, front: front.to_vec() });
        Ok(())
    })?;
    Ok((told, recovered))
}

fn ends(recovered: &Recovered) -> Vec<u64> {
    recovered.segments.iter().map(|(_, contents)| contents.end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SystemDisk;

    #[test]
    fn segments_to_begin_with_are_opened_without_what_was_torn() {
        let (directory, segments) = (tempfile::TempDir::new().unwrap(), segments());
        let segments: Vec<&[u8]> = segments.iter().map(Vec::as_slice).collect();
        recover(&SystemDisk, directory.path(), &segments);
        let (told, _) = open(&SystemDisk, directory.path()).unwrap();
        assert_eq!(told.iter().map(|head| head.position.segment).collect::<Vec<_>>(), [1, 1, 1, 2]);
    }
}
