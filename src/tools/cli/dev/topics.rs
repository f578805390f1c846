//! Declares topics, and removes them when they are gone from the file.

use ferrymq_admin_api::{Owner, TopicDeclaration, TopicRemoval};
use ferrymq_api::{CheckedTopic, DeletionPolicy};
use serde::{Deserialize, Serialize};

/// The name of the record's file.
pub(super) const FILE: &str = "topics.json";

/// The record of a declared topic, with the data needed to remove it once it is gone from the file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Declared {
    /// The namespace and name of its resource, used for display and as its owner.
    pub(super) resource: String,
    /// Its virtual host.
    pub(super) virtual_host: String,
    /// Its name.
    pub(super) name: String,
    /// What happens to it when its resource is removed.
    pub(super) deletion_policy: DeletionPolicy,
    /// Its queue names as last seen in the file, which the brokers may not have accepted. `None` in a record of an
    /// earlier version.
    #[serde(default)]
    pub(super) queues: Option<Vec<String>>,
}

impl Declared {
    /// Returns the record for `topic`.
    pub(super) fn of(topic: &CheckedTopic) -> Self {
        Self {
            resource: topic.full_name(),
            virtual_host: topic.virtual_host.clone(),
            name: topic.name.clone(),
            deletion_policy: topic.deletion_policy,
            queues: Some(topic.queues.iter().map(|queue| queue.name.clone()).collect()),
        }
    }

    /// Whether both are the same resource's same topic.
    pub(super) fn is_same_topic(&self, other: &Self) -> bool {
        (&self.resource, &self.virtual_host, &self.name) == (&other.resource, &other.virtual_host, &other.name)
    }

    /// Returns the request that removes the topic.
    pub(super) fn removal(&self) -> TopicRemoval {
        TopicRemoval {
            virtual_host: self.virtual_host.clone(),
            name: self.name.clone(),
            owner_uid: owner_uid(&self.resource),
            delete: self.deletion_policy != DeletionPolicy::Retain,
            only_if_empty: self.deletion_policy == DeletionPolicy::DeleteIfEmpty,
            queues: self.queues.clone(),
        }
    }
}

/// Returns the request that declares `topic`.
pub(super) fn declaration(topic: &CheckedTopic) -> TopicDeclaration {
    let resource = topic.full_name();
    TopicDeclaration { owner: Owner { uid: owner_uid(&resource), name: resource }, ..topic.declaration() }
}

/// Resources in a file have no uid. Their names serve instead, because they are unique in the file.
pub(super) fn owner_uid(resource: &str) -> String {
    format!("dev/{resource}")
}

/// Returns the records to save before the file's topics are declared: all of those topics, and the ones to remove.
pub(super) fn recorded(before: &[Declared], wanted: &[CheckedTopic]) -> Vec<Declared> {
    let wanted: Vec<_> = wanted.iter().map(Declared::of).collect();
    let mut going = gone(before, &wanted);
    // The deletion policy applies when a resource is deleted. Here only the topic's name or the namespace was edited,
    // for which Kubernetes deletes nothing, so no messages may be lost.
    let is_wanted =
        |old: &Declared| wanted.iter().any(|new| new.resource.rsplit('/').next() == old.resource.rsplit('/').next());
    for renamed in going.iter_mut().filter(|old| is_wanted(old)) {
        renamed.deletion_policy = DeletionPolicy::Retain;
    }
    going.into_iter().chain(wanted).collect()
}

