//! Checks that a restore to the latest state, or to a time, includes everything in the backups before it.
//!
//! Nothing else in an archive says how far a log goes: a copy that lacks the last parts of one looks like that of an idle shard.

use std::collections::BTreeMap;

use ferrymq_archive::{Archive, ArchiveError, Trouble};
use ferrymq_catalogue::{ShardSource, Upto};
use futures::{StreamExt as _, stream};

use super::shard::reaches;
use crate::archiving::{Replay, ReplayError, SourceError, base::is_passing, read_to_restore};

/// The maximum number of backup records to read: over a year of hourly backups. Scheduled backups have their time in
/// their name.
const MOST_RECORDS: usize = 10_000;
/// Records that are read concurrently.
const AT_A_TIME: usize = 8;

/// How far the shards were archived when backups were completed.
#[derive(Default)]
pub(super) struct BackedUp {
    /// For each shard, even a removed one: the last entry in any backup, and the name of that backup.
    cuts: BTreeMap<u32, (u64, String)>,
    /// A warning that a backup with more entries may exist.
    pub(super) unknown: Option<String>,
}

impl BackedUp {
    /// Reads the backups that ended before `upto`. Call this before listing any shard: the source cluster may still
    /// run, and a backup that it completes later has more than those listings.
    ///
    /// A restore does not need these records, so an unreadable one never fails it.
    pub(super) async fn read(archive: &Archive, upto: Upto) -> Self {
        let mut backed_up = Self::default();
        if let Err(error) = backed_up.take_records(archive, upto, MOST_RECORDS).await {
            backed_up.is_not_known(&error.to_string());
        }
        backed_up
    }

    /// Reads the records of the `most` backups whose names sort last. A damaged or refused record does not stop the
    /// others from being read.
    async fn take_records(&mut self, archive: &Archive, upto: Upto, most: usize) -> Result<(), ArchiveError> {
        let names = read_to_restore(|| archive.backups()).await?;
        if names.len() > most {
            self.is_not_known(&format!("only the last {most} of {} backups were looked at, by name", names.len()));
        }
        let asked = stream::iter(names.into_iter().rev().take(most)).map(|name: String| async move {
            let record = read_to_restore(|| archive.backup(&name)).await;
            (name, record)
        });
        let mut records = std::pin::pin!(asked.buffered(AT_A_TIME));
        while let Some((name, record)) = records.next().await {
            match record {
                Ok(backup) if matches!(upto, Upto::Time(time) if backup.ended_at >= time) => {}
                Ok(backup) => {
                    for cut in backup.shards {
                        if self.cuts.get(&cut.group).is_none_or(|(last, _)| *last < cut.last()) {
                            self.cuts.insert(cut.group, (cut.last(), name.clone()));
                        }
                    }
                }
                // It was removed meanwhile.
                Err(ArchiveError::Destination(error)) if error.trouble == Trouble::NotFound => {}
                // Each remaining read might wait just as long.
                Err(error) if is_passing(&error) => return Err(error),
                Err(error) => self.is_not_known(&error.to_string()),
            }
        }
        Ok(())
    }

    /// The first reason is kept.
    fn is_not_known(&mut self, reason: &str) {
        let sentence = || format!("whether the archive has all that its backups were made of is not known: {reason}");
        self.unknown.get_or_insert_with(sentence);
    }

    /// Refuses sources that end before a backup does. With `allow_partial`, reports them in `missing` instead.
    pub(super) async fn compare(
        &self,
        archive: &Archive,
        sources: &BTreeMap<u32, ShardSource>,
        allow_partial: bool,
        missing: &mut Vec<String>,
    ) -> Result<(), SourceError> {
        let sources: Vec<ShardSource> = sources.values().cloned().collect();
        let asked = stream::iter(sources).map(|source| async move { self.is_reached_by(archive, &source).await });
        let mut answers = std::pin::pin!(asked.buffered(4));
        while let Some(answer) = answers.next().await {
            match answer {
                Err(error @ SourceError::BehindBackup { .. }) if allow_partial => missing.push(error.to_string()),
                answer => answer?,
            }
        }
        Ok(())
    }

    async fn is_reached_by(&self, archive: &Archive, source: &ShardSource) -> Result<(), SourceError> {
        let Some((cut, backup)) = self.cuts.get(&source.group) else { return Ok(()) };
        match early_end(archive, source, *cut).await? {
            Some(last) => {
                Err(SourceError::BehindBackup { group: source.group, last, backup: backup.clone(), cut: *cut })
            }
            None => Ok(()),
        }
    }
}

