//! Runs dev from startup to a clean shutdown.

use std::{
    future::Future,
    io::{self, Write},
    net::SocketAddr,
    path::PathBuf,
    pin::pin,
    time::{Duration, Instant},
};

use ferrymq_admin_api::{Client, ClientError, Configuration, Listener, Protocol};

use super::{
    Arguments, CertificateError, DesiredError, Launch, PlaceError, PortError, certificate,
    crew::Crew,
    data_directory::DataDirectory,
    desired::{self, Desired},
    formation::Record,
    ports::Ports,
    reconciler::{Reconciler, Seen},
    report::{BrokerLine, Report},
    topics::{self, Declared},
    users::Users,
    watch::{self, Look, Watch},
};

/// The default memory threshold for backpressure. It covers all brokers, which share one process.
const MEMORY: u64 = 2 << 30;

/// The listeners that are added unless the file has one of their protocol. Their names are longer than a file's can be.
const DEFAULT_LISTENERS: [(&str, Protocol, u16); 2] =
    [("default-management", Protocol::Management, 15_672), ("default-prometheus", Protocol::Prometheus, 15_692)];

/// A report that keeps changing is printed at this interval.
const SHOW_AT_LEAST: Duration = Duration::from_secs(2);

/// Why dev failed to start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// The file cannot be read.
    #[error("cannot read {file}: {source}")]
    File {
        /// The file.
        file: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file cannot be run.
    #[error(transparent)]
    Desired(#[from] DesiredError),
    /// Brokers cannot listen.
    #[error(transparent)]
    Ports(#[from] PortError),
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDirectory(#[from] PlaceError),
    /// There is no certificate for listeners with TLS.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// The token is invalid.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A broker does not start.
    #[error("{broker} does not start: {why}")]
    Start {
        /// Its name.
        broker: String,
        /// The cause.
        why: String,
    },
    /// A broker ended by itself. The others were stopped.
    #[error("{broker} ended: {why}")]
    Ended {
        /// Its name.
        broker: String,
        /// The cause.
        why: String,
    },
}

/// Runs the cluster of a file until `stop` is done. What people should see is written to `out`.
///
/// # Errors
///
/// [`DevError`]; everything that was started is stopped by then.
pub async fn run<L: Launch>(
    arguments: &Arguments,
    launch: &L,
    stop: impl Future<Output = ()>,
    out: &mut (dyn Write + Send),
) -> Result<(), DevError> {
    let file = arguments.file.display().to_string();
    let text = tokio::fs::read(&arguments.file).await.and_then(watch::text);
    let text = text.map_err(|source| DevError::File { file: arguments.file.clone(), source })?;
    let desired = Desired::read(&text, &file)?;
    let cluster = desired.cluster.clone();

    let place = DataDirectory::take(&arguments.data_dir, &cluster.name)?;
    let declared: Vec<Declared> = place.read(topics::FILE)?.unwrap_or_default();
    desired.check_against(&declared, &file)?;
    desired.check_against_users(&Users::new(&place)?.declared(), &file)?;
    // A formed cluster keeps its size and default mirrors, whatever the file says now.
    let record: Option<Record> = place.read(Record::FILE)?;
    let members = record.as_ref().and_then(|record| u32::try_from(record.members.len()).ok());
    let brokers = members.unwrap_or(cluster.replicas);
    let mirrors = record.map_or(cluster.mirrors, |record| record.default_mirrors);
    let ports = Ports::new(&cluster, brokers, arguments.base_port)?;
    ports.check_free(&cluster.name)?;
    let (token_file, token) = place.token()?;
    let certificate = certificate::certificate(&place, &cluster)?;

    let mut configurations = Vec::new();
    let mut clients = Vec::new();
    for ordinal in 0..brokers {
        let name = format!("{}-{ordinal}", cluster.name);
        let listeners = cluster.listeners.iter().map(|listener| Listener {
            name: listener.name.clone(),
            protocol: listener.protocol.into(),
            address: ports.listener(&listener.name, ordinal),
            tls: certificate.as_ref().filter(|_| listener.tls).map(|made| made.directory.clone()),
        });
        let mut listeners: Vec<_> = listeners.collect();
        for (name, protocol, port) in DEFAULT_LISTENERS {
            if listeners.iter().all(|listener| listener.protocol != protocol) {
                listeners.push(Listener {
                    name: name.to_owned(),
                    protocol,
                    address: ports.optional(port, ordinal),
                    tls: None,
                });
            }
        }
        let configuration = Configuration {
            cluster: cluster.name.clone(),
            data_directory: place.path(&name),
            peer_address: ports.link(),
            link_listen: ports.link(),
            admin_listen: ports.admin(ordinal),
            metrics_listen: None,
            token_file: token_file.clone(),
            listeners,
            internal_tls: None,
            memory_high_water_bytes: Some(high_water(cluster.memory_high_water, brokers)),
            archive: None,
            restore_from: None,
        };
        // For `ctl`.
        place.write(&configuration_file(&cluster.name, ordinal), &configuration)?;
        clients.push(Client::new(&format!("http://{}", configuration.admin_listen), &token)?);
        configurations.push(configuration);
    }

    let starting =
        format!("{}: starting {brokers} brokers; their data is in {}\n", cluster.name, place.root().display());
    let screen = Screen {
        cluster: cluster.name.clone(),
        lines: configurations.iter().zip(0..).map(|(configuration, ordinal)| line(configuration, ordinal)).collect(),
        configuration: place.path(&configuration_file(&cluster.name, 0)).display().to_string(),
        authority: certificate.map(|made| made.authority.display().to_string()),
        shown: None,
        last: None,
    };
    let mut reconciler = Reconciler::new(cluster.name.clone(), place, clients, mirrors)?;
    // There is no last good state yet, and a reconciler without a desired state would remove everything that is
    // recorded.
    reconciler.want(&desired)?;

    let mut stop = pin!(stop);
    let started = tokio::select! {
        () = &mut stop => return Ok(()),
        started = Crew::start(launch, &configurations) => started,
    };
    let named = |ordinal: u32| format!("{}-{ordinal}", cluster.name);
    let mut crew = started.map_err(|(ordinal, why)| DevError::Start { broker: named(ordinal), why })?;

    // Ports that the system chooses are known only now.
    if let Some(first) = configurations.first() {
        say(out, &web_addresses(first, &crew.addresses));
    }
    say(out, &starting);

    let mut supervision = Supervision { reconciler, screen, running: desired, brokers, mirrors, notes: Vec::new() };
    let watch = Watch::new(arguments.file.clone(), text);
    let ended = tokio::select! {
        () = &mut stop => Ok(()),
        (ordinal, why) = crew.one_ended() => Err(DevError::Ended { broker: named(ordinal), why }),
        () = supervision.go_on(watch, &file, out) => Ok(()),
    };
    say(out, "stopping\n");
    if crew.stop().await {
        say(out, "stopped\n");
    } else {
        say(out, "some brokers did not stop in time, and were cut off; what was confirmed is on disk\n");
    }
    ended
}

/// Completes when the process receives Ctrl-C or SIGTERM.
pub async fn asked_to_stop() {
    let interrupt = async {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
    };
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};
        if let Ok(mut terminate) = signal(SignalKind::terminate()) {
            tokio::select! {
                () = interrupt => {}
                _ = terminate.recv() => {}
            }
            return;
        }
    }
    interrupt.await;
}

/// The state of the main loop while the brokers run.
struct Supervision {
    reconciler: Reconciler,
    screen: Screen,
    /// The last good state of the file.
    running: Desired,
    /// What the cluster was formed with.
    brokers: u32,
    mirrors: u8,
    /// Notes about the file, for the report.
    notes: Vec<String>,
}

impl Supervision {
    /// Never returns.
    async fn go_on(&mut self, mut watch: Watch, file: &str, out: &mut (dyn Write + Send)) {
        let started_as = self.running.cluster.clone();
        let mut wanted = Some(self.running.clone());
        let mut every = tokio::time::interval(watch::EVERY);
        every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            every.tick().await;
            let mut show = false;
            match watch.look().await {
                None => {}
                Some(Look::Unreadable(why)) => {
                    self.keep(format!("cannot read {file}: {why}"));
                    show = true;
                }
                Some(Look::Text(text)) => match self.read(&text, file, &started_as.name) {
                    Err(error) => {
                        self.keep(error.to_string());
                        show = true;
                    }
                    Ok(desired) => {
                        say(out, &format!("{file} was saved: applying it\n"));
                        wanted = Some(desired);
                    }
                },
            }
            if let Some(desired) = wanted.take() {
                let notes = desired::not_done(&started_as, self.brokers, self.mirrors, &desired.cluster);
                let other = desired.cluster.name != started_as.name;
                // If the file describes another cluster, neither declare its topics and users nor remove this
                // cluster's.
                match if other { Ok(()) } else { self.reconciler.want(&desired) } {
                    Ok(()) => {
                        self.notes = notes.into_iter().chain(desired.passed_over.iter().cloned()).collect();
                        self.running = desired;
                    }
                    Err(error) => {
                        self.keep(error.to_string());
                        wanted = Some(desired);
                    }
                }
            }
            match self.reconciler.pass().await {
                Ok(seen) => self.screen.show(seen, &self.notes, show, out),
                Err(error) => self.keep(error.to_string()),
            }
        }
    }

    /// Reads the file as it was saved while `cluster` runs.
    fn read(&self, text: &str, file: &str, cluster: &str) -> Result<Desired, DesiredError> {
        let desired = Desired::read(text, file)?;
        if desired.cluster.name == cluster {
            desired.check_against(self.reconciler.declared(), file)?;
            desired.check_against_users(&self.reconciler.declared_users(), file)?;
        }
        Ok(desired)
    }

    /// Reports the problem once, and keeps the last good state.
    fn keep(&mut self, wrong: String) {
        self.notes = vec![format!("{wrong} (the last good state keeps running)")];
    }
}

