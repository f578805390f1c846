//! Exports and imports definitions.

use std::{
    collections::{BTreeSet, HashSet},
    hash::BuildHasher,
    sync::{Arc, Mutex, PoisonError},
};

use axum::http::{StatusCode, header};
use ferrymq_core::QueueType;
use ferrymq_overseer::{
    Access, Binding, BindingFilter, Destination, Exchange, Query, Queue, Role, Scope, User, VirtualHost,
};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use super::{
    Call, Reply, cluster, json, no_content, not_found,
    source::{self, Batch, Rows, Source, source},
    users, with_header,
};
use crate::{
    Request,
    definitions::{Document, Entry, import, is_reserved, merge, object, write},
    encode_segment,
};

/// Names what is exported or imported, for the audit trail.
fn subject(vhost: Option<&str>) -> String {
    vhost.map_or_else(|| "the cluster".to_owned(), |vhost| format!("vhost '{vhost}'"))
}

pub(super) async fn import(call: &Call) -> Reply {
    let skip = match call.query.get("skip") {
        None => false,
        Some("unsupported") => true,
        Some(_) => return Err(Entry::wrong("skip", "'unsupported'")),
    };
    // This read also brings the broker's metadata up to date for the checks.
    call.hosts().await?;
    let vhost = call.optional("vhost");
    let skipped = import::run(&call.access, &Document::parse(&call.body, vhost)?, skip).await?;
    call.access.note("definitions.import", &subject(vhost), &format!("{} entries were skipped", skipped.count));
    if skipped.count == 0 {
        return no_content();
    }
    Ok(json(StatusCode::OK, &object! { "skipped_count": skipped.count, "skipped": skipped.listed }))
}

pub(super) async fn export(call: &Call) -> Reply {
    let response = document(call, call.optional("vhost")).await?;
    let Some(file) = call.query.get("download") else { return Ok(response) };
    Ok(with_header(
        response,
        header::CONTENT_DISPOSITION,
        &format!("attachment; filename=\"{}\"", encode_segment(file)),
    ))
}

/// Streams the definitions of the cluster, or those of one virtual host without its name.
pub(super) async fn document(request: &Request, vhost: Option<&str>) -> Reply {
    let (access, scope, is_whole) = (&request.access, vhost.map_or(Scope::All, Scope::one), vhost.is_none());
    access.require(Role::Administrator)?;
    let (hosts, policies) = (access.virtual_hosts(&scope).await?, access.policies(&scope).await?);
    let globals = access.global_parameters().await?;
    let metadata = if is_whole { None } else { Some(write::host_metadata(hosts.first().ok_or_else(not_found)?)) };
    let head = object! {
        "rabbit_version": &*request.settings.rabbitmq_version,
        "rabbitmq_definition_format": if is_whole { "cluster" } else { "single_virtual_host" },
        "original_vhost_name": vhost,
        "metadata": metadata,
    };
    let edit = move |mut row: Value| {
        if let Some(table) = row.as_object_mut().filter(|_| !is_whole) {
            table.remove("vhost");
        }
        row
    };
    let fixed = |rows: Vec<Value>| Rows::of(rows).array(Box::new(edit));
    let streamed = |source: Source| {
        let rows = Rows::open(source, Query { hosts: scope.clone(), ..Query::default() });
        stream::once(rows).map_ok(move |rows| rows.array(Box::new(edit))).try_flatten().boxed()
    };
    let mut arrays = Vec::new();
    if is_whole {
        arrays.extend([
            ("users", streamed(users::of_all(access, None, with_hash))),
            ("vhosts", fixed(hosts.iter().map(write::virtual_host).collect())),
            ("permissions", streamed(permissions(access, &hosts, write::permissions))),
            ("topic_permissions", streamed(permissions(access, &hosts, write::topic_permissions))),
            ("global_parameters", fixed(globals.into_iter().map(write::global_parameter).collect())),
        ]);
    }
    arrays.push(("parameters", fixed(write::parameters(&hosts, &policies))));
    arrays.push(("policies", fixed(policies.iter().filter(|it| !it.operator).map(write::policy).collect())));
    arrays.extend(topology(access, &hosts).map(|(key, source)| (key, streamed(source))));
    access.note("definitions.export", &subject(vhost), "");
    Ok(source::respond(source::object_with(&merge(head, cluster::product(&request.settings)), arrays)))
}

