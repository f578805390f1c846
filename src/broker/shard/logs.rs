//! Reads logs from any replica of their shard. A replica keeps no state per reader: a reader asks for the messages
//! after an offset, and waits here while there are none.
//!
//! Recent messages are read from a cache, shared by the readers that keep up. The rest are read from the journal by the
//! thread that reads old entries, so that writes never wait for them.

use std::{
    collections::{BTreeSet, HashMap},
    io,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_core::LogPosition;
use ferrymq_queue::{Effect, Effects, Location, OpenedEntry, QueueId, ShardMachine};
use ferrymq_replication::{DiskReader, Group};
use ferrymq_wire::{Malformed, Reader as Fields, Write};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout_at},
};

use super::{
    Replica, ShardState,
    entry_cache::{EntryCache, detached},
    in_turn::read_in_turn,
};

/// The maximum bytes of messages in one answer. A larger message is sent alone.
const BATCH_BYTES: u64 = 256 << 10;
/// The maximum number of messages in one answer.
const BATCH_MESSAGES: usize = 1024;
/// Bytes of entries that are read from the journal for one answer, including messages of other queues. A larger entry
/// may be read alone.
const BATCH_ENTRY_BYTES: usize = 4 << 20;
/// A log no longer counts as being read after this many entries have arrived with no reader waiting.
const UNHEEDED: usize = 256;

/// A request to read a log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogRead {
    pub(crate) queue: QueueId,
    /// The number of the first message to read.
    pub(crate) from: u64,
    /// How long to wait if there is no message.
    pub(crate) wait: Duration,
}

/// Encoded messages of a log, in order. Empty if none arrived in time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LogBatch {
    pub(crate) messages: Vec<(u64, Bytes)>,
}

impl LogBatch {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.messages.iter().map(|(_, bytes)| bytes.len() + 12).sum());
        for (number, bytes) in &self.messages {
            out.write_u64(*number);
            out.write_bytes(bytes);
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut from = Fields::new(bytes);
        let mut messages = Vec::new();
        while !from.is_empty() {
            messages.push((from.u64("number")?, from.bytes("message")?));
        }
        Ok(Self { messages })
    }
}

/// The messages that a read will return, located but not read yet. Empty if none arrived in time.
#[derive(Debug, Default)]
pub(crate) struct LogFound {
    places: Vec<(u64, Location)>,
    /// The leading messages that are cached.
    in_memory: LogBatch,
}

impl LogFound {
    /// Drops the messages in memory. They will be read from the journal.
    pub(crate) fn let_go(&mut self) {
        self.in_memory = LogBatch::default();
    }
}

/// Logs that are being read from this replica.
#[derive(Debug, Default)]
pub(super) struct Logs {
    /// Logs that are read.
    tails: HashMap<QueueId, Tail>,
    /// The logs in `tails` that the shard has not created yet. Deleting such a log produces no effect.
    unmade: BTreeSet<QueueId>,
    /// The latest entries of the logs that are being read.
    recent: EntryCache,
}

/// The end of a log that is read.
#[derive(Debug, Default)]
struct Tail {
    /// Signals each change of the log.
    changes: watch::Sender<()>,
    /// The number of entries that have arrived since a reader last waited.
    unheeded: usize,
}

impl Logs {
    /// Returns a receiver that signals each change of a log, and closes when the log is no longer tracked. `None` if
    /// the log is deleted.
    fn changes(&mut self, queue: QueueId, machine: &ShardMachine) -> Option<watch::Receiver<()>> {
        if machine.is_gone(queue) {
            return None;
        }
        if machine.queue(queue).is_none() {
            self.unmade.insert(queue);
        }
        let tail = self.tails.entry(queue).or_default();
        tail.unheeded = 0;
        Some(tail.changes.subscribe())
    }

