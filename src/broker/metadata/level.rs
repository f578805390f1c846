//! Levels: what brokers may write and send during an upgrade, while some of them run an earlier version.
//!
//! | level | since | what it introduced |
//! |---|---|---|
//! | 1 | 0.1.0 | levels |
//! | 2 | 0.1.0 | shards without queues are removed if they block draining a node; a new queue keeps the nodes that it needs |
//! | 3 | 0.1.0 | an auto-delete queue survives if it is redeclared after its last consumer was lost; its leader records a consumer, for its term |
//! | 4 | 0.1.0 | a shard that loses its quorum for good before its restore ends is restored from the archive again |
//! | 5 | 0.1.0 | a log that may have lost its tail skips offsets |
//! | 6 | 0.1.0 | shards are spread across all zones when the level is reached, and whenever a node joins or regains its share |
//! | 7 | 0.1.0 | nodes are balanced within each pool of shards first, and then overall: when the level is reached, and from then on |
//! | 8 | 0.1.0 | if avoidable, no zone holds so many replicas of a shard, or voters of the catalogue, that its loss breaks the quorum; a new queue keeps the nodes with the lowest ordinals |
//! | 9 | 0.1.0 | queue attributes, dead letters, delays and transactions; headers and alternate exchanges, and bindings between exchanges; policies, virtual hosts, limits and topic permissions |
//! | 10 | 0.1.0 | user tags; edits of single parts of users and virtual hosts; declared texts and global parameters; password hashes from RabbitMQ; selected messages are withdrawn from queues |
//!
//! A broker supports all levels up to its own, which it announces when a link opens. The cluster's level is in the
//! catalogue, whose leader raises it once every broker is reachable and supports the new level. A level that few
//! clusters need is reached only on demand, so that the others can still downgrade. [`Reached::of`] defines how each
//! level is reached, also directly from level 1. Anything new belongs to a new level, and is not written before the
//! cluster has that level:
//!
//! - a catalogue command declares its level in `Command::level`;
//! - code that writes anything else new, for a shard, a snapshot or another broker, checks [`CatalogueClient::level`];
//! - if a command's behaviour changes, it changes from a given level of the catalogue on, on all replicas alike.
//!
//! A broker that still meets something unknown, because it was started with an earlier version, stops at that point:
//! docs/decisions/0023-levels.md.

use std::sync::atomic::Ordering;

use ferrymq_catalogue::{
    Catalogue, Command, LEVEL_OF_MAJORITIES, LEVEL_OF_MANAGEMENT, LEVEL_OF_POOLS, LEVEL_OF_QUEUE_RULES,
    LEVEL_OF_REMOVAL, LEVEL_OF_RESTORING_AGAIN, LEVEL_OF_SKIPPING, LEVEL_OF_SPREADING, OUTGROWN,
};
use ferrymq_core::Refusal;
use ferrymq_replication::{Machine as _, NodeId};
use tokio::time::timeout;

use super::{CatalogueClient, CatalogueMachine};
use crate::{link::Hello, refusal::unavailable, timeouts::ATTEMPT};

/// From this level on, an auto-delete queue is renewed when it is declared again, and its leader notes that it has a consumer.
pub(crate) const LEVEL_OF_RENEWAL: u32 = 3;
/// The level of a cluster that was never raised.
const FIRST_LEVEL: u32 = 1;

/// How a cluster reaches a level, once every broker is reachable and supports it. A level includes all lower ones.
enum Reached {
    /// The catalogue's leader raises it.
    AtOnce,
    /// The catalogue's leader raises it if the predicate holds.
    Where(fn(&Catalogue) -> bool),
    /// The first command that needs it raises the cluster as it is applied.
    ByCommand,
}

