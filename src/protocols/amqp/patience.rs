//! How long a client may keep memory that others wait for: what it keeps has to move meanwhile.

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

/// How often it is looked whether it does.
const LOOK: Duration = Duration::from_secs(30);
/// Bytes that have come by then at least, of what is not whole, and gone, of what waits.
const LEAST: u64 = 64 * 1024;
/// So many times in a row less may have come where the client was not listened to, and not held back either: it can see to
/// that itself, by what it asks and by what it does not take.
const EXCUSES: u32 = 4;

/// What there was when it was looked last.
#[derive(Debug, Default)]
pub(crate) struct Patience {
    next: Option<Pin<Box<Sleep>>>,
    /// Bytes that had been written to the client, where much waited for it.
    written: Option<u64>,
    /// The client was not listened to at all times since: what it did not send may be on its way.
    pub(crate) was_deaf: bool,
    /// How often in a row that was its excuse, while others waited.
    excuses: u32,
    /// It keeps many deliveries unsettled, or some may be held for it.
    pub(crate) keeps_many: bool,
}

/// Why a client is let go that does not finish its messages.
pub(crate) fn unfinished() -> Exception {
    let sentence = "a message was begun and not finished in time, while memory is short; publish it again";
    Exception::new(Code::ConnectionForced, sentence)
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Whether the client keeps anything that others may wait for.
    fn keeps_memory(&self) -> bool {
        self.wire.output.len() > LITTLE || self.incoming.taken() > 0 || self.patience.keeps_many
    }

    /// Looks every so often whether what the client keeps moves. Ready where it does not, and others wait for memory.
    pub(crate) fn poll_patience(&mut self, cx: &mut Context<'_>) -> Poll<Stop> {
        if self.patience.next.is_none() && !self.keeps_memory() {
            return Poll::Pending;
        }
        let mut next = self.patience.next.take().unwrap_or_else(|| Box::pin(sleep(LOOK)));
        while next.as_mut().poll(cx).is_ready() {
            if let Some(stop) = self.look() {
                return Poll::Ready(stop);
            }
            // What was held for want of memory may be there to be written now.
            cx.waker().wake_by_ref();
            if !self.keeps_memory() {
                return Poll::Pending;
            }
            next.as_mut().reset(Instant::now() + LOOK);
        }
        self.patience.next = Some(next);
        Poll::Pending
    }

    /// Notes what there is by now, and gives why the client is let go, where it is.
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

    /// Whether those who wait would gain by what the client has not taken. Windows are nothing to who waits for the budget, and
    /// that may be for a full disk, which this client is about to empty.
    fn is_unread_in_the_way(&self) -> bool {
        self.peer.memory.is_process_short() || self.unread.is_of_budget(self.wire.output.len(), self.wire.written)
    }

    /// Whether the client takes what it is sent.
    fn takes(&mut self) -> bool {
        let written = Some(self.wire.written).filter(|_| self.wire.output.len() > LITTLE);
        let before = std::mem::replace(&mut self.patience.written, written);
        before.zip(written).is_none_or(|(before, now)| now - before >= LEAST)
    }

    /// Whether the client goes on with the messages that it has begun.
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
