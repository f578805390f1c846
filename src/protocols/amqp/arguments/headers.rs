//! Arguments of bindings and headers of messages, in the form in which a headers exchange compares them.

use bytes::{Bytes, BytesMut};
use ferrymq_core::{HeaderValue, Headers, Properties, PropertyFormat};

use super::number;
use crate::codec::{self, Reader, Table, Value, Writer};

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

/// Returns a table that [`of_table`] converts to `headers`.
pub(crate) fn to_table(headers: &Headers) -> Table {
    let value = |value: &HeaderValue| match value {
        HeaderValue::Void => Value::Void,
        HeaderValue::Boolean(value) => Value::Boolean(*value),
        HeaderValue::Integer(number) => Value::I64(*number),
        HeaderValue::Float(bits) => Value::F64(f64::from_bits(*bits)),
        HeaderValue::Text(bytes) => Value::LongString(Bytes::copy_from_slice(bytes)),
        HeaderValue::Other(encoded) => {
            let encoded = Bytes::copy_from_slice(encoded);
            Value::read(&mut Reader::new(&encoded), 0).unwrap_or(Value::ByteArray(encoded))
        }
    };
    Table(headers.iter().map(|(name, header)| (name.as_str().into(), value(header))).collect())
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
