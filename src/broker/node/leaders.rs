//! Who leads what, and what follows when that changes.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use ferrymq_core::Event;
use ferrymq_queue::{ConsumerKey, Outcome, QueueId, Request};
use ferrymq_replication::{NodeId, task};
use futures::future::BoxFuture;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

use super::{
    Inner,
    requests::{PAUSE, SETTLED_TOGETHER},
};
use crate::{
    counters::Count,
    gateway::Outbox,
    link::{Attachment, Claims, Notice, Shortage, Tell},
    shard::{Answers, Handed, Lost, OnLeader, Outlet},
};

/// How long a new leader waits for the nodes to begin to tell what their consumers hold.
const WAIT_FOR_CLAIMS: Duration = Duration::from_millis(500);
/// A node that is out of reach for so long has lost what its consumers hold.
const GRACE: Duration = Duration::from_secs(1);
/// How often it is looked at who is.
const LOOK: Duration = Duration::from_millis(200);

/// What is known of leaders.
pub(super) struct Leaders {
    known: Mutex<HashMap<u32, (u64, NodeId)>>,
    changes: watch::Sender<u64>,
    others: Mutex<BTreeMap<NodeId, Other>>,
    /// Held while it is noted what a node is to be asked about.
    asking: Mutex<()>,
}

/// What is known of another node.
#[derive(Debug, Default)]
struct Other {
    /// The shards that it leads, by what it told last.
    leads: BTreeSet<u32>,
    alarm: Option<Shortage>,
    /// Whatever its alarm is for.
    is_short_of_memory: bool,
    accepts: bool,
    /// How often this node has released or doubted what the other holds: it is to tell anew then.
    released: u64,
    /// How often the other has released or doubted what this node holds, as far as it was told.
    told: u64,
    /// How often it has started again, and what the run before held is not taken back yet.
    starts: u32,
}

impl Default for Leaders {
    fn default() -> Self {
        let (known, others, asking) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { known, changes: watch::channel(0).0, others, asking }
    }
}

impl Leaders {
    /// The leader of a shard, as last heard.
    pub(super) fn of(&self, shard: u32) -> Option<NodeId> {
        self.last_of(shard).map(|(_, node)| node)
    }

    /// The same, behind its term.
    pub(super) fn last_of(&self, shard: u32) -> Option<(u64, NodeId)> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&shard).copied()
    }

    /// Counts changes.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Waits for so long, and then until another node is heard to lead a shard.
    pub(super) async fn until_replaced(&self, shard: u32, leader: NodeId, at_least: Duration) {
        tokio::time::sleep(at_least).await;
        let mut changes = self.changes();
        while self.of(shard) == Some(leader) {
            // The sender lives as long as this does.
            let _ = changes.changed().await;
        }
    }

    fn learn(&self, shard: u32, term: u64, node: NodeId) -> bool {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let before = known.get(&shard).copied();
        if before.is_some_and(|(known, _)| known > term) || before == Some((term, node)) {
            return false;
        }
        known.insert(shard, (term, node));
        drop(known);
        self.changes.send_modify(|count| *count += 1);
        true
    }

    fn other<T>(&self, node: NodeId, with: impl FnOnce(&mut Other) -> T) -> T {
        let mut others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        with(others.entry(node).or_insert(Other { accepts: true, ..Other::default() }))
    }

    /// Has a node tell anew what its consumers hold, in a new epoch, once this is done. It does not hear of the epoch before:
    /// what it answers would be older than what it is compared with, and it would not be asked again.
    fn ask_anew(&self, node: NodeId, first: impl FnOnce(u64)) {
        let _one_at_a_time = self.asking.lock().unwrap_or_else(PoisonError::into_inner);
        let epoch = self.other(node, |other| other.released) + 1;
        first(epoch);
        self.other(node, |other| other.released = epoch);
    }

    /// A node has started again: it is handed nothing until [`Inner::release_earlier_run`].
    pub(super) fn note_start(&self, node: NodeId) {
        self.other(node, |other| other.starts += 1);
    }

    /// Whether another node has a shard among those that it told of last. It stays the last known leader without that.
    pub(super) fn still_leads(&self, node: NodeId, shard: u32) -> bool {
        self.other(node, |other| other.leads.contains(&shard))
    }

    /// Whether a node takes leadership.
    pub(super) fn accepts(&self, node: NodeId) -> bool {
        self.other(node, |other| other.accepts)
    }

    /// A node told whether it has too much in memory.
    pub(super) fn note_memory(&self, node: NodeId, is_short: bool) {
        self.other(node, |other| other.is_short_of_memory = is_short);
    }

    /// What one of the nodes has too little of, where that counts.
    fn any_alarm(&self, counts: impl Fn(NodeId, Shortage) -> bool) -> Option<(NodeId, Shortage)> {
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        let mut alarms = others.iter().flat_map(|(node, other)| {
            let memory = other.is_short_of_memory.then_some(Shortage::Memory);
            other.alarm.into_iter().chain(memory).map(move |shortage| (*node, shortage))
        });
        alarms.find(|(node, shortage)| counts(*node, *shortage))
    }
}

