//! One memory budget for all that clients have in flight: docs/decisions/0019-one-budget-of-memory.md.
//!
//! Tasks reserve memory from the budget and release it later. When it is exhausted they wait, and take turns exceeding
//! it. So work that has started can finish, no matter what others hold.
//!
//! Each address has a sub-budget that works the same way: a client that needs more waits for other clients of its
//! address.

use std::{
    collections::HashMap,
    fmt,
    future::pending,
    net::IpAddr,
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore, watch},
    time::{Instant, sleep},
};

use crate::counted_as;

/// How long a publisher may exceed the budget while others wait for their turn.
const TURN: Duration = Duration::from_secs(30);
/// How often one turn may be renewed if the publisher may have caused the delay itself.
const REPRIEVES: u32 = 4;
/// The interval at which a reader may exceed the budget.
const PACE: Duration = Duration::from_secs(1);
/// Readers may exceed the budget by this many bytes (one large message), or by half the budget if that is more.
const BEYOND: u64 = 16 << 20;

/// A memory budget. Clones share the same budget.
#[derive(Debug, Clone)]
pub struct Memory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    most: u64,
    taken: AtomicU64,
    /// The number of waiters. The process as a whole may count as one.
    waiting: watch::Sender<usize>,
    is_process_short: AtomicBool,
    is_short_elsewhere: AtomicBool,
    publishing: Line,
    reading: Line,
    /// For a sub-budget, its parent and its address.
    part_of: Option<(Memory, IpAddr)>,
    parts: Mutex<HashMap<IpAddr, Weak<Shared>>>,
}

impl Shared {
    fn new(most: u64, part_of: Option<(Memory, IpAddr)>) -> Self {
        Self {
            most,
            taken: AtomicU64::new(0),
            waiting: watch::Sender::new(0),
            is_process_short: AtomicBool::new(false),
            is_short_elsewhere: AtomicBool::new(false),
            publishing: Line::new(),
            reading: Line::new(),
            part_of,
            parts: Mutex::default(),
        }
    }

    fn parts(&self) -> MutexGuard<'_, HashMap<IpAddr, Weak<Self>>> {
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let Some((whole, address)) = &self.part_of else { return };
        let mut parts = whole.0.parts();
        // The address may have a new sub-budget by now.
        if parts.get(address).is_some_and(|part| part.strong_count() == 0) {
            parts.remove(address);
        }
    }
}

/// The waiters for one kind of work. Each kind is notified separately when memory is released. Otherwise one that needs
/// much would block another that needs little.
#[derive(Debug)]
struct Line {
    /// Bytes reserved for this kind of work.
    taken: AtomicU64,
    /// Notified when memory is released.
    fewer: Notify,
    /// The holder of the permit may exceed the budget.
    turn: Arc<Semaphore>,
}

impl Line {
    fn new() -> Self {
        Self { taken: AtomicU64::new(0), fewer: Notify::new(), turn: Arc::new(Semaphore::new(1)) }
    }
}

/// What memory is used for. Each kind has its own turns, so readers continue while publishers are blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Incoming messages. One publisher at a time may exceed the budget, until it has released all that it reserved.
    Publishing,
    /// Outgoing messages. One reader per second may exceed the budget, as long as all readers together are not far
    /// above it.
    Reading,
}

impl Default for Memory {
    /// Creates an unlimited budget.
    fn default() -> Self {
        Self::new(u64::MAX)
    }
}

impl Memory {
    /// Creates a budget of `most` bytes.
    #[must_use]
    pub fn new(most: u64) -> Self {
        Self(Arc::new(Shared::new(most, None)))
    }

    /// Returns the sub-budget of `address`, which is half of this budget. Sub-budgets do not nest.
    #[must_use]
    pub fn part_of(&self, address: IpAddr) -> Self {
        let address = counted_as(address);
        let mut parts = self.0.parts();
        if let Some(part) = parts.get(&address).and_then(Weak::upgrade) {
            return Self(part);
        }
        let part = Arc::new(Shared::new(self.0.most / 2, Some((self.clone(), address))));
        parts.insert(address, Arc::downgrade(&part));
        Self(part)
    }

    fn whole(&self) -> Option<&Self> {
        self.0.part_of.as_ref().map(|(whole, _)| whole)
    }

    /// Returns the size of the budget in bytes.
    #[must_use]
    pub fn most(&self) -> u64 {
        self.0.most
    }

