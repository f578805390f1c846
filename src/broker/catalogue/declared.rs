//! What clients declare, and the memory that it takes: docs/decisions/0019-one-budget-of-memory.md. No command goes by that.

use super::{BindingRecord, Catalogue};

/// Bytes that an exchange takes without its name and its bindings, about.
const EXCHANGE_BYTES: usize = 512;
/// Bytes that an empty queue takes without its name, about: here, in its shard, and at the leader of that.
const QUEUE_BYTES: usize = 2048;
/// A name is in the records, in an index, and in a snapshot.
const COPIES_OF_A_NAME: usize = 3;

/// Something that a client has the catalogue keep.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Declared<'a> {
    /// By its name.
    Exchange(&'a str),
    /// By its name.
    Queue(&'a str),
    Binding(&'a BindingRecord),
}

impl Declared<'_> {
    /// The memory that it takes on each node, about, where it shares none.
    pub(crate) fn bytes(self) -> u64 {
        match self {
            Self::Exchange(name) => (EXCHANGE_BYTES + COPIES_OF_A_NAME * name.len()) as u64,
            Self::Queue(name) => (QUEUE_BYTES + COPIES_OF_A_NAME * name.len()) as u64,
            Self::Binding(binding) => binding.own_bytes() + BindingRecord::bytes_of_key(&binding.key),
        }
    }
}

impl Catalogue {
    /// Whether it is there, or all that is counted with it takes less than so many bytes of memory.
    pub(crate) fn has_room_for(&self, host: &str, declared: Declared<'_>, most: u64) -> bool {
        match declared {
            Declared::Exchange(name) => self.named_bytes < most || self.exchange(host, name).is_some(),
            Declared::Queue(name) => self.named_bytes < most || self.queue(host, name).is_some(),
            Declared::Binding(binding) => {
                self.binding_bytes < most
                    || self.records.virtual_hosts.get(host).is_some_and(|content| content.bindings.contains(binding))
            }
        }
    }
}
