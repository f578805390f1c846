//! How the logs of all replicas are kept short, and their journal small.

use std::{sync::Arc, time::Duration};

use futures::future::join;
use tokio::{
    sync::oneshot,
    time::{MissedTickBehavior, interval, timeout},
};

use super::Replicas;

/// The interval at which logs are shortened. Under load, the segments freed in one round can then be reused, and no new
/// ones need to be created.
const SHORTEN: Duration = Duration::from_secs(1);

impl Replicas {
    /// Keeps the journal small until the node stops. Nothing else waits for this task, as it waits for the disk, which
    /// may be full.
    pub(crate) async fn keep_logs_short(self: Arc<Self>) {
        let mut turns = interval(SHORTEN);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.local.is_stopping() {
            turns.tick().await;
            self.local.store.upkeep();
            // Computed once per round: until the round ends, the old copies of rewritten entries count as garbage.
            self.turn_of_logs(self.local.store.clean_before()).await;
        }
    }

    async fn turn_of_logs(&self, clean_before: u64) {
        // Compaction can take minutes, and a restart replays everything since the last snapshots.
        beside(self.shorten_and_clean(clean_before), || self.shorten_logs(clean_before)).await;
    }

    async fn shorten_and_clean(&self, clean_before: u64) {
        if let Some(open) = self.catalogue.replica.get()
            && let Err(error) = open.group.upkeep(clean_before).await
        {
            tracing::warn!(%error, "the catalogue's log was not shortened");
        }
        for (shard, replica) in self.all() {
            if let Err(error) = replica.group.upkeep(clean_before).await {
                tracing::warn!(shard, %error, "a shard's log was not shortened");
            }
        }
    }

    async fn shorten_logs(&self, clean_before: u64) {
        self.local.store.upkeep();
        if let Some(open) = self.catalogue.replica.get()
            && let Err(error) = open.group.shorten(clean_before).await
        {
            tracing::warn!(%error, "the catalogue's log was not shortened");
        }
        for (shard, replica) in self.all() {
            if let Err(error) = replica.group.shorten(clean_before).await {
                tracing::warn!(shard, %error, "a shard's log was not shortened");
            }
        }
    }
}

/// Runs `work`, and meanwhile runs `other` after each [`SHORTEN`]. Neither is cancelled: a purge that was recorded but
/// not yet requested would not be requested again.
pub(crate) async fn beside<F: Future<Output = ()>>(work: impl Future<Output = ()>, other: impl Fn() -> F) {
    let (lasts, mut ended) = oneshot::channel::<()>();
    let working = async move {
        work.await;
        drop(lasts);
    };
    let meanwhile = async move {
        while timeout(SHORTEN, &mut ended).await.is_err() {
            other().await;
        }
    };
    join(working, meanwhile).await;
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, collections::BTreeSet, path::Path, pin::pin};

    use futures::FutureExt as _;
    use tokio::{
        task::coop::unconstrained,
        time::{Instant, sleep},
    };

    use super::*;
    use crate::{identity::Membership, node::fixture};

    #[tokio::test(start_paused = true)]
    async fn logs_are_shortened_while_a_long_cleaning_lasts_and_a_short_one_waits_for_nothing() {
        let shortened = &Cell::new(0_u32);
        let shorten = move || async move {
            sleep(SHORTEN / 5).await;
            shortened.set(shortened.get() + 1);
        };
        let since = Instant::now();
        beside(sleep(SHORTEN / 2), shorten).await;
        assert!(shortened.get() == 0 && since.elapsed() < SHORTEN);
        // It ends during the third.
        beside(sleep(SHORTEN * 7 / 2), shorten).await;
        assert_eq!(shortened.get(), 3);
    }

    #[test]
    fn a_snapshot_of_the_catalogue_is_begun_while_a_shard_is_still_being_cleaned() {
        fixture::with_one_thread(async {
            let node = fixture::node().await;
            node.local
                .set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() })
                .await
                .unwrap();
            fixture::catalogue_of(&node).await;
            // Without a majority it applies nothing, and makes no snapshot: its entry is written again.
            node.lifecycle.open_replica(1, Some(BTreeSet::from([1, 2, 3]))).await.unwrap();
            fixture::until(|| !node.replicas.get(1).unwrap().group.is_blank()).await;
            let has_snapshot = || !node.local.settings.disk.list(Path::new("/data/snapshots")).unwrap().is_empty();
            assert!(!has_snapshot());

            let busy = fixture::keep_thread_busy();
            let mut turn = pin!(unconstrained(node.replicas.turn_of_logs(u64::MAX)));
            assert!(turn.as_mut().now_or_never().is_none());
            // It had nothing when the cleaning passed it.
            fixture::lead_catalogue(&node).await;
            tokio::time::pause();
            tokio::time::advance(2 * SHORTEN).await;
            tokio::time::resume();
            assert!(turn.as_mut().now_or_never().is_none());
            // The turn gets no further, so its cleaning never ends.
            drop(busy);
            fixture::until(has_snapshot).await;
        });
    }
}
