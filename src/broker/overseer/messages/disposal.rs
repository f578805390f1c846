//! Retries, moves, copies and deletes selected messages.
//!
//! ```text
//! read the ready ones at the leader --> store copies, await their confirms --> remove the confirmed ones by number
//! ```
//!
//! No message is held meanwhile, so a failure has nothing to requeue, and counts towards no delivery limit. In return, a
//! consumer may get a message between the first step and the last, and it is then in both places.

use std::collections::BTreeMap;

use ferrymq_catalogue::{Command, LEVEL_OF_MANAGEMENT, rights::Permission};
use ferrymq_core::{ExchangeName, Message};
use ferrymq_overseer::{Disposal, Error, MAX_ROWS, Outcome, Result, Selection};
use tokio::time::{Instant, timeout, timeout_at};

use super::{
    copies, decode,
    source::{Source, locate, read_selected},
    unconfirmed,
};
use crate::{
    shard::{FoundMessage, ScanMode},
    timeouts::{ATTEMPT, PATIENCE},
};

/// A disposal that its user may carry out.
pub(super) struct Disposing {
    source: Source,
    disposal: Disposal,
    /// The numbers that were not examined yet, ascending.
    left: Vec<u64>,
    /// Nothing is read after this.
    until: Instant,
    outcome: Outcome,
}

impl Disposing {
    pub(super) fn new(source: Source, selection: &Selection, disposal: &Disposal) -> Result<Self> {
        let Selection { vhost, queue, incarnation, numbers } = selection;
        let invalid = |reason| Err(Error::Invalid(reason));
        if numbers.len() > MAX_ROWS {
            return invalid(format!("more than {MAX_ROWS} messages are selected; select fewer"));
        }
        if *incarnation != source.incarnation() {
            return invalid(format!(
                "queue '{queue}' was replaced since the messages were selected; select them again"
            ));
        }
        if source.is_log && !matches!(disposal, Disposal::Copy(_)) {
            return invalid(format!("messages cannot be removed from stream '{queue}'; copy them instead"));
        }
        if matches!(disposal, Disposal::Move(target) if target == queue) {
            return invalid(format!("the messages are in queue '{queue}' already; choose another"));
        }
        if *disposal != Disposal::Delete {
            // A client needs the same to publish straight to a queue.
            source.access.to_exchange(&source.node, Permission::Write, &ExchangeName::default_exchange())?;
        }
        if let Disposal::Move(target) | Disposal::Copy(target) = disposal {
            locate(&source.node, vhost, target)?;
        }
        let mut left: Vec<u64> = numbers.iter().map(|position| source.number_at(*position)).collect();
        left.sort_unstable();
        left.dedup();
        let until = Instant::now() + PATIENCE;
        Ok(Self { source, disposal: disposal.clone(), left, until, outcome: Outcome::default() })
    }

    pub(super) async fn run(mut self) -> Outcome {
        while !self.left.is_empty() {
            if let Err(error) = self.next_batch().await {
                self.outcome.problem = Some(error.to_string());
                break;
            }
        }
        self.outcome
    }

    /// Handles as many messages as one read returns.
    async fn next_batch(&mut self) -> Result<()> {
        let (mode, body_bytes) = match self.disposal {
            Disposal::Copy(_) => (ScanMode::Confirmed, usize::MAX),
            Disposal::Retry | Disposal::Move(_) => (ScanMode::Ready, usize::MAX),
            Disposal::Delete => (ScanMode::Ready, 0),
        };
        let Source { node, queue, .. } = &self.source;
        let read = async {
            // The removal needs this level, and nothing may be copied that cannot be removed.
            if mode == ScanMode::Ready && node.catalogue.level() < LEVEL_OF_MANAGEMENT {
                Box::pin(node.catalogue.propose_for_client(Command::RaiseToManagement)).await?;
            }
            read_selected(node, queue, mode, &self.left, body_bytes).await
        };
        let late = "the messages were not all read in time; see that the queue has a leader, and try again";
        let found = timeout_at(self.until, read).await.map_err(|_| Error::Unavailable(late.into()))??;
        let examined = self.left.partition_point(|number| found.next.is_none_or(|next| *number < next));
        self.left.drain(..examined);
        self.outcome.gone += examined.saturating_sub(found.messages.len()) as u64;
        let handled = self.copy(found.messages).await?;
        if mode == ScanMode::Ready && !handled.is_empty() {
            self.remove(&handled).await?;
        }
        self.outcome.done += handled.len() as u64;
        Ok(())
    }

    /// Returns the messages whose copies are confirmed, or that need none, in ascending order.
    async fn copy(&mut self, messages: Vec<FoundMessage>) -> Result<Vec<u64>> {
        let (mut handled, mut by_target) = (Vec::new(), BTreeMap::<String, Vec<_>>::new());
        for FoundMessage { number, encoded, .. } in messages {
            let mut message = decode(encoded)?;
            // The count belongs to the queue that the message leaves.
            if let Some(annotations) = &mut message.annotations {
                annotations.delivery_count = 0;
            }
            let target = match &self.disposal {
                Disposal::Move(target) | Disposal::Copy(target) => Some(target.clone()),
                Disposal::Retry => readdress(&mut message),
                Disposal::Delete => {
                    handled.push(number);
                    continue;
                }
            };
            match target {
                Some(target) => by_target.entry(target).or_default().push((number, message)),
                None => self.note(format!("message {number} was not dead-lettered in this cluster; move it instead")),
            }
        }
        for (target, messages) in by_target {
            // The last copies get time for their confirms too.
            let until = self.until + ATTEMPT;
            match timeout_at(until, copies::store(&self.source, &target, &messages, &mut handled)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => self.note(error.to_string()),
                Err(_) => {
                    self.outcome.problem = Some(unconfirmed().to_string());
                    self.left.clear();
                    break;
                }
            }
        }
        handled.sort_unstable();
        Ok(handled)
    }

    /// Records why messages stay where they are. The first reason is reported.
    fn note(&mut self, problem: String) {
        self.outcome.problem.get_or_insert(problem);
    }

    /// Removes messages through this node's outbox, which outlasts a change of leader.
    async fn remove(&self, numbers: &[u64]) -> Result<()> {
        let Source { node, queue, .. } = &self.source;
        let removed = node.shards.put_and_wait(queue.shard, |commands| commands.withdraw(queue.id, numbers));
        if matches!(timeout(ATTEMPT, removed).await, Ok(Ok(()))) {
            return Ok(());
        }
        let (count, name) = (numbers.len(), &queue.name);
        Err(Error::Unavailable(format!(
            "queue '{name}' has not confirmed the removal of {count} of the messages yet; look at it before you try again"
        )))
    }
}

/// Gives a dead letter the exchange and key with which it reached the queue of its last death, and returns that queue.
fn readdress(message: &mut Message) -> Option<String> {
    let death = message.annotations.as_ref()?.deaths.first()?;
    message.exchange = death.exchange.clone();
    if let Some(key) = death.routing_keys.first() {
        message.routing_key = key.clone();
    }
    Some(death.queue.as_str().to_owned())
}
