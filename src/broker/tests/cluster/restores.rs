//! Restores that something comes between.

use std::path::PathBuf;

use ferrymq_archive::{Archive, Base, Key, LogPart};
use ferrymq_broker::{RestoreOrder, RestoreTarget};

use super::{
    backups::{
        QUEUES, all_archived, archive_in, archives_to, archiving, back_up, content, is_cleaned, of_queue, opener,
        pass_through, restoring, restoring_with, with_queues, with_thirty,
    },
    *,
};

/// An archive, and the directory that it lies in.
struct Store {
    directory: TempDir,
    archive: Archive,
}

impl Store {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        Self { directory, archive }
    }

    /// With the backup `nightly` of a cluster that had thirty messages, and is gone.
    async fn with_nightly() -> Self {
        let store = Self::new();
        let (cluster, client) = with_thirty(&store.archive).await;
        back_up(&cluster, "nightly").await;
        drop(client);
        drop(cluster);
        store
    }

    /// The base that a backup has of shard 1.
    async fn base_in(&self, backup: &str) -> Base {
        let cuts = self.archive.backup(backup).await.unwrap().shards;
        let cut = cuts.into_iter().find(|cut| cut.group == 1).unwrap();
        self.archive.base(1, &cut.base).await.unwrap()
    }

    fn file(&self, object: &str) -> PathBuf {
        self.directory.path().join(object)
    }

    /// Has an object be missing; one at a time.
    fn set_aside(&self, object: &str) {
        std::fs::rename(self.file(object), self.file("aside")).unwrap();
    }

    fn put_back(&self, object: &str) {
        std::fs::rename(self.file("aside"), self.file(object)).unwrap();
    }

    /// To restore from, and how often it may be opened still: once, by whoever looks for the catalogue.
    fn closed_to_shards(&self) -> (Archives, Arc<AtomicU64>) {
        let may_open = Arc::new(AtomicU64::new(1));
        let (from, left) = (self.archive.of("shop/orders"), may_open.clone());
        let from = ArchiveOpener::new(move || {
            let taken = left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
            taken.map(|_| from.clone()).map_err(|_| "it is closed".to_owned())
        });
        (Archives { to: None, from: Some(from) }, may_open)
    }
}

/// Why shards are not restored.
fn problems(cluster: &Cluster) -> String {
    cluster.node(0).restoration().map(|view| view.problems.join("; ")).unwrap_or_default()
}

/// What is listed as missing, once all shards are there.
pub(crate) async fn missing_in(cluster: &Cluster) -> String {
    until("all are there", || cluster.node(0).restoration().is_some_and(|view| view.left == 0)).await;
    cluster.node(0).restoration().unwrap().missing.join("; ")
}

