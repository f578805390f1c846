//! Applies each node's requests once, and in order.

use std::collections::BTreeMap;

use bytes::BytesMut;
use ferrymq_wire::{Fields, Malformed, Write};

/// The last applied request of each node. There is one record per node: a new run replaces that of the earlier run.
#[derive(Debug, Default, Clone)]
pub(crate) struct Deduplication {
    nodes: BTreeMap<u64, Run>,
}

#[derive(Debug, Clone, Copy)]
struct Run {
    session: u64,
    last: u64,
}

/// What to do with a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Apply it.
    Take,
    /// It was already applied.
    Taken,
    /// The request with this sequence must be applied first.
    Wanted(u64),
    /// This later run of its node is known, so requests of earlier runs are no longer applied.
    Earlier(u64),
}

impl Deduplication {
    /// Decides what to do with a request. If it should be applied, records it as applied.
    pub(crate) fn turn(&mut self, node: u64, session: u64, sequence: u64) -> Turn {
        let run = self.nodes.entry(node).or_insert(Run { session, last: 0 });
        // Runs are numbered by start time. A request with a lower number is usually left over from a run that has
        // ended. But if a volume was restored and the clock is behind, that run is live, and the sender must not be
        // told that the request was applied.
        if session > run.session {
            *run = Run { session, last: 0 };
        } else if session < run.session {
            return Turn::Earlier(run.session);
        }
        if sequence <= run.last {
            Turn::Taken
        } else if sequence == run.last + 1 {
            run.last = sequence;
            Turn::Take
        } else {
            Turn::Wanted(run.last + 1)
        }
    }

    pub(crate) fn save(&self, out: &mut BytesMut) {
        out.write_u32(u32::try_from(self.nodes.len()).unwrap_or(u32::MAX));
        for (node, run) in &self.nodes {
            out.write_u64(*node);
            out.write_u64(run.session);
            out.write_u64(run.last);
        }
    }

    pub(crate) fn restore(from: &mut impl Fields) -> Result<Self, Malformed> {
        let mut nodes = BTreeMap::new();
        for _ in 0..from.u32("nodes")? {
            let node = from.u64("node")?;
            nodes.insert(node, Run { session: from.u64("session")?, last: from.u64("last")? });
        }
        Ok(Self { nodes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_taken_once_and_in_order() {
        let mut deduplication = Deduplication::default();
        assert_eq!(deduplication.turn(1, 10, 1), Turn::Take);
        assert_eq!(deduplication.turn(1, 10, 1), Turn::Taken);
        assert_eq!(deduplication.turn(1, 10, 3), Turn::Wanted(2));
        assert_eq!(deduplication.turn(1, 10, 2), Turn::Take);
        assert_eq!(deduplication.turn(2, 10, 1), Turn::Take);
    }

    #[test]
    fn a_new_run_begins_anew_and_ends_the_earlier_one() {
        let mut deduplication = Deduplication::default();
        assert_eq!(deduplication.turn(1, 10, 1), Turn::Take);
        assert_eq!(deduplication.turn(1, 11, 1), Turn::Take);
        assert_eq!(deduplication.turn(1, 10, 2), Turn::Earlier(11));
        assert_eq!(deduplication.turn(1, 11, 2), Turn::Take);
    }
}
