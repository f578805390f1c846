//! Which queues are gone: no message is ever put into them again, wherever it comes from and however late.

use std::collections::BTreeSet;

use bytes::BytesMut;
use ferrymq_wire::{Fields, Malformed, Write};

use crate::QueueId;

/// Queues of a shard that are gone. Their numbers are never used again, so that all but the last few can be told by one.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Gone {
    /// Every queue up to this number is there, or is gone.
    upto: u64,
    /// Those that are gone beyond it.
    beyond: BTreeSet<QueueId>,
}

impl Gone {
    /// Whether a queue that is not there is gone, and not only to be made yet.
    pub(crate) fn has(&self, queue: QueueId) -> bool {
        queue.get() <= self.upto || self.beyond.contains(&queue)
    }

    pub(crate) fn add(&mut self, queue: QueueId) {
        if queue.get() > self.upto {
            self.beyond.insert(queue);
        }
    }

    /// All queues up to this number were made that ever will be.
    pub(crate) fn all_made(&mut self, upto: QueueId) {
        self.upto = self.upto.max(upto.get());
        self.beyond.retain(|queue| queue.get() > self.upto);
    }

    /// How many are remembered one by one.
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
