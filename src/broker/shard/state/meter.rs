//! The leader measures its queues. None of this state is replicated.
//!
//! Only a queue that has messages can have traffic. So the meter tracks a queue from its first message until it is empty
//! and quiet again, and an idle queue costs neither memory nor time.

use std::{collections::BTreeMap, time::Duration};

use ferrymq_overseer::{Counter, QueueFigures, Traffic};
use ferrymq_queue::{ConsumerKey, DeliveryCounts, Dispatcher, Effect, Queue, QueueId, SKIPPED_TO};

use super::{LeaderState, ShardState};

/// How many queues are read at a time. The shard is locked meanwhile.
const READ_AT_A_TIME: usize = 512;

/// The queues of a shard that have messages or recent traffic.
#[derive(Default)]
pub(super) struct Meter {
    tracked: BTreeMap<QueueId, Tracked>,
    /// All queues were sampled once in this term, which finds those with messages from earlier terms.
    is_complete: bool,
}

/// A queue as of the last sample.
#[derive(Clone, Copy, Default)]
struct Tracked {
    /// Messages that have arrived since. Their numbers cannot tell, because a log may skip some.
    arrived: u64,
    counts: DeliveryCounts,
    /// Messages a second that were published, delivered, redelivered and settled.
    rates: [f64; 4],
    unconsumed_since: Option<u64>,
    stuck_since: Option<u64>,
}

/// The figures of a queue that need neither its pages nor a visit to each consumer.
pub(crate) struct Reading {
    pub(crate) queue: QueueId,
    pub(crate) figures: QueueFigures,
    /// It has a message TTL and a dead-letter exchange, so its messages move on without a consumer.
    pub(crate) is_wait_queue: bool,
}

impl Meter {
    /// Follows the effects of an entry, before its messages are dispatched.
    pub(super) fn follow(&mut self, effects: &[Effect], lead: &LeaderState) {
        for effect in effects {
            match effect {
                Effect::Enqueued { queue, count, .. } => {
                    let begin = || Tracked { counts: counts_of(lead.dispatchers.get(queue)), ..Tracked::default() };
                    self.tracked.entry(*queue).or_insert_with(begin).arrived += u64::from(*count);
                }
                Effect::Deleted { queue } => {
                    self.tracked.remove(queue);
                }
                _ => {}
            }
        }
    }
}

impl Tracked {
    /// Returns the state after a sample at `now`, which is `elapsed` after the last one.
    fn sampled(&self, queue: &Queue, dispatcher: Option<&Dispatcher>, now: u64, elapsed: Duration) -> Self {
        let counts = counts_of(dispatcher);
        let increases = [
            self.arrived,
            counts.delivered.saturating_sub(self.counts.delivered),
            counts.redelivered.saturating_sub(self.counts.redelivered),
            counts.settled.saturating_sub(self.counts.settled),
        ];
        Self {
            arrived: 0,
            counts,
            rates: increases.map(|increase| increase as f64 / elapsed.as_secs_f64()),
            unconsumed_since: self.unconsumed_since(queue, dispatcher, now),
            stuck_since: self.is_stuck(queue, dispatcher).then(|| self.stuck_since.unwrap_or(now)),
        }
    }

    fn unconsumed_since(&self, queue: &Queue, dispatcher: Option<&Dispatcher>, now: u64) -> Option<u64> {
        let is_unconsumed = !queue.is_empty() && dispatcher.is_none_or(|it| it.consumers() == 0);
        is_unconsumed.then(|| self.unconsumed_since.unwrap_or(now))
    }

    fn is_stuck(&self, queue: &Queue, dispatcher: Option<&Dispatcher>) -> bool {
        !queue.is_empty()
            && dispatcher.is_some_and(|it| it.is_saturated() && it.counts().settled == self.counts.settled)
    }

    fn reading(&self, id: QueueId, queue: &Queue, dispatcher: Option<&Dispatcher>, now: u64) -> Reading {
        let ready = dispatcher.map_or(queue.len(), |it| it.ready(queue));
        let (counts, [published, delivered, redelivered, settled]) = (counts_of(dispatcher), self.rates);
        // A log that has skipped numbers knows only of the messages that it still has.
        let arrived = if queue.last() < *SKIPPED_TO.start() { queue.last() } else { queue.len() };
        let figures = QueueFigures {
            ready,
            unacknowledged: queue.len().saturating_sub(ready),
            bytes: queue.bytes(),
            consumers: count(dispatcher, Dispatcher::consumers),
            traffic: Traffic {
                published: Counter { total: arrived, rate: published },
                delivered: Counter { total: counts.delivered, rate: delivered },
                redelivered: Counter { total: counts.redelivered, rate: redelivered },
                acknowledged: Counter { total: counts.settled, rate: settled },
            },
            last: queue.last(),
            unconsumed_since: self.unconsumed_since(queue, dispatcher, now),
            stuck_since: self.stuck_since.filter(|_| self.is_stuck(queue, dispatcher)),
            ..QueueFigures::default()
        };
        let is_wait_queue = queue
            .config()
            .is_some_and(|it| it.attributes.dead_letter_exchange.is_some() && it.attributes.message_ttl.is_some());
        Reading { queue: id, figures, is_wait_queue }
    }
}

