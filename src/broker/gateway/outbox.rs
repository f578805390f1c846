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
mod tests {
    use std::{cell::RefCell, sync::Weak};

    use bytes::BytesMut;
    use ferrymq_core::{Confirmation, ExchangeName, Message, Properties, RoutingKey, VirtualHostName};
    use ferrymq_queue::{Effects, EntryMetadata, Outcome, QueueId, ShardMachine, decode_outcomes, encode_request};
    use tokio::sync::Semaphore;

    use super::*;
    use crate::gateway::{Consumers, Publisher, Several, complete};

    #[derive(Default)]
    struct Seen(RefCell<Vec<u64>>);

    impl Submit for Seen {
        fn submit(&self, _shard: u32, request: Request) {
            self.0.borrow_mut().push(request.sequence);
        }
    }

    fn push(outbox: &Outbox, seen: &Seen) {
        outbox.push(seen, None, |commands| commands.create(QueueId::MIN));
    }

    #[test]
    fn what_comes_while_enough_is_on_its_way_goes_together() {
        let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
        (0..10).for_each(|_| push(&outbox, &seen));
        assert_eq!(*seen.0.borrow(), [1, 2, 3, 4]);
        outbox.took_effect(&seen, 1, 1);
        assert_eq!(*seen.0.borrow(), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn what_has_not_taken_effect_is_sent_again_in_order() {
        let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
        (0..3).for_each(|_| push(&outbox, &seen));
        outbox.took_effect(&seen, 1, 1);
        outbox.send_again(&seen, 0);
        assert_eq!(*seen.0.borrow(), [1, 2, 3, 2, 3]);
    }

    #[test]
    fn a_shard_that_wants_what_was_let_go_of_is_not_sent_the_rest_without_end() {
        let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
        (0..2).for_each(|_| push(&outbox, &seen));
        outbox.took_effect(&seen, 1, 1);
        (0..3).for_each(|_| outbox.wanted(&seen, 1));
        assert_eq!(seen.0.take(), [1, 2, 2]);
        (0..2).for_each(|_| outbox.wanted(&seen, 2));
        assert_eq!(seen.0.take(), [2, 2]);
    }

    #[test]
    fn who_waits_for_all_that_was_put_is_told_with_the_last_of_it() {
        // The last is on its way, or gathered.
        for last in [2, 5] {
            let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
            assert!(outbox.behind_all().is_none());
            (0..last).for_each(|_| push(&outbox, &seen));
            let mut told = outbox.behind_all().unwrap();
            for sequence in 1..=last {
                assert!(told.try_recv().is_err());
                let (_, waiters) = outbox.took_effect(&seen, 1, sequence).unwrap();
                complete(waiters, Confirmation::Stored, &Consumers::default());
            }
            assert_eq!(told.try_recv(), Ok(()));
        }
    }

    #[test]
    fn who_waits_in_vain_again_and_again_leaves_nothing_behind() {
        let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
        push(&outbox, &seen);
        let mut patient = outbox.behind_all().unwrap();
        (0..1000).for_each(|_| drop(outbox.behind_all()));
        let (_, waiters) = outbox.took_effect(&seen, 1, 1).unwrap();
        assert!(outbox.is_idle());
        assert_eq!(waiters.len(), 2, "who still waits, and the last who gave up");
        complete(waiters, Confirmation::Stored, &Consumers::default());
        assert_eq!(patient.try_recv(), Ok(()));
    }

    /// Bytes of commands in each request.
    #[derive(Default)]
    struct Sizes(RefCell<Vec<usize>>);

    impl Submit for Sizes {
        fn submit(&self, _shard: u32, request: Request) {
            self.0.borrow_mut().push(request.commands.len());
        }
    }

    fn publish(outbox: &Outbox, by: &impl Submit, bytes: usize) {
        publish_for(None, outbox, by, bytes);
    }

    fn publish_for(waiter: Option<Waiter>, outbox: &Outbox, by: &impl Submit, bytes: usize) {
        let message = Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body: Bytes::from(vec![0; bytes]),
            annotations: None,
        };
        outbox.push(by, waiter, |commands| commands.enqueue(QueueId::MIN, &message));
    }

    #[test]
    fn what_settles_many_messages_in_few_bytes_goes_in_several_requests() {
        let (outbox, sizes) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Sizes::default());
        let all: Vec<u64> = (1..=REQUEST_SETTLES as u64).collect();
        (0..10).for_each(|_| outbox.push(&sizes, None, |commands| commands.accept(QueueId::MIN, &all)));
        (1..=6).for_each(|sequence| drop(outbox.took_effect(&sizes, 1, sequence)));
        let sizes = sizes.0.take();
        assert!(sizes.len() > 6 && sizes.iter().all(|bytes| *bytes <= 2 * sizes[0]), "{sizes:?}");
    }

