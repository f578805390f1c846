//! The headers `CC` and `BCC`: further routing keys of a message.

use bytes::Bytes;
use ferrymq_core::RoutingKey;

use crate::{
    codec::{self, Value},
    fault::Exception,
};

/// The maximum number of keys in one header. Each key is routed, and one frame could hold 26,000.
const MOST_KEYS: usize = 4096;

/// Returns the keys in `header` (`CC` or `BCC`). Elements that are not text are ignored, as in RabbitMQ.
pub(crate) fn keys(properties: &Bytes, header: &str) -> Result<Vec<RoutingKey>, Exception> {
    let reason = match codec::header(properties, header)? {
        None => return Ok(Vec::new()),
        Some(Value::Array(keys)) if keys.len() <= MOST_KEYS => {
            return keys.iter().filter_map(Value::as_text).map(|key| Ok(RoutingKey::new(key)?)).collect();
        }
        Some(Value::Array(_)) => format!("more than {MOST_KEYS} keys in the header {header}; publish several messages"),
        Some(other) => format!("{{unacceptable_type_in_header,\"{header}\",{}}}", other.type_name()),
    };
    Err(Exception::precondition(format!("invalid message: {reason}")))
}
