//! Cluster backups. The node that gets the request coordinates, and each leader backs up its own shards.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use ferrymq_archive::{Archive, ArchiveError, Backup, Put, ShardCut};
use ferrymq_replication::task;
use futures::{
    StreamExt as _,
    future::{join_all, try_join_all},
    stream,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Archiver, BackupState, BackupStep, BackupView, Backups, Jobs, ShardBackup, read_patiently, retention::Held,
};
use crate::{
    link::{Call, Reply},
    metadata::CATALOGUE_GROUP,
};

/// How often a leader is polled for the progress of its base.
const ASK_EVERY: Duration = Duration::from_millis(250);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// A backup fails after this long without progress.
const STALLED: Duration = Duration::from_secs(300);
/// For how many milliseconds after a backup's end its writer may still be checking that its bases stay. This is twice
/// its timeout for the archive.
const CHECKED_WITHIN: u64 = 600_000;
/// How long another broker spends checking those bases. Its caller times out after five seconds.
const LOOK_WITHIN: Duration = Duration::from_secs(3);
/// The maximum number of remembered backups.
const MOST_BACKUPS: usize = 64;

const REMOVED: &str = "it was removed meanwhile";
const NO_ARCHIVE: &str = "this broker archives nothing: its configuration has no archive";

/// Why a backup was not made.
enum NotMade {
    /// The backup was interrupted. The next request restarts it.
    BrokeOff(String),
    /// There was no progress for a long time. A retry would write the states of all other shards again, and may stall
    /// the same way.
    Stalled(String),
}

impl NotMade {
    fn replaced(shard: u32) -> Self {
        Self::BrokeOff(format!("another shard took the place of shard {shard} meanwhile"))
    }
}

impl From<String> for NotMade {
    fn from(reason: String) -> Self {
        Self::BrokeOff(reason)
    }
}

impl Backups {
    /// Returns a shard's progress in a backup step, or `None` if this node does not lead it or has no archive.
    pub(crate) fn back_up_here(&self, shard: u32, backup: &str, step: BackupStep) -> Option<ShardBackup> {
        let archiver = self.archiver.as_ref()?;
        let held = self.held_group(shard).filter(Held::is_led)?;
        if step == BackupStep::Base && self.replicas.damaged_shard() == Some(shard) {
            let reason =
                format!("scrubbing has found damage in it at broker {}, which leads it", self.local.settings.ordinal);
            return Some(ShardBackup::Failed { reason });
        }
        Some(match held {
            Held::Catalogue(group) => self.jobs.ask(backup, step, &group, archiver, async {}),
            Held::Shard(group) => {
                self.jobs.ask(backup, step, &group, archiver, self.replicas.clone().await_forwarded(shard))
            }
        })
    }

