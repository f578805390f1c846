//! Requests to one shard, once and in order, whatever happens to its leader.
//!
//! Commands that arrive while the maximum number of requests is in flight are batched into the next requests. A request
//! is kept until it is known to be applied. It is resent if the leader changes or is silent for too long; the shard
//! deduplicates it.
//!
//! Without a leader, a large backlog may build up. It is sent in requests of normal size, and backpressure stops
//! publishers before it grows too large.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use ferrymq_queue::{CommandWriter, RESULT_WINDOW, Request};
use tokio::{
    sync::{Notify, oneshot},
    time::Instant,
};

use super::waiter::{Waiter, Waiters};

/// The maximum bytes of commands in a request. A larger command gets a request of its own.
const REQUEST_BYTES: usize = 1 << 20;
/// The approximate maximum of messages that one request settles: the shard is locked while it applies the request.
const REQUEST_SETTLES: usize = 50_000;
/// Publishers wait once unapplied commands and their waiters take this many bytes.
const ENOUGH_BYTES: usize = 16 << 20;
/// A smaller segment counts as this many bytes, so that full-size requests can still be in flight.
const SMALLEST_SEGMENT: usize = 4 * REQUEST_BYTES;
/// All requests are resent to a leader that is silent for this long. Those lost with a broken link are resent at once.
const SILENCE: Duration = Duration::from_secs(1);
/// The leader gets one more second per this many bytes in flight: it may have to replicate them over slow links.
const SLOW_LINK_BYTES: usize = 256 << 10;

/// Sends a request to a shard's leader. The request may be lost.
pub(crate) trait Submit {
    fn submit(&self, shard: u32, request: Request);
}

/// The unapplied commands in all outboxes of a node. They are written even if the disk fills up, and settlements queue
/// behind them. So they must fit into the one segment that the journal has preallocated.
pub(crate) struct Backlog {
    bytes: AtomicUsize,
    /// Bytes at which publishers wait.
    enough: usize,
    /// Bytes that each outbox may hold regardless of the total, so that leaderless shards do not block the others.
    share: usize,
}

impl Backlog {
    pub(crate) fn new(segment_bytes: u64) -> Arc<Self> {
        let segment = usize::try_from(segment_bytes).unwrap_or(usize::MAX).max(SMALLEST_SEGMENT);
        Arc::new(Self { bytes: AtomicUsize::new(0), enough: segment / 2, share: ENOUGH_BYTES.min(segment / 32) })
    }
}

/// Requests of this node to one shard.
pub(crate) struct Outbox {
    shard: u32,
    node: u64,
    state: Mutex<State>,
    /// Bytes of unapplied commands and their waiters.
    bytes: AtomicUsize,
    /// Notified when the outbox may have room again.
    room: Notify,
    all: Arc<Backlog>,
}

#[derive(Default)]
struct State {
    /// The run number in requests: this node's, or one above the latest that the shard knows.
    run: u64,
    gathered: CommandWriter,
    waiters: Waiters,
    /// Full requests that wait to be sent.
    full: VecDeque<(Bytes, Waiters)>,
    last: u64,
    sent: VecDeque<Sent>,
    /// The last request that the shard asked for after the outbox had dropped it.
    wanted_in_vain: Option<u64>,
    /// The newest request that was in flight at the last resend.
    #[cfg(feature = "simulation")]
    repeated: u64,
}

impl State {
    /// Takes the next request to send, if any.
    fn next(&mut self) -> Option<(Bytes, Waiters)> {
        let gathered = |state: &mut Self| (state.gathered.take(), std::mem::take(&mut state.waiters));
        self.full.pop_front().or_else(|| (!self.gathered.is_empty()).then(|| gathered(self)))
    }

    /// Returns the waiters of the newest unapplied request, if any.
    fn last_waiters(&mut self) -> Option<&mut Vec<Waiter>> {
        if !self.gathered.is_empty() {
            return Some(&mut self.waiters.list);
        }
        match self.full.back_mut() {
            Some((_, waiters)) => Some(&mut waiters.list),
            None => self.sent.back_mut().map(|sent| &mut sent.waiters.list),
        }
    }
}

struct Sent {
    sequence: u64,
    commands: Bytes,
    waiters: Waiters,
    /// When its last copy was sent.
    at: Instant,
    /// Like `at`, or the last time that the copy was seen delayed on the link.
    silent_since: Instant,
}

