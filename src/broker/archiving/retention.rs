//! What stays on the disk because it is not archived yet, and its bound.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ferrymq_replication::{Group, Store};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{Archiver, Backups};
use crate::{metadata::CatalogueMachine, shard::ShardState};

/// How often it is looked at whether too much may wait.
const OFTEN: Duration = Duration::from_millis(250);
/// How often all that waits is counted in any case.
const SOMETIMES: Duration = Duration::from_secs(5);
/// How long publishers wait for the room of what is not archived, while none of that gets there. An archive that is only behind, or
/// away for a moment, gets no gap by a full disk.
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

/// What waited when it was counted last.
struct Counted {
    at: Instant,
    /// What stayed, in bytes.
    held: u64,
    /// Bytes that all logs had taken by then.
    appended: u64,
}

impl Counted {
    /// What waits is no more than that, where the logs have taken so much.
    fn most(&self, appended: u64) -> u64 {
        self.held + appended.saturating_sub(self.appended)
    }
}

/// Since when a disk is full for what is not archived, and how far archiving has been all that time. It goes by the entries from
/// which groups are held, as only a leader hears what the archive answers, and one that hangs answers nothing; and by the progress
/// of bases, as a log waits for the one that ends its gap, and would have the next gap behind it.
#[derive(Default)]
struct Standstill(Option<(Instant, Vec<u64>)>);

impl Standstill {
    /// Notes how it is now; gives whether it has been so for too long.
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

    /// Bounds what waits to be archived, until this node stops. It waits for nothing that the archive is to answer: one that
    /// hangs would fill the disk.
    pub(crate) async fn bound_what_waits(self: Arc<Self>, archiver: Arc<Archiver>) {
        let mut looks = interval(OFTEN);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut counted: Option<Counted> = None;
        let mut standstill = Standstill::default();
        while !self.local.is_stopping() {
            looks.tick().await;
            let groups = self.held();
            let appended = groups.iter().map(Held::appended_bytes).sum();
            // Counting goes through the logs: it is done where that may be too much.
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

/// The disk is more important than the archive: where too much waits for it, what there is is let go of, the most first.
/// So it is while that keeps a store short of space which is `stuck`. Returns what waits then, in bytes.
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
