//! Keeps a group's log short: decides when to take a snapshot and how far to purge.

use std::{io, sync::atomic::Ordering};

use openraft::type_config::async_runtime::watch::WatchReceiver;
use tokio::sync::MutexGuard;

use super::Group;
use crate::{log::Scrub, machine::Machine};

/// A log may grow by this many bytes, or by the size of its last snapshot if that is larger, before the next snapshot.
const SNAPSHOT_AFTER_BYTES: u64 = 32 << 20;
/// A group must release a segment that is more than this many behind the newest.
const SEGMENTS_HELD: u64 = 4;
/// The entries before a snapshot that stay in the log, for followers that lag slightly.
const ENTRIES_KEPT: u64 = 128;
/// The number of log entries that triggers the next snapshot, because each takes memory.
const SNAPSHOT_AFTER_ENTRIES: u64 = 16_384;
/// Raises that number to this many entries per MiB of the last snapshot, to amortize the cost of a large snapshot.
const SNAPSHOT_AFTER_ENTRIES_A_MIB: u64 = 1024;
/// The extra entries that a log may hold while a snapshot is in flight to another replica.
const ENTRIES_HELD: u64 = 262_144;

/// The state that upkeep keeps between runs.
#[derive(Default)]
pub(crate) struct Upkeep {
    /// The log's appended bytes at the time of the last snapshot.
    snapshot_at: u64,
    /// The term and index of the last repeated purge request.
    asked_again: (u64, u64),
    /// Whether the log was returned to the store. It may have a new owner.
    pub(super) closed: bool,
}

impl<M: Machine> Group<M> {
    /// Keeps the log short and the journal small: runs [`Group::shorten`], then rewrites the needed entries in segments
    /// before `clean_before`, which can take minutes. Call this a few times a second.
    ///
    /// # Errors
    ///
    /// The journal failed, or an entry that is needed cannot be read.
    pub async fn upkeep(&self, clean_before: u64) -> io::Result<()> {
        self.shorten(clean_before).await?;
        self.rewrite(clean_before).await
    }

    /// Takes the lock for one step of upkeep. Returns `None` if the replica is closed.
    pub(crate) async fn step_of_upkeep(&self) -> Option<MutexGuard<'_, Upkeep>> {
        let upkeep = self.upkeep.lock().await;
        (!upkeep.closed).then_some(upkeep)
    }

    /// Starts a snapshot if the log has grown, if it pins a segment that is old or before `clean_before`, or if another
    /// replica does not accept the last snapshot. Purges the log that the snapshot covers. Waits for at most one write
    /// of a concurrent [`Group::upkeep`].
    ///
    /// Retains the entries after a snapshot in flight to another replica, as long as journal space and memory allow.
    ///
    /// # Errors
    ///
    /// The disk failed, or the replica has stopped.
    pub async fn shorten(&self, clean_before: u64) -> io::Result<()> {
        let Some(mut upkeep) = self.step_of_upkeep().await else { return Ok(()) };
        // A leader resends its snapshot until it arrives. But the next leader may still have the log, and send none to
        // replace the partial one.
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
        // Without a quorum nothing commits, so the entries that pin the segment stay, and the current state is already
        // on disk.
        let (snapshot, has_changed, may_be_put_off) = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let may_be_put_off = now.replication.is_none() && now.purged < now.snapshot;
            (now.snapshot.map_or(0, |id| id.index), now.snapshot < now.last_applied, may_be_put_off)
        };
        // Cleaning has priority, so that retaining entries for another replica never grows the journal beyond its usual
        // limit.
        let can_spare = !is_in_the_way && entries < many + ENTRIES_HELD && !self.store.is_short_of_space();
        let sent = self.outgoing.earliest(self.purged_to.load(Ordering::Relaxed), tokio::time::Instant::now());
        let held_after = sent.filter(|sent| can_spare && *sent < snapshot);
        // A snapshot cannot shorten a retained log, so every upkeep would take another one.
        let is_long = held_after.is_none() && (holds || entries >= many);
        // Purging a queue shrinks the state but adds almost nothing to the log.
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
            // A leader defers purging entries that it is sending, and openraft does not retry after it loses
            // leadership. It acts only on a higher index than before, and never purges beyond its snapshot.
            upkeep.asked_again = (term, upto);
            self.raft.trigger().purge_log(upto + 1).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Returns a scrubber for the log. Use it for one step only: it does not track later snapshots.
    #[must_use]
    pub fn scrub(&self) -> Scrub {
        let replayed_from = self.raft.metrics().borrow_watched().snapshot.map_or(0, |id| id.index + 1);
        Scrub::new(self.log.clone(), replayed_from)
    }
}
