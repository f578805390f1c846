//! What shows in good time only with other settings of openraft than a node has.

use std::{cell::Cell, path::PathBuf, pin::pin, sync::mpsc, thread};

use bytes::BytesMut;
use ferrymq_journal::{Options, Position};
use ferrymq_testkit::SimulatedDisk;
use ferrymq_wire::Write as _;
use futures::{
    FutureExt as _,
    future::{BoxFuture, join_all, join3},
};
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use tokio::{
    sync::{Semaphore, oneshot},
    task::coop::unconstrained,
    time::timeout,
};

use super::{unanswered::MOST, *};
use crate::{
    Applied, Lane, State, StateReader, TransportError,
    network::APPEND,
    types::{Entry, Payload, SnapshotMeta, StoredMembership, log_id, vote},
};

/// Keeps nothing, and reaches nobody.
struct Nothing;

impl Machine for Nothing {
    fn apply(&mut self, _: Applied, command: Bytes, _: &mut Vec<u64>) -> Bytes {
        command
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(Bytes::new())
    }

    fn restore(&mut self, _: &mut StateReader) -> Result<(), String> {
        Ok(())
    }
}

impl Transport for Nothing {
    fn call(
        &self,
        node: NodeId,
        _: Lane,
        _: GroupId,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move { Err(TransportError::Unreachable { node, reason: "cut".into() }) })
    }
}

/// Holds up every call, until it is closed.
struct Silent(Semaphore);

impl Transport for Silent {
    fn call(
        &self,
        node: NodeId,
        _: Lane,
        _: GroupId,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(self.0.acquire().map(move |_| Err(TransportError::Unreachable { node, reason: "cut".into() })))
    }
}

const IN_TIME: Duration = Duration::from_secs(10);
/// The last entry that [`entries`] has.
const LAST: u64 = 7;

/// It ticks every two milliseconds, and gives up a heartbeat after 300.
async fn open(disk: &SimulatedDisk, defaults: Config) -> Arc<Group<Nothing>> {
    open_over(Arc::new(Nothing), disk, defaults).await
}

async fn open_over(transport: Arc<dyn Transport>, disk: &SimulatedDisk, defaults: Config) -> Arc<Group<Nothing>> {
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
    let [heartbeat, least, most] = [10, 30, 60].map(Duration::from_millis);
    let timing = Timing { heartbeat, election: (least, most), ..Timing::default() };
    Group::open_with(7, 1, store, transport, Arc::new(Mutex::new(Nothing)), timing, defaults).await.unwrap()
}

fn encoded(request: &AppendEntriesRequest<Types>) -> Bytes {
    let mut out = BytesMut::new();
    out.write_u8(APPEND);
    codec::put_append(&mut out, request);
    out.freeze()
}

/// Node 2 leads in term 1, and sends its log up to this entry.
fn entries(last: u64) -> Bytes {
    entries_with_commit(last, None)
}

fn entries_with_commit(last: u64, committed: Option<u64>) -> Bytes {
    let leader_commit = committed.map(|index| log_id(1, index));
    let entries = (0..=last).map(|index| Entry { log_id: log_id(1, index), payload: Payload::Blank }).collect();
    encoded(&AppendEntriesRequest { vote: vote(1, 2, true), prev_log_id: None, entries, leader_commit })
}

fn heartbeat(term: u64, committed: u64) -> Bytes {
    let (prev_log_id, leader_commit) = (Some(log_id(1, LAST)), Some(log_id(1, committed)));
    encoded(&AppendEntriesRequest { vote: vote(term, 2, true), prev_log_id, entries: Vec::new(), leader_commit })
}

/// Tells when it is asked about an entry, and waits to be let go on.
struct Slow {
    asked: mpsc::Sender<()>,
    go_on: mpsc::Receiver<()>,
    was_let_go_on: Cell<bool>,
}

impl Machine for Slow {
    fn apply(&mut self, _: Applied, command: Bytes, _: &mut Vec<u64>) -> Bytes {
        command
    }

