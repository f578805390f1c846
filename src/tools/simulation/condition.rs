//! What state a cluster is in.

use std::{collections::BTreeMap, time::Duration};

use ferrymq_broker::{Node, ReplicaState, Statistics};
use ferrymq_replication::simulation::Process;
use tokio::time::{sleep, timeout};

use crate::{
    Failure,
    broker::Broker,
    world::{World, lock},
};

/// So many segments' worth may be of no use in a journal: twice as much as a broker leaves there.
const USELESS_SEGMENTS: u64 = 12;
/// How long a broker may take to look at its disk, or to apply what others have applied.
const LOOKED_WITHIN: Duration = Duration::from_secs(5);

impl World {
    pub(crate) fn up_at(&self, ordinal: u32) -> Option<(Process, Node)> {
        lock(&self.directory).get(ordinal as usize).cloned().flatten()
    }

    /// Ends all faults, but for a clock that is wrong, and starts every broker that does not run.
    pub(crate) fn heal(&mut self) {
        self.links.heal();
        self.cut_after = None;
        for ordinal in (0..).take(self.brokers.len()) {
            self.broker(ordinal).mend();
        }
        self.reach.calm_all();
    }

    /// Whether the replicas of each shard have applied the same; and the first shard whose replicas differ though they have.
    pub(crate) fn compare(&self) -> (bool, Option<String>) {
        let mut by_shard: BTreeMap<u32, Vec<(u32, ReplicaState)>> = BTreeMap::new();
        for broker in &self.brokers {
            let Some((_, node)) = self.up_at(broker.ordinal) else { return (false, None) };
            for state in node.replica_states() {
                by_shard.entry(state.shard).or_default().push((broker.ordinal, state));
            }
            // It has noticed by now where what it said of itself is wrong, and is about to end.
            if node.failure().borrow().is_some() {
                return (false, None);
            }
        }
        let mut agreed = true;
        for (shard, states) in by_shard {
            for (one, two) in states.iter().zip(states.iter().skip(1)) {
                agreed &= one.1.applied == two.1.applied;
                if one.1.applied == two.1.applied && one.1.digest != two.1.digest {
                    let (one, two, at) = (one.0, two.0, one.1.applied);
                    return (false, Some(format!("shard {shard} differs on brokers {one} and {two} at entry {at}")));
                }
            }
        }
        (agreed, None)
    }

    /// Whether every mirror has what its state speaks of, read from its disk. Where that shows damage, its broker is about to
    /// give up, and to be filled anew.
    ///
    /// A state that is sent to a mirror comes without the messages that were settled since it was made. So a message counts as
    /// missing where it still is once its broker has applied all that the others had.
    ///
    /// # Errors
    ///
    /// One lacks something, and nothing is damaged.
    pub(crate) async fn has_all(&self) -> Result<bool, Failure> {
        for ordinal in self.ordinals_up() {
            let Some(lacks) = self.lacks(ordinal).await else { return Ok(false) };
            let Some(what) = lacks else { continue };
            let has_caught_up = timeout(LOOKED_WITHIN, self.until_caught_up(ordinal)).await.is_ok();
            if has_caught_up && self.lacks(ordinal).await.flatten().is_some_and(|still| still == what) {
                return Err(self.failure(format_args!("broker {ordinal} does not have {what}")));
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// A broker that runs on a damaged segment, and has not come to that place. It gives up all that it has once it does, as when
    /// it fills another one from there.
    pub(crate) fn unaware_of_damage(&self) -> Option<u32> {
        let is_unaware = |broker: &&Broker| {
            let Some((_, node)) = self.up_at(broker.ordinal).and_then(|(_, node)| node.membership()) else {
                return false;
            };
            broker.disk.files().into_iter().any(|(path, _)| self.damaged.contains(&(node, path)))
        };
        self.brokers.iter().find(is_unaware).map(|broker| broker.ordinal)
    }

    /// Whether one broker may lose its data now: all others have everything, and will not lose theirs by that.
    ///
    /// # Errors
    ///
    /// As [`World::has_all`].
    pub(crate) async fn can_spare_a_volume(&self) -> Result<bool, Failure> {
        if !self.is_whole().await || !self.has_all().await? {
            return Ok(false);
        }
        let Some(ordinal) = self.unaware_of_damage() else { return Ok(true) };
        self.story.tell(format_args!("nothing is destroyed: broker {ordinal} has not noticed its damage yet"));
        Ok(false)
    }

    /// The first message that a broker lacks, if any; `None` where it does not say, or has failed.
    async fn lacks(&self, ordinal: u32) -> Option<Option<String>> {
        let (process, node) = self.up_at(ordinal)?;
        let failure = node.failure();
        let looked = timeout(LOOKED_WITHIN, process.spawn(async move { node.lacks() })).await;
        let has_failed = failure.borrow().is_some();
        looked.ok()?.ok().filter(|_| !has_failed)
    }

    /// Waits until the replicas of a broker have applied what any other has by now, or it is down.
    async fn until_caught_up(&self, ordinal: u32) {
        let others: Vec<ReplicaState> = self.up().iter().flat_map(|(_, node)| node.replica_states()).collect();
        let is_behind =
            |own: &ReplicaState| others.iter().any(|other| other.shard == own.shard && other.applied > own.applied);
        while self.up_at(ordinal).is_some_and(|(_, node)| node.replica_states().iter().any(is_behind)) {
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// What a broker's journal takes and nothing in the queues calls for; nothing where all journals are small enough.
    pub(crate) fn wasted_space(&self) -> Option<String> {
        let figures: Vec<Statistics> = self.up().iter().map(|(_, node)| node.statistics()).collect();
        // Each queue counts at the broker that leads it. What is kept of a message is a little more than its bytes.
        let needed = figures.iter().map(|figures| figures.queues.bytes + figures.queues.log_bytes).sum::<u64>();
        let most = 3 * needed + USELESS_SEGMENTS * self.plan.segment_bytes();
        let much = figures.iter().map(|figures| figures.journal.bytes).find(|bytes| *bytes > most)?;
        Some(format!("a journal has {much} bytes, and there are {needed} in the queues"))
    }

    /// What keeps the cluster from being whole.
    pub(crate) async fn describe(&self) -> String {
        let up = self.ordinals_up();
        let mut said = vec![format!("brokers {up:?} run")];
        for ordinal in up {
            let Some((process, node)) = self.up_at(ordinal) else { continue };
            let (phase, why) = node.phase();
            let failed: Vec<u32> =
                node.replica_states().iter().filter(|state| state.failed).map(|state| state.shard).collect();
            said.push(format!("broker {ordinal} is {phase:?}, {why}, failed replicas {failed:?}"));
            let asked = process.spawn(async move { node.cluster().await });
            if let Ok(Ok(Ok(view))) = timeout(Duration::from_secs(5), asked).await {
                for node in view.nodes.iter().filter(|node| !node.reachable) {
                    said.push(format!("it cannot reach node {}", node.id));
                }
                for shard in view.shards.iter().filter(|shard| !shard.is_healthy()) {
                    said.push(format!("{shard:?}"));
                }
            }
        }
        said.join("; ")
    }
}
