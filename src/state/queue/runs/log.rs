//! Operations on a queue that is a log: its messages stay until they are trimmed, oldest first.

use ferrymq_pages::At;

use super::{Location, Run, Runs, SKIPPED_TO};

impl Runs {
    /// Returns the number of the first message, or the next number if there is none.
    pub(crate) fn first(&self) -> u64 {
        self.next(0).unwrap_or(self.last + 1)
    }

    /// Returns the first message of the last run, or the next number if there is none.
    pub(crate) fn last_run(&self) -> u64 {
        let run = self.runs.last_that(|run| run.live > 0);
        run.and_then(|run| self.next(run.first)).unwrap_or(self.last + 1)
    }

    /// Returns when the last run arrived, if there is one.
    pub(crate) fn last_time(&self) -> Option<u64> {
        self.runs.last_that(|run| run.live > 0).map(|run| run.time)
    }

    /// Returns the first message of the first run that arrived at or after `time`. Clock skew between leaders puts
    /// timestamps out of order, so the result may be off by that skew in either direction.
    pub(crate) fn at_time(&self, time: u64) -> u64 {
        let run = self.runs.get(self.runs.find(|run| run.time < time));
        run.and_then(|run| self.next(run.first)).unwrap_or(self.last + 1)
    }

    /// Returns messages from `number` on with their locations, limited to `messages` and roughly to `bytes`, but at
    /// least one. Returns nothing once a page is lost: a reader would assume that its messages were trimmed, and skip
    /// them.
    pub(crate) fn places_from(&self, number: u64, messages: usize, bytes: u64) -> Vec<(u64, Location)> {
        let places = self.places_found_from(number, messages, bytes);
        if self.runs.is_broken() { Vec::new() } else { places }
    }

    fn places_found_from(&self, number: u64, messages: usize, bytes: u64) -> Vec<(u64, Location)> {
        let mut places = Vec::new();
        let mut left = bytes;
        for run in self.runs.iter_from(self.runs.find(|run| run.end() <= number)).filter(|run| run.live > 0) {
            let each = run.bytes / u64::from(run.live);
            let skipped = u32::try_from(number.saturating_sub(run.first)).unwrap_or(u32::MAX);
            for offset in (skipped..run.count).filter(|offset| run.has(*offset)) {
                if places.len() >= messages || !places.is_empty() && left < each {
                    return places;
                }
                left = left.saturating_sub(each);
                let place = Location { entry: run.place.entry, ordinal: run.place.ordinal + offset };
                places.push((run.first + u64::from(offset), place));
            }
        }
        places
    }

    /// Returns the last message of the runs that retention should remove: those older than `before`, and the oldest
    /// ones in excess of `bytes`. The last run is never removed for its size.
    ///
    /// A run with a future timestamp was stamped by a clock that was ahead. Its age is unknown, so it is removed with
    /// the runs that follow it.
    ///
    /// Also returns the number of runs. That is at most `most`, except for runs with future timestamps.
    pub(crate) fn surplus(
        &self,
        now: u64,
        before: Option<u64>,
        bytes: Option<u64>,
        most: usize,
    ) -> Option<(u64, usize)> {
        let (mut left, mut undated) = (self.bytes, 0);
        let mut upto = None;
        let mut runs = self.runs.iter().enumerate().peekable();
        while let Some((passed, run)) = runs.next() {
            let is_old = before.is_some_and(|before| run.time < before);
            let is_over = runs.peek().is_some() && bytes.is_some_and(|bytes| left > bytes);
            if is_old || is_over {
                left -= undated + run.bytes;
                undated = 0;
                upto = Some((run.end() - 1, passed + 1));
                if passed + 1 >= most {
                    break;
                }
            } else if before.is_some() && run.time > now {
                undated += run.bytes;
            } else {
                break;
            }
        }
        // The bytes of a lost page were not subtracted, so every replica would remove other messages instead.
        upto.filter(|_| !self.runs.is_broken())
    }

    /// Counts the messages in the runs that end at or before `upto`.
    pub(crate) fn len_upto(&self, upto: u64) -> u64 {
        self.runs.iter().take_while(|run| run.end() - 1 <= upto).map(|run| u64::from(run.live)).sum()
    }

    /// Makes new messages get numbers above `upto`.
    pub(crate) fn skip(&mut self, upto: u64) {
        self.last = self.last.max(upto.clamp(*SKIPPED_TO.start(), *SKIPPED_TO.end()));
    }

