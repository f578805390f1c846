//! The time that commands are stamped with.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;

use crate::task;

/// The wall clock has jumped if it differs from the elapsed time by this many milliseconds.
const JUMP: u64 = 1000;
/// Milliseconds by which a time from elsewhere may be ahead of the clock.
const BELIEVED_AHEAD: u64 = 10_000;

/// A clock that was calibrated against others. The default is this machine's clock, uncorrected.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock {
    /// By how many milliseconds it is ahead of this machine's.
    ahead: i64,
    /// Its reading at calibration, and the monotonic time of that moment.
    compared: Option<(u64, Instant)>,
}

impl Clock {
    /// Creates a clock that is `ahead` milliseconds ahead of this machine's and ignores its jumps. `own` is this
    /// machine's current time.
    #[must_use]
    pub fn ahead_of(own: u64, ahead: i64) -> Self {
        Self { ahead, compared: Some((own.saturating_add_signed(ahead), Instant::now())) }
    }

    /// Milliseconds since 1970.
    pub(crate) fn time(self) -> u64 {
        let time = task::time_of_day().saturating_add_signed(self.ahead);
        let Some((then, at)) = self.compared else { return time };
        let steady = then.saturating_add(u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX));
        // Prefer `time`: `steady` is rounded twice, so an event right after a moment could appear to precede it.
        if time.abs_diff(steady) < JUMP { time } else { steady }
    }
}

/// The latest time that was seen, so that what follows an event is never stamped before it. Times are milliseconds since 1970.
#[derive(Debug, Default)]
pub struct LatestTime(AtomicU64);

impl LatestTime {
    /// Notes a time while the clock shows `now`, and returns the latest. A time over ten seconds ahead of the clock is ignored or
    /// forgotten: a wrong clock must not expire everything.
    pub fn observe(&self, time: u64, now: u64) -> u64 {
        let believed = |time: u64| if time <= now.saturating_add(BELIEVED_AHEAD) { time } else { 0 };
        let latest = |known: u64| believed(known).max(believed(time));
        let (Ok(known) | Err(known)) = self.0.fetch_update(Ordering::AcqRel, Ordering::Acquire, |it| Some(latest(it)));
        latest(known)
    }

    /// Returns the latest time, or 0 if there is none.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_runs_back_only_from_what_is_too_far_ahead_of_the_clock() {
        let latest = LatestTime::default();
        assert_eq!(latest.observe(60_000, 50_000), 60_000);
        assert_eq!(latest.observe(51_000, 51_000), 60_000);
        assert_eq!(latest.observe(61_001, 51_000), 60_000);
        assert_eq!(latest.observe(1000, 1000), 1000);
        assert_eq!(latest.observe(0, 55_000), 1000);
    }
}
