//! Which brokers the cluster can do without. This is the only rule by which the operator removes a broker that cannot
//! itself confirm that it is safe, or gives up its volume. It uses the brokers' current reports, and never assumes that
//! something unreported is healthy. Pure.

use ferrymq_admin_api::{ClusterStatus, ShardView};

/// Returns the shards that have no in-sync, reachable majority without the brokers in `away`, or whose state is
/// unknown.
pub(crate) fn lost_without<'a>(view: &'a ClusterStatus, away: &[u32]) -> Vec<&'a ShardView> {
    let mut gone = Vec::new();
    let mut within_reach = Vec::new();
    for node in &view.nodes {
        if away.contains(&node.ordinal) {
            gone.push(node.id);
        } else if node.reachable {
            within_reach.push(node.id);
        }
    }
    let is_lost = |shard: &&ShardView| {
        let is_there = |voter: u64| shard.in_sync.contains(&voter) && within_reach.contains(&voter);
        let lacks_them = |voters: &Vec<u64>| {
            voters.iter().any(|voter| gone.contains(voter)) && beyond_majority(voters, is_there).is_none()
        };
        shard.leader.is_none() || shard.sides().iter().any(lacks_them)
    };
    view.shards.iter().filter(is_lost).collect()
}

/// Whether a shard has no majority without `nodes`, even if all others are healthy.
pub(crate) fn rests_on(shard: &ShardView, nodes: &[u64]) -> bool {
    shard.sides().iter().any(|voters| {
        voters.iter().any(|voter| nodes.contains(voter))
            && beyond_majority(voters, |voter| !nodes.contains(&voter)).is_none()
    })
}

/// Whether the catalogue [is led](ClusterStatus::is_led). Otherwise the view may be stale: a partitioned leader still
/// reports itself as leader.
pub(crate) fn is_catalogue_led(view: &ClusterStatus) -> bool {
    view.catalogue_leader.is_some() && view.shards.iter().filter(|shard| shard.id == 0).all(|shard| view.is_led(shard))
}

/// How many of its available mirrors (`is_there`) a shard can lose and still have a majority.
pub(crate) fn spare(shard: &ShardView, is_there: impl Fn(u64) -> bool) -> u64 {
    let sides = shard.sides().iter().map(|voters| beyond_majority(voters, &is_there).unwrap_or_default());
    sides.min().unwrap_or_default()
}

/// How many of `voters` are available beyond a majority; `None` if there is no majority.
fn beyond_majority(voters: &[u64], is_there: impl Fn(u64) -> bool) -> Option<u64> {
    let there = voters.iter().filter(|voter| is_there(**voter)).count() as u64;
    there.checked_sub(voters.len() as u64 / 2 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        fixture::{cluster, rolling, shard, view},
        message_queue::scale,
    };

    fn lost(view: &ClusterStatus, away: &[u32]) -> Vec<u32> {
        lost_without(view, away).into_iter().map(|shard| shard.id).collect()
    }

    #[test]
    fn a_shard_is_lost_with_its_majority() {
        let seen = view(vec![shard(1, &[1, 2, 3], &[1, 2, 3]), shard(2, &[1, 2, 3], &[1, 2]), shard(3, &[3], &[3])]);
        assert_eq!(lost(&seen, &[]), [0; 0]);
        assert_eq!(lost(&seen, &[2]), [3]);
        assert_eq!(lost(&seen, &[1]), [2]);
        assert_eq!(lost(&seen, &[1, 2]), [1, 2, 3]);
    }

    #[test]
    fn who_was_in_sync_and_is_out_of_reach_is_no_help() {
        let mut seen = view(vec![shard(1, &[1, 2, 3], &[1, 2, 3])]);
        for node in seen.nodes.iter_mut().filter(|node| node.ordinal == 0) {
            node.reachable = false;
        }
        assert_eq!(lost(&seen, &[2]), [1]);
        assert_eq!(lost(&seen, &[]), [0; 0], "nobody is taken away");
    }

    #[test]
    fn no_pod_is_taken_away_on_the_word_of_a_leader_that_is_cut_off() {
        // A fourth broker has come in since, or was taken out.
        let pods = |within_reach: u32| {
            let mut observed = rolling(["new", "new", "new"]);
            observed.stateful_set.as_mut().unwrap().spec.get_or_insert_default().replicas = Some(4);
            let mut seen = view(vec![shard(0, &[1, 2, 3], &[1])]);
            for node in &mut seen.nodes {
                node.reachable = node.ordinal < within_reach;
            }
            observed.view = Some(seen);
            scale::decide(&cluster("{replicas: 3, storage: {size: 1Gi}}"), &observed).replicas
        };
        assert_eq!((pods(1), pods(2)), (4, 3));
    }

    #[test]
    fn a_shard_of_which_nobody_says_how_it_is_may_be_lost_with_anybody() {
        assert_eq!(lost(&view(vec![shard(1, &[1, 2, 3], &[])]), &[2]), [1]);
    }
}