    /// Takes each request at once, and answers later: run, sequence, and what became of it.
    #[derive(Default)]
    struct Shard {
        machine: RefCell<ShardMachine>,
        answers: RefCell<VecDeque<(u64, u64, Outcome)>>,
    }

    impl Submit for Shard {
        fn submit(&self, _shard: u32, request: Request) {
            let (mut entry, mut answers) = (BytesMut::new(), self.answers.borrow_mut());
            encode_request(&request, &mut entry);
            let at = EntryMetadata { entry: answers.len() as u64, term: 1, time: 1 };
            let reply = self.machine.borrow_mut().apply(at, entry.freeze(), &mut Effects::default());
            let outcomes = decode_outcomes(reply).unwrap().into_iter();
            answers.extend(outcomes.map(|outcome| (request.session, request.sequence, outcome)));
        }
    }

    #[test]
    fn what_is_published_comes_once_though_the_shard_knows_of_a_later_start() {
        let (shard, outbox) = (Shard::default(), Outbox::new(1, 1, 5, Backlog::new(64 << 20)));
        publish(&Outbox::new(1, 1, 9, Backlog::new(64 << 20)), &shard, 1);
        (0..2).for_each(|_| publish(&outbox, &shard, 1));
        assert_eq!(shard.machine.borrow().queue(QueueId::MIN).unwrap().len(), 1);
        for answered in 0.. {
            let Some((run, sequence, outcome)) = shard.answers.borrow().get(answered).cloned() else { break };
            match outcome {
                Outcome::Earlier { than } => outbox.begin_anew(&shard, run, than),
                outcome => {
                    assert_eq!(outcome, Outcome::Applied);
                    outbox.took_effect(&shard, run, sequence);
                }
            }
        }
        assert!(outbox.is_idle());
        assert_eq!(shard.machine.borrow().queue(QueueId::MIN).unwrap().len(), 3);
    }

    #[test]
    fn what_is_put_after_a_shard_was_given_up_is_not_taken_for_an_earlier_request() {
        let (shard, outbox) = (Shard::default(), Outbox::new(1, 1, 1, Backlog::new(64 << 20)));
        publish(&outbox, &shard, 1);
        outbox.give_up();
        publish(&outbox, &shard, 1);
        assert!(outbox.took_effect(&shard, 1, 1).is_none(), "the answer to the first comes late");
        assert_eq!(shard.machine.borrow().queue(QueueId::MIN).unwrap().len(), 2);
    }

