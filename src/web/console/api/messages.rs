//! Publishing and getting messages.

use std::iter::once;

use axum::http::StatusCode;
use base64::{Engine, prelude::BASE64_STANDARD};
use ferrymq_overseer::{Browse, Draft, Fetched, MAX_ROWS, Result};
use futures::{StreamExt, stream};

use super::{Call, Reply, json, source};
use crate::{
    definitions::{Entry, object},
    payload::{Pieces, with_payload},
};

fn draft(entry: Entry) -> Result<Draft> {
    let payload = entry.required("payload")?;
    let body = match entry.text("payload_encoding")? {
        None | Some("string") => payload.into_bytes(),
        Some("base64") => {
            let unwrapped = payload.replace(['\r', '\n'], "");
            BASE64_STANDARD.decode(unwrapped).map_err(|_| Entry::wrong("payload", "valid base64"))?
        }
        Some(_) => return Err(Entry::wrong("payload_encoding", "string or base64")),
    };
    Ok(Draft {
        exchange: entry.required("exchange")?,
        routing_key: entry.required("routing_key")?,
        properties: entry.table("properties")?,
        body: body.into(),
    })
}

pub(super) async fn publish(call: &Call) -> Reply {
    let routed = call.access.publish(call.part("vhost"), draft(call.entry()?)?).await?;
    Ok(json(StatusCode::OK, &object! { "routed": routed }))
}

fn size(entry: &Entry, key: &str) -> Result<Option<usize>> {
    entry.integer(key)?.map(|number| usize::try_from(number).map_err(|_| Entry::wrong(key, "0 or more"))).transpose()
}

pub(super) async fn get(call: &Call) -> Reply {
    // Nothing may be refused after messages have been removed.
    let (entry, vhost, queue) = (call.entry()?, call.part("vhost"), call.part("queue"));
    let count = size(&entry, "count")?.ok_or_else(|| Entry::missing("count"))?.min(MAX_ROWS);
    let body_bytes = size(&entry, "truncate")?.unwrap_or(usize::MAX);
    let prefers_text = match entry.text("encoding")? {
        None | Some("auto") => true,
        Some("base64") => false,
        Some(_) => return Err(Entry::wrong("encoding", "auto or base64")),
    };
    let rows: Vec<Fetched> = match entry.required("ackmode")?.as_str() {
        "ack_requeue_true" | "reject_requeue_true" => {
            let found =
                call.access.browse(vhost, queue, &Browse { limit: count, body_bytes, ..Browse::default() }).await?;
            let numbered = found.messages.into_iter().take(count).zip(1..);
            numbered.map(|(message, nth)| Fetched { message, remaining: found.total.saturating_sub(nth) }).collect()
        }
        "ack_requeue_false" => call.access.fetch(vhost, queue, count, false).await?,
        "reject_requeue_false" => call.access.fetch(vhost, queue, count, true).await?,
        _ => {
            let modes = "ack_requeue_true, reject_requeue_true, ack_requeue_false or reject_requeue_false";
            return Err(Entry::wrong("ackmode", modes));
        }
    };
    let rows = rows.into_iter().enumerate().flat_map(move |(nth, it)| {
        (nth > 0).then(|| ",".to_owned()).into_iter().chain(row(it, body_bytes, prefers_text))
    });
    let pieces = once("[".to_owned()).chain(rows).chain(once("]".to_owned()));
    Ok(source::respond(stream::iter(pieces).map(|piece| Ok(piece.into_bytes())).boxed()))
}

fn row(Fetched { mut message, remaining }: Fetched, body_bytes: usize, prefers_text: bool) -> Pieces {
    message.body.truncate(body_bytes);
    let fields = object! {
        "payload_bytes": message.body_bytes,
        "properties": message.properties,
        "message_count": remaining,
        "redelivered": message.redelivered,
        "exchange": message.exchange,
        "routing_key": message.routing_key,
    };
    with_payload(&fields, message.body, prefers_text)
}
