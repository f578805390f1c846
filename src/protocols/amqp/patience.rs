//! Progress checks: a client may hold memory that others wait for only while it makes progress.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use ferrymq_core::Session;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, Sleep, sleep},
};

use crate::{
    connection::Connection,
    fault::{Code, Exception, Stop},
    unread::LITTLE,
};

/// The interval between progress checks.
const LOOK: Duration = Duration::from_secs(30);
/// The minimum progress per interval, in bytes: received for an incomplete message, or written for pending output.
const LEAST: u64 = 64 * 1024;
/// The number of consecutive checks in which too little input is excused because reading was paused, though the broker
/// did not block the client. A client can cause such pauses itself, by its requests or by not reading.
const EXCUSES: u32 = 4;

/// The state at the last progress check.
#[derive(Debug, Default)]
pub(crate) struct Patience {
    next: Option<Pin<Box<Sleep>>>,
    /// The total bytes written to the client by then, if much output was pending.
    written: Option<u64>,
    /// Reading was paused at some point since, so missing input may already be on its way.
    pub(crate) was_deaf: bool,
    /// The number of consecutive checks with that excuse while others waited for memory.
    excuses: u32,
    /// The client has many unsettled deliveries, or some may be held back for it.
    pub(crate) keeps_many: bool,
}

/// Returns the error that disconnects a client that does not finish its messages.
pub(crate) fn unfinished() -> Exception {
    let sentence = "a message was begun and not finished in time, while memory is short; publish it again";
    Exception::new(Code::ConnectionForced, sentence)
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Whether the client holds memory that others may wait for.
    fn keeps_memory(&self) -> bool {
        self.wire.output.len() > LITTLE || self.incoming.taken() > 0 || self.patience.keeps_many
    }

    /// Runs the periodic progress check. Returns `Ready` if the client has stalled while others wait for memory.
    pub(crate) fn poll_patience(&mut self, cx: &mut Context<'_>) -> Poll<Stop> {
        if self.patience.next.is_none() && !self.keeps_memory() {
            return Poll::Pending;
        }
        let mut next = self.patience.next.take().unwrap_or_else(|| Box::pin(sleep(LOOK)));
        while next.as_mut().poll(cx).is_ready() {
            if let Some(stop) = self.look() {
                return Poll::Ready(stop);
            }
            // Deliveries that were held back for lack of memory may now be ready to write.
            cx.waker().wake_by_ref();
            if !self.keeps_memory() {
                return Poll::Pending;
            }
            next.as_mut().reset(Instant::now() + LOOK);
        }
        self.patience.next = Some(next);
        Poll::Pending
    }

    /// Runs one progress check. Returns the reason to disconnect the client, if any.
    fn look(&mut self) -> Option<Stop> {
        let (takes, sends, settles) = (self.takes(), self.sends(), self.settles());
        let is_short = self.peer.memory.is_short();
        if is_short && !takes && self.is_unread_in_the_way() {
            Some(Stop::Stuck)
        } else if is_short && !sends {
            Some(unfinished().into())
        } else {
            settles.err().map(Into::into)
        }
    }

    /// Whether freeing the client's unread output would help those waiting for memory. Window memory does not help
    /// those who wait for the main budget, and their wait may be due to a full disk that this client is about to empty.
    fn is_unread_in_the_way(&self) -> bool {
        self.peer.memory.is_process_short() || self.unread.is_of_budget(self.wire.output.len(), self.wire.written)
    }

    /// Whether the client is reading its output.
    fn takes(&mut self) -> bool {
        let written = Some(self.wire.written).filter(|_| self.wire.output.len() > LITTLE);
        let before = std::mem::replace(&mut self.patience.written, written);
        before.zip(written).is_none_or(|(before, now)| now - before >= LEAST)
    }

    /// Whether the client makes progress on its incomplete messages.
    fn sends(&mut self) -> bool {
        let was_deaf = std::mem::take(&mut self.patience.was_deaf);
        let mut goes_on = self.came_of_frame().is_none_or(|came| came >= LEAST);
        for channel in self.channels.open() {
            let content = channel.incoming.as_mut().and_then(|incoming| incoming.content.as_mut());
            let Some(content) = content.filter(|content| content.gathered() > 0) else { continue };
            let now = content.gathered();
            goes_on &= content.seen.replace(now).is_none_or(|before| now - before >= LEAST);
        }
        if goes_on || !self.peer.memory.is_short() {
            self.patience.excuses = 0;
        } else if !self.is_held_back() {
            self.patience.excuses += 1;
        }
        goes_on || (was_deaf && self.patience.excuses <= EXCUSES)
    }
}
