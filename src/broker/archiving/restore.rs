//! Restores a shard of a new cluster from an archive.

mod overdue;
mod progress;
mod room;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::identity,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use ferrymq_archive::{Archive, ArchiveError, Base, Entry, LogPart, StateDigest};
use ferrymq_catalogue::{Catalogue, Command, ShardSource};
use ferrymq_core::QueueAttributes;
use ferrymq_queue::{QueueConfig, QueueId, end_of_restore, only_published};
use ferrymq_replication::{Committed, LogEntry, NodeId, RefillError};
use futures::StreamExt as _;
use tokio::time::{Instant, sleep};

use self::progress::Progress;
use super::{Backups, Replay, ReplayError, base_before, digest, read_to_restore, source::BackupTail};
use crate::{gateway::queue_config, shard::Replica, timeouts::PATIENCE};

pub(crate) use self::overdue::is_only_overdue;

/// Delay before a retry.
const AGAIN: Duration = Duration::from_secs(5);
/// How long a node may be unreachable before other nodes restore its shards. They repeat the work that it has done.
const AWAY_FOR: Duration = Duration::from_secs(120);

/// Why a shard was not restored.
#[derive(Debug, thiserror::Error)]
enum RestoreError {
    #[error(transparent)]
    Replay(#[from] ReplayError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Refill(#[from] RefillError),
    #[error(
        "shard {shard} is not as it was backed up: after entry {index} the digest of its state is {now}, and was {then}"
    )]
    Different { shard: u32, index: u64, now: String, then: String },
    #[error("base {id} of shard {shard} is left out, as some of it is damaged or missing")]
    WithoutBase { shard: u32, id: String },
    #[error("all of the log of shard {shard} from entry {from} on is left out")]
    WithoutRest { shard: u32, from: u64 },
    #[error("the state of the shard cannot be read: {0}")]
    Read(#[from] std::io::Error),
    #[error("{0}")]
    Open(String),
    #[error("this broker was not told where the archive is: the cluster has no spec.restoreFrom")]
    NoSource,
}

impl RestoreError {
    /// Whether archived data is missing or damaged, so that retrying does not help.
    fn is_lost(&self) -> bool {
        match self {
            Self::Replay(ReplayError::Hole { .. })
            | Self::Different { .. }
            | Self::WithoutBase { .. }
            | Self::WithoutRest { .. } => true,
            Self::Replay(ReplayError::Archive(error)) | Self::Archive(error) => error.is_lost(),
            Self::Refill(_) | Self::Read(_) | Self::Open(_) | Self::NoSource => false,
        }
    }
}