    /// Starts a backup and returns its progress. A repeated request refers to the same backup.
    pub(crate) async fn back_up(self: &Arc<Self>, name: &str, made_for: Option<String>) -> Result<BackupView, String> {
        let archiver = self.archiver.clone().ok_or(NO_ARCHIVE)?;
        // A finished backup is looked up in the archive, because any broker may have removed it since.
        let known = self.views().get(name).cloned();
        if let Some(view) = known.as_ref().filter(|view| view.state == BackupState::Running) {
            return Ok(view.clone());
        }
        // Nothing is archived during a restore, so the backup would stall and fail.
        if matches!(self.catalogue.read(|catalogue| catalogue.is_restoring()), Ok(true)) {
            return Err("the cluster is being restored, and no backup is begun until all is there".to_owned());
        }
        let archive = archiver.archive().await.map_err(|error| error.to_string())?;
        let there = archive.backups().await.map_err(|error| error.to_string())?;
        if there.iter().any(|known| known == name) {
            let backup = archive.backup(name).await.map_err(|error| error.to_string())?;
            let view = view_of(&backup);
            let is_checked =
                known.is_some_and(|known| known.state == BackupState::Completed && known.began_at == view.began_at);
            if !is_checked && let Some(message) = doubt_of(&archive, &backup, self.now()).await {
                // Do not remember this view, because nothing on this node would ever finish it.
                return Ok(BackupView { state: BackupState::Running, ended_at: None, message, ..view });
            }
            remember(&mut self.views(), view.clone());
            return Ok(view);
        }
        let is_given_up = |view: &&BackupView| view.state == BackupState::Failed && view.ended_at.is_some();
        if let Some(view) = known.as_ref().filter(is_given_up).filter(|view| view.made_for == made_for) {
            // A caller that has seen the failure and asks again wants a new attempt.
            self.views().remove(name);
            return Ok(view.clone());
        }
        let shards = self.catalogue.read(|catalogue| catalogue.records.shards.len());
        let shards = shards.map_err(|refusal| refusal.to_string())?;
        let view = BackupView {
            name: name.to_owned(),
            made_for,
            state: BackupState::Running,
            shards_done: 0,
            shards: u32::try_from(shards + 1).unwrap_or(u32::MAX),
            bytes: 0,
            began_at: self.now(),
            ended_at: None,
            message: match known.filter(|view| view.state == BackupState::Failed) {
                Some(failed) => format!("it begins anew, as it was given up: {}", failed.message),
                None => "it begins".to_owned(),
            },
        };
        remember(&mut self.views(), view.clone());
        let (this, begun) = (self.clone(), view.clone());
        self.local.spawn(async move {
            let ended = this.gather(&archiver, &begun).await;
            let name = begun.name.clone();
            let view = match ended {
                Ok(backup) => view_of(&backup),
                Err(not_made) => {
                    let (reason, ended_at) = match not_made {
                        NotMade::BrokeOff(reason) => (reason, None),
                        NotMade::Stalled(reason) => (reason, Some(this.now())),
                    };
                    tracing::warn!(backup = name, reason, "a backup was given up");
                    let state = BackupState::Failed;
                    let known = this.views().get(&name).cloned();
                    BackupView { state, ended_at, message: reason, ..known.unwrap_or_else(|| begun.clone()) }
                }
            };
            let mut backups = this.views();
            if backups.get(&name).is_some_and(|known| known.began_at == begun.began_at) {
                backups.insert(name, view);
            }
        });
        Ok(view)
    }

    /// Returns the time by the clock of archived entries, with which backups are compared. Uses the local clock until
    /// the peers' clocks are known.
    fn now(&self) -> u64 {
        task::time_of_day().saturating_add_signed(self.peers.ahead().unwrap_or_default())
    }

    /// Removes a backup, unless it was made for something other than `made_for`. Data that no other backup needs is
    /// pruned in the background.
    pub(crate) async fn remove_backup(self: &Arc<Self>, name: &str, made_for: Option<&str>) -> Result<(), String> {
        let archiver = self.archiver.clone().ok_or(NO_ARCHIVE)?;
        let archive = archiver.archive().await.map_err(|error| error.to_string())?;
        let is_another = |of: Option<&str>| made_for.is_some() && of.is_some() && of != made_for;
        let known = self.views().get(name).cloned();
        if known.is_some_and(|view| view.state == BackupState::Running && is_another(view.made_for.as_deref())) {
            return Ok(());
        }
        if made_for.is_some() {
            match archive.backup(name).await {
                Ok(there) if is_another(there.made_for.as_deref()) => return Ok(()),
                Ok(_) => {}
                // An unreadable record has no owner, and is not a backup.
                Err(error) if error.is_lost() => {}
                Err(error) => return Err(format!("whose backup {name} is cannot be read: {error}")),
            }
        }
        // Any broker may still be making it. Remove it even if the archive is too full for the note.
        if let Some(made_for) = made_for
            && let Err(error) = archive.note_removal(name, made_for).await
        {
            tracing::warn!(backup = name, %error, "whoever still makes this backup is not told that it is removed");
        }
        archive.remove_backup(name).await.map_err(|error| error.to_string())?;
        self.views().remove(name);
        self.begin_prune(&archiver, archive);
        Ok(())
    }

