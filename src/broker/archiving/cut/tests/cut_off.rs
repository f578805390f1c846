//! A leader is cut off, and does not hear of the next one.

use std::{pin::pin, sync::Weak};

use tokio::{
    sync::Notify,
    time::{advance, pause, resume},
};

use super::{lost_answers::one_entry_behind, *};

/// Three replicas. At first only 1 can call the others, so that it leads; once it is cut off, they call each other.
#[derive(Default)]
struct Three {
    groups: Mutex<BTreeMap<NodeId, Weak<Group<Told>>>>,
    is_cut_off: AtomicBool,
}

/// How one of them calls.
struct Caller(NodeId, Arc<Three>);

impl Transport for Caller {
    fn call(
        &self,
        node: NodeId,
        _: Lane,
        _: GroupId,
        request: Bytes,
        _: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send + '_>> {
        let Self(from, three) = self;
        let reaches = if three.is_cut_off.load(Ordering::SeqCst) { *from != 1 && node != 1 } else { *from == 1 };
        let group = three.groups.lock().unwrap().get(&node).and_then(Weak::upgrade).filter(|_| reaches);
        Box::pin(async move {
            let unreachable = |reason: String| TransportError::Unreachable { node, reason };
            let Some(group) = group else { return Err(unreachable("it is cut off".to_owned())) };
            group.handle(request).await.map_err(unreachable)
        })
    }
}

async fn replica(directory: &TempDir, node: NodeId, three: &Arc<Three>) -> Arc<Group<Told>> {
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let store = Store::open(Arc::new(SystemDisk), directory.path().join(format!("data-{node}")), options).unwrap();
    store.hold_logs(BTreeMap::new());
    let (transport, machine) = (Arc::new(Caller(node, three.clone())), Arc::new(Mutex::new(Told(Vec::new()))));
    let group = Group::open(8, node, Arc::new(store), transport, machine, Timing::default()).await.unwrap();
    three.groups.lock().unwrap().insert(node, Arc::downgrade(&group));
    group
}

async fn until_it_leads(group: &Group<Told>) {
    group.leadership().wait_for(|now| now.leading).await.unwrap();
}

/// The first of them leads, and has applied something.
async fn replicas(directory: &TempDir, three: &Arc<Three>) -> [Arc<Group<Told>>; 3] {
    let first = replica(directory, 1, three).await;
    let second = replica(directory, 2, three).await;
    let third = replica(directory, 3, three).await;
    first.initialize(BTreeSet::from([1, 2, 3])).await.unwrap();
    until_it_leads(&first).await;
    have_applied(&first, Bytes::from_static(b"word")).await;
    [first, second, third]
}

/// Cuts the first one off, until another one leads and its lease has run out. Then the others stop: the clock is going to race,
/// for which these tests have one thread.
async fn cut_off(three: &Three, second: &Group<Told>, third: &Group<Told>) {
    three.is_cut_off.store(true, Ordering::SeqCst);
    tokio::select! {
        () = until_it_leads(second) => {}
        () = until_it_leads(third) => {}
    }
    second.stop().await;
    third.stop().await;
}

/// Nothing has come there since its last base, whatever the next leader has confirmed.
#[tokio::test]
async fn who_is_cut_off_gives_no_backup_its_last_base() {
    let (directory, three) = (TempDir::new().unwrap(), Arc::new(Three::default()));
    let [first, second, third] = replicas(&directory, &three).await;
    let (_, archiver) = archive_in(&directory);
    let (last, _) = base::write(&archiver.contact, led(&first), base::Behind::default(), |_| ()).await.unwrap();
    archiver.step(&first).await;
    assert_eq!(archiver.base_for_backup(&first, |_| ()).await.unwrap().0, last);
    cut_off(&three, &second, &third).await;
    pause();
    let cut = timeout(2 * base::PATIENCE, archiver.base_for_backup(&first, |_| ())).await;
    resume();
    assert!(matches!(cut, Ok(Err(ArchivingError::NoMajority(8)))), "{cut:?}");
    first.stop().await;
}

