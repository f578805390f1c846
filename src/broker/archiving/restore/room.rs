//! A restore waits for room as publishers do, where cleaning makes some.
//!
//! It is faster than cleaning, and would take the last segment, in which that cannot go on. But no consumer is let in: where nothing
//! is cleaned, only the rest of the log can make room, by what it settles.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// How often it is looked whether there is room: cleaning takes a turn as often.
const LOOK: Duration = Duration::from_secs(1);
/// How long one segment is waited for. In the last one it may not fit until more of it is settled.
const LONGEST_STANDSTILL: Duration = Duration::from_secs(120);
/// After so many standstills nothing is waited for any more: a long log may have one for each of thousands of segments.
const MOST_STANDSTILLS: u32 = 5;

/// How the restore of a shard waits for cleaning. What is `cleaned` is told by
/// [`Store::cleaned_for_room`](ferrymq_replication::Store::cleaned_for_room).
#[derive(Default)]
pub(super) struct Room {
    /// The segment that was waited for in vain.
    given_up: Option<u64>,
    /// How many were.
    standstills: u32,
}

impl Room {
    /// The segment that is to be waited for, if any is.
    pub(super) fn awaited(&self, cleaned: Option<u64>) -> Option<u64> {
        cleaned.filter(|segment| self.given_up != Some(*segment) && self.standstills < MOST_STANDSTILLS)
    }

    /// Returns when there is room, or cleaning makes none.
    pub(super) async fn wait(&mut self, cleaned: impl Fn() -> Option<u64>) {
        while let Some(segment) = self.awaited(cleaned()) {
            let since = Instant::now();
            while cleaned() == Some(segment) {
                if since.elapsed() >= LONGEST_STANDSTILL {
                    tracing::warn!(
                        segment,
                        "the disk is nearly full, and cleaning gets no further: the restore goes on"
                    );
                    self.given_up = Some(segment);
                    self.standstills += 1;
                    return;
                }
                sleep(LOOK).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn cleaning_is_waited_for_as_long_as_segments_go() {
        let begun = Instant::now();
        // One goes each minute, and there is room after ten.
        Room::default().wait(|| Some(begun.elapsed().as_secs() / 60).filter(|segment| *segment < 10)).await;
        assert_eq!(begun.elapsed().as_secs() / 60, 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_segment_that_does_not_go_is_waited_for_once() {
        let (mut room, begun) = (Room::default(), Instant::now());
        for _ in 0..3 {
            room.wait(|| Some(7)).await;
        }
        assert!((LONGEST_STANDSTILL..LONGEST_STANDSTILL * 2).contains(&begun.elapsed()));
        assert_eq!(room.awaited(Some(8)), Some(8));
    }

    #[tokio::test(start_paused = true)]
    async fn where_segments_go_only_by_the_replay_not_each_is_waited_for() {
        let (mut room, begun) = (Room::default(), Instant::now());
        for segment in 0..100 {
            room.wait(|| Some(segment)).await;
        }
        assert!(begun.elapsed() < LONGEST_STANDSTILL * (MOST_STANDSTILLS + 1));
    }
}
