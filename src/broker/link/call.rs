//! What nodes ask and tell each other. Postcard, by position: variants and fields are only ever added at the end; what
//! carries messages is written by hand, so that bodies are not copied.

use bytes::{Bytes, BytesMut};
use ferrymq_core::{ByteString, LogPosition};
use ferrymq_queue::{CommandResult, ConsumerKey, Outcome, QueueId, Request, TransactionId, Unsettled, Window};
use ferrymq_wire::{Malformed, Reader, Write};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Account, Activation, ActiveConsumer, Usage};
use crate::{
    archiving::{BackupStep, ShardBackup},
    gateway::{Deletion, Only},
};

/// Bytes that an earlier version may leave out at the end.
const LEFT_OUT: usize = 16;
/// Messages that are claimed in one frame. Who reads it holds up their shard for as long as that takes.
pub(crate) const CLAIMED_TOGETHER: usize = 50_000;

/// Asked, and answered by a [`Reply`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    /// Be this node of the cluster that is being formed.
    Adopt { cluster_id: String, node: u64, uuid: String, peers: Vec<(u64, u32)> },
    /// Take me in.
    Join { ordinal: u32, uuid: String, zone: Option<String>, version: String },
    /// Propose a command of the catalogue; where an entry is named, only if its subject is as it was at that one. An earlier
    /// version names none, and proposes in any case.
    Propose { command: Vec<u8>, seen: Option<u64> },
    /// How many messages and consumers do these queues of a shard that you lead have? For a client, that is not answered
    /// while no majority answers you; an earlier version does not say whom it is for.
    Count { shard: u32, queues: Vec<u64>, for_client: bool },
    /// Attach a consumer.
    Attach { shard: u32, attachment: Attachment },
    /// Hand out one message to the get of this number; the same one where it asks again. One that has more bytes than there
    /// is room for is kept for it, and not sent; 0 is room for any. Not where you lead in a later term than this one:
    /// another leader may have answered that get since. An earlier version names none, which is 0.
    Get { shard: u32, queue: u64, number: u64, again: bool, room: u64, term: u64 },
    /// Remove every message that is ready; of these numbers, from the first to the last, as many as you get to within a second.
    /// Where they are all that can be, only say which there are; an earlier version begins to remove them. A still earlier one
    /// names none, and waits for all.
    Purge { shard: u32, queue: u64, numbers: Option<(u64, u64)> },
    /// What of the shards that you lead?
    Report,
    /// Up to where have you applied the catalogue's log?
    CatalogueIndex,
    /// Which message is at this position of a log of a shard that you lead?
    FindInLog { shard: u32, queue: u64, position: LogPosition },
    /// What follows in a log of a shard of which you have a replica? Waits so many milliseconds while there is nothing.
    /// Answered by a [`LogBatch`](crate::shard::LogBatch).
    ReadLog { shard: u32, queue: u64, from: u64, wait: u32 },
    /// Am I no member any more of a shard that you lead?
    Leave { shard: u32 },
    /// How far is a shard that you lead in this step of this backup? It is begun where it is not.
    BackUpShard { shard: u32, backup: String, step: BackupStep },
    /// Delete a queue of a shard that you lead, if it may go.
    DeleteQueue { shard: u32, queue: u64, only: Only },
    /// Is this session of this run of yours open?
    HasSession { run: u64, session: u64 },
    /// Do you have anything of this shard?
    HasShard { shard: u32 },
    /// What became of this cluster, of which I am this node?
    WhatBecame { cluster_id: String, node: u64, uuid: String },
    /// This queue of a shard that you lead is declared again: keep it, where its last consumer was lost. From level 3 on.
    Renew { shard: u32, queue: u64 },
    /// With whom are you linked both ways? An earlier version refuses that.
    Linked,
    /// This auto-delete queue of a shard that you lead has a consumer: note that it goes with its last one. From level 3 on.
    NoteConsumer { shard: u32, queue: u64 },
    /// Have you scrubbed all of your data, and know of nothing wrong with it? An earlier version refuses that.
    IsSound,
    /// Were you removed or replaced, by all of your catalogue's log, committed or not? An earlier version refuses that.
    WasRemoved,
    /// Are you in step with a majority of the catalogue? An earlier version refuses that.
    IsCurrent,
    /// The cluster goes on by me, and I am started again for that: do not take me for gone. An earlier version refuses that.
    GoesOn { ordinal: u32 },
    /// Are you still committing this transaction? From level 9 on.
    HasTransaction { id: TransactionId },
    /// Does a channel of yours take direct replies at this address? An earlier version refuses that.
    HasReplyAddress { virtual_host: String, address: String },
    /// How many connections and channels do these accounts have at your node? From level 9 on.
    Usage { accounts: Vec<Account> },
    /// Answer when the present dead letters of this queue of a shard that you lead have arrived; after a short wait, as if you did
    /// not lead. From level 9 on.
    AwaitDeadLetters { shard: u32, queue: QueueId },
    /// How many messages would be lost with a shard that you lead, by all that is committed now? From level 9 on.
    Remaining { shard: u32 },
    /// Answer when all that you have put into this shard has taken effect, or after a short wait. From level 9 on.
    Flush { shard: u32 },
}

