//! The pod that verifies a backup by restoring it to an ephemeral volume, with bounded resources. It runs beside the
//! cluster, with the same Secrets, identity and volumes. Why:
//! `docs/decisions/0017-a-backup-is-verified-beside-its-cluster.md`.

use std::collections::BTreeMap;

use ferrymq_admin_api::{ArchiveConfiguration, ArchiveDestination};
use ferrymq_api::{Backup, Cluster};
use k8s_openapi::{
    api::core::v1::{
        Affinity, Container, EphemeralVolumeSource, PersistentVolumeClaimSpec, PersistentVolumeClaimTemplate, Pod,
        PodAffinity, PodAffinityTerm, PodSpec, ResourceRequirements, Volume, VolumeResourceRequirements,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta},
};
use kube::{Resource as _, ResourceExt as _};

use super::{
    archives,
    pod::{container_security, mount, pod_security, pull_secrets},
    selector,
};
use crate::{
    message_queue::machines::HOST_NAME,
    names::{self, ARCHIVE, VERIFY_ANNOTATION},
};

/// How long a restore may take.
const LIMIT_SECONDS: i64 = 6 * 3600;
const SCRATCH_VOLUME: &str = "scratch";
const SCRATCH: &str = "/scratch";
/// Prefixes of the labels and annotations that give a pod its cloud identity: Azure workload identity, the older pod
/// identity, and kube2iam or kiam.
const OF_IDENTITY: [&str; 3] = ["azure.workload.identity/", "aadpodidbinding", "iam.amazonaws.com/"];

/// Builds the pod. Returns `None` if the cluster is not archived.
pub(crate) fn verification_pod(
    cluster: &Cluster,
    backup: &Backup,
    image: &str,
    pull_policy: Option<&str>,
) -> Option<Pod> {
    let source = &cluster.backup.as_ref()?.source;
    let mut args: Vec<String> = ["ctl", "backup", "verify", &backup.name_any()].map(str::to_owned).into();
    args.extend(place(&archives::archive(cluster)?));
    args.extend(["--restore-in".to_owned(), format!("{SCRATCH}/restored")]);
    let mut volumes = archives::volumes_of(source, &ARCHIVE);
    volumes.push(scratch(cluster));
    let mut mounts = archives::mounts_of(source, &ARCHIVE, true);
    mounts.push(mount(SCRATCH_VOLUME, SCRATCH, false));
    let ours = &cluster.pods.template;
    let container = Container {
        name: names::VERIFY_CONTAINER.to_owned(),
        image: Some(image.to_owned()),
        image_pull_policy: pull_policy.map(str::to_owned),
        command: Some(vec!["/ferrymq".to_owned()]),
        args: Some(args),
        resources: Some(resources()),
        security_context: Some(container_security()),
        // Shows its last log lines in the status.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(mounts),
        ..Container::default()
    };
    let mut labels = of_identity(&ours.labels);
    // No label that would make it look like a broker.
    labels.extend([
        ("app.kubernetes.io/name".to_owned(), "ferrymq-verification".to_owned()),
        ("app.kubernetes.io/instance".to_owned(), cluster.name.clone()),
        ("app.kubernetes.io/managed-by".to_owned(), "ferrymq-operator".to_owned()),
    ]);
    let mut annotations = of_identity(&ours.annotations);
    if let Some(request) = backup.annotations().get(VERIFY_ANNOTATION) {
        annotations.insert(VERIFY_ANNOTATION.to_owned(), request.clone());
    }
    Some(Pod {
        metadata: ObjectMeta {
            name: Some(names::verification_pod(&backup.name_any())),
            namespace: Some(cluster.namespace.clone()),
            labels: Some(labels),
            annotations: Some(annotations).filter(|annotations| !annotations.is_empty()),
            owner_references: backup.controller_owner_ref(&()).map(|owner| vec![owner]),
            ..ObjectMeta::default()
        },
        spec: Some(PodSpec {
            restart_policy: Some("Never".to_owned()),
            active_deadline_seconds: Some(LIMIT_SECONDS),
            service_account_name: Some(names::service_account(&cluster.name)),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            security_context: Some(pod_security()),
            image_pull_secrets: pull_secrets(cluster),
            node_selector: Some(ours.node_selector.clone()).filter(|labels| !labels.is_empty()),
            tolerations: Some(ours.tolerations.clone()).filter(|tolerations| !tolerations.is_empty()),
            affinity: machines(cluster),
            containers: vec![container],
            volumes: Some(volumes),
            ..PodSpec::default()
        }),
        ..Pod::default()
    })
}

