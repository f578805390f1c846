//! A snapshot of a node's statistics. Per-message counters are in `counters.rs`; the rest is computed here on request.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use ferrymq_queue::QueueId;
use ferrymq_replication::GroupView;

use super::Admin;
use crate::{counters::Count, lifecycle::Phase, link::QueueCounts, metadata::CATALOGUE_GROUP, shard::ScrubFigures};

/// A node's statistics. All counters are 0 when the node starts.
#[derive(Debug, Clone, Default)]
pub struct Statistics {
    /// It serves clients.
    pub serves: bool,
    /// It is being refilled because its data was damaged.
    pub damaged: bool,
    /// It leads the catalogue.
    pub leads_catalogue: bool,
    /// It is given only the shards that their leaders cannot keep.
    pub in_reserve: bool,
    /// Other nodes of its cluster.
    pub peers: u64,
    /// Those of them that it does not reach.
    pub peers_unreachable: u64,
    /// Clients that are logged in.
    pub sessions: u64,
    /// Consumers of its clients, of queues and of logs.
    pub consumers: u64,
    /// Its message counters.
    pub messages: MessageCounts,
    /// Messages that died in the shards that it led.
    pub deaths: DeathCounts,
    /// The transactions of its clients, and those in the shards that it leads.
    pub transactions: TransactionCounts,
    /// Logins that were refused.
    pub logins_refused: u64,
    /// Publishers wait, because this node or another one is short of something.
    pub publishers_blocked: bool,
    /// This node's memory use is above the high-water mark.
    pub short_of_memory: bool,
    /// There is no space on its disk for another segment of its journal.
    pub short_of_disk: bool,
    /// Bytes of memory that its process takes.
    pub memory_used: u64,
    /// Bytes of memory beyond which publishers wait.
    pub memory_high_water: u64,
    /// Its replicas of shards.
    pub shards: ShardCounts,
    /// The queues of the shards that it leads.
    pub queues: QueueTotals,
    /// Its journal.
    pub journal: ferrymq_journal::Statistics,
    /// What scrubbing has found in the journal.
    pub scrub: ScrubFigures,
}

/// Counts of the messages that passed between a node's clients and the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MessageCounts {
    /// Published by its clients.
    pub published: u64,
    /// Their bytes: bodies, properties and names.
    pub published_bytes: u64,
    /// Those of them that went to no queue.
    pub unroutable: u64,
    /// Copies that were routed to queues. A message of a transaction counts once.
    pub routed: u64,
    /// Confirmed to publishers: on disk at a majority of the mirrors.
    pub confirmed: u64,
    /// Delivered to its clients.
    pub delivered: u64,
    /// Their bytes.
    pub delivered_bytes: u64,
    /// Deliveries of messages that had been delivered before.
    pub redelivered: u64,
    /// Acknowledged, or sent to a client that acknowledges nothing.
    pub acknowledged: u64,
    /// Requeued.
    pub requeued: u64,
    /// Rejected without requeueing.
    pub discarded: u64,
}

/// Messages that died in queues with rules while a node led them, with or without a dead-letter exchange.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeathCounts {
    /// A consumer rejected them.
    pub rejected: u64,
    /// Their time to live was over.
    pub expired: u64,
    /// Their queue was too long.
    pub max_length: u64,
    /// Too many of their deliveries failed.
    pub delivery_limit: u64,
    /// Dead letters and delayed messages that had no route, or whose target was full or deleted.
    pub dropped: u64,
}

/// The transactions of a node's clients, and those in the shards that it leads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransactionCounts {
    /// Commits that it has confirmed.
    pub committed: u64,
    /// Commits that it has refused: they were aborted, or their outcome was unknown.
    pub failed: u64,
    /// Parts that wait in these shards for their decision.
    pub prepared: u64,
    /// Decisions that these shards keep for others.
    pub decided: u64,
}

/// A node's replicas of shards. The catalogue counts only in `out_of_sync`, `unavailable` and `lag`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShardCounts {
    /// Shards that it holds a replica of.
    pub replicas: u64,
    /// Shards that it leads.
    pub led: u64,
    /// How often it became a shard's leader.
    pub elections_won: u64,
    /// Missing or out-of-sync mirrors of the shards that it leads.
    pub out_of_sync: u64,
    /// Shards that it holds and that accept no writes: it cannot reach their leader, or leads them without a quorum.
    pub unavailable: u64,
    /// The largest lag of any mirror, in entries, over the shards that it leads.
    pub lag: u64,
}

