//! Writes, stores and reads a state machine's state in chunks.

use std::{io, sync::Arc};

use bytes::{Buf, Bytes, BytesMut};
use ferrymq_journal::DiskFile;
use ferrymq_wire::{Fields, Malformed};

use crate::seal::{Checksum, Seal};

/// Bytes of a state that are in memory at a time.
const PIECE: usize = 256 << 10;

/// A point-in-time copy of a state machine's state, written while the machine keeps running.
pub trait State: Send + 'static {
    /// Writes all of it, piece by piece.
    ///
    /// # Errors
    ///
    /// The errors of `pass`, which receives the pieces.
    fn write(&self, pass: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()>;
}

impl State for Bytes {
    fn write(&self, pass: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        pass(self)
    }
}

/// A state stored in a file, from an offset to the end. The file does not change while this value exists.
#[derive(Debug, Clone)]
pub(crate) struct Saved {
    file: Arc<dyn DiskFile>,
    from: u64,
    length: u64,
    /// `None` for a received state that is not a snapshot yet.
    seal: Option<Arc<Seal>>,
    /// The checksum of the received bytes; only set for a received state.
    received: Option<u32>,
}

impl Saved {
    pub(crate) fn new(file: Arc<dyn DiskFile>, from: u64, length: u64) -> Self {
        Self { file, from, length, seal: None, received: None }
    }

    /// Wraps a state that was received with `checksum`. Writing it elsewhere fails if its file does not match that
    /// checksum.
    pub(crate) fn received(file: Arc<dyn DiskFile>, length: u64, checksum: u32) -> Self {
        Self { received: Some(checksum), ..Self::new(file, 0, length) }
    }

    /// The state in a snapshot's file.
    pub(crate) fn sealed(file: Arc<dyn DiskFile>, seal: Arc<Seal>) -> Self {
        let (from, length) = seal.state();
        Self { file, from, length, seal: Some(seal), received: None }
    }

    pub(crate) fn seal(&self) -> Option<&Arc<Seal>> {
        self.seal.as_ref()
    }

    /// Records that the state did not read back intact.
    pub(crate) fn break_seal(&self) {
        if let Some(seal) = &self.seal {
            seal.set_broken();
        }
    }

    pub(crate) fn has_broken_seal(&self) -> bool {
        self.seal.as_ref().is_some_and(|seal| seal.is_broken())
    }

    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Reads up to `most` bytes from offset `at` in the state; the result is empty at the end. Blocks on the disk.
    pub(crate) fn read(&self, at: u64, most: usize) -> io::Result<Bytes> {
        let left = usize::try_from(self.length.saturating_sub(at)).unwrap_or(usize::MAX);
        let mut piece = vec![0; left.min(most)];
        self.file.read_at(&mut piece, self.from + at)?;
        Ok(piece.into())
    }
}

impl State for Saved {
    fn write(&self, pass: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut at = 0;
        let mut check = self.received.map(|expected| (expected, Checksum::default()));
        while at < self.length {
            let piece = self.read(at, PIECE)?;
            if let Some((_, found)) = &mut check {
                found.add(&piece);
            }
            pass(&piece)?;
            at += piece.len() as u64;
        }
        if check.is_some_and(|(expected, found)| found.sum() != expected) {
            return Err(io::Error::other("the state that came in is not on the disk as it was written"));
        }
        Ok(())
    }
}

/// Reads a state, a piece in memory at a time. Blocks for the disk.
#[derive(Debug)]
pub struct StateReader {
    piece: Bytes,
    /// The stored state that follows `piece`, and the read offset in it.
    rest: Option<(Saved, u64)>,
    failed: Option<io::Error>,
}

impl StateReader {
    pub(crate) fn new(saved: Saved) -> Self {
        Self { piece: Bytes::new(), rest: Some((saved, 0)), failed: None }
    }

    /// A state that is in memory as a whole.
    #[must_use]
    pub fn of(state: Bytes) -> Self {
        Self { piece: state, rest: None, failed: None }
    }

    /// Returns all unread bytes, for states that are written from memory in one piece. There is no size limit: the log
    /// before a snapshot is purged, so a replica that rejected its own snapshot could never start again.
    ///
    /// # Errors
    ///
    /// A message, if the state cannot be read.
    pub fn whole(&mut self) -> Result<Bytes, String> {
        let left = self.rest.as_ref().map_or(0, |(saved, at)| saved.length() - at);
        let wanted = self.piece.len() + usize::try_from(left).map_err(|error| error.to_string())?;
        self.have("state", wanted).map_err(|error| error.to_string())?;
        Ok(std::mem::take(&mut self.piece))
    }

