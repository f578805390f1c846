//! The encoding of replicated commands. It is stored on disk, so numbers never change their meaning.
//!
//! An entry of a shard's log is a list of [`Request`]s, in the order in which they arrived from the nodes. The leader
//! concatenates them without decoding them; [`ShardMachine::apply`](crate::ShardMachine::apply) decodes them on every
//! replica.

use bytes::{BufMut, Bytes, BytesMut};
use ferrymq_core::Message;
use ferrymq_wire::{Malformed, Reader, Write};

use crate::{
    Numbers, Publish, QueueId, Target, Unsettled, message, operation::Operation, publish::encode_targets,
    values::write_value,
};

const ENQUEUE: u8 = 1;
const ACCEPT: u8 = 2;
const REQUEUE: u8 = 3;
const DISCARD: u8 = 4;
const CREATE: u8 = 5;
const DELETE: u8 = 6;
const PURGE: u8 = 7;
const TRIM: u8 = 8;
const DELETE_IF: u8 = 9;
const PASSING: u8 = 10;
const ALL_MADE: u8 = 11;
/// From level 3 on.
const RENEW: u8 = 12;
/// From level 3 on.
const PASSING_IN: u8 = 13;
/// From level 5 on.
const SKIP: u8 = 14;
/// From level 9 on.
const PUT: u8 = 15;
/// From level 9 on, and the last that this version knows. Code that writes a new command must check the cluster's level
/// first.
const OPERATION: u8 = 16;

/// Commands of one node for one shard. A node numbers its requests to a shard, so that one that is sent again after a
/// change of leader takes effect once, and none takes effect before an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The node.
    pub node: u64,
    /// Its run: another number each time the node starts.
    pub session: u64,
    /// Counts the requests of this run to this shard, from 1.
    pub sequence: u64,
    /// The commands, one after the other.
    pub commands: Bytes,
}

/// Appends a request to an entry.
pub fn encode_request(request: &Request, out: &mut BytesMut) {
    out.reserve(28 + request.commands.len());
    out.write_u64(request.node);
    out.write_u64(request.session);
    out.write_u64(request.sequence);
    out.write_bytes(&request.commands);
}

pub(crate) fn decode_request(from: &mut Reader) -> Result<Request, Malformed> {
    Ok(Request {
        node: from.u64("node")?,
        session: from.u64("session")?,
        sequence: from.u64("sequence")?,
        commands: from.bytes("commands")?,
    })
}

/// The preconditions for deleting a queue. The shard checks them atomically when it applies the command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeleteIf {
    /// The queue has no messages, including unsettled ones and those that a transaction has prepared for it.
    pub empty: bool,
    /// The term of the leader that was asked, which must still lead. Only that leader knows the consumers, and whether
    /// a caller still waits.
    pub term: Option<u64>,
}

pub(crate) fn queue_id(from: &mut Reader) -> Result<QueueId, Malformed> {
    QueueId::new(from.u64("queue")?).ok_or(Malformed::Unknown { field: "queue", value: 0 })
}

