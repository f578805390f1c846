//! Converts between properties and [`Annotations`]: reads them on publish, and writes the broker's additions on
//! delivery.

use bytes::Bytes;
use ferrymq_core::{Annotations, Death, Message, PropertyFormat};

use crate::{
    arguments::{copies, delay, ttl},
    codec::{self, DELAY_HEADER, DecodeError, OVERHEAD_BYTES, PropertyScan, Table, Value},
    fault::Exception,
};

const FIRST_DEATH: [&str; 3] = ["x-first-death-reason", "x-first-death-queue", "x-first-death-exchange"];
const LAST_DEATH: [&str; 3] = ["x-last-death-reason", "x-last-death-queue", "x-last-death-exchange"];

type Header = (&'static str, Value);

/// Returns the annotations of a publish. A message without any costs no allocation and no second walk over its headers.
pub(crate) fn read(properties: &Bytes, scan: &PropertyScan) -> Result<Option<Box<Annotations>>, Exception> {
    if scan.priority.is_none() && scan.expiration.is_none() && !scan.copies && !scan.delay {
        return Ok(None);
    }
    let keys = |header| if scan.copies { copies::keys(properties, header) } else { Ok(Vec::new()) };
    let annotations = Annotations {
        cc: keys("CC")?,
        bcc: keys("BCC")?,
        priority: scan.priority,
        ttl: scan.expiration.as_deref().map(ttl::of_expiration).transpose()?,
        delay: if scan.delay { delay::of_message(properties) } else { None },
        ..Annotations::default()
    };
    Ok(annotations.boxed())
}

/// Returns whether a content header with `properties` bytes of properties fits into a frame. It cannot be split.
pub(crate) fn fits(properties: usize, frame_max: u32) -> bool {
    const CLASS_WEIGHT_AND_SIZE: usize = 12;
    properties + CLASS_WEIGHT_AND_SIZE + OVERHEAD_BYTES as usize <= frame_max as usize
}

/// Returns the properties to deliver, or `None` if the stored ones need no change. A message from a log has an
/// `offset`.
///
/// A client closes its connection on a frame above `frame_max`, and would do so on every redelivery. So if the header
/// would grow too large, this omits the oldest deaths first and then the other added headers. The offset always stays.
pub(crate) fn write(message: &Message, offset: Option<u64>, frame_max: u32) -> Result<Option<Bytes>, DecodeError> {
    static NO_PROPERTIES: Bytes = Bytes::from_static(&[0, 0]);
    let stored = match message.properties.format {
        PropertyFormat::None => &NO_PROPERTIES,
        PropertyFormat::Amqp091 => &message.properties.bytes,
    };
    let with_offset =
        offset.map(|offset| codec::with_header(stored, "x-stream-offset", offset)).transpose()?.map(Bytes::from);
    match message.annotations.as_deref() {
        Some(added) if added.was_delayed || added.delivery_count > 0 || !added.deaths.is_empty() => {
            annotated(with_offset.unwrap_or_else(|| stored.clone()), added, frame_max).map(Some)
        }
        _ => Ok(with_offset),
    }
}

fn annotated(mut properties: Bytes, annotations: &Annotations, frame_max: u32) -> Result<Bytes, DecodeError> {
    let mut removed = Vec::new();
    if !annotations.deaths.is_empty() {
        properties = codec::without_expiration(&properties)?;
        // A publisher's own `x-death` must not pass for the broker's if the broker's does not fit.
        removed.push("x-death");
        // A dead-letter routing key has replaced all keys.
        removed.extend(annotations.cc.is_empty().then_some("CC"));
    }
    let mut added = added_headers(&properties, annotations);
    loop {
        let written = codec::with_headers(&properties, &removed, &added)?;
        if fits(written.len(), frame_max) || added.is_empty() {
            return Ok(written.freeze());
        }
        match added.iter_mut().find(|(name, _)| *name == "x-death") {
            Some((_, Value::Array(deaths))) if deaths.len() > 1 => deaths.truncate(deaths.len() / 2),
            _ => drop(added.pop()),
        }
    }
}

/// Returns the headers that the broker adds, the most important first.
fn added_headers(properties: &Bytes, annotations: &Annotations) -> Vec<Header> {
    let mut added = Vec::new();
    if annotations.was_delayed
        && let Some(delay) = delay::of_message(properties)
    {
        let negated = -delay.cast_signed();
        added.push((DELAY_HEADER, i32::try_from(negated).map_or(Value::I64(negated), Value::I32)));
    }
    if annotations.delivery_count > 0 {
        added.push(("x-delivery-count", Value::I64(annotations.delivery_count.into())));
    }
    let deaths = &annotations.deaths;
    if !deaths.is_empty() {
        added.push(("x-death", Value::Array(deaths.iter().map(death_table).collect())));
    }
    for (names, death) in [(FIRST_DEATH, deaths.iter().find(|death| death.is_first)), (LAST_DEATH, deaths.first())] {
        let Some(Death { reason, queue, exchange, .. }) = death else { continue };
        added.extend(names.into_iter().zip([reason.as_str(), queue.as_str(), exchange.as_str()].map(Value::from)));
    }
    added
}

fn death_table(death: &Death) -> Value {
    let table = Table::default()
        .with("count", Value::I64(i64::try_from(death.count).unwrap_or(i64::MAX)))
        .with("reason", death.reason.as_str())
        .with("queue", death.queue.as_str())
        .with("time", Value::Timestamp(death.time / 1000))
        .with("exchange", death.exchange.as_str())
        .with("routing-keys", Value::Array(death.routing_keys.iter().map(|key| key.as_str().into()).collect()));
    match death.original_ttl {
        Some(ttl) => table.with("original-expiration", ttl.to_string().as_str()).into(),
        None => table.into(),
    }
}
