//! The unsettled messages of this node's consumers and gets.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet, HashMap},
};

use ferrymq_core::{Settlement, is_mostly_empty};
use ferrymq_queue::{QueueId, Unsettled};

use crate::link::{CLAIMED_TOGETHER, Claimed, HeldBy};

/// The session of a consumer that is gone.
pub(super) const NOBODY: u64 = 0;
/// A session's list of deliveries is not pruned while it is shorter than this.
const FEW: usize = 16;

/// Unsettled messages by queue, and by session, so that a closing session finds its own.
#[derive(Debug, Default)]
pub(super) struct Holds {
    queues: HashMap<QueueId, Held>,
    sessions: HashMap<u64, Taken>,
    /// The queues and sessions in which a settlement has left spare capacity since the last [`Self::shrink`].
    roomy_queues: BTreeSet<QueueId>,
    roomy_sessions: BTreeSet<u64>,
}

/// The messages delivered to a session: a superset of its unsettled ones.
#[derive(Debug, Default)]
struct Taken {
    messages: Vec<(QueueId, u64)>,
    /// The length at which messages that the session no longer holds are pruned.
    enough: usize,
    /// The approximate number of messages settled since the last pruning.
    settled: usize,
}

impl Taken {
    fn add(&mut self, message: (QueueId, u64), is_held: impl Fn(QueueId, u64) -> bool) {
        if self.messages.len() >= self.enough {
            self.keep_only(is_held);
        }
        self.messages.push(message);
    }

    fn has_spare_room(&self) -> bool {
        is_mostly_empty(self.messages.len().saturating_sub(self.settled), self.messages.capacity())
    }

    fn keep_only(&mut self, is_held: impl Fn(QueueId, u64) -> bool) {
        // A message that was requeued and redelivered is listed more than once.
        self.messages.sort_unstable();
        self.messages.dedup();
        self.messages.retain(|(queue, message)| is_held(*queue, *message));
        // The list must double before the next pruning, so the amortised cost is a few checks per message.
        self.enough = 2 * self.messages.len() + FEW;
        self.messages.shrink_to(self.enough);
        self.settled = 0;
    }
}

#[derive(Debug)]
struct Held {
    shard: u32,
    messages: HashMap<u64, Hold>,
}

#[derive(Debug, Clone, Copy)]
struct Hold {
    /// The consumer, or the get.
    consumer: u64,
    session: u64,
    /// How often the message had been requeued before this delivery.
    returns: u32,
    /// The settlement in flight, if any.
    settling: Option<Settlement>,
}

impl Hold {
    fn holding(&self, message: u64) -> Unsettled {
        Unsettled { message, returns: self.returns }
    }
}

impl Held {
    fn of(shard: u32) -> Self {
        Self { shard, messages: HashMap::new() }
    }

    fn has_spare_room(&self) -> bool {
        is_mostly_empty(self.messages.len(), self.messages.capacity())
    }

    fn has(&self, session: u64, message: u64) -> bool {
        self.messages.get(&message).is_some_and(|hold| hold.session == session)
    }

    fn has_as_handed(&self, session: u64, Unsettled { message, returns }: Unsettled) -> bool {
        self.messages.get(&message).is_some_and(|hold| hold.session == session && hold.returns == returns)
    }
}

