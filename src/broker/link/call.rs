//! The calls and messages between nodes. Postcard encodes by position, so variants and fields are only ever added at
//! the end. Types that carry client messages are encoded by hand, so that bodies are not copied.

use bytes::{Bytes, BytesMut};
use ferrymq_core::{ByteString, LogPosition};
use ferrymq_queue::{CommandResult, ConsumerKey, Outcome, QueueId, Request, TransactionId, Unsettled, Window};
use ferrymq_wire::{Malformed, Reader, Write};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Account, Activation, ActiveConsumer, Usage};
use crate::{
    archiving::{BackupStep, ShardBackup},
    gateway::{Deletion, Only},
    shard::{Scan, Scanned},
};

/// Maximum number of trailing bytes that an earlier version may omit.
const LEFT_OUT: usize = 16;
/// Maximum number of messages claimed in one frame. The receiver blocks their shard while it processes the frame.
pub(crate) const CLAIMED_TOGETHER: usize = 50_000;

/// A request to a node, answered by a [`Reply`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    /// Makes the receiver member `node` of the cluster that is being formed.
    Adopt { cluster_id: String, node: u64, uuid: String, peers: Vec<(u64, u32)> },
    /// Asks to join the cluster.
    Join { ordinal: u32, uuid: String, zone: Option<String>, version: String },
    /// Proposes a catalogue command. If `seen` is set, only if the command's subject is unchanged since that entry. An
    /// earlier version sends no `seen`, and proposes unconditionally.
    Propose { command: Vec<u8>, seen: Option<u64> },
    /// Asks the shard's leader for the message and consumer counts of `queues`. With `for_client`, the leader returns
    /// no counts while no majority answers it. An earlier version omits `for_client`.
    Count { shard: u32, queues: Vec<u64>, for_client: bool },
    /// Attaches a consumer.
    Attach { shard: u32, attachment: Attachment },
    /// Takes one message for get `number`; a retry receives the same message. A message larger than `room` bytes is
    /// reserved for the get but not sent; 0 means no limit. Refused if the leader's term is later than `term`, because
    /// another leader may have answered the get since. An earlier version omits `term`, which reads as 0.
    Get { shard: u32, queue: u64, number: u64, again: bool, room: u64, term: u64 },
    /// Removes the ready messages in the inclusive range `numbers`, as many as possible within a second. If the range
    /// is unbounded, the leader only returns the actual range; an earlier version starts removing. A still earlier
    /// version sends no range, and waits for the whole purge.
    Purge { shard: u32, queue: u64, numbers: Option<(u64, u64)> },
    /// Asks for a report on the shards that the receiver leads.
    Report,
    /// Asks the catalogue's leader up to which index its log is committed.
    CatalogueIndex,
    /// Asks the shard's leader which message is at `position` in a log.
    FindInLog { shard: u32, queue: u64, position: LogPosition },
    /// Reads a log from the receiver's replica, starting at `from`. Waits up to `wait` milliseconds if there is nothing
    /// to read. Answered by a [`LogBatch`](crate::shard::LogBatch).
    ReadLog { shard: u32, queue: u64, from: u64, wait: u32 },
    /// Asks the shard's leader whether the caller is no longer a member of the shard.
    Leave { shard: u32 },
    /// Asks the shard's leader for its progress in `step` of `backup`. Starts the step if it has not started.
    BackUpShard { shard: u32, backup: String, step: BackupStep },
    /// Asks the shard's leader to delete a queue, if the conditions in `only` hold.
    DeleteQueue { shard: u32, queue: u64, only: Only },
    /// Asks whether `session` of the receiver's run `run` is open.
    HasSession { run: u64, session: u64 },
    /// Asks whether the receiver has any data of `shard`.
    HasShard { shard: u32 },
    /// Asks what became of the cluster in which the caller is `node`.
    WhatBecame { cluster_id: String, node: u64, uuid: String },
    /// Tells the shard's leader that a queue was redeclared, so that it keeps the queue if its last consumer was lost.
    /// From level 3 on.
    Renew { shard: u32, queue: u64 },
    /// Asks which nodes the receiver is linked with in both directions. An earlier version refuses this call.
    Linked,
    /// Tells the shard's leader that an auto-delete queue has a consumer, and so must be deleted when its last one
    /// leaves. From level 3 on.
    NoteConsumer { shard: u32, queue: u64 },
    /// Asks whether the receiver has scrubbed all its data and knows of no damage. An earlier version refuses this
    /// call.
    IsSound,
    /// Asks whether the receiver was removed or replaced, according to its whole catalogue log, committed or not. An
    /// earlier version refuses this call.
    WasRemoved,
    /// Asks whether the receiver is in sync with a majority of the catalogue. An earlier version refuses this call.
    IsCurrent,
    /// Announces that the cluster is being recovered from the caller, which restarts for that and must not be treated
    /// as gone. An earlier version refuses this call.
    GoesOn { ordinal: u32 },
    /// Asks whether the receiver is still committing transaction `id`. From level 9 on.
    HasTransaction { id: TransactionId },
    /// Asks whether a channel on the receiver accepts direct replies at `address`. An earlier version refuses this
    /// call.
    HasReplyAddress { virtual_host: String, address: String },
    /// Asks how many connections and channels `accounts` have on the receiver. From level 9 on.
    Usage { accounts: Vec<Account> },
    /// Asks the shard's leader to answer once the current dead letters of `queue` have arrived. After a short wait, it
    /// answers as if it did not lead. From level 9 on.
    AwaitDeadLetters { shard: u32, queue: QueueId },
    /// Asks the shard's leader how many messages would be lost with the shard, counting all committed entries. From
    /// level 9 on.
    Remaining { shard: u32 },
    /// Asks the receiver to answer once all its commands for `shard` have taken effect, or after a short wait. From
    /// level 9 on.
    Flush { shard: u32 },
    /// Reads messages from the receiver's replica, and changes nothing. An earlier version refuses this call.
    Browse(Box<Scan>),
    /// A request of the monitor, as JSON: `overseer/monitor/wire.rs`. An earlier version refuses this call.
    Monitor(String),
}

