//! The archiving progress of a group's log, as tracked by its leader in the current term.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ferrymq_archive::{Archive, ArchiveError, Base, Entry, LogPart, ObjectError, Problem};
use ferrymq_replication::{Group, LogEntry, Machine};
use tokio::time::Instant;

use super::{ArchivingError, Astray, reading::unless_lost};

/// Uncompressed bytes per log part. Any idle thread may read a part, and the allocator keeps that memory per thread, so
/// large parts use many times their size.
pub(super) const PART_BYTES: usize = 2 << 20;
/// A new base is due after this many bytes of log, or twice the size of the last base if that is more.
const BASE_AFTER_BYTES: u64 = 1 << 30;
/// How long a group is polled more often after it had enough for a part.
const BUSY: Duration = Duration::from_secs(1);
/// The maximum number of entries compared before the last archived one. Each may require reading a separate part.
const MOST_BEFORE: u64 = 16;

/// A base that is still owed. The log continues after a gap, but cannot be restored until that base exists.
#[derive(Debug, Clone, Copy)]
pub(super) struct Owed {
    /// Everything confirmed before this time precedes the gap. In milliseconds since 1970; 0 if unknown.
    pub(super) until: u64,
    /// Since when this leader has known of waiting entries.
    pub(super) since: Instant,
}

/// The end of a group's archive, and the backlog after it.
#[derive(Debug, Clone)]
pub(super) struct ArchiveProgress {
    pub(super) term: u64,
    /// Index of the first entry that is not archived.
    pub(super) next: u64,
    /// The term of the entry before `next`; 0 if there is none.
    pub(super) term_before: u64,
    /// The archive is contiguous from this entry up to `next`.
    pub(super) unbroken_from: u64,
    /// When the last gap ended, in milliseconds since 1970.
    pub(super) gap_at: Option<u64>,
    /// The base at `unbroken_from` is unusable until `next` reaches this entry.
    whole_at: u64,
    /// The base owed as of the last stand-in. It applies until there is a base at or after `unbroken_from`.
    owed: Option<Owed>,
    /// The archived data after `next` is damaged, and cannot be overwritten.
    pub(super) is_torn: bool,
    /// The last base that was found is damaged.
    lost_base: bool,
    /// Everything confirmed before this time is archived. In milliseconds since 1970; 0 if unknown.
    pub(super) until: u64,
    /// Since when the next part has been accumulating or in flight. Its entries may have waited longer.
    pub(super) waits_since: Option<Instant>,
    /// The backlog bytes counted so far, and the first uncounted entry.
    waiting: (usize, u64),
    /// When there was last enough for a part.
    full_at: Option<Instant>,
    /// Bytes archived since the last base. Shared by all clones, because the log continues while a base is written.
    since_base: Arc<AtomicU64>,
    /// Bytes of the last base.
    base_bytes: Arc<AtomicU64>,
    /// The entry after the most advanced base; 0 if none is known.
    behind_base: Arc<AtomicU64>,
    /// The value of `next` that was last reported to the peers.
    pub(super) told: u64,
}

impl ArchiveProgress {
    /// Reads the group's progress from the archive.
    pub(super) async fn find<M: Machine>(
        archive: &Archive,
        group: &Group<M>,
        term: u64,
    ) -> Result<Self, ArchivingError> {
        Self::find_behind(archive, group, term, &archive.bases(group.id()).await?).await
    }

