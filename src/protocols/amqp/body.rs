//! The body of a message that comes in several frames.
//!
//! It is gathered in blocks, and joined when it is whole. Room for all that was announced would cost nothing only where it is
//! new to the process: the allocator gives what others have just freed, which is resident, and a client that stops early would
//! keep megabytes for which nothing was taken of the budget of memory.

use std::mem;

use bytes::Bytes;

/// The most that is set aside at a time. A body that has no more is not joined.
const BLOCK: usize = 256 * 1024;
/// The least, where a body has as much.
pub(crate) const LEAST_ROOM: usize = 4096;

/// What came of a body.
#[derive(Debug)]
pub(crate) struct Body {
    size: usize,
    /// Blocks that are full, each of [`BLOCK`] bytes.
    full: Vec<Vec<u8>>,
    last: Vec<u8>,
}

impl Body {
    /// One that is to have so many bytes.
    pub(crate) fn new(size: usize) -> Self {
        Self { size, full: Vec::new(), last: Vec::new() }
    }

    /// Bytes that were announced.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Bytes that came.
    pub(crate) fn came(&self) -> usize {
        self.full.len() * BLOCK + self.last.len()
    }

    /// Whether anything is set aside for it.
    pub(crate) fn has_room(&self) -> bool {
        self.last.capacity() > 0
    }

    /// Adds a piece, which has no more than is left of what was announced.
    pub(crate) fn put(&mut self, mut piece: &[u8]) {
        loop {
            let (now, later) = piece.split_at(piece.len().min(BLOCK - self.last.len()));
            if self.last.capacity() == 0 || self.last.capacity() - self.last.len() < now.len() {
                // For as much again as has come.
                let room = (2 * (self.came() + now.len())).max(LEAST_ROOM).min(self.size);
                self.last.reserve_exact(room.saturating_sub(self.came()).min(BLOCK - self.last.len()));
            }
            self.last.extend_from_slice(now);
            if later.is_empty() {
                return;
            }
            self.full.push(mem::take(&mut self.last));
            piece = later;
        }
    }

    /// All that came.
    pub(crate) fn join(self) -> Bytes {
        if self.full.is_empty() {
            return self.last.into();
        }
        let mut whole = Vec::with_capacity(self.came());
        for block in self.full.into_iter().chain([self.last]) {
            whole.extend_from_slice(&block);
        }
        whole.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_has_room_for_little_more_than_came_and_is_joined_as_it_was_sent() {
        for size in [10, BLOCK, BLOCK + 1, 3 * BLOCK, 16 << 20] {
            let sent: Vec<u8> = (0..=250).cycle().take(size).collect();
            for piece in [1000, 4088, 131_064, BLOCK, 2 * BLOCK + 1] {
                let mut body = Body::new(size);
                for piece in sent.chunks(piece) {
                    body.put(piece);
                    let room = body.full.iter().chain([&body.last]).map(Vec::capacity).sum::<usize>();
                    let came = body.came();
                    assert!(room <= size.min(came + BLOCK).min(LEAST_ROOM.max(2 * came)), "{room} bytes for {came}");
                }
                assert_eq!(body.came(), size);
                assert!(body.join() == sent, "{size} bytes in pieces of {piece}");
            }
        }
    }
}
