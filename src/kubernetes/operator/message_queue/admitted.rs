//! Handles changes that admission makes to the brokers' pod template: a mirrored or digest-pinned image, larger
//! requests, a sidecar. Writing the template again would change nothing. So the template that the API server returned
//! stands in for the written one as long as it is unchanged, and all decisions use the written one.
//!
//! This covers only the template, and not the parts essential to a broker: `replicas`, `OnDelete` and the annotations
//! must be as desired, or the StatefulSet is `Overwritten`. A freshly started operator has no response yet, and writes
//! once more to get one.

use kube::api::DynamicObject;
use serde_json::{Value, json};

use crate::{
    message_queue::strays,
    names::WRITTEN_ANNOTATION,
    objects::{Compared, is_there},
};

/// A StatefulSet that was written, and whose template the API server changed.
#[derive(Debug, Clone)]
pub(crate) struct Admitted {
    written: Value,
    /// The `mark` of the API server's response.
    answer: Value,
}

impl Admitted {
    /// Returns `None` if the template is unchanged, or no longer describes a broker.
    pub(super) fn of(written: &Value, answer: &Value) -> Option<Self> {
        let (wanted, there) = (template(written), template(answer));
        (!is_there(wanted, there) && is_intact(wanted, there))
            .then(|| Self { written: written.clone(), answer: mark(answer) })
    }

    /// Puts the written template into `set` if `set` has the admitted version of it. Does nothing if somebody else
    /// added something just before the write: the response contains that too, and it must be detected and removed.
    pub(super) fn show_as_written(&self, set: &mut DynamicObject) {
        let Ok(there) = serde_json::to_value(&*set) else { return };
        if mark(&there) == self.answer
            && !strays::are_in(&there, &self.written)
            && let Some(shown) = set.data.pointer_mut("/spec/template")
        {
            shown.clone_from(template(&self.written));
        }
    }
}

fn template(set: &Value) -> &Value {
    &set["spec"]["template"]
}

/// Returns the template together with the write that produced it, because the response to a later write may have been
/// lost. Not a fingerprint, because a colliding template can be crafted.
fn mark(set: &Value) -> Value {
    json!([set["metadata"]["annotations"][WRITTEN_ANNOTATION], template(set)])
}

/// Whether pods of the template `there` have a broker's labels, configuration file and volumes, and start, probe and
/// stop the broker as `wanted` does.
fn is_intact(wanted: &Value, there: &Value) -> bool {
    let (Some(Value::Object(fields)), Some(admitted)) = (broker(wanted), broker(there)) else { return false };
    is_there(&wanted["metadata"], &there["metadata"])
        && Compared::AmongOthers.is_there(&wanted["spec"]["volumes"], &there["spec"]["volumes"])
        && fields.iter().all(|(field, wanted)| match field.as_str() {
            "image" | "imagePullPolicy" | "resources" | "securityContext" => true,
            "env" | "ports" | "volumeMounts" => Compared::AmongOthers.is_there(wanted, &admitted[field]),
            _ => is_there(wanted, &admitted[field]),
        })
}

fn broker(template: &Value) -> Option<&Value> {
    template["spec"]["containers"].as_array()?.iter().find(|container| container["name"] == "broker")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written() -> Value {
        let broker = json!({"name": "broker", "image": "ferrymq:1", "args": ["broker"], "env": [{"name": "A"}],
            "resources": {"requests": {"cpu": "100m"}}, "volumeMounts": [{"name": "data", "mountPath": "/data"}]});
        let pod = json!({"containers": [broker], "volumes": [{"name": "token"}], "tolerations": [{"key": "a"}]});
        json!({"metadata": {"annotations": {WRITTEN_ANNOTATION: "1"}},
            "spec": {"replicas": 3, "template": {"metadata": {"labels": {"a": "b"}}, "spec": pod}}})
    }

    /// What was written, with this at that place of its template.
    fn with(place: &str, value: Value) -> Value {
        let mut set = written();
        *set["spec"]["template"].pointer_mut(place).unwrap() = value;
        set
    }

    /// Whether what is there counts as written, after this answer.
    fn counts(answer: &Value, there: &Value) -> bool {
        let mut set: DynamicObject = serde_json::from_value(there.clone()).unwrap();
        if let Some(admitted) = Admitted::of(&written(), answer) {
            admitted.show_as_written(&mut set);
        }
        is_there(&written()["spec"], &set.data["spec"])
    }

    #[test]
    fn admission_may_change_what_a_broker_runs_with_and_not_what_makes_it_one() {
        let with_sidecar = json!([{"name": "proxy"}, broker(template(&written())).unwrap()]);
        for (place, value, is_taken) in [
            ("/spec/containers/0/image", json!("mirror.example/ferrymq:1"), true),
            ("/spec/containers/0/resources/requests/cpu", json!("250m"), true),
            ("/spec/containers/0/env", json!([{"name": "PROXY"}, {"name": "A"}]), true),
            ("/spec/containers", with_sidecar, true),
            ("/spec/volumes", json!([{"name": "token"}, {"name": "trust"}]), true),
            ("/spec/tolerations", json!([{"key": "a"}, {"key": "b"}]), true),
            ("/spec/containers/0/name", json!("other"), false),
            ("/spec/containers/0/args", json!(["dev", "broker"]), false),
            ("/spec/containers/0/env", json!([{"name": "PROXY"}]), false),
            ("/spec/containers/0/volumeMounts/0/name", json!("scratch"), false),
            ("/spec/volumes", json!([{"name": "trust"}]), false),
            ("/metadata/labels/a", json!("c"), false),
        ] {
            let answer = with(place, value);
            assert_eq!(counts(&answer, &answer), is_taken, "{place}: {answer}");
        }
    }

    #[test]
    fn an_answer_stands_for_the_template_of_its_own_write_and_for_nothing_else() {
        let image = |image: &str| with("/spec/containers/0/image", json!(image));
        let answer = image("mirror.example/ferrymq:1");
        assert!(!counts(&answer, &image("ferrymq:2")), "somebody has changed it since");
        let mut later = answer.clone();
        later["metadata"]["annotations"][WRITTEN_ANNOTATION] = json!("2");
        assert!(!counts(&answer, &later));
        let mut scaled = answer;
        scaled["spec"]["replicas"] = json!(1);
        assert!(!counts(&scaled, &scaled));
    }

    #[test]
    fn what_somebody_adds_just_before_the_write_does_not_pass_for_admitted() {
        let mut answer = with("/spec/volumes", json!([{"name": "token"}, {"name": "host"}]));
        let volumes = json!({"f:volumes": {r#"k:{"name":"host"}"#: {}}});
        answer["metadata"]["managedFields"] = json!([{"manager": "kubectl-edit", "operation": "Update",
            "fieldsV1": {"f:spec": {"f:template": {"f:spec": volumes}}}}]);
        assert!(!counts(&answer, &answer));
    }
}
