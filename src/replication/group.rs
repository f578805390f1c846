//! One replica of one shard, and all that may be asked of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_journal::DiskFile;
use ferrymq_wire::{Reader, Write as _};
use openraft::{
    ChangeMembers, Config, EmptyNode, Raft, RaftMetrics, ServerState, SnapshotPolicy,
    errors::Fatal,
    impls::ProgressResponder,
    raft::{ClientWriteResult, ReadPolicy, VoteRequest},
    type_config::{
        alias::OneshotReceiverOf,
        async_runtime::{instant::Instant as _, watch::WatchReceiver},
    },
};
use tokio::sync::watch;

use crate::{
    blocking::blocking,
    clock::Clock,
    codec,
    damage::Failure,
    incoming::{self, Incoming},
    log::{GroupLog, KeptEntry},
    machine::{Host, Machine, lock},
    network::{self, Network, Transport},
    outgoing::Outgoing,
    snapshot::{FULL_RETRY, SnapshotFile},
    store::Store,
    task,
    types::{Command, GroupId, NodeId, Snapshot, SnapshotMeta, Types, Vote},
};

/// A log may grow by this much, or by as much as its last snapshot has, before the next snapshot is made.
const SNAPSHOT_AFTER_BYTES: u64 = 32 << 20;
/// A group that holds a segment this many behind the newest is made to let go of it.
const SEGMENTS_HELD: u64 = 4;
/// Entries kept behind a snapshot, for followers that are a little behind.
const ENTRIES_KEPT: u64 = 128;
/// How far behind a replica may be, in entries, and still count as in sync.
const IN_SYNC_WITHIN: u64 = 64;
/// A node that has not answered for so long is not in sync, whatever it had.
const HEARD_WITHIN: Duration = Duration::from_secs(2);
/// A log may have this many entries more than its last snapshot before the next is made: each takes memory.
const SNAPSHOT_AFTER_ENTRIES: u64 = 16_384;
/// Or this many for each MiB of its last snapshot, so that what a snapshot costs is spread over more of them.
const SNAPSHOT_AFTER_ENTRIES_A_MIB: u64 = 1024;
/// A log may have this many entries beyond that for a snapshot that is on its way to another replica.
const ENTRIES_HELD: u64 = 262_144;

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

/// Who leads, as far as this replica knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The term.
    pub term: u64,
    /// The leader.
    pub leader: Option<NodeId>,
    /// This replica is the leader, and has applied an entry of its own term: its machine has all that was committed.
    pub leading: bool,
}

/// What a replica knows of its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupView {
    /// Who leads.
    pub leadership: Leadership,
    /// Who votes.
    pub voters: BTreeSet<NodeId>,
    /// The voters once more; while they are being changed, those before and those after, of whom each side needs a majority
    /// of its own. None before the group has begun.
    pub sides: Vec<BTreeSet<NodeId>>,
    /// Who has a replica and does not vote: because it is being filled, or for good.
    pub learners: BTreeSet<NodeId>,
    /// Index of the last entry that the machine has applied.
    pub applied: u64,
    /// On the leader: the voters that have all that is committed, or nearly, and can be sent what comes next.
    pub in_sync: BTreeSet<NodeId>,
    /// On the leader: entries that the voter furthest behind has not got.
    pub lag: u64,
    /// The group stopped for good: its disk failed.
    pub failed: bool,
}

impl GroupView {
    /// These are the members, and no change of them is under way.
    #[must_use]
    pub fn has_members(&self, voters: &BTreeSet<NodeId>, learners: &BTreeSet<NodeId>) -> bool {
        #[cfg(feature = "simulation")]
        if crate::simulation::Flaw::JointForEver.is_set() && self.sides.len() > 1 && self.sides.contains(voters) {
            return true;
        }
        self.sides.iter().eq([voters]) && self.learners == *learners
    }

