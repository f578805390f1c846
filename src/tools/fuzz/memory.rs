//! How much memory something takes while it runs.
//!
//! All that this thread takes and gives back is counted, by an allocator that hands everything on to the system's. An allocator
//! is unsafe by its nature; this is the only unsafe code here.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
};

thread_local! {
    /// Bytes that this thread has taken and not given back. Below 0 where it gives back what others took.
    static NOW: Cell<isize> = const { Cell::new(0) };
    /// The most that it was since somebody began to look.
    static MOST: Cell<isize> = const { Cell::new(0) };
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct Counting;

fn count(taken: isize) {
    let now = NOW.get() + taken;
    NOW.set(now);
    MOST.set(MOST.get().max(now));
}

#[allow(unsafe_code, reason = "there is no other way to count what is allocated")]
// SAFETY: the system's allocator does all of it; what is counted beside neither allocates nor panics.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // SAFETY: as the caller says.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // SAFETY: as the caller says.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        // SAFETY: as the caller says: it is of this allocator, and so of the system's.
        unsafe { System.dealloc(memory, layout) }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size.cast_signed() - layout.size().cast_signed());
        // SAFETY: as the caller says: it is of this allocator, and so of the system's.
        unsafe { System.realloc(memory, layout, size) }
    }
}

/// The most bytes that this thread has at a time while it does something, beside what it had before.
pub(crate) fn most_during(work: impl FnOnce()) -> usize {
    let before = NOW.get();
    MOST.set(before);
    work();
    MOST.get().saturating_sub(before).unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_held_at_a_time_counts_and_not_what_is_taken_in_all() {
        let most = most_during(|| {
            for _ in 0..100 {
                drop(std::hint::black_box(vec![0_u8; 10_000]));
            }
        });
        assert!((10_000..20_000).contains(&most), "{most}");
    }
}
