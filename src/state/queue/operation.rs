//! The commands from level 9 on, other than `Put`. Each is an operation in Postcard, followed by its messages, which are read
//! without copying. Postcard encodes by position: new variants come last, and no type in here may get another field.

use ferrymq_core::DeathReason;
use serde::{Deserialize, Serialize};

use crate::{
    CommandWriter, Decision, Enforcement, Flow, Numbers, Part, Publish, QueueConfig, QueueId, Receipt, Routes, Settle,
    ShardAddress, Shipment, Step, TransactionId, Unsettled, rules::Amount,
};

/// Why a message leaves its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reason {
    /// It was accepted or purged, or its delay is over.
    Done,
    Rejected,
    Expired,
    MaxLength,
    DeliveryLimit,
}

impl Reason {
    pub(crate) fn from_number(number: u64) -> Option<Self> {
        let all = [Self::Done, Self::Rejected, Self::Expired, Self::MaxLength, Self::DeliveryLimit];
        all.into_iter().find(|reason| *reason as u64 == number)
    }

    pub(crate) fn death(self) -> Option<DeathReason> {
        match self {
            Self::Done => None,
            Self::Rejected => Some(DeathReason::Rejected),
            Self::Expired => Some(DeathReason::Expired),
            Self::MaxLength => Some(DeathReason::MaxLength),
            Self::DeliveryLimit => Some(DeathReason::DeliveryLimit),
        }
    }
}

impl From<DeathReason> for Reason {
    fn from(reason: DeathReason) -> Self {
        match reason {
            DeathReason::Rejected => Self::Rejected,
            DeathReason::Expired => Self::Expired,
            DeathReason::MaxLength => Self::MaxLength,
            DeathReason::DeliveryLimit => Self::DeliveryLimit,
        }
    }
}

/// The methods of [`CommandWriter`] below say what each does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Operation {
    Configure {
        queue: QueueId,
        config: Box<QueueConfig>,
        replaces: Option<u64>,
    },
    Fail {
        queue: QueueId,
        node: u64,
        term: Option<u64>,
        held: Vec<Unsettled>,
    },
    Remove {
        queue: QueueId,
        term: u64,
        reason: Reason,
        messages: Numbers,
    },
    Held {
        queue: QueueId,
        term: u64,
        taken: Amount,
    },
    Route(Routes),
    Forward {
        flow: Flow,
        sequences: Vec<u64>,
    },
    Complete(Receipt),
    Commit {
        id: TransactionId,
        settlements: Vec<Settle>,
    },
    Prepare {
        id: TransactionId,
        home: ShardAddress,
        settlements: Vec<Settle>,
    },
    Decide {
        id: TransactionId,
        votes: Vec<Step>,
    },
    Finish(Decision),
    Abort(TransactionId),
    Inquire(TransactionId),
    Forget(TransactionId),
    /// The rest of the request is from the tail of a backup, and nothing of it is refused.
    Replayed,
    Rewind {
        term: u64,
        time: u64,
    },
    SkipSequences,
    /// A restore ends here. Queues that are over their limits get an allowance.
    Restored,
    /// The source retries these sequences of the request's next `Forward` if they are refused. They ascend.
    Retries(Vec<u64>),
    /// The messages of the request's next `Forward` were still pending in this shard after this entry. Only a restore reads it.
    PendingAt {
        shard: u32,
        entry: u64,
    },
    Withdraw {
        queue: QueueId,
        messages: Numbers,
    },
}

/// All of these need at least level 9.
impl CommandWriter {
    /// Sets the rules of a queue, creating it if necessary. Only a higher revision takes effect, unless the queue's
    /// revision equals `replaces`: a restored catalogue may be behind its shards.
    pub fn configure(&mut self, queue: QueueId, config: &QueueConfig, replaces: Option<u64>) {
        self.operation(&Operation::Configure { queue, config: Box::new(config.clone()), replaces }, &[]);
    }

    /// Requeues messages that consumers of a node held, and counts that against the delivery limit. With a term, it has an effect
    /// in that term only, as [`CommandWriter::take_back`] has.
    pub fn fail(&mut self, queue: QueueId, node: u64, held: &[Unsettled], term: Option<u64>) {
        self.settled += held.len();
        self.operation(&Operation::Fail { queue, node, term, held: held.to_vec() }, &[]);
    }

