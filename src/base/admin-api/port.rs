//! The interface that a node implements and `management` serves over HTTP.

use std::future::Future;

use crate::{
    AdminError, BackupRemoval, BackupRequest, BackupView, CatalogueView, ClusterStatus, Draining, Formation, NewUser,
    NodeRemoval, NodeStatus, PolicyDeclaration, PolicyRemoval, QueueLookup, QueueView, RecoveryRequest, RecoveryView,
    Safety, ShardLoss, ShardRemoval, TopicDeclaration, TopicList, TopicRemoval, TopicView, TopicsAfter,
    UserDeclaration, UserList, UserRemoval, UserTaken, UserView, UsersAfter, VirtualHost, VirtualHostRemoval,
    VirtualHostSet, VirtualHostView, ZoneOfNode,
};

/// A node, as the admin API sees it. Cheap to clone. Every call is bounded in time.
pub trait AdminPort: VirtualHostPort + Clone + Send + Sync + 'static {
    /// Returns this node's own status. Never refused.
    fn node(&self) -> NodeStatus;

    /// Whether it serves clients (`GET /readyz`).
    fn ready(&self) -> bool;

    /// Returns the cluster's status as this node sees it.
    fn cluster(&self) -> impl Future<Output = Result<ClusterStatus, AdminError>> + Send;

    /// Forms the cluster.
    fn form(&self, formation: Formation) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Whether this node may stop now.
    fn safe_to_stop(&self) -> impl Future<Output = Result<Safety, AdminError>> + Send;

    /// Transfers this node's leaderships to other nodes, except those that no other node can take now. Until it
    /// restarts, the node only takes a leadership that the leader cannot keep. Returns when done. Fails as unavailable
    /// after 20 seconds, and can be retried.
    fn hand_over(&self) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Starts or cancels draining a node. Returns once the decision is committed.
    fn drain(&self, draining: Draining) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Records a node's zone, so that shards are spread accordingly. Returns once the decision is committed.
    fn set_zone(&self, zone: ZoneOfNode) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Removes a drained node from the cluster. Succeeds if the node does not exist.
    fn remove_node(&self, removal: NodeRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Gives up a shard that cannot regain a quorum, or reports what its queues would keep.
    fn give_up_shard(&self, removal: ShardRemoval) -> impl Future<Output = Result<ShardLoss, AdminError>> + Send;

    /// Uses this node's data to recover a cluster that lost most of its volumes, or only describes that data.
    fn recover(&self, request: RecoveryRequest) -> impl Future<Output = Result<RecoveryView, AdminError>> + Send;

    /// Starts a backup, or returns its progress.
    fn back_up(&self, request: BackupRequest) -> impl Future<Output = Result<BackupView, AdminError>> + Send;

    /// Removes a backup and the data that no other backup needs. Succeeds if it does not exist.
    fn remove_backup(&self, removal: BackupRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Returns the catalogue's log position, which declarations pass as [`seen`](crate::AsSeen::seen). A node without a
    /// quorum refuses.
    fn catalogue(&self) -> impl Future<Output = Result<CatalogueView, AdminError>> + Send;

    /// Declares a topic.
    fn declare_topic(
        &self,
        topic: TopicDeclaration,
        seen: Option<u64>,
    ) -> impl Future<Output = Result<TopicView, AdminError>> + Send;

    /// Returns all topics. The read is linearizable, so a node without a quorum refuses.
    fn topics(&self) -> impl Future<Output = Result<TopicList, AdminError>> + Send;

    /// Returns a page of topics, after waiting up to five seconds for a new version of the whole list. Refused in the
    /// same cases as [`AdminPort::topics`].
    fn topics_after(&self, after: TopicsAfter) -> impl Future<Output = Result<TopicList, AdminError>> + Send;

    /// Removes a topic. Succeeds if it does not exist.
    fn remove_topic(&self, removal: TopicRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Declares a user.
    fn declare_user(
        &self,
        user: UserDeclaration,
        seen: Option<u64>,
    ) -> impl Future<Output = Result<UserView, AdminError>> + Send;

    /// Returns a page of users, or all of them. The read is linearizable, so a node without a quorum refuses.
    fn users_after(&self, after: UsersAfter) -> impl Future<Output = Result<UserList, AdminError>> + Send;

    /// Removes a user. Succeeds if it does not exist.
    fn remove_user(&self, removal: UserRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Creates the user with full permissions, or changes its password. There is only one such user, so the previous
    /// one is removed. The name of a declared user is refused with [`Reason::Owned`](crate::Reason::Owned), and nothing
    /// changes.
    fn put_user(&self, user: NewUser, seen: Option<u64>) -> impl Future<Output = Result<UserTaken, AdminError>> + Send;
}

/// The part of [`AdminPort`] for virtual hosts and policies. A node without a majority refuses every call.
pub trait VirtualHostPort {
    /// Returns all virtual hosts and their policies. The read is linearizable.
    fn virtual_hosts(&self) -> impl Future<Output = Result<Vec<VirtualHostView>, AdminError>> + Send;

    /// Replaces the managed settings and policies, and returns all virtual hosts as they are then.
    fn declare_virtual_hosts(
        &self,
        set: VirtualHostSet,
        seen: Option<u64>,
    ) -> impl Future<Output = Result<Vec<VirtualHostView>, AdminError>> + Send;

    /// Creates a virtual host, or replaces its settings.
    fn put_virtual_host(&self, host: VirtualHost) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Deletes a virtual host with everything in it. Succeeds if it does not exist.
    fn remove_virtual_host(&self, removal: VirtualHostRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Creates or replaces a policy.
    fn put_policy(&self, policy: PolicyDeclaration) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Deletes a policy. Succeeds if it does not exist.
    fn remove_policy(&self, removal: PolicyRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Returns a queue with its effective attributes and its policies.
    fn queue(&self, lookup: QueueLookup) -> impl Future<Output = Result<QueueView, AdminError>> + Send;
}
