//! Dispatches each operation to its handler, and collects the results of a request.

use std::{collections::BTreeMap, mem, sync::Arc};

use bytes::Bytes;
use ferrymq_wire::Reader;

use super::{Effect, Effects, EntryMetadata, ShardMachine};
use crate::{
    CommandResult, Numbers, Publish, Queue, QueueConfig, QueueId, TransactionId, TransactionState, opened::Commands,
    operation::Operation, rules::Amount,
};

/// A request while it is applied.
pub(super) struct Applying<'a> {
    pub(super) at: EntryMetadata,
    pub(super) effects: &'a mut Effects,
    /// The position of the present command.
    pub(super) command: usize,
    /// See [`Operation::Replayed`].
    pub(super) is_replayed: bool,
    /// See [`Operation::Retries`].
    pub(super) retries: Vec<u64>,
    /// The positions of commands, and the queues that have refused their messages, in order.
    pub(super) refused: Vec<(usize, QueueId)>,
    results: Vec<CommandResult>,
}

impl<'a> Applying<'a> {
    pub(super) fn new(at: EntryMetadata, effects: &'a mut Effects) -> Self {
        Self {
            at,
            effects,
            command: 0,
            is_replayed: false,
            retries: Vec::new(),
            refused: Vec::new(),
            results: Vec::new(),
        }
    }

    /// Returns the results of the request that has `commands`. Its publishes are only counted if one was refused.
    pub(super) fn into_results(mut self, commands: &Bytes) -> Vec<CommandResult> {
        if self.refused.is_empty() {
            return self.results;
        }
        let mut refused = self.refused.into_iter().peekable();
        let mut queues: BTreeMap<QueueId, (u64, Vec<u64>)> = BTreeMap::new();
        for (position, command) in Commands(Reader::new(commands.clone())).enumerate() {
            for queue in command.published_to() {
                let (seen, ordinals) = queues.entry(queue).or_default();
                ordinals.extend(refused.next_if_eq(&(position, queue)).map(|_| *seen));
                *seen += 1;
            }
        }
        for (queue, (_, ordinals)) in queues {
            if !ordinals.is_empty() {
                self.results.push(CommandResult::Full { queue, ordinals: Numbers::of(&ordinals) });
            }
        }
        self.results
    }
}

impl ShardMachine {
    pub(super) fn operate(&mut self, operation: Operation, mut publishes: Vec<Publish>, applying: &mut Applying<'_>) {
        self.advance_clock(applying.at);
        let result = self.result_of(operation, &mut publishes, applying);
        applying.results.extend(result);
        publishes.iter().for_each(|publish| self.pass_over(publish, applying));
    }

    /// Applies an operation, which removes the messages that it handles from `publishes`.
    fn result_of(
        &mut self,
        operation: Operation,
        publishes: &mut Vec<Publish>,
        applying: &mut Applying<'_>,
    ) -> Option<CommandResult> {
        let answer = |id: TransactionId, state: TransactionState| Some(CommandResult::Transaction { id, state });
        match operation {
            Operation::Fail { term: Some(term), .. }
            | Operation::Remove { term, .. }
            | Operation::Held { term, .. }
            | Operation::Rewind { term, .. }
                if term != applying.at.term => {}
            Operation::Configure { queue, config, replaces } => {
                self.configure(queue, config.into(), replaces, applying.effects)
            }
            Operation::Fail { queue, node, held, .. } => self.settle(queue, applying.effects, |settling, stored| {
                for holding in held {
                    settling.fail(stored, holding, node);
                }
            }),
            Operation::Remove { queue, reason, messages, .. } => {
                self.remove(queue, &messages, reason, applying.effects)
            }
            Operation::Held { queue, taken, .. } => {
                self.queues.get_mut(&queue).and_then(Queue::rules_mut)?.summary.taken = taken
            }
            Operation::Withdraw { queue, messages } => self.withdraw(queue, &messages, applying.effects),
            Operation::SkipSequences => self.outbound.skip_sequences(applying.at.time),
            Operation::Route(routes) => self.route(routes, applying.effects),
            Operation::Retries(sequences) => applying.retries = sequences,
            Operation::PendingAt { .. } => {}
            Operation::Forward { flow, sequences } => {
                return Some(CommandResult::Forwarded(self.forward(flow, &sequences, publishes, applying)));
            }
            Operation::Complete(receipt) => self.complete(&receipt, applying.effects),
            Operation::Commit { id, settlements } => {
                return answer(id, self.commit(id, &settlements, publishes, applying));
            }
            // Prepared messages are found by their transaction, and have no ordinals.
            Operation::Prepare { id, home, settlements } => {
                return answer(id, self.prepare(id, home, settlements, &mem::take(publishes), applying));
            }
            Operation::Decide { id, votes } => return answer(id, self.decide(id, votes, publishes, applying)),
            Operation::Finish(decision) => return answer(decision.id, self.finish(decision.id, publishes, applying)),
            Operation::Abort(id) => return answer(id, self.abort(id, applying)),
            Operation::Inquire(id) => return answer(id, self.inquire(id)),
            Operation::Forget(id) => drop(self.transactions.committed.remove(&id)),
            Operation::Replayed => applying.is_replayed = true,
            Operation::Restored => self.grant_allowances(),
            Operation::Rewind { time, .. } => self.rewind(time.max(applying.at.time).max(1), applying.effects),
        }
        None
    }

    /// Returns the queues that are over their limits once all of their messages are ready, each with its total. Prepared messages
    /// count, as leaders finish their transactions without waiting for consumers. All bytes of a part count for each of its queues.
    pub(crate) fn over_limit_when_ready(&self) -> Vec<(QueueId, Amount)> {
        let mut prepared: BTreeMap<QueueId, Amount> = BTreeMap::new();
        for part in self.transactions.prepared.values() {
            for (&queue, &messages) in &part.messages {
                let sum = prepared.entry(queue).or_default();
                *sum = sum.plus(Amount { messages: messages.into(), bytes: part.bytes.into() });
            }
        }
        let over = self.queues().filter_map(|(id, queue)| {
            let rules = queue.rules()?;
            let total = rules.total(queue.len()).plus(prepared.get(&id).copied().unwrap_or_default());
            rules.is_over_limit(total).then_some((id, total))
        });
        over.collect()
    }

    fn grant_allowances(&mut self) {
        for (queue, total) in self.over_limit_when_ready() {
            if let Some(rules) = self.queues.get_mut(&queue).and_then(Queue::rules_mut) {
                rules.grant_allowance(total);
            }
        }
    }

    /// Times of expiry and the due times of delayed messages stay as they are, so a wrong rewind brings none of them forward.
    fn rewind(&mut self, time: u64, effects: &mut Effects) {
        if time >= self.clock {
            return;
        }
        let before = mem::replace(&mut self.clock, time);
        // A queue's delay needs the times of arrival in order. Logs have no configuration, and keep theirs.
        for queue in self.queues.values_mut().filter(|queue| queue.config().is_some()) {
            queue.rewind(time);
        }
        self.outbound.rewind(before, time);
        effects.has_outbound = true;
    }

    fn configure(&mut self, queue: QueueId, config: Arc<QueueConfig>, replaces: Option<u64>, effects: &mut Effects) {
        let (pages, now) = (self.pages(), self.clock);
        let Some(stored) = self.made(queue) else { return };
        if stored.config().is_some_and(|known| known.revision >= config.revision && Some(known.revision) != replaces) {
            return;
        }
        stored.configure(config.clone(), pages, now);
        effects.has_outbound |= self.outbound.configure(queue, &config);
        effects.happened.push(Effect::Configured { queue });
    }
}
