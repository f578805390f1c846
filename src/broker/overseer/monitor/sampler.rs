//! Samples this broker every five seconds. That costs in proportion to the queues that have messages or traffic.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use ferrymq_overseer::{Counter, QueueFigures, Sample, Traffic, now};
use tokio::time::{Instant, sleep};

use super::{
    MonitorState,
    history::{BrokerSample, MAX_QUEUES, PERIOD},
    shards::{self, Pass},
    totals::combine,
    unconsumed::{Candidate, Verdicts},
};
use crate::{counters::Count, node::Parts};

/// For how many milliseconds a queue must be stuck to need attention.
const STUCK_FOR: u64 = 600_000;

/// How many of the queues that a node leads need attention. Logs never do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attention {
    /// Queues that have messages, no consumer and no recent get, except dead-letter queues and wait queues.
    pub unconsumed: u64,
    /// Queues whose consumers have had no room, and have settled nothing, for ten minutes.
    pub stuck: u64,
}

/// Runs until the node stops. It does not keep the node alive.
pub(super) async fn run(node: Weak<Parts>, state: Arc<MonitorState>) {
    let (mut sampled_at, mut traffic, mut verdicts) = (Instant::now(), Traffic::default(), Verdicts::default());
    loop {
        let Some(clock) = node.upgrade().map(|parts| parts.peers.time().unwrap_or_else(now)) else { return };
        let time = next_moment(clock);
        sleep(Duration::from_millis(time - clock)).await;
        let Some(parts) = node.upgrade() else { return };
        let elapsed = std::mem::replace(&mut sampled_at, Instant::now()).elapsed();
        traffic = with_rates(&client_traffic(&parts), &traffic, elapsed);
        let candidates = sample_shards(&parts, &state, Sample { time, traffic, ..Sample::default() }, elapsed).await;
        sample_histories(&parts, &state, time);
        let unconsumed = verdicts.count(&parts, &state, candidates).await;
        state.history().attention.unconsumed = unconsumed;
        state.columns.evict();
        state.sums.evict();
    }
}

/// All brokers sample at the same moments, so that their samples can be added. A moment that is very near is skipped,
/// because it may be the one that was just sampled.
fn next_moment(clock: u64) -> u64 {
    (clock + PERIOD / 2).next_multiple_of(PERIOD)
}

fn with_rates(now: &Traffic, before: &Traffic, elapsed: Duration) -> Traffic {
    combine(now, before, &|now, before| Counter {
        total: now.total,
        rate: now.total.saturating_sub(before.total) as f64 / elapsed.as_secs_f64(),
    })
}

/// Returns the counts of this broker's clients, without rates.
pub(super) fn client_traffic(parts: &Parts) -> Traffic {
    let counter = |what| Counter { total: parts.shards.counters().total(what), rate: 0.0 };
    Traffic {
        published: counter(Count::Published),
        delivered: counter(Count::Delivered),
        redelivered: counter(Count::Redelivered),
        acknowledged: counter(Count::Acknowledged),
    }
}

pub(super) fn sample_of(figures: &QueueFigures, time: u64) -> Sample {
    Sample { time, ready: figures.ready, unacknowledged: figures.unacknowledged, traffic: figures.traffic }
}

/// Updates the rates of all queues, and records `sample` with their depths. Returns the queues that may be abandoned.
async fn sample_shards(parts: &Parts, state: &MonitorState, mut sample: Sample, elapsed: Duration) -> Vec<Candidate> {
    let (mut stuck, mut candidates, mut busy, now) = (0, Vec::new(), Vec::new(), now());
    let led = shards::walk(parts, Pass::Sample(elapsed), &mut |catalogue, shard, reading| {
        let figures = &reading.figures;
        let delivers = figures.traffic.delivered.rate > 0.0;
        if (delivers || figures.traffic.published.rate > 0.0) && busy.len() < MAX_QUEUES {
            busy.push((shard, reading.queue));
        }
        if !shards::is_log(catalogue, reading.queue) {
            sample.ready += figures.ready;
            sample.unacknowledged += figures.unacknowledged;
            let since = figures.unconsumed_since.filter(|_| !delivers && !reading.is_wait_queue);
            candidates.extend(since.map(|since| Candidate { since, shard, queue: reading.queue }));
            stuck += u64::from(figures.stuck_since.is_some_and(|since| since + STUCK_FOR <= now));
        }
    })
    .await;
    let Ok(shards) = parts.catalogue.read(|catalogue| catalogue.records.shards.len()) else { return candidates };
    let mut history = state.history();
    history.attention.stuck = stuck;
    history.record_broker(BrokerSample { sample, led: led.len(), shards });
    busy.into_iter().for_each(|queue| history.offer(queue));
    candidates
}

fn sample_histories(parts: &Parts, state: &MonitorState, time: u64) {
    let (queues, now) = (state.history().queues(), now());
    for (shard, queue) in queues {
        let figures = parts.replicas.get(shard).and_then(|replica| {
            let term = shards::led_term(parts, &replica)?;
            replica.group.machine().figures(term, queue, now)
        });
        state.history().record_queue((shard, queue), figures.map(|(figures, _)| sample_of(&figures, time)), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_that_is_early_or_late_samples_each_moment_once() {
        assert_eq!([9_990, 10_000, 11_000].map(next_moment), [15_000; 3]);
    }

    #[test]
    fn a_rate_is_the_increase_over_the_time_that_has_passed() {
        let published = |total| Traffic { published: Counter { total, rate: 1.0 }, ..Traffic::default() };
        let traffic = with_rates(&published(130), &published(100), Duration::from_secs(6));
        assert_eq!(traffic.published, Counter { total: 130, rate: 5.0 });
    }
}
