//! Implements the admin port for a node: converts between the node's types and those of the admin API.

use std::{path::PathBuf, time::Duration};

use ferrymq_admin_api::{
    AdminError, AdminPort, Adoption, Attributes, BackupRemoval, BackupRequest, BackupView, CatalogueView,
    ClusterStatus, Draining, Effective, Formation, NewUser, NodeRemoval, NodeStatus, NodeView, Owner, Phase,
    QueueInTopic, QueueView, Reason, RecoveryRequest, RecoveryView, Safety, ShardLoss, ShardRemoval, ShardView,
    TopicBinding, TopicDeclaration, TopicList, TopicLog, TopicRemoval, TopicView, TopicsAfter, UserDeclaration,
    UserList, UserRemoval, UserTaken, UserView, UsersAfter, ZoneOfNode,
};
use ferrymq_broker::{self as broker, FormError, Node, PlacementRefusal, TopicPage, TopicRefusal};

use crate::{backups, certificates::Certificates, disk, users};

/// A node, as the admin API sees it.
#[derive(Clone)]
pub(crate) struct Port {
    pub(crate) node: Node,
    pub(crate) ordinal: u32,
    /// The node's data directory.
    pub(crate) directory: PathBuf,
    pub(crate) certificates: Certificates,
}

impl Port {
    pub(crate) fn formed(&self) -> Result<(), AdminError> {
        match self.node.membership() {
            Some(_) => Ok(()),
            None => Err(AdminError::new(Reason::NotFormed, "this broker belongs to no cluster yet")),
        }
    }
}

impl AdminPort for Port {
    fn node(&self) -> NodeStatus {
        let (phase, message) = self.node.phase();
        let (cluster_id, node_id) = self.node.membership().unzip();
        NodeStatus {
            ordinal: self.ordinal,
            uuid: self.node.uuid(),
            phase: match phase {
                broker::Phase::Unformed => Phase::Unformed,
                broker::Phase::Joining => Phase::Joining,
                broker::Phase::Starting => Phase::Starting,
                broker::Phase::Serving => Phase::Serving,
                broker::Phase::Stopping => Phase::Stopping,
            },
            message,
            cluster_id,
            node_id,
            formed: self.node.was_formed(),
            begun_by: self.node.begun_by(),
            set_aside: self.node.set_aside(),
            faulty_shard: self.node.faulty_shard(),
            version: crate::VERSION.to_owned(),
            disk: disk::used(&self.directory),
            certificates: self.certificates.views(),
            archive: self.node.archive_figures().map(backups::archive_of),
            restoration: self.node.restoration().map(backups::restoration_of),
        }
    }

    fn ready(&self) -> bool {
        self.node.is_ready()
    }

    async fn cluster(&self) -> Result<ClusterStatus, AdminError> {
        self.formed()?;
        let view = self.node.cluster().await.map_err(|reason| AdminError::new(Reason::Unavailable, reason))?;
        let ids = |set: &std::collections::BTreeSet<u64>| set.iter().copied().collect();
        Ok(ClusterStatus {
            cluster_id: view.cluster_id,
            catalogue_leader: view.catalogue_leader,
            nodes: view
                .nodes
                .into_iter()
                .map(|node| NodeView {
                    id: node.id,
                    ordinal: node.ordinal,
                    uuid: node.uuid,
                    zone: node.zone,
                    reachable: node.reachable,
                    version: node.version,
                    leaders: node.leaders,
                    replicas: node.replicas,
                    draining: node.draining,
                })
                .collect(),
            shards: view
                .shards
                .iter()
                .map(|shard| ShardView {
                    id: shard.id,
                    placed_on: ids(&shard.placed_on),
                    voters: ids(&shard.voters),
                    sides: shard.sides.iter().filter(|_| shard.sides.len() > 1).map(ids).collect(),
                    leader: shard.leader,
                    in_sync: ids(&shard.in_sync),
                    healthy: shard.is_healthy(),
                    removable: shard.removable,
                })
                .collect(),
            messages: view.messages,
            queues: view.queues,
            level: view.level,
            default_mirrors: Some(view.default_mirrors),
            user_stamp: Some(view.user_stamp),
        })
    }

    async fn form(&self, formation: Formation) -> Result<(), AdminError> {
        let formation = broker::Formation {
            cluster_id: formation.cluster_id,
            nodes: formation
                .members
                .into_iter()
                .map(|member| broker::FirstNode { ordinal: member.ordinal, uuid: member.uuid, zone: member.zone })
                .collect(),
            default_mirrors: formation.default_mirrors,
            users: formation
                .users
                .into_iter()
                .map(|user| broker::FirstUser {
                    name: user.name,
                    password: user.password,
                    loopback_only: user.loopback_only,
                })
                .collect(),
            restore: formation.restore.map(backups::order_of).transpose()?,
        };
        self.node.form(formation).await.map_err(|error| {
            let reason = match &error {
                FormError::OtherCluster { .. } => Reason::AlreadyFormed,
                FormError::Member { .. } | FormError::BegunOtherwise => Reason::MemberMismatch,
                FormError::Restore(_) | FormError::NoSource => Reason::NotRestored,
                FormError::Identity(_) | FormError::NotYet(_) => Reason::Unavailable,
            };
            AdminError::new(reason, error.to_string())
        })
    }

