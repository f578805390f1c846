//! The watch caches of our resources. They include resources that this operator cannot parse because a later version
//! wrote them. Such a resource blocks no others, does not count as deleted, and reports the problem in its status.

use std::{
    borrow::Cow,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use ferrymq_api::{ConditionType, Reason, condition};
use k8s_openapi::{
    NamespaceResourceScope,
    apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta},
};
use kube::{
    Api, Resource, ResourceExt,
    api::{ApiResource, DynamicObject, Patch, PatchParams},
    runtime::{
        controller::Action,
        events::EventType,
        reflector::{self, ObjectRef, Store, store},
        watcher::Event,
    },
};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _, IgnoredAny},
};
use serde_json::{Map, Value, json};
use tokio::sync::watch;

use crate::{
    context::Context,
    error::ReconcileError,
    index::{Index, Indexed},
};

/// A resource received from a watch.
#[derive(Debug, Clone)]
pub(crate) enum Watched<K> {
    Readable(Arc<K>),
    Unreadable(Arc<Unreadable>),
}

impl<K> Watched<K> {
    /// Returns the resource if it is readable.
    pub(crate) fn readable(&self) -> Option<Arc<K>> {
        match self {
            Self::Readable(resource) => Some(Arc::clone(resource)),
            Self::Unreadable(_) => None,
        }
    }
}

/// The usable parts of a resource that this version cannot parse.
#[derive(Debug, Clone)]
pub(crate) struct Unreadable {
    pub(crate) metadata: ObjectMeta,
    /// The raw spec.
    pub(crate) spec: Value,
    pub(crate) observed_generation: Option<i64>,
    pub(crate) conditions: Vec<Condition>,
    /// The offending field, and what is wrong with it.
    why: String,
}

/// A resource as the API server sends it.
#[derive(Deserialize)]
struct Sent {
    #[serde(default)]
    metadata: SentMetadata,
    /// Parsed literally: a resource's author chooses the keys of its selectors, and no key may break the list and watch
    /// for all namespaces.
    #[serde(flatten, deserialize_with = "crate::plain::fields")]
    rest: Map<String, Value>,
}

#[derive(Default, Deserialize)]
struct SentMetadata {
    /// Skipped unparsed: a writer can nest these beyond the parser's depth limit, which would break the list and watch
    /// for all namespaces.
    #[serde(default, rename = "managedFields")]
    _managed_fields: IgnoredAny,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl<'de, K: DeserializeOwned> Deserialize<'de> for Watched<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Sent { metadata: SentMetadata { rest: mut metadata, .. }, mut rest } = Sent::deserialize(deserializer)?;
        // The managed fields and kubectl's last applied configuration make up most of a small resource, and nothing
        // depends on them.
        if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
            annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
        }
        rest.insert("metadata".to_owned(), Value::Object(metadata));
        let object = Value::Object(rest);
        if let Ok(resource) = K::deserialize(&object) {
            return Ok(Self::Readable(Arc::new(resource)));
        }
        let why = serde_path_to_error::deserialize::<_, K>(&object).err().map(|error| error.to_string());
        let metadata = object.get("metadata").map(ObjectMeta::deserialize).transpose().map_err(D::Error::custom)?;
        let conditions = object.pointer("/status/conditions").map(Vec::deserialize).and_then(Result::ok);
        Ok(Self::Unreadable(Arc::new(Unreadable {
            metadata: metadata.unwrap_or_default(),
            spec: object.get("spec").cloned().unwrap_or_default(),
            observed_generation: object.pointer("/status/observedGeneration").and_then(Value::as_i64),
            conditions: conditions.unwrap_or_default(),
            why: why.unwrap_or_default(),
        })))
    }
}

impl<K: Resource + Clone> Resource for Watched<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(dynamic: &Self::DynamicType) -> Cow<'_, str> {
        K::kind(dynamic)
    }

    fn group(dynamic: &Self::DynamicType) -> Cow<'_, str> {
        K::group(dynamic)
    }

    fn version(dynamic: &Self::DynamicType) -> Cow<'_, str> {
        K::version(dynamic)
    }

    fn plural(dynamic: &Self::DynamicType) -> Cow<'_, str> {
        K::plural(dynamic)
    }

    fn meta(&self) -> &ObjectMeta {
        match self {
            Self::Readable(resource) => resource.meta(),
            Self::Unreadable(unreadable) => &unreadable.metadata,
        }
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        match self {
            Self::Readable(resource) => Arc::make_mut(resource).meta_mut(),
            Self::Unreadable(unreadable) => &mut Arc::make_mut(unreadable).metadata,
        }
    }
}

/// All resources of a kind, as their watch knows them.
#[derive(Clone)]
pub(crate) struct Resources<K: Resource<DynamicType = ()> + Clone + 'static> {
    store: Store<Watched<K>>,
    index: Arc<Mutex<Index<K>>>,
    whole: watch::Receiver<bool>,
}

