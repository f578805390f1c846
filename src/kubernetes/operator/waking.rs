//! Decides which resources to reconcile when something else has changed.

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

/// Clusters whose brokers may have lost user declarations, by namespace and name. No watch reports that.
#[derive(Default)]
pub(crate) struct Doubted {
    clusters: Mutex<BTreeSet<(Option<String>, String)>>,
    added: Notify,
}

impl Doubted {
    /// Triggers a reconcile of all users of `cluster`.
    pub(crate) fn add(&self, cluster: &MessageQueue) {
        self.clusters().insert((cluster.namespace(), cluster.name_any()));
        self.added.notify_one();
    }

    fn clusters(&self) -> MutexGuard<'_, BTreeSet<(Option<String>, String)>> {
        self.clusters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Streams the users of each cluster that is added to [`Doubted`]. Supports only one consumer.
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

/// Returns the resources that match `is_concerned`, to be reconciled. Resets their backoff, since what they wait for
/// may happen soon.
pub(crate) fn wake_any<K: Resource<DynamicType = ()> + Clone + 'static>(
    all: &Resources<K>,
    context: &Context,
    is_concerned: impl Fn(&Watched<K>) -> bool,
) -> Vec<ObjectRef<Watched<K>>> {
    all.store().state_filter(is_concerned).iter().map(|resource| woken(resource, context)).collect()
}

/// Resets the backoff of `resource`, and returns a reference for reconciling it.
pub(crate) fn woken<K: Resource<DynamicType = ()> + Clone>(
    resource: &Watched<K>,
    context: &Context,
) -> ObjectRef<Watched<K>> {
    context.backoff.went_on(&resource.uid().unwrap_or_default());
    ObjectRef::from_obj(resource)
}

/// Like `wake_any`, for readable resources only.
pub(crate) fn wake<K: Resource<DynamicType = ()> + Clone + 'static>(
    all: &Resources<K>,
    context: &Context,
    is_concerned: impl Fn(&K) -> bool,
) -> Vec<ObjectRef<Watched<K>>> {
    wake_any(all, context, |resource| matches!(resource, Watched::Readable(it) if is_concerned(it)))
}

/// Whether `user` belongs to `cluster`. Covers unreadable users, whose deletion also waits for the cluster.
pub(crate) fn is_user_of(user: &Watched<User>, cluster: &Watched<MessageQueue>) -> bool {
    let named = match user {
        Watched::Readable(user) => Some(user.spec.cluster.as_str()),
        Watched::Unreadable(user) => user.spec.get("cluster").and_then(Value::as_str),
    };
    named.is_some_and(|named| is_of(named, user, cluster))
}

/// Whether the cluster name `named` in `resource` refers to `cluster`.
pub(crate) fn is_of<K: ResourceExt>(named: &str, resource: &K, cluster: &Watched<MessageQueue>) -> bool {
    cluster.meta().name.as_deref() == Some(named) && resource.namespace() == cluster.namespace()
}

/// Whether `secret` is the user's client Secret or one of its sources. A watch that relists does not report Secrets
/// deleted meanwhile. But it lists `NAME-default-user`, which wakes all users of that cluster.
pub(crate) fn reads(user: &User, secret: &Touched<Secret>) -> bool {
    let (name, cluster) = (secret.name_any(), &user.spec.cluster);
    user.namespace() == secret.namespace()
        && (user.spec.password_secret.as_ref().is_some_and(|secret| secret.name == name)
            || names::user_secret(cluster, &user.name_any()) == name
            || names::default_user_secret(cluster) == name)
}
