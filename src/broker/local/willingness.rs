//! Whether this node takes leadership: docs/decisions/0027-links-that-work-one-way.md.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// A node that was told to hand over for a shutdown has stopped within this time: its pod has a one-minute grace
/// period.
const STOPS_WITHIN: Duration = Duration::from_secs(120);
/// How long a node stays in reserve after its second hand-over due to slow links. It doubles with each further one.
const FIRST_RESERVE: Duration = Duration::from_secs(15 * 60);
/// The backoff resets after this long out of reserve without slow links. It is longer than any wait before leadership
/// is handed back.
const REMEMBERED: Duration = Duration::from_secs(15 * 60);

/// The events that count against this node as a leader.
#[derive(Default)]
pub(crate) struct Willingness(Mutex<State>);

#[derive(Default)]
struct State {
    /// When it was last told to hand over all that it leads.
    handed_over: Option<Instant>,
    /// When the shutdown began, if it has.
    stops_since: Option<Instant>,
    /// The node has handed over because of slow links, and they have not recovered since.
    is_slow: bool,
    /// When the last slow period began, and how long the node is in reserve from then.
    reserve: Option<(Instant, Duration)>,
}

impl Willingness {
    /// Whether this node takes leadership at all.
    pub(crate) fn accepts(&self) -> bool {
        self.state().handed_over.is_none_or(|at| at.elapsed() >= STOPS_WITHIN)
    }

    /// Whether this node accepts only leadership that another leader cannot keep, and none for which it is merely the
    /// better choice.
    pub(crate) fn is_in_reserve(&self) -> bool {
        let state = self.state();
        state.handed_over.is_some() || state.reserve.is_some_and(|(since, lasts)| since.elapsed() < lasts)
    }

    /// Records that this node was told to transfer all its leadership.
    pub(crate) fn note_stop(&self) {
        self.state().handed_over = Some(Instant::now());
    }

    /// Returns when the shutdown began. That is when the node was told to hand over (as happens before a pod's signal),
    /// if it has accepted no leadership since. Otherwise it is the first call of this method.
    pub(crate) fn stops_since(&self) -> Instant {
        let mut state = self.state();
        let told = state.handed_over.filter(|at| at.elapsed() < STOPS_WITHIN);
        *state.stops_since.get_or_insert(told.unwrap_or_else(Instant::now))
    }

    /// Records a hand-over caused only by slow links. If they turn slow again when the node gets its shards back, the
    /// shards may be the cause.
    pub(crate) fn note_slow(&self) {
        let mut state = self.state();
        if std::mem::replace(&mut state.is_slow, true) {
            return;
        }
        let lasts = match state.reserve {
            Some((since, lasts)) if since.elapsed() < lasts => return,
            Some((since, lasts)) if since.elapsed() < lasts + REMEMBERED => FIRST_RESERVE.max(lasts * 2),
            _ => Duration::ZERO,
        };
        state.reserve = Some((Instant::now(), lasts));
        if !lasts.is_zero() {
            tracing::warn!(
                minutes = lasts.as_secs() / 60,
                "the links of this broker were slow again while it led: it is in reserve, and does not get its share back"
            );
        }
    }

    /// Records that this node has links to a majority that are not slow.
    pub(crate) fn note_quick(&self) {
        self.state().is_slow = false;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// The links are slow for two rounds, and quick again; gives the minutes for which the node is in reserve then.
    async fn reserve_after_slow_links(willingness: &Willingness) -> u64 {
        willingness.note_slow();
        willingness.note_slow();
        willingness.note_quick();
        let since = Instant::now();
        while willingness.is_in_reserve() {
            advance(Duration::from_secs(60)).await;
        }
        since.elapsed().as_secs() / 60
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_whose_links_are_slow_again_and_again_is_in_reserve_ever_longer_until_they_have_stayed_quick() {
        let willingness = Willingness::default();
        for minutes in [0, 15, 30, 60] {
            assert_eq!(reserve_after_slow_links(&willingness).await, minutes);
        }
        advance(REMEMBERED).await;
        assert_eq!(reserve_after_slow_links(&willingness).await, 0);
    }
}