impl Reached {
    /// Returns how `level` is reached. Add new levels here.
    fn of(level: u32) -> Self {
        match level {
            LEVEL_OF_REMOVAL
            | LEVEL_OF_RESTORING_AGAIN
            | LEVEL_OF_SKIPPING
            | LEVEL_OF_QUEUE_RULES
            | LEVEL_OF_MANAGEMENT => Self::ByCommand,
            LEVEL_OF_RENEWAL => Self::Where(|catalogue| catalogue.wants_renewal),
            LEVEL_OF_SPREADING => Self::Where(Catalogue::could_be_spread),
            LEVEL_OF_POOLS => Self::Where(Catalogue::has_an_uneven_pool),
            LEVEL_OF_MAJORITIES => Self::Where(Catalogue::has_a_crowded_zone),
            _ => Self::AtOnce,
        }
    }

    /// Whether the leader of `catalogue` should raise the cluster to this level.
    fn is_due(&self, catalogue: &Catalogue) -> bool {
        match self {
            Self::AtOnce => true,
            Self::Where(holds) => holds(catalogue),
            Self::ByCommand => false,
        }
    }
}

impl CatalogueClient {
    /// Returns the level that may be written and sent now: the cluster's, or 0 while a connected broker predates
    /// levels.
    pub(crate) fn level(&self) -> u32 {
        let of_cluster = self.read(|catalogue| catalogue.level).unwrap_or(0).max(FIRST_LEVEL);
        let others = self.peers.links.peers().into_iter().filter_map(|(_, peer)| peer.level());
        others.fold(of_cluster.min(self.local.settings.level), u32::min)
    }

    /// Whether the cluster has the level of queue rules. Only the first call locks the catalogue.
    pub(crate) fn has_queue_rules(&self) -> bool {
        self.replica.get().is_some_and(|open| {
            self.has_queue_rules.get_or_init(|| open.group.machine().has_queue_rules.clone()).load(Ordering::Acquire)
        })
    }

    /// Raises the cluster to the level of queue rules, unless it has that. It is refused while a broker is too old or away.
    pub(crate) async fn require_queue_rules(&self) -> Result<(), Refusal> {
        if self.has_queue_rules() {
            return Ok(());
        }
        // Boxed, so that this rare path does not enlarge every caller's future.
        Box::pin(self.catch_up()).await?;
        if !self.has_queue_rules() {
            Box::pin(self.propose_for_client(Command::RaiseToQueueRules)).await?;
        }
        Ok(())
    }

    /// Refuses a command that another broker may not know.
    pub(crate) fn may_write(&self, command: &Command) -> Result<(), Refusal> {
        let level = command.level();
        if level == 0 || self.may_use(level) {
            return Ok(());
        }
        Err(unavailable(
            "some brokers run an earlier version, which does not know this, or are away and may; wait until all are upgraded",
        ))
    }

    /// Whether shards without queues may be removed: the cluster has the required level, or can reach it now.
    pub(crate) fn may_remove_shards(&self) -> bool {
        self.may_use(LEVEL_OF_REMOVAL)
    }

    /// Whether a command of `level` may be written: the cluster has that level, or the command can raise it now.
    pub(super) fn may_use(&self, level: u32) -> bool {
        level <= self.level() || (matches!(Reached::of(level), Reached::ByCommand) && self.all_support(level))
    }

    /// Whether every node is reachable and supports `level`. This includes a removed node that is still a catalogue
    /// voter: it would exit as too old, and may be needed to commit its own removal from the voters.
    fn all_support(&self, level: u32) -> bool {
        let Ok(nodes) = self.read(|catalogue| catalogue.records.nodes.clone()) else { return false };
        let (own, leaving) = (self.local.id(), self.leaving(&nodes));
        let mut others = nodes.iter().filter(|(id, node)| **id != own && (!node.replaced || leaving.contains(*id)));
        let supports = |node: NodeId| self.peers.links.peer(node).and_then(|peer| peer.level()) >= Some(level);
        level <= self.local.settings.level && others.all(|(id, _)| supports(*id))
    }

    /// Whether a peer's proposal may enter the catalogue's log. A command that this node does not know would stop every
    /// replica.
    pub(crate) fn may_propose(command: &[u8]) -> bool {
        !matches!(CatalogueMachine::read(command), None | Some(Command::RaiseLevel { .. }))
    }

