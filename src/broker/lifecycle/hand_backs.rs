//! Backoff for handing a shard back to a node that keeps losing its leadership:
//! docs/decisions/0028-handing-back-less-often.md.

use std::{collections::BTreeMap, time::Duration};

use ferrymq_replication::NodeId;
use tokio::time::Instant;

/// The minimum delay between a shard's first and second hand-back. It doubles after each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
/// The maximum delay.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// The backoff resets after this long without a hand-back.
const REMEMBERED: Duration = Duration::from_secs(600);

/// A leadership transfer to a shard's preferred node, made only to spread leaders evenly.
#[derive(Clone, Copy)]
pub(crate) struct HandBack {
    pub(crate) shard: u32,
    /// The term in which this node leads it.
    pub(crate) term: u64,
    pub(crate) to: NodeId,
    /// The target's run, if it has reported it.
    pub(crate) run: Option<u64>,
}

/// The last hand-back that this node has made of each shard.
#[derive(Default)]
pub(crate) struct HandBacks(BTreeMap<u32, Made>);

struct Made {
    hand_back: HandBack,
    at: Instant,
    pause: Duration,
}

impl HandBacks {
    /// Whether `next` is allowed now. A hand-back in flight may always be repeated, because its leader accepts nothing
    /// meanwhile.
    pub(crate) fn is_due(&self, next: HandBack) -> bool {
        self.before(next).is_none_or(|made| made.hand_back.term == next.term || made.at.elapsed() >= made.pause)
    }

    /// Records a hand-back that starts now.
    pub(crate) fn note(&mut self, hand_back: HandBack) {
        self.0.retain(|_, made| made.at.elapsed() < REMEMBERED);
        let pause = match self.before(hand_back) {
            None => FIRST_PAUSE,
            Some(made) if made.hand_back.term == hand_back.term => made.pause,
            Some(made) => LONGEST_PAUSE.min(made.pause * 2),
        };
        self.0.insert(hand_back.shard, Made { hand_back, at: Instant::now(), pause });
    }

    /// Returns the shard's last hand-back, if it went to the same run of the same node.
    fn before(&self, next: HandBack) -> Option<&Made> {
        self.0.get(&next.shard).filter(|made| made.hand_back.to == next.to && made.hand_back.run == next.run)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const FIRST: HandBack = HandBack { shard: 1, term: 1, to: 2, run: Some(1) };

    /// Makes a hand-back as soon as it is due; gives the seconds that it has waited.
    async fn wait_and_make(hand_backs: &mut HandBacks, next: HandBack) -> u64 {
        let since = Instant::now();
        while !hand_backs.is_due(next) {
            advance(Duration::from_secs(5)).await;
        }
        hand_backs.note(next);
        since.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_loses_a_shard_again_and_again_waits_ever_longer_until_it_has_kept_it() {
        let mut hand_backs = HandBacks::default();
        for (term, waits) in (1..).zip([0, 10, 20, 40, 80, 160, 300, 300]) {
            assert_eq!(wait_and_make(&mut hand_backs, HandBack { term, ..FIRST }).await, waits);
        }
        advance(REMEMBERED).await;
        for (term, waits) in (20..).zip([0, 10]) {
            assert_eq!(wait_and_make(&mut hand_backs, HandBack { term, ..FIRST }).await, waits);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_hand_back_does_not_wait_that_is_under_way_or_of_another_shard_or_to_another_node_or_run() {
        let again = HandBack { term: 3, ..FIRST };
        let others = [HandBack { shard: 2, ..again }, HandBack { to: 3, ..again }, HandBack { run: Some(2), ..again }];
        for next in others.into_iter().chain([FIRST]) {
            let mut hand_backs = HandBacks::default();
            hand_backs.note(FIRST);
            assert_eq!(wait_and_make(&mut hand_backs, next).await, 0);
            assert_eq!(wait_and_make(&mut hand_backs, HandBack { term: 5, ..next }).await, 10);
        }
    }
}
