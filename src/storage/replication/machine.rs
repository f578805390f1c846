//! The replicated state machine, and how entries are applied to it.

use std::{
    io,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use ferrymq_pages::PageStore;
use futures::{Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};

use crate::{
    blocking::blocking,
    log::{GroupLog, Needs},
    snapshot::SnapshotFile,
    state::{Saved, State, StateReader},
    types::{LogId, Snapshot, SnapshotMeta, StoredMembership, Types},
};

/// Where and when a command was applied; the same on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Applied {
    /// The entry's index in its group's log.
    pub index: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// Milliseconds since 1970, by that leader's clock.
    pub time: u64,
}

/// A replicated state: every replica applies the same commands in the same order, and ends in the same state. No clock,
/// no random, no I/O.
///
/// The state may refer to applied commands by index instead of holding their contents. Such an entry stays in the
/// journal until the machine frees it, and [`Group::command`](crate::Group::command) reads it.
pub trait Machine: Send + 'static {
    /// Applies a command and returns the response for its proposer. Adds the indexes of entries that it no longer needs
    /// to `freed`. A malformed command changes nothing.
    fn apply(&mut self, at: Applied, command: Bytes, freed: &mut Vec<u64>) -> Bytes;

    /// Returns whether the last command came from a newer version and is unknown to this one. The replica then stops:
    /// skipping the command would make its state diverge from the others'.
    fn is_outgrown(&self) -> bool {
        false
    }

    /// Whether it needs an entry that it has applied.
    fn needs(&self, index: u64) -> bool {
        let _ = index;
        false
    }

    /// Returns the approximate size of the needed entries after compaction. `None` means that the machine does not
    /// track this, and each entry counts in full. Called every second.
    fn needed_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns a needed command, reduced to the parts that the machine still needs.
    fn compact(&self, index: u64, command: Bytes) -> Bytes {
        let _ = index;
        command
    }

    /// Captures the whole current state, without the entries that it needs. Called with the machine locked, so leave
    /// slow work until the state is written.
    fn snapshot(&self) -> Box<dyn State>;

    /// Replaces the whole state with one that [`Machine::snapshot`] of this or an earlier version wrote.
    ///
    /// # Errors
    ///
    /// A message that says what could not be read. The state is then unchanged.
    fn restore(&mut self, from: &mut StateReader) -> Result<(), String>;

    /// Like `restore`, for a machine with concurrent users, who wait while it is locked. Override this if the state can
    /// be large.
    ///
    /// # Errors
    ///
    /// Those of [`Machine::restore`].
    fn restore_shared(machine: &Mutex<Self>, from: &mut StateReader) -> Result<(), String>
    where
        Self: Sized,
    {
        lock(machine).restore(from)
    }
}

/// Locks a machine. A thread that panicked while it held the lock ends the process, so poison is never seen.
pub(crate) fn lock<M>(machine: &Mutex<M>) -> MutexGuard<'_, M> {
    machine.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Adapts a state machine to openraft.
pub(crate) struct Host<M> {
    machine: Arc<Mutex<M>>,
    log: GroupLog,
    file: SnapshotFile,
    /// The store for the pages of the machine's state.
    pages: Arc<dyn PageStore>,
    applied: Option<LogId>,
    /// The applied index, shared with the log.
    applied_to: Arc<AtomicU64>,
    membership: StoredMembership,
    /// The initial snapshot, cached until there may be a newer one. Openraft requests it twice at startup.
    found: Option<Snapshot>,
}

/// The log's handle for querying the state machine.
struct Asked<M> {
    machine: Arc<Mutex<M>>,
    applied_to: Arc<AtomicU64>,
    pages: Arc<dyn PageStore>,
}

impl<M: Machine> Asked<M> {
    /// Returns whether the machine has applied the entry, and so can answer for it.
    fn knows(&self, index: u64) -> bool {
        index <= self.applied_to.load(Ordering::Acquire)
    }
}