impl Holds {
    /// Records messages from a shard as unsettled, whatever happened to them before. If a later delivery of a message
    /// is recorded already, that one stays: the leader requeues the message only by that delivery.
    pub(super) fn hold(
        &mut self,
        (shard, queue): (u32, QueueId),
        messages: impl Iterator<Item = Unsettled> + Clone,
        consumer: u64,
        session: u64,
    ) {
        let Self { queues, sessions, .. } = self;
        let held = queues.entry(queue).or_insert_with(|| Held::of(shard));
        // Shard numbers increase, so the lower one is a lost shard, and its unsettled messages are lost with it.
        match shard.cmp(&held.shard) {
            Ordering::Less => return,
            Ordering::Equal => {}
            Ordering::Greater => *held = Held::of(shard),
        }
        // Messages for a consumer that is gone count as being requeued from their arrival.
        let settling = (session == NOBODY).then_some(Settlement::Requeue);
        for Unsettled { message, returns } in messages.clone() {
            let new = Hold { consumer, session, returns, settling };
            let hold = held.messages.entry(message).or_insert(new);
            if hold.returns <= returns {
                *hold = new;
            }
        }
        if session == NOBODY {
            return;
        }
        let taken = sessions.entry(session).or_default();
        for Unsettled { message, .. } in messages {
            taken.add((queue, message), |queue, message| {
                queues.get(&queue).is_some_and(|held| held.has(session, message))
            });
        }
    }

    /// Ends a session. Returns its unsettled messages that have no settlement in flight, by shard and queue.
    pub(super) fn end_session(&mut self, session: u64) -> Vec<(u32, QueueId, Vec<u64>)> {
        let mut taken: BTreeMap<QueueId, BTreeSet<u64>> = BTreeMap::new();
        for (queue, message) in self.sessions.remove(&session).unwrap_or_default().messages {
            taken.entry(queue).or_default().insert(message);
        }
        let mut left = Vec::new();
        for (queue, mut messages) in taken {
            let Some(held) = self.queues.get_mut(&queue) else { continue };
            messages.retain(|message| {
                held.messages.get(message).is_some_and(|hold| hold.session == session && hold.settling.is_none())
            });
            if !messages.is_empty() {
                left.push((held.shard, queue, messages.into_iter().collect()));
            }
            if held.messages.is_empty() {
                self.queues.remove(&queue);
            }
        }
        left
    }

    /// Marks `messages` as being settled. Returns the current deliveries of those that are held, to be passed to
    /// [`Self::release`].
    pub(super) fn settling(&mut self, queue: QueueId, messages: &[u64], settlement: Settlement) -> Vec<Unsettled> {
        let Some(held) = self.queues.get_mut(&queue) else { return Vec::new() };
        let mut holdings = Vec::with_capacity(messages.len());
        for message in messages {
            if let Some(hold) = held.messages.get_mut(message) {
                hold.settling = Some(settlement);
                holdings.push(hold.holding(*message));
            }
        }
        holdings
    }

    /// Releases settled messages. A message that was redelivered meanwhile stays held until its own settlement is
    /// applied. Otherwise a new leader would deliver it once more.
    pub(super) fn release(&mut self, queue: QueueId, messages: &[Unsettled]) {
        let Some(held) = self.queues.get_mut(&queue) else { return };
        // Messages that are settled together belong to one session.
        let mut session = NOBODY;
        for Unsettled { message, returns } in messages {
            let hold = held.messages.get(message);
            if let Some(hold) = hold.filter(|hold| hold.settling.is_some() && hold.returns == *returns) {
                session = hold.session;
                held.messages.remove(message);
            }
        }
        if held.messages.is_empty() {
            self.queues.remove(&queue);
        } else if held.has_spare_room() {
            self.roomy_queues.insert(queue);
        }
        if let Some(taken) = self.sessions.get_mut(&session) {
            taken.settled += messages.len();
            if taken.has_spare_room() {
                self.roomy_sessions.insert(session);
            }
        }
    }

    /// Frees the capacity that settlements have left, unless it is in use again. A session may never get another
    /// delivery.
    pub(super) fn shrink(&mut self) {
        let Self { queues, sessions, roomy_queues, roomy_sessions } = self;
        for queue in std::mem::take(roomy_queues) {
            if let Some(held) = queues.get_mut(&queue).filter(|held| held.has_spare_room()) {
                held.messages.shrink_to_fit();
            }
        }
        for session in std::mem::take(roomy_sessions) {
            if let Some(taken) = sessions.get_mut(&session).filter(|taken| taken.has_spare_room()) {
                taken.keep_only(|queue, message| queues.get(&queue).is_some_and(|held| held.has(session, message)));
            }
        }
    }

