//! The routes of the admin API. All but the probes require `Authorization: Bearer <token>`.
//!
//! A successful response is JSON with status 200, or 204 if it has no content. Every other response is an
//! [`AdminError`](crate::AdminError) as JSON, with the status from [`Reason::http_status`](crate::Reason::http_status).

/// `GET`, no token: the process runs. 200 with `ok`.
pub const LIVEZ: &str = "/livez";

/// `GET`, no token: the node serves clients. 200 with `ok`, or 503 with a sentence that says why not.
pub const READYZ: &str = "/readyz";

/// `GET`: [`NodeStatus`](crate::NodeStatus).
pub const NODE: &str = "/admin/v1/node";

/// `GET`: [`ClusterStatus`](crate::ClusterStatus).
pub const CLUSTER: &str = "/admin/v1/cluster";

/// `POST` a [`Formation`](crate::Formation): 204.
pub const FORM: &str = "/admin/v1/form";

/// `GET`: [`Safety`](crate::Safety).
pub const SAFE_TO_STOP: &str = "/admin/v1/safe-to-stop";

/// `POST`, without a body: 204 when done, or 503 if not done after 20 seconds.
pub const HAND_OVER: &str = "/admin/v1/hand-over";

/// `PUT` a [`Draining`](crate::Draining): 204, as soon as it is decided.
pub const DRAINING: &str = "/admin/v1/draining";

/// `PUT` a [`ZoneOfNode`](crate::ZoneOfNode): 204, as soon as it is known.
pub const ZONE: &str = "/admin/v1/zone";

/// `DELETE` with a [`NodeRemoval`](crate::NodeRemoval) as its body: 204.
pub const NODES: &str = "/admin/v1/nodes";

/// `DELETE` with a [`ShardRemoval`](crate::ShardRemoval) as its body: [`ShardLoss`](crate::ShardLoss).
pub const SHARDS: &str = "/admin/v1/shards";

/// `POST` a [`RecoveryRequest`](crate::RecoveryRequest): [`RecoveryView`](crate::RecoveryView).
pub const RECOVERY: &str = "/admin/v1/recovery";

/// `POST` a [`BackupRequest`](crate::BackupRequest): [`BackupView`](crate::BackupView), as soon as it is begun. `DELETE` with a
/// [`BackupRemoval`](crate::BackupRemoval) as its body: 204.
pub const BACKUP: &str = "/admin/v1/backup";

/// `GET`: [`CatalogueView`](crate::CatalogueView). A `PUT` to the topic and user routes may include it: see
/// [`AsSeen`](crate::AsSeen).
pub const CATALOGUE: &str = "/admin/v1/catalogue";

/// `PUT` a [`TopicDeclaration`](crate::TopicDeclaration): [`TopicView`](crate::TopicView). `DELETE` with a
/// [`TopicRemoval`](crate::TopicRemoval) as its body: 204.
pub const TOPIC: &str = "/admin/v1/topic";

/// `GET`: [`TopicList`](crate::TopicList).
pub const TOPICS: &str = "/admin/v1/topics";

/// `POST` a [`TopicsAfter`](crate::TopicsAfter): a page of a [`TopicList`](crate::TopicList), after waiting up to five
/// seconds for a new version.
pub const TOPICS_AFTER: &str = "/admin/v1/topics/after";

/// `PUT` a [`UserDeclaration`](crate::UserDeclaration): [`UserView`](crate::UserView). `DELETE` with a
/// [`UserRemoval`](crate::UserRemoval) as its body: 204.
pub const USER: &str = "/admin/v1/user";

/// `GET`: a list of [`UserView`](crate::UserView). `PUT` a [`NewUser`](crate::NewUser), which becomes the user with
/// full permissions: a [`UserTaken`](crate::UserTaken), or 204 from an earlier build.
pub const USERS: &str = "/admin/v1/users";

/// `POST` a [`UsersAfter`](crate::UsersAfter): a [`UserList`](crate::UserList).
pub const USERS_AFTER: &str = "/admin/v1/users/after";

/// `GET`: a list of [`VirtualHostView`](crate::VirtualHostView). `PUT` a [`VirtualHostSet`](crate::VirtualHostSet): the same.
pub const VIRTUAL_HOSTS: &str = "/admin/v1/virtual-hosts";

/// `PUT` a [`VirtualHost`](crate::VirtualHost): 204. `DELETE` with a [`VirtualHostRemoval`](crate::VirtualHostRemoval) as its
/// body: 204.
pub const VIRTUAL_HOST: &str = "/admin/v1/virtual-host";

/// `PUT` a [`PolicyDeclaration`](crate::PolicyDeclaration): 204. `DELETE` with a [`PolicyRemoval`](crate::PolicyRemoval) as its
/// body: 204.
pub const POLICY: &str = "/admin/v1/policy";

/// `POST` a [`QueueLookup`](crate::QueueLookup): [`QueueView`](crate::QueueView).
pub const QUEUE: &str = "/admin/v1/queue";
