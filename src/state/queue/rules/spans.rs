//! The expiry times and body sizes of messages. Consecutive messages of an entry share a row if their values are equal.

use std::sync::Arc;

use ferrymq_pages::{At, PageStore, Row, Table, Unpacker, put_number, put_signed};
use ferrymq_wire::{Fields, Malformed};

use crate::{
    saved::Pieces,
    values::{restore_rows, save_rows},
};

/// No row is stored for the default value.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Details {
    /// Milliseconds since 1970; 0 for never.
    pub(super) expiry: u64,
    pub(super) has_zero_ttl: bool,
    pub(super) bytes: u64,
}

#[derive(Debug, Clone)]
pub(super) struct Span {
    first: u64,
    end: u64,
    /// How many of them are still in the queue; never 0.
    live: u64,
    details: Details,
}

impl Row for Span {
    fn key(&self) -> u64 {
        self.first
    }

    fn pack(&self, before: Option<&Self>, out: &mut Vec<u8>) {
        let (end, expiry) = before.map_or((0, 0), |span| (span.end, span.details.expiry));
        put_number(out, self.first.wrapping_sub(end));
        put_number(out, self.end - self.first);
        put_number(out, self.live);
        put_signed(out, self.details.expiry.wrapping_sub(expiry).cast_signed());
        put_number(out, self.details.has_zero_ttl.into());
        put_number(out, self.details.bytes);
    }

    fn unpack(before: Option<&Self>, from: &mut Unpacker<'_>) -> Option<Self> {
        let (end, expiry) = before.map_or((0, 0), |span| (span.end, span.details.expiry));
        let first = from.number()?.wrapping_add(end);
        let (end, live) = (first.checked_add(from.number()?)?, from.number()?);
        let expiry = expiry.wrapping_add_signed(from.signed()?);
        Some(Self {
            first,
            end,
            live,
            details: Details { expiry, has_zero_ttl: from.number()? > 0, bytes: from.number()? },
        })
    }
}

#[derive(Debug, Clone)]
pub(super) struct Spans {
    pub(super) rows: Table<Span>,
    /// The entry that added the last row. No other entry extends that row, so rows do not depend on what a replica has
    /// paged.
    filling: Option<u64>,
}

impl Spans {
    pub(super) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { rows: Table::new(pages), filling: None }
    }

    pub(super) fn push(&mut self, number: u64, entry: u64, details: Details) {
        if details == Details::default() {
            return;
        }
        let is_same_entry = self.filling.replace(entry) == Some(entry);
        match self.rows.last_mut().filter(|span| is_same_entry && span.end == number && span.details == details) {
            Some(span) => (span.end, span.live) = (number + 1, span.live + 1),
            None => self.rows.push(Span { first: number, end: number + 1, live: 1, details }),
        }
    }

    pub(super) fn get(&self, number: u64) -> Details {
        self.find(number).map(|(_, span)| span.details).unwrap_or_default()
    }

    pub(super) fn remove(&mut self, number: u64) {
        let Some((at, span)) = self.find(number) else { return };
        if span.live > 1 {
            self.rows.update(at, |span| span.live -= 1);
        } else {
            self.rows.remove(at);
        }
    }

    fn find(&self, number: u64) -> Option<(At, Span)> {
        let is_first = self.rows.first_at_hand().is_some_and(|span| span.end > number);
        let at = if is_first { At::FIRST } else { self.rows.find(|span| span.end <= number) };
        self.rows.get(at).filter(|span| span.first <= number).map(|span| (at, span))
    }

    pub(super) fn save<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        save_rows(&self.rows, out)
    }

    pub(super) fn restore(
        from: &mut impl Fields,
        last: u64,
        pages: Option<Arc<dyn PageStore>>,
    ) -> Result<Self, Malformed> {
        let (mut spans, mut end) = (Self::new(pages), 0);
        restore_rows(from, "span", &mut spans.rows, |span| {
            std::mem::replace(&mut end, span.end) <= span.first
                && span.end <= last + 1
                && (1..=span.end - span.first).contains(&span.live)
        })?;
        Ok(spans)
    }
}
