//! One replica of one shard: opening, proposing commands, and stopping. Its other operations are in `group/`.

mod members;
mod reconcile;
mod requests;
#[cfg(test)]
mod tests;
mod unanswered;
mod view;

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use openraft::{
    Config, Raft, SnapshotPolicy,
    errors::Fatal,
    impls::ProgressResponder,
    raft::{ClientWriteResult, ReadPolicy},
    type_config::{alias::OneshotReceiverOf, async_runtime::watch::WatchReceiver},
    vote::leader_id_std::CommittedLeaderId,
};
use tokio::sync::watch;

pub use self::{
    members::ReconfigureError,
    view::{GroupView, Leadership},
};
use self::{reconcile::Upkeep, unanswered::Unanswered, view::leadership_of};
use crate::{
    blocking::blocking,
    clock::{Clock, LatestTime},
    codec,
    damage::Failure,
    incoming::Incoming,
    log::GroupLog,
    machine::{Host, Machine, lock},
    network::{Network, Transport},
    outgoing::Outgoing,
    snapshot::SnapshotFile,
    store::Store,
    task,
    types::{Command, GroupId, NodeId, Types},
};

/// How quickly a group notices that a member is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The interval between a leader's heartbeats. Openraft checks its timers five times as often, in every group,
    /// which is most of an idle node's work.
    pub heartbeat: Duration,
    /// The minimum and maximum election timeout, both longer than `heartbeat`, counted from the end of the leader's
    /// lease. The lease lasts for the maximum, from the last heartbeat. Slow disks get more time: see `election.rs`.
    pub election: (Duration, Duration),
    /// How long to wait for a new voter that is unreachable.
    pub away: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(200),
            election: (Duration::from_millis(250), Duration::from_millis(400)),
            away: Duration::from_secs(5),
        }
    }
}

/// Why a command was not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader. The outcome is unknown: the command may still take effect if its entry was already
    /// in flight.
    #[error("another replica leads this shard")]
    NotLeader,
    /// The group has stopped.
    #[error("this replica has stopped: {0}")]
    Stopped(String),
    /// The command does not fit into a journal segment. It has no effect, and retrying does not help.
    #[error("a command of {bytes} bytes is larger than the {most} that the journal takes")]
    TooLarge {
        /// Bytes of the command.
        bytes: usize,
        /// [`Group::most_command_bytes`].
        most: usize,
    },
}

/// An accepted command that waits to be committed and applied here.
pub struct Pending(OneshotReceiverOf<Types, ClientWriteResult<Types>>);

impl Pending {
    /// Waits for the machine's answer.
    ///
    /// # Errors
    ///
    /// [`ProposeError`]: it is not known whether the command takes effect.
    pub async fn applied(self) -> Result<(u64, Bytes), ProposeError> {
        match self.0.await {
            Ok(Ok(response)) => Ok((response.log_id.index, response.data)),
            Ok(Err(_)) => Err(ProposeError::NotLeader),
            Err(_) => Err(ProposeError::Stopped("it was dropped".into())),
        }
    }
}

/// One replica of one shard.
pub struct Group<M: Machine> {
    id: GroupId,
    node: NodeId,
    raft: Arc<Raft<Types, Host<M>>>,
    transport: Arc<dyn Transport>,
    machine: Arc<Mutex<M>>,
    pub(crate) log: GroupLog,
    snapshot: SnapshotFile,
    pub(crate) store: Arc<Store>,
    leadership: watch::Receiver<Leadership>,
    /// Requests from other replicas that openraft has not answered.
    unanswered: Unanswered,
    /// The timeout for answering a heartbeat or pre-vote. Its sender has given up long before.
    stale_after: Duration,
    /// The snapshot being received.
    incoming: Mutex<Incoming>,
    /// The snapshots in flight to other replicas.
    outgoing: Outgoing,
    /// Held while the log is shortened or entries are rewritten.
    upkeep: tokio::sync::Mutex<Upkeep>,
    /// The highest index for which a purge was requested.
    purged_to: AtomicU64,
    /// The clock that timestamps commands.
    clock: Mutex<Clock>,
    latest: LatestTime,
    /// How long to wait for a new voter that is unreachable.
    away: Duration,
    /// The voters that this leader is about to write into its log, while that change is in progress.
    coming: Mutex<Weak<BTreeSet<NodeId>>>,
    /// Held while this leader makes itself the only voter, and while it starts a leadership transfer: the two exclude
    /// each other.
    alone_or_handing_over: tokio::sync::Mutex<()>,
}

