//! Publishers wait while an outbox is full, or a node is short of memory or disk.

use super::ShardClient;

impl ShardClient {
    /// Waits while the outbox of any of `shards` is full, and then while publishers are blocked: the backlog may have
    /// filled a disk.
    pub(crate) async fn until_room(&self, shards: impl Iterator<Item = u32>) {
        for shard in shards {
            let outbox = self.outbox(shard);
            while !outbox.has_room() {
                outbox.until_room().await;
                self.until_not_blocked().await;
            }
        }
    }

    /// Waits while publishers are blocked.
    pub(crate) async fn until_not_blocked(&self) {
        if self.blocked.borrow().is_some() {
            let mut blocked = self.blocked.subscribe();
            // The sender lives as long as `self`.
            let _ = blocked.wait_for(Option::is_none).await;
        }
    }

    /// Whether publishers wait, and a disk is short of space.
    pub(crate) fn spares_disks(&self) -> bool {
        // The disk is checked only while publishers are blocked.
        let publishers_wait = self.blocked.borrow().is_some();
        publishers_wait && self.peers.is_any_disk_short()
    }
}
