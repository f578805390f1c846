//! Records and their positions.

use bytes::{Bytes, BytesMut};

use crate::format::record_bytes;

/// The maximum length of the payload prefix that opening reports; see [`RecordHead`].
pub(crate) const FRONT_BYTES: usize = 32;

/// A payload in one stream, with the keys that its owner finds it by. All fields are opaque to the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Whose record this is.
    pub stream: u64,
    /// What it is, in the owner's terms.
    pub kind: u8,
    /// The sequence number in the stream, as defined by the owner. Need not be unique.
    pub sequence: u64,
    /// The bytes.
    pub payload: Payload,
}

/// A record as opening reports it, with only a prefix of its payload. [`Journal::read`](crate::Journal::read) returns
/// the full payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordHead<'a> {
    /// Whose record this is.
    pub stream: u64,
    /// What it is, in the owner's terms.
    pub kind: u8,
    /// The sequence number in the stream, as defined by the owner.
    pub sequence: u64,
    /// Its location and payload length.
    pub position: Position,
    /// The first 32 bytes of its payload, or all of it if it is shorter.
    pub front: &'a [u8],
}

/// Bytes in one or more parts, stored contiguously on disk. Parts let an owner prepend its own header to a message body
/// without a copy.
#[derive(Debug, Clone, Default)]
pub struct Payload {
    first: Bytes,
    rest: Vec<Bytes>,
}

impl Payload {
    /// A payload of these parts, in this order.
    #[must_use]
    pub fn of_parts(parts: impl IntoIterator<Item = Bytes>) -> Self {
        let mut parts = parts.into_iter();
        Self { first: parts.next().unwrap_or_default(), rest: parts.collect() }
    }

    /// Returns the total length of all parts.
    #[must_use]
    pub fn len(&self) -> usize {
        self.parts().map(Bytes::len).sum()
    }

    /// Returns whether the payload has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The parts, in order.
    pub fn parts(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.first).chain(&self.rest)
    }

    /// Returns the payload as one buffer. Copies only if there are several parts.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        if self.rest.is_empty() {
            return self.first;
        }
        let mut bytes = BytesMut::with_capacity(self.len());
        self.parts().for_each(|part| bytes.extend_from_slice(part));
        bytes.freeze()
    }
}

impl<B: Into<Bytes>> From<B> for Payload {
    fn from(bytes: B) -> Self {
        Self { first: bytes.into(), rest: Vec::new() }
    }
}

/// Compares the bytes, regardless of how they are split into parts.
impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        self.clone().into_bytes() == other.clone().into_bytes()
    }
}

impl Eq for Payload {}

/// The location of a record. Positions sort in append order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Position {
    /// The segment's number.
    pub segment: u64,
    /// Where in the segment the record begins, in bytes.
    pub offset: u64,
    /// Bytes of its payload.
    pub length: u32,
}

impl Position {
    /// Returns the record's size in its segment, including its header.
    #[must_use]
    pub fn record_bytes(self) -> u64 {
        record_bytes(self.length)
    }

    /// Where the next record begins.
    pub(crate) fn end(self) -> u64 {
        self.offset.saturating_add(record_bytes(self.length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_one_payload() {
        let parts = Payload::of_parts([Bytes::from("he"), Bytes::new(), Bytes::from("llo")]);
        assert_eq!(parts.len(), 5);
        assert_eq!(parts, Payload::from("hello"));
        assert!(Payload::of_parts([]).is_empty());
    }
}
