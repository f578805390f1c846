//! Arguments of bindings and headers of messages, in the form in which a headers exchange compares them.

use bytes::BytesMut;
use ferrymq_core::{HeaderValue, Headers, Properties, PropertyFormat};

use super::number;
use crate::codec::{self, Table, Value, Writer};

/// Returns the headers of a message: the [`HeaderReader`](ferrymq_core::HeaderReader) of this protocol.
#[must_use]
pub fn read_headers(properties: &Properties) -> Headers {
    match properties.format {
        PropertyFormat::None => Headers::new(),
        PropertyFormat::Amqp091 => of_table(&codec::headers(&properties.bytes).unwrap_or_default()),
    }
}

/// Converts headers, or the arguments of a binding. The broker checks `x-match`, as only it knows the exchange's type.
pub(crate) fn of_table(table: &Table) -> Headers {
    let mut headers = Headers::new();
    for (name, value) in &table.0 {
        headers.entry(name.to_string()).or_insert_with(|| comparable(value));
    }
    headers
}

fn comparable(value: &Value) -> HeaderValue {
    match (value, number::signed(value)) {
        (_, Some(number)) => HeaderValue::Integer(number),
        (Value::Timestamp(seconds), _) => HeaderValue::Integer(seconds.cast_signed()),
        (Value::Void, _) => HeaderValue::Void,
        (Value::Boolean(value), _) => HeaderValue::Boolean(*value),
        (Value::F32(value), _) => HeaderValue::Float(f64::from(*value).to_bits()),
        (Value::F64(value), _) => HeaderValue::Float(value.to_bits()),
        (Value::LongString(bytes) | Value::ByteArray(bytes), _) => HeaderValue::Text(bytes.to_vec()),
        (other, None) => {
            let mut encoded = BytesMut::new();
            other.write(&mut Writer::new(&mut encoded));
            HeaderValue::Other(encoded.to_vec())
        }
    }
}
