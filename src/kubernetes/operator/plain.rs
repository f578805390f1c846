//! Parses untrusted JSON literally, which `Value` does not: it treats an object whose first key is
//! `$serde_json::private::RawValue` as an internal marker. It fails if the content is not JSON, and otherwise unpacks
//! it, however deeply nested. Kubernetes types contain a `Value`, so for them the key is altered before parsing.
//!
//! Parsing also fails on more than 128 levels of nesting, and on a time after 9999-12-30T22:00Z or before the year 0.
//! Anyone who can write an object can put either into its `managedFields`.

use std::{collections::BTreeMap, fmt};

use kube::{Client, client::Body};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value};

const SIGN: &str = "$serde_json::private::RawValue";
/// Objects and arrays at this depth are read as empty. No meaningful data is nested so deep.
const DEEPEST: usize = 100;
/// The prefix of a time in `managedFields`, as the API server writes it.
const TIME: &[u8] = br#""time":""#;
/// The replacement for an out-of-range time. The API server never writes a shorter time.
const OTHER_TIME: &[u8] = br#""9999-01-01T00:00:00Z""#;

/// Parses untrusted `text`. Returns `None` if it is not valid JSON for `T`.
pub(crate) fn from_text<T: DeserializeOwned>(text: &str) -> Option<T> {
    let mut json = text.as_bytes().to_vec();
    change_signs(&mut json);
    serde_json::from_slice(&json).ok()
}

/// Wraps `client` so that responses contain no `SIGN` key, excessive nesting or out-of-range time. Not for watches: it
/// buffers each response completely.
pub(crate) fn readable(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let ask = move |request: http::Request<Body>| {
        let client = client.clone();
        async move {
            let (head, body) = client.send(request).await?.into_parts();
            let mut json = Vec::<u8>::from(body.collect_bytes().await?);
            bring_within_bounds(&mut json);
            change_signs(&mut json);
            Ok::<_, kube::Error>(http::Response::from_parts(head, Body::from(json)))
        }
    };
    Client::new(tower::service_fn(ask), namespace)
}

/// Changes the last character of each key that equals `SIGN`, even if the key is written with escapes.
fn change_signs(json: &mut [u8]) {
    // Fast path: hardly any document contains `SIGN` or an escape that could spell it, and checking that is quicker
    // than finding the keys.
    if str::from_utf8(json).is_ok_and(|json| !json.contains(SIGN) && !json.contains("\\u")) {
        return;
    }
    let mut rest = json;
    while let Some((begin, end)) = first_text(rest) {
        let (passed, after) = std::mem::take(&mut rest).split_at_mut(end + 1);
        let text = &passed[begin..];
        if matches!(text, [_, b'$' | b'\\', ..])
            && after.trim_ascii_start().starts_with(b":")
            && serde_json::from_slice::<String>(text).is_ok_and(|key| key == SIGN)
        {
            // Use a digit, because this byte may be the end of an escape.
            passed[end - 1] = b'0';
        }
        rest = after;
    }
}

/// Blanks the contents of objects and arrays at depth [`DEEPEST`], and replaces times that cannot be parsed.
fn bring_within_bounds(json: &mut [u8]) {
    let (mut level, mut begin, mut at) = (0_usize, 0, 0);
    while let Some(&byte) = json.get(at) {
        match byte {
            b'"' => {
                if json[at..].starts_with(TIME) {
                    replace_unreadable_time(&mut json[at + TIME.len() - 1..]);
                }
                at += first_text(&json[at..]).map_or(json.len(), |(_, end)| end);
            }
            b'{' | b'[' => {
                level += 1;
                if level == DEEPEST {
                    begin = at + 1;
                }
            }
            b'}' | b']' => {
                if level == DEEPEST {
                    json[begin..at].fill(b' ');
                }
                level = level.saturating_sub(1);
            }
            _ => {}
        }
        at += 1;
    }
}

/// Replaces the first string with [`OTHER_TIME`] if it is a time in the last two days of 9999, or its year does not
/// have four digits. Any other time stays: a `restoreFrom.time` of 30 February must be refused.
fn replace_unreadable_time(json: &mut [u8]) {
    let Some((begin, end)) = first_text(json) else { return };
    let text = &mut json[begin..=end];
    if text.len() >= OTHER_TIME.len()
        && matches!(text, [.., b'T', _, _, b':', _, _, b':', _, _, b'Z', _])
        && (text[5] != b'-' || text.starts_with(b"\"9999-12-3"))
    {
        text.fill(b' ');
        text[..OTHER_TIME.len()].copy_from_slice(OTHER_TIME);
    }
}

