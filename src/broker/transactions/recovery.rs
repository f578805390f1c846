//! Leaders resolve the transactions that their owners have left behind.
//!
//! Every step is safe at any time, also beside the owner and from a leader that was replaced: the home's log decides. The waits only
//! keep leaders from aborting what an owner is about to commit.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use ferrymq_queue::{Decision, OpenedEntry, ShardAddress, Step, TransactionId, TransactionState};
use tokio::{
    task::AbortHandle,
    time::{Instant, sleep},
};

use super::Transactions;
use crate::link::{Call, Reply};

/// How often a leader looks for transactions. It takes up those that it finds twice.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a transaction is left to an owner that does not answer.
const GRACE: Duration = Duration::from_secs(5);
/// Transactions of a shard that are resolved at a time with each other shard, so that one without a leader holds up only its own.
const AT_A_TIME: usize = 256;

/// What a shard has of a transaction.
enum Unresolved {
    Prepared { home: ShardAddress, entry: u64 },
    Committed { votes: Vec<Step> },
}

/// A transaction that a leader has found before.
struct Found {
    since: Instant,
    resolving: Option<AbortHandle>,
}

impl Transactions {
    /// Resolves what is left in the shards that this node leads, until it stops.
    pub(crate) async fn recover(self: Arc<Self>) {
        let mut known: BTreeMap<(u32, TransactionId), Found> = BTreeMap::new();
        while !self.local.is_stopping() && !self.catalogue.is_outgrown() {
            self.forget_finished();
            self.keep_queues(&known);
            let mut before = mem::take(&mut known);
            for ((shard, id), unresolved) in self.unresolved() {
                let found = match before.remove(&(shard, id)) {
                    None => Found { since: Instant::now(), resolving: None },
                    // It waits for a shard, whose outbox would only fill with the same command.
                    Some(found) if found.resolving.as_ref().is_some_and(|task| !task.is_finished()) => found,
                    Some(Found { since, .. }) => {
                        let task = self.local.spawn(self.clone().resolve(shard, id, unresolved, since));
                        Found { since, resolving: Some(task) }
                    }
                };
                known.insert((shard, id), found);
            }
            before.into_values().filter_map(|found| found.resolving).for_each(|task| task.abort());
            sleep(INTERVAL).await;
        }
    }

    /// Keeps the queues of the parts that are still prepared since the previous pass from expiring.
    fn keep_queues(&self, known: &BTreeMap<(u32, TransactionId), Found>) {
        if known.is_empty() {
            return;
        }
        for (shard, replica) in self.replicas.all().into_iter().filter(|(_, replica)| replica.takes_upkeep()) {
            replica.group.machine().keep_queues_of(|id| known.contains_key(&(shard, id)));
        }
    }

    fn unresolved(&self) -> BTreeMap<(u32, TransactionId), Unresolved> {
        let mut all = BTreeMap::new();
        for (shard, replica) in self.replicas.all().into_iter().filter(|(_, replica)| replica.takes_upkeep()) {
            let mut counts: BTreeMap<Option<u32>, usize> = BTreeMap::new();
            let mut has_room = |home| *counts.entry(home).and_modify(|count| *count += 1).or_insert(1) <= AT_A_TIME;
            let state = replica.group.machine();
            for (id, prepared) in state.machine().prepared().filter(|(_, it)| has_room(Some(it.home.shard))) {
                all.insert((shard, id), Unresolved::Prepared { home: prepared.home, entry: prepared.entry });
            }
            for (decision, _) in state.machine().committed().filter(|_| has_room(None)) {
                all.insert((shard, decision.id), Unresolved::Committed { votes: decision.votes.clone() });
            }
        }
        all
    }