    /// Reads the group's progress from the archive, given a recent listing of its `bases`.
    pub(super) async fn find_behind<M: Machine>(
        archive: &Archive,
        group: &Group<M>,
        term: u64,
        bases: &[String],
    ) -> Result<Self, ArchivingError> {
        let id = group.id();
        let mut place = Self {
            term,
            next: 0,
            term_before: 0,
            unbroken_from: 0,
            gap_at: None,
            whole_at: 0,
            owed: None,
            is_torn: false,
            lost_base: false,
            until: 0,
            waits_since: None,
            waiting: (0, 0),
            full_at: None,
            since_base: Arc::default(),
            base_bytes: Arc::default(),
            behind_base: Arc::default(),
            told: u64::MAX,
        };
        let (mut last_base, mut last_part) = (None, None);
        for last in bases.iter().rev() {
            let Some(base) = unless_damaged(archive, || archive.base(id, last)).await? else {
                place.lost_base = true;
                continue;
            };
            place.begin_behind(&base);
            place.go_on_at(base.log_from, if base.log_from > base.index { base.term } else { 0 });
            last_base = Some(base);
            break;
        }
        let (mut parts, bytes) = archive.log_and_bytes_from(id, place.next).await?;
        // Otherwise no base would ever be due if leaders change often. This undercounts by what compression has saved.
        place.has_archived(bytes);
        // The base belongs to a backup that started before anything was archived. If the log before it is gone, the
        // archive starts with it.
        if let Some(base) = last_base.as_ref().filter(|_| place.next == 0 && parts.is_empty())
            && (group.held_from() > 0 || group.committed(0, 1).await?.first > 0)
        {
            place.go_on_at(base.index + 1, base.term);
        }
        let ends_with_base = parts.is_empty() && place.term_before > 0;
        let (log_from, lacks_term) = (place.next, parts.is_empty() && place.next > 0 && place.term_before == 0);
        if lacks_term {
            // The log before the base has the term.
            parts = archive.log_from(id, 0).await?;
        }
        // The previous leader may still be writing. A gap's record is written before the log after it, so if that log
        // was listed, the record is visible now.
        if archive.bases(id).await?.last() != bases.last() {
            return Err(ArchivingError::Overtaken(id));
        }
        for first in parts.iter().rev() {
            let Some(part) = unless_damaged(archive, || archive.log_part(id, *first)).await? else {
                place.is_torn = true;
                continue;
            };
            place.go_on_at(part.next(), part.last_term());
            place.until = last_time(part.entries.iter().map(|entry| entry.time));
            last_part = Some(part);
            break;
        }
        // Or an earlier base has the term, such as a gap's base. Then the log continues after that base, not at its
        // previous end.
        if lacks_term
            && (place.next < log_from || last_part.is_none())
            && let Some(before) = base_at(archive, id, bases, log_from - 1).await?
        {
            place.go_on_at(log_from, before.term);
            place.is_torn = false;
        }
        if place.lost_base {
            // The lost base may have recorded a gap anywhere in the existing log.
            place.unbroken_from = place.unbroken_from.max(place.next);
        }
        let compared =
            place.compare(archive, group, (last_base.as_ref(), ends_with_base), last_part.as_ref(), &parts).await;
        match compared {
            // The entries that distinguish the two histories may be purged before the next leader checks.
            Err(ArchivingError::Astray(astray)) => {
                // If the archive has only a base, a leader that has purged its log looks for the note after that base.
                let next = last_base.filter(|_| place.next == 0).map_or(place.next, |base| base.index + 1);
                note_astray(archive, id, next).await;
                Err(astray.into())
            }
            Ok(false) if place.next > 0 => match archive.is_astray(id, place.next).await? {
                true => Err(Astray { shard: id, last: place.next - 1 }.into()),
                false => Ok(place),
            },
            compared => compared.map(|_| place),
        }
    }

    /// Checks for signs that the group's history differs from the last base and the last log part. Returns whether the
    /// last entry could be compared. `firsts` holds the first index of each part.
    async fn compare<M: Machine>(
        &self,
        archive: &Archive,
        group: &Group<M>,
        (base, ends_with_base): (Option<&Base>, bool),
        part: Option<&LogPart>,
        firsts: &[u64],
    ) -> Result<bool, ArchivingError> {
        if let Some(base) = base {
            follows(group, base.index, None).await?;
            if ends_with_base && group.held_from() < self.next {
                // This replica never learned that the log is archived this far.
                follows_base(archive, group, self.next - 1, self.term_before, base.last_command).await?;
            } else if self.next <= base.index && group.held_from() <= base.index {
                // The log up to the base is not archived, and the log of another history would pass for the base's own.
                follows_state(group, base.index, base.term, base.last_command).await?;
            } else if part.is_some() {
                // The log after the base may have no command.
                follows_command(group, self.next.saturating_sub(1), base.last_command).await?;
            }
        }
        let Some(part) = part else { return Ok(false) };
        follows_log(archive, group, part, firsts).await
    }

    /// Something was archived, whether it can be read or not.
    pub(super) fn has_begun(&self) -> bool {
        self.next > 0 || self.unbroken_from > 0 || self.is_torn || self.lost_base
    }

    /// Continues at `next`: all earlier entries are archived or skipped, and the last of them has `term_before`.
    pub(super) fn go_on_at(&mut self, next: u64, term_before: u64) {
        (self.next, self.term_before, self.waits_since, self.waiting) = (next, term_before, None, (0, next));
    }

    /// Starts the contiguous log after `base`, which may be a stand-in.
    pub(super) fn begin_behind(&mut self, base: &Base) {
        if base.is_stand_in() {
            let until = base.gap.map_or(0, |gap| gap.complete_until);
            let since = self.waits_since.unwrap_or_else(Instant::now);
            self.owed = self.owed().or(Some(Owed { until, since }));
            // If a gap occurs although the log does not wait, the archive is too slow for both. Then the base goes
            // first.
            self.whole_at = 0;
        } else {
            self.has_base(base);
            self.whole_at = if base.complete_from == base.index { 0 } else { base.complete_from + 1 };
        }
        self.unbroken_from = base.index + 1;
        self.gap_at = base.last_gap_at();
    }