impl Call {
    /// Returns the shard and queue if this call is about a single queue. If that queue was deleted, the answer is
    /// [`Reply::Gone`].
    pub(crate) fn queue(&self) -> Option<(u32, QueueId)> {
        let (shard, queue) = match self {
            Self::Count { shard, queues, .. } => match queues[..] {
                [queue] => (*shard, queue),
                _ => return None,
            },
            Self::Browse(scan) => (scan.shard, scan.queue.get()),
            Self::Attach { shard, attachment } => (*shard, attachment.queue),
            Self::Get { shard, queue, .. }
            | Self::Purge { shard, queue, .. }
            | Self::FindInLog { shard, queue, .. }
            | Self::Renew { shard, queue }
            | Self::NoteConsumer { shard, queue }
            | Self::DeleteQueue { shard, queue, .. } => (*shard, *queue),
            _ => return None,
        };
        Some((shard, QueueId::new(queue)?))
    }
}

/// Answers a [`Call`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    /// This node is in no cluster.
    NotFormed,
    /// The caller has joined as `node`, or is still that member. `cluster_id` is the cluster's current id, and `peers`
    /// are its nodes.
    Joined {
        cluster_id: String,
        node: u64,
        peers: Vec<(u64, u32)>,
    },
    /// This node does not lead the group that the call was for.
    NotLeader,
    /// A command was applied, at this index.
    Answer {
        index: u64,
        answer: Vec<u8>,
    },
    /// The counts of the queues, in request order.
    Counts(Vec<QueueCounts>),
    /// Whether the consumer is attached. If not, another consumer has exclusive use of the queue.
    Attached(bool),
    Got(Option<GetReply>),
    /// The number of messages removed. If a range is `left`, the caller must request it next.
    Purged {
        messages: u64,
        left: Option<(u64, u64)>,
    },
    Report {
        shards: Vec<ShardReport>,
        version: String,
    },
    /// Applied up to this index.
    Index(u64),
    /// The number of the message that was found.
    Found(u64),
    /// Whether the caller is not a member of the shard, or of the cluster, and is not meant to become one.
    Left(bool),
    /// A shard's progress in a backup.
    ShardBackup(ShardBackup),
    /// The queue was deleted.
    Gone,
    /// The outcome of a queue deletion.
    Deletion(Deletion),
    /// Whether a session, or a reply address, is open.
    Session {
        open: bool,
    },
    /// `there`: the node has data of the shard. `stuck`: judging by that data, no majority can come back. `last`: term
    /// and index of the last log entry, or zeros if there is none. `sides`: the voters according to that log. `had`:
    /// the node's last entry when it dropped the shard; zeros if it never did, or runs an earlier version.
    Shard {
        there: bool,
        stuck: bool,
        last: (u64, u64),
        sides: Vec<Vec<u64>>,
        had: (u64, u64),
    },
    /// The message that a get took has size `bytes`, which exceeds the get's `room`.
    NoRoom {
        bytes: u64,
    },
    /// The join is refused: the cluster's level is higher than the caller supports.
    TooOld,
    /// The nodes that this node is linked with, itself included; empty if it accepts no leadership. While `in_reserve`,
    /// it accepts only leadership that another leader cannot keep.
    Linked {
        nodes: Vec<u64>,
        in_reserve: bool,
    },
    /// Whether all data was scrubbed, and no damage is known.
    Sound(bool),
    /// Whether the answering node was removed from the cluster.
    Removed(bool),
    /// Whether the answering node is in sync with a majority of the catalogue.
    Current(bool),
    /// The cluster is being recovered from the answering node, and what becomes of the caller is not known yet. An
    /// earlier version treats this as no answer.
    GoesOn {
        ordinal: u32,
    },
    /// Whether a transaction is still being committed.
    Transaction {
        open: bool,
    },
    /// What the accounts use, in the order in which they were asked for.
    Usage(Vec<Usage>),
    /// So many messages would be lost with the shard.
    Remaining(u64),
    /// What a browse has found, or why the replica cannot be read now.
    Browsed(Result<Scanned, String>),
    /// The response to a request of the monitor, as JSON.
    Monitor(String),
}

