//! The brokers: one volume each, and none waits for another to be ready (`Parallel`), though a pod that cannot be made holds up
//! others (`batches.rs`). Pods are replaced by the operator, one at a time and when that endangers nothing (`OnDelete`), not by
//! the StatefulSet's controller, which knows nothing of mirrors.

use std::collections::BTreeMap;

use ferrymq_api::{Cluster, ListenerPort, ListenerProtocol};
use k8s_openapi::{
    api::{
        apps::v1::{
            StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec, StatefulSetUpdateStrategy,
        },
        core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, PodTemplateSpec, VolumeResourceRequirements},
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta},
};
use serde_json::{Value, json};

use super::{archives, object_meta, pod, selector};
use crate::{
    message_queue::{certificates::client_secret, plan::Plan, trial::Trial},
    names,
    objects::fingerprint,
};

pub(crate) fn stateful_set(cluster: &Cluster, plan: &Plan) -> StatefulSet {
    let (mark, template, tried) = match &plan.trial {
        Some(Trial { served, tried: Some(tried), .. }) => (served.mark.clone(), served.template.clone(), Some(tried)),
        _ => {
            let mark = plan.kept.as_ref().map_or_else(|| input(cluster), |kept| kept.mark.clone());
            (mark, template(cluster, plan), None)
        }
    };
    let mut metadata = object_meta(cluster, names::stateful_set(&cluster.name));
    let mut annotations = BTreeMap::from([(names::INPUT_ANNOTATION.to_owned(), mark)]);
    annotations.insert(names::REPLICAS_ANNOTATION.to_owned(), plan.scale.replicas.to_string());
    annotations.extend(tried.map(|tried| (names::TRIED_ANNOTATION.to_owned(), tried.clone())));
    metadata.annotations = Some(annotations);
    let spec = StatefulSetSpec {
        replicas: Some(i32::try_from(plan.scale.replicas).unwrap_or(i32::MAX)),
        pod_management_policy: Some("Parallel".to_owned()),
        selector: selector(cluster),
        service_name: Some(names::nodes_service(&cluster.name)),
        template,
        volume_claim_templates: Some(plan.kept_claims.clone().unwrap_or_else(|| vec![claim(cluster, plan)])),
        persistent_volume_claim_retention_policy: Some(retention()),
        update_strategy: Some(StatefulSetUpdateStrategy {
            type_: Some("OnDelete".to_owned()),
            ..StatefulSetUpdateStrategy::default()
        }),
        // Only a revision that is replaced by hand and comes back matters; ten old templates do not.
        revision_history_limit: Some(2),
        ..StatefulSetSpec::default()
    };
    StatefulSet { metadata, spec: Some(spec), ..StatefulSet::default() }
}

/// Returns the pod template: the previous one if the plan keeps it.
pub(super) fn template(cluster: &Cluster, plan: &Plan) -> PodTemplateSpec {
    let kept = plan.kept.as_ref().map(|kept| kept.template.clone());
    kept.unwrap_or_else(|| pod::template(cluster, &plan.image, plan.pull_policy.as_deref()))
}

/// The StatefulSet never owns the claims, or deleting it would delete all messages. See `reclaim.rs`.
fn retention() -> StatefulSetPersistentVolumeClaimRetentionPolicy {
    StatefulSetPersistentVolumeClaimRetentionPolicy {
        when_deleted: Some("Retain".to_owned()),
        when_scaled: Some("Retain".to_owned()),
    }
}

fn claim(cluster: &Cluster, plan: &Plan) -> PersistentVolumeClaim {
    let mut annotations = BTreeMap::from([(names::ASKED_SIZE_ANNOTATION.to_owned(), plan.volume_size.clone())]);
    annotations.extend(plan.shrinks.then(|| (names::SHRINKS_ANNOTATION.to_owned(), "true".to_owned())));
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some("data".to_owned()),
            labels: Some(names::labels(cluster)),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: cluster.storage.class.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(BTreeMap::from([("storage".to_owned(), Quantity(plan.volume_size.clone()))])),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    }
}

