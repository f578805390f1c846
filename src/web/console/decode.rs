//! Turns a message's body into text. The body alone decides how, since content types are often missing or wrong.
//!
//! Any publisher chooses the input, so every step has a bound on its memory, its depth and its output.

use std::{fmt::Write, io::Read};

use rmpv::ValueRef;
use serde::de::IgnoredAny;

/// The most bytes that are decoded, before and after decompression.
pub(crate) const MAX_INPUT: usize = 1 << 20;
/// The most bytes of text that are returned.
const MAX_TEXT: usize = 256 << 10;
/// The most bytes that are shown in hexadecimal.
const MAX_HEX: usize = 16 << 10;
/// The most bytes of MessagePack, each of which may become a value of 32 bytes.
const MAX_PACKED: usize = 128 << 10;
/// Bounds the recursion into MessagePack and the indentation of JSON.
const MAX_DEPTH: usize = 64;
const GZIP: &[u8] = &[0x1f, 0x8b];

/// A body as text.
#[derive(Debug)]
pub(crate) struct Decoded {
    /// The name of its format.
    pub(crate) format: &'static str,
    pub(crate) gzipped: bool,
    pub(crate) text: String,
    /// The text shows only the beginning.
    pub(crate) cut: bool,
}

/// Decodes a body, or if `cut` the beginning of one.
pub(crate) fn decode(body: &[u8], cut: bool) -> Decoded {
    match inflate(body, MAX_INPUT) {
        Some((plain, cut)) => Decoded { gzipped: true, ..uncompressed(&plain, cut) },
        None => uncompressed(body, cut),
    }
}

/// Returns the beginning of a body on one line, unless it is binary.
pub(crate) fn preview(body: &[u8], cut: bool) -> Option<String> {
    const LENGTH: usize = 160;
    let inflated = inflate(body, 1024);
    let (body, cut) = inflated.as_ref().map_or((body, cut), |(plain, cut)| (plain.as_slice(), *cut));
    let whole = text(body, cut).map(str::to_owned).or_else(|| unpack(body))?;
    let mut line = whole.split_whitespace().collect::<Vec<_>>().join(" ");
    if cut || line.len() > LENGTH {
        line.truncate(line.floor_char_boundary(LENGTH));
        line.push('…');
    }
    Some(line)
}

/// Shows the bytes as they are.
pub(crate) fn hex(body: &[u8], cut: bool) -> Decoded {
    let mut text = String::new();
    for (line, bytes) in body.chunks(16).take(MAX_HEX / 16).enumerate() {
        let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let letters: String = bytes.iter().map(|b| if b.is_ascii_graphic() { char::from(*b) } else { '.' }).collect();
        let _ = writeln!(text, "{:04x}  {:47}  {letters}", line * 16, digits.join(" "));
    }
    Decoded { format: "Hex", gzipped: false, text, cut: cut || body.len() > MAX_HEX }
}

/// Removes one layer of gzip, and also returns whether something is missing.
fn inflate(body: &[u8], limit: usize) -> Option<(Vec<u8>, bool)> {
    if !body.starts_with(GZIP) {
        return None;
    }
    let mut plain = Vec::new();
    let mut decoder = flate2::bufread::GzDecoder::new(body);
    let broken = decoder.by_ref().take(limit as u64).read_to_end(&mut plain).is_err();
    let cut = broken || plain.len() == limit || !decoder.get_ref().is_empty();
    (!plain.is_empty()).then_some((plain, cut))
}

fn uncompressed(body: &[u8], cut: bool) -> Decoded {
    let (format, mut text) = match text(body, cut) {
        Some(json) if serde_json::from_str::<IgnoredAny>(json).is_ok() => ("JSON", indent(json)),
        Some(text) => ("Text", text.to_owned()),
        None => match unpack(body) {
            Some(json) => ("MessagePack", indent(&json)),
            None => return hex(body, cut),
        },
    };
    let cut = cut || text.len() > MAX_TEXT;
    text.truncate(text.floor_char_boundary(MAX_TEXT));
    Decoded { format, gzipped: false, text, cut }
}