impl Backups {
    /// Restores a shard from the archive, and retries until that succeeds.
    pub(crate) fn restore_shard(self: &Arc<Self>, replica: &Arc<Replica>, source: ShardSource, allow_partial: bool) {
        let this = self.clone();
        let (shard, replica) = (replica.group.id(), replica.clone());
        self.local.spawn(async move {
            // If the shard has members, it was restored before this node restarted, and its problem in the catalogue
            // lists its omissions.
            let mut done = !replica.group.view().voters.is_empty();
            let mut progress = Progress::default();
            // Otherwise the catalogue may list a problem from before the restart, which the local copy may not show
            // yet.
            progress.ended(replica.group.refilled_to(), true);
            loop {
                // Do not repeat once everything is loaded and reported: a shard that has its members by now would seem
                // to lack nothing.
                let restored = if done {
                    None
                } else {
                    Some(this.try_restore(&replica, &source, allow_partial, &mut progress).await)
                };
                // If this node was away for long, others may restore the data as a new shard. Or the shard is already
                // restored, and this node had not learned that before it restarted.
                let is_over = this.catalogue.read(|it| it.is_lost(shard) || it.source_of(shard).is_none());
                if this.local.is_stopping() || matches!(is_over, Ok(true)) {
                    // The archive is not the reason why the restore stopped.
                    return;
                }
                if let Some(restored) = restored {
                    done = restored.is_ok();
                    if matches!(restored, Err(RestoreError::Refill(_))) {
                        progress.forget_base();
                    }
                    let problem = restored.map_or_else(|error| error.to_string(), |left_out| left_out.join("; "));
                    progress.ended(replica.group.refilled_to(), !problem.is_empty());
                    if is_only_overdue(&problem) {
                        tracing::warn!(shard, problem, "the shard has messages that are past their retention");
                    } else if !problem.is_empty() {
                        tracing::warn!(shard, problem, done, "not all of the shard is restored");
                    }
                    // Report an empty problem too, because a stale one in the catalogue would be listed as missing
                    // data.
                    if let Err(error) = this.catalogue.propose(Command::RestoreProblem { shard, problem }).await {
                        tracing::debug!(shard, %error, "what is the matter with restoring the shard was not told");
                        // Once the shard has a leader, its omissions are never checked again.
                        done = false;
                    }
                }
                // This may have finished before a restart.
                let is_led = !replica.group.view().voters.is_empty();
                if done && (is_led || this.begin_restored(&replica).await) {
                    tracing::info!(shard, entries = replica.group.refilled_to(), "the shard is restored");
                    return;
                }
                sleep(AGAIN).await;
            }
        });
    }

    /// Starts a shard that has loaded all its archived data. Returns whether that succeeded.
    async fn begin_restored(&self, replica: &Replica) -> bool {
        let entries = replica.group.refilled_to();
        let corrections = self.corrections_for(replica);
        let last = {
            let state = replica.group.machine();
            end_of_restore(state.machine(), entries, &corrections).map(|entry| (state.machine().now(0), entry))
        };
        // The other cluster may have gone further. The links to the other nodes may be just about to open.
        self.catalogue.skip_offsets(replica.group.id(), PATIENCE).await.is_ok()
            && replica.group.refilled_with(BTreeSet::from([self.local.id()]), last).await.is_ok()
    }

    /// Returns the catalogue's configuration of each queue that has another one in its shard. A queue's first configuration is left
    /// to the leader, as it starts the time to live. The shard and the catalogue are locked in turn, never together.
    fn corrections_for(&self, replica: &Replica) -> Vec<(QueueId, QueueConfig)> {
        let held: Vec<(QueueId, QueueConfig)> = {
            let state = replica.group.machine();
            state.machine().queues().filter_map(|(id, queue)| Some((id, queue.config()?.clone()))).collect()
        };
        let corrections = held.into_iter().filter_map(|(id, held)| {
            let wanted = self.catalogue.read(|catalogue| {
                queue_config(catalogue, id, &catalogue.correction(id, held.revision, &held.attributes)?)
            });
            Some((id, wanted.ok().flatten()?))
        });
        corrections.collect()
    }

    /// If this node leads the catalogue, reassigns the restores of nodes that have long been unreachable, because no
    /// client is admitted until everything is restored.
    pub(crate) async fn restore_without(&self, away_since: &mut BTreeMap<NodeId, Instant>) {
        if !matches!(self.catalogue.read(Catalogue::is_restoring), Ok(true)) || !self.catalogue.leads_a_majority().await
        {
            return away_since.clear();
        }
        let peers = self.peers.links.peers().into_iter().filter(|(_, peer)| !peer.is_reachable());
        let now: BTreeSet<NodeId> = peers.map(|(node, _)| node).collect();
        away_since.retain(|node, _| now.contains(node));
        for node in now {
            away_since.entry(node).or_insert_with(Instant::now);
        }
        let away = away_since.iter().filter(|(_, since)| since.elapsed() >= AWAY_FOR).map(|(node, _)| *node);
        let away: BTreeSet<NodeId> = away.collect();
        if away.is_empty() {
            return;
        }
        let found =
            self.catalogue.read(|catalogue| (catalogue.has_places_to_give(&away), catalogue.made_only_by(&away)));
        let Ok((gives_places, mut anew)) = found else { return };
        // A shard that such a node restored may already have another leader.
        anew.retain(|shard| !self.peers.leaders.of(*shard).is_some_and(|leader| self.peers.reaches(leader)));
        if !gives_places && anew.is_empty() {
            return;
        }
        tracing::warn!(?away, ?anew, "others restore what brokers were to that have been away for long");
        if let Err(error) = self.catalogue.propose(Command::RestoreWithout { away, anew }).await {
            tracing::debug!(%error, "what brokers were to restore that are away is not given to others yet");
        }
    }

