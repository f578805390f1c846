//! A base, written: the state of a group, and the entries that it needs.

use std::time::Duration;

use ferrymq_archive::{Archive, ArchiveError, Base, Gap, Put, StateDigest, Trouble};
use ferrymq_replication::{Base as State, Group, Machine};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep, timeout},
};

use super::{ArchivingError, contact::Contact};

/// Bytes of a part.
const PART_BYTES: usize = 2 << 20;
/// How long a part is tried again that the archive does not take, and how often. Without it all before would be in vain, and
/// a large base would need hours in which nothing at all goes wrong. A majority is waited for as long.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// How long a turn is kept for a group whose majority does not answer, while nothing of its base is written yet.
const TURN_KEPT: Duration = Duration::from_secs(5);
/// How often it is looked at whether a group applies anything, while that is waited for.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(30);

/// Where the log goes on behind a base.
#[derive(Default)]
pub(super) struct Behind {
    /// The part that has the entry behind the base begins with this one; where there is a gap, the one behind the base.
    pub(super) log_from: Option<u64>,
    /// What the archive has not got up to the base, where it had the log before that.
    pub(super) gap: Option<Gap>,
    /// When the last gap ended that an earlier base follows.
    pub(super) earlier_gap_at: Option<u64>,
    /// The last base, where that does not serve and may be at the same index.
    pub(super) in_place_of: Option<String>,
}

/// Waits for a turn at writing a base of a group that this node leads in this term, and for a majority. Without one no base is
/// finished, and a leader may go on for days so: it holds up no other group meanwhile, and writes nothing in vain.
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

/// Writes a base of a group that this node leads in this term, and tells how many bytes that is so far. Gives it, and the
/// digest of its state. Who leads no more gives it up: another one goes on with the log, where there may be no gap, and no part
/// that begins behind this base.
pub(super) async fn write<M: Machine>(
    contact: &Contact,
    (group, term): (&Group<M>, u64),
    behind: Behind,
    progress: impl Fn(u64),
) -> Result<(Base, String), ArchivingError> {
    let archive = &contact.archive().await?;
    let mut state = group.base().await?;
    // 0 is that of a stand-in.
    let random = rand::random::<u32>().max(1);
    let id = Base::id(state.last().1, random);
    let id = match &behind.in_place_of {
        // A restore begins with the one whose name comes last.
        Some(last) if *last >= id && Base::index_in(last) == Base::index_in(&id) => format!("{last}-{random:08x}"),
        _ => id,
    };
    let written = write_parts((contact, archive), (group, term), (&mut state, &id), behind, progress).await;
    // Where only the answer to its last write was lost, it is a base: another leader may have made a backup of it by now.
    if written.is_err()
        && archive.base(group.id(), &id).await.is_err_and(|error| error.is_lost())
        && let Err(error) = archive.remove_base(group.id(), &id).await
    {
        tracing::debug!(shard = group.id(), %id, %error, "what there is of a base was not removed");
    }
    written
}

async fn write_parts<M: Machine>(
    (contact, archive): (&Contact, &Archive),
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
        // Nothing is archived while the base of a gap is written: what is not held any more is not going to be.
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
    // What is given free from now on was read. The machine may be further than the group tells, but not than what is committed.
    // A backup ends with what the group tells, and must not end before this.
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
    // Where it stood still for a day, it may have been taken for one that nobody finishes. Its first part goes first.
    if entry_parts + state_parts > 0
        && let Err(error) = archive.base_state(&base, 0).await
        && error.is_lost()
    {
        return Err(error.into());
    }
    // Who is cut off takes itself for the leader until it hears of another one.
    in_time(number, committed_now(group, leading)).await?;
    patiently(contact, 0, || archive.put_base(&base)).await?;
    tracing::info!(shard = number, index, bytes, ?gap, "a base is in the archive");
    Ok((base, digest.finish()))
}

/// Writes what stands in for the base of a gap, of a group that this node leads in this term: the log goes on behind all that is
/// committed now.
pub(super) async fn stand_in<M: Machine>(
    contact: &Contact,
    (group, term): (&Group<M>, u64),
    gap: Gap,
) -> Result<Base, ArchivingError> {
    let archive = contact.archive().await?;
    // Who leads has committed an entry of its own term, so the last one is of that.
    let index = catch_up(group, term, || ()).await?;
    let last_command = last_command(group, index).await?;
    let stand_in = Base { last_command, ..Base::stand_in(group.id(), (term, index), gap, group.time()) };
    // It is tried once, and right after this: a later leader may have the log, and would know nothing of one that comes late.
    in_time(group.id(), committed_now(group, term)).await?;
    archive.put_base(&stand_in).await?;
    tracing::info!(shard = group.id(), index, "the log goes on behind a gap, and its base follows");
    Ok(stand_in)
}

/// Index and time of the last command up to this entry, where it is here still, and not far before it.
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

/// How far a group has committed, once a majority says that this node leads it still.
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

/// Gives up what takes a majority of a group, where there is none for long: others wait for the turn of who waits here.
async fn in_time(group: u32, asked: impl Future<Output = Result<u64, ArchivingError>>) -> Result<u64, ArchivingError> {
    timeout(PATIENCE, asked).await.map_err(|_| {
        tracing::warn!(shard = group, "a base, or a step of a backup, is given up: no majority of the mirrors follows");
        ArchivingError::NoMajority(group)
    })?
}

/// Waits until a group has applied all that was committed before this call, as long as this node leads it. Returns how far that is.
/// Where that takes long, `gets_on` is told as long as something is applied.
pub(super) async fn catch_up<M: Machine>(
    group: &Group<M>,
    term: u64,
    gets_on: impl Fn(),
) -> Result<u64, ArchivingError> {
    let index = in_time(group.id(), committed_now(group, term)).await?;
    while_it_applies(group, term, index, gets_on).await
}

/// As [`until_applied`], unless nothing at all is applied for [`PATIENCE`]: others wait for the turn of who waits here.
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

/// Waits until a group has applied this entry, as long as this node leads it. Gives that entry.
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

/// That this node leads a group still.
fn leads<M: Machine>(group: &Group<M>, term: u64) -> Result<(), ArchivingError> {
    let now = group.view().leadership;
    if now.leading && now.term == term { Ok(()) } else { Err(ArchivingError::NotLeader(group.id())) }
}

/// Has the archive write something of so many bytes, which may have been written where an answer was lost.
pub(super) async fn patiently<F>(contact: &Contact, bytes: u64, put: impl Fn() -> F) -> Result<Put, ArchiveError>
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

/// It may be taken a moment later.
pub(crate) fn is_passing(error: &ArchiveError) -> bool {
    matches!(error, ArchiveError::Destination(error) if error.trouble == Trouble::Failed)
}

/// The index of the last entry in the state that a group has now, or a little later, and the digest of that state. Tells
/// `gets_on` of each part of it.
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
