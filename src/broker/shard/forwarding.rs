//! The leader forwards dead letters and delayed messages, exactly once: docs/decisions/0063.
//!
//! Each replica has one task, which sleeps until something is due. It runs one job that routes, and one for each shard that
//! messages are sent to, so a shard without a leader holds up no other. Every step is idempotent: a job that fails just ends, and
//! the next one, here or at another leader, finds what is left in the machine.
//!
//! | file | what is in it |
//! |---|---|
//! | `routing.rs` | finds the target queues of messages that are due, and records them |
//! | `sending.rs` | sends routed messages to their shards, and records the receipts |
//! | `reading.rs` | reads the messages of a batch from the log |
//! | `waiting.rs` | wakes the forwarder, and lets a client's call or a backup wait until outbound messages have arrived |
//! | `shared.rs` | [`Forwarding`]: the limits that all shards of a node share |

mod reading;
mod routing;
mod sending;
mod shared;
mod waiting;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use ferrymq_queue::{Flow, QueueId};
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{sync::Notify, time::sleep};

pub(super) use self::shared::Forwarding;
use super::{Replica, Replicas};

/// The wait after a job that got nothing done, and while the leader may not forward.
const RETRY: Duration = Duration::from_millis(250);
/// The longest sleep while messages are scheduled, as the time of day may jump.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);
/// Queues that a job serves before it waits for the results.
const QUEUES_AT_ONCE: usize = 128;

/// What a job does. One of each kind runs at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum JobKind {
    Route,
    /// Sends to this shard; none for queues that this node's catalogue does not have.
    Send(Option<u32>),
}

enum Job {
    Route(Vec<QueueId>),
    Send(Option<u32>, Vec<Flow>),
}

impl Job {
    fn kind(&self) -> JobKind {
        match self {
            Self::Route(_) => JobKind::Route,
            Self::Send(target, _) => JobKind::Send(*target),
        }
    }
}

/// Forwards what a shard has outbound, whenever this node leads it. Runs until the replica stops.
pub(super) async fn forward(shard: u32, replicas: Weak<Replicas>, wake: Arc<Notify>) {
    let (mut running, mut kinds) = (FuturesUnordered::new(), BTreeSet::new());
    let mut timer: Option<Duration> = None;
    loop {
        tokio::select! {
            biased;
            Some(kind) = running.next() => {
                kinds.remove(&kind);
            }
            () = wake.notified() => {}
            () = sleep(timer.unwrap_or_default()), if timer.is_some() => {}
        }
        timer = None;
        let Some(forwarder) = Forwarder::of(shard, &replicas) else { continue };
        let (jobs, next) = forwarder.plan();
        timer = next;
        for job in jobs.into_iter().filter(|job| kinds.insert(job.kind())) {
            running.push(forwarder.clone().run(job));
        }
    }
}

/// A shard that this node leads, as a source of messages.
#[derive(Clone)]
struct Forwarder {
    shard: u32,
    node: Arc<Replicas>,
    replica: Arc<Replica>,
}

impl Forwarder {
    fn of(shard: u32, replicas: &Weak<Replicas>) -> Option<Self> {
        let node = replicas.upgrade()?;
        let replica = node.get(shard).filter(|replica| replica.serves().is_some())?;
        Some(Self { shard, node, replica })
    }

    /// Returns the jobs that there are to do, and when to look again without being woken.
    fn plan(&self) -> (Vec<Job>, Option<Duration>) {
        let now = self.time_of_day();
        let (scheduled, flows): (Vec<_>, Vec<_>) = {
            let state = self.replica.group.machine();
            let machine = state.machine();
            (machine.scheduled().collect(), machine.flows().collect())
        };
        if scheduled.is_empty() && flows.is_empty() {
            return (Vec::new(), None);
        }
        if !self.may_forward() {
            return (Vec::new(), Some(RETRY));
        }
        let mut by_shard: BTreeMap<Option<u32>, Vec<Flow>> = BTreeMap::new();
        for flow in flows {
            by_shard.entry(self.shard_of(flow.queue())).or_default().push(flow);
        }
        let mut jobs: Vec<Job> = by_shard.into_iter().map(|(target, flows)| Job::Send(target, flows)).collect();
        let due: Vec<QueueId> = scheduled.iter().filter(|(_, due)| *due <= now).map(|(origin, _)| *origin).collect();
        if !due.is_empty() {
            jobs.push(Job::Route(due));
        }
        let next = scheduled.iter().map(|(_, due)| *due).filter(|due| *due > now).min();
        (jobs, next.map(|due| Duration::from_millis(due - now).min(LONGEST_SLEEP)))
    }

    async fn run(self, job: Job) -> JobKind {
        // A catalogue that was restored or recovered may have a lower level than its shards.
        let has_progressed = self.node.catalogue.require_queue_rules().await.is_ok()
            && match &job {
                Job::Route(origins) => self.route(origins).await,
                Job::Send(Some(target), flows) => self.send(*target, flows).await,
                Job::Send(None, flows) => self.end_flows_to_deleted(flows).await,
            };
        if !has_progressed {
            sleep(RETRY).await;
        }
        job.kind()
    }

    /// Until a restore is complete, any shard may be rebuilt from the archive, and would lose what was forwarded to it.
    fn may_forward(&self) -> bool {
        let node = &self.node;
        let is_in_service = node.catalogue.read(|it| !it.is_restoring() && !it.is_lost(self.shard)).unwrap_or(false);
        // A deposed leader may hear of its successor before its replica does.
        is_in_service && self.replica.takes_upkeep() && node.peers.leaders.of(self.shard) == Some(node.local.id())
    }

    /// Returns 0 while too few clocks are known, so that delayed messages wait.
    fn time_of_day(&self) -> u64 {
        self.node.peers.time_to_trim_by().unwrap_or(0)
    }

    fn shard_of(&self, queue: QueueId) -> Option<u32> {
        self.node.catalogue.read(|catalogue| Some(catalogue.queue_by_id(queue)?.2.shard)).ok().flatten()
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_replication::task::time_of_day;

    use super::*;
    use crate::node::fixture::leader;

    #[tokio::test]
    async fn delayed_messages_are_not_due_by_two_clocks_of_five() {
        const HOUR: u64 = 3_600_000;
        let (node, queue, _) = leader().await;
        let forwarder = Forwarder::of(queue.shard, &Arc::downgrade(&node.replicas)).unwrap();
        node.peers.link_to(BTreeMap::from([(2, 1), (3, 2), (4, 3), (5, 4)]));
        for (other, is_majority) in [(2, false), (3, false), (4, true)] {
            node.peers.clocks.learn(other, time_of_day() + 2 * HOUR);
            assert_eq!(forwarder.time_of_day() > time_of_day() + HOUR, is_majority, "after node {other}");
        }
    }
}
