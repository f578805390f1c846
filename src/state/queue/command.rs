//! What is replicated, as bytes. These are on disks: numbers never change their meaning.
//!
//! An entry of a shard's log is a list of [`Request`]s, one after the other as they came in from the nodes. The leader puts
//! them together without reading them; [`ShardMachine::apply`](crate::ShardMachine::apply) does, on every replica.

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
/// From level 9 on, and the last that this version knows. Whoever writes a new one asks for the cluster's level first.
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

/// Puts a request at the end of an entry.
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

/// What must hold for a queue to be deleted. It is looked at when the shard applies the command, and nothing comes between.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeleteIf {
    /// There is no message in it, nor held by a consumer, nor prepared for it by a transaction.
    pub empty: bool,
    /// The leader that was asked leads still: its term. Only that one knows who consumes, and whether anybody still waits.
    pub term: Option<u64>,
}

pub(crate) fn queue_id(from: &mut Reader) -> Result<QueueId, Malformed> {
    QueueId::new(from.u64("queue")?).ok_or(Malformed::Unknown { field: "queue", value: 0 })
}

/// One command, as it is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Command {
    /// A message for a queue, which is made where it is not there yet. Into one that is gone nothing comes.
    Enqueue {
        /// The queue.
        queue: QueueId,
        /// The message, encoded.
        message: Bytes,
    },
    /// These messages are done.
    Accept {
        /// The queue.
        queue: QueueId,
        /// Their numbers.
        messages: Numbers,
    },
    /// These messages go back to their places.
    Requeue {
        /// The queue.
        queue: QueueId,
        /// The node whose consumers held them.
        node: u64,
        /// How often they had come back when they were handed out.
        returns: u32,
        /// Where the leader of a shard says that the node has lost them: its term. A later leader knows by itself who
        /// holds what, so this has an effect in that term only.
        term: Option<u64>,
        /// Their numbers.
        messages: Numbers,
    },
    /// These messages are not wanted.
    Discard {
        /// The queue.
        queue: QueueId,
        /// Their numbers.
        messages: Numbers,
    },
    /// The queue is to be there.
    Create {
        /// The queue.
        queue: QueueId,
    },
    /// The queue and its messages go, for good.
    Delete {
        /// The queue.
        queue: QueueId,
        /// What must hold; else nothing happens.
        only: DeleteIf,
    },
    /// The queue is to go with its last consumer, of which there is one now.
    Passing {
        /// The queue.
        queue: QueueId,
        /// Where a leader says so: its term. In another one this has no effect, as the consumer may have been refused long ago.
        term: Option<u64>,
    },
    /// The queue was declared again after its last consumer was lost: it is as one that has had none.
    Renew {
        /// The queue.
        queue: QueueId,
        /// That of the leader that saw no consumer, and lets nobody begin. In another term this has no effect.
        term: u64,
    },
    /// Of the queues up to this number all were made that ever will be: those that are not there are gone.
    AllMade {
        /// The last of them.
        upto: QueueId,
    },
    /// Messages up to a number go, but for some.
    Purge {
        /// The queue.
        queue: QueueId,
        /// The last that goes.
        upto: u64,
        /// Those that stay.
        except: Numbers,
    },
    /// The oldest messages of a log go, up to a number.
    Trim {
        /// The log.
        queue: QueueId,
        /// The last that goes.
        upto: u64,
    },
    /// A log, which is made where it is not there yet, gives no new message a number up to this one. What it has stays.
    Skip {
        /// The log.
        queue: QueueId,
        /// The last number that is left out; it is brought into [`SKIPPED_TO`](crate::SKIPPED_TO).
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
        // One that cannot be read has a variant or an attribute of a newer version.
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

/// Puts the head of a request of which only messages are left, without the length of its commands; gives where that is to
/// be put.
pub(crate) fn encode_emptied(out: &mut BytesMut) -> usize {
    (0..3).for_each(|_| out.write_u64(0));
    let length_at = out.len();
    out.put_u32_le(0);
    length_at
}

/// Puts a message, encoded already, for a queue.
pub(crate) fn encode_enqueue(queue: QueueId, message: &[u8], out: &mut BytesMut) {
    out.write_u8(ENQUEUE);
    out.write_u64(queue.get());
    out.write_bytes(message);
}

/// Puts a message, encoded already, for several queues.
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

/// A writer does not keep the buffer from which more than so many bytes were taken at once.
const LARGE_BYTES: usize = 1 << 20;

/// Puts commands one after the other into a request's bytes.
#[derive(Debug, Default)]
pub struct CommandWriter {
    pub(crate) out: BytesMut,
    pub(crate) settled: usize,
}

impl CommandWriter {
    /// A message for a queue, which never refuses it. Its annotations count only where the queue has rules already.
    pub fn enqueue(&mut self, queue: QueueId, message: &Message) {
        self.out.reserve(message.size() + 32);
        self.head(ENQUEUE, queue);
        self.message(message);
    }

    /// A message for several queues, stored once. Its annotations count, and a full queue may refuse it. From level 9 on.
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

    /// These messages are done.
    pub fn accept(&mut self, queue: QueueId, messages: &[u64]) {
        self.numbers(ACCEPT, queue, messages);
    }

    /// These messages, which consumers of this node held, go back to their places.
    pub fn requeue(&mut self, queue: QueueId, node: u64, held: &[Unsettled]) {
        self.back(queue, node, held, None);
    }

    /// These messages, which a node has lost, go back to their places: so says the leader of a term, from 1.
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

    /// These messages are not wanted.
    pub fn discard(&mut self, queue: QueueId, messages: &[u64]) {
        self.numbers(DISCARD, queue, messages);
    }

    /// The queue is to be there.
    pub fn create(&mut self, queue: QueueId) {
        self.head(CREATE, queue);
    }

    /// The queue and its messages go.
    pub fn delete(&mut self, queue: QueueId) {
        self.head(DELETE, queue);
    }

    /// The queue and its messages go, if this holds then.
    pub fn delete_if(&mut self, queue: QueueId, only: DeleteIf) {
        if only == DeleteIf::default() {
            return self.delete(queue);
        }
        self.head(DELETE_IF, queue);
        self.out.write_u8(only.empty.into());
        self.out.write_u64(only.term.unwrap_or(0));
    }

    /// The queue is to go with its last consumer.
    pub fn passing(&mut self, queue: QueueId) {
        self.head(PASSING, queue);
    }

    /// The queue is to go with its last consumer: so says the leader of a term.
    pub fn passing_in(&mut self, queue: QueueId, term: u64) {
        self.head(PASSING_IN, queue);
        self.out.write_u64(term);
    }

    /// The queue is as one that has had no consumer: so says the leader of a term.
    pub fn renew(&mut self, queue: QueueId, term: u64) {
        self.head(RENEW, queue);
        self.out.write_u64(term);
    }

    /// Of the queues up to this number all were made that ever will be.
    pub fn all_made(&mut self, upto: QueueId) {
        self.head(ALL_MADE, upto);
    }

    /// Messages up to this number go, but for these.
    pub fn purge(&mut self, queue: QueueId, upto: u64, except: &[u64]) {
        self.head(PURGE, queue);
        self.out.write_u64(upto);
        Numbers::of(except).encode(&mut self.out);
    }

    /// The oldest messages of a log go, up to this number.
    pub fn trim(&mut self, queue: QueueId, upto: u64) {
        self.head(TRIM, queue);
        self.out.write_u64(upto);
    }

    /// A log gives no new message a number up to this one.
    pub fn skip(&mut self, queue: QueueId, upto: u64) {
        self.head(SKIP, queue);
        self.out.write_u64(upto);
    }

    /// Bytes so far.
    #[must_use]
    pub fn len(&self) -> usize {
        self.out.len()
    }

    /// Messages that are settled or go back by what was put since commands were taken last. A few bytes may be for any number.
    #[must_use]
    pub fn settled(&self) -> usize {
        self.settled
    }

    /// Nothing was put.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// The commands so far; the writer is empty again.
    pub fn take(&mut self) -> Bytes {
        self.take_first(self.out.len())
    }

    /// The commands that were there when there were so many bytes; those that came since stay.
    pub fn take_first(&mut self, bytes: usize) -> Bytes {
        self.settled = 0;
        let taken = self.out.split_to(bytes.min(self.out.len())).freeze();
        // The rest would keep all of that memory for good, even an empty one. A large rest is not copied: the buffer goes with it.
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