impl Outbox {
    pub(crate) fn new(shard: u32, node: u64, run: u64, all: Arc<Backlog>) -> Self {
        let state = Mutex::new(State { run, ..State::default() });
        Self { shard, node, state, bytes: AtomicUsize::new(0), room: Notify::new(), all }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn shard(&self) -> u32 {
        self.shard
    }

    /// Drops all requests, as the shard no longer exists and none will be applied. Returns their waiters.
    pub(crate) fn give_up(&self) -> Vec<Waiter> {
        let mut state = self.state();
        // Messages routed earlier may still be pushed. They must not reuse a sequence number: an answer to the earlier
        // request would confirm them.
        let anew = State { run: state.run, last: state.last, ..State::default() };
        let State { waiters, full, sent, .. } = std::mem::replace(&mut *state, anew);
        self.all.bytes.fetch_sub(self.bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
        self.room.notify_waiters();
        let sent = sent.into_iter().flat_map(|sent| sent.waiters.list);
        sent.chain(full.into_iter().flat_map(|(_, waiters)| waiters.list)).chain(waiters.list).collect()
    }

    /// Appends commands. `waiter` is notified of their outcome.
    pub(crate) fn push(&self, by: &impl Submit, waiter: Option<Waiter>, put: impl FnOnce(&mut CommandWriter)) {
        self.push_with(by, |commands| {
            put(commands);
            waiter
        });
    }

    /// Like `push`, but `put` returns any number of waiters, which may own the data that the commands are written from.
    pub(crate) fn push_with<W: IntoIterator<Item = Waiter>>(
        &self,
        by: &impl Submit,
        put: impl FnOnce(&mut CommandWriter) -> W,
    ) {
        let mut state = self.state();
        let before = state.gathered.len();
        let waiters = put(&mut state.gathered);
        let commands = state.gathered.len() - before;
        let is_full = state.gathered.len() > REQUEST_BYTES || state.gathered.settled() > REQUEST_SETTLES;
        if before > 0 && is_full {
            let full = (state.gathered.take_first(before), std::mem::take(&mut state.waiters));
            state.full.push_back(full);
        }
        let more = commands + waiters.into_iter().map(|waiter| state.waiters.push(waiter)).sum::<usize>();
        self.bytes.fetch_add(more, Ordering::Relaxed);
        self.all.bytes.fetch_add(more, Ordering::Relaxed);
        self.send_gathered(&mut state, by);
    }

    /// Returns a receiver that fires once all commands pushed so far are applied, or `None` if they are already. Adds
    /// no command and drops abandoned waiters, because clients keep retrying while there is no leader.
    pub(crate) fn behind_all(&self) -> Option<oneshot::Receiver<()>> {
        let mut state = self.state();
        // Requests take effect in order.
        let waiters = state.last_waiters()?;
        waiters.retain(|waiter| !matches!(waiter, Waiter::Done(tell) if tell.is_closed()));
        let (tell, told) = oneshot::channel();
        waiters.push(Waiter::Done(tell));
        Some(told)
    }

    /// Whether more may be published.
    pub(crate) fn has_room(&self) -> bool {
        let own = self.bytes.load(Ordering::Relaxed);
        own < self.all.share || (own < ENOUGH_BYTES && self.all.bytes.load(Ordering::Relaxed) < self.all.enough)
    }

    /// Waits while the backlog of unapplied commands is too large.
    pub(crate) async fn until_room(&self) {
        loop {
            // Subscribe before the check, so that no notification is missed.
            let room = self.room.notified();
            if self.has_room() {
                return;
            }
            room.await;
        }
    }

    /// Whether all commands have been applied.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state();
        state.sent.is_empty() && state.gathered.is_empty()
    }

    /// Removes an applied request of `run`, and returns its commands and waiters. Earlier requests each get their own
    /// outcome.
    pub(crate) fn took_effect(&self, by: &impl Submit, run: u64, sequence: u64) -> Option<(Bytes, Vec<Waiter>)> {
        let mut state = self.state();
        let at = state.sent.iter().position(|sent| sent.sequence == sequence).filter(|_| state.run == run)?;
        let Sent { commands, waiters, .. } = state.sent.remove(at)?;
        let less = commands.len() + waiters.bytes;
        self.all.bytes.fetch_sub(less, Ordering::Relaxed);
        if self.bytes.fetch_sub(less, Ordering::Relaxed) >= self.all.share {
            self.room.notify_waiters();
        }
        self.send_gathered(&mut state, by);
        Some((commands, waiters.list))
    }

    /// Resends the requests in flight, starting at sequence number `from`.
    pub(crate) fn send_again(&self, by: &impl Submit, from: u64) {
        self.send_copies(&mut self.state(), by, |sent| sent.sequence >= from);
    }

    fn send_copies(&self, state: &mut State, by: &impl Submit, is_due: impl Fn(&Sent) -> bool) {
        #[cfg(feature = "simulation")]
        {
            state.repeated = state.last;
        }
        let State { run, sent, .. } = state;
        for sent in sent.iter_mut().filter(|sent| is_due(sent)) {
            by.submit(self.shard, self.request(*run, sent.sequence, &sent.commands));
            sent.at = Instant::now();
            sent.silent_since = sent.at;
        }
    }

    /// Resends request `sequence`, which the shard expects next, and all later ones. If that request was dropped
    /// already, either the answer is stale, or the shard has rolled back and answers every copy this way. The requests
    /// are then resent once, and after that only on timeout.
    pub(crate) fn wanted(&self, by: &impl Submit, sequence: u64) {
        let mut state = self.state();
        let is_here = state.sent.iter().any(|sent| sent.sequence == sequence);
        if !is_here && state.wanted_in_vain.replace(sequence) == Some(sequence) {
            return;
        }
        drop(state);
        self.send_again(by, sequence);
    }

    /// Resends the requests in flight under a run above `known`. The shard rejects `run` because it knows that later
    /// one.
    pub(crate) fn begin_anew(&self, by: &impl Submit, run: u64, known: u64) {
        let mut state = self.state();
        // Another request of that run got the same answer first.
        if state.run != run {
            return;
        }
        tracing::warn!(shard = self.shard, run, known, "a later start of this broker is known: its clock is behind");
        state.run = known.saturating_add(1);
        state.last = state.sent.len() as u64;
        (1..).zip(&mut state.sent).for_each(|(sequence, sent)| sent.sequence = sequence);
        drop(state);
        self.send_again(by, 0);
    }

    /// Returns the results of a request. With the simulated flaw set, a resent request loses its refusals.
    #[cfg(feature = "simulation")]
    pub(crate) fn results_with_flaw(
        &self,
        sequence: u64,
        mut results: Vec<ferrymq_queue::CommandResult>,
    ) -> Vec<ferrymq_queue::CommandResult> {
        if ferrymq_replication::simulation::Flaw::ForgetResult.is_set() && sequence <= self.state().repeated {
            results.retain(|result| !matches!(result, ferrymq_queue::CommandResult::Full { .. }));
        }
        results
    }

    /// Returns the bytes of commands in flight.
    pub(crate) fn under_way(&self) -> usize {
        self.state().sent.iter().map(|sent| sent.commands.len()).sum()
    }

    /// Resends the requests in flight if the leader has been silent for too long. The timeout grows with `under_way`,
    /// the total bytes in flight. Call this a few times a second.
    ///
    /// `is_held_up` says whether data sent at a given time is still on the link to the leader. Such a request is not
    /// resent, and the time until it arrives does not count as silence.
    pub(crate) fn nudge(&self, by: &impl Submit, under_way: usize, is_held_up: impl Fn(Instant) -> bool) {
        let patience = SILENCE + Duration::from_secs((under_way / SLOW_LINK_BYTES) as u64);
        let mut state = self.state();
        for sent in state.sent.iter_mut().filter(|sent| is_held_up(sent.at)) {
            sent.silent_since = Instant::now();
        }
        if state.sent.front().is_some_and(|sent| sent.silent_since.elapsed() > patience) {
            self.send_copies(&mut state, by, |sent| !is_held_up(sent.at));
        }
    }

    fn send_gathered(&self, state: &mut State, by: &impl Submit) {
        // Counted from the oldest without an answer: the shard must still know its results when it is sent again.
        while state.sent.front().is_none_or(|oldest| state.last + 1 < oldest.sequence + RESULT_WINDOW) {
            let Some((commands, waiters)) = state.next() else { return };
            state.last += 1;
            by.submit(self.shard, self.request(state.run, state.last, &commands));
            let at = Instant::now();
            state.sent.push_back(Sent { sequence: state.last, commands, waiters, at, silent_since: at });
        }
    }

    fn request(&self, run: u64, sequence: u64, commands: &Bytes) -> Request {
        Request { node: self.node, session: run, sequence, commands: commands.clone() }
    }
}

#[cfg(test)]
mod tests;