    /// Returns the number of reserved bytes.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.0.taken.load(Ordering::Relaxed)
    }

    /// Sets whether the process uses more memory than it should. While it does, it counts as a waiter, like a client.
    pub fn set_process_short(&self, is_short: bool) {
        if self.0.is_process_short.swap(is_short, Ordering::Relaxed) != is_short {
            self.0.waiting.send_modify(|waiting| if is_short { *waiting += 1 } else { *waiting -= 1 });
        }
    }

    /// Whether the process uses more memory than it should.
    #[must_use]
    pub fn is_process_short(&self) -> bool {
        self.whole().unwrap_or(self).0.is_process_short.load(Ordering::Relaxed)
    }

    /// Sets whether any other broker uses more memory than it should.
    pub fn set_short_elsewhere(&self, is_short: bool) {
        self.0.is_short_elsewhere.store(is_short, Ordering::Relaxed);
    }

    /// Whether another broker uses more memory than it should. Unsettled deliveries of this broker's clients use memory
    /// there too.
    #[must_use]
    pub fn is_short_elsewhere(&self) -> bool {
        self.whole().unwrap_or(self).0.is_short_elsewhere.load(Ordering::Relaxed)
    }

    /// Whether this budget or its parent has waiters.
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.is_waited_for() || self.whole().is_some_and(Self::is_waited_for)
    }

    fn is_waited_for(&self) -> bool {
        *self.0.waiting.borrow() > 0
    }

    /// Waits until [`Memory::is_short`].
    pub async fn until_short(&self) {
        let of_whole = async {
            match self.whole() {
                Some(whole) => whole.until_waited_for().await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = self.until_waited_for() => {}
            () = of_whole => {}
        }
    }

    async fn until_waited_for(&self) {
        // The sender lives as long as `self`.
        let _ = self.0.waiting.subscribe().wait_for(|waiting| *waiting > 0).await;
    }

    /// Creates an empty share of this budget.
    #[must_use]
    pub fn share(&self, work: Work) -> Share {
        let of_whole = self.whole().map(|whole| Box::new(whole.share(work)));
        Share { memory: self.clone(), work, taken: 0, turn: None, of_whole }
    }

    fn line(&self, work: Work) -> &Line {
        match work {
            Work::Publishing => &self.0.publishing,
            Work::Reading => &self.0.reading,
        }
    }

    /// Whether readers hold so much memory that none may exceed the budget further.
    fn is_kept_by_readers(&self) -> bool {
        let most = self.0.most.saturating_add(BEYOND.max(self.0.most / 2));
        self.0.reading.taken.load(Ordering::Relaxed) >= most
    }

    fn try_take(&self, bytes: u64) -> bool {
        let fits = |taken: u64| taken.checked_add(bytes).filter(|sum| *sum <= self.0.most);
        self.0.taken.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_ok()
    }
}

/// Memory reserved from a budget. Released on drop.
pub struct Share {
    memory: Memory,
    work: Work,
    taken: u64,
    turn: Option<Turn>,
    /// The matching reservation in the parent budget.
    of_whole: Option<Box<Share>>,
}

struct Turn {
    until: Instant,
    /// The number of extensions left.
    reprieves: u32,
    _permit: OwnedSemaphorePermit,
}

impl Turn {
    fn new(permit: OwnedSemaphorePermit) -> Self {
        Self { until: Instant::now() + TURN, reprieves: REPRIEVES, _permit: permit }
    }
}

impl fmt::Debug for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Share").field("taken", &self.taken).field("is_beyond", &self.turn.is_some()).finish()
    }
}

impl Share {
    /// Returns the number of reserved bytes.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Tries to reserve `bytes` more without waiting. Succeeds if they are available, or if nobody else is exceeding
    /// the budget.
    #[must_use]
    pub fn try_take(&mut self, bytes: u64) -> bool {
        let taken = self.try_take_here(bytes);
        if taken && self.of_whole.as_mut().is_some_and(|whole| !whole.try_take_here(bytes)) {
            self.give_back_here(bytes);
            return false;
        }
        taken
    }

    fn try_take_here(&mut self, bytes: u64) -> bool {
        if self.memory.try_take(bytes) {
            self.turn = None;
        } else if self.turn.is_some() || self.begin_turn() || self.has_turn_of_whole() {
            self.memory.0.taken.fetch_add(bytes, Ordering::Relaxed);
        } else {
            return false;
        }
        self.taken += bytes;
        self.memory.line(self.work).taken.fetch_add(bytes, Ordering::Relaxed);
        true
    }

    /// A share that has the parent budget's turn must not wait for others of its address: the holder of the address's
    /// turn may be waiting for it.
    fn has_turn_of_whole(&self) -> bool {
        self.of_whole.as_ref().is_some_and(|whole| whole.turn.is_some())
    }

