//! Records on each claim, in an annotation, the size that the operator requested. A resizer, a webhook or a person may
//! raise the claim's request; that is no reason to replace its volume. Only a spec that falls below the recorded size
//! is.
//!
//! The StatefulSet's template sets the annotation, and so does every expansion. It is written separately if an earlier
//! version or a person created the claim, or if the spec catches up with somebody else's request.

use ferrymq_api::Cluster;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;

use crate::{
    context::Context,
    error::ReconcileError,
    message_queue::{
        dereference::Observed,
        trouble::Trouble,
        volumes::{self, Size},
    },
    names::{self, ASKED_SIZE_ANNOTATION, SHRINKS_ANNOTATION},
    quantity,
};

/// Brokers whose volumes are to be replaced: they are too large, and the operator itself has asked for more than is wanted now.
pub(super) fn lowered(wanted: &Size, observed: &Observed) -> Vec<u32> {
    let mut large = volumes::too_large(wanted, observed);
    large.retain(|ordinal| {
        let asked = observed.claims.get(ordinal).and_then(|claim| asked(claim, observed));
        asked.is_some_and(|asked| wanted.is_exceeded_by(asked))
    });
    large
}

/// Returns a message, with advice, about volumes that are too large but are kept.
pub(super) fn enlarged(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let wanted = volumes::wanted(cluster, observed);
    let lowered = lowered(&wanted, observed);
    let kept = volumes::too_large(&wanted, observed).into_iter().filter(|ordinal| !lowered.contains(ordinal));
    let kept: Vec<String> = kept.map(|ordinal| names::claim(&cluster.name, ordinal)).collect();
    (!kept.is_empty()).then(|| {
        format!(
            "more than {} was asked of {}, not by the operator as far as it knows, and stays; new volumes do not get that: \
             raise storage.size where brokers need it",
            wanted.text,
            kept.join(", ")
        )
    })
}

/// Returns the size annotated on a claim or claim template.
pub(super) fn noted(claim: &PersistentVolumeClaim) -> Option<u64> {
    quantity::bytes(claim.annotations().get(ASKED_SIZE_ANNOTATION)?)
}

/// Returns the size that the operator requested for a claim. Without an annotation the template decides, which errs
/// towards keeping the volume.
fn asked(claim: &PersistentVolumeClaim, observed: &Observed) -> Option<u64> {
    noted(claim).or_else(|| {
        let template = volumes::template(observed)?;
        let is_for_smaller = |it: &PersistentVolumeClaim| it.annotations().contains_key(SHRINKS_ANNOTATION);
        // An earlier version made this template to replace the claims that were there.
        let is_begun = is_for_smaller(template) && !is_for_smaller(claim);
        noted(template).or_else(|| volumes::requested(if is_begun { claim } else { template }))
    })
}

/// Returns the size to annotate on a claim, unless it is already there. A claim that is too small is annotated when it
/// is expanded.
fn due(claim: &PersistentVolumeClaim, wanted: &Size, observed: &Observed) -> Option<u64> {
    let requested = volumes::requested(claim).filter(|requested| *requested >= wanted.bytes)?;
    let due = asked(claim, observed).unwrap_or_default().clamp(wanted.bytes, requested);
    (noted(claim) != Some(due)).then_some(due)
}

