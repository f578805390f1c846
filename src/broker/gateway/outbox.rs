//! Requests to one shard, once and in order, whatever happens to its leader.
//!
//! Commands that come while enough requests are on their way gather into the next ones. A request is kept until it is known
//! to have taken effect, and is sent again when the leader changes, or is silent for too long; the shard takes it once.
//!
//! While nobody leads, much may gather. It goes in requests that are as small as any other, and whoever publishes waits
//! before there is too much of it.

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

/// Bytes of commands in a request; one command that is bigger has its own.
const REQUEST_BYTES: usize = 1 << 20;
/// Messages that a request settles, or little more: nobody else gets at the shard while it takes effect.
const REQUEST_SETTLES: usize = 50_000;
/// Bytes of commands that have not taken effect, and of what is kept beside them, at which publishers wait.
const ENOUGH_BYTES: usize = 16 << 20;
/// Segments that are smaller count as so many bytes: whole requests are to be on their way all the same.
const SMALLEST_SEGMENT: usize = 4 * REQUEST_BYTES;
/// A leader that is silent for so long is sent everything again. What is known to be lost, with a link, is sent again at once.
const SILENCE: Duration = Duration::from_secs(1);
/// It may be silent for a second more for each so many bytes that are on their way: it may have to send them to its
/// mirrors over slow links.
const SLOW_LINK_BYTES: usize = 256 << 10;

/// Sends a request to whoever leads a shard; it may be lost.
pub(crate) trait Submit {
    fn submit(&self, shard: u32, request: Request);
}

/// What has not taken effect in all outboxes of a node. It is written whatever becomes of the disk, and what consumers settle comes
/// behind it: so it is to fit into the one segment that the journal has allocated ahead.
pub(crate) struct Backlog {
    bytes: AtomicUsize,
    /// Bytes at which publishers wait.
    enough: usize,
    /// Bytes that each outbox may have all the same: shards that nobody leads hold up no other.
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
    /// Bytes of commands that have not taken effect, and of what is kept beside them.
    bytes: AtomicUsize,
    /// There may be less than enough of them again.
    room: Notify,
    all: Arc<Backlog>,
}

#[derive(Default)]
struct State {
    /// The run that requests name: this one, or a later one than the shard knows of.
    run: u64,
    gathered: CommandWriter,
    waiters: Waiters,
    /// Behind these nothing else fits; they wait for their turn.
    full: VecDeque<(Bytes, Waiters)>,
    last: u64,
    sent: VecDeque<Sent>,
    /// The last request that the shard wanted after it was let go of.
    wanted_in_vain: Option<u64>,
    /// The last request that was on its way when any was sent again.
    #[cfg(feature = "simulation")]
    repeated: u64,
}

impl State {
    /// What is to be sent next, where there is anything.
    fn next(&mut self) -> Option<(Bytes, Waiters)> {
        let gathered = |state: &mut Self| (state.gathered.take(), std::mem::take(&mut state.waiters));
        self.full.pop_front().or_else(|| (!self.gathered.is_empty()).then(|| gathered(self)))
    }

    /// Who waits for the last of what has not taken effect, where there is anything.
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
    /// The same, or when the link was last seen to hold that up.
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

    /// The shard is none any more: nothing takes effect. Returns who is to be told.
    pub(crate) fn give_up(&self) -> Vec<Waiter> {
        let mut state = self.state();
        // What was routed before may still be put. It gets no number twice: an answer to an earlier request would confirm it.
        let anew = State { run: state.run, last: state.last, ..State::default() };
        let State { waiters, full, sent, .. } = std::mem::replace(&mut *state, anew);
        self.all.bytes.fetch_sub(self.bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
        self.room.notify_waiters();
        let sent = sent.into_iter().flat_map(|sent| sent.waiters.list);
        sent.chain(full.into_iter().flat_map(|(_, waiters)| waiters.list)).chain(waiters.list).collect()
    }

    /// Puts commands, whose effect is told to the waiter.
    pub(crate) fn push(&self, by: &impl Submit, waiter: Option<Waiter>, put: impl FnOnce(&mut CommandWriter)) {
        self.push_with(by, |commands| {
            put(commands);
            waiter
        });
    }

    /// The same, for any number of waiters, which may keep what the commands are written from.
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

    /// Returns what is told when all that was put so far has taken effect; nothing where it has. No command is put for that, and
    /// who has given up is forgotten: while nobody leads, clients ask again and again.
    pub(crate) fn behind_all(&self) -> Option<oneshot::Receiver<()>> {
        let mut state = self.state();
        // Requests take effect in order.
        let waiters = state.last_waiters()?;
        waiters.retain(|waiter| !matches!(waiter, Waiter::Done(tell) if tell.is_closed()));
        let (tell, told) = oneshot::channel();
        waiters.push(Waiter::Done(tell));
        Some(told)
    }

    /// More may be published.
    pub(crate) fn has_room(&self) -> bool {
        let own = self.bytes.load(Ordering::Relaxed);
        own < self.all.share || (own < ENOUGH_BYTES && self.all.bytes.load(Ordering::Relaxed) < self.all.enough)
    }

    /// Waits while too much of what was put has not taken effect.
    pub(crate) async fn until_room(&self) {
        loop {
            // Before it is looked: it hears of what happens from here on.
            let room = self.room.notified();
            if self.has_room() {
                return;
            }
            room.await;
        }
    }

    /// All that was put has taken effect.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state();
        state.sent.is_empty() && state.gathered.is_empty()
    }

    /// A request of a run took effect: gives its commands, and who is to be told. What became of those before it is told of
    /// each.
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

    /// Sends what is on its way again, from this request on.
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

    /// The shard wants this request first: it is sent again, with those behind it. Where it was let go of, the answer is late, or
    /// the shard has gone back and answers every copy so: they are sent again once, and then only after silence.
    pub(crate) fn wanted(&self, by: &impl Submit, sequence: u64) {
        let mut state = self.state();
        let is_here = state.sent.iter().any(|sent| sent.sequence == sequence);
        if !is_here && state.wanted_in_vain.replace(sequence) == Some(sequence) {
            return;
        }
        drop(state);
        self.send_again(by, sequence);
    }

    /// The shard takes nothing of this run, as it knows of a later one: what is on its way is sent again by one that is later
    /// still.
    pub(crate) fn begin_anew(&self, by: &impl Submit, run: u64, known: u64) {
        let mut state = self.state();
        // Others of its requests were answered so as well.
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

    /// Returns the results of a request; without its refusals where it was sent again, and that is the flaw.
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

    /// Bytes of commands that are on their way.
    pub(crate) fn under_way(&self) -> usize {
        self.state().sent.iter().map(|sent| sent.commands.len()).sum()
    }

    /// Sends what is on its way again where nothing was heard for too long, while so many bytes are on their way in all. To be
    /// called a few times a second.
    ///
    /// `is_held_up` says whether the link to the leader still carries what was sent at a time. That is not sent again, and the
    /// leader is not silent about what it has yet to get.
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
