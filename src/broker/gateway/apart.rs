//! Copies messages for consumers out of the buffers that they arrived in.

use bytes::{Bytes, BytesMut};

use super::consumers::LEAST_BYTES;

/// A message of at least this many bytes is not copied: its buffer is hardly larger.
const LARGE: usize = 1 << 20;

/// Copies messages into their own memory. They are slices of log entries of up to two megabytes each, or of a link's
/// read buffer. A client that leaves a few of them unread would keep all those buffers alive.
///
/// The last message is copied separately if it may exceed its window: it can be deferred for lack of memory, and the
/// others must not keep it alive then. No earlier message is that large, as nothing is delivered after one that fills
/// the window.
pub(crate) fn apart<T>(messages: &mut [(T, Bytes)]) {
    let may_be_put_off = messages.last().is_some_and(|(_, bytes)| bytes.len() as u64 > LEAST_BYTES);
    let at = messages.len() - usize::from(may_be_put_off);
    let (others, last) = messages.split_at_mut(at);
    copy_together(others);
    copy_together(last);
}

fn copy_together<T>(messages: &mut [(T, Bytes)]) {
    let small = || messages.iter().map(|(_, bytes)| bytes).filter(|bytes| is_small(bytes));
    let mut together = BytesMut::with_capacity(small().map(Bytes::len).sum());
    small().for_each(|bytes| together.extend_from_slice(bytes));
    let mut together = together.freeze();
    for (_, bytes) in messages.iter_mut().filter(|(_, bytes)| is_small(bytes)) {
        *bytes = together.split_to(bytes.len());
    }
}

fn is_small(bytes: &Bytes) -> bool {
    bytes.len() < LARGE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_client_has_not_taken_keeps_nothing_of_what_it_came_with() {
        let (entry, large) = (Bytes::from(vec![7; LARGE]), Bytes::from(vec![8; LARGE]));
        let parts = [entry.slice(..5000), large, entry.slice(3..3), entry.slice(9000..9001)];
        let handed = parts.map(|part| ((), part));
        let mut own = handed.clone();
        apart(&mut own);
        assert_eq!(own, handed);
        drop(handed);
        assert!(entry.is_unique());
    }

    #[test]
    fn a_message_that_may_be_put_off_is_not_kept_by_its_neighbours() {
        let entry = Bytes::from(vec![7; LARGE]);
        let handed = [entry.slice(..10), entry.slice(10..500_000)].map(|part| ((), part));
        let mut own = handed.clone();
        apart(&mut own);
        assert_eq!(own, handed);
        assert!(own[1].1.is_unique());
    }
}