impl ShardState {
    /// Samples some of the tracked queues, beginning at `from`. Returns their readings and where to continue, or `None`
    /// if this replica does not know its queues as the leader of `term`. `elapsed` must not be zero.
    pub(crate) fn sample(
        &mut self,
        term: u64,
        from: QueueId,
        now: u64,
        elapsed: Duration,
    ) -> Option<(Vec<Reading>, Option<QueueId>)> {
        let lead = self.lead.as_ref().filter(|lead| knows_queues(lead, term))?;
        let ids: Vec<QueueId> = if self.meter.is_complete {
            self.meter.tracked.range(from..).map(|(id, _)| *id).take(READ_AT_A_TIME + 1).collect()
        } else {
            self.machine.queues_from(from).map(|(id, _)| id).take(READ_AT_A_TIME + 1).collect()
        };
        let mut readings = Vec::new();
        for id in ids.iter().take(READ_AT_A_TIME) {
            let (before, dispatcher) = (self.meter.tracked.remove(id).unwrap_or_default(), lead.dispatchers.get(id));
            let Some(queue) = self.machine.queue(*id) else { continue };
            let tracked = before.sampled(queue, dispatcher, now, elapsed);
            if !queue.is_empty() || tracked.rates.iter().any(|rate| *rate > 0.0) {
                readings.push(tracked.reading(*id, queue, dispatcher, now));
                self.meter.tracked.insert(*id, tracked);
            }
        }
        let next = ids.get(READ_AT_A_TIME).copied();
        self.meter.is_complete |= next.is_none();
        Some((readings, next))
    }

    /// Like [`Self::sample`], but it changes nothing, and reads every queue that has had a message or a consumer.
    pub(crate) fn survey(&self, term: u64, from: QueueId, now: u64) -> Option<(Vec<Reading>, Option<QueueId>)> {
        let lead = self.lead.as_ref().filter(|lead| knows_queues(lead, term))?;
        let mut queues = self.machine.queues_from(from);
        let readings = queues.by_ref().take(READ_AT_A_TIME).filter_map(|(id, queue)| {
            let dispatcher = lead.dispatchers.get(&id);
            (queue.last() > 0 || dispatcher.is_some()).then(|| self.tracked(id).reading(id, queue, dispatcher, now))
        });
        Some((readings.collect(), queues.next().map(|(id, _)| id)))
    }

    /// Returns a queue's figures and its single active consumer. Returns `None` if the queue is deleted, or if this
    /// replica does not know it as the leader of `term`.
    pub(crate) fn figures(&self, term: u64, id: QueueId, now: u64) -> Option<(QueueFigures, Option<ConsumerKey>)> {
        let lead = self.lead.as_ref().filter(|lead| knows_queues(lead, term) && !self.machine.is_gone(id))?;
        // A queue is in the catalogue before its shard creates it.
        let empty = Queue::default();
        let (queue, dispatcher) = (self.machine.queue(id).unwrap_or(&empty), lead.dispatchers.get(&id));
        let figures = QueueFigures {
            consumers_full: count(dispatcher, Dispatcher::consumers_full),
            consumers_not_reading: count(dispatcher, Dispatcher::consumers_without_credit),
            first: queue.first(),
            oldest_at: queue.next(0).and_then(|first| queue.time_of(first)),
            ..self.tracked(id).reading(id, queue, dispatcher, now).figures
        };
        Some((figures, dispatcher.and_then(Dispatcher::active)))
    }

    fn tracked(&self, id: QueueId) -> Tracked {
        self.meter.tracked.get(&id).copied().unwrap_or_default()
    }
}

/// Until all nodes have resynced, unsettled messages seem ready and consumers are missing.
fn knows_queues(lead: &LeaderState, term: u64) -> bool {
    lead.term == term && lead.awaited.is_empty() && !lead.is_paused
}

fn counts_of(dispatcher: Option<&Dispatcher>) -> DeliveryCounts {
    dispatcher.map(Dispatcher::counts).unwrap_or_default()
}

fn count(dispatcher: Option<&Dispatcher>, consumers: fn(&Dispatcher) -> usize) -> u32 {
    u32::try_from(dispatcher.map_or(0, consumers)).unwrap_or(u32::MAX)
}