/// Prints reports, and remembers the last one printed.
struct Screen {
    cluster: String,
    lines: Vec<BrokerLine>,
    configuration: String,
    authority: Option<String>,
    shown: Option<(Report, Instant)>,
    last: Option<Report>,
}

impl Screen {
    /// Prints the report if it differs from the last one printed: at once if the user is waiting for it, otherwise once
    /// it is briefly stable, and not faster than a person can read.
    fn show(&mut self, seen: Seen, notes: &[String], now: bool, out: &mut (dyn Write + Send)) {
        let phase = |node: Option<ferrymq_admin_api::NodeStatus>| match node {
            Some(node) => format!("{:?}", node.phase),
            None => "Silent".to_owned(),
        };
        let phases = seen.nodes.into_iter().map(phase);
        let report = Report {
            cluster: self.cluster.clone(),
            brokers: self.lines.iter().cloned().zip(phases).map(|(line, phase)| BrokerLine { phase, ..line }).collect(),
            conditions: seen.conditions,
            notes: notes.to_vec(),
            configuration: self.configuration.clone(),
            authority: self.authority.clone(),
        };
        let steady = self.last.as_ref() == Some(&report);
        let due = match &self.shown {
            None => report.is_ready() || steady,
            Some((shown, at)) => {
                *shown != report && (now || steady || report.is_ready() || at.elapsed() >= SHOW_AT_LEAST)
            }
        };
        if due {
            say(out, &report.to_string());
            self.shown = Some((report.clone(), Instant::now()));
        }
        self.last = Some(report);
    }
}

