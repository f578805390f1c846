//! Opens and closes sessions, and notifies them of alarms.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use ferrymq_catalogue::Owner;
use ferrymq_core::{Event, EventSender, Memory, VirtualHostName};

use super::{
    left_behind::LeftBehind, limits::Limits, log_keys::LogKeys, owned::Owned, pacing::Additions, passwords::Passwords,
    remote_reads::RemoteReads, replies::Replies,
};
use crate::{
    access::Access,
    gateway::{Left, SETTLED_TOGETHER, ShardClient},
    link::{BackpressureCause, Notice, Peers},
    local::LocalNode,
    metadata::{CatalogueClient, QueueLocation},
    shard::Replicas,
    transactions::Transactions,
};

/// The node's memory is divided by this to get the budget beyond which clients cannot create bindings.
const FOR_BINDINGS: u64 = 4;
/// The same for exchanges and queues. Their budget is separate, or a user who may only bind could keep all others from
/// declaring a queue.
const FOR_NAMED: u64 = 4;

/// The sessions of this node's clients, and what they share.
pub(crate) struct Sessions {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) catalogue: Arc<CatalogueClient>,
    pub(crate) shards: Arc<ShardClient>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) transactions: Arc<Transactions>,
    open: Mutex<HashMap<u64, OpenSession>>,
    next_session: AtomicU64,
    pub(crate) passwords: Passwords,
    /// Held while alarms are checked and sessions notified, so that they hear of changes in order.
    updating_blocked: Mutex<()>,
    pub(crate) additions: Additions,
    /// The memory budget for bindings. Only those in flight to the catalogue are charged here; the catalogue counts the
    /// rest.
    pub(crate) memory_of_bindings: Memory,
    /// The same for exchanges and queues.
    pub(crate) memory_of_named: Memory,
    /// Held while the queues of closed sessions are being deleted.
    pub(super) deleting_left: tokio::sync::Mutex<()>,
    pub(crate) remote_reads: RemoteReads,
    pub(super) left_behind: LeftBehind,
    pub(super) log_keys: LogKeys,
    pub(crate) limits: Limits,
    pub(crate) replies: Replies,
}

/// A session of this node.
pub(crate) struct OpenSession {
    pub(crate) user: Arc<str>,
    /// The user's number, if the user was declared.
    pub(crate) number: Option<u64>,
    pub(crate) host: VirtualHostName,
    pub(crate) events: EventSender,
    pub(crate) owned: Owned,
}

impl Sessions {
    pub(crate) fn new(
        local: &Arc<LocalNode>,
        peers: &Arc<Peers>,
        catalogue: &Arc<CatalogueClient>,
        shards: &Arc<ShardClient>,
        replicas: &Arc<Replicas>,
        transactions: &Arc<Transactions>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            peers: peers.clone(),
            catalogue: catalogue.clone(),
            shards: shards.clone(),
            replicas: replicas.clone(),
            transactions: transactions.clone(),
            open: Mutex::default(),
            next_session: AtomicU64::new(1),
            passwords: Passwords::default(),
            updating_blocked: Mutex::default(),
            additions: Additions::default(),
            memory_of_bindings: Memory::new(local.settings.memory_high_water / FOR_BINDINGS),
            memory_of_named: Memory::new(local.settings.memory_high_water / FOR_NAMED),
            deleting_left: tokio::sync::Mutex::default(),
            remote_reads: RemoteReads::new(),
            left_behind: LeftBehind::default(),
            log_keys: LogKeys::default(),
            limits: Limits::default(),
            replies: Replies::default(),
        })
    }

    pub(crate) fn all(&self) -> MutexGuard<'_, HashMap<u64, OpenSession>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a session, and notifies it if publishers are blocked.
    pub(crate) fn add(&self, number: u64, access: &Access, events: EventSender) {
        // Under the lock, so that `Unblocked` cannot overtake this `Blocked`.
        let mut sessions = self.all();
        if let Some(reason) = &*self.shards.blocked.borrow() {
            // The session itself holds the receiver.
            let _ = events.send(Event::Blocked(reason.clone()));
        }
        let (user, owned) = (access.user().clone(), BTreeMap::new());
        sessions
            .insert(number, OpenSession { user, number: access.number(), host: access.host().clone(), events, owned });
    }

    pub(crate) fn next_session(&self) -> u64 {
        self.next_session.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends an event to every session.
    pub(crate) fn notify_sessions(&self, event: impl Fn() -> Event) {
        for session in self.all().values() {
            // The session may be closing.
            let _ = session.events.send(event());
        }
    }

    /// Cleans up a closed session: detaches its consumers, requeues its unsettled messages, and deletes its exclusive
    /// queues.
    pub(crate) fn close(self: &Arc<Self>, owner: Owner) {
        self.replies.close_session(owner.session);
        let held = self.shards.telling.of_one(|| {
            let Left { consumers, held } = self.shards.consumers().remove_session(owner.session);
            for (consumer, shard, queue) in consumers {
                self.shards.notify_leader(shard, Notice::Detach { shard, queue, consumer });
            }
            held
        });
        for (shard, queue, messages) in held {
            for messages in messages.chunks(SETTLED_TOGETHER) {
                self.shards.telling.of_one(|| {
                    // A message that the leader considered lost may have been delivered to another session by now.
                    if let Some(back) = self.shards.consumers().giving_back(owner.session, (shard, queue), messages) {
                        self.shards.give_back(shard, queue, &back);
                    }
                });
            }
        }
        let own = self.catalogue.read(|catalogue| {
            let own = catalogue.queues_of_session(owner);
            own.filter_map(|queue| QueueLocation::find(catalogue, queue)).collect::<Vec<_>>()
        });
        let Ok(own) = own else { return };
        if own.is_empty() || self.local.is_stopping() || tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        let this = self.clone();
        self.local.spawn(async move { this.delete_left(own).await });
    }

    /// Whether a session of a run of this node is open.
    pub(crate) fn has_session(&self, run: u64, session: u64) -> bool {
        run == self.local.run() && self.all().contains_key(&session)
    }

    /// Blocks publishers while this node or a peer is short of memory or disk, and unblocks them afterwards.
    pub(crate) fn update_blocked(&self) {
        let _one_at_a_time = self.updating_blocked.lock().unwrap_or_else(PoisonError::into_inner);
        self.local.memory().set_process_short(self.local.is_over_high_water());
        let elsewhere = self
            .peers
            .leaders
            .any_alarm(|node, shortage| shortage == BackpressureCause::Memory && self.peers.is_within_reach(node));
        self.local.memory().set_short_elsewhere(elsewhere.is_some());
        let own = self.peers.shortage().map(|shortage| format!("low on {}", shortage.name()));
        let reason = own.or_else(|| {
            // Only reachable nodes count. A removed node may keep running and report anything. An unreachable node's
            // last alarm may have arrived after the link to it closed, and would never be cleared.
            let (node, shortage) = self.peers.leaders.any_alarm(|node, _| self.peers.is_within_reach(node))?;
            Some(format!("node {node} is low on {}", shortage.name()))
        });
        let before = self.shards.blocked.send_replace(reason.clone());
        match (before.is_some(), reason) {
            (false, Some(reason)) => {
                tracing::warn!(reason, "publishers wait until messages are consumed");
                self.notify_sessions(|| Event::Blocked(reason.clone()));
            }
            (true, None) => {
                tracing::info!("publishers go on");
                self.notify_sessions(|| Event::Unblocked);
            }
            _ => {}
        }
    }
}