/// The answers of a machine that has lost a page of its state are not trusted. The loss shows only after the query.
impl<M: Machine> Needs for Asked<M> {
    fn needs(&self, index: u64) -> bool {
        #[cfg(feature = "simulation")]
        if crate::simulation::Flaw::AskOldState.is_set() {
            return lock(&self.machine).needs(index) || self.pages.is_broken();
        }
        !self.knows(index) || lock(&self.machine).needs(index) || self.pages.is_broken()
    }

    fn compact(&self, index: u64, command: Bytes) -> Bytes {
        if !self.knows(index) {
            return command;
        }
        let compacted = lock(&self.machine).compact(index, command.clone());
        if self.pages.is_broken() { command } else { compacted }
    }

    fn needed_bytes(&self) -> Option<(u64, u64)> {
        // Read the index first, so that entries applied meanwhile are counted twice rather than missed.
        let applied = self.applied_to.load(Ordering::Acquire);
        let bytes = lock(&self.machine).needed_bytes()?;
        (!self.pages.is_broken()).then_some((applied, bytes))
    }
}

impl<M: Machine> Host<M> {
    /// Restores the machine from its last snapshot, and has the log keep the entries that it needs. Blocks until done.
    pub(crate) fn new(
        machine: Arc<Mutex<M>>,
        log: GroupLog,
        file: SnapshotFile,
        pages: Arc<dyn PageStore>,
    ) -> io::Result<Self> {
        if log.index().is_forgotten() {
            // The removal may have failed when the replica left.
            file.remove_blocking()?;
        }
        let (applied_to, membership) = (Arc::default(), StoredMembership::default());
        let mut host = Self { machine, log, file, pages, applied: None, applied_to, membership, found: None };
        if let Some(found) = host.file.read().map_err(io::Error::other)? {
            restore(&host.machine, found.snapshot.clone())?;
            if let Some(last) = found.meta.last_log_id {
                host.log.follow(last, |index| lock(&host.machine).needs(index) || host.pages.is_broken())?;
            }
            host.has_state_of(&found.meta);
            host.found = Some(found);
        }
        let (machine, applied_to, pages) = (host.machine.clone(), host.applied_to.clone(), host.pages.clone());
        host.log.serve(Box::new(Asked { machine, applied_to, pages }), host.applied.map_or(0, |id| id.index));
        Ok(host)
    }

    fn has_state_of(&mut self, meta: &SnapshotMeta) {
        self.has_applied(meta.last_log_id);
        self.membership = meta.last_membership.clone();
    }

    fn has_applied(&mut self, last: Option<LogId>) {
        self.found = None;
        self.applied = last;
        self.applied_to.store(last.map_or(0, |id| id.index), Ordering::Release);
    }
}

/// Restores `machine` from `saved`. Blocks until done.
fn restore<M: Machine>(machine: &Mutex<M>, saved: Saved) -> io::Result<()> {
    let mut from = StateReader::new(saved);
    let restored = M::restore_shared(machine, &mut from);
    restored.map_err(|what| from.failed().unwrap_or_else(|| io::Error::other(what)))
}

