//! The main fields of the bodies of requests and responses, for OpenAPI.

/// The name of an object, and its fields as `name:type`. A field without a type is a string.
pub(super) struct Shape(pub(super) &'static str, pub(super) &'static str);

/// What a body has.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Empty,
    One(&'static Shape),
    Array(&'static Shape),
    /// An array, or a page of it.
    List(&'static Shape),
    /// Always the error 501.
    Refused,
}

pub(super) const ERROR: Shape = Shape("Error", "error reason");
pub(super) const PAGE: Shape = Shape(
    "Page",
    "page:integer page_size:integer page_count:integer item_count:integer filtered_count:integer \
     total_count:integer",
);
pub(super) const NAMED: Shape = Shape("Named", "name");
pub(super) const OPENAPI: Shape = Shape("Openapi", "openapi info:object paths:object components:object");
pub(super) const TICKET: Shape = Shape("Ticket", "ticket");
pub(super) const HEALTH: Shape = Shape("Health", "status reason");
pub(super) const OVERVIEW: Shape = Shape(
    "Overview",
    "cluster_name cluster_tags:object node rabbitmq_version product_name product_version disable_stats:boolean \
     exchange_types:object[] listeners:object[] object_totals:object queue_totals:object message_stats:object",
);
pub(super) const NODE: Shape = Shape(
    "Node",
    "name running:boolean being_drained:boolean os_pid uptime:integer fd_total:integer processors:integer \
     mem_used:integer mem_limit:integer mem_alarm:boolean disk_free:integer disk_free_limit:integer \
     disk_free_alarm:boolean enabled_plugins:string[] rabbitmq_version product_version ferrymq_zone",
);
pub(super) const MEMORY: Shape = Shape("Memory", "memory");
pub(super) const AUTH: Shape = Shape("Auth", "oauth_enabled:boolean");
pub(super) const AUTH_ATTEMPTS: Shape = Shape(
    "AuthAttempts",
    "protocol auth_attempts:integer auth_attempts_failed:integer auth_attempts_succeeded:integer",
);
pub(super) const FEATURE_FLAG: Shape = Shape("FeatureFlag", "name desc state stability provided_by doc_url");
pub(super) const DEFINITIONS: Shape = Shape(
    "Definitions",
    "rabbitmq_version users:object[] vhosts:object[] permissions:object[] topic_permissions:object[] \
     global_parameters:object[] parameters:object[] policies:object[] queues:object[] exchanges:object[] \
     bindings:object[]",
);
pub(super) const SKIPPED: Shape = Shape("Skipped", "skipped_count:integer skipped:string[]");
pub(super) const QUEUE: Shape = Shape(
    "Queue",
    "name vhost type durable:boolean auto_delete:boolean exclusive:boolean arguments:object state node leader \
     members:string[] online:string[] policy operator_policy effective_policy_definition:object delivery_limit:any \
     messages:integer messages_ready:integer messages_unacknowledged:integer message_bytes:integer \
     message_stats:object consumers:integer consumer_details:object[] ferrymq_owner",
);
pub(super) const NEW_QUEUE: Shape = Shape("NewQueue", "durable:boolean auto_delete:boolean arguments:object");
pub(super) const EXCHANGE: Shape = Shape(
    "Exchange",
    "name vhost type durable:boolean auto_delete:boolean internal:boolean arguments:object policy ferrymq_owner",
);
pub(super) const NEW_EXCHANGE: Shape =
    Shape("NewExchange", "type durable:boolean auto_delete:boolean internal:boolean arguments:object");
pub(super) const BINDING: Shape =
    Shape("Binding", "vhost source destination destination_type routing_key arguments:object properties_key");
pub(super) const NEW_BINDING: Shape = Shape("NewBinding", "routing_key arguments:object");
pub(super) const MESSAGE: Shape = Shape(
    "Message",
    "payload payload_encoding payload_bytes:integer properties:object message_count:integer redelivered:boolean \
     exchange routing_key",
);
pub(super) const NEW_MESSAGE: Shape = Shape("NewMessage", "routing_key properties:object payload payload_encoding");
pub(super) const GET_MESSAGES: Shape = Shape("GetMessages", "count:integer ackmode encoding truncate:integer");
pub(super) const ROUTED: Shape = Shape("Routed", "routed:boolean");
pub(super) const CONNECTION: Shape = Shape(
    "Connection",
    "name node vhost user user_provided_name state protocol host port:integer peer_host peer_port:integer \
     ssl:boolean connected_at:integer client_properties:object timeout:integer frame_max:integer \
     channel_max:integer channels:integer recv_oct:integer send_oct:integer",
);
pub(super) const CHANNEL: Shape = Shape(
    "Channel",
    "name number:integer node vhost user state confirm:boolean transactional:boolean prefetch_count:integer \
     consumer_count:integer messages_unacknowledged:integer messages_unconfirmed:integer message_stats:object \
     connection_details:object consumer_details:object[]",
);
pub(super) const CONSUMER: Shape = Shape(
    "Consumer",
    "consumer_tag active:boolean activity_status ack_required:boolean prefetch_count:integer exclusive:boolean \
     arguments:object consumer_timeout:integer queue:object channel_details:object",
);
pub(super) const VIRTUAL_HOST: Shape =
    Shape("VirtualHost", "name description tags:string[] default_queue_type tracing:boolean metadata:object");
pub(super) const HOST_LIMITS: Shape = Shape("HostLimits", "vhost value:object");
pub(super) const USER_LIMITS: Shape = Shape("UserLimits", "user value:object");
pub(super) const LIMIT: Shape = Shape("Limit", "value:integer");
pub(super) const USER: Shape =
    Shape("User", "name tags:string[] password_hash hashing_algorithm limits:object ferrymq_owner");
pub(super) const NEW_USER: Shape = Shape("NewUser", "tags:string[] password password_hash hashing_algorithm");
pub(super) const USER_NAMES: Shape = Shape("UserNames", "users:string[]");
pub(super) const PERMISSION: Shape = Shape("Permission", "user vhost configure write read");
pub(super) const TOPIC_PERMISSION: Shape = Shape("TopicPermission", "user vhost exchange write read");
pub(super) const POLICY: Shape = Shape("Policy", "name vhost pattern apply-to priority:integer definition:object");
pub(super) const PARAMETER: Shape = Shape("Parameter", "component vhost name value:object");
pub(super) const GLOBAL_PARAMETER: Shape = Shape("GlobalParameter", "name value:any");
