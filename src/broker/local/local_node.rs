//! This node's identity, and the tasks that it runs.

use std::sync::{
    Arc, Mutex, PoisonError, RwLock,
    atomic::{AtomicBool, Ordering},
};

use ferrymq_core::Memory;
use ferrymq_replication::{NodeId, Store, task};
use tokio::task::{AbortHandle, JoinSet};

use super::{Willingness, memory_alarm::MemoryAlarm};
use crate::{
    data::{Opened, Record},
    identity::{Identity, IdentityError, IdentityFile, Membership},
    settings::Settings,
};

/// The node's memory is divided by this to get the budget for clients' in-flight data.
const FOR_CLIENTS: u64 = 4;

/// This node itself: its settings, identity, store and tasks.
pub(crate) struct LocalNode {
    pub(crate) settings: Settings,
    pub(crate) store: Arc<Store>,
    /// Locked by whoever writes the identity.
    file: tokio::sync::Mutex<IdentityFile>,
    identity: RwLock<Identity>,
    /// The data damage for which this node is being refilled.
    pub(crate) damage: Mutex<Option<Record>>,
    /// Held while this node forms or joins a cluster, or admits another node.
    pub(crate) joining: tokio::sync::Mutex<()>,
    memory: Memory,
    memory_alarm: MemoryAlarm,
    pub(crate) willingness: Willingness,
    pub(crate) stopping: AtomicBool,
    pub(crate) tasks: Mutex<JoinSet<()>>,
}

impl LocalNode {
    pub(crate) fn new(settings: Settings, opened: Opened) -> Arc<Self> {
        let Opened { store, file, identity, damage } = opened;
        let memory = Memory::new(settings.memory_high_water / FOR_CLIENTS);
        Arc::new(Self {
            settings,
            store: Arc::new(store),
            file: tokio::sync::Mutex::new(file),
            identity: RwLock::new(identity),
            damage: Mutex::new(damage),
            joining: tokio::sync::Mutex::default(),
            memory,
            memory_alarm: MemoryAlarm::default(),
            willingness: Willingness::default(),
            stopping: AtomicBool::new(false),
            tasks: Mutex::default(),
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

    /// Returns the number of this start. It increases with each start.
    pub(crate) fn run(&self) -> u64 {
        self.identity.read().unwrap_or_else(PoisonError::into_inner).run
    }

    /// Persists this node's cluster membership. Readers of the identity do not wait for the disk, because publishers
    /// read it for every message.
    pub(crate) async fn set_membership(&self, membership: Membership) -> Result<(), IdentityError> {
        self.change_identity(|identity| identity.membership = Some(membership)).await
    }

    /// Applies `change` to this node's identity, first on disk and then in memory.
    pub(crate) async fn change_identity(&self, change: impl FnOnce(&mut Identity) + Send) -> Result<(), IdentityError> {
        let file = self.file.lock().await;
        let before = self.identity();
        let mut new = before.clone();
        change(&mut new);
        if new == before {
            return Ok(());
        }
        let written = file.write_aside(new.clone()).await;
        // A failed write may still have reached the file. The next start would then act on a decision that was reported
        // as not recorded.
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

    pub(crate) fn address_of(&self, ordinal: u32) -> String {
        self.settings.peer_address.replace("{ordinal}", &ordinal.to_string())
    }

    /// Returns the memory budget for clients' in-flight data.
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    pub(crate) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task::bound(future))
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn is_over_high_water(&self) -> bool {
        // A shortage on another node does not count here.
        self.memory_alarm.look((self.settings.memory_used)(), self.settings.memory_high_water)
    }
}
