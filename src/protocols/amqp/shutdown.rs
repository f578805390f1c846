//! Graceful shutdown: a client's work in flight finishes before the client is disconnected.
//!
//! Deliveries have already stopped by then. The client settles what it holds, which would otherwise be redelivered. If
//! it supports `connection.blocked`, it is asked to stop publishing, so that every publish is confirmed before the
//! connection closes.

use std::{pin::Pin, time::Duration};

use ferrymq_core::Session;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
    time::{Instant, Sleep, sleep_until, timeout},
};

use crate::{
    channel::Channel,
    codec::ConnectionBlocked,
    connection::Connection,
    fault::{Exception, Stop},
};

/// The maximum time to wait for a client.
const PATIENCE: Duration = Duration::from_secs(1);
/// A client with nothing in flight is disconnected after being silent for this long.
const QUIET: Duration = Duration::from_millis(20);

/// Completes when the shutdown begins.
pub(crate) async fn begun(mut shutdown: watch::Receiver<bool>) {
    if shutdown.wait_for(|stop| *stop).await.is_err() {
        // The sender is gone, so no shutdown can be signalled.
        std::future::pending::<()>().await;
    }
}

/// Returns the timer after which a client is disconnected, even with work in flight.
pub(crate) fn deadline() -> Pin<Box<Sleep>> {
    Box::pin(sleep_until(Instant::now() + PATIENCE))
}

/// Returns the error that clients are disconnected with on shutdown.
pub(crate) fn exception() -> Exception {
    Exception::forced("shutdown")
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Serves the client until it has nothing in flight.
    pub(crate) async fn shut_down_gracefully(&mut self) -> Stop {
        let mut told = !self.peer.blocked;
        loop {
            if let Err(stop) = self.serve_frames().await {
                return stop;
            }
            // Block only once all is settled: some clients send nothing while blocked, not even acknowledgements.
            if !told
                && !self.any(|channel| channel.unsettled.len() > 0)
                && self.any(|channel| channel.confirms.is_some())
            {
                told = true;
                self.block(ConnectionBlocked { reason: "this broker stops; others go on".into() });
            }
            match timeout(QUIET, self.read()).await {
                Ok(Err(stop)) => return stop,
                Ok(Ok(())) => {}
                Err(_) if self.has_waiting() || self.any(Channel::has_under_way) => {}
                Err(_) => return exception().into(),
            }
        }
    }

    fn any(&mut self, is: impl Fn(&Channel) -> bool) -> bool {
        self.channels.open().any(|channel| is(channel))
    }
}
