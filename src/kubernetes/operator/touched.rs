//! Objects that are watched only for changes, or read only for their labels.

use std::{borrow::Cow, collections::BTreeMap, marker::PhantomData};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use serde::{Deserialize, Deserializer};

/// An object's identity and labels. Everything else is skipped unparsed: a writer can nest `managedFields` beyond the
/// parser's depth limit, which would break the list and watch for all namespaces.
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
    /// A watch resumes from this version.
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

    /// Makes the API server send only metadata, so never the data of a Secret.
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