/// A decoded command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Command {
    /// Adds a message to a queue, creating the queue if necessary. A deleted queue gets nothing.
    Enqueue {
        /// The queue.
        queue: QueueId,
        /// The message, encoded.
        message: Bytes,
    },
    /// Acknowledges messages.
    Accept {
        /// The queue.
        queue: QueueId,
        /// Their numbers.
        messages: Numbers,
    },
    /// Requeues messages at their original positions.
    Requeue {
        /// The queue.
        queue: QueueId,
        /// The node whose consumers held them.
        node: u64,
        /// How often they had been requeued when they were delivered.
        returns: u32,
        /// The leader's term, if it is the leader that reports that the node has lost them. A later leader has its own
        /// record of unsettled messages, so the command takes effect only in that term.
        term: Option<u64>,
        /// Their numbers.
        messages: Numbers,
    },
    /// Rejects messages without requeueing them.
    Discard {
        /// The queue.
        queue: QueueId,
        /// Their numbers.
        messages: Numbers,
    },
    /// Creates the queue if it does not exist yet.
    Create {
        /// The queue.
        queue: QueueId,
    },
    /// Deletes the queue and its messages permanently.
    Delete {
        /// The queue.
        queue: QueueId,
        /// The preconditions. If they do not hold, nothing happens.
        only: DeleteIf,
    },
    /// Records that an auto-delete queue has a consumer now, so it must be deleted with its last one.
    Passing {
        /// The queue.
        queue: QueueId,
        /// The leader's term, if a leader wrote the command. It has no effect in another term, as the consumer may have
        /// been refused long ago.
        term: Option<u64>,
    },
    /// The queue was redeclared after it lost its last consumer, and now counts as never having had one.
    Renew {
        /// The queue.
        queue: QueueId,
        /// The term of the leader that saw no consumer and admits no new one. The command has no effect in another
        /// term.
        term: u64,
    },
    /// No more queues with numbers up to `upto` will be created, so the missing ones count as deleted.
    AllMade {
        /// The last of them.
        upto: QueueId,
    },
    /// Removes the messages up to `upto`, other than those in `except`.
    Purge {
        /// The queue.
        queue: QueueId,
        /// The last that goes.
        upto: u64,
        /// The messages to keep.
        except: Numbers,
    },
    /// Removes the oldest messages of a log, up to `upto`.
    Trim {
        /// The log.
        queue: QueueId,
        /// The last that goes.
        upto: u64,
    },
    /// Makes a log number new messages above `upto`, creating the log if necessary. Existing messages stay.
    Skip {
        /// The log.
        queue: QueueId,
        /// The last number to skip. It is clamped to [`SKIPPED_TO`](crate::SKIPPED_TO).
        upto: u64,
    },
    /// A message for several queues, each of which may refuse it.
    Put(Publish),
    /// Any other command of level 9, and the messages that it carries.
    Operation { operation: Box<Operation>, publishes: Vec<Publish> },
    /// A newer version wrote this, and whatever follows it.
    Unknown,
}

impl Command {
    pub(crate) fn decode(from: &mut Reader) -> Result<Self, Malformed> {
        let kind = from.u8("command")?;
        match kind {
            ..=SKIP => {}
            PUT => return Publish::decode(from).map(Self::Put),
            _ => return Self::decode_operation(kind, from),
        }
        let queue = queue_id(from)?;
        Ok(match kind {
            ENQUEUE => Self::Enqueue { queue, message: from.bytes("message")? },
            ACCEPT => Self::Accept { queue, messages: Numbers::decode(from)? },
            REQUEUE => {
                let (node, returns) = (from.u64("node")?, from.u32("returns")?);
                let term = Some(from.u64("term")?).filter(|term| *term > 0);
                Self::Requeue { queue, node, returns, term, messages: Numbers::decode(from)? }
            }
            DISCARD => Self::Discard { queue, messages: Numbers::decode(from)? },
            CREATE => Self::Create { queue },
            DELETE => Self::Delete { queue, only: DeleteIf::default() },
            DELETE_IF => {
                let (empty, term) = (from.u8("empty")? == 1, from.u64("term")?);
                Self::Delete { queue, only: DeleteIf { empty, term: Some(term).filter(|term| *term > 0) } }
            }
            PASSING => Self::Passing { queue, term: None },
            PASSING_IN => Self::Passing { queue, term: Some(from.u64("term")?) },
            RENEW => Self::Renew { queue, term: from.u64("term")? },
            ALL_MADE => Self::AllMade { upto: queue },
            PURGE => Self::Purge { queue, upto: from.u64("upto")?, except: Numbers::decode(from)? },
            TRIM => Self::Trim { queue, upto: from.u64("upto")? },
            SKIP => Self::Skip { queue, upto: from.u64("upto")? },
            value => return Err(Malformed::Unknown { field: "command", value: value.into() }),
        })
    }

    fn decode_operation(kind: u8, from: &mut Reader) -> Result<Self, Malformed> {
        // An operation that cannot be decoded has a variant or an attribute from a newer version.
        if kind == OPERATION
            && let Ok(operation) = postcard::from_bytes(&from.bytes("operation")?)
        {
            let publishes = (0..from.u32("publishes")?).map(|_| Publish::decode(from)).collect::<Result<_, _>>()?;
            return Ok(Self::Operation { operation, publishes });
        }
        *from = Reader::new(Bytes::new());
        Ok(Self::Unknown)
    }

