//! How often a shard is handed back to a node that loses it again and again: docs/decisions/0028-handing-back-less-often.md.

use std::{collections::BTreeMap, time::Duration};

use ferrymq_replication::NodeId;
use tokio::time::Instant;

/// The least time between the first hand-back of a shard and the second. It is twice as long after each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
/// It grows no further than this.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// A hand-back counts as the first where there was none for so long.
const REMEMBERED: Duration = Duration::from_secs(600);

/// A shard goes to the node that is to lead it, only so that leaders are spread evenly.
#[derive(Clone, Copy)]
pub(crate) struct HandBack {
    pub(crate) shard: u32,
    /// The term in which this node leads it.
    pub(crate) term: u64,
    pub(crate) to: NodeId,
    /// The run of that node, where it has told it.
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
    /// Whether it may be made now. One that is under way may always be asked for again: its leader takes nothing meanwhile.
    pub(crate) fn is_due(&self, next: HandBack) -> bool {
        self.before(next).is_none_or(|made| made.hand_back.term == next.term || made.at.elapsed() >= made.pause)
    }

    /// It is made now.
    pub(crate) fn note(&mut self, hand_back: HandBack) {
        self.0.retain(|_, made| made.at.elapsed() < REMEMBERED);
        let pause = match self.before(hand_back) {
            None => FIRST_PAUSE,
            Some(made) if made.hand_back.term == hand_back.term => made.pause,
            Some(made) => LONGEST_PAUSE.min(made.pause * 2),
        };
        self.0.insert(hand_back.shard, Made { hand_back, at: Instant::now(), pause });
    }

    /// The last one of this shard, where that went to the same run of the same node.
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
