//! The time that commands are stamped with.

use tokio::time::Instant;

use crate::task;

/// A time of day has jumped that is so many milliseconds off what has passed.
const JUMP: u64 = 1000;

/// A clock that was compared with others. The default is this machine's, whatever that says.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock {
    /// By how many milliseconds it is ahead of this machine's.
    ahead: i64,
    /// What it said when it was compared, and when that was by a clock that nobody sets.
    compared: Option<(u64, Instant)>,
}

impl Clock {
    /// One that is so many milliseconds ahead of this machine's, which says `own` now, and does not jump with that.
    #[must_use]
    pub fn ahead_of(own: u64, ahead: i64) -> Self {
        Self { ahead, compared: Some((own.saturating_add_signed(ahead), Instant::now())) }
    }

    /// Milliseconds since 1970.
    pub(crate) fn time(self) -> u64 {
        let time = task::time_of_day().saturating_add_signed(self.ahead);
        let Some((then, at)) = self.compared else { return time };
        let steady = then.saturating_add(u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX));
        // That one is rounded twice: by it, what comes right after a moment could seem to be before it.
        if time.abs_diff(steady) < JUMP { time } else { steady }
    }
}
