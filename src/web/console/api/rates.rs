//! Counters and queue lengths in RabbitMQ's form: `x`, and `x_details` with its rate and its samples.

use ferrymq_overseer::{Counter, Result, Sample, Table, Traffic};
use serde_json::Value;

use super::list::number;
use crate::{
    Fields,
    definitions::{merge, object},
};

/// The samples that a request asks for, in milliseconds.
#[derive(Clone, Copy)]
struct Span {
    age: u64,
    step: u64,
}

/// The recent history of a queue or a cluster, and how much of it is wanted.
#[derive(Default)]
pub(super) struct History {
    samples: Vec<Sample>,
    rates: Option<Span>,
    lengths: Option<Span>,
}

impl History {
    pub(super) fn new(query: &Fields, samples: Vec<Sample>) -> Result<Self> {
        let span = |age: &str, step: &str| -> Result<Option<Span>> {
            let seconds = number(query, age, u32::MAX as usize)?.zip(number(query, step, u32::MAX as usize)?);
            Ok(seconds.map(|(age, step)| Span { age: age as u64 * 1000, step: step as u64 * 1000 }))
        };
        Ok(Self {
            samples,
            rates: span("msg_rates_age", "msg_rates_incr")?,
            lengths: span("lengths_age", "lengths_incr")?,
        })
    }

    pub(super) fn message_stats(&self, traffic: &Traffic) -> Value {
        let mut stats = Table::new();
        let mut add = |name: &str, counter: fn(&Traffic) -> Counter| {
            let series = self.series(self.rates, &|sample| counter(&sample.traffic).total);
            stats.insert(name.to_owned(), counter(traffic).total.into());
            stats.insert(format!("{name}_details"), merge(object! { "rate": counter(traffic).rate }, series));
        };
        add("publish", |it| it.published);
        add("deliver_get", |it| it.delivered);
        add("redeliver", |it| it.redelivered);
        add("ack", |it| it.acknowledged);
        stats.into()
    }

    /// Returns the three lengths. They have details only if two samples give a rate.
    pub(super) fn lengths(&self, ready: u64, unacknowledged: u64) -> Value {
        let (mut lengths, now) = (Table::new(), Sample { ready, unacknowledged, ..Sample::default() });
        let mut add = |name: &str, length: fn(&Sample) -> u64| {
            lengths.insert(name.to_owned(), length(&now).into());
            if let [.., before, last] = self.samples.as_slice() {
                let details = object! { "rate": rate(before, last, &length) };
                lengths.insert(format!("{name}_details"), merge(details, self.series(self.lengths, &length)));
            }
        };
        add("messages", |it| it.ready.saturating_add(it.unacknowledged));
        add("messages_ready", |it| it.ready);
        add("messages_unacknowledged", |it| it.unacknowledged);
        lengths.into()
    }

    /// Returns the wanted samples, newest first, and their averages.
    fn series(&self, span: Option<Span>, value: &dyn Fn(&Sample) -> u64) -> Value {
        let Some(span) = span else { return Value::Null };
        let Some(newest) = self.samples.last() else { return object! { "samples": Vec::<Value>::new() } };
        let (mut picked, mut oldest) = (vec![newest], newest);
        for sample in self.samples.iter().rev().take_while(|it| newest.time.saturating_sub(it.time) <= span.age) {
            if oldest.time.saturating_sub(sample.time) >= span.step {
                picked.push(sample);
                oldest = sample;
            }
        }
        object! {
            "samples": Value::from_iter(picked.iter().map(|it| object! { "sample": value(it), "timestamp": it.time })),
            "avg": picked.iter().map(|it| value(it) as f64).sum::<f64>() / picked.len() as f64,
            "avg_rate": rate(oldest, newest, value),
        }
    }
}

fn rate(from: &Sample, to: &Sample, value: &dyn Fn(&Sample) -> u64) -> Option<f64> {
    (to.time > from.time).then(|| (value(to) as f64 - value(from) as f64) * 1000.0 / (to.time - from.time) as f64)
}
