//! What `management` serves by HTTP, and a node answers.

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
    /// What this node says of itself. Never refused.
    fn node(&self) -> NodeStatus;

    /// Whether it serves clients (`GET /readyz`).
    fn ready(&self) -> bool;

    /// What its cluster looks like from here.
    fn cluster(&self) -> impl Future<Output = Result<ClusterStatus, AdminError>> + Send;

    /// Forms the cluster.
    fn form(&self, formation: Formation) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Whether this node may stop now.
    fn safe_to_stop(&self) -> impl Future<Output = Result<Safety, AdminError>> + Send;

    /// Gives all that this node leads to others; until it is started again, it gets only what a leader cannot keep. What no
    /// other can lead now stays here. Returns when done; after 20 seconds it fails as unavailable, and can be asked again.
    fn hand_over(&self) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Empties a node, or lets it have its share again; returns when that is decided.
    fn drain(&self, draining: Draining) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Notes where a node is, and has shards spread by that; returns when that is decided.
    fn set_zone(&self, zone: ZoneOfNode) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Takes a node that was emptied out of the cluster; success where it is not there.
    fn remove_node(&self, removal: NodeRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Gives up a shard of which no majority can come back, or says what its queues would go on with.
    fn give_up_shard(&self, removal: ShardRemoval) -> impl Future<Output = Result<ShardLoss, AdminError>> + Send;

    /// Has a cluster that lost most of its volumes go on with what this node has, or says what that is.
    fn recover(&self, request: RecoveryRequest) -> impl Future<Output = Result<RecoveryView, AdminError>> + Send;

    /// Makes a backup, or says how far it is.
    fn back_up(&self, request: BackupRequest) -> impl Future<Output = Result<BackupView, AdminError>> + Send;

    /// Removes a backup, and what no other needs; success where it is not there.
    fn remove_backup(&self, removal: BackupRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// How far the catalogue is; refused by a node without a majority. Declarations name that as [`seen`](crate::AsSeen::seen).
    fn catalogue(&self) -> impl Future<Output = Result<CatalogueView, AdminError>> + Send;

    /// Declares a topic.
    fn declare_topic(
        &self,
        topic: TopicDeclaration,
        seen: Option<u64>,
    ) -> impl Future<Output = Result<TopicView, AdminError>> + Send;

    /// All topics, with every change that was answered before; refused by a node without a majority.
    fn topics(&self) -> impl Future<Output = Result<TopicList, AdminError>> + Send;

    /// A part of the topics, as soon as all of them are of another version; after five seconds at most. Refused as
    /// [`AdminPort::topics`] is.
    fn topics_after(&self, after: TopicsAfter) -> impl Future<Output = Result<TopicList, AdminError>> + Send;

    /// Removes a topic; success where it is not there.
    fn remove_topic(&self, removal: TopicRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Declares a user.
    fn declare_user(
        &self,
        user: UserDeclaration,
        seen: Option<u64>,
    ) -> impl Future<Output = Result<UserView, AdminError>> + Send;

    /// A part of the users, or all of them, with every change that was answered before; refused by a node without a majority.
    fn users_after(&self, after: UsersAfter) -> impl Future<Output = Result<UserList, AdminError>> + Send;

    /// Removes a user; success where it is not there.
    fn remove_user(&self, removal: UserRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Makes the user that may do everything, or gives it a new password. There is one: the one before it goes. The name of
    /// a declared user is refused with [`Reason::Owned`](crate::Reason::Owned), and nothing changes.
    fn put_user(&self, user: NewUser, seen: Option<u64>) -> impl Future<Output = Result<UserTaken, AdminError>> + Send;
}

/// The part of [`AdminPort`] for virtual hosts and policies. A node without a majority refuses every call.
pub trait VirtualHostPort {
    /// Returns all virtual hosts and their policies, with every change that was answered before.
    fn virtual_hosts(&self) -> impl Future<Output = Result<Vec<VirtualHostView>, AdminError>> + Send;

    /// Replaces the managed settings and policies, and returns all virtual hosts as they are then.
    fn declare_virtual_hosts(
        &self,
        set: VirtualHostSet,
        seen: Option<u64>,
    ) -> impl Future<Output = Result<Vec<VirtualHostView>, AdminError>> + Send;

    /// Creates a virtual host, or replaces its settings.
    fn put_virtual_host(&self, host: VirtualHost) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Deletes a virtual host with all that is in it; succeeds where it does not exist.
    fn remove_virtual_host(&self, removal: VirtualHostRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Creates or replaces a policy.
    fn put_policy(&self, policy: PolicyDeclaration) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Deletes a policy; succeeds where it does not exist.
    fn remove_policy(&self, removal: PolicyRemoval) -> impl Future<Output = Result<(), AdminError>> + Send;

    /// Returns a queue with its effective attributes and its policies.
    fn queue(&self, lookup: QueueLookup) -> impl Future<Output = Result<QueueView, AdminError>> + Send;
}
