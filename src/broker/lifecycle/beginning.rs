//! Handles a shard whose initial voter was replaced before the shard was marked `begun`. It may have begun anyway and,
//! under a leader of an earlier version, confirmed something. Initializing it again with other voters would give it two
//! histories.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_replication::NodeId;
use futures::future::join_all;

use super::{Lifecycle, Remains};
use crate::majority::is_majority;

/// Whether a shard that was created with the voters `made_with` is still new, according to the nodes that would
/// initialize it now. Returns `None` if too few have answered.
fn is_new(made_with: &BTreeSet<NodeId>, said: &BTreeMap<NodeId, Option<Remains>>) -> Option<bool> {
    if said.values().flatten().any(|remains| remains.last.1 > 0) {
        return Some(false);
    }
    let has_nothing = |node: &NodeId| matches!(said.get(node), Some(Some(remains)) if !remains.is_closed());
    // Every quorum that may have confirmed something includes one of these nodes.
    let are_enough = is_majority(made_with.iter().filter(|node| has_nothing(node)).count(), made_with.len());
    (are_enough || said.keys().all(has_nothing)).then_some(true)
}

impl Lifecycle {
    /// Whether `voters` may initialize `shard`; `None` if that is not known yet. Skips the nodes in `silent`, and adds
    /// those that do not answer.
    pub(super) async fn may_begin(
        &self,
        shard: u32,
        made_with: &BTreeSet<NodeId>,
        voters: &BTreeSet<NodeId>,
        silent: &mut BTreeSet<NodeId>,
    ) -> Option<bool> {
        let is_restored = self.catalogue.read(|catalogue| catalogue.source_of(shard).is_some()).ok()?;
        if voters == made_with || is_restored || self.local.store.holds(shard) {
            return Some(true);
        }
        let mut asked = Vec::new();
        for &node in voters {
            let is_there = self.peers.reaches(node) && !silent.contains(&node);
            asked.push(async move { (node, if is_there { self.remains_on(node, shard).await } else { None }) });
        }
        let said: BTreeMap<NodeId, Option<Remains>> = join_all(asked).await.into_iter().collect();
        silent.extend(said.iter().filter(|(_, remains)| remains.is_none()).map(|(node, _)| *node));
        is_new(made_with, &said)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_in_the_places_of_lost_mirrors_do_not_begin_what_another_may_have_entries_of() {
        let nothing = Remains { stuck: true, ..Remains::default() };
        let by = |first: Option<Remains>, others: [NodeId; 2]| {
            let mut said = BTreeMap::from(others.map(|node| (node, Some(nothing.clone()))));
            said.insert(1, first);
            is_new(&BTreeSet::from([1, 2, 3]), &said)
        };
        let never_led = Remains { there: true, stuck: true, last: (0, 0), sides: vec![vec![1, 2, 3]], had: (0, 0) };
        assert_eq!(by(Some(Remains { last: (1, 2), ..never_led.clone() }), [4, 5]), Some(false));
        assert_eq!(by(Some(never_led), [4, 5]), Some(true));
        assert_eq!(by(Some(Remains { there: true, ..Remains::default() }), [4, 5]), None, "it is not open");
        assert_eq!(by(None, [2, 4]), None, "it may have confirmed with the one that is lost");
        assert_eq!(by(None, [2, 3]), Some(true));
    }
}