#[tokio::test]
async fn a_base_waits_for_a_majority_for_minutes_and_not_for_ever() {
    let (directory, three) = (TempDir::new().unwrap(), Arc::new(Three::default()));
    let [first, second, third] = replicas(&directory, &three).await;
    let (_, archiver) = archive_in(&directory);
    cut_off(&three, &second, &third).await;
    let got_on = Notify::new();
    let mut write = pin!(base::write(&archiver.contact, led(&first), base::Behind::default(), |_| got_on.notify_one()));
    tokio::select! {
        written = &mut write => panic!("{written:?}"),
        () = got_on.notified() => {}
    }
    // A paused clock does not wait for the thread that reads the disk. The base looks for more entries now: this read
    // is behind that one, and then there is only the majority to wait for.
    first.base().await.unwrap().entries(0, 1).await.unwrap();
    pause();
    timeout(base::PATIENCE / 2, &mut write).await.unwrap_err();
    advance(base::PATIENCE).await;
    resume();
    let written = timeout(Duration::from_secs(30), write).await.unwrap();
    assert!(matches!(written, Err(ArchivingError::NoMajority(8))), "{written:?}");
    archiver.contact.note(written);
    assert_eq!(archiver.figures().failing, None, "other shards would pause");
    first.stop().await;
}

#[tokio::test]
async fn a_shard_without_a_majority_holds_up_no_base_of_another_one() {
    let (directory, three) = (TempDir::new().unwrap(), Arc::new(Three::default()));
    let [first, second, third] = replicas(&directory, &three).await;
    let healthy = group_from_50(&directory).await;
    have_applied(&healthy, Bytes::from_static(b"word")).await;
    let (archive, archiver) = archive_in(&directory);
    archiver.step(&first).await;
    archiver.step(&healthy).await;
    cut_off(&three, &second, &third).await;
    // Each needs a base for a gap, and is due for another one.
    for place in archiver.places().values_mut() {
        (place.is_torn, place.waits_since) = (true, Some(tokio::time::Instant::now() - Duration::from_secs(2)));
        place.has_archived(1 << 30);
    }
    let mut waits = pin!(async { tokio::join!(archiver.step(&first), archiver.renew_base(&first)) });
    // It is first at both turns.
    pause();
    timeout(base::PATIENCE / 5, &mut waits).await.unwrap_err();
    resume();
    let goes_on = async {
        archiver.renew_base(&healthy).await;
        archiver.step(&healthy).await;
    };
    tokio::select! {
        _ = &mut waits => panic!("it has no majority"),
        went_on = timeout(Duration::from_secs(30), goes_on) => went_on.unwrap(),
    }
    assert_eq!(archive.bases(7).await.unwrap().len(), 2);
    assert_eq!(archive.abandoned_bases(8, u64::MAX).await.unwrap(), [""; 0], "nothing is written in vain");
    first.stop().await;
    healthy.stop().await;
}

#[tokio::test]
async fn who_is_cut_off_takes_a_longer_part_of_the_next_leader_for_no_other_history() {
    let (directory, three) = (TempDir::new().unwrap(), Arc::new(Three::default()));
    let [first, second, third] = replicas(&directory, &three).await;
    let (archive, archiver) = archive_in(&directory);
    let (index, own) = one_entry_behind(&archiver, &first).await;
    let (term_before, election) = (own.term, Entry { term: own.term + 1, time: 0, command: None });
    archive.put_log(LogPart { group: 8, first: index, term_before, entries: vec![own, election] }).await.unwrap();
    // While its lease lasts, as after a pause of its machine, and when that has run out.
    three.is_cut_off.store(true, Ordering::SeqCst);
    timeout(Duration::from_secs(30), archiver.step(&first)).await.unwrap();
    cut_off(&three, &second, &third).await;
    timeout(Duration::from_secs(30), archiver.step(&first)).await.unwrap();
    assert_eq!(archiver.figures().failing, None);
    assert_eq!(archive.last_astray(8).await.unwrap(), None);
    assert_eq!(archiver.places().get(&8).map(|place| place.next), Some(index));
    first.stop().await;
}
