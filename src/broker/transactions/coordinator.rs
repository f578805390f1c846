//! The steps of one attempt to commit. They run in a task of their own, which outlives the session.

use std::sync::Arc;

use ferrymq_queue::{Obstacle, ShardAddress, Step, TransactionId, TransactionState};
use futures::future::try_join_all;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use super::{Deliveries, Plan, Transactions, plan::Participant, state::PendingState};

/// Why an attempt is not known to have committed. Only after `Unknown` can any of it take effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// A shard has refused its part.
    Refused(Obstacle),
    /// A leader took this node for gone, or a shard was replaced. Another attempt may succeed.
    Aborted,
    /// Not all shards have prepared in time.
    TimedOut,
    /// A shard has not answered the decision.
    Unknown,
}

/// How an attempt ended. One that has failed hands the deliveries back, unless it still runs.
type Ended = Result<(), (Failure, Option<Deliveries>)>;

impl Transactions {
    /// Makes one attempt. Its first commands are in the outboxes before anything is awaited, so they take the room that the
    /// caller has waited for.
    pub(crate) async fn attempt(self: &Arc<Self>, mut plan: Plan, deliveries: Deliveries) -> Ended {
        let Some(home) = self.home_of(&plan).and_then(|home| plan.participants.remove(&home)) else { return Ok(()) };
        for (queue, shard) in &plan.targets {
            self.shards.configure_first(*queue, *shard);
        }
        let (deadline, patience) = (Instant::now() + plan.patience(), plan.patience());
        let (id, others) = (self.open(deadline), Vec::from_iter(plan.participants.into_values()));
        let ended = if others.is_empty() {
            let committed = self.send(home.address.shard, id, |commands| commands.commit(id, &home.part));
            self.conclude(id, deliveries, async move {
                match committed.any().await {
                    Some(TransactionState::Finished) => Ok(()),
                    Some(TransactionState::Refused(obstacle)) => Err(Failure::Refused(obstacle)),
                    _ => Err(Failure::Unknown),
                }
            })
        } else {
            let mut votes = Vec::new();
            for Participant { address, part, .. } in others.iter().chain([&home]) {
                let prepared = self.send(address.shard, id, |commands| commands.prepare(id, home.address, part));
                votes.push(vote(*address, prepared));
            }
            let this = self.clone();
            self.conclude(id, deliveries, async move {
                match timeout_at(deadline, try_join_all(votes)).await.unwrap_or(Err(Failure::TimedOut)) {
                    Ok(votes) => this.decide(id, home, others, votes).await,
                    Err(failure) => {
                        this.abort(id, others.iter().chain([&home]));
                        Err(failure)
                    }
                }
            })
        };
        timeout_at(deadline + patience, ended).await.ok().and_then(Result::ok).unwrap_or(Err((Failure::Unknown, None)))
    }

    /// Chooses the shard with the most mirrors, as all others depend on it; then the one with the most bytes.
    fn home_of(&self, plan: &Plan) -> Option<u32> {
        let mirrors = |shard| self.catalogue.read(|it| it.records.shards.get(&shard).map(|record| record.mirrors)).ok();
        plan.participants.values().max_by_key(|it| (mirrors(it.address.shard), it.bytes)).map(|it| it.address.shard)
    }

    /// Runs the remaining steps in a task.
    fn conclude(
        self: &Arc<Self>,
        id: TransactionId,
        deliveries: Deliveries,
        steps: impl Future<Output = Result<(), Failure>> + Send + 'static,
    ) -> oneshot::Receiver<Ended> {
        let (this, (tell, told)) = (self.clone(), oneshot::channel());
        self.local.spawn(async move {
            let ended = match steps.await {
                Ok(()) => {
                    deliveries.release();
                    Ok(())
                }
                Err(failure) => Err((failure, Some(deliveries))),
            };
            // Where nobody waits any more, this drops the deliveries, which requeues them.
            let _ = tell.send(ended);
            this.close(id);
        });
        told
    }

    /// Commits what all shards have prepared. From here on only the home can abort it.
    async fn decide(
        &self,
        id: TransactionId,
        home: Participant,
        others: Vec<Participant>,
        mut votes: Vec<Step>,
    ) -> Result<(), Failure> {
        votes.retain(|vote| vote.address != home.address);
        let decided = self.send(home.address.shard, id, |commands| {
            commands.decide(id, &votes, &home.part.publishes);
            #[cfg(feature = "simulation")]
            if ferrymq_replication::simulation::Flaw::ForgetDecision.is_set() {
                commands.forget(id);
            }
        });
        drop(home.part);
        let TransactionState::Committed(decision) = decided.decision().await.ok_or(Failure::Unknown)? else {
            self.abort(id, &others);
            return Err(Failure::Aborted);
        };
        let finish = |it: Participant| {
            self.send(it.address.shard, id, |commands| commands.finish(&decision, &it.part.publishes))
        };
        let finishing: Vec<PendingState> = others.into_iter().map(finish).collect();
        for finished in finishing {
            // The successor of a shard that was given up still needs the decision.
            finished.any().await.ok_or(Failure::Unknown)?;
        }
        self.forget_later(home.address.shard, id);
        Ok(())
    }

    /// Nothing waits for this: whatever this node sends next comes behind it.
    fn abort<'a>(&self, id: TransactionId, participants: impl IntoIterator<Item = &'a Participant>) {
        for participant in participants {
            self.shards.put(participant.address.shard, None, |commands| commands.abort(id));
        }
    }
}

async fn vote(address: ShardAddress, prepared: PendingState) -> Result<Step, Failure> {
    match prepared.any().await {
        Some(TransactionState::Prepared { entry }) => Ok(Step { address, entry }),
        Some(TransactionState::Refused(obstacle)) => Err(Failure::Refused(obstacle)),
        _ => Err(Failure::Aborted),
    }
}