/// The parameters for attaching a consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attachment {
    pub(crate) queue: u64,
    pub(crate) consumer: u64,
    pub(crate) prefetch: Option<u16>,
    pub(crate) window: Window,
    pub(crate) priority: i32,
    pub(crate) exclusive: bool,
}

/// The message and consumer counts of a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueCounts {
    pub(crate) ready: u64,
    pub(crate) messages: u64,
    pub(crate) consumers: u32,
}

/// A message that a get took.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GetReply {
    /// The leader's term.
    pub(crate) term: u64,
    pub(crate) holding: Unsettled,
    pub(crate) bytes: Vec<u8>,
    pub(crate) remaining: u64,
}

/// A shard, as its leader sees it. During a membership change there is one report for the old voters and one for the
/// new; each set needs its own majority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardReport {
    pub(crate) shard: u32,
    pub(crate) voters: Vec<u64>,
    pub(crate) in_sync: Vec<u64>,
    pub(crate) messages: u64,
}

/// What a node's consumers hold of a shard. Sent to each new leader, and to a leader that requests a resync.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ResyncReport {
    /// The leader's resync epoch that this report answers.
    pub(crate) epoch: u64,
    pub(crate) attachments: Vec<Attachment>,
    /// The unsettled messages, except those already sent in [`Notice::Holds`].
    pub(crate) held: Vec<HeldBy>,
    /// Gets in flight.
    pub(crate) getting: Vec<u64>,
    /// Deliveries in flight, by consumer number. They reduce the consumer's credit.
    pub(crate) under_way: Vec<(u64, Window)>,
    /// Consumers that exist but are not in `attachments`. None of them has left its queue. An earlier version sends
    /// none.
    pub(crate) attaching: Vec<u64>,
}

impl ResyncReport {
    /// Splits off the part of `held` that does not fit into one frame. The returned parts must be sent before the rest.
    pub(crate) fn take_parts(&mut self) -> Vec<Vec<HeldBy>> {
        let (mut parts, mut part, mut messages) = (Vec::new(), Vec::new(), 0);
        for held in std::mem::take(&mut self.held) {
            messages += held.2.len();
            if messages > CLAIMED_TOGETHER && !part.is_empty() {
                messages = held.2.len();
                parts.push(std::mem::take(&mut part));
            }
            part.push(held);
        }
        self.held = part;
        parts
    }
}

