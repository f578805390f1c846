//! Removes TLS keys that the operator wrote to a client Secret and no longer wants. An apply does not remove keys that
//! a Secret was created with, and a client that finds the old CA in `ca.crt` trusts no other.

use kube::{
    Api,
    api::{DynamicObject, Patch, PatchParams},
};
use serde_json::{Map, Value, json};

use crate::{
    message_queue::build::{AUTHORITIES_KEY, BINDING_TYPE, SECURE_PORT_KEY, SECURE_URI_KEY},
    names::FIELD_MANAGER,
    objects::{entries, of_others},
};

/// Returns an object's stale keys. Excludes keys that somebody else owns or co-owns, and keys that cannot be removed,
/// because that refusal would block all later writes.
pub(crate) fn of(there: &Value, wanted: &Value) -> Vec<&'static str> {
    if wanted["type"] != BINDING_TYPE || there["immutable"] == true {
        return Vec::new();
    }
    let is_stale = |key: &&str| {
        let has_it = |secret: &Value| secret["data"].get(*key).is_some();
        let owns_it = |entry: &Value| entry["fieldsV1"]["f:data"].get(format!("f:{key}")).is_some();
        has_it(there) && !has_it(wanted) && entries(there).any(owns_it) && !of_others(there).any(owns_it)
    };
    [AUTHORITIES_KEY, SECURE_PORT_KEY, SECURE_URI_KEY].into_iter().filter(is_stale).collect()
}

/// Removes the stale keys, if any. Fails with a conflict if the Secret has changed from `there`.
pub(crate) async fn take_out(
    api: &Api<DynamicObject>,
    name: &str,
    there: &Value,
    wanted: &Value,
) -> Result<(), kube::Error> {
    let data: Map<String, Value> = of(there, wanted).into_iter().map(|key| (key.to_owned(), Value::Null)).collect();
    if data.is_empty() {
        return Ok(());
    }
    let patch = json!({"metadata": {"resourceVersion": there["metadata"]["resourceVersion"]}, "data": data});
    let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    api.patch(name, &parameters, &Patch::Merge(patch)).await.map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_operator_alone_wrote_for_tls_is_stale() {
        let written_by = |managers: &[&str]| {
            let fields = json!({"f:data": {"f:ca.crt": {}, "f:password": {}}});
            let all: Vec<Value> = managers.iter().map(|name| json!({"manager": name, "fieldsV1": fields})).collect();
            json!({"metadata": {"managedFields": all}, "type": BINDING_TYPE,
                "data": {"ca.crt": "eA==", "password": "eA=="}})
        };
        let (wanted, mut own) = (json!({"type": BINDING_TYPE}), written_by(&[FIELD_MANAGER]));
        assert_eq!(of(&own, &wanted), ["ca.crt"]);
        assert!(of(&own, &own).is_empty(), "it is wanted");
        assert!(of(&own, &json!({"type": "kubernetes.io/tls"})).is_empty(), "it is not for clients");
        for there in [written_by(&[]), written_by(&["kubectl"]), written_by(&[FIELD_MANAGER, "kubectl"])] {
            assert!(of(&there, &wanted).is_empty(), "{there}");
        }
        own["immutable"] = json!(true);
        assert!(of(&own, &wanted).is_empty());
    }
}