impl Call {
    /// The shard and the one queue that this is about: asked of a queue that was deleted, it is answered by [`Reply::Gone`].
    pub(crate) fn queue(&self) -> Option<(u32, QueueId)> {
        let (shard, queue) = match self {
            Self::Count { shard, queues, .. } => match queues[..] {
                [queue] => (*shard, queue),
                _ => return None,
            },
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
    /// You are this node of this cluster, or are it still, and the cluster is called so by now; these are its nodes.
    Joined {
        cluster_id: String,
        node: u64,
        peers: Vec<(u64, u32)>,
    },
    /// This node does not lead what was asked for.
    NotLeader,
    /// A command was applied, at this index.
    Answer {
        index: u64,
        answer: Vec<u8>,
    },
    /// In the order in which they were asked for.
    Counts(Vec<QueueCounts>),
    /// Whether the consumer is attached; where not, another has the queue for itself.
    Attached(bool),
    Got(Option<GetReply>),
    /// So many messages have gone; where there are numbers left, they are to be asked for.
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
    /// The message of this number.
    Found(u64),
    /// Whether the one who asked is no member of the shard, or of the cluster, and is not to be one.
    Left(bool),
    /// How far a shard is in a backup.
    ShardBackup(ShardBackup),
    /// The queue was deleted.
    Gone,
    /// What became of a queue that was to be deleted.
    Deletion(Deletion),
    /// Whether a session, or a reply address, is open.
    Session {
        open: bool,
    },
    /// Whether there is anything of a shard; and whether no majority of it can come back, by what there is. Then term and index of
    /// the last entry of its log, zeros where there is none; and who votes, as far as that says. Then the last entry that it had when
    /// it let go of the shard; zeros where it never did, or is of an earlier version.
    Shard {
        there: bool,
        stuck: bool,
        last: (u64, u64),
        sides: Vec<Vec<u64>>,
        had: (u64, u64),
    },
    /// The message that a get took has so many bytes, which is more than there is room for.
    NoRoom {
        bytes: u64,
    },
    /// You are not taken in: this cluster has a higher level than you support.
    TooOld,
    /// With these, and I am one of them; none where I take no leadership. In reserve, I take only what a leader cannot keep.
    Linked {
        nodes: Vec<u64>,
        in_reserve: bool,
    },
    /// Whether all was scrubbed, and nothing is known to be wrong.
    Sound(bool),
    /// Whether the one who was asked was removed from the cluster.
    Removed(bool),
    /// Whether the one who was asked is in step with a majority of the catalogue.
    Current(bool),
    /// The cluster goes on by me; what becomes of you cannot be said yet. To an earlier version this is no answer.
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
}

/// A consumer, as it is attached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attachment {
    pub(crate) queue: u64,
    pub(crate) consumer: u64,
    pub(crate) prefetch: Option<u16>,
    pub(crate) window: Window,
    pub(crate) priority: i32,
    pub(crate) exclusive: bool,
}

/// A queue, counted.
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

/// A shard, as its leader sees it. While its members are being changed there is one for the voters before and one for those
/// after, of whom each side needs a majority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardReport {
    pub(crate) shard: u32,
    pub(crate) voters: Vec<u64>,
    pub(crate) in_sync: Vec<u64>,
    pub(crate) messages: u64,
}

/// What a node's consumers hold of a shard: told to each new leader, and to one that doubts what it knows of them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Claims {
    /// The epoch of that leader that this answers.
    pub(crate) epoch: u64,
    pub(crate) attachments: Vec<Attachment>,
    /// But for what was told before, by [`Notice::Holds`].
    pub(crate) held: Vec<HeldBy>,
    /// Gets that are under way.
    pub(crate) getting: Vec<u64>,
    /// What is under way to consumers, by their numbers: as much less may be sent to them.
    pub(crate) under_way: Vec<(u64, Window)>,
    /// Consumers that are there, and not among the attachments: none of them has left its queue. An earlier version names none.
    pub(crate) attaching: Vec<u64>,
}

impl Claims {
    /// Takes off what is held beyond one frame, in parts that are to be told before the rest.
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

/// What one consumer or get holds of a queue: the queue's number, its own, and at most [`CLAIMED_TOGETHER`] messages.
pub(crate) type HeldBy = (u64, u64, Vec<Claimed>);

/// A message that a consumer holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claimed {
    pub(crate) holding: Unsettled,
    /// The consumer gave it back since, and it is not known whether it is back.
    pub(crate) given_back: bool,
}

/// What a node has too little of, so that publishers wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Shortage {
    Memory,
    Disk,
}

impl Shortage {
    /// As RabbitMQ calls it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Disk => "disk",
        }
    }
}

