//! The reconcile loop: links, replicas, members, leaders. Each step compares the actual state with the wanted one, and
//! may be stopped and run again.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    io,
    sync::{Arc, PoisonError},
    time::Duration,
};

use ferrymq_catalogue::{Command, NodeRecord, ShardRecord};
use ferrymq_replication::{Group, NodeId};
use futures::future::BoxFuture;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{Lifecycle, leadership_transfer::Succession, removals::Removals};
use crate::{
    identity::Membership,
    metadata::{CATALOGUE_GROUP, CatalogueMachine, Currency, OpenCatalogue},
    shard::{InFlight, Replica, beside},
};

const OFTEN: Duration = Duration::from_millis(250);
pub(super) const SOMETIMES: Duration = Duration::from_secs(5);
/// The maximum backoff for a replica that could not be opened.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// How often unused table capacity is freed, and leaders learn whether a disk is low on space.
const SHRINK: Duration = Duration::from_secs(1);

/// The catalogue's node and shard records.
type Placement = (BTreeMap<NodeId, NodeRecord>, BTreeMap<u32, ShardRecord>);

/// A replica that could not be opened.
struct NotOpened {
    reason: String,
    /// The time of the next attempt. The backoff doubles after each failure.
    again: Instant,
    pause: Duration,
}

