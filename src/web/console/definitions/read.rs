//! Turns entries into changes. Only their form is checked here; the broker checks their meaning.

use ferrymq_core::QueueType;
use ferrymq_overseer::{
    Binding, Change, Destination, Error, ExchangeDefinition, HostLimit, Password, Permission, Policy, QueueDefinition,
    Result, TopicPermission, UserLimit,
};

use super::Entry;

/// The algorithm of a password hash that names none.
pub(super) const SHA_256: &str = "rabbit_password_hashing_sha256";
/// Stands for a hash that is not shown, so that a user that is sent back keeps its password. It is valid base64, and
/// too short to match any password.
pub(crate) const HIDDEN_HASH: &str = "REDACTED";
/// The component of the runtime parameter that holds the limits of a virtual host.
pub(crate) const HOST_LIMITS: &str = "vhost-limits";
/// The component of the runtime parameters that are operator policies.
pub(crate) const OPERATOR_POLICY: &str = "operator_policy";

/// Returns why FerryMQ has no runtime parameters of a component, if it has none.
pub(crate) fn unsupported_component(component: &str) -> Option<&'static str> {
    match component {
        HOST_LIMITS | OPERATOR_POLICY => None,
        "shovel" => Some(NO_SHOVELS),
        "federation" | "federation-upstream" | "federation-upstream-set" => Some(NO_FEDERATION),
        _ => Some("FerryMQ has only the runtime parameters 'vhost-limits' and 'operator_policy'"),
    }
}

pub(crate) const NO_SHOVELS: &str = "FerryMQ has no shovels; move messages in the console";
pub(crate) const NO_FEDERATION: &str = "FerryMQ has no federation; let a client copy messages between clusters";

pub(crate) fn virtual_host(entry: &Entry) -> Result<Change> {
    // Files have these fields under `metadata`, beside it, or both.
    let mut all = Entry(entry.0.clone());
    all.0.extend(entry.table("metadata")?.into_iter().filter(|(_, value)| !value.is_null()));
    let default_queue_type = match all.text("default_queue_type")?.or(all.text("defaultqueuetype")?) {
        None | Some("" | "undefined") => None,
        Some(word) => {
            Some(QueueType::from_word(word).ok_or_else(|| Entry::wrong("default_queue_type", "classic or quorum"))?)
        }
    };
    let description = all.text("description")?.unwrap_or_default().to_owned();
    Ok(Change::PutVirtualHost {
        name: entry.required("name")?,
        description,
        tags: all.words("tags")?,
        default_queue_type,
    })
}

pub(crate) fn user(entry: &Entry) -> Result<Change> {
    let rabbit_hash = entry.text("password_hash")?.filter(|hash| *hash != HIDDEN_HASH);
    let given = [entry.text("ferrymq_password_hash")?, rabbit_hash, entry.text("password")?];
    let password = match given.map(|text| text.filter(|text| !text.is_empty()).map(str::to_owned)) {
        [None, None, None] if given == [None; 3] => Password::Keep,
        [None, None, None] => Password::Clear,
        [Some(hash), None, None] => Password::Stored(hash),
        [None, Some(hash), None] => {
            Password::RabbitMq { algorithm: entry.text("hashing_algorithm")?.unwrap_or(SHA_256).to_owned(), hash }
        }
        [None, None, Some(password)] => Password::Plain(password),
        _ => return Err(Error::Invalid("give only one of password, password_hash and ferrymq_password_hash".into())),
    };
    Ok(Change::PutUser { name: entry.required("name")?, password, tags: entry.words("tags")? })
}

/// Builds the change of a limit from its owner, its name and its value.
pub(crate) type SetLimit = fn(&str, &str, Option<u32>) -> Result<Change>;

pub(crate) fn host_limit(vhost: &str, name: &str, value: Option<u32>) -> Result<Change> {
    let limit = match name {
        "max-connections" => HostLimit::Connections,
        "max-queues" => HostLimit::Queues,
        _ => return Err(Error::Invalid("the limits of a virtual host are max-connections and max-queues".into())),
    };
    Ok(Change::SetHostLimit { vhost: vhost.to_owned(), limit, value })
}

pub(crate) fn user_limit(user: &str, name: &str, value: Option<u32>) -> Result<Change> {
    let limit = match name {
        "max-connections" => UserLimit::Connections,
        "max-channels" => UserLimit::Channels,
        _ => return Err(Error::Invalid("the limits of a user are max-connections and max-channels".into())),
    };
    Ok(Change::SetUserLimit { user: user.to_owned(), limit, value })
}

