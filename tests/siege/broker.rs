//! The broker: a process of its own, with limits.

use std::{
    env, fs,
    fs::File,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use ferrymq_admin_api::{Client, Configuration, Formation, Listener, Member, NewUser, Protocol};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

/// The memory that its container would have.
pub(crate) const MEMORY: u64 = 512 << 20;
/// Descriptors that it is started with. It may raise that, as in most containers.
const DESCRIPTORS: u32 = 256;
/// How long it may take until it serves.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct Broker {
    process: Child,
    folder: TempDir,
    /// Where clients connect.
    pub(crate) address: SocketAddr,
    pub(crate) admin: Client,
}

impl Broker {
    /// Starts it, and waits until it serves.
    pub(crate) async fn start() -> Self {
        Self::start_with(&format!("-S -n {DESCRIPTORS}")).await
    }

    /// The same with so many descriptors, and no right to more.
    pub(crate) async fn start_with_at_most(descriptors: usize) -> Self {
        Self::start_with(&format!("-n {descriptors}")).await
    }

    async fn start_with(ulimit: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let [address, admin] = free_addresses();
        let anywhere = || "127.0.0.1:0".to_owned();
        let token_file = folder.path().join("token");
        fs::write(&token_file, "secret").unwrap();
        let protocol = Protocol::Amqp;
        let configuration = Configuration {
            cluster: "besieged".to_owned(),
            data_directory: folder.path().join("data"),
            peer_address: "127.0.0.1:1{ordinal}".to_owned(),
            link_listen: anywhere(),
            admin_listen: admin.to_string(),
            metrics_listen: None,
            token_file,
            listeners: vec![Listener { name: "amqp".to_owned(), protocol, address: address.to_string(), tls: None }],
            internal_tls: None,
            // What it would find out in such a container: nothing else limits the memory of this process.
            memory_high_water_bytes: Some(MEMORY * 6 / 10),
            archive: None,
            restore_from: None,
        };
        let file = folder.path().join("broker.json");
        fs::write(&file, serde_json::to_vec(&configuration).unwrap()).unwrap();
        // It ends with this test, however that ends.
        let script = format!("ulimit {ulimit} && exec setpriv --pdeathsig KILL -- \"$@\"");
        let mut command = Command::new("sh");
        command.args(["-c", &script, "sh"]).arg(binary()).args(["broker", "--config"]).arg(&file);
        command.env("FERRYMQ_NODE_NAME", "besieged-0").stdin(Stdio::null());
        // As on a large machine, in a container whose processors have no limit.
        command.env("TOKIO_WORKER_THREADS", "128");
        let process = command.stderr(File::create(folder.path().join("log")).unwrap()).spawn().unwrap();
        let admin = Client::new(&format!("http://{admin}"), "secret").unwrap();
        let mut broker = Self { process, folder, address, admin };
        timeout(PATIENCE, broker.form()).await.expect("it serves in time");
        broker
    }

    async fn form(&mut self) {
        let uuid = loop {
            self.check_runs();
            match self.admin.node().await {
                Ok(node) => break node.uuid,
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        };
        let formation = Formation {
            cluster_id: "besieged".to_owned(),
            members: vec![Member { ordinal: 0, uuid, zone: None }],
            default_mirrors: 1,
            users: vec![NewUser { name: "guest".to_owned(), password: "guest".to_owned(), loopback_only: true }],
            restore: None,
        };
        self.admin.form(&formation).await.unwrap();
        while !self.admin.ready().await.unwrap() {
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Fails where it has ended.
    pub(crate) fn check_runs(&mut self) {
        if let Some(status) = self.process.try_wait().unwrap() {
            let log = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
            let last: Vec<&str> = log.lines().rev().take(10).collect();
            panic!("the broker ended: {status}; it said last, the last first:\n{}", last.join("\n"));
        }
    }

    /// How many descriptors it has open.
    pub(crate) fn descriptors(&self) -> usize {
        fs::read_dir(format!("/proc/{}/fd", self.process.id())).unwrap().count()
    }

    /// The most bytes of memory that it ever had.
    pub(crate) fn most_memory(&self) -> u64 {
        self.status("VmHWM:") * 1024
    }

    /// The number behind this name in what the kernel says of its process.
    pub(crate) fn status(&self, name: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        line.split_whitespace().next().unwrap().parse().unwrap()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The binary that is tested.
fn binary() -> PathBuf {
    env::var_os("FERRYMQ_BIN").map_or_else(|| PathBuf::from(env!("CARGO_BIN_EXE_ferrymq")), PathBuf::from)
}

/// Addresses of this machine that nobody listens at. Not of 127.0.0.1, where their ports can be given to the broker's other
/// sockets before it listens at these.
fn free_addresses() -> [SocketAddr; 2] {
    let taken = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::new(127, 0, 0, 3), 0)).unwrap());
    taken.map(|listener| listener.local_addr().unwrap())
}
