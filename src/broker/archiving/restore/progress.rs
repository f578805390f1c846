//! State kept between attempts to restore a shard.

use ferrymq_archive::Base;

use super::room::Room;

/// How far the attempts to restore a shard got, since this node was started.
#[derive(Default)]
pub(super) struct Progress {
    /// The base that the replica has started to load.
    base: Option<Base>,
    /// How many of its parts the replica has, and how many bytes of its state.
    taken: (u32, u64),
    /// The furthest that any attempt got: entries of the log, and before there are any, parts of a base.
    furthest: (u64, u32),
    /// The catalogue may still list a problem from an earlier attempt.
    has_problem: bool,
    /// The state of waiting for cleaning.
    pub(super) room: Room,
}

impl Progress {
    /// Returns the next part of `base`, and the offset in its state at which to resume. A replica loads one base at a
    /// time.
    pub(super) fn resume(&mut self, base: &Base) -> (u32, u64) {
        if self.base.as_ref() != Some(base) {
            (self.base, self.taken) = (Some(base.clone()), (0, 0));
        }
        self.taken
    }

    /// Whether `id` is the base that the replica has started to load.
    pub(super) fn has_begun(&self, id: &str) -> bool {
        self.base.as_ref().is_some_and(|base| base.id == id)
    }

    /// Records that the replica has `parts` parts of the base and `bytes` bytes of its state.
    pub(super) fn took(&mut self, parts: u32, bytes: u64) {
        self.taken = (parts, bytes);
    }

    /// Records that the replica may have discarded its partial base.
    pub(super) fn forget_base(&mut self) {
        self.base = None;
    }

    /// Records that an attempt ended with `entries` entries in the replica.
    pub(super) fn ended(&mut self, entries: u64, has_problem: bool) {
        self.furthest = self.furthest.max((entries, 0));
        self.has_problem = has_problem;
    }

    /// Records that the replica has `entries` entries and `parts` parts of a base. Returns whether that resolves a
    /// reported problem: a lasting problem lets no attempt get further than the earlier ones.
    pub(super) fn gets_past_problem(&mut self, entries: u64, parts: u32) -> bool {
        let is_further = (entries, parts) > self.furthest;
        self.furthest = self.furthest.max((entries, parts));
        is_further && self.has_problem
    }

    /// Records that the catalogue no longer lists a problem for the shard.
    pub(super) fn problem_is_cleared(&mut self) {
        self.has_problem = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_over_when_an_attempt_gets_further_than_all_before_it() {
        let mut progress = Progress::default();
        assert!(!progress.gets_past_problem(0, 2), "there is none");
        progress.ended(0, true);
        // The base begins again, as on a full disk.
        assert!(!progress.gets_past_problem(0, 1));
        progress.ended(0, true);
        assert!(!progress.gets_past_problem(0, 2));
        assert!(progress.gets_past_problem(0, 3));
        assert!(progress.gets_past_problem(10, 0), "the catalogue was not reached");
        progress.problem_is_cleared();
        assert!(!progress.gets_past_problem(20, 0));
    }

    #[test]
    fn what_a_replica_had_before_a_restart_ends_no_problem() {
        let mut progress = Progress::default();
        progress.ended(10, true);
        assert!(!progress.gets_past_problem(10, 0));
        assert!(progress.gets_past_problem(11, 0));
    }
}
