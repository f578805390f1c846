//! The recovery window: the times to which a cluster can be restored.

use ferrymq_archive::{Archive, ArchiveError, Base};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::inspect::last_before;

/// The number of shards, and of bases, that are read concurrently.
const AT_A_TIME: usize = 4;

/// The recovery window of a shard or a cluster. Times are in milliseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RecoveryWindow {
    /// The window begins after this time; `None` if the log is archived from its beginning.
    pub(super) after: Option<u64>,
    /// The shards that cannot be restored to any time, because their base is missing.
    pub(super) never: Vec<u32>,
    /// The time of the last entry.
    pub(super) last: Option<u64>,
    /// The periods that are excluded from the window.
    pub(super) gaps: Vec<TimeGap>,
}

/// A period for which the archive is incomplete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TimeGap {
    pub(super) shard: u32,
    pub(super) from: Option<u64>,
    /// `None` if no base ends the gap yet.
    pub(super) to: Option<u64>,
}

impl RecoveryWindow {
    /// Combines two windows into the window for all their shards.
    fn with(mut self, other: Self) -> Self {
        self.after = self.after.max(other.after);
        self.last = self.last.max(other.last);
        self.never.extend(other.never);
        self.gaps.extend(other.gaps);
        self
    }
}

/// Returns a cluster's recovery window. Reads the last part of each shard's log, and the records of its bases and gaps.
pub(super) async fn of_cluster(archive: &Archive) -> Result<RecoveryWindow, ArchiveError> {
    let shards = stream::iter(archive.groups().await?).map(|group| of_shard(archive, group)).buffered(AT_A_TIME);
    shards.try_fold(RecoveryWindow::default(), |all, shard| std::future::ready(Ok(all.with(shard)))).await
}

async fn of_shard(archive: &Archive, group: u32) -> Result<RecoveryWindow, ArchiveError> {
    let ids = archive.bases(group).await?;
    let bases = stream::iter(ids).map(|id| async move { archive.base(group, &id).await }).buffered(AT_A_TIME);
    let bases: Vec<Base> = bases.try_collect().await?;
    let firsts = archive.log_from(group, 0).await?;
    let (mut last, mut ends) = (None, 0);
    if let Some(first) = firsts.last() {
        let part = archive.log_part(group, *first).await?;
        (last, ends) = (last_before(&part, u64::MAX), part.next());
    }
    let gap_of = |base: &Base| {
        let from = Some(base.gap?.complete_until).filter(|from| *from > 0);
        let ends_it = bases.iter().find(|later| later.id >= base.id && !later.is_stand_in());
        Some(TimeGap { shard: group, from, to: ends_it.map(|later| later.complete_at) })
    };
    let mut gaps: Vec<TimeGap> = bases.iter().filter_map(gap_of).collect();
    // The base of a backup that was made during a gap does not record the gap.
    let behind_gaps = bases.iter().filter(|base| base.gap.is_some()).map(|base| base.index.saturating_add(1));
    let next = behind_gaps.fold(ends, u64::max);
    if let Some(note) = archive.open_gap(group, next).await? {
        let from = last.max(Some(note.gap.complete_until)).filter(|from| *from > 0);
        gaps.push(TimeGap { shard: group, from, to: None });
    }
    Ok(RecoveryWindow { last, gaps, ..begins(group, &bases, firsts.first().copied(), ends) })
}

/// Returns the start of a shard's recovery window, choosing the base as the brokers do. A base is usable for times
/// after it was read completely, provided that the log covers the entries that released data meanwhile.
fn begins(group: u32, bases: &[Base], first: Option<u64>, ends: u64) -> RecoveryWindow {
    let after = bases.iter().filter(|base| base.is_whole(ends)).map(|base| base.complete_at).min();
    match (first, after) {
        (Some(0), _) => RecoveryWindow::default(),
        (None, None) if bases.is_empty() => RecoveryWindow::default(),
        (_, Some(after)) => RecoveryWindow { after: Some(after), ..RecoveryWindow::default() },
        (_, None) => RecoveryWindow { never: vec![group], ..RecoveryWindow::default() },
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::{ArchiveLocation, Destination, Gap, GapNote};

    use super::*;

    fn base(index: u64, complete_from: u64, complete_at: u64) -> Base {
        Base {
            group: 1,
            id: Base::id(index, 1),
            term: 1,
            index,
            last_command: None,
            complete_from,
            complete_at,
            log_from: index + 1,
            gap: None,
            earlier_gap_at: None,
            entry_parts: 0,
            state_parts: 1,
            bytes: 1,
        }
    }

    #[test]
    fn a_shard_begins_with_its_log_or_with_the_oldest_base_that_is_whole() {
        let bases = [base(10, 12, 100), base(20, 25, 200)];
        assert_eq!(begins(1, &bases, Some(0), 30), RecoveryWindow::default());
        assert_eq!(begins(1, &bases, Some(11), 30).after, Some(100));
        assert_eq!(begins(1, &bases[1..], Some(11), 25).never, [1], "the log ends before the base is whole");
        assert_eq!(begins(1, &[], Some(11), 30).never, [1]);
        assert_eq!(begins(1, &[], None, 0), RecoveryWindow::default());
    }

    #[tokio::test]
    async fn a_gap_is_shown_before_its_base_is_finished_and_once_after_that() {
        let directory = tempfile::tempdir().unwrap();
        let destination = Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
        let archive = Archive::new(destination, "shop/orders/1", None);
        archive.put_base(&base(10, 10, 100)).await.unwrap();
        let gap = Gap { from: 11, complete_until: 150 };
        archive.note_gap(1, &GapNote { gap, committed: 20 }).await.unwrap();
        let open = TimeGap { shard: 1, from: Some(150), to: None };
        assert_eq!(of_cluster(&archive).await.unwrap().gaps, std::slice::from_ref(&open));
        archive.put_base(&Base { gap: Some(gap), ..base(20, 20, 200) }).await.unwrap();
        assert_eq!(of_cluster(&archive).await.unwrap().gaps, [TimeGap { to: Some(200), ..open }]);
    }

    #[tokio::test]
    async fn a_gap_does_not_end_with_what_stands_in_for_its_base() {
        let directory = tempfile::tempdir().unwrap();
        let destination = Destination::open(ArchiveLocation::Directory { path: directory.path().to_owned() }).unwrap();
        let archive = Archive::new(destination, "shop/orders/1", None);
        archive.put_base(&base(10, 10, 100)).await.unwrap();
        archive.put_base(&Base::stand_in(1, (1, 20), Gap { from: 11, complete_until: 150 }, 200)).await.unwrap();
        let open = TimeGap { shard: 1, from: Some(150), to: None };
        assert_eq!(of_cluster(&archive).await.unwrap().gaps, std::slice::from_ref(&open));
        archive.put_base(&base(20, 20, 300)).await.unwrap();
        assert_eq!(of_cluster(&archive).await.unwrap().gaps, [TimeGap { to: Some(300), ..open }]);
    }

    #[test]
    fn a_cluster_begins_with_its_last_shard() {
        let one = RecoveryWindow { after: Some(100), last: Some(500), ..RecoveryWindow::default() };
        let other = RecoveryWindow { after: Some(300), last: Some(400), never: vec![2], ..RecoveryWindow::default() };
        let both = RecoveryWindow { after: Some(300), last: Some(500), never: vec![2], gaps: Vec::new() };
        assert_eq!(one.with(other), both);
    }
}
