//! When the machine itself stands still. Its disk and its cores may be shared with others, and no broker confirms a message
//! sooner than the disk syncs it: a thread that has nothing to do with the broker syncs a file beside it, and notes when that
//! takes long. It cannot tell who keeps the disk busy, so the figure with these times is told too.

use std::{
    ops::Range,
    os::unix::fs::FileExt as _,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Between two syncs.
const PAUSE: Duration = Duration::from_millis(20);

/// The times in which the machine stood still.
pub(crate) struct Stalls(Vec<Range<Instant>>);

impl Stalls {
    /// Notes until then each time that a kilobyte is synced later than it was due by more than `tolerated`.
    pub(crate) fn watch(until: Instant, tolerated: Duration) -> JoinHandle<Self> {
        thread::spawn(move || {
            let (file, mut stalls) = (tempfile::tempfile().unwrap(), Vec::new());
            while Instant::now() < until {
                let due = Instant::now() + PAUSE;
                thread::sleep(PAUSE);
                file.write_all_at(&[7; 1000], 0).unwrap();
                file.sync_data().unwrap();
                if due.elapsed() > tolerated {
                    stalls.push(due..Instant::now());
                }
            }
            Self(stalls)
        })
    }

    /// How long they lasted together.
    pub(crate) fn total(&self) -> Duration {
        self.0.iter().map(|stall| stall.end - stall.start).sum()
    }

    /// Whether a message that was due then met one of them, or came behind those that did: who keeps a pace needs time to
    /// catch up, and has as much for it as the stall lasted.
    pub(crate) fn held_up(&self, due: Instant) -> bool {
        self.0.iter().any(|stall| (stall.start..stall.end + (stall.end - stall.start)).contains(&due))
    }
}

#[test]
fn only_messages_in_a_stall_and_just_behind_it_are_held_up_by_it() {
    let began = Instant::now();
    let at = |milliseconds| began + Duration::from_millis(milliseconds);
    let stalls = Stalls(vec![at(1000)..at(1200)]);
    assert_eq!([999, 1000, 1399, 1400].map(|due| stalls.held_up(at(due))), [false, true, true, false]);
}