    /// Returns the queues of a client's publish outside of a transaction.
    pub(crate) fn published_to(&self) -> impl Iterator<Item = QueueId> {
        let (one, several): (_, &[Target]) = match self {
            Self::Enqueue { queue, .. } => (Some(*queue), &[]),
            Self::Put(publish) => (None, &publish.targets),
            _ => (None, &[]),
        };
        one.into_iter().chain(several.iter().map(|target| target.queue))
    }
}

/// Writes the header of a compacted request, which keeps only messages. Returns the offset at which the caller must
/// fill in the length of its commands.
pub(crate) fn encode_emptied(out: &mut BytesMut) -> usize {
    (0..3).for_each(|_| out.write_u64(0));
    let length_at = out.len();
    out.put_u32_le(0);
    length_at
}

/// Writes an already encoded message for a queue.
pub(crate) fn encode_enqueue(queue: QueueId, message: &[u8], out: &mut BytesMut) {
    out.write_u8(ENQUEUE);
    out.write_u64(queue.get());
    out.write_bytes(message);
}

/// Writes an already encoded message for several queues.
pub(crate) fn encode_put(publish: &Publish, out: &mut BytesMut) {
    out.write_u8(PUT);
    publish.encode(out);
}

pub(crate) fn encode_operation(operation: &Operation, publishes: &[Publish], out: &mut BytesMut) {
    out.write_u8(OPERATION);
    write_value(operation, out);
    out.write_u32(u32::try_from(publishes.len()).unwrap_or(u32::MAX));
    out.reserve(publishes.iter().map(Publish::size).sum());
    publishes.iter().for_each(|publish| publish.encode(out));
}

/// A writer drops its buffer after more than this many bytes were taken from it at once.
const LARGE_BYTES: usize = 1 << 20;

/// Encodes a sequence of commands for a request.
#[derive(Debug, Default)]
pub struct CommandWriter {
    pub(crate) out: BytesMut,
    pub(crate) settled: usize,
}

impl CommandWriter {
    /// Adds a message to a queue, which never refuses it. Its annotations apply only if the queue already has rules.
    pub fn enqueue(&mut self, queue: QueueId, message: &Message) {
        self.out.reserve(message.size() + 32);
        self.head(ENQUEUE, queue);
        self.message(message);
    }

    /// Adds a message to several queues, storing it once. Its annotations apply, and a full queue may refuse it. From
    /// level 9 on.
    pub fn put(&mut self, targets: &[Target], message: &Message) {
        self.out.reserve(message.size() + 32 + 9 * targets.len());
        self.out.write_u8(PUT);
        encode_targets(targets, &mut self.out);
        self.message(message);
    }

    pub(crate) fn operation(&mut self, operation: &Operation, publishes: &[Publish]) {
        encode_operation(operation, publishes, &mut self.out);
    }

    fn message(&mut self, message: &Message) {
        let length_at = self.out.len();
        self.out.put_u32_le(0);
        message::encode(message, &mut self.out);
        let length = u32::try_from(self.out.len() - length_at - 4).unwrap_or(u32::MAX);
        self.out[length_at..length_at + 4].copy_from_slice(&length.to_le_bytes());
    }

    /// Acknowledges `messages`.
    pub fn accept(&mut self, queue: QueueId, messages: &[u64]) {
        self.numbers(ACCEPT, queue, messages);
    }

    /// Requeues messages that consumers on `node` held.
    pub fn requeue(&mut self, queue: QueueId, node: u64, held: &[Unsettled]) {
        self.back(queue, node, held, None);
    }

    /// Requeues messages that `node` has lost, on behalf of the leader of `term`, which is at least 1.
    pub fn take_back(&mut self, queue: QueueId, node: u64, held: &[Unsettled], term: u64) {
        self.back(queue, node, held, Some(term));
    }