    /// Returns the cluster's current shards. Catches up first, because after a start the local catalogue is as old as
    /// its snapshot.
    async fn shards_to_back_up(&self) -> Result<Vec<u32>, String> {
        self.catalogue.catch_up().await.map_err(|refusal| refusal.to_string())?;
        let shards = self.catalogue.read(|catalogue| catalogue.records.shards.keys().copied().collect::<Vec<_>>());
        shards.map_err(|refusal| refusal.to_string())
    }

    /// Gathers the bases of all shards, the catalogue's last, and then where they end.
    async fn gather(&self, archiver: &Archiver, view: &BackupView) -> Result<Backup, NotMade> {
        // Keeps this backup's data from being pruned when other backups are removed.
        let _being_made = archiver.needs.read().await;
        let shards = self.shards_to_back_up().await?;
        let of_all = u32::try_from(shards.len() + 1).unwrap_or(u32::MAX);
        let mut cuts: Vec<ShardCut> = Vec::new();
        let mut bytes = 0;
        let job = &Jobs::name_of(&view.name, view.began_at);
        let got_on = &Mutex::new(Instant::now());
        for wave in [shards, vec![CATALOGUE_GROUP]] {
            let made = stream::iter(wave).map(|shard| self.back_up_shard(shard, job, BackupStep::Base, None, got_on));
            let mut made = made.buffer_unordered(usize::MAX);
            while let Some(made) = made.next().await {
                let (cut, more) = made?;
                cuts.push(cut);
                bytes += more;
                self.go_on_with(view, |view| {
                    view.shards_done += 1;
                    view.shards = of_all;
                    view.bytes = bytes;
                    view.message = format!("{} of {} shards are in the archive", view.shards_done, view.shards);
                })?;
            }
        }
        let mut cuts = self.end_together(cuts, job, got_on).await?;
        self.go_on_with(view, |view| {
            "all shards are in the archive, and it is being recorded".clone_into(&mut view.message)
        })?;
        // The catalogue's cut may place a replaced shard's queues in a new shard that this backup lacks.
        let shards = self.shards_to_back_up().await?;
        if let Some(cut) = cuts.iter().find(|cut| cut.group != CATALOGUE_GROUP && !shards.contains(&cut.group)) {
            return Err(NotMade::replaced(cut.group));
        }
        // A message may have been forwarded to a queue in the new shard.
        if let Some(shard) = shards.iter().find(|shard| cuts.iter().all(|cut| cut.group != **shard)) {
            return Err(format!("shard {shard} was made meanwhile").into());
        }
        cuts.sort_by_key(|cut| cut.group);
        let backup = Backup {
            name: view.name.clone(),
            made_for: view.made_for.clone(),
            cluster_id: self.local.identity().membership.map(|membership| membership.cluster_id).unwrap_or_default(),
            version: self.local.settings.version.clone(),
            began_at: view.began_at,
            ended_at: self.now(),
            shards: cuts,
            bytes,
        };
        let archive = archiver.archive().await.map_err(|error| error.to_string())?;
        if archive.is_removed(&backup).await {
            return Err(REMOVED.to_owned().into());
        }
        if archiver.put_backup(&backup).await.map_err(|error| error.to_string())? == Put::Exists {
            // Somebody else made it meanwhile, or an answer was lost.
            let there = archive.backup(&backup.name).await.map_err(|error| error.to_string())?;
            if there != backup {
                return match doubt_of(&archive, &there, self.now()).await {
                    Some(why) => Err(why.into()),
                    None => Ok(there),
                };
            }
        }
        // A removal that ran while the record was being written found nothing to remove.
        if archive.is_removed(&backup).await {
            archive.remove_backup(&backup.name).await.map_err(|error| error.to_string())?;
            return Err(REMOVED.to_owned().into());
        }
        // Until the record existed, no other broker knew that its bases are needed. They may have been pruned with
        // another backup.
        let Some(why) = why_to_remove(&archive, &backup).await else { return Ok(backup) };
        archive.remove_backup(&backup.name).await.map_err(|error| error.to_string())?;
        Err(why.into())
    }

