//! If two nodes both recover a cluster, it splits in two, and possibly neither has a quorum of any shard. The first
//! node restarts to recover, and the second would consider it gone. So it announces the recovery before and after the
//! restart.

use std::{collections::BTreeSet, sync::PoisonError, time::Duration};

use ferrymq_replication::NodeId;
use futures::future::join_all;
use tokio::time::Instant;

use super::{Lifecycle, PlacementRefusal};
use crate::link::{Call, Reply, encode};

/// How long the exiting process waits for each node that it informs.
const TOLD_WITHIN: Duration = Duration::from_secs(2);
/// The longest that a kubelet waits before it starts a container again.
const BACK_WITHIN: Duration = Duration::from_secs(300);

impl Lifecycle {
    /// Announces to the other nodes in `with` that this node recovers the cluster.
    pub(super) async fn say_it_goes_on(&self, with: &BTreeSet<NodeId>) {
        let ordinal = self.local.settings.ordinal;
        let mut told = Vec::new();
        for &node in with {
            // There is no link to itself.
            if let Some(peer) = self.peers.links.peer(node) {
                told.push(async move { peer.call(encode(&Call::GoesOn { ordinal }), TOLD_WITHIN).await });
            }
        }
        // The decision stands whether or not they hear it.
        join_all(told).await;
    }

    /// Answers whether this node has recovered `cluster_id`, or will at its next start. A node that only follows, or
    /// joined later, answers no: it may have no data to recover from, and would block the nodes that do if the first
    /// one is lost.
    pub(super) fn whether_it_goes_on(&self, cluster_id: &str) -> Reply {
        let identity = self.local.identity();
        let Some(mut own) = identity.membership else { return Reply::NotLeader };
        if let Some(next) = identity.next {
            own.cluster_id = next.cluster_id;
        }
        if own.is_later_than(cluster_id) && own.went_on_by(&identity.uuid) {
            Reply::GoesOn { ordinal: self.local.settings.ordinal }
        } else {
            Reply::NotLeader
        }
    }

    /// Records that another node has announced that it recovers the cluster.
    pub(crate) fn note_rival(&self, ordinal: u32) {
        *self.rival_heard.lock().unwrap_or_else(PoisonError::into_inner) = Some((ordinal, Instant::now()));
    }

    /// Refuses if another node is recovering the cluster, according to the replies in `became` or to a recent
    /// announcement.
    pub(super) fn has_no_rival(&self, became: &[Reply]) -> Result<(), PlacementRefusal> {
        let answered = became.iter().find_map(|reply| match reply {
            Reply::GoesOn { ordinal } => Some(*ordinal),
            _ => None,
        });
        let heard = *self.rival_heard.lock().unwrap_or_else(PoisonError::into_inner);
        let expected = heard.filter(|(_, at)| at.elapsed() < BACK_WITHIN).map(|(ordinal, _)| ordinal);
        let Some(ordinal) = answered.or(expected) else { return Ok(()) };
        Err(PlacementRefusal::Refused(format!(
            "the cluster goes on by broker {ordinal} already; this one comes in again by itself once that one serves. Where \
             it never does, stop it for good, and ask here again five minutes later"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        identity::{Membership, Next},
        node::{Parts, fixture},
    };

    fn called(cluster_id: &str) -> Membership {
        Membership { cluster_id: cluster_id.to_owned(), node: 1, peers: Vec::new() }
    }

    /// Whether another node of the cluster of before may go on, by what this one answers.
    fn lets_another(node: &Parts) -> bool {
        node.lifecycle.has_no_rival(&[node.lifecycle.what_became("test", 2, "u-2")]).is_ok()
    }

    #[tokio::test]
    async fn a_node_that_goes_on_says_so_before_it_is_started_again_and_while_it_opens_its_catalogue() {
        let node = fixture::node().await;
        node.local.set_membership(called("test")).await.unwrap();
        assert!(lets_another(&node));
        let cluster_id = called("test").goes_on_as(&node.local.identity().uuid);
        let next = Next { cluster_id: cluster_id.clone(), with: BTreeSet::from([1, 2]) };
        node.local.change_identity(|identity| identity.next = Some(next)).await.unwrap();
        assert!(!lets_another(&node), "it is noted");
        node.local.set_membership(called(&cluster_id)).await.unwrap();
        node.local.change_identity(|identity| identity.next = None).await.unwrap();
        assert!(!lets_another(&node), "it was started again");
    }

    /// It refuses too, so nobody would be left to ask where the one that went on is lost.
    #[tokio::test]
    async fn a_node_that_was_taken_in_and_not_filled_keeps_no_other_from_going_on() {
        let node = fixture::node().await;
        node.local.set_membership(called(&called("test").goes_on_as("u-3"))).await.unwrap();
        assert!(lets_another(&node));
    }

    #[tokio::test]
    async fn a_node_that_said_that_it_goes_on_is_waited_for_but_not_for_ever() {
        let node = fixture::node().await;
        tokio::time::pause();
        node.answer_call(2, Call::GoesOn { ordinal: 1 }).await.unwrap();
        assert!(node.lifecycle.has_no_rival(&[]).is_err());
        tokio::time::advance(BACK_WITHIN).await;
        assert!(node.lifecycle.has_no_rival(&[]).is_ok());
    }
}
