//! The exclusive queues that sessions of this node count on, and the end of a session that has lost one.
//!
//! Such a queue is deleted where its node counts as lost, which may only be cut off. Client libraries declare again only on a new
//! connection, so the session is closed, unless its client has declared the queue again by itself.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_core::Event;
use ferrymq_queue::QueueId;

use super::Inner;

/// The exclusive queues that a session has made and done nothing to end.
pub(super) type Owned = BTreeMap<QueueId, OwnQueue>;

/// One of them.
pub(super) struct OwnQueue {
    name: String,
    auto_delete: bool,
}

/// Forgets those that are gone; gives whether one of them has no successor of its name.
fn forget(owned: &mut Owned, gone: &BTreeSet<QueueId>) -> bool {
    let mut lost = BTreeSet::new();
    owned.retain(|id, queue| {
        if gone.contains(id) {
            lost.insert(queue.name.clone());
        }
        !gone.contains(id)
    });
    for queue in owned.values() {
        lost.remove(&queue.name);
    }
    !lost.is_empty()
}

impl Inner {
    /// A session has made an exclusive queue.
    pub(crate) fn own(&self, session: u64, queue: QueueId, name: &str, auto_delete: bool) {
        if let Some(session) = self.sessions().get_mut(&session) {
            session.owned.insert(queue, OwnQueue { name: name.to_owned(), auto_delete });
        }
    }

    /// A session asks for the deletion of a queue.
    pub(crate) fn disown(&self, session: u64, queue: QueueId) {
        if let Some(session) = self.sessions().get_mut(&session) {
            session.owned.remove(&queue);
        }
    }

    /// Ends a consumer of a session, whose queue may go with it; gives that queue.
    pub(crate) fn end_consumer(&self, session: u64, consumer: u64) -> Option<QueueId> {
        let queue = self.detach(consumer)?;
        if let Some(session) = self.sessions().get_mut(&session)
            && session.owned.get(&queue).is_some_and(|queue| queue.auto_delete)
        {
            session.owned.remove(&queue);
        }
        Some(queue)
    }

    /// Closes the sessions that count on a queue which the catalogue has forgotten.
    pub(super) fn close_deprived_sessions(&self) {
        let mut gone: BTreeSet<QueueId> = BTreeSet::new();
        for session in self.sessions().values() {
            gone.extend(session.owned.keys().copied());
        }
        let gone = self.catalogue(|catalogue| {
            // One with a higher number is newer than this node's copy.
            gone.retain(|id| id.get() <= catalogue.records.next_queue && catalogue.queue_by_id(*id).is_none());
            gone
        });
        let Some(gone) = gone.ok().filter(|gone| !gone.is_empty()) else { return };
        // Asked again: a session may have deleted its queue in between.
        for session in self.sessions().values_mut() {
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
    fn a_session_lacks_no_queue_that_it_has_declared_again() {
        let (first, next) = (QueueId::new(1).unwrap(), QueueId::new(2).unwrap());
        let named = |name: &str| OwnQueue { name: name.to_owned(), auto_delete: false };
        for (declared, lacks_one) in [("q", false), ("another", true)] {
            let mut owned = Owned::from([(first, named("q")), (next, named(declared))]);
            assert_eq!(forget(&mut owned, &BTreeSet::from([first])), lacks_one, "{declared}");
            assert!(forget(&mut owned, &BTreeSet::from([next])), "it counts on that one now");
        }
    }
}
