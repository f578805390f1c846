//! Forming a cluster, and joining one.
//!
//! A cluster is formed once, by whoever keeps the record of it. A node without data never forms one by itself: it keeps
//! asking its peers to let it join, unless it is told otherwise.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use bytes::Bytes;
use ferrymq_archive::StateDigest;
use ferrymq_catalogue::{Answer, Command, NUMBERS_LEFT_OUT, NodeRecord, OUTGROWN, RestoredFormation, UserRecord};
use ferrymq_core::Refusal;
use ferrymq_replication::task;
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use tokio::time::Instant;

use super::Lifecycle;
use crate::{
    archiving::{Found, RestoreTarget, SourceError},
    identity::{IdentityError, Membership},
    link::{self, ANOTHER_VOLUME, Call, Connecting, Reply, decode, encode},
    majority::is_majority,
    metadata::CatalogueMachine,
    refusal::{refusal_of, unavailable},
};

/// How often a node without data asks its peers.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// Every node asks all ordinals below this one.
pub(super) const ORDINALS_ASKED: u32 = 9;
/// How long a peer may take to answer, after its name is resolved. A join that it has already proposed is still
/// committed, and is reported on a later request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Bytes per command, if a restored catalogue needs several commands.
const PART_BYTES: usize = 1 << 20;
/// How long parts are written before the caller gets a progress report and must ask again.
const PARTS_FOR: Duration = Duration::from_secs(5);
/// The maximum encoded size of a length in a command.
const LENGTH_BYTES: usize = 10;

/// A cluster to be formed.
#[derive(Clone)]
pub struct Formation {
    /// Its id.
    pub cluster_id: String,
    /// Its first nodes.
    pub nodes: Vec<FirstNode>,
    /// The number of mirrors of a queue that does not specify one.
    pub default_mirrors: u8,
    /// Its first users.
    pub users: Vec<FirstUser>,
    /// What to restore, if the cluster starts with another cluster's data.
    pub restore: Option<RestoreOrder>,
}

/// A request to start a cluster with another cluster's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreOrder {
    /// The point to restore to.
    pub target: RestoreTarget,
    /// Skips and lists damaged or missing data.
    pub allow_partial: bool,
}

/// An initial node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstNode {
    /// Its StatefulSet ordinal.
    pub ordinal: u32,
    /// Its identity.
    pub uuid: String,
    /// Its zone.
    pub zone: Option<String>,
}

/// An initial user.
#[derive(Clone, PartialEq, Eq)]
pub struct FirstUser {
    /// Its name.
    pub name: String,
    /// Its password.
    pub password: String,
    /// May log in only from the broker's own machine.
    pub loopback_only: bool,
}

/// Why a cluster was not formed.
#[derive(Debug, thiserror::Error)]
pub enum FormError {
    /// This node is in another cluster.
    #[error("this node is of cluster {found} already, and not of {wanted}")]
    OtherCluster {
        /// The cluster that it belongs to.
        found: String,
        /// The cluster that was to be formed.
        wanted: String,
    },
    /// A member is missing, or has an unexpected identity.
    #[error("broker {ordinal} was not adopted: {reason}")]
    Member {
        /// Its StatefulSet ordinal.
        ordinal: u32,
        /// Why not.
        reason: String,
    },
    /// This node has an id from an earlier attempt that does not fit this cluster.
    #[error(
        "this broker got its number for a cluster that was begun with another restoreFrom, or with none: make the cluster \
         again as it was begun, or on empty volumes"
    )]
    BegunOtherwise,
    /// The data to restore cannot be read.
    #[error("the cluster cannot be restored: {0}")]
    Restore(Arc<SourceError>),
    /// A restore was requested, but this node has no source archive configured.
    #[error("this broker was not told which archive to restore from: its configuration has no restoreFrom")]
    NoSource,
    /// This node's membership could not be persisted.
    #[error("this node's place in the cluster was not written")]
    Identity(#[from] IdentityError),
    /// Any other failure. The caller should retry.
    #[error("{0}")]
    NotYet(String),
}

fn not_yet(error: impl std::fmt::Display) -> FormError {
    FormError::NotYet(error.to_string())
}