/// Applies watch events to the store and its index.
pub(crate) struct Writer<K: Resource<DynamicType = ()> + Clone + 'static> {
    store: store::Writer<Watched<K>>,
    known: Resources<K>,
}

impl<K: Resource<DynamicType = ()> + Indexed + Clone + 'static> Writer<K> {
    pub(crate) fn apply_watcher_event(&mut self, event: &Event<Watched<K>>) {
        // Hold the lock throughout, so that a resource seen in the store is also found in the index.
        let mut index = self.known.index();
        let stored = |told| self.known.store.get(&ObjectRef::from_obj(told)).and_then(|stored| stored.readable());
        if let Event::Apply(told) | Event::Delete(told) = event
            && let Some(before) = stored(told)
        {
            index.remove(&before);
        }
        self.store.apply_watcher_event(event);
        match event {
            Event::Apply(told) => told.readable().iter().for_each(|now| index.add(now)),
            Event::InitDone => {
                *index = Index::default();
                self.known.state().iter().for_each(|listed| index.add(listed));
            }
            Event::Init | Event::InitApply(_) | Event::Delete(_) => {}
        }
    }
}

/// Returns an empty watch cache, its writer, and the sender that marks it as fully listed.
pub(crate) fn resources<K: Resource<DynamicType = ()> + Clone + 'static>()
-> (Resources<K>, Writer<K>, watch::Sender<bool>) {
    let ((store, writer), (sender, whole)) = (reflector::store(), watch::channel(false));
    let known = Resources { store, index: Arc::default(), whole };
    (known.clone(), Writer { store: writer, known }, sender)
}

impl<K: Resource<DynamicType = ()> + Clone + 'static> Resources<K> {
    /// Waits until the watch has listed all resources. Until then, none can count as deleted. (The store's own
    /// `wait_until_ready` wakes only the last waiter.)
    pub(crate) async fn whole(&self) {
        // The sender is dropped when the operator ends, and nobody waits any more.
        let _ = self.whole.clone().wait_for(|whole| *whole).await;
    }

    /// Returns the underlying store, for a controller.
    pub(crate) fn store(&self) -> Store<Watched<K>> {
        self.store.clone()
    }

    pub(crate) fn get(&self, namespace: &str, name: &str) -> Option<Watched<K>> {
        self.store.get(&ObjectRef::new(name).within(namespace)).map(|resource| (*resource).clone())
    }

    /// Returns all readable resources.
    pub(crate) fn state(&self) -> Vec<Arc<K>> {
        self.select(|_| true)
    }

    /// Returns the readable resources that match `is_wanted`. This is a full scan: for a query made for each of
    /// thousands of resources, use [`Self::naming`].
    pub(crate) fn select(&self, is_wanted: impl Fn(&K) -> bool) -> Vec<Arc<K>> {
        let wanted = self.store.state_filter(|resource| matches!(resource, Watched::Readable(it) if is_wanted(it)));
        wanted.iter().filter_map(|resource| resource.readable()).collect()
    }

    /// Like `select`, but visits only the resources that [mention](Indexed::names) any of `names`.
    pub(crate) fn naming<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
        is_wanted: impl Fn(&K) -> bool,
    ) -> Vec<Arc<K>>
    where
        K: Indexed,
    {
        let mut named = self.index().find(names);
        named.retain(|resource| is_wanted(resource));
        named
    }

    fn index(&self) -> MutexGuard<'_, Index<K>> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the uids of the unreadable resources in `namespace`. Their purpose and what they own are unknown.
    pub(crate) fn unreadable(&self, namespace: &str) -> Vec<String> {
        let all = self.store.state();
        let all = all.iter().filter(|it| matches!(&***it, Watched::Unreadable(_)));
        all.filter(|it| it.namespace().as_deref() == Some(namespace)).filter_map(|it| it.uid()).collect()
    }

    /// Whether a resource with `uid` exists, readable or not.
    pub(crate) fn has(&self, uid: &str) -> bool {
        self.store.find(|resource| resource.meta().uid.as_deref() == Some(uid)).is_some()
    }
}

/// Says in a resource's status that it cannot be read, and why. Nothing else is done for it.
pub(crate) async fn say_unreadable<K>(
    resource: &Watched<K>,
    Unreadable { metadata, conditions, why, .. }: &Unreadable,
    context: &Context,
) -> Result<Action, ReconcileError>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone,
{
    let (kind, name) = (K::kind(&()), resource.name_any());
    let message = format!(
        "version {} of the operator cannot read this {kind}, and leaves it and what belongs to it as they are: {why}; run \
         the version of the operator that it was written for, or change that field",
        env!("CARGO_PKG_VERSION")
    );
    let mut says = vec![(ConditionType::Reconciling, false), (ConditionType::Stalled, true)];
    if !conditions.iter().any(|condition| condition.type_ == ConditionType::Ready.as_str()) {
        // Put it where the next reconcile would leave it. A different order would count as a change.
        says.insert(0, (ConditionType::Ready, false));
    }
    let mut new = conditions.clone();
    for (kind, status) in says {
        let said = condition(conditions, kind, Some(status), Reason::Unreadable, message.as_str(), metadata.generation);
        new.retain(|old| old.type_ != said.type_);
        new.push(said);
    }
    if new == *conditions {
        return Ok(Action::await_change());
    }
    tracing::warn!(%kind, name, namespace = resource.namespace(), why, "a resource cannot be read");
    context.tell(resource, EventType::Warning, Reason::Unreadable.as_str(), "Read", message).await;
    patch_status(resource, json!({"observedGeneration": metadata.generation, "conditions": new}), context).await?;
    Ok(Action::await_change())
}

