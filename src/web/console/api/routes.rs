//! The table of routes. A request takes the first one that matches.

use ferrymq_overseer::Role;

use super::{
    Call, Reply, bindings, clients, cluster, definitions, exchanges, health, list, messages, not_found,
    not_implemented, openapi, policies, queues,
    route::Route,
    shapes::{
        Content::{Array, Empty, List, One, Refused},
        *,
    },
    users, vhosts,
};
use crate::definitions::read::{NO_FEDERATION, NO_SHOVELS};

pub(super) const NO_TRACING: &str = "FerryMQ does not trace messages; look into a queue in the console";
const SAMPLES: &str = "msg_rates_age:integer msg_rates_incr:integer lengths_age:integer lengths_incr:integer";

macro_rules! routes {
    (@query) => { "" };
    (@query $query:expr) => { $query };
    ($(
        $method:ident $($path:literal)+: $summary:literal,
        $role:ident, $request:expr => $response:expr, $handler:path $(, $query:expr)?;
    )*) => {
        &[$(Route {
            method: stringify!($method),
            paths: &[$($path),+],
            role: Role::$role,
            summary: $summary,
            request: $request,
            response: $response,
            query: routes!(@query $($query)?),
            handler: |call| Box::pin($handler(call)),
        }),*]
    };
}