impl Lifecycle {
    /// Forms a cluster. A repeated request resumes the earlier one.
    pub(crate) async fn form(self: &Arc<Self>, formation: Formation) -> Result<(), FormError> {
        let membership = self.local.identity().membership;
        if let Some(found) = membership.filter(|membership| membership.formed_as() != formation.cluster_id) {
            return Err(FormError::OtherCluster { found: found.cluster_id, wanted: formation.cluster_id });
        }
        if matches!(self.catalogue.read(|catalogue| catalogue.is_formed()), Ok(true)) {
            return Ok(());
        }
        let mut nodes = formation.nodes;
        nodes.sort_by_key(|node| node.ordinal);
        let found = match &formation.restore {
            Some(order) => Some(self.backups.find_source(order)?),
            None => None,
        };
        let first_node = self.first_number(&nodes, found.as_ref().map(|found| found.first_node))?;
        let peers: Vec<(u64, u32)> = (first_node..).zip(nodes.iter().map(|node| node.ordinal)).collect();
        self.adopt_majority(&formation.cluster_id, &nodes, &peers).await?;
        let open =
            self.catalogue.replica.get().ok_or_else(|| FormError::NotYet("this node is none of the members".into()))?;
        if open.group.is_pristine() {
            let voters: BTreeSet<u64> = peers.iter().map(|(id, _)| *id).collect();
            open.group.initialize(voters).await.map_err(|error| FormError::NotYet(error.to_string()))?;
        }
        let mut users = Vec::new();
        for user in formation.users {
            let hashed = self.sessions.passwords.hash(user.password).await;
            let password_hash = hashed.map_err(|error| FormError::NotYet(error.to_string()))?;
            users.push((user.name, UserRecord { password_hash, loopback_only: user.loopback_only }));
        }
        let version = &self.local.settings.version;
        let nodes = nodes.into_iter().map(|FirstNode { ordinal, uuid, zone }| NodeRecord {
            ordinal,
            uuid,
            zone,
            version: version.clone(),
            run: 0,
            replaced: false,
        });
        let (cluster_id, default_mirrors) = (formation.cluster_id, formation.default_mirrors);
        let nodes: Vec<NodeRecord> = nodes.collect();
        let Some(Found { saved, restoration, .. }) = found else {
            return self.propose_to_form(Command::Form { cluster_id, default_mirrors, nodes, users }).await;
        };
        let formation =
            RestoredFormation { cluster_id, default_mirrors, first_node, nodes, users, saved: Vec::new(), restoration };
        self.form_restored(Box::new(formation), saved, open.group.most_command_bytes()).await
    }

    /// See [`Node::begun_by`](crate::Node::begun_by).
    pub(crate) fn begun_by(&self) -> Option<u32> {
        let group = &self.catalogue.replica.get()?.group;
        let view = group.view();
        // An entry that is not applied yet may form the cluster.
        let knows_all = view.leadership.leading && view.applied >= group.last_entry().1;
        let is_unformed = matches!(self.catalogue.read(|catalogue| catalogue.is_formed()), Ok(false));
        u32::try_from(view.voters.len()).ok().filter(|_| knows_all && is_unformed && view.in_sync == view.voters)
    }

    /// Forms the cluster from another cluster's `saved` catalogue, in commands of at most `most` bytes. Uses a single
    /// command if possible, because earlier versions support nothing else.
    async fn form_restored(
        &self,
        mut formation: Box<RestoredFormation>,
        saved: Bytes,
        most: usize,
    ) -> Result<(), FormError> {
        let rest = CatalogueMachine::encode(&Command::FormRestored(formation.clone())).map_err(not_yet)?;
        if rest.len() + LENGTH_BYTES + saved.len() <= most {
            formation.saved = saved.to_vec();
            return self.propose_to_form(Command::FormRestored(formation)).await;
        }
        let all = saved.clone();
        let digest = task::blocking(move || StateDigest::of(&all)).await.map_err(not_yet)?;
        let mut at = self.catalogue.read(|catalogue| catalogue.bytes_of_parts(&digest)).map_err(not_yet)?;
        let (length, begun) = (saved.len(), Instant::now());
        for part in saved.get(at..).unwrap_or_default().chunks((most / 2).clamp(1, PART_BYTES)) {
            if begun.elapsed() >= PARTS_FOR {
                return Err(FormError::NotYet(format!("{at} of {length} bytes of the catalogue are written")));
            }
            let command = Command::RestoredPart { digest: digest.clone(), at: at as u64, bytes: part.to_vec() };
            self.propose_to_form(command).await?;
            self.backups.keep_source();
            at += part.len();
        }
        self.propose_to_form(Command::FormOfParts { digest, length: length as u64, formation }).await
    }