    /// Updates the progress of the backup `begun`, unless it was removed meanwhile.
    fn go_on_with(&self, begun: &BackupView, note: impl FnOnce(&mut BackupView)) -> Result<(), NotMade> {
        let mut backups = self.views();
        let known = backups.get_mut(&begun.name).filter(|known| known.began_at == begun.began_at);
        known.map(note).ok_or_else(|| REMOVED.to_owned().into())
    }

    /// Once the bases exist, takes a new cut of every shard, then of the catalogue, and only then asks where their logs
    /// end. So anything that was confirmed before a settlement or deletion in any cut lies before the end of its own
    /// shard.
    async fn end_together(
        &self,
        cuts: Vec<ShardCut>,
        backup: &str,
        got_on: &Mutex<Instant>,
    ) -> Result<Vec<ShardCut>, NotMade> {
        let (catalogue, shards): (Vec<ShardCut>, Vec<ShardCut>) =
            cuts.into_iter().partition(|cut| cut.group == CATALOGUE_GROUP);
        let mut cuts = Vec::new();
        for wave in [shards, catalogue] {
            let cut = |cut: ShardCut| self.back_up_shard(cut.group, backup, BackupStep::Cut, Some(cut), got_on);
            cuts.extend(try_join_all(wave.into_iter().map(cut)).await?.into_iter().map(|(cut, _)| cut));
        }
        let mut cuts = self.take_ends(cuts, |base| BackupStep::End { base }, backup, got_on).await?;
        // The level may have been raised meanwhile.
        self.catalogue.catch_up().await.map_err(|refusal| refusal.to_string())?;
        if !self.catalogue.has_queue_rules() {
            return Ok(cuts);
        }
        // A message that was forwarded by the first ends stems from a transaction that is whole by the second ones.
        for cut in &mut cuts {
            cut.forwarded_upto = Some(cut.last());
        }
        self.take_ends(cuts, |base| BackupStep::SecondEnd { base }, backup, got_on).await
    }

    /// Extends each cut to the current end of its shard's log.
    async fn take_ends(
        &self,
        cuts: Vec<ShardCut>,
        step_from: fn(String) -> BackupStep,
        backup: &str,
        got_on: &Mutex<Instant>,
    ) -> Result<Vec<ShardCut>, NotMade> {
        // The catalogue is asked only so that its cut gets archived. A backup includes no catalogue entries after the
        // cut.
        let end = |cut: ShardCut| {
            let step = step_from(cut.base.clone());
            self.back_up_shard(cut.group, backup, step, Some(cut), got_on)
        };
        let ended = try_join_all(cuts.into_iter().map(end)).await?;
        Ok(ended.into_iter().map(|(cut, _)| cut).collect())
    }

