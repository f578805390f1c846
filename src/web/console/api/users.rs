//! Users, their permissions and their limits.

use ferrymq_overseer::{Access, Change, Error, Result, User};
use serde_json::Value;

use super::{
    Call, Reply,
    list::{ListOptions, short},
    no_content, not_found,
    source::{Batch, Source, source},
};
use crate::definitions::{Entry, merge, object, read, write};

/// Returns the rows that a user contributes to a list.
type RowsOf = fn(User) -> Vec<Value>;

fn row(user: User) -> Value {
    let hash = if user.password_hash.is_empty() { "" } else { read::HIDDEN_HASH };
    merge(write::user(&user), object! { "password_hash": hash, "ferrymq_owner": user.owner })
}

fn within(mut rows: Vec<Value>, vhost: Option<&str>) -> Vec<Value> {
    rows.retain(|row| vhost.is_none() || row.get("vhost").and_then(Value::as_str) == vhost);
    rows
}

/// Returns the rows of all users, or those of them that are about `vhost`.
pub(super) fn of_all(access: &Access, vhost: Option<&str>, rows: RowsOf) -> Source {
    let vhost = vhost.map(str::to_owned);
    source(access, move |access, query| async move {
        Ok(Batch::new(access.users(&query).await?, move |user| within(rows(user), vhost.as_deref())))
    })
}

async fn of_one(call: &Call, rows: RowsOf) -> Result<Vec<Value>> {
    let rows = within(rows(call.access.user(call.part("user")).await?), call.optional("vhost"));
    if rows.is_empty() && call.optional("vhost").is_some() { Err(not_found()) } else { Ok(rows) }
}

/// Lists rows that are derived from users. As in RabbitMQ, such a list has no pages.
async fn derived(call: &Call, rows: RowsOf) -> Reply {
    if call.optional("user").is_some() {
        return short(call, of_one(call, rows).await?);
    }
    let mut options = ListOptions::of(call).await?;
    (options.page, options.query.name) = (None, String::new());
    let is_sorted = options.is_unordered();
    options.answer(of_all(&call.access, call.optional("vhost"), rows), is_sorted).await
}

pub(super) async fn whoami(call: &Call) -> Reply {
    let principal = call.access.principal();
    call.show(object! { "name": &*principal.identity.user, "tags": principal.tags.clone(), "is_internal_user": true })
}

pub(super) async fn list(call: &Call) -> Reply {
    let options = ListOptions::of(call).await?;
    let is_sorted = matches!(options.sort.as_deref(), None | Some("name"));
    options.answer(of_all(&call.access, None, |user| vec![row(user)]), is_sorted).await
}

pub(super) async fn without_permissions(call: &Call) -> Reply {
    derived(call, |user| if user.permissions.is_empty() { vec![row(user)] } else { Vec::new() }).await
}

pub(super) async fn get(call: &Call) -> Reply {
    call.show(row(call.access.user(call.part("user")).await?))
}

pub(super) async fn put(call: &Call) -> Reply {
    let entry = call.entry()?;
    // Otherwise a request that only sets a password would remove the tags.
    if !entry.0.contains_key("tags") {
        return Err(Entry::missing("tags"));
    }
    call.apply(read::user(&entry)?).await
}

pub(super) async fn delete(call: &Call) -> Reply {
    call.set(Change::DeleteUser { name: call.part("user").into() }).await
}

pub(super) async fn delete_many(call: &Call) -> Reply {
    let entry = call.entry()?;
    entry.get("users").ok_or_else(|| Entry::missing("users"))?;
    for name in entry.words("users")? {
        match call.apply(Change::DeleteUser { name }).await {
            Ok(_) | Err(Error::NotFound(_)) => {}
            refused => return refused,
        }
    }
    no_content()
}

pub(super) async fn permissions(call: &Call) -> Reply {
    derived(call, write::permissions).await
}

pub(super) async fn permission(call: &Call) -> Reply {
    call.show(of_one(call, write::permissions).await?.pop().ok_or_else(not_found)?)
}

/// Sets permissions. RabbitMQ answers 400 if their user or virtual host is missing.
async fn grant(call: &Call, change: Change) -> Reply {
    match call.apply(change).await {
        Err(Error::NotFound(why)) => Err(Error::Invalid(why)),
        other => other,
    }
}

pub(super) async fn put_permission(call: &Call) -> Reply {
    grant(call, read::permission(&call.entry()?)?).await
}

pub(super) async fn delete_permission(call: &Call) -> Reply {
    call.set(Change::DeletePermission { user: call.part("user").into(), vhost: call.part("vhost").into() }).await
}

pub(super) async fn topic_permissions(call: &Call) -> Reply {
    derived(call, write::topic_permissions).await
}

pub(super) async fn put_topic_permission(call: &Call) -> Reply {
    grant(call, read::topic_permission(&call.entry()?)?).await
}

pub(super) async fn delete_topic_permission(call: &Call) -> Reply {
    let (user, vhost) = (call.part("user").into(), call.part("vhost").into());
    call.set(Change::DeleteTopicPermission { user, vhost, exchange: call.optional("exchange").map(str::to_owned) })
        .await
}

pub(super) async fn limits(call: &Call) -> Reply {
    derived(call, |user| Vec::from_iter(write::user_limits(&user).map(|it| object! { "user": user.name, "value": it })))
        .await
}

pub(super) async fn put_limit(call: &Call) -> Reply {
    call.set(read::user_limit(call.part("user"), call.part("limit"), read::limit(&call.entry()?, "value")?)?).await
}

pub(super) async fn delete_limit(call: &Call) -> Reply {
    call.set(read::user_limit(call.part("user"), call.part("limit"), None)?).await
}