    async fn safe_to_stop(&self) -> Result<Safety, AdminError> {
        let broker::SafeToStop { safe, reason } = self.node.safe_to_stop().await;
        Ok(Safety { safe, reason })
    }

    async fn hand_over(&self) -> Result<(), AdminError> {
        self.formed()?;
        if self.node.hand_over().await {
            return Ok(());
        }
        Err(AdminError::new(
            Reason::Unavailable,
            "not all that this broker leads was handed over in time: where it stops now, those queues wait for an election. \
             `ferrymq ctl cluster` shows what it leads; try again",
        ))
    }

    async fn drain(&self, Draining { ordinal, draining }: Draining) -> Result<(), AdminError> {
        self.formed()?;
        self.node.drain(ordinal, draining).await.map_err(not_placed)
    }

    async fn set_zone(&self, ZoneOfNode { ordinal, zone }: ZoneOfNode) -> Result<(), AdminError> {
        self.formed()?;
        self.node.set_zone(ordinal, zone).await.map_err(not_placed)
    }

    async fn remove_node(&self, NodeRemoval { ordinal }: NodeRemoval) -> Result<(), AdminError> {
        self.formed()?;
        self.node.remove_node(ordinal).await.map_err(not_placed)
    }

    async fn give_up_shard(&self, removal: ShardRemoval) -> Result<ShardLoss, AdminError> {
        self.formed()?;
        let ShardRemoval { shard, dry_run, fingerprint } = removal;
        let loss = self.node.give_up_shard(shard, dry_run, fingerprint.as_deref()).await.map_err(not_placed)?;
        Ok(ShardLoss { message: loss.message, fingerprint: Some(loss.fingerprint) })
    }

    async fn recover(&self, RecoveryRequest { yes }: RecoveryRequest) -> Result<RecoveryView, AdminError> {
        self.formed()?;
        let broker::Recovery { queues, newest, missing, others } = self.node.recover(!yes).await.map_err(not_placed)?;
        Ok(RecoveryView { queues, newest, missing, others })
    }

    async fn back_up(&self, request: BackupRequest) -> Result<BackupView, AdminError> {
        self.formed()?;
        let name = backups::checked(request.name)?;
        let made = self.node.back_up(&name, request.made_for).await;
        made.map(backups::backup_of).map_err(|reason| AdminError::new(Reason::Unavailable, reason))
    }

    async fn remove_backup(&self, removal: BackupRemoval) -> Result<(), AdminError> {
        self.formed()?;
        let name = backups::checked(removal.name)?;
        self.node
            .remove_backup(&name, removal.made_for.as_deref())
            .await
            .map_err(|reason| AdminError::new(Reason::Unavailable, reason))
    }

    async fn catalogue(&self) -> Result<CatalogueView, AdminError> {
        self.formed()?;
        let entry = self.node.catalogue_entry().await;
        entry.map(|entry| CatalogueView { entry }).map_err(|why| AdminError::new(Reason::Unavailable, why.to_string()))
    }

    async fn declare_topic(&self, mut topic: TopicDeclaration, seen: Option<u64>) -> Result<TopicView, AdminError> {
        self.formed()?;
        let moving = std::mem::take(&mut topic.moving);
        let topic = topic_of(topic)?;
        self.node.declare_topic_moving(topic, &moving, seen).await.map(view_of).map_err(refused)
    }

    async fn topics(&self) -> Result<TopicList, AdminError> {
        self.formed()?;
        self.node.topics().await.map(list_of).map_err(refused)
    }

    async fn topics_after(&self, TopicsAfter { version, after, limit }: TopicsAfter) -> Result<TopicList, AdminError> {
        self.formed()?;
        let page = TopicPage { after: after.map(|topic| (topic.virtual_host, topic.name)), limit };
        self.node.topics_after(&version, page).await.map(list_of).map_err(refused)
    }

    async fn remove_topic(&self, removal: TopicRemoval) -> Result<(), AdminError> {
        self.formed()?;
        let TopicRemoval { virtual_host, name, owner_uid, delete, only_if_empty, queues } = removal;
        self.node
            .remove_topic(&virtual_host, &name, &owner_uid, delete, only_if_empty, queues.as_deref())
            .await
            .map_err(refused)
    }

    async fn declare_user(&self, user: UserDeclaration, seen: Option<u64>) -> Result<UserView, AdminError> {
        self.formed()?;
        self.node.declare_user(users::user_of(user), seen).await.map(users::view_of).map_err(users::refused)
    }

    async fn users_after(&self, UsersAfter { after, limit }: UsersAfter) -> Result<UserList, AdminError> {
        self.formed()?;
        let (views, more) = self.node.users_after(after.as_deref(), limit).await.map_err(users::refused)?;
        Ok(UserList { users: views.into_iter().map(users::view_of).collect(), more })
    }