/// The unsettled messages of one consumer or get: the queue's number, the holder's number, and at most
/// [`CLAIMED_TOGETHER`] messages.
pub(crate) type HeldBy = (u64, u64, Vec<Claimed>);

/// A message that a consumer holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claimed {
    pub(crate) holding: Unsettled,
    /// The consumer has requeued the message, but the requeue is not known to have taken effect.
    pub(crate) given_back: bool,
}

/// The resource that a node is short of, which blocks publishers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BackpressureCause {
    Memory,
    Disk,
}

impl BackpressureCause {
    /// Returns RabbitMQ's name for the resource.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Disk => "disk",
        }
    }
}

/// A one-way notification.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// The shards that the sender leads, with their terms. `epoch` counts how often the receiver's unsettled deliveries
    /// were released or marked as possibly lost; when it changes, the receiver must resync. `time` is the sender's
    /// clock in milliseconds since 1970, or 0 if omitted. `is_short_of_memory` reports a memory shortage even if
    /// `alarm` is for the disk; an earlier version omits it.
    Leads {
        shards: Vec<(u32, u64)>,
        alarm: Option<BackpressureCause>,
        accepts: bool,
        epoch: u64,
        time: u64,
        is_short_of_memory: bool,
    },
    /// The outcomes of requests of the receiver's run: each was applied, or another request is expected first.
    Outcomes { shard: u32, run: u64, outcomes: Vec<(u64, Option<u64>)> },
    /// What the sender's consumers hold, for the leader of `term`.
    ResyncReport { shard: u32, term: u64, claims: ResyncReport },
    /// Detaches a consumer.
    Detach { shard: u32, queue: u64, consumer: u64 },
    /// Returns credit for `deliveries` messages that a consumer has passed on.
    Grant { shard: u32, queue: u64, consumer: u64, deliveries: u32 },
    /// A consumer's queue is gone.
    Gone { consumer: u64 },
    /// The sender's earlier messages, or answers to its gets, may be lost. The receiver must request a resync.
    ResyncRequest,
    /// The first unarchived entry of each listed group. The sender leads these groups.
    Archived { shards: Vec<(u32, u64)> },
    /// A request of the receiver's run was applied, except for its commands for `queues`, which no longer exist.
    Missed { shard: u32, run: u64, sequence: u64, queues: Vec<QueueId> },
    /// Get `number` was abandoned, so the message that it took is requeued.
    GaveUp { shard: u32, queue: u64, number: u64 },
    /// Changes a consumer's prefetch limit.
    Limit { shard: u32, queue: u64, consumer: u64, prefetch: Option<u16> },
    /// Part of what the sender's consumers hold. The leader of `term` must wait for more; [`Notice::ResyncReport`]
    /// is the last part.
    Holds { shard: u32, term: u64, held: Vec<HeldBy> },
    /// No request of the receiver's run is applied, because a later run is known.
    Earlier { shard: u32, run: u64, than: u64 },
    /// A request of the receiver's run was applied, and some of its commands have results. No entry up to the request's
    /// own is stamped after `time`. From level 9 on.
    Answered { shard: u32, run: u64, sequence: u64, missed: Vec<QueueId>, results: Vec<CommandResult>, time: u64 },
    /// A consumer on the receiver is now the single active consumer of its queue. From level 9 on.
    Activated { consumer: u64, activation: Activation },
    /// Tells the leader of `term` which of the sender's consumers were active; [`Notice::ResyncReport`] follows.
    /// From level 9 on.
    WereActive { shard: u32, term: u64, consumers: Vec<ActiveConsumer> },
}

impl Notice {
    /// Builds the notices that report the outcomes of a run's requests to its node.
    pub(crate) fn of_outcomes(
        shard: u32,
        run: u64,
        outcomes: Vec<(u64, Outcome)>,
        time: impl Fn() -> u64,
    ) -> Vec<Self> {
        let (mut plain, mut notices) = (Vec::new(), Vec::new());
        for (sequence, outcome) in outcomes {
            match outcome {
                Outcome::Applied => plain.push((sequence, None)),
                Outcome::OutOfOrder { expected } => plain.push((sequence, Some(expected))),
                Outcome::Missed { queues } => notices.push(Self::Missed { shard, run, sequence, queues }),
                Outcome::Answered { missed, results } => {
                    notices.push(Self::Answered { shard, run, sequence, missed, results, time: time() });
                }
                Outcome::Earlier { than } => notices.push(Self::Earlier { shard, run, than }),
            }
        }
        if !plain.is_empty() {
            notices.push(Self::Outcomes { shard, run, outcomes: plain });
        }
        notices
    }
}

