//! The transport for connections between nodes: TCP, or a simulation.

use std::{future::Future, io, pin::Pin};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};

use super::resolve;

/// An open connection. One end sees it close once the other end has dropped both halves.
pub struct Stream {
    /// The read half.
    pub input: Box<dyn AsyncRead + Send + Unpin>,
    /// The write half.
    pub output: Box<dyn AsyncWrite + Send + Unpin>,
}

impl TryFrom<TcpStream> for Stream {
    type Error = io::Error;

    fn try_from(socket: TcpStream) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        let (input, output) = socket.into_split();
        Ok(Self { input: Box::new(input), output: Box::new(output) })
    }
}

/// A future that opens a connection when awaited.
pub type Connecting<'a> = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + 'a>>;
/// A name lookup. It yields a future that connects to the resolved address.
pub type Lookup<'a> = Pin<Box<dyn Future<Output = io::Result<Connecting<'a>>> + Send + 'a>>;
/// A future that yields the next incoming connection and its human-readable remote address.
pub type Accepting<'a> = Pin<Box<dyn Future<Output = io::Result<(Stream, String)>> + Send + 'a>>;

/// How a node reaches others.
pub trait Network: Send + Sync + 'static {
    /// Opens a connection to `address` in two steps, lookup and connect, so that the caller can give each its own
    /// timeout. Neither has a built-in timeout.
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a>;

    /// Takes both steps, for a caller that need not tell them apart.
    fn connect<'a>(&'a self, address: &'a str) -> Connecting<'a> {
        Box::pin(async move { self.look_up(address).await?.await })
    }
}

/// The lookup for a network without names: it yields `connecting` immediately.
pub fn without_lookup<'a>(connecting: impl Future<Output = io::Result<Stream>> + Send + 'a) -> Lookup<'a> {
    let connecting: Connecting<'a> = Box::pin(connecting);
    Box::pin(async move { Ok(connecting) })
}

/// Accepts connections from other nodes.
pub trait Listener: Send + 'static {
    /// Accepts the next connection. Cancel-safe: dropping the future loses nothing.
    fn accept(&mut self) -> Accepting<'_>;
}

/// The operating system's network.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tcp;

impl Network for Tcp {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        Box::pin(async move {
            let found = resolve(address).await?;
            let connecting: Connecting<'a> =
                Box::pin(async move { Stream::try_from(TcpStream::connect(found.as_slice()).await?) });
            Ok(connecting)
        })
    }
}

impl Listener for TcpListener {
    fn accept(&mut self) -> Accepting<'_> {
        Box::pin(async move {
            loop {
                let (socket, address) = Self::accept(self).await?;
                match Stream::try_from(socket) {
                    Ok(stream) => return Ok((stream, address.to_string())),
                    Err(error) => tracing::debug!(%address, %error, "a link ended before it began"),
                }
            }
        })
    }
}
