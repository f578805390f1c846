//! One message for several queues of a shard: its body is stored once.

use bytes::{Bytes, BytesMut};
use ferrymq_core::Message;
use ferrymq_wire::{Malformed, Reader, Write};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::{QueueId, command::queue_id, message::encoded};

/// A queue that a message was routed to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Target {
    /// The queue.
    pub queue: QueueId,
    /// It is the internal queue of a delayed exchange: the message waits there for its delay, and is routed again.
    pub is_delayed: bool,
}

impl From<QueueId> for Target {
    fn from(queue: QueueId) -> Self {
        Self { queue, is_delayed: false }
    }
}

/// An encoded message, and its queues in one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publish {
    /// Most messages have one, and every replica decodes it.
    pub(crate) targets: SmallVec<[Target; 1]>,
    pub(crate) message: Bytes,
}

impl Publish {
    /// Encodes a message for these queues.
    #[must_use]
    pub fn new(targets: impl IntoIterator<Item = Target>, message: &Message) -> Self {
        Self { targets: targets.into_iter().collect(), message: encoded(message) }
    }

    /// Returns the same message for other queues, without copying it.
    #[must_use]
    pub fn with_targets(&self, targets: Vec<Target>) -> Self {
        Self { targets: targets.into(), message: self.message.clone() }
    }

    /// Returns the bytes that it takes in a command.
    #[must_use]
    pub fn size(&self) -> usize {
        8 + 9 * self.targets.len() + self.message.len()
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        encode_targets(&self.targets, out);
        out.write_bytes(&self.message);
    }

    pub(crate) fn decode(from: &mut Reader) -> Result<Self, Malformed> {
        let mut targets = SmallVec::<[Target; 1]>::new();
        for _ in 0..from.u32("targets")? {
            targets.push(Target { queue: queue_id(from)?, is_delayed: from.u8("is delayed")? > 0 });
        }
        // Compaction relies on one ordinal for each queue.
        targets.sort_unstable();
        targets.dedup_by_key(|target| target.queue);
        Ok(Self { targets, message: from.bytes("message")? })
    }
}

pub(crate) fn encode_targets(targets: &[Target], out: &mut BytesMut) {
    out.write_u32(u32::try_from(targets.len()).unwrap_or(u32::MAX));
    for target in targets {
        out.write_u64(target.queue.get());
        out.write_u8(target.is_delayed.into());
    }
}
