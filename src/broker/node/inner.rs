//! What all parts of a node share.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use ferrymq_core::{Event, EventSender, Memory, Refusal};
use ferrymq_replication::{DiskReader, Group, NodeId, Store, task};
use tokio::{
    sync::{Semaphore, watch},
    task::{AbortHandle, JoinSet},
    time::Instant,
};

use super::{
    OpenSession, ScrubFigures, Settings, clock::Clocks, crowd::Crowd, currency::Currency, distant_reads::DistantReads,
    late::AllPutOff, leaders::Leaders, left_behind::LeftBehind, log_answers::LogAnswers, memory_alarm::MemoryAlarm,
    passwords::Passwords, reach::Reach, search::Search, sparing::Additions, topic_room::TopicRoom,
    willingness::Willingness,
};
use crate::{
    access::Access,
    archiving::{Archiver, BackupView, Jobs, noted},
    catalogue::{Catalogue, CatalogueMachine},
    counters::Counters,
    data::{Opened, Record},
    gateway::{Backlog, Consumers, LogKeys, Outbox, Telling},
    identity::{Identity, IdentityError, IdentityFile, Membership},
    link::{Hello, Links},
    refusal::unavailable,
    shard::Replica,
};

/// The part of the memory of a node that is for what clients have under way: one of so many.
const FOR_CLIENTS: u64 = 4;
/// The part that is set aside for the windows of consumers.
const FOR_WINDOWS: u64 = 8;
/// The part beyond which clients make no more bindings.
const FOR_BINDINGS: u64 = 4;
/// The part beyond which clients make no more exchanges and queues. It is not that of bindings: who may only bind would keep
/// all others from declaring a queue.
const FOR_NAMED: u64 = 4;

/// A node's parts.
pub(crate) struct Inner {
    pub(super) itself: Weak<Inner>,
    pub(super) settings: Settings,
    pub(super) store: Arc<Store>,
    /// Locked by whoever writes the identity.
    file: tokio::sync::Mutex<IdentityFile>,
    pub(super) identity: RwLock<Identity>,
    pub(super) links: Links,
    pub(super) reach: Reach,
    pub(super) catalogue: OnceLock<OpenCatalogue>,
    pub(super) crowd: Crowd,
    pub(super) replicas: RwLock<HashMap<u32, Arc<Replica>>>,
    /// Shards that are not open here, and whose members have lately taken this node for one of them.
    pub(super) counted_in: Mutex<BTreeSet<u32>>,
    pub(super) leaders: Leaders,
    pub(super) clocks: Clocks,
    pub(super) reader: DiskReader,
    pub(super) distant_reads: DistantReads,
    pub(super) log_answers: LogAnswers,
    pub(super) left_behind: LeftBehind,
    outboxes: RwLock<HashMap<u32, Arc<Outbox>>>,
    backlog: Arc<Backlog>,
    consumers: Consumers,
    pub(crate) log_keys: LogKeys,
    pub(super) all_put_off: AllPutOff,
    pub(super) telling: Telling,
    sessions: Mutex<HashMap<u64, OpenSession>>,
    next_session: AtomicU64,
    /// Why publishers wait, where they do.
    pub(super) blocked: watch::Sender<Option<String>>,
    /// Held while it is looked whether they are to, and told: or clients may be told last what was found first.
    pub(super) updating_blocked: Mutex<()>,
    pub(super) memory_alarm: MemoryAlarm,
    pub(super) additions: Additions,
    pub(super) willingness: Willingness,
    pub(super) stopping: AtomicBool,
    pub(super) was_ready: AtomicBool,
    /// It was in no cluster when it was started.
    pub(super) came_without_cluster: bool,
    pub(super) passwords: Passwords,
    memory: Memory,
    /// What there is for bindings. Taken of it are those on their way to the catalogue, which counts the others.
    pub(crate) memory_of_bindings: Memory,
    /// The same for exchanges and queues.
    pub(crate) memory_of_named: Memory,
    pub(super) topic_room: TopicRoom,
    pub(super) tasks: Mutex<JoinSet<()>>,
    /// Held while this node is formed or joins, or lets another one in.
    pub(super) joining: tokio::sync::Mutex<()>,
    /// Held while queues are deleted that sessions left behind.
    pub(super) deleting_left: tokio::sync::Mutex<()>,
    /// Runs of other nodes, as their links said.
    pub(super) runs: Mutex<BTreeMap<NodeId, u64>>,
    /// Shards that this node leads are filled elsewhere one at a time, each in its turn: what clients do goes on meanwhile.
    pub(super) turns_to_fill: Semaphore,
    /// Damage to this node's data for which it is being filled anew.
    pub(super) damage: Mutex<Option<Record>>,
    /// The nodes with which the cluster would have gone on, by the last dry run of a recovery.
    pub(super) left_at_dry_run: Mutex<BTreeSet<NodeId>>,
    /// The ordinal of the node that said last that the cluster goes on by it, and when.
    pub(super) rival_heard: Mutex<Option<(u32, Instant)>>,
    pub(super) scrubbed: Mutex<ScrubFigures>,
    /// Archives what this node leads, where anything is archived.
    pub(super) archiver: Option<Arc<Archiver>>,
    pub(super) jobs: Jobs,
    /// What the cluster is to begin with, while it is looked for, and when it was found.
    pub(super) search: Mutex<Option<Search>>,
    backups: Mutex<BTreeMap<String, BackupView>>,
}