    /// Returns the messages among the deliveries in `handed` to which the session can still apply `settlement`.
    pub(super) fn still_held(
        &self,
        session: u64,
        (shard, queue): (u32, QueueId),
        handed: impl Iterator<Item = Unsettled>,
        settlement: Settlement,
    ) -> Option<Vec<u64>> {
        if self.is_of_another_shard((shard, queue)) {
            return None;
        }
        // A message that the leader took back belongs to its new delivery, even in the same session, or is no longer
        // held here. Only an acknowledgement of the old delivery is still valid.
        let messages: Vec<u64> = if settlement == Settlement::Accept {
            handed.map(|holding| holding.message).collect()
        } else {
            let held = self.queues.get(&queue)?;
            handed.filter(|holding| held.has_as_handed(session, *holding)).map(|holding| holding.message).collect()
        };
        (!messages.is_empty()).then_some(messages)
    }

    /// Returns those of `messages` that the session holds, by any delivery.
    pub(super) fn with_session(
        &self,
        session: u64,
        (shard, queue): (u32, QueueId),
        messages: &[u64],
    ) -> Option<Vec<u64>> {
        let held = self.queues.get(&queue).filter(|held| held.shard == shard)?;
        let own: Vec<u64> = messages.iter().copied().filter(|message| held.has(session, *message)).collect();
        (!own.is_empty()).then_some(own)
    }

    /// Whether the queue's unsettled messages came from a shard other than `shard`. The same numbers then mean
    /// different messages.
    fn is_of_another_shard(&self, (shard, queue): (u32, QueueId)) -> bool {
        self.queues.get(&queue).is_some_and(|held| held.shard != shard)
    }

    /// Whether a consumer holds exactly this delivery, with no settlement in flight.
    pub(super) fn is_with(&self, consumer: u64, queue: QueueId, holding: Unsettled) -> bool {
        let hold = self.queues.get(&queue).and_then(|held| held.messages.get(&holding.message));
        hold.is_some_and(|hold| hold.consumer == consumer && hold.returns == holding.returns && hold.settling.is_none())
    }

    /// Whether a later delivery of the message than `holding` is held.
    pub(super) fn came_again(&self, (shard, queue): (u32, QueueId), holding: Unsettled) -> bool {
        let held = self.queues.get(&queue).filter(|held| held.shard == shard);
        held.and_then(|held| held.messages.get(&holding.message)).is_some_and(|hold| hold.returns > holding.returns)
    }

    /// Returns the number of unsettled messages from a shard.
    pub(super) fn count(&self, shard: u32) -> usize {
        self.queues.values().filter(|held| held.shard == shard).map(|held| held.messages.len()).sum()
    }