    /// Writes the enforcement that the leader of `term` has decided. It has no effect in another term, whose leader may
    /// have delivered the messages.
    pub fn enforce(&mut self, queue: QueueId, term: u64, found: &Enforcement) {
        if let Some(taken) = found.taken {
            self.operation(&Operation::Held { queue, term, taken }, &[]);
        }
        for (reason, messages) in [(Reason::Expired, &found.expired), (Reason::MaxLength, &found.dropped)] {
            if !messages.is_empty() {
                self.settled += messages.len();
                self.operation(&Operation::Remove { queue, term, reason, messages: Numbers::of(messages) }, &[]);
            }
        }
    }

    /// Sets the shard's clock back to `time`, in milliseconds since 1970, or to the entry's timestamp if that is later.
    /// It has no effect in another term.
    pub fn rewind(&mut self, term: u64, time: u64) {
        self.operation(&Operation::Rewind { term, time }, &[]);
    }

    /// At the source, before [`CommandWriter::route`]: skips the sequences that belong to times before its entry. A shard whose
    /// volumes were brought back has forgotten which of them it used, and its targets would drop new messages as repeated ones.
    pub fn skip_sequences(&mut self) {
        self.operation(&Operation::SkipSequences, &[]);
    }

    /// At the source: records the targets of outbound messages. It has no effect if other messages of their queue were
    /// routed since they were listed.
    pub fn route(&mut self, routes: Routes) {
        self.settled += routes.copies();
        self.operation(&Operation::Route(routes), &[]);
    }

    /// At the target: stores those of the messages that it has not seen. The result is a [`Receipt`].
    pub fn forward(&mut self, shipment: &Shipment) {
        let Shipment { flow, sequences, retries, publishes } = shipment;
        if !retries.is_empty() {
            self.operation(&Operation::Retries(retries.clone()), &[]);
        }
        self.operation(&Operation::Forward { flow: *flow, sequences: sequences.clone() }, publishes);
    }

    /// Precedes [`Self::forward`]. `entry` is the last one that the source `shard` had applied when it listed the messages.
    pub fn pending_at(&mut self, shard: u32, entry: u64) {
        self.operation(&Operation::PendingAt { shard, entry }, &[]);
    }

    /// At the source: releases the messages that the target has answered for, or schedules their next attempt.
    pub fn complete(&mut self, receipt: Receipt) {
        self.operation(&Operation::Complete(receipt), &[]);
    }

    /// Commits a transaction that has only this shard. The result is `Finished` or `Refused`.
    pub fn commit(&mut self, id: TransactionId, part: &Part) {
        self.settled += part.settlements.len();
        self.operation(&Operation::Commit { id, settlements: part.settlements.clone() }, &part.publishes);
    }

    /// At every shard of a transaction, its home too: keeps the publishes and locks the settled messages. The result is `Prepared`,
    /// `Refused` or `Aborted`.
    pub fn prepare(&mut self, id: TransactionId, home: ShardAddress, part: &Part) {
        self.settled += part.settlements.len();
        self.operation(&Operation::Prepare { id, home, settlements: part.settlements.clone() }, &part.publishes);
    }

    /// At the home, once all shards have prepared: commits, and finishes the home's part, whose publishes these are. The votes are
    /// those of the other shards. The result is `Committed` or `Aborted`.
    pub fn decide(&mut self, id: TransactionId, votes: &[Step], publishes: &[Publish]) {
        self.operation(&Operation::Decide { id, votes: votes.to_vec() }, publishes);
    }

    /// At each other shard: lets its part take effect, once. The publishes are those that it has prepared. The result is `Finished`.
    pub fn finish(&mut self, decision: &Decision, publishes: &[Publish]) {
        self.operation(&Operation::Finish(decision.clone()), publishes);
    }

    /// Aborts a transaction in this shard. The result is `Aborted`, or `Committed` from a home that has decided so. Another shard
    /// may get this only when the home has answered `Aborted`, or from an owner that never writes [`CommandWriter::decide`].
    pub fn abort(&mut self, id: TransactionId) {
        self.operation(&Operation::Abort(id), &[]);
    }

    /// Asks a shard for its state of a transaction. The result is `Prepared`, `Committed` from its home, or `Finished`.
    pub fn inquire(&mut self, id: TransactionId) {
        self.operation(&Operation::Inquire(id), &[]);
    }

    /// At the home, once all other shards have answered `Finished`: drops the decision.
    pub fn forget(&mut self, id: TransactionId) {
        self.operation(&Operation::Forget(id), &[]);
    }

    /// Removes messages that were not delivered. Unlike [`CommandWriter::accept`], it does not make the next leader conclude that
    /// the messages before them were delivered. It needs level 10.
    pub fn withdraw(&mut self, queue: QueueId, messages: &[u64]) {
        self.settled += messages.len();
        self.operation(&Operation::Withdraw { queue, messages: Numbers::of(messages) }, &[]);
    }
}