    /// Removes all messages up to `upto`, and calls `went` with each entry and the number of messages removed from it.
    pub(crate) fn trim(&mut self, upto: u64, mut went: impl FnMut(u64, u32)) {
        while self.runs.look(At::FIRST, |run| run.end() - 1 <= upto) == Some(true) {
            let Some(Run { place, live, bytes, .. }) = self.runs.pop_front() else { break };
            if live == 0 {
                continue;
            }
            self.live -= u64::from(live);
            self.bytes -= bytes;
            went(place.entry, live);
        }
        // Searching from the front for each message would rescan the run's removed messages every time.
        let mut from = 0;
        while let Some(number) = self.next(from).filter(|number| *number <= upto) {
            let Some(entry) = self.remove(number) else { break };
            went(entry, 1);
            from = number + 1;
        }
        self.runs.leave_out_front();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fixture::Losing;

    const NOW: u64 = 1000;

    /// Entry, time and messages, each of 10 bytes.
    fn log(entries: &[(u64, u64, u32)]) -> Runs {
        let mut runs = Runs::default();
        for (entry, time, count) in entries {
            for ordinal in 0..*count {
                runs.push(Location { entry: *entry, ordinal }, *time, 10);
            }
        }
        runs
    }

    /// The last message of all that are to go.
    fn surplus(log: &Runs, now: u64, before: Option<u64>, bytes: Option<u64>) -> Option<u64> {
        log.surplus(now, before, bytes, usize::MAX).map(|(upto, _)| upto)
    }

    #[test]
    fn a_log_is_looked_up_by_time() {
        let log = log(&[(1, 100, 2), (4, 200, 3), (9, 300, 1)]);
        let found = [0, 100, 101, 200, 250, 300, 301].map(|time| log.at_time(time));
        assert_eq!(found, [1, 1, 3, 3, 6, 6, 7]);
        assert_eq!((log.first(), log.last_run()), (1, 6));
        let empty = Runs::default();
        assert_eq!((empty.at_time(5), empty.first(), empty.last_run()), (1, 1, 1));
    }

    #[test]
    fn a_log_is_read_from_any_message_on_within_bounds() {
        let log = log(&[(1, 100, 2), (4, 200, 3)]);
        let numbers = |from, messages, bytes| {
            let places = log.places_from(from, messages, bytes);
            places.into_iter().map(|(number, _)| number).collect::<Vec<_>>()
        };
        assert_eq!(numbers(0, 10, 1000), [1, 2, 3, 4, 5]);
        assert_eq!(numbers(2, 2, 1000), [2, 3]);
        assert_eq!(numbers(2, 10, 30), [2, 3, 4]);
        assert_eq!(numbers(5, 10, 1), [5]);
        assert_eq!(numbers(6, 10, 1000), []);
        assert_eq!(log.places_from(4, 1, 10), [(4, Location { entry: 4, ordinal: 1 })]);
    }

    #[test]
    fn what_is_too_old_or_too_much_goes_by_whole_runs_and_the_last_stays_for_its_bytes() {
        let log = log(&[(1, 100, 2), (4, 200, 3), (9, 300, 1)]);
        assert_eq!(surplus(&log, NOW, None, None), None);
        assert_eq!(surplus(&log, NOW, Some(100), None), None);
        assert_eq!(surplus(&log, NOW, Some(101), None), Some(2));
        assert_eq!(surplus(&log, NOW, Some(1000), None), Some(6));
        assert_eq!(surplus(&log, NOW, None, Some(60)), None);
        assert_eq!(surplus(&log, NOW, None, Some(59)), Some(2));
        assert_eq!(surplus(&log, NOW, None, Some(0)), Some(5));
        assert_eq!(surplus(&log, NOW, Some(101), Some(10)), Some(5));
    }

    #[test]
    fn a_large_surplus_is_found_a_part_at_a_time() {
        let mut log = log(&[(1, 100, 2), (4, 9_000_000, 1), (5, 110, 3), (9, 120, 2), (12, 300, 1)]);
        let mut parts = Vec::new();
        while let Some((upto, runs)) = log.surplus(350, Some(200), None, 1) {
            log.trim(upto, |_, _| ());
            parts.push((upto, runs));
        }
        assert_eq!(parts, [(2, 1), (6, 2), (8, 1)]);
    }

    #[test]
    fn a_message_from_a_clock_that_was_ahead_goes_with_those_that_came_after_it() {
        let log = log(&[(1, 100, 2), (4, 9_000_000, 1), (5, 110, 3), (9, 120, 2), (12, 300, 1)]);
        assert_eq!(surplus(&log, 350, Some(200), None), Some(8));
        assert_eq!(surplus(&log, 350, Some(105), None), Some(2), "what came after it is young");
        assert_eq!(surplus(&log, 350, Some(105), Some(50)), Some(6));
        assert_eq!(surplus(&log, 350, None, Some(80)), Some(2));
    }

    #[test]
    fn a_log_is_neither_trimmed_nor_read_past_a_page_that_is_lost() {
        let long = || {
            let mut log = Runs::new(Some(Arc::new(Losing::default())));
            for entry in 1..=1000 {
                log.push(Location { entry, ordinal: 0 }, 100, 10);
            }
            log
        };
        assert_eq!(surplus(&long(), NOW, None, Some(9_990)), None, "only the first is too much");
        assert_eq!(long().places_from(1, 10, 1000), []);
    }

    #[test]
    fn trimming_tells_which_entries_lost_how_many() {
        let mut log = log(&[(1, 100, 2), (4, 200, 3), (9, 300, 1)]);
        let mut went = Vec::new();
        log.trim(3, |entry, count| went.push((entry, count)));
        assert_eq!(went, [(1, 2), (4, 1)]);
        assert_eq!((log.first(), log.len(), log.bytes()), (4, 3, 30));
        log.trim(2, |_, _| panic!("it has gone already"));
        assert_eq!(log.push(Location { entry: 10, ordinal: 0 }, 400, 10), 7);
    }

    /// Where each is looked for from the front, this takes half a trillion steps.
    #[test]
    fn a_long_run_is_trimmed_in_one_pass() {
        let mut log = log(&[(1, 100, 1_000_000)]);
        assert_eq!(log.remove(5), Some(1));
        let mut went = 0;
        log.trim(999_999, |_, count| went += count);
        assert_eq!((went, log.first(), log.len(), log.bytes()), (999_998, 1_000_000, 1, 10));
    }
}
