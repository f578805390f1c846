//! A client socket that limits kernel buffering and reads until the client has logged in.
//!
//! Linux grows a socket's buffer to megabytes when much is read from it. An unauthenticated client can fill that buffer
//! while the broker is not reading: after it has sent all that it may, or while its password check waits. Setting the
//! size disables this growth for good, so it is set only if the buffer has grown. Unread data never closes a
//! connection: it may be publishes that follow a correct password.

use std::{
    borrow::Borrow,
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use ferrymq_admin_api::Lent;
use rustix::net::sockopt;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

/// An ordinary login, including TLS, takes fewer bytes than this. Its buffer size is left to the kernel.
const ORDINARY_BYTES: usize = 16 << 10;
/// A client that sends this many bytes without logging in is disconnected. Only TLS padding can reach it: 64 records of
/// the maximum size.
const MOST_BYTES: usize = 1 << 20;
/// The buffer size for a client that logs in after its buffer was capped, as far as the kernel allows
/// (`net.core.rmem_max`).
const LARGE_BUFFER: usize = 4 << 20;

/// The socket of a client, beneath TLS.
pub(crate) struct Wary {
    socket: Lent,
    stranger: Option<Stranger>,
}

struct Stranger {
    has_logged_in: Arc<AtomicBool>,
    /// Bytes that were read.
    read: usize,
    /// The initial size of the receive buffer in bytes.
    buffer: usize,
    is_held_small: bool,
}

impl Wary {
    /// Wraps a socket that has not been read from yet.
    pub(crate) fn new(socket: Lent, has_logged_in: Arc<AtomicBool>) -> Self {
        let buffer = sockopt::socket_recv_buffer_size(socket.socket()).unwrap_or(usize::MAX);
        Self { socket, stranger: Some(Stranger { has_logged_in, read: 0, buffer, is_held_small: false }) }
    }

    /// Returns the underlying socket.
    pub(crate) fn lent(&self) -> &Lent {
        &self.socket
    }
}

fn set_buffer(socket: &TcpStream, bytes: usize) {
    // Linux doubles the requested size. A broken socket reports its error on the next use.
    let _ = sockopt::set_socket_recv_buffer_size(socket, bytes / 2);
}

impl AsyncRead for Wary {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { socket, stranger } = self.get_mut();
        let known = stranger.take_if(|stranger| stranger.has_logged_in.load(Ordering::Relaxed));
        if known.is_some_and(|known| known.is_held_small) {
            set_buffer(socket.socket(), LARGE_BUFFER);
        }
        let Some(stranger) = stranger else { return Pin::new(socket).poll_read(cx, buf) };
        if stranger.read >= MOST_BYTES {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, "it has sent a MiB and not logged in")));
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut *socket).poll_read(cx, buf))?;
        stranger.read += buf.filled().len() - before;
        if stranger.read > ORDINARY_BYTES
            && sockopt::socket_recv_buffer_size(socket.socket()).is_ok_and(|bytes| bytes > stranger.buffer)
        {
            set_buffer(socket.socket(), stranger.buffer);
            stranger.is_held_small = true;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wary {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

impl Borrow<TcpStream> for Wary {
    fn borrow(&self) -> &TcpStream {
        self.socket.socket()
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use ferrymq_admin_api::Accepted;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    const FIRST_BUFFER: usize = 160 << 10;

    async fn connected(has_logged_in: &Arc<AtomicBool>) -> (TcpStream, Accepted, Wary) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.set_nodelay(true).unwrap();
        let (socket, _) = listener.accept().await.unwrap();
        set_buffer(&socket, FIRST_BUFFER);
        let (accepted, lent) = Accepted::new(socket);
        (client, accepted, Wary::new(lent, has_logged_in.clone()))
    }

    /// Sends the bytes of an ordinary login, and reads them. Gives the size of the buffer then.
    async fn pass(client: &mut TcpStream, wary: &mut Wary) -> io::Result<usize> {
        let mut bytes = vec![0; ORDINARY_BYTES];
        client.write_all(&bytes).await.unwrap();
        wary.read_exact(&mut bytes).await?;
        Ok(sockopt::socket_recv_buffer_size(wary.lent().socket()).unwrap())
    }

    #[tokio::test]
    async fn the_buffer_of_a_stranger_that_sends_much_is_small_until_it_logs_in() {
        let has_logged_in = Arc::new(AtomicBool::new(false));
        let (mut client, _accepted, mut wary) = connected(&has_logged_in).await;
        // As the system does, at a time of its own.
        set_buffer(wary.lent().socket(), 2 * FIRST_BUFFER);
        assert_eq!(pass(&mut client, &mut wary).await.unwrap(), 2 * FIRST_BUFFER);
        assert_eq!(pass(&mut client, &mut wary).await.unwrap(), FIRST_BUFFER);
        has_logged_in.store(true, Ordering::Relaxed);
        assert!(pass(&mut client, &mut wary).await.unwrap() > 2 * FIRST_BUFFER);
    }

    #[tokio::test]
    async fn only_who_has_logged_in_is_read_without_end() {
        for is_known in [false, true] {
            let (mut client, _accepted, mut wary) = connected(&Arc::new(AtomicBool::new(is_known))).await;
            for _ in 0..MOST_BYTES / ORDINARY_BYTES {
                assert_eq!(pass(&mut client, &mut wary).await.unwrap(), FIRST_BUFFER);
            }
            assert_eq!(pass(&mut client, &mut wary).await.is_ok(), is_known);
        }
    }
}
