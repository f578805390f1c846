//! A broker's memory usage and limits.

use std::{env, fs, num::NonZeroUsize, thread::available_parallelism};

use ferrymq_admin_api::Configuration;

/// The share of available memory that a broker may use before publishers are blocked. The rest is for data in flight at
/// that point.
const SHARE: f64 = 0.6;
/// The memory assumed to be available if it cannot be determined.
const UNKNOWN: u64 = 1 << 30;
/// A broker gets one worker thread per this many bytes of its high-water mark.
const BYTES_FOR_A_WORKER: u64 = 128 << 20;

/// Returns the resident memory of this process in bytes, or 0 if unknown. File-backed pages, such as the executable, do
/// not count: the kernel reclaims them before it kills a process.
pub(crate) fn used() -> u64 {
    // Some kernels for ARM have pages of 16 or 64 KiB.
    let page_bytes = rustix::param::page_size() as u64;
    fs::read_to_string("/proc/self/statm").ok().and_then(|statm| resident_in(&statm, page_bytes)).unwrap_or(0)
}

fn resident_in(statm: &str, page_bytes: u64) -> Option<u64> {
    let pages = |field| statm.split_whitespace().nth(field)?.parse::<u64>().ok();
    Some(pages(1)?.saturating_sub(pages(2)?) * page_bytes)
}

/// Bytes of memory beyond which publishers wait.
pub(crate) fn high_water(configuration: &Configuration) -> u64 {
    high_water_within(configuration.memory_high_water_bytes, available())
}

/// Ignores a mark that the broker would be killed before reaching: a `LimitRange` may impose a limit that the spec does
/// not show.
fn high_water_within(asked: Option<u64>, available: Option<u64>) -> u64 {
    let reachable = asked.filter(|asked| available.is_none_or(|available| *asked < available));
    reachable.unwrap_or_else(|| share_of(available.unwrap_or(UNKNOWN)))
}

/// Returns the number of worker threads: one per core, or `TOKIO_WORKER_THREADS`; but beyond two, only one per 128 MiB
/// of the high-water mark. The allocator keeps memory for each thread, and a sleeping thread does not release it:
/// docs/decisions/0026-freed-memory.md.
#[must_use]
pub fn worker_threads(configuration: &Configuration) -> usize {
    let said = env::var("TOKIO_WORKER_THREADS").ok().and_then(|threads| threads.parse().ok());
    let cores = said.or_else(|| available_parallelism().ok()).map_or(1, NonZeroUsize::get);
    workers_within(high_water(configuration), cores)
}

fn workers_within(high_water: u64, cores: usize) -> usize {
    usize::try_from(high_water / BYTES_FOR_A_WORKER).unwrap_or(cores).max(2).min(cores)
}

/// Bytes of memory that the container has, or the machine.
fn available() -> Option<u64> {
    let limits = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];
    let limits = limits.iter().filter_map(|path| fs::read_to_string(path).ok()?.trim().parse::<u64>().ok());
    limits.chain(total()).min()
}

fn share_of(bytes: u64) -> u64 {
    (bytes as f64 * SHARE) as u64
}

fn total() -> Option<u64> {
    total_in(&fs::read_to_string("/proc/meminfo").ok()?)
}

fn total_in(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find(|line| line.starts_with("MemTotal:"))?;
    let kibibytes: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kibibytes * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_may_take_a_share_of_the_memory_there_is() {
        assert_eq!(total_in("MemFree: 1 kB\nMemTotal:  1000 kB\n"), Some(1_024_000));
        assert_eq!(share_of(1000), 600);
        assert_eq!(resident_in("9 3 1 0\n", 4096), Some(8192));
        assert!(used() > 0);
        assert!(high_water_within(None, available()) > 0);
    }

    #[test]
    fn a_mark_that_cannot_be_reached_is_as_none() {
        for (asked, mark) in [(None, 600), (Some(900), 900), (Some(1000), 600), (Some(2000), 600)] {
            assert_eq!(high_water_within(asked, Some(1000)), mark, "{asked:?}");
        }
        assert_eq!(high_water_within(Some(u64::MAX), None), u64::MAX);
    }

    #[test]
    fn threads_serve_as_far_as_there_are_cores_and_memory_for_them() {
        assert_eq!(workers_within(share_of(1 << 30), 128), 4);
        assert_eq!(workers_within(share_of(64 << 30), 16), 16);
        assert_eq!((workers_within(16 << 20, 128), workers_within(16 << 20, 1)), (2, 1));
    }

    #[test]
    fn large_pages_count_as_large_as_they_are() {
        assert_eq!(resident_in("9 3 1 0\n", 64 << 10), Some(128 << 10));
    }
}
