//! Timestamps written by other machines, whose clocks may differ from ours.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;

/// Returns the time elapsed since `time`, or zero if it is in the future by this machine's clock. One of the clocks is
/// wrong then, and nothing should count as old.
pub(crate) fn since(time: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(now.duration_since(time)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_that_is_yet_to_come_is_no_time_ago() {
        let at = |second| Timestamp::from_second(second).unwrap();
        assert_eq!(since(at(10), at(70)), Duration::from_secs(60));
        assert_eq!(since(at(70), at(10)), Duration::ZERO);
    }
}
