//! The socket of an accepted connection. The kernel buffers little for it, and nothing once its permit is released.
//!
//! After a plain close, the kernel keeps a socket for minutes, with all data that the client has not read. That uses
//! the container's memory, and nothing counts such sockets. So the code that serves a connection only gets a [`Lent`]
//! socket, and the holder of its permit ends it: [`Accepted::drain`] while it holds the permit, then always
//! [`Accepted::close`].

use std::{
    borrow::Borrow,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, Interest, ReadBuf},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    time::timeout,
};

/// The limit on unsent bytes that the kernel buffers for a client. Further data waits in the process, where it is
/// bounded; the kernel would buffer megabytes. The limit does not slow down a single connection.
#[cfg(target_os = "linux")]
const NOT_SENT: u32 = 128 * 1024;

/// How long a client has to receive the remaining data after the last write.
const DRAIN_LIMIT: Duration = Duration::from_secs(30);

/// The handle that ends a connection. If it is only dropped, as when the process stops, the kernel keeps sending.
#[derive(Debug)]
pub struct Accepted(OwnedWriteHalf);

impl Accepted {
    /// Returns a handle to end the connection and a handle to serve it. Writes are sent without delay.
    pub fn new(socket: TcpStream) -> (Self, Lent) {
        // Errors are ignored: a system without these options does without them, and a broken socket fails when it is
        // used.
        let _ = socket.set_nodelay(true);
        #[cfg(target_os = "linux")]
        let _ = SockRef::from(&socket).set_tcp_notsent_lowat(NOT_SENT);
        // Either half gives access to the whole socket. Dropping the write half shuts it down.
        let (lent, kept) = socket.into_split();
        (Self(kept), Lent(lent))
    }

    /// Waits up to 30 seconds until the client has received the written data. Nothing may be written afterwards.
    ///
    /// Like a closed socket, this does not wait for a client that still sends: it would keep publishing, unaware that
    /// nobody reads.
    pub async fn drain(&self) {
        if self.is_drained() {
            return;
        }
        let look = || if self.is_drained() { Ok(()) } else { Err(io::Error::from(io::ErrorKind::WouldBlock)) };
        let waited = async {
            tokio::select! {
                _ = self.socket().async_io(Interest::WRITABLE, look) => {}
                () = self.until_it_sends() => {}
            }
        };
        // Whatever the result, `close` checks for remaining data. Boxed, or every idle connection would reserve memory
        // for this future.
        let _ = Box::pin(timeout(DRAIN_LIMIT, waited)).await;
    }

    /// Ends the connection; drop the [`Lent`] handle first. Closes normally if the client has received the written
    /// data, and otherwise sends a reset, which discards the data.
    pub fn close(self) {
        if !self.is_drained() {
            let _ = SockRef::from(self.socket()).set_linger(Some(Duration::ZERO));
            self.0.forget();
        }
    }

    fn socket(&self) -> &TcpStream {
        self.0.as_ref()
    }

    /// Returns when there is unread input or the connection is broken.
    async fn until_it_sends(&self) {
        let mut first = [0];
        if matches!(self.socket().peek(&mut first).await, Ok(0)) {
            // The client has closed its write half, and may still be reading.
            std::future::pending::<()>().await;
        }
    }

    /// Returns whether all data was sent and at most about 3 KiB are unacknowledged, or the connection is broken.
    ///
    /// Asking the kernel for the byte count needs unsafe code. But a socket with the smallest possible send buffer is
    /// writable in exactly this case, and that can also be awaited.
    fn is_drained(&self) -> bool {
        let socket = self.socket();
        #[cfg(target_os = "linux")]
        {
            let _ = SockRef::from(socket).set_tcp_notsent_lowat(1);
            let _ = SockRef::from(socket).set_send_buffer_size(1);
        }
        // Poll the kernel, because the runtime's readiness may be stale.
        matches!(poll(&mut [PollFd::new(socket, PollFlags::OUT)], Some(&Timespec::default())), Ok(1))
    }
}

/// The handle that serves a connection. Shutting it down or dropping it does not end the connection; [`Accepted`] does.
#[derive(Debug)]
pub struct Lent(OwnedReadHalf);

impl Lent {
    /// Returns the underlying socket.
    pub fn socket(&self) -> &TcpStream {
        self.0.as_ref()
    }

    fn poll_with(
        &self,
        cx: &mut Context<'_>,
        write: impl Fn(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.socket().poll_write_ready(cx))?;
            match write(self.socket()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }
}

impl Borrow<TcpStream> for Lent {
    fn borrow(&self) -> &TcpStream {
        self.socket()
    }
}

impl AsyncRead for Lent {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Lent {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_with(cx, |socket| socket.try_write(buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_with(cx, |socket| socket.try_write_vectored(bufs))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Do not shut down yet: the socket would count as writable, however much data remains.
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpSocket},
        time::Instant,
    };

    use super::*;

    /// A client that has read nothing, its connection that was served to the end, and how many bytes the system took for it.
    async fn unread() -> (TcpStream, Accepted, usize) {
        let (listener, client) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpSocket::new_v4().unwrap());
        client.set_recv_buffer_size(4096).unwrap();
        let client = client.connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, mut lent) = Accepted::new(listener.accept().await.unwrap().0);
        let mut taken = lent.write(&[0; 64 << 10]).await.unwrap();
        while let Ok(written) = lent.socket().try_write(&[0; 64 << 10]) {
            taken += written;
        }
        lent.shutdown().await.unwrap();
        (client, accepted, taken)
    }

    #[tokio::test]
    async fn what_a_client_does_not_read_is_not_left_with_the_system() {
        let (_client, _accepted, taken) = unread().await;
        assert!(taken < 256 << 10, "{taken} bytes");
    }

    #[tokio::test]
    async fn a_client_that_reads_late_gets_all_and_an_ordinary_end_also_where_it_has_closed_its_half() {
        let (mut client, accepted, taken) = unread().await;
        client.shutdown().await.unwrap();
        let (begun, mut all) = (Instant::now(), Vec::new());
        let ended = async move {
            accepted.drain().await;
            accepted.close();
        };
        let ((), read) = tokio::join!(ended, client.read_to_end(&mut all));
        assert_eq!(read.unwrap(), taken);
        assert!(begun.elapsed() < DRAIN_LIMIT);
    }

    #[tokio::test]
    async fn a_client_that_sends_on_is_reset_at_once() {
        let (mut client, accepted, _) = unread().await;
        let begun = Instant::now();
        let ((), sent) = tokio::join!(accepted.drain(), client.write_all(b"to nobody"));
        sent.unwrap();
        assert!(begun.elapsed() < DRAIN_LIMIT);
        accepted.close();
        assert_eq!(client.read_to_end(&mut Vec::new()).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_never_reads_is_reset_when_its_time_is_up() {
        let (mut client, accepted, _) = unread().await;
        let begun = Instant::now();
        accepted.drain().await;
        assert_eq!(begun.elapsed(), DRAIN_LIMIT);
        accepted.close();
        assert_eq!(client.read_to_end(&mut Vec::new()).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }
}
