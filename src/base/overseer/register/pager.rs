//! Picks the rows of one page, and counts the others.

use crate::{Error, Listing, MAX_ROWS, Query, Result};

/// The number of records that a listing visits before other tasks get a turn.
const VISITS_IN_A_ROW: u64 = 1024;

/// The position of a row: its connection, its channel and its consumer.
type Position = [u64; 3];

/// The state of a listing, which offers it every row in the order of the query.
pub(super) struct Pager {
    after: Option<Position>,
    reverse: bool,
    to_skip: usize,
    to_take: usize,
    last_taken: Option<Position>,
    has_more: bool,
    total: u64,
    matching: u64,
    visits: u64,
}

impl Pager {
    pub(super) fn new(query: &Query) -> Result<Self> {
        Ok(Self {
            after: query.after.as_deref().map(parse).transpose()?,
            reverse: query.reverse,
            to_skip: query.offset,
            to_take: query.limit.min(MAX_ROWS),
            last_taken: None,
            has_more: false,
            total: 0,
            matching: 0,
            visits: 0,
        })
    }

    /// Counts a row, and returns whether it is on the page.
    pub(super) fn takes(&mut self, position: Position, matches: bool) -> bool {
        self.total += 1;
        self.matching += u64::from(matches);
        if !matches || self.after.is_some_and(|after| if self.reverse { position >= after } else { position <= after })
        {
            return false;
        }
        if self.to_skip > 0 {
            self.to_skip -= 1;
            return false;
        }
        if self.to_take == 0 {
            self.has_more = true;
            return false;
        }
        self.to_take -= 1;
        self.last_taken = Some(position);
        true
    }

    /// Yields now and then, because the same thread serves clients.
    pub(super) async fn cooperate(&mut self) {
        self.visits += 1;
        if self.visits.is_multiple_of(VISITS_IN_A_ROW) {
            tokio::task::yield_now().await;
        }
    }

    pub(super) fn finish<T>(self, rows: Vec<T>) -> Listing<T> {
        let last = self.last_taken.filter(|_| self.has_more);
        let next = last.map(|[connection, channel, consumer]| format!("{connection}.{channel}.{consumer}"));
        Listing { rows, total: self.total, matching: self.matching, next, ..Listing::default() }
    }
}

fn parse(cursor: &str) -> Result<Position> {
    let numbers: Option<Vec<u64>> = cursor.splitn(3, '.').map(|number| number.parse().ok()).collect();
    numbers
        .and_then(|numbers| numbers.try_into().ok())
        .ok_or_else(|| Error::Invalid("the cursor is not from this list; begin at the first page".to_owned()))
}