/// Returns the last entry of `source` if its archive ends before `cut`. Also returns `None` if something is known to be
/// lost: the replay reports that, and uses it if it is put back.
async fn early_end(archive: &Archive, source: &ShardSource, cut: u64) -> Result<Option<u64>, ArchiveError> {
    // The source ends at a gap. Either that is reported, or the target time precedes the gap by the leader's clock,
    // whatever end time a backup records.
    if matches!(source.upto, Upto::Index(_)) {
        return Ok(None);
    }
    let replay = match Replay::open(archive, source).await {
        Ok(replay) => replay,
        Err(ReplayError::Archive(error)) if !error.is_lost() => return Err(error),
        Err(_) => return Ok(None),
    };
    let Some(last) = replay.last().await?.filter(|last| *last < cut) else { return Ok(None) };
    // By the leader's clock, the target time passed before the backup ended, so later entries are not wanted.
    if let Upto::Time(time) = source.upto
        && reaches(archive, source.group, replay.firsts(), u64::MAX, time).await?
    {
        return Ok(None);
    }
    Ok(Some(last))
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{Backup, Base, Gap, GapNote, LogPart, ShardCut};
    use tempfile::TempDir;

    use super::*;
    use crate::{
        archiving::{
            fixture::{archive_in, base_at, commands_at, formed_at},
            source::{RestoreTarget, find},
        },
        metadata::CATALOGUE_GROUP,
    };

    /// A backup that ended at 30, and has what was published in a shard up to this entry.
    async fn put_backup(archive: &Archive, name: &str, group: u32, last: u64) {
        let [name, cluster_id, version] = [name, "c", "test"].map(str::to_owned);
        let cut = ShardCut {
            group,
            base: Base::id(0, 1),
            upto: 0,
            digest: String::new(),
            published_upto: Some(last),
            forwarded_upto: None,
        };
        let shards = vec![cut];
        let backup = Backup { name, made_for: None, cluster_id, version, began_at: 25, ended_at: 30, shards, bytes: 0 };
        archive.put_backup(&backup).await.unwrap();
    }

    async fn put_log(archive: &Archive, first: u64, times: &[u64]) {
        archive.put_log(LogPart { group: 1, first, term_before: 1, ..commands_at(times) }).await.unwrap();
    }

    /// Shard 1 has a base, and a log up to entry 3.
    async fn up_to_three(directory: &TempDir) -> Archive {
        let archive = archive_in(directory);
        formed_at(10, &archive).await;
        archive.put_base(&Base { group: 1, ..base_at(1) }).await.unwrap();
        put_log(&archive, 2, &[20, 20]).await;
        archive
    }

    async fn missing(archive: &Archive, target: &RestoreTarget, partial: bool) -> Result<Vec<String>, SourceError> {
        Ok(find(archive, target, partial).await?.restoration.missing)
    }

    /// That it is refused, and listed where something may be left out.
    async fn is_behind(archive: &Archive, group: u32, last: u64, cut: u64) {
        let said = SourceError::BehindBackup { group, last, backup: "nightly".to_owned(), cut }.to_string();
        for target in [RestoreTarget::Latest, RestoreTarget::Time(31)] {
            assert_eq!(missing(archive, &target, false).await.unwrap_err().to_string(), said, "{target:?}");
            assert_eq!(missing(archive, &target, true).await.unwrap(), std::slice::from_ref(&said), "{target:?}");
        }
    }

    #[tokio::test]
    async fn no_restore_has_less_of_a_shard_than_a_backup_before_it_without_saying_so() {
        let directory = TempDir::new().unwrap();
        let archive = up_to_three(&directory).await;
        archive.put_base(&Base { group: 1, complete_from: 5, log_from: 4, ..base_at(4) }).await.unwrap();
        for (name, group, last) in [("earlier", 1, 2), ("nightly", 1, 6), ("older", 1, 4), ("of-one-that-went", 99, 6)]
        {
            put_backup(&archive, name, group, last).await;
        }
        is_behind(&archive, 1, 3, 6).await;
        assert!(missing(&archive, &RestoreTarget::Time(30), false).await.unwrap().is_empty(), "none had ended");
        put_log(&archive, 4, &[20, 20]).await;
        is_behind(&archive, 1, 5, 6).await;
        put_log(&archive, 6, &[20]).await;
        for target in [RestoreTarget::Latest, RestoreTarget::Time(31)] {
            assert!(missing(&archive, &target, false).await.unwrap().is_empty(), "{target:?}");
        }
    }

    #[tokio::test]
    async fn no_restore_has_less_of_the_catalogue_than_a_backup_before_it_without_saying_so() {
        let directory = TempDir::new().unwrap();
        let archive = up_to_three(&directory).await;
        put_backup(&archive, "nightly", CATALOGUE_GROUP, 1).await;
        is_behind(&archive, CATALOGUE_GROUP, 0, 1).await;
    }

    #[tokio::test]
    async fn a_shard_is_not_behind_a_backup_whose_log_is_pruned_or_is_past_the_time() {
        let directory = TempDir::new().unwrap();
        let archive = up_to_three(&directory).await;
        archive.put_base(&Base { group: 2, ..base_at(9) }).await.unwrap();
        put_backup(&archive, "idle", 2, 9).await;
        put_log(&archive, 4, &[40]).await;
        put_backup(&archive, "nightly", 1, 6).await;
        assert!(missing(&archive, &RestoreTarget::Time(35), false).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn a_time_before_a_gap_is_restored_though_a_backup_behind_it_ended_earlier_by_another_clock() {
        let directory = TempDir::new().unwrap();
        let archive = up_to_three(&directory).await;
        let gap = Some(Gap { from: 4, complete_until: 40 });
        archive.put_base(&Base { group: 1, gap, complete_at: 50, ..base_at(9) }).await.unwrap();
        put_backup(&archive, "nightly", 1, 9).await;
        for target in [RestoreTarget::Time(35), RestoreTarget::Time(51), RestoreTarget::Latest] {
            assert!(missing(&archive, &target, false).await.unwrap().is_empty(), "{target:?}");
        }
    }

    #[tokio::test]
    async fn the_note_of_a_later_gap_hides_no_log_that_ends_before_a_backup() {
        let directory = TempDir::new().unwrap();
        let archive = up_to_three(&directory).await;
        put_backup(&archive, "nightly", 1, 4).await;
        archive.note_gap(1, &GapNote { gap: Gap { from: 6, complete_until: 50 }, committed: 9 }).await.unwrap();
        let target = RestoreTarget::Time(40);
        let refused = missing(&archive, &target, false).await;
        assert!(matches!(refused, Err(SourceError::BehindBackup { group: 1, last: 3, cut: 4, .. })), "{refused:?}");
        let partial = find(&archive, &target, true).await.unwrap().restoration;
        assert_eq!(partial.missing.len(), 1, "{partial:?}");
        assert_eq!(partial.left[&1].upto, Upto::Time(40), "what is copied yet may be of a later time");
        put_log(&archive, 4, &[20, 35]).await;
        assert!(missing(&archive, &target, false).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn a_damaged_record_of_a_backup_is_named_and_in_the_way_of_no_restore_and_no_other_record() {
        let directory = TempDir::new().unwrap();
        let archive = up_to_three(&directory).await;
        put_backup(&archive, "earlier", 1, 3).await;
        let name = archive.name_of_backup("weekly");
        std::fs::write(directory.path().join(&name), "damaged").unwrap();
        let said = missing(&archive, &RestoreTarget::Latest, false).await.unwrap();
        assert!(matches!(&said[..], [said] if said.contains("is not known") && said.contains(&name)), "{said:?}");
        put_backup(&archive, "nightly", 1, 6).await;
        let error = missing(&archive, &RestoreTarget::Latest, false).await.unwrap_err();
        assert!(matches!(error, SourceError::BehindBackup { .. }), "{error}");
    }

    #[tokio::test]
    async fn backups_that_the_archive_does_not_give_are_done_without_and_that_is_said() {
        let directory = TempDir::new().unwrap();
        let archive = up_to_three(&directory).await;
        // A link cannot be read, and is not missing.
        let backups = directory.path().join("shop/orders/1/backups");
        std::os::unix::fs::symlink(&backups, &backups).unwrap();
        tokio::time::pause();
        assert!(BackedUp::read(&archive, Upto::Latest).await.unknown.is_some());
    }

    #[tokio::test]
    async fn of_too_many_backups_the_last_are_read_and_that_is_said() {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(&directory);
        for day in 1..=3 {
            put_backup(&archive, &format!("daily-{day}"), day, 5).await;
        }
        let mut backed_up = BackedUp::default();
        backed_up.take_records(&archive, Upto::Latest, 2).await.unwrap();
        assert!(backed_up.cuts.keys().eq(&[2, 3]));
        assert!(backed_up.unknown.is_some_and(|said| said.contains("2 of 3")));
    }
}