/// Returns the positions of the quotes around the first string.
fn first_text(json: &[u8]) -> Option<(usize, usize)> {
    let begin = json.iter().position(|byte| *byte == b'"')?;
    let mut end = begin + 1;
    loop {
        match *json.get(end)? {
            b'"' => return Some((begin, end)),
            b'\\' => end += 2,
            _ => end += 1,
        }
    }
}

/// Deserializes the fields of an object without treating any key specially.
pub(crate) fn fields<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Map<String, Value>, D::Error> {
    let fields = BTreeMap::<String, Plain>::deserialize(deserializer)?;
    Ok(fields.into_iter().map(|(key, Plain(value))| (key, value)).collect())
}

struct Plain(Value);

impl<'de> Deserialize<'de> for Plain {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyValue).map(Self)
    }
}

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sent: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(Plain(value)) = sent.next_element::<Plain>()? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut sent: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some((key, Plain(value))) = sent.next_entry::<String, Plain>()? {
            fields.insert(key, value);
        }
        Ok(Value::Object(fields))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::objects::Kind;

    const CHANGED: &str = "$serde_json::private::RawValu0";

    #[test]
    fn no_text_is_unpacked_however_its_key_is_written_and_nothing_else_is_changed() {
        let read = |text: &str| from_text::<Value>(text).unwrap();
        let nested = json!({SIGN: "[1]"}).to_string();
        assert_eq!(read(&json!(["\"", "\\", {SIGN: nested}]).to_string()), json!(["\"", "\\", {CHANGED: nested}]));
        let escaped = read(r#"{"\u0024serde_json::private::RawValu\u0065" : "[1]"}"#);
        assert_eq!(escaped, json!({"$serde_json::private::RawValu`": "[1]"}));
        let others = json!({"$patch": SIGN, "": [SIGN, nested]});
        assert_eq!(read(&others.to_string()), others);
        assert_eq!(from_text::<Value>(r#"{"a\"#), None);
    }

    #[tokio::test]
    async fn no_text_is_unpacked_in_what_the_api_server_answers() {
        let server = |_: http::Request<Body>| {
            let said = json!({"metadata": {}, "spec": {SIGN: "[1]"}}).to_string();
            std::future::ready(Ok::<_, tower::BoxError>(http::Response::new(Body::from(said.into_bytes()))))
        };
        let client = readable(Client::new(tower::service_fn(server), "shop"));
        let set = Kind::StatefulSet.api(&client, "shop").get("orders").await.unwrap();
        assert_eq!(set.data["spec"], json!({CHANGED: "[1]"}));
    }

    /// Else whoever may write a `User` could keep it from being changed or deleted.
    #[tokio::test]
    async fn an_answer_is_read_however_deep_and_late_its_managed_fields_are() {
        let spec = json!({"brackets": format!("\"{}x{}", "[".repeat(200), "]".repeat(200))});
        let deep = format!("{}{{}}{}", r#"{"f:}":"#.repeat(1000), "}".repeat(1000));
        let late = json!({"manager": "kubectl", "time": "9999-12-31T23:59:59Z"});
        let metadata = json!({"managedFields": [{"fieldsV1": "DEEP"}, late]});
        let said = json!({"metadata": metadata, "spec": spec}).to_string().replace(r#""DEEP""#, &deep);
        let server = move |_: http::Request<Body>| {
            std::future::ready(Ok::<_, tower::BoxError>(http::Response::new(Body::from(said.clone().into_bytes()))))
        };
        let client = readable(Client::new(tower::service_fn(server), "shop"));
        let set = Kind::StatefulSet.api(&client, "shop").get("orders").await.unwrap();
        assert_eq!(set.data["spec"], spec);
        assert_eq!(set.metadata.managed_fields.unwrap()[1].manager.as_deref(), Some("kubectl"));
    }

    /// A Secret keeps its times as seconds: one that was sent as `9999-12-31T23:59:59-01:00` comes back with five digits.
    #[test]
    fn a_secret_is_read_whatever_the_years_of_its_managed_fields() {
        let times = ["2026-01-01T00:00:00Z", "10000-01-01T00:59:59Z", "-0001-12-31T23:00:00Z"];
        let fields = times.map(|time| json!({"time": time}));
        let metadata = json!({"labels": {"time": "9999-12-31"}, "managedFields": fields});
        let said = json!({"metadata": metadata, "data": {"time": "Z".repeat(24)}});
        let mut json = said.to_string().into_bytes();
        bring_within_bounds(&mut json);
        let secret: k8s_openapi::api::core::v1::Secret = serde_json::from_slice(&json).unwrap();
        let read = serde_json::to_value(secret).unwrap();
        for kept in ["/data", "/metadata/labels", "/metadata/managedFields/0"] {
            assert_eq!(read.pointer(kept), said.pointer(kept));
        }
    }
}
