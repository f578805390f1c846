//! Reads a list batch by batch, and writes it as a JSON array without holding all of it.

use axum::{body::Body, http::StatusCode, response::Response};
use ferrymq_overseer::{Access, Answer, Error, Listing, Query, Result};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use serde_json::Value;

/// The size at which a piece of a body is sent, and other tasks get their turn.
const CHUNK_BYTES: usize = 32 << 10;

/// The pieces of a body.
pub(super) type Chunks = BoxStream<'static, Result<Vec<u8>>>;
/// Answers queries for one list.
pub(super) type Source = Box<dyn Fn(Query) -> Answer<'static, Batch> + Send + Sync>;

/// Builds a source that outlives its request.
pub(super) fn source<F>(
    access: &Access,
    fetch: impl FnOnce(Access, Query) -> F + Clone + Send + Sync + 'static,
) -> Source
where
    F: Future<Output = Result<Batch>> + Send + 'static,
{
    let access = access.clone();
    Box::new(move |query| Box::pin(fetch.clone()(access.clone(), query)))
}

/// A [`Listing`] whose rows become JSON one at a time, because they are ten times larger then.
pub(super) struct Batch {
    pub(super) rows: Box<dyn Iterator<Item = Value> + Send>,
    pub(super) total: u64,
    pub(super) matching: u64,
    pub(super) next: Option<String>,
    pub(super) silent: Vec<String>,
}

impl Batch {
    /// Turns each row of a listing into any number of objects.
    pub(super) fn new<T: Send + 'static, I>(listing: Listing<T>, write: impl FnMut(T) -> I + Send + 'static) -> Self
    where
        I: IntoIterator<Item = Value, IntoIter: Send> + 'static,
    {
        let Listing { rows, total, matching, next, silent } = listing;
        Self { rows: Box::new(rows.into_iter().flat_map(write)), total, matching, next, silent }
    }
}

/// The rows of a list that are not written yet.
pub(super) struct Rows {
    pub(super) batch: Batch,
    /// Where further batches come from.
    rest: Option<(Source, Query)>,
}

impl Rows {
    pub(super) fn of(rows: Vec<Value>) -> Self {
        let total = rows.len() as u64;
        Self { batch: Batch::new(Listing { rows, total, matching: total, ..Listing::default() }, Some), rest: None }
    }

    /// Reads the first batch.
    pub(super) async fn open(source: Source, query: Query) -> Result<Self> {
        Ok(Self { batch: source(query.clone()).await?, rest: Some((source, query)) })
    }

    async fn next(&mut self) -> Result<Option<Value>> {
        loop {
            if let Some(row) = self.batch.rows.next() {
                return Ok(Some(row));
            }
            let (Some(after), Some((source, query))) = (self.batch.next.take(), &self.rest) else { return Ok(None) };
            let batch = source(Query { after: Some(after), ..query.clone() }).await?;
            // The response's header has named only the brokers that were silent at first.
            if let Some(node) = batch.silent.iter().find(|node| !self.batch.silent.contains(node)) {
                return Err(Error::Unavailable(format!("broker {node} stopped answering")));
            }
            (self.batch.rows, self.batch.next) = (batch.rows, batch.next);
        }
    }

    /// Writes the rows as an array, each after `edit`. After an error nothing follows.
    pub(super) fn array(self, edit: Box<dyn Fn(Value) -> Value + Send>) -> Chunks {
        let chunks = stream::try_unfold(Some((self, edit, true)), |state| async move {
            let Some((mut rows, edit, mut is_first)) = state else { return Ok(None) };
            let mut chunk = if is_first { vec![b'['] } else { Vec::new() };
            while chunk.len() < CHUNK_BYTES {
                let Some(row) = rows.next().await? else {
                    chunk.push(b']');
                    return Ok(Some((chunk, None)));
                };
                if !std::mem::take(&mut is_first) {
                    chunk.push(b',');
                }
                serde_json::to_writer(&mut chunk, &edit(row)).map_err(|why| Error::Unavailable(why.to_string()))?;
            }
            tokio::task::yield_now().await;
            Ok(Some((chunk, Some((rows, edit, false)))))
        });
        chunks.boxed()
    }
}

/// Streams an object with the fields of `head`, of which there must be one, and some arrays.
pub(super) fn object_with(head: &Value, arrays: Vec<(&str, Chunks)>) -> Chunks {
    let text = |text: String| stream::iter([Ok(text.into_bytes())]).boxed();
    let mut open = head.to_string();
    open.pop();
    let mut parts = vec![text(open)];
    for (key, array) in arrays {
        parts.extend([text(format!(",\"{key}\":")), array]);
    }
    parts.push(text("}".to_owned()));
    stream::iter(parts).flatten().boxed()
}

/// Answers with a stream. At an error the server drops the connection without ending the body.
pub(super) fn respond(chunks: Chunks) -> Response {
    let chunks = chunks.inspect(|chunk| {
        if let Err(error) = chunk {
            tracing::warn!(%error, "a list of the management API was cut off");
        }
    });
    super::json_body(StatusCode::OK, Body::from_stream(chunks))
}