    /// Whether a node's version is too old to join the cluster.
    pub(crate) fn is_too_old(&self, hello: &Hello) -> bool {
        matches!(self.read(|catalogue| catalogue.level > hello.level), Ok(true))
    }

    /// Raises the cluster's level, if this node leads the catalogue and every other node is reachable and supports the
    /// new level.
    pub(crate) async fn raise_level(&self) {
        let next = self.read(|catalogue| {
            let mut higher = catalogue.level.max(FIRST_LEVEL).saturating_add(1)..=self.local.settings.level;
            higher.find(|level| Reached::of(*level).is_due(catalogue)).filter(|_| catalogue.is_formed())
        });
        let Ok(Some(to)) = next else { return };
        let leads = self.replica.get().is_some_and(|open| open.group.leadership().borrow().leading);
        if !leads || !self.all_support(to) {
            return;
        }
        let Ok(raise) = CatalogueMachine::encode(&Command::RaiseLevel { to }) else { return };
        if matches!(timeout(ATTEMPT, self.propose_here(raise, None)).await, Ok(Ok(_))) {
            tracing::info!(level = to, "every broker supports this level: the cluster has it from now on");
        }
    }

    /// Whether this node's version is too old for the cluster. If so, this also makes the node exit.
    pub(crate) fn is_outgrown(&self) -> bool {
        let is_outgrown = self.replica.get().is_some_and(|open| open.group.machine().is_outgrown());
        if is_outgrown {
            self.local.store.give_up(OUTGROWN);
        }
        is_outgrown
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ferrymq_catalogue::NodeRecord;

    use super::*;
    use crate::{
        identity::Membership,
        node::fixture::{catalogue_of, lead_catalogue, leader, node},
    };

    #[tokio::test]
    async fn a_cluster_is_raised_only_as_far_as_it_needs() {
        let (node, ..) = leader().await;
        let group = lead_catalogue(&node).await;
        for (wants_renewal, level) in [(false, FIRST_LEVEL), (true, LEVEL_OF_RENEWAL), (true, LEVEL_OF_RENEWAL)] {
            group.machine().catalogue.wants_renewal = wants_renewal;
            node.catalogue.raise_level().await;
            assert_eq!(node.catalogue.level(), level);
        }
    }

    #[test]
    fn the_level_of_spreading_is_due_only_while_a_shard_is_known_to_be_in_too_few_zones() {
        let in_zone = |(ordinal, zone): (u32, &str)| NodeRecord { zone: Some(zone.into()), ..NodeRecord::at(ordinal) };
        let nodes = (0..).zip(["a", "b", "a", "b", "c"]).map(in_zone).collect();
        let mut catalogue = Catalogue::default();
        for (command, is_due) in [
            (Command::Form { cluster_id: "c".into(), default_mirrors: 3, nodes, users: Vec::new() }, false),
            (Command::SetDraining { ordinal: 4, draining: true }, false),
            // Where it is, is not known yet.
            (Command::AddNode(NodeRecord::at(5)), false),
            (Command::SetZone { ordinal: 5, zone: "a".into() }, false),
            (Command::SetDraining { ordinal: 4, draining: false }, true),
            (Command::RaiseLevel { to: LEVEL_OF_SPREADING }, false),
        ] {
            catalogue.apply(command);
            assert_eq!(Reached::of(LEVEL_OF_SPREADING).is_due(&catalogue), is_due);
        }
    }

    #[tokio::test]
    async fn a_node_that_was_removed_holds_the_level_back_while_it_votes_in_the_catalogue() {
        let node = node().await;
        node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
        let group = catalogue_of(&node).await;
        let removed =
            NodeRecord { ordinal: 1, uuid: "u".into(), zone: None, version: String::new(), run: 1, replaced: true };
        group.machine().catalogue.records.nodes.insert(2, removed);
        assert!(node.catalogue.all_support(LEVEL_OF_RENEWAL), "it has no vote");

        group.initialize(BTreeSet::from([1, 2])).await.unwrap();
        while !group.view().voters.contains(&2) {
            tokio::task::yield_now().await;
        }
        assert!(!node.catalogue.all_support(LEVEL_OF_RENEWAL));
    }
}
