//! What a leader does only for queues with rules: it removes what has expired or overflows, announces the single active consumer,
//! and deletes queues that nobody uses. None of this state is replicated.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ferrymq_queue::{ConsumerKey, Dispatcher, Queue, QueueId, ShardMachine};
use ferrymq_replication::NodeId;
use tokio::{sync::watch, time::Instant};

use super::{
    action::{Act, Action},
    leader_state::LeaderState,
    timers::Timers,
};
use crate::link::Activation;

/// Milliseconds by which a shard's last stamp may be ahead of the agreed time. A later one came from a wrong clock.
const BELIEVED_AHEAD: u64 = 10_000;
/// How soon a leader checks again while it does not know the time or the consumers.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// Returns the milliseconds since 1970 that most clocks have reached, or `None` while too few brokers have reported their time.
pub(super) type AgreedTime = Arc<dyn Fn() -> Option<u64> + Send + Sync>;

/// The leader's state for one queue with rules.
#[derive(Default)]
struct QueueRules {
    /// Whether its messages may expire; none until the catalogue was asked. The machine cannot tell a log from a queue.
    is_enforced: Option<bool>,
    /// Since when a queue that expires has had no consumer, declaration or get.
    unused_since: Option<Instant>,
    /// The most that the shard's stamps were ahead of the agreed time. Its messages can expire late by as much.
    stamped_ahead: Duration,
    /// The active consumer that was announced to its node.
    announced: Option<ConsumerKey>,
    /// The consumer that earlier leaders activated last, until this one dispatches.
    inherited: Option<(Activation, ConsumerKey)>,
}

/// The leader's state for all queues with rules.
pub(super) struct Rules {
    time: AgreedTime,
    queues: BTreeMap<QueueId, QueueRules>,
    pub(super) timers: Timers,
    /// Queues that are to be compared with the catalogue.
    pub(super) to_compare: BTreeSet<QueueId>,
    /// Changes when there are more of them, and closes when the leadership ends.
    pub(super) more_to_compare: watch::Sender<()>,
    /// Queues whose attributes are from before this term, and may be outdated. Nothing is removed by them until they were compared.
    pub(super) unverified: BTreeSet<QueueId>,
    /// When clients were last found unable to connect. No queue counts as unused before that.
    pub(super) last_outage: Option<Instant>,
    /// Whether a running node was out of reach at the last look. It accepts declarations and consumers without this leader.
    pub(super) misses_running_node: bool,
    activations: u64,
    /// Nodes that have not resynced, and whether each was known to be running at the last check.
    silent: BTreeMap<NodeId, bool>,
}

impl Rules {
    pub(super) fn new(time: AgreedTime) -> Self {
        Self {
            time,
            queues: BTreeMap::new(),
            timers: Timers::default(),
            to_compare: BTreeSet::new(),
            more_to_compare: watch::Sender::default(),
            unverified: BTreeSet::new(),
            last_outage: None,
            misses_running_node: false,
            activations: 0,
            silent: BTreeMap::new(),
        }
    }

    fn compare(&mut self, queue: QueueId) {
        if self.to_compare.insert(queue) {
            self.more_to_compare.send_replace(());
        }
    }

    /// Notes that a queue has another configuration, which may be an outdated one that came late.
    pub(super) fn configured(&mut self, queue: QueueId) {
        self.used(queue);
        self.compare(queue);
    }

    pub(super) fn deleted(&mut self, queue: QueueId) {
        self.queues.remove(&queue);
        self.unverified.remove(&queue);
        self.timers.remove(queue);
    }

    pub(super) fn set_enforced(&mut self, queue: QueueId, is_enforced: bool) {
        self.queues.entry(queue).or_default().is_enforced = Some(is_enforced);
    }

    /// Restarts the time after which a queue expires.
    pub(super) fn used(&mut self, queue: QueueId) {
        if let Some(since) = self.queues.get_mut(&queue).and_then(|it| it.unused_since.as_mut()) {
            *since = Instant::now();
        }
    }

    /// Restarts the expiry time of all queues at their next dispatch, as no client could use them.
    pub(super) fn forget_unused(&mut self) {
        self.queues.values_mut().for_each(|queue| queue.unused_since = None);
    }

    pub(super) fn was_active(&mut self, queue: QueueId, key: ConsumerKey, activation: Activation) {
        let inherited = &mut self.queues.entry(queue).or_default().inherited;
        *inherited = (*inherited).max(Some((activation, key)));
    }

    pub(super) fn not_heard(&mut self, node: NodeId) {
        self.silent.entry(node).or_default();
    }

    /// Records that a node has resynced. It may have missed announcements, so they are repeated.
    pub(super) fn heard(&mut self, node: NodeId) {
        self.silent.remove(&node);
        for queue in self.queues.values_mut() {
            queue.announced.take_if(|key| key.node == node);
        }
    }