    /// Loads all archived data of a shard. Returns descriptions of what was omitted or is about to expire.
    async fn try_restore(
        &self,
        replica: &Replica,
        source: &ShardSource,
        allow_partial: bool,
        progress: &mut Progress,
    ) -> Result<Vec<String>, RestoreError> {
        let opener = self.local.settings.restore_from.as_ref().ok_or(RestoreError::NoSource)?;
        let folder = self.catalogue.read(|catalogue| catalogue.restoration.as_ref().map(|it| it.cluster.clone()));
        let folder = folder.ok().flatten().ok_or(RestoreError::NoSource)?;
        let archive = &opener.open().await.map_err(RestoreError::Open)?.of(&folder);
        let group = &replica.group;
        if !group.view().voters.is_empty() {
            return Ok(Vec::new());
        }
        group.resume_refill().await?;
        let mut left_out = Vec::new();
        let mut leave_out = |error: RestoreError| {
            if !allow_partial || !error.is_lost() {
                return Err(error);
            }
            left_out.push(error.to_string());
            Ok(())
        };
        let (whole, cut) = source.split();
        let mut from = whole.clone();
        let replay = loop {
            let mut replay = Replay::open(archive, &from).await.map_err(RestoreError::from);
            if let Ok(Replay { base: Some(base), .. }) = &replay
                && group.refilled_to() == 0
                && let Err(error) = self.restore_base(archive, replica, base, progress).await
            {
                replay = Err(error);
            }
            match replay {
                // An earlier attempt skipped this base, and may have ended before it reported that.
                Ok(Replay { base: Some(base), .. }) if base.index >= group.refilled_to() => {
                    if allow_partial {
                        leave_out(RestoreError::WithoutBase { shard: base.group, id: base.id })?;
                    }
                }
                Ok(replay) => break replay,
                Err(error) if from.base.is_none() => return Err(error),
                Err(error) => leave_out(error)?,
            }
            from.base = base_before(archive, &from).await?;
            // Do this even if this attempt loaded nothing, because one before the last restart may have.
            if group.refilled_to() == 0 && !from.base.as_deref().is_some_and(|id| progress.has_begun(id)) {
                progress.forget_base();
                group.abandon_base().await?;
            }
        };
        let mut lacks_rest = false;
        if let Err(error) = self.restore_log(replica, &replay, identity, progress).await {
            leave_out(error)?;
            lacks_rest = true;
        }
        // If an earlier attempt got past the cut, it has already compared the digests.
        let is_past_cut = cut.is_some_and(|cut| group.refilled_to().saturating_sub(1) > cut);
        // If nothing was loaded, there is no state to compare, and the whole log is listed as omitted.
        if let Some(then) = whole.digest.filter(|_| group.refilled_to() > 0 && !is_past_cut) {
            let (shard, (index, now)) = (group.id(), digest(group, || ()).await?);
            if StateDigest::differ(&then, &now) {
                leave_out(RestoreError::Different { shard, index, now, then })?;
                // Load nothing on top of a state that differs, or the next attempt could no longer detect the
                // difference.
                lacks_rest |= cut.is_some();
            }
        }
        if cut.is_some() && !lacks_rest {
            let taken = self.restore_tail(archive, replica, &ShardSource { upto: source.upto, ..from }, progress).await;
            lacks_rest = taken.is_err();
            taken.or_else(&mut leave_out)?;
        }
        if lacks_rest {
            leave_out(RestoreError::WithoutRest { shard: source.group, from: group.refilled_to() })?;
        }
        // Last: see `is_only_overdue`.
        left_out.extend(self.overdue_in(replica));
        Ok(left_out)
    }