/// Told, and not answered.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// I lead these shards, in these terms.
    /// `epoch` counts how often what you hold was released or doubted: tell anew what your consumers hold where it changes.
    /// `time` is that of my clock, in milliseconds since 1970; 0 where it is not told.
    /// `is_short_of_memory` tells that also where the `alarm` is for my disk; an earlier version leaves it out.
    Leads {
        shards: Vec<(u32, u64)>,
        alarm: Option<Shortage>,
        accepts: bool,
        epoch: u64,
        time: u64,
        is_short_of_memory: bool,
    },
    /// What became of the requests of your run: each took effect, or another one is wanted first.
    Outcomes { shard: u32, run: u64, outcomes: Vec<(u64, Option<u64>)> },
    /// What my consumers hold, for the leader of this term.
    Claims { shard: u32, term: u64, claims: Claims },
    /// A consumer goes.
    Detach { shard: u32, queue: u64, consumer: u64 },
    /// A consumer has passed on so many.
    Grant { shard: u32, queue: u64, consumer: u64, deliveries: u32 },
    /// A consumer's queue is gone.
    Gone { consumer: u64 },
    /// What I told you, or you gave to a get of mine, may be lost: doubt what you know of me.
    Doubt,
    /// The first entry of each of these groups that is not archived: I lead them.
    Archived { shards: Vec<(u32, u64)> },
    /// A request of your run took effect, but for what it had for these queues: they are gone.
    Missed { shard: u32, run: u64, sequence: u64, queues: Vec<QueueId> },
    /// The get of this number is given up: what it took goes back.
    GaveUp { shard: u32, queue: u64, number: u64 },
    /// A consumer may hold so many from now on.
    Limit { shard: u32, queue: u64, consumer: u64, prefetch: Option<u16> },
    /// Some of what my consumers hold, for the leader of this term, who is to wait for more; [`Notice::Claims`] is the last.
    Holds { shard: u32, term: u64, held: Vec<HeldBy> },
    /// Nothing of your run takes effect: a later one is known.
    Earlier { shard: u32, run: u64, than: u64 },
    /// A request of your run took effect, and commands of it have results. No entry up to its own is stamped after `time`. From level 9 on.
    Answered { shard: u32, run: u64, sequence: u64, missed: Vec<QueueId>, results: Vec<CommandResult>, time: u64 },
    /// A consumer of yours is the single active one of its queue. From level 9 on.
    Activated { consumer: u64, activation: Activation },
    /// These consumers of mine were active, for the leader of this term; [`Notice::Claims`] follows. From level 9 on.
    WereActive { shard: u32, term: u64, consumers: Vec<ActiveConsumer> },
}

impl Notice {
    /// What tells a node what became of requests of its run.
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

/// Told, and not answered: with messages, or without.
#[derive(Debug)]
pub(crate) enum Tell {
    /// A request for a shard that you lead, to be stamped no earlier than `time`. Below level 9 that is 0, and is not sent.
    Submit { shard: u32, request: Request, time: u64 },
    /// Messages for a consumer of yours.
    Deliver { shard: u32, term: u64, to: ConsumerKey, queue: QueueId, messages: Vec<(Unsettled, Bytes)> },
    /// A direct reply for a channel of yours, encoded. From level 9 on.
    Reply { virtual_host: ByteString, message: Bytes },
    /// The rest.
    Notice(Notice),
}

const SUBMIT: u8 = 1;
const DELIVER: u8 = 2;
const NOTICE: u8 = 3;
const REPLY: u8 = 4;

impl Tell {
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
    // Only what cannot be held in memory would fail here; an empty answer is refused by whoever reads it.
    postcard::to_allocvec(value).map(Bytes::from).unwrap_or_default()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Malformed> {
    // A node that does not know of what was added at the end leaves it out: that is 0, or none. But it says what
    // kind of message it is: no bytes at all would be read as the first kind, which of answers is `Done`.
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
        let mut claims = Claims { held: all.to_vec(), ..Claims::default() };
        let parts = claims.take_parts();
        assert_eq!((&parts[..], &claims.held[..]), (&[all[..1].to_vec(), all[1..3].to_vec()][..], &all[3..]));
        assert!(claims.take_parts().is_empty());
        let held = parts.into_iter().next().unwrap();
        assert!(Tell::Notice(Notice::Holds { shard: 1, term: 1, held }).encode().len() < 1 << 20);
    }

    #[test]
    fn an_empty_answer_is_not_taken_for_done() {
        assert!(decode::<Reply>(&[]).is_err());
        assert!(matches!(decode(&encode(&Reply::Done)), Ok(Reply::Done)));
    }

    #[test]
    fn what_a_node_does_not_know_of_is_taken_for_none() {
        let claims = |under_way| Claims { epoch: 7, getting: vec![3], under_way, ..Claims::default() };
        let notice = |under_way| encode(&Notice::Claims { shard: 1, term: 2, claims: claims(under_way) });
        let whole = notice(Vec::new());
        let Ok(Notice::Claims { claims, .. }) = decode(&whole[..whole.len() - 2]) else { panic!("it is read") };
        assert_eq!((claims.epoch, claims.getting, claims.under_way), (7, vec![3], Vec::new()));
        assert!(claims.attaching.is_empty());
        let more = notice(vec![(3, Window { deliveries: 1, bytes: 2 })]);
        assert!(matches!(decode(&more), Ok(Notice::Claims { .. })));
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
