//! Removes foreign additions to the brokers' pod template. An apply does not remove fields that others added, and they
//! would restart every broker, so the whole template is replaced.

use kube::{
    Api,
    api::{DynamicObject, Patch, PatchParams},
};
use serde_json::{Value, json};

use crate::{
    names::{FIELD_MANAGER, INPUT_ANNOTATION, PUT_BACK_ANNOTATION, TRIED_ANNOTATION},
    objects::{Compared, entries, fingerprint, is_there, of_others},
    plain,
};

static NOTHING: Value = Value::Null;

const TEMPLATE: &str = "/spec/template";

/// Whether the template has foreign fields that differ from `wanted`, or a finished trial is still annotated.
pub(crate) fn are_in(there: &Value, wanted: &Value) -> bool {
    let (Some(as_wanted), Some(template)) = (wanted.pointer(TEMPLATE), there.pointer(TEMPLATE)) else { return false };
    if is_tried_left(there, wanted) {
        return true;
    }
    let mut fields = of_others(there).filter_map(|entry| entry.pointer("/fieldsV1/f:spec/f:template"));
    fields.any(|fields| differ(fields, as_wanted, template, Compared::AsWritten)) && !are_defaults(there, wanted)
}

/// Whether the trial annotation must go but an apply would leave it, because it came with a replaced template or a
/// dump.
fn is_tried_left(there: &Value, wanted: &Value) -> bool {
    let has_it = |entry: &Value| {
        let owned = entry.pointer("/fieldsV1/f:metadata/f:annotations");
        owned.is_some_and(|owned| owned.get(format!("f:{TRIED_ANNOTATION}")).is_some())
    };
    annotation(there, TRIED_ANNOTATION).is_some()
        && annotation(wanted, TRIED_ANNOTATION).is_none()
        && of_others(there).chain(put_back(there)).any(has_it)
}

/// Whether replacing the template changed nothing, and nothing changed since: the generation is the same. The apparent
/// differences are then API server defaults. Whoever writes a dump of the StatefulSet owns those, and keeps owning
/// them.
fn are_defaults(there: &Value, wanted: &Value) -> bool {
    annotation(there, PUT_BACK_ANNOTATION) == Some(mark(there, wanted).as_str())
}

/// Fingerprints the StatefulSet's uid and generation together with the wanted template.
fn mark(there: &Value, wanted: &Value) -> String {
    let (uid, generation) = (there.pointer("/metadata/uid"), there.pointer("/metadata/generation"));
    fingerprint(&json!([uid, generation, wanted.pointer(TEMPLATE)]))
}

fn annotation<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.pointer("/metadata/annotations")?.get(name)?.as_str()
}

/// Whether the template was replaced before. The operator owns the fields of that write separately from those that it
/// applies, so an apply does not remove them once they are unwanted. The whole template is then replaced again.
pub(crate) fn were_in(there: &Value) -> bool {
    put_back(there).any(|entry| entry.pointer("/fieldsV1/f:spec/f:template").is_some())
}

/// Returns the `managedFields` entries of the operator's updates, as opposed to its applies.
fn put_back(there: &Value) -> impl Iterator<Item = &Value> {
    entries(there).filter(|entry| {
        entry.get("manager").is_some_and(|manager| manager == FIELD_MANAGER)
            && entry.get("operation").is_some_and(|operation| operation == "Update")
    })
}

/// Whether any of `fields` differs. They use the `managedFields` syntax: `f:` and a name, or `k:` and a list item's
/// key. The recursion is as deep as the JSON, which its parser bounds.
fn differ(fields: &Value, wanted: &Value, there: &Value, compared: Compared) -> bool {
    let mut deeper = fields.as_object().into_iter().flatten().filter(|(key, _)| *key != ".").peekable();
    if deeper.peek().is_none() {
        return !compared.is_there(wanted, there);
    }
    deeper.any(|(key, fields)| match key.split_once(':') {
        Some(("f", name)) => {
            let (wanted, there) = (wanted.get(name).unwrap_or(&NOTHING), there.get(name).unwrap_or(&NOTHING));
            differ(fields, wanted, there, compared.below(name))
        }
        Some(("k", known_by)) => {
            let known_by: Value = plain::from_text(known_by).unwrap_or_default();
            differ(fields, item(wanted, &known_by), item(there, &known_by), compared)
        }
        _ => !compared.is_there(wanted, there),
    })
}