    /// Proposes one step of the formation. A denial counts as a failure.
    async fn propose_to_form(&self, command: Command) -> Result<(), FormError> {
        match self.catalogue.propose(command).await.map_err(not_yet)? {
            Answer::Denied(why) => Err(not_yet(refusal_of(why, "/"))),
            _ => Ok(()),
        }
    }

    /// Returns the first node's id, which must not belong to any node whose messages are restored. If this node has an
    /// id from an earlier attempt, the others get matching ids, unless those do not fit the current formation.
    /// `restored` is the first id that a restore would use now.
    fn first_number(&self, nodes: &[FirstNode], restored: Option<u64>) -> Result<u64, FormError> {
        let own = nodes.iter().position(|node| node.ordinal == self.local.settings.ordinal);
        let before = own.and_then(|place| self.local.id().checked_sub(place as u64)).filter(|first| *first > 0);
        match (before, restored) {
            (None, _) => Ok(restored.unwrap_or(1)),
            // A catalogue that begins empty numbers its nodes from 1, and would know no others.
            (Some(1), None) => Ok(1),
            // The archive may have gained a few nodes since that attempt.
            (Some(first), Some(now)) if now.saturating_sub(first) < NUMBERS_LEFT_OUT / 2 => Ok(first),
            (Some(_), _) => Err(FormError::BegunOtherwise),
        }
    }

    /// Assigns the members their ids. A minority may be unreachable or have lost its data. Those nodes join by
    /// themselves, under their id or a new one, once the rest has formed the cluster.
    async fn adopt_majority(
        self: &Arc<Self>,
        cluster_id: &str,
        nodes: &[FirstNode],
        peers: &[(u64, u32)],
    ) -> Result<(), FormError> {
        // Ask concurrently, because slow lookups would add up to more than the caller's timeout.
        let mut asked = Vec::new();
        for ((id, _), node) in peers.iter().zip(nodes) {
            asked.push(self.adopt_somewhere(cluster_id, *id, node, peers));
        }
        let answers = join_all(asked).await;
        let mut adopted = 0;
        let mut refused = None;
        for (node, answer) in nodes.iter().zip(answers) {
            match answer {
                Ok(()) => adopted += 1,
                Err(reason) => {
                    tracing::warn!(ordinal = node.ordinal, reason, "not adopted yet");
                    refused.get_or_insert(FormError::Member { ordinal: node.ordinal, reason });
                }
            }
        }
        match refused {
            Some(refused) if !is_majority(adopted, nodes.len()) => Err(refused),
            _ => Ok(()),
        }
    }

    async fn adopt_somewhere(
        self: &Arc<Self>,
        cluster_id: &str,
        id: u64,
        node: &FirstNode,
        peers: &[(u64, u32)],
    ) -> Result<(), String> {
        if node.ordinal == self.local.settings.ordinal {
            return self.adopt(cluster_id.to_owned(), id, &node.uuid, peers.to_vec()).await;
        }
        let call =
            Call::Adopt { cluster_id: cluster_id.to_owned(), node: id, uuid: node.uuid.clone(), peers: peers.to_vec() };
        let hello = link::Hello { cluster_id: cluster_id.to_owned(), ..self.peers.hello() };
        let address = self.local.address_of(node.ordinal);
        let found = link::find(&*self.local.settings.network, &address).await.map_err(|error| error.to_string())?;
        let asked = link::ask(found, &address, &hello, encode(&call)).await;
        let reply = asked.map_err(|error| error.to_string())?;
        match decode(&reply).map_err(|error| error.to_string())? {
            Reply::Done => Ok(()),
            _ => Err("it gave an answer that makes no sense".into()),
        }
    }

