//! The kinds of objects that the operator owns, and the comparison of their desired and actual state.

use std::{
    collections::BTreeSet,
    fmt::{self, Write as _},
};

use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, Secret, Service, ServiceAccount},
        networking::v1::NetworkPolicy,
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{
    Api, Client, ResourceExt,
    api::{ApiResource, DynamicObject, GroupVersionKind},
};
use serde::Serialize;
use serde_json::Value;

use crate::{
    error::ReconcileError,
    names::{FIELD_MANAGER, WRITTEN_ANNOTATION},
    quantity,
};

/// Fields whose values, and all that is below them, are quantities.
const QUANTITIES: [&str; 4] = ["requests", "limits", "sizeLimit", "divisor"];

/// A kind of object that a `MessageQueue` owns, in the order in which its pods need them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    ServiceAccount,
    Secret,
    /// A cert-manager Certificate.
    Certificate,
    ConfigMap,
    Service,
    NetworkPolicy,
    PodDisruptionBudget,
    StatefulSet,
}

impl Kind {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::ServiceAccount => "ServiceAccount",
            Self::Secret => "Secret",
            Self::Certificate => "Certificate",
            Self::ConfigMap => "ConfigMap",
            Self::Service => "Service",
            Self::NetworkPolicy => "NetworkPolicy",
            Self::PodDisruptionBudget => "PodDisruptionBudget",
            Self::StatefulSet => "StatefulSet",
        }
    }

    /// Whether broker pods need this kind in order to be created correctly.
    pub(crate) fn carries_pods(self) -> bool {
        match self {
            Self::ServiceAccount | Self::Secret | Self::ConfigMap | Self::StatefulSet => true,
            Self::Certificate | Self::Service | Self::NetworkPolicy | Self::PodDisruptionBudget => false,
        }
    }

    fn api_resource(self) -> ApiResource {
        match self {
            Self::ServiceAccount => ApiResource::erase::<ServiceAccount>(&()),
            Self::Secret => ApiResource::erase::<Secret>(&()),
            Self::Certificate => ApiResource::from_gvk(&GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate")),
            Self::ConfigMap => ApiResource::erase::<ConfigMap>(&()),
            Self::Service => ApiResource::erase::<Service>(&()),
            Self::NetworkPolicy => ApiResource::erase::<NetworkPolicy>(&()),
            Self::PodDisruptionBudget => ApiResource::erase::<PodDisruptionBudget>(&()),
            Self::StatefulSet => ApiResource::erase::<StatefulSet>(&()),
        }
    }

    pub(crate) fn api(self, client: &Client, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(client.clone(), namespace, &self.api_resource())
    }
}

/// An object to be written.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Object {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    pub(crate) value: Value,
}

impl Object {
    /// Serializes `object` and annotates it with its fingerprint.
    pub(crate) fn new(kind: Kind, name: String, object: &impl Serialize) -> Result<Self, ReconcileError> {
        let mut value = serde_json::to_value(object)
            .map_err(|source| ReconcileError::Serialize { what: format!("{} {name}", kind.as_str()), source })?;
        let written = if kind == Kind::Secret { fingerprint(&without_values(&value)) } else { fingerprint(&value) };
        if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
            let annotations = metadata.entry("annotations").or_insert_with(|| Value::Object(serde_json::Map::new()));
            if let Some(annotations) = annotations.as_object_mut() {
                annotations.insert(WRITTEN_ANNOTATION.to_owned(), Value::String(written));
            }
        }
        Ok(Self { kind, name, value })
    }

    /// Kind and name, for people to read.
    pub(crate) fn title(&self) -> String {
        format!("{} {}", self.kind.as_str(), self.name)
    }
}

/// Returns a Secret with its values removed, so that nobody can test passwords against its fingerprint. [`is_there`]
/// detects changed values.
fn without_values(secret: &Value) -> Value {
    let mut secret = secret.clone();
    if let Some(data) = secret.get_mut("data").and_then(Value::as_object_mut) {
        for value in data.values_mut() {
            *value = Value::Null;
        }
    }
    secret
}

/// Whether `there` contains everything in `wanted`. Extra fields (defaults, status, other writers' fields) are ignored.
/// A field that is no longer wanted is detected through the fingerprint annotation.
pub(crate) fn is_there(wanted: &Value, there: &Value) -> bool {
    Compared::AsWritten.is_there(wanted, there)
}

/// How strings and lists are compared, which depends on the enclosing field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compared {
    AsWritten,
    /// By value, because the API server normalizes quantities.
    AsQuantities,
    /// As written, but a list may have extra items in any order: other writers add theirs, and an apply keeps them.
    AmongOthers,
}

