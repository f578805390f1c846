//! A message's properties to and from JSON.

use bytes::{Bytes, BytesMut};
use ferrymq_overseer::{Error, Table as Object};
use serde_json::Value as Json;

use super::table::{self, SHORT_STRING};
use crate::codec::{self, DecodeError, Reader, Table, Writer};

#[derive(Clone, Copy)]
enum Type {
    Text,
    Headers,
    Octet,
    Timestamp,
}

/// The properties of the class `basic` in the order of their flags, section 1.8.1.
const PROPERTIES: [(&str, Type); 14] = [
    ("content_type", Type::Text),
    ("content_encoding", Type::Text),
    ("headers", Type::Headers),
    ("delivery_mode", Type::Octet),
    ("priority", Type::Octet),
    ("correlation_id", Type::Text),
    ("reply_to", Type::Text),
    ("expiration", Type::Text),
    ("message_id", Type::Text),
    ("timestamp", Type::Timestamp),
    ("type", Type::Text),
    ("user_id", Type::Text),
    ("app_id", Type::Text),
    ("cluster_id", Type::Text),
];

fn with_flags() -> impl Iterator<Item = (u16, &'static str, Type)> {
    PROPERTIES.into_iter().enumerate().map(|(index, (name, kind))| (0x8000 >> index, name, kind))
}

/// Returns the flags and the list, as in a content header. Unknown properties and `null` are ignored.
pub(super) fn from_json(properties: &Object) -> Result<Bytes, Error> {
    let given = |name: &str| properties.get(name).filter(|value| !value.is_null());
    let mut out = BytesMut::new();
    let mut writer = Writer::new(&mut out);
    writer.u16(with_flags().filter_map(|(flag, name, _)| given(name).map(|_| flag)).sum());
    for (name, kind) in PROPERTIES {
        let Some(value) = given(name) else { continue };
        let needs = |what: &str| Error::Invalid(format!("invalid property '{name}': {what} is needed"));
        match kind {
            Type::Text => {
                let text = value.as_str().filter(|text| text.len() <= SHORT_STRING);
                writer.short_string(text.ok_or_else(|| needs("a text of at most 255 bytes"))?);
            }
            Type::Octet => {
                let octet = value.as_u64().and_then(|number| u8::try_from(number).ok());
                writer.u8(octet.ok_or_else(|| needs("a whole number from 0 to 255"))?);
            }
            Type::Timestamp => writer.u64(value.as_u64().ok_or_else(|| needs("a whole number of seconds"))?),
            Type::Headers => match value {
                Json::Object(headers) => table::from_json(headers)?.write(&mut writer),
                // Erlang and PHP write an empty object so.
                Json::Array(list) if list.is_empty() => Table::default().write(&mut writer),
                _ => return Err(needs("an object")),
            },
        }
    }
    Ok(out.freeze())
}

/// Returns the properties that are set.
pub(super) fn to_json(properties: &Bytes) -> Result<Object, DecodeError> {
    let (mut reader, mut object) = (Reader::new(properties), Object::new());
    let flags = reader.u16()?;
    for (_, name, kind) in with_flags().filter(|(flag, ..)| flags & flag != 0) {
        let value = match kind {
            Type::Text => {
                let length = reader.u8()?;
                table::text_to_json(reader.take(length.into())?)
            }
            Type::Octet => reader.u8()?.into(),
            Type::Timestamp => reader.u64()?.into(),
            Type::Headers => {
                reader.long_string()?;
                table::to_json(&codec::headers(properties)?).into()
            }
        };
        object.insert(name.to_owned(), value);
    }
    Ok(object)
}
