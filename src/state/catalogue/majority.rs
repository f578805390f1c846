//! Majority arithmetic.

/// Returns the smallest majority of `all`.
pub(crate) fn majority_of(all: usize) -> usize {
    all / 2 + 1
}

/// Whether `some` are more than half of `all`.
pub(crate) fn is_majority(some: usize, all: usize) -> bool {
    some >= majority_of(all)
}
