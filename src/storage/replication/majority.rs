//! How many are a majority.

/// The fewest that are a majority of so many.
#[must_use]
pub fn majority_of(all: usize) -> usize {
    all / 2 + 1
}

/// Whether `some` are more than half of `all`.
#[must_use]
pub fn is_majority(some: usize, all: usize) -> bool {
    some >= majority_of(all)
}