    fn needs(&self, _: u64) -> bool {
        self.was_let_go_on.set(self.asked.send(()).is_ok() && self.go_on.recv_timeout(IN_TIME).is_ok());
        false
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(Bytes::new())
    }

    fn restore(&mut self, _: &mut StateReader) -> Result<(), String> {
        Ok(())
    }
}

/// It is asked on threads that serve, of which there may be only one: probes would get no answer, at any start.
#[tokio::test]
async fn the_store_answers_while_a_group_that_is_opened_goes_through_what_it_keeps() {
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let store = Arc::new(Store::open(Arc::new(SimulatedDisk::new(1)), PathBuf::from("/data"), options).unwrap());
    let log = store.log(7).unwrap();
    log.keep(vec![(0, Bytes::from_static(b"consumed"))]).await.unwrap();
    store.give_back(7, log);
    let ((asked, is_asked), (let_go_on, go_on)) = (mpsc::channel(), mpsc::channel());
    let same = store.clone();
    let asking = thread::spawn(move || {
        is_asked.recv_timeout(IN_TIME).unwrap();
        let answers = (same.clean_before(), same.once_had(7), same.holds(7));
        let_go_on.send(()).unwrap();
        answers
    });
    let machine = Arc::new(Mutex::new(Slow { asked, go_on, was_let_go_on: Cell::new(false) }));
    let group = Group::open(7, 1, store.clone(), Arc::new(Nothing), machine, Timing::default()).await.unwrap();
    assert!(group.machine().was_let_go_on.get());
    assert_eq!(asking.join().unwrap(), (0, (0, 0), true));
    group.log.index().marked_forgotten(log_id(1, LAST), Position { segment: 1, offset: 0, length: 0 });
    assert_eq!(store.once_had(7), (1, LAST), "from now on the log itself is asked");
    group.stop().await;
}

#[tokio::test]
async fn heartbeats_behind_a_disk_that_takes_nothing_end_and_only_so_many_are_kept_but_a_new_leader_is_heard() {
    let disk = SimulatedDisk::new(1);
    let group = open(&disk, Config::default()).await;
    group.handle(entries(0)).await.unwrap();

    disk.hold_syncs();
    let answer = group.handle(entries(LAST)).now_or_never();
    let many = timeout(IN_TIME, join_all((0..MOST).map(|_| group.handle(heartbeat(1, 0))))).await;
    let one_more = timeout(IN_TIME, group.handle(heartbeat(1, LAST))).await;
    let applied = group.applied();
    let mut saves_vote = group.log.saves_vote.subscribe();
    let _ = group.handle(heartbeat(2, 0)).now_or_never();
    let is_heard = timeout(IN_TIME, saves_vote.wait_for(|saves| *saves)).await.is_ok();
    disk.release_syncs();

    assert!(answer.is_none());
    assert!(many.expect("they would take up their link").iter().all(Result::is_err));
    assert!(one_more.unwrap().is_err());
    assert_eq!(applied, 0, "openraft has not got the one that was too many");
    assert!(is_heard);
    timeout(IN_TIME, group.handle(entries(LAST))).await.unwrap().expect("it answers again");
    group.stop().await;
}

/// A purge among them may be what gives a full disk room.
#[tokio::test]
async fn entries_are_applied_also_behind_more_heartbeats_than_are_kept() {
    let disk = SimulatedDisk::new(1);
    let group = open(&disk, Config::default()).await;
    group.handle(entries(0)).await.unwrap();

    disk.hold_syncs();
    let _ = group.handle(entries(LAST)).now_or_never();
    let many = timeout(IN_TIME, join_all((0..MOST).map(|_| group.handle(heartbeat(1, 0))))).await;
    // So many timers may have used up this task's turn: nothing would be sent then.
    let _ = unconstrained(group.handle(entries_with_commit(LAST + 1, Some(LAST + 1)))).now_or_never();
    let applied = group.raft.wait(Some(IN_TIME)).applied_index(Some(LAST + 1), "the entries that came last").await;
    disk.release_syncs();

    assert!(many.is_ok());
    applied.unwrap();
    group.stop().await;
}

