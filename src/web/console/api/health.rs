//! Health checks. They answer 200 with `"status":"ok"`, or 503 with `"status":"failed"` and a reason.

use axum::http::StatusCode;
use ferrymq_overseer::{Cluster, Error, Node, NodeFigures, Result, now};
use serde_json::Value;

use super::{Call, Reply, json};
use crate::definitions::{Entry, merge, object};

const DAY: u64 = 24 * 60 * 60 * 1000;

/// Runs a check, which returns the fields of the answer. It has failed if they include a `reason`.
async fn check(call: &Call, judge: fn(&Call, &Cluster) -> Result<Value>) -> Reply {
    let fields = match call.access.health().await.and_then(|cluster| judge(call, &cluster)) {
        Err(Error::Unavailable(why)) => object! { "reason": why },
        other => other?,
    };
    let (code, status) = match fields.get("reason") {
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "failed"),
        None => (StatusCode::OK, "ok"),
    };
    Ok(json(code, &merge(object! { "status": status }, fields)))
}

/// Returns the broker that answers.
fn local(cluster: &Cluster) -> Result<(&Node, &NodeFigures)> {
    let node = cluster.nodes.iter().find(|node| node.name == cluster.node);
    let found = node.and_then(|node| Some((node, node.figures.as_ref()?)));
    found.ok_or_else(|| Error::Unavailable("this broker has not joined its cluster".to_owned()))
}

fn alarms_of(nodes: &[Node]) -> Option<Value> {
    let mut alarms = Vec::new();
    for (node, figures) in nodes.iter().filter_map(|node| Some((node, node.figures.as_ref()?))) {
        for (resource, is_raised) in [("memory", figures.memory_alarm), ("disk", figures.disk_alarm)] {
            alarms.extend(is_raised.then(|| object! { "node": &*node.name, "resource": resource }));
        }
    }
    (!alarms.is_empty()).then(|| object! { "reason": "resource alarms are in effect", "alarms": alarms })
}

pub(super) async fn alarms(call: &Call) -> Reply {
    check(call, |_, cluster| {
        Ok(alarms_of(&cluster.nodes).unwrap_or_else(|| object! { "reason": cluster.publishers_blocked.clone() }))
    })
    .await
}

pub(super) async fn local_alarms(call: &Call) -> Reply {
    check(call, |_, cluster| Ok(alarms_of(std::slice::from_ref(local(cluster)?.0)).into())).await
}

pub(super) async fn in_service(call: &Call) -> Reply {
    check(call, |_, cluster| {
        Ok(object! { "reason": (!local(cluster)?.1.serves).then_some("this broker does not serve clients") })
    })
    .await
}

pub(super) async fn metadata(call: &Call) -> Reply {
    check(call, |_, cluster| {
        let is_led = cluster.shards.iter().any(|shard| shard.number == 0 && shard.leader.is_some());
        Ok(object! { "reason": (!is_led).then_some("the catalogue has no leader") })
    })
    .await
}

pub(super) async fn leaders(call: &Call) -> Reply {
    call.scope().await?;
    check(call, |_, cluster| {
        local(cluster)?;
        let shard = cluster.shards.iter().find(|shard| shard.leader.is_none());
        Ok(object! { "reason": shard.map(|shard| format!("shard {} has no leader", shard.number)) })
    })
    .await
}

pub(super) async fn quorum_critical(call: &Call) -> Reply {
    check(call, |_, cluster| {
        // Clients recognise this failure by its `queues`. The reason names shards, which hold thousands of them.
        let why = local(cluster)?.0.may_not_stop.as_deref();
        Ok(why.map(|why| object! { "reason": why, "queues": Vec::<Value>::new() }).into())
    })
    .await
}

pub(super) async fn port(call: &Call) -> Reply {
    check(call, |call, cluster| {
        let port: u16 = call.part("port").parse().map_err(|_| Entry::wrong("port", "a number up to 65535"))?;
        let ports: Vec<_> = local(cluster)?.1.listeners.iter().map(|it| it.port).collect();
        if ports.contains(&port) {
            return Ok(object! { "port": port });
        }
        Ok(object! { "reason": "No active listener", "missing": port, "ports": ports })
    })
    .await
}

fn listener_protocol(alias: &str) -> &str {
    match alias {
        "amqp091" | "amqp0.9.1" | "amqp0-9-1" | "amqp0_9_1" => "amqp",
        "amqps" | "amqp+ssl" | "amqp+tls" | "amqp/tls" => "amqp/ssl",
        "management" | "http_api" => "http",
        "prometheus" => "http/prometheus",
        other => other,
    }
}

pub(super) async fn protocol(call: &Call) -> Reply {
    check(call, |call, cluster| {
        let wanted = call.part("protocols").to_ascii_lowercase();
        let protocols: Vec<_> = local(cluster)?.1.listeners.iter().map(|it| it.protocol.as_str()).collect();
        Ok(match wanted.split(',').find(|alias| !protocols.contains(&listener_protocol(alias))) {
            Some(missing) => object! { "reason": "No active listener", "missing": missing, "protocols": protocols },
            None => object! { "protocol": &*wanted },
        })
    })
    .await
}

pub(super) async fn certificates(call: &Call) -> Reply {
    check(call, |call, cluster| {
        let within: u64 = call.part("within").parse().map_err(|_| Entry::wrong("within", "a number"))?;
        let days = match call.part("unit") {
            "days" => 1,
            "weeks" => 7,
            "months" => 30,
            "years" => 365,
            _ => return Err(Entry::wrong("unit", "days, weeks, months or years")),
        };
        let (deadline, (node, figures)) = (now().saturating_add(within.saturating_mul(days * DAY)), local(cluster)?);
        let ending = figures.listeners.iter().filter(|it| it.certificate_expires_at.is_some_and(|at| at <= deadline));
        let ending: Vec<_> =
            ending.map(|it| object! { "node": &*node.name, "protocol": &*it.protocol, "port": it.port }).collect();
        Ok((!ending.is_empty()).then(|| object! { "reason": "certificates expire soon", "expired": ending }).into())
    })
    .await
}
