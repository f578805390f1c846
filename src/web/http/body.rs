//! Ties a permit to a response.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};

/// hyper drops a body as soon as it has taken the last frame, however large, so it gets small ones.
const FRAME_BYTES: usize = 32 << 10;

/// Returns a body that drops `permit` when nearly all of it is sent, or the connection ends.
pub fn hold_until_sent(body: Body, permit: Box<dyn Send>) -> Body {
    Body::new(PermittedBody { body, rest: Bytes::new(), _permit: permit })
}

struct PermittedBody {
    body: Body,
    rest: Bytes,
    _permit: Box<dyn Send>,
}

impl HttpBody for PermittedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) if frame.is_data() => self.rest = frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            }
        }
        let length = self.rest.len().min(FRAME_BYTES);
        // A slice would keep the whole answer in memory.
        Poll::Ready(Some(Ok(Frame::data(Bytes::copy_from_slice(&self.rest.split_to(length))))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.body.size_hint().exact();
        length.map(|length| SizeHint::with_exact(length + self.rest.len() as u64)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn a_body_keeps_its_length_and_holds_its_permit_until_it_is_read() {
        let (permit, text) = (Arc::new(()), "abc".repeat(FRAME_BYTES + 1));
        let body = hold_until_sent(Body::from(text.clone()), Box::new(permit.clone()));
        assert_eq!((body.size_hint().exact(), Arc::strong_count(&permit)), (Some(text.len() as u64), 2));
        assert_eq!(axum::body::to_bytes(body, usize::MAX).await.unwrap(), text);
        assert_eq!(Arc::strong_count(&permit), 1);
    }
}