impl Inner {
    /// Tells a node what this one leads. A node that hears of a new leader tells it what its consumers hold.
    pub(super) fn tell_leads(&self, node: NodeId) {
        let Some(peer) = self.links.peer(node) else { return };
        let epoch = self.leaders.other(node, |other| other.released);
        peer.tell(Tell::Notice(self.leads(epoch)).encode());
    }

    /// What other nodes are told. They hear of a shard only once it is noted to have begun: until then, those in the places of
    /// lost mirrors may begin it again under its number, and their terms and epochs would be taken for those of this node.
    pub(super) fn leads(&self, epoch: u64) -> Notice {
        let may_begin_again = |shard| self.shard_record(shard).is_some_and(|it| !it.begun);
        let shards = self.led().into_iter().filter(|(shard, _)| !may_begin_again(*shard)).collect();
        let (accepts, is_short_of_memory) = (self.willingness.accepts(), self.is_over_high_water());
        Notice::Leads { shards, alarm: self.shortage(), accepts, epoch, time: task::time_of_day(), is_short_of_memory }
    }

    /// The shards that this node leads, with their terms.
    fn led(&self) -> Vec<(u32, u64)> {
        self.all_replicas().into_iter().filter_map(|(shard, replica)| Some((shard, replica.serves()?))).collect()
    }

    /// Tells all.
    pub(super) fn tell_all_leads(&self) {
        self.links.peers().into_iter().for_each(|(node, _)| self.tell_leads(node));
    }

    /// A node told what it leads.
    pub(super) fn on_leads(
        &self,
        from: NodeId,
        shards: Vec<(u32, u64)>,
        alarm: Option<Shortage>,
        accepts: bool,
        epoch: u64,
    ) {
        self.leaders.other(from, |other| {
            other.leads = shards.iter().map(|(shard, _)| *shard).collect();
            other.alarm = alarm;
            other.accepts = accepts;
            other.told = epoch;
        });
        shards.into_iter().for_each(|(shard, term)| self.on_leader(shard, term, from));
        self.update_blocked();
    }

    /// A shard's leader is this one.
    fn on_leader(&self, shard: u32, term: u64, leader: NodeId) {
        let new = self.leaders.learn(shard, term, leader);
        if self.leaders.of(shard) != Some(leader) {
            return;
        }
        let epoch = self.leaders.other(leader, |other| other.told);
        let tell = || {
            if self.consumers().have_much_to_tell(shard) {
                // It waits for longer, once it has heard something.
                self.notify(leader, Notice::Holds { shard, term, held: Vec::new() });
            }
            let Some(mut claims) = self.consumers().claims(shard, term, epoch) else { return };
            for held in claims.take_parts() {
                self.notify(leader, Notice::Holds { shard, term, held });
            }
            self.notify(leader, Notice::Claims { shard, term, claims });
        };
        // Mostly it was told, and nobody who settles or takes something is to wait for that.
        if self.consumers().told(shard) < Some((term, epoch)) {
            self.telling.of_all(tell);
        }
        if new {
            self.outbox(shard).send_again(self, 0);
        }
    }

    /// A node tells what its consumers hold.
    pub(super) fn on_claims(&self, from: NodeId, shard: u32, term: u64, claims: Claims) {
        let Some(replica) = self.replica(shard) else { return };
        let lost = replica.group.machine().claim(from, term, claims);
        self.take_back(shard, lost);
    }

    /// A get was given up: what it took goes back.
    pub(super) fn on_given_up(&self, shard: u32, queue: u64, get: ConsumerKey) {
        let Some(replica) = self.replica(shard) else { return };
        let lost = replica.group.machine().given_up(get, queue);
        self.take_back(shard, lost.into_iter().collect());
    }

    /// What nodes have lost goes back, in a shard that this one leads.
    fn take_back(&self, shard: u32, lost: Vec<Lost>) {
        for Lost { node, term, held } in lost {
            for (queue, held) in &held {
                for held in held.chunks(SETTLED_TOGETHER) {
                    self.put(shard, None, |commands| commands.take_back(*queue, node, held, term));
                }
            }
        }
    }

