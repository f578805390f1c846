//! The desired state from the file, and the changes that cannot be applied to a running cluster.

use ferrymq_api::{CheckedTopic, CheckedUser, Cluster, GROUP, ParseError, Resource, VERSION, parse_resources};

use super::topics::Declared;

/// One cluster and what lives in it.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Desired {
    pub(super) cluster: Cluster,
    pub(super) topics: Vec<CheckedTopic>,
    pub(super) users: Vec<CheckedUser>,
    /// Messages about the parts of the file that dev ignores.
    pub(super) passed_over: Vec<String>,
    /// The name and line of each ignored resource of kind `Topic`.
    foreign_topics: Vec<(String, usize)>,
    /// The name and line of each ignored resource of kind `User`.
    foreign_users: Vec<(String, usize)>,
}

/// Why a file cannot be run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DesiredError {
    /// The file is invalid.
    #[error(transparent)]
    Parse(#[from] ParseError),
    /// There is no cluster in it.
    #[error("{file}: there is no MessageQueue in this file; dev runs the brokers of one")]
    NoCluster {
        /// The file.
        file: String,
    },
    /// There is more than one cluster in it.
    #[error(
        "{file}: there are several MessageQueues in this file ({names}); dev runs one: give each a file and a --base-port of its own"
    )]
    SeveralClusters {
        /// The file.
        file: String,
        /// Their names.
        names: String,
    },
    /// A topic that was declared is still in it, under an `apiVersion` that is not ours.
    #[error(
        "{file}:{line}: apiVersion: Topic {name} would be passed over, and the topic that was declared for it taken away; write {GROUP}/{VERSION}, or take it out of the file if the topic is to go"
    )]
    TopicPassedOver {
        /// The file.
        file: String,
        /// The line where the resource begins, from 1.
        line: usize,
        /// The name of the resource.
        name: String,
    },
    /// A user that was declared is still in it, under an `apiVersion` that is not ours.
    #[error(
        "{file}:{line}: apiVersion: User {name} would be passed over, and the user that was declared for it taken away; write {GROUP}/{VERSION}, or take it out of the file if the user is to go"
    )]
    UserPassedOver {
        /// The file.
        file: String,
        /// The line where the resource begins, from 1.
        line: usize,
        /// The name of the resource.
        name: String,
    },
}

impl Desired {
    /// Reads a file of resources.
    pub(super) fn read(text: &str, file: &str) -> Result<Self, DesiredError> {
        let (mut clusters, mut topics, mut users, mut passed_over) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let (mut foreign_topics, mut foreign_users) = (Vec::new(), Vec::new());
        for resource in parse_resources(text, file)? {
            match resource {
                Resource::MessageQueue(_, cluster) => clusters.push(*cluster),
                Resource::Topic(_, topic) => topics.push(*topic),
                Resource::User(_, user) => users.push(*user),
                Resource::Backup(_, backup) => {
                    passed_over.push(format!("{file}: Backup {} is for Kubernetes; dev passes it over", backup.name));
                }
                Resource::Other { kind, name, line, .. } => {
                    passed_over.push(format!("{file}:{line}: {kind} {name} is for Kubernetes; dev passes it over"));
                    if kind == "Topic" {
                        foreign_topics.push((name, line));
                    } else if kind == "User" {
                        foreign_users.push((name, line));
                    }
                }
            }
        }
        let names: Vec<_> = clusters.iter().map(|cluster| cluster.name.as_str()).collect();
        match names.as_slice() {
            [_] => {}
            [] => return Err(DesiredError::NoCluster { file: file.to_owned() }),
            several => {
                return Err(DesiredError::SeveralClusters { file: file.to_owned(), names: several.join(", ") });
            }
        }
        match clusters.pop() {
            Some(cluster) => {
                passed_over.extend(not_here(&cluster).iter().map(|sentence| format!("{file}: {sentence}")));
                Ok(Self { cluster, topics, users, passed_over, foreign_topics, foreign_users })
            }
            None => Err(DesiredError::NoCluster { file: file.to_owned() }),
        }
    }

    /// Refuses a file in which a declared topic only seems to be gone: a slip in its `apiVersion` must cost no messages.
    pub(super) fn check_against(&self, declared: &[Declared], file: &str) -> Result<(), DesiredError> {
        for (name, line) in &self.foreign_topics {
            // The namespace of an ignored resource is unknown.
            let mut namesakes = declared.iter().filter(|old| old.resource.rsplit('/').next() == Some(name.as_str()));
            if namesakes.any(|old| self.topics.iter().all(|topic| topic.full_name() != old.resource)) {
                return Err(DesiredError::TopicPassedOver { file: file.to_owned(), line: *line, name: name.clone() });
            }
        }
        Ok(())
    }