    /// Handles an applied entry.
    pub(super) fn follow(&mut self, entry: u64, command: &Bytes, effects: &Effects, machine: &ShardMachine) {
        if self.tails.is_empty() {
            return;
        }
        self.recent.forget(&effects.freed);
        for effect in &effects.happened {
            if let Effect::Deleted { queue } = effect {
                self.tails.remove(queue);
            }
            let Effect::Enqueued { queue, .. } = *effect else { continue };
            let Some(tail) = self.tails.get_mut(&queue) else { continue };
            if tail.changes.receiver_count() == 0 {
                tail.unheeded += 1;
                if tail.unheeded > UNHEEDED {
                    self.tails.remove(&queue);
                    continue;
                }
            }
            tail.changes.send_replace(());
            if machine.needs(entry) && !self.recent.has(entry) {
                self.recent.insert(entry, detached(command.clone()));
            }
        }
        self.unmade.retain(|queue| {
            if machine.is_gone(*queue) {
                self.tails.remove(queue);
                return false;
            }
            machine.queue(*queue).is_none()
        });
        if self.tails.is_empty() {
            self.recent = EntryCache::default();
        }
    }

    /// Evicts a large entry that nobody reads.
    pub(super) fn shrink(&mut self) {
        self.recent.shrink();
    }

    /// Resets after the state was replaced, as any log may be gone. Waiting readers get an empty answer and retry.
    pub(super) fn restored(&mut self) {
        *self = Self::default();
    }
}

impl ShardState {
    /// Returns the number of the message at a position of a log. Returns `None` if this replica does not lead, as it
    /// may then lack confirmed messages, or if it has lost a page.
    pub(crate) fn find_in_log(&self, queue: QueueId, position: LogPosition) -> Option<u64> {
        if !self.is_leading() {
            return None;
        }
        let Some(queue) = self.machine().queue(queue) else { return Some(1) };
        let found = match position {
            LogPosition::First => queue.first(),
            LogPosition::Last => queue.last_run(),
            LogPosition::Next => queue.last() + 1,
            // Numbers count from 1, offsets from 0.
            LogPosition::Offset(offset) => offset.saturating_add(1).clamp(queue.first(), queue.last() + 1),
            LogPosition::Time(time) => queue.at_time(time),
        };
        self.machine().pages().is_none_or(|pages| !pages.is_broken()).then_some(found)
    }

    pub(super) fn changes_of_log(&mut self, queue: QueueId) -> Option<watch::Receiver<()>> {
        let (machine, logs) = self.machine_and_logs();
        logs.changes(queue, machine)
    }

    /// Locates the messages for a read, if any, and fetches those that are cached.
    fn look(&mut self, read: &LogRead) -> LogFound {
        let (machine, logs) = self.machine_and_logs();
        let places = machine.queue(read.queue).map(|queue| queue.places_from(read.from, BATCH_MESSAGES, BATCH_BYTES));
        let places = places.unwrap_or_default();
        let in_memory = places
            .iter()
            .map_while(|(number, place)| Some((*number, logs.recent.message(machine, read.queue, *place)?)));
        let messages = in_memory.collect();
        LogFound { places, in_memory: LogBatch { messages } }
    }
}

impl Replica {
    /// Reads messages of a log that this replica has applied.
    pub(crate) async fn read_log(&self, reader: &DiskReader, read: &LogRead) -> LogBatch {
        let found = self.until_found(read).await;
        self.read_found(reader, read.queue, found, None).await.unwrap_or_default()
    }

    /// Waits for messages of a log as a read does, and reads none of them from the journal.
    pub(crate) async fn until_found(&self, read: &LogRead) -> LogFound {
        let until = Instant::now() + read.wait;
        let changes = self.group.machine().changes_of_log(read.queue);
        let Some(mut changes) = changes else {
            // Do not answer at once: a reader retries without a pause for as long as its catalogue has the log.
            sleep_until(until).await;
            return LogFound::default();
        };
        loop {
            changes.borrow_and_update();
            let found = self.group.machine().look(read);
            if !found.places.is_empty() {
                return found;
            }
            let changed = timeout_at(until, changes.changed()).await;
            // If the log was deleted, the reader learns that from the catalogue.
            if !matches!(changed, Ok(Ok(()))) || self.group.machine().machine().queue(read.queue).is_none() {
                return LogFound::default();
            }
        }
    }

