//! The bytes on disk. Numbers are little-endian; checksums are CRC-32C.
//!
//! ```text
//! segment   header (64 bytes), then records, each at a multiple of 4, then whatever the file held before
//!
//! header    magic 8 | crc 4 | version 4 | segment 8 | capacity 8 | end of the segment before 8 | secret 8 | zeros 16
//!                   crc covers all that follows it
//!
//! record    header crc 4 | payload crc 4 | length 4 | batch 4 | stream 8 | sequence 8 | kind 1 | mark 1 | seal 2
//!           | payload | zeros up to a multiple of 4
//!                   header crc covers the segment's number and secret, the record's offset and all of the header that
//!                   follows it
//! ```
//!
//! A record's checksum covers its position, so the old contents of a recycled file are never mistaken for a record.
//! Clients choose much of a file's contents and can guess segment and offset, so each segment also has a secret number
//! that is never disclosed. Part of it is stored in each record header, and the rest goes into the header's checksum.
//!
//! `batch` is the offset at which the record's batch begins. The previous batch was durable by then, so a valid record
//! proves that everything before its batch was once intact. This distinguishes a tail torn by a power loss, whatever
//! the order of its page writes, from corruption of acknowledged records.
//!
//! A mark is a record without payload at the tail. Its only purpose is to give that proof for the last batch, until the
//! next record overwrites it.

use std::hash::{BuildHasher, Hasher, RandomState};

use bytes::{Buf, BufMut};
use crc_fast::{CrcAlgorithm, Digest, crc32_iscsi};

use crate::{Payload, Record};

/// The version of the format that this code writes.
pub(crate) const VERSION: u32 = 1;

/// Bytes before the first record.
pub(crate) const SEGMENT_HEADER_BYTES: u64 = 64;

/// Bytes before a record's payload.
pub(crate) const RECORD_HEADER_BYTES: u64 = RECORD_HEADER as u64;

/// Records begin at multiples of this.
pub(crate) const ALIGNMENT: u64 = 4;

const MAGIC: [u8; 8] = *b"FerryMQJ";
const SEGMENT_HEADER: usize = SEGMENT_HEADER_BYTES as usize;
const RECORD_HEADER: usize = 36;

/// A checksum mismatch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mismatch {
    pub(crate) expected: u32,
    pub(crate) found: u32,
}

/// The header of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) version: u32,
    pub(crate) segment: u64,
    /// The file's size in bytes. A shorter file was truncated.
    pub(crate) capacity: u64,
    /// The end offset of the previous segment's records.
    pub(crate) previous_end: u64,
    /// The secret that seals its records.
    pub(crate) secret: u64,
}

/// The per-segment value that records are written with. They can be read only with the same seal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seal {
    /// Covered by the checksums of headers.
    covered: u64,
    /// In each header.
    shown: [u8; 2],
}

impl Seal {
    pub(crate) fn new(segment: u64, secret: u64) -> Self {
        let [.., low, high] = secret.to_le_bytes();
        Self { covered: segment ^ secret, shown: [low, high] }
    }
}

impl SegmentHeader {
    /// Returns the header for a new segment.
    pub(crate) fn new(segment: u64, capacity: u64, previous_end: u64) -> Self {
        // The standard library seeds its hashers with random keys from the operating system.
        let secret = RandomState::new().build_hasher().finish();
        Self { version: VERSION, segment, capacity, previous_end, secret }
    }

    pub(crate) fn encode(&self) -> [u8; SEGMENT_HEADER] {
        let mut fields = Vec::with_capacity(SEGMENT_HEADER);
        fields.put_u32_le(self.version);
        fields.put_u64_le(self.segment);
        fields.put_u64_le(self.capacity);
        fields.put_u64_le(self.previous_end);
        fields.put_u64_le(self.secret);
        fields.resize(SEGMENT_HEADER - MAGIC.len() - 4, 0);
        let mut header = [0; SEGMENT_HEADER];
        let mut rest = &mut header[..];
        rest.put_slice(&MAGIC);
        rest.put_u32_le(crc32_iscsi(&fields));
        rest.put_slice(&fields);
        header
    }

    /// The checksum precedes the version, at the same offset in every version, so corruption is not mistaken for
    /// another version.
    pub(crate) fn decode(header: &[u8; SEGMENT_HEADER]) -> Result<Self, Mismatch> {
        let (magic, mut rest) = header.split_at(MAGIC.len());
        let expected = rest.get_u32_le();
        let found = crc32_iscsi(rest);
        if expected != found || magic != MAGIC {
            return Err(Mismatch { expected, found });
        }
        Ok(Self {
            version: rest.get_u32_le(),
            segment: rest.get_u64_le(),
            capacity: rest.get_u64_le(),
            previous_end: rest.get_u64_le(),
            secret: rest.get_u64_le(),
        })
    }
}

/// The header of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    pub(crate) payload_crc: u32,
    pub(crate) length: u32,
    /// Where its batch begins, in bytes from the start of the segment.
    pub(crate) batch: u32,
    pub(crate) stream: u64,
    pub(crate) sequence: u64,
    pub(crate) kind: u8,
    pub(crate) mark: bool,
}

impl RecordHeader {
    pub(crate) fn new(record: &Record, length: u32, payload_crc: u32, batch: u32) -> Self {
        let Record { stream, kind, sequence, payload: _ } = *record;
        Self { payload_crc, length, batch, stream, sequence, kind, mark: false }
    }

