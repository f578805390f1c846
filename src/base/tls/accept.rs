//! Accepts TLS on a socket, with a timeout and a clear error for clients that do not speak TLS.

use std::{borrow::Borrow, io, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsAcceptor;

use crate::{Guarded, HANDSHAKE_BYTE};

/// Why a TLS connection was not established.
#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    /// The client does not speak TLS.
    #[error("it speaks no TLS, and TLS is spoken here")]
    Plain,
    /// The handshake timed out.
    #[error("its TLS handshake was not done within {} s", .0.as_secs_f32())]
    TimedOut(Duration),
    /// The client disconnected, or the negotiation failed.
    #[error("the TLS handshake failed: {0}")]
    Failed(#[from] io::Error),
}

/// Performs the handshake, with the timeout `limit`.
///
/// # Errors
///
/// [`AcceptError`].
pub async fn accept<T: AsyncRead + AsyncWrite + Borrow<TcpStream> + Unpin>(
    acceptor: &TlsAcceptor,
    socket: T,
    limit: Duration,
) -> Result<Guarded<T>, AcceptError> {
    let handshake = async {
        if !begins_with_tls(socket.borrow()).await? {
            return Err(AcceptError::Plain);
        }
        Ok(Guarded::accept(acceptor, socket).await?)
    };
    timeout(limit, handshake).await.unwrap_or(Err(AcceptError::TimedOut(limit)))
}

/// Returns whether the client starts with TLS. Waits for its first byte without consuming it. Has no timeout.
///
/// # Errors
///
/// The connection ended before the first byte.
async fn begins_with_tls(socket: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match socket.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first == [HANDSHAKE_BYTE]),
    }
}
