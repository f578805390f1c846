//! Quorum arithmetic.

/// Returns the smallest majority of `all`.
#[must_use]
pub fn majority_of(all: usize) -> usize {
    all / 2 + 1
}

/// Whether `some` are more than half of `all`.
#[must_use]
pub fn is_majority(some: usize, all: usize) -> bool {
    some >= majority_of(all)
}
