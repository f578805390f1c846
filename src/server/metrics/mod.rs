//! A broker's metrics, in the OpenMetrics text format.
//!
//! | file | what is in it |
//! |---|---|
//! | `page.rs` | [`page::Page`]: writes metrics one after another |
//! | `totals.rs` | broker-wide metrics, with a fixed number of series |
//! | `per_object.rs` | per-queue and per-shard metrics, up to a limit |
//! | `rabbit.rs` | [`RabbitMetrics`]: both pages under RabbitMQ's names |
//!
//! No state is kept between scrapes, so a deleted object is absent from the next one.

mod page;
mod per_object;
mod rabbit;
mod totals;

use std::{path::PathBuf, sync::Arc, time::Instant};

use ferrymq_admin_api::{CertificatePurpose, CertificateView};
use ferrymq_broker::{ArchiveFigures, Attention, Node, Objects, QueueFigures, Statistics};
use ferrymq_management::MetricsPort;

pub(crate) use self::rabbit::RabbitMetrics;
use self::{
    per_object::PerObject,
    totals::{ListenerFigures, Totals},
};
use crate::{VERSION, certificates::Certificates, disk, listeners::ListenerCounts};

/// The maximum number of queues on a page.
const MOST_QUEUES: usize = 10_000;

/// The sources of a broker's metrics.
#[derive(Clone)]
pub(crate) struct Metrics {
    pub(crate) node: Node,
    pub(crate) cluster: String,
    pub(crate) ordinal: u32,
    pub(crate) started: Instant,
    pub(crate) certificates: Certificates,
    /// The directory of its data.
    pub(crate) directory: PathBuf,
    pub(crate) amqp: Arc<ferrymq_amqp::Counts>,
    pub(crate) listeners: Vec<Arc<ListenerCounts>>,
}

impl MetricsPort for Metrics {
    fn totals(&self) -> Result<String, String> {
        let totals = Totals {
            version: VERSION,
            statistics: self.node.statistics(),
            disk: disk::used(&self.directory),
            archive: self.node.archive_figures(),
            channels: self.amqp.channels(),
            returned: self.amqp.returned(),
            listeners: self.listeners.iter().map(|counts| ListenerFigures::from(&**counts)).collect(),
            attention: self.node.attention(),
            certificates: self.certificates.views(),
        };
        page::written(totals)
    }

    fn per_object(&self, prefix: &str) -> Result<String, String> {
        page::written(PerObject(self.node.objects(prefix, MOST_QUEUES)))
    }
}

/// Renders sample pages with one of every metric, for the reference documentation: first the broker's totals, then the
/// page of queues and shards.
///
/// # Errors
///
/// A message, if encoding fails.
pub fn sample_metrics() -> Result<[String; 2], String> {
    let totals = Totals {
        version: VERSION,
        statistics: Statistics::default(),
        disk: Some(ferrymq_admin_api::DiskUse { used_bytes: 0, capacity_bytes: 0 }),
        archive: Some(ArchiveFigures::default()),
        channels: 0,
        returned: 0,
        listeners: vec![ListenerFigures { name: "amqp".to_owned(), open: 0, accepted: 0, refused: 0 }],
        attention: Attention::default(),
        certificates: vec![CertificateView {
            purpose: CertificatePurpose::Clients,
            serial: None,
            not_after: Some(0),
            problem: None,
        }],
    };
    let queue = |name: &str, log| QueueFigures {
        virtual_host: "/".to_owned(),
        name: name.to_owned(),
        log,
        ready: 0,
        unacknowledged: 0,
        consumers: 0,
    };
    let objects = Objects {
        shards: vec![ferrymq_broker::LedShard { shard: 0, out_of_sync: 0, lag: 0 }],
        queues: vec![queue("orders", false), queue("events-0", true)],
        left_out: 0,
    };
    Ok([page::written(totals)?, page::written(PerObject(objects))?])
}