fn with_hash(user: User) -> Vec<Value> {
    vec![merge(write::user(&user), object! { "ferrymq_password_hash": user.password_hash })]
}

/// A `User` may name a virtual host that does not exist. An import would refuse the file for that, so it is left out.
fn permissions(access: &Access, hosts: &[VirtualHost], rows: fn(User) -> Vec<Value>) -> Source {
    let hosts: Arc<BTreeSet<String>> = Arc::new(hosts.iter().map(|host| host.name.clone()).collect());
    source(access, move |access, query| async move {
        Ok(Batch::new(access.users(&query).await?, move |mut user: User| {
            user.permissions.retain(|it| hosts.contains(&it.vhost));
            user.topic_permissions.retain(|it| hosts.contains(&it.vhost));
            rows(user)
        }))
    })
}

fn topology(access: &Access, hosts: &[VirtualHost]) -> [(&'static str, Source); 3] {
    let exported = Arc::new(Exported::new(hosts));
    let (of_queues, of_exchanges) = (exported.clone(), exported.clone());
    let queues = source(access, |access, query| async move {
        Ok(Batch::new(access.declared_queues(&query).await?, move |it| of_queues.queue(it)))
    });
    let exchanges = source(access, |access, query| async move {
        Ok(Batch::new(access.exchanges(&query).await?, move |it| of_exchanges.exchange(it)))
    });
    let bindings = source(access, |access, query| async move {
        Ok(Batch::new(access.bindings(&query, &BindingFilter::default()).await?, move |it| exported.binding(it)))
    });
    [("queues", queues), ("exchanges", exchanges), ("bindings", bindings)]
}

/// Remembers the queues and exchanges of an export, so that it has no binding to one that is exclusive or newer.
pub(super) struct Exported {
    quorum_hosts: BTreeSet<String>,
    /// Hashes, because the names of 100,000 queues can take 25 MB.
    ends: Mutex<HashSet<u64>>,
}

impl Exported {
    pub(super) fn new(hosts: &[VirtualHost]) -> Self {
        let quorum = hosts.iter().filter(|host| host.default_queue_type == Some(QueueType::Quorum));
        Self { quorum_hosts: quorum.map(|host| host.name.clone()).collect(), ends: Mutex::default() }
    }

    fn add(&self, end: [&str; 3]) {
        let mut ends = self.ends.lock().unwrap_or_else(PoisonError::into_inner);
        let hash = ends.hasher().hash_one(end);
        ends.insert(hash);
    }

    fn has(&self, end: [&str; 3]) -> bool {
        let ends = self.ends.lock().unwrap_or_else(PoisonError::into_inner);
        ends.contains(&ends.hasher().hash_one(end))
    }

    pub(super) fn queue(&self, Queue { mut definition, kind, exclusive, .. }: Queue) -> Option<Value> {
        if exclusive {
            return None;
        }
        self.add(["queue", &definition.vhost, &definition.name]);
        let default_is_quorum = self.quorum_hosts.contains(&definition.vhost);
        write::pin_type(&mut definition, write::queue_type(kind), default_is_quorum);
        Some(write::queue(definition, kind))
    }

    pub(super) fn exchange(&self, Exchange { definition, .. }: Exchange) -> Option<Value> {
        self.add(["exchange", &definition.vhost, &definition.name]);
        (!is_reserved(&definition.name)).then(|| write::exchange(definition))
    }

    pub(super) fn binding(&self, binding: Binding) -> Option<Value> {
        let has_destination = match &binding.destination {
            Destination::Queue(name) => self.has(["queue", &binding.vhost, name]),
            Destination::Exchange(name) => self.has(["exchange", &binding.vhost, name]),
        };
        (has_destination && self.has(["exchange", &binding.vhost, &binding.source])).then(|| write::binding(binding))
    }
}
