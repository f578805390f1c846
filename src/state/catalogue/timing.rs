//! For tests of what something costs.

use std::time::{Duration, Instant};

use super::Catalogue;

/// How long `timed` takes in the fastest of some turns: in the others the machine may have been busy. What `before` does in each
/// turn, whose number it is given, does not count.
pub(crate) fn fastest(
    catalogue: &mut Catalogue,
    before: impl Fn(&mut Catalogue, u32),
    timed: impl Fn(&mut Catalogue),
) -> Duration {
    let turns = (0..20).map(|turn| {
        before(catalogue, turn);
        let begun = Instant::now();
        timed(catalogue);
        begun.elapsed()
    });
    turns.min().expect("there are turns")
}