    /// Loads the publishes after a backup's cut: see [`only_published`].
    async fn restore_tail(
        &self,
        archive: &Archive,
        replica: &Replica,
        source: &ShardSource,
        progress: &mut Progress,
    ) -> Result<(), RestoreError> {
        let what = self.catalogue.read(|catalogue| catalogue.restoration.as_ref().map(|it| it.what.clone()));
        let tail = match BackupTail::read(archive, &what.ok().flatten().ok_or(RestoreError::NoSource)?).await {
            // A cluster without transactions does not need the record any more.
            Err(error) if error.is_lost() && !self.catalogue.has_queue_rules() => BackupTail::default(),
            tail => tail?,
        };
        let skip_of = |queue| self.catalogue.read(|it| it.log(queue).map(|_| tail.unused_offset)).ok().flatten();
        let kept = |entry| {
            only_published(
                entry,
                |shard| tail.extents.get(&shard).copied(),
                |queue| self.restored_attributes(queue),
                skip_of,
            )
        };
        self.restore_log(replica, &Replay::open(archive, source).await?, kept, progress).await
    }

    /// Returns the attributes of a queue; none where the catalogue is known to lack it.
    fn restored_attributes(&self, queue: QueueId) -> Option<QueueAttributes> {
        let found = self.catalogue.read(|catalogue| {
            catalogue.queue_by_id(queue)?;
            Some(catalogue.configuration(queue).map(|it| it.attributes.clone()).unwrap_or_default())
        });
        found.unwrap_or_else(|_| Some(QueueAttributes::default()))
    }

    /// Loads the log entries that the replica lacks, filtering each command through `kept`.
    async fn restore_log(
        &self,
        replica: &Replica,
        replay: &Replay,
        kept: impl Fn(Bytes) -> Bytes,
        progress: &mut Progress,
    ) -> Result<(), RestoreError> {
        let mut parts = replay.parts(replica.group.refilled_to());
        let mut has_waited = false;
        while let Some(part) = parts.next().await {
            let entries = committed(part?, &kept);
            // Load one non-empty part after each wait, even if other shards have used the space by then.
            let may_wait = !has_waited && !entries.entries.is_empty();
            if may_wait && progress.room.awaited(self.local.store.cleaned_for_room()).is_some() {
                // Read the part again afterwards: prefetches would time out, and would hold their permits for a
                // directory.
                parts = replay.parts(entries.first);
                drop(entries);
                progress.room.wait(|| self.local.store.cleaned_for_room()).await;
                has_waited = true;
                continue;
            }
            has_waited &= entries.entries.is_empty();
            replica.group.refill(entries).await?;
            self.got_on(replica, 0, progress).await;
        }
        Ok(())
    }

    /// Loads a base, resuming at the part that an earlier attempt could not read.
    async fn restore_base(
        &self,
        archive: &Archive,
        replica: &Replica,
        base: &Base,
        progress: &mut Progress,
    ) -> Result<(), RestoreError> {
        let group = &replica.group;
        let (next, mut at) = progress.resume(base);
        if next == 0 {
            group.begin_base().await?;
        }
        let parts = base.entry_parts.saturating_add(base.state_parts);
        for number in next..parts {
            // The logs of other shards may have filled the disk.
            progress.room.wait(|| self.local.store.cleaned_for_room()).await;
            if number < base.entry_parts {
                let entries = read_to_restore(|| archive.base_entries(base, number)).await?;
                group.base_entries(entries).await?;
            } else {
                let part = read_to_restore(|| archive.base_state(base, number)).await?;
                let length = part.len() as u64;
                group.base_state((base.term, base.index), at, part, number + 1 == parts).await?;
                at += length;
            }
            progress.took(number + 1, at);
            self.got_on(replica, number + 1, progress).await;
        }
        Ok(())
    }