impl<M: Machine> RaftStateMachine<Types> for Host<M> {
    type SnapshotData = Saved;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let reply = match entry.payload {
                EntryPayload::Blank => Bytes::new(),
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Bytes::new()
                }
                EntryPayload::Normal(command) => {
                    let at =
                        Applied { index: entry.log_id.index, term: entry.log_id.leader_id.term, time: command.time };
                    let mut freed = Vec::new();
                    let (reply, is_outgrown) = {
                        let mut machine = lock(&self.machine);
                        (machine.apply(at, command.bytes, &mut freed), machine.is_outgrown())
                    };
                    if is_outgrown {
                        return Err(io::Error::other(format!("a newer version wrote entry {}", at.index)));
                    }
                    whole(&*self.pages)?;
                    self.log.free(&freed);
                    reply
                }
            };
            self.has_applied(Some(entry.log_id));
            self.log.applied(entry.log_id.index);
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.found = None;
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        let state = WholeState { state: lock(&self.machine).snapshot(), pages: self.pages.clone() };
        Builder { meta, state: Mutex::new(Some(Box::new(state))), log: self.log.clone(), file: self.file.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Saved) -> Result<(), io::Error> {
        let Snapshot { meta, snapshot } = self.file.write(&self.log, meta.clone(), Box::new(snapshot)).await?;
        if let Some(state) = meta.last_log_id {
            // Truncate before restoring, or readers would mistake these entries for the ones that the new state refers
            // to.
            let (log, applied) = (self.log.clone(), self.applied.map_or(0, |id| id.index));
            blocking(move || log.cut_doubtful(applied, state)).await?;
        }
        let (machine, log) = (self.machine.clone(), self.log.clone());
        blocking(move || restore(&machine, snapshot)).await?;
        self.has_state_of(&meta);
        blocking(move || {
            log.sweep();
            Ok(())
        })
        .await?;
        // The leader relies on the snapshot from now on, so the next start must not mistake it for a leftover of a
        // removed replica.
        match meta.last_log_id {
            Some(last) => self.log.begin_after(last).await,
            None => Ok(()),
        }
    }

    /// Called before each attempt to send the snapshot, even to an unreachable peer. Nothing is applied meanwhile.
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        if self.found.as_ref().is_some_and(|found| !found.snapshot.has_broken_seal()) {
            return Ok(self.found.clone());
        }
        let file = self.file.clone();
        blocking(move || file.read_to_send()).await
    }
}

/// Writes the state that a machine had when this was made.
pub(crate) struct Builder {
    meta: SnapshotMeta,
    /// Taken once. Locked only because openraft wants to share this.
    state: Mutex<Option<Box<dyn State>>>,
    log: GroupLog,
    file: SnapshotFile,
}

/// A state that fails to write if one of its pages is lost.
struct WholeState {
    state: Box<dyn State>,
    pages: Arc<dyn PageStore>,
}

impl State for WholeState {
    fn write(&self, pass: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        self.state.write(pass)?;
        whole(&*self.pages)
    }
}

/// Fails if a page is lost, because the machine's answers may then be wrong.
fn whole(pages: &dyn PageStore) -> io::Result<()> {
    if pages.is_broken() { Err(io::Error::other("a page of the state is lost")) } else { Ok(()) }
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Saved;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let state = self
            .state
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
            .ok_or_else(|| io::Error::other("this snapshot was built already"))?;
        let written = self.file.write(&self.log, self.meta.clone(), state).await?;
        // Openraft uses only the metadata. Given that of a later, received snapshot, it would purge the log before that
        // one is installed.
        Ok(Snapshot { meta: self.meta.clone(), ..written })
    }
}

#[cfg(test)]
mod tests {
    use std::thread::{self, ThreadId};

    use ferrymq_journal::{Disk as _, Options, SystemDisk};
    use ferrymq_wire::Fields as _;
    use openraft::{
        StorageHelper,
        storage::{IOFlushed, RaftLogStorage as _},
    };
    use tempfile::TempDir;

    use super::*;
    use crate::{
        blocking::one_thread,
        store::Store,
        types::{Command, Entry, Payload, log_id},
    };

    /// That of the last entry, and who restored it; 7 is of a newer version.
    struct Number(u64, Option<ThreadId>);

    impl Machine for Number {
        fn apply(&mut self, at: Applied, _: Bytes, _: &mut Vec<u64>) -> Bytes {
            self.0 = at.index;
            Bytes::new()
        }

        fn is_outgrown(&self) -> bool {
            self.0 == 7
        }

        fn snapshot(&self) -> Box<dyn State> {
            Box::new(Bytes::copy_from_slice(&self.0.to_le_bytes()))
        }