    /// Polls the shard's leader until `step` is done, the shard is replaced, or the whole backup has stalled. Any
    /// shard's progress counts, because shards wait for each other.
    async fn back_up_shard(
        &self,
        shard: u32,
        backup: &str,
        step: BackupStep,
        before: Option<ShardCut>,
        got_on: &Mutex<Instant>,
    ) -> Result<(ShardCut, u64), NotMade> {
        let got_on = || got_on.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut seen, mut why) = (0, None);
        loop {
            let now = self.ask_for_shard(shard, backup, step.clone()).await;
            if let Some(cut) = now.as_ref().and_then(|now| now.cut(shard, before.as_ref())) {
                *got_on() = Instant::now();
                return Ok(cut);
            }
            match now {
                // A failed step restarts, which by itself is not progress.
                Some(ShardBackup::Failed { reason }) => why = Some(reason),
                Some(ShardBackup::Running { progress }) if progress > 0 && progress != seen => {
                    seen = progress;
                    *got_on() = Instant::now();
                }
                Some(ShardBackup::Broken) => {
                    return Err(format!("the archive lacks the base of shard {shard}, or log behind it").into());
                }
                Some(ShardBackup::Ended { .. }) => {
                    return Err(format!("a former leader of shard {shard} gave an end before its cut").into());
                }
                Some(_) => {}
                None => why = Some("it has no leader".to_owned()),
            }
            if matches!(self.catalogue.read(|catalogue| catalogue.is_lost(shard)), Ok(true)) {
                return Err(NotMade::replaced(shard));
            }
            if got_on().elapsed() >= STALLED {
                let why = why.unwrap_or_else(|| format!("nothing got on for {} s", STALLED.as_secs()));
                return Err(NotMade::Stalled(format!("shard {shard}: {why}")));
            }
            sleep(ASK_EVERY).await;
        }
    }

    async fn ask_for_shard(&self, shard: u32, backup: &str, step: BackupStep) -> Option<ShardBackup> {
        let leader = match shard {
            CATALOGUE_GROUP => self.catalogue.replica.get()?.group.leadership().borrow().leader,
            shard => self.peers.leaders.of(shard),
        }?;
        match self
            .peers
            .call(leader, Call::BackUpShard { shard, backup: backup.to_owned(), step }, ANSWER_WITHIN)
            .await?
        {
            Reply::ShardBackup(backup) => Some(backup),
            _ => None,
        }
    }
}

/// Remembers a backup, and evicts the oldest if there are too many. Never evicts a running backup, which would then
/// appear to have been removed.
fn remember(backups: &mut BTreeMap<String, BackupView>, view: BackupView) {
    while backups.len() >= MOST_BACKUPS {
        let ended = backups.values().filter(|view| view.state != BackupState::Running);
        let Some(oldest) = ended.min_by_key(|view| view.began_at).map(|view| view.name.clone()) else { break };
        backups.remove(&oldest);
    }
    backups.insert(view.name.clone(), view);
}

/// Whether none of the backup's bases is about to be removed. Fails if one is already gone.
async fn all_stay(archive: &Archive, backup: &Backup) -> Result<bool, ArchiveError> {
    // Check concurrently. With a distant store, sequential checks would exceed the caller's timeout.
    let looks = join_all(backup.shards.iter().map(|cut| stays(archive, cut))).await;
    looks.into_iter().find(|look| !matches!(look, Ok(true))).unwrap_or(Ok(true))
}

async fn stays(archive: &Archive, cut: &ShardCut) -> Result<bool, ArchiveError> {
    // Order matters, because the note is removed after the base.
    if read_patiently(|| archive.is_going(cut.group, &cut.base)).await? {
        return Ok(false);
    }
    read_patiently(|| archive.base(cut.group, &cut.base)).await?;
    Ok(true)
}

/// Returns the reason, if any, why the broker that has just written `backup` must remove it again.
async fn why_to_remove(archive: &Archive, backup: &Backup) -> Option<String> {
    match all_stay(archive, backup).await {
        Ok(false) => Some("one of its bases goes, as no other backup needs it".to_owned()),
        Err(error) if error.is_lost() => Some(error.to_string()),
        Ok(true) | Err(_) => None,
    }
}

/// Returns why the broker that has just written `backup` may still remove it. No other broker does so: a note remains
/// even if its base is kept, and the backup may already have been reported complete.
async fn doubt_of(archive: &Archive, backup: &Backup, now: u64) -> Option<String> {
    if now.abs_diff(backup.ended_at) >= CHECKED_WITHIN {
        return None;
    }
    let looked = timeout(LOOK_WITHIN, why_to_remove(archive, backup)).await;
    let why = looked.unwrap_or_else(|_| Some("the archive does not say yet whether its bases stay".to_owned()))?;
    Some(format!("the broker that has written it may yet remove it: {why}"))
}

