//! The ping round-trip times of a connection. Pings never wait for a disk, so they distinguish a slow network from a
//! slow disk.
//!
//! Pings queue behind all other frames in both directions, so a pong also shows how far the peer has read.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::deadline::TheirTime;

/// How often a ping goes out.
pub(super) const PING: Duration = Duration::from_millis(500);
/// This many consecutive slow pings mark a connection as slow. It is a count and not a duration, because a node that
/// stalled has missed only a few pings.
const COUNTED: usize = 10;
/// On an uncongested link, the ping that follows a frame is sent and answered within this time.
const THROUGH: Duration = PING.saturating_mul(2);

/// The recent pings of one connection. They are not numbered, and are answered in order.
#[derive(Default)]
pub(super) struct Pings(Mutex<State>);

#[derive(Default)]
struct State {
    last_sent: Option<Instant>,
    unanswered: u32,
    /// When the last answered ping was sent.
    read_until: Option<Instant>,
    /// Nothing is being received, not even a keepalive.
    is_silent: bool,
    /// The round-trip times of the last answered pings.
    round_trips: VecDeque<Duration>,
    their_time: TheirTime,
}

impl Pings {
    /// Records that a ping was sent.
    pub(super) fn sent(&self) {
        let mut state = self.state();
        state.last_sent = Some(Instant::now());
        state.unanswered = state.unanswered.saturating_add(1);
    }

    /// Records the answer to the oldest unanswered ping.
    pub(super) fn answered(&self) {
        let mut state = self.state();
        let (Some(last_sent), Some(later)) = (state.last_sent, state.unanswered.checked_sub(1)) else { return };
        state.unanswered = later;
        state.read_until = last_sent.checked_sub(PING * later);
        if state.round_trips.len() == COUNTED {
            state.round_trips.pop_front();
        }
        state.round_trips.push_back(last_sent.elapsed() + PING * later);
    }

    /// Records the connection time from the pong that has just arrived.
    pub(super) fn learn_time(&self, time: u64) {
        let mut state = self.state();
        // The exact send time is known only for the last ping.
        let round_trip = state.last_sent.filter(|_| state.unanswered == 0).map(|sent| sent.elapsed());
        state.their_time.learn(time, round_trip);
    }

    /// Returns the deadline that is `limit` from now, in connection time.
    pub(super) fn deadline(&self, limit: Duration) -> u64 {
        self.state().their_time.deadline(limit)
    }

    /// A silent connection stays open while the peer accepts its large frames, but callers do not extend their waits
    /// for it.
    pub(super) fn set_silent(&self, is_silent: bool) {
        self.state().is_silent = is_silent;
    }

    /// Whether all recent pings took longer than `limit`.
    pub(super) fn are_slower_than(&self, limit: Duration) -> bool {
        self.state().round_trips.iter().filter(|took| **took > limit).count() == COUNTED
    }

    /// Whether a frame that either end sent at `sent` should have arrived by now, but may still be in transit.
    pub(super) fn holds_up(&self, sent: Instant) -> bool {
        let state = self.state();
        !state.is_silent && sent.elapsed() >= THROUGH && state.read_until.is_none_or(|until| until <= sent)
    }

    /// Waits until the answer to a call sent now is overdue: for `limit`, plus the time for which the link delays the
    /// call and whatever the peer has sent by then.
    pub(super) async fn until_overdue(&self, limit: Duration) {
        self.until_through().await;
        sleep(limit.saturating_sub(2 * THROUGH)).await;
        self.until_through().await;
    }

    /// Waits until everything that either end has sent so far has arrived.
    async fn until_through(&self) {
        let now = Instant::now();
        sleep(THROUGH).await;
        while self.holds_up(now) {
            sleep(PING).await;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(200);

    #[tokio::test(start_paused = true)]
    async fn a_deadline_is_not_late_by_what_this_clock_has_gained_on_the_other() {
        let pings = Pings::default();
        advance(Duration::from_secs(60)).await;
        pings.sent();
        pings.sent();
        advance(Duration::from_millis(10)).await;
        // For all that is known, this one is old.
        pings.answered();
        pings.learn_time(55_000);
        assert_eq!(pings.deadline(LIMIT), 60_149);
        pings.answered();
        pings.learn_time(55_000);
        assert_eq!(pings.deadline(LIMIT), 55_210);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_slow_after_many_late_answers_on_end_and_until_one_is_in_time() {
        let pings = Pings::default();
        pings.sent();
        advance(PING).await;
        // Each answer comes just after the next ping has gone out.
        for _ in 0..COUNTED {
            assert!(!pings.are_slower_than(LIMIT));
            pings.sent();
            pings.answered();
            advance(PING).await;
        }
        assert!(pings.are_slower_than(LIMIT));
        pings.answered();
        assert!(pings.are_slower_than(LIMIT));
        pings.sent();
        advance(LIMIT / 2).await;
        pings.answered();
        assert!(!pings.are_slower_than(LIMIT));
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_is_held_up_until_a_ping_behind_it_is_answered() {
        let pings = Pings::default();
        pings.sent();
        let sent = Instant::now();
        for _ in 0..4 {
            assert_eq!(pings.holds_up(sent), sent.elapsed() >= THROUGH);
            advance(PING).await;
            pings.sent();
        }
        pings.answered();
        assert!(pings.holds_up(sent), "that one was in front of it");
        pings.answered();
        assert!(!pings.holds_up(sent));
    }
}