    /// Becomes a node of a cluster that is being formed. This continues even if the caller is gone, because a
    /// half-opened catalogue is not opened again.
    pub(crate) async fn adopt(
        self: &Arc<Self>,
        cluster_id: String,
        node: u64,
        uuid: &str,
        peers: Vec<(u64, u32)>,
    ) -> Result<(), String> {
        let stops = || "this node stops".to_owned();
        let (this, uuid) = (self.clone(), uuid.to_owned());
        let (tell, told) = tokio::sync::oneshot::channel();
        self.local.spawn(async move {
            // The caller may be gone.
            let _ = tell.send(this.take_place(cluster_id, node, &uuid, peers).await);
        });
        told.await.map_err(|_| stops())?
    }

    async fn take_place(
        self: &Arc<Self>,
        cluster_id: String,
        node: u64,
        uuid: &str,
        peers: Vec<(u64, u32)>,
    ) -> Result<(), String> {
        let _one_at_a_time = self.local.joining.lock().await;
        let identity = self.local.identity();
        if identity.uuid != uuid {
            return Err(format!("it is {}, and not {uuid}: it has lost its data since", identity.uuid));
        }
        match identity.membership {
            Some(membership) if membership.cluster_id == cluster_id && membership.node == node => {}
            Some(membership) => {
                return Err(format!("it is node {} of cluster {} already", membership.node, membership.cluster_id));
            }
            None => {
                let membership = Membership { cluster_id, node, peers };
                self.local.set_membership(membership).await.map_err(|error| error.to_string())?;
            }
        }
        self.open_catalogue_or_end().await
    }

    /// Opens the catalogue once this node is a member. Exits the process on failure, because only a restart retries it.
    async fn open_catalogue_or_end(self: &Arc<Self>) -> Result<(), String> {
        let Err(error) = self.open_catalogue().await else { return Ok(()) };
        let reason = format!("cannot open the catalogue: {error}");
        // An earlier failure explains the cause better.
        let is_told = self.local.store.failure().borrow().is_some();
        if !is_told {
            self.local.store.give_up(&reason);
        }
        Err(reason)
    }

    /// Admits a node without data. It replaces any earlier node with the same ordinal.
    pub(crate) async fn let_join(
        &self,
        ordinal: u32,
        uuid: String,
        zone: Option<String>,
        version: String,
    ) -> Result<Reply, Refusal> {
        if !matches!(self.catalogue.read(|catalogue| catalogue.is_formed()), Ok(true)) {
            return Ok(Reply::NotFormed);
        }
        let node = NodeRecord { ordinal, uuid, zone, version, run: 0, replaced: false };
        let id = match self.number_of(&node.uuid) {
            // The node did not wait for the first commit, and might not wait for another.
            Some(id) => id,
            None => match self.catalogue.propose(Command::AddNode(node)).await? {
                Answer::Node { id } => id,
                _ => return Err(unavailable("another broker answers at that place")),
            },
        };
        let (cluster_id, peers) = self.catalogue.read(|catalogue| {
            let nodes = catalogue.records.nodes.iter().filter(|(_, node)| !node.replaced);
            let peers = nodes.map(|(id, node)| (*id, node.ordinal)).collect();
            (catalogue.records.cluster_id.clone(), peers)
        })?;
        Ok(Reply::Joined { cluster_id, node: id, peers })
    }

    /// Returns the id of a node that has already joined. Returns `None` if the local catalogue is cut off, as it may be
    /// very stale.
    fn number_of(&self, uuid: &str) -> Option<u64> {
        self.catalogue.replica.get().filter(|open| open.currency.is_current())?;
        let known = self.catalogue.read(|catalogue| {
            catalogue.records.nodes.iter().find(|(_, node)| node.uuid == uuid && !node.replaced).map(|(id, _)| *id)
        });
        known.ok().flatten()
    }

