//! A queue's attributes go into its shard ahead of the messages and rejections that they apply to.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

use ferrymq_catalogue::{Catalogue, Configuration};
use ferrymq_core::{QueueName, Settlement, VirtualHostName};
use ferrymq_queue::{QueueConfig, QueueId};

use super::ShardClient;

/// Beyond this many queues, all revisions are forgotten, so that deleted queues leave nothing behind. Each is then sent
/// once more.
const REMEMBERED: usize = 100_000;
/// Queues whose last check is cached, at most.
const SLOTS: u64 = 1024;

/// The last revision that this node has sent, by queue and shard.
#[derive(Default)]
pub(super) struct SentRevisions(Mutex<HashMap<(QueueId, u32), u64>>);

/// A queue, its shard, and the generation of the catalogue.
type CheckKey = (QueueId, u32, u64);

/// A direct-mapped cache of the queues whose configuration needs no sending, with whether each has attributes. While the catalogue
/// stays the same, it spares a publish the locks that all publishers share.
pub(super) struct RecentChecks(Vec<Mutex<Option<(CheckKey, bool)>>>);

impl RecentChecks {
    pub(super) fn new() -> Self {
        Self((0..SLOTS).map(|_| Mutex::new(None)).collect())
    }

    /// Returns the result of `check`, which runs unless that is cached. Other callers for the queue wait meanwhile.
    fn get_or_check(&self, key: CheckKey, check: impl FnOnce() -> bool) -> bool {
        let mut slot = self.0[(key.0.get() % SLOTS) as usize].lock().unwrap_or_else(PoisonError::into_inner);
        match *slot {
            Some((known, has_attributes)) if known == key => has_attributes,
            _ => slot.insert((key, check())).1,
        }
    }
}

impl ShardClient {
    /// Puts a queue's configuration into the outbox, unless this node has sent that revision. Returns whether the queue has
    /// attributes. Neither the catalogue nor a shard may be locked.
    pub(crate) fn configure_first(&self, queue: QueueId, shard: u32) -> bool {
        if !self.catalogue.has_queue_rules() {
            return false;
        }
        // The generation is read first, so that a change during the check leads to another.
        let key = (queue, shard, self.catalogue.generation());
        self.recent_checks.get_or_check(key, || self.configure_unless_sent(queue, shard))
    }

    /// Does the same ahead of a settlement that depends on the queue's dead-letter exchange or delivery limit. A new leader applies
    /// the settlements that have waited for it before it compares any attributes.
    pub(crate) fn configure_before_settling(&self, (shard, queue): (u32, QueueId), settlement: Settlement) {
        if matches!(settlement, Settlement::Discard | Settlement::Fail) {
            self.configure_first(queue, shard);
        }
    }

    fn configure_unless_sent(&self, queue: QueueId, shard: u32) -> bool {
        let Ok(Some(wanted)) = self.catalogue.read(|catalogue| catalogue.configuration(queue)) else { return false };
        let has_attributes = !wanted.attributes.is_empty();
        // Held until the command is in the outbox: the message of another publisher must not overtake it.
        let mut sent = self.sent_revisions.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A queue that never had attributes gets no configuration, which would slow it down.
        if sent.get(&(queue, shard)).map_or(has_attributes, |revision| *revision < wanted.revision)
            && let Ok(Some(config)) = self.catalogue.read(|catalogue| queue_config(catalogue, queue, &wanted))
        {
            self.put(shard, None, |commands| commands.configure(queue, &config, None));
            if sent.len() >= REMEMBERED {
                sent.clear();
            }
            sent.insert((queue, shard), wanted.revision);
        }
        has_attributes
    }
}

/// Converts a configuration into the form that a shard takes. Returns `None` if the queue is gone.
pub(crate) fn queue_config(catalogue: &Catalogue, queue: QueueId, wanted: &Configuration) -> Option<QueueConfig> {
    let (virtual_host, name, _) = catalogue.queue_by_id(queue)?;
    Some(QueueConfig {
        revision: wanted.revision,
        virtual_host: VirtualHostName::new(virtual_host).ok()?,
        name: QueueName::new(name).ok()?,
        attributes: wanted.attributes.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_holds_only_for_its_queue_shard_and_generation() {
        let (queue, of_same_slot) = (QueueId::MIN, QueueId::new(1 + SLOTS).unwrap());
        for other in [(of_same_slot, 1, 1), (queue, 2, 1), (queue, 1, 2)] {
            let checks = RecentChecks::new();
            assert!(!checks.get_or_check((queue, 1, 1), || false));
            assert!(!checks.get_or_check((queue, 1, 1), || true), "it is cached");
            assert!(checks.get_or_check(other, || true), "{other:?}");
        }
    }
}
