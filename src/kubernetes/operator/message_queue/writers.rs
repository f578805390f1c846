//! Strips `managedFields`, which makes up half of an object and would be parsed and copied in every reconcile.

use ferrymq_api::{MessageQueue, MessageQueueSpec, MessageQueueStatus};
use k8s_openapi::{
    api::core::v1::{
        PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeClaimStatus, Pod, PodSpec, PodStatus,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Resource, api::DynamicObject};
use serde::{Deserialize, Deserializer, de::IgnoredAny};

use crate::{message_queue::build::BINDING_TYPE, names, objects::Kind};

/// Defines a type that deserializes a kind without its `managedFields`.
macro_rules! sent {
    ($sent:ident, $kind:ident, $spec:ty, $status:ty) => {
        #[derive(Debug, Clone, Deserialize, Resource)]
        #[resource(inherit = $kind)]
        pub(super) struct $sent {
            #[serde(default, deserialize_with = "without_writers")]
            metadata: ObjectMeta,
            spec: $spec,
            status: Option<$status>,
        }

        impl From<$sent> for $kind {
            fn from($sent { metadata, spec, status }: $sent) -> Self {
                Self { metadata, spec, status }
            }
        }
    };
}

sent!(SentCluster, MessageQueue, MessageQueueSpec, MessageQueueStatus);
sent!(SentPod, Pod, Option<PodSpec>, PodStatus);
sent!(SentClaim, PersistentVolumeClaim, Option<PersistentVolumeClaimSpec>, PersistentVolumeClaimStatus);

fn without_writers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ObjectMeta, D::Error> {
    #[derive(Deserialize)]
    struct SentMetadata {
        #[serde(default, rename = "managedFields")]
        _managed_fields: IgnoredAny,
        #[serde(flatten)]
        rest: ObjectMeta,
    }
    SentMetadata::deserialize(deserializer).map(|sent| sent.rest)
}

/// Keeps who wrote an object and when, but keeps the field lists only if a decision needs them: for a Service
/// (`widening`), for a client Secret (`stale_keys`), and for StatefulSet fields that the operator did not apply
/// (`strays`).
pub(super) fn without_idle_fields(kind: Kind, mut object: DynamicObject) -> DynamicObject {
    let is_binding = kind == Kind::Secret && object.data["type"] == BINDING_TYPE;
    for entry in object.metadata.managed_fields.iter_mut().flatten() {
        let is_applied =
            entry.manager.as_deref() == Some(names::FIELD_MANAGER) && entry.operation.as_deref() == Some("Apply");
        if !(is_binding || kind == Kind::Service || (kind == Kind::StatefulSet && !is_applied)) {
            entry.fields_v1 = None;
        }
    }
    object
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn all_of_a_pod_is_read_but_who_wrote_which_field_however_deep_that_is() {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders", "uid": "s"});
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": []}, "status": {"phase": "Running"},
            "metadata": {"name": "orders-0", "generation": 2, "deletionTimestamp": "2026-01-02T03:04:05Z",
                "labels": {"a": "b"}, "ownerReferences": [owner]}});
        let whole: Pod = serde_json::from_value(pod.clone()).unwrap();
        pod["metadata"]["managedFields"] = json!([{"fieldsV1": "DEEP"}]);
        let deep = format!("{}{{}}{}", r#"{"f:a":"#.repeat(200), "}".repeat(200));
        let sent: SentPod = serde_json::from_str(&pod.to_string().replace(r#""DEEP""#, &deep)).unwrap();
        assert_eq!(Pod::from(sent), whole);
    }

    #[test]
    fn of_who_wrote_which_field_only_that_is_kept_which_something_is_decided_by() {
        let entry = |manager: &str, operation: &str| json!({"manager": manager, "operation": operation, "fieldsV1": {"f:spec": {}}});
        let ours = names::FIELD_MANAGER;
        let entries = [entry(ours, "Apply"), entry(ours, "Update"), entry("kubectl", "Apply")];
        let kept = |kind| -> Vec<bool> {
            let object = serde_json::from_value(json!({"metadata": {"managedFields": entries}})).unwrap();
            without_idle_fields(kind, object).managed_fields().iter().map(|entry| entry.fields_v1.is_some()).collect()
        };
        assert_eq!(kept(Kind::StatefulSet), [false, true, true]);
        assert_eq!(kept(Kind::Service), [true; 3]);
        assert_eq!(kept(Kind::Secret), [false; 3]);
    }
}
