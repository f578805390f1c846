//! A broker's pod: no root, no capability, nothing writable but its volume.

use ferrymq_api::Cluster;
use k8s_openapi::{
    api::core::v1::{
        Affinity, Capabilities, Container, ContainerPort, DownwardAPIVolumeFile, DownwardAPIVolumeSource, EnvVar,
        EnvVarSource, ExecAction, HTTPGetAction, Lifecycle, LifecycleHandler, LocalObjectReference,
        ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity, PodSecurityContext, PodSpec, PodTemplateSpec, Probe,
        SeccompProfile, SecretVolumeSource, SecurityContext, TopologySpreadConstraint, Volume, VolumeMount,
        WeightedPodAffinityTerm,
    },
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};

use super::{archives, config_map, selector};
use crate::{
    message_queue::{certificates::client_secret, machines::HOST_NAME},
    names,
};

/// The user and group that brokers run as.
const USER: i64 = 10_001;

/// How long a broker may take to answer its first probe. It answers none until its journal is open, which takes longer
/// with more records. A broker that is killed meanwhile starts over, so it would never come up.
const START_SECONDS: i32 = 6 * 60 * 60;

/// The volume of the broker's configuration file. Earlier versions had a different one, `config`. Reusing that name
/// could produce a volume of both types, which is invalid (<https://github.com/kubernetes/kubernetes/issues/112014>).
const CONFIG_VOLUME: &str = "configuration";

pub(super) fn template(cluster: &Cluster, image: &str, pull_policy: Option<&str>) -> PodTemplateSpec {
    let ours = &cluster.pods.template;
    let mut labels = ours.labels.clone();
    labels.extend(names::labels(cluster));
    let mut annotations = ours.annotations.clone();
    annotations.insert(names::CONFIG_ANNOTATION.to_owned(), config_map::file(cluster));
    PodTemplateSpec {
        metadata: Some(ObjectMeta { labels: Some(labels), annotations: Some(annotations), ..ObjectMeta::default() }),
        spec: Some(PodSpec {
            service_account_name: Some(names::service_account(&cluster.name)),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            termination_grace_period_seconds: Some(60),
            security_context: Some(pod_security()),
            image_pull_secrets: pull_secrets(cluster),
            affinity: Some(affinity(cluster)),
            topology_spread_constraints: Some(vec![TopologySpreadConstraint {
                max_skew: 1,
                topology_key: cluster.pods.spread_key.clone(),
                when_unsatisfiable: "ScheduleAnyway".to_owned(),
                label_selector: Some(selector(cluster)),
                ..TopologySpreadConstraint::default()
            }]),
            node_selector: Some(ours.node_selector.clone()).filter(|labels| !labels.is_empty()),
            tolerations: Some(ours.tolerations.clone()).filter(|tolerations| !tolerations.is_empty()),
            priority_class_name: ours.priority_class_name.clone(),
            containers: vec![container(cluster, image, pull_policy)],
            volumes: Some(volumes(cluster)),
            ..PodSpec::default()
        }),
    }
}

pub(super) fn pull_secrets(cluster: &Cluster) -> Option<Vec<LocalObjectReference>> {
    let secrets = cluster.pods.pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() });
    Some(secrets.collect::<Vec<_>>()).filter(|secrets| !secrets.is_empty())
}

fn container(cluster: &Cluster, image: &str, pull_policy: Option<&str>) -> Container {
    let mut ports =
        vec![port("link", names::LINK_PORT), port("admin", names::ADMIN_PORT), port("metrics", names::METRICS_PORT)];
    ports.extend(cluster.listeners.iter().map(|listener| port(&listener.name, listener.port)));
    let config = format!("{}/{}", names::CONFIG_DIRECTORY, names::CONFIG_FILE);
    Container {
        name: "broker".to_owned(),
        image: Some(image.to_owned()),
        image_pull_policy: pull_policy.map(str::to_owned),
        command: Some(vec!["/ferrymq".to_owned()]),
        args: Some(vec!["broker".to_owned(), "--config".to_owned(), config.clone()]),
        env: Some(vec![
            of_field("FERRYMQ_NODE_NAME", "metadata.name"),
            // Everything else stays the same if a pod is copied into another namespace.
            of_field("FERRYMQ_POD_NAMESPACE", "metadata.namespace"),
            EnvVar { name: "FERRYMQ_CONFIG".to_owned(), value: Some(config), ..EnvVar::default() },
        ]),
        ports: Some(ports),
        resources: cluster.pods.resources.clone(),
        security_context: Some(container_security()),
        startup_probe: Some(Probe {
            period_seconds: Some(1),
            failure_threshold: Some(START_SECONDS),
            ..probe("/livez")
        }),
        readiness_probe: Some(Probe { period_seconds: Some(1), failure_threshold: Some(2), ..probe("/readyz") }),
        liveness_probe: Some(Probe { period_seconds: Some(10), failure_threshold: Some(6), ..probe("/livez") }),
        lifecycle: Some(Lifecycle {
            pre_stop: Some(LifecycleHandler {
                exec: Some(ExecAction {
                    command: Some(vec!["/ferrymq".to_owned(), "ctl".to_owned(), "hand-over".to_owned()]),
                }),
                ..LifecycleHandler::default()
            }),
            ..Lifecycle::default()
        }),
        // Shows a broker's last log lines in the status.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(mounts(cluster)),
        ..Container::default()
    }
}