    /// Clears an earlier attempt's problem once this attempt, with `parts` parts of a base, is past it. The rest may
    /// take hours, and an observer gives up if a problem persists.
    async fn got_on(&self, replica: &Replica, parts: u32, progress: &mut Progress) {
        if !progress.gets_past_problem(replica.group.refilled_to(), parts) {
            return;
        }
        let shard = replica.group.id();
        if let Err(error) = self.catalogue.propose(Command::RestoreProblem { shard, problem: String::new() }).await {
            tracing::debug!(shard, %error, "that the restore of the shard goes on was not told");
        } else {
            progress.problem_is_cleared();
        }
    }
}

fn committed(part: LogPart, kept: &impl Fn(Bytes) -> Bytes) -> Committed {
    let entry = |Entry { term, time, command }: Entry| LogEntry { term, time, command: command.map(kept) };
    Committed {
        first: part.first,
        term_before: part.term_before,
        entries: part.entries.into_iter().map(entry).collect(),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{ArchiveLocation, Destination};
    use ferrymq_catalogue::Upto;
    use ferrymq_testkit::SimulatedDisk;
    use tempfile::TempDir;
    use tokio::time::timeout;

    use super::*;
    use crate::node::fixture::{leader_with, settings, until};

    #[tokio::test]
    async fn a_log_is_not_replayed_into_the_last_room_of_a_disk_while_that_is_to_be_cleaned() {
        let (disk, directory) = (SimulatedDisk::new(1), TempDir::new().unwrap());
        let (node, queue, _) = leader_with(settings(&disk)).await;
        let (other, shard) = (node.replicas.get(queue.shard).unwrap().group.clone(), queue.shard + 1);
        node.lifecycle.open_replica(shard, None).await.unwrap();
        let replica = node.replicas.get(shard).unwrap();
        let place = ArchiveLocation::Directory { path: directory.path().to_owned() };
        let archive = Archive::new(Destination::open(place).unwrap(), "shop/orders/1", None);
        let entries = [0, 1, 1].map(|term| Entry { term, time: 0, command: None }).to_vec();
        archive.put_log(LogPart { group: shard, first: 0, term_before: 0, entries }).await.unwrap();
        let source = ShardSource { group: shard, base: None, upto: Upto::Latest, digest: None };
        let replay = Replay::open(&archive, &source).await.unwrap();

        disk.set_capacity(Some(disk.used() + (1 << 20)));
        until(|| node.local.store.is_short_of_space()).await;
        assert_eq!(node.local.store.cleaned_for_room(), None, "no wait would make room");
        disk.set_capacity(None);
        for _ in 0..24 {
            // No queue needs any of it.
            other.propose(Bytes::from(vec![0xff_u8; 200 << 10])).await.unwrap().applied().await.unwrap();
        }
        disk.set_capacity(Some(disk.used() + (1 << 20)));
        until(|| node.local.store.cleaned_for_room().is_some()).await;

        let mut progress = Progress::default();
        let meanwhile = async {
            // Many times what it takes to replay that log.
            for _ in 0..20 {
                archive.log_part(shard, 0).await.unwrap();
                other.propose(Bytes::from_static(&[0xff])).await.unwrap().applied().await.unwrap();
            }
            assert_eq!(replica.group.refilled_to(), 0);
            disk.set_capacity(None);
        };
        let both =
            futures::future::join(node.backups.restore_log(&replica, &replay, identity, &mut progress), meanwhile);
        let (restored, ()) = timeout(Duration::from_secs(30), both).await.unwrap();
        restored.unwrap();
        assert_eq!(replica.group.refilled_to(), 3);
    }
}