    async fn resolve(self: Arc<Self>, shard: u32, id: TransactionId, unresolved: Unresolved, since: Instant) {
        // Until a restore is complete, a shard may be made anew from the archive, and would forget what it has answered.
        let is_whole = self.catalogue.read(|it| it.records.shards.contains_key(&shard) && !it.is_restoring());
        if is_whole != Ok(true) || self.is_with_owner(id, since).await {
            return;
        }
        // A restored catalogue can end before the level was raised.
        if let Err(error) = self.catalogue.require_queue_rules().await {
            return tracing::debug!(shard, ?id, %error, "a transaction cannot be resolved yet");
        }
        let resolved = match unresolved {
            Unresolved::Prepared { home, entry } => self.follow_home(shard, id, home, entry).await,
            Unresolved::Committed { votes } => self.forget_if_finished(shard, id, votes).await,
        };
        tracing::debug!(shard, ?id, resolved = resolved.is_some(), "a transaction was left by its owner");
    }

    async fn is_with_owner(&self, id: TransactionId, since: Instant) -> bool {
        if id.cluster != self.cluster() {
            return false;
        }
        match self.peers.call(id.node, Call::HasTransaction { id }, INTERVAL).await {
            Some(Reply::Transaction { open }) => open,
            _ => since.elapsed() < GRACE,
        }
    }

    /// Aborts a prepared part, or finishes it where its home has committed.
    async fn follow_home(&self, shard: u32, id: TransactionId, home: ShardAddress, entry: u64) -> Option<()> {
        for asked in self.shards_at(home).await? {
            let state = if asked == home.shard {
                self.send(asked, id, |commands| commands.abort(id)).decision().await?
            } else {
                // No owner sends its decision to a successor. This shard may be another participant, which must not be aborted.
                self.send(asked, id, |commands| commands.inquire(id)).any().await?
            };
            match state {
                TransactionState::Committed(decision) => return self.finish(shard, &decision, entry).await,
                TransactionState::Aborted if asked == shard => return Some(()),
                _ => {}
            }
        }
        self.send(shard, id, |commands| commands.abort(id)).any().await.map(drop)
    }

    /// Finishes a part with the messages of the entry that has prepared it.
    async fn finish(&self, shard: u32, decision: &Decision, entry: u64) -> Option<()> {
        let finished = {
            let _reading = self.reading.lock().await;
            self.shards.outbox(shard).until_room().await;
            let group = self.replicas.get(shard)?.group.clone();
            let read = self.replicas.reader.read_in_turn(move || {
                let bytes = group.command(entry);
                // Where the entry is needed no more, the part was finished meanwhile.
                let left_out = group.machine().machine().left_out(entry)?.to_vec();
                let bytes = bytes.inspect_err(|error| tracing::error!(shard, entry, %error, "an entry cannot be read"));
                Some(OpenedEntry::new(bytes.ok()?, &left_out))
            });
            let opened = read.await.flatten()?;
            let publishes = opened.prepared(decision.id)?;
            self.send(shard, decision.id, |commands| commands.finish(decision, publishes))
        };
        finished.any().await.map(drop)
    }

    async fn forget_if_finished(&self, home: u32, id: TransactionId, votes: Vec<Step>) -> Option<()> {
        for vote in votes {
            for asked in self.shards_at(vote.address).await? {
                let state = self.send(asked, id, |commands| commands.inquire(id)).any().await?;
                if matches!(state, TransactionState::Prepared { .. }) {
                    return None;
                }
            }
        }
        self.shards.put_and_wait(home, |commands| commands.forget(id)).await.ok()
    }

    /// Returns the shard at an address, or its successor. Where its queue is gone too, any later shard may be that.
    async fn shards_at(&self, address: ShardAddress) -> Option<Vec<u32>> {
        if self.catalogue.shard_record(address.shard).is_none() {
            self.catalogue.catch_up().await.ok()?;
        }
        let found = self.catalogue.read(|catalogue| match catalogue.queue_by_id(address.queue) {
            _ if catalogue.records.shards.contains_key(&address.shard) => vec![address.shard],
            Some((_, _, record)) => vec![record.shard],
            None => catalogue.records.shards.range(address.shard..).map(|(shard, _)| *shard).collect(),
        });
        found.ok()
    }
}
