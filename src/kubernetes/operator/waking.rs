//! Which resources are looked at because something else has changed.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use ferrymq_api::{MessageQueue, User};
use futures::{Stream, StreamExt as _, stream};
use k8s_openapi::api::core::v1::Secret;
use kube::{Resource, ResourceExt, runtime::reflector::ObjectRef};
use serde_json::Value;
use tokio::sync::Notify;

use crate::{
    context::Context,
    names,
    touched::Touched,
    watched::{Resources, Watched},
};

/// Clusters whose brokers may have forgotten what they were told of users, by namespace and name. No watch tells of that.
#[derive(Default)]
pub(crate) struct Doubted {
    clusters: Mutex<BTreeSet<(Option<String>, String)>>,
    added: Notify,
}

impl Doubted {
    /// Has all users of this cluster looked at.
    pub(crate) fn add(&self, cluster: &MessageQueue) {
        self.clusters().insert((cluster.namespace(), cluster.name_any()));
        self.added.notify_one();
    }

    fn clusters(&self) -> MutexGuard<'_, BTreeSet<(Option<String>, String)>> {
        self.clusters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The users of each cluster that comes to be [`Doubted`]. For one listener only.
pub(crate) fn doubted_users(context: Arc<Context>) -> impl Stream<Item = ObjectRef<Watched<User>>> + Send + 'static {
    let next = |context: Arc<Context>| async move {
        context.doubted.added.notified().await;
        let clusters = std::mem::take(&mut *context.doubted.clusters());
        let is_concerned = |user: &User| clusters.contains(&(user.namespace(), user.spec.cluster.clone()));
        let users = wake(&context.users, &context, is_concerned);
        Some((stream::iter(users), context))
    };
    stream::unfold(context, next).flatten()
}

/// Those that something happened to: they are looked at, and what they wait for may be soon.
pub(crate) fn wake_any<K: Resource<DynamicType = ()> + Clone + 'static>(
    all: &Resources<K>,
    context: &Context,
    is_concerned: impl Fn(&Watched<K>) -> bool,
) -> Vec<ObjectRef<Watched<K>>> {
    all.store().state_filter(is_concerned).iter().map(|resource| woken(resource, context)).collect()
}

/// One of them.
pub(crate) fn woken<K: Resource<DynamicType = ()> + Clone>(
    resource: &Watched<K>,
    context: &Context,
) -> ObjectRef<Watched<K>> {
    context.backoff.went_on(&resource.uid().unwrap_or_default());
    ObjectRef::from_obj(resource)
}

/// Those of them that can be read.
pub(crate) fn wake<K: Resource<DynamicType = ()> + Clone + 'static>(
    all: &Resources<K>,
    context: &Context,
    is_concerned: impl Fn(&K) -> bool,
) -> Vec<ObjectRef<Watched<K>>> {
    wake_any(all, context, |resource| matches!(resource, Watched::Readable(it) if is_concerned(it)))
}

/// Whether a user is of this cluster. The deletion of one that cannot be read waits for it too.
pub(crate) fn is_user_of(user: &Watched<User>, cluster: &Watched<MessageQueue>) -> bool {
    let named = match user {
        Watched::Readable(user) => Some(user.spec.cluster.as_str()),
        Watched::Unreadable(user) => user.spec.get("cluster").and_then(Value::as_str),
    };
    named.is_some_and(|named| is_of(named, user, cluster))
}

/// Whether a resource that names this cluster means this very one.
pub(crate) fn is_of<K: ResourceExt>(named: &str, resource: &K, cluster: &Watched<MessageQueue>) -> bool {
    cluster.meta().name.as_deref() == Some(named) && resource.namespace() == cluster.namespace()
}

/// Whether something of a Secret is in what the clients of a user get, or that Secret is it. A watch that lists anew tells
/// of no Secret that went meanwhile. It does list `NAME-default-user`, and so all users of that cluster are looked at.
pub(crate) fn reads(user: &User, secret: &Touched<Secret>) -> bool {
    let (name, cluster) = (secret.name_any(), &user.spec.cluster);
    user.namespace() == secret.namespace()
        && (user.spec.password_secret.as_ref().is_some_and(|secret| secret.name == name)
            || names::user_secret(cluster, &user.name_any()) == name
            || names::default_user_secret(cluster) == name)
}