    async fn remove_user(&self, UserRemoval { name, owner_uid, delete }: UserRemoval) -> Result<(), AdminError> {
        self.formed()?;
        self.node.remove_user(&name, &owner_uid, delete).await.map_err(users::refused)
    }

    async fn put_user(&self, user: NewUser, seen: Option<u64>) -> Result<UserTaken, AdminError> {
        self.formed()?;
        let NewUser { name, password, loopback_only } = user;
        let stamp = self.node.put_user(name, password, loopback_only, seen).await.map_err(users::refused)?;
        Ok(UserTaken { stamp })
    }
}

fn not_placed(refusal: PlacementRefusal) -> AdminError {
    let reason = match &refusal {
        PlacementRefusal::NotFound { .. } => Reason::NotFound,
        PlacementRefusal::Refused(_) => Reason::WouldNotFit,
        PlacementRefusal::Unavailable(_) => Reason::Unavailable,
    };
    AdminError::new(reason, refusal.to_string())
}

fn topic_of(topic: TopicDeclaration) -> Result<broker::Topic, AdminError> {
    let kind = topic.exchange_type.parse();
    let kind =
        kind.map_err(|error: ferrymq_core::UnknownExchangeKind| AdminError::new(Reason::Invalid, error.to_string()))?;
    Ok(broker::Topic {
        virtual_host: topic.virtual_host,
        name: topic.name,
        owner_name: topic.owner.name,
        owner_uid: topic.owner.uid,
        adopt: topic.adoption == Adoption::AdoptIfCompatible,
        kind,
        mirrors: topic.mirrors,
        bindings: topic
            .bindings
            .into_iter()
            .map(|binding| broker::Binding { source: binding.source, routing_key: binding.routing_key })
            .collect(),
        queues: topic
            .queues
            .into_iter()
            .map(|queue| broker::QueueInTopic {
                name: queue.name,
                routing_keys: queue.routing_keys,
                attributes: queue.attributes.map(|all| (*all).into()).unwrap_or_default(),
            })
            .collect(),
        log: topic.log.map(|log| broker::TopicLog {
            partitions: log.partitions,
            retention: ferrymq_core::LogDeclaration {
                age: log.max_age_milliseconds.map(Duration::from_millis),
                bytes: log.max_bytes,
            },
        }),
    })
}

fn list_of(list: broker::TopicList) -> TopicList {
    TopicList { version: list.version, topics: list.topics.into_iter().map(view_of).collect(), more: list.more }
}

fn view_of(view: broker::TopicView) -> TopicView {
    let topic = view.topic;
    TopicView {
        declaration: TopicDeclaration {
            virtual_host: topic.virtual_host,
            name: topic.name,
            owner: Owner { name: topic.owner_name, uid: topic.owner_uid },
            adoption: if topic.adopt { Adoption::AdoptIfCompatible } else { Adoption::Refuse },
            exchange_type: topic.kind.to_string(),
            mirrors: topic.mirrors,
            bindings: topic
                .bindings
                .into_iter()
                .map(|binding| TopicBinding { source: binding.source, routing_key: binding.routing_key })
                .collect(),
            queues: topic
                .queues
                .into_iter()
                .map(|queue| QueueInTopic {
                    name: queue.name,
                    routing_keys: queue.routing_keys,
                    attributes: Attributes::from(queue.attributes).boxed(),
                })
                .collect(),
            log: topic.log.map(|log| TopicLog {
                partitions: log.partitions,
                max_age_milliseconds: log.retention.age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
                max_bytes: log.retention.bytes,
            }),
            moving: Vec::new(),
        },
        in_sync: view.drift.is_empty(),
        drift: view.drift,
        replicated: view.replicated,
        fewer_mirrors: view.fewer_mirrors,
        queues: view.queues.into_iter().map(queue_of).collect(),
        partitions: view.partitions.into_iter().map(queue_of).collect(),
    }
}

pub(crate) fn queue_of(queue: broker::QueueView) -> QueueView {
    let broker::QueueView { name, messages, consumers, leader, waits, effective } = queue;
    let effective = effective.and_then(|effective| {
        let broker::Effective { attributes, policy, operator_policy, dead_letter_exchange_missing } = *effective;
        Effective { attributes: attributes.into(), policy, operator_policy, dead_letter_exchange_missing }.boxed()
    });
    QueueView { name, messages, consumers, leader, waits, effective }
}

fn refused(refusal: TopicRefusal) -> AdminError {
    let reason = match &refusal {
        TopicRefusal::Invalid(_) => Reason::Invalid,
        TopicRefusal::Owned { .. } => Reason::Owned,
        TopicRefusal::Incompatible(_) => Reason::Incompatible,
        TopicRefusal::NotFound(_) => Reason::NotFound,
        TopicRefusal::NotEmpty { .. } => Reason::NotEmpty,
        TopicRefusal::Unavailable(_) => Reason::Unavailable,
    };
    AdminError::new(reason, refusal.to_string())
}
