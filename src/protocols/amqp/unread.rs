//! What waits for a client to take it, and whose memory that is.
//!
//! Deliveries have that of their consumers' windows: a consumer gets no more before they are written. Answers and confirms,
//! where they are more than a little, take some of the budget; where there is none, the client is not listened to. So do
//! deliveries whose consumer has gone. These keep its window, too, until they are written: there may be nothing left of the
//! budget, and they would be counted nowhere while the next consumer, of any connection, has that window.

use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    sync::Arc,
};

use ferrymq_core::{ConsumerId, Session, Share, is_mostly_empty};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{channel::Room, connection::Connection};

/// Bytes that may wait for any client.
pub(crate) const LITTLE: usize = 128 * 1024;
/// Where more than this waits beside deliveries, no requests are read, whatever memory there is. High, so that a client that
/// publishes all before it reads its confirms gets far.
const REQUESTS_MARK: usize = 8 * 1024 * 1024;
/// Where more than this waits beside deliveries, direct replies are dropped: nothing can slow their senders down.
const REPLIES_MARK: usize = 32 * 1024 * 1024;
/// Batches that room is kept for: those of one window.
const ROOM: usize = 1024;

/// A consumer whose deliveries wait.
#[derive(Debug, Default)]
struct Owner {
    /// Those of all its batches.
    bytes: usize,
    /// What was set apart for it, once it has gone.
    room: Option<Arc<Room>>,
}

/// Deliveries of a consumer that wait together.
#[derive(Debug)]
struct Batch {
    consumer: ConsumerId,
    deliveries: u32,
    bytes: usize,
    /// How many bytes will have been written to the client in all when these are.
    end: u64,
}

/// What waits for a client.
#[derive(Debug)]
pub(crate) struct Unread {
    /// Deliveries for which their consumers get no others yet.
    batches: VecDeque<Batch>,
    /// Whose they are. Thousands may go at a time, and none of them costs a look at the batches.
    owners: BTreeMap<ConsumerId, Owner>,
    /// The bytes of all batches.
    delivered: usize,
    /// Of these, the bytes whose consumers have gone.
    orphaned: usize,
    /// How many bytes will have been written to the client in all when the last delivery of a log is. Up to then its consumer
    /// has memory of the budget for it, which is not in `memory`.
    pub(crate) end_of_logs: u64,
    /// The memory of what is not for a consumer that is there.
    pub(crate) memory: Share,
}

impl Unread {
    pub(crate) fn new(memory: Share) -> Self {
        Self { batches: VecDeque::new(), owners: BTreeMap::new(), delivered: 0, orphaned: 0, end_of_logs: 0, memory }
    }

    /// Of so many bytes that wait, those that are not for a consumer that is there.
    fn beside_windows(&self, all: usize) -> usize {
        all.saturating_sub(self.delivered - self.orphaned)
    }

    /// Whether the budget has a part in what waits, where so many bytes do and so many were written. One that needs some and
    /// got none counts: it is not listened to, and keeps what its requests have.
    pub(crate) fn is_of_budget(&self, all: usize, written: u64) -> bool {
        self.memory.taken() > 0 || written < self.end_of_logs || self.beside_windows(all) > LITTLE
    }

    fn push(&mut self, batch: Batch) {
        self.delivered += batch.bytes;
        self.owners.entry(batch.consumer).or_default().bytes += batch.bytes;
        self.batches.push_back(batch);
    }

    /// A consumer has gone: what waits of its deliveries keeps its room. No more are written for it.
    pub(crate) fn orphan(&mut self, consumer: ConsumerId, room: &Arc<Room>) {
        if let Some(owner) = self.owners.get_mut(&consumer) {
            owner.room = Some(Arc::clone(room));
            self.orphaned += owner.bytes;
        }
    }

    /// Forgets the batches that end within so many bytes, up to the first whose consumer is there, and gives that.
    fn pop(&mut self, written: u64) -> Option<Batch> {
        while self.batches.front()?.end <= written {
            let batch = self.batches.pop_front()?;
            if is_mostly_empty(self.batches.len(), self.batches.capacity()) {
                self.batches.shrink_to(ROOM);
            }
            self.delivered -= batch.bytes;
            // A batch of no bytes may outlast its owner.
            let Entry::Occupied(mut owner) = self.owners.entry(batch.consumer) else { return Some(batch) };
            let is_there = owner.get().room.is_none();
            owner.get_mut().bytes -= batch.bytes;
            if owner.get().bytes == 0 {
                owner.remove();
            }
            if is_there {
                return Some(batch);
            }
            self.orphaned -= batch.bytes;
        }
        None
    }
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// So many deliveries of a consumer were put behind the bytes that waited `before`: it gets as many more once they are
    /// written, but for a little.
    pub(crate) fn passed_on(&mut self, consumer: ConsumerId, deliveries: u32, before: usize) {
        let waits = self.wire.output.len();
        if waits <= LITTLE && self.unread.batches.is_empty() {
            return self.session.taken(consumer, deliveries);
        }
        let (bytes, end) = (waits - before, self.wire.written + waits as u64);
        self.unread.push(Batch { consumer, deliveries, bytes, end });
    }