/// Queues of the shards that a node leads: over all nodes, every queue counts once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueTotals {
    /// Queues that are not logs, and do not belong to a delayed exchange.
    pub queues: u64,
    /// Their messages that are ready for delivery.
    pub ready: u64,
    /// Their messages that are delivered but not settled.
    pub unacknowledged: u64,
    /// Bytes of all messages in them.
    pub bytes: u64,
    /// Logs: partitions of topics, and streams.
    pub logs: u64,
    /// Messages in them.
    pub log_messages: u64,
    /// Their bytes.
    pub log_bytes: u64,
    /// Messages that wait in delayed exchanges.
    pub delayed: u64,
    /// Dead letters and delayed messages on their way to other queues.
    pub outbound: u64,
}

/// How often queues came and went.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueChurn {
    /// Declarations by a node's clients, except passive ones.
    pub declared: u64,
    /// Declarations that created a queue.
    pub created: u64,
    /// Queues that were deleted in the shards that it led.
    pub deleted: u64,
}

/// A node's statistics per shard and per queue.
#[derive(Debug, Clone, Default)]
pub struct Objects {
    /// The shards that it leads.
    pub shards: Vec<LedShard>,
    /// The queues and logs of those shards, by virtual host and name. Exclusive queues are omitted, because their names
    /// keep changing.
    pub queues: Vec<QueueFigures>,
    /// How many more queues exist beyond the requested limit.
    pub left_out: u64,
}

/// A shard that a node leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LedShard {
    /// Its number; 0 is the catalogue.
    pub shard: u32,
    /// Mirrors that are missing or out of sync.
    pub out_of_sync: u64,
    /// The largest lag of any mirror, in entries.
    pub lag: u64,
}

/// A queue or a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueFigures {
    /// Its virtual host.
    pub virtual_host: String,
    /// Its name.
    pub name: String,
    /// It is a log: all of its messages count as ready, whoever read them.
    pub log: bool,
    /// Messages that are ready for delivery.
    pub ready: u64,
    /// Messages that are delivered but not settled.
    pub unacknowledged: u64,
    /// Consumers, on all nodes; not those of a log.
    pub consumers: u64,
}

impl Admin {
    /// Returns this node's statistics. Locks each shard that it leads once while it scans the shard's queues, so call
    /// it only where blocking is allowed.
    pub(crate) fn statistics(&self) -> Statistics {
        let peers = self.peers.links.peers();
        let (short_of_memory, short_of_disk) = (self.local.is_over_high_water(), self.local.store.is_short_of_space());
        // Compute these first. The locks taken below are held until the whole struct is built, so logins and publishers
        // would wait for every shard.
        let (shards, queues, journal) =
            (self.shard_counts(), self.queue_totals(), self.local.store.journal_statistics());
        let transactions = self.transaction_counts();
        let scrub = *self.replicas.scrub_figures();
        Statistics {
            serves: self.lifecycle.phase().0 == Phase::Serving,
            damaged: self.local.damage.lock().unwrap_or_else(std::sync::PoisonError::into_inner).is_some(),
            leads_catalogue: self.catalogue.replica.get().is_some_and(|open| open.group.leadership().borrow().leading),
            in_reserve: self.local.willingness.is_in_reserve(),
            peers: peers.len() as u64,
            peers_unreachable: peers.iter().filter(|(_, peer)| !peer.is_reachable()).count() as u64,
            sessions: self.sessions.all().len() as u64,
            consumers: self.shards.consumers().count(),
            messages: self.message_counts(),
            deaths: self.death_counts(),
            transactions,
            logins_refused: self.shards.counters().total(Count::LoginsRefused),
            publishers_blocked: self.shards.blocked.borrow().is_some(),
            short_of_memory,
            short_of_disk,
            memory_used: (self.local.settings.memory_used)(),
            memory_high_water: self.local.settings.memory_high_water,
            shards,
            queues,
            journal,
            scrub,
        }
    }