/// A one-way message between nodes. It may carry client messages.
#[derive(Debug)]
pub(crate) enum Notification {
    /// A request for the shard's leader, to be stamped no earlier than `time`. Below level 9, `time` is 0 and is not
    /// sent.
    Submit { shard: u32, request: Request, time: u64 },
    /// Messages for a consumer on the receiver.
    Deliver { shard: u32, term: u64, to: ConsumerKey, queue: QueueId, messages: Vec<(Unsettled, Bytes)> },
    /// An encoded direct reply for a channel on the receiver. From level 9 on.
    Reply { virtual_host: ByteString, message: Bytes },
    /// Any other one-way message.
    Notice(Notice),
}

const SUBMIT: u8 = 1;
const DELIVER: u8 = 2;
const NOTICE: u8 = 3;
const REPLY: u8 = 4;

impl Notification {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Submit { shard, request, time } => {
                out.reserve(64 + request.commands.len());
                out.write_u8(SUBMIT);
                out.write_u32(*shard);
                ferrymq_queue::encode_request(request, &mut out);
                if *time > 0 {
                    out.write_u64(*time);
                }
            }
            Self::Deliver { shard, term, to, queue, messages } => {
                out.reserve(64 + messages.iter().map(|(_, bytes)| bytes.len() + 16).sum::<usize>());
                out.write_u8(DELIVER);
                out.write_u32(*shard);
                out.write_u64(*term);
                out.write_u64(to.node);
                out.write_u64(to.consumer);
                out.write_u64(queue.get());
                for (holding, bytes) in messages {
                    out.write_u64(holding.message);
                    out.write_u32(holding.returns);
                    out.write_bytes(bytes);
                }
            }
            Self::Reply { virtual_host, message } => {
                out.write_u8(REPLY);
                out.write_bytes(virtual_host.as_bytes());
                out.extend_from_slice(message);
            }
            Self::Notice(notice) => {
                out.write_u8(NOTICE);
                out.extend_from_slice(&encode(notice));
            }
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut from = Reader::new(bytes);
        match from.u8("message")? {
            SUBMIT => {
                let shard = from.u32("shard")?;
                let request = Request {
                    node: from.u64("node")?,
                    session: from.u64("session")?,
                    sequence: from.u64("sequence")?,
                    commands: from.bytes("commands")?,
                };
                let time = if from.is_empty() { 0 } else { from.u64("time")? };
                Ok(Self::Submit { shard, request, time })
            }
            DELIVER => {
                let shard = from.u32("shard")?;
                let term = from.u64("term")?;
                let to = ConsumerKey { node: from.u64("node")?, consumer: from.u64("consumer")? };
                let queue = QueueId::new(from.u64("queue")?).ok_or(Malformed::Unknown { field: "queue", value: 0 })?;
                let mut messages = Vec::new();
                while !from.is_empty() {
                    let holding = Unsettled { message: from.u64("number")?, returns: from.u32("returns")? };
                    messages.push((holding, from.bytes("message")?));
                }
                Ok(Self::Deliver { shard, term, to, queue, messages })
            }
            REPLY => Ok(Self::Reply { virtual_host: from.text("virtual host")?, message: from.rest() }),
            NOTICE => decode(&from.rest()).map(Self::Notice),
            value => Err(Malformed::Unknown { field: "message", value: value.into() }),
        }
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    // This fails only for a value that does not fit in memory. The receiver rejects an empty answer.
    postcard::to_allocvec(value).map(Bytes::from).unwrap_or_default()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Malformed> {
    // An older node omits fields that were added at the end; they decode as 0 or `None`. But the variant tag is
    // required: padded empty input would decode as the first variant, which for replies is `Done`.
    let ends_early = |error| match error {
        postcard::Error::DeserializeUnexpectedEnd if !bytes.is_empty() => {
            postcard::from_bytes(&[bytes, &[0; LEFT_OUT]].concat())
        }
        error => Err(error),
    };
    let decoded = postcard::from_bytes(bytes).or_else(ends_early);
    decoded.map_err(|_| Malformed::Unknown { field: "message from another node", value: 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_held_goes_in_frames_that_are_not_large() {
        let claimed = Claimed { holding: Unsettled { message: u64::MAX, returns: 0 }, given_back: false };
        let held = |consumer, messages| (1, consumer, vec![claimed; messages]);
        let all = [held(1, CLAIMED_TOGETHER), held(1, 5), held(2, CLAIMED_TOGETHER - 5), held(3, 1), held(4, 1)];
        let mut claims = ResyncReport { held: all.to_vec(), ..ResyncReport::default() };
        let parts = claims.take_parts();
        assert_eq!((&parts[..], &claims.held[..]), (&[all[..1].to_vec(), all[1..3].to_vec()][..], &all[3..]));
        assert!(claims.take_parts().is_empty());
        let held = parts.into_iter().next().unwrap();
        assert!(Notification::Notice(Notice::Holds { shard: 1, term: 1, held }).encode().len() < 1 << 20);
    }

    #[test]
    fn an_empty_answer_is_not_taken_for_done() {
        assert!(decode::<Reply>(&[]).is_err());
        assert!(matches!(decode(&encode(&Reply::Done)), Ok(Reply::Done)));
    }

    #[test]
    fn what_a_node_does_not_know_of_is_taken_for_none() {
        let claims = |under_way| ResyncReport { epoch: 7, getting: vec![3], under_way, ..ResyncReport::default() };
        let notice = |under_way| encode(&Notice::ResyncReport { shard: 1, term: 2, claims: claims(under_way) });
        let whole = notice(Vec::new());
        let Ok(Notice::ResyncReport { claims, .. }) = decode(&whole[..whole.len() - 2]) else { panic!("it is read") };
        assert_eq!((claims.epoch, claims.getting, claims.under_way), (7, vec![3], Vec::new()));
        assert!(claims.attaching.is_empty());
        let more = notice(vec![(3, Window { deliveries: 1, bytes: 2 })]);
        assert!(matches!(decode(&more), Ok(Notice::ResyncReport { .. })));
        assert!(decode::<Notice>(&[200]).is_err());
        let purged = encode(&Reply::Purged { messages: 9, left: None });
        assert!(matches!(decode(&purged[..purged.len() - 1]), Ok(Reply::Purged { messages: 9, left: None })));
        let shard = encode(&Reply::Shard { there: true, stuck: true, last: (1, 2), sides: Vec::new(), had: (3, 4) });
        assert!(matches!(decode(&shard[..shard.len() - 2]), Ok(Reply::Shard { last: (1, 2), had: (0, 0), .. })));
        let count = encode(&Call::Count { shard: 1, queues: vec![7], for_client: true });
        assert!(matches!(decode(&count[..count.len() - 1]), Ok(Call::Count { for_client: false, .. })));
        let get = encode(&Call::Get { shard: 1, queue: 7, number: 3, again: false, room: 9, term: 2 });
        assert!(matches!(decode(&get[..get.len() - 1]), Ok(Call::Get { room: 9, term: 0, .. })));
        let back_up = encode(&Call::BackUpShard { shard: 1, backup: "nightly".to_owned(), step: BackupStep::Cut });
        assert!(matches!(decode(&back_up[..back_up.len() - 1]), Ok(Call::BackUpShard { step: BackupStep::Base, .. })));
        let (shards, is_short_of_memory) = (Vec::new(), true);
        let leads =
            encode(&Notice::Leads { shards, alarm: None, accepts: true, epoch: 1, time: 2, is_short_of_memory });
        assert!(matches!(
            decode(&leads[..leads.len() - 1]),
            Ok(Notice::Leads { time: 2, is_short_of_memory: false, .. })
        ));
        let propose = encode(&Call::Propose { command: vec![7], seen: Some(9) });
        assert_eq!(propose[..], [2, 1, 7, 1, 9]);
        assert!(matches!(decode(&propose[..3]), Ok(Call::Propose { seen: None, .. })));
    }
}
