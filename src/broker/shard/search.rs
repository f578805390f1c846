//! Matches a message against a search.

use ferrymq_core::Message;
use ferrymq_overseer::{Search, Translator};
use serde_json::Value;

/// Whether a message meets the conditions on its key, body and headers.
pub(super) fn matches(search: &Search, message: &Message, translator: &dyn Translator) -> bool {
    let headers = || translator.properties(message).remove("headers").unwrap_or_default();
    message.routing_key.as_str().contains(&search.routing_key)
        && (search.text.is_empty() || contains(&message.body, &search.text))
        && (search.header.is_empty() || has_header(&headers(), &search.header))
}

/// Takes linear time, whatever the body and the text are.
fn contains(body: &[u8], text: &str) -> bool {
    body.utf8_chunks().any(|chunk| chunk.valid().contains(text))
}

fn has_header(headers: &Value, condition: &str) -> bool {
    let (name, text) = condition.split_once('=').unwrap_or((condition, ""));
    headers.get(name).is_some_and(|value| match value {
        Value::String(value) => value.contains(text),
        other => other.to_string().contains(text),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_in_a_binary_body() {
        assert!(contains(b"\xff\xc3order-7\xfe", "order-7"));
        assert!(!contains(b"order\xff-7", "order-7"));
    }

    #[test]
    fn a_header_is_found_by_its_name_or_by_a_part_of_its_value() {
        let headers = serde_json::json!({"kind": "a=b", "x-death": [{"reason": "expired"}]});
        let found = ["kind", "kind=a=b", "x-death=expired", "kind=c", "kin"].map(|it| has_header(&headers, it));
        assert_eq!(found, [true, true, true, false, false]);
    }
}
