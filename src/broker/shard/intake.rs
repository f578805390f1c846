//! Requests of all nodes for a shard that this one leads, put together into entries: what gathers while the last entries
//! are on their way makes the next one. A lone request never waits.

use std::{
    collections::HashSet,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_queue::{Outcome, Request, decode_outcomes, encode_request};
use ferrymq_replication::{Group, NodeId, ProposeError, task};
use futures::future::BoxFuture;
use tokio::{
    sync::{Notify, Semaphore},
    time::timeout,
};

use super::ShardState;

/// Bytes of an entry at which the next one begins.
const ENTRY_BYTES: usize = 2 << 20;
/// Entries on their way at a time.
const ENTRIES_UNDER_WAY: usize = 3;
/// How long the request that comes before all others may take before it is written again.
const FIRST_WITHIN: Duration = Duration::from_secs(15);

/// A node, and which of its runs.
type NodeRun = (NodeId, u64);
/// Who made a request, and its sequence.
type Asked = (NodeRun, u64);

/// What waits to be proposed.
#[derive(Default)]
pub(crate) struct Intake {
    state: Mutex<State>,
    arrived: Notify,
}

#[derive(Default)]
struct State {
    waiting: Vec<Request>,
    /// Requests that wait, or are in an entry that is on its way. Nodes send them again while there is no majority: each is
    /// written once all the same.
    known: HashSet<Asked>,
}

/// Where outcomes go: node and run, and sequence and outcome of each of its requests.
pub(crate) trait Answers: Send + Sync + 'static {
    fn answer(&self, shard: u32, to: NodeRun, outcomes: Vec<(u64, Outcome)>);

    /// Waits until the catalogue has that a shard has begun.
    fn until_begun(&self, shard: u32) -> BoxFuture<'_, ()>;

    /// What a shard that has begun must have applied before it takes any other request.
    fn first_request(&self, shard: u32) -> Option<Request>;
}

impl Intake {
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

    /// It is known what became of these requests, or that it is not known: they are taken again.
    fn ended(&self, requests: &[Asked]) {
        let mut state = self.state();
        for request in requests {
            state.known.remove(request);
        }
    }

    /// Proposes what arrives, until this is dropped.
    pub(crate) async fn run(self: Arc<Self>, group: Arc<Group<ShardState>>, answers: Arc<dyn Answers>) {
        // Until then it may be begun again under its number, and would want requests that their nodes have let go of.
        answers.until_begun(group.id()).await;
        let mut first = answers.first_request(group.id());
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
                let Some((requests, entry)) = self.next_entry() else { break };
                let proposed = group.propose(entry.freeze()).await;
                if let Err(error @ ProposeError::TooLarge { .. }) = &proposed {
                    tracing::error!(shard = group.id(), %error, "requests are not written");
                }
                // Where another node leads, its nodes send it again.
                let Ok(pending) = proposed else {
                    self.ended(&requests);
                    continue;
                };
                let (this, answers, shard) = (self.clone(), answers.clone(), group.id());
                task::spawn(async move {
                    let applied = pending.applied().await;
                    this.ended(&requests);
                    drop(permit);
                    if let Ok((_, reply)) = applied {
                        answer(reply, requests, shard, &*answers);
                    }
                });
            }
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

/// Writes a request as an entry of its own; gives whether that was applied.
async fn commit(group: &Group<ShardState>, request: &Request) -> bool {
    let mut entry = BytesMut::new();
    encode_request(request, &mut entry);
    let applied = async { group.propose(entry.freeze()).await.ok()?.applied().await.ok() };
    matches!(timeout(FIRST_WITHIN, applied).await, Ok(Some(_)))
}

fn asked(request: &Request) -> Asked {
    ((request.node, request.session), request.sequence)
}

fn answer(reply: Bytes, requests: Vec<Asked>, shard: u32, answers: &dyn Answers) {
    let Ok(outcomes) = decode_outcomes(reply) else { return };
    let mut by_node: Vec<(NodeRun, Vec<(u64, Outcome)>)> = Vec::new();
    for ((node, sequence), outcome) in requests.into_iter().zip(outcomes) {
        match by_node.iter_mut().find(|(known, _)| *known == node) {
            Some((_, list)) => list.push((sequence, outcome)),
            None => by_node.push((node, vec![(sequence, outcome)])),
        }
    }
    for (node, outcomes) in by_node {
        answers.answer(shard, node, outcomes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_is_sent_again_is_written_once_until_it_is_known_what_became_of_it() {
        let intake = Intake::default();
        let push = |sequences: [u64; 2]| {
            for sequence in sequences {
                intake.push(Request { node: 1, session: 1, sequence, commands: Bytes::from_static(b"commands") });
            }
        };
        let asked = |sequences: &[u64]| sequences.iter().map(|sequence| ((1, 1), *sequence)).collect::<Vec<_>>();
        // Every second, for as long as there is no majority.
        push([1, 2]);
        push([1, 2]);
        assert_eq!(intake.next_entry().unwrap().0, asked(&[1, 2]));
        push([1, 2]);
        push([2, 3]);
        assert_eq!(intake.next_entry().unwrap().0, asked(&[3]));
        intake.ended(&asked(&[1, 2]));
        push([2, 3]);
        assert_eq!(intake.next_entry().unwrap().0, asked(&[2]));
        assert!(intake.next_entry().is_none());
    }
}
