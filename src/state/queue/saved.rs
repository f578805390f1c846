//! A snapshot of a shard's state, which is written while the shard keeps running.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use ferrymq_wire::{Malformed, Reader, Write};

use crate::{
    Queue, QueueId,
    deduplication::Deduplication,
    gone::{Gone, save_queues},
    outbound::{Outbound, flow::Guards},
    results::Results,
    transactions::Transactions,
    values::save_list,
};

pub(crate) const FORMAT: u8 = 2;
/// `FORMAT`, followed by the deleted queues and the auto-delete queues.
pub(crate) const FORMAT_WITH_GONE: u8 = 3;
/// `FORMAT_WITH_GONE`, followed by all level 9 state. Only a shard that has used a level 9 feature writes this.
pub(crate) const FORMAT_WITH_RULES: u8 = 4;
/// The format in which each run took forty bytes; it is still read.
pub(crate) const FORMAT_OF_WHOLE_RUNS: u8 = 1;
/// How many bytes are buffered before a flush.
const PIECE: usize = 64 << 10;

/// A snapshot of a shard's state. It shares the pages of long queues with the shard.
#[derive(Debug)]
pub struct SavedShard {
    pub(crate) deduplication: Deduplication,
    pub(crate) queues: Vec<(QueueId, Queue)>,
    pub(crate) left_out: Vec<(u64, Box<[u32]>)>,
    /// Whether some entries in `left_out` may hold only messages of deleted queues.
    pub(crate) is_clearing: bool,
    pub(crate) gone: Gone,
    pub(crate) passing: BTreeSet<QueueId>,
    /// If this is 0, no queue has rules and all following fields are empty.
    pub(crate) clock: u64,
    pub(crate) results: Results,
    pub(crate) outbound: Outbound,
    pub(crate) guards: Guards,
    pub(crate) transactions: Transactions,
}

/// Rewrites the start of a snapshot for a shard that replaces this one. No node has sent anything to the new shard yet,
/// so each numbers its requests from 1 again. The rest of the snapshot is unchanged.
///
/// # Errors
///
/// [`Malformed`] if `beginning` is not from a snapshot, or does not contain the whole deduplication state.
pub fn begin_anew(beginning: Bytes) -> Result<Bytes, Malformed> {
    let mut from = Reader::new(beginning);
    let mut out = BytesMut::with_capacity(from.left());
    out.write_u8(from.u8("format")?);
    Deduplication::restore(&mut from)?;
    Deduplication::default().save(&mut out);
    out.extend_from_slice(&from.rest());
    Ok(out.freeze())
}

/// Buffers encoded fields, and flushes them in chunks.
pub(crate) struct Pieces<'a, E> {
    fields: BytesMut,
    pass: &'a mut dyn FnMut(&[u8]) -> Result<(), E>,
}

impl<E> Pieces<'_, E> {
    pub(crate) fn fields(&mut self) -> &mut BytesMut {
        &mut self.fields
    }

    /// Flushes the buffer if it holds enough. Call this regularly.
    pub(crate) fn pass_on(&mut self) -> Result<(), E> {
        if self.fields.len() < PIECE { Ok(()) } else { self.pass_all() }
    }

    fn pass_all(&mut self) -> Result<(), E> {
        (self.pass)(&self.fields)?;
        self.fields.clear();
        Ok(())
    }
}

/// Runs `write` on its own, and appends its output to `out`.
#[cfg(test)]
pub(crate) fn in_pieces(
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Pieces<'_, std::convert::Infallible>) -> Result<(), std::convert::Infallible>,
) {
    let pass = &mut |piece: &[u8]| {
        out.extend_from_slice(piece);
        Ok(())
    };
    let mut pieces = Pieces { fields: BytesMut::new(), pass };
    match write(&mut pieces).and_then(|()| pieces.pass_all()) {
        Ok(()) => {}
        Err(never) => match never {},
    }
}

impl SavedShard {
    /// Writes the whole state, piece by piece; the messages that are live stay in their entries.
    ///
    /// # Errors
    ///
    /// Any error from `pass`, which receives the pieces.
    pub fn write<E>(&self, pass: &mut dyn FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let mut out = Pieces { fields: BytesMut::with_capacity(PIECE * 2), pass };
        let has_gone = !self.gone.is_empty() || !self.passing.is_empty();
        let format = match self.clock {
            0 if has_gone => FORMAT_WITH_GONE,
            0 => FORMAT,
            _ => FORMAT_WITH_RULES,
        };
        out.fields().write_u8(format);
        self.deduplication.save(out.fields());
        out.fields().write_u64(self.queues.len() as u64);
        for (id, queue) in &self.queues {
            out.fields().write_u64(id.get());
            queue.save(&mut out)?;
            out.pass_on()?;
        }
        let cleared = self.only_to_be_cleared();
        let left_out = || self.left_out.iter().filter(|(entry, _)| !cleared.contains(entry));
        out.fields().write_u64(left_out().count() as u64);
        for (entry, requests) in left_out() {
            out.fields().write_u64(*entry);
            out.fields().write_u32(u32::try_from(requests.len()).unwrap_or(u32::MAX));
            requests.iter().for_each(|request| out.fields().write_u32(*request));
            out.pass_on()?;
        }
        if format >= FORMAT_WITH_GONE {
            self.gone.save(out.fields());
            save_queues(&self.passing, out.fields());
        }
        if format == FORMAT_WITH_RULES {
            self.write_rules(&mut out)?;
        }
        out.pass_all()
    }

    fn write_rules<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        out.fields().write_u64(self.clock);
        for (_, queue) in &self.queues {
            out.fields().write_u8(queue.has_rules().into());
            queue.rules().map_or(Ok(()), |rules| rules.save(out))?;
            out.pass_on()?;
        }
        self.results.save(out)?;
        self.outbound.save(out)?;
        save_list(self.guards.iter(), out)?;
        self.transactions.save(out)
    }

    /// Returns the entries in `left_out` that hold only messages of deleted queues. They are not written: a replica
    /// that started from a snapshot has released them earlier, and all replicas must write the same bytes, because a
    /// restore compares them.
    fn only_to_be_cleared(&self) -> BTreeSet<u64> {
        if !self.is_clearing || self.left_out.is_empty() {
            return BTreeSet::new();
        }
        let mut entries: BTreeSet<u64> = self.left_out.iter().map(|(entry, _)| *entry).collect();
        for (entry, _) in self.queues.iter().flat_map(|(_, queue)| queue.entries()) {
            entries.remove(&entry);
        }
        for prepared in self.transactions.prepared.values() {
            entries.remove(&prepared.entry);
        }
        entries.retain(|entry| !self.outbound.pins(*entry));
        entries
    }
}