    /// The same check for users, given as namespace and name of their resources. A removed user would come back with
    /// another password.
    pub(super) fn check_against_users(&self, declared: &[&str], file: &str) -> Result<(), DesiredError> {
        for (name, line) in &self.foreign_users {
            let mut namesakes = declared.iter().copied().filter(|old| old.rsplit('/').next() == Some(name.as_str()));
            if namesakes.any(|old| self.users.iter().all(|user| user.full_name() != old)) {
                return Err(DesiredError::UserPassedOver { file: file.to_owned(), line: *line, name: name.clone() });
            }
        }
        Ok(())
    }
}

/// Returns a message for each part of the spec that somebody may rely on but that dev ignores.
fn not_here(cluster: &Cluster) -> Vec<String> {
    let mut sentences = Vec::new();
    if cluster.backup.is_some() {
        sentences.push(
            "spec.backup is passed over: dev archives nothing and makes no backups; to keep what there is, stop dev and copy \
             its --data-dir"
                .to_owned(),
        );
    }
    if cluster.restore.is_some() {
        sentences.push(
            "spec.restoreFrom is passed over: the cluster begins with what is in --data-dir; to begin with a backup, make that \
             directory of it with `ferrymq ctl restore --to-dir DIR`, and start dev with --data-dir DIR"
                .to_owned(),
        );
    }
    sentences
}

/// Returns a message for each change in `wanted` that cannot be applied to the running cluster. `brokers` and `mirrors`
/// are the values that it was formed with.
pub(super) fn not_done(running: &Cluster, brokers: u32, mirrors: u8, wanted: &Cluster) -> Vec<String> {
    let mut sentences = Vec::new();
    if wanted.name != running.name {
        // Nothing else of the file is about this cluster then.
        return vec![format!(
            "metadata.name: the file is about MessageQueue {} now; {} keeps running: stop dev, and start it again for {}",
            wanted.name, running.name, wanted.name
        )];
    }
    if wanted.replicas != brokers {
        sentences.push(format!(
            "spec.replicas: {} brokers are wanted and {brokers} run; dev does not change the number of brokers of a \
             cluster that was formed: set it back, or start with another --data-dir",
            wanted.replicas
        ));
    }
    if wanted.mirrors != mirrors {
        sentences.push(format!(
            "spec.mirrors: {} are wanted, and the cluster was formed with {mirrors} as its default, which stays: set \
             mirrors on the Topic instead",
            wanted.mirrors
        ));
    }
    if wanted.storage != running.storage {
        sentences.push(
            "spec.storage: dev keeps its data in --data-dir and gives no broker a volume of its own; this changes nothing"
                .to_owned(),
        );
    }
    if wanted.listeners != running.listeners {
        sentences.push("spec.listeners: ports change when dev is started again".to_owned());
    }
    if wanted.tls != running.tls {
        sentences.push("spec.tls: changes when dev is started again".to_owned());
    }
    if wanted.memory_high_water != running.memory_high_water {
        sentences.push("spec.config.memoryHighWater: changes when dev is started again".to_owned());
    }
    sentences
}

