//! Decides when a table or list should release its spare capacity.

/// Whether `capacity` is far larger than `len`. Budgets only bound what a client holds at one time, and it can reach
/// that peak on each channel, connection and queue in turn.
#[must_use]
pub fn is_mostly_empty(len: usize, capacity: usize) -> bool {
    capacity > 8 * len.max(2)
}
