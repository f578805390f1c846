//! Starting a node, and what it is asked from outside.

use std::{
    io,
    num::NonZeroUsize,
    path::PathBuf,
    sync::{Arc, PoisonError},
};

use ferrymq_core::{Memory, Refusal};
use ferrymq_journal::DiskWait;
use ferrymq_replication::{Damage, DiskReader, OpenError};
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::Parts;
use crate::{
    admin::{Objects, Statistics, Topic, TopicList, TopicPage, TopicRefusal, TopicView, User, UserRefusal, UserView},
    archiving::{ArchiveFigures, BackupView},
    data::{self, SetAsideError},
    identity::IdentityError,
    lifecycle::{
        ClusterView, FormError, Formation, Phase, PlacementRefusal, Recovery, RestorationView, SafeToStop, ShardLoss,
    },
    link::{Listener, listen},
    settings::Settings,
};

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Its identity.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Its journal or snapshots.
    #[error(transparent)]
    Store(#[from] OpenError),
    /// Its journal is gone, and so are its votes.
    #[error("{path} has no journal in it, and there is other data of a node beside it")]
    NoJournal {
        /// Where the journal was.
        path: PathBuf,
    },
    /// Its data is damaged, and no other node is known that could fill it anew.
    #[error(
        "the data of this broker is damaged at byte {offset} of {file}, and no other broker is known that could fill it anew: \
         {problem}; `ferrymq ctl journal verify {directory}` shows all that is damaged; restore {directory} from a backup, or \
         from a snapshot of its volume, and start again"
    )]
    Damaged {
        /// The data directory.
        directory: PathBuf,
        /// The file in it.
        file: PathBuf,
        /// Where in the file, in bytes.
        offset: u64,
        /// What is wrong, as a sentence.
        problem: String,
    },
    /// Damaged data was not set aside.
    #[error(transparent)]
    SetAside(#[from] SetAsideError),
    /// Its copy of the catalogue.
    #[error("cannot open the catalogue")]
    Catalogue(#[source] io::Error),
    /// Its disk failed while it started, as it may at any time later: see [`Node::failure`].
    #[error(
        "the disk failed while this broker started; start it again, it goes on by what was noted of the disk: {reason}"
    )]
    Failed {
        /// What failed, as a sentence.
        reason: String,
    },
    /// The thread that reads its log.
    #[error("cannot start the thread that reads the log")]
    Reader(#[source] io::Error),
    /// Its data directory.
    #[error("cannot make the data directory {directory}")]
    Directory {
        /// The directory.
        directory: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
}

impl StartError {
    /// Another process has the journal open, as one that has noted damage and has not ended yet.
    pub(crate) fn is_in_use(&self) -> bool {
        match self {
            Self::Store(error) => error.is_in_use(),
            Self::SetAside(SetAsideError::Journal(ferrymq_journal::OpenError::Locked { .. })) => true,
            _ => false,
        }
    }

    /// What the disk no longer has as it was written, where that is why.
    pub(crate) fn damage(&self) -> Option<Damage> {
        match self {
            Self::Identity(error) => error.damage(),
            Self::Store(error) => error.damage(),
            Self::NoJournal { path } => Some(Damage { path: path.clone(), offset: 0, problem: self.to_string() }),
            _ => None,
        }
    }
}

/// A node. Cheap to clone; the same one.
#[derive(Clone)]
pub struct Node(pub(super) Arc<Parts>);

impl Node {
    /// Starts a node, which listens for links of other nodes on `links`.
    ///
    /// # Errors
    ///
    /// [`StartError`]: its data cannot be opened.
    pub fn start(settings: Settings, links: impl Listener) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_compiled_here(settings, Box::new(links))
    }

    /// Not generic, and not `async`: docs/decisions/0059-compiled-once.md.
    fn start_compiled_here(
        settings: Settings,
        links: Box<dyn Listener>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::open_and_listen(settings, links))
    }

    async fn open_and_listen(settings: Settings, links: Box<dyn Listener>) -> Result<Self, StartError> {
        let opened = data::open_when_free(&settings).await?;
        let reader = DiskReader::start("log-reader").map_err(StartError::Reader)?;
        let parts = Parts::new(settings, opened, reader);
        parts.shards.consumers().begin(parts.local.run());
        tracing::info!(node = parts.local.id(), uuid = parts.local.identity().uuid, run = parts.local.run(), "starts");
        parts.local.spawn(listen(links, parts.clone()));
        // It runs on, and says which cluster it is of: the operator keeps a volume of another one by that.
        if let Some(why) = parts.lifecycle.misplaced() {
            tracing::error!(why, "its catalogue is not opened");
            return Ok(Self(parts));
        }
        parts.local.spawn(parts.sessions.clone().bring_put_off());
        parts.local.spawn(parts.sessions.clone().find_left_behind());
        if parts.local.identity().membership.is_some() {
            // Whoever adopts it by a link may be at it as well.
            let _one_at_a_time = parts.local.joining.lock().await;
            parts.lifecycle.open_catalogue().await.map_err(|error| {
                match parts.local.store.failure().borrow().clone() {
                    Some(reason) => StartError::Failed { reason },
                    None => StartError::Catalogue(error),
                }
            })?;
        } else {
            parts.local.spawn(parts.lifecycle.clone().join());
        }
        if let Some(archiver) = parts.backups.archiver.clone() {
            parts.local.spawn(parts.backups.clone().archive_logs(archiver.clone()));
            parts.local.spawn(parts.backups.clone().bound_what_waits(archiver));
        }
        Ok(Self(parts))
    }

    pub(super) fn parts(&self) -> &Arc<Parts> {
        &self.0
    }

    /// What ended this node's disk, once something has: the process must end then.
    #[must_use]
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.0.local.store.failure()
    }

    /// What its journal waits for from the disk just now. Where that never ends, the process must.
    #[must_use]
    pub fn disk_wait(&self) -> Option<DiskWait> {
        self.0.local.store.disk_wait()
    }

    /// The budget for what its clients have under way.
    #[must_use]
    pub fn memory(&self) -> Memory {
        self.0.local.memory().clone()
    }

    /// Its identity.
    #[must_use]
    pub fn uuid(&self) -> String {
        self.0.local.identity().uuid
    }

    /// Its cluster, and its number there.
    #[must_use]
    pub fn membership(&self) -> Option<(String, u64)> {
        self.0.local.identity().membership.map(|membership| (membership.formed_as().to_owned(), membership.node))
    }

    /// Whether its cluster was ever formed, as far as it knows by itself: not where it was only given its place there. None
    /// where it does not know, as what it has of the catalogue is not known to be committed yet.
    #[must_use]
    pub fn was_formed(&self) -> Option<bool> {
        let formed = matches!(self.0.catalogue.read(|catalogue| catalogue.is_formed()), Ok(true));
        let is_pristine = || self.0.catalogue.replica.get().is_some_and(|open| open.group.is_pristine());
        if formed { Some(true) } else { is_pristine().then_some(false) }
    }

    /// How many nodes have begun a catalogue in which the cluster is not formed yet. None unless it leads that, and all of them
    /// follow it: no other one can have formed the cluster then, and none has lost its data.
    #[must_use]
    pub fn begun_by(&self) -> Option<u32> {
        self.0.lifecycle.begun_by()
    }

    /// The directory, in its data directory, in which it has last set its data aside; none once it is filled anew.
    #[must_use]
    pub fn set_aside(&self) -> Option<String> {
        let damage = self.0.local.damage.lock().unwrap_or_else(PoisonError::into_inner);
        damage.as_ref().and_then(|damage| damage.sets.last().cloned())
    }

    /// The shard in which its scrubbing stands at something that is damaged or unreadable.
    #[must_use]
    pub fn faulty_shard(&self) -> Option<u32> {
        self.0.replicas.scrub_figures().shard
    }

    /// Where it is in its life, and why, as a sentence.
    #[must_use]
    pub fn phase(&self) -> (Phase, String) {
        self.0.lifecycle.phase()
    }

    /// Whether it serves clients.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.0.lifecycle.phase().0 == Phase::Serving
    }

    /// The node in figures. Takes some milliseconds where it leads many queues: call it where blocking is allowed.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        self.0.admin.statistics()
    }

    /// The shards that it leads, and at most so many of their queues whose names begin with a prefix, one by one. Call it
    /// where blocking is allowed.
    #[must_use]
    pub fn objects(&self, prefix: &str, most: usize) -> Objects {
        self.0.admin.objects(prefix, most)
    }

    /// Forms a cluster. Sent again, it goes on where it was.
    ///
    /// # Errors
    ///
    /// [`FormError`].
    pub async fn form(&self, formation: Formation) -> Result<(), FormError> {
        self.0.lifecycle.form(formation).await
    }

    /// What the cluster looks like from here.
    ///
    /// # Errors
    ///
    /// A sentence: it is not formed, or this node's copy of the catalogue is not there yet.
    pub async fn cluster(&self) -> Result<ClusterView, String> {
        self.0.lifecycle.cluster_view().await
    }

    /// Whether every shard of this node keeps its majority, in sync, without it.
    pub async fn safe_to_stop(&self) -> SafeToStop {
        self.0.lifecycle.safe_to_stop().await
    }

    /// Empties a node, so that it can be removed; or lets it have its share again. What it holds goes to others, one shard
    /// after the other: how far that is shows in [`NodeView::replicas`](crate::NodeView::replicas).
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: the others could not hold what it has.
    pub async fn drain(&self, ordinal: u32, draining: bool) -> Result<(), PlacementRefusal> {
        self.0.lifecycle.drain(ordinal, draining).await
    }

    /// Notes in which zone a node is. Shards that are in fewer zones by that than they could be are moved, one after the other.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: there is no such node, or it cannot be noted now.
    pub async fn set_zone(&self, ordinal: u32, zone: String) -> Result<(), PlacementRefusal> {
        self.0.lifecycle.set_zone(ordinal, zone).await
    }

    /// Takes a node out of the cluster, for good, that was emptied; success where it is not there.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: it was not told to be emptied, or still holds something.
    pub async fn remove_node(&self, ordinal: u32) -> Result<(), PlacementRefusal> {
        self.0.lifecycle.remove_node(ordinal).await
    }

    /// Gives up a shard of which no majority can come back: its queues go on with what is left. Returns what may be missing; a dry
    /// run changes nothing.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: a majority may come back, not every node says what it has, or what is left has another fingerprint
    /// than is expected.
    pub async fn give_up_shard(
        &self,
        shard: u32,
        dry_run: bool,
        expected: Option<&str>,
    ) -> Result<ShardLoss, PlacementRefusal> {
        self.0.lifecycle.give_up_shard(shard, dry_run, expected).await
    }

    /// Has a cluster of which most nodes lost their data at one time go on with what this one has, and others that are left. Gives
    /// what that is, and what may be missing; a dry run changes nothing. Else [`Node::failure`] says soon that this node is to be
    /// started again: it does it then.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: enough nodes are there to go on by themselves, or another one has more.
    pub async fn recover(&self, dry_run: bool) -> Result<Recovery, PlacementRefusal> {
        self.0.lifecycle.recover(dry_run).await
    }

    /// An entry of the catalogue that no change lies behind which was answered before this call. A declaration that names it as
    /// `seen` is refused as unavailable where the same topic or user was declared or removed behind it.
    ///
    /// # Errors
    ///
    /// [`Refusal::Unavailable`]: this node does not reach a majority.
    pub async fn catalogue_entry(&self) -> Result<u64, Refusal> {
        self.0.catalogue.catch_up().await?;
        Ok(self.0.catalogue.applied_index())
    }

    /// Declares a topic. For `seen`, see [`Node::catalogue_entry`].
    ///
    /// # Errors
    ///
    /// [`TopicRefusal`].
    pub async fn declare_topic(&self, topic: Topic, seen: Option<u64>) -> Result<TopicView, TopicRefusal> {
        self.declare_topic_moving(topic, &[], seen).await
    }

    /// Declares a topic. Of the queues that are taken out of it, those that are `moving` to another one stay, also empty.
    ///
    /// # Errors
    ///
    /// [`TopicRefusal`].
    pub async fn declare_topic_moving(
        &self,
        topic: Topic,
        moving: &[String],
        seen: Option<u64>,
    ) -> Result<TopicView, TopicRefusal> {
        self.0.admin.declare_topic_as(topic, moving, seen).await
    }

    /// All topics.
    ///
    /// # Errors
    ///
    /// [`TopicRefusal::Unavailable`]: this node does not reach a majority, and what it knows may be old.
    pub async fn topics(&self) -> Result<TopicList, TopicRefusal> {
        self.0.admin.topic_list(TopicPage::default()).await
    }

    /// A part of the topics, as soon as all of them are of another version than this one; after five seconds at most.
    ///
    /// # Errors
    ///
    /// [`TopicRefusal::Unavailable`]: this node does not reach a majority, and what it knows may be old.
    pub async fn topics_after(&self, version: &str, page: TopicPage) -> Result<TopicList, TopicRefusal> {
        self.0.admin.topic_list_after(version, page).await
    }

    /// Removes a topic of this owner, and all of its messages; or, where `delete` is false, gives it up.
    ///
    /// Where `queues` are named, any other queue of it goes only if it is empty, as by a declaration without it.
    ///
    /// # Errors
    ///
    /// [`TopicRefusal`].
    pub async fn remove_topic(
        &self,
        virtual_host: &str,
        name: &str,
        owner_uid: &str,
        delete: bool,
        only_if_empty: bool,
        queues: Option<&[String]>,
    ) -> Result<(), TopicRefusal> {
        self.0.admin.remove_topic_of(virtual_host, name, owner_uid, delete, only_if_empty, queues).await
    }

    /// Declares a user, and gives it as it is then. For `seen`, see [`Node::catalogue_entry`].
    ///
    /// # Errors
    ///
    /// [`UserRefusal`].
    pub async fn declare_user(&self, user: User, seen: Option<u64>) -> Result<UserView, UserRefusal> {
        self.0.admin.declare_user_as(user, seen).await
    }

    /// All users.
    ///
    /// # Errors
    ///
    /// [`UserRefusal::Unavailable`].
    pub async fn users(&self) -> Result<Vec<UserView>, UserRefusal> {
        self.users_after(None, None).await.map(|(views, _)| views)
    }

    /// The users after the one of this name, in the order of their names, and whether there are more. With a limit they are at
    /// most so many, and fewer where their permissions are long.
    ///
    /// # Errors
    ///
    /// [`UserRefusal::Unavailable`]: this node does not reach a majority, and what it knows may be old.
    pub async fn users_after(
        &self,
        after: Option<&str>,
        limit: Option<NonZeroUsize>,
    ) -> Result<(Vec<UserView>, bool), UserRefusal> {
        self.0.admin.user_views(after, limit).await
    }

    /// Removes a user of this owner, and lets its clients go; or, where `delete` is false, gives it up. No error where the
    /// user is not there, or is another's.
    ///
    /// # Errors
    ///
    /// [`UserRefusal::Unavailable`].
    pub async fn remove_user(&self, name: &str, owner_uid: &str, delete: bool) -> Result<(), UserRefusal> {
        self.0.admin.remove_user_of(name, owner_uid, delete).await
    }

    /// Makes the user that may do everything, or gives it a new password. There is one: the one before it goes. Gives
    /// the stamp that the view of the cluster has for as long as that stays so. For `seen`, see [`Node::catalogue_entry`].
    ///
    /// # Errors
    ///
    /// [`UserRefusal::Owned`] where a declared user has that name: the one before it stays then. [`UserRefusal::Unavailable`].
    pub async fn put_user(
        &self,
        name: String,
        password: String,
        loopback_only: bool,
        seen: Option<u64>,
    ) -> Result<String, UserRefusal> {
        self.0.admin.put_user(name, password, loopback_only, seen).await
    }

    /// Makes a backup of the whole cluster, and gives how far it is; the same one where it is asked for again. One that broke
    /// off is begun anew; of one that did not get on for long that is said first, once. What it is made for is noted with it.
    ///
    /// # Errors
    ///
    /// A sentence: this node archives nothing, the cluster is being restored, or the archive cannot be read.
    pub async fn back_up(&self, name: &str, made_for: Option<String>) -> Result<BackupView, String> {
        self.0.backups.back_up(name, made_for).await
    }

    /// How far the cluster is with what it begins with, where that is what another one had.
    #[must_use]
    pub fn restoration(&self) -> Option<RestorationView> {
        self.0.catalogue.read(RestorationView::of).ok().flatten()
    }

    /// Removes a backup, and what no other needs; success where it is not there. Where it is said what it was made for, one
    /// that was made for something else stays.
    ///
    /// # Errors
    ///
    /// A sentence: this node archives nothing, or the archive refused.
    pub async fn remove_backup(&self, name: &str, made_for: Option<&str>) -> Result<(), String> {
        self.0.backups.remove_backup(name, made_for).await
    }

    /// How it is with what this node archives; none where it archives nothing.
    #[must_use]
    pub fn archive_figures(&self) -> Option<ArchiveFigures> {
        self.0.backups.archiver.as_ref().map(|archiver| archiver.figures())
    }

    /// Raises [`Archiving::most_held_bytes`](crate::Archiving::most_held_bytes) to so many, as where the disk has grown. It is
    /// never lowered: one odd answer of a disk would give the archive a gap.
    pub fn allow_held_bytes(&self, bytes: u64) {
        if let Some(archiver) = &self.0.backups.archiver {
            archiver.allow_held(bytes);
        }
    }
}
