//! Orders the reports about this node's consumers to leaders.

use std::sync::{PoisonError, RwLock};

/// A resync report is first built and then sent. An update about a single consumer must come before both steps or after
/// both. Otherwise the leader could first get credit for deliveries, and then a report that they are in flight. It
/// would count them as in flight for ever, and the consumer would get fewer messages or none. The same applies to
/// requeues.
#[derive(Debug, Default)]
pub(crate) struct Telling(RwLock<()>);

impl Telling {
    /// Runs `tell`, which builds and sends a report of all consumers, under the exclusive lock.
    pub(crate) fn of_all<T>(&self, tell: impl FnOnce() -> T) -> T {
        let _alone = self.0.write().unwrap_or_else(PoisonError::into_inner);
        tell()
    }

    /// Runs `tell`, which builds and sends an update about one or a few consumers, under the shared lock.
    pub(crate) fn of_one<T>(&self, tell: impl FnOnce() -> T) -> T {
        let _beside_others = self.0.read().unwrap_or_else(PoisonError::into_inner);
        tell()
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Mutex,
            atomic::{AtomicU32, Ordering},
        },
        thread,
    };

    use ferrymq_queue::{InFlight, Window};

    use super::*;

    #[test]
    fn what_was_passed_on_is_not_told_before_all_that_is_under_way() {
        let (telling, under_way) = (Telling::default(), AtomicU32::new(3));
        let at_leader = Mutex::new(InFlight::default());
        thread::scope(|scope| {
            telling.of_all(|| {
                let deliveries = under_way.load(Ordering::SeqCst);
                let passes_on = scope.spawn(|| {
                    telling.of_one(|| {
                        under_way.fetch_sub(3, Ordering::SeqCst);
                        at_leader.lock().unwrap().passed_on(3);
                    });
                });
                // Time enough to come first, where it may.
                (0..10_000).take_while(|_| !passes_on.is_finished()).for_each(|_| thread::yield_now());
                *at_leader.lock().unwrap() = InFlight::of(Window { deliveries, bytes: 1 << 20 });
            });
        });
        assert_eq!(at_leader.into_inner().unwrap().all(), Window::default());
    }
}
