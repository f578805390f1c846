//! The overview, nodes, the cluster's name and feature flags.

use ferrymq_overseer::{Change, Error, Node, Result, Scope};
use serde_json::Value;

use super::{Call, Reply, list::short, no_content, not_found, rates::History};
use crate::{
    Settings,
    definitions::{merge, object},
};

const CLUSTER_NAME: &str = "cluster_name";
const EXCHANGE_TYPES: [&str; 5] = ["direct", "fanout", "headers", "topic", "x-delayed-message"];
/// The plugins whose work FerryMQ does. Tools look for them by name.
const PLUGINS: [&str; 3] = ["rabbitmq_delayed_message_exchange", "rabbitmq_management", "rabbitmq_prometheus"];
/// Those of RabbitMQ's feature flags that stand for something that FerryMQ has.
const FEATURE_FLAGS: [(&str, &str); 6] = [
    ("detailed_queues_endpoint", "GET /api/queues/detailed lists queues"),
    ("implicit_default_bindings", "Every queue is bound to the default exchange"),
    ("quorum_queue", "Queues can have the type quorum"),
    ("stream_queue", "Queues can have the type stream"),
    ("user_limits", "Users can have limits"),
    ("virtual_host_metadata", "Virtual hosts have a description and tags"),
];

/// Returns the fields that say which broker this is, and which RabbitMQ it behaves like.
pub(super) fn product(settings: &Settings) -> Value {
    object! {
        "rabbitmq_version": &*settings.rabbitmq_version,
        "product_name": "FerryMQ",
        "product_version": &*settings.version,
    }
}

/// Returns the cluster's name and its tags.
async fn identity(call: &Call) -> Result<(Value, Value)> {
    let mut all = call.access.global_parameters().await?;
    let name =
        all.remove(CLUSTER_NAME).filter(Value::is_string).unwrap_or_else(|| call.settings.cluster.clone().into());
    Ok((name, all.remove("cluster_tags").filter(Value::is_object).unwrap_or_else(|| object! {})))
}

pub(super) async fn overview(call: &Call) -> Reply {
    let (cluster, totals, (name, tags)) =
        futures::future::try_join3(call.access.health(), call.access.totals(&Scope::All), identity(call)).await?;
    let history = History::new(&call.query, totals.samples)?;
    let mut listeners = Vec::new();
    for node in cluster.nodes {
        listeners.extend(node.figures.into_iter().flat_map(|it| it.listeners).map(|it| {
            object! { "node": &*node.name, "protocol": it.protocol, "ip_address": it.ip_address, "port": it.port }
        }));
    }
    let overview = object! {
        "cluster_name": name,
        "cluster_tags": tags,
        "node": cluster.node,
        "node_tags": object! {},
        "management_version": &*call.settings.rabbitmq_version,
        "erlang_version": "",
        "erlang_full_version": "",
        "rates_mode": "basic",
        "disable_stats": false,
        "enable_queue_totals": true,
        "statistics_db_event_queue": 0,
        "exchange_types": Value::from_iter(EXCHANGE_TYPES.map(|name| object! { "name": name, "enabled": true })),
        "listeners": listeners,
        "contexts": Vec::<Value>::new(),
        "object_totals": object! {
            "queues": totals.queues,
            "exchanges": totals.exchanges,
            "connections": totals.clients.connections,
            "channels": totals.clients.channels,
            "consumers": totals.clients.consumers,
        },
        "queue_totals": totals.ready.zip(totals.unacknowledged).map(|(ready, held)| history.lengths(ready, held)),
        "message_stats": history.message_stats(&totals.traffic),
    };
    call.show(merge(overview, product(&call.settings)))
}

pub(super) async fn name(call: &Call) -> Reply {
    let (name, _) = identity(call).await?;
    call.show(object! { "name": name })
}

pub(super) async fn put_name(call: &Call) -> Reply {
    let value = Some(call.entry()?.required("name")?.into());
    call.set(Change::SetGlobalParameter { name: CLUSTER_NAME.to_owned(), value }).await
}

fn node_row(node: Node, settings: &Settings) -> Value {
    let row = object! {
        "name": node.name,
        "type": "disc",
        "running": node.figures.is_some(),
        "being_drained": node.draining,
        "product_version": node.version,
        "ferrymq_zone": node.zone,
    };
    let row = merge(product(settings), row);
    let Some(figures) = node.figures else { return row };
    // rabbitmqadmin reads these into 32 bits.
    let capped = |number: u64| number.min(u32::MAX.into());
    let more = object! {
        "os_pid": figures.process_id.to_string(),
        "uptime": capped(figures.uptime),
        "fd_total": figures.descriptor_limit.map(capped),
        "processors": figures.processors,
        // There are no Erlang processes, but clients insist on their numbers.
        "proc_total": 0,
        "run_queue": 0,
        "mem_used": figures.memory_used,
        "mem_limit": figures.memory_limit.min(i64::MAX as u64),
        "mem_alarm": figures.memory_alarm,
        "disk_free": figures.disk_free,
        "disk_free_limit": figures.disk_free_limit,
        "disk_free_alarm": figures.disk_alarm,
        "rates_mode": "basic",
        "enabled_plugins": PLUGINS.to_vec(),
        "partitions": Vec::<Value>::new(),
    };
    merge(more, row)
}

async fn named_node(call: &Call) -> Result<Node> {
    call.access.cluster().await?.nodes.into_iter().find(|node| node.name == call.part("node")).ok_or_else(not_found)
}

pub(super) async fn nodes(call: &Call) -> Reply {
    short(call, call.access.cluster().await?.nodes.into_iter().map(|it| node_row(it, &call.settings)).collect())
}

pub(super) async fn node(call: &Call) -> Reply {
    call.show(node_row(named_node(call).await?, &call.settings))
}

pub(super) async fn memory(call: &Call) -> Reply {
    named_node(call).await?;
    call.show(object! { "memory": "not_available" })
}

pub(super) async fn auth(call: &Call) -> Reply {
    call.show(object! { "oauth_enabled": false })
}

pub(super) async fn auth_attempts(call: &Call) -> Reply {
    let Node { name, figures, .. } = named_node(call).await?;
    let figures = figures.ok_or_else(|| Error::Unavailable(format!("broker {name} does not answer; try again")))?;
    let row = object! {
        "protocol": "amqp091",
        "auth_attempts": figures.logins.saturating_add(figures.logins_refused),
        "auth_attempts_failed": figures.logins_refused,
        "auth_attempts_succeeded": figures.logins,
    };
    short(call, vec![row])
}

pub(super) async fn feature_flags(call: &Call) -> Reply {
    let fixed = object! { "state": "enabled", "stability": "required", "provided_by": "rabbit", "doc_url": "" };
    let rows = FEATURE_FLAGS.iter().map(|&(name, text)| merge(fixed.clone(), object! { "name": name, "desc": text }));
    short(call, rows.collect())
}

pub(super) async fn enable_feature_flag(call: &Call) -> Reply {
    if FEATURE_FLAGS.iter().all(|(name, _)| *name != call.part("name")) {
        return Err(Error::Invalid("FerryMQ has no such feature flag; GET /api/feature-flags lists them".to_owned()));
    }
    no_content()
}

/// Has nothing to start, because the brokers spread their leaders all the time.
pub(super) async fn rebalance(_: &Call) -> Reply {
    no_content()
}