/// Those that were declared and are not wanted any more.
pub(super) fn gone(before: &[Declared], wanted: &[Declared]) -> Vec<Declared> {
    before.iter().filter(|old| !wanted.iter().any(|new| new.is_same_topic(old))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::Adoption;

    use super::{super::desired::Desired, *};

    fn topics(text: &[(&str, &str)]) -> Vec<CheckedTopic> {
        let cluster = "apiVersion: ferrymq.io/v1alpha1\nkind: MessageQueue\nmetadata: {name: orders}\nspec: {storage: {size: 1Gi}}\n";
        let topics = text.iter().map(|(name, spec)| {
            format!("---\napiVersion: ferrymq.io/v1alpha1\nkind: Topic\nmetadata: {{name: {name}}}\nspec: {{cluster: orders{spec}}}\n")
        });
        Desired::read(&std::iter::once(cluster.to_owned()).chain(topics).collect::<String>(), "test.yaml")
            .unwrap()
            .topics
    }

    #[test]
    fn a_topic_is_declared_as_the_file_says() {
        let topic = topics(&[(
            "created",
            ", name: order.created, type: direct, mirrors: 3, adoption: Refuse, queues: [{name: payments}]",
        )]);
        let declaration = declaration(&topic[0]);
        assert_eq!((declaration.name.as_str(), declaration.owner.name.as_str()), ("order.created", "default/created"));
        assert_eq!((declaration.exchange_type.as_str(), declaration.mirrors), ("direct", Some(3)));
        assert_eq!(declaration.adoption, Adoption::Refuse);
        assert_eq!(declaration.queues[0].routing_keys, ["payments"]);
    }

    #[test]
    fn a_topic_that_is_gone_from_the_file_is_taken_away_by_its_policy() {
        let before: Vec<_> = topics(&[
            ("kept", ""),
            ("deleted", ", deletionPolicy: Delete"),
            ("emptied", ", deletionPolicy: DeleteIfEmpty"),
        ])
        .iter()
        .map(Declared::of)
        .collect();
        let removals: Vec<_> = gone(&before, &[]).iter().map(Declared::removal).collect();
        let policies: Vec<_> = removals.iter().map(|removal| (removal.delete, removal.only_if_empty)).collect();
        assert_eq!(policies, [(false, false), (true, false), (true, true)]);
        assert_eq!(removals[0].owner_uid, declaration(&topics(&[("kept", "")])[0]).owner.uid);
    }

    #[test]
    fn the_policy_that_counts_is_the_last_one() {
        let before = recorded(&[], &topics(&[("created", "")]));
        let after = recorded(&before, &topics(&[("created", ", deletionPolicy: Delete")]));
        assert_eq!(after.len(), 1);
        assert_eq!(after[0].deletion_policy, DeletionPolicy::Delete);
    }

    #[test]
    fn the_queues_that_go_with_a_topic_are_those_that_the_file_had_last() {
        let before = recorded(&[], &topics(&[("created", ", queues: [{name: payments}, {name: audit}]")]));
        let after = recorded(&before, &topics(&[("created", ", queues: [{name: payments}]")]));
        assert_eq!(gone(&after, &[])[0].removal().queues, Some(vec!["payments".to_owned()]));
    }

    #[test]
    fn a_topic_that_is_going_stays_recorded_until_it_is_gone() {
        let before = recorded(&[], &topics(&[("created", "")]));
        assert_eq!(recorded(&before, &[]), before);
    }

    #[test]
    fn a_topic_under_another_name_is_another_topic() {
        let before = recorded(&[], &topics(&[("created", ", name: one")]));
        let after = recorded(&before, &topics(&[("created", ", name: two")]));
        assert_eq!(after.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), ["one", "two"]);
    }

    #[test]
    fn a_topic_whose_resource_has_another_namespace_now_is_not_deleted() {
        let mut wanted = topics(&[("created", ", deletionPolicy: Delete")]);
        let before = recorded(&[], &wanted);
        wanted[0].namespace = "shop".to_owned();
        let after = recorded(&before, &wanted);
        let deleted: Vec<_> = after.iter().map(|topic| (topic.resource.as_str(), topic.removal().delete)).collect();
        assert_eq!(deleted, [("default/created", false), ("shop/created", true)]);
    }

    #[test]
    fn a_topic_whose_resource_is_still_in_the_file_is_not_deleted() {
        let before = recorded(&[], &topics(&[("created", ", name: one, deletionPolicy: Delete")]));
        let after = recorded(&before, &topics(&[("created", ", name: two, deletionPolicy: Delete")]));
        let deleted: Vec<_> = after.iter().map(|topic| (topic.name.as_str(), topic.removal().delete)).collect();
        assert_eq!(deleted, [("one", false), ("two", true)]);
    }
}