    fn message_counts(&self) -> MessageCounts {
        let total = |what| self.shards.counters().total(what);
        MessageCounts {
            published: total(Count::Published),
            published_bytes: total(Count::PublishedBytes),
            unroutable: total(Count::Unroutable),
            routed: total(Count::Routed),
            confirmed: total(Count::Confirmed),
            delivered: total(Count::Delivered),
            delivered_bytes: total(Count::DeliveredBytes),
            redelivered: total(Count::Redelivered),
            acknowledged: total(Count::Acknowledged),
            requeued: total(Count::Requeued),
            discarded: total(Count::Discarded),
        }
    }

    pub(crate) fn queue_churn(&self) -> QueueChurn {
        let total = |what| self.shards.counters().total(what);
        QueueChurn {
            declared: total(Count::QueuesDeclared),
            created: total(Count::QueuesCreated),
            deleted: total(Count::QueuesDeleted),
        }
    }

    fn death_counts(&self) -> DeathCounts {
        let total = |what| self.shards.counters().total(what);
        DeathCounts {
            rejected: total(Count::DiedRejected),
            expired: total(Count::DiedExpired),
            max_length: total(Count::DiedOfMaxLength),
            delivery_limit: total(Count::DiedOfDeliveryLimit),
            dropped: total(Count::OutboundDropped),
        }
    }

    fn transaction_counts(&self) -> TransactionCounts {
        let total = |what| self.shards.counters().total(what);
        let (committed, failed) = (total(Count::TransactionsCommitted), total(Count::TransactionsFailed));
        let mut counts = TransactionCounts { committed, failed, ..TransactionCounts::default() };
        for (_, replica) in self.replicas.all().iter().filter(|(_, it)| it.group.leadership().borrow().leading) {
            let state = replica.group.machine();
            counts.prepared += state.machine().prepared().count() as u64;
            counts.decided += state.machine().committed().count() as u64;
        }
        counts
    }

    fn shard_counts(&self) -> ShardCounts {
        let mut counts =
            ShardCounts { elections_won: self.shards.counters().total(Count::ElectionsWon), ..Default::default() };
        for (shard, view) in self.group_views() {
            if shard != CATALOGUE_GROUP {
                counts.replicas += 1;
                counts.led += u64::from(view.leadership.leading);
            }
            counts.unavailable += u64::from(!self.is_available(&view));
            if view.leadership.leading {
                counts.out_of_sync += self.out_of_sync(shard, &view);
                counts.lag = counts.lag.max(view.lag);
            }
        }
        counts
    }

    /// Every group of this node, the catalogue first.
    fn group_views(&self) -> BTreeMap<u32, GroupView> {
        let catalogue = self.catalogue.replica.get().map(|open| (CATALOGUE_GROUP, open.group.view()));
        let shards = self.replicas.all().into_iter().map(|(shard, replica)| (shard, replica.group.view()));
        catalogue.into_iter().chain(shards).collect()
    }

    fn is_available(&self, view: &GroupView) -> bool {
        if view.leadership.leading {
            return view.is_majority_in_sync();
        }
        let leader = view.leadership.leader.and_then(|leader| self.peers.links.peer(leader));
        leader.is_some_and(|peer| peer.is_reachable())
    }

    /// Counts the expected replicas that are not in sync, for a shard that this node leads.
    fn out_of_sync(&self, shard: u32, view: &GroupView) -> u64 {
        let placed =
            self.catalogue.read(|catalogue| catalogue.records.shards.get(&shard).map(|it| it.placed_on.clone()));
        let wanted: BTreeSet<u64> = placed.ok().flatten().unwrap_or_default();
        wanted.union(&view.voters).filter(|node| !view.in_sync.contains(node)).count() as u64
    }

    fn queue_totals(&self) -> QueueTotals {
        let logs = self.catalogue.read(|catalogue| catalogue.logs.queues.keys().copied().collect::<HashSet<u64>>());
        let logs = logs.unwrap_or_default();
        let internal: HashSet<u64> = self.catalogue.read(|it| it.internal_queues().collect()).unwrap_or_default();
        let is_internal = |queue: QueueId| internal.contains(&queue.get());
        let mut totals = QueueTotals::default();
        for (_, replica) in self.replicas.all() {
            replica.group.machine().add_to(&mut totals, |queue: QueueId| logs.contains(&queue.get()), is_internal);
        }
        totals
    }

