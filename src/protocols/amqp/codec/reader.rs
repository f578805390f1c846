//! Reads the elementary types, section 4.2.5.

use bytes::Bytes;
use bytestring::ByteString;

use super::DecodeError;

/// A cursor over a frame's payload. The long strings that it returns share the payload's memory.
#[derive(Debug)]
pub struct Reader<'a> {
    whole: &'a Bytes,
    at: usize,
    end: usize,
    /// The octet that bits are read from, and the index of its next bit (8 if a new octet is needed).
    bits: u8,
    next_bit: u8,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `whole`.
    #[must_use]
    pub fn new(whole: &'a Bytes) -> Self {
        Self { whole, at: 0, end: whole.len(), bits: 0, next_bit: 8 }
    }

    /// Bytes not read yet.
    #[must_use]
    pub fn left(&self) -> usize {
        self.end - self.at
    }

    /// Bytes read so far.
    pub(crate) fn place(&self) -> usize {
        self.at
    }

    /// Consumes and returns `count` bytes.
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        self.next_bit = 8;
        let left = self.left();
        let slice = (count <= left)
            .then(|| self.whole.get(self.at..self.at + count))
            .flatten()
            .ok_or(DecodeError::Truncated { wanted: count, left })?;
        self.at += count;
        Ok(slice)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    /// Consumes `count` bytes and returns them without copying.
    pub(crate) fn shared(&mut self, count: usize) -> Result<Bytes, DecodeError> {
        let from = self.at;
        self.take(count)?;
        Ok(if count == 0 { Bytes::new() } else { self.whole.slice(from..from + count) })
    }

    /// Limits the reader to the next `count` bytes, and returns the previous end.
    pub(crate) fn narrow(&mut self, count: usize) -> Result<usize, DecodeError> {
        let left = self.left();
        if count > left {
            return Err(DecodeError::Truncated { wanted: count, left });
        }
        Ok(std::mem::replace(&mut self.end, self.at + count))
    }

    /// Undoes [`Self::narrow`].
    pub(crate) fn widen(&mut self, end: usize) {
        self.end = end;
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    pub(crate) fn u16(&mut self) -> Result<u16, DecodeError> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    pub(crate) fn u32(&mut self) -> Result<u32, DecodeError> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    /// The next bit; bits that follow each other share an octet.
    pub(crate) fn bit(&mut self) -> Result<bool, DecodeError> {
        if self.next_bit == 8 {
            self.bits = self.u8()?;
            self.next_bit = 0;
        }
        let bit = self.bits >> self.next_bit & 1 == 1;
        self.next_bit += 1;
        Ok(bit)
    }

    /// Returns a copy. Otherwise keeping a name would pin the whole input buffer, which may be thousands of times
    /// larger.
    pub(crate) fn short_string(&mut self) -> Result<ByteString, DecodeError> {
        let length = self.u8()?;
        let text = std::str::from_utf8(self.take(length.into())?).map_err(|_| DecodeError::NotText)?;
        Ok(if text.is_empty() { ByteString::new() } else { text.into() })
    }

    pub(crate) fn long_string(&mut self) -> Result<Bytes, DecodeError> {
        let length = self.u32()?;
        self.shared(usize::try_from(length).unwrap_or(usize::MAX))
    }

    /// Checks that all was read.
    ///
    /// # Errors
    ///
    /// [`DecodeError::Trailing`] if bytes are left.
    pub fn finish(self) -> Result<(), DecodeError> {
        match self.left() {
            0 => Ok(()),
            left => Err(DecodeError::Trailing(left)),
        }
    }
}
