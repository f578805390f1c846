//! Continuously archives the groups that this node leads, and reports the progress to its peers.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use ferrymq_replication::task;
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::{Archiver, Backups, noted, retention::Held};
use crate::link::{Notice, Notification};

/// How often busy groups are polled: often enough that their entries are still in memory.
const AT_SPEED: Duration = Duration::from_millis(20);
/// How often all groups are polled.
const OFTEN: Duration = Duration::from_millis(250);
const SOMETIMES: Duration = Duration::from_secs(5);

/// What is archived of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// The next entries of its log.
    Log,
    /// Its state, which may take hours.
    Base,
}

/// The archiving steps in flight, by group. A slow step blocks no other.
#[derive(Default)]
struct Steps {
    running: FuturesUnordered<BoxFuture<'static, (u32, Part)>>,
    under_way: BTreeSet<(u32, Part)>,
    /// The group in which scrubbing has found damage. No base is written for it, even if one is owed, because this node
    /// would exit before it is finished.
    damaged: Option<u32>,
}

impl Steps {
    /// Starts a step unless it is already in flight. Returns whether it started.
    fn begin(&mut self, what: (u32, Part), step: impl Future<Output = ()> + Send + 'static) -> bool {
        let begins = self.under_way.insert(what);
        if begins {
            self.running.push(step.map(move |()| what).boxed());
        }
        begins
    }

    /// Drives all steps while waiting for `other`.
    async fn during<T>(&mut self, other: impl Future<Output = T>) -> T {
        let mut other = pin!(other);
        loop {
            tokio::select! {
                biased;
                ended = &mut other => return ended,
                Some(ended) = self.running.next() => {
                    self.under_way.remove(&ended);
                }
            }
        }
    }

    /// Waits until the backlogs of `groups` are archived, or a short timeout expires. It waits for no other group, so
    /// that busy logs are archived while they are in memory.
    async fn logs_are_done(&mut self, groups: &[u32]) {
        let are_done = async {
            while groups.iter().any(|group| self.under_way.contains(&(*group, Part::Log)))
                && let Some(ended) = self.running.next().await
            {
                self.under_way.remove(&ended);
            }
        };
        // Slower steps keep running.
        let _ = timeout(OFTEN, are_done).await;
    }

    async fn archive(&mut self, groups: &[Held], archiver: &Arc<Archiver>) {
        let mut groups: Vec<&Held> = groups.iter().collect();
        groups.sort_by_cached_key(|held| archiver.served_at(held.id()));
        let mut begun = Vec::new();
        for held in groups {
            let (group, to) = (held.clone(), archiver.clone());
            if self.begin((held.id(), Part::Log), async move { group.archive(&to).await }) {
                begun.push(held.id());
            }
            if archiver.wants_base(held.id()) && self.damaged != Some(held.id()) {
                let (group, to) = (held.clone(), archiver.clone());
                self.begin((held.id(), Part::Base), async move { group.renew_base(&to).await });
            }
        }
        self.logs_are_done(&begun).await;
    }
}

impl Backups {
    /// Archives what this node leads, until it stops.
    pub(crate) async fn archive_logs(self: Arc<Self>, archiver: Arc<Archiver>) {
        let mut often = interval(OFTEN);
        often.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut begun = false;
        let mut seldom = Instant::now();
        let mut noted = BTreeMap::new();
        let (mut busy, mut steps) = (Vec::new(), Steps::default());
        while !self.local.is_stopping() {
            steps.damaged = self.replicas.damaged_shard();
            if !busy.is_empty() && steps.during(timeout(AT_SPEED, often.tick())).await.is_err() {
                steps.archive(&busy, &archiver).await;
                continue;
            }
            if busy.is_empty() {
                steps.during(often.tick()).await;
            }
            if !self.is_to_archive() {
                continue;
            }
            let all = seldom.elapsed() >= SOMETIMES;
            if all {
                seldom = Instant::now();
                steps.during(self.note_archived(&mut noted)).await;
            }
            if !begun {
                // A restore to a time selects the archive by this timestamp, so a single clock cannot be trusted.
                let Some(now) = self.peers.time() else { continue };
                let cluster_id =
                    self.local.identity().membership.map(|membership| membership.cluster_id).unwrap_or_default();
                begun = archiver.begin(&cluster_id, now).await;
                if begun {
                    self.take_up_prune(&archiver).await;
                }
                continue;
            }
            let (led, followed): (Vec<Held>, Vec<Held>) = self.held().into_iter().partition(Held::is_led);
            let ids: Vec<u32> = led.iter().map(Held::id).collect();
            archiver.keep_only(&ids);
            for held in &led {
                archiver.note_applied(held.id(), held.applied(), Instant::now());
            }
            let followed: Vec<_> =
                followed.into_iter().map(|held| (held.id(), held.applied(), held.held_from())).collect();
            archiver.note_followed(&followed, Instant::now());
            steps.archive(&led, &archiver).await;
            archiver.looked_at(&ids);
            // Steps in flight show the archive's health better than a probe, because a full archive can still be read.
            if steps.under_way.is_empty() {
                archiver.look_whether_it_is_there().await;
            }
            self.report_archived(archiver.to_tell(all));
            busy = led.into_iter().filter(|held| archiver.is_busy(held.id())).collect();
        }
    }