    /// Explains why this node stays out of its cluster, if its data belongs to another ordinal. Peers look for it at
    /// that ordinal, and if the data is a copy, the original runs there under the same id.
    pub(crate) fn misplaced(&self) -> Option<String> {
        let membership = self.local.identity().membership?;
        let (_, ordinal) = membership.peers.iter().find(|(node, _)| *node == membership.node)?;
        (*ordinal != self.local.settings.ordinal).then(|| {
            format!(
                "this broker has {ANOTHER_VOLUME}, that of broker {ordinal} or a copy of it, and takes no part in the cluster; \
                 give each broker its own volume, or this one an empty one where it has a copy"
            )
        })
    }

    /// Sends join requests to the peers until this node is in a cluster.
    pub(crate) async fn join(self: Arc<Self>) {
        let own = self.local.settings.ordinal;
        // All the low ordinals may be empty. Then nodes join one by one, downwards from a surviving node.
        let next = own.checked_add(1).filter(|next| *next >= ORDINALS_ASKED);
        let others = (0..ORDINALS_ASKED).filter(|ordinal| *ordinal != own).chain(next);
        let addresses: Vec<String> = others.map(|ordinal| self.local.address_of(ordinal)).collect();
        let mut asks = tokio::time::interval(ASK_EVERY);
        while self.local.identity().membership.is_none() {
            asks.tick().await;
            // Resolve all names concurrently, because those that do not exist can take longest. Ask one peer at a time.
            let mut lookups = FuturesUnordered::new();
            for address in &addresses {
                let lookup = link::find(&*self.local.settings.network, address);
                lookups.push(async move { (address.as_str(), lookup.await) });
            }
            while let Some((address, found)) = lookups.next().await {
                if self.local.identity().membership.is_some() {
                    return;
                }
                match self.ask_to_join(address, found).await {
                    Ok(true) => return,
                    Ok(false) => {}
                    Err(reason) => tracing::debug!(address, reason, "not taken in"),
                }
            }
        }
    }

    async fn ask_to_join(self: &Arc<Self>, address: &str, found: io::Result<Connecting<'_>>) -> Result<bool, String> {
        let found = found.map_err(|error| error.to_string())?;
        let call = Call::Join {
            ordinal: self.local.settings.ordinal,
            uuid: self.local.identity().uuid,
            zone: self.local.settings.zone.clone(),
            version: self.local.settings.version.clone(),
        };
        let hello = self.peers.hello();
        let asked = link::ask(found, address, &hello, encode(&call));
        let asked = tokio::time::timeout(JOIN_TIMEOUT, asked).await;
        let reply = asked.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        let (cluster_id, node, peers) = match decode(&reply).map_err(|error| error.to_string())? {
            Reply::Joined { cluster_id, node, peers } => (cluster_id, node, peers),
            Reply::TooOld => {
                self.local.store.give_up(OUTGROWN);
                return Ok(true);
            }
            _ => return Ok(false),
        };
        let _one_at_a_time = self.local.joining.lock().await;
        if self.local.identity().membership.is_some() {
            return Ok(true);
        }
        tracing::info!(cluster_id, node, "taken in");
        self.local.set_membership(Membership { cluster_id, node, peers }).await.map_err(|error| error.to_string())?;
        self.open_catalogue_or_end().await?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_replication::Group;
    use ferrymq_testkit::SimulatedDisk;
    use tokio::sync::watch;

    use super::*;
    use crate::{
        link::{Lookup, Network},
        metadata::CATALOGUE_GROUP,
        node::{
            Parts,
            fixture::{catalogue_of, lead_catalogue, leader, node, node_with, settings, until},
        },
        settings::Settings,
    };

    /// A network in which no name leads anywhere, and the names that were looked up.
    struct Nobody(watch::Sender<Vec<String>>);

    impl Network for Nobody {
        fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
            self.0.send_modify(|names| names.push(address.to_owned()));
            Box::pin(async { Err(io::Error::from(io::ErrorKind::NotFound)) })
        }
    }

    #[tokio::test]
    async fn an_empty_node_asks_the_next_one_where_that_is_none_of_the_first() {
        let (names, mut looked_up) = watch::channel(Vec::new());
        let settings = Settings {
            ordinal: 8,
            network: Arc::new(Nobody(names)),
            peer_address: "{ordinal}".into(),
            ..settings(&SimulatedDisk::new(1))
        };
        let node = node_with(settings).await;
        tokio::select! {
            biased;
            () = node.lifecycle.clone().join() => panic!("nobody can have taken it in"),
            names = looked_up.wait_for(|names| names.len() >= 9) => {
                assert!(names.unwrap().iter().any(|name| name == "9"));
            }
        }
    }