fn probe(path: &str) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("admin".to_owned()),
            scheme: Some("HTTPS".to_owned()),
            ..HTTPGetAction::default()
        }),
        timeout_seconds: Some(3),
        ..Probe::default()
    }
}

fn port(name: &str, port: u16) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: i32::from(port),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}

/// Selects a field of the pod itself.
fn field(path: &str) -> ObjectFieldSelector {
    ObjectFieldSelector { field_path: path.to_owned(), ..ObjectFieldSelector::default() }
}

fn of_field(variable: &str, path: &str) -> EnvVar {
    EnvVar {
        name: variable.to_owned(),
        value_from: Some(EnvVarSource { field_ref: Some(field(path)), ..EnvVarSource::default() }),
        ..EnvVar::default()
    }
}

fn mounts(cluster: &Cluster) -> Vec<VolumeMount> {
    let mut mounts = vec![
        mount("data", names::DATA_DIRECTORY, false),
        mount(CONFIG_VOLUME, names::CONFIG_DIRECTORY, true),
        mount("token", names::TOKEN_DIRECTORY, true),
        mount(names::INTERNAL_TLS_VOLUME, names::INTERNAL_TLS_DIRECTORY, true),
    ];
    let clients = client_secret(cluster);
    mounts.extend(clients.map(|_| mount(names::CLIENT_TLS_VOLUME, names::CLIENT_TLS_DIRECTORY, true)));
    mounts.extend(archives::mounts(cluster));
    mounts
}

pub(super) fn mount(name: &str, path: &str, read_only: bool) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    }
}

fn volumes(cluster: &Cluster) -> Vec<Volume> {
    let mut volumes = vec![
        Volume {
            name: CONFIG_VOLUME.to_owned(),
            downward_api: Some(DownwardAPIVolumeSource {
                items: Some(vec![DownwardAPIVolumeFile {
                    path: names::CONFIG_FILE.to_owned(),
                    field_ref: Some(field(&format!("metadata.annotations['{}']", names::CONFIG_ANNOTATION))),
                    ..DownwardAPIVolumeFile::default()
                }]),
                ..DownwardAPIVolumeSource::default()
            }),
            ..Volume::default()
        },
        of_secret("token", names::token_secret(&cluster.name), None),
        of_secret(names::INTERNAL_TLS_VOLUME, names::internal_certificate(&cluster.name), None),
    ];
    // A broker starts without this Secret: its replicas matter more than a listener.
    volumes.extend(client_secret(cluster).map(|secret| of_secret(names::CLIENT_TLS_VOLUME, secret, Some(true))));
    volumes.extend(archives::volumes(cluster));
    volumes
}

fn of_secret(volume: &str, secret: String, optional: Option<bool>) -> Volume {
    Volume {
        name: volume.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret),
            // Readable by the group that the volume is given to, and by nobody else.
            default_mode: Some(0o440),
            optional,
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    }
}

pub(super) fn pod_security() -> PodSecurityContext {
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: Some(USER),
        run_as_group: Some(USER),
        fs_group: Some(USER),
        // Walking through a large volume at every start would take minutes.
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        seccomp_profile: Some(SeccompProfile { type_: "RuntimeDefault".to_owned(), ..SeccompProfile::default() }),
        ..PodSecurityContext::default()
    }
}

pub(super) fn container_security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), ..Capabilities::default() }),
        ..SecurityContext::default()
    }
}

