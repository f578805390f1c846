//! What time it is, as the brokers agree: the clock of one may be wrong, and what is too old is deleted by it.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use ferrymq_replication::{Clock, NodeId, task};
use tokio::time::Instant;

use super::Peers;
use crate::majority::is_majority;

/// Clocks that seem to differ by fewer milliseconds count as one: what they say takes a while to come.
const SAME: i64 = 10_000;
/// A clock that tells a time so many milliseconds before its last one was put back. By less, two tasks may have passed each other.
const PUT_BACK: u64 = 1000;
/// A time that was told counts against those that come later than it did for at least so long, and for twice that at most while
/// more are told: they may be those of a clock that was put back unseen.
const REMEMBERED: Duration = Duration::from_secs(5 * 60);

/// A time that a node told, and when it came by a clock that nobody sets: this one's own time of day may jump.
#[derive(Debug, Clone, Copy)]
struct Told {
    time: u64,
    at: Instant,
}

impl Told {
    /// What that node's clock says now, less the time that this was on its way.
    fn now(self) -> u64 {
        self.time.saturating_add(u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// The one that was on its way for less long.
    fn or_quicker(self, other: Self) -> Self {
        if other.now() > self.now() { other } else { self }
    }
}

/// What is known of another node's clock. What it tells can wait behind messages for minutes, and never comes too early.
#[derive(Debug)]
struct Heard {
    last: Told,
    /// The quickest of what came from `since` on.
    quickest: Told,
    since: Instant,
    /// The same, of the period before.
    quickest_before: Told,
}

impl Heard {
    fn first(told: Told) -> Self {
        Self { last: told, quickest: told, since: told.at, quickest_before: told }
    }

    fn learn(&mut self, told: Told) {
        // What is told keeps its order, however late it is: this clock was put back.
        if self.last.time.saturating_sub(told.time) >= PUT_BACK {
            *self = Self::first(told);
        } else if self.since.elapsed() >= REMEMBERED {
            // Only one period ends, however long nothing came: what comes first after that may have waited all the time.
            *self = Self { quickest_before: self.quickest, ..Self::first(told) };
        } else {
            self.last = told;
            self.quickest = self.quickest.or_quicker(told);
        }
    }

    /// What the clock says now, where all that seems to be behind was only late.
    fn latest(&self) -> u64 {
        self.quickest.or_quicker(self.quickest_before).now()
    }
}

/// What other nodes told of their time.
#[derive(Debug, Default)]
pub(crate) struct Clocks(Mutex<BTreeMap<NodeId, Heard>>);

impl Clocks {
    /// A node told its time; 0 where it did not.
    pub(crate) fn learn(&self, node: NodeId, time: u64) {
        if time > 0 {
            let told = Told { time, at: Instant::now() };
            let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            known.entry(node).or_insert_with(|| Heard::first(told)).learn(told);
        }
    }

    /// By how many milliseconds the clocks of most nodes are ahead of this one's, which says `own`, at least and at most: of two
    /// that differ it is not known which is right, nor whether one that seems to have fallen behind is only heard late. None while
    /// too few of them are known.
    fn agreed(&self, others: &[NodeId], own: u64) -> Option<(i64, i64)> {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::BelieveOwnClock.is_set() {
            return Some((0, 0));
        }
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let heard: Vec<&Heard> = others.iter().filter_map(|node| known.get(node)).collect();
        let at = |place: usize, time: fn(&Heard) -> u64| {
            let ahead = heard.iter().map(|heard| time(heard).cast_signed().saturating_sub(own.cast_signed()));
            let mut ahead: Vec<i64> = ahead.chain([0]).collect();
            ahead.sort_unstable();
            ahead.get(place).map(|ahead| if ahead.abs() < SAME { 0 } else { *ahead })
        };
        let clocks = heard.len() + 1;
        let middle = (at(heard.len() / 2, |heard| heard.last.now())?, at(clocks / 2, Heard::latest)?);
        is_majority(clocks, others.len() + 1).then_some(middle)
    }

    /// The latest time that the clocks of most of all nodes are known to have reached: most of those that are known may be few.
    fn reached(&self, others: &[NodeId], own: u64) -> Option<u64> {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::BelieveOwnClock.is_set() {
            return Some(own);
        }
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let told = others.iter().filter_map(|node| known.get(node)).map(|heard| heard.last.now());
        let mut times: Vec<u64> = told.chain([own]).collect();
        times.sort_unstable();
        let nodes = others.len() + 1;
        let time = times.into_iter().nth_back(nodes / 2)?;
        Some(if time.abs_diff(own) < SAME.unsigned_abs() { own } else { time })
    }
}

impl Peers {
    /// Milliseconds since 1970, by the clocks of most nodes, and not later than it is; none while it is not known what these
    /// say. What is deleted too late by that does no harm.
    pub(crate) fn time(&self) -> Option<u64> {
        let own = task::time_of_day();
        let (least, _) = self.clocks.agreed(&self.others(), own)?;
        Some(own.saturating_add_signed(least))
    }

    /// The same, but earlier where the clocks that are not known could make it so. That is too careful for what is put in order by
    /// its time: one clock that is behind can decide it.
    pub(crate) fn time_to_trim_by(&self) -> Option<u64> {
        self.clocks.reached(&self.others(), task::time_of_day())
    }

    /// By how many milliseconds what entries are stamped with is ahead of this node's clock; none while it is not known what the
    /// others say.
    pub(crate) fn ahead(&self) -> Option<i64> {
        self.clocks.agreed(&self.others(), task::time_of_day()).map(|(_, most)| most)
    }

    /// What entries are to be stamped by: the time that most nodes agree on, and not earlier than it is, or they would seem to be
    /// old as soon as that is known. None while it is not known what the others say.
    pub(crate) fn agreed_clock(&self) -> Option<Clock> {
        let (others, own) = (self.others(), task::time_of_day());
        let (_, ahead) = self.clocks.agreed(&others, own)?;
        // Who is alone has no better one, and its machine may have slept.
        Some(if others.is_empty() { Clock::default() } else { Clock::ahead_of(own, ahead) })
    }

    /// Has all that this node sends to shards from now on stamped no earlier than this. So a restore to a time that has a step of a
    /// transaction or a forward has the steps before it too, whichever shards they are in.
    pub(crate) fn observe_stamp(&self, stamp: u64) {
        if stamp != self.latest_stamp.get() {
            self.latest_stamp.observe(stamp, task::time_of_day().saturating_add_signed(self.ahead().unwrap_or(0)));
        }
    }

    fn others(&self) -> Vec<NodeId> {
        self.links.peers().into_iter().map(|(node, _)| node).collect()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const HOUR: i64 = 3_600_000;
    const SECOND: Duration = Duration::from_secs(1);

    /// A node whose clock is right, and two others.
    struct Three {
        clocks: Clocks,
        own: u64,
    }

    impl Three {
        /// They have told the right time.
        fn new() -> Self {
            let three = Self { clocks: Clocks::default(), own: task::time_of_day() };
            assert_eq!(three.hear(0), (0, 0));
            three
        }

        async fn pass(&mut self, time: Duration) {
            advance(time).await;
            self.own += u64::try_from(time.as_millis()).unwrap();
        }

        /// What is agreed once both have told a time that is behind by so many milliseconds when it comes.
        fn hear(&self, behind: i64) -> (i64, i64) {
            [2, 3].iter().for_each(|node| self.clocks.learn(*node, self.own.saturating_add_signed(-behind)));
            self.clocks.agreed(&[2, 3], self.own).unwrap()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn times_that_come_ever_later_put_no_stamps_back() {
        let mut three = Three::new();
        // A period ends meanwhile.
        three.pass(REMEMBERED / 2).await;
        for second in 1..=REMEMBERED.as_secs().cast_signed() {
            three.pass(SECOND).await;
            assert_eq!(three.hear(second * 900).1, 0, "after {second} s");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn times_that_have_waited_while_a_node_stood_still_put_no_stamps_back() {
        let mut three = Three::new();
        three.pass(SECOND * 3600).await;
        for behind in [HOUR - 250, HOUR - 500] {
            assert_eq!(three.hear(behind).1, 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn clocks_that_are_put_back_unseen_are_followed_at_once_to_delete_and_within_minutes_to_stamp() {
        let mut three = Three::new();
        three.pass(SECOND * 60).await;
        assert_eq!(three.hear(30_000), (-30_000, 0));
        three.pass(REMEMBERED).await;
        three.hear(30_000);
        three.pass(REMEMBERED).await;
        assert_eq!(three.hear(30_000), (-30_000, -30_000));
        assert_eq!(three.hear(HOUR), (-HOUR, -HOUR), "it is seen where they tell an earlier time than before");
    }

    #[tokio::test(start_paused = true)]
    async fn clocks_that_jump_ahead_for_a_moment_leave_no_stamps_ahead() {
        for (usual, jump) in [(0, HOUR), (0, SAME), (SAME - 3000, 3000)] {
            let mut three = Three::new();
            assert_eq!(three.hear(-usual - jump).1, usual + jump);
            three.pass(SECOND / 4).await;
            assert_eq!(three.hear(-usual), (0, 0), "after a jump of {jump} ms");
        }
    }

    #[test]
    fn one_clock_that_is_wrong_is_not_believed() {
        let clocks = Clocks::default();
        let learn = |node, hours| clocks.learn(node, task::time_of_day().saturating_add_signed(hours * HOUR));
        let hours = |ahead: i64| (ahead + HOUR / 2).div_euclid(HOUR);
        let agreed = |others: &[NodeId]| {
            clocks.agreed(others, task::time_of_day()).map(|(least, most)| (hours(least), hours(most)))
        };
        assert_eq!(agreed(&[]), Some((0, 0)), "a node that is alone");
        clocks.learn(2, 0);
        assert_eq!(agreed(&[2, 3]), None, "nobody told yet");
        learn(2, 2);
        assert_eq!(agreed(&[2, 3]), Some((0, 2)));
        learn(2, -2);
        assert_eq!(
            agreed(&[2, 3]),
            Some((-2, 0)),
            "one is right: the earlier deletes less, and the later makes nothing old"
        );
        learn(3, 0);
        assert_eq!(agreed(&[2, 3]), Some((0, 0)));
        learn(3, -2);
        assert_eq!(agreed(&[2, 3]), Some((-2, -2)), "its own is the wrong one");
        [2, 3].iter().for_each(|node| clocks.learn(*node, task::time_of_day() - 300));
        assert_eq!(clocks.agreed(&[2, 3], task::time_of_day()), Some((0, 0)), "what they said was on its way");
    }

    #[test]
    fn a_clock_that_jumps_is_not_believed_until_the_others_tell_their_time_again() {
        let (clocks, before) = (Clocks::default(), task::time_of_day());
        [2, 3].iter().for_each(|node| clocks.learn(*node, before));
        for jump in [24 * HOUR, -24 * HOUR] {
            let (ahead, _) = clocks.agreed(&[2, 3], before.saturating_add_signed(jump)).unwrap();
            assert!((ahead + jump).abs() < HOUR, "{ahead}");
        }
    }
}
