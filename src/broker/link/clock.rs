//! The time that the brokers agree on. Data is deleted by age, and a single broker's clock may be wrong.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use ferrymq_replication::{Clock, NodeId, task};
use tokio::time::Instant;

use super::Peers;
use crate::majority::is_majority;

/// Clocks that appear to differ by less than this many milliseconds count as equal, because time reports take a while
/// to arrive.
const SAME: i64 = 10_000;
/// A clock was set back if it reports a time at least this many milliseconds before its previous report. A smaller step
/// may be a race between two tasks.
const PUT_BACK: u64 = 1000;
/// A time report outweighs more delayed ones for at least this long, and at most twice as long while reports keep
/// arriving: the seemingly delayed ones may come from a clock that was set back unnoticed.
const REMEMBERED: Duration = Duration::from_secs(5 * 60);

/// A time that a node reported, and its arrival on the monotonic clock, because the local wall clock may jump.
#[derive(Debug, Clone, Copy)]
struct Told {
    time: u64,
    at: Instant,
}

impl Told {
    /// Returns the current time on that node's clock, minus this report's transit time.
    fn now(self) -> u64 {
        self.time.saturating_add(u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Returns the report with the shorter transit time.
    fn or_quicker(self, other: Self) -> Self {
        if other.now() > self.now() { other } else { self }
    }
}

/// The estimate of a peer's clock. Its reports can be queued behind messages for minutes, but never arrive early.
#[derive(Debug)]
struct Heard {
    last: Told,
    /// The least delayed report in the period that began at `since`.
    quickest: Told,
    since: Instant,
    /// The least delayed report of the previous period.
    quickest_before: Told,
}

impl Heard {
    fn first(told: Told) -> Self {
        Self { last: told, quickest: told, since: told.at, quickest_before: told }
    }

    fn learn(&mut self, told: Told) {
        // Reports arrive in order, however late, so this clock was set back.
        if self.last.time.saturating_sub(told.time) >= PUT_BACK {
            *self = Self::first(told);
        } else if self.since.elapsed() >= REMEMBERED {
            // Advance by only one period, however long the silence was: the first report after it may have been delayed
            // all that time.
            *self = Self { quickest_before: self.quickest, ..Self::first(told) };
        } else {
            self.last = told;
            self.quickest = self.quickest.or_quicker(told);
        }
    }

    /// Returns the clock's current time, assuming that reports which seem behind were only delayed.
    fn latest(&self) -> u64 {
        self.quickest.or_quicker(self.quickest_before).now()
    }
}

/// The times that peers have reported.
#[derive(Debug, Default)]
pub(crate) struct Clocks(Mutex<BTreeMap<NodeId, Heard>>);

impl Clocks {
    /// Records the time that `node` reported. 0 means that it reported none.
    pub(crate) fn learn(&self, node: NodeId, time: u64) {
        if time > 0 {
            let told = Told { time, at: Instant::now() };
            let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            known.entry(node).or_insert_with(|| Heard::first(told)).learn(told);
        }
    }

    /// Returns a lower and an upper bound, in milliseconds, on how far the majority's clocks are ahead of the local
    /// time `own`. It is a range because either of two differing clocks may be right, and a clock that seems behind may
    /// only have delayed reports. Returns `None` while too few clocks are known.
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

    /// Returns the latest time that a majority of all nodes' clocks is known to have reached. A majority of only the
    /// known clocks could be too few.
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
    /// Returns a lower bound on the majority's time, in milliseconds since 1970, or `None` while too few clocks are
    /// known. It may delay a deletion, which is harmless.
    pub(crate) fn time(&self) -> Option<u64> {
        let own = task::time_of_day();
        let (least, _) = self.clocks.agreed(&self.others(), own)?;
        Some(own.saturating_add_signed(least))
    }

    /// Like `time`, but assumes that the unknown clocks are behind. That is too conservative for ordering by time: a
    /// single clock that is behind can decide the result. Retention, expiry and delays go by it, as they must never be early.
    pub(crate) fn time_to_trim_by(&self) -> Option<u64> {
        self.clocks.reached(&self.others(), task::time_of_day())
    }

    /// Returns how many milliseconds entry timestamps are ahead of the local clock, or `None` while too few clocks are
    /// known.
    pub(crate) fn ahead(&self) -> Option<i64> {
        self.clocks.agreed(&self.others(), task::time_of_day()).map(|(_, most)| most)
    }

    /// Returns the clock for entry timestamps: an upper bound on the majority's time. Entries stamped too early would
    /// look old once the true time is known. Returns `None` while too few clocks are known.
    pub(crate) fn agreed_clock(&self) -> Option<Clock> {
        let (others, own) = (self.others(), task::time_of_day());
        let (_, ahead) = self.clocks.agreed(&others, own)?;
        // A lone node has nothing better than its own clock, and its machine may have been suspended.
        Some(if others.is_empty() { Clock::default() } else { Clock::ahead_of(own, ahead) })
    }

    /// Ensures that everything this node sends to shards from now on is stamped no earlier than `stamp`. So a
    /// point-in-time restore that includes one step of a transaction or forward also includes the earlier steps,
    /// whichever shards they are in.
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
