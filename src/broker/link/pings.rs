//! How long the pings of a connection take. They wait for no disk, so they tell a slow network from a slow disk.
//!
//! They wait behind all other frames, there and back. So an answered one also tells how far the other node has read.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::deadline::TheirTime;

/// How often a ping goes out.
pub(super) const PING: Duration = Duration::from_millis(500);
/// So many pings on end make a connection slow. They are counted and not timed: a node that was held up has missed only a few.
const COUNTED: usize = 10;
/// Within this time a ping goes out behind a frame and is answered, where nothing holds it up.
const THROUGH: Duration = PING.saturating_mul(2);

/// The last pings of one connection. They have no numbers, and are answered in their order.
#[derive(Default)]
pub(super) struct Pings(Mutex<State>);

#[derive(Default)]
struct State {
    last_sent: Option<Instant>,
    unanswered: u32,
    /// When the last one that was answered went out.
    read_until: Option<Instant>,
    /// Nothing comes back, not even a sign of life.
    is_silent: bool,
    /// Those of the last ones that were answered.
    round_trips: VecDeque<Duration>,
    their_time: TheirTime,
}

impl Pings {
    /// One goes out now.
    pub(super) fn sent(&self) {
        let mut state = self.state();
        state.last_sent = Some(Instant::now());
        state.unanswered = state.unanswered.saturating_add(1);
    }

    /// The earliest one that had no answer has got it now.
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

    /// The answer that has just come has told the time of the connection.
    pub(super) fn learn_time(&self, time: u64) {
        let mut state = self.state();
        // Only of the last one is it known exactly when it went out.
        let round_trip = state.last_sent.filter(|_| state.unanswered == 0).map(|sent| sent.elapsed());
        state.their_time.learn(time, round_trip);
    }

    /// The deadline of a call that is waited for so long from now, in the time of the connection.
    pub(super) fn deadline(&self, limit: Duration) -> u64 {
        self.state().their_time.deadline(limit)
    }

    /// A connection on which nothing comes back is kept while its large frames are taken. Nothing is waited for on it.
    pub(super) fn set_silent(&self, is_silent: bool) {
        self.state().is_silent = is_silent;
    }

    /// Whether each of the last ones took longer than this.
    pub(super) fn are_slower_than(&self, limit: Duration) -> bool {
        self.state().round_trips.iter().filter(|took| **took > limit).count() == COUNTED
    }

    /// Whether a frame that either end sent at that time should be through by now, and may still be on its way.
    pub(super) fn holds_up(&self, sent: Instant) -> bool {
        let state = self.state();
        !state.is_silent && sent.elapsed() >= THROUGH && state.read_until.is_none_or(|until| until <= sent)
    }

    /// Ends when the answer to a call that is sent now is overdue: after `limit`, and later by as long as the call, and what the
    /// other node has sent by then, are held up.
    pub(super) async fn until_overdue(&self, limit: Duration) {
        self.until_through().await;
        sleep(limit.saturating_sub(2 * THROUGH)).await;
        self.until_through().await;
    }

    /// Waits until all that either end has sent so far is through.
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
