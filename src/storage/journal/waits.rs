//! Tracks what the writer waits for, to distinguish a hung disk from a slow one.

use std::sync::atomic::{AtomicU64, Ordering};

/// The bits that hold the kind of wait. The higher bits count the waits.
const KIND: u64 = 0b11;
const CALL: u64 = 1;
const SEGMENT: u64 = 2;

/// The operation that the journal's writer waits for. Each wait is unique, so a caller that sees one twice knows that
/// it lasted the whole time in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskWait {
    /// One write or one sync, of no more than a batch.
    Call(u64),
    /// The next segment, which may have to be allocated first: about ten syncs.
    Segment(u64),
}

/// The present wait. Only the writer changes it.
#[derive(Debug, Default)]
pub(crate) struct Waits(AtomicU64);

impl Waits {
    pub(crate) fn present(&self) -> Option<DiskWait> {
        let noted = self.0.load(Ordering::Relaxed);
        match noted & KIND {
            CALL => Some(DiskWait::Call(noted)),
            SEGMENT => Some(DiskWait::Segment(noted)),
            _ => None,
        }
    }

    pub(crate) fn for_call<T>(&self, call: impl FnOnce() -> T) -> T {
        self.during(CALL, call)
    }

    pub(crate) fn for_segment<T>(&self, make: impl FnOnce() -> T) -> T {
        self.during(SEGMENT, make)
    }

    fn during<T>(&self, kind: u64, work: impl FnOnce() -> T) -> T {
        let number = self.0.load(Ordering::Relaxed).wrapping_add(KIND + 1);
        self.0.store(number | kind, Ordering::Relaxed);
        let outcome = work();
        self.0.store(number, Ordering::Relaxed);
        outcome
    }
}