impl<M: Machine> Group<M> {
    /// Opens this node's replica of a group from its store. [`Group::view`] has the known members as soon as this
    /// returns, because a replica without members may be treated as new.
    ///
    /// # Errors
    ///
    /// Its snapshot or log cannot be read. It may be tried again.
    pub async fn open(
        id: GroupId,
        node: NodeId,
        store: Arc<Store>,
        transport: Arc<dyn Transport>,
        machine: Arc<Mutex<M>>,
        timing: Timing,
    ) -> io::Result<Arc<Self>> {
        Self::open_with(id, node, store, transport, machine, timing, Config::default()).await
    }

    /// As [`Group::open`], with `defaults` for all that is not set here.
    async fn open_with(
        id: GroupId,
        node: NodeId,
        store: Arc<Store>,
        transport: Arc<dyn Transport>,
        machine: Arc<Mutex<M>>,
        timing: Timing,
        defaults: Config,
    ) -> io::Result<Arc<Self>> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: format!("shard-{id}"),
            heartbeat_interval: millis(timing.heartbeat),
            election_timeout_min: millis(timing.election.0),
            election_timeout_max: millis(timing.election.1),
            enable_pre_vote: Some(true),
            // A restarted leader would otherwise resume in the same term, with a state machine that has not applied all
            // of that term, and without the deliveries that other nodes rely on in that term.
            enable_leader_restore: Some(false),
            // Lets a replica whose disk lost the end of its log catch up again; without this its leader would panic.
            allow_log_reversion: Some(true),
            snapshot_policy: SnapshotPolicy::Never,
            // Only `upkeep` purges, so that nothing overrides its requests.
            max_in_snapshot_log_to_keep: u64::MAX,
            max_payload_entries: 64,
            replication_lag_threshold: u64::MAX,
            ..defaults
        };
        let mut config = config.validate().map_err(io::Error::other)?;
        let log = store.log(id)?;
        let has_less = log.index().has_less_than_it_had();
        config.enable_elect = !has_less;
        let config = Arc::new(config);
        #[cfg(feature = "simulation")]
        crate::simulation::Opened { node, group: id, pristine: log.index().is_pristine() }.note();
        let snapshot = store.snapshot(id);
        let outgoing = Outgoing::default();
        let unanswered = Unanswered::new();
        let begun = async {
            let parts = (machine.clone(), log.clone(), snapshot.clone(), store.pages());
            store.begins_to_open(id, &log);
            let host = blocking(move || Host::new(parts.0, parts.1, parts.2, parts.3)).await?;
            store.has_opened(id, &log);
            let network =
                Network { group: id, transport: transport.clone(), log: log.clone(), outgoing: outgoing.clone() };
            log.set_opening(true);
            let raft = Raft::new(node, config, network, log.clone(), host).await;
            log.set_opening(false);
            let raft = Arc::new(raft.map_err(io::Error::other)?);
            Self::tick_only_while_it_goes_on(&raft, &log, &unanswered);
            // Openraft reports no members until its task has run. Any response proves that it has.
            raft.is_initialized().await.map_err(io::Error::other)?;
            Ok::<_, io::Error>(raft)
        }
        .await;
        let raft = match begun {
            Ok(raft) => raft,
            Err(error) => {
                // Nothing is running, so the replica can be reopened with its votes and all its other data.
                store.give_back(id, log);
                return Err(error);
            }
        };
        let leadership = Self::watch(id, &raft, &machine, log.failure());
        let (upkeep, purged_to) = (tokio::sync::Mutex::default(), AtomicU64::new(0));
        let incoming = Mutex::default();
        let group = Arc::new(Self {
            id,
            node,
            raft,
            transport,
            machine,
            log,
            snapshot,
            store,
            leadership,
            unanswered,
            stale_after: timing.election.1.saturating_mul(5),
            incoming,
            outgoing,
            upkeep,
            purged_to,
            clock: Mutex::default(),
            latest: LatestTime::default(),
            away: timing.away,
            coming: Mutex::default(),
            alone_or_handing_over: tokio::sync::Mutex::default(),
        });
        if has_less {
            group.elect_once_filled();
        }
        Ok(group)
    }

    /// Publishes leadership changes, and stops the node if the replica stops with an error. The exception is a command
    /// from a newer version: a single bad one would stop every node that hosts the group.
    fn watch(
        id: GroupId,
        raft: &Raft<Types, Host<M>>,
        machine: &Arc<Mutex<M>>,
        failure: Failure,
    ) -> watch::Receiver<Leadership> {
        let (tell, leadership) = watch::channel(Leadership::default());
        let (mut metrics, machine) = (raft.metrics(), Arc::downgrade(machine));
        task::spawn(async move {
            loop {
                let (now, running) = {
                    let seen = metrics.borrow_and_update();
                    (leadership_of(&seen), seen.running_state.clone())
                };
                if let Err(Fatal::StorageError(error)) = running
                    && machine.upgrade().is_some_and(|machine| !lock(&machine).is_outgrown())
                {
                    failure.stopped(id, &error.to_string());
                }
                tell.send_if_modified(|before| std::mem::replace(before, now) != now);
                if metrics.changed().await.is_err() || tell.is_closed() {
                    break;
                }
            }
        });
        leadership
    }

    /// Pauses openraft's ticks while it saves a vote or is stuck, neither of which has a time limit. It may not drain
    /// its channel meanwhile, and afterwards it or its worker sends to that channel, which would deadlock if it were
    /// full of ticks. A stuck replica also gets no heartbeats, so it would request pre-votes although the leader is
    /// healthy.
    fn tick_only_while_it_goes_on(raft: &Arc<Raft<Types, Host<M>>>, log: &GroupLog, unanswered: &Unanswered) {
        let (raft, mut saves_vote, mut count) = (Arc::downgrade(raft), log.saves_vote.subscribe(), unanswered.watch());
        // Openraft may already be saving a vote.
        saves_vote.mark_changed();
        task::spawn(async move {
            loop {
                let changed = tokio::select! {
                    biased;
                    changed = saves_vote.changed() => changed,
                    changed = count.changed() => changed,
                };
                let (Ok(()), Some(raft)) = (changed, raft.upgrade()) else { break };
                let is_stuck = *count.borrow_and_update() >= unanswered::MOST;
                let waits = *saves_vote.borrow_and_update() || is_stuck;
                raft.runtime_config().tick(!waits);
            }
        });
    }

    /// Enables elections for a replica that forgot its log, once it has caught up to that log's end. Until then its log
    /// has the membership from before it left, in which its own vote may make a majority.
    fn elect_once_filled(self: &Arc<Self>) {
        let (this, mut metrics) = (Arc::downgrade(self), self.raft.metrics());
        task::spawn(async move {
            while metrics.changed().await.is_ok() {
                let Some(group) = this.upgrade() else { break };
                if !group.has_less_than_it_had() {
                    group.raft.runtime_config().elect(true);
                    break;
                }
            }
        });
    }

    /// The group's number.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Locks the state machine. Do not hold the guard across anything that waits.
    pub fn machine(&self) -> MutexGuard<'_, M> {
        lock(&self.machine)
    }

    /// Subscribes to leadership changes.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Whether this replica has never been part of a group: it has no log and no vote.
    #[must_use]
    pub fn is_pristine(&self) -> bool {
        self.log.index().is_pristine()
    }

    /// Returns whether this replica has no entries and has purged none. It may have voted, or have forgotten its log.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.log.index().is_blank()
    }

    /// Returns whether this replica forgot its log and has not caught up to that log's end. Its membership is then from
    /// before it left.
    #[must_use]
    pub fn has_less_than_it_had(&self) -> bool {
        self.log.index().has_less_than_it_had()
    }

    /// Sets the clock that timestamps commands.
    pub fn set_clock(&self, clock: Clock) {
        *self.clock.lock().unwrap_or_else(PoisonError::into_inner) = clock;
    }

    /// The time that commands are stamped with now, in milliseconds since 1970.
    #[must_use]
    pub fn time(&self) -> u64 {
        self.advance_time(0)
    }

    /// Ensures that no later command is stamped before `time`, unless [`LatestTime`] rejects it. Returns
    /// [`Group::time`].
    pub fn advance_time(&self, time: u64) -> u64 {
        let now = self.clock.lock().unwrap_or_else(PoisonError::into_inner).time();
        self.latest.observe(time, now).max(self.latest.observe(now, now))
    }

    /// Returns the maximum size of a command: its entry must fit into a journal segment.
    #[must_use]
    pub fn most_command_bytes(&self) -> usize {
        let most = self.store.journal().most_payload_bytes().saturating_sub(codec::COMMAND_HEAD_BYTES);
        usize::try_from(most).unwrap_or(usize::MAX)
    }

    /// Proposes a command. Commands are committed in call order. If this replica does not lead, [`Pending::applied`]
    /// reports that.
    ///
    /// # Errors
    ///
    /// [`ProposeError::Stopped`], [`ProposeError::TooLarge`].
    pub async fn propose(&self, command: Bytes) -> Result<Pending, ProposeError> {
        let command = self.stamped(command)?;
        let (responder, answer) = ProgressResponder::complete_only();
        match self.raft.client_write_ff(command, Some(responder)).await {
            Ok(()) => Ok(Pending(answer)),
            Err(error) => Err(ProposeError::Stopped(error.to_string())),
        }
    }

    /// Like [`Group::propose`], but only while this replica leads in `term`. By a later term, other leaders may have
    /// written.
    ///
    /// # Errors
    ///
    /// As [`Group::propose`].
    pub async fn propose_in(&self, term: u64, command: Bytes) -> Result<Pending, ProposeError> {
        let command = self.stamped(command)?;
        let (responder, answer) = ProgressResponder::complete_only();
        match self.raft.write(command).with_leader(CommittedLeaderId::new(term)).responder(responder).await {
            Ok(()) => Ok(Pending(answer)),
            Err(error) => Err(ProposeError::Stopped(error.to_string())),
        }
    }

    fn stamped(&self, command: Bytes) -> Result<Command, ProposeError> {
        // An entry that the journal rejects would stop the node.
        let (bytes, most) = (command.len(), self.most_command_bytes());
        if bytes > most {
            return Err(ProposeError::TooLarge { bytes, most });
        }
        Ok(Command::whole(self.time(), command))
    }

    /// Index of the last entry that the machine has applied.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.raft.metrics().borrow_watched().last_applied.map_or(0, |id| id.index)
    }

    /// Returns a read index: no later entry was committed before this call. A replica that has applied it sees
    /// everything that was acknowledged until then.
    ///
    /// # Errors
    ///
    /// [`ProposeError::NotLeader`]: this replica does not lead, or does not reach a majority.
    pub async fn committed_now(&self) -> Result<u64, ProposeError> {
        // A leader with a valid lease answers locally. If the lease has expired, it asks a quorum.
        if let Ok((read, _)) = self.raft.get_read_log_id(ReadPolicy::LeaseRead).await {
            return Ok(read.log_id().index);
        }
        self.committed_by_majority().await
    }

    /// Like [`Group::committed_now`], but always asks a quorum. A lease can outlast the leadership, for example if the
    /// host was paused together with its clock.
    ///
    /// # Errors
    ///
    /// As [`Group::committed_now`].
    pub async fn committed_by_majority(&self) -> Result<u64, ProposeError> {
        let read = self.raft.get_read_log_id(ReadPolicy::ReadIndex).await;
        read.map(|(read, _)| read.log_id().index).map_err(|_| ProposeError::NotLeader)
    }

    /// Asks another voter to lead. Whether it does shows in [`Group::leadership`].
    ///
    /// Does nothing if this replica is or is becoming the only voter, which may have started since the caller checked.
    /// Only a new term ends a transfer, and no voter would be left to start one, so this leader would reject commands
    /// forever.
    pub async fn transfer_leadership(&self, to: NodeId) {
        let Ok(_handing_over) = self.alone_or_handing_over.try_lock() else { return };
        // This includes a change that was abandoned halfway, because any other change completes it.
        if self.view().sides.last().is_some_and(|voters| self.is_alone_in(voters)) {
            return;
        }
        if let Err(error) = self.raft.trigger().transfer_leader(to).await {
            tracing::warn!(group = self.id, to, %error, "leadership was not handed over");
        }
    }

    pub(crate) fn raft(&self) -> &Raft<Types, Host<M>> {
        &self.raft
    }

    pub(crate) fn snapshot_file(&self) -> &SnapshotFile {
        &self.snapshot
    }

    fn incoming(&self) -> MutexGuard<'_, Incoming> {
        self.incoming.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the command of an applied entry that the state machine needs. Blocks on a disk read unless it is cached.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::NotFound`] if the machine has freed the entry since, and [`io::ErrorKind::InvalidData`] if it
    /// is intact but has an unknown format. Any other error means a disk failure or corruption, which stops the node.
    pub fn command(&self, index: u64) -> io::Result<Bytes> {
        self.log.command(index)
    }

    /// Stops this replica; its data stays.
    pub async fn stop(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(group = self.id, %error, "a replica did not stop in order");
        }
        self.snapshot.close().await;
    }

    /// Releases a stopped replica, so that it can be opened again.
    pub async fn close(&self) {
        self.upkeep.lock().await.closed = true;
        if let Err(error) = self.remove_incoming_before(u64::MAX).await {
            tracing::warn!(group = self.id, %error, "what has come of a snapshot was not removed");
        }
        // A file that was removed takes its space for as long as it is open.
        *self.incoming() = Incoming::default();
        self.store.give_back(self.id, self.log.clone());
    }

    /// Forgets all data of a stopped replica that is no longer a member, and closes it. Its vote and last log id stay:
    /// if it rejoins, it votes for no candidate whose log is behind that id.
    ///
    /// # Errors
    ///
    /// The journal failed, or the snapshot cannot be removed. The next start or reopening then removes it.
    pub async fn forget(&self) -> io::Result<()> {
        // Stop upkeep first: entries rewritten after forgetting would stay forever.
        self.upkeep.lock().await.closed = true;
        self.log.forget().await?;
        let removed = self.snapshot.remove().await;
        self.close().await;
        removed
    }
}
