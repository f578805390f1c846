//! Reads the messages of a batch from the entry cache, or else from the log in turns with consumers.

use bytes::Bytes;
use ferrymq_queue::{Batch, OpenedEntry};

use super::{Forwarder, shared::Warning};
use crate::shard::replica::read_ahead;

/// Entries that are asked for in one turn of the reader, which ends after about 1 MiB.
const ENTRIES_A_TURN: usize = 256;
/// Turns after which a batch goes on with what it has. Delayed messages may each lie in another large entry.
const TURNS: usize = 32;

impl Forwarder {
    /// Supplies a batch with its messages. Returns `None` if the disk has failed, which stops the node.
    pub(super) async fn read<K>(&self, batch: &mut Batch<K>) -> Option<()> {
        for _ in 0..TURNS {
            let entries: Vec<u64> = batch.wanted().take(ENTRIES_A_TURN).collect();
            if entries.is_empty() {
                break;
            }
            for (entry, bytes) in self.first_of(entries).await? {
                batch.supply(entry, &bytes.and_then(|bytes| self.open(entry, bytes)).unwrap_or_default());
            }
        }
        Some(())
    }

    /// Returns a prefix of `entries`: those that are cached, or else what one turn of the reader gets.
    async fn first_of(&self, entries: Vec<u64>) -> Option<Vec<(u64, Option<Bytes>)>> {
        let group = self.replica.group.clone();
        let cached: Vec<_> = {
            let state = group.machine();
            entries.iter().map_while(|&entry| state.cached_entry(entry).map(|bytes| (entry, Some(bytes)))).collect()
        };
        if !cached.is_empty() {
            return Some(cached);
        }
        self.node.reader.read_in_turn(move || read_ahead(group.id(), entries, |entry| group.command(entry))).await?
    }

    /// Opens an entry without keeping the shard locked meanwhile.
    fn open(&self, entry: u64, bytes: Bytes) -> Option<OpenedEntry> {
        let left_out = self.replica.group.machine().machine().left_out(entry)?.to_vec();
        Some(OpenedEntry::new(bytes, &left_out))
    }

    /// This also happens if a command of an earlier leader has freed the messages since they were listed.
    pub(super) fn warn_of_unreadable(&self) {
        if self.node.forwarding.may_warn(Warning::Unreadable) {
            tracing::warn!(
                shard = self.shard,
                "dead letters or delayed messages were not found in the log, and are tried again unless they have left \
                 meanwhile; if this repeats, restart this broker so that another mirror leads"
            );
        }
    }
}
