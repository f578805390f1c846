//! The lifecycle of a connection, from the accepted socket to the close.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Buf;
use ferrymq_core::{Broker, Work};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
    time::timeout,
};

use crate::{
    Settings,
    codec::{ConnectionClose, ConnectionCloseOk, FrameKind, MINIMUM_FRAME_BYTES},
    connection::{Connection, Shutdown},
    fault::{Exception, Stop},
    handshake, shutdown,
    wire::Wire,
};

/// How long a client may take to disconnect after it is asked to.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How a client has reached the broker.
#[derive(Debug, Clone, Copy)]
pub struct Transport {
    /// The client's address.
    pub peer: SocketAddr,
    /// The local address of the accepted socket.
    pub local: SocketAddr,
    /// The socket is encrypted.
    pub tls: bool,
}

impl Transport {
    /// Describes an unencrypted stream without a local address, such as one in memory.
    #[must_use]
    pub fn unbound(peer: SocketAddr) -> Self {
        Self { peer, local: (Ipv4Addr::UNSPECIFIED, 0).into(), tls: false }
    }
}

/// Serves one client until either side closes the connection. If `shutdown` becomes true, the client is notified and
/// disconnected. Errors are logged here.
pub async fn serve<B: Broker, T: AsyncRead + AsyncWrite + Unpin + Send>(
    broker: B,
    socket: T,
    peer: SocketAddr,
    settings: Arc<Settings>,
    shutdown: watch::Receiver<bool>,
) {
    serve_watched(broker, socket, |_| false, Transport::unbound(peer), settings, shutdown).await;
}

/// Like `serve`, but `has_gone` detects that the client has disconnected even if unread input remains. Reading pauses
/// while much is queued behind a client's requests, so a disconnect would otherwise go unnoticed.
pub async fn serve_watched<B: Broker, T: AsyncRead + AsyncWrite + Unpin + Send>(
    broker: B,
    socket: T,
    has_gone: fn(&T) -> bool,
    transport: Transport,
    settings: Arc<Settings>,
    shutdown: watch::Receiver<bool>,
) {
    let (peer, frame_max) = (transport.peer, settings.frame_max);
    let mut wire = Wire::new(socket, has_gone);
    let opened = {
        // Boxed, so that its memory is freed afterwards.
        let handshake = Box::pin(handshake::run(&broker, &mut wire, &transport, &settings, &shutdown));
        let handshake = timeout(settings.handshake_timeout, handshake);
        // On shutdown, a client in mid-handshake gets time to reach the step at which it is notified.
        let let_go = async {
            shutdown::begun(shutdown.clone()).await;
            shutdown::deadline().await;
        };
        tokio::select! {
            done = handshake => done.unwrap_or(Err(Stop::Silent)),
            () = let_go => Err(Stop::Unwelcome),
        }
    };
    let mut is_logged = true;
    let ((mut wire, memory), stop, frame_max) = match opened {
        Ok(opened) => {
            tracing::debug!(%peer, user = %opened.peer.user, vhost = %opened.peer.virtual_host, "connection open");
            wire.welcome(settings.memory_of_input.part_of(peer.ip()).share(Work::Reading));
            let session = opened.session;
            let shutdown: Shutdown = Box::pin(shutdown::begun(shutdown));
            let mut connection = Connection::new(&session, wire, opened.peer, settings, opened.events, shutdown);
            let stop = connection.serve().await;
            if matches!(stop, Stop::Exception(_)) {
                // An application that pauses while blocked would stay paused on its next connection. This is written
                // together with `connection.close`, so there is hardly time to publish between the two.
                connection.unblock();
            }
            // The session is dropped before the client is told that all is closed.
            (connection.release(&stop), stop, frame_max)
        }
        Err(stop) => {
            is_logged = settings.failed_handshakes.is_news(peer.ip(), &reason(&stop));
            // Unauthenticated clients keep the small frame limit to the end: nothing larger is expected from them.
            ((wire, Some(settings.memory.share(Work::Reading))), stop, MINIMUM_FRAME_BYTES)
        }
    };
    if is_logged {
        log(peer, &stop);
    }
    // A client gets no close reason if it left so much output unread that there is no memory for it.
    if let Some(_memory) = memory {
        // An unresponsive client must not keep the connection open.
        let _ = timeout(CLOSE_TIMEOUT, close(&mut wire, stop, frame_max)).await;
    }
}

