//! Policies, operator policies, runtime parameters and global parameters.

use ferrymq_overseer::{Change, HostLimit};
use serde_json::Value;

use super::{Call, Reply, list::short, no_content, not_found, not_implemented};
use crate::definitions::{read, write};

fn is_operator(call: &Call) -> bool {
    !call.pattern.starts_with("policies")
}

/// Answers with the row that the path names, or else with all.
fn one_or_all(call: &Call, rows: Vec<Value>) -> Reply {
    let Some(name) = call.optional("name") else { return short(call, rows) };
    call.show(rows.into_iter().find(|row| row.get("name").is_some_and(|it| it == name)).ok_or_else(not_found)?)
}

pub(super) async fn get(call: &Call) -> Reply {
    let policies = call.access.policies(&call.scope().await?).await?;
    one_or_all(call, policies.iter().filter(|it| it.operator == is_operator(call)).map(write::policy).collect())
}

pub(super) async fn put(call: &Call) -> Reply {
    call.apply(read::policy(&call.entry()?, is_operator(call))?).await
}

pub(super) async fn delete(call: &Call) -> Reply {
    let (vhost, name) = (call.part("vhost").into(), call.part("name").into());
    call.set(Change::DeletePolicy { vhost, name, operator: is_operator(call) }).await
}

pub(super) async fn parameters(call: &Call) -> Reply {
    let mut rows = write::parameters(&call.hosts().await?, &call.access.policies(&call.scope().await?).await?);
    if let Some(component) = call.optional("component") {
        rows.retain(|row| row.get("component").is_some_and(|it| it == component));
    }
    one_or_all(call, rows)
}

pub(super) async fn put_parameter(call: &Call) -> Reply {
    if let Some(why) = read::unsupported_component(call.part("component")) {
        return not_implemented(why);
    }
    let mut changes = read::parameter(&call.entry()?)?;
    match changes.pop_if(|change| matches!(change, Change::PutPolicy(_))) {
        Some(policy) => call.apply(policy).await,
        None => replace_limits(call, &changes).await,
    }
}

pub(super) async fn delete_parameter(call: &Call) -> Reply {
    match read::unsupported_component(call.part("component")) {
        Some(why) => not_implemented(why),
        None if call.part("component") == read::OPERATOR_POLICY => delete(call).await,
        None => replace_limits(call, &[]).await,
    }
}

/// Sets the limits in `changes`, and removes the others.
async fn replace_limits(call: &Call, changes: &[Change]) -> Reply {
    if call.part("name") != "limits" {
        return Err(not_found());
    }
    for limit in [HostLimit::Connections, HostLimit::Queues] {
        let given = changes.iter().find(|it| matches!(it, Change::SetHostLimit { limit: set, .. } if *set == limit));
        let removal = Change::SetHostLimit { vhost: call.part("vhost").into(), limit, value: None };
        call.set(given.cloned().unwrap_or(removal)).await?;
    }
    no_content()
}

pub(super) async fn globals(call: &Call) -> Reply {
    one_or_all(call, call.access.global_parameters().await?.into_iter().map(write::global_parameter).collect())
}

pub(super) async fn put_global(call: &Call) -> Reply {
    call.apply(read::global_parameter(&call.entry()?)?).await
}

pub(super) async fn delete_global(call: &Call) -> Reply {
    call.set(Change::SetGlobalParameter { name: call.part("name").into(), value: None }).await
}
