//! Tracks the archiving progress of each group that this node leads, and writes the next part of its log.

use std::{
    collections::HashMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ferrymq_archive::{Archive, Backup, ClusterRecord, Entry, Gap, GapNote, LogPart, Put};
use ferrymq_replication::{Committed, Group, Machine, task};
use tokio::{
    sync::{RwLock, Semaphore, SemaphorePermit, watch},
    time::Instant,
};

use super::{
    Archiving, ArchivingError,
    archive_client::{ArchiveClient, with_advice},
    archive_progress::{ArchiveProgress, PART_BYTES, follows_part, last_time, note_astray, unless_damaged},
    astray::{Astray, AstrayShards},
    backlog::Backlogs,
    base,
    figures::{ArchiveFigures, LAG_BOUNDS},
    gap::note_during,
    prune::clear_away,
    prunes::Prunes,
};

/// The most parts of a group's log that are written before others have their turn.
const PARTS_IN_TURN: usize = 32;
/// How long entries wait to be batched with later ones.
const GATHER: Duration = Duration::from_secs(1);
/// Groups whose logs are archived at a time, so that memory stays bounded.
const LOGS_AT_A_TIME: usize = 2;

/// Archives what this node leads.
pub(crate) struct Archiver {
    /// The cluster's name.
    cluster: String,
    most_held_bytes: AtomicU64,
    pub(super) contact: ArchiveClient,
    places: Mutex<HashMap<u32, ArchiveProgress>>,
    /// Separate from `places`, which a step overwrites with its own copy. Lock `places` first if both are needed.
    backlogs: Mutex<Backlogs>,
    /// When each group's log last had a turn that was not skipped for a pause.
    served_at: Mutex<HashMap<u32, Instant>>,
    /// Permits for archiving a log.
    logs: Semaphore,
    /// The permit for writing a gap's base, which takes time proportional to its size. Other logs continue meanwhile.
    gaps: Semaphore,
    /// The permit for renewing a base. It is separate, so that a log with a gap does not wait for a renewal.
    renewals: Semaphore,
    /// Changes while any shard's base makes progress, or anything that a backup waits for: a backlog, a digest, a
    /// leader applying entries.
    progress: AtomicU64,
    /// Running backups hold this shared. A prune holds it exclusively while it determines what they need and withdraws
    /// the rest.
    pub(crate) needs: RwLock<()>,
    pub(crate) prunes: Prunes,
    pub(super) astray: AstrayShards,
    /// The accumulated statistics.
    figures: Mutex<ArchiveFigures>,
    /// Changes whenever something was archived.
    changes: watch::Sender<u64>,
}

impl Archiver {
    pub(crate) fn new(settings: Archiving) -> Self {
        let Archiving { archive, cluster, most_held_bytes, most_bytes_a_second } = settings;
        Self {
            cluster,
            most_held_bytes: AtomicU64::new(most_held_bytes),
            contact: ArchiveClient::new(archive, most_bytes_a_second),
            places: Mutex::default(),
            backlogs: Mutex::default(),
            served_at: Mutex::default(),
            logs: Semaphore::new(LOGS_AT_A_TIME),
            gaps: Semaphore::new(1),
            renewals: Semaphore::new(1),
            progress: AtomicU64::new(0),
            needs: RwLock::default(),
            prunes: Prunes::default(),
            astray: AstrayShards::default(),
            figures: Mutex::default(),
            changes: watch::channel(0).0,
        }
    }

    /// Returns the archive, and reopens it after a failure.
    pub(crate) async fn archive(&self) -> Result<Archive, ArchivingError> {
        self.contact.archive().await
    }

    pub(crate) fn figures(&self) -> ArchiveFigures {
        let lag = self.waits_since().map_or(Duration::ZERO, |since| since.elapsed());
        let failing = self.contact.failing().or_else(|| self.astray.failing());
        let reached = self.contact.was_reached();
        ArchiveFigures { lag, failing, reached, ..locked(&self.figures).clone() }
    }

    /// Returns since when the oldest unarchived entry has been waiting.
    fn waits_since(&self) -> Option<Instant> {
        let places = self.places();
        let backlogs = locked(&self.backlogs);
        // Until the end of a group's archive is known, its whole log counts as waiting.
        let next = |group: &u32| places.get(group).map_or(0, |place| place.next);
        let seen = backlogs.all_led().filter_map(|(group, backlog)| backlog.since(next(group)));
        // Entries that lack a base cannot be restored, so they do not count as archived.
        let owed = places.values().filter_map(ArchiveProgress::owed).map(|owed| owed.since);
        seen.chain(places.values().filter_map(|place| place.waits_since)).chain(owed).min()
    }

    /// Records the applied index of a group that this node leads. Call it even while the group's step is in flight,
    /// which may wait long for its turn.
    pub(crate) fn note_applied(&self, group: u32, applied: u64, now: Instant) {
        let next = self.places().get(&group).map_or(0, |place| place.next);
        locked(&self.backlogs).of_led(group).note(applied, next, now);
    }

    /// Records all groups that other nodes lead, each with its local applied index and its first retained entry.
    pub(crate) fn note_followed(&self, groups: &[(u32, u64, u64)], now: Instant) {
        locked(&self.backlogs).follow(groups, now);
    }

    /// Returns a receiver that is notified whenever something was archived.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(super) fn places(&self) -> MutexGuard<'_, HashMap<u32, ArchiveProgress>> {
        locked(&self.places)
    }

    /// Records progress of a base, or of something that a backup waits for.
    pub(super) fn gets_on(&self) {
        self.progress.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the progress counter. Other jobs depend on that progress: they wait for their turn, or for the log after
    /// a base.
    pub(crate) fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    /// Writes the record of which cluster owns the archive, and since when. This shows at once whether the archive is
    /// reachable and, if it is new, writable.
    pub(crate) async fn begin(&self, cluster_id: &str, now: u64) -> bool {
        let begun = self.try_begin(cluster_id, now).await;
        self.contact.note(begun).is_some()
    }

    async fn try_begin(&self, cluster_id: &str, began_at: u64) -> Result<(), ArchivingError> {
        let (cluster_id, name) = (cluster_id.to_owned(), self.cluster.clone());
        let record = ClusterRecord { cluster_id, name, began_at };
        let archive = self.archive().await?;
        let there = archive.put_cluster(&record).await.map_err(with_advice)?;
        if there.cluster_id == record.cluster_id {
            // A failure here blocks nothing: a store may refuse an overwrite in any way, by a policy or a lock.
            let writes_over = archive.writes_over().await.unwrap_or_else(|error| {
                tracing::info!(%error, "whether the store knows conditional writes (If-None-Match) was not found out");
                false
            });
            // Archiving goes on there: an archive in which a late part may leave a hole is better than none.
            if writes_over {
                let place = archive.destination().place();
                tracing::warn!(%place, "the store ignores conditional writes (If-None-Match): the archive may get holes");
            }
            locked(&self.figures).writes_over = writes_over;
            return Ok(());
        }
        Err(ArchivingError::Open(format!(
            "folder {} of {} is the archive of another cluster, {}, or of this one before most of its volumes were lost: give \
             spec.backup.destination another prefix, or another volume, and archiving begins anew there",
            archive.cluster(),
            archive.destination().place(),
            there.cluster_id
        )))
    }

    /// Returns when a group's log last had a turn, whatever the outcome. Steps must start in this order: a failure
    /// pauses all later steps, and those must not be the same ones each time.
    pub(crate) fn served_at(&self, group: u32) -> Option<Instant> {
        locked(&self.served_at).get(&group).copied()
    }

    /// Archives the pending entries of a group that this node leads.
    pub(crate) async fn step<M: Machine>(&self, group: &Group<M>) {
        let turn = self.turn().await;
        let leadership = *group.leadership().borrow();
        let is_astray = || self.astray.of(group.id(), leadership.term).is_some();
        if !leadership.leading || self.contact.is_pausing() || is_astray() {
            return;
        }
        locked(&self.served_at).insert(group.id(), Instant::now());
        match self.try_step(group, leadership.term, turn).await {
            // No request was sent to the archive.
            Ok(false) => {}
            // All requests to the archive succeeded.
            Err(ArchivingError::Astray(astray)) => {
                self.astray.note(astray, leadership.term);
                // As if the divergence had been found at the start: no base is renewed on top of the other history.
                self.places().remove(&group.id());
                self.changes.send_modify(|count| *count += 1);
            }
            stepped => {
                self.contact.note(stepped);
            }
        }
    }

    /// Probes the archive after a long idle time or a failure, so that an outage or a recovery is noticed even if there
    /// is nothing to write.
    pub(crate) async fn look_whether_it_is_there(&self) {
        if !self.contact.is_in_doubt() || self.contact.is_pausing() {
            return;
        }
        let looked = async { Ok(self.archive().await?.cluster_record().await?) }.await;
        self.contact.note(looked);
    }

    /// Whether `group` has so much traffic that it should be polled more often. False during a pause: it would run
    /// first afterwards and, if it is the failing group, start the next pause before the others get a turn.
    pub(crate) fn is_busy(&self, group: u32) -> bool {
        !self.contact.is_pausing() && self.places().get(&group).is_some_and(ArchiveProgress::is_busy)
    }

    /// Updates `archived_until` after a round over all the `led` groups.
    pub(crate) fn looked_at(&self, led: &[u32]) {
        let places = self.places();
        let until_of = |place: &ArchiveProgress| place.owed().map_or(place.until, |owed| owed.until);
        let until = led.iter().map(|group| places.get(group).map(until_of)).collect::<Option<Vec<u64>>>();
        drop(places);
        // If a group's progress is still being determined, keep the previous value.
        let Some(until) = until else { return };
        let mut figures = locked(&self.figures);
        figures.archived_until = Some(until.into_iter().min().unwrap_or_else(task::time_of_day));
    }

    /// Forgets the groups outside `led`. Their new leaders report their progress.
    pub(crate) fn keep_only(&self, led: &[u32]) {
        self.places().retain(|group, _| led.contains(group));
        locked(&self.backlogs).lead_only(led);
        locked(&self.served_at).retain(|group, _| led.contains(group));
        self.astray.keep_only(led);
    }

    /// Returns the archiving progress that the peers have not been told yet, or that of every group if `all` is set.
    pub(crate) fn to_tell(&self, all: bool) -> Vec<(u32, u64)> {
        let mut places = self.places();
        let news = places.iter_mut().filter(|(_, place)| all || place.told != place.next);
        news.map(|(group, place)| {
            place.told = place.next;
            (*group, place.next)
        })
        .collect()
    }

    /// Waits for a permit to archive a log.
    async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        // Never closed.
        self.logs.acquire().await.ok()
    }

    /// Returns whether the archive did anything.
    async fn try_step<M: Machine>(
        &self,
        group: &Group<M>,
        term: u64,
        mut turn: Option<SemaphorePermit<'_>>,
    ) -> Result<bool, ArchivingError> {
        let id = group.id();
        let known = self.places().get(&id).filter(|place| place.term == term).cloned();
        let mut reached = known.is_none();
        let mut place = match known {
            Some(place) => place,
            None => self.find(group, term).await?,
        };
        group.hold_from(place.next).await?;
        for _ in 0..PARTS_IN_TURN {
            let now = group.time();
            if group.applied() < place.next {
                (place.waits_since, place.until) = (None, now);
                break;
            }
            let waits_since = *place.waits_since.get_or_insert_with(Instant::now);
            // Check the size before reading, or entries that are not due yet would be read over and over.
            let is_full = place.has_enough(group);
            self.keep(id, &place);
            if !is_full && waits_since.elapsed() < GATHER {
                break;
            }
            // Released entries may still exist, at least in part, but they do not count.
            let is_there = group.held_from() <= place.next && !place.is_torn;
            let found = if is_there { Some(group.committed(place.next, PART_BYTES).await?) } else { None };
            let Some(found) = found.filter(|found| found.first == place.next) else {
                drop(turn);
                place = self.over_the_gap(group, place).await?;
                self.keep(id, &place);
                // Release at once: with the gap's entries, the retained log may be large enough to cause the next gap.
                group.hold_from(place.next).await?;
                turn = self.turn().await;
                reached = true;
                continue;
            };
            let bytes: u64 =
                found.entries.iter().map(|entry| entry.command.as_ref().map_or(32, |it| it.len() as u64)).sum();
            if found.entries.is_empty() {
                break;
            }
            self.contact.have_turn(bytes).await;
            reached = true;
            self.put(group, found, &mut place).await?;
            if place.is_torn {
                continue;
            }
            place.has_archived(bytes);
            group.hold_from(place.next).await?;
            self.keep(id, &place);
        }
        self.keep(id, &place);
        Ok(reached)
    }

    fn keep(&self, group: u32, place: &ArchiveProgress) {
        self.places().insert(group, place.clone());
        self.changes.send_modify(|count| *count += 1);
    }

    /// Finds the end of a group's archive.
    async fn find<M: Machine>(&self, group: &Group<M>, term: u64) -> Result<ArchiveProgress, ArchivingError> {
        let archive = self.archive().await?;
        let place = ArchiveProgress::find(&archive, group, term).await?;
        // The previous leader may have been killed while it wrote a base.
        let (id, now) = (group.id(), group.time());
        task::spawn(async move {
            if let Err(error) = clear_away(&archive, id, now).await {
                tracing::debug!(shard = id, %error, "what is left of bases that nobody finished was not removed");
            }
        });
        // The gap dates from another leader, or from an earlier run of this node.
        let mut figures = locked(&self.figures);
        figures.last_gap_at = figures.last_gap_at.max(place.gap_at);
        Ok(place)
    }

    /// Writes the next part, or detects that an existing part at its position is damaged or belongs to another history.
    async fn put<M: Machine>(
        &self,
        group: &Group<M>,
        found: Committed,
        place: &mut ArchiveProgress,
    ) -> Result<(), ArchivingError> {
        let (id, archive) = (group.id(), self.archive().await?);
        // Terms never go back within one history, and nobody could read a part in which they do.
        if found.entries.first().is_some_and(|entry| entry.term < place.term_before) {
            note_astray(&archive, id, place.next).await;
            return Err(Astray { shard: id, last: place.next.saturating_sub(1) }.into());
        }
        let entries: Vec<Entry> = found
            .entries
            .into_iter()
            .map(|entry| Entry { term: entry.term, time: entry.time, command: entry.command })
            .collect();
        let oldest = entries.iter().find(|entry| entry.command.is_some()).map(|entry| entry.time);
        // Everything confirmed before that time reached the leader earlier than the last of these entries.
        let until = last_time(entries.iter().map(|entry| entry.time));
        // The previous entry is archived, so it may be gone from the local log.
        let part = LogPart { group: id, first: found.first, term_before: place.term_before, entries };
        let (first, next, last_term) = (part.first, part.next(), part.last_term());
        let bytes = part.entries.iter().map(LogPart::bytes_of).sum::<usize>() as u64;
        match archive.put_log(part).await? {
            Put::Written => {
                self.count(bytes, oldest);
                place.go_on_at(next, last_term);
                place.until = place.until.max(until);
            }
            // Another leader wrote it, or a reply was lost. The existing part has the same entries, though maybe more
            // or fewer, unless brokers on a copy of the volumes wrote it.
            Put::Exists => match unless_damaged(&archive, || archive.log_part(id, first)).await? {
                Some(part) => {
                    follows_part(&archive, group, &part).await?;
                    place.go_on_at(part.next(), part.last_term());
                    place.until = place.until.max(last_time(part.entries.iter().map(|entry| entry.time)));
                }
                None => place.is_torn = true,
            },
        }
        Ok(())
    }

    fn count(&self, bytes: u64, oldest: Option<u64>) {
        let waited = oldest.map_or(0, |time| task::time_of_day().saturating_sub(time));
        let bucket = LAG_BOUNDS.iter().position(|bound| waited <= *bound).unwrap_or(LAG_BOUNDS.len());
        let mut figures = locked(&self.figures);
        figures.bytes += bytes;
        figures.parts += 1;
        figures.lag_sum += Duration::from_millis(waited);
        if let Some(count) = figures.lags.get_mut(bucket) {
            *count += 1;
        }
    }

    /// The next entries are gone from this node, so this writes a base and continues the log after it. If the log could
    /// not wait for the last base, it continues at once, and the base is owed:
    /// docs/decisions/0057-a-log-that-cannot-wait-for-its-base.md.
    async fn over_the_gap<M: Machine>(
        &self,
        group: &Group<M>,
        mut place: ArchiveProgress,
    ) -> Result<ArchiveProgress, ArchivingError> {
        // If nothing was archived yet, there is no gap.
        let gap = place.has_begun().then_some(Gap { from: place.next, complete_until: place.until });
        let behind = base::Behind { log_from: None, gap, earlier_gap_at: place.gap_at, in_place_of: None };
        let (term, is_outrun) = (place.term, place.is_outrun());
        let write = Box::pin(async move {
            if let Some(gap) = gap.filter(|_| is_outrun) {
                return base::stand_in(&self.contact, (group, term), gap).await;
            }
            let _turn = base::turn(&self.gaps, group, term).await?;
            base::write(&self.contact, (group, term), behind, |_| self.gets_on()).await.map(|(base, _)| base)
        });
        let written = match gap.map(|gap| GapNote { gap, committed: group.applied() }) {
            Some(note) => note_during(&self.contact, group.id(), note, write).await,
            None => write.await,
        };
        if matches!(written, Err(ArchivingError::Outrun(_))) {
            place.note_outrun();
            return Ok(place);
        }
        let base = written?;
        if base.gap.is_some() {
            let mut figures = locked(&self.figures);
            figures.gaps += 1;
            figures.last_gap_at = Some(group.time());
            tracing::warn!(shard = group.id(), from = place.next, to = base.index, "the archive has a gap");
        }
        place.begin_behind(&base);
        place.go_on_at(base.index + 1, base.term);
        place.is_torn = false;
        Ok(place)
    }

    /// Writes a backup's record. Retries through a brief outage, or all the backup's work would be wasted.
    pub(crate) async fn put_backup(&self, backup: &Backup) -> Result<Put, ArchivingError> {
        let archive = self.archive().await?;
        Ok(base::patiently(&self.contact, 0, || archive.put_backup(backup)).await?)
    }

    /// Whether a base of `group` is owed, or is due because enough log was archived since the last one.
    pub(crate) fn wants_base(&self, group: u32) -> bool {
        !self.contact.is_pausing() && self.places().get(&group).is_some_and(ArchiveProgress::wants_base)
    }

    /// Makes a base of a group while its log goes on.
    pub(crate) async fn renew_base<M: Machine>(&self, group: &Group<M>) {
        let term = group.leadership().borrow().term;
        let is_owed = self.places().get(&group.id()).and_then(ArchiveProgress::owed).is_some();
        let turns = if is_owed { &self.gaps } else { &self.renewals };
        let Ok(_turn) = base::turn(turns, group, term).await else { return };
        // Check only now: after a gap, a base may have been written meanwhile, and the log continues after it.
        let place = self.places().get(&group.id()).filter(|place| place.wants_base()).cloned();
        let Some(place) = place else { return };
        let behind =
            base::Behind { log_from: Some(place.next), gap: None, earlier_gap_at: place.gap_at, in_place_of: None };
        let written = base::write(&self.contact, (group, place.term), behind, |_| self.gets_on()).await;
        if let Some((base, _)) = self.contact.note(written) {
            place.has_base(&base);
        }
    }

    /// Whether `bytes` is within the retention limit.
    pub(crate) fn may_hold(&self, bytes: u64) -> bool {
        bytes <= self.most_held_bytes.load(Ordering::Relaxed)
    }

    /// Raises the retention limit to `bytes`. Never lowers it.
    pub(crate) fn allow_held(&self, bytes: u64) {
        self.most_held_bytes.fetch_max(bytes, Ordering::Relaxed);
    }

    /// Records the number of retained bytes.
    pub(crate) fn note_held(&self, bytes: u64) {
        locked(&self.figures).held_bytes = bytes;
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
