//! Limits the log that is retained on disk because it is not archived yet.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ferrymq_replication::{Group, Store};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{Archiver, Backups};
use crate::{metadata::CatalogueMachine, shard::ShardState};

/// How often to check whether the backlog may exceed the limit.
const OFTEN: Duration = Duration::from_millis(250);
/// How often the backlog is measured regardless.
const SOMETIMES: Duration = Duration::from_secs(5);
/// How long unarchived entries may block publishers for lack of space while archiving makes no progress. A full disk
/// thus causes no gap in an archive that is merely lagging or briefly unreachable.
const LONGEST_STANDSTILL: Duration = Duration::from_secs(60);

/// A group that this node has a replica of.
#[derive(Clone)]
pub(crate) enum Held {
    Catalogue(Arc<Group<CatalogueMachine>>),
    Shard(Arc<Group<ShardState>>),
}

impl Held {
    pub(crate) fn id(&self) -> u32 {
        match self {
            Self::Catalogue(group) => group.id(),
            Self::Shard(group) => group.id(),
        }
    }

    pub(crate) fn is_led(&self) -> bool {
        match self {
            Self::Catalogue(group) => group.leadership().borrow().leading,
            Self::Shard(group) => group.leadership().borrow().leading,
        }
    }

    pub(crate) fn applied(&self) -> u64 {
        match self {
            Self::Catalogue(group) => group.applied(),
            Self::Shard(group) => group.applied(),
        }
    }

    pub(super) fn held_from(&self) -> u64 {
        match self {
            Self::Catalogue(group) => group.held_from(),
            Self::Shard(group) => group.held_from(),
        }
    }

    pub(super) async fn archive(&self, archiver: &Archiver) {
        match self {
            Self::Catalogue(group) => archiver.step(group).await,
            Self::Shard(group) => archiver.step(group).await,
        }
    }

    pub(super) async fn renew_base(&self, archiver: &Archiver) {
        match self {
            Self::Catalogue(group) => archiver.renew_base(group).await,
            Self::Shard(group) => archiver.renew_base(group).await,
        }
    }

    pub(super) async fn hold_from(&self, index: u64) -> std::io::Result<()> {
        match self {
            Self::Catalogue(group) => group.hold_from(index).await,
            Self::Shard(group) => group.hold_from(index).await,
        }
    }

    fn appended_bytes(&self) -> u64 {
        match self {
            Self::Catalogue(group) => group.appended_bytes(),
            Self::Shard(group) => group.appended_bytes(),
        }
    }

    async fn held_bytes(&self) -> u64 {
        let held = match self {
            Self::Catalogue(group) => group.held_bytes().await,
            Self::Shard(group) => group.held_bytes().await,
        };
        held.unwrap_or(0)
    }
}

/// The last measurement of the backlog.
struct Counted {
    at: Instant,
    /// Bytes that were retained.
    held: u64,
    /// Bytes appended to all logs by then.
    appended: u64,
}

impl Counted {
    /// Returns an upper bound of the backlog, given the total bytes `appended` by now.
    fn most(&self, appended: u64) -> u64 {
        self.held + appended.saturating_sub(self.appended)
    }
}

/// Since when unarchived entries have filled the disk, and where archiving has stood all that time. It tracks each
/// group's first retained entry, because only a leader sees the archive's replies, and a hung archive sends none. It
/// also tracks the progress of bases, because a log waits for the base that closes its gap, and would get the next gap
/// right after it.
#[derive(Default)]
struct Standstill(Option<(Instant, Vec<u64>)>);

impl Standstill {
    /// Records the current progress. Returns whether it has stalled for too long.
    fn is_too_long(&mut self, groups: &[Held], progress: u64, store: &Store, now: Instant) -> bool {
        if !store.is_short_for_what_is_held() {
            self.0 = None;
            return false;
        }
        let how_far: Vec<u64> = groups.iter().map(Held::held_from).chain([progress]).collect();
        let since = self.0.take().filter(|(_, before)| *before == how_far).map_or(now, |(since, _)| since);
        self.0 = Some((since, how_far));
        now.duration_since(since) >= LONGEST_STANDSTILL
    }
}

impl Backups {
    pub(super) fn held(&self) -> Vec<Held> {
        let catalogue = self.catalogue.replica.get().map(|open| Held::Catalogue(open.group.clone()));
        let shards = self.replicas.all().into_iter().map(|(_, replica)| Held::Shard(replica.group.clone()));
        catalogue.into_iter().chain(shards).collect()
    }

