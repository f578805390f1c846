//! The content header, section 4.2.6.1.

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    BASIC_CLASS, DecodeError, Reader, Table, Value, Writer,
    table::{scan_entry, scan_table},
};

/// The header that precedes a message's body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContentHeader {
    /// Bytes of the body, over all of its frames.
    pub body_size: u64,
    /// The property flags and property list, as received. Not parsed here: see [`scan_properties`].
    pub properties: Bytes,
}

impl ContentHeader {
    /// Reads the payload of a header frame.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if it is too short, or its class has no content.
    pub fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        let class = reader.u16()?;
        if class != BASIC_CLASS {
            return Err(DecodeError::NoContent(class));
        }
        let _weight = reader.u16()?;
        let body_size = reader.u64()?;
        let properties = reader.shared(reader.left())?;
        Ok(Self { body_size, properties })
    }
}

/// What a broker must know of a message's properties.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PropertyScan {
    /// The message has no properties.
    pub none: bool,
    /// The user that the publisher claims to be.
    pub user: Option<Bytes>,
    /// The property `expiration`.
    pub expiration: Option<Bytes>,
    /// The property `priority`.
    pub priority: Option<u8>,
    /// The property `reply-to` asks for a direct reply.
    pub direct_reply: bool,
    /// It has the header `x-delay`.
    pub delay: bool,
    /// A header names more keys to be routed by: `CC` or `BCC`.
    pub copies: bool,
    /// A header names the target partition: [`PARTITION_HEADER`].
    pub partition: bool,
    /// The offsets of header type tags that must be rewritten: see [`respelled`].
    pub to_respell: Vec<usize>,
}

/// The header that names a message's target partition in a topic, counted from 0.
pub const PARTITION_HEADER: &str = "x-partition";
/// The header with the milliseconds for which a delayed exchange keeps a message.
pub(crate) const DELAY_HEADER: &str = "x-delay";
/// The pseudo-queue of direct replies.
pub(crate) const DIRECT_REPLY_TO: &str = "amq.rabbitmq.reply-to";

const CONTENT_TYPE: u16 = 1 << 15;
const CONTENT_ENCODING: u16 = 1 << 14;
const HEADERS: u16 = 1 << 13;
const DELIVERY_MODE: u16 = 1 << 12;
const PRIORITY: u16 = 1 << 11;
const CORRELATION_ID: u16 = 1 << 10;
const REPLY_TO: u16 = 1 << 9;
const EXPIRATION: u16 = 1 << 8;
const MESSAGE_ID: u16 = 1 << 7;
const TIMESTAMP: u16 = 1 << 6;
const TYPE: u16 = 1 << 5;
const USER_ID: u16 = 1 << 4;
const APP_ID: u16 = 1 << 3;
const CLUSTER_ID: u16 = 1 << 2;

/// Checks that properties are well formed, so that no consumer is handed malformed ones. Allocates only for
/// [`PropertyScan::to_respell`].
///
/// # Errors
///
/// [`DecodeError`] if they are malformed.
pub fn scan_properties(properties: &Bytes) -> Result<PropertyScan, DecodeError> {
    let mut reader = Reader::new(properties);
    let flags = reader.u16()?;
    let mut scan = PropertyScan { none: flags == 0, ..PropertyScan::default() };
    if flags & 0b11 != 0 {
        return Err(DecodeError::UnknownProperties(flags));
    }
    let short_string = |reader: &mut Reader<'_>| {
        let length = reader.u8()?;
        reader.shared(length.into())
    };
    let step_over = |reader: &mut Reader<'_>, flag: u16| step_over(reader, flags & flag != 0);
    step_over(&mut reader, CONTENT_TYPE)?;
    step_over(&mut reader, CONTENT_ENCODING)?;
    if flags & HEADERS != 0 {
        let mut each = |name: &[u8]| {
            scan.copies |= name == b"CC" || name == b"BCC";
            scan.delay |= name == DELAY_HEADER.as_bytes();
            scan.partition |= name == PARTITION_HEADER.as_bytes();
        };
        scan_table(&mut reader, &mut each, &mut |place| scan.to_respell.push(place))?;
    }
    if flags & DELIVERY_MODE != 0 {
        reader.u8()?;
    }
    if flags & PRIORITY != 0 {
        scan.priority = Some(reader.u8()?);
    }
    step_over(&mut reader, CORRELATION_ID)?;
    if flags & REPLY_TO != 0 {
        let length = reader.u8()?;
        scan.direct_reply = reader.take(length.into())? == DIRECT_REPLY_TO.as_bytes();
    }
    if flags & EXPIRATION != 0 {
        scan.expiration = Some(short_string(&mut reader)?);
    }
    step_over(&mut reader, MESSAGE_ID)?;
    if flags & TIMESTAMP != 0 {
        reader.u64()?;
    }
    step_over(&mut reader, TYPE)?;
    if flags & USER_ID != 0 {
        scan.user = Some(short_string(&mut reader)?);
    }
    step_over(&mut reader, APP_ID)?;
    step_over(&mut reader, CLUSTER_ID)?;
    reader.finish()?;
    Ok(scan)
}

