//! One budget of memory for what clients have under way: docs/decisions/0019-one-budget-of-memory.md.
//!
//! Whoever needs more takes it of the budget, and gives it back. Where there is no more, those who need some wait, and go on
//! beyond the budget in turns: so work that was begun comes to its end, whatever others hold.
//!
//! Each address has a part of it, which is such a budget, too: who needs more than that waits for others of its address.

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

/// How long a publisher may go on beyond the budget while others wait for their turn.
const TURN: Duration = Duration::from_secs(30);
/// How often in one turn it is given as much time again where the delay may be of its own making.
const REPRIEVES: u32 = 4;
/// How often a reader gets something beyond the budget.
const PACE: Duration = Duration::from_secs(1);
/// What readers may have taken beyond as much as the budget is, where half of it is not more: a large message.
const BEYOND: u64 = 16 << 20;

/// A budget of memory. Its clones are the same budget.
#[derive(Debug, Clone)]
pub struct Memory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    most: u64,
    taken: AtomicU64,
    /// How many wait; the process as a whole may be one of them.
    waiting: watch::Sender<usize>,
    is_process_short: AtomicBool,
    is_short_elsewhere: AtomicBool,
    publishing: Line,
    reading: Line,
    /// What this is a part of, and whose.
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
        // The address may have another one by now.
        if parts.get(address).is_some_and(|part| part.strong_count() == 0) {
            parts.remove(address);
        }
    }
}

/// Those who wait for memory for one kind of work. Each kind is told by itself that there is some: one that waits for much
/// would keep it from another that waits for little.
#[derive(Debug)]
struct Line {
    /// Bytes that this kind has taken.
    taken: AtomicU64,
    /// Told when something was given back.
    fewer: Notify,
    /// Who has it goes beyond the budget.
    turn: Arc<Semaphore>,
}

impl Line {
    fn new() -> Self {
        Self { taken: AtomicU64::new(0), fewer: Notify::new(), turn: Arc::new(Semaphore::new(1)) }
    }
}

/// What memory is for. Each has turns of its own: readers go on while publishers are held back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Messages that come in: one publisher at a time goes beyond the budget, until it has given back all that it took.
    Publishing,
    /// Messages that go out: one reader a second goes beyond the budget, as long as all of them together do not take far
    /// more than that.
    Reading,
}

impl Default for Memory {
    /// As much as is wanted.
    fn default() -> Self {
        Self::new(u64::MAX)
    }
}

impl Memory {
    /// So many bytes.
    #[must_use]
    pub fn new(most: u64) -> Self {
        Self(Arc::new(Shared::new(most, None)))
    }

    /// The part of an address, which is half of this. Parts have none.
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

    /// Bytes that there are in all.
    #[must_use]
    pub fn most(&self) -> u64 {
        self.0.most
    }

    /// Bytes that are taken.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.0.taken.load(Ordering::Relaxed)
    }

    /// The process takes more memory than it should, or does not any more: then it waits for some as its clients do.
    pub fn set_process_short(&self, is_short: bool) {
        if self.0.is_process_short.swap(is_short, Ordering::Relaxed) != is_short {
            self.0.waiting.send_modify(|waiting| if is_short { *waiting += 1 } else { *waiting -= 1 });
        }
    }

    /// Whether the process takes more memory than it should.
    #[must_use]
    pub fn is_process_short(&self) -> bool {
        self.whole().unwrap_or(self).0.is_process_short.load(Ordering::Relaxed)
    }

    /// Another broker takes more memory than it should, or none does any more.
    pub fn set_short_elsewhere(&self, is_short: bool) {
        self.0.is_short_elsewhere.store(is_short, Ordering::Relaxed);
    }

    /// Whether another broker takes more memory than it should. What clients of this one do not settle takes some there, too.
    #[must_use]
    pub fn is_short_elsewhere(&self) -> bool {
        self.whole().unwrap_or(self).0.is_short_elsewhere.load(Ordering::Relaxed)
    }

    /// Whether somebody waits for memory of this, or of what it is a part of.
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
        // The sender lives as long as this.
        let _ = self.0.waiting.subscribe().wait_for(|waiting| *waiting > 0).await;
    }

    /// A share of it, with nothing in it yet.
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

    /// Whether readers keep so much of what they got that none goes beyond the budget.
    fn is_kept_by_readers(&self) -> bool {
        let most = self.0.most.saturating_add(BEYOND.max(self.0.most / 2));
        self.0.reading.taken.load(Ordering::Relaxed) >= most
    }

    fn try_take(&self, bytes: u64) -> bool {
        let fits = |taken: u64| taken.checked_add(bytes).filter(|sum| *sum <= self.0.most);
        self.0.taken.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_ok()
    }
}