impl Compared {
    /// Returns the comparison for the values inside `field`.
    pub(crate) fn below(self, field: &str) -> Self {
        match field {
            "ownerReferences" => Self::AmongOthers,
            _ if QUANTITIES.contains(&field) => Self::AsQuantities,
            _ => self,
        }
    }

    /// Whether `there` contains everything in `wanted`; see [`is_there`].
    pub(crate) fn is_there(self, wanted: &Value, there: &Value) -> bool {
        match (wanted, there) {
            (Value::Object(wanted), Value::Object(there)) => wanted.iter().all(|(key, wanted)| match there.get(key) {
                Some(there) => self.below(key).is_there(wanted, there),
                None => is_nothing(wanted),
            }),
            (Value::Array(wanted), Value::Array(there)) if self == Self::AmongOthers => {
                wanted.iter().all(|wanted| there.iter().any(|there| self.is_there(wanted, there)))
            }
            (Value::Array(wanted), Value::Array(there)) => {
                let mut pairs = wanted.iter().zip(there);
                wanted.len() == there.len() && pairs.all(|(wanted, there)| self.is_there(wanted, there))
            }
            (Value::String(wanted), Value::String(there)) if self == Self::AsQuantities => {
                quantity::are_same(wanted, there)
            }
            (wanted, there) => wanted == there,
        }
    }
}

