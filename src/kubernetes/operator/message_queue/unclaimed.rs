//! Members that are not requested and have no claim, for example after etcd was restored to before a scale-up. Their
//! disks may still exist. A pod would get an empty volume, and its broker would replace the member for good. Pure.

use ferrymq_api::Cluster;

use crate::{
    message_queue::{
        dereference::Observed,
        majority,
        scale::{Scale, Step},
    },
    names,
};

/// Returns `scale`, unless it would create pods for such members while a shard has no majority without them. Never
/// stops a pod.
pub(super) fn heed(cluster: &Cluster, observed: &Observed, scale: Scale) -> Scale {
    let Some(view) = observed.view.as_ref().filter(|view| view.catalogue_leader.is_some()) else { return scale };
    let unasked = cluster.replicas.max(observed.pods_to_keep())..scale.replicas;
    let nodes = view.nodes.iter();
    let (mut ordinals, ids): (Vec<u32>, Vec<u64>) = nodes
        .filter(|node| unasked.contains(&node.ordinal) && !observed.claims.contains_key(&node.ordinal))
        .map(|node| (node.ordinal, node.id))
        .unzip();
    ordinals.sort_unstable();
    let is_needed = view.shards.iter().any(|shard| !shard.removable && majority::rests_on(shard, &ids));
    let Some(replicas) = ordinals.first().copied().filter(|_| is_needed) else { return scale };
    let claims: Vec<String> = ordinals.iter().map(|ordinal| names::claim(&cluster.name, *ordinal)).collect();
    let why = format!(
        "brokers beyond replicas belong to the cluster and hold what no majority of others has, and their claims are missing: \
         {}; make these again, bound to the old volumes, and then set replicas to {all}; or set replicas to {all} without \
         them, which begins those brokers empty and gives up what only they had",
        claims.join(", "),
        all = scale.replicas
    );
    // No drain starts either: it would reassign the member's shards at once, and no view would then show that it holds
    // them. A stale view may list members that have left since.
    let step = if observed.may_view_be_old() { Step::Await(why) } else { Step::Refused { why, undo: None } };
    Scale { replicas, step }
}

#[cfg(test)]
mod tests {
    use ferrymq_admin_api::{NodeView, Phase, ShardView};
    use serde_json::json;

    use super::*;
    use crate::{
        fixture::{cluster, node, rolling, shard, view},
        message_queue::scale::decide,
    };

    /// Five members, of which the first three have claims, this shard, and a StatefulSet of so many pods.
    fn five(pods: u32, held: ShardView) -> Observed {
        let mut observed = rolling(["new", "new", "new"]);
        let spec = json!({"replicas": pods, "selector": {}, "template": {}});
        observed.stateful_set.as_mut().unwrap().spec = serde_json::from_value(spec).unwrap();
        let mut seen = view(vec![shard(0, &[1, 2, 3, 4, 5], &[1, 2, 3]), held]);
        let away = NodeView { reachable: false, ..seen.nodes[0].clone() };
        seen.nodes.extend([(4, 3), (5, 4)].map(|(id, ordinal)| NodeView { id, ordinal, ..away.clone() }));
        observed.view = Some(seen);
        observed
    }

    fn decided(replicas: u32, observed: &Observed) -> Scale {
        decide(&cluster(&format!("{{replicas: {replicas}, storage: {{size: 1Gi}}}}")), observed)
    }

    #[test]
    fn no_member_is_begun_empty_unasked_that_the_others_cannot_fill_again() {
        for placed_on in [[5].as_slice(), &[1, 4], &[1, 4, 5]] {
            let Scale { replicas, step } = decided(3, &five(3, shard(1, placed_on, &[])));
            assert_eq!(replicas, 3, "{placed_on:?}");
            let Step::Refused { why, undo: None } = step else { panic!("{step:?}") };
            assert!(why.contains("data-orders-3, data-orders-4") && why.contains("replicas to 5"), "{why}");
        }
    }

    #[test]
    fn members_get_their_pods_when_they_are_asked_for_or_as_their_claims_come_back() {
        let mut observed = five(3, shard(1, &[5], &[]));
        assert_eq!(decided(5, &observed), Scale { replicas: 5, step: Step::None });
        assert_eq!(decided(0, &observed), Scale { replicas: 0, step: Step::None });
        let claim = observed.claims[&0].clone();
        observed.claims.insert(3, claim.clone());
        assert_eq!(decided(3, &observed).replicas, 4);
        observed.claims.insert(4, claim);
        assert_eq!(decided(3, &observed).replicas, 5);
    }

    #[test]
    fn a_scale_down_goes_on_where_the_others_have_all_or_the_pods_are_there_already() {
        let goes_on = Scale { replicas: 5, step: Step::Tell { ordinal: 4, draining: true } };
        assert_eq!(decided(3, &five(3, shard(1, &[1, 2, 5], &[1, 2]))), goes_on);
        assert_eq!(decided(3, &five(3, ShardView { removable: true, ..shard(1, &[1, 2, 4, 5], &[]) })), goes_on);
        assert_eq!(decided(3, &five(5, shard(1, &[5], &[]))), goes_on);
    }

    #[test]
    fn a_view_that_may_be_old_makes_no_such_pod_and_stalls_nothing() {
        let mut observed = Observed { teller: Some(0), ..five(3, shard(1, &[5], &[])) };
        observed.brokers.insert(0, Ok(node(0, Phase::Starting, Some("c"))));
        assert!(matches!(decided(3, &observed), Scale { replicas: 3, step: Step::Await(_) }));
    }
}