    /// Returns the size of the messages in `found`, if it may exceed that of a normal answer. If they are not cached,
    /// all of the log's messages in the same entries count, as it is unknown which of them are large.
    pub(crate) fn bytes_if_large(&self, queue: QueueId, found: &LogFound) -> Option<u64> {
        let bytes: u64 = if found.in_memory.messages.is_empty() {
            let (first, last) = (found.places.first()?.0, found.places.last()?.1.entry);
            let state = self.group.machine();
            let entries = state.machine().queue(queue)?.entries_from(first);
            entries.take_while(|(entry, _)| *entry <= last).map(|(_, bytes)| bytes).sum()
        } else {
            found.in_memory.messages.iter().map(|(_, bytes)| bytes.len() as u64).sum()
        };
        (bytes > BATCH_BYTES).then_some(bytes)
    }

    /// Reads the messages in `found`. Returns `None` if that needs a journal read which has not begun by `begin_by`.
    pub(crate) async fn read_found(
        &self,
        reader: &DiskReader,
        queue: QueueId,
        found: LogFound,
        begin_by: Option<Instant>,
    ) -> Option<LogBatch> {
        let LogFound { places, in_memory } = found;
        if places.is_empty() || !in_memory.messages.is_empty() {
            return Some(in_memory);
        }
        let group = self.group.clone();
        read_in_turn(reader, begin_by, move || read_places(&group, queue, &places)).await
    }
}

/// Reads messages from the journal.
fn read_places(group: &Group<ShardState>, queue: QueueId, places: &[(u64, Location)]) -> LogBatch {
    take_from(queue, places, |entry| {
        let bytes = group.command(entry)?;
        // Open the entry outside the lock, so that applying entries does not wait.
        let left_out = group.machine().machine().left_out(entry).ok_or(io::ErrorKind::NotFound)?.to_vec();
        Ok((bytes.len(), OpenedEntry::new(bytes, &left_out)))
    })
}