    /// Returns statistics for each shard that this node leads, and for each of their queues whose name starts with
    /// `prefix`.
    pub(crate) fn objects(&self, prefix: &str, most: usize) -> Objects {
        let led: BTreeMap<u32, GroupView> =
            self.group_views().into_iter().filter(|(_, view)| view.leadership.leading).collect();
        let mut objects = Objects::default();
        for (shard, view) in &led {
            let out_of_sync = self.out_of_sync(*shard, view);
            objects.shards.push(LedShard { shard: *shard, out_of_sync, lag: view.lag });
        }
        let (found, left_out) = self.queues_of(&led, prefix, most);
        objects.left_out = left_out;
        let mut by_shard: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        for (shard, queue, _) in &found {
            by_shard.entry(*shard).or_default().push(*queue);
        }
        let mut counts: BTreeMap<u64, QueueCounts> = BTreeMap::new();
        for (shard, queues) in by_shard {
            let Some(replica) = self.replicas.get(shard) else { continue };
            let state = replica.group.machine();
            // Count one by one, so that a queue whose deletion is undecided does not hide the others.
            counts.extend(queues.into_iter().filter_map(|queue| Some((queue, state.count(&[queue])?.pop()?))));
        }
        // A queue whose shard has just changed leader is left to the new leader.
        let counted = found.into_iter().filter_map(|(_, queue, named)| {
            let QueueCounts { ready, messages, consumers } = counts.get(&queue).copied()?;
            let unacknowledged = messages.saturating_sub(ready);
            Some(QueueFigures { ready, unacknowledged, consumers: consumers.into(), ..named })
        });
        objects.queues = counted.collect();
        objects
    }

    /// Returns the shard, id and names of up to `most` queues in `shards`, ordered by virtual host and name, and how
    /// many more there are.
    fn queues_of(
        &self,
        shards: &BTreeMap<u32, GroupView>,
        prefix: &str,
        most: usize,
    ) -> (Vec<(u32, u64, QueueFigures)>, u64) {
        let found = self.catalogue.read(|catalogue| {
            let hosts = catalogue.records.virtual_hosts.iter();
            let queues = hosts.flat_map(|(host, content)| {
                let from = content.queues.range(prefix.to_owned()..);
                from.take_while(|(name, _)| name.starts_with(prefix)).map(move |(name, queue)| (host, name, queue))
            });
            let mut wanted = queues.filter(|(.., queue)| {
                queue.exclusive.is_none() && !catalogue.is_internal_queue(queue.id) && shards.contains_key(&queue.shard)
            });
            let named = wanted.by_ref().take(most).map(|(host, name, queue)| {
                let log = catalogue.logs.queues.contains_key(&queue.id);
                let (virtual_host, name) = (host.clone(), name.clone());
                let named = QueueFigures { virtual_host, name, log, ready: 0, unacknowledged: 0, consumers: 0 };
                (queue.shard, queue.id, named)
            });
            let named = named.collect();
            (named, wanted.count() as u64)
        });
        found.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_catalogue::Command;

    use crate::{gateway::Only, node::fixture::leader};

    #[tokio::test]
    async fn a_queue_that_may_go_hides_no_other_one_of_its_shard() {
        let (node, queue, _) = leader().await;
        // The last one is in the same of the twelve shards.
        for number in 1..=12 {
            node.catalogue.replica.get().unwrap().group.machine().catalogue.apply(Command::DeclareQueue {
                virtual_host: "/".into(),
                name: format!("q{number}"),
                durable: true,
                auto_delete: false,
                exclusive: None,
                mirrors: None,
            });
        }
        let only = Only { if_unused: false, if_empty: true };
        assert!(node.replicas.get(queue.shard).unwrap().group.machine().close(queue.id, only).is_some());
        let names: Vec<String> = node.admin.objects("q", 100).queues.into_iter().map(|queue| queue.name).collect();
        assert_eq!(names, ["q12"]);
    }
}
