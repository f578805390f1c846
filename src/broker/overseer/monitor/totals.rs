//! Sums over virtual hosts.

use std::collections::BTreeMap;

use ferrymq_overseer::{ClientTotals, Counter, ObjectTotals, Result, Sample, Scope, Traffic};
use serde::{Deserialize, Serialize};

use super::{
    MonitorState,
    brokers::Brokers,
    cache_lifetime,
    history::BrokerSample,
    sampler,
    shards::{self, Pass},
    wire::{Request, Response},
};
use crate::node::Parts;

/// One broker's part of the sums.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct BrokerTotals {
    /// The shards whose queues it has counted.
    shards: Vec<u32>,
    sums: Sample,
    clients: ClientTotals,
    samples: Vec<BrokerSample>,
}

/// The sums of the shards that this broker leads, by virtual host.
pub(super) struct HostSums {
    shards: Vec<u32>,
    hosts: BTreeMap<String, Sample>,
}

pub(super) async fn gather(brokers: &Brokers<'_>, hosts: &Scope) -> Result<ObjectTotals> {
    let mut reports = Vec::new();
    for (_, response) in brokers.ask_all(&Request::Totals { hosts: hosts.clone() }).await {
        if let Some(Response::Totals(report)) = response {
            reports.push(report);
        }
    }
    let (mut queues, mut exchanges) = (0, 0);
    let shards: Vec<u32> = brokers.parts.catalogue.read(|catalogue| {
        for (host, content) in catalogue.records.virtual_hosts.iter().filter(|(host, _)| hosts.contains(host)) {
            queues += catalogue.queue_count(host);
            exchanges += content.exchanges.len() as u64 + u64::from(!content.exchanges.contains_key(""));
        }
        catalogue.records.shards.keys().copied().collect()
    })?;
    Ok(ObjectTotals { queues, exchanges, ..merge(&reports, &shards) })
}

/// Adds up the brokers' parts. A depth is known only if each shard was counted exactly once.
fn merge(reports: &[BrokerTotals], shards: &[u32]) -> ObjectTotals {
    let (mut sums, mut clients) = (Sample::default(), ClientTotals::default());
    let mut moments: BTreeMap<u64, BrokerSample> = BTreeMap::new();
    for report in reports {
        add(&mut sums, &report.sums);
        clients.connections += report.clients.connections;
        clients.channels += report.clients.channels;
        clients.consumers += report.clients.consumers;
        for part in &report.samples {
            let moment = moments.entry(part.sample.time).or_default();
            add(&mut moment.sample, &part.sample);
            moment.led += part.led;
            moment.shards = moment.shards.max(part.shards);
        }
    }
    let is_known = shards.iter().all(|shard| reports.iter().filter(|it| it.shards.contains(shard)).count() == 1);
    let complete = moments.into_iter().filter(|(_, moment)| moment.led == moment.shards);
    ObjectTotals {
        clients,
        ready: is_known.then_some(sums.ready),
        unacknowledged: is_known.then_some(sums.unacknowledged),
        traffic: sums.traffic,
        samples: complete.map(|(time, moment)| Sample { time, ..moment.sample }).collect(),
        ..ObjectTotals::default()
    }
}

/// Returns this broker's part. The traffic of all virtual hosts is that of its clients, which outlasts queues and
/// leaders. Clients are not counted by virtual host, so the traffic of some is that of their queues.
pub(super) async fn own(parts: &Parts, state: &MonitorState, hosts: &Scope) -> BrokerTotals {
    let by_host = state.sums.get((), cache_lifetime(parts), Box::pin(sum_by_host(parts))).await;
    let clients = state.settings.register.totals(hosts);
    let mut totals = BrokerTotals { shards: by_host.shards.clone(), clients, ..BrokerTotals::default() };
    for (_, sums) in by_host.hosts.iter().filter(|(host, _)| hosts.contains(host)) {
        add(&mut totals.sums, sums);
    }
    if *hosts == Scope::All {
        totals.samples = state.history().of_broker();
        let sampled = totals.samples.last().map(|last| last.sample.traffic).unwrap_or_default();
        totals.sums.traffic =
            combine(&sampler::client_traffic(parts), &sampled, &|now, sampled| Counter { rate: sampled.rate, ..now });
    }
    totals
}

async fn sum_by_host(parts: &Parts) -> HostSums {
    let mut hosts: BTreeMap<String, Sample> = BTreeMap::new();
    let shards = shards::walk(parts, Pass::Survey, &mut |catalogue, _, reading| {
        let Some((host, ..)) = catalogue.queue_by_id(reading.queue) else { return };
        let mut part = sampler::sample_of(&reading.figures, 0);
        if shards::is_log(catalogue, reading.queue) {
            part.ready = 0;
        }
        match hosts.get_mut(host) {
            Some(sums) => add(sums, &part),
            None => hosts.extend([(host.to_owned(), part)]),
        }
    })
    .await;
    HostSums { shards, hosts }
}

fn add(sums: &mut Sample, part: &Sample) {
    sums.ready += part.ready;
    sums.unacknowledged += part.unacknowledged;
    sums.traffic = combine(&sums.traffic, &part.traffic, &|sum, part| Counter {
        total: sum.total.saturating_add(part.total),
        rate: sum.rate + part.rate,
    });
}

/// Combines each counter of `left` with the same one of `right`.
pub(super) fn combine(left: &Traffic, right: &Traffic, by: &dyn Fn(Counter, Counter) -> Counter) -> Traffic {
    Traffic {
        published: by(left.published, right.published),
        delivered: by(left.delivered, right.delivered),
        redelivered: by(left.redelivered, right.redelivered),
        acknowledged: by(left.acknowledged, right.acknowledged),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leader_of(shard: u32, times: &[u64]) -> BrokerTotals {
        let sums = Sample { ready: 3, ..Sample::default() };
        let samples =
            times.iter().map(|time| BrokerSample { sample: Sample { time: *time, ..sums }, led: 1, shards: 2 });
        BrokerTotals { shards: vec![shard], sums, samples: samples.collect(), ..BrokerTotals::default() }
    }

    #[test]
    fn a_depth_is_known_only_if_each_shard_is_counted_once() {
        let reports = [leader_of(1, &[]), leader_of(2, &[]), leader_of(2, &[])];
        assert_eq!([1_usize, 2, 3].map(|brokers| merge(&reports[..brokers], &[1, 2]).ready), [None, Some(6), None]);
    }

    #[test]
    fn a_moment_that_lacks_a_shard_is_left_out() {
        let merged = merge(&[leader_of(1, &[5, 10]), leader_of(2, &[10, 15])], &[1, 2]);
        assert_eq!(merged.samples, [Sample { time: 10, ready: 6, ..Sample::default() }]);
    }
}