    /// What was sent to a node may not have come: it is to tell anew what its consumers hold.
    pub(super) fn doubt(&self, node: NodeId) {
        self.leaders.ask_anew(node, |epoch| {
            for (_, replica) in self.all_replicas() {
                replica.group.machine().doubt(node, epoch);
            }
        });
        if node != self.id() {
            return self.tell_leads(node);
        }
        self.leaders.other(node, |other| other.told = other.released);
        self.led().into_iter().for_each(|(shard, term)| self.on_leader(shard, term, node));
    }

    /// Whether leadership may be handed to another node: one that is gone, or cannot ask for votes, would leave the shard
    /// without a leader for a while.
    pub(super) fn takes_leadership(&self, node: NodeId) -> bool {
        self.leaders.accepts(node) && self.is_linked(node)
    }

    /// A node came within reach, or went out of it.
    pub(super) fn on_reachable(&self, node: NodeId, reachable: bool) {
        if reachable {
            self.doubt(node);
            // What was told it may not have come either, nor what it gave to a get: it is to ask about that.
            if let Some(peer) = self.links.peer(node) {
                peer.tell(Tell::Notice(Notice::Doubt).encode());
            }
            return self.send_again_to(node);
        }
        self.update_blocked();
    }

    /// What a leader was sent may not have come there, or its answer not here.
    pub(super) fn send_again_to(&self, leader: NodeId) {
        let led = self.all_outboxes().into_iter().filter(|outbox| self.leaders.of(outbox.shard()) == Some(leader));
        led.for_each(|outbox| outbox.send_again(self, 0));
    }

    /// Sends again what leaders have not answered for too long. What goes to other nodes may all be on its way over one link.
    pub(super) fn nudge_leaders(&self) {
        let is_led_here = |outbox: &Arc<Outbox>| self.leaders.of(outbox.shard()) == Some(self.id());
        let (here, elsewhere): (Vec<_>, Vec<_>) = self.outboxes_within_reach().into_iter().partition(is_led_here);
        let under_way = elsewhere.iter().map(|outbox| outbox.under_way()).sum();
        here.iter().for_each(|outbox| outbox.nudge(self, 0, |_| false));
        for outbox in elsewhere {
            let link = self.leaders.of(outbox.shard()).and_then(|leader| self.links.peer(leader));
            outbox.nudge(self, under_way, |sent| link.as_ref().is_some_and(|link| link.holds_up(sent)));
        }
    }

    /// The outboxes whose leaders are reached. Nothing of the others is on a link: it is sent when they get a leader, or a link.
    fn outboxes_within_reach(&self) -> Vec<Arc<Outbox>> {
        let mut outboxes = self.all_outboxes();
        outboxes.retain(|outbox| self.leaders.of(outbox.shard()).is_some_and(|leader| self.reaches(leader)));
        outboxes
    }

    /// Whether what is sent to a node can come there.
    pub(super) fn reaches(&self, node: NodeId) -> bool {
        node == self.id() || self.links.peer(node).is_some_and(|peer| peer.is_reachable())
    }

    /// Whether a node may begin to consume, or get: what is sent can come there, and is not taken back with what its earlier run
    /// held. Else it asks again. To wait here could hold up every thread.
    pub(super) fn may_hand_to(&self, node: NodeId) -> bool {
        self.reaches(node) && self.leaders.other(node, |other| other.starts == 0)
    }

    /// Releases what nodes hold that are out of reach for too long, or are none of this cluster any more, until this one
    /// stops. Looked at again and again: such a node may still reach this one, and ask for more.
    ///
    /// Leaders without a majority pause here as well: unlike the rest of the upkeep, this waits for no disk and no other node.
    pub(super) async fn release_lost_nodes(self: Arc<Self>) {
        let mut looks = interval(LOOK);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut missed: BTreeMap<NodeId, Instant> = BTreeMap::new();
        while !self.is_stopping() {
            looks.tick().await;
            let mut lost = BTreeSet::new();
            for (_, replica) in self.all_replicas() {
                replica.pause_without_majority();
                lost.extend(replica.group.machine().nodes().filter(|node| !self.is_within_reach(*node)));
            }
            missed.retain(|node, _| lost.contains(node));
            for node in lost {
                if missed.entry(node).or_insert_with(Instant::now).elapsed() >= GRACE {
                    tracing::info!(node, "a broker is out of reach: what its consumers held goes to others");
                    self.release(node);
                }
            }
        }
    }

