//! Downloads. They are attachments without a type, so a browser never renders what a publisher wrote.

use axum::{
    body::Body,
    http::header::{CONTENT_DISPOSITION, CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use ferrymq_overseer::{Access, Browse, Browsed, Error, MAX_ROWS, Result, Role, StoredMessage};
use futures::{TryStreamExt, stream};
use serde_json::json;

use super::{message, messages::search, url::object};
use crate::{
    Request,
    payload::{Pieces, with_payload},
};

/// No body is longer than this.
const WHOLE: usize = u32::MAX as usize;

fn attachment(file: &str, content: Response) -> Response {
    let disposition = format!("attachment; filename=\"{file}\"");
    ([(CONTENT_TYPE, "application/octet-stream"), (CONTENT_DISPOSITION, &disposition)], content).into_response()
}

pub(super) async fn definitions(request: &Request) -> Result<Response> {
    request.access.require(Role::Administrator)?;
    let response = crate::api::export_definitions(request).await;
    Ok(if response.status().is_success() { attachment("definitions.json", response) } else { response })
}

pub(super) async fn body(request: &Request) -> Result<Response> {
    let message = message::read(request, WHOLE).await?;
    Ok(attachment(&format!("message-{}.bin", message.number), message.body.into_response()))
}

/// Streams the messages that match a search as JSON Lines, oldest first.
pub(super) async fn messages(request: &Request) -> Result<Response> {
    let (access, (vhost, name)) = (request.access.clone(), object(request));
    let wanted = Browse { limit: MAX_ROWS, body_bytes: WHOLE, search: search(request)?, ..Browse::default() };
    let newest = Browse { newest_first: true, limit: 1, ..Browse::default() };
    let Browsed { messages, incarnation, .. } = access.browse(vhost, name, &newest).await?;
    access.note("message.export", &format!("queue '{name}' in vhost '{vhost}'"), "as JSON Lines");
    let last = messages.first().map(|message| message.number);
    let export = MessageExport { access, vhost: vhost.to_owned(), queue: name.to_owned(), incarnation, wanted, last };
    let lines = stream::try_unfold(export, MessageExport::next)
        .map_ok(|pieces| stream::iter(pieces.map(Ok::<String, Error>)))
        .try_flatten();
    Ok(attachment("messages.jsonl", Body::from_stream(lines).into_response()))
}

struct MessageExport {
    access: Access,
    vhost: String,
    queue: String,
    incarnation: String,
    wanted: Browse,
    /// The newest message at the start, so that the export of a growing queue ends. `None` once it has ended.
    last: Option<u64>,
}

impl MessageExport {
    /// An error breaks the download off, so that a part is not taken for the whole.
    async fn next(mut self) -> Result<Option<(Pieces, Self)>> {
        let Some(last) = self.last else { return Ok(None) };
        let found = self.access.browse(&self.vhost, &self.queue, &self.wanted).await?;
        if found.incarnation != self.incarnation {
            return Err(Error::NotFound("the queue was deleted during the export".to_owned()));
        }
        self.wanted.from = found.next.filter(|next| *next <= last);
        self.last = self.wanted.from.and(self.last);
        let lines: Pieces =
            Box::new(found.messages.into_iter().filter(move |message| message.number <= last).flat_map(line));
        Ok(Some((lines, self)))
    }
}

/// The fields have the names that the management API takes for a publish.
fn line(message: StoredMessage) -> Pieces {
    // JSON takes six bytes for a control character.
    let prefers_text = !message.body.iter().any(|byte| *byte < b' ' && !byte.is_ascii_whitespace());
    let fields = json!({
        "number": message.number,
        "stored_at": message.stored_at,
        "exchange": message.exchange,
        "routing_key": message.routing_key,
        "properties": message.properties,
    });
    Box::new(with_payload(&fields, message.body, prefers_text).chain(["\n".to_owned()]))
}
