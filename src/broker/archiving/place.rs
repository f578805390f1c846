//! How far a group's log is archived, as its leader of this term found and made it.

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

/// Bytes of a part of the log, before it is compressed. A part is read by whichever thread is idle, and the allocator keeps
/// for each of them what it needed for that: large parts take many times their size of memory.
pub(super) const PART_BYTES: usize = 2 << 20;
/// A base is made when so much of the log was archived since the last one, or twice as much as that had.
const BASE_AFTER_BYTES: u64 = 1 << 30;
/// How long a group is looked at more often after it had enough for a part.
const BUSY: Duration = Duration::from_secs(1);
/// How many entries before the last one of the archive are compared at most. Each may be a part of its own, which is read.
const MOST_BEFORE: u64 = 16;

/// The log goes on behind a gap, and none of it can be restored before there is a base.
#[derive(Debug, Clone, Copy)]
pub(super) struct Owed {
    /// What was confirmed before this time is before the gap, in milliseconds since 1970; 0 where that is not known.
    pub(super) until: u64,
    /// Since when this leader knows that something waits.
    pub(super) since: Instant,
}

/// Where the archive of a group ends, and what waits behind that.
#[derive(Debug, Clone)]
pub(super) struct Place {
    pub(super) term: u64,
    /// Index of the first entry that is not archived.
    pub(super) next: u64,
    /// The term of the entry before that; 0 where there is none.
    pub(super) term_before: u64,
    /// From this entry on the archive has all, up to `next`.
    pub(super) unbroken_from: u64,
    /// When the last gap ended, in milliseconds since 1970.
    pub(super) gap_at: Option<u64>,
    /// The base at `unbroken_from` is of no use before `next` is this entry.
    whole_at: u64,
    /// As of the last stand-in for a base. It counts until there is a base at `unbroken_from`, or behind that.
    owed: Option<Owed>,
    /// What is there behind `next` is damaged, and nothing can go in its place.
    pub(super) is_torn: bool,
    /// The last base that was found is damaged.
    lost_base: bool,
    /// What was confirmed before this time is archived, in milliseconds since 1970; 0 where that is not known.
    pub(super) until: u64,
    /// Since when the next part is gathered, or on its way. What is in it may have waited for longer.
    pub(super) waits_since: Option<Instant>,
    /// Bytes that wait, as far as they were counted, and the first entry that was not.
    waiting: (usize, u64),
    /// When there was last enough for a part.
    full_at: Option<Instant>,
    /// Bytes archived since the last base. Of all copies, as a base is made while the log goes on.
    since_base: Arc<AtomicU64>,
    /// Bytes of the last base.
    base_bytes: Arc<AtomicU64>,
    /// The entry behind the base that has the most; 0 where none is known.
    behind_base: Arc<AtomicU64>,
    /// Others know that it is archived up to here.
    pub(super) told: u64,
}

impl Place {
    /// Looks in the archive.
    pub(super) async fn find<M: Machine>(
        archive: &Archive,
        group: &Group<M>,
        term: u64,
    ) -> Result<Self, ArchivingError> {
        Self::find_behind(archive, group, term, &archive.bases(group.id()).await?).await
    }

