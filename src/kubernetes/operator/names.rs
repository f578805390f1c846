//! Names and labels of what the operator owns, and the ports and paths that brokers have in their pods.

use std::collections::BTreeMap;

use ferrymq_api::Cluster;

/// The cap on a cluster's brokers, whatever a claim's name, a StatefulSet, a status or a broker says, because memory is
/// allocated for each. A spec allows 99; the rest is for brokers that joined while somebody had scaled the StatefulSet.
pub(crate) const MOST_BROKERS: u32 = 256;

/// The operator's field manager for server-side apply.
pub(crate) const FIELD_MANAGER: &str = "ferrymq-operator";

/// The finalizer of a `MessageQueue` whose volumes are deleted with it.
pub(crate) const VOLUMES_FINALIZER: &str = "ferrymq.io/volumes";

/// The finalizer of a `Topic`.
pub(crate) const TOPIC_FINALIZER: &str = "ferrymq.io/topic";

/// The finalizer of a `User`.
pub(crate) const USER_FINALIZER: &str = "ferrymq.io/user";

/// On a Secret: it holds a password for users, and may be named in `passwordSecret`. `true` is the only value.
pub(crate) const USER_PASSWORD_LABEL: &str = "ferrymq.io/user-password";

/// On a user's client Secret: its password was generated after the brokers had received the password with this version.
pub(crate) const MADE_AFTER_ANNOTATION: &str = "ferrymq.io/password-made-after";

/// The finalizer of a `Backup`.
pub(crate) const BACKUP_FINALIZER: &str = "ferrymq.io/backup";

/// On a `Backup` that was made by a schedule: the time that it was due, in seconds since 1970.
pub(crate) const SCHEDULED_LABEL: &str = "ferrymq.io/scheduled";

/// On a `Backup`: requests verification by a test restore. A new value requests another.
pub(crate) const VERIFY_ANNOTATION: &str = "ferrymq.io/verify";

/// The container that verifies a backup by restoring it.
pub(crate) const VERIFY_CONTAINER: &str = "verify";

/// On a claim: the uid of the `MessageQueue` that it is deleted with, if that one's policy is `Delete` at the time.
pub(crate) const GOES_WITH_ANNOTATION: &str = "ferrymq.io/goes-with";

/// On a claim whose volume was provided and is deleted with its `MessageQueue`: the claim's own uid, set once its
/// broker has answered. A copy of the claim has a different uid.
pub(crate) const HEARD_ANNOTATION: &str = "ferrymq.io/heard-on";

/// On a claim whose volume may belong to another cluster: neither this claim nor any other is deleted with its
/// `MessageQueue`.
pub(crate) const FOREIGN_ANNOTATION: &str = "ferrymq.io/may-be-foreign";

/// The label that names a pod's cluster.
pub(crate) const CLUSTER_LABEL: &str = "ferrymq.io/cluster";

/// Which state of the spec an object was built from.
pub(crate) const INPUT_ANNOTATION: &str = "ferrymq.io/input";

/// On a StatefulSet: the replica count that the operator wrote, even if somebody has scaled it since.
pub(crate) const REPLICAS_ANNOTATION: &str = "ferrymq.io/replicas";

/// On a StatefulSet: the revision that one broker is trying, while pods are created from the revision that brokers
/// served with before.
pub(crate) const TRIED_ANNOTATION: &str = "ferrymq.io/tried";

/// On a StatefulSet: a fingerprint of the generation in which its template was last reverted, and of what it was
/// reverted to.
pub(crate) const PUT_BACK_ANNOTATION: &str = "ferrymq.io/put-back";

/// On a `MessageQueue`: the plan of restarts that somebody approved.
pub(crate) const APPROVED_ANNOTATION: &str = "ferrymq.io/approved-plan";

/// On a `MessageQueue`, as `true`: nothing deletes the machines that its volumes lie on while no broker runs.
pub(crate) const MACHINES_STAY_ANNOTATION: &str = "ferrymq.io/machines-stay";

/// On the volume claim of a broker that was drained and removed from its cluster: identifies that cluster.
pub(crate) const EMPTIED_ANNOTATION: &str = "ferrymq.io/emptied";

/// On a StatefulSet's claim template, and so on its claims: the template was created while volumes were larger than
/// requested.
pub(crate) const SHRINKS_ANNOTATION: &str = "ferrymq.io/made-to-shrink";