/// Returns the list item that matches all fields of `known_by`.
fn item<'a>(list: &'a Value, known_by: &Value) -> &'a Value {
    list.as_array().into_iter().flatten().find(|item| is_there(known_by, item)).unwrap_or(&NOTHING)
}

/// Replaces the template with the wanted one, leaving the rest of the spec alone.
pub(crate) async fn take_out(
    api: &Api<DynamicObject>,
    name: &str,
    there: &Value,
    wanted: &Value,
) -> Result<(), kube::Error> {
    let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    api.patch(name, &parameters, &Patch::Strategic(putting_back(there, wanted))).await.map(|_| ())
}

/// Returns the patch that replaces the template.
fn putting_back(there: &Value, wanted: &Value) -> Value {
    let mut template = wanted.pointer(TEMPLATE).cloned().unwrap_or_default();
    if let Some(template) = template.as_object_mut() {
        // The StatefulSet controller rolls back to an earlier revision in the same way.
        template.insert("$patch".to_owned(), "replace".into());
    }
    // The annotations that identify the template change with it, because the next write may fail. The last-written mark
    // does not, so the rest is still detected as missing.
    let annotations = json!({
        INPUT_ANNOTATION: annotation(wanted, INPUT_ANNOTATION),
        TRIED_ANNOTATION: annotation(wanted, TRIED_ANNOTATION),
        PUT_BACK_ANNOTATION: mark(there, wanted),
    });
    json!({"metadata": {"annotations": annotations}, "spec": {"template": template}})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::WRITTEN_ANNOTATION;

    fn template(broker: Value, more: Value) -> Value {
        let mut spec = json!({"containers": [broker]});
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({"spec": {"template": {"spec": spec}}})
    }

    /// What is there after somebody has written these fields of the pods' spec.
    fn written_by(manager: &str, fields: Value, mut there: Value) -> Value {
        there["metadata"]["managedFields"] = json!([
            {"manager": manager, "operation": "Update",
                "fieldsV1": {"f:spec": {"f:template": {"f:spec": fields}}}},
            {"manager": "kube-controller-manager", "operation": "Update", "subresource": "status",
                "fieldsV1": {"f:status": {}}},
        ]);
        there
    }

    #[test]
    fn what_somebody_adds_or_changes_is_seen_and_what_is_as_it_is_wanted_is_not() {
        let broker = json!({"name": "broker", "image": "ferrymq:1"});
        let wanted = template(broker.clone(), json!({}));
        let class = json!({"f:priorityClassName": {}});
        let added = template(broker.clone(), json!({"priorityClassName": "lowest", "dnsPolicy": "ClusterFirst"}));
        assert!(are_in(&written_by("kubectl-edit", class.clone(), added.clone()), &wanted));
        assert!(!are_in(&written_by(FIELD_MANAGER, class, added), &wanted), "what the operator wrote is its own");

        let of_broker = |field: &str| json!({"f:containers": {r#"k:{"name":"broker"}"#: {".": {}, field: {}}}});
        let more = template(json!({"name": "broker", "image": "ferrymq:1", "tty": true}), json!({}));
        assert!(are_in(&written_by("kubectl-patch", of_broker("f:tty"), more), &wanted));
        let other = template(json!({"name": "broker", "image": "ferrymq:2"}), json!({}));
        assert!(are_in(&written_by("kubectl-set", of_broker("f:image"), other), &wanted));
        let same = template(broker, json!({"dnsPolicy": "ClusterFirst"}));
        assert!(!are_in(&written_by("kubectl-set", of_broker("f:image"), same), &wanted));
    }

    #[test]
    fn a_quantity_that_somebody_wrote_in_another_way_is_as_it_is_wanted() {
        let with = |cpu: &str| template(json!({"name": "broker", "resources": {"requests": {"cpu": cpu}}}), json!({}));
        let requests = json!({"f:resources": {"f:requests": {"f:cpu": {}}}});
        let fields = json!({"f:containers": {r#"k:{"name":"broker"}"#: requests}});
        assert!(!are_in(&written_by("kubectl-edit", fields.clone(), with("500m")), &with("0.5")));
        assert!(are_in(&written_by("kubectl-edit", fields, with("600m")), &with("0.5")));
    }

    #[test]
    fn what_was_put_back_once_is_known_and_no_reason_to_write_by_itself() {
        let there = template(json!({"name": "broker"}), json!({"nodeSelector": {"disk": "ssd"}}));
        let put_back = written_by(FIELD_MANAGER, json!({"f:nodeSelector": {"f:disk": {}}}), there.clone());
        assert!(were_in(&put_back) && !are_in(&put_back, &there));
        let mut applied = put_back;
        applied["metadata"]["managedFields"][0]["operation"] = json!("Apply");
        assert!(!were_in(&applied));
    }

    #[test]
    fn defaults_that_somebody_owns_are_put_back_once_and_not_again_until_something_changes() {
        let with = |more: Value| template(json!({"name": "broker"}), more);
        let wanted = with(json!({"nodeSelector": {"disk": "ssd"}}));
        let dump = with(json!({"nodeSelector": {"disk": "ssd"}, "dnsPolicy": "ClusterFirst"}));
        let mut there = written_by("kubectl-create", json!({"f:dnsPolicy": {}, "f:nodeSelector": {}}), dump);
        there["metadata"]["uid"] = json!("first");
        there["metadata"]["generation"] = json!(1);
        assert!(are_in(&there, &wanted));

        // The API server fills in the same again: the generation stays, and so does the owner.
        let patch = putting_back(&there, &wanted);
        there["metadata"]["annotations"] = patch["metadata"]["annotations"].clone();
        assert!(!are_in(&there, &wanted));

        assert!(are_in(&there, &with(json!({}))), "applying would leave what the other one owns too");
        for (field, value) in [("generation", json!(2)), ("uid", json!("second"))] {
            let mut changed = there.clone();
            changed["metadata"][field] = value;
            assert!(are_in(&changed, &wanted), "{field}");
        }
    }

    fn annotated(annotations: Value) -> Value {
        let mut set = template(json!({"name": "broker"}), json!({}));
        set["metadata"]["annotations"] = annotations;
        set
    }

    #[test]
    fn a_trial_begins_and_ends_in_the_write_that_changes_the_template() {
        let new = annotated(json!({INPUT_ANNOTATION: "new", WRITTEN_ANNOTATION: "1"}));
        let tried = annotated(json!({INPUT_ANNOTATION: "old", TRIED_ANNOTATION: "orders-2", WRITTEN_ANNOTATION: "2"}));
        let begins = putting_back(&new, &tried)["metadata"]["annotations"].clone();
        assert_eq!(begins[INPUT_ANNOTATION], "old");
        assert_eq!(begins[TRIED_ANNOTATION], "orders-2");
        assert_eq!(begins.get(WRITTEN_ANNOTATION), None, "the rest is yet to be applied");
        let ends = putting_back(&tried, &new)["metadata"]["annotations"].clone();
        assert_eq!(ends[INPUT_ANNOTATION], "new");
        assert_eq!(ends.get(TRIED_ANNOTATION), Some(&Value::Null));
    }

    #[test]
    fn the_annotation_of_a_trial_that_is_over_is_taken_out_where_applying_would_leave_it() {
        let (tried, over) = (annotated(json!({TRIED_ANNOTATION: "orders-2"})), annotated(json!({})));
        let fields = json!({"f:metadata": {"f:annotations": {"f:ferrymq.io/tried": {}}}});
        for (manager, operation, is_left) in
            [(FIELD_MANAGER, "Update", true), ("kubectl", "Apply", true), (FIELD_MANAGER, "Apply", false)]
        {
            let mut there = tried.clone();
            there["metadata"]["managedFields"] =
                json!([{"manager": manager, "operation": operation, "fieldsV1": fields}]);
            assert_eq!(are_in(&there, &over), is_left, "{manager} {operation}");
            assert!(!are_in(&there, &tried), "{manager} {operation}");
        }
    }
}