    /// A base was made.
    pub(super) fn has_base(&self, base: &Base) {
        self.since_base.store(0, Ordering::Relaxed);
        self.base_bytes.store(base.bytes, Ordering::Relaxed);
        self.behind_base.fetch_max(base.index + 1, Ordering::Relaxed);
    }

    /// Records that a base was abandoned because the log after it was dropped.
    pub(super) fn note_outrun(&mut self) {
        self.whole_at = u64::MAX;
    }

    /// Whether a gap starting now would leave the last base without the log that it needs. The next base would fare the
    /// same.
    pub(super) fn is_outrun(&self) -> bool {
        self.next < self.whole_at
    }

    /// The base that is owed. One that was begun before the gap does not count, whenever it is finished.
    pub(super) fn owed(&self) -> Option<Owed> {
        self.owed.filter(|_| self.behind_base.load(Ordering::Relaxed) < self.unbroken_from)
    }

    /// Records that `bytes` more bytes of the log were archived.
    pub(super) fn has_archived(&self, bytes: u64) {
        self.since_base.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Whether a base is owed, or a restore would replay so much log that a new base is worthwhile.
    pub(super) fn wants_base(&self) -> bool {
        let after = BASE_AFTER_BYTES.max(self.base_bytes.load(Ordering::Relaxed).saturating_mul(2));
        self.owed().is_some() || self.since_base.load(Ordering::Relaxed) >= after
    }

    /// Whether the backlog is large enough for a part.
    pub(super) fn has_enough<M: Machine>(&mut self, group: &Group<M>) -> bool {
        const ENOUGH: usize = PART_BYTES / 2;
        let (bytes, next) = self.waiting;
        if bytes < ENOUGH {
            let (more, next) = group.committed_bytes(next, ENOUGH - bytes);
            self.waiting = (bytes + more, next);
        }
        let has = self.waiting.0 >= ENOUGH;
        if has {
            self.full_at = Some(Instant::now());
        }
        has
    }

    /// Whether the group has so much traffic that it should be polled more often.
    pub(super) fn is_busy(&self) -> bool {
        self.full_at.is_some_and(|at| at.elapsed() < BUSY)
    }
}

/// Leaves a note for later leaders that the shard's archive, which ends before `next`, has a different history.
pub(super) async fn note_astray(archive: &Archive, shard: u32, next: u64) {
    if let Err(error) = archive.note_astray(shard, next).await {
        tracing::warn!(shard, %error, "the next leader is not told that the archive has another history");
    }
}

/// Returns the last of `bases` that ends at `index`, or `None` if it is damaged.
async fn base_at(archive: &Archive, group: u32, bases: &[String], index: u64) -> Result<Option<Base>, ArchiveError> {
    let Some(id) = bases.iter().rfind(|id| Base::index_in(id).parse::<u64>() == Ok(index)) else { return Ok(None) };
    unless_damaged(archive, || archive.base(group, id)).await
}

/// Reads an object. Returns `None` if it is damaged in the archive, where it cannot be overwritten. Damage in transit
/// must not cause a gap: in that case a second read succeeds, or the cluster record arrives damaged too.
pub(super) async fn unless_damaged<T, F>(archive: &Archive, read: impl Fn() -> F) -> Result<Option<T>, ArchiveError>
where
    F: Future<Output = Result<T, ArchiveError>>,
{
    match read().await {
        Err(error) if is_damaged(&error) => {}
        found => return found.map(Some),
    }
    if let Err(error) = archive.cluster_record().await
        && is_damaged(&error)
    {
        return Err(error);
    }
    match read().await {
        Err(error) if is_damaged(&error) => {
            tracing::error!(%error, "the archive goes on without it");
            Ok(None)
        }
        found => found.map(Some),
    }
}

fn is_damaged(error: &ArchiveError) -> bool {
    matches!(error, ArchiveError::Object(ObjectError { problem: Problem::Damaged, .. }))
}

/// Checks that the group continues an archive that ends at index `last`. `entry` is that entry, if available. Returns
/// whether it could be compared.
async fn follows<M: Machine>(group: &Group<M>, last: u64, entry: Option<&Entry>) -> Result<bool, ArchivingError> {
    let astray = Astray { shard: group.id(), last };
    if group.view().applied < last {
        // A leader has committed everything that was ever archived. Confirm leadership first, because later leaders
        // trust this verdict.
        return Err(match group.committed_by_majority().await {
            Ok(committed) if committed < last => astray.into(),
            _ => ArchivingError::NotLeader(group.id()),
        });
    }
    let Some(Entry { term, time, command }) = entry else { return Ok(false) };
    let here = group.committed(last, 1).await?;
    let is_it = |here: &LogEntry| (here.term, here.time, &here.command) == (*term, *time, command);
    // If the local entry is gone, there is no way to tell.
    let Some(here) = here.entries.first().filter(|_| here.first == last) else { return Ok(false) };
    if is_it(here) { Ok(true) } else { Err(astray.into()) }
}

/// Checks that the group continues the last log part. `firsts` holds the first index of each part. Returns whether the
/// part's last entry could be compared.
async fn follows_log<M: Machine>(
    archive: &Archive,
    group: &Group<M>,
    part: &LogPart,
    firsts: &[u64],
) -> Result<bool, ArchivingError> {
    let last = part.next().saturating_sub(1);
    let is_compared = follows(group, last, part.entries.last()).await?;
    if !is_compared || part.entries.last().is_some_and(|entry| entry.command.is_some()) {
        return Ok(is_compared);
    }
    // An entry without a command has only a term, which may match in another history. So compare back to the last
    // command.
    let mut earlier: Option<LogPart> = None;
    for index in (last.saturating_sub(MOST_BEFORE)..last).rev() {
        if index < earlier.as_ref().unwrap_or(part).first {
            let Some(first) = firsts.iter().copied().rfind(|first| *first <= index) else { break };
            earlier = unless_lost(archive.log_part(group.id(), first).await)?;
        }
        let there = earlier.as_ref().unwrap_or(part);
        let entry = index.checked_sub(there.first).and_then(|at| there.entries.get(usize::try_from(at).ok()?));
        if !follows(group, index, entry).await? || entry.is_some_and(|entry| entry.command.is_some()) {
            break;
        }
    }
    Ok(true)
}

/// Checks that the group continues a `part` that already existed in place of its next one. If the part goes beyond its
/// applied index, a deposed leader cannot tell, and leaves the check to the next leader.
pub(super) async fn follows_part<M: Machine>(
    archive: &Archive,
    group: &Group<M>,
    part: &LogPart,
) -> Result<(), ArchivingError> {
    let compared = follows_log(archive, group, part, &[]).await;
    if matches!(compared, Err(ArchivingError::Astray(_))) {
        note_astray(archive, group.id(), part.next()).await;
    }
    compared.map(|_| ())
}

/// Checks that the group's log does not contradict a base's last `command`, given as index and time.
async fn follows_command<M: Machine>(
    group: &Group<M>,
    last: u64,
    command: Option<(u64, u64)>,
) -> Result<(), ArchivingError> {
    let Some((index, time)) = command else { return Ok(()) };
    // Terms repeat after volumes are rolled back, but times do not.
    let here = group.committed(index, 1).await?;
    if here.first == index && here.entries.first().is_some_and(|here| here.time != time) {
        return Err(Astray { shard: group.id(), last }.into());
    }
    Ok(())
}

/// Checks that the group's log contradicts neither a base's `last` entry, of `term`, nor its last command.
async fn follows_state<M: Machine>(
    group: &Group<M>,
    last: u64,
    term: u64,
    last_command: Option<(u64, u64)>,
) -> Result<(), ArchivingError> {
    let here = group.committed(last, 1).await?;
    if here.first == last && here.entries.first().is_some_and(|here| here.term != term) {
        return Err(Astray { shard: group.id(), last }.into());
    }
    follows_command(group, last, last_command).await
}

/// Checks that the group continues a base that ends the archive at entry `last` of `term`.
async fn follows_base<M: Machine>(
    archive: &Archive,
    group: &Group<M>,
    last: u64,
    term: u64,
    last_command: Option<(u64, u64)>,
) -> Result<(), ArchivingError> {
    let shard = group.id();
    follows_state(group, last, term, last_command).await?;
    // Not every base records a last command. The log before it works too, unless it was removed.
    let firsts = archive.log_from(shard, 0).await?;
    let Some(first) = firsts.last().copied() else { return Ok(()) };
    let Some(part) = unless_lost(archive.log_part(shard, first).await)? else { return Ok(()) };
    follows_log(archive, group, &part, &firsts).await.map(|_| ())
}

/// Returns the time of the last command, given the entries' `times`. Entries without a command have no time.
pub(super) fn last_time(times: impl DoubleEndedIterator<Item = u64>) -> u64 {
    times.rev().find(|time| *time > 0).unwrap_or(0)
}
