//! Finalizers on our resources.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Resource, ResourceExt,
    api::{ObjectMeta, Patch, PatchParams},
};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::{context::Context, error::ReconcileError};

/// Whether a resource has a finalizer.
pub(crate) fn has<K: ResourceExt>(resource: &K, finalizer: &str) -> bool {
    resource.finalizers().iter().any(|name| name == finalizer)
}

/// Reads the resource with the same uid from the API server. Returns `None` if it is gone or no longer has `finalizer`.
pub(crate) async fn current<K>(resource: &K, finalizer: &str, context: &Context) -> Result<Option<K>, ReconcileError>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let name = resource.name_any();
    let api = Api::<K>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    let read = api.get_opt(&name).await;
    let read = read.map_err(|source| ReconcileError::Read { what: format!("{} {name}", K::kind(&())), source })?;
    Ok(read.filter(|it| it.uid() == resource.uid() && has(it, finalizer)))
}

/// Adds a finalizer. Returns the updated metadata, or `None` if the resource is gone.
pub(crate) async fn add<K>(
    resource: &K,
    finalizer: &str,
    context: &Context,
) -> Result<Option<ObjectMeta>, ReconcileError>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let mut finalizers = resource.finalizers().to_vec();
    finalizers.push(finalizer.to_owned());
    set(resource, &finalizers, context).await
}

/// Removes a finalizer. Returns the same as [`add`].
pub(crate) async fn drop<K>(
    resource: &K,
    finalizer: &str,
    context: &Context,
) -> Result<Option<ObjectMeta>, ReconcileError>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let others: Vec<String> = resource.finalizers().iter().filter(|name| *name != finalizer).cloned().collect();
    set(resource, &others, context).await
}

/// Writes the finalizers only if the resource version is unchanged: another writer may have changed the list since it
/// was read.
async fn set<K>(resource: &K, finalizers: &[String], context: &Context) -> Result<Option<ObjectMeta>, ReconcileError>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let name = resource.name_any();
    let api = Api::<K>::namespaced(context.client.clone(), &resource.namespace().unwrap_or_default());
    let patch = json!({"metadata": {"resourceVersion": resource.resource_version(), "finalizers": finalizers}});
    match api.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(patch)).await {
        Ok(written) => Ok(Some(written.metadata)),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(source) => Err(ReconcileError::Write { what: format!("the finalizer of {} {name}", K::kind(&())), source }),
    }
}
