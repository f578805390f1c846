//! Rendered pages that clients have not read yet. Their total memory is bounded by evicting the oldest, so that a
//! client that does not read cannot block others.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    task::{Context, Poll},
};

use hyper::body::{Body, Bytes, Frame, SizeHint};

/// The limit on the total bytes of all pages.
const MOST_BYTES: usize = 16 << 20;
/// This many pages are kept regardless of size: Prometheus often runs as two instances.
const LEAST: usize = 2;
/// The size of the chunks passed to a connection. They are copies, because a connection holds a chunk for as long as
/// its client likes.
const PIECE: usize = 16 << 10;

/// The text of a page. Empty once evicted.
type Text = Mutex<String>;

/// The pages that may still be read, with their sizes, oldest first.
#[derive(Default)]
pub(crate) struct Pages(Mutex<VecDeque<(Weak<Text>, usize)>>);

impl Pages {
    /// Keeps a page until it is read, or later ones need its memory.
    pub(crate) fn keep(&self, mut text: String) -> Page {
        text.shrink_to_fit();
        let (bytes, text) = (text.len(), Arc::new(Mutex::new(text)));
        let mut pages = locked(&self.0);
        pages.retain(|(text, _)| text.strong_count() > 0);
        pages.push_back((Arc::downgrade(&text), bytes));
        while pages.len() > LEAST && pages.iter().map(|(_, bytes)| bytes).sum::<usize>() > MOST_BYTES {
            if let Some(oldest) = pages.pop_front().and_then(|(text, _)| text.upgrade()) {
                *locked(&oldest) = String::new();
            }
        }
        Page { text, bytes, sent: 0 }
    }
}

/// A response body. If its page is evicted, the body fails and the connection closes.
pub(crate) struct Page {
    text: Arc<Text>,
    bytes: usize,
    sent: usize,
}

impl Body for Page {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.sent == self.bytes {
            return Poll::Ready(None);
        }
        let end = self.bytes.min(self.sent + PIECE);
        let piece = locked(&self.text).as_bytes().get(self.sent..end).map(Bytes::copy_from_slice);
        self.sent = end;
        Poll::Ready(Some(piece.map(Frame::data).ok_or_else(|| io::Error::other("the page was not read in time"))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact((self.bytes - self.sent) as u64)
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