impl Lifecycle {
    /// Opens this node's copy of the catalogue. Boxed because it is recursive: the tasks that it starts may call this
    /// node itself, and a call may adopt the node.
    pub(crate) fn open_catalogue(self: &Arc<Self>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.begin_catalogue())
    }

    async fn begin_catalogue(self: &Arc<Self>) -> io::Result<()> {
        if self.catalogue.replica.get().is_some() {
            return Ok(());
        }
        // Before the catalogue is read for the first time, these are the nodes to look for.
        self.peers.link_to(self.known_peers());
        let (mut machine, applied) = CatalogueMachine::new();
        machine.supports = self.local.settings.level;
        let users = machine.users();
        let machine = Arc::new(std::sync::Mutex::new(machine));
        let timing = self.local.settings.timing;
        let store = self.local.store.clone();
        let next = self.local.identity().next;
        if next.as_ref().is_some_and(|next| next.with.is_empty()) {
            // The local copy predates the recovery. The recovered nodes will send theirs.
            store.forget(CATALOGUE_GROUP).await?;
        }
        let group = Group::open(CATALOGUE_GROUP, self.local.id(), store, self.peers.clone(), machine, timing).await?;
        if let Some(next) = next {
            self.begin_next(&group, next).await?;
        }
        self.look_for_new_voters(&group).await?;
        let open = OpenCatalogue {
            group,
            applied,
            reconfiguring: tokio::sync::Mutex::default(),
            proposing: tokio::sync::Mutex::default(),
            declaring: Default::default(),
            currency: Currency::default(),
            since: Instant::now(),
        };
        if self.catalogue.replica.set(open).is_err() {
            return Ok(());
        }
        self.local.spawn(self.clone().reconcile());
        self.local.spawn(self.replicas.clone().release_lost_nodes());
        self.local.spawn(self.replicas.clone().keep_logs_short());
        self.local.spawn(self.clone().keep_tables_small());
        self.local.spawn(self.clone().keep_scrubbing());
        self.local.spawn(self.clone().replace_dispensable_shards());
        self.local.spawn(self.sessions.transactions.clone().recover());
        self.local.spawn(self.sessions.clone().keep_counting_channels(users.clone()));
        self.local.spawn(self.sessions.clone().close_sessions_of_deleted(users));
        let sessions = self.sessions.clone();
        self.local.spawn(async move { sessions.stay_current().await });
        self.local.spawn(self.clone().ask_what_became());
        self.local.spawn(self.clone().announce_start());
        Ok(())
    }

    /// Links to catalogue voters that appear only in the log, because this node stopped before it persisted them. The
    /// log is not applied until there is a leader, and the election may need their votes.
    ///
    /// The log's tail may be truncated, and its node ids given to other nodes. But a node becomes a voter only after
    /// its join is committed, and ids only increase, so all ids up to the last voter's are final.
    async fn look_for_new_voters(&self, group: &Group<CatalogueMachine>) -> io::Result<()> {
        let mut peers = self.known_peers();
        let newest = peers.keys().copied().max().unwrap_or(0);
        let last_voter = group.view().voters.last().copied().unwrap_or(0);
        if last_voter <= newest {
            return Ok(());
        }
        let known = group.with_all(CatalogueMachine::new().0).await?.into_catalogue();
        // Include the non-voters in between, because the next start looks only beyond the newest persisted id.
        peers.extend(known.records.nodes.range(newest + 1..=last_voter).map(|(id, node)| (*id, node.ordinal)));
        self.set_peers(peers).await;
        Ok(())
    }

    fn known_peers(&self) -> BTreeMap<NodeId, u32> {
        self.local.identity().membership.map(|membership| membership.peers).unwrap_or_default().into_iter().collect()
    }

    /// Reports this node's start to the catalogue, which drops the state of its earlier runs. Also reports its zone, if
    /// known.
    async fn announce_start(self: Arc<Self>) {
        let mut tries = interval(OFTEN);
        // The catalogue forgets this node's exclusive queues when it learns of the start. Delete them in their shards
        // first, so that no more publishes to them are confirmed.
        let _ = self.catalogue.catch_up().await;
        self.sessions.delete_left(self.sessions.left_queues(&BTreeSet::new())).await;
        loop {
            tries.tick().await;
            let (node, run, version) = (self.local.id(), self.local.run(), self.local.settings.version.clone());
            let zone = self.local.settings.zone.clone();
            let known = self.catalogue.read(|catalogue| {
                let record = catalogue.records.nodes.get(&node)?;
                Some((record.run >= run && record.version == version, zone.is_none() || record.zone == zone))
            });
            let change = match (known, zone) {
                (Ok(Some((false, _))), _) => Command::NodeStarted { node, run, version },
                (Ok(Some((true, false))), Some(zone)) => {
                    Command::SetZone { ordinal: self.local.settings.ordinal, zone }
                }
                (Ok(Some((true, _))), _) => return,
                _ => continue,
            };
            if let Err(error) = self.catalogue.propose(change).await {
                tracing::debug!(%error, "the start is not told yet");
            }
        }
    }

    /// Reconciles until the node stops: a few times a second, and as soon as nodes or shards change. Other declarations
    /// by clients do not trigger it.
    pub(crate) async fn reconcile(self: Arc<Self>) {
        self.local.spawn(self.clone().reconcile_without_waiting());
        let mut often = interval(OFTEN);
        often.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let Some(open) = self.catalogue.replica.get() else { return };
        let mut applied = open.applied.clone();
        let mut seldom = Instant::now();
        let (mut away, mut of_nobody, mut not_opened) = (BTreeSet::new(), BTreeSet::new(), HashMap::new());
        let (mut away_since, mut placement) = (BTreeMap::new(), Placement::default());
        let (mut succession, mut matching) = (Succession::default(), InFlight::default());
        let mut removals = Removals::default();
        while !self.local.is_stopping() {
            tokio::select! {
                biased;
                _ = often.tick() => {}
                changed = applied.changed() => match changed {
                    // A shard may have been marked `begun`, and requests on other nodes wait to learn its leader.
                    Ok(()) if self.is_placed_anew(&mut placement) => self.replicas.report_leadership_to_all(),
                    Ok(()) => continue,
                    Err(_) => return,
                },
            }
            if self.catalogue.is_outgrown() {
                return;
            }
            self.sync_links().await;
            self.catalogue.raise_level().await;
            beside(self.open_replicas(&mut not_opened, &removals), || self.reconcile_while_opening()).await;
            self.replicas.set_clocks();
            self.reconcile_members();
            if seldom.elapsed() >= SOMETIMES {
                self.let_go_of_lost_shards(&mut removals);
                let reached = self.reached_by_others().await;
                // Restart the timer here: lost nodes are detected by two checks, which must be a full interval apart
                // however long the steps above took.
                seldom = Instant::now();
                self.replicas.reconcile_queues(&mut matching, &reached);
                let lost = self.sessions.lost_nodes(&mut away, &reached).await;
                self.sessions.find_left(&lost);
                self.sessions.close_deprived_sessions();
                self.replace_lost_shards(&mut of_nobody).await;
                self.backups.restore_without(&mut away_since).await;
                self.move_leaders(&mut succession).await;
                self.leave_shards(&mut removals).await;
                self.finish_refill().await;
            }
        }
    }

    /// Runs the steps that do not wait for all replicas to open, which can take minutes. None of them opens or removes
    /// a replica, or relies on one that is not open.
    async fn reconcile_while_opening(self: &Arc<Self>) {
        if !self.local.is_stopping() && !self.catalogue.is_outgrown() {
            self.sync_links().await;
            self.reconcile_members();
        }
    }

    /// Until the node stops, drops messages that are no longer retained, resends what was lost, and reports this node's
    /// leaderships and shortages. It never blocks, because on a full disk the other steps may be waiting for the space
    /// that it frees: a shard commits without its leader's disk, and shards led elsewhere do not need this disk at all.
    async fn reconcile_without_waiting(self: Arc<Self>) {
        let mut often = interval(OFTEN);
        often.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut trimmed, mut trimming, mut has_more_to_trim) = (Instant::now(), BTreeMap::new(), false);
        let mut clearing = InFlight::default();
        while !self.local.is_stopping() && !self.catalogue.is_outgrown() {
            self.replicas.clear_shards(&mut clearing);
            if has_more_to_trim || trimmed.elapsed() >= SOMETIMES {
                trimmed = Instant::now();
                has_more_to_trim = self.replicas.trim_logs(&mut trimming);
            }
            self.shards.nudge_leaders();
            self.replicas.report_leadership_to_all();
            self.sessions.update_blocked();
            often.tick().await;
        }
    }

    /// Periodically frees unused table capacity, until the node stops. Doing so on settlement would shrink and grow a
    /// busy consumer's tables with every batch. On the same tick, leaders pace the consumers that would fill a disk.
    pub(crate) async fn keep_tables_small(self: Arc<Self>) {
        let mut turns = interval(SHRINK);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.local.is_stopping() {
            turns.tick().await;
            let is_short = self.peers.is_any_disk_short();
            if !is_short {
                self.sessions.additions.forget();
            }
            for (_, replica) in self.replicas.all() {
                replica.group.machine().shrink();
                replica.group.machine().pace(is_short);
            }
            self.shards.consumers().shrink();
            self.backups.forget_source_if_formed();
        }
    }

    /// Whether nodes or shards have changed since the last call.
    fn is_placed_anew(&self, before: &mut Placement) -> bool {
        let changed = self.catalogue.read(|catalogue| {
            let (nodes, shards) = (&catalogue.records.nodes, &catalogue.records.shards);
            let changed = before.0 != *nodes || before.1 != *shards;
            if changed {
                *before = (nodes.clone(), shards.clone());
            }
            changed
        });
        matches!(changed, Ok(true))
    }

    async fn sync_links(&self) {
        let is_current = self.catalogue.replica.get().is_some_and(|open| open.currency.is_current());
        let known = self.catalogue.read(|catalogue| (catalogue.records.nodes.clone(), catalogue.records.next_node));
        let Ok((nodes, newest)) = known else { return };
        // After a start, the local catalogue stays at its last snapshot until there is a leader, and the election may
        // need nodes that joined later.
        if !is_current && self.known_peers().keys().any(|node| *node > newest) {
            return;
        }
        let leaving = self.catalogue.leaving(&nodes);
        let nodes: BTreeMap<NodeId, u32> = nodes
            .into_iter()
            .filter(|(id, node)| !node.replaced || leaving.contains(id))
            .map(|(id, node)| (id, node.ordinal))
            .collect();
        if !nodes.contains_key(&self.local.id()) {
            return;
        }
        self.set_peers(nodes).await;
    }

    /// Persists `nodes` for the next start, and links to them.
    async fn set_peers(&self, nodes: BTreeMap<NodeId, u32>) {
        if let Some(membership) = self.local.identity().membership {
            let peers = nodes.iter().map(|(id, ordinal)| (*id, *ordinal)).collect();
            if let Err(error) = self.local.set_membership(Membership { peers, ..membership }).await {
                tracing::error!(error = &error as &dyn std::error::Error, "the nodes of the cluster were not written");
            }
        }
        self.peers.link_to(nodes);
    }

    /// Opens the replicas that this node should have, independently of each other. Logs the reason for a failure once.
    async fn open_replicas(self: &Arc<Self>, not_opened: &mut HashMap<u32, NotOpened>, removals: &Removals) {
        let (own, mut silent) = (self.local.id(), BTreeSet::new());
        let counted_in = std::mem::take(&mut *self.replicas.counted_in.lock().unwrap_or_else(PoisonError::into_inner));
        for (shard, _) in self.catalogue.shard_records().into_iter().filter(|(shard, _)| !removals.has(*shard)) {
            // Read both at once: during catalogue replay, a shard may have begun long before this node replaced an
            // initial voter.
            let found = self.catalogue.read(|catalogue| {
                let record = catalogue.records.shards.get(&shard)?;
                Some((record.clone(), catalogue.first_voters(record)))
            });
            let Ok(Some((record, first_voters))) = found else { continue };
            let is_first = first_voters.contains(&own);
            // Only the shard's creator knows which members it chose: the placement at that time, which may have
            // changed.
            let may_be_named =
                matches!(self.catalogue.read(|catalogue| catalogue.heirs.contains_key(&shard)), Ok(true));
            // A shard that is moving away is wanted too, until other nodes have its data or it has begun there.
            let wanted = record.placed_on.contains(&own) || self.local.store.holds(shard) || is_first || may_be_named;
            // Whatever the placement, a membership change needs a quorum, which may need a voter that never received
            // any data.
            let wanted = wanted || counted_in.contains(&shard);
            let waits = not_opened.get(&shard).is_some_and(|before| Instant::now() < before.again);
            if !wanted || waits || self.replicas.get(shard).is_some() {
                continue;
            }
            let begins = if is_first {
                self.may_begin(shard, &record.first_voters, &first_voters, &mut silent).await
            } else {
                Some(false)
            };
            let Some(begins) = begins else { continue };
            let opened = self.open_replica(shard, begins.then_some(first_voters)).await;
            let before = not_opened.remove(&shard);
            let Err(error) = opened else { continue };
            let reason = error.to_string();
            if before.as_ref().is_none_or(|before| before.reason != reason) {
                tracing::error!(shard, reason, "a replica is not opened yet; others serve the shard meanwhile");
            }
            let pause = before.map_or(OFTEN, |before| LONGEST_PAUSE.min(before.pause * 2));
            not_opened.insert(shard, NotOpened { reason, again: Instant::now() + pause, pause });
        }
    }

    /// Opens a replica. `first_voters` is given if this node may initialize the shard.
    pub(crate) async fn open_replica(
        self: &Arc<Self>,
        shard: u32,
        first_voters: Option<BTreeSet<NodeId>>,
    ) -> io::Result<()> {
        let state = self.replicas.new_state(shard);
        let machine = Arc::new(std::sync::Mutex::new(state));
        let (store, timing) = (self.local.store.clone(), self.local.settings.timing);
        let group = Group::open(shard, self.local.id(), store, self.peers.clone(), machine, timing).await?;
        let source = self.catalogue.read(|catalogue| {
            let allow_partial = catalogue.restoration.as_ref().is_some_and(|it| it.allow_partial);
            catalogue.source_of(shard).map(|source| (source.clone(), allow_partial))
        });
        let source = source.ok().flatten().filter(|_| first_voters.is_some());
        let lost = self.catalogue.read(|catalogue| catalogue.heirs.get(&shard).copied()).ok().flatten();
        // If other nodes may initialize it too, the node with the surviving data is no longer a member.
        let lost = lost.filter(|_| first_voters.as_ref().is_some_and(|voters| voters.len() == 1));
        let lost = lost.filter(|lost| {
            let is_there = self.local.store.holds(*lost);
            if !is_there {
                tracing::error!(
                    shard,
                    lost,
                    "what was left of another shard is gone, too: its queues are empty from now on"
                );
            }
            is_there
        });
        if let Some(first_voters) = first_voters.filter(|_| source.is_none() && lost.is_none() && group.is_pristine())
            && let Err(error) = group.initialize(first_voters).await
        {
            tracing::debug!(shard, %error, "the shard has begun already");
        }
        if let Some(clock) = self.peers.agreed_clock() {
            group.set_clock(clock);
        }
        let replica = self.replicas.add(shard, || Replica::new(group, &self.replicas));
        if let Some((source, allow_partial)) = source {
            self.backups.restore_shard(&replica, source, allow_partial);
        }
        if let Some(lost) = lost {
            self.inherit(&replica, lost);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_catalogue::{Restoration, ShardSource, Upto};
    use ferrymq_replication::{Committed, LogEntry, task::time_of_day};

    use super::*;
    use crate::{
        link::Notice,
        node::fixture::{self, catalogue_of, node},
    };

    /// As after a power loss: the other one has less of the log, so only this one can lead, and only by that one's vote.
    #[tokio::test]
    async fn a_node_links_to_a_voter_that_only_the_log_of_its_catalogue_tells_of() {
        let node = node().await;
        node.local
            .set_membership(Membership { cluster_id: "test".into(), node: 1, peers: vec![(1, 0)] })
            .await
            .unwrap();
        let entry = |command: Command| LogEntry { term: 1, time: 1, command: CatalogueMachine::encode(&command).ok() };
        let nodes = vec![NodeRecord::at(0)];
        let form = Command::Form { cluster_id: "test".into(), default_mirrors: 1, nodes, users: Vec::new() };
        let mut entries = vec![LogEntry { term: 0, time: 0, command: None }, entry(form)];
        entries.extend((1..=3).map(|ordinal| entry(Command::AddNode(NodeRecord::at(ordinal)))));
        let machine = Arc::new(std::sync::Mutex::new(CatalogueMachine::new().0));
        let (store, timing) = (node.local.store.clone(), node.local.settings.timing);
        let before = Group::open(CATALOGUE_GROUP, 1, store, node.peers.clone(), machine, timing).await.unwrap();
        before.refill(Committed { first: 0, term_before: 0, entries }).await.unwrap();
        before.refilled(BTreeSet::from([1, 3])).await.unwrap();
        before.stop().await;
        before.close().await;

        node.lifecycle.open_catalogue().await.unwrap();
        node.lifecycle.sync_links().await;
        assert!(node.peers.links.peer(3).is_some());
        assert_eq!(node.lifecycle.known_peers(), BTreeMap::from([(1, 0), (2, 1), (3, 2)]), "node 4 may be taken back");
    }

    /// As after a start, at which the shard was opened by a catalogue that was behind.
    #[tokio::test]
    async fn the_restore_of_a_shard_ends_without_an_archive_where_the_catalogue_has_it_as_restored() {
        let node = node().await;
        let membership = Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() };
        node.local.set_membership(membership).await.unwrap();
        let alone = BTreeSet::from([1]);
        let (first_voters, placed_on) = (alone.clone(), alone);
        let record = ShardRecord { mirrors: 1, first_voters, begun: true, placed_on, preferred: 1 };
        catalogue_of(&node).await.machine().catalogue.records.shards.insert(1, record);
        node.lifecycle.open_replica(1, None).await.unwrap();
        let source = ShardSource { group: 1, base: None, upto: Upto::Latest, digest: None };

        let take_tasks = || std::mem::take(&mut *node.local.tasks.lock().unwrap());
        let _others = take_tasks();
        node.backups.restore_shard(&node.replicas.get(1).unwrap(), source, false);
        let mut restoring = take_tasks();
        let ended = tokio::time::timeout(Duration::from_secs(30), restoring.join_next()).await;
        assert!(matches!(ended, Ok(Some(Ok(())))), "{ended:?}");
    }

    /// As after a start, where the archive is out of reach: that would be told in the place of what the shard lacks.
    #[tokio::test]
    async fn the_restore_of_a_shard_that_has_its_members_ends_without_an_archive_and_tells_nothing() {
        let node = node().await;
        let membership = Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() };
        node.local.set_membership(membership).await.unwrap();
        let alone = BTreeSet::from([1]);
        let (first_voters, placed_on) = (alone.clone(), alone.clone());
        let record = ShardRecord { mirrors: 1, first_voters, begun: false, placed_on, preferred: 1 };
        let group = catalogue_of(&node).await;
        group.machine().catalogue.records.shards.insert(1, record);
        let mut changes = node.peers.leaders.changes();
        node.lifecycle.open_replica(1, Some(alone)).await.unwrap();
        tokio::time::timeout(Duration::from_secs(30), changes.changed()).await.unwrap().unwrap();
        let source = ShardSource { group: 1, base: None, upto: Upto::Latest, digest: None };
        group.machine().catalogue.restoration = Some(Restoration {
            cluster: "shop/orders/old".into(),
            what: "the latest".into(),
            allow_partial: true,
            shards: 1,
            left: BTreeMap::from([(1, source.clone())]),
            missing: Vec::new(),
            problems: BTreeMap::from([(1, "some of it is left out".into())]),
        });

        let take_tasks = || std::mem::take(&mut *node.local.tasks.lock().unwrap());
        let _others = take_tasks();
        node.backups.restore_shard(&node.replicas.get(1).unwrap(), source, true);
        let mut restoring = take_tasks();
        // Nobody leads the catalogue: whoever had something to tell it would not end.
        let ended = tokio::time::timeout(Duration::from_secs(30), restoring.join_next()).await;
        assert!(matches!(ended, Ok(Some(Ok(())))), "{ended:?}");
    }

    #[tokio::test]
    async fn others_hear_who_leads_a_shard_only_once_nobody_can_begin_it_again() {
        let node = node().await;
        let membership = Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() };
        node.local.set_membership(membership).await.unwrap();
        let alone = BTreeSet::from([1]);
        let (first_voters, placed_on) = (alone.clone(), alone.clone());
        let mut record = ShardRecord { mirrors: 1, first_voters, begun: false, placed_on, preferred: 1 };
        let group = catalogue_of(&node).await;
        group.machine().catalogue.records.shards.insert(1, record.clone());

        let mut changes = node.peers.leaders.changes();
        node.lifecycle.open_replica(1, Some(alone)).await.unwrap();
        tokio::time::timeout(Duration::from_secs(30), changes.changed()).await.unwrap().unwrap();
        assert_eq!(node.peers.leaders.of(1), Some(1));
        let is_told = || matches!(node.replicas.leads(0), Notice::Leads { shards, .. } if !shards.is_empty());
        for mirrors in 1..=3 {
            record.mirrors = mirrors;
            group.machine().catalogue.records.shards.insert(1, record.clone());
            assert!(!is_told(), "with {mirrors} mirrors");
        }
        record.begun = true;
        group.machine().catalogue.records.shards.insert(1, record);
        assert!(is_told());
    }

    #[tokio::test]
    async fn replicas_stamp_by_the_agreed_time_while_others_are_still_being_opened() {
        const HOUR: u64 = 3_600_000;
        let node = node().await;
        node.peers.link_to(BTreeMap::from([(2, 1), (3, 2)]));
        let is_ahead = |shard| node.replicas.get(shard).unwrap().group.time() > time_of_day() + HOUR;
        node.lifecycle.open_replica(1, None).await.unwrap();
        assert!(!is_ahead(1));
        for other in [2, 3] {
            let time = time_of_day() + 2 * HOUR;
            let (shards, is_short_of_memory) = (Vec::new(), false);
            node.on_notice(
                other,
                Notice::Leads { shards, alarm: None, accepts: true, epoch: 0, time, is_short_of_memory },
            );
        }
        assert!(is_ahead(1), "it was open when they told their time");
        node.lifecycle.open_replica(2, None).await.unwrap();
        assert!(is_ahead(2), "it was opened after that");
    }

    #[tokio::test]
    async fn nobody_looks_for_a_replica_between_its_making_and_its_being_there() {
        let node = node().await;
        node.lifecycle.open_replica(1, None).await.unwrap();
        let replica = node.replicas.get(1).unwrap();
        node.replicas.add(1, || {
            assert!(node.replicas.open.try_read().is_err());
            replica
        });
    }

    #[test]
    fn a_shard_that_is_open_is_looked_after_while_another_takes_long_to_open() {
        fixture::with_one_thread(async {
            let (node, queue, _) = fixture::leader().await;
            fixture::lead_catalogue(&node).await;
            // It has nothing to write from now on, for which it would need that thread.
            node.lifecycle.sync_links().await;
            let _busy = fixture::keep_thread_busy();
            node.local.spawn(node.lifecycle.clone().reconcile());
            fixture::until(|| node.catalogue.shard_record(queue.shard).is_some_and(|record| record.begun)).await;
            assert!(node.replicas.all().len() == 1 && node.catalogue.shard_records().len() > 1);
        });
    }
}
