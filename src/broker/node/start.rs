//! Node startup, and the node's public API.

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
    /// The identity file cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The journal or snapshots cannot be opened.
    #[error(transparent)]
    Store(#[from] OpenError),
    /// Its journal is gone, and so are its votes.
    #[error("{path} has no journal in it, and there is other data of a node beside it")]
    NoJournal {
        /// Where the journal was.
        path: PathBuf,
    },
    /// The data is damaged, and no other node is known that could refill this one.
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
    /// Damaged data could not be set aside.
    #[error(transparent)]
    SetAside(#[from] SetAsideError),
    /// The catalogue replica cannot be opened.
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
    /// The log reader thread cannot be started.
    #[error("cannot start the thread that reads the log")]
    Reader(#[source] io::Error),
    /// The data directory cannot be created or used.
    #[error("cannot make the data directory {directory}")]
    Directory {
        /// The directory.
        directory: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
}

impl StartError {
    /// Whether another process has the journal open, for example one that has recorded damage and has not exited yet.
    pub(crate) fn is_in_use(&self) -> bool {
        match self {
            Self::Store(error) => error.is_in_use(),
            Self::SetAside(SetAsideError::Journal(ferrymq_journal::OpenError::Locked { .. })) => true,
            _ => false,
        }
    }

    /// Returns the data corruption that caused this error, if any.
    pub(crate) fn damage(&self) -> Option<Damage> {
        match self {
            Self::Identity(error) => error.damage(),
            Self::Store(error) => error.damage(),
            Self::NoJournal { path } => Some(Damage { path: path.clone(), offset: 0, problem: self.to_string() }),
            _ => None,
        }
    }
}

/// A handle to a node. Cheap to clone; clones share the node.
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
        // Keep running and report which cluster the data belongs to. The operator relies on that to keep another
        // cluster's volume.
        if let Some(why) = parts.lifecycle.misplaced() {
            tracing::error!(why, "its catalogue is not opened");
            return Ok(Self(parts));
        }
        parts.local.spawn(parts.sessions.clone().bring_put_off());
        parts.local.spawn(parts.sessions.clone().find_left_behind());
        if parts.local.identity().membership.is_some() {
            // An `Adopt` call may be opening the catalogue concurrently.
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

    pub(crate) fn parts(&self) -> &Arc<Parts> {
        &self.0
    }

    /// Returns a watch that holds the reason once this node's disk has failed. The process must then exit.
    #[must_use]
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.0.local.store.failure()
    }

    /// Returns the disk operation that the journal is waiting for. If it never completes, the process must exit.
    #[must_use]
    pub fn disk_wait(&self) -> Option<DiskWait> {
        self.0.local.store.disk_wait()
    }

    /// Returns the memory budget for clients' in-flight data.
    #[must_use]
    pub fn memory(&self) -> Memory {
        self.0.local.memory().clone()
    }

    /// Returns this node's UUID.
    #[must_use]
    pub fn uuid(&self) -> String {
        self.0.local.identity().uuid
    }

    /// Returns this node's cluster id and node number.
    #[must_use]
    pub fn membership(&self) -> Option<(String, u64)> {
        self.0.local.identity().membership.map(|membership| (membership.formed_as().to_owned(), membership.node))
    }

    /// Whether the cluster was ever formed, judging by local state. False if this node was only assigned its
    /// membership. `None` if its catalogue entries are not known to be committed yet.
    #[must_use]
    pub fn was_formed(&self) -> Option<bool> {
        let formed = matches!(self.0.catalogue.read(|catalogue| catalogue.is_formed()), Ok(true));
        let is_pristine = || self.0.catalogue.replica.get().is_some_and(|open| open.group.is_pristine());
        if formed { Some(true) } else { is_pristine().then_some(false) }
    }

    /// Returns how many nodes have started a catalogue in which the cluster is not formed yet. `None` unless this node
    /// leads that catalogue and all of them follow it: then no other node can have formed the cluster, and none has
    /// lost its data.
    #[must_use]
    pub fn begun_by(&self) -> Option<u32> {
        self.0.lifecycle.begun_by()
    }

    /// Returns the subdirectory of the data directory where this node last set its data aside, or `None` once the node
    /// is refilled.
    #[must_use]
    pub fn set_aside(&self) -> Option<String> {
        let damage = self.0.local.damage.lock().unwrap_or_else(PoisonError::into_inner);
        damage.as_ref().and_then(|damage| damage.sets.last().cloned())
    }

    /// Returns the shard in which scrubbing has stopped at damaged or unreadable data.
    #[must_use]
    pub fn faulty_shard(&self) -> Option<u32> {
        self.0.replicas.scrub_figures().shard
    }

    /// Returns this node's lifecycle phase, and a sentence that explains it.
    #[must_use]
    pub fn phase(&self) -> (Phase, String) {
        self.0.lifecycle.phase()
    }

    /// Whether it serves clients.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.0.lifecycle.phase().0 == Phase::Serving
    }

    /// Returns this node's statistics. Takes some milliseconds if it leads many queues, so call it where blocking is
    /// allowed.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        self.0.admin.statistics()
    }

    /// Returns how many queues were declared, created and deleted since this node started.
    #[must_use]
    pub fn queue_churn(&self) -> crate::QueueChurn {
        self.0.admin.queue_churn()
    }

    /// Lists the shards that this node leads, and up to `most` of their queues whose names start with `prefix`. Call it
    /// where blocking is allowed.
    #[must_use]
    pub fn objects(&self, prefix: &str, most: usize) -> Objects {
        self.0.admin.objects(prefix, most)
    }

    /// Forms a cluster. A repeated call resumes where the last one stopped.
    ///
    /// # Errors
    ///
    /// [`FormError`].
    pub async fn form(&self, formation: Formation) -> Result<(), FormError> {
        self.0.lifecycle.form(formation).await
    }

    /// Returns this node's view of the cluster.
    ///
    /// # Errors
    ///
    /// A message: the cluster is not formed, or this node has no catalogue replica yet.
    pub async fn cluster(&self) -> Result<ClusterView, String> {
        self.0.lifecycle.cluster_view().await
    }

    /// Whether every shard on this node keeps an in-sync quorum without it.
    pub async fn safe_to_stop(&self) -> SafeToStop {
        self.0.lifecycle.safe_to_stop().await
    }

    /// Drains a node so that it can be removed or, if `draining` is false, gives it its share again. Its replicas move
    /// to other nodes one shard at a time; [`NodeView::replicas`](crate::NodeView::replicas) shows the progress.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: the other nodes could not take its replicas.
    pub async fn drain(&self, ordinal: u32, draining: bool) -> Result<(), PlacementRefusal> {
        self.0.lifecycle.drain(ordinal, draining).await
    }

    /// Records a node's zone. Shards that then span fewer zones than they could are moved, one at a time.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: there is no such node, or the zone cannot be recorded now.
    pub async fn set_zone(&self, ordinal: u32, zone: String) -> Result<(), PlacementRefusal> {
        self.0.lifecycle.set_zone(ordinal, zone).await
    }

    /// Permanently removes a drained node from the cluster. Succeeds if the node does not exist.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: the node was not told to drain, or is not empty yet.
    pub async fn remove_node(&self, ordinal: u32) -> Result<(), PlacementRefusal> {
        self.0.lifecycle.remove_node(ordinal).await
    }

    /// Gives up a shard that has permanently lost its quorum. Its queues continue with the remaining data. Returns what
    /// may be missing; a dry run changes nothing.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: a quorum may come back, not every node reports what it has, or the fingerprint of the
    /// remaining data differs from `expected`.
    pub async fn give_up_shard(
        &self,
        shard: u32,
        dry_run: bool,
        expected: Option<&str>,
    ) -> Result<ShardLoss, PlacementRefusal> {
        self.0.lifecycle.give_up_shard(shard, dry_run, expected).await
    }

    /// Recovers a cluster in which most nodes lost their data at once, using the data of this node and other survivors.
    /// Returns what remains and what may be missing; a dry run changes nothing. Otherwise [`Node::failure`] soon
    /// requests a restart, and the node performs the recovery at that start.
    ///
    /// # Errors
    ///
    /// [`PlacementRefusal`]: enough nodes remain to continue without recovery, or another node has more data.
    pub async fn recover(&self, dry_run: bool) -> Result<Recovery, PlacementRefusal> {
        self.0.lifecycle.recover(dry_run).await
    }

    /// Returns a catalogue index that covers every change answered before this call. A declaration that passes it as
    /// `seen` is refused as unavailable if the same topic or user was declared or removed after that index.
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

    /// Declares a topic. Queues that are dropped from it but are `moving` to another topic are kept, even if empty.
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
    /// [`TopicRefusal::Unavailable`]: this node does not reach a majority, so its data may be stale.
    pub async fn topics(&self) -> Result<TopicList, TopicRefusal> {
        self.0.admin.topic_list(TopicPage::default()).await
    }

    /// Long poll: returns a page of topics once the version of the whole list differs from `version`, or after five
    /// seconds at most.
    ///
    /// # Errors
    ///
    /// [`TopicRefusal::Unavailable`]: this node does not reach a majority, so its data may be stale.
    pub async fn topics_after(&self, version: &str, page: TopicPage) -> Result<TopicList, TopicRefusal> {
        self.0.admin.topic_list_after(version, page).await
    }

    /// Removes a topic of `owner_uid` with all its messages or, if `delete` is false, only releases ownership.
    ///
    /// If `queues` is given, any other queue of the topic is deleted only if it is empty, as when a declaration omits
    /// it.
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

    /// Declares a user, and returns its resulting state. For `seen`, see [`Node::catalogue_entry`].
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

    /// Returns the users whose names sort after `after`, in order, and whether there are more. With a `limit`, returns
    /// at most that many, and fewer if their permissions are long.
    ///
    /// # Errors
    ///
    /// [`UserRefusal::Unavailable`]: this node does not reach a majority, so its data may be stale.
    pub async fn users_after(
        &self,
        after: Option<&str>,
        limit: Option<NonZeroUsize>,
    ) -> Result<(Vec<UserView>, bool), UserRefusal> {
        self.0.admin.user_views(after, limit).await
    }

    /// Removes a user of `owner_uid` and disconnects its clients or, if `delete` is false, only releases ownership.
    /// Succeeds if the user does not exist or has another owner.
    ///
    /// # Errors
    ///
    /// [`UserRefusal::Unavailable`].
    pub async fn remove_user(&self, name: &str, owner_uid: &str, delete: bool) -> Result<(), UserRefusal> {
        self.0.admin.remove_user_of(name, owner_uid, delete).await
    }

    /// Creates the superuser, or changes its password. There is only one, so the previous one is removed. Returns the
    /// stamp that the cluster view shows for as long as this user is unchanged. For `seen`, see
    /// [`Node::catalogue_entry`].
    ///
    /// # Errors
    ///
    /// [`UserRefusal::Owned`] if a declared user has that name; the previous superuser then stays.
    /// [`UserRefusal::Unavailable`].
    pub async fn put_user(
        &self,
        name: String,
        password: String,
        loopback_only: bool,
        seen: Option<u64>,
    ) -> Result<String, UserRefusal> {
        self.0.admin.put_user(name, password, loopback_only, seen).await
    }

    /// Backs up the whole cluster, and returns the progress. A repeated call refers to the same backup. An interrupted
    /// backup is restarted; one that stalled for long is first reported as such, once. `made_for` is stored with the
    /// backup.
    ///
    /// # Errors
    ///
    /// A sentence: this node archives nothing, the cluster is being restored, or the archive cannot be read.
    pub async fn back_up(&self, name: &str, made_for: Option<String>) -> Result<BackupView, String> {
        self.0.backups.back_up(name, made_for).await
    }

    /// Returns the progress of the restore, if this cluster starts from another cluster's data.
    #[must_use]
    pub fn restoration(&self) -> Option<RestorationView> {
        self.0.catalogue.read(RestorationView::of).ok().flatten()
    }

    /// Removes a backup, and the data that no other backup needs. Succeeds if it does not exist. If `made_for` is
    /// given, a backup that was made for something else is kept.
    ///
    /// # Errors
    ///
    /// A sentence: this node archives nothing, or the archive refused.
    pub async fn remove_backup(&self, name: &str, made_for: Option<&str>) -> Result<(), String> {
        self.0.backups.remove_backup(name, made_for).await
    }

    /// Returns this node's archiving statistics, or `None` if it does not archive.
    #[must_use]
    pub fn archive_figures(&self) -> Option<ArchiveFigures> {
        self.0.backups.archiver.as_ref().map(|archiver| archiver.figures())
    }

    /// Raises [`Archiving::most_held_bytes`](crate::Archiving::most_held_bytes) to `bytes`, for example after the disk
    /// has grown. It is never lowered: one bogus reading from a disk would cause a gap in the archive.
    pub fn allow_held_bytes(&self, bytes: u64) {
        if let Some(archiver) = &self.0.backups.archiver {
            archiver.allow_held(bytes);
        }
    }
}