    fn back(&mut self, queue: QueueId, node: u64, held: &[Unsettled], term: Option<u64>) {
        for alike in held.chunk_by(|one, next| one.returns == next.returns) {
            self.head(REQUEUE, queue);
            self.out.write_u64(node);
            self.out.write_u32(alike.first().map_or(0, |holding| holding.returns));
            self.out.write_u64(term.unwrap_or(0));
            self.settled += alike.len();
            let messages: Vec<u64> = alike.iter().map(|holding| holding.message).collect();
            Numbers::of(&messages).encode(&mut self.out);
        }
    }

    /// Rejects `messages` without requeueing them.
    pub fn discard(&mut self, queue: QueueId, messages: &[u64]) {
        self.numbers(DISCARD, queue, messages);
    }

    /// Creates the queue if it does not exist yet.
    pub fn create(&mut self, queue: QueueId) {
        self.head(CREATE, queue);
    }

    /// Deletes the queue and its messages.
    pub fn delete(&mut self, queue: QueueId) {
        self.head(DELETE, queue);
    }

    /// Deletes the queue and its messages, if `only` holds when the command is applied.
    pub fn delete_if(&mut self, queue: QueueId, only: DeleteIf) {
        if only == DeleteIf::default() {
            return self.delete(queue);
        }
        self.head(DELETE_IF, queue);
        self.out.write_u8(only.empty.into());
        self.out.write_u64(only.term.unwrap_or(0));
    }

    /// Marks the queue for deletion with its last consumer.
    pub fn passing(&mut self, queue: QueueId) {
        self.head(PASSING, queue);
    }

    /// Marks the queue for deletion with its last consumer, on behalf of the leader of `term`.
    pub fn passing_in(&mut self, queue: QueueId, term: u64) {
        self.head(PASSING_IN, queue);
        self.out.write_u64(term);
    }

    /// Makes the queue count as never having had a consumer, on behalf of the leader of `term`.
    pub fn renew(&mut self, queue: QueueId, term: u64) {
        self.head(RENEW, queue);
        self.out.write_u64(term);
    }

    /// Records that no more queues with numbers up to `upto` will be created.
    pub fn all_made(&mut self, upto: QueueId) {
        self.head(ALL_MADE, upto);
    }

    /// Removes the messages up to `upto`, other than those in `except`.
    pub fn purge(&mut self, queue: QueueId, upto: u64, except: &[u64]) {
        self.head(PURGE, queue);
        self.out.write_u64(upto);
        Numbers::of(except).encode(&mut self.out);
    }

    /// Removes the oldest messages of a log, up to `upto`.
    pub fn trim(&mut self, queue: QueueId, upto: u64) {
        self.head(TRIM, queue);
        self.out.write_u64(upto);
    }

    /// Makes a log number new messages above `upto`.
    pub fn skip(&mut self, queue: QueueId, upto: u64) {
        self.head(SKIP, queue);
        self.out.write_u64(upto);
    }

    /// Returns the number of buffered bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.out.len()
    }

    /// Returns how many messages are settled or requeued by the commands written since the last take. A few bytes can
    /// cover any number of them.
    #[must_use]
    pub fn settled(&self) -> usize {
        self.settled
    }

    /// Whether no command is buffered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// Returns the buffered commands, and leaves the writer empty.
    pub fn take(&mut self) -> Bytes {
        self.take_first(self.out.len())
    }

    /// Takes the commands that were buffered when the length was `bytes`. Later commands stay.
    pub fn take_first(&mut self, bytes: usize) -> Bytes {
        self.settled = 0;
        let taken = self.out.split_to(bytes.min(self.out.len())).freeze();
        // Even an empty remainder would keep the whole allocation alive. A large remainder is not copied: the buffer is
        // released when it is taken.
        if taken.len() > LARGE_BYTES && self.out.len() <= LARGE_BYTES {
            self.out = BytesMut::from(&self.out[..]);
        }
        taken
    }

    fn head(&mut self, kind: u8, queue: QueueId) {
        self.out.write_u8(kind);
        self.out.write_u64(queue.get());
    }

    fn numbers(&mut self, kind: u8, queue: QueueId, numbers: &[u64]) {
        self.settled += numbers.len();
        self.head(kind, queue);
        Numbers::of(numbers).encode(&mut self.out);
    }
}

#[cfg(test)]
mod tests;