/// Fingerprints the parts of the spec that affect pods and configuration. Pods are replaced when this changes, and only
/// then.
///
/// A setting that is added in a later version must be left out while it has its default: else that version, once
/// installed, would restart every broker.
pub(crate) fn input(cluster: &Cluster) -> String {
    // Both HTTP protocols have one scheme, and a change from one to the other needs a restart.
    let spoken = |listener: &ListenerPort| match listener.protocol {
        ListenerProtocol::Prometheus => listener.protocol.as_str(),
        ListenerProtocol::Amqp | ListenerProtocol::Management => listener.scheme(),
    };
    let listeners: Vec<Value> =
        cluster.listeners.iter().map(|listener| json!([listener.name, spoken(listener), listener.port])).collect();
    let mut input = json!({
        "image": cluster.pods.image,
        "pullPolicy": cluster.pods.pull_policy.map(ferrymq_api::ImagePullPolicy::as_str),
        "pullSecrets": cluster.pods.pull_secrets,
        "resources": cluster.pods.resources,
        "spreadKey": cluster.pods.spread_key,
        "template": cluster.pods.template,
        "memoryHighWater": cluster.memory_high_water,
        "listeners": listeners,
    });
    if let (Some(secret), Some(input)) = (client_secret(cluster), input.as_object_mut()) {
        input.insert("clientTls".to_owned(), secret.into());
    }
    if let (Some(archives), Some(input)) = (archives::input(cluster), input.as_object_mut()) {
        input.insert("archives".to_owned(), archives);
    }
    fingerprint(&input)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{cluster, plan};

    #[test]
    fn brokers_start_together_with_a_volume_each() {
        let cluster = cluster("{replicas: 3, storage: {size: 20Gi, storageClassName: fast}}");
        let spec = stateful_set(&cluster, &plan(&cluster)).spec.unwrap();
        assert_eq!(spec.pod_management_policy.as_deref(), Some("Parallel"));
        assert_eq!(spec.service_name.as_deref(), Some("orders-nodes"));
        let claims = spec.volume_claim_templates.unwrap();
        assert_eq!(claims[0].metadata.annotations.as_ref().unwrap()[names::ASKED_SIZE_ANNOTATION], "20Gi");
        let claim = claims.first().and_then(|claim| claim.spec.as_ref()).unwrap();
        assert_eq!(claim.storage_class_name.as_deref(), Some("fast"));
    }

    #[test]
    fn volumes_outlive_the_stateful_set_whatever_is_said() {
        for spec in ["{storage: {size: 1Gi}}", "{storage: {size: 1Gi, reclaimPolicy: Delete}}"] {
            let cluster = cluster(spec);
            let spec = stateful_set(&cluster, &plan(&cluster)).spec.unwrap();
            let retention = spec.persistent_volume_claim_retention_policy.unwrap();
            assert_eq!(retention.when_deleted.as_deref(), Some("Retain"));
        }
    }

    #[test]
    fn scaling_and_reclaiming_restart_no_broker() {
        let before = input(&cluster("{replicas: 3, storage: {size: 1Gi}}"));
        assert_eq!(before, input(&cluster("{replicas: 5, storage: {size: 1Gi, reclaimPolicy: Delete}}")));
        assert_ne!(before, input(&cluster("{storage: {size: 1Gi}, image: 'ferrymq:2'}")));
        let with_tls = input(&cluster("{storage: {size: 1Gi}, tls: {}}"));
        assert_ne!(before, with_tls);
        assert_eq!(with_tls, input(&cluster("{storage: {size: 1Gi}, tls: {names: [a.b], certificateDuration: 9d}}")));
    }

    #[test]
    fn what_pods_were_built_from_has_the_same_mark_in_every_version() {
        assert_eq!(input(&cluster("{storage: {size: 1Gi}}")), "bbe9e8c7115ba591");
    }
}
