//! How far a long run of seeds is.

use std::{
    io::Write as _,
    time::{Duration, Instant},
};

/// After so many seeds it is told.
const TELL_EVERY: u64 = 100;

/// Counts seeds, and tells on standard error how far they are.
#[derive(Debug)]
pub struct Progress {
    began: Instant,
    seeds: u64,
    done: u64,
    failed: u64,
}

impl Progress {
    /// So many seeds begin now.
    pub fn new(seeds: u64) -> Self {
        Self { began: Instant::now(), seeds, done: 0, failed: 0 }
    }

    /// One more has ended.
    pub fn count(&mut self, has_failed: bool) {
        if let Some(line) = self.count_after(self.began.elapsed(), has_failed) {
            // What `eprintln!` says in a test is held back until that ends.
            std::io::stderr().write_all(line.as_bytes()).ok();
        }
    }

    fn count_after(&mut self, taken: Duration, has_failed: bool) -> Option<String> {
        self.done += 1;
        self.failed += u64::from(has_failed);
        let Self { seeds, done, failed, .. } = *self;
        let taken = taken.as_secs();
        let left = taken.saturating_mul(seeds.saturating_sub(done)) / done;
        done.is_multiple_of(TELL_EVERY)
            .then(|| format!("{done} of {seeds} seeds in {taken} s, {failed} failed, about {left} s left\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_hundredth_seed_tells_how_many_failed_and_how_long_the_rest_takes() {
        let mut progress = Progress::new(250);
        let told: Vec<String> =
            (1..=250).filter_map(|seed| progress.count_after(Duration::from_secs(2 * seed), seed == 150)).collect();
        let first = "100 of 250 seeds in 200 s, 0 failed, about 300 s left\n";
        assert_eq!(told, [first, "200 of 250 seeds in 400 s, 1 failed, about 100 s left\n"]);
    }
}
