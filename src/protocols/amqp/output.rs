//! The output buffer for a client. Small items are copied into one buffer; large bodies are referenced, not copied.

use std::{collections::VecDeque, io::IoSlice};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use ferrymq_core::is_mostly_empty;

use crate::{
    codec::{self, FRAME_END, Method, OVERHEAD_BYTES},
    unread::LITTLE,
};

/// A piece of a body with at least this many bytes is not copied.
const SHARED_BYTES: usize = 4096;
/// A buffer that grew above this size is freed once it is empty.
const KEPT_BYTES: usize = 256 * 1024;
/// A buffer that never grew above this size is always kept.
const SMALL_BYTES: usize = 4096;
/// The maximum number of slices in one vectored write.
pub(crate) const SLICES: usize = 32;

/// Frames in the order in which they are to be written.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// The chunks to write before `tail`. None of them is empty.
    ahead: VecDeque<Bytes>,
    ahead_bytes: usize,
    tail: BytesMut,
    fill: Fill,
    /// The peak number of pending bytes since the last `renew`.
    peak: usize,
}

/// Tracks how full the buffer gets before it drains.
#[derive(Debug, Default)]
struct Fill {
    /// The peak since it was last empty.
    now: usize,
    /// The approximate peak of the last few cycles.
    lately: usize,
    /// The peak since the buffer was allocated.
    most: usize,
}

impl Fill {
    /// Records that the buffer has drained. Returns whether it is far larger than now needed: most connections are idle
    /// most of the time, even those that were once busy.
    fn ends(&mut self) -> bool {
        self.lately = (self.lately / 2).max(self.now);
        self.most = self.most.max(self.now);
        self.now = 0;
        self.most > SMALL_BYTES && is_mostly_empty(self.lately, self.most)
    }
}