        fn restore(&mut self, from: &mut StateReader) -> Result<(), String> {
            *self = Self(from.u64("number").map_err(|error| error.to_string())?, Some(thread::current().id()));
            Ok(())
        }
    }

    fn store(directory: &TempDir) -> Store {
        let options = Options { segment_bytes: 1 << 20, ..Options::default() };
        Store::open(Arc::new(SystemDisk), directory.path().to_owned(), options).unwrap()
    }

    fn host_of(store: &Store) -> Host<Number> {
        let machine = Arc::new(Mutex::new(Number(5, None)));
        Host::new(machine, store.log(7).unwrap(), store.snapshot(7), store.pages()).unwrap()
    }

    fn host(directory: &TempDir) -> Host<Number> {
        host_of(&store(directory))
    }

    #[tokio::test]
    async fn a_replica_stops_where_a_newer_version_wrote_what_it_does_not_know() {
        let directory = TempDir::new().unwrap();
        let mut host = host(&directory);
        let entries = [6, 7, 8].map(|index| {
            let payload = Payload::Normal(Command::whole(1, Bytes::new()));
            Ok::<EntryResponder<Types>, io::Error>((Entry { log_id: log_id(1, index), payload }, None))
        });
        assert!(host.apply(futures::stream::iter(entries)).await.is_err());
        assert_eq!(host.applied, Some(log_id(1, 6)));
    }

    /// A state that comes in: 9.
    async fn install(host: &mut Host<Number>, directory: &TempDir) -> SnapshotMeta {
        let incoming = SystemDisk.create(&directory.path().join("incoming")).unwrap();
        incoming.write_at(&9_u64.to_le_bytes(), 0).unwrap();
        let meta = SnapshotMeta { last_log_id: Some(log_id(2, 9)), last_membership: StoredMembership::default() };
        host.install_snapshot(&meta, Saved::new(incoming, 0, 8)).await.unwrap();
        meta
    }

    /// All of it may be read before it is sent. A leader that tells nobody for that long that it is there leads no more.
    #[test]
    fn a_snapshot_is_read_where_that_holds_up_nobody() {
        one_thread::run(async {
            let directory = TempDir::new().unwrap();
            let mut host = host(&directory);
            host.get_snapshot_builder().await.build_snapshot().await.unwrap();
            assert!(one_thread::is_waited_for(host.get_current_snapshot()));
            assert!(host.get_current_snapshot().await.unwrap().is_some());
        });
    }

    #[tokio::test]
    async fn a_snapshot_that_was_begun_before_a_later_one_came_in_does_not_take_its_place() {
        let directory = TempDir::new().unwrap();
        let mut host = host(&directory);
        host.applied = Some(log_id(1, 5));
        let mut begun = host.get_snapshot_builder().await;
        let later = install(&mut host, &directory).await;
        // Openraft runs it beside everything else.
        let built = begun.build_snapshot().await.unwrap();
        assert_eq!(built.meta.last_log_id, Some(log_id(1, 5)), "only its installation tells of the later one");
        let there = host.get_current_snapshot().await.unwrap().unwrap();
        assert_eq!(there.meta.last_log_id, later.last_log_id, "the log is purged up to that one");
    }

    /// Openraft stops the replica by that, and nobody would start it again.
    #[tokio::test]
    async fn a_snapshot_that_a_running_replica_cannot_read_ends_the_node() {
        for is_sent in [true, false] {
            let directory = TempDir::new().unwrap();
            let store = store(&directory);
            let (mut host, failure) = (host_of(&store), store.failure());
            let mut overtaken = host.get_snapshot_builder().await;
            install(&mut host, &directory).await;
            let path = directory.path().join("snapshots/7.snapshot");
            std::fs::remove_file(&path).unwrap();
            std::fs::create_dir(&path).unwrap();
            if is_sent {
                assert!(host.get_current_snapshot().await.is_err());
            } else {
                assert!(overtaken.build_snapshot().await.is_err());
            }
            let told = failure.borrow().clone();
            assert!(told.is_some_and(|told| told.contains("7.snapshot")));
        }
    }

