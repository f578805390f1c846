//! Times that others wrote down, by clocks that may differ from this one's.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;

/// How long ago a time was. None at all where it is yet to come by this machine's clock: one of two clocks is wrong then, and
/// nothing is old.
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
