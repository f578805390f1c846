//! The socket of a connection that was accepted: the system keeps little for it, and nothing once it has no place any more.
//!
//! A socket that is only closed stays with the system for minutes, with all that its other end does not read. That is of the
//! memory of the container, and nothing counts such sockets. So whoever serves a connection only has its socket [`Lent`], and
//! whoever has its place ends it: [`Accepted::drain`] while the place is held, then [`Accepted::close`] in any case.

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

/// Bytes that the system takes for a client and cannot send yet. What else the client does not read waits in the process, where
/// it is bounded: the system would keep megabytes. A single connection is no slower for it.
#[cfg(target_os = "linux")]
const NOT_SENT: u32 = 128 * 1024;

/// How long a client has to take what is left for it, when all was written.
const DRAIN_LIMIT: Duration = Duration::from_secs(30);

/// A connection, for whoever ends it. Where it is only dropped, as when the process stops, the system goes on sending.
#[derive(Debug)]
pub struct Accepted(OwnedWriteHalf);

impl Accepted {
    /// Returns what ends this connection, and what it is served with. That sends what there is at once.
    pub fn new(socket: TcpStream) -> (Self, Lent) {
        // A system that does not know of these does without, and a socket that is broken says so when it is used.
        let _ = socket.set_nodelay(true);
        #[cfg(target_os = "linux")]
        let _ = SockRef::from(&socket).set_tcp_notsent_lowat(NOT_SENT);
        // Either half leads to the whole socket; that for writing shuts it down when it is dropped.
        let (lent, kept) = socket.into_split();
        (Self(kept), Lent(lent))
    }

    /// Waits until the other end has got what was written, for half a minute at most. Nothing may be written after that.
    ///
    /// Who still sends is not waited for, as a closed socket would not either: it would publish on to nobody, and not know.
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
        // However this ends, `close` looks at what is left. In a box: every idle connection would have room for it.
        let _ = Box::pin(timeout(DRAIN_LIMIT, waited)).await;
    }

    /// Ends the connection, after what was [`Lent`] is dropped: in the ordinary way where the other end has got what was
    /// written, else with a reset, which throws that away.
    pub fn close(self) {
        if !self.is_drained() {
            let _ = SockRef::from(self.socket()).set_linger(Some(Duration::ZERO));
            self.0.forget();
        }
    }

    fn socket(&self) -> &TcpStream {
        self.0.as_ref()
    }

    /// Returns when something has come that was not read, or the connection is broken.
    async fn until_it_sends(&self) {
        let mut first = [0];
        if matches!(self.socket().peek(&mut first).await, Ok(0)) {
            // It has closed its half, and may read on.
            std::future::pending::<()>().await;
        }
    }

    /// Whether all was sent, and no more than some 3 KiB are not acknowledged; or the connection is broken.
    ///
    /// The system tells the number of bytes only to unsafe code. But with the least room that a socket can have, it is
    /// writable just then, and that can be waited for too.
    fn is_drained(&self) -> bool {
        let socket = self.socket();
        #[cfg(target_os = "linux")]
        {
            let _ = SockRef::from(socket).set_tcp_notsent_lowat(1);
            let _ = SockRef::from(socket).set_send_buffer_size(1);
        }
        // The system is asked: the runtime only knows how it was.
        matches!(poll(&mut [PollFd::new(socket, PollFlags::OUT)], Some(&Timespec::default())), Ok(1))
    }
}

/// A connection, for whoever serves it. Neither to shut it down nor to drop it ends it: [`Accepted`] does.
#[derive(Debug)]
pub struct Lent(OwnedReadHalf);

impl Lent {
    /// The socket beneath.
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
        // Not yet: a socket that is shut down counts as writable, whatever it has left.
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
