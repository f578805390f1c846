//! Reads a segment's records in write order, and searches the bytes after them.

use std::io;

use crate::{
    DiskFile,
    format::{ALIGNMENT, Mismatch, RECORD_HEADER_BYTES, RecordHeader, Seal},
};

/// Bytes that are read at a time.
const READ_AHEAD: u64 = 1 << 20;

/// The bytes that a search examines at a time. It skips a block that is all zeros.
const STEP: u64 = 64 << 10;

/// The contents at one offset of a segment.
#[derive(Debug)]
pub(crate) enum Found<'a> {
    /// A record and its payload.
    Record(RecordHeader, &'a [u8]),
    /// A mark. It is the tail, and proves that everything before it was intact.
    Mark,
    /// No record: checksums differ.
    Invalid(Mismatch),
    /// There is no room for a record.
    End,
}

/// The result of searching past the last record of a segment.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Beyond {
    /// The offset of a record whose batch starts after the tail. It proves that the data missing at the tail was once
    /// durable.
    pub(crate) proof: Option<u64>,
    /// The end offset of the records of a torn batch; at most the tail if there are none.
    pub(crate) remains_end: u64,
}

/// Reads one segment.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    file: &'a dyn DiskFile,
    seal: Seal,
    limit: u64,
    window: Vec<u8>,
    window_start: u64,
}

impl<'a> Scan<'a> {
    /// Reads no further than `limit`, which is no more than the file's length.
    pub(crate) fn new(file: &'a dyn DiskFile, seal: Seal, limit: u64) -> Self {
        Self { file, seal, limit, window: Vec::new(), window_start: 0 }
    }

    /// Decodes the contents at `offset`.
    pub(crate) fn at(&mut self, offset: u64) -> io::Result<Found<'_>> {
        let seal = self.seal;
        let Some(header) = self.bytes(offset, RECORD_HEADER_BYTES)?.and_then(|bytes| bytes.first_chunk()) else {
            return Ok(Found::End);
        };
        let header = match RecordHeader::decode(header, seal, offset) {
            Ok(header) => header,
            Err(mismatch) => return Ok(Found::Invalid(mismatch)),
        };
        if header.mark {
            return Ok(Found::Mark);
        }
        let expected = header.payload_crc;
        // The length is checked against the file's length before allocating.
        Ok(match self.bytes(offset + RECORD_HEADER_BYTES, header.length.into())? {
            None => Found::Invalid(Mismatch { expected, found: 0 }),
            Some(payload) => match crc_fast::crc32_iscsi(payload) {
                found if found == expected => Found::Record(header, payload),
                found => Found::Invalid(Mismatch { expected, found }),
            },
        })
    }

    /// Searches from `tail` onwards for records that were written there. A record at the tail itself proves nothing,
    /// because its batch starts no later than it does. Only its header counts as remains, since erasing that
    /// invalidates it. On a copy-on-write file system, zeroing all of a write that a full disk cut short would need the
    /// very space that was lacking.
    pub(crate) fn beyond(&mut self, tail: u64) -> io::Result<Beyond> {
        let mut beyond = Beyond { proof: None, remains_end: tail };
        let (seal, limit) = (self.seal, self.limit);
        let mut start = tail;
        while start.saturating_add(RECORD_HEADER_BYTES) <= limit {
            let length = (STEP + RECORD_HEADER_BYTES).min(limit - start);
            let bytes = self.bytes(start, length)?.unwrap_or_default();
            if bytes.iter().any(|byte| *byte != 0) {
                let places = bytes.windows(RECORD_HEADER_BYTES as usize).step_by(ALIGNMENT as usize);
                for (place, offset) in places.zip((start..start + STEP).step_by(ALIGNMENT as usize)) {
                    let plausible = |bytes: &&[u8; _]| RecordHeader::is_plausible(bytes, seal, offset);
                    let Some(header) = place.first_chunk().filter(plausible) else {
                        continue;
                    };
                    let Ok(header) = RecordHeader::decode(header, seal, offset) else { continue };
                    if offset == tail {
                        if !header.mark {
                            beyond.remains_end = tail + RECORD_HEADER_BYTES;
                        }
                        continue;
                    }
                    beyond.remains_end = beyond.remains_end.max(header.end(offset).min(limit));
                    if u64::from(header.batch) > tail {
                        beyond.proof = Some(offset);
                        return Ok(beyond);
                    }
                }
            }
            start += STEP;
        }
        Ok(beyond)
    }

    /// Returns `length` bytes at `offset`, or `None` if they extend past the limit.
    fn bytes(&mut self, offset: u64, length: u64) -> io::Result<Option<&[u8]>> {
        let Some(room) = self.limit.checked_sub(offset).filter(|room| length <= *room) else {
            return Ok(None);
        };
        let held = offset >= self.window_start
            && offset.saturating_add(length) <= self.window_start + self.window.len() as u64;
        if !held {
            let wanted = usize::try_from(length.max(READ_AHEAD).min(room))
                .map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
            self.window.resize(wanted, 0);
            self.window_start = offset;
            if let Err(error) = self.file.read_at(&mut self.window, offset) {
                self.window.clear();
                return Err(error);
            }
        }
        let from = (offset - self.window_start) as usize;
        Ok(self.window.get(from..from + length as usize))
    }
}
