//! The words of the audit trail. They leave out passwords, bodies and the values of parameters.

use crate::{Binding, Change, ClientFilter, Destination, Disposal, HostLimit, Password, Search, Table, UserLimit};

pub(super) fn object(kind: &str, name: &str, vhost: &str) -> String {
    format!("{kind} '{name:.255}' in vhost '{vhost:.255}'")
}

/// Returns the action, the object and the detail of a change.
pub(super) fn change(change: &Change) -> (&'static str, String, String) {
    let named = |kind: &str, name: &str| format!("{kind} '{name:.255}'");
    let policy_kind = |operator: bool| if operator { "operator policy" } else { "policy" };
    let none = String::new();
    match change {
        Change::PutVirtualHost { name, .. } => ("vhost.put", named("vhost", name), none),
        Change::DeleteVirtualHost { name } => ("vhost.delete", named("vhost", name), none),
        Change::SetHostLimit { vhost, limit: which, value } => {
            let name = match which {
                HostLimit::Connections => "max-connections",
                HostLimit::Queues => "max-queues",
            };
            ("vhost.limit", named("vhost", vhost), limit(name, *value))
        }
        Change::PutUser { name, password, tags } => {
            let password = match password {
                Password::Keep => "kept",
                Password::Clear => "cleared",
                Password::Plain(_) | Password::RabbitMq { .. } | Password::Stored(_) => "set",
            };
            ("user.put", named("user", name), format!("password {password}; tags [{}]", tags.join(", ")))
        }
        Change::DeleteUser { name } => ("user.delete", named("user", name), none),
        Change::SetUserLimit { user, limit: which, value } => {
            let name = match which {
                UserLimit::Connections => "max-connections",
                UserLimit::Channels => "max-channels",
            };
            ("user.limit", named("user", user), limit(name, *value))
        }
        Change::PutPermission { user, permission: may } => (
            "permission.put",
            object("user", user, &may.vhost),
            format!("configure '{:.500}', write '{:.500}', read '{:.500}'", may.configure, may.write, may.read),
        ),
        Change::DeletePermission { user, vhost } => ("permission.delete", object("user", user, vhost), none),
        Change::PutTopicPermission { user, permission: may } => (
            "topic-permission.put",
            object("user", user, &may.vhost),
            format!("exchange '{:.255}', write '{:.500}', read '{:.500}'", may.exchange, may.write, may.read),
        ),
        Change::DeleteTopicPermission { user, vhost, exchange } => (
            "topic-permission.delete",
            object("user", user, vhost),
            exchange.as_ref().map_or(none, |name| named("exchange", name)),
        ),
        Change::PutPolicy(policy) => (
            "policy.put",
            object(policy_kind(policy.operator), &policy.name, &policy.vhost),
            format!("pattern '{:.500}' {}", policy.pattern, table(&policy.definition)),
        ),
        Change::DeletePolicy { vhost, name, operator } => {
            ("policy.delete", object(policy_kind(*operator), name, vhost), none)
        }
        Change::SetGlobalParameter { name, value: Some(_) } => ("parameter.put", named("global parameter", name), none),
        Change::SetGlobalParameter { name, value: None } => ("parameter.delete", named("global parameter", name), none),
        Change::DeclareExchange(exchange) => {
            ("exchange.declare", object("exchange", &exchange.name, &exchange.vhost), named("type", &exchange.kind))
        }
        Change::DeleteExchange { vhost, name, .. } => ("exchange.delete", object("exchange", name, vhost), none),
        Change::DeclareQueue(queue) => {
            ("queue.declare", object("queue", &queue.name, &queue.vhost), table(&queue.arguments))
        }
        Change::DeleteQueue { vhost, name, .. } => ("queue.delete", object("queue", name, vhost), none),
        Change::PurgeQueue { vhost, name } => ("queue.purge", object("queue", name, vhost), none),
        Change::Bind(added) => binding("binding.add", added),
        Change::Unbind(removed) => binding("binding.delete", removed),
    }
}

fn limit(name: &str, value: Option<u32>) -> String {
    value.map_or_else(|| format!("{name} removed"), |value| format!("{name} {value}"))
}

fn table(table: &Table) -> String {
    if table.is_empty() { String::new() } else { serde_json::to_string(table).unwrap_or_default() }
}

fn binding(action: &'static str, binding: &Binding) -> (&'static str, String, String) {
    let destination = match &binding.destination {
        Destination::Queue(name) => object("queue", name, &binding.vhost),
        Destination::Exchange(name) => object("exchange", name, &binding.vhost),
    };
    (action, destination, format!("from exchange '{:.255}' by '{:.255}'", binding.source, binding.routing_key))
}

pub(super) fn clients(filter: &ClientFilter) -> String {
    match (&filter.connection, &filter.user) {
        (Some(name), _) => format!("connection '{name}'"),
        (None, Some(user)) => format!("connections of user '{user}'"),
        (None, None) => "all connections".to_owned(),
    }
}

/// Returns the action and the detail of a disposal.
pub(super) fn disposal(disposal: &Disposal) -> (&'static str, String) {
    match disposal {
        Disposal::Retry => ("message.retry", String::new()),
        Disposal::Move(queue) => ("message.move", format!("to queue '{queue}'")),
        Disposal::Copy(queue) => ("message.copy", format!("to queue '{queue}'")),
        Disposal::Delete => ("message.delete", String::new()),
    }
}

pub(super) fn search(search: &Search) -> String {
    let mut conditions = Vec::new();
    for (name, text) in [("key", &search.routing_key), ("header", &search.header), ("text", &search.text)] {
        if !text.is_empty() {
            conditions.push(format!("{name} '{text:.128}'"));
        }
    }
    for (name, time) in [("since", search.since), ("until", search.until)] {
        conditions.extend(time.map(|time| format!("{name} {time}")));
    }
    if conditions.is_empty() { String::new() } else { format!("search for {}", conditions.join(", ")) }
}

/// Writes the numbers of messages as ranges.
pub(super) fn numbers(mut numbers: Vec<u64>) -> String {
    numbers.sort_unstable();
    numbers.dedup();
    let range = |run: &[u64]| match run {
        [first, .., last] => Some(format!("{first}-{last}")),
        single => single.first().map(u64::to_string),
    };
    let ranges: Vec<_> = numbers.chunk_by(|a, b| b - a == 1).filter_map(range).collect();
    if ranges.is_empty() { "no messages".to_owned() } else { format!("messages {}", ranges.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_ranges() {
        assert_eq!(numbers(vec![9, 3, 1, 2, 2, 5, 8]), "messages 1-3, 5, 8-9");
    }

    #[test]
    fn a_password_is_left_out() {
        let password = Password::Plain("hunter2".to_owned());
        let put = Change::PutUser { name: "ann".to_owned(), password, tags: vec!["monitoring".to_owned()] };
        assert_eq!(change(&put).2, "password set; tags [monitoring]");
    }
}
