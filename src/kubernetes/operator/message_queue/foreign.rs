//! The message for volumes that do not all belong to the recorded cluster, or to a single cluster. Pure.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_admin_api::NodeStatus;
use ferrymq_api::{Cluster, FormationRecord};

use crate::names;

/// The record proves nothing: it may describe whichever broker answered first, or a cluster that was started empty by
/// mistake.
const KEEP_ALL: &str = "delete and empty no volume: each of these clusters may have messages that are nowhere else, and \
                        docs/troubleshooting.md says for ForeignCluster how to tell which one is to go on";

/// Why the brokers, or the record and the brokers, cannot be one cluster.
pub(super) fn different_clusters(
    cluster: &Cluster,
    recorded: Option<&FormationRecord>,
    brokers: &BTreeMap<u32, NodeStatus>,
) -> Option<String> {
    let mut holders: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (ordinal, node) in brokers {
        if let Some(id) = node.cluster_id.as_deref() {
            holders.entry(id).or_default().push(names::pod(&cluster.name, *ordinal));
        }
    }
    let mut ids: BTreeSet<&str> = holders.keys().copied().collect();
    ids.extend(recorded.map(|recorded| recorded.cluster_id.as_str()));
    if ids.len() <= 1 {
        return None;
    }
    let mut parts: Vec<String> = holders
        .iter()
        .map(|(id, pods)| {
            format!("{} {} to cluster {id}", pods.join(", "), if pods.len() == 1 { "belongs" } else { "belong" })
        })
        .collect();
    if let Some(recorded) = recorded {
        parts.push(format!("this MessageQueue has cluster {} on record", recorded.cluster_id));
    }
    parts.push(KEEP_ALL.to_owned());
    // If the brokers agree, only the record has to change.
    if let Some(id) = holders.keys().next().filter(|_| holders.len() == 1) {
        parts.push(format!(
            "to go on with cluster {id}, set storage.reclaimPolicy to Retain, delete this MessageQueue, and make it again \
             without restoreFrom"
        ));
    }
    Some(parts.join("; "))
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::Phase;
    use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

    use super::*;
    use crate::fixture::{cluster, node};

    #[test]
    fn no_volume_is_to_be_given_up_for_being_of_another_cluster_than_the_record() {
        let recorded = FormationRecord {
            cluster_id: "begun".to_owned(),
            members: Vec::new(),
            mirrors: None,
            time: Time(Timestamp::UNIX_EPOCH),
            complete: true,
        };
        for ids in [["begun", "ancient", "ancient"], ["ancient"; 3]] {
            let brokers: BTreeMap<u32, NodeStatus> =
                (0..).zip(ids).map(|(ordinal, id)| (ordinal, node(ordinal, Phase::Serving, Some(id)))).collect();
            let sentence = different_clusters(&cluster("{storage: {size: 1Gi}}"), Some(&recorded), &brokers).unwrap();
            assert!(sentence.contains("delete and empty no volume") && !sentence.contains("empty ones"), "{sentence}");
        }
    }
}
