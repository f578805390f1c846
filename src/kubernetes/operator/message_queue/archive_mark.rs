//! A mark identifies an archive by its cluster and location, regardless of access settings and bandwidth. Pure.
//!
//! Marks are stored in the status of `Backup`s, so changing how they are computed invalidates the existing ones.

use ferrymq_admin_api::{ArchiveDestination, Configuration};
use ferrymq_api::{Cluster, MessageQueue};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::json;

use crate::{
    message_queue::build,
    names::{ARCHIVE, CONFIG_ANNOTATION},
    objects::fingerprint,
};

/// Returns the mark of the archive in the spec, or `None` until the cluster ID is known.
pub(crate) fn of_spec(resource: &MessageQueue, cluster: &Cluster) -> Option<String> {
    mark(resource, &build::archive(cluster)?.destination, cluster.backup.as_ref()?.source.claim())
}

/// Returns the mark of the archive that a broker uses, if its pod records that. Until the broker restarts, this is an
/// earlier spec's archive.
pub(crate) fn of_pod(resource: &MessageQueue, pod: &Pod) -> Option<String> {
    let configuration: Configuration = serde_json::from_str(pod.annotations().get(CONFIG_ANNOTATION)?).ok()?;
    let volume = pod.spec.as_ref()?.volumes.iter().flatten().find(|volume| volume.name == ARCHIVE.volume);
    let claim = volume.and_then(|volume| volume.persistent_volume_claim.as_ref());
    mark(resource, &configuration.archive?.destination, claim.map(|claim| claim.claim_name.as_str()))
}

/// Whether a pod records that its broker has no archive, or a different one than the spec. Pods created by an older
/// operator record nothing.
pub(crate) fn differs(resource: &MessageQueue, cluster: &Cluster, pod: &Pod) -> bool {
    pod.annotations().contains_key(CONFIG_ANNOTATION) && of_pod(resource, pod) != of_spec(resource, cluster)
}

fn mark(resource: &MessageQueue, destination: &ArchiveDestination, claim: Option<&str>) -> Option<String> {
    let formation = resource.status.as_ref()?.formation.as_ref()?;
    let place = match destination {
        // Every claim is mounted at the same path.
        ArchiveDestination::Directory { .. } => json!(["claim", claim]),
        ArchiveDestination::S3 { bucket, prefix, endpoint, .. } => json!(["s3", endpoint, bucket, prefix]),
        ArchiveDestination::Gcs { bucket, prefix } => json!(["gcs", bucket, prefix]),
        ArchiveDestination::Azure { account, container, prefix } => json!(["azure", account, container, prefix]),
    };
    Some(fingerprint(&json!([formation.cluster_id, place])))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::{
        fixture::{cluster, plan, resource},
        message_queue::{certificates, dereference::Observed},
        objects::Kind,
    };

    /// The mark of a cluster with this destination, which is also that of its pods.
    fn marked(id: &str, destination: &str) -> String {
        let spec = format!("{{storage: {{size: 1Gi}}, backup: {{destination: {{{destination}}}}}}}");
        let (mut resource, cluster) = (resource(&spec), cluster(&spec));
        let formation = json!({"clusterId": id, "time": "2026-11-01T12:00:00Z", "complete": true});
        resource.status = serde_json::from_value(json!({"formation": formation})).unwrap();
        let (plan, observed) = (plan(&cluster), Observed::default());
        let made = certificates::make(&cluster, &observed, &plan.certificates, SystemTime::now()).unwrap();
        let objects = build::objects(&cluster, &plan, &observed, &made).unwrap();
        let set = objects.iter().find(|object| object.kind == Kind::StatefulSet).unwrap();
        let pod: Pod = serde_json::from_value(set.value["spec"]["template"].clone()).unwrap();
        assert_eq!(of_pod(&resource, &pod), of_spec(&resource, &cluster));
        of_pod(&resource, &pod).unwrap()
    }

    #[test]
    fn an_archive_is_another_one_at_another_place_or_of_another_cluster() {
        let (claim, bucket) = ("volumeClaim: {name: a}", "s3: {bucket: shop}");
        assert_ne!(marked("c", claim), marked("earlier", claim));
        assert_ne!(marked("c", claim), marked("c", "volumeClaim: {name: b}"));
        assert_ne!(marked("c", bucket), marked("c", "s3: {bucket: shop, prefix: second}"));
        assert_eq!(marked("c", bucket), marked("c", "s3: {bucket: shop, region: eu-west-1, credentialsSecret: new}"));
    }
}