    /// Starts a turn at exceeding the budget, if nobody has one. A reader may exceed it if no other reader holds
    /// memory, because it may need more than the whole budget.
    fn begin_turn(&mut self) -> bool {
        if self.work == Work::Reading {
            return self.memory.0.reading.taken.load(Ordering::Relaxed) == 0;
        }
        self.turn = self.memory.0.publishing.turn.clone().try_acquire_owned().ok().map(Turn::new);
        self.turn.is_some()
    }

    /// Reserves `bytes` more. Waits until they are available, or until it is this share's turn to exceed the budget.
    pub async fn take(&mut self, bytes: u64) {
        self.take_here(bytes).await;
        if let Some(whole) = &mut self.of_whole {
            whole.take_here(bytes).await;
            // Its turn in the sub-budget only starts once it can proceed.
            self.prolong();
        }
    }

    async fn take_here(&mut self, bytes: u64) {
        if self.try_take_here(bytes) {
            return;
        }
        let memory = self.memory.clone();
        let _waiting = Waiting::new(&memory);
        let (line, reads) = (memory.line(self.work), self.work == Work::Reading);
        let mut turn = pin!(async {
            let permit = line.turn.clone().acquire_owned().await;
            if reads {
                sleep(PACE).await;
                while memory.is_kept_by_readers() {
                    sleep(PACE).await;
                }
            }
            // The semaphore is never closed.
            permit.ok().map(Turn::new)
        });
        while !self.try_take_here(bytes) {
            tokio::select! {
                biased;
                () = line.fewer.notified() => {}
                turn = &mut turn => self.turn = turn,
            }
        }
        if reads {
            self.turn = None;
        }
        // There may be enough for the next one, too.
        line.fewer.notify_one();
    }

    /// Releases up to `bytes`.
    pub fn give_back(&mut self, bytes: u64) {
        self.give_back_here(bytes);
        if let Some(whole) = &mut self.of_whole {
            whole.give_back_here(bytes);
        }
    }

    fn give_back_here(&mut self, bytes: u64) {
        let bytes = bytes.min(self.taken);
        self.taken -= bytes;
        if self.taken == 0 {
            self.turn = None;
        }
        self.memory.line(self.work).taken.fetch_sub(bytes, Ordering::Relaxed);
        self.memory.0.taken.fetch_sub(bytes, Ordering::Relaxed);
        if self.memory.is_waited_for() {
            self.memory.0.publishing.fewer.notify_one();
            self.memory.0.reading.fewer.notify_one();
        }
    }

    /// Moves up to `bytes` into a new share.
    #[must_use]
    pub fn split_off(&mut self, bytes: u64) -> Self {
        let bytes = bytes.min(self.taken);
        self.taken -= bytes;
        let of_whole = self.of_whole.as_mut().map(|whole| Box::new(whole.split_off(bytes)));
        Self { memory: self.memory.clone(), work: self.work, taken: bytes, turn: None, of_whole }
    }

    /// Takes over the reservation of `other`, which must be for the same budget and kind of work.
    pub fn absorb(&mut self, mut other: Self) {
        self.taken += std::mem::take(&mut other.taken);
        if let (Some(whole), Some(other)) = (&mut self.of_whole, other.of_whole.take()) {
            whole.absorb(*other);
        }
    }

    /// Returns the deadline for releasing this share, if it exceeds the budget.
    #[must_use]
    pub fn until(&self) -> Option<Instant> {
        let of_whole = self.of_whole.as_ref().and_then(|whole| whole.until());
        self.turn.as_ref().map(|turn| turn.until).into_iter().chain(of_whole).min()
    }

    /// Restarts the timer of its turn.
    pub fn prolong(&mut self) {
        if let Some(turn) = &mut self.turn {
            turn.until = Instant::now() + TURN;
        }
        if let Some(whole) = &mut self.of_whole {
            whole.prolong();
        }
    }

    /// Uses one of the turn's few extensions. Returns false if none was left.
    #[must_use]
    pub fn reprieve(&mut self) -> bool {
        if let Some(turn) = &mut self.turn {
            let Some(left) = turn.reprieves.checked_sub(1) else { return false };
            turn.reprieves = left;
        }
        self.of_whole.as_deref_mut().is_none_or(Self::reprieve)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        // The share of the parent budget is released by its own drop.
        self.give_back_here(self.taken);
    }
}

/// A guard that counts one waiter until it is dropped.
struct Waiting<'a>(&'a Memory);

impl<'a> Waiting<'a> {
    fn new(memory: &'a Memory) -> Self {
        memory.0.waiting.send_modify(|waiting| *waiting += 1);
        Self(memory)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.0.waiting.send_modify(|waiting| *waiting -= 1);
    }
}

#[cfg(test)]
mod tests;
