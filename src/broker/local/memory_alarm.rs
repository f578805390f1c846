//! The memory alarm, which blocks publishers while this node uses too much memory:
//! docs/decisions/0019-one-budget-of-memory.md.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// How long the alarm stays on while usage is just below the mark. That memory may never be freed, however many
/// messages are consumed.
const LASTS_BELOW: Duration = Duration::from_secs(60);

/// When this node was last seen above its high-water mark, for as long as the alarm is on.
#[derive(Default)]
pub(crate) struct MemoryAlarm(Mutex<Option<Instant>>);

impl MemoryAlarm {
    /// Records that `used` bytes are in use, and returns whether the alarm is on. To avoid flapping, the alarm clears
    /// only well below `mark`, or after a while.
    pub(super) fn look(&self, used: u64, mark: u64) -> bool {
        let mut last_above = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if used > mark {
            *last_above = Some(Instant::now());
        } else if used <= mark - mark / 10 || last_above.is_some_and(|at| at.elapsed() >= LASTS_BELOW) {
            *last_above = None;
        }
        last_above.is_some()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_alarm_begins_above_the_mark_and_ends_at_once_at_nine_tenths_of_it() {
        let alarm = MemoryAlarm::default();
        for (used, is_on) in [(100, false), (101, true), (100, true), (91, true), (90, false), (100, false)] {
            assert_eq!(alarm.look(used, 100), is_on, "at {used}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_alarm_ends_after_a_minute_on_end_just_below_the_mark() {
        let alarm = MemoryAlarm::default();
        let looks = [
            (0, 101, true),
            (600, 101, true),
            (59, 95, true),
            // The minute begins anew.
            (0, 101, true),
            (59, 95, true),
            (1, 95, false),
            (1, 100, false),
            (1, 101, true),
        ];
        for (step, (seconds, used, is_on)) in looks.into_iter().enumerate() {
            advance(Duration::from_secs(seconds)).await;
            assert_eq!(alarm.look(used, 100), is_on, "step {step}");
        }
    }
}
