//! The one source of randomness, and of the time of day: on a thread that simulates, both follow from the seed.
//!
//! The order of a `HashMap`, the branch that `select!` tries first, election timeouts and identities all begin with the
//! operating system's `getrandom`, and the time of day with its `clock_gettime`. These take their place in the programs that
//! this crate is linked into: whatever code asks, ours or not, gets the same again for the same seed. It is the only unsafe
//! code here, as a symbol of the C library cannot be given otherwise. Linux only; elsewhere a seed is not replayed exactly.

use std::{
    cell::{Cell, RefCell},
    ffi::{c_int, c_uint, c_void},
    process::Command,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::Chance;

thread_local! {
    static CHANCE: RefCell<Option<Chance>> = const { RefCell::new(None) };
    static TIME_OF_DAY: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Another one with each commit that changes the sources, and the same for a run that is repeated: a failure does not go away by
/// that. Without Git, another one each time.
pub fn first_fresh_seed() -> u64 {
    let tree = Command::new("git").args(["rev-parse", "HEAD:src"]).output().ok();
    let of_tree = tree.and_then(|tree| u64::from_str_radix(str::from_utf8(tree.stdout.get(..12)?).ok()?, 16).ok());
    of_tree.unwrap_or_else(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs())
}

/// From now on, all that is random on this thread follows from the seed. To be called before anything else on a thread.
pub fn follow_seed(seed: u64) {
    CHANCE.set(Some(Chance::new(seed)));
}

/// From now on, this is the time of day on this thread, since 1970, until another one is set.
pub fn set_time_of_day(time: Duration) {
    TIME_OF_DAY.set(Some(time));
}

/// Bytes that follow from the seed; nothing where this thread does not simulate.
fn bytes(length: usize) -> Option<Vec<u8>> {
    CHANCE
        .try_with(|chance| {
            let mut chance = chance.try_borrow_mut().ok()?;
            let chance = chance.as_mut()?;
            Some((0..length).map(|_| chance.any() as u8).collect())
        })
        .ok()
        .flatten()
}

/// The C library's `getrandom`.
///
/// # Safety
///
/// As there: `length` bytes at `buffer` can be written.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "a symbol of the C library is replaced")]
#[unsafe(no_mangle)]
#[allow(unreachable_pub, reason = "for the linker")]
pub unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    match bytes(length) {
        Some(bytes) => {
            // SAFETY: the caller says that so many bytes can be written there, and a new vector is elsewhere.
            unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr(), buffer.cast::<u8>(), length) };
            isize::try_from(length).unwrap_or(isize::MAX)
        }
        // SAFETY: these are the arguments that the system call takes.
        None => unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) as isize },
    }
}

/// The C library's `clock_gettime`.
///
/// # Safety
///
/// As there: a `timespec` at `time` can be written.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "a symbol of the C library is replaced")]
#[unsafe(no_mangle)]
#[allow(unreachable_pub, reason = "for the linker")]
pub unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int {
    match TIME_OF_DAY.try_with(Cell::get).ok().flatten().filter(|_| clock == libc::CLOCK_REALTIME) {
        Some(now) => {
            let seconds = libc::time_t::try_from(now.as_secs()).unwrap_or(libc::time_t::MAX);
            // SAFETY: the caller says that a `timespec` can be written there.
            unsafe { time.write(libc::timespec { tv_sec: seconds, tv_nsec: now.subsec_nanos().into() }) };
            0
        }
        // SAFETY: these are the arguments that the system call takes.
        None => unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as c_int },
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    fn drawn(seed: u64) -> (u64, String) {
        let draw = move || {
            follow_seed(seed);
            (RandomState::new().hash_one(1), uuid::Uuid::new_v4().to_string())
        };
        std::thread::spawn(draw).join().unwrap()
    }

    #[test]
    fn what_is_random_follows_from_the_seed() {
        assert_eq!(drawn(1), drawn(1));
        assert_ne!(drawn(1).0, drawn(2).0);
        assert_ne!(drawn(1).1, drawn(2).1);
    }

    #[test]
    fn the_time_of_day_is_what_was_set_on_this_thread_alone() {
        let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let before = now();
        let simulated = std::thread::spawn(move || {
            set_time_of_day(Duration::from_millis(1_500));
            now()
        });
        assert_eq!(simulated.join().unwrap(), Duration::from_millis(1_500));
        assert!(now() >= before);
    }
}
