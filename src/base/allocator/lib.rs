//! The allocator of the binary, and when it gives memory back to the system: docs/decisions/0026-freed-memory.md.
//!
//! mimalloc has no safe way to be told that. These are the only unsafe calls of the binary's own code, and they take nothing but
//! numbers.

#![allow(unsafe_code, reason = "functions of the C library are called")]

use std::ffi::c_long;

use libmimalloc_sys::{mi_collect, mi_option_get, mi_option_set, mi_option_t};
pub use mimalloc::MiMalloc as Allocator;

/// `mi_option_purge_delay` of `mimalloc.h`, which the bindings have no name for: for so many milliseconds freed memory stays.
const PURGE_DELAY: mi_option_t = 15;

/// Gives freed memory back to the system. There is to be one in a process.
#[derive(Debug)]
pub struct Purger {
    /// The allocator's own, or what `MIMALLOC_PURGE_DELAY` says.
    usual_delay: c_long,
}

impl Default for Purger {
    fn default() -> Self {
        // SAFETY: the option exists.
        Self { usual_delay: unsafe { mi_option_get(PURGE_DELAY) } }
    }
}

impl Purger {
    /// Gives back what was freed some time ago; to be called a few times a second. While the process `is_thrifty`, what is freed
    /// goes back at once, which costs a page fault for each page that is needed again.
    pub fn purge(&self, is_thrifty: bool) {
        // Without a delay it does not look for what was put off while there was one.
        set_delay(self.usual_delay);
        // SAFETY: it may be called on any thread at any time, and touches nothing that is allocated.
        unsafe { mi_collect(is_thrifty) };
        if is_thrifty {
            set_delay(0);
        }
    }
}

fn set_delay(milliseconds: c_long) {
    // SAFETY: the option exists, and only this sets it. It is one aligned word, which other threads read anew for each purge:
    // either value is right for them.
    unsafe { mi_option_set(PURGE_DELAY, milliseconds) };
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::{fs, hint::black_box};

    use super::*;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    fn resident_mebibytes() -> u64 {
        let statm = fs::read_to_string("/proc/self/statm").unwrap();
        statm.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 4096 / (1 << 20)
    }

    #[test]
    fn what_is_freed_stays_for_a_while_unless_the_process_is_thrifty() {
        let (purger, before) = (Purger::default(), resident_mebibytes());
        assert_eq!(purger.usual_delay, 1000, "it is the number of another option, or the default is another one");
        let kept = || resident_mebibytes().saturating_sub(before);
        let use_and_free = || drop(black_box(vec![7_u8; 64 << 20]));
        use_and_free();
        assert!(kept() > 48);
        purger.purge(true);
        assert!(kept() < 16, "what was freed before stays");
        use_and_free();
        assert!(kept() < 16, "what is freed now stays");
        purger.purge(false);
        use_and_free();
        assert!(kept() > 48);
    }
}