    /// Has consumers get more whose deliveries are written; gives whether there are any.
    pub(crate) fn tell_passed_on(&mut self) -> bool {
        let (written, mut any) = (self.wire.written + LITTLE as u64, false);
        while let Some(batch) = self.unread.pop(written) {
            self.session.taken(batch.consumer, batch.deliveries);
            any = true;
        }
        any
    }

    /// What was put last has this memory until it is written.
    pub(crate) fn keep_until_written(&mut self, memory: Option<Arc<Share>>) {
        // Nobody else has it.
        if let Some(memory) = memory.and_then(Arc::into_inner) {
            self.unread.memory.absorb(memory);
        }
    }

    /// Returns whether a direct reply of so many bytes may be written, and keeps memory for it until it is.
    pub(crate) fn admit_reply(&mut self, bytes: usize, memory: Option<Arc<Share>>) -> bool {
        let waits = self.unread.beside_windows(self.wire.output.len());
        if waits > REPLIES_MARK {
            return false;
        }
        self.keep_until_written(memory);
        let missing = ((waits + bytes).saturating_sub(LITTLE) as u64).saturating_sub(self.unread.memory.taken());
        missing == 0 || self.unread.memory.try_take(missing)
    }

    /// Gives back the memory of what was written.
    pub(crate) fn forget_written(&mut self) {
        let written = self.unread.memory.taken().saturating_sub(self.wire.output.len() as u64);
        if written > 0 {
            self.unread.memory.give_back(written);
        }
    }

    /// Whether the client takes too little of what it is sent for it to be listened to.
    pub(crate) fn is_flooded(&mut self) -> bool {
        let all = self.wire.output.len();
        let waits = self.unread.beside_windows(all);
        if waits <= LITTLE {
            return false;
        }
        let missing = (waits as u64).saturating_sub(self.unread.memory.taken());
        // Only memory bounds orphaned deliveries: one alone may be above the mark, and its client may write on before it reads.
        let answers = all.saturating_sub(self.unread.delivered);
        answers > REQUESTS_MARK || (missing > 0 && !self.unread.memory.try_take(missing))
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::{Memory, Work};

    use super::*;

    #[test]
    fn each_of_many_consumers_goes_at_little_cost_and_keeps_its_room_until_its_last_batch_is_written() {
        const MANY: u64 = 100_000;
        let memory = Memory::default();
        let room = Arc::new(Room { _memory: memory.share(Work::Reading), _window: None });
        let mut unread = Unread::new(memory.share(Work::Reading));
        for turn in 0..2 * MANY {
            unread.push(Batch { consumer: ConsumerId(turn % MANY), deliveries: 1, bytes: 1, end: turn + 1 });
        }
        // The first stays, and nothing waits of the last.
        for consumer in 1..=MANY {
            unread.orphan(ConsumerId(consumer), &room);
        }
        assert_eq!((unread.orphaned, Arc::strong_count(&room) - 1), (199_998, 99_999));
        for (written, orphaned, rooms) in [(MANY, 99_999, 99_999), (2 * MANY, 0, 0)] {
            let told: Vec<_> = std::iter::from_fn(|| unread.pop(written)).map(|batch| batch.consumer).collect();
            assert_eq!(told, [ConsumerId(0)]);
            assert_eq!((unread.orphaned, Arc::strong_count(&room) - 1), (orphaned, rooms));
        }
        assert_eq!((unread.delivered, unread.owners.len()), (0, 0));
    }

    #[test]
    fn all_that_waits_is_of_the_budget_but_for_deliveries_of_queues_within_their_windows() {
        const WINDOW: usize = 1 << 20;
        let mut unread = Unread::new(Memory::default().share(Work::Reading));
        unread.push(Batch { consumer: ConsumerId(1), deliveries: 1, bytes: WINDOW, end: WINDOW as u64 });
        assert!(!unread.is_of_budget(WINDOW + LITTLE, 0) && unread.is_of_budget(WINDOW + LITTLE + 1, 0));
        unread.end_of_logs = 100;
        assert!(unread.is_of_budget(WINDOW, 99) && !unread.is_of_budget(WINDOW, 100));
        assert!(unread.memory.try_take(1) && unread.is_of_budget(WINDOW, 100));
    }

    #[test]
    fn no_room_is_kept_for_batches_that_waited_once() {
        let mut unread = Unread::new(Memory::default().share(Work::Reading));
        for end in 1..=100_000 {
            unread.push(Batch { consumer: ConsumerId(1), deliveries: 1, bytes: 1, end });
        }
        assert_eq!(std::iter::from_fn(|| unread.pop(100_000)).count(), 100_000);
        assert!(unread.batches.capacity() <= ROOM);
    }
}
