//! Tracks how long a group's entries have been waiting to be archived.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use tokio::time::Instant;

/// The least time between two marks.
const APART: Duration = Duration::from_secs(1);
/// Marks are at least the oldest mark's age divided by this apart, so a backlog of a year has fewer than a thousand.
const PARTS_OF_AGE: u32 = 64;

/// The backlogs of the groups that a node has a replica of.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    led: HashMap<u32, Backlog>,
    /// These count once this node leads the group, because an election does not reset a backlog's age.
    followed: HashMap<u32, Backlog>,
}

impl Backlogs {
    /// Returns the backlog of a group that this node leads.
    pub(super) fn of_led(&mut self, group: u32) -> &mut Backlog {
        let followed = self.followed.remove(&group);
        self.led.entry(group).or_insert_with(|| followed.unwrap_or_default())
    }

    /// Returns the backlogs of all groups that this node leads.
    pub(super) fn all_led(&self) -> impl Iterator<Item = (&u32, &Backlog)> {
        self.led.iter()
    }

    /// Records that this node leads only the groups in `led`.
    pub(super) fn lead_only(&mut self, led: &[u32]) {
        self.followed.extend(self.led.extract_if(|group, _| !led.contains(group)));
    }

    /// Records that this node follows exactly `groups`. Each comes with its applied index, and its first entry that is
    /// not known to be archived.
    pub(super) fn follow(&mut self, groups: &[(u32, u64, u64)], now: Instant) {
        self.followed.retain(|group, _| groups.iter().any(|(id, ..)| id == group));
        // An empty replica reports 0.
        for (group, applied, next) in groups.iter().filter(|(_, applied, _)| *applied > 0) {
            self.followed.entry(*group).or_default().note(*applied, *next, now);
        }
    }
}

/// The times at which this node observed a group's applied index. The entries' own timestamps are not used: they come
/// from other clocks, and are old if the entries were restored or predate the archive.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// An entry, and when it was seen to be applied; the oldest first.
    marks: VecDeque<(u64, Instant)>,
}

impl Backlog {
    /// Records that the group is applied up to `applied`, and archived before `next`.
    pub(super) fn note(&mut self, applied: u64, next: u64, now: Instant) {
        // Marks beyond the log come from a shard that was initialized again under the same id.
        self.marks.retain(|(index, _)| (next..=applied).contains(index));
        let is_due = match self.marks.front().zip(self.marks.back()) {
            Some(((_, oldest), (index, last))) => {
                let apart = APART.max(now.duration_since(*oldest) / PARTS_OF_AGE);
                applied > *index && now.duration_since(*last) >= apart
            }
            None => applied >= next,
        };
        if is_due {
            self.marks.push_back((applied, now));
        }
    }

    /// Returns since when `entry` is known to exist. An entry between two marks uses the later one, so its age is never
    /// overestimated.
    pub(super) fn since(&self, entry: u64) -> Option<Instant> {
        self.marks.iter().find(|(index, _)| *index >= entry).map(|(_, at)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_of_half_the_speed_falls_behind_by_half_the_time_and_takes_few_marks() {
        let (mut backlog, began) = (Backlog::default(), Instant::now());
        let at = |second: u64| began + Duration::from_secs(second);
        for second in 0..=20_000 {
            backlog.note(second, second / 2, at(second));
        }
        let since = backlog.since(10_000).unwrap();
        assert!((at(10_000)..at(10_100)).contains(&since));
        assert!(backlog.marks.len() < 200, "{}", backlog.marks.len());
    }

    #[test]
    fn what_comes_to_an_idle_shard_waits_from_then_on() {
        let (mut backlog, began) = (Backlog::default(), Instant::now());
        let later = began + Duration::from_secs(7000);
        backlog.note(5, 0, began);
        backlog.note(5, 6, began);
        assert_eq!(backlog.since(6), None);
        backlog.note(6, 6, later);
        assert_eq!(backlog.since(6), Some(later));
    }
}