/// Reads the value of a limit. A negative number means no limit.
pub(crate) fn limit(entry: &Entry, key: &str) -> Result<Option<u32>> {
    let value = entry.integer(key)?.ok_or_else(|| Entry::missing(key))?;
    Ok((value >= 0).then(|| u32::try_from(value).unwrap_or(u32::MAX)))
}

/// Reads all limits of `owner` from the object under `key`.
pub(super) fn limits(entry: &Entry, key: &str, owner: &str, set: SetLimit) -> Result<Vec<Change>> {
    let limits = Entry(entry.table(key)?);
    limits.0.keys().map(|name| set(owner, name, limit(&limits, name)?)).collect()
}

pub(crate) fn permission(entry: &Entry) -> Result<Change> {
    let permission = Permission {
        vhost: entry.required("vhost")?,
        configure: entry.required("configure")?,
        write: entry.required("write")?,
        read: entry.required("read")?,
    };
    Ok(Change::PutPermission { user: entry.required("user")?, permission })
}

pub(crate) fn topic_permission(entry: &Entry) -> Result<Change> {
    let permission = TopicPermission {
        vhost: entry.required("vhost")?,
        exchange: entry.required("exchange")?,
        write: entry.required("write")?,
        read: entry.required("read")?,
    };
    Ok(Change::PutTopicPermission { user: entry.required("user")?, permission })
}

pub(crate) fn policy(entry: &Entry, operator: bool) -> Result<Change> {
    entry.get("definition").ok_or_else(|| Entry::missing("definition"))?;
    Ok(Change::PutPolicy(Policy {
        vhost: entry.required("vhost")?,
        name: entry.required("name")?,
        operator,
        pattern: entry.required("pattern")?,
        apply_to: entry.text("apply-to")?.filter(|word| !word.is_empty()).unwrap_or("all").to_owned(),
        priority: entry.integer("priority")?.unwrap_or(0),
        definition: entry.table("definition")?,
        managed: false,
    }))
}

/// Reads a runtime parameter of a supported component.
pub(crate) fn parameter(entry: &Entry) -> Result<Vec<Change>> {
    let vhost = entry.required("vhost")?;
    if entry.required("component")? == HOST_LIMITS {
        return limits(entry, "value", &vhost, host_limit);
    }
    let mut value = Entry(entry.table("value")?);
    value.set("vhost", &vhost);
    value.set("name", &entry.required("name")?);
    Ok(vec![policy(&value, true)?])
}

pub(crate) fn global_parameter(entry: &Entry) -> Result<Change> {
    let value = entry.get("value").ok_or_else(|| Entry::missing("value"))?;
    Ok(Change::SetGlobalParameter { name: entry.required("name")?, value: Some(value.clone()) })
}

pub(crate) fn exchange(entry: &Entry) -> Result<ExchangeDefinition> {
    Ok(ExchangeDefinition {
        vhost: entry.required("vhost")?,
        name: entry.required("name")?,
        kind: entry.text("type")?.unwrap_or("direct").to_owned(),
        durable: entry.flag("durable")?,
        auto_delete: entry.flag("auto_delete")?,
        internal: entry.flag("internal")?,
        arguments: entry.table("arguments")?,
    })
}

pub(crate) fn queue(entry: &Entry) -> Result<QueueDefinition> {
    Ok(QueueDefinition {
        vhost: entry.required("vhost")?,
        name: entry.required("name")?,
        durable: entry.flag("durable")?,
        auto_delete: entry.flag("auto_delete")?,
        arguments: entry.table("arguments")?,
    })
}

pub(super) fn destination(entry: &Entry) -> Result<Destination> {
    match entry.text("destination_type")? {
        Some("queue") => entry.required("destination").map(Destination::Queue),
        Some("exchange") => entry.required("destination").map(Destination::Exchange),
        _ => Err(Entry::wrong("destination_type", "queue or exchange")),
    }
}

pub(crate) fn binding(entry: &Entry, destination: Destination) -> Result<Binding> {
    Ok(Binding {
        vhost: entry.required("vhost")?,
        source: entry.required("source")?,
        destination,
        routing_key: entry.text("routing_key")?.unwrap_or_default().to_owned(),
        arguments: entry.table("arguments")?,
    })
}
