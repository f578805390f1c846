//! Annotations as the trailing bytes of an encoded message: a byte of flags, then the fields that it names. Those that queues
//! act upon come first, so that a replica reads them without allocating.

use ferrymq_core::{Annotations, ByteString, Death, ExchangeName, InvalidName, QueueName, RoutingKey};
use ferrymq_wire::{Malformed, Reader, Write};

use crate::operation::Reason;

const PRIORITY: u8 = 1;
const TTL: u8 = 1 << 1;
const DELAY: u8 = 1 << 2;
const WAS_DELAYED: u8 = 1 << 3;
const DELIVERY_COUNT: u8 = 1 << 4;
const KEYS: u8 = 1 << 5;
const DEATHS: u8 = 1 << 6;

/// The message data that a queue's rules need.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Facts {
    pub(crate) body_bytes: u64,
    pub(crate) priority: Option<u8>,
    pub(crate) ttl: Option<u64>,
    pub(crate) delay: Option<u64>,
}

impl Facts {
    /// Peeks at an encoded message. One that cannot be read has no facts.
    pub(crate) fn of(message: &[u8]) -> Self {
        Self::read(message).unwrap_or_default()
    }

    fn read(mut message: &[u8]) -> Option<Self> {
        let from = &mut message;
        // The exchange, the routing key, the format of the properties, and the properties.
        skip(from)?;
        skip(from)?;
        take::<1>(from)?;
        skip(from)?;
        let body_bytes = skip(from)?.into();
        let [flags] = take(from).unwrap_or([0]);
        let priority = if flags & PRIORITY > 0 { Some(u8::from_le_bytes(take(from)?)) } else { None };
        let ttl = if flags & TTL > 0 { Some(u64::from_le_bytes(take(from)?)) } else { None };
        let delay = if flags & DELAY > 0 { Some(u64::from_le_bytes(take(from)?)) } else { None };
        Some(Self { body_bytes, priority, ttl, delay })
    }
}

fn take<const N: usize>(from: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = from.split_first_chunk()?;
    *from = rest;
    Some(*taken)
}

/// Skips a byte string, and returns its length.
fn skip(from: &mut &[u8]) -> Option<u32> {
    let length = u32::from_le_bytes(take(from)?);
    *from = from.get(length as usize..)?;
    Some(length)
}

pub(crate) fn encode(annotations: &Annotations, out: &mut impl Write) {
    let Annotations { cc, bcc, priority, ttl, delay, was_delayed, deaths, delivery_count } = annotations;
    let flags = [
        (PRIORITY, priority.is_some()),
        (TTL, ttl.is_some()),
        (DELAY, delay.is_some()),
        (WAS_DELAYED, *was_delayed),
        (DELIVERY_COUNT, *delivery_count > 0),
        (KEYS, !cc.is_empty() || !bcc.is_empty()),
        (DEATHS, !deaths.is_empty()),
    ];
    let flags: u8 = flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).sum();
    out.write_u8(flags);
    priority.iter().for_each(|priority| out.write_u8(*priority));
    ttl.iter().chain(delay).for_each(|milliseconds| out.write_u64(*milliseconds));
    if flags & DELIVERY_COUNT > 0 {
        out.write_u32(*delivery_count);
    }
    if flags & KEYS > 0 {
        encode_keys(cc, out);
        encode_keys(bcc, out);
    }
    if flags & DEATHS > 0 {
        out.write_u32(u32::try_from(deaths.len()).unwrap_or(u32::MAX));
        deaths.iter().for_each(|death| encode_death(death, out));
    }
}