    #[test]
    fn what_gathers_while_nobody_leads_goes_in_small_requests_and_a_big_message_alone() {
        let (outbox, sizes) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Sizes::default());
        (0..4).for_each(|_| publish(&outbox, &sizes, 1));
        (0..60).for_each(|_| publish(&outbox, &sizes, 100_000));
        publish(&outbox, &sizes, 5 << 20);
        publish(&outbox, &sizes, 1);
        let mut sequence = 0;
        while !outbox.is_idle() {
            sequence += 1;
            outbox.took_effect(&sizes, 1, sequence);
        }
        let mut sizes = sizes.0.take().split_off(4);
        assert_eq!(sizes.len(), 8);
        assert!(sizes.pop().unwrap() < 100);
        assert!(sizes.pop().unwrap() > 5 << 20);
        assert!(sizes.iter().all(|bytes| (900_000..=REQUEST_BYTES).contains(bytes)), "{sizes:?}");
    }

    /// After how many seconds without an answer a message of so many bytes is sent again.
    async fn sent_again_after(bytes: usize) -> u32 {
        let (outbox, sizes) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Sizes::default());
        publish(&outbox, &sizes, bytes);
        let mut seconds = 0;
        while sizes.0.borrow().len() == 1 {
            seconds += 1;
            tokio::time::advance(Duration::from_secs(1)).await;
            outbox.nudge(&sizes, outbox.under_way(), |_| false);
        }
        seconds
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_message_is_not_sent_again_while_a_slow_link_may_carry_it() {
        assert!(sent_again_after(1).await <= 2);
        assert!(sent_again_after(16 << 20).await > 60);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_is_sent_again_only_when_the_leader_has_got_it_and_is_silent() {
        let (outbox, seen) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Seen::default());
        let first = Instant::now();
        for _ in 0..2 {
            push(&outbox, &seen);
            tokio::time::advance(60 * SILENCE).await;
            outbox.nudge(&seen, 0, |_| true);
        }
        assert_eq!(seen.0.take(), [1, 2]);
        // The first has come there, and the second is still on its way.
        for copies in [vec![], vec![1_u64], vec![], vec![]] {
            tokio::time::advance(SILENCE).await;
            outbox.nudge(&seen, 0, |sent| sent > first);
            assert_eq!(seen.0.take(), copies);
        }
    }

    #[tokio::test]
    async fn publishers_wait_while_too_much_has_not_taken_effect() {
        let (outbox, sizes) = (Outbox::new(1, 1, 1, Backlog::new(64 << 20)), Sizes::default());
        outbox.until_room().await;
        publish(&outbox, &sizes, ENOUGH_BYTES);
        publish(&outbox, &sizes, 1);
        let room = outbox.until_room();
        tokio::pin!(room);
        assert!(futures::poll!(&mut room).is_pending());
        outbox.took_effect(&sizes, 1, 1);
        room.await;
    }

    fn publisher() -> Arc<Publisher> {
        Arc::new(Publisher { virtual_host: VirtualHostName::root(), events: Weak::new(), room: Semaphore::new(0) })
    }

    /// The bytes that count for each message of one byte, by how many are taken while nobody leads. Each has these waiters.
    fn counted_for(waiters: impl Fn() -> Vec<Waiter>) -> usize {
        let (all, sizes) = (Backlog::new(4 << 20), Sizes::default());
        let (outbox, mut taken) = (Outbox::new(1, 1, 1, all.clone()), 0);
        while outbox.has_room() {
            waiters().into_iter().for_each(|waiter| publish_for(Some(waiter), &outbox, &sizes, 1));
            taken += 1;
        }
        let mut sequence = 1;
        while outbox.took_effect(&sizes, 1, sequence).is_some() {
            sequence += 1;
        }
        assert_eq!([&outbox.bytes, &all.bytes].map(|bytes| bytes.load(Ordering::Relaxed)), [0, 0]);
        all.enough / taken
    }

    #[test]
    fn who_waits_for_a_message_counts_and_a_session_once_for_those_in_a_row() {
        let by =
            |publisher| vec![Waiter::Published { queue: QueueId::MIN, publisher, tag: None, room: 1, partition: None }];
        let same = publisher();
        let (of_one, of_many) = (counted_for(|| by(same.clone())), counted_for(|| by(publisher())));
        assert!((size_of::<Waiter>()..120).contains(&of_one), "{of_one}");
        assert!(of_many > of_one + size_of::<Publisher>(), "{of_many}");
    }

    #[test]
    fn the_list_of_the_queues_of_a_message_counts_once_in_a_shard() {
        // Five of them are in this shard.
        let queues: Vec<(QueueId, u32)> = (1..=500).filter_map(QueueId::new).zip((0..100).cycle()).collect();
        let counted = counted_for(|| {
            let numbers = queues.iter().map(|(queue, _)| *queue).collect();
            let several = Arc::new(Several::new(numbers, publisher(), None, 1, None));
            let here = (0..queues.len()).filter(|copy| queues[*copy].1 == 1);
            here.map(|copy| several.waiter(queues[copy], &queues[..copy])).collect()
        });
        let list = queues.len() * size_of::<QueueId>();
        assert!((list..2 * list).contains(&counted), "{counted}");
    }

    #[tokio::test]
    async fn a_shard_that_nobody_leads_leaves_the_others_their_share() {
        let (all, sizes) = (Backlog::new(4 << 20), Sizes::default());
        let [stuck, other] = [1, 2].map(|shard| Outbox::new(shard, 1, 1, all.clone()));
        publish(&stuck, &sizes, all.enough);
        assert!(!stuck.has_room() && other.has_room());
        publish(&other, &sizes, all.share);
        assert!(!other.has_room());
        stuck.give_up();
        assert!(other.has_room());
    }
}
