//! Delayed messages: their exchange, and when each is due.

use ferrymq_amqp::codec::{ExchangeDeclare, Table};

const SECOND: u64 = 1_000_000_000;
const MILLISECOND: u64 = 1_000_000;

/// The exchange that delays the messages of all runs.
pub(crate) const EXCHANGE: &str = "bench-delayed";

/// Returns the declaration of that exchange, which is deleted with the last of its queues.
pub(crate) fn exchange() -> ExchangeDeclare {
    ExchangeDeclare {
        exchange: EXCHANGE.into(),
        kind: "x-delayed-message".into(),
        durable: true,
        auto_delete: true,
        arguments: Table::default().with("x-delayed-type", "direct"),
        ..Default::default()
    }
}

/// Returns when a message is due, in nanoseconds. All are due evenly within the second that begins `seconds` after `start`.
pub(crate) fn due(start: u64, seconds: u16, index: u64, messages: u64) -> u64 {
    start + u64::from(seconds) * SECOND + index.saturating_mul(SECOND) / messages.max(1)
}

/// Returns the header `x-delay` of a message that is published now.
pub(crate) fn milliseconds_until(due: u64, now: u64) -> u64 {
    due.saturating_sub(now).div_ceil(MILLISECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_are_due_within_one_second_whenever_they_are_published() {
        let delay = |(index, now)| milliseconds_until(due(SECOND, 5, index, 100), now);
        assert_eq!([(0, SECOND), (50, 2 * SECOND + 1), (99, 9 * SECOND)].map(delay), [5000, 4500, 0]);
    }
}