/// Returns the properties with each type tag `L` that `scan` found replaced by `l`. Does not copy if there is none.
///
/// py-amqp writes `L` for integers beyond 32 bits, and RabbitMQ reads it as `l`. The Java, Go, Node and .NET clients do
/// not know `L`, and lose their connection each time they receive the message.
#[must_use]
pub fn respelled(properties: Bytes, scan: &PropertyScan) -> Bytes {
    if scan.to_respell.is_empty() {
        return properties;
    }
    let mut copy = properties.to_vec();
    for &place in &scan.to_respell {
        if let Some(kind) = copy.get_mut(place) {
            *kind = b'l';
        }
    }
    copy.into()
}

fn step_over(reader: &mut Reader<'_>, is_there: bool) -> Result<(), DecodeError> {
    if is_there {
        let length = reader.u8()?;
        reader.take(length.into())?;
    }
    Ok(())
}

/// Reads the flags, and steps over what comes before the headers.
fn before_headers(reader: &mut Reader<'_>) -> Result<u16, DecodeError> {
    let flags = reader.u16()?;
    step_over(reader, flags & CONTENT_TYPE != 0)?;
    step_over(reader, flags & CONTENT_ENCODING != 0)?;
    Ok(flags)
}

/// Returns the value of the header `name`, if present.
///
/// # Errors
///
/// [`DecodeError`] if the properties are malformed.
pub fn header(properties: &Bytes, name: &str) -> Result<Option<Value>, DecodeError> {
    let mut reader = Reader::new(properties);
    if before_headers(&mut reader)? & HEADERS == 0 {
        return Ok(None);
    }
    Table::find(reader, name)
}

/// Returns the headers, except those that have a name which is not UTF-8.
///
/// # Errors
///
/// [`DecodeError`] if the properties are malformed.
pub fn headers(properties: &Bytes) -> Result<Table, DecodeError> {
    let (mut reader, mut headers) = (Reader::new(properties), Table::default());
    if before_headers(&mut reader)? & HEADERS == 0 {
        return Ok(headers);
    }
    let encoded = reader.long_string()?;
    let mut entries = Reader::new(&encoded);
    while entries.left() > 0 {
        let from = entries.place();
        scan_entry(&mut entries, &mut |_| {})?;
        let entry = encoded.slice(from..entries.place());
        headers.0.extend(Table::read_entries(&mut Reader::new(&entry), 1).unwrap_or_default().0);
    }
    Ok(headers)
}

/// Returns the properties with this `reply-to`.
pub(crate) fn with_reply_to(properties: &Bytes, address: &str) -> Result<Bytes, DecodeError> {
    with_text(properties, REPLY_TO, Some(address))
}

/// Returns the properties without `expiration`.
pub(crate) fn without_expiration(properties: &Bytes) -> Result<Bytes, DecodeError> {
    with_text(properties, EXPIRATION, None)
}

/// Sets or removes the property of `flag`, which is [`REPLY_TO`] or [`EXPIRATION`].
fn with_text(properties: &Bytes, flag: u16, text: Option<&str>) -> Result<Bytes, DecodeError> {
    let mut reader = Reader::new(properties);
    let flags = before_headers(&mut reader)?;
    if flags & flag == 0 && text.is_none() {
        return Ok(properties.clone());
    }
    if flags & HEADERS != 0 {
        reader.long_string()?;
    }
    reader.take((flags & (DELIVERY_MODE | PRIORITY)).count_ones() as usize)?;
    step_over(&mut reader, flags & CORRELATION_ID != 0)?;
    step_over(&mut reader, flag == EXPIRATION && flags & REPLY_TO != 0)?;
    let mut out = BytesMut::with_capacity(properties.len() + text.map_or(0, str::len));
    out.put_u16(if text.is_some() { flags | flag } else { flags & !flag });
    out.put_slice(properties.get(2..reader.place()).unwrap_or_default());
    step_over(&mut reader, flags & flag != 0)?;
    if let Some(text) = text {
        Writer::new(&mut out).short_string(text);
    }
    out.put_slice(reader.take(reader.left())?);
    Ok(out.freeze())
}

