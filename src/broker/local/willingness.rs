//! Whether this node takes leadership: docs/decisions/0027-links-that-work-one-way.md.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// A node that was told to hand over has stopped by then, where it was to: its pod has a minute for that.
const STOPS_WITHIN: Duration = Duration::from_secs(120);
/// How long a node is in reserve that has handed over for slow links a second time. It is twice as long each further time.
const FIRST_RESERVE: Duration = Duration::from_secs(15 * 60);
/// Slow links count as the first where there were none for so long out of reserve. Longer than any hand-back waits.
const REMEMBERED: Duration = Duration::from_secs(15 * 60);

/// What has happened to this node that speaks against its leading.
#[derive(Default)]
pub(crate) struct Willingness(Mutex<State>);

#[derive(Default)]
struct State {
    /// When it was last told to hand over all that it leads.
    handed_over: Option<Instant>,
    /// When its stop began, once it has.
    stops_since: Option<Instant>,
    /// It has handed over for slow links, and these have not been quick since.
    is_slow: bool,
    /// When that began last, and for how long it is in reserve from then on.
    reserve: Option<(Instant, Duration)>,
}

impl Willingness {
    /// Whether this node takes leadership at all.
    pub(crate) fn accepts(&self) -> bool {
        self.state().handed_over.is_none_or(|at| at.elapsed() >= STOPS_WITHIN)
    }

    /// Whether it takes only what a leader cannot keep, and nothing that would merely be led better here.
    pub(crate) fn is_in_reserve(&self) -> bool {
        let state = self.state();
        state.handed_over.is_some() || state.reserve.is_some_and(|(since, lasts)| since.elapsed() < lasts)
    }

    /// It is told to hand over all that it leads.
    pub(crate) fn note_stop(&self) {
        self.state().handed_over = Some(Instant::now());
    }

    /// It stops: gives since when. That is since it was told to hand over, where it has taken nothing since, as before a pod's
    /// signal; else since this was first asked.
    pub(crate) fn stops_since(&self) -> Instant {
        let mut state = self.state();
        let told = state.handed_over.filter(|at| at.elapsed() < STOPS_WITHIN);
        *state.stops_since.get_or_insert(told.unwrap_or_else(Instant::now))
    }

    /// It hands something over only because its links are slow. Where that comes back with its shards, these may be the cause.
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

    /// It is linked with most nodes, and not slowly.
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