    /// Of a large one that takes seconds, in which a leader of other shards would lead no more.
    #[tokio::test]
    async fn a_state_that_comes_in_is_restored_by_no_thread_that_serves() {
        let directory = TempDir::new().unwrap();
        let mut host = host(&directory);
        install(&mut host, &directory).await;
        let Number(number, by) = *lock(&host.machine);
        assert!(number == 9 && by.is_some_and(|by| by != thread::current().id()));
    }

    #[tokio::test]
    async fn a_snapshot_that_was_read_at_the_start_is_not_read_again_until_there_may_be_another_one() {
        let directory = TempDir::new().unwrap();
        install(&mut host(&directory), &directory).await;
        let store = store(&directory);
        std::fs::remove_file(directory.path().join("snapshots/7.snapshot")).unwrap();
        let mut host = host_of(&store);
        assert_eq!((host.applied, lock(&host.machine).0), (Some(log_id(2, 9)), 9));
        assert!(host.get_current_snapshot().await.unwrap().is_some());
        host.has_applied(Some(log_id(2, 10)));
        assert!(host.get_current_snapshot().await.unwrap().is_none());
    }

    /// That is cut off before the state is installed, but nobody waits until the disk has it.
    #[tokio::test]
    async fn a_replica_opens_though_the_power_failed_before_what_contradicts_its_state_was_cut_off_on_the_disk() {
        let directory = TempDir::new().unwrap();
        let mut host = host(&directory);
        let entries = (0..20).map(|index| Entry { log_id: log_id(1, index), payload: EntryPayload::Blank });
        host.log.append(entries, IOFlushed::noop()).await.unwrap();
        let meta = SnapshotMeta { last_log_id: Some(log_id(2, 9)), last_membership: StoredMembership::default() };
        host.file.write(&host.log, meta, Box::new(Bytes::copy_from_slice(&9_u64.to_le_bytes()))).await.unwrap();

        let Host { machine, mut log, file, pages, .. } = host;
        let mut host = Host::new(machine, log.clone(), file, pages).unwrap();
        StorageHelper::<Types, _, _>::new(&mut log, &mut host).with_id(1).get_initial_state().await.unwrap();
        assert_eq!(log.index().last(), Some(log_id(2, 9)));
    }

    /// It led in term 1, and was heard by nobody in the end. Who fills it has let go of what was committed in that place.
    #[tokio::test]
    async fn entries_that_a_state_passes_over_are_held_for_the_archive_only_where_they_were_committed() {
        for (term, sent, committed) in [(1, 1, 2), (1, 4, 4), (2, 1, 6)] {
            let directory = TempDir::new().unwrap();
            let open = || {
                let store = store(&directory);
                store.hold_logs([(7, 0)].into());
                (host_of(&store), store)
            };
            let last_held = |host: &Host<Number>| host.log.needed(0, 9, usize::MAX).unwrap().pop().unwrap().0;
            let (mut host, store) = open();
            let entry = move |index| Entry { log_id: log_id(term, index), payload: EntryPayload::Blank };
            host.log.append((0..7).map(entry), IOFlushed::noop()).await.unwrap();
            host.has_applied(Some(log_id(term, 2)));
            host.log.keep(vec![(sent, crate::codec::entry_parts(&entry(sent)).0)]).await.unwrap();
            install(&mut host, &directory).await;
            assert_eq!(last_held(&host), committed);
            store.close();
            drop((host, store));
            assert_eq!(last_held(&open().0), committed, "after a start");
        }
    }