/// Writes the annotations that are due. Returns the problem to report if one is refused.
pub(super) async fn note(cluster: &Cluster, observed: &Observed, context: &Context) -> Option<Trouble> {
    let claims = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &cluster.namespace);
    let wanted = volumes::wanted(cluster, observed);
    let mut refused = None;
    for claim in observed.claims.values() {
        let Some(bytes) = due(claim, &wanted, observed) else { continue };
        let name = claim.name_any();
        // Patch only the version that was read: the claim may have been annotated or recreated since.
        let patch = json!({"metadata": {"resourceVersion": claim.resource_version(),
            "annotations": {ASKED_SIZE_ANNOTATION: bytes.to_string()}}});
        let noting = async {
            match claims.patch(&name, &PatchParams::default(), &Patch::Merge(&patch)).await {
                Ok(_) => Ok(()),
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
                Err(source) => Err(ReconcileError::Write { what: format!("PersistentVolumeClaim {name}"), source }),
            }
        };
        let what = format!("{}/{name} has its size noted", cluster.namespace);
        let written = context.refusals.attempt(&what, noting).await;
        refused = refused.or(written.err().flatten());
    }
    refused
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::{
        fixture::{cluster, rolling},
        message_queue::scale::{Step, decide},
    };

    fn claim(size: &str, annotations: &Value) -> Value {
        json!({"metadata": {"annotations": annotations}, "spec": {"resources": {"requests": {"storage": size}}},
            "status": {"phase": "Bound", "capacity": {"storage": size}}})
    }

    /// Three brokers with such claims, and a StatefulSet with that template.
    fn observed(template: &Value, each: &Value) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        let spec = json!({"replicas": 3, "selector": {}, "template": {}, "volumeClaimTemplates": [template]});
        observed.stateful_set.as_mut().unwrap().spec = serde_json::from_value(spec).unwrap();
        for claim in observed.claims.values_mut() {
            *claim = serde_json::from_value(each.clone()).unwrap();
        }
        observed
    }

    fn sized(size: &str) -> Cluster {
        cluster(&format!("{{replicas: 3, storage: {{size: {size}}}}}"))
    }

    fn replaced(size: &str, observed: &Observed) -> usize {
        lowered(&volumes::wanted(&sized(size), observed), observed).len()
    }

    /// Writes the notes that are due for this size, and gives how many.
    fn look(size: &str, observed: &mut Observed) -> usize {
        let read = observed.clone();
        let wanted = volumes::wanted(&sized(size), &read);
        let mut writes = 0;
        for claim in observed.claims.values_mut() {
            if let Some(bytes) = due(claim, &wanted, &read) {
                claim.annotations_mut().insert(ASKED_SIZE_ANNOTATION.to_owned(), bytes.to_string());
                writes += 1;
            }
        }
        writes
    }

    #[test]
    fn volumes_that_somebody_else_has_enlarged_stay() {
        for annotations in [json!({}), json!({ASKED_SIZE_ANNOTATION: "2Gi"})] {
            let mut observed = observed(&claim("2Gi", &annotations), &claim("5Gi", &annotations));
            for size in ["2Gi", "2Gi, autoGrow: {limit: 3Gi}"] {
                let scale = decide(&sized(size), &observed);
                assert_eq!((scale.replicas, scale.step), (3, Step::None), "{size} {annotations}");
                look(size, &mut observed);
                assert_eq!((replaced(size, &observed), look(size, &mut observed)), (0, 0), "{size} {annotations}");
                assert!(enlarged(&sized(size), &observed).unwrap().contains("data-orders-2"));
            }
        }
    }

    #[test]
    fn volumes_are_replaced_once_where_a_webhook_raises_every_claim() {
        let made = |size: &str| {
            let annotations = json!({ASKED_SIZE_ANNOTATION: size});
            observed(&claim(size, &annotations), &claim("5Gi", &annotations))
        };
        assert_eq!(look("2Gi", &mut made("2Gi")), 0, "the note comes with the template");
        assert_eq!((replaced("1Gi", &made("2Gi")), replaced("1Gi", &made("1Gi"))), (3, 0));
        assert_eq!(enlarged(&sized("1Gi"), &made("2Gi")), None);
    }

    #[test]
    fn a_size_that_the_spec_has_had_is_the_operators_own_whoever_asked_first() {
        for size in ["5Gi", "1Gi, autoGrow: {limit: 8Gi}"] {
            let mut observed = observed(&claim("1Gi", &json!({})), &claim("5Gi", &json!({})));
            assert_eq!((look(size, &mut observed), look(size, &mut observed)), (3, 0), "{size}");
            assert_eq!((look("1Gi", &mut observed), replaced("1Gi", &observed)), (0, 3), "{size}");
        }
    }

    #[test]
    fn a_template_that_alone_tells_what_was_asked_for_stays_until_that_is_noted() {
        let earlier = claim("2Gi", &json!({}));
        let mut observed = observed(&earlier, &earlier);
        assert!(matches!(decide(&sized("1Gi"), &observed).step, Step::Await(_)));
        look("1Gi", &mut observed);
        assert_eq!(decide(&sized("1Gi"), &observed).step, Step::Retemplate);
        observed.stateful_set = None;
        assert_eq!(replaced("1Gi", &observed), 3);
    }

    #[test]
    fn what_an_earlier_version_has_begun_to_replace_goes_on_but_for_the_volumes_that_it_made() {
        let shrinks = json!({SHRINKS_ANNOTATION: "true"});
        let template = claim("1Gi", &shrinks);
        assert_eq!(replaced("1Gi", &observed(&template, &claim("2Gi", &json!({})))), 3);
        assert_eq!(replaced("1Gi", &observed(&template, &claim("2Gi", &shrinks))), 0);
    }
}
