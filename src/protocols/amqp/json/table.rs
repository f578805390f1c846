//! Field tables to and from JSON.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use ferrymq_overseer::{EncodedTable, Error, Result, Table as Object};
use serde_json::Value as Json;

use crate::{
    codec::{self, Reader, Table, Value, Writer},
    settings::FRAME_MAX,
};

/// The longest short string, in bytes.
pub(super) const SHORT_STRING: usize = u8::MAX as usize;
/// serde_json cannot read back a key that begins so. A client with one would hide its broker's clients from the others.
const RESERVED_PREFIX: &[u8] = b"$serde_json::private::";

/// Converts an object, and refuses one that no AMQP client could send.
pub(super) fn from_json(object: &Object) -> Result<Table> {
    Conversion { bytes_left: FRAME_MAX as usize }.table(object, 1)
}

/// Counts the encoded size as it goes, so that a huge object is refused before it is copied.
struct Conversion {
    bytes_left: usize,
}

impl Conversion {
    fn count(&mut self, bytes: usize) -> Result<()> {
        let too_large = || Error::Invalid(format!("arguments or headers may have at most {FRAME_MAX} bytes"));
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or_else(too_large)?;
        Ok(())
    }

    fn table(&mut self, object: &Object, depth: usize) -> Result<Table> {
        let mut table = Table::default();
        for (name, value) in object {
            if name.len() > SHORT_STRING {
                let sentence = format!("the name of an argument or a header may have at most {SHORT_STRING} bytes");
                return Err(Error::Invalid(sentence));
            }
            self.count(1 + name.len())?;
            table.0.push((name.as_str().into(), self.value(value, depth)?));
        }
        Ok(table)
    }

    fn value(&mut self, value: &Json, depth: usize) -> Result<Value> {
        let deeper = || codec::deeper(depth).map_err(|error| Error::Invalid(error.to_string()));
        let behind_type = match value {
            Json::Null => 0,
            Json::Bool(_) => 1,
            Json::Number(_) => 8,
            Json::String(text) => 4 + text.len(),
            Json::Array(_) | Json::Object(_) => 4,
        };
        self.count(1 + behind_type)?;
        Ok(match value {
            Json::Null => Value::Void,
            Json::Bool(value) => Value::Boolean(*value),
            Json::Number(number) => match (number.as_i64(), number.as_f64()) {
                (Some(integer), _) => Value::I64(integer),
                (None, Some(float)) if number.is_f64() => Value::F64(float),
                _ => return Err(Error::Invalid(format!("{number} is above {}; send it as a text", i64::MAX))),
            },
            Json::String(text) => text.as_str().into(),
            Json::Array(values) => {
                let depth = deeper()?;
                Value::Array(values.iter().map(|value| self.value(value, depth)).collect::<Result<_>>()?)
            }
            Json::Object(object) => Value::Table(self.table(object, deeper()?)?),
        })
    }
}

/// Converts a table. Of equal names the first counts, as everywhere in the broker.
pub(super) fn to_json(table: &Table) -> Object {
    let mut object = Object::new();
    for (name, value) in &table.0 {
        object.entry(name.to_string()).or_insert_with(|| value_to_json(value));
    }
    object
}

fn value_to_json(value: &Value) -> Json {
    match value {
        Value::Void => Json::Null,
        Value::Boolean(value) => (*value).into(),
        Value::I8(_) | Value::U8(_) | Value::I16(_) | Value::U16(_) | Value::I32(_) | Value::U32(_) | Value::I64(_) => {
            value.as_integer().into()
        }
        // RabbitMQ reads the type `L` with a sign.
        Value::U64(number) => number.cast_signed().into(),
        Value::Timestamp(seconds) => (*seconds).into(),
        Value::F32(number) => f64::from(*number).into(),
        Value::F64(number) => (*number).into(),
        Value::Decimal { scale, value } => (f64::from(*value) / 10_f64.powi((*scale).into())).into(),
        Value::LongString(bytes) | Value::ByteArray(bytes) => text_to_json(bytes),
        Value::Array(values) => values.iter().map(value_to_json).collect(),
        Value::Table(table) => to_json(table).into(),
    }
}

/// Converts bytes that are usually text. Others get the prefix that tools know from RabbitMQ.
pub(super) fn text_to_json(bytes: &[u8]) -> Json {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => format!("Not UTF-8, base64 is: {}", STANDARD.encode(bytes)).into(),
    }
}

/// Encodes a table for the register, and leaves out each entry that would take it beyond `most` bytes.
pub(crate) fn encoded(table: &Table, most: usize) -> EncodedTable {
    let mut out = BytesMut::new();
    for (name, value) in &table.0 {
        let before = out.len();
        let mut writer = Writer::new(&mut out);
        writer.short_string(name);
        value.write(&mut writer);
        if out.len() > most || out[before..].windows(RESERVED_PREFIX.len()).any(|part| part == RESERVED_PREFIX) {
            out.truncate(before);
        }
    }
    EncodedTable { bytes: Box::from(&*out), decode }
}

fn decode(entries: &[u8]) -> Object {
    to_json(&Table::read_entries(&mut Reader::new(&Bytes::copy_from_slice(entries)), 0).unwrap_or_default())
}
