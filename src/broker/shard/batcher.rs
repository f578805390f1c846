//! Batches the requests of all nodes into log entries, for a shard that this node leads. Requests that arrive while
//! earlier entries are in flight form the next entry. A lone request never waits.
//!
//! A leader refuses entries while its lease has expired or it transfers leadership. The batcher proposes them again for
//! as long as it leads, because the senders see no leader change, and attribute silence about a large request to a slow
//! link.

use std::{
    collections::HashSet,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_queue::{Outcome, Request, decode_outcomes, encode_request};
use ferrymq_replication::{Group, NodeId, ProposeError, task};
use tokio::{
    sync::{Notify, Semaphore},
    time::{sleep, timeout},
};

use super::{ShardState, replica::latest_stamp};
use crate::link::Notice;

/// Bytes of an entry at which the next one begins.
const ENTRY_BYTES: usize = 2 << 20;
/// The maximum number of entries in flight.
const ENTRIES_UNDER_WAY: usize = 3;
/// The timeout for the request that must precede all others, after which it is written again.
const FIRST_WITHIN: Duration = Duration::from_secs(15);
/// The delay before a refused entry is proposed again.
const PAUSE: Duration = Duration::from_millis(50);

/// A node and one of its runs.
type NodeRun = (NodeId, u64);
/// A request's sender and sequence number.
type Asked = (NodeRun, u64);

/// The requests that wait to be proposed.
#[derive(Default)]
pub(crate) struct Batcher {
    state: Mutex<State>,
    arrived: Notify,
    /// Held for a refused entry until its outcome is known. Other refused entries wait in turn.
    refused: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    waiting: Vec<Request>,
    /// Requests that wait or are in an entry in flight. Nodes resend them while there is no quorum, but each is written
    /// only once.
    known: HashSet<Asked>,
}

impl Batcher {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a request; requests of one node stay in order.
    pub(crate) fn push(&self, request: Request) {
        let mut state = self.state();
        if state.known.insert(asked(&request)) {
            state.waiting.push(request);
            self.arrived.notify_one();
        }
    }

    /// Forgets requests whose proposal has ended, with or without a known outcome, so that they are accepted again.
    fn ended(&self, requests: &[Asked]) {
        let mut state = self.state();
        for request in requests {
            state.known.remove(request);
        }
    }

    /// Proposes what arrives, until this is dropped, and calls `notify` with the outcomes for each node. The shard applies `first`
    /// before any other request.
    pub(crate) async fn run(
        self: Arc<Self>,
        group: Arc<Group<ShardState>>,
        mut first: Option<Request>,
        notify: impl Fn(NodeId, Notice) + Clone + Send + 'static,
    ) {
        let under_way = Arc::new(Semaphore::new(ENTRIES_UNDER_WAY));
        loop {
            self.arrived.notified().await;
            if let Some(request) = &first
                && !commit(&group, request).await
            {
                // Their nodes send them again.
                *self.state() = State::default();
                continue;
            }
            first = None;
            loop {
                let Ok(permit) = under_way.clone().acquire_owned().await else { return };
                self.behind_refused().await;
                let Some((requests, entry)) = self.next_entry() else { break };
                let entry = entry.freeze();
                let proposed = group.propose(entry.clone()).await;
                if let Err(error @ ProposeError::TooLarge { .. }) = &proposed {
                    tracing::error!(shard = group.id(), %error, "requests are not written");
                }
                // If another node leads, the senders resend their requests.
                let Ok(pending) = proposed else {
                    self.ended(&requests);
                    continue;
                };
                let (this, notify) = (self.clone(), notify.clone());
                let group = Arc::downgrade(&group);
                task::spawn(async move {
                    let mut applied = pending.applied().await;
                    if matches!(applied, Err(ProposeError::NotLeader)) {
                        let _turn = this.refused.lock().await;
                        applied = propose_while_leading(&group, entry).await;
                    }
                    this.ended(&requests);
                    drop(permit);
                    if let Ok((_, reply)) = applied
                        && let Some(group) = group.upgrade()
                    {
                        send_outcomes(reply, requests, &group, notify);
                    }
                });
            }
        }
    }

    /// Waits for all refused entries. An entry that overtook them would be written in vain, and its requests resent.
    async fn behind_refused(&self) {
        while self.refused.try_lock().is_err() {
            drop(self.refused.lock().await);
        }
    }

    fn next_entry(&self) -> Option<(Vec<Asked>, BytesMut)> {
        let mut state = self.state();
        if state.waiting.is_empty() {
            return None;
        }
        let mut bytes = 0;
        let fits = state.waiting.iter().position(|request| {
            bytes += request.commands.len();
            bytes > ENTRY_BYTES
        });
        let taken = fits.unwrap_or(state.waiting.len()).max(1);
        let rest = state.waiting.split_off(taken);
        let taken = mem::replace(&mut state.waiting, rest);
        drop(state);
        let mut entry = BytesMut::with_capacity(taken.iter().map(|request| request.commands.len() + 28).sum());
        taken.iter().for_each(|request| encode_request(request, &mut entry));
        Some((taken.iter().map(asked).collect(), entry))
    }
}

/// Proposes an entry until it is applied or this replica stops leading; nodes resend everything to the next leader. An
/// entry that is in the log already does no harm, as the shard deduplicates requests.
async fn propose_while_leading(group: &Weak<Group<ShardState>>, entry: Bytes) -> Result<(u64, Bytes), ProposeError> {
    loop {
        let leading = group.upgrade().filter(|group| group.leadership().borrow().leading);
        let pending = leading.ok_or(ProposeError::NotLeader)?.propose(entry.clone()).await?;
        match pending.applied().await {
            Err(ProposeError::NotLeader) => sleep(PAUSE).await,
            applied => return applied,
        }
    }
}

/// Writes a request as an entry of its own. Returns whether it was applied.
async fn commit(group: &Arc<Group<ShardState>>, request: &Request) -> bool {
    let mut entry = BytesMut::new();
    encode_request(request, &mut entry);
    let group = Arc::downgrade(group);
    matches!(timeout(FIRST_WITHIN, propose_while_leading(&group, entry.freeze())).await, Ok(Ok(_)))
}

fn asked(request: &Request) -> Asked {
    ((request.node, request.session), request.sequence)
}

fn send_outcomes(reply: Bytes, requests: Vec<Asked>, group: &Group<ShardState>, notify: impl Fn(NodeId, Notice)) {
    let Ok(outcomes) = decode_outcomes(reply) else { return };
    let mut by_node: Vec<(NodeRun, Vec<(u64, Outcome)>)> = Vec::new();
    for ((node, sequence), outcome) in requests.into_iter().zip(outcomes) {
        match by_node.iter_mut().find(|(known, _)| *known == node) {
            Some((_, list)) => list.push((sequence, outcome)),
            None => by_node.push((node, vec![(sequence, outcome)])),
        }
    }
    for ((node, run), outcomes) in by_node {
        Notice::of_outcomes(group.id(), run, outcomes, || latest_stamp(group))
            .into_iter()
            .for_each(|notice| notify(node, notice));
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, sync::atomic::Ordering};

    use ferrymq_replication::Timing;
    use ferrymq_testkit::SimulatedDisk;
    use tokio::{sync::mpsc, task::yield_now};

    use super::*;
    use crate::{
        data,
        node::fixture::{self, Way},
    };

    async fn replica(node: NodeId, way: Arc<Way>, timing: Timing) -> Arc<Group<ShardState>> {
        let settings = fixture::settings(&SimulatedDisk::new(node));
        let store = Arc::new(data::open_when_free(&settings).await.unwrap().store);
        let machine = Arc::new(Mutex::new(ShardState::new(1, Box::new(drop), None)));
        Group::open(1, node, store, way, machine, timing).await.unwrap()
    }

    #[tokio::test]
    async fn what_a_leader_refuses_without_its_lease_takes_effect_in_order_and_is_not_sent_again() {
        let story = async {
            let patient = Timing { election: (Duration::from_secs(60), Duration::from_secs(90)), ..Timing::default() };
            let mirror = replica(2, Arc::default(), patient).await;
            let way = Way::to(mirror.clone());
            let leader = replica(1, way.clone(), Timing::default()).await;
            leader.initialize(BTreeSet::from([1])).await.unwrap();
            assert!(leader.leadership().wait_for(|now| now.leading).await.is_ok());
            leader.reconfigure(&BTreeSet::from([1, 2]), &BTreeSet::new()).await.unwrap();
            let (batcher, (answers, mut answered)) = (Arc::new(Batcher::default()), mpsc::unbounded_channel());
            // A node that sends nothing again.
            let notify = move |_, notice| {
                if let Notice::Outcomes { outcomes, .. } = notice {
                    outcomes.into_iter().for_each(|outcome| answers.send(outcome).unwrap());
                }
            };
            let _running = tokio::spawn(batcher.clone().run(leader.clone(), None, notify));

            way.is_cut.store(true, Ordering::Relaxed);
            while leader.committed_now().await.is_ok() {
                yield_now().await;
            }
            let push = |sequence| batcher.push(Request { node: 1, session: 1, sequence, commands: Bytes::new() });
            push(1);
            while !batcher.state().waiting.is_empty() {
                yield_now().await;
            }
            // This comes behind the request: so that was refused as well.
            let behind = leader.propose(Bytes::new()).await.unwrap();
            assert_eq!(behind.applied().await, Err(ProposeError::NotLeader));
            while batcher.refused.try_lock().is_ok() {
                yield_now().await;
            }
            push(2);
            way.is_cut.store(false, Ordering::Relaxed);
            for sequence in 1..=2 {
                assert_eq!(answered.recv().await, Some((sequence, None)), "no other request is wanted first");
            }

            let not_led = propose_while_leading(&Arc::downgrade(&mirror), Bytes::new()).await;
            assert_eq!(not_led, Err(ProposeError::NotLeader), "who does not lead keeps nothing");
        };
        timeout(Duration::from_secs(30), story).await.unwrap();
    }

    #[test]
    fn a_request_that_is_sent_again_is_written_once_until_it_is_known_what_became_of_it() {
        let batcher = Batcher::default();
        let push = |sequences: [u64; 2]| {
            for sequence in sequences {
                batcher.push(Request { node: 1, session: 1, sequence, commands: Bytes::from_static(b"commands") });
            }
        };
        let asked = |sequences: &[u64]| sequences.iter().map(|sequence| ((1, 1), *sequence)).collect::<Vec<_>>();
        // Every second, for as long as there is no majority.
        push([1, 2]);
        push([1, 2]);
        assert_eq!(batcher.next_entry().unwrap().0, asked(&[1, 2]));
        push([1, 2]);
        push([2, 3]);
        assert_eq!(batcher.next_entry().unwrap().0, asked(&[3]));
        batcher.ended(&asked(&[1, 2]));
        push([2, 3]);
        assert_eq!(batcher.next_entry().unwrap().0, asked(&[2]));
        assert!(batcher.next_entry().is_none());
    }
}