/// That a cluster comes to serve the thirty messages.
async fn has_thirty(cluster: &Cluster) {
    cluster.all_serve().await;
    for (number, name) in (0..).zip(QUEUES) {
        assert_eq!(content(cluster, name, 10).await, of_queue(0..30, number), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_that_is_not_as_it_was_backed_up_is_named_also_after_a_restart() {
    in_time(async {
        let store = Store::with_nightly().await;
        let archive = &store.archive;
        let mut forged = archive.backup("nightly").await.unwrap();
        let cut = forged.shards.iter_mut().find(|cut| cut.group == 1).unwrap();
        let digest = cut.digest.clone();
        // Of another state, in the same format.
        let last = if digest.ends_with('0') { "1" } else { "0" };
        cut.digest.replace_range(digest.len() - 1.., last);
        forged.name = "forged".into();
        archive.put_backup(&forged).await.unwrap();

        let target = RestoreTarget::Backup("forged".into());
        let (opened, from) = (Arc::new(AtomicU64::new(0)), archive.of("shop/orders"));
        let count = opened.clone();
        let from = ArchiveOpener::new(move || {
            count.fetch_add(1, Ordering::Relaxed);
            Ok(from.clone())
        });
        let archives = Archives { to: None, from: Some(from) };
        let mut cluster = restoring_with(1, archives, target.clone(), false).await;
        until("a problem is told", || !problems(&cluster).is_empty()).await;
        let problem = problems(&cluster);
        assert!(problem.contains("shard 1 is not as it was backed up") && problem.contains(&digest), "{problem}");
        // All that came is there; that it was committed is not noted anywhere.
        cluster.stop(0).await;
        let before = opened.load(Ordering::Relaxed);
        cluster.start(0).await;
        // Every other shard is done with: what is opened for the second time was looked at once, and that was told.
        until("it is looked at again", || opened.load(Ordering::Relaxed) >= before + 2).await;
        assert_eq!(problems(&cluster), problem);
        drop(cluster);
        let cluster = restoring(1, archive, target, true).await;
        cluster.all_serve().await;
        let wanted = of_queue(0..30, 1);
        assert_eq!(content(&cluster, "b", wanted.len()).await, wanted);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_is_restored_without_its_last_bases_begins_with_those_before_them() {
    in_time(async {
        let store = Store::with_nightly().await;
        let archive = &store.archive;
        for cut in archive.backup("nightly").await.unwrap().shards {
            let base = archive.base(cut.group, &cut.base).await.unwrap();
            // Where nothing came behind the base, no restore needs the log, and a backup keeps none that is older.
            let parts = archive.log_from(cut.group, 0).await.unwrap();
            for part in parts.into_iter().filter(|_| cut.group > 0 && base.complete_from == base.index) {
                archive.remove_log(cut.group, part).await.unwrap();
            }
            // Another one, of which no part is there.
            archive.put_base(&Base { id: Base::id(base.index, u32::MAX), ..base }).await.unwrap();
        }
        let cluster = restoring(1, archive, RestoreTarget::Latest, true).await;
        has_thirty(&cluster).await;
    })
    .await;
}

/// That a cluster comes to serve with an empty shard 1, of which the archive has no log and only a damaged base.
async fn does_without_a_shard(brokers: usize, target: RestoreTarget) {
    let store = Store::with_nightly().await;
    let archive = &store.archive;
    let base = archive.name_of_base(1, &store.base_in("nightly").await.id);
    std::fs::write(store.file(&base), "damaged").unwrap();
    for first in archive.log_from(1, 0).await.unwrap() {
        archive.remove_log(1, first).await.unwrap();
    }
    let cluster = restoring(brokers, archive, target, true).await;
    let missing = missing_in(&cluster).await;
    assert!(missing.contains(&base) && missing.contains("all of the log of shard 1 from entry 0 on"), "{missing}");
    cluster.all_serve().await;
    cluster.all_healthy().await;
    let mut client = cluster.client(0).await;
    super::backups::publish(&mut client, 30..60).await;
    assert_eq!(content(&cluster, "a", 10).await, of_queue(30..60, 0));
    assert_eq!(content(&cluster, "b", 20).await, of_queue(0..60, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_restored_without_a_shard_of_which_nothing_can_be_taken() {
    in_time(does_without_a_shard(3, RestoreTarget::Backup("nightly".into()))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_moment_is_restored_without_a_shard_of_which_nothing_can_be_taken() {
    in_time(does_without_a_shard(1, RestoreTarget::Latest)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_settled_takes_no_room_while_the_rest_is_restored_into_a_cluster_that_is_archived_itself() {
    in_time(async {
        let store = Store::new();
        let archive = &store.archive;
        let cluster = archiving(1, archive).await;
        let mut client = with_queues(&cluster).await;
        all_archived(&cluster).await;
        client.publish("b", "kept").await;
        pass_through(&mut client, "a", 400).await;
        all_archived(&cluster).await;
        drop(client);
        drop(cluster);
        // The beginning of the shard of b is damaged: all others are restored, and the cluster waits for that one.
        let parts = archive.log_from(2, 0).await.unwrap();
        assert!(parts.len() > 1, "{parts:?}");
        std::fs::write(store.file(&archive.name_of_log(2, parts[0])), "damaged").unwrap();

        let to = archives_to(&archive.of("shop/orders/2")).to;
        let to = to.map(|to| Archiving { most_held_bytes: SEGMENT_BYTES, ..to });
        let archives = Archives { to, from: Some(opener(&archive.of("shop/orders"))) };
        let cluster = restoring_with(1, archives, RestoreTarget::Latest, false).await;
        until("all but one are there", || cluster.node(0).restoration().is_some_and(|view| view.left == 1)).await;
        until("what was settled is gone from the disk", || is_cleaned(&cluster)).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_begun_only_when_its_cluster_is_restored() {
    in_time(async {
        let store = Store::with_nightly().await;
        let (archives, may_open) = store.closed_to_shards();
        let archives = Archives { to: archives_to(&store.archive.of("shop/orders/2")).to, ..archives };
        let cluster = restoring_with(1, archives, RestoreTarget::Backup("nightly".into()), false).await;
        until("it has the catalogue", || cluster.node(0).restoration().is_some()).await;
        let why = cluster.node(0).back_up("early", None).await.unwrap_err();
        assert!(why.contains("is being restored"), "{why}");
        may_open.store(u64::MAX, Ordering::Relaxed);
        cluster.all_serve().await;
        back_up(&cluster, "early").await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_goes_on_with_the_part_that_could_not_be_read() {
    in_time(async {
        let store = Store::with_nightly().await;
        let archive = &store.archive;
        let base = store.base_in("nightly").await;
        assert!(base.entry_parts > 0, "{base:?}");
        let [first, later] = [0, base.entry_parts].map(|number| archive.name_of_base_part(1, &base.id, number));
        store.set_aside(&later);

        let cluster = restoring(1, archive, RestoreTarget::Backup("nightly".into()), false).await;
        until("the part is named", || problems(&cluster).contains(&later)).await;
        // Whoever began again would not get past it.
        std::fs::remove_file(store.file(&first)).unwrap();
        store.put_back(&later);
        has_thirty(&cluster).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_problem_that_is_over_after_a_restart_is_not_listed_as_missing() {
    in_time(async {
        let store = Store::with_nightly().await;
        let archive = &store.archive;
        let part = archive.name_of_base_part(1, &store.base_in("nightly").await.id, 0);
        store.set_aside(&part);

        let mut cluster = restoring(1, archive, RestoreTarget::Backup("nightly".into()), false).await;
        until("the part is named", || problems(&cluster).contains(&part)).await;
        cluster.stop(0).await;
        store.put_back(&part);
        cluster.start(0).await;
        let missing = missing_in(&cluster).await;
        assert!(missing.is_empty(), "{missing:?}");
    })
    .await;
}

/// Until a shard has all of its mirrors there is one copy of it: where that is lost, the archive has it still.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_restored_though_a_broker_loses_its_volume_before_the_others_have_what_it_has() {
    in_time(async {
        let store = Store::new();
        let archive = &store.archive;
        let (cluster, client) = with_thirty(archive).await;
        all_archived(&cluster).await;
        drop(client);
        drop(cluster);

        let (archives, may_open) = store.closed_to_shards();
        let mut cluster = restoring_with(3, archives, RestoreTarget::Latest, false).await;
        let all_know = || cluster.nodes.iter().flatten().all(|node| node.restoration().is_some());
        until("every node has the catalogue", all_know).await;
        // No shard has all of its mirrors without it.
        cluster.stop(2).await;
        may_open.store(u64::MAX, Ordering::Relaxed);
        let led = async || {
            let view = cluster.node(1).cluster().await.unwrap();
            view.shards.iter().filter(|shard| shard.id > 0 && shard.leader.is_some()).count()
        };
        while led().await < 8 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }

        cluster.lose_data(0).await;
        cluster.start(2).await;
        cluster.start(0).await;
        until("the node is taken in", || cluster.node(0).membership().is_some()).await;
        has_thirty(&cluster).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_with_one_mirror_is_restored_again_where_its_volume_is_lost_while_others_are_not_there_yet() {
    in_time(async {
        let store = Store::new();
        let archive = &store.archive;
        let cluster = archiving(3, archive).await;
        let mut client = cluster.client(0).await;
        // Each broker gets one of them.
        for name in QUEUES {
            client.session.declare_queue(QueueDeclaration { mirrors: Some(1), ..queue(name) }).await.unwrap();
        }
        super::backups::publish(&mut client, 0..30).await;
        cluster.all_healthy().await;
        back_up(&cluster, "nightly").await;
        drop(client);
        drop(cluster);
        // Of a shard with three mirrors.
        let part = archive.name_of_base_part(1, &store.base_in("nightly").await.id, 0);
        store.set_aside(&part);

        let mut cluster = restoring(3, archive, RestoreTarget::Backup("nightly".into()), false).await;
        until("the part is named", || problems(&cluster).contains(&part)).await;
        until("all but one are there", || cluster.node(0).restoration().is_some_and(|view| view.left == 1)).await;
        cluster.lose_data(1).await;
        cluster.start(1).await;
        until("the node is taken in", || cluster.node(1).membership().is_some()).await;
        store.put_back(&part);
        has_thirty(&cluster).await;
    })
    .await;
}

/// The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_declared_by_then_is_restored_though_the_clock_of_who_led_the_catalogue_was_ahead() {
    in_time(async {
        let store = Store::new();
        let archive = &store.archive;
        let mut cluster = archiving(3, archive).await;
        cluster.stop(1).await;
        cluster.start_ahead(1, 2 * 3_600_000).await;
        cluster.all_healthy().await;
        for ordinal in [0, 2] {
            cluster.node(ordinal).hand_over().await;
        }
        until("it leads the catalogue", || cluster.node(1).statistics().leads_catalogue).await;
        all_archived(&cluster).await;
        let mut client = cluster.client(0).await;
        client.declare("late").await;
        client.publish("late", "m").await;
        client.all_confirmed().await;
        all_archived(&cluster).await;
        let now = ferrymq_replication::task::time_of_day();
        drop(client);
        drop(cluster);
        let cluster = super::backups::restored(1, archive, RestoreTarget::Time(now)).await;
        assert_eq!(content(&cluster, "late", 1).await, ["m"]);
    })
    .await;
}

/// By that a restore to a time finds the archive that has it. The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_begins_when_most_brokers_say_that_it_does() {
    const HOUR: u64 = 3_600_000;
    in_time(async {
        let store = Store::new();
        let archive = &store.archive;
        let mut cluster = Cluster::unformed(3, SEGMENT_BYTES, Archives::default()).await;
        // No other broker archives.
        cluster.archives = archives_to(archive);
        cluster.stop(1).await;
        cluster.start_ahead(1, 2 * HOUR).await;
        cluster.node(0).form(cluster.formation()).await.unwrap();
        let record = loop {
            if let Ok(record) = archive.cluster_record().await {
                break record;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        let now = ferrymq_replication::task::time_of_day();
        assert!(record.began_at.abs_diff(now) < HOUR, "{} at {now}", record.began_at);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_that_is_left_out_of_a_shard_is_listed_though_its_restore_broke_off() {
    in_time(async {
        let store = Store::new();
        let archive = &store.archive;
        let (mut cluster, client) = with_thirty(archive).await;
        back_up(&cluster, "early").await;
        drop(client);
        cluster.stop(0).await;
        // A base that has more than the log, and of which no part is there.
        let (index, mut late) = (1000, archive.backup("early").await.unwrap());
        let id = Base::id(index, 1);
        let cut = late.shards.iter_mut().find(|cut| cut.group == 1).unwrap();
        let base = archive.base(1, &cut.base).await.unwrap();
        archive.put_base(&Base { id: id.clone(), index, complete_from: index, ..base }).await.unwrap();
        (cut.base, cut.upto) = (id.clone(), index);
        late.name = "late".into();
        archive.put_backup(&late).await.unwrap();
        // The first attempt ends at a part that cannot be read, and is not lost.
        let last = archive.log_from(1, 0).await.unwrap().pop().unwrap();
        let first = archive.log_part(1, last).await.unwrap().next();
        let key = Key::new(b"a key that no broker has").unwrap();
        let unreadable = Archive::new(archive.destination().clone(), archive.cluster(), Some(key));
        unreadable.put_log(LogPart { group: 1, first, term_before: 1, entries: Vec::new() }).await.unwrap();

        let mut cluster = restoring(1, archive, RestoreTarget::Backup("late".into()), true).await;
        let part = archive.name_of_log(1, first);
        until("the part is named", || problems(&cluster).contains(&part)).await;
        cluster.stop(0).await;
        std::fs::write(store.file(&part), "damaged").unwrap();
        cluster.start(0).await;
        let missing = missing_in(&cluster).await;
        assert!(missing.contains(&id) && missing.contains(&part), "{missing}");
        assert!(missing.contains(&format!("all of the log of shard 1 from entry {first} on")), "{missing}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_confirmed_after_a_restore_is_not_replaced_by_entries_of_a_base_that_was_left_out() {
    in_time(async {
        let store = Store::with_nightly().await;
        let archive = &store.archive;
        // A base that has entries behind the end of the log, and no state.
        let base = store.base_in("nightly").await;
        let (_, record) = archive.base_entries(&base, 0).await.unwrap().remove(0);
        let index = base.index + 1000;
        let id = Base::id(index, 1);
        let entries = (base.index + 1..index).map(|entry| (entry, record.clone())).collect();
        archive.put_base_entries(1, &id, 0, entries).await.unwrap();
        archive.put_base(&Base { id: id.clone(), index, complete_from: index, entry_parts: 1, ..base }).await.unwrap();
        let mut late = archive.backup("nightly").await.unwrap();
        let cut = late.shards.iter_mut().find(|cut| cut.group == 1).unwrap();
        (cut.base, cut.upto) = (id, index);
        late.name = "late".into();
        archive.put_backup(&late).await.unwrap();

        let to = archives_to(&archive.of("shop/orders/2")).to;
        let archives = Archives { to, from: Some(opener(&archive.of("shop/orders"))) };
        let mut cluster = restoring_with(1, archives, RestoreTarget::Backup("late".into()), true).await;
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        super::backups::publish(&mut client, 30..60).await;
        drop(client);
        // The next process begins with a state that needs these.
        back_up(&cluster, "after").await;
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        for (number, name) in (0..).zip(QUEUES) {
            assert_eq!(content(&cluster, name, 20).await, of_queue(0..60, number), "{name}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_catalogue_that_is_larger_than_a_segment_is_restored() {
    const SMALL_SEGMENT_BYTES: u64 = 64 << 10;
    in_time(async {
        let store = Store::new();
        let archive = &store.archive;
        let cluster = archiving(1, archive).await;
        let mut client = cluster.client(0).await;
        let name = |number: u64| format!("{number:0250}");
        let last = SMALL_SEGMENT_BYTES / 250;
        for number in 0..=last {
            client.declare(&name(number)).await;
        }
        client.publish(&name(last), "kept").await;
        client.all_confirmed().await;
        back_up(&cluster, "large").await;
        drop(client);
        drop(cluster);

        let archives = Archives { to: None, from: Some(opener(&archive.of("shop/orders"))) };
        let cluster = Cluster::unformed(3, SMALL_SEGMENT_BYTES, archives).await;
        let restore = Some(RestoreOrder { target: RestoreTarget::Backup("large".into()), allow_partial: false });
        let formation = Formation { cluster_id: "another".into(), restore, ..cluster.formation() };
        // The archive is read meanwhile.
        while let Err(FormError::NotYet(_)) = cluster.node(0).form(formation.clone()).await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.all_serve().await;
        assert_eq!(content(&cluster, &name(last), 1).await, ["kept"]);
    })
    .await;
}

/// The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_is_older_than_its_retention_is_named_and_stays_while_the_cluster_is_to_be_restored() {
    use ferrymq_core::LogDeclaration;

    const HOUR: u64 = 3_600_000;

    in_time(async {
        let store = Store::new();
        let cluster = archiving(1, &store.archive).await;
        let mut client = cluster.client(0).await;
        let for_an_hour = LogDeclaration { age: Some(Duration::from_millis(HOUR)), bytes: None };
        for (name, kept) in [("old", for_an_hour), ("small", LogDeclaration { age: None, bytes: Some(1) })] {
            client.session.declare_queue(QueueDeclaration { log: Some(kept), ..queue(name) }).await.unwrap();
        }
        client.publish("old", "m").await;
        client.all_confirmed().await;
        back_up(&cluster, "nightly").await;
        drop(client);
        drop(cluster);

        let (archives, may_open) = store.closed_to_shards();
        let mut cluster = restoring_with(1, archives, RestoreTarget::Backup("nightly".into()), false).await;
        cluster.stop(0).await;
        may_open.store(u64::MAX, Ordering::Relaxed);
        cluster.start_ahead(0, 2 * HOUR).await;
        let missing = missing_in(&cluster).await;
        assert!(missing.contains("older than their retention") && missing.contains("1 of 1 in 'old'"), "{missing}");
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        // Whoever trims this one looks at the other in the same turn.
        for _ in 0..2 {
            client.publish("small", "m").await;
            client.all_confirmed().await;
        }
        client.until_trimmed("small", 1).await;
        assert_eq!(client.messages("old").await, Ok(1));
        drop(client);

        cluster.stop(0).await;
        cluster.archives.from = None;
        cluster.start_ahead(0, 2 * HOUR).await;
        cluster.all_serve().await;
        cluster.client(0).await.until_trimmed("old", 0).await;
    })
    .await;
}

/// The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_publishers_wait_only_logs_that_got_messages_since_the_restore_age_by_the_clock() {
    const HOUR: u64 = 3_600_000;

    in_time(async {
        let kept = ferrymq_core::LogDeclaration { age: Some(Duration::from_millis(HOUR)), bytes: None };
        let store = Store::new();
        let cluster = archiving(1, &store.archive).await;
        let mut client = cluster.client(0).await;
        for name in ["untouched", "used"] {
            client.session.declare_queue(logs::log(name, kept)).await.unwrap();
            client.fill(name, 0..1).await;
        }
        back_up(&cluster, "nightly").await;
        drop(client);
        drop(cluster);

        let mut cluster = backups::restored(1, &store.archive, RestoreTarget::Backup("nightly".into())).await;
        let mut client = cluster.client(0).await;
        client.session.declare_queue(logs::log("new", kept)).await.unwrap();
        for name in ["used", "new"] {
            client.fill(name, 1..2).await;
        }
        drop(client);
        cluster.stop(0).await;
        cluster.start_ahead(0, 2 * HOUR).await;
        cluster.all_serve().await;
        let client = cluster.client(0).await;
        cluster.memory.store(65 << 20, Ordering::Relaxed);
        client.until_trimmed("used", 0).await;
        client.until_trimmed("new", 0).await;
        // Whoever trimmed those has looked at this one in the same turn.
        assert_eq!(client.messages("untouched").await, Ok(1));
    })
    .await;
}
