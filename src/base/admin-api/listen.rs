//! Listening at an address of the configuration.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// Connections that may wait to be accepted.
const WAITING: i32 = 1_024;

/// Listens on `address`. `[::]` means all IPv4 and IPv6 addresses that the machine has, so nobody needs to know in
/// advance which of the two a network uses.
///
/// # Errors
///
/// Fails if the port is in use or the address is not this machine's.
pub async fn listen(address: &str) -> io::Result<TcpListener> {
    let everywhere = address.parse().ok().filter(|at: &SocketAddr| at.is_ipv6() && at.ip().is_unspecified());
    let Some(everywhere) = everywhere else { return TcpListener::bind(address).await };
    match by_both(everywhere) {
        Err(error) if matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied) => Err(error),
        // A kernel that was started without IPv6 has no such sockets.
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, everywhere.port())).await,
        listening => listening,
    }
}

/// One socket for IPv4 and IPv6, whatever the machine's default is.
fn by_both(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP))?;
    socket.set_only_v6(false)?;
    // Lets a restarted broker listen at once, although connections of the previous process still linger.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(WAITING)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn who_listens_everywhere_is_reached_by_ipv4_and_by_ipv6() {
        let listener = listen("[::]:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
        listener.accept().await.unwrap();
        // Not every machine that tests run on has IPv6.
        if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.is_ok() {
            TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.unwrap();
            listener.accept().await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_port_that_is_taken_is_said_to_be() {
        let taken = listen("[::]:0").await.unwrap().local_addr().unwrap();
        let _taken = listen(&taken.to_string()).await.unwrap();
        let error = listen(&taken.to_string()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
