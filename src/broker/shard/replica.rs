//! A replica of a shard on this node, and what follows a change of leader.

use std::{
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use ferrymq_queue::{Location, QueueId};
use ferrymq_replication::{DiskReader, Group, task};
use tokio::{
    sync::{Mutex, Notify},
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{Batcher, Replicas, ShardState, forwarding::forward, in_turn::read_in_turn};

/// Bytes of entries at which no more are read ahead of consumers.
const READ_AHEAD_BYTES: usize = 1 << 20;
/// A leader that no majority has answered for so long hands nothing out. Far more than its lease, which slow disks let run out
/// again and again.
const PAUSE_AFTER: Duration = Duration::from_secs(5);

/// A replica.
pub(crate) struct Replica {
    pub(crate) group: Arc<Group<ShardState>>,
    pub(crate) batcher: Arc<Batcher>,
    /// Wakes the task that forwards outbound messages.
    pub(super) outbound: Arc<Notify>,
    /// Wakes the calls that wait for dead letters to arrive.
    pub(super) forwarded: Notify,
    /// Held while the members are changed.
    pub(crate) reconfiguring: Mutex<()>,
    /// Held while the catalogue is told that the shard has begun: upkeep finds that again and again until it knows.
    pub(crate) noting_begun: Mutex<()>,
    /// The same, that it is restored.
    pub(crate) noting_restored: Mutex<()>,
    /// The same, that queues of it are gone.
    pub(crate) noting_gone: Mutex<()>,
    /// The term in which this replica hands out messages; 0 where it does not.
    serves: Arc<AtomicU64>,
    tasks: std::sync::Mutex<JoinSet<()>>,
}

impl Replica {
    pub(crate) fn new(group: Arc<Group<ShardState>>, replicas: &Arc<Replicas>) -> Arc<Self> {
        let batcher = Arc::new(Batcher::default());
        let mut tasks = JoinSet::new();
        let outbound = Arc::new(Notify::new());
        tasks.spawn(task::bound(forward(group.id(), Arc::downgrade(replicas), outbound.clone())));
        tasks.spawn(task::bound({
            let (batcher, group) = (batcher.clone(), group.clone());
            let (catalogue, peers) = (replicas.catalogue.clone(), replicas.peers.clone());
            async move {
                // Until then it may be begun again under its number, and would want requests that their nodes have let go of.
                catalogue.until_begun(group.id()).await;
                let first = catalogue.request_to_skip(group.id());
                batcher.run(group, first, move |node, notice| peers.notify(node, notice)).await;
            }
        }));
        let serves = Arc::new(AtomicU64::new(0));
        tasks.spawn(task::bound(follow_leadership(group.clone(), Arc::downgrade(replicas), serves.clone())));
        Arc::new(Self {
            group,
            batcher,
            outbound,
            forwarded: Notify::new(),
            reconfiguring: Mutex::default(),
            noting_begun: Mutex::default(),
            noting_restored: Mutex::default(),
            noting_gone: Mutex::default(),
            serves,
            tasks: std::sync::Mutex::new(tasks),
        })
    }

    /// The term in which this replica leads and hands out messages. Who is told of it tells what its consumers hold, once:
    /// so it is not told before this replica can take that.
    pub(crate) fn serves(&self) -> Option<u64> {
        Some(self.serves.load(Ordering::Acquire)).filter(|term| *term > 0)
    }

    /// Whether upkeep is to put commands into the shard: this replica leads, and has not paused. Without a majority the same
    /// would be found each time, and all of it kept.
    pub(crate) fn takes_upkeep(&self) -> bool {
        self.serves().is_some() && !self.group.machine().is_paused()
    }

    /// Commits an empty entry, and gives the term in which this replica leads: a majority has followed it since this call. `None`
    /// where it does not lead, has paused, or does not get that done.
    ///
    /// What is put into a shard cannot be taken back, and takes effect however long after its client was refused. So this comes
    /// before whatever destroys: docs/decisions/0040-no-majority-no-deletion.md.
    pub(crate) async fn prove_majority(&self) -> Option<u64> {
        let term = self.serves().filter(|_| self.takes_upkeep())?;
        let committed = async { self.group.propose(Bytes::new()).await.ok()?.applied().await.ok() };
        timeout(PAUSE_AFTER, committed).await.ok().flatten()?;
        self.serves().filter(|now| *now == term)
    }

    /// Waits until this replica has applied all that was committed before this call, and writes nothing for that. `None` where it
    /// does not lead, has paused, or no majority follows it: who is cut off takes itself for the leader until it hears of another.
    pub(crate) async fn catch_up(&self) -> Option<()> {
        // It would wait for a majority in vain, and keep one of the requests of a link.
        if !self.takes_upkeep() {
            return None;
        }
        let applied = async {
            let index = self.group.committed_now().await.ok()?;
            self.group.wait_until_applied(index).await.ok()
        };
        timeout(PAUSE_AFTER, applied).await.ok().flatten()
    }

    /// Pauses the hand-outs while no majority answers, and resumes them when one does. A leader that is cut off does not hear
    /// that it was replaced: what it has may have been settled elsewhere long ago.
    pub(crate) fn pause_without_majority(&self) {
        let Some(term) = self.serves() else { return };
        match self.group.has_heard_majority(term, PAUSE_AFTER) {
            Some(true) => self.group.machine().resume(term),
            Some(false) => self.group.machine().pause(term),
            // It is about to follow.
            None => {}
        }
    }

    /// Reads entries of the log for the leader of this term: the first, and others until there are enough bytes.
    pub(crate) fn read(&self, reader: &DiskReader, term: u64, entries: Vec<u64>) {
        let group = self.group.clone();
        reader.read(move || {
            if let Some(read) = read_ahead(group.id(), entries, |entry| group.command(entry)) {
                group.machine().read(term, read);
            }
        });
    }

    /// The content of a message. One is read at a time: its whole entry is in memory meanwhile, and in no budget. `None` also
    /// where its read has not begun by the time that is given.
    pub(crate) async fn message(
        &self,
        reader: &DiskReader,
        queue: QueueId,
        place: Location,
        begin_by: Option<Instant>,
    ) -> Option<Bytes> {
        let group = self.group.clone();
        let read = read_in_turn(reader, begin_by, move || {
            let bytes = group.command(place.entry).ok()?;
            group.machine().machine().open(place.entry, bytes).message(queue, place.ordinal).cloned()
        });
        read.await.flatten()
    }

    pub(crate) async fn stop(&self) {
        self.end_tasks();
        self.group.stop().await;
    }

    fn end_tasks(&self) {
        self.tasks.lock().unwrap_or_else(std::sync::PoisonError::into_inner).abort_all();
    }
}

/// The first of these entries, and others until there are enough bytes, or one cannot be read. One that is nowhere has no bytes.
///
/// `None` where the first cannot be read. The node ends by that, and its leader is to wait until then: the next one has these
/// messages, and those behind them must not come first.
pub(super) fn read_ahead(
    shard: u32,
    entries: Vec<u64>,
    command: impl Fn(u64) -> io::Result<Bytes>,
) -> Option<Vec<(u64, Option<Bytes>)>> {
    let (mut read, mut bytes) = (Vec::new(), 0);
    for entry in entries {
        let found = match command(entry) {
            Ok(found) => Some(found),
            // It is needed no more.
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::error!(shard, entry, %error, "an entry cannot be read");
                // What is of no known form ends no node, and would be waited for in vain.
                if error.kind() != io::ErrorKind::InvalidData {
                    return (!read.is_empty()).then_some(read);
                }
                None
            }
        };
        bytes += found.as_ref().map_or(0, Bytes::len);
        read.push((entry, found));
        if bytes >= READ_AHEAD_BYTES {
            break;
        }
    }
    Some(read)
}

/// Returns a time after which no entry of a shard is stamped so far, also by an earlier leader, and before which none will be.
pub(super) fn latest_stamp(group: &Group<ShardState>) -> u64 {
    let applied = group.machine().machine().now(0);
    group.advance_time(applied)
}

async fn follow_leadership(group: Arc<Group<ShardState>>, replicas: Weak<Replicas>, serves: Arc<AtomicU64>) {
    let mut leadership = group.leadership();
    let mut led: Option<u64> = None;
    loop {
        let now = *leadership.borrow_and_update();
        if now.leading && led != Some(now.term) {
            led = Some(now.term);
            let Some(replicas) = replicas.upgrade() else { return };
            latest_stamp(&group);
            let (awaited, out_of_reach) = replicas.peers.split_by_reach();
            group.machine().lead(now.term, awaited);
            // Before anybody hears who leads, and tells. Nothing is deleted meanwhile: this node itself is awaited.
            group.machine().not_heard(out_of_reach);
            serves.store(now.term, Ordering::Release);
            replicas.announce_leadership(group.id(), now.term);
        } else if !now.leading && led.is_some() && !keeps_serving() {
            led = None;
            serves.store(0, Ordering::Release);
            group.machine().follow();
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

/// A leader that another one has followed goes on: only as a flaw of a simulation.
#[cfg(not(feature = "simulation"))]
fn keeps_serving() -> bool {
    false
}

#[cfg(feature = "simulation")]
fn keeps_serving() -> bool {
    ferrymq_replication::simulation::Flaw::ServeWhenDeposed.is_set()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_that_is_damaged_is_not_passed_over_as_one_that_is_nowhere() {
        let body = Bytes::from_static(b"body");
        let command = |entry: u64| -> io::Result<Bytes> {
            match entry {
                2 => Err(io::ErrorKind::NotFound.into()),
                3 => Err(io::ErrorKind::InvalidData.into()),
                4 => Err(io::Error::other("damaged")),
                _ => Ok(body.clone()),
            }
        };
        let before = vec![(1, Some(body.clone())), (2, None), (3, None)];
        assert_eq!(read_ahead(1, vec![1, 2, 3, 4, 5], command), Some(before));
        assert_eq!(read_ahead(1, vec![4, 5], command), None);
    }
}
