//! What is promised to those who read a log: every message from their offset on, each at the place that it has for all.

use std::collections::BTreeMap;

use super::{Broken, MessageId};

/// What was read of logs.
#[derive(Debug, Default)]
pub(super) struct Reading {
    /// The offset that a reader gets next.
    next: BTreeMap<u64, u64>,
    /// What is at an offset of a log.
    there: BTreeMap<(u32, u64), MessageId>,
}

impl Reading {
    /// A reader begins at this offset.
    pub(super) fn begin(&mut self, reader: u64, from: u64) {
        self.next.insert(reader, from);
    }

    /// A reader got what is at this offset. From a log that lets go of its oldest messages, some may be passed over.
    pub(super) fn read(
        &mut self,
        (queue, offset): (u32, u64),
        message: MessageId,
        reader: u64,
        lets_go: bool,
    ) -> Vec<Broken> {
        let mut broken = Vec::new();
        let expected = self.next.insert(reader, offset + 1).unwrap_or(offset);
        if offset < expected || (offset > expected && !lets_go) {
            broken.push(Broken::Skipped { queue, message, expected, offset });
        }
        let there = *self.there.entry((queue, offset)).or_insert(message);
        if there != message {
            broken.push(Broken::Replaced { queue, message, before: there });
        }
        broken
    }
}