/// The catalogue's replica, once this node is in a cluster.
pub(super) struct OpenCatalogue {
    pub(super) group: Arc<Group<CatalogueMachine>>,
    pub(super) applied: watch::Receiver<u64>,
    pub(super) reconfiguring: tokio::sync::Mutex<()>,
    /// Held while a command is put into the log whose subject is the nodes.
    pub(super) proposing: tokio::sync::Mutex<()>,
    /// The same for those that declare or remove a topic or a user: several, so that few of them wait for each other.
    pub(super) declaring: [tokio::sync::Mutex<()>; 32],
    pub(super) currency: Currency,
    /// Since when this copy is open.
    pub(super) since: Instant,
}

impl Inner {
    pub(super) fn new(settings: Settings, opened: Opened, reader: DiskReader) -> Arc<Self> {
        let Opened { store, file, identity, damage } = opened;
        let archiver = settings.archiving.clone().map(|archiving| Arc::new(Archiver::new(archiving)));
        if archiver.is_some() {
            store.hold_logs(noted::read(&*settings.disk, &settings.directory));
        }
        let memory = Memory::new(settings.memory_high_water / FOR_CLIENTS);
        let memory_of_bindings = Memory::new(settings.memory_high_water / FOR_BINDINGS);
        let memory_of_named = Memory::new(settings.memory_high_water / FOR_NAMED);
        let came_without_cluster = identity.membership.is_none();
        let consumers = Consumers::new(Memory::new(settings.memory_high_water / FOR_WINDOWS));
        let backlog = Backlog::new(settings.journal.segment_bytes);
        Arc::new_cyclic(|itself| Self {
            itself: itself.clone(),
            settings,
            store: Arc::new(store),
            file: tokio::sync::Mutex::new(file),
            identity: RwLock::new(identity),
            links: Links::new(),
            reach: Reach::default(),
            catalogue: OnceLock::new(),
            crowd: Crowd::new(),
            replicas: RwLock::default(),
            counted_in: Mutex::default(),
            leaders: Leaders::default(),
            clocks: Clocks::default(),
            reader,
            distant_reads: DistantReads::new(),
            log_answers: LogAnswers::default(),
            left_behind: LeftBehind::default(),
            outboxes: RwLock::default(),
            backlog,
            consumers,
            log_keys: LogKeys::default(),
            all_put_off: AllPutOff::default(),
            telling: Telling::default(),
            sessions: Mutex::default(),
            next_session: AtomicU64::new(1),
            blocked: watch::channel(None).0,
            updating_blocked: Mutex::default(),
            memory_alarm: MemoryAlarm::default(),
            additions: Additions::default(),
            willingness: Willingness::default(),
            stopping: AtomicBool::new(false),
            was_ready: AtomicBool::new(false),
            came_without_cluster,
            passwords: Passwords::default(),
            memory,
            memory_of_bindings,
            memory_of_named,
            topic_room: TopicRoom::default(),
            tasks: Mutex::default(),
            joining: tokio::sync::Mutex::default(),
            deleting_left: tokio::sync::Mutex::default(),
            runs: Mutex::default(),
            turns_to_fill: Semaphore::new(1),
            damage: Mutex::new(damage),
            left_at_dry_run: Mutex::default(),
            rival_heard: Mutex::default(),
            scrubbed: Mutex::default(),
            archiver,
            jobs: Jobs::default(),
            search: Mutex::default(),
            backups: Mutex::default(),
        })
    }

