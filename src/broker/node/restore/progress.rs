//! What one attempt to restore a shard leaves to the next.

use ferrymq_archive::Base;

/// How far the attempts to restore a shard got, since this node was started.
#[derive(Default)]
pub(super) struct Progress {
    /// The base that the replica has begun to take.
    base: Option<Base>,
    /// How many of its parts the replica has, and how many bytes of its state.
    taken: (u32, u64),
}

impl Progress {
    /// The part of a base that comes next, and where in the state it goes on. A replica takes one base at a time.
    pub(super) fn resume(&mut self, base: &Base) -> (u32, u64) {
        if self.base.as_ref() != Some(base) {
            (self.base, self.taken) = (Some(base.clone()), (0, 0));
        }
        self.taken
    }

    /// The replica has so many parts of the base, and so many bytes of its state.
    pub(super) fn took(&mut self, parts: u32, bytes: u64) {
        self.taken = (parts, bytes);
    }

    /// The replica may have let go of what it had of the base.
    pub(super) fn forget_base(&mut self) {
        self.base = None;
    }
}