fn text(body: &[u8], cut: bool) -> Option<&str> {
    let text = match str::from_utf8(body) {
        Ok(text) => text,
        Err(why) if cut && why.error_len().is_none() => str::from_utf8(body.get(..why.valid_up_to())?).ok()?,
        Err(_) => return None,
    };
    text.chars().all(|c| !c.is_control() || c.is_ascii_whitespace()).then_some(text)
}

/// Indents valid JSON. Parsing and printing it would reorder keys and round long numbers.
fn indent(json: &str) -> String {
    let mut out = String::new();
    let (mut depth, mut quoted, mut escaped) = (0_usize, false, false);
    for c in json.chars() {
        if out.len() > MAX_TEXT {
            break;
        }
        if quoted {
            quoted = escaped || c != '"';
            escaped = !escaped && c == '\\';
            out.push(c);
        } else if !c.is_whitespace() {
            let (opened, closes) = (out.ends_with(['{', '[']), matches!(c, '}' | ']'));
            depth = (depth + usize::from(opened)).saturating_sub(usize::from(closes));
            if opened != closes || out.ends_with(',') {
                out.push('\n');
                out.extend(std::iter::repeat_n("  ", depth.min(MAX_DEPTH)));
            } else if out.ends_with(':') {
                out.push(' ');
            }
            quoted = c == '"';
            out.push(c);
        }
    }
    out
}

/// Nearly any bytes begin with a value of MessagePack, so only a map or an array that fills the body counts.
fn unpack(mut body: &[u8]) -> Option<String> {
    if body.len() > MAX_PACKED {
        return None;
    }
    let value = rmpv::decode::read_value_ref_with_max_depth(&mut body, MAX_DEPTH).ok()?;
    (body.is_empty() && matches!(value, ValueRef::Map(_) | ValueRef::Array(_))).then(|| like_json(&value))
}

fn like_json(value: &ValueRef<'_>) -> String {
    match value {
        ValueRef::Nil => "null".to_owned(),
        ValueRef::String(text) => serde_json::Value::from(String::from_utf8_lossy(text.as_bytes())).to_string(),
        ValueRef::Binary(bytes) => format!("\"({} bytes)\"", bytes.len()),
        ValueRef::Ext(kind, bytes) => format!("\"(extension {kind}, {} bytes)\"", bytes.len()),
        ValueRef::Array(items) => format!("[{}]", items.iter().map(like_json).collect::<Vec<_>>().join(",")),
        ValueRef::Map(pairs) => {
            let pairs: Vec<_> = pairs.iter().map(|(key, value)| like_json(key) + ":" + &like_json(value)).collect();
            format!("{{{}}}", pairs.join(","))
        }
        scalar => scalar.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gzip(plain: &[u8]) -> Vec<u8> {
        let mut packed = Vec::new();
        flate2::read::GzEncoder::new(plain, flate2::Compression::fast()).read_to_end(&mut packed).unwrap();
        packed
    }

    #[test]
    fn json_keeps_its_order_and_its_digits() {
        let decoded = decode(br#"{"z":1.10, "a":["\",{",{}]}"#, false);
        assert_eq!(decoded.text, "{\n  \"z\": 1.10,\n  \"a\": [\n    \"\\\",{\",\n    {}\n  ]\n}");
    }

    #[test]
    fn message_pack_is_found_inside_gzip() {
        let decoded = decode(&gzip(b"\x81\xa2id\x07"), false);
        assert_eq!((decoded.format, decoded.gzipped, decoded.cut), ("MessagePack", true, false));
        assert_eq!(decoded.text, "{\n  \"id\": 7\n}");
    }

    #[test]
    fn text_may_be_cut_within_a_character() {
        assert_eq!(preview(b"a\n b\xc3", true).as_deref(), Some("a b…"));
        assert_eq!(decode(b"a\n b\xc3", false).format, "Hex");
    }

    #[test]
    fn bombs_stay_small() {
        let nested = "[".repeat(50_000) + &"]".repeat(50_000);
        for bomb in [gzip(&vec![b'a'; 2 * MAX_INPUT]), nested.into_bytes(), vec![0x91; 100_000]] {
            assert!(decode(&bomb, false).text.len() <= MAX_TEXT);
        }
        assert_eq!(decode(b"\xdd\xff\xff\xff\xff", false).format, "Hex");
    }
}
