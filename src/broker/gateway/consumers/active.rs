//! Which consumers of this node were made the single active one of their queue. A new leader is told, and keeps the latest.

use super::Consumers;
use crate::link::{Activation, ActiveConsumer};

impl Consumers {
    /// Notes that a leader has made a consumer the active one.
    pub(crate) fn activate(&self, consumer: u64, activation: Activation) {
        if let Some(entry) = self.state().consumers.get_mut(&consumer) {
            entry.activation = entry.activation.max(Some(activation));
        }
    }

    /// Returns the consumers of a shard that were ever active, in the order of their numbers.
    pub(crate) fn activated(&self, shard: u32) -> Vec<ActiveConsumer> {
        let state = self.state();
        let attached = state.consumers.iter().filter(|(_, entry)| entry.shard == shard && entry.is_attached);
        let activated = attached.filter_map(|(consumer, entry)| {
            Some(ActiveConsumer { queue: entry.attachment.queue, consumer: *consumer, activation: entry.activation? })
        });
        let mut activated: Vec<ActiveConsumer> = activated.collect();
        activated.sort_unstable_by_key(|active| active.consumer);
        activated
    }
}