    /// Each commit may take longer than it waits.
    #[tokio::test]
    async fn a_node_that_is_in_and_asks_again_is_answered_without_a_commit_by_one_that_is_not_cut_off() {
        let (node, ..) = leader().await;
        let group = lead_catalogue(&node).await;
        let asks = async |uuid: &str| match node.lifecycle.let_join(1, uuid.into(), None, "test".into()).await {
            Ok(Reply::Joined { node: id, .. }) => (id, group.last_entry()),
            other => panic!("{other:?}"),
        };
        let (first, cut_off) = (asks("new").await, asks("new").await);
        assert!(cut_off.0 == first.0 && cut_off.1 > first.1, "{first:?}, {cut_off:?}");
        node.catalogue.catch_up().await.unwrap();
        assert_eq!(asks("new").await, cut_off);
        assert_eq!(asks("another").await.0, first.0 + 1);
    }

    /// A node that has its place under this number, and an empty cluster of it alone.
    async fn placed_as(number: u64) -> (Arc<Parts>, Formation) {
        let node = node().await;
        let membership = Membership { cluster_id: "test".into(), node: number, peers: vec![(number, 0)] };
        node.local.set_membership(membership).await.unwrap();
        catalogue_of(&node).await;
        let nodes = vec![FirstNode { ordinal: 0, uuid: node.local.identity().uuid, zone: None }];
        (node, Formation { cluster_id: "test".into(), nodes, default_mirrors: 1, users: Vec::new(), restore: None })
    }

    #[tokio::test]
    async fn the_leader_of_a_catalogue_says_that_it_is_only_begun_until_the_cluster_is_formed() {
        let (node, formation) = placed_as(1).await;
        assert_eq!(node.lifecycle.begun_by(), None);
        lead_catalogue(&node).await;
        until(|| node.lifecycle.begun_by() == Some(1)).await;
        node.lifecycle.form(formation).await.unwrap();
        assert_eq!(node.lifecycle.begun_by(), None);
    }

    #[tokio::test]
    async fn a_node_ends_that_has_got_its_place_and_cannot_open_its_catalogue() {
        let node = node().await;
        let machine = Arc::new(std::sync::Mutex::new(CatalogueMachine::new().0));
        let (store, timing) = (node.local.store.clone(), node.local.settings.timing);
        // A log is not opened twice.
        let _in_the_way = Group::open(CATALOGUE_GROUP, 1, store, node.peers.clone(), machine, timing).await.unwrap();
        let uuid = node.local.identity().uuid;
        assert!(node.lifecycle.adopt("test".into(), 1, &uuid, vec![(1, 0)]).await.is_err());
        assert_eq!(node.local.id(), 1);
        assert!(node.local.store.failure().borrow().is_some());
    }

    #[tokio::test]
    async fn no_empty_cluster_is_formed_of_nodes_that_have_the_numbers_of_a_restore() {
        let (node, formation) = placed_as(1001).await;
        let refused = node.lifecycle.form(formation).await.unwrap_err().to_string();
        assert!(refused.contains("restoreFrom"), "{refused}");
    }

    /// Shards would take what they send for what those nodes had sent already.
    #[tokio::test]
    async fn nothing_is_restored_under_numbers_that_archived_nodes_may_have_had() {
        let restored = 4 + NUMBERS_LEFT_OUT;
        let (node, formation) = placed_as(1).await;
        assert!(
            node.lifecycle.first_number(&formation.nodes, Some(restored)).is_err(),
            "it was placed for an empty cluster"
        );

        let (node, formation) = placed_as(restored).await;
        let first = |now| node.lifecycle.first_number(&formation.nodes, Some(now)).ok();
        assert_eq!(first(restored), Some(restored));
        assert_eq!(first(restored + 2), Some(restored), "two nodes came into the archived cluster since");
        assert_eq!(first(restored + 3 + NUMBERS_LEFT_OUT), None, "the archived cluster was restored from the same");
    }
}