/// Patches `fields` into the status if the resource version is unchanged. Works for unreadable resources too. Returns
/// whether the resource still exists.
pub(crate) async fn patch_status<K>(resource: &K, fields: Value, context: &Context) -> Result<bool, ReconcileError>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
{
    let (name, namespace) = (resource.name_any(), resource.namespace().unwrap_or_default());
    let api = Api::<DynamicObject>::namespaced_with(context.client.clone(), &namespace, &ApiResource::erase::<K>(&()));
    let patch = json!({"metadata": {"resourceVersion": resource.resource_version()}, "status": fields});
    match api.patch_status(&name, &PatchParams::default(), &Patch::Merge(patch)).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(false),
        Err(source) => Err(ReconcileError::Status { what: format!("the status of {} {name}", K::kind(&())), source }),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_api::{MessageQueue, User};

    use super::*;
    use crate::fixture::resource;

    fn read(spec: Value) -> Watched<User> {
        let metadata = json!({"name": "billing", "uid": "u", "managedFields": [{"manager": "kubectl"}]});
        let user = json!({"apiVersion": "ferrymq.io/v1alpha1", "kind": "User", "metadata": metadata, "spec": spec});
        serde_json::from_value(user).unwrap()
    }

    #[test]
    fn what_cannot_be_read_says_which_field_it_is_and_is_there_all_the_same() {
        let Watched::Readable(user) = read(json!({"cluster": "orders"})) else { panic!("it can be read") };
        assert_eq!((user.spec.cluster.as_str(), user.managed_fields().len()), ("orders", 0));
        let later = read(json!({"cluster": "orders", "deletionPolicy": "Archive"}));
        assert_eq!(later.uid().as_deref(), Some("u"));
        let Watched::Unreadable(unreadable) = later else { panic!("it cannot be read") };
        assert!(unreadable.why.contains("deletionPolicy") && unreadable.why.contains("Archive"), "{}", unreadable.why);
    }

    #[test]
    fn however_deep_the_managed_fields_of_one_are_all_are_listed_and_watched() {
        // Whoever writes a resource may write these too, and no schema bounds them.
        let fields = ["{\"f:a\":".repeat(1_000), "{}".to_owned(), "}".repeat(1_000)].concat();
        let deep = |told: Value| told.to_string().replace("\"DEEP\"", &fields);
        let user = json!({"apiVersion": "ferrymq.io/v1alpha1", "kind": "User", "spec": {"cluster": "orders"},
            "metadata": {"name": "billing", "managedFields": [{"fieldsV1": "DEEP"}]}});
        let list = deep(json!({"apiVersion": "ferrymq.io/v1alpha1", "kind": "UserList", "items": [user]}));
        let list: kube::core::ObjectList<Watched<User>> = serde_json::from_str(&list).unwrap();
        assert!(matches!(list.items.as_slice(), [Watched::Readable(_)]));
        // Its type comes first, as the API server writes it.
        let event = format!(r#"{{"type":"ADDED","object":{}}}"#, deep(user));
        let event: kube::core::WatchEvent<Watched<User>> = serde_json::from_str(&event).unwrap();
        assert!(matches!(event, kube::core::WatchEvent::Added(Watched::Readable(_))));
    }

    #[test]
    fn whatever_keys_the_spec_of_one_has_all_are_listed_and_watched() {
        // No schema bounds the keys of a selector, and `serde_json` takes this one for a sign of its own.
        const KEY: &str = "$serde_json::private::RawValue";
        let cluster = resource("{storage: {size: 1Gi}, podTemplate: {nodeSelector: {rack: first}}}");
        let cluster = serde_json::to_string(&cluster).unwrap().replace("rack", KEY);
        let list = format!(r#"{{"apiVersion":"ferrymq.io/v1alpha1","kind":"MessageQueueList","items":[{cluster}]}}"#);
        let list: kube::core::ObjectList<Watched<MessageQueue>> = serde_json::from_str(&list).unwrap();
        let [Watched::Readable(listed)] = list.items.as_slice() else { panic!("it can be read") };
        assert!(listed.spec.pod_template.as_ref().unwrap().node_selector.contains_key(KEY));
        let event = format!(r#"{{"type":"ADDED","object":{cluster}}}"#);
        let event: kube::core::WatchEvent<Watched<MessageQueue>> = serde_json::from_str(&event).unwrap();
        assert!(matches!(event, kube::core::WatchEvent::Added(Watched::Readable(_))));
    }
}