pub(crate) fn decode(from: &mut Reader) -> Result<Annotations, Malformed> {
    let flags = from.u8("annotations")?;
    let has = |flag: u8| flags & flag > 0;
    let priority = has(PRIORITY).then(|| from.u8("priority")).transpose()?;
    let ttl = has(TTL).then(|| from.u64("time to live")).transpose()?;
    let delay = has(DELAY).then(|| from.u64("delay")).transpose()?;
    let delivery_count = if has(DELIVERY_COUNT) { from.u32("delivery count")? } else { 0 };
    let (cc, bcc) = if has(KEYS) { (decode_keys(from)?, decode_keys(from)?) } else { Default::default() };
    let deaths = if has(DEATHS) { from.u32("deaths")? } else { 0 };
    let deaths = (0..deaths).map(|_| decode_death(from)).collect::<Result<_, _>>()?;
    Ok(Annotations { cc, bcc, priority, ttl, delay, was_delayed: has(WAS_DELAYED), deaths, delivery_count })
}

fn encode_keys(keys: &[RoutingKey], out: &mut impl Write) {
    out.write_u32(u32::try_from(keys.len()).unwrap_or(u32::MAX));
    keys.iter().for_each(|key| out.write_bytes(key.as_str().as_bytes()));
}

fn decode_keys(from: &mut Reader) -> Result<Vec<RoutingKey>, Malformed> {
    (0..from.u32("keys")?).map(|_| name(from, RoutingKey::new)).collect()
}

fn encode_death(death: &Death, out: &mut impl Write) {
    out.write_u8(Reason::from(death.reason) as u8);
    out.write_bytes(death.queue.as_str().as_bytes());
    out.write_u64(death.count);
    out.write_u64(death.time);
    out.write_bytes(death.exchange.as_str().as_bytes());
    encode_keys(&death.routing_keys, out);
    out.write_u8(death.original_ttl.is_some().into());
    death.original_ttl.iter().for_each(|ttl| out.write_u64(*ttl));
    out.write_u8(death.is_first.into());
}

fn decode_death(from: &mut Reader) -> Result<Death, Malformed> {
    let value = from.u8("reason")?.into();
    Ok(Death {
        reason: Reason::from_number(value)
            .and_then(Reason::death)
            .ok_or(Malformed::Unknown { field: "reason", value })?,
        queue: name(from, QueueName::new)?,
        count: from.u64("count")?,
        time: from.u64("time")?,
        exchange: name(from, ExchangeName::new)?,
        routing_keys: decode_keys(from)?,
        original_ttl: (from.u8("has time to live")? > 0).then(|| from.u64("time to live")).transpose()?,
        is_first: from.u8("is first")? > 0,
    })
}

fn name<T>(from: &mut Reader, new: fn(ByteString) -> Result<T, InvalidName>) -> Result<T, Malformed> {
    new(from.text("name")?).map_err(|_| Malformed::NotText { field: "name" })
}

#[cfg(test)]
mod tests {
    use ferrymq_core::{DeathReason, Message};

    use super::*;
    use crate::{decode_message, fixture::message, message::encoded};

    #[test]
    fn annotations_follow_the_message_as_earlier_builds_wrote_it() {
        let keys = |key: &str| vec![RoutingKey::new(key).unwrap()];
        let death = Death {
            queue: QueueName::new("q").unwrap(),
            reason: DeathReason::MaxLength,
            count: 2,
            time: 3,
            exchange: ExchangeName::new("e").unwrap(),
            routing_keys: keys("k"),
            original_ttl: Some(0),
            is_first: true,
        };
        let (priority, ttl, delay) = (Some(9), Some(7), Some(8));
        let (cc, bcc, deaths) = (keys("cc"), keys("bcc"), vec![death]);
        let annotations = Annotations { cc, bcc, priority, ttl, delay, was_delayed: true, deaths, delivery_count: 5 };
        let annotated = Message { annotations: annotations.boxed(), ..message("body") };
        let (plain, bytes) = (encoded(&message("body")), encoded(&annotated));
        assert!(bytes.starts_with(&plain));
        assert_eq!(Facts::of(&plain), Facts { body_bytes: 4, ..Facts::default() });
        assert_eq!(Facts::of(&bytes), Facts { body_bytes: 4, priority, ttl, delay });
        assert!((plain.len() + 1..bytes.len()).all(|end| decode_message(bytes.slice(..end)).is_err()));
        assert_eq!(decode_message(bytes), Ok(annotated));
    }
}