    /// A mark at this offset.
    pub(crate) fn mark(offset: u32) -> Self {
        Self { payload_crc: 0, length: 0, batch: offset, stream: 0, sequence: 0, kind: 0, mark: true }
    }

    pub(crate) fn encode(&self, seal: Seal, offset: u64) -> [u8; RECORD_HEADER] {
        let mut header = [0; RECORD_HEADER];
        let mut rest = &mut header[4..];
        rest.put_u32_le(self.payload_crc);
        rest.put_u32_le(self.length);
        rest.put_u32_le(self.batch);
        rest.put_u64_le(self.stream);
        rest.put_u64_le(self.sequence);
        rest.put_u8(self.kind);
        rest.put_u8(u8::from(self.mark));
        rest.put_slice(&seal.shown);
        let crc = header_crc(&header, seal, offset);
        header[..4].copy_from_slice(&crc.to_le_bytes());
        header
    }

    /// Decodes `header`. Fails unless it was written as a header with the same `seal` and `offset`.
    pub(crate) fn decode(header: &[u8; RECORD_HEADER], seal: Seal, offset: u64) -> Result<Self, Mismatch> {
        let mut rest = &header[..];
        let expected = rest.get_u32_le();
        let found = header_crc(header, seal, offset);
        if expected != found || !header.ends_with(&seal.shown) {
            return Err(Mismatch { expected, found });
        }
        Ok(Self {
            payload_crc: rest.get_u32_le(),
            length: rest.get_u32_le(),
            batch: rest.get_u32_le(),
            stream: rest.get_u64_le(),
            sequence: rest.get_u64_le(),
            kind: rest.get_u8(),
            mark: rest.get_u8() != 0,
        })
    }

    /// Returns whether the bytes might be a header at `offset`. A cheap filter for a search over many offsets.
    pub(crate) fn is_plausible(header: &[u8; RECORD_HEADER], seal: Seal, offset: u64) -> bool {
        let mut batch = &header[12..16];
        let batch = u64::from(batch.get_u32_le());
        header[33] <= 1 && header.ends_with(&seal.shown) && batch >= SEGMENT_HEADER_BYTES && batch <= offset
    }

    /// Where the next record begins.
    pub(crate) fn end(&self, offset: u64) -> u64 {
        offset.saturating_add(record_bytes(self.length))
    }
}

fn header_crc(header: &[u8; RECORD_HEADER], seal: Seal, offset: u64) -> u32 {
    let mut covered = [0; 16 + RECORD_HEADER - 4];
    covered[..8].copy_from_slice(&seal.covered.to_le_bytes());
    covered[8..16].copy_from_slice(&offset.to_le_bytes());
    covered[16..].copy_from_slice(&header[4..]);
    crc32_iscsi(&covered)
}

/// The checksum of a payload, over its parts.
pub(crate) fn payload_crc(payload: &Payload) -> u32 {
    let mut parts = payload.parts();
    match (parts.next(), parts.next()) {
        (Some(only), None) => crc32_iscsi(only),
        _ => {
            let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
            payload.parts().for_each(|part| digest.update(part));
            digest.finalize() as u32
        }
    }
}

/// Returns the size of a record with a payload of `length` bytes, including header and padding.
#[must_use]
pub fn record_bytes(length: u32) -> u64 {
    (RECORD_HEADER_BYTES + u64::from(length)).next_multiple_of(ALIGNMENT)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_segment_header_is_read_as_it_was_written() {
        let header = SegmentHeader::new(7, 4096, 4000);
        assert_eq!(SegmentHeader::decode(&header.encode()), Ok(header));
    }

    #[test]
    fn no_bit_of_a_header_can_flip_unseen() {
        let segment = SegmentHeader::new(7, 4096, 4000).encode();
        for bit in 0..SEGMENT_HEADER * 8 {
            let mut flipped = segment;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(SegmentHeader::decode(&flipped).is_err(), "bit {bit}");
        }
        let seal = Seal::new(7, 0x1234_5678_9ABC_DEF0);
        let record = RecordHeader::mark(64).encode(seal, 64);
        for bit in 0..RECORD_HEADER * 8 {
            let mut flipped = record;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(RecordHeader::decode(&flipped, seal, 64).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_record_header_holds_for_its_own_place_only() {
        let header = RecordHeader::mark(64);
        let [seal, next, other] = [(7, 5), (8, 5), (7, 6)].map(|(segment, secret)| Seal::new(segment, secret));
        let bytes = header.encode(seal, 64);
        assert_eq!(RecordHeader::decode(&bytes, seal, 64), Ok(header));
        assert!(RecordHeader::is_plausible(&bytes, seal, 64));
        assert!(RecordHeader::decode(&bytes, next, 64).is_err());
        assert!(RecordHeader::decode(&bytes, other, 64).is_err());
        assert!(RecordHeader::decode(&bytes, seal, 68).is_err());
    }

    #[test]
    fn the_checksum_does_not_depend_on_the_parts() {
        let parts = Payload::of_parts([Bytes::from("he"), Bytes::from("llo")]);
        assert_eq!(payload_crc(&parts), payload_crc(&Payload::from("hello")));
    }
}
