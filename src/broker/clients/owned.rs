//! Tracks the exclusive queues that this node's sessions rely on, and closes a session that has lost one.
//!
//! Such a queue is deleted when its node counts as lost, although the node may only be partitioned. Client libraries
//! redeclare only on a new connection, so the session is closed, unless its client has already redeclared the queue.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_core::{Event, QueueDeclaration, Refusal};
use ferrymq_queue::QueueId;

use super::Sessions;
use crate::{
    gateway::{Deletion, Only},
    metadata::QueueLocation,
};

/// The exclusive queues that a session has created and is not known to have deleted.
pub(crate) type Owned = BTreeMap<QueueId, OwnQueue>;

/// An exclusive queue of a session.
#[derive(Default)]
pub(crate) struct OwnQueue {
    name: String,
    auto_delete: bool,
    /// The queue has had the attribute `expires`, so its deletion is expected while it has no consumer.
    expires: bool,
    /// The consumers that the session has started and not cancelled. A leader may have cancelled them.
    consumers: BTreeSet<u64>,
    /// The number of deletions that the session has requested and that may take effect.
    deletions: u32,
}

/// Removes the queues in `gone` from `owned`. Returns whether one was deleted unexpectedly and has no successor with
/// the same name.
fn forget(owned: &mut Owned, gone: &BTreeSet<QueueId>) -> bool {
    let mut lost = BTreeSet::new();
    owned.retain(|id, queue| {
        let was_to_go = queue.deletions > 0 || (queue.expires && queue.consumers.is_empty());
        if gone.contains(id) && !was_to_go {
            lost.insert(queue.name.clone());
        }
        !gone.contains(id)
    });
    for queue in owned.values() {
        lost.remove(&queue.name);
    }
    !lost.is_empty()
}

impl Sessions {
    /// Records that `session` has created an exclusive queue.
    pub(crate) fn own(&self, session: u64, queue: QueueId, declared: &QueueDeclaration) {
        let expires = declared.attributes.expires.is_some() || self.has_expiry(queue);
        if let Some(session) = self.all().get_mut(&session) {
            let made = || OwnQueue {
                name: declared.name.to_string(),
                auto_delete: declared.auto_delete,
                expires,
                ..OwnQueue::default()
            };
            session.owned.entry(queue).or_insert_with(made).deletions = 0;
        }
    }

    fn has_expiry(&self, queue: QueueId) -> bool {
        self.catalogue.has_queue_rules()
            && matches!(
                self.catalogue.read(|catalogue| catalogue.configuration(queue)?.attributes.expires),
                Ok(Some(_))
            )
    }

    /// Marks unused queues that got `expires` from a policy after their creation. The catalogue loses that information
    /// when the queue is deleted.
    fn note_expiries(&self) {
        let mut unused = Vec::new();
        for (number, session) in self.all().iter() {
            let queues = session.owned.iter().filter(|(_, own)| !own.expires && own.consumers.is_empty());
            unused.extend(queues.map(|(queue, _)| (*number, *queue)));
        }
        for (session, queue) in unused {
            if self.has_expiry(queue) {
                self.with_own(session, queue, |own| own.expires = true);
            }
        }
    }

    /// Calls `with` on `queue`, if `session` owns it.
    fn with_own<T>(&self, session: u64, queue: QueueId, with: impl FnOnce(&mut OwnQueue) -> T) -> Option<T> {
        self.all().get_mut(&session)?.owned.get_mut(&queue).map(with)
    }

    /// Records that `session` no longer relies on `queue`.
    fn disown(&self, session: u64, queue: QueueId) {
        if let Some(session) = self.all().get_mut(&session) {
            session.owned.remove(&queue);
        }
    }

    /// Deletes a queue for a session, if the conditions in `only` hold. If the answer is that its own queue stays, the
    /// session relies on it again.
    pub(crate) async fn delete_for(
        &self,
        session: u64,
        queue: &QueueLocation,
        only: Only,
    ) -> Result<Deletion, Refusal> {
        self.with_own(session, queue.id, |own| own.deletions = own.deletions.saturating_add(1));
        let deletion = self.shards.delete_queue(queue, only).await?;
        if matches!(deletion, Deletion::Done { .. }) {
            self.disown(session, queue.id);
        } else {
            self.with_own(session, queue.id, |own| own.deletions = own.deletions.saturating_sub(1));
        }
        Ok(deletion)
    }

    /// Records that `session` has a new consumer on `queue`.
    pub(crate) fn own_consumer(&self, session: u64, queue: QueueId, consumer: u64) {
        self.with_own(session, queue, |own| own.consumers.insert(consumer));
    }

    /// Cancels a session's consumer, which may auto-delete its queue. Returns that queue.
    pub(crate) fn end_consumer(&self, session: u64, consumer: u64) -> Option<QueueId> {
        let queue = self.shards.detach(consumer)?;
        let may_go = self.with_own(session, queue, |own| {
            own.consumers.remove(&consumer);
            own.auto_delete && !own.consumers.iter().any(|other| self.shards.consumers().has(*other))
        });
        if may_go == Some(true) {
            self.disown(session, queue);
        }
        Some(queue)
    }

    /// Closes the sessions that rely on a queue that is no longer in the catalogue.
    pub(crate) fn close_deprived_sessions(&self) {
        if self.catalogue.has_queue_rules() {
            self.note_expiries();
        }
        let mut gone: BTreeSet<QueueId> = BTreeSet::new();
        for session in self.all().values() {
            gone.extend(session.owned.keys().copied());
        }
        let gone = self.catalogue.read(|catalogue| {
            // A queue with a higher id is newer than the local catalogue replica.
            gone.retain(|id| id.get() <= catalogue.records.next_queue && catalogue.queue_by_id(*id).is_none());
            gone
        });
        let Some(gone) = gone.ok().filter(|gone| !gone.is_empty()) else { return };
        // Check the sessions again: one may have deleted its own queue meanwhile.
        for session in self.all().values_mut() {
            if forget(&mut session.owned, &gone) {
                let reason = "an exclusive queue of this connection was deleted, as its broker was out of reach; \
                              connect again, and declare it anew";
                // The session may be closing.
                let _ = session.events.send(Event::Closing(reason.into()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_lacks_a_queue_that_expires_only_while_it_consumes_from_it() {
        let queue = QueueId::new(1).unwrap();
        for (consumers, lacks_it) in [(BTreeSet::new(), false), (BTreeSet::from([7]), true)] {
            let mut owned = Owned::from([(queue, OwnQueue { expires: true, consumers, ..OwnQueue::default() })]);
            assert_eq!(forget(&mut owned, &BTreeSet::from([queue])), lacks_it);
        }
    }

    #[test]
    fn a_session_lacks_no_queue_that_it_has_declared_again() {
        let (first, next) = (QueueId::new(1).unwrap(), QueueId::new(2).unwrap());
        let named = |name: &str| OwnQueue { name: name.to_owned(), ..OwnQueue::default() };
        for (declared, lacks_one) in [("q", false), ("another", true)] {
            let mut owned = Owned::from([(first, named("q")), (next, named(declared))]);
            assert_eq!(forget(&mut owned, &BTreeSet::from([first])), lacks_one, "{declared}");
            assert!(forget(&mut owned, &BTreeSet::from([next])), "it counts on that one now");
        }
    }
}
