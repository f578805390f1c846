//! Slowly reads the live data in this node's sealed segments, to find damage while other nodes still have a copy: see
//! decision 0054.

use std::{error::Error, ops::Range, sync::Arc, time::Duration};

use ferrymq_journal::ReadError;
use ferrymq_replication::{Scrub, Scrubbed, task};
use tokio::time::{Instant, sleep};

use super::{Lifecycle, ShardView};
use crate::{
    link::{Call, Reply, decode, encode},
    majority::is_majority,
    metadata::CATALOGUE_GROUP,
    shard::ScrubFigures,
};

/// The maximum read rate, in bytes per second.
const BYTES_A_SECOND: u64 = 4 << 20;
/// The minimum ratio of a pause to the preceding step, so that a slow or busy disk is left to clients.
const PAUSE_TIMES: u32 = 9;
/// Caps that pause, because a step may also be slow when the process stalls.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Delay before an unreadable location is retried. A disk may block all other I/O while it tries.
const UNREADABLE_AGAIN: Duration = Duration::from_secs(3600);
/// Timeout for asking a peer whether its data is sound.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Segments that must be free in addition to the journal and a second copy of it. With fewer, publishers are blocked.
const SEGMENTS_FREE: u64 = 4;
/// The number of parts into which a pass splits each log.
const PARTS: u64 = 64;
/// Each run starts this many parts after the previous run. The stride reaches every part, and widely spaced ones first.
const STRIDE: u64 = 39;

/// When a node scrubs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scrubbing {
    /// Delay from the node's start to the first pass.
    pub first: Duration,
    /// From the end of a pass to the next one.
    pub between: Duration,
    /// Interval between two checks of a damaged entry. Before each recheck, the node decides whether to set its data
    /// aside.
    pub again: Duration,
}

impl Default for Scrubbing {
    fn default() -> Self {
        Self {
            first: Duration::from_secs(600),
            between: Duration::from_secs(24 * 3600),
            again: Duration::from_secs(60),
        }
    }
}

/// Splits `logs` into parts, in the order in which the node scrubs them during `run`.
fn parts(logs: &[(u32, Range<u64>)], run: u64) -> Vec<(u32, Range<u64>)> {
    let mut parts = Vec::new();
    for part in (0..PARTS).map(|turn| (run % PARTS * STRIDE + turn) % PARTS) {
        for (shard, entries) in logs {
            let length = entries.end.saturating_sub(entries.start).div_ceil(PARTS);
            let start = entries.start + part * length;
            parts.push((*shard, start..entries.end.min(start + length)));
        }
    }
    parts.retain(|(_, entries)| !entries.is_empty());
    parts
}

/// Returns how long to pause after a read of `bytes` that lasted `took`.
fn pause(bytes: u64, took: Duration) -> Duration {
    let by_rate = Duration::from_millis(bytes.saturating_mul(1000) / BYTES_A_SECOND);
    by_rate.max(took.saturating_mul(PAUSE_TIMES).min(LONGEST_PAUSE))
}

/// Checks that every shard can continue unaided without the data of `node`, which stores data of the `held` shards.
fn can_do_without(node: u64, held: &[u32], shards: &[ShardView]) -> Result<(), String> {
    if let Some(left) = held.iter().filter(|id| !shards.iter().any(|shard| shard.id == **id)).min() {
        return Err(format!("what is left of shard {left} is here"));
    }
    for shard in shards {
        let mirrors = shard.voters.len();
        if !shard.is_healthy() {
            return Err(format!("not all mirrors of shard {} are in sync", shard.id));
        }
        if shard.voters.contains(&node) && !is_majority(mirrors - 1, mirrors) {
            return Err(format!("shard {} has fewer than three mirrors", shard.id));
        }
    }
    Ok(())
}

impl Lifecycle {
    /// Whether another node can rely on this one for a refill: it has completed a pass, knows of no fault, and is not
    /// about to stop.
    pub(crate) fn is_sound(&self) -> bool {
        let ScrubFigures { ended, damaged, unreadable, .. } = *self.replicas.scrub_figures();
        ended.is_some() && !damaged && !unreadable && self.local.willingness.accepts()
    }