#[tokio::test]
async fn entries_that_are_given_up_behind_a_vote_are_not_kept() {
    let disk = SimulatedDisk::new(1);
    let group = open(&disk, Config::default()).await;

    disk.hold_syncs();
    let mut saves_vote = group.log.saves_vote.subscribe();
    let _ = group.handle(entries(0)).now_or_never();
    let waits = timeout(IN_TIME, saves_vote.wait_for(|saves| *saves)).await.is_ok();
    let _ = group.handle(entries(LAST)).now_or_never();
    disk.release_syncs();

    assert!(waits);
    timeout(IN_TIME, group.handle(entries(0))).await.unwrap().unwrap();
    assert_eq!(group.log.index().last(), Some(log_id(1, 0)));
    group.stop().await;
}

#[tokio::test]
async fn a_replica_goes_on_whose_worker_has_waited_for_more_ticks_than_openraft_has_room_for() {
    let defaults =
        Config { notification_channel_size: Some(64), state_machine_channel_size: Some(1), ..Config::default() };
    let group = open(&SimulatedDisk::new(1), defaults).await;
    group.handle(entries(LAST)).await.unwrap();

    // As for a read of the disk.
    let (end, ended) = oneshot::channel::<()>();
    group.raft.external_state_machine_request(move |_| Box::pin(ended.map(drop))).await.unwrap();
    let heartbeats = (0..).take(2 * MOST).map(|at: u64| group.handle(heartbeat(1, at.min(LAST))));
    let answers = timeout(IN_TIME, join_all(heartbeats)).await.unwrap();
    assert!(answers.iter().any(Result::is_err));
    end.send(()).unwrap();
    timeout(IN_TIME, group.handle(entries(LAST))).await.unwrap().unwrap();
    group.stop().await;
}

#[tokio::test]
async fn a_replica_goes_on_whose_vote_has_waited_for_more_ticks_than_openraft_has_room_for() {
    let disk = SimulatedDisk::new(1);
    let group = open(&disk, Config { notification_channel_size: Some(32), ..Config::default() }).await;

    disk.hold_syncs();
    let mut answer = pin!(group.raft.vote(VoteRequest::new(vote(1, 2, false), None)));
    let waits = timeout(Duration::from_millis(500), &mut answer).await.is_err();
    disk.release_syncs();
    assert!(waits);
    assert!(timeout(IN_TIME, answer).await.unwrap().unwrap().vote_granted);
    group.stop().await;
}

/// Its entries are in its log, and are kept as well, though its machine does not need them.
async fn with_kept_entries() -> Arc<Group<Nothing>> {
    let group = open(&SimulatedDisk::new(1), Config::default()).await;
    group.handle(entries(LAST)).await.unwrap();
    let (logged, _) = group.log.logged_before(u64::MAX, 0).unwrap();
    group.log.keep(logged.into_iter().map(|(entry, _, record)| (entry, record)).collect()).await.unwrap();
    group
}

#[tokio::test]
async fn nothing_that_cleaning_writes_counts_as_written_by_others() {
    let group = with_kept_entries().await;
    let before = group.store.to_clean();
    group.rewrite(u64::MAX).await.unwrap();
    let after = group.store.to_clean();
    assert!(after.written_again > 0);
    assert_eq!(after.written, before.written);
    group.stop().await;
}

#[tokio::test]
async fn a_log_is_shortened_between_two_steps_of_its_cleaning() {
    let group = with_kept_entries().await;
    let written = || group.store.to_clean().written_again;
    // Until both wait for it, in this order.
    let held = group.upkeep.lock().await;
    let shortened = async {
        group.shorten(0).await.unwrap();
        written()
    };
    let (cleaned, by_then, ()) = join3(group.rewrite(u64::MAX), shortened, async move { drop(held) }).await;
    cleaned.unwrap();
    assert!(0 < by_then && by_then < written(), "{by_then} of {}", written());
    group.stop().await;
}

