//! The last ten minutes of this broker, and of some of the queues that it leads.
//!
//! A queue with traffic gets a history while there is room. A queue that somebody views always gets one, in place of the
//! one that was viewed longest ago.

use std::collections::{HashMap, VecDeque};

use ferrymq_overseer::Sample;
use ferrymq_queue::QueueId;
use serde::{Deserialize, Serialize};

use super::Attention;

/// Milliseconds between two samples.
pub(super) const PERIOD: u64 = 5000;
/// For how many milliseconds a sample is kept.
const KEPT_FOR: u64 = 600_000;
/// The most queues with a history. Each takes up to 11 KiB.
pub(super) const MAX_QUEUES: usize = 128;

/// A shard, and a queue in it.
type Key = (u32, QueueId);

/// The traffic of a broker's clients, and the depths of the shards that it led.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct BrokerSample {
    pub(super) sample: Sample,
    /// How many shards it has counted.
    pub(super) led: usize,
    /// How many shards the cluster had.
    pub(super) shards: usize,
}

#[derive(Default)]
struct QueueHistory {
    samples: VecDeque<Sample>,
    viewed_at: u64,
    changed_at: u64,
}

/// What the sampler has recorded.
#[derive(Default)]
pub(super) struct History {
    pub(super) attention: Attention,
    broker: VecDeque<BrokerSample>,
    queues: HashMap<Key, QueueHistory>,
}

impl History {
    pub(super) fn of_broker(&self) -> Vec<BrokerSample> {
        self.broker.iter().copied().collect()
    }

    pub(super) fn record_broker(&mut self, new: BrokerSample) {
        self.broker.retain(|old| is_kept(&old.sample, &new.sample));
        self.broker.push_back(new);
    }

    /// Returns the queues that have a history.
    pub(super) fn queues(&self) -> Vec<Key> {
        self.queues.keys().copied().collect()
    }

    /// Begins a queue's history if there is room.
    pub(super) fn offer(&mut self, queue: Key) {
        if self.queues.len() < MAX_QUEUES {
            self.queues.entry(queue).or_default();
        }
    }

    /// Returns a queue's samples, and begins its history if it has none.
    pub(super) fn view(&mut self, queue: Key, now: u64) -> Vec<Sample> {
        if self.queues.len() >= MAX_QUEUES
            && !self.queues.contains_key(&queue)
            && let Some((&oldest, _)) = self.queues.iter().min_by_key(|(_, it)| (it.viewed_at, it.changed_at))
        {
            self.queues.remove(&oldest);
        }
        let history = self.queues.entry(queue).or_default();
        history.viewed_at = now;
        history.samples.iter().copied().collect()
    }

    /// Adds a sample to a queue's history. The history ends if there is no sample, or if the queue has neither changed
    /// nor been viewed for ten minutes.
    pub(super) fn record_queue(&mut self, queue: Key, sample: Option<Sample>, now: u64) {
        let Some(history) = self.queues.get_mut(&queue) else { return };
        if let Some(new) = sample {
            if history.samples.back().is_none_or(|last| *last != Sample { time: last.time, ..new }) {
                history.changed_at = now;
            }
            history.samples.retain(|old| is_kept(old, &new));
            history.samples.push_back(new);
        }
        if sample.is_none() || history.viewed_at.max(history.changed_at) + KEPT_FOR < now {
            self.queues.remove(&queue);
        }
    }
}

/// A sample that is not older than the new one is from before the clock was put back.
fn is_kept(old: &Sample, new: &Sample) -> bool {
    old.time < new.time && new.time - old.time <= KEPT_FOR
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUEUE: Key = (0, QueueId::MIN);

    #[test]
    fn a_viewed_queue_displaces_one_that_nobody_views() {
        let mut history = History::default();
        (1..1000).for_each(|shard| history.offer((shard, QueueId::MIN)));
        history.view(QUEUE, 1);
        history.view((0, QueueId::MAX), 2);
        assert_eq!(history.queues().len(), MAX_QUEUES);
        assert!(history.queues().contains(&QUEUE));
    }

    #[test]
    fn a_history_has_ten_minutes_and_ends_when_its_queue_is_idle() {
        let mut history = History::default();
        history.offer(QUEUE);
        for step in 1..=400_u64 {
            let time = step * PERIOD;
            history.record_queue(QUEUE, Some(Sample { time, ready: step.min(200), ..Sample::default() }), time);
            if step == 200 {
                assert_eq!(history.view(QUEUE, time).len(), 121);
            }
        }
        assert!(history.queues().is_empty());
    }
}
