//! A broker that has set its data aside belongs to no cluster, like an empty one, but its volume may hold a cluster's
//! last copy. A newly formed cluster would fill it, and the broker would then report that the set-aside data can be
//! deleted. See docs/decisions/0003-a-cluster-is-formed-once.md. Pure.

use std::collections::BTreeMap;

use ferrymq_admin_api::NodeStatus;
use ferrymq_api::{Cluster, FormationRecord};

use crate::{message_queue::forming::Forming, names};

/// Corrects a forming decision that treated such brokers as empty.
pub(super) fn heed(
    cluster: &Cluster,
    recorded: Option<&FormationRecord>,
    brokers: &BTreeMap<u32, NodeStatus>,
    forming: Forming,
) -> Forming {
    // Only recorded members can prove that no cluster was ever formed.
    let knows_members = recorded.is_some_and(|recorded| !recorded.members.is_empty());
    let is_concerned =
        matches!(forming, Forming::DataLost(_)) || (matches!(forming, Forming::Record(_)) && !knows_members);
    let (places, claims): (Vec<String>, Vec<String>) = brokers
        .iter()
        .filter_map(|(ordinal, node)| {
            let place = format!("{} in {}", names::pod(&cluster.name, *ordinal), node.set_aside.as_ref()?);
            Some((place, names::claim(&cluster.name, *ordinal)))
        })
        .unzip();
    if !is_concerned || places.is_empty() {
        return forming;
    }
    let whose = recorded.map_or_else(|| "a cluster".to_owned(), |recorded| format!("cluster {}", recorded.cluster_id));
    let beginning = if cluster.restore.is_some() { "the backup" } else { "an empty cluster" };
    Forming::DataLost(format!(
        "no broker has data to go on with, and what was set aside may be the only copy of {whose}: {} (`ferrymq ctl node` \
         there says why). Set replicas to 0, bring all volumes back undamaged, and only then put replicas back; or copy what \
         is to be kept off the volumes, delete this MessageQueue and then the volumes (kubectl delete pvc {} --namespace {}), \
         and make it again to begin with {beginning}; until then nothing is formed",
        places.join(", "),
        claims.join(" "),
        cluster.namespace
    ))
}