    /// On the leader: a majority is in sync, on each side.
    #[must_use]
    pub fn is_majority_in_sync(&self) -> bool {
        self.sides.iter().all(|side| side.intersection(&self.in_sync).count() > side.len() / 2)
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

/// Why the members of a group were not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot change the members of shard {group}: {reason}")]
pub struct ReconfigureError {
    group: GroupId,
    reason: String,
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

/// What is known of how the log was kept short.
#[derive(Default)]
struct Upkeep {
    /// Bytes that it had taken when the last snapshot was made.
    snapshot_at: u64,
    /// It was given back, and may be another one's.
    closed: bool,
}

/// One replica of one shard.
pub struct Group<M: Machine> {
    id: GroupId,
    node: NodeId,
    raft: Raft<Types, Host<M>>,
    transport: Arc<dyn Transport>,
    machine: Arc<Mutex<M>>,
    pub(crate) log: GroupLog,
    snapshot: SnapshotFile,
    pub(crate) store: Arc<Store>,
    leadership: watch::Receiver<Leadership>,
    /// A snapshot that comes in by pieces.
    incoming: Mutex<Incoming>,
    /// Snapshots that are on their way to others.
    outgoing: Outgoing,
    /// Held while the log is kept short.
    upkeep: tokio::sync::Mutex<Upkeep>,
    /// The last index that was asked to be purged.
    purged_to: AtomicU64,
    /// What commands are stamped by.
    clock: Mutex<Clock>,
    /// How long a new voter is waited for that is away.
    away: Duration,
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
            ..Config::default()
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
        let begun = async {
            let parts = (machine.clone(), log.clone(), snapshot.clone(), store.pages());
            let host = blocking(move || Host::new(parts.0, parts.1, parts.2, parts.3)).await?;
            let network =
                Network { group: id, transport: transport.clone(), log: log.clone(), outgoing: outgoing.clone() };
            let raft = Raft::new(node, config, network, log.clone(), host).await.map_err(io::Error::other)?;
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
            incoming,
            outgoing,
            upkeep,
            purged_to,
            clock: Mutex::default(),
            away: timing.away,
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

    /// Whether this replica forgot its log, and is not filled as far again: the members that it knows are of before it left.
    #[must_use]
    pub fn has_less_than_it_had(&self) -> bool {
        self.log.index().has_less_than_it_had()
    }

    /// Makes the group begin, with these voters. Only a pristine replica can, and only for a group that was just made:
    /// one that lost its disk must never come here.
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`] where it has begun already.
    pub async fn initialize(&self, voters: BTreeSet<NodeId>) -> Result<(), ReconfigureError> {
        self.raft.initialize(voters).await.map_err(|error| self.reconfigure_error(error))
    }

    /// Commands are stamped by this clock from now on.
    pub fn set_clock(&self, clock: Clock) {
        *self.clock.lock().unwrap_or_else(PoisonError::into_inner) = clock;
    }

    /// The time that commands are stamped with now, in milliseconds since 1970.
    #[must_use]
    pub fn time(&self) -> u64 {
        let clock = *self.clock.lock().unwrap_or_else(PoisonError::into_inner);
        clock.time()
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
        // An entry that the journal refuses ends the node.
        let (bytes, most) = (command.len(), self.most_command_bytes());
        if bytes > most {
            return Err(ProposeError::TooLarge { bytes, most });
        }
        let (responder, answer) = ProgressResponder::complete_only();
        let command = Command::whole(self.time(), command);
        match self.raft.client_write_ff(command, Some(responder)).await {
            Ok(()) => Ok(Pending(answer)),
            Err(error) => Err(ProposeError::Stopped(error.to_string())),
        }
    }

    /// Index of the last entry that the machine has applied.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.raft.metrics().borrow_watched().last_applied.map_or(0, |id| id.index)
    }

    /// Much is committed, by what a leader said last, that the machine has not applied.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let committed = self.raft.metrics().borrow_watched().cluster_committed.map_or(0, |id| id.index);
        committed.saturating_sub(self.applied()) > IN_SYNC_WITHIN
    }

    /// Index of an entry behind which nothing was committed before this call. Who has applied it knows all that was answered
    /// until then.
    ///
    /// # Errors
    ///
    /// [`ProposeError::NotLeader`]: this replica does not lead, or does not reach a majority.
    pub async fn committed_now(&self) -> Result<u64, ProposeError> {
        // By its lease a leader knows without asking. Where that has run out, it asks the others.
        let read = match self.raft.get_read_log_id(ReadPolicy::LeaseRead).await {
            Ok(read) => Ok(read),
            Err(_) => self.raft.get_read_log_id(ReadPolicy::ReadIndex).await,
        };
        read.map(|(read, _)| read.log_id().index).map_err(|_| ProposeError::NotLeader)
    }

    /// Whether a majority of the voters, on each side, has answered this replica within so long; itself counts, so that the only
    /// voter always has one. `None` where it does not lead in this term.
    #[must_use]
    pub fn has_heard_majority(&self, term: u64, within: Duration) -> Option<bool> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        if metrics.state != ServerState::Leader || metrics.current_term != term {
            return None;
        }
        let is_there = |node: NodeId| node == self.node || was_heard(&metrics, node, within);
        let sides = metrics.membership_config.membership().get_joint_config();
        Some(sides.iter().all(|side| side.iter().filter(|node| is_there(**node)).count() > side.len() / 2))
    }

    /// What this replica knows of its group. The members are those that its log names last, committed or not.
    #[must_use]
    pub fn view(&self) -> GroupView {
        let metrics = self.raft.metrics().borrow_watched().clone();
        self.view_with(&metrics, metrics.membership_config.membership().get_joint_config().clone())
    }

    /// As [`Group::view`], for whoever takes nodes away by it: voters count until it is committed that they vote no more. Until
    /// then that entry may be on no disk, and after a start their votes are needed again.
    #[must_use]
    pub fn cautious_view(&self) -> GroupView {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let mut sides = metrics.committed_membership_config.membership().get_joint_config().clone();
        for side in metrics.membership_config.membership().get_joint_config() {
            if !sides.contains(side) {
                sides.push(side.clone());
            }
        }
        self.view_with(&metrics, sides)
    }

    fn view_with(&self, metrics: &RaftMetrics<Types>, sides: Vec<BTreeSet<NodeId>>) -> GroupView {
        let voters: BTreeSet<NodeId> = sides.iter().flatten().copied().collect();
        let learners = metrics.membership_config.membership().learner_ids();
        let learners = learners.filter(|node| !voters.contains(node)).collect();
        let last = metrics.last_log_index.unwrap_or(0);
        let (mut in_sync, mut lag) = (BTreeSet::new(), 0);
        if let Some(replication) = &metrics.replication {
            for (node, matched) in replication {
                let behind = last.saturating_sub(matched.map_or(0, |id| id.index));
                // Heartbeats take another lane, and few entries pile up behind one that does not get through.
                let follows = was_heard(metrics, *node, HEARD_WITHIN) && self.transport.carries_entries(*node);
                if voters.contains(node) && *node != self.node {
                    lag = lag.max(behind);
                }
                if voters.contains(node) && (*node == self.node || (behind <= IN_SYNC_WITHIN && follows)) {
                    in_sync.insert(*node);
                }
            }
            in_sync.extend(voters.contains(&self.node).then_some(self.node));
        }
        GroupView {
            leadership: leadership_of(metrics),
            sides,
            learners,
            applied: metrics.last_applied.map_or(0, |id| id.index),
            failed: metrics.running_state.is_err(),
            in_sync,
            lag,
            voters,
        }
    }

    /// Makes these nodes the members, and no others. Voters that are new are filled first, and vote when they have caught
    /// up; learners get all that is committed, and never vote. Takes as long as that takes; may be dropped and called again,
    /// here or by a later leader: see [`GroupView::has_members`].
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`]: this replica does not lead, or another change is under way.
    pub async fn reconfigure(
        &self,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
    ) -> Result<(), ReconfigureError> {
        let GroupView { voters: vote, learners: learn, sides, .. } = self.view();
        let (before, after): (BTreeSet<NodeId>, BTreeSet<NodeId>) = (&vote | &learn, voters | learners);
        let new: BTreeMap<NodeId, EmptyNode> =
            (&after - &before).into_iter().map(|node| (node, EmptyNode {})).collect();
        if !new.is_empty() {
            self.change_members(ChangeMembers::AddNodes(new)).await?;
        }
        self.wait_until_filled(voters, &sides).await?;
        if !sides.iter().eq([voters]) {
            #[cfg(feature = "simulation")]
            crate::simulation::ChangeOfVoters { leader: self.node, group: self.id }.note();
            self.change_members(ChangeMembers::ReplaceAllVoters(voters.clone())).await?;
        }
        let gone = &before - &after;
        if gone.is_empty() { Ok(()) } else { self.change_members(ChangeMembers::RemoveNodes(gone)).await }
    }

    /// Writes the members into the log once more. Each replica that begins a group writes the first entry by itself, and keeps
    /// it whatever that of the leader says.
    ///
    /// # Errors
    ///
    /// [`ReconfigureError`]: this replica does not lead, or another change is under way.
    pub async fn repeat_members(&self) -> Result<(), ReconfigureError> {
        self.change_members(ChangeMembers::AddNodes(BTreeMap::new())).await
    }

    /// Voters that vote no more stay as learners.
    async fn change_members(&self, change: ChangeMembers<NodeId, EmptyNode>) -> Result<(), ReconfigureError> {
        let changed = self.raft.change_membership(change, true).await;
        changed.map(|_| ()).map_err(|error| self.reconfigure_error(error))
    }

    /// Waits until all of these that do not vote yet have what the others have. One that is away is not waited for for long
    /// where more voters are in sync with all of these than are now: else it would keep the others from voting.
    async fn wait_until_filled(
        &self,
        voters: &BTreeSet<NodeId>,
        sides: &[BTreeSet<NodeId>],
    ) -> Result<(), ReconfigureError> {
        let votes = |node: &NodeId| sides.iter().all(|side| side.contains(node));
        let new: Vec<NodeId> = voters.iter().copied().filter(|node| *node != self.node && !votes(node)).collect();
        let (mut metrics, since) = (self.raft.metrics(), tokio::time::Instant::now());
        loop {
            {
                let now = metrics.borrow_and_update();
                let Some(replication) = &now.replication else {
                    return Err(self.reconfigure_error("this replica leads no more"));
                };
                let is_filled = |node: &NodeId| {
                    let matched = replication.get(node).copied().flatten().map_or(0, |id| id.index);
                    matched + IN_SYNC_WITHIN >= now.last_log_index.unwrap_or(0) && matched > 0
                };
                let is_there = |node: &NodeId| *node == self.node || was_heard(&now, *node, HEARD_WITHIN);
                // Once they are in the log, nothing is committed without a majority of them, not even that they go again.
                let has_majority = voters.iter().filter(|node| is_there(node)).count() > voters.len() / 2;
                if has_majority && new.iter().all(is_filled) {
                    return Ok(());
                }
                let in_sync = |side: &BTreeSet<NodeId>| {
                    side.iter().filter(|node| is_there(node) && (**node == self.node || is_filled(node))).count()
                };
                let then = in_sync(voters);
                if since.elapsed() >= self.away
                    && !new.iter().any(|node| is_there(node) && !is_filled(node))
                    && then > voters.len() / 2
                    && sides.iter().all(|side| in_sync(side) < then)
                {
                    return Ok(());
                }
            }
            // Where nothing changes, time passes all the same.
            if let Ok(changed) = tokio::time::timeout(HEARD_WITHIN, metrics.changed()).await {
                changed.map_err(|error| self.reconfigure_error(error))?;
            }
        }
    }

    /// Asks another voter to lead. Whether it does shows in [`Group::leadership`].
    pub async fn transfer_leadership(&self, to: NodeId) {
        if let Err(error) = self.raft.trigger().transfer_leader(to).await {
            tracing::warn!(group = self.id, to, %error, "leadership was not handed over");
        }
    }

    /// Answers a request that came from another replica of this group.
    ///
    /// # Errors
    ///
    /// A sentence: it cannot be read, or this replica has stopped.
    pub async fn handle(&self, request: Bytes) -> Result<Bytes, String> {
        let mut from = Reader::new(request);
        let text = |error: ferrymq_wire::Malformed| error.to_string();
        match from.u8("request").map_err(text)? {
            network::APPEND => {
                let request = codec::take_append(&mut from).map_err(text)?;
                let response = self.raft.append_entries(request).await.map_err(|error| error.to_string())?;
                Ok(codec::append_response(&response))
            }
            network::VOTE => {
                let request = codec::take_vote_request(&mut from).map_err(text)?;
                self.may_vote_for(&request)?;
                let asked = request.vote;
                let response = self.raft.vote(request).await.map_err(|error| error.to_string())?;
                if !response.vote_granted {
                    self.log.patience.refused(asked);
                }
                Ok(codec::vote_response(&response))
            }
            network::PRE_VOTE => {
                let request = codec::take_vote_request(&mut from).map_err(text)?;
                self.may_vote_for(&request)?;
                let response = self.raft.pre_vote(request).await.map_err(|error| error.to_string())?;
                // Only now: the request may have waited behind the sync of a vote.
                self.log.patience.allow_next_term().map_err(|error| error.to_string())?;
                Ok(codec::vote_response(&response))
            }
            network::TRANSFER => {
                let request = codec::take_transfer(&mut from).map_err(text)?;
                let response = self.raft.handle_transfer_leader(request).await.map_err(|error| error.to_string())?;
                Ok(Bytes::from(vec![u8::from(response.is_ok())]))
            }
            network::SNAPSHOT => self.take_snapshot(from).await,
            kind => Err(format!("request {kind} is unknown; is another node of a newer version?")),
        }
    }

    async fn take_snapshot(&self, mut from: Reader) -> Result<Bytes, String> {
        let text = |error: ferrymq_wire::Malformed| error.to_string();
        let vote = codec::take_vote(&mut from).map_err(text)?;
        let meta = codec::take_snapshot_meta(&mut from).map_err(text)?;
        let mut answer = vote;
        let piece = from.u8("piece").map_err(text)?;
        self.incoming().admit(vote, meta.last_log_id, piece == network::SNAPSHOT_BEGINS)?;
        match piece {
            network::SNAPSHOT_BEGINS => self.begin_incoming().await?,
            network::SNAPSHOT_ENTRIES => {
                let mut entries: Vec<KeptEntry> = Vec::new();
                while !from.is_empty() {
                    entries.push((from.u64("index").map_err(text)?, from.bytes("entry").map_err(text)?));
                }
                // A piece that is not full is the last one: with the state behind it, what the replica had before goes.
                let is_full = entries.iter().map(|(_, record)| record.len()).sum::<usize>() >= network::CHUNK;
                if is_full && self.store.journal().is_in_last_segment() {
                    // Or it would be sent again at once.
                    tokio::time::sleep(FULL_RETRY).await;
                    return Err("the disk is full: the replica is filled once messages are consumed".to_owned());
                }
                self.keep_incoming(entries).await?;
            }
            network::SNAPSHOT_STATE => {
                let offset = from.u64("offset").map_err(text)?;
                let last = from.u8("last").map_err(text)? == 1;
                let part = from.rest();
                // It is written once more as it is installed. That would wait for room which only a state makes, and no
                // smaller one could take its place. One that is not ahead of this replica is not installed.
                let is_installed = last && meta.last_log_id.is_some_and(|id| id.index > self.applied());
                if is_installed && self.store.lacks_beside_last_segment(offset.saturating_add(2 * part.len() as u64)) {
                    let file = self.incoming().place(offset, part.len())?;
                    self.give_up_incoming(file).await?;
                    tokio::time::sleep(FULL_RETRY).await;
                    return Err("the disk is full: the replica is filled once its state is smaller".to_owned());
                }
                if let Some(vote) = self.take_incoming(vote, meta, offset, part, last).await? {
                    answer = vote;
                }
            }
            kind => return Err(format!("piece {kind} of a snapshot is unknown; is another node of a newer version?")),
        }
        // What was purged here was applied here: what is needed of it is kept here.
        let purged = self.log.index().purged().map_or(0, |id| id.index);
        let mut out = BytesMut::with_capacity(25);
        codec::put_vote(&mut out, &answer);
        out.write_u64(self.incoming().entries_to().max(purged));
        Ok(out.freeze())
    }

    /// A snapshot begins to come in.
    pub(crate) async fn begin_incoming(&self) -> Result<(), String> {
        let snapshot = self.snapshot.clone();
        let file = blocking(move || snapshot.incoming()).await.map_err(|error| error.to_string())?;
        self.incoming().begin(file);
        Ok(())
    }

    /// Entries that the state of the snapshot needs.
    pub(crate) async fn keep_incoming(&self, entries: Vec<KeptEntry>) -> Result<(), String> {
        let last = entries.last().map_or(0, |(index, _)| *index);
        self.log.keep(entries).await.map_err(|error| error.to_string())?;
        self.incoming().has_entries_to(last);
        Ok(())
    }

    /// A part of its state; with the last one it is installed, and this gives the vote that the replica has then.
    pub(crate) async fn take_incoming(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        offset: u64,
        part: Bytes,
        last: bool,
    ) -> Result<Option<Vote>, String> {
        let (file, length) = (self.incoming().place(offset, part.len())?, part.len());
        let to = file.clone();
        if let Err(error) = blocking(move || incoming::write(&*to, &part, offset)).await {
            self.give_up_incoming(file).await?;
            return Err(error.to_string());
        }
        let whole = self.incoming().add(&file, length, last)?;
        let Some(snapshot) = whole else { return Ok(None) };
        let installed = self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
        let answer = installed.map_err(|error| error.to_string())?.vote;
        let snapshot = self.snapshot.clone();
        blocking(move || snapshot.remove_incoming()).await.map_err(|error| error.to_string())?;
        Ok(Some(answer))
    }

    /// On a full disk the journal needs what the state in this file takes. Whoever sends it begins again.
    async fn give_up_incoming(&self, file: Arc<dyn DiskFile>) -> Result<(), String> {
        self.incoming().give_up(&file);
        let snapshot = self.snapshot.clone();
        blocking(move || snapshot.remove_incoming()).await.map_err(|error| error.to_string())?;
        self.log.make_room().await.map_err(|error| error.to_string())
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
    /// [`io::ErrorKind::NotFound`] where the machine has given it free since; else the disk failed, or what is on it is
    /// damaged.
    pub fn command(&self, index: u64) -> io::Result<Bytes> {
        self.log.command(index)
    }

    /// Keeps the log short and the journal small: makes a snapshot where the log has grown, or holds a segment that is
    /// old, or another replica does not take the last one; writes again what is needed of segments before `clean_before`. To be
    /// called a few times a second.
    ///
    /// Entries behind a snapshot that is on its way to another replica stay, as long as the journal and memory can spare that.
    ///
    /// # Errors
    ///
    /// The journal failed, or an entry that is needed cannot be read.
    pub async fn upkeep(&self, clean_before: u64) -> io::Result<()> {
        let mut upkeep = self.upkeep.lock().await;
        if upkeep.closed {
            return Ok(());
        }
        let current = self.store.journal().current_segment();
        self.log.refresh(current)?;
        let applied = self.applied();
        let (grown, oldest, entries) = {
            let mut index = self.log.index();
            index.age_cache(applied);
            (index.appended_bytes(), index.oldest_segment(), index.len() as u64)
        };
        let is_in_the_way = oldest.is_some_and(|oldest| oldest < clean_before);
        let holds = is_in_the_way || oldest.is_some_and(|oldest| oldest < current.saturating_sub(SEGMENTS_HELD));
        let much = grown.saturating_sub(upkeep.snapshot_at) >= SNAPSHOT_AFTER_BYTES.max(self.snapshot.size());
        let many = SNAPSHOT_AFTER_ENTRIES.max((self.snapshot.size() >> 20) * SNAPSHOT_AFTER_ENTRIES_A_MIB);
        // Where a majority is away nothing is committed, and what holds the segment stays: its state is on the disk already.
        let (snapshot, has_changed) = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            (now.snapshot.map_or(0, |id| id.index), now.snapshot < now.last_applied)
        };
        // Cleaning comes first, so that the journal takes no more for another replica than it may anyway.
        let can_spare = !is_in_the_way && entries < many + ENTRIES_HELD && !self.store.is_short_of_space();
        let sent = self.outgoing.earliest(self.purged_to.load(Ordering::Relaxed), tokio::time::Instant::now());
        let held_after = sent.filter(|sent| can_spare && *sent < snapshot);
        // No snapshot shortens a log that is held: one would be made at each upkeep.
        let is_long = held_after.is_none() && (holds || entries >= many);
        // A queue that is purged shrinks the state, and adds next to nothing to the log.
        let is_refused = self.outgoing.wants_later_than(self.snapshot.size()) && !self.store.is_short_of_space();
        if has_changed && (much || is_long || is_refused) {
            upkeep.snapshot_at = grown;
            self.outgoing.count_anew();
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
        }
        let keep = if holds { 0 } else { ENTRIES_KEPT };
        let upto = snapshot.saturating_sub(keep).min(held_after.unwrap_or(u64::MAX));
        if self.purged_to.fetch_max(upto, Ordering::Relaxed) < upto {
            self.raft.trigger().purge_log(upto).await.map_err(io::Error::other)?;
        }
        self.rewrite(clean_before).await
    }

    /// On the leader: the members do not have this node among them any more, for good.
    #[must_use]
    pub fn has_left(&self, node: NodeId) -> bool {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let stored = &metrics.membership_config;
        leadership_of(&metrics).leading
            && *stored.log_id() <= metrics.last_applied
            && stored.membership().get_joint_config().len() == 1
            && stored.membership().nodes().all(|(member, _)| *member != node)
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

    /// Whether who asks for this replica's vote has at least what it had before it forgot that.
    fn may_vote_for(&self, request: &VoteRequest<Types>) -> Result<(), String> {
        let had = self.log.index().forgotten();
        if request.last_log_id < had { Err("it has less than this replica once had".into()) } else { Ok(()) }
    }

    fn reconfigure_error(&self, error: impl std::fmt::Display) -> ReconfigureError {
        ReconfigureError { group: self.id, reason: error.to_string() }
    }
}

/// On the leader: a node has answered within so long.
fn was_heard(metrics: &RaftMetrics<Types>, node: NodeId, within: Duration) -> bool {
    let answered = metrics.heartbeat.as_ref().and_then(|acks| acks.get(&node).copied().flatten());
    answered.is_some_and(|at| at.elapsed() < within)
}

fn leadership_of(metrics: &RaftMetrics<Types>) -> Leadership {
    let leader = metrics.state == ServerState::Leader && metrics.running_state.is_ok();
    let own_term_applied = metrics.last_applied.is_some_and(|id| id.leader_id.term == metrics.current_term);
    Leadership {
        term: metrics.current_term,
        leader: metrics.current_leader.filter(|_| metrics.running_state.is_ok()),
        leading: leader && own_term_applied,
    }
}
