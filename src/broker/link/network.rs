//! What carries connections between nodes: TCP, or a simulation.

use std::{future::Future, io, pin::Pin};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};

use super::resolve;

/// An open connection. Each end sees that the other has gone once both halves there are dropped.
pub struct Stream {
    /// What comes in.
    pub input: Box<dyn AsyncRead + Send + Unpin>,
    /// What goes out.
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

/// A connection that is opened as this is waited for.
pub type Connecting<'a> = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + 'a>>;
/// The lookup of a name, which gives a connection to where that leads.
pub type Lookup<'a> = Pin<Box<dyn Future<Output = io::Result<Connecting<'a>>> + Send + 'a>>;
/// The wait for the next connection, and where it comes from, for people.
pub type Accepting<'a> = Pin<Box<dyn Future<Output = io::Result<(Stream, String)>> + Send + 'a>>;

/// How a node reaches others.
pub trait Network: Send + Sync + 'static {
    /// Opens a connection to an address in two steps, so that each can have a time of its own. Neither is bounded in time.
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a>;

    /// Takes both steps, for a caller that need not tell them apart.
    fn connect<'a>(&'a self, address: &'a str) -> Connecting<'a> {
        Box::pin(async move { self.look_up(address).await?.await })
    }
}

/// The lookup of a network without names: it gives this connection at once.
pub fn without_lookup<'a>(connecting: impl Future<Output = io::Result<Stream>> + Send + 'a) -> Lookup<'a> {
    let connecting: Connecting<'a> = Box::pin(connecting);
    Box::pin(async move { Ok(connecting) })
}

/// Where a node is reached by others.
pub trait Listener: Send + 'static {
    /// The next connection. Nothing is lost where this is dropped.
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