fn view_of(backup: &Backup) -> BackupView {
    let shards = u32::try_from(backup.shards.len()).unwrap_or(u32::MAX);
    BackupView {
        name: backup.name.clone(),
        made_for: backup.made_for.clone(),
        state: BackupState::Completed,
        shards_done: shards,
        shards,
        bytes: backup.bytes,
        began_at: backup.began_at,
        ended_at: Some(backup.ended_at),
        message: "it is in the archive".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{ArchiveLocation, Base, Destination};
    use ferrymq_journal::ReadError;
    use ferrymq_testkit::SimulatedDisk;

    use super::*;
    use crate::{
        archiving::{ArchiveOpener, Archiving},
        identity::Membership,
        node::{
            Parts,
            fixture::{catalogue_of, lead_catalogue, node_with, settings},
        },
        settings::Settings,
    };

    async fn node_that_archives_to(directory: &tempfile::TempDir) -> Arc<Parts> {
        let place = ArchiveLocation::Directory { path: directory.path().to_owned() };
        let archive = Archive::new(Destination::open(place).unwrap(), "orders", None);
        let archiving = Some(Archiving {
            archive: ArchiveOpener::new(move || Ok(archive.clone())),
            cluster: "orders".to_owned(),
            most_held_bytes: u64::MAX,
            most_bytes_a_second: None,
        });
        let node = node_with(Settings { archiving, ..settings(&SimulatedDisk::new(1)) }).await;
        node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
        node
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn many_removals_leave_one_prune_under_way_and_one_that_waits() {
        let directory = tempfile::TempDir::new().unwrap();
        let node = node_that_archives_to(&directory).await;
        let archiver = node.backups.archiver.clone().unwrap();
        // There is a shard, and no prune gets past it.
        archiver.archive().await.unwrap().note_going(7, &Base::id(5, 1)).await.unwrap();
        let _being_made = archiver.needs.read().await;
        let before = Arc::strong_count(&archiver);
        for day in 0..83 {
            node.backups.remove_backup(&format!("daily-{day}"), None).await.unwrap();
        }
        let prunes = Arc::strong_count(&archiver) - before;
        assert!((1..=2).contains(&prunes), "{prunes} have the archiver");
    }

    /// It would come to that place, and the node would set all of its data aside.
    #[tokio::test]
    async fn no_base_is_begun_of_a_shard_in_which_scrubbing_has_found_damage() {
        let directory = tempfile::TempDir::new().unwrap();
        let node = node_that_archives_to(&directory).await;
        catalogue_of(&node).await;
        lead_catalogue(&node).await;
        let damage = ReadError::Damaged { segment: 1, offset: 0, expected: 1, found: 2, path: "segment".into() };
        let ask = || node.backups.back_up_here(CATALOGUE_GROUP, "nightly", BackupStep::Base);
        node.lifecycle.note_fault(CATALOGUE_GROUP, Some(&damage));
        assert!(matches!(ask(), Some(ShardBackup::Failed { .. })));
        node.lifecycle.note_fault(7, Some(&damage));
        assert!(matches!(ask(), Some(ShardBackup::Running { .. })));
    }

    /// The cut may not be archived then; and to ask again does not help, as a leader remembers its answer.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_backup_is_given_up_that_gets_an_end_before_its_cut() {
        let directory = tempfile::TempDir::new().unwrap();
        let node = node_that_archives_to(&directory).await;
        catalogue_of(&node).await;
        let (group, archiver) = (lead_catalogue(&node).await, node.backups.archiver.clone().unwrap());
        let archives = async {
            loop {
                archiver.step(&group).await;
                sleep(Duration::from_millis(20)).await;
            }
        };
        let got_on = Mutex::new(Instant::now());
        let backs_up = async {
            let based = node.backups.back_up_shard(CATALOGUE_GROUP, "nightly", BackupStep::Base, None, &got_on).await;
            let (cut, _) = based.ok().unwrap();
            let end = BackupStep::End { base: cut.base.clone() };
            let ended =
                node.backups.back_up_shard(CATALOGUE_GROUP, "nightly", end.clone(), Some(cut.clone()), &got_on).await;
            assert!(ended.is_ok(), "an end may be at the cut");
            // As a later leader gives it.
            let later = ShardCut { upto: group.applied() + 1, ..cut };
            node.backups.back_up_shard(CATALOGUE_GROUP, "nightly", end, Some(later), &got_on).await
        };
        let ended = tokio::select! {
            () = archives => panic!("it goes on"),
            ended = timeout(Duration::from_secs(30), backs_up) => ended.unwrap(),
        };
        assert!(matches!(ended, Err(NotMade::BrokeOff(why)) if why.contains("an end before its cut")));
        group.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn that_a_base_is_gone_is_seen_also_after_a_moment_without_the_archive() {
        let directory = tempfile::TempDir::new().unwrap();
        let place = ArchiveLocation::Directory { path: directory.path().to_owned() };
        let archive = Archive::new(Destination::open(place).unwrap(), "orders", None);
        let [name, cluster_id, version] = ["nightly", "c", "test"].map(str::to_owned);
        let shards = vec![ShardCut {
            group: 7,
            base: Base::id(5, 1),
            upto: 5,
            digest: String::new(),
            published_upto: None,
            forwarded_upto: None,
        }];
        let backup = Backup { name, made_for: None, cluster_id, version, began_at: 1, ended_at: 2, shards, bytes: 0 };
        let in_the_way = directory.path().join("orders");
        std::fs::write(&in_the_way, "").unwrap();
        let doubt = timeout(ANSWER_WITHIN, doubt_of(&archive, &backup, backup.ended_at)).await;
        assert!(doubt.unwrap().is_some(), "whoever asks another broker meanwhile gets an answer");
        let mut looks = std::pin::pin!(all_stay(&archive, &backup));
        assert!(timeout(Duration::from_millis(500), &mut looks).await.is_err());
        std::fs::remove_file(in_the_way).unwrap();
        assert!(looks.await.unwrap_err().is_lost());
    }

    #[tokio::test]
    async fn no_backup_counts_on_a_base_that_another_broker_is_about_to_remove() {
        let directory = tempfile::TempDir::new().unwrap();
        let place = ArchiveLocation::Directory { path: directory.path().to_owned() };
        let archive = Archive::new(Destination::open(place).unwrap(), "orders", None);
        let [name, cluster_id, version] = ["nightly", "c", "test"].map(str::to_owned);
        let shards = vec![ShardCut {
            group: 7,
            base: Base::id(5, 1),
            upto: 5,
            digest: String::new(),
            published_upto: None,
            forwarded_upto: None,
        }];
        let backup = Backup { name, made_for: None, cluster_id, version, began_at: 1, ended_at: 2, shards, bytes: 0 };
        archive.note_going(7, &Base::id(5, 1)).await.unwrap();
        assert!(!all_stay(&archive, &backup).await.unwrap());
    }

    #[test]
    fn a_backup_that_is_being_made_is_not_forgotten_for_another_one() {
        let view = |name: String, began_at, state| BackupView {
            name,
            made_for: None,
            state,
            shards_done: 0,
            shards: 1,
            bytes: 0,
            began_at,
            ended_at: None,
            message: String::new(),
        };
        let mut backups = BTreeMap::new();
        remember(&mut backups, view("a-long-one".into(), 0, BackupState::Running));
        for hour in 1..=100 {
            remember(&mut backups, view(format!("hourly-{hour}"), hour, BackupState::Completed));
        }
        assert!(backups.contains_key("a-long-one") && backups.contains_key("hourly-100"));
        assert!(backups.len() == MOST_BACKUPS && !backups.contains_key("hourly-1"));
    }
}