    /// Returns the unsettled messages from a shard. Each consumer's are sorted, so that a chunk touches few pages of
    /// the leader's tables.
    pub(super) fn of_shard(&self, shard: u32) -> Vec<HeldBy> {
        let mut all = Vec::new();
        for (queue, held) in self.queues.iter().filter(|(_, held)| held.shard == shard) {
            let mut by_consumer: HashMap<u64, Vec<Claimed>> = HashMap::new();
            let mut messages: Vec<(u64, &Hold)> =
                held.messages.iter().map(|(message, hold)| (*message, hold)).collect();
            messages.sort_unstable_by_key(|(message, _)| *message);
            for (message, hold) in messages {
                let given_back = hold.settling.is_some_and(Settlement::requeues);
                let claimed = Claimed { holding: hold.holding(message), given_back };
                let of_consumer = by_consumer.entry(hold.consumer).or_default();
                of_consumer.push(claimed);
                if of_consumer.len() == CLAIMED_TOGETHER {
                    all.push((queue.get(), hold.consumer, std::mem::take(of_consumer)));
                }
            }
            all.extend(by_consumer.into_iter().map(|(consumer, claimed)| (queue.get(), consumer, claimed)));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::{
        iter::once,
        time::{Duration, Instant},
    };

    use super::*;

    const QUEUE: QueueId = QueueId::MIN;

    fn holding(message: u64) -> Unsettled {
        Unsettled { message, returns: 0 }
    }

    /// How long it takes to end a session that holds one message where another one holds so many.
    fn end_beside(others: u64) -> Duration {
        let mut holds = Holds::default();
        holds.hold((1, QUEUE), (1..=others).map(holding), 1, 1);
        let ends = (2..22).map(|session| {
            let message = others + session;
            holds.hold((1, QUEUE), once(holding(message)), session, session);
            let begun = Instant::now();
            let left = holds.end_session(session);
            let took = begun.elapsed();
            assert_eq!(left, [(1, QUEUE, vec![message])]);
            took
        });
        ends.min().unwrap()
    }

    #[test]
    fn a_session_ends_at_the_cost_of_what_it_holds_and_not_of_all_that_is_held() {
        let (few, many) = (end_beside(10), end_beside(100_000));
        assert!(many < few * 20, "beside 10 messages it took {few:?}, beside 100,000 {many:?}");
    }

    #[test]
    fn what_one_holds_is_claimed_in_parts_that_fit_into_a_frame() {
        let (mut holds, messages) = (Holds::default(), 2 * CLAIMED_TOGETHER + 1);
        holds.hold((1, QUEUE), (1..=messages as u64).map(holding), 7, 1);
        holds.hold((2, QueueId::MAX), once(holding(1)), 8, 1);
        let mut parts: Vec<usize> = holds.of_shard(1).iter().map(|(_, _, claimed)| claimed.len()).collect();
        parts.sort_unstable();
        assert_eq!((parts, holds.count(1)), (vec![1, CLAIMED_TOGETHER, CLAIMED_TOGETHER], messages));
    }

    #[test]
    fn what_one_holds_is_claimed_in_order_through_all_parts() {
        let (mut holds, messages) = (Holds::default(), 1..=CLAIMED_TOGETHER as u64 + 100);
        holds.hold((1, QUEUE), messages.clone().map(holding), 7, 1);
        let claimed = holds.of_shard(1).into_iter().flat_map(|(_, _, claimed)| claimed);
        assert!(claimed.map(|claimed| claimed.holding.message).eq(messages));
    }

    #[test]
    fn a_session_leaves_what_it_holds_whatever_it_had_before() {
        let mut holds = Holds::default();
        for message in 1..=10_000 {
            holds.hold((1, QUEUE), once(holding(message)), 1, 1);
            // Each tenth is kept.
            if message % 10 > 0 {
                holds.settling(QUEUE, &[message], Settlement::Accept);
                holds.release(QUEUE, &[holding(message)]);
            }
        }
        // Given back to the other one, before it is known that it was.
        holds.settling(QUEUE, &[10], Settlement::Requeue);
        holds.hold((1, QUEUE), once(holding(10)), 2, 2);
        let kept: Vec<u64> = (2..=1000).map(|tenth| tenth * 10).collect();
        assert_eq!(holds.end_session(1), [(1, QUEUE, kept)]);
        assert_eq!(holds.end_session(2), [(1, QUEUE, vec![10])]);
        assert!(holds.sessions.is_empty());
    }

    #[test]
    fn what_was_settled_with_a_lost_shard_is_settled_again_when_it_comes_from_the_one_in_its_place() {
        let mut holds = Holds::default();
        holds.hold((5, QUEUE), (1..=2).map(holding), 7, 1);
        // That shard never answers.
        holds.settling(QUEUE, &[1], Settlement::Accept);
        holds.settling(QUEUE, &[2], Settlement::Requeue);
        holds.hold((13, QUEUE), (1..=2).map(holding), 8, 1);
        holds.release(QUEUE, &[holding(1), holding(2)]);
        assert_eq!(holds.still_held(1, (13, QUEUE), (1..=2).map(holding), Settlement::Accept), Some(vec![1, 2]));
    }

    #[test]
    fn an_acknowledgement_counts_though_another_session_got_the_message_and_gave_it_back() {
        let mut holds = Holds::default();
        holds.hold((1, QUEUE), once(holding(1)), 7, 1);
        holds.hold((1, QUEUE), once(Unsettled { message: 1, returns: 1 }), 8, 2);
        let given_back = holds.settling(QUEUE, &[1], Settlement::Requeue);
        holds.release(QUEUE, &given_back);
        assert_eq!(holds.still_held(1, (1, QUEUE), once(holding(1)), Settlement::Accept), Some(vec![1]));
        assert_eq!(holds.still_held(1, (1, QUEUE), once(holding(1)), Settlement::Requeue), None);
    }

    #[test]
    fn a_message_that_came_again_is_claimed_until_its_own_settlement_has_taken_effect() {
        for settlement in [Settlement::Accept, Settlement::Requeue, Settlement::Discard] {
            let (mut holds, again) = (Holds::default(), Unsettled { message: 1, returns: 1 });
            holds.hold((1, QUEUE), once(holding(1)), 7, 1);
            let first = holds.settling(QUEUE, &[1], Settlement::Requeue);
            holds.hold((1, QUEUE), once(again), 7, 1);
            let second = holds.settling(QUEUE, &[1], settlement);
            holds.release(QUEUE, &first);
            let claimed = Claimed { holding: again, given_back: settlement == Settlement::Requeue };
            assert_eq!(holds.of_shard(1), [(QUEUE.get(), 7, vec![claimed])]);
            holds.release(QUEUE, &second);
            assert_eq!(holds.count(1), 0);
        }
    }

    #[test]
    fn what_a_session_holds_no_more_is_forgotten_while_it_lasts() {
        let mut holds = Holds::default();
        for message in 1..=10_000 {
            // One of them comes again and again.
            holds.hold((1, QUEUE), [holding(message), holding(u64::MAX)].into_iter(), 1, 1);
            holds.settling(QUEUE, &[message], Settlement::Accept);
            holds.release(QUEUE, &[holding(message)]);
        }
        assert!(holds.sessions[&1].messages.len() < 100);
    }

    #[test]
    fn a_queue_of_which_all_is_settled_is_forgotten_and_not_noted() {
        let (mut holds, all) = (Holds::default(), (1..=100).collect::<Vec<u64>>());
        holds.hold((1, QUEUE), all.iter().copied().map(holding), 1, 1);
        let settled = holds.settling(QUEUE, &all, Settlement::Accept);
        holds.release(QUEUE, &settled);
        assert!(holds.queues.is_empty() && holds.roomy_queues.is_empty());
    }

    #[test]
    fn no_room_is_kept_for_what_a_session_has_settled() {
        let mut holds = Holds::default();
        holds.hold((1, QUEUE), (1..=10_000).map(holding), 1, 1);
        holds.hold((1, QueueId::MAX), once(holding(1)), 2, 2);
        for message in 2..=10_000 {
            holds.settling(QUEUE, &[message], Settlement::Accept);
            holds.release(QUEUE, &[holding(message)]);
        }
        assert!(holds.queues[&QUEUE].messages.capacity() > 1000, "the next batch finds its room");
        assert_eq!((holds.roomy_queues.len(), holds.roomy_sessions.len()), (1, 1), "the idle ones are not looked at");
        holds.shrink();
        assert!(holds.roomy_queues.is_empty() && holds.roomy_sessions.is_empty());
        assert!(holds.queues[&QUEUE].messages.capacity() < 100);
        assert!(holds.sessions[&1].messages.capacity() < 200);
        assert_eq!(holds.end_session(1), [(1, QUEUE, vec![1])]);
    }
}
