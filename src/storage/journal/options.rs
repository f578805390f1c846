//! How a journal is set up.

/// The smallest segment.
const MIN_SEGMENT_BYTES: u64 = 1 << 10;

/// The largest segment: offsets in it are kept in 32 bits.
const MAX_SEGMENT_BYTES: u64 = 2 << 30;

/// How a journal is set up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// The segment size; the default is 64 MiB. A payload must fit in one segment. Clamped to between 1 KiB and 2 GiB,
    /// and rounded down to a multiple of 4. Existing segments keep their size.
    pub segment_bytes: u64,
    /// The maximum bytes written and synced as one batch; a single call's records may exceed it. The default is 8 MiB.
    pub max_batch_bytes: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self { segment_bytes: 64 << 20, max_batch_bytes: 8 << 20 }
    }
}

impl Options {
    pub(crate) fn within_bounds(mut self) -> Self {
        self.segment_bytes = self.segment_bytes.clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES) & !3;
        self
    }
}
