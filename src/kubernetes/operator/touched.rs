//! Objects of which a watch has to tell only that they changed, or of which only the labels are asked for.

use std::{borrow::Cow, collections::BTreeMap, marker::PhantomData};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use serde::{Deserialize, Deserializer};

/// Which object of a kind it is, and its labels. All else is passed over, not read: whoever writes an object can nest its
/// `managedFields` deeper than JSON is read, which would end the list and the watch of all namespaces.
#[derive(Debug, Clone)]
pub(crate) struct Touched<K> {
    metadata: ObjectMeta,
    kind: PhantomData<K>,
}

#[derive(Deserialize)]
struct Sent {
    metadata: SentMetadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SentMetadata {
    name: Option<String>,
    namespace: Option<String>,
    /// A watch goes on from it.
    resource_version: Option<String>,
    labels: Option<BTreeMap<String, String>>,
}

impl<'de, K> Deserialize<'de> for Touched<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let SentMetadata { name, namespace, resource_version, labels } = Sent::deserialize(deserializer)?.metadata;
        let metadata = ObjectMeta { name, namespace, resource_version, labels, ..ObjectMeta::default() };
        Ok(Self { metadata, kind: PhantomData })
    }
}

impl<K: Resource> Resource for Touched<K> {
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

    /// The API server sends no more than the metadata: nothing of what is in a Secret.
    fn metadata_api() -> bool {
        true
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
