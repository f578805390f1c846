//! Who waits for what a `Topic` has that is being deleted, as after a rename. Its deletion policy is for what nobody asks for any
//! more: it must not cost the messages of a queue that another resource names.

use std::sync::Arc;

use ferrymq_api::{AdoptionPolicy, Topic};

use crate::{context::Context, index::name_of, topic::dereference::successors};

/// The topics that want the name or a queue of one that goes, would adopt it, and do not go themselves.
pub(super) struct Heirs(Vec<Arc<Topic>>);

impl Heirs {
    /// By the watch, which tells of one that was made before it tells of a deletion that came later.
    pub(super) fn of(going: &Topic, context: &Context) -> Self {
        let mut heirs = successors(going, &context.topics);
        heirs.retain(|other| {
            other.metadata.uid != going.metadata.uid
                && other.metadata.deletion_timestamp.is_none()
                && other.spec.adoption == AdoptionPolicy::AdoptIfCompatible
        });
        Self(heirs)
    }

    /// Whether one of them asks for all that the topic has. With any less, something would stay that is nobody's, and be fed for
    /// ever; or the heir would be refused.
    pub(super) fn take_all_of(&self, going: &Topic) -> bool {
        self.0.iter().any(|heir| {
            name_of(heir) == name_of(going)
                && heir.spec.exchange_type == going.spec.exchange_type
                && heir.spec.partitions >= going.spec.partitions
                && going.spec.queues.iter().all(|queue| has_queue(heir, &queue.name))
                && going.spec.bindings.iter().all(|binding| heir.spec.bindings.contains(binding))
        })
    }

    /// Whether one of them asks for this queue.
    pub(super) fn take_queue(&self, name: &str) -> bool {
        self.0.iter().any(|heir| has_queue(heir, name))
    }
}

fn has_queue(topic: &Topic, name: &str) -> bool {
    topic.spec.queues.iter().any(|queue| queue.name == name)
}
