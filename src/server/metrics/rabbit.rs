//! A broker's metrics under the names of RabbitMQ's Prometheus plugin, for its dashboards and alerts.
//!
//! Every panel joins its series with `rabbitmq_identity_info`, so a page has exactly one such series. Panels also add
//! and subtract the `global_` counters, so all of those exist from the start and have the same labels.

use std::{fmt, sync::Arc};

use ferrymq_admin_api::DiskUse;
use ferrymq_amqp::{BODY_SIZE_BOUNDS, Counts, MessageCounter, RABBITMQ_VERSION};
use ferrymq_broker::{Objects, QueueChurn, QueueFigures, Statistics};
use ferrymq_management::MetricsPort;
use prometheus_client::registry::Unit;

use super::{
    MOST_QUEUES, Metrics,
    page::{self, Label, Page, Written},
};
use crate::{VERSION, disk};

const BYTES: Option<Unit> = Some(Unit::Bytes);
const PROTOCOL: Label<'static> = ("protocol", "amqp091");

/// Bucket bounds as the encoder spells them, and as the dashboard does. Prometheus 2 compares them as text.
const SPELLINGS: [(&str, &str); 4] = [
    (r#"{le="1000000.0"}"#, r#"{le="1e+06"}"#),
    (r#"{le="10000000.0"}"#, r#"{le="1e+07"}"#),
    (r#"{le="50000000.0"}"#, r#"{le="5e+07"}"#),
    (r#"{le="100000000.0"}"#, r#"{le="1e+08"}"#),
];

/// Serves a broker's metrics under RabbitMQ's names.
#[derive(Clone)]
pub(crate) struct RabbitMetrics(pub(crate) Metrics);

impl MetricsPort for RabbitMetrics {
    fn totals(&self) -> Result<String, String> {
        RabbitPage::of(&self.0, None).render()
    }

    fn per_object(&self, prefix: &str) -> Result<String, String> {
        RabbitPage::of(&self.0, Some(self.0.node.objects(prefix, MOST_QUEUES))).render()
    }
}

/// The figures of one scrape.
#[derive(Debug, Default)]
struct RabbitPage {
    cluster: String,
    ordinal: u32,
    uptime_seconds: u64,
    statistics: Statistics,
    churn: QueueChurn,
    disk: Option<DiskUse>,
    amqp: Arc<Counts>,
    /// If set, the series of single queues replace their sums.
    objects: Option<Objects>,
}

impl Written for RabbitPage {
    const PREFIX: &'static str = "rabbitmq";

    fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        self.write_node(page)?;
        self.write_clients(page)?;
        self.write_messages(page)?;
        self.write_queues(page)
    }
}

impl RabbitPage {
    fn of(sources: &Metrics, objects: Option<Objects>) -> Self {
        Self {
            cluster: sources.cluster.clone(),
            ordinal: sources.ordinal,
            uptime_seconds: sources.started.elapsed().as_secs(),
            statistics: sources.node.statistics(),
            churn: sources.node.queue_churn(),
            disk: disk::used(&sources.directory),
            amqp: sources.amqp.clone(),
            objects,
        }
    }

    fn render(self) -> Result<String, String> {
        let mut text = page::written(self)?;
        for (encoded, wanted) in SPELLINGS {
            if let Some(start) = text.find(encoded) {
                text.replace_range(start..start + encoded.len(), wanted);
            }
        }
        Ok(text)
    }

    fn write_node(&self, page: &mut Page<'_>) -> fmt::Result {
        let (of, node) = (&self.statistics, format!("{}-{}", self.cluster, self.ordinal));
        let endpoint = if self.objects.is_some() { "per-object" } else { "aggregated" };
        let identity = vec![
            ("rabbitmq_node", node.as_str()),
            ("rabbitmq_cluster", self.cluster.as_str()),
            ("rabbitmq_endpoint", endpoint),
        ];
        page.gauges("identity_info", "Always 1; the broker and its cluster.", [(identity, 1)])?;
        let versions = vec![("rabbitmq_version", RABBITMQ_VERSION), ("ferrymq_version", VERSION)];
        page.gauges("build_info", "Always 1; the version that clients are told, and the real one.", [(versions, 1)])?;
        page.gauge("erlang_uptime", "Time since the broker started.", Some(Unit::Seconds), self.uptime_seconds)?;
        page.gauge(
            "unreachable_cluster_peers_count",
            "Brokers that this one cannot reach.",
            None,
            of.peers_unreachable,
        )?;
        page.gauge("process_resident_memory", "Memory in use.", BYTES, of.memory_used)?;
        page.gauge("resident_memory_limit", "Memory beyond which publishers wait.", BYTES, of.memory_high_water)?;
        page.state("alarms_memory_used_watermark", "1 while the broker is short of memory.", of.short_of_memory)?;
        page.state("alarms_free_disk_space_watermark", "1 while the broker is short of disk.", of.short_of_disk)?;
        let Some(disk) = self.disk else { return Ok(()) };
        let free = disk.capacity_bytes.saturating_sub(disk.used_bytes);
        page.gauge("disk_space_available", "Free space on the data volume.", BYTES, free)
    }

    fn write_clients(&self, page: &mut Page<'_>) -> fmt::Result {
        let (amqp, consumers) = (&self.amqp, self.statistics.consumers);
        let (closed, opened) = (amqp.connections_closed(), amqp.connections_opened());
        page.gauge("connections", "Open connections.", None, opened.saturating_sub(closed))?;
        page.counter("connections_opened", "Connections that completed the handshake.", None, opened)?;
        page.counter("connections_closed", "Connections that ended after the handshake.", None, closed)?;
        page.gauge("channels", "Open channels.", None, amqp.channels())?;
        page.counter("channels_opened", "Channels that were opened.", None, amqp.channels_opened())?;
        page.counter("channels_closed", "Channels that have ended.", None, amqp.channels_closed())?;
        page.gauge("consumers", "Consumers of this broker's clients.", None, consumers)?;
        page.gauges("global_consumers", "Consumers of this broker's clients.", [(vec![PROTOCOL], consumers)])?;
        page.gauges("global_publishers", "Open channels that have published.", [(vec![PROTOCOL], amqp.publishers())])
    }

    fn write_messages(&self, page: &mut Page<'_>) -> fmt::Result {
        use MessageCounter::{
            Acknowledged, BodyBytes, Confirmed, ConsumeAutoAck, ConsumeManualAck, Dropped, GetAutoAck, GetEmpty,
            GetManualAck, ReceivedToConfirm,
        };
        let (of, sizes) = (&self.statistics.messages, self.amqp.body_sizes());
        let count = |counter| self.amqp.messages(counter);
        let delivered: u64 = [ConsumeAutoAck, ConsumeManualAck, GetAutoAck, GetManualAck].into_iter().map(count).sum();
        for (name, help, value) in [
            ("received", "Messages that clients published.", sizes.iter().sum::<u64>()),
            ("received_confirm", "Messages published in confirm mode.", count(ReceivedToConfirm)),
            ("routed", "Copies of messages that were routed to queues.", of.routed),
            ("unroutable_dropped", "Unroutable messages that were dropped.", count(Dropped)),
            ("unroutable_returned", "Unroutable messages that were returned.", self.amqp.returned()),
            ("confirmed", "Messages confirmed to their publishers.", count(Confirmed)),
            ("delivered", "Messages sent to clients.", delivered),
            ("delivered_consume_auto_ack", "Deliveries to consumers that do not acknowledge.", count(ConsumeAutoAck)),
            ("delivered_consume_manual_ack", "Deliveries to consumers that acknowledge.", count(ConsumeManualAck)),
            ("delivered_get_auto_ack", "Results of basic.get that need no acknowledgement.", count(GetAutoAck)),
            ("delivered_get_manual_ack", "Results of basic.get that need an acknowledgement.", count(GetManualAck)),
            ("get_empty", "Calls of basic.get that found no message.", count(GetEmpty)),
            ("redelivered", "Deliveries of messages that had been delivered before.", of.redelivered),
            ("acknowledged", "Deliveries that clients acknowledged.", count(Acknowledged)),
        ] {
            page.counters(&format!("global_messages_{name}"), help, [(vec![PROTOCOL], value)])?;
        }
        let buckets: Vec<_> = BODY_SIZE_BOUNDS.into_iter().map(f64::from).chain([f64::INFINITY]).zip(sizes).collect();
        page.histogram("message_size", "Sizes of published bodies.", &Unit::Bytes, count(BodyBytes) as f64, &buckets)
    }

    fn write_queues(&self, page: &mut Page<'_>) -> fmt::Result {
        let of = &self.statistics.queues;
        page.gauge("queues", "Queues and logs that this broker leads.", None, of.queues + of.logs)?;
        page.counter("queues_declared", "Declarations of queues, except passive ones.", None, self.churn.declared)?;
        page.counter("queues_created", "Declarations that created a queue.", None, self.churn.created)?;
        page.counter(
            "queues_deleted",
            "Queues that were deleted while this broker led them.",
            None,
            self.churn.deleted,
        )?;
        let mut gauge = |name: &str, help: &str, sum: u64, figure: fn(&QueueFigures) -> u64| match &self.objects {
            Some(objects) => page.gauges(name, help, by_queue(objects, figure)),
            None => page.gauge(name, help, None, sum),
        };
        gauge("queue_messages_ready", "Messages ready for delivery.", of.ready, |it| it.ready)?;
        gauge("queue_messages_unacked", "Unsettled messages.", of.unacknowledged, |it| it.unacknowledged)?;
        let all = of.ready + of.unacknowledged;
        gauge("queue_messages", "Ready and unsettled messages.", all, |it| it.ready + it.unacknowledged)?;
        let Some(objects) = &self.objects else { return Ok(()) };
        page.gauges("queue_consumers", "Consumers of a queue, on all brokers.", by_queue(objects, |it| it.consumers))?;
        page.gauge("queues_left_out", "Queues beyond the limit of this page.", None, objects.left_out)
    }
}

/// Returns one series for each queue. Logs have none: their messages are no backlog, and their readers are unknown here.
fn by_queue(objects: &Objects, figure: fn(&QueueFigures) -> u64) -> impl Iterator<Item = (Vec<Label<'_>>, u64)> {
    let queues = objects.queues.iter().filter(|queue| !queue.log);
    queues.map(move |it| (vec![("vhost", it.virtual_host.as_str()), ("queue", it.name.as_str())], figure(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines of an idle broker's page that begin with `start`, without it.
    fn lines(objects: Option<Objects>, start: &str) -> Vec<String> {
        let page = RabbitPage { cluster: "orders".to_owned(), ordinal: 1, objects, ..RabbitPage::default() };
        let text = page.render().unwrap();
        text.lines().filter_map(|line| line.strip_prefix(start)).map(str::to_owned).collect()
    }

    #[test]
    fn each_page_has_one_identity() {
        for (objects, endpoint) in [(None, "aggregated"), (Some(Objects::default()), "per-object")] {
            let labels =
                format!(r#"rabbitmq_node="orders-1",rabbitmq_cluster="orders",rabbitmq_endpoint="{endpoint}""#);
            assert_eq!(lines(objects, "rabbitmq_identity_info"), [format!("{{{labels}}} 1")]);
        }
    }

    #[test]
    fn global_counters_exist_from_the_start_with_equal_labels() {
        let counters = lines(None, "rabbitmq_global_messages_");
        assert_eq!(counters.len(), 14);
        assert!(counters.iter().all(|line| line.ends_with(r#"_total{protocol="amqp091"} 0"#)), "{counters:?}");
    }

    #[test]
    fn bucket_bounds_are_spelt_as_the_dashboard_asks_for_them() {
        let bounds = ["100.0", "1000.0", "10000.0", "100000.0", "1e+06", "1e+07", "5e+07", "1e+08", "+Inf"];
        assert_eq!(lines(None, "rabbitmq_message_size_bytes_bucket"), bounds.map(|it| format!("{{le=\"{it}\"}} 0")));
    }

    #[test]
    fn single_queues_replace_their_sum_and_their_names_are_escaped() {
        let queue = |name: &str, log| QueueFigures {
            virtual_host: "/".to_owned(),
            name: name.to_owned(),
            log,
            ready: 5,
            unacknowledged: 2,
            consumers: 1,
        };
        let objects = Objects { queues: vec![queue("a\"\n", false), queue("events-0", true)], ..Objects::default() };
        assert_eq!(lines(Some(objects), "rabbitmq_queue_messages_ready"), [r#"{vhost="/",queue="a\"\n"} 5"#]);
        assert_eq!(lines(None, "rabbitmq_queue_messages_ready"), [" 0"]);
    }

    #[test]
    fn a_disk_of_unknown_size_does_not_look_full() {
        assert!(lines(None, "rabbitmq_disk_space_available_bytes").is_empty());
    }
}
