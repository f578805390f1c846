//! Dead letters and delayed messages on their way to other queues, exactly once: docs/decisions/0063.
//!
//! ```text
//!   source shard                                                   target shard
//!   schedule of its origin ── Route ──> flow to a queue ── Forward ──> guard ──> queue
//!            ^                               │ Complete  <── Receipt ────┘
//!            └──── at-least-once, refused ───┘
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `letter.rs` | a message that waits to be forwarded, and the schedule of such messages |
//! | `flow.rs` | the ordered flow to one queue, and the guard that deduplicates its messages |
//! | `epochs.rs` | earlier dead-letter exchanges and keys, which routed messages still use |
//! | `batch.rs` | a batch of messages that the leader reads, routes and sends |

pub(crate) mod batch;
pub(crate) mod epochs;
pub(crate) mod flow;
pub(crate) mod letter;

use std::{collections::BTreeMap, mem, sync::Arc};

use ferrymq_pages::{At, PageStore, Table};
use ferrymq_wire::{Fields, Malformed, Write};

use self::{
    epochs::Epochs,
    letter::{Letter, Schedule},
};
use crate::{
    Flow, QueueConfig, QueueId,
    entries::Entries,
    rules::Amount,
    saved::Pieces,
    values::{ensure, read_extended, read_value, restore_rows, save_rows, write_value},
};

/// No shard reaches this sequence. A snapshot that claims less leaves room to count on without overflow.
const MAX_SEQUENCE: u64 = 1 << 62;
/// This is more than a shard can use for long, so its sequence does not run ahead of the time.
const SEQUENCES_PER_MILLISECOND: u64 = 1 << 14;

/// A queue that has outbound messages. It is remembered until the last one has arrived, even if the queue is deleted.
#[derive(Debug, Clone)]
pub(crate) struct Origin {
    /// Its last configuration that had a dead-letter exchange.
    pub(crate) config: Option<Arc<QueueConfig>>,
    pub(crate) epochs: Epochs,
    /// Changes whenever letters leave its schedules, whose keys may then be used again, and with each epoch.
    pub(crate) version: u64,
    /// These are still in the queue, so they are counted, compacted and deleted with it.
    pub(crate) delayed: Schedule,
    pub(crate) dead: Schedule,
    /// Its letters in `dead` and in flows. Each holds its own reference to its entry.
    pub(crate) pinned: Amount,
}

impl Origin {
    fn new(version: u64, pages: Option<Arc<dyn PageStore>>) -> Self {
        let (delayed, dead) = (Schedule::new(pages.clone()), Schedule::new(pages));
        Self { config: None, epochs: Epochs::default(), version, delayed, dead, pinned: Amount::default() }
    }

    /// Returns the configuration that a routed letter goes out with.
    fn config_of(&self, letter: &Letter) -> Option<Arc<QueueConfig>> {
        self.epochs.earlier_config(letter.epoch).or(self.config.as_ref()).cloned()
    }

    pub(crate) fn schedule(&mut self, is_delayed: bool) -> &mut Schedule {
        if is_delayed { &mut self.delayed } else { &mut self.dead }
    }

    /// Returns when the next letter is due, and whether it is a delayed message.
    pub(crate) fn next_due(&self) -> Option<(u64, bool)> {
        let delayed = self.delayed.next_due().map(|due| (due, true));
        self.dead.next_due().map(|due| (due, false)).into_iter().chain(delayed).min()
    }
}

#[derive(Debug, Default, Clone)]
pub(crate) struct Outbound {
    /// The last number that was used as a sequence or a version.
    pub(crate) sequence: u64,
    pub(crate) origins: BTreeMap<QueueId, Origin>,
    /// Letters by sequence. No flow is empty.
    pub(crate) flows: BTreeMap<Flow, Table<Letter>>,
    pinned: Entries,
    pages: Option<Arc<dyn PageStore>>,
}

