//! Heartbeats: section 4.2.7.

use std::task::{Context, Poll};

use tokio::time::Instant;

use crate::{connection::Connection, fault::Stop};

/// What a connection is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Waiting {
    /// For input. The client must send something in time.
    Input,
    /// For the broker. Reading may be paused, so the client cannot time out.
    Broker,
    /// For the client to read its output. It must make progress.
    Output,
}

impl<S, T> Connection<'_, S, T> {
    /// Sends a heartbeat when one is due. Returns `Ready` if the client has been silent for too long.
    pub(crate) fn poll_heartbeat(&mut self, cx: &mut Context<'_>, waiting: Waiting) -> Poll<Stop> {
        let (Some(interval), Some(sleep)) = (self.peer.heartbeat, &mut self.heartbeat) else { return Poll::Pending };
        while sleep.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            let (read, written) = (self.wire.last_read, self.wire.last_written);
            let silent_at = match waiting {
                Waiting::Input => Some(read + interval * 2),
                Waiting::Output => Some(read.max(written) + interval * 2),
                Waiting::Broker => None,
            };
            if silent_at.is_some_and(|at| at <= now) {
                return Poll::Ready(Stop::Silent);
            }
            let mut speak_at = written + interval / 2;
            if speak_at <= now {
                // If output is pending, the socket is full and a heartbeat would not get through.
                if self.wire.output.is_empty() {
                    self.wire.output.heartbeat();
                    // The next poll writes it.
                    cx.waker().wake_by_ref();
                }
                speak_at = now + interval / 2;
            }
            sleep.as_mut().reset(silent_at.map_or(speak_at, |at| at.min(speak_at)));
        }
        Poll::Pending
    }
}