/// Returns the spec's affinity. If it has no pod anti-affinity, brokers avoid each other.
fn affinity(cluster: &Cluster) -> Affinity {
    let mut affinity = cluster.pods.template.affinity.clone().unwrap_or_default();
    affinity.pod_anti_affinity.get_or_insert_with(|| PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(vec![WeightedPodAffinityTerm {
            weight: 100,
            pod_affinity_term: PodAffinityTerm {
                label_selector: Some(selector(cluster)),
                topology_key: HOST_NAME.to_owned(),
                ..PodAffinityTerm::default()
            },
        }]),
        ..PodAntiAffinity::default()
    });
    affinity
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::cluster;

    fn spec(spec: &str) -> PodSpec {
        template(&cluster(spec), "ferrymq:1", None).spec.unwrap()
    }

    #[test]
    fn the_restricted_pod_security_standard_is_met() {
        let pod = spec("{storage: {size: 1Gi}}");
        let security = pod.security_context.unwrap();
        assert_eq!((security.run_as_non_root, security.run_as_user), (Some(true), Some(10_001)));
        assert_eq!(security.seccomp_profile.map(|profile| profile.type_), Some("RuntimeDefault".to_owned()));
        let container = pod.containers.into_iter().next().and_then(|container| container.security_context).unwrap();
        assert_eq!(container.allow_privilege_escalation, Some(false));
        assert_eq!(container.read_only_root_filesystem, Some(true));
        assert_eq!(container.capabilities.and_then(|set| set.drop), Some(vec!["ALL".to_owned()]));
    }

    #[test]
    fn a_broker_can_tell_that_its_pod_was_copied_into_another_namespace() {
        let text = "{storage: {size: 1Gi}}";
        let variables = spec(text).containers.remove(0).env.unwrap();
        assert!(variables.contains(&of_field("FERRYMQ_POD_NAMESPACE", "metadata.namespace")));
        let file: ferrymq_admin_api::Configuration = serde_json::from_str(&config_map::file(&cluster(text))).unwrap();
        assert!(file.is_of_namespace("shop"));
        for other in ["shop-copy", "hop", "orders-nodes", "svc"] {
            assert!(!file.is_of_namespace(other), "{other}");
        }
    }

    #[test]
    fn a_broker_has_hours_to_open_its_journal_and_one_that_is_quick_is_seen_at_once() {
        let probe = spec("{storage: {size: 1Gi}}").containers.remove(0).startup_probe.unwrap();
        assert_eq!(probe.period_seconds, Some(1));
        assert!(probe.failure_threshold.unwrap() >= 6 * 60 * 60, "{probe:?}");
    }

    #[test]
    fn certificates_are_volumes_so_that_nothing_restarts_when_they_change() {
        let volumes = |text: &str| {
            let volumes = spec(text).volumes.unwrap();
            let secret = |volume: Volume| volume.secret.and_then(|secret| secret.secret_name);
            volumes.into_iter().filter_map(secret).collect::<Vec<_>>()
        };
        assert_eq!(volumes("{storage: {size: 1Gi}}"), ["orders-token", "orders-internal-tls"]);
        assert_eq!(volumes("{storage: {size: 1Gi}, tls: {}}"), ["orders-token", "orders-internal-tls", "orders-tls"]);
        let mine = volumes("{storage: {size: 1Gi}, tls: {mode: Secret, secretName: mine}}");
        assert_eq!(mine, ["orders-token", "orders-internal-tls", "mine"]);
    }

    #[test]
    fn brokers_are_spread_but_start_where_they_cannot_be() {
        let pod = spec("{storage: {size: 1Gi}, topologySpread: {key: rack}}");
        let spread = pod.topology_spread_constraints.unwrap().remove(0);
        assert_eq!((spread.topology_key.as_str(), spread.when_unsatisfiable.as_str()), ("rack", "ScheduleAnyway"));
    }

    #[test]
    fn who_says_which_machines_to_take_still_gets_brokers_on_different_ones() {
        let affinity = |affinity: &str| {
            spec(&format!("{{storage: {{size: 1Gi}}, podTemplate: {{affinity: {affinity}}}}}")).affinity.unwrap()
        };
        let ssd = "{nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: \
                   [{matchExpressions: [{key: disk, operator: In, values: [ssd]}]}]}}}";
        assert!(affinity(ssd).node_affinity.is_some());
        assert_eq!(affinity(ssd).pod_anti_affinity, affinity("{}").pod_anti_affinity);
        let apart = affinity("{}").pod_anti_affinity.unwrap().preferred_during_scheduling_ignored_during_execution;
        assert_eq!(apart.unwrap().remove(0).pod_affinity_term.topology_key, "kubernetes.io/hostname");
        // Who does not want that says what he wants instead.
        assert_eq!(affinity("{podAntiAffinity: {}}").pod_anti_affinity, Some(PodAntiAffinity::default()));
    }

    #[test]
    fn what_a_user_adds_is_there_beside_what_the_operator_needs() {
        let cluster = cluster(
            "{storage: {size: 1Gi}, podTemplate: {labels: {team: shop}, nodeSelector: {disk: ssd}, priorityClassName: high}}",
        );
        let template = template(&cluster, "ferrymq:1", Some("Never"));
        let labels = template.metadata.and_then(|metadata| metadata.labels).unwrap();
        assert_eq!(labels.get("team").map(String::as_str), Some("shop"));
        assert_eq!(labels.get("ferrymq.io/cluster").map(String::as_str), Some("orders"));
        let spec = template.spec.unwrap();
        assert_eq!(spec.priority_class_name.as_deref(), Some("high"));
        assert_eq!(spec.containers.first().and_then(|broker| broker.image_pull_policy.as_deref()), Some("Never"));
    }
}