async fn close<T: AsyncRead + AsyncWrite + Unpin>(wire: &mut Wire<T>, stop: Stop, frame_max: u32) -> Result<(), Stop> {
    // From here on, frames reserve nothing from the budget.
    let left = wire.pass_over(frame_max);
    match stop {
        Stop::Exception(exception) => close_with(wire, exception, frame_max, left).await,
        Stop::ClosedByClient => {
            wire.output.method(0, ConnectionCloseOk {});
            wire.flush().await?;
            Ok(wire.shut_down().await?)
        }
        Stop::Unwelcome | Stop::CutShort => Ok(wire.shut_down().await?),
        Stop::Gone | Stop::Silent | Stop::Stuck | Stop::Socket(_) => Ok(()),
    }
}

/// Sends the exception and waits until the client has seen it: closing the socket while the client is still sending
/// would lose the message. `left` is the number of bytes still to come of a frame that is being skipped.
async fn close_with<T: AsyncRead + AsyncWrite + Unpin>(
    wire: &mut Wire<T>,
    exception: Exception,
    frame_max: u32,
    mut left: usize,
) -> Result<(), Stop> {
    let (class_id, method_id) = exception.method;
    let reply_code = exception.code.number();
    let close = ConnectionClose { reply_code, reply_text: exception.text().into(), class_id, method_id };
    wire.output.method(0, close);
    wire.flush().await?;
    let mut is_answered = false;
    loop {
        while left > 0 {
            wire.read().await?;
            let came = left.min(wire.input().len());
            wire.input().advance(came);
            left -= came;
        }
        match wire.next_frame(frame_max) {
            Ok(Some(frame)) if (frame.kind, frame.channel) == (FrameKind::Method, 0) => {
                // Decode nothing and answer only one close, or an unauthenticated client could cause much work with few
                // bytes.
                if frame.payload.starts_with(&ConnectionCloseOk::PREFIX) {
                    break;
                }
                // Both ends closed at the same time.
                if frame.payload.starts_with(&ConnectionClose::PREFIX) && !is_answered {
                    is_answered = true;
                    wire.output.method(0, ConnectionCloseOk {});
                    wire.flush().await?;
                }
            }
            Ok(Some(_)) => {}
            Ok(None) => {
                left = wire.pass_over(frame_max);
                if left == 0 {
                    wire.read().await?;
                }
            }
            // The framing is broken: discard input until the client disconnects.
            Err(_) => {
                wire.input().clear();
                wire.read().await?;
            }
        }
    }
    Ok(wire.shut_down().await?)
}

/// Returns the text that distinguishes one handshake failure from another.
fn reason(stop: &Stop) -> String {
    match stop {
        Stop::Exception(exception) => exception.text(),
        Stop::Socket(error) => error.to_string(),
        other => format!("{other:?}"),
    }
}

fn log(peer: SocketAddr, stop: &Stop) {
    match stop {
        Stop::Exception(exception) => tracing::info!(%peer, "closing a connection: {}", exception.text()),
        Stop::ClosedByClient => tracing::debug!(%peer, "connection closed by its client"),
        Stop::CutShort => tracing::warn!(
            %peer,
            "a client closed its connection, and what it sent before waited too long, as for a full disk: that is dropped, and \
             the close is not answered"
        ),
        Stop::Gone => tracing::info!(%peer, "the client closed the socket without closing the connection"),
        Stop::Unwelcome => tracing::info!(%peer, "the client was not let in"),
        Stop::Silent => tracing::info!(%peer, "nothing was heard from the client for too long"),
        Stop::Stuck => tracing::warn!(
            %peer,
            "closing a connection: its client does not read what it was sent, and others wait for the memory that this takes"
        ),
        Stop::Socket(error) => tracing::info!(%peer, %error, "the connection broke"),
    }
}