/// Keeps only the identity-related labels or annotations of the brokers. Other labels could make a user's Service or
/// budget count this pod as a broker, or make an anti-affinity keep a broker off its machine. Other annotations may
/// name a container or volume that it lacks.
fn of_identity(all: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut kept = all.clone();
    kept.retain(|key, _| OF_IDENTITY.into_iter().any(|start| key.starts_with(start)));
    kept
}

/// Returns only the brokers' node affinity; their pod affinity is irrelevant to this pod.
fn machines(cluster: &Cluster) -> Option<Affinity> {
    let node_affinity = cluster.pods.template.affinity.as_ref()?.node_affinity.clone()?;
    Some(Affinity { node_affinity: Some(node_affinity), ..Affinity::default() })
}

/// Restricts the pod to machines that have a broker pod, so it waits while there is none.
pub(crate) fn keep_beside_broker(pod: &mut Pod, cluster: &Cluster) {
    let beside = PodAffinityTerm {
        label_selector: Some(selector(cluster)),
        topology_key: HOST_NAME.to_owned(),
        ..PodAffinityTerm::default()
    };
    pod.spec.get_or_insert_default().affinity.get_or_insert_default().pod_affinity = Some(PodAffinity {
        required_during_scheduling_ignored_during_execution: Some(vec![beside]),
        ..PodAffinity::default()
    });
}

/// Returns the command-line arguments that specify an archive.
fn place(archive: &ArchiveConfiguration) -> Vec<String> {
    let below = |prefix: &str| if prefix.is_empty() { String::new() } else { format!("/{prefix}") };
    let mut more = Vec::new();
    let place = match &archive.destination {
        ArchiveDestination::Directory { path } => path.display().to_string(),
        ArchiveDestination::S3 { bucket, prefix, endpoint, region } => {
            for (option, value) in [("--endpoint", endpoint), ("--region", region)] {
                more.extend(value.iter().flat_map(|value| [option.to_owned(), value.clone()]));
            }
            format!("s3://{bucket}{}", below(prefix))
        }
        ArchiveDestination::Gcs { bucket, prefix } => format!("gs://{bucket}{}", below(prefix)),
        ArchiveDestination::Azure { account, container, prefix } => {
            format!("azure://{account}/{container}{}", below(prefix))
        }
    };
    let mut typed = vec!["--archive".to_owned(), place, "--cluster".to_owned(), archive.folder.clone()];
    typed.extend(archive.secrets.iter().flat_map(|path| ["--secrets".to_owned(), path.display().to_string()]));
    typed.extend(more);
    typed
}

/// A volume large enough for the data of all brokers, counting each message once.
fn scratch(cluster: &Cluster) -> Volume {
    let brokers = u64::from(cluster.replicas.max(1)).div_ceil(u64::from(cluster.mirrors.max(1)));
    let bytes = cluster.storage.bytes.saturating_mul(brokers);
    let spec = PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
        storage_class_name: cluster.storage.class.clone(),
        resources: Some(VolumeResourceRequirements {
            requests: Some(BTreeMap::from([("storage".to_owned(), Quantity(bytes.to_string()))])),
            ..VolumeResourceRequirements::default()
        }),
        ..PersistentVolumeClaimSpec::default()
    };
    Volume {
        name: SCRATCH_VOLUME.to_owned(),
        ephemeral: Some(EphemeralVolumeSource {
            volume_claim_template: Some(PersistentVolumeClaimTemplate { metadata: None, spec }),
        }),
        ..Volume::default()
    }
}

