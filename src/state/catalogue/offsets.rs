//! The offsets that logs skip because they may have lost their tails: docs/decisions/0045-offsets-after-a-loss.md.

use ferrymq_queue::{QueueId, SKIPPED_TO};

use super::{Catalogue, command::Answer};

/// From this level on, a log that may have lost its tail skips offsets.
pub const LEVEL_OF_SKIPPING: u32 = 5;

/// Offsets per millisecond: more than a log assigns in that time, and few enough for clients that store offsets as
/// doubles.
const NUMBERS_A_MILLISECOND: u64 = 1000;
/// How far to skip beyond the previous skip, if the clock has not passed it.
const WITHOUT_CLOCK: u64 = 1 << 32;

/// Returns the offset that a log skips to at `time`, in milliseconds since 1970.
#[must_use]
pub fn skipped_at(time: u64) -> u64 {
    time.saturating_mul(NUMBERS_A_MILLISECOND).clamp(*SKIPPED_TO.start(), *SKIPPED_TO.end())
}

/// Returns the time of the skip that led to `offset`, in milliseconds since 1970, plus a microsecond for each message
/// since. Returns `None` for an offset that no skip leads to.
pub fn time_of_skipped(offset: u64) -> Option<u64> {
    SKIPPED_TO.contains(&offset).then_some(offset / NUMBERS_A_MILLISECOND)
}

impl Catalogue {
    /// Makes the logs of `shard` number new messages above `upto`.
    pub(crate) fn skip_offsets(&mut self, shard: u32, upto: u64) -> Answer {
        // Raise the level whatever the outcome: a broker that does not know this command cannot get past it.
        self.level = self.level.max(LEVEL_OF_SKIPPING);
        for log in self.logs_of_shard(shard) {
            let skipped = self.skipped.entry(log.get()).or_insert(0);
            *skipped = upto.max(*skipped);
        }
        Answer::Done
    }

    /// Returns the logs of `shard` that skip numbers, each with the last number skipped.
    pub fn skipped_in(&self, shard: u32) -> Vec<(QueueId, u64)> {
        let queues = self.queues_in_shard.get(&shard).into_iter().flatten();
        queues.filter_map(|id| Some((QueueId::new(*id)?, *self.skipped.get(id)?))).collect()
    }

    /// Returns a number that no log of `shard` has reached, in any history, by `time` (milliseconds since 1970).
    /// Returns `None` if the shard has no logs.
    pub fn beyond_all_offsets(&self, shard: u32, time: u64) -> Option<u64> {
        let logs = self.logs_of_shard(shard);
        let before = logs.iter().map(|log| self.skipped.get(&log.get()).copied().unwrap_or(0)).max()?;
        let by_clock = skipped_at(time);
        Some(if by_clock > before { by_clock } else { before.saturating_add(WITHOUT_CLOCK) })
    }

    /// Returns a time (milliseconds since 1970) before which all restored log messages arrived: each shard skips to the
    /// time at which it has all of its messages. Returns `None` during the restore, or if no log has skipped.
    pub fn logs_restored_by(&self) -> Option<u64> {
        let latest = self.skipped.values().max().filter(|_| !self.is_restoring())?;
        Some(latest / NUMBERS_A_MILLISECOND)
    }

    fn logs_of_shard(&self, shard: u32) -> Vec<QueueId> {
        let queues = self.queues_of_shard(shard).into_iter().filter_map(QueueId::new);
        queues.filter(|queue| self.log(*queue).is_some()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Retention, StateMachine, lost::tests::of};

    const NOW: u64 = 1_800_000_000_000;

    #[test]
    fn a_log_skips_further_at_each_loss_whatever_the_clock_says_and_in_whichever_shard_it_is() {
        let mut machine = StateMachine::default();
        machine.catalogue = of(1, 1);
        let Answer::Queue { id, shard, .. } = machine.catalogue.declare_log("/", "l", None, Retention::default())
        else {
            panic!("not made")
        };
        let (log, mut now_in) = (QueueId::new(id).unwrap(), shard);
        assert_eq!(machine.catalogue.beyond_all_offsets(shard % 12 + 1, NOW), None, "that one has no logs");
        for (time, upto) in [(NOW, NOW * 1000), (NOW + 1, (NOW + 1) * 1000), (0, (NOW + 1) * 1000 + WITHOUT_CLOCK)] {
            assert_eq!(machine.catalogue.beyond_all_offsets(now_in, time), Some(upto));
            machine.catalogue.apply(Command::SkipOffsets { shard: now_in, upto });
            machine.catalogue.apply(Command::ShardLost { shard: now_in });
            let saved = machine.saved();
            machine = StateMachine::default();
            machine.take(&saved).unwrap();
            now_in = machine.catalogue.records.next_shard;
            assert_eq!(machine.catalogue.skipped_in(now_in), [(log, upto)]);
        }
        assert_eq!(machine.catalogue.level, LEVEL_OF_SKIPPING);
        machine.catalogue.apply(Command::DeleteQueue { virtual_host: "/".into(), name: "l".into(), id: None });
        assert!(machine.catalogue.skipped.is_empty());
    }
}
