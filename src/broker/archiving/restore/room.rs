//! A restore waits for disk space as publishers do, if cleaning can free some.
//!
//! A restore is faster than cleaning and would use the last segment, where cleaning cannot continue. But no consumer is
//! admitted, so if nothing is being cleaned, only the settlements in the rest of the log can free space.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// How often to check for space. Cleaning runs at the same interval.
const LOOK: Duration = Duration::from_secs(1);
/// How long to wait for one segment to be cleaned. Its data may not fit into the last segment until more of it is
/// settled.
const LONGEST_STANDSTILL: Duration = Duration::from_secs(120);
/// The restore stops waiting after this many stalls. A long log may stall on each of thousands of segments.
const MOST_STANDSTILLS: u32 = 5;

/// Makes a shard's restore wait for cleaning. The `cleaned` arguments come from
/// [`Store::cleaned_for_room`](ferrymq_replication::Store::cleaned_for_room).
#[derive(Default)]
pub(super) struct Room {
    /// The last segment whose wait timed out.
    given_up: Option<u64>,
    /// How many waits have timed out.
    standstills: u32,
}

impl Room {
    /// Returns the segment to wait for, if any.
    pub(super) fn awaited(&self, cleaned: Option<u64>) -> Option<u64> {
        cleaned.filter(|segment| self.given_up != Some(*segment) && self.standstills < MOST_STANDSTILLS)
    }

    /// Waits until there is space, or cleaning frees none.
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
