//! Writes a base: the state of a group, and the entries that it needs.

use std::time::Duration;

use ferrymq_archive::{Archive, ArchiveError, Base, Gap, Put, StateDigest, Trouble};
use ferrymq_replication::{Base as State, Group, Machine};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep, timeout},
};

use super::{ArchivingError, archive_client::ArchiveClient};

/// Bytes of a part.
const PART_BYTES: usize = 2 << 20;
/// How long a failed part is retried, and at what interval. Without retries all earlier parts would be wasted, and a
/// large base would need hours without any failure. The wait for a quorum has the same limit.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// How long a group keeps its turn while its quorum does not answer and none of its base is written yet.
const TURN_KEPT: Duration = Duration::from_secs(5);
/// How often to check for progress while waiting for a group to apply entries.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(30);

/// Where the log continues after a base.
#[derive(Default)]
pub(super) struct Behind {
    /// The first index of the part that contains the entry after the base. After a gap, that entry itself.
    pub(super) log_from: Option<u64>,
    /// The entries up to the base that the archive lacks, if it has the log before them.
    pub(super) gap: Option<Gap>,
    /// When the last gap before an earlier base ended.
    pub(super) earlier_gap_at: Option<u64>,
    /// The last base, if it is unusable and may be at the same index.
    pub(super) in_place_of: Option<String>,
}

/// Waits for a quorum and for a turn to write a base of a group that this node leads in `term`. No base can finish
/// without a quorum, and a leader may lack one for days. Meanwhile it blocks no other group and wastes no writes.
pub(super) async fn turn<'a, M: Machine>(
    turns: &'a Semaphore,
    group: &Group<M>,
    term: u64,
) -> Result<Option<SemaphorePermit<'a>>, ArchivingError> {
    loop {
        until_applied(group, term, committed_now(group, term).await?).await?;
        // Never closed.
        let turn = turns.acquire().await.ok();
        // That may have taken hours.
        if let Ok(answered) = timeout(TURN_KEPT, committed_now(group, term)).await {
            return answered.map(|_| turn);
        }
    }
}

/// Writes a base of a group that this node leads in `term`, and reports the bytes so far to `progress`. Returns the
/// base and the digest of its state. Aborts if leadership is lost: the next leader continues the log, possibly without
/// a gap, and without a part that starts after this base.
pub(super) async fn write<M: Machine>(
    contact: &ArchiveClient,
    (group, term): (&Group<M>, u64),
    behind: Behind,
    progress: impl Fn(u64),
) -> Result<(Base, String), ArchivingError> {
    let archive = &contact.archive().await?;
    let mut state = group.base().await?;
    // 0 is reserved for stand-ins.
    let random = rand::random::<u32>().max(1);
    let id = Base::id(state.last().1, random);
    let id = match &behind.in_place_of {
        // A restore starts from the base whose name sorts last.
        Some(last) if *last >= id && Base::index_in(last) == Base::index_in(&id) => format!("{last}-{random:08x}"),
        _ => id,
    };
    let written = write_parts((contact, archive), (group, term), (&mut state, &id), behind, progress).await;
    // If only the reply to the last write was lost, the base is valid, and another leader may already have used it in a
    // backup.
    if written.is_err()
        && archive.base(group.id(), &id).await.is_err_and(|error| error.is_lost())
        && let Err(error) = archive.remove_base(group.id(), &id).await
    {
        tracing::debug!(shard = group.id(), %id, %error, "what there is of a base was not removed");
    }
    written
}

