//! Nodes for tests, in which nothing happens by itself.

use std::{
    collections::{BTreeSet, HashMap},
    future::poll_fn,
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    task::Poll,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_catalogue::{BindingRecord, Command, ExchangeArguments, ExchangeRecord, NodeRecord, Owner, UserRecord};
use ferrymq_core::{
    ConsumerId, EventReceiver, ExchangeKind, ExchangeName, Identity, Message, Properties, RoutingKey, VirtualHostName,
    events,
};
use ferrymq_journal::Options;
use ferrymq_queue::{Effects, EntryMetadata, Request, ShardMachine, encode_request};
use ferrymq_replication::{DiskReader, Group, Lane, NodeId, Timing, Transport, TransportError};
use ferrymq_testkit::SimulatedDisk;
use futures::future::BoxFuture;
use tokio::{
    net::TcpListener,
    task::JoinHandle,
    time::{Instant, timeout},
};

use super::Parts;
use crate::{
    data,
    gateway::NewConsumer,
    identity::Membership,
    lifecycle::Scrubbing,
    link::{Hello, Peer, Receive, listen},
    metadata::{CATALOGUE_GROUP, CatalogueMachine, Currency, OpenCatalogue, QueueLocation},
    session::Session,
    settings::Settings,
    shard::ShardState,
};

/// How a node is set up that has its data on this disk.
pub(crate) fn settings(disk: &SimulatedDisk) -> Settings {
    Settings {
        ordinal: 0,
        zone: None,
        version: "test".into(),
        level: crate::LATEST_LEVEL,
        directory: "/data".into(),
        disk: Arc::new(disk.clone()),
        journal: Options { segment_bytes: 1 << 20, ..Options::default() },
        network: Arc::new(crate::Tcp),
        peer_address: "127.0.0.1:1{ordinal}".into(),
        token: "secret".into(),
        memory_used: Arc::new(|| 0),
        memory_high_water: 1 << 20,
        archiving: None,
        restore_from: None,
        header_reader: |_| ferrymq_core::Headers::new(),
        timing: Timing::default(),
        scrubbing: Scrubbing::default(),
    }
}

/// A node that nothing keeps up.
pub(crate) async fn node() -> Arc<Parts> {
    node_with(settings(&SimulatedDisk::new(1))).await
}

/// The same, with these settings.
pub(crate) async fn node_with(settings: Settings) -> Arc<Parts> {
    let opened = data::open_when_free(&settings).await.unwrap();
    Parts::new(settings, opened, DiskReader::start("log-reader").unwrap())
}

/// Gives a node a catalogue that nobody leads.
pub(crate) async fn catalogue_of(node: &Arc<Parts>) -> Arc<Group<CatalogueMachine>> {
    let (machine, applied) = CatalogueMachine::new();
    let machine = Arc::new(std::sync::Mutex::new(machine));
    let (store, timing) = (node.local.store.clone(), node.local.settings.timing);
    let group = Group::open(CATALOGUE_GROUP, 1, store, node.peers.clone(), machine, timing).await.unwrap();
    let open = OpenCatalogue {
        group: group.clone(),
        applied,
        reconfiguring: tokio::sync::Mutex::default(),
        proposing: tokio::sync::Mutex::default(),
        declaring: Default::default(),
        currency: Currency::default(),
        since: Instant::now(),
    };
    assert!(node.catalogue.replica.set(open).is_ok());
    group
}

/// Forms a cluster of a node alone in the catalogue that it has, and declares a queue there.
pub(crate) fn form_with_queue(node: &Parts, exclusive: Option<Owner>) -> QueueLocation {
    let group = &node.catalogue.replica.get().unwrap().group;
    let nodes = vec![NodeRecord::at(0)];
    let form = Command::Form { cluster_id: "test".into(), default_mirrors: 1, nodes, users: Vec::new() };
    group.machine().catalogue.apply(form);
    group.machine().catalogue.apply(Command::DeclareQueue {
        virtual_host: "/".into(),
        name: "q".into(),
        durable: true,
        auto_delete: false,
        exclusive,
        mirrors: None,
    });
    node.catalogue.read(|catalogue| QueueLocation::of("/", "q", catalogue.queue("/", "q")?)).unwrap().unwrap()
}

/// Puts a user into the catalogue that a node has, and opens a session of it.
pub(crate) fn session_at(node: &Arc<Parts>) -> Session {
    session_with_events(node).0
}

/// The same, and what it is told.
pub(crate) fn session_with_events(node: &Arc<Parts>) -> (Session, EventReceiver) {
    let user = UserRecord { password_hash: String::new(), loopback_only: false };
    node.catalogue.replica.get().unwrap().group.machine().catalogue.records.users.insert("app".into(), user);
    let identity = Identity { user: "app".into(), number: None, address: Ipv4Addr::LOCALHOST.into() };
    let (events, told) = events();
    (
        Session::open(
            node.sessions.clone(),
            &identity,
            VirtualHostName::root(),
            events,
            crate::session::Purpose::Connection,
        )
        .unwrap(),
        told,
    )
}

/// Gives a node's first session a consumer of a queue, which no leader has heard of.
pub(crate) fn consumer_of(node: &Parts, queue: &QueueLocation, channel: u16) -> ConsumerId {
    let attachment = node.shards.consumers().add(NewConsumer {
        session: 1,
        channel,
        events: events().0,
        shard: queue.shard,
        queue: queue.id,
        prefetch: None,
        priority: 0,
        exclusive: false,
        memory: node.local.memory().clone(),
    });
    ConsumerId(attachment.consumer)
}

/// A node, a queue that its catalogue has, and the term in which it leads the shard of that. The shard is not noted to have
/// begun: what is put into it stays in the outbox.
pub(crate) async fn leader() -> (Arc<Parts>, QueueLocation, u64) {
    leader_with(settings(&SimulatedDisk::new(1))).await
}

/// The same, with these settings.
pub(crate) async fn leader_with(settings: Settings) -> (Arc<Parts>, QueueLocation, u64) {
    let node = node_with(settings).await;
    node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
    catalogue_of(&node).await;
    let queue = form_with_queue(&node, None);
    let mut changes = node.peers.leaders.changes();
    node.lifecycle.open_replica(queue.shard, Some(BTreeSet::from([1]))).await.unwrap();
    timeout(Duration::from_secs(30), changes.changed()).await.unwrap().unwrap();
    let term = node.replicas.get(queue.shard).unwrap().serves().unwrap();
    (node, queue, term)
}

/// Has a node lead the catalogue that it has, alone.
pub(crate) async fn lead_catalogue(node: &Parts) -> Arc<Group<CatalogueMachine>> {
    let group = node.catalogue.replica.get().unwrap().group.clone();
    group.initialize(BTreeSet::from([1])).await.unwrap();
    let mut leadership = group.leadership();
    assert!(leadership.wait_for(|now| now.leading).await.is_ok());
    group
}

/// The way to the only other replica, where there is one.
#[derive(Default)]
pub(crate) struct Way {
    to: Option<Arc<Group<ShardState>>>,
    pub(crate) is_cut: AtomicBool,
}

impl Way {
    pub(crate) fn to(replica: Arc<Group<ShardState>>) -> Arc<Self> {
        Arc::new(Self { to: Some(replica), ..Self::default() })
    }
}

impl Transport for Way {
    fn call(
        &self,
        node: NodeId,
        _: Lane,
        _: u32,
        request: Bytes,
        _: Duration,
    ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move {
            let answer = match &self.to {
                Some(to) if !self.is_cut.load(Ordering::Relaxed) => to.handle(request).await,
                _ => Err("it is cut off".to_owned()),
            };
            answer.map_err(|reason| TransportError::Failed { node, reason })
        })
    }
}