impl Outbound {
    pub(crate) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { pages, ..Self::default() }
    }

    pub(crate) fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Skips the sequences before a time, in milliseconds since 1970.
    pub(crate) fn skip_sequences(&mut self, time: u64) {
        let floor = time.saturating_mul(SEQUENCES_PER_MILLISECOND).min(MAX_SEQUENCE / 2);
        self.sequence = self.sequence.max(floor);
    }

    /// Returns the origin for `queue`, creating it if necessary.
    pub(crate) fn origin(&mut self, queue: QueueId) -> &mut Origin {
        self.origins.entry(queue).or_insert_with(|| {
            self.sequence += 1;
            Origin::new(self.sequence, self.pages.clone())
        })
    }

    /// Schedules a new dead letter, which is due at once.
    pub(crate) fn add_dead(&mut self, letter: Letter, config: &Arc<QueueConfig>, entries: &mut Entries) {
        let origin = self.pin(&letter, entries);
        origin.config.get_or_insert_with(|| config.clone());
        origin.dead.insert(letter.time, letter);
    }

    /// Takes a queue's new configuration for the letters that are not routed yet. Returns whether their route changes.
    pub(crate) fn configure(&mut self, queue: QueueId, config: &Arc<QueueConfig>) -> bool {
        let new = &config.attributes;
        let Some(origin) = self.origins.get_mut(&queue).filter(|_| new.dead_letter_exchange.is_some()) else {
            return false;
        };
        let Some(before) = origin.config.replace(config.clone()) else { return false };
        let has_changed = before.attributes.dead_letter_exchange != new.dead_letter_exchange
            || before.attributes.dead_letter_routing_key != new.dead_letter_routing_key;
        if has_changed {
            origin.epochs.advance(before);
            // Routes that are on their way name the targets of the old exchange and key.
            self.sequence += 1;
            origin.version = self.sequence;
        }
        has_changed
    }

    /// Adjusts to a rewind of the shard's clock: dead letters that were due stay due, and the others keep their
    /// remaining wait.
    pub(crate) fn rewind(&mut self, from: u64, to: u64) {
        for origin in self.origins.values_mut().filter(|origin| origin.dead.last_due().is_some_and(|due| due > to)) {
            let before = mem::replace(&mut origin.dead, Schedule::new(self.pages.clone()));
            for letter in before.rows.iter_from(At::FIRST) {
                let left = letter.due().saturating_sub(from);
                let due = (letter.due().min(to) + left).max(origin.dead.last_due().unwrap_or(0));
                origin.dead.insert(due, letter);
            }
            // Routes in flight refer to letters by their old keys.
            self.sequence += 1;
            origin.version = self.sequence;
        }
    }

    /// Appends a copy of a letter to a flow.
    pub(crate) fn send(&mut self, flow: Flow, letter: Letter, entries: &mut Entries) {
        self.pin(&letter, entries);
        let key = self.next_sequence();
        self.flows.entry(flow).or_insert_with(|| Table::new(self.pages.clone())).push(Letter { key, ..letter });
    }

    fn pin(&mut self, letter: &Letter, entries: &mut Entries) -> &mut Origin {
        entries.hold(letter.place.entry, 1);
        self.pinned.hold(letter.place.entry, 1);
        let origin = self.origin(letter.origin);
        origin.epochs.hold(letter.epoch);
        origin.pinned = origin.pinned.plus(Amount::one(letter.bytes.into()));
        origin
    }

    pub(crate) fn unpin(&mut self, letter: &Letter, entries: &mut Entries, freed: &mut Vec<u64>) {
        entries.release(letter.place.entry, 1, freed);
        self.pinned.let_go(letter.place.entry, 1);
        let origin = self.origin(letter.origin);
        origin.epochs.release(letter.epoch);
        origin.pinned = origin.pinned.minus(Amount::one(letter.bytes.into()));
        self.forget_if_idle(letter.origin);
    }

    pub(crate) fn forget_if_idle(&mut self, queue: QueueId) {
        if self.origins.get(&queue).is_some_and(|origin| origin.pinned.messages == 0 && origin.delayed.rows.is_empty())
        {
            self.origins.remove(&queue);
        }
    }

    pub(crate) fn queue_deleted(&mut self, queue: QueueId) {
        if let Some(origin) = self.origins.get_mut(&queue) {
            origin.delayed = Schedule::new(self.pages.clone());
            self.forget_if_idle(queue);
        }
    }

    /// Whether `entry` holds a letter that has left its queue.
    pub(crate) fn pins(&self, entry: u64) -> bool {
        self.pinned.needs(entry)
    }

    pub(crate) fn save<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        out.fields().write_u64(self.sequence);
        out.fields().write_u64(self.origins.len() as u64);
        for (queue, origin) in &self.origins {
            let head = (queue, origin.version, origin.config.as_deref());
            if origin.epochs.has_advanced() {
                write_value(&(head, &origin.epochs), out.fields());
            } else {
                write_value(&head, out.fields());
            }
            save_rows(&origin.delayed.rows, out)?;
            save_rows(&origin.dead.rows, out)?;
        }
        out.fields().write_u64(self.flows.len() as u64);
        self.flows.iter().try_for_each(|(flow, letters)| {
            write_value(flow, out.fields());
            save_rows(letters, out)
        })
    }

    /// Restores into an empty `Outbound`, and counts its letters in `entries`.
    pub(crate) fn restore(&mut self, from: &mut impl Fields, entries: &mut Entries) -> Result<(), Malformed> {
        self.sequence = from.u64("sequence")?;
        ensure(self.sequence <= MAX_SEQUENCE, "sequence", self.sequence)?;
        for _ in 0..from.u64("origins")? {
            let ((queue, version, config), epochs): ((QueueId, u64, Option<QueueConfig>), Epochs) =
                read_extended(from, "origin")?;
            let mut origin =
                Origin { config: config.map(Arc::new), epochs, ..Origin::new(version, self.pages.clone()) };
            restore_rows(from, "delayed message", &mut origin.delayed.rows, |letter| letter.origin == queue)?;
            ensure(self.origins.insert(queue, origin).is_none(), "second origin", queue.get())?;
            self.origin(queue).dead.rows = self.restore_pinned(from, entries, |letter| letter.origin == queue)?;
        }
        let last = self.sequence;
        for _ in 0..from.u64("flows")? {
            let flow: Flow = read_value(from, "flow")?;
            let letters = self.restore_pinned(from, entries, |letter| letter.key <= last)?;
            ensure(!letters.is_empty() && self.flows.insert(flow, letters).is_none(), "flow", flow.queue().get())?;
        }
        Ok(())
    }

    fn restore_pinned(
        &mut self,
        from: &mut impl Fields,
        entries: &mut Entries,
        accepts: impl Fn(&Letter) -> bool,
    ) -> Result<Table<Letter>, Malformed> {
        let mut letters = Table::new(self.pages.clone());
        restore_rows(from, "letter", &mut letters, |letter: &Letter| {
            let is_valid = self.origins.contains_key(&letter.origin) && accepts(letter);
            self.pin(letter, entries);
            is_valid
        })?;
        Ok(letters)
    }
}