    pub(crate) fn identity(&self) -> Identity {
        self.identity.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// This node's number; 0 while it is in no cluster.
    pub(crate) fn id(&self) -> NodeId {
        let identity = self.identity.read().unwrap_or_else(PoisonError::into_inner);
        identity.membership.as_ref().map_or(0, |membership| membership.node)
    }

    /// The number of this start: a higher one each time.
    pub(crate) fn run(&self) -> u64 {
        self.identity.read().unwrap_or_else(PoisonError::into_inner).run
    }

    /// Writes this node's place in its cluster. Whoever asks who it is does not wait for the disk: publishers do at each
    /// message.
    pub(super) async fn set_membership(&self, membership: Membership) -> Result<(), IdentityError> {
        self.change_identity(|identity| identity.membership = Some(membership)).await
    }

    /// Changes what is known of this node before anything else is.
    pub(super) async fn change_identity(&self, change: impl FnOnce(&mut Identity) + Send) -> Result<(), IdentityError> {
        let file = self.file.lock().await;
        let before = self.identity();
        let mut new = before.clone();
        change(&mut new);
        if new == before {
            return Ok(());
        }
        let written = file.write_aside(new.clone()).await;
        // It may be in the file all the same, and the next start would do what is said not to be noted.
        if written.is_err()
            && new.next != before.next
            && let Err(error) = file.write_aside(before).await
        {
            tracing::error!(%error, "what was not noted for the next start may not be taken back either");
        }
        written?;
        *self.identity.write().unwrap_or_else(PoisonError::into_inner) = new;
        Ok(())
    }

    pub(super) fn hello(&self) -> Hello {
        let identity = self.identity();
        let (cluster_id, node) = match identity.membership {
            Some(membership) => (membership.cluster_id, membership.node),
            None => (String::new(), 0),
        };
        Hello {
            token: self.settings.token.clone(),
            cluster_id,
            node,
            uuid: identity.uuid,
            run: identity.run,
            wanted: 0,
            lane: 0,
            level: self.settings.level,
        }
    }

    pub(super) fn address_of(&self, ordinal: u32) -> String {
        self.settings.peer_address.replace("{ordinal}", &ordinal.to_string())
    }

    /// Reads the catalogue.
    pub(crate) fn catalogue<T>(&self, read: impl FnOnce(&Catalogue) -> T) -> Result<T, Refusal> {
        let Some(open) = self.catalogue.get() else {
            return Err(unavailable("this broker is in no cluster yet; try again, or connect to another broker"));
        };
        Ok(read(&open.group.machine().catalogue))
    }

    /// Backups that this node makes, or made.
    pub(super) fn backups(&self) -> MutexGuard<'_, BTreeMap<String, BackupView>> {
        self.backups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn consumers(&self) -> &Consumers {
        &self.consumers
    }

    /// What clients have under way.
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    pub(crate) fn counters(&self) -> &Counters {
        self.consumers.counters()
    }

    pub(crate) fn sessions(&self) -> MutexGuard<'_, HashMap<u64, OpenSession>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A session begins, and is told where publishers wait.
    pub(crate) fn add_session(&self, number: u64, access: &Access, events: EventSender) {
        // Under the lock: it is told of the end later than of this.
        let mut sessions = self.sessions();
        if let Some(reason) = &*self.blocked.borrow() {
            // The receiver is its own.
            let _ = events.send(Event::Blocked(reason.clone()));
        }
        let (user, owned) = (access.user().clone(), BTreeMap::new());
        sessions.insert(number, OpenSession { user, number: access.number(), events, owned });
    }

    pub(crate) fn next_session(&self) -> u64 {
        self.next_session.fetch_add(1, Ordering::Relaxed)
    }

    /// Tells every session.
    pub(super) fn tell_sessions(&self, event: impl Fn() -> Event) {
        for session in self.sessions().values() {
            // A session may be going.
            let _ = session.events.send(event());
        }
    }

    pub(super) fn replica(&self, shard: u32) -> Option<Arc<Replica>> {
        self.replicas.read().unwrap_or_else(PoisonError::into_inner).get(&shard).cloned()
    }

    pub(super) fn all_replicas(&self) -> Vec<(u32, Arc<Replica>)> {
        let replicas = self.replicas.read().unwrap_or_else(PoisonError::into_inner);
        replicas.iter().map(|(shard, replica)| (*shard, replica.clone())).collect()
    }

    pub(super) fn outbox(&self, shard: u32) -> Arc<Outbox> {
        if let Some(outbox) = self.outboxes.read().unwrap_or_else(PoisonError::into_inner).get(&shard) {
            return outbox.clone();
        }
        let mut outboxes = self.outboxes.write().unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(Outbox::new(shard, self.id(), self.run(), self.backlog.clone()));
        outboxes.entry(shard).or_insert_with(new).clone()
    }

    /// Waits while too much is on its way to one of these shards, and then while publishers are to wait: a disk may have
    /// filled with that.
    pub(crate) async fn until_room(&self, shards: impl Iterator<Item = u32>) {
        for shard in shards {
            let outbox = self.outbox(shard);
            while !outbox.has_room() {
                outbox.until_room().await;
                self.until_not_blocked().await;
            }
        }
    }

    pub(super) fn all_outboxes(&self) -> Vec<Arc<Outbox>> {
        self.outboxes.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    pub(crate) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task::bound(future))
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }
}
