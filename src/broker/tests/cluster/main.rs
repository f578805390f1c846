//! Whole nodes in one process, on real disks and real links, through the port that front ends use.
//!
//! This file has the cluster and the client that the tests share; the tests are in its modules.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails where something is not as it should be")]

use std::{
    collections::BTreeSet,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use ferrymq_broker::{
    ArchiveOpener, Archiving, ClusterView, FirstNode, FirstUser, FormError, Formation, LATEST_LEVEL, Node, Scrubbing,
    Session, Settings, Tcp, Timing,
};
use ferrymq_core::{
    Broker, Confirmation, Credentials, Delivery, Event, EventReceiver, ExchangeName, LogPosition, Login, LoginRefused,
    Message, Properties, Published, QueueDeclaration, QueueName, Refusal, RoutingKey, Session as _, Settlement,
    Subscription, Tag, VirtualHostName, events,
};
use ferrymq_journal::{Options, SystemDisk};
use tempfile::TempDir;
use tokio::net::TcpListener;

mod absence;
mod backups;
mod browsing;
mod cut_off;
mod damage;
mod deleting;
mod draining;
mod forwarding;
mod lanes;
mod levels;
mod limits;
mod links;
mod logs;
mod nodes;
mod offsets;
mod one_way;
mod outages;
mod passed_on;
mod policies;
mod queues;
mod reads;
mod recovering;
mod replies;
mod restores;
mod routing;
mod rules;
mod shortages;
mod sources;
mod space;
mod statistics;
mod taken_out;
mod topic_removal;
mod topics;
mod transactions;
mod users;

/// Bytes of a segment, where a test needs no others.
const SEGMENT_BYTES: u64 = 4 << 20;

/// Where a cluster archives, and what it is made of.
#[derive(Default, Clone)]
struct Archives {
    to: Option<Archiving>,
    from: Option<ArchiveOpener>,
}

struct Cluster {
    directory: TempDir,
    segment_bytes: u64,
    ports: Vec<u16>,
    nodes: Vec<Option<Node>>,
    archives: Archives,
    /// What the nodes take their process to use.
    memory: Arc<AtomicU64>,
}

impl Cluster {
    async fn of(brokers: usize) -> Self {
        Self::with_segments(brokers, SEGMENT_BYTES).await
    }

    async fn with_segments(brokers: usize, segment_bytes: u64) -> Self {
        let cluster = Self::unformed(brokers, segment_bytes, Archives::default()).await;
        cluster.node(0).form(cluster.formation()).await.unwrap();
        cluster.all_serve().await;
        cluster
    }

    async fn unformed(brokers: usize, segment_bytes: u64, archives: Archives) -> Self {
        let directory = TempDir::new().unwrap();
        let mut listeners = Vec::new();
        // One base, and the ordinal added: so that an ordinal gives an address. None of those that the system gives to
        // connections, or the port of a node that is stopped may be taken when it is started again.
        let base = loop {
            static BASES: AtomicU32 = AtomicU32::new(0);
            let turn = std::process::id().wrapping_mul(64).wrapping_add(BASES.fetch_add(1, Ordering::Relaxed));
            let base = 11_000 + 10 * (turn % 2_000) as u16;
            listeners.clear();
            for ordinal in 0..brokers {
                listeners.extend(TcpListener::bind(("127.0.0.1", base + ordinal as u16)).await.ok());
            }
            if listeners.len() == brokers {
                break base;
            }
        };
        let ports = (0..brokers as u16).map(|ordinal| base + ordinal).collect();
        let (nodes, memory) = (Vec::new(), Arc::default());
        let mut cluster = Self { directory, segment_bytes, ports, nodes, archives, memory };
        for (ordinal, listener) in listeners.into_iter().enumerate() {
            let node = Node::start(cluster.settings(ordinal), listener).await.unwrap();
            cluster.nodes.push(Some(node));
        }
        cluster
    }

    fn formation(&self) -> Formation {
        let nodes = (0..).zip(&self.nodes).map(|(ordinal, node)| FirstNode {
            ordinal,
            uuid: node.as_ref().unwrap().uuid(),
            zone: None,
        });
        Formation {
            cluster_id: "test".into(),
            nodes: nodes.collect(),
            default_mirrors: self.nodes.len().min(3) as u8,
            users: vec![FirstUser { name: "guest".into(), password: "guest".into(), loopback_only: true }],
            restore: None,
        }
    }

    fn settings(&self, ordinal: usize) -> Settings {
        let base = self.ports[0].to_string();
        Settings {
            ordinal: ordinal as u32,
            zone: None,
            version: "test".into(),
            level: LATEST_LEVEL,
            directory: self.directory.path().join(ordinal.to_string()),
            disk: Arc::new(SystemDisk),
            journal: Options { segment_bytes: self.segment_bytes, ..Options::default() },
            network: Arc::new(Tcp),
            peer_address: format!("127.0.0.1:{}{{ordinal}}", &base[..base.len() - 1]),
            token: "secret".into(),
            memory_used: {
                let memory = self.memory.clone();
                Arc::new(move || memory.load(Ordering::Relaxed))
            },
            memory_high_water: 64 << 20,
            archiving: self.archives.to.clone(),
            restore_from: self.archives.from.clone(),
            header_reader: |_| ferrymq_core::Headers::new(),
            timing: Timing::default(),
            scrubbing: Scrubbing::default(),
        }
    }

    fn node(&self, ordinal: usize) -> &Node {
        self.nodes[ordinal].as_ref().unwrap()
    }

    async fn stop(&mut self, ordinal: usize) {
        let node = self.nodes[ordinal].take().unwrap();
        node.stop().await;
    }

    async fn start(&mut self, ordinal: usize) {
        self.start_as(self.settings(ordinal)).await;
    }

    async fn start_as(&mut self, settings: Settings) {
        let ordinal = settings.ordinal as usize;
        let listener = loop {
            if let Ok(listener) = TcpListener::bind(("127.0.0.1", self.ports[ordinal])).await {
                break listener;
            }
            tokio::task::yield_now().await;
        };
        self.nodes[ordinal] = Some(Node::start(settings, listener).await.unwrap());
    }

    async fn lose_data(&mut self, ordinal: usize) {
        self.stop(ordinal).await;
        self.remove_data(ordinal);
    }

    fn remove_data(&self, ordinal: usize) {
        std::fs::remove_dir_all(self.directory.path().join(ordinal.to_string())).unwrap();
    }

    async fn all_serve(&self) {
        until("every node serves", || self.nodes.iter().flatten().all(Node::is_ready)).await;
    }

    async fn all_healthy(&self) {
        self.healthy_view().await;
    }

    /// Waits for a view in which every shard is healthy. The next one may find a shard between two leaders.
    async fn healthy_view(&self) -> ClusterView {
        let first = self.nodes.iter().position(Option::is_some).unwrap();
        self.until_view(first, |view| view.shards.iter().all(ferrymq_broker::ShardView::is_healthy)).await
    }

    /// Waits until a node has a view of the cluster in which something is so, and gives that.
    async fn until_view(&self, ordinal: usize, holds: impl Fn(&ClusterView) -> bool) -> ClusterView {
        loop {
            if let Ok(view) = self.node(ordinal).cluster().await
                && holds(&view)
            {
                return view;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn client(&self, ordinal: usize) -> Client {
        self.client_in(ordinal, VirtualHostName::root()).await
    }

    async fn client_in(&self, ordinal: usize, host: VirtualHostName) -> Client {
        let node = self.node(ordinal);
        let identity = node.authenticate(login("guest", "guest", [127, 0, 0, 1].into())).await.unwrap();
        let (sender, events) = events();
        let session = node.open(&identity, host, sender).await.unwrap();
        Client { session, events, published: 0, confirmed: Vec::new(), arrived: Vec::new() }
    }
}

struct Client {
    session: Session,
    events: EventReceiver,
    published: u64,
    confirmed: Vec<u64>,
    arrived: Vec<Delivery>,
}

impl Client {
    async fn declare(&self, name: &str) {
        self.session.declare_queue(queue(name)).await.unwrap();
    }

    async fn publish(&mut self, queue: &str, body: &str) {
        self.published += 1;
        let tag = Tag { channel: 1, sequence: self.published };
        let published = self.session.publish(message(queue, body), None, Some(tag)).await.unwrap();
        assert!(matches!(published, Published::Routed));
    }

    async fn all_confirmed(&mut self) {
        while (self.confirmed.len() as u64) < self.published {
            self.next().await;
        }
    }

    async fn messages(&self, name: &str) -> Result<u64, Refusal> {
        self.session.check_queue(&queue(name).name).await.map(|state| state.messages)
    }

    /// Waits until a log has so many messages at most.
    async fn until_trimmed(&self, name: &str, to: u64) {
        while self.messages(name).await.unwrap() > to {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn consume(&self, name: &str, prefetch: u16) -> ferrymq_core::ConsumerId {
        self.session.subscribe(reading(name, prefetch, None)).await.unwrap()
    }

    async fn receive(&mut self, count: usize) -> Vec<Delivery> {
        while self.arrived.len() < count {
            self.next().await;
        }
        self.arrived.drain(..count).collect()
    }

    async fn next(&mut self) {
        match self.events.recv().await.unwrap() {
            Event::Confirms { confirms, .. } => {
                assert!(confirms.iter().all(|(_, outcome)| *outcome == Confirmation::Stored));
                self.confirmed.extend(confirms.iter().map(|(sequence, _)| sequence));
            }
            Event::Deliveries { deliveries, consumer, .. } => {
                self.session.taken(consumer, deliveries.len() as u32);
                self.arrived.extend(deliveries);
            }
            _ => {}
        }
    }

    fn accept(&self, deliveries: &[Delivery]) {
        let ids: Vec<_> = deliveries.iter().map(|delivery| delivery.id).collect();
        self.session.settle(&ids, Settlement::Accept);
    }

    /// Takes everything that is in the queues, and leaves nothing.
    async fn take_all(&mut self, queues: &[&str], messages: usize) -> BTreeSet<String> {
        for queue in queues {
            self.consume(queue, 4).await;
        }
        let mut got = BTreeSet::new();
        while got.len() < messages {
            let deliveries = self.receive(1).await;
            got.extend(bodies(&deliveries));
            self.accept(&deliveries);
        }
        got
    }
}

fn login(user: &str, password: &str, address: IpAddr) -> Login {
    Login { credentials: Credentials { user: user.into(), password: password.into() }, address }
}

fn queue(name: &str) -> QueueDeclaration {
    QueueDeclaration {
        name: QueueName::new(name.to_owned()).unwrap(),
        durable: true,
        exclusive: false,
        auto_delete: false,
        mirrors: None,
        log: None,
        attributes: <_>::default(),
    }
}

fn reading(name: &str, prefetch: u16, position: Option<LogPosition>) -> Subscription {
    Subscription {
        queue: QueueName::new(name.to_owned()).unwrap(),
        channel: 1,
        tag: "c".into(),
        prefetch: prefetch.try_into().ok(),
        exclusive: false,
        priority: 0,
        no_ack: false,
        position,
        filter: None,
    }
}

fn message(queue: &str, body: &str) -> Message {
    Message {
        exchange: ExchangeName::default_exchange(),
        routing_key: RoutingKey::new(queue.to_owned()).unwrap(),
        properties: Properties::default(),
        body: Bytes::from(body.to_owned()),
        annotations: None,
    }
}

fn bodies(deliveries: &[Delivery]) -> Vec<String> {
    deliveries.iter().map(|delivery| String::from_utf8_lossy(&delivery.message.body).into_owned()).collect()
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), wait).await.unwrap_or_else(|_| panic!("in time: {what}"));
}

async fn in_time<T>(story: impl Future<Output = T>) -> T {
    if std::env::var("FERRYMQ_LOG").is_ok() {
        let filter = tracing_subscriber::EnvFilter::from_env("FERRYMQ_LOG");
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
    }
    tokio::time::timeout(Duration::from_secs(60), story).await.expect("the story ends in time")
}