async fn write_parts<M: Machine>(
    (contact, archive): (&ArchiveClient, &Archive),
    (group, leading): (&Group<M>, u64),
    (state, id): (&mut State, &str),
    behind: Behind,
    progress: impl Fn(u64),
) -> Result<(Base, String), ArchivingError> {
    let ((term, index), number) = (state.last(), group.id());
    let last_command = last_command(group, index).await?;
    let (mut bytes, mut next, mut entry_parts) = (0, 0, 0);
    loop {
        leads(group, leading)?;
        // The log is not archived while a gap's base is written, so entries that are no longer retained never will be.
        if behind.gap.is_some() && group.held_from() > index + 1 {
            return Err(ArchivingError::Outrun(number));
        }
        let entries = state.entries(next, PART_BYTES).await?;
        let Some((last, _)) = entries.last() else { break };
        next = last + 1;
        let more = entries.iter().map(|(_, record)| record.len() as u64).sum();
        patiently(contact, more, || archive.put_base_entries(number, id, entry_parts, entries.clone())).await?;
        bytes += more;
        entry_parts += 1;
        progress(bytes);
    }
    // Any entry released from now on has been read. The state machine may be ahead of the index that the group reports,
    // but not of the commit index. A backup ends at the reported index, and must not end before this one.
    let complete_from = catch_up(group, leading, || progress(bytes)).await?;
    let complete_at = group.time();
    let (mut at, mut state_parts, mut digest) = (0, 0, StateDigest::default());
    loop {
        leads(group, leading)?;
        let part = state.next_part(PART_BYTES).await?;
        if part.is_empty() {
            break;
        }
        let more = part.len() as u64;
        digest.update(&part);
        patiently(contact, more, || archive.put_base_state(number, id, entry_parts + state_parts, part.clone()))
            .await?;
        at += more;
        state_parts += 1;
        progress(bytes + at);
    }
    bytes += at;
    let log_from = behind.log_from.unwrap_or(index + 1);
    let gap = behind.gap.filter(|gap| gap.from <= index);
    let base = Base {
        group: number,
        id: id.to_owned(),
        term,
        index,
        last_command,
        complete_from,
        complete_at,
        log_from,
        gap,
        earlier_gap_at: behind.earlier_gap_at,
        entry_parts,
        state_parts,
        bytes,
    };
    // If the base stalled for a day, it may have been pruned as abandoned. Its first part is removed first.
    if entry_parts + state_parts > 0
        && let Err(error) = archive.base_state(&base, 0).await
        && error.is_lost()
    {
        return Err(error.into());
    }
    // A partitioned leader considers itself leader until it hears of another one.
    in_time(number, committed_now(group, leading)).await?;
    patiently(contact, 0, || archive.put_base(&base)).await?;
    tracing::info!(shard = number, index, bytes, ?gap, "a base is in the archive");
    Ok((base, digest.finish()))
}

/// Writes a stand-in for a gap's base, for a group that this node leads in `term`. The log continues after the current
/// commit index.
pub(super) async fn stand_in<M: Machine>(
    contact: &ArchiveClient,
    (group, term): (&Group<M>, u64),
    gap: Gap,
) -> Result<Base, ArchivingError> {
    let archive = contact.archive().await?;
    // A leader has committed an entry of its own term, so the last entry has that term.
    let index = catch_up(group, term, || ()).await?;
    let last_command = last_command(group, index).await?;
    let stand_in = Base { last_command, ..Base::stand_in(group.id(), (term, index), gap, group.time()) };
    // Write only once, right after this check: a later leader may have the log, and would not know of a stand-in that
    // arrives late.
    in_time(group.id(), committed_now(group, term)).await?;
    archive.put_base(&stand_in).await?;
    tracing::info!(shard = group.id(), index, "the log goes on behind a gap, and its base follows");
    Ok(stand_in)
}

/// Returns the index and time of the last command up to `upto`, if it is close to it and still in the local log.
async fn last_command<M: Machine>(group: &Group<M>, upto: u64) -> std::io::Result<Option<(u64, u64)>> {
    const MOST_BEFORE: u64 = 16;
    for index in (upto.saturating_sub(MOST_BEFORE)..=upto).rev() {
        let here = group.committed(index, 1).await?;
        let Some(entry) = here.entries.first().filter(|_| here.first == index) else { break };
        if entry.command.is_some() {
            return Ok(Some((index, entry.time)));
        }
    }
    Ok(None)
}

/// Returns the group's commit index, once a quorum confirms that this node still leads.
async fn committed_now<M: Machine>(group: &Group<M>, term: u64) -> Result<u64, ArchivingError> {
    loop {
        let committed = group.committed_now().await.ok();
        leads(group, term)?;
        match committed {
            Some(index) => return Ok(index),
            None => sleep(PAUSE).await,
        }
    }
}

