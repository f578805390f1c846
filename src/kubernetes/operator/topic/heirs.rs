//! Finds the resources that will take over from a `Topic` that is being deleted, for example after a rename. Its
//! deletion policy covers only what nobody wants any more: it must not delete the messages of a queue that another
//! resource names.

use std::sync::Arc;

use ferrymq_api::{AdoptionPolicy, Topic};

use crate::{context::Context, index::name_of, topic::dereference::successors};

/// The topics that want the name or a queue of a deleted topic, would adopt it, and are not being deleted themselves.
pub(super) struct Heirs(Vec<Arc<Topic>>);

impl Heirs {
    /// Finds the heirs in the watch cache. The watch is ordered, so it reports a creation before a later deletion.
    pub(super) fn of(going: &Topic, context: &Context) -> Self {
        let mut heirs = successors(going, &context.topics);
        heirs.retain(|other| {
            other.metadata.uid != going.metadata.uid
                && other.metadata.deletion_timestamp.is_none()
                && other.spec.adoption == AdoptionPolicy::AdoptIfCompatible
        });
        Self(heirs)
    }

    /// Whether one heir asks for everything that `going` has. With less, something would remain without an owner and
    /// receive messages for ever, or the heir would be refused.
    pub(super) fn take_all_of(&self, going: &Topic) -> bool {
        self.0.iter().any(|heir| {
            name_of(heir) == name_of(going)
                && heir.spec.exchange_type == going.spec.exchange_type
                && heir.spec.partitions >= going.spec.partitions
                && going.spec.queues.iter().all(|queue| has_queue(heir, &queue.name))
                && going.spec.bindings.iter().all(|binding| heir.spec.bindings.contains(binding))
        })
    }

    /// Whether an heir asks for the queue `name`.
    pub(super) fn take_queue(&self, name: &str) -> bool {
        self.0.iter().any(|heir| has_queue(heir, name))
    }
}

fn has_queue(topic: &Topic, name: &str) -> bool {
    topic.spec.queues.iter().any(|queue| queue.name == name)
}