/// Returns the memory threshold for backpressure. The file sets it per broker, but each broker measures the whole
/// shared process.
fn high_water(of_one: Option<u64>, brokers: u32) -> u64 {
    of_one.map_or(MEMORY, |bytes| bytes.saturating_mul(u64::from(brokers)))
}

fn configuration_file(cluster: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}.json")
}

/// Returns the lines that say where a broker serves the console and the metrics.
fn web_addresses(configuration: &Configuration, bound: &[(String, SocketAddr)]) -> String {
    let url = |protocol| {
        let listener = configuration.listeners.iter().find(|listener| listener.protocol == protocol)?;
        let (_, address) = bound.iter().find(|(name, _)| *name == listener.name)?;
        Some(format!("http{}://{address}", if listener.tls.is_some() { "s" } else { "" }))
    };
    let console = url(Protocol::Management).map(|url| format!("Console: {url} (user guest, password guest)\n"));
    let metrics = url(Protocol::Prometheus).map(|url| format!("Metrics: {url}/metrics\n"));
    console.into_iter().chain(metrics).collect()
}

fn line(configuration: &Configuration, ordinal: u32) -> BrokerLine {
    let clients = configuration
        .listeners
        .iter()
        .filter(|listener| listener.protocol == Protocol::Amqp)
        .map(|listener| format!("amqp{}://{}", if listener.tls.is_some() { "s" } else { "" }, listener.address));
    BrokerLine {
        name: format!("{}-{ordinal}", configuration.cluster),
        phase: String::new(),
        clients: clients.collect::<Vec<_>>().join(", "),
        admin: format!("http://{}", configuration.admin_listen),
    }
}

/// Writes `text` to `out`. The cluster keeps running even if the output is closed.
fn say(out: &mut (dyn Write + Send), text: &str) {
    if out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_err() {
        tracing::debug!("nobody reads what dev says any more");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_may_take_the_memory_of_all_its_brokers() {
        assert_eq!(high_water(Some(128 << 20), 1), 128 << 20);
        assert_eq!(high_water(Some(128 << 20), 3), 384 << 20);
        assert_eq!(high_water(Some(u64::MAX), 3), u64::MAX);
        assert_eq!(high_water(None, 3), MEMORY);
    }
}