/// Times out an operation that needs a quorum, because others are waiting for the caller's turn.
async fn in_time(group: u32, asked: impl Future<Output = Result<u64, ArchivingError>>) -> Result<u64, ArchivingError> {
    timeout(PATIENCE, asked).await.map_err(|_| {
        tracing::warn!(shard = group, "a base, or a step of a backup, is given up: no majority of the mirrors follows");
        ArchivingError::NoMajority(group)
    })?
}

/// Waits, while this node leads, until the group has applied everything committed before this call, and returns that
/// index. During a long wait, calls `gets_on` as long as entries are being applied.
pub(super) async fn catch_up<M: Machine>(
    group: &Group<M>,
    term: u64,
    gets_on: impl Fn(),
) -> Result<u64, ArchivingError> {
    let index = in_time(group.id(), committed_now(group, term)).await?;
    while_it_applies(group, term, index, gets_on).await
}

/// As [`until_applied`], but fails if nothing is applied for [`PATIENCE`], because others are waiting for the caller's
/// turn.
pub(super) async fn while_it_applies<M: Machine>(
    group: &Group<M>,
    term: u64,
    index: u64,
    gets_on: impl Fn(),
) -> Result<u64, ArchivingError> {
    let (mut seen, mut seen_at) = (group.applied(), Instant::now());
    loop {
        if let Ok(applied) = timeout(LOOK_EVERY, until_applied(group, term, index)).await {
            return applied;
        }
        if group.applied() > seen {
            (seen, seen_at) = (group.applied(), Instant::now());
            gets_on();
        } else if seen_at.elapsed() >= PATIENCE {
            tracing::warn!(shard = group.id(), "a base, or a step of a backup, is given up: nothing is applied");
            return Err(ArchivingError::NotApplied(group.id()));
        }
    }
}

/// Waits, while this node leads, until the group has applied `index`. Returns `index`.
async fn until_applied<M: Machine>(group: &Group<M>, term: u64, index: u64) -> Result<u64, ArchivingError> {
    let mut leadership = group.leadership();
    let stopped = || ArchivingError::NotLeader(group.id());
    loop {
        leads(group, term)?;
        tokio::select! {
            biased;
            waited = group.wait_until_applied(index) => return waited.map(|()| index).map_err(|_| stopped()),
            changed = leadership.changed() => changed.map_err(|_| stopped())?,
        }
    }
}

/// Checks that this node still leads the group in `term`.
fn leads<M: Machine>(group: &Group<M>, term: u64) -> Result<(), ArchivingError> {
    let now = group.view().leadership;
    if now.leading && now.term == term { Ok(()) } else { Err(ArchivingError::NotLeader(group.id())) }
}

/// Writes an object of `bytes` bytes, with retries. If a reply was lost, the object may already exist.
pub(super) async fn patiently<F>(contact: &ArchiveClient, bytes: u64, put: impl Fn() -> F) -> Result<Put, ArchiveError>
where
    F: Future<Output = Result<Put, ArchiveError>>,
{
    let (mut until, mut has_failed) = (None, false);
    loop {
        contact.have_spare_turn(bytes).await;
        let until = *until.get_or_insert_with(|| Instant::now() + PATIENCE);
        match put().await {
            Err(error) if is_passing(&error) && Instant::now() < until => {
                contact.note_tried_again(&error.into());
                has_failed = true;
                sleep(PAUSE).await;
            }
            Err(error) => return Err(error),
            Ok(put) => {
                if has_failed {
                    contact.note_tried_no_more();
                }
                contact.note(Ok(()));
                return Ok(put);
            }
        }
    }
}

/// Whether `error` is transient, so that a retry may succeed.
pub(crate) fn is_passing(error: &ArchiveError) -> bool {
    matches!(error, ArchiveError::Destination(error) if error.trouble == Trouble::Failed)
}

/// Returns the last index and the digest of the group's state, as of now or slightly later. Calls `gets_on` for each
/// part of the state.
pub(crate) async fn digest<M: Machine>(group: &Group<M>, gets_on: impl Fn()) -> std::io::Result<(u64, String)> {
    let mut state = group.base().await?;
    let mut digest = StateDigest::default();
    loop {
        let part = state.next_part(PART_BYTES).await?;
        if part.is_empty() {
            return Ok((state.last().1, digest.finish()));
        }
        digest.update(&part);
        gets_on();
    }
}
