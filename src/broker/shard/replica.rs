//! A replica of a shard on this node, and how it reacts to a change of leader.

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

/// Read-ahead for consumers stops at this many bytes of entries.
const READ_AHEAD_BYTES: usize = 1 << 20;
/// A leader stops delivering if no quorum has answered for this long. This is far longer than its lease, which often
/// expires on slow disks.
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
    /// Held while recording in the catalogue that the shard has begun. Upkeep finds that task in every round until it
    /// is recorded.
    pub(crate) noting_begun: Mutex<()>,
    /// Likewise, held while recording that the shard is restored.
    pub(crate) noting_restored: Mutex<()>,
    /// Likewise, held while recording that queues of the shard are deleted.
    pub(crate) noting_gone: Mutex<()>,
    /// The term in which this replica delivers messages, or 0 if it does not.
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
                // Until then the shard may be begun again under the same number, and would expect requests that their
                // senders have dropped.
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

    /// Returns the term in which this replica leads and delivers messages. A node that learns of the term resyncs only
    /// once, so the term is not announced before this replica can take the report.
    pub(crate) fn serves(&self) -> Option<u64> {
        Some(self.serves.load(Ordering::Acquire)).filter(|term| *term > 0)
    }

    /// Whether upkeep may put commands into the shard: this replica leads and is not paused. Without a quorum, the same
    /// commands would pile up with each round.
    pub(crate) fn takes_upkeep(&self) -> bool {
        self.serves().is_some() && !self.group.machine().is_paused()
    }

    /// Commits an empty entry to prove that a quorum has followed this replica since the call, and returns its term.
    /// Returns `None` if it does not lead, is paused, or fails to commit.
    ///
    /// A command that was put into a shard cannot be withdrawn, and may be applied long after its client was refused.
    /// So this precedes every destructive command: docs/decisions/0040-no-majority-no-deletion.md.
    pub(crate) async fn prove_majority(&self) -> Option<u64> {
        let term = self.serves().filter(|_| self.takes_upkeep())?;
        let committed = async { self.group.propose(Bytes::new()).await.ok()?.applied().await.ok() };
        timeout(PAUSE_AFTER, committed).await.ok().flatten()?;
        self.serves().filter(|now| *now == term)
    }

    /// Waits until this replica has applied all that was committed before this call, without writing anything. Returns
    /// `None` if it does not lead, is paused, or has no quorum: a partitioned leader believes that it leads until it
    /// hears of a successor.
    pub(crate) async fn catch_up(&self) -> Option<()> {
        // The call would wait for a quorum in vain, and occupy one of a link's request slots.
        if !self.takes_upkeep() {
            return None;
        }
        let applied = async {
            let index = self.group.committed_now().await.ok()?;
            self.group.wait_until_applied(index).await.ok()
        };
        timeout(PAUSE_AFTER, applied).await.ok().flatten()
    }

    /// Pauses deliveries while no quorum answers, and resumes them when one does. A partitioned leader does not learn
    /// that it was replaced, and its messages may have been settled elsewhere long ago.
    pub(crate) fn pause_without_majority(&self) {
        let Some(term) = self.serves() else { return };
        match self.group.has_heard_majority(term, PAUSE_AFTER) {
            Some(true) => self.group.machine().resume(term),
            Some(false) => self.group.machine().pause(term),
            // The replica is about to become a follower.
            None => {}
        }
    }

    /// Reads log entries for the leader of `term`: the first of `entries`, and more up to the read-ahead limit.
    pub(crate) fn read(&self, reader: &DiskReader, term: u64, entries: Vec<u64>) {
        let group = self.group.clone();
        reader.read(move || {
            if let Some(read) = read_ahead(group.id(), entries, |entry| group.command(entry)) {
                group.machine().read(term, read);
            }
        });
    }

    /// Reads a message's content. Only one is read at a time, as its whole entry is in memory meanwhile, outside any
    /// budget. Also returns `None` if the read has not begun by `begin_by`.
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

/// Reads the first of `entries`, and more until the read-ahead limit or a read error. An entry that is not found has no
/// bytes.
///
/// Returns `None` if the first cannot be read. That error stops the node, and the leader must wait until then: the next
/// leader has these messages, and later ones must not overtake them.
pub(super) fn read_ahead(
    shard: u32,
    entries: Vec<u64>,
    command: impl Fn(u64) -> io::Result<Bytes>,
) -> Option<Vec<(u64, Option<Bytes>)>> {
    let (mut read, mut bytes) = (Vec::new(), 0);
    for entry in entries {
        let found = match command(entry) {
            Ok(found) => Some(found),
            // The entry is no longer needed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::error!(shard, entry, %error, "an entry cannot be read");
                // An entry of unknown format does not stop the node, so waiting for that would be in vain.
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

/// Returns an upper bound of a shard's entry stamps so far, including those of earlier leaders. No future stamp will be
/// below it.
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
            // This must precede the announcement, to which nodes respond with a resync. Nothing is deleted meanwhile,
            // as this node itself is awaited.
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

/// Whether a deposed leader keeps serving, which happens only as a simulated flaw.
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