/// Node 2, to which those lanes open whose hello this takes.
struct Lanes(fn(&Hello) -> bool);

impl Receive for Lanes {
    fn greet(&self, hello: &Hello) -> Result<Hello, String> {
        if (self.0)(hello) { Ok(Hello { node: 2, ..Hello::default() }) } else { Err("broken".into()) }
    }

    async fn raft(&self, _: u32, _: Bytes) -> Result<Bytes, String> {
        Ok(Bytes::new())
    }

    async fn call(&self, _: &Hello, _: Bytes) -> Result<Bytes, String> {
        Ok(Bytes::new())
    }

    fn notify(&self, _: &Hello, _: Bytes) {}

    fn reachable(&self, _: u64, _: bool) {}

    fn connected(&self, _: u64, _: bool) {}
}

/// Gives a node such lanes to node 2; gives the task that answers there.
pub(crate) async fn open_lanes(node: &Arc<Parts>, opens: fn(&Hello) -> bool) -> JoinHandle<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let listening = tokio::spawn(listen(Box::new(listener), Arc::new(Lanes(opens))));
    // Node 3 is not there: another one answers at its place.
    let wanted = HashMap::from([(2, address.clone()), (3, address)]);
    let network = &node.local.settings.network;
    node.peers.links.set(&wanted, |id, address| Peer::dial(network, id, address.to_owned(), Hello::default(), node));
    until(|| !node.peers.links.peer(2).unwrap().is_silent()).await;
    listening
}

