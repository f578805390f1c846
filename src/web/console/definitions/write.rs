//! Turns objects into the entries of RabbitMQ's definitions. The API adds figures to them.

use ferrymq_core::QueueType;
use ferrymq_overseer::{
    Binding, Destination, ExchangeDefinition, Policy, QueueDefinition, QueueKind, User, VirtualHost,
};
use serde_json::Value;

use super::{merge, object, read};

pub(crate) fn host_metadata(host: &VirtualHost) -> Value {
    object! {
        "description": &*host.description,
        "tags": host.tags.clone(),
        "default_queue_type": host.default_queue_type.map(QueueType::as_str),
    }
}

pub(crate) fn virtual_host(host: &VirtualHost) -> Value {
    merge(host_metadata(host), object! { "name": &*host.name, "metadata": host_metadata(host) })
}

/// Returns the limits of a virtual host, if it has any.
pub(crate) fn host_limits(host: &VirtualHost) -> Option<Value> {
    host.max_connections.or(host.max_queues)?;
    Some(object! { "max-connections": host.max_connections, "max-queues": host.max_queues })
}

/// Returns the limits of a user, if it has any.
pub(crate) fn user_limits(user: &User) -> Option<Value> {
    user.max_connections.or(user.max_channels)?;
    Some(object! { "max-connections": user.max_connections, "max-channels": user.max_channels })
}

/// Returns a user without its hash.
pub(crate) fn user(user: &User) -> Value {
    object! {
        "name": &*user.name,
        "password_hash": "",
        "hashing_algorithm": read::SHA_256,
        "tags": user.tags.clone(),
        "limits": user_limits(user).unwrap_or_else(|| object! {}),
    }
}

pub(crate) fn permissions(user: User) -> Vec<Value> {
    let rows = user.permissions.into_iter().map(|it| {
        object! { "user": &*user.name, "vhost": it.vhost, "configure": it.configure, "write": it.write, "read": it.read }
    });
    rows.collect()
}

pub(crate) fn topic_permissions(user: User) -> Vec<Value> {
    let rows = user.topic_permissions.into_iter().map(|it| {
        object! { "user": &*user.name, "vhost": it.vhost, "exchange": it.exchange, "write": it.write, "read": it.read }
    });
    rows.collect()
}

fn policy_value(policy: &Policy) -> Value {
    object! {
        "pattern": &*policy.pattern,
        "apply-to": &*policy.apply_to,
        "priority": policy.priority,
        "definition": policy.definition.clone(),
    }
}

pub(crate) fn policy(policy: &Policy) -> Value {
    merge(policy_value(policy), object! { "vhost": &*policy.vhost, "name": &*policy.name })
}

/// Returns what RabbitMQ keeps as runtime parameters: the limits of virtual hosts, and operator policies.
pub(crate) fn parameters(hosts: &[VirtualHost], policies: &[Policy]) -> Vec<Value> {
    let row = |component: &str, vhost: &str, name: &str, value: Value| {
        object! { "component": component, "vhost": vhost, "name": name, "value": value }
    };
    let limits = hosts.iter().filter_map(|it| Some(row(read::HOST_LIMITS, &it.name, "limits", host_limits(it)?)));
    let policies = policies.iter().filter(|it| it.operator);
    limits.chain(policies.map(|it| row(read::OPERATOR_POLICY, &it.vhost, &it.name, policy_value(it)))).collect()
}

pub(crate) fn global_parameter((name, value): (String, Value)) -> Value {
    object! { "name": name, "value": value }
}

pub(crate) fn exchange(exchange: ExchangeDefinition) -> Value {
    object! {
        "name": exchange.name,
        "vhost": exchange.vhost,
        "type": exchange.kind,
        "durable": exchange.durable,
        "auto_delete": exchange.auto_delete,
        "internal": exchange.internal,
        "arguments": exchange.arguments,
    }
}

pub(crate) fn queue_type(kind: QueueKind) -> &'static str {
    match kind {
        QueueKind::Classic => "classic",
        QueueKind::Quorum => "quorum",
        QueueKind::Stream => "stream",
    }
}

/// Adds a queue's type to its arguments, where declaring it without might give it another one.
pub(crate) fn pin_type(queue: &mut QueueDefinition, kind: &str, default_is_quorum: bool) {
    if kind != "classic" || default_is_quorum {
        queue.arguments.entry("x-queue-type").or_insert_with(|| kind.into());
    }
}

pub(crate) fn queue(queue: QueueDefinition, kind: QueueKind) -> Value {
    object! {
        "name": queue.name,
        "vhost": queue.vhost,
        "type": queue_type(kind),
        "durable": queue.durable,
        "auto_delete": queue.auto_delete,
        "arguments": queue.arguments,
    }
}

pub(crate) fn binding(binding: Binding) -> Value {
    let (kind, destination) = match binding.destination {
        Destination::Queue(name) => ("queue", name),
        Destination::Exchange(name) => ("exchange", name),
    };
    object! {
        "source": binding.source,
        "vhost": binding.vhost,
        "destination": destination,
        "destination_type": kind,
        "routing_key": binding.routing_key,
        "arguments": binding.arguments,
    }
}
