//! The exclusive queues that sessions of this node count on, and the end of a session that has lost one.
//!
//! Such a queue is deleted where its node counts as lost, which may only be cut off. Client libraries declare again only on a new
//! connection, so the session is closed, unless its client has declared the queue again by itself.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_core::{Event, QueueDeclaration, Refusal};
use ferrymq_queue::QueueId;

use super::Sessions;
use crate::{
    gateway::{Deletion, Only},
    metadata::QueueLocation,
};

/// The exclusive queues that a session has made, and is not known to have ended.
pub(crate) type Owned = BTreeMap<QueueId, OwnQueue>;

/// One of them.
#[derive(Default)]
pub(crate) struct OwnQueue {
    name: String,
    auto_delete: bool,
    /// It has had the attribute `expires`, so it is meant to go while it has no consumer.
    expires: bool,
    /// Those that the session was given and has not ended. A leader may have ended them.
    consumers: BTreeSet<u64>,
    /// Those that the session has asked for, and that may take effect.
    deletions: u32,
}

/// Forgets those that are gone; gives whether one of them was to stay, and has no successor of its name.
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
    /// A session has made an exclusive queue.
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

    /// Notes the unused queues that a policy has given `expires` since they were made: the catalogue forgets that with the queue.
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

    /// Does something with a queue, where it is a session's own.
    fn with_own<T>(&self, session: u64, queue: QueueId, with: impl FnOnce(&mut OwnQueue) -> T) -> Option<T> {
        self.all().get_mut(&session)?.owned.get_mut(&queue).map(with)
    }

    /// A session counts on a queue no more.
    fn disown(&self, session: u64, queue: QueueId) {
        if let Some(session) = self.all().get_mut(&session) {
            session.owned.remove(&queue);
        }
    }

    /// Deletes a queue for a session, if it may go. The session counts on its own again where it is told that it stays.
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

    /// A session has got a consumer of a queue.
    pub(crate) fn own_consumer(&self, session: u64, queue: QueueId, consumer: u64) {
        self.with_own(session, queue, |own| own.consumers.insert(consumer));
    }

    /// Ends a consumer of a session, whose queue may go with it; gives that queue.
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

    /// Closes the sessions that count on a queue which the catalogue has forgotten.
    pub(crate) fn close_deprived_sessions(&self) {
        if self.catalogue.has_queue_rules() {
            self.note_expiries();
        }
        let mut gone: BTreeSet<QueueId> = BTreeSet::new();
        for session in self.all().values() {
            gone.extend(session.owned.keys().copied());
        }
        let gone = self.catalogue.read(|catalogue| {
            // One with a higher number is newer than this node's copy.
            gone.retain(|id| id.get() <= catalogue.records.next_queue && catalogue.queue_by_id(*id).is_none());
            gone
        });
        let Some(gone) = gone.ok().filter(|gone| !gone.is_empty()) else { return };
        // Asked again: a session may have deleted its queue in between.
        for session in self.all().values_mut() {
            if forget(&mut session.owned, &gone) {
                let reason = "an exclusive queue of this connection was deleted, as its broker was out of reach; \
                              connect again, and declare it anew";
                // The session may be going.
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