/// On a claim and on the claim template: the size that the operator requested, as a quantity.
pub(crate) const ASKED_SIZE_ANNOTATION: &str = "ferrymq.io/asked-size";

/// On a broker's pod: the configuration file that it starts with.
pub(crate) const CONFIG_ANNOTATION: &str = "ferrymq.io/configuration";

/// The fingerprint of an object as the operator last wrote it.
pub(crate) const WRITTEN_ANNOTATION: &str = "ferrymq.io/written";

/// The port of links between brokers.
pub(crate) const LINK_PORT: u16 = 7400;

/// The port of the admin API.
pub(crate) const ADMIN_PORT: u16 = 7500;

/// The port of the metrics, of brokers and of the operator.
pub(crate) const METRICS_PORT: u16 = 9419;

/// The names of the ports of a broker's pod that do not belong to a listener.
pub(crate) const OWN_PORTS: [&str; 3] = ["link", "admin", "metrics"];

/// Where a broker finds its configuration.
pub(crate) const CONFIG_DIRECTORY: &str = "/etc/ferrymq";

/// The file of its configuration.
pub(crate) const CONFIG_FILE: &str = "broker.json";

/// Where it finds its token.
pub(crate) const TOKEN_DIRECTORY: &str = "/etc/ferrymq-token";

/// The file of its token.
pub(crate) const TOKEN_FILE: &str = "token";

/// The volume and mount path of a broker's cluster-internal certificate.
pub(crate) const INTERNAL_TLS_VOLUME: &str = "internal-tls";
pub(crate) const INTERNAL_TLS_DIRECTORY: &str = "/etc/ferrymq-tls/internal";

/// The volume and mount path of the certificate for a broker's listeners.
pub(crate) const CLIENT_TLS_VOLUME: &str = "client-tls";
pub(crate) const CLIENT_TLS_DIRECTORY: &str = "/etc/ferrymq-tls/clients";

/// The volumes and directories of an archive in a broker.
pub(crate) struct Archived {
    /// The volume and mount path of the archive's secrets.
    pub(crate) secrets_volume: &'static str,
    pub(crate) secrets: &'static str,
    /// The archive itself, if it is on a volume.
    pub(crate) volume: &'static str,
    pub(crate) directory: &'static str,
}

/// Where the cluster is archived.
pub(crate) const ARCHIVE: Archived = Archived {
    secrets_volume: "archive-secrets",
    secrets: "/etc/ferrymq-archive",
    volume: "archive",
    directory: "/var/lib/ferrymq-archive",
};

/// The archive that the cluster is restored from.
pub(crate) const RESTORE: Archived = Archived {
    secrets_volume: "restore-secrets",
    secrets: "/etc/ferrymq-restore",
    volume: "restore",
    directory: "/var/lib/ferrymq-restore",
};

/// A broker's data directory.
pub(crate) const DATA_DIRECTORY: &str = "/var/lib/ferrymq";

/// The pod that verifies a backup by restoring it.
pub(crate) fn verification_pod(backup: &str) -> String {
    format!("{backup}-verify")
}

pub(crate) fn stateful_set(cluster: &str) -> String {
    cluster.to_owned()
}

pub(crate) fn client_service(cluster: &str) -> String {
    cluster.to_owned()
}

/// The Service of an exposed listener, for all brokers or for one. Listener names may begin and end with digits, so the
/// broker's ordinal is placed where it cannot be mistaken for part of one.
pub(crate) fn exposed_service(cluster: &str, listener: &str, broker: Option<u32>) -> String {
    match broker {
        Some(ordinal) => format!("{cluster}-ext{ordinal}-{listener}"),
        None => format!("{cluster}-ext-{listener}"),
    }
}

/// All Services of an exposed listener, each with its broker, if any.
pub(crate) fn exposed_services(
    cluster: &str,
    listener: &str,
    each_broker: bool,
    brokers: u32,
) -> impl Iterator<Item = (Option<u32>, String)> {
    let each = (0..brokers).filter(move |_| each_broker).map(Some);
    std::iter::once(None).chain(each).map(move |broker| (broker, exposed_service(cluster, listener, broker)))
}

pub(crate) fn network_policy(cluster: &str) -> String {
    cluster.to_owned()
}

pub(crate) fn nodes_service(cluster: &str) -> String {
    format!("{cluster}-nodes")
}

pub(crate) fn config_map(cluster: &str) -> String {
    format!("{cluster}-config")
}