    /// It was stopped when the state was on the disk, and its log was not cut yet.
    #[tokio::test]
    async fn no_doubtful_entry_is_held_for_the_archive_after_a_start() {
        for (term, committed) in [(1, 4), (2, 6)] {
            let directory = TempDir::new().unwrap();
            let killed = store(&directory);
            let mut before = host_of(&killed);
            let entry = move |index| Entry { log_id: log_id(term, index), payload: EntryPayload::Blank };
            before.log.append((0..7).map(entry), IOFlushed::noop()).await.unwrap();
            before.log.keep(vec![(4, crate::codec::entry_parts(&entry(4)).0)]).await.unwrap();
            let meta = SnapshotMeta { last_log_id: Some(log_id(2, 9)), last_membership: StoredMembership::default() };
            before.file.write(&before.log, meta, Box::new(Bytes::copy_from_slice(&9_u64.to_le_bytes()))).await.unwrap();
            killed.close();
            drop((before, killed));

            let store = store(&directory);
            store.hold_logs([(7, 0)].into());
            assert_eq!(host_of(&store).log.needed(0, 9, usize::MAX).unwrap().pop().unwrap().0, committed);
        }
    }

    #[tokio::test]
    async fn a_start_cuts_off_nothing_that_a_state_needs_and_did_not_bring() {
        let directory = TempDir::new().unwrap();
        let mut host = host(&directory);
        let entries = (0..7).map(|index| Entry { log_id: log_id(1, index), payload: EntryPayload::Blank });
        host.log.append(entries, IOFlushed::noop()).await.unwrap();
        host.log.follow(log_id(2, 9), |index| [2, 5].contains(&index)).unwrap();
        assert_eq!(host.log.index().last(), Some(log_id(1, 5)));
    }

    #[tokio::test]
    async fn a_replica_that_comes_back_does_not_begin_with_a_snapshot_that_was_not_removed() {
        let directory = TempDir::new().unwrap();
        let store = store(&directory);
        let mut left = host_of(&store);
        install(&mut left, &directory).await;
        left.log.forget().await.unwrap();
        store.give_back(7, left.log.clone());
        assert_eq!(host_of(&store).applied, None, "its messages are gone");
        assert!(!directory.path().join("snapshots/7.snapshot").exists());
    }

    /// The log of a replica that is started with these entries of one term, and the state after entry 9 of term 2.
    async fn log_after_a_start(directory: &TempDir, term: u64, entries: std::ops::Range<u64>) -> GroupLog {
        let killed = store(directory);
        let mut before = host_of(&killed);
        let entries = entries.map(move |index| Entry { log_id: log_id(term, index), payload: EntryPayload::Blank });
        before.log.append(entries, IOFlushed::noop()).await.unwrap();
        let meta = SnapshotMeta { last_log_id: Some(log_id(2, 9)), last_membership: StoredMembership::default() };
        before.file.write(&before.log, meta, Box::new(Bytes::copy_from_slice(&9_u64.to_le_bytes()))).await.unwrap();
        killed.close();
        drop((before, killed));

        let mut host = host(directory);
        let mut log = host.log.clone();
        StorageHelper::<Types, _, _>::new(&mut log, &mut host).with_id(1).get_initial_state().await.unwrap();
        log
    }

    /// The leader of term 3 was heard by nobody, and was killed between the state that it got and the mark of that.
    #[tokio::test]
    async fn a_log_goes_on_behind_its_state_though_it_ended_in_a_later_term() {
        for end in [5, 20] {
            let directory = TempDir::new().unwrap();
            let log = log_after_a_start(&directory, 3, 0..end).await;
            assert_eq!(log.index().last(), Some(log_id(2, 9)));
        }
    }

    /// The segments of the first entries went, and the mark of their purge did not come to the disk.
    #[tokio::test]
    async fn no_follower_is_told_a_term_that_was_guessed() {
        for first in [5, 10] {
            let directory = TempDir::new().unwrap();
            let log = log_after_a_start(&directory, 2, first..20).await;
            assert_eq!(log.index().purged().map(|purged| purged.leader_id.term), Some(2));
            assert_eq!(log.index().last(), Some(log_id(2, 19)));
        }
    }
}
