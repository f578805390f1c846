//! Shares costly results among requests for a short time.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::time::Instant;

/// A value and when it expires. It is locked while the value is computed.
type Slot<V> = Arc<tokio::sync::Mutex<Option<(Instant, Arc<V>)>>>;

/// A cache for a few keys, which are never removed.
pub(super) struct Cache<K, V>(Mutex<Vec<(K, Slot<V>)>>);

impl<K: PartialEq, V> Cache<K, V> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Returns the cached value, or computes it while other callers wait. If this caller gives up, the next one takes
    /// over. A `lifetime` of zero bypasses the cache.
    pub(super) async fn get(&self, key: K, lifetime: Duration, compute: BoxFuture<'_, V>) -> Arc<V> {
        if lifetime.is_zero() {
            return Arc::new(compute.await);
        }
        let mut slot = self.slot(key).lock_owned().await;
        if let Some((expires, value)) = &*slot
            && Instant::now() < *expires
        {
            return value.clone();
        }
        let value = Arc::new(compute.await);
        *slot = Some((Instant::now() + lifetime, value.clone()));
        value
    }

    /// Frees the values that have expired.
    pub(super) fn evict(&self) {
        for (_, slot) in self.0.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            if let Ok(mut slot) = slot.try_lock() {
                slot.take_if(|(expires, _)| *expires <= Instant::now());
            }
        }
    }

    fn slot(&self, key: K) -> Slot<V> {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, slot)) = slots.iter().find(|(known, _)| *known == key) {
            return slot.clone();
        }
        let slot = Slot::default();
        slots.push((key, slot.clone()));
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIME: Duration = Duration::from_secs(2);

    async fn get(cache: &Cache<(), u32>, lifetime: Duration, value: u32) -> u32 {
        let compute = async move {
            tokio::task::yield_now().await;
            value
        };
        *cache.get((), lifetime, Box::pin(compute)).await
    }

    #[tokio::test(start_paused = true)]
    async fn callers_share_one_result_until_it_expires() {
        let cache = Cache::new();
        assert_eq!(futures::future::join(get(&cache, LIFETIME, 1), get(&cache, LIFETIME, 2)).await, (1, 1));
        assert_eq!(get(&cache, Duration::ZERO, 3).await, 3);
        tokio::time::advance(LIFETIME).await;
        assert_eq!(get(&cache, LIFETIME, 4).await, 4);
    }
}
