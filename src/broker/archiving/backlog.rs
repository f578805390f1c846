//! Since when the entries of a group wait to be archived.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use tokio::time::Instant;

/// The least time between two marks.
const APART: Duration = Duration::from_secs(1);
/// Marks are at least this part of the oldest one's age apart: a backlog of a year has fewer than a thousand.
const PARTS_OF_AGE: u32 = 64;

/// The backlogs of the groups that a node has a replica of.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    led: HashMap<u32, Backlog>,
    /// These count once it leads them: what waits is no younger for an election.
    followed: HashMap<u32, Backlog>,
}

impl Backlogs {
    /// That of a group which this node leads.
    pub(super) fn of_led(&mut self, group: u32) -> &mut Backlog {
        let followed = self.followed.remove(&group);
        self.led.entry(group).or_insert_with(|| followed.unwrap_or_default())
    }

    /// Those of all groups that it leads.
    pub(super) fn all_led(&self) -> impl Iterator<Item = (&u32, &Backlog)> {
        self.led.iter()
    }

    /// It leads no others than these.
    pub(super) fn lead_only(&mut self, led: &[u32]) {
        self.followed.extend(self.led.extract_if(|group, _| !led.contains(group)));
    }

    /// It follows in these groups and no others: each with the entry up to which it is applied now, and the first one that is not
    /// known to be archived.
    pub(super) fn follow(&mut self, groups: &[(u32, u64, u64)], now: Instant) {
        self.followed.retain(|group, _| groups.iter().any(|(id, ..)| id == group));
        // A replica that has nothing yet says 0.
        for (group, applied, next) in groups.iter().filter(|(_, applied, _)| *applied > 0) {
            self.followed.entry(*group).or_default().note(*applied, *next, now);
        }
    }
}

/// When this node saw how far a group was applied. The times in the entries are not asked: they are by other clocks, and
/// old where the entries were restored, or were there before the archive.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// An entry, and when it was seen to be applied; the oldest first.
    marks: VecDeque<(u64, Instant)>,
}

impl Backlog {
    /// The group is applied up to this entry now, and archived before `next`.
    pub(super) fn note(&mut self, applied: u64, next: u64, now: Instant) {
        // What is beyond the log is of a shard that was begun again under its number.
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

    /// Since when this entry is known to be there. One between two marks counts from the later, so none is taken for older
    /// than it is.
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