    /// Scrubs until the node stops.
    pub(super) async fn keep_scrubbing(self: Arc<Self>) {
        sleep(self.local.settings.scrubbing.first).await;
        while !self.local.is_stopping() {
            for (shard, entries) in parts(&self.logs_to_scrub(), self.local.run()) {
                self.scrub(shard, entries).await;
            }
            self.replicas.scrub_figures().ended = Some(task::time_of_day());
            sleep(self.local.settings.scrubbing.between).await;
        }
    }

    /// Returns the entries to scrub in one pass, by shard. Later entries wait for the next pass, or this one might
    /// never end.
    fn logs_to_scrub(&self) -> Vec<(u32, Range<u64>)> {
        let mut shards: Vec<u32> = self.replicas.all().into_iter().map(|(shard, _)| shard).collect();
        shards.push(CATALOGUE_GROUP);
        shards.sort_unstable();
        shards.into_iter().filter_map(|shard| Some((shard, self.scrub_of(shard)?.entries()))).collect()
    }

    fn scrub_of(&self, shard: u32) -> Option<Scrub> {
        if shard == CATALOGUE_GROUP {
            return Some(self.catalogue.replica.get()?.group.scrub());
        }
        Some(self.replicas.get(shard)?.group.scrub())
    }

    /// Reads `entries`. Retries a faulty entry until it reads correctly, is no longer needed, or makes the node exit.
    async fn scrub(&self, shard: u32, mut entries: Range<u64>) {
        let (mut ends_node, mut told) = (false, None);
        while !entries.is_empty() {
            let began = Instant::now();
            let Scrubbed { next, bytes, fault } = self.scrub_step(shard, entries.clone(), ends_node).await;
            (entries.start, ends_node) = (next, false);
            // Record the damage before asking the peers, and keep it recorded while this node may exit for it. Then, if
            // two nodes find damage, one of them learns of the other.
            let damaged = self.note_fault(shard, fault.as_ref());
            if damaged {
                sleep(self.local.settings.scrubbing.again).await;
                let hindrance = self.may_set_aside().await.err();
                if let Some(reason) = hindrance.as_deref().filter(|_| hindrance != told) {
                    tracing::warn!(reason, "damaged data is not set aside yet, and this broker goes on with it");
                }
                (ends_node, told) = (hindrance.is_none(), hindrance);
            } else if fault.is_some() {
                sleep(UNREADABLE_AGAIN).await;
            } else {
                sleep(pause(bytes, began.elapsed())).await;
            }
        }
    }

    /// Reads nothing if the shard has left this node.
    async fn scrub_step(&self, shard: u32, entries: Range<u64>, ends_node: bool) -> Scrubbed {
        let nothing = Scrubbed { next: entries.end, bytes: 0, fault: None };
        let Some(scrub) = self.scrub_of(shard) else { return nothing };
        // Avoid the shared readers, whose other users would wait behind a bad sector. A panic was reported by its
        // thread.
        task::blocking(move || scrub.step(entries, ends_node)).await.unwrap_or(nothing)
    }

    /// Records the current fault, if any, and logs it once. Returns whether it is damage.
    pub(crate) fn note_fault(&self, shard: u32, fault: Option<&ReadError>) -> bool {
        let damaged = matches!(fault, Some(ReadError::Damaged { .. }));
        let mut figures = self.replicas.scrub_figures();
        let now =
            ScrubFigures { damaged, unreadable: fault.is_some() && !damaged, shard: fault.map(|_| shard), ..*figures };
        let has_changed = std::mem::replace(&mut *figures, now) != now;
        drop(figures);
        match fault {
            _ if !has_changed => {}
            Some(error) => tracing::error!(shard, error = error as &dyn Error, "scrubbing has found a fault"),
            None => tracing::info!(shard, "what scrubbing had found is right again, or is needed no more"),
        }
        damaged
    }