    pub(super) fn note_running(&mut self, running: &BTreeSet<NodeId>) {
        self.silent.iter_mut().for_each(|(node, runs)| *runs = running.contains(node));
    }
}

impl LeaderState {
    /// Readies the dispatcher of a queue with rules for a dispatch or a get. Returns the agreed time.
    pub(super) fn advance(&mut self, id: QueueId, machine: &ShardMachine) -> Option<u64> {
        let dispatcher = self.dispatchers.entry(id).or_default();
        if let Some((_, key)) = self.rules.queues.get_mut(&id).and_then(|it| it.inherited.take()) {
            dispatcher.keep_active(key);
        }
        let time = (self.rules.time)()?;
        let stamped = machine.now(time);
        dispatcher.advance(if stamped - time <= BELIEVED_AHEAD { stamped } else { time });
        if stamped > time {
            let ahead = &mut self.rules.queues.entry(id).or_default().stamped_ahead;
            *ahead = Duration::from_millis(stamped - time).max(*ahead);
        }
        Some(time)
    }

    /// Applies a queue's rules after a dispatch at `time`, before its deliveries go out, and sets its timer.
    pub(super) fn enforce(&mut self, shard: u32, (id, queue): (QueueId, &Queue), time: Option<u64>, act: &Act) {
        let Some(dispatcher) = self.dispatchers.get_mut(&id) else { return };
        let known = self.rules.queues.entry(id).or_default();
        match queue.config().map(|_| true).or(known.is_enforced) {
            Some(true) => {}
            Some(false) => return,
            None => return self.rules.compare(id),
        }
        if let Some(to) = dispatcher.active()
            && known.announced.replace(to) != Some(to)
        {
            self.rules.activations += 1;
            act(Action::Activate { to, activation: Activation { term: self.term, number: self.rules.activations } });
        }
        if self.rules.unverified.contains(&id) {
            return;
        }
        let found = dispatcher.enforce(queue);
        if let Some(deadline) = found.deadline {
            let within = time.map_or(LOOK_AGAIN, |time| Duration::from_millis(deadline.saturating_sub(time).max(1)));
            self.rules.timers.set(id, within);
        }
        if !found.is_empty() {
            act(Action::Enforce { shard, term: self.term, queue: id, found });
        }
        if let Some(left) = self.until_expiry(id, queue) {
            self.rules.timers.set(id, left);
        }
    }

    /// Returns the minimum time until a queue expires: zero if it has expired, and `None` while it cannot expire.
    pub(super) fn until_expiry(&mut self, id: QueueId, queue: &Queue) -> Option<Duration> {
        let expires = Duration::from_millis(queue.config()?.attributes.expires?);
        let is_consumed = self.dispatchers.get(&id).is_some_and(|dispatcher| dispatcher.consumers() > 0);
        let is_unknown = self.is_paused
            || self.rules.misses_running_node
            || self.may_have_untold_consumer(id)
            || self.rules.silent.values().any(|runs| *runs);
        let may_dead_letter = queue.config()?.attributes.dead_letter_exchange.is_some() && !queue.is_empty();
        let may_owe_dead_letters = may_dead_letter
            && (self.dispatchers.get(&id).is_some_and(Dispatcher::awaits_removals) || (self.rules.time)().is_none());
        let least = if self.is_closing(id) || may_owe_dead_letters { LOOK_AGAIN } else { Duration::ZERO };
        let known = self.rules.queues.entry(id).or_default();
        // Frameworks delay messages in queues that expire shortly after them.
        let expires = if may_dead_letter { expires.saturating_add(known.stamped_ahead) } else { expires };
        let since = &mut known.unused_since;
        if is_consumed || is_unknown {
            *since = None;
            return (!is_consumed).then_some(LOOK_AGAIN);
        }
        let since = *since.get_or_insert_with(Instant::now);
        let unused_for = self.rules.last_outage.map_or(since, |outage| outage.max(since)).elapsed();
        Some(expires.saturating_sub(unused_for).max(least))
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_replication::task::time_of_day;

    use super::*;
    use crate::node::fixture::leader;

    #[tokio::test]
    async fn messages_do_not_expire_by_two_clocks_of_five() {
        const HOUR: u64 = 3_600_000;
        let (node, queue, term) = leader().await;
        let replica = node.replicas.get(queue.shard).unwrap();
        let time = replica.group.machine().rules_in(term).unwrap().time.clone();
        node.peers.link_to(BTreeMap::from([(2, 1), (3, 2), (4, 3), (5, 4)]));
        for (other, is_majority) in [(2, false), (3, false), (4, true)] {
            node.peers.clocks.learn(other, time_of_day() + 2 * HOUR);
            assert_eq!(time().unwrap_or(0) > time_of_day() + HOUR, is_majority, "after node {other}");
        }
    }
}
