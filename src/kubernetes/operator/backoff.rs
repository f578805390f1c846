//! Exponential backoff for reconciles that made no progress, so that a struggling API server or a lasting refusal costs
//! only a few calls a minute.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// The longest that a resource waits for its next attempt, unless the API server asks for more.
pub(crate) const LONGEST: Duration = Duration::from_secs(60);

/// The cap on a delay that the API server asks for.
const LONGEST_ASKED_FOR: Duration = Duration::from_secs(300);

/// A failure of this age no longer counts as consecutive.
const FORGOTTEN: Duration = Duration::from_secs(900);

/// Counts consecutive failures by key.
#[derive(Default)]
pub(crate) struct Backoff(Mutex<HashMap<String, Row>>);

/// A streak of consecutive failures.
struct Row {
    count: u32,
    last: Instant,
}

impl Backoff {
    /// Records a failure of `what`. Returns the number of consecutive failures.
    pub(crate) fn failed(&self, what: &str) -> u32 {
        let now = Instant::now();
        let mut rows = self.rows();
        // Expire old entries: nothing reports success for a resource that was deleted meanwhile.
        rows.retain(|_, row| now.duration_since(row.last) < FORGOTTEN);
        let row = rows.entry(what.to_owned()).or_insert(Row { count: 0, last: now });
        (row.count, row.last) = (row.count.saturating_add(1), now);
        row.count
    }

    /// Returns the number of consecutive failures of `what`, and the time of the last one.
    pub(crate) fn failures(&self, what: &str) -> Option<(u32, Instant)> {
        self.rows().get(what).map(|row| (row.count, row.last))
    }

    /// Whether the [`pause`] after its last failure is over, or there was none.
    pub(crate) fn is_due(&self, what: &str, first: Duration) -> bool {
        self.failures(what).is_none_or(|(count, last)| last.elapsed() >= pause(count, first, None))
    }

    /// Forgets the failures of all keys that start with `beginning`, except for `what`.
    pub(crate) fn turned_to(&self, beginning: &str, what: &str) {
        self.rows().retain(|other, _| other == what || !other.starts_with(beginning));
    }

    /// Records a success of `what`, which resets its backoff.
    pub(crate) fn went_on(&self, what: &str) {
        self.rows().remove(what);
    }

    fn rows(&self) -> MutexGuard<'_, HashMap<String, Row>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the delay after `failures` consecutive failures. It doubles each time and honours `asked_for`, each up to
/// its cap.
pub(crate) fn pause(failures: u32, first: Duration, asked_for: Option<Duration>) -> Duration {
    let doubled = first.saturating_mul(1 << failures.saturating_sub(1).min(16)).min(LONGEST);
    doubled.max(asked_for.unwrap_or_default().min(LONGEST_ASKED_FOR))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn each_attempt_waits_longer_than_the_one_before_up_to_a_minute() {
        let pauses: Vec<u64> = (1..=9).map(|failures| pause(failures, SECOND, None).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
        assert_eq!(pause(u32::MAX, SECOND, None), LONGEST);
    }

    #[test]
    fn an_api_server_that_asks_for_time_gets_it_within_reason() {
        assert_eq!(pause(1, SECOND, Some(Duration::from_secs(30))), Duration::from_secs(30));
        assert_eq!(pause(1, SECOND, Some(Duration::from_secs(86_400))), LONGEST_ASKED_FOR);
    }

    #[tokio::test(start_paused = true)]
    async fn a_row_ends_when_it_goes_on_and_when_it_is_long_ago() {
        let backoff = Backoff::default();
        assert_eq!((backoff.failed("orders"), backoff.failed("orders"), backoff.failed("other")), (1, 2, 1));
        backoff.went_on("orders");
        assert_eq!(backoff.failed("orders"), 1);
        backoff.turned_to("o", "other");
        assert_eq!((backoff.failed("orders"), backoff.failed("other")), (1, 2));
        tokio::time::advance(FORGOTTEN).await;
        assert_eq!(backoff.failed("other"), 1);
    }
}