/// Extracts messages from entries; `open` returns an entry's size and content. An entry that was trimmed meanwhile is
/// skipped. An unreadable entry ends the batch, so that the reader gets its messages when it continues at another
/// replica.
fn take_from(
    queue: QueueId,
    places: &[(u64, Location)],
    open: impl Fn(u64) -> io::Result<(usize, OpenedEntry)>,
) -> LogBatch {
    let mut messages = Vec::with_capacity(places.len());
    let mut read = 0;
    for of_entry in places.chunk_by(|(_, one), (_, next)| one.entry == next.entry) {
        let Some((_, Location { entry, .. })) = of_entry.first() else { continue };
        if read > BATCH_ENTRY_BYTES && !messages.is_empty() {
            break;
        }
        let (bytes, opened) = match open(*entry) {
            Ok(opened) => opened,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(_) => break,
        };
        read += bytes;
        for (number, place) in of_entry {
            // An emptied message has been removed meanwhile.
            let message = opened.message(queue, place.ordinal).filter(|message| !message.is_empty());
            messages.extend(message.map(|message| (*number, message.clone())));
        }
    }
    LogBatch { messages }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::{ExchangeName, Message, Properties, RoutingKey};
    use ferrymq_queue::{CommandWriter, EntryMetadata, Request, encode_request};

    use super::*;

    const LOG: QueueId = QueueId::MIN;

    fn apply(logs: &mut Logs, machine: &mut ShardMachine, entry: u64, write: impl FnOnce(&mut CommandWriter)) {
        let (mut writer, mut out) = (CommandWriter::default(), BytesMut::new());
        write(&mut writer);
        encode_request(&Request { node: 1, session: 1, sequence: entry, commands: writer.take() }, &mut out);
        let (command, mut effects) = (out.freeze(), Effects::default());
        machine.apply(EntryMetadata { entry, term: 1, time: 1 }, command.clone(), &mut effects);
        logs.follow(entry, &command, &effects, machine);
    }

    #[test]
    fn a_log_that_is_deleted_is_forgotten_whether_it_was_made_or_not() {
        for is_made in [true, false] {
            let (mut logs, mut machine) = (Logs::default(), ShardMachine::new(None));
            let changes = logs.changes(LOG, &machine).unwrap();
            let made = if is_made { LOG } else { QueueId::new(2).unwrap() };
            apply(&mut logs, &mut machine, 1, |commands| commands.create(made));
            assert!(changes.has_changed().is_ok(), "it is still waited for");
            apply(&mut logs, &mut machine, 2, |commands| commands.delete(LOG));
            assert!(changes.has_changed().is_err(), "nobody waits for it any more");
            assert!(logs.changes(LOG, &machine).is_none());
            assert!(logs.tails.is_empty() && logs.unmade.is_empty());
        }
    }

    #[test]
    fn no_log_is_remembered_of_a_state_that_was_replaced() {
        let mut logs = Logs::default();
        let changes = logs.changes(LOG, &ShardMachine::new(None)).unwrap();
        logs.restored();
        assert!(changes.has_changed().is_err() && logs.tails.is_empty());
    }

    #[test]
    fn a_reader_misses_nothing_of_an_entry_that_cannot_be_read() {
        let message = Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body: Bytes::new(),
            annotations: None,
        };
        let places = [1, 2, 3].map(|entry| (entry, Location { entry, ordinal: 0 }));
        let read = |second: io::ErrorKind| {
            let batch = take_from(QueueId::MIN, &places, |entry| {
                let mut commands = CommandWriter::default();
                commands.enqueue(QueueId::MIN, &message);
                if entry == 2 { Err(second.into()) } else { Ok((1, OpenedEntry::of_request(commands.take()))) }
            });
            batch.messages.into_iter().map(|(number, _)| number).collect::<Vec<_>>()
        };
        assert_eq!(read(io::ErrorKind::NotFound), [1, 3], "it was trimmed");
        assert_eq!(read(io::ErrorKind::Other), [1]);
    }

    #[test]
    fn a_batch_is_read_as_it_was_written() {
        let batch = LogBatch { messages: vec![(7, Bytes::from_static(b"seven")), (9, Bytes::new())] };
        assert_eq!(LogBatch::decode(batch.encode()), Ok(batch));
        assert!(LogBatch::decode(Bytes::from_static(&[1, 2])).is_err());
    }

    #[test]
    fn a_small_entry_of_a_log_that_is_read_keeps_nothing_of_what_it_came_with() {
        let message = Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body: Bytes::from_static(b"small"),
            annotations: None,
        };
        let (mut logs, mut machine) = (Logs::default(), ShardMachine::new(None));
        let _changes = logs.changes(LOG, &machine).unwrap();
        let (mut writer, mut buffer) = (CommandWriter::default(), BytesMut::with_capacity(64 << 10));
        writer.create(LOG);
        writer.enqueue(LOG, &message);
        encode_request(&Request { node: 1, session: 1, sequence: 1, commands: writer.take() }, &mut buffer);
        let (command, mut effects) = (buffer.freeze(), Effects::default());
        machine.apply(EntryMetadata { entry: 1, term: 1, time: 1 }, command.clone(), &mut effects);
        logs.follow(1, &command, &effects, &machine);
        drop(effects);
        assert!(logs.recent.message(&machine, LOG, Location { entry: 1, ordinal: 0 }).is_some());
        assert!(command.is_unique());
    }
}
