//! Limits client traffic that has no credit window of its own, so that it neither fills a link nor delays deliveries
//! for long.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes that may wait to be written. One larger message may wait alone.
const MOST_BYTES: u32 = 2 << 20;

/// The bytes that are still free on one link.
pub(super) struct Allowance(Arc<Semaphore>);

struct Charged {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Allowance {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MOST_BYTES as usize)))
    }

    /// Waits until `size` bytes are free, and only then encodes the message. The bytes are released when the link drops
    /// the result.
    pub(super) async fn charge(&self, size: usize, encode: impl FnOnce() -> Bytes) -> Option<Bytes> {
        let size = u32::try_from(size).unwrap_or(u32::MAX).min(MOST_BYTES);
        let permit = self.0.clone().acquire_many_owned(size).await.ok()?;
        Some(Bytes::from_owner(Charged { bytes: encode(), _permit: permit }))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_message_waits_until_a_large_one_before_it_is_written() {
        let allowance = Allowance::new();
        let charge = |size| allowance.charge(size, || Bytes::from_static(b"m")).now_or_never().flatten();
        let large = charge(16 << 20).unwrap();
        assert_eq!(charge(1), None);
        drop(large);
        assert_eq!(charge(1), Some(Bytes::from_static(b"m")));
    }
}
