//! Tracks deleted queues, so that no message is ever stored in them again, whatever its source and however late it
//! arrives.

use std::collections::BTreeSet;

use bytes::BytesMut;
use ferrymq_wire::{Fields, Malformed, Write};

use crate::QueueId;

/// The deleted queues of a shard. Queue numbers are never reused, so one watermark covers all but the last few.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Gone {
    /// Every queue up to this number either exists or was deleted.
    upto: u64,
    /// The deleted queues above `upto`.
    beyond: BTreeSet<QueueId>,
}

impl Gone {
    /// Whether a missing queue was deleted, as opposed to not created yet.
    pub(crate) fn has(&self, queue: QueueId) -> bool {
        queue.get() <= self.upto || self.beyond.contains(&queue)
    }

    pub(crate) fn add(&mut self, queue: QueueId) {
        if queue.get() > self.upto {
            self.beyond.insert(queue);
        }
    }

    /// Records that no more queues with numbers up to `upto` will be created.
    pub(crate) fn all_made(&mut self, upto: QueueId) {
        self.upto = self.upto.max(upto.get());
        self.beyond.retain(|queue| queue.get() > self.upto);
    }

    /// Returns how many deleted queues are remembered individually.
    pub(crate) fn singly(&self) -> usize {
        self.beyond.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.upto == 0 && self.beyond.is_empty()
    }

    pub(crate) fn save(&self, out: &mut BytesMut) {
        out.write_u64(self.upto);
        save_queues(&self.beyond, out);
    }

    pub(crate) fn restore(from: &mut impl Fields) -> Result<Self, Malformed> {
        Ok(Self { upto: from.u64("queues that were made")?, beyond: restore_queues(from)? })
    }
}

pub(crate) fn save_queues(queues: &BTreeSet<QueueId>, out: &mut BytesMut) {
    out.write_u64(queues.len() as u64);
    queues.iter().for_each(|queue| out.write_u64(queue.get()));
}

pub(crate) fn restore_queues(from: &mut impl Fields) -> Result<BTreeSet<QueueId>, Malformed> {
    let count = from.u64("queues")?;
    let queue = |id| QueueId::new(id).ok_or(Malformed::Unknown { field: "queue", value: id });
    (0..count).map(|_| queue(from.u64("queue")?)).collect()
}
