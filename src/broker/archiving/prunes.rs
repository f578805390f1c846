//! A node runs one prune at a time, however many backups are removed.

use std::sync::Arc;

use tokio::sync::Mutex;

/// The running prune and the queued one.
#[derive(Default)]
pub(crate) struct Prunes {
    /// Held by the running prune, which may take hours.
    turn: Arc<Mutex<()>>,
    /// Held by the queued prune.
    next: Arc<Mutex<()>>,
}

impl Prunes {
    /// Makes `prune` wait for its turn. Returns `None` if one is already queued: it has read nothing yet, so it also
    /// covers the backups that have been removed by now.
    pub(crate) fn in_turn<F: Future<Output = ()>>(&self, prune: F) -> Option<impl Future<Output = ()> + use<F>> {
        let next = self.next.clone().try_lock_owned().ok()?;
        let turn = self.turn.clone();
        Some(async move {
            let _turn = turn.lock_owned().await;
            // Release this before pruning, because a backup that the prune sees may be removed right afterwards.
            drop(next);
            prune.await;
        })
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, pin::pin, time::Duration};

    use futures::poll;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn removals_during_a_prune_are_followed_by_one_more() {
        let (prunes, begun) = (Prunes::default(), &Cell::new(0));
        let prune = move || async move {
            begun.set(begun.get() + 1);
            sleep(Duration::from_secs(3600)).await;
        };
        let mut first = pin!(prunes.in_turn(prune()).unwrap());
        assert!(poll!(&mut first).is_pending());
        let mut second = pin!(prunes.in_turn(prune()).unwrap());
        assert!(poll!(&mut second).is_pending());
        assert_eq!(begun.get(), 1);
        assert!(prunes.in_turn(prune()).is_none(), "the second has not begun");
        first.await;
        assert!(poll!(&mut second).is_pending());
        assert_eq!(begun.get(), 2);
        assert!(prunes.in_turn(prune()).is_some(), "the second may have found that backup");
    }
}
