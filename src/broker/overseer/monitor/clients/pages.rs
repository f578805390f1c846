//! Decides which rows to ask of which broker, so that their lists read as one.

use std::collections::VecDeque;

use ferrymq_overseer::{Listing, MAX_ROWS, Query, Result};
use ferrymq_replication::NodeId;

use crate::overseer::monitor::split_cursor;

/// The most rows in one response. Messages share its link, and clients choose how large their rows are.
const ROWS_AT_A_TIME: usize = 250;

/// A broker, and how many of its rows match.
pub(super) struct Source {
    pub(super) node: NodeId,
    pub(super) ordinal: u64,
    pub(super) rows: usize,
}

/// A page that is being filled. Its cursor is a broker's ordinal, and that broker's own cursor if it has begun.
pub(super) struct PageMerge {
    /// The brokers that have rows left, in order.
    sources: VecDeque<Source>,
    /// What is still wanted. Its cursor is that of the first source.
    rest: Query,
}

impl PageMerge {
    /// Begins a page. `sources` are sorted by ordinal.
    pub(super) fn new(query: &Query, mut sources: Vec<Source>) -> Result<Self> {
        let mut rest = Query { after: None, limit: query.limit.min(MAX_ROWS), ..query.clone() };
        sources.retain(|source| source.rows > 0);
        if query.reverse {
            sources.reverse();
        }
        if let Some((ordinal, own)) = query.after.as_deref().map(split_cursor).transpose()? {
            sources.retain(|source| if query.reverse { source.ordinal <= ordinal } else { source.ordinal >= ordinal });
            if !own.is_empty() && sources.first().is_some_and(|first| first.ordinal == ordinal) {
                rest.after = Some(own.to_owned());
            }
        }
        Ok(Self { sources: sources.into(), rest })
    }

    /// Returns whom to ask for what, or `None` if the page is complete.
    pub(super) fn next_request(&mut self) -> Option<(NodeId, Query)> {
        while self.rest.after.is_none() && self.sources.front()?.rows <= self.rest.offset {
            self.rest.offset -= self.sources.pop_front()?.rows;
        }
        let node = self.sources.front().filter(|_| self.rest.limit > 0)?.node;
        // The number of rows behind a cursor is not known, so those that are to be skipped are counted here.
        let offset = if self.rest.after.is_none() { std::mem::take(&mut self.rest.offset) } else { 0 };
        let limit = self.rest.limit.saturating_add(self.rest.offset).min(ROWS_AT_A_TIME);
        Some((node, Query { offset, limit, ..self.rest.clone() }))
    }

    /// Takes the response to the last request, and returns its rows that are on the page.
    pub(super) fn accept<T>(&mut self, mut part: Listing<T>) -> Vec<T> {
        self.rest.after = part.next.filter(|_| !part.rows.is_empty());
        if self.rest.after.is_none() {
            self.sources.pop_front();
        }
        let skipped = self.rest.offset.min(part.rows.len());
        part.rows.drain(..skipped);
        self.rest.offset -= skipped;
        self.rest.limit = self.rest.limit.saturating_sub(part.rows.len());
        part.rows
    }

    /// Returns where the next page begins, if rows are left.
    pub(super) fn cursor(&self) -> Option<String> {
        Some(format!("{}:{}", self.sources.front()?.ordinal, self.rest.after.as_deref().unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: [usize; 4] = [3, 0, 300, 2];

    /// Returns a page whose rows are brokers and positions, and its cursor.
    fn page(query: &Query) -> (Vec<(u64, usize)>, Option<String>) {
        let sources = (0_u64..).zip(ROWS).map(|(node, rows)| Source { node, ordinal: node, rows });
        let (mut merge, mut page) = (PageMerge::new(query, sources.collect()).unwrap(), Vec::new());
        while let Some((node, part)) = merge.next_request() {
            let from = part.after.map_or(0, |after| after.parse::<usize>().unwrap()) + part.offset;
            let (to, all) = (from + part.limit, ROWS[node as usize]);
            let rows: Vec<(u64, usize)> = (from..to.min(all)).map(|row| (node, row)).collect();
            page.extend(merge.accept(Listing { rows, next: (to < all).then(|| to.to_string()), ..Listing::default() }));
        }
        (page, merge.cursor())
    }

    #[test]
    fn offsets_and_cursors_give_each_row_once() {
        for (reverse, first) in [(false, 0), (true, 3)] {
            let (all, _) = page(&Query { reverse, ..Query::default() });
            assert_eq!((all.len(), all[0].0), (305, first));
            for limit in [1, 3, 7, 280] {
                let mut after = None;
                for (index, expected) in all.chunks(limit).enumerate() {
                    assert_eq!(page(&Query { reverse, limit, offset: index * limit, ..Query::default() }).0, expected);
                    let (rows, next) = page(&Query { reverse, limit, after, ..Query::default() });
                    assert_eq!(rows, expected);
                    after = next;
                }
                assert_eq!(after, None);
            }
        }
    }

    #[test]
    fn a_cursor_outlasts_the_rows_of_its_broker() {
        let first =
            |after: &str, offset| page(&Query { after: Some(after.into()), offset, limit: 1, ..Query::default() }).0;
        assert_eq!(first("1:7", 0), [(2, 0)]);
        assert_eq!(first("0:2", 2), [(2, 1)]);
    }
}
