//! Bindings. One is identified by its two ends and its `properties_key`.

use aws_lc_rs::digest::{SHA256, digest};
use axum::{
    http::{StatusCode, header},
    response::IntoResponse,
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ferrymq_overseer::{Binding, BindingFilter, Change, Destination, Error, Query, Result, Scope, Table};
use serde_json::Value;

use super::{
    Call, Reply,
    list::ListOptions,
    not_found,
    source::{Batch, source},
    with_header,
};
use crate::{
    definitions::{merge, object, read, write},
    encode_segment,
};

/// Returns the escaped routing key as RabbitMQ writes it, and behind a `~` a hash of the arguments, if there are any.
/// Tools store it, so it must never change.
pub(super) fn properties_key(routing_key: &str, arguments: &Table) -> String {
    let key = form_urlencoded::byte_serialize(routing_key.as_bytes()).collect::<String>().replace('*', "%2A");
    if arguments.is_empty() {
        return if key.is_empty() { "~".to_owned() } else { key };
    }
    let mut arguments = Value::from(arguments.clone());
    arguments.sort_all_objects();
    format!("{key}~{:.16}", BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, arguments.to_string().as_bytes())))
}

fn row(binding: Binding) -> Value {
    let key = properties_key(&binding.routing_key, &binding.arguments);
    merge(write::binding(binding), object! { "properties_key": key })
}

fn filter(call: &Call) -> BindingFilter {
    let part = |name| call.optional(name).map(str::to_owned);
    let destination = part("queue").map(Destination::Queue).or(part("destination").map(Destination::Exchange));
    BindingFilter { source: part("source"), destination, implicit: true }
}

pub(super) async fn list(call: &Call) -> Reply {
    let (options, filter) = (ListOptions::of(call).await?, filter(call));
    if !options.query.name.is_empty() {
        return Err(Error::Invalid("bindings have no name; list those of an exchange or of a queue".to_owned()));
    }
    // Between two ends that do not exist, RabbitMQ lists nothing. Terraform relies on that after a queue is deleted.
    let exists = match (&filter.source, &filter.destination) {
        (Some(name), None) | (None, Some(Destination::Exchange(name))) => {
            call.access.exchange(call.part("vhost"), name).await.map(|_| true)?
        }
        (None, Some(Destination::Queue(name))) => {
            !call.access.named_queues(call.part("vhost"), std::slice::from_ref(name)).await?.is_empty()
        }
        _ => true,
    };
    if !exists {
        return Err(not_found());
    }
    let source = source(&call.access, |access, query| async move {
        Ok(Batch::new(access.bindings(&query, &filter).await?, |it| Some(row(it))))
    });
    let is_sorted = options.is_unordered();
    options.answer(source, is_sorted).await
}

async fn find(call: &Call, key: &str) -> Result<Binding> {
    let (mut query, filter) = (Query { hosts: Scope::one(call.part("vhost")), ..Query::default() }, filter(call));
    let mut unescaped = None;
    loop {
        let listing = call.access.bindings(&query, &filter).await?;
        for binding in listing.rows {
            if properties_key(&binding.routing_key, &binding.arguments) == key {
                return Ok(binding);
            }
            // Some clients put the key into the path without escaping it again, and RabbitMQ finds it too.
            if binding.arguments.is_empty() && binding.routing_key == key && !key.contains(['%', '+', '~']) {
                unescaped = Some(binding);
            }
        }
        query.after = listing.next;
        if query.after.is_none() {
            return unescaped.ok_or_else(not_found);
        }
    }
}

pub(super) async fn get(call: &Call) -> Reply {
    call.show(row(find(call, call.part("key")).await?))
}

pub(super) async fn post(call: &Call) -> Reply {
    let binding = read::binding(&call.entry()?, filter(call).destination.ok_or_else(not_found)?)?;
    let (Destination::Queue(name) | Destination::Exchange(name)) = &binding.destination;
    call.apply(Change::Bind(binding.clone())).await?;
    let mut key = properties_key(&binding.routing_key, &binding.arguments);
    // Only a headers exchange keeps a binding's arguments, and `Location` must name what was stored.
    if !binding.arguments.is_empty() && matches!(find(call, &key).await, Err(Error::NotFound(_))) {
        key = properties_key(&binding.routing_key, &Table::new());
    }
    let location = format!("{}/{}", encode_segment(name), encode_segment(&key));
    Ok(with_header(StatusCode::CREATED.into_response(), header::LOCATION, &location))
}

pub(super) async fn delete(call: &Call) -> Reply {
    call.set(Change::Unbind(find(call, call.part("key")).await?)).await
}
