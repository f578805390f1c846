//! Forwards a local port to a pod.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use tokio::{
    net::{TcpListener, TcpStream},
    task::{JoinHandle, JoinSet},
};

use crate::mq::PluginError;

/// The port of a broker's admin API.
pub(crate) const ADMIN_PORT: u16 = 7500;

/// The maximum number of concurrent connections. Each browser keeps about six open.
const MOST: usize = 32;

/// A pod's port, forwarded to a loopback address that every local process can reach. Closed when it is dropped.
pub(crate) struct Forward {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Forward {
    /// Listens at the port `local`, or at a free one.
    pub(crate) async fn to(pods: Api<Pod>, pod: &str, port: u16, local: Option<u16>) -> Result<Self, PluginError> {
        let listener = TcpListener::bind(("127.0.0.1", local.unwrap_or(0))).await.map_err(PluginError::Listen)?;
        let address = listener.local_addr().map_err(PluginError::Listen)?;
        let task = tokio::spawn(serve(listener, pods, pod.to_owned(), port));
        Ok(Self { address, task })
    }

    /// Returns the local address.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Forward {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Forwards each connection to the pod. If that fails, closes it, which the client sees as a broken connection.
async fn serve(listener: TcpListener, pods: Api<Pod>, pod: String, port: u16) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        while connections.len() >= MOST {
            connections.join_next().await;
        }
        connections.spawn(carry(socket, pods.clone(), pod.clone(), port));
    }
}

async fn carry(mut socket: TcpStream, pods: Api<Pod>, pod: String, port: u16) {
    let Ok(mut forwarder) = pods.portforward(&pod, &[port]).await else { return };
    let Some(mut stream) = forwarder.take_stream(port) else { return };
    // The side that closes first ends the other. Neither case is an error.
    let _ = tokio::io::copy_bidirectional(&mut socket, &mut stream).await;
}
