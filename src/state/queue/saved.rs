//! A shard's state as it was at a moment, to be written while the shard goes on.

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
/// The same, with queues that are gone, and those that are to go with their last consumer, behind the rest.
pub(crate) const FORMAT_WITH_GONE: u8 = 3;
/// The same, with all of level 9 behind that. Only a shard that has used any of it writes this.
pub(crate) const FORMAT_WITH_RULES: u8 = 4;
/// The format in which each run took forty bytes; it is still read.
pub(crate) const FORMAT_OF_WHOLE_RUNS: u8 = 1;
/// Bytes that gather before they are passed on.
const PIECE: usize = 64 << 10;

/// A shard's state as it was at a moment. It shares the pages of long queues with the shard.
#[derive(Debug)]
pub struct SavedShard {
    pub(crate) deduplication: Deduplication,
    pub(crate) queues: Vec<(QueueId, Queue)>,
    pub(crate) left_out: Vec<(u64, Box<[u32]>)>,
    /// Some of those entries may have only messages of deleted queues.
    pub(crate) is_clearing: bool,
    pub(crate) gone: Gone,
    pub(crate) passing: BTreeSet<QueueId>,
    /// Where this is 0, no queue has rules and all that follows is empty.
    pub(crate) clock: u64,
    pub(crate) results: Results,
    pub(crate) outbound: Outbound,
    pub(crate) guards: Guards,
    pub(crate) transactions: Transactions,
}

/// The beginning of a saved state, as another shard begins with it that takes the place of this one: no node has sent anything to
/// that one yet, and each counts from 1 again. What follows the beginning stays as it is.
///
/// # Errors
///
/// [`Malformed`] where it is no such state, or says less than how far the nodes were.
pub fn begin_anew(beginning: Bytes) -> Result<Bytes, Malformed> {
    let mut from = Reader::new(beginning);
    let mut out = BytesMut::with_capacity(from.left());
    out.write_u8(from.u8("format")?);
    Deduplication::restore(&mut from)?;
    Deduplication::default().save(&mut out);
    out.extend_from_slice(&from.rest());
    Ok(out.freeze())
}

/// Fields that are passed on piece by piece.
pub(crate) struct Pieces<'a, E> {
    fields: BytesMut,
    pass: &'a mut dyn FnMut(&[u8]) -> Result<(), E>,
}

impl<E> Pieces<'_, E> {
    pub(crate) fn fields(&mut self) -> &mut BytesMut {
        &mut self.fields
    }

    /// Passes on what has gathered, where that is enough. To be called again and again.
    pub(crate) fn pass_on(&mut self) -> Result<(), E> {
        if self.fields.len() < PIECE { Ok(()) } else { self.pass_all() }
    }

    fn pass_all(&mut self) -> Result<(), E> {
        (self.pass)(&self.fields)?;
        self.fields.clear();
        Ok(())
    }
}

/// Writes something by itself.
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
    /// Those of `pass`, which takes the pieces.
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

    /// Of the entries with requests that were not taken, those that have only messages of deleted queues. Nothing is written of
    /// them: who began from a saved state has let go of them earlier, and is to write the same bytes, as a restore compares them.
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
