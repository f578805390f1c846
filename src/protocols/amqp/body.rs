//! The body of a message that comes in several frames.
//!
//! The body is collected in blocks and joined when complete. Allocating the announced size up front would be free only
//! for memory new to the process. But the allocator reuses recently freed memory, which is resident, so a client that
//! stops early would hold megabytes that the memory budget does not count.

use std::mem;

use bytes::Bytes;

/// The maximum size of one allocation. A body of at most this size needs no join.
const BLOCK: usize = 256 * 1024;
/// The minimum allocation, unless the body is smaller.
pub(crate) const LEAST_ROOM: usize = 4096;

/// The part of a body received so far.
#[derive(Debug)]
pub(crate) struct Body {
    size: usize,
    /// Blocks that are full, each of [`BLOCK`] bytes.
    full: Vec<Vec<u8>>,
    last: Vec<u8>,
}

impl Body {
    /// Creates an empty body with an announced length of `size` bytes.
    pub(crate) fn new(size: usize) -> Self {
        Self { size, full: Vec::new(), last: Vec::new() }
    }

    /// Returns the announced size in bytes.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Returns the number of bytes received.
    pub(crate) fn came(&self) -> usize {
        self.full.len() * BLOCK + self.last.len()
    }

    /// Whether a buffer is allocated yet.
    pub(crate) fn has_room(&self) -> bool {
        self.last.capacity() > 0
    }

    /// Appends `piece`, which must not exceed the rest of the announced size.
    pub(crate) fn put(&mut self, mut piece: &[u8]) {
        loop {
            let (now, later) = piece.split_at(piece.len().min(BLOCK - self.last.len()));
            if self.last.capacity() == 0 || self.last.capacity() - self.last.len() < now.len() {
                // Grow to twice the received size.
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

    /// Returns all received bytes in one buffer.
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