/// The upkeep of all other shards waits behind that of this one.
#[tokio::test]
async fn upkeep_does_not_wait_for_the_disk_behind_a_base_that_is_abandoned() {
    let disk = SimulatedDisk::new(1);
    let group = open(&disk, Config::default()).await;

    disk.hold_syncs();
    let mut abandoned = pin!(group.abandon_base());
    let waits = unconstrained(abandoned.as_mut()).now_or_never().is_none();
    let kept_up = timeout(IN_TIME, group.upkeep(u64::MAX)).await;
    disk.release_syncs();

    assert!(waits);
    kept_up.unwrap().unwrap();
    timeout(IN_TIME, abandoned).await.unwrap().unwrap();
    group.stop().await;
}

/// It would lie behind the mark of what was forgotten.
#[tokio::test]
async fn cleaning_writes_no_more_of_a_replica_that_is_let_go_of() {
    let group = with_kept_entries().await;
    group.upkeep.lock().await.closed = true;
    group.rewrite(u64::MAX).await.unwrap();
    assert_eq!(group.store.to_clean().written_again, 0);
    group.stop().await;
}

#[tokio::test]
async fn cleaning_is_told_by_how_much_less_is_needed_than_before() {
    let group = with_kept_entries().await;
    let before = group.store.to_clean();
    group.log.free(&[1, 2]);
    let after = group.store.to_clean();
    assert!(after.needed < before.needed);
    assert_eq!((before.fallen, after.fallen), (0, before.needed - after.needed));
    group.stop().await;
}

/// Else its log holds the journal's oldest segment, and all behind that, until the group has a leader again.
#[tokio::test]
async fn a_purge_that_a_leader_has_put_off_is_made_once_it_leads_no_more() {
    let silent = Arc::new(Silent(Semaphore::new(0)));
    let group = open_over(silent.clone(), &SimulatedDisk::new(1), Config::default()).await;
    let (alone, wait) = (BTreeSet::from([1]), group.raft.wait(Some(IN_TIME)));
    group.initialize(alone.clone()).await.unwrap();
    timeout(IN_TIME, group.leadership().wait_for(|now| now.leading)).await.unwrap().unwrap();
    group.raft.runtime_config().elect(false);
    // All of the log is on its way to the learner from now on.
    group.reconfigure(&alone, &BTreeSet::from([2])).await.unwrap();
    wait.applied_index(Some(2), "the learner").await.unwrap();
    group.shorten(u64::MAX).await.unwrap();
    wait.metrics(|now| now.snapshot == now.last_applied, "a snapshot").await.unwrap();
    group.shorten(u64::MAX).await.unwrap();

    let later =
        AppendEntriesRequest { vote: vote(9, 2, true), prev_log_id: None, entries: Vec::new(), leader_commit: None };
    timeout(IN_TIME, group.raft.append_entries(later)).await.unwrap().unwrap();
    let before = wait.metrics(|now| now.replication.is_none(), "it leads no more").await.unwrap();
    silent.0.close();
    assert_eq!(before.purged, None);
    group.shorten(u64::MAX).await.unwrap();
    wait.purged(before.snapshot, "the purge").await.unwrap();
    group.stop().await;
}

/// Openraft would cut off all that it does not know to be committed, before the state is written.
#[tokio::test]
async fn an_entry_that_an_earlier_leader_puts_at_the_end_of_a_state_just_before_it_is_installed_is_cut_off_alone() {
    let group = open(&SimulatedDisk::new(1), Config::default()).await;
    group.handle(entries(0)).await.unwrap();
    let meta = SnapshotMeta { last_log_id: Some(log_id(2, LAST)), last_membership: StoredMembership::default() };
    let sender = vote(2, 3, true);

    let cut = group.cut_before_install(sender, &meta).expect("the earlier leader is not shut out yet");
    group.handle(entries(LAST)).await.unwrap();
    group.raft.append_entries(cut).await.unwrap();
    group.handle(entries(LAST)).await.unwrap();

    assert_eq!(group.log.index().last(), Some(log_id(1, LAST - 1)));
    assert!(group.cut_before_install(sender, &meta).is_none());
    group.stop().await;
}