/// A cluster for tests, with more of its spec.
#[cfg(test)]
pub(super) fn cluster(spec: &str) -> Cluster {
    let text = format!(
        "apiVersion: ferrymq.io/v1alpha1\nkind: MessageQueue\nmetadata: {{name: orders}}\nspec: {{storage: {{size: 1Gi}}{spec}}}\n"
    );
    Desired::read(&text, "test.yaml").unwrap().cluster
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: &str = "
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata: {name: orders}
spec: {replicas: 3, storage: {size: 1Gi}}
";

    fn read(text: &str) -> Result<Desired, DesiredError> {
        Desired::read(text, "shop.yaml")
    }

    fn not_done_after(from: &str, to: &str) -> Vec<String> {
        let running = read(CLUSTER).unwrap().cluster;
        let wanted = read(&CLUSTER.replace(from, to)).unwrap().cluster;
        not_done(&running, 3, 3, &wanted)
    }

    #[test]
    fn a_file_needs_exactly_one_cluster() {
        assert_eq!(read(""), Err(DesiredError::NoCluster { file: "shop.yaml".to_owned() }));
        let two = format!("{CLUSTER}---{}", CLUSTER.replace("orders", "invoices"));
        assert!(matches!(read(&two), Err(DesiredError::SeveralClusters { names, .. }) if names == "orders, invoices"));
    }

    #[test]
    fn what_is_for_kubernetes_is_passed_over_and_said() {
        let with_namespace = format!("{CLUSTER}---\napiVersion: v1\nkind: Namespace\nmetadata: {{name: shop}}\n");
        let passed_over = read(&with_namespace).unwrap().passed_over;
        assert_eq!(passed_over.len(), 1);
        assert!(passed_over[0].contains("Namespace shop"), "{passed_over:?}");
    }

    #[test]
    fn a_foreign_topic_is_refused_only_in_the_place_of_a_declared_one() {
        let ours =
            "---\napiVersion: ferrymq.io/v1alpha1\nkind: Topic\nmetadata: {name: created}\nspec: {cluster: orders}\n";
        let declared = [Declared::of(&read(&format!("{CLUSTER}{ours}")).unwrap().topics[0])];
        let check = |more: &str| read(&format!("{CLUSTER}{more}")).unwrap().check_against(&declared, "shop.yaml");
        for slip in ["v1alpha1", "ferymq.io/v1alpha1"] {
            let foreign = ours.replace("ferrymq.io/v1alpha1", slip);
            assert!(matches!(check(&foreign), Err(DesiredError::TopicPassedOver { name, .. }) if name == "created"));
            assert_eq!(check(&format!("{ours}{foreign}")), Ok(()));
            assert_eq!(check(&foreign.replace("created", "paid")), Ok(()));
            assert_eq!(check(&foreign.replace("Topic", "Service")), Ok(()));
        }
    }

    #[test]
    fn a_foreign_user_is_refused_only_in_the_place_of_a_declared_one() {
        let ours =
            "---\napiVersion: ferrymq.io/v1alpha1\nkind: User\nmetadata: {name: billing}\nspec: {cluster: orders}\n";
        let declared = read(&format!("{CLUSTER}{ours}")).unwrap().users[0].full_name();
        let check = |more: &str| {
            read(&format!("{CLUSTER}{more}")).unwrap().check_against_users(&[declared.as_str()], "shop.yaml")
        };
        assert_eq!(check(""), Ok(()));
        for slip in ["v1alpha1", "ferymq.io/v1alpha1"] {
            let foreign = ours.replace("ferrymq.io/v1alpha1", slip);
            assert!(matches!(check(&foreign), Err(DesiredError::UserPassedOver { name, .. }) if name == "billing"));
            assert_eq!(check(&format!("{ours}{foreign}")), Ok(()));
            assert_eq!(check(&foreign.replace("billing", "reader")), Ok(()));
            assert_eq!(check(&foreign.replace("User", "Service")), Ok(()));
        }
    }

    #[test]
    fn backups_that_nobody_makes_or_restores_are_said_with_what_to_do_instead() {
        let told =
            |more: &str| read(&CLUSTER.replace("replicas: 3", &format!("replicas: 3, {more}"))).unwrap().passed_over;
        let archive = "destination: {volumeClaim: {name: archive}}";
        let of_backup = told(&format!("backup: {{{archive}}}"));
        assert!(matches!(&of_backup[..], [one] if one.starts_with("shop.yaml: spec.backup ")), "{of_backup:?}");
        let of_restore = told(&format!("restoreFrom: {{{archive}, cluster: shop/old}}"));
        assert!(matches!(&of_restore[..], [one] if one.contains("spec.restoreFrom ") && one.contains("ctl restore")));
    }

    #[test]
    fn the_same_file_leaves_nothing_undone() {
        assert!(not_done_after("orders", "orders").is_empty());
    }

    #[test]
    fn what_a_running_cluster_cannot_become_is_said_field_by_field() {
        assert!(
            not_done_after("replicas: 3", "replicas: 5")[0]
                .starts_with("spec.replicas: 5 brokers are wanted and 3 run")
        );
        assert!(not_done_after("1Gi", "2Gi")[0].starts_with("spec.storage: "));
        assert!(not_done_after("replicas: 3", "replicas: 3, mirrors: 1")[0].starts_with("spec.mirrors: "));
        assert!(not_done_after("name: orders", "name: other")[0].starts_with("metadata.name: "));
    }
}
