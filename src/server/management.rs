//! Wires the management API and the console to the node, and serves them.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use ferrymq_admin_api::{Listener, Protocol};
use ferrymq_amqp::{JsonTranslator, RABBITMQ_VERSION};
use ferrymq_broker::{Node, OverseerSettings};
use ferrymq_core::PermitLimits;
use ferrymq_http::{Router, Server, Tls};
use ferrymq_overseer::{AuditTrail, NodeFigures};
use ferrymq_tls::{ClientTlsConfig, Reloaded, Side};
use futures::future::BoxFuture;
use rustix::{
    net::sockopt,
    process::{Resource, getrlimit},
};
use tokio::{net::TcpListener, time::timeout};

use crate::{VERSION, certificates::Certificates, descriptors::Descriptors, disk};

/// A listener takes one connection for each so many bytes of the broker's memory. One can tie up a quarter of that.
const MEMORY_PER_CONNECTION: u64 = 2 << 20;
/// The receive buffer of a connection, which Linux doubles. If none is set, a client can grow it to megabytes.
const RECEIVE_BUFFER_BYTES: usize = 96 << 10;
/// A client that reads nothing for this long is cut off, which gives its turn to another request.
const WRITE_LIMIT: Duration = Duration::from_secs(20);
/// How often the repeats of audit events are logged.
const FLUSH_EVERY: Duration = Duration::from_secs(10);

/// What the process knows about a broker, and its node does not.
pub(crate) struct Process {
    pub(crate) directory: PathBuf,
    /// Its listeners, and the addresses that they are bound to.
    pub(crate) listeners: Vec<(Listener, SocketAddr)>,
    pub(crate) certificates: Certificates,
    pub(crate) descriptors: Descriptors,
    /// The bytes of memory that it may use.
    pub(crate) memory: u64,
}

impl Process {
    fn report(&self, figures: &mut NodeFigures) {
        figures.process_id = std::process::id();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        figures.processors = u32::try_from(processors).unwrap_or(u32::MAX);
        figures.descriptor_limit = getrlimit(Resource::Nofile).current;
        if let Some(disk) = disk::used(&self.directory) {
            figures.disk_free = Some(disk.capacity_bytes.saturating_sub(disk.used_bytes));
            figures.disk_capacity = Some(disk.capacity_bytes);
        }
        figures.listeners =
            self.listeners.iter().map(|(listener, address)| self.describe(listener, *address)).collect();
    }

    fn describe(&self, listener: &Listener, address: SocketAddr) -> ferrymq_overseer::Listener {
        let protocol = match (&listener.protocol, &listener.tls) {
            (Protocol::Amqp, None) => "amqp",
            (Protocol::Amqp, Some(_)) => "amqp/ssl",
            (Protocol::Management, None) => "http",
            (Protocol::Management, Some(_)) => "https",
            (Protocol::Prometheus, _) => "http/prometheus",
        };
        let config = self.certificates.of(listener).and_then(|certificate| certificate.current());
        let expires = config.and_then(|config| config.certificate().not_after.duration_since(UNIX_EPOCH).ok());
        ferrymq_overseer::Listener {
            protocol: protocol.to_owned(),
            ip_address: address.ip().to_string(),
            port: address.port(),
            certificate_expires_at: expires.and_then(|since| u64::try_from(since.as_millis()).ok()),
        }
    }
}

/// What all management listeners of a broker share.
pub(crate) struct Management {
    router: Router,
    audit: Arc<AuditTrail>,
    descriptors: Descriptors,
    permits: PermitLimits,
}

impl Management {
    /// Starts the node's overseer. A broker without a management listener needs it too, to answer its peers.
    pub(crate) fn start(node: &Node, amqp: &ferrymq_amqp::Settings, token: &str, process: Process) -> Self {
        let Process { descriptors, memory, .. } = process;
        let overseer = node.overseer(OverseerSettings {
            cluster: amqp.cluster_name.clone(),
            translator: Arc::new(JsonTranslator),
            register: amqp.register.clone(),
            process: Arc::new(move |figures| process.report(figures)),
        });
        let settings = ferrymq_console::Settings {
            cluster: amqp.cluster_name.clone(),
            version: VERSION.to_owned(),
            rabbitmq_version: RABBITMQ_VERSION.to_owned(),
            secret: token.to_owned(),
            memory,
        };
        let audit = overseer.audit.clone();
        Self { router: ferrymq_console::router(overseer, settings), audit, descriptors, permits: permits(memory) }
    }

    /// Serves one listener until `shutdown` completes.
    pub(crate) fn serve(
        &self,
        socket: TcpListener,
        certificate: Option<Arc<Reloaded<ClientTlsConfig>>>,
        shutdown: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, ()> {
        // Accepted sockets inherit the size.
        if let Err(error) = sockopt::set_socket_recv_buffer_size(&socket, RECEIVE_BUFFER_BYTES) {
            tracing::debug!(%error, "the receive buffers of a management listener are not limited");
        }
        let (descriptors, audit) = (self.descriptors, self.audit.clone());
        let server = Server {
            tls: certificate.map(|certificate| Tls::new(certificate, |config| &config.acceptor)),
            write_limit: Some(WRITE_LIMIT),
            is_reserved: Some(Box::new(move |socket| !descriptors.have_room_for(socket))),
            ..Server::new(self.router.clone(), self.permits, ferrymq_console::LONGEST_REQUEST)
        };
        Box::pin(async move {
            let mut served = server.serve(socket, shutdown);
            while timeout(FLUSH_EVERY, &mut served).await.is_err() {
                audit.flush();
            }
            audit.flush();
        })
    }
}

/// Returns the connection limits of a listener. Behind an ingress all users have one address, so it may take most of
/// the connections; the rest lets a port-forward in.
fn permits(memory: u64) -> PermitLimits {
    let all = usize::try_from(memory / MEMORY_PER_CONNECTION).unwrap_or(usize::MAX).clamp(128, 1024);
    PermitLimits { all, of_one_address: all - all / 8, of_strangers: all / 2, patience: Duration::from_secs(1) }
}
