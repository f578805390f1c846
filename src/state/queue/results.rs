//! Results of commands. They are replicated: a refused publish that is sent again must not turn into a confirm.

use std::collections::BTreeMap;

use ferrymq_wire::{Fields, Malformed};
use serde::{Deserialize, Serialize};

use crate::{
    Numbers, QueueId, Receipt, Request, TransactionId, TransactionState,
    saved::Pieces,
    values::{restore_list, save_list},
};

/// How many of a node's latest requests a shard remembers results for. A node must therefore not send request `n +
/// RESULT_WINDOW` before it has the outcome of request `n`.
pub const RESULT_WINDOW: u64 = 4;

/// A command result other than plain success. It is stored by position: new variants come last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandResult {
    /// A full queue has refused publishes. A request has one of these for each such queue.
    Full {
        /// The queue.
        queue: QueueId,
        /// Which of the request's publishes to it, ascending from 0, as [`OpenedEntry::of_request`](crate::OpenedEntry::of_request)
        /// counts them.
        ordinals: Numbers,
    },
    /// The answer to forwarded messages.
    Forwarded(Receipt),
    /// The answer to a command of a transaction. They come in the order of the commands.
    Transaction {
        /// The transaction.
        id: TransactionId,
        /// Its state after the command.
        state: TransactionState,
    },
}

/// Results by node and sequence, for the requests that have any.
#[derive(Debug, Default, Clone)]
pub(crate) struct Results(BTreeMap<u64, BTreeMap<u64, Vec<CommandResult>>>);

impl Results {
    /// Records the results of an applied request.
    pub(crate) fn record(&mut self, request: &Request, results: &[CommandResult]) {
        if let Some(known) = self.0.get_mut(&request.node) {
            // A new run starts at sequence 1, as does every node in a replacement shard. That clears all of the node's
            // results.
            let window = request.sequence.saturating_sub(RESULT_WINDOW - 1)..request.sequence;
            known.retain(|sequence, _| window.contains(sequence));
            if known.is_empty() {
                self.0.remove(&request.node);
            }
        }
        if !results.is_empty() {
            self.0.entry(request.node).or_default().insert(request.sequence, results.to_vec());
        }
    }

    /// Returns the results of a request that was applied earlier.
    pub(crate) fn of(&self, request: &Request) -> Vec<CommandResult> {
        self.0.get(&request.node).and_then(|known| known.get(&request.sequence)).cloned().unwrap_or_default()
    }

    pub(crate) fn save<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        save_list(self.0.iter(), out)
    }

    pub(crate) fn restore(from: &mut impl Fields) -> Result<Self, Malformed> {
        restore_list(from, "results").map(Self)
    }
}