pub(crate) fn default_user_secret(cluster: &str) -> String {
    format!("{cluster}-default-user")
}

/// The Secret of a `User`, for clients.
pub(crate) fn user_secret(cluster: &str, resource: &str) -> String {
    format!("{cluster}-user-{resource}")
}

pub(crate) fn token_secret(cluster: &str) -> String {
    format!("{cluster}-token")
}

/// The Secret of the CA that signs the brokers' internal certificate.
pub(crate) fn internal_authority(cluster: &str) -> String {
    format!("{cluster}-internal-ca")
}

/// The Secret of the certificate that brokers present to each other.
pub(crate) fn internal_certificate(cluster: &str) -> String {
    format!("{cluster}-internal-tls")
}

/// The Secret of the CA that signs the client-facing certificate, if the operator issues it.
pub(crate) fn client_authority(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// The Secret of the client-facing certificate, if the operator issues it.
pub(crate) fn client_certificate(cluster: &str) -> String {
    format!("{cluster}-tls")
}

/// The Secret of the client-facing certificate, and its Certificate resource, if cert-manager issues it.
pub(crate) fn issued_certificate(cluster: &str) -> String {
    format!("{cluster}-tls-issued")
}

/// The name in the certificates that brokers present to each other and to the operator.
pub(crate) fn internal_name(cluster: &str, namespace: &str) -> String {
    format!("{}.{namespace}.svc", nodes_service(cluster))
}

pub(crate) fn pod_disruption_budget(cluster: &str) -> String {
    cluster.to_owned()
}

pub(crate) fn service_account(cluster: &str) -> String {
    cluster.to_owned()
}

pub(crate) fn pod(cluster: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}")
}

pub(crate) fn claim(cluster: &str, ordinal: u32) -> String {
    format!("data-{cluster}-{ordinal}")
}

/// Whether `name` is safe to request from the API server. The client puts names into the URL unescaped, so a crafted
/// one can turn a read into a list or a watch, or point elsewhere. No Secret, Service or claim has such a name.
pub(crate) fn is_plain(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
}

/// The ordinal of a cluster's pod.
pub(crate) fn ordinal(cluster: &str, pod: &str) -> Option<u32> {
    pod.strip_prefix(cluster)?.strip_prefix('-')?.parse::<u32>().ok().filter(|ordinal| *ordinal < MOST_BROKERS)
}

/// The labels by which a cluster's pods are found. They can never change.
pub(crate) fn selector(cluster: &str) -> BTreeMap<String, String> {
    [("app.kubernetes.io/name", "ferrymq"), (CLUSTER_LABEL, cluster)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// The pod selector as a string.
pub(crate) fn selector_text(cluster: &str) -> String {
    selector(cluster).into_iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// The labels on all objects of a cluster.
pub(crate) fn labels(cluster: &Cluster) -> BTreeMap<String, String> {
    let mut labels = selector(&cluster.name);
    for (key, value) in [
        ("app.kubernetes.io/instance", cluster.name.as_str()),
        ("app.kubernetes.io/component", "broker"),
        ("app.kubernetes.io/managed-by", "ferrymq"),
    ] {
        labels.insert(key.to_owned(), value.to_owned());
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pods_ordinal_is_its_names_end() {
        assert_eq!(ordinal("orders", "orders-12"), Some(12));
        assert_eq!(ordinal("orders", "orders-eu-1"), None);
        assert_eq!(ordinal("orders-eu", "orders-1"), None);
    }

    #[test]
    fn no_two_listeners_want_one_service_and_every_name_is_short_enough() {
        let listeners = ["amqp", "amqp-1", "1-amqp", "1-amqp-1", "an-amqp-of-15-c"];
        let cluster = "a".repeat(40);
        let names = listeners.iter().flat_map(|listener| exposed_services(&cluster, listener, true, 99));
        let names: Vec<String> = names.map(|(_, name)| name).collect();
        assert!(names.iter().all(|name| name.len() <= 63), "{names:?}");
        assert_eq!(names.iter().collect::<std::collections::BTreeSet<_>>().len(), listeners.len() * 100);
    }

    #[test]
    fn a_date_at_the_end_of_a_copied_claims_name_is_no_ordinal() {
        assert_eq!(ordinal("data-orders", "data-orders-99"), Some(99));
        assert_eq!(ordinal("data-orders", "data-orders-20261225"), None);
    }
}