    /// Looks in the archive, which had these bases a moment ago.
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
        // Or no base would ever be due where leaders change often. It is too little by what compression has saved.
        place.has_archived(bytes);
        // That of a backup which began before anything was archived. Where the log before it is gone, the archive begins with it.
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
        // Who led before may write still. What tells of a gap is there before the log behind it: so it is seen now, where that was.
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
        // Or an earlier base has it, as that of a gap: the log goes on behind that one, and not where it ended before.
        if lacks_term
            && (place.next < log_from || last_part.is_none())
            && let Some(before) = base_at(archive, id, bases, log_from - 1).await?
        {
            place.go_on_at(log_from, before.term);
            place.is_torn = false;
        }
        if place.lost_base {
            // It may have told of a gap anywhere in the log that is there.
            place.unbroken_from = place.unbroken_from.max(place.next);
        }
        let compared =
            place.compare(archive, group, (last_base.as_ref(), ends_with_base), last_part.as_ref(), &parts).await;
        match compared {
            // What tells the two apart may be let go of before the next leader looks.
            Err(ArchivingError::Astray(astray)) => {
                // Where the archive has only a base, a leader that has let go of its log looks for the note behind that.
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

    /// That nothing says that this group has another history than the last base and the last part of the log. Returns whether the
    /// last entry could be compared. `firsts` is where parts begin.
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
                // This replica never heard that it is archived so far.
                follows_base(archive, group, self.next - 1, self.term_before, base.last_command).await?;
            } else if self.next <= base.index && group.held_from() <= base.index {
                // The log up to it is not archived, and that of another history would count as its own.
                follows_state(group, base.index, base.term, base.last_command).await?;
            } else if part.is_some() {
                // The log behind it may have no command.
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

    /// All before this entry is archived, or not to be; the one before it is of this term.
    pub(super) fn go_on_at(&mut self, next: u64, term_before: u64) {
        (self.next, self.term_before, self.waits_since, self.waiting) = (next, term_before, None, (0, next));
    }

    /// The log counts from behind this base on, or behind what stands in for one.
    pub(super) fn begin_behind(&mut self, base: &Base) {
        if base.is_stand_in() {
            let until = base.gap.map_or(0, |gap| gap.complete_until);
            let since = self.waits_since.unwrap_or_else(Instant::now);
            self.owed = self.owed().or(Some(Owed { until, since }));
            // Where a gap comes though the log does not wait, the archive is too slow for both: then the base goes first.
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

    /// A base was given up, as the log behind it was let go of.
    pub(super) fn note_outrun(&mut self) {
        self.whole_at = u64::MAX;
    }

    /// A gap that begins now leaves the last base without the log that it needs, and so it would be with the next one.
    pub(super) fn is_outrun(&self) -> bool {
        self.next < self.whole_at
    }

    /// The base that is owed. One that was begun before the gap does not count, whenever it is finished.
    pub(super) fn owed(&self) -> Option<Owed> {
        self.owed.filter(|_| self.behind_base.load(Ordering::Relaxed) < self.unbroken_from)
    }

    /// So many bytes of the log were archived.
    pub(super) fn has_archived(&self, bytes: u64) {
        self.since_base.fetch_add(bytes, Ordering::Relaxed);
    }

    /// One is owed; or a restore would have to go through so much of the log that another base is better.
    pub(super) fn wants_base(&self) -> bool {
        let after = BASE_AFTER_BYTES.max(self.base_bytes.load(Ordering::Relaxed).saturating_mul(2));
        self.owed().is_some() || self.since_base.load(Ordering::Relaxed) >= after
    }

    /// Enough waits for a part of its own.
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

    /// So much comes that it is to be looked at more often.
    pub(super) fn is_busy(&self) -> bool {
        self.full_at.is_some_and(|at| at.elapsed() < BUSY)
    }
}

/// Tells later leaders that the archive of a shard, which ends before this entry, has another history.
pub(super) async fn note_astray(archive: &Archive, shard: u32, next: u64) {
    if let Err(error) = archive.note_astray(shard, next).await {
        tracing::warn!(shard, %error, "the next leader is not told that the archive has another history");
    }
}

/// The last of these bases of a group that ends with this entry; none where it is damaged.
async fn base_at(archive: &Archive, group: u32, bases: &[String], index: u64) -> Result<Option<Base>, ArchiveError> {
    let Some(id) = bases.iter().rfind(|id| Base::index_in(id).parse::<u64>() == Ok(index)) else { return Ok(None) };
    unless_damaged(archive, || archive.base(group, id)).await
}

/// Reads an object; none where it is damaged in the archive, so that nothing can go in its place. What is only damaged on its way
/// here is no reason for a gap: it is whole the next time, or the record of the cluster comes damaged too.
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

/// That this group goes on behind what the archive has last of it: up to which entry, and that entry where it is at hand.
/// Returns whether that entry could be compared.
async fn follows<M: Machine>(group: &Group<M>, last: u64, entry: Option<&Entry>) -> Result<bool, ArchivingError> {
    let astray = Astray { shard: group.id(), last };
    if group.view().applied < last {
        // Who leads has committed all that was ever archived. That it still leads must be certain: later leaders believe it.
        return Err(match group.committed_by_majority().await {
            Ok(committed) if committed < last => astray.into(),
            _ => ArchivingError::NotLeader(group.id()),
        });
    }
    let Some(Entry { term, time, command }) = entry else { return Ok(false) };
    let here = group.committed(last, 1).await?;
    let is_it = |here: &LogEntry| (here.term, here.time, &here.command) == (*term, *time, command);
    // Where it is not here any more, nobody can tell.
    let Some(here) = here.entries.first().filter(|_| here.first == last) else { return Ok(false) };
    if is_it(here) { Ok(true) } else { Err(astray.into()) }
}

/// That this group goes on behind the last part of the log; `firsts` is where parts begin. Returns whether its last entry could
/// be compared.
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
    // What is no command has only a term, and may be the same in another history: so back to the last command.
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

/// That this group goes on behind a part which was there in the place of its next one. A leader that was replaced cannot tell
/// where that has more than it has applied, and leaves it to the next one.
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

/// That this group has no other entry where a base has its last command, which is given by index and time.
async fn follows_command<M: Machine>(
    group: &Group<M>,
    last: u64,
    command: Option<(u64, u64)>,
) -> Result<(), ArchivingError> {
    let Some((index, time)) = command else { return Ok(()) };
    // Terms come again where volumes were brought back, and times do not.
    let here = group.committed(index, 1).await?;
    if here.first == index && here.entries.first().is_some_and(|here| here.time != time) {
        return Err(Astray { shard: group.id(), last }.into());
    }
    Ok(())
}

/// That this group has no other entries where a base has its last one, of this term, and its last command.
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

/// That this group goes on behind a base that ends the archive, with this entry of this term.
async fn follows_base<M: Machine>(
    archive: &Archive,
    group: &Group<M>,
    last: u64,
    term: u64,
    last_command: Option<(u64, u64)>,
) -> Result<(), ArchivingError> {
    let shard = group.id();
    follows_state(group, last, term, last_command).await?;
    // Not every base says one: the log before it tells as well, unless it was removed.
    let firsts = archive.log_from(shard, 0).await?;
    let Some(first) = firsts.last().copied() else { return Ok(()) };
    let Some(part) = unless_lost(archive.log_part(shard, first).await)? else { return Ok(()) };
    follows_log(archive, group, &part, &firsts).await.map(|_| ())
}

/// When the last command among these entries was taken, by their times; those that are no commands have none.
pub(super) fn last_time(times: impl DoubleEndedIterator<Item = u64>) -> u64 {
    times.rev().find(|time| *time > 0).unwrap_or(0)
}
