//! Writes a message as JSON, a piece at a time. Escaped as a whole, a body of 16 MiB could take six times as much.

use std::iter;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde_json::Value;

/// The bytes of a body in one piece. It is a multiple of 3, so that base64 pads only the last piece.
const PIECE_BYTES: usize = 24 << 10;

/// The pieces of a text, which are made as they are sent.
pub(crate) type Pieces = Box<dyn Iterator<Item = String> + Send>;

/// Returns the pieces of an object with `payload`, `payload_encoding` and `fields`, of which there must be one.
pub(crate) fn with_payload(fields: &Value, mut body: Bytes, prefers_text: bool) -> Pieces {
    let is_text = prefers_text && str::from_utf8(&body).is_ok();
    let mut head = fields.to_string();
    head.pop();
    head.extend([r#","payload_encoding":""#, if is_text { "string" } else { "base64" }, r#"","payload":""#]);
    let pieces = iter::from_fn(move || {
        let piece = body.chunks(PIECE_BYTES).next()?;
        let (length, encoded) = if is_text {
            // A character that is cut goes into the next piece.
            let text = piece.utf8_chunks().next()?.valid();
            let quoted = Value::from(text).to_string();
            (text.len(), quoted.strip_prefix('"')?.strip_suffix('"')?.to_owned())
        } else {
            (piece.len(), STANDARD.encode(piece))
        };
        body = body.slice(length..);
        Some(encoded)
    });
    Box::new(iter::once(head).chain(pieces).chain(["\"}".to_owned()]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn small_pieces_add_up_to_the_message() {
        for text in [String::new(), "€\0\"".repeat(PIECE_BYTES)] {
            for (encoding, payload) in [("string", text.clone()), ("base64", STANDARD.encode(&text))] {
                let pieces: Vec<String> =
                    with_payload(&json!({"number": 1}), text.clone().into(), encoding == "string").collect();
                assert!(pieces.iter().all(|piece| piece.len() <= 6 * PIECE_BYTES));
                let whole: Value = serde_json::from_str(&pieces.concat()).unwrap();
                assert_eq!(whole, json!({"number": 1, "payload_encoding": encoding, "payload": payload}));
            }
        }
    }
}