/// Lets other tasks go on until something is so.
pub(crate) async fn until(is_so: impl Fn() -> bool) {
    let waiting = async {
        while !is_so() {
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(30), waiting).await.unwrap();
}

/// Runs a test with only one thread for work that blocks.
pub(crate) fn with_one_thread(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build();
    runtime.unwrap().block_on(test);
}

/// Keeps that thread busy until what this gives is dropped: as a read of the disk that takes long.
pub(crate) fn keep_thread_busy() -> mpsc::Sender<()> {
    let (busy, freed) = mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || freed.recv());
    busy
}

/// Runs a step of upkeep again and again, whose task waits for a catalogue that nobody leads. Pauses the clock.
pub(crate) async fn assert_no_tasks_gather(node: &Parts, step: impl Fn()) {
    tokio::time::pause();
    let mut running = Vec::new();
    for _ in 0..10 {
        step();
        tokio::time::sleep(Duration::from_millis(250)).await;
        let mut tasks = node.local.tasks.lock().unwrap();
        while tasks.try_join_next().is_some() {}
        running.push(tasks.len());
    }
    assert!(running[0] > 0 && running[9] <= running[0], "{running:?}");
}

/// Lets something go on until it has put commands into a shard, and gives it up then.
pub(crate) async fn until_put(node: &Parts, shard: u32, asked: impl Future) {
    let mut asked = Box::pin(asked);
    let put = poll_fn(|context| {
        assert!(asked.as_mut().poll(context).is_pending());
        if node.shards.outbox(shard).is_idle() { Poll::Pending } else { Poll::Ready(()) }
    });
    timeout(Duration::from_secs(30), put).await.unwrap();
}

/// Takes a node's first request to a shard out of its outbox; gives what that makes of an empty shard in a term.
pub(crate) fn first_request(node: &Parts, shard: u32) -> impl Fn(u64) -> ShardMachine {
    let (commands, _) = node.shards.outbox(shard).took_effect(&*node.shards, node.local.run(), 1).unwrap();
    let mut entry = BytesMut::new();
    encode_request(&Request { node: 1, session: 1, sequence: 1, commands }, &mut entry);
    move |term| {
        let mut machine = ShardMachine::default();
        machine.apply(EntryMetadata { entry: 1, term, time: 1 }, entry.clone().freeze(), &mut Effects::default());
        machine
    }
}

/// A small message for the queue `q`, by the default exchange.
pub(crate) fn message() -> Message {
    Message {
        exchange: ExchangeName::default_exchange(),
        routing_key: RoutingKey::new("q").unwrap(),
        properties: Properties::default(),
        body: Bytes::from_static(b"m"),
        annotations: None,
    }
}

/// Binds the queue `q` to an exchange whose alternate leads to a new queue `rest`. Returns a message for that exchange.
pub(crate) fn message_with_alternate(node: &Parts) -> Message {
    let apply = |command| node.catalogue.replica.get().unwrap().group.machine().catalogue.apply(command);
    apply(Command::DeclareExchangeWithArguments {
        virtual_host: "/".into(),
        name: "e".into(),
        exchange: ExchangeRecord { kind: ExchangeKind::Direct, durable: true, auto_delete: false, internal: false },
        arguments: ExchangeArguments { alternate: Some("amq.fanout".into()), delayed: false },
    });
    apply(Command::DeclareQueue {
        virtual_host: "/".into(),
        name: "rest".into(),
        durable: true,
        auto_delete: false,
        exclusive: None,
        mirrors: None,
    });
    for (exchange, queue) in [("e", "q"), ("amq.fanout", "rest")] {
        let binding = BindingRecord { exchange: exchange.into(), queue: queue.into(), key: "q".into() };
        apply(Command::Bind { virtual_host: "/".into(), binding });
    }
    Message { exchange: ExchangeName::new("e").unwrap(), ..message() }
}
