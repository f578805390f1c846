//! One replica of one shard: how it is opened, takes commands, and ends. All else that may be asked of it is below `group/`.

mod members;
mod requests;
#[cfg(test)]
mod tests;
mod unanswered;
mod upkeep;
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
use self::{unanswered::Unanswered, upkeep::Upkeep, view::leadership_of};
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
    /// How often a leader tells that it is there. The library looks at its clocks five times as often, in every group:
    /// that is most of what an idle node does.
    pub heartbeat: Duration,
    /// The least and the most time, more than `heartbeat`, after which a replica wants to lead once its leader's lease
    /// has ended. The lease is the most of it, from the last heartbeat on. Slow disks get more: see `election.rs`.
    pub election: (Duration, Duration),
    /// How long a new voter is waited for that is away.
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

/// Why a command was not taken.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another node leads, or none. It is not known whether the command takes effect: it may, where its entry was
    /// already under way.
    #[error("another replica leads this shard")]
    NotLeader,
    /// The group has stopped.
    #[error("this replica has stopped: {0}")]
    Stopped(String),
    /// It does not fit into a segment of the journal. It has no effect, and to propose it again does not help.
    #[error("a command of {bytes} bytes is larger than the {most} that the journal takes")]
    TooLarge {
        /// Bytes of the command.
        bytes: usize,
        /// [`Group::most_command_bytes`].
        most: usize,
    },
}

/// A command that was taken, and waits to be committed and applied here.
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
    /// What others have asked, and openraft has not answered.
    unanswered: Unanswered,
    /// After how long a heartbeat or a pre-vote is given up. Its sender has done so long before.
    stale_after: Duration,
    /// A snapshot that comes in by pieces.
    incoming: Mutex<Incoming>,
    /// Snapshots that are on their way to others.
    outgoing: Outgoing,
    /// Held while the log is kept short, and while some of it is written again.
    upkeep: tokio::sync::Mutex<Upkeep>,
    /// The last index that was asked to be purged.
    purged_to: AtomicU64,
    /// What commands are stamped by.
    clock: Mutex<Clock>,
    latest: LatestTime,
    /// How long a new voter is waited for that is away.
    away: Duration,
    /// The voters that this leader is about to write into its log, for as long as that change is under way.
    coming: Mutex<Weak<BTreeSet<NodeId>>>,
    /// Held while this leader makes itself the only voter, and while it begins to hand over: the two exclude each other.
    alone_or_handing_over: tokio::sync::Mutex<()>,
}

