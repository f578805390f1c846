//! Tracks where a lane's ready messages may be, to find the oldest and the newest without scanning all unsettled ones.

use std::{collections::VecDeque, ops::Range};

use super::returned::Returned;
use crate::numbers::last_in;

/// Above this many ranges, the oldest are merged. That only costs a rescan of the gap between them.
const RANGES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// Numbers that were not scanned yet, ascending.
    ranges: VecDeque<Range<u64>>,
    /// The first number that was never in `ranges`.
    end: u64,
    /// Messages that may have been passed, and are ready again.
    pub(super) returned: Returned,
}

impl Cursor {
    /// Extends the cursor to cover the numbers below `end`.
    pub(super) fn extend(&mut self, end: u64) {
        if end <= self.end {
            return;
        }
        match self.ranges.back_mut().filter(|last| last.end == self.end) {
            Some(last) => last.end = end,
            None => self.ranges.push_back(self.end..end),
        }
        self.end = end;
        if self.ranges.len() > RANGES
            && let Some(oldest) = self.ranges.pop_front()
            && let Some(next) = self.ranges.front_mut()
        {
            next.start = oldest.start;
        }
    }

    /// Returns the oldest or the newest ready message. `next` returns the lane's first message from a number on.
    pub(super) fn head(
        &mut self,
        newest: bool,
        next: impl Fn(u64) -> Option<u64>,
        is_ready: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let returned = loop {
            match if newest { self.returned.last() } else { self.returned.first() } {
                Some(message) if !is_ready(message) || next(message) != Some(message) => self.returned.remove(message),
                found => break found,
            }
        };
        if newest {
            returned.max(self.newest(next, is_ready))
        } else {
            returned.into_iter().chain(self.oldest(next, is_ready)).min()
        }
    }

    fn oldest(&mut self, next: impl Fn(u64) -> Option<u64>, is_ready: impl Fn(u64) -> bool) -> Option<u64> {
        loop {
            let range = self.ranges.front_mut()?;
            while let Some(message) = next(range.start).filter(|message| *message < range.end) {
                range.start = message;
                if is_ready(message) {
                    return Some(message);
                }
                range.start += 1;
            }
            self.ranges.pop_front();
        }
    }

    fn newest(&mut self, next: impl Fn(u64) -> Option<u64>, is_ready: impl Fn(u64) -> bool) -> Option<u64> {
        loop {
            let range = self.ranges.back_mut()?;
            while let Some(message) = last_in(range.clone(), &next) {
                range.end = message + 1;
                if is_ready(message) {
                    return Some(message);
                }
                range.end = message;
            }
            self.ranges.pop_back();
        }
    }
}