    /// Attaches a consumer of a node, where this one leads its shard; `None` where it does not, or may hand nothing to the
    /// other node: it is asked again then. Also where those in its way are out of reach: until they are back, or released.
    pub(super) fn attach(&self, node: NodeId, shard: u32, attachment: &Attachment) -> Option<bool> {
        let replica = self.replica(shard).filter(|_| self.may_hand_to(node))?;
        let queue = QueueId::new(attachment.queue)?;
        if replica.group.machine().machine().queue(queue).is_some() {
            // One in its way may be the same client, whose broker has crashed: libraries that recover do not ask twice.
            return replica.group.machine().attach_or_wait(node, attachment, |other| !self.is_within_reach(other));
        }
        replica.serves()?;
        let was_deleted = self.catalogue(|catalogue| {
            catalogue.queue_by_id(queue).is_none() && queue.get() <= catalogue.records.next_queue
        });
        // Else it is being made.
        if !matches!(was_deleted, Ok(true)) {
            return None;
        }
        self.backstage().gone(ConsumerKey { node, consumer: attachment.consumer });
        Some(true)
    }

    /// A node's consumers are gone: what they held goes back.
    pub(super) fn release(&self, node: NodeId) {
        self.leaders.ask_anew(node, |_| {
            for (shard, replica) in self.all_replicas() {
                loop {
                    let (lost, is_all) = replica.group.machine().node_gone(node);
                    self.take_back(shard, lost);
                    if is_all {
                        break;
                    }
                }
            }
        });
        self.tell_leads(node);
    }

    /// A node's start was noted: what it held, it holds no more.
    pub(super) fn release_earlier_run(&self, node: NodeId) {
        self.release(node);
        self.leaders.other(node, |other| other.starts = other.starts.saturating_sub(1));
    }

    /// What this node has too little of: of both, the disk.
    fn shortage(&self) -> Option<Shortage> {
        let disk = self.store.is_short_of_space().then_some(Shortage::Disk);
        disk.or_else(|| self.is_over_high_water().then_some(Shortage::Memory))
    }

    /// Whether this node is short of disk, or another one within reach.
    pub(super) fn is_any_disk_short(&self) -> bool {
        let counts = |node: NodeId, shortage: Shortage| shortage == Shortage::Disk && self.is_within_reach(node);
        self.store.is_short_of_space() || self.leaders.any_alarm(counts).is_some()
    }

    pub(super) fn is_over_high_water(&self) -> bool {
        // That another node is short makes this one no shorter.
        self.memory_alarm.look((self.settings.memory_used)(), self.settings.memory_high_water)
    }

    /// Blocks publishers while this node or another one has too much in memory, and lets them go on after.
    pub(super) fn update_blocked(&self) {
        let _one_at_a_time = self.updating_blocked.lock().unwrap_or_else(PoisonError::into_inner);
        self.memory().set_process_short(self.is_over_high_water());
        let elsewhere =
            self.leaders.any_alarm(|node, shortage| shortage == Shortage::Memory && self.is_within_reach(node));
        self.memory().set_short_elsewhere(elsewhere.is_some());
        let own = self.shortage().map(|shortage| format!("low on {}", shortage.name()));
        let reason = own.or_else(|| {
            // One that was removed from the cluster may run on, and say what it likes. What was heard last of one that is out of
            // reach may have come behind the end of the link to it: nobody would take it back.
            let (node, shortage) = self.leaders.any_alarm(|node, _| self.is_within_reach(node))?;
            Some(format!("node {node} is low on {}", shortage.name()))
        });
        let before = self.blocked.send_replace(reason.clone());
        match (before.is_some(), reason) {
            (false, Some(reason)) => {
                tracing::warn!(reason, "publishers wait until messages are consumed");
                self.tell_sessions(|| Event::Blocked(reason.clone()));
            }
            (true, None) => {
                tracing::info!("publishers go on");
                self.tell_sessions(|| Event::Unblocked);
            }
            _ => {}
        }
    }
}

/// The node, as its replicas see it. They do not keep it alive.
pub(super) struct Backstage(pub(super) Weak<Inner>);

impl Outlet for Backstage {
    fn deliver(&self, shard: u32, term: u64, to: ConsumerKey, queue: QueueId, messages: Handed) {
        let Some(node) = self.0.upgrade() else { return };
        if to.node == node.id() {
            node.deliver(shard, term, to.consumer, queue, messages);
        } else if let Some(peer) = node.links.peer(to.node) {
            peer.tell(Tell::Deliver { shard, term, to, queue, messages }.encode());
        }
    }

    fn read(&self, shard: u32, term: u64, entries: Vec<u64>) {
        let Some(node) = self.0.upgrade() else { return };
        if let Some(replica) = node.replica(shard) {
            replica.read(&node.reader, term, entries);
        }
    }

