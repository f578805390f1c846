//! Who wrote which field (`managedFields`) is half of an object, and would be copied with it at each look.

use kube::{Resource, api::DynamicObject};

use crate::{message_queue::build::BINDING_TYPE, names, objects::Kind};

/// Keeps nothing of it.
pub(super) fn without_writers<K: Resource>(mut object: K) -> K {
    object.meta_mut().managed_fields = None;
    object
}

/// Keeps who wrote to an object and when, and which fields only where something is decided by that: those of a Service
/// (`widening`), of a Secret for clients (`stale_keys`), and those of a StatefulSet that the operator did not apply (`strays`).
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
