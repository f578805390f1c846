//! What time it is, as the brokers agree: the clock of one may be wrong, and what is too old is deleted by it.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use ferrymq_replication::{Clock, NodeId, task};
use tokio::time::Instant;

use super::Inner;
use crate::majority::is_majority;

/// Clocks that seem to differ by fewer milliseconds count as one: what they say takes a while to come.
const SAME: i64 = 10_000;

/// What other nodes told last of their time, and when by a clock that nobody sets: this one's own time of day may jump.
#[derive(Debug, Default)]
pub(super) struct Clocks(Mutex<BTreeMap<NodeId, (u64, Instant)>>);

impl Clocks {
    /// A node told its time; 0 where it did not.
    pub(super) fn learn(&self, node: NodeId, time: u64) {
        if time > 0 {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(node, (time, Instant::now()));
        }
    }

    /// By how many milliseconds the clocks of most nodes are ahead of this one's, which says `own`, at least and at most: of two
    /// that differ it is not known which is right. None while too few of them are known.
    fn agreed(&self, others: &[NodeId], own: u64) -> Option<(i64, i64)> {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::BelieveOwnClock.is_set() {
            return Some((0, 0));
        }
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let ahead = |(time, at): &(u64, Instant)| {
            let since = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            time.saturating_add(since).cast_signed().saturating_sub(own.cast_signed())
        };
        let mut ahead: Vec<i64> = others.iter().filter_map(|node| known.get(node).map(ahead)).chain([0]).collect();
        drop(known);
        ahead.sort_unstable();
        let at = |place: usize| ahead.get(place).map(|ahead| if ahead.abs() < SAME { 0 } else { *ahead });
        let middle = (at((ahead.len() - 1) / 2)?, at(ahead.len() / 2)?);
        is_majority(ahead.len(), others.len() + 1).then_some(middle)
    }
}

impl Inner {
    /// Milliseconds since 1970, by the clocks of most nodes, and not later than it is; none while it is not known what these
    /// say. What is deleted too late by that does no harm.
    pub(super) fn time(&self) -> Option<u64> {
        let own = task::time_of_day();
        let (least, _) = self.clocks.agreed(&self.others(), own)?;
        Some(own.saturating_add_signed(least))
    }

    /// By how many milliseconds what entries are stamped with is ahead of this node's clock; none while it is not known what the
    /// others say.
    pub(super) fn ahead(&self) -> Option<i64> {
        self.clocks.agreed(&self.others(), task::time_of_day()).map(|(_, most)| most)
    }

    /// What entries are to be stamped by: the time that most nodes agree on, and not earlier than it is, or they would seem to be
    /// old as soon as that is known. None while it is not known what the others say.
    pub(super) fn agreed_clock(&self) -> Option<Clock> {
        let (others, own) = (self.others(), task::time_of_day());
        let (_, ahead) = self.clocks.agreed(&others, own)?;
        // Who is alone has no better one, and its machine may have slept.
        Some(if others.is_empty() { Clock::default() } else { Clock::ahead_of(own, ahead) })
    }

    /// Has the groups of this node stamp what they take by that clock.
    pub(super) fn set_clocks(&self) {
        let Some(clock) = self.agreed_clock() else { return };
        // A restore to a time takes the catalogue and its shards as they were together.
        if let Some(open) = self.catalogue.get() {
            open.group.set_clock(clock);
        }
        for (_, replica) in self.all_replicas() {
            replica.group.set_clock(clock);
        }
    }

    fn others(&self) -> Vec<NodeId> {
        self.links.peers().into_iter().map(|(node, _)| node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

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
