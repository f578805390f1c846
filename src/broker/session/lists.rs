//! Bounds the lists of target queues that a session's publishes keep under backpressure: each of two thousand channels
//! may have a list of thousands of queues. Only a few long lists are kept at a time. Other publishes drop theirs, wait,
//! and are rerouted.

use ferrymq_core::Refusal;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::refusal::unavailable;

/// Any publish may keep a list of up to this many queues.
const SHORT: usize = 32;
/// The maximum number of longer lists at a time.
const LONG_ONES: usize = 4;

/// The permits for long lists.
pub(super) struct Lists(Semaphore);

impl Lists {
    pub(super) fn new() -> Self {
        Self(Semaphore::new(LONG_ONES))
    }

    /// Returns the list that `route` builds, with a permit if it needs one. `route` is told whether this had to wait
    /// for the permit.
    pub(super) async fn keep<L, F>(
        &self,
        route: impl Fn(bool) -> F,
        capacity: fn(&L) -> usize,
    ) -> Result<(L, Option<SemaphorePermit<'_>>), Refusal>
    where
        F: Future<Output = Result<L, Refusal>>,
    {
        let mut place = None;
        loop {
            let has_waited = place.is_some();
            let list = route(has_waited).await?;
            if has_waited || capacity(&list) <= SHORT {
                return Ok((list, place));
            }
            if let Ok(free) = self.0.try_acquire() {
                return Ok((list, Some(free)));
            }
            drop(list);
            place = Some(self.0.acquire().await.map_err(|_| unavailable("the session is closing"))?);
        }
    }

    /// Returns one of the lists of a transaction. They share one permit: transactions that took several would wait for
    /// each other.
    pub(super) async fn keep_together<'a, L, F>(
        &'a self,
        place: &mut Option<SemaphorePermit<'a>>,
        route: impl Fn(bool) -> F,
        capacity: fn(&L) -> usize,
    ) -> Result<L, Refusal>
    where
        F: Future<Output = Result<L, Refusal>>,
    {
        if place.is_some() {
            return route(false).await;
        }
        let (list, taken) = self.keep(route, capacity).await?;
        *place = taken;
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::ready,
        pin::pin,
        sync::Arc,
        task::{Context, Waker},
    };

    use super::*;

    #[tokio::test]
    async fn few_long_lists_are_kept_at_a_time_and_short_ones_wait_for_none() {
        let (lists, queue, mut kept) = (Lists::new(), Arc::new(()), Vec::new());
        let long = |has_waited: bool| ready(Ok(vec![queue.clone(); 100 + usize::from(has_waited)]));
        for _ in 0..LONG_ONES {
            kept.push(lists.keep(long, Vec::capacity).await.unwrap());
        }
        let mut waits = pin!(lists.keep(long, Vec::capacity));
        assert!(waits.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!(Arc::strong_count(&queue), 1 + LONG_ONES * 100);
        assert!(lists.keep(|_| ready(Ok(vec![0_u8; SHORT])), Vec::capacity).await.unwrap().1.is_none());
        kept.clear();
        assert_eq!(waits.await.unwrap().0.len(), 101);
    }

    #[tokio::test]
    async fn the_long_lists_of_a_transaction_take_one_place() {
        let lists = Lists::new();
        let mut place = None;
        for (length, taken) in [(SHORT, 0), (100, 1), (100, 1), (SHORT, 1)] {
            let route = |_: bool| ready(Ok(vec![0_u8; length]));
            assert_eq!(lists.keep_together(&mut place, route, Vec::capacity).await.unwrap().len(), length);
            assert_eq!(lists.0.available_permits(), LONG_ONES - taken);
        }
    }
}