    /// Checks that nothing would be lost or blocked if this node set all its data aside now.
    async fn may_set_aside(&self) -> Result<(), String> {
        let margin = SEGMENTS_FREE * self.local.settings.journal.segment_bytes;
        let wanted = self.local.store.journal_statistics().capacity_bytes + margin;
        if self.local.store.room().is_some_and(|room| room < wanted) {
            return Err("its disk has no room to be filled anew beside what would be set aside".into());
        }
        let (own, view) = (self.local.id(), self.cluster_view().await?);
        can_do_without(own, &self.local.store.groups(), &view.shards)?;
        // A node that refills this one reads all of its own data, and would exit if that is damaged too.
        for other in &view.nodes {
            if other.id != own && !self.says_it_is_sound(other.id).await {
                return Err(format!("broker {} does not say that it has scrubbed and found nothing", other.ordinal));
            }
        }
        Ok(())
    }

    async fn says_it_is_sound(&self, node: u64) -> bool {
        let Some(peer) = self.peers.links.peer(node) else { return false };
        let reply = peer.call(encode(&Call::IsSound), ANSWER_WITHIN).await;
        reply.is_ok_and(|reply| matches!(decode(&reply), Ok(Reply::Sound(true))))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ferrymq_testkit::SimulatedDisk;

    use super::*;
    use crate::{
        lifecycle::shard_view,
        node::fixture::{node_with, settings},
    };

    #[test]
    fn every_run_reads_every_entry_once_and_begins_elsewhere() {
        let logs = [(0, 0..0), (1, 100..1100), (2, 5..8)];
        let all: Vec<(u32, u64)> = (100..1100).map(|entry| (1, entry)).chain([(2, 5), (2, 6), (2, 7)]).collect();
        let mut beginnings = BTreeSet::new();
        for run in 1..=10 {
            let order = parts(&logs, run);
            beginnings.insert(order[0].1.start);
            let read = order.into_iter().flat_map(|(shard, entries)| entries.map(move |entry| (shard, entry)));
            let mut read: Vec<(u32, u64)> = read.collect();
            read.sort_unstable();
            assert_eq!(read, all);
        }
        assert_eq!(beginnings.len(), 10);
    }

    #[test]
    fn a_quick_disk_is_read_at_the_rate_and_a_slow_one_for_a_tenth_of_the_time() {
        assert_eq!(pause(1 << 20, Duration::from_millis(1)), Duration::from_millis(250));
        assert_eq!(pause(1 << 20, Duration::from_secs(1)), Duration::from_secs(9));
        assert_eq!(pause(1 << 20, Duration::from_secs(3600)), LONGEST_PAUSE);
    }

    #[test]
    fn data_is_set_aside_only_where_every_shard_goes_on_by_itself_without_it() {
        let healthy = |id: u32, on: &[u64]| {
            let on: BTreeSet<u64> = on.iter().copied().collect();
            ShardView { leader: on.first().copied(), in_sync: on.clone(), ..shard_view(id, on, None) }
        };
        let beside = |other: ShardView| can_do_without(1, &[0], &[healthy(0, &[1, 2, 3]), other]).is_ok();
        assert!(beside(healthy(1, &[1, 2, 3])) && beside(healthy(1, &[2])));
        assert!(!beside(healthy(1, &[1])) && !beside(healthy(1, &[1, 2])));
        assert!(!beside(ShardView { in_sync: BTreeSet::from([1, 2]), ..healthy(1, &[1, 2, 3]) }));
        assert!(can_do_without(1, &[0, 7], &[healthy(0, &[1, 2, 3])]).is_err(), "shard 7 was given up");
    }

    /// It is in sync to the last, and its volume may go with it.
    #[tokio::test]
    async fn a_node_that_is_about_to_stop_is_not_counted_on() {
        let node = node_with(settings(&SimulatedDisk::new(1))).await;
        node.replicas.scrub_figures().ended = Some(1);
        assert!(node.lifecycle.is_sound());
        node.local.willingness.note_stop();
        assert!(!node.lifecycle.is_sound());
    }

    /// Its disk would be full before it is filled, and the publishers of the whole cluster would wait.
    #[tokio::test]
    async fn data_is_not_set_aside_where_it_does_not_fit_on_the_disk_twice() {
        let disk = SimulatedDisk::new(1);
        disk.set_capacity(Some(5 << 20));
        let node = node_with(settings(&disk)).await;
        assert!(node.lifecycle.may_set_aside().await.unwrap_err().contains("no room"));
        disk.set_capacity(None);
        assert!(!node.lifecycle.may_set_aside().await.unwrap_err().contains("no room"));
    }
}
