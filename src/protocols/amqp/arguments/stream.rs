//! The arguments of streams, which are logs here, and of their consumers.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ferrymq_core::{
    ByteString, LogDeclaration, LogFilter, LogKey, LogPosition, Properties, PropertyFormat, RoutingKey,
};

use super::invalid;
use crate::{
    codec::{self, Table, Value},
    fault::Exception,
};

/// The header with a message's key in a log.
const FILTER_HEADER: &str = "x-stream-filter-value";
/// The maximum number of keys in a log consumer's filter. They are kept for the consumer's lifetime, and compared with
/// each message's key.
const MOST_KEYS: usize = 256;
/// The maximum total size of those keys, in bytes.
const MOST_KEY_BYTES: usize = 16 * 1024;

const DAY: u64 = 24 * 60 * 60;
/// The units of a span of time with their seconds, the shortest first.
const UNITS: [(&str, u64); 6] = [("s", 1), ("m", 60), ("h", 60 * 60), ("D", DAY), ("M", 30 * DAY), ("Y", 365 * DAY)];

/// Reads the retention of a stream.
pub(super) fn of_log(arguments: &Table) -> Result<LogDeclaration, Exception> {
    let age = arguments.get("x-max-age").map(|value| {
        let age = value.as_text().and_then(span).filter(|age| !age.is_zero());
        age.ok_or_else(|| invalid("x-max-age", "a number and a unit are needed: Y, M, D, h, m or s, such as '7D'"))
    });
    let bytes = arguments.get("x-max-length-bytes").map(|value| {
        let bytes = value.as_integer().and_then(|bytes| u64::try_from(bytes).ok()).filter(|bytes| *bytes > 0);
        bytes.ok_or_else(|| invalid("x-max-length-bytes", "a number of bytes above 0 is needed"))
    });
    Ok(LogDeclaration { age: age.transpose()?, bytes: bytes.transpose()? })
}

/// A span of time as RabbitMQ writes it: a whole number, and a unit.
fn span(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let (_, seconds) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
    let number = number.bytes().all(|byte| byte.is_ascii_digit()).then(|| number.parse::<u64>().ok())??;
    number.checked_mul(seconds).map(Duration::from_secs)
}

/// Writes a span, rounded up to seconds. It avoids months and years, whose lengths a reader would have to guess.
pub(crate) fn span_text(span: Duration) -> String {
    let total = span.as_secs().saturating_add(u64::from(span.subsec_nanos() > 0));
    let fitting = UNITS.into_iter().rfind(|(_, seconds)| *seconds <= DAY && total.is_multiple_of(*seconds));
    let (unit, seconds) = fitting.unwrap_or(("s", 1));
    format!("{}{unit}", total / seconds)
}

/// The keys of the messages that a consumer of a log wants.
///
/// A message's key is its header `x-stream-filter-value`, as in RabbitMQ streams, or else its routing key. RabbitMQ may
/// also deliver messages that do not match, which its clients skip; here the filter is exact.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Keys {
    wanted: Vec<String>,
    /// Also match messages without the header.
    unfiltered: bool,
}

impl Keys {
    /// Returns the approximate memory use of the keys.
    pub(crate) fn bytes(&self) -> u64 {
        self.wanted.iter().map(|key| (key.len() + 2 * size_of::<String>()) as u64).sum()
    }

    pub(crate) fn into_filter(self) -> LogFilter {
        LogFilter::new(key_of, move |key, routing_key| self.wants(key, routing_key))
    }

    fn wants(&self, key: &LogKey, routing_key: &RoutingKey) -> bool {
        match key {
            LogKey::Missing => self.unfiltered || self.has(routing_key.as_str()),
            LogKey::Text(key) => self.has(key),
            LogKey::Other => false,
        }
    }

    fn has(&self, key: &str) -> bool {
        self.wanted.iter().any(|wanted| wanted == key)
    }
}

fn key_of(properties: &Properties) -> LogKey {
    // Properties that cannot be read have no header.
    let header = match properties.format {
        PropertyFormat::None => None,
        PropertyFormat::Amqp091 => codec::header(&properties.bytes, FILTER_HEADER).ok().flatten(),
    };
    match header {
        None => LogKey::Missing,
        Some(Value::LongString(key)) if key.len() <= MOST_KEY_BYTES => {
            ByteString::try_from(key).map_or(LogKey::Other, LogKey::Text)
        }
        Some(_) => LogKey::Other,
    }
}

pub(super) fn keys(arguments: &Table) -> Result<Option<Keys>, Exception> {
    let Some(wanted) = arguments.get("x-stream-filter") else { return Ok(None) };
    let wanted: Option<Vec<String>> = match wanted {
        Value::Array(several) => several.iter().map(|value| value.as_text().map(str::to_owned)).collect(),
        value => value.as_text().map(|key| vec![key.to_owned()]),
    };
    let wanted = wanted.filter(|keys| !keys.is_empty());
    let wanted = wanted.ok_or_else(|| invalid("x-stream-filter", "a text is needed, or a list of such"))?;
    if wanted.len() > MOST_KEYS || wanted.iter().map(String::len).sum::<usize>() > MOST_KEY_BYTES {
        let what = format!("at most {MOST_KEYS} keys are taken, of {MOST_KEY_BYTES} bytes in all; use more consumers");
        return Err(invalid("x-stream-filter", &what));
    }
    let unfiltered = match arguments.get("x-stream-match-unfiltered") {
        None => false,
        Some(Value::Boolean(unfiltered)) => *unfiltered,
        Some(_) => return Err(invalid("x-stream-match-unfiltered", "true or false is needed")),
    };
    Ok(Some(Keys { wanted, unfiltered }))
}

