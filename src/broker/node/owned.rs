//! The exclusive queues that sessions of this node count on, and the end of a session that has lost one.
//!
//! Such a queue is deleted where its node counts as lost, which may only be cut off. Client libraries declare again only on a new
//! connection, so the session is closed.

use std::collections::BTreeMap;

use ferrymq_core::Event;
use ferrymq_queue::QueueId;

use super::Inner;

/// The exclusive queues that a session has made and done nothing to end, and whether each goes with its last consumer.
pub(super) type Owned = BTreeMap<QueueId, bool>;

impl Inner {
    /// A session has made an exclusive queue.
    pub(crate) fn own(&self, session: u64, queue: QueueId, auto_delete: bool) {
        if let Some(session) = self.sessions().get_mut(&session) {
            session.owned.insert(queue, auto_delete);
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
            && session.owned.get(&queue) == Some(&true)
        {
            session.owned.remove(&queue);
        }
        Some(queue)
    }

    /// Closes the sessions that count on a queue which the catalogue has forgotten.
    pub(super) fn close_deprived_sessions(&self) {
        let mut owned: Vec<(u64, QueueId)> = Vec::new();
        for (number, session) in self.sessions().iter() {
            owned.extend(session.owned.keys().map(|queue| (*number, *queue)));
        }
        let gone = self.catalogue(|catalogue| {
            // One with a higher number is newer than this node's copy.
            owned.retain(|(_, id)| id.get() <= catalogue.records.next_queue && catalogue.queue_by_id(*id).is_none());
            owned
        });
        for (number, queue) in gone.unwrap_or_default() {
            // Asked again: the session may have deleted it in between.
            if let Some(session) = self.sessions().get_mut(&number)
                && session.owned.remove(&queue).is_some()
            {
                let reason = "an exclusive queue of this connection was deleted, as its broker was out of reach; \
                              connect again, and declare it anew";
                // The session may be going.
                let _ = session.events.send(Event::Closing(reason.into()));
            }
        }
    }
}