    /// Takes the disk error that stopped reading, if any.
    pub(crate) fn failed(&mut self) -> Option<io::Error> {
        self.failed.take()
    }

    fn have(&mut self, field: &'static str, wanted: usize) -> Result<(), Malformed> {
        while self.piece.len() < wanted {
            let left = self.piece.len();
            let short = Malformed::Short { field, wanted, left };
            let Some((saved, at)) = &mut self.rest else { return Err(short) };
            match saved.read(*at, PIECE.max(wanted - left)) {
                Ok(next) if next.is_empty() => return Err(short),
                Ok(next) => {
                    *at += next.len() as u64;
                    self.piece = if left == 0 { next } else { Bytes::from([&*self.piece, &next].concat()) };
                }
                Err(error) => {
                    self.failed = Some(error);
                    return Err(short);
                }
            }
        }
        Ok(())
    }
}

impl Fields for StateReader {
    fn u8(&mut self, field: &'static str) -> Result<u8, Malformed> {
        self.have(field, 1)?;
        Ok(self.piece.get_u8())
    }

    fn u32(&mut self, field: &'static str) -> Result<u32, Malformed> {
        self.have(field, 4)?;
        Ok(self.piece.get_u32_le())
    }

    fn u64(&mut self, field: &'static str) -> Result<u64, Malformed> {
        self.have(field, 8)?;
        Ok(self.piece.get_u64_le())
    }

    fn bytes_within(&mut self, field: &'static str, limit: u32) -> Result<Bytes, Malformed> {
        let length = self.u32(field)?;
        if length > limit {
            return Err(Malformed::Unknown { field, value: length.into() });
        }
        self.have(field, length as usize)?;
        Ok(self.piece.split_to(length as usize))
    }
}

/// Serializes `state` into memory.
///
/// # Errors
///
/// It cannot be written, because part of it cannot be read.
pub fn in_memory(state: &dyn State) -> io::Result<Bytes> {
    let mut out = BytesMut::new();
    state.write(&mut |piece| {
        out.extend_from_slice(piece);
        Ok(())
    })?;
    Ok(out.freeze())
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;
    use ferrymq_journal::{Disk as _, SystemDisk};

    use super::*;

    #[test]
    fn fields_are_read_across_pieces() {
        let directory = tempfile::TempDir::new().unwrap();
        let file = SystemDisk.create(&directory.path().join("state")).unwrap();
        let mut out = BytesMut::from(&b"head"[..]);
        for number in 0..100_000_u32 {
            out.put_u8(7);
            out.put_u64_le(number.into());
            out.put_u32_le(5);
            out.extend_from_slice(b"abcde");
        }
        file.write_at(&out, 0).unwrap();
        let saved = Saved::new(file, 4, out.len() as u64 - 4);
        let mut from = StateReader::new(saved.clone());
        for number in 0..100_000 {
            assert_eq!((from.u8("a"), from.u64("b")), (Ok(7), Ok(number)));
            assert_eq!(from.bytes_within("c", 5).unwrap(), "abcde");
        }
        assert!(from.u8("a").is_err());
        assert_eq!(StateReader::new(saved.clone()).whole().unwrap(), out[4..]);
        assert_eq!(in_memory(&saved).unwrap(), out[4..]);
    }

    /// A file of so many zeros. It leaves a new buffer as it is, which takes no memory so.
    #[derive(Debug)]
    struct Zeros(u64);

    impl DiskFile for Zeros {
        fn length(&self) -> io::Result<u64> {
            Ok(self.0)
        }

        fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<()> {
            Ok(())
        }

        fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn sync_data(&self) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn allocate(&self, _: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    /// Nothing keeps a catalogue from growing so large, nor its snapshot from being written.
    #[test]
    fn a_state_of_more_than_a_gibibyte_is_read_as_a_whole() {
        let bytes: u64 = (1 << 30) + 1;
        let mut from = StateReader::new(Saved::new(Arc::new(Zeros(bytes)), 0, bytes));
        assert_eq!(from.whole().map(|state| state.len() as u64), Ok(bytes));
    }

    #[test]
    fn what_is_too_long_is_refused_before_it_is_read() {
        let mut from = StateReader::of(Bytes::from_static(&[255, 255, 255, 255, 1]));
        assert_eq!(from.bytes_within("c", 5), Err(Malformed::Unknown { field: "c", value: u32::MAX.into() }));
    }
}