fn resources() -> ResourceRequirements {
    let of = |cpu: &str, memory: &str| {
        let named = |name: &str, value: &str| (name.to_owned(), Quantity(value.to_owned()));
        Some(BTreeMap::from([named("cpu", cpu), named("memory", memory)]))
    };
    ResourceRequirements { requests: of("100m", "256Mi"), limits: of("1", "1Gi"), ..ResourceRequirements::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::cluster;

    fn backup() -> Backup {
        let resource = serde_json::json!({
            "apiVersion": "ferrymq.io/v1alpha1", "kind": "Backup",
            "metadata": {"name": "nightly", "namespace": "shop", "uid": "uid-of-nightly"}, "spec": {"cluster": "orders"},
        });
        serde_json::from_value(resource).unwrap()
    }

    fn spec(destination: &str) -> PodSpec {
        let spec = format!("{{replicas: 5, storage: {{size: 1Gi}}, backup: {{destination: {destination}}}}}");
        verification_pod(&cluster(&spec), &backup(), "ferrymq:1", None).unwrap().spec.unwrap()
    }

    #[test]
    fn the_backup_is_restored_from_where_the_cluster_is_archived() {
        let pod = spec("{s3: {bucket: b, prefix: p, endpoint: 'http://s', credentialsSecret: c}}");
        let args = pod.containers[0].args.clone().unwrap().join(" ");
        assert_eq!(
            args,
            "ctl backup verify nightly --archive s3://b/p --cluster shop/orders/uid-of-orders --secrets \
             /etc/ferrymq-archive --endpoint http://s --restore-in /scratch/restored"
        );
        assert_eq!(pod.restart_policy.as_deref(), Some("Never"));
        let scratch = pod.volumes.unwrap().into_iter().find_map(|volume| volume.ephemeral).unwrap();
        let requests = scratch.volume_claim_template.unwrap().spec.resources.unwrap().requests.unwrap();
        assert_eq!(requests["storage"].0, (2_u64 << 30).to_string(), "three mirrors on five brokers");
    }

    #[test]
    fn the_pod_says_which_request_it_answers() {
        let mut backup = backup();
        backup.metadata.annotations = Some(BTreeMap::from([(VERIFY_ANNOTATION.to_owned(), "once".to_owned())]));
        let cluster = cluster("{storage: {size: 1Gi}, backup: {destination: {volumeClaim: {name: backups}}}}");
        let pod = verification_pod(&cluster, &backup, "ferrymq:1", None).unwrap();
        assert_eq!(pod.metadata.annotations, backup.metadata.annotations);
    }

    #[test]
    fn the_pod_has_the_identity_of_the_brokers_and_nothing_else_that_they_are_known_by() {
        let cluster = cluster(
            "{storage: {size: 1Gi}, backup: {destination: {volumeClaim: {name: backups}}}, podTemplate: {\
             labels: {azure.workload.identity/use: 'true', team: shop}, \
             annotations: {iam.amazonaws.com/role: archivist, linkerd.io/inject: enabled}}}",
        );
        let pod = verification_pod(&cluster, &backup(), "ferrymq:1", None).unwrap();
        let labels = pod.labels();
        assert_eq!(labels.get("azure.workload.identity/use").map(String::as_str), Some("true"));
        assert!(!labels.contains_key("team") && !labels.contains_key(names::CLUSTER_LABEL), "{labels:?}");
        assert_eq!(pod.annotations().keys().collect::<Vec<_>>(), ["iam.amazonaws.com/role"]);
    }

    #[test]
    fn a_volume_with_an_archive_is_only_read() {
        let pod = spec("{volumeClaim: {name: backups}}");
        let mounts = pod.containers[0].volume_mounts.clone().unwrap();
        let archive = mounts.iter().find(|mount| mount.name == ARCHIVE.volume).unwrap();
        assert_eq!(archive.read_only, Some(true));
        assert_eq!(verification_pod(&cluster("{storage: {size: 1Gi}}"), &backup(), "ferrymq:1", None), None);
    }
}