/// Returns the properties with the header `name` set to a 64-bit integer, replacing any header of that name.
///
/// # Errors
///
/// [`DecodeError`] if the properties are malformed.
pub fn with_header(properties: &Bytes, name: &str, value: u64) -> Result<BytesMut, DecodeError> {
    with_headers(properties, &[], &[(name, Value::I64(value.cast_signed()))])
}

/// Returns the properties without the headers in `removed`, and with `added` replacing any headers of the same names.
///
/// # Errors
///
/// [`DecodeError`] if the properties are malformed.
pub fn with_headers(properties: &Bytes, removed: &[&str], added: &[(&str, Value)]) -> Result<BytesMut, DecodeError> {
    let names = || removed.iter().copied().chain(added.iter().map(|(name, _)| *name));
    let mut out = BytesMut::with_capacity(properties.len() + 48 * added.len());
    let mut reader = Reader::new(properties);
    let flags = if properties.is_empty() { 0 } else { before_headers(&mut reader)? };
    out.put_u16(flags | HEADERS);
    let place = properties.len() - reader.left();
    out.put_slice(properties.get(2..place).unwrap_or_default());
    let headers = if flags & HEADERS == 0 {
        Bytes::new()
    } else {
        let length = reader.u32()?;
        reader.shared(usize::try_from(length).unwrap_or(usize::MAX))?
    };
    let mut entries = Reader::new(&headers);
    let mut writer = Writer::new(&mut out);
    let mut wrong = Ok(());
    writer.with_length(|writer| {
        while entries.left() > 0 && wrong.is_ok() {
            let from = headers.len() - entries.left();
            match scan_entry(&mut entries, &mut |_| {}) {
                Ok(known) if names().any(|name| name.as_bytes() == known) => {}
                Ok(_) => writer.raw(headers.get(from..headers.len() - entries.left()).unwrap_or_default()),
                Err(error) => wrong = Err(error),
            }
        }
        for (name, value) in added {
            writer.short_string(name);
            value.write(writer);
        }
    });
    wrong?;
    let left = reader.left();
    out.put_slice(reader.take(left)?);
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(content_type: &str, headers: &Table, app_id: &str) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u16(CONTENT_TYPE | HEADERS | APP_ID);
        let mut writer = Writer::new(&mut out);
        writer.short_string(content_type);
        headers.write(&mut writer);
        writer.short_string(app_id);
        out.freeze()
    }

    #[test]
    fn a_header_is_added_in_its_place_among_the_properties() {
        let headers = Table::default().with("kind", "paid").with("x-stream-offset", "of another log");
        let wanted = Table::default().with("kind", "paid");
        let wanted = Table(wanted.0.into_iter().chain([("x-stream-offset".into(), Value::I64(7))]).collect());
        let with = with_header(&properties("text/plain", &headers, "shop"), "x-stream-offset", 7).unwrap();
        assert_eq!(with.freeze(), properties("text/plain", &wanted, "shop"));
    }

    #[test]
    fn properties_without_headers_get_some() {
        let mut bare = BytesMut::new();
        bare.put_u16(CONTENT_ENCODING | DELIVERY_MODE);
        Writer::new(&mut bare).short_string("gzip");
        bare.put_u8(2);
        for properties in [bare.freeze(), Bytes::new()] {
            let with = with_header(&properties, "x-stream-offset", 9).unwrap().freeze();
            assert_eq!(header(&with, "x-stream-offset"), Ok(Some(Value::I64(9))));
            scan_properties(&with).unwrap();
        }
        assert_eq!(header(&Bytes::from_static(&[0, 0]), "x"), Ok(None));
    }

    #[test]
    fn a_name_that_is_no_text_hides_no_other_header() {
        let properties = Bytes::from_static(b"\x20\x00\x00\x00\x00\x0a\x01\xffV\x01kB\x07\x01\xfeV");
        scan_properties(&properties).unwrap();
        assert_eq!(header(&properties, "k"), Ok(Some(Value::U8(7))));
        assert_eq!(header(&properties, "other"), Ok(None));
    }

    #[test]
    fn headers_that_are_cut_off_are_no_headers() {
        let whole = properties("t", &Table::default().with("kind", "paid"), "shop");
        for end in 1..whole.len() {
            assert!(with_header(&whole.slice(..end), "x", 1).is_err() || end > 12, "{end}");
        }
    }
}
