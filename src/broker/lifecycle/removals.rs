//! Shards whose data is being removed from this node.
//!
//! A removal first writes a marker, which blocks while the disk is full. The reconcile loop must not wait for that,
//! because it may be what drains this node.

use std::collections::BTreeMap;

use tokio::task::AbortHandle;

/// The removal tasks, at most one per shard.
#[derive(Default)]
pub(crate) struct Removals(BTreeMap<u32, AbortHandle>);

impl Removals {
    /// Records that `task` has started to remove `shard`.
    pub(crate) fn note(&mut self, shard: u32, task: AbortHandle) {
        self.0.retain(|_, task| !task.is_finished());
        self.0.insert(shard, task);
    }

    /// Whether a shard is being removed: until that has ended, it is neither opened nor removed again.
    pub(crate) fn has(&self, shard: u32) -> bool {
        self.0.get(&shard).is_some_and(|task| !task.is_finished())
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_testkit::SimulatedDisk;
    use tokio::time::{advance, pause, resume};

    use crate::{
        lifecycle::reconcile::SOMETIMES,
        node::fixture::{leader_with, settings, until},
    };

    #[tokio::test]
    async fn upkeep_goes_on_while_the_removal_of_a_shard_waits_for_a_full_disk() {
        let disk = SimulatedDisk::new(1);
        let (node, _, _) = leader_with(settings(&disk)).await;
        let shards: Vec<u32> = node.catalogue.shard_records().into_iter().map(|(shard, _)| shard).collect();
        node.local.spawn(node.lifecycle.clone().reconcile());
        until(|| shards.iter().all(|shard| node.replicas.get(*shard).is_some_and(|it| it.serves().is_some()))).await;

        disk.cut_writes(u64::MAX);
        let replaced = &shards[..2];
        for shard in replaced {
            node.catalogue.replica.get().unwrap().group.machine().catalogue.records.shards.remove(shard);
            pause();
            advance(SOMETIMES).await;
            resume();
            until(|| node.replicas.get(*shard).is_none()).await;
        }
        assert!(replaced.iter().all(|shard| node.local.store.holds(*shard)), "their removal waits for the disk");
        disk.mend();
        until(|| !replaced.iter().any(|shard| node.local.store.holds(*shard))).await;
    }
}
