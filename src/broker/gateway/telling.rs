//! The order in which leaders hear of this node's consumers.

use std::sync::{PoisonError, RwLock};

/// What a leader is to know of all consumers is reckoned first and told then. What it is told of a single one is reckoned
/// before both or after both. Else it could hear first that deliveries were passed on, and then that they are under way: it
/// would take them to be so for ever, and the consumer would get less, or nothing any more. So it is with what is given back.
#[derive(Debug, Default)]
pub(crate) struct Telling(RwLock<()>);

impl Telling {
    /// Reckons and tells what there is of all consumers.
    pub(crate) fn of_all<T>(&self, tell: impl FnOnce() -> T) -> T {
        let _alone = self.0.write().unwrap_or_else(PoisonError::into_inner);
        tell()
    }

    /// Reckons and tells what is new of one consumer, or of some.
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
