//! When a table or a list lets go of its room.

/// Whether there is room for far more than there are. Budgets bound what a client has at a time, and it can have that much
/// on each channel, connection and queue in turn.
#[must_use]
pub fn is_mostly_empty(len: usize, capacity: usize) -> bool {
    capacity > 8 * len.max(2)
}
