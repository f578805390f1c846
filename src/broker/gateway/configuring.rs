//! A queue's attributes go into its shard ahead of the messages that they apply to.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

use ferrymq_catalogue::{Catalogue, Configuration};
use ferrymq_core::{QueueName, VirtualHostName};
use ferrymq_queue::{QueueConfig, QueueId};

use super::ShardClient;

/// Beyond so many queues, all revisions are forgotten, so that deleted queues leave nothing behind. Each is then sent once more.
const REMEMBERED: usize = 100_000;

/// The last revision that this node has sent, by queue and shard.
#[derive(Default)]
pub(super) struct SentRevisions(Mutex<HashMap<(QueueId, u32), u64>>);

impl ShardClient {
    /// Puts a queue's configuration into the outbox, unless this node has sent that revision. Returns whether the queue has
    /// attributes. Neither the catalogue nor a shard may be locked.
    pub(crate) fn configure_first(&self, queue: QueueId, shard: u32) -> bool {
        if !self.catalogue.has_queue_rules() {
            return false;
        }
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

/// Returns a configuration as a shard takes it; none where the queue is gone.
pub(crate) fn queue_config(catalogue: &Catalogue, queue: QueueId, wanted: &Configuration) -> Option<QueueConfig> {
    let (virtual_host, name, _) = catalogue.queue_by_id(queue)?;
    Some(QueueConfig {
        revision: wanted.revision,
        virtual_host: VirtualHostName::new(virtual_host).ok()?,
        name: QueueName::new(name).ok()?,
        attributes: wanted.attributes.clone(),
    })
}
