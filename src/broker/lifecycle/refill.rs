//! Recovery from damage: the peers refill this node, which then no longer needs the data that it set aside.

use std::sync::{PoisonError, atomic::Ordering};

use ferrymq_replication::task;

use super::{Lifecycle, ShardView};
use crate::data::Directory;

/// Whether `node` has all its replicas in sync, and no shard can exist only in the data that it set aside. Placement
/// does not show that: it changes long before the data has moved, and only the leader can confirm that other nodes have
/// the shard.
fn is_healed(node: u64, shards: &[ShardView]) -> bool {
    let is_filled = |shard: &ShardView| !shard.placed_on.contains(&node) || shard.in_sync.contains(&node);
    shards.iter().all(|shard| shard.leader.is_some() && is_filled(shard))
}

impl Lifecycle {
    /// Clears away the data that was set aside after damage, once this node is refilled and every shard has a leader.
    pub(super) async fn finish_refill(&self) {
        let damage = self.local.damage.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(damage) = damage.filter(|_| self.was_ready.load(Ordering::Relaxed)) else { return };
        let own = self.local.id();
        let Ok(view) = self.cluster_view().await else { return };
        if !is_healed(own, &view.shards) {
            return;
        }
        let directory =
            Directory { disk: self.local.settings.disk.clone(), path: self.local.settings.directory.clone() };
        match task::blocking(move || directory.heal(damage)).await {
            Ok(Ok(())) => *self.local.damage.lock().unwrap_or_else(PoisonError::into_inner) = None,
            Ok(Err(error)) => {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "data that was set aside is not cleared away yet"
                );
            }
            Err(error) => tracing::warn!(%error, "data that was set aside is not cleared away yet"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::lifecycle::shard_view;

    /// A broker that is emptied reads all that it has, and so finds damage. Were it done with that, the shard would be replaced by an
    /// empty one, and the volume deleted, with nobody asked.
    #[test]
    fn a_shard_without_a_leader_may_lie_in_what_was_set_aside_wherever_it_is_placed() {
        let without_leader = |id: u32, on: u64| shard_view(id, BTreeSet::from([on]), None);
        let led =
            |id: u32, by: u64| ShardView { leader: Some(by), in_sync: BTreeSet::from([by]), ..without_leader(id, by) };
        assert!(is_healed(4, &[led(1, 4), led(2, 1)]));
        assert!(!is_healed(4, &[led(1, 4), without_leader(2, 1)]));
        let being_filled = ShardView { placed_on: BTreeSet::from([1, 4]), ..led(2, 1) };
        assert!(!is_healed(4, &[led(1, 4), being_filled]));
    }
}