    /// Whether the cluster is formed, and any restore has finished.
    fn is_to_archive(&self) -> bool {
        matches!(self.catalogue.read(|catalogue| catalogue.is_formed() && !catalogue.is_restoring()), Ok(true))
    }

    /// Persists the archiving progress of all groups for the next start.
    async fn note_archived(&self, noted: &mut BTreeMap<u32, u64>) {
        let now: BTreeMap<u32, u64> = self.held().iter().map(|held| (held.id(), held.held_from())).collect();
        if *noted == now {
            return;
        }
        let (disk, directory, written) =
            (self.local.settings.disk.clone(), self.local.settings.directory.clone(), now.clone());
        match task::blocking(move || noted::write(&*disk, &directory, &written)).await {
            Ok(Ok(())) => *noted = now,
            Ok(Err(error)) => tracing::warn!(%error, "how far the log is archived was not noted"),
            Err(error) => tracing::warn!(%error, "how far the log is archived was not noted"),
        }
    }

    fn report_archived(&self, shards: Vec<(u32, u64)>) {
        if !shards.is_empty() {
            let told = Notification::Notice(Notice::Archived { shards }).encode();
            self.peers.links.peers().into_iter().for_each(|(_, peer)| peer.notify(told.clone()));
        }
    }

    /// Handles a leader's report of how far its groups are archived.
    pub(crate) fn on_archived(self: &Arc<Self>, shards: Vec<(u32, u64)>) {
        if self.archiver.is_none() {
            return;
        }
        let this = self.clone();
        self.local.spawn(async move {
            for (shard, next) in shards {
                if let Some(held) = this.held_group(shard)
                    && let Err(error) = held.hold_from(next).await
                {
                    tracing::warn!(shard, %error, "what is archived was not let go of");
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::{pending, ready},
        sync::atomic::{AtomicU32, Ordering},
    };

    use ferrymq_archive::{Archive, ArchiveLocation, Destination};
    use ferrymq_replication::Group;
    use ferrymq_testkit::SimulatedDisk;

    use super::*;
    use crate::{
        archiving::{ArchiveOpener, Archiving},
        metadata::CatalogueMachine,
        node::fixture::{node_with, settings},
        settings::Settings,
    };

    /// One thread, as the clock is put ahead.
    #[tokio::test]
    async fn shards_whose_archive_cannot_be_read_keep_no_other_one_from_its_turn() {
        let directory = tempfile::TempDir::new().unwrap();
        let place = ArchiveLocation::Directory { path: directory.path().to_owned() };
        let archive = Archive::new(Destination::open(place).unwrap(), "orders", None);
        for id in [1, 2] {
            let stray = directory.path().join(archive.name_of_log(id, 0)).with_file_name("stray");
            std::fs::create_dir_all(stray.parent().unwrap()).unwrap();
            std::fs::write(stray, "stray").unwrap();
        }
        let archiving = Some(Archiving {
            archive: ArchiveOpener::new(move || Ok(archive.clone())),
            cluster: "orders".to_owned(),
            most_held_bytes: u64::MAX,
            most_bytes_a_second: None,
        });
        let node = node_with(Settings { archiving, ..settings(&SimulatedDisk::new(1)) }).await;
        let mut led = Vec::new();
        for id in 1..=3 {
            let machine = Arc::new(std::sync::Mutex::new(CatalogueMachine::new().0));
            let (store, timing) = (node.local.store.clone(), node.local.settings.timing);
            let group = Group::open(id, 1, store, node.peers.clone(), machine, timing).await.unwrap();
            group.initialize(BTreeSet::from([1])).await.unwrap();
            let mut leadership = group.leadership();
            assert!(timeout(Duration::from_secs(30), leadership.wait_for(|now| now.leading)).await.unwrap().is_ok());
            led.push(Held::Catalogue(group));
        }
        let (mut steps, archiver) = (Steps::default(), node.backups.archiver.clone().unwrap());
        for served in [Vec::new(), vec![3_u32]] {
            steps.archive(&led, &archiver).await;
            while let Some(ended) = timeout(Duration::from_secs(30), steps.running.next()).await.unwrap() {
                steps.under_way.remove(&ended);
            }
            let found: Vec<u32> = archiver.to_tell(true).into_iter().map(|(id, _)| id).collect();
            assert_eq!(found, served);
            // The pause is over.
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(1)).await;
            tokio::time::resume();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_state_that_takes_long_to_archive_holds_up_no_log() {
        let (mut steps, archived) = (Steps::default(), Arc::new(AtomicU32::new(0)));
        // The log of another group waits for a state of its own, where there is a gap.
        steps.begin((1, Part::Base), pending());
        steps.begin((2, Part::Log), pending());
        let begun = Instant::now();
        for turn in 1..=3 {
            for group in [1, 3] {
                let count = archived.clone();
                steps.begin((group, Part::Log), async move {
                    count.fetch_add(1, Ordering::Relaxed);
                });
            }
            steps.logs_are_done(&[1, 3]).await;
            assert_eq!(archived.load(Ordering::Relaxed), 2 * turn);
            assert!(!steps.begin((1, Part::Base), async { panic!("it is under way") }));
        }
        assert!(begun.elapsed() < OFTEN, "{:?}", begun.elapsed());
        assert_eq!(steps.during(ready(7)).await, 7);
        assert_eq!(steps.running.len(), 2);
    }
}