pub(super) static ROUTES: &[Route] = routes! {
    GET "overview": "Shows totals, rates and listeners",
        Management, Empty => One(&OVERVIEW), cluster::overview, SAMPLES;
    GET "whoami": "Shows the user of the request",
        Management, Empty => One(&USER), users::whoami;
    GET "openapi.json": "Describes this API",
        Management, Empty => One(&OPENAPI), openapi::get;
    // The guard answers this itself, because it keeps the tickets.
    POST "console-tickets": "Issues a ticket for `/login?ticket=`, valid once, for a minute, at this broker",
        Management, Empty => One(&TICKET), absent;
    GET "cluster-name": "Shows the cluster's name",
        Management, Empty => One(&NAMED), cluster::name;
    PUT "cluster-name": "Sets the name that this API reports",
        Administrator, One(&NAMED) => Empty, cluster::put_name;
    GET "nodes": "Lists brokers",
        Monitoring, Empty => List(&NODE), cluster::nodes;
    GET "nodes/{node}": "Shows a broker",
        Monitoring, Empty => One(&NODE), cluster::node;
    GET "nodes/{node}/memory" "nodes/{node}/memory/relative": "Answers `not_available`",
        Monitoring, Empty => One(&MEMORY), cluster::memory;
    GET "auth": "Says that OAuth is off",
        Management, Empty => One(&AUTH), cluster::auth;
    GET "auth/attempts/{node}": "Counts a broker's logins",
        Monitoring, Empty => List(&AUTH_ATTEMPTS), cluster::auth_attempts;
    GET "feature-flags": "Lists feature flags",
        Management, Empty => List(&FEATURE_FLAG), cluster::feature_flags;
    PUT "feature-flags/{name}/enable": "Does nothing: all flags are enabled",
        Administrator, Empty => Empty, cluster::enable_feature_flag;
    POST "rebalance/queues": "Does nothing: leaders are balanced automatically",
        Administrator, Empty => Empty, cluster::rebalance;
    GET "definitions" "definitions/{vhost}": "Exports definitions",
        Administrator, Empty => One(&DEFINITIONS), definitions::export, "download";
    POST "definitions" "definitions/{vhost}": "Imports definitions; answers 204 if nothing is skipped",
        Administrator, One(&DEFINITIONS) => One(&SKIPPED), definitions::import, "skip";

    GET "queues" "queues/detailed" "queues/{vhost}": "Lists queues",
        Management, Empty => List(&QUEUE), queues::list, "disable_stats:boolean enable_queue_totals:boolean";
    GET "queues/{vhost}/{queue}": "Shows a queue and its consumers",
        Management, Empty => One(&QUEUE), queues::get, SAMPLES;
    PUT "queues/{vhost}/{queue}": "Declares a queue",
        Management, One(&NEW_QUEUE) => Empty, queues::put;
    DELETE "queues/{vhost}/{queue}": "Deletes a queue",
        Management, Empty => Empty, queues::delete, "if-empty:boolean if-unused:boolean";
    DELETE "queues/{vhost}/{queue}/contents": "Purges a queue",
        Management, Empty => Empty, queues::purge;
    POST "queues/{vhost}/{queue}/get": "Reads or removes messages",
        Management, One(&GET_MESSAGES) => Array(&MESSAGE), messages::get;
    GET "exchanges" "exchanges/{vhost}": "Lists exchanges",
        Management, Empty => List(&EXCHANGE), exchanges::list;
    GET "exchanges/{vhost}/{exchange}": "Shows an exchange",
        Management, Empty => One(&EXCHANGE), exchanges::get;
    PUT "exchanges/{vhost}/{exchange}": "Declares an exchange",
        Management, One(&NEW_EXCHANGE) => Empty, exchanges::put;
    DELETE "exchanges/{vhost}/{exchange}": "Deletes an exchange",
        Management, Empty => Empty, exchanges::delete, "if-unused:boolean";
    POST "exchanges/{vhost}/{exchange}/publish": "Publishes a message and waits for its confirm",
        Management, One(&NEW_MESSAGE) => One(&ROUTED), messages::publish;
    GET "bindings" "bindings/{vhost}" "queues/{vhost}/{queue}/bindings": "Lists bindings",
        Management, Empty => List(&BINDING), bindings::list;
    GET "exchanges/{vhost}/{source}/bindings/source" "exchanges/{vhost}/{destination}/bindings/destination":
        "Lists the bindings of an exchange",
        Management, Empty => List(&BINDING), bindings::list;
    GET "bindings/{vhost}/e/{source}/q/{queue}" "bindings/{vhost}/e/{source}/e/{destination}":
        "Lists the bindings between two ends",
        Management, Empty => List(&BINDING), bindings::list;
    POST "bindings/{vhost}/e/{source}/q/{queue}" "bindings/{vhost}/e/{source}/e/{destination}":
        "Adds a binding; `Location` ends with its key",
        Management, One(&NEW_BINDING) => Empty, bindings::post;
    GET "bindings/{vhost}/e/{source}/q/{queue}/{key}" "bindings/{vhost}/e/{source}/e/{destination}/{key}":
        "Shows a binding by its `properties_key`",
        Management, Empty => One(&BINDING), bindings::get;
    DELETE "bindings/{vhost}/e/{source}/q/{queue}/{key}" "bindings/{vhost}/e/{source}/e/{destination}/{key}":
        "Removes a binding",
        Management, Empty => Empty, bindings::delete;

    GET "connections" "connections/username/{user}" "vhosts/{vhost}/connections": "Lists connections",
        Management, Empty => List(&CONNECTION), clients::connections;
    GET "connections/{connection}": "Shows a connection",
        Management, Empty => One(&CONNECTION), clients::connection;
    DELETE "connections/{connection}" "connections/username/{user}":
        "Closes connections, with the reason in `X-Reason`",
        Management, Empty => Empty, clients::close;
    GET "channels" "connections/{connection}/channels" "vhosts/{vhost}/channels": "Lists channels",
        Management, Empty => List(&CHANNEL), clients::channels;
    GET "channels/{channel}": "Shows a channel",
        Management, Empty => One(&CHANNEL), clients::channel;
    GET "consumers" "consumers/{vhost}": "Lists consumers",
        Management, Empty => List(&CONSUMER), clients::consumers;

    GET "vhosts": "Lists virtual hosts",
        Management, Empty => List(&VIRTUAL_HOST), vhosts::list;
    GET "vhosts/{vhost}": "Shows a virtual host",
        Management, Empty => One(&VIRTUAL_HOST), vhosts::get;
    PUT "vhosts/{vhost}": "Creates or updates a virtual host",
        Administrator, One(&VIRTUAL_HOST) => Empty, vhosts::put;
    DELETE "vhosts/{vhost}": "Deletes a virtual host with its messages",
        Administrator, Empty => Empty, vhosts::delete;
    GET "vhost-limits" "vhost-limits/{vhost}": "Lists the limits of virtual hosts",
        Management, Empty => List(&HOST_LIMITS), vhosts::limits;
    PUT "vhost-limits/{vhost}/{limit}": "Sets `max-connections` or `max-queues`",
        Administrator, One(&LIMIT) => Empty, vhosts::put_limit;
    DELETE "vhost-limits/{vhost}/{limit}": "Removes a limit",
        Administrator, Empty => Empty, vhosts::delete_limit;

    GET "users": "Lists users",
        Administrator, Empty => List(&USER), users::list;
    GET "users/without-permissions": "Lists users without permissions",
        Administrator, Empty => Array(&USER), users::without_permissions;
    POST "users/bulk-delete": "Deletes users",
        Administrator, One(&USER_NAMES) => Empty, users::delete_many;
    GET "users/{user}": "Shows a user",
        Administrator, Empty => One(&USER), users::get;
    PUT "users/{user}": "Creates or updates a user",
        Administrator, One(&NEW_USER) => Empty, users::put;
    DELETE "users/{user}": "Deletes a user",
        Administrator, Empty => Empty, users::delete;
    GET "user-limits" "user-limits/{user}": "Lists the limits of users",
        Administrator, Empty => Array(&USER_LIMITS), users::limits;
    PUT "user-limits/{user}/{limit}": "Sets `max-connections` or `max-channels`",
        Administrator, One(&LIMIT) => Empty, users::put_limit;
    DELETE "user-limits/{user}/{limit}": "Removes a limit",
        Administrator, Empty => Empty, users::delete_limit;
    GET "permissions" "users/{user}/permissions" "vhosts/{vhost}/permissions": "Lists permissions",
        Administrator, Empty => Array(&PERMISSION), users::permissions;
    GET "permissions/{vhost}/{user}": "Shows permissions",
        Administrator, Empty => One(&PERMISSION), users::permission;
    PUT "permissions/{vhost}/{user}": "Sets permissions",
        Administrator, One(&PERMISSION) => Empty, users::put_permission;
    DELETE "permissions/{vhost}/{user}": "Removes permissions",
        Administrator, Empty => Empty, users::delete_permission;
    GET "topic-permissions" "topic-permissions/{vhost}/{user}" "users/{user}/topic-permissions"
        "vhosts/{vhost}/topic-permissions": "Lists topic permissions",
        Administrator, Empty => Array(&TOPIC_PERMISSION), users::topic_permissions;
    PUT "topic-permissions/{vhost}/{user}": "Sets a topic permission",
        Administrator, One(&TOPIC_PERMISSION) => Empty, users::put_topic_permission;
    DELETE "topic-permissions/{vhost}/{user}" "topic-permissions/{vhost}/{user}/{exchange}":
        "Removes topic permissions",
        Administrator, Empty => Empty, users::delete_topic_permission;

    GET "policies" "policies/{vhost}" "operator-policies" "operator-policies/{vhost}": "Lists policies",
        Management, Empty => List(&POLICY), policies::get;
    GET "policies/{vhost}/{name}" "operator-policies/{vhost}/{name}": "Shows a policy",
        Management, Empty => One(&POLICY), policies::get;
    PUT "policies/{vhost}/{name}": "Sets a policy",
        Policymaker, One(&POLICY) => Empty, policies::put;
    DELETE "policies/{vhost}/{name}": "Deletes a policy",
        Policymaker, Empty => Empty, policies::delete;
    PUT "operator-policies/{vhost}/{name}": "Sets an operator policy",
        Administrator, One(&POLICY) => Empty, policies::put;
    DELETE "operator-policies/{vhost}/{name}": "Deletes an operator policy",
        Administrator, Empty => Empty, policies::delete;
    GET "parameters" "parameters/{component}" "parameters/{component}/{vhost}": "Lists runtime parameters",
        Policymaker, Empty => List(&PARAMETER), policies::parameters;
    GET "parameters/{component}/{vhost}/{name}": "Shows a runtime parameter",
        Policymaker, Empty => One(&PARAMETER), policies::parameters;
    PUT "parameters/{component}/{vhost}/{name}":
        "Sets a parameter of `vhost-limits` or `operator_policy`; others answer 501",
        Administrator, One(&PARAMETER) => Empty, policies::put_parameter;
    DELETE "parameters/{component}/{vhost}/{name}": "Deletes a runtime parameter",
        Administrator, Empty => Empty, policies::delete_parameter;
    GET "global-parameters": "Lists global parameters",
        Policymaker, Empty => List(&GLOBAL_PARAMETER), policies::globals;
    GET "global-parameters/{name}": "Shows a global parameter",
        Policymaker, Empty => One(&GLOBAL_PARAMETER), policies::globals;
    PUT "global-parameters/{name}": "Sets a global parameter",
        Policymaker, One(&GLOBAL_PARAMETER) => Empty, policies::put_global;
    DELETE "global-parameters/{name}": "Deletes a global parameter",
        Policymaker, Empty => Empty, policies::delete_global;

    GET "health/checks/alarms": "Fails if any broker has an alarm",
        Management, Empty => One(&HEALTH), health::alarms;
    GET "health/checks/local-alarms": "Fails if this broker has an alarm",
        Management, Empty => One(&HEALTH), health::local_alarms;
    GET "health/checks/is-in-service" "health/checks/ready-to-serve-clients" "healthchecks/node":
        "Fails unless this broker serves clients",
        Management, Empty => One(&HEALTH), health::in_service;
    GET "health/checks/metadata-store/initialized" "health/checks/metadata-store/initialized/with-data":
        "Fails if the catalogue has no leader",
        Management, Empty => One(&HEALTH), health::metadata;
    GET "health/checks/virtual-hosts" "aliveness-test/{vhost}": "Fails if any shard has no leader",
        Management, Empty => One(&HEALTH), health::leaders;
    GET "health/checks/node-is-quorum-critical" "health/checks/node-is-mirror-sync-critical":
        "Fails if this broker may not stop",
        Management, Empty => One(&HEALTH), health::quorum_critical;
    GET "health/checks/port-listener/{port}": "Fails unless this broker listens on the port",
        Management, Empty => One(&HEALTH), health::port;
    GET "health/checks/protocol-listener/{protocols}": "Fails unless this broker listens for the protocols",
        Management, Empty => One(&HEALTH), health::protocol;
    GET "health/checks/certificate-expiration/{within}/{unit}":
        "Fails if a listener's certificate expires within that time",
        Management, Empty => One(&HEALTH), health::certificates;

    GET "shovels" "shovels/{vhost}" "federation-links" "federation-links/{vhost}" "traces" "traces/{vhost}"
        "trace-files" "extensions" "deprecated-features" "deprecated-features/used" "auth/attempts/{node}/source"
        "stream/connections" "stream/connections/{vhost}" "stream/publishers" "stream/publishers/{vhost}"
        "stream/consumers" "stream/consumers/{vhost}": "Lists nothing",
        Management, Empty => List(&NAMED), list::empty;
    DELETE "shovels/vhost/{vhost}/{name}" "shovels/vhost/{vhost}/{name}/restart": "Answers 501",
        Management, Empty => Refused, no_shovels;
    DELETE "federation-links/vhost/{vhost}/{id}/{node}/restart": "Answers 501",
        Management, Empty => Refused, no_federation;
    PUT "traces/{vhost}/{name}": "Answers 501",
        Management, Empty => Refused, no_tracing;
    DELETE "traces/{vhost}/{name}" "trace-files/{name}": "Answers 501",
        Management, Empty => Refused, no_tracing;
    POST "queues/quorum/{vhost}/{queue}/replicas/add" "queues/quorum/replicas/on/{node}/grow"
        "queues/{vhost}/{queue}/actions": "Answers 501",
        Management, Empty => Refused, no_replicas;
    DELETE "queues/quorum/{vhost}/{queue}/replicas/delete" "queues/quorum/replicas/on/{node}/shrink": "Answers 501",
        Management, Empty => Refused, no_replicas;
    DELETE "reset" "reset/{node}" "auth/attempts/{node}" "auth/attempts/{node}/source": "Answers 501",
        Management, Empty => Refused, no_reset;
    POST "vhosts/{vhost}/deletion/protection": "Answers 501",
        Management, Empty => Refused, no_protection;
    DELETE "vhosts/{vhost}/deletion/protection": "Answers 501",
        Management, Empty => Refused, no_protection;
};

async fn absent(_: &Call) -> Reply {
    Err(not_found())
}

async fn no_shovels(_: &Call) -> Reply {
    not_implemented(NO_SHOVELS)
}

async fn no_federation(_: &Call) -> Reply {
    not_implemented(NO_FEDERATION)
}

async fn no_tracing(_: &Call) -> Reply {
    not_implemented(NO_TRACING)
}

async fn no_replicas(_: &Call) -> Reply {
    not_implemented("FerryMQ places and synchronises replicas itself; set the number of mirrors instead")
}

async fn no_reset(_: &Call) -> Reply {
    not_implemented("FerryMQ has no statistics database, so there is nothing to reset")
}

async fn no_protection(_: &Call) -> Reply {
    not_implemented("FerryMQ has no such protection; declare the virtual host in the cluster's spec instead")
}