    fn gone(&self, to: ConsumerKey) {
        let Some(node) = self.0.upgrade() else { return };
        if to.node == node.id() {
            node.consumers().gone(to.consumer);
        } else if let Some(peer) = node.links.peer(to.node) {
            peer.tell(Tell::Notice(Notice::Gone { consumer: to.consumer }).encode());
        }
    }

    fn deserted(&self, shard: u32, term: u64, queue: QueueId) {
        let Some(node) = self.0.upgrade() else { return };
        let this = node.clone();
        node.spawn(async move { this.delete_deserted(shard, queue, term).await });
    }
}

impl Answers for Backstage {
    fn until_begun(&self, shard: u32) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            while !self.0.upgrade().and_then(|node| node.shard_record(shard)).is_some_and(|record| record.begun) {
                tokio::time::sleep(PAUSE).await;
            }
        })
    }

    fn first_request(&self, shard: u32) -> Option<Request> {
        self.0.upgrade()?.request_to_skip(shard)
    }

    fn answer(&self, shard: u32, (to, run): (NodeId, u64), outcomes: Vec<(u64, Outcome)>) {
        let Some(node) = self.0.upgrade() else { return };
        if to == node.id() {
            node.on_outcomes(shard, run, outcomes);
        } else if let Some(peer) = node.links.peer(to) {
            let notices = Notice::of_outcomes(shard, run, outcomes).into_iter();
            notices.for_each(|notice| peer.tell(Tell::Notice(notice).encode()));
        }
    }
}

impl OnLeader for Backstage {
    fn leading(&self, _shard: u32, _term: u64) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let Some(node) = self.0.upgrade() else { return (BTreeSet::new(), BTreeSet::new()) };
        let all = node.links.peers().into_iter().map(|(id, _)| id).chain([node.id()]);
        all.partition(|id| node.reaches(*id))
    }

    fn asked(&self, shard: u32, term: u64) {
        let Some(node) = self.0.upgrade() else { return };
        tracing::info!(node = node.id(), shard, term, "leads");
        node.counters().add(Count::ElectionsWon, 1);
        node.on_leader(shard, term, node.id());
        node.tell_all_leads();
        let this = self.0.clone();
        node.spawn(async move {
            loop {
                tokio::time::sleep(WAIT_FOR_CLAIMS).await;
                let Some(node) = this.upgrade() else { return };
                let Some(replica) = node.replica(shard) else { return };
                let lost = replica.group.machine().stop_waiting(term);
                if let Some(lost) = lost {
                    return node.take_back(shard, lost);
                }
            }
        });
    }
}

impl Inner {
    /// Messages for a consumer of this node. Returns false where it is gone: they go back.
    pub(super) fn deliver(&self, shard: u32, term: u64, consumer: u64, queue: QueueId, messages: Handed) -> bool {
        let (back, late) = self.consumers().deliver(shard, term, consumer, queue, messages);
        if let Some(late) = late {
            self.put_off(shard, queue, late);
        }
        if back.is_empty() {
            return true;
        }
        self.give_back(shard, queue, &back);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::fixture::{node, open_lanes, until};

    #[tokio::test]
    async fn what_waits_for_a_leader_out_of_reach_is_not_on_its_way() {
        let node = node().await;
        let _listening = open_lanes(&node, |_| true).await;
        until(|| node.reaches(2)).await;
        node.leaders.learn(1, 1, 2);
        node.leaders.learn(2, 1, 3);
        for shard in 1..=3 {
            node.put(shard, None, |commands| commands.create(QueueId::MIN));
        }
        let shards: Vec<_> = node.outboxes_within_reach().iter().map(|outbox| outbox.shard()).collect();
        assert_eq!(shards, [1]);
    }

    #[test]
    fn a_node_hears_of_a_question_only_when_it_is_noted_what_it_is_about() {
        let leaders = Leaders::default();
        let heard = || leaders.other(2, |other| other.released);
        for asked in 1..3 {
            leaders.ask_anew(2, |epoch| assert_eq!((epoch, heard()), (asked, asked - 1)));
            assert_eq!(heard(), asked);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_is_waited_for_until_another_one_has_its_shard() {
        let leaders = Leaders::default();
        leaders.learn(1, 1, 2);
        let mut replaced = Box::pin(leaders.until_replaced(1, 2, PAUSE));
        for (shard, term, node, ends) in [(7, 1, 3, false), (1, 2, 2, false), (1, 3, 3, true)] {
            leaders.learn(shard, term, node);
            assert_eq!(tokio::time::timeout(GRACE, &mut replaced).await.is_ok(), ends);
        }
    }
}