/// What somebody took of the budget. Given back when it is dropped.
pub struct Share {
    memory: Memory,
    work: Work,
    taken: u64,
    turn: Option<Turn>,
    /// As much of what the budget is a part of.
    of_whole: Option<Box<Share>>,
}

struct Turn {
    until: Instant,
    /// How many it has left.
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
    /// Bytes in it.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Takes more where that needs no waiting: because there is some, or because nobody else is beyond the budget.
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

    /// Whose turn it is among all waits for nobody of its address: the one whose turn it is there may be waiting for it.
    fn has_turn_of_whole(&self) -> bool {
        self.of_whole.as_ref().is_some_and(|whole| whole.turn.is_some())
    }

    /// Goes beyond the budget where it is nobody's turn. A reader does where no other has anything: what it wants may be more
    /// than there is in all.
    fn begin_turn(&mut self) -> bool {
        if self.work == Work::Reading {
            return self.memory.0.reading.taken.load(Ordering::Relaxed) == 0;
        }
        self.turn = self.memory.0.publishing.turn.clone().try_acquire_owned().ok().map(Turn::new);
        self.turn.is_some()
    }

    /// Takes more, and waits until there is some, or until it is this one's turn to go on without.
    pub async fn take(&mut self, bytes: u64) {
        self.take_here(bytes).await;
        if let Some(whole) = &mut self.of_whole {
            whole.take_here(bytes).await;
            // Its turn among its own begins once it can go on.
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
            // Never closed.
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

    /// Gives some of it back.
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

    /// Parts some of it off.
    #[must_use]
    pub fn split_off(&mut self, bytes: u64) -> Self {
        let bytes = bytes.min(self.taken);
        self.taken -= bytes;
        let of_whole = self.of_whole.as_mut().map(|whole| Box::new(whole.split_off(bytes)));
        Self { memory: self.memory.clone(), work: self.work, taken: bytes, turn: None, of_whole }
    }

    /// Takes over what another share of the same budget has, for the same work.
    pub fn absorb(&mut self, mut other: Self) {
        self.taken += std::mem::take(&mut other.taken);
        if let (Some(whole), Some(other)) = (&mut self.of_whole, other.of_whole.take()) {
            whole.absorb(*other);
        }
    }

    /// Until when this is to be given back, where it goes beyond the budget.
    #[must_use]
    pub fn until(&self) -> Option<Instant> {
        let of_whole = self.of_whole.as_ref().and_then(|whole| whole.until());
        self.turn.as_ref().map(|turn| turn.until).into_iter().chain(of_whole).min()
    }

    /// Gives it as much time again.
    pub fn prolong(&mut self) {
        if let Some(turn) = &mut self.turn {
            turn.until = Instant::now() + TURN;
        }
        if let Some(whole) = &mut self.of_whole {
            whole.prolong();
        }
    }

    /// Uses up one of the few reprieves that a turn has; gives whether there was one left.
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
        // What it has of the whole gives itself back.
        self.give_back_here(self.taken);
    }
}

/// Counts somebody who waits, for as long as it does.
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
