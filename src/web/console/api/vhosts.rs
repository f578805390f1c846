//! Virtual hosts and their limits.

use ferrymq_overseer::{Change, VirtualHost};
use serde_json::Value;

use super::{Call, Reply, list::short, not_found, not_implemented, routes::NO_TRACING};
use crate::definitions::{merge, object, read, write};

fn row(host: &VirtualHost) -> Value {
    merge(object! { "tracing": false, "default_queue_type": "undefined" }, write::virtual_host(host))
}

pub(super) async fn list(call: &Call) -> Reply {
    short(call, call.hosts().await?.iter().map(row).collect())
}

pub(super) async fn get(call: &Call) -> Reply {
    call.show(row(call.hosts().await?.first().ok_or_else(not_found)?))
}

pub(super) async fn put(call: &Call) -> Reply {
    let entry = call.entry()?;
    if entry.flag("tracing")? {
        return not_implemented(NO_TRACING);
    }
    call.apply(read::virtual_host(&entry)?).await
}

pub(super) async fn delete(call: &Call) -> Reply {
    call.set(Change::DeleteVirtualHost { name: call.part("vhost").into() }).await
}

pub(super) async fn limits(call: &Call) -> Reply {
    let row = |host: &VirtualHost| Some(object! { "vhost": &*host.name, "value": write::host_limits(host)? });
    short(call, call.hosts().await?.iter().filter_map(row).collect())
}

pub(super) async fn put_limit(call: &Call) -> Reply {
    call.set(read::host_limit(call.part("vhost"), call.part("limit"), read::limit(&call.entry()?, "value")?)?).await
}

pub(super) async fn delete_limit(call: &Call) -> Reply {
    call.set(read::host_limit(call.part("vhost"), call.part("limit"), None)?).await
}