impl Output {
    /// Returns the number of pending bytes.
    pub(crate) fn len(&self) -> usize {
        self.ahead_bytes + self.tail.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn method(&mut self, channel: u16, method: impl Into<Method>) {
        codec::put_method(&mut self.tail, channel, &method.into());
    }

    pub(crate) fn heartbeat(&mut self) {
        codec::put_heartbeat(&mut self.tail);
    }

    /// The buffer's end, to append whole frames to.
    pub(crate) fn tail(&mut self) -> &mut BytesMut {
        &mut self.tail
    }

    /// A content header and a body, in frames of at most `frame_max` bytes.
    pub(crate) fn content(&mut self, channel: u16, properties: &[u8], body: &Bytes, frame_max: u32) {
        codec::put_content_header(&mut self.tail, channel, body.len() as u64, properties);
        let most = (frame_max.saturating_sub(OVERHEAD_BYTES) as usize).max(1);
        let mut from = 0;
        while from < body.len() {
            let size = most.min(body.len() - from);
            let piece = from..from + size;
            codec::put_body_start(&mut self.tail, channel, u32::try_from(size).unwrap_or(u32::MAX));
            if size < SHARED_BYTES {
                self.tail.put_slice(&body[piece]);
            } else {
                self.push(body.slice(piece));
            }
            self.tail.put_u8(FRAME_END);
            from += size;
        }
    }

    fn push(&mut self, bytes: Bytes) {
        let before = self.tail.split().freeze();
        self.ahead_bytes += before.len() + bytes.len();
        self.ahead.push_back(before);
        self.ahead.push_back(bytes);
    }

    /// Fills `slices` with the next bytes to write. Returns the number of slices filled.
    pub(crate) fn slices<'a>(&'a self, slices: &mut [IoSlice<'a>; SLICES]) -> usize {
        let mut count = 0;
        let all = self.ahead.iter().map(|bytes| &bytes[..]).chain(std::iter::once(&self.tail[..]));
        for (place, bytes) in slices.iter_mut().zip(all.filter(|bytes| !bytes.is_empty())) {
            *place = IoSlice::new(bytes);
            count += 1;
        }
        count
    }

    /// Consumes `count` bytes that were written.
    pub(crate) fn written(&mut self, count: usize) {
        self.peak = self.peak.max(self.len());
        self.advance(count);
        if self.peak > KEPT_BYTES && is_mostly_empty(self.len(), self.peak) {
            self.renew();
        }
    }

    /// Call when the socket is full. A small remainder may stay forever, because no client is disconnected for it.
    pub(crate) fn stalled(&mut self) {
        if self.peak > KEPT_BYTES && self.len() <= LITTLE {
            self.renew();
        }
    }

    /// Whether the buffer grew beyond the size that is always kept, and now holds little or nothing.
    pub(crate) fn may_have_spare_room(&self) -> bool {
        self.peak > SMALL_BYTES && self.len() <= LITTLE
    }

    /// Copies the remaining bytes into a new buffer. Only they are accounted for, but they would pin a whole body, or
    /// the whole old buffer, for as long as the client likes.
    pub(crate) fn renew(&mut self) {
        let mut tail = BytesMut::with_capacity(self.len());
        for bytes in &self.ahead {
            tail.put_slice(bytes);
        }
        tail.put_slice(&self.tail);
        *self = Self { tail, ..Self::default() };
    }

    fn advance(&mut self, mut count: usize) {
        self.fill.now = self.fill.now.max(self.tail.len());
        while let Some(first) = self.ahead.front_mut() {
            let step = count.min(first.len());
            first.advance(step);
            self.ahead_bytes -= step;
            count -= step;
            if !first.is_empty() {
                return;
            }
            self.ahead.pop_front();
        }
        self.tail.advance(count.min(self.tail.len()));
        if self.tail.is_empty() {
            if self.fill.ends() || self.tail.capacity() > KEPT_BYTES {
                self.tail = BytesMut::new();
                self.fill.most = 0;
            } else {
                self.tail.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(output: &mut Output, step: usize) -> Vec<u8> {
        let mut written = Vec::new();
        while !output.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES];
            let count = output.slices(&mut slices);
            let bytes: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.iter().copied()).take(step).collect();
            output.written(bytes.len());
            written.extend(bytes);
        }
        written
    }

    #[test]
    fn a_buffer_that_was_needed_for_much_is_let_go_of_once_little_is_written() {
        let mut output = Output::default();
        let mut write = |bytes: usize| {
            output.tail().put_bytes(7, bytes);
            output.written(bytes);
            output.tail().reserve(1);
            output.tail().capacity()
        };
        write(100_000);
        assert!(write(100_000) >= 100_000, "it is needed again");
        (0..10).for_each(|_| {
            write(8);
        });
        assert!(write(8) < SMALL_BYTES);
    }

    #[test]
    fn no_large_buffer_is_kept_for_little_that_is_left_or_for_nothing() {
        const MUCH: usize = 4 * KEPT_BYTES;
        for left in [0, 100] {
            let mut output = Output::default();
            output.tail().put_bytes(7, MUCH);
            output.written(MUCH - left);
            assert!(!output.tail().try_reclaim(KEPT_BYTES));
            assert_eq!(all(&mut output, usize::MAX), vec![7; left]);
        }
    }

    #[test]
    fn the_end_of_a_large_body_keeps_nothing_of_the_rest() {
        let body = Bytes::from(vec![7; 4 * KEPT_BYTES]);
        let mut output = Output::default();
        output.content(3, &[], &body, 128 * 1024 + OVERHEAD_BYTES);
        output.written(output.len() - 3);
        assert!(body.is_unique());
        assert_eq!(all(&mut output, usize::MAX), [7, 7, FRAME_END]);
    }

    #[test]
    fn a_large_body_is_written_as_it_is_and_between_the_same_bytes_as_a_small_one() {
        let body = Bytes::from(vec![7; 3 * SHARED_BYTES + 5]);
        let mut expected = BytesMut::new();
        codec::put_content_header(&mut expected, 3, body.len() as u64, &[]);
        for piece in body.chunks(SHARED_BYTES + 1) {
            codec::put_body(&mut expected, 3, piece);
        }
        for step in [1, 100, usize::MAX] {
            let mut output = Output::default();
            output.content(3, &[], &body, u32::try_from(SHARED_BYTES).unwrap() + 1 + OVERHEAD_BYTES);
            assert_eq!(all(&mut output, step), expected);
        }
    }
}
