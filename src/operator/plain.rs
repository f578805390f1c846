//! JSON that others wrote, read as it stands. `Value` does not do that: it takes an object whose first key is
//! `$serde_json::private::RawValue` for one of its own, and fails where that holds no JSON; where it does, that is
//! unpacked, however often it is nested. Types of Kubernetes have a `Value` within, so for them the key is changed beforehand.

use std::{collections::BTreeMap, fmt};

use kube::{Client, client::Body};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value};

const SIGN: &str = "$serde_json::private::RawValue";

/// A text that others may have written, where it is such JSON.
pub(crate) fn from_text<T: DeserializeOwned>(text: &str) -> Option<T> {
    let mut json = text.as_bytes().to_vec();
    change_signs(&mut json);
    serde_json::from_slice(&json).ok()
}

/// The same client, in whose answers no key is that sign. Not for watches: each answer is read to its end first.
pub(crate) fn without_signs(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let ask = move |request: http::Request<Body>| {
        let client = client.clone();
        async move {
            let (head, body) = client.send(request).await?.into_parts();
            let mut json = Vec::<u8>::from(body.collect_bytes().await?);
            change_signs(&mut json);
            Ok::<_, kube::Error>(http::Response::from_parts(head, Body::from(json)))
        }
    };
    Client::new(tower::service_fn(ask), namespace)
}

/// Gives each key that is the sign another last character, also where it is written with escapes.
fn change_signs(json: &mut [u8]) {
    // Hardly any has the sign, or an escape that it can be written with: that is quicker to tell than where its keys are.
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
            // A digit, as it may be the end of an escape.
            passed[end - 1] = b'0';
        }
        rest = after;
    }
}

/// Where the quotes around the first text are.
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

/// The fields of an object, whatever keys there are in them.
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
        let client = without_signs(Client::new(tower::service_fn(server), "shop"));
        let set = Kind::StatefulSet.api(&client, "shop").get("orders").await.unwrap();
        assert_eq!(set.data["spec"], json!({CHANGED: "[1]"}));
    }
}
