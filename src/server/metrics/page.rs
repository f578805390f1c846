//! Writes a page of metrics, one metric at a time.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, text},
    metrics::{MetricType, exemplar::Exemplar},
    registry::{Registry, Unit},
};

/// A label and its value.
pub(super) type Label<'a> = (&'static str, &'a str);

/// A set of metrics with its own page.
pub(super) trait Written: fmt::Debug + Send + Sync + 'static {
    /// What the names of its metrics begin with.
    const PREFIX: &'static str = "ferrymq";

    /// Writes its metrics.
    fn write(&self, page: &mut Page<'_>) -> fmt::Result;
}

/// Renders the whole page.
pub(super) fn written<W: Written>(what: W) -> Result<String, String> {
    let mut registry = Registry::with_prefix(W::PREFIX);
    registry.register_collector(Box::new(Whole(what)));
    let mut out = String::new();
    text::encode(&mut out, &registry).map_err(|error| format!("the metrics were not written: {error}"))?;
    Ok(out)
}

#[derive(Debug)]
struct Whole<W>(W);

impl<W: Written> Collector for Whole<W> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.write(&mut Page(encoder))
    }
}

/// A page that is being written. Names come without their prefix, their unit and `_total`: these are added.
pub(super) struct Page<'a>(DescriptorEncoder<'a>);

impl Page<'_> {
    /// Writes a gauge.
    pub(super) fn gauge(&mut self, name: &str, help: &str, unit: Option<Unit>, value: u64) -> fmt::Result {
        self.0.encode_descriptor(name, help, unit.as_ref(), MetricType::Gauge)?.encode_gauge(&value)
    }

    /// Writes a boolean as a gauge of 1 or 0.
    pub(super) fn state(&mut self, name: &str, help: &str, holds: bool) -> fmt::Result {
        self.gauge(name, help, None, holds.into())
    }

    /// Writes a counter that runs since the broker started.
    pub(super) fn counter(&mut self, name: &str, help: &str, unit: Option<Unit>, value: u64) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, unit.as_ref(), MetricType::Counter)?;
        metric.encode_counter(&value, None::<&Exemplar<Vec<Label<'_>>, f64>>)
    }

    /// Writes a gauge with one series per label set.
    pub(super) fn gauges<'l>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Vec<Label<'l>>, u64)>,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        series.into_iter().try_for_each(|(labels, value)| metric.encode_family(&labels)?.encode_gauge(&value))
    }

    /// Writes a counter with one series per label set.
    pub(super) fn counters<'l>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Vec<Label<'l>>, u64)>,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        series.into_iter().try_for_each(|(labels, value)| {
            metric.encode_family(&labels)?.encode_counter(&value, None::<&Exemplar<Vec<Label<'_>>, f64>>)
        })
    }

    /// Writes a histogram of durations in seconds. `buckets` holds each bucket's upper bound and count; the last is
    /// unbounded.
    pub(super) fn durations(&mut self, name: &str, help: &str, sum: f64, buckets: &[(f64, u64)]) -> fmt::Result {
        self.histogram(name, help, &Unit::Seconds, sum, buckets)
    }

    /// Like [`Self::durations`], for any unit.
    pub(super) fn histogram(
        &mut self,
        name: &str,
        help: &str,
        unit: &Unit,
        sum: f64,
        buckets: &[(f64, u64)],
    ) -> fmt::Result {
        let count = buckets.iter().map(|(_, count)| count).sum();
        let mut metric = self.0.encode_descriptor(name, help, Some(unit), MetricType::Histogram)?;
        metric.encode_histogram::<Vec<Label<'_>>>(sum, count, buckets, None)
    }
}
