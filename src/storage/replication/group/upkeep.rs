//! How a group's log is kept short: when a snapshot is made, and what is purged behind it.

use std::{io, sync::atomic::Ordering};

use openraft::type_config::async_runtime::watch::WatchReceiver;
use tokio::sync::MutexGuard;

use super::Group;
use crate::{log::Scrub, machine::Machine};

/// A log may grow by this much, or by as much as its last snapshot has, before the next snapshot is made.
const SNAPSHOT_AFTER_BYTES: u64 = 32 << 20;
/// A group that holds a segment this many behind the newest is made to let go of it.
const SEGMENTS_HELD: u64 = 4;
/// Entries kept behind a snapshot, for followers that are a little behind.
const ENTRIES_KEPT: u64 = 128;
/// A log may have this many entries more than its last snapshot before the next is made: each takes memory.
const SNAPSHOT_AFTER_ENTRIES: u64 = 16_384;
/// Or this many for each MiB of its last snapshot, so that what a snapshot costs is spread over more of them.
const SNAPSHOT_AFTER_ENTRIES_A_MIB: u64 = 1024;
/// A log may have this many entries beyond that for a snapshot that is on its way to another replica.
const ENTRIES_HELD: u64 = 262_144;

/// What is known of how the log was kept short.
#[derive(Default)]
pub(crate) struct Upkeep {
    /// Bytes that it had taken when the last snapshot was made.
    snapshot_at: u64,
    /// The term in which a purge was last asked for once more, and up to which entry.
    asked_again: (u64, u64),
    /// It was given back, and may be another one's.
    pub(super) closed: bool,
}

impl<M: Machine> Group<M> {
    /// Keeps the log short and the journal small: does [`Group::shorten`], and writes again what is needed of segments before
    /// `clean_before`, which can take minutes. To be called a few times a second.
    ///
    /// # Errors
    ///
    /// The journal failed, or an entry that is needed cannot be read.
    pub async fn upkeep(&self, clean_before: u64) -> io::Result<()> {
        self.shorten(clean_before).await?;
        self.rewrite(clean_before).await
    }

    /// Held for one step of upkeep; none where the replica was let go of.
    pub(crate) async fn step_of_upkeep(&self) -> Option<MutexGuard<'_, Upkeep>> {
        let upkeep = self.upkeep.lock().await;
        (!upkeep.closed).then_some(upkeep)
    }

    /// Begins a snapshot where the log has grown, or holds a segment that is old or before `clean_before`, or another replica does
    /// not take the last one; purges the log behind that. Beside [`Group::upkeep`] it waits for one write of that at most.
    ///
    /// Entries behind a snapshot that is on its way to another replica stay, as long as the journal and memory can spare that.
    ///
    /// # Errors
    ///
    /// The disk failed, or the replica has stopped.
    pub async fn shorten(&self, clean_before: u64) -> io::Result<()> {
        let Some(mut upkeep) = self.step_of_upkeep().await else { return Ok(()) };
        // A leader sends its snapshot again until it has arrived. The next one may have the log, and send none in its place.
        let term = self.log.index().vote().map_or(0, |vote| vote.leader_id.term);
        self.remove_incoming_before(term).await?;
        let current = self.store.journal().current_segment();
        self.log.refresh(current)?;
        let applied = self.applied();
        let (grown, oldest, entries) = {
            let mut index = self.log.index();
            index.age_cache(applied);
            (index.appended_bytes(), index.oldest_segment(), index.len() as u64)
        };
        let is_in_the_way = oldest.is_some_and(|oldest| oldest < clean_before);
        let holds = is_in_the_way || oldest.is_some_and(|oldest| oldest < current.saturating_sub(SEGMENTS_HELD));
        let much = grown.saturating_sub(upkeep.snapshot_at) >= SNAPSHOT_AFTER_BYTES.max(self.snapshot.size());
        let many = SNAPSHOT_AFTER_ENTRIES.max((self.snapshot.size() >> 20) * SNAPSHOT_AFTER_ENTRIES_A_MIB);
        // Where a majority is away nothing is committed, and what holds the segment stays: its state is on the disk already.
        let (snapshot, has_changed, may_be_put_off) = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let may_be_put_off = now.replication.is_none() && now.purged < now.snapshot;
            (now.snapshot.map_or(0, |id| id.index), now.snapshot < now.last_applied, may_be_put_off)
        };
        // Cleaning comes first, so that the journal takes no more for another replica than it may anyway.
        let can_spare = !is_in_the_way && entries < many + ENTRIES_HELD && !self.store.is_short_of_space();
        let sent = self.outgoing.earliest(self.purged_to.load(Ordering::Relaxed), tokio::time::Instant::now());
        let held_after = sent.filter(|sent| can_spare && *sent < snapshot);
        // No snapshot shortens a log that is held: one would be made at each upkeep.
        let is_long = held_after.is_none() && (holds || entries >= many);
        // A queue that is purged shrinks the state, and adds next to nothing to the log.
        let is_refused = self.outgoing.wants_later_than(self.snapshot.size()) && !self.store.is_short_of_space();
        if has_changed && (much || is_long || is_refused) {
            upkeep.snapshot_at = grown;
            self.outgoing.count_anew();
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
        }
        let keep = if holds { 0 } else { ENTRIES_KEPT };
        let upto = snapshot.saturating_sub(keep).min(held_after.unwrap_or(u64::MAX));
        if self.purged_to.fetch_max(upto, Ordering::Relaxed) < upto {
            self.raft.trigger().purge_log(upto).await.map_err(io::Error::other)?;
        } else if may_be_put_off && upto > 0 && upto == snapshot && upkeep.asked_again != (term, upto) {
            // A leader puts off the purge of entries that it is sending, and openraft does not come back to that when it leads no
            // more. It heeds only who asks for more than before, and purges nothing beyond its snapshot.
            upkeep.asked_again = (term, upto);
            self.raft.trigger().purge_log(upto + 1).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Its log, to be scrubbed. For one step: it does not follow later snapshots.
    #[must_use]
    pub fn scrub(&self) -> Scrub {
        let replayed_from = self.raft.metrics().borrow_watched().snapshot.map_or(0, |id| id.index + 1);
        Scrub::new(self.log.clone(), replayed_from)
    }
}