pub(super) fn position(value: &Value, agreed_time: Option<u64>) -> Result<LogPosition, Exception> {
    let found = match (value, value.as_text()) {
        (_, Some("first")) => Some(LogPosition::First),
        (_, Some("last")) => Some(LogPosition::Last),
        (_, Some("next")) => Some(LogPosition::Next),
        // A time span, counted back from now.
        (_, Some(text)) => span(text).map(|span| {
            let own = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let now = agreed_time.map_or_else(own, Duration::from_millis);
            LogPosition::Time(u64::try_from(now.saturating_sub(span).as_millis()).unwrap_or(u64::MAX))
        }),
        (Value::Timestamp(seconds), None) => Some(LogPosition::Time(seconds.saturating_mul(1000))),
        (value, None) => value.as_integer().and_then(|offset| u64::try_from(offset).ok()).map(LogPosition::Offset),
    };
    found.ok_or_else(|| {
        invalid("x-stream-offset", "'first', 'last', 'next', an offset, a timestamp, or a span such as '1h' is needed")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        arguments::{Arguments, QueueArguments, of_consumer},
        fault::Code,
    };

    fn of_queue(table: &Table) -> Result<QueueArguments, Exception> {
        crate::arguments::of_queue(&Arguments { table, kind: ferrymq_core::Kind::Queue, name: "q", virtual_host: "/" })
    }

    #[test]
    fn the_group_size_is_the_number_of_mirrors() {
        let arguments = |size| Table(vec![("x-quorum-initial-group-size".into(), Value::I32(size))]);
        assert_eq!(of_queue(&arguments(5)), Ok(QueueArguments { mirrors: Some(5), ..Default::default() }));
        assert!(of_queue(&arguments(0)).is_err());
        assert!(of_queue(&arguments(-1)).is_err());
        let stream = Table::default().with("x-queue-type", "stream").with("x-initial-cluster-size", Value::I32(2));
        assert_eq!(of_queue(&stream).unwrap().mirrors, Some(2));
    }

    #[test]
    fn a_stream_has_bounds_and_other_queues_have_none() {
        let stream = Table::default().with("x-queue-type", "stream").with("x-max-age", "7D");
        let mut bounded = stream.clone();
        bounded.0.push(("x-max-length-bytes".into(), Value::I64(1 << 30)));
        let log = LogDeclaration { age: Some(Duration::from_secs(7 * 24 * 60 * 60)), bytes: Some(1 << 30) };
        assert_eq!(of_queue(&bounded), Ok(QueueArguments { log: Some(log), ..Default::default() }));
        assert!(of_queue(&stream.with("x-message-ttl", "1")).is_err());
        assert!(of_queue(&Table::default().with("x-max-age", "7D")).is_err());
        for wrong in ["", "7", "D", "7d", "-1s", "0s", "99999999999999999999Y", "1é"] {
            let arguments = Table(vec![("x-queue-type".into(), "stream".into()), ("x-max-age".into(), wrong.into())]);
            let refused = of_queue(&arguments).unwrap_err();
            assert_eq!(refused.code, Code::PreconditionFailed, "{wrong}");
        }
    }

    #[test]
    fn a_position_in_a_log_is_a_word_an_offset_or_a_time() {
        let read =
            |value| of_consumer(&Table(vec![("x-stream-offset".into(), value)]), None).map(|asked| asked.position);
        assert_eq!(read("first".into()), Ok(Some(LogPosition::First)));
        assert_eq!(read("last".into()), Ok(Some(LogPosition::Last)));
        assert_eq!(read("next".into()), Ok(Some(LogPosition::Next)));
        assert_eq!(read(Value::I32(5)), Ok(Some(LogPosition::Offset(5))));
        assert_eq!(read(Value::Timestamp(7)), Ok(Some(LogPosition::Time(7000))));
        assert!(matches!(read("1h".into()), Ok(Some(LogPosition::Time(_)))));
        assert!(read(Value::I64(-1)).is_err());
        assert!(read("soon".into()).is_err());
    }

    #[test]
    fn a_span_counts_back_from_the_time_that_the_brokers_agree_on() {
        let arguments = Table::default().with("x-stream-offset", "1h");
        for (agreed_time, begins) in [(3_600_007, 7), (7, 0)] {
            let asked = of_consumer(&arguments, Some(agreed_time)).unwrap();
            assert_eq!(asked.position, Some(LogPosition::Time(begins)));
        }
    }

    #[test]
    fn keys_of_a_log_are_bounded_in_number_and_in_bytes() {
        for (keys, bytes, is_taken) in [(256, 64, true), (257, 0, false), (256, 65, false)] {
            let wanted = Value::Array(vec![Value::from("k".repeat(bytes).as_str()); keys]);
            let asked = of_consumer(&Table(vec![("x-stream-filter".into(), wanted)]), None);
            assert_eq!(asked.is_ok(), is_taken, "{keys} keys of {bytes} bytes");
        }
    }

    #[test]
    fn keys_of_a_log_are_a_text_or_a_list_of_such() {
        let read = |value| of_consumer(&Table(vec![("x-stream-filter".into(), value)]), None).map(|asked| asked.filter);
        let keys = |wanted: &[&str]| {
            Some(Keys { wanted: wanted.iter().map(|key| (*key).into()).collect(), unfiltered: false })
        };
        assert_eq!(read("paid".into()), Ok(keys(&["paid"])));
        assert_eq!(read(Value::Array(vec!["paid".into(), "billed".into()])), Ok(keys(&["paid", "billed"])));
        assert!(read(Value::Array(Vec::new())).is_err());
        assert!(read(Value::I32(1)).is_err());
        let both = Table::default().with("x-stream-filter", "paid").with("x-stream-match-unfiltered", "yes");
        assert!(of_consumer(&both, None).is_err());
    }
}
