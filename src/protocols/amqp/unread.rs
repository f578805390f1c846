//! Memory accounting for output that the client has not read yet.
//!
//! Deliveries are covered by their consumer's window: it gets no credit until they are written. Answers and confirms
//! beyond a small allowance reserve from the main budget, and reading pauses if that fails. So do orphaned deliveries,
//! whose consumer is gone. These also hold its window until they are written: the budget may be exhausted, and they
//! would be counted nowhere while the next consumer, on any connection, reuses that window.

use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    sync::Arc,
};

use ferrymq_core::{ConsumerId, Session, Share, is_mostly_empty};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{channel::Room, connection::Connection};

/// The bytes of pending output that every client is allowed.
pub(crate) const LITTLE: usize = 128 * 1024;
/// If pending output other than deliveries exceeds this, no requests are read, regardless of memory. It is high, so
/// that a client that publishes everything before reading its confirms gets far.
const REQUESTS_MARK: usize = 8 * 1024 * 1024;
/// If pending output other than deliveries exceeds this, direct replies are dropped, because their senders get no
/// backpressure.
const REPLIES_MARK: usize = 32 * 1024 * 1024;
/// The capacity that `batches` retains: enough for one window.
const ROOM: usize = 1024;

/// A consumer with unwritten deliveries.
#[derive(Debug, Default)]
struct Owner {
    /// The total bytes of its batches.
    bytes: usize,
    /// The consumer's reservation, held here once the consumer is gone.
    room: Option<Arc<Room>>,
}

/// A batch of one consumer's unwritten deliveries.
#[derive(Debug)]
struct Batch {
    consumer: ConsumerId,
    deliveries: u32,
    bytes: usize,
    /// The position in the output stream at which the batch ends.
    end: u64,
}

/// Accounts for a client's pending output.
#[derive(Debug)]
pub(crate) struct Unread {
    /// Deliveries whose credit has not been returned yet.
    batches: VecDeque<Batch>,
    /// The consumers of the batches. Thousands may be removed at once, and no removal has to scan the batches.
    owners: BTreeMap<ConsumerId, Owner>,
    /// The bytes of all batches.
    delivered: usize,
    /// The part of `delivered` whose consumers are gone.
    orphaned: usize,
    /// The position in the output stream at which the last log delivery ends. Until that is written, its consumer holds
    /// budget memory for it, which is not in `memory`.
    pub(crate) end_of_logs: u64,
    /// The reservation for output that does not belong to a live consumer.
    pub(crate) memory: Share,
}

impl Unread {
    pub(crate) fn new(memory: Share) -> Self {
        Self { batches: VecDeque::new(), owners: BTreeMap::new(), delivered: 0, orphaned: 0, end_of_logs: 0, memory }
    }

    /// Returns how many of the `all` pending bytes do not belong to a live consumer.
    fn beside_windows(&self, all: usize) -> usize {
        all.saturating_sub(self.delivered - self.orphaned)
    }

    /// Whether the pending output uses the main budget, with `all` bytes pending and `written` bytes written. Also true
    /// if it needs a reservation and got none: reading is then paused, and the connection keeps the memory of its
    /// requests.
    pub(crate) fn is_of_budget(&self, all: usize, written: u64) -> bool {
        self.memory.taken() > 0 || written < self.end_of_logs || self.beside_windows(all) > LITTLE
    }

    fn push(&mut self, batch: Batch) {
        self.delivered += batch.bytes;
        self.owners.entry(batch.consumer).or_default().bytes += batch.bytes;
        self.batches.push_back(batch);
    }

    /// Marks `consumer` as gone. Its unwritten deliveries keep `room` alive, and no more are added for it.
    pub(crate) fn orphan(&mut self, consumer: ConsumerId, room: &Arc<Room>) {
        if let Some(owner) = self.owners.get_mut(&consumer) {
            owner.room = Some(Arc::clone(room));
            self.orphaned += owner.bytes;
        }
    }

    /// Removes batches that end within `written` bytes, up to the first one of a live consumer, and returns that one.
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
    /// Records that `deliveries` deliveries for `consumer` were appended to the `before` pending bytes. Their credit is
    /// returned once all but `LITTLE` bytes are written.
    pub(crate) fn passed_on(&mut self, consumer: ConsumerId, deliveries: u32, before: usize) {
        let waits = self.wire.output.len();
        if waits <= LITTLE && self.unread.batches.is_empty() {
            return self.session.taken(consumer, deliveries);
        }
        let (bytes, end) = (waits - before, self.wire.written + waits as u64);
        self.unread.push(Batch { consumer, deliveries, bytes, end });
    }

    /// Returns credit to the consumers whose deliveries are written. The result is true if there were any.
    pub(crate) fn report_passed_on(&mut self) -> bool {
        let (written, mut any) = (self.wire.written + LITTLE as u64, false);
        while let Some(batch) = self.unread.pop(written) {
            self.session.taken(batch.consumer, batch.deliveries);
            any = true;
        }
        any
    }

    /// Holds `memory` until the most recently appended output is written.
    pub(crate) fn keep_until_written(&mut self, memory: Option<Arc<Share>>) {
        // This is the only reference.
        if let Some(memory) = memory.and_then(Arc::into_inner) {
            self.unread.memory.absorb(memory);
        }
    }

    /// Returns whether a direct reply of `bytes` bytes may be sent, and holds memory for it until it is written.
    pub(crate) fn admit_reply(&mut self, bytes: usize, memory: Option<Arc<Share>>) -> bool {
        let waits = self.unread.beside_windows(self.wire.output.len());
        if waits > REPLIES_MARK {
            return false;
        }
        self.keep_until_written(memory);
        let missing = ((waits + bytes).saturating_sub(LITTLE) as u64).saturating_sub(self.unread.memory.taken());
        missing == 0 || self.unread.memory.try_take(missing)
    }

    /// Releases the memory of output that was written.
    pub(crate) fn forget_written(&mut self) {
        let written = self.unread.memory.taken().saturating_sub(self.wire.output.len() as u64);
        if written > 0 {
            self.unread.memory.give_back(written);
        }
    }

    /// Whether the client has left so much output unread that reading from it must pause.
    pub(crate) fn is_flooded(&mut self) -> bool {
        let all = self.wire.output.len();
        let waits = self.unread.beside_windows(all);
        if waits <= LITTLE {
            return false;
        }
        let missing = (waits as u64).saturating_sub(self.unread.memory.taken());
        // Only memory bounds orphaned deliveries: a single one may exceed the mark, and its client may keep writing
        // before it reads.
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
