//! A memory budget for large answers to log reads from other nodes. Each answer is a copy that waits in a link, and a
//! node asks for hundreds at a time. Together they would overflow the link, which would then be dropped with all its
//! other traffic.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use ferrymq_replication::NodeId;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// Bytes of large answers that are being read for one node or wait to be sent to it: two of the largest messages, plus
/// a margin.
pub(super) const ROOM: u32 = 40 << 20;
/// How long a read waits for its turn, and then again for room. It is answered before its node times out and sends a
/// duplicate.
const ROOM_WAIT: Duration = Duration::from_secs(2);

/// A budget for each requesting node, so that one with a slow link does not block the others.
#[derive(Default)]
pub(crate) struct LogAnswers(Mutex<HashMap<NodeId, Arc<OfNode>>>);

struct OfNode {
    /// Locked by the read that gets room next, whose timeout then restarts. After a long line it would otherwise have
    /// only a moment left, in which only smaller answers ever get enough room.
    turn: tokio::sync::Mutex<()>,
    room: Arc<Semaphore>,
}

impl Default for OfNode {
    fn default() -> Self {
        Self { turn: tokio::sync::Mutex::default(), room: Arc::new(Semaphore::new(ROOM as usize)) }
    }
}

impl LogAnswers {
    fn of(&self, node: NodeId) -> Arc<OfNode> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(node).or_default().clone()
    }

    /// Reserves room for an answer to `node`, if it is available now and no other read waits.
    pub(crate) fn try_take(&self, node: NodeId, bytes: u64) -> Option<Room> {
        self.of(node).room.clone().try_acquire_many_owned(at_most_all(bytes)).ok().map(Room)
    }

    /// Waits in turn to reserve room for an answer to `node`. Returns `None` on timeout.
    pub(crate) async fn take(&self, node: NodeId, bytes: u64) -> Option<Room> {
        let of_node = self.of(node);
        let _turn = timeout(ROOM_WAIT, of_node.turn.lock()).await.ok()?;
        timeout(ROOM_WAIT, of_node.room.clone().acquire_many_owned(at_most_all(bytes))).await.ok()?.ok().map(Room)
    }
}

fn at_most_all(bytes: u64) -> u32 {
    u32::try_from(bytes).unwrap_or(ROOM).min(ROOM)
}

/// A reservation, released on drop.
pub(crate) struct Room(OwnedSemaphorePermit);

impl Room {
    /// Wraps `answer` so that it keeps the part of the reservation that it needs until the link has written it or has
    /// closed.
    pub(super) fn around(mut self, answer: Bytes) -> Bytes {
        let needed = self.0.split(answer.len());
        Bytes::from_owner(InRoom { answer, _room: needed.unwrap_or(self.0) })
    }
}

struct InRoom {
    answer: Bytes,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for InRoom {
    fn as_ref(&self) -> &[u8] {
        &self.answer
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_answer_keeps_the_room_that_it_needs_and_others_wait_for_that_only_so_long() {
        let answers = LogAnswers::default();
        let answer = answers.take(2, u64::MAX).await.unwrap().around(Bytes::from_static(b"answer"));
        assert_eq!(&answer[..], b"answer");
        assert!(answers.try_take(2, u64::from(ROOM) - 6).is_some());
        assert!(answers.take(2, u64::from(ROOM) - 5).await.is_none());
        drop(answer);
        assert!(answers.take(2, u64::from(ROOM)).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_whose_turn_comes_late_has_time_for_its_room() {
        let answers = LogAnswers::default();
        let all = answers.take(2, u64::MAX).await.unwrap();
        let second = async {
            sleep(ROOM_WAIT / 10).await;
            answers.take(2, 16 << 20).await
        };
        let written = async move {
            sleep(ROOM_WAIT + ROOM_WAIT / 2).await;
            drop(all);
        };
        let (first, second, ()) = tokio::join!(answers.take(2, 1), second, written);
        assert!(first.is_none() && second.is_some());
    }
}