/// Whether the API server omits `value`: it omits most fields that have their type's zero value.
fn is_nothing(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Returns the path of the first field in which `there` differs from `wanted`.
pub(crate) fn difference(wanted: &Value, there: &Value) -> Option<String> {
    if is_there(wanted, there) {
        return None;
    }
    let mut path = Vec::new();
    let (mut wanted, mut there, mut compared) = (wanted, there, Compared::AsWritten);
    // The loop is bounded by the depth of the JSON, which the parser limits.
    loop {
        let differs = match (wanted, there) {
            (Value::Object(wanted), Value::Object(there)) => wanted
                .iter()
                .find(|(key, wanted)| there.get(*key).is_some_and(|there| !compared.below(key).is_there(wanted, there)))
                .and_then(|(key, wanted)| Some((key.clone(), wanted, there.get(key)?))),
            (Value::Array(wanted), Value::Array(there)) => wanted
                .iter()
                .zip(there)
                .enumerate()
                .find(|(_, (wanted, there))| !compared.is_there(wanted, there))
                .map(|(index, (wanted, there))| (index.to_string(), wanted, there)),
            _ => None,
        };
        let Some((key, deeper, other)) = differs else { return Some(path.join(".")) };
        compared = compared.below(&key);
        path.push(key);
        (wanted, there) = (deeper, other);
    }
}

/// Returns the other field managers that an object lists.
pub(crate) fn other_writers(there: &Value) -> BTreeSet<String> {
    of_others(there).filter_map(|entry| entry.get("manager")?.as_str().map(str::to_owned)).collect()
}

/// Returns the `managedFields` entries of other managers, except those for the status.
pub(crate) fn of_others(there: &Value) -> impl Iterator<Item = &Value> {
    entries(there).filter(|entry| entry.get("manager").is_some_and(|manager| manager != FIELD_MANAGER))
}

/// Returns an object's `managedFields` entries, except those for the status.
pub(crate) fn entries(there: &Value) -> impl Iterator<Item = &Value> {
    let fields = there.pointer("/metadata/managedFields").and_then(Value::as_array).into_iter().flatten();
    fields.filter(|entry| entry.get("subresource").is_none_or(|part| part == ""))
}

/// Returns an object's controlling owner, if any.
pub(crate) fn controller(object: &impl ResourceExt) -> Option<&OwnerReference> {
    object.owner_references().iter().find(|owner| owner.controller == Some(true))
}

/// Returns a short content hash that is stable across operator versions: FNV-1a, 64 bits.
pub(crate) fn fingerprint(value: &Value) -> String {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = write_in_order(value, &mut text);
    for byte in text.bytes() {
        hash ^= u64::from(byte);
        hash = hash.wrapping_mul(0x0100_0000_01b3);
    }
    format!("{hash:016x}")
}

/// Writes JSON with every object's fields sorted by name, regardless of insertion order.
fn write_in_order(value: &Value, text: &mut String) -> fmt::Result {
    let comma = |place: usize| if place == 0 { "" } else { "," };
    match value {
        Value::Object(fields) => {
            let mut fields: Vec<(&String, &Value)> = fields.iter().collect();
            fields.sort_unstable_by_key(|(key, _)| *key);
            text.push('{');
            for (place, (key, value)) in fields.into_iter().enumerate() {
                write!(text, "{}{key:?}:", comma(place))?;
                write_in_order(value, text)?;
            }
            text.write_char('}')
        }
        Value::Array(items) => {
            text.push('[');
            for (place, item) in items.iter().enumerate() {
                text.push_str(comma(place));
                write_in_order(item, text)?;
            }
            text.write_char(']')
        }
        other => write!(text, "{other}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn defaults_that_the_api_server_adds_are_no_difference() {
        let wanted = json!({"spec": {"ports": [{"port": 1}], "empty": {}}});
        let there = json!({"spec": {"ports": [{"port": 1, "protocol": "TCP"}], "type": "ClusterIP"}, "status": {}});
        assert!(is_there(&wanted, &there));
    }

    #[test]
    fn what_the_api_server_leaves_out_as_it_is_nothing_is_no_difference() {
        // As templates write it: `from: [{ipBlock: {cidr: 10.0.0.0/8, except: []}}]`, `env: [{name: MODE, value: ""}]`.
        for (wanted, there) in [
            (json!({"ipBlock": {"cidr": "10.0.0.0/8", "except": []}}), json!({"ipBlock": {"cidr": "10.0.0.0/8"}})),
            (json!({"env": [{"name": "MODE", "value": ""}]}), json!({"env": [{"name": "MODE"}]})),
            (json!({"hostNetwork": false, "weight": 0}), json!({})),
        ] {
            assert!(is_there(&wanted, &there), "{wanted}");
        }
        assert!(!is_there(&json!({"except": ["10.1.0.0/16"]}), &json!({})));
        assert!(!is_there(&json!({"except": []}), &json!({"except": ["10.1.0.0/16"]})));
    }

    #[test]
    fn quantities_are_compared_by_what_they_are_worth_and_all_else_as_it_is_written() {
        let broker = |cpu: &str, version: &str| json!({"resources": {"requests": {"cpu": cpu}}, "env": [{"name": "VERSION", "value": version}]});
        assert!(is_there(&broker("0.5", "1.1"), &broker("500m", "1.1")));
        assert!(!is_there(&broker("0.5", "1.1"), &broker("500m", "1.10")));
        let path = difference(&broker("0.5", "1.1"), &broker("600m", "1.1"));
        assert_eq!(path.as_deref(), Some("resources.requests.cpu"));
        assert_eq!(difference(&broker("0.5", "1.1"), &broker("500m", "1")).as_deref(), Some("env.0.value"));
    }

    #[test]
    fn a_changed_value_and_a_list_of_another_length_are_differences() {
        let wanted = json!({"spec": {"ports": [{"port": 1}]}});
        assert!(!is_there(&wanted, &json!({"spec": {"ports": [{"port": 2}]}})));
        assert!(!is_there(&wanted, &json!({"spec": {"ports": [{"port": 1}, {"port": 2}]}})));
        assert!(!is_there(&wanted, &json!({"spec": {}})));
    }

    #[test]
    fn a_second_owner_is_no_difference_and_another_one_is() {
        let owned = |owners: Value| json!({"metadata": {"ownerReferences": owners}});
        let wanted = owned(json!([{"uid": "ours", "controller": true}]));
        assert!(is_there(&wanted, &owned(json!([{"uid": "theirs"}, {"uid": "ours", "controller": true}]))));
        assert!(!is_there(&wanted, &owned(json!([{"uid": "theirs", "controller": true}, {"uid": "ours"}]))));
        assert!(!is_there(&wanted, &owned(json!([]))));
    }

    #[test]
    fn a_difference_is_named_by_its_path() {
        let wanted = json!({"spec": {"ports": [{"port": 1}, {"port": 2}], "type": "ClusterIP"}});
        let there = json!({"spec": {"ports": [{"port": 1}, {"port": 3}], "type": "ClusterIP"}});
        assert_eq!(difference(&wanted, &there).as_deref(), Some("spec.ports.1.port"));
        assert_eq!(difference(&wanted, &json!({"spec": {"type": "ClusterIP"}})).as_deref(), Some("spec"));
        assert_eq!(difference(&wanted, &wanted), None);
    }

    #[test]
    fn the_mark_of_a_secret_tells_nothing_of_its_values() {
        let secret = |data: Value| {
            Object::new(Kind::Secret, "orders".to_owned(), &json!({"metadata": {}, "data": data})).unwrap().value
        };
        let (old, new) = (secret(json!({"password": "b2xk"})), secret(json!({"password": "bmV3"})));
        assert_eq!(old["metadata"], new["metadata"]);
        assert!(!is_there(&new, &old), "another password is written all the same");
        assert_ne!(old["metadata"], secret(json!({"password": "b2xk", "ca.crt": "UEVN"}))["metadata"]);
    }

    #[test]
    fn a_fingerprint_never_changes_from_one_version_to_the_next() {
        assert_eq!(fingerprint(&json!({"a": 1})), "9c3e82dd6fcae8b1");
        assert_eq!(fingerprint(&json!({"b": [null, {}, "x\n"], "a": []})), "f11cb1b0c9058489");
    }
}