impl<M: Machine> Group<M> {
    /// Opens this node's replica of a group from its store. [`Group::view`] has the members that it knows from the first
    /// moment on: one that has none may be taken for new.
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
            // One that led before it was stopped would lead again in the same term, with a machine that has not applied
            // all of that term, and without the hand-outs that others take for granted in that term.
            enable_leader_restore: Some(false),
            // A replica that lost the end of its log to its disk is filled again; without this its leader would panic.
            allow_log_reversion: Some(true),
            snapshot_policy: SnapshotPolicy::Never,
            // Purged by `upkeep` alone, so that nobody takes back what it has asked for.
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
            // Openraft tells of no members until its task has run, which it has once it answers anything.
            raft.is_initialized().await.map_err(io::Error::other)?;
            Ok::<_, io::Error>(raft)
        }
        .await;
        let raft = match begun {
            Ok(raft) => raft,
            Err(error) => {
                // Nothing of it runs: it may be opened again, with its votes and all else that it has.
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

    /// Tells who leads, and ends the node where the replica stops by an error. Not where that is a command of a newer version: a
    /// single wrong one would end all nodes that have the group.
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

    /// Stops openraft's ticks while it waits for a vote, or is stuck, neither of which has a limit. It may take nothing out of its
    /// channel meanwhile, and then it sends to that itself, or its worker does: were that full of ticks, it would wait for good.
    /// And one that is stuck is given no heartbeats, so it would ask for pre-votes beside a leader that is well.
    fn tick_only_while_it_goes_on(raft: &Arc<Raft<Types, Host<M>>>, log: &GroupLog, unanswered: &Unanswered) {
        let (raft, mut saves_vote, mut count) = (Arc::downgrade(raft), log.saves_vote.subscribe(), unanswered.watch());
        // One may be under way already.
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

    /// Lets a replica that forgot want to lead once it has as much as it had. What it is filled with until then names the members
    /// of before it left, among whom its own vote may make a majority.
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

    /// The machine, locked; not to be held across anything that waits.
    pub fn machine(&self) -> MutexGuard<'_, M> {
        lock(&self.machine)
    }

    /// Who leads, now and from now on.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Whether this replica has never been part of a group: it has no log and no vote.
    #[must_use]
    pub fn is_pristine(&self) -> bool {
        self.log.index().is_pristine()
    }

    /// Whether this replica has no entries, and none that were purged. It may have voted, or have forgotten what it had.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.log.index().is_blank()
    }

    /// Whether this replica forgot its log, and is not filled as far again: the members that it knows are of before it left.
    #[must_use]
    pub fn has_less_than_it_had(&self) -> bool {
        self.log.index().has_less_than_it_had()
    }

    /// Commands are stamped by this clock from now on.
    pub fn set_clock(&self, clock: Clock) {
        *self.clock.lock().unwrap_or_else(PoisonError::into_inner) = clock;
    }

    /// The time that commands are stamped with now, in milliseconds since 1970.
    #[must_use]
    pub fn time(&self) -> u64 {
        self.advance_time(0)
    }

    /// Stamps no later command before this time, as far as [`LatestTime`] believes it. Returns [`Group::time`].
    pub fn advance_time(&self, time: u64) -> u64 {
        let now = self.clock.lock().unwrap_or_else(PoisonError::into_inner).time();
        self.latest.observe(time, now).max(self.latest.observe(now, now))
    }

    /// The most bytes of a command: its entry must fit into a segment of the journal.
    #[must_use]
    pub fn most_command_bytes(&self) -> usize {
        let most = self.store.journal().most_payload_bytes().saturating_sub(codec::COMMAND_HEAD_BYTES);
        usize::try_from(most).unwrap_or(usize::MAX)
    }

    /// Takes a command for the log; commands are committed in the order of these calls. Where this replica does not lead,
    /// [`Pending::applied`] says so.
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

    /// As [`Group::propose`], but only while this replica leads in this term: in a later one, others may have written since.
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
        // An entry that the journal refuses ends the node.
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

    /// Index of an entry behind which nothing was committed before this call. Who has applied it knows all that was answered
    /// until then.
    ///
    /// # Errors
    ///
    /// [`ProposeError::NotLeader`]: this replica does not lead, or does not reach a majority.
    pub async fn committed_now(&self) -> Result<u64, ProposeError> {
        // By its lease a leader knows without asking. Where that has run out, it asks the others.
        if let Ok((read, _)) = self.raft.get_read_log_id(ReadPolicy::LeaseRead).await {
            return Ok(read.log_id().index);
        }
        self.committed_by_majority().await
    }

    /// As [`Group::committed_now`], but the others are asked in any case: a lease may outlast its leader, as where the machine
    /// was paused together with its clock.
    ///
    /// # Errors
    ///
    /// As of [`Group::committed_now`].
    pub async fn committed_by_majority(&self) -> Result<u64, ProposeError> {
        let read = self.raft.get_read_log_id(ReadPolicy::ReadIndex).await;
        read.map(|(read, _)| read.log_id().index).map_err(|_| ProposeError::NotLeader)
    }

    /// Asks another voter to lead. Whether it does shows in [`Group::leadership`].
    ///
    /// Does nothing where this replica is the only voter, or is becoming that, which it may have begun since the caller looked.
    /// Only the next term ends a hand-over, and nobody would be left to begin one: this leader would take nothing for good.
    pub async fn transfer_leadership(&self, to: NodeId) {
        let Ok(_handing_over) = self.alone_or_handing_over.try_lock() else { return };
        // Also where a change was given up halfway: any other one finishes it.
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

    /// The command of an entry that the machine has applied and needs. Blocks for a read of the disk where it is not in
    /// memory.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::NotFound`] where the machine has given it free since, and [`io::ErrorKind::InvalidData`] where it
    /// is as it was written, and of no known form. Else the disk failed, or what is on it is damaged, which ends the node.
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

    /// Lets go of a replica that was stopped: it may be opened again.
    pub async fn close(&self) {
        self.upkeep.lock().await.closed = true;
        if let Err(error) = self.remove_incoming_before(u64::MAX).await {
            tracing::warn!(group = self.id, %error, "what has come of a snapshot was not removed");
        }
        // A file that was removed takes its space for as long as it is open.
        *self.incoming() = Incoming::default();
        self.store.give_back(self.id, self.log.clone());
    }

    /// Forgets all that a replica has that was stopped and is no member any more, and lets go of it. Its vote stays, and
    /// how far its log went: where it becomes a member again, it votes for nobody who has less than it had.
    ///
    /// # Errors
    ///
    /// The journal failed, or the snapshot cannot be removed: the next start does that then, or whoever opens it again.
    pub async fn forget(&self) -> io::Result<()> {
        // What is written again after that would be there for ever.
        self.upkeep.lock().await.closed = true;
        self.log.forget().await?;
        let removed = self.snapshot.remove().await;
        self.close().await;
        removed
    }
}
