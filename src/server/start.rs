//! Starting a broker, and stopping it.

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use ferrymq_admin_api::{Configuration, Protocol};
use ferrymq_amqp::Complaints;
use ferrymq_broker::{Network, Node, Settings, Tcp};
use ferrymq_journal::{Options, SystemDisk, WatchedDisk};
use ferrymq_management::{EmptyToken, Token};
use futures::future::BoxFuture;
use tokio::{net::TcpListener, sync::watch, task::JoinSet};

use crate::{
    VERSION,
    admin::Port,
    admission::{self, Admission},
    archives,
    certificates::Certificates,
    descriptors::Descriptors,
    disk,
    hanging::watch_disk,
    links::{SecureListener, SecureNetwork},
    listeners::{self, Clients, ListenerCounts, Secured},
    management::{Management, Process},
    memory,
    metrics::{Metrics, RabbitMetrics},
};

/// Why a broker did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Its configuration cannot be read.
    #[error("cannot read the configuration {path}")]
    ConfigurationFile {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Its configuration is invalid.
    #[error("the configuration {path} is not right")]
    Configuration {
        /// The file.
        path: PathBuf,
        /// What is wrong, and where.
        #[source]
        source: serde_json::Error,
    },
    /// Its token cannot be read.
    #[error("cannot read the token {path}")]
    TokenFile {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Its token is empty.
    #[error("the token {path} cannot be used")]
    Token {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: EmptyToken,
    },
    /// The certificate of links and of the admin API cannot be used.
    #[error("the certificate of this broker within its cluster cannot be used")]
    Certificate(#[source] ferrymq_tls::LoadError),
    /// The name for the cluster's certificates is not a valid host name.
    #[error("internalTls.name is '{name}' in the configuration, which is no name of a host")]
    InternalName {
        /// The configured name.
        name: String,
    },
    /// A listener for metrics has a certificate.
    #[error("listener {name} serves metrics, which have no TLS; remove its tls")]
    MetricsWithTls {
        /// The listener's name.
        name: String,
    },
    /// An address is taken, or not this machine's.
    #[error("cannot listen on {address} for {purpose}; is something else listening there?")]
    Listen {
        /// The address.
        address: String,
        /// What the address was to serve.
        purpose: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The node failed to start.
    #[error("the broker's data cannot be opened")]
    Node(#[from] ferrymq_broker::StartError),
}

/// Reads a broker's configuration.
///
/// # Errors
///
/// [`StartError`]: the file is missing or invalid.
pub fn read_configuration(path: &Path) -> Result<Configuration, StartError> {
    let bytes = fs::read(path).map_err(|source| StartError::ConfigurationFile { path: path.to_owned(), source })?;
    serde_json::from_slice(&bytes).map_err(|source| StartError::Configuration { path: path.to_owned(), source })
}

/// A running broker.
pub struct Running {
    node: Node,
    disk: WatchedDisk,
    admin: SocketAddr,
    metrics: Option<SocketAddr>,
    clients: Vec<(String, SocketAddr)>,
    memory_high_water: u64,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
    /// Watches the certificate files until the broker is dropped.
    _files: JoinSet<()>,
}

/// Starts a broker. It is listening when this returns, and serves clients once it has found its cluster or was added to
/// one.
///
/// # Errors
///
/// [`StartError`].
pub fn start(
    configuration: Configuration,
    ordinal: u32,
    zone: Option<String>,
) -> BoxFuture<'static, Result<Running, StartError>> {
    Box::pin(open_and_listen(configuration, ordinal, zone))
}

async fn open_and_listen(
    configuration: Configuration,
    ordinal: u32,
    zone: Option<String>,
) -> Result<Running, StartError> {
    let started = std::time::Instant::now();
    let descriptors = Descriptors::raise();
    let path = configuration.token_file.clone();
    let token = fs::read_to_string(&path).map_err(|source| StartError::TokenFile { path: path.clone(), source })?;
    let admin_token = Token::new(&token).map_err(|source| StartError::Token { path, source })?;
    let certificates = Certificates::open(&configuration)?;
    let at = |address: &str| address.replace("{ordinal}", &ordinal.to_string());
    let links = listen(&at(&configuration.link_listen), "links of other brokers").await?;
    let admin = listen(&at(&configuration.admin_listen), "the admin API").await?;
    let metrics = match &configuration.metrics_listen {
        Some(address) => Some(listen(&at(address), "the metrics").await?),
        None => None,
    };
    let mut clients = Vec::new();
    for listener in &configuration.listeners {
        if listener.protocol == Protocol::Prometheus && listener.tls.is_some() {
            return Err(StartError::MetricsWithTls { name: listener.name.clone() });
        }
        let socket = listen(&at(&listener.address), &format!("listener {}", listener.name)).await?;
        clients.push((listener, socket));
    }
    let complaints = Arc::new(Complaints::default());
    let network: Arc<dyn Network> = match certificates.cluster() {
        Some((side, name)) => Arc::new(SecureNetwork { side, name, complaints: complaints.clone() }),
        None => Arc::new(Tcp),
    };
    let data = configuration.data_directory.clone();
    let disk_bytes = move || disk::used(&data).map(|disk| disk.capacity_bytes);
    let memory_high_water = memory::high_water(&configuration);
    if let Some(asked) = configuration.memory_high_water_bytes.filter(|asked| *asked > memory_high_water) {
        tracing::warn!(
            asked,
            taken = memory_high_water,
            "memoryHighWater is not below the memory that there is, and is not heeded; lower it, or raise the limit"
        );
    }
    let cluster = &configuration.cluster;
    let archiving = configuration.archive.as_ref().map(|archive| archives::archiving(archive, cluster, disk_bytes()));
    let restore_from = configuration.restore_from.as_ref().map(archives::opener);
    let watched = WatchedDisk::new(Arc::new(SystemDisk));
    let settings = Settings {
        ordinal,
        zone,
        version: VERSION.to_owned(),
        level: ferrymq_broker::LATEST_LEVEL,
        directory: configuration.data_directory.clone(),
        disk: Arc::new(watched.clone()),
        journal: Options::default(),
        network,
        peer_address: configuration.peer_address.clone(),
        token: token.trim().to_owned(),
        memory_used: Arc::new(memory::used),
        memory_high_water,
        archiving,
        restore_from,
        header_reader: ferrymq_amqp::read_headers,
        timing: ferrymq_broker::Timing::default(),
        scrubbing: ferrymq_broker::Scrubbing::default(),
    };
    tracing::info!(
        directory = %configuration.data_directory.display(),
        "opens its journal, and answers nobody until that is done: the more records are in it, the longer it takes"
    );
    let node = match certificates.cluster() {
        Some((side, _)) => Node::start(settings, SecureListener::new(links, side, complaints)).await?,
        None => Node::start(settings, links).await?,
    };
    let (stop, stopping) = watch::channel(false);
    let mut tasks = JoinSet::new();
    let address =
        |listener: &TcpListener| listener.local_addr().unwrap_or_else(|_| SocketAddr::from(([0, 0, 0, 0], 0)));
    let admin_address = address(&admin);
    let admin_tls = certificates.cluster().map(|(side, _)| side);
    let directory = configuration.data_directory.clone();
    let port = Port { node: node.clone(), ordinal, directory: directory.clone(), certificates: certificates.clone() };
    tasks.spawn(ferrymq_management::serve(admin, admin_tls, port, admin_token, told_to(stopping.clone())));
    if configuration.archive.as_ref().is_some_and(|archive| archive.most_held_bytes.is_none()) {
        let (node, stops) = (node.clone(), told_to(stopping.clone()));
        let follows = archives::follow_growth(disk_bytes, move |bytes| node.allow_held_bytes(bytes));
        tasks.spawn(async move {
            tokio::select! {
                () = follows => {}
                () = stops => {}
            }
        });
    }
    let amqp = Arc::new(ferrymq_amqp::Settings {
        version: VERSION.to_owned(),
        cluster_name: configuration.cluster.clone(),
        memory: node.memory(),
        memory_of_consumers: ferrymq_core::Memory::new(node.memory().most() / 2),
        memory_of_channels: ferrymq_core::Memory::new(node.memory().most() / 2),
        memory_of_deliveries: ferrymq_core::Memory::new(node.memory().most() / 2),
        memory_of_input: ferrymq_core::Memory::new(node.memory().most() / 2),
        memory_of_waiting: ferrymq_core::Memory::new(node.memory().most() / 2),
        reserve_of_waiting: ferrymq_core::Memory::new(node.memory().most() / 4),
        memory_of_transactions: ferrymq_core::Memory::new(node.memory().most() / 2),
        ..ferrymq_amqp::Settings::default()
    });
    let has_tls = configuration.listeners.iter().any(|it| it.protocol == Protocol::Amqp && it.tls.is_some());
    let admission = Arc::new(Admission::new(admission::places(memory_high_water, has_tls), descriptors));
    let served = Clients { broker: node.clone(), settings: amqp.clone(), admission, stop: stopping.clone() };
    let bound: Vec<_> = clients.iter().map(|(listener, socket)| ((*listener).clone(), address(socket))).collect();
    let addresses = bound.iter().map(|(listener, address)| (listener.name.clone(), *address)).collect();
    let process = Process {
        directory: directory.clone(),
        listeners: bound,
        certificates: certificates.clone(),
        descriptors,
        memory: memory_high_water,
    };
    let management = Management::start(&node, &amqp, token.trim(), process);
    let (mut counted, mut scraped) = (Vec::new(), Vec::new());
    for (listener, socket) in clients {
        let certificate = certificates.of(listener);
        match listener.protocol {
            Protocol::Amqp => {
                // Only these listeners have series: dashboards add them up as the connections of clients.
                let counts = ListenerCounts::of(&listener.name);
                counted.push(counts.clone());
                let tls = certificate.map(|certificate| Secured { listener: listener.name.clone(), certificate });
                tasks.spawn(listeners::amqp(socket, tls, served.clone(), counts));
            }
            Protocol::Management => {
                tasks.spawn(management.serve(socket, certificate, Box::pin(told_to(stopping.clone()))));
            }
            Protocol::Prometheus => scraped.push(socket),
        }
    }
    let sources = Metrics {
        node: node.clone(),
        cluster: configuration.cluster.clone(),
        ordinal,
        started,
        certificates: certificates.clone(),
        directory,
        amqp: amqp.counts.clone(),
        listeners: counted,
    };
    for socket in scraped {
        let metrics = RabbitMetrics(sources.clone());
        tasks.spawn(ferrymq_management::serve_metrics(socket, metrics, told_to(stopping.clone())));
    }
    let metrics_address = metrics.as_ref().map(address);
    if let Some(listener) = metrics {
        tasks.spawn(ferrymq_management::serve_metrics(listener, sources, told_to(stopping)));
    }
    let _files = certificates.keep_up();
    Ok(Running {
        node,
        disk: watched,
        admin: admin_address,
        metrics: metrics_address,
        clients: addresses,
        memory_high_water,
        stop,
        tasks,
        _files,
    })
}

/// Returns when the broker is told to stop.
async fn told_to(mut stop: watch::Receiver<bool>) {
    // The sender is dropped only at the end of shutdown.
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn listen(address: &str, purpose: &str) -> Result<TcpListener, StartError> {
    ferrymq_admin_api::listen(address).await.map_err(|source| StartError::Listen {
        address: address.to_owned(),
        purpose: purpose.to_owned(),
        source,
    })
}

impl Running {
    /// Returns the address of the admin API.
    #[must_use]
    pub fn admin_address(&self) -> SocketAddr {
        self.admin
    }

    /// Returns the address of the metrics, if they are served.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics
    }

    /// Where clients connect: each listener's name and address.
    #[must_use]
    pub fn client_addresses(&self) -> &[(String, SocketAddr)] {
        &self.clients
    }

    /// Whether freed memory should be returned to the system at once: the process uses more than two thirds of its
    /// high-water mark, or its cluster is not formed yet. The memory for hashing the first password would otherwise be
    /// reused for what shards preallocate, and stay resident.
    #[must_use]
    pub fn is_thrifty(&self) -> bool {
        self.node.was_formed() != Some(true) || memory::used() > self.memory_high_water / 3 * 2
    }

    /// Waits for a fatal failure of the broker, and returns the reason.
    pub async fn failed(&self) -> String {
        let mut failure = self.node.failure();
        match failure.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => "the broker is gone".to_owned(),
        }
    }

    /// Calls `end` with the reason once the broker's disk hangs. This stays active during shutdown, for as long as the
    /// runtime runs. The process must then exit without stopping or dropping the broker or its runtime, all of which
    /// wait for that disk.
    pub fn when_it_hangs(&self, end: impl FnOnce(String) + Send + 'static) {
        let (node, disk) = (self.node.clone(), self.disk.clone());
        watch_disk(move || node.disk_wait(), move || disk.oldest_read(), end);
    }

    /// Keeps the broker's data locked until this process exits. This process cannot restart the broker either.
    pub fn keep_data_locked(&self) {
        self.node.keep_data_locked();
    }

    /// Transfers leadership, disconnects the clients, and stops.
    pub async fn stop(mut self) {
        self.node.hand_over_to_stop().await;
        self.node.stop_deliveries();
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
        self.node.stop().await;
    }

    /// Like [`Self::stop`], for a process that exits afterwards.
    ///
    /// # Errors
    ///
    /// The reason for a fatal failure, as soon as one occurs. The remaining steps would each run into their timeout.
    pub async fn stop_unless_it_fails(self) -> Result<(), String> {
        let failure = self.node.failure();
        unless_failed(failure, self.stop()).await
    }
}

/// Runs `steps` until they finish or a failure is reported. A failure caused by the last step does not count: a replica
/// that has not stopped in time reports one when the journal is closed.
async fn unless_failed(
    mut failure: watch::Receiver<Option<String>>,
    steps: impl Future<Output = ()>,
) -> Result<(), String> {
    let failed = async { failure.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone()) };
    tokio::select! {
        biased;
        Some(reason) = failed => Err(reason),
        () = steps => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_stop_ends_well_where_nothing_failed_before_its_last_step_and_waits_for_nothing_after_a_failure() {
        let (tell, failure) = watch::channel(None::<String>);
        assert_eq!(unless_failed(failure.clone(), ready(())).now_or_never(), Some(Ok(())));
        assert_eq!(unless_failed(failure.clone(), pending()).now_or_never(), None);
        let last_step = async {
            tell.send_replace(Some("the disk".to_owned()));
        };
        assert_eq!(unless_failed(failure.clone(), last_step).now_or_never(), Some(Ok(())));
        let failed = Some(Err("the disk".to_owned()));
        assert_eq!(unless_failed(failure.clone(), ready(())).now_or_never(), failed);
        assert_eq!(unless_failed(failure, pending()).now_or_never(), failed);
    }
}