    pub(super) fn held_group(&self, id: u32) -> Option<Held> {
        self.held().into_iter().find(|held| held.id() == id)
    }

    /// Limits the unarchived backlog until this node stops. It never waits for the archive, or a hung archive would
    /// fill the disk.
    pub(crate) async fn bound_what_waits(self: Arc<Self>, archiver: Arc<Archiver>) {
        let mut looks = interval(OFTEN);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut counted: Option<Counted> = None;
        let mut standstill = Standstill::default();
        while !self.local.is_stopping() {
            looks.tick().await;
            let groups = self.held();
            let appended = groups.iter().map(Held::appended_bytes).sum();
            // Measuring scans the logs, so it is done when the limit may be exceeded.
            let is_fine = |it: &Counted| it.at.elapsed() < SOMETIMES && archiver.may_hold(it.most(appended));
            if counted.as_ref().is_some_and(is_fine) {
                continue;
            }
            let is_stuck = standstill.is_too_long(&groups, archiver.progress(), &self.local.store, Instant::now());
            let held = bound(&groups, &archiver, is_stuck.then_some(&*self.local.store)).await;
            counted = Some(Counted { at: Instant::now(), held, appended });
        }
    }
}

/// The disk matters more than the archive. So this drops unarchived entries, largest shard first, while they exceed the
/// limit or keep the `stuck` store short of space. Returns the remaining backlog in bytes.
async fn bound(groups: &[Held], archiver: &Archiver, stuck: Option<&Store>) -> u64 {
    let mut bytes = BTreeMap::new();
    for group in groups {
        bytes.insert(group.id(), group.held_bytes().await);
    }
    loop {
        let left = bytes.values().sum();
        archiver.note_held(left);
        let most = bytes.iter().max_by_key(|(_, bytes)| **bytes).map(|(id, _)| *id);
        let is_too_much = !archiver.may_hold(left) || stuck.is_some_and(Store::is_short_for_what_is_held);
        let Some(most) = most.filter(|_| is_too_much) else { return left };
        bytes.remove(&most);
        let Some(group) = groups.iter().find(|group| group.id() == most) else { continue };
        tracing::warn!(shard = most, "what was not archived is let go of: the disk has no more room for it");
        if let Err(error) = group.hold_from(group.applied() + 1).await {
            tracing::warn!(shard = most, %error, "what was not archived was not let go of");
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ferrymq_testkit::SimulatedDisk;

    use super::*;
    use crate::{
        archiving::{ArchiveOpener, Archiving},
        node::fixture::{leader_with, settings, until},
        settings::Settings,
    };

    #[tokio::test]
    async fn what_keeps_a_disk_full_is_let_go_of_only_once_the_archive_has_taken_nothing_for_long() {
        let disk = SimulatedDisk::new(1);
        let archive = ArchiveOpener::new(|| Err("there is none".to_owned()));
        let to = Archiving { archive, cluster: "orders".into(), most_held_bytes: u64::MAX, most_bytes_a_second: None };
        let (node, queue, _) = leader_with(Settings { archiving: Some(to), ..settings(&disk) }).await;
        let (group, archiver) =
            (node.replicas.get(queue.shard).unwrap().group.clone(), node.backups.archiver.clone().unwrap());
        for _ in 0..24 {
            // No queue needs any of it.
            group.propose(Bytes::from(vec![0xff_u8; 200 << 10])).await.unwrap().applied().await.unwrap();
        }
        let (groups, begun, mut standstill) = (node.backups.held(), Instant::now(), Standstill::default());
        let mut is_stuck = |turn: u32, progress: u64| {
            standstill.is_too_long(&groups, progress, &node.local.store, begun + LONGEST_STANDSTILL * turn)
        };
        assert!(!is_stuck(0, 0) && !is_stuck(1, 0), "there is room");

        disk.set_capacity(Some(disk.used()));
        until(|| node.local.store.is_short_of_space()).await;
        assert!(!is_stuck(2, 0), "it has only just begun");
        group.hold_from(group.held_from() + 1).await.unwrap();
        assert!(!is_stuck(3, 0), "the archive has taken something");
        assert!(!is_stuck(4, 1), "a base has got on");
        assert!(bound(&groups, &archiver, None).await > 4 << 20);
        assert!(is_stuck(5, 1));
        assert_eq!(node.local.store.clean_before(), 0);
        assert!(bound(&groups, &archiver, Some(&*node.local.store)).await < 1 << 20);
        assert!(node.local.store.clean_before() > 0);
    }
}
