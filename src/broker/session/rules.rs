//! The rules of queues that a session applies itself.

use std::sync::Arc;

use ferrymq_catalogue::Configuration;
use ferrymq_core::{QueueType, Refusal};
use ferrymq_queue::QueueId;

use super::Session;
use crate::metadata::QueueLocation;

impl Session {
    /// Returns a queue's effective attributes, as far as this node knows.
    pub(super) fn configuration(&self, queue: QueueId) -> Option<Arc<Configuration>> {
        if !self.node.catalogue.has_queue_rules() {
            return None;
        }
        self.node.catalogue.read(|catalogue| catalogue.configuration(queue)).ok()?
    }

    /// Refuses a get from a quorum queue with a single active consumer, as RabbitMQ does.
    pub(super) fn may_get_from(&self, queue: &QueueLocation) -> Result<(), Refusal> {
        let is_locked = self.configuration(queue.id).is_some_and(|it| {
            it.attributes.queue_type == Some(QueueType::Quorum) && it.attributes.single_active_consumer == Some(true)
        });
        if !is_locked {
            return Ok(());
        }
        let QueueLocation { name, virtual_host, .. } = queue;
        let reason = format!(
            "cannot obtain access to locked queue '{name}' in vhost '{virtual_host}'. basic.get operations are not supported by \
             quorum queues with single active consumer"
        );
        Err(Refusal::Precondition { reason })
    }
}
